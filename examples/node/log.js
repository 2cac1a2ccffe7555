// log.js - passes log lines to the program's logger, or to standard error.
'use strict';
const { inspect } = require('node:util');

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

module.exports = { ERROR, toLog, WARNING };
