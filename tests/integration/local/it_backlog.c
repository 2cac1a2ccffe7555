/* it_backlog.c - handlers that slow down or hang: health, the log, and what other processes get. */
#include "base/clock.h"
#include "bus/watchdog.h"
#include "features/claim/claim_event.h"
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { FIRST_WINDOW = 64 }; /* of claims */

static struct server *server;
static evbus *bus, *peer;
static evbus_queue *queue;
static pthread_t consumer;
static atomic_int started, allowed, handled_by_peer;

static void begin(void)
{
    server = server_start(NULL);
    bus =
        server_bus(server, "workers", "2", "redis.ping.interval", "100ms", "lease.ttl", "1h", NULL);
    peer = server_bus(server, NULL);
    log_watch(bus);
    expect_connected(bus, SOON);
    expect_connected(peer, SOON);
}

static void finish_closing(void)
{
    allowed = INT_MAX;
    must(evbus_close(bus, suite_patience(SOON)) == 0);
}

static void end(void)
{
    finish_closing();
    if (queue) {
        pthread_join(consumer, NULL);
        evbus_queue_free(queue);
    }
    bus_end(bus);
    bus_end(peer);
    server_free(server);
}

/* The n-th call returns when `allowed` reaches n. */
static int hang(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    until_count(&allowed, ++started, 4 * SOON);
    return 0;
}

static void *consume(void *acknowledges)
{
    for (evbus_event *event; evbus_queue_next(queue, -1, &event, NULL) == 1;) {
        if (strcmp(evbus_event_type(event), "job") == 0)
            hang(NULL, event, NULL);
        if (acknowledges)
            evbus_event_ack(event);
        evbus_event_unref(event);
    }
    return NULL;
}

struct kind {
    const char *options;
    bool pulls;
};

static evbus_sub *subscribe(const struct kind *kind)
{
    if (!kind->pulls)
        return must_confirm(bus_subscribe(bus, "job", kind->options, hang, NULL));
    queue = evbus_queue_open(bus, NULL);
    ck_assert_int_eq(pthread_create(&consumer, NULL, consume, strstr(kind->options, "ack=")), 0);
    return must_confirm(evbus_queue_subscribe(queue, "job", kind->options, 0));
}

static void end_with(evbus_sub *sub)
{
    end();
    if (queue)
        evbus_unsubscribe(sub);
}

static void publish(const char *type, int count)
{
    for (int i = 0; i < count; i++) {
        char number[16];
        snprintf(number, sizeof number, "%d", i);
        bus_publish(peer, type, number);
    }
    ck_assert_int_eq(evbus_flush(peer, suite_patience(SOON)), 0);
}

/* ---- health ---- */

/* Fifteen minutes pass for the watchdog alone. */
static void age(evbus_sub *sub)
{
    pthread_mutex_lock(&sub->lock);
    if (sub->watch && sub->watch->since_ms)
        sub->watch->since_ms -= EVB_WORKERS_HUNG_MS + 1;
    pthread_mutex_unlock(&sub->lock);
}

static bool is_stalled(void *user)
{
    evbus_sub *sub = user;
    if (!sub->extra->timeout_ms)
        age(sub);
    char *report = evbus_health_json(bus);
    bool found = strstr(report, "\"degraded\"") && strstr(report, "job has finished none");
    evbus_string_free(report);
    return found;
}

static const struct kind stalling[] = {
    {"group=g timeout=50ms", false},
    {"group=g timeout=50ms", true},
    {"group=g timeout=50ms ack=call", true},
    {"group=g timeout=50ms ack=explicit", true},
    {"group=g deliver=workers", false},
    {"", false},
    {"", true},
    {"deliver=workers", false},
    {"durable=d", true},
    {"leader=l ack=explicit", true},
    {"claim=c deliver=workers", false},
};

START_TEST(stalled_subscription_degrades_health)
{
    begin();
    evbus_sub *sub = subscribe(&stalling[_i]);
    for (int i = 0; i < 3; i++)
        ck_assert(!is_stalled(sub));
    publish("job", 5);
    expect_count(&started, 1, SOON);
    if (sub->extra->timeout_ms && sub->queue) { /* the other jobs return to the group */
        expect_stat(bus, "failed", 1, SOON);
        EXPECT_SOON(evbus_queue_stat(queue, "queued") <= 0);
    }
    ck_assert(until(is_stalled, sub, SOON));
    EXPECT_SOON(log_warnings("has finished none") >= 1);
    ck_assert_int_eq(evbus_ready(bus), 1);
    allowed = INT_MAX;
    expect_stat(bus, "healthy", 1, SOON);
    end_with(sub);
}
END_TEST

START_TEST(one_finished_event_restores_health)
{
    begin();
    evbus_sub *sub = subscribe(&(struct kind){"deliver=workers", false});
    publish("job", 5);
    ck_assert(until(is_stalled, sub, SOON));
    allowed = 1;
    expect_count(&started, 2, SOON);
    ck_assert_int_eq(evbus_stat(bus, "healthy"), 1);
    end();
}
END_TEST

static int postpone_when_allowed(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    until_count(&allowed, ++started, 4 * SOON);
    return evbus_event_postpone(event, 3600000);
}

START_TEST(postponed_job_is_progress)
{
    begin();
    evbus_sub *sub =
        must_subscribe(bus, "job", "group=g deliver=workers", postpone_when_allowed, NULL);
    publish("job", 5);
    ck_assert(until(is_stalled, sub, SOON));
    allowed = 1;
    expect_count(&started, 2, SOON);
    ck_assert_int_eq(evbus_stat(bus, "healthy"), 1);
    end();
}
END_TEST

static int overrun(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)event, (void)user;
    for (int n = ++started; evbus_sub_stat(sub, "failed") < n && allowed < n;)
        nap_us(1000);
    return 0;
}

static bool has_stalled_for_several_timeouts(void *user)
{
    evbus_sub *sub = user;
    if (!is_stalled(sub))
        return false;
    pthread_mutex_lock(&sub->lock);
    int64_t since_ms = sub->watch->since_ms;
    pthread_mutex_unlock(&sub->lock);
    return since_ms && evb_clock_mono_ms() - since_ms > 10 * sub->extra->timeout_ms;
}

/* The handler returns as soon as its job has timed out, as a cancelled coroutine does. */
START_TEST(timeouts_are_not_progress)
{
    begin();
    evbus_sub *sub = must_confirm(
        bus_subscribe(bus, "job", "group=g timeout=50ms deliver=workers", overrun, NULL));
    publish("job", 500);
    ck_assert(until(has_stalled_for_several_timeouts, sub, SOON));
    allowed = INT_MAX;
    expect_stat(bus, "healthy", 1, SOON);
    end();
}
END_TEST

static int retry_in_an_hour(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    return evbus_event_fail(event, 3600000, "no database");
}

START_TEST(retry_delay_and_standby_are_not_work)
{
    begin();
    must_confirm(bus_subscribe(peer, "job", "leader=l", handle_count, &handled_by_peer));
    evbus_sub *standby = subscribe(&(struct kind){"leader=l", false});
    evbus_sub *member = must_confirm(bus_subscribe(bus, "job", "group=g", retry_in_an_hour, NULL));
    publish("job", 5);
    expect_stat(bus, "failed", 5, SOON);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0); /* the handler has returned */
    for (int i = 0; i < 3; i++)
        ck_assert(!is_stalled(standby) && !is_stalled(member));
    end();
}
END_TEST

static evbus_event *_Atomic kept[2];

static int keep(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    kept[started] = evbus_event_ref(event);
    started++;
    return EVBUS_LATER;
}

static void keep_next_job(evbus_queue *from)
{
    int count = started + 1;
    evbus_event *event;
    publish("job", 1);
    if (from) {
        ck_assert_int_eq(evbus_queue_next(from, suite_patience(SOON), &event, NULL), 1);
        kept[started++] = event;
    }
    expect_count(&started, count, SOON);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
}

static bool has_no_work(void *sub)
{
    int stalls = 0;
    for (int i = 0; i < 3; i++)
        stalls += is_stalled(sub);
    return stalls == 0;
}

static const struct kind keeping[] = {
    {"group=g", false},
    {"group=g deliver=workers", false},
    {"group=g ack=call", true},
    {"group=g ack=explicit concurrency=2 key=none", true},
};

START_TEST(unsettled_job_degrades_health)
{
    begin();
    const char *options = keeping[_i].options;
    evbus_queue *from = keeping[_i].pulls ? evbus_queue_open(bus, NULL) : NULL;
    evbus_sub *sub = must_confirm(from ? evbus_queue_subscribe(from, "job", options, 0)
                                       : bus_subscribe(bus, "job", options, keep, NULL));
    keep_next_job(from);
    ck_assert(until(is_stalled, sub, SOON));
    EXPECT_SOON(log_warnings("has finished none") >= 1);
    keep_next_job(from);
    ck_assert(until(is_stalled, sub, SOON));
    ck_assert_int_eq(evbus_event_ack(kept[0]), 0);
    expect_stat(bus, "healthy", 1, SOON);
    ck_assert(until(is_stalled, sub, SOON));
    ck_assert_int_eq(evbus_event_fail(kept[1], 3600000, "no database"), 0);
    evbus_event_unref(kept[0]);
    evbus_event_unref(kept[1]);
    evbus_event *none;
    ck_assert(!from || evbus_queue_next(from, 0, &none, NULL) == 0);
    ck_assert(until(has_no_work, sub, SOON));
    ck_assert(!watch_until(is_stalled, sub, 300));
    if (from) {
        evbus_unsubscribe(sub);
        evbus_queue_free(from);
    }
    end();
}
END_TEST

static const struct kind sole_consumers[] = {
    {"durable=d deliver=workers", false},
    {"durable=d ack=explicit", true},
    {"leader=l deliver=workers", false},
    {"leader=l deliver=workers poll=10ms when=always", false},
    {"leader=l deliver=workers poll=10ms when=always scope=local", false},
};

START_TEST(hanging_call_without_backlog_degrades_health)
{
    begin();
    evbus_sub *sub = subscribe(&sole_consumers[_i]);
    if (!strstr(sole_consumers[_i].options, "poll=")) {
        ck_assert(has_no_work(sub));
        publish("job", 1);
    }
    expect_count(&started, 1, SOON);
    ck_assert_int_eq(evbus_stat(bus, "healthy"), 1);

    ck_assert(until(is_stalled, sub, SOON));
    EXPECT_SOON(log_warnings("has finished none") >= 1);
    ck_assert_int_eq(evbus_ready(bus), 1);

    allowed = INT_MAX;
    expect_stat(bus, "healthy", 1, SOON);
    end_with(sub);
}
END_TEST

static const struct kind unwatched[] = {{"deliver=workers", false},
                                        {"from=all deliver=workers", false},
                                        {"ack=explicit", true},
                                        {"durable=d", true}};

START_TEST(long_call_of_other_subscriptions_is_not_work)
{
    begin();
    evbus_sub *sub = subscribe(&unwatched[_i]);
    publish("job", 1);
    expect_count(&started, 1, SOON);
    ck_assert(has_no_work(sub));
    end_with(sub);
}
END_TEST

static const struct kind impatient[] = {{"stall=20ms deliver=workers full=drop-newest", false},
                                        {"stall=20ms durable=d deliver=workers", false},
                                        {"stall=20ms", true}};

START_TEST(stall_option_shortens_the_limit)
{
    begin();
    evbus_sub *sub = subscribe(&impatient[_i]);
    publish("job", 2);
    EXPECT_SOON(log_warnings("has finished none") >= 1);
    ck_assert_int_eq(evbus_stat(bus, "healthy"), 0);
    end_with(sub);
}
END_TEST

START_TEST(stall_option_allows_long_calls_on_all_workers)
{
    begin();
    evbus_sub *sub =
        subscribe(&(struct kind){"durable=d deliver=workers key=none stall=25m", false});
    publish("job", 3);
    expect_count(&started, 2, SOON);
    EXPECT_SOON(evbus_sub_stat(sub, "queued") == 1);
    ck_assert_int_eq(evbus_stat(bus, "healthy"), 1);

    age(sub);
    atomic_fetch_sub(&bus->workers.progress_ms, EVB_WORKERS_HUNG_MS);
    ck_assert_int_eq(evbus_stat(bus, "healthy"), 1);
    ck_assert(is_stalled(sub));
    end();
}
END_TEST

START_TEST(plain_subscription_warns_when_far_behind)
{
    begin();
    evbus_sub *sub = subscribe(&(struct kind){_i ? "" : "deliver=workers", _i});
    publish("job", 1100);
    EXPECT_SOON(log_warnings("is far behind") >= 1);
    expect_stat(bus, "queued", 1099, SOON);
    ck_assert_int_eq(evbus_stat(bus, "healthy"), 1);
    end_with(sub);
    ck_assert_int_eq(started, 1100);
    ck_assert_int_eq(log_warnings("is far behind"), 1);
}
END_TEST

/* ---- closing ---- */

static atomic_int other_started, other_allowed;

static int keep_bus_open(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    other_started = 1;
    until_count(&other_allowed, 1, 4 * SOON);
    return 0;
}

static void begin_long_close(void)
{
    bus_subscribe(bus, "other", "deliver=workers", keep_bus_open, NULL);
    bus_publish(bus, "other", NULL);
    expect_count(&other_started, 1, SOON);
    ck_assert_int_eq(evbus_close(bus, 0), EVBUS_ETIMEDOUT);
    bus->consumers_until_ms = INT64_MAX;
    bus->closing_since_ms -= 60000;
}

static bool peer_gets_lease(void *options)
{
    evbus_sub *sub = bus_subscribe(peer, "job", options, handle_count, &handled_by_peer);
    bool holds = evbus_sub_wait(sub, suite_patience(SOON)) == 0 &&
                 (!strstr(options, "leader") || evbus_sub_stat(sub, "leading") > 0);
    if (!holds)
        bus_unsubscribe(sub);
    return holds;
}

static const struct kind holders[] = {
    {"leader=l deliver=workers", false},
    {"leader=l ack=explicit", true},
    {"durable=l deliver=workers", false},
    {"durable=l claim=c deliver=workers", false},
    {"durable=l", true},
};

START_TEST(lease_is_released_when_its_own_work_is_done)
{
    char *options = strstr(holders[_i].options, "leader") ? "leader=l" : "durable=l";
    begin();
    evbus_sub *sub = subscribe(&holders[_i]);
    publish("job", 1);
    expect_count(&started, 1, SOON);
    begin_long_close();
    ck_assert(!watch_until(peer_gets_lease, options, 100));
    allowed = 1;
    ck_assert(until(peer_gets_lease, options, SOON));
    publish("job", 3);
    expect_count(&handled_by_peer, 3, SOON);
    other_allowed = 1;
    end_with(sub);
    ck_assert_int_eq(handled_by_peer, 3);
}
END_TEST

/* The lease would last for an hour. */
START_TEST(durable_standby_takes_a_released_lease)
{
    begin();
    subscribe(&(struct kind){"durable=d", false});
    evbus_sub *standby =
        bus_subscribe(peer, "job", "durable=d from=all", handle_count, &handled_by_peer);
    ck_assert_int_eq(evbus_sub_wait(standby, suite_patience(SOON)), EVBUS_EDENIED);
    finish_closing();
    publish("job", 3);
    expect_count(&handled_by_peer, 3, SOON);
    end();
}
END_TEST

START_TEST(leader_of_local_events_keeps_its_lease)
{
    begin();
    subscribe(&(struct kind){"leader=l scope=local", false});
    begin_long_close();
    ck_assert(!watch_until(peer_gets_lease, "leader=l", 200));
    other_allowed = 1;
    end();
}
END_TEST

static evbus_sub *growing;

/* As after fast catching up from a distant server. Runs on the loop. */
static int grow_backlog(evbus_sub *sub, evbus_event *event, void *grown)
{
    evb_sub_resize(growing, 4096);
    return handle_count(sub, event, grown);
}

static atomic_int claims_phase, phase_reads;

static void read_claims_phase(struct evb_job *job)
{
    (void)job;
    claims_phase = evb_claims_of(bus)->phase;
    phase_reads++;
}

/* Only the loop may read the phase. */
static bool close_awaits_calls(void *unused)
{
    static struct evb_job job = {.run = read_claims_phase};
    int reads = phase_reads;
    (void)unused;
    evb_loop_post(&bus->loop, &job);
    expect_count(&phase_reads, reads + 1, SOON);
    return claims_phase == EVB_CLOSE_CALLS;
}

START_TEST(close_leaves_a_grown_backlog_to_the_successor)
{
    enum { EVENTS = 1500, FIRST_SIZE = 1000 };
    static atomic_int grown;
    begin();
    growing = subscribe(&holders[_i ? _i + 1 : 0]);
    EXPECT_SOON(!growing->extra->replaying);
    bus_subscribe(bus, "grow", NULL, grow_backlog, &grown);
    bus_publish(bus, "grow", NULL);
    expect_count(&grown, 1, SOON);
    publish("job", EVENTS);
    expect_count(&started, 1, SOON);
    expect_stat(bus, "queued", EVENTS - 1, SOON);
    int held = _i == 2 ? FIRST_WINDOW : 1;
    begin_long_close();
    ck_assert(until(close_awaits_calls, NULL, SOON));
    other_allowed = 1;
    finish_closing();
    ck_assert_int_eq(started, held + FIRST_SIZE);
    ck_assert(until(peer_gets_lease, _i ? "durable=l" : "leader=l", SOON));
    expect_count(&handled_by_peer, EVENTS - started, SOON);
    end();
    ck_assert_int_eq(started + handled_by_peer, EVENTS);
}
END_TEST

/* ---- claims ---- */

enum { CLAIMS = 300 };

/* Runs on the loop. */
static int set_window(evbus_sub *sub, evbus_event *event, void *claims_user)
{
    struct evb_claim_sub *claims = claims_user;
    (void)sub;
    claims->handling.least = claims->asking.least = atoi(evbus_event_data(event, NULL));
    evb_claim_post(claims);
    return 0;
}

/* As if the handler had been fast, and Redis distant. */
static void fill_large_window(evbus_sub *sub)
{
    bus_subscribe(bus, "window", NULL, set_window, evb_claim_sub_of(sub));
    bus_publish(bus, "window", "4096");
    publish("job", CLAIMS);
    expect_stat(bus, "claims_won", CLAIMS, SOON);
    bus_publish(bus, "window", "64");
}

START_TEST(hung_claimer_releases_its_excess)
{
    begin();
    evbus_sub *sub =
        subscribe(&(struct kind){_i ? "claim=c ack=explicit" : "claim=c deliver=workers", _i});
    fill_large_window(sub);
    bus_subscribe(peer, "job", "claim=c from=all", handle_count, &handled_by_peer);
    expect_count(&handled_by_peer, CLAIMS - FIRST_WINDOW, SOON);
    finish_closing();
    ck_assert_int_eq(started, FIRST_WINDOW);
    ck_assert_int_eq(evbus_stat(bus, "dropped") + evbus_stat(bus, "claims_lapsed"), 0);
    end_with(sub);
    ck_assert_int_eq(handled_by_peer, CLAIMS - FIRST_WINDOW);
}
END_TEST

static int hang_in_order(evbus_sub *sub, evbus_event *event, void *user)
{
    ck_assert_int_eq(atoi(evbus_event_data(event, NULL)), started);
    return hang(sub, event, user);
}

static bool has_released_excess(void *user)
{
    evbus_sub *sub = user;
    pthread_mutex_lock(&sub->lock);
    bool has = sub->lanes->count == FIRST_WINDOW - 1;
    pthread_mutex_unlock(&sub->lock);
    return has;
}

/* Redis answers the releases; the bus is closing; it reconnects. */
START_TEST(sole_claimer_handles_released_events_in_order)
{
    begin();
    evbus_sub *sub =
        must_confirm(bus_subscribe(bus, "job", "claim=c deliver=workers", hang_in_order, NULL));
    fill_large_window(sub);
    if (_i == 1)
        ck_assert_int_eq(evbus_close(bus, 0), EVBUS_ETIMEDOUT);
    ck_assert(until(has_released_excess, sub, SOON));
    if (_i == 2)
        ck_assert_int_eq(evbus_reconnect(bus), 0);
    allowed = INT_MAX;
    expect_count(&started, CLAIMS, SOON);
    ck_assert_int_eq(evbus_stat(bus, "dropped") + evbus_stat(bus, "claims_lapsed"), 0);
    end();
}
END_TEST

static int publish_when_draining(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    EXPECT_SOON(bus->state == EVB_BUS_DRAINING);
    return evbus_publish(bus, "second", NULL) < 0;
}

/* Runs on the loop, so that closing looks for work before the loop has seen the new event. */
static int publish_behind_closing(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    while (!evb_workers_wait_idle(&bus->workers, 0))
        nap_us(10);
    evb_bus_close_again(bus);
    return evbus_publish(bus, "job", NULL) < 0;
}

static int publish_result(evbus_sub *sub, evbus_event *event, void *accepted)
{
    return evbus_publish(bus, "result", NULL) < 0 || handle_count(sub, event, accepted);
}

START_TEST(claim_that_arrives_during_close_can_publish)
{
    static atomic_int accepted;
    begin();
    bus_subscribe(bus, "first", "deliver=workers", publish_when_draining, NULL);
    bus_subscribe(bus, "second", NULL, publish_behind_closing, NULL);
    must_confirm(bus_subscribe(bus, "job", "claim=c", publish_result, &accepted));
    bus_publish(bus, "first", NULL);
    end();
    ck_assert_int_eq(accepted, 1);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("backlog");
    TCase *tests = tcase_create("backlog");
    suite_set_timeout(tests, 120);
    tcase_add_loop_test(tests, stalled_subscription_degrades_health, 0,
                        sizeof stalling / sizeof *stalling);
    tcase_add_test(tests, postponed_job_is_progress);
    tcase_add_test(tests, one_finished_event_restores_health);
    tcase_add_test(tests, timeouts_are_not_progress);
    tcase_add_test(tests, retry_delay_and_standby_are_not_work);
    tcase_add_loop_test(tests, hanging_call_without_backlog_degrades_health, 0,
                        sizeof sole_consumers / sizeof *sole_consumers);
    tcase_add_loop_test(tests, long_call_of_other_subscriptions_is_not_work, 0,
                        sizeof unwatched / sizeof *unwatched);
    tcase_add_loop_test(tests, stall_option_shortens_the_limit, 0,
                        sizeof impatient / sizeof *impatient);
    tcase_add_test(tests, stall_option_allows_long_calls_on_all_workers);
    tcase_add_loop_test(tests, plain_subscription_warns_when_far_behind, 0, 2);
    tcase_add_loop_test(tests, lease_is_released_when_its_own_work_is_done, 0,
                        sizeof holders / sizeof *holders);
    tcase_add_test(tests, durable_standby_takes_a_released_lease);
    tcase_add_test(tests, leader_of_local_events_keeps_its_lease);
    tcase_add_loop_test(tests, close_leaves_a_grown_backlog_to_the_successor, 0, 3);
    tcase_add_loop_test(tests, hung_claimer_releases_its_excess, 0, 2);
    tcase_add_loop_test(tests, sole_claimer_handles_released_events_in_order, 0, 3);
    suite_add_tcase(suite, tests);
    suite_add_loop(suite, "unsettled", unsettled_job_degrades_health, 120,
                   sizeof keeping / sizeof *keeping);
    suite_add(suite, "claim_during_close", claim_that_arrives_during_close_can_publish, 60);
    return suite_run(suite, argc, argv);
}
