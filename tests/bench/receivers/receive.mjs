// A receiver for feeder.c: receive.mjs evbus|peer.
import { writeSync } from 'node:fs';

const url = `redis://127.0.0.1:${process.env.BENCH_PORT}`;
const STEP = 500;
let received = 0;

const progress = () => writeSync(1, '.');

function count({ type, data }) {
    if (type !== 'task.created' || data.id !== 17) process.exit(1);
    if (++received % STEP === 0) progress();
}

if (process.argv[2] === 'evbus') {
    const { Bus } = await import('evbus');
    const bus = new Bus({ 'redis.url': url, 'history.enabled': false });
    bus.on('task.created', count);
    await bus.connected();
} else {
    const { Redis } = await import('ioredis');
    const subscriber = new Redis(url);
    subscriber.on('message', (channel, message) => count(JSON.parse(message)));
    await subscriber.subscribe('evbus:events:task.created');
}
progress();
