// status.js - the view Gateway: its Redis connection, rates, backlogs, losses and slow consumers.
import { isLive } from './events.js';
import { outage } from './outage.js';
import { byId, count, draw, duration, make, milliseconds, perSecond, plural, say, settingMs, size, steady } from './text.js';
import { alarming, badge, numeric, patch, stateColumn, table } from './view.js';

const FULL = 0.8; // of a limit: from here on it needs action

let state = null;
let stats = null; // stays null with a token that is limited to some types, or lacks the scope admin
let at = 0; // when the state came, of performance.now()
let heard = 0; // the same, of the clock

export const gatewayMode = () => state?.mode;
export const isAway = () => state?.mode === 'degraded';

// ---- Redis ----

function connected(redis) {
    const latency = redis.latency_ms !== null ? `, latency ${milliseconds(redis.latency_ms)}` : '';
    const before = state.outage;
    const last = before
        ? ` It was unreachable for ${duration(before.lasted_ms)} until ${steady('outage', heard - before.ended_ms_ago)}.` : '';
    const broke = stats.disconnects > (before ? 1 : 0)
        ? ` The connection was lost ${plural(stats.disconnects, 'time')} since the gateway started.` : '';
    const { history } = state.health;
    const lacking = history.state === 'lacking' ? ` The history is unavailable: ${history.reason}.` : '';
    return { what: 'Redis is connected', detail: `${redis.address}${latency}.${last}${broke}${lacking}` };
}

function describe(passed) {
    const { redis } = state.health;
    if (isAway())
        return outage(state, { published: lately(column(0)), unsent: lately(column(4)) }, heard, passed);
    if (state.mode === 'local-only')
        return { what: 'Redis is not configured', detail: 'Events reach only the clients of this gateway.' };
    return state.mode === 'closed' ? { what: 'The gateway is shutting down', detail: '' } : connected(redis);
}

function showLimited() {
    const titles = { degraded: 'Redis is unreachable', 'local-only': 'Redis is not configured',
        closed: 'The gateway is shutting down', unknown: 'The state of Redis is unknown' };
    say('redis-what', titles[state.mode] ?? 'Redis is connected');
    const limit = state.refusal ? '' : "The gateway's health and statistics need a token for all event types.";
    say('redis-detail', isAway() ? 'No events of other services arrive, and searches are incomplete.' : limit);
    byId('redis-next').hidden = true;
    byId('redis').classList.toggle('bad', isAway());
}

// Once a second, too: for the countdown.
export function showRedis() {
    if (state?.limited)
        showLimited();
    if (!stats)
        return;
    const passed = performance.now() - at;
    const { what, loss = '', next = '', detail } = describe(passed);
    const since = steady('mode', heard - state.mode_ms);
    say('redis-what', state.mode === 'local-only' ? what : `${what} since ${since}${loss}`);
    say('redis-next', next);
    say('redis-detail', detail);
    byId('redis-next').hidden = !next;
    byId('redis').classList.toggle('bad', isAway());
}

// ---- rates ----

const SECONDS = 300;
const MEAN = 10; // seconds, for the figures
const WIDTH = 300;
const HEIGHT = 48;
const SLOW_US = 100000;
const samples = [];
const column = (index) => samples.map((sample) => sample[index]);
const sum = (values) => values.reduce((all, value) => all + value, 0);
const lately = (values) => sum(values.slice(-MEAN)) / Math.min(MEAN, values.length || 1);
const latest = (values) => values.at(-1) ?? -1;
const latency = (value) => (value < 0 ? 'unknown' : milliseconds(value / 1000));
const charts = [
    { name: 'Published by clients', now: lately, text: perSecond, least: 10 },
    { name: 'Received from Redis', now: lately, text: perSecond, least: 10 },
    { name: 'Lost', now: lately, text: perSecond, least: 10, isBad: (value) => value > 0 },
    { name: 'Redis latency', now: latest, text: latency, least: 1.25 * SLOW_US, line: SLOW_US,
        isBad: (value) => value > SLOW_US },
];

function makeChart(chart) {
    chart.value = make('strong');
    chart.highest = make('small');
    chart.graph = draw('svg', { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: 'none', 'aria-hidden': true });
    chart.path = draw('path', { class: 'curve' });
    chart.limit = draw('path', { class: 'limit' });
    chart.graph.append(chart.limit, chart.path);
    chart.box = make('div', { className: 'chart' }, make('h2', {}, chart.name), chart.value, chart.graph,
        chart.highest);
    return chart.box;
}

// A value below 0 is unknown, and leaves a gap.
function curve(values, top) {
    let path = '';
    let isDrawing = false;
    values.forEach((value, i) => {
        const x = WIDTH - values.length + i + 1;
        const y = (HEIGHT - 1 - (value / top) * (HEIGHT - 2)).toFixed(1);
        path += value < 0 ? '' : `${isDrawing ? 'L' : 'M'}${x} ${y}`;
        isDrawing = value >= 0;
    });
    return path;
}

function showChart(chart, index) {
    const values = column(index);
    const highest = Math.max(...values, 0);
    const top = Math.max(highest, chart.least);
    const now = chart.now(values);
    chart.value.textContent = chart.text(now);
    chart.path.setAttribute('d', curve(values, top));
    if (chart.line) {
        const y = HEIGHT - 1 - (chart.line / top) * (HEIGHT - 2);
        chart.limit.setAttribute('d', `M0 ${y}H${WIDTH}`);
    }
    const range = values.some((value) => value >= 0) ? `Peak ${chart.text(highest)}` : 'Not measured yet';
    chart.highest.textContent = `${range}${chart.line ? '; line: 100 ms' : ' in 5 min'}`;
    chart.box.classList.toggle('bad', Boolean(chart.isBad?.(now)));
}

function showRates() {
    samples.push(...state.samples);
    samples.splice(0, samples.length - SECONDS);
    if (!charts[0].box)
        byId('rates').append(...charts.map(makeChart));
    charts.forEach(showChart);
}

// ---- what waits ----

// The unit of a limit is that of the value.
function bar(name, value, limit, unit) {
    const share = limit > 0 ? Math.min(1, value / limit) : 0;
    const fill = make('span');
    fill.style.width = `${100 * share}%`;
    fill.hidden = value === 0;
    const isFull = share >= FULL;
    const amount = unit ? `${count(value)} of ${count(limit)} ${unit}` : `${size(value)} of ${size(limit)}`;
    const figures = `${amount}${isFull ? ` – ${share < 1 ? 'nearly ' : ''}full` : ''}`;
    return make('div', { className: isFull ? 'bar bad' : 'bar' }, make('span', {}, name), make('span', {}, figures),
        make('div', { ariaHidden: 'true' }, fill));
}

function showWaiting() {
    const { outbox } = state.health;
    const { queue, clients } = state;
    byId('bars').replaceChildren(
        bar('Outbox', outbox.events, outbox.limit, 'events'),
        bar('Outbox memory', outbox.bytes, outbox.bytes_limit),
        bar('Gateway queue', queue.events, queue.limit, 'events'),
        bar('Largest client backlog', clients.fullest, clients.limit, 'messages'),
    );
}

// ---- what was lost ----

// The gateway reads its settings when it starts.
const raise = (name, now) => `${isAway() ? 'restore Redis first; then, ' : ''}for longer outages, raise ${name} ` +
    `(now ${now}) and restart the gateway`;
const outboxLimit = () => (state.outbox.reached === 'outbox.bytes'
    ? raise('outbox.bytes', size(state.health.outbox.bytes_limit))
    : raise('outbox.events', count(state.health.outbox.limit)));

/** @type {[key: string, name: string, advice: any, unit?: string][]} */
const losses = [
    ['evicted', 'Outbox full', outboxLimit],
    ['expired', 'Expired in the outbox', () => (settingMs(state.outbox.age) ? raise('outbox.age', state.outbox.age)
        : 'their time to live has ended')],
    ['dropped_away', 'Not buffered during an outage', 'because of outbox.full=off'],
    ['failed_redis', 'Rejected by Redis', 'see the log of the gateway'],
    ['unknown', 'In flight at a disconnect', 'Redis may or may not have these events'],
    ['batched_dropped', 'Batch not published', 'see the log of the gateway'],
    ['dropped', 'Subscription backlog full', 'see "Slow consumers"'],
    ['messages_lost', 'Dropped for slow clients', 'including this page, at high event rates', 'message'],
    ['gaps', 'Gaps', 'periods in which events may have been missed', 'gap'],
];

function showLost() {
    const values = { ...stats, messages_lost: stats.gateway.messages_lost };
    const found = losses.filter(([key]) => values[key] > 0);
    const recent = sum(column(2));
    const start = `since the gateway started ${duration(stats.uptime_ms)} ago`;
    const all = found.length ? `Total ${start}:` : `None ${start}.`;
    say('lost-what', found.length ? `${plural(recent, 'event')} in the last 5 minutes. ${all}` : all);
    byId('lost').classList.toggle('bad', recent > 0);
    byId('losses').replaceChildren(...found.flatMap(([key, name, advice, unit = 'event']) =>
        [make('dt', {}, `${name}: ${plural(values[key], unit)}`), make('dd', {}, advice.call?.() ?? advice)]));
}

// ---- who is slow ----

const wayToRedis = { live: 'live', pending: 'pending', refused: 'denied', local: 'not needed' };

/** @type {import('./view.js').Column[]} */
const subscriptionColumns = [
    ['Pattern', (one) => one.pattern],
    stateColumn((one) => [one.slow || one.redis === 'refused'
        ? badge('bad', one.slow ? 'Slow' : 'Denied') : badge('good', 'OK')]),
    numeric('Backlog', (one) => one.queued),
    numeric('Dropped', (one) => one.dropped, alarming),
    numeric('Delivered', (one) => one.delivered),
    ['Redis', (one) => wayToRedis[one.redis] ?? one.redis],
];

/** @type {import('./view.js').Column[]} */
const clientColumns = [
    ['Slow client', (one) => one.address.replace('::ffff:', '')],
    ['Subscription', (one) => (one.subscriptions > 1
        ? `${one.pattern} and ${one.subscriptions - 1} more` : one.pattern || '–')],
    numeric('Backlog', (one) => one.waiting),
    numeric('Stalled for', (one) => one.silent_ms, duration),
];

const worstFirst = (a, b) => b.dropped - a.dropped || b.queued - a.queued || a.pattern.localeCompare(b.pattern);

export function showSlow() {
    if (!stats)
        return;
    const all = stats.per_subscription.filter((one) => !one.pattern.startsWith('evbus.')).sort(worstFirst);
    const slow = all.filter((one) => one.slow).length;
    const { clients } = state;
    const parts = [[clients.slow, 'client'], [slow, 'subscription']].filter(([number]) => number > 0)
        .map(([number, name]) => plural(number, name));
    const isAlone = stats.gateway.clients <= (isLive() ? 1 : 0);
    const fine = isAlone ? 'No client is connected except this page.' : 'All clients and subscriptions keep up.';
    say('slow-what', parts.length ? `Slow: ${parts.join(' and ')}.` : fine);
    byId('slow').classList.toggle('bad', parts.length > 0);
    patch('clients', table(clients.list, { name: 'clients', key: (one) => clients.list.indexOf(one), columns: clientColumns }));
    patch('subscriptions', table(all, { name: 'subscriptions', key: (one) => one.pattern, columns: subscriptionColumns }));
    say('subscriptions-more', all.length ? `This gateway has ${plural(all.length, 'subscription')} for its clients.` : '');
}

// ---- all ----

export function show(newState, newStats) {
    state = newState;
    stats = newStats;
    at = performance.now();
    heard = Date.now();
    byId('figures').hidden = !stats;
    showRedis();
    if (!stats)
        return;
    say('gateway', `Node ${stats.node}, version ${stats.version}, uptime ${duration(stats.uptime_ms)}`);
    showRates();
    showWaiting();
    showLost();
}
