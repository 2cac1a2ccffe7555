/* claim_event.c - claim=NAME: events that wait for their claim, what Redis answers, and the call of
 * their handler. */
#include "features/claim/claim_event.h"
#include "event/seen.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "local/call.h"
#include <stdio.h>
#include <string.h>

/* ---- an event and its handler: any thread ---- */

static struct evb_claim_sub *claims_of(const evbus_sub *sub) /* NULL: no claim= */
{
    return sub->extra->part[EVB_PART_claim];
}

static struct evbus *bus_of(const struct evb_claim_sub *claims)
{
    return claims->sub->keeper;
}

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

/* true: the caller posts `job`. */
static bool claim_wants_post(struct evb_claim_sub *claims)
{
    lock(claims);
    bool mine = wants_post(claims);
    unlock(claims);
    return mine;
}

/* `job`, unless it is on its way. Any thread. */
static void claim_post(struct evb_claim_sub *claims)
{
    if (claim_wants_post(claims))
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
    if (claim->state == EVB_CLAIM_SETTLING)
        claims->settling_count += n;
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
        return &claims->settling;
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
    struct evbus *bus = bus_of(claims);
    struct evb_claim *claim = evb_calloc(1, sizeof *claim);
    if (!claim || !(claim->key = evb_key_lease_name(&claim->lease, claims->prefix,
                                                    evbus_event_id(event), event->type.ptr))) {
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
    evb_free(claim->key);
    evb_free(claim);
}

/* The place of a durable subscription may move on. */
static void pass(evbus_sub *sub, uint64_t key)
{
    if (sub->extra->handled)
        sub->extra->handled(sub, key);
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
    struct evb_fill fill = evb_sub_fill(sub);
    return fill.events < fill.max_events && fill.bytes + size <= fill.max_bytes;
}

/* Lock held. What gives way for it goes to `gone`. */
static bool make_room(struct evb_claim_sub *claims, int64_t size, unsigned how,
                      struct evb_node *gone)
{
    const evbus_sub *sub = claims->sub;
    struct evb_claim *old;
    if (atomic_load(&bus_of(claims)->state) >= EVB_BUS_SEALED || size > evb_sub_fill(sub).max_bytes)
        return false;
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

/* Hooks of the subscription: sub->hold and its stage. Any thread. */
static bool claim_hold(evbus_sub *sub, evbus_event *event, unsigned how)
{
    struct evb_claim_sub *claims = claims_of(sub);
    struct evb_claim *claim = claim_new(claims, event, how);
    struct evb_node gone;
    int64_t size = event->size;
    bool mine = false;
    evb_list_init(&gone);
    pthread_mutex_lock(&sub->lock);
    bool again = how & EVB_MAY_LAG && size <= evb_sub_fill(sub).max_bytes;
    bool good = claim && make_room(claims, size, how, &gone);
    if (good) {
        enter(claim, EVB_CLAIM_FRESH, &claims->fresh);
        note_peak(sub);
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

/* The one whose event the handler is called with; NULL: it was called off. Lock held. There are few
 * in hand. */
static struct evb_claim *find_held(struct evb_claim_sub *claims, const evbus_event *event)
{
    EVB_LIST_EACH(&claims->in_hand, node)
        if (claim_of(node)->event == event && claim_of(node)->state == EVB_CLAIM_HELD)
            return claim_of(node);
    return NULL;
}

/* Its claim. *may: it may run. A lease that has run out may be somebody else's, and one that soon
 * will may not last until it is renewed. */
static struct evb_claim *begin(struct evb_claim_sub *claims, const evbus_event *event, bool *may)
{
    lock(claims);
    struct evb_claim *claim = find_held(claims, event);
    *may = claim && evb_clock_boot_ms() < claim->until_ms - claims->lease_ms / 3;
    if (claim)
        claim->state = EVB_CLAIM_RUNNING;
    unlock(claims);
    return claim;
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

static bool begin_call(struct evb_call *call)
{
    bool may;
    call->claim = begin(claims_of(call->sub), call->event, &may);
    if (call->claim && !may)
        leave_call(call->claim, EVB_CLAIM_ENDED, EVB_CLAIM_LATE);
    return may;
}

/* A returned event keeps its claim and its turn. It is released to others if the subscription takes
 * no more. */
static void end_call(struct evb_call *call, const struct evb_result *result)
{
    bool returned = result->answer == EVB_ANSWER_NOT_CALLED;
    call->redelivered =
        atomic_load(&call->sub->state) != EVB_SUB_LIVE || evb_sub_is_spent(call->sub);
    if (call->is_expired && !returned)
        leave_call(call->claim, EVB_CLAIM_ENDED, EVB_CLAIM_EXPIRED);
    else if (returned && !call->redelivered)
        leave_call(call->claim, EVB_CLAIM_HELD, 0);
    else if (returned)
        leave_call(call->claim, EVB_CLAIM_ENDED, EVB_CALL_NONE);
    else
        leave_call(call->claim, EVB_CLAIM_ENDED,
                   result->answer == EVB_ANSWER_HANDLED ? 0 : EVB_CALL_FAILED);
}

static const struct evb_stage stage = {begin_call, end_call};

/* HELD until then, and given to the handler. False: there is no room or no memory; it is HELD, and
 * the handler does not have it. */
static bool claim_hand_over(struct evb_claim *claim, int64_t until_ms)
{
    struct evb_claim_sub *claims = claim->claims;
    lock(claims);
    claim->until_ms = until_ms;
    move(claim, EVB_CLAIM_HELD);
    unlock(claims);
    return evb_sub_put(claims->sub, evbus_event_ref(claim->event), claim->how | EVB_MAY_LAG);
}

/* Its handler is not to be called any more. True: it was HELD and is SETTLING. */
static bool claim_call_off(struct evb_claim *claim)
{
    struct evb_claim_sub *claims = claim->claims;
    lock(claims);
    bool held = claim->state == EVB_CLAIM_HELD;
    if (held)
        move(claim, EVB_CLAIM_SETTLING);
    unlock(claims);
    return held;
}

/* ---- on the loop ---- */

/* The rest on the loop. */
static void claim_move(struct evb_claim *claim, enum evb_claim_state state)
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

/* SETTLING: its event is not needed any more. */
static void claim_spend(struct evb_claim *claim)
{
    lock(claim->claims);
    evbus_event *event = claim->event;
    claim->event = NULL;
    unlock(claim->claims);
    evbus_event_unref(event);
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
static struct evb_claim *next_due(struct evb_claim_sub *claims)
{
    struct evb_claim *next = NULL;
    for (int level = 0; level < EVB_CLAIM_LEVELS; level++) {
        struct evb_node *list = &claims->waiting[level];
        if (!evb_list_empty(list) && (!next || claim_of(list->next)->due_ms < next->due_ms))
            next = claim_of(list->next);
    }
    return next;
}

struct evb_claim *evb_claim_take_due(struct evb_claim_sub *claims, int64_t now_ms)
{
    lock(claims);
    struct evb_claim *claim = next_due(claims);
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
    const struct evb_claim *next = next_due(claims);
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

static void claim_set_until(struct evb_claim *claim, int64_t until_ms)
{
    lock(claim->claims);
    claim->until_ms = until_ms;
    unlock(claim->claims);
}

/* Events without an answer. */
static bool claim_holds_back(struct evb_claim_sub *claims)
{
    lock(claims);
    bool some = claims->sub->extra->held_events > 0;
    unlock(claims);
    return some;
}

static bool claim_is_empty(struct evb_claim_sub *claims)
{
    return !claim_holds_back(claims) && evb_list_empty(&claims->in_hand) &&
           evb_list_empty(&claims->settling);
}

/* It is over. `passed`: it need not come again. */
static void claim_finish(struct evb_claim *claim, bool passed)
{
    struct evb_claim_sub *claims = claim->claims;
    lock(claims);
    leave(claim);
    unlock(claims);
    if (passed)
        pass(claims->sub, claim->progress_key);
    claim_free(claim);
}

/* And it is counted. */
static void claim_drop(struct evb_claim *claim)
{
    evbus_sub *sub = claim->claims->sub;
    unsigned how = claim->how;
    claim_finish(claim, true);
    evb_sub_held_dropped(sub, 1, 0, how);
}

/* ---- the claims of a subscription: loop ---- */

/* So few are held ahead of the handler, or two for each worker: what waits longer is anybody's. */
enum { AHEAD = 64 };
enum { FIRST_MS = 40 };                 /* looked at again after 40, 80, ... 5120 ms */
enum { PASSING_LEVEL = 3 };             /* when Redis will not right now: 320 ms */
enum { TRIES_MOST = 3, TRY_LEVEL = 4 }; /* of one event whose handler fails: after 1.3, 2.6 s */
enum { COMPLAIN_MS = 1000 };

static struct evb_claim_sub *sub_of(const struct evb_node *node)
{
    return evb_container(node, struct evb_claim_sub, node);
}

static bool is_live(const struct evb_claim_sub *claims)
{
    return atomic_load(&claims->sub->state) == EVB_SUB_LIVE;
}

static bool is_closing(const struct evb_claim_sub *claims)
{
    return evb_claims_of(bus_of(claims))->phase != 0;
}

static void count_metric(const struct evb_claim_sub *claims, enum evb_counter counter)
{
    evb_count(&bus_of(claims)->metrics, counter, 1);
}

static void on_lease(struct evb_key_lease *lease, const struct evb_key_lease_answer *answer);

static bool ask(struct evb_claim *claim, enum evb_key_lease_verb verb)
{
    struct evb_claim_sub *claims = claim->claims;
    claim->lease.fn = on_lease;
    claim->lease.ttl_ms = verb == EVB_KEY_LEASE_DONE ? claims->keep_ms : claims->lease_ms;
    return evb_key_lease_ask(evb_redis_commands(&claims->part->redis), &claim->lease, verb);
}

/* ---- the end of a claim ---- */

/* Redis is to be told. */
static void settle(struct evb_claim *claim, enum evb_key_lease_verb want)
{
    claim->want = want;
    claim->said = false;
    claim->due_ms = 0;
    if (claim->state != EVB_CLAIM_SETTLING)
        claim_move(claim, EVB_CLAIM_SETTLING);
    if (want == EVB_KEY_LEASE_DONE)
        claim_spend(claim);
}

static void tell_lapsed(struct evb_claim *claim)
{
    struct evb_claim_sub *claims = claim->claims;
    if (claim->lapsed || claim->unclaimed)
        return;
    claim->lapsed = true;
    count_metric(claims, EVB_COUNT_claims_lapsed);
    if (!evb_log_due(&claims->complained_ms, COMPLAIN_MS))
        return;
    evb_log(&bus_of(claims)->log, EVBUS_LOG_WARNING,
            "%s: %s ran out while its handler ran: another process may have handled the event as "
            "well (lease.ttl; a handler on the loop keeps the lease from being renewed: "
            "deliver=workers)",
            claims->sub->entry->pattern, claim->key);
}

/* It is not handled here any more. What is nobody else's either is told, unless the subscription
 * has ended. */
static void end_claim(struct evb_claim *claim)
{
    struct evb_claim_sub *claims = claim->claims;
    bool lost = is_live(claims) && !claim->seen;
    unsigned how = claim->how;
    claim_finish(claim, false);
    if (lost)
        evb_sub_held_dropped(claims->sub, 1, 0, how);
}

/* Somebody has it, or had it: it is looked at again, sooner where that lease ends sooner. */
static void wait(struct evb_claim *claim, int level, int64_t left_ms)
{
    struct evb_claim_sub *claims = claim->claims;
    if (is_closing(claims) || !is_live(claims)) {
        end_claim(claim);
        return;
    }
    level = level < EVB_CLAIM_LEVELS ? level : EVB_CLAIM_LEVELS - 1;
    while (level > 0 && left_ms >= 0 && (int64_t)FIRST_MS << level > left_ms)
        level--;
    claim->level = level;
    claim->due_ms = evb_clock_boot_ms() + ((int64_t)FIRST_MS << level);
    claim_move(claim, EVB_CLAIM_WAITING);
}

static void settled(struct evb_claim *claim, const struct evb_key_lease_answer *answer)
{
    bool ours = answer->result == EVB_KEY_LEASE_OK && !answer->was_free;
    if (answer->result == EVB_KEY_LEASE_PASSES) {
        claim->due_ms = evb_clock_boot_ms() + EVB_RETRY_MS;
        return;
    }
    if (answer->result == EVB_KEY_LEASE_LOST) {
        claim->said = true; /* the answer to this may have been the good one */
        return;
    }
    if (answer->result <= EVB_KEY_LEASE_OVER && !ours && !claim->said && claim->rc != EVB_CALL_NONE)
        tell_lapsed(claim);
    if (claim->rc == EVB_CALL_FAILED && ++claim->tries < TRIES_MOST && !claim->unclaimed)
        wait(claim, TRY_LEVEL + claim->tries, -1);
    else
        claim_finish(claim, claim->rc != EVB_CALL_NONE);
}

/* Its handler has returned. */
static void take_result(struct evb_claim *claim)
{
    if (claim->rc == EVB_CLAIM_LATE) {
        claim->unclaimed = false;
        if (claim->lease.verb == EVB_KEY_LEASE_NONE)
            evb_claim_move_back(claim);
        else /* what is asked for stays until the answer: what waits may give way */
            claim_move(claim, EVB_CLAIM_ASKED);
    } else if (claim->rc == 0) {
        settle(claim, EVB_KEY_LEASE_DONE);
    } else if (claim->unclaimed && claim->lease.verb == EVB_KEY_LEASE_NONE) {
        claim_finish(claim, claim->rc != EVB_CALL_NONE);
    } else {
        settle(claim, EVB_KEY_LEASE_RELEASE);
    }
}

/* ---- answers ---- */

/* Without memory for it the claim is asked for once more: what is ours is granted again. One that
 * is ending leaves the event to others. */
static void hand_over(struct evb_claim *claim, int64_t until_ms)
{
    struct evb_claim_sub *claims = claim->claims;
    if (claim_hand_over(claim, until_ms))
        return;
    claim->unclaimed = false;
    claim->rc = EVB_CALL_NONE;
    if (is_live(claims) && !is_closing(claims))
        wait(claim, 0, -1);
    else
        settle(claim, EVB_KEY_LEASE_RELEASE);
}

static void won(struct evb_claim *claim)
{
    count_metric(claim->claims, EVB_COUNT_claims_won);
    if (claim->seen)
        count_metric(claim->claims, EVB_COUNT_claims_taken_over);
    if (is_live(claim->claims)) {
        hand_over(claim, claim->lease.until_ms);
        return;
    }
    claim->rc = EVB_CALL_NONE;
    settle(claim, EVB_KEY_LEASE_RELEASE);
}

/* Without a claim: claim.away=run. */
static void run_unclaimed(struct evb_claim *claim)
{
    claim->unclaimed = true;
    hand_over(claim, INT64_MAX);
}

static void refused(struct evb_claim *claim, const char *error)
{
    evb_claims_refused(bus_of(claim->claims), error);
    if (evb_redis_has_several_masters(&claim->claims->part->redis)) /* all would run it, always */
        claim_drop(claim);
    else if (claim->claims->away == EVB_NOINLINE_RUN)
        run_unclaimed(claim);
    else if (claim->claims->away == EVB_NOINLINE_SKIP)
        claim_drop(claim);
    else
        wait(claim, EVB_CLAIM_LEVELS, -1);
}

static void taken(struct evb_claim *claim, const struct evb_key_lease_answer *answer)
{
    switch (answer->result) {
    case EVB_KEY_LEASE_OK:
        won(claim);
        break;
    case EVB_KEY_LEASE_OTHERS:
        claim->seen = true;
        wait(claim, claim->level + (claim->due_ms != 0), answer->left_ms);
        break;
    case EVB_KEY_LEASE_OVER:
        count_metric(claim->claims, EVB_COUNT_claims_lost);
        claim_finish(claim, true);
        break;
    case EVB_KEY_LEASE_PASSES:
        wait(claim, PASSING_LEVEL, -1);
        break;
    case EVB_KEY_LEASE_REFUSED:
        refused(claim, answer->error);
        break;
    case EVB_KEY_LEASE_LOST:
    case EVB_KEY_LEASE_UNSENT:
        evb_claim_move_back(claim);
    }
}

/* HELD and later: a handler that has not begun is kept from it, where the lease is somebody's. */
static void renewed(struct evb_claim *claim, const struct evb_key_lease_answer *answer, bool began)
{
    bool others = answer->result == EVB_KEY_LEASE_OTHERS || answer->result == EVB_KEY_LEASE_OVER;
    bool ours = answer->result == EVB_KEY_LEASE_OK, passes = answer->result == EVB_KEY_LEASE_PASSES;
    if (ours || others)
        claim_set_until(claim, ours ? claim->lease.until_ms : 0);
    if (began && (others || (ours && answer->was_free)))
        tell_lapsed(claim);
    claim->unclaimed = claim->unclaimed && !ours;
    if (claim->unclaimed && (passes || answer->result == EVB_KEY_LEASE_LOST)) {
        claim->asked = false;
        claim->due_ms = passes ? evb_clock_boot_ms() + EVB_RETRY_MS : 0;
    }
}

static void on_lease(struct evb_key_lease *lease, const struct evb_key_lease_answer *answer)
{
    struct evb_claim *claim = evb_container(lease, struct evb_claim, lease);
    struct evb_claim_sub *claims = claim->claims;
    enum evb_claim_state state = evb_claim_state_of(claim);
    claim_post(claims); /* what comes next */
    if (state == EVB_CLAIM_ASKED)
        taken(claim, answer);
    else if (state == EVB_CLAIM_SETTLING && answer->verb == claim->want)
        settled(claim, answer);
    else
        renewed(claim, answer, state >= EVB_CLAIM_RUNNING);
}

/* ---- what can go on ---- */

static void take_results(struct evb_claim_sub *claims)
{
    EVB_LIST_EACH(&claims->in_hand, node) {
        struct evb_claim *claim = evb_container(node, struct evb_claim, node);
        if (evb_claim_state_of(claim) == EVB_CLAIM_ENDED)
            take_result(claim);
    }
}

/* While Redis is away what was handled without it is remembered within the bounds. */
static void forget_some(struct evb_claim_sub *claims)
{
    while (claims->settling_count > claims->sub->max_events)
        claim_finish(evb_container(claims->settling.next, struct evb_claim, node), true);
}

static void say_all(struct evb_claim_sub *claims, int64_t now_ms, int64_t *next_ms)
{
    EVB_LIST_EACH(&claims->settling, node) {
        struct evb_claim *claim = evb_container(node, struct evb_claim, node);
        if (claim->lease.next == claim->want || claim->lease.verb == claim->want)
            continue;
        if (claim->due_ms <= now_ms)
            ask(claim, claim->want);
        else if (claim->due_ms < *next_ms)
            *next_ms = claim->due_ms;
    }
}

/* And what began without a claim is claimed now, before it is published and others ask. */
static void renew_all(struct evb_claim_sub *claims, int64_t now_ms, int64_t *next_ms)
{
    EVB_LIST_EACH(&claims->in_hand, node) {
        struct evb_claim *claim = evb_container(node, struct evb_claim, node);
        enum evb_claim_state state = evb_claim_state_of(claim);
        int64_t at_ms =
            claim->unclaimed ? claim->due_ms : claim->lease.until_ms - claims->lease_ms * 2 / 3;
        if (state == EVB_CLAIM_ASKED || state == EVB_CLAIM_ENDED ||
            (claim->unclaimed && claim->asked))
            continue;
        if (at_ms > now_ms && at_ms < *next_ms)
            *next_ms = at_ms;
        if (at_ms > now_ms || claim->lease.verb != EVB_KEY_LEASE_NONE)
            continue;
        claim->asked = ask(claim, EVB_KEY_LEASE_TAKE) || !claim->unclaimed;
    }
}

/* False: Redis cannot be asked now. Want of memory ends the connection, and all begins anew. */
static bool ask_for(struct evb_claim *claim)
{
    claim->asked = true;
    if (claim->lease.verb != EVB_KEY_LEASE_NONE || ask(claim, EVB_KEY_LEASE_TAKE))
        return true;
    evb_claim_move_back(claim);
    return false;
}

static void ask_more(struct evb_claim_sub *claims, int64_t now_ms)
{
    struct evb_claim *claim;
    bool asks = true;
    evb_claim_unpark(claims);
    while (asks && claims->hand_count < claims->ahead && evb_partition_is_ready(claims->part) &&
           ((claim = evb_claim_take_due(claims, now_ms)) ||
            (claim = evb_claim_take(claims, &claims->fresh, EVB_CLAIM_ASKED))))
        asks = ask_for(claim);
}

/* Redis is away. What others publish, and what may be ours already, is asked for later. */
static void go_by_setting(struct evb_claim_sub *claims)
{
    struct evb_claim *claim;
    while (claims->hand_count < claims->ahead &&
           (claim = evb_claim_take(claims, &claims->fresh, EVB_CLAIM_ASKED))) {
        bool local = !(claim->how & EVB_FROM_REDIS) && !claim->asked;
        if (local && claims->away == EVB_NOINLINE_RUN)
            run_unclaimed(claim);
        else if (local && claims->away == EVB_NOINLINE_SKIP)
            claim_drop(claim);
        else
            claim_move(claim, EVB_CLAIM_PARKED);
    }
    forget_some(claims);
}

/* ---- ends ---- */

/* One that may still get an answer gets it. */
static void let_go(struct evb_claim_sub *claims, struct evb_node *list)
{
    struct evb_claim *claim;
    while ((claim = evb_claim_take(claims, list, EVB_CLAIM_ASKED)))
        if (claim->lease.verb == EVB_KEY_LEASE_NONE)
            end_claim(claim);
}

/* The bus closes: what waits for others is theirs to handle, and Redis is not waited for. */
static void let_waiting_go(struct evb_claim_sub *claims)
{
    for (int level = 0; level < EVB_CLAIM_LEVELS; level++)
        let_go(claims, &claims->waiting[level]);
    let_go(claims, &claims->parked);
}

/* Not what is in its handler, nor what Redis is asked for. */
static void end(struct evb_claim_sub *claims)
{
    let_waiting_go(claims);
    let_go(claims, &claims->fresh);
    EVB_LIST_EACH(&claims->in_hand, node) {
        struct evb_claim *claim = evb_container(node, struct evb_claim, node);
        if (!claim_call_off(claim))
            continue;
        claim->rc = EVB_CALL_NONE;
        settle(claim, EVB_KEY_LEASE_RELEASE);
    }
}

/* Nobody will answer any more. */
static void abandon(struct evb_claim_sub *claims)
{
    end(claims);
    EVB_LIST_EACH(&claims->settling, node)
        claim_finish(evb_container(node, struct evb_claim, node), false);
    EVB_LIST_EACH(&claims->in_hand, node) {
        struct evb_claim *claim = evb_container(node, struct evb_claim, node);
        if (evb_claim_state_of(claim) != EVB_CLAIM_RUNNING)
            claim_finish(claim, false);
    }
}

bool evb_claim_sub_busy(const struct evb_node *node, enum evb_close_phase phase)
{
    struct evb_claim_sub *claims = sub_of(node);
    bool settled = claim_is_empty(claims) || !evb_partition_is_ready(claims->part);
    return phase == EVB_CLOSE_CALLS ? claim_holds_back(claims) : !settled;
}

/* ---- looking ---- */

static void go_on(struct evb_claim_sub *claims)
{
    struct evbus *bus = bus_of(claims);
    int64_t now_ms = evb_clock_boot_ms(), next_ms = INT64_MAX;
    take_results(claims);
    if (!is_live(claims))
        end(claims);
    if (evb_partition_is_ready(claims->part)) {
        say_all(claims, now_ms, &next_ms);
        ask_more(claims, now_ms);
        renew_all(claims, now_ms, &next_ms);
        int64_t due_ms = evb_claim_next_due_ms(claims);
        next_ms = claims->hand_count < claims->ahead && due_ms < next_ms ? due_ms : next_ms;
    } else {
        go_by_setting(claims);
    }
    if (is_closing(claims))
        let_waiting_go(claims);
    if (next_ms != INT64_MAX)
        evb_claims_arm(bus, next_ms);
}

void evb_claim_sub_look(struct evb_node *node)
{
    struct evb_claim_sub *claims = sub_of(node);
    struct evbus *bus = bus_of(claims);
    evbus_sub *sub = claims->sub;
    if (atomic_load(&bus->state) == EVB_BUS_CLOSED)
        abandon(claims);
    else
        go_on(claims);
    evb_sub_held_less(sub);
    bool listed = !evb_list_empty(node), empty = claim_is_empty(claims);
    if (!listed && !empty) {
        evb_sub_ref(sub);
        evb_list_push(&evb_claims_of(bus)->subs, node);
    } else if (listed && empty) {
        evb_list_remove(node);
        evb_sub_unref(sub);
    }
}

static void look_job(struct evb_job *job)
{
    struct evb_claim_sub *claims = evb_container(job, struct evb_claim_sub, job);
    evbus_sub *sub = claims->sub;
    struct evbus *bus = bus_of(claims);
    pthread_mutex_lock(&sub->lock);
    claims->posted = false;
    pthread_mutex_unlock(&sub->lock);
    evb_claim_sub_look(&claims->node);
    evb_claims_moved(bus);
    evb_sub_unref(sub);
}

/* ---- planning ---- */

static int plan(evbus_sub *sub, struct evb_partition *part, const char *name)
{
    struct evbus *bus = sub->keeper;
    struct evb_claim_sub *claims = evb_calloc(1, sizeof *claims);
    struct evb_buf prefix;
    if (!claims)
        return evb_fail_memory();
    sub->extra->part[EVB_PART_claim] = claims; /* which frees it */
    if (!evb_sub_backlog(sub))
        return evb_fail_memory();
    claims->sub = sub;
    claims->part = part;
    claims->job.run = look_job;
    evb_list_init(&claims->node);
    evb_list_init(&claims->fresh);
    evb_list_init(&claims->parked);
    evb_list_init(&claims->in_hand);
    evb_list_init(&claims->settling);
    for (int level = 0; level < EVB_CLAIM_LEVELS; level++)
        evb_list_init(&claims->waiting[level]);
    claims->away = evb_config_number(bus->config, EVB_CFG_CLAIM_AWAY);
    claims->lease_ms = evb_config_number(bus->config, EVB_CFG_LEASE_TTL);
    int64_t ttl_ms = evb_config_number(bus->config, EVB_CFG_CLAIM_TTL),
            history_ms = evb_config_number(bus->config, EVB_CFG_HISTORY_TTL);
    int workers = sub->lanes ? sub->lanes->width : 0;
    claims->ahead = workers > AHEAD / 2 ? 2 * workers : AHEAD;
    claims->keep_ms = ttl_ms > history_ms ? ttl_ms : history_ms;
    evb_buf_init(&prefix);
    evb_claims_put_prefix(&prefix, part);
    evb_buf_printf(&prefix, "%s:", name);
    claims->prefix = evb_buf_take(&prefix);
    if (!claims->prefix)
        return evb_fail_memory();
    sub->hold = claim_hold;
    return evb_sub_add_stage(sub, &stage);
}

/* claim=: on a bus without Redis there is nobody else, and nothing to ask. */
int evb_claim_sub_attach(evbus_sub *sub, const struct evb_sub_options *options, const char *pattern)
{
    struct evbus *bus = sub->keeper;
    if (options->claim && options->deliver == EVB_DELIVER_INLINE)
        return evb_fail(EVBUS_EINVAL,
                        "subscription option claim with deliver=inline: its events wait for Redis; "
                        "deliver=loop, or deliver=workers where handlers take their time");
    if (!options->claim || !bus->wants_redis)
        return 0;
    return plan(sub, evb_partition_of_pattern(bus->partition, pattern, strlen(pattern)),
                options->claim);
}

/* Its claims are given back at once, not when they next come up. */
void evb_claim_sub_ended(evbus_sub *sub)
{
    if (!claims_of(sub))
        return;
    if (!claim_wants_post(claims_of(sub)))
        return;
    evb_sub_ref(sub); /* the job's */
    if (!evb_bus_post(sub->keeper, &claims_of(sub)->job))
        evb_sub_unref(sub);
}

void evb_claim_sub_detach(evbus_sub *sub)
{
    struct evb_claim_sub *claims = claims_of(sub);
    if (!claims)
        return;
    evb_free(claims->prefix);
    evb_free(claims);
}
