/* it_request_overload.c - each kind of responder keeps answering at twice its capacity. */
#include "harness/bus.h"
#include "harness/clock.h"
#include "harness/log.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include "local/sub.h"
#include <pthread.h>

enum { RUN_US = 40000, INTERVAL_US = RUN_US / 2, REPLIES = 15, BATCH = 64 };

static const struct {
    const char *options;
    bool pulls;
    bool acks;
} kinds[] = {
    {"deliver=loop", false, false},
    {"deliver=workers", false, false},
    {"", true, false},
    {"ack=explicit", true, true},
    {"ack=explicit batch=64", true, true},
    {"group=prices", false, false},
    {"group=prices deliver=workers", false, false},
    {"group=prices", true, false},
    {"group=prices ack=explicit", true, true},
};

static evbus *responder, *requester;
static evbus_queue *queue;
static atomic_int calls, replies, is_done;

static int respond(evbus_sub *sub, evbus_event *request, void *user)
{
    (void)sub, (void)user;
    calls++;
    nap_us(RUN_US);
    evbus_event *reply = evbus_event_new("price.is");
    evbus_reply(responder, request, reply);
    evbus_event_unref(reply);
    return 0;
}

/* As the bindings do, it returns a request that has expired in its batch. */
static void *consume(void *acks)
{
    bool is_explicit = *(const bool *)acks;
    evbus_event *batch[BATCH];
    while (!is_done) {
        int count = evbus_queue_next_many(queue, 100, batch, NULL, is_explicit ? BATCH : 1);
        for (int i = 0; i < count; i++) {
            if (i > 0 && evbus_event_deadline_ms(batch[i]) < now_wall_us() / 1000) {
                evbus_event_return(batch[i]);
            } else {
                respond(NULL, batch[i], NULL);
                if (is_explicit)
                    evbus_event_ack(batch[i]);
            }
            evbus_event_unref(batch[i]);
        }
    }
    return NULL;
}

static void on_reply(evbus_event *reply, int error, void *user)
{
    (void)error, (void)user;
    replies += reply != NULL;
}

static void send_request(void)
{
    evbus_event *request = evbus_event_new("price.get");
    must(evbus_request_async(requester, request, "timeout=800ms", on_reply, NULL) == 0);
    evbus_event_unref(request);
    nap_us(INTERVAL_US);
}

static int warnings(void)
{
    return log_warnings("price.get is overloaded", "late_requests");
}

START_TEST(keeps_answering)
{
    struct server *server = server_start(NULL);
    pthread_t consumer;
    evbus_sub *sub;
    responder = server_bus(server, "workers", "1", NULL);
    requester = server_bus(server, NULL);
    log_watch(responder);
    if (kinds[_i].pulls) {
        must((queue = evbus_queue_open(responder, NULL)) != NULL);
        sub = must_confirm(evbus_queue_subscribe(queue, "price.get", kinds[_i].options, 0));
        ck_assert_int_eq(pthread_create(&consumer, NULL, consume, (void *)&kinds[_i].acks), 0);
    } else {
        sub = must_subscribe(responder, "price.get", kinds[_i].options, respond, NULL);
    }

    for (struct wait wait = wait_for(SOON); !warnings() && wait_more(&wait);)
        send_request();
    ck_assert_int_eq(warnings(), 1);

    /* Without skipping, a reply is in time only by chance. */
    int answered = 0, skipped = 0;
    for (struct wait wait = wait_for(SOON); (answered < REPLIES * 2 / 3 || skipped == 0);) {
        ck_assert_msg(wait_more(&wait), "%d of %d calls were in time", answered, REPLIES);
        int64_t late_before = evbus_stat(responder, "late_requests");
        int calls_before = calls, replies_before = replies;
        while (calls < calls_before + REPLIES)
            send_request();
        answered = replies - replies_before;
        skipped = (int)(evbus_stat(responder, "late_requests") - late_before);
    }
    ck_assert_int_eq(warnings(), 1);

    is_done = 1;
    if (kinds[_i].pulls)
        pthread_join(consumer, NULL);
    ck_assert_int_le(evbus_sub_stat(sub, "delivered"), calls);
    ck_assert_int_le(evb_sub_handled(sub), calls);
    ck_assert_int_eq(evbus_sub_stat(sub, "failed"), 0);
    if (kinds[_i].pulls) {
        evbus_unsubscribe(sub);
        evbus_queue_free(queue);
    }
    bus_end(requester);
    bus_end(responder);
    server_free(server);
}
END_TEST

static int take_and_ack(int *most)
{
    evbus_event *batch[BATCH];
    int count = evbus_queue_next_many(queue, SOON, batch, NULL, BATCH);
    ck_assert_int_gt(count, 0);
    for (int i = 0; i < count; i++)
        must_ack(batch[i]);
    *most = count > *most ? count : *most;
    return count;
}

/* Publishes and handles two batches of events. Returns the largest number that one call took. */
static int largest_take(void)
{
    int most = 0;
    for (int i = 0; i < 2 * BATCH; i++)
        bus_publish(responder, "price.get", "1");
    for (int left = 2 * BATCH; left > 0;)
        left -= take_and_ack(&most);
    return most;
}

/* With index 0, the consumer is fast. Otherwise a minute passes. */
START_TEST(batches_resume)
{
    requester = responder = bus_with(NULL);
    queue = evbus_queue_open(responder, NULL);
    evbus_sub *sub = evbus_queue_subscribe(queue, "price.get", "ack=explicit batch=64", 0);
    evbus_event *request = evbus_event_new("price.get");
    must(evbus_request_async(requester, request, "timeout=1h", on_reply, NULL) == 0);
    evbus_event_unref(request);
    request = must_take(queue);
    ck_assert(clock_advance(2 * 3600000, NULL));
    must(evbus_event_return(request) == 0);
    evbus_event_unref(request);

    int most = 0;
    for (int i = 0; i < 3; i++)
        bus_publish(responder, "price.get", "1");
    ck_assert_int_eq(take_and_ack(&most), 1);
    if (_i == 0) {
        EXPECT_SOON(largest_take() > 1);
    } else {
        ck_assert(clock_advance(60000, NULL));
        ck_assert_int_eq(take_and_ack(&most), 2);
    }
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(responder);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("request_overload");
    suite_add_loop(suite, NULL, keeps_answering, 120, sizeof kinds / sizeof *kinds);
    suite_add_loop(suite, NULL, batches_resume, 120, 2);
    return suite_run(suite, argc, argv);
}
