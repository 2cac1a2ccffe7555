// closing.js - graceful shutdown of a bus, with a deadline, and when the process exits.
'use strict';
const { performance } = require('node:perf_hooks');
const { clearTimeout, setImmediate, setTimeout } = require('node:timers');
const { ERROR } = require('./log.js');
const { C, check, ECLOSED, ETIMEDOUT, EvbusError, lastError, timedOut } = require('./native.js');
const { buses } = require('./owned.js');
const { LONGEST } = require('./times.js');

/** After the deadline: how long Redis has to take the returned events and the checkpoints, in milliseconds. */
const GRACE = 250;

/** How long a bus may send when the process exits, in milliseconds. */
const EXIT_TIMEOUT = 5000;

/** The exit statuses that are no crash. Frameworks such as Next.js exit with 130 at SIGINT and 143 at SIGTERM. */
const STOPS = [0, 130, 143];

/**
 * Whether a promise is fulfilled before a time.
 * @param {Promise<unknown>} promise
 * @param {number} end by performance.now()
 * @returns {Promise<boolean>}
 */
function isDoneBy(promise, end) {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(resolve, Math.min(Math.max(0, end - performance.now()), LONGEST), false);
    promise.then(() => resolve(true), reject).finally(() => clearTimeout(timer));
  });
}

/**
 * Rejects if events are left unsent or unhandled at the deadline.
 * @param {bigint} bus
 * @param {InstanceType<typeof import('./answers.js').Answers>} answers
 * @param {Set<InstanceType<typeof import('./subscription.js').Subscription>>} subscriptions
 * @param {number} timeout in milliseconds
 */
async function closeBus(bus, answers, subscriptions, timeout) {
  const end = performance.now() + timeout;
  // These end first, because a handler that has called ack() no longer counts as work in progress for the
  // library, and may still want to publish.
  const kept = [...subscriptions].filter(({ isKept }) => isKept);
  for (const subscription of kept) subscription.close();
  const inTime = await isDoneBy(Promise.all(kept.map(({ closed }) => closed)), end);

  for (const subscription of subscriptions) subscription.reportConsumer();

  // The shortest timeout limits the library's wait for a first connection, and the last its wait for handlers.
  answers.ask('evbus_queue_close_bus', [Math.min(timeout, LONGEST)], () => {}).catch(() => {});
  // The deadline is applied here: the library would stop waiting for handlers a second before it.
  const closed = answers.ask('evbus_queue_close_bus', [LONGEST], () => {});
  setImmediate(() => subscriptions.forEach((subscription) => subscription.closeIfUnused()));
  const ends = [...subscriptions].map(({ closed }) => closed);
  if (inTime && (await isDoneBy(Promise.all([closed, ...ends]), end))) return;

  if ([...subscriptions].some(({ isBusy }) => isBusy)) {
    for (const subscription of subscriptions) subscription.abandon();
    await isDoneBy(closed, performance.now() + GRACE);
    throw new EvbusError(ETIMEDOUT, 'a handler was still running when the bus was closed');
  }
  closed.catch(() => {});
  if (C.evbus_close(bus, 0) !== 0) throw timedOut(timeout);
}

/**
 * @typedef {object} OpenBus
 * @property {bigint} handle
 * @property {InstanceType<typeof import('./answers.js').Answers>} answers
 * @property {Set<InstanceType<typeof import('./subscription.js').Subscription>>} subscriptions
 * @property {(level: number, line: string) => void} log
 * @property {boolean} [hasExited] the exit listener has run
 */

/** The open buses of this thread. @type {Map<object, OpenBus>} */
const atExit = new Map();

/**
 * @param {OpenBus} bus
 * @param {string} [failure] the running events have failed for this reason; otherwise they are returned
 */
function closeNow({ handle, subscriptions, log }, failure) {
  for (const subscription of subscriptions) subscription.abandon(failure);
  if (C.evbus_close(handle, EXIT_TIMEOUT) !== 0) log(ERROR, `the process ends: ${lastError()}`);
}

/**
 * Sends what waits, and leaves the running jobs pending. Closing the bus would return them.
 * @param {OpenBus} bus
 */
function crash({ handle, subscriptions, log }) {
  for (const subscription of subscriptions) subscription.crash();
  if (C.evbus_flush(handle, EXIT_TIMEOUT) < 0) log(ERROR, `the process ends: ${lastError()}`);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, GRACE);
  buses.releaseFirst(handle); // freeing a queue of an open bus would return them too
}

// No handler can finish any more. After a crash, a sole running event has failed. Among several, the cause is
// unknown, and the group finds it when it takes them over.
process.on('exit', (code) => {
  const all = [...atExit.values()].flatMap(({ subscriptions }) => [...subscriptions]);
  const isCrash = !STOPS.includes(Number(code ?? 0));
  const suspects = isCrash ? all.reduce((sum, { attemptsRunning }) => sum + attemptsRunning, 0) : 0;
  for (const bus of atExit.values()) {
    if (suspects > 1 && [...bus.subscriptions].some(({ hasRunningJobs }) => hasRunningJobs)) crash(bus);
    else closeNow(bus, suspects === 1 ? `the process exited with status ${code}` : undefined);
    bus.hasExited = true;
    bus.answers.drain();
  }
});

/**
 * Throws if publishing has failed. The listener above stays ahead of the program's, which would skip it by throwing.
 * @param {object} bus
 * @param {number} result
 */
function checkPublished(bus, result) {
  if (result === ECLOSED && atExit.get(bus)?.hasExited)
    throw new EvbusError(
      ECLOSED,
      "the bus was closed because the process exits: to publish before that, use process.prependListener('exit', ...)",
    );
  check(result);
}

module.exports = { atExit, checkPublished, closeBus };
