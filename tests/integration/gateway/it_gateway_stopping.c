/* it_gateway_stopping.c - what clients receive from a gateway that is being stopped. */
#include "fixtures/gateway.h"
#include <netinet/in.h>
#include <sys/socket.h>

#define PUBLISH "/api/events/publish"
#define EVENT   "{\"type\":\"a\"}"
#define PONG    "\x8a\x80\0\0\0\0"
#define CLOSE   "\x88\x80\0\0\0\0"

enum { EVENTS = 10 };

/* Its events exceed its receive window, but fit into the gateway's socket. */
static struct web *open_lagging_websocket(void)
{
    char event[2100];
    struct web *web = web_socket(port, "/ws", "");
    web_say(web, "{\"type\":\"subscribe\",\"pattern\":\"a\"}");
    web_expect(web, "{\"type\":\"subscribed\"...");

    snprintf(event, sizeof event, "{\"type\":\"a\",\"payload\":\"%02000d\"}", 0);
    for (int i = 0; i < EVENTS; i++)
        answers(ask(NULL, PUBLISH, event), "201", "");
    ask_until(NULL, "/stats", "\"events_received\":10,");
    return web;
}

static bool send_heartbeat(struct web *web)
{
    return send(web->fd, PONG, sizeof PONG - 1, MSG_NOSIGNAL) > 0;
}

static bool is_listening(void)
{
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_addr = {htonl(INADDR_LOOPBACK)},
                                  .sin_port = htons((uint16_t)port)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    bool is_connected = connect(fd, (struct sockaddr *)&address, sizeof address) == 0;
    close(fd);
    return is_connected;
}

static void stop_until_port_is_free(struct web *lagging)
{
    program_signal(gateway, SIGTERM);
    for (struct wait wait = wait_for(30000); is_listening(); nap_us(10000)) {
        ck_assert(wait_more(&wait));
        send_heartbeat(lagging);
    }
}

START_TEST(lagging_websocket_gets_its_last_events)
{
    start(NULL);
    struct web *web = open_lagging_websocket();
    stop_until_port_is_free(web);

    send_heartbeat(web);
    nap_us(1500000); /* a client without a heartbeat has one second */
    send_heartbeat(web);
    for (int i = 0; i < EVENTS; i++)
        web_expect(web, "{\"type\":\"event\"...");
    web_expect(web, "{\"type\":\"closing\"...");
    ck_assert_ptr_null(web_hear(web));
    ck_assert_mem_eq(web->message, "\x03\xe9", 2);

    ck_assert_int_eq(program_end(gateway), 0);
    web_free(web);
}
END_TEST

/* The client's kernel has all output. It keeps its socket open, and sends heartbeats even after its
 * Close frame, so nothing else can end the wait. */
START_TEST(gateway_waits_for_the_close_frame)
{
    start("--drain=600", NULL);
    struct web *web = web_socket(port, "/ws", "");
    stop_until_port_is_free(web);
    for (int i = 0; i < 20; i++, nap_us(10000))
        ck_assert(send_heartbeat(web));
    web_say(web, "{\"type\":\"ping\"}");
    web_expect(web, "{\"type\":\"closing\"...");
    ck_assert_ptr_null(web_hear(web));

    ck_assert_int_gt(send(web->fd, CLOSE, sizeof CLOSE - 1, MSG_NOSIGNAL), 0);
    for (struct wait wait = wait_for(30000); send_heartbeat(web); nap_us(10000))
        ck_assert(wait_more(&wait));
    ck_assert_int_eq(program_end(gateway), 0);
    web_free(web);
}
END_TEST

/* The client sends heartbeats, but never reads. */
START_TEST(drain_or_second_signal_ends_the_wait)
{
    start(_i ? "--drain=600" : "--drain=1", NULL);
    struct web *web = open_lagging_websocket();
    stop_until_port_is_free(web);
    if (_i)
        program_signal(gateway, SIGTERM);

    for (struct wait wait = wait_for(30000); send_heartbeat(web); nap_us(10000))
        ck_assert(wait_more(&wait));
    program_end(gateway);
    ck_assert_int_le(gateway->status, _i ? 0 : 1); /* a second may be too short for the bus */
    web_free(web);
}
END_TEST

START_TEST(stalled_websocket_does_not_use_up_the_drain)
{
    start(NULL);
    struct web *web = open_lagging_websocket();
    int64_t began_us = now_us();
    ends_well();
    ck_assert_int_lt(now_us() - began_us, 20000000); /* its connection would last 30 seconds */
    web_free(web);
}
END_TEST

static void expect_last_response(struct web *web, const char *input, const char *status)
{
    ck_assert_int_gt(send(web->fd, input, strlen(input), MSG_NOSIGNAL), 0);
    answers(web_read(web, "\r\n\r\n"), status, "\r\nconnection: close\r\n");
    ck_assert(web_is_over(web));
    web_free(web);
}

/* An unfinished request keeps the gateway running. */
START_TEST(responses_close_their_connection)
{
    start(NULL);
    struct web *pooled = open_idle();
    struct web *pending =
        web_request(port, "POST", PUBLISH, "Content-Length: 12\r\nExpect: 100-continue\r\n", NULL);
    web_read(pending, "100 Continue\r\n\r\n");
    program_signal(gateway, SIGTERM);
    ask_until(NULL, "/stats", "being stopped");

    expect_last_response(pooled, "GET /stats HTTP/1.1\r\nHost: localhost\r\n\r\n", "HTTP/1.1 503");
    expect_last_response(pending, EVENT, "HTTP/1.1 ");
    ck_assert_int_eq(program_end(gateway), 0);
}
END_TEST

int main(int argc, char **argv)
{
    if (skip_without_gateway())
        return 0;
    Suite *suite = suite_create("gateway_stopping");
    suite_use_fixture(set_up, tear_down);
    suite_add(suite, NULL, lagging_websocket_gets_its_last_events, 60);
    suite_add(suite, NULL, gateway_waits_for_the_close_frame, 60);
    suite_add_loop(suite, NULL, drain_or_second_signal_ends_the_wait, 60, 2);
    suite_add_realtime(suite, NULL, stalled_websocket_does_not_use_up_the_drain, 60);
    suite_add(suite, NULL, responses_close_their_connection, 60);
    return suite_run(suite, argc, argv);
}
