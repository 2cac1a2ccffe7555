//! The functions of `<evbus.h>`. The manual describes each of them in section 3: `man evbus`.
//!
//! The crate `evbus` wraps what most programs need; this one is for the rest.
#![allow(non_camel_case_types)]

use std::marker::{PhantomData, PhantomPinned};
use std::os::raw::{c_char, c_int, c_void};

macro_rules! handles {
    ($($name:ident: $what:literal,)*) => {$(
        #[doc = $what]
        #[repr(C)]
        pub struct $name {
            _opaque: [u8; 0],
            _marker: PhantomData<(*mut u8, PhantomPinned)>,
        }
    )*};
}

handles! {
    evbus: "a bus",
    evbus_config: "settings for a bus",
    evbus_event: "an event: reference-counted, immutable once published",
    evbus_sub: "a subscription",
    evbus_queue: "a queue from which the program takes events",
    evbus_list: "the events that a query has found",
}

pub const EVBUS_OK: c_int = 0;
pub const EVBUS_ENOMEM: c_int = -1;
pub const EVBUS_EINVAL: c_int = -2;
pub const EVBUS_ETIMEDOUT: c_int = -3;
pub const EVBUS_EAWAY: c_int = -4;
pub const EVBUS_EFULL: c_int = -5;
pub const EVBUS_ETOOBIG: c_int = -6;
pub const EVBUS_ECLOSED: c_int = -7;
pub const EVBUS_ENOENT: c_int = -8;
pub const EVBUS_EPARSE: c_int = -9;
pub const EVBUS_ETLS: c_int = -10;
pub const EVBUS_EAUTH: c_int = -11;
pub const EVBUS_EDENIED: c_int = -12;
pub const EVBUS_ENOTSUP: c_int = -13;
pub const EVBUS_EDEADLK: c_int = -14;
pub const EVBUS_EFORK: c_int = -15;
pub const EVBUS_ENORESPONDER: c_int = -16;
pub const EVBUS_EREMOTE: c_int = -17;
pub const EVBUS_ESYS: c_int = -18;
pub const EVBUS_EPARTIAL: c_int = -19;

pub const EVBUS_SENT_LOCAL: c_int = 1;
pub const EVBUS_SENT_REDIS: c_int = 2;
pub const EVBUS_SENT_OUTBOX: c_int = 4;
pub const EVBUS_SENT_BATCH: c_int = 8;

pub const EVBUS_LOCAL_ONLY: c_int = 1;
pub const EVBUS_REDIS_ONLY: c_int = 2;
pub const EVBUS_NO_HISTORY: c_int = 4;
pub const EVBUS_BATCH: c_int = 8;
pub const EVBUS_FOLLOW_UP: c_int = 16;
pub const EVBUS_NO_WAIT: c_int = 32;
pub const EVBUS_TRY: c_int = 128;
pub const EVBUS_CONFIRM: c_int = 256;
pub const EVBUS_REPORT_TIMEOUT: c_int = 64;

pub const EVBUS_OBSTACLE_NONE: c_int = 0;
pub const EVBUS_OBSTACLE_PASSING: c_int = 1;
pub const EVBUS_OBSTACLE_OWN: c_int = 2;
pub const EVBUS_OBSTACLE_TOO_SMALL: c_int = 3;

pub const EVBUS_MODE_CLOSED: c_int = 0;
pub const EVBUS_MODE_LOCAL_ONLY: c_int = 1;
pub const EVBUS_MODE_HYBRID: c_int = 2;
pub const EVBUS_MODE_REDIS_ONLY: c_int = 3;
pub const EVBUS_MODE_DEGRADED: c_int = 4;

pub const EVBUS_ORIGIN_LOCAL: c_int = 1;
pub const EVBUS_ORIGIN_REDIS: c_int = 2;
pub const EVBUS_ORIGIN_REPLAY: c_int = 3;

pub const EVBUS_ACKED: c_int = 1;
pub const EVBUS_LOCAL_DONE: c_int = 2;
pub const EVBUS_EXPIRED: c_int = 3;
pub const EVBUS_EVICTED: c_int = 4;
pub const EVBUS_FAILED: c_int = 5;
pub const EVBUS_UNKNOWN: c_int = 6;

pub const EVBUS_PACKED_DATA: c_int = 1;
pub const EVBUS_PACKED_JSON: c_int = 2;
pub const EVBUS_PACKED_REQUEST: c_int = 4;
pub const EVBUS_PACKED_ANSWER: c_int = 8;

pub const EVBUS_LOG_ERROR: c_int = 1;
pub const EVBUS_LOG_WARNING: c_int = 2;
pub const EVBUS_LOG_INFO: c_int = 3;
pub const EVBUS_LOG_DEBUG: c_int = 4;

pub const EVBUS_DUPLICATE: c_int = -2;
pub const EVBUS_LATER: c_int = 1;

pub const EVBUS_TRACE_PUBLISH: c_int = 1;
pub const EVBUS_TRACE_PUBLISHED: c_int = 2;
pub const EVBUS_TRACE_HANDLE: c_int = 3;
pub const EVBUS_TRACE_HANDLED: c_int = 4;

pub type evbus_event_fn = Option<
    unsafe extern "C" fn(sub: *mut evbus_sub, event: *mut evbus_event, user: *mut c_void) -> c_int,
>;
pub type evbus_report_fn = Option<
    unsafe extern "C" fn(
        event: *mut evbus_event,
        outcome: c_int,
        error: c_int,
        receivers: i64,
        user: *mut c_void,
    ),
>;
pub type evbus_done_fn = Option<unsafe extern "C" fn(result: c_int, user: *mut c_void)>;
pub type evbus_reply_fn =
    Option<unsafe extern "C" fn(reply: *mut evbus_event, error: c_int, user: *mut c_void)>;
pub type evbus_list_fn =
    Option<unsafe extern "C" fn(list: *mut evbus_list, error: c_int, user: *mut c_void)>;
pub type evbus_text_fn =
    Option<unsafe extern "C" fn(text: *const c_char, error: c_int, user: *mut c_void)>;
pub type evbus_trace_fn = Option<
    unsafe extern "C" fn(step: c_int, event: *mut evbus_event, result: c_int, user: *mut c_void),
>;
pub type evbus_log_fn =
    Option<unsafe extern "C" fn(level: c_int, line: *const c_char, user: *mut c_void)>;
pub type evbus_free_fn = Option<unsafe extern "C" fn(user: *mut c_void)>;
pub type evbus_password_fn =
    Option<unsafe extern "C" fn(password: *mut c_char, room: usize, user: *mut c_void) -> c_int>;

extern "C" {
    // library
    pub fn evbus_version() -> *const c_char;
    pub fn evbus_version_number() -> c_int;
    pub fn evbus_has(feature: *const c_char) -> c_int;
    pub fn evbus_strerror(error: c_int) -> *const c_char;
    pub fn evbus_last_error() -> *const c_char;
    pub fn evbus_last_code() -> c_int;
    pub fn evbus_last_obstacle(id: *mut i64) -> c_int;
    pub fn evbus_set_error(code: c_int, message: *const c_char) -> c_int;
    pub fn evbus_string_free(text: *mut c_char);
    pub fn evbus_pattern_matches(pattern: *const c_char, type_: *const c_char) -> c_int;
    pub fn evbus_quote(text: *const c_char) -> *mut c_char;
    pub fn evbus_set_allocator(
        alloc: Option<unsafe extern "C" fn(usize) -> *mut c_void>,
        resize: Option<unsafe extern "C" fn(*mut c_void, usize) -> *mut c_void>,
        release: Option<unsafe extern "C" fn(*mut c_void)>,
    ) -> c_int;

    // settings
    pub fn evbus_config_new() -> *mut evbus_config;
    pub fn evbus_config_free(config: *mut evbus_config);
    pub fn evbus_config_set(
        config: *mut evbus_config,
        key: *const c_char,
        value: *const c_char,
    ) -> c_int;
    pub fn evbus_config_get(config: *const evbus_config, key: *const c_char) -> *const c_char;
    pub fn evbus_config_load_env(config: *mut evbus_config, prefix: *const c_char) -> c_int;
    pub fn evbus_config_load_vars(
        config: *mut evbus_config,
        prefix: *const c_char,
        vars: *const *const c_char,
    ) -> c_int;
    pub fn evbus_config_inherit_env(config: *mut evbus_config, vars: *const *const c_char)
        -> c_int;
    pub fn evbus_config_load_file(config: *mut evbus_config, path: *const c_char) -> c_int;
    pub fn evbus_config_set_password_source(
        config: *mut evbus_config,
        fn_: evbus_password_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_config_dump(config: *const evbus_config) -> *mut c_char;
    pub fn evbus_config_count() -> c_int;
    pub fn evbus_config_key(index: c_int) -> *const c_char;
    pub fn evbus_config_default(index: c_int) -> *const c_char;
    pub fn evbus_config_help(index: c_int) -> *const c_char;

    // bus
    pub fn evbus_open(config: *const evbus_config) -> *mut evbus;
    pub fn evbus_open_url(url: *const c_char, settings: *const c_char) -> *mut evbus;
    pub fn evbus_open_env(file: *const c_char, settings: *const c_char) -> *mut evbus;
    pub fn evbus_default() -> *mut evbus;
    pub fn evbus_close(bus: *mut evbus, timeout_ms: c_int) -> c_int;
    pub fn evbus_close_async(
        bus: *mut evbus,
        timeout_ms: c_int,
        fn_: evbus_done_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_note_crash(bus: *mut evbus) -> c_int;
    pub fn evbus_send_at_sigterm(bus: *mut evbus, replaces_handler: c_int) -> c_int;
    pub fn evbus_free(bus: *mut evbus);
    pub fn evbus_flush(bus: *mut evbus, timeout_ms: c_int) -> c_int;
    pub fn evbus_flush_async(bus: *mut evbus, fn_: evbus_done_fn, user: *mut c_void) -> c_int;
    pub fn evbus_wait_connected(bus: *mut evbus, timeout_ms: c_int) -> c_int;
    pub fn evbus_reconnect(bus: *mut evbus) -> c_int;
    pub fn evbus_set_password(bus: *mut evbus, password: *const c_char) -> c_int;
    pub fn evbus_mode(bus: *const evbus) -> c_int;
    pub fn evbus_mode_name(mode: c_int) -> *const c_char;
    pub fn evbus_node(bus: *const evbus) -> *const c_char;
    pub fn evbus_set_log(
        bus: *mut evbus,
        level: c_int,
        fn_: evbus_log_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_set_trace(bus: *mut evbus, fn_: evbus_trace_fn, user: *mut c_void) -> c_int;

    // publish
    pub fn evbus_publish(bus: *mut evbus, type_: *const c_char, json: *const c_char) -> c_int;
    pub fn evbus_publish_event(bus: *mut evbus, event: *mut evbus_event, flags: c_int) -> c_int;
    pub fn evbus_publish_correlated(
        bus: *mut evbus,
        type_: *const c_char,
        json: *const c_char,
        id: *const c_char,
    ) -> c_int;
    pub fn evbus_publish_report(
        bus: *mut evbus,
        event: *mut evbus_event,
        flags: c_int,
        fn_: evbus_report_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_set_thread_correlation(id: *const c_char) -> c_int;
    pub fn evbus_thread_correlation() -> *const c_char;

    // subscribe
    pub fn evbus_subscribe(
        bus: *mut evbus,
        pattern: *const c_char,
        options: *const c_char,
        fn_: evbus_event_fn,
        user: *mut c_void,
    ) -> *mut evbus_sub;
    pub fn evbus_sub_on_free(sub: *mut evbus_sub, fn_: evbus_free_fn) -> c_int;
    pub fn evbus_sub_wait(sub: *mut evbus_sub, timeout_ms: c_int) -> c_int;
    pub fn evbus_sub_pattern(sub: *const evbus_sub) -> *const c_char;
    pub fn evbus_sub_partition(sub: *const evbus_sub, type_: *const c_char) -> c_int;
    pub fn evbus_sub_stat(sub: *const evbus_sub, name: *const c_char) -> i64;
    pub fn evbus_unsubscribe(sub: *mut evbus_sub) -> c_int;

    // queues
    pub fn evbus_queue_open(bus: *mut evbus, options: *const c_char) -> *mut evbus_queue;
    pub fn evbus_queue_subscribe(
        queue: *mut evbus_queue,
        pattern: *const c_char,
        options: *const c_char,
        tag: i64,
    ) -> *mut evbus_sub;
    pub fn evbus_queue_next(
        queue: *mut evbus_queue,
        timeout_ms: c_int,
        event: *mut *mut evbus_event,
        tag: *mut i64,
    ) -> c_int;
    pub fn evbus_queue_next_many(
        queue: *mut evbus_queue,
        timeout_ms: c_int,
        events: *mut *mut evbus_event,
        tags: *mut i64,
        max: c_int,
    ) -> c_int;
    pub fn evbus_queue_set_cause(queue: *mut evbus_queue, event: *mut evbus_event) -> c_int;
    pub fn evbus_queue_fd(queue: *mut evbus_queue) -> c_int;
    pub fn evbus_queue_fd_dup(queue: *mut evbus_queue) -> c_int;
    pub fn evbus_queue_expect_consumer(queue: *mut evbus_queue, on: c_int) -> c_int;
    pub fn evbus_queue_stat(queue: *const evbus_queue, name: *const c_char) -> i64;
    pub fn evbus_queue_free(queue: *mut evbus_queue);

    // events
    pub fn evbus_event_new(type_: *const c_char) -> *mut evbus_event;
    pub fn evbus_event_copy(event: *const evbus_event) -> *mut evbus_event;
    pub fn evbus_event_from_json(json: *const c_char, length: usize) -> *mut evbus_event;
    pub fn evbus_event_ref(event: *mut evbus_event) -> *mut evbus_event;
    pub fn evbus_event_unref(event: *mut evbus_event);
    pub fn evbus_event_set_id(event: *mut evbus_event, id: *const c_char) -> c_int;
    pub fn evbus_event_set_version(event: *mut evbus_event, version: *const c_char) -> c_int;
    pub fn evbus_event_set_source(event: *mut evbus_event, source: *const c_char) -> c_int;
    pub fn evbus_event_set_time_us(event: *mut evbus_event, unix_us: i64) -> c_int;
    pub fn evbus_event_set_correlation(event: *mut evbus_event, id: *const c_char) -> c_int;
    pub fn evbus_event_set_cause(event: *mut evbus_event, cause: *const evbus_event) -> c_int;
    pub fn evbus_event_set_cause_id(event: *mut evbus_event, id: *const c_char) -> c_int;
    pub fn evbus_event_set_input(event: *mut evbus_event, input: *const evbus_event) -> c_int;
    pub fn evbus_event_set_json(
        event: *mut evbus_event,
        json: *const c_char,
        length: usize,
    ) -> c_int;
    pub fn evbus_event_set_bytes(
        event: *mut evbus_event,
        bytes: *const c_void,
        length: usize,
    ) -> c_int;
    pub fn evbus_event_set_attr(
        event: *mut evbus_event,
        name: *const c_char,
        value: *const c_char,
    ) -> c_int;
    pub fn evbus_event_set_attr_json(
        event: *mut evbus_event,
        name: *const c_char,
        json: *const c_char,
    ) -> c_int;
    pub fn evbus_event_set_ttl(event: *mut evbus_event, ttl_ms: i64) -> c_int;
    pub fn evbus_event_set_delay(event: *mut evbus_event, ms: i64) -> c_int;
    pub fn evbus_event_set_due_us(event: *mut evbus_event, unix_us: i64) -> c_int;
    pub fn evbus_event_type(event: *const evbus_event) -> *const c_char;
    pub fn evbus_event_id(event: *const evbus_event) -> *const c_char;
    pub fn evbus_event_version(event: *const evbus_event) -> *const c_char;
    pub fn evbus_event_source(event: *const evbus_event) -> *const c_char;
    pub fn evbus_event_node(event: *const evbus_event) -> *const c_char;
    pub fn evbus_event_correlation(event: *const evbus_event) -> *const c_char;
    pub fn evbus_event_cause_id(event: *const evbus_event) -> *const c_char;
    pub fn evbus_event_attr(event: *const evbus_event, name: *const c_char) -> *const c_char;
    pub fn evbus_event_attr_is_json(event: *const evbus_event, name: *const c_char) -> c_int;
    pub fn evbus_events_pack(
        events: *const *mut evbus_event,
        count: c_int,
        buffer: *mut c_void,
        room: usize,
    ) -> i64;
    pub fn evbus_event_attr_count(event: *const evbus_event) -> c_int;
    pub fn evbus_event_attr_name(event: *const evbus_event, index: c_int) -> *const c_char;
    pub fn evbus_event_field(event: *const evbus_event, path: *const c_char) -> *const c_char;
    pub fn evbus_event_field_int(
        event: *const evbus_event,
        path: *const c_char,
        value: *mut i64,
    ) -> c_int;
    pub fn evbus_event_field_double(
        event: *const evbus_event,
        path: *const c_char,
        value: *mut f64,
    ) -> c_int;
    pub fn evbus_event_timestamp(event: *const evbus_event) -> *const c_char;
    pub fn evbus_event_time_us(event: *const evbus_event) -> i64;
    pub fn evbus_event_ttl(event: *const evbus_event) -> i64;
    pub fn evbus_event_data(event: *const evbus_event, length: *mut usize) -> *const c_char;
    pub fn evbus_event_is_json(event: *const evbus_event) -> c_int;
    pub fn evbus_event_origin(event: *const evbus_event) -> c_int;
    pub fn evbus_event_position(event: *const evbus_event) -> *const c_char;
    pub fn evbus_event_deadline_ms(event: *const evbus_event) -> i64;
    pub fn evbus_event_to_json(event: *const evbus_event) -> *mut c_char;
    pub fn evbus_event_attempt(event: *const evbus_event) -> c_int;
    pub fn evbus_event_is_last_attempt(event: *const evbus_event) -> c_int;
    pub fn evbus_event_ack(event: *mut evbus_event) -> c_int;
    pub fn evbus_event_nack(event: *mut evbus_event, delay_ms: c_int) -> c_int;
    pub fn evbus_event_fail(
        event: *mut evbus_event,
        delay_ms: c_int,
        reason: *const c_char,
    ) -> c_int;
    pub fn evbus_event_reject(event: *mut evbus_event, reason: *const c_char) -> c_int;
    pub fn evbus_event_return(event: *mut evbus_event) -> c_int;
    pub fn evbus_event_postpone(event: *mut evbus_event, delay_ms: c_int) -> c_int;
    pub fn evbus_events_finish(events: *const *mut evbus_event, count: c_int) -> c_int;

    // requests
    pub fn evbus_request_async(
        bus: *mut evbus,
        event: *mut evbus_event,
        options: *const c_char,
        fn_: evbus_reply_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_request(
        bus: *mut evbus,
        event: *mut evbus_event,
        timeout_ms: c_int,
    ) -> *mut evbus_event;
    pub fn evbus_reply(
        bus: *mut evbus,
        request: *const evbus_event,
        reply: *mut evbus_event,
    ) -> c_int;
    pub fn evbus_reply_error(
        bus: *mut evbus,
        request: *const evbus_event,
        message: *const c_char,
    ) -> c_int;

    // history
    pub fn evbus_history_async(
        bus: *mut evbus,
        query: *const c_char,
        fn_: evbus_list_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_history(
        bus: *mut evbus,
        query: *const c_char,
        timeout_ms: c_int,
    ) -> *mut evbus_list;
    pub fn evbus_list_count(list: *const evbus_list) -> c_int;
    pub fn evbus_list_omitted(list: *const evbus_list) -> c_int;
    pub fn evbus_list_at(list: *const evbus_list, index: c_int) -> *mut evbus_event;
    pub fn evbus_list_free(list: *mut evbus_list);
    pub fn evbus_cancel_async(
        bus: *mut evbus,
        type_: *const c_char,
        id: *const c_char,
        fn_: evbus_done_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_cancel(
        bus: *mut evbus,
        type_: *const c_char,
        id: *const c_char,
        timeout_ms: c_int,
    ) -> c_int;

    // dead letters and groups
    pub fn evbus_dead_retry_async(
        bus: *mut evbus,
        letter: *const evbus_event,
        fn_: evbus_done_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_dead_retry(
        bus: *mut evbus,
        letter: *const evbus_event,
        timeout_ms: c_int,
    ) -> c_int;
    pub fn evbus_dead_drop_async(
        bus: *mut evbus,
        letter: *const evbus_event,
        fn_: evbus_done_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_dead_drop(bus: *mut evbus, letter: *const evbus_event, timeout_ms: c_int)
        -> c_int;
    pub fn evbus_groups_json_async(
        bus: *mut evbus,
        pattern: *const c_char,
        fn_: evbus_text_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_groups_json(
        bus: *mut evbus,
        pattern: *const c_char,
        timeout_ms: c_int,
    ) -> *mut c_char;
    pub fn evbus_group_pause_async(
        bus: *mut evbus,
        type_: *const c_char,
        group: *const c_char,
        fn_: evbus_done_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_group_pause(
        bus: *mut evbus,
        type_: *const c_char,
        group: *const c_char,
        timeout_ms: c_int,
    ) -> c_int;
    pub fn evbus_group_resume_async(
        bus: *mut evbus,
        type_: *const c_char,
        group: *const c_char,
        fn_: evbus_done_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_group_resume(
        bus: *mut evbus,
        type_: *const c_char,
        group: *const c_char,
        timeout_ms: c_int,
    ) -> c_int;
    pub fn evbus_group_purge_async(
        bus: *mut evbus,
        type_: *const c_char,
        group: *const c_char,
        fn_: evbus_done_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_group_purge(
        bus: *mut evbus,
        type_: *const c_char,
        group: *const c_char,
        timeout_ms: c_int,
    ) -> c_int;
    pub fn evbus_group_delete_async(
        bus: *mut evbus,
        type_: *const c_char,
        group: *const c_char,
        fn_: evbus_done_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_group_delete(
        bus: *mut evbus,
        type_: *const c_char,
        group: *const c_char,
        timeout_ms: c_int,
    ) -> c_int;
    pub fn evbus_group_limit_async(
        bus: *mut evbus,
        type_: *const c_char,
        group: *const c_char,
        events: i64,
        fn_: evbus_done_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_group_limit(
        bus: *mut evbus,
        type_: *const c_char,
        group: *const c_char,
        events: i64,
        timeout_ms: c_int,
    ) -> c_int;

    // jobs
    pub fn evbus_jobs_json_async(
        bus: *mut evbus,
        query: *const c_char,
        fn_: evbus_text_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_jobs_json(bus: *mut evbus, query: *const c_char, timeout_ms: c_int)
        -> *mut c_char;
    pub fn evbus_job_run_async(
        bus: *mut evbus,
        ref_: *const c_char,
        fn_: evbus_done_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_job_run(bus: *mut evbus, ref_: *const c_char, timeout_ms: c_int) -> c_int;
    pub fn evbus_job_remove_async(
        bus: *mut evbus,
        ref_: *const c_char,
        fn_: evbus_done_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_job_remove(bus: *mut evbus, ref_: *const c_char, timeout_ms: c_int) -> c_int;

    // durable subscriptions and leaders
    pub fn evbus_durables_json_async(
        bus: *mut evbus,
        fn_: evbus_text_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_durables_json(bus: *mut evbus, timeout_ms: c_int) -> *mut c_char;
    pub fn evbus_durables_quick_json_async(
        bus: *mut evbus,
        fn_: evbus_text_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_durables_quick_json(bus: *mut evbus, timeout_ms: c_int) -> *mut c_char;
    pub fn evbus_durable_delete_async(
        bus: *mut evbus,
        name: *const c_char,
        fn_: evbus_done_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_durable_delete(bus: *mut evbus, name: *const c_char, timeout_ms: c_int) -> c_int;
    pub fn evbus_leader_delete_async(
        bus: *mut evbus,
        name: *const c_char,
        fn_: evbus_done_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_leader_delete(bus: *mut evbus, name: *const c_char, timeout_ms: c_int) -> c_int;
    pub fn evbus_durable_skip_async(
        bus: *mut evbus,
        name: *const c_char,
        id: *const c_char,
        timeout_ms: c_int,
        fn_: evbus_done_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_durable_skip(
        bus: *mut evbus,
        name: *const c_char,
        id: *const c_char,
        timeout_ms: c_int,
    ) -> c_int;
    pub fn evbus_durable_move_async(
        bus: *mut evbus,
        kind: *const c_char,
        name: *const c_char,
        pattern: *const c_char,
        position: *const c_char,
        to: *const c_char,
        timeout_ms: c_int,
        fn_: evbus_done_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_durable_move(
        bus: *mut evbus,
        kind: *const c_char,
        name: *const c_char,
        pattern: *const c_char,
        position: *const c_char,
        to: *const c_char,
        timeout_ms: c_int,
    ) -> c_int;

    // services
    pub fn evbus_services_json_async(
        bus: *mut evbus,
        wait_ms: c_int,
        fn_: evbus_text_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_services_json(bus: *mut evbus, wait_ms: c_int) -> *mut c_char;

    // claims
    pub fn evbus_claim_async(
        bus: *mut evbus,
        key: *const c_char,
        ttl_ms: i64,
        fn_: evbus_done_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_claim(
        bus: *mut evbus,
        key: *const c_char,
        ttl_ms: i64,
        timeout_ms: c_int,
    ) -> c_int;
    pub fn evbus_renew_async(
        bus: *mut evbus,
        key: *const c_char,
        ttl_ms: i64,
        fn_: evbus_done_fn,
        user: *mut c_void,
    ) -> c_int;
    pub fn evbus_renew(
        bus: *mut evbus,
        key: *const c_char,
        ttl_ms: i64,
        timeout_ms: c_int,
    ) -> c_int;
    pub fn evbus_release(bus: *mut evbus, key: *const c_char) -> c_int;

    // answers from a queue
    pub fn evbus_queue_publish(
        queue: *mut evbus_queue,
        event: *mut evbus_event,
        flags: c_int,
        tag: i64,
    ) -> c_int;
    pub fn evbus_queue_request(
        queue: *mut evbus_queue,
        event: *mut evbus_event,
        options: *const c_char,
        tag: i64,
    ) -> c_int;
    pub fn evbus_queue_history(queue: *mut evbus_queue, query: *const c_char, tag: i64) -> c_int;
    pub fn evbus_queue_flush(queue: *mut evbus_queue, tag: i64) -> c_int;
    pub fn evbus_queue_claim(
        queue: *mut evbus_queue,
        key: *const c_char,
        ttl_ms: i64,
        tag: i64,
    ) -> c_int;
    pub fn evbus_queue_renew(
        queue: *mut evbus_queue,
        key: *const c_char,
        ttl_ms: i64,
        tag: i64,
    ) -> c_int;
    pub fn evbus_queue_cancel(
        queue: *mut evbus_queue,
        type_: *const c_char,
        id: *const c_char,
        tag: i64,
    ) -> c_int;
    pub fn evbus_queue_dead_retry(
        queue: *mut evbus_queue,
        letter: *const evbus_event,
        tag: i64,
    ) -> c_int;
    pub fn evbus_queue_dead_drop(
        queue: *mut evbus_queue,
        letter: *const evbus_event,
        tag: i64,
    ) -> c_int;
    pub fn evbus_queue_groups_json(
        queue: *mut evbus_queue,
        pattern: *const c_char,
        tag: i64,
    ) -> c_int;
    pub fn evbus_queue_services_json(queue: *mut evbus_queue, wait_ms: c_int, tag: i64) -> c_int;
    pub fn evbus_queue_group_pause(
        queue: *mut evbus_queue,
        type_: *const c_char,
        group: *const c_char,
        tag: i64,
    ) -> c_int;
    pub fn evbus_queue_group_resume(
        queue: *mut evbus_queue,
        type_: *const c_char,
        group: *const c_char,
        tag: i64,
    ) -> c_int;
    pub fn evbus_queue_group_purge(
        queue: *mut evbus_queue,
        type_: *const c_char,
        group: *const c_char,
        tag: i64,
    ) -> c_int;
    pub fn evbus_queue_group_delete(
        queue: *mut evbus_queue,
        type_: *const c_char,
        group: *const c_char,
        tag: i64,
    ) -> c_int;
    pub fn evbus_queue_group_limit(
        queue: *mut evbus_queue,
        type_: *const c_char,
        group: *const c_char,
        events: i64,
        tag: i64,
    ) -> c_int;
    pub fn evbus_queue_jobs_json(queue: *mut evbus_queue, query: *const c_char, tag: i64) -> c_int;
    pub fn evbus_queue_job_run(queue: *mut evbus_queue, ref_: *const c_char, tag: i64) -> c_int;
    pub fn evbus_queue_job_remove(queue: *mut evbus_queue, ref_: *const c_char, tag: i64) -> c_int;
    pub fn evbus_queue_durables_json(queue: *mut evbus_queue, tag: i64) -> c_int;
    pub fn evbus_queue_durable_delete(
        queue: *mut evbus_queue,
        name: *const c_char,
        tag: i64,
    ) -> c_int;
    pub fn evbus_queue_close_bus(queue: *mut evbus_queue, timeout_ms: c_int, tag: i64) -> c_int;
    pub fn evbus_queue_log(queue: *mut evbus_queue, level: c_int, tag: i64) -> c_int;
    pub fn evbus_answer_error(answer: *const evbus_event) -> c_int;
    pub fn evbus_answer_text(answer: *const evbus_event) -> *const c_char;
    pub fn evbus_answer_result(answer: *const evbus_event) -> i64;
    pub fn evbus_answer_receivers(answer: *const evbus_event) -> i64;
    pub fn evbus_answer_count(answer: *const evbus_event) -> c_int;
    pub fn evbus_answer_at(answer: *const evbus_event, index: c_int) -> *mut evbus_event;

    // statistics and health
    pub fn evbus_stat(bus: *const evbus, name: *const c_char) -> i64;
    pub fn evbus_stats_json(bus: *const evbus) -> *mut c_char;
    pub fn evbus_health_json(bus: *const evbus) -> *mut c_char;
    pub fn evbus_ready(bus: *const evbus) -> c_int;
    pub fn evbus_metrics_text(bus: *const evbus) -> *mut c_char;
    pub fn evbus_metrics_text_many(buses: *const *const evbus, count: c_int) -> *mut c_char;
}
