/* crash.c - see crash.h. */
#include "local/crash.h"
#include "event/seen.h"
#include "local/follow_up.h"

unsigned evb_crash_count_notes(const evbus_sub *sub)
{
    return sub->extra->flow ? atomic_load(&sub->extra->flow->all->crash_notes) : 0;
}

void evb_crash_track_event(evbus_sub *sub, const evbus_event *event, unsigned notes)
{
    struct evb_flow *flow = sub->extra->flow;
    if (!flow || !sub->extra->handled)
        return;
    atomic_store_explicit(&flow->unfinished_notes, notes, memory_order_relaxed);
    atomic_store_explicit(&flow->unfinished_key, evb_seen_key(event), memory_order_release);
}

bool evb_crash_blames_event(const evbus_sub *sub, uint64_t *key)
{
    const struct evb_flow *flow = sub->extra->flow;
    *key = flow ? atomic_load(&flow->unfinished_key) : 0;
    return *key && atomic_load(&flow->unfinished_notes) != evb_crash_count_notes(sub);
}
