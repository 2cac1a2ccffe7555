/* it_dead_order.c - retrying all dead letters of an ordered group that has no member: the cost in
 * Redis, and the order afterwards. */
#include "harness/bus.h"
#include "harness/callbacks.h"
#include "harness/clock.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { KEYS = 150, LETTERS_PER_KEY = 2, COMMANDS_PER_LETTER = 70 };

#define STREAM "evbus:group:{0}:g:evbus:events:order.*"

static struct server *server;
static evbus *bus;
static atomic_int handled, last[KEYS], reordered;

static void begin(void)
{
    server = server_start(NULL);
    bus = server_bus(server, "group.reclaim", "1h", "redis.ping.interval", "1h", NULL);
    handled = reordered = 0;
    for (int key = 0; key < KEYS; key++)
        last[key] = 0;
}

static void end(void)
{
    bus_end(bus);
    server_free(server);
}

static evbus *open_member(evbus_event_fn fn)
{
    evbus *member = server_bus(server, "group.reclaim", "1h", "redis.ping.timeout", "1h", NULL);
    must_subscribe(member, "order.*", "group=g key=attr:key retries=0", fn, NULL);
    return member;
}

static int check_order(evbus_sub *sub, evbus_event *event, void *user)
{
    int key, number;
    (void)sub, (void)user;
    ck_assert(event_numbers(event, &key, &number));
    reordered += atomic_exchange(&last[key], number) != number - 1;
    handled++;
    return 0;
}

static void publish_round(int number, int keys)
{
    for (int key = 0; key < keys; key++) {
        char name[12];
        evbus_event *event = event_numbered("order.paid", key, number, 0);
        snprintf(name, sizeof name, "%d", key);
        ck_assert_int_eq(evbus_event_set_attr(event, "key", name), 0);
        ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
        evbus_event_unref(event);
    }
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
}

/* Returns the letters, newest first. */
static evbus_list *make_letters(int rounds, int keys)
{
    evbus *member = open_member(handle_fail);
    for (int number = 1; number <= rounds; number++)
        publish_round(number, keys);
    struct wait wait = wait_for(SOON);
    while (server_command(server, "XLEN " STREAM) > 0)
        ck_assert(wait_more(&wait));
    ck_assert_int_eq(evbus_close(member, suite_patience(SOON)), 0);
    bus_end(member);
    evbus_list *letters = evbus_history(bus, "dead=yes limit=1000", suite_patience(SOON));
    ck_assert_int_eq(evbus_list_count(letters), rounds * keys);
    return letters;
}

static void retry_all(evbus_list *letters, bool is_oldest_first)
{
    int count = evbus_list_count(letters);
    for (int i = 0; i < count; i++) {
        const evbus_event *letter = evbus_list_at(letters, is_oldest_first ? count - 1 - i : i);
        ck_assert_int_eq(evbus_dead_retry(bus, letter, suite_patience(SOON)), 1);
    }
    evbus_list_free(letters);
}

static long commands_processed(void)
{
    static const char name[] = "total_commands_processed:";
    char *stats = server_text(server, "INFO stats");
    ck_assert_ptr_nonnull(strstr(stats, name));
    long count = strtol(strstr(stats, name) + strlen(name), NULL, 10);
    free(stats);
    return count;
}

static const struct {
    bool has_newer_jobs, is_oldest_first;
} backlogs[] = {{false, true}, {true, true}, {true, false}};

START_TEST(a_retry_takes_few_commands_and_keeps_the_order)
{
    evbus_list *letters = make_letters(LETTERS_PER_KEY, KEYS);
    if (backlogs[_i].has_newer_jobs)
        publish_round(LETTERS_PER_KEY + 1, KEYS);
    long before = commands_processed();
    retry_all(letters, backlogs[_i].is_oldest_first);
    ck_assert_int_le((commands_processed() - before) / (KEYS * LETTERS_PER_KEY),
                     COMMANDS_PER_LETTER);

    int jobs = KEYS * (LETTERS_PER_KEY + backlogs[_i].has_newer_jobs);
    evbus *member = open_member(check_order);
    expect_count(&handled, jobs, SOON);
    ck_assert_int_eq(evbus_close(member, suite_patience(SOON)), 0);
    bus_end(member);
    ck_assert_int_eq(handled, jobs);
    ck_assert_int_eq(reordered, 0);
    ck_assert_int_eq(server_command(server, "XLEN " STREAM), 0);
}
END_TEST

/* Members examine their backlog every few seconds. */
static void let_examine(evbus *member)
{
    for (int i = 0; i < 3; i++)
        ck_assert(clock_advance(10000, NULL) && clock_await_replies(member));
}

/* A member reports a rollback if the newest entry that it knows vanishes before its delivery. */
START_TEST(a_displaced_job_is_not_reported_as_lost)
{
    evbus_list *letters = make_letters(1, 3);
    ck_assert_int_eq(evbus_group_pause(bus, "order.*", "g", suite_patience(SOON)), 1);
    evbus *member = open_member(check_order);
    publish_round(2, 3);
    let_examine(member);
    ck_assert_int_eq(evbus_dead_retry(bus, evbus_list_at(letters, 0), suite_patience(SOON)), 1);
    let_examine(member);
    ck_assert_int_eq(evbus_stat(member, "gaps"), 0);
    evbus_list_free(letters);
    bus_end(member);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("dead_order");
    suite_use_fixture(begin, end);
    suite_add_loop(suite, NULL, a_retry_takes_few_commands_and_keeps_the_order, 120,
                   sizeof backlogs / sizeof backlogs[0]);
    suite_add(suite, NULL, a_displaced_job_is_not_reported_as_lost, 120);
    return suite_run(suite, argc, argv);
}
