/* shard_redirect.c - what a shard does about a MOVED reply. Loop only. */
#include "redis/shard.h"
#include <evbus.h>
#include <stdio.h>

/* Published events reach the subscribers of all nodes. Keys do not: each master has its own. */
void evb_shard_bar_scripts(struct evb_redis *redis, const char *masters)
{
    if (redis->asks.barred[0])
        return;
    snprintf(redis->asks.barred, sizeof redis->asks.barred,
             "ERR this is a Redis Cluster with %s masters: history, groups, claims and leaders "
             "need cluster.nodes instead of redis.host",
             masters);
    atomic_store(&redis->several, true);
    redis->stream.no_script = true;
    evb_log(redis->log, EVBUS_LOG_WARNING, "redis: %s", redis->asks.barred + 4);
    if (redis->stream.set.enabled)
        evb_stream_lacks(&redis->stream, redis->asks.barred + 4);
}

/* The address in the reply is not used: the next attempt looks the slot up (topology/cluster.c). */
bool evb_shard_redirect(struct evb_redis *redis, const struct evb_link *link, const char *error)
{
    if (!evb_error_is(error, EVB_ERROR_MOVED))
        return false;
    if (!redis->set.cluster) /* it had one master before */
        evb_shard_bar_scripts(redis, "several");
    if (!redis->set.cluster || link != &redis->publisher)
        return false;
    redis->proceed(redis, EVBUS_EAWAY, "publisher connection: its slot has another master now");
    return true;
}
