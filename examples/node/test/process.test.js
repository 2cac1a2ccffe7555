// process.test.js - how programs end.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { before, test } from 'node:test';
import { promisify } from 'node:util';
import { Worker } from 'node:worker_threads';
import { Bus } from '../index.js';
import { until } from './helpers.js';
import { Redis } from './redis.js';

const module = JSON.stringify(new URL('../index.js', import.meta.url).href);
const redis = new Redis();
before(() => redis.start());

/** Runs a program that has a bus on the test's Redis; rejects if it does not end by itself within a minute. */
async function run(program, env = {}) {
  const settings = JSON.stringify({ ...redis.settings, 'group.retry.delay': '10ms' });
  const opening = `import { Bus } from ${module}; const bus = new Bus(${settings});`;
  const words = ['--input-type=module', '--eval', opening + program];
  return promisify(execFile)(process.execPath, words, { timeout: 60000, env: { ...process.env, ...env } });
}

test('a program without subscriptions ends by itself, and all that it published arrives', async () => {
  const bus = new Bus(redis.settings);
  const last = new Promise((resolve) => bus.on('word', ({ data }) => data === 'end' && resolve(data)));
  await bus.connected();
  await run(`for (let i = 0; i < 3000; i++) bus.publish('word', i); bus.publish('word', 'end');`);
  await last;
  await bus.close();
});

test('a subscription keeps a program alive until it is closed', async () => {
  const program = `
    const subscription = bus.on('task', ({ data }) => { console.log(data); subscription.close(); });
    setTimeout(() => bus.publish('task', 'done'), 50);`;
  assert.equal((await run(program)).stdout, 'done\n');
});

test('process.exit() does not wait for what a program waits for', async () => {
  const program = `
    bus.on('task', () => new Promise(() => {}), { group: 'workers' });
    bus.on('never', () => {});
    await bus.connected();
    bus.publish('task');
    bus.request('never', 1, { timeout: 600000 });
    new Bus({ 'redis.path': '/nowhere' }).connected(600000);
    setTimeout(() => process.exit(0), 50);`;
  assert.doesNotMatch((await run(program)).stderr, /the process ends/); // logged if closing times out
});

test('an error that nobody handles ends a program', async () => {
  await assert.rejects(run(`bus.on('task', () => {}); throw new Error('a mistake')`), { code: 1 });
});

test('the event that crashes a durable subscription is found, and the tool passes only that one', async () => {
  const [execute, socket] = [promisify(execFile), redis.settings['redis.path']];
  const program = `
    import { writeSync } from 'node:fs';
    bus.on('sum', ({ data }) => {
      if (data === 30) process.kill(process.pid, 'SIGKILL');
      writeSync(1, data + ' ');
      if (data === 60) setImmediate(() => bus.close());
    }, { durable: 'totals', from: 'all' });`;
  const handled = new Set();
  async function restart() {
    const { stdout } = await run(program).catch((error) => error);
    for (const number of stdout.match(/\d+/g) ?? []) handled.add(Number(number));
    await execute('redis-cli', ['-s', socket, 'HSET', 'evbus:durable:{0}:totals', 'until', '1']); // ends the lease
  }

  const bus = new Bus(redis.settings);
  await bus.connected();
  const numbers = Array.from({ length: 60 }, (_, i) => i + 1);
  for (const number of numbers) bus.publish('sum', number);
  await bus.flush();
  for (let runs = 0; !((await bus.durables())[0]?.crashes >= 3); runs++) {
    assert.ok(runs < 10, 'the crashes are not reported');
    await restart();
  }
  const tool = process.env.EVBUS_LIBRARY ? join(dirname(process.env.EVBUS_LIBRARY), 'evbus') : 'evbus';
  const { stdout } = await execute(tool, [
    '-s',
    socket,
    ...'durables move -W 1m --yes totals next'.split(' '),
  ]);
  assert.match(stdout, / 30\n$/);
  await restart();
  assert.deepEqual(handled, new Set(numbers.filter((number) => number !== 30)));
  await bus.close();
});

test('a bus with settings reads EVBUS_REDIS_URL unless env is false', async () => {
  const url = `unix://${redis.settings['redis.path']}`;
  const program = `
    for (const env of [undefined, false, true]) console.log(new Bus({}, { env }).mode === 'local-only');`;
  const { stdout } = await run(program, { EVBUS_REDIS_URL: url });
  assert.equal(stdout, 'false\ntrue\nfalse\n');
});

for (const [how, crash] of Object.entries({
  rejection: `Promise.reject(new Error('a mistake'))`,
  exitCode: `process.exitCode = 1, subscription.unref()`, // Node.js then runs its cleanup hooks, as in a worker
})) {
  test(`a crash by ${how} returns the running jobs, and sends the outbox`, async (t) => {
    const program = `
      let started = 0;
      const subscription = bus.on('${how}', async ({ signal }) => {
        if (++started === 3) bus.publish('${how}.last', 1, { batch: true }), ${crash};
        await new Promise((_, reject) => (signal.onabort = () => reject(signal.reason)));
      }, { group: 'workers', concurrency: 3, retries: 0 });
      await subscription.ready();
      for (let i = 0; i < 3; i++) bus.publish('${how}');`;
    await assert.rejects(run(program), { code: 1 });
    const bus = new Bus(redis.settings);
    t.after(() => bus.close());
    const [{ waiting, in_hand, dead }] = await bus.groups(how);
    assert.deepEqual({ waiting, in_hand, dead }, { waiting: 3, in_hand: 0, dead: 0 });
    assert.equal((await bus.history({ type: `${how}.last.batch` })).length, 1);
  });
}

for (const [status, jobs] of [
  [1, 1],
  [143, 3],
]) {
  test(`exit status ${status} returns running jobs without using an attempt`, async (t) => {
    const program = `
      let started = 0;
      const work = () => new Promise(() => ++started === ${jobs} && process.exit(${status}));
      await bus.on('stop${status}', work, { group: 'workers', concurrency: 3 }).ready(30000);
      for (let i = 0; i < ${jobs}; i++) bus.publish('stop${status}');`;
    await assert.rejects(run(program), { code: status });

    const bus = new Bus(redis.settings);
    t.after(() => bus.close(30_000));
    const attempts = [];
    bus.on(`stop${status}`, ({ attempt }) => attempts.push(attempt), { group: 'workers' });
    await until(() => attempts.length === jobs);
    assert.deepEqual(attempts, Array(jobs).fill(1));
  });
}

test('a handler that blocks does not use up the timeouts of jobs that have not started', async () => {
  const program = `
    const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
    let calls = 0;
    function work({ signal }) {
      console.log(signal.aborted);
      if (++calls <= 2) block(800);
      if (calls === 4) bus.close();
    }
    const options = { group: 'workers', concurrency: 2, retries: 0, timeout: 1500 };
    for (const type of ['one', 'other']) bus.on(type, work, options);
    await bus.connected();
    for (const type of ['one', 'one', 'other', 'other']) bus.publish(type);
    block(200); // so that all are ready at once`;
  assert.equal((await run(program)).stdout, 'false\n'.repeat(4));
});

test('after worker.terminate(), the bus of the worker is gone and its job is redelivered', async () => {
  const settings = { ...redis.settings, 'group.reclaim': '1s' };
  const program = `
    const { parentPort, workerData } = require('node:worker_threads');
    import(${module}).then(async ({ Bus }) => {
      const bus = new Bus(workerData);
      bus.on('alive', () => {});
      bus.on('job', (job) => new Promise(() => parentPort.postMessage(job)), { group: 'pool' });
      await bus.connected();
      bus.publish('job', 'paint');
    });`;
  const worker = new Worker(program, { eval: true, workerData: settings });
  const [job] = await once(worker, 'message');
  assert.equal(job.data, 'paint');
  await worker.terminate();

  const bus = new Bus(settings);
  await until(async () => (await bus.publishConfirmed('alive')) === 0);
  const again = await new Promise((resolve) => bus.on('job', resolve, { group: 'pool' }));
  assert.equal(again.id, job.id);
  await bus.close();
});

test('worker.terminate() during new Bus() leaves no thread behind', async () => {
  const program = `
    import(${module}).then(({ Bus }) => {
      for (;;) require('node:worker_threads').parentPort.postMessage(new Bus({}).mode);
    });`;
  const countThreads = () => readdirSync('/proc/self/task').length;
  const threads = countThreads();
  for (let i = 0; i < 6; i++) {
    const worker = new Worker(program, { eval: true });
    await once(worker, 'message');
    await worker.terminate();
  }
  await until(() => countThreads() <= threads);
});

test('the environment reaches the library in a form that worker.terminate() cannot cut short', async () => {
  const { stdout } = await run(`
    const { C } = (await import(${module}.replace('index.js', 'native.js'))).default;
    for (const name of ['evbus_config_load_vars', 'evbus_config_inherit_env']) {
      const call = C[name];
      C[name] = (...all) => (console.log(all.some(Array.isArray)), call(...all));
    }
    process.env.EVBUS_BUS_NAME = 'Grüße';
    for (const other of [new Bus(), new Bus({})]) console.log(other.dumpSettings().includes('Grüße'));`);
  assert.equal(stdout, 'false\nfalse\ntrue\ntrue\n');
});

test('require() and import return the same classes', async () => {
  const program = `
    const required = require(${JSON.stringify(`${import.meta.dirname}/..`)});
    import(${module}).then((imported) => console.log(Object.keys(required).every((name) => required[name] === imported[name])));`;
  const flags = ['--input-type=commonjs', '--eval', program];
  const { stdout } = await promisify(execFile)(process.execPath, flags);
  assert.equal(stdout, 'true\n');
});

test('unref() lets a program end, and ref() undoes it', async () => {
  const program = `
    bus.on('never', () => {}).unref();
    const subscription = bus.on('task', ({ data }) => { console.log(data); subscription.unref(); }).unref();
    setTimeout(() => subscription.ref(), 10);
    setTimeout(() => bus.publish('task', 'done'), 50).unref();`;
  assert.equal((await run(program)).stdout, 'done\n');
});

test('a signal ends the wait of publishConfirmed(), which no longer keeps a program alive', async () => {
  const program = `
    const away = new Bus({ 'redis.path': '/nonexistent/redis.sock' }, { logger: null });
    const controller = new AbortController();
    const confirmed = away.publishConfirmed('task', 1, { signal: controller.signal });
    controller.abort('enough');
    console.log(await confirmed.catch(String), away.health().outbox.events);
    process.once('beforeExit', () => away.close(0).catch(() => {}));`;
  assert.equal((await run(program)).stdout, 'enough 1\n');
});
