/* it_services.c - services that had another bus before, with their own settings: their probes,
 * metrics and dashboards go on. */
#include "harness/http.h"
#include "harness/program.h"
#include "harness/server.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PODS = 3 };

static struct server *server;

static void setup(void)
{
    server = server_plan(true, NULL);
    server_run(server);
    program_set_patience();
}

static void teardown(void)
{
    server_free(server);
}

static void set(const char *name, const char *format, ...)
{
    char value[300];
    va_list args;
    va_start(args, format);
    vsnprintf(value, sizeof value, format, args);
    va_end(args);
    ck_assert_int_eq(setenv(name, value, 1), 0);
}

struct pod {
    struct program *program;
    int port;
};

static bool has(const struct pod *pod, const char *line, const char *part)
{
    char *answer = http_ask(pod->port, line);
    bool found = strstr(answer, "200 OK") && strstr(answer, part);
    free(answer);
    return found;
}

static bool is_healthy(void *of)
{
    const struct pod *pod = of;
    char *answer = http_ask(pod->port, "GET /health");
    bool healthy = strstr(answer, "200 OK") && strstr(answer, "\"status\":\"healthy\"") &&
                   strstr(answer, "\"connected\":true") && strstr(answer, "\"latency_ms\":") &&
                   !strstr(answer, "\"latency_ms\":null");
    free(answer);
    return healthy;
}

static struct pod *leader; /* of the coordinators */

static bool one_leads(void *coordinators)
{
    struct pod *all = coordinators;
    int count = 0;
    for (int i = 0; i < PODS; i++)
        if (all[i].program && has(&all[i], "GET /health", "\"is_leader\":true")) {
            leader = &all[i];
            count++;
        }
    return count == 1;
}

static void schedule_tasks(char *database)
{
    char *argv[] = {
        (char *)program_built("task_scheduler"), "gateway", database, "-r", "100", "-d", "1", NULL};
    struct program *gateway = program_start(NULL, argv);
    ck_assert_msg(program_end(gateway) == 0, "%s", gateway->err);
    ck_assert_msg(strstr(gateway->out, "tasks: 100 created, 0 not scheduled\n"), "%s",
                  gateway->out);
    program_free(gateway);
}

static void set_redis_of(const char *prefix)
{
    char name[60];
    const char *const rest[][2] = {{"HOST", "127.0.0.1"}, {"PASSWORD", ""}, {"DB", "0"}};
    for (size_t i = 0; i < sizeof rest / sizeof rest[0]; i++) {
        snprintf(name, sizeof name, "%s_REDIS_%s", prefix, rest[i][0]);
        set(name, "%s", rest[i][1]);
    }
    snprintf(name, sizeof name, "%s_REDIS_PORT", prefix);
    set(name, "%d", server->port);
    snprintf(name, sizeof name, "%s_WIRE_FORMAT", prefix);
    set(name, "zkp");
}

/* The other coordinators would wait for the expiry that they know, so they are notified. */
static void expire_lease(void)
{
    static const char script[] =
        "redis.call('HSET', redis.call('KEYS', '*leader:{0}:coordinator')[1], 'until', 1) "
        "local waiting = redis.call('KEYS', '*leader-waiting:{0}:coordinator')[1] "
        "for _, channel in ipairs(redis.call('ZRANGE', waiting, 0, -1)) do "
        "redis.call('PUBLISH', channel, 'lease coordinator') end";
    ck_assert_msg(server_command(server, "EVAL %s 0", script) == 0, "%s", server_error());
}

/* Three coordinators and a gateway: one coordinator leads, GET /health tells which, and another one
 * follows when it is killed. */
START_TEST(scheduler)
{
    static const char *const metrics[] = {
        "zkp_events_published_total{",     "zkp_events_received_total{",
        "zkp_events_errors_total{",        "zkp_redis_connection_status{",
        "zkp_tasks_poll_triggered_total{", "zkp_task_assignment_latency_seconds_count{"};
    struct pod coordinators[PODS];
    char database[120];
    char *argv[] = {(char *)program_built("task_scheduler"), "coordinator", database, NULL};
    snprintf(database, sizeof database, "%s/tasks", suite_folder());
    set_redis_of("COORDINATOR");
    set_redis_of("API_GATEWAY");
    set("COORDINATOR_LOG_LEVEL", "debug");
    set("COORDINATOR_METRICS_PREFIX", "zkp");
    set("COORDINATOR_METRICS_NAMES",
        "zkp_redis_connection_status=connection_status "
        "zkp_events_errors_total=publish_errors_total+subscribe_errors_total "
        "zkp_tasks_poll_triggered_total=polls_total "
        "zkp_task_assignment_latency_seconds=delivery_seconds");
    for (int i = 0; i < PODS; i++) {
        coordinators[i].port = server_free_port();
        set("COORDINATOR_HTTP_LISTEN", "127.0.0.1:%d", coordinators[i].port);
        coordinators[i].program = program_start(NULL, argv);
        program_expect_err(coordinators[i].program, "Subscribed to events: task.created");
        ck_assert_msg(until(is_healthy, &coordinators[i], SOON), "%s",
                      coordinators[i].program->err);
    }
    ck_assert(until(one_leads, coordinators, SOON));
    schedule_tasks(database);
    program_expect_err(leader->program, "Event received: task.created");
    for (size_t i = 0; i < sizeof metrics / sizeof metrics[0]; i++)
        http_expect(leader->port, "GET /metrics", "200 OK", metrics[i]);

    program_signal(leader->program, SIGKILL);
    program_end(leader->program);
    program_free(leader->program);
    leader->program = NULL;
    expire_lease();
    ck_assert(until(one_leads, coordinators, SOON));
    schedule_tasks(database);
    for (int i = 0; i < PODS; i++) {
        if (!coordinators[i].program)
            continue;
        program_signal(coordinators[i].program, SIGTERM);
        ck_assert_msg(program_end(coordinators[i].program) == 0, "%s",
                      coordinators[i].program->err);
        program_free(coordinators[i].program);
    }
}
END_TEST

static bool is_ready(void *pod)
{
    return has(pod, "GET /health/ready", "\"connected\":true,\"redisEnabled\":true");
}

/* Its group is known a moment after Redis. */
static bool is_member(void *pod)
{
    return has(pod, "GET /metrics",
               "_group_waiting_events{bus=\"music-service\",group=\"workers\","
               "type=\"job\"} 0");
}

static int count_done(const struct pod *all)
{
    int done = 0;
    for (int i = 0; i < PODS; i++)
        for (const char *at = all[i].program->out; (at = strstr(at, "done ")); at++)
            done++;
    return done;
}

/* Three pods: probes of Kubernetes, metrics by service name, each job done by one of them, and an
 * orderly end on SIGTERM. */
START_TEST(three_pods)
{
    static const char *const metrics[] = {
        "event_bus_events_published_total", "event_bus_events_received_total",
        "event_bus_publish_errors_total",   "event_bus_subscribe_errors_total",
        "analytics_events_queued_total",    "analytics_events_published_total"};
    struct pod pods[PODS];
    char *work[] = {(char *)program_built("work_queue"), "work", NULL}, name[100];
    set("REDIS_URL", "redis://127.0.0.1:%d", server->port);
    set("SERVICE_NAME", "music-service");
    set("EVBUS_KEY_PREFIX", "aiponge:");
    set("EVBUS_METRICS_PREFIX", "aiponge_music_service_event_bus");
    set("EVBUS_METRICS_NAMES",
        "aiponge_music_service_analytics_events_queued_total=batch_events "
        "aiponge_music_service_analytics_events_published_total=batched_events_total");
    for (int i = 0; i < PODS; i++) {
        pods[i].port = server_free_port();
        set("EVBUS_HTTP_LISTEN", "127.0.0.1:%d", pods[i].port);
        pods[i].program = program_start(NULL, work);
    }
    for (int i = 0; i < PODS; i++) {
        ck_assert_msg(until(is_ready, &pods[i], SOON), "pod %d is not ready", i);
        http_expect(pods[i].port, "GET /health/live", "200 OK", "true");
        ck_assert_msg(until(is_member, &pods[i], SOON), "pod %d is in no group", i);
        for (size_t k = 0; k < sizeof metrics / sizeof metrics[0]; k++) {
            snprintf(name, sizeof name, "aiponge_music_service_%s{", metrics[k]);
            http_expect(pods[i].port, "GET /metrics", "200 OK", name);
        }
    }
    ck_assert_int_eq(unsetenv("EVBUS_HTTP_LISTEN"), 0);
    char *submit[] = {work[0], "submit", "3", NULL};
    struct program *client = program_start(NULL, submit);
    ck_assert_int_eq(program_end(client), 0);
    program_free(client);
    EXPECT_SOON(server_command(server, "XLEN aiponge:group:{0}:workers:aiponge:events:job") == 0);
    for (int i = 0; i < PODS; i++) {
        program_signal(pods[i].program, SIGTERM);
        ck_assert_msg(program_end(pods[i].program) == 0, "%s", pods[i].program->err);
    }
    ck_assert_int_eq(count_done(pods), 3);
    for (int i = 0; i < PODS; i++)
        program_free(pods[i].program);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("services");
    TCase *tests = tcase_create("services");
    tcase_add_checked_fixture(tests, setup, teardown);
    suite_set_timeout(tests, 60);
    tcase_add_test(tests, scheduler);
    tcase_add_test(tests, three_pods);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
