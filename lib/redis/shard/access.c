/* access.c - the interface of a shard for features. */
#include "redis/shard/access.h"
#include <string.h>

bool evb_redis_send(struct evb_redis *redis, const char *const words[], evb_ask_fn fn, void *user)
{
    return evb_asks_send(&redis->asks, words, fn, user);
}

bool evb_redis_run(struct evb_redis *redis, enum evb_script script, struct evb_args *args,
                   evb_ask_fn fn, void *user)
{
    return evb_asks_run(&redis->asks, script, args, fn, user);
}

void evb_redis_ignore(const struct evb_reply *, void *)
{
}

void evb_redis_forget(struct evb_redis *redis, const void *user)
{
    evb_asks_forget(&redis->asks, user);
}

void evb_redis_reload_script(struct evb_redis *redis, enum evb_script script)
{
    redis->asks.text[script] = EVB_TEXT_NEEDED;
}

const char *evb_redis_key(const struct evb_redis *redis, enum evb_stream_key key)
{
    return redis->stream.keys[key];
}

const struct evb_system *evb_redis_system(const struct evb_redis *redis)
{
    return &redis->set.stream.system;
}

const struct evb_redis_settings *evb_redis_settings(const struct evb_redis *redis)
{
    return &redis->set;
}

bool evb_redis_has_history(const struct evb_redis *redis)
{
    return evb_stream_is_on(&redis->stream);
}

bool evb_redis_lacks_history(struct evb_redis *redis, char reason[EVB_FAULT_TEXT])
{
    if (evb_redis_state(redis) != EVB_REDIS_READY ||
        atomic_load(&redis->stream.state) != EVB_STREAM_LACKING)
        return false;
    evb_fault_read(&redis->no_history, reason, EVB_FAULT_TEXT);
    return true;
}

bool evb_redis_has_several_masters(const struct evb_redis *redis)
{
    return atomic_load(&redis->several);
}

bool evb_redis_runs_scripts(const struct evb_redis *redis)
{
    return !redis->stream.no_script && !redis->asks.barred[0];
}

bool evb_redis_has_inbox(const struct evb_redis *redis)
{
    return !redis->heart.fence.no_inbox;
}

bool evb_redis_has_version(const struct evb_redis *redis, int major, int minor)
{
    return evb_server_is(&redis->server, major, minor);
}

bool evb_redis_is_same_server(const struct evb_redis *a, const struct evb_redis *b)
{
    return strcmp(a->served, b->served) == 0;
}

int64_t evb_redis_now_ms(const struct evb_redis *redis)
{
    return evb_recovery_now_ms(&redis->recovery);
}

int64_t evb_redis_round_trip_us(const struct evb_redis *redis)
{
    return redis->asks.round_trip_us;
}

bool evb_redis_needs_replicas(const struct evb_redis *redis)
{
    return redis->outbox.replicas > 0;
}

bool evb_redis_may_have_lost(const struct evb_redis *redis)
{
    return redis->may_have_lost;
}

/* Its uptime is in whole seconds. */
int64_t evb_redis_running_since_ms(const struct evb_redis *redis)
{
    return redis->role.id[0] && redis->role.started_ms > 0 ? redis->role.started_ms - 2000 : 0;
}

bool evb_redis_has_window(const struct evb_redis *redis)
{
    return redis->outbox.window.length_ms > 0;
}

bool evb_redis_was_resent(const struct evb_redis *redis)
{
    return redis->outbox.doubtful;
}

int evb_redis_listen_for_status(struct evb_redis *redis, const char *channel)
{
    redis->status = (struct evb_text){channel, (uint32_t)strlen(channel)};
    return evb_subs_add_optional(&redis->subs, channel, redis->status.length);
}

struct evb_asks *evb_redis_commands(struct evb_redis *redis)
{
    return &redis->asks;
}

struct evb_stream *evb_redis_stream(struct evb_redis *redis)
{
    return &redis->stream;
}

struct evb_recovery *evb_redis_recovery(struct evb_redis *redis)
{
    return &redis->recovery;
}

struct evb_read_queue *evb_redis_reads(struct evb_redis *redis)
{
    return &redis->reads;
}

struct evb_read_queue *evb_redis_holder_reads(struct evb_redis *redis)
{
    return &redis->holder_reads;
}

struct evb_grouped *evb_redis_groups(struct evb_redis *redis)
{
    return &redis->grouped;
}

struct evb_subs *evb_redis_subs(struct evb_redis *redis)
{
    return &redis->subs;
}

struct evb_type_counts *evb_redis_sent_types(struct evb_redis *redis)
{
    return &redis->sent;
}
