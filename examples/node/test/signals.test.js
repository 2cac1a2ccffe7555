// signals.test.js - the AbortSignal of an event.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { afterEach, before, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { Bus } from '../index.js';
import { until } from './helpers.js';
import { Redis } from './redis.js';

const redis = new Redis();
const buses = [];

before(() => redis.start());
afterEach(() => Promise.allSettled(buses.splice(0).map((bus) => bus.close())));

async function open(settings = {}) {
  const bus = new Bus({ ...redis.settings, 'group.retry.delay': '1ms', ...settings }, { logger: null });
  buses.push(bus);
  await bus.connected(20_000);
  return bus;
}

/** Handles events of the type until their signal is aborted, and publishes one. Returns those that were started. */
async function hang(bus, type, options) {
  const started = [];
  const handler = (event) => started.push(event) && setTimeout(60_000, 0, { signal: event.signal });
  const subscription = bus.on(type, (event) => event.type === type && handler(event), options);
  await subscription.ready(20_000);
  bus.publish(type);
  await until(() => started.length > 0);
  return { started, subscription };
}

const letters = (bus, type) => bus.history({ type, dead: true });

test('a timeout aborts the signal, and counts as a failed attempt', async () => {
  const bus = await open();
  const { started } = await hang(bus, 'slow', { group: 'workers', timeout: 20, retries: 1 });
  await until(async () => (await letters(bus, 'slow')).length === 1 && started.at(-1).signal.aborted);
  assert.match((await letters(bus, 'slow'))[0].attributes['dead.reason'], /timed out after 20 ms/);
  assert.equal(started[0].signal.reason.name, 'TimeoutError');
});

test('a handler that returns when its time is up has not succeeded', async () => {
  const bus = await open();
  const options = { group: 'workers', timeout: '20ms', retries: 0 };
  await bus.on('polite', ({ signal }) => signal.aborted || once(signal, 'abort'), options).ready(20_000);
  bus.publish('polite');
  await until(async () => (await letters(bus, 'polite')).length === 1);
});

test('the time limit of close() aborts the signal', async () => {
  const bus = await open();
  const { started } = await hang(bus, 'long', { group: 'workers', timeout: '1h' });
  await assert.rejects(bus.close(10), { code: 'EVBUS_ETIMEDOUT' });
  assert.equal(started[0].signal.reason.name, 'AbortError');
});

for (const options of [{}, { group: 'workers' }, { leader: 'graceful' }, { durable: 'graceful' }])
  test(`a graceful close does not abort the signal, with ${JSON.stringify(options)}`, async () => {
    const bus = await open();
    const type = `last.${Object.keys(options)[0] ?? 'plain'}`; // a new group would run the earlier tests' events
    let signal, closed;
    const handler = async (event) => {
      if (event.type !== type) return;
      closed = bus.close(20_000);
      signal = event.signal;
      await setTimeout(60); // longer than the interval of a leader's checks
    };
    await bus.on(type, handler, options).ready(20_000);
    bus.publish(type);
    await until(() => closed !== undefined);
    await closed;
    assert.equal(signal.aborted, false);
  });

test('the option signal aborts the signal of an event, also during close()', async () => {
  const bus = await open();
  const controller = new AbortController();
  const { started } = await hang(bus, 'stop', { group: 'workers', signal: controller.signal });
  const closed = bus.close(20_000);
  controller.abort('enough');
  await closed;
  assert.equal(started[0].signal.reason, 'enough');
});

test('a closed subscription keeps the signal of a leader intact until the lease is lost', async () => {
  const [patient, hasty] = [await open({ 'lease.ttl': '60s' }), await open({ 'lease.ttl': '1s' })];
  const both = [
    await hang(patient, 'kept', { leader: 'kept' }),
    await hang(hasty, 'lost', { leader: 'lost' }),
  ];
  for (const { subscription } of both) subscription.close();
  await redis.stop();
  await both[1].subscription.closed;
  await redis.start();
  assert.equal(both[0].started[0].signal.aborted, false);
  await patient.close(0).catch(() => {}); // the handler would wait for a minute
});

test('lost leadership aborts the signal, and the event is no failure', async () => {
  const bus = await open({ 'lease.ttl': '1s' });
  const { started, subscription } = await hang(bus, 'reign', { leader: 'chief' });
  await redis.stop();
  await until(() => started[0].signal.aborted);
  await redis.start();
  assert.match(started[0].signal.reason.message, /no longer the leader/);
  await until(() => started.length > 1);
  assert.deepEqual([started[1].id, subscription.stats().failed], [started[0].id, 0]);
  await bus.close(0).catch(() => {}); // the handler would wait for a minute
});
