/* it_advice_mistakes.c - a new user's mistakes get one message that names the remedy, and correct
 * programs get none. */
#include "fixtures/advice.h"
#include <ctype.h>

/* ---- settings and data ---- */

static const char *const guesses[][2] = {{"host", "redis.host"},
                                         {"port", "redis.port"},
                                         {"url", "redis.url"},
                                         {"password", "redis.password"},
                                         {"redis.pass", "redis.password"},
                                         {"redis.user", "redis.username"},
                                         {"redis.ssl", "tls.enabled"},
                                         {"tls", "tls.enabled"},
                                         {"redis.pasword", "redis.password"},
                                         {"cluster.sharding.x", "cluster.sharding"},
                                         {"require.redis", "health.require.redis"}};

static const char *variable_of(const char *key)
{
    char *variable = (char *)text_of("EVBUS_%s", key);
    for (char *p = variable; *p; p++)
        *p = *p == '.' ? '_' : (char)toupper(*p);
    return variable;
}

START_TEST(key_and_variable_get_the_same_suggestion)
{
    const char *given = guesses[_i][0], *meant = guesses[_i][1];
    evbus_config *config = evbus_config_new();
    ck_assert_int_eq(evbus_config_set(config, given, PASSWORD), EVBUS_EINVAL);
    expect_text(evbus_last_error(), text_of("the nearest is \"%s\"", meant));

    setenv(variable_of(given), PASSWORD, 1);
    must(evbus_config_load_env(config, NULL) == 0);
    char *dump = evbus_config_dump(config);
    expect_text(dump, text_of("%s (%s?)", variable_of(given), variable_of(meant)));
    unsetenv(variable_of(given));
    evbus_string_free(dump);
    evbus_config_free(config);
}
END_TEST

START_TEST(percent_in_a_password_names_its_encoding)
{
    evbus_config *config = evbus_config_new();
    ck_assert_int_eq(evbus_config_set(config, "redis.url", "redis://:" PASSWORD "%@127.0.0.1"),
                     EVBUS_EINVAL);
    expect_text(evbus_last_error(), "as %25");
    must(evbus_config_set(config, "redis.url", "redis://:" PASSWORD "%25@127.0.0.1") == 0);
    evbus_config_free(config);
}
END_TEST

/* ---- with a bus ---- */

static struct server *server;
static evbus *bus;
static atomic_int handled;

static void open_bus(void)
{
    server = server_start(NULL);
    bus = server_bus(server, "group.retry.delay", "1ms", NULL);
    log_clear();
    log_watch(bus);
    expect_connected(bus, SOON);
    snprintf(target, sizeof target, "%s", server->url);
}

static void free_bus(void)
{
    bus_end(bus);
    server_free(server);
}

START_TEST(plain_text_names_quotes_and_binary_data)
{
    ck_assert_int_eq(evbus_publish(bus, "note", "hello"), EVBUS_EINVAL);
    expect_text(evbus_last_error(), "double quotes or send it as binary data");
    bus_publish(bus, "note", "\"hello\"");
}
END_TEST

START_TEST(flush_names_a_blocked_loop)
{
    atomic_int is_held = 0;
    bus_hold_loop(bus, &is_held);
    bus_publish(bus, "order.paid", "1");
    ck_assert_int_eq(evbus_flush(bus, 1100), EVBUS_ETIMEDOUT);
    expect_text(evbus_last_error(), "blocks the event loop: use deliver=workers");
    expect_no_text(evbus_last_error(), "Redis");
    ck_assert_int_eq(evbus_claim(bus, "key", 1000, 100), EVBUS_ETIMEDOUT);
    expect_text(evbus_last_error(), "blocks the event loop");

    atomic_store(&is_held, 0);
    must(evbus_flush(bus, SOON) == 0);
}
END_TEST

/* A pause of the whole process can look like a blocked loop, so one timeout without it suffices. */
START_TEST(flush_names_a_hung_redis)
{
    server_stop(server);
    bus_publish(bus, "order.paid", "1");
    EXPECT_SOON(evbus_flush(bus, 200) == EVBUS_ETIMEDOUT &&
                strstr(evbus_last_error(), "waits for Redis"));
    server_continue(server);
}
END_TEST

static const struct {
    const char *options;
    int warnings;
} names[] = {{"durable=yes", 1}, {"durable=True", 1},      {"leader=true", 1},
             {"leader=yes", 1},  {"durable=yesterday", 0}, {"leader=billing", 0}};

START_TEST(boolean_name_warns_and_works)
{
    handled = 0;
    must_subscribe(bus, "order.paid", names[_i].options, handle_count, &handled);
    ck_assert_int_eq(log_warnings(names[_i].options, "choose a name"), names[_i].warnings);
    EXPECT_SOON(bus_publish(bus, "order.paid", "1") && handled > 0);
}
END_TEST

static const struct {
    const char *held, *own;
    int warnings;
} patterns[] = {{"order.paid", "user.created", 1}, {"order.*", "user.>", 1},
                {"glob:order*", "user.*", 1},      {"order.paid", "order.paid", 0},
                {"order.paid", "order.*", 0},      {"glob:*.paid", "order.*", 0}};

START_TEST(shared_durable_name_warns_of_disjoint_patterns)
{
    evbus *holder = server_bus(server, "lease.ttl", "60s", NULL);
    must_subscribe(holder, patterns[_i].held, "durable=app", handle_count, &handled);
    EXPECT_SOON(server_command(server, "HEXISTS evbus:durable:{0}:app pattern") == 1);

    evbus_sub *sub = bus_subscribe(bus, patterns[_i].own, "durable=app", handle_count, &handled);
    ck_assert_int_eq(evbus_sub_wait(sub, SOON), EVBUS_EDENIED);
    ck_assert_int_eq(log_warnings(patterns[_i].held, "its own name"), patterns[_i].warnings);

    must_close(holder);
    EXPECT_SOON(evbus_sub_wait(sub, 0) == 0);
    ck_assert_int_eq(log_warnings("its own name"), patterns[_i].warnings);
}
END_TEST

static const char *const acks[] = {"call", "explicit", "next"};
static evbus_sub *member;

static evbus_queue *join_group(const char *ack)
{
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    member = evbus_queue_subscribe(queue, "order.paid", text_of("group=g ack=%s", ack), 0);
    must(evbus_sub_wait(member, SOON) == 0);
    bus_publish(bus, "order.paid", "1");
    return queue;
}

static void leave_group(evbus_queue *queue)
{
    evbus_unsubscribe(member);
    evbus_queue_free(queue);
    must(evbus_close(bus, SOON) == 0);
}

START_TEST(unacknowledged_job_warns_once)
{
    evbus_queue *queue = join_group(acks[_i]);
    evbus_event_unref(must_take(queue));
    for (int attempt = 2; attempt <= 3; attempt++) {
        evbus_event *job = must_take(queue);
        ck_assert_int_eq(evbus_event_attempt(job), attempt);
        ck_assert_int_eq(log_warnings("group g was released", "evbus_event_ack()"), 1);
        evbus_event_unref(job);
    }
    leave_group(queue);
}
END_TEST

START_TEST(settled_jobs_do_not_warn)
{
    evbus_queue *queue = join_group(acks[_i]);
    evbus_event *job = must_take(queue);
    must(evbus_event_nack(job, 0) == 0);
    evbus_event_unref(job);
    must_ack(must_take(queue));
    leave_group(queue);
    ck_assert_int_eq(log_warnings("was released"), 0);
}
END_TEST

/* The next pull would acknowledge the job. Without one, it fails and runs again. */
START_TEST(last_job_with_ack_next_warns)
{
    evbus_queue *queue = join_group("next");
    evbus_event *job = must_take(queue);
    evbus_event_unref(job);
    if (_i == 0)
        ck_assert_int_eq(evbus_queue_next(queue, 0, &job, NULL), 0);
    leave_group(queue);
    ck_assert_int_eq(log_warnings("was released"), _i);
}
END_TEST

START_TEST(tool_explains_a_single_star)
{
    bus_publish(bus, "ping", "1");
    must(evbus_flush(bus, SOON) == 0);
    expect_text(TOOL(0, "sub", "--since", "all", "-C", "1", "*"), "use '>' for all types");
    expect_text(output, "ping");
    expect_no_text(TOOL(0, "sub", "--since", "all", "-C", "1", ">", "a.*"), "all types");
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("advice_mistakes");
    suite_add_loop(suite, NULL, key_and_variable_get_the_same_suggestion, 120, EVB_COUNT(guesses));
    suite_add(suite, NULL, percent_in_a_password_names_its_encoding, 120);
    suite_use_fixture(open_bus, free_bus);
    suite_add(suite, NULL, plain_text_names_quotes_and_binary_data, 120);
    suite_add(suite, NULL, flush_names_a_blocked_loop, 120);
    suite_add(suite, NULL, flush_names_a_hung_redis, 120);
    suite_add_loop(suite, NULL, boolean_name_warns_and_works, 120, EVB_COUNT(names));
    suite_add_loop(suite, NULL, shared_durable_name_warns_of_disjoint_patterns, 120,
                   EVB_COUNT(patterns));
    suite_add_loop(suite, NULL, unacknowledged_job_warns_once, 120, 2);
    suite_add_loop(suite, NULL, settled_jobs_do_not_warn, 120, EVB_COUNT(acks));
    suite_add_loop(suite, NULL, last_job_with_ack_next_warns, 120, 2);
    suite_add(suite, NULL, tool_explains_a_single_star, 120);
    return suite_run(suite, argc, argv);
}
