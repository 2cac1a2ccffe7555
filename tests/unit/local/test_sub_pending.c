/* test_sub_pending.c - what waits for a subscription's handler: in which order it comes, in which
 * turns, that all of it does, and what is dropped where no more may wait. */
#include "base/alloc.h"
#include "fixtures/sub_keep.h"
#include <stdarg.h>
#include <stdio.h>

static const int ways[] = {EVB_DELIVER_LOOP, EVB_DELIVER_WORKERS};
static char story[200]; /* what was told, a word each */

__attribute__((format(printf, 1, 2))) static void tell(const char *format, ...)
{
    size_t at = strlen(story);
    va_list args;
    va_start(args, format);
    vsnprintf(story + at, sizeof story - at, format, args);
    va_end(args);
}

static void expect(const char *want)
{
    ck_assert_str_eq(story, want);
    story[0] = '\0';
}

static void occupy(evbus_sub *sub, int helpers)
{
    if (sub->lanes)
        sub->lanes->helpers = helpers;
}

/* Its workers are as good as busy with something else, until hand_over(). */
static evbus_sub *bounded(int deliver, int64_t events)
{
    if (!sub_workers.count)
        evb_workers_init(&sub_workers);
    sub_workers.count = 2; /* which are never started */
    evbus_sub *sub = sub_of(deliver, keep, NULL);
    sub->max_events = events;
    if (sub->lanes)
        sub->lanes->max_events = events;
    occupy(sub, 2);
    return sub;
}

/* What waits is handled. */
static void hand_over(evbus_sub *sub)
{
    if (sub->lanes) {
        sub->lanes->helpers = 1;
        evb_sub_ref(sub);
        evb_sub_run_work(&sub->lanes->work);
    }
    turn();
    ck_assert(evb_sub_idle(sub));
    ck_assert_int_eq(atomic_load(&sub->refs), 1);
}

static void deliver_numbers(evbus_sub *sub, uint64_t first, uint64_t end)
{
    for (; first < end; first++)
        deliver_local(sub, first);
}

static evbus_event *numbered(uint64_t number)
{
    evbus_event *event = event_of("t", 0);
    event->seq = number;
    return event;
}

static bool put(evbus_sub *sub, uint64_t number, unsigned how)
{
    return evb_sub_put(sub, numbered(number), how);
}

static void begin_base(void)
{
    setup();
    story[0] = '\0';
    open_base();
}

/* ---- in which order it comes, in which turns, and that all of it does ---- */

START_TEST(loop_in_order)
{
    enum { EVENTS = 15000 };
    open_thread();
    start_thread();
    evbus_sub *sub = sub_of(EVB_DELIVER_LOOP, keep, NULL);
    for (uint64_t i = 0; i < EVENTS; i++)
        deliver_local(sub, i);
    await_count(&got_count, EVENTS);
    close_thread();
    for (uint64_t i = 0; i < EVENTS; i++)
        ck_assert_uint_eq(got[i], i);
    ck_assert_int_eq(atomic_load(&on_loop), EVENTS);
    ck_assert_int_eq(atomic_load(&in_callback), EVENTS);
    ck_assert_int_eq(evbus_sub_stat(sub, "delivered"), EVENTS);
    ck_assert(evb_sub_idle(sub));
    ck_assert_int_eq(atomic_load(&sub->refs), 1);
    end(sub);
}
END_TEST

static const struct {
    int full;
    uint64_t first;
} bounds[] = {{EVB_FULL_DROP_OLDEST, 4}, {EVB_FULL_DROP_NEWEST, 0}};

START_TEST(half_full_backlog_slows_reading)
{
    evbus_sub *sub = bounded(EVB_DELIVER_LOOP, 6);
    evb_loop_begin(&sub_loop);
    for (uint64_t i = 1; i <= 4; i++) {
        put(sub, i, EVB_FROM_REDIS);
        ck_assert_int_eq(sub_loop.crowded, i > 3);
    }
    evb_loop_end(&sub_loop);
    hand_over(sub);
    end(sub);
    close_base();
}
END_TEST

START_TEST(bounded_and_counted)
{
    open_base();
    evbus_sub *sub = sub_of(EVB_DELIVER_LOOP, keep, NULL);
    sub->full = bounds[_i].full;
    sub->max_events = 6;
    for (uint64_t i = 0; i < 10; i++)
        deliver_local(sub, i);
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 6);
    ck_assert(!evb_sub_idle(sub));
    turn();
    ck_assert_int_eq(atomic_load(&got_count), 6);
    for (uint64_t i = 0; i < 6; i++)
        ck_assert_uint_eq(got[i], bounds[_i].first + i);
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 0);
    ck_assert_int_eq(evbus_sub_stat(sub, "peak"), 6);
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 4);
    ck_assert_int_eq(evbus_sub_stat(sub, "delivered"), 6);
    ck_assert_int_eq(evb_metrics_read(&sub_metrics, EVB_COUNT_dropped), 4);
    ck_assert(evb_sub_idle(sub));
    end(sub);
    close_base();
}
END_TEST

static int echo_some(evbus_sub *sub, evbus_event *event, void *user)
{
    keep(sub, event, user);
    if (event->seq < 300) {
        deliver_local(sub, event->seq + 100);
        deliver_number(sub, event->seq + 200, REDIS);
    }
    return 0;
}

START_TEST(handlers_feed_themselves)
{
    open_base();
    evbus_sub *sub = sub_of(EVB_DELIVER_LOOP, echo_some, NULL);
    deliver_local(sub, 100);
    deliver_local(sub, 101);
    turn();
    static const uint64_t want[] = {100, 101, 200, 300, 201, 301, 300, 400, 301, 401};
    ck_assert_int_eq(atomic_load(&got_count), (int)EVB_COUNT(want));
    ck_assert_mem_eq(got, want, sizeof want);
    end(sub);
    close_base();
}
END_TEST

/* 2,000 each: the second begins before the first is through. */
START_TEST(everybody_has_a_turn)
{
    enum { EVENTS = 2000 };
    open_base();
    evbus_sub *a = sub_of(EVB_DELIVER_LOOP, keep, NULL), *b = sub_of(EVB_DELIVER_LOOP, keep, NULL);
    for (uint64_t i = 0; i < EVENTS; i++)
        deliver_local(a, i);
    for (uint64_t i = 0; i < EVENTS; i++)
        deliver_local(b, 10000 + i);
    turn();
    uint64_t next[2] = {0, 10000};
    int last_of_a = 0, first_of_b = -1;
    for (int i = 0; i < 2 * EVENTS; i++) {
        int which = got[i] >= 10000;
        ck_assert_uint_eq(got[i], next[which]++);
        if (which && first_of_b < 0)
            first_of_b = i;
        if (!which)
            last_of_a = i;
    }
    ck_assert_int_lt(first_of_b, last_of_a);
    end(a);
    end(b);
    close_base();
}
END_TEST

/* Without memory for its thread's record nothing can be handed over: later it can. */
START_TEST(loop_without_memory)
{
    open_thread();
    evbus_sub *sub = sub_of(EVB_DELIVER_LOOP, keep, NULL);
    deliver_local(sub, 1);
    deliver_local(sub, 2);
    atomic_store(&memory_left, 0);
    start_thread();
    await_count(&got_count, 2);
    atomic_store(&memory_left, -1);
    close_thread();
    ck_assert(evb_sub_idle(sub));
    end(sub);
}
END_TEST

/* ---- handing over ---- */

static void deliver_request(evbus_sub *sub, uint64_t number, int64_t deadline_ms)
{
    evbus_event *event = numbered(number);
    struct evb_exchange *exchange = evb_event_exchange(event);
    ck_assert_ptr_nonnull(exchange);
    exchange->deadline_ms = deadline_ms;
    event->exchange = exchange;
    evb_sub_put(sub, event, LOCAL);
}

START_TEST(late_requests_are_nobodys)
{
    evbus_sub *sub = bounded(ways[_i], 10);
    deliver_request(sub, 1, evb_clock_us() / 1000 - 1);
    deliver_request(sub, 2, INT64_MAX);
    deliver_request(sub, 3, evb_clock_us() / 1000 + 600000);
    deliver_local(sub, 4);
    hand_over(sub);
    static const uint64_t want[] = {2, 3, 4};
    ck_assert_int_eq(atomic_load(&got_count), 3);
    ck_assert_mem_eq(got, want, sizeof want);
    ck_assert_int_eq(evb_metrics_read(&sub_metrics, EVB_COUNT_late_requests), 1);
    ck_assert_int_eq(evb_metrics_read(&sub_metrics, EVB_COUNT_handled), 3);
    ck_assert_int_eq(evbus_sub_stat(sub, "delivered"), 3);
    end(sub);
    close_base();
}
END_TEST

static int keep_and_be_late(evbus_sub *sub, evbus_event *event, void *user)
{
    keep(sub, event, user);
    sub_loop.late = sub_loop.late || event->seq == 0; /* as after a handler that takes its time */
    return 0;
}

static void on_mark(struct evb_job *job)
{
    (void)job;
    tell("mark:%d ", atomic_load(&got_count));
}

/* Sockets and timers have waited for long: the rest comes in a later round. */
START_TEST(stops_when_the_loop_is_late)
{
    struct evb_job mark = {.run = on_mark};
    evbus_sub *sub = bounded(EVB_DELIVER_LOOP, 100);
    sub->fn = keep_and_be_late;
    deliver_numbers(sub, 0, 90);
    evb_loop_post(&sub_loop, &mark);
    hand_over(sub);
    expect("mark:1 ");
    ck_assert_int_eq(atomic_load(&got_count), 90);
    for (uint64_t i = 0; i < 90; i++)
        ck_assert_uint_eq(got[i], i);
    end(sub);
    close_base();
}
END_TEST

/* ---- workers ---- */

static evbus_sub *without_order(int64_t events)
{
    evbus_sub *sub = bounded(EVB_DELIVER_WORKERS, events);
    evb_lanes_free(sub->lanes);
    evb_sub_set_lanes(sub, evb_lanes_new("none", events, 100000, EVB_FULL_DROP_OLDEST),
                      &sub_workers);
    occupy(sub, 2);
    return sub;
}

/* The workers have left, and the subscription is over: this thread drops what it brings. */
START_TEST(too_late_for_workers)
{
    evbus_sub *sub = without_order(10);
    occupy(sub, 0);
    evb_sub_end(sub);
    ck_assert(put(sub, 1, LOCAL));
    ck_assert(put(sub, 2, LOCAL));
    ck_assert_int_eq(atomic_load(&got_count), 0);
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 0);
    ck_assert_int_eq(atomic_load(&sub->refs), 1);
    ck_assert(evb_sub_idle(sub));
    end(sub);
    close_base();
}
END_TEST

static evbus_event *late; /* goes to evb_sub_put() */

static void *put_without_memory(void *sub)
{
    atomic_store(&memory_left, 0); /* for this thread's record */
    bool taken = evb_sub_put(sub, late, LOCAL);
    atomic_store(&memory_left, -1);
    return taken ? sub : NULL;
}

/* The thread that drops it needs no record for that. */
START_TEST(too_late_and_without_memory)
{
    void *taken;
    evbus_sub *sub = without_order(10);
    deliver_numbers(sub, 0, 1); /* room in the lanes is there */
    hand_over(sub);
    occupy(sub, 0);
    evb_sub_end(sub);
    late = numbered(2);
    pthread_t thread = thread_start(put_without_memory, sub);
    ck_assert_int_eq(pthread_join(thread, &taken), 0);
    ck_assert_ptr_eq(taken, sub);
    ck_assert_int_eq(atomic_load(&got_count), 1);
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 0);
    ck_assert(evb_sub_idle(sub));
    end(sub);
    close_base();
}
END_TEST

/* Other work waits, but nobody would come back to this: it is done to the end. */
START_TEST(crowded_when_all_leave)
{
    evbus_sub *sub = without_order(10);
    deliver_numbers(sub, 0, 5);
    atomic_store(&sub_workers.waiting, 1);
    hand_over(sub);
    atomic_store(&sub_workers.waiting, 0);
    ck_assert_int_eq(atomic_load(&got_count), 5);
    end(sub);
    close_base();
}
END_TEST

static atomic_bool go_on;

static int keep_and_wait(evbus_sub *sub, evbus_event *event, void *user)
{
    keep(sub, event, user);
    while (!atomic_load(&go_on))
        pause_briefly();
    return 0;
}

/* One worker: after the event in hand, the other subscription has its turn. */
START_TEST(others_have_their_turn)
{
    static const uint64_t want[] = {1, 10, 2, 3};
    evbus_sub *busy = without_order(10), *other = without_order(10);
    sub_workers.count = 1;
    busy->lanes->width = 1;
    other->lanes->width = 1;
    ck_assert_int_eq(evb_workers_start(&sub_workers, "test"), 0);
    occupy(busy, 0);
    occupy(other, 0);
    busy->fn = keep_and_wait;
    atomic_store(&go_on, false);
    deliver_numbers(busy, 1, 4);
    await_count(&got_count, 1);
    ck_assert(!evb_sub_idle(busy));
    deliver_local(other, 10);
    atomic_store(&go_on, true);
    turn();
    ck_assert_int_eq(atomic_load(&got_count), (int)EVB_COUNT(want));
    ck_assert_mem_eq(got, want, sizeof want);
    ck_assert(evb_sub_idle(busy) && atomic_load(&busy->refs) == 1);
    end(busy);
    end(other);
    close_base();
}
END_TEST

/* ---- when idle ---- */

enum { ALONE = 1000 };

/* Where something runs or waits it is refused; where nothing does it is handled. */
START_TEST(when_idle)
{
    static const uint64_t want[] = {1, ALONE, 3};
    evbus_sub *sub = bounded(ways[_i], 5);
    deliver_numbers(sub, 1, 2);
    ck_assert(!put(sub, 2, LOCAL | EVB_WHEN_IDLE));
    hand_over(sub);
    ck_assert(put(sub, ALONE, LOCAL | EVB_WHEN_IDLE));
    if (!sub->lanes) /* there are no workers: it was handled at once */
        ck_assert(!put(sub, 2, LOCAL | EVB_WHEN_IDLE));
    deliver_numbers(sub, 3, 4);
    hand_over(sub);
    ck_assert_int_eq(atomic_load(&got_count), (int)EVB_COUNT(want));
    ck_assert_mem_eq(got, want, sizeof want);
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 0);
    end(sub);
    close_base();
}
END_TEST

static atomic_int running, beside;

/* Events may run beside each other; an ALONE one never. */
static int note_beside(evbus_sub *sub, evbus_event *event, void *user)
{
    bool alone = event->seq == ALONE;
    int others = atomic_fetch_add(&running, alone ? ALONE : 1);
    (void)sub;
    (void)user;
    if (alone ? others > 0 : others >= ALONE)
        atomic_fetch_add(&beside, 1);
    pause_briefly();
    atomic_fetch_sub(&running, alone ? ALONE : 1);
    return 0;
}

static int wait_or_meet(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)user;
    if (event->seq == ALONE)
        await_count(&running, 1); /* the test's sign */
    else if (atomic_fetch_add(&running, 1) > 0)
        await_count(&running, 3);
    return 0;
}

/* What waited for it goes to as many workers as without it. */
START_TEST(side_by_side_again)
{
    evbus_sub *sub = without_order(10);
    sub_workers.count = 2;
    occupy(sub, 0);
    sub->fn = wait_or_meet;
    ck_assert_int_eq(evb_workers_start(&sub_workers, "test"), 0);
    ck_assert(put(sub, ALONE, LOCAL | EVB_WHEN_IDLE));
    deliver_numbers(sub, 1, 3);
    atomic_store(&running, 1);
    await_count(&running, 3);
    turn();
    end(sub);
    close_base();
}
END_TEST

/* Busy or not by turns: none is lost, and nothing comes beside one that is to be alone. */
START_TEST(alone_on_workers)
{
    enum { ROUNDS = 2000 };
    int taken = 0, rounds = scaled(ROUNDS);
    evbus_sub *sub = without_order(INT64_MAX);
    sub_workers.count = 3;
    occupy(sub, 0);
    sub->fn = note_beside;
    ck_assert_int_eq(evb_workers_start(&sub_workers, "test"), 0);
    for (int i = 0; i < rounds; i++) {
        for (int n = 0; n < i % 4; n++)
            deliver_local(sub, (uint64_t)n);
        taken += put(sub, ALONE, LOCAL | EVB_WHEN_IDLE);
        if (i % 3 == 0)
            turn();
    }
    turn();
    ck_assert_int_eq(atomic_load(&beside), 0);
    ck_assert_int_ge(taken, rounds / 12);
    int64_t events = (int64_t)rounds / 4 * 6 + (rounds % 4) * (rounds % 4 - 1) / 2;
    ck_assert_int_eq(evbus_sub_stat(sub, "delivered"), events + taken);
    ck_assert(evb_sub_idle(sub) && atomic_load(&sub->refs) == 1);
    end(sub);
    close_base();
}
END_TEST

/* ---- threads ---- */

enum { THREADS = 4, EACH = 5000 };

static atomic_int through; /* threads that have delivered all */

static int count_it(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)event;
    (void)user;
    atomic_fetch_add(&got_count, 1);
    return 0;
}

static void *deliver_each(void *sub)
{
    deliver_numbers(sub, 0, (uint64_t)scaled(EACH));
    atomic_fetch_add(&through, 1);
    return NULL;
}

/* Each is handled or dropped, whoever delivers meanwhile. */
START_TEST(nothing_is_lost)
{
    pthread_t threads[THREADS];
    evbus_sub *sub = sub_of(ways[_i], count_it, NULL);
    atomic_store(&through, 0);
    sub->max_events = 50;
    if (sub->lanes)
        sub->lanes->max_events = 50;
    for (int i = 0; i < THREADS; i++)
        threads[i] = thread_start(deliver_each, sub);
    while (atomic_load(&through) < THREADS) {
        event_base_loop(sub_base, EVLOOP_NONBLOCK);
        sched_yield();
    }
    for (int i = 0; i < THREADS; i++)
        thread_join(threads[i]);
    turn();
    ck_assert(evb_sub_idle(sub));
    int64_t dropped = evbus_sub_stat(sub, "dropped");
    ck_assert_int_eq(atomic_load(&got_count) + dropped, THREADS * scaled(EACH));
    ck_assert_int_eq(evb_metrics_read(&sub_metrics, EVB_COUNT_dropped), dropped);
    ck_assert_int_eq(evbus_sub_stat(sub, "queued") + evbus_sub_stat(sub, "slow"), 0);
    ck_assert_int_eq(atomic_load(&sub->refs), 1);
    end(sub);
    close_base();
}
END_TEST

/* ---- where no more may wait: what is dropped, who is told, when there is room again ---- */

/* "slow:<that waited> ", "over:<that waited>,<dropped> " */
static void on_edge(evbus_sub *sub)
{
    struct evb_slow_news news;
    while (evb_slow_next(sub->slow, &news))
        if (news.over)
            tell("over:%d,%d ", (int)news.events, (int)news.dropped);
        else
            tell("slow:%d ", (int)news.events);
}

static void on_roomy(void *keeper)
{
    tell("roomy:%d ", atomic_load(&((evbus_sub *)keeper)->refs) > 0 ? atomic_load(&got_count) : -1);
}

/* Tells of its edges, and of room. */
static evbus_sub *watched(int deliver, int64_t events)
{
    evbus_sub *sub = bounded(deliver, events);
    sub->slow_edge = on_edge;
    sub->roomy = on_roomy;
    sub->keeper = sub;
    return sub;
}

static void set_bytes(evbus_sub *sub, int64_t bytes)
{
    sub->max_bytes = bytes;
    if (sub->lanes)
        sub->lanes->max_bytes = bytes;
}

static void set_full(evbus_sub *sub, int full)
{
    sub->full = full;
    if (sub->lanes)
        sub->lanes->full = full;
}

static bool put_failing(evbus_sub *sub, uint64_t number, unsigned how)
{
    evbus_event *event = numbered(number);
    atomic_store(&memory_left, 0);
    bool answer_put = evb_sub_put(sub, event, how);
    ck_assert(memory_failed());
    atomic_store(&memory_left, -1);
    return answer_put;
}

static const char *const ends[] = {"over:0,4 ", "over:3,4 "}; /* a chunk at a time; one event */

START_TEST(slow_is_told)
{
    evbus_sub *sub = watched(ways[_i], 6);
    deliver_numbers(sub, 0, 6);
    expect("");
    deliver_numbers(sub, 6, 10);
    expect("slow:6 "); /* once */
    ck_assert_int_eq(evbus_sub_stat(sub, "slow"), 1);
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 4);
    hand_over(sub);
    expect(ends[_i]);
    ck_assert_int_eq(evbus_sub_stat(sub, "slow"), 0);
    ck_assert_int_eq(evb_metrics_read(&sub_metrics, EVB_COUNT_slow), 1);
    ck_assert_int_eq(evb_metrics_read(&sub_metrics, EVB_COUNT_dropped), 4);
    sub->slow_edge = NULL; /* nobody asks */
    occupy(sub, 2);
    deliver_numbers(sub, 0, 8);
    hand_over(sub);
    expect("");
    ck_assert_int_eq(evb_metrics_read(&sub_metrics, EVB_COUNT_slow), 2);
    ck_assert_int_eq(atomic_load(&got_count), 12);
    end(sub);
    close_base();
}
END_TEST

/* A reader may request more than the backlog holds, and reads the rest again. */
START_TEST(reading_ahead_is_not_slowness)
{
    evbus_sub *sub = watched(ways[_i], 6);
    deliver_numbers(sub, 0, 6);
    sub->source = EVB_SOURCE_HISTORY;
    ck_assert(!evb_sub_put(sub, numbered(6), EVB_MAY_LAG | EVB_FROM_HISTORY));
    expect("");
    ck_assert(!evb_sub_put(sub, numbered(6), EVB_MAY_LAG));
    expect("slow:6 ");
    end(sub);
    close_base();
}
END_TEST

/* An event that tells of a slow one makes nobody slow, but counts where somebody is. */
START_TEST(told_of_slow_ones)
{
    evbus_sub *sub = watched(ways[_i], 2);
    deliver_numbers(sub, 0, 2);
    deliver_number(sub, 2, LOCAL | EVB_OF_SLOW);
    expect("");
    ck_assert_int_eq(evbus_sub_stat(sub, "slow"), 0);
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 1);
    deliver_local(sub, 3);
    expect("slow:2 ");
    deliver_number(sub, 4, LOCAL | EVB_OF_SLOW);
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 3);
    hand_over(sub);
    expect(_i ? "over:1,2 " : "over:0,2 ");
    end(sub);
    close_base();
}
END_TEST

/* Dropped and counted; without memory for being slow, it is with the next one. */
START_TEST(no_memory)
{
    evbus_sub *sub = watched(ways[_i], 2);
    ck_assert(put_failing(sub, 1, LOCAL));
    ck_assert(!put_failing(sub, 2, LOCAL | EVB_ALLOWED));
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 2);
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 0);
    deliver_numbers(sub, 3, 5);
    evb_free(sub->slow); /* of those without memory: it was not slow */
    sub->slow = NULL;
    ck_assert(put_failing(sub, 5, LOCAL));
    ck_assert_int_eq(evbus_sub_stat(sub, "slow"), 0);
    expect("");
    deliver_local(sub, 6);
    expect("slow:2 ");
    hand_over(sub);
    ck_assert(got[0] == 5 && got[1] == 6 && atomic_load(&got_count) == 2);
    end(sub);
    close_base();
}
END_TEST

/* ---- those that come again, or must not be lost ---- */

/* No room for more events, or for more bytes: it is slow, and nothing is dropped. */
START_TEST(may_lag)
{
    evbus_sub *sub = watched(ways[_i % 2], _i < 2 ? 2 : 100);
    evbus_event *event = numbered(3);
    set_bytes(sub, (_i < 2 ? 3 : 2) * (int64_t)event->size);
    ck_assert(put(sub, 1, REDIS | EVB_MAY_LAG));
    ck_assert(put(sub, 2, REDIS | EVB_MAY_LAG));
    for (int i = 0; i < 2; i++)
        ck_assert(!evb_sub_put(sub, evbus_event_ref(event), REDIS | EVB_MAY_LAG));
    expect("slow:2 ");
    ck_assert_int_eq(atomic_load(&event->refs), 1);
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 2);
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 0);
    hand_over(sub);
    expect(_i % 2 ? "over:1,0 " : "over:0,0 ");
    ck_assert(evb_sub_put(sub, event, REDIS | EVB_MAY_LAG));
    evbus_event *huge = event_of("t", 4096); /* beyond all bounds: it would never find room */
    ck_assert(evb_sub_put(sub, huge, REDIS | EVB_MAY_LAG));
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 1);
    hand_over(sub);
    ck_assert_int_eq(atomic_load(&got_count), 3);
    sub->slow_edge = NULL;
    end(sub);
    close_base();
}
END_TEST

/* Who gave it leave is told if it was dropped. */
START_TEST(allowed)
{
    evbus_sub *sub = watched(ways[_i], 1);
    set_full(sub, EVB_FULL_DROP_NEWEST);
    ck_assert(put(sub, 1, LOCAL | EVB_ALLOWED));
    ck_assert(!put(sub, 2, LOCAL | EVB_ALLOWED));
    ck_assert(put(sub, 3, LOCAL));
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 2);
    hand_over(sub);
    ck_assert(got[0] == 1 && atomic_load(&got_count) == 1);
    end(sub);
    close_base();
}
END_TEST

static bool hold_answer;

static bool on_hold(evbus_sub *sub, evbus_event *event, unsigned how)
{
    (void)sub;
    tell("held:%d,%u ", (int)event->seq, how);
    evbus_event_unref(event);
    return hold_answer;
}

START_TEST(held)
{
    evbus_sub *sub = watched(ways[_i], 10);
    sub->hold = on_hold;
    for (int i = 0; i < 2; i++) {
        hold_answer = i == 1;
        ck_assert_int_eq(put(sub, 1, LOCAL), hold_answer);
        expect("held:1,1 ");
    }
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 0);
    ck_assert(put(sub, 2, LOCAL | EVB_ALLOWED)); /* it comes back */
    expect("");
    sub->extra->held_events = 3; /* wait, too */
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 4);
    hand_over(sub);
    ck_assert_int_eq(atomic_load(&got_count), 1);
    end(sub);
    close_base();
}
END_TEST

START_TEST(held_ones_are_dropped)
{
    evbus_sub *sub = watched(ways[_i], 4);
    evb_sub_held_less(sub); /* it never was slow */
    sub->extra->held_events = 4;
    evb_sub_held_dropped(sub, 1, 0, LOCAL | EVB_OF_SLOW);
    expect("");
    evb_sub_held_dropped(sub, 0, 0, LOCAL); /* no room */
    evb_sub_held_dropped(sub, 3, 0, LOCAL);
    expect("slow:4 ");
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 4);
    ck_assert_int_eq(evb_metrics_read(&sub_metrics, EVB_COUNT_dropped), 4);
    sub->extra->held_events = 3;
    evb_sub_held_less(sub);
    expect("");
    sub->extra->held_events = 2;
    evb_sub_held_less(sub);
    expect("over:2,3 "); /* and nobody waits for room */
    sub->extra->held_events = 3;
    sub->hold = on_hold;
    ck_assert_int_eq(evb_sub_room(sub, 1), 0);
    evb_sub_held_less(sub);
    expect("");
    sub->extra->held_events = 0;
    evb_sub_held_less(sub);
    evb_sub_held_less(sub);
    expect("roomy:0 ");
    occupy(sub, 0);
    end(sub);
    close_base();
}
END_TEST

/* ---- room ---- */

static bool door_put(evbus_queue *queue, struct evb_fifo_item item, unsigned how)
{
    (void)queue;
    tell("put:%d,%u ", (int)item.event->seq, how);
    bool answer_put = item.event->seq == 2;
    evbus_event_unref(item.event);
    evb_sub_unref(item.sub);
    return answer_put;
}

static int64_t door_room(evbus_queue *queue, int64_t most)
{
    (void)queue;
    tell("room:%d ", (int)most);
    return 5;
}

static void door_lag(evbus_queue *queue, bool on)
{
    (void)queue;
    tell("lag:%d ", on);
}

static const struct evb_sub_queue told_door = {.put = door_put, .room = door_room, .lag = door_lag};

/* Where nothing waits in front there is room for all. */
START_TEST(room_for_all)
{
    evbus_sub *sub = watched(EVB_DELIVER_INLINE, 10);
    ck_assert_int_eq(evb_sub_room(sub, 100), 100);
    end(sub);
    sub = watched(EVB_DELIVER_LOOP, 10);
    ck_assert_int_eq(evb_sub_room(sub, 100), 100);
    sub->hold = on_hold;
    ck_assert_int_eq(evb_sub_room(sub, 100), 10);
    end(sub);
    close_base();
}
END_TEST

START_TEST(a_queue_is_asked)
{
    evbus_sub *sub = watched(EVB_DELIVER_QUEUE, 10);
    sub->door = &told_door;
    ck_assert(!put(sub, 1, LOCAL));
    ck_assert(put(sub, 2, REDIS | EVB_MAY_LAG));
    expect("put:1,1 put:2,514 ");
    ck_assert_int_eq(evb_sub_room(sub, 100), 5);
    evb_sub_lag(sub, true);
    evb_sub_lag(sub, false);
    expect("room:100 lag:1 lag:0 ");
    ck_assert_int_eq(atomic_load(&sub->refs), 1);
    end(sub);
    close_base();
}
END_TEST

/* None while more than half is taken; then it is told, once, to who asked. */
START_TEST(room)
{
    evbus_sub *sub = watched(ways[_i], 100);
    deliver_numbers(sub, 0, 40);
    ck_assert_int_eq(evb_sub_room(sub, 100), 60);
    ck_assert_int_eq(evb_sub_room(sub, 7), 7);
    hand_over(sub);
    expect("");
    atomic_store(&got_count, 0);
    occupy(sub, 2);
    deliver_numbers(sub, 0, 90);
    ck_assert_int_eq(evb_sub_room(sub, 100), 0);
    hand_over(sub);
    expect(_i ? "roomy:39 " : "roomy:30 "); /* taken event by event, or by chunks */
    ck_assert_int_eq(atomic_load(&got_count), 90);
    end(sub);
    close_base();
}
END_TEST

/* It is slow until it has read what it missed. */
START_TEST(lags)
{
    evbus_sub *sub = watched(ways[_i], 4);
    evb_sub_lag(sub, true); /* it never was slow */
    evb_sub_lag(sub, false);
    deliver_numbers(sub, 0, 6);
    expect("slow:4 ");
    evb_sub_lag(sub, true);
    evb_sub_lag(sub, false); /* and is full as before */
    expect("");
    evb_sub_lag(sub, true);
    hand_over(sub);
    expect("");
    ck_assert_int_eq(evbus_sub_stat(sub, "slow"), 1);
    evb_sub_lag(sub, false);
    expect("over:0,2 ");
    end(sub);
    close_base();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("sub pending");
    TCase *tests = unit_case(suite, "sub pending");
    tcase_add_checked_fixture(tests, setup, NULL);
    tcase_add_test(tests, loop_in_order);
    tcase_add_loop_test(tests, bounded_and_counted, 0, (int)EVB_COUNT(bounds));
    tcase_add_test(tests, handlers_feed_themselves);
    tcase_add_test(tests, everybody_has_a_turn);
    tcase_add_test(tests, loop_without_memory);
    tests = unit_case(suite, "turns");
    tcase_add_checked_fixture(tests, begin_base, NULL);
    tcase_add_loop_test(tests, late_requests_are_nobodys, 0, 2);
    tcase_add_test(tests, stops_when_the_loop_is_late);
    tcase_add_test(tests, too_late_for_workers);
    tcase_add_test(tests, too_late_and_without_memory);
    tcase_add_test(tests, crowded_when_all_leave);
    tcase_add_test(tests, half_full_backlog_slows_reading);
    tcase_add_test(tests, others_have_their_turn);
    tcase_add_loop_test(tests, when_idle, 0, 2);
    tcase_add_test(tests, side_by_side_again);
    tcase_add_test(tests, alone_on_workers);
    tcase_add_loop_test(tests, nothing_is_lost, 0, 2);

    tests = unit_case(suite, "full");
    tcase_add_checked_fixture(tests, begin_base, NULL);
    tcase_add_loop_test(tests, slow_is_told, 0, 2);
    tcase_add_loop_test(tests, reading_ahead_is_not_slowness, 0, 2);
    tcase_add_loop_test(tests, told_of_slow_ones, 0, 2);
    tcase_add_loop_test(tests, no_memory, 0, 2);
    tcase_add_loop_test(tests, may_lag, 0, 4);
    tcase_add_loop_test(tests, allowed, 0, 2);
    tcase_add_loop_test(tests, held, 0, 2);
    tcase_add_loop_test(tests, held_ones_are_dropped, 0, 2);
    tcase_add_test(tests, room_for_all);
    tcase_add_test(tests, a_queue_is_asked);
    tcase_add_loop_test(tests, room, 0, 2);
    tcase_add_loop_test(tests, lags, 0, 2);
    return unit_run(suite);
}
