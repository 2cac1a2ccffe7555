// closing.js - graceful shutdown of a bus, with a deadline, and when the process exits.
'use strict';
const { performance } = require('node:perf_hooks');
const { clearTimeout, setImmediate, setTimeout } = require('node:timers');
const { ERROR } = require('./log.js');
const { C, check, ECLOSED, ETIMEDOUT, EvbusError, lastError, timedOut } = require('./native.js');
const { LONGEST } = require('./times.js');

/** After the deadline: how long Redis has to take the returned events and the checkpoints, in milliseconds. */
const GRACE = 250;

/** The exit statuses that are no crash. Frameworks such as Next.js exit with 130 at SIGINT and 143 at SIGTERM. */
const STOPS = [0, 130, 143];

/** @param {number | string | null | undefined} code an exit status */
const isFailure = (code) => !STOPS.includes(Number(code ?? 0));

/** The listeners of 'uncaughtException' are running. A program that continues afterwards has survived it. */
let isHandlingException = false;
process.on('uncaughtExceptionMonitor', () => {
  isHandlingException = true;
  setImmediate(() => (isHandlingException = false));
});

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
 * Throws if the bus is still closing, or has lost events that no flush has reported.
 * @param {bigint} bus
 * @param {number} timeout in milliseconds
 */
function checkClosed(bus, timeout) {
  const result = C.evbus_close(bus, 0);
  if (result === ETIMEDOUT) throw timedOut(timeout);
  check(result);
}

/**
 * Rejects if events were lost, or are left unsent or unhandled at the deadline.
 * @param {bigint} bus
 * @param {InstanceType<typeof import('./answers.js').Answers>} answers
 * @param {Set<InstanceType<typeof import('./subscription.js').Subscription>>} subscriptions
 * @param {number} timeout in milliseconds
 */
async function closeBus(bus, answers, subscriptions, timeout) {
  const end = performance.now() + timeout;
  const isCrash = isHandlingException || isFailure(process.exitCode);
  if (isCrash) C.evbus_note_crash(bus);

  // These end first, because a handler that has called ack() no longer counts as work in progress for the
  // library, and may still want to publish.
  const kept = [...subscriptions].filter(({ isKept }) => isKept);
  for (const subscription of kept) subscription.close();
  const inTime = await isDoneBy(Promise.all(kept.map(({ closed }) => closed)), end);

  for (const subscription of subscriptions) subscription.reportConsumer();

  // The shortest timeout limits the library's wait for a first connection, and the last its wait for handlers.
  answers.ask('evbus_queue_close_bus', [Math.min(timeout, LONGEST)], () => {}).catch(() => {});
  // The deadline is applied here: the library would stop waiting for handlers a second before it.
  const closed = answers.ask('evbus_queue_close_bus', [LONGEST], () => {}).catch(() => {});
  setImmediate(() => subscriptions.forEach((subscription) => subscription.closeIfUnused()));
  const ends = [...subscriptions].map(({ closed }) => closed);
  if (inTime && (await isDoneBy(Promise.all([closed, ...ends]), end))) return checkClosed(bus, timeout);

  if ([...subscriptions].some(({ isBusy }) => isBusy)) {
    for (const subscription of subscriptions) subscription.close(); // returns the events that were only read ahead
    for (const subscription of subscriptions) {
      if (isCrash) subscription.crash();
      else subscription.abandon();
    }
    await isDoneBy(closed, performance.now() + GRACE);
    throw new EvbusError(ETIMEDOUT, 'a handler was still running when the bus was closed');
  }
  checkClosed(bus, timeout);
}

/**
 * @typedef {object} OpenBus
 * @property {bigint} handle
 * @property {InstanceType<typeof import('./answers.js').Answers>} answers
 * @property {Set<InstanceType<typeof import('./subscription.js').Subscription>>} subscriptions
 * @property {(level: number, line: string) => void} log
 * @property {number} closeMs the setting close.timeout
 * @property {boolean} [hasExited] the exit listener has run
 */

/** The open buses of this thread. @type {Map<object, OpenBus>} */
const atExit = new Map();

/**
 * The library replaces the default handler of Node.js, but not that of a listener.
 * @param {bigint} handle
 */
const sendAtSigterm = (handle) => C.evbus_send_at_sigterm(handle, 1);

// Packages such as signal-exit remove their listener, and raise the signal again.
process.on('removeListener', (/** @type {string | symbol} */ name) => {
  if (name === 'SIGTERM' || name === 'SIGINT') atExit.forEach(({ handle }) => sendAtSigterm(handle));
});

/**
 * The library decides what the started events count as.
 * @param {InstanceType<typeof import('./subscription.js').Subscription>[]} subscriptions of all buses
 */
function crashAll(subscriptions) {
  for (const { handle } of atExit.values()) C.evbus_note_crash(handle);
  for (const subscription of subscriptions) subscription.crash();
}

// No handler can finish any more.
process.on('exit', (code) => {
  const all = [...atExit.values()].flatMap(({ subscriptions }) => [...subscriptions]);
  if (isFailure(code)) crashAll(all);
  for (const subscription of all) subscription.abandon();

  const began = performance.now();
  for (const { answers, closeMs } of atExit.values())
    answers.ask('evbus_queue_close_bus', [closeMs], () => {}).catch(() => {}); // so that all close at once
  for (const bus of atExit.values()) {
    const left = Math.max(0, Math.ceil(began + bus.closeMs - performance.now()));
    if (C.evbus_close(bus.handle, left) !== 0) bus.log(ERROR, `the process ends: ${lastError()}`);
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

module.exports = { atExit, checkPublished, closeBus, sendAtSigterm };
