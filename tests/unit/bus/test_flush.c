/* test_flush.c - a flush completes after the reports of the events accepted before it. */
#include "fixtures/bus.h"
#include <fcntl.h>
#include <sched.h>
#include <sys/syscall.h>
#include <unistd.h>

static void on_done(int result, void *user)
{
    tell("%s%d ", (const char *)user, result);
}

START_TEST(flush_is_in_order)
{
    bus = open_on(_i, NULL);
    if (_i)
        await_mode(EVBUS_MODE_HYBRID);
    ck_assert_int_eq(evbus_flush_async(bus, on_done, "F"), 0);
    for (int i = 0; i < 3; i++) {
        evbus_event *event = evbus_event_new("t");
        ck_assert_int_gt(evbus_publish_report(bus, event, 0, on_report, NULL), 0);
        evbus_event_unref(event);
    }
    ck_assert_int_eq(evbus_flush_async(bus, on_done, "f"), 0);
    expect("");
    await("f0 ");
    expect(_i ? "F0 a:t a:t a:t f0 " : "F0 l:t l:t l:t f0 ");
    ck_assert_int_eq(evbus_flush_async(bus, NULL, NULL), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_flush_async(NULL, on_done, NULL), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_flush(bus, 100), EVBUS_EDEADLK);
    ck_assert_int_eq(evbus_flush(bus, 0), 0);
}
END_TEST

static _Thread_local bool stalls_in_write;
static atomic_bool stalled, freed, resumed, descriptor_was_open;

/* Stops a thread that has posted its job and is about to wake the loop. */
ssize_t write(int fd, const void *bytes, size_t length)
{
    if (stalls_in_write) {
        stalls_in_write = false;
        stalled = true;
        while (!resumed)
            syscall(SYS_sched_yield);
        descriptor_was_open = fcntl(fd, F_GETFD) != -1;
    }
    return syscall(SYS_write, fd, bytes, length);
}

/* The teardown of a bus yields while it waits for such a thread. */
int sched_yield(void)
{
    if (freed)
        resumed = true;
    return (int)syscall(SYS_sched_yield);
}

static void free_bus(int result, void *user)
{
    on_done(result, user);
    evbus_free(bus);
    bus = NULL;
    freed = true;
}

static void *call_and_stall(void *closes)
{
    stalls_in_write = true;
    if (*(bool *)closes)
        evbus_close_async(bus, 0, free_bus, "freed");
    else
        evbus_flush_async(bus, free_bus, "freed");
    return NULL;
}

START_TEST(callback_frees_the_bus_before_the_call_returns)
{
    pthread_t thread;
    bool closes = _i;
    stalled = freed = resumed = false;
    bus = open_on(false, NULL);
    turn();
    ck_assert_int_eq(pthread_create(&thread, NULL, call_and_stall, &closes), 0);
    while (!stalled)
        sched_yield();
    evb_loop_wake(&bus->loop);
    await("freed");
    turn();
    resumed = true;
    pthread_join(thread, NULL);
    ck_assert(descriptor_was_open);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("flush");
    TCase *tests = tcase_create("flush");

    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup_two_threads, teardown);
    tcase_add_loop_test(tests, flush_is_in_order, 0, 2);
    tcase_add_loop_test(tests, callback_frees_the_bus_before_the_call_returns, 0, 2);
    return run(suite);
}
