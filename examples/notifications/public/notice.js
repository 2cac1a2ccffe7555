// notice.js - shows why new messages do not arrive. Of several reasons, it shows the most important.

const RECONNECT_MS = 5000; // a stream whose token has expired is back within this time
const HEALTH_CHECK_MS = 10000;

/** @type {Set<string>} the types whose stream has been disconnected for RECONNECT_MS */
const disconnected = new Set();
let isLoggedOut = false;
let isRedisDown = false;

function render() {
    const reasons = { 'logged-out': isLoggedOut, offline: disconnected.size > 0, delayed: isRedisDown };
    const [shown] = Object.entries(reasons).find(([, applies]) => applies) ?? [];
    for (const notice of document.querySelectorAll('.notice'))
        notice.toggleAttribute('hidden', notice.id !== shown);
}

/** Shows the request to log in, until a stream connects with a new token. */
export function askForLogin() {
    isLoggedOut = true;
    render();
}

/**
 * Shows a notice while a stream is disconnected, which it is at first.
 * @param {string} type
 * @returns {(isConnected: boolean) => void} the option `onConnection` of follow()
 */
export function watchConnection(type) {
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    let timer;

    function onTimeout() {
        disconnected.add(type);
        render();
    }

    /** @param {boolean} isConnected */
    function onConnection(isConnected) {
        if (!isConnected) {
            timer = setTimeout(onTimeout, RECONNECT_MS);
            return;
        }
        clearTimeout(timer);
        disconnected.delete(type);
        isLoggedOut = false;
        render();
    }

    onConnection(false);
    return onConnection;
}

/** Polls the gateway, because its streams stay open and silent while Redis is down. */
export async function watchRedis() {
    try {
        const response = await fetch('/bus/health/ready', { cache: 'no-store', signal: AbortSignal.timeout(HEALTH_CHECK_MS) });
        const { redisEnabled, connected } = (await response.json()).checks.eventBus;
        isRedisDown = redisEnabled && !connected;
        render();
    } catch {
        // The gateway is unreachable, which the streams report.
    }
    setTimeout(watchRedis, HEALTH_CHECK_MS);
}
