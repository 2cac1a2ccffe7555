#!/usr/bin/env node
// What a job of 128 bytes costs Redis: jobs.mjs evbus|bullmq KIND. The jobs are added in awaited batches. It prints
// Redis's CPU time for each job (server_us), and the memory of one that waits (bytes). KIND is
//   done       a worker then handles the jobs
//   dead       it fails them, and they have no retries
//   scheduled  they are only stored, with a delay of an hour
// Other options have their defaults, except that BullMQ removes completed jobs.
import { setTimeout as sleep } from 'node:timers/promises';
import Redis from 'ioredis';

const [JOBS, BULK, CONCURRENCY] = [5000, 500, 100];
const PAD = 'x'.repeat(100);
const [name, kind] = process.argv.slice(2);
const delay = kind === 'scheduled' ? 3600000 : undefined;

if (!process.env.BENCH_PORT) throw new Error('BENCH_PORT names no server: run this through the bench program');
const connect = () => new Redis(Number(process.env.BENCH_PORT), '127.0.0.1', { maxRetriesPerRequest: null });

async function handle() {
    if (kind === 'dead') throw new Error('the job has failed');
}

/**
 * @typedef {object} System
 * @property {(jobs: object[]) => Promise<unknown>} add Stores jobs.
 * @property {(count: number) => Promise<void>} work Runs a worker until it has settled that many jobs.
 */

/** @returns {Promise<System>} */
async function bullmq() {
    const { Queue, Worker } = await import('bullmq');
    const queue = new Queue('bench', { connection: connect(), defaultJobOptions: { removeOnComplete: true, delay } });
    await queue.waitUntilReady();
    return {
        add: (jobs) => queue.addBulk(jobs.map((data) => ({ name: 'job', data }))),
        async work(count) {
            let settled = 0;
            const worker = new Worker('bench', handle, { connection: connect(), concurrency: CONCURRENCY });
            worker.on(kind === 'dead' ? 'failed' : 'completed', () => settled++);
            while (settled < count) await sleep(10);
            await worker.close();
        },
    };
}

/** @returns {Promise<System>} */
async function evbus() {
    process.env.EVBUS_LIBRARY = `${import.meta.dirname}/../../libevbus.so.0`;
    const { Bus } = await import('evbus');
    const settings = { 'redis.url': `redis://127.0.0.1:${process.env.BENCH_PORT}`, 'log.level': 'none' };

    async function work(count) {
        const worker = new Bus(settings);
        worker.onerror = () => {};
        worker.on('job', handle, { group: 'bench', retries: 0, concurrency: CONCURRENCY });
        await worker.connected();
        while (worker.stats()[kind === 'dead' ? 'group_dead' : 'group_acks'] < count) await sleep(10);
        await worker.close();
    }

    await work(0); // creates the group
    const bus = new Bus(settings);
    await bus.connected();
    return {
        add(jobs) {
            for (const data of jobs) bus.publish('job', data, { delay });
            return bus.flush();
        },
        work,
    };
}

const open = { bullmq, evbus }[name];
if (!open || !['done', 'dead', 'scheduled'].includes(kind)) {
    throw new Error('use the words evbus|bullmq and done|dead|scheduled');
}

const redis = connect();

async function serverUs() {
    const times = (await redis.info('cpu')).matchAll(/^used_cpu_(?:sys|user):([\d.]+)/gm);
    return [...times].reduce((sum, [, seconds]) => sum + seconds * 1e6, 0);
}

/** @returns {Promise<number>} */
function storedBytes() {
    const script = `local bytes = 0
        for _, key in ipairs(redis.call('KEYS', '*')) do
            bytes = bytes + redis.call('MEMORY', 'USAGE', key, 'SAMPLES', 0)
        end
        return bytes`;
    return redis.eval(script, 0);
}

/** @param {System} system @param {number} count */
async function run(system, count) {
    const bytesBefore = await storedBytes();
    const addStart = await serverUs();
    for (let added = 0; added < count; added += BULK) {
        await system.add(Array.from({ length: BULK }, (_, i) => ({ n: added + i, pad: PAD })));
    }
    const addUs = (await serverUs()) - addStart;
    const bytes = (await storedBytes()) - bytesBefore;

    const workStart = await serverUs();
    if (!delay) await system.work(count);
    const workUs = (await serverUs()) - workStart;
    return `server_us ${(addUs + workUs) / count}\nbytes ${bytes / count}`;
}

await redis.flushall();
const system = await open();
await run(system, 2 * BULK); // loads the scripts, and warms up the compiler
console.log(await run(system, JOBS));
await redis.flushall();
process.exit(0);
