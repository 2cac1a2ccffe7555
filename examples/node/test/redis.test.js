// redis.test.js - between buses, through a real Redis.
import assert from 'node:assert/strict';
import { afterEach, before, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { Bus, fromEnvelope, RawJson, toEnvelope } from '../index.js';
import { until } from './helpers.js';
import { Redis } from './redis.js';

const redis = new Redis();
/** @type {Bus[]} */
let buses = [];

before(() => redis.start());
afterEach(() => Promise.all(buses.splice(0).map((bus) => bus.close())));

/** A bus that will be closed. */
async function open(name, settings = {}) {
  const bus = new Bus({ ...redis.settings, 'bus.name': name, ...settings });
  buses.push(bus);
  await bus.connected();
  return bus;
}

/** Resolves with what a handler has got when that is enough. */
function collect(bus, pattern, count, options) {
  return new Promise((resolve) => {
    const events = [];
    bus.on(pattern, (event) => events.push(event) === count && resolve(events), options);
  });
}

test('an event reaches another bus as it was published', async () => {
  const [shop, office] = [await open('shop'), await open('office')];
  const got = collect(office, 'order.*', 4);
  await office.connected();
  const time = new Date('2026-01-02T03:04:05.678Z');
  shop.publish(
    'order.json',
    { id: 7, name: 'Zoë' },
    { id: 'a', correlation: 'b', version: '2', time, attributes: { n: 1 } },
  );
  shop.publish('order.raw', new RawJson('{ "big": 12345678901234567890 }'));
  shop.publish('order.bytes', Buffer.from([0, 255, 0]));
  shop.publish('order.none');
  const [json, raw, bytes, none] = await got;
  assert.deepEqual(json.data, { id: 7, name: 'Zoë' });
  const { type, id, source, correlation, version, attributes } = json;
  assert.deepEqual(
    { type, id, source, correlation, version, attributes, time: json.time },
    {
      type: 'order.json',
      id: 'a',
      source: 'shop',
      correlation: 'b',
      version: '2',
      attributes: { n: '1' },
      time,
    },
  );
  assert.equal(String(raw.bytes), '{ "big": 12345678901234567890 }');
  assert.deepEqual(bytes.data, Buffer.from([0, 255, 0]));
  assert.equal(none.data, undefined);
});

test('what was published while Redis was away arrives afterwards', async () => {
  const [shop, office] = [await open('shop'), await open('office')];
  const got = collect(office, 'away.*', 2);
  await office.connected();
  await redis.stop();
  while (shop.health().mode !== 'degraded') await setTimeout(5);
  shop.publish('away.first', 1);
  shop.publish('away.second', 2);
  await redis.start();
  assert.deepEqual(
    (await got).map((event) => event.data),
    [1, 2],
  );
});

test('a group refuses a second handler, but not the same one or a loop', async () => {
  const bus = await open('worker');
  const options = { group: 'billing' };
  const invoice = () => {};
  const members = [bus.on('sale', invoice, options), bus.on('sale', invoice, options)];
  assert.throws(() => bus.on('sale', () => {}, options), /group billing of sale already has another/);
  assert.throws(() => bus.respond('sale', () => {}, options), /another handler/);
  members.push(bus.subscribe('sale', options), bus.subscribe('sale', options));
  for (const member of members) member.close();
  bus.on('sale', () => {}, options).close();

  const named = { ...options, handler: 'invoice' };
  for (const member of [bus.on('sale', () => {}, named), bus.on('sale', () => {}, named)]) member.close();
});

test('a job in whose midst a loop was left comes again, unless it was acknowledged', async () => {
  const bus = await open('worker', { 'group.retry.delay': '10ms' });
  const jobs = () => bus.subscribe('parcel', { group: 'drivers' });
  const first = jobs();
  await first.ready();
  for (const n of [1, 2, 3]) bus.publish('parcel', n);
  const seen = [];
  for await (const job of first) {
    seen.push(job.data);
    if (job.data === 2) break;
  }
  for await (const job of jobs()) {
    seen.push(job.data);
    job.ack();
    if (seen.length === 4) break;
  }
  assert.deepEqual(seen.sort(), [1, 2, 2, 3]);
  await bus.flush();
});

for (const form of ['handler', 'loop']) {
  test(`a worker's ${form} prefetches jobs, and starts one at a time`, async () => {
    const [worker, client] = [await open('worker'), await open('client')];
    const [type, options] = [`thumbnail.${form}`, { group: 'resizers' }];
    const seen = [];
    const { promise: finished, resolve: finish } = Promise.withResolvers();
    const run = ({ data }) => (seen.push(data), finished);
    const jobs = form === 'loop' ? worker.subscribe(type, options) : worker.on(type, run, options);
    const loop = async () => {
      for await (const job of jobs) await run(job);
    };
    if (form === 'loop') loop();
    await jobs.ready();

    try {
      for (const n of [1, 2, 3]) await client.publishConfirmed(type, n);
      await until(() => seen.length > 0 && jobs.stats().queued > 0);
      assert.deepEqual(seen, [1]);
    } finally {
      finish();
    }
    await until(() => seen.length === 3);
    assert.deepEqual(seen, [1, 2, 3]);
  });
}

test('a job that is being done when the bus closes is finished and does not come again', async () => {
  const [first, second] = [await open('first'), await open('second')];
  const seen = [];
  const { promise: finished, resolve: finish } = Promise.withResolvers();
  let hasBegun = false;
  const slow = async ({ data }) => {
    hasBegun = true;
    await finished;
    seen.push(data);
  };
  await first.on('wash', slow, { group: 'washers' }).ready();
  for (const n of [1, 2, 3]) await second.publishConfirmed('wash', n);
  await until(() => hasBegun);
  const others = collect(second, 'wash', 2, { group: 'washers' });
  const closed = first.close();
  finish();
  await closed;
  assert.deepEqual(seen, [1]);
  assert.deepEqual((await others).map(({ data, attempt }) => [data, attempt]).sort(), [
    [2, 1],
    [3, 1],
  ]);
});

test('a durable subscription continues behind the last event that was handled', async () => {
  const shop = await open('shop');
  const durable = { durable: 'sales' };
  const before = await open('office');
  const got = collect(before, 'sale', 2, durable);
  await before.connected();
  shop.publish('sale', 1);
  shop.publish('sale', 2);
  await got;
  await before.close();
  shop.publish('sale', 3);
  const [{ data }] = await collect(await open('office'), 'sale', 1, durable);
  assert.equal(data, 3);
});

test('the history has past events, and a subscription can begin there', async () => {
  const bus = await open('archive');
  for (const n of [1, 2, 3]) await bus.publishConfirmed('page.turned', n);
  await bus.publishConfirmed('page.lost', 4, { noHistory: true });
  const found = await bus.history({ type: 'page.*', since: '1m', limit: 2 });
  assert.deepEqual(
    found.map(({ data }) => data),
    [3, 2],
  );
  const later = await collect(bus, 'page.*', 1, { from: found[1].position });
  assert.equal(later[0].data, 3);
  await assert.rejects(bus.history({ since: 'yesterday' }), { code: 'EVBUS_EINVAL' });
});

test('a publisher learns who got its event, or that it was dropped', async () => {
  const [shop, office] = [await open('shop'), await open('office')];
  office.on('bill', () => {});
  await office.connected();
  assert.equal(await shop.publishConfirmed('bill'), 1);
  await redis.stop();
  await assert.rejects(shop.publishConfirmed('bill', 1, { ttl: 20 }), {
    code: 'EVBUS_ETIMEDOUT',
    outcome: 'expired',
  });
  await redis.start();
  await shop.connected();
  await shop.flush();
});

test('durations may be fractional', async () => {
  const bus = await open('shop');
  const due = collect(bus, 'reminder', 1, { group: 'clerks', timeout: 5000.5 });
  await bus.connected();
  bus.publish('reminder', 1, { delay: 0.5 });
  assert.equal((await due)[0].data, 1);
  assert.equal(await bus.claim('report', 1000.5), true);
});

test('one call wins a key, and renew() extends only a claim that the bus holds', async () => {
  const bus = await open('shop');
  await bus.connected();
  assert.equal(await bus.renew('invoice', '10m'), false);
  assert.deepEqual(await Promise.all([bus.claim('invoice', '10m'), bus.claim('invoice', '10m')]), [
    true,
    false,
  ]);
  assert.equal(await bus.renew('invoice', '10m'), true);
});

test('a leader that closes leaves its backlog to the next one', async () => {
  const bus = await open('first');
  const held = [];
  const leader = bus.on('tick', () => new Promise((resolve) => held.push(resolve)), { leader: 'chief' });
  await leader.ready();
  for (let i = 0; i < 20; i++) bus.publish('tick', i);
  await until(() => held.length === 1 && leader.stats().queued === 19);
  const closed = bus.close();
  await until(() => !bus.isReady());
  held[0]();
  await closed;
  const [next] = await collect(await open('second'), 'tick', 19, { leader: 'chief' });
  assert.equal(next.data, 1);
});

test('a durable subscription with keys repeats nothing after close()', async () => {
  const bus = await open('first');
  const started = [];
  const { promise: held, resolve: release } = Promise.withResolvers();
  const options = { durable: 'ledger', concurrency: 2, key: 'type' };
  const ledger = bus.on('entry.*', ({ data }) => (started.push(data), data === 0 && held), options);
  await ledger.ready();
  ['entry.a', 'entry.a', 'entry.b', 'entry.a'].forEach((type, i) => bus.publish(type, i));
  await until(() => started.length === 2 && ledger.stats().queued === 2);
  const closed = bus.close();
  await until(() => !bus.isReady());
  release();
  await closed;
  const [next] = await collect(await open('second'), 'entry.*', 1, { durable: 'ledger' });
  assert.deepEqual([...started, next.data], [0, 2, 1, 3]);
});

test('an envelope is published and forwarded unchanged', async () => {
  const [relay, office] = [await open('relay'), await open('office')];
  const events = [];
  await office.on('stored', (event) => events.push(event)).ready();
  const large = new RawJson('12345678901234567890');
  const fields = { source: 'shop', ttl: 60_000, attributes: { large, text: '7' } };
  for (const data of [undefined, null, large, Buffer.alloc(0), Buffer.of(0, 255)]) {
    const envelope = toEnvelope('stored', data, fields);
    assert.match(envelope, /"attrs":{"large":12345678901234567890,"text":"7"}/);
    await relay.publishConfirmed(fromEnvelope(envelope));
    relay.publish(fromEnvelope(Buffer.from(envelope)), { noHistory: true });
    await until(() => events.length === 2);
    for (const event of events.splice(0)) {
      assert.deepEqual(event.bytes, data === null ? Buffer.from('null') : (data?.bytes ?? data));
      assert.equal(toEnvelope(event), envelope);
    }
  }
  assert.throws(() => toEnvelope('a', 1, { delay: 1000 }), /cannot hold delay/);
  assert.throws(() => toEnvelope('a', new RawJson('1,"b":2')), SyntaxError);
  assert.throws(() => fromEnvelope(''), { code: 'EVBUS_EPARSE' });
});

test('a hanging call of a durable subscription is reported after the time of stall', async () => {
  const bus = await open('shop', { 'key.prefix': 'stall:', 'log.level': 'error' });
  const { promise: released, resolve: release } = Promise.withResolvers();
  await bus.on('order.paid', () => released, { durable: 'totals', stall: 20 }).ready();
  bus.publish('order.paid');
  await until(() => bus.health().states.includes('stalled'));
  release();
  await until(() => bus.health().status === 'healthy');
});

test('a subscription says when it has caught up', async () => {
  const bus = await open('shop', { 'key.prefix': 'caught-up:' });
  await bus.publishConfirmed('order.paid');
  const events = [];
  const totals = bus.on('order.paid', (event) => events.push(event), { from: 'all', ack: 'manual' });
  await until(() => events.length === 1);
  assert.equal(totals.stats().caught_up, false);
  events[0].ack();
  await until(() => totals.stats().caught_up);
  totals.close();
  assert.equal(totals.stats().caught_up, true);
});

test('services and durables are listed, and a stopped durable is deleted', async () => {
  const bus = await open('shop', { 'key.prefix': 'fleet:' });
  const audit = bus.on('order.*', () => {}, { durable: 'audit' });
  await audit.ready();
  assert.equal(audit.stats().lag_ms, 0);
  const { services } = await bus.services();
  assert.deepEqual([services.length, services[0].name], [1, 'shop']);
  const [{ kind, name, holder }] = await bus.durables();
  assert.deepEqual([kind, name, holder], ['durable', 'audit', bus.node]);
  await assert.rejects(bus.deleteDurable('audit'), { code: 'EVBUS_EREMOTE' });
  audit.close();
  await until(async () => (await bus.durables())[0].holder === null);
  await bus.deleteDurable('audit');
  await assert.rejects(bus.deleteDurable('audit'), { code: 'EVBUS_ENOENT' });
});

test('jobs are listed, run and removed', async () => {
  const bus = await open('shop', { 'key.prefix': 'jobs:' });
  const worker = await open('worker', { 'key.prefix': 'jobs:' });
  await worker.on('report', () => {}, { group: 'g' }).ready();
  await worker.close();
  bus.publish('report', 1, { id: 'one', delay: 3600000 });
  await bus.flush();
  assert.equal(await bus.runJob((await bus.jobs({ state: 'scheduled' })).jobs[0].ref), true);
  await until(async () => (await bus.jobs({ group: 'g', state: 'waiting' })).jobs.length === 1);
  const [{ id, attempts, ref }] = (await bus.jobs({ group: 'g' })).jobs;
  assert.deepEqual([id, attempts], ['one', 0]);
  assert.deepEqual([await bus.removeJob(ref), await bus.removeJob(ref)], [true, false]);
  await assert.rejects(bus.runJob('report'), {
    code: 'EVBUS_EINVAL',
    message: /^runJob\(\): .* from jobs\(\)$/,
  });
});

test('a backlog limit admits events that a job causes, but not callbacks that outlive the job', async () => {
  const bus = await open('shop');
  const full = bus.subscribe('step.out', { group: 'next' });
  await full.ready(60_000);
  full.close();
  await full.closed;
  await bus.limitGroup('step.out', 'next', 1);
  const publish = (options) => (bus.publish('step.out', undefined, options), bus.flush());
  await publish();

  const looped = bus.subscribe('step.looped', { group: 'crew' });
  await looped.ready(60_000);
  bus.publish('step.looped');
  for await (const job of looped) {
    await publish({ cause: job });
    await assert.rejects(publish(), { code: 'EVBUS_EFULL' });
    looped.close();
  }

  let late;
  const { promise: released, resolve: release } = Promise.withResolvers();
  const handler = () => void (late ? release() : (late = released.then(() => publish())));
  await bus.on('step.handled', handler, { group: 'crew' }).ready(60_000);
  bus.publish('step.handled');
  bus.publish('step.handled');
  await released;
  await assert.rejects(late, { code: 'EVBUS_EFULL' });
});
