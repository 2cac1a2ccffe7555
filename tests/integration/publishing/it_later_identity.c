/* it_later_identity.c - a scheduled event keeps its type, id, format and order, whichever bus or
 * master publishes it, and beside the data and the scripts of version 0.1.0. */
#include "base/clock.h"
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define WAITING "evbus:later:{0}"
#define HISTORY "evbus:history:{0}"

enum { HOUR_MS = 3600000 };

static struct server *server;
static struct recorder seen;
static evbus *bus; /* it subscribes to all types, and schedules nothing unless a test says so */

static void setup(void)
{
    server = server_plan(true, "repl-diskless-sync no\n");
    server_run(server);
    recorder_init(&seen);
    bus = server_bus(server, NULL);
    bus_subscribe(bus, ">", "size=100000", recorder_handle, &seen);
    expect_connected(bus, SOON);
}

static void teardown(void)
{
    bus_end(bus);
    server_free(server);
    recorder_fini(&seen);
}

static evbus_event *event_with_id(const char *type, const char *id, int number)
{
    evbus_event *event = event_numbered(type, 0, number, 0);
    ck_assert_int_eq(evbus_event_set_id(event, id), 0);
    return event;
}

static void send_event(evbus *from, evbus_event *event)
{
    must(evbus_publish_event(from, event, 0) > 0);
    evbus_event_unref(event);
}

static void schedule(evbus *from, const char *type, const char *id, int number, int64_t ms)
{
    evbus_event *event = event_with_id(type, id, number);
    ck_assert_int_eq(evbus_event_set_delay(event, ms), 0);
    send_event(from, event);
}

static void flush(evbus *from)
{
    must(evbus_flush(from, SOON) == 0);
}

static void expect_received(long count)
{
    for (struct wait w = wait_for(SOON); recorder_received(&seen) < count && wait_more(&w);)
        continue;
    ck_assert_int_eq(recorder_received(&seen), count);
}

static void expect_integer(const char *command, long long value)
{
    for (struct wait w = wait_for(SOON); server_command(server, command) != value && wait_more(&w);)
        continue;
    ck_assert_int_eq(server_command(server, command), value);
}

static void expect_no_keys(void)
{
    expect_integer("EXISTS " WAITING " " WAITING ":events " WAITING ":order " WAITING
                   ":details " WAITING ":taken " WAITING ":mark",
                   0);
}

static bool history_has(const char *text)
{
    static const char script[] = "local all = '' for _, e in ipairs(redis.call('XRANGE', KEYS[1], "
                                 "'-', '+')) do all = all .. e[2][2] .. ' ' .. e[2][4] end "
                                 "return string.find(all, ARGV[1], 1, true) and 1 or 0";
    return server_command(server, "EVAL %s 1 " HISTORY " %s", script, text) == 1;
}

/* Moves all events to the past, and announces that. */
static void make_due(void)
{
    static const char script[] = "for i, id in ipairs(redis.call('ZRANGE', KEYS[1], 0, -1)) do "
                                 "redis.call('ZADD', KEYS[1], i, id) end";
    ck_assert_int_eq(server_command(server, "EVAL %s 1 " WAITING, script), 0);
    server_command(server, "PUBLISH evbus:inbox:groups %s", "due 1");
}

START_TEST(identified_by_type_and_id)
{
    schedule(bus, "a", "7", 9, HOUR_MS);
    schedule(bus, "b", "7", 9, HOUR_MS);
    schedule(bus, "c", "7", 2, HOUR_MS);
    flush(bus);
    ck_assert_int_eq(evbus_cancel(bus, "d", "7", SOON), 0);
    ck_assert_int_eq(evbus_cancel(bus, "a", "7", SOON), 1);
    schedule(bus, "b", "7", 1, HOUR_MS / 2);
    flush(bus);
    expect_integer("ZCARD " WAITING, 2);
    make_due();
    expect_received(2);
    recorder_expect_perfect(&seen, "subscriber", 1, (int[]){2});
    expect_no_keys();
}
END_TEST

/* The events share calls. Each id occurs three times with one type, and once with another. */
START_TEST(replaced_within_a_burst)
{
    enum { IDS = 100, LAST = 2 * IDS };
    char id[16];
    server_stop(server);
    for (int i = 0; i < IDS; i++) {
        snprintf(id, sizeof id, "%d", i);
        schedule(bus, "a", id, LAST + 1, HOUR_MS);
    }
    for (int i = 0; i < IDS; i++) {
        snprintf(id, sizeof id, "%d", i);
        schedule(bus, "b", id, IDS + i + 1, HOUR_MS);
        schedule(bus, "a", id, LAST + 1, HOUR_MS);
        schedule(bus, "a", id, i + 1, i % 2 ? HOUR_MS : 0); /* published at once if it is even */
    }
    server_continue(server);
    flush(bus);
    expect_integer("ZCARD " WAITING, IDS + IDS / 2);
    expect_integer("ZCARD " WAITING ":order", IDS + IDS / 2);
    make_due();
    expect_received(LAST);
    ck_assert_int_eq(recorder_lost(&seen, 0, LAST), 0);
    expect_no_keys();
}
END_TEST

START_TEST(only_an_explicit_time_replaces)
{
    schedule(bus, "a", "7", 9, HOUR_MS);
    schedule(bus, "a", "8", 9, HOUR_MS);
    send_event(bus, event_with_id("a", "7", 1));
    schedule(bus, "b", "7", 2, 0);
    flush(bus);
    expect_integer("ZCARD " WAITING, 2);
    schedule(bus, "a", "7", 3, 0);
    evbus_event *event = event_with_id("a", "8", 4);
    ck_assert_int_eq(evbus_event_set_due_us(event, now_wall_us() - 1000000), 0);
    send_event(bus, event);
    flush(bus);
    expect_integer("ZCARD " WAITING, 0);
    expect_received(4);
    recorder_expect_perfect(&seen, "subscriber", 1, (int[]){4});
}
END_TEST

/* In the second run, the events reach Redis through the outbox file of a publisher that has ended.
 */
START_TEST(published_as_by_their_publisher)
{
    char path[120];
    snprintf(path, sizeof path, "%s/outbox-%d", suite_folder(), _i);
    evbus_config *config =
        server_config(server, "wire.format", "cloudevents", "history.exclude", "secret", "bus.name",
                      "shop", "channel.prefix", "shop:", "outbox.file", path, NULL);
    schedule(bus, "a", "0", 9, HOUR_MS);
    flush(bus);
    if (_i)
        server_stop(server);
    evbus *from = evbus_open(config);
    schedule(from, "open", "1", 1, HOUR_MS);
    schedule(from, "secret", "2", 2, HOUR_MS);
    schedule(from, "moved", "3", 9, HOUR_MS);
    schedule(from, "moved", "3", 3, 0);
    if (_i) {
        evbus_free(from);
        server_continue(server);
        from = evbus_open(config);
    }
    flush(from);
    evbus_free(from);
    evbus_config_free(config);
    expect_integer("ZCARD " WAITING, 3);
    make_due();
    expect_no_keys();
    ck_assert(history_has("shop:open {\"node\":"));
    ck_assert(history_has("\"specversion\":\"1.0\",\"id\":\"1\",\"source\":\"shop\""));
    ck_assert(!history_has("secret"));
    expect_integer("XLEN " HISTORY, 3);
}
END_TEST

static int64_t stopped_at_us;

static int64_t stopped_clock_us(void)
{
    return stopped_at_us;
}

/* The publisher has left, and the other buses know of the events only from their announcement. */
START_TEST(in_order_with_several_buses)
{
    enum { COUNT = 1000, OTHERS = 3 };
    evbus *others[OTHERS], *from = server_bus(server, NULL);
    for (int i = 0; i < OTHERS; i++)
        expect_connected(others[i] = server_bus(server, "outbox.events", "1", NULL), SOON);
    expect_connected(from, SOON);
    stopped_at_us = now_wall_us();
    evb_clock_set(stopped_clock_us, NULL); /* an event that is already due would not be scheduled */
    int64_t due_us = stopped_at_us + 300000;
    for (int n = 1; n <= COUNT; n++) {
        char id[16];
        snprintf(id, sizeof id, "%d", n * 7919 % 10007);
        evbus_event *event = event_with_id("a", id, n);
        ck_assert_int_eq(evbus_event_set_due_us(event, due_us), 0);
        send_event(from, event);
    }
    flush(from);
    bus_end(from);
    evb_clock_set(NULL, NULL);
    expect_received(COUNT);
    recorder_expect_perfect(&seen, "subscriber", 1, (int[]){COUNT});
    for (int i = 0; i < OTHERS; i++) {
        ck_assert_int_eq(evbus_stat(others[i], "published_redis"), 0);
        bus_end(others[i]);
    }
}
END_TEST

/* A restart from a snapshot is a failover to a replica that lacks the publication. */
START_TEST(recognized_when_published_again)
{
    bus_publish(bus, "a", "{\"p\":1,\"n\":1}");
    for (int n = 1; n <= 3; n++)
        schedule(bus, "a", (char[]){(char)('0' + n), 0}, n, HOUR_MS + n * 1000);
    flush(bus);
    ck_assert_int_eq(server_command(server, "SAVE"), 0);
    make_due();
    expect_received(4);
    server_kill(server);
    server_run(server);
    expect_integer("ZCARD " WAITING, 3);
    expect_integer("PUBSUB NUMPAT", 1);
    expect_connected(bus, SOON);
    schedule(bus, "a", "4", 4, HOUR_MS + 4000);
    flush(bus);
    make_due();
    expect_received(5);
    recorder_expect_perfect(&seen, "subscriber", 2, (int[]){4, 1});
    expect_integer("XLEN " HISTORY, 5);
}
END_TEST

static void on_cancelled(int result, void *user)
{
    atomic_store((atomic_int *)user, result == 1 ? 1 : -1);
}

/* This server has no replica until the end. The repeated call remembers what the first one did. */
START_TEST(cancelling_waits_for_replicas)
{
    atomic_int cancelled = 0;
    char lines[80];
    if (server_skip_in_cluster("it attaches a replica with replicaof"))
        return;
    evbus *safe = server_bus(server, "publish.replicas", "1", NULL);
    expect_connected(safe, SOON);
    schedule(bus, "a", "7", 1, HOUR_MS);
    flush(bus);
    ck_assert_int_eq(evbus_cancel_async(safe, "a", "7", on_cancelled, &cancelled), 0);
    expect_integer("ZCARD " WAITING, 0);
    ck_assert_int_eq(evbus_cancel(safe, "a", "8", 50), EVBUS_ETIMEDOUT);
    ck_assert_int_eq(atomic_load(&cancelled), 0);
    server_command(server, "CLIENT KILL TYPE normal");
    snprintf(lines, sizeof lines, "replicaof 127.0.0.1 %d\n", server->port);
    struct server *replica = server_start(lines);
    expect_count(&cancelled, 1, SOON);
    bus_end(safe);
    server_free(replica);
}
END_TEST

/* As append.lua of version 0.1.0 does. */
static void store_released(const char *id, int number, long long due_ms)
{
    char value[200];
    snprintf(value, sizeof value,
             "evbus:events:a\n{\"eventId\":\"%s\",\"type\":\"a\",\"version\":\"1.0\","
             "\"data\":{\"p\":0,\"n\":%d}}",
             id, number);
    ck_assert_int_ge(server_command(server, "HSET " WAITING ":events %s %s %s 1", id, value, ""),
                     0);
    ck_assert_int_ge(server_command(server, "ZADD " WAITING " %lld %s", due_ms, id), 0);
}

START_TEST(beside_the_released_version)
{
    long long due_ms = now_wall_us() / 1000 + HOUR_MS;
    store_released("kept", 2, due_ms - 3000);
    store_released("replaced", 9, due_ms);
    store_released("cancelled", 9, due_ms);
    schedule(bus, "a", "replaced", 3, HOUR_MS - 2000);
    schedule(bus, "a", "replaced-by-it", 9, 2 * HOUR_MS);
    schedule(bus, "a", "cancelled-by-it", 9, HOUR_MS);
    flush(bus);
    store_released("replaced-by-it", 4, due_ms + HOUR_MS / 2);
    ck_assert_int_eq(server_command(server, "HDEL " WAITING ":events cancelled-by-it"), 1);
    ck_assert_int_eq(server_command(server, "ZREM " WAITING " cancelled-by-it"), 1);
    ck_assert_int_eq(evbus_cancel(bus, "a", "cancelled", SOON), 1);
    evbus_list *list = evbus_history(bus, "waiting=yes", SOON);
    ck_assert_int_eq(evbus_list_count(list), 3);
    evbus_list_free(list);
    /* It has taken one, and died. */
    server_command(server, "XGROUP CREATE " WAITING ":taken evbus 0 MKSTREAM");
    server_command(server, "XADD " WAITING ":taken 1-1 c evbus:events:a e %s",
                   "{\"eventId\":\"taken\",\"data\":{\"p\":0,\"n\":1}}");
    server_command(server, "XREADGROUP GROUP evbus dead STREAMS " WAITING ":taken >");
    server_command(server, "XCLAIM " WAITING ":taken evbus dead 0 1-1 IDLE 60000");
    make_due();
    expect_received(4);
    recorder_expect_perfect(&seen, "subscriber", 1, (int[]){4});
    expect_no_keys();
}
END_TEST

START_TEST(denied_events_block_no_others)
{
    enum { DENIED = 300 };
    bus_end(bus);
    evbus *from = server_bus(server, NULL);
    for (int n = 0; n < DENIED; n++) {
        evbus_event *event = evbus_event_new("denied");
        ck_assert_int_eq(evbus_event_set_delay(event, HOUR_MS), 0);
        send_event(from, event);
    }
    schedule(from, "a", "7", 1, HOUR_MS + 1000);
    flush(from);
    bus_end(from);
    server_command(server, "ZADD " WAITING " 1 none"); /* a member without an event */
    make_due();
    server_command(server, "ACL SETUSER a on >secret ~* resetchannels &evbus:events:a "
                           "&evbus:inbox:* +@all");
    bus = server_bus(server, "redis.username", "a", "redis.password", "secret", NULL);
    expect_integer("XLEN " HISTORY, 1);
    expect_integer("ZCARD " WAITING, DENIED);
    server_command(server, "ACL SETUSER a allchannels");
    expect_no_keys();
    expect_integer("XLEN " HISTORY, 1 + DENIED);
}
END_TEST

START_TEST(listed_across_pages_of_one_time)
{
    enum { COUNT = 1300 };
    int64_t due_us = now_wall_us() + HOUR_MS * INT64_C(1000);
    for (int n = 1; n <= COUNT; n++) {
        evbus_event *event = event_numbered("a", 0, n, 0);
        ck_assert_int_eq(evbus_event_set_due_us(event, due_us + n / 1200 * 1000), 0);
        send_event(bus, event);
    }
    flush(bus);
    evbus_list *list = evbus_history(bus, "waiting=yes limit=2000", SOON);
    ck_assert_int_eq(evbus_list_count(list), COUNT);
    for (int i = 0; i < COUNT; i++)
        recorder_handle(NULL, evbus_list_at(list, i), &seen);
    evbus_list_free(list);
    ck_assert_int_eq(recorder_lost(&seen, 0, COUNT), 0);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("identity of scheduled events");
    suite_use_fixture(setup, teardown);
    suite_add(suite, NULL, identified_by_type_and_id, 60);
    suite_add(suite, NULL, replaced_within_a_burst, 60);
    suite_add(suite, NULL, only_an_explicit_time_replaces, 60);
    suite_add_loop(suite, NULL, published_as_by_their_publisher, 60, 2);
    suite_add(suite, NULL, in_order_with_several_buses, 60);
    suite_add(suite, NULL, recognized_when_published_again, 60);
    suite_add(suite, NULL, cancelling_waits_for_replicas, 60);
    suite_add(suite, NULL, beside_the_released_version, 60);
    suite_add(suite, NULL, denied_events_block_no_others, 60);
    suite_add(suite, NULL, listed_across_pages_of_one_time, 60);
    return suite_run(suite, argc, argv);
}
