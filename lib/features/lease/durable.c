/*
 * durable.c - a subscription that resumes after a restart. Redis keeps its checkpoint under its
 * name, for one lease holder at a time. Loop only, except attaching and waiting.
 *
 * With retries, an event can stay in the backlog for longer than the lease lasts. Each delivery
 * then belongs to a term, as with leaders, and events of an earlier term are read again instead.
 */
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/minmax.h"
#include "local/call.h"
#include "local/follow_up.h"
#include "local/shortage.h"
#include "base/timer.h"
#include "bus/recover.h"
#include "bus/subscribe.h"
#include "event/match.h"
#include "features/features.h"
#include "features/lease/hand_over.h"
#include "features/lease/hold.h"
#include "features/lease/lease.h"
#include "features/lease/name_lease.h"
#include "features/replay/replay.h"
#include "features/replay/replay_careful.h"
#include "features/replay/replay_final.h"
#include "features/replay/replay_successor.h"
#include "local/retrier.h"
#include "local/sub_standby.h"
#include "redis/shard/access.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SAVE_MS = 500, AGAIN_MS = 50 };
enum { STANDBY_MS = 1000 }; /* a holder does not announce that it has released its lease */
enum { RETURN_MS = 5000 };  /* the time for a holder to reclaim a lease that Redis may have lost */

static const char AWAITS_HOLDER[] = "Redis may have lost the name's lease, so its holder gets time "
                                    "to return; stay subscribed to take over otherwise";

enum evb_durable_state {
    EVB_DURABLE_OPEN, /* not asked yet, or the link is down */
    EVB_DURABLE_ASKED,
    EVB_DURABLE_GRANTED, /* it holds the lease; Redis has no checkpoint yet */
    EVB_DURABLE_HELD,    /* it holds the lease, and Redis has a checkpoint */
    EVB_DURABLE_REFUSED  /* another process holds the lease, or Redis refuses */
};

/* What a standby knows of the process that holds the name. */
enum other_holder {
    HOLDER_NONE,
    HOLDER_SEEN,
    HOLDER_AWAITED /* Redis may have lost its lease since then */
};

struct evb_durable {
    /* fixed after init */
    evbus_sub *sub;                /* borrowed: it owns this */
    struct evb_partition *part;    /* borrowed: of its types */
    char *key, *owner;             /* owned */
    const char *name;              /* the end of `key` */
    struct evb_progress *progress; /* borrowed: paused while the lease may be another bus's */

    /* loop only */
    struct evb_node node; /* among the bus's, which holds a reference to the subscription then */
    struct evb_timer timer;
    bool leaving;    /* the last word to Redis is under way */
    int asked;       /* questions without their answer, the last word included */
    unsigned flush;  /* see evb_bus_close_flush() */
    int64_t sent_ms; /* CLOCK_BOOTTIME: when it asked */
    enum evb_durable_state state;
    int refusal_level; /* at which the last refusal was logged */
    bool inherits;     /* the next call may take another service's checkpoint */
    enum other_holder other_holder;
    int64_t return_by_ms; /* monotonic: until then, an awaited holder keeps the name */

    struct evb_decision decision; /* good: HELD */
    _Atomic int64_t until_ms;     /* any thread; CLOCK_BOOTTIME: the end of the lease; 0: none */
    _Atomic uint64_t term;        /* any thread; never 0 */
    atomic_bool torn; /* any thread: an event of this term was refused, so the term must end */
    atomic_bool call_failed; /* any thread: the last reply was an error */
    atomic_bool is_misnamed; /* any thread: a different subscription uses the same name */
};

static struct evb_durable *durable_of(const evbus_sub *sub) /* NULL: no durable= */
{
    return sub->extra->part[EVB_PART_durable];
}

static struct evb_node *durables_of(const struct evbus *bus)
{
    return bus->part[EVB_PART_durable];
}

static struct evbus *bus_of(const struct evb_durable *durable)
{
    return durable->sub->keeper;
}

static void enter(struct evb_durable *durable, enum evb_durable_state state, const char *why)
{
    durable->state = state;
    evb_decision_set(durable->sub, &durable->decision,
                     state == EVB_DURABLE_HELD      ? EVB_DECISION_GOOD
                     : state == EVB_DURABLE_REFUSED ? EVBUS_EDENIED
                                                    : EVB_DECISION_OPEN,
                     why);
}

/* ---- what handlers tell ---- */

/* 0: the event belongs to no term. */
static uint64_t term_of(const evbus_event *event)
{
    return evb_event_input(event) ? event->input->term : 0;
}

static void tear(struct evb_durable *durable)
{
    if (!atomic_exchange(&durable->torn, true))
        evb_bus_progress(bus_of(durable));
}

static bool begin_call(struct evb_call *call)
{
    struct evb_durable *durable = durable_of(call->sub);
    uint64_t term = term_of(call->event);
    if (!term)
        return evb_hand_over_admits(call->sub, call->event);
    if (atomic_load(&durable->torn) || term != atomic_load(&durable->term))
        return false;
    if (evb_clock_boot_ms() >= atomic_load(&durable->until_ms)) {
        tear(durable);
        return false;
    }
    return evb_hand_over_admits(call->sub, call->event) &&
           evb_progress_begin(durable->progress, evb_seen_key(call->event));
}

/* The event returns to the backlog. If its term has ended meanwhile, it was not recalled. */
static void take_back(struct evb_call *call)
{
    struct evb_durable *durable = durable_of(call->sub);
    evb_progress_return(durable->progress, evb_seen_key(call->event));
    call->redelivered = term_of(call->event) != atomic_load(&durable->term);
    if (call->redelivered)
        tear(durable);
}

static void end_call(struct evb_call *call, const struct evb_result *result)
{
    evb_shortage_excuses(evb_event_input(call->event), result);
    if (result->answer != EVB_ANSWER_NOT_CALLED)
        call->sub->extra->handled(call->sub, evb_seen_key(call->event),
                                  evb_event_input(call->event));
    else if (term_of(call->event))
        take_back(call);
}

static evbus_event *view_in_term(evbus_sub *sub, evbus_event *event)
{
    evbus_event *alias = evb_input_alias(event, sub);
    if (alias)
        alias->input->term = atomic_load(&durable_of(sub)->term);
    return alias;
}

static const struct evb_stage stage = {begin_call, end_call};

/* ---- the lease ---- */

static bool holds(const struct evb_durable *durable)
{
    return durable->state == EVB_DURABLE_GRANTED || durable->state == EVB_DURABLE_HELD;
}

static int64_t lease_ms(const struct evb_durable *durable)
{
    return evb_config_number(bus_of(durable)->config, EVB_CFG_LEASE_TTL) + evb_ahead_next_skip_ms();
}

/* With retries: events that have not started are read again when the lease is confirmed. */
static void end_term(struct evb_durable *durable)
{
    struct evb_retrier *retrier = durable->sub->extra->retrier;
    if (!retrier)
        return;
    atomic_fetch_add(&durable->term, 1);
    atomic_store(&durable->torn, false);
    evb_progress_pause(durable->progress);
    evb_progress_recall(durable->progress);
    evb_retrier_interrupt(retrier);
}

/* Another process may have had the lease, and saved a later checkpoint. */
static void end_expired_term(struct evb_durable *durable)
{
    if (durable->until_ms && evb_clock_boot_ms() >= durable->until_ms) {
        durable->until_ms = 0;
        end_term(durable);
    }
}

/* Have all places been given back? */
static bool have_left(const struct evbus *bus)
{
    EVB_LIST_EACH(durables_of(bus), node)
        if (evb_container(node, struct evb_durable, node)->leaving)
            return false;
    return true;
}

static void let_go(struct evb_durable *durable)
{
    struct evbus *bus = bus_of(durable);
    evb_redis_forget(&durable->part->redis, durable);
    evb_timer_stop(&durable->timer);
    evb_list_remove(&durable->node);
    evb_sub_unref(durable->sub);
    if (have_left(bus))
        evb_bus_close_again(bus);
}

/* Logs the first refusal, and a fault that follows a standby's wait. */
static void enter_refused(struct evb_durable *durable, int level, const char *why)
{
    if (durable->state != EVB_DURABLE_REFUSED || level != durable->refusal_level)
        evb_log(&bus_of(durable)->log, level, "%s: durable: %s", durable->sub->entry->pattern, why);
    durable->refusal_level = level;
    enter(durable, EVB_DURABLE_REFUSED, why);
}

static void refuse(struct evb_durable *durable, int level, const char *why, int64_t again_ms)
{
    enter_refused(durable, level, why);
    evb_timer_within(&durable->timer, again_ms);
    evb_progress_pause(durable->progress);
    if (atomic_exchange(&durable->until_ms, 0))
        end_term(durable);
}

/* The holder gets every event that is sent to Redis, stored or not. */
static void wait_for_name(struct evb_durable *durable, int level, const char *why, int64_t again_ms)
{
    atomic_fetch_or(&durable->sub->scope, EVB_STANDBY);
    refuse(durable, level, why, again_ms);
}

static void end_standby(struct evb_durable *durable)
{
    atomic_fetch_and(&durable->sub->scope, ~EVB_STANDBY);
}

/* The replies of save_checkpoint.lua to the holder, and to any other caller. */
enum { TAKEN, HELD, OTHER_SERVICE, VANISHED };
enum { OUTCOME, PLACE, EPOCH, POLICY, SKIP, CRASHES };
enum { OWNER = 1, LEFT_MS, PATTERN };

static void hold(struct evb_durable *durable, const struct evb_reply *reply)
{
    struct evb_checkpoint saved = {.epoch = reply->item[EPOCH]->text};
    bool placed =
        evb_position_read(reply->item[PLACE]->text, reply->item[PLACE]->length, &saved.at);
    end_standby(durable);
    end_expired_term(durable);
    bool paused = durable->progress->state == EVB_PROGRESS_PAUSED;
    if (reply->item[POLICY]->length > 0)
        evb_recover_warn_of_eviction(bus_of(durable), reply->item[POLICY]->text);
    durable->until_ms = durable->sent_ms + lease_ms(durable);
    enter(durable, placed ? EVB_DURABLE_HELD : EVB_DURABLE_GRANTED, NULL);
    evb_timer_within(&durable->timer, lease_ms(durable) / 3);
    if (!placed)
        evb_replay_note_no_checkpoint(durable->sub, reply->item[PLACE]->text,
                                      durable->other_holder == HOLDER_AWAITED);
    durable->other_holder = HOLDER_NONE;
    evb_careful_note_lease(durable->sub,
                           reply->count > CRASHES ? reply->item[CRASHES]->integer : 0);
    if (paused && placed)
        evb_successor_inherit(durable->sub, saved.at);
    evb_progress_resume(durable->progress, placed ? &saved : NULL);
    if (paused || !placed)
        evb_bus_progress(bus_of(durable));
    const char *skip = reply->item[SKIP]->text;
    if (reply->item[SKIP]->length > 0)
        evb_lease_answer_skip(durable->part, durable->key, skip,
                              evb_retrier_skip(durable->sub->extra->retrier, skip));
}

/* Redis will not right now (BUSY, ...): what it granted before lasts as long as it said. */
static void ask_again(struct evb_durable *durable, const char *why)
{
    bool lasts = holds(durable) && evb_clock_boot_ms() < durable->until_ms;
    if (lasts || durable->state == EVB_DURABLE_ASKED)
        evb_timer_within(&durable->timer, EVB_RETRY_MS);
    else
        refuse(durable, EVBUS_LOG_WARNING, why, EVB_RETRY_MS);
}

/* Another live subscription of this bus with this owner name; or NULL. */
static const struct evb_durable *find_twin(const struct evb_durable *durable, const char *owner)
{
    EVB_LIST_EACH(durables_of(bus_of(durable)), node) {
        const struct evb_durable *other = evb_container(node, struct evb_durable, node);
        if (!strcmp(other->owner, owner) && atomic_load(&other->sub->state) == EVB_SUB_LIVE)
            return other;
    }
    return NULL;
}

/* Unlike a standby for another process, it would wait for ever. */
static void refuse_twin(struct evb_durable *durable, const struct evb_durable *twin)
{
    char why[200];
    snprintf(why, sizeof why,
             "the name is in use by this bus's subscription to %.48s, so this one gets no events; "
             "give each its own name, or subscribe once with a pattern",
             twin->sub->entry->pattern);
    wait_for_name(durable, EVBUS_LOG_WARNING, why, STANDBY_MS);
}

/* A deploy may change a service's pattern, but rarely to one without a common type. */
static bool is_other_service(const struct evb_durable *durable, const struct evb_reply *pattern)
{
    const char *own = durable->sub->entry->pattern;
    return pattern->length > 0 && strcmp(pattern->text, own) != 0 &&
           evb_pattern_check(pattern->text, pattern->length) >= 0 &&
           !evb_patterns_may_overlap(pattern->text, own);
}

static void stand_by(struct evb_durable *durable, const struct evb_reply *reply)
{
    char why[200];
    bool is_mistake = is_other_service(durable, reply->item[PATTERN]);
    if (is_mistake)
        snprintf(why, sizeof why,
                 "the name is in use by another process's subscription to %.48s, so this one gets "
                 "no events; give each service its own name",
                 reply->item[PATTERN]->text);
    else
        snprintf(why, sizeof why,
                 "the name is in use by %.64s, whose lease lasts another %.20s ms; "
                 "stay subscribed to take over when it ends",
                 reply->item[OWNER]->text, reply->item[LEFT_MS]->text);
    int64_t left_ms = strtoll(reply->item[LEFT_MS]->text, NULL, 10);
    durable->other_holder = is_mistake ? HOLDER_NONE : HOLDER_SEEN;
    wait_for_name(durable, is_mistake ? EVBUS_LOG_WARNING : EVB_LOG_ROUTINE, why,
                  left_ms < STANDBY_MS ? left_ms + AGAIN_MS : STANDBY_MS);
}

/* Only the holder has the events that Redis has lost, and knows which of them it has handled. */
static void await_holder(struct evb_durable *durable)
{
    int64_t wait_ms = evb_min(lease_ms(durable), RETURN_MS);
    durable->other_holder = HOLDER_AWAITED;
    durable->return_by_ms = evb_clock_mono_ms() + wait_ms;
    wait_for_name(durable, EVB_LOG_ROUTINE, AWAITS_HOLDER, wait_ms);
}

/* It would move the checkpoint past the other service's events. */
static void refuse_copied_name(struct evb_durable *durable, const struct evb_reply *reply)
{
    char why[EVB_FAULT_TEXT];
    snprintf(why, sizeof why,
             "the name belongs to %.48s's subscription to %.48s, so this one gets no events; give "
             "each service its own name, or run \"evbus durables delete\" if that one is gone",
             reply->item[OWNER]->text, reply->item[PATTERN]->text);
    wait_for_name(durable, EVBUS_LOG_WARNING, why, STANDBY_MS);
}

static void ask(struct evb_durable *durable, bool leave);

/* See save_checkpoint.lua for the reply. */
static void on_answer(const struct evb_reply *reply, void *user)
{
    struct evb_durable *durable = user;
    bool error = reply && reply->kind == EVB_REPLY_ERROR;
    bool is_held = evb_reply_fits(reply, "[:$$$$|:]") && reply->item[OUTCOME]->integer == HELD;
    bool is_taken = evb_reply_fits(reply, "[:$$$]") && reply->item[OUTCOME]->integer == TAKEN;
    bool has_changed =
        evb_reply_fits(reply, "[:$$$]") && reply->item[OUTCOME]->integer == OTHER_SERVICE;
    bool is_copied = has_changed && is_other_service(durable, reply->item[PATTERN]);
    const struct evb_durable *twin = is_taken ? find_twin(durable, reply->item[OWNER]->text) : NULL;
    durable->asked--;
    atomic_store(&durable->is_misnamed, twin || is_copied);
    atomic_store(&durable->call_failed, error);
    if (durable->leaving) {
        if (durable->asked == 0)
            let_go(durable);
    } else if (!reply) {
        return; /* on_link_down() follows */
    } else if (evb_reply_is_error(reply, EVB_ERROR_RETRY)) {
        ask_again(durable, reply->text);
    } else if (!evb_reply_fits(reply, "[:$$$|$:]")) {
        const char *refusal = error ? reply->text : "malformed reply of the script";
        refuse(durable, EVBUS_LOG_WARNING, refusal, lease_ms(durable));
    } else if (is_held) {
        hold(durable, reply);
    } else if (is_copied) {
        refuse_copied_name(durable, reply);
    } else if (has_changed) {
        durable->inherits = true;
        ask(durable, false);
    } else if (twin) {
        refuse_twin(durable, twin);
    } else if (reply->item[OUTCOME]->integer == VANISHED) {
        await_holder(durable);
    } else {
        stand_by(durable, reply);
    }
}

static const char *mode_of(const struct evb_durable *durable, bool leave)
{
    if (leave)
        return evb_careful_has_crashed(durable->sub) ? "abandon" : "leave";
    return durable->other_holder == HOLDER_SEEN ? "follow" : "stay";
}

static void ask(struct evb_durable *durable, bool leave)
{
    struct evb_redis *redis = &durable->part->redis;
    struct evb_position handled = {0, 0};
    char place[EVB_POSITION_TEXT] = "";
    end_expired_term(durable);
    if (evb_progress_checkpoint(durable->progress, &handled))
        evb_position_write(handled, place);
    if (leave && place[0])
        evb_successor_save(durable->sub, handled);
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, durable->key, evb_redis_key(redis, EVB_KEY_CHECKPOINTS));
    EVB_WORDS(&args.values, durable->owner, place,
              place[0] ? evb_redis_stream(redis)->facts.epoch : "", mode_of(durable, leave),
              EVB_NUMBER(lease_ms(durable)),
              EVB_NUMBER(evb_lease_key_ms(evb_redis_stream(redis)->idle_ms)),
              durable->sub->entry->pattern);
    EVB_WORDS(&args.values, bus_of(durable)->source, durable->inherits ? "inherit" : "");
    durable->inherits = false;
    evb_hold_add_keys(redis, &args.keys);
    evb_words_printf(&args.values, "durable %s", durable->name);
    EVB_WORDS(&args.values, evb_hold_extension(redis));
    if (durable->state == EVB_DURABLE_OPEN)
        enter(durable, EVB_DURABLE_ASKED, NULL);
    if (durable->asked == 0)
        durable->sent_ms = evb_clock_boot_ms();
    bool sent = evb_redis_run(redis, EVB_SCRIPT_CURSOR, &args, on_answer, durable);
    durable->leaving = sent && leave;
    durable->asked += sent;
}

/* ---- looking ---- */

static bool is_ready(const struct evb_durable *durable)
{
    return evb_partition_is_ready(durable->part) && evb_redis_has_history(&durable->part->redis);
}

/* What is asked for may be granted yet. */
static void leave(struct evb_durable *durable)
{
    bool last_word = (holds(durable) || durable->asked > 0) && is_ready(durable);
    if (durable->leaving || (last_word && !evb_replay_finish(durable->sub)))
        return;
    if (last_word)
        ask(durable, true);
    evb_progress_pause(durable->progress); /* what comes now goes to the next holder */
    if (!durable->leaving)
        let_go(durable);
}

/* An ended subscription of this bus keeps the lease until its follow-ups are safe. */
static bool has_predecessor(const struct evb_durable *durable)
{
    for (struct evb_node *node = durables_of(bus_of(durable))->next; node != &durable->node;
         node = node->next) {
        const struct evb_durable *other = evb_container(node, struct evb_durable, node);
        if (atomic_load(&other->sub->state) == EVB_SUB_ENDED && !other->leaving &&
            !strcmp(other->key, durable->key))
            return true;
    }
    return false;
}

static void look_at(struct evb_durable *durable, bool due)
{
    char reason[EVB_FAULT_TEXT], why[EVB_FAULT_TEXT + 40];
    int64_t return_in_ms =
        durable->other_holder == HOLDER_AWAITED ? durable->return_by_ms - evb_clock_mono_ms() : 0;
    if (atomic_load(&durable->torn) && atomic_load(&durable->sub->state) == EVB_SUB_LIVE &&
        !evb_bus_is_draining(bus_of(durable))) {
        end_term(durable);
        due = true;
    }
    if (evb_sub_is_settled(durable->sub)) {
        leave(durable);
    } else if (evb_redis_lacks_history(&durable->part->redis, reason)) {
        end_standby(durable);
        snprintf(why, sizeof why, "Redis keeps no history: %s", reason);
        enter_refused(durable, EVBUS_LOG_WARNING,
                      why); /* it gets live events, without a checkpoint */
        evb_timer_within(&durable->timer, lease_ms(durable) / 3); /* the history may return */
    } else if (!is_ready(durable) || durable->leaving ||
               (durable->state == EVB_DURABLE_OPEN && has_predecessor(durable))) {
        return;
    } else if (return_in_ms > 0) {
        wait_for_name(durable, EVB_LOG_ROUTINE, AWAITS_HOLDER, return_in_ms);
    } else if (durable->state == EVB_DURABLE_OPEN || evb_careful_awaits_save(durable->sub) ||
               (due && (durable->state != EVB_DURABLE_ASKED || durable->asked == 0))) {
        ask(durable, false);
    } else if (holds(durable) && evb_progress_has_checkpoint(durable->progress)) {
        /* The first one is saved at once: a restart resumes there even if nothing came. */
        bool first = durable->state == EVB_DURABLE_GRANTED && durable->asked == 0;
        evb_timer_within(&durable->timer, first ? 0 : SAVE_MS);
    }
}

static void on_timer(void *user)
{
    look_at(user, true);
}

static void look(struct evbus *bus)
{
    EVB_LIST_EACH(durables_of(bus), node)
        look_at(evb_container(node, struct evb_durable, node), false);
}

static void on_link_down(struct evb_partition *part)
{
    EVB_LIST_EACH(durables_of(part->bus), node) {
        struct evb_durable *durable = evb_container(node, struct evb_durable, node);
        if (durable->part != part)
            continue;
        if (durable->leaving) {
            let_go(durable);
            continue;
        }
        evb_timer_stop(&durable->timer);
        enter(durable, EVB_DURABLE_OPEN, NULL);
        evb_progress_pause(durable->progress);
    }
}

/* ---- beginning ---- */

static void begin(evbus_sub *sub)
{
    struct evb_durable *durable = durable_of(sub);
    evb_redis_read_time(&durable->part->redis); /* for the start position: see start.h */
    evb_sub_ref(sub);
    evb_list_push(durables_of(sub->keeper), &durable->node);
    look_at(durable, false);
}

static const char *field(const evbus_sub *sub, const char *kind, struct evb_buf *name,
                         struct evb_partition **)
{
    evb_buf_text(name, kind);
    return durable_of(sub)->key;
}

static const struct evb_replay_holder holder = {.begin = begin, .field = field};
static const struct evb_replay_holder holder_with_terms = {
    .begin = begin, .view = view_in_term, .field = field};

static int plan(evbus_sub *sub, struct evb_partition *part, const char *name,
                struct evb_progress *progress)
{
    static atomic_ulong number;
    struct evbus *bus = sub->keeper;
    struct evb_durable *durable = evb_calloc(1, sizeof *durable);
    struct evb_buf key = {0}, owner = {0};
    if (!durable)
        return evb_fail_memory();
    evb_stream_key(evb_redis_stream(&part->redis), &key, "durable", name);
    evb_buf_printf(&owner, "%s-%lu", bus->node, atomic_fetch_add(&number, 1) + 1);
    evb_list_init(&durable->node);
    atomic_init(&durable->term, 1);
    durable->sub = sub;
    durable->part = part;
    durable->progress = progress;
    durable->key = evb_buf_take(&key);
    durable->owner = evb_buf_take(&owner);
    sub->extra->part[EVB_PART_durable] = durable;
    if (!durable->key || !durable->owner ||
        evb_timer_init(&durable->timer, &bus->loop, on_timer, durable) != 0)
        return evb_fail_memory(); /* the subscription frees it */
    durable->name = durable->key + strlen(durable->key) - strlen(name);
    durable->timer.kind = EVB_TIMER_RENEWAL;
    evb_hand_over_limit_claims(sub);
    /* Claims, and queues without ack=explicit, report what is handled themselves. */
    bool reports = sub->extra->part[EVB_PART_claim] || sub->deliver == EVB_DELIVER_QUEUE;
    return reports ? 0 : evb_sub_add_stage(sub, &stage);
}

static int attach(evbus_sub *sub, const struct evb_sub_options *options, const char *pattern)
{
    struct evb_moment from;
    int rc = options->durable ? evb_replay_read_from(sub, options, &from) : 0;
    if (rc != 0 || !options->durable)
        return rc;
    if (from.kind == EVB_MOMENT_LAST)
        return evb_fail(EVBUS_EINVAL,
                        "subscription option from=last with durable: a saved position cannot "
                        "select the latest event of each type; use from=all, for example");
    const struct evbus *bus = sub->keeper;
    struct evb_partition *part = evb_partition_of_pattern(bus->partition, pattern, strlen(pattern));
    struct evb_progress *progress = evb_replay_attach_paused(
        sub, options, part, &from,
        evb_sub_options_retry_in_place(options) ? &holder_with_terms : &holder);
    return progress ? plan(sub, part, options->durable, progress) : evbus_last_code();
}

static void detach(evbus_sub *sub)
{
    struct evb_durable *durable = durable_of(sub);
    if (!durable)
        return;
    evb_timer_fini(&durable->timer);
    evb_free(durable->key);
    evb_free(durable->owner);
    evb_free(durable);
}

/* ---- the end ---- */

/* Places are saved, and leases given back, while Redis can be told. */
static bool close_all(struct evbus *bus, enum evb_close_phase phase)
{
    EVB_LIST_EACH(durables_of(bus), node) {
        struct evb_durable *durable = evb_container(node, struct evb_durable, node);
        if (phase == EVB_CLOSE_CALLS)
            evb_hand_over_limit_queue(durable->sub);
        else if (phase == EVB_CLOSE_SETTLE)
            leave(durable);
        else if (phase == EVB_CLOSE_DROP)
            let_go(durable);
    }
    return phase != EVB_CLOSE_SETTLE || evb_list_empty(durables_of(bus));
}

static void hand_over(struct evbus *bus)
{
    EVB_LIST_EACH(durables_of(bus), node) {
        struct evb_durable *durable = evb_container(node, struct evb_durable, node);
        if (!is_ready(durable) || !evb_hand_over_is_finished(durable->sub))
            durable->flush = 0;
        else if (evb_bus_close_flush(bus, &durable->flush))
            leave(durable);
    }
}

static int wait_ready(evbus_sub *sub, int timeout_ms)
{
    struct evb_durable *durable = durable_of(sub);
    return durable ? evb_decision_wait(sub, &durable->decision, "durable", timeout_ms) : 0;
}

/* One that waits for another bus is a standby, and one without a history gets live events. */
static int fault(evbus_sub *sub, char why[EVB_REASON_TEXT])
{
    struct evb_durable *durable = durable_of(sub);
    if (!durable || (!atomic_load(&durable->call_failed) && !atomic_load(&durable->is_misnamed)))
        return 0;
    return evb_decision_fault(sub, &durable->decision, "durable", why);
}

static int open_durables(struct evbus *bus)
{
    evb_list_init(durables_of(bus));
    return 0;
}

static void on_link_up(struct evb_partition *part, int64_t away_us)
{
    (void)away_us;
    EVB_LIST_EACH(durables_of(part->bus), node) {
        struct evb_durable *durable = evb_container(node, struct evb_durable, node);
        if (durable->part == part && durable->other_holder != HOLDER_NONE &&
            evb_redis_may_have_lost(&part->redis))
            await_holder(durable);
    }
    look(part->bus);
}

static void on_ended(evbus_sub *sub)
{
    if (durable_of(sub))
        evb_bus_progress(sub->keeper);
}

const struct evb_feature evb_feature_durable = {.state = sizeof(struct evb_node),
                                                .open = open_durables,
                                                .link_up = on_link_up,
                                                .link_down = on_link_down,
                                                .heartbeat = look,
                                                .progress = look,
                                                .close = close_all,
                                                .hand_over = hand_over,
                                                .attach = attach,
                                                .wait = wait_ready,
                                                .fault = fault,
                                                .ended = on_ended,
                                                .detach = detach};
