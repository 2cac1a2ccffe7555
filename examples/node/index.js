// index.js - the bus: publishing, subscribing, requests, queries and administration.
'use strict';
const { setImmediate } = require('node:timers/promises');
const { inspect } = require('node:util');
const { Answers } = require('./answers.js');
const {
  checkHandler,
  checkSignal,
  givenEntries,
  misuse,
  text,
  toFlag,
  toOptions,
  toSettings,
  toWords,
  wrongType,
} = require('./arguments.js');
const { atExit, checkPublished, closeBus, sendAtSigterm } = require('./closing.js');
const { correlated, currentCorrelation, withCorrelation } = require('./correlation.js');
const { fromEnvelope, toEnvelope, toParts } = require('./envelope.js');
const { deliveryOf, Event, isParsed, letterHandle, readEvents } = require('./event.js');
const { currentInput } = require('./inputs.js');
const { RawJson } = require('./json.js');
const { ERROR, toLog, toWarn } = require('./log.js');
const { reword } = require('./messages.js');
const { C, check, ECLOSED, EvbusError, takeText, waitFor } = require('./native.js');
const { openBus } = require('./open.js');
const { withIdentity } = require('./options.js');
const { causeIds, sendEvent, toFields } = require('./outgoing.js');
const { buses } = require('./owned.js');
const { Waiters } = require('./room.js');
const { realBuses } = require('./servers.js');
const { Subscription } = require('./subscription.js');
const { TestStore } = require('./testing.js');
const { DAY, LONGEST, looksLikeDuration, toMs, toTimeout } = require('./times.js');
const { checkTracer, traceHandler, tracePublish } = require('./tracing.js');

const DUPLICATE = -2;
const FOLLOW_UP = 16;
const NO_WAIT = 32; // the library must never block the event loop
const TRY = 128; // room.js repeats the call
const CONFIRM = 256;
const REPORT_TIMEOUT = 64;
/** @type {string} */
const version = C.evbus_version();

/** @typedef {import('./evbus.js').Bus} Api */

const BUS_OPTIONS = { name: 'the options of new Bus()', example: '{ env: true }' };
const HANDLER_OPTIONS = { name: 'the options of a handler', example: "{ group: 'mail' }" };
const LOOP_OPTIONS = {
  name: 'the options of subscribe()',
  example: "{ group: 'mail' }",
  callback: 'call on(pattern, handler) to subscribe a handler',
};
const QUERY = { name: 'the query', example: "{ type: 'order.*', limit: 5 }", callback: 'await the result' };
const REQUEST_OPTIONS = {
  name: 'the options of request()',
  example: '{ timeout: 5000 }',
  callback: 'await the reply',
};

/** @param {import('./evbus.js').PublishOptions} options */
function splitFlags({ localOnly, redisOnly, noHistory, batch, ...fields }) {
  let flags = NO_WAIT;
  if (toFlag('localOnly', localOnly)) flags |= 1;
  if (toFlag('redisOnly', redisOnly)) flags |= 2;
  if (toFlag('noHistory', noHistory)) flags |= 4;
  if (toFlag('batch', batch)) flags |= 8;
  return { flags, fields };
}

/**
 * The events of an answer. Timers and sockets run after every thousand.
 * @param {bigint} answer
 */
async function eventsOf(answer) {
  const total = C.evbus_answer_count(answer);
  const events = [];
  while (events.length < total) {
    if (events.length > 0) await setImmediate();
    const length = Math.min(1000, total - events.length);
    const handles = BigUint64Array.from({ length }, (_, i) => C.evbus_answer_at(answer, events.length + i));
    events.push(...readEvents(handles, length));
  }
  return events;
}

/** @param {bigint} answer */
const resultOf = (answer) => Number(C.evbus_answer_result(answer));

/** @param {bigint} answer */
const receiversOf = (answer) => Number(C.evbus_answer_receivers(answer));

/**
 * Gives the program's event the position of its delivery report, and returns the number of receivers.
 * @param {any} event
 * @param {bigint} answer
 */
function takePosition(event, answer) {
  const position = C.evbus_event_position(C.evbus_answer_at(answer, 0));
  Reflect.set(event, 'position', position); // an assignment would throw for a frozen event
  return receiversOf(answer);
}

/** @param {bigint} answer */
const isDone = (answer) => resultOf(answer) === 1;

/** @param {bigint} answer */
const jsonOf = (answer) => JSON.parse(C.evbus_answer_text(answer));

/** @implements {Api} */
class Bus {
  /** @type {bigint | null} */
  #handle;
  #answers;
  #tracer;
  #settings;
  #waiters;
  #warn;
  /** @type {import('./subscription.js').Host} */
  #host;
  /** @type {Set<InstanceType<typeof Subscription>>} */
  #subscriptions = new Set();
  /** @type {Promise<void> | undefined} */
  #closing;
  /** Unlike `#closing`, it is never rejected. @type {PromiseWithResolvers<void>} */
  #freed = Promise.withResolvers();

  /** @type {Api['onerror']} */
  onerror = (error, event) => this.#logFailure(error, event);

  /**
   * @param {import('./evbus.js').SettingsWithPem | string | null} [settingsOrUrl]
   * @param {unknown[]} options
   */
  constructor(settingsOrUrl, ...options) {
    const settings = toSettings(settingsOrUrl);
    const { env, file, logger, tracer, ...unknown } = toOptions(BUS_OPTIONS, options);
    for (const [name] of givenEntries(unknown)) throw new TypeError(`there is no option "${name}"`);
    checkTracer(tracer);
    const log = toLog(logger);

    const opened = openBus(settings, { env, file });
    const { handle, dump, queueSize, inherits, logsToStderr, logsWarnings, publishWaitMs, closeMs } = opened;
    try {
      this.#answers = withCorrelation(undefined, () => new Answers(handle));
    } catch (error) {
      buses.release(handle);
      throw error;
    }

    this.#handle = handle;
    this.#settings = dump;
    this.#waiters = new Waiters(publishWaitMs);
    this.#tracer = tracer;
    this.#warn = toWarn(logsWarnings ? logger : null);
    this.#host = {
      bus: this,
      subscriptions: this.#subscriptions,
      log,
      queueSize,
      inherits,
      isClosing: false,
    };
    atExit.set(this, { handle, answers: this.#answers, subscriptions: this.#subscriptions, log, closeMs });
    sendAtSigterm(handle);
    if (opened.server !== undefined) realBuses.set(this, opened.server);
    if (logger !== undefined || !logsToStderr) this.#answers.logTo(log, logger === null);
  }

  get handle() {
    if (this.#handle === null) throw new EvbusError(ECLOSED, 'the bus is closed');
    return this.#handle;
  }

  /** @param {unknown[]} parts */
  publish(...parts) {
    this.#publish(toParts(parts), 0, (_, attempt) => attempt());
  }

  /** @param {unknown[]} parts */
  async publishWaiting(...parts) {
    const [type, data, all] = toParts(parts);
    const { signal, ...options } = /** @type {import('./evbus.js').WaitingOptions} */ (all);
    checkSignal(signal);
    signal?.throwIfAborted();
    await this.#publish([type, data, options], TRY, (call, attempt) =>
      this.#waiters.whenRoom({ ...call, signal }, attempt),
    );
  }

  /**
   * @template T
   * @param {ReturnType<typeof toParts>} parts
   * @param {number} moreFlags
   * @param {(call: { event: bigint, type: string, flags: number }, attempt: () => void) => T} run
   */
  #publish([type, data, options], moreFlags, run) {
    const { flags, fields } = splitFlags(options);
    const exemption = currentInput()?.isJob || deliveryOf(fields.cause)?.isJob ? FOLLOW_UP : 0;
    return this.#send(type, data, fields, (event) => {
      const call = { event, type, flags: flags | moreFlags | exemption };
      return run(call, () => checkPublished(this, C.evbus_publish_event(this.handle, event, call.flags)));
    });
  }

  /** @param {unknown[]} parts */
  async publishConfirmed(...parts) {
    const [type, data, all] = toParts(parts);
    const { signal, ...options } = /** @type {import('./evbus.js').ConfirmOptions} */ (all);
    checkSignal(signal);
    const { flags: given, fields } = splitFlags(options);
    const flags = given | TRY;
    // A received event keeps its position, which a program that forwards it may use as its checkpoint.
    const read = isParsed(parts[0]) ? takePosition.bind(null, parts[0]) : receiversOf;
    return this.#send(type, data, fields, (event) => {
      const parameters = [event, flags | CONFIRM | REPORT_TIMEOUT];
      const attempt = () => this.#answers.start('evbus_queue_publish', parameters, read, signal);
      return this.#waiters.whenRoom({ event, type, flags, signal }, attempt);
    });
  }

  /** @type {Api['request']} */
  async request(type, data, ...given) {
    const { signal, timeout, ...fields } = toFields(REQUEST_OPTIONS, given);
    checkSignal(signal);
    signal?.throwIfAborted();

    const ms = toMs('timeout', timeout, DAY);
    const options = ms === undefined ? '' : `timeout=${ms}ms`;
    return this.#send(type, data, fields, async (event) => {
      const [reply] = await this.#answers.ask('evbus_queue_request', [event, options], eventsOf, signal);
      return reply;
    });
  }

  /** @type {Api['subscribe']} */
  subscribe(pattern, ...options) {
    return this.#subscribe(pattern, toOptions(LOOP_OPTIONS, options));
  }

  /** @type {Api['on']} */
  on(pattern, handler, ...options) {
    checkHandler(pattern, handler);
    if (pattern === 'ready')
      this.#warn(
        "on('ready')",
        pattern,
        'names an event type, not the connection; await connected() for that',
      );
    const all = withIdentity(toOptions(HANDLER_OPTIONS, options), handler);
    return this.#subscribe(pattern, all, {
      handle: traceHandler(this.#tracer, (event) => handler(event)),
      onError: (error, event) => this.#reportFailure(error, event),
    });
  }

  /** @type {Api['respond']} */
  respond(pattern, handler, ...given) {
    checkHandler(pattern, handler);
    const options = toOptions(HANDLER_OPTIONS, given);
    if ((options.ack ?? 'auto') !== 'auto')
      throw misuse('ack', options.ack, 'has no effect on respond(); use on() and event.reply()');

    /** @type {import('./subscription.js').Handler['handle']} */
    const reply = async (request, delivery) => {
      if (request.deadline === null) return;
      const data = await handler(request);
      if (!delivery.isReplied && !delivery.isPostponed && delivery.handle !== null) request.reply(data);
    };
    return this.#subscribe(
      pattern,
      { ...withIdentity(options, handler), ack: 'auto' },
      {
        handle: traceHandler(this.#tracer, reply),
        onError: (error, event) => this.#logFailure(error, event),
        isResponder: true,
      },
    );
  }

  /** @type {Api['history']} */
  async history(...query) {
    return this.#answers.ask('evbus_queue_history', [this.#toQuery(query)], eventsOf);
  }

  /** @param {unknown[]} extra */
  async flush(...extra) {
    if (looksLikeDuration(extra[0]))
      throw misuse(
        'the argument of flush()',
        extra[0],
        'has no effect; for a time limit, call publishConfirmed() with a signal',
      );
    await this.#answers.ask('evbus_queue_flush', [], () => undefined);
  }

  /** @type {Api['cancel']} */
  async cancel(type, id) {
    return this.#answers.ask('evbus_queue_cancel', [text('the type', type), text('the id', id)], isDone);
  }

  /** @type {Api['claim']} */
  async claim(key, ttl) {
    const ms = toMs('ttl', ttl) ?? 0;
    return this.#answers.ask('evbus_queue_claim', [text('the key', key), ms], isDone);
  }

  /** @type {Api['renew']} */
  async renew(key, ttl) {
    const ms = toMs('ttl', ttl) ?? 0;
    return this.#answers.ask('evbus_queue_renew', [text('the key', key), ms], isDone);
  }

  /** @type {Api['release']} */
  release(key) {
    check(C.evbus_release(this.handle, text('the key', key)));
  }

  /** @type {Api['retryDead']} */
  async retryDead(letter) {
    return this.#answers.ask('evbus_queue_dead_retry', [letterHandle(letter)], isDone);
  }

  /** @type {Api['dropDead']} */
  async dropDead(letter) {
    return this.#answers.ask('evbus_queue_dead_drop', [letterHandle(letter)], isDone);
  }

  /** @type {Api['groups']} */
  async groups(pattern) {
    const parameters = [pattern === undefined || pattern === null ? null : text('the pattern', pattern)];
    return this.#answers.ask('evbus_queue_groups_json', parameters, jsonOf);
  }

  /** @type {Api['pauseGroup']} */
  async pauseGroup(type, group) {
    return (await this.#changeGroup('pause', type, group)) === 1;
  }

  /** @type {Api['resumeGroup']} */
  async resumeGroup(type, group) {
    return (await this.#changeGroup('resume', type, group)) === 1;
  }

  /** @type {Api['purgeGroup']} */
  async purgeGroup(type, group) {
    return this.#changeGroup('purge', type, group);
  }

  /** @type {Api['deleteGroup']} */
  async deleteGroup(type, group) {
    return this.#changeGroup('delete', type, group);
  }

  /** @type {Api['limitGroup']} */
  async limitGroup(type, group, events) {
    if (!Number.isSafeInteger(events))
      throw new RangeError(`the limit must be a whole number, not ${inspect(events)}`);
    return (await this.#changeGroup('limit', type, group, events)) === 1;
  }

  /** @type {Api['jobs']} */
  async jobs(...query) {
    return this.#answers.ask('evbus_queue_jobs_json', [this.#toQuery(query)], jsonOf);
  }

  /** @type {Api['runJob']} */
  async runJob(ref) {
    return this.#answers.ask('evbus_queue_job_run', [text('the reference', ref)], isDone);
  }

  /** @type {Api['removeJob']} */
  async removeJob(ref) {
    return this.#answers.ask('evbus_queue_job_remove', [text('the reference', ref)], isDone);
  }

  /** @type {Api['durables']} */
  async durables() {
    return this.#answers.ask('evbus_queue_durables_json', [], jsonOf);
  }

  /** @type {Api['deleteDurable']} */
  async deleteDurable(name) {
    await this.#answers.ask('evbus_queue_durable_delete', [text('the name', name)], () => undefined);
  }

  /** @type {Api['services']} */
  async services(wait) {
    const ms = toMs('wait', wait, LONGEST) ?? -1;
    return this.#answers.ask('evbus_queue_services_json', [ms], jsonOf);
  }

  /** @type {Api['connected']} */
  async connected(timeout) {
    const ms = toTimeout('the timeout of connected()', timeout, Infinity);
    await waitFor(() => C.evbus_wait_connected(this.handle, 0), ms);
  }

  /** @type {Api['reconnect']} */
  reconnect() {
    check(C.evbus_reconnect(this.handle));
  }

  /** @type {Api['setPassword']} */
  setPassword(password) {
    check(C.evbus_set_password(this.handle, text('the password', password)));
  }

  /** @type {Api['mode']} */
  get mode() {
    return this.#handle === null ? 'closed' : C.evbus_mode_name(C.evbus_mode(this.#handle));
  }

  /** @type {Api['node']} */
  get node() {
    return C.evbus_node(this.handle);
  }

  /** @type {Api['isReady']} */
  isReady() {
    return this.#handle !== null && C.evbus_ready(this.#handle) === 1;
  }

  /** @type {Api['health']} */
  health() {
    return JSON.parse(reword(takeText(C.evbus_health_json(this.handle))));
  }

  /** @type {Api['stats']} */
  stats() {
    return JSON.parse(takeText(C.evbus_stats_json(this.handle)));
  }

  /** @type {Api['metrics']} */
  metrics(...others) {
    for (const other of others)
      if (other?.handle === undefined) throw wrongType('each argument of metrics()', 'a Bus', other);

    const handles = BigUint64Array.from([this, ...others], (bus) => bus.handle);
    return takeText(C.evbus_metrics_text_many(handles, handles.length));
  }

  /** @type {Api['dumpSettings']} */
  dumpSettings() {
    return this.#settings;
  }

  /** @type {Api['close']} */
  close(timeout) {
    let ms;
    try {
      ms = toTimeout('the timeout of close()', timeout);
    } catch (error) {
      return this.close().then(() => Promise.reject(error)); // the events must still be sent
    }
    this.#host.isClosing = true;
    this.#closing ??= closeBus(this.handle, this.#answers, this.#subscriptions, ms).finally(() =>
      this.#free(),
    );
    return this.#closing;
  }

  [Symbol.dispose]() {
    this[Symbol.asyncDispose]().catch(({ message }) => this.#host.log(ERROR, `closing failed: ${message}`));
  }

  /** An earlier call of close() reports its own failure. */
  [Symbol.asyncDispose]() {
    return this.#closing ? this.#freed.promise : this.close();
  }

  async #free() {
    for (const subscription of this.#subscriptions) subscription.abandon();
    const handle = this.#handle;
    this.#handle = null;
    atExit.delete(this);
    realBuses.delete(this);
    await new Promise((resolve) => buses.release(handle, () => resolve(undefined)));
    this.#answers.free();
    this.#freed.resolve();
  }

  /**
   * @template T
   * @param {string} type
   * @param {unknown} data
   * @param {import('./evbus.js').EventFields} fields
   * @param {(event: bigint) => T} send
   */
  #send(type, data, fields, send) {
    const { cause } = fields;
    const input = currentInput();
    const ids = !this.#host.inherits ? undefined : cause ? causeIds(cause) : input?.ids;
    const tied = (/** @type {bigint} */ event) => {
      input?.tie(event);
      deliveryOf(cause)?.tie(event); // it takes precedence while it is unfinished
      return send(event);
    };
    return tracePublish(this.#tracer, type, correlated(fields), (traced) =>
      sendEvent(type, data, traced, tied, ids),
    );
  }

  /**
   * @param {string} pattern
   * @param {import('./evbus.js').SubscribeOptions} options
   * @param {import('./subscription.js').Handler} [handler]
   */
  #subscribe(pattern, options, handler) {
    checkSignal(options.signal);
    return new Subscription(this.#host, pattern, options, handler);
  }

  /** @param {unknown[]} given the query, and all arguments after it */
  #toQuery(given) {
    return toWords(toOptions(QUERY, given));
  }

  /**
   * @param {string} verb
   * @param {string} type
   * @param {string} group
   * @param {number[]} rest
   */
  #changeGroup(verb, type, group, ...rest) {
    const parameters = [text('the type', type), text('the group', group), ...rest];
    return this.#answers.ask(`evbus_queue_group_${verb}`, parameters, resultOf);
  }

  /** @type {Api['onerror']} */
  #reportFailure(error, event) {
    if (typeof this.onerror === 'function') return this.onerror(error, event);
    if (this.onerror) this.#warn('onerror', this.onerror, 'is ignored; assign a function');
    this.#logFailure(error, event);
  }

  /** @type {Api['onerror']} */
  #logFailure(error, { type, id }) {
    this.#host.log(ERROR, `the handler of ${type} ${id} failed: ${inspect(error)}`);
  }
}

// Node.js finds the names for `import` by parsing this statement, so it must stay a plain list.
module.exports = {
  Bus,
  currentCorrelation,
  DUPLICATE,
  EvbusError,
  Event,
  fromEnvelope,
  RawJson,
  TestStore,
  toEnvelope,
  version,
  withCorrelation,
};
