/* health.c - decides whether a bus is healthy. Any thread. */
#include "bus/health.h"
#include "bus/states.h"
#include "base/clock.h"
#include "base/plural.h"
#include "bus/interest.h"
#include "bus/watchdog.h"
#include "local/retrier.h"
#include "redis/outbox/spool.h"
#include <stdio.h>
#include <string.h>

enum { STALLED_MS = 5000, SAMPLE_MS = 1000, SAMPLE_COST_RATIO = 200, SAMPLE_MAX_MS = 10000 };

static bool is_channel_refused(const evbus_sub *sub)
{
    pthread_mutex_lock(&sub->entry->registry->lock);
    bool refused = sub->scope & EVB_FROM_REDIS && sub->entry->wire == EVB_WIRE_REFUSED;
    pthread_mutex_unlock(&sub->entry->registry->lock);
    return refused;
}

/* Not a part of evb_sub_fault(), because evbus_sub_wait() must not fail for it. */
static bool is_retrying(const evbus_sub *sub, char why[EVB_REASON_TEXT])
{
    char event[EVB_REASON_TEXT];
    if (!sub->extra->retrier ||
        !evb_retrier_describe_stall(sub->extra->retrier, event, sizeof event))
        return false;
    snprintf(why, EVB_REASON_TEXT, "%.128s is held up by a retry: %.480s", sub->entry->pattern,
             event);
    return true;
}

/* Decides all states, and names the first subscription that cannot receive or has stalled.
 * An outage is a fault of the bus, not of each subscription. */
static void update_states(const struct evbus *bus, bool is_periodic, char reason[EVB_REASON_TEXT])
{
    struct evb_walk walk = evb_registry_walk(&bus->registry);
    bool is_outage = atomic_load(&bus->mode) == EVBUS_MODE_DEGRADED;
    unsigned states = 0;
    char why[EVB_REASON_TEXT];
    while (evb_walk_next(&walk)) {
        EVB_FEATURES(watch, feature)
            if (is_periodic && atomic_load(&walk.sub->state) == EVB_SUB_LIVE)
                feature->watch(walk.sub);
        bool is_stalled = (!is_outage && evb_sub_fault(walk.sub, why) != 0) ||
                          is_retrying(walk.sub, why) || evb_watchdog_check(walk.sub, why);
        if (is_stalled && !reason[0])
            snprintf(reason, EVB_REASON_TEXT, "%s", why);
        states |= evb_sub_update_states(walk.sub, is_stalled);
    }
    evb_bus_update_states((struct evbus *)bus, states);
    if (walk.failed)
        snprintf(reason, EVB_REASON_TEXT, "%s", evbus_strerror(EVBUS_ENOMEM));
}

/* False: it does not wait for follow-ups. */
static bool describe_waiting(const evbus_sub *sub, char text[EVB_REASON_TEXT])
{
    const struct evb_flow *flow = sub->extra->flow;
    int inputs = flow ? atomic_load(&flow->waiting) : 0;
    if (flow && evb_flow_lacks_room(flow))
        snprintf(text, EVB_REASON_TEXT,
                 "%.255s starts no events until there is room for those that its handlers publish",
                 sub->entry->pattern);
    else if (flow && evb_flow_is_blocked(flow))
        snprintf(text, EVB_REASON_TEXT,
                 "%.255s starts no events until Redis accepts those that its handlers published",
                 sub->entry->pattern);
    else if (inputs > 0)
        snprintf(text, EVB_REASON_TEXT,
                 "%.255s: %d handled %s unacknowledged until Redis accepts the events that "
                 "the handlers published",
                 sub->entry->pattern, inputs, evb_plural(inputs, "event stays", "events stay"));
    else
        return false;
    return true;
}

int evb_sub_fault(evbus_sub *sub, char why[EVB_REASON_TEXT])
{
    why[0] = '\0';
    if (atomic_load(&sub->state) != EVB_SUB_LIVE)
        return 0;
    if (is_channel_refused(sub)) {
        char right[EVB_RIGHT_TEXT];
        evb_interest_lacks(sub->keeper, sub->entry, right, sizeof right);
        snprintf(why, EVB_REASON_TEXT, "Redis refuses %.255s: %.360s", sub->entry->pattern, right);
        return EVBUS_EDENIED;
    }
    /* The backlog of a group is in Redis, so groups have their own rule. */
    if (sub->source != EVB_SOURCE_GROUP && evb_sub_has_hung_workers(sub) &&
        evbus_sub_stat(sub, "queued") > 0) {
        snprintf(why, EVB_REASON_TEXT, "%.255s: " EVB_WORKERS_HUNG_TEXT, sub->entry->pattern);
        return EVBUS_ETIMEDOUT;
    }
    if (sub->extra->flow && evb_flow_stalled_ms(sub->extra->flow) >= STALLED_MS &&
        describe_waiting(sub, why))
        return EVBUS_ETIMEDOUT;
    EVB_FEATURES(fault, feature) {
        int rc = feature->fault(sub, why);
        if (rc < 0)
            return rc;
    }
    return why[0] ? EVB_ONLY_DEGRADES : 0;
}

/* Continues the reason why Redis accepts no events with the first subscription that this delays. */
static void add_waiting(const struct evbus *bus, char reason[EVB_REASON_TEXT])
{
    struct evb_walk walk = evb_registry_walk(&bus->registry);
    char text[EVB_REASON_TEXT] = "";
    size_t length = strlen(reason);
    while (evb_walk_next(&walk))
        if (!text[0] && describe_waiting(walk.sub, text))
            snprintf(reason + length, EVB_REASON_TEXT - length, "; %.400s", text);
}

/* Not a part of evb_bus_refusal(), because Redis accepts and delivers these events. */
static bool lacks_replicas(const struct evbus *bus, char reason[EVB_REASON_TEXT])
{
    EVB_PARTITIONS(bus, part)
        if (evb_redis_lacks_replicas(&part->redis)) {
            snprintf(reason, EVB_REASON_TEXT,
                     "too few replicas confirm events: restore the replicas, or lower "
                     "publish.replicas");
            return true;
        }
    return false;
}

static void check_eviction(const struct evbus *bus, char reason[EVB_REASON_TEXT])
{
    EVB_PARTITIONS(bus, part)
        if (atomic_load(&part->redis.grouped.may_lose_jobs))
            snprintf(reason, EVB_REASON_TEXT,
                     "Redis has evicted keys, and its maxmemory-policy lets it evict the jobs of "
                     "groups: set it to noeviction");
}

static bool requires_redis(const struct evbus *bus)
{
    return evb_config_number(bus->config, EVB_CFG_HEALTH_REQUIRE_REDIS) &&
           !evb_config_refuses_redis(bus->config);
}

const char *evb_bus_health(const struct evbus *bus, char reason[EVB_REASON_TEXT])
{
    int mode = atomic_load(&bus->mode);
    if (mode == EVBUS_MODE_CLOSED) {
        snprintf(reason, EVB_REASON_TEXT, "the bus is closed");
        return "unhealthy";
    }
    char of_sub[EVB_REASON_TEXT] = "";
    update_states(bus, false, of_sub);
    if (mode == EVBUS_MODE_DEGRADED) {
        char why[EVB_FAULT_TEXT];
        evb_bus_away(bus, why);
        snprintf(reason, EVB_REASON_TEXT, "not connected to Redis (%s)", why);
        add_waiting(bus, reason);
    } else if (!bus->wants_redis && requires_redis(bus)) {
        snprintf(reason, EVB_REASON_TEXT, "no Redis is configured: set redis.url");
    } else if (evb_bus_refusal(bus, reason) != 0 || lacks_replicas(bus, reason)) {
        add_waiting(bus, reason);
    } else if (evb_spool_fault(bus->spool, reason) == 0) {
        snprintf(reason, EVB_REASON_TEXT, "%s", of_sub);
    }
    if (!reason[0])
        check_eviction(bus, reason);
    if (!reason[0])
        return "healthy";
    return evbus_ready(bus) ? "degraded" : "unhealthy";
}

/* A bus with very many subscriptions samples them less often. */
void evb_bus_watch(struct evbus *bus)
{
    char reason[EVB_REASON_TEXT] = "";
    int64_t began_ms = evb_clock_mono_ms();
    if (bus->watch_at_ms && atomic_load(&bus->state) != EVB_BUS_CLOSED)
        update_states(bus, true, reason);
    evb_spool_report(bus->spool);
    int64_t ms = SAMPLE_MS + (evb_clock_mono_ms() - began_ms) * SAMPLE_COST_RATIO;
    bus->watch_at_ms = began_ms + (ms < SAMPLE_MAX_MS ? ms : SAMPLE_MAX_MS);
}

int evb_bus_refusal(const struct evbus *bus, char why[EVB_FAULT_TEXT])
{
    EVB_PARTITIONS(bus, part)
        if (evb_partition_is_ready(part) && atomic_load(&part->redis.stream.full)) {
            snprintf(why, EVB_FAULT_TEXT, EVB_FULL_TEXT);
            return EVBUS_EREMOTE;
        }
    EVB_PARTITIONS(bus, part) {
        int code = evb_fault_read(&part->redis.refusal, why, EVB_FAULT_TEXT);
        if (code && evb_partition_is_ready(part))
            return code;
    }
    why[0] = '\0';
    return 0;
}

int evbus_ready(const evbus *bus)
{
    if (evb_bus_check(bus, true) != 0)
        return 0;
    bool has_redis = bus->wants_redis && atomic_load(&bus->mode) != EVBUS_MODE_DEGRADED;
    return atomic_load(&bus->state) == EVB_BUS_OPEN && (has_redis || !requires_redis(bus));
}
