// gateway.js - requests to the gateway, with the token if it asks for one.
import { byId, say } from './text.js';

const PATIENCE_MS = 10000; // longer than the gateway waits for Redis
export const UNLIMITED = { signal: null }; // options for a search, which lasts as long as Redis answers
const KEY = 'evbus-token';
let asking = null;

export class Refusal extends Error {
    constructor(status, message) {
        super(message);
        this.status = status;
    }
}

export const token = () => sessionStorage.getItem(KEY);

// One dialog, however many requests need it. Ends when there is a token.
export function askForToken(why) {
    asking ??= new Promise((resolve) => {
        const dialog = byId('token');
        const input = dialog.querySelector('input');
        say('token-why', why);
        input.value = '';
        dialog.oncancel = (event) => event.preventDefault();
        dialog.addEventListener('close', () => {
            sessionStorage.setItem(KEY, input.value.replace(/[^\x21-\x7e]/g, ''));
            input.value = '';
            asking = null;
            resolve(undefined);
        }, { once: true });
        dialog.showModal();
    });
    return asking;
}

// A server error without the gateway's message comes from a proxy that has no contact with the gateway.
async function reason(response) {
    const answer = await response.json().catch(() => null);
    if (!answer?.error && response.status >= 500)
        throw new Error(`a proxy responded with status ${response.status}`);
    return answer?.error ?? `the gateway responded with status ${response.status}`;
}

// For JSON.parse(): numbers that JavaScript would round keep their digits, where the browser can do that.
export function exact(key, value, context) {
    const isChanged = typeof value === 'number' && context?.source && String(value) !== context.source;
    const { rawJSON } = /** @type {JSON & { rawJSON?: (text: string) => unknown }} */ (JSON);
    return isChanged && rawJSON ? rawJSON(context.source) : value;
}

// The answer's body. Throws a Refusal, or another error if there is no contact.
export async function ask(path, options = {}, reviver = undefined) {
    const used = token();
    const headers = used ? { Authorization: `Bearer ${used}` } : {};
    const response = await fetch(path, { signal: AbortSignal.timeout(PATIENCE_MS), ...options, headers });
    if (response.ok)
        return JSON.parse(await response.text(), reviver);
    const why = await reason(response);
    if (response.status !== 401)
        throw new Refusal(response.status, why);
    if (token() === used)
        await askForToken(used ? why : 'Ask its operator for one.');
    return ask(path, options, reviver);
}

/** @type {() => Promise<string>} The readiness probe needs no token, and has its figures with status 503 too. */
export async function askMode() {
    const response = await fetch('health/ready', { signal: AbortSignal.timeout(PATIENCE_MS) });
    const { connected, redisEnabled } = (await response.json()).checks.eventBus;
    if (!redisEnabled)
        return 'local-only';
    return connected ? 'connected' : 'degraded';
}

// WebSocket says only that it failed. An event stream, which needs the same rights, says why.
export async function whyNotLive(type) {
    const stop = new AbortController();
    const headers = token() ? { Authorization: `Bearer ${token()}` } : {};
    const path = `events?type=${encodeURIComponent(type)}`;
    setTimeout(() => stop.abort(), PATIENCE_MS);
    const response = await fetch(path, { headers, signal: stop.signal });
    const why = response.ok ? null : await reason(response);
    stop.abort();
    return why;
}
