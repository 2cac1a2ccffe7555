// arguments.js - converts a program's names, options and settings for the library; times.js converts its times.
// A value that cannot have the intended effect is refused.
'use strict';
const { types } = require('node:util');

/** The options of subscriptions and queries that take any text, so that the library cannot refuse a mistake. */
const NAMES = new Set(['claim', 'correlation', 'durable', 'group', 'id', 'leader', 'type']);

/** The settings that also take a Buffer. */
const PEM_SETTINGS = new Set(['tls.ca.pem', 'tls.ca.extra', 'tls.cert.pem', 'tls.key.pem']);

/** The options for which null means "none", and not "not given". */
const NULLABLE = new Set(['attributes', 'env', 'logger']);

/**
 * The built-in type of a value, such as "Map", also if it comes from another context.
 * @param {unknown} value
 */
const typeOf = (value) => Object.prototype.toString.call(value).slice('[object '.length, -1);

/**
 * Describes a value without its content, which may be a secret.
 * @param {unknown} value
 */
function kindOf(value) {
  const isKeyword = value === undefined || value === null || typeof value === 'boolean';
  return isKeyword || (typeof value === 'number' && !Number.isFinite(value))
    ? String(value)
    : `a value of type ${typeOf(value)}`;
}

/**
 * @param {string} name
 * @param {string} expected
 * @param {unknown} value
 */
const wrongType = (name, expected, value) =>
  new TypeError(`${name} must be ${expected}, not ${kindOf(value)}`);

/**
 * A string for the library, which ends at the first NUL.
 * @param {string} name
 * @param {unknown} value
 */
function text(name, value) {
  if (typeof value !== 'string') throw wrongType(name, 'a string without NUL characters', value);
  if (value.includes('\0')) throw new TypeError(`${name} must be a string without NUL characters`);
  return value;
}

/**
 * @param {string} name
 * @param {string | Uint8Array} json
 */
function jsonBytes(name, json) {
  try {
    return Buffer.from(json);
  } catch (error) {
    if (/** @type {NodeJS.ErrnoException} */ (error).code !== 'ERR_INVALID_ARG_TYPE') throw error;
    throw wrongType(name, 'JSON text in a string or Uint8Array', json);
  }
}

/**
 * The error for an argument that would be ignored or misread.
 * @param {string} name
 * @param {unknown} value
 * @param {string} problemAndRemedy
 */
const misuse = (name, value, problemAndRemedy) =>
  new TypeError(`${name}: ${kindOf(value)} ${problemAndRemedy}`);

/** @param {string} word */
const isYes = (word) => /^(yes|on|true|1)$/i.test(word);

/**
 * @param {string} name
 * @param {unknown} value
 */
function toFlag(name, value) {
  if (!value) return false;
  if (value === true || value === 1 || (typeof value === 'string' && isYes(value))) return true;
  throw wrongType(name, 'true or false', value);
}

/**
 * The entries of an object, except those whose value is undefined, which means "not given".
 * @template T
 * @param {Record<string, T | undefined> | undefined} values
 */
const givenEntries = (values) =>
  /** @type {Array<[string, T]>} */ (Object.entries(values ?? {}).filter(([, value]) => value !== undefined));

/**
 * Whether a value, such as a Map or a number, has its content elsewhere than in properties.
 * @param {{}} value
 */
const isOpaque = (value) =>
  value.constructor !== Object && typeOf(value) !== 'Object' && Object.keys(value).length === 0;

/** @param {unknown} value */
const isSequence = (value) => (typeof value === 'string' || Array.isArray(value)) && value.length > 0;

/** @param {unknown} value */
const isCollection = (value) => Array.isArray(value) || types.isSet(value) || types.isMap(value);

/**
 * @typedef {object} Usage how messages describe a parameter that takes options
 * @property {string} name
 * @property {string} example
 * @property {string} [callback] the advice for a program that passes a function
 */

/**
 * The options of a call. Those that are null become undefined.
 * @param {Usage} usage
 * @param {any[]} given the options, and all arguments after them
 * @returns {Record<string, any>}
 */
function toOptions({ name, example, callback }, given) {
  if (given.length === 0) return {};
  let options = given[0] || {};
  const extra = given[1];
  if (isSequence(options)) throw wrongType(name, `an object, such as ${example}`, options);

  // forEach() and map() add an index and their collection.
  const isCallback = given.length > 1 && isCollection(given.at(-1));
  const refuse = (/** @type {string} */ parameter, /** @type {unknown} */ value) => {
    const advice = (typeof value === 'function' && callback) || `pass one plain object, such as ${example}`;
    throw misuse(parameter, value, `has no effect; ${advice}`);
  };
  if (!isCallback && isOpaque(options)) refuse(name, options);
  if (!isCallback && extra) refuse(`the argument after ${name}`, extra);

  for (const key in options) {
    if (options[key] === null && !NULLABLE.has(key)) options = { ...options, [key]: undefined };
  }
  return options;
}

/**
 * The settings of new Bus(). A string is the URL of Redis.
 * @param {any} settings
 * @returns {import('./evbus.js').SettingsWithPem | undefined}
 */
function toSettings(settings) {
  if (!settings) return undefined;
  if (typeof settings === 'string') return { 'redis.url': settings };

  const expected = "a URL as a string, or a plain object such as { 'redis.url': url }";
  if (isSequence(settings) || isOpaque(settings)) throw wrongType('the settings', expected, settings);
  return settings;
}

/**
 * A setting or an option as the library reads it.
 * @param {string} name
 * @param {unknown} value
 * @param {(name: string) => boolean} takesAnyText
 */
function toValue(name, value, takesAnyText) {
  if (typeof value === 'string') return text(name, value);
  if (PEM_SETTINGS.has(name) && types.isUint8Array(value)) {
    // Binary data, such as DER, also reaches the library, whose error message names the setting.
    // So does an empty file: '' would unset the setting, and the bus would trust the system's CAs.
    return Buffer.from(value).toString().replaceAll('\0', ' ') || '\n';
  }
  if (types.isDate(value)) {
    if (Number.isNaN(value.getTime())) throw new RangeError(`${name} must be a valid Date`);
    return value.toISOString();
  }
  if (!['boolean', 'number', 'bigint'].includes(typeof value))
    throw wrongType(name, takesAnyText(name) ? 'a string' : 'a string, number or boolean', value);

  let word = String(value);
  if (typeof value === 'boolean') word = value ? 'yes' : 'no';
  if ((typeof value === 'boolean' || Number.isNaN(value)) && takesAnyText(name))
    throw misuse(
      name,
      value,
      `is no text; pass a string, or undefined for none. Earlier versions used '${word}': pass that to keep it, ` +
        'or to finish work that waits under this name',
    );
  return word;
}

/**
 * Options in the library's syntax, such as "from='1h' echo='no'".
 * @param {Record<string, unknown>} options
 */
function toWords(options) {
  const words = givenEntries(options).map(([name, value]) => {
    const word = toValue(name, value, () => NAMES.has(name));
    return `${text('an option', name)}='${word.replaceAll("'", "''")}'`;
  });
  return words.join(' ');
}

/**
 * @param {string} pattern
 * @param {unknown} handler
 */
function checkHandler(pattern, handler) {
  if (typeof handler !== 'function') throw new TypeError(`${pattern}: the handler is no function`);
  if (types.isGeneratorFunction(handler))
    throw new TypeError(`${pattern}: the handler is a generator function, whose body would never run`);
}

/** @param {AbortSignal | undefined} signal */
function checkSignal(signal) {
  if (signal !== undefined && typeof signal?.addEventListener !== 'function')
    throw new TypeError('signal must be an AbortSignal');
}

module.exports = {
  checkHandler,
  checkSignal,
  givenEntries,
  isOpaque,
  isSequence,
  isYes,
  jsonBytes,
  kindOf,
  misuse,
  text,
  toFlag,
  toOptions,
  toSettings,
  toValue,
  toWords,
  typeOf,
  wrongType,
};
