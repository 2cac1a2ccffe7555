// local.test.js - one bus, without Redis.
import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { readFileSync } from 'node:fs';
import { afterEach, beforeEach, test } from 'node:test';
import { setImmediate, setTimeout } from 'node:timers/promises';
import { runInNewContext } from 'node:vm';
import koffi from 'koffi';
import { Bus, RawJson } from '../index.js';
import { codes, declarations } from '../native.js';
import { recorder, until } from './helpers.js';

/** @type {Bus} */
let bus;
beforeEach(() => (bus = new Bus({ 'event.check': 'never' })));
afterEach(() => bus.close());

test('version, functions and error codes are those of the library', () => {
  const { version } = JSON.parse(readFileSync(new URL('../package.json', import.meta.url), 'utf8'));
  const library = koffi.load(process.env.EVBUS_LIBRARY ?? 'libevbus.so.0');
  assert.equal(version, library.func('const char *evbus_version(void)')());
  const header = readFileSync(process.env.EVB_TEST_FFI_H ?? '../../build/evbus-ffi.h', 'utf8')
    .replace(/long long/g, 'int64_t')
    .replace(/unsigned long/g, 'size_t')
    .replace(/\s+/g, ' ');
  for (const line of declarations.split('\n')) assert.ok(header.includes(line), line);
  assert.ok(header.includes(` ${codes.map((name, i) => `${name} = ${-i}`).join(', ')} }`));
});

test('handlers get events in order, one at a time, even if they take long', async () => {
  const seen = [];
  const subscription = bus.on(
    'task.*',
    async (event) => {
      seen.push(event.data);
      await setTimeout(event.data);
      seen.push(event.type);
    },
    { limit: 2 },
  );
  bus.publish('task.slow', 20);
  bus.publish('task.quick', 0);
  await subscription.closed;
  assert.deepEqual(seen, [20, 'task.slow', 0, 'task.quick']);
});

test('what a slow loop has not taken waits in the library, beyond its size', async () => {
  const numbers = [];
  const events = bus.subscribe('number', { size: 3 });
  for (let i = 0; i < 3; i++) bus.publish('number', i);
  await setTimeout(20);
  assert.equal(events.stats().queued, 3);
  for (let i = 3; i < 8; i++) bus.publish('number', i);
  for await (const { data } of events) if (numbers.push(data) === 8) break;
  assert.deepEqual(numbers, [0, 1, 2, 3, 4, 5, 6, 7]);
});

test('leaving a plain loop does not drop the event that it has received', async () => {
  const subscription = bus.subscribe('export.done');
  bus.publish('export.done');
  let event;
  for await (event of subscription) break;

  await subscription.closed;
  assert.equal(bus.stats().dropped, 0);
  assert.ok(event.signal.aborted);
});

test('the events behind a slow handler wait within the limit', async () => {
  const seen = [];
  const burst = (...numbers) => numbers.forEach((number) => bus.publish('number', number));
  bus.on('number', ({ data }) => seen.push(data) === 1 && burst(3, 4, 5, 6), {
    size: 3,
    full: 'drop-oldest',
  });
  burst(0, 1, 2);
  await until(() => seen.includes(6));
  assert.deepEqual(seen, [0, 4, 5, 6]);
});

test('a request is refused with the text of an object that has one', async () => {
  bus.respond('price.*', () => Promise.reject({ toString: () => 'sold out' }));
  await assert.rejects(bus.request('price.get'), { message: 'sold out' });
});

test('timers have their turn while thousands of events wait', async () => {
  const count = 5000;
  let handled = 0;
  let timer;
  const handler = () => {
    if (++handled === 1) timer = setTimeout(1).then(() => handled);
  };
  const subscription = bus.on('number', handler, { limit: count, size: count });
  for (let i = 0; i < count; i++) bus.publish('number', i);
  await subscription.closed;
  assert.equal(handled, count);
  assert.ok((await timer) < count);
});

test('a failing handler is reported, and the next event handled', async () => {
  const errors = [];
  bus.onerror = (error, event) => errors.push([error.name, event.id]);
  const subscription = bus.on('task', (event) => event.data.id, { limit: 2 });
  bus.publish('task', new RawJson('{"id":'), { id: 'bad' });
  bus.publish('task', { id: 1 }, { id: 'good' });
  await subscription.closed;
  assert.deepEqual(errors, [['SyntaxError', 'bad']]);
});

test('bytes remain bytes, and only a group is told what became of an event', async () => {
  const events = bus.subscribe('photo', { limit: 1 });
  bus.publish('photo', new Uint8Array([255, 0]).buffer);
  for await (const event of events) {
    assert.deepEqual(event.data, Buffer.from([255, 0]));
    assert.throws(() => event.ack(), { code: 'EVBUS_ENOENT' });
  }
});

test('the history of this process, if it is kept', async () => {
  const archive = new Bus({ 'history.local.events': 2000 });
  archive.on('number', () => {});
  for (let i = 0; i < 2000; i++) archive.publish('number', i);
  const found = await archive.history({ limit: 2000 });
  assert.deepEqual([found.length, found[0].data, found[1999].data], [2000, 1999, 0]);
  await archive.close();
});

test('requests are answered, refused, or nobody is there', async () => {
  bus.respond('price.get', async ({ data }) => {
    if (data !== 'tea') throw new Error('we have no such thing');
    return { eur: 3 };
  });
  bus.respond('never', () => new Promise(() => {}));
  assert.deepEqual((await bus.request('price.get', 'tea')).data, { eur: 3 });
  const refused = { code: 'EVBUS_EREMOTE', message: 'we have no such thing' };
  await assert.rejects(bus.request('price.get', 'gold'), refused);
  await assert.rejects(bus.request('price.of'), { code: 'EVBUS_ENORESPONDER' });
  await assert.rejects(bus.request('never', 1, { timeout: 10 }), { code: 'EVBUS_ETIMEDOUT' });
  const open = bus.request('never');
  await Promise.all([
    assert.rejects(open, { code: 'EVBUS_ECLOSED' }),
    assert.rejects(bus.close(100), { code: 'EVBUS_ETIMEDOUT' }),
  ]);
  bus = new Bus({});
});

test('a consequence takes over correlation and trace', async () => {
  const trace = { traceparent: '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01' };
  const subscription = bus.subscribe('*');
  bus.publish('cause', null, { correlation: 'order-7', attributes: { ...trace, other: 1 } });
  for await (const event of subscription) {
    if (event.type === 'cause') bus.publish('consequence', null, { cause: event });
    else {
      assert.deepEqual([event.correlation, event.attributes], ['order-7', trace]);
      break;
    }
  }
});

test('mistakes are told at once, with a remedy', async () => {
  const told = [
    [() => new Bus({ 'outbox.event': 1 }), /nearest is "outbox.events"/],
    [() => new Bus({ 'redis.url': null }), /redis.url must be a string/],
    [() => bus.publish('a..b'), /empty word/],
    [() => bus.publish('a\0b'), /without NUL/],
    [() => bus.publish(7), /the type must be a string/],
    [() => bus.publish('a', () => {}), /JSON cannot express/],
    [() => bus.publish('a', 1, { nohistory: true }), /no option "nohistory"/],
    [() => bus.publish('a', 1, { time: 'noon' }), /./],
    [() => bus.on('a'), /handler is no function/],
    [() => bus.on('a', () => {}, { concurrency: 0 }), /at least 1/],
    [() => bus.on('a', function* () {}), /generator/],
    [() => bus.subscribe('a', { ack: 'manaul' }), /'auto' or 'manual'/],
    [() => bus.publish('a', 1, { delay: NaN }), /delay must be a number/],
    [() => new Bus({}, { loger: console }), /no option "loger"/],
    [() => new Bus({}, { logger: () => {} }), /error\(\) and warn/],
    [() => bus.on('a', () => {}, { concurency: 2 }), /concurency/],
    [() => bus.subscribe('a', { group: 'workers' }), { code: 'EVBUS_ENOTSUP' }],
    [() => bus.subscribe('a', { size: "1' full='lag" }), /size/],
  ];
  for (const [call, error] of told) assert.throws(call, error);
  await assert.rejects(bus.connected(), { code: 'EVBUS_ENOTSUP' });
  await bus.close();
  assert.throws(() => bus.publish('a'), { code: 'EVBUS_ECLOSED' });
  await assert.rejects(bus.flush(), { code: 'EVBUS_ECLOSED' });
});

test('a synchronous burst reaches a handler of the same process', async () => {
  let handled = 0;
  bus.on('row', () => handled++);
  for (let i = 0; i < 5000; i++) bus.publish('row', i);
  await bus.close();
  assert.equal(handled, 5000);
});

test('a burst beyond the reserve throws and is logged', async () => {
  const logger = recorder();
  const small = new Bus({ 'queue.size': 10, 'queue.bytes': '16KiB' }, { logger });
  const seen = [];
  const accepted = [];
  small.on('row', ({ data }) => void seen.push(data));
  const burst = () => {
    for (let i = 0; i < 2000; i++) {
      small.publish('row', i);
      accepted.push(i);
    }
  };
  assert.throws(burst, { code: 'EVBUS_EPARTIAL', message: /row/ });
  await small.close();
  assert.ok(accepted.length > 20, `only ${accepted.length} events were accepted`);
  assert.deepEqual(seen, accepted);
  assert.match(logger.lines.join(), /row/);
});

test('a copy of an event has its fields and data', async () => {
  const events = bus.subscribe('order', { limit: 1 });
  bus.publish('order', { id: 7 }, { ttl: 1500.5, attributes: { n: 1 } });
  for await (const event of events) {
    const { type, data, time, ttl, attributes, typedAttributes } = structuredClone(event);
    assert.deepEqual([type, data, time, ttl], ['order', { id: 7 }, event.time, 1501]);
    assert.deepEqual([attributes, typedAttributes], [{ n: '1' }, { n: 1 }]);
  }
});

test('large data, and fields that need escapes, arrive unchanged', async () => {
  const data = { text: 'é'.repeat(200_000) };
  const events = bus.subscribe('order', { limit: 1 });
  bus.publish('order', data, { id: 'a"b\\é', attributes: { '"': '}' } });
  for await (const event of events) {
    const copy = structuredClone(event);
    assert.deepEqual([copy.id, copy.attributes, copy.data], ['a"b\\é', { '"': '}' }, data]);
  }
});

test('the first subscriber receives evbus.started', async () => {
  await bus.flush(); // the bus has started by now
  const { type } = await new Promise((resolve) => bus.on('evbus.started', resolve));
  assert.equal(type, 'evbus.started');
});

test('closing a subscription starts no further event of a batch', async () => {
  const seen = [];
  const subscription = bus.on('task', ({ data }) => seen.push(data) === 2 && subscription.close());
  for (let i = 0; i < 10; i++) bus.publish('task', i);
  await subscription.closed;
  assert.deepEqual(seen, [0, 1]);
});

test('a returned event is redelivered before later ones', async () => {
  const seen = [];
  bus.on('task', (event) => seen.push(event.data) === 2 && event.return());
  for (let i = 0; i < 4; i++) bus.publish('task', i);
  await until(() => seen.length === 5);
  assert.deepEqual(seen, [0, 1, 1, 2, 3]);
});

test('a handler has the whole timeout of close()', async () => {
  let replied = false;
  bus.on('task', async () => {
    await setTimeout(1100); // the library alone would give up after 1000
    bus.publish('done');
    replied = true;
  });
  bus.publish('task');
  await bus.close(2000).catch(() => {}); // a busy machine may miss the deadline afterwards
  bus = new Bus({});
  assert.ok(replied);
});

test('a tracer cannot hide or cut short the result of a handler', async () => {
  const tracer = { handle: (_event, next) => void next() };
  const traced = new Bus({}, { tracer, logger: null });
  traced.on('task', () => setImmediate().then(() => Promise.reject(new Error('late'))));
  traced.publish('task');
  await until(() => traced.stats().failed === 1);
  await traced.close();
});

test('a handler of on() that throws leaves a request to its responder', async () => {
  const failed = new Promise((resolve) => (bus.onerror = resolve));
  bus.on('price.get', () => assert.fail('the audit log is full'));
  bus.respond('price.get', () => failed.then(() => 3));
  assert.equal((await bus.request('price.get')).data, 3);
});

test('a request that expires behind another one is not handled', async () => {
  const handled = [];
  const responder = bus.respond('slow', ({ data }) => (handled.push(data), data === 'first' && expired));
  const first = bus.request('slow', 'first');
  const second = assert.rejects(bus.request('slow', 'second', { timeout: 100 }), { code: 'EVBUS_ETIMEDOUT' });
  const expired = second.then(() => setTimeout(5));
  await Promise.all([first, bus.request('slow', 'third')]);
  assert.deepEqual(handled, ['first', 'third']);
  assert.equal(responder.stats().failed, 0);
});

test('data can be replaced, whatever its size', async () => {
  const events = bus.subscribe('text', { limit: 2 });
  for (const length of [1, 5000]) bus.publish('text', 'x'.repeat(length));
  for await (const event of events) assert.equal(Object.assign(event, { data: 7 }).data, 7);
});

test('a tracer that throws after next() does not fail a running handler', async () => {
  const traced = new Bus({}, { tracer: { handle: (_event, next) => (next(), assert.fail('no exporter')) } });
  const subscription = traced.on('task', () => setImmediate());
  traced.publish('task');
  await traced.close();
  assert.deepEqual([subscription.stats().delivered, subscription.stats().failed], [1, 0]);
});

test('the option resumable is refused', () => {
  assert.throws(() => bus.subscribe('a', /** @type {any} */ ({ resumable: true })), /not supported/);
});

test('undefined means not given', async () => {
  const other = new Bus({ 'redis.url': undefined }, { logger: undefined, unknown: undefined });
  const options = { group: undefined, timeout: undefined, resumable: undefined, signal: undefined };
  const events = other.subscribe('order', { ...options, limit: 2 });
  other.publish('order', 1, { id: 'first', attributes: { user: undefined } });
  for await (const event of events) {
    assert.deepEqual([event.id, event.attributes], ['first', {}]);
    if (!options.isForwarded) other.publish(event, { id: undefined });
    options.isForwarded = true;
  }
  await other.close();
});

test('messages name the functions of this package and the real timeout', async () => {
  const logger = recorder();
  const away = new Bus({ 'redis.path': '/nonexistent/redis.sock' }, { logger });
  const subscription = away.on('task', () => new Promise(() => {}), { group: 'workers' });
  away.publish('task');
  await assert.rejects(away.connected(20), /within 20 ms/);
  await assert.rejects(subscription.ready(30), /within 30 ms/);
  assert.throws(() => away.setPassword(''), { message: /^setPassword\(\): / });
  await assert.rejects(away.claim('key', -5), { message: /^claim\(\): / });
  await assert.rejects(
    away.close(40),
    ({ message }) => /after 40 ms/.test(message) && !/evbus_/.test(message),
  );
  assert.doesNotMatch(logger.lines.join(), /evbus_\w+\(\)/);
  bus.respond('quote', () => assert.fail('evbus_close() failed'));
  await assert.rejects(bus.request('quote'), { message: 'evbus_close() failed' });
});

test('values of another context are recognized, as under Jest', async () => {
  const [bytes, time, error] = runInNewContext(`[Uint8Array.of(1, 2), new Date(0), new Error('no')]`);
  bus.respond('echo', ({ data }) => (data ? bytes.buffer : Promise.reject(error)));
  assert.deepEqual((await bus.request('echo', bytes)).data, Buffer.of(1, 2));
  await assert.rejects(bus.request('echo'), { message: 'no' });
  assert.throws(() => bus.subscribe('a', { size: time }), /1970-01-01T00:00:00.000Z/);
});

test('each handler call starts with the AsyncLocalStorage state of its subscription', async () => {
  const tenant = new AsyncLocalStorage();
  const seen = [];
  const enter = ({ data }) => {
    seen.push(tenant.getStore());
    tenant.enterWith(data);
  };
  const handlers = [enter, async (event) => (enter(event), await setImmediate(), enter(event))];
  for (const [i, handler] of handlers.entries()) {
    const subscription = tenant.run('shop', () => bus.on(`mail.${i}`, handler, { limit: 2 }));
    bus.publish(`mail.${i}`, 'first');
    bus.publish(`mail.${i}`, 'second');
    await subscription.closed;
  }
  tenant.disable();
  assert.deepEqual(seen, ['shop', 'shop', 'shop', 'first', 'shop', 'second']);
});
