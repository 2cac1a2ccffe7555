/* it_output_limit.c - Redis closes connections whose replies exceed client-output-buffer-limit. */
#include "harness/bus.h"
#include "harness/middle.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <string.h>

enum { EVENTS = 40, SIZE = 40000 };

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
    ck_assert_int_le(evbus_stat(bus, "disconnects"), 4); /* not one for every few events */
    end();
}
END_TEST

static void disconnect_subscriber(void)
{
    ck_assert_int_eq(server_command(server, "ACL SETUSER sub on >secret ~* &* +@all"), 0);
    bus_end(bus);
    bus = server_bus(server, "redis.username", "sub", "redis.password", "secret",
                     "reconnect.backoff", "5ms", "reconnect.backoff.max", "20ms", NULL);
    must_subscribe(bus, "t", NULL, recorder_handle, &seen);
    ck_assert_int_eq(server_command(server, "ACL SETUSER sub off"), 0);
    ck_assert_int_gt(server_command(server, "CLIENT KILL USER sub"), 0);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
}

static void reconnect_subscriber(void)
{
    ck_assert_int_eq(server_command(server, "ACL SETUSER sub on"), 0);
    for (struct wait w = wait_for(SOON); evbus_stat(bus, "connects") < 2 && wait_more(&w);)
        evbus_reconnect(bus); /* a refused password pauses the attempts */
}

START_TEST(recovery_reads_smaller_pages)
{
    begin();
    disconnect_subscriber();
    publish(1, EVENTS, SIZE);
    reconnect_subscriber();
    expect_received(EVENTS);
    recorder_expect_perfect(&seen, "the subscriber", 1, (int[]){EVENTS});
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 0);
    end();
}
END_TEST

static atomic_int warnings;

/* `user` is another text that the line must contain. */
static void count_warnings(int level, const char *line, void *user)
{
    if (level == EVBUS_LOG_WARNING && strstr(line, user) &&
        strstr(line, "raise client-output-buffer-limit"))
        atomic_fetch_add(&warnings, 1);
}

/* Events 1 and 2 are too large, 3 is large but readable, and the others are small. */
static void publish_backlog(void)
{
    publish(1, 2, 600000);
    publish(3, 3, 200000);
    publish(4, EVENTS, 0);
}

static void expect_rest_of_backlog(void)
{
    for (struct wait w = wait_for(SOON); !recorder_has(&seen, 0, EVENTS) && wait_more(&w);)
        continue;
    ck_assert_int_eq(recorder_lost(&seen, 0, EVENTS), 2);
    ck_assert_int_eq(recorder_received(&seen), EVENTS - 2);
    expect_stat(bus, "gaps", 2, SOON);
    ck_assert_int_gt(atomic_load(&warnings), 0);
}

START_TEST(recovery_skips_only_events_above_the_limit)
{
    begin();
    disconnect_subscriber();
    evbus_set_log(bus, EVBUS_LOG_WARNING, count_warnings, "");
    publish_backlog();
    reconnect_subscriber();
    expect_rest_of_backlog();
    end();
}
END_TEST

static const char *const readers[] = {"from=0-0", "durable=d from=0-0", "leader=l from=0-0"};

/* The other subscription shares the connection, and loses its large replies with it. */
START_TEST(replay_skips_only_events_above_the_limit)
{
    struct recorder other;
    recorder_init(&other);
    begin();
    evbus_set_log(bus, EVBUS_LOG_WARNING, count_warnings, "");
    publish_backlog();
    for (int n = 1; n <= 8; n++) {
        evbus_event *event = event_numbered("u", 0, n, 100000);
        ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
        evbus_event_unref(event);
    }
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    bus_subscribe(bus, "t", readers[_i], recorder_handle, &seen);
    bus_subscribe(bus, "u", "from=0-0", recorder_handle, &other);
    for (struct wait w = wait_for(SOON); !recorder_has(&other, 0, 8) && wait_more(&w);)
        continue;
    expect_rest_of_backlog();
    recorder_expect_perfect(&other, "the other subscription", 1, (int[]){8});
    end();
    recorder_fini(&other);
}
END_TEST

/* Every connection breaks within the first event, which is below the limit. */
START_TEST(flapping_link_skips_nothing)
{
    char url[40];
    begin();
    publish(1, 2, 200000);
    const struct middle_act flapping = {.path = server->socket, .cut_at = 100000},
                            steady = {.path = server->socket};
    struct middle *middle = middle_start();
    middle_become(middle, &flapping, NULL);
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", middle_port(middle));
    bus_end(bus);
    bus = bus_with("redis.url", url, "reconnect.backoff", "5ms", "reconnect.backoff.max", "20ms",
                   NULL);
    bus_subscribe(bus, "t", "durable=d from=0-0", recorder_handle, &seen);
    for (struct wait w = wait_for(SOON); evbus_stat(bus, "disconnects") < 12 && wait_more(&w);)
        continue;
    ck_assert_int_ge(evbus_stat(bus, "disconnects"), 12);
    middle_become(middle, &steady, NULL);
    expect_received(2);
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 0);
    end();
    middle_free(middle);
}
END_TEST

START_TEST(history_query_names_the_limit)
{
    begin();
    publish(1, 1, 600000);
    ck_assert_ptr_null(evbus_history(bus, "source=redis", suite_patience(SOON)));
    ck_assert_int_eq(evbus_last_code(), EVBUS_EAWAY);
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "client-output-buffer-limit"));
    end();
}
END_TEST

START_TEST(group_reads_fewer_entries)
{
    begin();
    must_subscribe(bus, "t", "group=g retries=0", recorder_handle, &seen);
    ck_assert_int_ge(evbus_group_pause(bus, "t", "g", suite_patience(SOON)), 0);
    publish(1, EVENTS, SIZE);
    ck_assert_int_ge(evbus_group_resume(bus, "t", "g", suite_patience(SOON)), 0);
    expect_received(EVENTS);
    end();
}
END_TEST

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
    evbus_set_log(bus, EVBUS_LOG_WARNING, count_warnings, "group g");
    must_subscribe(bus, pattern, groups[_i].options, recorder_handle, &seen);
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
    suite_add(suite, "recovery_skips_only_events_above_the_limit",
              recovery_skips_only_events_above_the_limit, 90);
    suite_add_loop(suite, NULL, replay_skips_only_events_above_the_limit, 90,
                   sizeof readers / sizeof *readers);
    suite_add(suite, "flapping_link_skips_nothing", flapping_link_skips_nothing, 90);
    suite_add(suite, "history_query_names_the_limit", history_query_names_the_limit, 90);
    suite_add(suite, "group_reads_fewer_entries", group_reads_fewer_entries, 90);
    suite_add_loop(suite, NULL, job_above_the_limit_is_a_dead_letter, 90,
                   sizeof groups / sizeof *groups);
    return suite_run(suite, argc, argv);
}
