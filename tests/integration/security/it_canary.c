/* it_canary.c - a password in each spelling of a URL, passed wherever a URL, a file or a user is
 * taken, appears in no error, log, report or command line. The bindings' tests do the same. */
#include "harness/program.h"
#include "harness/server.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define CANARY       "C4naryPw"
#define COUNT(array) (sizeof(array) / sizeof(array)[0])

enum { TEXT = 400, PATIENCE_MS = 30000 };

/* The server's address goes between the two parts. */
static const struct {
    const char *before, *after;
} spellings[] = {
    /* These log in. */
    {"redis://:" CANARY "@", ""},
    {"redis://app:" CANARY "@", "/0"},
    {"redis://", "?password=" CANARY},
    {"valkey://", "/0?username=app&Password=" CANARY},
    {"\"redis://:" CANARY "@", "\""},
    /* These do not. */
    {"redis://" CANARY "@", ""},
    {"redis://app:" CANARY "/#@ " CANARY "@", ""},
    {"redis://", "?password=" CANARY "@&" CANARY},
    {"app:" CANARY "@", ""},
    {":" CANARY "@", ""},
    {"", ",password=" CANARY ",ssl=False"},
};
enum { WORKING_SPELLINGS = 5 };

static struct server *server;
static char url[TEXT], good_url[TEXT];
static atomic_int log_lines, leaking_lines;

static void start_server(int spelling)
{
    server = server_plan(true, "user app on >" CANARY " ~* allchannels +@all\n");
    server_run(server);
    snprintf(good_url, sizeof good_url, "redis://127.0.0.1:%d", server->port);
    snprintf(url, sizeof url, "%s127.0.0.1:%d%s", spellings[spelling].before, server->port,
             spellings[spelling].after);
    setenv("EVBUS_REDIS_URL", good_url, 1);
    program_set_patience();
}

static void expect_hidden(const char *where, const char *text)
{
    const char *found = text ? strstr(text, CANARY) : NULL;
    ck_assert_msg(!found, "%s shows the password of %s: %.300s", where, url,
                  found && found - text > 150 ? found - 150 : text);
}

static void expect_hidden_and_free(const char *where, char *text)
{
    ck_assert_ptr_nonnull(text);
    expect_hidden(where, text);
    evbus_string_free(text);
}

static void on_log(int level, const char *line, void *user)
{
    (void)level, (void)user;
    log_lines++;
    leaking_lines += strstr(line, CANARY) != NULL;
}

static bool has_tried(void *bus)
{
    return evbus_stat(bus, "connects") + evbus_stat(bus, "connect_errors") > 0;
}

/* Opens a bus even after an error, as a careless program does. Frees the settings. */
static void search_bus(const char *where, evbus_config *config)
{
    expect_hidden(where, evbus_last_error());
    ck_assert_int_eq(evbus_config_load_env(config, NULL), 0);
    expect_hidden_and_free(where, evbus_config_dump(config));
    evbus *bus = evbus_open(config);
    if (bus) {
        ck_assert(until(has_tried, bus, PATIENCE_MS));
        evbus_wait_connected(bus, 0);
        expect_hidden_and_free(where, evbus_health_json(bus));
    }
    expect_hidden(where, evbus_last_error());
    evbus_free(bus);
    evbus_config_free(config);
    ck_assert_msg(leaking_lines == 0, "%s: the log shows the password of %s", where, url);
}

START_TEST(library_hides_it)
{
    static const char *const keys[] = {"redis.url",     "redis.host",      "redis.port",
                                       "redis.path",    "redis.username",  "redis.password.file",
                                       "cluster.nodes", "sentinel.hosts",  "sentinel.username",
                                       "tls.ca.file",   "tls.ca.dir",      "tls.cert.file",
                                       "tls.key.file",  "tls.server.name", "outbox.file"};
    start_server(_i);
    evbus_set_log(NULL, EVBUS_LOG_DEBUG, on_log, NULL);
    for (size_t i = 0; i < COUNT(keys); i++) {
        if (strcmp(keys[i], "outbox.file") == 0 && !strpbrk(url, "/="))
            continue; /* a valid name for a new file */
        evbus_config *config = evbus_config_new();
        evbus_config_set(config, keys[i], url);
        search_bus(keys[i], config);
    }
    evbus_config *config = evbus_config_new();
    ck_assert_int_eq(evbus_config_load_file(config, url), EVBUS_ESYS);
    search_bus("evbus_config_load_file", config);
    ck_assert_ptr_null(evbus_open_env(url, NULL));
    expect_hidden("the file of evbus_open_env", evbus_last_error());
    ck_assert_ptr_null(evbus_open_env(NULL, url));
    expect_hidden("the settings of evbus_open_env", evbus_last_error());
    ck_assert_int_gt(log_lines, 0);
    server_free(server);
}
END_TEST

static void search_output(const char *where, struct program *program)
{
    program_end(program);
    ck_assert_msg(program->out[0] || program->err[0], "%s has printed nothing", where);
    expect_hidden(where, program->out);
    expect_hidden(where, program->err);
    program_free(program);
}

static void search_command_line(struct program *program)
{
    char path[40], line[2000] = "";
    snprintf(path, sizeof path, "/proc/%d/cmdline", (int)program->pid);
    FILE *file = fopen(path, "r");
    ck_assert_ptr_nonnull(file);
    size_t length = fread(line, 1, sizeof line - 1, file);
    fclose(file);
    ck_assert_uint_gt(length, 0);
    for (size_t at = 0; at < length; at += strlen(line + at) + 1)
        expect_hidden("ps", line + at);
    program_free(program);
}

#define START(name, ...)                                                                           \
    program_start(NULL, (char *[]){(char *)program_built(name), __VA_ARGS__, NULL})

START_TEST(tool_hides_it)
{
    static char *const flags[] = {"--url",  "--host", "--socket", "--user",   "--cacert",
                                  "--cert", "--key",  "--sni",    "--config", "--env-prefix"};
    static char *const reports[] = {"health", "stats", "services", "groups", "durables"};
    start_server(_i);
    for (size_t i = 0; i < COUNT(flags); i++) {
        search_output(flags[i], START("evbus", flags[i], url, "config", "dump"));
        search_output(flags[i], START("evbus", flags[i], url, "doctor"));
    }
    search_output("no flag", START("evbus", "health", url));
    search_output("pub --file", START("evbus", "pub", "--file", url, "t"));
    search_output("history --file", START("evbus", "history", "--trace", "x", "--file", url));
    for (size_t i = 0; i < COUNT(reports) && _i < WORKING_SPELLINGS; i++)
        search_output(reports[i], START("evbus", "-vv", "-u", url, "--json", reports[i]));
    server_free(server);
}
END_TEST

static bool skips_without_gateway(void)
{
    if (access(program_built("evbus-gateway"), X_OK) == 0)
        return false;
    suite_skip("the gateway needs an HTTP parser");
    return true;
}

START_TEST(gateway_hides_it)
{
    static char *const flags[] = {"--config", "--tokens", "--listen", "--quiet"};
    if (skips_without_gateway())
        return;
    start_server(_i);
    for (size_t i = 0; i < COUNT(flags); i++)
        search_output(flags[i], START("evbus-gateway", "--listen", "0", flags[i], url));
    search_output("--cert", START("evbus-gateway", "--listen", "0", "--cert", url, "--key", url));
    server_free(server);
}
END_TEST

/* How keys and certificates appear in environment variables. */
#define PEM_BODY "MIIB" CANARY "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA+"
static const char *const contents[] = {
    "-----BEGIN EC PRIVATE KEY-----\n" PEM_BODY "\n-----END EC PRIVATE KEY-----\n",
    "-----BEGIN CERTIFICATE-----\n" PEM_BODY "\n-----END CERTIFICATE-----\n",
    "-----BEGIN CERTIFICATE----- " PEM_BODY " -----END CERTIFICATE-----",
    "LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0tCk1J" CANARY,
    PEM_BODY,
};

START_TEST(contents_of_a_file_are_not_quoted)
{
    static const char *const keys[] = {"tls.ca.file", "tls.ca.dir", "tls.cert.file", "tls.key.file",
                                       "redis.password.file"};
    start_server(0);
    snprintf(url, sizeof url, "%s", contents[_i]);
    evbus_set_log(NULL, EVBUS_LOG_DEBUG, on_log, NULL);
    for (size_t i = 0; i < COUNT(keys); i++) {
        evbus_config *config = evbus_config_new();
        ck_assert_int_eq(evbus_config_set(config, keys[i], url), EVBUS_EINVAL);
        search_bus(keys[i], config);
    }
    search_output("--cacert", START("evbus", "--cacert", url, "doctor"));
    search_output("--config", START("evbus", "--config", url, "doctor"));
    if (!skips_without_gateway())
        search_output("--cert",
                      START("evbus-gateway", "--listen", "0", "--cert", url, "--key", url));
    server_free(server);
}
END_TEST

START_TEST(ps_hides_it)
{
    char pair[TEXT + 20];
    start_server(_i);
    snprintf(pair, sizeof pair, "redis.url=%s", url);
    struct program *tool =
        START("evbus", "-vv", "-u", url, "-X", pair, "--user", (char *){"app:" CANARY}, "sub", "t");
    program_expect_err(tool, "dialing");
    search_command_line(tool);
    if (!skips_without_gateway()) {
        struct program *gateway =
            START("evbus-gateway", "--listen", "0", "--url", url, "--set", pair, "--origin", url);
        program_expect_err(gateway, "listening on");
        search_command_line(gateway);
    }
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("canary");
    TCase *tcase = tcase_create("spellings");
    tcase_add_loop_test(tcase, library_hides_it, 0, COUNT(spellings));
    tcase_add_loop_test(tcase, tool_hides_it, 0, COUNT(spellings));
    tcase_add_loop_test(tcase, gateway_hides_it, 0, COUNT(spellings));
    tcase_add_loop_test(tcase, ps_hides_it, 0, WORKING_SPELLINGS);
    tcase_add_loop_test(tcase, contents_of_a_file_are_not_quoted, 0, COUNT(contents));
    suite_set_timeout(tcase, 120);
    suite_add_tcase(suite, tcase);
    return suite_run(suite, argc, argv);
}
