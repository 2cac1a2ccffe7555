// readme.test.js - runs the programs of the README and the reference.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { before, test } from 'node:test';
import { promisify } from 'node:util';
import { Bus } from '../index.js';
import { until } from './helpers.js';
import { Redis } from './redis.js';

const pages = ['README', 'REFERENCE'].map((name) => readFileSync(new URL(`../${name}.md`, import.meta.url)));
const blocks = [...pages.join('').matchAll(/^```[jt]s\n(.*?)^```/gms)].map(([, code]) => code);
const redis = new Redis();
before(() => redis.start());

const IMPORT = "import { Bus } from 'evbus';";
const TIMEOUT_MESSAGE = /a handler was still running/;

/** Makes the time limit of close() expire early. */
const SHORT_LIMIT =
  'const { close } = Bus.prototype; Bus.prototype.close = function () { return close.call(this, 50); };';

const block = (marker) =>
  blocks.find((code) => code.includes(marker)) ?? assert.fail(`no example has ${marker}`);

/** Runs a program, which must exit with status 0. */
function run(...parts) {
  const program = parts
    .join('\n')
    .replaceAll("'evbus'", JSON.stringify(new URL('../index.js', import.meta.url)));
  const env = {
    ...process.env,
    EVBUS_REDIS_URL: `unix://${redis.settings['redis.path']}`,
    EVBUS_REQUEST_TIMEOUT: '30s',
  };
  return promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program], {
    env,
    timeout: 60_000,
    killSignal: 'SIGKILL',
  });
}

test('the first program warns of nothing', async () => {
  assert.equal((await run(blocks[0])).stderr, '');
});

test('the first program prints the timeout if a handler outlasts it', async () => {
  const slowHandler = 'console.log = () => new Promise(() => {});';
  assert.match((await run(SHORT_LIMIT, slowHandler, blocks[0])).stderr, TIMEOUT_MESSAGE);
});

/** The jobs of each worker call work(). */
const workers = {
  worker: block('concurrency: 4').replace('setTimeout(1000)', 'work()'),
  'Next.js module': `${IMPORT} ${block('getBus')}
    const sendInvoice = ({ data }) => work().then(() => console.log('invoiced', data.id));
    getBus();`,
};
for (const [name, code] of Object.entries(workers)) {
  for (const signal of ['SIGTERM', 'SIGINT']) {
    test(`the ${name} finishes the producer's job at ${signal}`, async (t) => {
      // A signal for the process group arrives twice if a parent such as npm forwards it.
      const interruptedJob = `
        import { once } from 'node:events';
        async function work() {
          setInterval(() => {}, 1000); // like a database pool, it keeps the process alive
          process.kill(process.pid, '${signal}');
          await once(process, '${signal}');
          process.kill(process.pid, '${signal}');
        }`;
      const bus = new Bus(redis.settings);
      t.after(() => bus.close(30_000));
      await bus.connected(30_000);

      const worker = run(code, interruptedJob);
      await until(async () => (await bus.groups('order.paid')).length > 0);
      await run(block("publishConfirmed('order.paid'"));
      assert.deepEqual(await worker, { stdout: 'invoiced 7\n', stderr: '' });
      assert.deepEqual((await bus.jobs({ group: 'invoices' })).jobs, []);
    });
  }

  test(`the ${name} prints the timeout, and returns a job that outlasts it`, async (t) => {
    const slowJob = `
      function work() {
        process.kill(process.pid, 'SIGTERM');
        return new Promise(() => {});
      }
      await bus.connected(30000);
      bus.publish('order.paid');`;
    assert.match((await run(SHORT_LIMIT, code, slowJob)).stderr, TIMEOUT_MESSAGE);

    const bus = new Bus(redis.settings);
    t.after(() => bus.close(30_000));
    const attempts = [];
    bus.on('order.paid', ({ attempt }) => attempts.push(attempt), { group: 'invoices' });
    await until(() => attempts.length > 0);
    assert.deepEqual(attempts, [1]);
  });
}

test('the program with using ends by itself', async () => {
  assert.deepEqual(await run(block('await using')), { stdout: '3\n', stderr: '' });
});

test('one pattern keeps related types in order', async () => {
  const publishing = `
    for (let id = 0; id < 100; id++) for (const verb of ['joined', 'left', 'joined']) bus.publish('user.' + verb, { id });
    await bus.close(30000);
    console.log(online.size);`;
  const { stdout, stderr } = await run(
    IMPORT,
    'const bus = new Bus(), online = new Set();',
    block('user.joined'),
    publishing,
  );
  assert.deepEqual([stdout, stderr], ['100\n', '']);
});

test('the web service replies with the price', async () => {
  const visit = `
    import { once } from 'node:events';
    import { get } from 'node:http';
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const [response] = await once(get({ host: '127.0.0.1', port: server.address().port, path: '/tea' }), 'response');
    for await (const chunk of response) process.stdout.write(chunk);
    server.close();
    await bus.close(30000);`;
  const output = await run(block('function route'), block('x-request-id'), visit);
  assert.deepEqual(output, { stdout: '{"item":"tea","eur":3}', stderr: '' });
});

test('an envelope is published with its data', async () => {
  const subscribing = "const bus = new Bus(); bus.on('order.placed', ({ data }) => console.log(data.id));";
  const output = await run(IMPORT, subscribing, block('toEnvelope'), 'await bus.close(30000);');
  assert.deepEqual(output, { stdout: '7\n', stderr: '' });
});

test('the stream ends its subscription when the client leaves', async () => {
  const visit = `
    import { createServer, get } from 'node:http';
    const bus = new Bus();
    const server = createServer(streamNews).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const [response] = await once(get({ host: '127.0.0.1', port: server.address().port }), 'response');
    bus.publish('news.local', 7);
    process.stdout.write((await once(response, 'data'))[0]);
    response.destroy();
    server.close();`; // an open subscription would keep the process alive
  const { stdout, stderr } = await run(IMPORT, block('streamNews'), visit);
  assert.deepEqual([stdout, stderr], ['data: 7\n\n', '']);
});

test('the stream does not subscribe for a client that has already left', async () => {
  const visit = `
    import { createServer, get } from 'node:http';
    const bus = new Bus();
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    const client = get({ host: '127.0.0.1', port: server.address().port }).on('error', () => {});
    const [request, response] = await once(server, 'request');
    client.destroy();
    await once(response, 'close');
    await streamNews(request, response);
    server.close();`;
  assert.equal((await run(IMPORT, block('streamNews'), visit)).stderr, '');
});

test('the pool runs jobs together, and acknowledges only finished ones', async (t) => {
  const fourJobs = `
    const bus = new Bus();
    const running = [];
    async function convert(job) {
      await new Promise((resolve) => running.push(resolve) === 4 && closeUnderJobs());
      if (job.id === 'bad') throw new Error('bad video');
    }
    function closeUnderJobs() {
      bus.close(30000);
      for (const resume of running) setTimeout(resume, 10);
    }
    setImmediate(async () => {
      await jobs.ready(30000);
      for (const id of ['a', 'b', 'c', 'bad']) bus.publish('video.uploaded', null, { id });
    });`;
  assert.doesNotMatch((await run(IMPORT, fourJobs, block('converters'))).stderr, /manual|TypeError|ignored/);

  const bus = new Bus(redis.settings);
  t.after(() => bus.close(30_000));
  await bus.connected(30_000);
  const left = (await bus.jobs({ group: 'converters' })).jobs.map(({ id }) => id);
  assert.deepEqual(left, ['bad']);
});

test('a claim excludes the other calls of one bus', async () => {
  const rounds = `
    const bus = new Bus();
    await bus.connected(30000);
    for (let round = 0; round < 2; round++) {
      let undecided = 20, decide;
      const decided = new Promise((resolve) => (decide = () => --undecided === 0 && resolve()));
      const work = () => (console.log('won'), decide(), decided); // after a release, a late call may win
      await Promise.all(Array.from({ length: 20 }, () => runExclusively('report', work).then(decide)));
    }
    await bus.close(30000);`;
  assert.deepEqual(await run(IMPORT, block('runExclusively'), rounds), { stdout: 'won\nwon\n', stderr: '' });
});
