/* acked.c - the newest stored event of the process, for each partition number. Any thread. */
#include "bus/acked.h"
#include <string.h>

static struct slot {
    atomic_bool is_locked;
    struct evb_acked acked;
} slots[EVB_PARTITIONS_MOST];

/* The result is only a hint, so nobody waits for a holder that was preempted or lost in a fork. */
static bool try_lock(struct slot *slot)
{
    for (int i = 0; i < 100; i++)
        if (!atomic_exchange(&slot->is_locked, true))
            return true;
    return false;
}

void evb_acked_note(struct evb_outbox *outbox, struct evb_position at)
{
    const struct evb_partition *part = evb_container(outbox, struct evb_partition, redis.outbox);
    const char *epoch = part->redis.stream.facts.epoch;
    struct slot *slot = &slots[part->number];
    if (!try_lock(slot))
        return;
    if (strcmp(slot->acked.epoch, epoch) != 0 || evb_position_compare(at, slot->acked.at) > 0) {
        memcpy(slot->acked.epoch, epoch, sizeof slot->acked.epoch);
        slot->acked.at = at;
    }
    atomic_store(&slot->is_locked, false);
}

struct evb_acked evb_acked_newest(const struct evb_partition *part)
{
    struct slot *slot = &slots[part->number];
    struct evb_acked acked = {0};
    if (try_lock(slot)) {
        acked = slot->acked;
        atomic_store(&slot->is_locked, false);
    }
    return acked;
}
