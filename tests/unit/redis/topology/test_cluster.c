/* test_cluster.c - where slots are, as nodes tell it, or do not. */
#include "redis/topology/cluster.h"
#include "base/err.h"
#include "base/list.h"
#include "base/thread.h"
#include "fixtures/simtime.h"
#include "harness/check.h"
#include "harness/scripted.h"
#include "harness/server.h"
#include <event2/event.h>
#include <evbus.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SOON = 20000 };

static struct event_base *base;
static struct evb_loop loop;
static struct evb_log evb_test_log;
static struct evb_metrics metrics;
static struct scripted *server;
static struct evb_cluster cluster;
static struct evb_seat seat[2];
static int told, error;
static char reason[400];

static void found(int rc, const char *why, void *user)
{
    told++;
    if (user != &seat[1])
        return;
    error = rc;
    snprintf(reason, sizeof reason, "%s", why ? why : "");
}

static void open_cluster(const char *before)
{
    static char nodes[80];
    snprintf(nodes, sizeof nodes, "%s127.0.0.1:%d", before, scripted_port(server));
    struct evb_cluster_settings set = {.nodes = nodes,
                                       .login = {.username = "",
                                                 .password = "",
                                                 .password_file = "",
                                                 .client_name = "test",
                                                 .plaintext = true},
                                       .tls = {.ca_file = "", .server_name = ""},
                                       .max_frame = 1 << 20,
                                       .connect_timeout_ms = SOON};
    ck_assert_int_eq(evb_cluster_init(&cluster, &set, &loop, &evb_test_log, &metrics), 0);
    for (int i = 0; i < 2; i++) {
        seat[i] = (struct evb_seat){.slot = i ? 9000 : 5, .found = found, .user = &seat[i]};
        evb_cluster_join(&cluster, &seat[i]);
    }
}

static void setup(void)
{
    ck_assert_ptr_nonnull(evb_thread_self());
    base = simtime_base_new();
    ck_assert_int_eq(evb_loop_init(&loop, base), 0);
    evb_log_init(&evb_test_log, "test", 0);
    evb_metrics_init(&metrics);
    server = scripted_start(base);
    told = error = 0;
}

static void teardown(void)
{
    evb_cluster_fini(&cluster);
    scripted_free(server);
    evb_log_fini(&evb_test_log);
    evb_loop_fini(&loop);
    event_base_free(base);
}

static bool is_told(void *count)
{
    return told >= *(int *)count;
}

static void ask_both(void)
{
    int both = 2;
    evb_loop_begin(&loop);
    for (int i = 0; i < 2; i++)
        ck_assert_int_eq(evb_cluster_find(&cluster, &seat[i]), 0);
    evb_loop_end(&loop);
    ck_assert(run_until(base, is_told, &both, SOON));
}

#define RANGE(first, last, node) "*3\r\n:" #first "\r\n:" #last "\r\n" node
#define NODE(host, port)         "*3\r\n" host ":" #port "\r\n$1\r\nx\r\n"

/* An empty host is the node that was asked. The first node cannot be reached. */
START_TEST(names_masters)
{
    scripted_answer(server, "CLUSTER SLOTS",
                    "*2\r\n" RANGE(0, 8191, NODE("$0\r\n\r\n", 7001))
                        RANGE(8192, 16383, NODE("$6\r\nh.test\r\n", 7002)),
                    0);
    char unreachable[24];
    snprintf(unreachable, sizeof unreachable, "127.0.0.1:%d,", server_free_port());
    open_cluster(unreachable);
    ask_both();
    ck_assert_int_eq(error, 0);
    ck_assert_str_eq(seat[0].host.name, "127.0.0.1");
    ck_assert_int_eq(seat[0].host.port, 7001);
    ck_assert_str_eq(seat[1].host.name, "h.test");
    ck_assert_int_eq(seat[1].host.port, 7002);
    ck_assert_int_eq(scripted_count(server, "CLUSTER"), 1); /* for both */
    evb_cluster_doubt(&cluster);
    ck_assert_int_eq(evb_cluster_find(&cluster, &seat[0]), 0);
}
END_TEST

static const struct {
    const char *answer;
    int error;
    const char *says;
} failures[] = {
    {"-ERR This instance has cluster support disabled\r\n", EVBUS_ENOTSUP,
     "not a node of a Redis Cluster"},
    {"-NOPERM no right\r\n", EVBUS_EDENIED, "NOPERM"},
    /* The search goes on at this node. Its name fails without waiting for a name server. */
    {"*1\r\n" RANGE(100, 16383, NODE("$4\r\nh..h\r\n", 7001)), 0, ""},
    {"*0\r\n", EVBUS_EAWAY, "no master of the cluster has slot 5"}, /* the lowest of all seats */
    {"+OK\r\n", EVBUS_EPARSE, "protocol error"},
    {"*1\r\n*1\r\n:1\r\n", EVBUS_EPARSE, "protocol error"},
};

START_TEST(says_why_not)
{
    scripted_answer(server, "CLUSTER SLOTS", failures[_i].answer, 0);
    open_cluster("");
    ask_both();
    ck_assert_int_eq(error, failures[_i].error);
    ck_assert_msg(strstr(reason, failures[_i].says) != NULL, "%s", reason);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("cluster");
    TCase *tests = tcase_create("cluster");
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_set_timeout(tests, 60);
    tcase_add_test(tests, names_masters);
    tcase_add_loop_test(tests, says_why_not, 0, (int)EVB_COUNT(failures));
    suite_add_tcase(suite, tests);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
