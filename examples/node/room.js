// room.js - the calls that wait for room in a bus (publish.wait), without blocking the event loop.
'use strict';
const { performance } = require('node:perf_hooks');
const { clearTimeout, setTimeout } = require('node:timers');
const { setTimeout: sleep } = require('node:timers/promises');
const { C, EvbusError } = require('./native.js');

const LONGEST_PAUSE_MS = 5;
const OBSTACLE_TOO_SMALL = 3; // waiting cannot help

/**
 * Waits for `turn`, but no longer than `ms`.
 * @param {Promise<unknown>} turn
 * @param {number} ms
 * @param {AbortSignal} [signal]
 * @returns {Promise<void>}
 */
function waitForTurn(turn, ms, signal) {
  signal?.throwIfAborted();
  return new Promise((resolve) => {
    const end = () => (clearTimeout(timer), signal?.removeEventListener('abort', end), resolve());
    const timer = ms === Infinity ? undefined : setTimeout(end, Math.max(1, Math.ceil(ms)));
    signal?.addEventListener('abort', end);
    turn.then(end);
  });
}

/**
 * Calls of one type form a line, which keeps their order. The first call of each type also joins the line for
 * its obstacle, a backlog or the outbox. Only the first call in that line polls.
 */
class Waiters {
  /** Each promise is fulfilled when all calls now in that line have left. @type {Map<string, Promise<unknown>>} */
  #lines = new Map();
  #waitMs;

  /** @param {number} waitMs */
  constructor(waitMs) {
    this.#waitMs = waitMs;
  }

  /**
   * Repeats `publish` while the bus has no room for the event.
   * @template T
   * @param {{ event: bigint, type: string, flags: number, signal?: AbortSignal }} call
   * @param {() => T} publish throws if there is no room; nobody waits behind a promise that it returns
   * @returns {T | Promise<T>}
   */
  whenRoom({ event, type, flags, signal }, publish) {
    if (this.#waitMs === 0) return publish();
    const deadline = performance.now() + this.#waitMs;
    let result = /** @type {T} */ (undefined);
    /** Returns the obstacle, if there is one. */
    const attempt = () => {
      try {
        result = publish();
        return undefined;
      } catch (error) {
        if (!(error instanceof EvbusError) || error.code !== 'EVBUS_EFULL') throw error;
        const id = new BigInt64Array(1);
        if (C.evbus_last_obstacle(id) === OBSTACLE_TOO_SMALL || performance.now() >= deadline) throw error;
        return `obstacle ${id[0]}`;
      }
    };
    const retry = () => (signal?.throwIfAborted(), attempt());

    /** Waits until this obstacle is gone, and returns the next one. @param {string} obstacle */
    const pass = (obstacle) =>
      this.#inLine(`${flags} ${obstacle}`, deadline - performance.now(), signal, async () => {
        for (let pause = 1; ; pause = Math.min(2 * pause, LONGEST_PAUSE_MS)) {
          const found = retry();
          if (found !== obstacle) return found;
          await sleep(pause);
        }
      });

    const key = `${flags} ${type}`; // the flags decide which limits apply
    const wait = async () => {
      C.evbus_event_ref(event);
      try {
        // This line needs no timer, because the calls ahead have earlier deadlines.
        await this.#inLine(key, Infinity, signal, async () => {
          for (let obstacle = retry(); obstacle;) obstacle = await pass(obstacle);
        });
        return result;
      } finally {
        C.evbus_event_unref(event);
      }
    };
    return this.#lines.has(key) || attempt() ? wait() : result;
  }

  /**
   * Runs `work` when the calls ahead have left the line, after `ms`, or on abort.
   * @template T
   * @param {string} key
   * @param {number} ms
   * @param {AbortSignal | undefined} signal
   * @param {() => Promise<T>} work
   */
  async #inLine(key, ms, signal, work) {
    const ahead = this.#lines.get(key);
    let leave = () => {};
    const end = Promise.all([ahead, new Promise((resolve) => (leave = () => resolve(undefined)))]).then(
      () => {
        if (this.#lines.get(key) === end) this.#lines.delete(key);
      },
    );
    this.#lines.set(key, end);
    try {
      if (ahead) await waitForTurn(ahead, ms, signal);
      return await work();
    } finally {
      leave();
    }
  }
}

module.exports = { Waiters };
