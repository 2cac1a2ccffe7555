/* it_mark_expiry.c - the mark of a publisher that has closed expires within minutes, unless the next
 * process needs it to resend events from the outbox file. */
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MINUTE_MS = 60000, HOUR_MS = 60 * MINUTE_MS };

/* In milliseconds; 0: the server has no mark. */
static long long longest_lifetime(struct server *server)
{
    static const char script[] =
        "local longest = 0 for _, key in ipairs(redis.call('KEYS', '*:mark:*')) do "
        "longest = math.max(longest, redis.call('PTTL', key)) end return longest";
    return server_command(server, "EVAL %s 0", script);
}

static void expect_minutes(struct server *server)
{
    EXPECT_SOON(longest_lifetime(server) <= 10 * MINUTE_MS);
    ck_assert_int_gt(longest_lifetime(server), 5 * MINUTE_MS);
}

/* The types fall into several partitions of a Cluster. */
static void publish_types(evbus *bus)
{
    char type[16];
    for (int i = 0; i < 50; i++) {
        snprintf(type, sizeof type, "t%d", i);
        bus_publish(bus, type, "1");
    }
    must(evbus_flush(bus, suite_patience(SOON)) == 0);
}

static const char *const roles[] = {"service", "guest"};

START_TEST(closing_shortens_the_lifetime_of_the_mark)
{
    if (server_skip_in_cluster("KEYS reaches one node"))
        return;
    struct server *server = server_start(NULL);
    evbus *bus = server_bus(server, "bus.role", roles[_i], NULL);
    publish_types(bus);
    ck_assert_int_gt(longest_lifetime(server), 23 * HOUR_MS);

    must_close(bus);
    expect_minutes(server);
    server_free(server);
}
END_TEST

/* Without closing (0), or while closing (1). */
START_TEST(freeing_shortens_the_lifetime_of_the_mark)
{
    if (server_skip_in_cluster("KEYS reaches one node"))
        return;
    struct server *server = server_start(NULL);
    evbus *bus = server_bus(server, NULL);
    publish_types(bus);

    if (_i)
        evbus_close(bus, 0);
    bus_end(bus);
    expect_minutes(server);
    server_free(server);
}
END_TEST

START_TEST(closing_shortens_the_marks_of_all_partitions)
{
    if (server_is_redis_6()) {
        suite_skip("sharding needs Redis 7.0");
        return;
    }
    struct cluster cluster;
    cluster_start(&cluster, 2, false);
    evbus *bus = bus_with("redis.url", cluster.url, "cluster.sharding", "yes", NULL);
    publish_types(bus);

    must_close(bus);
    expect_minutes(cluster.node[0]);
    expect_minutes(cluster.node[1]);
    cluster_free(&cluster);
}
END_TEST

static bool has_only_this_client(struct server *server)
{
    char *info = server_text(server, "INFO clients");
    bool found = strstr(info, "connected_clients:1\r") != NULL;
    free(info);
    return found;
}

START_TEST(mark_of_an_outbox_file_keeps_its_lifetime)
{
    if (server_skip_in_cluster("KEYS reaches one node"))
        return;
    char path[200];
    struct server *server = server_start(NULL);
    snprintf(path, sizeof path, "%s/outbox", server->folder);
    evbus *bus = server_bus(server, "outbox.file", path, "outbox.bytes", "1MiB", NULL);
    publish_types(bus);

    must_close(bus);
    EXPECT_SOON(has_only_this_client(server)); /* so Redis has run the bus's last commands */
    ck_assert_int_gt(longest_lifetime(server), 23 * HOUR_MS);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("mark_expiry");
    suite_add_loop(suite, "closed", closing_shortens_the_lifetime_of_the_mark, 60, 2);
    suite_add_loop(suite, "freed", freeing_shortens_the_lifetime_of_the_mark, 60, 2);
    suite_add(suite, "cluster", closing_shortens_the_marks_of_all_partitions, 120);
    suite_add(suite, "outbox_file", mark_of_an_outbox_file_keeps_its_lifetime, 60);
    return suite_run(suite, argc, argv);
}
