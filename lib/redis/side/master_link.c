/* master_link.c - connects to a master of a Cluster, logs in and watches for replies. Loop only. */
#include "redis/side/master_link.h"
#include <stdio.h>

enum { IDLE_MS = 60000 }; /* shorter than the idle timeouts of common load balancers */

static void dial(struct evb_master_link *master)
{
    int rc = evb_conn_open(&master->conn, evb_target_now(&master->target));
    if (rc != 0)
        evb_conn_fail(&master->conn, rc, evbus_last_error());
    else
        evb_target_race(&master->target, &master->conn.link);
}

static void on_found(const char *why, void *user)
{
    struct evb_master_link *master = user;
    if (why)
        evb_conn_fail(&master->conn, master->target.error, why);
    else
        dial(master);
}

/* A failed attempt goes on with the next address, but a refused password is not sent there. */
static void on_down(int error, const char *why, void *user)
{
    struct evb_master_link *master = user;
    char host[EVB_HOST_ROOM + 10];
    if (error != EVBUS_EAUTH && evb_target_next(&master->target)) {
        dial(master);
        return;
    }
    evb_host_show(master->endpoint.host.name, master->endpoint.host.port, host, sizeof host);
    snprintf(master->why, sizeof master->why, "master %.100s: %.200s", host, why);
    evb_client_report(master->conn.client, EVBUS_LOG_INFO, error, master->why);
    if (master->opening)
        evb_retry_plan(&master->retry, &master->conn.client->login, error, EVB_RETRY_MS);
    evb_timer_stop(&master->idle);
    evb_target_stop(&master->target);
    evb_asks_lost(&master->asks);
    master->changed(master);
}

static void on_ready(void *user)
{
    struct evb_master_link *master = user;
    master->opening = false;
    evb_target_end(&master->target);
    evb_timer_set(&master->idle, IDLE_MS);
    master->changed(master);
}

static void on_reply(const struct evb_reply *reply, void *user)
{
    struct evb_master_link *master = user;
    if (master->asks.count == 0) {
        evb_link_fail(&master->conn.link, EVBUS_EPARSE,
                      "protocol error: a reply without a command");
        return;
    }
    evb_asks_answer(&master->asks, reply);
    evb_master_link_flush(master); /* a script may have been sent again, with its text */
}

static void on_idle(void *user)
{
    struct evb_master_link *master = user;
    evb_conn_close(&master->conn);
    master->changed(master);
}

int evb_master_link_init(struct evb_master_link *master, struct evb_redis *redis,
                         const struct evb_endpoint *endpoint,
                         void (*changed)(struct evb_master_link *master))
{
    static const struct evb_conn_type type = {
        .name = "claim", .ready = on_ready, .reply = on_reply, .down = on_down};
    static const uint64_t no_events = 0;
    *master = (struct evb_master_link){.redis = redis, .endpoint = *endpoint, .changed = changed};
    evb_target_init(&master->target, redis->loop, master->endpoint.host.name, "",
                    endpoint->host.port, on_found, master);
    master->target.master = *endpoint; /* for its TLS names */
    evb_asks_init(&master->asks, &master->conn.link, &no_events, &redis->stream.scripts);
    int rc = evb_conn_init(&master->conn, redis->client, &type, redis->set.max_frame, master);
    if (rc == 0 && (rc = evb_timer_init(&master->idle, redis->loop, on_idle, master)) != 0)
        evb_conn_fini(&master->conn);
    return rc;
}

void evb_master_link_fini(struct evb_master_link *master)
{
    evb_conn_fini(&master->conn);
    evb_asks_drop(&master->asks);
    evb_target_fini(&master->target);
    evb_timer_fini(&master->idle);
}

void evb_master_link_open(struct evb_master_link *master)
{
    if (evb_retry_wait_ms(&master->retry, &master->conn.client->login) > 0)
        return;
    master->opening = true;
    master->target.count = 0; /* if the lookup fails, the last one's addresses are not tried */
    evb_conn_resolving(&master->conn, master->endpoint.host.name);
    int rc = evb_target_find(&master->target);
    if (rc == 1)
        dial(master);
    else if (rc != 0)
        evb_conn_fail(&master->conn, rc, evbus_last_error());
}

void evb_master_link_flush(struct evb_master_link *master)
{
    int64_t timeout_ms = master->redis->set.ping_timeout_ms;
    bool busy = master->asks.count > 0;
    if (busy && !master->conn.has_deadline) {
        evb_timer_stop(&master->idle);
        evb_conn_expect(&master->conn, timeout_ms, timeout_ms);
    } else if (!busy && master->conn.has_deadline) {
        evb_conn_answered(&master->conn);
        evb_timer_set(&master->idle, IDLE_MS);
    }
    evb_link_flush(&master->conn.link);
}
