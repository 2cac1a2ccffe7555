/* test_script_cost.c - what scripts cost the server does not depend on what the history holds:
 * neither on the number of entries nor on the size of those that are not asked for. By the server's
 * own account, as a ratio, of the quickest of some runs: others use the machine, too. */
#include "base/list.h"
#include "fixtures/script.h"

enum { FEW = 1000, MANY = 60000, PAGE = 10000, LARGE = 4 << 20, RUNS = 12, RATIO = 6 };

static long long now_ms, published;

/* Entries at a millisecond each, the last one now, none of them old; the first and the last one of
 * this size. A bus that connects sends a fence, which notes where the history begins. */
static void fill(int count, int size_of_ends)
{
    static const char script[] =
        "local first, last, all, now, size = unpack(ARGV)\n"
        "local event, large = string.rep('x', 100), string.rep('x', size)\n"
        "for n = first, last do\n"
        "  redis.call('XADD', KEYS[1], string.format('%.0f-%d', now - all + n, n), 'c', 'a', 'e',\n"
        "             (n == 1 or n == tonumber(all)) and large or event)\n"
        "end\n"
        "redis.call('HSET', KEYS[2], 'last', string.format('%.0f-%d', now, last))\n"
        "return last - first + 1\n";
    char *time = server_text(server, "TIME");
    now_ms = atoll(time) * 1000;
    free(time);
    published = 0;
    server_command(server, "FLUSHALL");
    for (int first = 1; first <= count; first += PAGE) {
        int last = first + PAGE - 1 < count ? first + PAGE - 1 : count;
        ck_assert_int_eq(server_command(server, "EVAL %s 2 s t %d %d %d %lld %d", script, first,
                                        last, count, now_ms, size_of_ends),
                         last - first + 1);
    }
    FENCE("3600000");
}

enum { IDLE_FENCE, APPEND_ONE, READ };

static const struct {
    const char *name;
    int what;
    const char *from, *back, *till;
    bool reads_ends; /* its answer has the first entry, or the last */
} calls[] = {
    {"a fence where nothing is old", IDLE_FENCE, NULL, NULL, NULL, false},
    {"an event", APPEND_ONE, NULL, NULL, NULL, false},
    {"on from the end", READ, "(now", "1", "+", false},
    {"on from behind the end", READ, "99999999999999-1", "1", "+", false},
    {"on to a place before the first", READ, "-", "1", "5-0", false},
    {"on from the beginning", READ, "-", "1", "+", true},
    {"back from the end", READ, "+", "-1", "-", true},
    {"back from the first", READ, "(first", "-1", "-", false},
    {"back from a time before the first", READ, "5", "-1", "-", false},
    {"back from a place before the first", READ, "5-0", "-1", "-", false},
    {"back from nowhere", READ, "-", "-1", "-", false},
    {"back to a place behind the end", READ, "+", "-1", "99999999999999-1", false},
};

static const char *place(const char *text, int count)
{
    static char place[60];
    if (!strcmp(text, "(now"))
        snprintf(place, sizeof place, "(%lld-%d", now_ms, count);
    else if (!strcmp(text, "(first"))
        snprintf(place, sizeof place, "(%lld-1", now_ms - count + 1);
    else
        return text;
    return place;
}

static void call(int i, int count)
{
    char first[24];
    snprintf(first, sizeof first, "%lld", published + 1);
    if (calls[i].what == IDLE_FENCE) {
        FENCE("3600000");
    } else if (calls[i].what == APPEND_ONE) {
        run(EVB_SCRIPT_APPEND, "5", "s", "t", "m", "l", "g", published ? "1" : "0", first, "0",
            "60000", "1000000", "268435456", "a", "{", NULL);
        published++;
    } else {
        READ(place(calls[i].from, count), calls[i].back, calls[i].till, "20", "100000");
    }
    ck_assert_msg(*story == '{', "%s: %s", calls[i].name, story);
}

static double server_cpu_us(void)
{
    char *info = server_text(server, "INFO cpu");
    const char *sys = strstr(info, "used_cpu_sys:"), *user = strstr(info, "used_cpu_user:");
    ck_assert(sys && user);
    double seconds = strtod(strchr(sys, ':') + 1, NULL) + strtod(strchr(user, ':') + 1, NULL);
    free(info);
    return seconds * 1e6;
}

/* Returns the argument for used_since(). */
static double start_measuring(void)
{
    server_command(server, "CONFIG RESETSTAT");
    return server_cpu_us();
}

/* Microseconds for the one script since start_measuring(): the lower of two upper bounds. The
 * command's duration includes time in which the server was preempted; the server's CPU time includes
 * its input and output, and is 0 where the kernel counts in ticks. */
static double used_since(double cpu_before_us)
{
    double used = -1, cpu_us = server_cpu_us() - cpu_before_us;
    char *stats = server_text(server, "INFO commandstats");
    const char *line = strstr(stats, "cmdstat_eval");
    ck_assert_ptr_nonnull(line);
    ck_assert_int_eq(sscanf(line, "cmdstat_eval%*[sha:]calls=1,usec=%lf", &used), 1);
    free(stats);
    return cpu_us > 0 && cpu_us < used ? cpu_us : used;
}

/* Of the quickest call. */
static double cost(int i, int count)
{
    double least = 1e9;
    for (int n = 0; n < RUNS; n++) {
        double cpu_us = start_measuring();
        call(i, count);
        double used = used_since(cpu_us);
        least = used < least ? used : least;
    }
    return least;
}

static void compare(int count, int size_of_ends)
{
    double few[EVB_COUNT(calls)], worst = 0;
    const char *name = "";
    fill(FEW, 100);
    for (size_t i = 0; i < EVB_COUNT(calls); i++)
        few[i] = cost((int)i, FEW);
    fill(count, size_of_ends);
    for (size_t i = 0; i < EVB_COUNT(calls); i++) {
        if (size_of_ends == LARGE && calls[i].reads_ends)
            continue;
        double used = cost((int)i, count);
        printf("figure: %s: %.0f us; %d entries, %d bytes at the ends: %.0f us\n", calls[i].name,
               few[i], count, size_of_ends, used);
        if (used / few[i] > worst)
            worst = used / few[i], name = calls[i].name;
    }
    ck_assert_msg(worst <= RATIO, "%s: %.0f times as much", name, worst);
}

START_TEST(many_entries)
{
    compare(MANY, 100);
}
END_TEST

START_TEST(large_entries)
{
    compare(FEW, LARGE);
}
END_TEST

/* Microseconds for a page from there on; the script is known. */
static double cost_of_page(const char *from)
{
    double least = 1e9;
    for (int n = 0; n < RUNS; n++) {
        double cpu_us = start_measuring();
        ck_assert_int_eq(server_command(server, "EVALSHA %s 2 s t %s 1 + 256 1048576",
                                        evb_script_digest(&scripts, EVB_SCRIPT_READ), from),
                         0);
        double used = used_since(cpu_us);
        least = used < least ? used : least;
    }
    return least;
}

/* A page ends at its bytes: the large events behind small ones are not read to be left out. */
START_TEST(large_entries_behind_small_ones)
{
    enum { SMALL = 40, LARGE_ONES = 12, MIB = 1 << 20 };
    static char large[2 * MIB + 1];
    char first[12];
    memset(large, 'x', 2 * MIB);
    READ("-", "1", "+", "1", "1");
    for (int i = 1; i <= SMALL + LARGE_ONES; i++) {
        snprintf(first, sizeof first, "%d", i);
        run(EVB_SCRIPT_APPEND, "5", "s", "t", "m", "l", "g", i > 1 ? "1" : "0", first, "0", "60000",
            "1000000", "268435456", "a", i > SMALL ? large : "{", NULL);
    }
    char *last = server_text(server, "HGET t last");
    double one = cost_of_page(last), page = cost_of_page("-");
    free(last);
    printf("figure: a large event: %.0f us, small ones and a large one: %.0f us\n", one, page);
    ck_assert_msg(page <= 5 * one, "%.0f and %.0f us", one, page);
}
END_TEST

/* After a silence, all may have become too old: Redis is not held up by that. */
START_TEST(trims_by_age_in_pieces)
{
    enum { TOO_MANY = 130000 };
    char there[60];
    fill(TOO_MANY, 100);
    const char *first = strstr(facts("-60000"), "first ");
    int left = (int)server_command(server, "XLEN s");
    ck_assert_int_gt(left, 0);
    ck_assert_int_le(left, TOO_MANY / 2);
    snprintf(there, sizeof there, "first %d, %d there", TOO_MANY - left + 1, left);
    ck_assert_int_eq(strncmp(first, there, strlen(there)), 0);
    ck_assert_int_eq(strncmp(gone, ask("XRANGE s - + COUNT 1", NULL), 13), 0);
    ck_assert_int_eq(atoi(strchr(gone, '-') + 1), TOO_MANY - left);
    ck_assert_ptr_nonnull(strstr(facts("-60000"), "first none, 0 there"));
    ck_assert_str_eq(gone, ask("HGET t last", NULL));
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("redis script cost");
    TCase *tests = tcase_create("redis script cost");

    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, many_entries);
    tcase_add_test(tests, large_entries);
    tcase_add_test(tests, large_entries_behind_small_ones);
    tcase_add_test(tests, trims_by_age_in_pieces);
    return suite_run(suite, argc, argv);
}
