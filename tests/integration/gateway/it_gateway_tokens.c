/*
 * it_gateway_tokens.c - tries each route of the gateway's table with each scope, a token for other
 * types and a signed token. A route without a row in probes[] fails.
 */
#include "../../../examples/tools/gateway/routes.h"
#include "fixtures/gateway.h"
#include "fixtures/jwt.h"
#include "harness/must.h"
#include "harness/soon.h"

#define ALL_SCOPES "publish,read,history,metrics,admin"
#define GROUP      "{\"type\":\"salary.paid\",\"group\":\"payroll\"}"
#define UPGRADE                                                                                    \
    "Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"                   \
    "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"

enum { SCOPES = 5 };

static const char *const scopes[SCOPES] = {"publish", "read", "history", "metrics", "admin"};
static const char for_orders[] = "0123456789abcdef-orders",
                  for_salaries[] = "0123456789abcdef-salaries";

static const struct route {
    const char *path, *method, *scope, *function;
} routes[] = {
#define X(path, method, scope, serve) {path, #method, #scope, #serve},
    ROUTE_TABLE(X)
#undef X
};
enum { ROUTES = sizeof routes / sizeof routes[0] };

/* How a route treats a token that does not cover salary.> */
enum limit {
    FILTERS,   /* it omits those types */
    REFUSES,   /* status 403 */
    NEEDS_ALL, /* status 403, unless the token covers all types */
    OWN_STATE  /* it describes only the gateway, and names no type */
};

/* Requests about salary.>; those that change something come last. */
static const struct probe {
    const char *url, *scope; /* scope NULL: it needs no token */
    enum limit limit;
    const char *body;
} probes[] = {
    {"/health/live", NULL, OWN_STATE, NULL},
    {"/health/ready", NULL, OWN_STATE, NULL},
    {"/health", "admin", NEEDS_ALL, NULL},
    {"/stats", "admin", NEEDS_ALL, NULL},
    {"/metrics", "metrics", NEEDS_ALL, NULL},
    {"/api/events/health", "admin", NEEDS_ALL, NULL},
    {"/dashboard/state", "admin", OWN_STATE, NULL},
    {"/groups", "admin", FILTERS, NULL},
    {"/fleet/services", "admin", FILTERS, NULL},
    {"/fleet/groups", "admin", FILTERS, NULL},
    {"/fleet/durables", "admin", FILTERS, NULL},
    {"/fleet/durables?quick=yes", "admin", FILTERS, NULL},
    {"/fleet/dead", "admin", FILTERS, NULL},
    {"/fleet/dead?type=salary.paid&group=payroll&id=failed", "admin", FILTERS, NULL},
    {"/fleet/scheduled", "admin", FILTERS, NULL},
    {"/fleet/metrics", "metrics", FILTERS, NULL},
    {"/fleet/jobs", "admin", FILTERS, NULL},
    {"/fleet/jobs?group=payroll&state=waiting&limit=1", "admin", FILTERS, NULL},
    {"/fleet/jobs/history?id=failed", "admin", FILTERS, NULL},
    {"/api/events/trace?correlationId=flow", "history", FILTERS, NULL},
    {"/api/events/history?type=salary.paid", "history", REFUSES, NULL},
    {"/api/events/history?correlationId=flow", "history", NEEDS_ALL, NULL},
    {"/events?type=salary.paid", "read", REFUSES, NULL},
    {"/events", "read", NEEDS_ALL, NULL},
    {"/api/events/publish", "publish", REFUSES, "{\"type\":\"salary.paid\"}"},
    {"/fleet/jobs/run", "admin", REFUSES, "{\"ref\":\"salary.due id=later\"}"},
    {"/fleet/jobs/remove", "admin", REFUSES, "{\"ref\":\"salary.due id=later\"}"},
    {"/fleet/scheduled/cancel", "admin", REFUSES, "{\"type\":\"salary.due\",\"id\":\"later\"}"},
    {"/fleet/dead/retry", "admin", REFUSES, GROUP},
    {"/fleet/dead/drop", "admin", REFUSES, GROUP},
    {"/fleet/groups/pause", "admin", REFUSES, GROUP},
    {"/fleet/groups/purge", "admin", REFUSES, GROUP},
    {"/fleet/groups/resume", "admin", REFUSES, GROUP},
    {"/fleet/durables/delete", "admin", NEEDS_ALL, "{\"name\":\"unused\"}"}};
enum { PROBES = sizeof probes / sizeof probes[0] };

/* A token with this scope alone, for all types; valid until the next call. */
static const char *token_of(const char *scope)
{
    static char token[64];
    snprintf(token, sizeof token, "0123456789abcdef-%s", scope);
    return token;
}

static void start_with_tokens(void)
{
    char text[1024];
    int length = sprintf(text, "%s " ALL_SCOPES " order.>\n%s " ALL_SCOPES " salary.>\n",
                         for_orders, for_salaries);
    for (int i = 0; i < SCOPES; i++)
        length += sprintf(text + length, "%s %s\n", token_of(scopes[i]), scopes[i]);
    start("--tokens", write_tokens(text), NULL);
}

static void publish(evbus *bus, const char *type, const char *id, int delay_ms)
{
    evbus_event *event = evbus_event_new(type);
    evbus_event_set_id(event, id);
    evbus_event_set_correlation(event, "flow");
    if (delay_ms)
        evbus_event_set_delay(event, delay_ms);
    ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    evbus_event_unref(event);
}

static void subscribe(evbus *bus, const char *pattern, const char *options)
{
    must_subscribe(bus, pattern, options, handle_fail, NULL);
}

/* Leaves a dead letter, a waiting job and a scheduled event. The returned service uses the types of
 * both tokens. */
static evbus *start_fleet(void)
{
    evbus *worker = bus_in_format(0), *bus = bus_in_format(0);
    subscribe(worker, "salary.paid", "group=payroll retries=0");
    subscribe(worker, "salary.set", "durable=unused");
    subscribe(bus, "salary.set", "durable=payroll");
    subscribe(bus, "order.paid", "group=billing");
    publish(bus, "salary.paid", "failed", 0);
    ask_until(for_salaries, "/fleet/jobs?state=dead", "payroll");
    ck_assert_int_eq(evbus_close(worker, suite_patience(SOON)), 0);
    bus_end(worker);
    publish(bus, "salary.paid", "waiting", 0);
    publish(bus, "salary.due", "later", 3600000);
    return bus;
}

static const char *expect_status(const struct probe *probe, const char *token, const char *status)
{
    const char *response = ask(token, probe->url, probe->body);
    ck_assert_msg(strncmp(response, status, strlen(status)) == 0, "%s with %s: not %s, but %.300s",
                  probe->url, token ? token : "no token", status, response);
    return response;
}

static void try_types(const struct probe *probe)
{
    if (probe->limit == REFUSES || probe->limit == NEEDS_ALL) {
        answers(expect_status(probe, for_orders, "403"), "", "does not cover");
        expect_status(probe, for_salaries, probe->limit == REFUSES ? "20" : "403");
        return;
    }
    if (probe->limit == FILTERS)
        ask_until(for_salaries, probe->url, "salary.");
    const char *response = expect_status(probe, for_orders, "200");
    ck_assert_msg(!strstr(response, "salary") && !strstr(response, "payroll"), "%s shows: %.1500s",
                  probe->url, response);
}

static bool allows(const char *scope, const char *needed)
{
    return !needed || strcmp(scope, needed) == 0 ||
           (strcmp(scope, "admin") == 0 && strcmp(needed, "metrics") == 0);
}

static void try_scopes(const struct probe *probe)
{
    static const char *const unknown[] = {NULL, "0123456789abcdef-admi", "0123456789abcdef-admin2",
                                          "0123456789abcdef-admiN"};
    for (size_t i = 0; i < sizeof unknown / sizeof unknown[0]; i++)
        expect_status(probe, unknown[i], probe->scope ? "401" : "200");
    for (int i = 0; i < SCOPES; i++)
        expect_status(probe, token_of(scopes[i]), allows(scopes[i], probe->scope) ? "20" : "403");
}

static bool has_probe(const char *path)
{
    for (int i = 0; i < PROBES; i++)
        if (strcspn(probes[i].url, "?") == strlen(path) &&
            strncmp(probes[i].url, path, strlen(path)) == 0)
            return true;
    return false;
}

START_TEST(every_route_enforces_scopes_and_types)
{
    start_with_tokens();
    evbus *bus = start_fleet();
    for (int i = 0; i < ROUTES; i++) {
        if (strcmp(routes[i].function, "dashboard_file") == 0)
            try_scopes(&(struct probe){.url = routes[i].path});
        else
            ck_assert_msg(has_probe(routes[i].path), "add %s to probes[]", routes[i].path);
    }
    for (int i = 0; i < PROBES; i++) {
        try_types(&probes[i]);
        try_scopes(&probes[i]);
    }
    answers(ask(for_orders, "/groups", NULL), "200", "billing");
    bus_end(bus);
    ends_well();
}
END_TEST

START_TEST(limited_token_gets_only_the_mode_of_the_dashboard)
{
    start_with_tokens();
    ck_assert_str_eq(ask(for_orders, "/dashboard/state", NULL),
                     "200 {\"mode\":\"hybrid\",\"limited\":true}");
    answers(ask(token_of("admin"), "/dashboard/state", NULL), "200", "\"read_only\":false");
    ends_well();
}
END_TEST

START_TEST(actions_are_refused_without_tokens)
{
    start(NULL);
    evbus *bus = start_fleet();
    for (int i = 0; i < PROBES; i++) {
        bool is_action = probes[i].body && strncmp(probes[i].url, "/fleet/", 7) == 0;
        answers(expect_status(&probes[i], NULL, is_action ? "403" : "20"), "",
                is_action ? "--tokens" : "");
    }
    answers(ask(NULL, "/fleet/jobs?state=waiting", NULL), "200", "\"id\":\"waiting\"");
    answers(ask(NULL, "/dashboard/state", NULL), "200", "\"read_only\":true");
    bus_end(bus);
    ends_well();
}
END_TEST

/* The widest token that a key can sign. A new route must refuse it, unless it needs no token. */
START_TEST(signed_token_reaches_only_streams_and_history)
{
    static const char claims[] = "{\"exp\":1e10,\"types\":[\">\"],\"scope\":\"admin\"}";
    start("--tokens", write_tokens(JWT_KEY " sign,history\n" JWT_OTHER_KEY " sign\n"), NULL);

    for (int i = 0; i < ROUTES; i++) {
        const struct route *route = &routes[i];
        struct probe probe = {.url = route->path,
                              .body = strcmp(route->method, "POST") == 0 ? GROUP : NULL};
        bool is_open = strcmp(route->scope, "NONE") == 0;
        bool is_readable = is_open || strcmp(route->path, "/events") == 0;
        bool is_search = strcmp(route->path, "/api/events/history") == 0;

        expect_status(&probe, jwt_sign(claims, JWT_KEY), is_readable || is_search ? "200" : "403");
        expect_status(&probe, jwt_sign(claims, JWT_OTHER_KEY), is_readable ? "200" : "403");
        expect_status(&probe, jwt_sign(claims, "unknown"), is_open ? "200" : "401");
        expect_status(&probe, JWT_KEY, is_open ? "200" : "401");
    }
    answers(ask(jwt_sign(claims, JWT_KEY), "/events?type=evbus.gap", NULL), "403", "admin");
    answers(ask(jwt_sign(claims, JWT_KEY), "/events?type=glob:*", NULL), "403", "admin");
    ends_well();
}
END_TEST

/* Copies the rest of the JSON string that `lead` begins in the response to `url`. */
static void read_after(const char *url, const char *lead, char text[200])
{
    const char *at = strstr(ask_until(for_salaries, url, lead), lead) + strlen(lead);
    snprintf(text, 200, "%.*s", (int)strcspn(at, "\""), at);
}

START_TEST(ids_and_references_do_not_reach_other_types)
{
    static const char *const lists[][3] = {
        {"/fleet/jobs?state=dead", "\"ref\":\"salary.paid ", ""},
        {"/fleet/jobs?state=waiting", "\"ref\":\"salary.paid ", "pattern=salary.paid"},
        {"/fleet/jobs?state=scheduled", "\"ref\":\"salary.due ", ""}};
    char text[200], body[300];
    start_with_tokens();
    evbus *bus = start_fleet();
    read_after("/fleet/dead", "\"id\":\"", text);
    snprintf(body, sizeof body, "{\"id\":\"%s\"}", text);
    answers(ask(for_orders, "/fleet/dead/retry", body), "200", "\"count\":0");
    answers(ask(for_orders, "/fleet/dead/drop", body), "200", "\"count\":0");
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        read_after(lists[i][0], lists[i][1], text);
        snprintf(body, sizeof body, "{\"ref\":\"order.paid %s %s\"}", text, lists[i][2]);
        answers(ask(for_orders, "/fleet/jobs/run", body), "200", "\"count\":0");
        answers(ask(for_orders, "/fleet/jobs/remove", body), "200", "\"count\":0");
        ask_until(for_salaries, lists[i][0], text);
    }
    answers(ask(for_orders, "/api/events/history?type=order.a,salary.paid", NULL), "400", "");
    bus_end(bus);
    ends_well();
}
END_TEST

START_TEST(scope_read_resumes_from_the_history)
{
    char url[128];
    start_with_tokens();
    evbus *bus = bus_in_format(0);
    publish(bus, "order.paid", "earlier", 0);
    snprintf(url, sizeof url, "/events?lastEventId=1-0&access_token=%s", token_of("read"));
    struct web *stream = web_get(port, url, "");
    web_read(stream, "\"eventId\":\"earlier\"");
    web_free(stream);
    bus_end(bus);
    ends_well();
}
END_TEST

START_TEST(websocket_enforces_scopes_and_types)
{
    static const char *const paths[] = {"/ws", "/ws/tasks"};
    char url[128];
    start_with_tokens();
    for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++) {
        for (int k = 0; k < SCOPES; k++) {
            snprintf(url, sizeof url, "%s?access_token=%s", paths[i], token_of(scopes[k]));
            struct web *web = web_get(port, url, UPGRADE);
            answers(web_read(web, "\r\n"), "HTTP/1.1", allows(scopes[k], "read") ? "101" : "403");
            web_free(web);
        }
        snprintf(url, sizeof url, "%s?access_token=%s", paths[i], for_orders);
        struct web *web = web_socket(port, url, "");
        answers(ask(token_of("publish"), "/api/events/publish",
                    "{\"type\":\"general_updates\",\"options\":{\"localOnly\":true}}"),
                "201", "");
        web_say(web, "{\"type\":\"subscribe\",\"pattern\":\"salary.paid\"}");
        web_expect(web, "{\"type\":\"error\",\"error\":\"the token does not cover salary.paid...");
        web_say(web, "{\"type\":\"subscribe\",\"task_id\":1}");
        web_expect(web, "{\"type\":\"error\",\"error\":\"the token does not cover task_updates...");
        web_free(web);
    }
    ends_well();
}
END_TEST

START_TEST(websocket_cannot_select_an_internal_protocol)
{
    static const char *const offers[] = {UPGRADE "Sec-WebSocket-Protocol: events\r\n",
                                         UPGRADE "Sec-WebSocket-Protocol: signals\r\n"};
    start(NULL);
    for (size_t i = 0; i < sizeof offers / sizeof offers[0]; i++) {
        struct web *web = web_get(port, "/ws", offers[i]);
        ck_assert_ptr_null(web_read_or_end(web, "HTTP/1.1 101"));
        web_free(web);
    }
    ask_until(NULL, "/stats", "\"clients\":0,");
    struct web *web = web_socket(port, "/ws", "Sec-WebSocket-Protocol: events, http\r\n");
    web_say(web, "{\"type\":\"ping\"}");
    web_expect(web, "{\"type\":\"pong\",...");
    web_free(web);
    ends_well();
}
END_TEST

START_TEST(head_of_a_stream_ends_after_its_headers)
{
    start(NULL);
    struct web *web = web_request(port, "HEAD", "/events", "", NULL);
    answers(web_read(web, "\r\n\r\n"), "HTTP/1.1 200", "text/event-stream");
    ck_assert_ptr_null(strstr(web->message, "content-length"));
    ck_assert_ptr_null(web_read_or_end(web, "\n"));
    web_free(web);
    web = web_request(port, "HEAD", "/events?type=a..b", "Connection: close\r\n", NULL);
    ck_assert_str_eq(response_take(web), "400 ");
    answers(ask(NULL, "/stats", NULL), "200", "\"clients_accepted\":0,");
    ends_well();
}
END_TEST

int main(int argc, char **argv)
{
    if (skip_without_gateway())
        return 0;
    Suite *suite = suite_create("gateway_tokens");
    add(suite, "every_route_enforces_scopes_and_types", every_route_enforces_scopes_and_types);
    add(suite, NULL, limited_token_gets_only_the_mode_of_the_dashboard);
    add(suite, NULL, actions_are_refused_without_tokens);
    add(suite, NULL, signed_token_reaches_only_streams_and_history);
    add(suite, "ids_and_references_do_not_reach_other_types",
        ids_and_references_do_not_reach_other_types);
    add(suite, "scope_read_resumes_from_the_history", scope_read_resumes_from_the_history);
    add(suite, "websocket_enforces_scopes_and_types", websocket_enforces_scopes_and_types);
    add(suite, "websocket_cannot_select_an_internal_protocol",
        websocket_cannot_select_an_internal_protocol);
    add(suite, "head_of_a_stream_ends_after_its_headers", head_of_a_stream_ends_after_its_headers);
    return suite_run(suite, argc, argv);
}
