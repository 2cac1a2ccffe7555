/* test_sub.c - to whom a subscription delivers, on which thread, in which order, what it counts,
 * and where it ends by itself. */
#include "fixtures/sub.h"
#include "fixtures/sub_keep.h"
#include "local/call.h"
#include "local/queue.h"
#include <sys/wait.h>
#include <unistd.h>

/* ---- to whom it delivers, on which thread, in which order, and what it counts ---- */

static const struct {
    int scope;
    bool echo;
    unsigned how;
    bool comes;
} filters[] = {
    {BOTH, true, LOCAL, true},    {BOTH, true, LOCAL | SELF, true},
    {BOTH, true, REDIS, true},    {BOTH, true, REDIS | SELF, true},
    {BOTH, false, LOCAL, true},   {BOTH, false, LOCAL | SELF, false},
    {BOTH, false, REDIS, true},   {BOTH, false, REDIS | SELF, false},
    {LOCAL, true, LOCAL, true},   {LOCAL, true, LOCAL | SELF, true},
    {LOCAL, true, REDIS, false},  {LOCAL, true, REDIS | SELF, false},
    {LOCAL, false, LOCAL, true},  {LOCAL, false, LOCAL | SELF, false},
    {LOCAL, false, REDIS, false}, {LOCAL, false, REDIS | SELF, false},
    {REDIS, true, LOCAL, false},  {REDIS, true, LOCAL | SELF, false},
    {REDIS, true, REDIS, true},   {REDIS, true, REDIS | SELF, true},
    {REDIS, false, LOCAL, false}, {REDIS, false, LOCAL | SELF, false},
    {REDIS, false, REDIS, true},  {REDIS, false, REDIS | SELF, false},
};

static bool count_enqueued(evbus_queue *queue, struct evb_fifo_item item, unsigned how)
{
    (void)queue;
    (void)how;
    got[atomic_load(&got_count)] = item.event->seq;
    atomic_fetch_add(&got_count, 1);
    evbus_event_unref(item.event);
    evb_sub_unref(item.sub);
    return true;
}

static const struct evb_sub_queue count_door = {.put = count_enqueued};

/* All ways to deliver filter alike, whether the event comes with a reference or not. */
START_TEST(filter)
{
    open_base();
    for (int way = 0; way < 2 * (EVB_DELIVER_QUEUE + 1); way++) {
        int deliver = way / 2;
        evbus_sub *sub = sub_of(deliver, keep, NULL);
        sub->door = &count_door;
        sub->scope = filters[_i].scope;
        sub->echo = filters[_i].echo;
        setup();
        deliver_number(sub, 1, filters[_i].how | (way % 2 ? EVB_GIVEN : 0));
        turn();
        ck_assert_int_eq(atomic_load(&got_count), filters[_i].comes);
        ck_assert_int_eq(atomic_load(&sub->refs), 1);
        end(sub);
    }
    close_base();
}
END_TEST

/* What is kept needs no reference of the giver's; who only looked leaves it. */
START_TEST(a_reference_that_is_given)
{
    open_base();
    for (int deliver = EVB_DELIVER_LOOP; deliver <= EVB_DELIVER_QUEUE; deliver++) {
        evbus_sub *sub = sub_of(deliver, keep, NULL);
        sub->door = &count_door;
        setup();
        evbus_event *event = evbus_event_ref(event_of("t", 0));
        bool kept = evb_sub_deliver(sub, event, LOCAL | EVB_GIVEN, evb_thread_self());
        ck_assert_int_eq(kept, deliver != EVB_DELIVER_INLINE);
        turn();
        ck_assert_int_eq(atomic_load(&got_count), 1);
        ck_assert_int_eq(atomic_load(&event->refs), kept ? 1 : 2);
        evbus_event_unref(event);
        if (!kept)
            evbus_event_unref(event);
        end(sub);
    }
    close_base();
}
END_TEST

START_TEST(inline_on_the_publishers_thread)
{
    open_thread();
    start_thread();
    evbus_sub *sub = sub_of(EVB_DELIVER_INLINE, keep, NULL);
    for (uint64_t i = 0; i < 10; i++) {
        answer = i % 3 == 0 ? -5 : 0;
        deliver_local(sub, i);
        ck_assert_uint_eq(got[i], i); /* by now */
    }
    ck_assert_int_eq(atomic_load(&on_loop), 0);
    ck_assert_int_eq(atomic_load(&in_callback), 10);
    ck_assert(!evb_thread_in_callback());
    ck_assert_int_eq(evbus_sub_stat(sub, "delivered"), 6);
    ck_assert_int_eq(evbus_sub_stat(sub, "failed"), 4);
    ck_assert_int_eq(evb_metrics_read(&sub_metrics, EVB_COUNT_handled), 0);
    evb_sub_flush_count(&sub_metrics, evb_thread_self());
    evb_sub_flush_count(&sub_metrics, evb_thread_self());
    ck_assert_int_eq(evb_metrics_read(&sub_metrics, EVB_COUNT_handled), 6);
    ck_assert_int_eq(evb_metrics_read(&sub_metrics, EVB_COUNT_failed), 4);
    end(sub);
    close_thread();
    ck_assert_int_eq(atomic_load(&sub_released), 1);
}
END_TEST

/* From the socket straight to the handler, but never past what waits. */
START_TEST(redis_waits_behind_local)
{
    open_base();
    evbus_sub *sub = sub_of(EVB_DELIVER_LOOP, keep, NULL);
    deliver_number(sub, 1, REDIS);
    ck_assert_int_eq(atomic_load(&got_count), 1);
    deliver_local(sub, 2);
    deliver_number(sub, 3, REDIS);
    deliver_local(sub, 4);
    ck_assert_int_eq(atomic_load(&got_count), 1);
    turn();
    deliver_number(sub, 5, REDIS);
    ck_assert_int_eq(atomic_load(&got_count), 5);
    evb_thread_self()->callbacks = 1; /* as in a handler: no handler inside another's */
    deliver_number(sub, 6, REDIS);
    ck_assert_int_eq(atomic_load(&got_count), 5);
    evb_thread_self()->callbacks = 0;
    turn();
    for (uint64_t i = 0; i < 6; i++)
        ck_assert_uint_eq(got[i], i + 1);
    end(sub);
    close_base();
}
END_TEST

START_TEST(queue_gets_references)
{
    open_base();
    evbus_sub *sub = sub_of(EVB_DELIVER_QUEUE, NULL, NULL);
    sub->door = &count_door;
    deliver_local(sub, 9);
    ck_assert_int_eq(atomic_load(&got_count), 1);
    ck_assert_uint_eq(got[0], 9);
    ck_assert_int_eq(atomic_load(&sub->refs), 1);
    end(sub);
    close_base();
}
END_TEST

START_TEST(names_of_stats)
{
    static const char *const names[] = {"delivered", "failed", "dropped", "queued", "peak"};
    evbus_sub *sub = sub_of(EVB_DELIVER_LOOP, keep, NULL);
    for (size_t i = 0; i < EVB_COUNT(names); i++)
        ck_assert_int_eq(evbus_sub_stat(sub, names[i]), 0);
    ck_assert_int_eq(evbus_sub_stat(sub, "Queued"), -1);
    ck_assert_int_eq(evbus_sub_stat(sub, ""), -1);
    ck_assert_int_eq(evbus_sub_stat(sub, NULL), -1);
    ck_assert_int_eq(evbus_sub_stat(NULL, "queued"), -1);
    end(sub);
}
END_TEST

static void never(void *user)
{
    (void)user;
    _exit(9);
}

/* A lock that another thread held when the child began is never given back there. */
START_TEST(a_child_is_told_at_once)
{
    int status;
    evbus_sub *sub = sub_of(EVB_DELIVER_LOOP, keep, NULL);
    pthread_mutex_lock(&sub->lock);
    pid_t child = fork();
    if (child == 0) {
        alarm(60);
        bool told = evbus_sub_stat(sub, "queued") == EVBUS_EFORK &&
                    evbus_last_code() == EVBUS_EFORK &&
                    evbus_sub_stat(sub, "delivered") == EVBUS_EFORK &&
                    evbus_sub_on_free(sub, never) == EVBUS_EFORK;
        _exit(told ? 0 : 1);
    }
    ck_assert_int_eq(waitpid(child, &status, 0), child);
    ck_assert_int_eq(status, 0);
    pthread_mutex_unlock(&sub->lock);
    end(sub);
}
END_TEST

static void use(bool fails)
{
    setup();
    evbus_sub *sub = evb_sub_new();
    if (!sub) {
        ck_assert(fails && evbus_last_code() == EVBUS_ENOMEM);
        return;
    }
    evb_sub_unref(sub);
    long left = atomic_exchange(&memory_left, -1);
    sub = sub_of(EVB_DELIVER_LOOP, keep, NULL);
    evbus_event *event = event_of("t", 0);
    atomic_store(&memory_left, left);
    for (int i = 0; i < 40; i++)
        evb_sub_deliver(sub, event, LOCAL, evb_thread_self());
    turn();
    int lost = fails && left >= 0 && memory_failed();
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), lost);
    ck_assert_int_eq(atomic_load(&got_count), 40 - lost);
    ck_assert_int_eq(atomic_load(&event->refs), 1);
    evbus_event_unref(event);
    end(sub);
}

START_TEST(memory_runs_out)
{
    open_base();
    evb_thread_self();
    ck_assert_int_ge(memory_fail_each(use), 3);
    close_base();
}
END_TEST

/* ---- its limit: that many handler calls, or events in its queue, and one end ---- */

enum { LIMIT = 500, THREADS = 4 };

static atomic_int calls, left, freed;
static evbus_queue *queue;

static int count_call(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)event;
    (void)user;
    return atomic_fetch_add(&calls, 1) % 2; /* a failed one is a call as well */
}

static void on_leave(evbus_sub *sub)
{
    ck_assert_int_eq(atomic_load(&sub->state), EVB_SUB_ENDED);
    atomic_fetch_add(&left, 1);
}

static void on_free(void *user)
{
    (void)user;
    atomic_fetch_add(&freed, 1);
}

static void setup_limit(void)
{
    atomic_store(&calls, 0);
    atomic_store(&left, 0);
    atomic_store(&freed, 0);
    open_base();
}

static evbus_sub *limited(int deliver, int64_t limit)
{
    evbus_sub *sub = sub_of(deliver, count_call, NULL);
    ck_assert_int_eq(evb_sub_set_limit(sub, limit, on_leave), 0);
    ck_assert_int_eq(evbus_sub_on_free(sub, on_free), 0);
    return sub;
}

static void expect_over(evbus_sub *sub, int limit)
{
    ck_assert_int_eq(atomic_load(&calls), limit);
    ck_assert_int_eq(atomic_load(&left), 1);
    ck_assert_int_eq(atomic_load(&freed), 1);
    ck_assert_int_eq(atomic_load(&sub->state), EVB_SUB_ENDED);
    ck_assert_int_eq(evbus_sub_stat(sub, "delivered") + evbus_sub_stat(sub, "failed"), limit);
}

static void *deliver_many(void *sub)
{
    for (uint64_t n = 0; n < LIMIT; n++)
        deliver_local(sub, n);
    return NULL;
}

static const int ways[] = {EVB_DELIVER_INLINE, EVB_DELIVER_LOOP, EVB_DELIVER_WORKERS};

START_TEST(exactly_so_many_calls)
{
    evbus_sub *sub = limited(ways[_i], LIMIT);
    pthread_t threads[THREADS];
    for (int i = 0; i < THREADS; i++)
        threads[i] = thread_start(deliver_many, sub);
    for (int i = 0; i < THREADS; i++)
        thread_join(threads[i]);
    turn();
    expect_over(sub, LIMIT);
    deliver_local(sub, 1);
    turn();
    expect_over(sub, LIMIT);
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 0);
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 0);
    close_base();
    ck_assert_int_eq(atomic_load(&sub->refs), 1);
    evb_sub_unref(sub);
}
END_TEST

START_TEST(one)
{
    evbus_sub *sub = limited(ways[_i], 1);
    for (uint64_t n = 0; n < 5; n++)
        deliver_local(sub, n);
    turn();
    expect_over(sub, 1);
    close_base();
    evb_sub_unref(sub);
}
END_TEST

/* Two workers have an event each in hand, and only one may go on. */
static bool both_have_tried(void *sub)
{
    evbus_sub *of = sub;
    pthread_mutex_lock(&of->lock);
    bool other_has_left = of->lanes->helpers == 1;
    pthread_mutex_unlock(&of->lock);
    return other_has_left;
}

static int wait_for_the_other(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)event;
    (void)user;
    atomic_fetch_add(&calls, 1);
    await(both_have_tried, sub);
    return 0;
}

/* Both wait before a worker looks: what is delivered later is not even let in. */
static void push_pair(evbus_sub *sub)
{
    bool ready;
    for (int n = 0; n < 2; n++)
        ck_assert_int_eq(evb_lanes_push(sub->lanes, event_of("t", 0), 0, &ready), 0);
    sub->lanes->helpers = 2;
    for (int n = 0; n < 2; n++) {
        evb_sub_ref(sub);
        ck_assert(evb_workers_ask(sub->lanes->workers, &sub->lanes->work));
    }
}

START_TEST(one_of_two_at_a_time)
{
    evbus_sub *sub = limited(EVB_DELIVER_WORKERS, 1);
    evb_lanes_free(sub->lanes);
    evb_sub_set_lanes(sub, evb_lanes_new("none", 10, 100000, EVB_FULL_DROP_OLDEST), &sub_workers);
    sub->extra->handler = wait_for_the_other;
    push_pair(sub);
    turn();
    ck_assert_int_eq(atomic_load(&calls), 1);
    close_base();
    evb_sub_unref(sub);
}
END_TEST

/* What is dropped was not delivered. */
START_TEST(dropped_ones_do_not_count)
{
    evbus_sub *sub = limited(EVB_DELIVER_LOOP, 5);
    sub->max_events = 3;
    sub->full = _i ? EVB_FULL_DROP_NEWEST : EVB_FULL_DROP_OLDEST;
    for (uint64_t n = 0; n < 20; n++)
        deliver_local(sub, n);
    turn();
    ck_assert_int_eq(atomic_load(&calls), 3);
    ck_assert_int_eq(atomic_load(&left), 0);
    for (uint64_t n = 0; n < 3; n++)
        deliver_local(sub, n);
    turn();
    expect_over(sub, 5);
    close_base();
    evb_sub_unref(sub);
}
END_TEST

/* ---- queues ---- */

static evbus_sub *into_queue(int64_t limit, int64_t size, int full)
{
    queue = evb_queue_new(size, INT64_C(1) << 40, full);
    queue->metrics = &sub_metrics;
    queue->loop = &sub_loop;
    evbus_sub *sub = limited(EVB_DELIVER_QUEUE, limit);
    sub->queue = queue;
    sub->door = &evb_queue_door;
    atomic_store(&sub_loop.thread, (pthread_t)0);
    return sub;
}

static void leave_queue(evbus_sub *sub)
{
    evb_queue_clear(queue);
    ck_assert_int_eq(atomic_load(&sub->refs), 1);
    evb_sub_unref(sub);
    evb_queue_unref(queue);
    close_base();
}

static int64_t next(void)
{
    evbus_event *event;
    if (evbus_queue_next(queue, 0, &event, NULL) != 1)
        return -1;
    int64_t number = (int64_t)event->seq;
    evbus_event_unref(event);
    return number;
}

START_TEST(so_many_in_the_queue)
{
    evbus_sub *sub = into_queue(LIMIT, LIMIT * 2, EVB_FULL_DROP_OLDEST);
    pthread_t threads[THREADS];
    for (int i = 0; i < THREADS; i++)
        threads[i] = thread_start(deliver_many, sub);
    for (int i = 0; i < THREADS; i++)
        thread_join(threads[i]);
    ck_assert_int_eq(evbus_queue_stat(queue, "queued"), LIMIT);
    ck_assert(atomic_load(&left) == 1 && atomic_load(&freed) == 1);
    int pulled = 0;
    while (next() >= 0) /* they are to be had although it is over */
        pulled++;
    ck_assert_int_eq(pulled, LIMIT);
    ck_assert_int_eq(evbus_sub_stat(sub, "delivered"), LIMIT);
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 0);
    deliver_local(sub, 1);
    ck_assert_int_eq(next(), -1);
    leave_queue(sub);
}
END_TEST

START_TEST(evicted_ones_do_not_count)
{
    evbus_sub *sub = into_queue(4, 2, _i ? EVB_FULL_DROP_NEWEST : EVB_FULL_DROP_OLDEST);
    for (uint64_t n = 0; n < 10; n++)
        deliver_local(sub, n);
    ck_assert_int_eq(atomic_load(&left), 0);
    ck_assert_int_eq(next(), _i ? 0 : 8);
    ck_assert_int_eq(next(), _i ? 1 : 9);
    deliver_local(sub, 10);
    ck_assert_int_eq(atomic_load(&left), 0);
    deliver_local(sub, 11);
    ck_assert_int_eq(atomic_load(&left), 1);
    deliver_local(sub, 12);
    ck_assert_int_eq(next(), 10);
    ck_assert_int_eq(next(), 11);
    ck_assert_int_eq(next(), -1);
    ck_assert_int_eq(evbus_sub_stat(sub, "delivered"), 4);
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 8);
    leave_queue(sub);
}
END_TEST

/* Another subscription's events push them out when it is over: nothing takes their place. */
START_TEST(evicted_after_the_end)
{
    evbus_sub *sub = into_queue(2, 2, EVB_FULL_DROP_OLDEST),
              *other = sub_of(EVB_DELIVER_QUEUE, NULL, NULL);
    other->queue = queue;
    other->door = &evb_queue_door;
    deliver_local(sub, 1);
    deliver_local(sub, 2);
    deliver_local(other, 3);
    deliver_local(sub, 4);
    ck_assert(next() == 2 && next() == 3 && next() == -1);
    ck_assert_int_eq(atomic_load(&left), 1);
    evb_sub_unref(other);
    leave_queue(sub);
}
END_TEST

START_TEST(let_go)
{
    evbus_sub *sub = into_queue(2, 10, EVB_FULL_DROP_OLDEST);
    deliver_local(sub, 1);
    deliver_local(sub, 2);
    ck_assert_int_eq(next(), 1);
    atomic_store(&sub->limit->let_go, true); /* as evbus_unsubscribe() does */
    ck_assert_int_eq(next(), -1);
    ck_assert_int_eq(evbus_queue_stat(queue, "queued"), 0);
    leave_queue(sub);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("sub");
    TCase *tests = unit_case(suite, "sub");
    tcase_add_checked_fixture(tests, setup, NULL);
    tcase_add_loop_test(tests, filter, 0, (int)EVB_COUNT(filters));
    tcase_add_test(tests, a_reference_that_is_given);
    tcase_add_test(tests, inline_on_the_publishers_thread);
    tcase_add_test(tests, redis_waits_behind_local);
    tcase_add_test(tests, queue_gets_references);
    tcase_add_test(tests, names_of_stats);
    tcase_add_test(tests, a_child_is_told_at_once);
    tcase_add_test(tests, memory_runs_out);

    tests = unit_case(suite, "limit");
    tcase_add_checked_fixture(tests, setup_limit, NULL);
    tcase_add_loop_test(tests, exactly_so_many_calls, 0, 3);
    tcase_add_loop_test(tests, one, 0, 3);
    tcase_add_test(tests, one_of_two_at_a_time);
    tcase_add_loop_test(tests, dropped_ones_do_not_count, 0, 2);
    tcase_add_test(tests, so_many_in_the_queue);
    tcase_add_loop_test(tests, evicted_ones_do_not_count, 0, 2);
    tcase_add_test(tests, evicted_after_the_end);
    tcase_add_test(tests, let_go);
    return unit_run(suite);
}
