/* drop.c - counts dropped events, and passes them on for reporting. Any thread. */
#include "base/drop.h"
#include "base/way.h"

static const enum evb_counter counters[] = {
#define X(cause, counter) EVB_COUNT_##counter,
    EVB_DROP_CAUSES(X)
#undef X
};

EVB_NOINLINE void evb_drop(struct evb_metrics *metrics, const struct evb_drop *drop)
{
    if (drop->events <= 0)
        return;
    if (!drop->counted)
        evb_count(metrics, counters[drop->cause], drop->events);
    if (metrics->report_drop)
        metrics->report_drop(metrics, drop);
}

EVB_NOINLINE void evb_drop_local(struct evb_metrics *metrics, enum evb_drop_cause cause,
                                 const evbus_sub *sub, int64_t events)
{
    evb_drop(metrics, &(struct evb_drop){.cause = cause, .events = events, .sub = sub});
}

EVB_NOINLINE void evb_drop_overflow(struct evb_metrics *metrics, const evbus_sub *sub,
                                    int64_t events, int64_t size, int64_t max_bytes)
{
    enum evb_drop_cause cause = size > max_bytes ? EVB_DROP_TOO_LARGE : EVB_DROP_BACKLOG_FULL;
    struct evb_drop drop = {cause, events, .sub = sub, .size = size, .max_bytes = max_bytes};
    evb_drop(metrics, &drop);
}
