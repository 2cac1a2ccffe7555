// wait.test.js - the setting publish.wait.
import assert from 'node:assert/strict';
import { performance } from 'node:perf_hooks';
import { test } from 'node:test';
import { setTimeout } from 'node:timers';
import { Bus } from '../index.js';

for (const method of /** @type {const} */ (['publishWaiting', 'publishConfirmed']))
  test(`handlers run while ${method}() waits for room`, async () => {
    const bus = new Bus({ 'publish.wait': '10m' });
    const numbers = Array.from({ length: 100 }, (_, i) => i);
    /** @type {unknown[]} */
    const seen = [];
    const { promise, resolve } = gate();
    bus.on('row', (event) => promise.then(() => seen.push(event.data)), { size: 10 });
    setTimeout(resolve, 50);
    for (const number of numbers) await bus[method]('row', number);
    await bus.close();
    assert.deepEqual(seen, numbers);
  });

function gate() {
  /** @type {(value?: unknown) => void} */
  let resolve = () => {};
  return { promise: new Promise((given) => (resolve = given)), resolve };
}

test('publish() throws instead of blocking the loop', async () => {
  const bus = new Bus({ 'publish.wait': '10m' });
  bus.on('row', () => {}, { size: 1 });
  bus.publish('row');
  assert.throws(() => bus.publish('row'), { code: 'EVBUS_EFULL' });
  await bus.close();
});

test('publishWaiting() is rejected when the time is up', async () => {
  const bus = new Bus({ 'publish.wait': '50ms' });
  const { promise, resolve } = gate();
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
