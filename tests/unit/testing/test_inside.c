/* test_inside.c - the Redis inside test programs: what its faults and its clock do to buses. */
#include "base/clock.h"
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/check.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <event2/event.h>
#include <evbus.h>
#include <evbus_libevent.h>
#include <evbus_test.h>
#include <hiredis/hiredis.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

enum { SECOND_MS = 1000, MINUTE_MS = 60 * SECOND_MS };

static evbus_test *redis;
static evbus_config *config;
static evbus *shop, *office;
static atomic_int got;

static void open_buses(void)
{
    shop = evbus_open(config);
    office = evbus_open(config);
    bus_subscribe(office, "order.>", NULL, handle_count, &got);
    ck_assert_int_eq(evbus_test_advance(redis, 0), 0);
    ck_assert_int_eq(evbus_mode(shop), EVBUS_MODE_HYBRID);
    ck_assert_int_eq(evbus_mode(office), EVBUS_MODE_HYBRID);
}

static void setup(void)
{
    redis = evbus_test_start();
    ck_assert_ptr_nonnull(redis);
    config = patient_config(); /* real time passes, too */
    ck_assert_int_eq(evbus_config_set(config, "outbox.age", "3m"), 0);
    ck_assert_int_eq(evbus_config_set(config, "redis.url", evbus_test_url(redis)), 0);
    open_buses();
}

static void teardown(void)
{
    bus_end(shop);
    bus_end(office);
    evbus_config_free(config);
    evbus_test_stop(redis);
}

static void publish(int times)
{
    for (int i = 0; i < times; i++)
        ck_assert_int_gt(evbus_publish(shop, "order.created", "{}"), 0);
}

static void pass(int64_t ms)
{
    ck_assert_int_eq(evbus_test_advance(redis, ms), 0);
}

START_TEST(durables_can_be_listed_and_deleted)
{
    evbus_sub *sub = bus_subscribe(office, "order.*", "durable=audit", handle_count, &got);
    pass(SECOND_MS);
    ck_assert_int_eq(evbus_durable_delete(shop, "audit", -1), EVBUS_EREMOTE);
    bus_unsubscribe(sub);
    pass(SECOND_MS);
    publish(3);
    pass(0);
    char *list = evbus_durables_json(shop, -1);
    ck_assert_msg(list && strstr(list, "\"lag_events\":3,"), "%s",
                  list ? list : evbus_last_error());
    evbus_string_free(list);
    ck_assert_int_eq(evbus_durable_delete(shop, "audit", -1), 1);
}
END_TEST

static int fail_for_an_hour(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)user;
    evbus_event_fail(event, 60 * MINUTE_MS, "declined");
    return EVBUS_LATER;
}

/* Returns the reference of the first job, whose JSON must contain `text`. */
static const char *expect_job(const char *query, const char *text)
{
    static char ref[200];
    pass(SECOND_MS);
    char *page = evbus_jobs_json(shop, query, -1);
    ck_assert_msg(page && strstr(page, text), "%s", page ? page : evbus_last_error());
    ck_assert_int_eq(sscanf(strstr(page, "\"ref\":"), "\"ref\":\"%199[^\"]", ref), 1);
    evbus_string_free(page);
    return ref;
}

START_TEST(jobs_can_be_listed_run_and_removed)
{
    bus_subscribe(office, "order.*", "group=g key=type", fail_for_an_hour, NULL);
    pass(SECOND_MS);
    evbus_event *event = evbus_event_new("order.created");
    evbus_event_set_id(event, "one");
    evbus_event_set_delay(event, 60 * MINUTE_MS);
    ck_assert_int_gt(evbus_publish_event(shop, event, 0), 0);
    evbus_event_unref(event);
    ck_assert_int_eq(evbus_job_run(shop, expect_job("id=one", "\"scheduled\""), -1), 1);
    ck_assert_int_eq(evbus_job_run(shop, expect_job("state=retrying", "\"declined\""), -1), 1);
    publish(1);
    ck_assert_int_eq(evbus_job_remove(shop, expect_job("state=waiting", "\"blocked\":true"), -1),
                     1);
    ck_assert_int_eq(evbus_job_remove(shop, expect_job(NULL, "\"attempts\":2"), -1), 1);
}
END_TEST

START_TEST(services_are_listed)
{
    char *list = evbus_services_json(shop, suite_patience(10 * SECOND_MS));
    must(list);
    ck_assert_msg(strstr(list, "\"complete\":true") && strstr(list, "\"order.>\""), "%s", list);
    evbus_string_free(list);
}
END_TEST

START_TEST(an_outage)
{
    publish(3);
    pass(0);
    ck_assert_int_eq(atomic_load(&got), 3);
    evbus_test_set(redis, EVBUS_TEST_AWAY);
    publish(4);
    pass(30 * SECOND_MS);
    ck_assert_int_eq(evbus_mode(shop), EVBUS_MODE_DEGRADED);
    ck_assert_int_eq(atomic_load(&got), 3);
    evbus_test_set(redis, EVBUS_TEST_SERVES);
    pass(10 * SECOND_MS);
    ck_assert_int_eq(evbus_mode(shop), EVBUS_MODE_HYBRID);
    ck_assert_int_eq(atomic_load(&got), 7);
}
END_TEST

/* outbox.age is three minutes. */
START_TEST(an_outage_that_is_too_long)
{
    evbus_test_set(redis, EVBUS_TEST_AWAY);
    pass(0); /* events written before the bus notices may have arrived, and do not expire */
    ck_assert_int_eq(evbus_mode(shop), EVBUS_MODE_DEGRADED);
    publish(2);
    pass(2 * MINUTE_MS);
    publish(1);
    pass(70 * SECOND_MS);
    ck_assert_int_eq(evbus_stat(shop, "expired"), 2);
    evbus_test_set(redis, EVBUS_TEST_SERVES);
    pass(10 * SECOND_MS);
    ck_assert_int_eq(atomic_load(&got), 1);
}
END_TEST

START_TEST(a_network_that_is_cut)
{
    evbus_test_set(redis, EVBUS_TEST_SILENT);
    pass(SECOND_MS);
    ck_assert_int_eq(evbus_mode(shop), EVBUS_MODE_HYBRID); /* it cannot know yet */
    publish(1);
    pass(70 * SECOND_MS); /* more than twice redis.ping.timeout */
    ck_assert_int_eq(evbus_mode(shop), EVBUS_MODE_DEGRADED);
    evbus_test_set(redis, EVBUS_TEST_SERVES);
    pass(40 * SECOND_MS);
    ck_assert_int_eq(evbus_mode(shop), EVBUS_MODE_HYBRID);
    ck_assert_int_eq(atomic_load(&got), 1);
}
END_TEST

/* The bus sends them again, and nobody gets them twice. */
START_TEST(answers_that_are_lost)
{
    for (int i = 1; i <= 3; i++) {
        evbus_test_lose_answers(redis, 1);
        publish(1);
        pass(10 * SECOND_MS);
        ck_assert_int_eq(evbus_stat(shop, "disconnects"), i);
        ck_assert_int_eq(atomic_load(&got), i);
    }
    ck_assert_int_eq(evbus_stat(shop, "acked"), 3);
}
END_TEST

START_TEST(a_slow_network)
{
    bus_end(shop);
    bus_end(office);
    ck_assert_int_eq(evbus_config_set(config, "redis.ping.interval", "10m"), 0);
    ck_assert_int_eq(evbus_config_set(config, "redis.ping.timeout", "10m"), 0);
    open_buses();
    publish(1); /* loading the script can take a round trip */
    pass(0);
    evbus_test_delay(redis, 40 * SECOND_MS);
    publish(1);
    pass(0);
    pass(200);
    ck_assert_int_eq(atomic_load(&got), 1);
    ck_assert_int_eq(evbus_stat(shop, "acked"), 1);
    pass(39900);
    ck_assert_int_eq(atomic_load(&got), 2);
    ck_assert_int_eq(evbus_stat(shop, "acked"), 2);
    evbus_test_delay(redis, 0);
}
END_TEST

START_TEST(an_hour)
{
    int64_t almost_ms = evb_clock_mono_ms() + INT64_C(58) * MINUTE_MS;
    evbus_event *event = evbus_event_new("order.late");
    ck_assert_int_eq(evbus_event_set_delay(event, 60 * MINUTE_MS), 0);
    ck_assert_int_gt(evbus_publish_event(shop, event, 0), 0);
    evbus_event_unref(event);
    while (evb_clock_mono_ms() < almost_ms) /* this clock includes the real time that passes */
        pass(MINUTE_MS);
    ck_assert_int_eq(atomic_load(&got), 0);
    pass(3 * MINUTE_MS);
    ck_assert_int_eq(atomic_load(&got), 1);
    ck_assert_int_eq(evbus_stat(shop, "disconnects"), 0);
}
END_TEST

/* ---- handlers ---- */

static int slow(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event;
    usleep(20000);
    return evbus_publish(user, "order.shipped", "{}") < 0;
}

START_TEST(workers_are_waited_for)
{
    bus_subscribe(office, "order.created", "deliver=workers", slow, shop);
    pass(0);
    publish(1);
    pass(0);
    ck_assert_int_eq(atomic_load(&got), 2);
}
END_TEST

static atomic_int refused;

static int impatient(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    int rc = evbus_test_advance(redis, 1);
    ck_assert_ptr_null(strstr(evbus_last_error(), "evbus_clock_advance")); /* it was not called */
    atomic_store(&refused, rc);
    return 0;
}

START_TEST(not_in_handlers)
{
    bus_subscribe(office, "order.created", NULL, impatient, NULL);
    pass(0);
    publish(1);
    pass(0);
    ck_assert_int_eq(atomic_load(&refused), EVBUS_EDEADLK);
}
END_TEST

/* Nobody but the program turns that loop. */
START_TEST(on_the_programs_own_loop)
{
    struct event_base *base = event_base_new();
    evbus *own = evbus_open_on(base, config);
    atomic_int mine = 0;
    bus_subscribe(own, "order.>", NULL, handle_count, &mine);
    for (struct wait w = wait_for(10000); evbus_mode(own) != EVBUS_MODE_HYBRID && wait_more(&w);) {
        event_base_loop(base, EVLOOP_NONBLOCK);
        pass(0);
    }
    publish(1);
    pass(MINUTE_MS);
    for (struct wait w = wait_for(10000); !atomic_load(&mine) && wait_more(&w);) {
        event_base_loop(base, EVLOOP_NONBLOCK);
        pass(0);
    }
    ck_assert_int_eq(atomic_load(&mine), 1);
    bus_end(own);
    event_base_free(base);
}
END_TEST

static void *come_and_go(void *user)
{
    (void)user;
    for (int i = 0; i < 30; i++)
        evbus_free(evbus_open(config));
    return NULL;
}

START_TEST(while_buses_come_and_go)
{
    pthread_t thread;
    ck_assert_int_eq(pthread_create(&thread, NULL, come_and_go, NULL), 0);
    for (int i = 0; i < 20; i++)
        pass(SECOND_MS);
    pthread_join(thread, NULL);
    publish(1);
    pass(0);
    ck_assert_int_eq(atomic_load(&got), 1);
}
END_TEST

/* ---- others than buses ---- */

START_TEST(other_clients)
{
    redisContext *client = redisConnectUnix(evbus_test_url(redis) + strlen("unix://"));
    ck_assert_int_eq(client->err, 0);
    redisReply *reply = redisCommand(client, "SET mine %b", "a\0b", (size_t)3);
    ck_assert_str_eq(reply->str, "OK");
    freeReplyObject(reply);
    reply = redisCommand(client, "GET mine");
    ck_assert_uint_eq(reply->len, 3);
    freeReplyObject(reply);
    enum { LARGE = 5000000 }; /* comes in many pieces */
    char *large = calloc(1, LARGE);
    reply = redisCommand(client, "SET large %b", large, (size_t)LARGE);
    ck_assert_str_eq(reply->str, "OK");
    freeReplyObject(reply);
    free(large);
    reply = redisCommand(client, "MGET large");
    ck_assert_int_eq(reply->type, REDIS_REPLY_ERROR);
    freeReplyObject(reply);
    reply = redisCommand(client, "GET large");
    ck_assert_uint_eq(reply->len, LARGE);
    freeReplyObject(reply);
    for (const char *p = "*1\r\n$4\r\nPING\r\n"; *p; p++)
        ck_assert_int_eq(write(client->fd, p, 1), 1);
    ck_assert_int_eq(redisGetReply(client, (void **)&reply), REDIS_OK);
    ck_assert_str_eq(reply->str, "PONG");
    freeReplyObject(reply);
    reply = redisCommand(client, "LPUSH list one");
    ck_assert_int_eq(reply->type, REDIS_REPLY_ERROR);
    ck_assert_str_eq(reply->str, "ERR unknown command 'LPUSH': the in-process store has only those "
                                 "that libevbus uses");
    freeReplyObject(reply);
    signal(SIGPIPE, SIG_IGN);
    ck_assert_int_eq(write(client->fd, "$5\r\nwords\r\n", 11), 11); /* no list: it hangs up */
    ck_assert_ptr_null(redisCommand(client, "PING"));
    redisFree(client);
}
END_TEST

/* The first query stores the digests, and the second uses them. */
START_TEST(long_types_are_summarized_with_digests)
{
    for (int i = 0; i < 800; i++) {
        char type[80];
        snprintf(type, sizeof type, "user.%064d", i);
        bus_publish(shop, i == 400 ? "rare" : type, "0");
    }
    pass(0);
    for (int i = 0; i < 2; i++) {
        evbus_list *found = evbus_history(office, "type=rare", 30 * SECOND_MS);
        ck_assert_int_eq(evbus_list_count(found), 1);
        evbus_list_free(found);
    }

    redisContext *client = redisConnectUnix(evbus_test_url(redis) + strlen("unix://"));
    redisReply *summary = redisCommand(client, "HGET evbus:history:{0}:state types:1");
    ck_assert(summary->type == REDIS_REPLY_STRING && strstr(summary->str, "#\n"));
    freeReplyObject(summary);
    redisFree(client);
}
END_TEST

static void send_now(redisContext *client)
{
    int done = 0;
    while (!done)
        ck_assert_int_eq(redisBufferWrite(client, &done), REDIS_OK);
}

/* Who waits longest comes first, and has what one command brought, not the next one's too. */
START_TEST(readers_take_turns)
{
    redisContext *reader[2], *writer = redisConnectUnix(evbus_test_url(redis) + strlen("unix://"));
    redisReply *reply = redisCommand(writer, "XGROUP CREATE jobs all $ MKSTREAM");
    ck_assert_str_eq(reply->str, "OK");
    freeReplyObject(reply);
    for (int i = 0; i < 2; i++) {
        reader[i] = redisConnectUnix(evbus_test_url(redis) + strlen("unix://"));
        redisAppendCommand(reader[i], "XREADGROUP GROUP all %d COUNT 9 BLOCK 0 STREAMS jobs >", i);
        send_now(reader[i]);
        pass(0);
    }
    for (int i = 0; i < 2; i++)
        redisAppendCommand(writer, "XADD jobs %d-1 n 1", i + 1);
    send_now(writer); /* at once */
    for (int i = 0; i < 2; i++) {
        ck_assert_int_eq(redisGetReply(reader[i], (void **)&reply), REDIS_OK);
        const redisReply *entries = reply->element[0]->element[1];
        ck_assert_uint_eq(entries->elements, 1);
        ck_assert_str_eq(entries->element[0]->element[0]->str, i == 0 ? "1-1" : "2-1");
        freeReplyObject(reply);
        redisFree(reader[i]);
    }
    redisFree(writer);
}
END_TEST

START_TEST(leaves_nothing)
{
    struct stat about;
    char path[200];
    evbus_test *other = evbus_test_start();
    snprintf(path, sizeof path, "%s", evbus_test_url(other) + strlen("unix://"));
    ck_assert_int_eq(stat(path, &about), 0);
    evbus_test_set(other, EVBUS_TEST_AWAY);
    evbus_test_stop(other);
    *strrchr(path, '/') = '\0';
    ck_assert_int_ne(stat(path, &about), 0);
}
END_TEST

static bool has_named_the_fixture(void)
{
    bool has_failed = evbus_last_code() == EVBUS_EFORK && strstr(evbus_last_error(), "checked fix");
    evbus_set_error(EVBUS_EINVAL, "an earlier error");
    return has_failed;
}

static int use_inherited_server(void)
{
    int failures = evbus_test_advance(redis, 1) == EVBUS_EFORK && has_named_the_fixture();
    evbus_test_set(redis, EVBUS_TEST_AWAY);
    failures += has_named_the_fixture();
    evbus_test_delay(redis, 1);
    failures += has_named_the_fixture();
    evbus_test_lose_answers(redis, 1);
    failures += has_named_the_fixture();

    redisContext *client = redisConnectUnix(evbus_test_url(redis) + strlen("unix://"));
    bool is_served = redisCommand(client, "PING") != NULL;
    evbus_test_stop(redis);
    return failures == 4 && is_served ? 0 : 1;
}

START_TEST(forked_child_is_refused_and_leaves_the_server_running)
{
    int status;
    pid_t child = fork();
    if (child == 0)
        _exit(use_inherited_server());
    ck_assert_int_eq(waitpid(child, &status, 0), child);
    ck_assert_int_eq(status, 0);

    evbus *bus = evbus_open_url(evbus_test_url(redis), NULL);
    expect_connected(bus, SOON);
    bus_end(bus);
}
END_TEST

/* As after a start that failed. */
START_TEST(none)
{
    evbus_test_set(NULL, EVBUS_TEST_AWAY);
    evbus_test_delay(NULL, 1);
    evbus_test_lose_answers(NULL, 1);
    ck_assert_ptr_null(evbus_test_url(NULL));
    ck_assert_int_eq(evbus_test_advance(NULL, 1), EVBUS_EINVAL);
    evbus_test_stop(NULL);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("a Redis inside the test");
    TCase *tests = tcase_create("inside");
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, services_are_listed);
    tcase_add_test(tests, an_outage);
    tcase_add_test(tests, an_outage_that_is_too_long);
    tcase_add_test(tests, a_network_that_is_cut);
    tcase_add_test(tests, answers_that_are_lost);
    tcase_add_test(tests, a_slow_network);
    tcase_add_test(tests, an_hour);
    tcase_add_test(tests, durables_can_be_listed_and_deleted);
    tcase_add_test(tests, jobs_can_be_listed_run_and_removed);
    tcase_add_test(tests, workers_are_waited_for);
    tcase_add_test(tests, not_in_handlers);
    tcase_add_test(tests, on_the_programs_own_loop);
    tcase_add_test(tests, while_buses_come_and_go);
    tcase_add_test(tests, other_clients);
    tcase_add_test(tests, long_types_are_summarized_with_digests);
    tcase_add_test(tests, readers_take_turns);
    tcase_add_test(tests, leaves_nothing);
    tcase_add_test(tests, forked_child_is_refused_and_leaves_the_server_running);
    tcase_add_test(tests, none);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
