// cancellation.js - the AbortSignal of an event in flight. It costs nothing unless the program reads it.
'use strict';
const { performance } = require('node:perf_hooks');
const { clearTimeout, setTimeout } = require('node:timers');
const { LONGEST } = require('./times.js');

/** How often a leader's handler checks its leadership, in milliseconds. */
const LEADER_CHECK = 50;

/**
 * @typedef {object} Limits what ends the work on an event
 * @property {number} timeout in milliseconds, or Infinity
 * @property {number} deadline by performance.now()
 * @property {(() => boolean) | undefined} isDeposed whether the leadership is lost; only for leaders
 * @property {(reason: string) => void} onTimeout
 */

class Cancellation {
  #controller = new AbortController();
  /** @type {NodeJS.Timeout | undefined} */
  #timer;

  get signal() {
    return this.#controller.signal;
  }

  /** @param {Limits} limits */
  watch(limits) {
    const { timeout, deadline, isDeposed, onTimeout } = limits;
    const left = deadline - performance.now();
    if (left <= 0) {
      const reason = `its handler timed out after ${timeout} ms (option timeout)`;
      onTimeout(reason);
      this.abort(new DOMException(reason, 'TimeoutError'));
    } else if (isDeposed?.()) {
      this.abort(new DOMException('this bus is no longer the leader', 'AbortError'));
    } else if (isDeposed || left < Infinity) {
      const wait = Math.min(Math.ceil(left), isDeposed ? LEADER_CHECK : LONGEST);
      this.#timer = setTimeout(() => this.watch(limits), wait);
    }
  }

  stopWatching() {
    clearTimeout(this.#timer);
    this.#timer = undefined; // it has the AsyncLocalStorage state of the program
  }

  /** @param {any} reason */
  abort(reason) {
    this.stopWatching();
    if (this.signal.aborted) return;
    this.#controller.abort(reason);

    // Only the reason may stay, or an abandoned loop could never be collected. The signal refers to its listeners,
    // and an error refers to the objects in its stack trace until that is read.
    this.#controller = new AbortController();
    this.#controller.abort(reason);
    void reason?.stack;
  }
}

module.exports = { Cancellation };
