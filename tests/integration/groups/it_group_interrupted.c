/* it_group_interrupted.c - jobs that are running when their subscription or bus ends. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <string.h>

#define WAIT   suite_patience(SOON)
#define COUNTS "evbus:retry:returns:{0}:crew:evbus:events:%s"
#define DUE    "evbus:retry:{0}:crew:evbus:events:%s"

enum { FREE_RETURNS = 2, RETURNS_WITHOUT_ATTEMPT = 20 };
enum { GIVE_UP_MS = 200 }; /* a timeout of closing that is meant to expire */
enum ending { FREES_QUEUE, UNSUBSCRIBES, CLOSES, NOTES_CRASH };

static const struct kind {
    const char *pattern, *options;
    enum ending ending;
} kinds[] = {
    {"job.x", "ack=explicit", FREES_QUEUE},  {"job.*", "ack=explicit", FREES_QUEUE},
    {"job.x", "ack=explicit", UNSUBSCRIBES}, {"job.x", "ack=call", CLOSES},
    {"job.x", "ack=explicit", NOTES_CRASH},
};

struct worker {
    evbus *bus;
    evbus_queue *queue;
    evbus_sub *sub;
};

static struct server *server;
static const struct kind *kind;
static const char *delay;

static void begin(const struct kind *of, const char *first_delay, int jobs)
{
    kind = of;
    delay = first_delay;
    server = server_start(NULL);
    evbus *publisher = server_bus(server, NULL);
    for (int i = 0; i < jobs; i++)
        bus_publish(publisher, "job.x", i == 0 ? "1" : "2");
    must(evbus_flush(publisher, WAIT) == 0);
    bus_end(publisher);
}

/* A job that used an attempt would be a dead letter. */
static struct worker start(void)
{
    char options[100];
    snprintf(options, sizeof options, "group=crew retries=0 from=all %s", kind->options);
    evbus *bus = server_bus(server, "group.reclaim", "1h", "group.retry.delay", delay, NULL);
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    evbus_sub *sub = must_confirm(evbus_queue_subscribe(queue, kind->pattern, options, 0));
    return (struct worker){bus, queue, sub};
}

static void stop(struct worker worker)
{
    evbus_close(worker.bus, kind->ending == CLOSES ? GIVE_UP_MS : WAIT);
    EXPECT_SOON(evbus_close(worker.bus, 0) == 0);
    evbus_unsubscribe(worker.sub);
    evbus_queue_free(worker.queue);
    bus_end(worker.bus);
}

static evbus_event *take(struct worker worker, const char *data)
{
    evbus_event *job = must_take(worker.queue);
    ck_assert_str_eq(evbus_event_data(job, NULL), data);
    ck_assert_int_eq(evbus_event_attempt(job), 1);
    return job;
}

static void interrupt_first_job(int times)
{
    for (int i = 0; i < times; i++) {
        struct worker worker = start();
        evbus_event *job = take(worker, "1");
        if (kind->ending == NOTES_CRASH)
            must(evbus_note_crash(worker.bus) == 0);
        if (kind->ending == UNSUBSCRIBES) {
            evbus_unsubscribe(worker.sub);
            worker.sub = NULL;
            must(evbus_event_return(job) == 0);
        } else if (kind->ending != CLOSES) {
            evbus_queue_free(worker.queue);
            worker.queue = NULL;
        }
        stop(worker);
        evbus_event_unref(job);
    }
}

START_TEST(third_return_waits_and_lets_other_jobs_run)
{
    begin(&kinds[_i], "1h", 2);
    interrupt_first_job(FREE_RETURNS);
    ck_assert_int_eq(server_command(server, "ZCARD " DUE, kind->pattern), 0);
    interrupt_first_job(1);
    ck_assert_int_eq(server_command(server, "ZCARD " DUE, kind->pattern), 1);
    ck_assert_int_gt(server_command(server, "PTTL " COUNTS, kind->pattern), 0);

    struct worker worker = start();
    must_ack(take(worker, "2")); /* it was prefetched each time, which does not count */
    stop(worker);
    server_free(server);
}
END_TEST

START_TEST(only_returns_after_the_twentieth_use_attempts)
{
    begin(kinds, "0", 1);
    interrupt_first_job(RETURNS_WITHOUT_ATTEMPT + 1);
    struct worker worker = start();
    expect_stat(worker.bus, "group_dead", 1, SOON);
    stop(worker);
    server_free(server);
}
END_TEST

START_TEST(return_by_a_live_subscription_does_not_count)
{
    begin(kinds, "1h", 1);
    struct worker worker = start();
    for (int i = 0; i < 2 * FREE_RETURNS; i++) {
        evbus_event *job = take(worker, "1");
        must(evbus_event_return(job) == 0);
        evbus_event_unref(job);
    }
    must_ack(take(worker, "1"));
    stop(worker);
    ck_assert_int_eq(server_command(server, "EXISTS " COUNTS, kind->pattern), 0);
    server_free(server);
}
END_TEST

START_TEST(returns_count_on_a_full_redis)
{
    begin(kinds, "1h", 1);
    struct worker worker = start();
    evbus_event *job = take(worker, "1");
    server_command(server, "CONFIG SET maxmemory 1");
    evbus_queue_free(worker.queue);
    worker.queue = NULL;
    stop(worker);
    evbus_event_unref(job);
    ck_assert_int_eq(server_command(server, "EXISTS " COUNTS, kind->pattern), 1);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("group_interrupted");
    suite_add_loop(suite, "delay", third_return_waits_and_lets_other_jobs_run, 120,
                   sizeof kinds / sizeof *kinds);
    suite_add(suite, "attempts", only_returns_after_the_twentieth_use_attempts, 120);
    suite_add(suite, "live", return_by_a_live_subscription_does_not_count, 120);
    suite_add(suite, "full", returns_count_on_a_full_redis, 120);
    return suite_run(suite, argc, argv);
}
