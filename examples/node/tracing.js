// tracing.js - calls the program's tracer around publishing and around handlers.
'use strict';
const { givenEntries, isOpaque, misuse } = require('./arguments.js');

/** @typedef {import('./evbus.js').Tracer} Tracer */

/** @param {Tracer | undefined} tracer */
function checkTracer(tracer) {
  if (!tracer || typeof tracer.publish === 'function' || typeof tracer.handle === 'function') return;
  if (isOpaque(tracer) || givenEntries({ ...tracer }).length > 0)
    throw misuse('tracer', tracer, 'traces nothing; pass an object with the method publish() or handle()');
}

/**
 * Calls a hook. The outcome is that of `work`, whatever the hook does with it.
 * @template S, T
 * @param {(subject: S, next: () => T) => unknown} hook
 * @param {S} subject
 * @param {() => T} work
 * @returns {T}
 */
function around(hook, subject, work) {
  /** @type {(() => T) | undefined} */
  let outcome;
  const next = () => {
    try {
      const result = work();
      outcome = () => result;
    } catch (error) {
      outcome = () => {
        throw error;
      };
    }
    return outcome();
  };
  try {
    Promise.resolve(hook(subject, next)).catch(() => {}); // the caller gets the rejection of `work` itself
  } catch (error) {
    if (!outcome) throw error;
  }
  if (!outcome) throw new TypeError('the tracer must call next() before it returns or awaits');
  return outcome();
}

/**
 * @template T
 * @param {Tracer | undefined} tracer
 * @param {string} type
 * @param {import('./evbus.js').EventFields} fields
 * @param {(fields: import('./evbus.js').EventFields) => T} send
 */
function tracePublish(tracer, type, fields, send) {
  if (!tracer?.publish) return send(fields);
  const { cause, attributes: given, ...rest } = fields;
  const attributes = { ...given };
  return around(tracer.publish.bind(tracer), { type, attributes }, () =>
    send({ cause, ...rest, attributes }),
  );
}

/**
 * @template {unknown[]} A
 * @param {Tracer | undefined} tracer
 * @param {(event: import('./evbus.js').Event, ...rest: A) => unknown} handle
 * @returns {typeof handle}
 */
function traceHandler(tracer, handle) {
  const hook = tracer?.handle?.bind(tracer);
  if (!hook) return handle;
  return (event, ...rest) => around(hook, event, async () => handle(event, ...rest));
}

module.exports = { checkTracer, traceHandler, tracePublish };
