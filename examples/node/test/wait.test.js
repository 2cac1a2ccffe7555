// wait.test.js - waiting for room, by default and with the setting publish.wait.
import assert from 'node:assert/strict';
import { performance } from 'node:perf_hooks';
import { test } from 'node:test';
import { setTimeout } from 'node:timers';
import { setTimeout as sleep } from 'node:timers/promises';
import { Bus } from '../index.js';
import { C } from '../native.js';

for (const method of /** @type {const} */ (['publishWaiting', 'publishConfirmed']))
  test(`handlers run while ${method}() waits for room`, async () => {
    const bus = new Bus({ 'bus.mode': 'local-only', 'publish.wait': '10m' });
    const numbers = Array.from({ length: 100 }, (_, i) => i);
    /** @type {unknown[]} */
    const seen = [];
    const { promise, resolve } = Promise.withResolvers();
    bus.on('row', (event) => promise.then(() => seen.push(event.data)), { size: 10 });
    setTimeout(resolve, 50);
    for (const number of numbers) await bus[method]('row', number);
    await bus.close();
    assert.deepEqual(seen, numbers);
  });

test('publish() throws instead of blocking the loop', async () => {
  const bus = new Bus({ 'publish.wait': '10m' });
  bus.on('row', () => {}, { size: 1 });
  bus.publish('row');
  assert.throws(() => bus.publish('row'), { code: 'EVBUS_EFULL' });
  await bus.close();
});

test('a signal ends the wait of publishWaiting(), which then does not publish', async () => {
  const bus = new Bus({ 'publish.wait': '10m' });
  /** @type {unknown[]} */
  const seen = [];
  bus.on('row', ({ data }) => void seen.push(data), { size: 1 });
  const controller = new AbortController();
  const { signal } = controller;
  const [first, ...waiting] = [1, 2, 3].map((number) => bus.publishWaiting('row', number, { signal }));
  controller.abort(new Error('enough'));
  await Promise.all([first, ...waiting.map((call) => assert.rejects(call, /enough/))]);
  await assert.rejects(bus.publishWaiting('other', 4, { signal }), /enough/);
  await bus.close();
  assert.deepEqual(seen, [1]);
});

test('publishWaiting() is rejected when the time is up', async () => {
  const bus = new Bus({ 'publish.wait': '50ms' });
  const { promise, resolve } = Promise.withResolvers();
  bus.on('row', () => promise, { size: 1 });
  const began = performance.now();
  await assert.rejects(
    async () => {
      for (let i = 0; i < 10; i++) await bus.publishWaiting('row');
    },
    { code: 'EVBUS_EFULL' },
  );
  assert.ok(performance.now() - began >= 50);
  resolve();
  await bus.close();
});

/**
 * A bus whose backlog for `row.*` is full until release() is called.
 * @param {string} wait
 */
function fullBus(wait) {
  const bus = new Bus({ 'bus.mode': 'local-only', 'publish.wait': wait });
  const { promise, resolve } = Promise.withResolvers();
  /** @type {unknown[]} */
  const seen = [];
  const started = Promise.withResolvers();
  bus.on('row.*', (event) => (started.resolve(), promise.then(() => seen.push(event.data))), { size: 1 });
  bus.publish('row.0', 'first');
  return started.promise.then(() => {
    assert.throws(() => [1, 2, 3].forEach(() => bus.publish('row.0', 'first')), { code: 'EVBUS_EFULL' });
    return { bus, release: resolve, numbers: () => seen.filter((data) => data !== 'first') };
  });
}

for (const method of /** @type {const} */ (['publishWaiting', 'publishConfirmed']))
  test(`concurrent calls of ${method}() keep their order`, async () => {
    const { bus, release, numbers } = await fullBus('10m');
    const sent = Array.from({ length: 50 }, (_, i) => i);
    const calls = sent.map((number) => bus[method]('row.0', number));
    release();
    await Promise.all(calls);
    await bus.close();
    assert.deepEqual(numbers(), sent);
  });

test('one call polls for a backlog', async (t) => {
  const { bus, release } = await fullBus('10m');
  const calls = Array.from({ length: 50 }, (_, i) => bus.publishWaiting(`row.${i % 10}`));
  const { mock } = t.mock.method(C, 'evbus_publish_event');
  while (mock.callCount() < 10) await sleep(1);
  const events = new Set(mock.calls.map((call) => call.arguments[1]));
  release();
  await Promise.all(calls);
  await bus.close();
  assert.equal(events.size, 1);
});

test('a full backlog does not hold up other types', async () => {
  const { bus, release } = await fullBus('10m');
  bus.on('other', () => {}, { size: 1 });
  const stuck = bus.publishWaiting('row.0');
  await Promise.all(Array.from({ length: 20 }, () => bus.publishWaiting('other')));
  release();
  await stuck;
  await bus.close();
});

test('aborted calls leave the line', async () => {
  const { bus, release, numbers } = await fullBus('10m');
  const abort = new AbortController();
  const aborted = [0, 1, 4];
  const calls = [0, 1, 2, 3, 4, 5].map((i) =>
    bus.publishConfirmed(`row.${i % 2}`, i, { signal: aborted.includes(i) ? abort.signal : undefined }),
  );
  abort.abort();
  await Promise.all(aborted.map((i) => assert.rejects(calls[i], { name: 'AbortError' })));
  release();
  await Promise.allSettled(calls);
  await bus.close();
  assert.deepEqual(numbers().sort(), [2, 3, 5]);
});

test('the time in line counts', async () => {
  const { bus, release } = await fullBus('500ms'); // in turn, the calls would outlast the test
  const calls = Array.from({ length: 200 }, (_, i) => bus.publishWaiting(`row.${i % 2}`));
  await Promise.all(calls.map((call) => assert.rejects(call, { code: 'EVBUS_EFULL' })));
  release();
  await bus.close();
});

test('an event that never fits does not wait', async () => {
  const bus = new Bus({ 'redis.url': 'unix:///nonexistent', 'publish.wait': '10m', 'outbox.bytes': 65536 });
  await assert.rejects(bus.publishWaiting('row', new Uint8Array(100_000)), /the event is larger/);
  await bus.close();
});

for (const method of /** @type {const} */ (['publishWaiting', 'publishConfirmed'])) {
  test(`by default, a burst of ${method}() arrives whole and in order`, async () => {
    const bus = new Bus({ 'bus.mode': 'local-only' });
    const numbers = Array.from({ length: 200 }, (_, i) => i);
    /** @type {unknown[]} */
    const seen = [];
    bus.on('row', ({ data }) => void seen.push(data), { size: 10 });
    await Promise.all(numbers.map((number) => bus[method]('row', number)));
    await bus.close();
    assert.deepEqual(seen, numbers);
  });

  test(`by default, ${method}() reports a used-up reserve`, async () => {
    const bus = new Bus({ 'bus.mode': 'local-only', 'queue.bytes': '4KiB' });
    const { promise, resolve } = Promise.withResolvers();
    bus.on('row', () => promise, { size: 1 });
    const calls = Array.from({ length: 50 }, () => bus[method]('row', new Uint8Array(1000)));
    await Promise.allSettled(calls);
    await calls[5]; // in the reserve
    await assert.rejects(calls[49], { code: 'EVBUS_EPARTIAL', message: /row/ });
    resolve();
    await bus.close();
  });

  test(`${method}() does not repeat a call that outbox.full=reject has refused`, async () => {
    const bus = new Bus({ 'redis.url': 'unix:///nonexistent', 'outbox.events': 1, 'outbox.full': 'reject' });
    bus.publish('row');
    await assert.rejects(bus[method]('row'), { code: 'EVBUS_EFULL' });
    await assert.rejects(bus.close(0));
  });
}
