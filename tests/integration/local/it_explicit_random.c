/* it_explicit_random.c - ack=explicit under seeded random returns, faults and shutdowns. */
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { EVENTS = 120, KEYS = 4, WIDTH = 3 };

static const char *const kinds[] = {"claim=c",  "from=all", "durable=d",
                                    "leader=l", "group=g",  "durable=d claim=c"};
enum { CLAIM, REPLAY, DURABLE, LEADER, GROUP, DURABLE_CLAIM, KINDS };

static struct server *server;
static evbus *publisher, *bus;
static evbus_queue *queue;
static evbus_sub *sub;
static _Thread_local uint32_t dice;
static _Thread_local bool scarce; /* some of this thread's allocations fail */
static atomic_long blocks;

static uint32_t roll(uint32_t sides)
{
    dice = dice * 1664525 + 1013904223;
    return (dice >> 16) % sides;
}

static void *resize(void *old, size_t size)
{
    if (scarce && roll(8) == 0)
        return NULL;
    blocks += !old;
    return realloc(old, size);
}

static void *allocate(size_t size)
{
    return resize(NULL, size);
}

static void release(void *block)
{
    blocks -= block != NULL;
    free(block);
}

static void setup(void)
{
    evbus_set_allocator(allocate, resize, release);
    server = server_start(NULL);
    publisher = server_bus(server, NULL);
    expect_connected(publisher, SOON);
}

static void teardown(void)
{
    bus_end(publisher);
    server_free(server);
}

static void join(int kind, const char *more)
{
    char options[200];
    snprintf(options, sizeof options, "ack=explicit key=attr:k %s %s", kinds[kind], more);
    bus = server_bus(server, "reconnect.backoff.max", "20ms", "group.retry.delay", "1ms", NULL);
    queue = evbus_queue_open(bus, NULL);
    sub = evbus_queue_subscribe(queue, "job.*", options, 0);
    must(sub && evbus_sub_wait(sub, SOON) == 0);
}

static void leave(void)
{
    ck_assert_int_eq(evbus_close(bus, SOON), 0);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
}

static void publish(int count)
{
    for (int number = 0; number < count; number++) {
        char text[20];
        evbus_event *event = evbus_event_new("job.run");
        snprintf(text, sizeof text, "%d", number);
        evbus_event_set_attr(event, "n", text);
        snprintf(text, sizeof text, "%d", number % KEYS);
        evbus_event_set_attr(event, "k", text);
        ck_assert_int_gt(evbus_publish_event(publisher, event, 0), 0);
        evbus_event_unref(event);
    }
    ck_assert_int_eq(evbus_flush(publisher, SOON), 0);
}

/* ---- one thread that returns events ---- */

struct program {
    evbus_event *held[WIDTH];
    int count, done;
    int completed[KEYS];
    bool ended;
};

static int number_of(const evbus_event *event)
{
    return (int)strtol(evbus_event_attr(event, "n"), NULL, 10);
}

/* Takes only when the descriptor says so, so a lost wake-up fails the test. */
static void take(struct program *program, bool waits, bool may_fail)
{
    struct pollfd fd = {.fd = evbus_queue_fd(queue), .events = POLLIN};
    evbus_event *event;
    if (poll(&fd, 1, waits ? suite_patience(SOON) : 0) == 0) {
        ck_assert_msg(!waits, "nothing came after %d events", program->done);
        return;
    }
    scarce = may_fail;
    int taken = evbus_queue_next(queue, 0, &event, NULL);
    scarce = false;
    ck_assert(taken >= 0 || (may_fail && taken == EVBUS_ENOMEM));
    if (taken != 1)
        return;
    if (!evbus_event_attr(event, "n")) { /* the end, or a leader's poll */
        program->ended = strcmp(evbus_event_type(event), "evbus.answer") == 0;
        evbus_events_finish(&event, 1);
        return;
    }
    int key = number_of(event) % KEYS;
    ck_assert_int_eq(number_of(event), program->completed[key] * KEYS + key);
    ck_assert_int_eq(evbus_event_attempt(event), 1);
    ck_assert_int_lt(program->count, WIDTH);
    program->held[program->count++] = event;
}

static void complete(struct program *program, bool may_fail)
{
    evbus_event **slot = &program->held[roll((uint32_t)program->count)], *event = *slot;
    bool returns = roll(4) == 0;
    program->completed[number_of(event) % KEYS] += !returns;
    program->done += !returns;
    scarce = may_fail;
    int rc = returns ? evbus_event_return(event) : evbus_event_ack(event);
    evbus_event_unref(event);
    scarce = false;
    ck_assert_int_eq(rc, 0);
    *slot = program->held[--program->count];
}

static void step(struct program *program, bool may_fail)
{
    if (program->count && roll(2))
        complete(program, may_fail);
    else
        take(program, program->count == 0, may_fail);
}

START_TEST(returned_events_keep_the_order_of_their_key)
{
    struct program program = {0};
    dice = (uint32_t)_i;
    join(_i % KINDS, _i / KINDS ? "concurrency=3 size=8" : "");
    publish(EVENTS);
    while (program.done < EVENTS)
        step(&program, _i / KINDS == 2);
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 0);
    leave();
}
END_TEST

static void disturb(void)
{
    static const char *const commands[] = {"CLIENT KILL TYPE pubsub", "CLIENT KILL TYPE normal",
                                           "CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0"};
    free(server_text(server, commands[roll(4)]));
}

/* Groups and claims may repeat or reorder events around such faults. */
START_TEST(returned_events_survive_disconnections_and_a_full_redis)
{
    struct program program = {0};
    dice = (uint32_t)_i;
    join(_i, "concurrency=3 size=8");
    publish(EVENTS);
    while (program.done < EVENTS) {
        if (program.count && roll(30) == 0)
            disturb();
        if (!program.count)
            free(server_text(server, "CONFIG SET maxmemory 0"));
        step(&program, false);
    }
    free(server_text(server, "CONFIG SET maxmemory 0"));
    leave();
}
END_TEST

START_TEST(limit_counts_completed_events_and_skips_none)
{
    struct program program = {0};
    dice = (uint32_t)_i;
    for (int round = 1; round <= (_i >= DURABLE ? 3 : 1); round++) {
        join(_i, "limit=8");
        if (round == 1)
            publish(30);
        for (program.ended = false; !program.ended;)
            step(&program, false);
        ck_assert_int_eq(program.done, round * 8);
        leave();
    }
}
END_TEST

/* The subscription looks for more while the last events that it may have are in flight. */
START_TEST(limit_waits_for_events_that_may_be_returned)
{
    struct program program = {0};
    dice = (uint32_t)_i;
    join(_i, "limit=2 concurrency=3");
    publish(EVENTS);
    for (int round = 0; round < 10; round++) {
        while (program.count < 2)
            take(&program, true, false);
        take(&program, false, false);
        ck_assert_int_eq(program.count, 2);
        ck_assert_int_eq(evbus_event_return(program.held[--program.count]), 0);
        evbus_event_unref(program.held[program.count]);
    }
    while (!program.ended)
        step(&program, false);
    ck_assert_int_eq(program.done, 2);
    leave();
}
END_TEST

/* ---- threads that work while everything ends ---- */

enum { THREADS = 2 };
static atomic_int taken;

static void *complete_somehow(void *event)
{
    static atomic_uint calls;
    unsigned how = calls++ % 4;
    int rc = how == 0   ? evbus_event_return(event)
             : how == 1 ? evbus_event_fail(event, 0, "no")
             : how == 2 ? evbus_event_ack(event)
                        : 0;
    ck_assert(rc == 0 || rc == EVBUS_ECLOSED || rc == EVBUS_ENOENT || rc == EVBUS_EINVAL);
    evbus_event_unref(event);
    return NULL;
}

static void *consume(void *unused)
{
    evbus_event *event;
    int rc;
    while ((rc = evbus_queue_next(queue, suite_patience(SOON), &event, NULL)) == 1) {
        taken++;
        if (evbus_event_attr(event, "n") && taken % 3)
            complete_somehow(event);
        else
            evbus_events_finish(&event, 1);
    }
    ck_assert_int_eq(rc, EVBUS_ECLOSED);
    return unused;
}

static void *unsubscribe(void *unused)
{
    evbus_unsubscribe(sub);
    return unused;
}

static void *free_queue(void *unused)
{
    evbus_queue_free(queue);
    return unused;
}

static pthread_t start(void *(*run)(void *), void *argument)
{
    pthread_t thread;
    ck_assert_int_eq(pthread_create(&thread, NULL, run, argument), 0);
    return thread;
}

static void end_under_consumers(void)
{
    pthread_t threads[THREADS + 1];
    taken = 0;
    for (int i = 0; i < THREADS; i++)
        threads[i] = start(consume, NULL);
    publish(40);
    expect_count(&taken, 1 + (int)roll(WIDTH), SOON);
    bool early = roll(2);
    if (early)
        threads[THREADS] = start(unsubscribe, NULL);
    if (roll(2))
        ck_assert_int_eq(evbus_close(bus, SOON), 0);
    bus_end(bus);
    if (!early)
        threads[THREADS] = start(unsubscribe, NULL);
    for (int i = 0; i <= THREADS; i++)
        pthread_join(threads[i], NULL);
    evbus_queue_free(queue);
}

/* As the finalizers of a language do it: in any order, on any threads. */
static void end_all_at_once(void)
{
    pthread_t threads[3];
    evbus_event *events[2];
    publish(40);
    for (int i = 0; i < 2; i++)
        ck_assert_int_eq(evbus_queue_next(queue, SOON, &events[i], NULL), 1);
    threads[0] = start(complete_somehow, events[0]);
    threads[1] = start(free_queue, NULL);
    threads[2] = start(unsubscribe, NULL);
    bus_end(bus);
    for (int i = 0; i < 3; i++)
        pthread_join(threads[i], NULL);
    complete_somehow(events[1]);
}

static void *free_bus(void *unused)
{
    bus_end(bus);
    return unused;
}

static void free_bus_elsewhere(void *unused)
{
    pthread_join(start(free_bus, unused), NULL);
}

/* The bus is freed in the middle of evbus_queue_free(). */
static void end_bus_within_queue(void)
{
    evbus_event *event;
    evbus_sub *last = evbus_queue_subscribe(queue, "other", NULL, 0);
    ck_assert_int_eq(evbus_sub_on_free(last, free_bus_elsewhere), 0);
    publish(1);
    ck_assert_int_eq(evbus_queue_next(queue, SOON, &event, NULL), 1);
    evbus_queue_free(queue);
    complete_somehow(event);
    evbus_unsubscribe(last);
    evbus_unsubscribe(sub);
}

START_TEST(ending_under_other_threads_leaks_nothing)
{
    void (*const ends[])(void) = {end_under_consumers, end_all_at_once, end_bus_within_queue};
    bus_end(publisher);
    long before = blocks;
    dice = (uint32_t)_i;
    for (int round = 0; round < 12; round++) {
        publisher = server_bus(server, NULL);
        join(_i, "concurrency=3");
        ends[round % 3]();
        bus_end(publisher);
        ck_assert_int_le(blocks, before + 10); /* the records of threads are kept for reuse */
        free(server_text(server, "FLUSHALL"));
    }
    publisher = server_bus(server, NULL);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("explicit_random");
    TCase *all = tcase_create("explicit_random");
    tcase_add_checked_fixture(all, setup, teardown);
    tcase_set_timeout(all, 120);
    tcase_add_loop_test(all, returned_events_keep_the_order_of_their_key, 0, 3 * KINDS);
    tcase_add_loop_test(all, returned_events_survive_disconnections_and_a_full_redis, REPLAY,
                        LEADER + 1);
    tcase_add_loop_test(all, limit_counts_completed_events_and_skips_none, 0, KINDS);
    tcase_add_loop_test(all, limit_waits_for_events_that_may_be_returned, 0, KINDS);
    tcase_add_loop_test(all, ending_under_other_threads_leaks_nothing, 0, KINDS);
    suite_add_tcase(suite, all);
    return suite_run(suite, argc, argv);
}
