/* it_dedup.c - publish.dedup: Redis accepts one event for each type and id within the window. */
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/middle.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { SOON = 15000 };

#define HISTORY "XLEN evbus:history:{0}"
#define KEY     "evbus:once:{0}:evbus:events:t a"

static struct server *server;

static void begin(void)
{
    server = server_start("");
}

static void end(void)
{
    server_free(server);
}

static evbus *open_with(const char *key, const char *value)
{
    evbus *bus = server_bus(server, "publish.dedup", "1h", key, value, NULL);
    expect_connected(bus, SOON);
    return bus;
}

static evbus_event *event_with(const char *type, const char *id)
{
    evbus_event *event = evbus_event_new(type);
    ck_assert_int_eq(evbus_event_set_json(event, "1", 1), 0);
    ck_assert_int_eq(id ? evbus_event_set_id(event, id) : 0, 0);
    return event;
}

static void publish(evbus *bus, const char *type, const char *id)
{
    evbus_event *event = event_with(type, id);
    ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
    evbus_event_unref(event);
}

static void flush(evbus *bus)
{
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
}

static struct {
    atomic_int count;
    int outcome, error;
    int64_t receivers;
    bool has_position;
} report;

static void on_report(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    (void)user;
    report.outcome = outcome;
    report.error = error;
    report.receivers = receivers;
    report.has_position = evbus_event_position(event) != NULL;
    report.count++;
}

static void publish_reported(evbus *bus, evbus_event *event)
{
    report.count = 0;
    ck_assert_int_gt(evbus_publish_report(bus, event, 0, on_report, NULL), 0);
    evbus_event_unref(event);
}

static int outcome_of(evbus *bus, evbus_event *event)
{
    publish_reported(bus, event);
    expect_count(&report.count, 1, SOON);
    return report.outcome;
}

static bool is_duplicate(evbus *bus, const char *type, const char *id)
{
    ck_assert_int_eq(outcome_of(bus, event_with(type, id)), EVBUS_ACKED);
    ck_assert_int_eq(report.error, 0);
    return report.receivers == EVBUS_DUPLICATE;
}

static void await_number(const char *command, long long number)
{
    for (struct wait w = wait_for(SOON); server_command(server, command) != number;)
        ck_assert_msg(wait_more(&w), "%s is not %lld", command, number);
}

static const char *const variants[][2] = {{NULL, NULL},
                                          {"history.enabled", "no"},
                                          {"history.exclude", "t"},
                                          {"wire.format", "cloudevents"}};

START_TEST(duplicate_reaches_nobody)
{
    static atomic_int own, remote, jobs, last;
    own = remote = jobs = last = 0;
    evbus *first = open_with(NULL, NULL), *second = open_with(variants[_i][0], variants[_i][1]);
    bus_subscribe(second, "t", NULL, handle_count, &own);
    ck_assert_int_eq(evbus_sub_wait(bus_subscribe(first, "t", NULL, handle_count, &remote),
                                    suite_patience(SOON)),
                     0);
    ck_assert_int_eq(evbus_sub_wait(bus_subscribe(first, "t", "group=g", handle_count, &jobs),
                                    suite_patience(SOON)),
                     0);
    ck_assert_int_eq(
        evbus_sub_wait(bus_subscribe(first, "u", NULL, handle_count, &last), suite_patience(SOON)),
        0);
    ck_assert_int_eq(
        evbus_sub_wait(bus_subscribe(second, "u", NULL, handle_count, &last), suite_patience(SOON)),
        0);
    ck_assert(!is_duplicate(second, "t", "a"));
    long long stored = server_command(server, HISTORY);
    ck_assert(is_duplicate(first, "t", "a"));
    ck_assert(is_duplicate(second, "t", "a"));
    ck_assert(!report.has_position);
    ck_assert_int_eq(server_command(server, HISTORY), stored);
    ck_assert(!is_duplicate(second, "u", "a"));
    expect_count(&last, 2, SOON);
    expect_count(&jobs, 1, SOON);
    await_number("XLEN evbus:group:{0}:g:evbus:events:t", 0);
    ck_assert_msg(own == 1 && remote == 1 && jobs == 1, "%d %d %d", own, remote, jobs);
    ck_assert_int_eq(evbus_stat(second, "deduplicated"), 1);
    ck_assert_int_eq(evbus_stat(first, "kept"), 0);
    expect_accounts(second);
    bus_end(first);
    bus_end(second);
}
END_TEST

START_TEST(only_given_ids_with_the_setting_are_checked)
{
    evbus *with = open_with(NULL, NULL), *without = server_bus(server, NULL);
    ck_assert(!is_duplicate(without, "t", "a"));
    ck_assert(!is_duplicate(with, "t", NULL));
    char *keys = server_text(server, "KEYS evbus:once:*");
    ck_assert_str_eq(keys, "");
    free(keys);
    ck_assert(!is_duplicate(with, "t", "a"));
    ck_assert(!is_duplicate(without, "t", "a"));
    bus_end(with);
    bus_end(without);
}
END_TEST

START_TEST(id_expires_without_a_publisher)
{
    evbus *bus = open_with("publish.dedup", "50ms");
    ck_assert(!is_duplicate(bus, "t", "a"));
    bus_end(bus);
    EXPECT_SOON(server_command(server, "EXISTS %s", KEY) == 0);
    bus = open_with(NULL, NULL);
    ck_assert(!is_duplicate(bus, "t", "a"));
    ck_assert_int_gt(server_command(server, "PTTL %s", KEY), 3000000);
    bus_end(bus);
}
END_TEST

/* Events without an id are coalesced around those that are checked. */
static void race(evbus *buses[2])
{
    enum { IDS = 300 };
    for (int i = 0; i < 2 * IDS; i++) {
        char type[16], id[16];
        snprintf(type, sizeof type, "t%d", i / 60);
        snprintf(id, sizeof id, "%d", i / 2);
        for (int n = 0; n < 4; n++)
            publish(buses[i % 2], type, n < 2 ? NULL : id);
    }
    flush(buses[0]);
    flush(buses[1]);
    ck_assert_int_eq(evbus_stat(buses[0], "kept") + evbus_stat(buses[1], "kept"), 5 * IDS);
    ck_assert_int_eq(evbus_stat(buses[0], "deduplicated") + evbus_stat(buses[1], "deduplicated"),
                     3 * IDS);
    bus_end(buses[0]);
    bus_end(buses[1]);
}

START_TEST(racing_publishers_with_coalescing)
{
    race((evbus *[]){open_with("publish.coalesce", "yes"), open_with("publish.coalesce", "yes")});
}
END_TEST

START_TEST(racing_publishers_in_a_cluster)
{
    struct cluster cluster;
    evbus *buses[2];
    cluster_start(&cluster, 2, false);
    for (int i = 0; i < 2; i++)
        buses[i] = bus_with("redis.url", cluster.url, "publish.dedup", "1h", NULL);
    race(buses);
    cluster_free(&cluster);
}
END_TEST

/* With _i == 1 the publisher's mark has expired, too. */
START_TEST(resent_event_is_no_duplicate)
{
    struct middle *middle = middle_start();
    struct middle_act act = {.kind = MIDDLE_PASS, .path = server->socket};
    char url[40];
    middle_become(middle, &act, NULL);
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", middle_port(middle));
    evbus *bus = bus_with("redis.url", url, "publish.dedup", "1h", NULL);
    ck_assert(!is_duplicate(bus, "t", "first"));
    middle_mute(middle);
    publish_reported(bus, event_with("t", "a"));
    await_number(HISTORY, 2);
    char *mark = server_text(server, "KEYS evbus:history:{0}:mark:*");
    mark[strcspn(mark, "\n")] = '\0';
    ck_assert_int_eq(_i ? server_command(server, "DEL %s", mark) : 1, 1);
    free(mark);
    middle_become(middle, &act, NULL);
    expect_count(&report.count, 1, SOON);
    ck_assert_int_eq(report.outcome, EVBUS_ACKED);
    ck_assert_int_eq(report.receivers, -1);
    ck_assert_int_eq(evbus_stat(bus, "deduplicated"), 0);
    ck_assert_int_eq(server_command(server, HISTORY), 2);
    bus_end(bus);
    middle_free(middle);
}
END_TEST

START_TEST(rolled_back_event_is_restored)
{
    struct server *master = server_plan(true, "");
    char text[100];
    server_run(master);
    snprintf(text, sizeof text, "sentinel monitor mymaster 127.0.0.1 %d 1", master->port);
    struct server *sentinel = server_plan(true, text);
    sentinel->sentinel = true;
    server_run(sentinel);
    snprintf(text, sizeof text, "127.0.0.1:%d", sentinel->port);
    evbus *bus = bus_with("sentinel.hosts", text, "failover.window", "60s", "publish.dedup", "1h",
                          "reconnect.backoff.max", "100ms", NULL);
    ck_assert(!is_duplicate(bus, "t", "a"));
    ck_assert_int_eq(server_command(master, "SAVE"), 0);
    ck_assert(!is_duplicate(bus, "t", "b"));
    ck_assert(is_duplicate(bus, "t", "b"));
    server_kill(master);
    server_run(master);
    ck_assert(is_duplicate(bus, "t", "b"));
    ck_assert_int_eq(server_command(master, HISTORY), 2);
    ck_assert_int_eq(evbus_stat(bus, "deduplicated"), 2);
    bus_end(bus);
    server_free(sentinel);
    server_free(master);
}
END_TEST

START_TEST(events_from_the_outbox_file_are_checked)
{
    char file[200];
    snprintf(file, sizeof file, "%s/outbox-%d", suite_folder(), (int)getpid());
    server_kill(server);
    evbus *bus = server_bus(server, "publish.dedup", "1h", "outbox.file", file, "outbox.bytes",
                            "1MiB", variants[_i][0], variants[_i][1], NULL);
    publish(bus, "t", "a");
    publish(bus, "t", "b \"quoted\"");
    publish(bus, "t", "c");
    bus_end(bus);
    server_run(server);
    evbus *other = open_with(NULL, NULL);
    ck_assert(!is_duplicate(other, "t", "b \"quoted\""));
    bus = server_bus(server, "publish.dedup", "1h", "outbox.file", file, "outbox.bytes", "1MiB",
                     NULL);
    flush(bus);
    ck_assert_int_eq(evbus_stat(bus, "deduplicated"), 1);
    ck_assert(is_duplicate(other, "t", "c"));
    bus_end(bus);
    bus_end(other);
    unlink(file);
}
END_TEST

START_TEST(scheduled_event_is_checked_when_it_is_scheduled)
{
    evbus *bus = open_with(NULL, NULL);
    for (int i = 0; i < 2; i++) {
        evbus_event *event = event_with("t", "a");
        ck_assert_int_eq(evbus_event_set_delay(event, i ? 3600000 : 50), 0);
        ck_assert_int_eq(outcome_of(bus, event), EVBUS_ACKED);
        ck_assert_int_eq(report.receivers, i ? EVBUS_DUPLICATE : 0);
    }
    await_number(HISTORY, 1);
    ck_assert_int_eq(server_command(server, "ZCARD evbus:later:{0}"), 0);
    bus_end(bus);
}
END_TEST

/* Without the script, the event must not go out unchecked. */
START_TEST(refused_event_leaves_its_id_free)
{
    const char *rules = _i ? "ACL SETUSER app on >secret ~* &* +@all -eval -evalsha"
                           : "ACL SETUSER app on >secret ~* resetchannels &evbus:inbox:* +@all";
    ck_assert_int_eq(server_command(server, rules), 0);
    evbus *denied = server_bus(server, "publish.dedup", "1h", "redis.username", "app",
                               "redis.password", "secret", NULL);
    evbus *bus = open_with(NULL, NULL);
    ck_assert_int_eq(outcome_of(denied, event_with("t", "a")), EVBUS_FAILED);
    ck_assert_int_eq(report.error, EVBUS_EDENIED);
    ck_assert(!is_duplicate(bus, "t", "a"));
    bus_end(denied);
    bus_end(bus);
}
END_TEST

START_TEST(event_that_waited_for_memory_is_no_duplicate)
{
    evbus *bus = open_with(NULL, NULL);
    ck_assert(!is_duplicate(bus, "t", "first"));
    ck_assert_int_eq(server_command(server, "CONFIG RESETSTAT"), 0);
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory 1"), 0);
    publish_reported(bus, event_with("t", "a"));
    for (struct wait w = wait_for(SOON); true;) {
        char *errors = server_text(server, "INFO errorstats");
        bool refused = strstr(errors, "errorstat_") != NULL; /* Redis 6.2 does not call it OOM */
        free(errors);
        if (refused)
            break;
        ck_assert(wait_more(&w));
    }
    ck_assert_int_eq(server_command(server, "EXISTS %s", KEY), 0);
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory 0"), 0);
    expect_count(&report.count, 1, SOON);
    ck_assert_int_eq(report.receivers, 0);
    ck_assert_int_eq(server_command(server, HISTORY), 2);
    bus_end(bus);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("dedup");
    TCase *tests = tcase_create("server");
    tcase_add_checked_fixture(tests, begin, end);
    tcase_set_timeout(tests, 120);
    tcase_add_loop_test(tests, duplicate_reaches_nobody, 0, 4);
    tcase_add_test(tests, only_given_ids_with_the_setting_are_checked);
    tcase_add_test(tests, id_expires_without_a_publisher);
    tcase_add_test(tests, racing_publishers_with_coalescing);
    tcase_add_loop_test(tests, resent_event_is_no_duplicate, 0, 2);
    tcase_add_loop_test(tests, events_from_the_outbox_file_are_checked, 2, 4);
    tcase_add_test(tests, scheduled_event_is_checked_when_it_is_scheduled);
    tcase_add_loop_test(tests, refused_event_leaves_its_id_free, 0, 2);
    tcase_add_test(tests, event_that_waited_for_memory_is_no_duplicate);
    suite_add_tcase(suite, tests);
    suite_add(suite, "rolled_back_event_is_restored", rolled_back_event_is_restored, 120);
    suite_add(suite, "racing_publishers_in_a_cluster", racing_publishers_in_a_cluster, 120);
    return suite_run(suite, argc, argv);
}
