// churn.test.js - nothing stays of a subscription or bus that has ended, and nothing else is released.
import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { EventEmitter, getEventListeners, once, setMaxListeners } from 'node:events';
import { readdirSync } from 'node:fs';
import { Readable } from 'node:stream';
import { afterEach, before, beforeEach, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Bus } from '../index.js';
import { until } from './helpers.js';
import { Redis } from './redis.js';

/** For each way of ending. */
const CLIENTS = 100;
const REDIS_CLIENTS = 10;
const PATIENCE = 30_000;

setFlagsFromString('--expose-gc');
const gc = runInNewContext('gc');
const redis = new Redis();
const requests = new AsyncLocalStorage();
let bus;
let names = 0;

before(() => redis.start());
beforeEach(async () => {
  bus = new Bus({ ...redis.settings, 'group.retry.delay': '1ms' }, { logger: null });
  await bus.connected(PATIENCE);
});
afterEach(() => bus.close(PATIENCE));

const descriptors = () => readdirSync('/proc/self/fd').length;
const threads = () => readdirSync('/proc/self/task').length;
const next = async (subscription) => (await subscription[Symbol.asyncIterator]().next()).value;

/** Collects garbage until a condition holds. */
function collectUntil(condition) {
  return until(async () => {
    await setTimeout(20);
    gc();
    return condition();
  });
}

/** Collects garbage, and lets the finalizers run. */
async function collect() {
  for (let round = 0; round < 3; round++) {
    await setTimeout(20);
    gc();
  }
}

/** Stands for an HTTP response. Its listeners refer to the loops and handlers that wait for it. */
class Client extends EventEmitter {
  type = `news${names++}`;
  controller = new AbortController();

  leave() {
    this.controller.abort();
  }

  handle(event) {
    this.last = event;
    event.signal.addEventListener('abort', () => this.emit('aborted'));
    this.emit('event');
    if (this.options.ack) event.ack();
  }

  async stall({ signal }) {
    signal.addEventListener('abort', () => this.emit('aborted'));
    this.emit('event');
    await once(this, 'drain');
  }

  /** Publishes an event for the subscription, and waits until it is being handled. */
  async receive() {
    const received = once(this, 'event');
    await this.subscription.ready(PATIENCE);
    bus.publish(this.type);
    await received;
  }

  withHandler(handler, options) {
    this.subscription = bus.on(this.type, handler.bind(this), { ...this.options, ...options });
    return this.receive();
  }

  withLoop(loop, options) {
    this.subscription = bus.subscribe(this.type, { ...this.options, ...options });
    loop(this.subscription);
    return this.receive();
  }
}

const kinds = {
  plain: () => ({ scope: 'local' }),
  manual: () => ({ scope: 'local', ack: 'manual' }),
  group: (name) => ({ group: name, timeout: '1h' }),
  durable: (name) => ({ durable: name }),
  claim: (name) => ({ claim: name }),
  leader: (name) => ({ leader: name }),
};

const shutdown = new AbortController();
setMaxListeners(1e6, shutdown.signal);

const endings = {
  async 'close()'(client) {
    await client.withHandler(client.handle, { signal: shutdown.signal });
    client.subscription.close();
  },
  'a limit': (client) => client.withHandler(client.handle, { limit: 1 }),
  async 'a signal'(client) {
    await client.withHandler(client.handle, { signal: client.controller.signal });
    client.leave();
  },
  'an aborted signal'(client) {
    client.subscription = bus.subscribe(client.type, { ...client.options, signal: AbortSignal.abort() });
  },
  'leaving a loop': (client) =>
    client.withLoop(async (events) => {
      for await (const event of events) return client.handle(event);
    }),
  'destroying a stream': (client) =>
    client.withLoop((events) => {
      const stream = Readable.from(events).on('data', (event) => {
        client.handle(event);
        stream.destroy();
      });
    }),
  async 'a signal during a stalled loop'(client) {
    const loop = async (events) => {
      for await (const event of events) await client.stall(event);
    };
    await client.withLoop(loop, { signal: client.controller.signal });
    client.leave();
  },
  async 'a signal during a stalled handler'(client) {
    await client.withHandler(client.stall, { signal: client.controller.signal });
    client.leave();
  },
  async 'close() after next()'(client) {
    await client.withLoop((events) => next(events).then(() => client.emit('event')));
    client.subscription.close();
  },
  'a limit after next()': (client) =>
    client.withLoop(
      async (events) => {
        const loop = events[Symbol.asyncIterator]();
        while ((await loop.next()).value.type === 'evbus.poll') client.emit('event');
        client.emit('event');
      },
      { limit: 1 },
    ),
};

async function visit(kind, ending) {
  const client = new Client();
  client.options = kinds[kind](client.type);
  await requests.run(client, () => endings[ending](client));
  return [client, client.subscription].map((object) => ({ ending, weak: new WeakRef(object) }));
}

for (const kind of Object.keys(kinds)) {
  test(`${kind}: nothing stays of a subscription, however it ends`, async () => {
    const length = kinds[kind]().scope === 'local' ? CLIENTS : REDIS_CLIENTS;
    const mostDescriptors = descriptors() + 4; // the bus opens some connections on demand
    const mostThreads = threads();

    const visits = Object.keys(endings).flatMap((ending) =>
      Array.from({ length }, () => visit(kind, ending)),
    );
    const objects = (await Promise.all(visits)).flat();
    const leaking = () => new Set(objects.filter(({ weak }) => weak.deref()).map(({ ending }) => ending));
    await collectUntil(() => leaking().size === 0).catch(() => assert.fail(`leaks: ${[...leaking()]}`));
    await collectUntil(() => descriptors() <= mostDescriptors && threads() <= mostThreads);
    assert.deepEqual(getEventListeners(shutdown.signal, 'abort'), []);
  });
}

test('nothing stays of a closed bus, even if the program keeps its events', async () => {
  const kept = [];
  const [mostDescriptors, mostThreads] = [descriptors(), threads()];
  async function use(_, index) {
    const own = new Bus({}, { logger: null });
    const isLate = index % 2 === 1;
    const subscription = own.subscribe('news', { ack: 'manual' });
    own.publish('news');
    const loop = subscription[Symbol.asyncIterator]();
    own.onerror = () => loop.return(); // the bus now refers to its loop
    const { value: event } = await loop.next();
    kept.push(event);

    subscription.close();
    if (!isLate) event.ack();
    await (isLate ? assert.rejects(own.close(0), { code: 'EVBUS_ETIMEDOUT' }) : own.close(PATIENCE));
    return new WeakRef(own);
  }

  const references = await Promise.all(Array.from({ length: 100 }, use));
  await collectUntil(() => references.every((reference) => !reference.deref()));
  await collectUntil(() => descriptors() <= mostDescriptors && threads() <= mostThreads);
  assert.equal(kept.length, 100);
});

for (const [kind, isLostFirst] of [
  ['group', false],
  ['durable', false],
  ['durable', true],
]) {
  test(`${kind}: a loop lost ${isLostFirst ? 'before' : 'after'} close() does not acknowledge`, async () => {
    const type = `job${names++}`;
    const first = bus.subscribe(type, { [kind]: type });
    await first.ready(PATIENCE);
    for (const data of [1, 2]) bus.publish(type, data);
    await next(first).then(() => {});

    if (isLostFirst) await collect();
    first.close();
    let isClosed = false;
    first.closed.then(() => (isClosed = true));
    await collectUntil(() => isClosed);

    const seen = [];
    bus.on(type, ({ data }) => seen.push(data), { [kind]: type });
    await until(() => seen.includes(1));
  });
}

test('dropping an iterator ends neither the subscription nor a request', async () => {
  const subscription = bus.subscribe('price', { limit: 2 });
  const reply = bus.request('price', 'tea', { timeout: PATIENCE });
  await next(subscription).then(async (request) => {
    await collect();
    request.reply(3);
  });
  assert.equal((await reply).data, 3);
  await collect();

  bus.publish('price', 'milk');
  for await (const { data } of subscription) return assert.equal(data, 'milk');
  assert.fail('the subscription has ended');
});

test('an event that outlives its iterator can be returned', async () => {
  const subscription = bus.subscribe('note');
  for (const data of [1, 2]) bus.publish('note', data);
  const event = await next(subscription);

  await collect();
  event.return();
  for await (const { data } of subscription) return assert.equal(data, 1);
  assert.fail('the subscription has ended');
});

test('a kept event does not keep its closed subscription, and still accepts a result', async () => {
  const subscription = bus.subscribe('note');
  bus.publish('note');
  const event = await next(subscription);

  subscription.close();
  let isClosed = false;
  subscription.closed.then(() => (isClosed = true));
  await collectUntil(() => isClosed);
  assert.doesNotThrow(() => event.fail('unreadable'));
  assert.equal(bus.stats().dropped, 0);
});

test('a returned event does not use up the limit of lost loops', async () => {
  const subscription = bus.subscribe('row', { limit: 1, ack: 'manual' });
  bus.publish('row');
  await next(subscription).then((row) => row.return());
  await collect();
  (await next(subscription)).ack();
  subscription.close();
});

test('a loop keeps the job on whose data its body is working', async () => {
  const jobs = bus.subscribe('scan', { group: 'scanners', limit: 1 });
  await jobs.ready(PATIENCE);
  bus.publish('scan');
  const loop = jobs[Symbol.asyncIterator]();
  await loop.next().then(() => {}); // as optimized code does with `for await (const { data } of jobs)`

  await collect();
  await loop.next();
  assert.deepEqual([jobs.stats().delivered, jobs.stats().failed], [1, 0]);
});

test('closing waits for a running body after an abort', async () => {
  const controller = new AbortController();
  const subscription = bus.subscribe('page', { signal: controller.signal });
  bus.publish('page');
  for await (const event of subscription) {
    controller.abort();
    bus.close(PATIENCE);
    await collect();
    assert.equal(event.signal.reason, controller.signal.reason);
    bus.publish('page.done');
  }
});
