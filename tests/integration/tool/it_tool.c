/* it_tool.c - the evbus tool, run as a user would, against a real server. */
#include "harness/program.h"
#include "harness/server.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <fcntl.h>
#include <jansson.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { WORDS = 32 };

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
    if (strcmp(word, "--version") != 0 && strcmp(word, "--help") != 0) { /* these come first */
        argv[count++] = "-s";
        argv[count++] = server ? server->socket : absent;
    }
    for (; word; word = va_arg(words, const char *)) {
        ck_assert_int_lt(count, WORDS - 1);
        argv[count++] = (char *)word;
    }
    return program_start_tool(input, argv);
}

static struct program *start(const char *input, const char *word, ...)
{
    va_list words;
    va_start(words, word);
    struct program *program = start_words(input, word, words);
    va_end(words);
    return program;
}

/* Runs it to its end; out and err go to the caller with the program. */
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

/* -v says when Redis has confirmed the subscriptions. */
static void expect_listening(struct program *sub)
{
    program_expect_err(sub, "listening");
}

START_TEST(help_and_version)
{
    struct program *program = run(0, NULL, "--version", NULL);
    contains(program->out, "evbus 0.");
    program_free(program);
    program = run(0, NULL, "--help", NULL);
    contains(program->out, "health");
    ck_assert_ptr_null(strstr(program->out, "demo-peer"));
    program_free(program);
    program = run(0, NULL, "help", "pub", NULL);
    contains(program->out, "--correlation ID");
    program_free(program);
    program = run(0, NULL, "sub", "--help", NULL);
    contains(program->out, "--exec CMD");
    program_free(program);
    setenv("REDIS_SSL", "perhaps", 1); /* what settings make impossible does not keep help away */
    program_free(run(0, NULL, "help", NULL));
    program_free(run(1, NULL, "health", NULL));
}
END_TEST

static const struct {
    const char *words[5], *says;
} wrong[] = {
    {{"frob"}, "unknown command \"frob\""},
    {{"help", "frob"}, "unknown command \"frob\""},
    {{"sbu"}, "did you mean \"sub\"?"},
    {{"help", "publish"}, "did you mean \"pub\"?"},
    {{"dead", "rerty"}, "did you mean \"retry\"?"},
    {{"groups", "pasue", "a", "g"}, "did you mean \"pause\"?"},
    {{"durables", "delte", "d"}, "did you mean \"delete\"?"},
    {{"config", "dupm"}, "did you mean \"dump\"?"},
    {{"sub", "--gruop", "g", "a"}, "did you mean \"--group\"?"},
    {{"sub", "--group=g", "--durable=d", "a"}, "cannot be combined"},
    {{"sub", "--retries=1", "a"}, "requires --durable or --group"},
    {{"sub", "--durable=d", "a", "b"}, "one PATTERN"},
    {{"pub", "--envelope", "a"}, "cannot be combined"},
    {{"pub", "--id=1", "-l", "a"}, "cannot be combined"},
    {{"pub"}, "requires a TYPE"},
    {{"pub", "a..b"}, "empty word"},
    {{"pub", "a", "1", "2"}, "unexpected argument"},
    {{"pub", "--frob", "a"}, "unknown flag --frob\n"},
    {{"-W", "20", "pub", "a"}, "-W goes after the command"},
    {{"--timeout=20", "pub", "a"}, "--timeout goes after the command"},
    {{"-Z", "pub", "a"}, "unknown flag -Z"},
    {{"pub", "-Z", "a"}, "unknown flag -Z"},
    {{"pub", "a", "-W"}, "--timeout requires TIME"},
    {{"pub", "a", "-W", "soon"}, "\"soon\" is not a duration"},
    {{"pub", "--count", "-1", "a"}, "\"-1\" is not a number"},
    {{"pub", "--attr", "x", "a"}, "KEY=VALUE"},
    {{"pub", "-l", "a", "1"}, "cannot be combined"},
    {{"pub", "-l", "--batch", "--wait", "a"}, "cannot be combined"},
    {{"pub", "--json=1", "a"}, "takes no value"},
    {{"sub"}, "requires a PATTERN"},
    {{"sub", "a.>.b"}, "pattern"},
    {{"sub", "-C", "0", "a"}, "number from 1"},
    {{"sub", "--format", "%z", "a"}, "format"},
    {{"health", "x"}, "unexpected argument \"x\""},
    {{"demo", "x"}, "unexpected argument \"x\""},
    {{"-X", "outbox.evnts=1", "health"}, "outbox.events"},
    {{"-X", "nothing", "health"}, "KEY=VALUE"},
    {{"-p", "70000", "health"}, "redis.port"},
    {{"-u", "http://127.0.0.1", "health"}, "redis.url"},
    {{"--config", "/nonexistent/file", "health"}, "/nonexistent/file"},
};

START_TEST(wrong_command_lines)
{
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        const char *const *w = wrong[i].words;
        struct program *program = run(2, NULL, w[0], w[1], w[2], w[3], w[4], NULL);
        contains(program->err, wrong[i].says);
        ck_assert_str_eq(program->out, "");
        program_free(program);
    }
}
END_TEST

START_TEST(both_ways)
{
    struct program *sub = start(NULL, "sub", "-v", "-C", "3", "task.*", "user.login", NULL);
    expect_listening(sub);
    struct program *pub = run(0, NULL, "pub", "task.created", "{\"id\":7}", NULL);
    ck_assert_str_eq(pub->out, "");
    ck_assert_str_eq(pub->err, "");
    program_free(pub);
    pub = run(0, NULL, "pub", "--wait", "user.login", NULL);
    contains(pub->out, "acked, 1 receiver  ");
    program_free(pub);
    program_free(run(0, NULL, "pub", "task.created.late", "1", NULL)); /* matches nothing */
    char *cli[] = {
        "redis-cli",          "-s", server->socket, "publish", "evbus:events:task.foreign",
        "{\"status\":\"x\"}", NULL};
    struct program *foreign = program_start(NULL, cli);
    ck_assert_int_eq(program_end(foreign), 0);
    ck_assert_str_eq(foreign->out, "1\n");
    program_free(foreign);
    ck_assert_int_eq(program_end(sub), 0);
    contains(sub->out, "Z task.created {\"id\":7}\n");
    contains(sub->out, "Z user.login \n");
    contains(sub->out, "Z task.foreign {\"status\":\"x\"}\n");
    ck_assert_ptr_null(strstr(sub->out, "late"));
    program_free(sub);
}
END_TEST

/* The server's address comes only from variables with the prefix. */
START_TEST(connects_by_prefixed_variables)
{
    struct server *theirs = server_start(NULL);
    setenv("COORDINATOR_REDIS_PATH", theirs->socket, 1);
    program_set_patience();
    char *tool = (char *)program_built("evbus");
    struct program *sub =
        program_start_tool(NULL, (char *[]){tool, "--env-prefix", "COORDINATOR_", "sub", "-v", "-C",
                                            "1", "task.*", NULL});
    expect_listening(sub);
    struct program *pub =
        program_start_tool(NULL, (char *[]){tool, "pub", "--env-prefix", "COORDINATOR_", "--wait",
                                            "task.created", NULL});
    ck_assert_int_eq(program_end(pub), 0);
    contains(pub->out, "acked, 1 receiver  ");
    ck_assert_str_eq(pub->err, "");
    program_free(pub);
    ck_assert_int_eq(program_end(sub), 0);
    program_free(sub);
    server_free(theirs);
}
END_TEST

START_TEST(redis_cli_understands)
{
    char *cli[] = {"redis-cli", "-s", server->socket, "subscribe", "evbus:events:a.b", NULL};
    struct program *foreign = program_start(NULL, cli);
    program_expect_out(foreign, "evbus:events:a.b\n1\n");
    program_free(run(0, NULL, "pub", "--attr", "userId=42", "--attr", "x=a=b", "--source", "shop",
                     "--correlation", "c-1", "a.b", "[1,2]", NULL));
    program_expect_out(foreign, "\"data\":[1,2],\"position\":\"");
    program_expect_out(foreign, "-1\"}\n");
    json_t *event = json_loads(strchr(foreign->out, '{'), JSON_DISABLE_EOF_CHECK, NULL);
    ck_assert_ptr_nonnull(event);
    ck_assert_str_eq(json_string_value(json_object_get(event, "type")), "a.b");
    ck_assert_str_eq(json_string_value(json_object_get(event, "source")), "shop");
    ck_assert_str_eq(json_string_value(json_object_get(event, "correlationId")), "c-1");
    json_t *attrs = json_object_get(event, "attrs");
    ck_assert_str_eq(json_string_value(json_object_get(attrs, "userId")), "42");
    ck_assert_str_eq(json_string_value(json_object_get(attrs, "x")), "a=b");
    json_decref(event);
    program_signal(foreign, SIGINT);
    program_end(foreign);
    program_free(foreign);
}
END_TEST

START_TEST(lines_files_and_counts)
{
    struct program *sub = start(NULL, "sub", "-v", "-C", "8", "--format", "%t %d", "n.>", NULL);
    expect_listening(sub);
    struct program *pub = run(1, "1\n\nnot json\n2\n\"three\"", "pub", "-l", "n.line", NULL);
    contains(pub->err, "line 3: ");
    ck_assert_ptr_null(strstr(pub->err, "line 4"));
    program_free(pub);
    pub = run(0, NULL, "pub", "--count", "3", "--interval", "10ms", "--wait", "--json", "n.count",
              "-X", "event.check=always", "{}", NULL);
    json_t *report = json_loads(pub->out, JSON_DISABLE_EOF_CHECK, NULL);
    ck_assert_str_eq(json_string_value(json_object_get(report, "outcome")), "acked");
    ck_assert_int_eq(json_integer_value(json_object_get(report, "receivers")), 1);
    json_decref(report);
    program_free(pub);
    program_free(run(0, "[\n1,\n2]\n", "pub", "--file", "-", "n.file", NULL));
    program_free(run(0, "a\033[31m\n", "pub", "--bytes", "--file", "-", "n.bytes", NULL));
    ck_assert_int_eq(program_end(sub), 0);
    ck_assert_str_eq(sub->out, "n.line 1\nn.line 2\nn.line \"three\"\n"
                               "n.count {}\nn.count {}\nn.count {}\n"
                               "n.file [ 1, 2]\nn.bytes a\\x1b[31m\\x0a\n");
    program_free(sub);
    pub = run(1, NULL, "pub", "--file", "/nonexistent/file", "a", NULL);
    contains(pub->err, "/nonexistent/file: No such file");
    program_free(pub);
}
END_TEST

/* The same two lines as shells and editors write them. */
static const struct {
    const char *input;
    size_t length;
} forms[] = {
#define FORM(text)                                                                                 \
    {                                                                                              \
        text, sizeof text - 1                                                                      \
    }
    FORM("{\"a\":1}\n2\n"),
    FORM("\xef\xbb\xbf{\"a\":1}\r\n2"),
    FORM(" \t\n{\"a\":1}\n  \r\n\n2\n \n"),
    FORM("\xff\xfe{\0\"\0a\0\"\0:\0001\0}\0\r\0\n\0002\0\r\0\n\0"),
    FORM("{\0\"\0a\0\"\0:\0001\0}\0\n\0002\0"),
    FORM("\xfe\xff\0{\0\"\0a\0\"\0:\0001\0}\0\n\0002"),
    FORM("\0{\0\"\0a\0\"\0:\0001\0}\0\r\0\n\0002\0\r\0\n"),
};

static const char *write_input(const char *bytes, size_t length)
{
    static char path[128];
    snprintf(path, sizeof path, "%s/input", suite_folder());
    FILE *file = fopen(path, "we");
    ck_assert_ptr_nonnull(file);
    ck_assert_uint_eq(fwrite(bytes, 1, length, file), length);
    ck_assert_int_eq(fclose(file), 0);
    return path;
}

START_TEST(data_as_it_is_saved)
{
    enum { FORMS = sizeof forms / sizeof forms[0] };
    char limit[16], want[64 * FORMS] = "";
    snprintf(limit, sizeof limit, "%d", 2 * FORMS + 3);
    struct program *sub = start(NULL, "sub", "-v", "-C", limit, "--format", "%d", "n", NULL);
    expect_listening(sub);
    for (size_t i = 0; i < FORMS; i++) {
        const char *path = write_input(forms[i].input, forms[i].length);
        program_free(run(0, NULL, "pub", "-l", "--file", path, "n", NULL));
        strcat(want, "{\"a\":1}\n2\n");
    }
    const char *path = write_input("\xff\xfe[\0\n\0]\0", 8);
    program_free(run(0, NULL, "pub", "--file", path, "n", NULL));
    program_free(run(0, NULL, "pub", "n", "\xef\xbb\xbf\"x\"", NULL));
    program_free(run(0, "\xef\xbb\xbf \n", "pub", "--bytes", "-l", "n", NULL));
    ck_assert_int_eq(program_end(sub), 0);
    strcat(want, "[ ]\n\"x\"\n\ufeff \n");
    ck_assert_str_eq(sub->out, want);
    program_free(sub);
}
END_TEST

START_TEST(data_that_needs_a_remedy)
{
    struct program *pub = run(1, "1\n\"K\xe4se\"\n", "pub", "-l", "n", NULL);
    contains(pub->err, "line 2: data is not JSON: ");
    contains(pub->err, "; it may be in Windows-1252 or Latin-1: convert it to UTF-8\n");
    program_free(pub);
    pub = run(1, "1\r2\r", "pub", "-l", "n", NULL);
    contains(pub->err, "line 1: data is not JSON: ");
    contains(pub->err, "; its lines may end in \\r, as on old Macs: convert them to \\n\n");
    program_free(pub);
    const char *path = write_input("\xff\xfe"
                                   "1\0\n\0002",
                                   7);
    pub = run(1, NULL, "pub", "-l", "--file", path, "n", NULL);
    contains(pub->err, "input, line 2: it begins as UTF-16");
    program_free(pub);
}
END_TEST

/* More than the outbox holds: the tool waits for room. */
START_TEST(large_lines_wait_for_room)
{
    enum { LINES = 100, SIZE = 100000 };
    char *input = malloc(LINES * (SIZE + 3) + 1), *at = input;
    for (int i = 0; i < LINES; i++) {
        *at++ = '"';
        memset(at, 'x', SIZE);
        at += SIZE;
        *at++ = '"';
        *at++ = '\n';
    }
    *at = '\0';
    struct program *sub =
        start(NULL, "sub", "-v", "-C", "200", "--format", "%t", "n", "n.batch", NULL);
    expect_listening(sub);
    struct program *pub = run(0, input, "pub", "-l", "-X", "outbox.bytes=300kB", "n", NULL);
    ck_assert_str_eq(pub->err, "");
    program_free(pub);
    program_free(run(0, input, "pub", "-l", "--batch", "-X", "outbox.bytes=500kB", "-X",
                     "batch.bytes=1KiB", "n", NULL));
    ck_assert_int_eq(program_end(sub), 0);
    program_free(sub);
    free(input);
}
END_TEST

START_TEST(many_lines_arrive_in_order)
{
    enum { LINES = 20000 };
    char *input = malloc(LINES * 8);
    size_t length = 0;
    char limit[16];
    for (int i = 1; i <= LINES; i++)
        length += (size_t)sprintf(input + length, "%d\n", i);
    snprintf(limit, sizeof limit, "%d", LINES);
    struct program *sub = start(NULL, "sub", "-v", "-C", limit, "--format", "%d", "n", NULL);
    expect_listening(sub);
    program_free(run(0, input, "pub", "-l", "-X", "outbox.events=50", "n", NULL));
    ck_assert_int_eq(program_end(sub), 0);
    ck_assert_msg(strcmp(sub->out, input) == 0, "lines lost, doubled or reordered");
    free(input);
    program_free(sub);
}
END_TEST

/* The lines 1..last come in batches of these counts. */
static void expect_batches(int last, const char *setting, const char *const counts[])
{
    char input[8192], limit[16];
    int batches = 0, length = 0, number = 0;
    for (int i = 1; i <= last; i++)
        length += snprintf(input + length, sizeof input - (size_t)length, "%d\n", i);
    while (counts[batches])
        batches++;
    snprintf(limit, sizeof limit, "%d", batches);
    struct program *sub = start(NULL, "sub", "-v", "-C", limit, "--format", "%d", "n.batch", NULL);
    expect_listening(sub);
    program_free(run(0, input, "pub", "-l", "--batch", "-X", setting, "n", NULL));
    ck_assert_int_eq(program_end(sub), 0);
    char *at = sub->out, *rest = NULL;
    for (int i = 0; counts[i]; i++, at = NULL) {
        json_t *data = json_loads(strtok_r(at, "\n", &rest), 0, NULL), *event;
        size_t n;
        ck_assert_int_eq(json_integer_value(json_object_get(data, "count")), atoi(counts[i]));
        json_array_foreach(json_object_get(data, "events"), n, event)
            ck_assert_int_eq(json_integer_value(json_object_get(event, "data")), ++number);
        json_decref(data);
    }
    ck_assert_int_eq(number, last);
    program_free(sub);
}

START_TEST(lines_in_batches)
{
    expect_batches(250, "batch.events=100", (const char *const[]){"100", "100", "50", NULL});
    expect_batches(1500, "batch.events=1200", (const char *const[]){"1200", "300", NULL});
    expect_batches(80, "outbox.events=50", (const char *const[]){"50", "30", NULL});
}
END_TEST

START_TEST(bad_json)
{
    struct program *pub = run(1, NULL, "pub", "a.b", "{\"id\":}", NULL);
    contains(pub->err, "not JSON");
    program_free(pub);
}
END_TEST

START_TEST(formats)
{
    struct program *line = start(NULL, "sub", "-v", "-C", "1", "--format",
                                 "%t|%d|%s|%c|%o|%%|%n\\t%i|%T", "f.x", NULL);
    struct program *json = start(NULL, "sub", "-v", "-C", "1", "--json", "f.x", NULL);
    expect_listening(line);
    expect_listening(json);
    const char *foreign = "{\"eventId\":\"e1\",\"node\":\"n\",\"correlationId\":\"c\","
                          "\"source\":\"s\",\"timestamp\":\"2026-01-02T03:04:05.678Z\","
                          "\"data\":{\"a\":\n\"\xc2\x9b[31m\303\244\"}}";
    ck_assert_int_eq(server_publish(server, "evbus:events:f.x", foreign, strlen(foreign)), 2);
    ck_assert_int_eq(program_end(line), 0);
    ck_assert_int_eq(program_end(json), 0);
    json_t *event = json_loads(json->out, 0, NULL);
    ck_assert_ptr_nonnull(event);
    ck_assert_str_eq(json_string_value(json_object_get(event, "eventId")), "e1");
    contains(json->out, "\"\\u009b[31m\303\244\"");
    ck_assert_str_eq(line->out, "f.x|{\"a\": \"\\xc2\\x9b[31m\303\244\"}|s|c|redis|%|-\te1|"
                                "2026-01-02T03:04:05.678Z\n");
    json_decref(event);
    program_free(line);
    program_free(json);
}
END_TEST

START_TEST(timeouts)
{
    struct program *sub = run(27, NULL, "sub", "-W", "200ms", "a", NULL);
    contains(sub->err, "0 events within 0.2 s");
    program_free(sub);
    sub = run(27, NULL, "-q", "sub", "-W", "0.1", "a", NULL);
    ck_assert_str_eq(sub->err, "");
    program_free(sub);
}
END_TEST

/* The first attempt to connect, and the first note about it, must come before -W has expired. */
START_TEST(no_redis_is_explained_in_time)
{
    struct program *program = run(3, NULL, "pub", "-W", "1500ms", "a", NULL);
    contains(program->err, "cannot connect to Redis within 1.5 s: ");
    contains(program->err, "No such file");
    program_free(program);
    program = run(27, NULL, "sub", "-W", "1500ms", "a", NULL);
    contains(program->err, "Redis is unreachable, still trying");
    contains(program->err, "within 1.5 s; Redis is unreachable: ");
    program_free(program);
}
END_TEST

START_TEST(no_redis)
{
    struct program *program = run(3, NULL, "pub", "-W", "100ms", "a", NULL);
    contains(program->err, "cannot connect to Redis within 0.1 s: ");
    program_free(program);
    program = run(3, NULL, "health", "-W", "0", NULL);
    contains(program->out, "status   degraded");
    program_free(program);
    program = run(3, NULL, "-X", "bus.mode=local-only", "pub", "a", NULL);
    contains(program->err, "local-only");
    program_free(program);
    program_free(run(3, NULL, "-X", "bus.mode=local-only", "sub", "a", NULL));
    program = run(3, NULL, "-X", "bus.mode=local-only", "health", NULL);
    contains(program->out, "redis    none: ");
    program_free(program);
    program = run(27, NULL, "sub", "-W", "100ms", "a", NULL);
    contains(program->err, "within 0.1 s; Redis is unreachable: ");
    program_free(program);
}
END_TEST

START_TEST(healthy)
{
    struct program *program = run(0, NULL, "health", NULL);
    contains(program->out, "status   healthy\nmode     hybrid\n");
    program_free(program);
    program = run(0, NULL, "--json", "health", NULL);
    json_t *health = json_loads(program->out, 0, NULL);
    ck_assert_str_eq(json_string_value(json_object_get(health, "status")), "healthy");
    json_decref(health);
    program_free(program);
    /* The environment says where, flags win. */
    char *alone[] = {(char *)program_built("evbus"), "health", "-W", "60", NULL, NULL, NULL};
    setenv("EVBUS_REDIS_PATH", server->socket, 1);
    program = program_start(NULL, alone);
    ck_assert_int_eq(program_end(program), 0);
    program_free(program);
    alone[3] = "0";
    alone[4] = "-p";
    char port[8], address[32];
    snprintf(port, sizeof port, "%d", server_free_port());
    snprintf(address, sizeof address, "127.0.0.1:%s,", port);
    alone[5] = port;
    program = program_start(NULL, alone);
    ck_assert_int_eq(program_end(program), 3);
    contains(program->out, address);
    program_free(program);
}
END_TEST

/* A server that takes connections and does not answer. */
START_TEST(health_says_why)
{
    struct program *program;
    server_stop(server);
    program = run(3, NULL, "health", "-W", "100ms", NULL);
    contains(program->out, "reason   cannot connect to Redis within 0.1 s: no answer yet\n");
    program_free(program);
    program = run(3, NULL, "health", "-q", "-W", "100ms", NULL);
    contains(program->err, "cannot connect to Redis within 0.1 s: no answer yet\n");
    ck_assert_str_eq(program->out, "");
    program_free(program);
    server_continue(server);
    program = run(0, NULL, "health", "--json", NULL);
    const char *latency = strstr(program->out, "\"latency_ms\":");
    ck_assert_ptr_nonnull(latency);
    ck_assert_ptr_eq(strchr(latency, ','), strchr(latency, '.') + 4); /* as the library has it */
    program_free(program);
}
END_TEST

START_TEST(refused)
{
    struct program *program = run(4, NULL, "pub", "a", NULL);
    contains(program->err, "NOAUTH");
    program_free(program);
    program = run(4, NULL, "-a", "canary-bad", "sub", "a", NULL);
    contains(program->err, "WRONGPASS");
    ck_assert_ptr_null(strstr(program->err, "canary"));
    program_free(program);
    program_free(run(4, NULL, "health", NULL));
    program_free(run(0, NULL, "-a", "sesame", "health", NULL));
    program = run(4, NULL, "-a", "pw", "--user", "bob", "sub", "no.x", NULL);
    contains(program->err, "Redis refused no.x");
    program_free(program);
    program = run(4, NULL, "-a", "pw", "--user", "bob", "pub", "no.x", NULL);
    contains(program->err, "not confirmed by Redis; first error: PUBLISH refused: the user needs ");
    program_free(program);
    program_free(run(0, NULL, "-a", "pw", "--user", "bob", "pub", "ok.x", NULL));
}
END_TEST

/* redis://word@host: a password to redis-cli, a user without password to this library. */
START_TEST(a_lone_word_in_a_url)
{
    char url[256];
    snprintf(url, sizeof url, "unix://guest@%s", server->socket);
    struct program *program = run(0, NULL, "-u", url, "health", NULL);
    contains(program->out, "status   healthy");
    program_free(program);
    snprintf(url, sizeof url, "unix://sesame@%s", server->socket);
    program = run(4, NULL, "-u", url, "health", NULL);
    contains(program->err, "write a password as redis://:password@host");
    ck_assert_ptr_null(strstr(program->err, "sesame"));
    program_free(program);
    program = run(0, NULL, "-u", url, "config", "dump", NULL);
    contains(program->out, "redis.username         = ****  ");
    ck_assert_ptr_null(strstr(program->out, "sesame"));
    program_free(program);
    program = run(2, NULL, "health", url, NULL);
    ck_assert_ptr_null(strstr(program->err, "sesame"));
    program_free(program);
}
END_TEST

static void start_guarded_server(void)
{
    server = server_start("requirepass sesame\nuser guest on nopass +@all ~* &*\n"
                          "user bob on >pw +@all -@dangerous ~* resetchannels "
                          "&evbus:events:ok.* &evbus:inbox:*");
    program_set_patience();
}

START_TEST(secrets_stay_secret)
{
    char path[64], line[512] = "", url[64];
    snprintf(url, sizeof url, "redis://bob:canary@127.0.0.1:%d", server_free_port());
    struct program *program =
        run(2, NULL, "-u", "redis://bob:canary@127.0.0.1:99999/", "health", NULL);
    ck_assert_ptr_null(strstr(program->err, "canary"));
    program_free(program);
    program =
        start(NULL, "-a", "canary", "-X", "redis.password=canary", "-u", url, "sub", "a", NULL);
    program_expect_err(program, "still trying");
    snprintf(path, sizeof path, "/proc/%d/cmdline", (int)program->pid);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t length = read(fd, line, sizeof line - 1);
    ck_assert_int_gt(length, 0);
    close(fd);
    ck_assert_ptr_nonnull(memmem(line, (size_t)length, strchr(url, '@'), strlen(strchr(url, '@'))));
    ck_assert_ptr_null(memmem(line, (size_t)length, "canary", 6));
    program_signal(program, SIGTERM);
    ck_assert_int_eq(program_end(program), 0);
    ck_assert_ptr_null(strstr(program->err, "canary"));
    program_free(program);
}
END_TEST

static void expect_no_children(pid_t pid)
{
    char path[64], line[64] = "";
    snprintf(path, sizeof path, "/proc/%d/task/%d/children", (int)pid, (int)pid);
    FILE *file = fopen(path, "re");
    if (!file) {
        suite_skip("this kernel does not list children in %s", path);
        return;
    }
    struct wait wait = wait_for(5000);
    do {
        rewind(file);
        line[0] = '\0';
        fflush(file);
        if (!fgets(line, sizeof line, file))
            break;
    } while (line[0] && wait_more(&wait));
    fclose(file);
    ck_assert_str_eq(line, "");
}

START_TEST(exec_runs_a_command_for_each)
{
    char command[512];
    snprintf(command, sizeof command,
             "cat >>%s/got; echo \"$EVBUS_TYPE|$EVBUS_SOURCE|$EVBUS_ORIGIN|$EVBUS_CORRELATION\"",
             suite_folder());
    struct program *sub = start(NULL, "sub", "-v", "--exec", command, "x.*", NULL);
    expect_listening(sub);
    char evil[256];
    snprintf(evil, sizeof evil, "$(touch %s/pwned)';touch %s/pwned;`touch %s/pwned`",
             suite_folder(), suite_folder(), suite_folder());
    program_free(run(0, NULL, "pub", "--source", evil, "--correlation", "c1", "x.a",
                     "{\"q\":\"';\"}", NULL));
    program_free(run(0, NULL, "pub", "--correlation", "c2", "x.b", NULL));
    program_expect_out(sub, "|redis|c2\n");
    contains(sub->out, "x.a|$(touch ");
    expect_no_children(sub->pid);
    program_signal(sub, SIGINT);
    ck_assert_int_eq(program_end(sub), 0);
    program_free(sub);
    char path[128];
    snprintf(path, sizeof path, "%s/pwned", suite_folder());
    ck_assert_int_ne(access(path, F_OK), 0);
    snprintf(path, sizeof path, "%s/got", suite_folder());
    FILE *got = fopen(path, "re");
    ck_assert_ptr_nonnull(got);
    json_t *envelope = json_loadf(got, JSON_DISABLE_EOF_CHECK, NULL);
    ck_assert_str_eq(json_string_value(json_object_get(envelope, "source")), evil);
    json_decref(envelope);
    fclose(got);
}
END_TEST

START_TEST(exec_that_fails)
{
    struct program *sub = start(NULL, "sub", "-v", "-C", "2", "--exec", "exit 3", "x", NULL);
    expect_listening(sub);
    program_free(run(0, NULL, "pub", "--count", "2", "x", NULL));
    ck_assert_int_eq(program_end(sub), 1);
    contains(sub->err, "the command exited with status 3");
    program_free(sub);
}
END_TEST

START_TEST(exec_ends_with_the_tool)
{
    struct program *sub =
        start(NULL, "sub", "-v", "--exec", "sh -c 'echo $$; exec sleep 1000'; true", "x", NULL);
    expect_listening(sub);
    program_free(run(0, NULL, "pub", "x", NULL));
    program_expect_out(sub, "\n");
    pid_t shell = (pid_t)atoi(sub->out);
    ck_assert_int_gt(shell, 1);
    program_free(run(0, "1\n2\n", "pub", "-l", "x", NULL));
    program_signal(sub, SIGTERM);
    ck_assert_int_eq(program_end(sub), 1);
    contains(sub->err, "events not handled: "); /* up to 3: what had come by then */
    ck_assert_int_ne(kill(shell, 0), 0);
    program_free(sub);
}
END_TEST

START_TEST(a_reader_that_goes_away)
{
    char command[512];
    snprintf(command, sizeof command,
             "{ '%s' -s '%s' sub -v x; echo \"exit $?\" >&2; } | head -n 1", program_built("evbus"),
             server->socket);
    char *argv[] = {"sh", "-c", command, NULL};
    struct program *shell = program_start(NULL, argv);
    expect_listening(shell);
    program_free(run(0, NULL, "pub", "x", "1", NULL));
    ck_assert_int_eq(program_end(shell), 0);
    contains(shell->out, " x 1\n");
    contains(shell->err, "exit 0\n");
    program_free(shell);
}
END_TEST

/* Starts a script of sh(1), in which the function evbus runs the tool against the server. */
static struct program *start_script(const char *script)
{
    char text[1024];
    snprintf(text, sizeof text, "socket=$1; evbus() { \"$0\" -s \"$socket\" \"$@\"; }; %s", script);
    char *argv[] = {"sh", "-c", text, (char *)program_built("evbus"), server->socket, NULL};
    return program_start(NULL, argv);
}

/* Frees the program, which has printed exactly `out`, and `err` among its messages. */
static void expect_end(struct program *program, int status, const char *out, const char *err)
{
    program_end(program);
    ck_assert_msg(program->status == status && !strcmp(program->out, out) &&
                      strstr(program->err, err),
                  "expected exit %d, \"%s\" and \"%s\"; got exit %d, out: %.1000s\nerr: %.1000s",
                  status, out, err, program->status, program->out, program->err);
    program_free(program);
}

/* Creates the group or checkpoint, and publishes the lines as events of the type x.job. */
static void make_backlog(const char *flag, const char *pattern, const char *lines)
{
    struct program *sub = start(NULL, "sub", "-v", flag, pattern, NULL);
    expect_listening(sub);
    program_signal(sub, SIGTERM);
    expect_end(sub, 0, "", "");
    program_free(run(0, lines, "pub", "-W", "30s", "-l", "x.job", NULL));
}

START_TEST(exit_status_settles_a_job)
{
    make_backlog("--group=g", "x.job", "1\n2\n3\n");
    setenv("EVBUS_GROUP_RETRIES", "0", 1);
    expect_end(start(NULL, "sub", "--group=g", "-C1", "--exec", "true", "x.job", NULL), 0, "", "");
    expect_end(start(NULL, "sub", "--group=g", "-C1", "--exec", "exit 3", "x.job", NULL), 1, "",
               "");
    expect_end(start(NULL, "sub", "--group=g", "-C1", "--exec", "kill -9 $$", "x.job", NULL), 1, "",
               "");
    struct program *dead = run(0, NULL, "dead", "list", "-W", "30s", NULL);
    contains(dead->out, "1  the command exited with status 3\n");
    contains(dead->out, "1  the command was killed by signal 9 (");
    program_free(dead);
    struct program *groups = run(0, NULL, "groups", "list", "--json", "-W", "30s", NULL);
    contains(groups->out, "\"waiting\":0,\"in_hand\":0,");
    contains(groups->out, "\"dead\":2,");
    program_free(groups);
}
END_TEST

static const char *const consumers[][2] = {
    {"--group=g", "x.job"}, {"--group=g", "x.*"}, {"--durable=d", "x.*"}};

START_TEST(a_new_consumer_starts_in_the_past)
{
    const char *flag = consumers[_i][0], *pattern = consumers[_i][1];
    program_free(run(0, "1\n2\n3\n", "pub", "-W", "30s", "-l", "x.job", NULL));
    expect_end(start(NULL, "sub", flag, "--since=all", "-C2", "--format=%d", pattern, NULL), 0,
               "1\n2\n", "");
    expect_end(start(NULL, "sub", flag, "--since=all", "-C1", "--format=%d", pattern, NULL), 0,
               "3\n", "");
}
END_TEST

/* Without retries, a job that lost an attempt would be a dead letter. */
START_TEST(unhandled_events_are_kept)
{
    const char *flag = consumers[_i][0], *pattern = consumers[_i][1];
    make_backlog(flag, pattern, "1\n2\n3\n");
    setenv("EVBUS_GROUP_RETRIES", "0", 1);
    setenv("FLAG", flag, 1);
    setenv("PATTERN", pattern, 1);
    expect_end(start(NULL, "sub", flag, "-C1", "--format=%d", pattern, NULL), 0, "1\n", "");
    expect_end(start_script("evbus sub $FLAG \"$PATTERN\" >/dev/full"), 1, "", "No space left");
    /* The command writes until the pipe is closed. */
    expect_end(start_script("evbus sub $FLAG --exec yes \"$PATTERN\" | head -n 1"), 0, "y\n", "");
    struct program *sub =
        start(NULL, "sub", flag, "--exec", "sh -c 'echo go; exec sleep 1000'", pattern, NULL);
    program_expect_out(sub, "go\n");
    program_signal(sub, SIGTERM);
    expect_end(sub, 0, "go\n", "");
    expect_end(start(NULL, "sub", flag, "-C1", "--exec", " ", pattern, NULL), 2, "", "is empty");
    if (strstr(flag, "--durable")) { /* a group would make dead letters */
        expect_end(start(NULL, "sub", flag, "-C2", "--exec", "/no/such/command", pattern, NULL), 1,
                   "", "the checkpoint stays");
        expect_end(start(NULL, "sub", flag, "-C2", "--exec", "/dev/null", pattern, NULL), 1, "",
                   "the checkpoint stays");
    }
    expect_end(start_script("evbus sub $FLAG -C2 --format=%d \"$PATTERN\" | sort"), 0, "2\n3\n",
               "");
}
END_TEST

START_TEST(durable_subscription_retries_in_place)
{
    make_backlog("--durable=d", "x.*", "1\n2\n");
    setenv("EVBUS_GROUP_RETRY_DELAY", "1ms", 1);
    expect_end(
        start(NULL, "sub", "--durable=d", "-C3", "--exec", "echo failing; exit 3", "x.*", NULL), 1,
        "failing\nfailing\nfailing\n", "status 3");
    expect_end(start(NULL, "sub", "--durable=d", "-C2", "--format=%d", "x.*", NULL), 0, "1\n2\n",
               "");
}
END_TEST

/* JOB ends only after a SIGTERM, with the status STATUS. It takes long enough for the tool to exit
 * first if that does not wait. */
#define JOB "sh -c \"$JOB\""
static const struct {
    const char *command, *status, *out;
    bool is_handled;
} signalled[] = {
    {JOB, "0", "go\nend\n", true},
    {"cd / && " JOB " 'a|b' 2>&1 || false; echo next", "0", "go\nend\nnext\n", true},
    {JOB "; echo next", "1", "go\nend\n", false},
    {"sleep 1000 | " JOB, "0", "go\nend\n", false},
    {"sleep 1000 & " JOB, "0", "go\nend\n", false},
    {"true \"$(" JOB " >&3)\"", "0", "go\nend\n", false},
};

START_TEST(sigterm_waits_for_the_job)
{
    char command[200];
    make_backlog("--group=g", "x.job", "1\n2\n");
    setenv("JOB",
           "exec 2>/dev/null; trap 'sleep 0.3; echo end; exit $STATUS' TERM; echo go; while :; do "
           "sleep 0.05; done",
           1);
    setenv("STATUS", signalled[_i].status, 1);
    snprintf(command, sizeof command, "exec 3>&1; %s", signalled[_i].command);
    struct program *sub = start(NULL, "sub", "--group=g", "--exec", command, "x.job", NULL);
    program_expect_out(sub, "go\n");
    program_signal(sub, SIGTERM);
    expect_end(sub, 0, signalled[_i].out, "");
    struct program *groups = run(0, NULL, "groups", "list", "--json", "-W", "30s", NULL);
    contains(groups->out, signalled[_i].is_handled ? "\"waiting\":1,\"in_hand\":0,"
                                                   : "\"waiting\":2,\"in_hand\":0,");
    program_free(groups);
}
END_TEST

START_TEST(second_signal_kills_the_job)
{
    make_backlog("--group=g", "x.job", "1\n");
    setenv("JOB", "trap 'echo ignored' TERM; echo go; while :; do sleep 0.05; done", 1);
    struct program *sub =
        start(NULL, "sub", "--group=g", "--exec", _i ? "true | " JOB : JOB, "x.job", NULL);
    program_expect_out(sub, "go\n");
    program_signal(sub, SIGTERM);
    program_expect_out(sub, "ignored\n");
    program_signal(sub, SIGTERM);
    expect_end(sub, 0, "go\nignored\n", "");
}
END_TEST

START_TEST(envelopes_are_published_unchanged)
{
    static const char batch[] =
        "\xef\xbb\xbf[\r\n "
        "{\"specversion\":\"1.0\",\"id\":\"a\",\"type\":\"x.a\",\"source\":\"/s\",\r\n"
        "  \"time\":\"2020-01-02T03:04:05Z\",\"subject\":\"}\\\"\",\"data\":1.10},\r\n"
        " {\"data\":2},\r\n {\"eventId\":\"b\",\"type\":\"x.b\",\"data\":3}\r\n]\r\n";
    expect_end(start(batch, "pub", "-W", "30s", "--envelope", NULL), 1, "",
               "line 4: invalid envelope");
    expect_end(start("[{\"type\":\"x.c\"},\n{\"type\"", "pub", "-W", "30s", "--envelope", NULL), 1,
               "", "line 2: the object has no closing }");
    expect_end(start(NULL, "history", "-W", "30s", "--type", "x.c", NULL), 0, "", "no events");
    expect_end(start(NULL, "history", "-W", "30s", "--id", "a", NULL), 0,
               "2020-01-02T03:04:05.000Z x.a 1.10\n", "");
    struct program *saved = run(0, NULL, "history", "-W", "30s", "--id", "a", "--json", NULL);
    program_free(run(0, saved->out, "pub", "-W", "30s", "--envelope", "--id", "copy", NULL));
    program_free(saved);
    saved = run(0, NULL, "history", "-W", "30s", "--id", "copy", "--json", NULL);
    contains(saved->out, "\"source\":\"/s\"");
    contains(saved->out, "\"attrs\":{\"subject\":\"}\\\"\"},\"data\":1.10");
    program_free(saved);
    expect_end(start("{\"type\":\"x.d\",\"timestamp\":\"noon\",\"data\":4}", "pub", "-W", "30s",
                     "--envelope", NULL),
               0, "", "gets the current time");
    saved = run(0, NULL, "history", "-W", "30s", "--id", "b", NULL);
    contains(saved->out, "Z x.b 3\n");
    program_free(saved);
}
END_TEST

START_TEST(input_and_output_errors_are_reported)
{
    static const char *const cases[][2] = {
        {"evbus config dump >/dev/full", "cannot write to standard output: No space left"},
        {"evbus pub -W 30s --wait x >&-", "cannot write to standard output: Bad file"},
        {"evbus services -W 30s --wait 30s --watch --json >/dev/full",
         "cannot write to standard output"},
        {"evbus pub -W 30s -l x <&-", "cannot read standard input, line 1: Bad file"},
        {"evbus pub -W 30s --bytes --file / x", "cannot read /: Is a directory"},
        {"evbus history --trace x --file - </", "cannot read standard input, line 1: Is a dir"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
        expect_end(start_script(cases[i][0]), 1, "", cases[i][1]);
}
END_TEST

/* The tool is the only child of unshare(1). */
static void signal_pid_1(const struct program *unshare, int number)
{
    char path[64], pid[32] = "";
    snprintf(path, sizeof path, "/proc/%d/task/%d/children", (int)unshare->pid, (int)unshare->pid);
    FILE *file = fopen(path, "re");
    ck_assert(file && fgets(pid, sizeof pid, file) && atoi(pid) > 1);
    fclose(file);
    ck_assert_int_eq(kill(atoi(pid), number), 0);
}

START_TEST(works_as_pid_1)
{
    /* kill -0 succeeds for an orphan until it has been reaped. */
    static const char orphan[] =
        "pid=$(true & echo $!); while kill -0 $pid; do sleep 0.05; done; echo reaped";
    struct program *program = start_script("unshare -rpf true && ls /proc/$$/task/$$/children");
    bool can_run = program_end(program) == 0;
    program_free(program);
    if (!can_run) {
        suite_skip("no PID namespaces, or /proc does not list children");
        return;
    }
    setenv("ORPHAN", orphan, 1);
    setenv("LSAN_OPTIONS", "detect_leaks=0", 1); /* it needs the /proc of the namespace */
    program =
        start_script("exec unshare -rpf --kill-child \"$0\" -s \"$1\" sub -v --exec \"$ORPHAN\" x");
    expect_listening(program);
    struct program *pub = start_script(
        "exec unshare -rpf --kill-child \"$0\" -s \"$1\" pub -W 30s --count 2 --interval 1h x");
    program_expect_out(program, "reaped\n");
    signal_pid_1(pub, SIGTERM);
    expect_end(pub, 128 + SIGTERM, "", "");
    signal_pid_1(program, SIGTERM);
    program_end(program);
    program_free(program);
}
END_TEST

static void fill_redis(void)
{
    program_free(run(0, NULL, "pub", "x", NULL));
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory 1"), 0);
}

START_TEST(full_redis_is_named)
{
    fill_redis();
    struct program *program = run(1, NULL, "doctor", NULL);
    contains(program->out, "FAILED   connected, but Redis is out of memory");
    program_free(program);
}
END_TEST

/* The tool must connect and get the refusal before -W has expired. */
START_TEST(full_redis_is_named_at_the_timeout)
{
    fill_redis();
    struct program *program = run(27, NULL, "pub", "-W", "2s", "x", NULL);
    contains(program->err, "2 s: Redis is out of memory");
    program_free(program);
}
END_TEST

START_TEST(redis_goes_and_comes)
{
    struct program *sub = start(NULL, "sub", "-v", "-C", "1", "x", NULL);
    expect_listening(sub);
    server_kill(server);
    program_expect_err(sub, "Redis is unreachable: ");
    program_free(run(3, NULL, "pub", "-W", "100ms", "x", NULL));
    server_run(server);
    program_expect_err(sub, "connected to Redis, listening");
    program_expect_err(sub, "may have been missed");
    program_free(run(0, NULL, "pub", "x", "1", NULL));
    ck_assert_int_eq(program_end(sub), 0);
    program_free(sub);
}
END_TEST

START_TEST(ends_by_signals)
{
    const int numbers[] = {SIGINT, SIGTERM, SIGHUP};
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        struct program *sub = start(NULL, "sub", "-v", "x", NULL);
        expect_listening(sub);
        program_signal(sub, numbers[i]);
        ck_assert_int_eq(program_end(sub), 0);
        program_free(sub);
    }
}
END_TEST

static void plain_environment(void)
{
    static const char *const names[] = {
        "REDIS_URL",           "REDIS_HOST",    "REDIS_PORT", "REDIS_DB",          "REDIS_USERNAME",
        "REDIS_PASSWORD",      "REDIS_SSL",     "REDIS_TLS",  "REDISCLI_AUTH",     "SERVICE_NAME",
        "ENABLE_REDIS_EVENTS", "REDIS_ENABLED", "LOG_LEVEL",  "OTEL_SERVICE_NAME", "NO_COLOR",
        "EVENT_CHANNEL_PREFIX"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        unsetenv(names[i]);
}

static TCase *add(Suite *suite, const char *name, const TTest *test, SFun setup)
{
    TCase *tcase = tcase_create(name);
    suite_set_timeout(tcase, 60);
    tcase_add_checked_fixture(tcase, setup, setup ? end_server : NULL);
    tcase_add_test(tcase, test);
    suite_add_tcase(suite, tcase);
    return tcase;
}

int main(int argc, char **argv)
{
    Suite *suite = suite_create("tool");
    plain_environment();
    add(suite, "help_and_version", help_and_version, NULL);
    add(suite, "wrong_command_lines", wrong_command_lines, NULL);
    add(suite, "both_ways", both_ways, start_server);
    add(suite, "connects_by_prefixed_variables", connects_by_prefixed_variables, NULL);
    add(suite, "redis_cli_understands", redis_cli_understands, start_server);
    add(suite, "lines_files_and_counts", lines_files_and_counts, start_server);
    add(suite, "data_as_it_is_saved", data_as_it_is_saved, start_server);
    add(suite, "data_that_needs_a_remedy", data_that_needs_a_remedy, start_server);
    add(suite, "large_lines_wait_for_room", large_lines_wait_for_room, start_server);
    add(suite, "many_lines_arrive_in_order", many_lines_arrive_in_order, start_server);
    add(suite, "lines_in_batches", lines_in_batches, start_server);
    add(suite, "bad_json", bad_json, start_server);
    add(suite, "formats", formats, start_server);
    add(suite, "timeouts", timeouts, start_server);
    add(suite, "no_redis", no_redis, NULL);
    suite_realtime(
        add(suite, "no_redis_is_explained_in_time", no_redis_is_explained_in_time, NULL));
    add(suite, "healthy", healthy, start_server);
    add(suite, "health_says_why", health_says_why, start_server);
    add(suite, "refused", refused, start_guarded_server);
    add(suite, "a_lone_word_in_a_url", a_lone_word_in_a_url, start_guarded_server);
    add(suite, "secrets_stay_secret", secrets_stay_secret, NULL);
    add(suite, "exec_runs_a_command_for_each", exec_runs_a_command_for_each, start_server);
    add(suite, "exec_that_fails", exec_that_fails, start_server);
    add(suite, "exec_ends_with_the_tool", exec_ends_with_the_tool, start_server);
    add(suite, "a_reader_that_goes_away", a_reader_that_goes_away, start_server);
    add(suite, "full_redis_is_named", full_redis_is_named, start_server);
    suite_realtime(add(suite, "full_redis_is_named_at_the_timeout",
                       full_redis_is_named_at_the_timeout, start_server));
    add(suite, "redis_goes_and_comes", redis_goes_and_comes, start_server);
    add(suite, "ends_by_signals", ends_by_signals, start_server);
    add(suite, "exit_status_settles_a_job", exit_status_settles_a_job, start_server);
    add(suite, "envelopes_are_published_unchanged", envelopes_are_published_unchanged,
        start_server);
    add(suite, "input_and_output_errors_are_reported", input_and_output_errors_are_reported,
        start_server);
    add(suite, "works_as_pid_1", works_as_pid_1, start_server);
    add(suite, "durable_retries", durable_subscription_retries_in_place, start_server);
    TCase *kept = tcase_create("unhandled_events_are_kept");
    suite_set_timeout(kept, 60);
    tcase_add_checked_fixture(kept, start_server, end_server);
    tcase_add_loop_test(kept, unhandled_events_are_kept, 0, sizeof consumers / sizeof consumers[0]);
    suite_add_tcase(suite, kept);
    TCase *past = tcase_create("a_new_consumer_starts_in_the_past");
    suite_set_timeout(past, 60);
    tcase_add_checked_fixture(past, start_server, end_server);
    tcase_add_loop_test(past, a_new_consumer_starts_in_the_past, 0,
                        sizeof consumers / sizeof consumers[0]);
    suite_add_tcase(suite, past);
    TCase *signals = tcase_create("exec_signals");
    suite_set_timeout(signals, 60);
    tcase_add_checked_fixture(signals, start_server, end_server);
    tcase_add_loop_test(signals, sigterm_waits_for_the_job, 0,
                        sizeof signalled / sizeof signalled[0]);
    tcase_add_loop_test(signals, second_signal_kills_the_job, 0, 2);
    suite_add_tcase(suite, signals);
    return suite_run(suite, argc, argv);
}
