/*
 * group_read.c - reads the entries of all groups of a bus, in rounds. Loop only.
 *
 * A round is one pipeline. Groups with a backlog take turns to get commands of their own, which do
 * not block. One more command covers all other groups, and blocks if the round has nothing else.
 * XREADGROUP has no limit in bytes, so each command asks for few entries, or for one of each group.
 * A large window is filled by fetch.lua instead, which has such a limit but costs Redis more.
 */
#include "features/group/group_read.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "features/group/group_announce.h"
#include "features/group/group_deliver.h"
#include "features/group/group_pending.h"
#include "features/group/group_reclaim.h"
#include "features/group/group_settle.h"
#include "features/group/group_trial.h"
#include <evbus.h>
#include <stdio.h>
#include <string.h>

enum {
    READ_STREAMS = 1990,  /* most in one command: hosted servers accept 3,999 arguments */
    READ_ENTRIES = 256,   /* most of one group in a round, without fetch.lua */
    BULK_LEAST = 128,     /* entries for which fetch.lua is used */
    BULK_BYTES = 3 << 18, /* that it is expected to return; less than budget.lua allows */
    REPLY_ENTRIES = 16,   /* most in one reply, unless it covers more groups than that */
    GUESS = 16 * 1024,    /* bytes of an entry, unless larger ones came recently */
    GROWTH = 4,           /* a round asks for this many times the entries that the last one read */
    ROTATE_MS = 100,      /* how long a command blocks if it cannot cover all groups, or be woken */
    STREAMS_PER_MS = 100, /* limits how often idle groups are polled beside a backlog */
    ERRORS_AT_ONCE = 1    /* then the next beat asks again */
};

/* The bytes that a round is expected to return at most. */
static int64_t budget(const struct evb_groups *all)
{
    return (int64_t)evb_redis_settings(all->redis)->max_frame / 4;
}

static int64_t entry_bytes(const struct evb_group *group)
{
    return group->read.largest > GUESS ? group->read.largest : GUESS;
}

static bool has_backlog(const struct evb_group *group)
{
    return group->read.state != EVB_READ_CAUGHT_UP;
}

static bool is_listed(const struct evb_group *group) /* in the latest round */
{
    return group->read.asked > 0;
}

static bool may_read(struct evb_group *group)
{
    return evb_group_stands(group) && evb_scan_allows_reading(group) &&
           group->presence == EVB_CONSUMER_PRESENT;
}

/* What a dead member had comes first: slots are kept for it. */
static int64_t room_to_read(struct evb_group *group)
{
    if (!may_read(group) || evb_trial_blocks_reading(group) || evb_takeover_blocks_reading(group))
        return 0;
    return evb_group_room(group) - evb_takeover_slots(group);
}

/* How many entries to ask for; 0: none. */
static int64_t wanted(struct evb_group *group)
{
    int64_t room = room_to_read(group), affordable = budget(group->all) / entry_bytes(group);
    return room > 0 ? evb_min(room, affordable > 1 ? evb_min(affordable, READ_ENTRIES) : 1) : 0;
}

/* How many entries to ask fetch.lua for; 0: none. `window`: see evb_group_adapt(). */
static int64_t wanted_in_bulk(struct evb_group *group, int64_t window)
{
    if (window < BULK_LEAST || !has_backlog(group))
        return 0;
    int64_t count = evb_min(window, BULK_BYTES / (group->read.largest + 1));
    count = evb_min(count, room_to_read(group));
    return count < BULK_LEAST ? 0 : count;
}

struct round {
    struct evb_buf commands;
    size_t count;           /* of commands */
    size_t entries;         /* most in one reply */
    struct evb_node served; /* groups that go to the end of the list */
};

static void enlist(struct evb_group *group, int64_t count)
{
    group->read.asked = count;
    group->read.received = 0;
}

static void end_turn(struct round *round, struct evb_group *group)
{
    evb_list_remove(&group->node);
    evb_list_push(&round->served, &group->node);
}

static void add_backlog(struct round *round, struct evb_group *group, int64_t count)
{
    const char *key = group->name.key;
    enlist(group, count);
    end_turn(round, group);
    for (; count > 0; count -= REPLY_ENTRIES, round->count++)
        evb_group_read(&group->all->wire, &round->commands, &key, 1, evb_min(count, REPLY_ENTRIES),
                       0);
}

static void add_bulk(struct round *round, struct evb_group *group, int64_t count)
{
    struct evb_args args = {0};
    enlist(group, count);
    end_turn(round, group);
    EVB_WORDS(&args.keys, group->name.key);
    EVB_WORDS(&args.values, group->all->wire.consumer, EVB_NUMBER(count),
              EVB_NUMBER(REPLY_ENTRIES));
    evb_script_begin(evb_redis_commands(group->all->redis)->scripts, &round->commands,
                     EVB_SCRIPT_FETCH, true, evb_args_count(&args));
    evb_args_write(&args, &round->commands);
    evb_args_fini(&args);
    round->count++;
}

static void add_backlogs(struct evb_groups *all, struct round *round)
{
    int64_t left = budget(all), now_us = evb_clock_mono_us();
    EVB_LIST_EACH(&all->list, node) {
        struct evb_group *group = evb_group_at(node);
        int64_t window = evb_group_adapt(group, now_us);
        int64_t bulk = left > 0 ? wanted_in_bulk(group, window) : 0;
        int64_t count = has_backlog(group) && left > 0 ? wanted(group) : 0;
        group->read.asked = 0;
        group->read.is_bulk = bulk > 0;
        if (bulk > 0) {
            left -= BULK_BYTES;
            add_bulk(round, group, bulk);
        } else if (count > 0) {
            count = evb_min(count, group->read.received > 0 ? GROWTH * group->read.received : 1);
            left -= count * entry_bytes(group);
            add_backlog(round, group, count);
        }
    }
}

/* One command for the groups without a known backlog. Returns how long it blocks. */
static int64_t add_idle(struct evb_groups *all, struct round *round)
{
    const char *key[READ_STREAMS];
    size_t count = 0;
    int64_t most = REPLY_ENTRIES, block_ms = round->count ? 0 : all->wire.beat_ms;
    bool rotates = false;
    EVB_LIST_EACH(&all->list, node) {
        struct evb_group *group = evb_group_at(node);
        int64_t room = has_backlog(group) ? 0 : wanted(group);
        rotates = rotates || (room > 0 && count == READ_STREAMS);
        if (room == 0 || rotates)
            continue;
        key[count++] = group->name.key;
        group->read.asked = room;
        most = evb_min(most, room);
        if (group->feed) /* what comes too late may be another member's */
            block_ms = evb_min(block_ms, all->reclaim_ms / 3);
    }
    if (count == 0)
        return 0;
    most = evb_min(most, count < REPLY_ENTRIES ? REPLY_ENTRIES / (int64_t)count : 1);
    EVB_LIST_EACH(&all->list, node) {
        if (is_listed(evb_group_at(node)))
            enlist(evb_group_at(node), most);
        if (is_listed(evb_group_at(node)) && rotates)
            end_turn(round, evb_group_at(node));
    }
    if (evb_clock_mono_ms() >= all->wire.bell_retry_ms)
        all->wire.bell_retry_ms = 0;
    block_ms = rotates || all->wire.bell_retry_ms ? evb_min(block_ms, ROTATE_MS) : block_ms;
    evb_group_read(&all->wire, &round->commands, key, count, most, block_ms);
    round->count++;
    round->entries = count > round->entries ? count : round->entries;
    all->poll_at_ms = evb_clock_mono_ms() + (int64_t)count / STREAMS_PER_MS;
    return block_ms;
}

static void read_now(struct evb_groups *all)
{
    struct round round = {.entries = REPLY_ENTRIES};
    evb_buf_init(&round.commands);
    evb_list_init(&round.served);
    add_backlogs(all, &round);
    bool polls = round.count == 0 || evb_clock_mono_ms() >= all->poll_at_ms;
    all->block_ms = polls ? add_idle(all, &round) : 0;
    EVB_LIST_EACH(&round.served, node) {
        evb_list_remove(node);
        evb_list_push(&all->list, node);
    }
    if (round.count > 0) { /* otherwise this runs again when a slot is freed */
        all->rung = all->read_failed = false;
        /* Twice the data leaves room for its encoding and the envelope. */
        evb_blocking_ask(&all->link, &round.commands, round.count,
                         round.entries * 2 * all->wire.max_data, all->block_ms);
    }
    evb_buf_fini(&round.commands);
}

/* Ends the read that blocks. */
static bool ring(struct evb_groups *all, evb_ask_fn fn)
{
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, all->wire.bell);
    return evb_redis_run(all->redis, EVB_SCRIPT_RING, &args, fn, all);
}

/* Does the command under way block a group that has room? Groups beyond READ_STREAMS wait. */
static bool is_wanted(struct evb_groups *all)
{
    size_t listed = 0;
    bool idle = false;
    if (all->block_ms == 0)
        return false;
    EVB_LIST_EACH(&all->list, node) {
        struct evb_group *group = evb_group_at(node);
        listed += is_listed(group);
        if (is_listed(group) || room_to_read(group) <= 0)
            continue;
        if (has_backlog(group))
            return true;
        idle = true;
    }
    return idle && listed < READ_STREAMS;
}

void evb_group_go(struct evb_groups *all)
{
    if (all->phase != EVB_GROUPS_RUNNING || all->errors > ERRORS_AT_ONCE)
        return;
    if (all->link.state == EVB_BLOCKING_IDLE)
        read_now(all);
    else if (all->link.state == EVB_BLOCKING_READING && !all->rung && is_wanted(all))
        all->rung = ring(all, evb_redis_ignore);
}

bool evb_group_stop_reading(struct evb_group *group)
{
    struct evb_groups *all = group->all;
    if (all->link.state != EVB_BLOCKING_READING || !is_listed(group))
        return true;
    if (!all->rung)
        all->rung = ring(all, evb_redis_ignore);
    return false;
}

/* What it was given goes back all the same. */
static void give_up(struct evb_groups *all)
{
    evb_blocking_close(&all->link);
    EVB_LIST_EACH(&all->list, node)
        if (evb_group_stands(evb_group_at(node)))
            evb_scan_start(evb_group_at(node), 0);
    evb_group_send_soon(all);
}

static void on_last_ring(const struct evb_reply *reply, void *user)
{
    struct evb_groups *all = user;
    if (reply && reply->kind == EVB_REPLY_ERROR && all->link.state == EVB_BLOCKING_READING)
        give_up(all);
}

void evb_group_end_reading(struct evb_groups *all)
{
    bool reads = all->link.state == EVB_BLOCKING_READING;
    if (reads && ring(all, on_last_ring))
        return;
    if (all->link.state != EVB_BLOCKING_IDLE)
        give_up(all);
}

void evb_group_remove_bell(struct evb_groups *all)
{
    const char *words[] = {"PEXPIRE", all->wire.bell, "0", NULL};
    evb_redis_send(all->redis, words, evb_redis_ignore, all);
}

/* ---- answers ---- */

/* It has done what it was for. */
static void settle_bell(struct evb_groups *all, const struct evb_reply *entries)
{
    struct evb_args args = {0};
    for (size_t i = 0; i < entries->count; i++)
        if (evb_reply_fits(entries->item[i], "[$.]"))
            EVB_WORDS(&args.values, entries->item[i]->item[0]->text);
    if (args.values.count == 0)
        return;
    EVB_WORDS(&args.keys, all->wire.bell);
    evb_redis_run(all->redis, EVB_SCRIPT_SETTLE, &args, evb_redis_ignore, all);
}

/* The read was sent for a member that has left since, and its older jobs come first. */
static void defer(struct evb_group *group, const struct evb_reply *entries)
{
    for (size_t i = 0; i < entries->count; i++) {
        struct evb_group_entry entry;
        struct evb_group_hand hand = {.times = 1};
        evb_group_entry_read(&entry, entries->item[i]);
        if (!entry.id)
            continue;
        snprintf(hand.id, sizeof hand.id, "%s", entry.id);
        evb_group_return(group, &hand, EVB_BACK_LEFT);
    }
    evb_group_send(group);
    evb_takeover_request_first(group);
}

static void take_stream(struct evb_groups *all, const struct evb_reply *stream)
{
    if (!evb_reply_fits(stream, "[$[*.]]"))
        return;
    const struct evb_reply *entries = stream->item[1];
    if (!strcmp(stream->item[0]->text, all->wire.bell)) {
        settle_bell(all, entries);
        return;
    }
    struct evb_group *group = evb_group_find(all, stream->item[0]->text);
    if (!group)
        return;
    group->read.largest -= group->read.largest / 8; /* large ones are remembered for a while */
    group->read.received += (int64_t)entries->count;
    group->backfill.read += (int64_t)entries->count;
    if (entries->count > 0 && evb_takeover_blocks_reading(group)) {
        defer(group, entries);
        return;
    }
    for (size_t i = 0; i < entries->count; i++) {
        int64_t bytes = (int64_t)evb_group_take(group, entries->item[i]);
        group->read.largest = bytes > group->read.largest ? bytes : group->read.largest;
    }
    if (entries->count > 0)
        evb_group_note_entry(group, entries->item[entries->count - 1]);
    evb_group_start_period(all);
}

/* NOGROUP: somebody has removed a stream, or all. Then each announces itself anew, reads when that
 * is done, and tells what it cost. */
static void on_error(struct evb_groups *all, const char *error)
{
    bool gone = evb_error_is(error, EVB_ERROR_NO_GROUP);
    if (all->read_failed) /* the commands of a round count once */
        return;
    all->read_failed = true;
    /* The bell has an expiry, so a full Redis may evict it after every heartbeat. */
    if (!all->wire.bell_retry_ms && evb_error_lacks_stream(error, all->wire.bell)) {
        all->wire.bell_retry_ms = evb_clock_mono_ms() + all->wire.beat_ms;
        return;
    }
    all->errors++;
    EVB_LIST_EACH(&all->list, node) {
        struct evb_group *group = evb_group_at(node);
        if (is_listed(group) && !gone)
            evb_group_error(group, "XREADGROUP", error);
        else if (evb_group_stands(group))
            evb_group_enter(group, EVB_GROUP_OPEN, 0, NULL);
    }
    if (all->errors <= ERRORS_AT_ONCE)
        evb_group_announce_all(all);
}

/* After a bulk read, a blocking one would return too few for a steady flow of jobs. */
static bool has_caught_up(const struct evb_group *group)
{
    return group->read.received < (group->read.is_bulk ? REPLY_ENTRIES : group->read.asked);
}

/* A group that returned all that it was asked for probably has more. Its next read follows the
 * handlers on the loop: before them, it would ask for the leftover slots only, and a prefetch would
 * take two round trips from then on. */
static void end_round(struct evb_groups *all, bool empty)
{
    bool soon = evb_clock_mono_ms() - all->link.asked_ms < evb_min(all->block_ms, ROTATE_MS) / 2;
    bool backlog = false, drains = false;
    EVB_LIST_EACH(&all->list, node) {
        struct evb_group *group = evb_group_at(node);
        if (is_listed(group) && has_caught_up(group))
            group->read.state = EVB_READ_CAUGHT_UP;
        else if (is_listed(group) && !has_backlog(group))
            group->read.state = EVB_READ_BACKLOG;
        evb_group_backfill_if_idle(group);
        backlog = backlog || (is_listed(group) && has_backlog(group));
        drains = drains || group->trial.drains; /* its takeover waits for this read */
    }
    if (!all->read_failed)
        all->errors = empty && soon ? all->errors + 1 : 0; /* the server does not block */
    /* Groups may have been announced again during a failure. */
    if (backlog || drains || all->read_failed)
        evb_group_send_soon(all);
    else
        evb_group_go(all);
}

static void on_answer(const struct evb_reply *reply, void *user)
{
    struct evb_groups *all = user;
    if (all->phase != EVB_GROUPS_RUNNING)
        evb_group_send_soon(all); /* who closes waits for this answer */
    if (reply->kind == EVB_REPLY_ERROR)
        on_error(all, reply->text);
    for (size_t i = 0, count = evb_reply_fits(reply, "[*.]") ? reply->count : 0; i < count; i++)
        take_stream(all, reply->item[i]);
    if (all->link.state == EVB_BLOCKING_IDLE)
        end_round(all, reply->count == 0);
}

static void show_link(struct evb_groups *all)
{
    EVB_LIST_EACH(&all->list, node)
        EVB_LIST_EACH(&evb_group_at(node)->members, at)
            evb_member_show(evb_member_at(at));
}

/* What an earlier connection was given, and did not bring, goes back first. */
static void on_up(void *user)
{
    struct evb_groups *all = user;
    EVB_LIST_EACH(&all->list, node)
        evb_scan_require(evb_group_at(node));
    show_link(all);
}

static void on_down(int error, const char *why, void *user)
{
    struct evb_groups *all = user;
    (void)why;
    /* The reply may have exceeded this bus's limit or client-output-buffer-limit, so the entries
     * are then read one at a time. */
    bool is_cut = error == EVBUS_EPARSE || error == EVBUS_ESYS || error == EVBUS_ETLS;
    EVB_LIST_EACH(&all->list, node) {
        struct evb_group *group = evb_group_at(node);
        if (!is_cut || !is_listed(group))
            continue;
        if (error != EVBUS_EPARSE && !group->read.is_bulk &&
            (group->read.asked == 1 || group->read.state == EVB_READ_CUT))
            evb_scan_isolate(group); /* smaller reads have not helped */
        EVB_LIST_EACH(&group->members, at)
            evb_prefetch_cut(&evb_member_at(at)->window, evb_clock_mono_us());
        group->read = (struct evb_group_reading){.state = EVB_READ_CUT, .largest = 4 * budget(all)};
    }
    show_link(all);
    if (all->phase != EVB_GROUPS_RUNNING)
        give_up(all);
}

const struct evb_blocking_hooks evb_group_link_hooks = {on_up, on_answer, on_down};
