// exit.test.js - what a program learns when its process or a worker thread ends.
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { Bus } from '../index.js';
import { until } from './helpers.js';
import { Redis } from './redis.js';

const module = JSON.stringify(`${import.meta.dirname}/../index.js`);
const opening = `const { Bus } = require(${module});`;

const run = (program) => promisify(execFile)(process.execPath, ['--eval', program], { timeout: 60000 });

/** Runs `end` in the main thread, once a worker has published 437 events that it cannot send. */
function endWorker(options, end) {
  const worker = `${opening}
    const bus = new Bus({ 'redis.path': '/nonexistent', 'close.timeout': '50ms' }, ${options});
    for (let i = 0; i < 437; i++) bus.publish('row');
    require('node:worker_threads').parentPort.postMessage('done');
    setInterval(() => {}, 1000);`;
  return run(`
    const worker = new (require('node:worker_threads').Worker)(${JSON.stringify(worker)}, { eval: true });
    worker.on('message', () => ${end});`);
}

for (const end of ['worker.terminate()', 'process.exit()']) {
  test(`${end} reports the events that a worker thread loses`, async () => {
    assert.match((await endWorker('{}', end)).stderr, /\b437 events/);
  });
}

test('worker.terminate() sends the outbox', async () => {
  const redis = new Redis();
  await redis.start();
  const worker = `${opening}
    const bus = new Bus({ ...${JSON.stringify(redis.settings)}, 'close.timeout': '1m', 'batch.interval': '1m' });
    bus.publish('row', 1, { batch: true });
    require('node:worker_threads').parentPort.postMessage('done');
    setInterval(() => {}, 1000);`;
  await run(`
    const worker = new (require('node:worker_threads').Worker)(${JSON.stringify(worker)}, { eval: true });
    worker.on('message', () => worker.terminate());`);
  const bus = new Bus(redis.settings);
  assert.equal((await bus.history({ type: 'row.batch' })).length, 1);
  await bus.close(60000);
});

test('the exit waits for close.timeout, once for all buses', async () => {
  const { stdout, stderr } = await run(`${opening}
    for (let i = 0; i < 3; i++) new Bus({ 'redis.path': '/nonexistent', 'close.timeout': '200ms' }).publish('row');
    const { C } = require(${module}.replace('index.js', 'native.js'));
    const close = C.evbus_close;
    C.evbus_close = (bus, timeout) => (console.log(timeout), close(bus, timeout));`);
  const timeouts = stdout.trim().split('\n').map(Number);
  assert.ok(timeouts.length === 3 && timeouts[0] + timeouts[1] + timeouts[2] < 300, stdout);
  assert.equal(stderr.match(/the process ends/g).length, 3);
});

test('the exit sends the batches of a bus while another waits for Redis', async () => {
  const redis = new Redis();
  await redis.start();
  const exiting = run(`${opening}
    new Bus({ 'redis.path': '/nonexistent', 'close.timeout': '1m' }).publish('row');
    const bus = new Bus({ ...${JSON.stringify(redis.settings)}, 'close.timeout': '1m', 'batch.interval': '1h' });
    bus.publish('row', 1, { batch: true });
    process.exit();`);
  const bus = new Bus(redis.settings);
  await until(async () => (await bus.history({ type: 'row.batch' })).length === 1);
  assert.ok(exiting.child.kill('SIGKILL'));
  await assert.rejects(exiting, { signal: 'SIGKILL' });
  await bus.close(60000);
});

const raising = "process.kill(process.pid, 'SIGTERM')";
const listener = `process.once('SIGTERM', () => ${raising});`;

/** A program that runs `ending` while its one event is still in a batch. */
const publishAndEnd = (redis, prelude, ending) => `${opening} ${prelude}
  const bus = new Bus({ ...${JSON.stringify(redis.settings)}, 'close.timeout': '1m', 'batch.interval': '1h' });
  bus.publish('row', 1, { batch: true });
  setInterval(() => {}, 1000);
  ${ending};`;

for (const [name, prelude, isInWorker] of [
  ['without a listener', '', false],
  ['of a worker thread', '', true],
  ['when a listener raises it again', listener, false],
]) {
  test(`SIGTERM sends the outbox ${name}`, async () => {
    const redis = new Redis();
    await redis.start();
    const program = publishAndEnd(redis, prelude, raising);
    const worker = `new (require('node:worker_threads').Worker)(${JSON.stringify(program)}, { eval: true });`;
    await assert.rejects(run(isInWorker ? worker : program), { signal: 'SIGTERM', killed: false });
    const bus = new Bus(redis.settings);
    assert.equal((await bus.history({ type: 'row.batch' })).length, 1);
    await bus.close(60000);
  });
}

const interrupting = "process.kill(process.pid, 'SIGINT')";

for (const [name, prelude] of [
  ['without a listener', ''],
  ['beside a listener for SIGTERM', "process.on('SIGTERM', () => {});"],
  ['when a listener raises it again', `process.once('SIGINT', () => ${interrupting});`],
]) {
  test(`without a terminal, SIGINT sends the outbox ${name}`, async () => {
    const redis = new Redis();
    await redis.start();
    const program = publishAndEnd(redis, prelude, interrupting);
    const child = spawn(process.execPath, ['--eval', program], {
      detached: true,
      stdio: 'ignore',
      timeout: 60000,
    });
    assert.deepEqual(await once(child, 'exit'), [null, 'SIGINT']);
    const bus = new Bus(redis.settings);
    assert.equal((await bus.history({ type: 'row.batch' })).length, 1);
    await bus.close(60000);
  });
}

test('a listener for SIGTERM keeps the signal', async () => {
  const { stdout } = await run(`${opening}
    process.on('SIGTERM', () => (console.log('stopping'), process.exit()));
    new Bus({ 'redis.path': '/nonexistent' });
    setInterval(() => {}, 1000);
    ${raising};`);
  assert.equal(stdout, 'stopping\n');
});

const losing = `${opening}
  const bus = new Bus({ 'redis.path': '/nonexistent', 'outbox.age': '1ms' });
  bus.publish('row');`;

test('close() rejects for lost events', async () => {
  const { stdout } = await run(`${losing} bus.close(60000).catch(({ code }) => console.log(code));`);
  assert.equal(stdout, 'EVBUS_EFULL\n');
});

test('lost events do not change the exit status', async () => {
  assert.match((await run(losing)).stderr, /the process ends: 1 event was dropped/);
});

test('standard error gets that report, because a logger can no longer run', async () => {
  const { stderr } = await endWorker('{ logger: { error() {}, warn() {} } }', 'worker.terminate()');
  assert.match(stderr, /\b437 events/);
});

test('a bus without a logger reports nothing', async () => {
  assert.equal((await endWorker('{ logger: null }', 'worker.terminate()')).stderr, '');
});

test('publishing in an exit listener fails with the remedy, which works', async () => {
  const { stdout } = await run(`${opening}
    const bus = new Bus({});
    function publish() {
      try {
        bus.publish('stopped');
        console.log('published');
      } catch ({ code, message }) {
        console.log(code, message);
      }
    }
    process.on('exit', publish);
    process.prependListener('exit', publish);`);
  assert.match(stdout, /^published\nEVBUS_ECLOSED .*process\.prependListener\(/);
});
