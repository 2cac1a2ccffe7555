/* limit_busy.c - each kind of subscription returns to normal under a steady load: after a stall of
 * a handler that is 70% busy, and after a cut of a link that is 70% full. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include "limits/steady.h"
#include <pthread.h>
#include <string.h>

enum consumer { HANDLER, QUEUE };
enum promise { ONCE_IN_ORDER, AT_LEAST_ONCE, ALL_OR_A_GAP };
enum { MOST_EVENTS = STEADY_RATE * CASE_SECONDS };

static struct tally tally;
static atomic_bool is_seen[MOST_EVENTS], is_busy, is_stalled, is_done;
static atomic_int distinct, newest;

static int handle(evbus_sub *sub, evbus_event *event, void *user)
{
    int number = number_of_event(event);
    (void)user;
    while (is_stalled)
        nap_us(100000);
    tally.handler_us = is_busy ? 1000000 / STEADY_RATE * BUSY_PERCENT / 100 : HANDLER_US;
    tally_handle(sub, event, &tally);

    ck_assert_int_lt(number, MOST_EVENTS);
    distinct += !atomic_exchange(&is_seen[number], true);
    if (number > newest)
        newest = number;
    return 0;
}

static void *consume(void *queue)
{
    evbus_event *event;
    while (!is_done)
        if (evbus_queue_next(queue, 100, &event, NULL) == 1) {
            if (strcmp(evbus_event_type(event), STEADY_TYPE) == 0) /* not a bookmark */
                handle(NULL, event, NULL);
            evbus_event_unref(event);
        }
    return NULL;
}

static int count_distinct(void)
{
    return distinct;
}

static int count_with_gaps(void)
{
    return gap_count ? newest + 1 : distinct;
}

static void disturb(struct link *link, evbus *bus, const char *url, enum promise promise)
{
    int (*received)(void) = promise == ALL_OR_A_GAP ? count_with_gaps : count_distinct;
    steady_start(url);
    EXPECT_SOON(distinct > STEADY_RATE);

    is_busy = is_stalled = true;
    nap_us(DISTURBANCE_US);
    is_stalled = false;
    steady_expect_live(received, "the stall");

    is_busy = false;
    steady_fill_link(link, bus, BUSY_PERCENT);
    steady_cut_link(link);
    steady_expect_live(received, "the cut");

    int count = steady_stop();
    EXPECT_SOON(received() == count);
    if (promise == ONCE_IN_ORDER)
        tally_expect(&tally, count);
    if (promise != ALL_OR_A_GAP)
        ck_assert_int_eq(gap_count, 0);
}

static void return_to_normal(enum consumer kind, const char *pattern, const char *options,
                             enum promise promise)
{
    struct server *server = server_start(NULL);
    struct link link = {.act.path = server->socket};
    link_start(&link);
    evbus *bus = open_bus(link.url, NULL);

    if (kind == HANDLER) {
        must_subscribe(bus, pattern, options, handle, NULL);
        disturb(&link, bus, server->url, promise);
    } else {
        pthread_t consumer;
        evbus_queue *queue = evbus_queue_open(bus, NULL);
        evbus_sub *sub = must_confirm(evbus_queue_subscribe(queue, pattern, options, 0));
        ck_assert_int_eq(pthread_create(&consumer, NULL, consume, queue), 0);
        disturb(&link, bus, server->url, promise);
        is_done = true;
        pthread_join(consumer, NULL);
        evbus_unsubscribe(sub);
        evbus_queue_free(queue);
    }
    bus_end(bus);
    middle_free(link.middle);
    server_free(server);
}

START_TEST(loop_handler)
{
    return_to_normal(HANDLER, "price.*", "deliver=loop", ONCE_IN_ORDER);
}
END_TEST

START_TEST(worker_handler)
{
    return_to_normal(HANDLER, "price.*", "deliver=workers key=all", ONCE_IN_ORDER);
}
END_TEST

START_TEST(inline_handler)
{
    return_to_normal(HANDLER, "price.*", "deliver=inline", ALL_OR_A_GAP);
}
END_TEST

START_TEST(pull_queue)
{
    return_to_normal(QUEUE, "price.*", NULL, ONCE_IN_ORDER);
}
END_TEST

START_TEST(replay)
{
    return_to_normal(HANDLER, STEADY_TYPE, "from=all", ONCE_IN_ORDER);
}
END_TEST

START_TEST(resumable)
{
    return_to_normal(QUEUE, STEADY_TYPE, "resumable=yes", ONCE_IN_ORDER);
}
END_TEST

START_TEST(durable)
{
    return_to_normal(HANDLER, "price.*", "durable=prices", AT_LEAST_ONCE);
}
END_TEST

START_TEST(leader)
{
    return_to_normal(HANDLER, "price.*", "leader=prices", AT_LEAST_ONCE);
}
END_TEST

START_TEST(claim)
{
    return_to_normal(HANDLER, "price.*", "claim=once", AT_LEAST_ONCE);
}
END_TEST

START_TEST(group)
{
    return_to_normal(HANDLER, STEADY_TYPE, "group=prices", AT_LEAST_ONCE);
}
END_TEST

START_TEST(pattern_group)
{
    return_to_normal(HANDLER, "price.*", "group=prices", AT_LEAST_ONCE);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("a busy subscription returns to normal");
    suite_add(suite, NULL, loop_handler, CASE_SECONDS);
    suite_add(suite, NULL, worker_handler, CASE_SECONDS);
    suite_add(suite, NULL, inline_handler, CASE_SECONDS);
    suite_add(suite, NULL, pull_queue, CASE_SECONDS);
    suite_add(suite, NULL, replay, CASE_SECONDS);
    suite_add(suite, NULL, resumable, CASE_SECONDS);
    suite_add(suite, NULL, durable, CASE_SECONDS);
    suite_add(suite, NULL, leader, CASE_SECONDS);
    suite_add(suite, NULL, claim, CASE_SECONDS);
    suite_add(suite, NULL, group, CASE_SECONDS);
    suite_add(suite, NULL, pattern_group, CASE_SECONDS);
    return suite_run(suite, argc, argv);
}
