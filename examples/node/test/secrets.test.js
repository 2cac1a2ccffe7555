// secrets.test.js - no exception or warning shows the password of a URL.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { Bus, TestStore } from '../index.js';

const urls = [
  'redis://user:canary@127.0.0.1:1',
  'rediss://:canary@127.0.0.1:1',
  'redis://127.0.0.1:1?password=canary',
  'user:canary@127.0.0.1:1',
  '"redis://user:canary@127.0.0.1:1"',
];

const opens = [
  (value) => new Bus(value),
  (value) => new Bus({}, value),
  (file) => new Bus({}, { file }),
  (env) => new Bus({}, { env }),
  (url) => new TestStore(url),
  ...['redis.url', 'redis.host', 'redis.path', 'redis.username', 'tls.ca.file'].map(
    (key) => (value) => new Bus({ [key]: value }),
  ),
];

test('no exception or warning shows a password', async (t) => {
  const messages = [];
  const store = new TestStore();
  t.after(() => store.close());
  t.mock.method(process, 'emitWarning', (message) => {
    throw new Error(message); // so nothing connects
  });
  const values = urls.flatMap((url) => [url, `${url}\0`, [url], { url }, new URL(url, 'file:///')]);
  for (const open of opens) {
    for (const value of values) {
      try {
        await open(value).close();
      } catch (error) {
        messages.push(inspect(error));
      }
    }
  }
  assert.deepEqual(
    messages.filter((message) => message.includes('canary')),
    [],
  );
  assert.throws(() => new Bus({ 'redis.url': new URL(urls[0]) }), /redis.url must be a string.* type URL$/);
});
