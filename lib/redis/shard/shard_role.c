/*
 * shard_role.c - notices that a shard's server is no longer the master. Loop only.
 *
 * A demoted master keeps its clients. It accepts PUBLISH, which then reaches only its own
 * subscribers, and it relays the messages of the new master, except those that a full
 * resynchronization has replaced with a snapshot. Besides each heartbeat, three things therefore
 * cause a check of the role: the error READONLY, a plain PUBLISH, and a flush notice.
 *
 * Redis sends that notice to a connection with CLIENT TRACKING whenever it empties a database, as
 * it does for a snapshot (redis.io/docs/latest/develop/reference/client-side-caching). The notice
 * precedes the first relayed message, so reading stops there until the role is known.
 *
 * A Cluster forwards messages between all nodes, and has its own checks (shard_cluster.c).
 */
#include "redis/shard/shard.h"
#include "base/clock.h"
#include <evbus.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ROLE_LASTS_MS = 250 }; /* a plain PUBLISH relies on a check that is no older */
enum { NOTICE_MS = 100 };     /* a burst of flush notices causes one heartbeat */

static bool is_cluster_node(const struct evb_redis *redis)
{
    return redis->set.cluster || !strcmp(redis->server.mode, "cluster");
}

static bool has_one_address(const struct evb_redis *redis)
{
    return !redis->set.cluster && !redis->target.sentinel;
}

/* ---- checking the role ---- */

static void on_demoted(struct evb_redis *redis)
{
    redis->role.demoted = true;
    evb_outbox_doubt_master(&redis->outbox);
    if (redis->role.tracking != EVB_TRACKING_ON)
        evb_recovery_doubt(
            &redis->recovery,
            "the server became a replica, and may have relayed only some of the new "
            "master's events: the bus needs CLIENT TRACKING (+client|tracking) to prevent that");
}

int evb_redis_read_role(struct evb_redis *redis, const struct evb_reply *reply,
                        char why[EVB_FAULT_TEXT])
{
    int rc = evb_role_read(&redis->client->login, reply, &redis->server, &redis->lacks, why,
                           EVB_FAULT_TEXT);
    if (reply->kind == EVB_REPLY_ERROR)
        return rc;
    if (rc == 0)
        evb_outbox_confirm_master(&redis->outbox);
    else if (rc == EVBUS_EAWAY && !is_cluster_node(redis))
        on_demoted(redis);
    return rc;
}

/* A transient error is left to the heartbeat. */
static void on_role(const struct evb_reply *reply, void *user)
{
    struct evb_redis *redis = user;
    char why[EVB_FAULT_TEXT];
    redis->role.checks--;
    if (!reply)
        return;
    bool transient = evb_reply_is_error(reply, EVB_ERROR_RETRY);
    int rc = transient ? 0 : evb_redis_read_role(redis, reply, why);
    if (rc != 0)
        redis->proceed(redis, rc, why);
    else if (redis->role.checks == 0)
        evb_link_resume(&redis->subscriber.link);
}

static bool ask_role(struct evb_redis *redis)
{
    if (redis->publisher.state != EVB_CONN_READY || redis->lacks.told & 1U << EVB_LACK_ROLE ||
        !evb_asks_send(&redis->asks, evb_role_words(&redis->client->login), on_role, redis))
        return false;
    redis->role.checks++;
    return true;
}

void evb_redis_check_role(struct evb_redis *redis)
{
    if (redis->role.checks == 0 && !is_cluster_node(redis))
        ask_role(redis);
}

/* If the server is a replica, the connection ends before PUBLISH is answered, so the event is in
 * doubt instead of acknowledged. */
void evb_redis_guard_publish(struct evb_redis *redis)
{
    struct evb_outbox *outbox = &redis->outbox;
    const struct evb_item *next = evb_outbox_find(outbox, EVB_FIND_QUEUED);
    if (next && !(next->history && outbox->history) && !next->direct &&
        evb_clock_rough_ms() - outbox->confirmed_ms > ROLE_LASTS_MS)
        evb_redis_check_role(redis);
}

bool evb_redis_check_window(struct evb_redis *redis)
{
    if (atomic_load(&redis->outbox.window.events) == 0 || !has_one_address(redis))
        return false;
    evb_redis_check_role(redis);
    return true;
}

/* ---- flush notices ---- */

/* With RESP2, notices go to the subscribing connection that REDIRECT names. This one reads no key,
 * so Redis tracks none for it. */
void evb_redis_track_flushes(struct evb_redis *redis)
{
    int64_t id = redis->subscriber.server.client_id;
    const char *words[] = {"client", "tracking", "on", "redirect", EVB_NUMBER(id), NULL};
    bool wanted = id > 0 && redis->stream.set.enabled && !is_cluster_node(redis) &&
                  evb_server_is(&redis->server, 6, 2);
    redis->role.tracking = wanted ? EVB_TRACKING_ASKED : EVB_TRACKING_OFF;
    if (wanted)
        evb_link_command(&redis->subscriber.link, words);
}

bool evb_redis_take_tracking(struct evb_redis *redis, const struct evb_reply *reply)
{
    if (redis->role.tracking == EVB_TRACKING_ASKED) {
        bool refused = reply->kind == EVB_REPLY_ERROR;
        redis->role.tracking = refused ? EVB_TRACKING_OFF : EVB_TRACKING_ON;
        if (refused)
            evb_log(redis->log, EVBUS_LOG_INFO,
                    "redis: CLIENT TRACKING is refused (+client|tracking); without it, a master "
                    "that becomes a replica and keeps its connections can cause a gap");
        return true;
    }
    /* The channel is __redis__:invalidate, or __redict__:invalidat (sic) with Redict 7.3. */
    if (!evb_reply_fits(reply, "[$$_]") || !strstr(reply->item[1]->text, "__:invalid"))
        return false;
    if (redis->outbox.window.stored > 0 && evb_redis_state(redis) == EVB_REDIS_READY) {
        /* The notice names no database. A barrier shows whether it was this bus's. */
        redis->flush.seq = atomic_load(&redis->outbox.discarded.answered);
        redis->heart.wants_time = true;
        evb_timer_within(&redis->timer, NOTICE_MS);
    }
    if (ask_role(redis))
        evb_link_pause(&redis->subscriber.link);
    return true;
}

/* ---- telling servers apart ---- */

/* Redis subtracts whole seconds, so the uptime can be up to a second shorter. */
static int64_t read_start_ms(const char *info)
{
    static const char name[] = "\nuptime_in_seconds:";
    const char *field = strstr(info, name);
    int64_t seconds = field ? strtoll(field + sizeof name - 1, NULL, 10) : -1;
    if (seconds < 0 || seconds > INT32_MAX)
        return INT64_MIN;
    return evb_clock_rough_ms() - (seconds - 1) * 1000;
}

static void on_info(const struct evb_reply *reply, void *user)
{
    struct evb_redis *redis = user;
    const char *id = evb_reply_fits(reply, "$") ? strstr(reply->text, "\nrun_id:") : NULL;
    if (id) {
        snprintf(redis->role.id, sizeof redis->role.id, "%s", id + sizeof "\nrun_id:" - 1);
        redis->role.started_ms = read_start_ms(reply->text);
    } else if (evb_reply_is_error(reply, EVB_ERROR_DENIED)) {
        evb_log(redis->log, EVBUS_LOG_INFO,
                "redis: INFO is refused (+info); without it, failover.window resends events "
                "without history only if the bus has seen the server become a replica, and "
                "can take a flush for a restart");
    }
}

void evb_redis_identify(struct evb_redis *redis)
{
    static const char *const words[] = {"INFO", "server", NULL};
    redis->role.id[0] = redis->flush.epoch[0] = '\0';
    redis->flush.seq = UINT64_MAX;
    evb_outbox_confirm_master(&redis->outbox);
    if (redis->outbox.window.length_ms > 0 && has_one_address(redis))
        evb_asks_send(&redis->asks, words, on_info, redis);
}

static void show_server(const struct evb_redis *redis, char *out, size_t room)
{
    const struct evb_address *address = evb_target_now(&redis->target);
    if (redis->role.id[0])
        snprintf(out, room, "%s", redis->role.id);
    else if (address->path)
        snprintf(out, room, "%s", address->path);
    else
        evb_host_show(address->host, address->port, out, room);
}

bool evb_redis_has_moved(const struct evb_redis *redis)
{
    char server[sizeof redis->served];
    show_server(redis, server, sizeof server);
    return redis->role.demoted || strcmp(server, redis->served) != 0;
}

/* A run_id is random, so its first 64 bits suffice. 0: unknown. */
static uint64_t server_run(const struct evb_redis *redis)
{
    char digits[17];
    snprintf(digits, sizeof digits, "%.16s", redis->role.id);
    return strtoull(digits, NULL, 16);
}

bool evb_redis_has_kept_running(const struct evb_redis *redis)
{
    uint64_t last = redis->outbox.server;
    return last != 0 && last == server_run(redis) && !redis->role.demoted;
}

void evb_redis_adopt_server(struct evb_redis *redis)
{
    redis->may_have_lost = !evb_redis_has_kept_running(redis);
    if (redis->served[0] && evb_redis_has_moved(redis))
        redis->stream.moved_ms = redis->stream.facts.server_ms;
    show_server(redis, redis->served, sizeof redis->served);
    redis->role.demoted = false;

    redis->outbox.server = server_run(redis);
    evb_window_connect(&redis->outbox.window);
    evb_outbox_save_window(&redis->outbox);
}
