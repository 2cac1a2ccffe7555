/* test_conn.c - an authenticated connection: its state, its last failure and its deadlines. */
#include "redis/conn/conn.h"
#include "fixtures/redis.h"
#include "harness/suite.h"

static struct evb_client client;
static struct evb_conn conn;
static struct evb_password password;

static void on_ready(void *user)
{
    (void)user;
    tell("ready ");
}

static void on_reply(const struct evb_reply *reply, void *user)
{
    (void)user;
    tell("%s ", reply->text);
}

static void on_down(int error, const char *why, void *user)
{
    (void)user;
    ck_assert_int_eq(conn.state, EVB_CONN_CLOSED);
    ck_assert_int_eq(conn.error, error);
    ck_assert_str_eq(conn.why, why);
    tell("down ");
}

static struct evb_conn_type type = {
    .name = "test", .ready = on_ready, .reply = on_reply, .down = on_down};

static void setup_conn(void)
{
    setup();
    ck_assert_int_eq(open_redis(), 0);
    evb_password_init(&password);
    client = (struct evb_client){&loop,     &evb_test_log,    &metrics, 10000,
                                 set.login, {.set = set.tls}, NULL,     false};
    client.login.shared = &password;
    ck_assert_int_eq(evb_conn_init(&conn, &client, &type, 1 << 20, NULL), 0);
}

static void teardown_conn(void)
{
    evb_conn_fini(&conn);
    evb_client_fini(&client);
    evb_password_fini(&password);
    teardown();
}

static void open_conn(void)
{
    story[0] = '\0';
    ck_assert_int_eq(evb_conn_open(&conn, &(struct evb_address){.path = set.path}), 0);
    ck_assert_int_eq(conn.state, EVB_CONN_DIALING);
}

START_TEST(keeps_its_last_failure_until_it_is_ready)
{
    scripted_answer(server, "HELLO", "-WRONGPASS x\r\n", 1);
    open_conn();
    await_story("down ");
    open_conn();
    ck_assert_int_eq(conn.error, EVBUS_EAUTH);
    ck_assert_ptr_nonnull(strstr(conn.why, "WRONGPASS x"));
    await_story("ready ");
    ck_assert_int_eq(conn.state, EVB_CONN_READY);
    ck_assert_int_eq(conn.error, 0);
}
END_TEST

START_TEST(commands_follow_the_handshake)
{
    open_conn();
    evb_link_command(&conn.link, (const char *[]){"WAIT", NULL});
    await_story("ready OK ");
}
END_TEST

START_TEST(a_silent_handshake_or_lookup_times_out)
{
    client.connect_timeout_ms = 50;
    scripted_answer(server, "CLIENT", "", 0);
    if (_i)
        evb_conn_resolving(&conn, "redis.test");
    else
        open_conn();
    await_story("down ");
    ck_assert_int_eq(conn.error, EVBUS_ETIMEDOUT);
    ck_assert_str_eq(conn.why, _i ? "test connection: no answer from the resolver for redis.test"
                                  : "test connection: no connection within 50 ms");
}
END_TEST

static bool has_unread_bytes(void *unused)
{
    (void)unused;
    return poll(&(struct pollfd){event_get_fd(conn.link.readable), POLLIN, 0}, 1, 0) == 1;
}

/* The loop stalls between polling its sockets and running its timers. */
START_TEST(a_reply_that_arrives_during_a_stall_is_in_time)
{
    open_conn();
    await_story("ready ");
    evb_conn_expect(&conn, 1000, 1000);
    event_del(conn.link.readable);
    scripted_send(server, SCRIPTED_PUBLISHER, "+OK\r\n", 5);
    ck_assert(run_until(base, has_unread_bytes, NULL, 500));
    simtime_pass_ms(5000);
    evb_timer_stop(&conn.deadline);
    conn.deadline.fn(conn.deadline.user);
    ck_assert_str_eq(story, "ready OK ");
    ck_assert_int_eq(conn.state, EVB_CONN_READY);
}
END_TEST

START_TEST(only_a_cluster_node_may_be_a_replica)
{
    type.peer = _i ? EVB_PEER_NODE : EVB_PEER_MASTER;
    scripted_answer(server, "HELLO", "*2\r\n$4\r\nrole\r\n$7\r\nreplica\r\n", 0);
    open_conn();
    await_story(_i ? "ready " : "down ");
}
END_TEST

START_TEST(a_replaced_password_does_not_pause_its_successor)
{
    scripted_answer(server, "HELLO", "-WRONGPASS x\r\n", 0);
    open_conn();
    ck_assert_int_eq(evb_password_set(&password, "new"), 0);
    ck_assert_int_eq(evb_client_load(&client), 0); /* as another connection does */
    await_story("down ");
    ck_assert_int_eq(conn.error, EVBUS_EAWAY);
}
END_TEST

static int give_token(char *out, size_t room, void *user)
{
    (void)user;
    return snprintf(out, room, "sesame-token");
}

START_TEST(a_wiped_password_is_still_hidden_in_errors)
{
    client.login.fn = give_token;
    scripted_answer(server, "HELLO", "-ERR no room for sesame-token\r\n", 0);
    open_conn();
    ck_assert_ptr_null(client.login.loaded);
    await_story("down ");
    ck_assert_msg(!strstr(conn.why, "sesame"), "%s", conn.why);
    ck_assert_str_eq(conn.hello.secret, "");
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("conn");
    TCase *tests = tcase_create("conn");
    tcase_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup_conn, teardown_conn);
    tcase_add_test(tests, keeps_its_last_failure_until_it_is_ready);
    tcase_add_test(tests, commands_follow_the_handshake);
    tcase_add_loop_test(tests, a_silent_handshake_or_lookup_times_out, 0, 2);
    tcase_add_test(tests, a_reply_that_arrives_during_a_stall_is_in_time);
    tcase_add_loop_test(tests, only_a_cluster_node_may_be_a_replica, 0, 2);
    tcase_add_test(tests, a_replaced_password_does_not_pause_its_successor);
    tcase_add_test(tests, a_wiped_password_is_still_hidden_in_errors);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
