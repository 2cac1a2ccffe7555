// servers.js - what is tracked while a test uses a TestStore: buses on a real server, and handler calls.
'use strict';

/** The open buses that use a real server, with its address. @type {Map<object, string>} */
const realBuses = new Map();

/** The open instances of TestStore. @type {Set<object>} */
const stores = new Set();

/**
 * The handler calls that began while a store was open, and how many have ended after completing their event.
 * @type {{ running: Set<InstanceType<typeof import('./delivery.js').Delivery>>, endedEarly: number }}
 */
const calls = { running: new Set(), endedEarly: 0 };

/**
 * The address of the server, without credentials. Undefined: the bus uses memory://, or no Redis.
 * @param {(key: string) => string} get returns the value of a setting
 */
function realServer(get) {
  if (get('bus.mode') === 'local-only' || get('redis.path').startsWith('memory://')) return undefined;
  const address = get('cluster.nodes') || get('sentinel.hosts') || get('redis.path');
  // A URL without a scheme passes for the path of a socket.
  return address.replace(/.*@/s, '****@') || `${get('redis.host')}:${get('redis.port')}`;
}

/** @param {string} server */
function warn(server) {
  process.emitWarning(
    `a bus uses the real Redis server at ${server}, not the TestStore. Set EVBUS_REDIS_URL=memory:// ` +
      'before the module that opens the bus is imported, and name no server in its settings.',
    { code: 'EVBUS_REAL_SERVER' },
  );
}

/** @param {string | undefined} server that of a bus that is about to be opened */
function checkOpening(server) {
  if (server !== undefined && stores.size > 0) warn(server);
}

/** @param {object} store */
function addStore(store) {
  stores.add(store);
  new Set(realBuses.values()).forEach(warn);
}

module.exports = { addStore, calls, checkOpening, realBuses, realServer, stores };
