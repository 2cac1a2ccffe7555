#!/usr/bin/env node
// peer.js NAME URL FOLDER - this language's part in the test that lets every language talk to every other; the test,
// tests/bindings/main.c, describes it.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { Bus, RawJson } from '../index.js';

const [name, url, folder] = process.argv.slice(2);
const bus = new Bus({ 'redis.url': url, 'bus.name': name });

function keep({ type, bytes }) {
  writeFileSync(join(folder, `${name}.${type}`), bytes);
  return bytes.length;
}

const commands = {
  json: (type, data) => bus.publish(type, new RawJson(data)),
  bytes: (type, data) => bus.publish(type, data),
  async ask(type, data) {
    try {
      const reply = await bus.request(type, new RawJson(data));
      console.log(`reply ${type} ${keep({ type, bytes: reply.bytes })}`);
    } catch (error) {
      console.log(`error ${type} ${error.message}`);
    }
  },
};

bus.on('peer.>', (event) => {
  if (event.source === name) return;
  const length = keep(event);
  console.log(`event ${event.type} ${event.source} ${event.isJson ? 'json' : 'bytes'} ${length}`);
});
bus.respond(`ask.${name}`, ({ bytes, isJson }) => (isJson ? new RawJson(bytes) : bytes));
await bus.connected();
console.log('ready');

for await (const line of createInterface(process.stdin)) {
  const [command, type, file] = line.split(' ');
  if (command === 'quit') break;
  await commands[command](type, readFileSync(file));
}
await bus.close();
