// crashes.test.js - an error that ends the program counts as a crash, even if the program closes its bus.
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { before, test } from 'node:test';
import { Redis } from './redis.js';

const module = JSON.stringify(new URL('../index.js', import.meta.url).href);
const redis = new Redis();
before(() => redis.start());

// After its timeout, close() gives Redis only a moment. Blocking until the bus is closed extends that.
const CLOSE = `{
  signal.onabort = () => { while (bus.mode !== 'closed') Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10); };
  bus.close(100).catch(() => {}).finally(() => process.exit());
}`;
const THROW = `setTimeout(() => { throw new Error('a mistake'); })`;

/** What a handler does, and whether that is a crash. */
const ends = {
  uncaught: [THROW, true],
  closed: [`process.on('uncaughtException', () => ${CLOSE}); ${THROW}`, true],
  exitCode: [`process.exitCode = 1; ${CLOSE}`, true],
  survived: [`process.on('uncaughtException', () => setImmediate(() => ${CLOSE})); ${THROW}`, false],
  timeout: [CLOSE, false],
  signal: ['process.exit(143)', false],
};

/** Runs a program whose handler never finishes. Its exit waits for Redis. Returns the event's attempt. */
function run(name, options, body, publishes) {
  const settings = { ...redis.settings, 'group.retry.delay': '1ms', 'lease.ttl': '1h' };
  const program = `
    import { Bus } from ${module};
    const bus = new Bus(${JSON.stringify(settings)});
    const work = ({ attempt, signal }) => new Promise(() => { console.log(attempt); ${body} });
    await bus.on('${name}', work, ${JSON.stringify(options)}).ready(30000);
    if (${publishes}) bus.publish('${name}');`;
  const words = ['--input-type=module', '--eval', program];
  const { stdout, stderr, signal } = spawnSync(process.execPath, words, { timeout: 60000, encoding: 'utf8' });
  assert.equal(signal, null, stderr);
  return Number(stdout);
}

for (const [name, [body, isCrash]] of Object.entries(ends)) {
  test(`the end '${name}' uses no attempt`, () => {
    assert.equal(run(name, { group: 'crew' }, body, true), 1);
    assert.equal(run(name, { group: 'crew' }, 'process.exit(0)', false), 1);
  });

  test(`the end '${name}' counts ${isCrash ? 'a' : 'no'} crash at a checkpoint`, () => {
    run(`${name}.stored`, { durable: name }, body, true);
    const words = ['-s', redis.settings['redis.path'], 'HKEYS', `evbus:durable:{0}:${name}`];
    const fields = execFileSync('redis-cli', words, { encoding: 'utf8' }).split('\n');
    assert.ok(fields.includes('place'));
    assert.equal(fields.includes('owner'), isCrash); // the next holder counts one if it finds an owner
  });
}
