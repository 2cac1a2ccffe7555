/* it_group_recreated.c - jobs that are resent before a member has recreated their group. */
#include "base/list.h"
#include "fixtures/crash.h"
#include "harness/clock.h"
#include "harness/recorder.h"
#include <stdio.h>

enum { JOBS = 20, MEMBERS_BACK_MS = 3000 };

static const char *const patterns[] = {"job.run", "job.*"};

static struct recorder seen;
static evbus *publisher, *biller;

static void begin(void)
{
    crash_begin();
    recorder_init(&seen);
}

static void end(void)
{
    crash_end();
    recorder_fini(&seen);
}

static void publish_jobs(const char *type, int first, int last)
{
    for (int n = first; n <= last; n++)
        publish_numbered(publisher, type, 0, n);
    flush(publisher);
}

static evbus *start_paused_worker(const char *pattern, const char *group, evbus_event_fn fn,
                                  void *user)
{
    char options[40];
    evbus *bus = open_bus(NULL, NULL);
    snprintf(options, sizeof options, "group=%s from=now", group);
    must_subscribe(bus, pattern, options, fn, user);
    must(evbus_group_pause(bus, pattern, group, suite_patience(SOON)) >= 0);
    ck_assert(clock_await_replies(bus));
    return bus;
}

static void await_heartbeat(evbus *bus)
{
    for (int i = 0; i < 3; i++)
        ck_assert(clock_await_replies(bus));
}

static void reconnect_worker(evbus *worker)
{
    reconnect(worker);
    await_heartbeat(worker);
}

/* ---- a group that the snapshot lacks ---- */

/* The jobs 1 to JOBS precede the group, and the next JOBS are resent. */
static evbus *lose_group(const char *pattern)
{
    publisher = open_bus(NULL, NULL);
    publish_jobs("job.run", 1, JOBS);
    take_snapshot();
    pass_time();
    evbus *worker = start_paused_worker(pattern, "g", recorder_handle, &seen);
    publish_jobs("job.run", JOBS + 1, 2 * JOBS);
    crash();
    reconnect(publisher);
    return worker;
}

/* Returns how many jobs have run, apart from a last one that follows all others. */
static long finish(evbus *worker)
{
    reconnect_worker(worker);
    ck_assert(clock_advance(MEMBERS_BACK_MS, NULL));
    publish_jobs("job.run", 2 * JOBS + 1, 2 * JOBS + 1);
    EXPECT_SOON(recorder_has(&seen, 0, 2 * JOBS + 1));
    end_bus(worker, must_close);
    return recorder_received(&seen) - 1;
}

START_TEST(recreated_group_runs_only_its_resent_jobs)
{
    ck_assert_int_eq(finish(lose_group(patterns[_i])), JOBS);
    ck_assert_int_eq(recorder_lost(&seen, 0, 2 * JOBS), JOBS);
    ck_assert(recorder_has(&seen, 0, JOBS + 1));
}
END_TEST

START_TEST(group_that_was_deleted_meanwhile_stays_empty)
{
    evbus *worker = lose_group(patterns[_i]), *other = open_bus(NULL, NULL);
    must_subscribe(other, patterns[_i], "group=g from=now", recorder_handle, &seen);
    end_bus(other, must_close);
    must(evbus_group_delete(publisher, patterns[_i], "g", suite_patience(SOON)) >= 0);
    ck_assert_int_eq(finish(worker), 0);
}
END_TEST

/* ---- unstored follow-ups ---- */

/* Only the odd jobs publish an unstored event. */
static int bill(evbus_sub *sub, evbus_event *job, void *)
{
    evbus_event *mail = evbus_event_new(event_number(job) % 2 ? "mail.due" : "bill.stored");
    evbus_publish_event(biller, mail, event_number(job) % 2 ? EVBUS_NO_HISTORY : 0);
    evbus_event_unref(mail);
    return recorder_handle(sub, job, &seen);
}

static const struct {
    int groups, early; /* of the follow-up; how many of them return before it is resent */
    const char *key, *value;
    int repeats;
} returns[] = {{1, 0, NULL, NULL, JOBS / 2},
               {2, 1, NULL, NULL, JOBS / 2},
               {1, 0, "publish.dedup", "1h", JOBS / 2},
               {1, 1, NULL, NULL, 0},
               {0, 0, NULL, NULL, 0}};

static bool has_no_bills(void)
{
    return server_command(server, "XLEN evbus:group:{0}:bills:evbus:events:job.run") == 0;
}

START_TEST(job_runs_again_if_its_unstored_follow_up_missed_a_group)
{
    static atomic_int mails[2];
    evbus *mailers[2];
    int groups = returns[_i].groups, early = returns[_i].early;
    for (int i = 0; i < groups; i++)
        mailers[i] = start_paused_worker("mail.due", i ? "b" : "a", handle_count, &mails[i]);
    biller = open_bus(returns[_i].key, returns[_i].value);
    must_subscribe(biller, "job.run", "group=bills", bill, NULL);
    await_heartbeat(biller);
    publisher = open_bus(NULL, NULL);
    publish_jobs("job.run", 1, JOBS);
    EXPECT_SOON(recorder_received(&seen) == JOBS && has_no_bills());

    crash();
    for (int i = 0; i < early; i++)
        reconnect_worker(mailers[i]);
    reconnect_worker(biller);
    for (int i = early; i < groups; i++)
        reconnect_worker(mailers[i]);
    ck_assert(clock_advance(MEMBERS_BACK_MS, NULL));
    reconnect(publisher);
    EXPECT_SOON(has_no_bills());
    ck_assert_int_eq(seen.doubled, returns[_i].repeats);
    for (int i = 0; i < groups; i++)
        expect_count(&mails[i], JOBS / 2, SOON);
}
END_TEST

static atomic_int is_held;

static int bill_after_a_pause(evbus_sub *sub, evbus_event *job, void *)
{
    if (recorder_received(&seen) == 0)
        handle_hold(sub, job, &is_held);
    return bill(sub, job, NULL);
}

START_TEST(so_does_a_job_that_published_it_during_the_outage)
{
    static atomic_int mails;
    evbus *mailer = start_paused_worker("mail.due", "a", handle_count, &mails);
    biller = open_bus(NULL, NULL);
    must_subscribe(biller, "job.run", "group=bills deliver=workers", bill_after_a_pause, NULL);
    publisher = open_bus(NULL, NULL);
    publish_jobs("job.run", 1, 1);
    expect_count(&is_held, 1, SOON);

    crash();
    is_held = 0;
    EXPECT_SOON(recorder_received(&seen) == 1);
    reconnect_worker(biller);
    reconnect_worker(mailer);
    ck_assert(clock_advance(MEMBERS_BACK_MS, NULL));
    reconnect(publisher);
    EXPECT_SOON(has_no_bills());
    ck_assert_int_eq(seen.doubled, 1);
    expect_count(&mails, 1, SOON);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("recreated groups");
    suite_use_fixture(begin, end);
    suite_add_loop(suite, NULL, recreated_group_runs_only_its_resent_jobs, 120, 2);
    suite_add_loop(suite, NULL, group_that_was_deleted_meanwhile_stays_empty, 120, 2);
    suite_add_loop(suite, NULL, job_runs_again_if_its_unstored_follow_up_missed_a_group, 120,
                   EVB_COUNT(returns));
    suite_add(suite, NULL, so_does_a_job_that_published_it_during_the_outage, 120);
    return suite_run(suite, argc, argv);
}
