// delivery.js - the events that a subscription has in flight, and how each is completed.
import { C, check, ENOENT, EvbusError } from './native.js';
import { sendEvent } from './outgoing.js';
import { BATCH } from './queue.js';

/** One event in flight. It does not refer to its Event, so that a forgotten one can be collected. */
export class Delivery {
  #deliveries;
  /** Among those in flight. */
  index = 0;
  isStarted = false;
  isReplied = false;
  isReturned = false;
  /** Shutdown has taken it from the program, whose result is then ignored. */
  isRevoked = false;

  /**
   * @param {bigint} handle
   * @param {Deliveries} deliveries
   */
  constructor(handle, deliveries) {
    /** null once it is released. @type {bigint | null} */
    this.handle = handle;
    this.#deliveries = deliveries;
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
    try {
      check(call(this.#live(), ...parameters));
    } finally {
      if (this.#deliveries.isManual) this.#deliveries.finish(this);
    }
  }

  /**
   * @param {string} type
   * @param {unknown} data
   * @param {import('./evbus.js').EventFields} fields
   */
  reply(type, data, fields) {
    const bus = this.#deliveries.bus.handle;
    sendEvent(type, data, fields, (reply) => check(C.evbus_reply(bus, this.#live(), reply)));
    this.isReplied = true;
  }

  /** @param {string} reason */
  refuse(reason) {
    check(C.evbus_reply_error(this.#deliveries.bus.handle, this.#live(), reason));
    this.isReplied = true;
  }

  #live() {
    if (this.handle) return this.handle;
    throw new EvbusError(ENOENT, 'this event was completed before, or its handler has ended');
  }
}

/** @type {FinalizationRegistry<() => void>} */
const forgotten = new FinalizationRegistry((drop) => drop());

export class Deliveries {
  /** In no order; a Set would be slower. @type {Delivery[]} */
  #open = [];
  /** Finished, and not yet passed to the library. */
  #finished = new BigUint64Array(BATCH);
  #count = 0;
  #isFlushDue = false;
  #onEmpty;

  /**
   * @param {{ handle: bigint }} bus
   * @param {{ isManual: boolean, isRetried: boolean }} kind isRetried: a failed event is redelivered
   * @param {() => void} onEmpty called when the last event in flight has ended
   */
  constructor(bus, { isManual, isRetried }, onEmpty) {
    this.bus = bus;
    this.isManual = isManual;
    this.isRetried = isRetried;
    this.#onEmpty = onEmpty;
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
    forgotten.register(event, () => this.drop(delivery, 'the program did not acknowledge it'));
  }

  /**
   * Acknowledges it unless it is completed, and releases it, at the latest in this iteration of the event loop.
   * @param {Delivery} delivery
   */
  finish(delivery) {
    if (delivery.handle === null) return;
    this.#finished[this.#count++] = delivery.handle;
    delivery.handle = null;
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
    this.finish(delivery);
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
   * Ends it without a result. It must come again, and must not do so for ever if it is the cause.
   * @param {Delivery} delivery
   * @param {string} reason
   */
  drop(delivery, reason) {
    if (delivery.handle === null) return;
    if (this.isRetried) C.evbus_event_fail(delivery.handle, -1, reason);
    this.revoke(delivery);
  }
}
