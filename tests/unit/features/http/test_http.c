/* test_http.c - http.listen: the pages, and what is refused. In simulated time, so that a pause of
 * the process cannot make a connection idle. */
#include "harness/must.h"
#include "fixtures/simtime.h"
#include "harness/bus.h"
#include "harness/http.h"
#include "harness/process.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <arpa/inet.h>
#include <errno.h>
#include <evbus_libevent.h>
#include <event2/event.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

static char listen_at[32];
static int port;

static void setup(void)
{
    simtime_start();
    simtime_stop_skipping();
    port = server_free_port();
    snprintf(listen_at, sizeof listen_at, "127.0.0.1:%d", port);
}

static evbus *open_bus(void)
{
    return bus_with("bus.mode", "local-only", "http.listen", listen_at, NULL);
}

START_TEST(pages)
{
    evbus *bus = open_bus();
    http_expect(port, "GET /health", "200 OK", "\"status\":\"healthy\"");
    http_expect(port, "GET /health/live?x=1", "200 OK", "{\"live\":true}");
    http_expect(port, "GET /health/ready", "200 OK", "\"ready\":true");
    http_expect(port, "GET /metrics", "text/plain; version=0.0.4", "evbus_connection_status");
    http_expect(port, "GET /stats", "200 OK", "\"published_local\":");
    http_expect(port, "GET /nothing", "404", "/health/live");
    http_expect(port, "HEAD /health", "200 OK", "application/json");
    http_expect(port, "DELETE /health", " 501 ", "");
    bus_end(bus);
    char *answer = http_ask(port, "GET /health");
    ck_assert_str_eq(answer, "");
    free(answer);
}
END_TEST

static const struct {
    const char *value, *says;
} bad[] = {
    {"127.0.0.1", "with a port"},
    {"some.name:80", "not an address"},
    {"127.0.0.1:1,127.0.0.1:2", "one address"},
    {"127.0.0.1:99999", "http.listen"},
    {"127.0.0.1:9100-", "a first and a last port"},
    {"127.0.0.1:9100-15", "a first and a last port"},
    {"127.0.0.1:9100-65536", "a first and a last port"},
    {"[::1]:9100-9101-9102", "a first and a last port"},
    {"127.0.0.1:-9100", "from 1 to 65535"},
    {"9100-9115", "with a port"},
};

START_TEST(refused)
{
    evbus_config *config = evbus_config_new();
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        ck_assert_int_eq(evbus_config_set(config, "http.listen", bad[i].value), 0);
        ck_assert_ptr_null(evbus_open(config));
        ck_assert_msg(strstr(evbus_last_error(), bad[i].says) != NULL, "%s", evbus_last_error());
    }
    ck_assert_int_eq(evbus_config_set(config, "http.listen", listen_at), 0);
    evbus *bus = evbus_open(config);
    ck_assert_ptr_nonnull(bus);
    ck_assert_ptr_null(evbus_open(config)); /* the port is taken */
    ck_assert_msg(strstr(evbus_last_error(), "in use") != NULL, "%s", evbus_last_error());
    evbus_free(bus);
    bus = evbus_open(config); /* and free again */
    must(bus != NULL);
    evbus_free(bus);
    evbus_config_free(config);
}
END_TEST

START_TEST(range_gives_each_bus_the_first_free_port)
{
    for (int next; (next = server_free_port()) != port + 1;)
        port = next;
    snprintf(listen_at, sizeof listen_at, "127.0.0.1:%d-%d", port, port + 1);
    evbus *first = open_bus(), *second = open_bus();
    http_expect(port, "GET /health", "200 OK", evbus_node(first));
    http_expect(port + 1, "GET /health", "200 OK", evbus_node(second));

    char setting[64];
    snprintf(setting, sizeof setting, "http.listen=%s", listen_at);
    ck_assert_ptr_null(evbus_open_url("", setting));
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "all ports are in use"));

    bus_end(first);
    first = open_bus();
    http_expect(port, "GET /health", "200 OK", evbus_node(first));
    bus_end(first);
    bus_end(second);
}
END_TEST

/* ---- connections ---- */

static int socket_new(void)
{
    struct timeval limit = {.tv_sec = suite_patience(20000) / 1000};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    ck_assert_int_eq(setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit), 0);
    return fd;
}

static int connect_and_send(int fd, const char *text)
{
    struct sockaddr_in to = {.sin_family = AF_INET,
                             .sin_addr = {htonl(INADDR_LOOPBACK)},
                             .sin_port = htons((uint16_t)port)};
    ck_assert_int_eq(connect(fd, (struct sockaddr *)&to, sizeof to), 0);
    ck_assert_int_eq(write(fd, text, strlen(text)), (int)strlen(text));
    return fd;
}

/* Reads until the server closes. The text is valid until the next call. */
static const char *read_all(int fd)
{
    static char text[4096];
    size_t length = 0;
    ssize_t n;
    do { /* with SO_RCVTIMEO, read() fails with EINTR when a stopped process continues */
        n = read(fd, text + length, sizeof text - 1 - length);
        length += n > 0 ? (size_t)n : 0;
    } while (n > 0 || (n < 0 && errno == EINTR));
    ck_assert_int_eq(n, 0);
    text[length] = '\0';
    close(fd);
    return text;
}

static evbus *open_on(struct event_base *base)
{
    evbus_config *config = evbus_config_new();
    ck_assert_int_eq(evbus_config_set(config, "http.listen", listen_at), 0);
    evbus *bus = evbus_open_on(base, config);
    ck_assert_ptr_nonnull(bus);
    evbus_config_free(config);
    return bus;
}

static void run_turns(struct event_base *base, int count)
{
    while (count-- > 0)
        event_base_loop(base, EVLOOP_NONBLOCK | EVLOOP_ONCE);
}

#define LIVE "GET /health/live HTTP/1.0\r\n\r\n"

START_TEST(head_has_headers_and_no_body)
{
    evbus *bus = open_bus();
    const char *text =
        read_all(connect_and_send(socket_new(), "HEAD /health/live HTTP/1.0\r\n\r\n"));
    ck_assert_str_eq(strstr(text, "\r\n\r\n"), "\r\n\r\n");
    ck_assert_ptr_nonnull(strstr(text, "Content-Length: 14\r\n"));
    bus_end(bus);
}
END_TEST

static const struct {
    const char *request, *status;
} requests[] = {
    {"GET /health/live HTTP/1.0\n\n", " 200 "},
    {"\r\n" LIVE, " 200 "},
    {"GET http://127.0.0.1:1/health/live?a=/b HTTP/1.0\r\n\r\n", " 200 "},
    {"GET http://127.0.0.1 HTTP/1.0\r\n\r\n", " 404 "},
    {"POST /health HTTP/1.0\r\nContent-Length: 2\r\n\r\n{}", " 501 "},
    {"GET /health\r\n\r\n", " 400 "},
    {"GET /health SMTP\r\n\r\n", " 400 "},
    {"hello\r\n\r\n", " 400 "},
};

START_TEST(request_line_decides_the_status)
{
    evbus *bus = open_bus();
    const char *text = read_all(connect_and_send(socket_new(), requests[_i].request));
    ck_assert_msg(strstr(text, requests[_i].status) == text + 8, "%s", text);
    bus_end(bus);
}
END_TEST

START_TEST(oversized_headers_are_refused)
{
    static char request[20000] = "GET /health HTTP/1.1\r\nCookie: ";
    memset(request + strlen(request), 'x', sizeof request - 1 - strlen(request));
    evbus *bus = open_bus();
    ck_assert_ptr_nonnull(strstr(read_all(connect_and_send(socket_new(), request)), " 431 "));
    bus_end(bus);
}
END_TEST

START_TEST(request_may_arrive_byte_by_byte)
{
    struct event_base *base = event_base_new();
    evbus *bus = open_on(base);
    int fd = connect_and_send(socket_new(), "");
    char first;
    for (const char *p = LIVE; *p; p++) {
        run_turns(base, 3);
        ck_assert_int_eq(recv(fd, &first, 1, MSG_DONTWAIT), -1);
        ck_assert_int_eq(write(fd, p, 1), 1);
    }
    for (struct wait wait = wait_for(5000);
         recv(fd, &first, 1, MSG_DONTWAIT | MSG_PEEK) < 0 && wait_more(&wait);)
        run_turns(base, 1);
    ck_assert_ptr_nonnull(strstr(read_all(fd), "{\"live\":true}"));
    evbus_free(bus);
    run_turns(base, 3);
    event_base_free(base);
}
END_TEST

START_TEST(idle_connections_are_bounded_and_do_not_block_probes)
{
    enum { IDLE = 80 };
    int idle[IDLE];
    evbus *bus = open_bus();
    int before = process_fds();
    for (int i = 0; i < IDLE; i++)
        idle[i] = connect_and_send(socket_new(), i % 2 ? "" : "GET /hea");
    http_expect(port, "GET /health/live", "200 OK", "true");
    ck_assert_int_le(process_fds() - before - IDLE, 32);
    for (int i = 0; i < IDLE; i++)
        close(idle[i]);
    bus_end(bus);
}
END_TEST

START_TEST(more_clients_than_slots_are_all_answered)
{
    enum { CLIENTS = 80 };
    int fd[CLIENTS];
    evbus *bus = open_bus();
    for (int i = 0; i < CLIENTS; i++)
        fd[i] = connect_and_send(socket_new(), LIVE);
    for (int i = 0; i < CLIENTS; i++)
        ck_assert_ptr_nonnull(strstr(read_all(fd[i]), "{\"live\":true}"));
    bus_end(bus);
}
END_TEST

static atomic_int libevent_lines, own_lines;

static void on_libevent_log(int severity, const char *line)
{
    (void)severity;
    (void)line;
    libevent_lines++;
}

static void on_log(int level, const char *line, void *user)
{
    (void)level;
    (void)user;
    own_lines += strstr(line, "http.listen: cannot accept") != NULL;
}

START_TEST(lack_of_descriptors_is_logged_once_and_ends)
{
    struct rlimit before, none;
    event_set_log_callback(on_libevent_log);
    evbus *bus = open_bus();
    ck_assert_int_eq(evbus_set_log(bus, EVBUS_LOG_WARNING, on_log, NULL), 0);
    int fd = socket_new();
    ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &before), 0);
    none = (struct rlimit){(rlim_t)fd + 1, before.rlim_max};
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &none), 0);
    connect_and_send(fd, LIVE);
    for (struct wait wait = wait_for(5000); !own_lines && !libevent_lines && wait_more(&wait);)
        continue;
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &before), 0);
    ck_assert_ptr_nonnull(strstr(read_all(fd), "{\"live\":true}"));
    ck_assert_int_eq(libevent_lines, 0);
    ck_assert_int_eq(own_lines, 1);
    bus_end(bus);
}
END_TEST

/* On the program's own loop, where no signal is blocked. */
START_TEST(client_that_gave_up_raises_no_sigpipe)
{
    struct linger reset = {1, 0};
    signal(SIGPIPE, SIG_DFL);
    struct event_base *base = event_base_new();
    evbus *bus = open_on(base);
    int fd = connect_and_send(socket_new(), "GET /health HTTP/1.1\r\nHost: x\r\n\r\n");
    shutdown(fd, SHUT_WR);
    setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    close(fd);
    run_turns(base, 10);
    evbus_free(bus);
    run_turns(base, 3);
    event_base_free(base);
}
END_TEST

START_TEST(forked_child_does_not_keep_connections_open)
{
    int hold[2];
    char byte;
    evbus *bus = open_bus();
    int fd = connect_and_send(socket_new(), "");
    http_expect(port, "GET /health/live", "200 OK", "true"); /* so the first one is accepted */
    ck_assert_int_eq(pipe(hold), 0);
    pid_t child = fork();
    if (child == 0) {
        close(hold[1]);
        _exit((int)read(hold[0], &byte, 1));
    }
    bus_end(bus);
    ck_assert_str_eq(read_all(fd), "");
    close(hold[1]);
    close(hold[0]);
    ck_assert_int_eq(waitpid(child, NULL, 0), child);
}
END_TEST

/* ---- liveness ---- */

enum { BURST = 60, SLOW_CALL = 5, PROBE_CALL = 7 };
static atomic_int calls, answered_at;
static int probe;

/* Quick at first, then slower than a turn of the loop. It sends the probe itself. */
static int handle_slowly(evbus_sub *sub, evbus_event *event, void *user)
{
    char byte;
    int call = ++calls;
    (void)sub;
    (void)event;
    (void)user;
    if (call == PROBE_CALL)
        connect_and_send(probe, LIVE);
    if (!answered_at && call > PROBE_CALL && recv(probe, &byte, 1, MSG_DONTWAIT | MSG_PEEK) == 1)
        answered_at = call;
    if (call >= SLOW_CALL && !answered_at)
        simtime_pass_ms(40);
    return 0;
}

START_TEST(probe_is_answered_between_two_slow_handler_calls)
{
    struct event_base *base = event_base_new();
    evbus *bus = open_on(base);
    probe = socket_new();
    evbus_sub *sub = evbus_subscribe(bus, "job", "deliver=loop", handle_slowly, NULL);
    for (int i = 0; i < BURST; i++)
        bus_publish(bus, "job", "{}");
    for (struct wait wait = wait_for(20000); calls < BURST && wait_more(&wait);)
        run_turns(base, 1);
    ck_assert_int_eq(calls, BURST);
    ck_assert_int_gt(answered_at, PROBE_CALL);
    ck_assert_int_le(answered_at, PROBE_CALL + 3);
    close(probe);
    evbus_unsubscribe(sub);
    evbus_free(bus);
    run_turns(base, 3);
    event_base_free(base);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("http");
    TCase *tests = tcase_create("http");
    tcase_add_checked_fixture(tests, setup, NULL);
    suite_set_timeout(tests, 60);
    tcase_add_test(tests, pages);
    tcase_add_test(tests, refused);
    tcase_add_test(tests, range_gives_each_bus_the_first_free_port);
    tcase_add_test(tests, head_has_headers_and_no_body);
    tcase_add_loop_test(tests, request_line_decides_the_status, 0,
                        sizeof requests / sizeof requests[0]);
    tcase_add_test(tests, oversized_headers_are_refused);
    tcase_add_test(tests, request_may_arrive_byte_by_byte);
    tcase_add_test(tests, idle_connections_are_bounded_and_do_not_block_probes);
    tcase_add_test(tests, more_clients_than_slots_are_all_answered);
    tcase_add_test(tests, lack_of_descriptors_is_logged_once_and_ends);
    tcase_add_test(tests, client_that_gave_up_raises_no_sigpipe);
    tcase_add_test(tests, forked_child_does_not_keep_connections_open);
    tcase_add_test(tests, probe_is_answered_between_two_slow_handler_calls);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
