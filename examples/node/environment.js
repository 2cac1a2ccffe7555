// environment.js - reads settings from process.env. In worker threads and in Jest it is a copy, which the
// library's getenv() does not see.
'use strict';
const { library } = require('./library.js');
const { C, check, givenEntries } = require('./native.js');

function declareLoadVars() {
  try {
    return library.func('int evbus_config_load_vars(void *config, const char *prefix, const char **vars)');
  } catch {
    return undefined; // libevbus 0.4
  }
}

const loadVars = declareLoadVars();

const SERVER_SETTINGS = ['redis.url', 'redis.host', 'redis.path', 'sentinel.hosts', 'cluster.nodes'];

/** Node.js has replaced bytes that are not UTF-8, as in a password. For a name alone, the library reads them. */
function variables() {
  const given = Object.entries(process.env).filter(([, value]) => value !== undefined);
  return given.map(([name, value]) => (String(value).includes('\ufffd') ? name : `${name}=${value}`));
}

/**
 * @param {bigint} config
 * @param {string | null} prefix
 * @param {import('./evbus.js').Settings | undefined} settings the program's, which take precedence
 */
function loadEnvironment(config, prefix, settings) {
  if (loadVars) return void check(loadVars(config, prefix, [...variables(), null]));

  // The older library reads only the environment of the process. A test must still get its store.
  check(C.evbus_config_load_env(config, prefix));
  const url = process.env.EVBUS_REDIS_URL;
  if (url?.startsWith('memory://') && !givenEntries(settings).some(([key]) => SERVER_SETTINGS.includes(key)))
    check(C.evbus_config_set(config, 'redis.url', url));
}

module.exports = { loadEnvironment };
