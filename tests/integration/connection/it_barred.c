/* it_barred.c - servers that have a command but do not allow it in scripts, as some hosted ones. */
#include "base/list.h"
#include "harness/bus.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <string.h>

/* Scripts may not call the second command, so it takes the name of the first. */
static const char *const commands[][2] = {
    {"TIME", "UNWATCH"}, {"HMGET", "WATCH"}, {"XADD", "WATCH"}, {"XGROUP", "WATCH"}};

static char expected[80];

static bool is_logged(void *unused)
{
    (void)unused;
    return log_warnings(expected) > 0;
}

START_TEST(log_and_health_name_the_command)
{
    const char *command = commands[_i][0];
    char text[100];
    atomic_int handled = 0;
    snprintf(text, sizeof text, "rename-command %s \"\"\nrename-command %s %s", command,
             commands[_i][1], command);
    snprintf(expected, sizeof expected, "does not allow %s in scripts", command);
    log_clear();
    struct server *server = server_plan(false, text);
    evbus *bus = server_bus(server, "reconnect.backoff.max", "50ms", NULL);
    log_watch(bus);
    server_run(server);
    expect_connected(bus, SOON);
    bus_subscribe(bus, "job", "group=g", handle_count, &handled);
    bus_publish(bus, "other", "{}");
    ck_assert_msg(until(is_logged, NULL, SOON), "%s", command);
    char *health = evbus_health_json(bus);
    snprintf(text, sizeof text, "\"missing_commands\":\"%s\"", command);
    ck_assert_msg(strstr(health, text) != NULL, "%.1500s", health);
    evbus_string_free(health);
    bus_end(bus);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("barred");
    suite_add_loop(suite, "barred", log_and_health_name_the_command, 60, (int)EVB_COUNT(commands));
    return suite_run(suite, argc, argv);
}
