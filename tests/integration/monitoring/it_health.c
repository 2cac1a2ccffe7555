/* it_health.c - health, metrics and status reports while a subscription cannot receive. */
#include "bus/bus.h"
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/program.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <fcntl.h>
#include <hiredis.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

enum { SOON = 10000 };

static struct server *server;
static evbus *bus;
static atomic_int handled, released;
static const char *warning; /* part of the expected line */

static void begin(const char *lines, const char *text, const char *key, const char *value)
{
    warning = text;
    server = server_start(lines);
    bus = server_bus(server, "bus.name", "worker", "workers", "2", "redis.ping.interval", "100ms",
                     "lease.ttl", "60s", key, value, NULL);
    log_watch(bus);
    expect_connected(bus, SOON);
}

static void end(void)
{
    bus_end(bus);
    server_free(server);
}

static bool contains_take(char *report, const char *text)
{
    bool found = report && strstr(report, text);
    evbus_string_free(report);
    return found;
}

static void expect_health(const char *text)
{
    struct wait wait = wait_for(SOON);
    while (!contains_take(evbus_health_json(bus), text))
        ck_assert_msg(wait_more(&wait), "no %s in %s", text, evbus_health_json(bus));
}

static void expect_degraded(evbus_sub *sub, int error, const char *reason)
{
    expect_health("\"status\":\"degraded\"");
    expect_health(reason);
    ck_assert_int_eq(evbus_sub_wait(sub, 0), error);
    ck_assert_msg(strstr(evbus_last_error(), reason), "%s", evbus_last_error());
    ck_assert(contains_take(evbus_metrics_text(bus), "evbus_healthy{bus=\"worker\"} 0\n"));
    ck_assert_int_eq(evbus_mode(bus), EVBUS_MODE_HYBRID);
    ck_assert_int_eq(evbus_ready(bus), 1);
    EXPECT_SOON(log_warnings(warning) >= 1);
}

static void expect_healthy(evbus_sub *sub)
{
    expect_health("\"status\":\"healthy\"");
    expect_health("\"reason\":null,\"redis\"");
    must_confirm(sub);
    ck_assert_int_eq(evbus_stat(bus, "healthy"), 1);
}

/* Runs `evbus services`, with a name unless that is NULL. */
static void expect_services(char *name, const char *out, const char *err)
{
    char sharding[40];
    snprintf(sharding, sizeof sharding, "cluster.sharding=%s", server_sharding());
    program_set_patience();
    struct program *tool =
        program_start_tool(NULL, (char *[]){(char *)program_built("evbus"), "-u", server->url, "-X",
                                            sharding, "services", "--wait", "30s", name, NULL});
    ck_assert_int_eq(program_end(tool), 0);
    ck_assert_msg(strstr(tool->out, out) && strstr(tool->err, err), "%s%s", tool->out, tool->err);
    program_free(tool);
}

START_TEST(refused_group_connection_degrades)
{
    if (server_skip_in_cluster("counts the clients of one node"))
        return;
    begin(NULL, "group connection", NULL, NULL);
    redisContext *admin = redisConnectUnix(server->socket);
    freeReplyObject(redisCommand(admin, "CONFIG SET maxclients 3"));
    evbus_sub *sub = bus_subscribe(bus, "job", "group=g", handle_count, &handled);
    /* The refusal may be seen as a closed connection, if it comes before the handshake is sent. */
    expect_degraded(sub, EVBUS_ETIMEDOUT, "group connection");
    freeReplyObject(redisCommand(admin, "CONFIG SET maxclients 100"));
    redisFree(admin);
    expect_healthy(sub);
    bus_publish(bus, "job", NULL);
    expect_count(&handled, 1, SOON);
    ck_assert_int_eq(log_warnings(warning), 2); /* the failure, and its end */
    end();
}
END_TEST

/* The process can open no further descriptor. Returns the previous limit. */
static struct rlimit exhaust_descriptors(void)
{
    struct rlimit before;
    int lowest = open("/dev/null", O_RDONLY | O_CLOEXEC);
    close(lowest);
    ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &before), 0);
    struct rlimit limit = {(rlim_t)lowest, before.rlim_max};
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &limit), 0);
    return before;
}

START_TEST(lack_of_descriptors_degrades)
{
    begin(NULL, "Too many open files", NULL, NULL);
    struct rlimit before = exhaust_descriptors();
    evbus_sub *sub = bus_subscribe(bus, "job", "group=g", handle_count, &handled);
    expect_degraded(sub, EVBUS_ETIMEDOUT, "Too many open files");
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &before), 0);
    expect_healthy(sub);
    end();
}
END_TEST

START_TEST(pattern_groups_need_no_descriptors)
{
    enum { GROUPS = 8 };
    char name[16];
    begin(NULL, "Too many open files", NULL, NULL);
    expect_healthy(bus_subscribe(bus, "job", "group=g", handle_count, &handled));
    struct rlimit before = exhaust_descriptors();
    for (int i = 0; i < GROUPS; i++) {
        snprintf(name, sizeof name, "t%d.*", i);
        expect_healthy(bus_subscribe(bus, name, "group=g", handle_count, &handled));
        snprintf(name, sizeof name, "t%d.job", i);
        bus_publish(bus, name, NULL);
    }
    expect_count(&handled, GROUPS, SOON);
    ck_assert_int_eq(log_warnings(warning), 0);
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &before), 0);
    end();
}
END_TEST

static int hang(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    until_count(&released, 1, 6 * SOON);
    return 0;
}

/* One member occupies both workers, or two members one each. */
START_TEST(hung_workers_degrade)
{
    static const char options[] = "group=g deliver=workers key=none timeout=20ms retries=0";
    begin(NULL, "all workers", NULL, NULL);
    evbus_sub *sub = bus_subscribe(bus, "a", options, hang, NULL);
    expect_healthy(bus_subscribe(bus, "b", options, hang, NULL));
    expect_healthy(sub);
    bus_publish(bus, "a", NULL);
    expect_stat(bus, "group_dead", 1, SOON);
    ck_assert_int_eq(evbus_stat(bus, "healthy"), 1);
    bus_publish(bus, _i ? "b" : "a", NULL);
    expect_degraded(sub, EVBUS_ETIMEDOUT, "all workers");
    expect_services(NULL, "degraded", ": all workers");
    expect_services("worker", ": all workers", "");
    atomic_store(&released, 1);
    expect_healthy(sub);
    end();
}
END_TEST

/* The n-th call returns when `released` reaches n. */
static int count_and_hang(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    until_count(&released, atomic_fetch_add(&handled, 1) + 1, 6 * SOON);
    return 0;
}

START_TEST(hung_workers_degrade_a_subscription_with_a_backlog)
{
    begin(NULL, "", NULL, NULL);
    evbus_sub *sub = bus_subscribe(bus, "a", "deliver=workers key=none", count_and_hang, NULL);
    bus_publish(bus, "a", NULL);
    bus_publish(bus, "a", NULL);
    expect_count(&handled, 2, SOON);
    atomic_fetch_sub(&bus->workers.progress_ms, EVB_WORKERS_HUNG_MS);
    expect_healthy(sub);
    bus_publish(bus, "a", NULL);
    bus_publish(bus, "a", NULL);
    expect_health("\"reason\":\"a: all workers");
    atomic_store(&released, 1); /* both workers are busy again, and an event still waits */
    expect_count(&handled, 3, SOON);
    expect_healthy(sub);
    atomic_store(&released, 4);
    end();
}
END_TEST

/* A member whose timeout allows long jobs stays healthy. */
START_TEST(hung_workers_degrade_a_member_without_timeout)
{
    begin(NULL, "all workers", NULL, NULL);
    evbus_sub *sub = bus_subscribe(bus, "a", "group=g deliver=workers", count_and_hang, NULL);
    evbus_sub *patient =
        bus_subscribe(bus, "b", "group=g deliver=workers timeout=1h", count_and_hang, NULL);
    expect_healthy(sub);
    expect_healthy(patient);
    bus_publish(bus, "a", NULL);
    bus_publish(bus, "b", NULL);
    expect_count(&handled, 2, SOON);
    atomic_fetch_sub(&bus->workers.progress_ms, EVB_WORKERS_HUNG_MS);
    expect_degraded(sub, EVBUS_ETIMEDOUT, "group g of a: all workers");
    must_confirm(patient);
    atomic_store(&released, 2);
    expect_healthy(sub);
    end();
}
END_TEST

static const struct {
    const char *options, *denied, *reason;
} refusals[] = {{NULL, "resetchannels &evbus:inbox:* &evbus:events:other", "evbus:events:job"},
                {"group=g", "-xgroup", "group g of job"},
                {"leader=l", "resetkeys ~evbus:history:* ~evbus:group*", "leader"}};

START_TEST(refused_subscription_degrades)
{
    char user[200];
    if (server_skip_in_cluster("creates a user on one node"))
        return;
    snprintf(user, sizeof user, "user joe on nopass ~* &* +@all %s", refusals[_i].denied);
    begin(user, "", "redis.username", "joe");
    evbus_sub *other = bus_subscribe(bus, "other", NULL, handle_count, &handled);
    expect_healthy(other);
    evbus_sub *sub = bus_subscribe(bus, "job", refusals[_i].options, handle_count, &handled);
    expect_degraded(sub, EVBUS_EDENIED, refusals[_i].reason);
    bus_unsubscribe(sub);
    expect_healthy(other);
    end();
}
END_TEST

/* A rolling deploy waits for the new process to be healthy before it stops the old one. */
START_TEST(standby_is_healthy)
{
    begin(NULL, "", NULL, NULL);
    evbus *old = server_bus(server, "lease.ttl", "60s", NULL);
    must_subscribe(old, "a", "durable=d", handle_count, &handled);
    evbus_sub *sub = bus_subscribe(bus, "a", "durable=d", handle_count, &handled);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), EVBUS_EDENIED);
    ck_assert_int_eq(evbus_stat(bus, "healthy"), 1);
    bus_end(old);
    end();
}
END_TEST

START_TEST(joining_a_group_stays_healthy)
{
    begin(NULL, "", NULL, NULL);
    evbus_sub *sub = bus_subscribe(bus, "job.*", "group=g", handle_count, &handled);
    for (struct wait wait = wait_for(SOON); evbus_sub_wait(sub, 0) != 0;) {
        ck_assert_msg(evbus_stat(bus, "healthy") == 1, "%s", evbus_health_json(bus));
        ck_assert(wait_more(&wait));
    }
    end();
}
END_TEST

static int fail_job(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    return evbus_event_fail(event, -1, "no database");
}

START_TEST(services_flags_failing_and_unserved_groups)
{
    begin(NULL, "", NULL, NULL);
    evbus_sub *sub = bus_subscribe(bus, "job", "group=g retries=0", fail_job, NULL);
    expect_healthy(sub);
    for (int i = 0; i < 5; i++)
        bus_publish(bus, "job", NULL);
    expect_stat(bus, "group_dead", 5, SOON);
    expect_services(NULL, "failing", "");
    expect_services("worker", "failing", "");
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    bus_end(bus);
    bus = server_bus(server, NULL);
    expect_connected(bus, SOON);
    bus_publish(bus, "job", NULL);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    expect_services(NULL, " ok", "group g of job has a backlog of 1 and no live member");
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("health");
    TCase *tests = tcase_create("health");
    suite_set_timeout(tests, 60);
    tcase_add_test(tests, refused_group_connection_degrades);
    tcase_add_test(tests, lack_of_descriptors_degrades);
    tcase_add_test(tests, pattern_groups_need_no_descriptors);
    tcase_add_loop_test(tests, hung_workers_degrade, 0, 2);
    tcase_add_test(tests, hung_workers_degrade_a_subscription_with_a_backlog);
    tcase_add_test(tests, hung_workers_degrade_a_member_without_timeout);
    tcase_add_loop_test(tests, refused_subscription_degrades, 0, 3);
    tcase_add_test(tests, standby_is_healthy);
    tcase_add_test(tests, joining_a_group_stays_healthy);
    tcase_add_test(tests, services_flags_failing_and_unserved_groups);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
