// envelope.js - events as the JSON of evbus_protocol(7), and publishing them again.
'use strict';
const { givenEntries, jsonBytes } = require('./arguments.js');
const { checkChanges, Event, hasType, markParsed, readEvents } = require('./event.js');
const { RawJson } = require('./json.js');
const { C, check, takeText } = require('./native.js');
const { causeIds, RECORDED_CAUSE, sendEvent, toFields } = require('./outgoing.js');
const { isGiven } = require('./times.js');

const OPTIONS = {
  name: 'the options of an event',
  example: '{ ttl: 5000 }',
  callback: 'await publishConfirmed() for the result',
};

/**
 * A received attribute with a type is JSON text. One that the program has assigned can be any value.
 * @param {string} text
 */
function fromText(text) {
  try {
    JSON.parse(text);
    return new RawJson(text);
  } catch {
    return text;
  }
}

/**
 * The type, data and options for the arguments (type, data, options) or (event, options).
 * @param {any[]} parts
 * @returns {[string, unknown, import('./evbus.js').PublishOptions]}
 */
function toParts(parts) {
  const event = parts[0];
  if (!(event instanceof Event))
    return [event, parts[1], parts.length > 2 ? toFields(OPTIONS, parts.slice(2)) : {}];

  checkChanges(event);
  const { type, bytes, isJson, id, version, source, correlation, time, ttl, typedAttributes } = event;
  // From their text, because decoding turns large integers into strings.
  const attributes = Object.fromEntries(
    Object.entries(event.attributes).map(([name, text]) => [
      name,
      typedAttributes[name] === text && !hasType(event, name) ? text : fromText(text),
    ]),
  );
  const fields = { id, version, source: source || undefined, correlation, time, ttl, attributes };
  const given = Object.fromEntries(givenEntries(toFields(OPTIONS, parts.slice(1))));
  if (given.cause) {
    // A new cause replaces the flow in which the event was received.
    const { traceparent, tracestate } = given.cause.attributes;
    fields.correlation = given.cause.correlation;
    for (const [name] of givenEntries({ traceparent, tracestate })) delete attributes[name];
  }
  const keepsCause = event.causeId && !['id', 'correlation', 'cause'].some((name) => name in given);
  return [
    type,
    bytes && isJson ? new RawJson(/** @type {Uint8Array} */ (bytes)) : bytes,
    { ...fields, ...given, ...(keepsCause && { [RECORDED_CAUSE]: event.causeId }) },
  ];
}

/**
 * @template T
 * @param {string | Uint8Array} envelope
 * @param {(event: bigint) => T} read
 */
function parse(envelope, read) {
  const bytes = jsonBytes('the envelope', envelope);
  const event = check(C.evbus_event_from_json(bytes.length > 0 ? bytes : '', bytes.length)); // never NULL
  try {
    return read(event);
  } finally {
    C.evbus_event_unref(event);
  }
}

/** @param {bigint} event */
const format = (event) => takeText(C.evbus_event_to_json(event));

/** @param {unknown[]} parts */
function toEnvelope(...parts) {
  const [type, data, fields] = toParts(parts);
  if (isGiven(fields.delay) || isGiven(fields.due))
    throw new TypeError('an envelope cannot hold delay or due: pass them to publish()');
  if (data instanceof RawJson) JSON.parse(data.bytes.toString()); // the library checks it only when publishing
  const draft = sendEvent(type, data, fields, format, fields.cause && causeIds(fields.cause));
  return parse(draft, format); // parsing generates a missing id and time
}

/** @param {string | Uint8Array} envelope */
function fromEnvelope(envelope) {
  const [event] = parse(envelope, (handle) => readEvents(BigUint64Array.of(handle), 1));
  markParsed(event);
  return event;
}

module.exports = { fromEnvelope, toEnvelope, toParts };
