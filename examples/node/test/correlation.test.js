// correlation.test.js - withCorrelation() and currentCorrelation().
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { Bus, currentCorrelation, withCorrelation } from '../index.js';

/**
 * Collects the correlation id and the cause of each event "out". A flow of its own is "none".
 * @param {import('../evbus.js').Bus} bus
 */
function recordOutputs(bus) {
  /** @type {string[]} */
  const seen = [];
  bus.on('out', ({ id, correlation, causeId }) =>
    seen.push(`${correlation === id ? 'none' : correlation}/${causeId ?? ''}`),
  );
  return seen;
}

test('every call uses the id unless it has its own or a cause', async () => {
  const bus = new Bus({});
  const seen = recordOutputs(bus);
  bus.respond('out', () => withCorrelation('responder', () => 1));
  const reply = await withCorrelation('request', async () => {
    await setImmediate();
    assert.equal(currentCorrelation(), 'request');
    bus.publish('out');
    await bus.publishWaiting('out');
    await bus.publishConfirmed('out', undefined, { localOnly: true });
    bus.publish('out', 1, { correlation: 'own' });
    bus.publish('out', 1, { cause: { correlation: 'flow', attributes: {} } });
    withCorrelation(undefined, () => bus.publish('out'));
    return bus.request('out', 1, { timeout: 60000 });
  });
  assert.equal(reply.correlation, 'request');
  assert.equal(currentCorrelation(), undefined);
  bus.publish('out');
  await bus.close();
  assert.deepEqual(seen, [...Array(3).fill('request/'), 'own/', 'flow/', 'none/', 'request/', 'none/']);
});

for (const inherits of [false, true])
  test(`a handler starts without the id of its subscription (inherit: ${inherits})`, async () => {
    const bus = new Bus({ 'correlation.inherit': inherits });
    const seen = recordOutputs(bus);
    const current = await new Promise((resolve) =>
      withCorrelation('subscriber', () => {
        bus.on('in', async () => {
          const atStart = currentCorrelation();
          await setImmediate();
          bus.publish('out');
          withCorrelation('handler', () => bus.publish('out'));
          resolve([atStart, currentCorrelation()]);
        });
        bus.publish('in', 1, { id: 'input', correlation: 'flow' });
      }),
    );
    await bus.close();
    assert.deepEqual(current, ['flow', inherits ? 'flow' : undefined]);
    assert.deepEqual(seen, [inherits ? 'flow/input' : 'none/', 'handler/']);
  });

for (const [kind, handler] of Object.entries({ sync: () => assert.fail(), async: async () => assert.fail() }))
  test(`a failure is logged with the id of its event (${kind})`, async () => {
    /** @type {unknown[]} */
    const ids = [];
    function error() {
      ids.push(currentCorrelation());
      bus.publish('out');
    }
    const bus = new Bus({}, { logger: { error, warn() {} } });
    const seen = recordOutputs(bus);
    bus.on('in', handler);
    bus.publish('in', 1, { correlation: 'flow' });
    while (seen.length === 0) await setImmediate();
    await bus.close();
    assert.deepEqual([ids, seen, currentCorrelation()], [['flow'], ['none/'], undefined]);
  });

test('the log does not keep the id under which the bus was opened', async () => {
  /** @type {unknown[]} */
  const ids = [];
  const log = () => ids.push(currentCorrelation());
  const logger = { error: log, warn: log };
  const bus = withCorrelation('request', () => new Bus({ 'redis.path': '/nonexistent' }, { logger }));
  while (ids.length === 0) await setImmediate();
  await bus.close();
  assert.equal(ids[0], undefined);
});

test('an invalid id is refused before the function runs', () => {
  assert.throws(() => withCorrelation(/** @type {any} */ (7), assert.fail), TypeError);
  for (const id of ['', 'two\nlines', 'x'.repeat(256)])
    assert.throws(() => withCorrelation(id, assert.fail), { code: 'EVBUS_EINVAL' });
});
