/* it_gateway_letters.c - a signed token receives no dead letters, although its patterns match them. */
#include "fixtures/gateway.h"
#include "fixtures/jwt.h"
#include "harness/must.h"
#include "harness/soon.h"

#define OPERATOR "operator-token-0123456789"
#define STREAM   "/events?type=user.7.%3E"
#define SEARCH   "/api/events/history?type=user.7.%3E"
#define LETTER   "dead.group"
#define LAST     "user.7.player.dead" /* an ordinary event */

enum { LETTERS = 3 };

static const char *user_token(void)
{
    return jwt_sign("{\"exp\":1e10,\"types\":[\"user.7.>\"]}", JWT_KEY);
}

static void start_in_format(int format)
{
    start("--tokens", write_tokens(OPERATOR " read,history\n" JWT_KEY " sign,history\n"), "--set",
          wire_format(format), NULL);
}

static struct web *open_stream(const char *token)
{
    struct web *web = send_request(token, STREAM, NULL);
    web_read(web, ": live\n\n");
    return web;
}

static struct web *open_socket(void)
{
    char url[512];
    snprintf(url, sizeof url, "/ws?access_token=%.400s", user_token());
    struct web *web = web_socket(port, url, "");
    web_say(web, "{\"type\":\"subscribe\",\"pattern\":\"user.7.>\"}");
    answers(web_hear(web), "{", "\"subscribed\"");
    return web;
}

/* Stores each job and its dead letter, and then LAST. */
static void fail_jobs(int format)
{
    evbus *bus = bus_in_format(format);
    struct web *operator_stream = open_stream(OPERATOR);
    must_subscribe(bus, "user.7.export", "group=workers retries=0", handle_fail, NULL);
    for (int i = 0; i < LETTERS; i++) {
        bus_publish(bus, "user.7.export", "1");
        web_read(operator_stream, LETTER);
    }

    bus_publish(bus, LAST, "2");
    web_read(operator_stream, LAST);
    web_free(operator_stream);
    bus_end(bus);
}

static void expect_no_letter_take(struct web *web)
{
    const char *text = web_read(web, LAST);
    ck_assert_msg(strstr(text, "user.7.export") && !strstr(text, LETTER), "%.1500s", text);
    web_free(web);
}

START_TEST(streams_omit_letters)
{
    start_in_format(_i);
    struct web *live = open_stream(user_token()), *socket = open_socket();
    fail_jobs(_i);

    expect_no_letter_take(live);
    expect_no_letter_take(send_request(user_token(), STREAM "&lastEventId=1-0", NULL));
    for (const char *message; !strstr(message = web_hear(socket), LAST);)
        ck_assert_msg(!strstr(message, LETTER), "%s", message);
    web_free(socket);
    ends_well();
}
END_TEST

static void expect_search(const char *url, const char *count, const char *more)
{
    const char *response = ask(user_token(), url, NULL);
    answers(response, "200", count);
    answers(response, "200", more);
    ck_assert_msg(!strstr(response, LETTER), "%.1500s", response);
}

START_TEST(search_fills_its_limit_without_letters)
{
    start_in_format(0);
    fail_jobs(0);

    answers(ask(OPERATOR, SEARCH "&limit=2", NULL), "200", LETTER);
    expect_search(SEARCH, "\"totalReturned\":4", "\"truncated\":false,\"more\":false");
    expect_search(SEARCH "&limit=2", "\"totalReturned\":2", "\"truncated\":false,\"more\":true");
    expect_search(SEARCH "&limit=5", "\"totalReturned\":4", "\"truncated\":false,\"more\":false");
    expect_search("/api/events/history?type=user.7.export.dead", "\"events\":[]", "\"more\":false");
    ends_well();
}
END_TEST

int main(int argc, char **argv)
{
    if (skip_without_gateway())
        return 0;
    Suite *suite = suite_create("gateway_letters");
    add_for_each_format(suite, "streams_omit_letters", streams_omit_letters);
    add(suite, NULL, search_fills_its_limit_without_letters);
    return suite_run(suite, argc, argv);
}
