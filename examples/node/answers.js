// answers.js - the results of a bus's asynchronous calls, as promises, and the lines of its log.
'use strict';
const { setImmediate } = require('node:timers');
const { reword } = require('./messages.js');
const { C, check, ECLOSED, EREMOTE, EvbusError } = require('./native.js');
const { BATCH, Queue, taken } = require('./queue.js');

const LOG_TAG = 0;

/** The outcomes of a delivery report from EVBUS_EXPIRED on. @type {Record<number, string>} */
const losses = { 3: 'expired', 4: 'evicted', 5: 'failed', 6: 'unknown' };

class Answers {
  /** Pending calls by their tags. @type {Map<number, (answer: bigint) => void>} */
  #pending = new Map();
  #tag = LOG_TAG;
  #queue;
  /** @type {(level: number, line: string) => void} */
  #log = () => {};

  /** @param {bigint} bus */
  constructor(bus) {
    this.#queue = new Queue(bus, () => this.#takeSome() && this.#takeLater());
  }

  /**
   * @param {(level: number, line: string) => void} log must not throw
   * @param {boolean} isSilent otherwise, what a terminated thread can no longer log goes to standard error
   */
  logTo(log, isSilent) {
    this.#log = log;
    check(C.evbus_queue_log(this.#queue.handle, isSilent ? 0 : -1, LOG_TAG));
  }

  /**
   * Calls a function evbus_queue_*() and waits for its answer.
   * @template T
   * @param {string} name
   * @param {unknown[]} parameters between the queue and the tag
   * @param {(answer: bigint) => T | Promise<T>} read
   * @param {AbortSignal} [signal] ends the wait, but not the call
   */
  async ask(name, parameters, read, signal) {
    return this.start(name, parameters, read, signal);
  }

  /**
   * Like ask(), but throws if the library refuses the call.
   * @template T
   * @param {string} name
   * @param {unknown[]} parameters
   * @param {(answer: bigint) => T | Promise<T>} read
   * @param {AbortSignal} [signal]
   */
  start(name, parameters, read, signal) {
    if (this.#queue.handle === null) throw new EvbusError(ECLOSED, 'the bus is closed');
    const tag = ++this.#tag;
    check(C[name](this.#queue.handle, ...parameters, tag));
    return this.#wait(tag, signal).then((answer) => this.#read(name, answer, read));
  }

  /**
   * @template T
   * @param {string} name
   * @param {bigint} answer
   * @param {(answer: bigint) => T | Promise<T>} read
   */
  async #read(name, answer, read) {
    try {
      const error = C.evbus_answer_error(answer);
      if (error === 0) return await read(answer);
      const outcome = name === 'evbus_queue_publish' && losses[Number(C.evbus_answer_result(answer))];
      const text = C.evbus_answer_text(answer);
      const isRefusal = error === EREMOTE && name === 'evbus_queue_request';
      const message = isRefusal ? text : reword(text);
      throw Object.assign(new EvbusError(error, message), outcome && { outcome });
    } finally {
      C.evbus_event_unref(answer);
    }
  }

  /**
   * @param {number} tag
   * @param {AbortSignal} [signal]
   * @returns {Promise<bigint>}
   */
  #wait(tag, signal) {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const onAbort = () => (this.#forget(tag), reject(signal?.reason));
      signal?.addEventListener('abort', onAbort, { once: true });
      this.#pending.set(tag, (answer) => (signal?.removeEventListener('abort', onAbort), resolve(answer)));
      this.#queue.keepAlive(true);
    });
  }

  /** @param {number} tag */
  #forget(tag) {
    this.#pending.delete(tag);
    if (this.#pending.size === 0) this.#queue.keepAlive(false);
  }

  /** Passes on all that has arrived. */
  drain() {
    while (this.#takeSome());
  }

  /** To be called after the bus was freed, which answers all pending calls. */
  free() {
    this.drain();
    this.#queue.free();
  }

  /** Timers and sockets run between two batches. */
  #takeLater() {
    setImmediate(() => this.#takeSome() && this.#takeLater());
  }

  /** @returns {boolean} false if there was nothing */
  #takeSome() {
    const count = this.#queue.handle === null ? 0 : this.#queue.take(BATCH);
    /** @type {Array<[number, string]>} */
    const lines = [];
    for (let i = 0; i < count; i++) {
      const answer = taken.events[i];
      const tag = Number(taken.tags[i]);
      if (tag === LOG_TAG) {
        lines.push([Number(C.evbus_answer_result(answer)), reword(C.evbus_answer_text(answer))]);
        C.evbus_event_unref(answer);
      } else {
        (this.#pending.get(tag) ?? C.evbus_event_unref)(answer);
        this.#forget(tag);
      }
    }
    for (const [level, line] of lines) this.#log(level, line); // last, because a logger may use the bus
    return count > 0;
  }
}

module.exports = { Answers };
