/* it_gateway_tls.c - TLS handshakes on a busy gateway, and key updates. */
#include "fixtures/gateway.h"
#include "harness/certs.h"
#include <openssl/ssl.h>
#include <poll.h>
#include <sys/resource.h>
#include <sys/wait.h>

#define LIVE "GET /health/live HTTP/1.1\r\n\r\n"

static void start_with_tls(void)
{
    struct cert cert = cert_make("gateway", (struct cert_wish){.name = "gateway"});
    signal(SIGPIPE, SIG_IGN);
    start("--cert", cert.cert, "--key", cert.key, "--idle-connections=1", NULL);
}

static void await_input(int fd)
{
    ck_assert_int_eq(poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 30000), 1);
}

/* Sends the hello. The next read or write continues the handshake. */
static SSL *begin_handshake(void)
{
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    SSL *tls = SSL_new(context);
    SSL_CTX_free(context);

    int fd = web_dial(port);
    SSL_set_bio(tls, BIO_new(BIO_s_mem()), BIO_new_socket(fd, BIO_CLOSE));
    ck_assert_int_eq(SSL_get_error(tls, SSL_connect(tls)), SSL_ERROR_WANT_READ);
    SSL_set_rfd(tls, fd);
    return tls;
}

static void say(SSL *tls, const char *text)
{
    ck_assert_int_gt(SSL_write(tls, text, (int)strlen(text)), 0);
}

/* The first character of `text` must not recur in it. */
static void read_until(SSL *tls, const char *text)
{
    for (size_t matched = 0; text[matched];) {
        char byte;
        if (SSL_read(tls, &byte, 1) != 1)
            ck_abort_msg("the connection ended before \"%s\"", text);
        matched = byte == text[matched] ? matched + 1 : byte == text[0];
    }
}

static void expect_served(SSL *tls)
{
    say(tls, LIVE);
    read_until(tls, "true}");
}

START_TEST(silent_connection_is_idle_but_a_handshake_is_not)
{
    start_with_tls();
    SSL *slow = begin_handshake();
    await_input(SSL_get_fd(slow));
    int silent = web_dial(port), newest = web_dial(port);

    program_expect_err(gateway, "raise --idle-connections");
    ck_assert_int_eq(read(silent, &(char){0}, 1), 0);
    expect_served(slow);

    SSL_free(slow);
    close(silent);
    close(newest);
    ends_well();
}
END_TEST

/* A pause stands for load. Each request has two records, and a turn of the loop reads only one. */
START_TEST(request_in_the_socket_is_not_idle)
{
    enum { CROWD = 4 };
    SSL *crowd[CROWD];
    start_with_tls();
    for (int i = 0; i < CROWD; i++) {
        crowd[i] = begin_handshake();
        ck_assert_int_eq(SSL_connect(crowd[i]), 1);
        await_input(SSL_get_fd(crowd[i])); /* the session tickets */
    }

    program_signal(gateway, SIGSTOP);
    ck_assert_int_eq(waitpid(gateway->pid, NULL, WUNTRACED), gateway->pid);
    for (int i = 0; i < CROWD; i++) {
        say(crowd[i], "GET /health/live HTTP/1.1\r\n");
        say(crowd[i], "\r\n");
    }
    nap_us(5100000);
    program_signal(gateway, SIGCONT);

    for (int i = 0; i < CROWD; i++) {
        read_until(crowd[i], "true}");
        SSL_free(crowd[i]);
    }
    ends_well();
}
END_TEST

START_TEST(stalled_handshakes_make_room_for_new_connections)
{
    enum { FILES = 100, CONNECTIONS = FILES / 2 };
    SSL *stalled[CONNECTIONS];
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &(struct rlimit){FILES, FILES}), 0);
    start_with_tls();
    for (int i = 0; i < CONNECTIONS; i++)
        stalled[i] = begin_handshake();

    /* Had it waited for their time limit, the newest would have ended too. */
    SSL *late = begin_handshake();
    expect_served(late);
    nap_us(500000);
    expect_served(stalled[CONNECTIONS - 1]);

    SSL_free(late);
    for (int i = 0; i < CONNECTIONS; i++)
        SSL_free(stalled[i]);
    ends_well();
}
END_TEST

START_TEST(key_updates_do_not_end_a_blocked_stream)
{
    static char large[400100];
    snprintf(large, sizeof large, "\"begin%0400000dfinal\"", 0);
    start_with_tls();
    SSL *stream = begin_handshake(), *barrier = begin_handshake();
    say(stream, "GET /events HTTP/1.1\r\nHost: localhost\r\n\r\n");
    read_until(stream, ": live");

    char head[200];
    snprintf(head, sizeof head,
             "POST /api/events/publish HTTP/1.1\r\nHost: localhost\r\nContent-Length: %zu\r\n\r\n"
             "{\"type\":\"a\",\"payload\":",
             strlen(large) + strlen("{\"type\":\"a\",\"payload\":}"));
    say(barrier, head);
    say(barrier, large);
    say(barrier, "}");
    read_until(stream, "begin");

    for (int i = 0; i < 6; i++) {
        ck_assert_int_eq(SSL_key_update(stream, SSL_KEY_UPDATE_REQUESTED), 1);
        ck_assert_int_eq(SSL_do_handshake(stream), 1);
    }
    for (int i = 0; i < 6; i++)
        expect_served(barrier);
    read_until(stream, "final");

    ends_well();
    read_until(stream, "closing");
    SSL_free(stream);
    SSL_free(barrier);
}
END_TEST

int main(int argc, char **argv)
{
    if (skip_without_gateway())
        return 0;
    Suite *suite = suite_create("gateway_tls");
    suite_use_fixture(set_up, tear_down);
    suite_add(suite, NULL, silent_connection_is_idle_but_a_handshake_is_not, 60);
    suite_add_realtime(suite, NULL, request_in_the_socket_is_not_idle, 60);
    suite_add_realtime(suite, NULL, stalled_handshakes_make_room_for_new_connections, 60);
    suite_add(suite, NULL, key_updates_do_not_end_a_blocked_stream, 60);
    return suite_run(suite, argc, argv);
}
