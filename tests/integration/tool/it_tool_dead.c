/* it_tool_dead.c - evbus dead and evbus groups, run as an operator would. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/program.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <jansson.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum { WORDS = 16, ID = 36 };

static struct server *server;
static evbus *bus;
static atomic_int handled, good;

static int handle(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)event;
    (void)user;
    if (!atomic_load(&good))
        return -1;
    atomic_fetch_add(&handled, 1);
    return 0;
}

static int letters(void)
{
    evbus_list *list = evbus_history(bus, "dead=yes", suite_patience(SOON));
    must(list != NULL);
    int count = evbus_list_count(list);
    evbus_list_free(list);
    return count;
}

/* Two groups that fail, and one event: two letters. */
static void begin(void)
{
    server = server_start(NULL);
    program_set_patience();
    bus = server_bus(server, "bus.name", "shop", NULL);
    for (int i = 0; i < 2; i++) {
        must_subscribe(bus, "job.new", i ? "group=b retries=0" : "group=a retries=0", handle, NULL);
    }
    bus_publish(bus, "job.new", "{\"x\":\"\\u0007\"}");
    for (struct wait w = wait_for(SOON); letters() < 2 && wait_more(&w);)
        continue;
}

static void end(void)
{
    bus_end(bus);
    server_free(server);
}

static struct program *run(int status, const char *word, ...)
{
    char *argv[WORDS] = {(char *)program_built("evbus"), "-s", server->socket};
    int count = 3;
    va_list words;
    va_start(words, word);
    for (; word; word = va_arg(words, const char *))
        argv[count++] = (char *)word;
    va_end(words);
    struct program *program = program_start_tool(NULL, argv);
    program_end(program);
    if (program->status != status)
        ck_abort_msg("%s: exit %d, not %d; out: %.1500s\nerr: %.1500s", argv[4], program->status,
                     status, program->out, program->err);
    return program;
}

static void says(struct program *program, const char *out, const char *err)
{
    if (!strstr(program->out, out) || !strstr(program->err, err))
        ck_abort_msg("no \"%s\" or \"%s\" in: %.1500s\nerr: %.1500s", out, err, program->out,
                     program->err);
    program_free(program);
}

/* The id of the letter in a line of the list, and that of its event. */
static void read_ids(int line, char letter[ID + 1], char event[ID + 1])
{
    struct program *program = run(0, "dead", "list", "--json", "job.new", NULL);
    const char *at = program->out;
    for (; line; line--)
        at = strchr(at, '\n') + 1;
    json_t *json = json_loads(at, JSON_DISABLE_EOF_CHECK, NULL);
    json_t *id = json_object_get(json_object_get(json, "attrs"), "dead.id");
    snprintf(letter, ID + 1, "%s", json_string_value(json_object_get(json, "eventId")));
    snprintf(event, ID + 1, "%s", json_string_value(id));
    json_decref(json);
    program_free(program);
}

START_TEST(letter_by_letter)
{
    char first[ID + 1], second[ID + 1], event[ID + 1];
    read_ids(0, first, event);
    read_ids(1, second, event);
    says(run(0, "dead", "list", NULL), "job.new  a             1  its handler failed",
         "evbus dead retry ID");
    says(run(0, "dead", "list", "job.>", "--group", "none", NULL), "", "no dead letters");
    says(run(0, "dead", "show", first, NULL), "\ndata        {\"x\":\"\\u0007\"}", "");
    says(run(2, "dead", "retry", event, NULL), "", "has 2 dead letters");
    atomic_store(&good, 1);
    says(run(0, "dead", "retry", first, NULL), "job.new was returned to the group ", "");
    expect_count(&handled, 1, SOON);
    says(run(1, "dead", "retry", first, NULL), "", "it was retried or dropped before");
    says(run(0, "--json", "dead", "drop", event, NULL), "\"result\":\"dropped\"", "");
    ck_assert_int_eq(letters(), 0);
    ck_assert_int_eq(atomic_load(&handled), 1);
}
END_TEST

START_TEST(all_at_once)
{
    says(run(0, "groups", NULL), "job.new  b            1        0          0            0      1",
         "evbus dead list");
    server_command(server, "HSET evbus:group:{0} %s 86400000", "(lost) b:evbus:events:job.new");
    says(run(0, "groups", NULL), "active       -  1970-01-02T00:00:00Z\n", "");
    says(run(0, "services", "--wait", "30s", "shop", NULL), "OLDEST  LAST LOSS\njob.new  a ", "");
    says(run(0, "groups", "--json", "job.*", NULL), "[{\"type\":\"job.new\",\"group\":\"a\",", "");
    says(run(0, "groups", "x", NULL), "", "no groups");
    says(run(0, "groups", "list", NULL), "job.new  b ", "");
    says(run(2, "groups", "pause", NULL), "", "requires TYPE and GROUP");
    says(run(2, "groups", "lsit", NULL), "", "did you mean \"list\"?");
    atomic_store(&good, 1);
    says(run(0, "dead", "retry", "--all", "--type", "job.new", NULL), "retried ",
         "2 retried, 0 already retried or dropped, 0 failed");
    expect_count(&handled, 2, SOON);
    says(run(0, "dead", "drop", "--all", "--group", "a", NULL), "", "0 dropped");
}
END_TEST

static const struct {
    const char *words[4], *says;
} wrong[] = {
    {{"dead"}, "requires a subcommand"},
    {{"dead", "find"}, "unknown subcommand \"find\""},
    {{"dead", "show"}, "dead show requires an ID"},
    {{"dead", "retry", "--all"}, "--all requires"},
    {{"dead", "drop", "--all", "x"}, "combined with an ID"},
    {{"dead", "list", "--limit", "x"}, "limit"},
    {{"dead", "list", "a..b"}, "empty word"},
    {{"groups", "a", "b"}, "unknown subcommand \"a\""},
};

START_TEST(usage)
{
    const char *const *word = wrong[_i].words;
    says(run(2, word[0], word[1], word[2], word[3], NULL), "", wrong[_i].says);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("tool_dead");
    TCase *tests = tcase_create("letters");
    tcase_add_checked_fixture(tests, begin, end);
    suite_set_timeout(tests, 60);
    tcase_add_test(tests, letter_by_letter);
    tcase_add_test(tests, all_at_once);
    suite_add_tcase(suite, tests);
    tests = tcase_create("usage");
    tcase_add_checked_fixture(tests, begin, end);
    suite_set_timeout(tests, 60);
    tcase_add_loop_test(tests, usage, 0, sizeof wrong / sizeof wrong[0]);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
