// cancellation.js - the AbortSignal of an event in flight. It costs nothing unless the program reads it.
'use strict';
const { performance } = require('node:perf_hooks');
const { clearTimeout, setTimeout } = require('node:timers');
const { LONGEST } = require('./native.js');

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
  signal = this.#controller.signal;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;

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
  }

  /** @param {unknown} reason */
  abort(reason) {
    this.stopWatching();
    this.#controller.abort(reason);
  }
}

module.exports = { Cancellation };
