/* limit_gateway.c - the gateway's streams return to normal while events keep its link busy. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/program.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include "harness/web.h"
#include "limits/steady.h"
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { BROWSERS = 20 };

static struct browser {
    pthread_t thread;
    struct web *stream;
    char last_id[200];
    atomic_int received; /* each event must directly follow its predecessor */
} browsers[BROWSERS];

static struct server *server;
static struct link downlink; /* the gateway's */
static struct program *gateway;

static void *follow(void *user)
{
    static const char label[] = "\"number\":";
    struct browser *browser = user;
    for (const char *message; (message = web_read_or_end(browser->stream, "\n\n"));) {
        const char *id = strstr(message, "id: "), *number = strstr(message, label);
        if (id)
            sscanf(id, "id: %199s", browser->last_id);
        if (number)
            ck_assert_int_eq(atoi(number + strlen(label)), browser->received++);
    }
    return NULL;
}

static int count_slowest(void)
{
    int least = INT_MAX;
    for (int i = 0; i < BROWSERS; i++)
        least = browsers[i].received < least ? browsers[i].received : least;
    return least;
}

/* The browsers resume as EventSource does. */
static void start_gateway(void)
{
    int port = 0;
    gateway = program_start(NULL, (char *[]){(char *)program_built("evbus-gateway"), "--listen",
                                             "127.0.0.1:0", "--url", downlink.url, NULL});
    program_expect_err(gateway, "listening on ");
    sscanf(strstr(gateway->err, "listening on "), "listening on http://127.0.0.1:%d", &port);

    for (struct browser *browser = browsers; browser < browsers + BROWSERS; browser++) {
        char header[250] = "";
        if (browser->last_id[0])
            snprintf(header, sizeof header, "Last-Event-ID: %s\r\n", browser->last_id);
        browser->stream = web_get(port, "/events?type=" STEADY_TYPE, header);
    }
    for (struct browser *browser = browsers; browser < browsers + BROWSERS; browser++) {
        ck_assert_ptr_nonnull(strstr(web_read(browser->stream, "\r\n\r\n"), " 200 "));
        ck_assert_int_eq(pthread_create(&browser->thread, NULL, follow, browser), 0);
    }
}

static void stop_gateway(void)
{
    program_signal(gateway, SIGTERM);
    ck_assert_int_eq(program_end(gateway), 0);
    program_free(gateway);
    for (int i = 0; i < BROWSERS; i++) {
        pthread_join(browsers[i].thread, NULL);
        web_free(browsers[i].stream);
    }
}

static void start(int percent)
{
    atomic_int count = 0;
    server = server_start(NULL);
    downlink.act.path = server->socket;
    link_start(&downlink);
    start_gateway();

    evbus *gauge = open_bus(server->url, NULL);
    must_subscribe(gauge, STEADY_TYPE, NULL, handle_count, &count);
    steady_start(server->url);
    steady_fill_link(&downlink, gauge, percent);
    bus_end(gauge);
}

static void end(void)
{
    int count = steady_stop();
    EXPECT_SOON(count_slowest() == count);
    stop_gateway();
    middle_free(downlink.middle);
    server_free(server);
}

START_TEST(link_is_cut)
{
    start(BUSY_PERCENT);
    steady_cut_link(&downlink);
    steady_expect_live(count_slowest, "the cut");
    end();
}
END_TEST

/* The streams catch up beside the gateway's live subscription, so the link needs room for the live
 * events and for the pages that the streams share. */
START_TEST(gateway_restarts)
{
    start(40);
    stop_gateway();
    link_restore(&downlink);
    nap_us(DISTURBANCE_US);
    start_gateway();
    steady_expect_live(count_slowest, "the restart");
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("a busy gateway returns to normal");
    suite_add(suite, NULL, link_is_cut, CASE_SECONDS);
    suite_add(suite, NULL, gateway_restarts, CASE_SECONDS);
    return suite_run(suite, argc, argv);
}
