// event.js - received events. They are plain values, copied from the library a batch at a time.
import { endianness } from 'node:os';
import { inspect } from 'node:util';
import { C, check, ENOENT, EvbusError, LONGEST, toMs } from './native.js';

/** @typedef {import('./evbus.js').Event} Api */
/** @typedef {import('./delivery.js').Delivery} Delivery */

// The flags of a record of evbus_events_pack().
const HAS_DATA = 1;
const IS_JSON = 2;

const origins = /** @type {const} */ (['local', 'redis', 'replay']);

/**
 * @param {Record<string, string>} attributes
 * @param {string[]} names of those whose text is JSON
 */
function withTypes(attributes, names) {
  return { ...attributes, ...Object.fromEntries(names.map((name) => [name, JSON.parse(attributes[name])])) };
}

/** @implements {Api} */
export class Event {
  /** @type {unknown} */
  #data;
  #delivery;

  /** An own property, because structuredClone() and postMessage() skip those of the prototype. */
  static #dataProperty = { ...Object.getOwnPropertyDescriptor(this.prototype, 'data'), enumerable: true };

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
    Object.defineProperty(this, 'data', Event.#dataProperty);
  }

  /** @type {any} */
  get data() {
    if (!this.isJson) return this.bytes;
    return (this.#data ??= JSON.parse(String(this.bytes)));
  }

  get handle() {
    const delivery = this.#delivery;
    return delivery && (delivery.acceptsAck || this.deadline !== null) ? delivery.handle : null;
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
  fail(reason, delay = -1) {
    const ms = Math.min(toMs('the delay', delay), LONGEST);
    this.#inFlight().complete(C.evbus_event_fail, ms, reason === undefined ? null : toReason(reason));
  }

  /** @type {Api['reject']} */
  reject(reason) {
    this.#inFlight().complete(C.evbus_event_reject, reason === undefined ? null : toReason(reason));
  }

  /** @type {Api['return']} */
  return() {
    const delivery = this.#inFlight();
    delivery.complete(C.evbus_event_return);
    delivery.isReturned = true;
  }

  /** @type {Api['reply']} */
  reply(data, fields = {}) {
    this.#inFlight().reply(this.type, data, fields);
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
 * @param {unknown} error
 */
export function toReason(error) {
  const message = error instanceof Error ? error.message || error.name : error;
  const reason = typeof message === 'string' && message !== '' ? message : inspect(message);
  return reason.replaceAll('\0', ' ');
}

/** The library needs its own event to retry or drop a dead letter. @type {WeakMap<object, bigint>} */
const letters = new WeakMap();
const unusedLetters = new FinalizationRegistry((/** @type {bigint} */ handle) => C.evbus_event_unref(handle));

/** @param {Api} letter */
export function letterHandle(letter) {
  const handle = letters.get(letter);
  if (handle) return handle;
  throw new TypeError(
    'expected a dead letter from history({ dead: true }) or a subscription, and not a copy',
  );
}

const scratch = Buffer.alloc(256 * 1024);
const scratchView = new DataView(scratch.buffer);
const littleEndian = endianness() === 'LE';

/**
 * Copies events of the library, without releasing them.
 * @param {BigUint64Array} handles
 * @param {number} count
 * @param {Delivery[]} [deliveries] one for each
 */
export function readEvents(handles, count, deliveries) {
  const size = Number(check(C.evbus_events_pack(handles, count, scratch, scratch.length)));
  const packed = size <= scratch.length ? scratch : Buffer.allocUnsafeSlow(size);
  if (packed !== scratch) check(C.evbus_events_pack(handles, count, packed, size));
  const view = packed === scratch ? scratchView : new DataView(packed.buffer);
  const events = [];
  for (let i = 0, at = 0; i < count; i++) {
    const typeAt = at + 16;
    const fieldsAt = typeAt + view.getUint32(at, littleEndian);
    const dataAt = fieldsAt + view.getUint32(at + 4, littleEndian);
    const end = dataAt + view.getUint32(at + 8, littleEndian);
    const flags = view.getUint32(at + 12, littleEndian);
    const type = packed.toString('utf8', typeAt, fieldsAt);
    const fields = JSON.parse(packed.toString('utf8', fieldsAt, dataAt));
    const bytes = flags & HAS_DATA ? Buffer.allocUnsafe(end - dataAt) : undefined;
    bytes?.set(new Uint8Array(packed.buffer, dataAt, end - dataAt));
    const event = new Event(type, fields, bytes, (flags & IS_JSON) !== 0, deliveries?.[i]);
    if (type.endsWith('.dead')) {
      letters.set(event, C.evbus_event_ref(handles[i]));
      unusedLetters.register(event, handles[i]);
    }
    events.push(event);
    at = end;
  }
  return events;
}
