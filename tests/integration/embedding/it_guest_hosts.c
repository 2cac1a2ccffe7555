/* it_guest_hosts.c - a bus on rediss://localhost in constructors, exit hooks and destructors of
 * programs and plugins (fixtures/host.c), and the report of what an unclosed bus loses. */
#include "harness/bus.h"
#include "harness/program.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <dlfcn.h>
#include <openssl/opensslv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define EXIT_LINE "100 events were unconfirmed when the process exited"

enum form { STATIC, PLUGIN, UNLOADED_PLUGIN, SHARED, FORMS };

static _Thread_local volatile char scratch[1 << 20];

static int count_forms(void)
{
    return suite_sanitized() ? SHARED : FORMS;
}

/* This program, as "<program> keep|unload PLUGIN". */
static int run_plugin(const char *path, bool unloads)
{
    int (*run)(void);
    void *plugin = dlopen(path, RTLD_NOW);
    if (!plugin || !(*(void **)&run = dlsym(plugin, "main")))
        return 2;
    int status = run();
    if (!unloads)
        return status;
    do { /* a lookup's thread keeps it loaded until that thread has ended */
        dlclose(plugin);
        nap_us(1000);
    } while ((plugin = dlopen(path, RTLD_NOW | RTLD_NOLOAD)));
    return status;
}

static bool has_once(const char *text, const char *part)
{
    const char *found = strstr(text, part);
    return part[0] ? found && !strstr(found + 1, part) : !text[0];
}

/* `out` and `err` occur once in its output; "": that is empty. With NULL for `err`, it reports no
 * events at exit, but may have had time to warn of a failed connection. */
static void expect_host(int form, const char *words, const char *out, const char *err)
{
    static const char *const files[] = {"host_static", "host_plugin.so", "host_plugin.so",
                                        "host_shared"};
    char *argv[] = {"/proc/self/exe", form == PLUGIN ? "keep" : "unload",
                    (char *)program_built(files[form]), NULL};
    setenv("HOST", words, 1);
    struct program *host = program_start(NULL, form == STATIC || form == SHARED ? argv + 2 : argv);
    program_end(host);
    bool is_err_right = err ? has_once(host->err, err) : !strstr(host->err, "exited");
    ck_assert_msg(host->status == 0 && has_once(host->out, out) && is_err_right,
                  "form %d, %s: status %d: %s%.1500s", form, words, host->status, host->out,
                  host->err);
    program_free(host);
}

/* Keeps the runner's options, which collect the reports of all processes. */
static void add_options(const char *variable, const char *options)
{
    const char *before = getenv(variable);
    char *all;
    ck_assert_int_gt(asprintf(&all, "%s:%s", before ? before : "", options), 0);
    setenv(variable, all, 1);
    free(all);
}

static struct server *plan_server(void)
{
    struct server *server = server_plan_named(false, NULL);
    program_set_patience();
    setenv("EVBUS_REDIS_URL", server->named_url, 1);
    /* OpenSSL's objects cannot be freed after its cleanup, nor an unloaded plugin's statics. */
    add_options("ASAN_OPTIONS", "detect_leaks=0");
    add_options("TSAN_OPTIONS", "atexit_sleep_ms=0 die_after_fork=0");
    return server;
}

static void expect_delivery(const char *words, const char *out)
{
    atomic_int seen = 0;
    struct server *server = plan_server();
    server_run(server);
    evbus *bus = server_bus(server, NULL);
    ck_assert_int_eq(evbus_sub_wait(bus_subscribe(bus, "t", NULL, handle_count, &seen), SOON), 0);
    for (int form = 0, sent = 0; form < count_forms(); form++) {
        /* An open bus forbids unloading, and sanitizers run a plugin's hooks only at exit. */
        if (form == UNLOADED_PLUGIN && (!out[0] || suite_sanitized()))
            continue;
        expect_host(form, words, out, "");
        sent += strstr(words, "twice") ? 200 : 100;
        expect_count(&seen, sent, SOON);
    }
    bus_end(bus);
    server_free(server);
}

START_TEST(closes_in_exit_hooks)
{
    expect_delivery("early-hook", "closed");
    expect_delivery("main-hook", "closed");
    expect_delivery("openssl main-hook", "closed");
    expect_delivery("lazy main-hook", "closed");
}
END_TEST

/* The hook runs after the bus has sent the events of main(), and before OpenSSL's own. */
START_TEST(hook_ends_a_bus_that_has_sent_at_exit)
{
    expect_delivery("openssl main-hook return idle backlog", "closed after 100 events");
    expect_delivery("openssl main-hook return twice free", "freed");
}
END_TEST

START_TEST(closes_in_a_destructor)
{
    expect_delivery("destructor", "closed");
    expect_delivery("lazy destructor", "closed");
}
END_TEST

START_TEST(connects_in_a_constructor)
{
    expect_delivery("constructor close", "closed");
    expect_delivery("constructor destructor", "closed");
}
END_TEST

START_TEST(default_bus_closes_at_exit)
{
    expect_delivery("default return", "");
    expect_delivery("openssl default return", "");
}
END_TEST

START_TEST(open_bus_sends_at_exit)
{
    expect_delivery("offline return", "");
    expect_delivery("openssl offline return", "");
}
END_TEST

/* The host closes without a timeout. */
START_TEST(closing_fails_after_openssl_cleanup)
{
    struct server *server = plan_server();
    server_run(server);
    for (int form = 0; form < count_forms(); form++) {
        if (form == UNLOADED_PLUGIN)
            continue;
        expect_host(form, "openssl early-hook", "100 events may not have", "cleaned up OpenSSL");
        expect_host(form, "openssl early-hook idle", "closed", "");
    }
    server_free(server);
}
END_TEST

START_TEST(closes_before_the_destructor_of_openssl)
{
    expect_delivery("openssl early-hook", "closed");
    expect_delivery("openssl cleanup destructor", "closed");
}
END_TEST

START_TEST(plain_bus_does_not_start_openssl)
{
    struct server *server = plan_server();
    server_run(server);
    setenv("EVBUS_REDIS_URL", server->url, 1);
    expect_host(STATIC, "close plain", "closed", "");
    server_free(server);
}
END_TEST

START_TEST(unclosed_bus_reports_its_events)
{
    char path[200];
    struct server *server = plan_server();
    setenv("EVBUS_CLOSE_TIMEOUT", "50ms", 1);
    setenv("EVBUS_BATCH_INTERVAL", "60s", 1);
    setenv("EVBUS_BATCH_EVENTS", "1000", 1);
    for (int form = 0; form < count_forms(); form++)
        if (form != UNLOADED_PLUGIN)
            expect_host(form, "offline return", "", EXIT_LINE);
    expect_host(STATIC, "offline", "", NULL);
    expect_host(STATIC, "offline return log", "", "");
    if (!suite_sanitized())
        expect_host(STATIC, "offline return fork", "", EXIT_LINE);
    setenv("EVBUS_LOG_STDERR", "no", 1);
    expect_host(STATIC, "offline return", "", "");
    setenv("EVBUS_LOG_STDERR", "yes", 1);
    expect_host(STATIC, "offline return", "", EXIT_LINE);
    unsetenv("EVBUS_LOG_STDERR");
    snprintf(path, sizeof path, "%s/outbox", server->folder);
    setenv("EVBUS_OUTBOX_FILE", path, 1);
    expect_host(STATIC, "offline return", "", NULL);
    setenv("EVBUS_CLOSE_TIMEOUT", "0", 1); /* or the batch would reach the file */
    expect_host(STATIC, "offline return batch", "", EXIT_LINE);
    server_free(server);
}
END_TEST

START_TEST(resolves_with_large_thread_local_data)
{
    struct server *server = plan_server();
    server_run(server);
    scratch[0] = 1;
    evbus *bus = bus_with("redis.url", server->named_url, NULL);
    expect_connected(bus, SOON);
    bus_end(bus);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    if (argc == 3)
        return run_plugin(argv[2], !strcmp(argv[1], "unload"));
    Suite *suite = suite_create("guest hosts");
    suite_add(suite, "hooks", closes_in_exit_hooks, 120);
    suite_add(suite, "hook_after_sending", hook_ends_a_bus_that_has_sent_at_exit, 120);
    suite_add(suite, "destructor", closes_in_a_destructor, 120);
    suite_add(suite, "constructor", connects_in_a_constructor, 120);
    suite_add(suite, "default", default_bus_closes_at_exit, 120);
    suite_add(suite, "open", open_bus_sends_at_exit, 120);
    if (OPENSSL_VERSION_MAJOR >= 4)
        suite_add(suite, "cleanup", closes_before_the_destructor_of_openssl, 120);
    else
        suite_add(suite, "cleanup", closing_fails_after_openssl_cleanup, 120);
    suite_add(suite, "plain", plain_bus_does_not_start_openssl, 120);
    suite_add(suite, "unclosed", unclosed_bus_reports_its_events, 120);
    suite_add(suite, "thread_local", resolves_with_large_thread_local_data, 120);
    if (suite_sanitized())
        suite_add_skipped(suite, "other_forms", "no libevbus.so, unloading or fork() here");
    return suite_run(suite, argc, argv);
}
