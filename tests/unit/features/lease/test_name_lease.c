/* test_redis_lease.c - the lease's script, on a real server; and the answers that are none. */
#include "base/list.h"
#include "fixtures/script.h"
#include "features/lease/name_lease.h"
#include <inttypes.h>
#include <stdlib.h>

enum { DAY_MS = 86400000 };

/* "a" asks for 60 s, with one place. */
#define LEASE(owner, mode, above, place)                                                           \
    run(EVB_SCRIPT_LEADER, "3", "lease", "waiting", "witnesses", owner, mode, "60000", "86400000", \
        above, "inbox:" owner, "gone", "t.*", place, "", NULL)

static int64_t server_ms(void)
{
    return server_command(server, "EVAL %s 0",
                          "local t = redis.call('TIME') "
                          "return t[1] * 1000 + math.floor(t[2] / 1000)");
}

/* The least that is left now of a lifetime that began after since_ms. Redis expires keys by a cached
 * clock, hence the extra second. */
static int64_t least_left(int64_t length_ms, int64_t since_ms)
{
    return length_ms - (server_ms() - since_ms) - 1000;
}

/* "{2 1763712345678 0 5-5 e}": which, and the number behind it. */
static int outcome(const char *reply, int64_t *fence)
{
    int which = -1;
    *fence = 0;
    ck_assert_msg(sscanf(reply, "{%d %" SCNd64, &which, fence) == 2, "%s", reply);
    return which;
}

static void expire_lease(void)
{
    server_command(server, "HSET lease until 1");
}

/* The first: number is the server's time, nothing was kept. */
START_TEST(first)
{
    int64_t before_ms = server_ms(), fence, again;
    const char *reply = LEASE("a", "take", "0", "");
    ck_assert_int_eq(outcome(reply, &fence), EVB_LEASE_GAINED);
    ck_assert_int_ge(fence, before_ms);
    ck_assert_int_le(fence, server_ms());
    ck_assert_str_eq(strrchr(reply, ' '), " }");
    ck_assert_int_eq(outcome(LEASE("a", "stay", "0", "5-5 e"), &again), EVB_LEASE_GOES_ON);
    ck_assert_int_eq(again, fence);
    ck_assert_str_eq(ask("HGET lease %s", "place:t.*"), "5-5 e");
    reply = LEASE("a", "stay", "0", "");
    ck_assert_msg(strstr(reply, " 5-5 e}") != NULL, "%s", reply);
    ck_assert_int_gt(server_command(server, "PTTL lease"), DAY_MS - 60000);
}
END_TEST

START_TEST(others)
{
    int64_t since_ms = server_ms(), fence, other;
    char owner[20] = "";
    outcome(LEASE("a", "take", "0", ""), &fence);
    LEASE("a", "stay", "0", "5-5 e");
    const char *reply = LEASE("b", "take", "0", "9-9 e");
    int64_t left = 0;
    ck_assert_int_eq(sscanf(reply, "{0 %19s %" SCNd64 " %" SCNd64, owner, &other, &left), 3);
    ck_assert_str_eq(owner, "a");
    ck_assert_int_eq(other, fence);
    ck_assert_int_ge(left, least_left(60000, since_ms));
    ck_assert_int_le(left, 60000);
    ck_assert_str_eq(ask("HGET lease %s", "place:t.*"), "5-5 e");
    ck_assert_str_eq(ask("ZRANGE waiting 0 -1%s", ""), "inbox:b\n");
    expire_lease();
    reply = LEASE("b", "careful", "0", "9-9 e"); /* nobody's, but known: it may */
    ck_assert_int_eq(outcome(reply, &other), EVB_LEASE_GAINED);
    ck_assert_int_gt(other, fence);
    ck_assert_msg(strstr(reply, " 5-5 e}") != NULL, "%s", reply); /* not what it says itself */
    int64_t ago = -1;
    ck_assert_int_eq(sscanf(reply, "{2 %*d %" SCNd64, &ago), 1);
    ck_assert_int_ge(ago, 0);
    ck_assert_int_lt(ago, 60000);
}
END_TEST

/* Whose lease ended without anybody in between goes on; with somebody, it is a new beginning. */
START_TEST(ended)
{
    int64_t fence, again;
    outcome(LEASE("a", "take", "0", ""), &fence);
    expire_lease();
    ck_assert_int_eq(outcome(LEASE("a", "stay", "0", "6-6 e"), &again), EVB_LEASE_GOES_ON);
    ck_assert_int_gt(again, fence); /* a rollback may have erased a term in between */
    expire_lease();
    outcome(LEASE("b", "take", "0", ""), &again);
    expire_lease();
    ck_assert_int_eq(outcome(LEASE("a", "stay", "0", "9-9 e"), &fence), EVB_LEASE_GAINED);
    ck_assert_int_gt(fence, again);
    ck_assert_str_eq(ask("HGET lease %s", "place:t.*"), "6-6 e");
}
END_TEST

START_TEST(leaves)
{
    int64_t fence, next;
    outcome(LEASE("a", "take", "0", ""), &fence);
    LEASE("b", "take", "0", "");
    LEASE("c", "take", "0", "");
    LEASE("b", "leave", "0", "9-9 e");
    ck_assert_str_eq(ask("HGET lease %s", "owner"), "a"); /* only its own */
    ck_assert_int_eq(server_command(server, "ZCARD waiting"), 2);
    ck_assert_int_eq(outcome(LEASE("a", "leave", "0", "7-7 e"), &next), EVB_LEASE_GOES_ON);
    ck_assert_str_eq(ask("HGET lease %s", "place:t.*"), "7-7 e");
    ck_assert_int_eq(server_command(server, "EXISTS waiting"), 0);
    ck_assert_int_eq(outcome(LEASE("c", "careful", "0", ""), &next), EVB_LEASE_GAINED);
    ck_assert_int_gt(next, fence);
}
END_TEST

/* The outage has used up most of the lease. Its holder still gets a whole one to return. */
START_TEST(holder_has_a_whole_lease_after_an_outage)
{
    LEASE("a", "take", "0", "");
    server_command(server, "HSET lease until %lld", (long long)server_ms() + 30000);
    const char *reply = LEASE("b", "look", "0", "");
    ck_assert_int_eq(strncmp(reply, "{0 a ", 5), 0);
    ck_assert_str_eq(strrchr(reply, ' '), " 60000}");
    ck_assert_int_le(strtol(strrchr(LEASE("b", "take", "0", ""), ' '), NULL, 10), 30000);
}
END_TEST

/* Who looks takes nothing but what is its own. */
START_TEST(looks)
{
    int64_t fence, again;
    outcome(LEASE("a", "take", "0", ""), &fence);
    ck_assert_int_eq(outcome(LEASE("a", "look", "0", ""), &again), EVB_LEASE_GOES_ON);
    ck_assert_int_eq(strncmp(LEASE("b", "look", "0", ""), "{0 a ", 5), 0);
    ck_assert_int_eq(server_command(server, "ZCARD waiting"), 1);
    expire_lease();
    const char *reply = LEASE("b", "look", "0", "");
    ck_assert_int_eq(strncmp(reply, "{0  ", 4), 0);
    ck_assert_ptr_nonnull(strstr(reply, " 60000}"));
    ck_assert_int_eq(outcome(LEASE("b", "take", "0", ""), &again), EVB_LEASE_GAINED);
    ck_assert_int_gt(again, fence);
}
END_TEST

/* After an outage or a flush, the standby asks before the holder has returned. */
START_TEST(standby_that_waits_for_an_absent_holder_is_notified)
{
    LEASE("a", "take", "0", "");
    expire_lease();
    if (_i)
        server_command(server, "FLUSHALL");
    ck_assert_int_eq(strncmp(LEASE("b", _i ? "careful" : "look", "0", ""), "{0  ", 4), 0);
    ck_assert_str_eq(ask("ZRANGE waiting 0 -1%s", ""), "inbox:b\n");
    ck_assert_int_gt(server_command(server, "PTTL waiting"), 60000);
}
END_TEST

/* Redis looks the same if a rollback has removed the election of a later holder. */
START_TEST(standby_waits_after_an_outage_although_the_holder_has_left)
{
    int64_t fence;
    LEASE("a", "take", "0", "");
    LEASE("a", "leave", "0", "");
    const char *reply = LEASE("b", "look", "0", "");
    ck_assert_int_eq(strncmp(reply, "{0  ", 4), 0);
    ck_assert_str_eq(strrchr(reply, ' '), " 60000}");
    ck_assert_int_eq(outcome(LEASE("b", "take", "0", ""), &fence), EVB_LEASE_GAINED);
}
END_TEST

static const char *with_polls(const char *owner, const char *mode, const char *times)
{
    return run(EVB_SCRIPT_LEADER, "3", "lease", "waiting", "witnesses", owner, mode, "60000",
               "86400000", "0", "inbox", "gone", "t.*", "5-5 e", times, NULL);
}

/* Between "a" and "c", the lease is held by a process without that subscription, or by an older
 * one, which changes only the token. */
START_TEST(poll_times_pass_on_unless_an_older_process_has_led)
{
    with_polls("a", "take", "");
    with_polls("a", "stay", "200 100");
    expire_lease();
    if (_i)
        server_command(server, "HINCRBY lease fence 1");
    else
        run(EVB_SCRIPT_LEADER, "3", "lease", "waiting", "witnesses", "b", "take", "60000",
            "86400000", "0", "inbox", "gone", NULL);
    for (int term = 0; term < 2; term++) {
        expire_lease();
        server_command(server, "HDEL lease crashed:t.*"); /* keeps the count out of the reply */
        const char *reply = with_polls(term ? "d" : "c", "take", "900 900"); /* not saved */
        ck_assert_str_eq(strstr(reply, " 5-5 e"), _i ? " 5-5 e }" : " 5-5 e 200 100}");
    }
}
END_TEST

/* Redis has forgotten all: who held it goes on, who had heard of one waits, who had not takes it;
 * and the number rises above all that any of them knows. */
START_TEST(flushed)
{
    int64_t fence, next;
    char far[32];
    outcome(LEASE("a", "take", "0", ""), &fence);
    snprintf(far, sizeof far, "%" PRId64, fence + 1000000);
    server_command(server, "FLUSHALL");
    ck_assert_str_eq(LEASE("b", "careful", "0", ""), "{0  0 60000}");
    ck_assert_int_eq(server_command(server, "EXISTS lease"), 0);
    ck_assert_int_eq(outcome(LEASE("a", "leave", "0", "7-7 e"), &next), EVB_LEASE_GOES_ON);
    ck_assert_str_eq(ask("HGET lease %s", "place:t.*"), "7-7 e");
    ck_assert_int_eq(outcome(LEASE("a", "stay", far, "8-8 e"), &next), EVB_LEASE_GOES_ON);
    ck_assert_int_eq(next, fence + 1000001);
    ck_assert_str_eq(ask("HGET lease %s", "place:t.*"), "8-8 e");
    server_command(server, "FLUSHALL");
    ck_assert_int_eq(outcome(LEASE("b", "take", "0", ""), &next), EVB_LEASE_GAINED);
    ck_assert_int_ge(next, fence);
}
END_TEST

/* The key names "a" with token 7 again, and the caller has seen a later one. */
static const struct {
    const char *caller, *mode, *seen, *reply;
} rollbacks[] = {
    {"a", "stay", "9000000000000", "{1 9000000000001 "},
    {"a", "look", "9000000000000", "{0  9000000000001 60000}"},
    {"a", "careful", "9000000000000", "{0  9000000000001 60000}"},
    {"a", "take", "9000000000000", "{1 9000000000002 "},
    {"b", "stay", "9000000000000", "{0 a 9000000000001 "},
    {"b", "look", "9000000000000", "{0 a 9000000000001 "},
    {"b", "look", "7", "{0 a 7 "},
    {"b", "stay", "7", "{0 a 1"}, /* both were given 7: now the server's time */
};

START_TEST(rollback_raises_the_token)
{
    LEASE("a", "take", "0", "");
    server_command(server, "HSET lease fence 7");
    const char *reply =
        run(EVB_SCRIPT_LEADER, "3", "lease", "waiting", "witnesses", rollbacks[_i].caller,
            rollbacks[_i].mode, "60000", "86400000", rollbacks[_i].seen, "inbox", "gone", NULL);
    ck_assert_msg(!strncmp(reply, rollbacks[_i].reply, strlen(rollbacks[_i].reply)), "%s", reply);
}
END_TEST

/* ---- the server's clock was set back by an hour: what it wrote before ends in the future ---- */

enum { HOUR_MS = 3600000 };

/* The last number of an answer {0 holder ... left}: between the two. */
static void expect_left(const char *reply, int64_t least, int64_t most)
{
    const char *last = strrchr(reply, ' ');
    if (last && strcmp(last, " }") == 0) /* a durable's reply ends with its empty pattern */
        last = memrchr(reply, ' ', (size_t)(last - reply));
    int64_t left = last ? atoll(last) : -1;
    ck_assert_msg(!strncmp(reply, "{0 a", 4) && left >= least && left <= most, "%s", reply);
}

/* The same for a lifetime that began after since_ms. */
static void expect_rest(const char *reply, int64_t length_ms, int64_t since_ms)
{
    expect_left(reply, least_left(length_ms, since_ms), length_ms);
}

START_TEST(leader_of_the_future)
{
    int64_t then_ms = server_ms() + HOUR_MS;
    server_command(server, "HSET lease owner a fence 7 until %lld", (long long)then_ms + 30000);
    server_command(server, "HSET lease renewed %lld", (long long)then_ms);
    server_command(server, "ZADD waiting %lld dead", (long long)then_ms + 60000);
    expect_left(LEASE("b", "take", "0", ""), 30000, 30000); /* its length, not b's own */
    expect_left(LEASE("b", "take", "0", ""), 0, 30000);     /* and no more each time */
    int64_t dead_ms = atoll(ask("ZSCORE waiting %s", "dead"));
    ck_assert_int_le(dead_ms, server_ms() + 90000);
    int64_t renewed_ms = atoll(ask("HGET lease %s", "renewed"));
    ck_assert_int_le(renewed_ms, server_ms() - 30000);
    int64_t since_ms = server_ms(), fence;
    server_command(server, "HSET lease until %lld",
                   (long long)server_ms() + HOUR_MS); /* one who holds it goes on */
    server_command(server, "HSET lease renewed %lld", (long long)server_ms() + HOUR_MS - 30000);
    ck_assert_int_eq(outcome(LEASE("a", "stay", "0", ""), &fence), EVB_LEASE_GOES_ON);
    expect_rest(LEASE("b", "take", "0", ""), 60000, since_ms);
}
END_TEST

#define CURSOR(owner, ms)                                                                          \
    run(EVB_SCRIPT_CURSOR, "2", "place", "witnesses", owner, "", "", "stay", ms, "86400000", NULL)

START_TEST(place_of_the_future)
{
    char holder[40], length[40];
    ck_assert_str_eq(CURSOR("a", "30000"), "{1    }");
    snprintf(holder, sizeof holder, "%s", ask("HGET place %s", "until"));
    snprintf(length, sizeof length, "30000 %lld", atoll(holder) + HOUR_MS);
    server_command(server, "HSET place until %s length %s", length + 6, length);
    expect_left(CURSOR("b", "1000"), 30000, 30000);
    expect_left(CURSOR("b", "1000"), 0, 30000);
    int64_t since_ms = server_ms();
    server_command(server, "HSET place until %lld",
                   (long long)since_ms + 90000); /* by an older process: not known */
    expect_rest(CURSOR("b", "1000"), 90000, since_ms);
}
END_TEST

#define CLAIM(owner, ms) run(EVB_SCRIPT_LEASE, "1", "k", "take", owner, ms, NULL)

START_TEST(claim_of_the_future)
{
    const char *event = "a123456789012345-0075300000000001"; /* for 30 s */
    server_command(server, "SET k %s PX %d", event, HOUR_MS);
    expect_left(CLAIM("b", "1000"), 30000, 30000);
    expect_left(CLAIM("b", "1000"), 0, 30000);
    ck_assert_str_eq(ask("GET %s", "k"), event);
    int64_t since_ms = server_ms();
    server_command(server, "SET k a123456789012345-1 PX 90000"); /* by an older process */
    expect_rest(CLAIM("b", "1000"), 90000, since_ms);
    server_command(server, "SET k a123456789012345 PX 90000"); /* by evbus_claim() */
    expect_rest(CLAIM("b", "1000"), 90000, since_ms);
}
END_TEST

/* ---- answers ---- */

static struct evb_reply word(const char *text)
{
    bool number = *text == ':';
    return (struct evb_reply){.kind = number ? EVB_REPLY_INTEGER : EVB_REPLY_STRING,
                              .integer = number ? strtoll(text + 1, NULL, 10) : 0,
                              .text = text,
                              .length = strlen(text)};
}

static const struct {
    const char *words; /* integers begin with a colon */
    size_t places;
    bool good;
} answers[] = {
    {":1 :7 :0 p s", 0, true},   {":2 :7 :5 p s 1-1", 1, true}, {":0 a :7 :50", 0, true},
    {":0 a :7 :50", 3, true},    {":1 :7 :0 p s", 1, false},    {":1 :7 :0 p s 1-1 a b", 1, false},
    {":1 :0 :0 p s", 0, false},  {":1 :-7 :0 p s", 0, false},   {":3 :7 :0 p s", 0, false},
    {":-1 :7 :0 p s", 0, false}, {"1 :7 :0 p s", 0, false},     {":1 7 :0 p s", 0, false},
    {":1 :7 0 p s", 0, false},   {":1 :7 :0 p s :1", 1, false}, {":0 a :7", 0, false},
    {":0 :1 :7 :50", 0, false},  {":0 a 7 :50", 0, false},      {":0 a :7 50", 0, false},
    {":0 a :7 :-1", 0, false},   {":0 a :7 :50 x", 0, false},   {":1", 0, false},
    {":0 a", 0, false},          {":1 :7 :0 1-1", 1, false},
};

START_TEST(reads)
{
    char text[80], *rest = NULL;
    struct evb_reply items[8], *list[8], reply = {.kind = EVB_REPLY_ARRAY, .item = list};
    struct evb_lease_answer answer;
    snprintf(text, sizeof text, "%s", answers[_i].words);
    for (char *at = strtok_r(text, " ", &rest); at; at = strtok_r(NULL, " ", &rest)) {
        items[reply.count] = word(at);
        list[reply.count] = &items[reply.count];
        reply.count++;
    }
    ck_assert_msg(evb_lease_read(&reply, answers[_i].places, &answer) == answers[_i].good, "%s",
                  answers[_i].words);
    reply.kind = EVB_REPLY_STATUS;
    ck_assert(!evb_lease_read(&reply, 0, &answer));
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("redis_lease");
    TCase *tests = tcase_create("script"), *pure = tcase_create("answers");
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, first);
    tcase_add_test(tests, others);
    tcase_add_test(tests, ended);
    tcase_add_test(tests, leaves);
    tcase_add_test(tests, holder_has_a_whole_lease_after_an_outage);
    tcase_add_test(tests, looks);
    tcase_add_loop_test(tests, standby_that_waits_for_an_absent_holder_is_notified, 0, 2);
    tcase_add_test(tests, standby_waits_after_an_outage_although_the_holder_has_left);
    tcase_add_loop_test(tests, poll_times_pass_on_unless_an_older_process_has_led, 0, 2);
    tcase_add_test(tests, flushed);
    tcase_add_loop_test(tests, rollback_raises_the_token, 0, (int)EVB_COUNT(rollbacks));
    tcase_add_test(tests, leader_of_the_future);
    tcase_add_test(tests, place_of_the_future);
    tcase_add_test(tests, claim_of_the_future);
    suite_add_tcase(suite, tests);
    tcase_add_loop_test(pure, reads, 0, (int)EVB_COUNT(answers));
    suite_add_tcase(suite, pure);
    return suite_run(suite, argc, argv);
}
