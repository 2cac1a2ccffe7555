/* it_allocations.c - each allocation is refused in turn, and then all for a while, where a subscription
 * begins that has a lease, and where a request is asked: an error or a delay, and all works again. */
#include "harness/bus.h"
#include "harness/failing.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { WHILE_US = 20000 };

static struct server *server;
static evbus *bus;
static atomic_int handled, heard;

static void open_bus(void)
{
    bus = server_bus(server, "lease.ttl", "1s", "reconnect.backoff", "1ms", "reconnect.backoff.max",
                     "10ms", NULL);
    expect_connected(bus, SOON);
}

static void begin(void)
{
    failing_install();
    failing_install_libevent();
    server = server_start(NULL);
    open_bus();
}

static void end(void)
{
    bus_end(bus);
    server_free(server);
}

/* As others publish, who have memory. */
static void publish_from_outside(void)
{
    static int n;
    char text[100];
    int length =
        snprintf(text, sizeof text, "{\"eventId\":\"e%d\",\"type\":\"t\",\"data\":1}", ++n);
    server_publish(server, "evbus:events:t", text, (size_t)length);
}

/* Again and again: a connection that had to end for want of memory may not be back. */
static void expect_handled(const char *options, int n)
{
    struct wait wait = wait_for(SOON);
    int before = atomic_load(&handled);
    do
        publish_from_outside();
    while (!watch_count(&handled, before + 1, 30) && wait_more(&wait));
    ck_assert_msg(atomic_load(&handled) > before, "%s, %d: not handled", options, n);
}

static const char *const kinds[] = {"claim=c", "leader=l", "durable=d"};

static evbus_sub *subscribe(const char *options)
{
    evbus_sub *sub = evbus_subscribe(bus, "t", options, handle_count, &handled);
    if (sub)
        return sub;
    must(evbus_last_code() == EVBUS_ENOMEM);
    failing_off();
    sub = evbus_subscribe(bus, "t", options, handle_count, &handled);
    must(sub != NULL);
    return sub;
}

static bool is_held(void *sub)
{
    return evbus_sub_wait(sub, 0) == 0;
}

START_TEST(while_it_begins)
{
    bool for_good = _i % 2, failed = true;
    const char *options = kinds[_i / 2];
    begin();
    must_subscribe(bus, "t", NULL, handle_count, &heard);
    for (int n = 0; failed; n++) {
        expect_connected(bus, SOON);
        failing_at(n, for_good);
        evbus_sub *sub = subscribe(options);
        if (for_good)
            nap_us(WHILE_US); /* the fault itself */
        else
            evbus_sub_wait(sub, 1000);
        failed = failing_off();
        ck_assert_msg(until(is_held, sub, SOON), "%s, %d: %s", options, n, evbus_last_error());
        expect_handled(options, n);
        evbus_unsubscribe(sub);
        if (!failed)
            printf("figure: %s: %d allocations refused\n", options, n);
    }
    end();
}
END_TEST

/* The one that comes then may be dropped, and is counted; those that come later are handled. */
START_TEST(while_events_come)
{
    bool for_good = _i % 2, failed = true;
    begin();
    must_subscribe(bus, "t", kinds[_i / 2], handle_count, &handled);
    for (int n = 0; failed; n++) {
        int before = atomic_load(&handled);
        failing_at(n, for_good);
        publish_from_outside();
        if (for_good)
            nap_us(WHILE_US); /* the fault itself */
        else
            watch_count(&handled, before + 1, 30);
        failed = failing_off();
        expect_handled(kinds[_i / 2], n);
        if (!failed)
            printf("figure: %s: %d allocations refused\n", kinds[_i / 2], n);
    }
    end();
}
END_TEST

/* Events wait, and memory does not come back: the bus ends all the same. */
START_TEST(to_the_end)
{
    begin();
    for (int n = 0, failed = true; failed; n++) {
        evbus_sub *sub = bus_subscribe(bus, "t", kinds[_i], handle_count, &handled);
        ck_assert(until(is_held, sub, SOON)); /* what the one before could not give back ends */
        failing_at(n, true);
        publish_from_outside();
        nap_us(WHILE_US); /* the fault itself */
        bus_end(bus);
        failed = failing_off();
        open_bus();
    }
    end();
}
END_TEST

/* ---- calls that are answered ---- */

static int reply(evbus_sub *sub, evbus_event *request, void *user)
{
    evbus_event *answer = evbus_event_new("answer");
    (void)sub;
    if (answer)
        evbus_reply(*(evbus **)user, request, answer);
    evbus_event_unref(answer);
    return 0;
}

static int request(void)
{
    evbus_event *question = evbus_event_new("ask");
    evbus_event *answer = question ? evbus_request(bus, question, suite_stretched(70)) : NULL;
    int rc = answer ? 1 : evbus_last_code();
    evbus_event_unref(question);
    evbus_event_unref(answer);
    return rc;
}

static int claim(void)
{
    int rc = evbus_claim(bus, "k", 60000, suite_patience(SOON));
    return rc == 0 ? evbus_renew(bus, "k", 60000, suite_patience(SOON)) : rc;
}

static int (*const calls[])(void) = {request, claim};

/* Each has an end, and the next one is answered. */
START_TEST(answered)
{
    bool for_good = _i % 2, failed = true;
    begin();
    evbus *other = server_bus(server, "reconnect.backoff.max", "10ms", NULL);
    must_subscribe(other, "ask", NULL, reply, &other);
    for (int n = 0; failed; n++) {
        failing_at(n, for_good);
        int rc = calls[_i / 2]();
        failed = failing_off();
        ck_assert_msg(rc == 1 || rc == EVBUS_ENOMEM || rc == EVBUS_EAWAY || rc == EVBUS_ETIMEDOUT ||
                          rc == EVBUS_ENORESPONDER,
                      "%d: %s", n, evbus_strerror(rc));
        struct wait wait = wait_for(SOON);
        while ((rc = calls[_i / 2]()) != 1 && wait_more(&wait))
            ;
        ck_assert_msg(rc == 1, "%d: %s", n, evbus_last_error());
        if (!failed)
            printf("figure: %s: %d allocations refused\n", _i / 2 ? "evbus_claim" : "evbus_request",
                   n);
    }
    bus_end(other);
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("allocations");
    TCase *tests = tcase_create("allocations");
    suite_set_timeout(tests, 120);
    tcase_add_loop_test(tests, while_it_begins, 0, 6);
    tcase_add_loop_test(tests, while_events_come, 0, 6);
    tcase_add_loop_test(tests, to_the_end, 0, 3);
    tcase_add_loop_test(tests, answered, 0, 4);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
