/* test_master_link.c - a connection to a master: names, silence, idle time and bad replies. */
#include "redis/side/master_link.h"
#include "fixtures/master.h"
#include "harness/suite.h"
#include <string.h>

static struct evb_master_link master;
static int changes, lost;

static void on_changed(struct evb_master_link *link)
{
    (void)link;
    changes++;
}

static void on_reply(const struct evb_reply *reply, void *user)
{
    (void)user;
    lost += reply == NULL;
}

static bool has_changed(void *unused)
{
    (void)unused;
    return changes > 0;
}

static void expect_state(enum evb_conn_state state)
{
    ck_assert(run_until(base, has_changed, NULL, SOON));
    ck_assert_msg(master.conn.state == state, "state %d (%s)", master.conn.state, master.why);
    changes = 0;
}

static void setup(void)
{
    open_shard();
    changes = lost = 0;
    struct evb_endpoint at = evb_endpoint_of("localhost", scripted_port(server));
    ck_assert_int_eq(evb_master_link_init(&master, &redis, &at, on_changed), 0);
    evb_master_link_open(&master);
    expect_state(EVB_CONN_READY);
}

static void teardown(void)
{
    evb_master_link_fini(&master);
    close_shard();
}

START_TEST(silence_loses_pending_commands)
{
    static const char *const words[] = {"PING", NULL};
    redis.set.ping_timeout_ms = 20;
    scripted_answer(server, "PING", "", 0);
    ck_assert(evb_asks_send(&master.asks, words, on_reply, NULL));
    evb_master_link_flush(&master);
    expect_state(EVB_CONN_CLOSED);
    ck_assert_int_eq(master.conn.error, EVBUS_ETIMEDOUT);
    ck_assert_int_eq(lost, 1);
}
END_TEST

START_TEST(closes_when_idle_and_opens_again)
{
    evb_timer_set(&master.idle, 0);
    expect_state(EVB_CONN_CLOSED);
    ck_assert_int_eq(master.conn.error, 0);
    evb_master_link_open(&master);
    expect_state(EVB_CONN_READY);
}
END_TEST

START_TEST(rejects_a_reply_without_a_command)
{
    scripted_send(server, SCRIPTED_PUBLISHER, "+OK\r\n", 5);
    expect_state(EVB_CONN_CLOSED);
    ck_assert_int_eq(master.conn.error, EVBUS_EPARSE);
    ck_assert_ptr_nonnull(strstr(master.why, "master localhost:"));
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("master_link");
    TCase *tests = tcase_create("master_link");
    tcase_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, silence_loses_pending_commands);
    tcase_add_test(tests, closes_when_idle_and_opens_again);
    tcase_add_test(tests, rejects_a_reply_without_a_command);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
