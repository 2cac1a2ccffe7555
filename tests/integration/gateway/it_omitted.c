/* it_omitted.c - listings that cannot show an event because of its size say so: the library's, the
 * tool's and the gateway's. The readers have a smaller event.max.bytes than the service. */
#include "fixtures/gateway.h"
#include "harness/must.h"
#include "harness/soon.h"

#define WAIT     suite_patience(SOON)
#define LIMIT    "event.max.bytes=64"
#define LEFT_OUT "1 event was left out, because the data exceeds event.max.bytes"

enum { LARGE = 100000, CUT = 17 << 20 }; /* bytes; a connection skips strings above 16 MiB */

static evbus *service;

static int fail_job(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    return -1;
}

/* The id is also the correlation id. */
static void publish(const char *type, const char *id, size_t size, int64_t delay_ms)
{
    char *data = malloc(size);
    ck_assert_ptr_nonnull(data);
    memset(data, 'a', size);
    data[0] = data[size - 1] = '"';
    evbus_event *event = evbus_event_new(type);
    must(evbus_event_set_json(event, data, size) == 0 && evbus_event_set_id(event, id) == 0);
    must(!delay_ms || evbus_event_set_delay(event, delay_ms) == 0);
    must(evbus_publish_event(service, event, 0) >= 0 && evbus_flush(service, WAIT) == 0);
    evbus_event_unref(event);
    free(data);
}

/* Leaves a large and a small dead letter, and two such scheduled events. */
static void begin(size_t size)
{
    service = server_bus(server, "event.max.bytes", "32MiB", NULL);
    must_subscribe(service, "image", "group=resize retries=0", fail_job, NULL);
    publish("image", "large", size, 0);
    expect_stat(service, "group_dead", 1, SOON);
    publish("image", "small", 2, 0);
    expect_stat(service, "group_dead", 2, SOON);
    publish("report", "due-large", size, 3600000);
    publish("report", "due-small", 2, 7200000);
}

static void expect_list(evbus *bus, const char *query, int count, int omitted)
{
    evbus_list *list = evbus_history(bus, query, WAIT);
    must(list);
    ck_assert_msg(evbus_list_count(list) == count && evbus_list_omitted(list) == omitted,
                  "%s: %d events, %d omitted", query, evbus_list_count(list),
                  evbus_list_omitted(list));
    evbus_list_free(list);
}

START_TEST(query_counts_only_the_events_that_it_would_return)
{
    begin(LARGE);
    evbus *reader = server_bus(server, "event.max.bytes", "64", NULL);
    expect_connected(reader, SOON);
    expect_list(service, "type=image", 2, 0);
    expect_list(reader, "type=image", 1, 1);
    expect_list(reader, "type=image limit=1", 1, 0);
    expect_list(reader, "type=image id=small", 1, 0);
    expect_list(reader, "type=image id=large", 0, 1);
    expect_list(reader, "dead=yes", 1, 1);
    expect_list(reader, "dead=yes group=other", 0, 0);
    expect_list(reader, "waiting=yes", 1, 1);
    expect_list(reader, "waiting=yes id=small", 0, 0);
    ck_assert_int_eq(evbus_list_omitted(NULL), EVBUS_EINVAL);
    bus_end(reader);
    bus_end(service);
}
END_TEST

/* Standard error must have `part`, and must not deny that the event exists. */
static void expect_tool(const char *words, int status, const char *part)
{
    static const char *const denials[] = {"no dead letter", "no events", "never published",
                                          "invalid job reference"};
    char command[400];
    snprintf(command, sizeof command, "%s -u %s -X " LIMIT " %s -W 1m", program_built("evbus"),
             server->url, words);
    struct program *tool = program_start(NULL, (char *[]){"sh", "-c", command, NULL});
    ck_assert_msg(program_end(tool) == status && strstr(tool->err, part), "%s: exit %d: %s", words,
                  tool->status, tool->err);
    for (size_t i = 0; i < sizeof denials / sizeof denials[0]; i++)
        ck_assert_msg(!strstr(tool->err, denials[i]), "%s: %s", words, tool->err);
    program_free(tool);
}

START_TEST(tool_reports_what_it_leaves_out)
{
    begin(_i ? CUT : LARGE);
    expect_tool("history --type image", 0, LEFT_OUT);
    expect_tool("history --type image --id large", 0, LEFT_OUT);
    expect_tool("history --type image --trace large", 0, LEFT_OUT);
    expect_tool("history --waiting", 0, LEFT_OUT);
    expect_tool("history --waiting --json", 1, LEFT_OUT);
    expect_tool("jobs --json --state scheduled", 0, LEFT_OUT);
    if (_i) {
        expect_tool("jobs --state dead", 0, LEFT_OUT);
        expect_tool("jobs run large --state dead", 1, LEFT_OUT);
        expect_tool("jobs remove large --state dead", 1, LEFT_OUT);
    }
    expect_tool("dead list", 0, LEFT_OUT);
    expect_tool("dead show large", 1, LEFT_OUT);
    expect_tool("dead retry large", 1, LEFT_OUT);
    expect_tool("dead drop --all --group resize", 1, LEFT_OUT);
    expect_tool("dead list", 0, LEFT_OUT);
    expect_tool("dead drop --all --group resize -X event.max.bytes=64MiB", 0, "1 dropped");
    expect_tool("jobs --id large --type image", 1, "exceeds event.max.bytes");
    bus_end(service);
}
END_TEST

START_TEST(gateway_reports_what_it_leaves_out)
{
    static const char *const paths[] = {"/api/events/history?eventType=image",
                                        "/api/events/trace?correlationId=large",
                                        "/fleet/jobs/history?id=large",
                                        "/fleet/dead",
                                        "/fleet/scheduled",
                                        "/fleet/jobs?data=yes"};
    begin(LARGE);
    start("--tokens", write_tokens("operator-token-0123456789 history,admin\n"), "--set", LIMIT,
          NULL);
    for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++)
        answers(ask("operator-token-0123456789", paths[i], NULL), "200", "event.max.bytes");
    answers(ask("operator-token-0123456789", "/fleet/dead/drop",
                "{\"type\":\"image\",\"group\":\"resize\"}"),
            "200", "\"count\":1,\"failed\":0,\"more\":false,\"omitted\":1,");
    bus_end(service);
    ends_well();
}
END_TEST

#define IMAGE_TOKEN "image-token-0123456789"
#define MAIL_TOKEN  "mail-token-0123456789"

static void expect_no_count(const char *path, const char *body)
{
    const char *answer = ask(MAIL_TOKEN, path, body);
    answers(answer, "200", "{");
    ck_assert_msg(!strstr(answer, "omitted") && !strstr(answer, "warning"), "%s: %s", path, answer);
}

START_TEST(gateway_does_not_count_other_types_for_a_limited_token)
{
    begin(LARGE);
    start("--tokens",
          write_tokens(IMAGE_TOKEN " history,admin image\n" MAIL_TOKEN " history,admin mail\n"),
          "--set", LIMIT, NULL);
    expect_no_count("/api/events/trace?correlationId=large", NULL);
    expect_no_count("/fleet/jobs/history?id=large", NULL);
    expect_no_count("/fleet/jobs?data=yes", NULL);
    expect_no_count("/fleet/dead", NULL);
    expect_no_count("/fleet/dead?type=image", NULL);
    expect_no_count("/fleet/scheduled", NULL);
    expect_no_count("/fleet/dead/drop", "{\"id\":\"large\"}");

    answers(ask(IMAGE_TOKEN, "/api/events/history?eventType=image", NULL), "200", LEFT_OUT);
    answers(ask(IMAGE_TOKEN, "/fleet/jobs/history?id=large&type=image", NULL), "200", LEFT_OUT);
    answers(ask(IMAGE_TOKEN, "/fleet/dead?type=image", NULL), "200", LEFT_OUT);
    answers(ask(IMAGE_TOKEN, "/fleet/dead/drop", "{\"type\":\"image\",\"group\":\"resize\"}"),
            "200", LEFT_OUT);
    bus_end(service);
    ends_well();
}
END_TEST

int main(int argc, char **argv)
{
    if (skip_without_gateway())
        return 0;
    Suite *suite = suite_create("omitted");
    add(suite, "query", query_counts_only_the_events_that_it_would_return);
    TCase *tool = add(suite, "tool", tool_reports_what_it_leaves_out);
    tcase_add_loop_test(tool, tool_reports_what_it_leaves_out, 1, 2);
    suite_set_timeout(tool, 240);
    add(suite, "gateway", gateway_reports_what_it_leaves_out);
    add(suite, "tokens", gateway_does_not_count_other_types_for_a_limited_token);
    return suite_run(suite, argc, argv);
}
