/*
 * access.h - what a feature may do with a shard. Features call these functions instead of using the
 * fields of struct evb_redis. Loop only, except where a comment says otherwise.
 */
#ifndef EVB_REDIS_ACCESS_H
#define EVB_REDIS_ACCESS_H
#include "redis/shard/shard.h"

/* Commands on the publishing connection. They return false if it is down, and then `fn` is not
 * called. See asks.h. */
bool evb_redis_send(struct evb_redis *redis, const char *const words[], evb_ask_fn fn, void *user);
bool evb_redis_run(struct evb_redis *redis, enum evb_script script, struct evb_args *args,
                   evb_ask_fn fn, void *user); /* frees `args` */
/* Discards the replies to the pending commands of `user`. */
void evb_redis_forget(struct evb_redis *redis, const void *user);
/* An `fn` that does nothing. With NULL, a script that Redis lacks would not be called again. */
void evb_redis_ignore(const struct evb_reply *reply, void *user);
/* The next call of the script includes its text, so no retry after NOSCRIPT can reorder it. */
void evb_redis_reload_script(struct evb_redis *redis, enum evb_script script);

/* Keys and settings. Any thread. */
const char *evb_redis_key(const struct evb_redis *redis, enum evb_stream_key key);
const struct evb_redis_settings *evb_redis_settings(const struct evb_redis *redis);
const struct evb_system *evb_redis_system(const struct evb_redis *redis);

/* The state. Any thread. */
bool evb_redis_has_history(const struct evb_redis *redis);
/* True if the shard is ready but Redis refuses the history. `reason` is set then. */
bool evb_redis_lacks_history(struct evb_redis *redis, char reason[EVB_FAULT_TEXT]);
/* True if redis.host is a node of a Cluster with several masters, where no script is run. */
bool evb_redis_has_several_masters(const struct evb_redis *redis);

/* The current connection. */
bool evb_redis_runs_scripts(const struct evb_redis *redis);
bool evb_redis_has_inbox(const struct evb_redis *redis); /* the bus can receive replies */
bool evb_redis_has_version(const struct evb_redis *redis, int major, int minor); /* or later */
bool evb_redis_is_same_server(const struct evb_redis *a, const struct evb_redis *b);
int64_t evb_redis_now_ms(const struct evb_redis *redis);        /* the server's Unix time */
int64_t evb_redis_round_trip_us(const struct evb_redis *redis); /* see asks.h */
/* True if a write needs evb_redis_await() before it counts (publish.replicas). */
bool evb_redis_needs_replicas(const struct evb_redis *redis);
/* False if the server has been the master, without a restart, since the previous connection. */
bool evb_redis_may_have_lost(const struct evb_redis *redis);
/* Monotonic: the server has not started before this time; 0: unknown. */
int64_t evb_redis_running_since_ms(const struct evb_redis *redis);
bool evb_redis_has_window(const struct evb_redis *redis); /* it resends what Redis loses */
/* In an event's completion callback: true if an earlier attempt may have reached subscribers. */
bool evb_redis_was_resent(const struct evb_redis *redis);

/* Passes the status requests on `channel` (borrowed) to the inbox hook. 0 or EVBUS_ENOMEM. */
int evb_redis_listen_for_status(struct evb_redis *redis, const char *channel);

/* Components with an interface of their own. They live as long as the shard. */
struct evb_asks *evb_redis_commands(struct evb_redis *redis);
struct evb_stream *evb_redis_stream(struct evb_redis *redis);
struct evb_recovery *evb_redis_recovery(struct evb_redis *redis);
struct evb_read_queue *evb_redis_reads(struct evb_redis *redis);
struct evb_read_queue *evb_redis_holder_reads(struct evb_redis *redis);
struct evb_grouped *evb_redis_groups(struct evb_redis *redis);
struct evb_subs *evb_redis_subs(struct evb_redis *redis);
struct evb_type_counts *evb_redis_sent_types(struct evb_redis *redis);

#endif
