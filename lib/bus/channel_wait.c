/* channel_wait.c - see channel_wait.h. */
#include "bus/channel_wait.h"
#include "base/clock.h"
#include "base/minmax.h"

enum { WAIT_MS = 55 };
/* In any ten seconds. Many calls in a row must not pay a round trip each, and a caller may hold a
 * lock that a handler on the loop needs. */
enum { BUDGET_US = 500000 };
enum { SECOND_US = 1000000, SPENT_BITS = 32 };

static bool is_redis_nearby(const struct evbus *bus)
{
    if (!evb_bus_is_ready(bus))
        return evb_clock_mono_ms() - bus->opened_ms < WAIT_MS;
    EVB_PARTITIONS(bus, part)
        if (atomic_load(&part->redis.is_distant))
            return false;
    return true;
}

/* An entry of `channel_waits` has a second in its upper bits, and in the others the time spent. */
static int64_t budget_left_us(struct evbus *bus, int64_t now_us)
{
    int64_t left_us = BUDGET_US;
    for (int i = 0; i < EVB_CHANNEL_WAIT_SECONDS; i++) {
        int64_t entry = atomic_load(&bus->channel_waits[i]);
        if (now_us / SECOND_US - (entry >> SPENT_BITS) < EVB_CHANNEL_WAIT_SECONDS)
            left_us -= entry & UINT32_MAX;
    }
    return left_us;
}

static void spend(struct evbus *bus, int64_t since_us)
{
    int64_t now_us = evb_clock_mono_us(), second = now_us / SECOND_US;
    _Atomic int64_t *entry = &bus->channel_waits[second % EVB_CHANNEL_WAIT_SECONDS];
    int64_t old = atomic_load(entry);
    if (old >> SPENT_BITS != second) /* of several threads, one begins the new second */
        atomic_compare_exchange_strong(entry, &old, second << SPENT_BITS);
    atomic_fetch_add(entry, evb_min(now_us - since_us, BUDGET_US));
}

/* The other sources lose nothing by a late confirmation. */
void evb_channel_wait(struct evbus *bus, evbus_sub *sub)
{
    if (sub->source != EVB_SOURCE_BUS || !(sub->scope & EVB_FROM_REDIS) || !bus->wants_redis ||
        evb_loop_is_here(&bus->loop) || evb_loop_any_turns_here() || !is_redis_nearby(bus))
        return;

    int64_t since_us = evb_clock_mono_us();
    int64_t wait_ms = evb_min(WAIT_MS, budget_left_us(bus, since_us) / 1000);
    if (wait_ms <= 0)
        return;
    evb_entry_wait(sub->entry, (int)wait_ms);
    spend(bus, since_us);
}
