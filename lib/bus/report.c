/* report.c - what the bus tells of itself: counters, health and statistics as JSON. Any thread. */
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/json.h"
#include "bus/feature.h"
#include "bus/subscribe.h"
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
    int64_t events = 0;
    EVB_PARTITIONS(bus, part)
        events += atomic_load(&part->redis.outbox.window.events);
    return events;
}

static int64_t gauge_failover_window(const struct evbus *bus)
{
    int64_t held_ms = INT64_MAX;
    EVB_PARTITIONS(bus, part) {
        int64_t ms = atomic_load(&part->redis.outbox.window.held_ms);
        held_ms = ms < held_ms ? ms : held_ms;
    }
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
    EVB_PARTITIONS(bus, part) {
        int64_t us = atomic_load(&part->redis.rtt_us);
        longest_us = us > longest_us ? us : longest_us;
    }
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

static int64_t gauge_queued(const struct evbus *bus)
{
    return evb_bus_queued(bus);
}

static int64_t gauge_away(const struct evbus *bus)
{
    int64_t since_ms = atomic_load(&bus->away_since_ms);
    return atomic_load(&bus->away_ms) + (since_ms ? evb_clock_mono_ms() - since_ms : 0);
}

static int64_t gauge_retry(const struct evbus *bus)
{
    int64_t at_ms = atomic_load(&worst(bus)->redis.retry_at_ms);
    int64_t left_ms = at_ms ? at_ms - evb_clock_mono_ms() : 0;
    return left_ms > 0 ? left_ms : 0;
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

static const struct evb_gauge core_gauges[] = {
    {"outbox_events_limit", gauge_events_limit},
    {"outbox_bytes_limit", gauge_bytes_limit},
    {"ready", gauge_ready},
    {"connected", gauge_connected},
    {"away_ms", gauge_away},
    {"retry_in_ms", gauge_retry},
    {"queued", gauge_queued},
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

/* ---- JSON ---- */

/* A member of an object: its value is `json` as it stands, else `text` in quotes, else `number`. */
struct member {
    const char *name, *json, *text;
    int64_t number;
};

static const char *truth(bool value)
{
    return value ? "true" : "false";
}

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct member *)a)->name, ((const struct member *)b)->name);
}

/* Sorts the members, so that two reports are easy to compare. */
static void write_object(struct evb_buf *out, struct member *members, size_t count)
{
    qsort(members, count, sizeof *members, by_name);
    for (size_t i = 0; i < count; i++) {
        const struct member *member = &members[i];
        evb_buf_printf(out, "%c\"%s\":", i ? ',' : '{', member->name);
        if (member->json)
            evb_buf_text(out, member->json);
        else if (member->text)
            evb_json_quote(out, member->text, strlen(member->text));
        else
            evb_buf_printf(out, "%lld", (long long)member->number);
    }
    evb_buf_char(out, '}');
}

/* What goes into another object; "" when memory ran out, which that one finds out, too. */
static const char *inner(const struct evb_buf *buf, bool *failed)
{
    *failed = *failed || buf->failed;
    return buf->failed ? "" : buf->data;
}

static char *take_report(struct evb_buf *buf, bool failed)
{
    char *text = failed ? NULL : evb_buf_take(buf);
    if (!text)
        evb_fail_memory();
    evb_buf_fini(buf);
    return text;
}

/* ---- statistics ---- */

static void write_sub(struct evb_buf *out, const evbus_sub *sub)
{
    static const char *const stats[] = {"delivered", "failed", "dropped", "queued",
                                        "peak",      "polled", "leading", "lag_ms"};
    static const char *const wires[] = {"local", "pending", "live", "refused"};
    pthread_mutex_lock(&sub->entry->registry->lock);
    int wire = sub->scope & EVB_FROM_REDIS ? sub->entry->wire : EVB_WIRE_NONE;
    pthread_mutex_unlock(&sub->entry->registry->lock);
    struct member members[EVB_COUNT(stats) + 3] = {
        {"pattern", .text = sub->entry->pattern},
        {"redis", .text = wires[wire]},
        {"slow", .json = truth(evbus_sub_stat(sub, "slow") == 1)}};
    for (size_t i = 0; i < EVB_COUNT(stats); i++)
        members[3 + i] = (struct member){stats[i], .number = evbus_sub_stat(sub, stats[i])};
    write_object(out, members, EVB_COUNT(members));
}

/* False: no memory. */
static bool write_subs(struct evb_buf *out, const struct evbus *bus)
{
    size_t count;
    evbus_sub **subs = evb_registry_list((struct evb_registry *)&bus->registry, &count);
    evb_buf_char(out, '[');
    for (size_t i = 0; i < count; i++) {
        if (i)
            evb_buf_char(out, ',');
        write_sub(out, subs[i]);
        evb_sub_unref(subs[i]);
    }
    evb_buf_char(out, ']');
    bool listed = subs != NULL;
    evb_free(subs);
    return listed;
}

char *evbus_stats_json(const evbus *bus)
{
    const struct evb_gauge *gauges[GAUGES_MOST];
    struct member members[5 + EVB_COUNTER_COUNT + GAUGES_MOST];
    struct evb_buf out, subs;
    size_t count = 0;
    if (evb_bus_check(bus, true) != 0)
        return NULL;
    evb_buf_init(&out);
    evb_buf_init(&subs);
    bool failed = !write_subs(&subs, bus);
    members[count++] = (struct member){"per_subscription", .json = inner(&subs, &failed)};
    members[count++] = (struct member){"bus", .text = bus->source};
    members[count++] = (struct member){"node", .text = bus->node};
    members[count++] = (struct member){"version", .text = evbus_version()};
    members[count++] = (struct member){"mode", .text = evbus_mode_name(atomic_load(&bus->mode))};
    for (int i = 0; i < EVB_COUNTER_COUNT; i++)
        members[count++] =
            (struct member){evb_metrics_name((enum evb_counter)i),
                            .number = evb_metrics_read(&bus->metrics, (enum evb_counter)i)};
    for (size_t i = 0, most = list_gauges(bus, gauges); i < most; i++)
        members[count++] = (struct member){gauges[i]->name, .number = gauges[i]->read(bus)};
    write_object(&out, members, count);
    evb_buf_fini(&subs);
    return take_report(&out, failed);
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
        snprintf(address, room, "unix:%s", redis->set.path);
    } else if (bus->wants_redis) {
        snprintf(address, room, "%s:%d", redis->set.host, redis->set.port);
    }
}

static bool is_redis_full(const struct evbus *bus)
{
    EVB_PARTITIONS(bus, part)
        if (evb_partition_is_ready(part) && atomic_load(&part->redis.stream.full))
            return true;
    return false;
}

/* Redis is connected, but full, or it refuses a command that the bus retries. */
static bool is_redis_refusing(const struct evbus *bus)
{
    char error[EVB_FAULT_TEXT];
    EVB_PARTITIONS(bus, part)
        if (evb_partition_is_ready(part) &&
            evb_fault_read(&part->redis.refusal, error, sizeof error))
            return true;
    return is_redis_full(bus);
}

/* Which setting to change; "": none. */
static void find_advice(const struct evbus *bus, char out[EVB_FAULT_TEXT])
{
    const char *advice = atomic_load(&bus->advice);
    EVB_PARTITIONS(bus, part)
        if (evb_fault_read(&part->redis.advice, out, EVB_FAULT_TEXT))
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
    EVB_PARTITIONS(bus, part)
        if (connected && !code)
            code = evb_fault_read(&part->redis.refusal, error, sizeof error);
    if (connected && is_redis_full(bus)) {
        code = EVBUS_EREMOTE;
        snprintf(error, sizeof error, EVB_FULL_TEXT);
    }
    evb_fault_read((struct evb_fault *)&redis->missing, missing, sizeof missing);
    struct member members[] = {
        {"connected", .json = truth(connected)},
        {"address", .text = address},
        {"sentinel", .json = sentinel[0] ? NULL : "null", .text = sentinel},
        {"tls", .json = truth(tls)},
        {"tls_verify", .json = tls ? NULL : "null", .text = verify[redis->set.tls.verify]},
        {"state", .text = evb_redis_state_name(state)},
        {"attempts", .number = atomic_load(&redis->attempts)},
        {"role", .json = connected ? NULL : "null", .text = "master"},
        {"latency_ms", .json = latency_ms},
        {"retry_in_ms", .json = retry_ms ? NULL : "null", .number = left_ms > 0 ? left_ms : 0},
        {"cluster", .json = truth(bus->cluster || atomic_load(&redis->several))},
        {"advice", .json = advice[0] ? NULL : "null", .text = advice},
        {"missing_commands", .json = missing[0] ? NULL : "null", .text = missing},
        {"error_code", .number = code},
        {"last_error", .json = error[0] ? NULL : "null", .text = error}};
    write_object(out, members, EVB_COUNT(members));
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
    struct member members[] = {{"enabled", .json = truth(bus->keeps_history)},
                               {"state", .text = state},
                               {"reason", .json = reason[0] ? NULL : "null", .text = reason}};
    write_object(out, members, EVB_COUNT(members));
}

static bool count_scopes(const struct evbus *bus, int64_t *local, int64_t *remote)
{
    int64_t count[EVB_SCOPES];
    bool counted = evb_bus_scopes(bus, count);
    *local = count[EVB_SCOPE_BOTH] + count[EVB_SCOPE_LOCAL];
    *remote = bus->wants_redis ? count[EVB_SCOPE_BOTH] + count[EVB_SCOPE_REDIS] : 0;
    return counted;
}

int evbus_ready(const evbus *bus)
{
    if (evb_bus_check(bus, true) != 0)
        return 0;
    int mode = atomic_load(&bus->mode);
    return atomic_load(&bus->state) == EVB_BUS_OPEN &&
           (mode != EVBUS_MODE_DEGRADED ||
            !evb_config_number(bus->config, EVB_CFG_HEALTH_REQUIRE_REDIS));
}

static const char *status_name(int mode, bool ready, bool refusing)
{
    return mode == EVBUS_MODE_CLOSED                  ? "unhealthy"
           : mode != EVBUS_MODE_DEGRADED && !refusing ? "healthy"
           : ready                                    ? "degraded"
                                                      : "unhealthy";
}

enum { REDIS, HISTORY, SCOPES, OUTBOX, FEATURES, PARTS = FEATURES + EVB_PARTS_MOST };

static void write_parts(struct evb_buf part[PARTS], const struct evbus *bus, int64_t local,
                        int64_t remote)
{
    struct member scopes[] = {{"local", .number = local}, {"redis", .number = remote}};
    struct member outbox[] = {{"events", .number = gauge_outbox_events(bus)},
                              {"limit", .number = bus->account.max_events},
                              {"bytes", .number = atomic_load(&bus->account.owed.bytes)},
                              {"bytes_limit", .number = bus->account.max_bytes}};
    for (int i = 0; i < PARTS; i++)
        evb_buf_init(&part[i]);
    write_redis(&part[REDIS], bus);
    write_history(&part[HISTORY], bus);
    write_object(&part[SCOPES], scopes, EVB_COUNT(scopes));
    write_object(&part[OUTBOX], outbox, EVB_COUNT(outbox));
    for (int i = 0; i < bus->features; i++)
        if (evb_features[i]->health)
            evb_features[i]->health(bus, &part[FEATURES + i]);
}

char *evbus_health_json(const evbus *bus)
{
    int64_t local, remote;
    struct evb_buf out, part[PARTS];
    char checks[80];
    if (evb_bus_check(bus, true) != 0)
        return NULL;
    int mode = atomic_load(&bus->mode);
    bool ready = evbus_ready(bus), connected = evb_bus_is_ready(bus);
    bool failed = !count_scopes(bus, &local, &remote);
    snprintf(checks, sizeof checks, "{\"eventBus\":{\"connected\":%s,\"redisEnabled\":%s}}",
             truth(connected), truth(bus->wants_redis));
    write_parts(part, bus, local, remote);
    evb_buf_init(&out);
    struct member members[12 + EVB_PARTS_MOST] = {
        {"status", .text = status_name(mode, ready, is_redis_refusing(bus))},
        {"live", .json = truth(mode != EVBUS_MODE_CLOSED)},
        {"ready", .json = truth(ready)},
        {"mode", .text = evbus_mode_name(mode)},
        {"redis", .json = inner(&part[REDIS], &failed)},
        {"history", .json = inner(&part[HISTORY], &failed)},
        {"subscriptions", .json = inner(&part[SCOPES], &failed)},
        {"outbox", .json = inner(&part[OUTBOX], &failed)},
        {"uptime_ms", .number = gauge_uptime(bus)},
        {"version", .text = evbus_version()},
        {"node", .text = bus->node},
        {"checks", .json = checks}};
    size_t count = 12;
    for (int i = 0; i < bus->features; i++)
        if (evb_features[i]->health)
            members[count++] =
                (struct member){evb_features[i]->name, .json = inner(&part[FEATURES + i], &failed)};
    write_object(&out, members, count);
    for (int i = 0; i < PARTS; i++)
        evb_buf_fini(&part[i]);
    return take_report(&out, failed);
}
