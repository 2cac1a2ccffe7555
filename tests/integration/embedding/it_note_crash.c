/* it_note_crash.c - what counts as a crash after evbus_note_crash(), and what does not. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <jansson.h>
#include <stdio.h>
#include <string.h>

#define WAIT suite_patience(SOON)

enum { GIVE_UP_MS = 200 }; /* a timeout of closing that is meant to expire */

static const char *const holder_options[] = {
    "durable=totals", "durable=totals ack=explicit", "durable=totals ack=explicit retries=3",
    "leader=totals ack=explicit", "leader=totals ack=explicit retries=3"};
enum { HOLDER_KINDS = 5, FIRST_EXPLICIT = 1 };

struct worker {
    evbus *bus;
    evbus_queue *queue;
    evbus_sub *sub;
};

static struct server *server;
static evbus *admin;

static void begin(void)
{
    server = server_start(NULL);
    admin = server_bus(server, NULL);
    bus_publish(admin, "job", "1");
    must(evbus_flush(admin, WAIT) == 0);
}

static void end(void)
{
    bus_end(admin);
    server_free(server);
}

/* A successor that had to wait for a lease would fail the test. */
static struct worker start(const char *options)
{
    char all[200];
    snprintf(all, sizeof all, "%s from=all", options);
    evbus *bus = server_bus(server, "lease.ttl", "1h", "group.retry.delay", "10m", NULL);
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    return (struct worker){bus, queue, must_confirm(evbus_queue_subscribe(queue, "job", all, 0))};
}

static void note_crash(struct worker worker)
{
    must(evbus_note_crash(worker.bus) == 0);
}

/* Closing gives up the events that the test still has. */
static void stop(struct worker worker)
{
    evbus_close(worker.bus, GIVE_UP_MS);
    EXPECT_SOON(evbus_close(worker.bus, 0) == 0);
    evbus_unsubscribe(worker.sub);
    evbus_queue_free(worker.queue);
    bus_end(worker.bus);
}

enum innocence { NOT_NOTED, STARTS_LATER, RETURNED, FINISHED, NOT_TAKEN, INNOCENCES };

static void run_innocently(struct worker worker, enum innocence innocence)
{
    if (innocence == STARTS_LATER)
        note_crash(worker);
    if (innocence == NOT_TAKEN)
        EXPECT_SOON(evbus_sub_stat(worker.sub, "queued") +
                    evbus_queue_stat(worker.queue, "queued"));
    evbus_event *event = innocence == NOT_TAKEN ? NULL : must_take(worker.queue);
    if (innocence >= RETURNED)
        note_crash(worker);
    if (innocence == RETURNED)
        must(evbus_event_return(event) == 0);
    if (innocence == FINISHED)
        must(evbus_event_ack(event) == 0);
    stop(worker);
    evbus_event_unref(event);
}

/* The listing omits a single crash. */
static long long listed_crashes(void)
{
    char *text = evbus_durables_json(admin, WAIT);
    must(text);
    json_t *rows = json_loads(text, 0, NULL);
    ck_assert_uint_eq(json_array_size(rows), 1);
    long long count = json_integer_value(json_object_get(json_array_get(rows, 0), "crashes"));
    json_decref(rows);
    evbus_string_free(text);
    return count;
}

/* Each holder counts the crash of its predecessor. A binding may have failed the event already. */
START_TEST(holder_counts_a_crash_and_frees_its_name)
{
    begin();
    for (int crashes = 0; crashes <= 3; crashes++) {
        struct worker worker = start(holder_options[_i]);
        evbus_event *event = must_take(worker.queue);
        ck_assert_int_eq(listed_crashes(), crashes < 2 ? 0 : crashes);
        if (crashes == 1 && strstr(holder_options[_i], "retries"))
            must(evbus_event_nack(event, -1) == 0);
        if (crashes < 3)
            note_crash(worker);
        stop(worker);
        evbus_event_unref(event);
    }
    ck_assert_int_eq(listed_crashes(), 0);
    end();
}
END_TEST

START_TEST(innocent_holder_counts_no_crash)
{
    enum innocence innocence = _i / HOLDER_KINDS;
    int kind = _i % HOLDER_KINDS;
    if (kind < FIRST_EXPLICIT && (innocence == RETURNED || innocence == FINISHED))
        kind = FIRST_EXPLICIT; /* other queues take no results */
    begin();
    run_innocently(start(holder_options[kind]), innocence);
    const char *key = strstr(holder_options[kind], "leader") ? "leader" : "durable";
    ck_assert_int_eq(server_command(server, "EXISTS evbus:%s:{0}:totals", key), 1);
    ck_assert_int_eq(server_command(server, "HEXISTS evbus:%s:{0}:totals owner", key), 0);
    end();
}
END_TEST

START_TEST(leader_counts_the_crash_of_a_subscription_that_ended_first)
{
    begin();
    struct worker worker = start("leader=totals ack=explicit");
    evbus_event *event = must_take(worker.queue);
    atomic_int count = 0;
    must_subscribe(worker.bus, "mail", "leader=totals", handle_count, &count);
    note_crash(worker);
    evbus_queue_free(worker.queue);
    worker.queue = NULL;
    must_subscribe(worker.bus, "news", "leader=totals", handle_count, &count); /* a renewal */
    stop(worker);
    evbus_event_unref(event);
    ck_assert_int_eq(server_command(server, "HEXISTS evbus:leader:{0}:totals owner"), 1);
    end();
}
END_TEST

START_TEST(null_bus_is_refused)
{
    ck_assert_int_eq(evbus_note_crash(NULL), EVBUS_EINVAL);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("note_crash");
    suite_add_loop(suite, "holder", holder_counts_a_crash_and_frees_its_name, 120, HOLDER_KINDS);
    suite_add_loop(suite, "innocent_holder", innocent_holder_counts_no_crash, 120,
                   INNOCENCES * HOLDER_KINDS);
    suite_add(suite, "ended_first", leader_counts_the_crash_of_a_subscription_that_ended_first,
              120);
    suite_add(suite, "null", null_bus_is_refused, 120);
    return suite_run(suite, argc, argv);
}
