/* report.c - what the bus tells of itself: counters, health and statistics as JSON. Any thread. */
#include "base/minmax.h"
#include "bus/states.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/json_write.h"
#include "bus/feature.h"
#include "bus/health.h"
#include "bus/subscribe.h"
#include "config/url.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { GAUGES_MOST = 64 };

static int64_t gauge_outbox_events(const struct evbus *bus)
{
    return atomic_load(&bus->account.owed.events);
}

static int64_t gauge_failover_events(const struct evbus *bus)
{
    int64_t events = atomic_load(&bus->account.resent.events);
    EVB_PARTITIONS(bus, part)
        events += atomic_load(&part->redis.outbox.window.events);
    return events;
}

static int64_t gauge_failover_window(const struct evbus *bus)
{
    int64_t held_ms = INT64_MAX;
    EVB_PARTITIONS(bus, part)
        held_ms = evb_min(held_ms, atomic_load(&part->redis.outbox.window.held_ms));
    return held_ms;
}

static int64_t gauge_outbox_bytes(const struct evbus *bus)
{
    return evb_account_bytes(&bus->account);
}

static int64_t gauge_subscriptions(const struct evbus *bus)
{
    pthread_mutex_t *lock = (pthread_mutex_t *)&bus->registry.lock;
    pthread_mutex_lock(lock);
    int64_t count = (int64_t)bus->registry.sub_count;
    pthread_mutex_unlock(lock);
    return count;
}

static int64_t gauge_workers(const struct evbus *bus)
{
    return evb_workers_running(&bus->workers);
}

static int64_t gauge_lag(const struct evbus *bus)
{
    return evb_loop_lag_ms(&bus->loop) * 1000;
}

static int64_t gauge_lag_max(const struct evbus *bus)
{
    return evb_loop_longest_ms(&bus->loop) * 1000;
}

static int64_t gauge_rtt(const struct evbus *bus)
{
    int64_t longest_us = -1;
    EVB_PARTITIONS(bus, part)
        longest_us = evb_max(longest_us, atomic_load(&part->redis.rtt_us));
    return longest_us;
}

/* The first one that is away, else the first. */
static const struct evb_partition *worst(const struct evbus *bus)
{
    EVB_PARTITIONS(bus, part)
        if (!evb_partition_is_ready(part))
            return part;
    return bus->partition;
}

static int64_t gauge_uptime(const struct evbus *bus)
{
    return evb_clock_mono_ms() - bus->opened_ms;
}

static int64_t gauge_connected(const struct evbus *bus)
{
    return evb_bus_is_ready(bus);
}

static int64_t gauge_away(const struct evbus *bus)
{
    int64_t since_ms = atomic_load(&bus->away_since_ms);
    return atomic_load(&bus->away_ms) + (since_ms ? evb_clock_mono_ms() - since_ms : 0);
}

static int64_t gauge_retry(const struct evbus *bus)
{
    int64_t at_ms = atomic_load(&worst(bus)->redis.retry_at_ms);
    return at_ms ? evb_max(at_ms - evb_clock_mono_ms(), 0) : 0;
}

static int64_t gauge_events_limit(const struct evbus *bus)
{
    return bus->account.max_events;
}

static int64_t gauge_bytes_limit(const struct evbus *bus)
{
    return bus->account.max_bytes;
}

static int64_t gauge_ready(const struct evbus *bus)
{
    return evbus_ready(bus);
}

static int64_t gauge_healthy(const struct evbus *bus)
{
    char reason[EVB_REASON_TEXT];
    evb_bus_health(bus, reason);
    return !reason[0];
}

static const struct evb_gauge core_gauges[] = {
    {"outbox_events_limit", gauge_events_limit},
    {"outbox_bytes_limit", gauge_bytes_limit},
    {"ready", gauge_ready},
    {"healthy", gauge_healthy},
    {"connected", gauge_connected},
    {"away_ms", gauge_away},
    {"retry_in_ms", gauge_retry},
    {"queued", evb_bus_queued},
    {"outbox_events", gauge_outbox_events},
    {"outbox_bytes", gauge_outbox_bytes},
    {"failover_events", gauge_failover_events},
    {"failover_window_ms", gauge_failover_window},
    {"subscriptions", gauge_subscriptions},
    {"workers", gauge_workers},
    {"rtt_us", gauge_rtt},
    {"loop_lag_us", gauge_lag},
    {"loop_lag_max_us", gauge_lag_max},
    {"uptime_ms", gauge_uptime},
    {NULL, NULL},
};

static size_t list_gauges(const struct evbus *bus, const struct evb_gauge *list[GAUGES_MOST])
{
    size_t count = 0;
    for (int i = -1; i < bus->features; i++) {
        const struct evb_gauge *gauge = i < 0 ? core_gauges : evb_features[i]->gauges;
        for (; gauge && gauge->name && count < GAUGES_MOST; gauge++)
            list[count++] = gauge;
    }
    return count;
}

int64_t evbus_stat(const evbus *bus, const char *name)
{
    int rc = evb_bus_check(bus, true);
    if (rc != 0)
        return rc;
    if (!name)
        return evb_fail(EVBUS_EINVAL, "evbus_stat: no name (NULL)");
    for (int i = 0; i < EVB_COUNTER_COUNT; i++)
        if (!strcmp(evb_metrics_name((enum evb_counter)i), name))
            return evb_metrics_read(&bus->metrics, (enum evb_counter)i);
    const struct evb_gauge *gauges[GAUGES_MOST];
    for (size_t i = 0, count = list_gauges(bus, gauges); i < count; i++)
        if (!strcmp(gauges[i]->name, name))
            return gauges[i]->read(bus);
    return evb_fail(EVBUS_ENOENT, "no statistic is called %s: evbus_stats_json() lists them", name);
}

/* ---- JSON: members are sorted by name, so that two reports are easy to compare ---- */

static char *take_report(struct evb_buf *out)
{
    evb_buf_char(out, '}');
    char *text = evb_buf_take(out);
    if (!text)
        evb_fail_memory();
    return text;
}

/* ---- statistics ---- */

static void write_sub(struct evb_buf *out, const evbus_sub *sub)
{
    static const char *const wires[] = {"local", "pending", "live", "refused"};
    static const char *const first[] = {"caught_up", "delivered", "dropped",
                                        "failed",    "lag_ms",    "leading"};
    static const char *const then[] = {"peak", "polled", "queued"};
    pthread_mutex_lock(&sub->entry->registry->lock);
    int wire = sub->scope & EVB_FROM_REDIS ? sub->entry->wire : EVB_WIRE_NONE;
    pthread_mutex_unlock(&sub->entry->registry->lock);
    evb_json_begin(out, NULL, '{');
    for (size_t i = 0; i < EVB_COUNT(first); i++)
        evb_json_integer(out, first[i], evbus_sub_stat(sub, first[i]));
    evb_json_text(out, "pattern", sub->entry->pattern);
    for (size_t i = 0; i < EVB_COUNT(then); i++)
        evb_json_integer(out, then[i], evbus_sub_stat(sub, then[i]));
    evb_json_text(out, "redis", wires[wire]);
    evb_json_bool(out, "slow", evbus_sub_stat(sub, "slow") == 1);
    evb_buf_char(out, '}');
}

static void write_subs(struct evb_buf *out, const char *name, const struct evbus *bus)
{
    struct evb_walk walk = evb_registry_walk(&bus->registry);
    evb_json_begin(out, name, '[');
    while (evb_walk_next(&walk))
        write_sub(out, walk.sub);
    evb_buf_char(out, ']');
    out->failed |= walk.failed;
}

struct statistic { /* the list of subscriptions, else `text`, else `number` */
    const char *name, *text;
    int64_t number;
    bool lists_subs;
};

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct statistic *)a)->name, ((const struct statistic *)b)->name);
}

char *evbus_stats_json(const evbus *bus)
{
    if (evb_bus_check(bus, true) != 0)
        return NULL;
    const struct evb_gauge *gauges[GAUGES_MOST];
    struct evb_buf out = {0};
    size_t count = 5;
    struct statistic stats[5 + EVB_COUNTER_COUNT + GAUGES_MOST] = {
        {"per_subscription", .lists_subs = true},
        {"bus", .text = bus->source},
        {"node", .text = bus->node},
        {"version", .text = evbus_version()},
        {"mode", .text = evbus_mode_name(atomic_load(&bus->mode))}};
    for (enum evb_counter i = 0; i < EVB_COUNTER_COUNT; i++)
        stats[count++] =
            (struct statistic){evb_metrics_name(i), .number = evb_metrics_read(&bus->metrics, i)};
    for (size_t i = 0, most = list_gauges(bus, gauges); i < most; i++)
        stats[count++] = (struct statistic){gauges[i]->name, .number = gauges[i]->read(bus)};
    qsort(stats, count, sizeof *stats, by_name);
    evb_json_begin(&out, NULL, '{');
    for (size_t i = 0; i < count; i++) {
        if (stats[i].lists_subs)
            write_subs(&out, stats[i].name, bus);
        else if (stats[i].text)
            evb_json_text(&out, stats[i].name, stats[i].text);
        else
            evb_json_integer(&out, stats[i].name, stats[i].number);
    }
    return take_report(&out);
}

/* ---- health ---- */

/* `sentinel`: which one named the address last; "" where none is asked. */
static void find_address(const struct evbus *bus, char *address, char *sentinel, size_t room)
{
    const struct evb_redis *redis = &worst(bus)->redis;
    struct evb_sentinel *sentinels = redis->target.sentinel;
    address[0] = sentinel[0] = '\0';
    if (sentinels) {
        evb_fault_read(&sentinels->named, address, room);
        evb_fault_read(&sentinels->asked, sentinel, room);
    } else if (bus->cluster) {
        snprintf(address, room, "%s", evb_config_text(bus->config, EVB_CFG_CLUSTER_NODES));
    } else if (bus->wants_redis && redis->set.path[0]) {
        snprintf(address, room, "%s%s",
                 evb_url_is_memory(redis->set.path) ? "" : "unix:", redis->set.path);
    } else if (bus->wants_redis) {
        snprintf(address, room, "%s:%d", redis->set.host, redis->set.port);
    }
}

/* Which setting to change; "": none. */
static void find_advice(const struct evbus *bus, char out[EVB_FAULT_TEXT])
{
    const char *advice = atomic_load(&bus->advice);
    EVB_PARTITIONS(bus, part)
        if (evb_fault_read(&part->redis.advice, out, EVB_FAULT_TEXT) ||
            evb_grouped_advise(&part->redis.grouped, out, EVB_FAULT_TEXT))
            return;
    snprintf(out, EVB_FAULT_TEXT, "%s", advice ? advice : "");
}

static void write_redis(struct evb_buf *out, const struct evbus *bus)
{
    static const char *const verify[] = {"full", "ca", "none"};
    const struct evb_redis *redis = &worst(bus)->redis;
    char address[600], sentinel[600], error[EVB_FAULT_TEXT], missing[EVB_FAULT_TEXT],
        advice[EVB_FAULT_TEXT], latency_ms[40] = "null";
    enum evb_redis_state state = (enum evb_redis_state)atomic_load(&redis->state);
    bool connected = state == EVB_REDIS_READY, tls = redis->set.tls.enabled;
    int64_t rtt_us = gauge_rtt(bus), retry_ms = atomic_load(&redis->retry_at_ms);
    int64_t left_ms = retry_ms - evb_clock_mono_ms();
    find_address(bus, address, sentinel, sizeof address);
    find_advice(bus, advice);
    if (rtt_us >= 0)
        snprintf(latency_ms, sizeof latency_ms, "%lld.%03d", (long long)rtt_us / 1000,
                 (int)(rtt_us % 1000));
    int code = evb_fault_read((struct evb_fault *)&redis->fault, error, sizeof error);
    if (connected && !code)
        code = evb_bus_refusal(bus, error);
    evb_fault_read((struct evb_fault *)&redis->missing, missing, sizeof missing);
    evb_json_begin(out, "redis", '{');
    evb_json_text(out, "address", address);
    evb_json_text_or_null(out, "advice", advice);
    evb_json_integer(out, "attempts", atomic_load(&redis->attempts));
    evb_json_bool(out, "cluster", bus->cluster || atomic_load(&redis->several));
    evb_json_bool(out, "connected", connected);
    evb_json_integer(out, "error_code", code);
    evb_json_text_or_null(out, "last_error", error);
    evb_json_raw(out, "latency_ms", latency_ms);
    evb_json_text_or_null(out, "missing_commands", missing);
    evb_json_raw(out, "retry_in_ms", retry_ms ? EVB_NUMBER(left_ms > 0 ? left_ms : 0) : "null");
    evb_json_text(out, "role", connected ? "master" : NULL);
    evb_json_text_or_null(out, "sentinel", sentinel);
    evb_json_text(out, "state", evb_redis_state_name(state));
    evb_json_bool(out, "tls", tls);
    evb_json_text(out, "tls_verify", tls ? verify[redis->set.tls.verify] : NULL);
    evb_buf_char(out, '}');
}

/* The first one whose history is not on, else the first. */
static const struct evb_partition *without_history(const struct evbus *bus)
{
    EVB_PARTITIONS(bus, part)
        if (!evb_stream_is_on(&part->redis.stream))
            return part;
    return bus->partition;
}

static void write_history(struct evb_buf *out, const struct evbus *bus)
{
    const struct evb_redis *redis = &without_history(bus)->redis;
    char reason[EVB_FAULT_TEXT] = "";
    const char *state = evb_stream_state_name(&redis->stream);
    if (atomic_load(&redis->stream.state) == EVB_STREAM_LACKING)
        evb_fault_read((struct evb_fault *)&redis->no_history, reason, sizeof reason);
    evb_json_begin(out, "history", '{');
    evb_json_bool(out, "enabled", bus->keeps_history);
    evb_json_text_or_null(out, "reason", reason);
    evb_json_text(out, "state", state);
    evb_buf_char(out, '}');
}

static void write_outbox(struct evb_buf *out, const struct evbus *bus)
{
    evb_json_begin(out, "outbox", '{');
    evb_json_integer(out, "bytes", atomic_load(&bus->account.owed.bytes));
    evb_json_integer(out, "bytes_limit", bus->account.max_bytes);
    evb_json_integer(out, "events", gauge_outbox_events(bus));
    evb_json_integer(out, "limit", bus->account.max_events);
    if (bus->directory)
        evb_json_integer(out, "orphaned", evbus_stat(bus, "orphaned_events"));
    evb_buf_char(out, '}');
}

static void write_scopes(struct evb_buf *out, const struct evbus *bus)
{
    int64_t count[EVB_SCOPES];
    out->failed |= !evb_bus_scopes(bus, count);
    evb_json_begin(out, "subscriptions", '{');
    evb_json_integer(out, "local", count[EVB_SCOPE_BOTH] + count[EVB_SCOPE_LOCAL]);
    evb_json_integer(out, "redis",
                     bus->wants_redis ? count[EVB_SCOPE_BOTH] + count[EVB_SCOPE_REDIS] : 0);
    evb_buf_char(out, '}');
}

char *evbus_health_json(const evbus *bus)
{
    struct evb_buf out = {0};
    if (evb_bus_check(bus, true) != 0)
        return NULL;
    int mode = atomic_load(&bus->mode);
    char reason[EVB_REASON_TEXT];
    const char *status = evb_bus_health(bus, reason);
    evb_json_begin(&out, NULL, '{');
    evb_json_begin(&out, "checks", '{');
    evb_json_begin(&out, "eventBus", '{');
    evb_json_bool(&out, "connected", evb_bus_is_ready(bus));
    evb_json_bool(&out, "redisEnabled", bus->wants_redis);
    evb_buf_text(&out, "}}");
    write_history(&out, bus);
    for (int i = 0; i < bus->features; i++)
        if (evb_features[i]->health) {
            evb_json_raw(&out, evb_features[i]->name, "");
            evb_features[i]->health(bus, &out);
        }
    evb_json_bool(&out, "live", mode != EVBUS_MODE_CLOSED);
    evb_json_text(&out, "mode", evbus_mode_name(mode));
    evb_json_text(&out, "node", bus->node);
    write_outbox(&out, bus);
    evb_json_bool(&out, "ready", evbus_ready(bus));
    evb_json_text_or_null(&out, "reason", reason);
    write_redis(&out, bus);
    evb_states_write(&out, atomic_load(&bus->states.current));
    evb_json_text(&out, "status", status);
    write_scopes(&out, bus);
    evb_json_integer(&out, "uptime_ms", gauge_uptime(bus));
    evb_json_text(&out, "version", evbus_version());
    return take_report(&out);
}
