/* it_http.c - http.listen: what probes and people are told while Redis is away. */
#include "harness/bus.h"
#include "harness/http.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct server *server;
static char listen_at[32];
static int port;

static void setup(void)
{
    server = server_start(NULL);
    port = server_free_port();
    snprintf(listen_at, sizeof listen_at, "127.0.0.1:%d", port);
}

static void teardown(void)
{
    server_free(server);
}

/* The process lives on, and gets traffic unless it needs Redis. */
START_TEST(outage)
{
    evbus *bus = server_bus(server, "http.listen", listen_at, "health.require.redis",
                            _i ? "yes" : "no", NULL);
    ck_assert_int_eq(evbus_wait_connected(bus, suite_patience(SOON)), 0);
    server_kill(server);
    EXPECT_SOON(evbus_mode(bus) == EVBUS_MODE_DEGRADED);
    http_expect(port, "GET /health/live", "200 OK", "true");
    http_expect(port, "GET /health/ready", _i ? " 503 " : "200 OK", _i ? "false" : "true");
    http_expect(port, "GET /health", _i ? " 503 " : "200 OK", _i ? "unhealthy" : "degraded");
    http_expect(port, "GET /metrics", "200 OK", "mode=\"degraded\"} 1");
    bus_end(bus);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("http");
    TCase *tests = tcase_create("http");
    tcase_add_checked_fixture(tests, setup, teardown);
    suite_set_timeout(tests, 60);
    tcase_add_loop_test(tests, outage, 0, 2);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
