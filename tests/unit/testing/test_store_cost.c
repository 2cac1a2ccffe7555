/* test_store_cost.c - how the store's work, in Lua instructions, and its memory grow. */
#include "harness/suite.h"
#include "testing/store.h"
#include <lua.h>
#include <stdio.h>
#include <string.h>

static int64_t clock_us = 1000000000;
static long ticks;

static int64_t now_us(void *user)
{
    (void)user;
    return clock_us += 1000;
}

static void count_tick(lua_State *lua, lua_Debug *where)
{
    (void)lua, (void)where;
    ticks++;
}

struct cost {
    long ticks, kilobytes;
};

/* Runs the script `count` times, a millisecond apart, with a scattered number in ARGV[1]. */
static struct cost measure(const char *script, unsigned count)
{
    struct evb_store *store = evb_store_new(&(struct evb_store_hooks){.now_us = now_us});
    lua_State *lua = evb_store_interpreter(store);
    lua_sethook(lua, count_tick, LUA_MASKCOUNT, 100);
    ticks = 0;
    for (unsigned i = 0; i < count; i++) {
        char number[16];
        const char *words[] = {"EVAL", script, "0", number};
        size_t lengths[] = {4, strlen(script), 1,
                            (size_t)snprintf(number, sizeof number, "%u", i * 2654435761U)};
        struct evb_said reply;
        ck_assert(evb_store_ask(store, 1, words, lengths, 4, &reply));
        ck_assert_msg(reply.bytes[0] != '-', "%s", reply.bytes);
    }
    lua_gc(lua, LUA_GCCOLLECT, 0);
    struct cost cost = {ticks, lua_gc(lua, LUA_GCCOUNT, 0)};
    evb_store_free(store);
    return cost;
}

START_TEST(ten_times_the_data_takes_about_ten_times_the_work)
{
    static const char *const scripts[] = {
        "redis.call('ZADD', 'z', ARGV[1], ARGV[1])",
        "redis.call('HSET', 'h', ARGV[1], 1) redis.call('HSCAN', 'h', 0, 'COUNT', 16)",
        "redis.call('XRANGE', 'x', redis.call('XADD', 'x', '*', 'e', ARGV[1]), '+')",
        "redis.call('SET', ARGV[1], 1, 'EX', 3600)"};
    long small = measure(scripts[_i], 500).ticks, large = measure(scripts[_i], 5000).ticks;
    ck_assert_int_lt(large, 18 * small);
}
END_TEST

START_TEST(expired_and_trimmed_data_is_freed)
{
    static const char *const scripts[] = {
        "redis.call('SET', ARGV[1], 1, 'PX', 500)",
        "redis.call('XADD', 'x', 'MAXLEN', 500, '*', 'e', ARGV[1])"};
    long small = measure(scripts[_i], 1000).kilobytes,
         large = measure(scripts[_i], 10000).kilobytes;
    ck_assert_int_lt(large, 2 * small);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("the cost of the store");
    TCase *tests = tcase_create("cost");
    suite_set_timeout(tests, 60);
    tcase_add_loop_test(tests, ten_times_the_data_takes_about_ten_times_the_work, 0, 4);
    tcase_add_loop_test(tests, expired_and_trimmed_data_is_freed, 0, 2);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
