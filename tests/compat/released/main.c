/*
 * main.c - processes of the newest release and of this tree share a Redis, each in each role:
 * what one publishes the other gets, what one leaves the other goes on with. A third kind of member
 * is a program that was compiled against the released header and runs on today's library. The name
 * under which this program is called selects the release: beside_RELEASE.
 */
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/server.h"
#include "harness/suite.h"
#include "harness/until.h"
#include "compat/released/members.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* A word behind a "+" is today's wire.format. */
static const char *const pairs[][2] = {
    {"released", "today"},   {"today", "released"},        {"carried", "released"},
    {"released", "carried"}, {"today+zazzle", "released"}, {"today+cloudevents", "released"}};
enum { PAIRS = sizeof pairs / sizeof pairs[0] };

static struct server *server;
static const char *takeover = NO_TAKEOVER;

static void start(struct child *member, const char *kind)
{
    const char *format = strchr(kind, '+');
    member_start(member, kind);
    if (format)
        tell(member,
             "open redis.path=%s %s %s wire.format=%s key.prefix=evbus: "
             "channel.prefix=evbus:events:",
             server->socket, MEMBER_SETTINGS, takeover, format + 1);
    else
        tell(member, "open redis.path=%s %s %s", server->socket, MEMBER_SETTINGS, takeover);
}

static void setup(struct child members[2], int i)
{
    server = server_start("appendonly yes\nappendfsync always");
    start(&members[0], pairs[i][0]);
    start(&members[1], pairs[i][1]);
}

static void teardown(struct child members[2])
{
    finish(&members[0]);
    finish(&members[1]);
    server_free(server);
}

/* Every field of the envelope, text that needs quoting, bytes; and plain numbers both ways. */
START_TEST(live)
{
    struct child m[2];
    char sent[1100], first[1100];
    setup(m, _i);
    for (int i = 0; i < 2; i++) {
        tell(&m[i], "sub live ok task.*");
        tell(&m[i], "sub rich ok rich");
    }
    tell(&m[0], "publish task.a 1 200 0");
    tell(&m[1], "publish task.b 201 400 0");
    for (int i = 0; i < 2; i++)
        expect_once(&m[i], NULL, "live", 1, 400);
    tell(&m[0], "rich rich");
    snprintf(sent, sizeof sent, "%s", tell(&m[0], "last rich"));
    for (struct wait w = wait_for(FAST_MS); !*tell(&m[1], "last rich") && wait_more(&w);)
        continue;
    snprintf(first, sizeof first, "%s", tell(&m[1], "last rich"));
    ck_assert_str_eq(first, sent);
    ck_assert_ptr_nonnull(strstr(first, "trace-9|1700000000123000|0|blue/\\green|\x01\xff*"));
    teardown(m);
}
END_TEST

/* What waits in the history is read by whoever comes later, and once only by who was there. */
START_TEST(history)
{
    struct child m[2], late;
    setup(m, _i);
    tell(&m[0], "publish task.a 1 300 0");
    finish(&m[0]);
    tell(&m[1], "sub all ok task.* from=all");
    ck_assert_int_eq(await(&m[1], NULL, "all", 1, 300).reordered, 0);
    tell(&m[1], "publish task.a 301 600 0");
    start(&late, pairs[_i][0]);
    tell(&late, "sub all ok task.* from=all");
    ck_assert_int_eq(await(&late, NULL, "all", 1, 600).reordered, 0);
    tell(&late, "sub last ok task.* from=last");
    expect_once(&late, NULL, "last", 600, 600);
    expect_once(&m[1], NULL, "all", 1, 600);
    expect_once(&late, NULL, "all", 1, 600);
    m[0] = late;
    teardown(m);
}
END_TEST

/* An outage with a restart: both read what they missed. */
START_TEST(outage)
{
    struct child m[2];
    setup(m, _i);
    for (int i = 0; i < 2; i++)
        tell(&m[i], "sub all ok task.*");
    tell(&m[0], "publish task.a 1 100 0");
    expect_once(&m[1], NULL, "all", 1, 100);
    server_kill(server);
    server_run(server);
    tell(&m[0], "publish task.a 101 200 0");
    tell(&m[1], "publish task.b 201 300 0");
    for (int i = 0; i < 2; i++)
        expect_once(&m[i], NULL, "all", 1, 300);
    teardown(m);
}
END_TEST

/* The place of a durable subscription goes from one version to the other and back. */
START_TEST(durable)
{
    struct child m[2];
    setup(m, _i);
    for (int round = 0; round < 4; round++) {
        struct child *holder = &m[round % 2], *other = &m[(round + 1) % 2];
        int from = round * 100 + 1;
        tell(holder, "sub place ok task.* durable=reports");
        if (round > 0) /* published while nobody held it */
            expect_once(holder, NULL, "place", from - 50, from - 1);
        tell(other, "publish task.a %d %d 0", from, from + 49);
        expect_once(holder, NULL, "place", from, from + 49);
        tell(holder, "unsub place");
        tell(holder, "publish task.a %d %d 0", from + 50, from + 99);
    }
    teardown(m);
}
END_TEST

static void move_checkpoint(evbus *bus, const char *kind, const char *to)
{
    char position[48] = "";
    char *listing = evbus_durables_json(bus, suite_patience(FAST_MS));
    must(listing);
    ck_assert_int_eq(sscanf(strstr(listing, "\"position\""), "\"position\":\"%47[^\"]", position),
                     1);
    evbus_string_free(listing);
    must(evbus_durable_move(bus, kind, "reports", "task.*", position, to,
                            suite_patience(FAST_MS)) == 1);
}

/* The holder is the release, which needs no code for a move. It is stopped first, and killed later. */
START_TEST(moved_checkpoint)
{
    const char *kind = _i ? "leader" : "durable";
    struct child holder;
    server = server_start(NULL);
    evbus *bus = server_bus(server, NULL);
    expect_connected(bus, FAST_MS);
    start(&holder, "released");
    tell(&holder, "sub first ok task.* %s=reports", kind);
    tell(&holder, "publish task.a 1 20 0");
    expect_once(&holder, NULL, "first", 1, 20);
    finish(&holder);

    move_checkpoint(bus, kind, "all");
    takeover = QUICK_TAKEOVER;
    start(&holder, "released");
    tell(&holder, "sub again ok task.* %s=reports", kind);
    await(&holder, NULL, "again", 1, 20);
    child_kill(&holder);

    must(bus_publish(bus, "task.a", "{\"n\":21}") >= 0 &&
         evbus_flush(bus, suite_patience(FAST_MS)) == 0);
    move_checkpoint(bus, kind, "now");
    start(&holder, "released");
    tell(&holder, "publish task.a 22 22 0");
    server_command(server, "HSET evbus:%s:{0}:reports until 1", kind); /* ends the lease */
    tell(&holder, "sub last ok task.* %s=reports", kind);
    await(&holder, NULL, "last", 22, 22);
    ck_assert_int_eq(strspn(tell(&holder, "marks last 22"), "0"), 21);
    finish(&holder);
    bus_end(bus);
    server_free(server);
}
END_TEST

/* Members of both versions share jobs and dead letters. */
START_TEST(group)
{
    struct child m[2];
    setup(m, _i);
    tell(&m[0], "sub work ok job group=workers");
    tell(&m[1], "sub work ok job group=workers");
    tell(&m[0], "publish job 1 200 0");
    tell(&m[1], "publish job 201 400 0");
    expect_once(&m[0], &m[1], "work", 1, 400);

    tell(&m[0], "sub letters ok bad.dead");
    tell(&m[1], "sub bad fail bad group=failing");
    tell(&m[0], "publish bad 1 1 0");
    expect_once(&m[0], NULL, "letters", 1, 1);
    teardown(m);
}
END_TEST

/* A member dies with jobs in flight, and one of the other version gets them. */
START_TEST(group_takeover)
{
    struct child m[2];
    takeover = QUICK_TAKEOVER;
    setup(m, _i);
    tell(&m[1], "sub hold later held group=holders");
    tell(&m[0], "publish held 1 20 0");
    expect_once(&m[1], NULL, "hold", 1, 20);
    child_kill(&m[1]);
    tell(&m[0], "sub hold ok held group=holders");
    expect_once(&m[0], NULL, "hold", 1, 20);
    start(&m[1], pairs[_i][1]);
    teardown(m);
}
END_TEST

/* Both versions publish in turn, while each of them has a member and while neither does. */
START_TEST(pattern_group)
{
    struct child m[2];
    setup(m, _i);
    for (int round = 0, next = 1; round < 4; round++) {
        struct child *member = &m[round % 2];
        int from = next;
        for (int turn = 0; turn < 8; turn++, next += 10) {
            if (turn == (round ? 4 : 0))
                tell(member, "sub work%d ok job.* group=workers key=all", round);
            tell(&m[turn % 2], "publish job.a %d %d 0", next, next + 9);
        }
        char tag[] = {'w', 'o', 'r', 'k', (char)('0' + round), '\0'};
        ck_assert_int_eq(await(member, NULL, tag, from, next - 1).reordered, 0);
        expect_once(member, NULL, tag, from, next - 1);
        finish(member);
        start(member, pairs[_i][round % 2]);
    }
    teardown(m);
}
END_TEST

/* Each event is handled by one of both; a key is one bus's at a time. */
START_TEST(claim)
{
    struct child m[2];
    setup(m, _i);
    tell(&m[0], "sub once ok job claim=caches");
    tell(&m[1], "sub once ok job claim=caches");
    tell(&m[0], "publish job 1 200 0");
    tell(&m[1], "publish job 201 400 0");
    expect_once(&m[0], &m[1], "once", 1, 400);
    ck_assert_str_eq(tell(&m[0], "claim key"), "1");
    ck_assert_str_eq(tell(&m[1], "claim key"), "0");
    tell(&m[0], "release key");
    for (struct wait w = wait_for(FAST_MS); atoi(tell(&m[1], "claim key")) != 1;)
        ck_assert(wait_more(&w));
    ck_assert_str_eq(tell(&m[0], "claim key"), "0");
    teardown(m);
}
END_TEST

START_TEST(standby_gets_nothing)
{
    struct child m[2];
    setup(m, _i);
    for (int i = 0; i < 2; i++)
        tell(&m[i], "sub lead ok task.* leader=chief");
    tell(&m[1], "publish task.a 1 50 0");
    expect_once(&m[0], NULL, "lead", 1, 50);
    expect_once(&m[0], &m[1], "lead", 1, 50);
    teardown(m);
}
END_TEST

/* One leads; when it dies, the other goes on where it was, with a higher number. */
START_TEST(leader)
{
    struct child m[2];
    takeover = QUICK_TAKEOVER;
    setup(m, _i);
    for (int round = 0; round < 3; round++) {
        struct child *holder = &m[round % 2], *next = &m[(round + 1) % 2];
        int from = round * 100 + 1;
        if (round == 0)
            tell(holder, "sub lead ok task.* leader=chief");
        tell(next, "publish task.a %d %d 0", from, from + 49);
        long long before = await(holder, NULL, "lead", from, from + 49).fence;
        ck_assert_int_gt(before, 0);
        tell(next, "sub lead ok task.* leader=chief");
        child_kill(holder);
        tell(next, "publish task.a %d %d 0", from + 50, from + 99);
        ck_assert_int_gt(await(next, NULL, "lead", from + 50, from + 99).fence, before);
        start(holder, pairs[_i][round % 2]);
    }
    teardown(m);
}
END_TEST

START_TEST(request)
{
    struct child m[2];
    setup(m, _i);
    for (int i = 0; i < 2; i++) {
        tell(&m[i], "sub ask%d reply ask.%d", i, i);
        for (int n = 1; n <= 20; n++)
            ck_assert_int_eq(atoi(tell(&m[!i], "ask ask.%d %d", i, n) + 5), 2 * n);
    }
    teardown(m);
}
END_TEST

/* Batches are one event of another type, and their members' envelopes stand in its data. */
START_TEST(batch)
{
    struct child m[2];
    setup(m, _i);
    tell(&m[1], "sub batch ok tick.batch");
    tell(&m[0], "publish tick 1 20 8");
    for (struct wait w = wait_for(FAST_MS); strlen(tell(&m[1], "last batch")) == 0;)
        ck_assert(wait_more(&w));
    ck_assert_ptr_nonnull(strstr(tell(&m[1], "last batch"), "|{\"events\":[{\"eventId\":"));
    teardown(m);
}
END_TEST

static void add(Suite *suite, const char *name, const TTest *test)
{
    TCase *tcase = tcase_create(name);
    suite_set_timeout(tcase, 60);
    tcase_add_loop_test(tcase, test, 0, PAIRS);
    suite_add_tcase(suite, tcase);
}

int main(int argc, char **argv)
{
    members_locate(argv[0]);
    Suite *suite = suite_create("beside the released version");
    add(suite, "live", live);
    add(suite, "history", history);
    add(suite, "outage", outage);
    add(suite, "durable", durable);
    suite_add_loop(suite, NULL, moved_checkpoint, 60, 2);
    add(suite, "group", group);
    add(suite, "group_takeover", group_takeover);
    add(suite, "pattern_group", pattern_group);
    add(suite, "claim", claim);
    add(suite, "standby", standby_gets_nothing);
    add(suite, "leader", leader);
    add(suite, "request", request);
    add(suite, "batch", batch);
    return suite_run(suite, argc, argv);
}
