/*
 * shard_oversize.c - fails an event that is too large for Redis, so that it blocks no later one.
 *
 * At client-query-buffer-limit, Redis closes the connection without a reply, which looks like any
 * other disconnection. So a large event that has been in flight at two of them is held back for a
 * pause on each new connection. It fails only if several connections in a row outlast their pause,
 * and end as soon as the event is sent. A connection that ends during a pause clears the event.
 * Loop only.
 */
#include "base/clock.h"
#include "base/err.h"
#include "base/minmax.h"
#include "redis/shard/shard.h"
#include <stdio.h>

/* The pauses last 1, 2, 4 and 8 windows. Disconnections at random times match them all in fewer
 * than one of 10,000 attempts, and periodic ones never do. */
enum { CLOSES_BEFORE_PAUSES = 2, CLOSES_TO_FAIL = 6, WINDOW_MIN_MS = 250 };

static bool is_large(const struct evb_item *item)
{
    return item && evb_item_length(item) > EVB_OVERSIZE_BYTES;
}

static bool is_suspect(const struct evb_redis *redis, const struct evb_item *item)
{
    return is_large(item) && item->seq && item->seq == redis->oversize.seq;
}

/* The replies to earlier events may have been lost with the connection. */
static struct evb_item *first_large_in_flight(struct evb_outbox *outbox)
{
    if (evb_outbox_settled(outbox))
        return NULL;
    EVB_OUTBOX_EACH(outbox, EVB_FIND_WRITTEN, node) {
        struct evb_item *item = evb_item_of(node);
        if (item->state == EVB_ITEM_WRITTEN && is_large(item))
            return item;
    }
    return NULL;
}

static void fail(struct evb_redis *redis, struct evb_item *item, const char *limit)
{
    struct evb_outbox *outbox = &redis->outbox;
    snprintf(outbox->refusal, sizeof outbox->refusal,
             "an event of %zu bytes makes Redis close the connection: raise its %s, or lower "
             "event.max.bytes",
             evb_item_length(item), limit);
    redis->oversize = (struct evb_oversize){0};

    evb_fail(EVBUS_EREMOTE, "%s", outbox->refusal); /* for the report */
    evb_outbox_lose(outbox, item, EVB_DROP_REFUSED, EVBUS_EREMOTE, -1);
}

void evb_oversize_note_loss(struct evb_redis *redis, int error)
{
    struct evb_oversize *state = &redis->oversize;
    bool is_closed_by_peer = error == EVBUS_ESYS || error == EVBUS_ETLS;
    struct evb_item *item = is_closed_by_peer ? first_large_in_flight(&redis->outbox) : NULL;
    if (!item) {
        state->closes = 0;
        return;
    }

    int64_t lasted_ms = evb_clock_mono_ms() - state->sent_ms;
    if (!is_suspect(redis, item) || lasted_ms > state->window_ms)
        state->closes = 0;
    if (state->closes == 0)
        state->window_ms = evb_max(WINDOW_MIN_MS, 2 * lasted_ms);
    state->seq = item->seq;
    if (++state->closes == CLOSES_TO_FAIL)
        fail(redis, item, "client-query-buffer-limit and proto-max-bulk-len");
}

/* Shards that share a connection try their suspects one at a time, or each would end the
 * connection for the others. */
static bool has_turn(struct evb_redis *redis)
{
    const struct evb_link *link = &redis->publisher.link;
    EVB_LIST_EACH(&redis->outbox.account->outboxes, node) {
        struct evb_redis *other = evb_container(node, struct evb_redis, outbox.node);
        if (other == redis)
            break;
        bool shares = other->publisher.link.door && other->publisher.link.trunk == link->trunk;
        if (shares && is_suspect(other, evb_outbox_find(&other->outbox, EVB_FIND_OWED)))
            return false;
    }
    return true;
}

static int64_t pause_left_ms(const struct evb_redis *redis)
{
    const struct evb_oversize *state = &redis->oversize;
    if (state->closes < CLOSES_BEFORE_PAUSES)
        return 0;
    int64_t pause_ms = state->window_ms << (state->closes - CLOSES_BEFORE_PAUSES);
    return atomic_load(&redis->outbox.resumed_us) / 1000 + pause_ms - evb_clock_mono_ms();
}

bool evb_oversize_holds(struct evb_redis *redis)
{
    struct evb_outbox *outbox = &redis->outbox;
    if (!evb_outbox_find(outbox, EVB_FIND_OWED)) {
        redis->oversize.seq = 0;
        return false;
    }
    const struct evb_item *next = evb_outbox_find(outbox, EVB_FIND_QUEUED);
    if (!is_large(next))
        return false;
    if (!is_suspect(redis, next)) /* it could end the connection before the suspect's reply */
        return !evb_outbox_settled(outbox) &&
               is_suspect(redis, evb_outbox_find(outbox, EVB_FIND_WRITTEN));

    int64_t left_ms = pause_left_ms(redis);
    if (left_ms > 0)
        evb_timer_within(&redis->timer, left_ms); /* the outbox is written after each heartbeat */
    return left_ms > 0 || !has_turn(redis);
}

bool evb_oversize_refuse(struct evb_redis *redis)
{
    struct evb_item *item = first_large_in_flight(&redis->outbox);
    if (!item || item != evb_outbox_find(&redis->outbox, EVB_FIND_WRITTEN))
        return false;
    fail(redis, item, "proto-max-bulk-len");
    return true;
}
