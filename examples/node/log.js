// log.js - passes log lines to the program's logger, or to standard error.
'use strict';
const { inspect } = require('node:util');
const { kindOf } = require('./arguments.js');

const ERROR = 1;
const WARNING = 2;

/** A logger's methods, from EVBUS_LOG_ERROR on. */
const methods = /** @type {const} */ (['error', 'warn', 'info', 'debug']);

/**
 * The function that logs a line. It never throws.
 * @param {import('./evbus.js').BusOptions['logger']} logger
 * @returns {(level: number, line: string) => void}
 */
function toLog(logger) {
  if (logger === undefined) return (_level, line) => console.error(`evbus: ${line}`);
  if (logger === null) return () => {};
  if (typeof logger.error !== 'function' || typeof logger.warn !== 'function')
    throw new TypeError('the logger must have the methods error() and warn(), as console has, or be null');
  return (level, line) => {
    try {
      logger[methods[level - ERROR]]?.(`evbus: ${line}`);
    } catch (error) {
      console.error(`evbus: ${line}\nevbus: the logger failed: ${inspect(error)}`);
    }
  };
}

/** @typedef {(parameter: string, value: unknown, effectAndCure: string) => void} Warn */

/** The warnings about arguments that each logger has received. @type {WeakMap<object, Set<string>>} */
const warnings = new WeakMap();

/**
 * The function that warns of an argument, once for each parameter and kind of value.
 * @param {import('./evbus.js').BusOptions['logger']} logger
 * @returns {Warn}
 */
function toWarn(logger) {
  if (logger === null) return () => {};

  const log = toLog(logger);
  const logged = warnings.get(logger ?? console) ?? new Set();
  warnings.set(logger ?? console, logged);

  return (parameter, value, effectAndCure) => {
    const line = `${parameter}: ${kindOf(value)} ${effectAndCure}`;
    if (logged.has(line)) return;
    logged.add(line);
    log(WARNING, line);
  };
}

module.exports = { ERROR, toLog, toWarn, WARNING };
