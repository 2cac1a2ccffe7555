/* it_gateway_parameters.c - what the gateway says about repeated and ignored URL parameters. */
#include "fixtures/gateway.h"

static int times_logged(const char *text)
{
    int count = 0;
    for (const char *at = gateway->err; (at = strstr(at, text)); at++)
        count++;
    return count;
}

START_TEST(each_mistake_is_logged_once)
{
    static const struct mistake {
        const char *path, *body, *warning;
    } mistakes[] = {
        {"/events?type=canary&eventType=b", NULL, "/events: the parameter type is repeated"},
        {"/fleet/jobs?id=canary&id=b", NULL, "id is repeated"},
        {"/api/events/history?correlation=canary", NULL, "correlation is ignored"},
        {"/api/events/history?id=canary", NULL, "id is ignored"},
        {"/api/events/publish?confirmed", "{\"type\":\"a\"}", "confirmed is ignored"},
        {"/api/events/history?eventId=canary", NULL, "eventId is ignored"},
        {0},
    };
    start(NULL);
    for (int round = 0; round < 2; round++) {
        for (const struct mistake *row = mistakes; row->path; row++)
            answers(ask(NULL, row->path, row->body), "20", "");
        web_free(web_socket(port, "/ws?pattern=canary", ""));
    }
    ends_well();

    for (const struct mistake *row = mistakes; row->path; row++)
        ck_assert_msg(times_logged(row->warning) == 1, "%s: %s", row->warning, gateway->err);
    ck_assert_int_eq(times_logged("/ws: the parameter pattern is ignored"), 1);
    ck_assert_int_eq(times_logged("a WebSocket can subscribe to several types"), 1);
    ck_assert_int_eq(times_logged("canary"), 0);
}
END_TEST

START_TEST(valid_and_foreign_parameters_are_not_logged)
{
    start(NULL);
    answers(ask(NULL, "/events?type=a&canary=1&canary=2&identity=3", NULL), "200", "");
    answers(ask(NULL, "/api/events/history?correlationId=a", NULL), "200", "");
    answers(ask(NULL, "/fleet/jobs?id=a&correlation=b", NULL), "200", "");
    answers(ask(NULL, "/fleet/jobs/history?id=a", NULL), "200", "");
    answers(ask(NULL, "/fleet/dead?id=a", NULL), "200", "");
    answers(ask(NULL, "/fleet/scheduled?id=a", NULL), "200", "");
    answers(ask(NULL, "/canary?id=a", NULL), "404", "");
    ends_well();

    ck_assert_int_eq(times_logged("parameter") + times_logged("canary"), 0);
}
END_TEST

START_TEST(list_of_types_is_refused_with_a_remedy)
{
    start(NULL);
    answers(ask(NULL, "/events?type=a,b", NULL), "400", "one request for each type");
    answers(ask(NULL, "/api/events/history?type=a,b", NULL), "400", "one request for each type");
    answers(ask(NULL, "/fleet/jobs?type=a,b", NULL), "400", "one request for each type");
    answers(ask(NULL, "/fleet/dead?type=a,b", NULL), "400", "one request for each type");
}
END_TEST

static const struct {
    const char *dedup, *query, *header, *body;
    int warnings;
} ids[] = {
    {"publish.dedup=1m", "", "", "{\"type\":\"a\",\"eventId\":\"canary\"}", 1},
    {"publish.dedup=1m", "", "Idempotency-Key: canary\r\n", "{\"type\":\"a\"}", 1},
    {"publish.dedup=1m", "", "", "{\"type\":\"a\"}", 0},
    {"publish.dedup=1m", "?eventId=7", "", "{\"type\":\"a\",\"eventId\":7}", 0},
    {"publish.dedup=0", "", "", "{\"type\":\"a\",\"eventId\":7}", 0},
};

START_TEST(misplaced_event_id_is_logged_once)
{
    char path[64];
    snprintf(path, sizeof path, "/api/events/publish%s", ids[_i].query);
    start("--set", ids[_i].dedup, NULL);
    for (int round = 0; round < 2; round++) {
        struct web *web = web_request(port, "POST", path, ids[_i].header, ids[_i].body);
        web_read(web, "HTTP/1.1 201");
        web_free(web);
    }
    ends_well();

    ck_assert_int_eq(times_logged("only ?eventId= in a publish URL"), ids[_i].warnings);
    ck_assert_int_eq(times_logged("canary"), 0);
}
END_TEST

int main(int argc, char **argv)
{
    if (skip_without_gateway())
        return 0;
    Suite *suite = suite_create("gateway_parameters");
    add(suite, "mistakes", each_mistake_is_logged_once);
    add(suite, "valid", valid_and_foreign_parameters_are_not_logged);
    add(suite, "list_of_types", list_of_types_is_refused_with_a_remedy);
    suite_use_fixture(set_up, tear_down);
    suite_add_loop(suite, NULL, misplaced_event_id_is_logged_once, 60, sizeof ids / sizeof ids[0]);
    return suite_run(suite, argc, argv);
}
