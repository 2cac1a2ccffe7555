/* it_doctor.c - evbus doctor against servers with one fault each, and the completion of bash. */
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/program.h"
#include "harness/rude.h"
#include "harness/server.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <arpa/inet.h>
#include <jansson.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#define CANARY "canary-77e0-tells-no-tales"

enum { WORDS = 24, PAGE_RIGHTS = 80, ANY = -1 /* exit code */ };

/* ---- running it ---- */

/* evbus doctor WORD... */
static struct program *run_words(int status, const char *const *words)
{
    char *argv[WORDS] = {(char *)program_built("evbus"), "doctor"};
    for (int i = 0; words[i]; i++) {
        ck_assert_int_lt(i, WORDS - 3);
        argv[i + 2] = (char *)words[i];
    }
    struct program *program = program_start(NULL, argv);
    program_end(program);
    if (status != ANY && program->status != status)
        ck_abort_msg("evbus doctor %s: exit %d, not %d; out: %.3000s\nerr: %.1500s", words[0],
                     program->status, status, program->out, program->err);
    return program;
}
#define RUN(status, ...) run_words(status, (const char *const[]){__VA_ARGS__, NULL})

/* The line of a check that has this state, and says both; "" for any. */
static void expect_line(const struct program *program, const char *check, const char *state,
                        const char *fault, const char *remedy)
{
    char begin[40];
    snprintf(begin, sizeof begin, "%-13s  %-7s  ", check, state);
    for (const char *at = program->out; at && *at; at = strchr(at, '\n')) {
        at += *at == '\n';
        const char *end = strchrnul(at, '\n'), *found = strstr(at, fault);
        if (strncmp(at, begin, strlen(begin)) == 0 && found && found < end &&
            (found = strstr(found, remedy)) && found < end)
            return;
    }
    ck_abort_msg("no %s line of %s with \"%s\" and \"%s\" in: %.3000s", state, check, fault, remedy,
                 program->out);
}

static const char *text_of(const char *format, ...)
{
    static char texts[8][200];
    static int next;
    char *text = texts[next++ % 8];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof texts[0], format, args);
    va_end(args);
    return text;
}

/* ---- servers with one fault ---- */

static const struct fault {
    const char *lines; /* of the server */
    int status;
    const char *words[4]; /* of the command line */
    const char *check, *state, *fault, *remedy;
} faults[] = {
    {"requirepass " CANARY, 4, {0}, "login", "FAILED", "requires a password", "REDISCLI_AUTH"},
    {"requirepass " CANARY,
     4,
     {"-a", "wrong"},
     "login",
     "FAILED",
     "wrong password",
     "redis.username and redis.password"},
    {"user app on >x ~* &* +@all",
     4,
     {"--user", "nobody", "-a", "x"},
     "login",
     "FAILED",
     "as nobody",
     "ACL LIST"},
    {"replicaof 127.0.0.1 1",
     3,
     {0},
     "role",
     "FAILED",
     "replica of 127.0.0.1:1",
     "redis.host=127.0.0.1 and redis.port=1"},
    {"maxmemory-policy allkeys-lru",
     0,
     {0},
     "memory",
     "warning",
     "allkeys-lru: once maxmemory is set, Redis may delete waiting jobs, scheduled events",
     "CONFIG SET maxmemory-policy noeviction"},
    {"maxmemory-policy volatile-lru",
     0,
     {0},
     "memory",
     "warning",
     "volatile-lru: once maxmemory is set, Redis may delete the history, checkpoints",
     "CONFIG SET maxmemory-policy noeviction"},
    /* Scripts may not call UNWATCH and WATCH. */
    {"rename-command TIME \"\"\nrename-command UNWATCH TIME",
     1,
     {0},
     "commands",
     "FAILED",
     "does not allow time in scripts",
     "evbus_acl(7)"},
    {"rename-command XADD \"\"\nrename-command WATCH XADD",
     1,
     {0},
     "commands",
     "FAILED",
     "does not allow xadd in scripts",
     "evbus_acl(7)"},
    {"min-replicas-to-write 1",
     1,
     {0},
     "replicas",
     "FAILED",
     "NOREPLICAS",
     "min-replicas-to-write"},
    {"maxmemory 100mb", 0, {0}, "memory", "ok", "100 MiB", ""},
    {"maxmemory 100mb",
     0,
     {"-X", "history.max.bytes=256MiB"},
     "memory",
     "warning",
     "100 MiB",
     "CONFIG SET maxmemory 512mb"},
    {"client-output-buffer-limit pubsub 1mb 1mb 60",
     0,
     {0},
     "buffer",
     "warning",
     "1.0 MB behind",
     "\"pubsub 32mb 8mb 60\""},
    {"proto-max-bulk-len 1mb",
     0,
     {0},
     "buffer",
     "warning",
     "1.0 MB",
     "proto-max-bulk-len 2097152; or set event.max.bytes=524288"},
    {"client-output-buffer-limit pubsub 0 0 0",
     0,
     {0},
     "buffer",
     "warning",
     "exhaust Redis's memory",
     "\"pubsub 32mb 8mb 60\""},
    {"appendonly no",
     0,
     {0},
     "persistence",
     "warning",
     "loses the history",
     "CONFIG SET appendonly yes"},
    {"save 3600 1", 0, {0}, "persistence", "warning", "after the last snapshot", "appendonly yes"},
    {"rename-command XADD \"\"",
     1,
     {0},
     "commands",
     "FAILED",
     "does not have xadd",
     "rename-command"},
    {"user app on >x ~* +@all",
     4,
     {"--user", "app", "-a", "x"},
     "permissions",
     "FAILED",
     "user app",
     "ACL SETUSER app &evbus:events:*"},
    {"user app on >x &* +@all",
     4,
     {"--user", "app", "-a", "x"},
     "permissions",
     "FAILED",
     "the history, groups",
     "ACL SETUSER app ~evbus:*"},
    {"user app on >x",
     4,
     {"--user", "app", "-a", "x"},
     "permissions",
     "FAILED",
     "events do not reach",
     "+publish +subscribe +psubscribe; "},
    {"user app on >x",
     4,
     {"--user", "app", "-a", "x"},
     "memory",
     "hint",
     "could not be checked",
     "+config|get"},
    {"rename-command CONFIG \"\"", 0, {0}, "buffer", "hint", "does not offer", "your provider"},
};

START_TEST(one_fault)
{
    const struct fault *fault = &faults[_i];
    struct server *server = server_start(fault->lines);
    const char *const *w = fault->words;
    struct program *program = RUN(fault->status, "-s", server->socket, w[0] ? w[0] : "-W",
                                  w[0] ? w[1] : "9s", w[2] ? w[2] : "-W", w[2] ? w[3] : "9s");
    printf("%s", program->out);
    expect_line(program, fault->check, fault->state, fault->fault, fault->remedy);
    ck_assert_ptr_null(strstr(program->out, CANARY));
    program_free(program);
    server_free(server);
}
END_TEST

START_TEST(a_refused_pattern_affects_only_subscriptions)
{
    struct server *server = server_start(
        "user app on >x ~* resetchannels &evbus:events:order.paid &evbus:inbox:* +@all");
    struct program *program = RUN(4, "-s", server->socket, "--user", "app", "-a", "x", "order.*");
    expect_line(program, "permissions", "FAILED", "subscriptions receive nothing",
                "&evbus:events:order.*");
    ck_assert_ptr_null(strstr(program->out, "do not reach"));
    program_free(program);

    program = RUN(4, "-s", server->socket, "--user", "app", "-a", "x", "order.shipped");
    expect_line(program, "permissions", "FAILED", "events do not reach other processes, and sub",
                "&evbus:events:order.shipped");
    program_free(program);
    server_free(server);
}
END_TEST

static const struct {
    const char *default_user, *own_user, *state, *fault, *remedy;
} loaders[] = {
    {"", "+@all", "warning", "may not run XADD", "user default off resetpass allkeys"},
    {"~* +@all -pexpireat", "+@all", "warning", "may not run PEXPIREAT", "ACL file"},
    {"~other:* +@all", "+@all", "warning", "may not run XADD", "ACL file"},
    {"~* +@all -flushall", "+@all", "ok", "a restart keeps", ""},
    {"", "+@all -acl", "hint", "only if the user default", "+acl|dryrun"},
};

START_TEST(persistence_depends_on_the_default_user)
{
    struct server *server = server_start("appendonly yes");
    char *info = server_text(server, "INFO server");
    const char *version = strstr(info, "redis_version:") + strlen("redis_version:");
    bool is_affected = atoi(version) == 7;
    free(info);
    if (is_affected) {
        server_command(server, text_of("ACL SETUSER own on >x ~* &* %s", loaders[_i].own_user));
        server_command(server, text_of("ACL SETUSER default reset %s", loaders[_i].default_user));
        struct program *program = RUN(0, "-s", server->socket, "--user", "own", "-a", "x");
        expect_line(program, "persistence", loaders[_i].state, loaders[_i].fault,
                    loaders[_i].remedy);
        program_free(program);
    } else {
        suite_skip("needs Redis 7, Valkey or Redict");
    }
    server_free(server);
}
END_TEST

START_TEST(fsync_is_compared_with_the_failover_window)
{
    static const struct {
        const char *policy, *settings[2], *remedy; /* remedy NULL: no hint */
    } cases[] = {
        {"everysec", {"publish.resend=yes"}, NULL},
        {"everysec", {"failover.window=0"}, "defaults of failover.window"},
        {"everysec", {"failover.window=30s", "publish.resend=no"}, "and publish.resend"},
        {"everysec", {"failover.window=3s"}, NULL},
        {"no", {"failover.window=3s"}, "defaults of failover.window"},
        {"no", {"publish.resend=yes"}, NULL},
        {"always", {"publish.resend=no"}, NULL},
    };
    struct server *server = server_start("appendonly yes");
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const char *const *settings = cases[i].settings;
        server_command(server, "CONFIG SET appendfsync %s", cases[i].policy);
        struct program *program =
            RUN(0, "-s", server->socket, "-X", settings[0], settings[1] ? "-X" : NULL, settings[1]);
        if (cases[i].remedy)
            expect_line(program, "fsync", "hint", cases[i].policy, cases[i].remedy);
        else
            ck_assert_ptr_null(strstr(program->out, "appendfsync"));
        ck_assert_str_eq(program->err, "");
        program_free(program);
    }
    server_free(server);
}
END_TEST

START_TEST(nothing_wrong)
{
    struct server *server = server_plan(true, "appendonly yes");
    server_run(server);
    const char *url = text_of("redis://127.0.0.1:%d", server->port);
    struct program *program = RUN(0, "-u", url);
    ck_assert_ptr_null(strstr(program->out, " warning "));
    ck_assert_ptr_null(strstr(program->out, " hint "));
    expect_line(program, "server", "ok", "", "");
    expect_line(program, "clock", "ok", "", "");
    program_free(program);
    program = RUN(0, "-u", url, "-q");
    ck_assert_str_eq(program->out, "");
    program_free(program);
    program = RUN(0, "-u", url, "--json");
    json_t *rows = json_loads(program->out, 0, NULL), *first = json_array_get(rows, 0);
    ck_assert_uint_ge(json_array_size(rows), 10);
    ck_assert_str_eq(json_string_value(json_object_get(first, "check")), "configuration");
    ck_assert_str_eq(json_string_value(json_object_get(first, "status")), "ok");
    json_decref(rows);
    program_free(program);
    server_free(server);
}
END_TEST

/* ---- no server ---- */

/* A port whose queue of connections is full: the system answers no more of them. */
static int open_full_port(int fds[3])
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t length = sizeof address;
    fds[0] = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    ck_assert_int_eq(bind(fds[0], (struct sockaddr *)&address, length), 0);
    ck_assert_int_eq(listen(fds[0], 0), 0);
    ck_assert_int_eq(getsockname(fds[0], (struct sockaddr *)&address, &length), 0);
    for (int i = 1; i < 3; i++) {
        fds[i] = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        (void)connect(fds[i], (struct sockaddr *)&address, length);
    }
    return ntohs(address.sin_port);
}

START_TEST(no_server)
{
    int fds[3];
    struct program *program = RUN(3, "-p", text_of("%d", server_free_port()));
    expect_line(program, "tcp", "FAILED", "refused", "start the server");
    program_free(program);
    program = RUN(3, "-s", text_of("%s/none", suite_folder()));
    expect_line(program, "socket", "FAILED", "No such file", "unixsocket");
    program_free(program);
    program = RUN(3, "-h", "no-such-host.invalid", "-W", "1");
    expect_line(program, "name", "FAILED", "cannot resolve no-such-host.invalid", "getent hosts");
    program_free(program);
    program = RUN(3, "-p", text_of("%d", open_full_port(fds)), "-W", "300ms");
    expect_line(program, "tcp", "FAILED", "does not answer within 0.3 s", "firewall");
    program_free(program);
    for (int i = 0; i < 3; i++)
        close(fds[i]);
}
END_TEST

START_TEST(bad_settings)
{
    struct program *program = RUN(1, "-X", "tls.ca.file=/none");
    expect_line(program, "configuration", "FAILED", "tls.ca.file is set", "tls.enabled=yes");
    program_free(program);
    program = RUN(3, "-X", "bus.mode=local-only");
    expect_line(program, "configuration", "FAILED", "uses no Redis", "bus.mode=hybrid");
    program_free(program);
    program = RUN(1, "-X", "redis.password.file=/none");
    expect_line(program, "configuration", "FAILED", "redis.password.file: /none", "");
    program_free(program);
    setenv("REDIS_SSL", "perhaps", 1);
    program = RUN(1, "-q");
    expect_line(program, "configuration", "FAILED", "REDIS_SSL", "variable");
    ck_assert_str_eq(program->err, "");
    program_free(program);
    setenv("REDIS_SSL", "no", 1);
    setenv("EVBUS_REDIS_PROT", "1", 1);
    program = RUN(3, "-p", text_of("%d", server_free_port()));
    expect_line(program, "configuration", "warning", "EVBUS_REDIS_PROT", "");
    program_free(program);
}
END_TEST

START_TEST(unprefixed_variables_are_named)
{
    const char *address = text_of("127.0.0.1:%d", server_free_port());
    setenv("REDIS_TLS_ENABLED", "true", 1);
    setenv("REDIS_SENTINEL_HOSTS", address, 1);
    struct program *program = RUN(3, "-q");
    expect_line(program, "configuration", "warning", "REDIS_TLS_ENABLED turned on TLS", "URL");
    expect_line(program, "configuration", "warning", "REDIS_SENTINEL_HOSTS turned on", "URL");
    program_free(program);
    setenv("EVBUS_REDIS_URL", text_of("redis://%s", address), 1);
    program = RUN(3, "-q");
    ck_assert_ptr_null(strstr(program->out, "turned on"));
    program_free(program);
}
END_TEST

/* ---- TLS ---- */

static const struct {
    struct cert_wish wish;
    int status;
    const char *state, *fault, *remedy;
} certificates[] = {
    {{.alt = "IP:127.0.0.1", .to_days = 100}, 0, "ok", "is valid for ", ""},
    {{.alt = "IP:127.0.0.1", .to_days = 3}, 0, "warning", "expires in ", "tls-cert-file"},
    {{.alt = "IP:127.0.0.1", .from_days = -9, .to_days = -1}, 4, "FAILED", "has expired", "Renew"},
    {{.alt = "DNS:db.test", .to_days = 100},
     4,
     "FAILED",
     "not for 127.0.0.1, but for db.test",
     "tls.server.name"},
};

START_TEST(certificate)
{
    struct cert ca =
        cert_make("ca", (struct cert_wish){.name = "CA", .authority = true, .to_days = 200});
    struct cert_wish wish = certificates[_i].wish;
    wish.name = "server";
    wish.issuer = &ca;
    struct cert cert = cert_make("server", wish);
    struct server *server = server_plan_tls(&cert, ca.cert, "requirepass " CANARY);
    server_run(server);
    const char *url = text_of("rediss://:%s@127.0.0.1:%d", CANARY, server->tls_port);
    struct program *program = RUN(certificates[_i].status, "-u", url, "--cacert", ca.cert);
    expect_line(program, "tls", certificates[_i].state, certificates[_i].fault,
                certificates[_i].remedy);
    ck_assert_int_eq(strstr(program->out, "authenticated") != NULL, certificates[_i].status == 0);
    program_free(program);
    program = RUN(4, "-u", url); /* the system does not know the issuer */
    expect_line(program, "tls", "FAILED", "self-signed", "tls.ca.file");
    program_free(program);
    server_free(server);
}
END_TEST

/* Stopping a process interrupts its reads from sockets that have a timeout. */
START_TEST(tls_survives_stops)
{
    struct cert own = cert_make("own", (struct cert_wish){.name = "own", .alt = "IP:127.0.0.1"});
    struct server *server = server_plan_tls(&own, own.cert, "requirepass " CANARY);
    server_run(server);
    char *url = (char *)text_of("rediss://:%s@127.0.0.1:%d", CANARY, server->tls_port);
    char *argv[] = {(char *)program_built("evbus"),
                    "doctor",
                    "-W",
                    "30s",
                    "-u",
                    url,
                    "--cacert",
                    own.cert,
                    NULL};
    for (int i = 0; i < 5; i++) {
        struct program *program = program_start(NULL, argv);
        siginfo_t ended = {0};
        while (waitid(P_PID, (id_t)program->pid, &ended, WEXITED | WNOHANG | WNOWAIT) == 0 &&
               !ended.si_pid) {
            program_signal(program, SIGSTOP);
            nap_us(100);
            program_signal(program, SIGCONT);
            nap_us(100);
        }
        program_end(program);
        ck_assert_msg(program->status == 0, "out: %.3000s\nerr: %.1500s", program->out,
                      program->err);
        expect_line(program, "login", "ok", "authenticated", "");
        program_free(program);
    }
    server_free(server);
}
END_TEST

/* ---- passwords ---- */

/* Each source of the password works, and the output never has it. */
START_TEST(passwords)
{
    struct server *server = server_start("requirepass " CANARY);
    const char *path = text_of("%s/password", suite_folder());
    FILE *file = fopen(path, "we");
    ck_assert_int_gt(fprintf(file, CANARY "\n"), 0);
    ck_assert_int_eq(fclose(file), 0);
    struct program *programs[] = {
        RUN(0, "-s", server->socket, "-a", CANARY, "-vv"),
        RUN(0, "-u", text_of("unix://:%s@%s", CANARY, server->socket), "--json"),
        RUN(0, "-s", server->socket, "-X", text_of("redis.password.file=%s", path)),
        setenv("REDISCLI_AUTH", CANARY, 1) ? NULL : RUN(0, "-s", server->socket),
    };
    for (int i = 0; i < 4; i++) {
        ck_assert_ptr_nonnull(strstr(programs[i]->out, "authenticated as default"));
        ck_assert_ptr_null(strstr(programs[i]->out, CANARY));
        ck_assert_ptr_null(strstr(programs[i]->err, CANARY));
        program_free(programs[i]);
    }
    server_free(server);
}
END_TEST

/* ---- the manual's list of rights ---- */

/* Adds the rules of evbus_acl(7) from that text to the end of its block. Returns their number. */
static int read_page(const char *begin, char *rules[PAGE_RIGHTS], int count)
{
    static char texts[2][32000];
    char *text = texts[count > 0], *rest = NULL;
    FILE *file = fopen("man/evbus_acl.7.md", "re");
    ck_assert_ptr_nonnull(file);
    text[fread(text, 1, sizeof texts[0] - 1, file)] = '\0';
    fclose(file);
    char *at = strstr(text, begin);
    ck_assert_ptr_nonnull(at);
    *strstr(at, "\n```") = '\0';
    for (char *word = strtok_r(at, " \n", &rest); word; word = strtok_r(NULL, " \n", &rest)) {
        ck_assert_int_lt(count, PAGE_RIGHTS);
        rules[count++] = word;
    }
    return count;
}

static void set_user(struct server *const *servers, const char *sign, const char *rule)
{
    for (; *servers; servers++)
        ck_assert_int_eq(server_command(*servers, "ACL SETUSER app %s%s", sign, rule), 0);
}

/* The user of the page has all that the doctor asks for; and each of the `needed` commands is
 * missed when it is taken away. */
static void try_rights(struct server *const *servers, char *const *rules, int count,
                       const char *needed, const char *const *words)
{
    char rule[32];
    for (int i = 0; i < count; i++)
        set_user(servers, "", rules[i]);
    struct program *program = run_words(0, words);
    ck_assert_msg(!strstr(program->out, "permissions") && !strstr(program->out, "commands"), "%s",
                  program->out);
    program_free(program);
    for (int length; sscanf(needed, "%31s%n", rule, &length) == 1; needed += length) {
        set_user(servers, "-", rule + 1);
        program = run_words(ANY, words);
        ck_assert_msg(strstr(program->out, rule) != NULL, "%s is not missed: %s", rule,
                      program->out);
        program_free(program);
        set_user(servers, "", rule);
    }
}

static const char needed_commands[] =
    "+publish +subscribe +psubscribe +unsubscribe +punsubscribe +ping +select +client|setname "
    "+client|tracking +hscan +eval +evalsha +time +get +set +pexpire +hget +hset +hsetnx +hmget "
    "+hdel +xadd +xlen +xrange +xrevrange +xtrim +xinfo|stream +memory|usage +pttl +del +zadd "
    "+zcard +zrange +zremrangebyscore +xreadgroup +xack +xdel +xclaim +xpending +xgroup|create "
    "+xgroup|delconsumer +xinfo|consumers +xinfo|groups +pubsub|numsub";

START_TEST(rights_are_those_of_the_page)
{
    char *rules[PAGE_RIGHTS];
    int count = read_page("on >secret ", rules, 0);
    struct server *server = server_start(NULL), *servers[] = {server, NULL};
    const char *words[] = {"-s", server->socket, "--user", "app", "-a", "secret",
                           "-X", "redis.db=1",   "-q",     NULL,  NULL, NULL};
    try_rights(servers, rules, count, needed_commands, words);
    set_user(servers, "-", "wait");
    words[9] = "-X";
    words[10] = "publish.replicas=1";
    struct program *program = run_words(4, words);
    expect_line(program, "permissions", "FAILED", "publish.replicas", "+wait");
    program_free(program);
    server_free(server);
}
END_TEST

START_TEST(denied_keys_delay_the_jobs_of_pattern_groups)
{
    struct server *server = server_start("user app on >secret &* +@all ~evbus:history:*");
    const char *words[] = {"-s", server->socket, "--user", "app", "-a", "secret", NULL};
    struct program *program = run_words(4, words);
    expect_line(program, "permissions", "hint", "pattern groups", "~evbus:*");
    program_free(program);
    server_free(server);
}
END_TEST

/* ---- the remedies work ---- */

static const char *const users[] = {"on >x", "on >x ~* &* +@all -xadd", "on >x allkeys +@all",
                                    "on >x ~* &*", "on >x &* +@all -@hash"};

/* Runs the commands behind "ACL SETUSER" in the lines. */
static void obey(struct server *server, const char *at)
{
    while ((at = strstr(at, "ACL SETUSER "))) {
        char words[1000], *rest = NULL, *argv[WORDS * 2] = {"redis-cli", "-s", server->socket};
        int count = 3;
        snprintf(words, sizeof words, "%.*s", (int)strcspn(at, ";\n"), at);
        for (char *w = strtok_r(words, " ", &rest); w; w = strtok_r(NULL, " ", &rest))
            argv[count++] = w;
        struct program *cli = program_start(NULL, argv);
        program_end(cli);
        program_free(cli);
        at++;
    }
}

START_TEST(rights_that_are_granted)
{
    struct server *server = server_start(text_of("user app %s", users[_i]));
    const char *words[] = {"-s", server->socket, "--user", "app", "-a", "x", "-q", NULL};
    struct program *program = run_words(4, words);
    for (int round = 0; round < 2 && strstr(program->out, "ACL SETUSER"); round++) {
        obey(server, program->out);
        program_free(program);
        program = run_words(ANY, words);
    }
    ck_assert_msg(!strstr(program->out, "ACL SETUSER"), "%s: %s", users[_i], program->out);
    program_free(program);
    server_free(server);
}
END_TEST

/* ---- what only a scripted server does ---- */

START_TEST(odd_servers)
{
    struct rude *rude = rude_start();
    const char *port = text_of("%d", rude_port(rude));
    rude_answer(rude, "TIME", "*2\r\n$10\r\n1000000000\r\n$1\r\n0\r\n", 0);
    rude_answer(rude, "INFO", "$39\r\n# Server\r\nredis_version:5.0.\x1b[31m1\r\nx:1\r\n", 0);
    struct program *program = RUN(0, "-p", port, "-X", "history.enabled=no");
    expect_line(program, "clock", "warning", "behind", "NTP");
    expect_line(program, "server", "warning", "Redis 5.0.\\x1b[31m1 is too old", "7.0 or later");
    program_free(program);
    rude_answer(rude, "PING", "-LOADING Redis is loading the dataset in memory\r\n", 0);
    program = RUN(3, "-p", port);
    expect_line(program, "server", "FAILED", "still loading", "Wait");
    program_free(program);
    rude_answer(rude, "HELLO", "-ERR unknown command 'HELLO', with args: '" CANARY "'\r\n", 0);
    rude_answer(rude, "AUTH", "-ERR what is '" CANARY "'?\r\n", 0);
    program = RUN(4, "-p", port, "-a", CANARY);
    expect_line(program, "login", "FAILED", "is not shown", "log");
    ck_assert_ptr_null(strstr(program->out, CANARY));
    program_free(program);
    rude_free(rude);
}
END_TEST

/* Like a hosted server, it has CLIENT TRACKING without REDIRECT. */
START_TEST(hosted_server_refuses_forms_and_hides_facts)
{
    struct rude *rude = rude_start();
    const char *port = text_of("%d", rude_port(rude));
    rude_answer(rude, "HELLO", "*4\r\n$2\r\nid\r\n:7\r\n$4\r\nrole\r\n$6\r\nmaster\r\n", 0);
    rude_answer(rude, "CLIENT", "-ERR syntax error\r\n", 0);
    rude_answer(rude, "ROLE", "-ERR not supported\r\n", 0);
    rude_answer(rude, "XTRIM", "-ERR not supported\r\n", 0);
    struct program *program = RUN(ANY, "-p", port);
    expect_line(program, "tracking", "warning", "refuses CLIENT TRACKING ON REDIRECT", "Close");
    expect_line(program, "commands", "hint", "xtrim could not be checked", "evbus_acl(7)");
    program_free(program);
    rude_free(rude);
}
END_TEST

static const struct {
    const char *command, *bytes, *check, *state, *fault;
} malformed[] = {
    {"TIME", "*2\r\n$-1\r\n$-1\r\n", "clock", "hint", "could not be compared"},
    {"SENTINEL", "*2\r\n$-1\r\n$-1\r\n", "sentinel", "FAILED", "no Sentinel reports a master"},
    {"HELLO", "*2147483647\r\n", "login", "FAILED", "not in the Redis protocol"},
    {"HELLO", "*1\r\n*1\r\n*1\r\n*1\r\n*1\r\n*1\r\n*1\r\n*1\r\n*1\r\n:1\r\n", "login", "FAILED",
     "not in the Redis protocol"},
    {"HELLO", NULL, "login", "FAILED", "larger than 8 MiB"},
};

START_TEST(malformed_reply_is_reported)
{
    static char endless[9 << 20] = "$9000000000\r\n";
    memset(endless + strlen(endless), 'x', sizeof endless - strlen(endless) - 1);
    struct rude *rude = rude_start();
    const char *scheme = strcmp(malformed[_i].command, "SENTINEL") ? "redis" : "redis-sentinel";
    const char *url =
        text_of("%s://127.0.0.1:%d%s", scheme, rude_port(rude), scheme[5] ? "/m" : "");
    rude_answer(rude, malformed[_i].command, malformed[_i].bytes ? malformed[_i].bytes : endless,
                0);
    struct program *program = RUN(ANY, "--url", url, "-W", "20s", "-X", "history.enabled=no");
    expect_line(program, malformed[_i].check, malformed[_i].state, malformed[_i].fault, "");
    program_free(program);
    rude_free(rude);
}
END_TEST

/* ---- places that name the master ---- */

START_TEST(by_a_sentinel)
{
    struct server *master = server_plan(true, "appendonly yes");
    server_run(master);
    struct server *sentinel =
        server_plan(true, text_of("requirepass %s\nsentinel monitor shop 127.0.0.1 %d 1", CANARY,
                                  master->port));
    sentinel->sentinel = true;
    server_run(sentinel);
    const char *hosts = text_of("sentinel.hosts=127.0.0.1:%d", sentinel->port);
    const char *password = "sentinel.password=" CANARY;
    struct program *program = RUN(0, "-X", hosts, "-X", password, "-X", "sentinel.master=shop");
    expect_line(program, "sentinel", "ok", text_of("127.0.0.1:%d", master->port), "shop");
    expect_line(program, "role", "ok", "master", "");
    expect_line(program, "sentinel", "warning", "no replica", "replicaof");
    ck_assert_ptr_null(strstr(program->out, "quorum"));
    program_free(program);
    program = RUN(3, "-X", hosts, "-X", password);
    expect_line(program, "sentinel", "warning", "does not monitor a master named mymaster",
                "sentinel.master");
    program_free(program);
    program = RUN(4, "-X", hosts);
    expect_line(program, "login", "warning", "requires a password", "sentinel.password");
    program_free(program);
    program = RUN(3, "-p", text_of("%d", sentinel->port), "-a", CANARY);
    expect_line(program, "role", "FAILED", "is a Sentinel", "sentinel.hosts");
    program_free(program);
    server_free(sentinel);
    server_free(master);
}
END_TEST

/* The second user has only the permissions of evbus_acl(7). */
START_TEST(sentinel_without_quorum)
{
    static const char *const logins[] = {"sentinel.username=default", "sentinel.username=app"};
    struct server *master = server_plan(true, NULL);
    server_run(master);
    struct server *sentinel = server_plan(
        true, text_of("sentinel monitor mymaster 127.0.0.1 %d 2\nuser app on nopass +ping "
                      "+sentinel|get-master-addr-by-name +sentinel|master",
                      master->port));
    sentinel->sentinel = true;
    server_run(sentinel);
    for (int i = 0; i < 2; i++) {
        struct program *program =
            RUN(0, "-X", text_of("sentinel.hosts=127.0.0.1:%d", sentinel->port), "-X", logins[i],
                "-X", "sentinel.password=x");
        expect_line(program, "sentinel", "warning", "quorum", "at least three");
        expect_line(program, "sentinel", "warning", "no replica", "replicaof");
        program_free(program);
    }
    server_free(sentinel);
    server_free(master);
}
END_TEST

/* The first Sentinel names another master than the rest. With two, the later epoch decides. */
START_TEST(sentinel_minority_is_blamed)
{
    struct server *masters[2], *sentinels[3];
    char hosts[100] = "sentinel.hosts=";
    int count = 2 + _i;
    for (int i = 0; i < 2; i++)
        server_run(masters[i] = server_plan(true, NULL));
    for (int i = 0; i < count; i++) {
        sentinels[i] = server_plan(true, text_of("sentinel monitor mymaster 127.0.0.1 %d 2\n"
                                                 "sentinel config-epoch mymaster %d",
                                                 masters[i > 0]->port, count == 2 ? i : 0));
        sentinels[i]->sentinel = true;
        server_run(sentinels[i]);
        snprintf(hosts + strlen(hosts), 20, "%s127.0.0.1:%d", i ? "," : "", sentinels[i]->port);
    }
    struct program *program = RUN(0, "-X", hosts);
    expect_line(program, "sentinel", "warning", text_of(":%d: ", sentinels[0]->port),
                "another master");
    ck_assert_ptr_null(strstr(strstr(program->out, "another master") + 1, "another master"));
    expect_line(program, "sentinel", "ok",
                text_of("%d of %d report 127.0.0.1:%d", count - 1, count, masters[1]->port), "");
    program_free(program);
    for (int i = 0; i < count; i++)
        server_free(sentinels[i]);
    for (int i = 0; i < 2; i++)
        server_free(masters[i]);
}
END_TEST

START_TEST(seed_of_another_cluster_is_blamed)
{
    struct cluster own, other;
    cluster_start(&own, 2, false);
    cluster_start(&other, 1, false);
    struct program *program =
        RUN(0, "-X",
            text_of("cluster.nodes=127.0.0.1:%d,127.0.0.1:%d,127.0.0.1:%d", other.node[0]->port,
                    own.node[0]->port, own.node[1]->port));
    expect_line(program, "cluster", "warning", text_of(":%d: ", other.node[0]->port),
                "another Cluster");
    expect_line(program, "cluster", "ok", "reports 2 masters", "");
    program_free(program);
    cluster_free(&other);
    cluster_free(&own);
}
END_TEST

/* With TLS 1.3, the server's alert races with the first command. */
START_TEST(client_certificate_is_required)
{
    struct cert own = cert_make("own", (struct cert_wish){.name = "own", .alt = "IP:127.0.0.1"});
    struct cert other = cert_make("other", (struct cert_wish){.name = "other"});
    struct server *server = server_plan_tls(&own, own.cert, "tls-auth-clients yes");
    server_run(server);
    for (int i = 0; i < 16; i++) {
        const char *url = text_of("rediss://127.0.0.1:%d", server->tls_port);
        struct program *program = i % 4 ? RUN(4, "-u", url, "--cacert", own.cert)
                                        : RUN(4, "-u", url, "--cacert", own.cert, "--cert",
                                              other.cert, "--key", other.key);
        expect_line(program, "login", "FAILED", "TLS", "tls.cert.file");
        program_free(program);
    }
    server_free(server);
}
END_TEST

/* The node's endpoint is an address, which its certificate does not have. */
START_TEST(cluster_announces_hostnames)
{
    struct cluster cluster;
    struct cert cert =
        cert_make("node", (struct cert_wish){.name = "node", .alt = "DNS:localhost,DNS:node.test"});
    cluster_start_tls(&cluster, 1, &cert, cert.cert);
    ck_assert_int_ge(
        server_command(
            cluster.node[0],
            "CONFIG SET cluster-announce-ip 127.0.0.1 cluster-announce-hostname node.test"),
        0);
    struct program *program =
        RUN(0, "--cacert", cert.cert, "-u",
            text_of("rediss-cluster://localhost:%d", cluster.node[0]->tls_port));
    expect_line(program, "bus", "ok", "connected", "");
    program_free(program);
    cluster_free(&cluster);
}
END_TEST

START_TEST(cluster_mode_is_named)
{
    struct cluster cluster;
    cluster_start(&cluster, 2, false);
    const char *url = cluster.url;
    struct program *program = RUN(1, "-p", text_of("%d", cluster.node[0]->port));
    expect_line(program, "cluster", "FAILED", "cluster.nodes=", "cluster.sharding=no");
    program_free(program);
    program = RUN(0, "-u", url, "-X", "wire.format=zkp", "task.*");
    expect_line(program, "cluster", "warning", "wire.format", "cluster.sharding=no");
    expect_line(program, "cluster", "warning", "task.*", "cluster.patterns=yes");
    program_free(program);

    for (int i = 0; i < cluster.nodes; i++)
        ck_assert_int_ge(server_command(cluster.node[i],
                                        "ACL SETUSER app on >x ~* &* +@all -spublish -ssubscribe "
                                        "-asking"),
                         0);
    program = RUN(0, "-u", url, "--user", "app", "-a", "x", "-X", "wire.format=zkp", "-X",
                  "cluster.sharding=no", "task.*");
    expect_line(program, "bus", "ok", "connected", "");
    ck_assert_msg(!strstr(program->out, "sharding"), "%.3000s", program->out);
    ck_assert_msg(strstr(program->out, "+asking"), "%.3000s", program->out);
    program_free(program);

    for (int i = 0; i < 2; i++) {
        const char *modes[] = {"no", "yes"}, *prefix = text_of("mode%d:", i);
        evbus *service =
            bus_with("redis.url", url, "key.prefix", prefix, "cluster.sharding", modes[i], NULL);
        expect_connected(service, 10000);
        program = RUN(1, "-u", url, "-X", text_of("key.prefix=%s", prefix), "-X",
                      text_of("cluster.sharding=%s", modes[!i]));
        expect_line(program, "cluster", "FAILED", text_of("cluster.sharding=%s", modes[i]),
                    "key.prefix");
        program_free(program);
        bus_end(service);
    }
    cluster_free(&cluster);
}
END_TEST

START_TEST(a_cluster)
{
    struct cluster cluster;
    cluster_start(&cluster, 2, false);
    const char *node = text_of("127.0.0.1:%d", cluster.node[0]->port);
    struct program *program = RUN(1, "-u", text_of("redis://%s", node));
    expect_line(program, "cluster", "FAILED", "with 2 masters", text_of("cluster.nodes=%s", node));
    program_free(program);
    server_command(cluster.node[1], "CONFIG SET maxmemory-policy allkeys-lru");
    const char *nodes = text_of("cluster.nodes=%s", node);
    program = RUN(0, "-X", nodes);
    expect_line(program, "cluster", "ok", "reports 2 masters", "");
    expect_line(program, "memory", "ok", "", "");
    expect_line(program, "memory", "warning", text_of("127.0.0.1:%d: ", cluster.node[1]->port),
                "noeviction");
    program_free(program);
    server_command(cluster.node[1], "CONFIG SET maxmemory-policy noeviction");
    char *rules[PAGE_RIGHTS];
    int first = read_page("on >secret ", rules, 0);
    int count = read_page("+cluster|slots ", rules, first);
    const char *words[] = {"-X", nodes, "--user", "app", "-a", "secret", "-q", NULL};
    struct server *servers[] = {cluster.node[0], cluster.node[1], NULL};
    try_rights(servers, rules, count,
               "+spublish +ssubscribe +sunsubscribe +cluster|slots +cluster|myid "
               "+pubsub|shardnumsub",
               words);
    cluster_free(&cluster);
}
END_TEST

/* ---- completion ---- */

static const struct {
    const char *line, *reply; /* split as by bash; the beginning of what it offers */
} lines[] = {
    {"evbus he", "health help\n"},
    {"evbus pub --ba", "--batch\n"},
    {"evbus -X redis.p", "redis.port= redis.path= redis.password= "},
    {"evbus --config = a.conf doc", "doctor\n"},
    {"evbus -X redis.db = 3 config tls.v", "tls.verify\n"},
    {"evbus completion z", "zsh\n"},
    {"evbus dead -W 1 r", "retry\n"},
    {"evbus groups p", "pause purge\n"},
    {"evbus groups pause p", "\n"},
    {"evbus --cacert a", "\n"},
};

START_TEST(bash_completes)
{
    char *script = "source <(\"$0\" completion bash) || exit\n"
                   "compopt() { :; }\n" /* bash has it only while it completes */
                   "COMP_WORDS=($1) COMP_CWORD=$((${#COMP_WORDS[@]} - 1))\n"
                   "_evbus && echo \"${COMPREPLY[*]}\"";
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        char *argv[] = {
            "bash", "--norc", "-c", script, (char *)program_built("evbus"), (char *)lines[i].line,
            NULL};
        struct program *program = program_start(NULL, argv);
        ck_assert_int_eq(program_end(program), 0);
        ck_assert_str_eq(program->err, "");
        ck_assert_msg(strncmp(program->out, lines[i].reply, strlen(lines[i].reply)) == 0,
                      "%s: %.300s", lines[i].line, program->out);
        program_free(program);
    }
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("doctor");
    TCase *tests = tcase_create("doctor");
    suite_set_timeout(tests, 60);
    tcase_add_loop_test(tests, one_fault, 0, sizeof faults / sizeof faults[0]);
    tcase_add_test(tests, a_refused_pattern_affects_only_subscriptions);
    tcase_add_test(tests, fsync_is_compared_with_the_failover_window);
    tcase_add_test(tests, nothing_wrong);
    tcase_add_test(tests, no_server);
    tcase_add_test(tests, bad_settings);
    tcase_add_loop_test(tests, certificate, 0, sizeof certificates / sizeof certificates[0]);
    tcase_add_test(tests, passwords);
    tcase_add_test(tests, rights_are_those_of_the_page);
    tcase_add_test(tests, denied_keys_delay_the_jobs_of_pattern_groups);
    tcase_add_test(tests, hosted_server_refuses_forms_and_hides_facts);
    tcase_add_loop_test(tests, rights_that_are_granted, 0, sizeof users / sizeof users[0]);
    tcase_add_test(tests, odd_servers);
    tcase_add_test(tests, by_a_sentinel);
    tcase_add_test(tests, sentinel_without_quorum);
    tcase_add_test(tests, client_certificate_is_required);
    tcase_add_test(tests, cluster_announces_hostnames);
    tcase_add_test(tests, a_cluster);
    tcase_add_test(tests, cluster_mode_is_named);
    tcase_add_test(tests, bash_completes);
    suite_add_tcase(suite, tests);
    suite_add(suite, "stops", tls_survives_stops, 60);
    suite_add(suite, "variables", unprefixed_variables_are_named, 60);
    suite_add_loop(suite, "loading", persistence_depends_on_the_default_user, 60,
                   sizeof loaders / sizeof *loaders);
    suite_add_loop(suite, "malformed", malformed_reply_is_reported, 60,
                   sizeof malformed / sizeof *malformed);
    TCase *majority = tcase_create("majority");
    suite_set_timeout(majority, 60);
    tcase_add_loop_test(majority, sentinel_minority_is_blamed, 0, 2);
    tcase_add_test(majority, seed_of_another_cluster_is_blamed);
    suite_add_tcase(suite, majority);
    return suite_run(suite, argc, argv);
}
