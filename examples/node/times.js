// times.js - converts a program's durations and points in time for the library.
'use strict';
const { constants } = require('node:os');
const { inspect, types } = require('node:util');
const { typeOf, wrongType } = require('./arguments.js');

/** The longest time that the library's `int` parameters and Node's timers accept, in milliseconds. */
const LONGEST = 2 ** 31 - 1;

const DAY = 86_400_000;

/** The longest delay of an event. */
const TEN_YEARS = 3650 * DAY;

/** The last time that an envelope can express. */
const LATEST = Date.UTC(10_000, 0) - 1;

/** Of close(), connected() and ready(). */
const DEFAULT_TIMEOUT = 5000;

/** @type {Record<string, number>} */
const UNITS = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: DAY };

const DURATION = "a number of milliseconds or a string such as '30s'";
const TIME = 'a Date or Unix time in milliseconds';

/**
 * An empty environment variable is no time either.
 * @param {unknown} time
 */
const isGiven = (time) => time !== undefined && time !== null && time !== '';

/**
 * @param {number} value
 * @param {number} most
 */
const clamp = (value, most) => Math.max(-most, Math.min(value, most));

/** @param {unknown} value */
function toNumber(value) {
  try {
    return Number(value);
  } catch {
    return NaN; // a symbol, or an object without a prototype
  }
}

/**
 * Whether Number() converts a value although it is no quantity.
 * @param {unknown} value
 */
const isCoerced = (value) => typeof value === 'boolean' || Array.isArray(value);

/**
 * A duration in whole milliseconds, rounded up, or NaN. A Date means the time until then.
 * @param {unknown} value
 */
function parseDuration(value) {
  if (typeof value === 'number') return Math.ceil(value);

  // An earlier Date is a difference, as in new Date(end - start). For the library, 0 often means "no limit".
  if (types.isDate(value) && value.getTime() > TEN_YEARS) return Math.max(1, value.getTime() - Date.now());

  const match =
    typeof value === 'string' && /^(\d+(?:\.\d+)?)\s*(ms|[smhd])$/.exec(value.trim().toLowerCase());
  return Math.ceil(match ? Number(match[1]) * UNITS[match[2]] : toNumber(value));
}

/**
 * A duration in milliseconds, or undefined if none is given.
 * @param {string} name
 * @param {unknown} value
 * @param {number} [most] replaces a longer duration
 */
function toMs(name, value, most = Number.MAX_SAFE_INTEGER) {
  if (!isGiven(value)) return undefined;

  const ms = parseDuration(value);
  if (Number.isNaN(ms)) throw new RangeError(`${name} must be ${DURATION}, not ${inspect(value)}`);
  if (isCoerced(value)) throw wrongType(name, DURATION, value);
  return clamp(ms, most);
}

/**
 * A duration that has no default.
 * @param {string} name
 * @param {unknown} value
 */
function toRequiredMs(name, value) {
  const ms = toMs(name, value);
  if (ms === undefined) throw new RangeError(`${name} must be ${DURATION}, not ${inspect(value)}`);
  return ms;
}

/**
 * The delay of a redelivery.
 * @param {number} ms
 */
function limitDelay(ms) {
  if (ms > LONGEST)
    throw new RangeError('the delay must be at most 24.8 days; publish a new event with the option delay');
  return clamp(ms, LONGEST);
}

/**
 * The timeout of a call that may be a listener. A negative one has passed.
 * @param {string} name
 * @param {unknown} value
 * @param {number} [fallback] replaces the argument of a listener
 */
function toTimeout(name, value, fallback = DEFAULT_TIMEOUT) {
  const isSignalName = typeof value === 'string' && Object.hasOwn(constants.signals, value);
  if (isSignalName || value instanceof globalThis.Event) return fallback;
  if (isGiven(value) && Number.isNaN(parseDuration(value))) throw wrongType(name, DURATION, value);
  return Math.max(toMs(name, value) ?? DEFAULT_TIMEOUT, -LONGEST);
}

/**
 * A duration as the value of a subscription's option. The library judges all other values.
 * @param {string} name
 * @param {unknown} value
 * @param {number} [most] replaces a longer duration
 */
function toInterval(name, value, most) {
  if (!isGiven(value) || value === false) return undefined;

  const isWord = typeof value === 'string' && Number.isNaN(parseDuration(value));
  return isWord || isCoerced(value) || types.isDate(value) ? value : `${toMs(name, value, most)}ms`;
}

/**
 * A point in time, in microseconds.
 * @param {string} name
 * @param {unknown} time
 */
function toMicroseconds(name, time) {
  const ms = toNumber(time);
  if (!(Math.abs(ms) <= LATEST)) throw new RangeError(`${name} must be ${TIME}, not ${inspect(time)}`);
  if (isCoerced(time)) throw wrongType(name, TIME, time);
  return BigInt(Math.round(ms * 1000));
}

/**
 * Whether the argument of a call that takes none is meant as a time limit or delay. Anything else may come from
 * the caller of a callback.
 * @param {any} value
 */
function looksLikeDuration(value) {
  const time = value?.timeout ?? value;
  if (typeOf(time) === 'Temporal.Duration') return time.sign > 0; // some builds of Node.js have only a polyfill
  return !isCoerced(value) && parseDuration(time) > 0;
}

module.exports = {
  DAY,
  isGiven,
  limitDelay,
  LONGEST,
  looksLikeDuration,
  parseDuration,
  toInterval,
  toMicroseconds,
  toMs,
  toRequiredMs,
  toTimeout,
};
