// event.js - received events. They are plain values, copied from the library a batch at a time.
'use strict';
const { inspect } = require('node:util');
const { misuse } = require('./arguments.js');
const { fromJson } = require('./json.js');
const { C, ENOENT, EvbusError } = require('./native.js');
const { toFields } = require('./outgoing.js');
const { limitDelay, looksLikeDuration, toMs, toRequiredMs } = require('./times.js');
const { unpack } = require('./unpack.js');

/** @typedef {import('./evbus.js').Event} Api */
/** @typedef {InstanceType<typeof import('./delivery.js').Delivery>} Delivery */

const REPLY_OPTIONS = { name: 'the options of reply()', example: "{ version: '2.0' }" };

const origins = /** @type {const} */ (['local', 'redis', 'replay']);

/**
 * @param {Record<string, string>} attributes
 * @param {string[]} names of those whose text is JSON
 */
function withTypes(attributes, names) {
  return { ...attributes, ...Object.fromEntries(names.map((name) => [name, fromJson(attributes[name])])) };
}

/** Stands for JSON data that the program has not read. */
const UNREAD = Symbol('unread');

/**
 * The property `data` for JSON. All events share its functions; with its own, each would be several times as large.
 * `_readData` is no private member, so that it also works through a Proxy and in a copy of the descriptors.
 * @type {PropertyDescriptor & ThisType<any>}
 */
const decodedOnRead = {
  enumerable: true,
  configurable: true,
  get() {
    return this._readData();
  },
  set(value) {
    Object.defineProperty(this, 'data', { value, enumerable: true, configurable: true, writable: true });
  },
};

/**
 * Whether a value is that of a JSON text.
 * @param {unknown} value
 * @param {string} json
 */
function matchesJson(value, json) {
  try {
    const encoded = JSON.stringify(value);
    return encoded === json || encoded === JSON.stringify(fromJson(json));
  } catch {
    return false;
  }
}

/** The delivery of an event that came from a subscription. @type {(event: unknown) => Delivery | undefined} */
let deliveryOf;

/** Throws if the program has made changes that publishing would not send. @type {(event: Event) => void} */
let checkChanges;

/** Whether an attribute was received as JSON. @type {(event: Event, name: string) => boolean} */
let hasType;

/** Marks an event as made by the program, and not received from a bus. @type {(event: Event) => void} */
let markParsed;

/** @type {(value: unknown) => boolean} */
let isParsed;

/** @implements {Api} */
class Event {
  #delivery;
  /** @type {AbortSignal | undefined} */
  #signal;
  #receivedBytes;
  /** Only if some have a type; otherwise `typedAttributes` is the same object as `attributes`. */
  #receivedAttributes;
  /** @type {string[] | undefined} */
  #typedNames;
  /** @type {unknown} */
  #data;
  #isParsed = false;

  static {
    deliveryOf = (event) => (event instanceof Event && #delivery in event ? event.#delivery : undefined);
    checkChanges = (event) => #delivery in event && event.#checkChanges();
    hasType = (event, name) => #delivery in event && event.#typedNames?.includes(name) === true;
    markParsed = (event) => void (event.#isParsed = true);
    isParsed = (value) => value instanceof Event && #isParsed in value && value.#isParsed;
  }

  /**
   * @param {string} type
   * @param {Record<string, any>} fields as evbus_events_pack() writes them
   * @param {Buffer | undefined} bytes
   * @param {boolean} isJson
   * @param {Delivery} [delivery]
   */
  constructor(type, fields, bytes, isJson, delivery) {
    this.type = type;
    /** @type {string} */
    this.id = fields.id ?? '';
    /** @type {string} */
    this.source = fields.source ?? '';
    /** @type {string} */
    this.version = fields.version ?? '';
    /** @type {string} */
    this.correlation = fields.correlation ?? this.id;
    /** @type {string | null} */
    this.causeId = fields.cause_id ?? null;
    this.time = new Date(fields.time_us / 1000);
    /** @type {Record<string, string>} */
    this.attributes = fields.attrs ?? {};
    this.typedAttributes = fields.typed ? withTypes(this.attributes, fields.typed) : this.attributes;
    /** @type {string | null} */
    this.position = fields.position ?? null;
    /** @type {number} */
    this.attempt = fields.attempt;
    /** @type {string | null} */
    this.node = fields.node ?? null;
    this.origin = origins[fields.origin - 1];
    /** @type {number} */
    this.ttl = fields.ttl_ms;
    /** @type {number | null} */
    this.deadline = fields.deadline_ms === -1 ? Infinity : (fields.deadline_ms ?? null);
    this.bytes = bytes;
    this.isJson = isJson;
    this.#delivery = delivery;
    // An own property, because structuredClone() skips those of the prototype.
    if (bytes && isJson) {
      this.#data = UNREAD;
      Object.defineProperty(this, 'data', decodedOnRead);
      Object.defineProperty(this, '_readData', { value: this.#readData.bind(this), configurable: true });
    } else {
      /** @type {any} */
      this.data = bytes;
    }
    this.#receivedBytes = bytes;
    this.#typedNames = fields.typed;
    if (fields.typed) this.#receivedAttributes = { ...this.attributes };
  }

  /** If the JSON is invalid, each call throws. */
  #readData() {
    if (this.#data === UNREAD) this.#data = fromJson(/** @type {Buffer} */ (this.#receivedBytes).toString());
    return this.#data;
  }

  #isDataUnused() {
    return this.#data === UNREAD && Object.getOwnPropertyDescriptor(this, 'data')?.get === decodedOnRead.get;
  }

  #checkChanges() {
    for (const name of ['cause', 'delay', 'due']) {
      if (name in this)
        throw misuse(`event.${name}`, Reflect.get(this, name), `cannot be sent; pass the option ${name}`);
    }

    const { bytes } = this;
    const mayDiffer = bytes === this.#receivedBytes && !this.#isDataUnused() && this.data !== bytes;
    if (mayDiffer && !(bytes && this.isJson && matchesJson(this.data, bytes.toString())))
      throw new TypeError('event.data: it was changed; pass the type and the data instead of the event');
    if (this.#hasUnsentAttributes())
      throw new TypeError('event.typedAttributes: they were changed; pass the option attributes instead');
  }

  #hasUnsentAttributes() {
    const received = this.#receivedAttributes;
    if (!received) return false;

    return Object.keys({ ...received, ...this.typedAttributes }).some((name) => {
      const [text, value] = [received[name], this.typedAttributes[name]];
      return this.attributes[name] === text && value !== text && !matchesJson(value, text);
    });
  }

  get handle() {
    const delivery = this.#delivery;
    return delivery && (delivery.acceptsAck || this.deadline !== null) ? delivery.handle : null;
  }

  /** @type {Api['signal']} */
  get signal() {
    this.#signal ??= this.#delivery?.signal(this.attributes['evbus.fence']);
    return this.#signal ?? new AbortController().signal;
  }

  /** @type {Api['ack']} */
  ack() {
    const delivery = this.#inFlight();
    if (!delivery.acceptsAck)
      throw new EvbusError(ENOENT, "this event is acknowledged automatically: subscribe with ack: 'manual'");
    delivery.complete(C.evbus_event_ack);
  }

  /** @type {Api['nack']} */
  nack(delay) {
    this.fail(undefined, delay);
  }

  /** @type {Api['fail']} */
  fail(reason, delay) {
    const delivery = this.#inFlight();
    const ms = limitDelay(toMs('the delay', delay) ?? -1);
    delivery.complete(C.evbus_event_fail, ms, reason === undefined ? null : toReason(reason));
  }

  /** @type {Api['reject']} */
  reject(reason) {
    this.#inFlight().complete(C.evbus_event_reject, reason === undefined ? null : toReason(reason));
  }

  /** @param {unknown[]} extra */
  return(...extra) {
    const delivery = this.#inFlight();
    if (looksLikeDuration(extra[0]))
      throw misuse('the argument of return()', extra[0], 'has no effect; call postpone() for a delay');
    delivery.complete(C.evbus_event_return);
    delivery.isReturned = true;
  }

  /** @param {import('./evbus.js').Duration} delay */
  postpone(delay) {
    const delivery = this.#inFlight();
    delivery.postpone(limitDelay(toRequiredMs('the delay', delay)));
  }

  /** @type {Api['reply']} */
  reply(data, ...options) {
    const delivery = this.#inFlight();
    delivery.reply(this.type, data, toFields(REPLY_OPTIONS, options));
  }

  /** @type {Api['refuse']} */
  refuse(reason) {
    this.#inFlight().refuse(toReason(reason));
  }

  #inFlight() {
    if (this.#delivery) return this.#delivery;
    throw new EvbusError(ENOENT, 'this event was not delivered by a subscription');
  }

  toJSON() {
    const { typedAttributes: _t, node: _n, origin: _o, ttl: _l, deadline: _d, ...rest } = this;
    const { bytes: _bytes, isJson: _isJson, ...fields } = rest;
    return fields;
  }

  [inspect.custom]() {
    return this.toJSON();
  }
}

/**
 * The text of an error, as the library accepts it.
 * @param {any} error
 */
function toReason(error) {
  // Under Jest, the errors of Node.js itself belong to another context and are no instances of Error.
  const isError = error instanceof Error || Error.isError(error);
  const describesItself =
    typeof error?.toString === 'function' && error.toString !== Object.prototype.toString;
  const message = isError ? error.message || error.name : describesItself ? String(error) : error;
  const reason = typeof message === 'string' && message !== '' ? message : inspect(message);
  return reason.replaceAll('\0', ' ');
}

/** The library needs its own event to retry or drop a dead letter. @type {WeakMap<object, bigint>} */
const letters = new WeakMap();
const unusedLetters = new FinalizationRegistry((/** @type {bigint} */ handle) => C.evbus_event_unref(handle));

/** @param {Api} letter */
function letterHandle(letter) {
  const handle = letters.get(letter);
  if (handle) return handle;
  throw new TypeError(
    'expected a dead letter from history({ dead: true }) or a subscription, and not a copy',
  );
}

/**
 * Copies events of the library, without releasing them.
 * @param {BigUint64Array} handles
 * @param {number} count
 * @param {Delivery[]} [deliveries] one for each
 */
function readEvents(handles, count, deliveries) {
  return unpack(handles, count, (type, fields, bytes, isJson, i) => {
    const event = new Event(type, fields, bytes, isJson, deliveries?.[i]);
    if (type.endsWith('.dead')) {
      letters.set(event, C.evbus_event_ref(handles[i]));
      unusedLetters.register(event, handles[i]);
    }
    return event;
  });
}

module.exports = {
  checkChanges,
  deliveryOf,
  Event,
  hasType,
  isParsed,
  letterHandle,
  markParsed,
  readEvents,
  toReason,
};
