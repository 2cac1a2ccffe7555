// options.js - translates the options of a subscription for the library.
'use strict';
const { inspect } = require('node:util');
const { misuse, toWords, wrongType } = require('./arguments.js');
const { BATCH } = require('./queue.js');
const { LONGEST, parseDuration, toInterval } = require('./times.js');

/** Any number of loops may iterate over one subscription, each with an event in flight. */
const LOOPS = 1024;

/** Events that are taken in a batch no longer count towards `size`, so a smaller backlog is taken one by one. */
const ROOMY = 1000;

/**
 * @param {import('./evbus.js').SubscribeOptions} options without `signal`
 * @param {boolean} hasHandler
 * @param {import('./subscription.js').Host} host
 */
function readOptions({ ack = 'auto', concurrency, ...options }, hasHandler, { queueSize }) {
  if (ack !== 'auto' && ack !== 'manual')
    throw new TypeError(`ack must be 'auto' or 'manual', not ${inspect(ack)}`);
  if (concurrency !== undefined && !(concurrency >= 1))
    throw new RangeError('concurrency must be at least 1');
  // The library's error message would blame the option ack, which is set below.
  if (/** @type {any} */ (options).resumable !== undefined)
    throw new TypeError('resumable is not supported: use durable or from');

  const { batch: givenBatch } = /** @type {{ batch?: unknown }} */ (options);
  if (givenBatch) throw misuse('batch', givenBatch, 'has no effect on a subscription; pass it to publish()');
  if (typeof concurrency === 'boolean') throw wrongType('concurrency', 'a number', concurrency);
  concurrency &&= Number(concurrency);
  const timeout = toInterval('timeout', options.timeout, LONGEST);
  const stall = toInterval('stall', options.stall);
  const poll = toInterval('poll', options.poll);

  const has = (/** @type {Array<keyof typeof options>} */ ...names) =>
    names.some((name) => options[name] !== undefined);
  const isManual = ack === 'manual';

  // Without a size, the library raises the limit to twice the concurrency, and adapts a group's to its handler.
  options.size ??= has('group') ? undefined : queueSize;
  const adapts = has('group') && !has('size');
  const retriesInPlace = has('retries') && !has('group');
  const isPaced = hasHandler || isManual || retriesInPlace || has('claim', 'leader') || poll !== undefined;
  const key = options.key ?? ((concurrency ?? (isPaced ? 1 : LOOPS)) > 1 ? 'none' : undefined);
  concurrency = Math.ceil(concurrency ?? (isPaced || adapts ? 1 : LOOPS));
  const isTight = adapts || Number(options.size) < ROOMY;
  const batch = hasHandler && !isManual && concurrency === 1 && !isTight ? BATCH : undefined;

  return {
    // The concurrency comes first, so that an error does not blame the size that was derived from it.
    words: toWords({ concurrency, ...options, timeout, stall, poll, key, ack: 'explicit', batch }),
    concurrency,
    batch,
    limit: Number(options.limit ?? Infinity),
    timeout: parseDuration(timeout) || Infinity,
    isManual,
    isGroup: has('group'),
    isClaimed: has('claim'),
    isLeader: has('leader'),
    /** The last leader goes on while Redis is unreachable. */
    leadsAlone: options.away === 'last',
    /** The program may acknowledge an event early, and must not lose one that a loop has taken. */
    isRetried: has('group', 'claim', 'retries'),
    /** Leaving a loop, or a crash, uses an attempt. With retries: 0, that would skip a durable event. */
    countsDrops: has('group', 'claim') || Number(options.retries ?? 0) !== 0,
    /** An event that is not completed is redelivered. */
    isReliable: has('group', 'claim', 'durable', 'leader'),
    /**
     * Its backlog stays in Redis when it ends. With keys, events can overtake others, which the library must
     * still start during closing, or the checkpoint would stay before completed events.
     */
    isKept: has('group') || (has('durable') && (concurrency === 1 || has('claim') || !has('key'))),
  };
}

/** @type {WeakMap<Function, number>} */
const handlerIds = new WeakMap();
let lastHandlerId = 0;

/**
 * Adds the option `handler`, by which the library refuses a second function in one group.
 * @template {import('./evbus.js').SubscribeOptions} T
 * @param {T} options
 * @param {Function} handler
 * @returns {T}
 */
function withIdentity(options, handler) {
  if (options.group === undefined) return options;
  if (!handlerIds.has(handler)) handlerIds.set(handler, ++lastHandlerId);
  return { handler: handlerIds.get(handler), ...options };
}

module.exports = { readOptions, withIdentity };
