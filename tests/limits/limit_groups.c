/* limit_groups.c - how long failed and waiting jobs last, on memory:// and in simulated time. */
#include "base/clock.h"
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include "limits/scenario.h"
#include <evbus_test.h>
#include <string.h>

#define URL "memory://limits"

enum { RETRIES = 5, GROUP_TTL = 7 * DAY };

static atomic_int attempts;
static atomic_bool is_repaired;

static void advance(int ms)
{
    must(evbus_memory_advance(ms) == 0);
}

static int fail_until_repaired(evbus_sub *sub, evbus_event *job, void *tally)
{
    attempts++;
    return is_repaired ? tally_handle(sub, job, tally) : -1;
}

static int keep_job(evbus_sub *sub, evbus_event *job, void *user)
{
    evbus_event **kept = user;
    (void)sub;
    *kept = evbus_event_ref(job);
    return EVBUS_LATER;
}

START_TEST(job_fails)
{
    struct tally tally = {.handler_us = HANDLER_US};
    evbus *bus = open_bus(URL, NULL);
    struct source source = {.bus = bus, .type = "job", .bytes = SMALL};
    must_subscribe(bus, "job", "group=g", fail_until_repaired, &tally);

    source_publish(&source, 1);
    advance(0);
    ck_assert_int_eq(attempts, 1);
    advance(2 * SECOND);
    ck_assert_int_eq(attempts, 2);
    advance(MINUTE);
    ck_assert_int_eq(attempts, 1 + RETRIES);

    for (int week = 0; week < 4; week++)
        advance(7 * DAY);
    evbus_list *letters = evbus_history(bus, "type=job dead=yes", SOON);
    must(letters);
    ck_assert_int_eq(evbus_list_count(letters), 1);
    is_repaired = true;
    must(evbus_dead_retry(bus, evbus_list_at(letters, 0), SOON) == 1);
    tally_expect(&tally, 1);
    evbus_list_free(letters);
    bus_end(bus);
}
END_TEST

/* For Redis, a worker whose link stays cut has crashed. The outage ends two seconds later each time,
 * because the survivor searches for such workers periodically. */
START_TEST(worker_crashes_before_an_outage)
{
    struct tally tally = {.handler_us = HANDLER_US};
    evbus_event *job = NULL;
    evbus_test *redis = evbus_test_start();
    ck_assert_ptr_nonnull(redis);
    struct link link = {.act.path = evbus_test_url(redis) + strlen("unix://")};
    link_start(&link);
    evbus *victim = open_bus(link.url, "reconnect.max.retries=1");
    evbus *survivor = open_bus(evbus_test_url(redis), NULL);
    must_subscribe(victim, "job", "group=g", keep_job, &job);
    source_publish_flushed(&(struct source){survivor, "job", .bytes = SMALL}, 1);
    expect_stat(victim, "group_deliveries", 1, SOON);
    must_subscribe(survivor, "job", "group=g", tally_handle, &tally);

    link_cut(&link);
    must(evbus_test_advance(redis, 10 * SECOND) == 0);
    evbus_test_set(redis, EVBUS_TEST_AWAY);
    must(evbus_test_advance(redis, (10 + 2 * _i) * SECOND) == 0);
    evbus_test_set(redis, EVBUS_TEST_SERVES);
    int64_t deadline_ms = evb_clock_mono_ms() + TAKEOVER;
    while (!tally.handled) {
        ck_assert_int_lt(evb_clock_mono_ms(), deadline_ms);
        must(evbus_test_advance(redis, SECOND) == 0);
    }

    evbus_event_unref(job);
    evbus_close(victim, 0);
    bus_end(victim);
    bus_end(survivor);
    middle_free(link.middle);
    evbus_test_stop(redis);
}
END_TEST

START_TEST(all_workers_are_stopped)
{
    enum { ROUNDS = 100, JOBS_A_ROUND = 20 };
    struct tally tally = {.handler_us = HANDLER_US};
    struct source source = {.bus = open_bus(URL, NULL), .type = "job", .bytes = SMALL};
    evbus *worker = open_bus(URL, NULL);
    must_subscribe(worker, "job", "group=g", tally_handle, &tally);
    must_close(worker);

    for (int round = 0; round < ROUNDS; round++) {
        source_publish(&source, JOBS_A_ROUND);
        advance(NEAR(GROUP_TTL) / ROUNDS);
    }

    worker = open_bus(URL, NULL);
    must_subscribe(worker, "job", "group=g", tally_handle, &tally);
    tally_expect(&tally, source.count);
    bus_end(worker);
    bus_end(source.bus);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("limits of groups");
    suite_add(suite, NULL, job_fails, CASE_SECONDS);
    suite_add_loop(suite, NULL, worker_crashes_before_an_outage, CASE_SECONDS, 15);
    suite_add(suite, NULL, all_workers_are_stopped, CASE_SECONDS);
    return suite_run(suite, argc, argv);
}
