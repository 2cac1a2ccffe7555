/* group_hand.c - what a group's members have in hand: deliveries and their answers (any thread),
 * and what Redis is told of them (loop). */
#include "features/group/group_hand.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/fork.h"
#include "bus/deliver.h"
#include "bus/receive.h"
#include "event/codec.h"
#include "features/group/group.h"
#include "features/group/group_dead_letter.h"
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ---- a delivery and its answer: any thread ---- */

/* WAITING -> BEGUN -> ANSWERED, or TAKEN_BACK from either of the first two. */
enum { WAITING, BEGUN, ANSWERED, TAKEN_BACK };

static struct evb_hold *hold_of(struct evb_delivery *delivery)
{
    return evb_container(delivery, struct evb_hold, base);
}

static bool moves(struct evb_hold *hold, int from, int to)
{
    return atomic_compare_exchange_strong(&hold->state, &from, to);
}

static void drop_event(struct evb_hold *hold)
{
    evbus_event *event = hold->event;
    hold->event = NULL;
    evbus_event_unref(event);
}

static void run(struct evb_job *job)
{
    struct evb_hold *hold = evb_container(job, struct evb_hold, job);
    if (!evb_list_empty(&hold->node)) /* else the bus has ended meanwhile */
        hold->answered(hold);
    drop_event(hold);
    evb_hold_unref(hold); /* the job's */
}

/* False: the bus is closed. */
static bool post(struct evb_hold *hold, enum evb_answer answer, int64_t delay_ms,
                 evbus_event *event)
{
    hold->answer = answer;
    hold->delay_ms = delay_ms;
    hold->event = event && answer == EVB_ANSWER_FAILED ? evbus_event_ref(event) : NULL;
    hold->job.run = run;
    atomic_fetch_add(&hold->refs, 1);
    if (evb_bus_post(hold->bus, &hold->job))
        return true;
    drop_event(hold);
    evb_hold_unref(hold);
    return false;
}

/* Another member may have it: this process was frozen, or cut off. */
static bool has_lapsed(const struct evb_hold *hold)
{
    int64_t until_ms = atomic_load(&hold->until_ms);
    return until_ms != INT64_MAX && evb_clock_mono_ms() >= until_ms;
}

static bool begin(struct evb_delivery *delivery)
{
    return !has_lapsed(hold_of(delivery)) && moves(hold_of(delivery), WAITING, BEGUN);
}

static int answer_it(evbus_event *event, enum evb_answer answer, int64_t delay_ms)
{
    struct evb_hold *hold = hold_of(event->delivery);
    if (hold->bus->generation != evb_fork_generation())
        return evb_fail(EVBUS_EFORK, "the event was given to the parent process");
    if (atomic_load(&hold->bus->state) == EVB_BUS_CLOSED)
        return evb_fail(EVBUS_ECLOSED, "the bus is closed: another member gets the event");
    if (!moves(hold, BEGUN, ANSWERED) && !moves(hold, WAITING, ANSWERED))
        return evb_fail(EVBUS_ENOENT, atomic_load(&hold->state) == TAKEN_BACK
                                          ? "the event was given back: another member gets it"
                                          : "the event is answered already");
    return post(hold, answer, delay_ms, event)
               ? 0
               : evb_fail(EVBUS_ECLOSED, "the bus is closed: another member gets the event");
}

/* Who lets it go without a word has not handled it. */
static void gone(struct evb_delivery *delivery)
{
    struct evb_hold *hold = hold_of(delivery);
    if (hold->bus->generation != evb_fork_generation())
        return;
    if (moves(hold, WAITING, ANSWERED))
        post(hold, EVB_ANSWER_NOT_CALLED, 0, NULL);
    else if (moves(hold, BEGUN, ANSWERED))
        post(hold, EVB_ANSWER_FAILED, -1, NULL);
    evb_hold_unref(hold);
}

static const struct evb_delivery_door door = {begin, answer_it, gone};

struct evb_hold *evb_hold_of(struct evbus *bus, const struct evb_group_hand *entry)
{
    struct evb_hold *hold = evb_calloc(1, sizeof *hold);
    if (!hold) {
        evb_fail_memory();
        return NULL;
    }
    hold->entry = *entry;
    atomic_init(&hold->refs, 1);
    atomic_init(&hold->state, TAKEN_BACK);
    atomic_init(&hold->until_ms, INT64_MAX);
    evb_list_init(&hold->node);
    evb_bus_ref(bus);
    hold->bus = bus;
    hold->base.door = &door;
    return hold;
}

struct evb_hold *evb_hold_new(struct evbus *bus, evbus_event *event,
                              const struct evb_group_hand *entry, int attempt,
                              void (*answered)(struct evb_hold *hold))
{
    struct evb_hold *hold = evb_hold_of(bus, entry);
    if (!hold)
        return NULL;
    atomic_store(&hold->refs, 2);
    atomic_store(&hold->state, WAITING);
    hold->base.attempt = attempt;
    hold->answered = answered;
    event->delivery = &hold->base;
    return hold;
}

void evb_hold_unref(struct evb_hold *hold)
{
    if (atomic_fetch_sub(&hold->refs, 1) != 1)
        return;
    evb_bus_unref(hold->bus);
    evb_free(hold);
}

bool evb_hold_take_back(struct evb_hold *hold, bool begun)
{
    return moves(hold, WAITING, TAKEN_BACK) || (begun && moves(hold, BEGUN, TAKEN_BACK));
}

bool evb_hold_has_begun(const struct evb_hold *hold)
{
    return atomic_load(&hold->state) != WAITING;
}

static int answer(evbus_event *event, enum evb_answer how, int64_t delay_ms, const char *call)
{
    if (!event)
        return evb_fail_null(EVB_NO_EVENT, "%s: no event (NULL)", call);
    if (!event->delivery)
        return evb_fail(EVBUS_EINVAL, "%s: the event is no delivery to a group (group=)", call);
    return event->delivery->door->answer(event, how, delay_ms);
}

int evbus_event_attempt(const evbus_event *event)
{
    if (!event)
        return evb_fail_null(EVB_NO_EVENT, "evbus_event_attempt: no event (NULL)");
    return event->delivery ? event->delivery->attempt : 1;
}

int evbus_event_ack(evbus_event *event)
{
    return answer(event, EVB_ANSWER_HANDLED, 0, "evbus_event_ack");
}

int evbus_event_nack(evbus_event *event, int delay_ms)
{
    if (delay_ms < -1)
        return evb_fail(EVBUS_EINVAL,
                        "evbus_event_nack: a delay of %d ms: 0 or more, -1 for "
                        "group.retry.delay",
                        delay_ms);
    return answer(event, EVB_ANSWER_FAILED, delay_ms, "evbus_event_nack");
}

/* ---- what Redis is told ---- */

enum { LONGEST_DELAY_MS = 3600000, DEAD_AGAIN_MS = 5000 };

static struct evb_hold *first(const struct evb_node *list)
{
    return evb_container(list->next, struct evb_hold, node);
}

static void move(struct evb_hold *hold, struct evb_node *list)
{
    evb_list_remove(&hold->node);
    evb_list_push(list, &hold->node);
}

static void let_go(struct evb_hold *hold)
{
    evb_list_remove(&hold->node);
    evb_hold_unref(hold);
}

/* The process has survived it: the next one may come. */
static void end_trial(struct evb_hold *hold)
{
    if (hold->group && hold->group->all->trial == hold)
        hold->group->all->trial = NULL;
}

/* Its place with the member is free. */
static void leave_member(struct evb_hold *hold)
{
    end_trial(hold);
    if (!hold->member)
        return;
    hold->member->in_hand--;
    hold->member->full = false;
    hold->member = NULL;
}

/* ---- telling Redis ---- */

/* The answer to the first command of those that are told. -k: the script had the budget for the
 * first k entries only. */
static void on_told(struct evb_group *group, const struct evb_reply *reply, struct evb_node *told,
                    struct evb_node *again)
{
    bool settled = reply && reply->kind == EVB_REPLY_INTEGER;
    bool over =
        settled || (reply && group->all->settling); /* who closes does not wait for a right */
    bool partial = settled && reply->integer < 0;
    int64_t count = 0;
    group->asks--;
    for (bool last = false; !last && !evb_list_empty(told);) {
        struct evb_hold *hold = first(told);
        last = hold->last;
        if (over && (!partial || count + reply->integer < 0)) {
            let_go(hold);
            count++;
        } else {
            move(hold, again);
        }
    }
    if (partial)
        evb_group_send_soon(group->all);
    if (settled && told == &group->told_acks)
        evb_count(&group->all->bus->metrics, EVB_COUNT_group_acks, count);
    if (reply && reply->kind == EVB_REPLY_ERROR)
        evb_group_error(group, "settling", reply->text); /* again with the next beat */
    evb_group_arm(group->all);
}

static void on_settled(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    on_told(group, reply, &group->told_acks, &group->acks);
}

static void on_requeued(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    on_told(group, reply, &group->told_backs, &group->backs);
}

/* A command's worth. False: there is none, or it cannot go now. */
static bool tell_some(struct evb_group *group, struct evb_node *list, struct evb_node *told)
{
    const struct evb_group_wire *wire = &group->all->wire;
    const char *entry[EVB_GROUP_BATCH];
    const struct evb_group_hand *hand[EVB_GROUP_BATCH];
    enum evb_group_back how[EVB_GROUP_BATCH];
    size_t count = 0;
    EVB_LIST_EACH(list, node) {
        struct evb_hold *hold = evb_container(node, struct evb_hold, node);
        if (count == EVB_GROUP_BATCH)
            break;
        entry[count] = hold->entry.id;
        hand[count] = &hold->entry;
        how[count++] = hold->back;
    }
    if (!count || !evb_group_is_ready(group->all) ||
        !(list == &group->backs
              ? evb_group_requeue(wire, group->name.key, hand, how, count, on_requeued, group)
          : group->feed ? evb_group_free(wire, group->name.key, group->feed->line, entry, count,
                                         on_settled, group)
                        : evb_group_settle(wire, group->name.key, entry, count, on_settled, group)))
        return false;
    group->asks++;
    while (count--) {
        first(list)->last = count == 0;
        move(first(list), told);
    }
    return true;
}

void evb_group_send(struct evb_group *group)
{
    while (tell_some(group, &group->acks, &group->told_acks))
        continue;
    while (tell_some(group, &group->backs, &group->told_backs))
        continue;
}

/* When the round's other jobs have run: they bring more for the same commands. */
static void send_all(struct evb_job *job)
{
    struct evb_group_part *part = evb_container(job, struct evb_group_part, send);
    struct evb_groups *all = part->groups;
    part->send_posted = false;
    if (all) {
        EVB_LIST_EACH(&all->list, node)
            evb_group_send(evb_container(node, struct evb_group, node));
        if (all->settling) {
            evb_group_maybe_done(all);
        } else {
            evb_group_arm(all);
            evb_group_reclaim(all);
            evb_group_go(all);
        }
    }
    evb_bus_unref(part->bus);
}

void evb_group_send_soon(struct evb_groups *all)
{
    struct evb_group_part *part = evb_group_part_of(all->part);
    if (part->send_posted)
        return;
    part->send_posted = true;
    part->send.run = send_all;
    evb_bus_ref(part->bus);
    evb_loop_post(&part->bus->loop, &part->send);
}

static void give_back(struct evb_group *group, struct evb_hold *hold, enum evb_group_back how)
{
    leave_member(hold);
    hold->back = how;
    move(hold, &group->backs);
    evb_group_send_soon(group->all);
}

static void put_off(struct evb_group *group, struct evb_hold *hold, int64_t delay_ms)
{
    hold->due_ms = evb_clock_mono_ms() + delay_ms;
    if (hold->due_ms < group->all->due_at_ms)
        group->all->due_at_ms = hold->due_ms;
    evb_group_arm(group->all);
}

/* ---- dead letters ---- */

static void on_dead(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    struct evb_hold *hold = user;
    struct evb_group *group = hold->group;
    (void)receivers;
    if (evb_list_empty(&hold->node)) {
        evb_hold_unref(hold);
        return;
    }
    if (outcome == EVBUS_ACKED) {
        evb_count(&hold->bus->metrics, EVB_COUNT_group_dead, 1);
        group->dead++;
        let_go(hold);
        evb_group_arm(group->all);
    } else {
        evb_log(&hold->bus->log, EVBUS_LOG_WARNING, "%s: the dead letter did not get to Redis: %s",
                evbus_event_type(event), evbus_strerror(error));
        hold->dead = false;
        put_off(group, hold, DEAD_AGAIN_MS);
    }
    evb_hold_unref(hold);
}

/* The entry stays pending, and in hand, until it is settled together with the letter. */
static void bury(struct evb_group *group, struct evb_hold *hold, const evbus_event *event,
                 const char *reason, int attempts, bool large)
{
    char key[EVB_FEED_KEY] = "";
    if (group->feed && event)
        evb_feed_key(group->feed, event, key);
    struct evb_dead dead = {.group = group->name.group,
                            .reason = reason,
                            .attempts = attempts,
                            .stream = group->name.key,
                            .entry = hold->entry.id,
                            .line = group->feed ? group->feed->line : NULL,
                            .type = group->type,
                            .pattern = group->feed ? group->type : NULL,
                            .key = key,
                            .without_data = large};
    leave_member(hold);
    hold->dead = true;
    atomic_fetch_add(&hold->refs, 1); /* the report's */
    if (evb_dead_send(hold->bus, event, &dead, on_dead, hold) == 0)
        return;
    evb_log(&hold->bus->log, EVBUS_LOG_WARNING, "%s: no dead letter for now: %s", group->type,
            evbus_last_error());
    evb_hold_unref(hold);
    hold->dead = false;
    put_off(group, hold, DEAD_AGAIN_MS);
}

/* ---- answers ---- */

static int64_t delay_of(const struct evb_group *group, const struct evb_hold *hold)
{
    if (hold->delay_ms >= 0)
        return hold->delay_ms;
    int64_t delay_ms = group->all->delay_ms;
    for (int i = 1; i < hold->base.attempt && delay_ms < LONGEST_DELAY_MS; i++)
        delay_ms *= 2;
    return delay_ms < LONGEST_DELAY_MS ? delay_ms : LONGEST_DELAY_MS;
}

static void failed(struct evb_group *group, struct evb_hold *hold)
{
    bool last = hold->member && hold->base.attempt - hold->doubt > hold->member->retries &&
                !has_lapsed(hold);
    hold->back = EVB_BACK_FAILED;
    if (last && hold->event && !group->all->stopping)
        bury(group, hold, hold->event, "its handler failed", hold->base.attempt, false);
    else if (last || group->all->stopping || delay_of(group, hold) == 0)
        give_back(group, hold, EVB_BACK_FAILED);
    else
        put_off(group, hold, delay_of(group, hold));
}

static void on_answer(struct evb_hold *hold)
{
    struct evb_group *group = hold->group;
    end_trial(hold);
    switch (hold->answer) {
    case EVB_ANSWER_HANDLED:
        leave_member(hold);
        move(hold, &group->acks);
        break;
    case EVB_ANSWER_FAILED:
        failed(group, hold);
        break;
    default:
        give_back(group, hold, EVB_BACK_UNBEGUN);
    }
    evb_group_send_soon(group->all);
}

/* ---- giving ---- */

int64_t evb_group_room(struct evb_group *group)
{
    int64_t room = 0;
    EVB_LIST_EACH(&group->members, node) {
        struct evb_member *member = evb_container(node, struct evb_member, node);
        int64_t left = member->size - member->in_hand;
        if (member->full || left <= 0 || atomic_load(&member->sub->state) != EVB_SUB_LIVE)
            continue;
        const struct evb_limit *limit = member->sub->limit;
        if (limit && limit->most - atomic_load(&limit->begun) - member->in_hand < left)
            left = limit->most - atomic_load(&limit->begun) - member->in_hand;
        left = left > 0 ? evb_sub_room(member->sub, left) : 0;
        room += left > 0 ? left : 0;
    }
    return room;
}

/* Whose turn it is among those with room; NULL: nobody has any. */
static struct evb_member *choose(struct evb_group *group)
{
    EVB_LIST_EACH(&group->members, node) {
        struct evb_member *member = evb_container(node, struct evb_member, node);
        if (member->full || member->in_hand >= member->size ||
            atomic_load(&member->sub->state) != EVB_SUB_LIVE)
            continue;
        evb_list_remove(node);
        evb_list_push(&group->members, node);
        return member;
    }
    return NULL;
}

static int64_t bytes_most(const evbus_sub *sub)
{
    return sub->queue   ? sub->door->bytes(sub->queue)
           : sub->lanes ? sub->lanes->max_bytes
                        : sub->max_bytes;
}

static void count_given(struct evb_group *group, int attempt)
{
    struct evb_metrics *metrics = &group->all->bus->metrics;
    evb_count(metrics, EVB_COUNT_group_deliveries, 1);
    evb_count(metrics, EVB_COUNT_group_redeliveries, attempt > 1);
    group->again += attempt > 1;
}

static void give(struct evb_group *group, struct evb_member *member, struct evb_hold *hold,
                 evbus_event *event)
{
    struct evbus *bus = group->all->bus;
    hold->member = member;
    hold->base.by_hand = member->by_hand;
    member->in_hand++;
    evb_receive_log(bus, event);
    if (evb_deliver_offer(bus, member->sub, event, EVB_FROM_GROUP)) {
        count_given(group, hold->base.attempt);
    } else if (evb_hold_take_back(hold, false)) {
        give_back(group, hold, EVB_BACK_UNBEGUN);
        evb_sub_room(member->sub, 1); /* it tells when there is some */
        member->full = true;
    }
}

/* An entry that came to this consumer; `event`: and goes to a member. */
static struct evb_hold *hold_entry(struct evb_group *group, evbus_event *event,
                                   const struct evb_group_hand *hand, int attempts, int doubt)
{
    struct evbus *bus = group->all->bus;
    struct evb_hold *hold =
        event ? evb_hold_new(bus, event, hand, attempts + 1, on_answer) : evb_hold_of(bus, hand);
    if (!hold) { /* it stays pending, and is found again */
        group->missed = true;
        return NULL;
    }
    hold->doubt = doubt;
    hold->group = group;
    if (group->feed)
        atomic_store(&hold->until_ms, group->given_ms + group->all->reclaim_ms);
    evb_list_push(&group->hand, &hold->node);
    return hold;
}

void evb_group_return(struct evb_group *group, const struct evb_group_hand *hand,
                      enum evb_group_back how)
{
    struct evb_hold *hold = hold_entry(group, NULL, hand, 0, 0);
    if (hold)
        give_back(group, hold, how);
}

static void settle(struct evb_group *group, const struct evb_group_hand *hand)
{
    struct evb_hold *hold = hold_entry(group, NULL, hand, 0, 0);
    if (hold)
        move(hold, &group->acks);
}

/* Where the group has a pattern, the type is in the envelope. */
static int read_envelope(const struct evb_group *group, const struct evb_reply *envelope,
                         size_t most, evbus_event **event, const char **why)
{
    const char *type = group->feed ? NULL : group->type;
    return evb_codec_read(envelope->text, envelope->length, type, type ? strlen(type) : 0, most,
                          type ? 0 : EVB_READ_TYPE, event, why);
}

/* EVBUS_ETOOBIG: this bus has no room for it. */
static int decode(struct evb_group *group, const struct evb_reply *envelope, evbus_event **event)
{
    struct evbus *bus = group->all->bus;
    const char *why = "";
    if (group->feed && !envelope->cut) {
        int rc = read_envelope(group, envelope, bus->max_data, event, &why);
        if (rc != 0)
            evb_bus_misread(bus, rc, group->name.channel, why);
        return rc;
    }
    const struct evb_reply channel = {.kind = EVB_REPLY_STRING,
                                      .text = group->name.channel,
                                      .length = strlen(group->name.channel)};
    return envelope->cut ? EVBUS_ETOOBIG
                         : evb_receive_decode(group->all->part, &channel, envelope, event);
}

/* Left to members with more room, until it is clear that there are none. Then its letter tells so,
 * without the data. */
static void refuse(struct evb_group *group, const struct evb_group_hand *hand,
                   const struct evb_group_entry *entry, int attempts)
{
    const struct evb_reply *text = entry->envelope;
    char reason[160];
    const char *why;
    evbus_event *event = NULL;
    if (hand->idle_ms < 3 * group->all->reclaim_ms) {
        evb_group_return(group, hand, EVB_BACK_TOO_BIG);
        return;
    }
    if (!text->cut && read_envelope(group, text, SIZE_MAX, &event, &why) == EVBUS_ENOMEM)
        return; /* it stays pending */
    snprintf(reason, sizeof reason,
             "%zu bytes: no member of the group takes so many (event.max.bytes, %zu here)",
             event ? event->data.length : text->length + text->cut, group->all->bus->max_data);
    struct evb_hold *hold = hold_entry(group, NULL, hand, 0, 0);
    if (hold)
        bury(group, hold, event, reason, attempts, true);
    evbus_event_unref(event);
}

/* Why the member cannot have it; NULL: it can. */
static const char *unfit(const struct evb_member *member, const evbus_event *event, int attempts,
                         char large[100])
{
    int64_t most = bytes_most(member->sub);
    if (attempts > member->retries)
        return "it was given out as often as it may be";
    if (event->size <= most)
        return NULL;
    snprintf(large, 100, "an event of %u bytes: the subscription has bytes=%lld", event->size,
             (long long)most);
    return large;
}

/* The member that has it now; NULL: none. */
static struct evb_hold *give_event(struct evb_group *group, const struct evb_group_hand *hand,
                                   evbus_event *event, int attempts, int doubt)
{
    struct evb_member *member = choose(group);
    char large[100];
    const char *reason = member ? unfit(member, event, attempts - doubt, large) : NULL;
    struct evb_hold *hold = NULL;
    if (!member)
        evb_group_return(group, hand, EVB_BACK_UNBEGUN);
    else if (!reason && (hold = hold_entry(group, event, hand, attempts, doubt)))
        give(group, member, hold, event);
    else if (reason && (hold = hold_entry(group, NULL, hand, 0, 0)))
        bury(group, hold, event, reason, attempts, false);
    return hold && hold->member ? hold : NULL;
}

/* Who died with it in hand may not have begun it, if there was more: that is in doubt, and does not
 * count. Later it was given out alone, and who died then died of it: nothing is in doubt. */
static struct evb_hold *take(struct evb_group *group, const struct evb_group_entry *entry,
                             const struct evb_group_hand *hand, bool good)
{
    evbus_event *event = NULL;
    int deaths = hand->times - 1, attempts = entry->attempts + deaths;
    int doubt = deaths > 1 ? 0 : entry->doubt + deaths;
    struct evb_hold *hold = NULL;
    int rc = good ? decode(group, entry->envelope, &event) : EVBUS_EPARSE;
    if (event)
        hold = give_event(group, hand, event, attempts, doubt);
    else if (rc == EVBUS_ETOOBIG)
        refuse(group, hand, entry, attempts);
    else if (rc == EVBUS_ENOMEM)
        group->missed = true;
    else
        settle(group, hand); /* no member can handle it; it was counted and told */
    evbus_event_unref(event);
    evb_group_send_soon(group->all);
    return hold;
}

void evb_group_take(struct evb_group *group, const struct evb_reply *reply)
{
    struct evb_group_entry entry;
    group->given_ms = group->all->link.asked_ms;
    struct evb_group_hand hand = {.times = 1};
    bool good = evb_group_entry_read(&entry, reply);
    if (!entry.id)
        return;
    snprintf(hand.id, sizeof hand.id, "%s", entry.id);
    take(group, &entry, &hand, good);
}

void evb_group_inherit(struct evb_group *group, const struct evb_group_hand *hand,
                       const struct evb_reply *reply)
{
    struct evb_group_entry entry = {0};
    if (reply->kind != EVB_REPLY_ARRAY)
        return; /* it stays pending, and is found again */
    group->given_ms = group->found_ms;
    bool good = reply->count == 1 && evb_group_entry_read(&entry, reply->item[0]);
    group->all->trial = take(group, &entry, hand, good);
}

void evb_group_give_back(struct evb_group *group, const struct evb_member *only, bool begun)
{
    EVB_LIST_EACH(&group->hand, node) {
        struct evb_hold *hold = evb_container(node, struct evb_hold, node);
        bool has_begun = evb_hold_has_begun(hold);
        if ((only && hold->member != only) || hold->dead)
            continue;
        if (hold->due_ms)
            give_back(group, hold, hold->back);
        else if (evb_hold_take_back(hold, begun))
            give_back(group, hold, has_begun ? EVB_BACK_FAILED : EVB_BACK_UNBEGUN);
        else if (only)
            hold->member = NULL; /* its handler runs on, and answers */
    }
}

void evb_group_due(struct evb_group *group, int64_t now_ms)
{
    EVB_LIST_EACH(&group->hand, node) {
        struct evb_hold *hold = evb_container(node, struct evb_hold, node);
        if (hold->due_ms && hold->due_ms <= now_ms) {
            hold->due_ms = 0;
            give_back(group, hold, hold->back);
        } else if (hold->due_ms && hold->due_ms < group->all->due_at_ms) {
            group->all->due_at_ms = hold->due_ms;
        }
    }
}

bool evb_group_is_empty(const struct evb_group *group)
{
    return evb_list_empty(&group->hand) && evb_list_empty(&group->acks) &&
           evb_list_empty(&group->backs) && evb_list_empty(&group->told_acks) &&
           evb_list_empty(&group->told_backs);
}

static void drop_list(struct evb_node *list)
{
    while (!evb_list_empty(list)) {
        struct evb_hold *hold = first(list);
        evb_hold_take_back(hold, true);
        leave_member(hold);
        let_go(hold);
    }
}

static long long length(const struct evb_node *list)
{
    long long count = 0;
    EVB_LIST_EACH(list, node)
        count++;
    return count;
}

void evb_group_drop_all(struct evb_group *group)
{
    long long unheard = length(&group->acks) + length(&group->told_acks);
    if (unheard)
        evb_log(&group->all->bus->log, EVBUS_LOG_WARNING,
                "%s: group %s: Redis did not hear that %lld events were handled: they are "
                "delivered again",
                group->type, group->name.group, unheard);
    drop_list(&group->hand);
    drop_list(&group->acks);
    drop_list(&group->backs);
    drop_list(&group->told_acks);
    drop_list(&group->told_backs);
}

/* ---- what Redis holds for this consumer ---- */

static void ignore(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    (void)reply;
    group->asks--;
    evb_group_arm(group->all);
}

/* {entry...} */
static void on_held(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    for (size_t i = 0; reply && reply->kind == EVB_REPLY_ARRAY && i < reply->count; i++)
        EVB_LIST_EACH(&group->hand, node) {
            struct evb_hold *hold = evb_container(node, struct evb_hold, node);
            if (reply->item[i]->kind == EVB_REPLY_STRING &&
                !strcmp(hold->entry.id, reply->item[i]->text))
                atomic_store(&hold->until_ms, hold->asked_ms + group->all->reclaim_ms);
        }
    ignore(reply, user);
}

void evb_group_renew_all(struct evb_group *group)
{
    const struct evb_group_wire *wire = &group->all->wire;
    const char *entry[EVB_GROUP_BATCH];
    size_t count = 0;
    EVB_LIST_EACH(&group->hand, node) {
        struct evb_hold *hold = evb_container(node, struct evb_hold, node);
        hold->asked_ms = evb_clock_mono_ms();
        entry[count++] = hold->entry.id;
        if (count < EVB_GROUP_BATCH && node->next != &group->hand)
            continue;
        group->asks += group->feed
                           ? evb_group_hold(wire, group->name.key, entry, count, on_held, group)
                           : evb_group_renew(wire, group->name.key, entry, count, ignore, group);
        count = 0;
    }
}

static bool is_in(const struct evb_node *list, const char *entry)
{
    EVB_LIST_EACH(list, node)
        if (!strcmp(evb_container(node, struct evb_hold, node)->entry.id, entry))
            return true;
    return false;
}

static bool is_known(const struct evb_group *group, const char *entry)
{
    return !strcmp(group->found.id, entry) || is_in(&group->hand, entry) ||
           is_in(&group->acks, entry) || is_in(&group->backs, entry) ||
           is_in(&group->told_acks, entry) || is_in(&group->told_backs, entry);
}

/* Given out since the command that waits was asked: its answer brings it, on another connection
 * than this one's, and perhaps later. Both clocks tell whole milliseconds. */
static bool may_come(const struct evb_group *group, const struct evb_reply *row)
{
    const struct evb_blocking *link = &group->all->link;
    return group->listed && link->state == EVB_BLOCKING_READING &&
           row->item[2]->kind == EVB_REPLY_INTEGER &&
           row->item[2]->integer <= evb_clock_mono_ms() - link->asked_ms + 1;
}

/* {{entry, consumer, idle, deliveries}...}: what no handler of this process has seen goes back. At
 * first that is what an earlier process by this name had when it died. */
static void read_own(struct evb_group *group, const struct evb_reply *reply)
{
    if (reply->kind != EVB_REPLY_ARRAY) {
        evb_group_error(group, "XPENDING", reply->kind == EVB_REPLY_ERROR ? reply->text : "?");
        return;
    }
    enum evb_group_back how = group->looked_once ? EVB_BACK_UNBEGUN : EVB_BACK_INHERITED;
    for (size_t i = 0; i < reply->count; i++) {
        const struct evb_reply *row = reply->item[i];
        if (row->kind != EVB_REPLY_ARRAY || row->count < 4 ||
            row->item[0]->kind != EVB_REPLY_STRING || row->item[3]->kind != EVB_REPLY_INTEGER ||
            is_known(group, row->item[0]->text))
            continue;
        if (may_come(group, row)) {
            group->missed = true;
            continue;
        }
        struct evb_group_hand hand = {.times = (int)row->item[3]->integer};
        snprintf(hand.id, sizeof hand.id, "%s", row->item[0]->text);
        evb_group_return(group, &hand, how);
    }
    if (!group->looked) /* it may have a backlog, of any size */
        group->all->window = 1;
    group->looked = true;
    group->looked_once = group->looked_once || reply->count < EVB_GROUP_OWN;
    evb_group_send(group);
    if (how == EVB_BACK_INHERITED && reply->count > 0)
        evb_group_look_anew(group);
    evb_group_go(group->all);
}

static void on_own(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    group->asks--;
    group->looking = false;
    if (reply)
        read_own(group, reply);
    evb_group_arm(group->all); /* closing may have waited for this */
}

void evb_group_look(struct evb_group *group, int64_t idle_ms)
{
    group->looking = evb_group_own(&group->all->wire, group->name.key, idle_ms, on_own, group);
    group->asks += group->looking;
    if (group->looking && idle_ms == 0) /* else it finds only old ones */
        group->missed = false;
}
