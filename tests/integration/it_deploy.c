/* it_deploy.c - groups and leaders whose options change between deploys, on real servers. */
#include "harness/bus.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <string.h>

enum { SOON = 15000 };
#define WAIT suite_patience(SOON)

static struct server *server;
static atomic_int handled;

static evbus_sub *subscribe(evbus *bus, const char *pattern, const char *options)
{
    evbus_sub *sub = bus_subscribe(bus, pattern, options, handle_count, &handled);
    ck_assert_msg(evbus_sub_wait(sub, WAIT) == 0, "%s", evbus_last_error());
    return sub;
}

static void publish(evbus *bus, const char *type, int count)
{
    for (int i = 0; i < count; i++)
        bus_publish(bus, type, "{}");
    ck_assert_int_eq(evbus_flush(bus, WAIT), 0);
}

static void stop(evbus *bus)
{
    ck_assert_int_eq(evbus_close(bus, WAIT), 0);
    bus_end(bus);
}

/* The third deploy must not return to the checkpoint of the first. */
START_TEST(a_leader_with_a_new_pattern_continues_from_its_checkpoint)
{
    static const char *const patterns[] = {"task.new", "task.*", "task.>", "glob:ta*"};
    server = server_start(NULL);
    evbus *publisher = server_bus(server, NULL);
    expect_connected(publisher, SOON);
    atomic_store(&handled, 0);
    for (int i = 0; i < 4; i++) {
        evbus *bus = server_bus(server, NULL);
        publish(publisher, "task.new", i > 0 ? 3 : 0);
        subscribe(bus, patterns[i], "leader=scheduler");
        publish(publisher, "task.new", 1);
        expect_count(&handled, 4 * i + 1, SOON);
        stop(bus);
        ck_assert_int_eq(atomic_load(&handled), 4 * i + 1);
    }
    bus_end(publisher);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("deploy");
    suite_add(suite, "leader", a_leader_with_a_new_pattern_continues_from_its_checkpoint, 120);
    return suite_run(suite, argc, argv);
}
