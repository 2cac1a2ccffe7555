/* simulate_bus.c - see simulate_bus.h. Loop only, except inspect() and the exported functions. */
#include "bus/simulate_bus.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/minmax.h"
#include "bus/drops.h"
#include "bus/feature.h"
#include "bus/rollback.h"
#include "bus/states.h"
#include "config/url.h"
#include "local/explicit.h"
#include "local/shortage.h"
#include "redis/conn/memory.h"
#include <evbus_test.h>

/* After a disconnection or the end of a bus, a lease may pass to a standby within this many of its
 * lengths. The standby's timer is then no idle work. */
enum { HANDOVER_LEASES = 3 };

static struct evbus *bus_of(struct evb_ahead *ahead)
{
    return evb_container(ahead, struct evbus, ahead);
}

/* An event that is being taken or completed shows only in the bus's counters, so they come last. */
static void inspect(struct evb_ahead *ahead, struct evb_consumers *consumers)
{
    struct evbus *bus = bus_of(ahead);
    struct evb_walk walk = evb_registry_walk(&bus->registry);
    while (evb_walk_next(&walk)) {
        const struct evb_explicit *explicit = walk.sub->extra->explicit;
        int blocked = atomic_load(&walk.sub->extra->blocked);
        consumers->blocked += blocked;
        consumers->blocked_workers += explicit ? 0 : blocked;
        if (explicit && atomic_load(&explicit->watched) && evb_explicit_is_busy(walk.sub))
            consumers->busy = true;
    }
    consumers->busy = consumers->busy || walk.failed || atomic_load(&bus->flights.working) > 0;
    consumers->operations += atomic_load(&bus->flights.operations);
}

static bool reconnect(struct evbus *bus)
{
    const char *url = evb_simulated_store(bus);
    bool any = false;
    if (!url || evb_memory_has_fault(url, EVB_MEMORY_STATE))
        return false;
    EVB_PARTITIONS(bus, part)
        if (evb_redis_state(&part->redis) == EVB_REDIS_BACKOFF) {
            evb_redis_start(&part->redis);
            any = true;
        }
    EVB_FEATURES(reconnect, feature)
        any = feature->reconnect(bus) || any;
    return any;
}

static bool find_pauses(struct evbus *bus, bool ends)
{
    bool any = evb_timer_has_pause(&bus->loop);
    EVB_FEATURES(find_pauses, feature)
        any |= evb_bus_is_open(bus) && feature->find_pauses(bus, ends);
    return any;
}

/* Groups and claims clear their own backlogs. */
static void clear_backlogs(struct evbus *bus)
{
    struct evb_walk walk = evb_registry_walk(&bus->registry);
    while (evb_walk_next(&walk)) {
        if (walk.sub->source != EVB_SOURCE_GROUP && !walk.sub->hold)
            evb_sub_withdraw(walk.sub, NULL, NULL);
        if (walk.sub->extra->flow)
            evb_shortage_clear(walk.sub->extra->flow);
    }
}

static void clear(struct evbus *bus)
{
    evb_drops_flush(bus);
    bus->simulation.is_clearing = true;
    EVB_PARTITIONS(bus, part) {
        evb_redis_stop(&part->redis);
        evb_outbox_link_lost(&part->redis.outbox);
        evb_outbox_abandon(&part->redis.outbox, EVBUS_ECLOSED);
        evb_grouped_clear(&part->redis.grouped);
        evb_seen_forget_ids(&part->seen);
    }
    EVB_FEATURES(clear, feature)
        feature->clear(bus);
    clear_backlogs(bus);
    evb_recent_clear(&bus->recent);
}

/* Neither health nor the next flush reports what happened before or during the clear. */
static void end_clear(struct evbus *bus)
{
    char unreported[EVB_LOST_TEXT];
    EVB_PARTITIONS(bus, part)
        evb_rollback_decide(part);
    evb_states_clear(bus);
    evb_account_lost(&bus->account, unreported);
    bus->simulation.is_clearing = false;
}

/* True: something has changed that the caller waits for. */
static bool serve(struct evbus *bus, enum evb_request request)
{
    bool has_acted = false;
    switch (request) {
    case EVB_REQUEST_NONE:
        break;
    case EVB_REQUEST_RECONNECT:
        return reconnect(bus);
    case EVB_REQUEST_END_PAUSES:
        evb_timer_fire_early(&bus->loop, EVB_TIMER_PAUSE);
        find_pauses(bus, true);
        break;
    case EVB_REQUEST_RENEW:
        EVB_FEATURES(renew, feature)
            feature->renew(bus);
        evb_timer_fire_early(&bus->loop, EVB_TIMER_RENEWAL);
        break;
    case EVB_REQUEST_FIND_BLOCKED:
        EVB_FEATURES(find_blocked, feature)
            has_acted |= feature->find_blocked(bus, atomic_load(&bus->simulation.horizon_ms));
        break;
    case EVB_REQUEST_CLEAR:
        clear(bus);
        break;
    case EVB_REQUEST_START:
        EVB_PARTITIONS(bus, part)
            evb_redis_start(&part->redis);
        break;
    case EVB_REQUEST_END_CLEAR:
        end_clear(bus);
        break;
    }
    return has_acted;
}

static void begin_turn(struct evb_ahead *ahead)
{
    struct evbus *bus = bus_of(ahead);
    int request = atomic_exchange(&bus->simulation.request, EVB_REQUEST_NONE);
    if (evb_bus_is_open(bus) && serve(bus, (enum evb_request)request))
        atomic_store(&bus->simulation.has_acted, true);
}

/* Whether heartbeats and renewals would succeed without changing anything. */
static bool is_steady(struct evbus *bus)
{
    const char *url = evb_simulated_store(bus);
    int64_t now_ms = evb_clock_mono_ms(), *since_ms = &bus->simulation.disconnected_ms;
    if (!url)
        return false;
    if (!evb_bus_is_ready(bus) || evb_memory_has_fault(url, EVB_MEMORY_STATE) ||
        evb_memory_has_fault(url, EVB_MEMORY_DELAY_MS))
        *since_ms = now_ms;
    int64_t changed_ms = *since_ms > evb_ahead_left_ms() ? *since_ms : evb_ahead_left_ms();
    return now_ms - changed_ms >
           HANDOVER_LEASES * evb_config_number(bus->config, EVB_CFG_LEASE_TTL);
}

static int64_t idle_till_ms(struct evbus *bus)
{
    if (atomic_load(&bus->state) == EVB_BUS_CLOSED)
        return INT64_MAX;
    if (!evb_bus_is_open(bus) || (bus->wants_redis && !is_steady(bus)))
        return 0;
    int64_t till_ms = evb_timer_next_work_ms(&bus->loop);
    EVB_FEATURES(idle_till_ms, feature)
        till_ms = evb_min(feature->idle_till_ms(bus), till_ms);
    return till_ms;
}

static void end_turn(struct evb_ahead *ahead)
{
    struct evbus *bus = bus_of(ahead);
    atomic_store(&bus->simulation.idle_till_ms, bus->loop.own ? idle_till_ms(bus) : 0);
    atomic_store(&bus->simulation.has_pause, find_pauses(bus, false));
}

void evb_simulate_init(struct evbus *bus)
{
    bus->ahead.inspect = inspect;
    bus->ahead.begin_turn = begin_turn;
    bus->ahead.end_turn = end_turn;
}

const char *evb_simulated_store(const struct evbus *bus)
{
    const char *path = evb_config_text(bus->config, EVB_CFG_REDIS_PATH);
    return bus->wants_redis && evb_url_is_memory(path) ? path : NULL;
}

int evbus_memory_watch(evbus_sub *sub, int on)
{
    if (!sub || !sub->extra->explicit)
        return evb_fail(EVBUS_EINVAL, "evbus_memory_watch: needs a subscription with ack=explicit");
    atomic_store(&sub->extra->explicit->watched, on != 0);
    return 0;
}
