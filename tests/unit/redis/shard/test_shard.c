/* test_shard.c - a shard against a script on the same loop: readiness, replies, and how a name
 * becomes two connections. */
#include "fixtures/pair.h"
#include "harness/failing_hiredis.h"
#include "harness/server.h"
#include <unistd.h>

/* ---- up and down ---- */

START_TEST(comes_up)
{
    char error[100];
    come_up();
    ck_assert_str_eq(last_why, "connected");
    ck_assert_str_eq(scripted_last(server, "PUBLISH"), "PUBLISH " INBOX " fence:1");
    ck_assert_int_eq(scripted_count(server, "HELLO"), 2);
    ck_assert_int_eq(evb_metrics_read(&metrics, EVB_COUNT_connects), 1);
    evb_fault_read(&redis.fault, error, sizeof error);
    ck_assert_str_eq(error, "");
    start(); /* nothing to do */
    want("a", false);
    want("b*", true);
    await_story("+a +b* ");
    ck_assert_int_eq(scripted_publish(server, "a", "x", 1), 1);
    scripted_publish(server, "bc", "y", 1);
    await_story("<a=x> <b*|bc=y> ");
    publish(1, 0);
    publish(2, 0);
    await_story("a1 a2 ");
    stop();
    stop();
    ck_assert_ptr_nonnull(strstr(story, "closing off "));
    ck_assert_int_eq(scripted_connections(server, 3) > 0, 1);
    run_for(base, 5);
    ck_assert_int_eq(scripted_connections(server, 3), 0);
}
END_TEST

/* What is asked for while a connection is on its way is confirmed before READY. */
START_TEST(subscriptions_come_first)
{
    ck_assert_int_eq(open_redis(), 0);
    want("a", false);
    start();
    scripted_answer(server, "PSUBSCRIBE", "-NOPERM x\r\n", 0);
    want("p*", true);
    await(EVB_REDIS_READY);
    ck_assert_str_eq(story, "dialing handshake +a -p* ready ");
}
END_TEST

static const struct {
    const char *command, *answer, *why;
    int again;  /* answered so that often */
    bool login; /* the login is wrong: no use in trying again soon */
} handshakes[] = {
    {"HELLO", "-NOAUTH x\r\n", "set redis.password", 1, true},
    {"HELLO", "-WRONGPASS x\r\n", "check redis.username and redis.password", 1, true},
    {"HELLO", "*2\r\n$4\r\nrole\r\n$7\r\nreplica\r\n", "the server is a replica", 1, false},
    {"HELLO", "*0\r\n", "without a role", 1, false},
    {"HELLO", "HTTP/1.1 400 Bad Request\r\n\r\n", "protocol error", 1, false},
    {"HELLO", ":1\r\n", "protocol error", 1, false},
    {"SUBSCRIBE", "-NOAUTH x\r\n", "NOAUTH", 1, true},
    {"SUBSCRIBE", "*3\r\n$9\r\nsubscribe\r\n$1\r\nb\r\n:1\r\n", "does not match", 1, false},
    {"PUBLISH", ":0\r\n", "own channel has no subscriber", 1, false},
    {"PUBLISH", "-LOADING data\r\n", "LOADING data", 1, false},
    {"PUBLISH", "+OK\r\n", "protocol error", 1, false},
    {"PUBLISH", "*0\r\n", "protocol error", 1, false},
    {"CLIENT", ":1\r\n:2\r\n", "protocol error", 1, false}, /* one answer too many */
};

START_TEST(handshake_fails)
{
    scripted_answer(server, handshakes[_i].command, handshakes[_i].answer, handshakes[_i].again);
    ck_assert_int_eq(open_redis(), 0);
    start();
    await(EVB_REDIS_BACKOFF);
    ck_assert_msg(strstr(last_why, handshakes[_i].why) != NULL, "%s", last_why);
    ck_assert_int_gt(atomic_load(&redis.retry_at_ms), 0);
    ck_assert_int_eq(evb_metrics_read(&metrics, EVB_COUNT_connect_errors), 1);
    int64_t wait_ms = atomic_load(&redis.retry_at_ms) - evb_clock_mono_ms();
    if (handshakes[_i].login) {
        ck_assert_int_gt(wait_ms, 20000);
        ck_assert_int_le(wait_ms, 30000);
        start(); /* evbus_reconnect() */
    } else {
        ck_assert_int_le(wait_ms, 2000);
    }
    await(EVB_REDIS_READY);
    ck_assert_str_eq(story, "dialing handshake backoff dialing handshake ready ");
    ck_assert_int_eq(atomic_load(&redis.attempts), 0);
    ck_assert_int_eq(atomic_load(&redis.retry_at_ms), 0);
}
END_TEST

/* Silence, or a fence that is answered and never arrives: the time to connect is up. */
START_TEST(handshake_takes_too_long)
{
    static const char *const commands[] = {"HELLO", "SUBSCRIBE", "PUBLISH", "PUBLISH"};
    scripted_answer(server, commands[_i], _i == 3 ? ":1\r\n" : "", 0);
    scripted_answer(server, _i == 0 ? "CLIENT" : "NOBODY", "", 0);
    set.connect_timeout_ms = 50;
    ck_assert_int_eq(open_redis(), 0);
    start();
    await(EVB_REDIS_BACKOFF);
    ck_assert_str_eq(last_why, "no connection within 50 ms");
    ck_assert_str_eq(story, "dialing handshake backoff ");
}
END_TEST

static void confirm_next_pattern(const char *name)
{
    char reply[100];
    snprintf(reply, sizeof reply, "*3\r\n$10\r\npsubscribe\r\n$1\r\n%s\r\n:2\r\n", name);
    scripted_send(server, SCRIPTED_SUBSCRIBER, reply, strlen(reply));
}

/* Each confirmation comes within the timeout, but all together take longer. */
START_TEST(connect_timeout_limits_only_silence_while_subscribing)
{
    static const char *const names[] = {"a", "b", "c", "d", "e"};
    set.connect_timeout_ms = 1000;
    scripted_answer(server, "PSUBSCRIBE", "", 0);
    ck_assert_int_eq(open_redis(), 0);
    want(names[0], true);
    start();
    for (size_t i = 1; i < EVB_COUNT(names); i++) {
        run_for(base, 400);
        want(names[i], true);
        confirm_next_pattern(names[i - 1]);
    }
    if (_i)
        confirm_next_pattern("e");
    await(_i ? EVB_REDIS_READY : EVB_REDIS_BACKOFF);
    ck_assert_str_eq(story, _i ? "dialing handshake +a +b +c +d +e ready "
                               : "dialing handshake +a +b +c +d backoff ");
}
END_TEST

START_TEST(no_right_to_the_inbox)
{
    scripted_answer(server, _i ? "PUBLISH" : "SUBSCRIBE", "-NOPERM x\r\n", 1);
    come_up();
    ck_assert(_i ? redis.heart.fence.refused : redis.heart.fence.no_inbox);
    publish(1, 0);
    await_story("a1 ");
}
END_TEST

/* ---- events ---- */

START_TEST(refused_for_now)
{
    come_up();
    scripted_answer(server, "PUBLISH", "-BUSY x\r\n", 2);
    publish(1, 0);
    publish(2, 0);
    publish(3, 0);
    await_story("a3 a1 a2 ");
    scripted_answer(server, "PUBLISH", "-NOPERM x\r\n", 1);
    publish(4, 0);
    await_story("f4 ");
    ck_assert_int_eq(atomic_load(&redis.state), EVB_REDIS_READY);
}
END_TEST

START_TEST(answer_out_of_the_blue)
{
    static const char *const answers[] = {":1\r\n",      "-ERR x\r\n", "+OK\r\n",
                                          "$1\r\na\r\n", "*0\r\n",     "$-1\r\n"};
    come_up();
    scripted_send(server, SCRIPTED_PUBLISHER, answers[_i], strlen(answers[_i]));
    await_story("backoff ");
    ck_assert_ptr_nonnull(strstr(last_why, "the reply does not match the command"));
}
END_TEST

static const struct {
    const char *answer; /* to the first of two; the second is good */
    int gone;
    const char *story, *number; /* of the last one sent; NULL: that is a fence */
} unread[] = {
    {":1\r\n", SCRIPTED_SUBSCRIBER, "a1 a2 backoff dialing handshake ready ", NULL},
    {":1\r\n", SCRIPTED_PUBLISHER, "a1 a2 backoff dialing handshake ready a3 ", "3}"},
    {"-BUSY x\r\n", SCRIPTED_SUBSCRIBER, "a2 backoff dialing handshake ready a1 ", "3}"},
    {"-BUSY x\r\n", SCRIPTED_PUBLISHER, "a2 backoff dialing handshake ready a3 a1 ", "4}"},
};

/* The answers are there when a connection is found dead, be it by writing: they count, and what was
 * refused gets a new number. */
START_TEST(answered_before_a_drop)
{
    char whole[80];
    snprintf(whole, sizeof whole, "%s", unread[_i].story);
    come_up();
    scripted_answer(server, "PUBLISH", unread[_i].answer, 1);
    event_del(redis.publisher.link.readable);
    publish(1, 0);
    publish(2, 0);
    run_for(base, 5);
    ck_assert_str_eq(story, "");
    scripted_close(server, unread[_i].gone);
    if (unread[_i].gone == SCRIPTED_PUBLISHER) {
        await_hang_up(&redis.publisher.link);
        publish(3, 0);
    }
    await_story(whole);
    ck_assert_str_eq(story, whole);
    const char *sent = strrchr(scripted_last(server, "PUBLISH"), ' ') + 1;
    ck_assert_str_eq(sent, unread[_i].number ? unread[_i].number : "fence:2");
}
END_TEST

/* Every n-th allocation fails: init says so, or a connection is lost and the next one stands. */
START_TEST(no_memory)
{
    bool failed = true;
    for (long n = 0; failed; n++) {
        ck_assert_int_lt(n, 200);
        story[0] = '\0';
        failing_at(n, false);
        int rc = open_redis();
        ck_assert(rc == 0 || rc == EVBUS_ENOMEM);
        if (rc == 0) {
            start();
            await(EVB_REDIS_READY);
        }
        failed = failing_off();
        stop();
        evb_redis_fini(&redis);
        run_for(base, 2);
        ck_assert_int_eq(failing_live(), live);
    }
    ck_assert_int_eq(open_redis(), 0);
}
END_TEST

/* ---- dialing: where it is ---- */

static char ready[] = "ready ", backoff[] = "backoff ";

/* The addresses of a name are tried in turn, and tried from the first one again. */
START_TEST(addresses)
{
    static const char *const ends[] = {"handshake ready ", "dialing handshake ready ",
                                       "dialing dialing handshake ready ",
                                       "dialing dialing backoff "};
    char want[100];
    set.path = "";
    set.backoff_ms = set.backoff_max_ms = 1000000000;
    ck_assert_int_eq(open_redis(), 0);
    for (int i = 0; i < 3; i++)
        redis.target.addresses[i].path = i == _i ? scripted_path(server) : "/nowhere";
    redis.target.count = 3;
    be_found(NULL);
    await(_i < 3 ? EVB_REDIS_READY : EVB_REDIS_BACKOFF);
    snprintf(want, sizeof want, "resolving dialing %s", ends[_i]);
    ck_assert_str_eq(story, want);
    ck_assert_int_eq(evb_metrics_read(&metrics, EVB_COUNT_connect_errors), _i);
    ck_assert_int_eq(redis.backoff.attempts, _i == 3);
    if (_i == 3)
        expect_fault(EVBUS_ESYS, "No such file");
    story[0] = '\0';
    lose(EVBUS_ESYS, "x"); /* what was connected is not tried elsewhere before its time */
    ck_assert_str_eq(story, _i < 3 ? "backoff " : "");
}
END_TEST

/* Whatever is wrong with one address before READY, the next one may be the master. A refused password
 * is not sent to other hosts. */
START_TEST(next_address)
{
    bool login = handshakes[_i].login;
    scripted_answer(server, handshakes[_i].command, handshakes[_i].answer, handshakes[_i].again);
    set.path = "";
    set.backoff_ms = set.backoff_max_ms = 1000000000;
    ck_assert_int_eq(open_redis(), 0);
    for (int i = 0; i < 2; i++)
        redis.target.addresses[i].path = scripted_path(server);
    snprintf(redis.target.addresses[0].host, sizeof redis.target.addresses[0].host, "192.0.2.1");
    redis.target.count = 2;
    be_found(NULL);
    await_story(login ? backoff : ready);
    ck_assert_str_eq(story, login ? "resolving dialing handshake backoff "
                                  : "resolving dialing handshake dialing handshake ready ");
    ck_assert_int_eq(evb_metrics_read(&metrics, EVB_COUNT_connect_errors), 1);
    if (login)
        expect_fault(EVBUS_EAUTH, "192.0.2.1: "); /* which one it was */
}
END_TEST

/* An address that takes the connection and says nothing has its time, and no more. */
START_TEST(silent_address)
{
    scripted_answer(server, "HELLO", "", 2);
    set.path = "";
    set.connect_timeout_ms = 100;
    ck_assert_int_eq(open_redis(), 0);
    for (int i = 0; i < 2; i++)
        redis.target.addresses[i].path = scripted_path(server);
    redis.target.count = 2;
    be_found(NULL);
    await_story(ready);
    ck_assert_str_eq(story, "resolving dialing handshake dialing handshake ready ");
}
END_TEST

START_TEST(found_nowhere)
{
    open_at_rest();
    be_found("nobody knows it");
    ck_assert_str_eq(story, "resolving backoff ");
    ck_assert_str_eq(last_why, "nobody knows it");
    expect_fault(EVBUS_ENOENT, "nobody knows it");
}
END_TEST

/* By the resolver, which rejects a name with empty labels without waiting for a name server. */
static const struct {
    const char *host, *story;
    int error;
} names[] = {
    {"localhost", "resolving dialing ", EVBUS_ESYS},
    {"no..such..name", "resolving backoff ", EVBUS_ENOENT},
    {"127.0.0.1", "dialing backoff ", EVBUS_ESYS}, /* no name */
};

START_TEST(a_name)
{
    set.path = "";
    set.host = names[_i].host;
    set.port = server_free_port();
    simtime_stop_skipping();
    set.backoff_ms = set.backoff_max_ms = 1000000000;
    ck_assert_int_eq(open_redis(), 0);
    start();
    await(EVB_REDIS_BACKOFF);
    ck_assert_msg(strstr(story, names[_i].story) == story, "%s", story);
    expect_fault(names[_i].error, "");
}
END_TEST

START_TEST(no_memory_for_a_lookup)
{
    set.path = "";
    set.host = "localhost";
    open_at_rest();
    failing_at(0, false);
    start();
    ck_assert(failing_off());
    ck_assert_str_eq(story, "resolving backoff ");
    expect_fault(EVBUS_ENOMEM, "");
}
END_TEST

START_TEST(starts_from_rest_alone)
{
    bool rests = _i == EVB_REDIS_OFF || _i == EVB_REDIS_BACKOFF;
    open_at_rest();
    atomic_store(&redis.state, _i);
    atomic_store(&redis.retry_at_ms, 1);
    start();
    ck_assert_str_eq(story, rests ? "dialing " : "");
    ck_assert_int_eq(atomic_load(&redis.retry_at_ms), !rests);
    ck_assert_int_eq(is_pending(redis.timer), rests);
    if (!rests)
        atomic_store(&redis.state, EVB_REDIS_OFF);
}
END_TEST

/* ---- dialing: what is read, and checked, before ---- */

static const struct {
    const char *host, *path; /* path NULL: the server's */
    const char *password, *password_file;
    const char *ca_file; /* NULL: no TLS */
    int error;
    const char *why;
    bool load; /* evb_redis_load() finds it, too */
} obstacles[] = {
    {"x", NULL, "", "/nowhere/password", NULL, EVBUS_ESYS, "redis.password.file", true},
    {"x", NULL, "", "", "/nowhere/ca.crt", EVBUS_ETLS, "/nowhere/ca.crt", true},
    {"0.0.0.0", "", "secret", "", NULL, EVBUS_EAUTH, "auth.plaintext=no", false},
    {"0.0.0.0", "", "secret", "", "", EVBUS_ESYS, "refused", false}, /* by who does not listen */
    {"x", "/nowhere/socket", "", "", NULL, EVBUS_ESYS, "No such file", false},
};

START_TEST(dials_in_vain)
{
    const char *ca_file = obstacles[_i].ca_file;
    set.host = obstacles[_i].host;
    set.port = server_free_port();
    set.path = obstacles[_i].path ? obstacles[_i].path : set.path;
    set.login.password = obstacles[_i].password;
    set.login.password_file = obstacles[_i].password_file;
    set.login.plaintext = false;
    set.tls = (struct evb_tls_settings){.enabled = ca_file != NULL,
                                        .ca_file = ca_file ? ca_file : "",
                                        .ca_dir = "",
                                        .cert_file = "",
                                        .key_file = "",
                                        .server_name = "x"};
    set.backoff_ms = set.backoff_max_ms = 1000000000;
    open_at_rest();
    ck_assert_int_eq(evb_redis_load(&redis), obstacles[_i].load ? obstacles[_i].error : 0);
    start();
    await(EVB_REDIS_BACKOFF);
    ck_assert_str_eq(story, "dialing backoff ");
    expect_fault(obstacles[_i].error, obstacles[_i].why);
    ck_assert_msg(strstr(last_why, obstacles[_i].why) != NULL, "%s", last_why);
    ck_assert_ptr_null(redis.publisher.link.reader);
    ck_assert_ptr_null(redis.subscriber.link.reader);
}
END_TEST

static char password_path[] = "/tmp/evbus-pair-XXXXXX";

static void write_password(const char *password)
{
    FILE *file = fopen(password_path, "we");
    ck_assert_ptr_nonnull(file);
    fputs(password, file);
    ck_assert_int_eq(fclose(file), 0);
}

/* Each attempt reads it again. */
START_TEST(the_password_changes)
{
    close(mkstemp(password_path));
    write_password("first");
    set.login.password_file = password_path;
    ck_assert_int_eq(open_redis(), 0);
    start();
    await(EVB_REDIS_READY);
    ck_assert_str_eq(scripted_last(server, "HELLO"), "HELLO 2 AUTH default first");
    write_password("second");
    story[0] = '\0';
    scripted_close(server, SCRIPTED_PUBLISHER);
    await_story("ready ");
    ck_assert_str_eq(scripted_last(server, "HELLO"), "HELLO 2 AUTH default second");
    remove(password_path);
}
END_TEST

/* A refused password is not sent again, and another one is sent as soon as the file has it. */
START_TEST(the_password_is_mended)
{
    close(mkstemp(password_path));
    write_password("wrong");
    set.login.password_file = password_path;
    scripted_answer(server, "HELLO", "-WRONGPASS x\r\n", 0);
    ck_assert_int_eq(open_redis(), 0);
    start();
    await(EVB_REDIS_BACKOFF);
    run_for(base, 1500);
    write_password("wrong\r\n"); /* the same one */
    run_for(base, 1500);
    ck_assert_str_eq(story, "dialing handshake backoff ");
    scripted_answer(server, "HELLO", NULL, 0);
    write_password("right");
    await(EVB_REDIS_READY);
    ck_assert_str_eq(scripted_last(server, "HELLO"), "HELLO 2 AUTH default right");
    ck_assert_str_eq(story, "dialing handshake backoff dialing handshake ready ");
    remove(password_path);
}
END_TEST

/* Starts an outage in which Redis refuses the login. Events expire after ten seconds. */
static void refuse_logins(void)
{
    scripted_answer(server, "HELLO", "-WRONGPASS x\r\n", 0);
    redis.outbox.max_age_ms = 10000;
    story[0] = '\0';
    if (evb_redis_state(&redis) == EVB_REDIS_READY)
        lose(EVBUS_EAWAY, "closed");
    else
        start();
    await_story("handshake backoff ");
}

static void expect_failed_attempts_after(int ms, int count)
{
    run_for(base, ms);
    ck_assert_int_eq(evb_metrics_read(&metrics, EVB_COUNT_connect_errors), count);
}

/* The events arrive during the pause. One with a short time to live causes no attempt. */
START_TEST(refused_login_is_retried_before_events_expire)
{
    ck_assert_int_eq(open_redis(), 0);
    for (int outage = 1; outage <= 3; outage++) {
        refuse_logins();
        run_for(base, 5000);
        publish(1, 3000);
        publish(2, 0);
        expect_failed_attempts_after(7500, outage);
        scripted_answer(server, "HELLO", NULL, 0);
        await(EVB_REDIS_READY);
        await_story("a2 ");
    }
}
END_TEST

/* The regular attempts keep their times, and only they count towards reconnect.max.retries. */
START_TEST(wrong_password_gets_one_extra_attempt)
{
    set.max_retries = 2;
    ck_assert_int_eq(open_redis(), 0);
    refuse_logins();
    publish(1, 0);
    expect_failed_attempts_after(9000, 2);
    publish(2, 0);
    expect_failed_attempts_after(20000, 2);
    expect_failed_attempts_after(2000, 3);
    publish(3, 0);
    expect_failed_attempts_after(28000, 3);
    expect_failed_attempts_after(2000, 4);
    ck_assert_int_eq(evb_redis_state(&redis), EVB_REDIS_OFF);
}
END_TEST

/* Redis has acknowledged the first event, and the second has no age limit, as with outbox.file. */
START_TEST(no_extra_attempt_without_an_event_to_save)
{
    come_up();
    redis.outbox.max_age_ms = 10000;
    publish(1, 0);
    await_story("a1 ");
    refuse_logins();
    expect_failed_attempts_after(12000, 1);
    redis.outbox.max_age_ms = 0;
    publish(2, 5000);
    expect_failed_attempts_after(17000, 1);
}
END_TEST

static void ignore_state(enum evb_redis_state from, enum evb_redis_state to, const char *why,
                         void *user)
{
    (void)from, (void)to, (void)why, (void)user;
}

/* Partitions share their login, so each must not make an attempt at a time of its own. */
START_TEST(partitions_make_the_extra_attempt_together)
{
    static struct evb_redis other;
    const struct evb_redis_hooks other_hooks = {.state = ignore_state};
    ck_assert_int_eq(open_redis(), 0);
    evb_fault_init(&other.fault);
    ck_assert_int_eq(
        evb_redis_init(&other, &set, &loop, &evb_test_log, &metrics, &other_hooks, NULL), 0);
    evb_loop_begin(&loop);
    evb_redis_start(&other);
    evb_loop_end(&loop);
    refuse_logins();

    publish(1, 0);
    expect_failed_attempts_after(7000, 2);
    expect_failed_attempts_after(2000, 4);
    evb_redis_stop(&other);
    evb_redis_fini(&other);
    evb_list_remove(&other.outbox.node);
}
END_TEST

/* In a Cluster it is the lookup of the slots that sends the password. */
START_TEST(a_cluster_gets_a_refused_password_once)
{
    static struct evb_cluster cluster;
    char nodes[40], second[] = "backoff resolving backoff ";
    close(mkstemp(password_path));
    write_password("wrong");
    set.login.password_file = password_path;
    set.cluster = &cluster;
    set.stream.tag = "0";
    snprintf(nodes, sizeof nodes, "127.0.0.1:%d", scripted_port(server));
    struct evb_cluster_settings settings = {nodes, set.login, set.tls, 1 << 20, 10000};
    ck_assert_int_eq(evb_cluster_init(&cluster, &settings, &loop, &evb_test_log, &metrics), 0);
    scripted_answer(server, "HELLO", "-WRONGPASS x\r\n", 0);
    ck_assert_int_eq(open_redis(), 0);
    start();
    await_story("backoff ");
    run_for(base, 1500);
    ck_assert_int_eq(scripted_count(server, "HELLO"), 1);
    write_password("another");
    await_story(second);
    ck_assert_str_eq(scripted_last(server, "HELLO"), "HELLO 2 AUTH default another");
    stop();
    evb_cluster_fini(&cluster);
    remove(password_path);
}
END_TEST

static int asked;

/* Has none the second time; else another one each time. */
static int hand_out(char *password, size_t room, void *user)
{
    ck_assert_ptr_eq(user, &asked);
    return ++asked == 2 ? -1 : snprintf(password, room, "token%d", asked);
}

START_TEST(the_program_has_the_password)
{
    set.login.username = "joe";
    set.login.fn = hand_out;
    set.login.user = &asked;
    ck_assert_int_eq(open_redis(), 0);
    ck_assert_int_eq(evb_redis_load(&redis), 0); /* evbus_open(), on any thread */
    ck_assert_int_eq(asked, 0);
    start();
    await(EVB_REDIS_READY);
    ck_assert_int_eq(asked, 1); /* for both connections */
    ck_assert_str_eq(scripted_last(server, "HELLO"), "HELLO 2 AUTH joe token1");
    ck_assert_ptr_null(redis.client->login.loaded);
    story[0] = '\0';
    scripted_close(server, SCRIPTED_PUBLISHER);
    await_story(ready);
    ck_assert_str_eq(story, "backoff dialing backoff dialing handshake ready ");
    ck_assert_str_eq(scripted_last(server, "HELLO"), "HELLO 2 AUTH joe token3");
    ck_assert_int_eq(scripted_count(server, "HELLO"), 4);
}
END_TEST

/* That it has none is no matter of the address. */
START_TEST(no_password_for_any_address)
{
    asked = 1;
    set.path = "";
    set.backoff_ms = set.backoff_max_ms = 1000000000;
    set.login.fn = hand_out;
    set.login.user = &asked;
    ck_assert_int_eq(open_redis(), 0);
    redis.target.count = 3;
    be_found(NULL);
    ck_assert_str_eq(story, "resolving dialing backoff ");
    ck_assert_int_eq(asked, 2);
    expect_fault(EVBUS_ENOENT, "password function has none now");
}
END_TEST

/* Each allocation fails once: no connection is left half open. */
START_TEST(no_memory_to_dial)
{
    int failures = 0;
    set.max_retries = 0;
    ck_assert_int_eq(open_redis(), 0);
    for (bool failed = true; failed; failures += failed) {
        ck_assert_int_lt(failures, 100);
        story[0] = '\0';
        redis.backoff.attempts = 0;
        failing_hiredis_at(failures, false);
        start();
        failed = failing_hiredis_off();
        ck_assert_str_eq(story, failed ? "dialing backoff off " : "dialing ");
        ck_assert_int_eq(redis.publisher.link.reader != NULL, !failed);
        ck_assert_int_eq(redis.subscriber.link.reader != NULL, !failed);
        if (failed) {
            expect_fault(EVBUS_ENOMEM, "");
            run_for(base, 1); /* the server lets go of it, too */
        }
    }
    ck_assert_int_ge(failures, 2); /* one of each connection */
    await(EVB_REDIS_READY);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("redis");
    TCase *tests = tcase_create("redis");
    suite_add_tcase(suite, tests);
    tcase_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, comes_up);
    tcase_add_test(tests, subscriptions_come_first);
    tcase_add_loop_test(tests, handshake_fails, 0, (int)EVB_COUNT(handshakes));
    tcase_add_loop_test(tests, handshake_takes_too_long, 0, 4);
    tcase_add_loop_test(tests, no_right_to_the_inbox, 0, 2);
    tcase_add_loop_test(tests, connect_timeout_limits_only_silence_while_subscribing, 0, 2);
    tcase_add_test(tests, refused_for_now);
    tcase_add_loop_test(tests, answer_out_of_the_blue, 0, 6);
    tcase_add_loop_test(tests, answered_before_a_drop, 0, (int)EVB_COUNT(unread));
    tcase_add_test(tests, no_memory);

    tests = tcase_create("redis pair dial");
    suite_add_tcase(suite, tests);
    tcase_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_loop_test(tests, addresses, 0, 4);
    tcase_add_loop_test(tests, next_address, 0, (int)EVB_COUNT(handshakes));
    tcase_add_test(tests, silent_address);
    tcase_add_test(tests, found_nowhere);
    tcase_add_loop_test(tests, a_name, 0, (int)EVB_COUNT(names));
    tcase_add_test(tests, no_memory_for_a_lookup);
    tcase_add_loop_test(tests, starts_from_rest_alone, 0, EVB_REDIS_STATES);
    tcase_add_loop_test(tests, dials_in_vain, 0, (int)EVB_COUNT(obstacles));
    tcase_add_test(tests, the_password_changes);
    tcase_add_test(tests, the_password_is_mended);
    tcase_add_test(tests, refused_login_is_retried_before_events_expire);
    tcase_add_test(tests, wrong_password_gets_one_extra_attempt);
    tcase_add_test(tests, no_extra_attempt_without_an_event_to_save);
    tcase_add_test(tests, partitions_make_the_extra_attempt_together);
    tcase_add_test(tests, a_cluster_gets_a_refused_password_once);
    tcase_add_test(tests, the_program_has_the_password);
    tcase_add_test(tests, no_password_for_any_address);
    tcase_add_test(tests, no_memory_to_dial);
    return run_suite(suite);
}
