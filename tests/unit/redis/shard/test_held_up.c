/* test_held_up.c - deadlines that pass while the process is stopped or its loop is blocked. */
#include "fixtures/redis.h"
#include "harness/suite.h"

enum { HELD_MS = 20000, BOTH = SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER };

static void run_iterations(int count)
{
    for (int i = 0; i < count; i++)
        event_base_loop(base, EVLOOP_ONCE | EVLOOP_NONBLOCK);
}

/* The loop is held up after each step of the handshake in turn. */
START_TEST(connecting_continues)
{
    ck_assert_int_eq(open_redis(), 0);
    start();
    run_iterations(_i);
    simtime_pass_ms(HELD_MS);
    await(EVB_REDIS_READY);
    ck_assert_str_eq(story, "dialing handshake ready ");
}
END_TEST

static void on_ready(void *user)
{
    (void)user;
    tell("ready ");
}

static void on_down(int error, const char *why, void *user)
{
    (void)error, (void)user;
    ck_abort_msg("%s", why);
}

/* The kind of connection that groups, Sentinels and the nodes of a Cluster use. */
START_TEST(single_connection_continues)
{
    static const struct evb_conn_type type = {.name = "test", .ready = on_ready, .down = on_down};
    struct evb_conn conn;
    ck_assert_int_eq(open_redis(), 0);
    ck_assert_int_eq(evb_conn_init(&conn, redis.client, &type, 1 << 20, NULL), 0);
    ck_assert_int_eq(evb_conn_open(&conn, &(struct evb_address){.path = set.path}), 0);
    run_iterations(_i);
    simtime_pass_ms(HELD_MS);
    await_story("ready ");
    evb_conn_fini(&conn);
}
END_TEST

static bool awaits_answers(void *unused)
{
    (void)unused;
    return redis.deadline.at_ms != 0;
}

/* The server was stopped too, as on a suspended machine, and answers a moment later. */
START_TEST(heartbeat_is_answered_afterwards)
{
    come_up();
    scripted_deafen(server, BOTH, true);
    ck_assert(run_until(base, awaits_answers, NULL, 20000));
    simtime_pass_ms(HELD_MS);
    run_for(base, 100);
    scripted_deafen(server, BOTH, false);
    run_for(base, HELD_MS);
    ck_assert_str_eq(story, "");
}
END_TEST

START_TEST(deadline_is_extended_only_once)
{
    scripted_answer(server, "CLIENT", "", 0);
    ck_assert_int_eq(open_redis(), 0);
    start();
    for (int i = 0; i < 2; i++) {
        run_for(base, 100);
        ck_assert_str_eq(story, "dialing handshake ");
        simtime_pass_ms(HELD_MS);
    }
    run_iterations(1);
    ck_assert_str_eq(story, "dialing handshake backoff ");
}
END_TEST

/* A loop that is only slightly late must not double the time that it takes to detect a failure. */
START_TEST(extension_equals_the_delay)
{
    scripted_answer(server, "CLIENT", "", 0);
    ck_assert_int_eq(open_redis(), 0);
    start();
    simtime_pass_ms(set.connect_timeout_ms + 1000);
    run_for(base, 900);
    ck_assert(!is_told("backoff"));
    run_for(base, 200);
    ck_assert(is_told("backoff"));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("held up");
    TCase *tests = tcase_create("held up");
    suite_set_timeout(tests, 40);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_loop_test(tests, connecting_continues, 0, 8);
    tcase_add_loop_test(tests, single_connection_continues, 0, 4);
    tcase_add_test(tests, heartbeat_is_answered_afterwards);
    tcase_add_test(tests, deadline_is_extended_only_once);
    tcase_add_test(tests, extension_equals_the_delay);
    suite_add_tcase(suite, tests);
    return run_suite(suite);
}
