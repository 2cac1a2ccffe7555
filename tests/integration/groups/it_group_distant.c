/* it_group_distant.c - a member whose round trip to Redis outlasts the period of its renewals. */
#include "harness/bus.h"
#include "harness/middle.h"
#include "harness/must.h"
#include "harness/suite.h"
#include <stdio.h>

START_TEST(closing_ends_although_a_reply_is_always_pending)
{
    if (server_skip_in_cluster("the slow link leads to one server"))
        return;
    char url[40];
    atomic_int handled = 0;
    struct server *server = server_start(NULL);
    struct middle *middle = middle_start();
    struct middle_act slow = {.path = server->socket, .pause_to_bus_us = 150000};
    middle_become(middle, &slow, NULL);
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", middle_port(middle));
    evbus *bus = bus_with("redis.url", url, "group.reclaim", "150ms", NULL);
    must_subscribe(bus, "job.run", "group=g", handle_count, &handled);

    must_close(bus);
    middle_free(middle);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("group_distant");
    suite_add(suite, NULL, closing_ends_although_a_reply_is_always_pending, 120);
    return suite_run(suite, argc, argv);
}
