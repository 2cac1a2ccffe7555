/* test_script_bytes.c - one call of a script reads, copies and returns a bounded number of bytes,
 * however many large events there are, and always gets past at least one. */
#include "fixtures/script.h"

enum { EVENTS = 12, SIZE = 600000, PER_CALL = 2 /* the second one exceeds 1 MiB */ };

/* Runs `lua` for each i of the events, with a large text in `e`, and an id and a key for it. */
static void for_each_event(const char *lua)
{
    char script[600];
    snprintf(script, sizeof script,
             "local e = string.rep('x', %d) for i = 1, %d do "
             "local id, key = i .. '-1', string.format('%%016d', i) %s end return 1",
             SIZE, EVENTS, lua);
    ck_assert_msg(server_command(server, "EVAL %s 0", script) == 1, "%s", server_error());
}

/* The number of items in the script's reply, which is too long to be kept here. */
static int reply_length(enum evb_script script, const char *keys, const char *args)
{
    struct evb_buf text;
    evb_buf_init(&text);
    evb_buf_printf(&text, "local publish, KEYS, ARGV, master = 'PUBLISH', {%s}, {%s}\n", keys,
                   args);
    evb_buf_text(&text, "return #(function() ");
    const char *part;
    for (size_t i = 0; (part = evb_script_part(script, i)); i++)
        evb_buf_text(&text, part);
    evb_buf_text(&text, " end)()");
    long long length = server_command(server, "EVAL %s 0", text.data);
    ck_assert_msg(length >= 0, "%s", server_error());
    evb_buf_fini(&text);
    return (int)length;
}

/* After a script's text, Redis reads that connection in pieces of the text's allocated size. From
 * the next size, 96 KiB, it takes a burst in faster than it writes it to the subscribers. */
START_TEST(every_text_fits_80_kib)
{
    for (enum evb_script script = 0; script < EVB_SCRIPTS; script++) {
        size_t length = 256; /* for the head */
        const char *part;
        for (size_t i = 0; (part = evb_script_part(script, i)); i++)
            length += strlen(part);
        ck_assert_msg(length <= 80 << 10, "script %d of script.h has %zu bytes", script, length);
    }
}
END_TEST

static int calls_of(const char *command)
{
    char name[40], *stats = server_text(server, "INFO commandstats");
    snprintf(name, sizeof name, "cmdstat_%s:calls=", command);
    const char *line = strstr(stats, name);
    int calls = line ? atoi(line + strlen(name)) : 0;
    free(stats);
    return calls;
}

/* The reply has six items, and then one for each event. */
static int take_due(const char *args)
{
    char all[100];
    snprintf(all, sizeof all, "%s, '', '86400000', '1000', '100000000'", args);
    return reply_length(EVB_SCRIPT_DUE, "'h', 's', 'm', 'l', 'g', 'w', 'e', 'o', 'd', 't'", all) -
           6;
}

static void schedule_all(void)
{
    for_each_event("redis.call('HSET', 'e', '', 1, id, 'c\\n{' .. e .. '}') "
                   "redis.call('ZADD', 'w', i, id)");
}

START_TEST(due_events)
{
    schedule_all();
    for (int left = EVENTS; left > 0; left -= PER_CALL) {
        ck_assert_int_eq(server_command(server, "ZCARD w"), left);
        ck_assert_int_eq(take_due("'one', '256'"), PER_CALL);
    }
    ck_assert_int_eq(take_due("'one', '256'"), 0);
}
END_TEST

START_TEST(due_events_of_another_bus)
{
    server_command(server, "XGROUP CREATE t evbus 0 MKSTREAM");
    for_each_event("redis.call('HSET', 'e', '', 1) redis.call('XADD', 't', id, 'c', 'c', 'e', e) "
                   "redis.call('XREADGROUP', 'GROUP', 'evbus', 'one', 'STREAMS', 't', '>')");
    ck_assert_int_eq(take_due("'two', '256'"), PER_CALL);
}
END_TEST

static void deliver_all(void)
{
    server_command(server, "XGROUP CREATE g evbus 0 MKSTREAM");
    for_each_event("redis.call('XADD', 'g', id, 'e', e, 'a', 0, 'd', 0, 'k', key) "
                   "redis.call('XREADGROUP', 'GROUP', 'evbus', 'me', 'STREAMS', 'g', '>')");
}

static void fill_line(void)
{
    for_each_event("redis.call('ZADD', 'l', 0, key, 0, key .. key .. e)");
}

START_TEST(requeued_entries)
{
    deliver_all();
    ck_assert_str_eq(run(EVB_SCRIPT_REQUEUE, "1", "g", "1-1", "failed", "1", "0", "2-1", "failed",
                         "1", "0", "3-1", "failed", "1", "0", NULL),
                     "-2");
    ck_assert_str_eq(run(EVB_SCRIPT_REQUEUE, "1", "g", "3-1", "failed", "1", "0", NULL), "1");
}
END_TEST

/* The next event of each key is copied. */
START_TEST(acknowledged_entries_with_keys)
{
    deliver_all();
    fill_line();
    const char *one = "0000000000000001", *two = "0000000000000002", *three = "0000000000000003";
    ck_assert_str_eq(
        run(EVB_SCRIPT_FREED, "2", "g", "l", "me", "1-1", one, "2-1", two, "3-1", three, NULL),
        "-2");
    ck_assert_int_eq(server_command(server, "ZCARD l"), 2 * EVENTS - 2);
    /* Neither a repeated nor a late acknowledgement frees a key. */
    ck_assert_str_eq(run(EVB_SCRIPT_FREED, "2", "g", "l", "me", "1-1", one, NULL), "0");
    ck_assert_str_eq(run(EVB_SCRIPT_FREED, "2", "g", "l", "other", "3-1", three, NULL), "0");
    ck_assert_str_eq(run(EVB_SCRIPT_FREED, "2", "g", "l", "me", "3-1", three, "3-1", three, NULL),
                     "1");
    ck_assert_int_eq(server_command(server, "ZCARD l"), 2 * EVENTS - 3);
}
END_TEST

START_TEST(entries_of_a_deleted_consumer)
{
    char from[64] = "";
    deliver_all();
    server_command(server, "XGROUP DELCONSUMER g evbus me");
    for (int found = 0, moved; found < EVENTS; found += moved) {
        run(EVB_SCRIPT_TAKEOVER, "1", "g", "60000", from, "other", "", "0", "1000", "0", NULL);
        ck_assert_int_eq(sscanf(story, "{%d %*d %60s", &moved, from), 2);
        ck_assert_int_eq(moved, PER_CALL);
    }
}
END_TEST

START_TEST(fetched_entries)
{
    server_command(server, "XGROUP CREATE g evbus 0 MKSTREAM");
    for_each_event("redis.call('XADD', 'g', id, 'e', e)");
    ck_assert_int_eq(reply_length(EVB_SCRIPT_FETCH, "'g'", "'me', '1000', '1'"), 1);
    ck_assert_int_eq(calls_of("xreadgroup"), PER_CALL);
    ck_assert_int_eq(
        strncmp(run(EVB_SCRIPT_FETCH, "1", "gone", "me", "9", "1", NULL), "!NOGROUP", 8), 0);
}
END_TEST

START_TEST(keys_of_a_deleted_stream)
{
    static const char keys[] = "'g', 'f', 'l', 't', 'r', 's'";
    static const char args[] = "'name', 'p:', 'a.*', 'type', 'control', 'me', '90000', ''";
    fill_line();
    server_command(server, "HSET f at 0-0");
    for (int freed = 0; freed < EVENTS; freed += PER_CALL) {
        for (int call = 0; call < 2; call++) { /* the second one finds the stream in use */
            reply_length(EVB_SCRIPT_FEED, keys, args);
            ck_assert_int_eq(server_command(server, "XLEN g"), PER_CALL);
            ck_assert_int_eq(server_command(server, "HEXISTS f orphans"),
                             freed + PER_CALL < EVENTS);
        }
        for (int i = 1; i <= PER_CALL; i++) /* handled */
            ck_assert_int_eq(server_command(server, "ZREM l %016d", freed + i), 1);
        server_command(server, "XTRIM g MAXLEN 0");
    }
}
END_TEST

START_TEST(dead_letters_behind_small_events)
{
    for_each_event("redis.call('XADD', 's', id, 'c', 'a.dead', 'e', "
                   "'{\"id\":\"i\",\"dead.group\":\"g\"}' .. e)");
    server_command(server, "XADD s 99-1 c a e {}");
    int length = reply_length(EVB_SCRIPT_LETTERS, "'d', 's', 't', 'l', 'o', 'e', 'n'",
                              "'history', '+', '-', '', ''");
    ck_assert_int_eq((length - 4) / 3, PER_CALL);
}
END_TEST

/* Only the entries that it reads can be counted as redelivered. */
START_TEST(group_statistics)
{
    server_command(server, "XGROUP CREATE g evbus 0 MKSTREAM");
    for_each_event("redis.call('XADD', 'g', id, 'e', e, 'a', 1, 'd', 0)");
    ck_assert_int_eq(strncmp(run(EVB_SCRIPT_GROUP, "1", "g", "1000", NULL), "{12 0 2 0 ", 10), 0);
    ck_assert_int_eq(calls_of("xrange"), PER_CALL + 1); /* and one for the age */
}
END_TEST

static void add_redelivered(int count, int size)
{
    server_command(server, "EVAL %s 0 %d %d",
                   "for _ = 1, ARGV[1] do "
                   "redis.call('XADD', 'g', '*', 'e', ('x'):rep(ARGV[2]), 'a', 1, 'd', 0) end",
                   count, size);
}

static const struct {
    int small, large, most_reads;
    const char *counts;
} backlogs[] = {{9, 0, 4, "{9 0 9 "}, {1100, 0, 130, "{1100 0 1000 "}, {3, EVENTS, 3, "{15 0 5 "}};

START_TEST(group_statistics_read_small_entries_in_pages)
{
    server_command(server, "XGROUP CREATE g evbus 0 MKSTREAM");
    add_redelivered(backlogs[_i].small, 100);
    add_redelivered(backlogs[_i].large, SIZE);
    run(EVB_SCRIPT_GROUP, "1", "g", "1000", NULL);
    ck_assert_msg(strstr(story, backlogs[_i].counts), "%s", story);
    ck_assert_int_le(calls_of("xrange"), backlogs[_i].most_reads);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("redis script bytes");
    TCase *tests = tcase_create("redis script bytes");
    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, every_text_fits_80_kib);
    tcase_add_test(tests, due_events);
    tcase_add_test(tests, due_events_of_another_bus);
    tcase_add_test(tests, requeued_entries);
    tcase_add_test(tests, acknowledged_entries_with_keys);
    tcase_add_test(tests, entries_of_a_deleted_consumer);
    tcase_add_test(tests, fetched_entries);
    tcase_add_test(tests, keys_of_a_deleted_stream);
    tcase_add_test(tests, dead_letters_behind_small_events);
    tcase_add_test(tests, group_statistics);
    tcase_add_loop_test(tests, group_statistics_read_small_entries_in_pages, 0, 3);
    return suite_run(suite, argc, argv);
}
