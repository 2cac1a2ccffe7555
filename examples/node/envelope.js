// envelope.js - events as the JSON of evbus_protocol(7), and publishing them again.
'use strict';
const { Event, readEvents } = require('./event.js');
const { C, check, givenEntries, takeText } = require('./native.js');
const { causeIds, RawJson, RECORDED_CAUSE, sendEvent } = require('./outgoing.js');

/** @typedef {import('./evbus.js').PublishOptions} Options */

/**
 * The arguments (type, data, options) as they are, or their equivalent for (event, options).
 * @param {string | import('./evbus.js').Event} event
 * @param {any} [second]
 * @param {Options} [options]
 * @returns {[string, unknown, Options]}
 */
function toParts(event, second, options = {}) {
  if (!(event instanceof Event)) return [/** @type {string} */ (event), second, options];
  const { type, bytes, isJson, id, version, source, correlation, time, ttl, typedAttributes } = event;
  // From their text, because decoding rounds large numbers.
  const attributes = Object.fromEntries(
    Object.entries(event.attributes).map(([name, text]) => [
      name,
      typedAttributes[name] === text ? text : new RawJson(text),
    ]),
  );
  const fields = { id, version, source: source || undefined, correlation, time, ttl, attributes };
  const given = Object.fromEntries(givenEntries(second));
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
  const bytes = Buffer.from(envelope);
  const event = check(C.evbus_event_from_json(bytes.length > 0 ? bytes : '', bytes.length)); // never NULL
  try {
    return read(event);
  } finally {
    C.evbus_event_unref(event);
  }
}

/** @param {bigint} event */
const format = (event) => takeText(C.evbus_event_to_json(event));

/** @param {Parameters<typeof toParts>} parts */
function toEnvelope(...parts) {
  const [type, data, fields] = toParts(...parts);
  if (fields.delay !== undefined || fields.due !== undefined)
    throw new TypeError('an envelope cannot hold delay or due: pass them to publish()');
  if (data instanceof RawJson) JSON.parse(data.bytes.toString()); // the library checks it only when publishing
  const draft = sendEvent(type, data, fields, format, fields.cause && causeIds(fields.cause));
  return parse(draft, format); // parsing generates a missing id and time
}

/** @param {string | Uint8Array} envelope */
function fromEnvelope(envelope) {
  return parse(envelope, (event) => readEvents(BigUint64Array.of(event), 1)[0]);
}

module.exports = { fromEnvelope, toEnvelope, toParts };
