/* it_group_control.c - pausing, purging, deleting and limiting groups, and listing, running and
 * removing their jobs, on real servers. */
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/program.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { SOON = 15000 };
#define WAIT suite_patience(SOON)

/* Heartbeats are rare, so members must learn of a pause from the notice. */
#define SETTINGS "redis.ping.interval", "10m", "group.reclaim", "10m", "workers", "1", NULL

static const struct {
    const char *type, *options;
    bool in_cluster;
} kinds[] = {{"job.a", "group=g ack=call", false},
             {"job.*", "group=g ack=call key=attr:k", false},
             {"job.a", "group=g ack=call", true}};

static struct server *server;
static struct cluster cluster;
static evbus *worker, *admin;
static evbus_queue *queue;
static evbus_sub *member;
static const char *type;
static atomic_int gaps;

static evbus *open_bus(void)
{
    evbus *bus =
        server ? server_bus(server, SETTINGS) : bus_with("redis.url", cluster.url, SETTINGS);
    expect_connected(bus, SOON);
    return bus;
}

static void join(int kind)
{
    worker = open_bus();
    bus_subscribe(worker, "evbus.gap", NULL, handle_count, &gaps);
    queue = evbus_queue_open(worker, "size=4");
    member = evbus_queue_subscribe(queue, type, kinds[kind].options, 0);
    must(evbus_sub_wait(member, WAIT) == 0);
}

static void leave(void)
{
    evbus_unsubscribe(member);
    evbus_queue_free(queue);
    ck_assert_int_eq(evbus_close(worker, WAIT), 0);
    bus_end(worker);
    worker = NULL;
}

static void begin(int kind)
{
    type = kinds[kind].type;
    server = kinds[kind].in_cluster ? NULL : server_start(NULL);
    if (!server)
        cluster_start(&cluster, 2, false);
    join(kind);
    admin = open_bus();
}

static void end(void)
{
    if (worker)
        leave();
    bus_end(admin);
    ck_assert_int_eq(atomic_load(&gaps), 0);
    if (server)
        server_free(server);
    else
        cluster_free(&cluster);
}

static evbus_event *job(int number)
{
    char text[16];
    evbus_event *event = evbus_event_new("job.a");
    evbus_event_set_json(event, text, (size_t)snprintf(text, sizeof text, "%d", number));
    snprintf(text, sizeof text, "k%d", number % 3);
    evbus_event_set_attr(event, "k", text);
    return event;
}

/* Returns the result of the flush. */
static int publish(int first, int count)
{
    for (int i = first; i < first + count; i++) {
        evbus_event *event = job(i);
        ck_assert_int_gt(evbus_publish_event(admin, event, 0), 0);
        evbus_event_unref(event);
    }
    return evbus_flush(admin, WAIT);
}

static long finish(evbus_event *event)
{
    long number = strtol(evbus_event_data(event, NULL), NULL, 10);
    ck_assert_int_eq(evbus_event_ack(event), 0);
    evbus_event_unref(event);
    return number;
}

static long long field(const char *name)
{
    char *text = evbus_groups_json(admin, NULL, WAIT);
    must(text != NULL);
    json_t *groups = json_loads(text, 0, NULL);
    json_t *value = json_object_get(json_array_get(groups, 0), name);
    long long number = value ? json_integer_value(value) + json_is_true(value) : -1;
    json_decref(groups);
    evbus_string_free(text);
    return number;
}

static void expect_field(const char *name, long long value)
{
    long long actual;
    for (struct wait w = wait_for(SOON); (actual = field(name)) != value;)
        ck_assert_msg(wait_more(&w), "%s is %lld, not %lld", name, actual, value);
}

static void expect_error(int rc, int code, const char *text)
{
    ck_assert_msg(rc == code && strstr(evbus_last_error(), text), "%d: %s", rc, evbus_last_error());
}

START_TEST(pause_returns_prefetched_jobs_and_survives_a_restart)
{
    evbus_event *event;
    begin(_i);
    ck_assert_int_eq(publish(0, 3), 0);
    expect_field("in_hand", 3);
    evbus_event *running = must_take(queue);
    ck_assert_int_eq(evbus_group_pause(admin, type, "g", WAIT), 1);
    ck_assert_int_eq(evbus_group_pause(admin, type, "g", WAIT), 0);
    ck_assert_int_eq(field("paused"), 1);
    expect_field("in_hand", 1);
    finish(running);
    expect_field("in_hand", 0);
    ck_assert_int_eq(evbus_queue_next(queue, 0, &event, NULL), 0);
    leave();
    join(_i);
    ck_assert_int_eq(publish(3, 3), 0);
    ck_assert_int_eq(evbus_queue_next(queue, 100, &event, NULL), 0);
    ck_assert_int_eq(field("waiting"), 5);
    ck_assert_int_eq(evbus_group_resume(admin, type, "g", WAIT), 1);
    ck_assert_int_eq(field("paused"), 0);
    int seen = 0;
    for (int i = 0; i < 5; i++) {
        event = must_take(queue);
        ck_assert_int_eq(evbus_event_attempt(event), 1);
        seen |= 1 << finish(event);
    }
    ck_assert_int_eq(seen, 0x3e);
    end();
}
END_TEST

/* Jobs 0, 3 and 6 share a key. */
START_TEST(retried_letters_go_ahead_of_waiting_jobs)
{
    begin(1);
    for (int number = 0; number <= 3; number += 3) {
        ck_assert_int_eq(publish(number, 1), 0);
        evbus_event *event = must_take(queue);
        ck_assert_int_eq(evbus_event_reject(event, "bad input"), 0);
        evbus_event_unref(event);
    }
    expect_field("dead", 2);
    leave();
    ck_assert_int_eq(publish(5, 5), 0);
    evbus_list *letters = evbus_history(admin, "dead=yes", WAIT);
    ck_assert_int_eq(evbus_list_count(letters), 2);
    for (int i = 1; i >= 0; i--)
        ck_assert_int_eq(evbus_dead_retry(admin, evbus_list_at(letters, i), WAIT), 1);
    evbus_list_free(letters);
    ck_assert_int_eq(field("waiting"), 7);
    join(1);
    static const long order[] = {5, 7, 0, 8, 3, 6, 9};
    for (size_t i = 0; i < sizeof order / sizeof order[0]; i++) {
        evbus_event *event = must_take(queue);
        ck_assert_int_eq(evbus_event_attempt(event), 1);
        ck_assert_int_eq(finish(event), order[i]);
    }
    end();
}
END_TEST

static int64_t result_of(evbus_queue *answers, int started)
{
    evbus_event *answer;
    ck_assert_int_eq(started, 0);
    ck_assert_int_eq(evbus_queue_next(answers, WAIT, &answer, NULL), 1);
    int64_t result = evbus_answer_result(answer);
    evbus_event_unref(answer);
    return result;
}

START_TEST(operations_answer_through_a_queue)
{
    begin(0);
    leave();
    evbus_queue *answers = evbus_queue_open(admin, NULL);
    ck_assert_int_eq(publish(0, 3), 0);
    ck_assert_int_eq(result_of(answers, evbus_queue_group_pause(answers, type, "g", 1)), 1);
    ck_assert_int_eq(field("paused"), 1);
    ck_assert_int_eq(result_of(answers, evbus_queue_group_resume(answers, type, "g", 1)), 1);
    ck_assert_int_eq(result_of(answers, evbus_queue_group_limit(answers, type, "g", 9, 1)), 1);
    ck_assert_int_eq(result_of(answers, evbus_queue_group_purge(answers, type, "g", 1)), 3);
    ck_assert_int_eq(result_of(answers, evbus_queue_group_delete(answers, type, "g", 1)), 0);
    ck_assert_int_eq(field("waiting"), -1);
    evbus_queue_free(answers);
    end();
}
END_TEST

START_TEST(purge_spares_jobs_in_flight_and_frees_keys)
{
    begin(_i);
    ck_assert_int_eq(publish(0, 2), 0);
    evbus_event *running = must_take(queue), *failed = must_take(queue);
    ck_assert_int_eq(evbus_event_nack(failed, 600000), 0);
    evbus_event_unref(failed);
    ck_assert_int_eq(publish(2, 1500), 0);
    /* Otherwise the figure below could date from before the member's next read. */
    EXPECT_SOON(evbus_queue_stat(queue, "queued") != 0);
    ck_assert_int_eq(evbus_group_pause(admin, type, "g", WAIT), 1);
    expect_field("in_hand", 1);
    ck_assert_int_eq(evbus_group_purge(admin, type, "g", WAIT), 1501);
    ck_assert_int_eq(field("waiting"), 0);
    ck_assert_int_eq(field("in_hand"), 1);
    ck_assert_int_eq(evbus_group_purge(admin, type, "g", WAIT), 0);
    ck_assert_int_eq(evbus_group_resume(admin, type, "g", WAIT), 1); /* it checks for a rollback */
    ck_assert_int_eq(publish(3000, 3), 0);
    finish(running);
    for (int i = 0; i < 3; i++)
        ck_assert_int_ge(finish(must_take(queue)), 3000);
    end();
}
END_TEST

/* Without a pause. Job 0 runs, and its key stays blocked until it ends. */
START_TEST(purge_removes_prefetched_jobs)
{
    begin(_i);
    ck_assert_int_eq(publish(0, 3), 0);
    expect_field("in_hand", 3);
    evbus_event *running = must_take(queue);
    ck_assert_int_eq(evbus_group_purge(admin, type, "g", WAIT), 0);
    expect_field("in_hand", 1);
    ck_assert_int_eq(field("waiting"), 0);
    ck_assert_int_eq(evbus_event_nack(running, 0), 0);
    evbus_event_unref(running);
    ck_assert_int_eq(finish(must_take(queue)), 0);
    ck_assert_int_eq(publish(30, 3), 0);
    for (int i = 0; i < 3; i++)
        ck_assert_int_ge(finish(must_take(queue)), 30);
    end();
}
END_TEST

static atomic_int started, released;

static int occupy_loop(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)event;
    (void)user;
    int number = atomic_fetch_add(&started, 1) + 1;
    for (struct wait w = wait_for(4 * SOON); atomic_load(&released) < number && wait_more(&w);)
        continue;
    usleep(50000); /* after a slow handler, the loop reads its sockets */
    return 0;
}

/* The member cannot read the notice until its handler returns. Replies on its two other
 * connections can come first, and start one more job each. */
START_TEST(a_busy_loop_starts_no_prefetched_jobs_after_a_pause_or_purge)
{
    bool purges = _i == 1;
    begin(0);
    leave();
    ck_assert_int_eq(publish(0, 30), 0);
    atomic_store(&started, 0);
    atomic_store(&released, 0);
    evbus *busy = open_bus();
    bus_subscribe(busy, type, "group=g size=16", occupy_loop, NULL);
    expect_count(&started, 1, SOON);
    while (field("in_hand") < 10)
        expect_count(&started, atomic_fetch_add(&released, 1) + 2, SOON);
    int before = atomic_load(&started);
    ck_assert_int_ge((purges ? evbus_group_purge : evbus_group_pause)(admin, type, "g", WAIT), 0);
    ck_assert_int_ge(field("in_hand"), 1); /* Redis has sent the notice before this reply */
    atomic_store(&released, 30);
    expect_field("in_hand", 0);
    ck_assert_int_le(atomic_load(&started), before + 2);
    ck_assert_int_eq(field("waiting"), purges ? 0 : 30 - atomic_load(&started));
    bus_end(busy);
    end();
}
END_TEST

#define STREAM "evbus:group:{0}:g:evbus:events:%s"

static bool has_purge_mark(void)
{
    char *consumers = server_text(server, "XINFO CONSUMERS " STREAM " evbus", type);
    bool found = strstr(consumers, "(purged ") != NULL;
    free(consumers);
    return found;
}

/* A consumer that reads and is never heard of again is what a crash leaves behind. */
START_TEST(purge_removes_the_jobs_of_a_dead_member)
{
    begin(_i);
    leave();
    ck_assert_int_eq(publish(0, 6), 0);
    free(server_text(server, "XREADGROUP GROUP evbus crashed COUNT 2 STREAMS " STREAM " >", type));
    ck_assert_int_eq(evbus_group_purge(admin, type, "g", WAIT), 4);
    evbus *impatient =
        server_bus(server, "group.reclaim", "100ms", "redis.ping.interval", "100ms", NULL);
    expect_connected(impatient, SOON);
    int removed = 0;
    for (struct wait w = wait_for(SOON); removed <= 0 && wait_more(&w);)
        removed = evbus_group_purge(impatient, type, "g", WAIT);
    ck_assert_int_eq(removed, 2);
    bus_end(impatient);
    join(_i);
    ck_assert_int_eq(publish(30, 3), 0);
    for (int i = 0; i < 3; i++)
        ck_assert_int_ge(finish(must_take(queue)), 30);
    end();
}
END_TEST

/* The member that crashed counts as live for the purge. The successor's grace period is longer
 * than the life of an unused consumer, so the mark of the purge has to outlast that. */
START_TEST(takeover_removes_purged_jobs)
{
    begin(_i);
    leave();
    ck_assert_int_eq(publish(0, 6), 0);
    free(server_text(server, "XREADGROUP GROUP evbus crashed COUNT 2 STREAMS " STREAM " >", type));
    ck_assert_int_eq(evbus_group_purge(admin, type, "g", WAIT), 4);
    ck_assert(has_purge_mark());
    ck_assert_int_eq(publish(30, 3), 0);
    worker = server_bus(server, "group.reclaim", "100ms", "redis.ping.interval", "100ms",
                        "reconnect.backoff.max", "100ms", NULL);
    queue = evbus_queue_open(worker, "size=4");
    member = evbus_queue_subscribe(queue, type, kinds[_i].options, 0);
    for (int seen = 0; seen != 7;) {
        long number = finish(must_take(queue));
        ck_assert_int_ge(number, 30);
        seen |= 1 << (number - 30);
    }
    EXPECT_SOON(!has_purge_mark());
    expect_field("in_hand", 0);
    expect_field("waiting", 0);
    end();
}
END_TEST

/* The purge may not publish its notice. A resume makes the member send a heartbeat. */
START_TEST(heartbeat_reports_a_missed_purge)
{
    begin(_i);
    ck_assert_int_eq(publish(0, 3), 0);
    expect_field("in_hand", 3);
    evbus_event *running = must_take(queue);
    server_command(server, "ACL SETUSER default -publish");
    ck_assert_int_eq(evbus_group_purge(admin, type, "g", WAIT), 0);
    server_command(server, "ACL SETUSER default +publish");
    ck_assert_int_eq(evbus_group_resume(admin, type, "g", WAIT), 0);
    expect_field("in_hand", 1);
    ck_assert_int_eq(field("waiting"), 0);
    finish(running);
    ck_assert_int_eq(publish(30, 3), 0);
    for (int i = 0; i < 3; i++)
        ck_assert_int_ge(finish(must_take(queue)), 30);
    end();
}
END_TEST

START_TEST(delete_refuses_live_members_and_leaves_no_keys)
{
    begin(_i);
    expect_error(evbus_group_delete(admin, type, "g", WAIT), EVBUS_EREMOTE, "has a live member");
    leave();
    ck_assert_int_eq(publish(0, 7), 0);
    ck_assert_int_eq(evbus_group_pause(admin, type, "g", WAIT), 1);
    ck_assert_int_eq(evbus_group_limit(admin, type, "g", 7, WAIT), 1);
    ck_assert_int_eq(evbus_group_delete(admin, type, "g", WAIT), 7);
    int64_t deleted_us = now_wall_us();
    EXPECT_SOON(now_wall_us() > deleted_us + 2000); /* Redis records the millisecond */
    ck_assert_int_eq(publish(7, 8), 0);
    expect_error(evbus_group_delete(admin, type, "g", WAIT), EVBUS_ENOENT, "no group g of job.");
    ck_assert_int_eq(field("waiting"), -1);
    static const char *const patterns[] = {"*group:{0}:*", "*line:*", "*feed:*", "*retry:*"};
    for (size_t i = 0; server && i < 4; i++) {
        char *keys = server_text(server, "KEYS %s", patterns[i]);
        ck_assert_str_eq(keys, "");
        free(keys);
    }
    join(_i);
    ck_assert_int_eq(publish(20, 8), 0);
    ck_assert_int_eq(finish(must_take(queue)), 7);
    end();
}
END_TEST

static void on_report(evbus_event *event, int outcome, int error, int64_t receivers, void *count)
{
    (void)event;
    (void)receivers;
    if (outcome == EVBUS_FAILED && error == EVBUS_EFULL && strstr(evbus_last_error(), "limit of 5"))
        atomic_fetch_add((atomic_int *)count, 1);
}

START_TEST(limit_refuses_events_and_reports_them)
{
    atomic_int refused = 0;
    begin(_i);
    leave();
    ck_assert_int_eq(evbus_group_limit(admin, type, "g", 5, WAIT), 1);
    ck_assert_int_eq(field("limit"), 5);
    expect_error(publish(0, 8), EVBUS_EFULL, "3 refused: the group g of job.");
    evbus_event *event = job(8);
    ck_assert_int_gt(evbus_publish_report(admin, event, 0, on_report, &refused), 0);
    evbus_event_unref(event);
    bus_publish(admin, "other", NULL);
    ck_assert_int_eq(evbus_flush(admin, WAIT), 0);
    expect_count(&refused, 1, SOON);
    ck_assert_int_eq(field("waiting"), 5);
    ck_assert_int_eq(evbus_group_limit(admin, type, "g", 0, WAIT), 1);
    ck_assert_int_eq(publish(9, 1), 0);
    ck_assert_int_eq(field("waiting"), 6);
    expect_accounts(admin);
    end();
}
END_TEST

static int publish_follow_up(evbus_sub *sub, evbus_event *event, void *handled)
{
    (void)sub;
    (void)event;
    ck_assert_int_gt(evbus_publish(admin, "job.a", "0"), 0);
    atomic_fetch_add((atomic_int *)handled, 1);
    return 0;
}

/* The jobs of step.one have a handler, those of step.two come from a queue, and step.plain is no
 * job. */
START_TEST(limit_admits_the_follow_ups_of_jobs)
{
    atomic_int handled = 0;
    evbus_event *event;
    begin(_i);
    leave();
    ck_assert_int_eq(evbus_group_limit(admin, type, "g", 1, WAIT), 1);
    evbus_queue *steps = evbus_queue_open(admin, NULL);
    evbus_sub *one = bus_subscribe(admin, "step.one", "group=s", publish_follow_up, &handled);
    evbus_sub *two = evbus_queue_subscribe(steps, "step.two", "group=s ack=call", 0);
    ck_assert_int_eq(evbus_sub_wait(one, WAIT), 0);
    ck_assert_int_eq(evbus_sub_wait(two, WAIT), 0);
    for (int i = 0; i < 3; i++)
        bus_publish(admin, "step.one", "0");
    expect_count(&handled, 3, SOON);
    must(evbus_flush(admin, WAIT) == 0);
    bus_publish(admin, "step.two", "0");
    ck_assert_int_eq(evbus_queue_next(steps, WAIT, &event, NULL), 1);
    ck_assert_int_eq(publish(0, 2), 0);
    finish(event);
    ck_assert_int_eq(publish(2, 1), EVBUS_EFULL);
    bus_subscribe(admin, "step.plain", NULL, publish_follow_up, &handled);
    bus_publish(admin, "step.plain", "0");
    expect_count(&handled, 4, SOON);
    ck_assert_int_eq(evbus_flush(admin, WAIT), EVBUS_EFULL);
    char *groups = evbus_groups_json(admin, NULL, WAIT);
    ck_assert_msg(groups && strstr(groups, "\"waiting\":5,"), "%s", groups);
    evbus_string_free(groups);
    evbus_unsubscribe(two);
    evbus_queue_free(steps);
    end();
}
END_TEST

static int publish_caused_by(const evbus_event *cause, int flags)
{
    evbus_event *event = job(0);
    ck_assert_int_eq(evbus_event_set_cause(event, cause), 0);
    ck_assert_int_gt(evbus_publish_event(admin, event, flags), 0);
    evbus_event_unref(event);
    return evbus_flush(admin, WAIT);
}

START_TEST(limit_admits_events_that_are_marked_as_follow_ups)
{
    evbus_event *event, *other = evbus_event_new("step.other");
    begin(_i);
    leave();
    ck_assert_int_eq(evbus_group_limit(admin, type, "g", 1, WAIT), 1);
    ck_assert_int_eq(publish(0, 1), 0);
    evbus_queue *steps = evbus_queue_open(admin, NULL);
    evbus_sub *sub = evbus_queue_subscribe(steps, "step.one", "group=s ack=explicit", 0);
    ck_assert_int_eq(evbus_sub_wait(sub, WAIT), 0);
    bus_publish(admin, "step.one", "0");
    ck_assert_int_eq(evbus_queue_next(steps, WAIT, &event, NULL), 1);
    ck_assert_int_eq(publish_caused_by(event, 0), 0);
    ck_assert_int_eq(publish(0, 1), EVBUS_EFULL);
    ck_assert_int_eq(evbus_event_set_id(other, "other"), 0);
    ck_assert_int_eq(publish_caused_by(other, 0), EVBUS_EFULL);
    ck_assert_int_eq(publish_caused_by(other, EVBUS_FOLLOW_UP), 0);
    ck_assert_int_eq(evbus_event_ack(event), 0);
    evbus_event_unref(event);
    evbus_event_unref(other);
    evbus_unsubscribe(sub);
    evbus_queue_free(steps);
    end();
}
END_TEST

/* The server loses acknowledged events, as a promoted replica may, and has a lower limit. */
START_TEST(limit_admits_acknowledged_events_after_a_failover)
{
    type = kinds[0].type;
    server = NULL;
    cluster_start(&cluster, 1, false);
    join(0);
    leave();
    admin = bus_with("redis.url", cluster.url, "failover.window", "60s", SETTINGS);
    expect_connected(admin, SOON);
    ck_assert_int_eq(publish(0, 3), 0);
    ck_assert_int_eq(evbus_group_limit(admin, type, "g", 1, WAIT), 1);
    ck_assert_int_eq(evbus_group_purge(admin, type, "g", WAIT), 3);
    char *mark = server_text(cluster.node[0], "KEYS *:mark:*");
    for (char *rest = mark, *key; (key = strsep(&rest, "\n")) && *key;)
        ck_assert_int_eq(server_command(cluster.node[0], "DEL %s", key), 1);
    free(mark);
    int64_t connects = evbus_stat(admin, "connects");
    server_command(cluster.node[0], "CLIENT KILL TYPE normal");
    expect_stat(admin, "connects", connects + 1, SOON);
    expect_connected(admin, SOON);
    expect_error(publish(3, 1), EVBUS_EFULL, "1 event was dropped");
    ck_assert_int_eq(field("waiting"), 3);
    end();
}
END_TEST

static void expect_command(char *command, char *const words[4], int status, const char *text)
{
    char *argv[11] = {(char *)program_built("evbus"), "-u", server->url, command, "-W", "60s"};
    memcpy(argv + 6, words, 4 * sizeof *words);
    setenv("EVBUS_CLUSTER_SHARDING", server_sharding(), 1);
    setenv("EVBUS_REDIS_CONNECT_TIMEOUT", "30s", 1);
    setenv("EVBUS_REDIS_PING_TIMEOUT", "30s", 1);
    struct program *tool = program_start("", argv);
    ck_assert_int_eq(program_end(tool), status);
    (status ? program_expect_err : program_expect_out)(tool, text);
    program_free(tool);
}

static void expect_tool(char *verb, char *group, char *more, int status, const char *text)
{
    expect_command("groups", (char *[4]){verb, "job.a", group, more}, status, text);
}

/* Takes all pages of a query after the cursor `start`, which may be empty. */
static json_t *list_jobs(const char *query, const char *start)
{
    json_t *all = json_array();
    char options[400], cursor[200];
    snprintf(cursor, sizeof cursor, "%s", start);
    do {
        snprintf(options, sizeof options, "%s%s%s", query, *cursor ? " cursor=" : "", cursor);
        char *text = evbus_jobs_json(admin, options, WAIT);
        ck_assert_msg(text != NULL, "%s: %s", options, evbus_last_error());
        json_t *page = json_loads(text, 0, NULL);
        const char *next_cursor = json_string_value(json_object_get(page, "cursor"));
        snprintf(cursor, sizeof cursor, "%s", next_cursor ? next_cursor : "");
        ck_assert_int_eq(json_array_extend(all, json_object_get(page, "jobs")), 0);
        json_decref(page);
        evbus_string_free(text);
    } while (*cursor);
    return all;
}

/* The values of one member of the jobs, each followed by a space. */
static const char *column(const char *query, const char *name)
{
    static char text[1000];
    json_t *all = list_jobs(query, "");
    text[0] = '\0';
    for (size_t i = 0, used = 0; i < json_array_size(all); i++, used = strlen(text)) {
        json_t *value = json_object_get(json_array_get(all, i), name);
        char *dump = json_dumps(value, JSON_ENCODE_ANY);
        snprintf(text + used, sizeof text - used, "%s ",
                 json_is_string(value) ? json_string_value(value) : dump);
        free(dump);
    }
    json_decref(all);
    return text;
}

static void expect_column(const char *query, const char *name, const char *values)
{
    for (struct wait w = wait_for(SOON); strcmp(column(query, name), values) != 0 && wait_more(&w);)
        continue;
    ck_assert_str_eq(column(query, name), values);
}

static void publish_job(const char *id, const char *key, int64_t delay_ms)
{
    evbus_event *event = evbus_event_new("job.a");
    evbus_event_set_id(event, id);
    evbus_event_set_attr(event, "k", key);
    if (delay_ms)
        evbus_event_set_delay(event, delay_ms);
    ck_assert_int_gt(evbus_publish_event(admin, event, 0), 0);
    evbus_event_unref(event);
    ck_assert_int_eq(evbus_flush(admin, WAIT), 0);
}

static void ack_next(const char *id)
{
    evbus_event *event = must_take(queue);
    ck_assert_str_eq(evbus_event_id(event), id);
    ck_assert_int_eq(evbus_event_ack(event), 0);
    evbus_event_unref(event);
}

enum { HOUR_MS = 3600000 };

START_TEST(one_job_is_followed_through_all_states)
{
    char ref[1000];
    begin(_i);
    publish_job("later", "k", 2 * HOUR_MS);
    publish_job("it's", "k", HOUR_MS);
    expect_column("limit=1", "id", "it's later ");
    ck_assert_int_gt(atoll(column("id='it''s'", "next_in_ms")), HOUR_MS / 2);
    ck_assert_int_eq(evbus_job_remove(admin, column("id=later", "ref"), WAIT), 1);
    ck_assert_int_eq(evbus_job_run(admin, column("state=scheduled", "ref"), WAIT), 1);

    evbus_event *event = must_take(queue);
    expect_column("id='it''s'", "state", "in_flight ");
    ck_assert_str_ne(column("state=in_flight", "holder"), "null ");
    snprintf(ref, sizeof ref, "%s", column("", "ref"));
    expect_error(evbus_job_run(admin, ref, WAIT), EVBUS_EREMOTE, "in flight");
    expect_error(evbus_job_remove(admin, ref, WAIT), EVBUS_EREMOTE, "cannot be interrupted");
    ck_assert_int_eq(evbus_event_fail(event, HOUR_MS, "card declined"), 0);
    evbus_event_unref(event);

    expect_column("state=retrying group=g type=job.a", "reason", "card declined ");
    ck_assert_int_gt(atoll(column("", "next_in_ms")), HOUR_MS / 2);
    expect_column("", "attempts", "1 ");
    ck_assert_int_eq(evbus_job_run(admin, ref, WAIT), 1);
    ck_assert_int_eq(evbus_job_run(admin, ref, WAIT), 0);
    event = must_take(queue);
    expect_column("", "attempts", "2 ");
    expect_column("", "reason", "card declined ");
    ck_assert_int_eq(evbus_event_reject(event, "no such card"), 0);
    evbus_event_unref(event);

    expect_column("id='it''s'", "state", "dead ");
    expect_column("state=dead group=g", "reason", "no such card ");
    expect_column("group=other", "id", "");
    expect_column("type=job.b", "id", "");
    ck_assert_int_eq(evbus_job_run(admin, column("", "ref"), WAIT), 1);
    ack_next("it's");
    expect_column("", "id", "");
    ck_assert_int_eq(field("waiting") + field("retrying") + field("dead"), 0);
    end();
}
END_TEST

/* Its timestamp is the due time, and it has no position. */
START_TEST(an_unstored_job_that_is_run_early_grows_older)
{
    begin(0);
    evbus_event *event = evbus_event_new("job.a");
    evbus_event_set_delay(event, HOUR_MS);
    ck_assert_int_gt(evbus_publish_event(admin, event, EVBUS_NO_HISTORY), 0);
    evbus_event_unref(event);
    ck_assert_int_eq(evbus_flush(admin, WAIT), 0);
    ck_assert_int_eq(evbus_job_run(admin, column("state=scheduled", "ref"), WAIT), 1);
    event = must_take(queue);
    EXPECT_SOON(atoll(column("state=in_flight", "age_ms")) > 0);

    ck_assert_int_eq(evbus_event_reject(event, "no"), 0);
    evbus_event_unref(event);
    EXPECT_SOON(atoll(column("state=dead", "age_ms")) > 0);
    end();
}
END_TEST

/* Events with one publisher, timestamp and delay share a node. After an outage, receivers take a
 * lower number than the last of a node for a duplicate, so one that overtakes needs its own. */
START_TEST(a_scheduled_event_that_is_run_early_changes_its_node)
{
    begin(0);
    int64_t time_us = now_wall_us();
    for (int i = 0; i < 2; i++) {
        evbus_event *event = evbus_event_new("job.a");
        evbus_event_set_id(event, i ? "second" : "first");
        evbus_event_set_time_us(event, time_us);
        evbus_event_set_delay(event, HOUR_MS);
        ck_assert_int_gt(evbus_publish_event(admin, event, 0), 0);
        evbus_event_unref(event);
    }
    ck_assert_int_eq(evbus_flush(admin, WAIT), 0);
    ck_assert_int_eq(evbus_job_run(admin, column("id=second", "ref"), WAIT), 1);
    evbus_event *second = must_take(queue);
    ck_assert_int_eq(evbus_job_run(admin, column("id=first", "ref"), WAIT), 1);
    evbus_event *first = must_take(queue);
    ck_assert_str_ne(evbus_event_node(first), evbus_event_node(second));
    evbus_event_unref(first);
    evbus_event_unref(second);
    end();
}
END_TEST

/* The registry takes several pages of HSCAN. */
START_TEST(jobs_of_all_groups_are_listed)
{
    enum { GROUPS = 1500 };
    begin(0);
    server_command(server, "EVAL %s 0 %d",
                   "for i = 1, ARGV[1] do "
                   "local stream = 'evbus:group:{0}:g:evbus:events:many.' .. i "
                   "redis.call('HSET', 'evbus:group:{0}', 'evbus:events:many.' .. i, "
                   "'g=99999999999999') "
                   "redis.call('XGROUP', 'CREATE', stream, 'evbus', 0, 'MKSTREAM') "
                   "redis.call('XADD', stream, '*', 'e', '{\"data\":1}') end",
                   GROUPS);
    json_t *all = list_jobs("state=waiting limit=1000", "");
    ck_assert_int_eq(json_array_size(all), GROUPS);
    json_decref(all);
    end();
}
END_TEST

/* With ordering, the stream has a, b and c, and a2, a3 and b2 wait for their keys. */
START_TEST(removing_jobs_keeps_the_order_and_the_figures)
{
    static const char *const ids[] = {"a", "b", "c", "a2", "a3", "b2"};
    bool is_ordered = strchr(kinds[_i].type, '*');
    begin(_i);
    leave();
    for (size_t i = 0; i < sizeof ids / sizeof ids[0]; i++)
        publish_job(ids[i], (char[]){ids[i][0], '\0'}, 0);
    ck_assert_uint_eq(strlen(column("state=waiting limit=2", "id")), strlen("a b c a2 a3 b2 "));
    expect_column("id=a3", "blocked", is_ordered ? "true " : "false ");
    expect_error(evbus_job_run(admin, column("id=a3", "ref"), WAIT), EVBUS_EREMOTE, "waiting");
    ck_assert_int_eq(evbus_job_remove(admin, column("id=a2", "ref"), WAIT), 1);
    ck_assert_int_eq(evbus_job_remove(admin, column("id=c", "ref"), WAIT), 1);
    ck_assert_int_eq(evbus_job_remove(admin, column("id=a", "ref"), WAIT), 1);
    expect_column("limit=1", "id", "b a3 b2 ");
    ck_assert_int_eq(field("waiting"), 3);

    join(_i);
    evbus_event *event = must_take(queue);
    ck_assert_int_eq(evbus_event_fail(event, HOUR_MS, "declined"), 0);
    evbus_event_unref(event);
    expect_column("state=retrying", "id", "b ");
    ck_assert_int_eq(evbus_job_remove(admin, column("id=b", "ref"), WAIT), 1);
    ack_next("a3");
    ack_next("b2");
    expect_column("", "id", "");
    ck_assert_int_eq(field("waiting") + field("retrying") + field("lost_at_ms"), 0);
    if (server)
        ck_assert_int_eq(server_command(server, "EXISTS evbus:reason:{0}:g:evbus:events:%s", type),
                         0);
    end();
}
END_TEST

START_TEST(job_operations_answer_through_a_queue)
{
    evbus_event *answer;
    begin(0);
    evbus_queue *answers = evbus_queue_open(admin, NULL);
    publish_job("a", "k", HOUR_MS);
    publish_job("b", "k", 2 * HOUR_MS);
    publish_job("c", "k", 3 * HOUR_MS);
    expect_column("type=job.a limit=1", "id", "a b c ");
    ck_assert_int_eq(result_of(answers, evbus_queue_cancel(answers, type, "a", 1)), 1);
    ck_assert_int_eq(result_of(answers, evbus_queue_job_remove(answers, column("id=b", "ref"), 1)),
                     1);
    ck_assert_int_eq(evbus_queue_jobs_json(answers, "state=scheduled count=yes", 1), 0);
    ck_assert_int_eq(evbus_queue_next(answers, WAIT, &answer, NULL), 1);
    ck_assert_msg(strstr(evbus_answer_text(answer), "\"total\":1}"), "%s",
                  evbus_answer_text(answer));
    evbus_event_unref(answer);
    ck_assert_int_eq(result_of(answers, evbus_queue_job_run(answers, column("id=c", "ref"), 1)), 1);
    ack_next("c");
    evbus_queue_free(answers);
    end();
}
END_TEST

static void create_group(const char *options)
{
    evbus *bus = open_bus();
    atomic_int handled = 0;
    ck_assert_int_eq(
        evbus_sub_wait(bus_subscribe(bus, type, options, handle_count, &handled), WAIT), 0);
    ck_assert_int_eq(evbus_close(bus, WAIT), 0);
    bus_end(bus);
}

/* `expected` has "GROUP:ID " for each waiting job after the cursor. */
static void expect_rest(const char *cursor, const char *expected)
{
    char text[100] = "";
    json_t *all = list_jobs("state=waiting limit=1", cursor);
    for (size_t i = 0, used = 0; i < json_array_size(all); i++, used = strlen(text))
        snprintf(text + used, sizeof text - used, "%s:%s ",
                 json_string_value(json_object_get(json_array_get(all, i), "group")),
                 json_string_value(json_object_get(json_array_get(all, i), "id")));
    json_decref(all);
    ck_assert_str_eq(text, expected);
}

/* A page also ends when its time is up, so empty ones may precede it. The caller frees. */
static json_t *page_with_first_job(void)
{
    char options[400] = "state=waiting limit=1";
    for (;;) {
        char *text = evbus_jobs_json(admin, options, WAIT);
        must(text != NULL);
        json_t *page = json_loads(text, 0, NULL);
        evbus_string_free(text);
        const char *cursor = json_string_value(json_object_get(page, "cursor"));
        ck_assert_ptr_nonnull(cursor);
        if (json_array_size(json_object_get(page, "jobs")) > 0)
            return page;
        snprintf(options, sizeof options, "state=waiting limit=1 cursor=%s", cursor);
        json_decref(page);
    }
}

START_TEST(job_cursor_survives_new_and_deleted_groups)
{
    begin(0);
    leave();
    create_group("group=h");
    publish_job("a", "k", 0);
    publish_job("b", "k", 0);
    json_t *page = page_with_first_job();
    const char *cursor = json_string_value(json_object_get(page, "cursor"));
    create_group("group=f");
    expect_rest(cursor, "g:b h:a h:b ");
    ck_assert_int_ge(evbus_group_delete(admin, type, "f", WAIT), 0);
    ck_assert_int_ge(evbus_group_delete(admin, type, "g", WAIT), 0);
    expect_rest(cursor, "h:a h:b ");
    json_decref(page);
    end();
}
END_TEST

static void expect_jobs_tool(char *first, char *second, int status, const char *text)
{
    expect_command("jobs", (char *[4]){first, second}, status, text);
}

START_TEST(jobs_tool_and_bad_arguments)
{
    begin(1);
    leave();
    publish_job("first", "k", 0);
    publish_job("second", "k", 0);
    expect_error(evbus_job_run(admin, "job.a", WAIT), EVBUS_EINVAL, "invalid job reference");
    expect_error(evbus_job_run(admin, NULL, WAIT), EVBUS_EINVAL, "NULL");
    ck_assert_ptr_null(evbus_jobs_json(admin, "cursor=0.3.0.0.0.0.S1-x", WAIT));
    expect_error(evbus_last_code(), EVBUS_EINVAL, "cursor");
    char ref[1000];
    snprintf(ref, sizeof ref, "job.b%s", strchr(column("id=first", "ref"), ' '));
    ck_assert_int_eq(evbus_job_remove(admin, ref, WAIT), 0); /* the gateway trusts that type */
    expect_jobs_tool("--id", "second", 0, "waiting for its key");
    expect_jobs_tool("run", "first", 1, "already waiting");
    expect_jobs_tool("remove", "first", 0, "first was removed");
    expect_jobs_tool("--id", "first", 0, "not in any queue");
    expect_jobs_tool("--id", "third", 1, "neither in a queue nor in the history");
    expect_jobs_tool("--json", NULL, 0, "\"id\":\"second\"");
    end();
}
END_TEST

START_TEST(tool_and_bad_arguments)
{
    begin(0);
    leave();
    expect_error(evbus_group_pause(admin, NULL, "g", WAIT), EVBUS_EINVAL, "no type");
    expect_error(evbus_group_purge(admin, type, "", WAIT), EVBUS_EINVAL, "1 to 64 bytes");
    expect_error(evbus_group_limit(admin, type, "g", -1, WAIT), EVBUS_EINVAL, "negative");
    expect_error(evbus_group_resume_async(admin, type, "g", NULL, NULL), EVBUS_EINVAL, "function");
    ck_assert_int_eq(publish(0, 2), 0);
    expect_tool("pause", "g", "--json", 0, "\"changed\":true");
    expect_tool("resume", "g", NULL, 0, "group g of job.a: resumed");
    expect_tool("pause", "h", NULL, 1, "there is no group h of job.a");
    expect_tool("limit", "g", "many", 2, "neither a number nor none");
    expect_tool("limit", "g", "9", 0, "backlog limited to 9");
    expect_tool("purge", "g", NULL, 2, "confirm with --yes");
    expect_tool("purge", "g", "--yes", 0, "purged, 2 events removed");
    expect_tool("delete", "g", "--yes", 0, "deleted, 0 events removed");
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("group_control");
    const TTest *const for_each_kind[] = {pause_returns_prefetched_jobs_and_survives_a_restart,
                                          purge_spares_jobs_in_flight_and_frees_keys,
                                          purge_removes_prefetched_jobs,
                                          delete_refuses_live_members_and_leaves_no_keys,
                                          limit_refuses_events_and_reports_them,
                                          one_job_is_followed_through_all_states,
                                          removing_jobs_keeps_the_order_and_the_figures};
    for (size_t i = 0; i < sizeof for_each_kind / sizeof for_each_kind[0]; i++) {
        suite_add_loop(suite, NULL, for_each_kind[i], 120, sizeof kinds / sizeof kinds[0]);
    }
    suite_add_loop(suite, "dead_member", purge_removes_the_jobs_of_a_dead_member, 120, 2);
    TCase *mark = tcase_create("purge_mark");
    suite_set_timeout(mark, 120);
    tcase_add_loop_test(mark, takeover_removes_purged_jobs, 0, 2);
    tcase_add_loop_test(mark, heartbeat_reports_a_missed_purge, 0, 2);
    suite_add_tcase(suite, mark);
    suite_add_loop(suite, "busy", a_busy_loop_starts_no_prefetched_jobs_after_a_pause_or_purge, 120,
                   2);
    suite_add(suite, "failover", limit_admits_acknowledged_events_after_a_failover, 120);
    TCase *follow_ups = tcase_create("follow_ups");
    suite_set_timeout(follow_ups, 120);
    tcase_add_loop_test(follow_ups, limit_admits_the_follow_ups_of_jobs, 0, 2);
    tcase_add_loop_test(follow_ups, limit_admits_events_that_are_marked_as_follow_ups, 0, 2);
    suite_add_tcase(suite, follow_ups);
    suite_add(suite, "queue", operations_answer_through_a_queue, 60);
    suite_add(suite, "letters", retried_letters_go_ahead_of_waiting_jobs, 60);
    suite_add(suite, "overtaking", a_scheduled_event_that_is_run_early_changes_its_node, 60);
    suite_add(suite, "early_age", an_unstored_job_that_is_run_early_grows_older, 60);
    suite_add(suite, "many_groups", jobs_of_all_groups_are_listed, 60);
    suite_add(suite, "jobs_queue", job_operations_answer_through_a_queue, 60);
    suite_add(suite, "cursor", job_cursor_survives_new_and_deleted_groups, 60);
    suite_add(suite, "jobs_tool", jobs_tool_and_bad_arguments, 60);
    suite_add(suite, "tool", tool_and_bad_arguments, 60);
    return suite_run(suite, argc, argv);
}
