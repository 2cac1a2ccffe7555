#!/usr/bin/env node
// driver.js SETTING... - this package's driver for the conformance suite; its protocol is in
// tests/bindings/conformance/README.md.
import { AsyncResource } from 'node:async_hooks';
import { EventEmitter, once } from 'node:events';
import { createInterface } from 'node:readline';
import { Bus, DUPLICATE, RawJson } from '../index.js';

const print = (...fields) => process.stdout.write(`${fields.join('\t')}\n`);
const pair = (word) => /^([^=]*)=?(.*)$/s.exec(word).slice(1);

function toData(word) {
  if (word.startsWith('json:')) return new RawJson(word.slice(5));
  return word === 'none' ? undefined : Buffer.from(word.slice(6), 'hex');
}

function fromData({ bytes, isJson }) {
  if (bytes === undefined) return 'none';
  return isJson ? `json:${bytes}` : `bytes:${bytes.toString('hex')}`;
}

function toFields(words) {
  const fields = { attributes: {} };
  for (const [name, value] of words.map(pair)) {
    if (!name.startsWith('@')) fields[name] = name === 'id' ? value : Number(value);
    else if (name.endsWith(':')) fields.attributes[name.slice(1, -1)] = JSON.parse(value);
    else fields.attributes[name.slice(1)] = value;
  }
  return fields;
}

function fromAttributes({ attributes, typedAttributes }) {
  const sign = (name) => (typeof typedAttributes[name] === 'string' ? '=' : ':=');
  return Object.entries(attributes).map(([name, value]) => `@${name}${sign(name)}${value}`);
}

const toOptions = (words) =>
  Object.fromEntries(words.map(pair).map(([name, value]) => [name, /^\d+$/.test(value) ? +value : value]));

function tracer(traceparent) {
  return {
    publish({ attributes }, next) {
      attributes.traceparent = traceparent;
      next();
    },
    handle: ({ attributes }, next) =>
      next().then(
        () => print('trace', attributes.traceparent, 'ok'),
        () => print('trace', attributes.traceparent, 'failed'),
      ),
  };
}

function open(words) {
  const all = Object.fromEntries(words.map(pair));
  const {
    '@file': file,
    '@env': env,
    '@password': password,
    '@log': log,
    '@trace': trace,
    ...settings
  } = all;
  const line = (text) => print('log', text.replaceAll('\n', ' '));
  return new Bus(password === undefined ? settings : { ...settings, 'redis.password': password }, {
    file,
    env,
    logger: log === undefined ? undefined : { error: line, warn: line, info: line, debug: line },
    tracer: trace === undefined ? undefined : tracer(trace),
  });
}

const bus = open(process.argv.slice(2));
const subscriptions = new Map();
const opened = new Set();
const gates = new EventEmitter().setMaxListeners(0);
const outside = new AsyncResource('outside of handlers');

async function handle(name, signal, event) {
  const { id } = event;
  print('start', name, id, event.type, event.attempt, fromData(event), ...fromAttributes(event));
  let reply;
  for (const step of event.attributes.do?.split(',') ?? []) {
    if (step === 'hold' && !opened.has(id)) await once(gates, `open ${id}`, { signal });
    if (step === 'interrupt' && !opened.has(id)) process.kill(process.pid, 'SIGINT');
    if (step === 'fail') throw new Error(`broken ${id}`);
    if (step === 'reject') return event.reject(`rejected ${id}`);
    if (step === 'postpone') return event.postpone(3_600_000);
    if (step === 'publish') bus.publish('out', undefined, { id });
    if (step === 'branch') {
      const own = { correlation: 'own', attributes: { traceparent: 'own' } };
      bus.publish('out', undefined, { id, ...own, cause: event });
    }
    if (step === 'correlate') bus.publish('out', undefined, { id, correlation: event.correlation });
    if (step === 'batch') bus.publish('out', undefined, { batch: true });
    if (step === 'ask') await bus.request('ask', undefined, { attributes: { do: 'reply' }, timeout: 30000 });
    if (step === 'confirm') await bus.publishConfirmed('out', undefined, { id });
    if (step === 'await') await bus.publishWaiting('out', undefined, { id });
    if (step === 'gather')
      await Promise.all([0, 1].map((n) => bus.publishWaiting('out', undefined, { id: `${id}-${n}` })));
    if (step === 'delegate')
      outside.runInAsyncScope(() => bus.publish('out', undefined, { id, cause: event }));
    if (step === 'reply') reply = event.data;
  }
  print('end', name, id);
  return reply;
}

function subscribe(method, name, pattern, words) {
  const controller = new AbortController();
  const { signal } = controller;
  const subscription = bus[method](pattern, (event) => handle(name, signal, event), {
    ...toOptions(words),
    signal,
  });
  subscriptions.set(name, { subscription, controller });
}

async function loop(name) {
  for await (const event of subscriptions.get(name).subscription) {
    await handle(name, undefined, event).catch((error) => event.fail(error));
    if (event.attributes.leave) break;
  }
  print('left', name);
}

const commands = {
  subscribe: (name, pattern, ...words) => subscribe('on', name, pattern, words),
  respond: (name, pattern, ...words) => subscribe('respond', name, pattern, words),
  connected: () => bus.connected(30000),
  open(id) {
    opened.add(id);
    gates.emit(`open ${id}`);
  },
  cancel(name) {
    const { subscription, controller } = subscriptions.get(name);
    controller.abort();
    return subscription.closed;
  },
  loop(name, pattern, ...words) {
    subscriptions.set(name, { subscription: bus.subscribe(pattern, toOptions(words)) });
    loop(name);
  },
  join: (name) => void loop(name),
  unsubscribe: (name) => void subscriptions.get(name).subscription.close(),
  stat: (name, stat) => subscriptions.get(name).subscription.stats()[stat],
  publish: (type, data, ...words) => bus.publish(type, toData(data), toFields(words)),
  report: async (type, data, ...words) =>
    (await bus.publishConfirmed(type, toData(data), toFields(words))) === DUPLICATE ? 'duplicate' : 'acked',
  request: async (type, data, ...words) =>
    fromData(await bus.request(type, toData(data), { ...toFields(words), timeout: 30000 })),
  flush: () => bus.flush(),
  unschedule: (type, id) => bus.cancel(type, id),
  history: async (...words) => (await bus.history(toOptions(words))).map(({ id }) => id),
  dead: async (verb, type) => bus[`${verb}Dead`]((await bus.history({ type, dead: true }))[0]),
  groups: async () => JSON.stringify(await bus.groups()),
  group: (verb, type, group, events) => bus[`${verb}Group`](type, group, Number(events)),
  lock: (key) => bus.claim(key),
  unlock: (key) => bus.release(key),
  metrics: () => bus.metrics().trimEnd().split('\n'),
  password: (password) => bus.setPassword(password),
  reconnect: () => bus.reconnect(),
  ready: () => bus.isReady(),
};

let closing;
async function close() {
  print('closing');
  await bus.close(30000);
  process.stdout.write('', () => process.exit(0));
}
process.on('SIGTERM', () => (closing ??= close()));

print('ready');
for await (const line of createInterface({ input: process.stdin })) {
  const [command, ...words] = line.split('\t');
  try {
    const results = [(await commands[command](...words)) ?? []].flat();
    print('ok', ...results.map((result) => (typeof result === 'boolean' ? Number(result) : result)));
  } catch (error) {
    print('error', error.code?.replace('EVBUS_', '') ?? error.name, error.message);
  }
}
closing ??= close();
