/* outbox.c - what is owed to Redis, and what replies mean for it. Loop only, except admission. */
#include "redis/outbox/outbox.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/thread.h"
#include "redis/conn/error.h"
#include "config/config.h"
#include "event/codec.h"
#include "event/seen.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* ---- accounts ---- */

static void outbox_finish_marks(struct evb_outbox *outbox);

enum evb_admission evb_outbox_admit(struct evb_outbox *outbox, size_t size)
{
    struct evb_account *account = outbox->account;
    if (account->full == EVB_FULL_OFF && !atomic_load_explicit(&outbox->up, memory_order_relaxed))
        return EVB_ADMIT_AWAY;
    if (evb_account_admit(account, size))
        return EVB_ADMIT;
    return account->full == EVB_FULL_REJECT ? EVB_ADMIT_REFUSE : EVB_ADMIT_DROP;
}

void evb_outbox_init(struct evb_outbox *outbox, struct evb_account *account,
                     struct evb_metrics *metrics)
{
    outbox->account = account;
    outbox->metrics = metrics;
    evb_list_push(&account->outboxes, &outbox->node);
    account->outbox_count++;
    evb_list_init(&outbox->resend);
    evb_list_init(&outbox->waiting);
    evb_list_init(&outbox->written);
    evb_list_init(&outbox->again);
    evb_list_init(&outbox->unsure);
    evb_window_init(&outbox->window);
    evb_tail_init(&outbox->tail);
    outbox->soonest_ms = INT64_MAX;
}

/* ---- ends ---- */

static const enum evb_counter outcome_counter[] = {
    [EVBUS_ACKED] = EVB_COUNT_acked,     [EVBUS_EXPIRED] = EVB_COUNT_expired,
    [EVBUS_EVICTED] = EVB_COUNT_evicted, [EVBUS_FAILED] = EVB_COUNT_failed_redis,
    [EVBUS_UNKNOWN] = EVB_COUNT_unknown,
};

/* What a report's error means; NULL: the thread's last error says it. */
static const char *explain(const struct evb_outbox *outbox, const struct evb_item *item,
                           int outcome, int error)
{
    if (item->slot && error == EVBUS_ECLOSED)
        return "the bus was closed: the next one sends it from outbox.file";
    switch (outcome) {
    case EVBUS_EXPIRED:
        return "it waited for Redis longer than outbox.age or its own time to live";
    case EVBUS_EVICTED:
        if (outbox->account->full == EVB_FULL_OFF)
            return "outbox.full=off keeps nothing while Redis is away";
        evb_account_fail_full(outbox->account, item->size);
        return NULL;
    case EVBUS_UNKNOWN:
        return error == EVBUS_ECLOSED
                   ? "the bus was closed before Redis had answered: it may have arrived"
                   : "the link broke before Redis had answered: it may have arrived";
    default:
        return error == EVBUS_ECLOSED ? "the bus was closed before it was sent" : NULL;
    }
}

static void report(struct evb_outbox *outbox, struct evb_item *item, int outcome, int error,
                   int64_t receivers)
{
    struct evb_thread *thread = evb_thread_self();
    bool asked = item->mark || item->report;
    const char *why = error && asked ? explain(outbox, item, outcome, error) : NULL;
    if (thread)
        thread->callbacks++;
    if (why)
        evb_fail(error, "%s", why);
    if (item->mark)
        item->mark(error, item->user);
    else if (item->report)
        item->report(item->event, outcome, error, receivers, item->user);
    if (thread)
        thread->callbacks--;
}

/* One whose own time to live has ended is not lost: its publisher said so. */
static void note_loss(struct evb_outbox *outbox, const struct evb_item *item, int outcome,
                      int error)
{
    struct evb_losses *lost = &outbox->account->lost;
    if (item->slot && error == EVBUS_ECLOSED)
        return; /* it is kept */
    if (error == EVBUS_ECLOSED) {
        atomic_fetch_add(outcome == EVBUS_FAILED ? &lost->unsent : &lost->unanswered,
                         evb_item_events(item));
    } else if (outcome == EVBUS_EXPIRED && outbox->max_age_ms > 0 && !item->slot &&
               item->expires_ms >= item->accepted_ms + outbox->max_age_ms) {
        atomic_fetch_add(&lost->too_old, item->silent);
    } else if (outcome == EVBUS_EVICTED || outcome == EVBUS_FAILED) {
        evb_account_lose(outbox->account, item->silent, error);
    }
}

void evb_outbox_trim(struct evb_outbox *outbox)
{
    const struct evb_account *account = outbox->account;
    int64_t events = account->max_events - evb_account_events(account);
    int64_t bytes = account->max_bytes - evb_account_bytes(account);
    evb_window_trim(&outbox->window, events / account->outbox_count, bytes / account->outbox_count);
}

/* Publishers on other cores write the account, too: one answer for many events takes it once. */
static void settle_account(struct evb_outbox *outbox)
{
    if (outbox->freed_events)
        evb_account_release(outbox->account, outbox->freed_events, outbox->freed_bytes);
    outbox->freed_events = 0;
    outbox->freed_bytes = 0;
}

static void release(struct evb_outbox *outbox, const struct evb_item *item)
{
    outbox->freed_events += evb_item_events(item);
    outbox->freed_bytes += item->size;
    if (!outbox->answering || item->report) /* who has the report may publish at once */
        settle_account(outbox);
}

static void check_water(struct evb_outbox *outbox)
{
    if (!outbox->answering)
        evb_account_check_water(outbox->account);
}

/* One that was acknowledged by the old master, and has had its report. */
static void finish_again(struct evb_outbox *outbox, struct evb_item *item, int outcome, int error)
{
    release(outbox, item);
    if (outcome != EVBUS_ACKED && error != EVBUS_ECLOSED)
        evb_account_lose(outbox->account, evb_item_events(item), error);
    if (outcome != EVBUS_ACKED || !evb_window_keep(&outbox->window, item))
        evb_item_free(item);
    check_water(outbox);
}

/* The final outcome of one in any list, which it leaves; then outbox_finish_marks(). */
static void outbox_finish(struct evb_outbox *outbox, struct evb_item *item, int outcome, int error,
                          int64_t receivers)
{
    evb_list_remove(&item->node);
    if (item->again) {
        finish_again(outbox, item, outcome, error);
        return;
    }
    if (!item->mark) {
        if (outcome != EVBUS_ACKED)
            note_loss(outbox, item, outcome, error);
        evb_count(outbox->metrics, outcome_counter[outcome], evb_item_events(item));
        if (item->accepted_us && outcome == EVBUS_ACKED)
            evb_histogram_add(&outbox->metrics->takes[EVB_TAKES_PUBLISH],
                              evb_clock_mono_us() - item->accepted_us);
        /* First, so that a publisher who gets room in the account finds it in the file, too. */
        if (item->slot && error != EVBUS_ECLOSED) {
            evb_spool_done(outbox->spool, item->slot);
            item->slot = NULL;
        }
        if (item->due_ms && outcome == EVBUS_ACKED && outbox->scheduled)
            outbox->scheduled(outbox, item->due_ms);
        release(outbox, item);
        outbox->with_ttl -= item->expires_ms != INT64_MAX;
    }
    outbox->doubtful = item->sent == EVB_ITEM_IN_DOUBT;
    report(outbox, item, outcome, error, receivers);
    if (item->mark || outcome != EVBUS_ACKED || outbox->past ||
        !evb_window_keep(&outbox->window, item))
        evb_item_free(item);
    check_water(outbox);
}

void evb_outbox_report(struct evb_outbox *outbox, struct evb_item *item)
{
    evb_account_release_reports(outbox->account, 1, item->size);
    report(outbox, item, item->outcome, item->outcome == EVBUS_EVICTED ? EVBUS_EFULL : 0, -1);
    evb_item_free(item);
}

static struct evb_item *first(const struct evb_node *list)
{
    return evb_list_empty(list) ? NULL : evb_container(list->next, struct evb_item, node);
}

static void outbox_finish_marks(struct evb_outbox *outbox)
{
    if (!evb_list_empty(&outbox->again) || !evb_list_empty(&outbox->unsure))
        return;
    const struct evb_node *lists[] = {&outbox->written, &outbox->resend, &outbox->waiting};
    struct evb_item *item = NULL;
    for (size_t i = 0; !item && i < EVB_COUNT(lists); i++)
        while ((item = first(lists[i])) && item->mark)
            outbox_finish(outbox, item, EVBUS_ACKED, 0, -1);
}

/* ---- waiting ---- */

/* The oldest that was never written; what was written may have been executed and is kept. */
static struct evb_item *oldest_unwritten(struct evb_outbox *outbox)
{
    EVB_LIST_EACH(&outbox->waiting, node) {
        struct evb_item *item = evb_container(node, struct evb_item, node);
        if (item->sent == EVB_ITEM_UNSENT && !item->mark)
            return item;
    }
    return NULL;
}

/* Restored events are all accepted at once; the file has their order. */
static bool is_older(const struct evb_item *item, const struct evb_item *other)
{
    if (item->slot && other->slot && item->slot->ring == other->slot->ring)
        return item->slot->place < other->slot->place;
    return item->accepted_ms < other->accepted_ms;
}

/* Drops the oldest of all outboxes. False: there is none that may go. */
static bool evict(struct evb_account *account)
{
    struct evb_outbox *from = NULL;
    struct evb_item *oldest = NULL;
    EVB_LIST_EACH(&account->outboxes, node) {
        struct evb_outbox *outbox = evb_container(node, struct evb_outbox, node);
        struct evb_item *item = oldest_unwritten(outbox);
        if (item && (!oldest || is_older(item, oldest))) {
            oldest = item;
            from = outbox;
        }
    }
    if (!oldest)
        return false;
    if (oldest->more)
        evb_item_split(oldest); /* without memory for that, all that joined it go with it */
    outbox_finish(from, oldest, EVBUS_EVICTED, EVBUS_EFULL, -1);
    outbox_finish_marks(from);
    return true;
}

/* Monotonic; INT64_MAX: never. What was written may have been executed: it waits for its answer. */
static int64_t end_of(const struct evb_outbox *outbox, const struct evb_item *item)
{
    if (item->sent != EVB_ITEM_UNSENT || item->mark)
        return INT64_MAX;
    bool ages = outbox->max_age_ms > 0 && !item->slot;
    int64_t by_age = ages ? item->accepted_ms + outbox->max_age_ms : INT64_MAX;
    return item->expires_ms < by_age ? item->expires_ms : by_age;
}

static void note_end(struct evb_outbox *outbox, int64_t end_ms)
{
    if (end_ms < outbox->soonest_ms)
        outbox->soonest_ms = end_ms;
}

void evb_outbox_take(struct evb_outbox *outbox, struct evb_item *item)
{
    evb_tail_taken(&outbox->tail, item);
    evb_list_push(&outbox->waiting, &item->node);
    if (item->mark) {
        outbox_finish_marks(outbox);
        return;
    }
    outbox->with_ttl += item->expires_ms != INT64_MAX;
    note_end(outbox, end_of(outbox, item));
    if (atomic_load_explicit(&outbox->window.events, memory_order_relaxed))
        evb_outbox_trim(outbox);
    struct evb_account *account = outbox->account;
    while (account->full == EVB_FULL_DROP_OLDEST && evb_account_is_over(account) && evict(account))
        ;
    evb_account_check_water(outbox->account);
}

static void expire(struct evb_outbox *outbox, struct evb_node *list, int64_t now_ms)
{
    EVB_LIST_EACH(list, node) {
        struct evb_item *item = evb_container(node, struct evb_item, node);
        int64_t end_ms = end_of(outbox, item);
        if (end_ms <= now_ms) {
            outbox_finish(outbox, item, EVBUS_EXPIRED, EVBUS_ETIMEDOUT, -1);
            continue;
        }
        note_end(outbox, end_ms);
        if (end_ms != INT64_MAX && outbox->with_ttl == 0)
            break; /* those behind are younger */
    }
}

void evb_outbox_expire(struct evb_outbox *outbox)
{
    int64_t now_ms = evb_clock_mono_ms();
    outbox->soonest_ms = INT64_MAX;
    expire(outbox, &outbox->resend, now_ms);
    expire(outbox, &outbox->waiting, now_ms);
    outbox_finish_marks(outbox);
}

int64_t evb_outbox_next_expiry_ms(const struct evb_outbox *outbox)
{
    return outbox->soonest_ms;
}

/* Once written, an event goes the same way again: a script does not know what PUBLISH has done, nor
 * the other way round. */
static bool is_grouped(const struct evb_outbox *outbox, const struct evb_item *item)
{
    return item->settles || (outbox->grouped && outbox->grouped(item, outbox->groups));
}

static bool by_script(const struct evb_outbox *outbox, const struct evb_item *item)
{
    if (item->sent == EVB_ITEM_IN_DOUBT)
        return item->scripted;
    return (item->history && outbox->history) || is_grouped(outbox, item) ||
           (outbox->sharded && !outbox->no_script && !item->direct);
}

/* True: events that joined the item go with it in one message. */
static bool goes_whole(const struct evb_outbox *outbox, const struct evb_item *item)
{
    return item->sent != EVB_ITEM_IN_DOUBT && !is_grouped(outbox, item) &&
           (!by_script(outbox, item) || (item->history && outbox->history));
}

/* Gives each of them its own item; without memory for that they are lost. */
static void split(struct evb_outbox *outbox, struct evb_item *item)
{
    if (evb_item_split(item))
        return;
    bool unsure = item->sent == EVB_ITEM_IN_DOUBT;
    outbox_finish(outbox, item, unsure ? EVBUS_UNKNOWN : EVBUS_FAILED, EVBUS_ENOMEM, -1);
}

/* True: it is for groups, which only the script reaches, and has failed. */
static bool is_out_of_reach(struct evb_outbox *outbox, struct evb_item *item)
{
    if (!outbox->no_script || item->sent == EVB_ITEM_IN_DOUBT || !is_grouped(outbox, item))
        return false;
    snprintf(outbox->refusal, sizeof outbox->refusal,
             "its type has groups, which only the library's script reaches: the user needs +eval "
             "+evalsha and what evbus_acl(7) lists");
    evb_fail(EVBUS_EDENIED, "%s", outbox->refusal);
    outbox_finish(outbox, item, EVBUS_FAILED, EVBUS_EDENIED, -1);
    return true;
}

/* True: it is not to be written, and has its outcome. */
static bool is_over(struct evb_outbox *outbox, struct evb_item *item)
{
    if (outbox->max_age_ms <= 0 && item->expires_ms == INT64_MAX)
        return false;
    if (end_of(outbox, item) > evb_clock_rough_ms())
        return false;
    outbox_finish(outbox, item, EVBUS_EXPIRED, EVBUS_ETIMEDOUT, -1);
    return true;
}

/* Older ones may stand behind it: evb_outbox_expire() must not stop at it. */
static void own_end(struct evb_outbox *outbox, struct evb_item *item)
{
    if (item->expires_ms != INT64_MAX || outbox->max_age_ms <= 0 || item->slot)
        return;
    item->expires_ms = item->accepted_ms + outbox->max_age_ms;
    outbox->with_ttl++;
}

/* It gets a new number, unless its own stands in the outbox's file. */
static void renumber(const struct evb_outbox *outbox, struct evb_item *item)
{
    if (!outbox->spool)
        item->seq = 0;
}

/* The script has gone. What it may have done, nobody can ask any more. What it refused is new to
 * PUBLISH, and goes behind what has a number. */
static void without_script(struct evb_outbox *outbox)
{
    struct evb_node anew;
    evb_list_init(&anew);
    EVB_LIST_EACH(&outbox->resend, node) {
        struct evb_item *item = evb_container(node, struct evb_item, node);
        if (!item->scripted || (!outbox->no_script && !item->kept))
            continue;
        if (item->sent == EVB_ITEM_IN_DOUBT) {
            outbox_finish(outbox, item, EVBUS_UNKNOWN, EVBUS_EDENIED, -1);
            continue;
        }
        evb_list_remove(node);
        evb_list_push(&anew, node);
        item->scripted = false;
        renumber(outbox, item);
        own_end(outbox, item);
    }
    evb_list_prepend(&outbox->waiting, &anew);
}

/* The next one to write, still in its list; NULL: none. */
static struct evb_item *peek(struct evb_outbox *outbox)
{
    struct evb_item *item;
    while ((item = first(&outbox->resend)) || (item = first(&outbox->waiting))) {
        if (item->mark) {
            evb_list_remove(&item->node);
            evb_list_push(&outbox->written, &item->node);
            outbox_finish_marks(outbox);
        } else if (item->scripted && !outbox->history && (outbox->no_script || item->kept)) {
            without_script(outbox);
        } else if (item->more && !goes_whole(outbox, item)) {
            split(outbox, item);
        } else if (!is_out_of_reach(outbox, item) && !is_over(outbox, item)) {
            return item;
        }
    }
    return NULL;
}

static void note_numbers(struct evb_outbox *outbox, const struct evb_item *item)
{
    for (uint64_t seq = item->seq; seq <= evb_item_last_seq(item); seq++) {
        uint64_t *word = &outbox->to_keep[seq / 64 % EVB_COUNT(outbox->to_keep)];
        uint64_t bit = UINT64_C(1) << seq % 64;
        *word = item->history ? *word | bit : *word & ~bit;
    }
}

bool evb_outbox_was_to_keep(const struct evb_outbox *outbox, uint64_t seq)
{
    return outbox->to_keep[seq / 64 % EVB_COUNT(outbox->to_keep)] >> seq % 64 & 1;
}

static void write_one(struct evb_outbox *outbox, struct evb_item *item)
{
    bool scripted = by_script(outbox, item);
    evb_list_remove(&item->node);
    evb_list_push(&outbox->written, &item->node);
    if (item->scripted != scripted)
        renumber(outbox, item);
    item->scripted = scripted;
    item->kept = scripted && item->history && outbox->history;
    item->call = 0;
    item->bundle = 1;
    item->together = evb_item_events(item);
    if (!item->seq) {
        item->seq = outbox->seq + 1;
        evb_codec_write_seq(item->seq_slot, item->seq);
    }
    if (evb_item_last_seq(item) > outbox->seq && !outbox->past) {
        outbox->seq = evb_item_last_seq(item);
        note_numbers(outbox, item);
    }
    if (outbox->past && item->seq > outbox->speaker_seq)
        outbox->speaker_seq = item->seq;
    uint64_t behind = (outbox->past ? outbox->speaker_seq : outbox->seq) - item->seq;
    item->maybe_old = item->sent == EVB_ITEM_IN_DOUBT && !scripted && behind >= EVB_SEEN_LATE;
    if (item->sent == EVB_ITEM_UNSENT)
        item->sent = EVB_ITEM_SENT;
    else
        evb_count(outbox->metrics, EVB_COUNT_resent, 1);
}

/* A PUBLISH has one event, or a bundle. */
static bool takes_more(const struct evb_outbox *outbox, struct evb_item *const items[],
                       size_t count)
{
    return count == 0 || items[0]->scripted || outbox->bundles;
}

/* May it go in one command with those before it? */
static bool joins(const struct evb_outbox *outbox, struct evb_item *const items[], size_t count,
                  struct evb_item *item)
{
    const struct evb_item *last = items[count - 1];
    bool numbered = item->seq && (item->scripted || outbox->spool);
    uint64_t seq = numbered ? item->seq : outbox->seq + 1;
    if (evb_item_frees_key(last))
        return false;
    if (by_script(outbox, item) != last->scripted || seq != evb_item_last_seq(last) + 1 ||
        (outbox->past && memcmp(evb_item_node(item), outbox->speaker, EVB_NODE_LENGTH) != 0))
        return false;
    return last->scripted || ((!item->seq || numbered) && item->sent == EVB_ITEM_UNSENT &&
                              items[0]->sent == EVB_ITEM_SENT && evb_item_joins(items[0], item));
}

static bool has_channel(const struct evb_item *item, struct evb_text channel)
{
    return item->channel.length == channel.length &&
           !memcmp(item->channel.ptr, channel.ptr, channel.length);
}

/* The groups that it adds to a command with these. */
static size_t groups_more(const struct evb_outbox *outbox, struct evb_item *const items[],
                          size_t count, const struct evb_item *item)
{
    size_t groups = outbox->grouped ? outbox->grouped(item, outbox->groups) : 0;
    while (groups && count--)
        if (has_channel(items[count], item->channel))
            groups = 0;
    return groups;
}

/* Is there more to come for a call? The next answer tells to look again. */
static bool gathers(const struct evb_outbox *outbox, size_t most)
{
    if (outbox->written_count - outbox->answered_count < EVB_CALLS_AHEAD)
        return false;
    size_t bytes = 0, events = 0;
    for (int i = 0; i < 2; i++)
        EVB_LIST_EACH(i ? &outbox->waiting : &outbox->resend, node) {
            const struct evb_item *item = evb_container(node, struct evb_item, node);
            bytes += evb_item_length(item);
            events += evb_item_events(item);
            if (events >= most || bytes >= EVB_CALL_BYTES)
                return false;
        }
    return true;
}

/* Redis knows what a node has sent by the last number. So the events of one node are answered
 * before those of the next one begin. */
static bool may_speak(struct evb_outbox *outbox, const struct evb_item *item)
{
    const char *node = evb_item_node(item);
    if (!outbox->past || !memcmp(node, outbox->speaker, EVB_NODE_LENGTH))
        return true;
    if (!evb_outbox_settled(outbox) || !evb_list_empty(&outbox->unsure))
        return false;
    memcpy(outbox->speaker, node, EVB_NODE_LENGTH);
    outbox->told_seq = outbox->speaker_seq = 0;
    outbox->past = memcmp(node, outbox->own, EVB_NODE_LENGTH) != 0;
    return true;
}

size_t evb_outbox_next(struct evb_outbox *outbox, struct evb_item *items[], size_t most)
{
    struct evb_item *item;
    size_t count = 0, events = 0, bytes = 0, groups = 0;
    if (!evb_list_empty(&outbox->again))
        return 0; /* those that failed go first, when their pause is over */
    while (events < most && takes_more(outbox, items, count) && (item = peek(outbox))) {
        if (count == 0
                ? !may_speak(outbox, item) ||
                      (by_script(outbox, item) && (outbox->hold || gathers(outbox, most)))
                : !joins(outbox, items, count, item) || events + evb_item_events(item) > most ||
                      bytes + evb_item_length(item) > EVB_CALL_BYTES)
            break;
        size_t more = groups_more(outbox, items, count, item);
        if (count > 0 && more > 0 && groups + more > EVB_CALL_GROUPS)
            break;
        groups += more;
        write_one(outbox, item);
        items[count++] = item;
        events += evb_item_events(item);
        bytes += evb_item_length(item);
    }
    if (count == 0)
        return 0;
    items[0]->call = items[0]->messages = (uint32_t)count;
    outbox->written_count++;
    return count;
}

/* A call may have been put off, and the one behind it, which had been done before, answered. */
uint64_t evb_outbox_told(const struct evb_outbox *outbox, const struct evb_item *first)
{
    return outbox->told_seq < first->seq ? outbox->told_seq : first->seq - 1;
}

/* What a script refused keeps its number, and goes before what was written after it: a script that
 * has seen a number takes no lower one. */
static void scripted_first(struct evb_outbox *outbox)
{
    struct evb_node scripted;
    evb_list_init(&scripted);
    EVB_LIST_EACH(&outbox->again, node) {
        if (!evb_container(node, struct evb_item, node)->scripted)
            continue;
        evb_list_remove(node);
        evb_list_push(&scripted, node);
    }
    evb_list_prepend(&outbox->resend, &scripted);
}

/* All waits again. In the order of numbers, as far as may be: what has one goes before what was
 * refused and gets a new one; marks wait for both. */
static void put_back(struct evb_outbox *outbox)
{
    bool refused = !evb_list_empty(&outbox->again);
    struct evb_node marks;
    evb_list_init(&marks);
    evb_list_prepend(&outbox->resend, &outbox->written);
    scripted_first(outbox);
    EVB_LIST_EACH(&outbox->resend, node) {
        if (!refused || !evb_container(node, struct evb_item, node)->mark)
            continue;
        evb_list_remove(node);
        evb_list_push(&marks, node);
    }
    if (refused)
        outbox->soonest_ms = 0; /* they may expire: the next look tells when */
    evb_list_prepend(&outbox->waiting, &marks);
    evb_list_prepend(&outbox->waiting, &outbox->again);
    outbox_finish_marks(outbox);
}

bool evb_outbox_settled(const struct evb_outbox *outbox)
{
    return outbox->written_count == outbox->answered_count;
}

void evb_outbox_retry(struct evb_outbox *outbox)
{
    put_back(outbox);
}

void evb_outbox_link_lost(struct evb_outbox *outbox)
{
    evb_list_prepend(&outbox->written, &outbox->unsure); /* another master may lack them */
    EVB_LIST_EACH(&outbox->written, node) {
        struct evb_item *item = evb_container(node, struct evb_item, node);
        if (item->mark)
            continue;
        item->sent = EVB_ITEM_IN_DOUBT;
        if (!outbox->may_resend)
            outbox_finish(outbox, item, EVBUS_UNKNOWN, EVBUS_EAWAY, -1);
    }
    outbox->written_count = outbox->answered_count = 0;
    put_back(outbox);
}

void evb_outbox_restore(struct evb_outbox *outbox, uint64_t mark, bool moved)
{
    struct evb_node lost;
    evb_list_init(&lost);
    evb_window_take(&outbox->window, mark, moved, &lost);
    EVB_LIST_EACH(&lost, node) {
        struct evb_item *item = evb_container(node, struct evb_item, node);
        item->again = true;
        item->sent = EVB_ITEM_IN_DOUBT;
        evb_account_admit_promised(outbox->account, item->size, true);
    }
    evb_list_prepend(&outbox->resend, &lost);
}

void evb_outbox_abandon(struct evb_outbox *outbox, int error)
{
    struct evb_item *item;
    evb_window_fini(&outbox->window);
    evb_list_prepend(&outbox->waiting, &outbox->resend);
    evb_list_prepend(&outbox->waiting, &outbox->written);
    evb_list_prepend(&outbox->waiting, &outbox->unsure);
    evb_list_prepend(&outbox->waiting, &outbox->again);
    while ((item = first(&outbox->waiting))) {
        bool failed = item->sent == EVB_ITEM_UNSENT && !item->slot;
        int outcome = failed ? EVBUS_FAILED : EVBUS_UNKNOWN;
        outbox_finish(outbox, item, outcome, error, -1);
    }
}

/* ---- replies ---- */

/* Redis has it. */
static void acknowledge(struct evb_outbox *outbox, struct evb_item *item, int64_t receivers)
{
    if (outbox->replicas == 0) {
        outbox_finish(outbox, item, EVBUS_ACKED, 0, receivers);
        return;
    }
    item->receivers = receivers;
    evb_list_remove(&item->node);
    evb_list_push(&outbox->unsure, &item->node);
}

void evb_outbox_secured(struct evb_outbox *outbox)
{
    struct evb_item *item;
    while ((item = first(&outbox->unsure)))
        outbox_finish(outbox, item, EVBUS_ACKED, 0, item->receivers);
    outbox_finish_marks(outbox);
}

/* The oldest written one. Marks may stand in front of it while something was refused for now. */
static struct evb_item *oldest(const struct evb_outbox *outbox)
{
    EVB_LIST_EACH(&outbox->written, node) {
        struct evb_item *item = evb_container(node, struct evb_item, node);
        if (!item->mark)
            return item;
    }
    return NULL;
}

size_t evb_outbox_oldest_length(const struct evb_outbox *outbox)
{
    const struct evb_item *item = oldest(outbox);
    return item ? evb_item_length(item) : 0;
}

bool evb_answer_is_call(const struct evb_outbox *outbox)
{
    const struct evb_item *item = oldest(outbox);
    return item && item->scripted;
}

bool evb_answer_ok(struct evb_outbox *outbox, int64_t receivers)
{
    struct evb_item *item = oldest(outbox);
    outbox->answered_count++;
    if (!item)
        return false;
    outbox->answering = true;
    for (size_t left = item->call; left > 0 && (item = oldest(outbox)); left--)
        if (item->maybe_old)
            outbox_finish(outbox, item, EVBUS_UNKNOWN, EVBUS_EAWAY, receivers);
        else
            acknowledge(outbox, item, receivers);
    outbox->answering = false;
    settle_account(outbox);
    check_water(outbox);
    outbox_finish_marks(outbox);
    return true;
}

static void note_refusal(struct evb_outbox *outbox, const struct evb_item *item, const char *error)
{
    char right[EVB_RIGHT_TEXT];
    struct evb_need need = {evb_error_right(error), "publish", EVB_CHANNEL_EXACT, item->channel.ptr,
                            item->channel.length};
    if (!evb_error_is(error, EVB_ERROR_DENIED)) {
        snprintf(outbox->refusal, sizeof outbox->refusal, "PUBLISH refused: %s", error);
        return;
    }
    evb_acl_name(right, sizeof right, &need);
    snprintf(outbox->refusal, sizeof outbox->refusal, "PUBLISH refused: %s (%s)", right, error);
}

static void complain(struct evb_outbox *outbox)
{
    int64_t now_ms = evb_clock_mono_ms();
    outbox->complaints++;
    if (!outbox->log || (outbox->complained_ms && now_ms - outbox->complained_ms < 1000))
        return; /* a line a second: a right that is missing must not fill a disk */
    evb_log(outbox->log, EVBUS_LOG_WARNING, "redis: %lld x %s", (long long)outbox->complaints,
            outbox->refusal);
    outbox->complained_ms = now_ms;
    outbox->complaints = 0;
}

static void fail(struct evb_outbox *outbox, struct evb_item *item, const char *refusal)
{
    int error = evb_error_is(refusal, EVB_ERROR_DENIED) ? EVBUS_EDENIED : EVBUS_EREMOTE;
    evb_fail(error, "%s", outbox->refusal); /* for the report */
    outbox_finish(outbox, item, EVBUS_FAILED, error, -1);
}

static void put_off(struct evb_outbox *outbox, struct evb_item *item)
{
    evb_list_remove(&item->node);
    evb_list_push(&outbox->again, &item->node);
    if (item->sent == EVB_ITEM_SENT)
        item->sent = EVB_ITEM_UNSENT;
}

bool evb_answer_error(struct evb_outbox *outbox, const char *error)
{
    struct evb_item *item = oldest(outbox);
    bool again = evb_error_is(error, EVB_ERROR_RETRY); /* it was not executed in any case */
    outbox->answered_count++;
    if (!item)
        return false;
    note_refusal(outbox, item, error);
    complain(outbox);
    for (size_t left = item->call; left > 0 && (item = oldest(outbox)); left--) {
        if (!again) {
            fail(outbox, item, error);
            continue;
        }
        put_off(outbox, item);
        if (item->sent != EVB_ITEM_IN_DOUBT)
            renumber(outbox, item); /* not executed: as a new one, for later ones may have been */
    }
    if (!again)
        outbox_finish_marks(outbox);
    return true;
}

/* ---- calls of the history's script ---- */

#define GROUP_MISSED "GROUP " /* begins a result: kept, published, but not all groups have it */

static bool is_call_reply(const struct evb_reply *reply, size_t count)
{
    uint64_t ms;
    if (reply->kind != EVB_REPLY_ARRAY || reply->count != count + 2 ||
        reply->item[0]->kind != EVB_REPLY_STRING || reply->item[1]->kind != EVB_REPLY_INTEGER ||
        sscanf(reply->item[0]->text, "%" SCNu64, &ms) != 1)
        return false;
    for (size_t i = 2; i < reply->count; i++)
        if (reply->item[i]->kind != EVB_REPLY_INTEGER && reply->item[i]->kind != EVB_REPLY_STRING)
            return false;
    return true;
}

/* It was published, but a group of its type has not got it. */
static void miss(struct evb_outbox *outbox, struct evb_item *item, const char *error)
{
    snprintf(outbox->refusal, sizeof outbox->refusal,
             "published, but a group of its type did not get it: %s", error);
    complain(outbox);
    fail(outbox, item, error);
}

/* What a text for a result says: the event was published without being kept, or was refused. */
static void take_refusal(struct evb_outbox *outbox, struct evb_item *item, const char *text,
                         const char **keep)
{
    if (strncmp(text, "KEEP ", 5) == 0) {
        *keep = text + 5;
        acknowledge(outbox, item, -1);
        return;
    }
    if (strncmp(text, GROUP_MISSED, strlen(GROUP_MISSED)) == 0 || strncmp(text, "LOST ", 5) == 0) {
        miss(outbox, item, strchr(text, ' ') + 1);
        return;
    }
    note_refusal(outbox, item, text);
    complain(outbox);
    fail(outbox, item, text);
}

/* `position` is of the event before it, and moves on if this one has got one. */
static void take_result(struct evb_outbox *outbox, struct evb_item *item,
                        const struct evb_reply *result, struct evb_position *position,
                        const char **keep)
{
    outbox->told_seq = evb_item_last_seq(item);
    if (result->kind == EVB_REPLY_STRING) {
        if (item->kept && !strncmp(result->text, GROUP_MISSED, strlen(GROUP_MISSED)))
            position->n += evb_item_events(item);
        take_refusal(outbox, item, result->text, keep);
        return;
    }
    if (item->kept) {
        evb_count(outbox->metrics, EVB_COUNT_kept, evb_item_events(item));
        position->n += result->integer >= 0 ? evb_item_events(item) : 0;
    }
    if (item->event && item->kept && result->integer >= 0)
        evb_event_set_position(item->event, *position);
    acknowledge(outbox, item, result->integer);
}

bool evb_answer_call(struct evb_outbox *outbox, const struct evb_reply *reply, const char **keep)
{
    struct evb_item *item = oldest(outbox);
    struct evb_position position = {0, 0};
    *keep = NULL;
    if (!item || !is_call_reply(reply, item->messages))
        return false;
    outbox->answered_count++;
    sscanf(reply->item[0]->text, "%" SCNu64, &position.ms);
    position.n = (uint64_t)reply->item[1]->integer;
    for (size_t i = 2; i < reply->count && (item = oldest(outbox)); i++)
        for (size_t left = item->bundle; left > 0 && (item = oldest(outbox)); left--)
            take_result(outbox, item, reply->item[i], &position, keep);
    outbox_finish_marks(outbox);
    return true;
}

void evb_answer_refused(struct evb_outbox *outbox, const char *error)
{
    struct evb_item *item = oldest(outbox);
    size_t count = item ? item->call : 0;
    outbox->answered_count++;
    if (error) {
        snprintf(outbox->refusal, sizeof outbox->refusal, "history refused: %s", error);
        complain(outbox);
    }
    for (size_t i = 0; i < count && (item = oldest(outbox)); i++)
        put_off(outbox, item);
}
