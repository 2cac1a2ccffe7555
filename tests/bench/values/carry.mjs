// carry.mjs evbus|peer SAMPLE: see README.md.
import { deepStrictEqual } from 'node:assert';
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { Bus } from 'evbus';

const [side, sample] = process.argv.slice(2);
const isBytes = basename(sample).startsWith('bytes');
const value = isBytes ? readFileSync(sample) : JSON.parse(readFileSync(sample, 'utf8'));

/** @param {() => unknown} carry */
async function report(carry) {
    deepStrictEqual(await carry(), value);
    const start = process.cpuUsage();
    let [count, us] = [0, 0];
    for (; us < 300_000; count += 10) {
        for (let i = 0; i < 10; i++) await carry();
        const { user, system } = process.cpuUsage(start);
        us = user + system;
    }
    console.log('cpu_ns', (us * 1000) / count);
}

function throughJson() {
    const text = Buffer.from(JSON.stringify(isBytes ? value.toString('base64') : value));
    const parsed = JSON.parse(text.toString());
    return isBytes ? Buffer.from(parsed, 'base64') : parsed;
}

if (side === 'peer') {
    await report(throughJson);
} else {
    await using bus = new Bus({ 'bus.mode': 'local-only' });
    let arrival = Promise.withResolvers();
    bus.on('sample', (event) => arrival.resolve(event.data));
    await report(() => {
        arrival = Promise.withResolvers();
        bus.publish('sample', value);
        return arrival.promise;
    });
}
