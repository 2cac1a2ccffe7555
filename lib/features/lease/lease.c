/* lease.c - who leads: asking, renewing, waiting, leaving. Loop only, but for what handlers ask. */
#include "features/lease/lease.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/json_write.h"
#include "base/map.h"
#include "base/rand.h"
#include "bus/deliver.h"
#include "bus/interest.h"
#include "bus/operation.h"
#include "bus/recover.h"
#include "features/lease/name_lease.h"
#include "features/poll.h"
#include "features/replay/replay_careful.h"
#include "features/replay/replay_final.h"
#include "redis/shard/access.h"
#include <stdio.h>
#include <string.h>

#define TYPE_LEADER "evbus.leader"

enum { SAVE_MS = 50 }; /* a place that moved is kept so much later */

static void on_timer(void *user);
static void lease_answered(const struct evb_reply *reply, void *lease);
static void lease_begin_member(struct evb_lease_member *member, const char *placed, bool anew);

static int64_t lease_ttl_ms(const struct evb_lease *lease)
{
    return evb_config_number(lease->bus->config, EVB_CFG_LEASE_TTL) + evb_ahead_next_skip_ms();
}

struct evb_lease *evb_lease_new(struct evbus *bus, const char *name)
{
    struct evb_lease *lease = evb_calloc(1, sizeof *lease);
    if (!lease)
        return NULL;
    struct evb_buf key = {0}, waiting = {0}, notice = {0};
    lease->part = evb_partition_of_name(bus->partition, name);
    evb_stream_key(evb_redis_stream(&lease->part->redis), &key, "leader", name);
    evb_stream_key(evb_redis_stream(&lease->part->redis), &waiting, "leader-waiting", name);
    evb_buf_printf(&notice, EVB_LEASE_NOTICE "%s", name);
    atomic_init(&lease->refs, 1);
    evb_list_init(&lease->node);
    evb_list_init(&lease->members);
    lease->bus = bus;
    lease->name = evb_strdup(name);
    lease->key = evb_buf_take(&key);
    lease->waiting = evb_buf_take(&waiting);
    lease->notice = evb_buf_take(&notice);
    if (lease->name && lease->key && lease->waiting && lease->notice &&
        evb_timer_init(&lease->timer, &bus->loop, on_timer, lease) == 0) {
        lease->timer.kind = EVB_TIMER_RENEWAL;
        return lease;
    }
    evb_lease_unref(lease);
    return NULL;
}

static struct evb_lease *lease_ref(struct evb_lease *lease)
{
    atomic_fetch_add(&lease->refs, 1);
    return lease;
}

void evb_lease_unref(struct evb_lease *lease)
{
    if (!lease || atomic_fetch_sub(&lease->refs, 1) != 1)
        return;
    evb_free(lease->name);
    evb_free(lease->key);
    evb_free(lease->waiting);
    evb_free(lease->notice);
    evb_timer_fini(&lease->timer);
    evb_free(lease);
}

int64_t evb_lease_live(const struct evb_lease *lease)
{
    int64_t until_us = atomic_load(&lease->until_us);
    return evb_clock_boot_us() < until_us ? atomic_load(&lease->fence) : 0;
}

/* ---- tokens of leases that have ended ---- */

/* The entry of this name, or else the one to replace. */
static struct evb_past_lease *find_past(const struct evb_lease *lease, uint64_t name_hash)
{
    struct evb_leases *leases = lease->bus->part[EVB_PART_leader];
    struct evb_past_lease *lowest = leases->past;
    for (size_t i = 0; i < EVB_LEASES_REMEMBERED; i++) {
        if (leases->past[i].name_hash == name_hash)
            return &leases->past[i];
        if (leases->past[i].token < lowest->token)
            lowest = &leases->past[i];
    }
    return lowest;
}

static void remember_token(const struct evb_lease *lease)
{
    uint64_t name_hash = evb_hash(lease->name, strlen(lease->name));
    if (lease->above > 0)
        *find_past(lease, name_hash) = (struct evb_past_lease){name_hash, lease->above};
}

static void recall_token(struct evb_lease *lease)
{
    uint64_t name_hash = evb_hash(lease->name, strlen(lease->name));
    const struct evb_past_lease *past = find_past(lease, name_hash);
    if (past->name_hash != name_hash)
        return;
    lease->above = past->token;
    lease->waited = true; /* it knows of no current holder to wait for */
}

/* ---- the end of one ---- */

static void lease_drop(struct evb_lease *lease, struct evb_lease_member *member)
{
    lease->member_count--;
    evb_list_remove(&member->node);
    evb_sub_unref(member->sub);
}

/* Without a word. */
static void lease_let_go(struct evb_lease *lease)
{
    struct evbus *bus = lease->bus;
    atomic_store(&lease->until_us, 0);
    atomic_store(&lease->last_holder, false);
    evb_redis_forget(&lease->part->redis, lease);
    evb_timer_stop(&lease->timer);
    evb_list_remove(&lease->node);
    remember_token(lease);
    evb_lease_tell_members(lease, EVB_TURN_ENDED);
    evb_lease_tell_lost(lease, "", 0, false);
    EVB_LIST_EACH(&lease->members, node)
        lease_drop(lease, evb_container(node, struct evb_lease_member, node));
    evb_lease_unref(lease);
    if (evb_list_empty(evb_leases_of(bus)))
        evb_bus_close_again(bus);
}

/* False: a member is still working out its final checkpoint. */
static bool finish_members(struct evb_lease *lease)
{
    bool all = true;
    EVB_LIST_EACH(&lease->members, node)
        all = evb_replay_finish(evb_container(node, struct evb_lease_member, node)->sub) && all;
    return all;
}

static void lease_leave(struct evb_lease *lease)
{
    if (lease->leaving || (lease->holds && evb_lease_is_ready(lease) && !finish_members(lease)))
        return;
    atomic_store(&lease->until_us, 0);
    atomic_store(&lease->last_holder, false);
    if (evb_lease_is_ready(lease) && lease->asked)
        return; /* it may hold it when that is answered: then it comes here again */
    if (lease->holds)
        evb_lease_question(lease, true);
    if (!lease->leaving)
        lease_let_go(lease);
}

/* All of its subscriptions ended. */
static bool lease_is_deserted(const struct evb_lease *lease)
{
    EVB_LIST_EACH(&lease->members, node)
        if (!evb_sub_is_settled(evb_container(node, struct evb_lease_member, node)->sub))
            return false;
    return true;
}

/* ---- looking ---- */

/* Its time is up, and nobody knows who leads. */
static void end_here(struct evb_lease *lease)
{
    if (lease->state == EVB_LEASE_LEADS)
        lease->state = EVB_LEASE_OPEN;
    evb_lease_tell_members(lease, EVB_TURN_ENDED);
    evb_lease_tell_lost(lease, "", atomic_load(&lease->fence), true);
}

/* One that Redis does not bring its events to must not lead. If a full Redis refuses the
 * subscription, the history brings them. */
static bool may_lead(const struct evb_lease *lease)
{
    EVB_LIST_EACH(&lease->members, node) {
        const evbus_sub *sub = evb_container(node, struct evb_lease_member, node)->sub;
        const struct evb_via *via = sub->entry->via;
        if (!(atomic_load(&sub->scope) & EVB_FROM_REDIS) || (via && via->wire == EVB_WIRE_LIVE))
            return true;
        if (via && via->part && evb_interest_is_starved(via, via->part) &&
            evb_redis_has_history(&via->part->redis))
            return true;
    }
    return false;
}

/* Those that have ended go; with a last word, if they have one. True: one of them does. */
static bool drop_ended(struct evb_lease *lease)
{
    bool wants_word = false;
    char text[EVB_LEASE_PLACE_ROOM];
    EVB_LIST_EACH(&lease->members, node) {
        struct evb_lease_member *member = evb_container(node, struct evb_lease_member, node);
        if (!evb_sub_is_settled(member->sub) || !evb_replay_finish(member->sub))
            continue;
        if (lease->state == EVB_LEASE_LEADS && evb_lease_is_ready(lease) && member->leads &&
            member->place(member, text, sizeof text))
            wants_word = true;
        else if (!lease->asked)
            lease_drop(lease, member);
    }
    return wants_word;
}

static bool must_save_now(const struct evb_lease *lease)
{
    EVB_LIST_EACH(&lease->members, node) {
        const struct evb_lease_member *member = evb_container(node, struct evb_lease_member, node);
        if (member->leads &&
            (evb_poll_is_unsaved(member->sub) || evb_careful_awaits_save(member->sub)))
            return true;
    }
    return false;
}

/* What is due: a question, or the end of what has ended. */
static void lease_look_at(struct evb_lease *lease, bool due)
{
    if (lease->closing || lease_is_deserted(lease)) {
        lease_leave(lease);
        return;
    }
    bool wants_word = drop_ended(lease);
    if (!evb_lease_is_ready(lease) || lease->leaving || lease->asked)
        return;
    if (lease->state == EVB_LEASE_LEADS) {
        if (due || wants_word || must_save_now(lease))
            evb_lease_question(lease, false);
    } else if (due || lease->state == EVB_LEASE_OPEN) {
        if (may_lead(lease))
            evb_lease_question(lease, false);
        else
            evb_timer_within(&lease->timer, lease_ttl_ms(lease));
    }
}

/* Among the bus's. */
static bool is_listed(const struct evb_lease *lease)
{
    return !evb_list_empty(&lease->node);
}

static void on_timer(void *user)
{
    struct evb_lease *lease = lease_ref(user);
    if (lease->told && !lease->leaving && !evb_lease_live(lease))
        end_here(lease);
    if (is_listed(lease))
        lease_look_at(lease, true);
    if (is_listed(lease) && lease->holds && (lease->told || evb_lease_is_ready(lease)))
        evb_lease_arm_holder(lease);
    evb_lease_unref(lease);
}

void evb_lease_save(struct evb_lease *lease)
{
    if (is_listed(lease))
        evb_timer_within(&lease->timer, 0);
}

void evb_lease_look(struct evbus *bus)
{
    EVB_LIST_EACH(evb_leases_of(bus), node) {
        struct evb_lease *lease = evb_container(node, struct evb_lease, node);
        if (lease->state == EVB_LEASE_LEADS && evb_lease_is_ready(lease))
            evb_timer_within(&lease->timer, SAVE_MS);
        lease_look_at(lease, false);
    }
}

/* ---- the link ---- */

static void lose_link(struct evb_lease *lease)
{
    lease->asked = lease->noticed = false; /* a rollback may follow the release that it announced */
    lease->holds = lease->holds && !lease->leaving;
    lease->leaving = lease->own_keys_only = false;
    if (lease->closing || lease_is_deserted(lease)) {
        lease_let_go(lease);
        return;
    }
    lease->state = EVB_LEASE_OPEN;
    atomic_store(&lease->last_holder, lease->holds);
    evb_timer_stop(&lease->timer);
    if (lease->told)
        evb_lease_arm_holder(lease);
    EVB_LIST_EACH(&lease->members, node) {
        struct evb_lease_member *member = evb_container(node, struct evb_lease_member, node);
        member->turn(member, EVB_TURN_AWAY);
    }
}

void evb_lease_lost(struct evb_partition *part)
{
    EVB_LIST_EACH(evb_leases_of(part->bus), node)
        if (evb_container(node, struct evb_lease, node)->part == part)
            lose_link(evb_container(node, struct evb_lease, node));
}

/* Who held it comes first, if it comes: what it handled meanwhile, it alone knows. */
void evb_lease_ready(struct evb_partition *part, int64_t away_us)
{
    (void)away_us;
    EVB_LIST_EACH(evb_leases_of(part->bus), node) {
        struct evb_lease *lease = evb_container(node, struct evb_lease, node);
        if (lease->part != part)
            continue;
        lease->looks = !lease->holds && lease->above > 0;
        lease_look_at(lease, true);
    }
}

bool evb_lease_inbox(struct evbus *bus, const struct evb_reply *payload)
{
    if (strncmp(payload->text, EVB_LEASE_NOTICE, sizeof EVB_LEASE_NOTICE - 1) != 0)
        return false;
    EVB_LIST_EACH(evb_leases_of(bus), node) {
        struct evb_lease *lease = evb_container(node, struct evb_lease, node);
        if (strcmp(lease->notice, payload->text) != 0)
            continue;
        lease->noticed = lease->asked; /* perhaps it was answered before that */
        if (lease->state == EVB_LEASE_FOLLOWS)
            lease_look_at(lease, true);
    }
    return true;
}

/* ---- joining and closing ---- */

/* A subscription that is ending passes its checkpoint on: both are saved and read in one call. */
static bool has_place(const struct evb_lease *lease, const char *pattern, int number)
{
    EVB_LIST_EACH(&lease->members, node) {
        const struct evb_lease_member *member = evb_container(node, struct evb_lease_member, node);
        if (member->number == number && atomic_load(&member->sub->state) == EVB_SUB_LIVE &&
            !strcmp(member->sub->entry->pattern, pattern))
            return true;
    }
    return false;
}

static struct evb_lease *find(const struct evbus *bus, const char *name)
{
    EVB_LIST_EACH(evb_leases_of(bus), node) {
        struct evb_lease *lease = evb_container(node, struct evb_lease, node);
        if (!strcmp(lease->name, name) && !lease->closing)
            return lease;
    }
    return NULL;
}

/* A bus without Redis has nobody to ask, and nobody to fear. */
static void lead_alone(struct evb_lease *lease, struct evb_lease_member *member)
{
    int64_t now_ms = evb_clock_us() / 1000;
    if (!lease->holds) {
        lease->above = now_ms > lease->above ? now_ms : lease->above + 1;
        atomic_store(&lease->fence, lease->above);
    }
    lease->holds = true;
    lease->state = EVB_LEASE_LEADS;
    atomic_store(&lease->until_us, INT64_MAX);
    member->asked = 0;
    evb_lease_tell_gained(lease, atomic_load(&lease->fence));
    lease_begin_member(member, "", true);
}

struct evb_lease *evb_lease_join(struct evb_lease *lease, struct evb_lease_member *member)
{
    struct evb_lease *there = find(lease->bus, lease->name);
    if (there) {
        evb_lease_unref(lease);
        lease = lease_ref(there);
    } else {
        recall_token(lease);
        evb_list_push(evb_leases_of(lease->bus), &lease_ref(lease)->node);
    }
    member->asked = -1;
    member->number = 1; /* or the lowest that no other place of this pattern has */
    while (has_place(lease, member->sub->entry->pattern, member->number))
        member->number++;
    evb_sub_ref(member->sub);
    evb_list_push(&lease->members, &member->node);
    lease->member_count++;
    return lease;
}

void evb_lease_joined(struct evb_lease *lease, struct evb_lease_member *member)
{
    if (!lease->bus->wants_redis)
        lead_alone(lease, member);
    else if (lease->state == EVB_LEASE_FOLLOWS)
        member->turn(member, EVB_TURN_FOLLOWS);
    else if (lease->state == EVB_LEASE_REFUSED)
        member->turn(member, EVB_TURN_REFUSED);
    lease_look_at(lease, lease->state == EVB_LEASE_LEADS);
}

void evb_lease_release(struct evb_lease *lease)
{
    lease->closing = true;
    lease_leave(lease);
}

bool evb_lease_close(struct evbus *bus, enum evb_close_phase phase)
{
    EVB_LIST_EACH(evb_leases_of(bus), node) {
        struct evb_lease *lease = evb_container(node, struct evb_lease, node);
        if (phase == EVB_CLOSE_SETTLE)
            evb_lease_release(lease);
        else if (phase == EVB_CLOSE_DROP)
            lease_let_go(lease);
    }
    return phase != EVB_CLOSE_SETTLE || evb_list_empty(evb_leases_of(bus));
}

/* ---- evbus.leader ---- */

static bool is_listener(const evbus_sub *sub)
{
    return strcmp(sub->entry->pattern, TYPE_LEADER) == 0;
}

static bool has_listener(const struct evbus *bus)
{
    bool found = false;
    struct evb_walk walk = evb_registry_walk(&bus->registry);
    while (evb_walk_next(&walk))
        found = found || is_listener(walk.sub);
    return found;
}

struct listener_check {
    struct evb_op op;
    int64_t subscribed_us; /* CLOCK_BOOTTIME */
};

/* Repeating `gained` instead would start a program twice that also reads the statistic `leading`.
 * A further listener, beside one that has received it, is usually harmless. */
static void warn_of_missed_gained(struct evb_op *op)
{
    int64_t subscribed_us = evb_container(op, struct listener_check, op)->subscribed_us;
    EVB_LIST_EACH(evb_leases_of(op->bus), node) {
        struct evb_lease *lease = evb_container(node, struct evb_lease, node);
        if (!lease->told || !lease->gained_us || lease->gained_us > subscribed_us)
            continue;
        lease->gained_us = 0;
        evb_log(&op->bus->log, lease->gained_heard ? EVB_LOG_ROUTINE : EVBUS_LOG_WARNING,
                "leader %s: a subscription to evbus.leader has missed \"gained\", because this bus "
                "already leads: subscribe to evbus.leader before the subscription with leader=",
                lease->name);
    }
    evb_op_free(op);
}

void evb_lease_check_listener(const evbus_sub *sub)
{
    static const struct evb_op_type type = {.start = warn_of_missed_gained};
    if (!is_listener(sub))
        return;
    struct listener_check *check = evb_op_new(sub->keeper, &type, sizeof *check);
    if (!check)
        return;
    check->subscribed_us = evb_clock_boot_us();
    if (!evb_bus_post(sub->keeper, &check->op.job))
        evb_op_free(&check->op);
}

void evb_lease_tell(struct evb_lease *lease, const char *change, const char *node, int64_t fence)
{
    struct evb_buf json = {0};
    evb_json_begin(&json, NULL, '{');
    evb_json_text(&json, "name", lease->name);
    evb_json_text(&json, "change", change);
    evb_json_text_or_null(&json, "node", node);
    evb_json_integer(&json, "fence", fence);
    evb_buf_char(&json, '}');
    evb_log(&lease->bus->log, EVBUS_LOG_INFO, "leader %s: %s; %s leads, fencing token %lld",
            lease->name, change, node[0] ? node : "nobody", (long long)fence);
    evb_deliver_system(lease->bus, TYPE_LEADER, &json);
}

void evb_lease_tell_members(struct evb_lease *lease, enum evb_lease_turn turn)
{
    EVB_LIST_EACH(&lease->members, node) {
        struct evb_lease_member *member = evb_container(node, struct evb_lease_member, node);
        member->leads = member->leads && turn == EVB_TURN_ENDED;
        member->turn(member, turn);
    }
}

void evb_lease_tell_lost(struct evb_lease *lease, const char *node, int64_t fence, bool counted)
{
    if (!lease->told)
        return;
    lease->told = false;
    if (counted)
        evb_count(&lease->bus->metrics, EVB_COUNT_leases_lost, 1);
    evb_lease_tell(lease, "lost", node, fence);
}

void evb_lease_tell_gained(struct evb_lease *lease, int64_t before)
{
    struct evbus *bus = lease->bus;
    int64_t fence = atomic_load(&lease->fence);
    bool first = !lease->told;
    snprintf(lease->holder, sizeof lease->holder, "%s", bus->node);
    lease->holder_fence = fence;
    lease->told = true;
    if (first) {
        evb_count(&bus->metrics, EVB_COUNT_leases_gained, 1);
        lease->gained_heard = has_listener(bus);
        lease->gained_us = evb_clock_boot_us();
    }
    if (first || fence != before)
        evb_lease_tell(lease, first ? "gained" : "changed", bus->node, fence);
}

/* ---- asking ---- */

bool evb_lease_is_ready(const struct evb_lease *lease)
{
    return lease->bus->wants_redis && evb_partition_is_ready(lease->part);
}

/* To be renewed; and where that fails, it ends in time. */
void evb_lease_arm_holder(struct evb_lease *lease)
{
    int64_t left_ms = (atomic_load(&lease->until_us) - evb_clock_boot_us()) / 1000 + 1;
    int64_t third_ms = lease_ttl_ms(lease) / 3;
    bool will_end = left_ms > 0 || (lease->told && !lease->leaving); /* see on_timer() */
    evb_timer_within(&lease->timer, will_end && left_ms < third_ms ? left_ms : third_ms);
}

/* Adds the name and value of its checkpoint. The first of a pattern is named by that alone. */
static void add_checkpoint(struct evb_words *words, struct evb_lease_member *member)
{
    const char *pattern = member->sub->entry->pattern;
    char text[EVB_LEASE_PLACE_ROOM];
    if (member->number == 1)
        EVB_WORDS(words, pattern);
    else
        evb_words_printf(words, "%s %d", pattern, member->number);
    EVB_WORDS(words, member->leads && member->place(member, text, sizeof text) ? text : "");
}

/* Times from an earlier term must not replace those of the leaders since then. */
static void add_poll_times(struct evb_words *words, const struct evb_lease *lease,
                           const struct evb_lease_member *member)
{
    char text[EVB_POLL_TIMES_ROOM];
    bool has_times = member->leads && !lease->anew && evb_poll_write_times(member->sub, text);
    EVB_WORDS(words, has_times ? text : "");
}

/* Whether its checkpoint still belongs to an ended member whose follow-ups are not safe yet. */
static bool has_predecessor(const struct evb_lease *lease, const struct evb_lease_member *member)
{
    for (struct evb_node *node = lease->members.next; node != &member->node; node = node->next) {
        const struct evb_lease_member *other = evb_container(node, struct evb_lease_member, node);
        if (other->number == member->number && atomic_load(&other->sub->state) == EVB_SUB_ENDED &&
            !evb_sub_is_settled(other->sub) &&
            !strcmp(other->sub->entry->pattern, member->sub->entry->pattern))
            return true;
    }
    return false;
}

static bool has_crashed_member(const struct evb_lease *lease)
{
    EVB_LIST_EACH(&lease->members, node) {
        const evbus_sub *sub = evb_container(node, struct evb_lease_member, node)->sub;
        if ((lease->closing || evb_sub_is_settled(sub)) && evb_careful_has_crashed(sub))
            return true;
    }
    return false;
}

/* See redis/scripts/lease/lead.lua. */
void evb_lease_question(struct evb_lease *lease, bool leave)
{
    if (lease->asked || !evb_lease_is_ready(lease))
        return;
    lease->has_crashed = lease->holds && (lease->has_crashed || has_crashed_member(lease));
    const char *mode = leave && lease->has_crashed          ? "abandon"
                       : leave                              ? "leave"
                       : lease->holds                       ? "stay"
                       : lease->looks                       ? "look"
                       : lease->above > 0 && !lease->waited ? "careful"
                                                            : "take";
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, lease->key, lease->waiting);
    if (!lease->own_keys_only)
        EVB_WORDS(&args.keys, evb_redis_key(&lease->part->redis, EVB_KEY_CHECKPOINTS));
    EVB_WORDS(&args.values, lease->bus->node, mode, EVB_NUMBER(lease_ttl_ms(lease)),
              EVB_NUMBER(evb_lease_key_ms(evb_redis_stream(&lease->part->redis)->idle_ms)),
              EVB_NUMBER(lease->above), lease->part->inbox, lease->notice);
    lease->asked_count = lease->deferred_count = 0;
    EVB_LIST_EACH(&lease->members, node) {
        struct evb_lease_member *member = evb_container(node, struct evb_lease_member, node);
        if (!member->leads && has_predecessor(lease, member)) {
            member->asked = -1;
            lease->deferred_count++;
            continue;
        }
        add_checkpoint(&args.values, member);
        add_poll_times(&args.values, lease, member);
        member->over = evb_sub_is_settled(member->sub);
        member->asked = (int)lease->asked_count++;
    }
    lease->sent_us = evb_clock_boot_us();
    lease->asked =
        evb_redis_run(&lease->part->redis, EVB_SCRIPT_LEADER, &args, lease_answered, lease);
    lease->leaving = leave && lease->asked;
}

/* ---- answers ---- */

enum { JITTER_MS = 20 }; /* between those that wait for the same end */

/* Those that ended before it was asked have said their last word. */
static void drop_over(struct evb_lease *lease)
{
    EVB_LIST_EACH(&lease->members, node) {
        struct evb_lease_member *member = evb_container(node, struct evb_lease_member, node);
        if (member->asked >= 0 && member->over)
            lease_drop(lease, member);
    }
}

static void lease_begin_member(struct evb_lease_member *member, const char *placed, bool anew)
{
    member->placed = placed;
    bool first = anew || !member->leads;
    member->leads = true;
    member->turn(member, first ? EVB_TURN_GAINED : EVB_TURN_GOES_ON);
    member->placed = NULL;
}

/* It is live before any handler is called for it, and nothing of before is in hand then. */
static void hold(struct evb_lease *lease, const struct evb_lease_answer *answer, int64_t until_us)
{
    bool anew = lease->anew;
    lease->anew = false;
    if (anew)
        evb_lease_tell_members(lease, EVB_TURN_GAINING);
    lease->state = EVB_LEASE_LEADS;
    /* After GAINING: no event of the previous term gets the new token. */
    int64_t fence_before = atomic_exchange(&lease->fence, answer->fence);
    atomic_store(&lease->until_us, until_us);
    evb_lease_tell_gained(lease, fence_before);
    EVB_LIST_EACH(&lease->members, node) {
        struct evb_lease_member *member = evb_container(node, struct evb_lease_member, node);
        if (member->asked < 0)
            continue;
        evb_careful_note_lease(member->sub, answer->crashes);
        const char *times = answer->polls ? answer->polls[member->asked]->text : "";
        bool inherits = anew || !member->leads;
        if (inherits)
            evb_poll_inherit(member->sub, times, lease->before_us);
        lease_begin_member(member, answer->places[member->asked]->text, anew);
        if (!inherits)
            evb_poll_renewed(member->sub);
    }
    atomic_store(&lease->last_holder, false);
}

void evb_lease_answer_skip(struct evb_partition *part, const char *key, const char *id,
                           enum evb_skip_state state)
{
    struct evb_args args = {0};
    if (state == EVB_SKIP_PENDING)
        return;
    EVB_WORDS(&args.keys, key);
    EVB_WORDS(&args.values, id, state == EVB_SKIP_DONE ? "skipped" : "unknown");
    evb_redis_run(&part->redis, EVB_SCRIPT_SKIP, &args, evb_redis_ignore, NULL);
}

static void skip_event(struct evb_lease *lease, const char *id)
{
    enum evb_skip_state state = EVB_SKIP_UNKNOWN;
    EVB_LIST_EACH(&lease->members, node) {
        const evbus_sub *sub = evb_container(node, struct evb_lease_member, node)->sub;
        enum evb_skip_state own = evb_retrier_skip(sub->extra->retrier, id);
        state = own > state ? own : state;
    }
    evb_lease_answer_skip(lease->part, lease->key, id, state);
}

static void on_held(struct evb_lease *lease, const struct evb_lease_answer *answer)
{
    int64_t until_us = lease->sent_us + lease_ttl_ms(lease) * 1000;
    lease->anew = lease->anew || answer->outcome == EVB_LEASE_GAINED || !lease->holds;
    if (answer->outcome == EVB_LEASE_GAINED)
        lease->before_us = answer->ago_ms > 0 ? evb_clock_us() - answer->ago_ms * 1000 : 0;
    lease->holds = true;
    lease->waited = false;
    if (evb_clock_boot_us() >= until_us) { /* the answer took too long */
        evb_lease_question(lease, false);
        evb_lease_arm_holder(lease);
        return;
    }
    hold(lease, answer, until_us);
    if (answer->skip)
        skip_event(lease, answer->skip);
    evb_lease_arm_holder(lease);
    /* Nobody has joined meanwhile. */
    bool all = lease->asked_count + lease->deferred_count == lease->member_count;
    drop_over(lease);
    lease_look_at(lease, !all);
}

static void on_others(struct evb_lease *lease, const struct evb_lease_answer *answer)
{
    bool changed = strcmp(lease->holder, answer->holder) != 0 ||
                   (answer->holder[0] && lease->holder_fence != answer->fence);
    bool led = lease->told, noticed = lease->noticed;
    lease->noticed = false;
    atomic_store(&lease->until_us, 0);
    atomic_store(&lease->last_holder, false);
    lease->state = EVB_LEASE_FOLLOWS;
    lease->holds = lease->anew = false;
    lease->waited = !answer->holder[0];
    snprintf(lease->holder, sizeof lease->holder, "%s", answer->holder);
    lease->holder_fence = answer->fence;
    evb_timer_stop(&lease->timer);
    evb_timer_within(&lease->timer, answer->left_ms + 1 + (int64_t)evb_rand_below(JITTER_MS));
    evb_lease_tell_members(lease, EVB_TURN_FOLLOWS);
    evb_lease_tell_lost(lease, answer->holder, answer->fence, true);
    if (!led && changed && answer->holder[0])
        evb_lease_tell(lease, "changed", answer->holder, answer->fence);
    lease_look_at(lease, noticed);
}

static void on_refused(struct evb_lease *lease, const char *why)
{
    bool passes = evb_error_is(why, EVB_ERROR_RETRY);
    if (!passes && lease->state != EVB_LEASE_REFUSED) {
        snprintf(lease->why, sizeof lease->why, "%s", why);
        lease->state = EVB_LEASE_REFUSED;
        evb_log(&lease->bus->log, EVBUS_LOG_WARNING, "leader %s: %s", lease->name, why);
        evb_lease_tell_members(lease, EVB_TURN_REFUSED);
    }
    evb_timer_stop(&lease->timer);
    evb_timer_within(&lease->timer, passes ? EVB_RETRY_MS : lease_ttl_ms(lease));
    if (lease->closing || lease_is_deserted(lease))
        lease_leave(lease);
}

/* The last word is said; or there is somebody new who wants it again. */
static void on_left(struct evb_lease *lease)
{
    drop_over(lease);
    if (lease->closing || evb_list_empty(&lease->members)) {
        lease_let_go(lease);
        return;
    }
    lease->leaving = lease->holds = false;
    lease->state = EVB_LEASE_OPEN;
    evb_lease_tell_lost(lease, "", 0, false);
    lease_look_at(lease, true);
}

static void lease_answered(const struct evb_reply *reply, void *user)
{
    struct evb_lease *lease = user;
    struct evb_lease_answer answer;
    lease->asked = false;
    if (!reply)
        return; /* evb_lease_lost() follows */
    bool error = reply->kind == EVB_REPLY_ERROR;
    /* The key of witness.lua is optional, but Redis checks it before it runs the script. If the
     * call is also denied without it, it was not the cause, and the next attempt has it again. */
    bool key_denied = evb_reply_is_error(reply, EVB_ERROR_KEY);
    if (key_denied)
        lease->own_keys_only = !lease->own_keys_only;
    if (key_denied && lease->own_keys_only) {
        evb_lease_question(lease, lease->leaving);
    } else if (lease->leaving) {
        if (error)
            evb_log(&lease->bus->log, EVBUS_LOG_WARNING,
                    "leader %s: the next leader may have to wait for lease.ttl: %s", lease->name,
                    reply->text);
        on_left(lease);
    } else if (error || !evb_lease_read(reply, lease->asked_count, &answer)) {
        on_refused(lease, error ? reply->text : "malformed reply of the script");
    } else {
        lease->above = answer.fence > lease->above ? answer.fence : lease->above;
        lease->looks = false;
        if (answer.policy)
            evb_recover_warn_of_eviction(lease->bus, answer.policy);
        if (lease->closing || lease_is_deserted(lease)) {
            lease->holds = answer.outcome != EVB_LEASE_OTHERS;
            if (answer.outcome == EVB_LEASE_GAINED) /* their places are of before */
                evb_lease_tell_members(lease, EVB_TURN_GAINING);
            lease_leave(lease);
        } else if (answer.outcome == EVB_LEASE_OTHERS)
            on_others(lease, &answer);
        else
            on_held(lease, &answer);
    }
}
