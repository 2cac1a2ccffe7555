/* test_pacing.c - the budgets of history readers on a simulated link. */
#include "redis/history/pacing.h"
#include "harness/suite.h"

enum { READERS_MAX = 40, THIN = 125000 }; /* bytes per second */
enum { LEASE_MS = 10000 };

static int64_t budgets[READERS_MAX];

/* For how long a command waits behind one page of each reader. */
static int64_t delay_ms(int readers, int64_t rate)
{
    int64_t bytes = 0;
    for (int i = 0; i < readers; i++)
        bytes += budgets[i];
    return bytes * 1000 / rate;
}

static void read_pages(int readers, int64_t rate)
{
    int64_t took_us = delay_ms(readers, rate) * 1000;
    for (int i = 0; i < readers; i++)
        budgets[i] = evb_pacing_next_budget(
            budgets[i], &(struct evb_transfer){budgets[i], took_us, 0, took_us, 0}, LEASE_MS);
}

static const struct {
    int readers, first_ms, steady_ms;
} shares[] = {{1, 1100, 260}, {4, 2500, 300}, {READERS_MAX, 5000, 1500}};

START_TEST(readers_share_a_thin_link)
{
    int readers = shares[_i].readers;
    for (int i = 0; i < readers; i++)
        budgets[i] = evb_pacing_first_budget((size_t)i);
    ck_assert_int_le(delay_ms(readers, THIN), shares[_i].first_ms);
    for (int round = 0; round < 10; round++) {
        read_pages(readers, THIN);
        ck_assert_int_le(delay_ms(readers, THIN), shares[_i].steady_ms);
        ck_assert_int_ge(delay_ms(readers, THIN), EVB_PACING_MS * 9 / 10);
    }
}
END_TEST

START_TEST(budget_follows_the_link)
{
    budgets[0] = evb_pacing_first_budget(0);
    read_pages(1, 1000 * THIN);
    ck_assert_int_ge(budgets[0], 1 << 20);
    read_pages(1, THIN);
    ck_assert_int_le(delay_ms(1, THIN), EVB_PACING_MS);
}
END_TEST

/* The connection's shortest round trip is accurate; or the latency has risen since. */
START_TEST(distant_thin_link_is_mostly_busy)
{
    enum { LATENCY_US = 300000 };
    int64_t budget = 4096, transfer_us = 0;
    for (int round = 0; round < 10; round++) {
        transfer_us = budget * 1000000 / THIN;
        ck_assert_int_le(transfer_us, 1500000);
        struct evb_transfer transfer = {.bytes = budget,
                                        .took_us = LATENCY_US + transfer_us,
                                        .receiving_us = transfer_us,
                                        .round_trip_us = _i ? 1000 : LATENCY_US};
        budget = evb_pacing_next_budget(budget, &transfer, LEASE_MS);
    }
    ck_assert_int_ge(transfer_us, 3 * LATENCY_US);
}
END_TEST

/* The link is thin; or a proxy delays each page and then delivers it in one piece. */
START_TEST(short_lease_limits_the_pages)
{
    struct evb_transfer transfer = {.bytes = 900000,
                                    .took_us = 1200000,
                                    .receiving_us = _i ? 0 : 900000,
                                    .round_trip_us = 300000};
    ck_assert_int_ge(evb_pacing_next_budget(900000, &transfer, LEASE_MS), 900000);
    ck_assert_int_eq(evb_pacing_next_budget(900000, &transfer, 1000), 250000);
}
END_TEST

START_TEST(short_page_or_blocked_loop_keeps_the_budget)
{
    const struct evb_transfer transfers[] = {{100, 30000, 0, 30000, 0},
                                             {100000, 5000000, 4900000, 5000000, 0}};
    ck_assert_int_eq(evb_pacing_next_budget(1 << 20, &transfers[_i], LEASE_MS), 1 << 20);
}
END_TEST

START_TEST(requests_are_spread_over_the_round_trip)
{
    struct evb_pipeline pipeline = {0};
    ck_assert_int_eq(evb_pipeline_wait_ms(&pipeline, 1000, 20000), 0);
    evb_pipeline_push(&pipeline, 100, (struct evb_sent){.at_us = 1000});
    ck_assert_int_eq(evb_pipeline_wait_ms(&pipeline, 2000, 20000), 3);
    ck_assert_int_eq(evb_pipeline_wait_ms(&pipeline, 9000, 20000), 0);
    pipeline.took_us = 29000; /* Redis needs 9 ms for a page */
    ck_assert_int_eq(evb_pipeline_wait_ms(&pipeline, 1000, 20000), 9);
    pipeline.took_us = 300000; /* the latency has risen */
    ck_assert_int_eq(evb_pipeline_wait_ms(&pipeline, 1000, 20000), 100);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("pacing");
    TCase *tests = tcase_create("pacing");
    tcase_add_loop_test(tests, readers_share_a_thin_link, 0, sizeof shares / sizeof *shares);
    tcase_add_test(tests, budget_follows_the_link);
    tcase_add_loop_test(tests, distant_thin_link_is_mostly_busy, 0, 2);
    tcase_add_loop_test(tests, short_lease_limits_the_pages, 0, 2);
    tcase_add_loop_test(tests, short_page_or_blocked_loop_keeps_the_budget, 0, 2);
    tcase_add_test(tests, requests_are_spread_over_the_round_trip);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
