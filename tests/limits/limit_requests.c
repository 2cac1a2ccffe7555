/* limit_requests.c - a responder that is 70% busy returns to normal after ten seconds without
 * replies, although its requesters retry twice after a timeout. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include "limits/steady.h"
#include <stdio.h>

enum { CAPACITY = 20, RATE = CAPACITY * BUSY_PERCENT / 100, RETRIES = 2, SECOND_US = 1000000 };
enum { NORMAL_SECONDS = 10 };

static evbus *requester, *responder;
static struct link downlink; /* the responder's */
static struct tally tally = {.handler_us = SECOND_US / CAPACITY};
static atomic_bool is_stalled;
static atomic_int outstanding; /* requests, including their retries */
static int retries_left[RETRIES + 1] = {0, 1, 2};

static int respond(evbus_sub *sub, evbus_event *request, void *user)
{
    (void)sub, (void)user;
    while (is_stalled)
        nap_us(100000);
    tally_work(&tally);
    evbus_event *reply = evbus_event_new("price.is");
    evbus_reply(responder, request, reply);
    evbus_event_unref(reply);
    return 0;
}

static void on_reply(evbus_event *reply, int error, void *retries);

static void send_request(int retries)
{
    evbus_event *request = evbus_event_new("price.get");
    must(evbus_request_async(requester, request, NULL, on_reply, &retries_left[retries]) == 0);
    evbus_event_unref(request);
}

static void on_reply(evbus_event *reply, int error, void *retries)
{
    (void)reply;
    if (error == EVBUS_ETIMEDOUT && *(int *)retries > 0)
        send_request(*(int *)retries - 1);
    else
        outstanding--;
}

/* True if the second was normal: it had replies and no timeouts, and ends without a backlog. */
static bool request_for_a_second(void)
{
    int64_t start_us = now_us(), timeouts = evbus_stat(requester, "request_timeouts");
    int64_t replies = evbus_stat(requester, "replies");
    for (int i = 1; i <= RATE; i++) {
        outstanding++;
        send_request(RETRIES);
        int64_t early_us = start_us + (int64_t)i * SECOND_US / RATE - now_us();
        if (early_us > 0)
            nap_us(early_us);
    }
    return outstanding < RATE && evbus_stat(requester, "replies") > replies &&
           evbus_stat(requester, "request_timeouts") == timeouts;
}

/* Returns the seconds until the normal ones began. */
static int expect_normal(void)
{
    int seconds = 0;
    for (int normal = 0; normal < NORMAL_SECONDS; seconds++) {
        ck_assert_msg(seconds - normal < RETURN_SECONDS,
                      "after %d seconds, %d requests are outstanding; %lld had a reply%s", seconds,
                      outstanding, (long long)evbus_stat(requester, "replies"), log_tail());
        normal = request_for_a_second() ? normal + 1 : 0;
    }
    return seconds - NORMAL_SECONDS;
}

static void request_while_disturbed(void)
{
    for (int i = 0; i < DISTURBANCE_US / SECOND_US; i++)
        request_for_a_second();
}

static void return_to_normal(const char *options)
{
    struct server *server = server_start(NULL);
    downlink.act.path = server->socket;
    link_start(&downlink);
    responder = open_bus(downlink.url, "workers=1");
    requester = open_bus(server->url, NULL);
    must_subscribe(responder, "price.get", options, respond, NULL);
    expect_connected(requester, SOON);
    expect_normal();

    is_stalled = true;
    request_while_disturbed();
    is_stalled = false;
    printf("figure: normal %d seconds after the stall\n", expect_normal());
    ck_assert_int_gt(evbus_stat(requester, "request_timeouts"), 0);

    link_cut(&downlink);
    request_while_disturbed();
    link_restore(&downlink);
    printf("figure: normal %d seconds after the cut\n", expect_normal());

    EXPECT_SOON(outstanding == 0);
    bus_end(requester);
    bus_end(responder);
    middle_free(downlink.middle);
    server_free(server);
}

START_TEST(responder_on_the_loop)
{
    return_to_normal("deliver=loop");
}
END_TEST

START_TEST(responder_on_workers)
{
    return_to_normal("deliver=workers");
}
END_TEST

START_TEST(responder_in_a_group)
{
    return_to_normal("group=prices");
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("a busy responder returns to normal");
    suite_add(suite, NULL, responder_on_the_loop, CASE_SECONDS);
    suite_add(suite, NULL, responder_on_workers, CASE_SECONDS);
    suite_add(suite, NULL, responder_in_a_group, CASE_SECONDS);
    return suite_run(suite, argc, argv);
}
