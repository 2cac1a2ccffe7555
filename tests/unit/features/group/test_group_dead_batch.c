/* test_group_dead_batch.c - dead letters that share a call of bury.lua, on a real redis-server. */
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <hiredis/hiredis.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define ORDER   "evbus:dead:{0}:order"
#define TOTALS  "evbus:dead:{0}:state"
#define STREAM  "evbus:group:{0}:g:evbus:events:job.*"
#define OPTIONS "group=g retries=0 ack=call"

enum { JOBS = 40 };

static struct server *server;
static evbus *bus;
static evbus_queue *queue;
static evbus_sub *subs[2];
static evbus_event *jobs[JOBS];
static atomic_int barriers;

static void setup(void)
{
    server = server_start("appendonly yes\nappendfsync always");
    atomic_store(&barriers, 0);
    subs[1] = NULL;
}

static void teardown(void)
{
    evbus_unsubscribe(subs[0]);
    if (subs[1])
        evbus_unsubscribe(subs[1]);
    evbus_queue_free(queue);
    bus_end(bus);
    server_free(server);
}

static evbus_sub *join(const char *pattern, const char *options)
{
    evbus_sub *sub = evbus_queue_subscribe(queue, pattern, options, 0);
    must(sub && evbus_sub_wait(sub, suite_patience(SOON)) == 0);
    return sub;
}

/* Takes jobs of the types job.a and job.b, from one group or two. */
static void take_jobs(int groups, const char *ttl)
{
    bus = server_bus(server, "group.dead.ttl", ttl, NULL);
    log_watch(bus);
    expect_connected(bus, SOON);
    bus_subscribe(bus, "barrier", "deliver=loop", handle_count, &barriers);
    queue = evbus_queue_open(bus, NULL);
    subs[0] = groups == 1 ? join("job.*", OPTIONS " key=none") : join("job.a", OPTIONS);
    subs[1] = groups == 1 ? NULL : join("job.b", OPTIONS);
    for (int i = 0; i < JOBS; i++) {
        bus_publish(bus, i % 2 ? "job.b" : "job.a", "{}");
        ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0); /* it is no follow-up */
        ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &jobs[i], NULL), 1);
    }
}

static void wait_for_the_loop(void)
{
    int count = atomic_load(&barriers);
    bus_publish(bus, "barrier", "{}");
    expect_count(&barriers, count + 1, SOON);
}

/* Redis stays stopped, so the first letter gets no reply and the others gather. */
static void stop_and_fail_jobs(void)
{
    server_stop(server);
    for (int i = 0; i < JOBS; i++) {
        ck_assert_int_eq(evbus_event_nack(jobs[i], 0), 0);
        evbus_event_unref(jobs[i]);
        wait_for_the_loop();
    }
}

static void fail_jobs(void)
{
    stop_and_fail_jobs();
    server_continue(server);
}

static long long number_after(const char *name, const char *command)
{
    char *text = server_text(server, command);
    const char *found = strstr(text, name);
    ck_assert_msg(found, "%s: no %s", command, name);
    long long number = atoll(found + strlen(name));
    free(text);
    return number;
}

START_TEST(letters_gather_behind_a_call)
{
    take_jobs(_i, "1h");
    server_command(server, "CONFIG RESETSTAT");
    fail_jobs();
    expect_stat(bus, "group_dead", JOBS, SOON);
    ck_assert_int_eq(server_command(server, "XLEN " ORDER), JOBS);
    ck_assert_int_le(number_after("cmdstat_xdel:calls=", "INFO commandstats"), 2 * _i);
}
END_TEST

static const char *const denials[] = {
    "ACL SETUSER default resetchannels &evbus:inbox:* &evbus:events:barrier &evbus:events:job.a "
    "&evbus:events:job.b &evbus:events:job.a.dead",
    "ACL SETUSER default resetkeys ~evbus:[^g]* ~evbus:group:{0} ~evbus:group:{0}[^:]* "
    "~evbus:group:{0}:g:*"};

/* Redis refuses the channel of job.b's letters, or the stream of the group that receives them. */
START_TEST(a_refused_letter_stops_no_other)
{
    atomic_int received = 0;
    evbus *other = server_bus(server, NULL);
    evbus_sub *sub = bus_subscribe(other, "job.b.dead", "group=audit", handle_count, &received);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), 0);
    ck_assert_int_eq(evbus_close(other, suite_patience(SOON)), 0);
    bus_end(other);
    ck_assert_int_eq(server_command(server, denials[_i]), 0);

    take_jobs(1, "1h");
    fail_jobs();
    expect_stat(bus, "group_dead", JOBS / 2, SOON);
    ck_assert_int_eq(server_command(server, "XLEN " ORDER), JOBS / 2);
    ck_assert_int_eq(server_command(server, "XLEN " STREAM), JOBS / 2);
}
END_TEST

START_TEST(no_letter_is_stored_if_its_job_cannot_be_settled)
{
    take_jobs(1, "1h");
    ck_assert_int_eq(server_command(server, "ACL SETUSER default -xack"), 0);
    fail_jobs();
    EXPECT_SOON(log_count("Redis refused the dead letter") > 0);
    ck_assert_int_eq(server_command(server, "XLEN " ORDER), 0);
    ck_assert_int_eq(server_command(server, "XLEN " STREAM), JOBS);
}
END_TEST

/* The call fails after it has stored the letters. */
START_TEST(refused_upkeep_stores_no_letter_twice)
{
    take_jobs(1, "1h");
    ck_assert_int_eq(server_command(server, "ACL SETUSER default -hsetnx"), 0);
    fail_jobs();
    EXPECT_SOON(server_command(server, "XLEN " STREAM) == 0);
    ck_assert_int_eq(server_command(server, "XLEN " ORDER), JOBS);
}
END_TEST

/* The store pretends to be at least ten letters short of a quarter of maxmemory. */
START_TEST(lasting_letters_stop_within_a_batch)
{
    enum { LETTER_BYTES = 2000 }; /* at most */
    take_jobs(1, "0");
    server_command(server, "SETRANGE cache 16000000 x");
    long long maxmemory = number_after("used_memory:", "INFO memory") / 10 * 11;
    server_command(server, "CONFIG SET maxmemory-policy volatile-lru");
    server_command(server, "CONFIG SET maxmemory %lld", maxmemory);
    server_command(server, "HSET " TOTALS " bytes %lld", maxmemory / 4 - 10 * LETTER_BYTES);
    fail_jobs();
    expect_stat(bus, "group_dead", JOBS, SOON);
    ck_assert_int_le(number_after("", "HGET " TOTALS " bytes"), maxmemory / 4 + LETTER_BYTES);
    ck_assert_int_ge(server_command(server, "XLEN " ORDER), 10);
    ck_assert_int_lt(server_command(server, "XLEN " ORDER), JOBS);
}
END_TEST

/* One call is in flight, and the other letters wait for it. */
START_TEST(a_kill_before_the_reply_loses_no_letter)
{
    take_jobs(1, "1h");
    stop_and_fail_jobs();
    server_kill(server);
    server_run(server);
    EXPECT_SOON(server_command(server, "XLEN " STREAM) == 0);
    ck_assert_int_eq(server_command(server, "XLEN " ORDER), JOBS);
}
END_TEST

static redisReader *read_append_only_file(void)
{
    char path[200], bytes[4096];
    redisReader *reader = redisReaderCreate();
    snprintf(path, sizeof path, "%s/%s", server->folder,
             server_is_redis_6() ? "appendonly.aof" : "appendonlydir/appendonly.aof.1.incr.aof");
    FILE *file = fopen(path, "re");
    must(reader && file);
    for (size_t length; (length = fread(bytes, 1, sizeof bytes, file)) > 0;)
        ck_assert_int_eq(redisReaderFeed(reader, bytes, length), REDIS_OK);
    fclose(file);
    return reader;
}

static bool is_command(const redisReply *command, const char *name, const char *key)
{
    return command->elements > 2 && !strcasecmp(command->element[0]->str, name) &&
           !strcmp(command->element[1]->str, key);
}

/* Redis may replay any beginning of the call during which it was killed. */
START_TEST(a_kill_after_any_write_loses_no_letter)
{
    size_t listed = 0, stored = 0, acknowledged = 0, deleted = 0, largest = 0;
    take_jobs(1, "1h");
    fail_jobs();
    expect_stat(bus, "group_dead", JOBS, SOON);

    redisReader *reader = read_append_only_file();
    for (void *next; redisReaderGetReply(reader, &next) == REDIS_OK && next;) {
        const redisReply *command = next;
        listed += is_command(command, "XADD", ORDER);
        stored += is_command(command, "HSET", "evbus:dead:{0}:letters");
        acknowledged += is_command(command, "XACK", STREAM) ? command->elements - 3 : 0;
        if (is_command(command, "XDEL", STREAM)) {
            deleted += command->elements - 2;
            largest = command->elements - 2 > largest ? command->elements - 2 : largest;
        }
        ck_assert_uint_le(deleted, acknowledged);
        ck_assert_uint_le(acknowledged, stored);
        ck_assert_uint_le(stored, listed);
        freeReplyObject(next);
    }
    redisReaderFree(reader);
    ck_assert_uint_eq(deleted, JOBS);
    ck_assert_uint_ge(largest, JOBS / 2);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("group_dead_batch");
    TCase *tests = tcase_create("batch");
    tcase_add_checked_fixture(tests, setup, teardown);
    suite_set_timeout(tests, 60);
    tcase_add_loop_test(tests, letters_gather_behind_a_call, 1, 3);
    tcase_add_loop_test(tests, a_refused_letter_stops_no_other, 0, 2);
    tcase_add_test(tests, no_letter_is_stored_if_its_job_cannot_be_settled);
    tcase_add_test(tests, refused_upkeep_stores_no_letter_twice);
    tcase_add_test(tests, lasting_letters_stop_within_a_batch);
    tcase_add_test(tests, a_kill_before_the_reply_loses_no_letter);
    tcase_add_test(tests, a_kill_after_any_write_loses_no_letter);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
