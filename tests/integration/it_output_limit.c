/* it_output_limit.c - Redis closes connections whose replies exceed client-output-buffer-limit. */
#include "harness/bus.h"
#include "harness/recorder.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <string.h>

enum { SOON = 10000, EVENTS = 40, SIZE = 40000 };

static struct server *server;
static struct recorder seen;
static evbus *bus;

static void begin(void)
{
    server = server_start("client-output-buffer-limit normal 400kb 0 0");
    recorder_init(&seen);
    bus = server_bus(server, "reconnect.backoff", "5ms", "reconnect.backoff.max", "20ms", NULL);
    expect_connected(bus, SOON);
}

static void publish(int from, int to, int size)
{
    evbus *publisher = server_bus(server, NULL);
    expect_connected(publisher, SOON);
    for (int n = from; n <= to; n++) {
        evbus_event *event = event_numbered("t", 0, n, size);
        ck_assert_int_gt(evbus_publish_event(publisher, event, 0), 0);
        evbus_event_unref(event);
    }
    ck_assert_int_eq(evbus_flush(publisher, suite_patience(SOON)), 0);
    bus_end(publisher);
}

static void expect_received(int count)
{
    for (struct wait w = wait_for(SOON); recorder_lost(&seen, 0, count) > 0 && wait_more(&w);)
        continue;
    ck_assert_int_eq(recorder_lost(&seen, 0, count), 0);
}

static void end(void)
{
    bus_end(bus);
    recorder_fini(&seen);
    server_free(server);
}

START_TEST(replay_reads_smaller_pages)
{
    begin();
    publish(1, EVENTS, SIZE);
    bus_subscribe(bus, "t", "from=0-0", recorder_handle, &seen);
    expect_received(EVENTS);
    recorder_expect_perfect(&seen, "the subscriber", 1, (int[]){EVENTS});
    ck_assert_int_gt(evbus_stat(bus, "disconnects"), 0);
    end();
}
END_TEST

/* Publishes while the subscriber's bus cannot reconnect. */
static void miss(int count, int size)
{
    ck_assert_int_eq(server_command(server, "ACL SETUSER sub on >secret ~* &* +@all"), 0);
    bus_end(bus);
    bus = server_bus(server, "redis.username", "sub", "redis.password", "secret",
                     "reconnect.backoff", "5ms", "reconnect.backoff.max", "20ms", NULL);
    evbus_sub *sub = bus_subscribe(bus, "t", NULL, recorder_handle, &seen);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), 0);
    ck_assert_int_eq(server_command(server, "ACL SETUSER sub off"), 0);
    ck_assert_int_gt(server_command(server, "CLIENT KILL USER sub"), 0);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    publish(1, count, size);
    ck_assert_int_eq(server_command(server, "ACL SETUSER sub on"), 0);
    for (struct wait w = wait_for(SOON); evbus_stat(bus, "connects") < 2 && wait_more(&w);)
        evbus_reconnect(bus); /* a refused password pauses the attempts */
}

START_TEST(recovery_reads_smaller_pages)
{
    begin();
    miss(EVENTS, SIZE);
    expect_received(EVENTS);
    recorder_expect_perfect(&seen, "the subscriber", 1, (int[]){EVENTS});
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 0);
    end();
}
END_TEST

START_TEST(event_above_the_limit_is_a_gap)
{
    begin();
    miss(1, 600000);
    expect_stat(bus, "gaps", 1, SOON);
    publish(2, 2, 0);
    for (struct wait w = wait_for(SOON); !recorder_has(&seen, 0, 2) && wait_more(&w);)
        continue;
    ck_assert(recorder_has(&seen, 0, 2));
    end();
}
END_TEST

START_TEST(group_reads_fewer_entries)
{
    begin();
    evbus_sub *sub = bus_subscribe(bus, "t", "group=g retries=0", recorder_handle, &seen);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), 0);
    ck_assert_int_ge(evbus_group_pause(bus, "t", "g", suite_patience(SOON)), 0);
    publish(1, EVENTS, SIZE);
    ck_assert_int_ge(evbus_group_resume(bus, "t", "g", suite_patience(SOON)), 0);
    expect_received(EVENTS);
    end();
}
END_TEST

static atomic_int warnings;

static void count_warnings(int level, const char *line, void *user)
{
    (void)user;
    if (level == EVBUS_LOG_WARNING && strstr(line, "group g") &&
        strstr(line, "raise client-output-buffer-limit"))
        atomic_fetch_add(&warnings, 1);
}

static const struct {
    const char *pattern, *options;
    bool abandoned; /* a member has died with the large jobs in flight */
} groups[] = {{"t", "group=g retries=1", false},
              {"t", "group=g retries=1", true},
              {"glob:t*", "group=g retries=1 key=type", false}};

/* Jobs 1 and 2 are too large, and 3 to 5 wait behind them. */
START_TEST(job_above_the_limit_is_a_dead_letter)
{
    const char *pattern = groups[_i].pattern;
    begin();
    bus_end(bus);
    bus = server_bus(server, "reconnect.backoff", "5ms", "reconnect.backoff.max", "20ms",
                     "group.reclaim", groups[_i].abandoned ? "1s" : "1h", NULL);
    evbus_set_log(bus, EVBUS_LOG_WARNING, count_warnings, NULL);
    evbus_sub *sub = bus_subscribe(bus, pattern, groups[_i].options, recorder_handle, &seen);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), 0);
    ck_assert_int_ge(evbus_group_pause(bus, pattern, "g", suite_patience(SOON)), 0);
    publish(1, 2, 600000);
    if (groups[_i].abandoned)
        server_command(
            server, "EVAL %s 1 evbus:group:{0}:g:evbus:events:t",
            "return #redis.call('XREADGROUP', 'GROUP', 'evbus', 'x', 'STREAMS', KEYS[1], '>')");
    publish(3, 5, 0);
    ck_assert_int_ge(evbus_group_resume(bus, pattern, "g", suite_patience(SOON)), 0);
    expect_stat(bus, "group_dead", 2, SOON);
    expect_stat(bus, "group_acks", 3, SOON);
    ck_assert_int_eq(recorder_received(&seen), 3);
    expect_count(&warnings, 2, SOON);

    ck_assert_int_eq(
        server_command(server, "CONFIG SET client-output-buffer-limit %s", "normal 0 0 0"), 0);
    expect_connected(bus, SOON);
    evbus_list *letters = evbus_history(bus, "dead=yes group=g", suite_patience(SOON));
    ck_assert_int_eq(evbus_list_count(letters), 2);
    for (int i = 0; i < 2; i++) {
        const evbus_event *letter = evbus_list_at(letters, i);
        ck_assert(strstr(evbus_event_attr(letter, "dead.reason"), "client-output-buffer-limit"));
        ck_assert_int_eq(evbus_dead_retry(bus, letter, suite_patience(SOON)), 1);
    }
    evbus_list_free(letters);
    expect_received(5);
    ck_assert_int_eq(evbus_stat(bus, "group_dead"), 2);
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("output limit");
    suite_add(suite, "replay_reads_smaller_pages", replay_reads_smaller_pages, 90);
    suite_add(suite, "recovery_reads_smaller_pages", recovery_reads_smaller_pages, 90);
    suite_add(suite, "event_above_the_limit_is_a_gap", event_above_the_limit_is_a_gap, 90);
    suite_add(suite, "group_reads_fewer_entries", group_reads_fewer_entries, 90);
    TCase *jobs = tcase_create("job_above_the_limit_is_a_dead_letter");
    tcase_set_timeout(jobs, suite_patience(90));
    tcase_add_loop_test(jobs, job_above_the_limit_is_a_dead_letter, 0,
                        sizeof groups / sizeof *groups);
    suite_add_tcase(suite, jobs);
    return suite_run(suite, argc, argv);
}
