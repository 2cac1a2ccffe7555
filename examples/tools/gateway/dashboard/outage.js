// outage.js - what the banner says while Redis is away: what to do, what waits, what is lost.
import { count, duration, perSecond, plural, settingMs, size, steady } from './text.js';

// Codes of the library for a server that answers, but not as it should.
const REFUSALS = [-10, -11, -12, -13, -17];

function remedy({ address, last_error: error, error_code: code }) {
    const reason = (error ?? 'no answer').replace(/^\w+ connection: |\.$/g, '').replace(`${address}: `, '');
    return REFUSALS.includes(code) ? `${address} rejects the gateway: ${reason}.`
        : `Start Redis at ${address}, or check the network (${reason}).`;
}

function nextAttempt(redis, passed) {
    if (redis.state === 'off')
        return 'The gateway has given up (reconnect.max.retries): restart it.';
    const wait = Math.ceil(((redis.retry_in_ms ?? 0) - passed) / 1000);
    return `The gateway reconnects automatically; ${wait > 0 ? `next attempt in ${wait} s` : 'connecting now'}.`;
}

// The limit that is reached first if as many events are published as now, and in how long.
function firstLimit({ events, limit, bytes, bytes_limit: bytesLimit }, { age, waiting_ms: waiting }, rate) {
    const perEvent = bytes / events;
    /** @type {[string, number][]} */
    const limits = [
        ['outbox.age', (settingMs(age) || Infinity) - waiting],
        ['outbox.events', (1000 * (limit - events)) / rate],
        ['outbox.bytes', (1000 * (bytesLimit - bytes)) / perEvent / rate],
    ];
    return limits.sort((a, b) => a[1] - b[1])[0];
}

const whenFull = {
    keep: 'new events reach only local subscribers, and their publishers get an error',
    'drop-oldest': 'for each new event, the oldest one is lost',
    'drop-newest': 'each new event is lost',
    reject: 'new events are rejected with an error',
};

// Of the limit that is reached, or ''. In bytes, that is when one more event has no room.
function fullness({ events, limit, bytes, bytes_limit: bytesLimit }) {
    if (events >= limit)
        return `${count(events)} of ${count(limit)}`;
    return events > 0 && bytes + bytes / events > bytesLimit ? `${size(bytes)} of ${size(bytesLimit)}` : '';
}

function outboxText(outbox, past, rate) {
    const { full, age, lost } = past;
    const { events, limit } = outbox;
    const amount = fullness(outbox);
    if (full === 'off')
        return 'Events are not buffered (outbox.full=off).';
    if (amount)
        return `The outbox is full (${amount}): ${whenFull[full]}.`;
    if (lost && settingMs(age))
        return `Events that wait longer than ${age} are lost (outbox.age).`;
    if (!events)
        return 'The outbox is empty.';
    const [name, left] = firstLimit(outbox, past, rate);
    const holds = `The outbox holds ${plural(events, 'event')} of at most ${count(limit)}.`;
    if (!Number.isFinite(left))
        return holds;
    const end = name === 'outbox.age' ? `The oldest expires in ${duration(left)} (outbox.age=${age}).`
        : `At the current rate, it is full in ${duration(left)} (${name}).`;
    return `${holds} ${end}`;
}

function hopeText({ events }, isOff) {
    const waiting = events === 1 ? 'buffered event' : `${count(events)} buffered events`;
    if (events === 0)
        return '';
    return isOff ? ` A restart of the gateway loses the ${waiting}.` : ` The ${waiting} ${events === 1 ? 'is' : 'are'} ` +
        `sent when Redis is back; a restart of the gateway loses ${events === 1 ? 'it' : 'them'}.`;
}

function lossNow(outbox, { lost, full }, rate) {
    if (lost > 0 && (outbox.events > 0 || rate > 0))
        return '. Events are being lost now.';
    return full === 'reject' && fullness(outbox) ? '. New events are being rejected.' : '';
}

// `rates` are per second; `passed`: milliseconds since the state was heard.
export function outage({ health: { redis, outbox }, outbox: past }, rates, heard, passed) {
    const lost = past.lost ? ` Lost: ${plural(past.lost, 'event')} since ${steady('loss', heard - past.lost_ms)}, ` +
        `${perSecond(rates.unsent)}.` : '';
    return { what: 'Redis is unreachable', loss: lossNow(outbox, past, rates.unsent),
        next: `${remedy(redis)} ${nextAttempt(redis, passed)}`,
        detail: `${outboxText(outbox, past, rates.published)}${lost}${hopeText(outbox, redis.state === 'off')}` };
}
