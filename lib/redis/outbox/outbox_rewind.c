/* outbox_rewind.c - resending: events that Redis may lack are queued again, where they are in the
 * sequence. Those that have left the outbox are reported. Loop only. */
#include "base/clock.h"
#include "base/drop.h"
#include "base/err_assert.h"
#include "base/minmax.h"
#include "redis/outbox/outbox.h"

/* A mark lives for at least a day after its last event (stream.c). Half allows for clock skew. */
enum { MARK_LIVES_MS = 12 * 3600 * 1000 };

void evb_outbox_note_time(struct evb_outbox *outbox, int64_t server_ms, int64_t asked_ms)
{
    outbox->server_ms = server_ms;
    outbox->clock_offset_ms = server_ms - asked_ms + EVB_CLOCK_ROUGH_MS;
}

static void retry_item(struct evb_outbox *outbox, struct evb_item *item)
{
    EVB_ASSERT(item->state == EVB_ITEM_REFUSED && outbox->refused > 0);
    item->state = EVB_ITEM_QUEUED;
    outbox->refused--;
    outbox->soonest_ms = 0; /* the item may expire again; force an expiry scan */
}

void evb_outbox_retry(struct evb_outbox *outbox)
{
    EVB_OUTBOX_EACH(outbox, EVB_FIND_OWED, node) {
        if (outbox->refused == 0)
            break;
        if (evb_item_of(node)->state == EVB_ITEM_REFUSED)
            retry_item(outbox, evb_item_of(node));
    }
    outbox->passed[EVB_FIND_QUEUED] = outbox->passed[EVB_FIND_OWED];
    outbox->passed[EVB_FIND_UNSENT] = outbox->passed[EVB_FIND_OWED];
    evb_outbox_defer_overtaken(outbox);
    if (outbox->is_redis_full && evb_outbox_settled(outbox))
        evb_outbox_overtake(outbox);
}

static void rewind_item(struct evb_outbox *outbox, struct evb_item *item)
{
    if (item->state == EVB_ITEM_REFUSED) {
        retry_item(outbox, item);
    } else if (item->state == EVB_ITEM_ACKED) {
        item->state = EVB_ITEM_UNCHECKED;
        if (!item->again)
            item->last_ms = outbox->server_ms;
    } else if (item->state == EVB_ITEM_WRITTEN || item->state == EVB_ITEM_STORED) {
        item->suspect |= item->scripted && item->state == EVB_ITEM_STORED;
        item->state = EVB_ITEM_QUEUED;
        item->sent = EVB_ITEM_IN_DOUBT;
        if (!outbox->may_resend)
            evb_outbox_lose(outbox, item, EVB_DROP_IN_DOUBT, EVBUS_EAWAY, -1);
    }
}

void evb_outbox_link_lost(struct evb_outbox *outbox)
{
    outbox->discarded.unchecked = true;
    if (outbox->written_count == 0 && !outbox->checked)
        return; /* nothing has changed since the last time */
    EVB_LIST_EACH(&outbox->items, node)
        rewind_item(outbox, evb_item_of(node));
    outbox->written_count = outbox->answered_count = 0;
    outbox->stored = 0;
    outbox->checked = false;
    evb_outbox_reset_cursors(outbox);
    evb_outbox_defer_overtaken(outbox);
    evb_outbox_finish_flushes(outbox);
}

const char *evb_outbox_unchecked(struct evb_outbox *outbox)
{
    if (atomic_load(&outbox->window.events) == 0)
        return NULL;
    EVB_LIST_EACH(&outbox->items, node) {
        const struct evb_item *item = evb_item_of(node);
        if (item->state == EVB_ITEM_UNCHECKED) {
            evb_outbox_speak_for(outbox, item);
            return evb_item_node(item);
        }
    }
    return NULL;
}

static void requeue(struct evb_outbox *outbox, struct evb_item *item)
{
    EVB_ASSERT(evb_item_is_in_window(item));
    evb_window_remove(&outbox->window, item);
    item->state = EVB_ITEM_QUEUED;
    item->sent = EVB_ITEM_IN_DOUBT;
    item->again = true;
    evb_outbox_count_resent(outbox, item, 1);
}

int64_t evb_outbox_check(struct evb_outbox *outbox, uint64_t mark, bool moved)
{
    int64_t now_ms = evb_clock_rough_ms(), lacking = 0;
    EVB_LIST_EACH(&outbox->items, node) {
        struct evb_item *item = evb_item_of(node);
        item->suspect |= lacking > 0 && item->scripted && item->state == EVB_ITEM_QUEUED &&
                         item->sent == EVB_ITEM_IN_DOUBT;
        if (item->state != EVB_ITEM_UNCHECKED || !evb_outbox_speaks_for(outbox, item))
            continue;
        if (item->scripted ? evb_item_last_seq(item) <= mark : !moved) {
            item->state = EVB_ITEM_ACKED; /* it stays, for the replicas may still lack it */
        } else if (mark == 0 && now_ms - item->accepted_ms > MARK_LIVES_MS) {
            evb_outbox_note_forgotten(outbox, item);
            evb_outbox_drop(outbox, item); /* the mark may have expired while Redis has the event */
        } else {
            lacking += evb_item_events(item);
            requeue(outbox, item);
        }
    }
    outbox->checked = true;
    evb_outbox_reset_cursors(outbox);
    return lacking;
}

static void forget_stored(struct evb_outbox *outbox, struct evb_item *item)
{
    if (!item->scripted || !evb_item_is_in_window(item))
        return;
    if (outbox->spool)
        evb_spool_forget(outbox->spool, item);
    evb_outbox_discard(outbox, item);
}

void evb_outbox_forget_unchecked(struct evb_outbox *outbox)
{
    EVB_LIST_EACH(&outbox->items, node) {
        struct evb_item *item = evb_item_of(node);
        if (item->state == EVB_ITEM_UNCHECKED && evb_outbox_speaks_for(outbox, item))
            forget_stored(outbox, item);
    }
}

void evb_outbox_forget_flushed(struct evb_outbox *outbox, uint64_t seq)
{
    EVB_LIST_EACH(&outbox->items, node) {
        struct evb_item *item = evb_item_of(node);
        if (item->past || evb_item_last_seq(item) <= seq)
            forget_stored(outbox, item);
    }
}

void evb_outbox_forget_unstored(struct evb_outbox *outbox, int64_t started_ms)
{
    EVB_LIST_EACH(&outbox->items, node) {
        struct evb_item *item = evb_item_of(node);
        if (item->state == EVB_ITEM_UNCHECKED && !item->scripted && item->accepted_ms < started_ms)
            evb_outbox_drop(outbox, item);
    }
}

/* How many discarded numbers above `after` no report has covered. */
static int64_t count_unreported(const struct evb_discarded *discarded, uint64_t after)
{
    int64_t all = (int64_t)discarded->last - (int64_t)after;
    int64_t reported = (int64_t)discarded->reported_to -
                       evb_max((int64_t)after, (int64_t)discarded->reported_after);
    return evb_max(0, all - evb_max(0, reported));
}

static void report_rollback(struct evb_outbox *outbox, uint64_t mark, int64_t events)
{
    char text[EVB_LOST_TEXT];
    uint64_t flushed = atomic_load(&outbox->discarded.flushed);
    if (outbox->window.length_ms > 0)
        atomic_fetch_add(&outbox->account->lost.rolled_back,
                         count_unreported(&outbox->discarded, flushed > mark ? flushed : mark));
    evb_count(outbox->metrics, EVB_COUNT_rolled_back, events);
    evb_account_explain_rollback(events, text, sizeof text);
    evb_log(outbox->log, EVB_LOG_TALLY, "%s", text);
}

void evb_outbox_check_discarded(struct evb_outbox *outbox, uint64_t mark, int64_t idle_ms)
{
    struct evb_discarded *discarded = &outbox->discarded;
    int64_t events = mark < discarded->last ? count_unreported(discarded, mark) : 0;
    if (events == 0)
        return;
    if (mark > 0)
        report_rollback(outbox, mark, events);
    else if (idle_ms <= MARK_LIVES_MS)
        evb_log(outbox->log, EVB_LOG_GAP,
                "Redis has no record of this bus's earlier events: it restarted, failed over, was "
                "flushed or evicts keys. Any that were still undelivered may be lost: set "
                "appendonly yes (first with CONFIG SET) and maxmemory-policy noeviction, and "
                "publish.replicas for failovers");
    if (mark < discarded->reported_after || mark > discarded->reported_to)
        discarded->reported_after = mark;
    discarded->reported_to = discarded->last;
}

void evb_outbox_note_flush(struct evb_outbox *outbox)
{
    atomic_store(&outbox->discarded.flushed, atomic_load(&outbox->discarded.answered));
}

void evb_outbox_note_type(struct evb_outbox *outbox, const struct evb_item *item)
{
    if (evb_outbox_at_risk(item))
        evb_lost_types_add(outbox->unconfirmed_types, item->channel.ptr + outbox->prefix_length,
                           item->channel.length - outbox->prefix_length, item->accepted_ms, 0,
                           item->local);
}

static void forget_unconfirmed(struct evb_outbox *outbox)
{
    outbox->unconfirmed = 0;
    if (outbox->unconfirmed_types)
        outbox->unconfirmed_types->count = 0;
}

void evb_outbox_confirm_master(struct evb_outbox *outbox)
{
    outbox->confirmed_ms = evb_clock_rough_ms();
    forget_unconfirmed(outbox);
}

/* The accepted events that the outbox still holds are the newest. */
void evb_outbox_doubt_master(struct evb_outbox *outbox)
{
    struct evb_lost_types *types = outbox->unconfirmed_types;
    struct evb_drop drop = {EVB_DROP_DEMOTED, outbox->unconfirmed, .counted = true, .types = types};
    for (int i = 0; types && i < types->count; i++)
        types->type[i].last_ms = evb_clock_mono_ms();
    EVB_LIST_EACH(&outbox->items, node) {
        const struct evb_item *item = evb_item_of(node);
        if (!item->scripted && (item->state == EVB_ITEM_ACKED || item->state == EVB_ITEM_STORED))
            drop.events -= evb_outbox_at_risk(item);
    }
    evb_drop(outbox->metrics, &drop);
    forget_unconfirmed(outbox);
}
