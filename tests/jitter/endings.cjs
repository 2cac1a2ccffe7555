// endings.cjs - the ways in which a Node.js program ends; run.py has the expected results.
'use strict';
const { writeSync } = require('node:fs');
const { isMainThread, parentPort, Worker } = require('node:worker_threads');
const { Bus } = require('evbus');

function publish(subscribes) {
  const bus = new Bus();
  if (subscribes) bus.on('task', () => void writeSync(1, 'handled\n'));
  for (let i = 0; i < 3; i++) bus.publish('task');
  return bus;
}

const endings = {
  close: () => publish(true).close(60000),
  return: () => publish(false),
  exception() {
    publish(true);
    throw new Error('expected');
  },
  terminate() {
    const worker = new Worker(module.filename).on('message', () => worker.terminate());
  },
  exit() {
    publish(true);
    new Worker(module.filename).on('message', () => process.exit());
  },
};

if (isMainThread) {
  endings[process.argv[2]]();
} else {
  const bus = new Bus({ 'redis.path': '/nonexistent', 'close.timeout': '100ms' });
  bus.on('task', () => {});
  bus.publish('task');
  parentPort.postMessage('published');
}
