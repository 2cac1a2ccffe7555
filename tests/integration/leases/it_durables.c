/* it_durables.c - listing durable subscriptions and leaders, and deleting the former. */
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/program.h"
#include "harness/sentinel.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define WAIT suite_patience(15000)
/* Without heartbeats, a checkpoint does not pass the events of other types. */
#define SETTINGS                                                                                   \
    "redis.ping.interval", "10m", "lease.ttl", "10m", "bus.name", "shop", "key.prefix",            \
        "a[b]*:", NULL

enum topology { STANDALONE, SHARDED, UNSHARDED, SENTINEL, TOPOLOGIES };

static enum topology topology;
static struct server *server;
static struct cluster cluster;
static struct sentinels sentinels;
static evbus *admin;
static json_t *rows;
static atomic_int handled;

static evbus *open_bus(void)
{
    evbus *bus = topology == STANDALONE ? server_bus(server, SETTINGS)
                 : topology == SENTINEL ? bus_with("sentinel.hosts", sentinels.hosts, SETTINGS)
                                        : bus_with("redis.url", cluster.url, "cluster.sharding",
                                                   topology == SHARDED ? "yes" : "no", SETTINGS);
    expect_connected(bus, 15000);
    return bus;
}

static void begin(int which)
{
    topology = (enum topology)which;
    if (topology == STANDALONE)
        server = server_start(NULL);
    else if (topology == SENTINEL)
        sentinels_start(&sentinels, NULL);
    else
        cluster_start(&cluster, 2, false);
    admin = open_bus();
}

static void end(void)
{
    json_decref(rows);
    bus_end(admin);
    if (topology == STANDALONE)
        server_free(server);
    else if (topology == SENTINEL)
        sentinels_end(&sentinels);
    else
        cluster_free(&cluster);
}

static void subscribe(evbus *bus, const char *pattern, const char *options)
{
    evbus_sub *sub = bus_subscribe(bus, pattern, options, handle_count, &handled);
    must(evbus_sub_wait(sub, WAIT) == 0);
}

static void publish(const char *type, int count)
{
    for (int i = 0; i < count; i++)
        ck_assert_int_ge(bus_publish(admin, type, "1"), 0);
    ck_assert_int_eq(evbus_flush(admin, WAIT), 0);
}

static char *(*listing)(evbus *bus, int timeout_ms) = evbus_durables_json;

static size_t list(void)
{
    char *text = listing(admin, WAIT);
    must(text);
    json_decref(rows);
    rows = json_loads(text, 0, NULL);
    ck_assert_msg(rows, "%s", text);
    evbus_string_free(text);
    return json_array_size(rows);
}

static json_t *member(size_t row, const char *key)
{
    return json_object_get(json_array_get(rows, row), key);
}

static const char *text(size_t row, const char *key)
{
    return json_is_null(member(row, key)) ? "null" : json_string_value(member(row, key));
}

static long long number(size_t row, const char *key)
{
    return json_integer_value(member(row, key));
}

static void expect_error(int result, int code, const char *part)
{
    ck_assert_msg(result == code && strstr(evbus_last_error(), part), "%d: %s", result,
                  evbus_last_error());
}

START_TEST(lists_holders_and_lags_and_deletes_only_released_names)
{
    begin(_i);
    ck_assert_uint_eq(list(), 0);
    publish("order.paid", 1);
    evbus *worker = open_bus();
    subscribe(worker, "order.paid", "durable=audit");
    subscribe(worker, "order.paid", "leader=boss");
    subscribe(worker, "tick", "leader=boss");
    listing = evbus_durables_quick_json;
    ck_assert_uint_eq(list(), 3);
    listing = evbus_durables_json;
    ck_assert_uint_eq(list(), 3);
    ck_assert_str_eq(text(0, "name"), "audit");
    ck_assert_str_eq(text(1, "kind"), "leader");
    ck_assert_str_eq(text(2, "pattern"), "tick");
    ck_assert_int_gt(number(1, "fence"), 0);
    for (size_t i = 0; i < 3; i++)
        ck_assert_str_eq(text(i, "holder"), evbus_node(worker));
    expect_error(evbus_durable_delete(admin, "audit", WAIT), EVBUS_EREMOTE, evbus_node(worker));
    ck_assert_int_eq(evbus_close(worker, WAIT), 0);
    bus_end(worker);

    publish("order.paid", 7);
    ck_assert_uint_eq(list(), 3);
    for (size_t i = 0; i < 3; i++) {
        ck_assert_str_eq(text(i, "holder"), "null");
        ck_assert_int_eq(number(i, "lag_events"), i < 2 ? 7 : 0);
        ck_assert(json_is_false(member(i, "trimmed")));
    }
    ck_assert_int_eq(evbus_durable_delete(admin, "audit", WAIT), 1);
    expect_error(evbus_durable_delete(admin, "audit", WAIT), EVBUS_ENOENT, "no durable");
    expect_error(evbus_durable_delete(admin, "boss", WAIT), EVBUS_ENOENT, "no durable");
    ck_assert_uint_eq(list(), 2);
    ck_assert_int_eq(evbus_leader_delete(admin, "boss", WAIT), 1);
    expect_error(evbus_leader_delete(admin, "boss", WAIT), EVBUS_ENOENT, "no leader");
    ck_assert_uint_eq(list(), 0);
    end();
}
END_TEST

START_TEST(other_types_are_no_lag)
{
    begin(STANDALONE);
    evbus *worker = open_bus();
    subscribe(worker, "rare.*", "durable=audit");
    publish("common", 500);
    ck_assert_uint_eq(list(), 1);
    ck_assert_str_eq(text(0, "pattern"), "rare.*");
    ck_assert_int_eq(number(0, "lag_events") + number(0, "lag_ms"), 0);
    ck_assert_int_eq(evbus_close(worker, WAIT), 0);
    bus_end(worker);
    publish("rare.one", 1);
    list();
    ck_assert_int_gt(number(0, "lag_events"), 0);
    end();
}
END_TEST

/* 0: the index of types was evicted. 1: the caller has another channel.prefix. */
START_TEST(lag_of_unknown_types_is_reported)
{
    begin(STANDALONE);
    evbus *worker = open_bus();
    subscribe(worker, "job", "durable=audit");
    ck_assert_int_eq(evbus_close(worker, WAIT), 0);
    bus_end(worker);
    publish("job", 3);
    if (_i) {
        bus_end(admin);
        admin = server_bus(server, "channel.prefix", "other:", SETTINGS);
        expect_connected(admin, 15000);
    } else {
        ck_assert_int_eq(server_command(server, "DEL a[b]*:history:{0}:latest"), 1);
    }
    ck_assert_uint_eq(list(), 1);
    ck_assert_int_eq(number(0, "lag_events"), 3);
    end();
}
END_TEST

START_TEST(finds_keys_of_version_0_1_among_many_others)
{
    begin(STANDALONE);
    publish("order.paid", 10);
    server_command(server, "EVAL %s 0", "for i = 1, 30000 do redis.call('SET', 'k' .. i, 1) end");
    server_command(server, "SET a[b]*:durable:{0}:string 1");
    server_command(server, "HSET ab:durable:{0}:other-prefix place 1-1");
    server_command(server, "HSET a[b]*:durable:{0}:old place 1-2 owner x until 5");
    server_command(server, "PEXPIRE a[b]*:durable:{0}:old %d", 6 * 86400000);
    server_command(server, "XTRIM a[b]*:history:{0} MAXLEN 4");
    ck_assert_uint_eq(list(), 1);
    ck_assert_str_eq(text(0, "pattern"), "null");
    ck_assert_str_eq(text(0, "holder"), "null");
    ck_assert_int_ge(number(0, "idle_ms"), 86400000);
    ck_assert_int_eq(number(0, "lag_events"), 4);
    ck_assert(json_is_true(member(0, "trimmed")));
    expect_error(evbus_durable_delete(admin, "string", WAIT), EVBUS_ENOENT, "no durable");

    server_command(server, "ACL SETUSER default -scan");
    ck_assert_ptr_null(evbus_durables_json(admin, WAIT));
    expect_error(evbus_last_code(), EVBUS_EDENIED, "+scan");
    ck_assert_int_eq(evbus_durable_delete(admin, "old", WAIT), 1);
    end();
}
END_TEST

START_TEST(quick_listing_scans_a_large_database_once)
{
    begin(STANDALONE);
    listing = evbus_durables_quick_json;
    server_command(server, "HSET a[b]*:durable:{0}:old place 1-2");
    ck_assert_uint_eq(list(), 1);
    server_command(server, "EVAL %s 0", "for i = 1, 30000 do redis.call('SET', 'k' .. i, 1) end");
    list(); /* starts the scan */
    for (struct wait wait = wait_for(15000); list() == 0;)
        ck_assert(wait_more(&wait));
    server_command(server, "ACL SETUSER default -scan");
    subscribe(admin, "tick", "durable=audit");
    subscribe(admin, "tick", "leader=boss");
    ck_assert_uint_eq(list(), 3);
    ck_assert_int_eq(evbus_durable_delete(admin, "old", WAIT), 1);
    ck_assert_uint_eq(list(), 2);
    listing = evbus_durables_json;
    end();
}
END_TEST

static void expect_tool(const char *words, int status, const char *part)
{
    char command[600];
    snprintf(command, sizeof command,
             "%s -s %s -X 'key.prefix=a[b]*:' -X redis.connect.timeout=1m "
             "-X redis.ping.timeout=1m -X close.timeout=1m %s -W 1m",
             program_built("evbus"), server->socket, words);
    struct program *tool = program_start(NULL, (char *[]){"sh", "-c", command, NULL});
    program_end(tool);
    ck_assert_msg(tool->status == status && (strstr(tool->out, part) || strstr(tool->err, part)),
                  "%s: exit %d: %s%s", words, tool->status, tool->out, tool->err);
    program_free(tool);
}

START_TEST(tool_lists_and_deletes)
{
    begin(STANDALONE);
    expect_tool("durables", 0, "no durable subscriptions");
    evbus *worker = open_bus();
    subscribe(worker, "order.*", "durable=audit");
    subscribe(worker, "tick", "leader=boss");
    expect_tool("durables", 0, "audit  order.*");
    expect_tool("leaders", 0, evbus_node(worker));
    expect_tool("leaders --json", 0, "[{\"kind\":\"leader\",\"name\":\"boss\"");
    expect_tool("leaders boss", 2, "unexpected argument");
    expect_tool("durables delete", 2, "delete NAME");
    expect_tool("durables delete audit", 2, "confirm with --yes");
    expect_tool("durables delete audit --yes", 1, "is held by");
    ck_assert_int_eq(evbus_close(worker, WAIT), 0);
    bus_end(worker);
    expect_tool("durables delete audit --yes --json", 0, "\"changed\":true");
    expect_tool("durables delete audit --yes", 1, "there is no durable subscription audit");

    /* The token is ahead of the clock, from which a lost one would be rebuilt. */
    server_command(server, "HSET a[b]*:leader:{0}:boss fence 9000000000000");
    expect_tool("leaders delete boss", 2, "confirm with --yes");
    expect_tool("leaders delete boss --yes", 0, "leader boss: deleted");
    expect_tool("leaders", 0, "no leaders");
    worker = open_bus();
    subscribe(worker, "tock", "leader=boss");
    ck_assert_uint_eq(list(), 1);
    ck_assert_int_gt(number(0, "fence"), 9000000000000);
    ck_assert_int_eq(evbus_stat(worker, "gaps"), 0);
    expect_tool("leaders delete boss --yes", 1, "is held by");
    bus_end(worker);
    end();
}
END_TEST

/* The tool waits only briefly for the holder's name, whatever its timeout is. */
START_TEST(tool_names_the_service_of_a_holder)
{
    begin(STANDALONE);
    subscribe(admin, "order.*", "durable=audit");
    expect_tool("durables --json", 0, "\"service\":\"shop\"");
    end();
}
END_TEST

START_TEST(tool_cancels_a_scheduled_event)
{
    char words[100];
    begin(STANDALONE);
    evbus_event *event = evbus_event_new("trial.ended");
    evbus_event_set_delay(event, 3600000);
    ck_assert_int_ge(evbus_publish_event(admin, event, 0), 0);
    ck_assert_int_eq(evbus_flush(admin, WAIT), 0);
    snprintf(words, sizeof words, "cancel --json trial.ended %s", evbus_event_id(event));
    evbus_event_unref(event);
    expect_tool("cancel trial.ended", 2, "requires a TYPE and an ID");
    expect_tool(words, 0, "\"cancelled\":true");
    expect_tool(words, 1, "no scheduled event");
    end();
}
END_TEST

static const char *const lagging[] = {"durable=audit", "leader=boss ack=explicit", "from=all"};

static bool lags(void *sub)
{
    return evbus_sub_stat(sub, "lag_ms") >= 100;
}

static bool has_caught_up(void *sub)
{
    return evbus_sub_stat(sub, "lag_ms") == 0;
}

START_TEST(statistic_shows_the_lag_until_it_has_caught_up)
{
    evbus_event *event;
    begin(STANDALONE);
    evbus *worker = open_bus();
    evbus_queue *queue = evbus_queue_open(worker, "size=4");
    evbus_sub *sub = evbus_queue_subscribe(queue, "job", lagging[_i], 0);
    must(evbus_sub_wait(sub, WAIT) == 0);
    ck_assert_int_eq(evbus_sub_stat(sub, "lag_ms"), 0);
    publish("job", 40);
    ck_assert(until(lags, sub, 15000));
    for (int i = 0; i < 40; i++) {
        ck_assert_int_eq(evbus_queue_next(queue, WAIT, &event, NULL), 1);
        if (strstr(lagging[_i], "explicit"))
            evbus_event_ack(event);
        evbus_event_unref(event);
    }
    ck_assert_int_eq(evbus_queue_next(queue, 0, &event, NULL), 0);
    ck_assert(until(has_caught_up, sub, 15000));
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(worker);
    end();
}
END_TEST

START_TEST(lists_and_deletes_through_a_queue)
{
    evbus_event *answer;
    begin(STANDALONE);
    evbus *holder = open_bus();
    subscribe(holder, "order.*", "durable=audit");
    ck_assert_int_eq(evbus_close(holder, WAIT), 0);
    bus_end(holder);
    evbus_queue *answers = evbus_queue_open(admin, NULL);
    ck_assert_int_eq(evbus_queue_durables_json(answers, 1), 0);
    ck_assert_int_eq(evbus_queue_next(answers, WAIT, &answer, NULL), 1);
    ck_assert_msg(strstr(evbus_answer_text(answer), "\"audit\""), "%s", evbus_answer_text(answer));
    evbus_event_unref(answer);
    expect_error(evbus_queue_durable_delete(answers, "", 2), EVBUS_EINVAL, "has 1 to");
    ck_assert_int_eq(evbus_queue_durable_delete(answers, "audit", 3), 0);
    ck_assert_int_eq(evbus_queue_next(answers, WAIT, &answer, NULL), 1);
    ck_assert_int_eq(evbus_answer_error(answer), 0);
    evbus_event_unref(answer);
    ck_assert_uint_eq(list(), 0);
    evbus_queue_free(answers);
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("durables");
    suite_add_loop(suite, "topologies", lists_holders_and_lags_and_deletes_only_released_names, 120,
                   TOPOLOGIES);
    suite_add_loop(suite, "statistic", statistic_shows_the_lag_until_it_has_caught_up, 120, 3);
    suite_add_loop(suite, "unknown", lag_of_unknown_types_is_reported, 120, 2);
    suite_add(suite, "tool", tool_lists_and_deletes, 60);
    suite_add_realtime(suite, "service", tool_names_the_service_of_a_holder, 60);
    suite_add(suite, "cancel", tool_cancels_a_scheduled_event, 60);
    suite_add(suite, "rare", other_types_are_no_lag, 60);
    suite_add(suite, "quick", quick_listing_scans_a_large_database_once, 60);
    suite_add(suite, "old", finds_keys_of_version_0_1_among_many_others, 60);
    suite_add(suite, "queue", lists_and_deletes_through_a_queue, 60);
    return suite_run(suite, argc, argv);
}
