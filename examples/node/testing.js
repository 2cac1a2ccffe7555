// testing.js - tests without a Redis server, with simulated outages and time. See evbus_memory(3).
'use strict';
const { randomUUID } = require('node:crypto');
const { performance } = require('node:perf_hooks');
const { setTimeout: sleep } = require('node:timers/promises');
const { inspect, promisify } = require('node:util');
const { givenEntries, isOpaque, text, toFlag, wrongType } = require('./arguments.js');
const { library } = require('./library.js');
const { check, ETIMEDOUT, EvbusError } = require('./native.js');
const { addStore, calls, stores } = require('./servers.js');
const { toRequiredMs } = require('./times.js');

/** @typedef {import('./evbus.js').TestStore} Api */

const [SERVES, AWAY, SILENT] = [0, 1, 2];

const PATIENCE_MS = 10_000; // for a handler, as in the library
const GRACE_MS = 5000; // while time advances, for one that has completed its event
const CLEANUP_MS = 1000; // for one whose work has been cancelled

const clear = library.func('int evbus_memory_clear(const char *url)');
const delay = library.func('int evbus_memory_delay(const char *url, int64_t ms)');
const loseAnswers = library.func('int evbus_memory_lose_answers(const char *url, int count)');
const setState = library.func('int evbus_memory_set(const char *url, int state)');
const step = promisify(library.func('int64_t evbus_memory_step(int64_t ms)').async);
const watch = library.func('int evbus_memory_watch(void *sub, int on)');

/** @param {number} code */
function busyError(code) {
  return new EvbusError(code, 'handlers are still busy after 10 seconds: does one wait for the test?');
}

/**
 * Waits until no running handler call is selected. False: the time is up.
 * @param {(call: InstanceType<typeof import('./delivery.js').Delivery>) => boolean} selects
 * @param {number} ms
 */
async function awaitCalls(selects, ms) {
  const deadline = performance.now() + ms;
  while ([...calls.running].some(selects)) {
    if (performance.now() > deadline) return false;
    await sleep(1);
    await sleep(1); // the result of a call reaches the library in a later iteration
  }
  return true;
}

async function awaitCompleted() {
  if (!(await awaitCalls((call) => call.isCompletedByProgram, PATIENCE_MS))) throw busyError(ETIMEDOUT);
}

const hadGrace = new WeakSet();

/** Waits only once for a call that has completed its event, because it may be waiting for simulated time. */
async function giveGrace() {
  if (await awaitCalls((call) => call.isCompletedByProgram && !hadGrace.has(call), GRACE_MS)) return;
  for (const call of calls.running) if (call.isCompletedByProgram) hadGrace.add(call);
}

/**
 * Advances by a part of that time, and returns the rest. The library knows neither a handler that has completed its
 * event, nor the timer that aborts a signal.
 * @param {number} ms
 * @param {() => Promise<void>} wait for the handlers that have completed their events
 */
async function advancePart(ms, wait) {
  const before = [...calls.running];
  // On another thread, so that handlers can run. The library's message stays on that thread.
  const left = Number(await step(ms));
  if (left < 0) throw busyError(left);
  const aborted = before.filter((call) => call.advance(ms - left));
  await awaitCalls((call) => aborted.includes(call), CLEANUP_MS);
  await wait();
  return left;
}

/** @implements {Api} */
class TestStore {
  /** The running part of advance(), which may belong to a test that has timed out. @type {Promise<unknown>} */
  #part = Promise.resolve();
  #clears = 0;

  constructor(url = `memory://${randomUUID()}`) {
    this.url = text('the URL', url);
    this.restore();
    addStore(this);
  }

  /** @type {Api['advance']} */
  async advance(ms) {
    if (ms < 0) throw new RangeError('the time must not be negative');
    if (!Number.isFinite(Number(ms)))
      throw new RangeError(`the time must be a number of milliseconds, not ${inspect(ms)}`);

    let left = toRequiredMs('the time', ms);
    const wait = left > 0 ? giveGrace : awaitCompleted;
    let ended;
    const clears = this.#clears;
    do {
      ended = calls.endedEarly;
      left = await (this.#part = advancePart(left, wait));
      if (clears !== this.#clears) return;
    } while (left > 0 || ended !== calls.endedEarly); // such a handler may have published
  }

  idle() {
    return this.advance(0);
  }

  /** @type {Api['outage']} */
  outage(options) {
    const { silent, ...unknown } = Object(options);
    if (options && (isOpaque(options) || givenEntries(unknown).length > 0))
      throw wrongType('the options of outage()', '{ silent: true } or nothing', options);

    check(setState(this.url, toFlag('silent', silent) ? SILENT : AWAY));
  }

  restore() {
    check(setState(this.url, SERVES));
  }

  /** @type {Api['delay']} */
  delay(ms) {
    check(delay(this.url, toRequiredMs('the delay', ms)));
  }

  /** @type {Api['loseAnswers']} */
  loseAnswers(count) {
    if (typeof count !== 'number' && typeof count !== 'bigint')
      throw wrongType('the count', 'a number', count);
    if (!Number.isInteger(Number(count)) || count >= 2 ** 31)
      throw new RangeError('the count must be a whole number below 2 ** 31');

    check(loseAnswers(this.url, count));
  }

  async clear() {
    this.#clears++;
    await this.#part.catch(() => {});
    check(clear(this.url));
    if (calls.running.size === 0) return;
    await awaitCalls(() => true, CLEANUP_MS);
    check(clear(this.url));
  }

  close() {
    stores.delete(this);
    check(clear(this.url));
  }
}

module.exports = { TestStore, watch };
