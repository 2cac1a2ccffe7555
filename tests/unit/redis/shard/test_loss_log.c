/* test_loss_log.c - which failed attempts to connect are warnings. */
#include "fixtures/redis.h"
#include "harness/suite.h"

static int warnings;

static void count_warning(int level, const char *line, void *user)
{
    (void)level, (void)line, (void)user;
    warnings++;
}

static void fail_attempt(struct evb_conn *conn, const char *why)
{
    await(EVB_REDIS_HANDSHAKE);
    evb_loop_begin(&loop);
    evb_link_fail(&conn->link, EVBUS_ETLS, why);
    evb_loop_end(&loop);
}

START_TEST(reason_is_one_warning_for_both_connections)
{
    evb_log_set(&evb_test_log, EVBUS_LOG_WARNING, count_warning, NULL);
    live = failing_live();
    scripted_answer(server, "HELLO", "", 0);
    ck_assert_int_eq(open_redis(), 0);
    start();
    fail_attempt(&redis.publisher, "hostname mismatch");
    fail_attempt(&redis.subscriber, "hostname mismatch");
    fail_attempt(&redis.publisher, "hostname mismatch");
    ck_assert_int_eq(warnings, 1);
    fail_attempt(&redis.publisher, "certificate has expired");
    ck_assert_int_eq(warnings, 2);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("loss log");
    TCase *tests = tcase_create("warnings");
    tcase_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, reason_is_one_warning_for_both_connections);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
