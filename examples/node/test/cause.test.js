// cause.test.js - the setting correlation.inherit.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { Bus, fromEnvelope, toEnvelope } from '../index.js';

const NAMED = '{"eventId":"named","type":"a","correlationId":"flow","evbuscause":"first","data":1}';

test('an envelope keeps its cause unless it gets another id', () => {
  const event = fromEnvelope(NAMED);
  assert.equal(fromEnvelope(toEnvelope(event)).causeId, 'first');
  assert.equal(fromEnvelope(toEnvelope(event, { id: 'new' })).causeId, null);
});

test('an envelope that is built from a cause has its id', () => {
  const { causeId, correlation } = fromEnvelope(toEnvelope('effect', 1, { cause: fromEnvelope(NAMED) }));
  assert.deepEqual([causeId, correlation], ['named', 'flow']);
});

test('a cause replaces the ids of a received event, but not those in the options', () => {
  const cause = { correlation: 'cause', attributes: { traceparent: 'cause' } };
  const own = { correlation: 'own', attributes: { traceparent: 'own' } };
  const received = fromEnvelope(toEnvelope('a', 1, { attributes: { traceparent: 'received' } }));
  for (const [options, expected] of [
    [{ cause }, 'cause'],
    [{ cause, ...own }, 'own'],
    [{ ...own, cause }, 'own'],
  ]) {
    const { correlation, attributes } = fromEnvelope(toEnvelope(received, options));
    assert.deepEqual([correlation, attributes.traceparent], [expected, expected]);
  }
});

test('every call inherits unless it has its own ids', async () => {
  const bus = new Bus({ 'correlation.inherit': true });
  /** @type {string[]} */
  const seen = [];
  bus.on('out', (event) =>
    seen.push(`${event.correlation} ${event.causeId} ${event.attributes.traceparent ?? '-'}`),
  );
  bus.respond('out', () => 1);
  await new Promise((resolve, reject) => {
    /** @param {import('../evbus.js').Event} event */
    const handle = async (event) => {
      await setImmediate();
      await bus.publishWaiting('out');
      await bus.publishConfirmed('out', undefined, { localOnly: true });
      await bus.request('out', 1, { timeout: 60000 });
      event.ack();
      bus.publish('out');
      bus.publish('out', 1, { attributes: { traceparent: 'own' } });
      bus.publish('out', 1, { correlation: 'own' });
      bus.publish('out', 1, { cause: { correlation: 'other', attributes: {} } });
      bus.publish('out', 1, { cause: fromEnvelope(NAMED) });
    };
    bus.on('in', (event) => handle(event).then(resolve, reject), { ack: 'manual' });
    bus.publish('in', 1, { id: 'flow', attributes: { traceparent: 'trace' } });
  });
  await bus.close();
  assert.deepEqual(seen, [
    ...Array(4).fill('flow flow trace'),
    'flow flow own',
    'own null -',
    'other null -',
    'flow named -',
  ]);
});
