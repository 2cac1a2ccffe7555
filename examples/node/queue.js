// queue.js - a queue of the library, from which this thread takes events when it is ready for them.
'use strict';
const { Socket } = require('node:net');
const { C, check, ECLOSED } = require('./native.js');
const { queues } = require('./owned.js');

/** The most events that one call takes. */
const BATCH = 64;

/** What the last call of take() has taken, until the next one. The caller must release the events. */
const taken = { events: new BigUint64Array(BATCH), tags: new BigInt64Array(BATCH) };

const ignored = Buffer.alloc(64);

class Queue {
  #socket;

  /**
   * @param {bigint} bus
   * @param {() => void} onReady called when there may be events; again only after take() has found none
   */
  constructor(bus, onReady) {
    /** @type {bigint | null} */
    this.handle = queues.open(bus, null);
    try {
      const fd = check(C.evbus_queue_fd_dup(this.handle));
      const options = { fd, writable: false, onread: { buffer: ignored, callback: () => (onReady(), true) } };
      this.#socket = new Socket(options).unref();
    } catch (error) {
      queues.release(this.handle);
      throw error;
    }
  }

  /**
   * Takes events into `taken`, without waiting.
   * @param {number} max
   * @returns {number} how many, or ECLOSED if there will be no more
   */
  take(max) {
    const count = C.evbus_queue_next_many(this.handle, 0, taken.events, taken.tags, Math.min(max, BATCH));
    return count === ECLOSED ? count : check(count);
  }

  /** @param {boolean} on whether the queue keeps the process alive */
  keepAlive(on) {
    if (on) this.#socket.ref();
    else this.#socket.unref();
  }

  /** @param {boolean} on whether closing waits for the backlog even while no event is taken */
  expectConsumer(on) {
    if (this.handle !== null) C.evbus_queue_expect_consumer(this.handle, Number(on));
  }

  free() {
    queues.release(this.handle);
    this.handle = null;
    this.#socket.destroy();
  }
}

module.exports = { BATCH, Queue, taken };
