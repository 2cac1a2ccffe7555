/* group_resent.c - see group_resent.h. */
#include "features/group/group_resent.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "features/group/group_finished.h"
#include "features/group/group_settle.h"
#include <stdlib.h>
#include <string.h>

enum {
    RECONNECT_MS = 3000,  /* how much later than this bus the other members may return */
    AGAIN_MS = 250,       /* between lookups while a bus has more to list */
    WAIT_MOST_MS = 18000, /* on a full Redis, its resending may depend on these jobs */
    POSTPONE_MS = 1000
};
enum { WAIT, START, FIRST_JOB }; /* the fields of a lookup */
enum { JOB, KEY, JOB_FIELDS };   /* those of each job */

struct held {
    struct evb_node node;
    struct evb_hold *hold; /* borrowed from the group's `hand`, which keeps the entry renewed */
    struct evb_group_entry entry;
    struct evb_reply envelope;
    struct evb_resent mark;
    uint64_t print; /* 0: it is not resent, and only waits for its turn */
    int64_t given_ms;
    bool is_asked; /* the pending lookup covers it */
    evb_take_fn *take;
    char text[];
};

static struct held *held_at(struct evb_node *node)
{
    return evb_container(node, struct held, node);
}

bool evb_resent_hold(struct evb_group *group, const struct evb_group_entry *entry,
                     const struct evb_group_hand *hand, const evbus_event *event, evb_take_fn *take)
{
    size_t length = entry->envelope->length;
    if (group->all->phase != EVB_GROUPS_RUNNING)
        return false;
    struct held *held = evb_alloc(sizeof *held + length + 1);
    struct evb_hold *hold = held ? evb_group_track(group, NULL, hand, 0, 0) : NULL;
    if (!hold) {
        evb_free(held);
        return false;
    }

    *held = (struct held){.hold = hold,
                          .entry = {.attempts = entry->attempts, .doubt = entry->doubt},
                          .envelope = *entry->envelope,
                          .given_ms = group->given_ms,
                          .take = take};
    held->entry.envelope = &held->envelope;
    held->envelope.text = memcpy(held->text, entry->envelope->text, length);
    held->text[length] = '\0';
    if (evb_event_is_resent(event)) {
        held->mark = evb_resent_of(event);
        held->print = evb_finished_print(group, event);
    }
    evb_list_push(&group->resent.held, &held->node);
    return true;
}

/* ---- the lookup ---- */

/* NULL: the hash has no such field. */
static const char *value_at(const struct evb_reply *reply, size_t index)
{
    bool exists = evb_reply_fits(reply, "[*.]") && index < reply->count &&
                  evb_reply_fits(reply->item[index], "$");
    return exists ? reply->item[index]->text : NULL;
}

/* The milliseconds from the lookup until this time; 0: there is none. */
static int64_t left_ms(const struct evb_group *group, const char *time)
{
    int64_t ms = time ? strtoll(time, NULL, 10) : 0;
    return ms > group->resent.asked_ms ? ms - group->resent.asked_ms : 0;
}

static bool may_wait(const struct evb_groups *all)
{
    return evb_clock_mono_ms() - all->up_ms < WAIT_MOST_MS;
}

/* Whether an older job with its key has run since. Skipping this one would leave the old state. */
static bool is_overtaken(const struct held *held, const char *oldest)
{
    return oldest && held->hold->entry.key[0] &&
           (!held->mark.first_ms || strtoll(oldest, NULL, 10) <= held->mark.first_ms);
}

static bool precedes_start(const struct held *held, const char *start)
{
    char *rest;
    int64_t start_ms = strtoll(start ? start : "", &rest, 10);
    return evb_resent_precedes(held->mark, start_ms, strtoll(rest, NULL, 10));
}

/* Skipping counts as progress, so that a distant member's prefetch grows. */
static void skip(struct evb_group *group, struct evb_hold *hold)
{
    evb_count(&group->all->bus->metrics, EVB_COUNT_duplicates, 1);
    evb_list_move(&group->acks, &hold->node);
    if (evb_list_empty(&group->members))
        return;
    struct evb_member *member = evb_member_at(group->members.next);
    evb_prefetch_finish(&member->window, 1);
    member->finished++;
}

static void deliver(struct evb_group *group, struct held *held)
{
    struct evb_group_hand hand = held->hold->entry;
    evb_list_remove(&held->hold->node);
    evb_hold_unref(held->hold);
    group->given_ms = held->given_ms;
    held->take(group, &held->entry, &hand);
}

/* False: a bus that is still resending may list the job. */
static bool decide(struct evb_group *group, struct held *held, const struct evb_reply *reply,
                   size_t index)
{
    const char *value = value_at(reply, index + JOB);
    bool is_finished = value && !strcmp(value, "0");
    bool is_needless = (is_finished && !is_overtaken(held, value_at(reply, index + KEY))) ||
                       precedes_start(held, value_at(reply, START));
    if (held->print && !is_finished && !is_needless && may_wait(group->all) &&
        left_ms(group, value_at(reply, WAIT)) > 0)
        return false;

    /* A time that is further ahead is from before the clock was set back. */
    int64_t running_ms = left_ms(group, value);
    evb_list_remove(&held->node);
    if (is_needless) {
        skip(group, held->hold);
    } else if (running_ms > 0 && running_ms <= 2 * group->all->reclaim_ms) {
        held->hold->due_ms = evb_clock_mono_ms() + POSTPONE_MS;
        evb_group_requeue_hold(group, held->hold, EVB_BACK_UNBEGUN_DELAYED);
    } else {
        deliver(group, held);
    }
    evb_free(held);
    return true;
}

static void on_looked_up(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    struct evb_group_resent *resent = &group->resent;
    resent->is_asking = false;
    if (!reply)
        return; /* evb_resent_return_all() follows */

    for (size_t i = FIRST_JOB; evb_resent_blocks_group(group); i += JOB_FIELDS) {
        struct held *held = held_at(resent->held.next);
        if (!held->is_asked)
            break;
        if (!decide(group, held, reply, i)) {
            resent->ask_at_ms = evb_clock_mono_ms() + AGAIN_MS;
            break;
        }
    }
    evb_group_send_soon(group->all);
}

static void look_up(struct evb_group *group)
{
    enum { FIELDS = FIRST_JOB + EVB_GROUP_BATCH * JOB_FIELDS };
    char texts[FIELDS][EVB_PRINT_TEXT];
    const char *words[2 + FIELDS + 1] = {"HMGET", group->all->wire.finished, EVB_FINISHED_WAIT};
    const char **fields = words + 2;
    size_t i = FIRST_JOB;
    fields[START] = evb_finished_field(group->resent.print, texts[START]);
    EVB_LIST_EACH(&group->resent.held, node) {
        struct held *held = held_at(node);
        held->is_asked = i < FIELDS;
        if (!held->is_asked)
            continue;
        fields[i + JOB] = evb_finished_field(held->print, texts[i + JOB]);
        fields[i + KEY] = evb_finished_key_field(group, held->hold->entry.key, texts[i + KEY]);
        i += JOB_FIELDS;
    }
    group->resent.asked_ms = evb_server_clock_now_ms(&evb_redis_recovery(group->all->redis)->clock);
    group->resent.is_asking = evb_group_command(group, words, on_looked_up);
}

/* This bus first lists its own jobs, and looks again meanwhile. */
void evb_resent_check(struct evb_group *group)
{
    struct evb_groups *all = group->all;
    if (!evb_resent_blocks_group(group) || group->resent.is_asking || !evb_group_is_ready(all) ||
        all->finished.state == EVB_FINISHED_ASKED ||
        (all->finished.state == EVB_FINISHED_DUE && may_wait(all)))
        return;
    int64_t at_ms = evb_max(all->members_back_ms, group->resent.ask_at_ms);
    if (evb_clock_mono_ms() < at_ms)
        evb_group_wake_at(all, at_ms);
    else
        look_up(group);
}

void evb_resent_return_all(struct evb_group *group)
{
    EVB_LIST_EACH(&group->resent.held, node) {
        struct held *held = held_at(node);
        evb_list_remove(node);
        evb_group_requeue_hold(group, held->hold, EVB_BACK_UNBEGUN);
        evb_free(held);
    }
}

/* A new process waits only as long as it has waited for its first connection, because a worker that
 * drains a group and ends would get nothing. */
void evb_resent_on_link_up(struct evb_groups *all)
{
    int64_t now_ms = evb_clock_mono_ms();
    int64_t wait_ms = all->down_ms ? RECONNECT_MS : evb_min(now_ms - all->up_ms, RECONNECT_MS);
    if (evb_redis_may_have_lost(all->redis))
        all->members_back_ms = now_ms + wait_ms;
}
