/* it_group_rollback.c - after a failover, a job's entry id can belong to another job, because each
 * master numbers its own entries. A result applies to its own job, and to no other. */
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <string.h>

enum { ACK, NACK, REJECT, RETURN, RESULTS };

#define STREAM "evbus:group:{0}:g:evbus:events:job"

static struct server *server;
static evbus *bus;
static evbus_queue *queue;
static evbus_sub *sub;

/* `id` is JSON. */
static void store_only(const char *id)
{
    char envelope[120];
    snprintf(envelope, sizeof envelope, "{\"type\":\"job\",\"id\":\"%s\",\"data\":1}", id);
    ck_assert_int_ge(server_command(server, "DEL " STREAM), 0);
    ck_assert_int_eq(server_command(server, "XGROUP CREATE " STREAM " evbus 0 MKSTREAM"), 0);
    ck_assert_int_eq(server_command(server, "XADD " STREAM " 1000-1 e %s", envelope), 0);
}

static evbus_event *take(const char *id)
{
    evbus_event *event;
    ck_assert_msg(evbus_queue_next(queue, suite_patience(SOON), &event, NULL) == 1,
                  "the job \"%s\" did not arrive", id ? id : "");
    ck_assert(!id || !strcmp(evbus_event_id(event), id));
    return event;
}

static void settle(evbus_event *event, int result)
{
    ck_assert_int_eq(result == ACK      ? evbus_event_ack(event)
                     : result == NACK   ? evbus_event_nack(event, 0)
                     : result == REJECT ? evbus_event_reject(event, "invalid")
                                        : evbus_event_return(event),
                     0);
    evbus_event_unref(event);
}

/* Returns the job `old`, whose server has just died. Its successor has the job `new` instead, which
 * another member has read if `is_pending`. */
static evbus_event *begin(const char *old, const char *new, bool is_pending)
{
    server = server_start(NULL);
    store_only(new);
    if (is_pending)
        server_command(server, "XREADGROUP GROUP evbus other STREAMS " STREAM " >");
    ck_assert_int_eq(server_command(server, "SAVE"), 0);
    store_only(old);
    bus = server_bus(server, "group.reclaim", "1h", "redis.ping.interval", "200ms",
                     "redis.ping.timeout", "1m", "reconnect.backoff.max", "100ms", NULL);
    queue = evbus_queue_open(bus, NULL);
    sub = evbus_queue_subscribe(queue, "job", "group=g ack=explicit key=none concurrency=2", 0);
    must(sub != NULL);
    evbus_event *event = take(NULL);
    server_kill(server);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    return event;
}

static void end(int jobs, int of_other)
{
    expect_connected(bus, SOON);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    ck_assert_int_eq(server_command(server, "XLEN " STREAM), jobs);
    ck_assert_int_eq(server_command(server, "XGROUP DELCONSUMER " STREAM " evbus other"), of_other);
    bus_end(bus);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    server_free(server);
}

START_TEST(unread_job_is_delivered)
{
    settle(begin("old", "new", false), _i);
    server_run(server);
    settle(take("new"), ACK);
    end(0, 0);
}
END_TEST

/* A job is renewed until its dead letter is stored, which makes the entry this member's. */
START_TEST(job_of_another_member_stays)
{
    settle(begin("old", "new", true), _i);
    server_run(server);
    end(1, _i != REJECT);
}
END_TEST

START_TEST(both_jobs_in_one_member)
{
    evbus_event *old = begin("old", "new", false);
    server_run(server);
    evbus_event *new = take("new");
    settle(old, _i);
    settle(new, RETURN);
    new = take("new");
    ck_assert_int_eq(evbus_event_attempt(new), 1);
    settle(new, ACK);
    end(0, 0);
}
END_TEST

static const char *const ids[] = {"same", "\\u0061bc", "a\\/b\\u003cc", "ends with \\u00e9",
                                  "longer-than-a-uuid-0123456789-0123456789-0123456789"};

/* The first acknowledgement settles a job, even if another member has it by then. */
START_TEST(late_result_counts_for_the_same_job)
{
    settle(begin(ids[_i], ids[_i], true), ACK);
    server_run(server);
    end(0, 0);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("group rollback");
    TCase *tests = tcase_create("entry_ids");
    suite_set_timeout(tests, 60);
    tcase_add_loop_test(tests, unread_job_is_delivered, 0, RESULTS);
    tcase_add_loop_test(tests, job_of_another_member_stays, 0, RESULTS);
    tcase_add_loop_test(tests, both_jobs_in_one_member, 0, RESULTS);
    tcase_add_loop_test(tests, late_result_counts_for_the_same_job, 0, sizeof ids / sizeof ids[0]);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
