/* it_checkpoint.c - a successor continues at the checkpoint of a leader or durable subscription. */
#include "base/clock.h"
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct server *server;
static evbus *bus, *publisher;
static atomic_int handled, out_of_order, gaps, allowed;

/* Events are numbered from 1. */
static int on_event(evbus_sub *sub, evbus_event *event, void *user)
{
    struct wait wait = wait_for(SOON);
    (void)sub;
    (void)user;
    if (strcmp(evbus_event_type(event), "t") != 0) /* a poll */
        return 0;
    out_of_order += strtol(evbus_event_data(event, NULL), NULL, 10) != handled + 1;
    handled++;
    while (handled >= allowed && wait_more(&wait))
        ;
    return 0;
}

static void open_bus(void)
{
    bus = server_bus(server, "lease.ttl", "10m", "redis.ping.interval", "200ms", NULL);
    bus_subscribe(bus, "evbus.gap", NULL, handle_count, &gaps);
    expect_connected(bus, SOON);
}

static evbus_sub *subscribe(const char *options)
{
    return must_subscribe(bus, "t", options, on_event, NULL);
}

static void publish(int first, int last)
{
    char number[12];
    for (int i = first; i <= last; i++) {
        snprintf(number, sizeof number, "%d", i);
        bus_publish(publisher, "t", number);
    }
    ck_assert_int_eq(evbus_flush(publisher, suite_patience(SOON)), 0);
}

static void begin(void)
{
    handled = 0;
    out_of_order = 0;
    gaps = 0;
    allowed = 1000;
    server = server_start("");
    publisher = server_bus(server, NULL);
    open_bus();
}

static void end(void)
{
    bus_end(bus);
    bus_end(publisher);
    server_free(server);
    ck_assert_int_eq(out_of_order, 0);
}

static int unsubscribe_at_five(evbus_sub *sub, evbus_event *event, void *user)
{
    on_event(sub, event, user);
    if (handled == 5) {
        evbus_unsubscribe(sub);
        *(evbus_sub **)user = evbus_subscribe(bus, "t", "leader=c", on_event, NULL);
    }
    return 0;
}

START_TEST(a_leader_subscribes_again_at_once)
{
    evbus_sub *second = NULL;
    evbus_sub *first = evbus_subscribe(bus, "t", "leader=c", unsubscribe_at_five, &second);
    must_confirm(first);
    publish(1, 20);
    expect_count(&handled, 20, SOON);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    evbus_unsubscribe(second);
}
END_TEST

START_TEST(a_leader_closes_after_a_flush)
{
    subscribe("leader=c");
    server_command(server, "FLUSHALL");
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    bus_end(bus);
    publish(1, 10);
    open_bus();
    subscribe("leader=c");
    expect_count(&handled, 10, SOON);
}
END_TEST

static bool was_denied(void)
{
    char *log = server_text(server, "ACL LOG");
    bool denied = strstr(log, "xrange") != NULL;
    free(log);
    return denied;
}

static _Atomic int64_t stopped_at_us, skipped_us;

static int64_t stoppable_clock_us(void)
{
    int64_t at_us = stopped_at_us;
    return at_us ? at_us : now_us() - skipped_us;
}

/* The library's clock stands still after a refused read, so that the denial is always brief. */
START_TEST(a_brief_denial_of_reads_skips_nothing)
{
    allowed = 1;
    subscribe("durable=d deliver=workers size=2");
    publish(1, 20);
    expect_count(&handled, 1, SOON);
    stopped_at_us = now_us();
    evb_clock_set(NULL, stoppable_clock_us);
    server_command(server, "ACL SETUSER default -xrange");
    allowed = 1000;
    for (struct wait wait = wait_for(SOON); !was_denied();) {
        ck_assert(wait_more(&wait));
        stopped_at_us += 1000; /* the next read may wait for a timer */
    }
    server_command(server, "ACL SETUSER default +xrange");
    skipped_us = now_us() - stopped_at_us;
    stopped_at_us = 0;
    expect_count(&handled, 20, SOON);
    ck_assert_int_eq(gaps, 0);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("checkpoint");
    TCase *tests = tcase_create("checkpoint");
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, begin, end);
    tcase_add_test(tests, a_leader_subscribes_again_at_once);
    tcase_add_test(tests, a_leader_closes_after_a_flush);
    tcase_add_test(tests, a_brief_denial_of_reads_skips_nothing);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
