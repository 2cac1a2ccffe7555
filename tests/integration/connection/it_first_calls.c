/* it_first_calls.c - what a program does right after opening a bus works without further steps. */
#include "harness/must.h"
#include "fixtures/acl.h"

enum { CALLS = 4 };

static int call(int which, int timeout_ms)
{
    if (which == 0)
        return evbus_claim(bus, "nightly", 60000, timeout_ms);
    if (which == 1)
        return evbus_cancel(bus, "order.remind", "7", timeout_ms);
    evbus_list *list = which == 2 ? evbus_history(bus, "limit=5", timeout_ms) : NULL;
    char *text = which == 3 ? evbus_groups_json(bus, NULL, timeout_ms) : NULL;
    int rc = list || text ? 0 : evbus_last_code();
    evbus_list_free(list);
    evbus_string_free(text);
    return rc;
}

static void on_done(int result, void *user)
{
    atomic_store((atomic_int *)user, 1000 + result);
}

/* Its first connection attempt lasts until server_continue(). */
static void open_on_stopped_server(void)
{
    server = server_start(NULL);
    server_stop(server);
    bus = server_bus(server, "redis.connect.timeout", "10m", "history.local.events", "10", NULL);
}

static void await_loop(void)
{
    evbus_list *list = evbus_history(bus, "source=local", suite_patience(SOON));
    must(list != NULL);
    evbus_list_free(list);
}

START_TEST(calls_wait_for_the_first_connection)
{
    server = server_start(NULL);
    for (int i = 0; i < CALLS; i++) {
        bus = server_bus(server, NULL);
        ck_assert_msg(call(i, suite_patience(SOON)) >= 0, "%d: %s", i, evbus_last_error());
        bus_end(bus);
    }
    server_free(server);
}
END_TEST

START_TEST(calls_fail_with_the_first_attempt)
{
    server = server_plan(false, NULL);
    for (int i = 0; i < CALLS; i++) {
        bus = server_bus(server, NULL);
        ck_assert_int_eq(call(i, -1), EVBUS_EAWAY);
        bus_end(bus);
    }
    server_free(server);
}
END_TEST

START_TEST(call_that_times_out_never_starts)
{
    static atomic_int done;
    open_on_stopped_server();
    int rc = evbus_claim(bus, "early", 60000, suite_stretched(100));
    ck_assert(rc == EVBUS_EAWAY || rc == EVBUS_ETIMEDOUT); /* the latter: the loop was slower */
    ck_assert_int_eq(evbus_claim_async(bus, "late", 60000, on_done, &done), 0);
    await_loop();
    ck_assert_int_eq(done, 0);
    server_continue(server);
    expect_count(&done, 1, SOON);
    ck_assert_int_eq(done, 1001);
    char *keys = server_text(server, "KEYS *early");
    ck_assert(rc == EVBUS_ETIMEDOUT || !keys[0]);
    free(keys);
    end();
}
END_TEST

START_TEST(closing_ends_a_waiting_call)
{
    static atomic_int done;
    open_on_stopped_server();
    ck_assert_int_eq(evbus_cancel_async(bus, "t", "1", on_done, &done), 0);
    await_loop();
    bus_end(bus);
    ck_assert_int_eq(done, 1000 + EVBUS_ECLOSED);
    server_continue(server);
    server_free(server);
}
END_TEST

START_TEST(new_pattern_group_gets_own_events)
{
    static atomic_int handled;
    open_on_stopped_server();
    bus_subscribe(bus, "order.*", "group=mail", handle_count, &handled);
    for (int i = 0; i < 10; i++)
        bus_publish(bus, "order.paid", "7");
    await_loop();
    server_continue(server);
    expect_count(&handled, 10, SOON);
    bus_subscribe(bus, "order.>", "group=audit", handle_count, &handled);
    bus_publish(bus, "order.item.added", "7");
    expect_count(&handled, 21, SOON); /* the new group also runs the first ten */
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    ck_assert_int_eq(handled, 21);
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 0);
    end();
}
END_TEST

/* A pause of the process looks like a slow handler. */
static void log_unless_stalled(int level, const char *line, void *user)
{
    if (!strstr(line, "held the loop"))
        on_log(level, line, user);
}

static void open_and_log(const evbus_config *config)
{
    logged.text[0] = '\0';
    bus = evbus_open(config);
    ck_assert_int_eq(evbus_set_log(bus, EVBUS_LOG_WARNING, log_unless_stalled, NULL), 0);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    evbus_free(bus);
}

START_TEST(failed_settings_are_logged)
{
    evbus_config *config = evbus_config_new();
    ck_assert_int_lt(evbus_config_set(config, "outbox.age", "600"), 0);
    ck_assert_int_eq(evbus_config_set(config, "outbox.age", "600s"), 0);
    open_and_log(config);
    ck_assert_str_eq(logged.text, "");
    ck_assert_int_lt(evbus_config_set(config, "redis.uri", "redis://:hunter2@localhost"), 0);
    ck_assert_int_lt(evbus_config_load_file(config, "missing.conf"), 0);
    ck_assert_int_eq(evbus_config_set(config, "bus.name", "shop"), 0);
    open_and_log(config);
    expect_logged("the setting \"redis.uri\" is ignored: ");
    expect_logged("the settings file \"missing.conf\" is ignored: ");
    ck_assert(!is_logged("hunter2"));
    evbus_config_free(config);
}
END_TEST

START_TEST(open_url_applies_url_and_settings)
{
    char url[200], settings[200];
    server = server_start(NULL);
    snprintf(url, sizeof url, "unix://%s", server->socket);
    snprintf(settings, sizeof settings, " key.prefix=shop: history.exclude='a.> b.>' %s",
             server->others[0] ? "cluster.sharding=no" : "");
    bus = evbus_open_url(server->others[0] ? server->url : url, settings);
    must(bus != NULL);
    bus_publish(bus, "b.x", "1");
    bus_publish(bus, "c.x", "1");
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    ck_assert_int_eq(server_command(server, "XLEN shop:history:{0}"), 1);
    end();
    bus = evbus_open_url("", NULL);
    ck_assert_int_eq(evbus_mode(bus), EVBUS_MODE_LOCAL_ONLY);
    evbus_free(bus);
}
END_TEST

START_TEST(open_url_names_each_mistake)
{
    static const char *const mistakes[][3] = {
        {NULL, NULL, "no URL"},
        {"http://:hunter2@localhost", NULL, "redis.url"},
        {"", "outbox.event=1", "outbox.events"},
        {"", "outbox.age=600", "outbox.age"},
        {"", "workers=1 workers=2", "workers: is given twice"},
        {"", "redis.url=unix:///none", "redis.url: is given twice"},
        {"", "redis.password=my hunter2", "offset 18 has no value"},
        {"", "redis.password='hunter2", "closing quote"}};
    for (size_t i = 0; i < sizeof mistakes / sizeof *mistakes; i++) {
        evbus *none = evbus_open_url(mistakes[i][0], mistakes[i][1]);
        ck_assert_ptr_null(none);
        ck_assert_int_eq(evbus_publish(none, "t", "1"), EVBUS_EINVAL); /* the message stays */
        const char *error = evbus_last_error();
        ck_assert_msg(strstr(error, mistakes[i][2]) && !strstr(error, "hunter2"), "%s", error);
    }
}
END_TEST

static const char *settings_file(const char *text)
{
    static char path[300];
    snprintf(path, sizeof path, "%s/shop.conf", suite_folder());
    FILE *file = fopen(path, "w");
    ck_assert(file && fputs(text, file) >= 0 && fclose(file) == 0);
    return path;
}

static void expect_name(const char *file, const char *settings, const char *name)
{
    evbus *opened = evbus_open_env(file, settings);
    evbus_event *event = evbus_event_new("t");
    must(evbus_publish_event(opened, event, 0) >= 0);
    ck_assert_str_eq(evbus_event_source(event), name);
    evbus_event_unref(event);
    evbus_free(opened);
}

START_TEST(open_env_ranks_settings_environment_and_file)
{
    const char *file = settings_file("bus.name = file\n");
    expect_name(file, NULL, "file");
    setenv("EVBUS_BUS_NAME", "variable", 1);
    expect_name(NULL, NULL, "variable");
    expect_name(file, "", "variable");
    setenv("EVBUS_WORKERS", "many", 1); /* overridden, so not validated */
    expect_name(file, "bus.name=program workers=1", "program");
    unsetenv("EVBUS_BUS_NAME");
    unsetenv("EVBUS_WORKERS");
}
END_TEST

static void expect_refusal(const char *file, const char *settings, const char *message)
{
    evbus *none = evbus_open_env(file, settings);
    ck_assert_ptr_null(none);
    ck_assert_int_lt(evbus_publish_correlated(none, "t", "1", "c"), 0); /* the message stays */
    ck_assert_msg(strstr(evbus_last_error(), message), "%s", evbus_last_error());
}

START_TEST(open_env_names_each_mistake)
{
    expect_refusal("missing.conf", NULL, "missing.conf");
    expect_refusal(settings_file("outbox.age = 600\n"), NULL, "outbox.age");
    expect_refusal(NULL, "workers=1 workers=2", "evbus_open_env: setting workers: is given twice");
    setenv("EVBUS_WORKERS", "many", 1);
    expect_refusal(NULL, NULL, "EVBUS_WORKERS");
    unsetenv("EVBUS_WORKERS");
}
END_TEST

static int publish_two(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    ck_assert_int_gt(evbus_publish_correlated(bus, "out", "7", NULL), 0);
    ck_assert_int_gt(evbus_publish_correlated(bus, "out", "8", "own"), 0);
    return 0;
}

START_TEST(publish_correlated_sets_or_inherits_the_id)
{
    bus = evbus_open_url("", "correlation.inherit=yes");
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    evbus_sub *out = evbus_queue_subscribe(queue, "out", NULL, 0);
    evbus_sub *in = evbus_subscribe(bus, "in", "deliver=inline", publish_two, NULL);
    ck_assert_int_eq(evbus_publish_correlated(bus, "out", "1", ""), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_publish_correlated(bus, NULL, "1", "c"), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_publish_correlated(bus, "evbus.x", "1", "c"), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_publish_correlated(bus, "in", NULL, "cart"), EVBUS_SENT_LOCAL);
    for (int i = 0; i < 2; i++) {
        evbus_event *event;
        ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &event, NULL), 1);
        ck_assert_str_eq(evbus_event_data(event, NULL), i ? "8" : "7");
        ck_assert_str_eq(evbus_event_correlation(event), i ? "own" : "cart");
        evbus_event_unref(event);
    }
    evbus_unsubscribe(in);
    evbus_unsubscribe(out);
    evbus_queue_free(queue);
    evbus_free(bus);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("first_calls");
    suite_add(suite, "wait", calls_wait_for_the_first_connection, 60);
    suite_add(suite, "fail", calls_fail_with_the_first_attempt, 60);
    suite_add(suite, "time_out", call_that_times_out_never_starts, 60);
    suite_add(suite, "closing", closing_ends_a_waiting_call, 60);
    suite_add(suite, "pattern_group", new_pattern_group_gets_own_events, 60);
    suite_add(suite, "failed_settings", failed_settings_are_logged, 60);
    suite_add(suite, "open_url", open_url_applies_url_and_settings, 60);
    suite_add(suite, "open_url_mistakes", open_url_names_each_mistake, 60);
    suite_add(suite, "open_env", open_env_ranks_settings_environment_and_file, 60);
    suite_add(suite, "open_env_mistakes", open_env_names_each_mistake, 60);
    suite_add(suite, "correlated", publish_correlated_sets_or_inherits_the_id, 60);
    return suite_run(suite, argc, argv);
}
