/* sub_discard.c - reports the backlog of a subscription that has ended. Any thread. */
#include "base/drop.h"
#include "local/sub.h"

void evb_sub_cut_off(evbus_sub *sub, int cause)
{
    if (sub->queue || sub->source == EVB_SOURCE_GROUP || atomic_load(&sub->state) != EVB_SUB_LIVE)
        return;
    atomic_store(&sub->cut_cause, (uint8_t)cause);
    pthread_mutex_lock(&sub->lock);
    int64_t unclaimed = sub->extra->held_events;
    pthread_mutex_unlock(&sub->lock);
    evb_drop(sub->metrics, &(struct evb_drop){cause, unclaimed, .counted = true, .sub = sub});
}

EVB_NOINLINE void evb_sub_count_skipped(evbus_sub *sub)
{
    int cause = atomic_load(&sub->cut_cause);
    bool discards = atomic_load(&sub->discards);
    if (sub->deliver == EVB_DELIVER_INLINE || (!discards && !cause))
        return;
    if (discards && cause == EVB_DROP_UNHANDLED)
        atomic_fetch_add(&sub->dropped, 1);
    evb_drop(sub->metrics, &(struct evb_drop){cause ? cause : EVB_DROP_UNSUBSCRIBED, 1,
                                              .counted = !discards, .sub = sub});
}
