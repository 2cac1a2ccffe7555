// closing.js - graceful shutdown of a bus, with a deadline.
'use strict';
const { performance } = require('node:perf_hooks');
const { clearTimeout, setImmediate, setTimeout } = require('node:timers');
const { C, ETIMEDOUT, EvbusError, LONGEST, timedOut } = require('./native.js');

/** After the deadline: how long Redis has to take the returned events and the checkpoints, in milliseconds. */
const GRACE = 250;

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

  // The shortest timeout limits the library's wait for a first connection, and the last its wait for handlers.
  answers.ask('evbus_queue_close_bus', [Math.min(Math.ceil(timeout), LONGEST)], () => {}).catch(() => {});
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

module.exports = { closeBus };
