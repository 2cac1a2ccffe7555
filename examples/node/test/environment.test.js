// environment.test.js - process.env, and the warning about real servers in tests.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { Worker } from 'node:worker_threads';
import { Bus, TestStore } from '../index.js';

const module = JSON.stringify(`${import.meta.dirname}/../index.js`);
const folder = mkdtempSync(join(tmpdir(), 'evbus-node-'));
after(() => rmSync(folder, { recursive: true }));
const absent = join(folder, 'absent');

/** Opens a bus in a worker thread with its own process.env. Returns a function from a key to [value, origin]. */
async function inWorker(env, settings, options) {
  const program = `
    const { parentPort, workerData } = require('node:worker_threads');
    const bus = new (require(${module}).Bus)(workerData.settings, { ...workerData.options, logger: null });
    parentPort.postMessage(bus.dumpSettings());
    bus.close();`;
  const worker = new Worker(program, {
    eval: true,
    env: { EVBUS_LIBRARY: process.env.EVBUS_LIBRARY, ...env },
    workerData: { settings, options },
  });
  const [[dump]] = await Promise.all([once(worker, 'message'), once(worker, 'exit')]);
  return (key) => new RegExp(`^${key} +=\\s(.*?) +# (.*)$`, 'm').exec(dump).slice(1);
}

test("a worker's process.env overrides the environment of the process", async (t) => {
  Object.assign(process.env, { EVBUS_REDIS_URL: `unix://${absent}`, EVBUS_BUS_NAME: 'main' });
  t.after(() => ['EVBUS_REDIS_URL', 'EVBUS_BUS_NAME'].forEach((name) => delete process.env[name]));
  const get = await inWorker({ EVBUS_REDIS_URL: 'memory://w', EVBUS_REDIS_PATH: absent });
  assert.deepEqual(get('redis.path'), ['memory://w', 'EVBUS_REDIS_URL']);
  assert.deepEqual(get('bus.name'), ['main', 'EVBUS_BUS_NAME']);
});

test('process.env ranks between the settings and a file, with aliases and a prefix', async () => {
  const file = join(folder, 'shop.conf');
  writeFileSync(file, 'bus.name = file\nkey.prefix = file:\noutbox.age = 1s\n');
  const env = { SERVICE_NAME: 'alias', SHOP_KEY_PREFIX: 'shop:', EVBUS_OUTBOX_AGE: '2s' };
  const get = await inWorker(env, { 'outbox.age': '3s' }, { env: 'SHOP_', file });
  assert.deepEqual(['bus.name', 'key.prefix', 'outbox.age'].map(get), [
    ['alias', 'SERVICE_NAME'],
    ['shop:', 'SHOP_KEY_PREFIX'],
    ['3s', 'set'],
  ]);
});

test('a variable keeps bytes that are not UTF-8', () => {
  // 100 bytes fit this setting. As replacement characters they would be 300.
  const script = 'EVBUS_REDIS_PATH=$(printf "\\377%.0s" $(seq 100)) exec "$0" -e "$1"';
  const program = `new (require(${module}).Bus)({ 'bus.mode': 'local-only' }, { env: true }).close()`;
  execFileSync('sh', ['-c', script, process.execPath, program]);
});

test('a bus on a real server causes a warning while a store is open', async (t) => {
  const { mock } = t.mock.method(process, 'emitWarning', () => {});
  const open = (url = `unix://user:hunter2@${absent}`) => new Bus({ 'redis.url': url }, { logger: null });
  const early = open();
  assert.equal(mock.callCount(), 0);

  const store = new TestStore();
  assert.equal(mock.callCount(), 1);
  const [message, { code }] = mock.calls[0].arguments;
  assert.equal(code, 'EVBUS_REAL_SERVER');
  assert.ok(message.includes(`at ${absent},`) && !message.includes('hunter2'), message);
  await Promise.all([early, open(), open(store.url), open('')].map((bus) => bus.close(30_000)));
  assert.equal(mock.callCount(), 2);

  store.close();
  await open().close(30_000);
  new TestStore().close();
  assert.equal(mock.callCount(), 2);
});
