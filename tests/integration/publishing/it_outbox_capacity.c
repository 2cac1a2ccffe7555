/* it_outbox_capacity.c - with the default settings, the outbox holds what the README says. */
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <string.h>

enum { SOON = 60000 };

static int figure_in_readme(void)
{
    static char text[65536];
    int thousands = 0;
    FILE *page = fopen("README.md", "re");
    ck_assert(page && fread(text, 1, sizeof text - 1, page) > 0 && fclose(page) == 0);
    const char *at = strstr(text, "64 MiB (about ");
    ck_assert(at && sscanf(at, "64 MiB (about %d,000 small events", &thousands) == 1);
    return thousands * 1000;
}

START_TEST(small_events_outlast_an_outage)
{
    int count = figure_in_readme();
    struct server *server = server_plan(false, NULL);
    evbus *bus = server_bus(server, "bus.name", "shop", "outbox.age", "1h", NULL);
    for (int i = 0; i < count; i++)
        bus_publish(bus, "order.created", "{\"id\":123456}");
    server_run(server);
    must(evbus_flush(bus, suite_patience(SOON)) == 0);
    ck_assert_int_eq(evbus_stat(bus, "acked"), count);
    ck_assert_int_eq(server_command(server, "XLEN evbus:history:{0}"), count);
    bus_end(bus);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("outbox capacity");
    suite_add(suite, "small_events_outlast_an_outage", small_events_outlast_an_outage, 100);
    return suite_run(suite, argc, argv);
}
