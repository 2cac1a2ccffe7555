// outgoing.js - makes the library's events from a program's data and options.
'use strict';
const { types } = require('node:util');
const { givenEntries, isOpaque, isSequence, misuse, text, toOptions, wrongType } = require('./arguments.js');
const { RawJson, toJson } = require('./json.js');
const { C, check } = require('./native.js');
const { isGiven, toMicroseconds, toRequiredMs } = require('./times.js');

const TIMES = ['time', 'due', 'ttl', 'delay'];

/** The key, among an event's fields, of the cause's id that a received event keeps when it is published again. */
const RECORDED_CAUSE = Symbol('recorded cause');

/**
 * The options of a call that sends an event.
 * @param {import('./arguments.js').Usage} usage
 * @param {unknown[]} given the options, and all arguments after them
 */
function toFields(usage, given) {
  const fields = toOptions(usage, given);
  const { attributes, cause, delay, due, time } = fields;
  if (cause !== undefined && (cause.attributes ?? null) === null) throw wrongType('cause', 'an event', cause);

  if (attributes && (isOpaque(attributes) || isSequence(attributes) || attributes instanceof Error))
    throw wrongType('attributes', 'a plain object, as from Object.fromEntries()', attributes);
  if (isGiven(delay) && isGiven(due)) throw misuse('due', due, 'conflicts with delay; pass only one of them');
  if (isGiven(time) && (isGiven(delay) || isGiven(due)))
    throw misuse('time', time, 'conflicts with delay or due, which set the time; pass only one of them');
  return fields;
}

/** @type {Record<string, (event: bigint, value: any) => unknown>} */
const setters = {
  id: (event, value) => C.evbus_event_set_id(event, text('id', value)),
  version: (event, value) => C.evbus_event_set_version(event, text('version', value)),
  source: (event, value) => C.evbus_event_set_source(event, text('source', value)),
  correlation: (event, value) => C.evbus_event_set_correlation(event, text('correlation', value)),
  time: (event, value) => C.evbus_event_set_time_us(event, toMicroseconds('time', value)),
  due: (event, value) => C.evbus_event_set_due_us(event, toMicroseconds('due', value)),
  ttl: (event, value) => C.evbus_event_set_ttl(event, BigInt(toRequiredMs('ttl', value))),
  delay: (event, value) => C.evbus_event_set_delay(event, BigInt(toRequiredMs('delay', value))),
  attributes(event, values) {
    for (const name of Object.keys(values ?? {})) {
      const value = values[name];
      if (value === undefined) continue;

      const json = value instanceof RawJson ? value.bytes.toString() : toJson(`the attribute ${name}`, value);
      check(C.evbus_event_set_attr_json(event, text('an attribute', name), json));
    }
  },
  cause(event, { correlation, attributes: { traceparent, tracestate } }) {
    check(setters.correlation(event, correlation));
    setters.attributes(event, { traceparent, tracestate });
  },
};

/**
 * @param {bigint} event
 * @param {unknown} data
 */
function setData(event, data) {
  if (types.isArrayBuffer(data)) data = new Uint8Array(data);
  if (types.isUint8Array(data)) return C.evbus_event_set_bytes(event, data, data.length);
  const bytes = data instanceof RawJson ? data.bytes : Buffer.from(toJson('the data', data));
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
 * @param {(event: bigint) => T} send
 * @param {CauseIds} [ids] of the option cause, or else of the event being handled
 */
function sendEvent(type, data, fields, send, ids) {
  const event = check(C.evbus_event_new(text('the type', type)));
  try {
    if (data !== undefined) check(setData(event, data));
    if (fields.cause !== undefined) setters.cause(event, fields.cause); // first: other options override it
    for (const name of Object.keys(fields)) {
      const value = /** @type {Record<string, unknown>} */ (fields)[name];
      if (value === undefined || name === 'cause') continue;
      if (!Object.hasOwn(setters, name)) throw new TypeError(`there is no option "${name}"`);
      if (isGiven(value) || !TIMES.includes(name)) check(setters[name](event, value));
    }
    if (ids) inherit(event, fields, ids);
    const { [RECORDED_CAUSE]: recorded } = /** @type {Record<symbol, string>} */ (fields);
    if (recorded) check(C.evbus_event_set_cause_id(event, recorded));
    return send(event);
  } finally {
    C.evbus_event_unref(event);
  }
}

module.exports = { causeIds, RECORDED_CAUSE, sendEvent, toFields };
