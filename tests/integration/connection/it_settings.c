/* it_settings.c - settings that are wrong are heard of: by who checks, by who checks only at the end,
 * and by who looks into the log. */
#include "harness/bus.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static char lines[8000]; /* of the log, one behind the other; by the loop and by the test */

static void on_line(int level, const char *line, void *user)
{
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    (void)user;
    pthread_mutex_lock(&lock); /* after a pause, the loop may warn at any time */
    size_t at = strlen(lines);
    snprintf(lines + at, sizeof lines - at, "%d %s\n", level, line);
    pthread_mutex_unlock(&lock);
}

static void on_done(int result, void *user)
{
    (void)result;
    (void)user;
}

/* ---- the first error is the one that counts ---- */

static evbus *open_unchecked(void)
{
    evbus_config *config = evbus_config_new();
    evbus *bus = evbus_config_load_env(config, NULL) == 0 ? evbus_open(config) : NULL;
    evbus_config_free(config);
    return bus;
}

static void expect_cause(const char *call, const char *cause)
{
    ck_assert_msg(strncmp(evbus_last_error(), cause, strlen(cause)) == 0, "%s: \"%s\"", call,
                  evbus_last_error());
}

START_TEST(no_bus_because_of_a_setting)
{
    static const char cause[] = "EVBUS_OUTBOX_AGE: \"10\" is not a duration";
    atomic_int calls = 0;
    setenv("EVBUS_OUTBOX_AGE", "10", 1);
    evbus *bus = open_unchecked();
    ck_assert_ptr_null(bus);
    expect_cause("open", cause);
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    expect_cause("queue_open", cause);
    evbus_sub *subs[] = {evbus_subscribe(bus, "t", NULL, handle_count, &calls),
                         evbus_queue_subscribe(queue, "t", NULL, 0)};
    expect_cause("subscribe", cause);
    ck_assert_int_eq(evbus_sub_wait(subs[0], 0), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_publish(bus, "t", NULL), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_claim(bus, "key", 0, 100), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_flush_async(bus, on_done, NULL), EVBUS_EINVAL);
    evbus_unsubscribe(subs[0]);
    evbus_unsubscribe(subs[1]);
    evbus_free(bus);
    expect_cause("the end", cause);
    ck_assert_int_eq(evbus_last_code(), EVBUS_EINVAL);
    ck_assert_ptr_null(evbus_default());
    expect_cause("default", cause);
    unsetenv("EVBUS_OUTBOX_AGE");
    bus = open_unchecked();
    ck_assert_int_eq(evbus_publish(NULL, "t", NULL), EVBUS_EINVAL); /* that is another matter */
    expect_cause("publish", "no bus (NULL)");
    bus_end(bus);
}
END_TEST

START_TEST(no_event_because_of_its_type)
{
    evbus *bus = evbus_open(NULL);
    evbus_event *event = evbus_event_new("task..created");
    ck_assert_ptr_null(event);
    ck_assert_int_eq(evbus_event_set_json(event, "1", 1), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_publish_event(bus, event, 0), EVBUS_EINVAL);
    expect_cause("event_new", "event type has an empty word");
    evbus_event *reply = evbus_request(bus, NULL, 100);
    ck_assert_ptr_null(evbus_event_data(reply, NULL));
    expect_cause("request", "event type has an empty word");
    evbus_list *list = evbus_history(bus, "limit=-1", 0);
    ck_assert_int_eq(evbus_list_count(list), EVBUS_EINVAL);
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "limit"));
    bus_end(bus);
}
END_TEST

/* ---- what is no error ---- */

/* Opens a bus with this environment and waits until it is closed; `early`: the log has a function
 * before. What it has heard stands in `lines`. */
static void run_bus(bool early)
{
    evbus_config *config = evbus_config_new();
    lines[0] = '\0';
    evbus_set_log(NULL, EVBUS_LOG_WARNING, early ? on_line : NULL, NULL);
    (void)evbus_config_load_env(config, NULL); /* whoever does not look */
    evbus *bus = evbus_open(config);
    ck_assert_ptr_nonnull(bus);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    if (!early)
        ck_assert_int_eq(evbus_set_log(bus, EVBUS_LOG_WARNING, on_line, NULL), 0);
    ck_assert_int_eq(evbus_set_log(bus, EVBUS_LOG_INFO, on_line, NULL), 0); /* not once more */
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    evbus_free(bus);
    evbus_config_free(config);
    evbus_set_log(NULL, -1, NULL, NULL);
}

static void expect_once(const char *text)
{
    const char *first = strstr(lines, text);
    ck_assert_msg(first != NULL, "no \"%s\" in \"%s\"", text, lines);
    ck_assert_msg(!strstr(first + 1, text), "twice: \"%s\" in \"%s\"", text, lines);
}

START_TEST(misspelt_variables_are_named)
{
    static const char *const rows[][2] = {
        {"EVBUS_OUTBOX_AG", "EVBUS_OUTBOX_AG (EVBUS_OUTBOX_AGE?)"},
        {"EVBUS_REDIS_ULR", "EVBUS_REDIS_ULR (EVBUS_REDIS_URL?)"},
        {"EVBUS_URL", "EVBUS_URL (EVBUS_REDIS_URL?)"},
        {"EVBUS_PASSWORD", "EVBUS_PASSWORD (EVBUS_REDIS_PASSWORD?)"},
        {"EVBUS_SERVICE_NAME", "EVBUS_SERVICE_NAME (EVBUS_BUS_NAME?)"},
        {"EVBUS_REDIS_SSL", "EVBUS_REDIS_SSL (EVBUS_TLS_ENABLED?)"},
        {"EVBUS_COLOUR_OF_THE_SHED", "EVBUS_COLOUR_OF_THE_SHED"}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++)
        setenv(rows[i][0], "s3cret", 1);
    run_bus(_i);
    ck_assert_ptr_null(strstr(lines, "s3cret"));
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++)
        expect_once(rows[i][1]);
    evbus_config *config = evbus_config_new();
    ck_assert_int_eq(evbus_config_load_env(config, NULL), 0);
    char *dump = evbus_config_dump(config);
    ck_assert_ptr_nonnull(strstr(dump, "\n# environment variables that are not settings: "));
    ck_assert_ptr_nonnull(strstr(dump, rows[0][1]));
    evbus_string_free(dump);
    evbus_config_free(config);
}
END_TEST

START_TEST(misspelt_address_stops_a_bus_without_a_server)
{
    static const struct {
        const char *variable, *value, *settings;
        bool opens;
    } rows[] = {{"EVBUS_URL", "redis://:s3cret@127.0.0.1", NULL, false},
                {"EVBUS_REDIS_URI", "valkeys://127.0.0.1", NULL, false},
                {"EVBUS_URL", "redis://127.0.0.1", "bus.mode=local-only", true},
                {"EVBUS_URL", "redis://127.0.0.1", "redis.url=", true},
                {"EVBUS_URL", "redis://127.0.0.1", "redis.path=/no/such/socket", true},
                {"EVBUS_URL", "ws://127.0.0.1", NULL, true},
                {"EVBUS_TEST_REDIS_URL", "redis://127.0.0.1", NULL, true},
                {"EVBUS_REDIS_PASSWORD", "s3cret #1", "bus.mode=local-only", true}};
    setenv("EVBUS_LOG_STDERR", "no", 1);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        setenv(rows[i].variable, rows[i].value, 1);
        evbus *bus = evbus_open_env(NULL, rows[i].settings);
        const char *error = evbus_last_error();
        ck_assert_msg((bus != NULL) == rows[i].opens, "row %zu: %s", i, error);
        ck_assert(bus || (strstr(error, rows[i].variable) && !strstr(error, "s3cret")));
        evbus_free(bus);
        unsetenv(rows[i].variable);
    }
}
END_TEST

/* Kubernetes sets these for services called evbus and evbus-redis, and the tool for its commands. */
START_TEST(variables_of_others_are_not)
{
    static const char *const rows[][2] = {{"EVBUS_SERVICE_HOST", "10.0.0.1"},
                                          {"EVBUS_SERVICE_PORT", "6379"},
                                          {"EVBUS_SERVICE_PORT_HTTP", "80"},
                                          {"EVBUS_PORT", "tcp://10.0.0.1:6379"},
                                          {"EVBUS_PORT_6379_TCP", "tcp://10.0.0.1:6379"},
                                          {"EVBUS_PORT_6379_TCP_PROTO", "tcp"},
                                          {"EVBUS_PORT_6379_TCP_PORT", "6379"},
                                          {"EVBUS_PORT_6379_TCP_ADDR", "10.0.0.1"},
                                          {"EVBUS_REDIS_SERVICE_HOST", "10.0.0.1"},
                                          {"EVBUS_REDIS_PORT", "tcp://10.0.0.1:6379"},
                                          {"EVBUS_REDIS_PORT_6379_TCP", "tcp://10.0.0.1:6379"},
                                          {"EVBUS_TYPE", "task.created"},
                                          {"EVBUS_ID", "1"},
                                          {"EVBUS_NODE", "0123456789abcdef"},
                                          {"EVBUS_EMPTY", ""},
                                          {"EVBUS_OUTBOX_AGE", "10s"},
                                          {"EVBUSY", "yes"}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++)
        setenv(rows[i][0], rows[i][1], 1);
    run_bus(true);
    ck_assert_ptr_null(strstr(lines, "EVBUS"));
    run_bus(false);
    ck_assert_ptr_null(strstr(lines, "EVBUS"));
}
END_TEST

/* One mistyped variable, nobody looks, and the service is without Redis. */
START_TEST(a_refused_environment_is_told)
{
    setenv("EVBUS_OUTBOX_AGE", "10", 1);
    setenv("EVBUS_REDIS_PATH", "/nowhere/at/all", 1);
    run_bus(_i);
    expect_once("EVBUS_OUTBOX_AGE: \"10\" is not a duration");
}
END_TEST

/* ---- variables that may be meant for another client ---- */

static const struct {
    const char *name, *value, *named; /* value NULL: the address; named NULL: no variable */
} switches[] = {
    {"REDIS_TLS_ENABLED", "true", "(REDIS_TLS_ENABLED turned on TLS)"},
    {"REDIS_SSL", "1", "(REDIS_SSL turned on TLS)"},
    {"REDIS_SENTINEL_HOSTS", NULL, "(REDIS_SENTINEL_HOSTS turned on Sentinel)"},
    {"REDIS_SENTINELS", NULL, "(REDIS_SENTINELS turned on Sentinel)"},
    {"REDIS_TLS_ENABLED", "false", NULL},
    {"EVBUS_TLS_ENABLED", "true", "set tls.enabled=no (EVBUS_TLS_ENABLED turned on TLS)"},
};

/* The server is no Sentinel, has no TLS, and refuses the password. */
START_TEST(failed_connection_names_the_variable)
{
    const char *named = switches[_i].named;
    struct server *server = server_plan(true, "requirepass other");
    char address[32], *health = NULL;
    server_run(server);
    snprintf(address, sizeof address, "127.0.0.1:%d", server->port);
    setenv(switches[_i].name, switches[_i].value ? switches[_i].value : address, 1);
    if (switches[_i].value)
        setenv("REDIS_HOST", address, 1);
    setenv("REDIS_PASSWORD", "canary-password", 1);
    setenv("EVBUS_REDIS_CONNECT_TIMEOUT", "300ms", 1);
    evbus *bus = open_unchecked();
    struct wait w = wait_for(SOON);
    do {
        evbus_string_free(health);
        health = evbus_health_json(bus);
    } while (strstr(health, "\"last_error\":null") && wait_more(&w));
    ck_assert_msg(strstr(health, "\"last_error\":\"") && !strstr(health, "canary") &&
                      (named ? !!strstr(health, named) : !strstr(health, "turned on")),
                  "%s", health);
    evbus_string_free(health);
    evbus_free(bus);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("settings");
    suite_add(suite, "no_bus_because_of_a_setting", no_bus_because_of_a_setting, 10);
    suite_add(suite, "no_event_because_of_its_type", no_event_because_of_its_type, 10);
    suite_add_loop(suite, NULL, misspelt_variables_are_named, 20, 2);
    suite_add(suite, NULL, misspelt_address_stops_a_bus_without_a_server, 20);
    suite_add(suite, "variables_of_others_are_not", variables_of_others_are_not, 20);
    suite_add_loop(suite, NULL, a_refused_environment_is_told, 20, 2);
    suite_add_loop(suite, NULL, failed_connection_names_the_variable, 30,
                   sizeof switches / sizeof switches[0]);
    return suite_run(suite, argc, argv);
}
