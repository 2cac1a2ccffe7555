// exit.test.js - what a program learns when its process or a worker thread ends.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const opening = `const { Bus } = require(${JSON.stringify(fileURLToPath(new URL('../index.js', import.meta.url)))});`;

const run = (program) => promisify(execFile)(process.execPath, ['--eval', program], { timeout: 60000 });

/** Runs `end` in the main thread, once a worker has published 437 events that it cannot send. */
function endWorker(options, end) {
  const worker = `${opening}
    const bus = new Bus({ 'redis.path': '/nonexistent' }, ${options});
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
