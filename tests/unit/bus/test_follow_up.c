/* test_follow_up.c - recognizing follow-ups by their correlation id. */
#include "bus/follow_up.h"
#include "harness/suite.h"

static bool is_follow_up(struct evb_jobs *jobs, const char *correlation)
{
    evbus_event *event = evbus_event_new("step.two");
    if (correlation)
        ck_assert_int_eq(evbus_event_set_correlation(event, correlation), 0);
    bool result = evb_is_follow_up(NULL, jobs, event);
    evbus_event_unref(event);
    return result;
}

START_TEST(a_correlation_id_counts_until_its_last_job_is_removed)
{
    struct evb_jobs jobs = {0};
    struct evb_job_mark first = {0}, second = {0};
    evbus_event *job = evbus_event_new("step.one");
    ck_assert_int_eq(evbus_event_set_id(job, "order-7"), 0);
    evb_jobs_init(&jobs);
    evb_jobs_remove(&jobs, &first);
    evb_jobs_add(&jobs, &first, job);
    evb_jobs_add(&jobs, &second, job);
    ck_assert(!is_follow_up(&jobs, NULL));
    ck_assert(!is_follow_up(&jobs, "order-8"));
    evb_jobs_remove(&jobs, &first);
    evb_jobs_remove(&jobs, &first);
    ck_assert(is_follow_up(&jobs, "order-7"));
    evb_jobs_remove(&jobs, &second);
    ck_assert(!is_follow_up(&jobs, "order-7"));
    evb_jobs_fini(&jobs);
    evbus_event_unref(job);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("follow_up");
    suite_add(suite, "correlation", a_correlation_id_counts_until_its_last_job_is_removed, 30);
    return suite_run(suite, argc, argv);
}
