// page.js - the page: a stand-in login, a form, and a feed for each of the user's two event types.
import { fetchToken, follow } from './follow.js';

/** @typedef {import('./follow.js').Envelope} Envelope */
/** @typedef {{id: number, name: string}} User */

const FEED_EVENTS_MAX = 50;
const RETRY_MS = 3000;

/** @param {string} selector */
const find = (selector) => /** @type {HTMLElement} */ (document.querySelector(selector));

/**
 * Strings become text nodes, so a message cannot inject markup.
 * @param {string} tag
 * @param {(string | Node)[]} children
 */
function element(tag, ...children) {
    const node = document.createElement(tag);
    node.append(...children);
    return node;
}

/** @param {Envelope} event */
function listItem({ data, timestamp }) {
    const time = new Date(timestamp).toLocaleTimeString();
    const item = element('li', element('p', data.text), element('small', `${data.from}, ${time}`));
    item.dataset.timestamp = timestamp;
    return item;
}

/**
 * @param {string} type
 * @returns {Promise<Envelope[]>} oldest first
 */
async function fetchHistory(type) {
    const query = new URLSearchParams({ type, limit: String(FEED_EVENTS_MAX), source: 'redis' });
    const headers = { Authorization: `Bearer ${await fetchToken()}` };
    const response = await fetch(`/bus/api/events/history?${query}`, { headers });
    if (!response.ok)
        throw new Error(`status ${response.status}`);
    return (await response.json()).events.reverse();
}

/**
 * Keeps the latest events of a type in a section of the page, newest first.
 * @param {string} section its selector
 * @param {string} type
 */
function startFeed(section, type) {
    const list = find(`${section} ol`);
    const status = find(`${section} .status`);

    /** @param {Envelope} event */
    function show(event) {
        const id = `${type}-${event.eventId}`;
        if (document.getElementById(id))
            return; // the history and the stream can overlap

        const older = [...list.querySelectorAll('li')].find(({ dataset }) => String(dataset.timestamp) <= event.timestamp);
        list.insertBefore(Object.assign(listItem(event), { id }), older ?? null);
        list.children[FEED_EVENTS_MAX]?.remove();
        status.textContent = '';
    }

    async function reload() {
        try {
            (await fetchHistory(type)).forEach(show);
            status.textContent = list.children.length > 0 ? '' : 'Nothing yet.';
        } catch (error) {
            status.textContent = `Cannot load earlier messages (${error}). Retrying…`;
            setTimeout(reload, RETRY_MS);
        }
    }

    follow(type, show, reload);
}

/** @param {SubmitEvent} event */
async function send(event) {
    event.preventDefault();
    const { to, text, button, result } = /** @type {HTMLFormElement} */ (event.target);
    const body = new URLSearchParams({ to: to.value, text: text.value });

    button.disabled = true;
    try {
        const response = await fetch('/messages', { method: 'POST', body });
        result.value = response.status < 500 ? await response.text() : 'The server could not confirm the message.';
        if (response.ok)
            text.value = '';
    } catch {
        result.value = 'The application is unreachable. Try again.';
    }
    button.disabled = false;
}

// All tabs share the cookie, so a login reloads the others too.
const logins = new BroadcastChannel('logins');
logins.onmessage = () => location.reload();

/** @param {User} user */
function loginButton({ id, name }) {
    const button = element('button', `Log in as ${name}`);
    button.onclick = () => {
        document.cookie = `example_user=${id}; SameSite=Strict`;
        logins.postMessage(id);
        location.reload();
    };
    return button;
}

/** @type {{user?: User, users: User[]}} */
const { user, users } = await (await fetch('/session')).json();
find('nav').append(...users.filter(({ id }) => id !== user?.id).map(loginButton));
if (user) {
    document.title = find('h1').textContent = `Notifications for ${user.name}`;
    find('select').append(...users.map(({ id, name }) => new Option(name, String(id))));
    find('form').onsubmit = send;
    find('main').hidden = false;
    startFeed('#own', `user.${user.id}`);
    startFeed('#news', 'news');
}
