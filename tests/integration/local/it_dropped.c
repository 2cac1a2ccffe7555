/* it_dropped.c - events that a subscription does not receive are counted and logged. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct server *server;
static evbus *bus;
static evbus_queue *queue;
static evbus_sub *sub;
static const char *expected; /* part of a warning */
static atomic_int logged;

static void on_log(int level, const char *line, void *user)
{
    (void)level, (void)user;
    atomic_fetch_add(&logged, strstr(line, expected) != NULL);
}

static void open_bus(const char *warning, const char *setting, const char *value)
{
    expected = warning;
    server = server_start(NULL);
    bus = server_bus(server, "lease.ttl", "10m", setting, value, NULL);
    evbus_set_log(bus, EVBUS_LOG_WARNING, on_log, NULL);
    expect_connected(bus, SOON);
}

static void subscribe_queue(const char *limits, const char *options)
{
    queue = evbus_queue_open(bus, limits);
    sub = evbus_queue_subscribe(queue, "t", options, 0);
    must_confirm(sub);
}

static void tear_down(void)
{
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
    server_free(server);
}

static void publish(evbus *from, int count, const char *json)
{
    for (int i = 0; i < count; i++)
        bus_publish(from, "t", json);
    ck_assert_int_eq(evbus_flush(from, suite_patience(SOON)), 0);
}

static void take(int count)
{
    for (evbus_event *event; count > 0; count--) {
        ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &event, NULL), 1);
        evbus_event_unref(event);
    }
}

static void close_bus(void)
{
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
}

/* ---- closing during a replay ---- */

static const struct {
    const char *options;
    int taken, dropped, warnings;
} replays[] = {
    {"from=all", 0, 10, 1},
    {"from=all", 15, 0, 0},
    {"from=all echo=no", 0, 0, 1},
    {"durable=d from=all", 0, 0, 0},
};

/* The queue has room for one event, so the replay advances only as events are taken. */
START_TEST(closing_reports_an_unfinished_replay)
{
    open_bus("the subscription to t was behind", NULL, NULL);
    evbus *other = server_bus(server, NULL);
    publish(other, 5, "1");
    bus_end(other);
    subscribe_queue("size=1", replays[_i].options);
    publish(bus, 10, "2");
    take(replays[_i].taken);
    close_bus();
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), replays[_i].dropped);
    ck_assert_int_eq(evbus_stat(bus, "dropped"), replays[_i].dropped);
    if (!replays[_i].taken) /* else it may or may not have seen the end of the history */
        ck_assert_int_eq(atomic_load(&logged), replays[_i].warnings);
}
END_TEST

START_TEST(unread_events_are_logged_with_their_number)
{
    open_bus("10 events were dropped from the unfinished replay", NULL, NULL);
    evbus *other = server_bus(server, NULL);
    publish(other, 5, "1");
    bus_end(other);
    subscribe_queue("size=1", "from=all");
    publish(bus, 10, "2");
    close_bus();
    ck_assert_int_eq(atomic_load(&logged), 1);
}
END_TEST

START_TEST(own_events_that_a_lagging_subscription_lacks_are_counted)
{
    open_bus("9 events were dropped from the unfinished replay", "bus.mode", "redis-only");
    subscribe_queue("size=1", NULL);
    publish(bus, 10, "2");
    close_bus();
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 9);
    ck_assert_int_eq(atomic_load(&logged), 1);
}
END_TEST

START_TEST(own_events_that_were_replayed_are_not_counted)
{
    evbus_event *event;
    open_bus("the subscription to t was behind", NULL, NULL);
    publish(bus, 5, "1");
    bus_end(bus);
    bus = server_bus(server, NULL);
    subscribe_queue("size=1", "from=all");
    publish(bus, 10, "2");
    take(8);
    close_bus();
    int queued = evbus_queue_next(queue, 0, &event, NULL) == 1;
    if (queued)
        evbus_event_unref(event);
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 7 - queued);
}
END_TEST

/* ---- large events ---- */

static const struct {
    const char *options;
    bool queued;
} large[] = {
    {"durable=d deliver=workers", false},
    {"leader=l deliver=workers", false},
    {"durable=d", true},
    {"durable=d ack=explicit", true},
};

static void publish_large(size_t size)
{
    char *json = calloc(1, size + 1);
    memset(json, 'x', size);
    json[0] = json[size - 1] = '"';
    publish(bus, 1, json);
    free(json);
}

static bool is_leading(void *unused)
{
    (void)unused;
    return evbus_sub_stat(sub, "leading") > 0;
}

static bool has_outcome(void *handled)
{
    return atomic_load((atomic_int *)handled) || evbus_sub_stat(sub, "dropped") ||
           evbus_sub_stat(sub, "queued") || (queue && evbus_queue_stat(queue, "queued"));
}

START_TEST(prefetch_takes_an_event_above_its_default)
{
    static atomic_int handled;
    open_bus("", "event.max.bytes", "5MiB");
    if (large[_i].queued)
        subscribe_queue(NULL, large[_i].options);
    else
        sub = evbus_subscribe(bus, "t", large[_i].options, handle_count, &handled);
    must_confirm(sub);
    ck_assert(!strstr(large[_i].options, "leader") || until(is_leading, NULL, SOON));
    publish_large(4200000);
    ck_assert(until(has_outcome, &handled, SOON));
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 0);
    if (large[_i].queued)
        take(1);
    else
        expect_count(&handled, 1, SOON);
}
END_TEST

static const struct {
    const char *limits, *options; /* limits NULL: a handler */
} small[] = {
    {NULL, "bytes=10KiB"}, {NULL, "bytes=10KiB deliver=workers"}, {NULL, "bytes=10KiB claim=c"},
    {"bytes=10KiB", NULL}, {"bytes=10KiB", "ack=explicit"},
};

START_TEST(event_above_bytes_is_logged)
{
    static atomic_int handled;
    open_bus("which exceeds bytes=10240", NULL, NULL);
    if (small[_i].limits)
        subscribe_queue(small[_i].limits, small[_i].options);
    else
        sub = evbus_subscribe(bus, "t", small[_i].options, handle_count, &handled);
    publish_large(20000);
    expect_count(&logged, 1, SOON);
    for (struct wait wait = wait_for(SOON); !evbus_sub_stat(sub, "dropped") && wait_more(&wait);)
        continue;
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 1);
}
END_TEST

/* ---- a backlog at close ---- */

static const char *const unread[] = {"ack=explicit", "ack=explicit claim=c"};

START_TEST(closing_counts_a_backlog_that_nobody_takes)
{
    open_bus("200 events that waited for handlers were dropped", NULL, NULL);
    subscribe_queue(NULL, unread[_i]);
    publish(bus, 200, "1");
    close_bus();
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 200);
    ck_assert_int_eq(atomic_load(&logged), 1);

    char *metrics = evbus_metrics_text(bus);
    ck_assert_ptr_nonnull(strstr(metrics, "where=\"subscription\",reason=\"closing\"} 200\n"));
    ck_assert_ptr_nonnull(strstr(metrics, "where=\"subscription\",reason=\"full\"} 0\n"));
    evbus_string_free(metrics);
    ck_assert_int_eq(evbus_stat(bus, "undelivered"), 200);
}
END_TEST

static bool has_prefetched(void *unused)
{
    (void)unused;
    return evbus_queue_stat(queue, "queued") == 5;
}

START_TEST(jobs_that_return_to_their_group_are_not_dropped)
{
    evbus_event *event;
    open_bus("", NULL, NULL);
    subscribe_queue(NULL, "group=g");
    publish(bus, 5, "1");
    ck_assert(until(has_prefetched, NULL, SOON));
    close_bus();
    ck_assert_int_eq(evbus_queue_next(queue, 0, &event, NULL), EVBUS_ECLOSED);
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 0);
}
END_TEST

/* ---- warnings ---- */

static const struct {
    const char *options, *warning;
} slow[] = {
    {"durable=d", "full=lag reads the rest later; "},
    {"durable=d ack=explicit", "full=lag reads the rest later; "},
    {NULL, "full=lag reads the rest later, but drops local events; "},
};

static bool is_warned_of_more(void *unused)
{
    (void)unused;
    publish(bus, 2, "1");
    return atomic_load(&logged) > 0;
}

/* Taking the first event shows that a durable subscription has its lease. */
START_TEST(slow_warning_says_whether_own_events_are_dropped)
{
    open_bus(slow[_i].warning, NULL, NULL);
    subscribe_queue("size=2", slow[_i].options);
    publish(bus, 1, "1");
    take(1);
    ck_assert(until(is_warned_of_more, NULL, SOON));
}
END_TEST

static int return_one(evbus_sub *member, evbus_event *event, void *user)
{
    (void)member, (void)event, (void)user;
    return 1;
}

START_TEST(later_without_keeping_is_logged_for_the_last_call)
{
    open_bus("returned EVBUS_LATER", NULL, NULL);
    sub = evbus_subscribe(bus, "t", "group=g limit=1", return_one, NULL);
    must_confirm(sub);
    publish(bus, 1, "1");
    expect_count(&logged, 1, SOON);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("dropped");
    suite_use_fixture(NULL, tear_down);
    suite_add_loop(suite, NULL, closing_reports_an_unfinished_replay, 120,
                   sizeof replays / sizeof *replays);
    suite_add(suite, NULL, unread_events_are_logged_with_their_number, 120);
    suite_add(suite, NULL, own_events_that_a_lagging_subscription_lacks_are_counted, 120);
    suite_add(suite, NULL, own_events_that_were_replayed_are_not_counted, 120);
    suite_add_loop(suite, NULL, prefetch_takes_an_event_above_its_default, 120,
                   sizeof large / sizeof *large);
    suite_add_loop(suite, NULL, event_above_bytes_is_logged, 120, sizeof small / sizeof *small);
    suite_add_loop(suite, NULL, closing_counts_a_backlog_that_nobody_takes, 120,
                   sizeof unread / sizeof *unread);
    suite_add(suite, NULL, jobs_that_return_to_their_group_are_not_dropped, 120);
    suite_add_loop(suite, NULL, slow_warning_says_whether_own_events_are_dropped, 120,
                   sizeof slow / sizeof *slow);
    suite_add(suite, NULL, later_without_keeping_is_logged_for_the_last_call, 120);
    return suite_run(suite, argc, argv);
}
