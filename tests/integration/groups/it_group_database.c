/* it_group_database.c - databases share their channels, but a pattern group runs only the jobs that
 * its own history has stored. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <string.h>

enum { JOBS = 20 };

static atomic_int own, foreign;

static int handle(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    atomic_fetch_add(strcmp(evbus_event_type(event), "job.own") ? &foreign : &own, 1);
    return 0;
}

START_TEST(jobs_of_another_database_are_ignored)
{
    if (server_skip_in_cluster("a Cluster has one database"))
        return;
    struct server *server = server_start(NULL);
    evbus *bus = server_bus(server, NULL), *staging = server_bus(server, "redis.db", "1", NULL);
    expect_connected(staging, SOON);
    must_subscribe(bus, "job.*", "group=g", handle, NULL);
    /* The member's feeder pulls them from its queue, once it has subscribed. */
    for (struct wait w = wait_for(SOON); evbus_stat(bus, "pulled") < JOBS && wait_more(&w);)
        bus_publish(staging, "job.foreign", "1");
    expect_stat(bus, "pulled", JOBS, SOON);
    bus_publish(bus, "job.own", "1");
    expect_count(&own, 1, SOON);
    ck_assert_int_eq(foreign, 0);
    bus_end(staging);
    bus_end(bus);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("group_database");
    suite_add(suite, "another_database", jobs_of_another_database_are_ignored, 120);
    return suite_run(suite, argc, argv);
}
