/* it_large_backlog.c - more large events at once than one reply of Redis may hold: all of them
 * arrive. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"

enum { EVENTS = 24, SIZE = 1000000 };

static struct server *server;
static evbus *bus;
static struct recorder seen;

static evbus *open_bus(void)
{
    evbus *opened = server_bus(server, "outbox.bytes", "128MiB", "redis.ping.timeout", "60s", NULL);
    expect_connected(opened, SOON);
    return opened;
}

static void start(void)
{
    server = server_start("client-output-buffer-limit pubsub 0 0 0");
    recorder_init(&seen);
    bus = open_bus();
}

static void stop(void)
{
    bus_end(bus);
    server_free(server);
    recorder_fini(&seen);
}

static void publish(int first, int last, int size, int64_t delay_ms)
{
    for (int n = first; n <= last; n++) {
        evbus_event *event = event_numbered("job.a", 0, n, size);
        if (delay_ms)
            ck_assert_int_eq(evbus_event_set_delay(event, delay_ms), 0);
        ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
        evbus_event_unref(event);
    }
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
}

static void expect_received(int count)
{
    for (struct wait w = wait_for(SOON); recorder_lost(&seen, 0, count) && wait_more(&w);)
        continue;
    ck_assert_int_eq(recorder_lost(&seen, 0, count), 0);
    ck_assert_int_eq(recorder_received(&seen), count);
}

static void create_group(const char *pattern, const char *options)
{
    evbus *first = open_bus();
    must_subscribe(first, pattern, options, recorder_handle, &seen);
    /* Redis could give the next event to the read of a member that was only freed. */
    ck_assert_int_eq(evbus_close(first, suite_patience(SOON)), 0);
    bus_end(first);
}

START_TEST(scheduled_events_due_together)
{
    static const char make_due[] = "for i, id in ipairs(redis.call('ZRANGE', KEYS[1], 0, -1)) do\n"
                                   "  redis.call('ZADD', KEYS[1], i, id)\n"
                                   "end return 1";
    publish(1, EVENTS, SIZE, 3600000);
    bus_end(bus);
    ck_assert_int_eq(server_command(server, "EVAL %s 1 evbus:later:{0}", make_due), 1);
    bus = open_bus();
    bus_subscribe(bus, "job.a", "from=all full=lag", recorder_handle, &seen);
    expect_received(EVENTS);
    ck_assert_int_eq(evbus_stat(bus, "protocol_errors"), 0);
}
END_TEST

/* XREADGROUP has no limit in bytes. If its reply is too large, the entries are requeued and read
 * one by one. */
START_TEST(large_events_behind_many_small_ones)
{
    enum { SMALL = 1 + 4 + 16 };
    create_group("job.a", "group=g");
    publish(1, SMALL, 0, 0);
    publish(SMALL + 1, SMALL + EVENTS, SIZE, 0);
    bus_subscribe(bus, "job.a", "group=g", recorder_handle, &seen);
    expect_received(SMALL + EVENTS);
    ck_assert_int_eq(evbus_stat(bus, "group_redeliveries"), 0);
    ck_assert_int_eq(evbus_stat(bus, "disconnects"), 0);
}
END_TEST

/* Redis takes a part of the acknowledgements in each call. */
START_TEST(acknowledgements_in_parts)
{
    enum { SOME = 4 };
    evbus_event *event[SOME];
    evbus_queue *queue = evbus_queue_open(bus, "bytes=64MiB");
    evbus_sub *sub = evbus_queue_subscribe(queue, "job.*", "group=g ack=call", 0);
    must(sub && evbus_sub_wait(sub, suite_patience(SOON)) == 0);
    publish(1, SOME, SIZE, 0);
    for (int i = 0; i < SOME; i++)
        ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &event[i], NULL), 1);
    for (int i = 0; i < SOME; i++)
        ck_assert_int_eq(evbus_event_ack(event[i]), 0);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    ck_assert_int_eq(evbus_stat(bus, "group_acks"), SOME);
    ck_assert_int_eq(server_command(server, "XLEN evbus:group:{0}:g:evbus:events:job.*"), 0);
    for (int i = 0; i < SOME; i++)
        evbus_event_unref(event[i]);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("large backlog");
    TCase *tests = tcase_create("large backlog");
    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 90);
    tcase_add_checked_fixture(tests, start, stop);
    tcase_add_test(tests, scheduled_events_due_together);
    tcase_add_test(tests, large_events_behind_many_small_ones);
    tcase_add_test(tests, acknowledgements_in_parts);
    return suite_run(suite, argc, argv);
}
