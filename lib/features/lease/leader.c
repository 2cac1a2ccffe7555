/*
 * leader.c - subscriptions with leader=NAME. Only those of the bus that holds the lease on the name
 * receive events, and no handler call begins without the lease.
 *
 * With history, the checkpoint belongs to the current leader, and the next leader resumes from it.
 * Each delivery belongs to a term, which lasts from one start at the checkpoint to the next. Events
 * left over from an earlier term are not handled, because they are redelivered.
 *
 * Handlers run on their own threads; roles and checkpoints are loop only.
 */
#include "base/alloc.h"
#include "base/clock.h"
#include "base/drop.h"
#include "base/err.h"
#include "base/json_write.h"
#include "bus/subscribe.h"
#include "features/lease/hand_over.h"
#include "features/lease/hold.h"
#include "features/lease/lease.h"
#include "features/poll.h"
#include "features/replay/replay.h"
#include "features/replay/replay_careful.h"
#include "features/replay/replay_successor.h"
#include "local/call.h"
#include "local/follow_up.h"
#include "local/shortage.h"
#include "local/retrier.h"
#include "redis/shard/access.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define EVB_ATTR_FENCE "evbus.fence" /* in the attributes of each event that a leader handles */

enum { OWN_MOST = 400000 }; /* own events remembered: more than the default outbox.bytes can hold */
enum { HOLD_EVERY_MS = 500 };
enum role {
    ROLE_OPEN,
    ROLE_BEGINS, /* it leads, and Redis does not know yet where it begins */
    ROLE_LEADS,
    ROLE_FOLLOWS,
    ROLE_REFUSED
};

struct evb_leader {
    /* fixed after init */
    struct evb_job job;            /* begins it */
    struct evb_partition *part;    /* borrowed: of its types */
    struct evb_progress *progress; /* borrowed; NULL: it does not read the history */
    bool away_last;

    /* any thread */
    struct evb_lease *_Atomic lease; /* ref; NULL: not joined yet */
    _Atomic uint64_t term;           /* of what is given now; never 0 */
    atomic_bool torn;                /* one of this term was let go: so is all behind it */
    atomic_bool remembers;           /* `own` is there */
    atomic_bool has_unstored;        /* it has handled an event that is not in the history */
    atomic_bool warns_of_polls;      /* it has poll= without away=, and has not warned yet */
    atomic_bool warns_of_start;      /* it has had no role, and has not warned yet */

    /* under own_lock (a leaf) */
    pthread_mutex_t own_lock;
    struct evb_seen own; /* ids of own events that were handled: they may come by two ways */

    /* loop only */
    struct evb_lease_member member;
    struct evb_lease *candidate; /* owned, until it joins */
    bool placed;                 /* Redis has a checkpoint, or needs none */
    int64_t next_hold_ms;        /* monotonic: no hold is saved before this */
    int64_t takeover_us; /* Unix time for a takeover poll that is not decided yet; 0: none */

    struct evb_decision decision; /* good: it is known who leads */
};

static struct evb_leader *evb_leader_of(const evbus_sub *sub) /* NULL: no leader= */
{
    return sub->extra->part[EVB_PART_leader];
}

static struct evb_leader *leader_of(struct evb_lease_member *member)
{
    return evb_container(member, struct evb_leader, member);
}

static struct evbus *bus_of(const struct evb_leader *leader)
{
    return leader->member.sub->keeper;
}

/* ---- before a handler ---- */

static bool not_leading(const evbus_sub *sub)
{
    evb_count(sub->metrics, EVB_COUNT_not_leading, 1);
    return false;
}

static bool may_come_twice(struct evb_leader *leader, const evbus_event *event)
{
    return atomic_load(&leader->remembers) && event->node.ptr &&
           strcmp(event->node.ptr, bus_of(leader)->node) == 0 && !evb_poll_is(event);
}

/* The first of the two ways that an own event comes after an outage (away=last) is the one. */
static bool comes_first(struct evb_leader *leader, const evbus_event *event)
{
    if (!may_come_twice(leader, event))
        return true;
    char name[EVB_SEEN_NAME];
    size_t length = evb_seen_name(evbus_event_id(event), event->type.ptr, name);
    pthread_mutex_lock(&leader->own_lock);
    bool first = evb_seen_id(&leader->own, name, length, 0, evb_clock_rough_ms());
    pthread_mutex_unlock(&leader->own_lock);
    return first;
}

/* What follows one that was let go is let go, too, and all of it given again, in order. */
static void tear(evbus_sub *sub)
{
    if (!atomic_exchange(&evb_leader_of(sub)->torn, true))
        sub->roomy(sub->keeper);
}

/* 0: the event has no position in the history. */
static uint64_t term_of(const evbus_event *event)
{
    return evb_event_input(event) ? event->input->term : 0;
}

static evbus_event *view(int64_t token, evbus_event *event)
{
    char fence[24];
    snprintf(fence, sizeof fence, "%lld", (long long)token);
    return evb_event_view(event, EVB_ATTR_FENCE, fence);
}

/* The token may have increased while the event was queued. A reference; NULL: no memory. */
static evbus_event *with_token(int64_t token, evbus_event *event)
{
    bool is_current = strtoll(evbus_event_attr(event, EVB_ATTR_FENCE), NULL, 10) == token;
    return is_current ? evbus_event_ref(event) : view(token, event);
}

/* For an event that view_in_term() has returned. */
static bool begin_in_term(struct evb_call *call)
{
    evbus_sub *sub = call->sub;
    struct evb_leader *leader = evb_leader_of(sub);
    uint64_t key = evb_seen_key(call->event);
    const struct evb_lease *lease = atomic_load(&leader->lease);
    int64_t token = atomic_load(&lease->fence); /* read before the term, so not of a later one */
    if (term_of(call->event) != atomic_load(&leader->term) || atomic_load(&leader->torn))
        return not_leading(sub);
    call->view = with_token(token, call->event);
    if (!call->view || !evb_lease_live(lease)) {
        tear(sub);
        return not_leading(sub);
    }
    if (!evb_hand_over_admits(sub, call->event) || !evb_progress_begin(leader->progress, key))
        return false;
    if (comes_first(leader, call->event))
        return true;
    sub->extra->handled(sub, key, NULL);
    return false;
}

static bool may_begin(const struct evb_leader *leader, const struct evb_lease *lease)
{
    return evb_lease_live(lease) || (leader->away_last && atomic_load(&lease->last_holder));
}

static void warn_of_polls(struct evb_leader *leader, const struct evb_lease *lease)
{
    int64_t age_ms = evb_clock_mono_ms() - leader->member.sub->created_ms;
    if (!evb_bus_is_ready(bus_of(leader)) &&
        age_ms >= evb_config_number(bus_of(leader)->config, EVB_CFG_REDIS_CONNECT_TIMEOUT) &&
        atomic_exchange(&leader->warns_of_start, false))
        evb_log(&bus_of(leader)->log, EVBUS_LOG_WARNING,
                "%s: leader %s does not poll until Redis is reachable, because it started during "
                "the outage and another process may lead",
                leader->member.sub->entry->pattern, lease->name);
    if (atomic_load(&lease->last_holder) && atomic_exchange(&leader->warns_of_polls, false))
        evb_log(&bus_of(leader)->log, EVBUS_LOG_WARNING,
                "%s: leader %s has stopped polling, because Redis is unreachable and the lease has "
                "expired: set away=last to keep polling, or away=none to silence this warning",
                leader->member.sub->entry->pattern, lease->name);
}

/* One without a place in the history: it is handled by who leads when it comes, or by nobody. */
static bool begin_now(struct evb_call *call)
{
    evbus_sub *sub = call->sub;
    struct evb_leader *leader = evb_leader_of(sub);
    const struct evb_lease *lease = atomic_load(&leader->lease);
    if (!lease || !may_begin(leader, lease)) {
        if (lease && evb_poll_is(call->event))
            warn_of_polls(leader, lease);
        return not_leading(sub);
    }
    if (!evb_poll_is(call->event) && evb_bus_is_ready(bus_of(leader)))
        atomic_store(&leader->has_unstored, true);
    call->view = view(atomic_load(&lease->fence), call->event);
    if (!call->view) {
        evb_drop_local(sub->metrics, EVB_DROP_NO_MEMORY, NULL, 1);
        return false;
    }
    return may_begin(leader, lease) ? comes_first(leader, call->event) : not_leading(sub);
}

static bool begin_call(struct evb_call *call)
{
    return term_of(call->event) ? begin_in_term(call) : begin_now(call);
}

/* A returned event waits in the backlog again. If its term has ended, it is read from the history.
 * The term is read last: one that ends later recalls the event. */
static void take_back(struct evb_call *call)
{
    evbus_sub *sub = call->sub;
    struct evb_leader *leader = evb_leader_of(sub);
    if (may_come_twice(leader, call->event)) {
        char name[EVB_SEEN_NAME];
        size_t length = evb_seen_name(evbus_event_id(call->event), call->event->type.ptr, name);
        pthread_mutex_lock(&leader->own_lock);
        evb_seen_forget_id(&leader->own, name, length);
        pthread_mutex_unlock(&leader->own_lock);
    }
    if (!term_of(call->event))
        return;
    evb_progress_return(leader->progress, evb_seen_key(call->event));
    call->redelivered = term_of(call->event) != atomic_load(&leader->term);
    if (call->redelivered && atomic_load(&sub->state) == EVB_SUB_LIVE && !evb_sub_is_spent(sub))
        tear(sub);
}

static void end_call(struct evb_call *call, const struct evb_result *result)
{
    evb_shortage_excuses(evb_event_input(call->event), result);
    if (result->answer == EVB_ANSWER_NOT_CALLED)
        take_back(call);
    else if (term_of(call->event))
        call->sub->extra->handled(call->sub, evb_seen_key(call->event),
                                  evb_event_input(call->event));
}

static const struct evb_stage stage = {begin_call, end_call};

/* The handler's view of a positioned event, with the fencing token and term. NULL: no memory. */
static evbus_event *view_in_term(evbus_sub *sub, evbus_event *event)
{
    struct evb_leader *leader = evb_leader_of(sub);
    const struct evb_lease *lease = atomic_load(&leader->lease);
    evbus_event *own = view(atomic_load(&lease->fence), event);
    if (!own || !evb_input_attach(own, sub)) {
        evbus_event_unref(own);
        return NULL;
    }
    own->input->term = atomic_load(&leader->term);
    return own;
}

/* ---- turns ---- */

static void enter(struct evb_leader *leader, enum role role)
{
    evbus_sub *sub = leader->member.sub;
    const struct evb_lease *lease = atomic_load(&leader->lease);
    bool leads = role == ROLE_BEGINS || role == ROLE_LEADS;
    if (role != ROLE_OPEN)
        atomic_store(&leader->warns_of_start, false);
    atomic_store(&sub->extra->leading, leads ? atomic_load(&lease->fence) : 0);
    evb_decision_set(sub, &leader->decision,
                     role == ROLE_REFUSED  ? EVBUS_EDENIED
                     : role <= ROLE_BEGINS ? EVB_DECISION_OPEN
                                           : EVB_DECISION_GOOD,
                     role == ROLE_REFUSED ? lease->why : NULL);
}

static void take_own(struct evb_leader *leader, bool on)
{
    evbus_sub *sub = leader->member.sub;
    if (on)
        atomic_fetch_or(&sub->scope, EVB_FROM_KEPT);
    else if (sub->by_position)
        atomic_fetch_and(&sub->scope, ~EVB_FROM_KEPT);
}

/* This process's events come at once now, and by their position later. */
static void go_on_alone(struct evb_leader *leader)
{
    struct evbus *bus = bus_of(leader);
    size_t window = (size_t)evb_config_number(bus->config, EVB_CFG_OUTBOX_EVENTS);
    if (leader->away_last)
        evb_poll_go_on_alone(leader->member.sub);
    if (!leader->away_last || !leader->member.sub->by_position)
        return;
    if (!atomic_load(&leader->remembers)) {
        window = window < OWN_MOST ? window : OWN_MOST;
        evb_seen_init(&leader->own, window, INT64_MAX);
        if (!evb_seen_reserve(&leader->own)) {
            evb_log(&bus->log, EVBUS_LOG_ERROR, "%s: away=last: out of memory",
                    leader->member.sub->entry->pattern);
            return;
        }
        atomic_store(&leader->remembers, true);
    }
    take_own(leader, true);
}

/* An event that waits for a retry is offered now, and refused without the lease. */
static void end_backoffs(const struct evb_leader *leader)
{
    if (leader->member.sub->extra->retrier)
        evb_retrier_interrupt(leader->member.sub->extra->retrier);
}

/* What is left over from the term is handled no more. */
static void end_term(struct evb_leader *leader)
{
    atomic_fetch_add(&leader->term, 1);
    atomic_store(&leader->torn, false);
    end_backoffs(leader);
    if (!leader->progress)
        return;
    evb_progress_pause(leader->progress);
    evb_progress_recall(leader->progress);
}

static bool reads(const struct evb_leader *leader)
{
    return leader->progress && evb_redis_has_history(&leader->part->redis);
}

/* Copies the saved checkpoint to the history, which may be in another slot. */
static void save_hold(struct evb_leader *leader, struct evb_position at)
{
    const struct evb_lease_member *member = &leader->member;
    char position[EVB_POSITION_TEXT];
    int64_t now_ms = evb_clock_mono_ms();
    if (now_ms < leader->next_hold_ms || !evb_partition_is_ready(leader->part) || !reads(leader))
        return;

    struct evb_buf name = {0};
    evb_buf_printf(&name, "leader %s\n%s", atomic_load(&leader->lease)->name,
                   member->sub->entry->pattern);
    if (member->number > 1)
        evb_buf_printf(&name, " %d", member->number);
    evb_position_write(at, position);
    struct evb_checkpoint_hold hold = {.name = name.data, .position = position};
    if (!name.failed && evb_hold_save(&leader->part->redis, &hold, evb_redis_ignore, NULL))
        leader->next_hold_ms = now_ms + HOLD_EVERY_MS;
    evb_buf_fini(&name);
}

/* `text`: the checkpoint in Redis, as "position epoch"; NULL: Redis was not asked. */
static void lead(struct evb_leader *leader, const char *text)
{
    const char *space = text ? strchr(text, ' ') : NULL;
    struct evb_checkpoint saved = {.epoch = space ? space + 1 : ""};
    bool known = space && evb_position_read(text, (size_t)(space - text), &saved.at);
    if (atomic_load(&leader->torn))
        end_term(leader);
    if (text)
        leader->placed = known || !reads(leader);
    if (known)
        save_hold(leader, saved.at);
    take_own(leader, false);
    enter(leader, leader->placed ? ROLE_LEADS : ROLE_BEGINS);
    if (!leader->progress)
        return;
    bool paused = leader->progress->state == EVB_PROGRESS_PAUSED;
    if (text && !known)
        evb_replay_note_no_checkpoint(leader->member.sub, text, false);
    if (paused && known)
        evb_successor_inherit(leader->member.sub, saved.at);
    evb_progress_resume(leader->progress, known ? &saved : NULL);
    if (paused || (!leader->placed && evb_progress_has_checkpoint(leader->progress)))
        evb_bus_progress(bus_of(leader));
}

/* With sharding, the lease can be won before the master of the types says if it has a history. */
static void offer_poll(struct evb_leader *leader)
{
    int64_t since_us = 0;
    if (!leader->progress || evb_partition_is_ready(leader->part)) {
        since_us = leader->takeover_us;
        leader->takeover_us = 0;
    }
    evb_poll_leads(leader->member.sub, since_us && !reads(leader), since_us);
}

static void turn(struct evb_lease_member *member, enum evb_lease_turn turn)
{
    struct evb_leader *leader = leader_of(member);
    const struct evb_lease *lease = atomic_load(&leader->lease);
    switch (turn) {
    case EVB_TURN_GAINING:
        end_term(leader);
        break;
    case EVB_TURN_GAINED:
        lead(leader, member->placed);
        leader->takeover_us = lease->before_us ? lease->before_us : evb_clock_us();
        offer_poll(leader);
        break;
    case EVB_TURN_GOES_ON:
        lead(leader, member->placed);
        offer_poll(leader);
        break;
    case EVB_TURN_FOLLOWS:
    case EVB_TURN_REFUSED:
        end_term(leader);
        take_own(leader, false);
        evb_poll_follows(member->sub);
        enter(leader, turn == EVB_TURN_FOLLOWS ? ROLE_FOLLOWS : ROLE_REFUSED);
        break;
    case EVB_TURN_AWAY:
        if (leader->progress)
            evb_progress_pause(leader->progress);
        if (atomic_load(&lease->last_holder))
            go_on_alone(leader);
        if (!evb_lease_live(lease))
            enter(leader, ROLE_OPEN);
        break;
    case EVB_TURN_ENDED:
        if (!may_begin(leader, lease) || leader->progress)
            end_backoffs(leader);
        if (atomic_load(&lease->last_holder)) /* there may have been no memory when it was left */
            go_on_alone(leader);
        enter(leader, ROLE_OPEN);
        break;
    }
}

/* ---- places ---- */

static bool place(struct evb_lease_member *member, char *out, size_t room)
{
    struct evb_leader *leader = leader_of(member);
    struct evb_position handled;
    char text[EVB_POSITION_TEXT];
    if (!leader->progress || !evb_progress_checkpoint(leader->progress, &handled))
        return false;
    evb_careful_await_reply(member->sub); /* with sharding, the history can be on another master */
    if (evb_sub_is_settled(member->sub) || atomic_load(&leader->lease)->closing)
        evb_successor_save(member->sub, handled);
    evb_position_write(handled, text);
    snprintf(out, room, "%s %s", text, evb_redis_stream(&leader->part->redis)->facts.epoch);
    return true;
}

static void look_at(struct evb_leader *leader)
{
    struct evb_lease *lease = atomic_load(&leader->lease);
    if (!leader->member.leads || lease->state != EVB_LEASE_LEADS || !evb_lease_live(lease))
        return;
    if (atomic_load(&leader->torn)) { /* the lease had expired, and has been renewed */
        lead(leader, NULL);
        evb_poll_leads(leader->member.sub, false, 0);
    }
    /* The first checkpoint is saved at once: a successor resumes there even if nothing came. */
    if (!leader->placed && evb_progress_has_checkpoint(leader->progress))
        evb_lease_save(lease);
}

/* Those that were cut off in their term begin again. */
static void look(struct evbus *bus)
{
    evb_lease_look(bus);
    EVB_LIST_EACH(evb_leases_of(bus), lease)
        EVB_LIST_EACH(&evb_container(lease, struct evb_lease, node)->members, node)
            look_at(leader_of(evb_container(node, struct evb_lease_member, node)));
}

/* A takeover poll that has waited for this master follows the next renewal. */
static void on_link_up(struct evb_partition *part, int64_t away_us)
{
    evb_lease_ready(part, away_us);
    EVB_LIST_EACH(evb_leases_of(part->bus), lease_node) {
        struct evb_lease *lease = evb_container(lease_node, struct evb_lease, node);
        EVB_LIST_EACH(&lease->members, node) {
            struct evb_leader *leader =
                leader_of(evb_container(node, struct evb_lease_member, node));
            if (leader->member.leads && leader->takeover_us && leader->part == part)
                evb_lease_save(lease);
        }
    }
}

/* ---- beginning and end ---- */

/* `progress` NULL: it does not read the history. */
static int plan(evbus_sub *sub, struct evb_partition *part, const char *name, bool away_last,
                struct evb_progress *progress)
{
    struct evb_leader *leader = evb_calloc(1, sizeof *leader);
    if (!leader)
        return evb_fail_memory();
    pthread_mutex_init(&leader->own_lock, NULL);
    atomic_init(&leader->term, 1);
    atomic_init(&leader->warns_of_start, true);
    evb_list_init(&leader->member.node);
    leader->part = part;
    leader->member.sub = sub;
    leader->member.turn = turn;
    leader->member.place = place;
    leader->progress = progress;
    leader->away_last = away_last;
    leader->candidate = evb_lease_new(sub->keeper, name);
    sub->extra->part[EVB_PART_leader] = leader;
    if (!leader->candidate)
        return evb_fail_memory(); /* the subscription frees it */
    return evb_sub_add_stage(sub, &stage);
}

static const char *field(const evbus_sub *sub, const char *kind, struct evb_buf *name,
                         struct evb_partition **part)
{
    struct evb_leader *leader = evb_leader_of(sub);
    const struct evb_lease *lease = atomic_load(&leader->lease);
    evb_buf_printf(name, "%s:%s", kind, sub->entry->pattern);
    if (leader->member.number > 1)
        evb_buf_printf(name, " %d", leader->member.number);
    if (!lease)
        return NULL;
    *part = lease->part;
    return lease->key;
}

static const struct evb_replay_holder holder = {
    .view = view_in_term, .field = field, .history_optional = true};

static int attach(evbus_sub *sub, const struct evb_sub_options *options, const char *pattern)
{
    const struct evbus *bus = sub->keeper;
    struct evb_moment from;
    int rc = options->leader ? evb_replay_read_from(sub, options, &from) : 0;
    if (rc != 0 || !options->leader)
        return rc;
    struct evb_partition *part = evb_partition_of_pattern(bus->partition, pattern, strlen(pattern));
    struct evb_progress *progress = NULL;
    if (bus->keeps_history && options->scope != EVB_SCOPE_LOCAL &&
        !(progress = evb_replay_attach_paused(sub, options, part, &from, &holder)))
        return evbus_last_code();
    rc = plan(sub, part, options->leader, options->away == EVB_AWAY_LAST, progress);
    if (rc == 0)
        atomic_store(&evb_leader_of(sub)->warns_of_polls, options->poll && options->away < 0);
    return rc;
}

static void detach(evbus_sub *sub)
{
    struct evb_leader *leader = evb_leader_of(sub);
    if (!leader)
        return;
    if (atomic_load(&leader->remembers))
        evb_seen_fini(&leader->own);
    pthread_mutex_destroy(&leader->own_lock);
    evb_lease_unref(atomic_load(&leader->lease));
    evb_lease_unref(leader->candidate);
    evb_free(leader);
}

static void begin_job(struct evb_job *job)
{
    struct evb_leader *leader = evb_container(job, struct evb_leader, job);
    struct evbus *bus = bus_of(leader);
    evbus_sub *sub = leader->member.sub;
    if (atomic_load(&sub->state) == EVB_SUB_LIVE && atomic_load(&bus->state) != EVB_BUS_CLOSED) {
        if (leader->progress)
            evb_redis_read_time(&leader->part->redis); /* for the start position: see start.h */
        struct evb_lease *lease = evb_lease_join(leader->candidate, &leader->member);
        leader->candidate = NULL;
        atomic_store(&leader->lease, lease);
        evb_lease_joined(lease, &leader->member);
    }
    evb_sub_unref(sub); /* the job's */
}

static void start(evbus_sub *sub)
{
    evb_lease_check_listener(sub);
    if (!evb_leader_of(sub))
        return;
    evb_leader_of(sub)->job.run = begin_job;
    evb_sub_ref(sub);
    if (!evb_bus_post(sub->keeper, &evb_leader_of(sub)->job))
        evb_sub_unref(sub);
}

/* Other handlers may still publish events that are not stored, which no successor could read. */
static bool needs_lease(struct evb_lease *lease)
{
    EVB_LIST_EACH(&lease->members, node) {
        struct evb_leader *leader = leader_of(evb_container(node, struct evb_lease_member, node));
        if (!reads(leader) || atomic_load(&leader->has_unstored) ||
            !evb_hand_over_is_finished(leader->member.sub))
            return true;
    }
    return false;
}

static void hand_over(struct evbus *bus)
{
    EVB_LIST_EACH(evb_leases_of(bus), node) {
        struct evb_lease *lease = evb_container(node, struct evb_lease, node);
        if (!evb_lease_is_ready(lease) || (lease->holds && needs_lease(lease)))
            lease->flush = 0;
        else if (evb_bus_close_flush(bus, &lease->flush))
            evb_lease_release(lease);
    }
}

static int wait_ready(evbus_sub *sub, int timeout_ms)
{
    struct evb_leader *leader = evb_leader_of(sub);
    return leader ? evb_decision_wait(sub, &leader->decision, "leader", timeout_ms) : 0;
}

static int fault(evbus_sub *sub, char why[EVB_REASON_TEXT])
{
    struct evb_leader *leader = evb_leader_of(sub);
    return leader ? evb_decision_fault(sub, &leader->decision, "leader", why) : 0;
}

static int open_leases(struct evbus *bus)
{
    evb_list_init(evb_leases_of(bus));
    return 0;
}

static int64_t gauge_leading(const struct evbus *bus)
{
    int64_t leads = 0;
    struct evb_walk walk = evb_registry_walk(&bus->registry);
    while (evb_walk_next(&walk))
        leads += evbus_sub_stat(walk.sub, "leading") > 0;
    return leads;
}

static const struct evb_gauge gauges[] = {{"leading", gauge_leading}, {NULL, NULL}};

/* {"is_leader":true,"of":["coordinator"]} */
static void health(const struct evbus *bus, struct evb_buf *out)
{
    struct evb_buf of = {0};
    struct evb_walk walk = evb_registry_walk(&bus->registry);
    evb_json_begin(&of, NULL, '[');
    while (evb_walk_next(&walk)) {
        const struct evb_leader *leader = evb_leader_of(walk.sub);
        const struct evb_lease *lease = leader ? atomic_load(&leader->lease) : NULL;
        if (lease && evbus_sub_stat(walk.sub, "leading") > 0)
            evb_json_text(&of, NULL, lease->name);
    }
    evb_buf_char(&of, ']');
    out->failed = out->failed || of.failed || walk.failed;
    evb_json_begin(out, NULL, '{');
    evb_json_bool(out, "is_leader", of.length > sizeof "[]" - 1);
    evb_json_raw(out, "of", of.failed ? "" : of.data);
    evb_buf_char(out, '}');
    evb_buf_fini(&of);
}

const struct evb_feature evb_feature_leader = {.name = "leader",
                                               .health = health,
                                               .gauges = gauges,
                                               .state = sizeof(struct evb_leases),
                                               .open = open_leases,
                                               .link_up = on_link_up,
                                               .link_down = evb_lease_lost,
                                               .progress = look,
                                               .inbox = evb_lease_inbox,
                                               .close = evb_lease_close,
                                               .hand_over = hand_over,
                                               .attach = attach,
                                               .start = start,
                                               .wait = wait_ready,
                                               .fault = fault,
                                               .detach = detach};
