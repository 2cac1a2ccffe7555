/* diversion.c - see diversion.h. */
#include "local/diversion.h"
#include "base/alloc.h"
#include "base/buf.h"
#include "base/drop.h"
#include "base/err.h"
#include <stdlib.h>
#include <string.h>

struct owed_event {
    uint64_t seq;
    int64_t bytes;
};

struct owed {              /* in one partition */
    struct evb_buf events; /* struct owed_event, ascending */
    size_t passed;         /* how many at its beginning no longer count */
};

struct evb_diversion {
    int partitions;
    struct owed owed[];
};

static void count(evbus_sub *sub, int events, int64_t bytes)
{
    atomic_fetch_add(&sub->pace.diverted_bytes, bytes);
    atomic_fetch_add(&sub->metrics->diverted, events);
    atomic_fetch_add(&sub->diverted, events);
}

/* ---- the skips of an event ---- */

struct evb_skips *evb_skips_new(size_t most, int partition, int partitions, int64_t bytes)
{
    struct evb_skips *skips = evb_calloc(1, sizeof *skips + most * sizeof *skips->skip);
    if (!skips) {
        evb_fail_memory();
        return NULL;
    }
    atomic_init(&skips->refs, 1);
    skips->partition = partition;
    skips->partitions = partitions;
    skips->bytes = bytes;
    return skips;
}

struct evb_skips *evb_skips_ref(struct evb_skips *skips)
{
    if (skips)
        atomic_fetch_add(&skips->refs, 1);
    return skips;
}

void evb_skips_unref(struct evb_skips *skips)
{
    if (!skips || atomic_fetch_sub(&skips->refs, 1) != 1)
        return;
    for (size_t i = 0; i < skips->count; i++) {
        if (skips->skip[i].is_diverted && !skips->seq)
            count(skips->skip[i].sub, -1, -skips->bytes);
        evb_sub_unref(skips->skip[i].sub);
    }
    evb_free(skips);
}

void evb_skips_add(struct evb_skips *skips, evbus_sub *sub, bool is_diverted)
{
    evb_sub_ref(sub);
    skips->skip[skips->count++] = (struct evb_skip){sub, is_diverted};
    if (is_diverted)
        count(sub, 1, skips->bytes);
}

const struct evb_skip *evb_skips_find(const struct evb_skips *skips, const evbus_sub *sub)
{
    for (size_t i = 0; i < skips->count; i++)
        if (skips->skip[i].sub == sub)
            return &skips->skip[i];
    return NULL;
}

bool evb_skips_divert(const struct evb_skips *skips)
{
    for (size_t i = 0; skips && i < skips->count; i++)
        if (skips->skip[i].is_diverted)
            return true;
    return false;
}

/* ---- what a subscription is owed ---- */

static void free_diversion(evbus_sub *sub)
{
    for (int i = 0; i < sub->diversion->partitions; i++)
        evb_buf_fini(&sub->diversion->owed[i].events);
    evb_free(sub->diversion);
    count(sub, -atomic_load(&sub->diverted), -atomic_load(&sub->pace.diverted_bytes));
}

/* False: no memory. */
static bool owe(evbus_sub *sub, const struct evb_skips *skips)
{
    if (!sub->diversion) {
        size_t size = sizeof *sub->diversion + (size_t)skips->partitions * sizeof(struct owed);
        if (!(sub->diversion = evb_calloc(1, size)))
            return false;
        sub->diversion->partitions = skips->partitions;
        sub->free_diversion = free_diversion;
    }
    struct evb_buf *events = &sub->diversion->owed[skips->partition].events;
    struct owed_event event = {skips->seq, skips->bytes};
    events->failed = false;
    evb_buf_add(events, &event, sizeof event);
    return !events->failed;
}

void evb_skips_number(struct evb_skips *skips, uint64_t seq)
{
    if (skips->seq == seq)
        return;
    bool is_again = skips->seq != 0; /* the old number counts until a later event has passed */
    skips->seq = seq;
    for (size_t i = 0; i < skips->count; i++) {
        evbus_sub *sub = skips->skip[i].sub;
        if (!skips->skip[i].is_diverted)
            continue;
        if (is_again)
            count(sub, 1, skips->bytes);
        if (owe(sub, skips))
            continue;
        count(sub, -1, -skips->bytes);
        evb_drop_local(sub->metrics, EVB_DROP_NO_MEMORY, NULL, 1);
    }
}

static int compare(const void *seq, const void *event)
{
    uint64_t left = *(const uint64_t *)seq, right = ((const struct owed_event *)event)->seq;
    return (left > right) - (left < right);
}

static const struct owed_event *first_of(const struct owed *owed)
{
    return (const struct owed_event *)(void *)owed->events.data + owed->passed;
}

/* How many owed events there are up to the one with this number; 0: it is not owed. */
static size_t count_until(const struct owed *owed, uint64_t seq)
{
    size_t left = owed->events.length / sizeof(struct owed_event) - owed->passed;
    if (left == 0)
        return 0;
    const struct owed_event *first = first_of(owed);
    const struct owed_event *found = bsearch(&seq, first, left, sizeof *first, compare);
    return found ? (size_t)(found - first) + 1 : 0;
}

bool evb_diversion_has(const evbus_sub *sub, int partition, uint64_t seq)
{
    return sub->diversion && count_until(&sub->diversion->owed[partition], seq) > 0;
}

void evb_diversion_pass(evbus_sub *sub, int partition, uint64_t seq)
{
    struct owed *owed = &sub->diversion->owed[partition];
    for (size_t events = count_until(owed, seq); events > 0; events--) {
        count(sub, -1, -first_of(owed)->bytes);
        owed->passed++;
    }

    size_t passed = owed->passed * sizeof(struct owed_event), left = owed->events.length - passed;
    if (left == 0) {
        evb_buf_fini(&owed->events);
        *owed = (struct owed){0};
    } else if (passed > left) {
        memmove(owed->events.data, owed->events.data + passed, left);
        owed->events.length = left;
        owed->passed = 0;
    }
}
