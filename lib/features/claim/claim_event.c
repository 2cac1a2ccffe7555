/* claim_event.c - queues the events of a claim= subscription, and brackets their handler. */
#include "features/claim/claim_event.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "bus/recover.h"
#include "event/digest.h"
#include "event/seen.h"
#include "local/call.h"
#include "local/follow_up.h"
#include "local/shortage.h"
#include <stdio.h>

static void lock(struct evb_claim_sub *claims)
{
    pthread_mutex_lock(&claims->sub->lock);
}

static void unlock(struct evb_claim_sub *claims)
{
    pthread_mutex_unlock(&claims->sub->lock);
}

static struct evb_claim *claim_of(struct evb_node *node)
{
    return evb_container(node, struct evb_claim, node);
}

/* Lock held. True: the caller posts. */
static bool wants_post(struct evb_claim_sub *claims)
{
    bool mine = !claims->posted;
    claims->posted = true;
    return mine;
}

static void post(struct evb_claim_sub *claims)
{
    evb_sub_ref(claims->sub); /* the job's */
    evb_loop_post(claims->sub->loop, &claims->job);
}

void evb_claim_post(struct evb_claim_sub *claims)
{
    lock(claims);
    bool mine = wants_post(claims);
    unlock(claims);
    if (mine)
        post(claims);
}

/* ---- lists and counts; lock held ---- */

static bool is_held_back(enum evb_claim_state state) /* and is not in the handler's queue */
{
    return state <= EVB_CLAIM_WAITING;
}

static bool is_in_hand(enum evb_claim_state state)
{
    return state == EVB_CLAIM_ASKED || (state >= EVB_CLAIM_HELD && state <= EVB_CLAIM_ENDED);
}

static void count(const struct evb_claim *claim, int n)
{
    struct evb_claim_sub *claims = claim->claims;
    if (is_held_back(claim->state)) {
        claims->sub->extra->held_events += n;
        claims->sub->extra->held_bytes += n * (int64_t)claim->event->size;
    }
    if (is_in_hand(claim->state)) /* on the loop alone */
        claims->hand_count += n;
    if (claim->state == EVB_CLAIM_ASKED)
        claims->asked_count += n;
    if (claim->state == EVB_CLAIM_AWAITING) {
        claims->awaiting_count += n;
        claims->awaiting_bytes += n * (int64_t)claim->event->size;
    }
    if (claim->state == EVB_CLAIM_SETTLING)
        claims->settling_count += n;
    if (claim->number <= claims->mark)
        claims->marked_count += n;
}

static void enter(struct evb_claim *claim, enum evb_claim_state state, struct evb_node *before)
{
    claim->state = state;
    count(claim, 1);
    evb_list_insert(before, &claim->node);
}

static void leave(struct evb_claim *claim)
{
    count(claim, -1);
    if (claim->claims->last_found == &claim->node)
        claim->claims->last_found = claim->node.next;
    evb_list_remove(&claim->node);
}

static struct evb_node *list_of(struct evb_claim_sub *claims, enum evb_claim_state state, int level)
{
    switch (state) {
    case EVB_CLAIM_FRESH:
        return &claims->fresh;
    case EVB_CLAIM_PARKED:
        return &claims->parked;
    case EVB_CLAIM_WAITING:
        return &claims->waiting[level];
    case EVB_CLAIM_SETTLING:
        return &claims->settling[EVB_SETTLE_UNSENT];
    default:
        return &claims->in_hand;
    }
}

static void move(struct evb_claim *claim, enum evb_claim_state state)
{
    leave(claim);
    enter(claim, state, list_of(claim->claims, state, claim->level));
}

/* ---- coming ---- */

static struct evb_claim *claim_new(struct evb_claim_sub *claims, evbus_event *event, unsigned how)
{
    struct evbus *bus = claims->sub->keeper;
    struct evb_claim *claim = evb_calloc(1, sizeof *claim);
    char digest[EVB_DIGEST_TEXT];
    if (!claim ||
        !(claim->key = evb_key_lease_name(&claim->lease, claims->prefix, evbus_event_id(event),
                                          event->type.ptr, evb_digest_of(event, digest)))) {
        evb_free(claim);
        return NULL;
    }
    evb_list_init(&claim->node);
    claim->claims = claims;
    claim->event = event;
    claim->progress_key = evb_seen_key(event);
    claim->how = (how & ~(unsigned)(EVB_GIVEN | EVB_MAY_LAG)) | EVB_ALLOWED;
    claim->number = atomic_fetch_add(&evb_claims_of(bus)->numbers, 1) + 1;
    /* The script "lease" reads the length from there; the owner is as unique without it. */
    snprintf(claim->owner, sizeof claim->owner, "%s-%06llx%010llx", bus->node,
             (unsigned long long)claims->lease_ms, (unsigned long long)claim->number);
    claim->lease.owner = claim->owner;
    return claim;
}

static void claim_free(struct evb_claim *claim)
{
    if (!claim)
        return;
    evbus_event_unref(claim->event);
    evbus_event_unref(claim->given);
    evb_free(claim->key);
    evb_free(claim);
}

/* The place of a durable subscription may move on. */
static void pass(evbus_sub *sub, uint64_t key)
{
    if (sub->extra->handled)
        sub->extra->handled(sub, key, NULL);
}

/* What somebody else has in progress gives way first, then what came first. Lock held. NULL: all
 * the rest is under way. */
static struct evb_claim *oldest(struct evb_claim_sub *claims)
{
    for (int level = EVB_CLAIM_LEVELS - 1; level >= 0; level--)
        if (!evb_list_empty(&claims->waiting[level]))
            return claim_of(claims->waiting[level].next);
    struct evb_node *list = evb_list_empty(&claims->parked) ? &claims->fresh : &claims->parked;
    return evb_list_empty(list) ? NULL : claim_of(list->next);
}

static bool fits(const evbus_sub *sub, int64_t size)
{
    struct evb_fill fill = evb_sub_own_fill(sub);
    return fill.events < fill.max_events && fill.bytes + size <= fill.max_bytes;
}

/* Lock held. What gives way for it goes to `gone`. */
static bool make_room(struct evb_claim_sub *claims, int64_t size, unsigned how,
                      struct evb_node *gone)
{
    const evbus_sub *sub = claims->sub;
    const struct evbus *bus = sub->keeper;
    struct evb_claim *old;
    if (atomic_load(&bus->state) >= EVB_BUS_SEALED)
        return false;
    if (evb_sub_admits(sub, how) || size > evb_sub_fill(sub).max_bytes)
        return evb_sub_admits(sub, how);
    bool evicts = sub->full == EVB_FULL_DROP_OLDEST && !(how & EVB_MAY_LAG);
    while (!fits(sub, size) && evicts && (old = oldest(claims))) {
        leave(old);
        evb_list_push(gone, &old->node);
    }
    return fits(sub, size);
}

/* Lock held. */
static void note_peak(evbus_sub *sub)
{
    int64_t events = evb_sub_fill(sub).events;
    int64_t *peak = sub->lanes ? &sub->lanes->peak : &sub->backlog->fifo.peak;
    if (events > *peak)
        *peak = events;
}

static int drop_all(evbus_sub *sub, struct evb_node *gone)
{
    int n = 0;
    for (; !evb_list_empty(gone); n++) {
        struct evb_claim *claim = claim_of(gone->next);
        evb_list_remove(&claim->node);
        pass(sub, claim->progress_key);
        claim_free(claim);
    }
    return n;
}

static void report_skipped(struct evb_claim_sub *claims, int64_t from_ms, int64_t to_ms)
{
    static const char why[] = "the events are older than claims last, so they may have been "
                              "handled: to prevent further gaps, raise claim.ttl in this service; "
                              "with from=, run the subscription with durable= first, or it "
                              "handles these events again";
    evbus_sub *sub = claims->sub;
    const struct evb_server_clock *clock = &evb_redis_recovery(&claims->part->redis)->clock;
    bool is_owed =
        claims->expects_all || from_ms >= evb_server_clock_time_ms(clock, sub->created_ms);
    if (!is_owed || from_ms < claims->skipped_ms)
        return;
    claims->skipped_ms = to_ms;
    struct evb_gap gap = {EVB_LOSS_TRIMMED, why, from_ms, to_ms, -1, sub->entry->pattern};
    evb_recover_gap(sub->keeper, &gap);
}

/* The history can have events whose claims may have expired, if it spares them or history.ttl is
 * adopted. They are skipped as if the last barrier had trimmed them. Loop only. */
static bool skip_if_outdated(struct evb_claim_sub *claims, const evbus_event *event)
{
    const struct evb_stream *stream = evb_redis_stream(&claims->part->redis);
    int64_t ms = (int64_t)event->position.ms, oldest_ms = stream->facts.server_ms - claims->keep_ms;
    if (ms >= oldest_ms)
        return false;
    report_skipped(claims, ms, oldest_ms);
    pass(claims->sub, evb_seen_key(event));
    return true;
}

void evb_claim_expect_all(const evbus_sub *sub)
{
    struct evb_claim_sub *claims = evb_claim_sub_of(sub);
    if (claims)
        claims->expects_all = true;
}

bool evb_claim_hold(evbus_sub *sub, evbus_event *event, unsigned how)
{
    struct evb_claim_sub *claims = evb_claim_sub_of(sub);
    if (how & EVB_FROM_HISTORY && skip_if_outdated(claims, event)) {
        evbus_event_unref(event);
        return true;
    }

    struct evb_claim *claim = claim_new(claims, event, how);
    struct evb_node gone;
    int64_t size = event->size;
    bool mine = false;
    evb_list_init(&gone);
    pthread_mutex_lock(&sub->lock);
    bool again = how & EVB_MAY_LAG && size <= evb_sub_fill(sub).max_bytes;
    if (again && evb_excess_take_turn(&sub->excess))
        how |= EVB_ADMITTED;
    bool good = claim && make_room(claims, size, how, &gone);
    if (good) {
        enter(claim, EVB_CLAIM_FRESH, &claims->fresh);
        note_peak(sub);
        if (evb_sub_admits(sub, how))
            evb_sub_mark_full(sub);
        mine = wants_post(claims);
    } else if (claim) {
        evb_list_push(&gone, &claim->node);
    }
    pthread_mutex_unlock(&sub->lock);
    if (mine)
        post(claims);
    if (!claim)
        evbus_event_unref(event);
    if (!good && again) { /* nothing gave way: it is read later */
        evb_sub_held_dropped(sub, 0, 0, how);
        claim_free(claim);
        return false;
    }
    int n = drop_all(sub, &gone) + !claim;
    if (n)
        evb_sub_held_dropped(sub, n, size, how);
    return true;
}

/* ---- the handler ---- */

/* The one whose event the handler is called with; NULL: it was called off. Lock held. Events start
 * in about the order of the list. */
static struct evb_claim *find_held(struct evb_claim_sub *claims, const evbus_event *event)
{
    struct evb_node *node = claims->last_found;
    do {
        if (node != &claims->in_hand && claim_of(node)->given == event &&
            claim_of(node)->state == EVB_CLAIM_HELD)
            return claim_of(claims->last_found = node);
        node = node->next;
    } while (node != claims->last_found);
    return NULL;
}

static void leave_call(struct evb_claim *claim, enum evb_claim_state state, int rc)
{
    struct evb_claim_sub *claims = claim->claims;
    lock(claims);
    claim->rc = rc;
    claim->state = state;
    bool mine = wants_post(claims);
    unlock(claims);
    if (mine)
        post(claims);
}

/* A lease that has run out may be somebody else's, and one that soon will may not last until it is
 * renewed. */
static bool begin_call(struct evb_call *call)
{
    struct evb_claim_sub *claims = evb_claim_sub_of(call->sub);
    lock(claims);
    struct evb_claim *claim = call->claim = find_held(claims, call->event);
    bool may = claim && evb_clock_boot_ms() < claim->until_ms - claims->lease_ms / 3;
    if (claim)
        claim->state = EVB_CLAIM_RUNNING;
    unlock(claims);
    if (claim && !may)
        leave_call(claim, EVB_CLAIM_ENDED, EVB_CLAIM_LATE);
    return may;
}

/* A returned event keeps its claim and its turn. It is released to others if the subscription takes
 * no more. An excused failure ends like a success whose follow-ups are lost. */
static void end_call(struct evb_call *call, const struct evb_result *result)
{
    bool returned = result->answer == EVB_ANSWER_NOT_CALLED;
    bool excused = evb_shortage_excuses(evb_event_input(call->event), result);
    if (!returned)
        evb_input_close(evb_event_input(call->event));
    call->redelivered =
        atomic_load(&call->sub->state) != EVB_SUB_LIVE || evb_sub_is_spent(call->sub);
    /* A handler that ends with `return evbus_publish(...)` would go on publishing. */
    ((struct evb_claim *)call->claim)->may_persist =
        call->returned <= 0 && !result->permanent && !evb_event_is_request(call->event);
    if (call->is_expired && !returned)
        leave_call(call->claim, EVB_CLAIM_ENDED, EVB_CLAIM_EXPIRED);
    else if (returned && !call->redelivered)
        leave_call(call->claim, EVB_CLAIM_HELD, 0);
    else if (returned)
        leave_call(call->claim, EVB_CLAIM_ENDED, EVB_CALL_NONE);
    else
        leave_call(call->claim, EVB_CLAIM_ENDED,
                   result->answer == EVB_ANSWER_HANDLED || excused ? 0 : EVB_CALL_FAILED);
}

const struct evb_stage evb_claim_stage = {begin_call, end_call};

bool evb_claim_hand_over(struct evb_claim *claim, int64_t until_ms)
{
    struct evb_claim_sub *claims = claim->claims;
    evbus_event *before = claim->given;
    evbus_event *given = claim->unclaimed ? evbus_event_ref(claim->event)
                                          : evb_input_alias(claim->event, claims->sub);
    lock(claims);
    claim->until_ms = until_ms;
    claim->given = given;
    move(claim, EVB_CLAIM_HELD);
    unlock(claims);
    evbus_event_unref(before);
    return given && evb_sub_put(claims->sub, evbus_event_ref(given), claim->how | EVB_MAY_LAG);
}

bool evb_claim_call_off(struct evb_claim *claim)
{
    struct evb_claim_sub *claims = claim->claims;
    lock(claims);
    bool held = claim->state == EVB_CLAIM_HELD;
    if (held)
        move(claim, EVB_CLAIM_SETTLING);
    unlock(claims);
    if (held && claim->given && !claim->unclaimed)
        evb_input_close(evb_event_input(claim->given));
    return held;
}

static bool is_called_off(evbus_event *event, void *sub)
{
    const struct evb_input *input = evb_event_input(event);
    return input && input->sub == sub && atomic_load(&input->closed);
}

void evb_claim_withdraw(struct evb_claim_sub *claims)
{
    evb_sub_withdraw(claims->sub, is_called_off, claims->sub);
}

/* ---- changes that the loop makes ---- */

void evb_claim_move(struct evb_claim *claim, enum evb_claim_state state)
{
    lock(claim->claims);
    move(claim, state);
    unlock(claim->claims);
}

void evb_claim_move_back(struct evb_claim *claim)
{
    struct evb_claim_sub *claims = claim->claims;
    lock(claims);
    struct evb_node *before = claims->fresh.next;
    while (before != &claims->fresh && claim_of(before)->number < claim->number)
        before = before->next;
    leave(claim);
    enter(claim, EVB_CLAIM_FRESH, before);
    unlock(claims);
}

void evb_claim_unpark(struct evb_claim_sub *claims)
{
    lock(claims);
    EVB_LIST_EACH(&claims->parked, node)
        claim_of(node)->state = EVB_CLAIM_FRESH;
    evb_list_prepend(&claims->fresh, &claims->parked);
    unlock(claims);
}

bool evb_claim_find_pauses(struct evb_claim_sub *claims, bool ends)
{
    bool any = false;
    lock(claims);
    for (int level = 0; level < EVB_CLAIM_LEVELS; level++)
        EVB_LIST_EACH(&claims->waiting[level], node) {
            any |= claim_of(node)->lacked_room;
            if (ends && claim_of(node)->lacked_room)
                move(claim_of(node), EVB_CLAIM_PARKED);
        }
    unlock(claims);
    if (ends && any)
        evb_claim_post(claims);
    return any;
}

void evb_claim_spend(struct evb_claim *claim)
{
    lock(claim->claims);
    evbus_event *event = claim->event, *given = claim->given;
    claim->event = claim->given = NULL;
    unlock(claim->claims);
    evbus_event_unref(given);
    evbus_event_unref(event);
}

static int append_reserved(void *user, struct evb_fifo_item item)
{
    struct evb_claim_sub *claims = user;
    struct evb_claim *claim = claim_new(claims, item.event, EVB_FROM_LOCAL | EVB_ADMITTED);
    if (claim)
        enter(claim, EVB_CLAIM_FRESH, &claims->fresh);
    else
        evbus_event_unref(item.event);
    return !claim;
}

void evb_claim_refill(struct evb_claim_sub *claims, bool all)
{
    evbus_sub *sub = claims->sub;
    lock(claims);
    struct evb_fill own = evb_sub_local_fill(sub);
    if (all)
        own.max_events = own.max_bytes = INT64_MAX / 2;
    bool is_due = sub->excess.events && evb_fill_is_well(&own);
    int dropped = evb_excess_refill(&sub->excess, own, append_reserved, claims);
    bool mine = is_due && !all && wants_post(claims);
    unlock(claims);
    if (dropped)
        evb_sub_held_dropped(sub, dropped, 0, 0);
    if (mine)
        post(claims);
}

struct evb_claim *evb_claim_take(struct evb_claim_sub *claims, struct evb_node *list,
                                 enum evb_claim_state state)
{
    lock(claims);
    struct evb_claim *claim = evb_list_empty(list) ? NULL : claim_of(list->next);
    if (claim)
        move(claim, state);
    unlock(claims);
    return claim;
}

/* Lock held. */
static struct evb_claim *next_due(struct evb_claim_sub *claims, bool with_retries)
{
    struct evb_claim *next = NULL;
    for (int level = 0; level < EVB_CLAIM_LEVELS; level++) {
        struct evb_node *list = &claims->waiting[level];
        struct evb_claim *first = evb_list_empty(list) ? NULL : claim_of(list->next);
        if (first && (with_retries || first->tries == 0) && (!next || first->due_ms < next->due_ms))
            next = first;
    }
    return next;
}

struct evb_claim *evb_claim_take_due(struct evb_claim_sub *claims, int64_t now_ms,
                                     bool with_retries)
{
    lock(claims);
    struct evb_claim *claim = next_due(claims, with_retries);
    if (claim && claim->due_ms > now_ms)
        claim = NULL;
    if (claim)
        move(claim, EVB_CLAIM_ASKED);
    unlock(claims);
    return claim;
}

int64_t evb_claim_next_due_ms(struct evb_claim_sub *claims)
{
    lock(claims);
    const struct evb_claim *next = next_due(claims, true);
    int64_t due_ms = next ? next->due_ms : INT64_MAX;
    unlock(claims);
    return due_ms;
}

enum evb_claim_state evb_claim_state_of(const struct evb_claim *claim)
{
    lock(claim->claims);
    enum evb_claim_state state = claim->state;
    unlock(claim->claims);
    return state;
}

void evb_claim_set_until(struct evb_claim *claim, int64_t until_ms)
{
    lock(claim->claims);
    claim->until_ms = until_ms;
    unlock(claim->claims);
}

bool evb_claim_holds_back(struct evb_claim_sub *claims)
{
    lock(claims);
    bool some = evb_sub_unclaimed(claims->sub) > 0;
    unlock(claims);
    return some;
}

bool evb_claim_is_empty(struct evb_claim_sub *claims)
{
    return !evb_claim_holds_back(claims) && evb_list_empty(&claims->in_hand) &&
           claims->settling_count == 0;
}

/* An ASKED claim is both held back and in flight. */
void evb_claim_mark(struct evb_claim_sub *claims)
{
    lock(claims);
    claims->mark = atomic_load(&evb_claims_of(claims->sub->keeper)->numbers);
    claims->marked_count = claims->sub->extra->held_events + claims->hand_count -
                           claims->asked_count + claims->awaiting_count + claims->settling_count;
    unlock(claims);
}

bool evb_claim_has_marked(struct evb_claim_sub *claims)
{
    lock(claims);
    bool any = claims->marked_count > 0;
    unlock(claims);
    return any;
}

void evb_claim_finish(struct evb_claim *claim, bool passed)
{
    struct evb_claim_sub *claims = claim->claims;
    lock(claims);
    leave(claim);
    unlock(claims);
    if (passed)
        pass(claims->sub, claim->progress_key);
    claim_free(claim);
}

void evb_claim_drop(struct evb_claim *claim)
{
    evbus_sub *sub = claim->claims->sub;
    unsigned how = claim->how;
    evb_claim_finish(claim, true);
    evb_sub_held_dropped(sub, 1, 0, how);
}
