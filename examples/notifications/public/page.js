// page.js - the page: a stand-in login, a form, and a feed for each of the user's two event types.
import { follow } from './follow.js';
import { askForLogin, watchConnection, watchRedis } from './notice.js';

/** @typedef {{id: string, timestamp: string, from?: string, text?: string}} Message */
/** @typedef {{id: number, name: string}} User */

const FEED_EVENTS_MAX = 50;
const RETRY_MS = 3000;
const SEND_TIMEOUT_MS = 10000;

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

/** @param {Message} message */
function listItem({ timestamp, from, text }) {
    const time = new Date(timestamp).toLocaleTimeString();
    const item = element('li', element('p', text ?? ''), element('small', from ? `${from}, ${time}` : time));
    item.dataset.timestamp = timestamp;
    return item;
}

/**
 * Asks the application, because a search of the bus's history would read the events of all users.
 * @param {string} type
 * @returns {Promise<Message[]>} oldest first
 */
async function fetchMessages(type) {
    const response = await fetch(`/messages?${new URLSearchParams({ type })}`);
    if (!response.ok)
        throw new Error(`status ${response.status}`);
    return response.json();
}

/**
 * Keeps the latest messages of a type in a section of the page, newest first.
 * @param {string} section its selector
 * @param {string} type
 */
function startFeed(section, type) {
    const list = find(`${section} ol`);
    const status = find(`${section} .status`);
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    let retryTimer;

    /** @param {Message} message */
    function show(message) {
        const id = `${type}-${message.id}`;
        if (document.getElementById(id))
            return; // the loaded messages and the stream can overlap, and the server may publish twice

        const older = [...list.querySelectorAll('li')].find(({ dataset }) => String(dataset.timestamp) <= message.timestamp);
        list.insertBefore(Object.assign(listItem(message), { id }), older ?? null);
        list.children[FEED_EVENTS_MAX]?.remove();
        status.textContent = '';
    }

    async function reload() {
        try {
            (await fetchMessages(type)).forEach(show);
            status.textContent = list.children.length > 0 ? '' : 'Nothing yet.';
        } catch (error) {
            status.textContent = `Cannot load earlier messages (${error}). Retrying…`;
            clearTimeout(retryTimer);
            retryTimer = setTimeout(reload, RETRY_MS);
        }
    }

    reload(); // follow() calls it only once the gateway answers

    // An event from "evbus pub" may have no id, timestamp or sender in its data. Logging in reloads this page, so it
    // needs no signal to stop the stream, as a single-page application does.
    follow(type, ({ eventId, timestamp, data }) => show({ id: eventId, timestamp, ...data }), reload,
        { onConnection: watchConnection(type), onLoggedOut: askForLogin });
}

/** @type {{id: string, to: string, text: string} | undefined} keeps its id for another attempt, so it is stored once */
let unconfirmed;

/** @param {SubmitEvent} event */
async function send(event) {
    event.preventDefault();
    const { to, text, button, result } = /** @type {HTMLFormElement} */ (event.target);
    if (!unconfirmed || unconfirmed.to !== to.value || unconfirmed.text !== text.value)
        unconfirmed = { id: window.crypto.randomUUID(), to: to.value, text: text.value };
    const body = new URLSearchParams(unconfirmed);
    const signal = AbortSignal.timeout(SEND_TIMEOUT_MS);
    const sent = text.value;

    button.disabled = true;
    result.value = 'Sending…';
    try {
        const response = await fetch('/messages', { method: 'POST', body, signal });
        result.value = response.status < 500 ? await response.text() : 'The server could not confirm the message. Try again.';
        if (response.status === 401)
            askForLogin();
        if (response.ok)
            unconfirmed = undefined;
        if (response.ok && text.value === sent) // else the user has begun the next message
            text.value = '';
    } catch {
        result.value = signal.aborted
            ? 'The application has not answered. Try again: the message will not be sent twice.'
            : 'The application is unreachable. Try again.';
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
    find('#logged-out').append(loginButton(user));
    find('form').onsubmit = send;
    find('main').hidden = false;
    startFeed('#own', `user.${user.id}`);
    startFeed('#news', 'news');
    watchRedis();
}
