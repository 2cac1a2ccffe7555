/* blocking.c - the connection that waits for entries. Loop only. */
#include "redis/side/blocking.h"
#include "base/clock.h"
#include "base/err.h"
#include "redis/shard/shard.h"
#include <evbus.h>
#include <stdio.h>

enum { STREAMS_DEPTH = 5 }; /* streams, one, its entries, one, its fields */

static void on_up(struct evb_link *link, void *user)
{
    struct evb_blocking *blocking = user;
    evb_hello_send(&blocking->hello, link, &blocking->redis->login);
}

static void on_reply(struct evb_link *link, const struct evb_reply *reply, void *user)
{
    struct evb_blocking *blocking = user;
    char why[EVB_FAULT_TEXT];
    if (blocking->hello.left) {
        int rc = evb_hello_reply(&blocking->hello, reply, &blocking->server, NULL, why, sizeof why);
        if (rc != 0) {
            evb_link_fail(link, rc, why);
        } else if (blocking->hello.left == 0) {
            evb_timer_stop(&blocking->timer);
            evb_login_forget(&blocking->redis->login);
            blocking->state = EVB_BLOCKING_IDLE;
            blocking->hooks->up(blocking->user);
        }
        return;
    }
    if (blocking->state != EVB_BLOCKING_READING) {
        evb_link_fail(link, EVBUS_EPARSE, "protocol error: an answer without a question");
        return;
    }
    if (--blocking->awaited == 0) {
        evb_timer_stop(&blocking->timer);
        evb_backoff_works(&blocking->backoff);
        blocking->state = EVB_BLOCKING_IDLE;
    }
    if (evb_reply_is_error(reply, EVB_ERROR_MOVED))
        evb_redis_check_slot(blocking->redis);
    blocking->hooks->answer(reply, blocking->user);
}

/* The shard may live on without it: it comes back alone. */
static void on_down(struct evb_link *link, int error, const char *why, void *user)
{
    struct evb_blocking *blocking = user;
    (void)link;
    blocking->state = EVB_BLOCKING_PAUSED;
    evb_login_forget(&blocking->redis->login);
    if (error == EVBUS_EPARSE)
        evb_count(blocking->redis->metrics, EVB_COUNT_protocol_errors, 1);
    evb_log(blocking->redis->log, EVBUS_LOG_INFO, "redis: %s (%s)", why, evbus_strerror(error));
    int64_t wait_ms = evb_backoff_next_ms(&blocking->backoff);
    wait_ms = error == EVBUS_EAUTH ? EVB_LOGIN_PAUSE_MS : wait_ms;
    blocking->retry_at_ms = evb_clock_mono_ms() + wait_ms;
    if (error == EVBUS_EAUTH)
        wait_ms = evb_login_wait_ms(&blocking->redis->login, blocking->retry_at_ms);
    evb_timer_set(&blocking->timer, wait_ms);
    blocking->hooks->down(error, why, blocking->user);
}

static const struct evb_link_hooks hooks = {on_up, on_reply, on_down};

static void open_now(struct evb_blocking *blocking)
{
    struct evb_redis *redis = blocking->redis;
    const struct evb_tls *tls = redis->tls.set.enabled ? &redis->tls : NULL;
    blocking->state = EVB_BLOCKING_OPENING;
    evb_timer_set(&blocking->timer, redis->set.connect_timeout_ms);
    int rc = evb_redis_prepare(redis); /* they may have changed since the pair connected */
    if (rc == 0)
        rc = evb_link_open(&blocking->link, evb_target_now(&redis->target), tls);
    blocking->link.gate.max_depth = STREAMS_DEPTH;
    if (rc != 0)
        on_down(&blocking->link, rc, evbus_last_error(), blocking);
}

/* Reads first: neither a loop that was held up nor a long answer that still comes makes it dead. */
static void judge(struct evb_blocking *blocking)
{
    int64_t limit_ms = blocking->redis->set.ping_timeout_ms;
    evb_link_read(&blocking->link);
    bool waits = blocking->state == EVB_BLOCKING_OPENING || blocking->state == EVB_BLOCKING_READING;
    if (!waits || blocking->timer.at_ms)
        return;
    if (blocking->state == EVB_BLOCKING_READING &&
        evb_clock_mono_us() - blocking->link.last_read_us < limit_ms * 1000)
        evb_timer_set(&blocking->timer, limit_ms);
    else
        evb_link_fail(&blocking->link, EVBUS_ETIMEDOUT, "no answer in time");
}

static void on_timer(void *user)
{
    struct evb_blocking *blocking = user;
    if (blocking->state != EVB_BLOCKING_PAUSED) {
        judge(blocking);
        return;
    }
    int64_t wait_ms = evb_login_wait_ms(&blocking->redis->login, blocking->retry_at_ms);
    if (wait_ms > 0)
        evb_timer_set(&blocking->timer, wait_ms);
    else
        open_now(blocking);
}

int evb_blocking_init(struct evb_blocking *blocking, struct evb_redis *redis,
                      const struct evb_blocking_hooks *own, void *user)
{
    *blocking = (struct evb_blocking){.redis = redis, .hooks = own, .user = user};
    evb_link_init(&blocking->link, redis->loop, redis->metrics, "group", redis->set.max_frame,
                  &hooks, blocking);
    evb_backoff_init(&blocking->backoff, redis->set.backoff_ms, redis->set.backoff_max_ms);
    return evb_timer_init(&blocking->timer, redis->loop, on_timer, blocking);
}

void evb_blocking_fini(struct evb_blocking *blocking)
{
    evb_link_close(&blocking->link);
    evb_timer_stop(&blocking->timer);
    evb_timer_fini(&blocking->timer);
}

void evb_blocking_open(struct evb_blocking *blocking)
{
    if (blocking->state == EVB_BLOCKING_CLOSED)
        open_now(blocking);
}

void evb_blocking_close(struct evb_blocking *blocking)
{
    evb_link_close(&blocking->link);
    evb_timer_stop(&blocking->timer);
    blocking->hello.left = 0;
    if (blocking->state == EVB_BLOCKING_OPENING) /* else the pair may be signing in */
        evb_login_forget(&blocking->redis->login);
    blocking->state = EVB_BLOCKING_CLOSED;
}

void evb_blocking_ask(struct evb_blocking *blocking, const struct evb_buf *commands, size_t count,
                      size_t reply_bytes, int64_t block_ms)
{
    size_t frame = blocking->link.max_frame;
    blocking->link.gate.max_bytes = (reply_bytes > frame ? reply_bytes : frame) + frame / 4;
    blocking->awaited = count;
    blocking->state = EVB_BLOCKING_READING;
    blocking->asked_ms = evb_clock_mono_ms();
    evb_timer_set(&blocking->timer, block_ms + blocking->redis->set.ping_timeout_ms);
    if (commands->failed)
        blocking->link.gate.error = evb_gate_no_memory;
    else
        evb_link_send(&blocking->link, commands->data, commands->length);
    evb_link_flush(&blocking->link);
}
