/* it_tool_text.c - text in and out of the evbus tool: control characters, secrets, durations. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/program.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ESC, a line feed, and CSI as UTF-8; the same in JSON. */
#define CONTROL      "\033[31m\nx\xc2\x9b"
#define CONTROL_JSON "\\u001b[31m\\nx\\u009b"

enum { WORDS = 16 };

static struct server *server;

static void setup(void)
{
    server = server_start(NULL);
    program_set_patience();
}

static void teardown(void)
{
    server_free(server);
}

/* `words` ends with NULL. The caller frees the ended program. */
static struct program *run_words(const char *const *words)
{
    char *argv[WORDS] = {(char *)program_built("evbus"), "-s", server->socket};
    for (int i = 0; words[i]; i++)
        argv[3 + i] = (char *)words[i];
    struct program *program = program_start_tool(NULL, argv);
    program_end(program);
    return program;
}
#define RUN(...) run_words((const char *const[]){__VA_ARGS__, NULL})

static void expect_harmless(struct program *program, const char *part)
{
    const char *const texts[] = {program->out, program->err};
    for (int i = 0; i < 2; i++)
        ck_assert_msg(!strpbrk(texts[i], "\033\x9b") && !strstr(texts[i], "\nx"),
                      "control characters in: %.1500s", texts[i]);
    ck_assert_msg(strstr(program->out, part) || strstr(program->err, part),
                  "no \"%s\" in: %.1500s\nerr: %.1500s", part, program->out, program->err);
    program_free(program);
}

START_TEST(dead_letters_are_escaped)
{
    static const char letter[] =
        "{\"eventId\":\"id" CONTROL_JSON "\",\"type\":\"a.dead\",\"source\":\"" CONTROL_JSON "\","
        "\"attrs\":{\"dead.group\":\"g" CONTROL_JSON "\",\"dead.id\":\"1\","
        "\"dead.reason\":\"" CONTROL_JSON "\",\"dead.attempts\":\"" CONTROL_JSON "\"},"
        "\"data\":\"" CONTROL_JSON "\"}";
    server_command(server, "XADD evbus:history:{0} %lld-1 c evbus:events:a.dead e %s",
                   (long long)now_wall_us() / 1000, letter);
    expect_harmless(RUN("dead", "list"), "g\\x1b[31m\\x0ax");
    expect_harmless(RUN("dead", "list", "--json"), "dead.group");
    expect_harmless(RUN("dead", "show", "1"), "\\x1b[31m");
    expect_harmless(RUN("history"), "a.dead");
    expect_harmless(RUN("dead", "drop", "1"), "dropped");
}
END_TEST

START_TEST(group_names_are_escaped)
{
    server_command(server, "HSET evbus:group:{0} evbus:events:a %s", "g" CONTROL "=99999999999999");
    expect_harmless(RUN("groups"), "g\\x1b[31m");
    expect_harmless(RUN("groups", "--json"), "[31m");
}
END_TEST

START_TEST(messages_escape_invalid_utf8)
{
    expect_harmless(RUN("no\x9bsuch"), "no?such");
}
END_TEST

START_TEST(bidirectional_controls_are_escaped)
{
    /* Right-to-left override and its end; Arabic letter mark; Hebrew alef, which is a letter. */
    static const char data[] = "\"\xe2\x80\xae-\xe2\x80\xac\xd8\x9c\xd7\x90\"";
    static const char escaped[] = "\"\\u202e-\\u202c\\u061c\xd7\x90\"";
    expect_harmless(RUN("pub", "-W", "30s", "--wait", "--id", data, "a", data), escaped);
    expect_harmless(RUN("history", "-W", "30s"), escaped);
    expect_harmless(RUN("history", "-W", "30s", "--json"), escaped);
    expect_harmless(RUN(data), "??\?-?????\xd7\x90");
}
END_TEST

static int answer_with_bytes(evbus_sub *sub, evbus_event *request, void *user)
{
    evbus_event *reply = evbus_event_new("reply");
    (void)sub;
    evbus_event_set_bytes(reply, "one\033[31m\ntwo", strlen("one\033[31m\ntwo"));
    int rc = evbus_reply(user, request, reply);
    evbus_event_unref(reply);
    return rc;
}

START_TEST(binary_reply_is_escaped_only_on_a_terminal)
{
    char command[300];
    evbus *bus = server_bus(server, NULL);
    must_subscribe(bus, "get", NULL, answer_with_bytes, bus);
    struct program *program = RUN("request", "-W", "30s", "get");
    ck_assert_str_eq(program->out, "one\033[31m\ntwo");
    program_free(program);
    /* After a second, standard error would show a progress line. */
    snprintf(command, sizeof command, "%s -s %s request -W 30s get 2>/dev/null",
             program_built("evbus"), server->socket);
    program = program_start_on_terminal(command);
    program_end(program);
    expect_harmless(program, "one\\x1b[31m\r\ntwo");
    bus_end(bus);
}
END_TEST

START_TEST(url_without_its_flag_is_not_printed)
{
    static const char *const commands[] = {"groups", "pub", "doctor", "config", "sub", "stats"};
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        struct program *program = RUN(commands[i], "redis://:hunter2@127.0.0.1");
        ck_assert_msg(program->status == 2 && !strstr(program->err, "hunter2") &&
                          !strstr(program->out, "hunter2") && strstr(program->err, "--url"),
                      "%s: exit %d: %.1500s", commands[i], program->status, program->err);
        program_free(program);
    }
}
END_TEST

START_TEST(durations_take_days)
{
    long long due_ms = now_wall_us() / 1000 + 2 * 86400000;
    expect_harmless(RUN("pub", "--wait", "-W", "1d", "--delay", "2d", "a.b"), "acked");
    ck_assert_int_eq(
        server_command(server, "ZCOUNT evbus:later:{0} %lld %lld", due_ms, due_ms + 600000), 1);
    expect_harmless(RUN("history", "-W", "1d", "--since", "2d"), "no events");
    expect_harmless(RUN("history", "-W", "30d"), "too long");
    expect_harmless(RUN("pub", "--delay", "2w", "a.b"), "2d");
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("tool_text");
    TCase *tests = tcase_create("text");
    tcase_add_checked_fixture(tests, setup, teardown);
    suite_set_timeout(tests, 60);
    tcase_add_test(tests, dead_letters_are_escaped);
    tcase_add_test(tests, group_names_are_escaped);
    tcase_add_test(tests, messages_escape_invalid_utf8);
    tcase_add_test(tests, bidirectional_controls_are_escaped);
    tcase_add_test(tests, binary_reply_is_escaped_only_on_a_terminal);
    tcase_add_test(tests, url_without_its_flag_is_not_printed);
    tcase_add_test(tests, durations_take_days);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
