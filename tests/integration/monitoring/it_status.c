/* it_status.c - status reports through real servers: the library's list, the tool, doctor. */
#include "harness/bus.h"
#include "harness/callbacks.h"
#include "harness/cluster.h"
#include "harness/must.h"
#include "harness/program.h"
#include "harness/sentinel.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

enum { SOON = 10000, SILENT_MS = 1000, FLEET = 200 };

static struct server *server;
static atomic_int handled, entered, released;

static evbus *connected(evbus *bus)
{
    expect_connected(bus, SOON);
    return bus;
}

#define SERVICE(name, ...) connected(server_bus(server, "bus.name", name, __VA_ARGS__))

static json_t *list_of(evbus *bus, int wait_ms)
{
    char *text = evbus_services_json(bus, wait_ms);
    must(text);
    json_t *list = json_loads(text, JSON_REJECT_DUPLICATES, NULL);
    ck_assert_msg(list, "%s", text);
    evbus_string_free(text);
    return list;
}

/* Fails if the call takes its whole time: no bus that receives the request is silent. */
static json_t *quick_list_of(evbus *bus)
{
    int wait_ms = 2 * suite_patience(SOON);
    int64_t began_us = now_us();
    json_t *list = list_of(bus, wait_ms);
    ck_assert_int_lt((now_us() - began_us) / 1000, wait_ms / 2);
    return list;
}

/* `path` has member names and indexes, each followed by a slash. */
static json_t *at(json_t *json, const char *path)
{
    for (const char *end; (end = strchr(path, '/')); path = end + 1) {
        char name[64];
        snprintf(name, sizeof name, "%.*s", (int)(end - path), path);
        json = json_is_array(json) ? json_array_get(json, strtoul(name, NULL, 10))
                                   : json_object_get(json, name);
    }
    return json;
}

static void expect_json(json_t *json, const char *path, const char *expected)
{
    char *text = json_dumps(at(json, path), JSON_COMPACT | JSON_ENCODE_ANY);
    ck_assert_msg(text && !strcmp(text, expected), "%s is %s, not %s", path, text ? text : "absent",
                  expected);
    free(text);
}

static void subscribe(evbus *bus, const char *pattern, const char *options)
{
    must_subscribe(bus, pattern, options, handle_count, &handled);
}

static void check_topology(const char *url, const char *sharding)
{
#define OPEN(name, ...)                                                                            \
    connected(bus_with("redis.url", url, "cluster.sharding", sharding, "bus.name", name,           \
                       "key.prefix", sharding[0] == 'y' ? "a[1]:" : "b:", __VA_ARGS__))
    evbus *shop = OPEN("shop", "history.ttl", "1d", NULL), *billing = OPEN("billing", NULL);
    evbus *off = OPEN("off", "status.enabled", "no", NULL);
    evbus *tool = OPEN("tool", "bus.role", "observer", NULL);
    evbus *guest = OPEN("guest", "bus.role", "guest", NULL);
#undef OPEN
    atomic_store(&handled, 0);
    subscribe(billing, "order.paid", "group=invoices");
    for (int i = 0; i < 5; i++)
        bus_publish(shop, i % 2 ? "order.paid" : "order.created", "{\"card\":\"secret\"}");
    ck_assert_int_eq(evbus_flush(shop, suite_patience(SOON)), 0);
    expect_stat(billing, "group_acks", 2, SOON);

    json_t *list = quick_list_of(tool);
    expect_json(list, "complete/", "true");
    ck_assert_uint_eq(json_array_size(at(list, "services/")), 3);
    ck_assert_str_eq(json_string_value(at(list, "services/0/node/")), evbus_node(off));
    expect_json(list, "services/0/answered/", "false");
    expect_json(list, "services/1/name/", "\"billing\"");
    expect_json(list, "services/1/subscriptions/0/kind/", "\"group\"");
    expect_json(list, "services/1/subscriptions/0/name/", "\"invoices\"");
    expect_json(list, "services/1/subscriptions/0/handled/", "2");
    expect_json(list, "services/2/publishes/",
                "[{\"type\":\"order.created\",\"count\":3},{\"type\":\"order.paid\",\"count\":2}]");
    expect_json(list, "services/2/published/", "5");
    expect_json(list, "services/2/retention/history.ttl/", "\"24h\"");
    ck_assert_uint_eq(json_array_size(at(list, "guests/")), 1);
    expect_json(list, "guests/0/retention/", "{}");
    json_decref(list);

    list = quick_list_of(off); /* a bus always includes itself */
    expect_json(list, "services/1/name/", "\"off\"");
    json_decref(list);
    ck_assert_int_eq(evbus_stat(shop, "published_redis"), 5);
    ck_assert_int_eq(evbus_stat(shop, "acked"), 5);
    ck_assert_int_eq(evbus_stat(shop, "received") + evbus_stat(tool, "received"), 0);
    ck_assert_int_eq(evbus_stat(shop, "decode_errors") + evbus_stat(tool, "decode_errors"), 0);
    evbus *all[] = {shop, billing, off, tool, guest};
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++)
        bus_end(all[i]);
}

START_TEST(lists_a_standalone_server)
{
    server = server_start(NULL);
    check_topology(server->url, server_sharding());
    server_free(server);
}
END_TEST

START_TEST(lists_a_sharded_cluster)
{
    struct cluster cluster;
    cluster_start(&cluster, 2, false);
    check_topology(cluster.url, "yes");
    cluster_free(&cluster);
}
END_TEST

/* Redis counts and lists only the clients of one node, so the call cannot know when to end. */
START_TEST(unsharded_cluster_includes_buses_on_other_nodes)
{
    struct cluster cluster;
    evbus *attached[2];
    cluster_start(&cluster, 2, false);
    for (int i = 0; i < 2; i++) {
        char url[40];
        snprintf(url, sizeof url, "redis://127.0.0.1:%d", cluster.node[i]->port);
        attached[i] = connected(bus_with("redis.url", url, "bus.name", "attached", NULL));
    }
    evbus *tool = connected(
        bus_with("redis.url", cluster.url, "cluster.sharding", "no", "bus.name", "tool", NULL));
    json_t *list = list_of(tool, suite_stretched(SILENT_MS));
    expect_json(list, "complete/", "false");
    ck_assert_ptr_nonnull(strstr(json_string_value(at(list, "note/")), "other nodes"));
    expect_json(list, "services/0/name/", "\"attached\"");
    expect_json(list, "services/1/name/", "\"attached\"");
    expect_json(list, "services/2/name/", "\"tool\"");
    json_decref(list);
    bus_end(tool);
    bus_end(attached[0]);
    bus_end(attached[1]);
    cluster_free(&cluster);
}
END_TEST

START_TEST(pattern_group_member_is_listed_once)
{
    if (server_skip_in_cluster("a group with a pattern needs one partition"))
        return;
    server = server_start(NULL);
    evbus *billing = SERVICE("billing", NULL);
    subscribe(billing, "order.*", "group=invoices");
    bus_publish(billing, "order.paid", NULL);
    expect_stat(billing, "group_acks", 1, SOON);
    json_t *list = quick_list_of(billing);
    ck_assert_uint_eq(json_array_size(at(list, "services/0/subscriptions/")), 1);
    expect_json(list, "services/0/subscriptions/0/kind/", "\"group\"");
    expect_json(list, "services/0/subscriptions_omitted/", "0");
    json_decref(list);
    bus_end(billing);
    server_free(server);
}
END_TEST

START_TEST(lists_a_master_behind_sentinels)
{
    struct sentinels all;
    char url[200];
    sentinels_start(&all, NULL);
    snprintf(url, sizeof url, "redis-sentinel://127.0.0.1:%d/mymaster", all.watch[0]->port);
    check_topology(url, "yes");
    sentinels_end(&all);
}
END_TEST

static int block_loop(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)event;
    (void)user;
    atomic_store(&entered, 1);
    until_count(&released, 1, 3 * SOON);
    return 0;
}

static evbus *blocked_service(void)
{
    evbus *bus = SERVICE("blocked", NULL);
    bus_subscribe(bus, "block", "scope=local deliver=loop", block_loop, NULL);
    bus_publish(bus, "block", NULL);
    expect_count(&entered, 1, SOON);
    return bus;
}

START_TEST(blocked_loop_is_silent)
{
    server = server_start(NULL);
    evbus *blocked = blocked_service(), *tool = SERVICE("tool", "bus.role", "guest", NULL);
    json_t *list = list_of(tool, SILENT_MS);
    ck_assert_str_eq(json_string_value(at(list, "services/0/node/")), evbus_node(blocked));
    expect_json(list, "services/0/answered/", "false");
    expect_json(list, "services/0/name/", "\"blocked\"");
    ck_assert_int_eq(json_integer_value(at(list, "services/0/pid/")), getpid());
    expect_json(list, "complete/", "true");
    json_decref(list);

    server_command(server, "ACL SETUSER default -pubsub");
    list = list_of(tool, SILENT_MS);
    expect_json(list, "complete/", "false");
    const char *note = json_string_value(at(list, "note/"));
    ck_assert_msg(strstr(note, "+pubsub|channels") && strstr(note, "1 of the 1"), "%s", note);
    json_decref(list);

    atomic_store(&released, 1);
    list = quick_list_of(tool);
    expect_json(list, "services/0/name/", "\"blocked\"");
    json_decref(list);
    ck_assert_int_eq(evbus_stat(tool, "decode_errors"), 0);
    bus_end(blocked);
    bus_end(tool);
    server_free(server);
}
END_TEST

static bool all_lag(void *tool)
{
    json_t *list = quick_list_of(tool), *subs = at(list, "services/0/subscriptions/");
    bool all = json_array_size(subs) == 2 && json_integer_value(at(subs, "0/lag_ms/")) >= 100 &&
               json_integer_value(at(subs, "1/lag_ms/")) >= 100;
    json_decref(list);
    return all;
}

START_TEST(a_small_backlog_has_a_lag)
{
    server = server_start(NULL);
    evbus *slow = SERVICE("slow", NULL), *tool = SERVICE("tool", "bus.role", "guest", NULL);
    evbus_queue *queue = evbus_queue_open(slow, NULL);
    evbus_sub *pulled = evbus_queue_subscribe(queue, "remote", NULL, 0);
    must_confirm(pulled);
    bus_subscribe(slow, "own", "scope=local deliver=workers", block_loop, NULL);
    bus_publish(slow, "own", NULL);
    bus_publish(slow, "own", NULL);
    bus_publish(tool, "remote", NULL);
    ck_assert(until(all_lag, tool, SOON));
    atomic_store(&released, 1);
    evbus_unsubscribe(pulled);
    evbus_queue_free(queue);
    bus_end(slow);
    bus_end(tool);
    server_free(server);
}
END_TEST

START_TEST(refused_status_channel_does_not_degrade)
{
    if (server_skip_in_cluster("creates a user on one node"))
        return;
    server = server_start("user narrow on >pw +@all ~* resetchannels &evbus:events:* "
                          "&evbus:inbox:groups &evbus:inbox:????????????????");
    evbus *narrow = SERVICE("narrow", "redis.username", "narrow", "redis.password", "pw",
                            "redis.ping.interval", "20ms", NULL);
    evbus *other = SERVICE("other", NULL);
    subscribe(narrow, "a", NULL);
    json_t *list = quick_list_of(other);
    expect_json(list, "services/0/answered/", "false");
    json_decref(list);
    ck_assert_ptr_null(evbus_services_json(narrow, suite_patience(SOON)));
    ck_assert_int_eq(evbus_last_code(), EVBUS_EDENIED);
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "&evbus:inbox:status"));
    expect_stat(narrow, "bytes_in", evbus_stat(narrow, "bytes_in") + 2000, SOON); /* heartbeats */
    bus_publish(other, "a", NULL);
    expect_count(&handled, 1, SOON);
    char *health = evbus_health_json(narrow);
    ck_assert_msg(strstr(health, "\"status\":\"healthy\""), "%s", health);
    evbus_string_free(health);
    ck_assert_int_eq(evbus_stat(narrow, "disconnects"), 0);
    ck_assert_int_eq(evbus_stat(narrow, "refused_subscriptions"), 0);
    char *errors = server_text(server, "INFO errorstats");
    ck_assert_msg(strstr(errors, "NOPERM:count=4\r"), "%s", errors); /* 3 SUBSCRIBE, PUBLISH */
    free(errors);
    bus_end(narrow);
    bus_end(other);
    server_free(server);
}
END_TEST

static void count_complete(const char *text, int error, void *user)
{
    if (error == 0 && strstr(text, "\"name\":\"shop\"") && !strstr(text, "\"answered\":false"))
        atomic_fetch_add((atomic_int *)user, 1);
}

START_TEST(simultaneous_requesters_get_complete_lists)
{
    enum { REQUESTERS = 6 };
    evbus *tools[REQUESTERS];
    server = server_start(NULL);
    evbus *shop = SERVICE("shop", NULL);
    for (int i = 0; i < REQUESTERS; i++)
        tools[i] = SERVICE("tool", "bus.role", "guest", NULL);
    server_command(server, "EVAL %s 0",
                   "for i = 1, 5000 do "
                   "redis.call('PUBLISH', 'evbus:inbox:status', 'status? 0123456789abcdef') end");
    for (int i = 0; i < 2 * REQUESTERS; i++)
        ck_assert_int_eq(
            evbus_services_json_async(tools[i / 2], suite_patience(SOON), count_complete, &handled),
            0);
    expect_count(&handled, 2 * REQUESTERS, SOON);
    ck_assert_int_lt(evbus_stat(shop, "bytes_out"), 200000); /* a reply to each would be 3 MB */
    for (int i = 0; i < REQUESTERS; i++)
        bus_end(tools[i]);
    bus_end(shop);
    server_free(server);
}
END_TEST

/* ---- the tool ---- */

static struct program *tool_start(const char *script)
{
    char line[600];
    program_set_patience();
    snprintf(line, sizeof line, "set -- %s -u %s -X cluster.sharding=%s; %s",
             program_built("evbus"), server->url, server_sharding(), script);
    return program_start(NULL, (char *[]){"sh", "-c", line, NULL});
}

/* Runs of spaces count as one. */
static void expect_tool(const char *script, int status, const char *const texts[])
{
    struct program *tool = tool_start(script);
    ck_assert_msg(program_end(tool) == status, "%d: %s", tool->status, tool->err);
    char *to = tool->out;
    for (const char *from = tool->out; *from; from++)
        if (*from != ' ' || from[1] != ' ')
            *to++ = *from;
    *to = '\0';
    for (; *texts; texts++)
        ck_assert_msg(strstr(tool->out, *texts) || strstr(tool->err, *texts), "no \"%s\" in %s%s",
                      *texts, tool->out, tool->err);
    program_free(tool);
}

#define EXPECT_TOOL(script, status, ...)                                                           \
    expect_tool(script, status, (const char *const[]){__VA_ARGS__, NULL})

START_TEST(doctor_shows_recorded_limits)
{
    server = server_start(NULL);
    evbus *audit = SERVICE("audit", "history.ttl", "8d", "history.max.bytes", "1GiB", NULL),
          *mail = SERVICE("mail", NULL);
    EXPECT_TOOL("\"$@\" doctor -W 60s --json", 0, "history.ttl=192h is recorded until 2",
                "history.max.bytes=1GiB is recorded until 2",
                "UTC, for services that do not set it", "the same in the 2 services");
    EXPECT_TOOL("\"$@\" doctor -W 60s --json | grep -c 'no connected service'", 1, "0");
    must_close(audit);
    server_command(server, "CONFIG SET maxmemory 512mb");
    EXPECT_TOOL("\"$@\" doctor -W 60s --json", 0, "UTC, but no connected service sets it",
                "Set history.ttl in a service", "the history alone may take 1024 MiB");
    bus_end(mail);
    server_free(server);
}
END_TEST

START_TEST(tool_shows_losses_leaders_and_retention)
{
    server = server_start(NULL);
    evbus *shop = SERVICE("shop", "history.ttl", "60m", "lease.ttl", "60s", NULL),
          *mail = SERVICE("mail", NULL);
    evbus_sub *leader = bus_subscribe(shop, "tick", "leader=cron", handle_count, &handled);
    evbus_queue *queue = evbus_queue_open(mail, "size=4 full=drop-oldest");
    evbus_sub *sub = evbus_queue_subscribe(queue, "order.paid", NULL, 0);
    must_confirm(sub);
    ck_assert(until(sub_is_leading, leader, SOON));
    for (int i = 0; i < 10; i++)
        bus_publish(shop, "order.paid", NULL);
    expect_stat(mail, "dropped", 6, SOON);

    EXPECT_TOOL("\"$@\" services -W 60s --wait 60s", 0, " 0 4 ", " 0 6 - slow, lost events\nshop ",
                " 0 cron ok\n");
    EXPECT_TOOL("\"$@\" services -W 60s --wait 60s mail", 0, "lost dropped 6\n",
                "order.paid plain - 4 ");
    EXPECT_TOOL("\"$@\" services -W 60s --wait 60s shop", 0, "ok, leading\n", "order.paid 10\n");
    EXPECT_TOOL("\"$@\" services -W 60s --wait 60s --json shop", 0, "\"leading\":true");
    EXPECT_TOOL("\"$@\" services -W 60s --wait 60s nobody", 1,
                "no service with the name or node nobody");
    EXPECT_TOOL("\"$@\" services -W 60s --wait 60s --interval 1h | head -n 1", 0, "NAME NODE");
    EXPECT_TOOL("\"$@\" doctor -W 60s", 0, "the same in the 2 services");
    evbus *audit = SERVICE("audit", "history.ttl", "7d", NULL);
    EXPECT_TOOL("\"$@\" doctor -W 60s --json", 0, "disagree on history.ttl (168h in audit",
                ", 1h in ");
    evbus *off = SERVICE("off", "status.enabled", "no", NULL);
    EXPECT_TOOL("\"$@\" services -W 60s --wait 60s off", 1, "has answered, but it may be among");
    bus_end(off);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(audit);
    bus_end(mail);
    bus_end(shop);
    server_free(server);
}
END_TEST

/* Returns how many milliseconds the tool took. */
static int64_t list_a_fleet(void)
{
    static evbus *fleet[FLEET];
    struct rlimit files;
    ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &files), 0);
    files.rlim_cur = files.rlim_max < 4096 ? files.rlim_max : 4096;
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &files), 0);
    server = server_start(NULL);
    for (int i = 0; i < FLEET; i++)
        fleet[i] = SERVICE("worker", NULL);
    int64_t began_us = now_us();
    struct program *tool = tool_start("\"$@\" services -W 60s --wait 60s");
    ck_assert_int_eq(program_end(tool), 0);
    int64_t took_ms = (now_us() - began_us) / 1000;
    int lines = 0;
    for (const char *line = tool->out; (line = strstr(line, "\nworker ")); line++)
        lines++;
    printf("listed %d buses in %lld ms\n", lines, (long long)took_ms);
    ck_assert_int_eq(lines, FLEET);
    program_free(tool);
    for (int i = 0; i < FLEET; i++)
        evbus_free(fleet[i]);
    server_free(server);
    return took_ms;
}

START_TEST(tool_lists_200_buses)
{
    list_a_fleet();
}
END_TEST

START_TEST(tool_lists_200_buses_within_2_seconds)
{
    ck_assert_int_lt(list_a_fleet(), suite_promise(2000));
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("status");
    suite_add(suite, NULL, lists_a_standalone_server, 60);
    suite_add(suite, NULL, lists_a_sharded_cluster, 60);
    suite_add(suite, NULL, pattern_group_member_is_listed_once, 60);
    suite_add(suite, NULL, lists_a_master_behind_sentinels, 60);
    suite_add(suite, NULL, a_small_backlog_has_a_lag, 60);
    suite_add(suite, NULL, refused_status_channel_does_not_degrade, 60);
    suite_add(suite, NULL, simultaneous_requesters_get_complete_lists, 60);
    suite_add(suite, NULL, tool_shows_losses_leaders_and_retention, 60);
    suite_add(suite, NULL, doctor_shows_recorded_limits, 60);
    suite_add(suite, NULL, tool_lists_200_buses, 60);
    suite_add_realtime(suite, NULL, tool_lists_200_buses_within_2_seconds, 60);
    /* In these, the wait must expire, and only after everybody else has answered. */
    suite_add_realtime(suite, NULL, unsharded_cluster_includes_buses_on_other_nodes, 60);
    suite_add_realtime(suite, NULL, blocked_loop_is_silent, 60);
    return suite_run(suite, argc, argv);
}
