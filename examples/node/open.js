// open.js - opens a bus with settings from the program, the environment and a file.
'use strict';
const { readFileSync, statSync } = require('node:fs');
const { isMainThread } = require('node:worker_threads');
const { givenEntries, isYes, text, toValue, wrongType } = require('./arguments.js');
const { C, check, takeText, toTextList } = require('./native.js');
const { buses } = require('./owned.js');
const { checkOpening, realServer } = require('./servers.js');
const { parseDuration } = require('./times.js');

/** The CAs that Node.js adds to its own. It has already warned of an unusable file, and emptied a pipe. */
function readExtraCas() {
  const path = process.env.NODE_EXTRA_CA_CERTS;
  try {
    return path && statSync(path).isFile() ? readFileSync(path, 'utf8') : '';
  } catch {
    return '';
  }
}

// Read at startup, as in Node.js: the program may change its directory or user later.
const extraCas = readExtraCas();

/**
 * Whether a setting is a name, a path or similar: it accepts an arbitrary word, and is no switch.
 * @param {string} key
 */
function takesAnyText(key) {
  const config = check(C.evbus_config_new());
  const isSwitch = ['yes', 'no'].includes(C.evbus_config_get(config, key));
  const acceptsWord = C.evbus_config_set(config, key, 'word') === 0;
  C.evbus_config_free(config);
  return acceptsWord && !isSwitch;
}

/**
 * process.env, which in worker threads and in Jest is a copy that getenv() does not see. Node.js replaces bytes that
 * are not UTF-8, as in a password; given only the name, the library reads the value itself.
 */
function environment() {
  const given = Object.entries(process.env).filter(([, value]) => value !== undefined);
  return toTextList(
    given.map(([name, value]) => (String(value).includes('\ufffd') ? name : `${name}=${value}`)),
  );
}

/**
 * @param {import('./evbus.js').SettingsWithPem | undefined} settings
 * @param {Pick<import('./evbus.js').BusOptions, 'env' | 'file'>} sources
 */
function openBus(settings, { env = settings ? undefined : true, file }) {
  if (env === null || env === '') throw wrongType('env', 'true, false or a prefix', env);
  if (env === 'false') throw new TypeError("env must be false, not the string 'false'");

  const config = check(C.evbus_config_new());
  try {
    if (file !== undefined) check(C.evbus_config_load_file(config, text('file', file)));
    if (env) {
      const prefix = env === true ? null : text('env', env);
      if (!isMainThread) check(C.evbus_config_load_env(config, prefix)); // a worker's own may lack the server
      check(C.evbus_config_load_vars(config, prefix, environment()));
    }
    for (const [key, value] of givenEntries(settings))
      check(C.evbus_config_set(config, text('a setting', key), toValue(key, value, takesAnyText)));
    if (env === undefined) {
      if (!isMainThread) check(C.evbus_config_inherit_env(config, null));
      check(C.evbus_config_inherit_env(config, environment()));
    }

    const isOn = (/** @type {string} */ key) => isYes(C.evbus_config_get(config, key));
    const usesTls = isOn('tls.enabled') || isOn('sentinel.tls');
    if (extraCas && usesTls && C.evbus_config_get(config, 'tls.ca.extra') === '')
      C.evbus_config_set(config, 'tls.ca.extra', extraCas);

    const dump = takeText(C.evbus_config_dump(config));
    const server = realServer((key) => C.evbus_config_get(config, key));
    checkOpening(server);
    return {
      dump,
      server,
      logsToStderr: isOn('log.stderr'),
      logsWarnings: !['none', 'error'].includes(C.evbus_config_get(config, 'log.level')),
      queueSize: /^queue\.size .*# default$/m.test(dump)
        ? undefined
        : Number(C.evbus_config_get(config, 'queue.size')),
      publishWaitMs: parseDuration(C.evbus_config_get(config, 'publish.wait')),
      closeMs: parseDuration(C.evbus_config_get(config, 'close.timeout')),
      inherits: isOn('correlation.inherit'),
      handle: buses.open(config),
    };
  } finally {
    C.evbus_config_free(config);
  }
}

module.exports = { openBus };
