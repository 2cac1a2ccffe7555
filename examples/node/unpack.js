// unpack.js - reads a batch of events with one call of the library; see evbus_events_pack(3).
import { Buffer } from 'node:buffer';
import { endianness } from 'node:os';
import { C, check } from './native.js';

const HEADER = 16;
const HAS_DATA = 1;
const IS_JSON = 2;
const NO_ATTRS = '"attrs":{}}'.length;

const littleEndian = endianness() === 'LE';
const scratch = Buffer.allocUnsafeSlow(256 * 1024);

/** The usual fields, without escapes, up to the attributes. */
const usual = new RegExp(
  String.raw`\{"time_us":(\d+),"ttl_ms":(\d+),"attempt":(\d+),"origin":(\d),` +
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
 * @returns {Record<string, any>}
 */
function parseFields(text) {
  usual.lastIndex = 0;
  const match = usual.exec(text);
  if (!match) return JSON.parse(text);
  const rest =
    text.length - usual.lastIndex === NO_ATTRS ? undefined : JSON.parse(`{${text.slice(usual.lastIndex)}`);
  return {
    time_us: Number(match[1]),
    ttl_ms: Number(match[2]),
    attempt: Number(match[3]),
    origin: Number(match[4]),
    id: match[5],
    source: match[6],
    version: match[7],
    node: match[8],
    correlation: match[9],
    position: match[10],
    attrs: rest?.attrs,
    typed: rest?.typed,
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
export function unpack(handles, count, make) {
  const packed = pack(handles, count);
  const { buffer } = packed;
  const view = new DataView(buffer);
  const events = [];
  for (let i = 0, at = 0; i < count; i++) {
    const fieldsAt = at + HEADER + view.getUint32(at, littleEndian);
    const dataAt = fieldsAt + view.getUint32(at + 4, littleEndian);
    const length = view.getUint32(at + 8, littleEndian);
    const flags = view.getUint32(at + 12, littleEndian);
    const type = packed.toString('utf8', at + HEADER, fieldsAt);
    const fields = parseFields(packed.toString('utf8', fieldsAt, dataAt));
    const bytes = flags & HAS_DATA ? Buffer.allocUnsafe(length) : undefined;
    bytes?.set(new Uint8Array(buffer, dataAt, length));
    events.push(make(type, fields, bytes, (flags & IS_JSON) !== 0, i));
    at = dataAt + length;
  }
  return events;
}
