/* it_deploy.c - groups and leaders whose options change between deploys, on real servers. */
#include "harness/must.h"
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
    must(evbus_sub_wait(sub, WAIT) == 0);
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

/* Neither the third deploy nor the last, which reverts to an earlier pattern, may return to an old
 * checkpoint. */
START_TEST(a_leader_with_a_new_pattern_continues_from_its_checkpoint)
{
    static const char *const patterns[] = {"task.new", "task.*", "task.>", "glob:ta*", "task.*"};
    server = server_start(NULL);
    evbus *publisher = server_bus(server, NULL);
    expect_connected(publisher, SOON);
    atomic_store(&handled, 0);
    for (int i = 0; i < 5; i++) {
        evbus *bus = server_bus(server, "lease.ttl", "10m", NULL);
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

START_TEST(a_leader_that_returns_to_a_wider_pattern_handles_what_was_left)
{
    static const char *const patterns[] = {"task.>", "task.*"};
    server = server_start(NULL);
    evbus *publisher = server_bus(server, NULL);
    expect_connected(publisher, SOON);
    atomic_store(&handled, 0);
    for (int i = 0; i < 2; i++) {
        evbus *bus = server_bus(server, "lease.ttl", "10m", NULL);
        subscribe(bus, patterns[i], "leader=scheduler");
        publish(publisher, "task.new.urgent", i);
        publish(publisher, "task.new", 1);
        expect_count(&handled, i + 1, SOON);
        stop(bus);
    }
    evbus *bus = server_bus(server, "lease.ttl", "10m", NULL);
    subscribe(bus, "task.>", "leader=scheduler");
    expect_count(&handled, 4, SOON); /* the urgent event, and the one after it again */
    stop(bus);
    bus_end(publisher);
    server_free(server);
}
END_TEST

static const char *_Atomic expected;

static void begin(const char *warning)
{
    server = server_start(NULL);
    expected = warning;
    log_clear();
    atomic_store(&handled, 0);
}

static evbus *watch(evbus *bus)
{
    log_watch(bus);
    expect_connected(bus, SOON);
    return bus;
}

START_TEST(overlapping_groups_of_one_name_are_reported)
{
    begin("also exists for order.*");
    evbus *bus = watch(server_bus(server, NULL));
    subscribe(bus, "order.*", "group=g");
    stop(bus);
    bus = watch(server_bus(server, NULL));
    subscribe(bus, "order.>", "group=gg");
    subscribe(bus, "order.a.b", "group=g");
    subscribe(bus, "order.dead", "group=g");
    ck_assert_int_eq(log_warnings(expected), 0);
    subscribe(bus, "*.paid", "group=g");
    EXPECT_SOON(log_warnings(expected) >= 1);
    subscribe(bus, "order.new", "group=g");
    EXPECT_SOON(log_warnings(expected) >= 2);
    ck_assert_int_eq(evbus_group_delete(bus, "order.*", "g", WAIT), 0);
    stop(bus);
    bus = watch(server_bus(server, NULL));
    subscribe(bus, "order.new", "group=g");
    ck_assert_int_eq(log_warnings(expected), 2);
    stop(bus);
    server_free(server);
}
END_TEST

/* With the same key, with another one and no backlog, and with another one and a backlog. */
START_TEST(a_changed_key_is_reported_if_there_is_a_backlog)
{
    begin("queued with key=all");
    evbus *bus = watch(server_bus(server, NULL));
    subscribe(bus, "order.*", "group=g deliver=workers key=all");
    stop(bus);
    bus = watch(server_bus(server, NULL));
    publish(bus, "order.new", _i == 1 ? 0 : 3);
    subscribe(bus, "order.*",
              _i == 0 ? "group=g deliver=workers key=all" : "group=g deliver=workers key=attr:k");
    stop(bus);
    ck_assert_int_eq(log_warnings(expected), _i == 2);
    server_free(server);
}
END_TEST

static evbus *open_member(const char *reclaim)
{
    evbus *bus =
        watch(server_bus(server, "group.reclaim", reclaim, "redis.ping.interval", "100ms", NULL));
    subscribe(bus, "order.new", "group=g");
    return bus;
}

START_TEST(different_reclaim_times_of_running_members_are_reported)
{
    begin("the same group.reclaim");
    stop(open_member("1m"));
    evbus *first = open_member("2m");
    ck_assert_int_eq(log_warnings(expected), 0);
    evbus *second = open_member("3m");
    EXPECT_SOON(log_warnings(expected) >= 2);
    stop(first);
    stop(second);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("deploy");
    suite_add(suite, "leader", a_leader_with_a_new_pattern_continues_from_its_checkpoint, 120);
    suite_add(suite, "wider", a_leader_that_returns_to_a_wider_pattern_handles_what_was_left, 120);
    suite_add(suite, "overlap", overlapping_groups_of_one_name_are_reported, 120);
    suite_add_loop(suite, "key", a_changed_key_is_reported_if_there_is_a_backlog, 120, 3);
    suite_add(suite, "reclaim", different_reclaim_times_of_running_members_are_reported, 120);
    return suite_run(suite, argc, argv);
}
