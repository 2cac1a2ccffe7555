// times.js - converts a program's durations and points in time for the library.
'use strict';
const { constants } = require('node:os');
const { inspect, types } = require('node:util');

/** @typedef {import('./log.js').Warn} Warn */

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
 * @param {Warn} warn
 * @param {number} [most] replaces a longer duration
 */
function toMs(name, value, warn, most = Number.MAX_SAFE_INTEGER) {
  if (!isGiven(value)) return undefined;

  const ms = parseDuration(value);
  if (Number.isNaN(ms)) throw new RangeError(`${name} must be ${DURATION}, not ${inspect(value)}`);
  if (isCoerced(value)) warn(name, value, `is converted with Number(); pass ${DURATION}`);
  return clamp(ms, most);
}

/**
 * A duration that has no default.
 * @param {string} name
 * @param {unknown} value
 * @param {Warn} warn
 */
function toRequiredMs(name, value, warn) {
  if (value === undefined) throw new RangeError(`${name} must be ${DURATION}, not undefined`);
  if (!isGiven(value)) warn(name, value, 'counts as 0; pass a number of milliseconds');
  return toMs(name, value, warn) ?? 0;
}

/**
 * Limits the delay of a redelivery.
 * @param {number} ms
 * @param {Warn} warn
 */
function limitDelay(ms, warn) {
  if (ms > LONGEST)
    warn(
      'the delay',
      ms,
      'is shortened to the maximum of 24.8 days; publish a new event with the option delay',
    );
  return clamp(ms, LONGEST);
}

/**
 * The timeout of a call that accepts any value.
 * @param {string} name
 * @param {unknown} value
 * @param {Warn} warn
 * @param {number} [fallback] replaces a value that is no duration
 */
function toTimeout(name, value, warn, fallback = DEFAULT_TIMEOUT) {
  if (isGiven(value) && Number.isNaN(parseDuration(value))) {
    // A listener receives the name of a signal, or an Event.
    const isFromProcessOn = typeof value === 'string' && Object.hasOwn(constants.signals, value);
    if (!isFromProcessOn && !(value instanceof globalThis.Event))
      warn(name, value, `is ignored; pass ${DURATION}`);
    return fallback;
  }

  const ms = toMs(name, value, warn) ?? DEFAULT_TIMEOUT;
  if (ms === -1) warn(name, value, 'is negative, so the call does not wait; pass Infinity for no limit');
  return Math.max(ms, -LONGEST);
}

/**
 * A duration as the value of a subscription's option. The library judges all other values.
 * @param {string} name
 * @param {unknown} value
 * @param {Warn} warn
 * @param {number} [most] replaces a longer duration
 */
function toInterval(name, value, warn, most) {
  if (!isGiven(value) || value === false) return undefined;

  const isWord = typeof value === 'string' && Number.isNaN(parseDuration(value));
  return isWord || isCoerced(value) || types.isDate(value) ? value : `${toMs(name, value, warn, most)}ms`;
}

/**
 * A point in time, in microseconds.
 * @param {string} name
 * @param {unknown} time
 * @param {Warn} warn
 */
function toMicroseconds(name, time, warn) {
  const ms = toNumber(time);
  if (!Number.isFinite(ms)) throw new RangeError(`${name} must be ${TIME}, not ${inspect(time)}`);
  if (isCoerced(time)) warn(name, time, `is converted with Number(); pass ${TIME}`);
  if (Math.abs(ms) > LATEST) warn(name, time, `is out of range; pass ${TIME}`);
  return BigInt(Math.round(clamp(ms, LATEST) * 1000));
}

/**
 * Whether the argument of a call that takes none is meant as a time limit or delay. Anything else may come from
 * the caller of a callback.
 * @param {any} value
 */
const looksLikeDuration = (value) => !isCoerced(value) && parseDuration(value?.timeout ?? value) > 0;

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
