/* it_own_writes.c - cancellations and queries see the earlier events of their bus without a flush,
 * and a cancellation never affects a later event. */
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/middle.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define WAITING "evbus:later:{0}"

enum { HOUR_MS = 3600000, DONE = 1000 };

static struct server *server;
static struct middle *middle;
static evbus *bus;

static void setup(void)
{
    server = server_plan(true, "repl-diskless-sync no\n");
    server_run(server);
    middle = NULL;
    bus = NULL;
}

static void teardown(void)
{
    if (bus)
        bus_end(bus);
    if (middle)
        middle_free(middle);
    server_free(server);
}

static void connect_directly(void)
{
    expect_connected(bus = server_bus(server, NULL), SOON);
}

static void connect_through_proxy(void)
{
    static struct middle_act act = {.kind = MIDDLE_PASS};
    char url[40];
    act.path = server->socket;
    middle = middle_start();
    middle_become(middle, &act, NULL);
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", middle_port(middle));
    expect_connected(bus = bus_with("redis.url", url, NULL), SOON);
}

static void schedule_in(const char *type, const char *id, const char *json, int64_t ms)
{
    evbus_event *event = evbus_event_new(type);
    evbus_event_set_id(event, id);
    evbus_event_set_json(event, json, strlen(json));
    evbus_event_set_delay(event, ms);
    must(evbus_publish_event(bus, event, 0) > 0);
    evbus_event_unref(event);
}

static void schedule(const char *id, const char *json)
{
    schedule_in("remind", id, json, HOUR_MS);
}

static void flush(void)
{
    must(evbus_flush(bus, SOON) == 0);
}

static void on_done(int result, void *slot)
{
    atomic_store((atomic_int *)slot, DONE + result);
}

static void cancel(const char *id, atomic_int *slot)
{
    ck_assert_int_eq(evbus_cancel_async(bus, "remind", id, on_done, slot), 0);
}

static int result_of(atomic_int *slot)
{
    expect_count(slot, 1, SOON);
    return atomic_load(slot) - DONE;
}

static void expect_stored(long long count)
{
    for (struct wait w = wait_for(SOON);
         server_command(server, "ZCARD " WAITING) != count && wait_more(&w);)
        continue;
    ck_assert_int_eq(server_command(server, "ZCARD " WAITING), count);
}

/* After a flush, Redis has only the scheduled event with this data; NULL: none. */
static void expect_only(const char *json)
{
    flush();
    evbus_list *list = evbus_history(bus, "waiting=yes", SOON);
    ck_assert_int_eq(evbus_list_count(list), json != NULL);
    if (json)
        ck_assert_str_eq(evbus_event_data(evbus_list_at(list, 0), NULL), json);
    evbus_list_free(list);
    expect_accounts(bus);
}

static void set_full(bool full)
{
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory %d", full), 0);
}

/* ---- cancellations ---- */

static int schedule_and_cancel(evbus_sub *sub, evbus_event *event, void *slot)
{
    (void)sub;
    (void)event;
    schedule("7", "1");
    cancel("7", slot);
    return 0;
}

START_TEST(from_a_handler)
{
    static const char *const options[] = {NULL, "deliver=inline", "deliver=workers", "group=g"};
    atomic_int done = 0;
    connect_directly();
    must_subscribe(bus, "order", options[_i], schedule_and_cancel, &done);
    bus_publish(bus, "order", "1");
    ck_assert_int_eq(result_of(&done), 1);
    expect_only(NULL);
    ck_assert_int_eq(evbus_close(bus, SOON), 0);
    char *keys = server_text(server, "EVAL %s 0",
                             "for _, key in ipairs(redis.call('KEYS', 'evbus:group:*order')) do "
                             "if redis.call('XLEN', key) > 0 then return key end end return ''");
    ck_assert_str_eq(keys, ""); /* the job was acknowledged */
    free(keys);
}
END_TEST

START_TEST(before_the_first_connection)
{
    atomic_int done[4] = {0};
    server_stop(server);
    bus = server_bus(server, NULL);
    cancel("7", &done[0]);
    schedule("7", "1");
    cancel("7", &done[1]);
    cancel("7", &done[2]);
    schedule("7", "2");
    ck_assert_int_eq(evbus_cancel_async(bus, "other", "7", on_done, &done[3]), 0);
    server_continue(server);
    for (int i = 0; i < 4; i++)
        ck_assert_int_eq(result_of(&done[i]), i == 1);
    expect_only("2");
}
END_TEST

START_TEST(an_event_that_was_replaced_is_not_cancelled)
{
    atomic_int done = 0;
    server_stop(server);
    bus = server_bus(server, NULL);
    schedule("7", "1");
    schedule_in("remind", "7", "2", 0);
    cancel("7", &done);
    server_continue(server);
    ck_assert_int_eq(result_of(&done), 0);
    expect_only(NULL);
    ck_assert_int_eq(server_command(server, "XLEN evbus:history:{0}"), 1);
}
END_TEST

START_TEST(a_disconnected_bus_cancels_nothing)
{
    connect_directly();
    server_kill(server);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    schedule("7", "1");
    schedule("8", "2");
    ck_assert_int_eq(evbus_cancel(bus, "remind", "8", SOON), EVBUS_EAWAY);
    server_run(server);
    expect_connected(bus, SOON);
    ck_assert_int_eq(evbus_cancel(bus, "remind", "7", SOON), 1);
    expect_only("2");
}
END_TEST

START_TEST(refused_events_do_not_delay_it)
{
    enum { COUNT = 600 }; /* several calls */
    char id[16];
    connect_directly();
    schedule("stored", "1");
    flush();
    set_full(true);
    schedule("first", "1");
    ck_assert_int_eq(evbus_flush(bus, 50), EVBUS_ETIMEDOUT);
    ck_assert_int_eq(evbus_cancel(bus, "remind", "first", SOON), 1);
    for (int n = 0; n < COUNT; n++) {
        snprintf(id, sizeof id, "%d", n);
        schedule(id, "2");
        bus_publish(bus, "order", id);
    }
    ck_assert_int_eq(evbus_cancel(bus, "remind", "stored", SOON), 1);
    for (int n = 1; n < COUNT; n++) {
        snprintf(id, sizeof id, "%d", n);
        ck_assert_int_eq(evbus_cancel(bus, "remind", id, SOON), 1);
    }
    set_full(false);
    expect_only("2");
    ck_assert_int_eq(server_command(server, "XLEN evbus:history:{0}"), COUNT);
}
END_TEST

START_TEST(waits_for_an_unanswered_event)
{
    atomic_int done = 0;
    connect_through_proxy();
    schedule("8", "2");
    flush();
    middle_mute(middle);
    schedule("7", "1");
    expect_stored(2);
    cancel("7", &done);
    ck_assert_int_eq(evbus_cancel(bus, "remind", "8", 50), EVBUS_ETIMEDOUT);
    expect_stored(1);
    server_command(server, "FLUSHALL"); /* so the resent event is stored again */
    middle_cut(middle);
    ck_assert_int_eq(result_of(&done), 1);
    expect_only(NULL);
}
END_TEST

START_TEST(repeated_without_cancelling_a_later_event)
{
    atomic_int done = 0;
    connect_through_proxy();
    schedule("7", "1");
    flush();
    middle_mute(middle);
    cancel("7", &done);
    expect_stored(0);
    schedule("7", "2");
    for (struct wait w = watch_for(200);
         server_command(server, "ZCARD " WAITING) == 0 && wait_more(&w);)
        continue;
    middle_cut(middle);
    ck_assert_int_ge(result_of(&done), 0);
    expect_only("2");
}
END_TEST

/* This server has no replica until the end. */
START_TEST(repeated_for_replicas_without_cancelling_a_later_event)
{
    atomic_int done = 0;
    char lines[80];
    expect_connected(bus = server_bus(server, "publish.replicas", "1", NULL), SOON);
    cancel("7", &done);
    schedule("7", "2");
    expect_stored(1);
    server_command(server, "CLIENT KILL TYPE normal");
    snprintf(lines, sizeof lines, "replicaof 127.0.0.1 %d\n", server->port);
    struct server *replica = server_start(lines);
    ck_assert_int_eq(result_of(&done), 0);
    expect_only("2");
    server_free(replica);
}
END_TEST

static evbus *open_with_file(const char *name)
{
    char path[120];
    snprintf(path, sizeof path, "%s/%s", suite_folder(), name);
    return server_bus(server, "failover.window", "60s", "outbox.file", path, NULL);
}

enum { SAME_PROCESS, NEXT_PROCESS, CANCELLED_BY_NEXT_PROCESS, CASES };

/* A restart without data is a failover to a replica that lacks everything. */
START_TEST(not_resent_after_a_failover)
{
    char name[16];
    snprintf(name, sizeof name, "window-%d", _i);
    bus = open_with_file(name);
    schedule("7", "1");
    schedule("8", "2");
    flush();
    if (_i == CANCELLED_BY_NEXT_PROCESS) {
        bus_end(bus);
        bus = open_with_file(name);
    }
    ck_assert_int_eq(evbus_cancel(bus, "remind", "7", SOON), 1);
    if (_i != SAME_PROCESS)
        bus_end(bus);
    server_kill(server);
    server_run(server);
    if (_i != SAME_PROCESS)
        bus = open_with_file(name);
    expect_stat(bus, "resent", 1, SOON);
    flush();
    ck_assert_int_eq(server_command(server, "ZCARD " WAITING), 1);
    ck_assert_int_eq(evbus_cancel(bus, "remind", "8", SOON), 1);
}
END_TEST

START_TEST(removed_from_the_outbox_file)
{
    set_full(true);
    bus = open_with_file("unsent");
    schedule("6", "1");
    schedule("7", "1");
    schedule("8", "2");
    ck_assert_int_eq(evbus_cancel(bus, "remind", "6", SOON), 1);
    bus_end(bus);
    bus = open_with_file("unsent");
    ck_assert_int_eq(evbus_cancel(bus, "remind", "7", SOON), 1);
    bus_end(bus);
    set_full(false);
    bus = open_with_file("unsent");
    expect_only("2");
}
END_TEST

static void on_list(evbus_list *list, int error, void *slot)
{
    on_done(list ? evbus_list_count(list) : error, slot);
    evbus_list_free(list);
}

START_TEST(closing_completes_the_calls_that_wait)
{
    atomic_int cancelled = 0, listed = 0, closed = 0;
    connect_through_proxy();
    server_stop(server);
    schedule("unanswered", "1");
    for (struct wait w = wait_for(SOON); !middle_got(middle, "unanswered") && wait_more(&w);)
        continue;
    cancel("unanswered", &cancelled);
    ck_assert_int_eq(evbus_history_async(bus, "waiting=yes", on_list, &listed), 0);
    ck_assert_int_eq(evbus_close_async(bus, SOON, on_done, &closed), 0);
    server_continue(server);
    ck_assert_int_eq(result_of(&closed), 0);
    ck_assert_int_eq(result_of(&cancelled), 1);
    ck_assert_int_ge(result_of(&listed), 0);
    expect_stored(0);
}
END_TEST

START_TEST(in_a_cluster)
{
    enum { TYPES = 32 };
    struct cluster cluster;
    atomic_int done[TYPES] = {0};
    char type[16];
    cluster_start(&cluster, 3, false);
    bus = bus_with("redis.url", cluster.url, NULL);
    for (int t = 0; t < TYPES; t++) {
        snprintf(type, sizeof type, "t.%d", t);
        schedule_in(type, "7", "1", HOUR_MS);
        ck_assert_int_eq(evbus_cancel_async(bus, type, "7", on_done, &done[t]), 0);
        if (t == 5)
            schedule_in(type, "7", "2", HOUR_MS);
    }
    for (int t = 0; t < TYPES; t++)
        ck_assert_int_eq(result_of(&done[t]), 1);
    expect_only("2");
    bus_end(bus);
    bus = NULL;
    cluster_free(&cluster);
}
END_TEST

/* ---- queries ---- */

static void on_text(const char *text, int error, void *slot)
{
    on_done(text ? strstr(text, "\"total\":1") != NULL : error, slot);
}

static void query(int which, atomic_int *slot)
{
    ck_assert_int_eq(which ? evbus_jobs_json_async(bus, "state=scheduled count=yes", on_text, slot)
                           : evbus_history_async(bus, "waiting=yes", on_list, slot),
                     0);
}

static atomic_int queried;

static void schedule_and_query(int result, void *which)
{
    (void)result;
    schedule("7", "1");
    query(*(int *)which, &queried);
}

START_TEST(queries_see_earlier_events)
{
    int which = _i;
    queried = 0;
    connect_directly();
    schedule("7", "0"); /* loads the script, so that a pause cannot let the query overtake */
    flush();
    ck_assert_int_eq(evbus_cancel(bus, "remind", "7", SOON), 1);
    ck_assert_int_eq(evbus_flush_async(bus, schedule_and_query, &which), 0);
    ck_assert_int_eq(result_of(&queried), 1);
}
END_TEST

START_TEST(queries_do_not_wait_for_a_full_redis)
{
    atomic_int done = 0;
    connect_directly();
    set_full(true);
    schedule("7", "1");
    query(_i, &done);
    ck_assert_int_eq(result_of(&done), 0);
    set_full(false);
    expect_only("1");
}
END_TEST

START_TEST(queries_wait_for_half_their_timeout)
{
    connect_directly();
    set_full(true);
    schedule("7", "1");
    int64_t since_us = now_us();
    evbus_list *list = evbus_history(bus, "waiting=yes", 800);
    ck_assert_int_eq(evbus_list_count(list), 0);
    ck_assert_int_ge(now_us() - since_us, 350000);
    evbus_list_free(list);
}
END_TEST

START_TEST(queries_flush_no_batches)
{
    bus = server_bus(server, "batch.interval", "1h", NULL);
    evbus_event *event = evbus_event_new("click");
    ck_assert_int_gt(evbus_publish_event(bus, event, EVBUS_BATCH), 0);
    evbus_event_unref(event);
    evbus_list *list = evbus_history(bus, NULL, SOON);
    ck_assert_int_eq(evbus_list_count(list), 0);
    evbus_list_free(list);
    ck_assert_int_eq(evbus_stat(bus, "published_redis"), 0);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("own writes");
    suite_use_fixture(setup, teardown);
    suite_add_loop(suite, NULL, from_a_handler, 60, 4);
    suite_add(suite, NULL, before_the_first_connection, 60);
    suite_add(suite, NULL, an_event_that_was_replaced_is_not_cancelled, 60);
    suite_add(suite, NULL, a_disconnected_bus_cancels_nothing, 60);
    suite_add(suite, NULL, refused_events_do_not_delay_it, 60);
    suite_add(suite, NULL, waits_for_an_unanswered_event, 60);
    suite_add(suite, NULL, repeated_without_cancelling_a_later_event, 60);
    suite_add(suite, NULL, repeated_for_replicas_without_cancelling_a_later_event, 60);
    suite_add_loop(suite, NULL, not_resent_after_a_failover, 60, CASES);
    suite_add(suite, NULL, removed_from_the_outbox_file, 60);
    suite_add(suite, NULL, closing_completes_the_calls_that_wait, 60);
    suite_add(suite, NULL, in_a_cluster, 60);
    suite_add_loop(suite, NULL, queries_see_earlier_events, 60, 2);
    suite_add_loop(suite, NULL, queries_do_not_wait_for_a_full_redis, 60, 2);
    suite_realtime(suite_add(suite, NULL, queries_wait_for_half_their_timeout, 60));
    suite_add(suite, NULL, queries_flush_no_batches, 60);
    return suite_run(suite, argc, argv);
}
