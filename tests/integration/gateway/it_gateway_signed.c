/* it_gateway_signed.c - clients with signed tokens: expiry, renewal, rotation of keys, what they
 * learn of errors, and the limits of their searches. */
#include "fixtures/gateway.h"
#include "fixtures/jwt.h"
#include "harness/soon.h"
#include <fcntl.h>
#include <sys/socket.h>
#include <time.h>

#define STATIC_TOKEN "static.token.with-two-dots"
#define STATIC_LINE  STATIC_TOKEN " publish,read,history,admin\n"
#define GRANT        " sign,history user.* task_updates general_updates\n"
#define OWN_TYPE     "\"types\":[\"user.7\"]"
#define SEARCH       "/api/events/history?type=user.7"
#define SUBSCRIBE    "{\"type\":\"subscribe\",\"pattern\":\"user.7\"}"
#define UNAVAILABLE  "\"these events are unavailable: try again later, or see the gateway's log\""

enum { HOUR_S = 3600, SEARCHES = 16, SEARCHES_PER_TOKEN = 4 };

static time_t start_time;

/* Equal arguments give the same token, which is valid until the next call. */
static const char *issue(const char *claims, int hours, const char *key)
{
    char json[4096];
    snprintf(json, sizeof json, "{\"exp\":%lld,%s}", start_time + (long long)hours * HOUR_S,
             claims);
    return jwt_sign(json, key);
}

static const char *own_token(void)
{
    return issue(OWN_TYPE, 1, JWT_KEY);
}

static const char *usual_tokens(void)
{
    return write_tokens(STATIC_LINE JWT_KEY GRANT);
}

static void reload(const char *lines)
{
    write_tokens(lines);
    program_signal(gateway, SIGHUP);
}

static void set_clock_ahead(int64_t seconds)
{
    char path[128];
    snprintf(path, sizeof path, "%s/clock", suite_folder());
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    ck_assert_int_eq(write(fd, &seconds, sizeof seconds), sizeof seconds);
    close(fd);
    setenv("EVB_TEST_CLOCK", path, 1);
}

static void start_with_movable_clock(void)
{
    char options[512];
    const char *given = getenv("ASAN_OPTIONS");
    snprintf(options, sizeof options, "%s:verify_asan_link_order=0", given ? given : "");
    setenv("ASAN_OPTIONS", options, 1);

    set_clock_ahead(0);
    setenv("LD_PRELOAD", program_built("clock_ahead.so"), 1);
    start("--tokens", usual_tokens(), "--queue-bytes=64k", NULL);
    unsetenv("LD_PRELOAD");
}

static void publish(const char *type, const char *data)
{
    char *body;
    ck_assert_int_gt(asprintf(&body, "{\"type\":\"%s\",\"data\":%s}", type, data), 0);
    answers(ask(STATIC_TOKEN, "/api/events/publish?confirm=yes", body), "201", "");
    free(body);
}

static void store_100_kb_events(int count)
{
    static char data[100000];
    evbus *bus = bus_in_format(0);
    snprintf(data, sizeof data, "\"%0*d\"", (int)sizeof data - 3, 0);
    for (int i = 0; i < count; i++) {
        bus_publish(bus, "user.7", data);
        ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    }
    bus_end(bus);
}

static struct web *open_socket(const char *token)
{
    char url[512];
    snprintf(url, sizeof url, "/ws/tasks?access_token=%.400s", token);
    return web_socket(port, url, "");
}

static void exchange(struct web *web, const char *message, const char *part_of_reply)
{
    web_say(web, message);
    answers(web_hear(web), "{", part_of_reply);
}

static struct web *open_subscribed(const char *token)
{
    struct web *web = open_socket(token);
    exchange(web, SUBSCRIBE, "\"subscribed\"");
    return web;
}

static struct web *open_stream(const char *token)
{
    struct web *web = send_request(token, "/events?type=user.7", NULL);
    web_read(web, ": live\n\n");
    return web;
}

static void renew(struct web *web, const char *token, const char *part_of_reply)
{
    char message[512];
    snprintf(message, sizeof message, "{\"type\":\"token\",\"token\":\"%.400s\"}", token);
    exchange(web, message, part_of_reply);
}

static void expect_closing_take(struct web *web, const char *reason)
{
    answers(web_hear(web), "{\"type\":\"closing\"", reason);
    ck_assert_ptr_null(web_hear(web));
    web_free(web);
}

/* For a stream or a WebSocket, whose frames may contain NULs. */
static void expect_end_before_late_event_take(struct web *web, const char *reason)
{
    web_is_over(web);
    ck_assert_ptr_nonnull(memmem(web->bytes, web->length, reason, strlen(reason)));
    ck_assert_ptr_null(memmem(web->bytes, web->length, "\"late\"", strlen("\"late\"")));
    web_free(web);
}

START_TEST(user_receives_only_own_types_and_tasks)
{
    start("--tokens", usual_tokens(), "--set", "log.level=debug", NULL);
    struct web *web = open_subscribed(issue(OWN_TYPE ",\"tasks\":[70]", 1, JWT_KEY));
    struct web *general =
        open_subscribed(issue("\"types\":[\"user.7\",\"general_updates\"]", 1, JWT_KEY));
    exchange(web, "{\"type\":\"subscribe\",\"task_id\":\"70\"}", "\"subscribed\"");
    exchange(web, "{\"type\":\"subscribe\",\"task_id\":7}", "does not cover the task 7");
    answers(web->message, "{\"type\":\"error\"", ",\"task_id\":\"7\"}");
    exchange(web, "{\"type\":\"subscribe\",\"pattern\":\"70\"}", "does not cover");
    answers(web->message, "{\"type\":\"error\"", ",\"pattern\":\"70\"}");
    exchange(web, "{\"type\":\"subscribe\",\"pattern\":\"task_updates\"}", "does not cover");
    answers(ask(own_token(), "/events?type=user.*", NULL), "403", "does not cover");
    answers(ask(own_token(), "/api/events/history?type=user.8", NULL), "403", "does not cover");

    publish("user.8", "1");
    publish("general_updates", "2");
    publish("task_updates", "{\"task_id\":7}");
    publish("task_updates", "{\"task_id\":70}");
    web_expect(web, "{\"type\":\"task_update\",\"task_id\":\"70\",...");
    web_expect(general, "{\"type\":\"general_update\",\"data\":2}");

    web_free(general);
    web_free(web);
    ends_well();
    ck_assert(!strstr(gateway->err, "eyJ") && !strstr(gateway->err, JWT_KEY));
}
END_TEST

static void expect_logged(const char *text, int times)
{
    int count = 0;
    for (const char *at = gateway->err; (at = strstr(at, text)) != NULL; at++)
        count++;
    ck_assert_msg(count == times, "%d times %s: %.2000s", count, text, gateway->err);
}

static void expect_refused_origin(const char *origin)
{
    char headers[128];
    snprintf(headers, sizeof headers, "Connection: close\r\nOrigin: %s\r\n", origin);
    answers(response_take(web_get(port, "/events", headers)), "403", "--origin");
}

/* The second run is at level debug. */
START_TEST(each_reason_for_a_refusal_is_logged_once)
{
    char path[512];
    start("--tokens", usual_tokens(), "--set", _i ? "log.level=debug" : "log.level=info", NULL);
    struct web *web = open_subscribed(own_token());
    snprintf(path, sizeof path, "/events?type=user.8?access_token=%.200s", own_token());
    for (int i = 0; i < 3; i++) {
        answers(ask(issue(OWN_TYPE, 1, JWT_OTHER_KEY), "/events", NULL), "401", "signature");
        answers(ask(issue(OWN_TYPE, -1, JWT_KEY), "/events", NULL), "401", "expired");
        answers(ask(NULL, "/events", NULL), "401", "is needed");
        answers(ask(own_token(), "/stats", NULL), "403", "static token");
        answers(ask(own_token(), path, NULL), "403", "");
        answers(ask(own_token(), "/api/events/history?type=user.8", NULL), "403", "cover");
        exchange(web, "{\"type\":\"subscribe\",\"pattern\":\"user.8\"}", "cover");
        expect_refused_origin(i ? "https://other.example" : "https://caf\xc3\xa9.example");
        renew(web, issue(OWN_TYPE, -1, JWT_KEY), "expired");
        renew(web, "unknown-secret", "not known");
    }
    web_free(web);
    ends_well();

    expect_logged("refused a request: the token's signature matches no key", 1);
    expect_logged("a signed token cannot use this route", 1);
    expect_logged("does not cover the type or pattern of the event stream", 1);
    expect_logged("does not cover the type or pattern of the search", 1);
    expect_logged("does not cover the pattern or task of the WebSocket subscription", 1);
    expect_logged("with the origin https://caf??.example: pages of another origin", 1);
    expect_logged("the token is not known", 1);
    expect_logged("the token has expired", _i);
    expect_logged("a token is needed", _i);
    expect_logged("refused a request", _i ? 9 : 7);
    expect_logged("eyJ", 0);
    expect_logged("unknown-secret", 0);
}
END_TEST

START_TEST(long_header_yields_only_to_a_token_in_the_url)
{
    char claims[3000];
    snprintf(claims, sizeof claims, OWN_TYPE ",\"sub\":\"%02500d\"", 7);
    start("--tokens", usual_tokens(), NULL);
    answers(ask(issue(claims, 1, JWT_KEY), SEARCH, NULL), "200", "");
    answers(ask(issue(claims, 1, JWT_KEY), "/stats?access_token=" STATIC_TOKEN, NULL), "200", "");
    ends_well();
}
END_TEST

START_TEST(only_a_renewed_client_outlives_its_token)
{
    start_with_movable_clock();
    struct web *stream = open_stream(own_token()), *renewed = open_subscribed(own_token());
    struct web *web = open_subscribed(own_token()), *service = open_socket(STATIC_TOKEN);
    renew(renewed, issue(OWN_TYPE ",\"tasks\":[9]", 3, JWT_KEY), "{\"type\":\"token\",\"exp\":");
    exchange(renewed, "{\"type\":\"subscribe\",\"task_id\":9}", "\"subscribed\"");
    renew(renewed, own_token(), "does not cover all subscriptions");
    renew(web, issue("\"types\":[\"user.8\"]", 3, JWT_KEY), "does not cover all subscriptions");
    renew(web, issue(OWN_TYPE, 3, JWT_OTHER_KEY), "signature");
    renew(web, STATIC_TOKEN, "must be signed");
    renew(service, own_token(), "only a signed token");
    exchange(web, "{\"type\":\"token\"}", "as a string");

    set_clock_ahead(HOUR_S);
    publish("user.7", "\"late\"");
    answers(web_hear(renewed), "{\"type\":\"event\"", "\"late\"");
    expect_closing_take(web, "its token has expired");
    expect_end_before_late_event_take(stream, "its token has expired");
    answers(ask(own_token(), SEARCH, NULL), "401", "expired");

    web_free(renewed);
    web_free(service);
    ends_well();
}
END_TEST

START_TEST(quiet_client_is_closed_after_expiry)
{
    start_with_movable_clock();
    struct web *web = open_socket(own_token());
    set_clock_ahead(HOUR_S);
    expect_closing_take(web, "its token has expired");
    ends_well();
}
END_TEST

/* _i: its key is withdrawn; otherwise it expires. */
START_TEST(catching_up_ends_with_the_token)
{
    start_with_movable_clock();
    store_100_kb_events(20);
    publish("user.7", "\"late\"");
    struct web *stream = send_request(own_token(), "/events?type=user.7&lastEventId=1-0", NULL);
    struct web *web = open_socket(own_token());
    web_say(web, "{\"type\":\"subscribe\",\"pattern\":\"user.7\",\"lastEventId\":\"1-0\"}");
    web_read(stream, "\"eventId\"");
    while (!strstr(web_hear(web), "\"eventId\""))
        ;

    if (_i)
        reload(STATIC_LINE);
    else
        set_clock_ahead(HOUR_S);
    ask_until(own_token(), SEARCH "&limit=1", "\"error\"");
    expect_end_before_late_event_take(stream, _i ? "has changed" : "has expired");
    expect_end_before_late_event_take(web, _i ? "has changed" : "has expired");
    ends_well();
}
END_TEST

START_TEST(rotation_closes_only_clients_of_the_old_key)
{
    start("--tokens", usual_tokens(), NULL);
    struct web *old = open_subscribed(own_token());
    struct web *renewed = open_socket(issue("\"tasks\":[9]", 1, JWT_KEY));
    exchange(renewed, "{\"type\":\"subscribe\",\"task_id\":9}", "\"subscribed\"");

    reload(JWT_KEY GRANT JWT_OTHER_KEY GRANT);
    ask_until(issue(OWN_TYPE, 1, JWT_OTHER_KEY), SEARCH, "\"events\"");
    renew(renewed, issue("\"tasks\":[9]", 1, JWT_OTHER_KEY), "{\"type\":\"token\"");
    exchange(old, "{\"type\":\"ping\"}", "pong");

    reload(JWT_OTHER_KEY GRANT);
    expect_closing_take(old, "its token has changed");
    exchange(renewed, "{\"type\":\"ping\"}", "pong");

    reload(JWT_OTHER_KEY " sign user.*\n");
    expect_closing_take(renewed, "its token has changed");
    ends_well();
}
END_TEST

START_TEST(file_distinguishes_keys_from_tokens)
{
    static const char *const refused[][2] = {
        {"key-with-31-characters-01234567 sign\n", "line 1: a key needs 32 characters"},
        {JWT_KEY " sign,publish\n", "line 1: signed tokens can only read"},
        {"\n" JWT_KEY " admin,sign\n", "line 2: signed tokens can only read"},
        {JWT_KEY " sign\n" JWT_KEY " read\n", "line 2: line 1 grants something else"}};
    start("--tokens", write_tokens(JWT_KEY " read sign\n"), NULL);
    for (size_t i = 0; i < sizeof refused / sizeof refused[0]; i++) {
        reload(refused[i][0]);
        program_expect_err(gateway, refused[i][1]);
    }
    answers(ask(JWT_KEY, "/events?type=sign", NULL), "200", "");
    answers(ask(own_token(), SEARCH, NULL), "401", "KEY sign");

    reload("\xef\xbb\xbf" JWT_KEY " sign, history user.* # the shop\r\n");
    ask_until(own_token(), SEARCH, "\"events\"");
    answers(ask(JWT_KEY, SEARCH, NULL), "401", "this is a key");
    ends_well();
}
END_TEST

START_TEST(errors_name_no_server_or_acl)
{
    server_command(server, "ACL SETUSER app on >pw +@all resetkeys resetchannels &evbus:inbox:*");
    start("--tokens", usual_tokens(), "--set", "redis.username=app", "--set", "redis.password=pw",
          NULL);
    struct web *web = open_socket(own_token()), *service = open_socket(STATIC_TOKEN);
    struct web *stream = send_request(own_token(), "/events?type=user.7", NULL);
    exchange(web, SUBSCRIBE, UNAVAILABLE);
    exchange(service, SUBSCRIBE, "the user needs");
    web_read(stream, "event: refused\ndata: {\"reason\":" UNAVAILABLE "}");
    program_expect_err(gateway, "cannot serve a client with a signed token: ");
    answers(ask(own_token(), SEARCH "&source=redis", NULL), "502", UNAVAILABLE);
    answers(ask(own_token(), SEARCH "&since=soon", NULL), "400", "not a point in the history");

    server_kill(server);
    ask_until(STATIC_TOKEN, SEARCH, "\"redisAvailable\":false");
    answers(ask(own_token(), SEARCH "&source=redis", NULL), "503", UNAVAILABLE);
    web_free(stream);
    web_free(service);
    web_free(web);
    ends_well();
}
END_TEST

static void expect_gap_take(struct web *stream, const char *part)
{
    web_read(stream, "\"cause\":\"too-large\"");
    answers(web_read(stream, "\n"), "", part);
    web_free(stream);
}

START_TEST(gap_keeps_its_cause_but_not_its_reason)
{
    static const char redacted[] = "\"reason\":\"events may be missing\",\"pattern\":\"user.7\"";
    start("--tokens", usual_tokens(), "--set", "event.max.bytes=10000", NULL);
    struct web *stream = open_stream(own_token()), *service = open_stream(STATIC_TOKEN);
    struct web *web = open_subscribed(own_token());
    store_100_kb_events(1);

    answers(web_hear(web), "{\"type\":\"gap\",\"data\":{\"from\":", redacted);
    expect_gap_take(service, "event.max.bytes");
    expect_gap_take(stream, redacted);
    expect_gap_take(send_request(own_token(), "/events?type=user.7&lastEventId=1-0", NULL),
                    redacted);
    web_free(web);
    ends_well();
}
END_TEST

/* The gateway has read a request once it has responded on a later connection. */
static void abandon_search(const char *token)
{
    struct linger reset = {.l_onoff = 1};
    struct web *web = send_request(token, SEARCH, NULL);
    web_free(open_idle());
    setsockopt(web->fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    web_free(web);
}

START_TEST(abandoned_search_counts_until_redis_responds)
{
    start("--tokens", usual_tokens(), NULL);
    server_stop(server);
    for (int user = 1; user <= SEARCHES / SEARCHES_PER_TOKEN; user++) {
        const char *token = issue(OWN_TYPE, user, JWT_KEY);
        for (int i = 0; i < SEARCHES_PER_TOKEN; i++) {
            answers(ask(token, SEARCH "&source=local", NULL), "200", "");
            abandon_search(token);
        }
        answers(ask(token, SEARCH, NULL), "429", "this token has too many");
    }
    answers(ask(issue(OWN_TYPE, 99, JWT_KEY), SEARCH, NULL), "429", "signed tokens have too many");
    answers(ask(STATIC_TOKEN, SEARCH "&source=local", NULL), "200", "");

    server_continue(server);
    ask_until(own_token(), SEARCH, "\"events\"");
    ends_well();
}
END_TEST

START_TEST(search_counts_until_its_response_is_written)
{
    struct web *unread[SEARCHES_PER_TOKEN];
    start("--tokens", usual_tokens(), NULL);
    store_100_kb_events(90); /* more than a response and the kernel's buffers hold */
    for (int i = 0; i < SEARCHES_PER_TOKEN; i++) {
        unread[i] = send_request(own_token(), SEARCH "&limit=100", NULL);
        web_read(unread[i], "HTTP/1.1 200");
    }
    answers(ask(own_token(), SEARCH "&limit=1", NULL), "429", "this token has too many");

    web_is_over(unread[0]);
    answers(unread[0]->bytes, "", "\"truncated\":true,\"more\":true");
    answers(ask(own_token(), SEARCH "&limit=1", NULL), "200", "\"truncated\":false,\"more\":true");
    answers(ask(own_token(), SEARCH "&until=1h", NULL), "200", "\"more\":false");
    for (int i = 0; i < SEARCHES_PER_TOKEN; i++)
        web_free(unread[i]);
    ends_well();
}
END_TEST

int main(int argc, char **argv)
{
    if (skip_without_gateway())
        return 0;
    start_time = time(NULL);

    Suite *suite = suite_create("gateway_signed");
    add(suite, NULL, user_receives_only_own_types_and_tasks);
    tcase_add_loop_test(add(suite, NULL, each_reason_for_a_refusal_is_logged_once),
                        each_reason_for_a_refusal_is_logged_once, 1, 2);
    add(suite, NULL, long_header_yields_only_to_a_token_in_the_url);
    add(suite, NULL, only_a_renewed_client_outlives_its_token);
    add(suite, NULL, quiet_client_is_closed_after_expiry);
    tcase_add_loop_test(add(suite, NULL, catching_up_ends_with_the_token),
                        catching_up_ends_with_the_token, 1, 2);
    add(suite, NULL, rotation_closes_only_clients_of_the_old_key);
    add(suite, NULL, file_distinguishes_keys_from_tokens);
    add(suite, NULL, errors_name_no_server_or_acl);
    add(suite, NULL, gap_keeps_its_cause_but_not_its_reason);
    add(suite, NULL, abandoned_search_counts_until_redis_responds);
    add(suite, NULL, search_counts_until_its_response_is_written);
    return suite_run(suite, argc, argv);
}
