// opentelemetry.js - runs the reference's recipe with the real SDK. `npm test` omits it, because it needs that SDK.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { before, test } from 'node:test';
import { promisify } from 'node:util';
import { Redis } from './redis.js';

const reference = readFileSync(new URL('../REFERENCE.md', import.meta.url), 'utf8');
const [, recipe] = reference.split('## OpenTelemetry')[1].match(/^```js\n(.*?)^```/ms);

// The subscriptions are made during a request. A second bus without a tracer publishes an untraced event.
const program = `
  import { Bus } from '../index.js';
  import * as sdk from '@opentelemetry/sdk-trace-node';
  const exporter = new sdk.InMemorySpanExporter();
  const provider = new sdk.NodeTracerProvider({ spanProcessors: [new sdk.SimpleSpanProcessor(exporter)] });
  provider.register();
  ${recipe}
  const inSpan = (name, work) =>
    trace.getTracer('test').startActiveSpan(name, (span) => Promise.resolve(work()).finally(() => span.end()));
  const subscriptions = await inSpan('subscribing', () => [
    bus.on('order.paid', async () => (await null, bus.publish('invoice.sent')), { limit: 1, group: 'invoices' }),
    bus.on('invoice.sent', () => Promise.reject(new Error('no mail')), { limit: 1 }),
    bus.on('untraced', () => {}, { limit: 1 }),
  ]);
  await Promise.all(subscriptions.map((subscription) => subscription.ready(30000)));
  await inSpan('checkout', () => bus.publishConfirmed('order.paid'));
  const other = new Bus();
  other.publish('untraced');
  await Promise.all(subscriptions.map((subscription) => subscription.closed));
  await Promise.all([bus.close(30000), other.close(30000)]);
  await provider.forceFlush();

  const spans = exporter.getFinishedSpans();
  const parentOf = (span) => spans.find((one) => one.spanContext().spanId === span.parentSpanContext?.spanId);
  const rows = spans.map((span) => [span.name, { parent: parentOf(span)?.name, status: span.status.code }]);
  console.log(JSON.stringify(Object.fromEntries(rows)));`;

const UNSET = 0;
const ERROR = 2;
const redis = new Redis();
let spans;

before(async () => {
  await redis.start();
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program], {
    cwd: new URL('.', import.meta.url),
    env: { ...process.env, EVBUS_REDIS_URL: `unix://${redis.settings['redis.path']}` },
    timeout: 60_000,
  });
  spans = JSON.parse(stdout);
});

test('a trace follows a job and the event that its handler publishes', () => {
  const chain = [];
  for (let name = 'process invoice.sent'; name; name = spans[name].parent) chain.unshift(name);
  assert.equal(
    chain.join(', '),
    'checkout, send order.paid, process order.paid, send invoice.sent, process invoice.sent',
  );
});

test('an untraced event starts its own trace', () => {
  assert.deepEqual(spans['process untraced'], { status: UNSET });
});

test('the span of a failed handler has the status ERROR', () => {
  assert.equal(spans['process invoice.sent'].status, ERROR);
});
