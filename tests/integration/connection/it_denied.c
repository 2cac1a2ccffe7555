/* it_denied.c - a command that Redis refuses is retried with backoff, and the refusal is named. */
#include "base/list.h"
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    MEASURE_US = 200000,
    MOST_PER_SECOND = 1500 /* round trips; a retry without backoff makes 20,000 and more */
};

static long long server_stat(struct server *server, const char *name)
{
    char *text = server_text(server, "INFO stats");
    const char *at = strstr(text, name);
    ck_assert_ptr_nonnull(at);
    long long value = atoll(at + strlen(name) + 1);
    free(text);
    return value;
}

static void expect_backoff(struct server *server, const char *what)
{
    int64_t since_us = now_us();
    long long before = server_stat(server, "total_reads_processed");
    nap_us(MEASURE_US);
    long long reads = server_stat(server, "total_reads_processed") - before;
    long long rate = reads * 1000000 / (now_us() - since_us);
    ck_assert_msg(rate < MOST_PER_SECOND, "%s: %lld round trips a second", what, rate);
}

static void set_rule(struct server *server, const char *rule)
{
    ck_assert_int_eq(server_command(server, "ACL SETUSER app %s", rule), 0);
}

static struct server *server_with_user(const char *lines)
{
    struct server *server = server_start(lines);
    ck_assert_int_eq(server_command(server, "ACL SETUSER app on >secret ~* &* +@all"), 0);
    return server;
}

static evbus *bus_of_user(struct server *server, const char *replicas)
{
    return server_bus(server, "redis.username", "app", "redis.password", "secret",
                      "redis.ping.interval", "200ms", "publish.replicas", replicas, NULL);
}

static bool flush_says(evbus *bus, const char *text)
{
    struct wait wait = wait_for(SOON);
    do
        ck_assert_int_eq(evbus_flush(bus, 20), EVBUS_ETIMEDOUT);
    while (!strstr(evbus_last_error(), text) && wait_more(&wait));
    return strstr(evbus_last_error(), text) != NULL;
}

static const struct {
    const char *lines, *rule, *remedy;
} waits[] = {
    {"", "-wait", "the user needs +wait"},
    {"rename-command WAIT \"\"\n", "+@all", "the server has no WAIT"},
};

START_TEST(refused_wait_backs_off_and_is_named)
{
    struct server *server = server_with_user(waits[_i].lines);
    set_rule(server, waits[_i].rule);
    evbus *bus = bus_of_user(server, "1");
    expect_connected(bus, SOON);
    bus_publish(bus, "t", "{}");
    expect_backoff(server, "WAIT");
    must(flush_says(bus, waits[_i].remedy));
    char *health = evbus_health_json(bus);
    ck_assert_msg(strstr(health, waits[_i].remedy), "%s", health);
    free(health);
    ck_assert_int_eq(evbus_close(bus, 50), EVBUS_ETIMEDOUT);
    ck_assert_msg(strstr(evbus_last_error(), waits[_i].remedy), "%s", evbus_last_error());
    bus_end(bus);
    server_free(server);
}
END_TEST

/* HEXISTS stands in for a WAIT that returns 0 at once, as that of the in-process server does. */
START_TEST(wait_that_does_not_block_backs_off)
{
    struct server *server =
        server_with_user("rename-command WAIT \"\"\nrename-command HEXISTS WAIT\n");
    evbus *bus = bus_of_user(server, "1");
    expect_connected(bus, SOON);
    bus_publish(bus, "t", "{}");
    expect_backoff(server, "WAIT");
    evbus_close(bus, 0);
    bus_end(bus);
    server_free(server);
}
END_TEST

static bool has_no_error(void *bus)
{
    char *health = evbus_health_json(bus);
    bool none = strstr(health, "\"last_error\":null") != NULL;
    free(health);
    return none;
}

START_TEST(granted_wait_acknowledges_the_backlog)
{
    char lines[80];
    struct server *master = server_plan(true, "repl-diskless-sync-delay 0");
    server_run(master);
    snprintf(lines, sizeof lines, "replicaof 127.0.0.1 %d", master->port);
    struct server *replica = server_start(lines);
    ck_assert_int_eq(server_command(master, "ACL SETUSER app on >secret ~* &* +@all -wait"), 0);
    evbus *bus = bus_of_user(master, "1");
    expect_connected(bus, SOON);
    bus_publish(bus, "t", "{}");
    must(flush_says(bus, "+wait"));
    set_rule(master, "+wait");
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    ck_assert(until(has_no_error, bus, SOON));
    bus_end(bus);
    server_free(replica);
    server_free(master);
}
END_TEST

static const struct {
    const char *setting, *value, *normal, *code;
} conditions[] = {
    {"min-replicas-to-write", "1", "0", "NOREPLICAS"},
    {"maxmemory", "1", "0", "OOM"},
};

START_TEST(flush_names_a_transient_refusal)
{
    struct server *server = server_with_user("");
    evbus *bus = bus_of_user(server, "0");
    const char *setting = conditions[_i].setting;
    expect_connected(bus, SOON);
    ck_assert_int_eq(server_command(server, "CONFIG SET %s %s", setting, conditions[_i].value), 0);
    bus_publish(bus, "t", "{}");
    must(flush_says(bus, conditions[_i].code));
    ck_assert_msg(strstr(evbus_last_error(), setting), "%s", evbus_last_error());
    expect_backoff(server, setting);
    ck_assert_int_eq(server_command(server, "CONFIG SET %s %s", setting, conditions[_i].normal), 0);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    bus_end(bus);
    server_free(server);
}
END_TEST

/* What the library and its scripts send to a single server once they are logged in. */
static const char *const commands[] = {
    "publish",   "subscribe", "psubscribe", "unsubscribe", "punsubscribe",
    "hello",     "ping",      "client",     "eval",        "evalsha",
    "time",      "get",       "set",        "del",         "pexpire",
    "pttl",      "hget",      "hset",       "hsetnx",      "hmget",
    "hdel",      "hscan",     "xadd",       "xlen",        "xrange",
    "xrevrange", "xtrim",     "xinfo",      "xreadgroup",  "xack",
    "xdel",      "xclaim",    "xgroup",     "xpending",    "memory",
    "zadd",      "zcard",     "zrange",     "pubsub",      "zremrangebyscore",
};

static const struct {
    const char *pattern, *options, *type;
} features[] = {
    {"plain", "scope=redis", "plain"},   {"p.*", "scope=redis", "p.a"},
    {"replay", "from=all", "replay"},    {"last", "from=last", "last"},
    {"durable", "durable=d", "durable"}, {"group", "group=g", "group"},
    {"fed.*", "group=f", "fed.a"},       {"claim", "claim=yes", "claim"},
    {"leader", "leader=l", "leader"},    {"fails", "group=r", "fails"},
};

static int handle(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)user;
    return strcmp(evbus_event_type(event), "fails") == 0 ? -1 : 0;
}

static void use_all_features(evbus *bus)
{
    for (size_t i = 0; i < EVB_COUNT(features); i++) {
        evbus_event *event = evbus_event_new(features[i].type);
        evbus_event_set_delay(event, 20);
        evbus_publish_event(bus, event, 0);
        evbus_event_unref(event);
        evbus_publish(bus, features[i].type, "{}");
    }
    evbus_claim(bus, "key", 1000, 20);
    evbus_release(bus, "key");
}

enum { DENIED_FROM_THE_START, DENIED_LATER, RENAMED, WAYS };

START_TEST(no_refused_command_is_retried_without_backoff)
{
    char lines[80] = "", rule[40], what[80];
    const char *command = commands[_i / WAYS];
    int way = _i % WAYS;
    evbus_sub *subs[EVB_COUNT(features)];
    snprintf(rule, sizeof rule, "-%s", command);
    snprintf(what, sizeof what, "%s, way %d", command, way);
    if (way == RENAMED && strcmp(command, "ping") != 0) /* the harness needs it */
        snprintf(lines, sizeof lines, "rename-command %s \"\"\n", command);
    struct server *server = server_with_user(lines);
    if (way == DENIED_FROM_THE_START)
        set_rule(server, rule);
    evbus *from = bus_of_user(server, "0"), *to = bus_of_user(server, "0");
    expect_connected(from, SOON);
    for (size_t i = 0; i < EVB_COUNT(features); i++)
        subs[i] = bus_subscribe(to, features[i].pattern, features[i].options, handle, NULL);
    for (size_t i = 0; i < EVB_COUNT(features); i++)
        ck_assert_msg(evbus_sub_wait(subs[i], suite_patience(SOON)) != EVBUS_ETIMEDOUT, "%s: %s",
                      what, evbus_last_error());
    if (way == DENIED_LATER)
        set_rule(server, rule);
    use_all_features(from);
    ck_assert_msg(evbus_flush(from, suite_patience(SOON)) != EVBUS_ETIMEDOUT, "%s: %s", what,
                  evbus_last_error());
    bus_unsubscribe(subs[0]);
    bus_unsubscribe(subs[1]);
    expect_backoff(server, what);
    evbus_close(from, 0);
    evbus_close(to, 0);
    bus_end(from);
    bus_end(to);
    server_free(server);
}
END_TEST

static const char *const cluster_commands[] = {"spublish", "ssubscribe", "cluster", "set", "eval"};

START_TEST(no_refused_command_of_a_cluster_is_retried_without_backoff)
{
    struct cluster cluster;
    char rule[40];
    cluster_start(&cluster, 1, false);
    struct server *server = cluster.node[0];
    ck_assert_int_eq(server_command(server, "ACL SETUSER app on >secret ~* &* +@all"), 0);
    snprintf(rule, sizeof rule, "-%s", cluster_commands[_i]);
    set_rule(server, rule);
    evbus *bus = bus_with("redis.url", cluster.url, "redis.username", "app", "redis.password",
                          "secret", NULL);
    bus_subscribe(bus, "plain", "scope=redis", handle, NULL);
    bus_subscribe(bus, "group", "group=g", handle, NULL);
    use_all_features(bus);
    expect_backoff(server, rule);
    evbus_close(bus, 0);
    bus_end(bus);
    cluster_free(&cluster);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("denied");
    TCase *named = tcase_create("named"), *sweep = tcase_create("sweep");
    TCase *cluster = tcase_create("cluster");
    tcase_set_timeout(cluster, 120);
    tcase_set_timeout(named, 120);
    tcase_set_timeout(sweep, 120);
    tcase_add_loop_test(named, refused_wait_backs_off_and_is_named, 0, EVB_COUNT(waits));
    tcase_add_test(named, wait_that_does_not_block_backs_off);
    tcase_add_test(named, granted_wait_acknowledges_the_backlog);
    tcase_add_loop_test(named, flush_names_a_transient_refusal, 0, EVB_COUNT(conditions));
    tcase_add_loop_test(sweep, no_refused_command_is_retried_without_backoff, 0,
                        WAYS * EVB_COUNT(commands));
    tcase_add_loop_test(cluster, no_refused_command_of_a_cluster_is_retried_without_backoff, 0,
                        EVB_COUNT(cluster_commands));
    suite_add_tcase(suite, cluster);
    suite_add_tcase(suite, named);
    suite_add_tcase(suite, sweep);
    return suite_run(suite, argc, argv);
}
