// server.js - the application. It serves the page, signs a token for each user, and stores and publishes their messages.
import { randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { createServer, get } from 'node:http';
import { pipeline } from 'node:stream';
import { text as readBody } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import jwt from 'jsonwebtoken';

/** @typedef {import('node:http').IncomingMessage} Request */
/** @typedef {import('node:http').ServerResponse} Response */
/** @typedef {{id: number, name: string}} User */
/** @typedef {{id: string, timestamp: string, from: string, text: string}} Message */
/** @typedef {(request: Request, response: Response) => void | Promise<void>} Route */
/** @typedef {(request: Request, response: Response, user: User) => void | Promise<void>} UserRoute */

const { GATEWAY_URL = '', SIGNING_KEY = '', PUBLISH_TOKEN = '', PORT = '3000', TOKEN_SECONDS = '300' } = process.env;
const BODY_BYTES_MAX = 4096;
const STORED_MESSAGES_MAX = 50;
const PUBLISH_TIMEOUT_MS = 15000; // longer than the gateway waits for Redis
const RETRY_MS = 2000;
const USERS = [{ id: 1, name: 'Alice' }, { id: 2, name: 'Bob' }];

/** @type {Map<string, Message[]>} the latest messages of each type, oldest first; a stand-in for your database */
const stored = new Map();

/**
 * THIS LOGIN IS A STAND-IN: it trusts a cookie that anyone can set. Look up your own session here.
 * @param {Request} request
 */
function loggedInUser(request) {
    const cookies = request.headers.cookie?.split('; ') ?? [];
    return USERS.find(({ id }) => cookies.includes(`example_user=${id}`));
}

/**
 * The type comes from the id, because a user with the name "*" would read everybody's events.
 * @param {User} user
 */
const typeOf = (user) => `user.${user.id}`;

/** @param {User} user */
const readableTypes = (user) => [typeOf(user), 'news'];

/** @type {(response: Response, status: number, body: string, type?: string) => void} */
function respond(response, status, body, type = 'text/plain') {
    response.writeHead(status, { 'Content-Type': `${type}; charset=utf-8`, 'Cache-Control': 'no-store' }).end(body);
}

/** @type {UserRoute} */
function signToken(request, response, user) {
    const claims = { types: readableTypes(user) };
    respond(response, 200, jwt.sign(claims, SIGNING_KEY, { algorithm: 'HS256', expiresIn: Number(TOKEN_SECONDS) }));
}

/** @type {(type: string, message: Message) => Promise<void>} */
async function publish(type, message) {
    const query = new URLSearchParams({ confirm: 'yes', eventId: message.id });
    const response = await fetch(`${GATEWAY_URL}/api/events/publish?${query}`, {
        method: 'POST',
        headers: { Authorization: `Bearer ${PUBLISH_TOKEN}` },
        body: JSON.stringify({ type, payload: message }),
        signal: AbortSignal.timeout(PUBLISH_TIMEOUT_MS),
    });
    const { error } = await response.json();
    if (!response.ok)
        throw new Error(`status ${response.status}: ${error}`);
}

/**
 * Gives up only when the message is no longer stored. With a database, mark each message once it is confirmed, and call
 * this for the unmarked ones when the application starts.
 * @type {(type: string, message: Message) => Promise<void>}
 */
async function publishUntilConfirmed(type, message) {
    while (stored.get(type)?.includes(message)) {
        try {
            return await publish(type, message);
        } catch (error) {
            console.error(`The gateway has not confirmed message ${message.id} (${error}). Retrying.`);
        }
        await sleep(RETRY_MS);
    }
}

/** @type {UserRoute} */
async function sendMessage(request, response, user) {
    if (Number(request.headers['content-length'] ?? Infinity) > BODY_BYTES_MAX)
        return respond(response, 413, `A message needs a Content-Length of at most ${BODY_BYTES_MAX} bytes.`);

    const form = new URLSearchParams(await readBody(request));
    const recipient = USERS.find(({ id }) => String(id) === form.get('to'));
    const text = form.get('text')?.trim();
    if (!text || (!recipient && form.get('to') !== 'all'))
        return respond(response, 400, 'Choose a recipient and enter a message.');
    const chosenId = form.get('id') ?? randomUUID();
    if (!/^[\w-]{1,64}$/.test(chosenId))
        return respond(response, 400, 'An id may have at most 64 letters, digits and hyphens.');

    // A page that got no response sends the same id again. The prefix keeps one user from taking another's ids.
    const id = `${user.id}-${chosenId}`;
    const type = recipient ? typeOf(recipient) : 'news';
    const earlier = stored.get(type) ?? [];
    if (!earlier.some((message) => message.id === id)) {
        // Store first: a page that connects just after the event must find the message when it loads its state.
        const message = { id, timestamp: new Date().toISOString(), from: user.name, text };
        stored.set(type, [...earlier, message].slice(-STORED_MESSAGES_MAX));
        publishUntilConfirmed(type, message);
    }
    respond(response, 201, `Sent to ${recipient?.name ?? 'everybody'}.`);
}

/** @type {UserRoute} */
function listMessages(request, response, user) {
    const type = new URLSearchParams(request.url?.split('?')[1]).get('type') ?? '';
    if (!readableTypes(user).includes(type))
        return respond(response, 403, 'You may not read this type.');
    respond(response, 200, JSON.stringify(stored.get(type) ?? []), 'application/json');
}

/** @type {Route} */
function describeSession(request, response) {
    respond(response, 200, JSON.stringify({ user: loggedInUser(request), users: USERS }), 'application/json');
}

/**
 * Lets the example run without a proxy. In production, nginx passes /bus/ to the gateway.
 * @type {Route}
 */
function forwardToGateway(request, response) {
    const upstream = get(GATEWAY_URL + request.url?.slice('/bus'.length), { headers: request.headers }, (answer) => {
        response.writeHead(answer.statusCode ?? 502, answer.headers);
        pipeline(answer, response, () => upstream.destroy());
    });
    upstream.on('error', () => response.destroy());
}

/** @type {(route: UserRoute) => Route} */
const withLogin = (route) => (request, response) => {
    const user = loggedInUser(request);
    return user ? route(request, response, user) : respond(response, 401, 'Log in first.');
};

/** @type {(name: string, type: string) => Route} */
const file = (name, type) => async (request, response) =>
    respond(response, 200, await readFile(new URL(`public/${name}`, import.meta.url), 'utf8'), type);

/** @type {Record<string, Route | undefined>} */
const routes = {
    'GET /': file('index.html', 'text/html'),
    'GET /style.css': file('style.css', 'text/css'),
    'GET /page.js': file('page.js', 'text/javascript'),
    'GET /notice.js': file('notice.js', 'text/javascript'),
    'GET /follow.js': file('follow.js', 'text/javascript'),
    'GET /session': describeSession,
    'GET /bus-token': withLogin(signToken),
    'GET /messages': withLogin(listMessages),
    'POST /messages': withLogin(sendMessage),
    'GET /bus/events': forwardToGateway,
    'GET /bus/health/ready': forwardToGateway,
};

/** @type {Route} */
async function serve(request, response) {
    const name = `${request.method} ${request.url?.split('?')[0]}`;
    const route = routes[name];
    if (!route)
        return respond(response, 404, 'Not found.');

    try {
        await route(request, response);
    } catch (error) {
        console.error(name, error);
        respond(response, 500, 'The request failed. The log of the application says why.');
    }
}

/** @param {string} message */
function fail(message) {
    console.error(message);
    process.exit(1);
}

if (!GATEWAY_URL || !SIGNING_KEY || !PUBLISH_TOKEN)
    fail('Set GATEWAY_URL, SIGNING_KEY and PUBLISH_TOKEN, or run "npm start", which also starts a gateway.');
if (!/^[1-9]\d*$/.test(TOKEN_SECONDS))
    fail('TOKEN_SECONDS must be a positive whole number, such as 300.');
if (!/^[1-9]\d*$/.test(PORT) || Number(PORT) > 65535)
    fail('PORT must be a number from 1 to 65535.');

createServer(serve)
    .on('error', (error) => fail(`${error.message}. Set PORT to another port.`))
    .listen(Number(PORT), '127.0.0.1', () => console.log(`Open http://127.0.0.1:${PORT}/ (Ctrl-C stops the example)`));
