// position.test.js - the position that publishConfirmed() gives an event.
import assert from 'node:assert/strict';
import { before, test } from 'node:test';
import { Bus, DUPLICATE, fromEnvelope, toEnvelope } from '../index.js';
import { Redis } from './redis.js';

const redis = new Redis();
before(() => redis.start());

/** @param {import('../evbus.js').Settings} [settings] */
async function open(settings) {
  const bus = new Bus({ ...redis.settings, ...settings });
  await bus.connected(60_000);
  return bus;
}

/** @param {string} type */
const newEvent = (type) => fromEnvelope(toEnvelope(type, 1));

for (const coalesce of ['no', 'yes'])
  test(`confirmed events have their positions in the history, with publish.coalesce=${coalesce}`, async () => {
    await using bus = await open({ 'publish.coalesce': coalesce });
    const type = `stored.${coalesce}`;
    const events = Array.from({ length: 20 }, () => newEvent(type));

    const receivers = await Promise.all(events.map((event) => bus.publishConfirmed(event)));

    assert.deepEqual(receivers, Array(events.length).fill(0));
    const stored = (await bus.history({ type, order: 'position' })).reverse();
    assert.deepEqual(
      events.map(({ id, position }) => [id, position]),
      stored.map(({ id, position }) => [id, position]),
    );
  });

test('the position is that of the last confirmed call, or null if that has stored nothing', async () => {
  await using bus = await open({ 'batch.events': 1 });
  const event = newEvent('repeated');
  for (const options of [{ noHistory: true }, { localOnly: true }, { batch: true }, { delay: 3_600_000 }]) {
    await bus.publishConfirmed(event);
    assert.match(String(event.position), /^\d+-\d+$/);
    await bus.publishConfirmed(event, options);
    assert.equal(event.position, null);
  }
});

test('a duplicate has no position', async () => {
  await using bus = await open({ 'publish.dedup': '1h' });
  const event = newEvent('twice');
  await bus.publishConfirmed(event);
  assert.equal(await bus.publishConfirmed(event), DUPLICATE);
  assert.equal(event.position, null);
});

test('a forwarded event keeps the position with which it arrived', async () => {
  await using source = await open();
  await using target = await open({ 'key.prefix': 'target:', 'channel.prefix': 'target:' });
  const { promise: arrived, resolve } = Promise.withResolvers();
  source.on('unstored', resolve);
  await source.publishConfirmed('forwarded');
  source.publish('unstored', 1, { localOnly: true });
  const [stored] = await source.history({ type: 'forwarded' });

  for (const event of [stored, await arrived]) {
    const { position } = event;
    await target.publishConfirmed(event);
    assert.equal(event.position, position);
  }
});

test('a frozen event can be published', async () => {
  await using bus = await open();
  const event = newEvent('frozen');
  Object.freeze(event);
  assert.equal(await bus.publishConfirmed(event), 0);
});
