/* test_reader.c - from a position to what is live: pages, holes, what comes meanwhile, what
 * stops it. "lost:<loss>:<from>:<at most>" and "failed:<why>" stand in the story, too. */
#include "fixtures/history.h"

static struct evb_reader reader;
static struct evb_cursor cursor;
static int64_t room;
static const char *stops_at; /* the word in the story at which a hook stops the reader */
static bool starts_again;    /* and starts it from the beginning */
static int refuses, refused; /* so often this one is refused */
static enum evb_taken refusal;

__attribute__((format(printf, 1, 2))) static void did(const char *format, ...)
{
    char word[200];
    va_list args;
    va_start(args, format);
    vsnprintf(word, sizeof word, format, args);
    va_end(args);
    tell("%s ", word);
    if (!stops_at || strcmp(word, stops_at) != 0)
        return;
    stops_at = NULL;
    if (starts_again) {
        evb_cursor_set_time(&cursor, "", 0);
        evb_reader_start(&reader);
    } else {
        evb_reader_stop(&reader);
    }
}

static enum evb_taken reader_entry(struct evb_position at, const struct evb_reply *channel,
                                   const struct evb_reply *text, void *user)
{
    ck_assert_ptr_eq(user, &room);
    ck_assert_str_eq(channel->text, "a");
    ck_assert_int_eq(strncmp(text->text, "{\"node\":\"fedcba9876543210\"", 26), 0);
    if (refuses && (int)at.n == refused) {
        refuses--;
        did("no%d", (int)at.n);
        return refusal;
    }
    did("e%d", (int)at.n);
    return EVB_TAKEN;
}

static enum evb_taken reader_held(evbus_event *event, void *user)
{
    ck_assert_ptr_eq(user, &room);
    if (refuses && (int)event->position.n == refused) {
        refuses--;
        did("no%d", (int)event->position.n);
        return refusal;
    }
    did("h%d", (int)event->position.n);
    return EVB_TAKEN;
}

static int64_t reader_room(void *user)
{
    ck_assert_ptr_eq(user, &room);
    return room;
}

enum { BEGAN_MS = 1000 }; /* the keeper's history, by its epoch */

static void reader_lost(const struct evb_lost *lost, void *user)
{
    ck_assert_ptr_eq(user, &room);
    did("lost:%s:%d:%d", evb_loss_name(lost->loss),
        (int)(lost->from_ms > BEGAN_MS ? lost->from_ms - KEEPER_MS : 0), (int)lost->count);
}

static void reader_live(void *user)
{
    ck_assert_ptr_eq(user, &room);
    ck_assert(!reader.running);
    did("live");
}

static void reader_failed(const char *error, void *user)
{
    ck_assert_ptr_eq(user, &room);
    did("failed:%s", error);
    evb_reader_skip(&reader);
}

static const char *wanted; /* NULL: all types */

static const char *reader_wants(struct evb_buf *patterns, void *user)
{
    (void)user;
    if (wanted)
        evb_buf_text(patterns, wanted);
    return "p:";
}

static const struct evb_reader_hooks reader_hooks = {reader_entry, reader_held, reader_room,
                                                     reader_lost,  reader_live, reader_failed,
                                                     reader_wants, NULL};

static void begin(void)
{
    setup_history();
    come_up_keeping();
    when_ready = NULL;
    room = 1000;
    wanted = NULL;
    evb_reader_init(&reader, &redis.stream, &redis.asks, &cursor, &reader_hooks, &room);
}

static void end(void)
{
    evb_reader_stop(&reader);
    teardown_history();
}

static void start_reader(bool missed)
{
    evb_loop_begin(&loop);
    if (missed)
        evb_cursor_miss(&cursor);
    evb_reader_start(&reader);
    evb_loop_end(&loop);
}

static void read_from(int n, bool exact)
{
    struct evb_position at = {n ? (uint64_t)KEEPER_MS + (uint64_t)n : 0, (uint64_t)n};
    evb_cursor_set(&cursor, "", at);
    cursor.exact = exact;
    start_reader(false);
}

static void go(void)
{
    evb_loop_begin(&loop);
    evb_reader_go(&reader);
    evb_loop_end(&loop);
}

static bool is_quiet(void *unused)
{
    (void)unused;
    return !reader.asked;
}

static void expect_quiet(const char *want)
{
    ck_assert_msg(run_until(base, is_quiet, NULL, 20000), "%s", story);
    expect_story(want);
}

#define OTHER "fedcba9876543210" /* whose event n has the number n */

/* Fallen behind at entry 3 with the epoch of a history before, for no fence has told of this
 * one: the event that it heard is there, and nothing was lost. Who was at entry 2 of another
 * history has. */
START_TEST(an_epoch_behind)
{
    struct evb_position at = {(uint64_t)KEEPER_MS + 2, 2}, heard = {(uint64_t)KEEPER_MS + 3, 3};
    happen("p5");
    evb_cursor_set(&cursor, "another", at);
    if (_i == 0)
        evb_cursor_hear(&cursor, heard, evb_print(OTHER, 3));
    start_reader(_i == 0);
    expect_quiet(_i ? "lost:flushed:2:-1 e1 e2 e3 e4 e5 live " : "e3 e4 e5 live ");
}
END_TEST

/* Entry 2 is proven, what these say was heard since, the newest last; then this happened. */
static const struct {
    const char *what, *happened;
    struct {
        int ms, n, number;
    } heard[2];
    bool missed;
    const char *story;
} steps[] = {
    {"as it was", "", {{3, 3, 3}, {4, 4, 4}}, false, "e5 live "},
    {"the last had no room", "", {{3, 3, 3}, {4, 4, 4}}, true, "e4 e5 live "},
    {"forged: far ahead",
     "",
     {{3, 3, 3}, {999999, 77, 4}},
     false,
     "lost:rolled-back:3:-1 e4 e5 live "},
    {"forged, without room",
     "",
     {{3, 3, 3}, {999999, 77, 4}},
     true,
     "lost:rolled-back:3:-1 e4 e5 live "},
    {"forged: both",
     "",
     {{88888, 7, 3}, {999999, 77, 4}},
     false,
     "lost:rolled-back:2:-1 e3 e4 e5 live "},
    {"true after forged", "", {{999999, 77, 3}, {4, 4, 4}}, false, "e5 live "},
    {"somebody else's event stands there",
     "",
     {{3, 3, 3}, {4, 4, 9}},
     false,
     "lost:rolled-back:3:-1 e4 e5 live "},
    {"the end was lost", "r2", {{3, 3, 3}, {4, 4, 4}}, false, "lost:rolled-back:3:-1 live "},
    {"and others came in its place",
     "r2 p3",
     {{3, 3, 3}, {5, 5, 5}},
     false,
     "lost:rolled-back:3:-1 e4 e5 e6 live "},
    {"all that was heard was",
     "r4 p1",
     {{3, 3, 3}, {4, 4, 4}},
     false,
     "lost:rolled-back:-59998:-1 e1 e2 live "}, /* from a minute before the end */
    {"the end was lost, and the step before it trimmed",
     "r2 t1 p2",
     {{4, 4, 4}, {5, 5, 5}},
     false,
     "lost:rolled-back:2:-1 e3 e4 e5 live "},
    {"let go", "t1", {{3, 3, 3}, {4, 4, 4}}, false, "e5 live "},
    {"let go with one more", "p1 t1", {{3, 3, 3}, {4, 4, 4}}, false, "lost:trimmed:4:1 e6 live "},
};

START_TEST(goes_on_where_it_was)
{
    happen("p5");
    evb_cursor_set(&cursor, "1.5", (struct evb_position){KEEPER_MS + 2, 2});
    for (int i = 0; i < 2; i++)
        evb_cursor_hear(&cursor,
                        (struct evb_position){(uint64_t)(KEEPER_MS + steps[_i].heard[i].ms),
                                              (uint64_t)steps[_i].heard[i].n},
                        evb_print(OTHER, (uint64_t)steps[_i].heard[i].number));
    happen(steps[_i].happened);
    start_reader(steps[_i].missed);
    ck_assert_msg(run_until(base, is_quiet, NULL, 20000), "%s", story);
    ck_assert_msg(!strcmp(story, steps[_i].story), "%s: %s", steps[_i].what, story);
}
END_TEST

/* The last that was heard could not be had, and the reading of it breaks off, too. */
START_TEST(missed_until_it_is_had)
{
    struct evb_position heard = {(uint64_t)KEEPER_MS + 4, 4};
    happen("p5");
    evb_cursor_set(&cursor, "1.5", (struct evb_position){KEEPER_MS + 2, 2});
    evb_cursor_hear(&cursor, heard, evb_print(OTHER, 4));
    refusal = EVB_NO_MEMORY;
    refuses = 1;
    refused = 4;
    start_reader(true);
    expect_quiet("no4 ");
    evb_reader_stop(&reader);
    start_reader(false);
    expect_quiet("e4 e5 live ");
}
END_TEST

/* Event n arrives: not yet published ones are kept now. */
static void arrive(int n, uint32_t size)
{
    evbus_event *event = evb_event_make("a", 1, NULL, 0, false);
    while (published < n)
        others_publish(1, false);
    event->position = (struct evb_position){(uint64_t)KEEPER_MS + (uint64_t)n, (uint64_t)n};
    event->size = size;
    evb_reader_hold(&reader, event);
    evbus_event_unref(event);
}

static void four_and_five(void *unused)
{
    (void)unused;
    arrive(4, 100);
    arrive(5, 100);
}

/* What is not taken comes again: at once where there is room, or when it is told to go on. */
START_TEST(comes_again)
{
    refusal = _i % 2 ? EVB_NO_MEMORY : EVB_NO_ROOM;
    refuses = 1;
    refused = _i < 2 ? 2 : 4;
    happen("p3");
    if (_i >= 2)
        keeper_after(keeper, KEEPER_READ, four_and_five, NULL);
    read_from(0, false);
    expect_quiet(_i == 0   ? "e1 no2 e2 e3 live "
                 : _i == 1 ? "e1 no2 "
                 : _i == 2 ? "e1 e2 e3 no4 e4 e5 live "
                           : "e1 e2 e3 no4 ");
    ck_assert_int_eq(reader.running, _i % 2);
    if (_i % 2 == 0)
        return;
    go();
    expect_quiet(_i == 1 ? "e2 e3 live " : "e4 e5 live ");
}
END_TEST

START_TEST(to_the_end)
{
    redis.stream.set.lease_ms = 10000;
    read_from(0, false);
    expect_quiet("live ");
    happen("p5");
    room = 2; /* the last page is not full */
    read_from(0, true);
    expect_quiet("e1 e2 e3 e4 e5 live ");
    ck_assert_int_eq(keeper_count(keeper, KEEPER_READ), 4);
    read_from(3, true);
    expect_quiet("e4 e5 live "); /* there may be more */
    ck_assert_int_eq(keeper_count(keeper, KEEPER_READ), 6);
    ck_assert_str_eq(keeper_last(keeper, KEEPER_READ),
                     "EVALSHA 2 evbus:history:{0} evbus:history:{0}:state (1000005-5 1 + 2 "
                     "1048576        0 131072");
}
END_TEST

START_TEST(a_page_for_outdated_patterns_is_read_again)
{
    happen("p2");
    wanted = "a";
    read_from(0, true);
    expect_quiet("e1 e2 live ");
    ck_assert_ptr_nonnull(strstr(keeper_last(keeper, KEEPER_READ), " p: a "));
    int before = keeper_count(keeper, KEEPER_READ);
    read_from(0, true);
    wanted = "a\nb";
    expect_quiet("e1 e2 live ");
    ck_assert_int_eq(keeper_count(keeper, KEEPER_READ), before + 2);
    ck_assert_ptr_null(strstr(keeper_last(keeper, KEEPER_READ), " p: "));
}
END_TEST

/* Five were published when this happened; then it is read from there. */
static const struct {
    const char *happened;
    int from;
    bool exact;
    const char *story;
} jumps[] = {
    {"", 2, true, "e3 e4 e5 live "},
    {"", 5, true, "live "},
    {"t2", 3, true, "e4 e5 live "},
    {"t2", 2, true, "lost:trimmed:2:1 e4 e5 live "},
    {"t2", 0, true, "lost:trimmed:0:3 e4 e5 live "},
    {"t2", 2, false, "e4 e5 live "}, /* only a time: nobody knows how many came before */
    {"t0", 2, true, "lost:trimmed:2:3 live "},
    {"t0", 2, false, "live "},
    {"t0", 5, true, "live "},
    {"d", 2, true, "lost:evicted:2:3 live "},
    {"d", 5, true, "live "},
    {"d p1", 2, true, "lost:evicted:2:3 e6 live "},
    {"d p1", 5, true, "e6 live "},
    {"f", 5, true, "lost:rolled-back:5:-1 live "},
    {"f p6", 5, true, "lost:rolled-back:5:-1 e1 e2 e3 e4 e5 e6 live "},
    {"r4", 2, true, "lost:rolled-back:2:-1 e1 live "},
    {"r1 p1", 5, true,
     "lost:rolled-back:-59995:-1 e1 e2 e3 e4 e5 live "}, /* the same number, another entry */
    {"r1 p1 t0", 5, true, "lost:rolled-back:5:-1 live "},
    {"r1 p1", 4, true, "e5 live "},
};

START_TEST(jumps_are_told)
{
    happen("p5");
    happen(jumps[_i].happened);
    read_from(jumps[_i].from, jumps[_i].exact);
    expect_quiet(jumps[_i].story);
    ck_assert(reader.exact); /* from now on each is counted */
}
END_TEST

/* Entry 3 is trimmed, and entry 4 is the oldest. On another master, they may be unrelated. */
static const struct {
    int moved, proven; /* in the time of the entries */
    int64_t ttl_ms;
    const char *story;
} failovers[] = {
    {9, 0, INT64_MAX / 2, "lost:rolled-back:3:-1 no4 e4 e5 live "},
    {2, 0, INT64_MAX / 2, "no4 e4 e5 live "},  /* the entry is from this master */
    {9, 10, INT64_MAX / 2, "no4 e4 e5 live "}, /* this master has confirmed it */
    {9, 0, 1, "no4 e4 e5 live "},              /* it has expired */
};

START_TEST(consecutive_numbers_prove_nothing_after_a_failover)
{
    happen("p5 t2");
    redis.stream.moved_ms = KEEPER_MS + failovers[_i].moved;
    redis.stream.facts.server_ms = KEEPER_MS + 20;
    redis.stream.retention.limit[EVB_LIMIT_AGE] = failovers[_i].ttl_ms;
    evb_cursor_set(&cursor, "", (struct evb_position){KEEPER_MS + 3, 3});
    cursor.proven_ms = failovers[_i].proven ? KEEPER_MS + failovers[_i].proven : 0;
    refuses = 1;
    refused = 4;
    refusal = EVB_NO_ROOM;
    start_reader(false);
    expect_quiet(failovers[_i].story);
}
END_TEST

static void happen_now(void *words)
{
    happen(words);
}

/* The first page has its head and tail; then this happens. */
START_TEST(jumps_between_pages)
{
    char one_left[] = "t1", none_left[] = "t0";
    happen("p5");
    room = 2;
    keeper_after(keeper, KEEPER_READ, happen_now, _i ? one_left : none_left);
    read_from(0, false);
    expect_quiet(_i ? "e1 e2 lost:trimmed:2:2 e5 live " : "e1 e2 lost:trimmed:2:3 live ");
}
END_TEST

/* ---- what comes live meanwhile ---- */

static void some_arrive(void *unused)
{
    (void)unused;
    for (int n = 2; n <= 4; n++) /* 2 stands in the page */
        arrive(n, 100);
    arrive(3, 100); /* SUBSCRIBE and PSUBSCRIBE send it twice: who gets them can tell */
}

/* Nothing is missing within a stream whose count went back, nor at its end. */
START_TEST(counted_back)
{
    happen("p4 b2");
    room = _i ? 3 : 1000;
    read_from(0, false);
    expect_quiet("e1 e2 e3 e4 live ");
    happen("p2");
    read_from(0, true);
    expect_quiet("e1 e2 e3 e4 e3 e4 live ");
    read_from(4, true);
    expect_quiet("e3 e4 live ");
}
END_TEST

START_TEST(held_back)
{
    happen("p2");
    keeper_after(keeper, KEEPER_READ, some_arrive, NULL);
    room = _i ? 2 : 3;
    read_from(0, false); /* the page was not the last: the next has them */
    expect_quiet(_i ? "e1 e2 e3 e4 live " : "e1 e2 h3 h4 h3 live ");
    ck_assert_uint_eq(reader.held_count, 0);
}
END_TEST

static void too_large(void *unused)
{
    (void)unused;
    for (int n = 3; n <= 7; n++)
        arrive(n, 1 << 20);
}

static void too_many(void *unused)
{
    (void)unused;
    for (int i = 0; i < 65537; i++)
        arrive(i < 65536 ? 3 : 4, 0);
}

static void no_memory(void *unused)
{
    (void)unused;
    others_publish(1, false);
    evbus_event *event = evb_event_make("a", 1, NULL, 0, false);
    event->position = (struct evb_position){KEEPER_MS + 3, 3};
    failing_at(0, false);
    evb_reader_hold(&reader, event);
    ck_assert(failing_off());
    evbus_event_unref(event);
    arrive(4, 100); /* there is memory again, but 3 comes first */
}

/* What cannot be held back is read: nothing is lost, nothing comes twice. */
START_TEST(overflow)
{
    static void (*const ways[])(void *) = {too_large, too_many, no_memory};
    happen("p2");
    keeper_after(keeper, KEEPER_READ, ways[_i], NULL);
    read_from(0, false);
    expect_quiet(_i ? "e1 e2 e3 e4 live " : "e1 e2 e3 e4 e5 e6 e7 live ");
    ck_assert_int_eq(keeper_count(keeper, KEEPER_READ), 2);
}
END_TEST

START_TEST(no_room)
{
    happen("p3");
    room = 0;
    read_from(0, false);
    ck_assert(!reader.asked && reader.running);
    arrive(4, 100); /* will be read */
    expect_quiet("");
    room = 2;
    go();
    go(); /* one page at a time */
    ck_assert_uint_eq(redis.asks.count, 1);
    room = 0;
    expect_quiet("e1 e2 ");
    room = 9;
    go();
    expect_quiet("e3 e4 live ");
    go();
    ck_assert(!reader.asked);
}
END_TEST

/* ---- what stops it ---- */

static const struct {
    const char *at;
    bool again;
    const char *story;
} stops[] = {
    {"lost:trimmed:0:1", false, "lost:trimmed:0:1 "},
    {"e2", false, "lost:trimmed:0:1 e2 "},
    {"h4", false, "lost:trimmed:0:1 e2 e3 h4 "},
    {"live", false, "lost:trimmed:0:1 e2 e3 h4 h5 live "},
    {"lost:trimmed:0:1", true, "lost:trimmed:0:1 e2 e3 e4 e5 live "},
    {"e3", true, "lost:trimmed:0:1 e2 e3 e2 e3 e4 e5 live "},
    {"h4", true, "lost:trimmed:0:1 e2 e3 h4 e2 e3 e4 e5 live "},
    {"live", true, "lost:trimmed:0:1 e2 e3 h4 h5 live e2 e3 e4 e5 live "},
};

START_TEST(stopped_by_a_hook)
{
    happen("p3 t2");
    keeper_after(keeper, KEEPER_READ, four_and_five, NULL);
    stops_at = stops[_i].at;
    starts_again = stops[_i].again;
    read_from(0, true);
    expect_quiet(stops[_i].story);
    ck_assert(!reader.running);
}
END_TEST

START_TEST(stopped_while_asked)
{
    happen("p3");
    read_from(0, false);
    evb_reader_stop(&reader);
    ck_assert(!reader.running && !reader.asked);
    read_from(2, false); /* the first page's reply is nobody's */
    expect_quiet("e3 live ");
}
END_TEST

/* What was held back is dropped; it goes on where it was when there is a link again. */
START_TEST(link_is_lost)
{
    char ready[] = "ready ", backoff[] = "backoff ";
    happen("p4");
    room = 2;
    scripted_listen(server, false);
    read_from(0, false);
    while (!strstr(story, "e2"))
        event_base_loop(base, EVLOOP_ONCE);
    ck_assert(reader.asked);
    arrive(5, 100);
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    await_story(backoff);
    ck_assert(reader.running && !reader.asked && reader.held_count == 0);
    scripted_listen(server, true);
    await_story(ready);
    story[0] = '\0';
    go();
    expect_quiet("e3 e4 e5 live ");
}
END_TEST

START_TEST(script_is_forgotten)
{
    happen("p2");
    read_from(1, true);
    expect_quiet("e2 live ");
    keeper_forget(keeper);
    read_from(0, true);
    run_for(base, 1);
    expect_quiet("e1 e2 live ");
    ck_assert_int_eq(keeper_count(keeper, KEEPER_READ), 3);
}
END_TEST

#define HEAD "$3\r\nend\r\n$1\r\nE\r\n$9\r\n1000001-1\r\n"
static const struct {
    const char *reply, *story;
} replies[] = {
    {"-NOPERM this user\r\n", "failed:NOPERM this user h3 live "},
    {"+OK\r\n", "failed:the reply is not a page of entries h3 live "},
    {"*1\r\n:1\r\n", "failed:the reply is not a page of entries h3 live "},
    {"*4\r\n" HEAD "$1\r\n0\r\n", "failed:the reply is not a page of entries h3 live "},
    {"*5\r\n" HEAD ":0\r\n$1\r\na\r\n", "failed:the reply is not a page of entries h3 live "},
    {"*7\r\n" HEAD ":0\r\n$1\r\na\r\n$-1\r\n$1\r\nb\r\n",
     "failed:the reply is not a page of entries h3 live "},
    /* an entry of somebody else's has no place among ours */
    {"*7\r\n" HEAD ":0\r\n$1\r\nx\r\n$1\r\na\r\n$1\r\nb\r\n", "h3 live "},
};

/* Skipped, what was held back comes for all that. */
START_TEST(fails)
{
    happen("p2");
    keeper_answer(keeper, KEEPER_READ, replies[_i].reply, 1);
    read_from(0, false);
    arrive(3, 100);
    expect_quiet(replies[_i].story);
    ck_assert(!reader.running);
    go();
    ck_assert(!reader.asked);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("redis reader");
    TCase *tests = tcase_create("redis reader");

    suite_add_tcase(suite, tests);
    tcase_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, begin, end);
    tcase_add_test(tests, to_the_end);
    tcase_add_test(tests, a_page_for_outdated_patterns_is_read_again);
    tcase_add_loop_test(tests, an_epoch_behind, 0, 2);
    tcase_add_loop_test(tests, goes_on_where_it_was, 0, (int)EVB_COUNT(steps));
    tcase_add_test(tests, missed_until_it_is_had);
    tcase_add_loop_test(tests, comes_again, 0, 4);
    tcase_add_loop_test(tests, jumps_are_told, 0, (int)EVB_COUNT(jumps));
    tcase_add_loop_test(tests, consecutive_numbers_prove_nothing_after_a_failover, 0,
                        (int)EVB_COUNT(failovers));
    tcase_add_loop_test(tests, jumps_between_pages, 0, 2);
    tcase_add_loop_test(tests, counted_back, 0, 2);
    tcase_add_loop_test(tests, held_back, 0, 2);
    tcase_add_loop_test(tests, overflow, 0, 3);
    tcase_add_test(tests, no_room);
    tcase_add_loop_test(tests, stopped_by_a_hook, 0, (int)EVB_COUNT(stops));
    tcase_add_test(tests, stopped_while_asked);
    tcase_add_test(tests, link_is_lost);
    tcase_add_test(tests, script_is_forgotten);
    tcase_add_loop_test(tests, fails, 0, (int)EVB_COUNT(replies));
    return run_suite(suite);
}
