/* limit_publisher.c - the limits of the outbox, in real time. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/process.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include "limits/scenario.h"
#include <stdio.h>

enum { OUTBOX_EVENTS = 300000, OUTBOX_BYTES = 64 * MIB, QUEUE_BYTES = 64 * MIB };
enum { RESERVE_BYTES = 3 * QUEUE_BYTES, RESERVED_SMALL_EVENTS = 400000 /* with the backlog */ };

static struct server *server;
static struct link uplink; /* the publisher's; the subscriber connects directly */
static evbus *subscriber;
static struct source source = {.type = "price.changed", .bytes = SMALL};
static struct tally tally = {.handler_us = HANDLER_US};

static void start(const char *settings)
{
    server = server_start(NULL);
    subscriber = open_bus(server->url, NULL);
    must_subscribe(subscriber, "price.*", NULL, tally_handle, &tally);
    uplink.act.path = server->socket;
    link_start(&uplink);
    source.bus = open_bus(uplink.url, settings);
    expect_connected(source.bus, SOON);
}

static void end(void)
{
    bus_end(source.bus);
    bus_end(subscriber);
    middle_free(uplink.middle);
    server_free(server);
}

static void survive_outage(int count)
{
    tally.handler_us = HANDLER_US / 3;
    link_cut(&uplink);
    source_publish_during(&source, count, OUTAGE);
    printf("figure: %d events take %lld bytes in the outbox\n", count,
           (long long)evbus_stat(source.bus, "outbox_bytes"));
    link_restore(&uplink);
    tally_expect(&tally, count);
}

START_TEST(cannot_reach_redis)
{
    start(NULL);
    survive_outage(NEAR(OUTBOX_SMALL_EVENTS));
    end();
}
END_TEST

START_TEST(cannot_reach_redis_with_large_events)
{
    source.bytes = LARGE;
    start(NULL);
    survive_outage(NEAR(OUTBOX_BYTES) / LARGE);
    end();
}
END_TEST

/* With the default outbox.bytes, outbox.events is out of reach for such events. */
START_TEST(cannot_reach_redis_with_more_bytes)
{
    start("outbox.bytes=1GiB");
    survive_outage(NEAR(OUTBOX_EVENTS));
    end();
}
END_TEST

/* The burst has to wait, and the link takes more than a minute to carry it. */
START_TEST(is_faster_than_a_slow_link)
{
    uplink.act.pause_us = 44000; /* 3 Mbit/s */
    start(NULL);
    int64_t start_us = now_us();
    source_publish(&source, BURST_EVENTS / 2 * 3);
    must(evbus_flush(source.bus, -1) == 0);
    int64_t took_ms = (now_us() - start_us) / 1000;
    printf("figure: the link took %lld ms\n", (long long)took_ms);
    ck_assert_int_gt(took_ms, MINUTE);
    tally_expect(&tally, source.count);
    end();
}
END_TEST

START_TEST(is_faster_than_its_own_handler)
{
    struct tally local = {.handler_us = HANDLER_US / 3};
    tally.handler_us = local.handler_us;
    start(NULL);
    must_subscribe(source.bus, "price.*", NULL, tally_handle, &local);
    source_publish(&source, 3 * BURST_EVENTS);
    tally_expect(&local, source.count);
    tally_expect(&tally, source.count);
    end();
}
END_TEST

/* The backlog overflows while its handler hangs, and the reserve has the rest. */
START_TEST(own_handler_stalls)
{
    struct tally local = {.handler_us = HANDLER_US / 3};
    tally.handler_us = local.handler_us;
    start(NULL);
    evbus_queue *queue = evbus_queue_open(source.bus, NULL);
    evbus_sub *sub = must_confirm(evbus_queue_subscribe(queue, "price.*", NULL, 0));
    source_publish(&source, NEAR(RESERVED_SMALL_EVENTS));

    for (int i = 0; i < source.count; i++) {
        evbus_event *event = must_take(queue);
        tally_handle(sub, event, &local);
        evbus_event_unref(event);
    }
    tally_expect(&local, source.count);
    tally_expect(&tally, source.count);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    end();
}
END_TEST

/* Redis is unreachable, and nothing takes the local events. */
START_TEST(memory_is_bounded_and_drops_are_reported)
{
    enum { COUNT = 3 * OUTBOX_SMALL_EVENTS };
    start(NULL);
    evbus_queue *queue = evbus_queue_open(source.bus, NULL);
    evbus_sub *sub = must_confirm(evbus_queue_subscribe(queue, "price.*", NULL, 0));
    link_cut(&uplink);
    expect_mode(source.bus, EVBUS_MODE_DEGRADED, SOON);
    long before_kib = process_rss_kib();
    process_peak_reset();

    int accepted = 0;
    for (int i = 0; i < COUNT; i++)
        accepted += source_try(&source) > 0;
    long grown_kib = process_peak_kib() - before_kib;
    printf("figure: the process grew by %ld KiB\n", grown_kib);
    ck_assert_int_lt(grown_kib, (OUTBOX_BYTES + QUEUE_BYTES + RESERVE_BYTES) / 1024 * 5 / 4);
    ck_assert_int_ge(accepted, NEAR(OUTBOX_SMALL_EVENTS));

    link_restore(&uplink);
    must(evbus_flush(source.bus, -1) == 0);
    ck_assert_int_eq(evbus_stat(source.bus, "acked"), accepted);
    ck_assert_int_eq(evbus_stat(source.bus, "evicted"), COUNT - accepted);
    ck_assert_int_ge(evbus_queue_stat(queue, "queued"), accepted);
    ck_assert_int_eq(evbus_queue_stat(queue, "queued") + evbus_stat(source.bus, "dropped"), COUNT);
    EXPECT_SOON(log_count("dropped", "outbox.bytes") && log_count("dropped", "price.*"));
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    end();
}
END_TEST

/* The leader handles its own events at once, and must skip them when Redis has stored them. */
START_TEST(last_leader_recognizes_its_own_events)
{
    struct tally local = {};
    tally.handler_us = 0;
    start("lease.ttl=2s");
    evbus_sub *sub =
        must_subscribe(source.bus, "price.*", "leader=l away=last", tally_handle, &local);
    EXPECT_SOON(evbus_sub_stat(sub, "leading") > 0);
    link_cut(&uplink);
    expect_stat(source.bus, "leases_lost", 1, SOON);
    source_publish(&source, NEAR(OUTBOX_SMALL_EVENTS));
    tally_expect(&local, source.count);

    link_restore(&uplink);
    tally_expect(&tally, source.count);
    EXPECT_SOON(evbus_sub_stat(sub, "leading") > 0);
    source_publish(&source, 1);
    tally_expect(&local, source.count);
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("limits of a publisher");
    suite_add(suite, NULL, cannot_reach_redis, CASE_SECONDS);
    suite_add(suite, NULL, cannot_reach_redis_with_large_events, CASE_SECONDS);
    suite_add(suite, NULL, cannot_reach_redis_with_more_bytes, CASE_SECONDS);
    suite_add(suite, NULL, is_faster_than_a_slow_link, CASE_SECONDS);
    suite_add(suite, NULL, is_faster_than_its_own_handler, CASE_SECONDS);
    suite_add(suite, NULL, own_handler_stalls, CASE_SECONDS);
    suite_add(suite, NULL, memory_is_bounded_and_drops_are_reported, CASE_SECONDS);
    suite_add(suite, NULL, last_leader_recognizes_its_own_events, CASE_SECONDS);
    return suite_run(suite, argc, argv);
}
