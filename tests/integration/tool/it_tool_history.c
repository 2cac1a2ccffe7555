/* it_tool_history.c - evbus history and evbus tail, run as a user would. */
#include "harness/bus.h"
#include "harness/program.h"
#include "harness/server.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <jansson.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { WORDS = 16, WIDTH = 80 };

static struct server *server;

static void start_server(void)
{
    server = server_start(NULL);
    program_set_patience();
}

static void end_server(void)
{
    server_free(server);
    server = NULL;
}

/* evbus -s SOCKET WORD...; without a server, nothing listens on the socket. */
static struct program *start_words(const char *input, const char *word, va_list words)
{
    char *argv[WORDS] = {(char *)program_built("evbus")};
    char absent[128];
    int count = 1;
    snprintf(absent, sizeof absent, "%s/nobody", suite_folder());
    argv[count++] = "-s";
    argv[count++] = server ? server->socket : absent;
    for (; word; word = va_arg(words, const char *)) {
        ck_assert_int_lt(count, WORDS - 1);
        argv[count++] = (char *)word;
    }
    return program_start_tool(input, argv);
}

static struct program *start(const char *word, ...)
{
    va_list words;
    va_start(words, word);
    struct program *program = start_words(NULL, word, words);
    va_end(words);
    return program;
}

static struct program *run(int status, const char *input, const char *word, ...)
{
    va_list words;
    va_start(words, word);
    struct program *program = start_words(input, word, words);
    va_end(words);
    program_end(program);
    if (program->status != status)
        ck_abort_msg("evbus %s: exit %d, not %d; out: %.1500s\nerr: %.1500s", word, program->status,
                     status, program->out, program->err);
    return program;
}

static void contains(const char *text, const char *part)
{
    if (!strstr(text, part))
        ck_abort_msg("no \"%s\" in: %.1500s", part, text);
}

/* ---- traces ---- */

#define LINE(id, type, at, source, correlation, data)                                              \
    "{\"eventId\":\"" id "\",\"type\":\"" type "\",\"version\":\"1.0\",\"timestamp\":\"" at        \
    "\",\"source\":\"" source "\",\"correlationId\":\"" correlation "\",\"data\":" data "}\n"

#define CAUSE(id) ",\"evbuscause\":\"" id "\"" /* follows the data of a LINE */

static const char log_text[] =
    LINE("1", "order.new", "2026-01-02T03:04:05.000Z", "shop", "c-1",
         "{\"items\":[\"a long list of things\",\"that does not fit\",\"into eighty columns\"]}")
        LINE("2", "order.charged", "2026-01-02T03:04:05.012Z", "billing-service-eu", "c-1",
             "7" CAUSE("1"))
    /* another one, then one that was written down too late, then two of one time */
    LINE("9", "order.new", "2026-01-02T03:04:05.013Z", "shop", "c-2", "8")
        LINE("4", "order.shipped", "2026-01-02T04:06:05.512Z", "shop", "c-1",
             "\"\\u00fc\"" CAUSE("3")) LINE("3", "order.packed", "2026-01-02T03:04:06.512Z",
                                            "st\u00f6re", "c-1", "\"\"" CAUSE("2"))
            LINE("5", "b", "2026-01-02T04:06:06.000Z", "shop", "c-1", "null" CAUSE("3"))
                LINE("6", "a", "2026-01-02T04:06:06.000Z", "shop", "c-1", "1");

START_TEST(trace)
{
    struct program *program = run(0, log_text, "history", "--trace", "c-1", "--file", "-", NULL);
    ck_assert_str_eq(
        program->out,
        "c-1 from 2026-01-02T03:04:05.000Z on\n"
        "    0.0 ms              shop         order.new {\"items\":[\"a long list of thin...\n"
        "   12.0 ms    +12.0 ms  billing-s... \\ order.charged 7\n"
        "   1.512 s    +1.500 s  störe          \\ order.packed \"\"\n"
        "     1h02m      +1h01m  shop             \\ order.shipped \"\\u00fc\"\n"
        "     1h02m      +1h01m  shop             \\ b null\n"
        "     1h02m              shop         a 1\n");
    ck_assert_str_eq(program->err, "");
    for (char *p = program->out, *end; *p; p = end + 1) {
        end = strchr(p, '\n');
        ck_assert_msg(end - p <= WIDTH + 1, /* a byte more than columns */ "wider than %d: %.*s",
                      WIDTH, (int)(end - p), p);
    }
    program_free(program);
}
END_TEST

START_TEST(trace_follows_positions)
{
    struct program *program = run(0,
                                  LINE("2", "b", "2026-01-02T03:04:00.000Z", "late", "c",
                                       "2" CAUSE("1") ",\"position\":\"1767323045000-10\"")
                                      LINE("1", "a", "2026-01-02T03:04:05.000Z", "shop", "c",
                                           "1,\"position\":\"1767323045000-9\""),
                                  "history", "--trace", "c", "--file", "-", NULL);
    contains(program->out, "a 1\n  -5.000 s    -5.000 s  late         \\ b 2\n");
    program_free(program);
}
END_TEST

/* Only its position says when the first event was published, and nothing does for the last. */
START_TEST(trace_takes_no_due_time_for_the_publication)
{
    static const char log[] = LINE("1", "a", "2026-01-02T06:00:00.000Z", "shop", "c",
                                   "1,\"position\":\"1767323045000-9\"")
        LINE("2", "b", "2026-01-02T03:04:06.000Z", "shop", "c", "2" CAUSE("1"))
            LINE("3", "c", "2126-01-02T03:04:05.000Z", "shop", "c", "3" CAUSE("2"));
    struct program *program = run(0, log, "history", "--trace", "c", "--file", "-", NULL);
    ck_assert_str_eq(program->out, "c from 2026-01-02T03:04:05.000Z on\n"
                                   "    0.0 ms              shop         a 1\n"
                                   "                        was due at 2026-01-02T06:00:00.000Z\n"
                                   "   1.000 s    +1.000 s  shop         \\ b 2\n"
                                   "         -              shop           \\ c 3\n"
                                   "                        due at 2126-01-02T03:04:05.000Z\n");
    program_free(program);
}
END_TEST

#define STEP(id, type, more) LINE(id, type, "2026-01-02T03:04:05.000Z", "s", "c", "0" more)

static const struct {
    const char *log, *tree;
} shapes[] = {
    /* a fan-out */
    {STEP("1", "a", "") STEP("2", "b", CAUSE("1")) STEP("3", "c", CAUSE("1"))
         STEP("4", "d", CAUSE("2")) STEP("5", "e", CAUSE("3")),
     "a|\\ b|  \\ d|\\ c|  \\ e|"},
    /* a missing cause, and a copy that an older bus has forwarded */
    {STEP("1", "a", CAUSE("0")) STEP("2", "b", ",\"attrs\":{\"evbuscause\":\"1\"}"), "a|b|"},
    /* an effect before its cause */
    {STEP("2", "b", CAUSE("1")) STEP("1", "a", ""), "a|\\ b|"},
    /* cycles */
    {STEP("1", "a", CAUSE("2")) STEP("2", "b", CAUSE("1")) STEP("3", "c", CAUSE("3")), "a|\\ b|c|"},
    /* types that share an id */
    {STEP("1", "a", "") STEP("1", "b", CAUSE("1")) STEP("2", "c", CAUSE("1")), "a|\\ b|c|"},
    /* a dead letter */
    {STEP("1", "a", "") STEP("2", "b", CAUSE("1"))
         STEP("3", "b.dead", CAUSE("1") ",\"attrs\":{\"dead.id\":\"2\"}"),
     "a|\\ b|  \\ b.dead|"},
};

START_TEST(trace_guesses_no_cause)
{
    enum { TYPE_COLUMN = 37 };
    char tree[200] = "";
    struct program *program =
        run(0, shapes[_i].log, "history", "--trace", "c", "--file", "-", NULL);
    for (const char *line = program->out; (line = strchr(line, '\n') + 1)[0];)
        snprintf(tree + strlen(tree), sizeof tree - strlen(tree), "%.*s|",
                 (int)(strcspn(line, "\n") - TYPE_COLUMN - strlen(" 0")), line + TYPE_COLUMN);
    ck_assert_str_eq(tree, shapes[_i].tree);
    program_free(program);
}
END_TEST

START_TEST(trace_as_json)
{
    static const char *const ids[] = {"1", "2", "3", "4", "5", "6"};
    struct program *program =
        run(0, log_text, "history", "--json", "--trace", "c-1", "--file", "-", NULL);
    const char *line = program->out;
    for (size_t i = 0; i < sizeof ids / sizeof ids[0]; i++) {
        json_t *event = json_loads(line, JSON_DISABLE_EOF_CHECK, NULL);
        ck_assert_msg(event != NULL, "%s", line);
        ck_assert_str_eq(json_string_value(json_object_get(event, "eventId")), ids[i]);
        json_decref(event);
        line = strchr(line, '\n') + 1;
    }
    ck_assert_str_eq(line, "");
    program_free(program);
}
END_TEST

/* A mark before the first line, blank lines and \\r\\n. */
START_TEST(trace_of_an_edited_log)
{
    char input[sizeof log_text + 16];
    snprintf(input, sizeof input, "\xef\xbb\xbf%.*s\r\n \r\n\n", (int)strcspn(log_text, "\n"),
             log_text);
    struct program *program = run(0, input, "history", "--trace", "c-1", "--file", "-", NULL);
    contains(program->out, "    0.0 ms              shop         order.new {");
    ck_assert_str_eq(program->err, "");
    program_free(program);
}
END_TEST

/* More sources than there are columns for, and lines that are no events. */
START_TEST(trace_of_much)
{
    char input[4096] = "nonsense\n\n{\"data\":1}\n", line[256];
    for (int i = 0; i < 12; i++) {
        snprintf(line, sizeof line,
                 LINE("%d", "t", "2026-01-02T03:04:%02d.000Z", "s%d", "c", "1" CAUSE("%d")), i, i,
                 i, i - 1);
        strcat(input, line);
    }
    struct program *program = run(1, input, "history", "--trace", "c", "--file", "-", NULL);
    contains(program->err, "line 1: ");
    contains(program->err, "line 3: ");
    ck_assert_ptr_null(strstr(program->err, "line 2: "));
    contains(program->out, "  s0           t 1\n");
    contains(program->out, "  s7                       \\ t 1\n");
    contains(program->out, "  s11                        \\ t 1\n");
    program_free(program);
    program = run(0, log_text, "history", "--trace", "c", "--file", "-", NULL);
    contains(program->err, "no events with the correlation id \"c\"");
    ck_assert_str_eq(program->out, "");
    program_free(program);
    program = run(1, NULL, "history", "--trace", "c", "--file", "/nonexistent/log", NULL);
    contains(program->err, "/nonexistent/log: No such file");
    program_free(program);
}
END_TEST

/* ---- command lines ---- */

static const struct {
    const char *words[6], *says;
} wrong[] = {
    {{"history", "task.*"}, "unexpected argument \"task.*\": did you mean --type task.*"},
    {{"history", "--limit", "0"}, "limit: \"0\" is not a whole number from 1 to 100000"},
    {{"history", "--since", "soon"}, "since: \"soon\" is not a point in the history"},
    {{"history", "--type", "a..b"}, "empty word"},
    {{"history", "--trace", "c", "--correlation", "c"}, "cannot be combined with --correlation"},
    {{"history", "--file", "log"}, "--file requires --trace"},
    {{"history", "--trace", "c", "--file=log", "--limit=1"}, "--file requires --trace"},
    {{"history", "-W", "soon"}, "\"soon\" is not a duration"},
    {{"tail", "a..b"}, "empty word"},
    {{"tail", "--exec", "true"}, "unknown flag --exec"},
    {{"sub", "--grep", "x", "a"}, "unknown flag --grep"},
};

START_TEST(wrong_command_lines)
{
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        const char *const *w = wrong[i].words;
        struct program *program = run(2, NULL, w[0], w[1], w[2], w[3], w[4], w[5], NULL);
        contains(program->err, wrong[i].says);
        ck_assert_str_eq(program->out, "");
        program_free(program);
    }
}
END_TEST

START_TEST(helps)
{
    struct program *program = run(0, NULL, "help", "history", NULL);
    contains(program->out, "--trace ID");
    program_free(program);
    program = run(0, NULL, "tail", "--help", NULL);
    contains(program->out, "--since WHEN");
    program_free(program);
}
END_TEST

/* ---- live ---- */

static void publish(const char *type, const char *json, const char *correlation)
{
    program_free(run(0, NULL, "pub", "--correlation", correlation, type, json, NULL));
}

START_TEST(tail_picks)
{
    struct program *all = start("tail", "-v", "-C", "4", NULL);
    struct program *text = start("tail", "-v", "-C", "2", "--grep", "seven", NULL);
    struct program *one = start("tail", "-v", "-C", "1", "--json", "--correlation", "y", "--grep",
                                "seven", "a.>", "b.>", NULL);
    program_expect_err(all, "listening");
    program_expect_err(text, "listening");
    program_expect_err(one, "listening");
    publish("a.b", "\"six seven\"", "x");
    publish("b.c", "7", "y");
    publish("b.seven", "8", "y");
    publish("d", "null", "z");
    program_end(all);
    program_end(text);
    program_end(one);
    ck_assert_int_eq(all->status | text->status | one->status, 0);
    contains(all->out, "Z a.b \"six seven\"\n");
    contains(all->out, "Z d null\n");
    contains(text->out, "Z a.b \"six seven\"\n");
    contains(text->out, "Z b.seven 8\n");
    ck_assert_ptr_null(strstr(text->out, "b.c"));
    contains(one->out, "\"type\":\"b.seven\"");
    ck_assert_ptr_null(strstr(one->out, "a.b"));
    program_free(all);
    program_free(text);
    program_free(one);
    program_free(run(27, NULL, "tail", "-W", "50ms", "--correlation", "x", NULL));
}
END_TEST

/* ---- what Redis stores ---- */

static void publish_as(const char *bus, const char *type, const char *json, const char *correlation)
{
    char name[40];
    snprintf(name, sizeof name, "bus.name=%s", bus);
    program_free(run(0, NULL, "-X", name, "pub", "--correlation", correlation, type, json, NULL));
}

/* The lines without what the clock decides: "order.new {..}|order.paid 2|" */
static const char *told(const char *out, const char *from)
{
    static char lines[2000];
    lines[0] = '\0';
    for (const char *line = strstr(out, from); line; line = strstr(line, from)) {
        size_t at = strlen(lines), length = strcspn(line, "\n");
        snprintf(lines + at, sizeof lines - at, "%.*s|", (int)length, line);
        line += length;
    }
    return lines;
}

static const struct {
    const char *flags[4], *lines;
} picks[] = {
    {{NULL}, "order.new 1|order.charged 2|order.new 3|order.packed 4|"}, /* oldest first */
    {{"--type", "order.new"}, "order.new 1|order.new 3|"},
    {{"--limit", "2"}, "order.new 3|order.packed 4|"},
    {{"--correlation", "c-8"}, "order.new 3|"},
    {{"--since", "1h", "--until", "now"},
     "order.new 1|order.charged 2|order.new 3|order.packed 4|"},
    {{"--until", "1h"}, ""},
};

START_TEST(stored)
{
    publish_as("shop", "order.new", "1", "c-7");
    publish_as("billing", "order.charged", "2", "c-7");
    publish_as("shop", "order.new", "3", "c-8");
    publish_as("store", "order.packed", "4", "c-7");
    for (size_t i = 0; i < sizeof picks / sizeof picks[0]; i++) {
        const char *const *f = picks[i].flags;
        struct program *program = run(0, NULL, "history", f[0], f[1], f[2], f[3], NULL);
        ck_assert_str_eq(told(program->out, "order."), picks[i].lines);
        program_free(program);
    }
    struct program *program = run(0, NULL, "history", "--trace", "c-7", NULL);
    ck_assert_str_eq(told(program->out, "  s"),
                     "  shop         order.new 1|  store        order.packed 4|");
    contains(program->out, "  billing      order.charged 2\n");
    contains(program->err, "no event records its cause: if handlers published");
    program_free(program);
    program = run(0, NULL, "history", "--json", "--type", "*.packed", NULL);
    contains(program->out, "\"source\":\"store\"");
    contains(program->out, "\"position\":\"");
    program_free(program);
    program = run(1, NULL, "-X", "history.enabled=no", "history", NULL);
    contains(program->err, "no history is stored in Redis: history.enabled=no");
    program_free(program);
}
END_TEST

static int decline(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)user;
    evbus_event_reject(event, "card declined");
    return 0;
}

static int fail_job(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)event;
    (void)user;
    return -1;
}

static evbus *start_service(const char *name, const char *options, evbus_event_fn fn)
{
    evbus *bus = server_bus(server, "bus.name", name, "group.retry.delay", "1h", NULL);
    evbus_sub *sub = bus_subscribe(bus, "order.new", options, fn, NULL);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(20000)), 0);
    return bus;
}

static void await_job(evbus *bus, const char *query)
{
    struct wait wait = wait_for(20000);
    for (bool is_there = false; !is_there;) {
        ck_assert_msg(wait_more(&wait), "no job with %s", query);
        char *page = evbus_jobs_json(bus, query, suite_patience(20000));
        is_there = page && strstr(page, "\"ref\"");
        evbus_string_free(page);
    }
}

#define FLOW        "c \"7\\"
#define LONG_NUMBER "123456789012345678901234567890"

START_TEST(trace_shows_branches_and_jobs)
{
    evbus *billing = start_service("billing", "group=bills", decline);
    evbus *store = start_service("store", "group=stock", fail_job);
    publish_as("shop", "order.new", LONG_NUMBER, FLOW);
    await_job(store, "state=dead");
    await_job(store, "state=retrying");
    publish_as("billing", "order.unpaid", "2", FLOW);
    publish_as("store", "order.held", "3", FLOW);
    publish_as("shop", "order.new", "\"unrelated\"", FLOW "8");
    program_free(run(0, NULL, "pub", "--delay=1h", "--correlation", FLOW, "remind", "4", NULL));
    struct program *program = run(0, NULL, "history", "-W", "30s", "--trace", FLOW, NULL);
    contains(program->out,
             LONG_NUMBER "\n                        => retrying in group stock, 1 attempt,");
    contains(program->out, "=> dead in group bills");
    contains(program->out, "last failure: card declined\n");
    contains(program->out, "billing      order.unpaid 2\n");
    contains(program->out, "store        order.held 3\n");
    contains(program->out, "remind 4\n                        => scheduled, due in ");
    ck_assert_ptr_null(strstr(program->out, "unrelated"));
    program_free(program);

    program = run(0, NULL, "jobs", "--correlation", FLOW, "--state=retrying", "--json", NULL);
    contains(program->out, "\"data\":" LONG_NUMBER);
    ck_assert_str_eq(strchr(program->out, '\n'), "\n");
    program_free(program);
    program = run(0, NULL, "jobs", "--correlation", FLOW, NULL);
    contains(program->out, "retrying");
    program_free(program);

    server_command(server, "XTRIM evbus:history:{0} MAXLEN 0");
    program = run(0, NULL, "history", "--trace", FLOW, NULL);
    contains(program->out, "order.new " LONG_NUMBER "\n                        => retrying");
    program_free(program);
    bus_end(billing);
    bus_end(store);
}
END_TEST

static const char *const exclusions[] = {"history.exclude=other", "history.exclude=order.new"};

START_TEST(trace_starts_when_a_scheduled_event_was_run)
{
    evbus *store = start_service("store", "group=stock", fail_job);
    program_free(run(0, NULL, "-X", exclusions[_i], "pub", "--delay=3h", "--correlation=c",
                     "--id=early", "order.new", "1", NULL));
    struct program *program = run(0, NULL, "history", "--trace", "c", NULL);
    contains(program->out, "c\n         -  ");
    ck_assert_ptr_null(strstr(program->out, "due at"));
    program_free(program);

    ck_assert_int_eq(evbus_job_run(store, "order.new id=early", suite_patience(20000)), 1);
    await_job(store, "state=retrying");
    publish_as("shop", "order.held", "2", "c");
    program = run(0, NULL, "history", "--trace", "c", NULL);
    contains(program->out, " on\n    0.0 ms   ");
    contains(program->out, "order.new 1\n                        was due at ");
    ck_assert_msg(!strstr(program->out, " -"), "%s", program->out);
    program_free(program);
    bus_end(store);
}
END_TEST

START_TEST(list_shows_when_a_scheduled_event_was_run)
{
    evbus *store = start_service("store", "group=stock", fail_job);
    program_free(run(0, NULL, "pub", "--delay=3h", "--id=early", "order.new", "1", NULL));
    ck_assert_int_eq(evbus_job_run(store, "order.new id=early", suite_patience(20000)), 1);
    await_job(store, "state=retrying");
    program_free(run(0, NULL, "pub", "--wait", "--delay=2h", "order.held", "2", NULL));

    struct program *past = run(0, NULL, "history", "--type=order.new", NULL);
    struct program *waiting = run(0, NULL, "history", "--waiting", NULL);
    contains(past->out, "Z order.new 1\n");
    contains(waiting->out, "Z order.held 2\n");
    ck_assert_str_gt(past->out, waiting->out);
    contains(past->err, "is a due time");
    ck_assert_str_lt(strstr(past->err, "published at ") + strlen("published at "), waiting->out);
    ck_assert_str_eq(waiting->err, "");
    program_free(past);
    program_free(waiting);
    bus_end(store);
}
END_TEST

START_TEST(refused)
{
    server_command(server, "ACL SETUSER default -eval");
    struct program *program = run(4, NULL, "history", NULL);
    contains(program->err, "the user needs +eval +evalsha +xrevrange and ~evbus:*");
    program_free(program);
    server_kill(server);
    program = run(3, NULL, "history", "-W", "300ms", NULL);
    contains(program->err, "cannot connect to Redis within 0.3 s");
    program_free(program);
}
END_TEST

/* Runs sub --end with up to three further words. It must print `lines` and nothing else. */
static void expect_until_end(const char *lines, const char *first, const char *second,
                             const char *third)
{
    struct program *program =
        run(0, NULL, "sub", "--end", "--format", "%d", first, second, third, NULL);
    ck_assert_str_eq(program->out, lines);
    ck_assert_str_eq(program->err, "");
    program_free(program);
}

START_TEST(sub_exits_at_the_end)
{
    program_free(run(0, "1\n2\n3\n", "pub", "-l", "order", NULL));
    expect_until_end("1\n2\n3\n", "--since=all", "mail", "order");
    expect_until_end("", "--since=all", "mail", NULL);
    expect_until_end("1\n2\n3\n", "--since=all", "--durable=old", "order");
    expect_until_end("", "--durable=old", "order", NULL);

    program_free(run(0, NULL, "pub", "order", "4", NULL));
    expect_until_end("4\n", "--durable=old", "order", NULL);
}
END_TEST

/* The command publishes two further events for each. */
START_TEST(sub_ends_while_events_keep_coming)
{
    char command[512];
    snprintf(command, sizeof command, "printf '2\\n2\\n' | '%s' -s '%s' pub -l order && echo ran",
             program_built("evbus"), server->socket);
    program_free(run(0, NULL, "pub", "order", "1", NULL));
    struct program *program = run(0, NULL, "sub", "--end", "--since=all", "--exec", command,
                                  "order", _i ? "--durable=d" : NULL, NULL);
    contains(program->out, "ran\n");
    ck_assert_str_eq(program->err, "");
    program_free(program);
}
END_TEST

START_TEST(sub_reports_what_it_cannot_read_before_the_end)
{
    expect_until_end("", "--durable=d", "order", NULL);
    program_free(run(0, "1\n2\n3\n", "pub", "-l", "order", NULL));
    server_command(server, "XTRIM evbus:history:{0} MAXLEN 1");
    struct program *program = run(0, NULL, "sub", "--end", "--durable=d", "order", NULL);
    contains(program->err, "may have been missed");
    program_free(program);

    server_command(server, "ACL SETUSER default -xrange");
    program = run(4, NULL, "sub", "--end", "--since=all", "order", NULL);
    contains(program->err, "may have been missed");
    program_free(program);
    program_free(run(4, NULL, "sub", "--end", "--durable=d", "order", NULL));
}
END_TEST

START_TEST(end_needs_a_start_in_the_history)
{
    struct program *program = run(2, NULL, "sub", "--end", "order", NULL);
    contains(program->err, "--end requires --since or --durable");
    program_free(program);
    program = run(2, NULL, "sub", "--end", "--since=all", "--group=g", "order", NULL);
    contains(program->err, "--end cannot be combined with --group");
    program_free(program);
}
END_TEST

/* Who passes the output on must hear that it is not all. */
START_TEST(more_than_the_newest)
{
    char input[60 * 3 + 1] = "";
    for (int i = 0; i < 60; i++)
        strcat(input, "{}\n");
    program_free(run(0, input, "pub", "-l", "t", NULL));
    struct program *program = run(0, NULL, "history", NULL);
    contains(program->err, "showing the newest 50: raise --limit for more");
    program_free(program);
    program = run(0, NULL, "history", "--since", "1h", NULL);
    int lines = 0;
    for (const char *c = program->out; *c; c++)
        lines += *c == '\n';
    ck_assert_int_eq(lines, 60);
    program_free(program);
    program = run(0, NULL, "history", "--limit", "50", NULL);
    ck_assert_str_eq(program->err, "");
    program_free(program);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("tool history");
    TCase *offline = tcase_create("offline"), *live = tcase_create("live");
    suite_set_timeout(offline, 60);
    tcase_add_test(offline, trace);
    tcase_add_test(offline, trace_of_an_edited_log);
    tcase_add_test(offline, trace_follows_positions);
    tcase_add_test(offline, trace_takes_no_due_time_for_the_publication);
    tcase_add_test(offline, trace_as_json);
    tcase_add_loop_test(offline, trace_guesses_no_cause, 0, sizeof shapes / sizeof shapes[0]);
    tcase_add_test(offline, trace_of_much);
    tcase_add_test(offline, wrong_command_lines);
    tcase_add_test(offline, helps);
    tcase_add_test(offline, end_needs_a_start_in_the_history);
    suite_add_tcase(suite, offline);
    suite_set_timeout(live, 60);
    tcase_add_checked_fixture(live, start_server, end_server);
    tcase_add_test(live, tail_picks);
    tcase_add_test(live, stored);
    tcase_add_test(live, trace_shows_branches_and_jobs);
    tcase_add_loop_test(live, trace_starts_when_a_scheduled_event_was_run, 0, 2);
    tcase_add_test(live, list_shows_when_a_scheduled_event_was_run);
    tcase_add_test(live, refused);
    tcase_add_test(live, more_than_the_newest);
    tcase_add_test(live, sub_exits_at_the_end);
    tcase_add_loop_test(live, sub_ends_while_events_keep_coming, 0, 2);
    tcase_add_test(live, sub_reports_what_it_cannot_read_before_the_end);
    suite_add_tcase(suite, live);
    return suite_run(suite, argc, argv);
}
