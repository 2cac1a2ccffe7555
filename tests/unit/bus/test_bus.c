/* test_bus.c - the doors of the bus: which calls are let in, its names and its features. */
#include "base/clock.h"
#include "base/list.h"
#include "bus/bus.h"
#include "event/codec.h"
#include "features/features.h"
#include "fixtures/bus.h"
#include "harness/keeper.h"
#include <pthread.h>
#include <sys/wait.h>
#include <unistd.h>

START_TEST(library)
{
    static const char *const yes[] = {"redis",    "unix",    "resp2",   "queue",    "report",
                                      "libevent", "tls",     "workers", "history",  "history-local",
                                      "batch",    "request", "claim",   "sentinel", "cluster"};
    static const char *const no[] = {"", "TLS", "Redis", "redis ", "History"};
    char version[32];
    int number = evbus_version_number();
    ck_assert_int_eq(number, EVBUS_VERSION_NUMBER);
    snprintf(version, sizeof version, "%d.%d.%d", number >> 16, number >> 8 & 255, number & 255);
    ck_assert_str_eq(evbus_version(), version);
    for (size_t i = 0; i < EVB_COUNT(yes); i++)
        ck_assert_int_eq(evbus_has(yes[i]), 1);
    for (size_t i = 0; i < EVB_COUNT(no); i++)
        ck_assert_int_eq(evbus_has(no[i]), 0);
    ck_assert_int_eq(evbus_has(NULL), 0);

    /* Every row of the table of features has a name; queue_log is a part of "queue". */
#define ROW(name) #name,
    char rows[][32] = {EVB_FEATURE_TABLE(ROW)};
#undef ROW
    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        rows[i][strcspn(rows[i], "_")] = '\0';
        ck_assert_msg(evbus_has(rows[i]), "evbus_has() does not know \"%s\"", rows[i]);
    }
}
END_TEST

START_TEST(mode_names)
{
    static const char *const names[] = {"closed", "local-only", "hybrid", "redis-only", "degraded"};
    for (int i = 0; i < (int)EVB_COUNT(names); i++)
        ck_assert_str_eq(evbus_mode_name(i), names[i]);
    ck_assert_str_eq(evbus_mode_name(-1), "unknown");
    ck_assert_str_eq(evbus_mode_name(5), "unknown");
    ck_assert_str_eq(evbus_mode_name(EVBUS_EFORK), "unknown");
}
END_TEST

static void ignore(int result, void *user)
{
    (void)result;
    (void)user;
}

static const struct {
    bool redis;
    const char *mode;
    int away, up;
} modes[] = {
    {false, "auto", EVBUS_MODE_LOCAL_ONLY, EVBUS_MODE_LOCAL_ONLY},
    {true, "auto", EVBUS_MODE_DEGRADED, EVBUS_MODE_HYBRID},
    {true, "hybrid", EVBUS_MODE_DEGRADED, EVBUS_MODE_HYBRID},
    {true, "redis-only", EVBUS_MODE_DEGRADED, EVBUS_MODE_REDIS_ONLY},
    {true, "local-only", EVBUS_MODE_LOCAL_ONLY, EVBUS_MODE_LOCAL_ONLY},
};

START_TEST(mode)
{
    bus = open_on(modes[_i].redis, "bus.mode", modes[_i].mode, NULL);
    ck_assert_int_eq(evbus_mode(bus), modes[_i].away);
    await_mode(modes[_i].up);
    turn();
    ck_assert_int_eq(evbus_mode(bus), modes[_i].up);
    evbus_close_async(bus, -1, ignore, NULL);
    await_mode(EVBUS_MODE_CLOSED);
}
END_TEST

START_TEST(nodes)
{
    char first[17];
    bus = open_on(false, NULL);
    snprintf(first, sizeof first, "%s", evbus_node(bus));
    ck_assert_uint_eq(strspn(first, "0123456789abcdef"), 16);
    evbus_free(bus);
    bus = open_on(false, NULL);
    ck_assert_str_ne(evbus_node(bus), first);
    ck_assert_ptr_null(evbus_node(NULL));
    ck_assert_int_eq(evbus_last_code(), EVBUS_EINVAL);
}
END_TEST

static void *may_wait(void *user)
{
    (void)user;
    return (void *)(intptr_t)evb_bus_may_wait(bus, "evbus_x", -1);
}

START_TEST(door)
{
    pthread_t thread;
    void *answer;
    int status;
    bus = open_on(false, NULL);
    ck_assert_int_eq(evb_bus_check(bus, false), 0);
    ck_assert_int_eq(evb_bus_check(NULL, true), EVBUS_EINVAL);
    ck_assert_int_eq(evb_bus_may_wait(bus, "evbus_x", -1), EVBUS_EDEADLK);
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "evbus_x"));
    ck_assert_int_eq(evb_bus_may_wait(bus, "evbus_x", 0), 0);
    pthread_create(&thread, NULL, may_wait, NULL);
    pthread_join(thread, &answer);
    ck_assert_int_eq((intptr_t)answer, 0);
    pid_t pid = fork();
    if (pid == 0)
        _exit(evb_bus_check(bus, true) == EVBUS_EFORK && evb_bus_check(bus, false) == EVBUS_EFORK);
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert_int_eq(WEXITSTATUS(status), 1);
    evbus_close(bus, 0);
    ck_assert_int_eq(evb_bus_check(bus, false), EVBUS_ECLOSED);
    ck_assert_int_eq(evb_bus_check(bus, true), 0);
    turn();
    evbus_free(bus);
    bus = NULL;
    live = failing_live();
}
END_TEST

static long fails_at;

static void *subscribe_to_be_polled(void *sub)
{
    failing_at(fails_at, true);
    *(evbus_sub **)sub = evbus_subscribe(bus, "t", "poll=10ms when=always", on_event, NULL);
    return failing_off() ? sub : NULL;
}

/* A thread that finds no memory for its record is told so, or what it asked the loop for is done. */
START_TEST(no_memory_for_the_record)
{
    void *failed = &failed;
    bus = open_on(false, NULL);
    evbus_unsubscribe(subscribe("t", NULL, "")); /* what the bus keeps of it is there */
    for (fails_at = 0; failed; fails_at++) {
        pthread_t thread;
        evbus_sub *sub;
        ck_assert_int_lt(fails_at, 100);
        pthread_create(&thread, NULL, subscribe_to_be_polled, &sub);
        pthread_join(thread, &failed);
        ck_assert(sub || failed);
        if (!sub)
            continue;
        await("evbus.poll ");
        story[0] = '\0';
        evbus_unsubscribe(sub);
    }
    evbus_free(bus); /* and what it keeps of threads is there to stay */
    bus = NULL;
    live = failing_live();
}
END_TEST

/* Its memory outlives it as long as a handle is left, and no longer. */
START_TEST(handles_outlive_it)
{
    bus = open_on(false, NULL);
    evbus_sub *sub = subscribe("t", NULL, "");
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    evbus_sub *of_queue = evbus_queue_subscribe(queue, "t", NULL, 0);
    evbus_publish(bus, "t", NULL);
    evbus_free(bus);
    bus = NULL;
    evbus_event *event = NULL;
    ck_assert_int_eq(evbus_queue_next(queue, 0, &event, NULL), 1);
    ck_assert_int_eq(evbus_queue_next(queue, 0, &event, NULL), EVBUS_ECLOSED);
    ck_assert_str_eq(evbus_sub_pattern(sub), "t");
    ck_assert_int_eq(evbus_sub_wait(sub, 0), EVBUS_ECLOSED);
    evbus_event_unref(event);
    evbus_unsubscribe(of_queue);
    evbus_queue_free(queue);
    ck_assert_int_gt(failing_live(), live);
    evbus_unsubscribe(sub);
    ck_assert_int_eq(failing_live(), live);
}
END_TEST

/* ---- deadlines of requests, where this machine's clock is not the server's ---- */

enum { HOUR_MS = 3600000, MINUTE_MS = 60000 };

static int64_t wall_ms;

static int64_t wall(void)
{
    return wall_ms * 1000;
}

static const struct {
    int64_t ahead_ms;  /* of the server's clock */
    int64_t elsewhere; /* what other machines are told more */
    int64_t came;      /* what is added to a deadline that came */
} clocks[] = {
    {0, 0, 0},
    {50, 0, 0}, /* no more than the answer may have taken */
    {HOUR_MS, 0, HOUR_MS},
    {-HOUR_MS, HOUR_MS, 0}, /* they may be old processes, on a clock like this */
};

/* Near: the estimate of the server's clock is rounded. */
static void expect_near(int64_t got, int64_t want)
{
    ck_assert_int_le(got, want + 2);
    ck_assert_int_ge(got, want - 2);
}

static evbus_event *request_until(int64_t deadline_ms)
{
    evbus_event *event = evbus_event_new("ask");
    event->exchange = evb_event_exchange(event);
    event->exchange->reply_to = (struct evb_text){"inbox", 5};
    event->exchange->deadline_ms = deadline_ms;
    return event;
}

START_TEST(by_the_servers_clock)
{
    wall_ms = KEEPER_MS + clocks[_i].ahead_ms;
    evb_clock_set(wall, simtime_mono_us);
    struct keeper *keeper = keeper_start(server);
    bus = open_on(1, "history.enabled", "yes", NULL);
    await_mode(EVBUS_MODE_HYBRID);
    evbus_event *out = request_until(wall_ms + MINUTE_MS), *in = request_until(wall_ms + MINUTE_MS);
    evb_bus_export_deadline(bus->partition, out->exchange);
    ck_assert_int_eq(out->exchange->deadline_ms, wall_ms + MINUTE_MS);
    expect_near(out->exchange->elsewhere_ms, clocks[_i].elsewhere);
    ck_assert(evb_bus_take_deadline(bus->partition, in));
    expect_near(in->exchange->deadline_ms, wall_ms + MINUTE_MS + clocks[_i].came);
    in->exchange->deadline_ms = wall_ms - 2 * HOUR_MS;
    ck_assert(!evb_bus_take_deadline(bus->partition, in));
    in->exchange->deadline_ms = INT64_MAX;
    ck_assert(evb_bus_take_deadline(bus->partition, in));
    ck_assert_int_eq(in->exchange->deadline_ms, INT64_MAX);
    evbus_event_unref(out);
    evbus_event_unref(in);
    evbus_free(bus);
    bus = NULL;
    turn();
    keeper_free(keeper);
}
END_TEST

/* Without history nothing tells the server's time. */
START_TEST(by_its_own_clock)
{
    bus = open_on(1, "history.enabled", "no", NULL);
    await_mode(EVBUS_MODE_HYBRID);
    evbus_event *in = request_until(evb_clock_us() / 1000 - 1);
    ck_assert(!evb_bus_take_deadline(bus->partition, in));
    evb_bus_export_deadline(bus->partition, in->exchange);
    ck_assert_int_eq(in->exchange->server_deadline_ms, 0);
    ck_assert_int_eq(in->exchange->elsewhere_ms, 0);
    evbus_event_unref(in);
}
END_TEST

/* ---- tracing ---- */

static char steps[200];

static void on_step(int step, evbus_event *event, int result, void *user)
{
    size_t at = strlen(steps);
    ck_assert_ptr_eq(user, steps);
    if (step == EVBUS_TRACE_PUBLISH)
        ck_assert_int_eq(evbus_event_set_attr(event, "traceparent", "00-1-2-01"), 0);
    if (strncmp(evbus_event_type(event), "evbus.", 6) != 0)
        snprintf(steps + at, sizeof steps - at, "%d:%s:%d ", step, evbus_event_type(event), result);
}

static int on_traced(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)user;
    ck_assert_str_eq(evbus_event_attr(event, "traceparent"), "00-1-2-01");
    return 7;
}

START_TEST(traced)
{
    bus = open_on(0, NULL);
    ck_assert_int_eq(evbus_set_trace(bus, NULL, NULL), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_set_trace(bus, on_step, steps), 0);
    ck_assert_int_eq(evbus_set_trace(bus, on_step, steps), EVBUS_EINVAL);
    evbus_sub *sub = evbus_subscribe(bus, "a", "deliver=inline", on_traced, NULL);
    evbus_event *event = evbus_event_new("a");
    ck_assert_int_eq(evbus_publish(bus, "a", "{}"), EVBUS_SENT_LOCAL);
    ck_assert_int_eq(evbus_publish_event(bus, event, 0), EVBUS_SENT_LOCAL);
    ck_assert_str_eq(steps, "1:a:0 3:a:0 4:a:7 2:a:1 1:a:0 3:a:0 4:a:7 2:a:1 ");
    evbus_event_unref(event);
    evbus_unsubscribe(sub);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("bus");
    TCase *tests = tcase_create("bus");

    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, library);
    tcase_add_test(tests, mode_names);
    tcase_add_loop_test(tests, mode, 0, (int)EVB_COUNT(modes));
    tcase_add_test(tests, nodes);
    tcase_add_test(tests, door);
    tcase_add_test(tests, no_memory_for_the_record);
    tcase_add_test(tests, handles_outlive_it);
    tcase_add_loop_test(tests, by_the_servers_clock, 0, (int)EVB_COUNT(clocks));
    tcase_add_test(tests, by_its_own_clock);
    tcase_add_test(tests, traced);
    return run(suite);
}
