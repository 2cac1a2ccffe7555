// delivery.js - the events that a subscription has in flight, and how each is completed.
'use strict';
const { performance } = require('node:perf_hooks');
const { setImmediate } = require('node:timers');
const { Cancellation } = require('./cancellation.js');
const { forget, whenLost } = require('./lost.js');
const { C, check, EINVAL, ENOENT, EvbusError } = require('./native.js');
const { sendEvent } = require('./outgoing.js');
const { BATCH } = require('./queue.js');

const SLACK_MS = 10; // by which the library's timeout may precede a delivery's

/** One event in flight. It does not refer to its Event, so that a forgotten one can be collected. */
class Delivery {
  #deliveries;
  #deadline;
  /** @type {InstanceType<typeof Cancellation> | undefined} */
  #cancellation;
  /** @type {string | undefined} */
  #fence;
  #isCompleted = false;
  isCompletedByProgram = false;
  /** Among those in flight. */
  index = 0;
  isStarted = false;
  isInHandler = false;
  isReplied = false;
  isRefused = false;
  isReturned = false;
  isFailed = false;
  isPostponed = false;
  /** It ends when the program loses its event. */
  isWatched = false;
  /** The loop that took it can never continue. */
  isAbandoned = false;
  /** Shutdown or garbage collection has taken it from the program, whose result is then ignored. */
  isRevoked = false;
  /** @type {import('./outgoing.js').CauseIds | undefined} */
  ids;
  /** Of its event, once a handler has started. @type {string | undefined} */
  correlation;

  /**
   * @param {bigint} handle
   * @param {Deliveries} deliveries
   */
  constructor(handle, deliveries) {
    /** null once it is released. @type {bigint | null} */
    this.handle = handle;
    this.#deliveries = deliveries;
    this.#deadline = deliveries.timeout < Infinity ? performance.now() + deliveries.timeout : Infinity;
  }

  /** @param {string | undefined} fence the event's fencing token */
  signal(fence) {
    if (this.#cancellation) return this.#cancellation.signal;
    this.#cancellation = new Cancellation();
    this.#fence = fence;
    this.#watch();
    return this.#cancellation.signal;
  }

  #watch() {
    const { timeout, isDeposed } = this.#deliveries;
    if (this.handle === null || this.#isCompleted) return;
    this.#cancellation?.watch({
      timeout,
      deadline: this.#deadline,
      isDeposed: isDeposed && (() => isDeposed(Number(this.#fence))),
      // The library's own timer may be late, and a handler that gives up must not count as successful.
      onTimeout: (reason) => C.evbus_event_fail(this.handle, -1, reason),
    });
  }

  /**
   * Counts simulated time towards its timeout. True: that has aborted its signal.
   * @param {number} ms
   */
  advance(ms) {
    this.#deadline -= ms;
    if (!this.#cancellation || this.#cancellation.signal.aborted) return false;
    if (this.#deadline < performance.now() + SLACK_MS) this.#deadline = 0;
    this.#cancellation.stopWatching();
    this.#watch();
    return this.#cancellation.signal.aborted;
  }

  /** Why its signal was aborted, if it was. @returns {any} */
  get abortReason() {
    return this.#cancellation?.signal.reason;
  }

  /** @param {unknown} reason */
  abort(reason) {
    (this.#cancellation ??= new Cancellation()).abort(reason);
  }

  /** It has a result, so neither its timeout nor the leadership matters any more. */
  markCompleted() {
    this.#isCompleted = true;
    this.#cancellation?.stopWatching();
  }

  get isJob() {
    return this.#deliveries.isGroup;
  }

  /**
   * Makes an outgoing event a follow-up of this one, if this is an unfinished input.
   * @param {bigint} event
   */
  tie(event) {
    if (this.handle !== null) check(C.evbus_event_set_input(event, this.handle));
  }

  /** Whether an acknowledgement by the program has an effect. */
  get acceptsAck() {
    return this.#deliveries.isManual || this.#deliveries.isRetried;
  }

  /**
   * @param {(...parameters: any[]) => number} call a function of the library that completes an event
   * @param {unknown[]} parameters after the event
   */
  complete(call, ...parameters) {
    if (this.isRevoked) return;
    const result = call(this.#live(), ...parameters);
    try {
      check(result);
      this.markCompleted();
      this.isCompletedByProgram = true;
      this.isFailed = call === C.evbus_event_fail;
      this.#deliveries.countResult(call);
    } finally {
      // Finishing would acknowledge an event whose result was invalid.
      if (this.#deliveries.isManual && result !== EINVAL) this.#deliveries.finish(this);
    }
  }

  /** @param {number} ms */
  postpone(ms) {
    this.complete(C.evbus_event_postpone, ms);
    this.isPostponed = true;
  }

  /**
   * @param {string} type
   * @param {unknown} data
   * @param {import('./evbus.js').EventFields} fields
   */
  reply(type, data, fields) {
    const bus = this.#deliveries.busHandle;
    sendEvent(type, data, fields, (reply) => check(C.evbus_reply(bus, this.#live(), reply)));
    this.isReplied = true;
  }

  /** @param {string} reason */
  refuse(reason) {
    check(C.evbus_reply_error(this.#deliveries.busHandle, this.#live(), reason));
    this.isReplied = this.isRefused = true;
  }

  #live() {
    if (this.handle) return this.handle;
    throw new EvbusError(ENOENT, 'this event was completed before, or its handler has ended');
  }
}

class Deliveries {
  /** In no order; a Set would be slower. @type {Delivery[]} */
  #open = [];
  /** Finished, and not yet passed to the library. */
  #finished = new BigUint64Array(BATCH);
  #count = 0;
  #isFlushDue = false;
  #onEmpty;
  /** Weak, because the program may keep an event for longer than its bus. */
  #bus;
  /** How many events do not count towards the option `limit`, because they come again. */
  repeats = 0;

  /**
   * @param {import('./subscription.js').Host} host
   * @param {ReturnType<typeof import('./options.js').readOptions>} options
   * @param {((fence: number) => boolean) | undefined} isDeposed for a leader: whether this term has ended
   * @param {() => void} onEmpty called when the last event in flight has ended
   */
  constructor(
    host,
    { isManual, isReliable, isRetried, countsDrops, isGroup, isClaimed, timeout },
    isDeposed,
    onEmpty,
  ) {
    this.#bus = new WeakRef(host.bus);
    this.isManual = isManual;
    this.isReliable = isReliable;
    this.isRetried = isRetried;
    this.countsDrops = countsDrops;
    this.isGroup = isGroup;
    this.isClaimed = isClaimed;
    this.timeout = timeout;
    this.isDeposed = isDeposed;
    this.#onEmpty = onEmpty;
  }

  get busHandle() {
    return this.#bus.deref()?.handle ?? null;
  }

  /** Lets go of the subscription, which has ended. The program may still have its events. */
  detach() {
    this.flush();
    this.#onEmpty = () => {};
    this.isDeposed = undefined;
  }

  /** @param {unknown} call the library's function with which the program has completed an event */
  countResult(call) {
    const isRetriedInPlace = call === C.evbus_event_fail && this.isReliable && !this.isGroup;
    if (isRetriedInPlace || call === C.evbus_event_return || call === C.evbus_event_postpone) this.repeats++;
  }

  get size() {
    return this.#open.length;
  }

  [Symbol.iterator]() {
    return [...this.#open].values();
  }

  /** @param {bigint} handle */
  add(handle) {
    const delivery = new Delivery(handle, this);
    delivery.index = this.#open.push(delivery) - 1;
    return delivery;
  }

  /**
   * Drops the delivery if the program loses its event without completing it.
   * @param {object} event
   * @param {Delivery} delivery
   */
  watch(event, delivery) {
    delivery.isWatched = true;
    whenLost(event, delivery, () => this.drop(delivery, 'the program did not acknowledge it'));
  }

  /**
   * Acknowledges it unless it is completed, and releases it, at the latest in this iteration of the event loop.
   * @param {Delivery} delivery
   */
  finish(delivery) {
    if (delivery.handle === null) return;
    this.#finished[this.#count++] = delivery.handle;
    delivery.handle = null;
    delivery.markCompleted();
    if (delivery.isWatched) forget(delivery);
    const last = /** @type {Delivery} */ (this.#open.pop());
    if (last !== delivery) this.#open[(last.index = delivery.index)] = last;
    if (this.#count === BATCH) this.flush();
    else this.#flushSoon();
    if (this.#open.length === 0) this.#onEmpty();
  }

  #flushSoon() {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    setImmediate(() => {
      this.#isFlushDue = false;
      this.flush();
    });
  }

  flush() {
    if (this.#count > 0) C.evbus_events_finish(this.#finished, this.#count);
    this.#count = 0;
  }

  /**
   * @param {Delivery} delivery
   * @param {string} reason
   */
  fail(delivery, reason) {
    if (delivery.handle !== null) C.evbus_event_fail(delivery.handle, -1, reason);
    delivery.isFailed = true;
    this.finish(delivery);
  }

  /**
   * Fails a request, and refuses it unless its group will retry it. A refused request is not run again.
   * @param {Delivery} delivery
   * @param {string} reason
   */
  failRequest(delivery, reason) {
    const { handle, isReplied, isRefused } = delivery;
    if (handle === null) return;
    const refuses = !isReplied && C.evbus_event_is_last_attempt(handle) === 1;
    if (!refuses && !isRefused) return this.fail(delivery, reason);
    if (refuses) C.evbus_reply_error(this.busHandle, handle, reason);
    if (this.isClaimed) return this.finish(delivery); // only an acknowledgement ends a claim's retries
    if (isRefused) C.evbus_event_reject(handle, reason);
    this.fail(delivery, reason);
  }

  /**
   * Returns it without counting an attempt.
   * @param {Delivery} delivery
   */
  revoke(delivery) {
    if (delivery.handle === null) return;
    C.evbus_event_return(delivery.handle);
    delivery.isRevoked = true;
    this.finish(delivery);
  }

  /**
   * Ends the event of a left or lost loop after close(). Returning one that cannot come again would count as a drop.
   * @param {Delivery} delivery
   */
  releaseAbandoned(delivery) {
    if (this.isReliable) return this.revoke(delivery);
    delivery.isRevoked = true;
    this.finish(delivery);
  }

  /**
   * Ends it without a result. It must come again, and must not do so for ever if it is the cause.
   * @param {Delivery} delivery
   * @param {string} reason
   */
  drop(delivery, reason) {
    if (delivery.handle === null) return;
    if (this.countsDrops) C.evbus_event_fail(delivery.handle, -1, reason);
    this.revoke(delivery);
  }

  /**
   * Takes it from the program, and aborts its signal.
   * @param {Delivery} delivery
   * @param {string} [failure] it has failed for this reason; otherwise it is returned
   */
  giveUp(delivery, failure) {
    if (failure) this.drop(delivery, failure);
    else this.revoke(delivery);
    delivery.abort(new DOMException(failure ?? 'closing no longer waits for this event', 'AbortError'));
  }
}

module.exports = { Deliveries, Delivery };
