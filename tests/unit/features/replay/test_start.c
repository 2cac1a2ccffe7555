/* test_start.c - where in the history a subscription starts. */
#include "features/replay/start.h"
#include "harness/suite.h"

enum { CREATED_MS = 5000, OFFSET_MS = 1000000 };

static struct evb_stream stream;
static struct evb_recovery recovery = {.stream = &stream};

static void expect_start(struct evb_moment from, uint64_t ms, uint64_t n)
{
    struct evb_position at = evb_start_position(&from, CREATED_MS, &recovery);
    ck_assert_uint_eq(at.ms, ms);
    ck_assert_uint_eq(at.n, n);
}

START_TEST(each_kind_of_start_has_its_position)
{
    stream.facts = (struct evb_stream_facts){
        .last = {OFFSET_MS, 7}, .server_ms = OFFSET_MS + 4000, .asked_ms = 4000};
    recovery.clock.samples[recovery.clock.count++] =
        (struct evb_clock_sample){stream.facts.last, OFFSET_MS + 4001, 4000, 4000, OFFSET_MS};
    expect_start((struct evb_moment){EVB_MOMENT_NOW, 0, 0}, OFFSET_MS + CREATED_MS, 0);
    expect_start((struct evb_moment){EVB_MOMENT_AGE, 3000, 0}, OFFSET_MS + CREATED_MS - 3000, 0);
    expect_start((struct evb_moment){EVB_MOMENT_AGE, 2 * OFFSET_MS, 0}, 0, 0);
    expect_start((struct evb_moment){EVB_MOMENT_POSITION, 12, 3}, 12, 3);
    ck_assert_uint_eq(evb_start_of_history("17.2500").ms, 17002);
}
END_TEST

START_TEST(barrier_in_the_same_millisecond_does_not_pass_later_events)
{
    enum { SERVER_MS = OFFSET_MS + CREATED_MS + 1 };
    struct evb_position before = {SERVER_MS, 7}, after = {SERVER_MS, 8};
    stream.facts = (struct evb_stream_facts){.last = after, .server_ms = SERVER_MS};
    recovery.clock.samples[0] =
        (struct evb_clock_sample){before, SERVER_MS, CREATED_MS, CREATED_MS, OFFSET_MS};
    recovery.clock.samples[1] =
        (struct evb_clock_sample){after, SERVER_MS, CREATED_MS, CREATED_MS, OFFSET_MS};
    recovery.clock.count = 2;
    expect_start((struct evb_moment){EVB_MOMENT_NOW, 0, 0}, SERVER_MS, 7);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("start");
    TCase *tests = tcase_create("start");
    tcase_add_test(tests, each_kind_of_start_has_its_position);
    tcase_add_test(tests, barrier_in_the_same_millisecond_does_not_pass_later_events);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
