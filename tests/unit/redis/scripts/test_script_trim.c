/* test_script_trim.c - what the scripts let go of, by number, bytes and age, and what they
 * note of it; by a real redis-server. */
#include "base/list.h"
#include "fixtures/script.h"
#include "harness/until.h"
#include <sys/param.h>

START_TEST(trims)
{
    server_command(server, "CONFIG SET stream-node-max-entries 10");
    for (int i = 1; i <= 150; i++) {
        char first[12];
        snprintf(first, sizeof first, "%d", i);
        APPEND("0", first, "a", "{");
    }
    ck_assert_int_ge(server_command(server, "XLEN s"), 100);
    ck_assert_int_le(server_command(server, "XLEN s"), 110 + 16);
}
END_TEST

static const struct {
    int size, count, least; /* of events; how many are there in the end */
} sizes[] = {{4000, 300, 12}, {100, 1500, 300}, {12000, 60, 4}};

/* It never takes much more than it may, whatever the size of events. */
START_TEST(trims_by_bytes)
{
    enum { MOST = 65536 };
    char large[12001];
    long long peak = 0;
    memset(large, 'x', sizeof large), large[sizes[_i].size] = '\0';
    for (int i = 1; i <= sizes[_i].count; i++) {
        char first[12];
        snprintf(first, sizeof first, "%d", i);
        run(EVB_SCRIPT_APPEND, "5", "s", "t", "m", "l", "g", "0", first, "0", "86400000", "9999",
            "65536", "a", large, NULL);
        long long bytes = server_command(server, "MEMORY USAGE s");
        peak = bytes > peak ? bytes : peak;
    }
    printf("figure: %d events of %d bytes: at most %lld of %d bytes\n", sizes[_i].count,
           sizes[_i].size, peak, MOST);
    ck_assert_int_gt(peak, MOST * 7 / 10); /* Redis 8.8 takes less for four large events */
    ck_assert_int_le(peak, MOST * 5 / 4);
    ck_assert_int_ge(server_command(server, "XLEN s"), sizes[_i].least);
}
END_TEST

START_TEST(trims_by_age_and_keeps_alive)
{
    APPEND("0", "1", "a", "{", "b", "{");
    server_command(server, "XADD s 99999999999999-3 c a e {}");
    server_command(server, "HSET l a 99999999999999-3");
    server_command(server, "PEXPIRE s 100000000");
    server_command(server, "HSET l c 1-1");
    ck_assert_str_eq(facts("-60000"), "heard 0, last 3, first 3, 1 there, 0 before");
    ck_assert_str_ne(ask("HGET l b", NULL), ""); /* its event is gone, but not an hour old */
    ck_assert_str_eq(ask("HGET l c", NULL), "");
    ck_assert_str_ne(ask("HGET l a", NULL), "");
    for (size_t i = 0; i < 3; i++) {
        char command[] = "PTTL s";
        command[5] = "stl"[i];
        ck_assert_int_gt(server_command(server, command), 0);
        ck_assert_int_le(server_command(server, command), 60000);
    }
}
END_TEST

/* A failing barrier would keep every bus from connecting. */
START_TEST(barrier_removes_invalid_latest_positions)
{
    APPEND("0", "1", "a", "{");
    ck_assert_int_eq(server_command(server, "HSET l b invalid"), 1);
    ck_assert_msg(*FENCE("60000") == '{', "%s", story);
    ck_assert_str_eq(ask("HGET l b", NULL), "");
    ck_assert_str_ne(ask("HGET l a", NULL), "");
}
END_TEST

/* What is let go is noted: by age to the entry, else to the number, and the time of the one behind
 * it. */
START_TEST(notes_what_it_trimmed)
{
    char want[60];
    server_command(server, "CONFIG SET stream-node-max-entries 10");
    for (int i = 1; i <= 3; i++)
        server_command(server, "XADD s 1000-%d c a e {}", i);
    server_command(server, "HSET t last 1000-3");
    APPEND("0", "1", "a", "{");
    ck_assert_str_eq(facts("1000000"), "heard 0, last 4, first 4, 1 there, 0 before");
    ck_assert_str_eq(gone, "1000-3");
    facts("1000000");
    ck_assert_str_eq(gone, "1000-3");
    for (int i = 5; i <= 200; i++) {
        snprintf(want, sizeof want, "%d", i);
        APPEND("0", want, "a", "{");
    }
    facts("1000000");
    char *oldest = server_text(server, "XRANGE s - + COUNT 1");
    snprintf(want, sizeof want, "%.14s%d", oldest, atoi(oldest + 14) - 1);
    ck_assert_int_gt(atoi(oldest + 14), 50);
    ck_assert_str_eq(gone, want);
    free(oldest);
    facts("-60000"); /* all */
    ck_assert_str_eq(gone, ask("HGET t last", NULL));
}
END_TEST

/* The one event is more than there may be. */
START_TEST(notes_that_all_is_trimmed)
{
    static char large[70001];
    memset(large, 'x', 70000);
    run(EVB_SCRIPT_APPEND, "5", "s", "t", "m", "l", "g", "0", "1", "0", "60000", "9999", "65536",
        "a", large, NULL);
    ck_assert_str_eq(facts("60000"), "heard 0, last 1, first none, 0 there, 0 before");
    ck_assert_str_eq(gone, ask("HGET t last", NULL));
}
END_TEST

/* Redis has replayed 40 entries of a torn call, and later calls have used their numbers again. In
 * the second run, a size limit has once trimmed the events up to number 100. */
START_TEST(repeated_numbers_trim_nothing_within_the_limits)
{
    int cut = _i ? 100 : 0;
    server_command(server, "CONFIG SET stream-node-max-entries 2");
    for (int i = 1; i <= 40; i++)
        server_command(server, "XADD s 1000-%d c a e {}", cut + i);
    for (int i = 1; i <= 10; i++)
        server_command(server, "XADD s 2000-%d c a e {}", cut + i);
    server_command(server, "HSET t last 2000-%d added 0 parts %d:0", cut + 10, cut);
    server_command(server, "HSET t count %s", _i ? "110 500 100 100" : "10 500 100 0");

    for (int i = 1; i <= 32; i++) {
        char first[12];
        snprintf(first, sizeof first, "%d", i);
        APPEND("0", first, "a", "{");
    }
    ck_assert_int_eq(server_command(server, "XLEN s"), 82);
}
END_TEST

/* The barrier of a service with default limits, whose events Redis has refused so long ago. Returns
 * the number of events that are left. */
static long long report_refusal(const char *age_ms)
{
    run(EVB_SCRIPT_FENCE, "3", "s", "t", "l", "in", "fence:1", "3600000", "86400000", "", "",
        "?3600000 ?1000000 ?268435456", "full", age_ms, NULL);
    ck_assert_msg(*story == '{', "%s", story);
    return server_command(server, "XLEN s");
}

/* There is one event for each of the last 100 hours, and a service has set history.ttl=8d. */
START_TEST(one_overflow_costs_one_eighth)
{
    long long now_ms = now_wall_us() / 1000;
    for (int i = 1; i <= 100; i++)
        server_command(server, "XADD s %lld-%d c a e {}", now_ms - (101 - i) * 3600000LL, i);
    server_command(server, "HSET t limits %s", "691200000 99999999999999 0 0 0 0");

    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory 1"), 0);
    ck_assert_int_eq(report_refusal("600000"), 87);
    ck_assert_int_eq(report_refusal("600000"), 76); /* Redis is still full */
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory 0"), 0);
    for (int i = 0; i < 15; i++)
        ck_assert_int_eq(report_refusal("600000"), 76);

    /* The script cannot see that Redis refuses a large event, so a later refusal counts. */
    server_command(server, "HSET t yielded %lld", now_ms - 5000);
    ck_assert_int_eq(report_refusal("0"), 66);
    server_command(server, "HSET t yielded %lld", now_ms + 3600000); /* the clock has gone back */
    ck_assert_int_eq(report_refusal("0"), 57);
}
END_TEST

/* ---- memory, whatever sizes events have and whoever adds them ---- */

enum { KIB = 1024, MOST = 4096 * KIB, CALL_EVENTS = 16, CALL_BYTES = 64 * KIB };

/* Sizes of events, in turn: `count` of `size` bytes; a size of 0: at random up to 100 KB, small ones
 * as often as large ones in each power of two. */
struct phase {
    int count, size;
};

static const struct {
    const char *name;
    struct phase phases[6];
} mixtures[] = {
    /* a short run takes the first ones */
    {"1400 bytes", {{5000, 1400}}},
    {"few small, then large", {{60, 200}, {200, 100000}}},
    {"large and small by turns",
     {{30, 100000}, {9000, 200}, {30, 100000}, {9000, 200}, {90, 60000}}},
    {"few large, then small", {{30, 100000}, {28000, 200}}},
    {"at random", {{3000, 0}}},
    {"150 bytes", {{36000, 150}}},
    {"700 bytes", {{9000, 700}}},
    {"1000 bytes", {{6500, 1000}}},
    {"2100 bytes", {{3500, 2100}}},
    {"5000 bytes", {{1400, 5000}}},
    {"33000 bytes", {{280, 33000}}},
};

static unsigned long long number, random_state;
static char text[512 * KIB];

static int random_size(void)
{
    random_state = random_state * 6364136223846793005 + 1442695040888963407;
    int power = (int)(random_state >> 33) % 10; /* 128 bytes to 64 KiB, and what is between */
    return (128 << power) +
           (int)((random_state >> 40) % (128u << power)) % (100000 - (128 << power));
}

static void add(int count, int size) /* by one call */
{
    char first[24];
    struct evb_buf words;
    snprintf(first, sizeof first, "%llu", number + 1);
    const char *const head[] = {
        "5",   "s", "t",        "m",       "l",      "g", number ? "1" : "0",
        first, "0", "86400000", "9999999", "4194304"};
    evb_buf_init(&words);
    evb_script_begin(&scripts, &words, EVB_SCRIPT_APPEND, number == 0,
                     EVB_COUNT(head) + 2 * (size_t)count);
    for (size_t i = 0; i < EVB_COUNT(head); i++)
        evb_script_word(&words, head[i], strlen(head[i]));
    for (int i = 0; i < count; i++) {
        evb_script_word(&words, "evbus:events:order.created", 26);
        evb_script_word(&words, text, (size_t)size);
    }
    number += (unsigned long long)count;
    ck_assert_int_eq(*send_words(&words), '{');
}

static void begin(void)
{
    memset(text, 'x', sizeof text);
    number = 0, random_state = 7;
}

static long long usage(void)
{
    return server_command(server, "MEMORY USAGE s SAMPLES 0");
}

START_TEST(takes_what_it_may)
{
    long long added = 0, least = MOST, most = 0, checks = 0;
    begin();
    for (const struct phase *phase = mixtures[_i].phases; phase->count; phase++)
        for (int done = 0; done < phase->count;) {
            int size = phase->size ? phase->size : random_size(), count = CALL_BYTES / size;
            count = !phase->size || count < 1 ? 1 : count > CALL_EVENTS ? CALL_EVENTS : count;
            add(count, size);
            done += count, added += (long long)count * size;
            if (added < MOST || ++checks % 5)
                continue;
            long long bytes = usage();
            least = bytes < least ? bytes : least;
            most = bytes > most ? bytes : most;
        }
    printf("figure: %s: %.3f to %.3f of what it may take\n", mixtures[_i].name,
           (double)least / MOST, (double)most / MOST);
    ck_assert_int_ge(least, MOST - MOST / 10);
    ck_assert_int_le(most, MOST + MOST / 10);
}
END_TEST

/* What a process of the first release leaves, which knows `last` and `added` alone. */
static void add_as_first_release(int count, int size)
{
    static const char script[] =
        "local count, size = unpack(ARGV)\n"
        "local past = redis.call('HMGET', KEYS[2], 'last', 'added')\n"
        "local ms, n = string.match(past[1] or '0-0', '^(%d+)%-(%d+)$')\n"
        "local clock, added = redis.call('TIME'), tonumber(past[2] or 0)\n"
        "ms = math.max(ms, clock[1] * 1000 + math.floor(clock[2] / 1000))\n"
        "for i = 1, count do\n"
        "  redis.call('XADD', KEYS[1], string.format('%.0f-%d', ms, n + i), 'c', 'a', 'e',\n"
        "             string.rep('x', size))\n"
        "end\n"
        "added = added + count * (size + 128)\n"
        "redis.call('HSET', KEYS[2], 'last', string.format('%.0f-%d', ms, n + count),\n"
        "           'added', string.format('%d', added))\n"
        "return 1\n";
    ck_assert_int_eq(server_command(server, "EVAL %s 2 s t %d %d", script, count, size), 1);
}

static void expect_usage(const char *when)
{
    double of = (double)usage() / MOST;
    printf("figure: %s: %.3f of what it may take\n", when, of);
    ck_assert_msg(of >= 0.9 && of <= 1.1, "%s: %.3f", when, of);
}

/* The first release judged by the oldest five nodes, and has left five times as much. */
START_TEST(trims_what_the_first_release_left)
{
    begin();
    add_as_first_release(60, 200);
    for (int i = 0; i < 20; i++)
        add_as_first_release(50, 20000);
    ck_assert_int_ge(usage(), 4 * MOST);
    add(1, 300);
    expect_usage("after one event");
    server_command(server, "HDEL t count parts added");
    add(1, 300);
    expect_usage("when the state was lost");
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("redis script trim");
    TCase *tests = tcase_create("redis script trim");
    int all = (int)EVB_COUNT(mixtures), mixture_count = MIN(all, suite_scaled(all));

    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 30);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, trims);
    tcase_add_loop_test(tests, trims_by_bytes, 0, (int)EVB_COUNT(sizes));
    tcase_add_loop_test(tests, takes_what_it_may, 0, mixture_count);
    tcase_add_test(tests, trims_what_the_first_release_left);
    tcase_add_test(tests, trims_by_age_and_keeps_alive);
    tcase_add_test(tests, barrier_removes_invalid_latest_positions);
    tcase_add_test(tests, notes_what_it_trimmed);
    tcase_add_test(tests, notes_that_all_is_trimmed);
    tcase_add_loop_test(tests, repeated_numbers_trim_nothing_within_the_limits, 0, 2);
    tcase_add_test(tests, one_overflow_costs_one_eighth);
    return suite_run(suite, argc, argv);
}
