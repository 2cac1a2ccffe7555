#!/usr/bin/env node
// Jobs in Node.js, with the phases and figures of traffic.h: traffic.mjs evbus|bullmq CONCURRENCY. One process adds jobs
// of 128 bytes in batches and awaits each batch, and another handles them. Other options have their defaults, except
// that BullMQ removes completed jobs.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import Redis from 'ioredis';

const BULK = 500;
const WINDOW = 2000; // most jobs that are added and not yet handled
const PAD = 'x'.repeat(100);
const [name, concurrency, role] = process.argv.slice(2);
const ms = Number(process.env.BENCH_MS || 1500);

if (!process.env.BENCH_PORT) throw new Error('BENCH_PORT names no server: run this through the bench program');
const connect = () => new Redis(Number(process.env.BENCH_PORT), '127.0.0.1', { maxRetriesPerRequest: null });
const now = () => Number(process.hrtime.bigint()) / 1e6;

async function until(condition, what) {
    for (const deadline = now() + 20000; !(await condition()); await sleep(1)) {
        if (now() > deadline) throw new Error(`timed out waiting for ${what}`);
    }
}

/** @param {string} message */
function fail(message) {
    console.error(`bench: ${message}`);
    process.exit(1);
}

/**
 * @typedef {{ n: number, pad: string }} Job
 * @typedef {object} System
 * @property {() => Promise<(jobs: Job[]) => Promise<unknown>>} produce Returns a function that stores jobs.
 * @property {(handle: (job: { data: Job }) => Promise<void>) => Promise<() => Promise<void>>} consume
 *     Returns a function that awaits all acknowledgements and closes the worker.
 */

/** @returns {Promise<System>} */
async function bullmq() {
    const { Queue, Worker } = await import('bullmq');
    const queue = new Queue('bench', { connection: connect(), defaultJobOptions: { removeOnComplete: true } });
    return {
        async produce() {
            await queue.waitUntilReady();
            return (jobs) => queue.addBulk(jobs.map((data) => ({ name: 'job', data })));
        },
        async consume(handle) {
            const worker = new Worker('bench', handle, { connection: connect(), concurrency: Number(concurrency) });
            await worker.waitUntilReady();
            return async () => {
                await until(async () => (await queue.getActiveCount()) === 0, 'the acknowledgements');
                await worker.close();
            };
        },
    };
}

/** @returns {Promise<System>} */
async function evbus() {
    process.env.EVBUS_LIBRARY = `${import.meta.dirname}/../../libevbus.so.0`;
    const { Bus } = await import('evbus');
    const bus = new Bus({ 'redis.url': `redis://127.0.0.1:${process.env.BENCH_PORT}` });
    return {
        async produce() {
            await bus.connected();
            return (jobs) => {
                for (const data of jobs) bus.publish('job', data);
                return bus.flush();
            };
        },
        async consume(handle) {
            bus.on('job', handle, { group: 'bench', concurrency: Number(concurrency) });
            await bus.connected();
            return async () => {
                await until(async () => (await bus.groups())[0].in_hand === 0, 'the acknowledgements');
                await bus.close();
            };
        },
    };
}

const open = { bullmq, evbus }[name];
if (!open || !(Number(concurrency) >= 1)) fail('use the words evbus|bullmq and a concurrency');

async function publisher() {
    const store = await (await open()).produce();
    let published = 0;
    let received = 0;
    const add = (count) => store(Array.from({ length: count }, () => ({ n: published++, pad: PAD })));

    async function fullSpeed({ start, length }) {
        do {
            await until(() => published - received < WINDOW, 'the worker');
            await add(BULK);
        } while (now() < start + length);
    }

    async function paced({ first, start, length, perTick }) {
        const count = Math.ceil(perTick * length);
        while (published - first < count) {
            const due = Math.min(count, Math.ceil((Math.floor(now() - start) + 1) * perTick)) - (published - first);
            await (due > 0 ? add(Math.min(due, BULK)) : sleep(1));
        }
    }

    process.on('disconnect', () => process.exit());
    process.on('message', async (message) => {
        if (typeof message === 'number') {
            received = message;
            return;
        }
        await (message.perTick ? paced(message) : fullSpeed(message));
        process.send(published);
    });
    process.send(0);
}

async function receiver() {
    const redis = connect();
    await redis.flushall();
    const child = fork(import.meta.filename, [name, concurrency, 'publisher']);
    child.on('exit', () => process.exit(1));
    await once(child, 'message');
    const seen = new Set();
    const latencies = [];
    let phase;

    async function handle({ data }) {
        if (data.pad !== PAD || seen.has(data.n)) fail(`job ${data.n} was changed or arrived twice`);
        seen.add(data.n);
        if (phase.perTick) latencies.push(now() - phase.start - Math.floor((data.n - phase.first) / phase.perTick));
        if (seen.size % 100 === 0) child.send(seen.size);
    }

    async function run(length, perTick) {
        phase = { first: seen.size, start: now(), length, perTick };
        child.send(phase);
        const [published] = await once(child, 'message');
        await until(() => seen.size === published, `all ${published} jobs`);
        return published - phase.first;
    }

    async function serverNs() {
        const times = (await redis.info('cpu')).matchAll(/^used_cpu_(?:sys|user):([\d.]+)/gm);
        return [...times].reduce((sum, [, seconds]) => sum + seconds * 1e9, 0);
    }

    const finish = await (await open()).consume(handle);
    await run(ms, 0); // a longer warm-up, for the compiler
    const server = await serverNs();
    const count = await run(ms, 0);
    const each = (now() - phase.start) / count;
    console.log(`ns ${each * 1e6}\nserver_ns ${((await serverNs()) - server) / count}`);
    await run((ms * 2) / 3, 1 / each / 2);
    latencies.sort((a, b) => a - b);
    console.log(`p99_us ${latencies[Math.floor((latencies.length - 1) * 0.99)] * 1000}`);
    await finish();
    await redis.flushall();
    process.exit(0);
}

if (role === 'publisher') await publisher();
else await receiver();
