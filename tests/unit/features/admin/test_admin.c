/* test_admin.c - what operators ask: answers, refusals, answers that are lost, want of memory. */
#include "base/json.h"
#include "base/list.h"
#include "fixtures/bus.h"

#define REGISTRY                                                                                   \
    "*2\r\n$1\r\n0\r\n*4\r\n$0\r\n\r\n$1\r\n1\r\n$16\r\nevbus:events:job\r\n"                      \
    "$31\r\ng=9999999999999 h=9999999999999\r\n"
#define GROUP "*10\r\n:3\r\n:2\r\n:1\r\n:1\r\n:9\r\n:0\r\n:7\r\n$3\r\nm\"1\r\n:2\r\n:40\r\n"
#define LETTERS                                                                                    \
    "*4\r\n$%d\r\n%s\r\n"                                                                          \
    "*4\r\n$16\r\nevbus:events:job\r\n$1\r\ng\r\n:1\r\n:4\r\n"                                     \
    "*4\r\n$17\r\nevbus:events:gone\r\n$1\r\ng\r\n:0\r\n:4\r\n"                                    \
    "*4\r\n$16\r\nevbus:events:old\r\n$1\r\nx\r\n:1\r\n:0\r\n"

static const char *answer;  /* to the script of letters; "": silence */
static char token[2][40];   /* of the last calls */
static char envelope[1000]; /* of the last retry */
static int calls, pages;
static evbus_event *letter;

static char *on_eval(char **word, int count, void *user)
{
    char *reply = NULL;
    int keys = atoi(word[2]);
    (void)user;
    if (keys == 1 && strstr(word[3], "group:{0}:")) {
        reply = strdup(GROUP);
    } else if (keys == 7 && count == 12) {
        const char *more = pages++ % 2 ? "" : "history 0 5-1";
        ck_assert_str_eq(word[11], pages % 2 ? "" : "history 0 5-1");
        ck_assert_int_gt(asprintf(&reply, LETTERS, (int)strlen(more), more), 0);
    } else if (!strcmp(word[3], "evbus:dead:{0}")) {
        snprintf(token[calls++ % 2], sizeof token[0], "%s", word[4 + keys]);
        snprintf(envelope, sizeof envelope, "%s", word[count - 3]);
        reply = strdup(answer);
    } else {
        reply = strdup("-ERR not here\r\n");
    }
    return reply;
}

static char why[400]; /* of the last error */

static void on_done(int result, void *user)
{
    (void)user;
    snprintf(why, sizeof why, "%s", result < 0 ? evbus_last_error() : "");
    tell("%d ", result);
}

static void on_text(const char *text, int error, void *user)
{
    (void)user;
    ck_assert((error == 0) == (text != NULL));
    snprintf(why, sizeof why, "%s", error < 0 ? evbus_last_error() : "");
    tell("%d%s ", error, text ? text : "");
}

static void begin(void)
{
    setup();
    answer = ":1\r\n";
    scripted_eval(server, on_eval, NULL);
    scripted_answer(server, "HSCAN", REGISTRY, 0);
    letter = evbus_event_new("job.dead");
    evbus_event_set_id(letter, "l-1");
    evbus_event_set_attr(letter, "dead.group", "g");
    evbus_event_set_attr(letter, "dead.id", "e-1");
    evbus_event_set_attr(letter, "userId", "7");
    bus = open_on(1, "history.enabled", "no", "reconnect.backoff.max", "10ms", NULL);
    await_mode(EVBUS_MODE_HYBRID);
}

static void finish(void)
{
    evbus_event_unref(letter);
    teardown();
}

static const struct {
    const char *reply, *story, *says;
} replies[] = {
    {":1\r\n", "1 ", ""},
    {":0\r\n", "0 ", ""},
    {":-1\r\n", "-8 ", "no group g of job any more"},
    {":-2\r\n", "-8 ", "too large for its dead letter"},
    {"+OK\r\n", "-9 ", "protocol error"},
    {"-NOPERM this user has no permissions to run the 'eval' command\r\n", "-12 ", "+eval"},
    {"-BUSY Redis is busy running a script\r\n", "-4 ", "right now: BUSY"},
    {"-WRONGTYPE Operation against a key\r\n", "-17 ", "WRONGTYPE"},
};

START_TEST(answered)
{
    char space[] = " ";
    answer = replies[_i].reply;
    ck_assert_int_eq(evbus_dead_retry_async(bus, letter, on_done, NULL), 0);
    expect(""); /* never from inside the call */
    await(space);
    expect(replies[_i].story);
    ck_assert_msg(strstr(why, replies[_i].says), "%s", why);
}
END_TEST

START_TEST(retry_escapes_the_position)
{
    char done[] = "1 ";
    evbus_event_set_attr(letter, "dead.position", "1\"2");
    ck_assert_int_eq(evbus_dead_retry_async(bus, letter, on_done, NULL), 0);
    await(done);
    ck_assert_msg(!evb_json_check(envelope, strlen(envelope), NULL), "%s", envelope);
    ck_assert_msg(strstr(envelope, ",\"position\":\"1\\\"2\"}"), "%s", envelope);
}
END_TEST

static bool has_asked(void *times)
{
    return calls >= *(int *)times;
}

/* It may have been done: the next connection is asked by the same name. */
START_TEST(answer_is_lost)
{
    int once = 1;
    char done[] = "1 ";
    answer = "";
    ck_assert_int_eq(evbus_dead_drop_async(bus, letter, on_done, NULL), 0);
    ck_assert(run_until(base, has_asked, &once, suite_patience(10000)));
    answer = ":1\r\n";
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    await(done);
    expect("1 ");
    ck_assert_int_eq(calls, 2);
    ck_assert_str_eq(token[0], token[1]);
    ck_assert_int_eq(evbus_dead_drop_async(bus, letter, on_done, NULL), 0);
    await(done);
    ck_assert_str_ne(token[0], token[1]);
}
END_TEST

START_TEST(closed)
{
    int once = 1;
    answer = "";
    ck_assert_int_eq(evbus_dead_drop_async(bus, letter, on_done, NULL), 0);
    ck_assert(run_until(base, has_asked, &once, suite_patience(10000)));
    evbus_free(bus);
    expect("-7 ");
    bus = NULL;
}
END_TEST

START_TEST(away)
{
    char told[] = "-4 ";
    scripted_listen(server, false);
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    await_mode(EVBUS_MODE_DEGRADED);
    ck_assert_int_eq(evbus_groups_json_async(bus, NULL, on_text, NULL), 0);
    await(told);
    ck_assert_msg(strstr(why, "while Redis is unreachable"), "%s", why);
}
END_TEST

#define MEMBERS "\"members\":[{\"name\":\"m\\\"1\",\"in_hand\":2,\"silent_ms\":40}]"
#define JOB(group, dead, dropped)                                                                  \
    "{\"type\":\"job\",\"group\":\"" group "\",\"waiting\":3,\"in_hand\":2,\"again\":1,"           \
    "\"dead\":" dead ",\"retrying\":1,\"dead_dropped\":" dropped                                   \
    ",\"oldest_ms\":9,\"lost_at_ms\":0,\"paused\":false,\"limit\":0,\"copying\":false,"            \
    "\"uncopied\":0,\"bytes\":7," MEMBERS "}"
#define OLD                                                                                        \
    "{\"type\":\"old\",\"group\":\"x\",\"waiting\":0,\"in_hand\":0,\"again\":0,\"dead\":2,"        \
    "\"retrying\":0,\"dead_dropped\":0,\"oldest_ms\":0,\"lost_at_ms\":0,\"paused\":false,"         \
    "\"limit\":0,\"copying\":false,\"uncopied\":0,\"bytes\":0,\"members\":[]}"

START_TEST(groups)
{
    char done[] = "] ";
    ck_assert_int_eq(evbus_groups_json_async(bus, NULL, on_text, NULL), 0);
    await(done);
    expect("0[" JOB("g", "2", "8") "," JOB("h", "0", "0") "," OLD "] ");
    ck_assert_int_eq(evbus_groups_json_async(bus, "old", on_text, NULL), 0);
    await(done);
    expect("0[" OLD "] ");
}
END_TEST

START_TEST(refused)
{
    evbus_event *plain = evbus_event_new("job"), *unread = evbus_event_new("job.dead");
    evbus_event_set_id(unread, "l-2");
    evbus_event_set_attr(unread, "dead.group", "g");
    ck_assert_int_eq(evbus_dead_retry_async(bus, NULL, on_done, NULL), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_dead_retry_async(NULL, letter, on_done, NULL), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_dead_retry_async(bus, letter, NULL, NULL), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_dead_retry_async(bus, plain, on_done, NULL), EVBUS_EINVAL);
    ck_assert_msg(strstr(evbus_last_error(), "type job is not a dead letter"), "%s",
                  evbus_last_error());
    ck_assert_int_eq(evbus_dead_retry_async(bus, unread, on_done, NULL), EVBUS_EINVAL);
    ck_assert_msg(strstr(evbus_last_error(), "can only be dropped"), "%s", evbus_last_error());
    ck_assert_int_eq(evbus_groups_json_async(bus, "a..b", on_text, NULL), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_groups_json_async(bus, "a", NULL, NULL), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_dead_drop(bus, letter, 100), EVBUS_EDEADLK);
    ck_assert_ptr_null(evbus_groups_json(bus, NULL, 0));
    ck_assert_int_eq(evbus_last_code(), EVBUS_ETIMEDOUT);
    evbus_free(bus);
    bus = open_on(0, NULL);
    ck_assert_int_eq(evbus_dead_drop_async(bus, letter, on_done, NULL), EVBUS_ENOTSUP);
    evbus_event_unref(plain);
    evbus_event_unref(unread);
}
END_TEST

static bool has_used_cursor(void *command)
{
    return strstr(scripted_last(server, command), " 17 ") != NULL;
}

/* After a restart or a failover, the cursor would skip keys. 0: durables. 1: groups. */
START_TEST(scan_restarts_on_a_new_connection)
{
    char space[] = " ", *command = _i ? "HSCAN" : "SCAN";
    scripted_answer(server, _i ? "HSCAN evbus:group:{0}" : "SCAN 0", "*2\r\n$2\r\n17\r\n*0\r\n", 1);
    scripted_answer(server, command, "", 0);
    ck_assert_int_eq(_i ? evbus_groups_json_async(bus, NULL, on_text, NULL)
                        : evbus_durables_json_async(bus, on_text, NULL),
                     0);
    ck_assert(run_until(base, has_used_cursor, command, suite_patience(10000)));
    scripted_answer(server, command, "*2\r\n$1\r\n0\r\n*0\r\n", 0);
    scripted_close(server, SCRIPTED_PUBLISHER);
    await(space);
    ck_assert_msg(story[0] == '0', "%s", story);
    ck_assert(!has_used_cursor(command));
}
END_TEST

enum { ROWS = 200 };
enum listed { GROUP_ROWS, HOLDER_ROWS, LAG_ROWS, NO_ROWS };
static enum listed withheld; /* the reads that get no reply */

static char *on_row(char **word, int count, void *user)
{
    static const char *const rows[] = {
        [GROUP_ROWS] = GROUP,
        [HOLDER_ROWS] = "*5\r\n:9\r\n:0\r\n$0\r\n\r\n:0\r\n*3\r\n$0\r\n\r\n$3\r\n1-1\r\n:0\r\n",
        [LAG_ROWS] = ("*7\r\n$5\r\nlarge\r\n$0\r\n\r\n$3\r\n2-4\r\n:0\r\n"
                      "$3\r\n2-2\r\n$1\r\nc\r\n$2\r\n99\r\n")};
    enum listed kind = strstr(word[3], "group:{0}:")     ? GROUP_ROWS
                       : strstr(word[3], "durable:{0}:") ? HOLDER_ROWS
                       : strstr(word[3], "history:{0}")  ? LAG_ROWS
                                                         : NO_ROWS;
    if (kind == NO_ROWS)
        return on_eval(word, count, user);
    if (kind == LAG_ROWS && count == 6) /* measure_rest.lua */
        return strdup(":0\r\n");
    calls += kind == withheld;
    return strdup(kind == withheld ? "" : rows[kind]);
}

static void count_rows(const char *text, int error, void *part)
{
    int count = 0;
    for (; text && (text = strstr(text, part)); text++)
        count++;
    tell("%d %d.", error, count);
}

/* All rows are requested before the first reply, and again on the next connection. */
START_TEST(rows_are_pipelined)
{
    int all = ROWS;
    char done[] = ".", lag[] = "\"lag_events\":3,", waiting[] = "\"waiting\":3,";
    struct evb_buf page = {0};
    evb_buf_printf(&page, "*2\r\n$1\r\n0\r\n*%d\r\n", _i == GROUP_ROWS ? 2 * ROWS : ROWS);
    for (int i = 0; i < ROWS; i++)
        evb_buf_printf(&page,
                       _i == GROUP_ROWS ? "$16\r\nevbus:events:%03d\r\n$15\r\ng=9999999999999\r\n"
                                        : "$21\r\nevbus:durable:{0}:%03d\r\n",
                       i);
    scripted_answer(server, _i == GROUP_ROWS ? "HSCAN" : "SCAN", page.data, 0);
    scripted_eval(server, on_row, NULL);
    withheld = (enum listed)_i;
    ck_assert_int_eq(_i == GROUP_ROWS ? evbus_groups_json_async(bus, NULL, count_rows, waiting)
                                      : evbus_durables_json_async(bus, count_rows, lag),
                     0);
    ck_assert_msg(run_until(base, has_asked, &all, suite_patience(10000)), "%d calls", calls);
    withheld = NO_ROWS;
    scripted_close(server, SCRIPTED_PUBLISHER);
    await(done);
    expect("0 200.");
    evb_buf_fini(&page);
}
END_TEST

/* Each call ends with one result, whichever allocation fails. */
START_TEST(without_memory)
{
    char space[] = " ";
    bool failed = true;
    for (long n = 0; failed; n++) {
        story[0] = '\0';
        pages = 0;
        failing_at(n, false);
        int rc = _i ? evbus_groups_json_async(bus, NULL, on_text, NULL)
                    : evbus_dead_retry_async(bus, letter, on_done, NULL);
        if (rc == 0)
            await(space);
        failed = failing_off();
        ck_assert_msg(rc == 0 || rc == EVBUS_ENOMEM, "%ld: %d", n, rc);
        ck_assert_msg(failed || story[0] == '0' || story[0] == '1', "%ld: %s", n, story);
        ck_assert_int_lt(n, 1000);
        await_mode(EVBUS_MODE_HYBRID);
    }
}
END_TEST

static void expect_refusal(int rc, int code, const char *text)
{
    ck_assert_msg(rc == code && strstr(evbus_last_error(), text), "%d: %s", rc, evbus_last_error());
}

START_TEST(bad_job_queries_and_cancellations_say_why)
{
    static const char *const queries[][2] = {
        {"state=scheduled group=g", "leave out group"},
        {"count=yes", "requires state=scheduled"},
        {"state=scheduled count=yes id=a", "no other filter"},
        {"cursor=next", "cursor of the previous page"},
        {"cursor=9.3.0.0.0.0.", "cursor of the previous page"}, /* of a Cluster */
    };
    for (size_t i = 0; i < EVB_COUNT(queries); i++)
        expect_refusal(evbus_jobs_json_async(bus, queries[i][0], on_text, NULL), EVBUS_EINVAL,
                       queries[i][1]);
    expect_refusal(evbus_cancel_async(bus, NULL, "a", on_done, NULL), EVBUS_EINVAL, "no type");
    expect_refusal(evbus_cancel_async(bus, "job", NULL, on_done, NULL), EVBUS_EINVAL, "no id");
    expect_refusal(evbus_cancel_async(bus, "", "a", on_done, NULL), EVBUS_EINVAL, "type");
    turn();
    expect("");
}
END_TEST

START_TEST(malformed_listing_is_an_error)
{
    char space[] = " ";
    scripted_answer(server, "HSCAN", "*1\r\n:1\r\n", 0);
    scripted_answer(server, "SCAN", "*1\r\n:1\r\n", 0);
    int rc = _i == 0   ? evbus_jobs_json_async(bus, "", on_text, NULL)
             : _i == 1 ? evbus_groups_json_async(bus, NULL, on_text, NULL)
                       : evbus_durables_json_async(bus, on_text, NULL);
    ck_assert_int_eq(rc, 0);
    await(space);
    expect("-9 ");
    ck_assert_msg(strstr(why, "malformed reply"), "%s", why);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("admin");
    TCase *tests = tcase_create("admin");
    tcase_add_checked_fixture(tests, begin, finish);
    tcase_set_timeout(tests, 60);
    tcase_add_loop_test(tests, answered, 0, (int)EVB_COUNT(replies));
    tcase_add_test(tests, retry_escapes_the_position);
    tcase_add_test(tests, answer_is_lost);
    tcase_add_test(tests, closed);
    tcase_add_test(tests, away);
    tcase_add_test(tests, groups);
    tcase_add_test(tests, refused);
    tcase_add_loop_test(tests, scan_restarts_on_a_new_connection, 0, 2);
    tcase_add_loop_test(tests, rows_are_pipelined, 0, NO_ROWS);
    tcase_add_loop_test(tests, without_memory, 0, 2);
    tcase_add_test(tests, bad_job_queries_and_cancellations_say_why);
    tcase_add_loop_test(tests, malformed_listing_is_an_error, 0, 3);
    suite_add_tcase(suite, tests);
    return run(suite);
}
