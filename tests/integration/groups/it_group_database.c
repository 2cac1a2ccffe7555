/* it_group_database.c - a message that names no system may come from another database, but a
 * pattern group runs only the jobs that its own history has stored. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <string.h>

enum { JOBS = 20 };

static atomic_int own, foreign;

static int handle(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    atomic_fetch_add(strcmp(evbus_event_type(event), "job.own") ? &foreign : &own, 1);
    return 0;
}

/* A stored event without `sig`. */
static void publish_foreign(struct server *server, int number)
{
    char text[200];
    int length = snprintf(text, sizeof text,
                          "{\"node\":\"3706bb33b2ff67da\",\"seq\":%d,\"eventId\":\"%d\",\"data\":1,"
                          "\"position\":\"%lld-%d\"}",
                          number, number, (long long)now_wall_us() / 1000, number);
    server_publish(server, "evbus:events:job.foreign", text, (size_t)length);
}

START_TEST(jobs_of_another_database_are_ignored)
{
    if (server_skip_in_cluster("a Cluster has one database"))
        return;
    struct server *server = server_start(NULL);
    evbus *bus = server_bus(server, NULL);
    int published = 0;
    must_subscribe(bus, "job.*", "group=g", handle, NULL);
    /* The member's feeder pulls them from its queue, once it has subscribed. */
    for (struct wait w = wait_for(SOON); evbus_stat(bus, "pulled") < JOBS && wait_more(&w);)
        publish_foreign(server, ++published);
    expect_stat(bus, "pulled", JOBS, SOON);
    bus_publish(bus, "job.own", "1");
    expect_count(&own, 1, SOON);
    ck_assert_int_eq(foreign, 0);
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
