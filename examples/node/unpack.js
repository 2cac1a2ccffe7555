// unpack.js - reads a batch of events with one call of the library; see evbus_events_pack(3).
'use strict';
const { Buffer } = require('node:buffer');
const { endianness } = require('node:os');
const { markAsUntransferable } = require('node:worker_threads');
const { C, check } = require('./native.js');

const HEADER = 16;
const HAS_DATA = 1;
const IS_JSON = 2;
const NO_ATTRS = '"attrs":{}}'.length;

const littleEndian = endianness() === 'LE';
const scratch = Buffer.allocUnsafeSlow(256 * 1024);

/** An event that the program keeps holds its whole pool, and that of Buffer has 64 KiB. */
const POOL_BYTES = 8192;
let pool = new ArrayBuffer(0);
let poolUsed = 0;

/** @param {number} length */
function allocate(length) {
  if (length === 0 || length > POOL_BYTES / 2) return Buffer.allocUnsafeSlow(length);
  if (poolUsed + length > pool.byteLength) {
    pool = Buffer.allocUnsafeSlow(POOL_BYTES).buffer;
    poolUsed = 0;
    markAsUntransferable(pool); // other events share it
  }
  const bytes = Buffer.from(pool, poolUsed, length);
  poolUsed += (length + 7) & ~7; // aligned for any typed array
  return bytes;
}

/** The usual fields, without escapes, up to the attributes. */
const usual = new RegExp(
  String.raw`\{"time_us":(\d+)\d{3},"ttl_ms":(\d+),"attempt":(\d+),"origin":(\d),` +
    '"id":TEXT,"source":TEXT,"version":TEXT,"node":TEXT,"correlation":TEXT,(?:"position":TEXT,)?'.replaceAll(
      'TEXT',
      String.raw`"([^"\\]*)"`,
    ) +
    '"timestamp":"[^"]*",',
  'y',
);

/**
 * The same as JSON.parse(), which would take longer than all else that is done for an event.
 * @param {string} text
 * @param {number} start where the fields begin
 * @returns {Record<string, any>}
 */
function parseFields(text, start) {
  usual.lastIndex = start;
  const match = usual.exec(text);
  if (!match) return JSON.parse(text.slice(start));
  const rest =
    text.length - usual.lastIndex === NO_ATTRS ? undefined : JSON.parse(`{${text.slice(usual.lastIndex)}`);
  return {
    time_us: +match[1] * 1000, // a Date has no microseconds, and 16 digits are slow to parse
    ttl_ms: +match[2],
    attempt: +match[3],
    origin: +match[4],
    id: match[5],
    source: match[6],
    version: match[7],
    node: match[8],
    correlation: match[9],
    position: match[10],
    attrs: rest?.attrs,
    typed: rest?.typed,
    cause_id: rest?.cause_id,
  };
}

/**
 * @param {BigUint64Array} handles
 * @param {number} count
 */
function pack(handles, count) {
  for (let packed = scratch; ;) {
    const size = Number(check(C.evbus_events_pack(handles, count, packed, packed.length)));
    if (size <= packed.length) return packed;
    packed = Buffer.allocUnsafeSlow(size);
  }
}

/**
 * @template T
 * @param {BigUint64Array} handles
 * @param {number} count
 * @param {(type: string, fields: Record<string, any>, bytes: Buffer | undefined, isJson: boolean, index: number) => T} make
 */
function unpack(handles, count, make) {
  const packed = pack(handles, count);
  const { buffer } = packed;
  const view = new DataView(buffer);
  const events = [];
  for (let i = 0, at = 0; i < count; i++) {
    const fieldsAt = at + HEADER + view.getUint32(at, littleEndian);
    const dataAt = fieldsAt + view.getUint32(at + 4, littleEndian);
    const length = view.getUint32(at + 8, littleEndian);
    const flags = view.getUint32(at + 12, littleEndian);
    const text = packed.toString(undefined, at + HEADER, dataAt); // each call is expensive
    const isAscii = text.length === dataAt - at - HEADER;
    const type = isAscii
      ? text.slice(0, fieldsAt - at - HEADER)
      : packed.toString('utf8', at + HEADER, fieldsAt);
    const fields = parseFields(text, type.length);
    const bytes = flags & HAS_DATA ? allocate(length) : undefined;
    bytes?.set(new Uint8Array(buffer, dataAt, length));
    events.push(make(type, fields, bytes, (flags & IS_JSON) !== 0, i));
    at = dataAt + length;
  }
  return events;
}

module.exports = { unpack };
