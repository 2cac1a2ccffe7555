// Runs one job through the Redis of EVBUS_REDIS_URL, and prints the processor that ran it.
import { machine } from 'node:os';
import { Bus } from 'evbus';

setTimeout(() => process.exit(1), 180_000).unref();

const bus = new Bus();
const done = new Promise((resolve) => bus.on('node.job', resolve, { group: 'node' }));
await bus.connected(60_000);

bus.publish('node.job', 7);
await done;
await bus.close(60_000);
console.log('job done on', machine());
