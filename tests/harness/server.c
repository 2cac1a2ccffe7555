/* server.c - a redis-server of the test's own. */
#include "harness/server.h"
#include "harness/process.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <hiredis/hiredis.h>
#include <linux/close_range.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    SERVERS_MOST = 12,
    ANSWER_MS = 20000,
    SLOTS = 16384,
    FIRST_PORT = 20000, /* below those that the kernel chooses */
    PORTS = 12000,
    PORTS_APART = 37 /* of two processes that begin one after the other */
};

static struct server *servers[SERVERS_MOST];
static char last_error[256];

static void kill_all(void)
{
    for (int i = 0; i < SERVERS_MOST; i++)
        if (servers[i] && servers[i]->pid > 0)
            kill(servers[i]->pid, SIGKILL);
}

/* EVB_TEST_ACL: all that the default user may do; the harness is another user. */
static const char *rights(void)
{
    return getenv("EVB_TEST_ACL");
}

static bool is_unsharded(void)
{
    return getenv("EVB_TEST_UNSHARDED") != NULL;
}

const char *server_sharding(void)
{
    return is_unsharded() ? "no" : "yes";
}

bool server_skip_in_cluster(const char *reason)
{
    if (is_unsharded())
        suite_skip("%s", reason);
    return is_unsharded();
}

static bool is_free(int port)
{
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_port = htons((uint16_t)port),
                                  .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    ck_assert_int_ge(fd, 0);
    bool bound = bind(fd, (struct sockaddr *)&address, sizeof address) == 0;
    close(fd);
    return bound;
}

/* Keeps other tests from a port until this process ends, also while its server is down. The lock is
 * an abstract socket, which belongs to the same network namespace as the port. */
static bool reserve(int port)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    snprintf(name.sun_path + 1, sizeof name.sun_path - 1, "evbus-test-port-%d", port);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    ck_assert_int_ge(fd, 0);
    if (bind(fd, (struct sockaddr *)&name, sizeof name) == 0 && is_free(port))
        return true;
    close(fd);
    return false;
}

/* Not one that the kernel chooses: it may give the same to another process before the server that
 * is to have it listens. Each process has its own row to try. */
int server_free_port(void)
{
    static unsigned tried;
    for (int i = 0; i < PORTS; i++) {
        int port = FIRST_PORT + (int)(((unsigned)getpid() * PORTS_APART + tried++) % PORTS);
        if (reserve(port))
            return port;
    }
    ck_abort_msg("no port is free from %d to %d", FIRST_PORT, FIRST_PORT + PORTS - 1);
}

bool server_is_redis_6(void)
{
    const char *version = getenv("EVB_TEST_REDIS"); /* the major version */
    return version && atoi(version) == 6;
}

/* Redis 6 has no guard of DEBUG, and does not start with one. */
static const char *debug_line(void)
{
    return server_is_redis_6() ? "" : "enable-debug-command local\n";
}

static void write_config(const struct server *server, const char *lines)
{
    FILE *file = fopen(server->config, "we");
    ck_assert_ptr_nonnull(file);
    fprintf(file,
            "bind 127.0.0.1\nport %d\nunixsocket %s\ndir %s\nlogfile %s/log\nsave \"\"\n"
            "appendonly no\ndaemonize no\nlua-time-limit 60000\n%s%s\n",
            server->port, server->socket, server->folder, server->folder, debug_line(),
            lines ? lines : "");
    if (rights())
        fprintf(file, "user default on nopass %s\nuser harness on nopass ~* &* +@all\n", rights());
    ck_assert_int_eq(fclose(file), 0);
}

static struct server *plan(bool tcp, const char *lines)
{
    static int made;
    int slot = 0;
    while (slot < SERVERS_MOST && servers[slot])
        slot++;
    ck_assert_int_lt(slot, SERVERS_MOST);
    if (made++ == 0)
        atexit(kill_all);
    struct server *server = calloc(1, sizeof *server);
    ck_assert_ptr_nonnull(server);
    snprintf(server->folder, sizeof server->folder, "%s/XXXXXX", suite_folder());
    ck_assert_ptr_nonnull(mkdtemp(server->folder));
    snprintf(server->socket, sizeof server->socket, "%s/s", server->folder);
    snprintf(server->config, sizeof server->config, "%s/conf", server->folder);
    server->port = tcp ? server_free_port() : 0;
    snprintf(server->url, sizeof server->url, "unix://%s", server->socket);
    write_config(server, lines);
    return servers[slot] = server;
}

/* The nodes know each other from the start, and none is ever marked as failed. */
static void write_cluster(struct server *const nodes[3], const int buses[3], int self,
                          const char *lines)
{
    char path[128], *all = NULL;
    snprintf(path, sizeof path, "%s/nodes.conf", nodes[self]->folder);
    FILE *file = fopen(path, "we");
    ck_assert_ptr_nonnull(file);
    for (int i = 0; i < 3; i++)
        fprintf(file, "%08x%032x 127.0.0.1:%d@%d %smaster - 0 0 %d connected %d-%d\n",
                (unsigned)buses[i], (unsigned)getpid(), nodes[i]->port, buses[i],
                i == self ? "myself," : "", i + 1, SLOTS * i / 3, SLOTS * (i + 1) / 3 - 1);
    fprintf(file, "vars currentEpoch 3 lastVoteEpoch 0\n");
    ck_assert_int_eq(fclose(file), 0);
    ck_assert_int_gt(
        asprintf(&all, "cluster-enabled yes\ncluster-port %d\ncluster-node-timeout 600000\n%s",
                 buses[self], lines ? lines : ""),
        0);
    write_config(nodes[self], all);
    free(all);
}

struct server *server_plan(bool tcp, const char *lines)
{
    if (getenv("EVB_TEST_TLS"))
        return server_plan_named(tcp, lines);
    if (!is_unsharded() || (lines && strstr(lines, "cluster-enabled")))
        return plan(tcp, lines);
    struct server *nodes[] = {plan(true, NULL), plan(true, NULL), plan(true, NULL)};
    struct server *server = nodes[2];
    const int buses[] = {server_free_port(), server_free_port(), server_free_port()};
    for (int i = 0; i < 3; i++)
        write_cluster(nodes, buses, i, lines);
    memcpy(server->others, nodes, sizeof server->others);
    snprintf(server->url, sizeof server->url, "redis-cluster://127.0.0.1:%d,127.0.0.1:%d",
             nodes[0]->port, server->port);
    return server;
}

static void add_tls(struct server *server, const struct cert *cert, const char *ca_file,
                    const char *lines)
{
    char *all = NULL;
    server->tls_port = server_free_port();
    ck_assert_int_gt(asprintf(&all,
                              "tls-port %d\ntls-cert-file %s\ntls-key-file %s\n"
                              "tls-ca-cert-file %s\ntls-auth-clients no\n%s",
                              server->tls_port, cert->cert, cert->key, ca_file, lines ? lines : ""),
                     0);
    write_config(server, all);
    free(all);
}

struct server *server_plan_tls(const struct cert *cert, const char *ca_file, const char *lines)
{
    struct server *server = plan(false, NULL);
    add_tls(server, cert, ca_file, lines);
    return server;
}

struct server *server_plan_named(bool tcp, const char *lines)
{
    struct server *server = plan(tcp, NULL);
    struct cert_wish wish = {.name = "localhost", .alt = "DNS:localhost,IP:127.0.0.1"};
    server->cert = cert_make(strrchr(server->folder, '/') + 1, wish);
    add_tls(server, &server->cert, server->cert.cert, lines);
    snprintf(server->named_url, sizeof server->named_url, "rediss://localhost:%d?ssl_ca_certs=%s",
             server->tls_port, server->cert.cert);
    return server;
}

const char *server_url(const struct server *server)
{
    return getenv("EVB_TEST_TLS") && server->named_url[0] ? server->named_url : server->url;
}

void server_launch(struct server *server)
{
    pid_t parent = getpid(), pid = fork();
    if (pid == 0) { /* no assertion here: another thread may hold Check's lock */
        int null = open("/dev/null", O_RDWR);
        sigset_t none;
        sigemptyset(&none);
        sigprocmask(SIG_SETMASK, &none, NULL);
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        dup2(null, STDIN_FILENO);
        dup2(null, STDOUT_FILENO);
        syscall(SYS_close_range, STDERR_FILENO + 1, ~0U, CLOSE_RANGE_CLOEXEC);
        if (getppid() == parent)
            execlp("redis-server", "redis-server", server->config,
                   server->sentinel ? "--sentinel" : (char *)NULL, (char *)NULL);
        _exit(127);
    }
    ck_assert_int_gt(pid, 0);
    server->pid = pid;
}

static redisContext *dial(struct server *server)
{
    struct timeval limit = {.tv_sec = 60};
    redisContext *context = redisConnectUnixWithTimeout(server->socket, limit);
    snprintf(last_error, sizeof last_error, "%s", context ? context->errstr : "no memory");
    if (context && context->err) {
        redisFree(context);
        return NULL;
    }
    if (context)
        redisSetTimeout(context, limit);
    if (context && rights())
        freeReplyObject(redisCommand(context, "AUTH harness -"));
    return context;
}

bool server_answers(struct server *server)
{
    redisContext *context = dial(server);
    redisReply *reply = context ? redisCommand(context, "PING") : NULL;
    bool answers =
        reply && (reply->type == REDIS_REPLY_STATUS || strstr(reply->str, "unknown command") ||
                  !strncmp(reply->str, "NOAUTH", 6) || !strncmp(reply->str, "NOPERM", 6));
    freeReplyObject(reply);
    if (context)
        redisFree(context);
    return answers;
}

/* Why it does not answer: its process's state and the end of its log. */
static void give_up(struct server *server)
{
    char path[128], name[64] = "gone", log[800] = "";
    snprintf(path, sizeof path, "/proc/%d/stat", (int)server->pid);
    FILE *file = fopen(path, "re");
    if (file && !fgets(name, sizeof name, file))
        name[0] = '\0';
    if (file)
        fclose(file);
    snprintf(path, sizeof path, "%s/log", server->folder);
    if ((file = fopen(path, "re"))) {
        fseek(file, -(long)sizeof log + 1, SEEK_END);
        log[fread(log, 1, sizeof log - 1, file)] = '\0';
        fclose(file);
    }
    ck_abort_msg("redis-server does not answer on %s: %s; process: %s; log: %s", server->socket,
                 last_error, name, log);
}

static bool is_cluster_up(struct server *node)
{
    char *info = server_text(node, "CLUSTER INFO");
    bool up = strstr(info, "cluster_state:ok") != NULL;
    free(info);
    return up;
}

static bool is_ready(struct server *server)
{
    return server_answers(server) &&
           (!server->others[0] || (is_cluster_up(server) && is_cluster_up(server->others[0]) &&
                                   is_cluster_up(server->others[1])));
}

void server_run(struct server *server)
{
    struct wait wait = wait_for(ANSWER_MS);
    for (int i = 0; i < 2; i++)
        if (server->others[i] && !server->others[i]->pid)
            server_launch(server->others[i]);
    server_launch(server);
    while (!is_ready(server)) {
        if (waitpid(server->pid, NULL, WNOHANG) == server->pid) {
            server->pid = 0;
            ck_abort_msg("redis-server ended at once: is it installed? See %s/log", server->folder);
        }
        if (!wait_more(&wait))
            give_up(server);
    }
}

struct server *server_start(const char *lines)
{
    struct server *server = server_plan(false, lines);
    server_run(server);
    return server;
}

struct server *server_start_tcp(const char *lines)
{
    struct server *server = server_plan(true, lines);
    server_run(server);
    return server;
}

void server_kill(struct server *server)
{
    if (server->pid == 0)
        return;
    kill(server->pid, SIGKILL);
    while (waitpid(server->pid, NULL, 0) < 0 && errno == EINTR)
        ;
    server->pid = 0;
}

static void for_each_node(struct server *server, void (*act)(pid_t pid))
{
    act(server->pid);
    for (int i = 0; i < 2; i++)
        if (server->others[i] && server->others[i]->pid)
            act(server->others[i]->pid);
}

void server_kill_between_writes(struct server *server)
{
    if (server->pid)
        process_suspend(server->pid);
    server_kill(server);
}

static void resume(pid_t pid)
{
    ck_assert_int_eq(kill(pid, SIGCONT), 0);
}

void server_stop(struct server *server)
{
    for_each_node(server, process_suspend);
}

void server_continue(struct server *server)
{
    for_each_node(server, resume);
}

/* With EVB_TEST_ACL no command may have been denied. */
static void expect_no_denial(struct server *server)
{
    char *denials = server_text(server, "ACL LOG");
    if (denials[0])
        ck_abort_msg("the access list denied: %s", denials);
    free(denials);
}

static void free_node(struct server *server)
{
    if (rights() && server->pid)
        expect_no_denial(server);
    server_kill(server);
    for (int i = 0; i < SERVERS_MOST; i++)
        if (servers[i] == server)
            servers[i] = NULL;
    free(server);
}

void server_free(struct server *server)
{
    for (int i = 0; i < 2; i++)
        if (server->others[i])
            free_node(server->others[i]);
    free_node(server);
}

/* ---- commands ---- */

const char *server_error(void)
{
    return last_error;
}

static long long take_number(redisReply *reply)
{
    long long number = -1;
    if (reply && reply->type == REDIS_REPLY_ERROR)
        snprintf(last_error, sizeof last_error, "%s", reply->str);
    else if (reply)
        number = reply->type == REDIS_REPLY_INTEGER ? reply->integer : 0;
    freeReplyObject(reply);
    return number;
}

static redisReply *call(struct server *server, const char *format, va_list args)
{
    redisContext *context = dial(server);
    redisReply *reply = context ? redisvCommand(context, format, args) : NULL;
    if (context)
        redisFree(context);
    return reply;
}

/* In a Cluster, users exist on every node and may follow slots. */
static redisReply *command(struct server *server, const char *format, va_list args)
{
    char more[1000];
    bool everywhere = server->others[0] && !strncmp(format, "ACL SETUSER ", 12);
    if (everywhere) {
        ck_assert_int_lt(snprintf(more, sizeof more, "%s +cluster|slots +asking", format),
                         sizeof more);
        format = more;
    }
    struct server *const nodes[] = {server, server->others[0], server->others[1]};
    redisReply *reply = NULL;
    for (int i = 0; i < 3 && nodes[i]; i++) {
        bool moved = reply && reply->type == REDIS_REPLY_ERROR && !strncmp(reply->str, "MOVED", 5);
        if (i > 0 && !moved && !everywhere)
            break;
        va_list copy;
        va_copy(copy, args);
        freeReplyObject(reply);
        reply = call(nodes[i], format, copy);
        va_end(copy);
    }
    return reply;
}

long long server_command(struct server *server, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    redisReply *reply = command(server, format, args);
    va_end(args);
    return take_number(reply);
}

long long server_publish(struct server *server, const char *channel, const void *bytes,
                         size_t length)
{
    return server_command(server, "PUBLISH %s %b", channel, bytes, length);
}

static void print_reply(FILE *out, const redisReply *reply)
{
    if (reply->type == REDIS_REPLY_INTEGER)
        fprintf(out, "%lld", reply->integer);
    else if (reply->str)
        fwrite(reply->str, 1, reply->len, out);
    for (size_t i = 0; reply->type == REDIS_REPLY_ARRAY && i < reply->elements; i++) {
        print_reply(out, reply->element[i]);
        fputc('\n', out);
    }
}

char *server_text(struct server *server, const char *format, ...)
{
    char *text = NULL;
    size_t length;
    va_list args;
    va_start(args, format);
    redisReply *reply = command(server, format, args);
    va_end(args);
    FILE *out = open_memstream(&text, &length);
    ck_assert_ptr_nonnull(out);
    if (reply)
        print_reply(out, reply);
    fclose(out);
    freeReplyObject(reply);
    return text;
}

void server_be_busy(struct server *server)
{
    redisContext *busy = redisConnectUnix(server->socket);
    int done = 0;
    ck_assert(busy && !busy->err);
    ck_assert_int_eq(server_command(server, "CONFIG SET lua-time-limit 20"), 0);
    redisAppendCommand(busy, "EVAL %s 0", "while true do end");
    while (!done)
        ck_assert_int_eq(redisBufferWrite(busy, &done), REDIS_OK);
    server->busy = busy;
    struct wait wait = wait_for(10000);
    while (server_command(server, "PING") >= 0 || strncmp(server_error(), "BUSY", 4) != 0)
        ck_assert(wait_more(&wait));
}

void server_be_calm(struct server *server)
{
    redisReply *reply = NULL;
    ck_assert_int_eq(server_command(server, "SCRIPT KILL"), 0);
    redisGetReply(server->busy, (void **)&reply);
    freeReplyObject(reply);
    redisFree(server->busy);
    server->busy = NULL;
}
