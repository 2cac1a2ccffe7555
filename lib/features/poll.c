/* poll.c - calls without an event, and when they are due. Loop only, but for planning. */
#include "features/poll.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/json_write.h"
#include "base/minmax.h"
#include "bus/deliver.h"
#include "base/timer.h"
#include "local/call.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { BUSY_MS = 20 }; /* what may not be left out waits so long for a busy handler */

enum due_state { /* of a leader's interval poll that is due, and has not been called */
                 DUE_NONE,
                 DUE_UNSAVED,
                 DUE_SAVING, /* a renewal with its time has been sent */
                 DUE_SAVED
};

struct evb_poll {
    /* fixed after init */
    struct evb_job job;         /* begins it */
    evbus_sub *sub;             /* borrowed: it owns this */
    struct evb_partition *part; /* borrowed: of its types; NULL: they lie in several */
    int64_t interval_ms;
    bool always;
    bool is_shared; /* the schedule belongs to a leader's name */

    /* any thread */
    _Atomic int64_t covered_us; /* Unix time of the name's last successful poll; 0: never led */

    /* loop only */
    struct evb_node node; /* among the bus's, which holds a reference to the subscription then */
    struct evb_timer timer;
    bool away;
    bool returned;     /* a leader's: since then it has not led */
    int64_t away_us;   /* Unix time: since when Redis was away then */
    int64_t polled_us; /* Unix time of the last call, or of the beginning */
    const char *owed;  /* why it is to be called as soon as it is idle; NULL: it is not */
    int64_t owed_us;
    int64_t begun_us; /* Unix time when the current interval began */
    int64_t next_ms;  /* monotonic: when it ends */

    /* loop only; if is_shared */
    bool leads;
    bool is_alone;   /* see evb_poll_go_on_alone() */
    bool is_unsaved; /* Redis has no times for it */
    enum due_state due;
    bool is_overdue;         /* the due poll was so at the election, and waits for a busy handler */
    int64_t begun_before_us; /* begun_us before that poll became due */
};

static struct evbus *bus_of(const struct evb_poll *poll)
{
    return poll->sub->keeper;
}

static struct evb_poll *poll_of(const evbus_sub *sub) /* NULL: none */
{
    return sub->extra->part[EVB_PART_poll];
}

/* Those that have begun. */
static struct evb_node *polls_of(const struct evbus *bus)
{
    return bus->part[EVB_PART_poll];
}

bool evb_poll_is(const evbus_event *event)
{
    const struct evb_text *type = &event->type;
    return type->length == sizeof EVB_TYPE_POLL - 1 &&
           memcmp(type->ptr, EVB_TYPE_POLL, sizeof EVB_TYPE_POLL - 1) == 0;
}

static bool begin_call(struct evb_call *call)
{
    call->is_poll = evb_poll_is(call->event);
    return true;
}

/* The `since` of "away" is the start of the outage, which leaves out the time before. */
static bool reaches_last_poll(const char *reason)
{
    return reason && strcmp(reason, "away") != 0;
}

static void end_call(struct evb_call *call, const struct evb_result *result)
{
    struct evb_poll *poll = poll_of(call->sub);
    if (!call->is_poll || result->answer != EVB_ANSWER_HANDLED)
        return;
    if (atomic_load(&poll->covered_us) &&
        reaches_last_poll(evbus_event_field(call->event, "reason")))
        atomic_store(&poll->covered_us, evbus_event_time_us(call->event));
    atomic_fetch_add_explicit(&call->sub->extra->polled, 1, memory_order_relaxed);
    evb_count(call->sub->metrics, EVB_COUNT_polls, 1);
}

static const struct evb_stage stage = {begin_call, end_call};

/* ---- calling ---- */

static evbus_event *make_event(const struct evbus *bus, const char *reason, int64_t since_us)
{
    struct evb_buf json = {0};
    char since[EVB_TIME_TEXT];
    evb_time_write(since_us, since);
    evb_json_begin(&json, NULL, '{');
    evb_json_text(&json, "reason", reason);
    evb_json_text(&json, "since", since);
    evb_buf_char(&json, '}');
    return evb_system_event(bus, EVB_TYPE_POLL, &json);
}

/* False: an earlier call runs or waits, or there is no memory. */
static bool call(struct evb_poll *poll, const char *reason, int64_t since_us)
{
    int64_t covered_us = atomic_load(&poll->covered_us);
    if (covered_us && reaches_last_poll(reason))
        since_us = strcmp(reason, "back") == 0 ? evb_min(since_us, covered_us) : covered_us;
    evbus_event *event = make_event(bus_of(poll), reason, since_us);
    if (!event || !evb_sub_put(poll->sub, event, EVB_FROM_LOCAL | EVB_WHEN_IDLE))
        return false;
    poll->polled_us = evb_clock_us();
    return true;
}

static void arm(struct evb_poll *poll)
{
    evb_timer_stop(&poll->timer);
    if (poll->owed || poll->due == DUE_SAVED)
        evb_timer_within(&poll->timer, BUSY_MS);
    else if (poll->interval_ms && (poll->always || poll->away))
        evb_timer_within(&poll->timer, poll->next_ms - evb_clock_mono_ms());
}

/* A new interval begins now. */
static void plan_next(struct evb_poll *poll)
{
    poll->begun_us = evb_clock_us();
    poll->next_ms = evb_clock_mono_ms() + poll->interval_ms;
    arm(poll);
}

/* A takeover leaves the schedule of a leader's name as it is, or frequent deploys would prevent
 * interval polls. But an owed poll replaces one that is due, which would cover the same time. */
static void pay(struct evb_poll *poll)
{
    bool keeps_schedule = true;
    if (poll->owed && call(poll, poll->owed, poll->owed_us)) {
        keeps_schedule =
            poll->leads && poll->due == DUE_NONE && strcmp(poll->owed, "takeover") == 0;
        poll->is_unsaved = poll->is_unsaved || poll->due != DUE_NONE;
        poll->owed = NULL;
    } else if (!poll->owed && poll->due == DUE_SAVED) {
        keeps_schedule = !call(poll, "interval", poll->polled_us) && poll->is_overdue;
    }
    if (keeps_schedule) {
        arm(poll);
    } else {
        poll->due = DUE_NONE;
        plan_next(poll);
    }
}

/* The poll follows the next renewal, which saves its time, so that no successor repeats it. */
static void call_after_saving(struct evb_poll *poll, bool is_overdue)
{
    if (poll->due == DUE_NONE)
        poll->begun_before_us = poll->begun_us;
    poll->due = DUE_UNSAVED;
    poll->is_overdue = is_overdue;
    plan_next(poll);
    evb_bus_progress(bus_of(poll));
}

/* An interval up to lease.ttl is about over before a successor could repeat the poll. */
static void end_interval(struct evb_poll *poll)
{
    int64_t lease_ms = evb_config_number(bus_of(poll)->config, EVB_CFG_LEASE_TTL);
    if (poll->leads && !poll->is_alone && poll->interval_ms > lease_ms) {
        call_after_saving(poll, false);
        return;
    }
    if (poll->is_shared && !poll->leads) /* a queued poll could be handled after an election */
        evb_count(poll->sub->metrics, EVB_COUNT_not_leading, 1);
    else if (call(poll, "interval", poll->polled_us))
        poll->due = DUE_NONE;
    plan_next(poll);
}

static void owe(struct evb_poll *poll, const char *reason, int64_t since_us)
{
    poll->owed = reason;
    poll->owed_us = since_us;
    pay(poll);
}

static void let_go(struct evb_poll *poll)
{
    evb_timer_stop(&poll->timer);
    evb_list_remove(&poll->node);
    evb_sub_unref(poll->sub);
}

static bool is_over(const struct evb_poll *poll)
{
    return atomic_load(&poll->sub->state) != EVB_SUB_LIVE || evb_bus_is_draining(bus_of(poll));
}

static bool is_about(const struct evb_poll *poll, const struct evb_partition *part)
{
    return !poll->part || poll->part == part;
}

static bool is_ready(const struct evb_poll *poll)
{
    return poll->part ? evb_partition_is_ready(poll->part) : evb_bus_is_ready(bus_of(poll));
}

/* Unix time. */
static int64_t away_since(const struct evb_poll *poll)
{
    int64_t since_us = INT64_MAX;
    EVB_PARTITIONS(bus_of(poll), part)
        if (is_about(poll, part) && part->gap_from_us && part->gap_from_us < since_us)
            since_us = part->gap_from_us;
    return since_us < INT64_MAX ? since_us : bus_of(poll)->opened_us;
}

/* One that finds the handler busy is left out. */
static void on_timer(void *user)
{
    struct evb_poll *poll = user;
    if (is_over(poll)) {
        let_go(poll);
    } else if (poll->owed || poll->due == DUE_SAVED) {
        pay(poll);
    } else if (poll->away) {
        call(poll, "away", away_since(poll));
        plan_next(poll);
    } else {
        end_interval(poll);
    }
}

/* ---- what happens to the link and to the lead ---- */

static void on_link_down(struct evb_partition *part)
{
    EVB_LIST_EACH(polls_of(part->bus), node) {
        struct evb_poll *poll = evb_container(node, struct evb_poll, node);
        if (!poll->away && is_about(poll, part)) {
            poll->away = true;
            plan_next(poll);
        }
    }
}

/* A first connection that comes at once is no return. With sharding, it can follow the election,
 * and must keep the inherited schedule. */
static void come_back(struct evb_poll *poll, int64_t away_us)
{
    bool owes = poll->away && poll->interval_ms && away_us;
    poll->away = false;
    if (owes)
        poll->away_us = away_us;
    if (owes && !poll->sub->extra->part[EVB_PART_leader])
        owe(poll, "back", poll->away_us);
    else if (!owes && poll->leads)
        arm(poll);
    else
        plan_next(poll);
    poll->returned = poll->returned || (owes && poll->sub->extra->part[EVB_PART_leader]);
}

static void on_link_up(struct evb_partition *part, int64_t away_us)
{
    EVB_LIST_EACH(polls_of(part->bus), node) {
        struct evb_poll *poll = evb_container(node, struct evb_poll, node);
        if (is_about(poll, part) && is_ready(poll))
            come_back(poll, away_us);
    }
}

void evb_poll_leads(evbus_sub *sub, bool anew, int64_t since_us)
{
    struct evb_poll *poll = poll_of(sub);
    bool returned = poll->returned;
    poll->returned = false;
    if (evb_list_empty(&poll->node))
        return; /* it has not begun, or is over */
    if (returned)
        owe(poll, "back", poll->away_us);
    else if (anew)
        owe(poll, "takeover", since_us);
}

void evb_poll_follows(evbus_sub *sub)
{
    struct evb_poll *poll = poll_of(sub);
    poll->returned = poll->leads = false;
    if (poll->due == DUE_NONE || evb_list_empty(&poll->node))
        return;
    poll->due = DUE_NONE;
    arm(poll);
}

/* ---- the schedule of a leader's name ---- */

void evb_poll_inherit(evbus_sub *sub, const char *times, int64_t before_us)
{
    struct evb_poll *poll = poll_of(sub);
    if (!poll->is_shared || evb_list_empty(&poll->node))
        return;
    int64_t now_us = evb_clock_us(), interval_us = poll->interval_ms * 1000;
    char *rest;
    int64_t begun_us = strtoll(times, &rest, 10), covered_us = strtoll(rest, NULL, 10);
    poll->is_unsaved = begun_us <= 0 || covered_us <= 0;
    if (poll->is_unsaved) { /* an older leader has polled at some time in its last interval */
        begun_us = poll->begun_us;
        covered_us = before_us ? evb_min(begun_us, before_us - interval_us) : poll->polled_us;
    }
    poll->leads = true;
    poll->is_alone = false;
    poll->due = DUE_NONE;
    poll->begun_us = evb_min(begun_us, now_us); /* the writer's clock may be ahead */
    atomic_store(&poll->covered_us, evb_max(1, evb_min(covered_us, now_us)));

    int64_t left_ms = poll->interval_ms - (now_us - poll->begun_us) / 1000;
    poll->next_ms = evb_clock_mono_ms() + left_ms;
    if (left_ms > 0)
        arm(poll);
    else
        call_after_saving(poll, true);
}

bool evb_poll_is_unsaved(const evbus_sub *sub)
{
    const struct evb_poll *poll = poll_of(sub);
    return poll->leads && (poll->is_unsaved || poll->due == DUE_UNSAVED);
}

/* A subscription that ends before it has called a due poll leaves that to its successor. */
bool evb_poll_write_times(evbus_sub *sub, char out[EVB_POLL_TIMES_ROOM])
{
    struct evb_poll *poll = poll_of(sub);
    if (!poll->leads)
        return false;
    bool leaves_poll = poll->due != DUE_NONE && is_over(poll);
    snprintf(out, EVB_POLL_TIMES_ROOM, "%" PRId64 " %" PRId64,
             leaves_poll ? poll->begun_before_us : poll->begun_us, atomic_load(&poll->covered_us));
    poll->is_unsaved = false;
    if (poll->due == DUE_UNSAVED)
        poll->due = DUE_SAVING;
    return true;
}

static void release_due_poll(struct evb_poll *poll)
{
    if (is_over(poll) || evb_list_empty(&poll->node))
        return;
    poll->due = DUE_SAVED;
    pay(poll);
}

void evb_poll_renewed(evbus_sub *sub)
{
    struct evb_poll *poll = poll_of(sub);
    poll->is_alone = false;
    if (poll->due == DUE_SAVING)
        release_due_poll(poll);
}

void evb_poll_go_on_alone(evbus_sub *sub)
{
    struct evb_poll *poll = poll_of(sub);
    poll->is_alone = true;
    if (poll->due != DUE_NONE)
        release_due_poll(poll);
}

/* Those that have ended are let go. */
static void look(struct evbus *bus)
{
    EVB_LIST_EACH(polls_of(bus), node) {
        struct evb_poll *poll = evb_container(node, struct evb_poll, node);
        if (is_over(poll))
            let_go(poll);
    }
}

/* ---- beginning and end ---- */

/* Those with leader= may be polled at a takeover. */
static int attach(evbus_sub *sub, const struct evb_sub_options *options, const char *pattern)
{
    if (!options->poll_ms && !options->leader)
        return 0;
    struct evbus *bus = sub->keeper;
    struct evb_poll *poll = evb_calloc(1, sizeof *poll);
    if (!poll)
        return evb_fail_memory();
    evb_list_init(&poll->node);
    poll->sub = sub;
    poll->part = evb_partition_of_pattern(bus->partition, pattern, strlen(pattern));
    poll->interval_ms = options->poll_ms;
    poll->always = options->when == EVB_POLL_ALWAYS;
    poll->is_shared = poll->always && options->poll_ms && options->leader;
    sub->extra->part[EVB_PART_poll] = poll;
    int rc = evb_timer_init(&poll->timer, &bus->loop, on_timer, poll);
    return rc != 0 ? rc : evb_sub_add_stage(sub, &stage);
}

static void detach(evbus_sub *sub)
{
    if (poll_of(sub))
        evb_timer_fini(&poll_of(sub)->timer);
    evb_free(poll_of(sub));
}

static void begin_job(struct evb_job *job)
{
    struct evb_poll *poll = evb_container(job, struct evb_poll, job);
    struct evbus *bus = bus_of(poll);
    if (is_over(poll)) {
        evb_sub_unref(poll->sub); /* the job's */
        return;
    }
    evb_list_push(polls_of(bus), &poll->node);
    poll->polled_us = evb_clock_us();
    poll->away = !is_ready(poll);
    plan_next(poll);
}

static void start(evbus_sub *sub)
{
    if (!poll_of(sub))
        return;
    poll_of(sub)->job.run = begin_job;
    evb_sub_ref(sub);
    if (!evb_bus_post(sub->keeper, &poll_of(sub)->job))
        evb_sub_unref(sub);
}

static void on_ended(evbus_sub *sub)
{
    if (poll_of(sub))
        evb_bus_progress(sub->keeper);
}

static int open_polls(struct evbus *bus)
{
    evb_list_init(polls_of(bus));
    return 0;
}

static bool close_polls(struct evbus *bus, enum evb_close_phase phase)
{
    if (phase >= EVB_CLOSE_CALLS)
        EVB_LIST_EACH(polls_of(bus), node)
            let_go(evb_container(node, struct evb_poll, node));
    return true;
}

const struct evb_feature evb_feature_poll = {.state = sizeof(struct evb_node),
                                             .open = open_polls,
                                             .link_up = on_link_up,
                                             .link_down = on_link_down,
                                             .progress = look,
                                             .close = close_polls,
                                             .attach = attach,
                                             .start = start,
                                             .ended = on_ended,
                                             .detach = detach};
