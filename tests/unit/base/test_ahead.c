/* test_ahead.c - a clock that a test moves: timers in their order, none too early; refusals; children. */
#include "fixtures/unit.h"
#include "base/ahead.h"
#include "base/timer.h"
#include "bus/bus.h"
#include "harness/until.h"
#include <event2/event.h>
#include <evbus.h>
#include <evbus_test.h>
#include <limits.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

static struct evb_loop loop;
static struct evb_workers workers;
static struct evbus owner; /* of `ahead`; the code that runs at exit reads it */
static struct evb_timer timers[3];
static char fired[16];

static void fire(void *user)
{
    if (strlen(fired) < sizeof fired - 1)
        strcat(fired, user);
}

static void again(void *user)
{
    fire(user);
    if (strlen(fired) == 1)
        nap_us(50000); /* the time that a callback takes must not be added to any timer */
    if (strlen(fired) < sizeof fired / 2)
        evb_timer_set(&timers[2], 0);
}

/* The loop's own thread does not run: this one turns it, as a program does with a base of its own. */
static void setup(void)
{
    ck_assert_int_eq(evb_loop_init(&loop, event_base_new()), 0);
    evb_workers_init(&workers);
    ck_assert_int_eq(evb_ahead_join(&owner.ahead, &loop, &workers), 0);
    ck_assert_int_eq(evb_timer_init(&timers[0], &loop, fire, "a"), 0);
    ck_assert_int_eq(evb_timer_init(&timers[1], &loop, fire, "b"), 0);
    ck_assert_int_eq(evb_timer_init(&timers[2], &loop, again, "c"), 0);
}

static void pass(int64_t ms)
{
    ck_assert_int_ge(evbus_clock_advance(ms, NULL, NULL), 0);
    for (int i = 0; i < 5; i++)
        event_base_loop(loop.base, EVLOOP_NONBLOCK);
}

START_TEST(timers_follow)
{
    evb_timer_set(&timers[0], 6000000);
    evb_timer_set(&timers[1], 3000000);
    pass(2900000);
    ck_assert_str_eq(fired, "");
    ck_assert_int_le(evb_timer_next_ms(&loop), 100000);
    pass(4000000);
    ck_assert_str_eq(fired, "ba");
    ck_assert_int_eq(evb_timer_next_ms(&loop), INT_MAX);
}
END_TEST

/* One that is set anew each time does not hold up the rest. */
START_TEST(one_that_never_ends)
{
    evb_timer_set(&timers[2], 1000);
    evb_timer_set(&timers[0], 2000);
    pass(5000);
    ck_assert_ptr_nonnull(strchr(fired, 'a'));
    ck_assert_ptr_nonnull(strstr(fired, "cc"));
}
END_TEST

START_TEST(refuses)
{
    ck_assert_int_eq(evbus_clock_advance(-1, NULL, NULL), EVBUS_EINVAL);
    ck_assert_str_eq(evbus_last_error(),
                     "evbus_clock_advance: -1 ms: the time must not be negative");
    ck_assert_int_eq(evbus_clock_advance(INT64_MAX, NULL, NULL), EVBUS_EINVAL);
}
END_TEST

START_TEST(without_memory)
{
    evb_timer_set(&timers[0], 1000);
    atomic_store(&memory_left, 0);
    int rc = evbus_clock_advance(2000, NULL, NULL);
    atomic_store(&memory_left, -1);
    ck_assert_int_eq(rc, INT_MAX);
    pass(0);
    ck_assert_str_eq(fired, "a");
}
END_TEST

START_TEST(a_child_has_none)
{
    int status;
    pid_t pid = fork();
    if (pid == 0) {
        evb_ahead_leave(&owner.ahead);
        _exit(evbus_clock_advance(1000, NULL, NULL) == INT_MAX ? 0 : 1);
    }
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert_int_eq(status, 0);
}
END_TEST

static _Thread_local bool pauses_at_next_read;
static atomic_int paused, handled;

/* Returns a time that is long past, as if the process had been stopped right after the call. */
int clock_gettime(clockid_t id, struct timespec *now)
{
    long call = SYS_clock_gettime;
#ifdef SYS_clock_gettime64 /* a 32-bit system has a call for each size of time_t */
    if (sizeof now->tv_sec == 8)
        call = SYS_clock_gettime64;
#endif
    int rc = (int)syscall(call, id, now);
    if (pauses_at_next_read) {
        pauses_at_next_read = false;
        now->tv_sec = now->tv_sec > 20 ? now->tv_sec - 20 : 0;
        atomic_store(&paused, 1);
    }
    return rc;
}

static void pause_soon(void *unused)
{
    (void)unused;
    pauses_at_next_read = true;
}

static void *handle(void *unused)
{
    await_count(&paused, 1);
    nap_us(20000);
    atomic_store(&handled, 1);
    return unused;
}

static void handle_on_loop(struct evb_job *job)
{
    handle(job);
}

static void handle_on_worker(struct evb_work *work)
{
    handle(work);
}

static void inspect_consumer(struct evb_ahead *bus, struct evb_consumers *sum)
{
    (void)bus;
    sum->busy = !atomic_load(&handled);
}

START_TEST(pause_is_not_blamed_on_a_loop)
{
    struct evb_loop own;
    struct evb_ahead other = {0};
    struct evb_job job = {.run = handle_on_loop};
    ck_assert_int_eq(evb_loop_init(&own, NULL), 0);
    ck_assert_int_eq(evb_ahead_join(&other, &own, &workers), 0);
    ck_assert_int_eq(evb_loop_start(&own, "test"), 0);
    evb_loop_post(&own, &job);
    ck_assert_int_ge(evbus_clock_advance(0, pause_soon, NULL), 0);
    ck_assert(atomic_load(&handled));
    evb_loop_stop(&own);
    evb_loop_join(&own);
    evb_ahead_leave(&other);
    evb_loop_fini(&own);
}
END_TEST

START_TEST(pause_is_not_blamed_on_a_worker)
{
    struct evb_work work = {.run = handle_on_worker};
    evb_list_init(&work.node);
    workers.count = 1;
    ck_assert_int_eq(evb_workers_start(&workers, "test"), 0);
    ck_assert(evb_workers_ask(&workers, &work));
    ck_assert_int_ge(evbus_clock_advance(0, pause_soon, NULL), 0);
    ck_assert(atomic_load(&handled));
    evb_workers_leave(&workers, NULL, NULL);
    evb_workers_join(&workers);
}
END_TEST

START_TEST(pause_is_not_blamed_on_a_consumer)
{
    owner.ahead.inspect = inspect_consumer;
    pthread_t consumer = thread_start(handle, NULL);
    ck_assert_int_ge(evb_ahead_advance_all(0, pause_soon, NULL), 0);
    ck_assert(atomic_load(&handled));
    thread_join(consumer);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("ahead");
    TCase *tests = unit_case(suite, "ahead");
    tcase_add_checked_fixture(tests, setup, NULL);
    tcase_add_test(tests, timers_follow);
    tcase_add_test(tests, one_that_never_ends);
    tcase_add_test(tests, refuses);
    tcase_add_test(tests, without_memory);
    tcase_add_test(tests, a_child_has_none);
    tcase_add_test(tests, pause_is_not_blamed_on_a_loop);
    tcase_add_test(tests, pause_is_not_blamed_on_a_worker);
    tcase_add_test(tests, pause_is_not_blamed_on_a_consumer);
    return unit_run(suite);
}
