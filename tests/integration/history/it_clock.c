/* it_clock.c - machines whose clocks do not agree, or are set while all runs. */
#include "base/clock.h"
#include "harness/bus.h"
#include "harness/clock.h"
#include "harness/must.h"
#include "harness/process.h"
#include "harness/recorder.h"
#include "harness/suite.h"
#include "harness/until.h"
#include "harness/leader_book.h"
#include "harness/leader_member.h"
#include "harness/soon.h"
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { TTL_MS = 1000, HOUR_S = 3600 };

static struct server *server;
static evbus *from;
static struct leader_member members[2];

/* ---- leases of the dead ---- */

static void start_member(int i, const char *options)
{
    struct leader_member *member = &members[i];
    memset(member, 0, sizeof *member);
    snprintf(member->book, sizeof member->book, "%s/book.%d", suite_folder(), i);
    snprintf(member->pattern, sizeof member->pattern, "t.*");
    snprintf(member->options, sizeof member->options, "%s", options);
    snprintf(member->settings, sizeof member->settings, "bus.name=m%d workers=2 lease.ttl=%dms", i,
             TTL_MS);
    remove(member->book);
    leader_member_start(member, server);
    leader_member_ask(member, "connected %d", suite_patience(SOON));
    leader_member_ask(member, "wait %d", suite_patience(SOON));
}

static void publish(int first, int last)
{
    for (int n = first; n <= last; n++)
        while (publish_numbered(from, "t.n", 0, n) < 0)
            nap_us(1000);
    ck_assert_int_eq(evbus_flush(from, suite_patience(SOON)), 0);
}

static struct leader_book read_books(void)
{
    const char *paths[] = {members[0].book, members[1].book};
    struct leader_book book;
    leader_book_read(&book, paths, 2);
    return book;
}

/* Handler calls with all of 1..count began, in either. */
static void expect_all(int count, int ms)
{
    struct wait wait = wait_for(ms);
    int lost;
    do {
        struct leader_book book = read_books();
        lost = leader_book_lost(&book, count, NULL);
        leader_book_free(&book);
    } while (lost && wait_more(&wait));
    ck_assert_int_eq(lost, 0);
}

static void expect_calls(int member, size_t at_least)
{
    struct wait wait = wait_for(SOON);
    size_t count;
    do {
        struct leader_book book = read_books();
        count = leader_book_count(&book, LEADER_EVENT, member);
        leader_book_free(&book);
    } while (count < at_least && wait_more(&wait));
    ck_assert_uint_ge(count, at_least);
}

static bool are_claimed(void *count)
{
    return server_command(server, "EVAL %s 0",
                          "return #redis.call('KEYS', 'evbus:claim:c:[^{]*')") >= *(int *)count;
}

enum { LEADER, DURABLE, CLAIM, KINDS };
static const char *const kinds[] = {
    [LEADER] = "leader=c", [DURABLE] = "durable=d", [CLAIM] = "claim=c deliver=workers"};

/* What the first one held when it was killed lasts as long as ever, and not until the server's
 * clock has caught up. */
START_TEST(server_set_back)
{
    server = clock_server_start(HOUR_S);
    from = server_bus(server, NULL);
    expect_connected(from, SOON);
    start_member(0, kinds[_i]);
    publish(1, 10);
    expect_all(10, SOON);
    if (_i == CLAIM) { /* it needs the live events, but must not claim them yet */
        start_member(1, kinds[_i]);
        process_suspend(members[1].child.pid);
    }
    leader_member_ask(&members[0], "gate 11");
    publish(11, 60);
    expect_calls(0, 11);
    int claims = _i == CLAIM ? 60 : 0;
    ck_assert(until(are_claimed, &claims, SOON));
    leader_member_kill(&members[0]);
    clock_server_set(server, 0);
    int64_t killed_us = now_us();
    if (_i == CLAIM)
        kill(members[1].child.pid, SIGCONT);
    else /* any earlier, it could take over a lease that was renewed late */
        start_member(1, kinds[_i]);
    expect_all(60, 10 * TTL_MS);
    printf("figure: %s: taken over after %lld ms (lease.ttl=%d ms)\n", kinds[_i],
           (long long)(now_us() - killed_us) / 1000, TTL_MS);
    leader_member_end(&members[1]);
    bus_end(from);
    server_free(server);
}
END_TEST

/* ---- what a new leader is told ---- */

static _Atomic int64_t since_us; /* Unix time */

static int on_poll(evbus_sub *sub, evbus_event *event, void *user)
{
    char since[30] = "";
    const char *data = evbus_event_data(event, NULL);
    (void)sub;
    (void)user;
    ck_assert_int_eq(sscanf(data, "{\"reason\":\"takeover\",\"since\":\"%29[^\"]", since), 1);
    atomic_store(&since_us, time_us_of(since));
    return 0;
}

/* Since when nobody led is told by this machine's clock, as all its times are. */
START_TEST(taken_over_since)
{
    server = clock_server_start(_i ? HOUR_S : -HOUR_S);
    long long server_ms = clock_server_ms(server);
    server_command(server, "HSET evbus:leader:{0}:c owner dead fence 7 renewed %lld until %lld",
                   server_ms - 600000, server_ms - 599000);
    from = server_bus(server, "history.enabled", "no", "lease.ttl", "10m", NULL);
    bus_subscribe(from, "t.*", "leader=c", on_poll, NULL);
    EXPECT_SOON(atomic_load(&since_us) != 0);
    int64_t ago_s = (now_wall_us() - atomic_load(&since_us)) / 1000000;
    ck_assert_int_ge(ago_s, 590);
    ck_assert_int_lt(ago_s, 700);
    bus_end(from);
    server_free(server);
}
END_TEST

/* ---- requests ---- */

static int answer(evbus_sub *sub, evbus_event *request, void *user)
{
    evbus_event *reply = evbus_event_new("answer");
    int rc = evbus_reply(*(evbus **)user, request, reply);
    (void)sub;
    evbus_event_unref(reply);
    return rc;
}

static int ask(evbus *bus)
{
    evbus_event *request = evbus_event_new("ask");
    evbus_event *reply = evbus_request(bus, request, suite_patience(2000));
    int rc = reply ? 0 : evbus_last_code();
    evbus_event_unref(request);
    evbus_event_unref(reply);
    return rc;
}

static int64_t elsewhere_us;

static int64_t clock_elsewhere(void)
{
    return now_wall_us() + elsewhere_us;
}

/* This program once more, on a machine with a clock of its own: "<program> answers SOCKET SECONDS",
 * until its input ends, or "asks", once. */
static int be_elsewhere(const char *what, const char *socket, const char *ahead_s)
{
    elsewhere_us = atoll(ahead_s) * 1000000;
    evb_clock_set(clock_elsewhere, NULL);
    evbus_config *config = patient_config();
    evbus_config_set(config, "redis.path", socket);
    evbus *bus = evbus_open(config);
    evbus_config_free(config);
    evbus_sub *sub =
        strcmp(what, "answers") == 0 ? evbus_subscribe(bus, "ask", NULL, answer, &bus) : NULL;
    int rc = sub ? evbus_sub_wait(sub, suite_patience(SOON)) : 0;
    evbus_wait_connected(bus, suite_patience(SOON));
    printf("%d\n", sub ? rc : ask(bus));
    fflush(stdout);
    while (sub && getchar() != EOF)
        ;
    evbus_free(bus);
    if (sub)
        evbus_unsubscribe(sub);
    return 0;
}

static void start_elsewhere(struct child *child, const char *what, int ahead_s)
{
    char ahead[20];
    const char *const words[] = {"/proc/self/exe", what, server->socket, ahead, NULL};
    snprintf(ahead, sizeof ahead, "%d", ahead_s);
    child_start(child, words);
}

static const int ahead[] = {HOUR_S, -HOUR_S, 5, -5};

/* The one or the other has a clock that is wrong: what counts is the time that is given. */
START_TEST(requests)
{
    struct child child;
    server = server_start(NULL);
    from = server_bus(server, NULL);
    expect_connected(from, SOON);
    start_elsewhere(&child, "answers", ahead[_i]);
    ck_assert_str_eq(child_line(&child), "0");
    must(ask(from) == 0);
    child_kill(&child);
    must_subscribe(from, "ask", NULL, answer, &from);
    start_elsewhere(&child, "asks", ahead[_i]);
    ck_assert_str_eq(child_line(&child), "0");
    child_kill(&child);
    ck_assert_int_eq(evbus_stat(from, "late_requests"), 0);
    bus_end(from);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    int status = leader_member_main(argc, argv);
    if (status >= 0)
        return status;
    if (argc == 4 && (!strcmp(argv[1], "answers") || !strcmp(argv[1], "asks")))
        return be_elsewhere(argv[1], argv[2], argv[3]);
    Suite *suite = suite_create("clock");
    TCase *leases = tcase_create("leases");
    suite_set_timeout(leases, 60);
    tcase_add_loop_test(leases, server_set_back, 0, KINDS);
    tcase_add_loop_test(leases, taken_over_since, 0, 2);
    suite_add_tcase(suite, leases);
    suite_add_loop(suite, NULL, requests, 60, 4);
    return suite_run(suite, argc, argv);
}
