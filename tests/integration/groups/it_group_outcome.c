/* it_group_outcome.c - however a job ends, statistics and tracing report that ending, once. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <string.h>

enum { NOT_TRACED = 99 };

static struct server *server;
static evbus *bus;
static evbus_queue *queue;
static evbus_sub *sub;
static evbus_event *_Atomic kept;
static atomic_int calls, traced;

static void on_step(int step, evbus_event *event, int result, void *user)
{
    int none = NOT_TRACED;
    (void)user;
    if (step == EVBUS_TRACE_HANDLED && !strcmp(evbus_event_type(event), "job"))
        atomic_compare_exchange_strong(&traced, &none, result);
}

/* Without a handler, the member uses a queue. */
static void join(const char *options, evbus_event_fn fn, void *user)
{
    atomic_store(&calls, 0);
    atomic_store(&traced, NOT_TRACED);
    bus = server_bus(server, "group.reclaim", "1h", "bus.mode", "hybrid", "workers", "1", NULL);
    ck_assert_int_eq(evbus_set_trace(bus, on_step, NULL), 0);
    queue = fn ? NULL : evbus_queue_open(bus, NULL);
    sub = fn ? evbus_subscribe(bus, "job", options, fn, user)
             : evbus_queue_subscribe(queue, "job", options, 0);
    must_confirm(sub);
}

static void leave(void)
{
    evbus_event_unref(atomic_exchange(&kept, NULL));
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
}

/* Closes the bus first, so that nothing can be counted later. */
static void expect_counts(int handled, int failed)
{
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    ck_assert_int_eq(evbus_stat(bus, "handled"), handled);
    ck_assert_int_eq(evbus_stat(bus, "failed"), failed);
    ck_assert_int_eq(evbus_sub_stat(sub, "failed"), failed);
}

static int fail_job(evbus_event *event)
{
    return evbus_event_fail(event, -1, "no database");
}

static int reject_job(evbus_event *event)
{
    return evbus_event_reject(event, "no address");
}

static int keep_job(evbus_event *event)
{
    atomic_store(&kept, evbus_event_ref(event));
    return 0;
}

static int outlast_timeout(evbus_event *event)
{
    (void)event;
    expect_stat(bus, "group_dead", 1, SOON);
    return 0;
}

static const struct ending {
    const char *options;
    int (*during)(evbus_event *event); /* called by the handler; or NULL */
    int returns;
    int (*after)(evbus_event *event); /* called with the kept event; or NULL */
    int handled, failed, traced;
} endings[] = {
    {"group=g", NULL, 0, NULL, 1, 0, 0},
    {"group=g retries=0", NULL, -7, NULL, 0, 1, -7},
    {"group=g retries=0", fail_job, 0, NULL, 0, 1, -1},
    {"group=g", reject_job, EVBUS_LATER, NULL, 0, 1, -1},
    {"group=g", evbus_event_ack, -7, NULL, 1, 0, 0},
    {"group=g retries=0", evbus_event_return, 0, NULL, 1, 0, EVBUS_ENOENT},
    {"group=g", keep_job, EVBUS_LATER, evbus_event_ack, 1, 0, 0},
    {"group=g retries=0", keep_job, EVBUS_LATER, fail_job, 0, 1, 0},
    {"group=g retries=0", NULL, EVBUS_LATER, NULL, 0, 1, 0},
    {"group=g retries=0 timeout=50ms deliver=workers", outlast_timeout, 0, NULL, 0, 1, -1},
};

/* A redelivery succeeds. */
static int handle(evbus_sub *of, evbus_event *event, void *user)
{
    const struct ending *ending = user;
    (void)of;
    if (atomic_fetch_add(&calls, 1) > 0)
        return 0;
    if (ending->during)
        ck_assert_int_eq(ending->during(event), 0);
    return ending->returns;
}

START_TEST(handler_outcome_is_counted_once)
{
    struct ending ending = endings[_i];
    server = server_start(NULL);
    join(ending.options, handle, &ending);
    publish_numbered(bus, "job", 0, 1);
    EXPECT_SOON(atomic_load(&traced) != NOT_TRACED);
    if (ending.after)
        ck_assert_int_eq(ending.after(atomic_load(&kept)), 0);
    expect_stat(bus, ending.failed ? "group_dead" : "group_acks", 1, SOON);
    expect_counts(ending.handled, ending.failed);
    ck_assert_int_eq(evbus_sub_stat(sub, "delivered"), atomic_load(&calls) - (ending.returns < 0));
    ck_assert_int_eq(atomic_load(&traced), ending.traced);
    ck_assert_int_eq(evbus_stat(bus, "received"), atomic_load(&calls));
    leave();
    server_free(server);
}
END_TEST

static const struct {
    const char *options;
    int (*settle)(evbus_event *event);
    int delivered, traced;
} pulls[] = {
    {"group=g ack=call", reject_job, 1, NOT_TRACED},
    {"group=g ack=explicit", reject_job, 0, -1},
    {"group=g ack=explicit retries=0 timeout=50ms", outlast_timeout, 0, -1},
};

START_TEST(queue_failure_is_counted_once)
{
    server = server_start(NULL);
    join(pulls[_i].options, NULL, NULL);
    publish_numbered(bus, "job", 0, 1);
    evbus_event *event = must_take(queue);
    ck_assert_int_eq(pulls[_i].settle(event), 0);
    ck_assert_int_eq(evbus_sub_stat(sub, "failed"), 1);
    ck_assert_int_eq(evbus_event_return(event), EVBUS_ENOENT);
    evbus_event_unref(event);
    expect_counts(0, 1);
    ck_assert_int_eq(evbus_sub_stat(sub, "delivered"), pulls[_i].delivered);
    ck_assert_int_eq(atomic_load(&traced), pulls[_i].traced);
    leave();
    server_free(server);
}
END_TEST

START_TEST(close_costs_no_attempt)
{
    struct ending ending = {.during = keep_job, .returns = EVBUS_LATER};
    server = server_start(NULL);
    join("group=g retries=0", handle, &ending);
    publish_numbered(bus, "job", 0, 1);
    EXPECT_SOON(atomic_load(&traced) != NOT_TRACED);
    expect_counts(0, 0);
    leave();

    join("group=g retries=0", NULL, NULL);
    evbus_event *event = must_take(queue);
    ck_assert_int_eq(evbus_event_attempt(event), 1);
    ck_assert_int_eq(evbus_events_finish(&event, 1), 0);
    leave();
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("group outcome");
    TCase *counts = tcase_create("counts");
    suite_set_timeout(counts, 60);
    tcase_add_loop_test(counts, handler_outcome_is_counted_once, 0,
                        (int)(sizeof endings / sizeof endings[0]));
    tcase_add_loop_test(counts, queue_failure_is_counted_once, 0,
                        (int)(sizeof pulls / sizeof pulls[0]));
    suite_add_tcase(suite, counts);
    suite_add(suite, "close_costs_no_attempt", close_costs_no_attempt, 60);
    return suite_run(suite, argc, argv);
}
