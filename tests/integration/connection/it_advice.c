/* it_advice.c - each test provokes an error, reads the advice of the bus and of evbus doctor,
 * follows it, and sees the cure work. */
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/program.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { TEXT = 16000, WORDS = 20 };

static const char *text_of(const char *format, ...) __attribute__((format(printf, 1, 2)));
static const char *text_of(const char *format, ...)
{
    static char texts[16][400];
    static int next;
    char *text = texts[next++ % 16];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof texts[0], format, args);
    va_end(args);
    return text;
}

static void expect_text(const char *text, const char *part)
{
    ck_assert_msg(strstr(text, part), "no \"%s\" in: %.3000s", part, text);
}

static void expect_no_text(const char *text, const char *part)
{
    ck_assert_msg(!strstr(text, part), "\"%s\" in: %.3000s", part, text);
}

/* The report of evbus doctor WORD..., until the next call. */
static const char *run_doctor(int status, const char *const *words)
{
    static char report[TEXT];
    char *argv[WORDS] = {(char *)program_built("evbus"), "doctor", "-W", "30s"};
    for (int i = 0; words[i]; i++)
        argv[4 + i] = (char *)words[i];
    struct program *program = program_start(NULL, argv);
    program_end(program);
    ck_assert_msg(program->status == status, "exit %d: %.3000s", program->status, program->out);
    snprintf(report, sizeof report, "%s", program->out);
    program_free(program);
    return report;
}
#define DOCTOR(status, ...) run_doctor(status, (const char *const[]){__VA_ARGS__, NULL})

/* Waits until the bus's health has the advice. Frees the bus, and returns that health. */
static const char *expect_advice(evbus *bus, const char *advice)
{
    static char text[TEXT];
    struct wait wait = wait_for(SOON);
    do {
        char *health = evbus_health_json(bus);
        snprintf(text, sizeof text, "%s", health);
        evbus_string_free(health);
    } while (!strstr(text, advice) && wait_more(&wait));
    expect_text(text, advice);
    bus_end(bus);
    return text;
}

static void expect_working(evbus *bus)
{
    ck_assert_msg(bus, "%s", evbus_last_error());
    expect_connected(bus, SOON);
    bus_publish(bus, "order.paid", "1");
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    bus_end(bus);
}

static const char *write_file(const char *name, const char *text)
{
    const char *path = text_of("%s/%s", suite_folder(), name);
    FILE *file = fopen(path, "we");
    ck_assert_int_gt(fputs(text, file), 0);
    ck_assert_int_eq(fclose(file), 0);
    return path;
}

/* ---- TLS ---- */

START_TEST(tls_from_a_file_names_the_file)
{
    static const char impatient[] = "redis.connect.timeout=300ms log.stderr=no";
    struct server *server = server_start_tcp(NULL);
    const char *path = write_file("shop.conf", "redis.host = 127.0.0.1\ntls.enabled = yes\n");

    setenv("EVBUS_REDIS_URL", text_of("redis://127.0.0.1:%d", server->port), 1);
    const char *health = expect_advice(evbus_open_env(path, impatient), "set tls.enabled=no");
    expect_text(health, "shop.conf:2");
    expect_no_text(health, "use redis://");
    const char *report = DOCTOR(4, "--config", path, "-W", "3s");
    expect_text(report, "set tls.enabled=no");
    expect_text(report, "shop.conf:2");
    expect_no_text(report, "use redis://");

    setenv("EVBUS_TLS_ENABLED", "no", 1);
    expect_working(evbus_open_env(path, NULL));
    server_free(server);
}
END_TEST

START_TEST(tls_from_a_url_names_the_scheme)
{
    struct server *server = server_start_tcp(NULL);
    evbus *bus = bus_with("redis.url", text_of("rediss://127.0.0.1:%d", server->port),
                          "redis.connect.timeout", "300ms", NULL);
    expect_no_text(expect_advice(bus, "use redis://"), "tls.enabled");
    expect_working(bus_with("redis.url", text_of("redis://127.0.0.1:%d", server->port), NULL));
    server_free(server);
}
END_TEST

/* Redis is paused, because it would answer a ClientHello that happens to contain a line feed. */
START_TEST(short_wait_for_tls_suggests_plaintext)
{
    struct server *server = server_start_tcp(NULL);
    server_stop(server);
    setenv("EVBUS_REDIS_URL", text_of("rediss://127.0.0.1:%d", server->port), 1);
    setenv("EVBUS_REDIS_CONNECT_TIMEOUT", "10m", 1);
    expect_advice(evbus_open_env(NULL, "log.stderr=no"), "the port may be plaintext");

    char *argv[] = {(char *)program_built("evbus"), "health", NULL};
    struct program *program = program_start(NULL, argv);
    program_end(program);
    expect_text(program->out, "the port may be plaintext");
    program_free(program);
    server_free(server);
}
END_TEST

START_TEST(certificate_without_alt_name)
{
    struct cert ca = cert_make("ca", (struct cert_wish){.name = "CA", .authority = true});
    struct cert_wish wish = {.name = "127.0.0.1", .issuer = &ca};
    struct cert cert = cert_make("server", wish);
    struct server *server = server_plan_tls(&cert, ca.cert, NULL);
    server_run(server);
    const char *url = text_of("rediss://127.0.0.1:%d?ssl_ca_certs=%s", server->tls_port, ca.cert);

    expect_text(expect_advice(bus_with("redis.url", url, NULL), "subjectAltName"), "tls.verify=ca");
    const char *report = DOCTOR(4, "-u", url);
    expect_text(report, "subjectAltName");
    expect_text(report, "tls.verify=ca");

    expect_working(bus_with("redis.url", url, "tls.verify", "ca", NULL));
    wish.alt = "IP:127.0.0.1";
    struct cert reissued = cert_make("reissued", wish);
    cert_replace(&cert, &reissued);
    server_kill(server);
    server_run(server);
    expect_working(bus_with("redis.url", url, NULL));
    server_free(server);
}
END_TEST

/* TLS 1.2 refuses it during the handshake, and TLS 1.3 afterwards. */
START_TEST(client_certificate_for_servers)
{
    struct cert ca = cert_make("ca", (struct cert_wish){.name = "CA", .authority = true});
    struct cert own =
        cert_make("own", (struct cert_wish){.name = "own", .alt = "IP:127.0.0.1", .issuer = &ca});
    struct cert_wish wish = {.name = "app", .usage = "serverAuth", .issuer = &ca};
    struct cert client = cert_make("client", wish);
    struct server *server = server_plan_tls(
        &own, ca.cert, text_of("tls-auth-clients yes\ntls-protocols TLSv1.%d", _i + 2));
    server_run(server);
    setenv("EVBUS_REDIS_URL", text_of("rediss://127.0.0.1:%d", server->tls_port), 1);
    setenv("EVBUS_TLS_CA_FILE", ca.cert, 1);
    setenv("EVBUS_TLS_CERT_FILE", client.cert, 1);
    setenv("EVBUS_TLS_KEY_FILE", client.key, 1);

    expect_text(expect_advice(evbus_open_env(NULL, "log.stderr=no"), "clientAuth"),
                "tls.cert.file");
    expect_text(DOCTOR(4, "-q"), "clientAuth");

    wish.usage = "clientAuth";
    struct cert reissued = cert_make("reissued", wish);
    cert_replace(&client, &reissued);
    expect_working(evbus_open_env(NULL, NULL));
    server_free(server);
}
END_TEST

/* ---- permissions ---- */

START_TEST(group_without_the_inbox_channel)
{
    if (server_is_redis_6()) {
        suite_skip("scripts can check permissions since Redis 7.0");
        return;
    }
    atomic_int handled = 0;
    struct server *server = server_start_tcp("user worker on >x ~* +@all &evbus:events:*");
    const char *url = text_of("redis://worker:x@127.0.0.1:%d", server->port);
    evbus *bus = bus_with("redis.url", url, "redis.ping.interval", "200ms", NULL);
    evbus_sub *sub = bus_subscribe(bus, "order.paid", "group=mail", handle_count, &handled);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), EVBUS_EDENIED);
    expect_text(evbus_last_error(), "needs +publish and &evbus:inbox:groups");
    const char *report = DOCTOR(0, "-q", "-u", url);
    expect_text(report, "consumer groups do not work");
    expect_text(report, "ACL SETUSER worker &evbus:inbox:*");

    const char *rules = _i ? "&evbus:inbox:*" : "+publish &evbus:inbox:groups";
    ck_assert_int_eq(server_command(server, text_of("ACL SETUSER worker %s", rules)), 0);
    struct wait wait = wait_for(SOON);
    while (evbus_sub_wait(sub, suite_patience(SOON)) != 0)
        ck_assert_msg(wait_more(&wait), "%s", evbus_last_error());
    expect_working(bus_with("redis.url", url, NULL));
    expect_count(&handled, 1, SOON);
    bus_end(bus);
    server_free(server);
}
END_TEST

/* ---- settings ---- */

static void count_password_warning(int level, const char *line, void *count)
{
    if (level == EVBUS_LOG_WARNING && strstr(line, "REDIS_PORT sends the password of REDIS_URL"))
        atomic_fetch_add((atomic_int *)count, 1);
}

START_TEST(port_variable_redirects_the_password)
{
    struct server *meant = server_start_tcp("requirepass x");
    struct server *other = server_start_tcp("requirepass x");
    const char *url = text_of("redis://:x@127.0.0.1:%d", meant->port);
    atomic_int warnings = 0;
    evbus_set_log(NULL, EVBUS_LOG_WARNING, count_password_warning, &warnings);
    setenv("REDIS_URL", url, 1);
    setenv("REDIS_PORT", text_of("%d", other->port), 1);
    expect_working(evbus_open_env(NULL, NULL));
    ck_assert_int_eq(atomic_load(&warnings), 1);

    server_free(other);
    if (_i)
        unsetenv("REDIS_PORT");
    else
        setenv("EVBUS_REDIS_URL", url, 1);
    expect_working(evbus_open_env(NULL, NULL));
    ck_assert_int_eq(atomic_load(&warnings), 1);
    server_free(meant);
}
END_TEST

START_TEST(url_replaces_the_user_of_a_file)
{
    struct server *server = server_start_tcp("user app on >x ~* &* +@all\nrequirepass other");
    const char *password =
        _i ? text_of("password.file = %s", write_file("p", "x")) : "password = x";
    const char *path = write_file("shop.conf", text_of("redis.username = app\nredis.%s", password));
    const char *url = text_of("redis://127.0.0.1:%d", server->port);
    expect_text(DOCTOR(4, "-u", url, "--config", path), "URL from the command line replaces");
    setenv("EVBUS_REDIS_URL", url, 1);
    expect_advice(evbus_open_env(path, "log.stderr=no"), "URL from EVBUS_REDIS_URL replaced");
    expect_text(DOCTOR(4, "--config", path), "URL from EVBUS_REDIS_URL replaces");

    evbus *stranger = evbus_open_env(path, "log.stderr=no redis.username=bob");
    expect_no_text(expect_advice(stranger, "HELLO refused"), "URL");
    expect_no_text(DOCTOR(4, "--config", path, "--user", "bob"), "URL from");

    setenv("EVBUS_REDIS_URL", text_of("redis://app:x@127.0.0.1:%d", server->port), 1);
    expect_working(evbus_open_env(path, NULL));
    unsetenv("EVBUS_REDIS_URL");
    expect_working(
        evbus_open_env(path, text_of("redis.host=127.0.0.1 redis.port=%d", server->port)));
    server_free(server);
}
END_TEST

START_TEST(ca_variable_with_text_matters_only_with_tls)
{
    struct server *server = server_plan_named(true, NULL);
    server_run(server);
    const char *secure = text_of("redis.url=rediss://localhost:%d", server->tls_port);
    setenv("REDIS_TLS_CA", "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----", 1);
    expect_working(evbus_open_env(NULL, text_of("redis.url=redis://127.0.0.1:%d", server->port)));

    ck_assert_ptr_null(evbus_open_env(NULL, secure));
    expect_text(evbus_last_error(), "REDIS_TLS_CA is not the path of a file");
    expect_no_text(evbus_last_error(), "MIIB");
    setenv("EVBUS_TLS_CA_FILE", server->cert.cert, 1);
    expect_working(evbus_open_env(NULL, secure));
    server_free(server);
}
END_TEST

/* ---- evbus doctor ---- */

/* The user app may run neither INFO nor CONFIG. */
START_TEST(doctor_warns_of_a_full_redis)
{
    struct server *server = server_start_tcp("user app on >x ~* &* +@all -info -config");
    const char *url = text_of("redis://127.0.0.1:%d", server->port);
    const char *app = text_of("redis://app:x@127.0.0.1:%d", server->port);
    setenv("EVBUS_HISTORY_MAX_BYTES", "1MiB", 1);
    ck_assert_int_eq(server_command(server, "SETBIT cache %d 1", 8 * (40 << 20)), 0);
    char *info = server_text(server, "INFO memory");
    long long used = atoll(strstr(info, "used_memory:") + strlen("used_memory:"));
    free(info);

    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory %lld", used + used / 16), 0);
    expect_text(DOCTOR(0, "-q", "-u", url), "Redis is nearly full");
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory %lld", used - used / 16), 0);
    int status = server_command(server, "SUBSCRIBE probe") < 0; /* Redis 8.8 then refuses a bus */
    expect_text(DOCTOR(status, "-q", "-u", app), "Redis is full");
    const char *command = strstr(DOCTOR(status, "-q", "-u", url), "CONFIG SET maxmemory ");
    ck_assert_ptr_nonnull(command);

    ck_assert_int_eq(server_command(server, text_of("%.*s", (int)strcspn(command, ";"), command)),
                     0);
    expect_no_text(DOCTOR(0, "-q", "-u", url), "memory");
    expect_no_text(DOCTOR(0, "-q", "-u", app), "memory");
    expect_working(bus_with("redis.url", app, NULL));
    server_free(server);
}
END_TEST

static const struct {
    bool is_sharded;
    const char *key, *value, *type, *unused; /* `unused`: ACL rules */
} setups[] = {
    {true, "cluster.patterns", "yes", "order.*",
     "-publish -subscribe -psubscribe -unsubscribe -punsubscribe -pubsub|numsub -client|tracking"},
    {false, "history.enabled", "no", "order.paid", "-client|tracking"},
    {false, "history.enabled", "yes", "order.paid", "-psubscribe -punsubscribe"},
};

/* Redis's ACL LOG shows that the bus agrees. */
START_TEST(doctor_demands_no_unused_command)
{
    if (setups[_i].is_sharded && server_is_redis_6()) {
        suite_skip("sharding needs Redis 7.0");
        return;
    }
    struct cluster cluster = {0};
    if (setups[_i].is_sharded)
        cluster_start(&cluster, 1, false);
    struct server *server = cluster.nodes ? cluster.node[0] : server_start_tcp(NULL);
    const char *url =
        text_of("redis%s://app:x@127.0.0.1:%d", cluster.nodes ? "-cluster" : "", server->port);
    const char *user = text_of("ACL SETUSER app on >x ~* &* +@all %s", setups[_i].unused);
    ck_assert_int_eq(server_command(server, user), 0);

    atomic_int handled = 0;
    evbus *bus = bus_with("redis.url", url, setups[_i].key, setups[_i].value, NULL);
    evbus_sub *sub = bus_subscribe(bus, setups[_i].type, NULL, handle_count, &handled);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), 0);
    expect_working(bus_with("redis.url", url, setups[_i].key, setups[_i].value, NULL));
    expect_count(&handled, 1, SOON);
    bus_unsubscribe(sub);
    expect_working(bus);
    char *denials = server_text(server, "ACL LOG");
    ck_assert_str_eq(denials, "");
    free(denials);

    const char *setting = text_of("%s=%s", setups[_i].key, setups[_i].value);
    expect_no_text(DOCTOR(0, "-q", "-u", url, "-X", setting, setups[_i].type), "permissions");
    if (cluster.nodes)
        cluster_free(&cluster);
    else
        server_free(server);
}
END_TEST

START_TEST(doctor_tries_the_bus_after_a_missing_command)
{
    struct server *server = server_start_tcp("rename-command PSUBSCRIBE \"\"");
    const char *report = DOCTOR(1, "-p", text_of("%d", server->port));
    expect_text(report, "does not have psubscribe");
    expect_text(report, "\nbus ");
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("advice");
    suite_add(suite, NULL, tls_from_a_file_names_the_file, 60);
    suite_add(suite, NULL, tls_from_a_url_names_the_scheme, 60);
    suite_add(suite, NULL, short_wait_for_tls_suggests_plaintext, 60);
    suite_add(suite, NULL, certificate_without_alt_name, 60);
    suite_add_loop(suite, NULL, client_certificate_for_servers, 60, 2);
    suite_add_loop(suite, NULL, group_without_the_inbox_channel, 60, 2);
    suite_add_loop(suite, NULL, port_variable_redirects_the_password, 60, 2);
    suite_add_loop(suite, NULL, url_replaces_the_user_of_a_file, 60, 2);
    suite_add(suite, NULL, ca_variable_with_text_matters_only_with_tls, 60);
    suite_add(suite, NULL, doctor_warns_of_a_full_redis, 60);
    suite_add_loop(suite, NULL, doctor_demands_no_unused_command, 60,
                   sizeof setups / sizeof setups[0]);
    suite_add(suite, NULL, doctor_tries_the_bus_after_a_missing_command, 60);
    return suite_run(suite, argc, argv);
}
