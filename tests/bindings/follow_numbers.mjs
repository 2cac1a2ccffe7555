// follow.js passes on the numbers of an event unchanged, from an event stream and from a WebSocket.
/* global AbortController, EventTarget, MessageEvent, Response */
import assert from 'node:assert/strict';
import { follow, followSocket } from '../../examples/notifications/public/follow.js';

const json = '{"data":[9007199254740993,9007199254740991,0.12345678901234568,"\\":9007199254740993,"]}';
const expected = { data: ['9007199254740993', 2 ** 53 - 1, 0.12345678901234568, '":9007199254740993,'] };

const connections = [];
class Connection extends EventTarget {
    constructor() {
        super();
        connections.push(this);
    }

    close() {}
}
Object.assign(globalThis, {
    EventSource: Connection,
    WebSocket: Connection,
    location: { origin: 'http://localhost' },
    fetch: async () => new Response('token'),
});

const received = [];
const login = new AbortController();
await follow('a', (event) => received.push(event), () => {}, { signal: login.signal });
await followSocket(['a'], (message) => received.push(message), { signal: login.signal });
for (const connection of connections)
    connection.dispatchEvent(new MessageEvent('message', { data: json }));
login.abort();

assert.deepEqual(received, [expected, expected]);
