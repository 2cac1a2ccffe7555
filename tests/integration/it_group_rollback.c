/* it_group_rollback.c - after a failover, a job's entry id can belong to another job, because each
 * master numbers its own entries. The result of the first job must not remove the second. */
#include "harness/bus.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>

enum { SOON = 20000 };

#define STREAM "evbus:group:{0}:g:evbus:events:job"

static struct server *server;
static evbus *bus;
static evbus_queue *queue;
static evbus_sub *sub;

static void store_only(const char *id)
{
    char envelope[80];
    snprintf(envelope, sizeof envelope, "{\"type\":\"job\",\"id\":\"%s\",\"data\":1}", id);
    ck_assert_int_ge(server_command(server, "DEL " STREAM), 0);
    ck_assert_int_eq(server_command(server, "XGROUP CREATE " STREAM " evbus 0 MKSTREAM"), 0);
    ck_assert_int_eq(server_command(server, "XADD " STREAM " 1000-1 e %s", envelope), 0);
}

static evbus_event *take(const char *id)
{
    evbus_event *event;
    ck_assert_msg(evbus_queue_next(queue, suite_patience(SOON), &event, NULL) == 1,
                  "the job \"%s\" did not arrive", id);
    ck_assert_str_eq(evbus_event_id(event), id);
    return event;
}

static void acknowledge(evbus_event *event)
{
    ck_assert_int_eq(evbus_event_ack(event), 0);
    evbus_event_unref(event);
}

/* Returns the job "old", whose server has just died. Its successor has the job "new" instead, which
 * another member has read if `is_pending`. */
static evbus_event *begin(bool is_pending)
{
    server = server_start(NULL);
    store_only("new");
    if (is_pending)
        server_command(server, "XREADGROUP GROUP evbus other STREAMS " STREAM " >");
    ck_assert_int_eq(server_command(server, "SAVE"), 0);
    store_only("old");
    bus =
        server_bus(server, "group.reclaim", "1h", "group.retry.delay", "1ms", "redis.ping.interval",
                   "200ms", "redis.ping.timeout", "1m", "reconnect.backoff.max", "100ms", NULL);
    queue = evbus_queue_open(bus, NULL);
    sub = evbus_queue_subscribe(queue, "job", "group=g ack=explicit key=none concurrency=2", 0);
    ck_assert_msg(sub != NULL, "%s", evbus_last_error());
    evbus_event *old = take("old");
    server_kill(server);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    return old;
}

static void end(bool is_pending)
{
    expect_connected(bus, SOON);
    if (!is_pending)
        acknowledge(take("new"));
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    ck_assert_int_eq(server_command(server, "XLEN " STREAM), is_pending);
    bus_end(bus);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    server_free(server);
}

START_TEST(acknowledged_during_the_outage)
{
    acknowledge(begin(_i));
    server_run(server);
    end(_i);
}
END_TEST

START_TEST(rejected_during_the_outage)
{
    evbus_event *old = begin(_i);
    ck_assert_int_eq(evbus_event_reject(old, "invalid"), 0);
    evbus_event_unref(old);
    server_run(server);
    end(_i);
}
END_TEST

/* The renewal must not make the member the owner of the other job. */
START_TEST(acknowledged_after_a_renewal)
{
    evbus_event *old = begin(true);
    server_run(server);
    expect_connected(bus, SOON);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), 0);
    acknowledge(old);
    end(true);
}
END_TEST

START_TEST(both_jobs_in_one_member)
{
    evbus_event *old = begin(false);
    server_run(server);
    evbus_event *new = take("new");
    acknowledge(old);
    expect_stat(bus, "group_acks", 1, SOON);
    ck_assert_int_eq(evbus_event_return(new), 0);
    evbus_event_unref(new);
    end(false);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("group rollback");
    TCase *loops = tcase_create("during_the_outage");
    tcase_set_timeout(loops, 60);
    tcase_add_loop_test(loops, acknowledged_during_the_outage, 0, 2);
    tcase_add_loop_test(loops, rejected_during_the_outage, 0, 2);
    suite_add_tcase(suite, loops);
    suite_add(suite, "acknowledged_after_a_renewal", acknowledged_after_a_renewal, 60);
    suite_add(suite, "both_jobs_in_one_member", both_jobs_in_one_member, 60);
    return suite_run(suite, argc, argv);
}
