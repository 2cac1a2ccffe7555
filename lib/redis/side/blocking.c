/* blocking.c - the connection that waits for entries. Loop only. */
#include "redis/side/blocking.h"
#include "base/clock.h"
#include <stdio.h>
#include <string.h>

enum { STREAMS_DEPTH = 5 }; /* streams, one, its entries, one, its fields */

static void on_ready(void *user)
{
    struct evb_blocking *blocking = user;
    blocking->conn.link.gate.max_depth = STREAMS_DEPTH;
    blocking->state = EVB_BLOCKING_IDLE;
    if (blocking->failure[0])
        evb_log(blocking->conn.client->log, EVB_LOG_STATE, "redis: the group connection is open");
    blocking->failure[0] = '\0';
    blocking->hooks->up(blocking->user);
}

static void on_reply(const struct evb_reply *reply, void *user)
{
    struct evb_blocking *blocking = user;
    if (blocking->state != EVB_BLOCKING_READING) {
        evb_link_fail(&blocking->conn.link, EVBUS_EPARSE,
                      "protocol error: a reply without a command");
        return;
    }
    if (--blocking->awaited == 0) {
        evb_conn_answered(&blocking->conn);
        evb_backoff_works(&blocking->backoff);
        blocking->state = EVB_BLOCKING_IDLE;
    }
    if (evb_reply_is_error(reply, EVB_ERROR_MOVED))
        evb_redis_check_slot(blocking->redis);
    blocking->hooks->answer(reply, blocking->user);
}

/* The shard may live on without it: it comes back alone. Losing the connection is routine; the
 * first failure to open it is a warning. */
static void on_down(int error, const char *why, void *user)
{
    static const char label[] = "group connection: ";
    struct evb_blocking *blocking = user;
    struct evb_client *client = blocking->conn.client;
    char text[sizeof label + EVB_FAULT_TEXT];
    snprintf(text, sizeof text, "%s%s", strstr(why, label) ? "" : label, why);
    bool opening = blocking->state == EVB_BLOCKING_OPENING;
    evb_client_report(client, opening && !blocking->failure[0] ? EVB_LOG_STATE : EVBUS_LOG_INFO,
                      error, text);
    if (opening)
        snprintf(blocking->failure, sizeof blocking->failure, "%.*s",
                 (int)sizeof blocking->failure - 1, text);
    blocking->state = EVB_BLOCKING_PAUSED;
    evb_retry_plan(&blocking->retry, &client->login, error,
                   evb_backoff_next_ms(&blocking->backoff));
    evb_timer_set(&blocking->timer, evb_retry_wait_ms(&blocking->retry, &client->login));
    blocking->hooks->down(error, why, blocking->user);
}

static void open_now(struct evb_blocking *blocking)
{
    blocking->state = EVB_BLOCKING_OPENING;
    int rc = evb_conn_open(&blocking->conn, evb_target_now(&blocking->redis->target));
    if (rc != 0)
        evb_conn_fail(&blocking->conn, rc, evbus_last_error());
}

static void on_timer(void *user)
{
    struct evb_blocking *blocking = user;
    int64_t wait_ms = evb_retry_wait_ms(&blocking->retry, &blocking->conn.client->login);
    if (wait_ms > 0)
        evb_timer_set(&blocking->timer, wait_ms);
    else
        open_now(blocking);
}

int evb_blocking_init(struct evb_blocking *blocking, struct evb_redis *redis,
                      const struct evb_blocking_hooks *hooks, void *user)
{
    static const struct evb_conn_type type = {
        .name = "group", .ready = on_ready, .reply = on_reply, .down = on_down};
    *blocking = (struct evb_blocking){.redis = redis, .hooks = hooks, .user = user};
    evb_backoff_init(&blocking->backoff, redis->set.backoff_ms, redis->set.backoff_max_ms);
    int rc = evb_conn_init(&blocking->conn, redis->client, &type, redis->set.max_frame, blocking);
    blocking->conn.deadline.kind = EVB_TIMER_HEARTBEAT;
    return rc == 0 ? evb_timer_init(&blocking->timer, redis->loop, on_timer, blocking) : rc;
}

void evb_blocking_fini(struct evb_blocking *blocking)
{
    evb_conn_fini(&blocking->conn);
    evb_timer_fini(&blocking->timer);
}

void evb_blocking_open(struct evb_blocking *blocking)
{
    if (blocking->state == EVB_BLOCKING_CLOSED)
        open_now(blocking);
}

void evb_blocking_close(struct evb_blocking *blocking)
{
    evb_conn_close(&blocking->conn);
    evb_timer_stop(&blocking->timer);
    blocking->state = EVB_BLOCKING_CLOSED;
    blocking->failure[0] = '\0';
}

void evb_blocking_ask(struct evb_blocking *blocking, const struct evb_buf *commands, size_t count,
                      size_t reply_bytes, int64_t block_ms)
{
    int64_t timeout_ms = blocking->redis->set.ping_timeout_ms;
    size_t frame = blocking->conn.link.max_frame;
    blocking->conn.link.gate.max_bytes = (reply_bytes > frame ? reply_bytes : frame) + frame / 4;
    blocking->awaited = count;
    blocking->state = EVB_BLOCKING_READING;
    blocking->asked_ms = evb_clock_mono_ms();
    evb_conn_expect(&blocking->conn, block_ms + timeout_ms, timeout_ms);
    evb_link_send_buf(&blocking->conn.link, commands);
    evb_link_flush(&blocking->conn.link);
}
