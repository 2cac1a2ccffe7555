/* claim_sub.c - takes, renews and settles the claims of a subscription's events in Redis. */
#include "features/claim/claim_sub.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/err_assert.h"
#include "base/minmax.h"
#include "features/claim/claim_event.h"
#include "local/follow_up.h"
#include <stdio.h>
#include <string.h>

/* The first window, or two for each worker. Other processes can claim the events beyond it. */
enum { AHEAD = 64 };
enum { FIRST_MS = 40 };                /* looked at again after 40, 80, ... 5120 ms */
enum { PASSING_LEVEL = 3 };            /* when Redis will not right now: 320 ms */
enum { TRIES_MIN = 3, TRY_LEVEL = 4 }; /* of a failing event: after 1.3, 2.6, 5.1, 5.1... s */
enum { TRIES_MS = 3600000 };           /* the longest outage of a handler that they outlast */
enum { RECENT_MS = 1280 };             /* another process's success counts for this long */
enum { PACE_MS = 250 }; /* between two checks of a window that has grown, or of a pause */

static struct evb_claim_sub *sub_of(const struct evb_node *node)
{
    return evb_container(node, struct evb_claim_sub, node);
}

static struct evbus *bus_of(const struct evb_claim_sub *claims)
{
    return claims->sub->keeper;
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

/* An event that was handled without a claim cannot wait in the batch: Redis must learn of it before
 * the event is published. */
static bool ask(struct evb_claim *claim, enum evb_key_lease_verb verb)
{
    struct evb_claim_sub *claims = claim->claims;
    struct evb_asks *asks = evb_redis_commands(&claims->part->redis);
    claim->lease.fn = on_lease;
    claim->lease.ttl_ms = verb == EVB_KEY_LEASE_DONE ? claims->keep_ms : claims->lease_ms;
    return claim->unclaimed ? evb_key_lease_ask(asks, &claim->lease, verb)
                            : evb_key_batch_add(&claims->batch, asks, &claim->lease, verb);
}

/* ---- the end of a claim ---- */

static void move_settling(struct evb_claim *claim, enum evb_settle_list list)
{
    EVB_ASSERT(claim->state == EVB_CLAIM_SETTLING);
    evb_list_remove(&claim->node);
    evb_list_push(&claim->claims->settling[list], &claim->node);
}

/* Redis is to be told. */
static void settle(struct evb_claim *claim, enum evb_key_lease_verb want)
{
    claim->want = want;
    claim->said = false;
    claim->due_ms = 0;
    if (claim->state != EVB_CLAIM_SETTLING)
        evb_claim_move(claim, EVB_CLAIM_SETTLING);
    if (want == EVB_KEY_LEASE_DONE)
        evb_claim_spend(claim);
}

static void tell_lapsed(struct evb_claim *claim)
{
    struct evb_claim_sub *claims = claim->claims;
    if (claim->lapsed || claim->unclaimed)
        return;
    claim->lapsed = true;
    count_metric(claims, EVB_COUNT_claims_lapsed);
    if (!evb_log_due(&claims->complained_ms, evb_log_tally_ms(&bus_of(claims)->log)))
        return;
    evb_log(
        &bus_of(claims)->log, EVBUS_LOG_WARNING,
        "%s: %s expired while its handler ran: another process may have handled the event as well; "
        "raise lease.ttl, or use deliver=workers, because a handler on the loop blocks renewal",
        claims->sub->entry->pattern, claim->key);
}

/* It is not handled here any more. What is nobody else's either is told, unless the subscription
 * has ended. */
static void end_claim(struct evb_claim *claim)
{
    struct evb_claim_sub *claims = claim->claims;
    bool lost = is_live(claims) && !claim->seen;
    unsigned how = claim->how;
    evb_claim_finish(claim, false);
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
    evb_claim_move(claim, EVB_CLAIM_WAITING);
}

/* Another process's successes say nothing about this one's database. They count only if that
 * process can handle the event instead. */
static uint64_t successes_for(const struct evb_claim *claim)
{
    return claim->claims->successes + (claim->has_rival ? claim->claims->rival_successes : 0);
}

/* True: the event is tried again. Only another event's success shows that this one is at fault,
 * rather than something that the handler needs. */
static bool count_failure(struct evb_claim *claim)
{
    const struct evb_claim_sub *claims = claim->claims;
    int64_t now_ms = evb_clock_boot_ms();
    bool fails_alone = claim->successes_before != claim->successes_after;
    claim->successes_after = successes_for(claim);
    if (claim->tries++ == 0)
        claim->first_failure_ms = now_ms;

    return claim->tries < TRIES_MIN ||
           (claim->may_persist && !fails_alone &&
            now_ms - claim->first_failure_ms < evb_min(TRIES_MS, claims->keep_ms));
}

/* The handler has ended, and no lease is held. */
static void retry_or_finish(struct evb_claim *claim)
{
    bool is_retried = claim->rc == EVB_CALL_FAILED && (claim->is_excused || count_failure(claim));
    claim->unclaimed = claim->is_excused = false;
    if (is_retried)
        wait(claim, TRY_LEVEL + claim->tries, -1);
    else
        evb_claim_finish(claim, claim->rc != EVB_CALL_NONE);
}

/* The event stays in the backlog, because no other process may have it. If the release has failed,
 * the claim expires. */
static void finish_returning(struct evb_claim *claim)
{
    EVB_ASSERT(claim->returned && claim->claims->returned_count > 0);
    claim->returned = false;
    claim->claims->returned_count--;
    evb_claim_move_back(claim);
}

static void settled(struct evb_claim *claim, const struct evb_key_lease_answer *answer)
{
    bool ours = answer->result == EVB_KEY_LEASE_OK && !answer->was_free;
    if (claim->returned) {
        finish_returning(claim);
        return;
    }
    if (answer->result == EVB_KEY_LEASE_PASSES) {
        claim->due_ms = evb_clock_boot_ms() + EVB_RETRY_MS;
        move_settling(claim, EVB_SETTLE_RETRY);
        return;
    }
    if (answer->result == EVB_KEY_LEASE_LOST) {
        claim->said = true; /* the answer to this may have been the good one */
        return;
    }
    if (answer->result <= EVB_KEY_LEASE_OVER && !ours && !claim->said && claim->rc != EVB_CALL_NONE)
        tell_lapsed(claim);
    retry_or_finish(claim);
}

/* Without its follow-ups the event is handled again, which does not count as a try. */
static void finish_awaiting(struct evb_claim *claim, bool safe)
{
    evb_input_cancel(claim->given->input);
    if (!safe) {
        claim->rc = EVB_CALL_FAILED;
        claim->is_excused = true;
    }
    settle(claim, safe ? EVB_KEY_LEASE_DONE : EVB_KEY_LEASE_RELEASE);
}

static void on_follow_ups(struct evb_input *input, bool safe)
{
    struct evb_claim *claim = input->user;
    claim->lacked_room = !safe && !atomic_load(&input->lost);
    finish_awaiting(claim, safe);
    evb_claim_post(claim->claims);
}

static void complete_when_safe(struct evb_claim *claim)
{
    struct evb_input *input = evb_event_input(claim->given);
    if (!evb_input_await(input, on_follow_ups)) {
        settle(claim, EVB_KEY_LEASE_DONE);
        return;
    }
    input->user = claim;
    evb_claim_move(claim, EVB_CLAIM_AWAITING);
}

/* Its handler has returned. */
static void take_result(struct evb_claim *claim)
{
    bool called = claim->rc == 0 || claim->rc == EVB_CALL_FAILED;
    evb_prefetch_finish(&claim->claims->handling, called);
    evb_prefetch_finish(&claim->claims->asking, called);
    if (claim->rc == EVB_CLAIM_LATE) {
        claim->unclaimed = false;
        if (claim->lease.verb == EVB_KEY_LEASE_NONE)
            evb_claim_move_back(claim);
        else /* what is asked for stays until the answer: what waits may give way */
            evb_claim_move(claim, EVB_CLAIM_ASKED);
    } else if (claim->rc == 0) {
        claim->claims->successes++;
        complete_when_safe(claim);
    } else if (claim->unclaimed && claim->lease.verb == EVB_KEY_LEASE_NONE) {
        retry_or_finish(claim);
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
    if (claim->tries == 0) {
        claim->has_rival = claim->seen || claims->is_losing;
        claims->is_losing = false;
    }
    claim->successes_before = successes_for(claim);
    if (evb_claim_hand_over(claim, until_ms))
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
    int64_t policy = evb_claims_refusal_policy(bus_of(claim->claims));
    evb_claims_refused(bus_of(claim->claims), error);
    if (policy == EVB_AWAY_RUN)
        run_unclaimed(claim);
    else if (policy == EVB_AWAY_SKIP)
        evb_claim_drop(claim);
    else
        wait(claim, EVB_CLAIM_LEVELS, -1);
}

/* `left_ms` remain of a finished claim. The duplicate of an old event does not show that the
 * handler works now. */
static void note_rival(struct evb_claim_sub *claims, int64_t left_ms)
{
    if (left_ms > claims->keep_ms || claims->keep_ms - left_ms >= RECENT_MS)
        return;
    claims->rival_successes++;
    claims->is_losing = true;
}

static void taken(struct evb_claim *claim, const struct evb_key_lease_answer *answer)
{
    switch (answer->result) {
    case EVB_KEY_LEASE_OK:
        won(claim);
        break;
    case EVB_KEY_LEASE_OTHERS:
        claim->seen = true;
        evb_prefetch_finish(&claim->claims->asking, 1);
        wait(claim, claim->level + (claim->due_ms != 0), answer->left_ms);
        break;
    case EVB_KEY_LEASE_OVER:
        count_metric(claim->claims, EVB_COUNT_claims_lost);
        note_rival(claim->claims, answer->left_ms);
        atomic_fetch_add(&claim->claims->sub->extra->passed, 1);
        evb_prefetch_finish(&claim->claims->asking, 1);
        evb_claim_finish(claim, true);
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
        evb_claim_set_until(claim, ours ? claim->lease.until_ms : 0);
    if (began && (others || (ours && answer->was_free)))
        tell_lapsed(claim);
    claim->unclaimed = claim->unclaimed && !ours;
    if (claim->unclaimed && (passes || answer->result == EVB_KEY_LEASE_LOST)) {
        claim->asked = false;
        claim->due_ms = passes ? evb_clock_boot_ms() + EVB_RETRY_MS : 0;
    }
}

static void note_refusal(struct evb_claim_sub *claims, const struct evb_key_lease_answer *answer)
{
    if (!answer->error && (!claims->refusal[0] || answer->result > EVB_KEY_LEASE_OVER))
        return;
    pthread_mutex_lock(&claims->sub->lock);
    snprintf(claims->refusal, sizeof claims->refusal, "%s", answer->error ? answer->error : "");
    pthread_mutex_unlock(&claims->sub->lock);
}

static void on_lease(struct evb_key_lease *lease, const struct evb_key_lease_answer *answer)
{
    struct evb_claim *claim = evb_container(lease, struct evb_claim, lease);
    struct evb_claim_sub *claims = claim->claims;
    enum evb_claim_state state = evb_claim_state_of(claim);
    evb_claim_post(claims); /* what comes next */
    if (answer->verb == EVB_KEY_LEASE_TAKE)
        note_refusal(claims, answer);
    if (state == EVB_CLAIM_SETTLING)
        move_settling(claim, EVB_SETTLE_UNSENT);
    if (state == EVB_CLAIM_ASKED)
        taken(claim, answer);
    else if (state == EVB_CLAIM_SETTLING && answer->verb == claim->want)
        settled(claim, answer);
    else
        renewed(claim, answer, state >= EVB_CLAIM_RUNNING && !claim->returned);
}

/* ---- what can go on ---- */

/* The events are in the backlog already, so its limit in bytes applies. */
static void adapt(struct evb_claim_sub *claims)
{
    int64_t now_us = evb_clock_mono_us(), trip_us = evb_redis_round_trip_us(&claims->part->redis);
    evb_prefetch_update(&claims->handling, now_us, trip_us);
    evb_prefetch_update(&claims->asking, now_us, trip_us);
}

/* A short pause is not worth the commands that release the claims and take them again. */
static bool is_paused(const struct evb_claim_sub *claims)
{
    const struct evb_flow *flow = claims->sub->extra->flow;
    int64_t pause_ms = flow->pause.began_ms ? evb_clock_mono_ms() - flow->pause.began_ms : 0;
    return evb_flow_is_blocked(flow) && evb_partition_is_ready(claims->part) &&
           (pause_ms >= PACE_MS || evb_flow_stalled_ms(flow) >= PACE_MS);
}

/* Releases the newest claims that the handler cannot start soon. To keep the order, no later event
 * is claimed meanwhile. */
static void return_excess(struct evb_claim_sub *claims, int64_t now_ms, int64_t *next_ms)
{
    const struct evb_flow *flow = claims->sub->extra->flow;
    bool may_pause = atomic_load(&flow->paused) || atomic_load(&flow->pending) || is_paused(claims);
    if ((may_pause || claims->hand_count > claims->handling.least) && now_ms + PACE_MS < *next_ms)
        *next_ms = now_ms + PACE_MS;
    int64_t excess = evb_prefetch_excess(&claims->handling, evb_clock_mono_us(),
                                         claims->asked_count ? 0 : claims->hand_count);
    if (!claims->asked_count && is_paused(claims))
        excess = claims->hand_count;
    if (excess == 0)
        return;
    for (struct evb_node *node = claims->in_hand.prev; node != &claims->in_hand && excess > 0;) {
        struct evb_claim *claim = evb_container(node, struct evb_claim, node);
        node = node->prev;
        if (claim->unclaimed || !evb_claim_call_off(claim))
            continue;
        claim->returned = true;
        claims->returned_count++;
        settle(claim, EVB_KEY_LEASE_RELEASE);
        excess--;
    }
    evb_claim_withdraw(claims);
}

/* Redis is unreachable, so releases cannot be sent. */
static void cancel_returning(struct evb_claim_sub *claims)
{
    EVB_LIST_EACH(&claims->settling[EVB_SETTLE_UNSENT], node) {
        struct evb_claim *claim = evb_container(node, struct evb_claim, node);
        if (claims->returned_count == 0)
            return;
        if (claim->returned)
            finish_returning(claim);
    }
}

/* Claims that wait for their follow-ups keep their events, so they have a limit of their own. It
 * does not keep claim.away from applying in an outage. */
static bool has_room(const struct evb_claim_sub *claims)
{
    bool too_many_wait = claims->awaiting_count >= EVB_PREFETCH_MOST ||
                         claims->awaiting_bytes >= evb_sub_max_bytes(claims->sub);
    EVB_ASSERT(claims->asked_count >= 0 && claims->asked_count <= claims->hand_count);
    return claims->returned_count == 0 && claims->hand_count < claims->asking.size &&
           claims->hand_count - claims->asked_count < claims->handling.size &&
           !(too_many_wait && evb_partition_is_ready(claims->part)) && !is_paused(claims);
}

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
    for (int list = 0; list < EVB_SETTLE_SENT; list++)
        while (claims->settling_count > claims->sub->max_events &&
               !evb_list_empty(&claims->settling[list]))
            evb_claim_finish(evb_container(claims->settling[list].next, struct evb_claim, node),
                             true);
}

static void settle_due(struct evb_claim_sub *claims, enum evb_settle_list list, int64_t now_ms,
                       int64_t *next_ms)
{
    EVB_LIST_EACH(&claims->settling[list], node) {
        struct evb_claim *claim = evb_container(node, struct evb_claim, node);
        if (list == EVB_SETTLE_RETRY && claim->due_ms > now_ms) {
            *next_ms = claim->due_ms < *next_ms ? claim->due_ms : *next_ms;
            return;
        }
        if (claim->lease.next != claim->want && claim->lease.verb != claim->want &&
            !ask(claim, claim->want))
            return;
        move_settling(claim, EVB_SETTLE_SENT);
    }
}

/* After a third of the lease. Each renewal visits all claims, so the time is rounded down. */
static int64_t renewal_due_ms(const struct evb_claim *claim)
{
    enum { STEPS_PER_LEASE = 30 };
    int64_t lease_ms = claim->claims->lease_ms, at_ms = claim->lease.until_ms - lease_ms * 2 / 3;
    return at_ms - at_ms % (lease_ms / STEPS_PER_LEASE);
}

/* And what began without a claim is claimed now, before it is published and others ask. */
static void renew_all(struct evb_claim_sub *claims, int64_t now_ms, int64_t *next_ms)
{
    EVB_LIST_EACH(&claims->in_hand, node) {
        struct evb_claim *claim = evb_container(node, struct evb_claim, node);
        enum evb_claim_state state = evb_claim_state_of(claim);
        int64_t at_ms = claim->unclaimed ? claim->due_ms : renewal_due_ms(claim);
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
    claim->lacked_room = false;
    if (claim->lease.verb != EVB_KEY_LEASE_NONE || ask(claim, EVB_KEY_LEASE_TAKE))
        return true;
    evb_claim_move_back(claim);
    return false;
}

/* The next event that is due or new, if the window has room; it becomes ASKED. New ones go before
 * retries, and after a pause that found no room before all others: they may not need it. */
static struct evb_claim *take_next(struct evb_claim_sub *claims, int64_t now_ms)
{
    if (!has_room(claims))
        return NULL;
    struct evb_claim *claim = NULL;
    if (!atomic_load(&claims->sub->extra->flow->is_stuck))
        claim = evb_claim_take_due(claims, now_ms, false);
    if (!claim)
        claim = evb_claim_take(claims, &claims->fresh, EVB_CLAIM_ASKED);
    return claim ? claim : evb_claim_take_due(claims, now_ms, true);
}

static bool is_left_to_successor(const struct evb_claim *claim)
{
    const struct evb_claim_sub *claims = claim->claims;
    return claims->leaves && is_closing(claims) && claim->lease.verb == EVB_KEY_LEASE_NONE &&
           claims->leaves(claims->sub, claim->progress_key);
}

static void ask_more(struct evb_claim_sub *claims, int64_t now_ms)
{
    struct evb_claim *claim;
    bool asks = true;
    evb_claim_unpark(claims);
    while (asks && evb_partition_is_ready(claims->part) && (claim = take_next(claims, now_ms)))
        if (is_left_to_successor(claim))
            evb_claim_finish(claim, false);
        else
            asks = ask_for(claim);
}

/* Redis is away. What others publish, and what may be ours already, is asked for later. */
static void go_by_setting(struct evb_claim_sub *claims, int64_t now_ms)
{
    struct evb_claim *claim;
    while ((claim = take_next(claims, now_ms))) {
        bool local = !(claim->how & EVB_FROM_REDIS) && !claim->asked;
        if (local && claims->away == EVB_AWAY_RUN)
            run_unclaimed(claim);
        else if (local && claims->away == EVB_AWAY_SKIP)
            evb_claim_drop(claim);
        else
            evb_claim_move(claim, EVB_CLAIM_PARKED);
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
    evb_claim_refill(claims, true);
    let_go(claims, &claims->fresh);
    EVB_LIST_EACH(&claims->in_hand, node) {
        struct evb_claim *claim = evb_container(node, struct evb_claim, node);
        if (!evb_claim_call_off(claim))
            continue;
        claim->rc = EVB_CALL_NONE;
        settle(claim, EVB_KEY_LEASE_RELEASE);
    }
}

/* Closing no longer waits for follow-ups. */
static void release_awaiting(struct evb_claim_sub *claims)
{
    EVB_LIST_EACH(&claims->in_hand, node) {
        struct evb_claim *claim = evb_container(node, struct evb_claim, node);
        if (evb_claim_state_of(claim) == EVB_CLAIM_AWAITING)
            finish_awaiting(claim, false);
    }
}

/* Nobody will answer any more. */
static void abandon(struct evb_claim_sub *claims)
{
    claims->batch = (struct evb_key_batch){0};
    release_awaiting(claims);
    end(claims);
    for (int list = 0; list < EVB_SETTLE_LISTS; list++)
        EVB_LIST_EACH(&claims->settling[list], node)
            evb_claim_finish(evb_container(node, struct evb_claim, node), false);
    EVB_LIST_EACH(&claims->in_hand, node) {
        struct evb_claim *claim = evb_container(node, struct evb_claim, node);
        if (evb_claim_state_of(claim) != EVB_CLAIM_RUNNING)
            evb_claim_finish(claim, false);
    }
}

bool evb_claim_sub_busy(const struct evb_node *node, enum evb_close_phase phase)
{
    struct evb_claim_sub *claims = sub_of(node);
    bool settled = evb_claim_is_empty(claims) || !evb_partition_is_ready(claims->part);
    return phase == EVB_CLOSE_CALLS ? evb_claim_holds_back(claims) || claims->returned_count > 0
                                    : !settled;
}

/* ---- looking ---- */

static void go_on(struct evb_claim_sub *claims)
{
    struct evbus *bus = bus_of(claims);
    int64_t now_ms = evb_clock_boot_ms(), next_ms = INT64_MAX;
    take_results(claims);
    if (evb_claims_of(bus)->phase == EVB_CLOSE_SETTLE)
        release_awaiting(claims);
    adapt(claims);
    if (!is_live(claims))
        end(claims);
    if (evb_partition_is_ready(claims->part)) {
        return_excess(claims, now_ms, &next_ms);
        settle_due(claims, EVB_SETTLE_RETRY, now_ms, &next_ms);
        settle_due(claims, EVB_SETTLE_UNSENT, now_ms, &next_ms);
        ask_more(claims, now_ms);
        renew_all(claims, now_ms, &next_ms);
        evb_key_batch_send(&claims->batch);
    } else {
        cancel_returning(claims);
        go_by_setting(claims, now_ms);
    }
    int64_t due_ms = evb_claim_next_due_ms(claims);
    next_ms = has_room(claims) && due_ms < next_ms ? due_ms : next_ms;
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
    evb_claim_refill(claims, false);
    bool listed = !evb_list_empty(node), empty = evb_claim_is_empty(claims);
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
    struct evb_buf prefix = {0};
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
    claims->last_found = &claims->in_hand;
    for (int list = 0; list < EVB_SETTLE_LISTS; list++)
        evb_list_init(&claims->settling[list]);
    for (int level = 0; level < EVB_CLAIM_LEVELS; level++)
        evb_list_init(&claims->waiting[level]);
    claims->away = evb_config_number(bus->config, EVB_CFG_CLAIM_AWAY);
    claims->lease_ms = evb_config_number(bus->config, EVB_CFG_LEASE_TTL);
    int64_t ttl_ms = evb_config_number(bus->config, EVB_CFG_CLAIM_TTL),
            history_ms = evb_config_number(bus->config, EVB_CFG_HISTORY_TTL);
    int workers = sub->lanes ? sub->lanes->width : 0;
    evb_prefetch_init(&claims->handling, workers > AHEAD / 2 ? 2 * workers : AHEAD,
                      EVB_PREFETCH_MOST, INT64_MAX);
    claims->asking = claims->handling;
    claims->keep_ms = evb_max(ttl_ms, history_ms); /* never adopted: nothing trims claims */
    evb_claims_put_prefix(&prefix, part);
    evb_buf_printf(&prefix, "%s:", name);
    claims->prefix = evb_buf_take(&prefix);
    if (!claims->prefix)
        return evb_fail_memory();
    sub->hold = evb_claim_hold;
    return evb_sub_add_stage(sub, &evb_claim_stage);
}

/* claim=: on a bus without Redis there is nobody else, and nothing to ask. */
int evb_claim_sub_attach(evbus_sub *sub, const struct evb_sub_options *options, const char *pattern)
{
    struct evbus *bus = sub->keeper;
    if (options->claim && options->deliver == EVB_DELIVER_INLINE)
        return evb_fail(EVBUS_EINVAL,
                        "subscription option claim with deliver=inline: its events wait for Redis; "
                        "use deliver=loop, or deliver=workers for slow handlers");
    if (!options->claim || !bus->wants_redis)
        return 0;
    return plan(sub, evb_partition_of_pattern(bus->partition, pattern, strlen(pattern)),
                options->claim);
}

/* Its claims are given back at once, not when they next come up. On a closed bus the job must not
 * be marked as posted, because a call that is still ending needs to post it. */
void evb_claim_sub_ended(evbus_sub *sub)
{
    struct evbus *bus = sub->keeper;
    if (!evb_claim_sub_of(sub))
        return;
    atomic_fetch_add(&bus->posting, 1);
    if (atomic_load(&bus->state) != EVB_BUS_CLOSED)
        evb_claim_post(evb_claim_sub_of(sub));
    atomic_fetch_sub(&bus->posting, 1);
}

void evb_claim_sub_detach(evbus_sub *sub)
{
    struct evb_claim_sub *claims = evb_claim_sub_of(sub);
    if (!claims)
        return;
    evb_free(claims->prefix);
    evb_free(claims);
}

void evb_claim_sub_clear(struct evb_node *node)
{
    struct evb_claim_sub *claims = sub_of(node);
    abandon(claims);
    evb_claim_withdraw(claims);
    claims->returned_count = 0;
}
