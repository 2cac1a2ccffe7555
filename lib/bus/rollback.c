/* rollback.c - gaps that wait for resent events. */
#include "bus/rollback.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "bus/recover.h"
#include <string.h>

enum {
    WAIT_MS = 3000, /* more than the default reconnect.backoff.max of the publishers */
    LOOK_MS = 250,
    /* The latest messages that a bus remembers, to check whether resent events have replaced those
     * that a rollback removed. A rollback that reaches back further is always a gap. */
    RECEIPTS = 32768,
    SHARDED_RECEIPTS = 4096 /* for each partition of a sharded Cluster */
};

struct rollback {
    struct evb_node node;
    struct evb_gap gap;
    struct evb_position resume;
    int64_t until_ms; /* monotonic */
    char pattern[];   /* of `gap` */
};

static void conclude(struct evb_partition *part, const struct evb_gap *gap, enum evb_refill refill)
{
    if (refill == EVB_REFILL_COMPLETE)
        evb_log(&part->bus->log, EVBUS_LOG_INFO,
                "redis: publishers have resent the events that a rollback had removed");
    else
        evb_recover_gap(part->bus, gap);
}

/* Subscriptions mostly resume at the same position, and then share one check. */
static void decide(struct evb_partition *part, int64_t now_ms)
{
    struct evb_position checked = {UINT64_MAX, 0};
    enum evb_refill refill = EVB_REFILL_UNKNOWN;
    EVB_LIST_EACH(&part->rollbacks, node) {
        struct rollback *rollback = evb_container(node, struct rollback, node);
        if (evb_position_compare(checked, rollback->resume) != 0)
            refill = evb_receipts_check(&part->receipts, rollback->resume);
        checked = rollback->resume;
        if (refill == EVB_REFILL_PENDING && now_ms < rollback->until_ms)
            continue;
        evb_list_remove(node);
        conclude(part, &rollback->gap, refill);
        evb_free(rollback);
    }
    if (evb_list_empty(&part->rollbacks))
        evb_timer_stop(&part->rollback_timer);
    else
        evb_timer_set(&part->rollback_timer, LOOK_MS);
}

static void on_timer(void *part)
{
    decide(part, evb_clock_mono_ms());
}

int evb_rollback_init(struct evb_partition *part)
{
    if (!part->bus->keeps_history)
        return 0;
    int rc = evb_receipts_init(&part->receipts, part->count > 1 ? SHARDED_RECEIPTS : RECEIPTS);
    return rc != 0 ? rc : evb_timer_init(&part->rollback_timer, &part->bus->loop, on_timer, part);
}

void evb_rollback_fini(struct evb_partition *part)
{
    EVB_LIST_EACH(&part->rollbacks, node) {
        evb_list_remove(node);
        evb_free(evb_container(node, struct rollback, node));
    }
    evb_timer_fini(&part->rollback_timer);
    evb_receipts_fini(&part->receipts);
}

bool evb_rollback_report(struct evb_partition *part, const struct evb_gap *gap,
                         const struct evb_lost *lost)
{
    size_t size = gap->pattern ? strlen(gap->pattern) + 1 : 0;
    enum evb_refill refill =
        lost->is_anchored ? evb_receipts_check(&part->receipts, lost->resume) : EVB_REFILL_UNKNOWN;
    bool may_fill = refill == EVB_REFILL_PENDING && evb_bus_is_open(part->bus);
    struct rollback *rollback = may_fill ? evb_alloc(sizeof *rollback + size) : NULL;
    if (!rollback) {
        conclude(part, gap, refill);
        return false;
    }
    rollback->gap = *gap;
    rollback->resume = lost->resume;
    rollback->until_ms = evb_clock_mono_ms() + WAIT_MS;
    if (gap->pattern)
        rollback->gap.pattern = memcpy(rollback->pattern, gap->pattern, size);
    evb_list_push(&part->rollbacks, &rollback->node);
    evb_timer_within(&part->rollback_timer, LOOK_MS);
    return true;
}

void evb_rollback_decide(struct evb_partition *part)
{
    if (!evb_list_empty(&part->rollbacks))
        decide(part, INT64_MAX);
}
