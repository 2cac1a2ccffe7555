// timeouts.test.js - the default timeout of waits for Redis.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Bus, TestStore } from '../index.js';
import { recorder } from './helpers.js';

test('flush() and publishConfirmed() end in an outage, and the event is sent after it', async (t) => {
  const store = new TestStore();
  const bus = new Bus({ 'redis.url': store.url }, { logger: recorder() });
  t.after(() => bus.close().finally(() => store.close()));
  await bus.connected();
  store.outage();

  const waits = [
    assert.rejects(bus.publishConfirmed('order.paid', 1), { code: 'EVBUS_ETIMEDOUT', outcome: 'unknown' }),
    assert.rejects(bus.flush(), { code: 'EVBUS_ETIMEDOUT' }),
  ];
  await store.advance(61_000);
  await Promise.all(waits);

  store.restore();
  await store.advance(10_000);
  assert.equal((await bus.history({ type: 'order.paid', source: 'redis' })).length, 1);
});
