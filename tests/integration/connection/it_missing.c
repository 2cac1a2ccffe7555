/* it_missing.c - servers that lack a command (rename-command, as on hosted ones): what needs it is
 * refused by a sentence with its name, all else works, and health names it. */
#include "base/list.h"
#include "harness/bus.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { WAYS = 7 };

static const struct {
    const char *name, *pattern, *options, *type;
} ways[WAYS] = {
    {"plain", "plain", "scope=redis", "plain"}, {"pattern", "p.*", "scope=redis", "p.a"},
    {"replay", "replay", "from=all", "replay"}, {"durable", "durable", "durable=d", "durable"},
    {"group", "group", "group=g", "group"},     {"claim", "claim", "claim=yes", "claim"},
    {"leader", "leader", "leader=l", "leader"},
};

#define ALL "plain pattern replay durable group claim leader "

static const struct {
    const char *command, *works;
    enum { UNUSED, NAMED /* in health */, NO_HISTORY /* and durable= says so */ } loss;
} rows[] = {
    {"HELLO", ALL, NAMED},
    {"CLIENT", ALL, NAMED},
    {"PING", ALL, NAMED},
    {"EVALSHA", ALL, NAMED},
    {"SELECT", ALL, UNUSED},
    {"UNSUBSCRIBE", ALL, UNUSED},
    {"PUNSUBSCRIBE", ALL, UNUSED},
    {"MEMORY", ALL, UNUSED},
    {"DEL", ALL, UNUSED},
    {"PTTL", ALL, UNUSED},
    {"ZADD", ALL, UNUSED},
    {"ZRANGE", ALL, UNUSED},
    {"ZREMRANGEBYSCORE", ALL, UNUSED},
    {"PUBLISH", "", NAMED},
    {"SUBSCRIBE", "pattern group ", NAMED},
    {"PSUBSCRIBE", "plain replay durable group claim leader ", NAMED},
    /* Without history, and with it what can do without. */
    {"HSETNX", ALL, NO_HISTORY},
    {"XLEN", ALL, NO_HISTORY},
    {"XREVRANGE", ALL, NO_HISTORY},
    {"XTRIM", ALL, NO_HISTORY},
    {"GET", "plain pattern replay durable leader ", NO_HISTORY},
    {"SET", "plain pattern replay durable leader ", NO_HISTORY},
    {"HSCAN", "plain pattern replay durable claim leader ", NO_HISTORY},
    {"XADD", "plain pattern replay durable claim leader ", NO_HISTORY},
    {"XINFO", "plain pattern replay durable claim leader ", NO_HISTORY},
    {"EVAL", "plain pattern replay durable ", NO_HISTORY},
    {"TIME", "plain pattern replay durable claim ", NO_HISTORY},
    {"PEXPIRE", "plain pattern replay durable claim ", NO_HISTORY},
    {"HGET", "plain pattern replay durable claim ", NO_HISTORY},
    {"HSET", "plain pattern replay durable claim ", NO_HISTORY},
    {"HDEL", "plain pattern replay durable group claim ", NO_HISTORY},
    {"HMGET", "plain pattern replay durable claim ", NO_HISTORY},
    /* Groups alone. */
    {"XRANGE", "plain pattern replay durable claim leader ", NAMED},
    {"XREADGROUP", "plain pattern replay durable claim leader ", NAMED},
    {"XACK", "plain pattern replay durable claim leader ", NAMED},
    {"XDEL", "plain pattern replay durable claim leader ", NAMED},
    {"XCLAIM", "plain pattern replay durable claim leader ", NAMED},
    {"XPENDING", "plain pattern replay durable claim leader ", NAMED},
    {"XGROUP", "plain pattern replay durable claim leader ", NAMED},
};

static bool works(int row, int way)
{
    return strstr(rows[row].works, ways[way].name) != NULL;
}

static bool is_refused(int row, int way)
{
    if (!strcmp(rows[row].command, "PUBLISH")) /* all may listen, but to nothing */
        return !strcmp(ways[way].name, "group");
    if (!strcmp(ways[way].name, "claim") && rows[row].loss == NO_HISTORY) /* its events may wait */
        return false;
    return !works(row, way) || (rows[row].loss == NO_HISTORY && !strcmp(ways[way].name, "durable"));
}

static void expect_named(evbus *bus, const char *command)
{
    char named[64], *health = evbus_health_json(bus);
    snprintf(named, sizeof named, "\"missing_commands\":\"%s\"", command);
    ck_assert_msg(strstr(health, named) != NULL, "%s in %s", command, health);
    free(health);
}

START_TEST(one_command_less)
{
    const char *command = rows[_i].command;
    char lines[80];
    atomic_int counts[WAYS] = {0};
    evbus_sub *subs[WAYS];
    snprintf(lines, sizeof lines, "rename-command %s \"\"\n", command);
    struct server *server = server_start(lines);
    evbus *to = server_bus(server, "redis.ping.interval", "200ms", NULL);
    expect_connected(to, SOON);
    for (int i = 0; i < WAYS; i++)
        subs[i] = bus_subscribe(to, ways[i].pattern, ways[i].options, handle_count, &counts[i]);
    for (int i = 0; i < WAYS; i++) {
        int rc = evbus_sub_wait(subs[i], suite_patience(SOON));
        bool refused = is_refused(_i, i);
        ck_assert_msg(rc == (refused ? EVBUS_EDENIED : 0), "%s: %d %s", ways[i].name, rc,
                      evbus_last_error());
        ck_assert_msg(!refused || strstr(evbus_last_error(), command), "%s: %s", ways[i].name,
                      evbus_last_error());
    }
    evbus *from = server_bus(server, "redis.ping.interval", "200ms", NULL);
    expect_connected(from, SOON); /* by then it has read the registry of groups */
    for (int i = 0; i < WAYS; i++)
        bus_publish(from, ways[i].type, "{}");
    for (int i = 0; i < WAYS; i++)
        if (works(_i, i))
            expect_count(&counts[i], 1, SOON);
    for (int i = 0; i < WAYS; i++)
        ck_assert_msg(works(_i, i) || atomic_load(&counts[i]) == 0, "%s", ways[i].name);
    if (rows[_i].loss != UNUSED)
        expect_named(to, command);
    bus_end(from);
    bus_end(to);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("missing");
    TCase *tests = tcase_create("missing");
    tcase_set_timeout(tests, 60);
    tcase_add_loop_test(tests, one_command_less, 0, EVB_COUNT(rows));
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
