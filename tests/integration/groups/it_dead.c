/* it_dead.c - dead letters and groups as an operator handles them, on a real redis-server and on a
 * Redis Cluster: looked at without harm, put back once, dropped. */
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/must.h"
#include "harness/sentinel.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus_test.h>
#include <jansson.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct server *server;
static evbus *bus, *other;

static void begin(const char *key, const char *value)
{
    server = server_start(NULL);
    bus = server_bus(server, "group.retry.delay", "1ms", "bus.name", "worker", key, value, NULL);
    other = server_bus(server, "bus.name", "operator", NULL);
    expect_connected(bus, SOON);
    expect_connected(other, SOON);
}

static void end(void)
{
    bus_end(bus);
    bus_end(other);
    server_free(server);
}

/* ---- a member that fails until it is told otherwise ---- */

struct member {
    atomic_int good, calls, handled;
    int attempt;        /* of the event that was handled */
    evbus_event *event; /* ref */
};

static int handle(evbus_sub *sub, evbus_event *event, void *user)
{
    struct member *member = user;
    (void)sub;
    atomic_fetch_add(&member->calls, 1);
    if (!atomic_load(&member->good))
        return -1;
    evbus_event_unref(member->event);
    member->event = evbus_event_ref(event);
    member->attempt = evbus_event_attempt(event);
    atomic_fetch_add(&member->handled, 1);
    return 0;
}

static void join(evbus *of, const char *type, const char *options, struct member *member)
{
    must_subscribe(of, type, options, handle, member);
}

static evbus_event *publish_as(evbus *from, const char *type, int flags, bool bytes)
{
    evbus_event *event = evbus_event_new(type);
    if (bytes)
        ck_assert_int_eq(evbus_event_set_bytes(event, "a\0b\xff", 4), 0);
    else
        ck_assert_int_eq(evbus_event_set_json(event, "{\"x\": [1,2]}", 12), 0);
    ck_assert_int_eq(evbus_event_set_correlation(event, "c-1"), 0);
    ck_assert_int_eq(evbus_event_set_source(event, "shop"), 0);
    ck_assert_int_eq(evbus_event_set_version(event, "2.1"), 0);
    ck_assert_int_eq(evbus_event_set_attr(event, "userId", "u7"), 0);
    ck_assert_int_eq(evbus_event_set_attr_json(event, "tries", "[7]"), 0);
    ck_assert_int_gt(evbus_publish_event(from, event, flags), 0);
    return event;
}

static evbus_event *publish(evbus *from, const char *type, int flags)
{
    return publish_as(from, type, flags, false);
}

static evbus_list *find(const char *query)
{
    evbus_list *list = evbus_history(other, query, suite_patience(SOON));
    ck_assert_msg(list != NULL, "%s: %s", query, evbus_last_error());
    return list;
}

static int count_of(const char *query)
{
    evbus_list *list = find(query);
    int count = evbus_list_count(list);
    evbus_list_free(list);
    return count;
}

/* The newest of so many, once they are there. */
static evbus_event *letter_of(const char *query, int count)
{
    for (struct wait w = wait_for(SOON); count_of(query) != count && wait_more(&w);)
        continue;
    evbus_list *list = find(query);
    ck_assert_msg(evbus_list_count(list) == count, "%s: %d", query, evbus_list_count(list));
    evbus_event *letter = evbus_event_ref(evbus_list_at(list, 0));
    evbus_list_free(list);
    return letter;
}

static void expect_same(const evbus_event *is, const evbus_event *was)
{
    ck_assert_str_eq(evbus_event_type(is), evbus_event_type(was));
    ck_assert_str_eq(evbus_event_id(is), evbus_event_id(was));
    ck_assert_str_eq(evbus_event_timestamp(is), evbus_event_timestamp(was));
    size_t length, before;
    const char *data = evbus_event_data(is, &length), *old = evbus_event_data(was, &before);
    ck_assert(length == before && !memcmp(data, old, length));
    ck_assert_int_eq(evbus_event_is_json(is), evbus_event_is_json(was));
    ck_assert_str_eq(evbus_event_source(is), evbus_event_source(was));
    ck_assert_str_eq(evbus_event_version(is), evbus_event_version(was));
    ck_assert_str_eq(evbus_event_correlation(is), evbus_event_correlation(was));
    ck_assert_int_eq(evbus_event_attr_count(is), evbus_event_attr_count(was));
    for (int i = 0; i < evbus_event_attr_count(was); i++) {
        const char *name = evbus_event_attr_name(was, i);
        ck_assert_str_eq(evbus_event_attr(is, name), evbus_event_attr(was, name));
    }
}

/* ---- one server ---- */

/* With the event still in the history, and without; in other forms. */
static const struct {
    const char *key, *value;
    int flags;
    bool bytes;
} ways[] = {
    {NULL, NULL, 0, false},
    {NULL, NULL, EVBUS_NO_HISTORY, false},
    {NULL, NULL, EVBUS_NO_HISTORY, true},
    {"wire.format", "cloudevents", 0, false},
    {"wire.format", "cloudevents", EVBUS_NO_HISTORY, false},
    {"wire.attributes", "beside", EVBUS_NO_HISTORY, false},
};

START_TEST(put_back_as_it_was)
{
    struct member bad = {0}, good = {.good = 1};
    atomic_int plain = 0;
    begin(ways[_i].key, ways[_i].value);
    join(bus, "job", "group=bad retries=1", &bad);
    join(bus, "job", "group=good", &good);
    bus_subscribe(other, "job", NULL, handle_count, &plain);
    expect_connected(other, SOON);
    evbus_event *event = publish_as(bus, "job", ways[_i].flags, ways[_i].bytes);
    evbus_event *letter = letter_of("dead=yes type=job group=bad", 1);
    ck_assert_int_eq(atomic_load(&bad.calls), 2);
    ck_assert_int_eq(count_of("dead=yes"), 1); /* looking changes nothing */
    ck_assert_int_eq(count_of("dead=yes group=good"), 0);
    ck_assert_int_eq(count_of("dead=yes type=jo"), 0);
    ck_assert_int_eq(count_of("dead=yes since=1ms until=now type=none"), 0);

    atomic_store(&bad.good, 1);
    int rc = evbus_dead_retry(other, letter, suite_patience(SOON));
    ck_assert_msg(rc == 1, "%d: %s", rc, evbus_last_error());
    expect_count(&bad.handled, 1, SOON);
    ck_assert_int_eq(bad.attempt, 1);
    expect_same(bad.event, event);
    ck_assert_int_eq(count_of("dead=yes"), 0);
    ck_assert_int_eq(count_of("type=job.dead"), 1); /* the history has it all the same */
    ck_assert_int_eq(evbus_dead_retry(other, letter, suite_patience(SOON)), 0);
    ck_assert_int_eq(evbus_dead_drop(bus, letter, suite_patience(SOON)), 0);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    expect_count(&good.handled, 1, SOON);
    expect_count(&plain, 1, SOON);
    ck_assert_int_eq(atomic_load(&bad.handled), 1);
    ck_assert_int_eq(atomic_load(&good.handled), 1);
    ck_assert_int_eq(atomic_load(&plain), 1);
    evbus_event_unref(bad.event);
    evbus_event_unref(good.event);
    evbus_event_unref(letter);
    evbus_event_unref(event);
    end();
}
END_TEST

/* It has all its attempts anew, and a letter of its own if they fail, too. */
START_TEST(dies_again)
{
    struct member bad = {0};
    begin("workers", "0");
    join(bus, "job", "group=bad retries=2", &bad);
    evbus_event_unref(publish(bus, "job", 0));
    evbus_event *first = letter_of("dead=yes", 1);
    ck_assert_int_eq(evbus_dead_retry(other, first, suite_patience(SOON)), 1);
    expect_count(&bad.calls, 6, SOON);
    evbus_event *second = letter_of("dead=yes", 1);
    ck_assert_str_ne(evbus_event_id(first), evbus_event_id(second));
    ck_assert_str_eq(evbus_event_attr(second, "dead.id"), evbus_event_attr(first, "dead.id"));
    ck_assert_str_eq(evbus_event_attr(second, "dead.attempts"), "3");
    ck_assert_int_eq(evbus_dead_drop(other, second, suite_patience(SOON)), 1);
    ck_assert_int_eq(count_of("dead=yes"), 0);
    ck_assert_int_eq(evbus_dead_retry(other, second, suite_patience(SOON)), 0);
    ck_assert_int_eq(atomic_load(&bad.calls), 6);
    evbus_event_unref(first);
    evbus_event_unref(second);
    end();
}
END_TEST

struct clerk {
    evbus *bus;
    evbus_list *letters;
    int done;
};

static void *put_all_back(void *user)
{
    struct clerk *me = user;
    for (int i = 0; i < evbus_list_count(me->letters); i++) {
        int rc = evbus_dead_retry(me->bus, evbus_list_at(me->letters, i), suite_patience(SOON));
        must(rc >= 0);
        me->done += rc;
    }
    return NULL;
}

START_TEST(two_operators)
{
    enum { LETTERS = 100 };
    struct member bad = {0};
    pthread_t thread;
    begin("workers", "0");
    join(bus, "job", "group=bad retries=0", &bad);
    for (int i = 0; i < LETTERS; i++)
        evbus_event_unref(publish(bus, "job", 0));
    evbus_event_unref(letter_of("dead=yes limit=1000", LETTERS));
    evbus_list *letters = find("dead=yes limit=1000");
    struct clerk one = {bus, letters, 0}, two = {other, letters, 0};
    atomic_store(&bad.good, 1);
    ck_assert_int_eq(pthread_create(&thread, NULL, put_all_back, &one), 0);
    put_all_back(&two);
    pthread_join(thread, NULL);
    ck_assert_int_eq(one.done + two.done, LETTERS);
    expect_count(&bad.handled, LETTERS, SOON);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    ck_assert_int_eq(atomic_load(&bad.calls), 2 * LETTERS);
    evbus_list_free(letters);
    evbus_event_unref(bad.event);
    end();
}
END_TEST

/* The connection breaks while Redis has the call, and perhaps does it. */
static void note_result(int result, void *user)
{
    atomic_store((atomic_int *)user, result < 0 ? result : 10 + result);
}

START_TEST(answer_is_lost)
{
    struct member bad = {0};
    atomic_int result = 0;
    begin("workers", "0");
    join(bus, "job", "group=bad retries=0", &bad);
    evbus_event_unref(publish(bus, "job", 0));
    evbus_event *letter = letter_of("dead=yes", 1);
    atomic_store(&bad.good, 1);
    evbus *quick = server_bus(server, "reconnect.backoff.max", "100ms", NULL);
    expect_connected(quick, SOON);
    server_stop(server);
    ck_assert_int_eq(evbus_dead_retry_async(quick, letter, note_result, &result), 0);
    evbus_clock_advance(0, NULL, NULL); /* the call is sent */
    for (struct wait w = wait_for(SOON); evbus_mode(quick) != EVBUS_MODE_DEGRADED;) {
        ck_assert(wait_more(&w));
        evbus_clock_advance(10000, NULL, NULL); /* towards redis.ping.timeout */
    }
    ck_assert_int_eq(atomic_load(&result), 0);
    server_continue(server);
    for (struct wait w = wait_for(SOON); !atomic_load(&result) && wait_more(&w);)
        continue;
    ck_assert_int_eq(atomic_load(&result), 11);
    expect_count(&bad.handled, 1, SOON);
    ck_assert_int_eq(evbus_dead_retry(quick, letter, suite_patience(SOON)), 0);
    ck_assert_int_eq(atomic_load(&bad.handled), 1);
    evbus_event_unref(letter);
    evbus_event_unref(bad.event);
    bus_end(quick);
    end();
}
END_TEST

/* The master takes the call with it, and the next one is asked. */
START_TEST(through_a_failover)
{
    struct sentinels all;
    struct member bad = {0};
    atomic_int result = 0;
    if (server_skip_in_cluster("it needs Sentinels"))
        return;
    sentinels_start(&all, NULL);
    bus = bus_with("sentinel.hosts", all.hosts, "workers", "0", NULL);
    other = bus_with("sentinel.hosts", all.hosts, NULL);
    expect_connected(bus, SOON);
    expect_connected(other, SOON);
    join(bus, "job", "group=bad retries=0", &bad);
    evbus_event_unref(publish(bus, "job", 0));
    evbus_event *letter = letter_of("dead=yes", 1);
    ck_assert_int_eq(server_command(all.data[0], "WAIT 2 %d", suite_patience(SOON)), 2);
    atomic_store(&bad.good, 1);
    server_stop(all.data[0]);
    ck_assert_int_eq(evbus_dead_retry_async(other, letter, note_result, &result), 0);
    sentinels_fail_over(&all);
    for (struct wait w = wait_for(2 * SOON); !atomic_load(&result) && wait_more(&w);)
        continue;
    ck_assert_int_eq(atomic_load(&result), 11);
    expect_count(&bad.handled, 1, SOON);
    server_continue(all.data[0]);
    ck_assert_int_eq(evbus_dead_retry(other, letter, suite_patience(SOON)), 0);
    ck_assert_int_eq(atomic_load(&bad.handled), 1);
    evbus_event_unref(letter);
    evbus_event_unref(bad.event);
    bus_end(bus);
    bus_end(other);
    sentinels_end(&all);
}
END_TEST

/* ---- what groups look like ---- */

static json_t *group_at(evbus *of, const char *pattern, size_t count, size_t index)
{
    char *text = evbus_groups_json(of, pattern, suite_patience(SOON));
    must(text != NULL);
    json_t *all = json_loads(text, 0, NULL);
    ck_assert_msg(json_array_size(all) == count, "%s", text);
    json_t *group = json_incref(json_array_get(all, index));
    evbus_string_free(text);
    json_decref(all);
    return group;
}

static void expect_group(const char *pattern, size_t index, const char *want)
{
    char is[200];
    struct wait w = wait_for(SOON);
    do {
        json_t *one = group_at(other, pattern, 2, index);
        snprintf(is, sizeof is, "%s %s %d %d %d %d %d",
                 json_string_value(json_object_get(one, "type")),
                 json_string_value(json_object_get(one, "group")),
                 (int)json_integer_value(json_object_get(one, "waiting")),
                 (int)json_integer_value(json_object_get(one, "in_hand")),
                 (int)json_integer_value(json_object_get(one, "again")),
                 (int)json_integer_value(json_object_get(one, "dead")),
                 (int)json_array_size(json_object_get(one, "members")));
        json_decref(one);
    } while (strcmp(is, want) != 0 && wait_more(&w));
    ck_assert_str_eq(is, want);
}

START_TEST(groups)
{
    struct member bad = {0};
    begin("workers", "0");
    join(bus, "job", "group=bad retries=0", &bad);
    evbus_queue *queue = evbus_queue_open(other, "size=2");
    evbus_sub *slow = evbus_queue_subscribe(queue, "job", "group=slow", 0);
    must_confirm(slow);
    expect_group(NULL, 0, "job bad 0 0 0 0 1"); /* members without an event count, too */
    for (int i = 0; i < 5; i++)
        evbus_event_unref(publish(bus, "job", 0));
    expect_group(NULL, 0, "job bad 0 0 0 5 1");
    expect_group("job", 1, "job slow 3 2 0 0 1");
    evbus_event *event;
    ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &event, NULL), 1);
    ck_assert_int_eq(evbus_event_nack(event, 0), 0);
    evbus_event_unref(event);
    expect_group("*", 1, "job slow 3 2 1 0 1");
    char *none = evbus_groups_json(other, "job.>", suite_patience(SOON));
    ck_assert_str_eq(none, "[]");
    evbus_string_free(none);
    evbus_queue_free(queue);
    evbus_unsubscribe(slow);
    end();
}
END_TEST

/* ---- refusals ---- */

START_TEST(refused)
{
    struct member bad = {0};
    begin("workers", "0");
    evbus_event *event = evbus_event_new("job.dead");
    ck_assert_int_eq(evbus_dead_retry(other, event, 100), EVBUS_EINVAL);
    ck_assert_msg(strstr(evbus_last_error(), "is not a dead letter"), "%s", evbus_last_error());
    ck_assert_int_eq(evbus_dead_drop(other, NULL, 100), EVBUS_EINVAL);
    evbus_event_unref(event);
    join(bus, "job", "group=bad retries=0", &bad);
    evbus_event_unref(publish(bus, "job", 0));
    event = letter_of("dead=yes", 1);
    ck_assert_int_eq(evbus_dead_retry(other, event, 0), EVBUS_ETIMEDOUT);
    server_command(server, "HDEL evbus:group:{0} evbus:events:job");
    ck_assert_int_eq(evbus_dead_retry(other, event, suite_patience(SOON)), EVBUS_ENOENT);
    ck_assert_msg(strstr(evbus_last_error(), "no group bad of job"), "%s", evbus_last_error());
    ck_assert_int_eq(count_of("dead=yes"), 1);
    ck_assert_int_eq(evbus_dead_drop(other, event, suite_patience(SOON)), 1);
    evbus_event_unref(event);
    end();
}
END_TEST

/* ---- a Cluster ---- */

START_TEST(in_a_cluster)
{
    static const char *const types[] = {"job", "task.created", "host.dead", "mail"};
    struct member bad = {0};
    struct cluster cluster;
    cluster_start(&cluster, 3, false);
    bus = bus_with("redis.url", cluster.url, "workers", "0", NULL);
    other = bus_with("redis.url", cluster.url, NULL);
    expect_connected(bus, SOON);
    expect_connected(other, SOON);
    for (size_t i = 0; i < 4; i++) {
        join(bus, types[i], "group=bad retries=0", &bad);
        evbus_event_unref(publish(bus, types[i], 0));
    }
    evbus_event_unref(letter_of("dead=yes", 4));
    json_decref(group_at(other, NULL, 4, 0));
    ck_assert_int_eq(count_of("dead=yes type=host.dead"), 1);
    json_decref(group_at(other, "mail", 1, 0));
    evbus_list *letters = find("dead=yes");
    atomic_store(&bad.good, 1);
    for (int i = 0; i < 4; i++) {
        int rc = evbus_dead_retry(other, evbus_list_at(letters, i), suite_patience(SOON));
        ck_assert_msg(rc == 1, "%d: %s", rc, evbus_last_error());
    }
    expect_count(&bad.handled, 4, SOON);
    ck_assert_int_eq(count_of("dead=yes"), 0);
    evbus_list_free(letters);
    evbus_event_unref(bad.event);
    bus_end(bus);
    bus_end(other);
    cluster_free(&cluster);
}
END_TEST

/* ---- as a program asks that only takes events from a queue ---- */

/* The next answer; its tag is 7. */
static evbus_event *answer_of(evbus_queue *queue, int asked)
{
    evbus_event *answer = NULL;
    int64_t tag = 0;
    must(asked == 0);
    ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &answer, &tag), 1);
    ck_assert_int_eq(tag, 7);
    return answer;
}

static void expect_answer(evbus_queue *queue, int asked, int error, int64_t result)
{
    evbus_event *answer = answer_of(queue, asked);
    ck_assert_msg(evbus_answer_error(answer) == error, "%s", evbus_answer_text(answer));
    ck_assert_int_eq(evbus_answer_result(answer), result);
    evbus_event_unref(answer);
}

START_TEST(asked_through_a_queue)
{
    struct member member = {0};
    begin("workers", "0");
    evbus_queue *queue = evbus_queue_open(other, NULL);
    join(bus, "task.new", "group=crew retries=0", &member);
    evbus_event_unref(publish(other, "task.new", 0));
    evbus_event *letter = letter_of("type=task.new dead=yes", 1);
    evbus_event *answer = answer_of(queue, evbus_queue_groups_json(queue, "task.*", 7));
    ck_assert_ptr_nonnull(strstr(evbus_answer_text(answer), "crew"));
    evbus_event_unref(answer);
    atomic_store(&member.good, 1);
    expect_answer(queue, evbus_queue_dead_retry(queue, letter, 7), 0, 1);
    expect_answer(queue, evbus_queue_dead_drop(queue, letter, 7), 0, 0);
    expect_answer(queue, evbus_queue_claim(queue, "key", 0, 7), 0, 1);
    answer = answer_of(queue, evbus_queue_history(queue, "type=task.new", 7));
    ck_assert_int_eq(evbus_answer_count(answer), 1);
    evbus_event *event = evbus_event_copy(evbus_answer_at(answer, 0));
    evbus_event_unref(answer);
    ck_assert_int_gt(evbus_queue_publish(queue, event, 0, 7), 0);
    expect_answer(queue, 0, 0, EVBUS_ACKED);
    expect_answer(queue, evbus_queue_flush(queue, 7), 0, 0);
    evbus_event_unref(event);
    evbus_event_unref(letter);
    evbus_queue_free(queue);
    end();
    evbus_event_unref(member.event);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("dead");
    suite_add_loop(suite, NULL, put_back_as_it_was, 60, sizeof ways / sizeof ways[0]);
    suite_add(suite, "dies_again", dies_again, 60);
    suite_add(suite, "two_operators", two_operators, 60);
    suite_add(suite, "answer_is_lost", answer_is_lost, 60);
    suite_add(suite, "through_a_failover", through_a_failover, 120);
    suite_add(suite, "groups", groups, 60);
    suite_add(suite, "refused", refused, 60);
    suite_add(suite, "asked_through_a_queue", asked_through_a_queue, 60);
    suite_add(suite, "in_a_cluster", in_a_cluster, 120);
    return suite_run(suite, argc, argv);
}
