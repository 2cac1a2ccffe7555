// loops.js - the `for await` loops of a subscription, including those that the program leaves or abandons.
'use strict';
const { whenLost } = require('./lost.js');

/** @typedef {InstanceType<typeof import('./delivery.js').Delivery>} Delivery */
/** @typedef {import('./evbus.js').Event} Event */
/**
 * @typedef {object} Source what the loops need from their subscription
 * @property {{ handle: bigint | null, close(): void, reportConsumer(): void }} subscription
 * @property {import('./subscription.js').Host} host
 * @property {ReturnType<typeof import('./options.js').readOptions>} options
 * @property {InstanceType<typeof import('./delivery.js').Deliveries>} deliveries
 * @property {() => Promise<{ events: Event[], deliveries: Delivery[] }>} takeOne
 * @property {() => void} onReadAhead
 */
/**
 * @typedef {object} LoopState it outlives its loop
 * @property {number} pending the calls of next() that have no event yet
 * @property {Delivery} [current]
 * @property {WeakRef<Event>} [event] the current one, which the program may keep for longer than the loop
 */

class Loops {
  #source;
  /** The number of events that the loops have taken, without polls. */
  #taken = 0;
  /** The number of loops that wait for an event. */
  #waiting = 0;
  #hasLostLoop = false;

  /** @param {Source} source */
  constructor(source) {
    this.#source = source;
  }

  get isWaiting() {
    return this.#waiting > 0;
  }

  start() {
    const { subscription } = this.#source;
    /** @type {LoopState} */
    const state = { pending: 0 };
    const loop = this.#run(state);
    if (subscription.handle !== null) whenLost(loop, subscription, this.#onLost.bind(this, state));

    const next = loop.next.bind(loop);
    loop.next = () => (this.#countNext(state), next());

    // At once: the generator would first wait for the event that a pending next() has asked for.
    for (const name of /** @type {const} */ (['return', 'throw'])) {
      const end = loop[name].bind(loop);
      loop[name] = (/** @type {any} */ value) => (this.#leave(state), end(value));
    }
    return loop;
  }

  /** The library reports the end only to a loop that asks for another event, which a lost loop never does. */
  closeAtLimit() {
    const { subscription, options, deliveries } = this.#source;
    if (!this.#hasLostLoop || this.#taken - deliveries.repeats < options.limit) return;
    if ([...deliveries].every(({ isAbandoned }) => isAbandoned)) subscription.close();
  }

  /**
   * A second pending call of next() acknowledges the event of the first as soon as it arrives.
   * @param {LoopState} state
   */
  #countNext(state) {
    const { subscription, options, onReadAhead } = this.#source;
    const canLoseEvents = options.isReliable && !options.isManual && subscription.handle !== null;
    if (++state.pending > 1 && canLoseEvents) onReadAhead();
  }

  /** @param {1 | -1} change */
  #countWaiting(change) {
    this.#waiting += change;
    this.#source.subscription.reportConsumer();
  }

  /** @param {LoopState} state */
  async *#run(state) {
    const { subscription, options, deliveries, takeOne } = this.#source;
    const { isManual, isRetried, limit } = options;

    // The library ends a subscription only when nothing is in flight, but a stream may acknowledge at its end.
    for (let left = isManual ? limit : Infinity; left > 0;) {
      this.#countWaiting(1);
      const { events, deliveries: taken } = await takeOne();
      this.#countWaiting(-1);
      state.pending--;
      if (subscription.handle === null) return;

      state.current = taken[0];
      state.current.isStarted = true;
      if (isManual || isRetried) deliveries.watch(events[0], state.current);
      else state.event = new WeakRef(events[0]);
      if (events[0].type !== 'evbus.poll') {
        left--;
        this.#taken++;
      }

      if (isManual) {
        yield /** @type {Event} */ (events.pop());
      } else {
        yield events[0];
        events.pop(); // only now: a body that keeps nothing but the data has not lost its event
        deliveries.finish(state.current);
      }
    }
    subscription.close();
  }

  /**
   * A loop was left, or its stream destroyed.
   * @param {LoopState} state
   */
  #leave({ current }) {
    const { subscription, host, options, deliveries } = this.#source;
    const failure = subscription.handle === null || host.isClosing ? undefined : 'the loop was left';
    subscription.close();

    if (options.isManual) {
      for (const delivery of deliveries) deliveries.giveUp(delivery, failure);
    } else if (current) {
      if (!options.isReliable) deliveries.releaseAbandoned(current);
      deliveries.giveUp(current, failure); // also aborts its signal
    }
  }

  /**
   * Releases the event of a loop that can never continue. The subscription goes on.
   * @param {LoopState} state
   * @returns {void}
   */
  #onLost(state) {
    const { subscription, options, deliveries } = this.#source;
    const event = state.event?.deref();
    if (event) whenLost(event, subscription, this.#onLost.bind(this, state));
    if (event && event.deadline !== null) return; // the program can still reply

    const { current } = state;
    if (current && !current.isWatched) {
      if (!options.isReliable && !event) deliveries.finish(current);
      else if (subscription.handle === null) deliveries.releaseAbandoned(current);
      else current.isAbandoned = true; // returning it before close() would repeat it in another loop
    }

    this.#hasLostLoop = true;
    this.closeAtLimit();
  }
}

module.exports = { Loops };
