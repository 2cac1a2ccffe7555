/* stored_leases.c - the cases of stored.c for what the leases of durable subscriptions and leaders
 * record: crashes, moves, releases, the times of polls and the service. */
#include "compat/stored.h"
#include "harness/soon.h"
#include "harness/until.h"
#include <stdlib.h>
#include <string.h>

#define LEADER_KEY "evbus:leader:{0}:reports"

static const char *const holders[] = {"durable", "leader"};

/* Leaves a checkpoint after event 1. */
static void save_checkpoint(const char *holder)
{
    struct child member;
    start(&member, first_kind, "");
    tell(&member, "sub work ok task %s=reports", holder);
    tell(&member, "publish task 1 1 0");
    await(&member, NULL, "work", 1, 1);
    finish(&member);

    start(&member, first_kind, "");
    tell(&member, "publish task 2 2 0");
    finish(&member);
}

/* A durable subscription would report that its name is in use. */
static void start_after_lease(struct child *member, const char *kind, const char *holder)
{
    static const char is_free[] =
        "local time, ends = redis.call('TIME'), redis.call('HGET', KEYS[1], 'until') or 0 "
        "return time[1] * 1000 > tonumber(ends) and 1 or 0";
    EXPECT_SOON(server_command(server, "EVAL %s 1 evbus:%s:{0}:reports", is_free, holder) == 1);
    start(member, kind, "");
}

static void get_stuck_at_event_2(struct child *member, const char *kind, const char *holder)
{
    start_after_lease(member, kind, holder);
    tell(member, "sub work fail task %s=reports retries=100", holder);
    await(member, NULL, "work", 2, 2);
}

static bool has_crashes(const char *holder)
{
    char command[80];
    snprintf(command, sizeof command, "HKEYS evbus:%s:{0}:reports", holder);
    return reply_has(command, "crashed");
}

/* Each version counts one of two crashes. A graceful end removes the count. */
START_TEST(crash_counts)
{
    const char *holder = holders[variant_of(_i)];
    struct child member, admin;
    setup(_i, false);
    save_checkpoint(holder);
    for (int i = 0; i < 2; i++) {
        get_stuck_at_event_2(&member, first_kind, holder);
        child_kill(&member);
    }
    ck_assert(has_crashes(holder));

    get_stuck_at_event_2(&member, second_kind, holder);
    start(&admin, other_kind, "");
    ck_assert_msg(strstr(tell(&admin, "durables"), "\"crashes\":2"), "%s", admin.line);
    child_kill(&member);
    finish(&admin);

    start_after_lease(&member, second_kind, holder);
    tell(&member, "sub work ok task %s=reports", holder);
    ck_assert_int_eq(await(&member, NULL, "work", 2, 2).came[0], 0);
    finish(&member);
    ck_assert(!has_crashes(holder));
    teardown();
}
END_TEST

/* One version moves the checkpoint of a crashed holder. The other starts there, and does not take
 * the operator for a crashed holder. */
START_TEST(moved_checkpoints)
{
    static const char label[] = "\"position\":\"";
    const char *holder = holders[variant_of(_i)];
    struct child member;
    char position[64];
    setup(_i, false);
    save_checkpoint(holder);
    get_stuck_at_event_2(&member, first_kind, holder);
    child_kill(&member);

    start(&member, first_kind, "");
    const char *listed = strstr(tell(&member, "durables"), label);
    ck_assert(listed && sscanf(listed + strlen(label), "%63[^\"]", position) == 1);
    ck_assert_str_eq(tell(&member, "move %s reports task %s all", holder, position), "1");
    finish(&member);

    start_after_lease(&member, second_kind, holder);
    tell(&member, "sub work ok task %s=reports", holder);
    expect_in_order(&member, "work", 1, 2);
    ck_assert(!has_crashes(holder));
    finish(&member);
    teardown();
}
END_TEST

/* The candidate misses the leader's farewell, and waits again after reconnecting: a rollback could
 * have hidden a later leader. A new process leads at once, from the checkpoint. */
START_TEST(released_leases)
{
    struct child leader, candidate, successor;
    setup(_i, false);
    start(&leader, first_kind, NO_TAKEOVER);
    start(&candidate, second_kind, NO_TAKEOVER);
    tell(&leader, "sub lead ok task leader=reports");
    tell(&leader, "publish task 1 1 0");
    long long token = await(&leader, NULL, "lead", 1, 1).fence;
    tell(&candidate, "sub lead ok task leader=reports");
    await_count(server, "DEL evbus:leader-waiting:{0}:reports", 1);
    finish(&leader);

    tell(&candidate, "publish task 2 2 0");
    ck_assert_int_gt(server_command(server, "CLIENT KILL TYPE pubsub"), 0);
    await_count(server, "ZCARD evbus:leader-waiting:{0}:reports", 1);
    ck_assert_int_eq(server_command(server, "HEXISTS " LEADER_KEY " owner"), 0);

    start(&successor, second_kind, NO_TAKEOVER);
    tell(&successor, "sub lead ok task leader=reports");
    struct marks marks = await(&successor, NULL, "lead", 2, 2);
    ck_assert_int_gt(marks.fence, token);
    ck_assert_int_eq(marks.came[0], 0);
    finish(&candidate);
    finish(&successor);
    teardown();
}
END_TEST

/* Leads until it has handled an event, and returns the stored start of the interval. */
static long long lead_with_polls(const char *kind, int number)
{
    struct child leader;
    long long begun_us = 0;
    start(&leader, kind, NO_TAKEOVER);
    tell(&leader, "sub lead ok task leader=reports poll=1h when=always");
    tell(&leader, "publish task %d %d 0", number, number);
    await(&leader, NULL, "lead", number, number);
    finish(&leader);

    char *times = server_text(server, "HGET " LEADER_KEY " polled:task");
    ck_assert(times && sscanf(times, "%*s %lld", &begun_us) == 1 && begun_us > 0);
    free(times);
    return begun_us;
}

/* The successor continues the interval instead of starting its own. */
START_TEST(poll_times)
{
    setup(_i, false);
    long long begun_us = lead_with_polls(first_kind, 1);
    ck_assert_int_eq(lead_with_polls(second_kind, 2), begun_us);
    ck_assert_int_eq(lead_with_polls(other_kind, 3), begun_us);
    teardown();
}
END_TEST

/* Another service with an unrelated pattern is refused the name. */
START_TEST(recorded_service)
{
    struct child member;
    setup(_i, false);
    save_checkpoint("durable");
    start(&member, second_kind, "bus.name=copy");
    fprintf(member.to, "sub work ok mail durable=reports\n");
    fflush(member.to);
    const char *answer = child_line(&member);
    ck_assert_msg(answer && !strncmp(answer, "error", 5) && strstr(answer, "member"), "%s", answer);
    finish(&member);
    teardown();
}
END_TEST

void add_lease_cases(Suite *suite)
{
    add(suite, "crash_counts", crash_counts, 2);
    add(suite, "moved_checkpoints", moved_checkpoints, 2);
    add(suite, "poll_times", poll_times, 1);
    if (release_is_at_least("0.16.0"))
        add(suite, "recorded_service", recorded_service, 1);
    if (side_by_side)
        add(suite, "released_leases", released_leases, 1);
}
