// follow.js - receives events from evbus-gateway in a page, and resumes after expired tokens, restarts and dead
// connections. It has no dependencies: copy it to your site. evbus_browsers(7) shows how to call it.

const TOKEN_PATH = '/bus-token'; // your application's route that signs a token
const GATEWAY_PATH = '/bus'; // where your proxy serves the gateway

const QUIET_MS = 20000; // the gateway's heartbeat comes every 15 seconds
const ANSWER_MS = 25000; // a connection that stays quiet for this much longer is dead
const PROXY_MS = 500; // a proxy that answers for an unreachable gateway ends its stream within this time
const STABLE_MS = 10000; // a connection that lasts this long resets the retry delay
const RETRY_FIRST_MS = 3000;
const RETRY_MAX_MS = 30000;

/** @typedef {{eventId: string, type: string, timestamp: string, data: any}} Envelope */
/**
 * @typedef {object} SocketMessage see "WebSocket" in evbus-gateway(1)
 * @property {string} type
 * @property {string} [pattern]
 * @property {string} [lastEventId]
 * @property {Envelope} [event]
 * @property {string} [error]
 * @property {any} [data]
 */
/**
 * @typedef {object} Options
 * @property {AbortSignal} [signal] stops following
 * @property {(isConnected: boolean) => void} [onConnection] is called when the gateway has answered, and when that
 *     connection has ended
 * @property {() => void} [onLoggedOut] is called whenever the request for a token gets status 401; retries continue
 */
/**
 * @typedef {object} Attempt one connection, as stayConnected() controls it
 * @property {AbortSignal} signal is aborted when the connection must close
 * @property {() => void} retry reports that the connection has ended
 * @property {(ping?: () => void) => void} alive reports an opening or a message; `ping` asks a quiet gateway for another
 * @property {() => void} confirm reports that the gateway has answered, because a proxy can also open a stream
 * @property {() => void} unwatch reports that the connection has no heartbeat, until the next alive()
 */

/**
 * @param {AbortSignal} [signal]
 * @param {() => void} [onLoggedOut]
 * @returns {Promise<string>} empty if the application is unreachable, or the user is logged out
 */
export async function fetchToken(signal, onLoggedOut) {
    const response = await fetch(TOKEN_PATH, { cache: 'no-store', signal }).catch(() => undefined);
    if (response?.status === 401)
        onLoggedOut?.();
    return response?.ok ? response.text().then((token) => token.trim(), () => '') : '';
}

/**
 * JSON.parse(), except that an integer that would print with other digits, such as a 64-bit id, becomes a string.
 * @param {string} json
 */
function parseExactly(json) {
    const stringsAndNumbers = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
    /** @param {string} token */
    const quoteIfRounded = (token) => /^-?\d{16,}$/.test(token) && String(Number(token)) !== token ? `"${token}"` : token;
    return JSON.parse(/\d{16}/.test(json) ? json.replace(stringsAndNumbers, quoteIfRounded) : json);
}

/**
 * The delays differ, so that pages that were disconnected together do not return together.
 * @param {number} failures in a row, before this one
 */
function retryDelay(failures) {
    const longest = Math.min(RETRY_FIRST_MS * 2 ** failures, RETRY_MAX_MS);
    return longest * (1 + 2 * Math.random()) / 3;
}

/**
 * Calls `open` with a new token whenever the previous connection has ended or gone silent.
 * @param {(token: string, attempt: Attempt) => void} open
 * @param {Options} [options]
 */
async function stayConnected(open, { signal: stop, onConnection, onLoggedOut } = {}) {
    let current = new AbortController();
    let failures = 0;
    let isConnected = false;
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    let timer;
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    let stableTimer;

    /** @type {(delayMs: number, action: () => void) => void} replaces the pending action */
    function schedule(delayMs, action) {
        clearTimeout(timer);
        timer = setTimeout(action, delayMs);
    }

    function disconnect() {
        clearTimeout(timer);
        clearTimeout(stableTimer);
        stableTimer = undefined;
        current.abort();
    }

    /** @param {boolean} value */
    function setConnected(value) {
        if (value === isConnected)
            return;
        isConnected = value;
        onConnection?.(value);
    }

    function retry() {
        disconnect();
        schedule(retryDelay(failures++), connect);
        setConnected(false);
    }

    /** @type {Attempt['alive']} */
    function alive(ping) {
        stableTimer ??= setTimeout(() => { failures = 0; }, STABLE_MS);
        // Two steps, because a hidden tab runs timers late: the time to answer starts with the ping.
        schedule(QUIET_MS, () => {
            schedule(ANSWER_MS, retry);
            ping?.();
        });
    }

    function unwatch() {
        clearTimeout(timer);
    }

    async function connect() {
        current = new AbortController();
        const { signal } = current;

        schedule(ANSWER_MS, retry); // the request for a token can hang too
        const token = await fetchToken(signal, onLoggedOut);
        if (signal.aborted)
            return;
        if (!token)
            return retry();

        schedule(QUIET_MS + ANSWER_MS, retry);
        open(token, { signal, retry, alive, unwatch, confirm: () => setConnected(true) });
    }

    if (stop?.aborted)
        return;
    stop?.addEventListener('abort', disconnect);
    await connect();
}

/**
 * Follows a type or pattern on an event stream.
 * @param {string} type
 * @param {(event: Envelope) => void} show receives each event
 * @param {() => void} reload is called when the stream has started, and whenever events may be missing
 * @param {Options & {lastEventId?: string} | string} options `lastEventId` is the position to resume from. A string is
 *     that position.
 * @returns {Promise<void>} does not wait for the connection
 */
export function follow(type, show, reload, options = {}) {
    /** @type {Options & {lastEventId?: string}} */
    const settings = typeof options === 'string' ? { lastEventId: options } : options;
    let lastEventId = settings?.lastEventId ?? '';

    return stayConnected((access_token, { signal, retry, alive, unwatch, confirm }) => {
        const query = new URLSearchParams({ type, access_token, lastEventId, positions: 'yes' });
        const events = new EventSource(`${GATEWAY_PATH}/events?${query}`);
        signal.addEventListener('abort', () => events.close());

        /** @type {(name: string, listener: (message: MessageEvent) => void) => void} */
        const on = (name, listener) => events.addEventListener(name, listener, { signal });

        /** @param {MessageEvent} message */
        function savePosition(message) {
            const isFirst = !lastEventId;
            const isPosition = message.type === 'position';
            if (message.lastEventId || isPosition)
                lastEventId = message.lastEventId;
            alive();
            if (!lastEventId)
                unwatch(); // the heartbeat is then a comment, which EventSource hides
            if (isFirst && (lastEventId || isPosition))
                reload(); // on a bus without history, each connection starts with an empty position
        }

        // On a quiet bus, a resumed stream has no message until the next heartbeat.
        function confirmIfItStaysOpen() {
            const timer = setTimeout(confirm, PROXY_MS);
            signal.addEventListener('abort', () => clearTimeout(timer));
        }

        on('open', () => alive());
        if (lastEventId)
            on('open', confirmIfItStaysOpen);
        on('refused', savePosition); // the stream continues once Redis allows it
        on('position', savePosition);
        on('message', savePosition);
        on('message', ({ data }) => show(parseExactly(data)));
        on('position', confirm);
        on('message', confirm);
        on('gap', reload);
        on('lost', reload); // the page has read too slowly, on a bus without history
        on('error', retry); // EventSource itself would reconnect with the old token
    }, settings ?? {});
}

/**
 * Follows several types or patterns on one WebSocket.
 * @param {string[]} patterns
 * @param {(message: SocketMessage) => void} onMessage receives each message of the gateway, except for `pong`
 * @param {Options & {ids?: Map<string, string>} | Map<string, string>} options `ids` holds each pattern's position,
 *     which is kept up to date. A Map is these positions.
 * @returns {Promise<void>} does not wait for the connection
 */
export function followSocket(patterns, onMessage, options = {}) {
    /** @type {Options & {ids?: Map<string, string>}} */
    const settings = options instanceof Map ? { ids: options } : options;
    const ids = settings.ids ?? new Map();

    return stayConnected((access_token, { signal, retry, alive, confirm }) => {
        const site = location.origin.replace('http', 'ws');
        const socket = new WebSocket(`${site}${GATEWAY_PATH}/ws?${new URLSearchParams({ access_token })}`);
        signal.addEventListener('abort', () => socket.close());

        /** @param {object} message */
        const send = (message) => socket.send(JSON.stringify(message));
        const ping = () => send({ type: 'ping' }); // a page cannot see the protocol's own pings

        socket.addEventListener('open', () => {
            alive(ping);
            for (const pattern of patterns)
                send({ type: 'subscribe', pattern, lastEventId: ids.get(pattern) ?? '' });
        }, { signal });
        socket.addEventListener('message', ({ data }) => {
            const message = parseExactly(data);
            alive(ping);
            confirm();
            if (message.lastEventId)
                ids.set(message.pattern, message.lastEventId);
            if (message.type !== 'pong')
                onMessage(message);
        }, { signal });
        socket.addEventListener('close', retry, { signal });
    }, settings);
}
