// follow.js - an event stream that survives expired tokens and restarts, as in evbus_browsers(7).

/** @typedef {{eventId: string, type: string, timestamp: string, data: any}} Envelope */

/** @returns {Promise<string>} empty if the application is unreachable, or the user is logged out */
export function fetchToken() {
    return fetch('/bus-token', { cache: 'no-store' })
        .then((response) => response.ok ? response.text() : '')
        .catch(() => '');
}

/**
 * @param {string} type
 * @param {(event: Envelope) => void} show receives each event
 * @param {() => void} reload is called when the stream has started, and whenever events may be missing
 * @param {string} lastEventId
 * @returns {Promise<unknown>}
 */
export async function follow(type, show, reload, lastEventId = '') {
    const again = () => setTimeout(follow, 1000 + 2000 * Math.random(),
        type, show, reload, lastEventId);
    const access_token = await fetchToken();
    if (!access_token) return again();

    const events = new EventSource('/bus/events?' + new URLSearchParams(
        { type, access_token, lastEventId, positions: 'yes' }));
    /** @param {MessageEvent} message */
    const savePosition = (message) => {
        if (!lastEventId && message.lastEventId) reload();
        lastEventId = message.lastEventId || lastEventId;
    };
    events.addEventListener('position', savePosition);
    events.addEventListener('message', savePosition);
    events.addEventListener('gap', reload);
    events.onmessage = ({ data }) => show(JSON.parse(data));
    events.onerror = () => { events.close(); again(); };
}
