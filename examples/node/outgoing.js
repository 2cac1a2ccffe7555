// outgoing.js - makes the library's events from a program's data and options.
'use strict';
const { inspect, types } = require('node:util');
const {
  givenEntries,
  isOpaque,
  isSequence,
  jsonBytes,
  text,
  toOptions,
  typeOf,
  wrongType,
} = require('./arguments.js');
const { C, check } = require('./native.js');
const { isGiven, toMicroseconds, toRequiredMs } = require('./times.js');

/** @typedef {import('./log.js').Warn} Warn */

const TIMES = ['time', 'due', 'ttl', 'delay'];
const JSON_ENDS = ['{}', '[]'];

/** The key, among an event's fields, of the cause's id that a received event keeps when it is published again. */
const RECORDED_CAUSE = Symbol('recorded cause');

class RawJson {
  /** @param {string | Uint8Array} json */
  constructor(json) {
    this.bytes = jsonBytes('the argument of RawJson', json);
  }
}

/**
 * The options of a call that sends an event.
 * @param {import('./arguments.js').Usage} usage
 * @param {unknown[]} given the options, and all arguments after them
 * @param {Warn} warn
 */
function toFields(usage, given, warn) {
  const fields = toOptions(usage, given, warn);
  const { attributes, cause, delay, due, time } = fields;
  if (cause !== undefined && (cause.attributes ?? null) === null) throw wrongType('cause', 'an event', cause);

  if (attributes && (isOpaque(attributes) || isSequence(attributes) || attributes instanceof Error))
    warn(
      'attributes',
      attributes,
      'is not sent as names and values; pass a plain object, as from Object.fromEntries()',
    );
  if (isGiven(delay) && isGiven(due)) warn('due', due, 'conflicts with delay; pass only one of them');
  if (isGiven(time) && (isGiven(delay) || isGiven(due)))
    warn('time', time, 'conflicts with delay or due, which set the time; pass only one of them');
  return fields;
}

/** @type {Record<string, (event: bigint, value: any, warn: Warn) => unknown>} */
const setters = {
  id: (event, value) => C.evbus_event_set_id(event, text('id', value)),
  version: (event, value) => C.evbus_event_set_version(event, text('version', value)),
  source: (event, value) => C.evbus_event_set_source(event, text('source', value)),
  correlation: (event, value) => C.evbus_event_set_correlation(event, text('correlation', value)),
  time: (event, value, warn) => C.evbus_event_set_time_us(event, toMicroseconds('time', value, warn)),
  due: (event, value, warn) => C.evbus_event_set_due_us(event, toMicroseconds('due', value, warn)),
  ttl: (event, value, warn) => C.evbus_event_set_ttl(event, BigInt(toRequiredMs('ttl', value, warn))),
  delay: (event, value, warn) => C.evbus_event_set_delay(event, BigInt(toRequiredMs('delay', value, warn))),
  attributes(event, values) {
    for (const name of Object.keys(values ?? {})) {
      const value = values[name];
      if (value === undefined) continue;

      const json = value instanceof RawJson ? value.bytes.toString() : JSON.stringify(value);
      if (json === undefined)
        throw wrongType(`the attribute ${name}`, 'a value that JSON can express', value);
      check(C.evbus_event_set_attr_json(event, text('an attribute', name), json));
    }
  },
  cause(event, { correlation, attributes: { traceparent, tracestate } }, warn) {
    check(setters.correlation(event, correlation, warn));
    setters.attributes(event, { traceparent, tracestate }, warn);
  },
};

/**
 * Warns if JSON has lost the content of the data itself. Nested values are not examined.
 * @param {any} data
 * @param {string} json
 * @param {Warn} warn
 */
function checkContent(data, json, warn) {
  if (typeof data === 'number' && json === 'null')
    warn('the data', data, 'is sent as null; pass a finite number');
  if ((json !== '{}' && !(data instanceof Error)) || typeof data.toJSON === 'function') return;

  if (data instanceof Error || types.isNativeError(data)) {
    if (!Object.keys(data).includes('message'))
      warn('the data', data, 'is sent without its message; pass { message: error.message }');
  } else if (types.isPromise(data)) {
    warn('the data', data, 'is sent as {}; await it first');
  } else if (typeOf(data) !== 'Object') {
    warn('the data', data, 'is sent as {}; convert it to a plain object, an array or a Uint8Array');
  }
}

/** After the warning, a bus's strings are no longer parsed. @type {WeakSet<Warn>} */
const warnedOfJsonText = new WeakSet();

/**
 * Only objects and arrays count, because '7' and 'true' are ordinary strings too.
 * @param {string} data
 * @param {Warn} warn
 */
function warnOfJsonText(data, warn) {
  if (!JSON_ENDS.includes(data[0] + data.trimEnd().at(-1)) || warnedOfJsonText.has(warn)) return;
  try {
    JSON.parse(data);
  } catch {
    return;
  }
  warnedOfJsonText.add(warn);
  warn('the data', data, 'is JSON text, and arrives as one string; pass the value itself, or a RawJson');
}

/**
 * @param {unknown} data
 * @param {Warn} warn
 */
function toJson(data, warn) {
  if (typeof data === 'string') warnOfJsonText(data, warn);
  const json = JSON.stringify(data);
  if (json === undefined) throw new TypeError(`JSON cannot express the data ${inspect(data)}`);
  checkContent(data, json, warn);
  return Buffer.from(json);
}

/**
 * @param {bigint} event
 * @param {unknown} data
 * @param {Warn} warn
 */
function setData(event, data, warn) {
  if (types.isArrayBuffer(data)) data = new Uint8Array(data);
  if (types.isUint8Array(data)) return C.evbus_event_set_bytes(event, data, data.length);
  const bytes = data instanceof RawJson ? data.bytes : toJson(data, warn);
  return C.evbus_event_set_json(event, bytes, bytes.length);
}

/** @typedef {{ id?: string, correlation: string, traceparent: unknown, tracestate: unknown }} CauseIds */

/**
 * What a handler's event passes on with correlation.inherit. It is a copy, because an early ack() releases the event.
 * @param {{ type?: string, id?: string, correlation: string, attributes: Record<string, unknown> }} event
 * @returns {CauseIds | undefined}
 */
function causeIds({ type, id, correlation, attributes: { traceparent, tracestate } }) {
  return type?.startsWith('evbus.') ? undefined : { id, correlation, traceparent, tracestate };
}

/**
 * As in C, an attribute that does not fit is left out.
 * @param {bigint} event
 * @param {import('./evbus.js').EventFields} fields
 * @param {CauseIds} ids
 */
function inherit(event, fields, { id, correlation, ...trace }) {
  const isOwn = fields.cause !== undefined || fields.correlation !== undefined;
  const isForwarded = fields.cause === undefined && isOwn && fields.id === id;
  if ((fields.correlation ?? correlation) !== correlation) return;
  if (!isOwn) C.evbus_event_set_correlation(event, correlation);
  if (typeof id === 'string' && !isForwarded) C.evbus_event_set_cause_id(event, id);
  const hasCause = fields.cause !== undefined || RECORDED_CAUSE in fields;
  if (hasCause || fields.attributes?.traceparent !== undefined) return;
  for (const [name, value] of givenEntries(trace))
    C.evbus_event_set_attr_json(event, name, JSON.stringify(value));
}

/**
 * Makes an event for the library and has it sent by `send`.
 * @template T
 * @param {string} type
 * @param {unknown} data
 * @param {import('./evbus.js').EventFields} fields
 * @param {Warn} warn
 * @param {(event: bigint) => T} send
 * @param {CauseIds} [ids] of the option cause, or else of the event being handled
 */
function sendEvent(type, data, fields, warn, send, ids) {
  const event = check(C.evbus_event_new(text('the type', type)));
  try {
    if (data !== undefined) check(setData(event, data, warn));
    if (fields.cause !== undefined) setters.cause(event, fields.cause, warn); // first: other options override it
    for (const name of Object.keys(fields)) {
      const value = /** @type {Record<string, unknown>} */ (fields)[name];
      if (value === undefined || name === 'cause') continue;
      if (!Object.hasOwn(setters, name)) throw new TypeError(`there is no option "${name}"`);
      if (isGiven(value) || !TIMES.includes(name)) check(setters[name](event, value, warn));
    }
    if (ids) inherit(event, fields, ids);
    const { [RECORDED_CAUSE]: recorded } = /** @type {Record<symbol, string>} */ (fields);
    if (recorded) check(C.evbus_event_set_cause_id(event, recorded));
    return send(event);
  } finally {
    C.evbus_event_unref(event);
  }
}

module.exports = { causeIds, RawJson, RECORDED_CAUSE, sendEvent, toFields };
