/* master_link.c - connects to a master of a Cluster, logs in and watches for replies. Loop only. */
#include "redis/side/master_link.h"
#include "base/clock.h"
#include <evbus.h>
#include <stdio.h>

enum { IDLE_MS = 60000 }; /* shorter than the idle timeouts of common load balancers */

static void hang_up(struct evb_master_link *master)
{
    master->state = EVB_MASTER_CLOSED;
    master->busy = false;
    master->hello.left = 0;
    evb_timer_stop(&master->timer);
    evb_target_stop(&master->target);
    evb_link_close(&master->link);
}

static void fail(struct evb_master_link *master, int error, const char *why)
{
    char host[EVB_HOST_ROOM + 10];
    evb_host_show(master->endpoint.host.name, master->endpoint.host.port, host, sizeof host);
    snprintf(master->why, sizeof master->why, "master %.100s: %.200s", host, why);
    master->error = error;
    if (master->state == EVB_MASTER_OPENING) {
        evb_login_forget(&master->login);
        master->retry_at_ms =
            evb_clock_mono_ms() + (error == EVBUS_EAUTH ? EVB_LOGIN_PAUSE_MS : EVB_RETRY_MS);
    }
    if (error == EVBUS_EPARSE)
        evb_count(master->redis->metrics, EVB_COUNT_protocol_errors, 1);
    evb_log(master->redis->log, EVBUS_LOG_INFO, "redis: %s", master->why);
    hang_up(master);
    evb_asks_lost(&master->asks);
    master->changed(master);
}

/* The lookup of the slots has just loaded its files. NULL: plaintext. */
static const struct evb_tls *tls_of(const struct evb_master_link *master)
{
    const struct evb_tls *tls = &master->redis->set.cluster->trunks.tls;
    return tls->set.enabled ? tls : NULL;
}

/* Tries the remaining addresses of the master's name. */
static void dial(struct evb_master_link *master)
{
    const struct evb_tls *tls = tls_of(master);
    int rc;
    evb_timer_set(&master->timer, master->redis->set.connect_timeout_ms);
    do
        rc = evb_link_open(&master->link, evb_target_now(&master->target), tls);
    while (rc != 0 && evb_target_next(&master->target));
    if (rc != 0)
        fail(master, rc, evbus_last_error());
}

static void on_found(const char *why, void *user)
{
    struct evb_master_link *master = user;
    if (why)
        fail(master, master->target.error, why);
    else
        dial(master);
}

/* A refused password is not sent to other addresses. */
static void on_down(struct evb_link *link, int error, const char *why, void *user)
{
    struct evb_master_link *master = user;
    (void)link;
    if (master->state == EVB_MASTER_OPENING && error != EVBUS_EAUTH &&
        evb_target_next(&master->target))
        dial(master);
    else
        fail(master, error, why);
}

static void on_up(struct evb_link *link, void *user)
{
    struct evb_master_link *master = user;
    struct evb_login *login = &master->login;
    login->warned = login->warned || master->redis->login.warned;
    int rc = evb_login_load(login);
    if (rc == 0)
        rc = evb_login_ask(login);
    if (rc == 0)
        rc = evb_login_check(login, &link->address, tls_of(master) != NULL, master->redis->log);
    if (rc == 0)
        evb_hello_send(&master->hello, link, login);
    else
        evb_link_fail(link, rc, evbus_last_error());
}

static void on_hello(struct evb_master_link *master, const struct evb_reply *reply)
{
    char why[EVB_FAULT_TEXT];
    int rc = evb_hello_reply(&master->hello, reply, &master->server, NULL, why, sizeof why);
    if (rc != 0) {
        evb_link_fail(&master->link, rc, why);
    } else if (master->hello.left == 0) {
        evb_login_forget(&master->login);
        master->state = EVB_MASTER_READY;
        evb_timer_set(&master->timer, IDLE_MS);
        master->changed(master);
    }
}

static void on_reply(struct evb_link *link, const struct evb_reply *reply, void *user)
{
    struct evb_master_link *master = user;
    if (master->hello.left) {
        on_hello(master, reply);
    } else if (master->asks.count == 0) {
        evb_link_fail(link, EVBUS_EPARSE, "protocol error: a reply without a command");
    } else {
        evb_asks_answer(&master->asks, reply);
        evb_master_link_flush(master); /* a script may have been sent again, with its text */
    }
}

/* Reads first: a loop that was held up must not call the master silent. */
static void on_timer(void *user)
{
    struct evb_master_link *master = user;
    int64_t limit_ms = master->redis->set.ping_timeout_ms;
    char why[160];
    evb_link_read(&master->link);
    if (master->state == EVB_MASTER_CLOSED || master->timer.at_ms)
        return;
    int64_t silent_ms = (evb_clock_mono_us() - master->link.last_read_us) / 1000;
    snprintf(why, sizeof why, "no reply in time%s", evb_link_silence(&master->link));
    if (master->link.stage == EVB_LINK_CLOSED) {
        fail(master, EVBUS_ETIMEDOUT, "no reply from the resolver in time");
    } else if (master->state == EVB_MASTER_READY && !master->busy) {
        hang_up(master);
        master->changed(master);
    } else if (master->busy && silent_ms < limit_ms) {
        evb_timer_set(&master->timer, limit_ms - silent_ms);
    } else {
        evb_link_fail(&master->link, EVBUS_ETIMEDOUT, why);
    }
}

int evb_master_link_init(struct evb_master_link *master, struct evb_redis *redis,
                         const struct evb_endpoint *endpoint,
                         void (*changed)(struct evb_master_link *master))
{
    static const struct evb_link_hooks hooks = {on_up, on_reply, on_down};
    static const uint64_t no_events = 0;
    *master = (struct evb_master_link){.redis = redis, .endpoint = *endpoint, .changed = changed};
    master->login = redis->set.login;
    evb_target_init(&master->target, redis->loop, master->endpoint.host.name, "",
                    endpoint->host.port, on_found, master);
    master->target.master = *endpoint; /* for its TLS names */
    evb_link_init(&master->link, redis->loop, redis->metrics, "claim", redis->set.max_frame, &hooks,
                  master);
    evb_asks_init(&master->asks, &master->link, &no_events, &redis->stream.scripts);
    return evb_timer_init(&master->timer, redis->loop, on_timer, master);
}

void evb_master_link_fini(struct evb_master_link *master)
{
    hang_up(master);
    evb_asks_drop(&master->asks);
    evb_login_fini(&master->login);
    evb_target_fini(&master->target);
    evb_timer_fini(&master->timer);
}

void evb_master_link_open(struct evb_master_link *master)
{
    bool waits = master->error == EVBUS_EAUTH
                     ? evb_login_wait_ms(&master->login, master->retry_at_ms) > 0
                     : evb_clock_mono_ms() < master->retry_at_ms;
    if (waits)
        return;
    master->state = EVB_MASTER_OPENING;
    evb_timer_set(&master->timer, master->redis->set.connect_timeout_ms);
    int rc = evb_target_find(&master->target);
    if (rc == 1)
        dial(master);
    else if (rc != 0)
        fail(master, rc, evbus_last_error());
}

void evb_master_link_flush(struct evb_master_link *master)
{
    bool busy = master->asks.count > 0;
    if (busy != master->busy)
        evb_timer_set(&master->timer, busy ? master->redis->set.ping_timeout_ms : IDLE_MS);
    master->busy = busy;
    evb_link_flush(&master->link);
}
