// native.js - the functions of libevbus that this package calls, and their errors.
'use strict';
const { performance } = require('node:perf_hooks');
const { setTimeout } = require('node:timers/promises');
const { Buffer } = require('node:buffer');
const koffi = require('koffi');
const { library } = require('./library.js');
const { reword } = require('./messages.js');

/** Lines of evbus.h. */
const declarations = `
const char *evbus_version(void);
const char *evbus_last_error(void);
int evbus_last_code(void);
int evbus_last_obstacle(int64_t *id);
void evbus_string_free(char *text);

evbus_config *evbus_config_new(void);
void evbus_config_free(evbus_config *config);
int evbus_config_set(evbus_config *config, const char *key, const char *value);
const char *evbus_config_get(const evbus_config *config, const char *key);
int evbus_config_load_env(evbus_config *config, const char *prefix);
int evbus_config_load_vars(evbus_config *config, const char *prefix, const char *const *vars);
int evbus_config_inherit_env(evbus_config *config, const char *const *vars);
int evbus_config_load_file(evbus_config *config, const char *path);
char *evbus_config_dump(const evbus_config *config);

evbus *evbus_open(const evbus_config *config);
int evbus_close(evbus *bus, int timeout_ms);
int evbus_note_crash(evbus *bus);
int evbus_send_at_sigterm(evbus *bus, int replaces_handler);
int evbus_flush(evbus *bus, int timeout_ms);
void evbus_free(evbus *bus);
int evbus_wait_connected(evbus *bus, int timeout_ms);
int evbus_reconnect(evbus *bus);
int evbus_set_password(evbus *bus, const char *password);
int evbus_mode(const evbus *bus);
const char *evbus_mode_name(int mode);
const char *evbus_node(const evbus *bus);
int evbus_ready(const evbus *bus);
int evbus_publish_event(evbus *bus, evbus_event *event, int flags);
int evbus_reply(evbus *bus, const evbus_event *request, evbus_event *reply);
int evbus_reply_error(evbus *bus, const evbus_event *request, const char *message);
int evbus_release(evbus *bus, const char *key);
char *evbus_stats_json(const evbus *bus);
char *evbus_health_json(const evbus *bus);
char *evbus_metrics_text_many(const evbus *const *buses, int count);

evbus_queue *evbus_queue_open(evbus *bus, const char *options);
void evbus_queue_free(evbus_queue *queue);
int evbus_queue_fd_dup(evbus_queue *queue);
int evbus_queue_expect_consumer(evbus_queue *queue, int on);
int evbus_queue_next_many(evbus_queue *queue, int timeout_ms, evbus_event **events, int64_t *tags, int max);
evbus_sub *evbus_queue_subscribe(evbus_queue *queue, const char *pattern, const char *options, int64_t tag);
int evbus_sub_wait(evbus_sub *sub, int timeout_ms);
int64_t evbus_sub_stat(const evbus_sub *sub, const char *name);
int evbus_unsubscribe(evbus_sub *sub);

int evbus_queue_publish(evbus_queue *queue, evbus_event *event, int flags, int64_t tag);
int evbus_queue_request(evbus_queue *queue, evbus_event *event, const char *options, int64_t tag);
int evbus_queue_history(evbus_queue *queue, const char *query, int64_t tag);
int evbus_queue_flush(evbus_queue *queue, int64_t tag);
int evbus_queue_claim(evbus_queue *queue, const char *key, int64_t ttl_ms, int64_t tag);
int evbus_queue_renew(evbus_queue *queue, const char *key, int64_t ttl_ms, int64_t tag);
int evbus_queue_cancel(evbus_queue *queue, const char *type, const char *id, int64_t tag);
int evbus_queue_dead_retry(evbus_queue *queue, const evbus_event *letter, int64_t tag);
int evbus_queue_dead_drop(evbus_queue *queue, const evbus_event *letter, int64_t tag);
int evbus_queue_groups_json(evbus_queue *queue, const char *pattern, int64_t tag);
int evbus_queue_group_pause(evbus_queue *queue, const char *type, const char *group, int64_t tag);
int evbus_queue_group_resume(evbus_queue *queue, const char *type, const char *group, int64_t tag);
int evbus_queue_group_purge(evbus_queue *queue, const char *type, const char *group, int64_t tag);
int evbus_queue_group_delete(evbus_queue *queue, const char *type, const char *group, int64_t tag);
int evbus_queue_group_limit(evbus_queue *queue, const char *type, const char *group, int64_t events, int64_t tag);
int evbus_queue_jobs_json(evbus_queue *queue, const char *query, int64_t tag);
int evbus_queue_job_run(evbus_queue *queue, const char *ref, int64_t tag);
int evbus_queue_job_remove(evbus_queue *queue, const char *ref, int64_t tag);
int evbus_queue_durables_json(evbus_queue *queue, int64_t tag);
int evbus_queue_durable_delete(evbus_queue *queue, const char *name, int64_t tag);
int evbus_queue_services_json(evbus_queue *queue, int wait_ms, int64_t tag);
int evbus_queue_close_bus(evbus_queue *queue, int timeout_ms, int64_t tag);
int evbus_queue_log(evbus_queue *queue, int level, int64_t tag);
int evbus_answer_error(const evbus_event *answer);
const char *evbus_answer_text(const evbus_event *answer);
int64_t evbus_answer_result(const evbus_event *answer);
int64_t evbus_answer_receivers(const evbus_event *answer);
int evbus_answer_count(const evbus_event *answer);
evbus_event *evbus_answer_at(const evbus_event *answer, int index);

evbus_event *evbus_event_new(const char *type);
evbus_event *evbus_event_from_json(const char *json, size_t length);
char *evbus_event_to_json(const evbus_event *event);
evbus_event *evbus_event_ref(evbus_event *event);
void evbus_event_unref(evbus_event *event);
int evbus_event_set_id(evbus_event *event, const char *id);
int evbus_event_set_version(evbus_event *event, const char *version);
int evbus_event_set_source(evbus_event *event, const char *source);
int evbus_event_set_time_us(evbus_event *event, int64_t unix_us);
int evbus_event_set_correlation(evbus_event *event, const char *id);
int evbus_event_set_cause_id(evbus_event *event, const char *id);
int evbus_event_set_input(evbus_event *event, const evbus_event *input);
int evbus_event_set_json(evbus_event *event, const char *json, size_t length);
int evbus_event_set_bytes(evbus_event *event, const void *bytes, size_t length);
int evbus_event_set_attr_json(evbus_event *event, const char *name, const char *json);
int evbus_event_set_ttl(evbus_event *event, int64_t ttl_ms);
int evbus_event_set_delay(evbus_event *event, int64_t ms);
int evbus_event_set_due_us(evbus_event *event, int64_t unix_us);
int64_t evbus_events_pack(evbus_event *const *events, int count, void *buffer, size_t room);
int evbus_events_finish(evbus_event *const *events, int count);
const char *evbus_event_position(const evbus_event *event);
int evbus_event_is_last_attempt(const evbus_event *event);
int evbus_event_ack(evbus_event *event);
int evbus_event_fail(evbus_event *event, int delay_ms, const char *reason);
int evbus_event_reject(evbus_event *event, const char *reason);
int evbus_event_return(evbus_event *event);
int evbus_event_postpone(evbus_event *event, int delay_ms);
`;

/**
 * A function of libevbus by its line in evbus.h. Handles are addresses without a type: koffi knows each type's name
 * only once, and a process may load two copies of this package. So are results that must be released.
 * @param {string} line
 */
function declare(line) {
  const address = /^char (?=\*)|\bevbus\w* (?=\*)/g;
  return library.func(line.replace(address, 'void ').replace(';', ''));
}

/** The functions of libevbus, by their names. @type {Record<string, import('koffi').KoffiFunc<any>>} */
const C = Object.fromEntries(
  declarations
    .split('\n')
    .filter(Boolean)
    .map((line) => [/evbus\w*(?=\()/.exec(line)?.[0], declare(line)]),
);

/**
 * A `const char *const *` that ends with NULL. Never pass koffi an array: once its thread is being terminated, it
 * cannot read the elements, and calls the function with what the memory held before.
 * @param {string[]} texts
 */
function toTextList(texts) {
  let at = 8 * (texts.length + 1);
  const list = Buffer.alloc(texts.reduce((size, text) => size + Buffer.byteLength(text) + 1, at));
  const pointers = new BigUint64Array(list.buffer, 0, texts.length);
  const address = koffi.address(list);
  texts.forEach((text, i) => {
    pointers[i] = address + BigInt(at);
    at += list.write(text, at) + 1;
  });
  return list;
}

/**
 * A string that the caller of the library must release.
 * @param {bigint | null} address
 */
function takeText(address) {
  const text = koffi.decode.string(check(address));
  C.evbus_string_free(address);
  return text;
}

/** The error codes in the order of evbus.h, from 0 down. */
const codes = `
EVBUS_OK EVBUS_ENOMEM EVBUS_EINVAL EVBUS_ETIMEDOUT EVBUS_EAWAY EVBUS_EFULL EVBUS_ETOOBIG EVBUS_ECLOSED EVBUS_ENOENT
EVBUS_EPARSE EVBUS_ETLS EVBUS_EAUTH EVBUS_EDENIED EVBUS_ENOTSUP EVBUS_EDEADLK EVBUS_EFORK EVBUS_ENORESPONDER
EVBUS_EREMOTE EVBUS_ESYS EVBUS_EPARTIAL`
  .trim()
  .split(/\s/);

const ECLOSED = -codes.indexOf('EVBUS_ECLOSED');
const EINVAL = -codes.indexOf('EVBUS_EINVAL');
const ENOENT = -codes.indexOf('EVBUS_ENOENT');
const EREMOTE = -codes.indexOf('EVBUS_EREMOTE');
const ETIMEDOUT = -codes.indexOf('EVBUS_ETIMEDOUT');

class EvbusError extends Error {
  /**
   * @param {number} code a negative number of evbus.h
   * @param {string} message
   */
  constructor(code, message) {
    super(message);
    this.name = 'EvbusError';
    /** Its name in evbus.h, such as "EVBUS_EFULL". */
    this.code = codes[-code];
  }
}

const lastError = () => reword(C.evbus_last_error());

/**
 * The result of a function of the library, unless it has failed.
 * @template T
 * @param {T} result
 * @returns {NonNullable<T>}
 */
function check(result) {
  if (result === null || Number(result) < 0) throw new EvbusError(C.evbus_last_code(), lastError());
  return /** @type {NonNullable<T>} */ (result);
}

/**
 * Repeats a call that does not wait until it is about something else than the time.
 * @param {() => number} call
 * @param {number} timeout in milliseconds
 */
async function waitFor(call, timeout) {
  const end = performance.now() + timeout;
  for (;;) {
    const result = call();
    if (result !== ETIMEDOUT) return check(result);
    if (performance.now() >= end) break;
    await setTimeout(10);
  }
  throw timedOut(timeout);
}

/**
 * The error of a call that has just failed with a timeout of 0, as if it had waited.
 * @param {number} timeout in milliseconds
 */
function timedOut(timeout) {
  return new EvbusError(ETIMEDOUT, lastError().replace(/\b0 ms/, `${Math.round(timeout)} ms`));
}

module.exports = {
  C,
  check,
  codes,
  declarations,
  ECLOSED,
  EINVAL,
  ENOENT,
  EREMOTE,
  ETIMEDOUT,
  EvbusError,
  lastError,
  takeText,
  timedOut,
  toTextList,
  waitFor,
};
