// using.test.js - closing a bus or a subscription with `using` and `await using`.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { Bus } from '../index.js';
import { recorder, until } from './helpers.js';

/** Its close() takes the default time limit as zero, and fails because a handler is running. */
class StuckBus extends Bus {
  static async open(logger) {
    const bus = new StuckBus({}, { logger });
    const started = Promise.withResolvers();
    bus.on('task', ({ signal }) => {
      started.resolve();
      return new Promise((resolve) => signal.addEventListener('abort', resolve));
    });
    bus.publish('task');
    await started.promise;
    return bus;
  }

  close() {
    return super.close(0);
  }
}

/** Its close() has a time limit that does not expire. */
class PatientBus extends Bus {
  close() {
    return super.close(60_000);
  }
}

test('await using closes a bus after its backlog, also if the block throws', async () => {
  const bus = new PatientBus({});
  const seen = [];
  bus.on('task', ({ data }) => setImmediate().then(() => seen.push(data)));

  await assert.rejects(async () => {
    await using owned = bus;
    for (const n of [1, 2, 3]) owned.publish('task', n);
    throw new Error('expected');
  }, /expected/);
  assert.deepEqual([seen, bus.mode], [[1, 2, 3], 'closed']);
});

test('using starts closing a bus, which still handles its backlog', async () => {
  const bus = new PatientBus({});
  const seen = [];
  bus.on('task', ({ data }) => seen.push(data));
  {
    using owned = bus;
    owned.publish('task', 1);
  }
  await until(() => bus.mode === 'closed');
  assert.deepEqual(seen, [1]);
});

test('await using throws the error of closing a bus', async () => {
  await assert.rejects(
    async () => {
      await using _bus = await StuckBus.open(null);
    },
    { code: 'EVBUS_ETIMEDOUT' },
  );
});

test('using logs the error of closing a bus', async () => {
  const logger = recorder();
  {
    using _bus = await StuckBus.open(logger);
  }
  await until(() => logger.lines.some((line) => /closing failed: a handler was still running/.test(line)));
});

test('await using waits for an earlier close(), and does not repeat its error', async () => {
  const bus = await StuckBus.open(null);
  let reported;
  {
    await using owned = bus;
    reported = assert.rejects(owned.close(), { code: 'EVBUS_ETIMEDOUT' });
  }
  assert.equal(bus.mode, 'closed');
  await reported;
});

test('using closes a subscription without waiting for its handler', async () => {
  await using bus = new PatientBus({});
  const { promise: released, resolve: release } = Promise.withResolvers();
  const seen = [];
  {
    using _subscription = bus.on('task', ({ data }) => (seen.push(data), released));
    bus.publish('task', 1);
    await until(() => seen.length === 1);
  }
  bus.publish('task', 2);
  release();
  await bus.close();
  assert.deepEqual(seen, [1]);
});

test('await using waits for the running handler of a subscription, and skips its backlog', async () => {
  await using bus = new PatientBus({});
  const started = Promise.withResolvers();
  const finished = [];
  {
    await using _subscription = bus.on('task', async ({ data }) => {
      started.resolve();
      await setImmediate();
      finished.push(data);
    });
    for (const n of [1, 2]) bus.publish('task', n);
    await started.promise;
  }
  assert.deepEqual(finished, [1]);
  await bus.close();
  assert.deepEqual(finished, [1]);
});

test('await using ends a waiting loop, and accepts a subscription that has ended', async () => {
  await using bus = new PatientBus({});
  let waiting;
  {
    await using idle = bus.subscribe('nothing');
    waiting = Array.fromAsync(idle);

    await using left = bus.subscribe('task');
    bus.publish('task');
    for await (const _event of left) break;
  }
  assert.deepEqual(await waiting, []);
});
