/* test_bookmark.c - what a queue receives with resumable=yes. Against a real server. */
#include "bus/bus.h"
#include "features/replay/replay_state.h"
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <string.h>

static struct server *server;
static evbus *bus;
static evbus_queue *queue;
static evbus_sub *sub;
static char data[600];

static void set_up(void)
{
    server = server_start(NULL);
    bus = server_bus(server, "redis.ping.interval", "100ms", NULL);
    expect_connected(bus, SOON);
    queue = evbus_queue_open(bus, "size=1 full=lag");
    sub = NULL;
}

static void tear_down(void)
{
    if (sub)
        evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
    server_free(server);
}

static void subscribe(const char *from)
{
    char options[700];
    if (sub)
        evbus_unsubscribe(sub);
    snprintf(options, sizeof options, "resumable=yes from=%s", from);
    sub = evbus_queue_subscribe(queue, "t", options, 0);
    must(sub);
}

/* Leaves the value for from=, or else the event's data, in `data`. */
static void expect_next(const char *type)
{
    evbus_event *event;
    ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &event, NULL), 1);
    const char *from = strcmp(type, "evbus.position") ? NULL : evbus_event_field(event, "from");
    ck_assert_str_eq(evbus_event_type(event), type);
    snprintf(data, sizeof data, "%s", from ? from : evbus_event_data(event, NULL));
    evbus_event_unref(event);
}

static void publish(const char *type, const char *json)
{
    bus_publish(bus, type, json);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
}

START_TEST(position_comes_first_and_follows_other_types)
{
    publish("t", "1");
    subscribe("now");
    publish("t", "2");
    expect_next("evbus.position");
    ck_assert_str_eq(strchr(data, '-'), "-1");
    expect_next("t");
    ck_assert_str_eq(data, "2");
    publish("other", "3");
    expect_next("evbus.position");
    ck_assert_str_eq(strchr(data, '-'), "-3");
    ck_assert_int_eq(evbus_sub_partition(sub, "t"), 0);
    ck_assert_int_eq(evbus_sub_partition(sub, NULL), EVBUS_EINVAL);
}
END_TEST

/* The queue has room for one event, so the gap has to wait for it. */
START_TEST(gap_keeps_its_order_in_a_full_queue)
{
    atomic_int gaps = 0;
    evbus_sub *watcher = bus_subscribe(bus, "evbus.gap", NULL, handle_count, &gaps);
    subscribe("now");
    expect_next("evbus.position");
    evbus_unsubscribe(sub);
    sub = NULL;
    publish("t", "1");
    publish("t", "2");
    ck_assert_int_eq(server_command(server, "XTRIM evbus:history:{0} MAXLEN 1"), 1);
    subscribe(data);
    expect_next("evbus.position");
    expect_next("evbus.missed");
    ck_assert_ptr_nonnull(strstr(data, "\"count\":1,\"cause\":\"trimmed\""));
    expect_next("t");
    ck_assert_str_eq(data, "2");
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 1);
    ck_assert_int_eq(gaps, 0);
    bus_unsubscribe(watcher);
}
END_TEST

static void skip_to_gap(void)
{
    bool is_gap = false;
    for (evbus_event *event; !is_gap; evbus_event_unref(event)) {
        ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &event, NULL), 1);
        is_gap = strcmp(evbus_event_type(event), "evbus.missed") == 0;
    }
}

static void publish_many(void)
{
    for (int i = 0; i < 500; i++)
        bus_publish(bus, "t", "0");
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
}

static void await_barrier_after(struct evb_server_clock *clock, uint64_t events)
{
    struct evb_position end = {0};
    for (struct wait wait = wait_for(SOON); end.n < events; nap_us(1000)) {
        ck_assert(wait_more(&wait));
        pthread_mutex_lock(&clock->lock);
        end = evb_server_clock_reached(clock, INT64_MAX);
        pthread_mutex_unlock(&clock->lock);
    }
}

/* The queue has room for one event, so trimming overtakes the subscription at each step. */
START_TEST(quiet_expiry_covers_only_events_from_before_the_subscription)
{
    char options[700];
    subscribe("now");
    expect_next("evbus.position");
    struct evb_server_clock *clock = &evb_replay_recovery(evb_replay_of(sub))->clock;
    evbus_unsubscribe(sub);
    publish_many();
    publish_many();
    await_barrier_after(clock, 1000);
    ck_assert_int_eq(server_command(server, "XTRIM evbus:history:{0} MAXLEN 999"), 1);

    snprintf(options, sizeof options, "resumable=yes expired=quiet from=%s", data);
    sub = evbus_queue_subscribe(queue, "t", options, 0);
    skip_to_gap();
    expect_next("t");
    ck_assert_int_eq(server_command(server, "XTRIM evbus:history:{0} MAXLEN 600"), 399);
    skip_to_gap();
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 0);

    publish_many();
    ck_assert_int_gt(server_command(server, "XTRIM evbus:history:{0} MAXLEN 1"), 0);
    skip_to_gap();
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 1);
}
END_TEST

static atomic_int entered, released;

/* Publishes an event of type `user`, if there is one, when the test lets it continue. */
static int block(evbus_sub *blocker, evbus_event *event, void *user)
{
    (void)blocker;
    (void)event;
    entered = 1;
    until_count(&released, 1, SOON);
    return user && evbus_publish(bus, user, "\"own\"") < 0;
}

static void start_blocking(const char *options, char *type)
{
    entered = released = 0;
    bus_subscribe(bus, "block", options, block, type);
    evbus_event *event = evbus_event_new("block");
    ck_assert_int_gt(evbus_publish_event(bus, event, EVBUS_LOCAL_ONLY), 0);
    evbus_event_unref(event);
    expect_count(&entered, 1, SOON);
}

/* Redis has confirmed the channel already. What others publish before the loop has asked for the
 * end of the history is not delivered. */
START_TEST(sub_wait_waits_for_the_start_position)
{
    atomic_int count = 0;
    evbus_sub *other = bus_subscribe(bus, "t", NULL, handle_count, &count);
    ck_assert_int_eq(evbus_sub_wait(other, suite_patience(SOON)), 0);
    start_blocking("scope=local", NULL);
    subscribe("now");
    int early = evbus_sub_wait(sub, 0);
    released = 1;
    ck_assert_int_eq(early, EVBUS_ETIMEDOUT);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), 0);
    expect_next("evbus.position");
}
END_TEST

/* Redis has the script that stores events again, but not the one that reads. */
START_TEST(own_event_follows_the_start_after_a_script_flush)
{
    subscribe("now");
    expect_next("evbus.position");
    server_command(server, "SCRIPT FLUSH");
    publish("other", "1");
    start_blocking("scope=local", NULL);
    subscribe("now");
    bus_publish(bus, "t", "2");
    released = 1;
    expect_next("evbus.position");
    ck_assert_str_eq(strchr(data, '-'), "-1");
    expect_next("t");
}
END_TEST

struct list_check {
    struct evb_job job;
    const struct evb_node *list;
    bool is_empty;
    atomic_int is_done;
};

static void check_list(struct evb_job *job)
{
    struct list_check *check = evb_container(job, struct list_check, job);
    check->is_empty = evb_list_empty(check->list);
    check->is_done = 1;
}

static bool is_empty(void *list)
{
    struct list_check check = {.job.run = check_list, .list = list};
    ck_assert(evb_bus_post(bus, &check.job));
    expect_count(&check.is_done, 1, SOON);
    return check.is_empty;
}

/* Without a heartbeat, only its own channel, replies and end can wake it. */
START_TEST(started_subscription_sleeps_until_it_ends)
{
    evbus_queue_free(queue);
    bus_end(bus);
    bus = server_bus(server, "redis.ping.interval", "10m", NULL);
    expect_connected(bus, SOON);
    queue = evbus_queue_open(bus, "size=1 full=lag");

    subscribe(_i ? "all" : "now");
    publish("t", "1");
    expect_next("evbus.position");
    for (bool has_event = false; !has_event;) {
        evbus_event *event;
        ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &event, NULL), 1);
        has_event = strcmp(evbus_event_type(event), "t") == 0;
        evbus_event_unref(event);
    }
    ck_assert(until(is_empty, &evb_replay_lists(bus)->awake, SOON));
    ck_assert(!is_empty(evb_replays_of(bus)));

    evbus_unsubscribe(sub);
    sub = NULL;
    ck_assert(until(is_empty, evb_replays_of(bus), SOON));
}
END_TEST

static void on_closed(int result, void *closed)
{
    atomic_store((atomic_int *)closed, result == 0);
}

/* A closing bus discards the events of others, so its own must not move the position past them.
 * That also holds for a program that saves positions without resumable=yes. */
START_TEST(closing_does_not_pass_discarded_events)
{
    static char type[] = "t";
    atomic_int closed = 0;
    evbus_event *event;
    evbus *other = server_bus(server, NULL);
    expect_connected(other, SOON);
    sub = evbus_queue_subscribe(queue, "t", _i ? "from=all" : "resumable=yes", 0);
    if (!_i)
        expect_next("evbus.position");
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), 0);
    publish("t", "0");
    expect_next("t");
    int64_t received = evbus_stat(bus, "received");
    start_blocking("deliver=workers scope=local", type);
    ck_assert_int_eq(evbus_close_async(bus, suite_patience(SOON), on_closed, &closed), 0);
    EXPECT_SOON(evb_bus_is_draining(bus));
    bus_publish(other, "t", "1");
    expect_stat(bus, "received", received + 1, SOON);
    released = 1;
    expect_count(&closed, 1, SOON);
    ck_assert_int_le(evbus_queue_next(queue, 0, &event, NULL), 0);
    ck_assert_int_eq(server_command(server, "XLEN evbus:history:{0}"), 3);
    bus_end(other);
}
END_TEST

static bool follows_the_bus(void *resumable)
{
    return !atomic_load(&((evbus_sub *)resumable)->extra->replaying);
}

/* The bus recovers nothing for a refused channel. */
START_TEST(events_of_a_refused_channel_are_read_later)
{
    atomic_int refused = 0;
    server_command(server, "ACL SETUSER writer on >secret ~* &* +@all");
    evbus *writer =
        server_bus(server, "redis.username", "writer", "redis.password", "secret", NULL);
    expect_connected(writer, SOON);
    bus_subscribe(bus, "evbus.refused", NULL, handle_count, &refused);
    publish("other", "0");
    subscribe("now");
    expect_next("evbus.position");
    ck_assert(until(follows_the_bus, sub, SOON));
    server_command(server, "ACL SETUSER default resetchannels &evbus:inbox:*");
    expect_count(&refused, 1, SOON);
    bus_publish(writer, "t", "1");
    ck_assert_int_eq(evbus_flush(writer, suite_patience(SOON)), 0);
    server_command(server, "ACL SETUSER default allchannels");
    expect_next("t");
    ck_assert_str_eq(data, "1");
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 0);
    bus_end(writer);
}
END_TEST

START_TEST(positions_of_other_partitions_are_a_gap)
{
    publish("t", "1");
    subscribe("5-1_7-2");
    expect_next("evbus.missed");
    ck_assert_ptr_nonnull(strstr(data, "partitions"));
    expect_next("evbus.position");
    ck_assert_str_eq(data, "5-0");
    expect_next("t");
}
END_TEST

START_TEST(bad_options_are_refused)
{
    static const char *const bad[] = {
        "from=1-1_",   "from=1-1_x",
        "from=last",   "from=9223372036854775807-1",
        "durable=one", "group=one",
        "scope=local", "from=1-1_1-1_1-1_1-1_1-1_1-1_1-1_1-1_1-1_1-1_1-1_1-1_1-1"};
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        snprintf(data, sizeof data, "resumable=yes %s", bad[i]);
        ck_assert_ptr_null(evbus_queue_subscribe(queue, "t", data, 0));
        ck_assert_int_eq(evbus_last_code(), EVBUS_EINVAL);
    }
    ck_assert_ptr_null(evbus_queue_subscribe(queue, "t", "from=all expired=quiet", 0));
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "needs resumable=yes"));
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("bookmark");
    TCase *tcase = tcase_create("bookmark");
    suite_set_timeout(tcase, 60);
    tcase_add_checked_fixture(tcase, set_up, tear_down);
    tcase_add_test(tcase, position_comes_first_and_follows_other_types);
    tcase_add_test(tcase, gap_keeps_its_order_in_a_full_queue);
    tcase_add_test(tcase, quiet_expiry_covers_only_events_from_before_the_subscription);
    tcase_add_test(tcase, sub_wait_waits_for_the_start_position);
    tcase_add_test(tcase, own_event_follows_the_start_after_a_script_flush);
    tcase_add_loop_test(tcase, started_subscription_sleeps_until_it_ends, 0, 2);
    tcase_add_loop_test(tcase, closing_does_not_pass_discarded_events, 0, 2);
    tcase_add_test(tcase, events_of_a_refused_channel_are_read_later);
    tcase_add_test(tcase, positions_of_other_partitions_are_a_gap);
    tcase_add_test(tcase, bad_options_are_refused);
    suite_add_tcase(suite, tcase);
    return suite_run(suite, argc, argv);
}
