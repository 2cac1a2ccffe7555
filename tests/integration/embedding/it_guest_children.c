/* it_guest_children.c - a child's own TLS bus works wherever the parent forked, and fork() waits
 * for no callback, file or server. */
#include "base/ending.h"
#include "base/platform.h"
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/program.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <dlfcn.h>
#include <fcntl.h>
#include <netdb.h>
#include <openssl/crypto.h>
#include <pthread.h>
#include <resolv.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

enum { CHILD_SECONDS = 60 };

static struct server *server;
static evbus *watcher;
static atomic_int results, correlated, child_pid;

static int on_result(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    atomic_fetch_add(&correlated, !strcmp(evbus_event_correlation(event), "order-7"));
    atomic_fetch_add(&results, 1);
    return 0;
}

static void set_up(void)
{
    server = server_plan_named(false, NULL);
    server_run(server);
    program_set_patience();
    setenv("EVBUS_REDIS_URL", server->named_url, 1);
    setenv("EVBUS_CORRELATION_INHERIT", "yes", 1);
    watcher = server_bus(server, "correlation.inherit", "yes", NULL);
    must_subscribe(watcher, "result", NULL, on_result, NULL);
}

static void tear_down(int children)
{
    expect_count(&results, children, SOON);
    bus_end(watcher);
    server_free(server);
}

/* Leaves closing to exit(). */
static void run_child(void)
{
    static atomic_int seen;
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    signal(SIGALRM, SIG_DFL);
    alarm(CHILD_SECONDS);
    server->pid = 0; /* the harness's exit hook must not kill it */
    evbus_subscribe(evbus_default(), "result", "deliver=inline scope=local", handle_count, &seen);
    exit(evbus_publish(evbus_default(), "result", NULL) > 0 && atomic_load(&seen) == 1 ? 0 : 1);
}

static void start_child(void)
{
    pid_t pid = fork();
    if (pid == 0)
        run_child();
    atomic_store(&child_pid, pid);
}

static void expect_child(void)
{
    int status = -1;
    ck_assert(until_count(&child_pid, 1, SOON));
    ck_assert_int_gt(waitpid(atomic_exchange(&child_pid, 0), &status, 0), 0);
    ck_assert_int_eq(status, 0);
}

static evbus *open_with_ca(const char *path)
{
    char url[300];
    snprintf(url, sizeof url, "rediss://127.0.0.1:%d?ssl_ca_certs=%s", server->tls_port, path);
    return bus_with("redis.url", url, NULL);
}

static int fork_in_handler(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    start_child();
    return 0;
}

START_TEST(child_of_a_handler_delivers)
{
    static const char *const options[] = {"deliver=inline", "deliver=loop", "deliver=workers"};
    set_up();
    for (int i = 0; i < 3; i++) {
        evbus_sub *sub = bus_subscribe(watcher, "job", options[i], fork_in_handler, NULL);
        evbus_event *job = evbus_event_new("job");
        evbus_event_set_correlation(job, "order-7");
        ck_assert_int_gt(evbus_publish_event(watcher, job, 0), 0);
        evbus_event_unref(job);
        expect_child();
        bus_unsubscribe(sub);
    }
    tear_down(3);
    ck_assert_int_eq(atomic_load(&correlated), 3);
}
END_TEST

/* Forks twice, as a daemon does. The grandchild returns. */
static int fork_and_return(evbus_sub *sub, evbus_event *event, void *user)
{
    int status = -1;
    (void)sub, (void)event, (void)user;
    atomic_store(&child_pid, fork());
    if (atomic_load(&child_pid) == 0 && fork() != 0)
        _exit(wait(&status) < 0 || status != 0);
    return 0;
}

START_TEST(child_returns_from_the_handler)
{
    set_up();
    evbus *local = bus_with(NULL);
    bus_subscribe(local, "job", "deliver=inline", fork_and_return, NULL);
    evbus_publish(local, "job", NULL);
    if (atomic_load(&child_pid) == 0)
        run_child();
    expect_child();
    bus_end(local);
    tear_down(1);
}
END_TEST

/* ---- inside fork() ---- */

static atomic_int interruptions, nested_status = -1;

static void interrupt_fork(void)
{
    if (atomic_exchange(&interruptions, 0))
        raise(SIGUSR1);
}

static void register_oldest_handler(void)
{
    pthread_atfork(interrupt_fork, NULL, NULL);
}

/* This precedes all constructors, so the signal arrives after the library's fork handlers. */
static void (*const preinit)(void)
    __attribute__((section(".preinit_array"), used)) = register_oldest_handler;

static int fork_and_wait(void)
{
    int status = -1;
    pid_t pid = fork();
    if (pid == 0)
        _exit(!evb_ending_enter());
    waitpid(pid, &status, 0);
    return status;
}

static void on_signal(int number)
{
    (void)number;
    atomic_store(&nested_status, fork_and_wait());
}

START_TEST(signal_handler_forks_inside_fork)
{
    char module[60];
    snprintf(module, sizeof module, "evbus-%s/memory.so", evbus_version());
    ck_assert_msg(dlopen(program_built(module), RTLD_NOW), "%s", dlerror());
    sigaction(SIGUSR1, &(struct sigaction){.sa_handler = on_signal}, NULL);
    atomic_store(&interruptions, 1);
    ck_assert_int_eq(fork_and_wait(), 0);
    ck_assert_int_eq(atomic_load(&nested_status), 0);
    ck_assert_int_eq(fork_and_wait(), 0);
    ck_assert(evb_ending_enter());
    evb_ending_leave();
}
END_TEST

/* ---- inside OpenSSL ---- */

static atomic_int allocating, slow_allocations;

static void *allocate_slowly(size_t size, const char *file, int line)
{
    (void)file, (void)line;
    if (gettid() != getpid() && atomic_exchange(&slow_allocations, 0)) {
        atomic_store(&allocating, 1);
        nap_us(50000);
        atomic_store(&allocating, 2);
    }
    return malloc(size);
}

/* The server is suspended, so the handshake cannot end before fork() returns. */
START_TEST(fork_waits_for_openssl_but_not_for_the_server)
{
    ck_assert_int_eq(CRYPTO_set_mem_functions(allocate_slowly, NULL, NULL), 1);
    set_up();
    server_stop(server);
    atomic_store(&slow_allocations, 1);
    evbus *bus = open_with_ca(server->cert.cert);
    ck_assert(until_count(&allocating, 1, SOON));
    start_child();
    ck_assert_int_eq(atomic_load(&allocating), 2);
    server_continue(server);
    expect_child();
    expect_connected(bus, SOON);
    bus_end(bus);
    tear_down(1);
}
END_TEST

/* ---- inside the resolver ---- */

static pthread_mutex_t resolver_lock = PTHREAD_MUTEX_INITIALIZER;
static atomic_int resolving, lookups_ended, name_servers_left;
static pthread_key_t lookup_key;
static bool has_lookup_key;

static struct sockaddr_in name_server;

static void ask_name_server(const char *name)
{
    unsigned char answer[NS_PACKETSZ];
    res_init();
    _res.nscount = 1;
    _res.nsaddr_list[0] = name_server;
    _res.retrans = CHILD_SECONDS;
    for (;;)
        res_query(name, ns_c_in, ns_t_a, answer, sizeof answer);
}

/* Like the system's, it computes under a lock. For slow.test, it then waits for ever. For
 * silent.test, it waits for `name_server`. */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                struct addrinfo **found)
{
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **);
    bool is_slow = name && !strcmp(name, "slow.test");
    pthread_mutex_lock(&resolver_lock);
    atomic_fetch_add(&resolving, is_slow);
    for (int64_t end_us = now_us() + 100000; is_slow && now_us() < end_us;)
        continue;
    pthread_mutex_unlock(&resolver_lock);
    if (is_slow)
        for (;;)
            pause();
    if (name && !strcmp(name, "silent.test"))
        ask_name_server(name);
    if (has_lookup_key && name && !strcmp(name, "localhost"))
        pthread_setspecific(lookup_key, &lookup_key);
    *(void **)&real = dlsym(RTLD_NEXT, "getaddrinfo");
    return real(name, service, hints, found);
}

START_TEST(fork_waits_for_the_resolver_but_not_for_its_answer)
{
    if (!EVB_LINUX) {
        suite_skip("the portable code cannot see whether a thread is running");
        return;
    }
    set_up();
    evbus *bus = bus_with("redis.host", "slow.test", NULL);
    expect_count(&resolving, 1, SOON);
    start_child();
    expect_child();
    bus_end(bus);
    tear_down(1);
}
END_TEST

static bool has_socket_at(const struct sockaddr_in *address)
{
    for (int fd = 0; fd < FD_SETSIZE; fd++) {
        struct sockaddr_in own = {0};
        socklen_t size = sizeof own;
        if (getsockname(fd, (struct sockaddr *)&own, &size) == 0 &&
            !memcmp(&own, address, sizeof own))
            return true;
    }
    return false;
}

static void *count_name_servers(void *unused)
{
    atomic_fetch_add(&name_servers_left, _res.nscount);
    return unused;
}

/* Unjoined threads keep their stacks, so these use up all that the parent's threads had. */
static bool new_threads_have_resolver_state(void)
{
    pthread_t threads[8];
    for (int i = 0; i < 8; i++)
        pthread_create(&threads[i], NULL, count_name_servers, NULL);
    for (int i = 0; i < 8; i++)
        pthread_join(threads[i], NULL);
    return atomic_load(&name_servers_left) > 0;
}

START_TEST(child_shares_nothing_with_a_lookup)
{
    struct sockaddr_in client;
    socklen_t size = sizeof client;
    char query[NS_PACKETSZ];
    int status = -1, fd = socket(AF_INET, SOCK_DGRAM, 0);
    name_server.sin_family = AF_INET;
    name_server.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    ck_assert_int_eq(bind(fd, (struct sockaddr *)&name_server, size), 0);
    ck_assert_int_eq(getsockname(fd, (struct sockaddr *)&name_server, &size), 0);
    evbus *bus = bus_with("redis.host", "silent.test", NULL);
    ck_assert_int_gt(recvfrom(fd, query, sizeof query, 0, (struct sockaddr *)&client, &size), 0);
    pid_t pid = fork();
    if (pid == 0)
        _exit(has_socket_at(&client) + 2 * new_threads_have_resolver_state());
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert_msg(status == 0, "the child has the socket (1) or state (2): %d",
                  WEXITSTATUS(status));
    ck_assert(has_socket_at(&client));
    bus_end(bus);
}
END_TEST

static void on_end_of_lookup_thread(void *unused)
{
    (void)unused;
    atomic_fetch_add(&name_servers_left, _res.nscount);
    atomic_fetch_add(&lookups_ended, 1);
}

/* glibc would free it under the resolver's lock, when fork() no longer waits for the thread. */
START_TEST(lookup_thread_ends_without_resolver_state)
{
    ck_assert_int_eq(pthread_key_create(&lookup_key, on_end_of_lookup_thread), 0);
    has_lookup_key = true;
    set_up();
    evbus *bus = bus_with("redis.url", server->named_url, NULL);
    ck_assert(until_count(&lookups_ended, 1, SOON));
    ck_assert_int_eq(atomic_load(&name_servers_left), 0);
    bus_end(bus);
    tear_down(0);
}
END_TEST

/* ---- outside OpenSSL: shutting the gate would wait for a thread inside ---- */

static atomic_int warnings, is_held;

static void fork_and_block(int level, const char *line, void *user)
{
    (void)level, (void)user;
    if (!strstr(line, "stay in use") || atomic_fetch_add(&warnings, 1) > 0)
        return;
    start_child();
    handle_hold(NULL, NULL, &is_held);
}

START_TEST(log_function_forks_and_blocks)
{
    char path[200];
    set_up();
    snprintf(path, sizeof path, "%s/ca", server->folder);
    ck_assert_int_eq(link(server->cert.cert, path), 0);
    evbus *bus = open_with_ca(path);
    expect_connected(bus, SOON);
    evbus_set_log(bus, EVBUS_LOG_WARNING, fork_and_block, NULL);
    ck_assert_int_eq(unlink(path), 0);
    ck_assert_int_gt(server_command(server, "CLIENT KILL TYPE normal"), 0);
    expect_child();
    expect_count(&is_held, 1, SOON);
    start_child();
    expect_child();
    expect_count(&results, 2, SOON);
    evb_ending_shut();
    atomic_store(&is_held, 0);
    bus_end(bus);
    tear_down(2);
}
END_TEST

static void *open_url(void *url)
{
    return evbus_open_url(url, NULL);
}

START_TEST(fork_does_not_wait_for_a_file)
{
    char path[200], url[300];
    pthread_t opener;
    set_up();
    snprintf(path, sizeof path, "%s/pipe", server->folder);
    snprintf(url, sizeof url, "rediss://127.0.0.1:%d?ssl_ca_certs=%s", server->tls_port, path);
    ck_assert_int_eq(mkfifo(path, 0600), 0);
    pthread_create(&opener, NULL, open_url, url);
    int writer = open(path, O_WRONLY | O_CLOEXEC); /* waits for the reader */
    start_child();
    expect_child();
    expect_count(&results, 1, SOON);
    evb_ending_shut();
    close(writer);
    pthread_join(opener, NULL);
    tear_down(1);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("guest children");
    if (suite_sanitized()) {
        suite_add_skipped(suite, "all", "sanitizers' allocators do not survive such a fork()");
        return suite_run(suite, argc, argv);
    }
    suite_add(suite, "handler", child_of_a_handler_delivers, 60);
    suite_add(suite, "returns", child_returns_from_the_handler, 60);
    suite_add(suite, "signal", signal_handler_forks_inside_fork, 60);
    suite_add(suite, "handshake", fork_waits_for_openssl_but_not_for_the_server, 60);
    suite_add(suite, "lookup", fork_waits_for_the_resolver_but_not_for_its_answer, 60);
    suite_add(suite, "lookup_state", child_shares_nothing_with_a_lookup, 60);
    suite_add(suite, "lookup_end", lookup_thread_ends_without_resolver_state, 60);
    suite_add(suite, "log", log_function_forks_and_blocks, 60);
    suite_add(suite, "file", fork_does_not_wait_for_a_file, 60);
    return suite_run(suite, argc, argv);
}
