// streams.test.js - subscriptions as the source of loops and streams.
import assert from 'node:assert/strict';
import { Readable, Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { afterEach, before, beforeEach, test } from 'node:test';
import { Bus } from '../index.js';
import { recorder, until } from './helpers.js';
import { Redis } from './redis.js';

const redis = new Redis();
let bus, logger;

before(() => redis.start());
beforeEach(() => {
  logger = recorder();
  bus = new Bus({ ...redis.settings, 'group.retry.delay': '10ms' }, { logger });
});
afterEach(() => bus.close());

/** Subscribes, and publishes the numbers from 1 to 5. */
async function subscribe(type, options) {
  const subscription = bus.subscribe(type, options);
  await subscription.ready();
  for (const n of [1, 2, 3, 4, 5]) await bus.publishConfirmed(type, n);
  return subscription;
}

for (const kind of ['group', 'durable']) {
  test(`${kind}: what a failed pipeline has read ahead is redelivered`, async () => {
    const options = { [kind]: 'sink', ack: 'manual', concurrency: 5 };
    const first = await subscribe(`row.${kind}`, options);
    const sink = new Writable({
      objectMode: true,
      write(event, _encoding, done) {
        if (event.data <= 2) return (event.ack(), done());
        until(() => sink.writableLength === 3).then(() => done(new Error('disk full')), done);
      },
    });
    await assert.rejects(pipeline(Readable.from(first), sink), /disk full/);
    await first.closed;

    const again = await Readable.from(bus.subscribe(`row.${kind}`, { ...options, limit: 3 })).toArray();
    for (const event of again) event.ack();
    assert.deepEqual(again.map(({ data }) => data).sort(), [3, 4, 5]);
  });
}

test('a stream with automatic acknowledgement is warned of, and a loop is not', async () => {
  for await (const event of await subscribe('page', { group: 'loop', limit: 1 })) event.ack();
  assert.deepEqual(logger.lines, []);
  await Readable.from(await subscribe('page', { group: 'stream', limit: 1 })).toArray();
  assert.match(logger.lines.join(), /ack: 'manual'/);
});

for (const [name, options, warnings] of [
  ['a group', { group: 'pool' }, 1],
  ['a durable subscription', { durable: 'pool' }, 1],
  ['manual acknowledgement', { group: 'manual', ack: 'manual', concurrency: 3 }, 0],
  ['a plain subscription', {}, 0],
]) {
  test(`${name}: concurrent calls of next() cause ${warnings ? 'one' : 'no'} warning`, async () => {
    const iterator = bus.subscribe('idle', options)[Symbol.asyncIterator]();
    await Promise.all([iterator.next(), iterator.next(), iterator.next(), iterator.return()]);
    assert.equal(logger.lines.filter((line) => /next\(\).*ack: 'manual'/.test(line)).length, warnings);
  });
}

test('separate iterators, and calls of next() after the end, cause no warning', async () => {
  const jobs = await subscribe('turn', { group: 'turns', concurrency: 2, limit: 5 });
  async function work() {
    const iterator = jobs[Symbol.asyncIterator]();
    while (!(await iterator.next()).done);
    await Promise.all([iterator.next(), iterator.next()]);
  }
  await Promise.all([work(), work()]);
  assert.deepEqual(logger.lines, []);
});

test('destroying a stream that waits for events closes the subscription', async () => {
  const subscription = bus.subscribe('nothing', { ack: 'manual' });
  const stream = Readable.from(subscription).resume();
  await subscription.ready();
  stream.destroy();
  await subscription.closed;
});

test('several loops over one subscription work at the same time', async () => {
  const subscription = await subscribe('shared', { limit: 2 });
  let running = 0;
  const loop = async () => {
    for await (const _event of subscription) if (++running) await until(() => running === 2);
  };
  await Promise.all([loop(), loop()]);
});

test('closing the bus waits for manual acknowledgements', async () => {
  const jobs = await subscribe('parcel', { group: 'drivers', ack: 'manual' });
  const { value: job } = await jobs[Symbol.asyncIterator]().next();
  const observer = new Bus(redis.settings);
  const closed = bus.close();
  await observer.connected();
  job.ack();
  await closed;
  const [{ waiting, in_hand }] = await observer.groups('parcel');
  await observer.close();
  assert.deepEqual([waiting, in_hand], [4, 0]);
});

test('a refused postpone() does not acknowledge the event', async (t) => {
  const bus = new Bus({});
  t.after(() => bus.close());
  const rows = bus.subscribe('row', { ack: 'manual', limit: 1 });
  bus.publish('row');
  for await (const row of rows) {
    assert.throws(() => row.postpone(1), { code: 'EVBUS_EINVAL' });
    row.ack();
  }
});
