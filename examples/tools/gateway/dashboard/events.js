// events.js - the view Events: live events and the history.
import { ask, exact, token, UNLIMITED, whyNotLive } from './gateway.js';
import { publish } from './publish.js';
import { byId, make, plural, publicationOf, publicationText, readTime, say, time } from './text.js';
import { link } from './view.js';

const SHOWN = 100;
const KEPT = 1000; // for the filter by text
const KEPT_LENGTH = 16 * 1024 * 1024; // characters
const SHOW_EVERY_MS = 250;
const AGAIN_MS = 2000;
const PING_MS = 15000; // also the time for an answer

const correlationOf = (event) => String(event.correlationId ?? event.eventId ?? '');
const shorten = (id) => (id.length > 16 ? `…${id.slice(-12)}` : id);

// ---- one event ----

// The key of the data depends on wire.data.
export function dataText(event) {
    const key = ['data', 'payload', 'metadata'].find((name) => name in event);
    if ('dataBase64' in event)
        return `binary data: ${event.dataBase64}`;
    return key ? JSON.stringify(event[key]) : 'no data';
}

function dataOf(event, ...more) {
    const details = make('details', {}, make('summary', {}, dataText(event).slice(0, 300)));
    details.addEventListener('toggle',
        () => details.append(make('pre', {}, JSON.stringify(event, null, 2)), ...more), { once: true });
    return details;
}

// One Tab stop a row: the keyboard finds the second button in the details.
/** @type {(event: any, bounds: import('./text.js').Bounds) => Element} */
function eventRow(event, bounds) {
    const id = correlationOf(event);
    const onclick = () => { location.hash = link('trace', '', { id }).hash; };
    const wayButton = (text, tabIndex) =>
        make('button', { type: 'button', title: id, tabIndex, onclick }, text);
    const way = wayButton(shorten(id), -1);
    way.setAttribute('aria-label', `Show the trace of ${id}`);
    return make('li', {}, make('time', {}, publicationText(event, bounds)), make('strong', {}, String(event.type)),
        make('span', {}, String(event.source ?? '')), way, dataOf(event, wayButton('Show trace', 0)));
}

// ---- live ----

// The last `fresh` of the events `seen` are not in the list yet. A string among them describes an interruption.
const nothing = () => ({ seen: [], length: 0, fresh: 0, lost: 0, gap: '', isSubscribed: false });
const live = { ...nothing(), socket: null, type: '>', text: '', isPaused: false, state: '',
    watch: 0, isPinged: false, heardAt: 0, clockOffset: 0 };

/** @type {WeakMap<object, number>} When each event arrived, by the gateway's clock. */
const arrivals = new WeakMap();

export const isLive = () => live.socket?.readyState === WebSocket.OPEN;

/** @type {(entry: object | string) => boolean} */
const isEvent = (entry) => typeof entry !== 'string';

/** @type {(entry: any) => Element} */
const liveRow = (entry) => (isEvent(entry) ? eventRow(entry, { arrivedAt: arrivals.get(entry) })
    : make('li', { className: 'gap' }, entry));

/** @type {(event: object) => boolean} The text may be a part of the JSON, or of a string before it was escaped. */
function hasText(event) {
    if (!live.text)
        return true;
    const json = JSON.stringify(event).toLowerCase();
    return json.includes(live.text) || json.includes(JSON.stringify(live.text).slice(1, -1));
}

// The list stands still for as long: a moving row is hard to click.
const isInUse = () => byId('live-events').matches(
    matchMedia('(hover: hover)').matches ? ':hover, :focus-within' : ':focus-within');

function showLive() {
    const isHeld = live.isPaused || isInUse();
    const list = byId('live-events');
    const found = live.seen.slice(live.seen.length - live.fresh).filter((entry) => !isEvent(entry) || hasText(entry));
    if (!isHeld && live.fresh) {
        list.prepend(...found.slice(-SHOWN).reverse().map(liveRow));
        while (list.children.length > SHOWN)
            list.lastChild.remove();
        list.scrollTop = 0;
        live.fresh = 0;
    }
    const reason = live.isPaused ? 'Paused' : 'Paused until you leave the list';
    const held = isHeld ? `${reason}: ${plural(found.filter(isEvent).length, 'new event')}.` : '';
    const lost = live.lost ? `${plural(live.lost, 'event')} dropped: this page could not keep up.` : '';
    say('live-what', live.state);
    say('live-more', [held, lost, live.gap].filter(Boolean).join(' '));
}

function showLiveAnew() {
    live.fresh = live.seen.length;
    byId('live-events').replaceChildren();
    showLive();
}

function keep(event, length) {
    live.seen.push(event);
    live.length += length;
    live.fresh++;
    if (live.seen.length > 2 * KEPT || live.length > KEPT_LENGTH) {
        live.seen = live.seen.slice(live.seen.length / 2);
        live.length /= 2;
        live.fresh = Math.min(live.fresh, live.seen.length);
    }
}

/** @type {(cause: string) => void} Marks the place in the list, once for each interruption. */
function interrupt(cause) {
    if (live.isSubscribed)
        keep(`${cause} at ${time(live.heardAt)}: events may be missing here. Search the history for them.`, 0);
    live.isSubscribed = false;
}

const messages = {
    subscribed: ({ pattern }) => {
        live.isSubscribed = true;
        live.state = `New events of ${pattern} appear here, newest first. Click the list to scroll it.`;
    },
    event: ({ pattern, event }, length) => {
        arrivals.set(event, Date.now() + live.clockOffset);
        if (pattern === live.type)
            keep(event, length);
    },
    pong: ({ timestamp }) => { live.clockOffset = Date.parse(timestamp) - Date.now(); },
    lost: ({ data }) => { live.lost += data.count; },
    gap: ({ data }) => { live.gap = `Events may be missing: ${data.reason ?? data.cause}.`; },
    error: ({ error }) => {
        interrupt('Denied');
        live.state = `Denied: ${error}.`;
    },
};

const tell = (type, pattern) => isLive() && live.socket.send(JSON.stringify({ type, pattern }));

/** @type {(wasOpen: boolean) => Promise<void>} A silent socket can take minutes to close, so this does not wait for it. */
async function reconnect(wasOpen) {
    Object.assign(live.socket, { onopen: null, onmessage: null, onclose: null }).close();
    clearTimeout(live.watch);
    interrupt('Disconnected');
    live.state = 'Disconnected. Missed events are in the history.';
    const why = wasOpen ? null : await whyNotLive(live.type).catch(() => null);
    if (why)
        live.state = `Denied: ${why}.`;
    setTimeout(connect, AGAIN_MS);
}

// A page cannot see the gateway's own pings. Periods are counted, not timed, because a hidden tab's timers run late.
function watch() {
    if (live.isPinged) {
        reconnect(true);
        return;
    }
    live.isPinged = true;
    tell('ping');
    live.watch = setTimeout(watch, PING_MS);
}

function connect() {
    const query = token() ? `?access_token=${encodeURIComponent(token())}` : '';
    let wasOpen = false;
    live.socket = new WebSocket(new URL(`ws${query}`, location.href).href.replace(/^http/, 'ws'));
    live.socket.onopen = () => {
        wasOpen = true;
        tell('ping');
        tell('subscribe', live.type);
    };
    live.socket.onmessage = ({ data }) => {
        const message = JSON.parse(data, exact);
        live.isPinged = false;
        live.heardAt = Date.now();
        messages[message.type]?.(message, data.length);
    };
    live.socket.onclose = () => reconnect(wasOpen);
    live.isPinged = false;
    watch();
}

function filterLive(form) {
    const type = form.elements.type.value.trim();
    live.text = form.elements.text.value.trim().toLowerCase();
    if (type !== live.type) {
        tell('unsubscribe', live.type);
        Object.assign(live, { ...nothing(), type, state: 'Subscribing …' });
        tell('subscribe', type);
    }
    showLiveAnew();
}

function pause() {
    live.isPaused = !live.isPaused;
    say('pause', live.isPaused ? 'Resume' : 'Pause');
    showLive();
}

// ---- history ----

async function find(parameters) {
    const query = new URLSearchParams(Object.entries({ ...parameters, order: 'position' }).filter(([, value]) => value));
    const { events, metadata } = await ask(`api/events/history?${query}`, UNLIMITED, exact);
    return { events: events.filter(Boolean), metadata };
}

let past = null; // what was searched last, and found
const idOf = (event) => `${event.eventId} ${event.position}`; // an id can be published again
const momentOf = (event) => event.position ?? event.timestamp;

export function reachText({ redisAvailable, memorySince }) {
    if (redisAvailable)
        return '';
    const reach = memorySince ? `, back to ${time(memorySince)}` : '; it has none';
    return `Without Redis, only events in this gateway's memory can be found${reach}. `;
}

/** @type {(search: any) => import('./text.js').Bounds} */
const boundsOf = ({ metadata }) => ({ foundAt: Date.parse(metadata.timestamp) });

/** @param {{ events: any[], metadata?: any, hasMore?: boolean }} search as findMore() has filled it in */
function showPast({ events, metadata, hasMore }) {
    const moments = events.map((event) => publicationOf(event, boundsOf({ metadata })).at).filter(Boolean);
    const span = moments.length ? `, ${time(moments.at(-1))} to ${time(moments[0])}` : '';
    const found = events.length ? `${plural(events.length, 'event')}${span}.` : 'No events found.';
    const warning = metadata.warning ? ` ${metadata.warning}.` : '';
    say('history-what', `${reachText(metadata)}${found}${hasMore ? ' There are older events.' : ''}${warning}`);
    byId('history-head').hidden = events.length === 0;
    byId('older').hidden = !hasMore;
}

// The answer has those again that are as old as the last one, and one more than is shown: are there more?
async function findMore(search) {
    const until = search.events.length ? momentOf(search.events.at(-1)) : '';
    const again = search.events.filter((event) => momentOf(event) === until).length;
    const { events, metadata } = await find({ ...search.parameters, until, limit: SHOWN + 1 + again });
    const known = new Set(search.events.map(idOf));
    const found = events.filter((event) => !known.has(idOf(event)));
    const fresh = found.slice(0, SHOWN);
    Object.assign(search, { events: [...search.events, ...fresh], metadata,
        hasMore: found.length > SHOWN || metadata.truncated });
    return fresh;
}

async function search(form) {
    const { type, since, correlation } = form.elements;
    const mine = { events: [], parameters: { eventType: type.value.trim(), since: readTime(since.value.trim()),
        correlationId: correlation.value.trim() } };
    past = mine;
    say('history-what', 'Searching …');
    say('older-what', '');
    const found = await findMore(mine).catch((error) => error);
    if (mine !== past)
        return;
    const isFound = Array.isArray(found);
    byId('history-events').replaceChildren(...(isFound ? found.map((event) => eventRow(event, boundsOf(mine))) : []));
    byId('history-head').hidden = byId('older').hidden = true;
    if (isFound)
        showPast(mine);
    byId('history').scrollIntoView();
    if (!isFound)
        throw found;
}

async function showOlder() {
    const mine = past;
    byId('older').disabled = true;
    const rows = (await findMore(mine).finally(() => { byId('older').disabled = false; }))
        .map((event) => eventRow(event, boundsOf(mine)));
    if (mine !== past)
        return;
    byId('history-events').append(...rows);
    showPast(mine);
    rows[0]?.querySelector('summary').focus();
}

// ---- all ----

async function attempt(answer, act) {
    byId(answer).classList.remove('error');
    try {
        await act();
    } catch (error) {
        say(answer, `Failed: ${error.message}`);
        byId(answer).classList.add('error');
    }
}

const onSubmit = (id, answer, act) => byId(id).addEventListener('submit', (event) => {
    event.preventDefault();
    attempt(answer, () => act(event.target));
});

function start() {
    onSubmit('live-filter', 'live-what', filterLive);
    onSubmit('search', 'history-what', search);
    onSubmit('event', 'publish-what', publish);
    byId('event').querySelector('button').onclick = (event) => event.detail <= 1; // a double click publishes once
    byId('pause').addEventListener('click', pause);
    byId('older').addEventListener('click', () => attempt('older-what', showOlder));
    setInterval(showLive, SHOW_EVERY_MS);
    connect();
}

let linkedType; // of the last link to this view

// The gateway subscribes for this page only once the view has been opened.
export function showEvents({ type }) {
    if (type && type !== linkedType) {
        byId('live-filter').elements.type.value = byId('search').elements.type.value = type;
        filterLive(byId('live-filter'));
    }
    linkedType = type;
    if (!live.socket)
        start();
}
