// data.test.js - JSON data is decoded when it is read, exactly, and only once.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Bus, fromEnvelope, toEnvelope } from '../index.js';

const eventOf = (json) => fromEnvelope(`{"type":"order.placed","data":${json}}`);

test('data that nobody has read is published without being decoded or compared', async (t) => {
  await using bus = new Bus({ 'bus.mode': 'local-only' });
  const [parse, stringify] = [t.mock.method(JSON, 'parse'), t.mock.method(JSON, 'stringify')];
  const json = '{"sku": "canary", "price": 9.0}';
  const relayed = Promise.withResolvers();
  bus.on('order.placed', relayed.resolve);
  bus.publish(eventOf(json));

  assert.equal(String((await relayed.promise).bytes), json);
  const texts = [
    ...parse.mock.calls.map((call) => call.arguments[0]),
    ...stringify.mock.calls.map((call) => call.result),
  ];
  assert.doesNotMatch(texts.join(), /canary/);
});

test('data behaves like a plain property', () => {
  const json = '{"id":7}';
  const event = eventOf(json);
  assert.equal(event.data, event.data);

  const bindMethods = (target, key, receiver) => {
    const member = Reflect.get(target, `${key}`, receiver);
    return typeof member === 'function' ? member.bind(target) : member;
  };
  const copies = [
    (one) => ({ ...one }),
    (one) => Object.create(one),
    (one) => Object.defineProperties({}, Object.getOwnPropertyDescriptors(one)),
    (one) => new Proxy(one, {}),
    (one) => new Proxy(one, { get: bindMethods }),
    (one) => Object.freeze(one),
  ];
  for (const copy of copies) assert.deepEqual(copy(eventOf(json)).data, { id: 7 });

  for (const value of [8, undefined]) {
    const unread = eventOf(json);
    new Proxy(unread, {}).data = value;
    assert.equal(unread.data, value);
  }

  Object.create(event).data = 8;
  assert.throws(() => (Object.freeze(event).data = 8), TypeError);
  assert.deepEqual(event.data, { id: 7 });
});

test('unread data that was replaced or removed is refused', () => {
  const changes = [
    (event) => (event.data = 8),
    (event) => Object.defineProperty(event, 'data', { value: 8 }),
    (event) => delete event.data,
  ];
  for (const change of changes) {
    const event = eventOf('7');
    change(event);
    assert.throws(() => toEnvelope(event), /event.data: it was changed/);
  }
});

test('an event equals its twin, whether or not its data was read', () => {
  const envelope = '{"type":"a","id":"1","timestamp":"2027-01-01T00:00:00Z","data":{"id":7}}';
  const [read, unread] = [fromEnvelope(envelope), fromEnvelope(envelope)];
  assert.equal(read.data.id, 7);
  assert.deepEqual(unread, read);
});

test('long digits that are no large integer are decoded in one pass', (t) => {
  const value = [0.12345678901234568, { at: 1799423551566000 }, '1152921504606846977', -(2 ** 53 - 1)];
  const event = eventOf(JSON.stringify(value));
  const parse = t.mock.method(JSON, 'parse');
  assert.deepEqual(event.data, value);
  assert.equal(parse.mock.callCount(), 1);
});

test('a large integer is found at the deepest nesting', () => {
  const depth = 500;
  let { data } = eventOf(`${'[{"a":'.repeat(depth)}-9007199254740993${'}]'.repeat(depth)}`);
  for (let level = 0; level < depth; level++) data = data[0].a;
  assert.equal(data, '-9007199254740993');
});

test('an integer becomes a string exactly if its number prints with other digits', () => {
  for (let step = 2n ** 53n - 3n; step < 10n ** 23n; step += step / 97n + 1n) {
    const printed = BigInt(Number(step).toLocaleString('en', { useGrouping: false }));
    for (const text of [step, -step, printed, -printed, step - (step % 10n)].map(String))
      assert.equal(eventOf(text).data, String(Number(text)) === text ? Number(text) : text);
  }
});
