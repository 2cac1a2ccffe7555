/* it_dead_slices.c - retrying and dropping more dead letters than one query can return. */
#include "harness/must.h"
#include "fixtures/gateway.h"
#include <jansson.h>

/* Just over the 64 MiB of one result: the time grows with the square of the size. */
enum { WAIT_MS = 60000, LETTERS = 70, LARGE = 1000000 };

static evbus *bus;
static atomic_int calls, misplaced;

/* Each round of attempts must come in publishing order. */
static int fail_in_order(evbus_sub *sub, evbus_event *event, void *user)
{
    misplaced += atoi(evbus_event_data(event, NULL) + 1) != calls % LETTERS;
    calls++;
    return handle_fail(sub, event, user);
}

static json_int_t count_letters(void)
{
    char *text = evbus_groups_json(bus, NULL, WAIT_MS);
    must(text);
    json_t *groups = json_loads(text, 0, NULL);
    json_int_t count = json_integer_value(json_object_get(json_array_get(groups, 0), "dead"));
    json_decref(groups);
    evbus_string_free(text);
    return count;
}

static void expect_rounds(int rounds)
{
    expect_count(&calls, rounds * LETTERS, WAIT_MS);
    for (struct wait wait = wait_for(WAIT_MS); count_letters() != LETTERS;)
        ck_assert(wait_more(&wait));
    ck_assert_int_eq(calls, rounds * LETTERS);
    ck_assert_int_eq(misplaced, 0);
}

static void make_letters(int size)
{
    static char data[LARGE + 20];
    bus = server_bus(server, "history.max.bytes", "4MiB", NULL);
    evbus_sub *sub = bus_subscribe(bus, "job", "group=g retries=0", fail_in_order, NULL);
    ck_assert_int_eq(evbus_sub_wait(sub, WAIT_MS), 0);
    for (int i = 0; i < LETTERS; i++) {
        snprintf(data, sizeof data, "[%d,\"%0*d\"]", i, size, 0);
        bus_publish(bus, "job", data);
        if (size == LARGE) /* they would not fit into the outbox at once */
            for (struct wait wait = wait_for(WAIT_MS); count_letters() <= i;)
                ck_assert(wait_more(&wait));
    }
    expect_rounds(1);
}

/* Many of these letters share a millisecond. */
START_TEST(slices_return_each_letter_once)
{
    char query[100] = "dead=yes limit=7 after=all";
    int next = 0;
    make_letters(1);
    for (int count = 1; count > 0;) {
        evbus_list *slice = evbus_history(bus, query, WAIT_MS);
        must(slice);
        count = evbus_list_count(slice);
        for (int i = count - 1; i >= 0; i--)
            ck_assert_int_eq(atoi(evbus_event_data(evbus_list_at(slice, i), NULL) + 1), next++);
        const char *end = count ? evbus_event_timestamp(evbus_list_at(slice, 0)) : "";
        if (count >= 7)
            ck_assert_str_eq(evbus_event_timestamp(evbus_list_at(slice, count - 7)), end);
        snprintf(query, sizeof query, "dead=yes limit=7 after=%s", end);
        evbus_list_free(slice);
    }
    ck_assert_int_eq(next, LETTERS);
    ck_assert_ptr_null(evbus_history(bus, "after=all", WAIT_MS));
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "add dead=yes"));
    ck_assert_ptr_null(evbus_history(bus, "dead=yes after=10m", WAIT_MS));
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "write a timestamp"));
    bus_end(bus);
}
END_TEST

static void settle_with_tool(char *verb, char *filter, const char *summary)
{
    char *argv[] = {(char *)program_built("evbus"),
                    "-s",
                    server->socket,
                    "dead",
                    verb,
                    "--all",
                    "--group=g",
                    filter,
                    NULL};
    struct program *tool = program_start_tool(NULL, argv);
    ck_assert_msg(program_end(tool) == 0 && strstr(tool->err, summary), "%.1500s", tool->err);
    program_free(tool);
}

START_TEST(tool_settles_each_letter_once)
{
    make_letters(LARGE);
    settle_with_tool("retry", "--since=1h", " 70 retried, 0 already");
    expect_rounds(2);
    settle_with_tool("drop", "--limit=2", " 2 dropped");
    settle_with_tool("drop", NULL, " 68 dropped, 0 already");
    ck_assert_int_eq(count_letters(), 0);
    bus_end(bus);
}
END_TEST

#define OPERATOR "operator-token-0123456789"

/* Sends the requests of the dashboard's buttons. Returns the number of settled letters. */
static int settle_with_gateway(const char *path, const char *type)
{
    char body[200];
    int count = 0;
    const char *answer = ask(OPERATOR, "/fleet/dead?type=job&limit=20", NULL);
    answers(answer, "200", "\"time\":\"");
    snprintf(body, sizeof body, "{\"type\":\"%s\",\"group\":\"g\",\"until\":\"%.24s\"}", type,
             strstr(answer, "\"time\":\"") + strlen("\"time\":\""));
    do {
        answer = ask(OPERATOR, path, body);
        answers(answer, "200 {\"count\":", "\"failed\":0");
        count += atoi(strchr(answer, ':') + 1);
    } while (strstr(answer, "\"more\":true"));
    return count;
}

START_TEST(gateway_settles_each_letter_once)
{
    if (skip_without_gateway())
        return;
    make_letters(LARGE);
    start("--tokens", write_tokens(OPERATOR " admin\n"), NULL);
    ck_assert_int_eq(settle_with_gateway("/fleet/dead/drop", "*"), 0); /* another group */
    ck_assert_int_eq(settle_with_gateway("/fleet/dead/retry", "job"), LETTERS);
    expect_rounds(2);
    ck_assert_int_eq(settle_with_gateway("/fleet/dead/drop", "job"), LETTERS);
    ck_assert_int_eq(count_letters(), 0);
    ends_well();
    bus_end(bus);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("dead letters: slices");
    add(suite, "query", slices_return_each_letter_once);
    suite_set_timeout(add(suite, "tool", tool_settles_each_letter_once), 240);
    /* The gateway gives each request eight seconds. */
    suite_set_timeout(suite_realtime(add(suite, "gateway", gateway_settles_each_letter_once)), 240);
    return suite_run(suite, argc, argv);
}
