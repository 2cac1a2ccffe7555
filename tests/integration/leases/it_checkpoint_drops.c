/* it_checkpoint_drops.c - a backlog that drops events does not stop the checkpoint. */
#include "features/replay/replay_state.h"
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <string.h>

enum { SIZE = 4 };

static const struct kind {
    const char *options;
    bool pulls;
} kinds[] = {
    {"durable=p", true},
    {"durable=p ack=explicit", true},
    {"leader=p ack=explicit retries=3", true},
    {"durable=p deliver=workers", false},
    {"leader=p deliver=workers", false},
    {"durable=p claim=c", false},
};
enum { PULLING_KINDS = 3 };

static struct server *server;
static evbus *bus, *publisher;
static evbus_queue *queue;
static evbus_sub *sub;
static atomic_int handled;

static void subscribe(const struct kind *kind, const char *limits)
{
    char options[200];
    bool has_own_backlog = !kind->pulls || strstr(kind->options, "explicit");
    snprintf(options, sizeof options, "%s from=all %s", kind->options,
             has_own_backlog ? limits : "");
    queue = kind->pulls ? evbus_queue_open(bus, limits) : NULL;
    sub = queue ? evbus_queue_subscribe(queue, "row", options, 0)
                : evbus_subscribe(bus, "row", options, handle_count, &handled);
    must_confirm(sub);
}

static void setup(void)
{
    server = server_start(NULL);
    bus = server_bus(server, "lease.ttl", "1h", NULL);
    publisher = server_bus(server, NULL);
    expect_connected(bus, SOON);
    expect_connected(publisher, SOON);
}

static void teardown(void)
{
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
    bus_end(publisher);
    server_free(server);
}

static bool has_nothing_pending_after(void *events)
{
    for (evbus_event *event; queue && evbus_queue_next(queue, 0, &event, NULL) == 1;) {
        handled += evbus_event_position(event) != NULL;
        evbus_events_finish(&event, 1);
    }
    return handled == *(int *)events && !evb_progress_count_pending(&evb_replay_of(sub)->progress);
}

static void publish_large_and_small(void)
{
    static char digits[20000];
    bus_publish(publisher, "row", memset(digits, '1', sizeof digits - 1));
    bus_publish(publisher, "row", "2");
    ck_assert_int_eq(evbus_flush(publisher, suite_patience(SOON)), 0);
}

START_TEST(oversized_event_is_reported_and_passed)
{
    publish_large_and_small();
    subscribe(&kinds[_i], "bytes=16KiB");
    ck_assert(until(has_nothing_pending_after, &(int){1}, SOON));
    publish_large_and_small();
    ck_assert(until(has_nothing_pending_after, &(int){2}, SOON));
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 2);
    ck_assert_int_eq(evbus_stat(bus, "dropped"), 2);
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 2);
}
END_TEST

static void publish_unstored(void)
{
    evbus_event *event = evbus_event_new("row");
    ck_assert_int_ge(evbus_publish_event(bus, event, EVBUS_LOCAL_ONLY), 0);
    evbus_event_unref(event);
}

START_TEST(drop_oldest_spares_stored_events)
{
    subscribe(&kinds[_i], "size=4 full=drop-oldest");
    publish_unstored();
    bus_publish(publisher, "row", "1");
    expect_stat(bus, "queued", 2, SOON);
    for (int i = 0; i < 2 * SIZE; i++)
        publish_unstored();
    ck_assert_int_eq(evbus_stat(bus, "queued"), SIZE);
    ck_assert_int_eq(evbus_stat(bus, "dropped"), SIZE + 2);
    ck_assert(until(has_nothing_pending_after, &(int){1}, SOON));
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("checkpoint_drops");
    TCase *tcase = tcase_create("drops");
    suite_set_timeout(tcase, 120);
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_loop_test(tcase, oversized_event_is_reported_and_passed, 0, EVB_COUNT(kinds));
    tcase_add_loop_test(tcase, drop_oldest_spares_stored_events, 0, PULLING_KINDS);
    suite_add_tcase(suite, tcase);
    return suite_run(suite, argc, argv);
}
