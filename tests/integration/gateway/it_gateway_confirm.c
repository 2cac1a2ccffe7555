/* it_gateway_confirm.c - with confirm=yes, the gateway answers from the delivery report. */
#include "fixtures/gateway.h"
#include <sys/socket.h>

static const char plain[] = "/api/events/publish", confirmed[] = "/api/events/publish?confirm=yes";
static const char event[] = "{\"type\":\"a\"}";
static const char local_event[] = "{\"type\":\"a\",\"options\":{\"localOnly\":true}}";

static struct web *send_waiting(int number)
{
    char figure[32];
    struct web *web = send_request(NULL, confirmed, event);
    snprintf(figure, sizeof figure, "\"waiting\":%d,", number);
    ask_until(NULL, "/stats", figure);
    return web;
}

static void expect_stored(int count)
{
    ck_assert_int_eq(server_command(server, "XLEN evbus:history:{0}"), count);
}

START_TEST(status_follows_the_report)
{
    evbus *bus = bus_in_format(0);
    evbus_sub *sub = evbus_subscribe(bus, "a", "group=workers", handle_fail, NULL);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(30000)), 0);
    ck_assert_int_ge(evbus_group_pause(bus, "a", "workers", suite_patience(30000)), 0);
    ck_assert_int_ge(evbus_group_limit(bus, "a", "workers", 1, suite_patience(30000)), 0);
    evbus_unsubscribe(sub);
    bus_end(bus);
    start(NULL);
    answers(ask(NULL, confirmed, event), "201", "\"redis\":true");
    expect_stored(1);
    answers(ask(NULL, confirmed, event), "429", "workers");
    answers(ask(NULL, confirmed, local_event), "201", "\"redis\":false");
    answers(ask(NULL, confirmed, "{\"type\":\"evbus.a\"}"), "400", "reserved");
    answers(ask(NULL, "/api/events/publish?confirm=true", event), "400", "yes or no");
    answers(ask(NULL, "/api/events/publish?confirm", event), "400", "yes or no");
    answers(ask(NULL, "/api/events/publish?confirm=no", event), "201", "");
    answers(ask(NULL, "/stats", NULL), "200", "\"waiting\":0,");
    ends_well();
    expect_stored(1);
}
END_TEST

/* A busy machine can make Redis look distant or slow for a while. */
static void post_until(const char *body, const char *text)
{
    for (struct wait wait = wait_for(30000); !strstr(ask(NULL, plain, body), text);)
        ck_assert_msg(wait_more(&wait), "never answered: %s", text);
}

START_TEST(plain_request_gets_a_prompt_report)
{
    ck_assert_int_eq(server_command(server, "ACL SETUSER default resetchannels &evbus:events:a "
                                            "&evbus:node:* &evbus:barrier* &evbus:reply:*"),
                     0);
    start(NULL);
    post_until(event, "\"confirmed\":true");
    post_until("{\"type\":\"b\"}", "\"error\"");
    answers(ask(NULL, "/api/events/publish?confirm=no", event), "201", "\"confirmed\":false");

    server_stop(server);
    for (int i = 0; i < 2; i++)
        answers(ask(NULL, plain, event), "201", "\"confirmed\":false");
    server_continue(server);
    post_until(event, "\"confirmed\":true");
}
END_TEST

START_TEST(without_redis_only_local_events_are_confirmed)
{
    char *path = (char *)program_built("evbus-gateway");
    gateway = program_start(NULL, (char *[]){path, "--listen", "127.0.0.1:0", NULL});
    await_listening();
    answers(ask(NULL, confirmed, event), "503", "--url");
    answers(ask(NULL, confirmed, local_event), "201", "");
    ends_well();
    program_free(gateway);
}
END_TEST

START_TEST(event_that_reaches_nobody_gets_503)
{
    ck_assert_int_eq(server_command(server, "ACL SETUSER default resetkeys"), 0);
    start(NULL);
    answers(ask(NULL, confirmed, event), "503", "has not stored the event");
    ends_well();
}
END_TEST

/* One event is in the outbox, and the other waits for room. */
START_TEST(open_outcome_gets_504)
{
    start("--set=publish.wait=10m", "--set=outbox.events=1", NULL);
    server_stop(server);
    struct web *first = send_request(NULL, confirmed, event);
    answers(ask(NULL, confirmed, event), "504", "may or may not be stored");
    answers(response_take(first), "504", "may or may not be stored");
    answers(ask(NULL, "/stats", NULL), "200", "\"waiting\":1,");
    server_continue(server);
    ends_well();
    expect_stored(2);
}
END_TEST

/* The second run also waits for room. */
START_TEST(requests_count_towards_waiting_bytes)
{
    start("--waiting-bytes=150k", _i ? "--set=publish.wait=10m" : NULL, "--set=outbox.events=1",
          NULL);
    server_stop(server);
    struct web *leaving = send_waiting(1), *staying = send_waiting(2);
    answers(ask(NULL, confirmed, event), "429", "--waiting-bytes");
    answers(ask(NULL, plain, local_event), "201", "");
    setsockopt(leaving->fd, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0}, sizeof(struct linger));
    web_free(leaving);
    server_continue(server);
    answers(response_take(staying), "201", "");
    expect_stored(2);
    ends_well();
}
END_TEST

START_TEST(shutdown_answers_unconfirmed_requests)
{
    start("--drain=4", "--set=publish.wait=10m", "--set=outbox.events=1", NULL);
    server_stop(server);
    struct web *sent = send_waiting(1), *queued = send_waiting(2);
    program_signal(gateway, SIGTERM);
    answers(response_take(sent), "504", "being stopped");
    answers(response_take(queued), "503", "being stopped");
    ck_assert_int_eq(program_end(gateway), 1);
    ck_assert_msg(!strstr(gateway->err, "Sanitizer"), "%.1500s", gateway->err);
}
END_TEST

START_TEST(event_id_makes_a_retry_safe)
{
    static const char named[] = "/api/events/publish?confirm=yes&eventId=pay%2F7";
    char overlong[400];
    snprintf(overlong, sizeof overlong, "%s?eventId=%0256d", plain, 0);
    start(_i ? "--set=publish.dedup=10m" : NULL, NULL);

    for (int i = 0; i < 2; i++) {
        answers(ask(NULL, named, event), "201", "\"id\":\"pay/7\"");
        answers(ask(NULL, confirmed, "{\"type\":\"a\",\"id\":7,\"eventId\":\"7\"}"), "201", "");
    }
    answers(ask(NULL, "/api/events/publish?eventId=", event), "400", "eventId");
    answers(ask(NULL, "/api/events/publish?eventId", event), "400", "eventId");
    answers(ask(NULL, "/api/events/publish?eventId=a;1", event), "400", "%3B");
    answers(ask(NULL, "/api/events/publish?eventId=a%0A1", event), "400", "line breaks");
    answers(ask(NULL, "/api/events/publish?eventId=a%0d1", event), "400", "line breaks");
    answers(ask(NULL, overlong, event), "400", "255");

    ends_well();
    expect_stored(_i ? 3 : 4);
    ck_assert_int_eq(strstr(gateway->err, "publish.dedup is off") == NULL, _i);
}
END_TEST

START_TEST(types_can_share_an_id_in_an_outage)
{
    char named[400];
    snprintf(named, sizeof named, "%s?eventId=%0255d", plain, 0);
    start(NULL);
    struct web *stream = web_get(port, "/events", "");
    web_read(stream, ": live\n\n");
    server_kill(server);
    ask_until(NULL, "/health/ready", "\"connected\":false,\"redisEnabled\":true");

    answers(ask(NULL, named, local_event), "201", "");
    answers(ask(NULL, named, "{\"type\":\"b\"}"), "201", "");
    answers(ask(NULL, named, "{\"type\":\"c\"}"), "201", "");
    web_read(stream, "\"type\":\"a\"");
    ck_assert_ptr_null(strstr(web_read(stream, "\"type\":\"b\""), "\"type\":\"a\""));
    web_read(stream, "\"type\":\"c\"");
    web_free(stream);
}
END_TEST

int main(int argc, char **argv)
{
    if (skip_without_gateway())
        return 0;
    Suite *suite = suite_create("gateway_confirm");
    add(suite, "statuses", status_follows_the_report);
    add(suite, "statuses", plain_request_gets_a_prompt_report);
    suite_add(suite, "without_redis", without_redis_only_local_events_are_confirmed, 60);
    add(suite, "nobody", event_that_reaches_nobody_gets_503);
    add(suite, "open_outcome", open_outcome_gets_504);
    tcase_add_loop_test(add(suite, "waiting_bytes", requests_count_towards_waiting_bytes),
                        requests_count_towards_waiting_bytes, 1, 2);
    tcase_add_loop_test(add(suite, "event_id", event_id_makes_a_retry_safe),
                        event_id_makes_a_retry_safe, 1, 2);
    add(suite, "shared_id", types_can_share_an_id_in_an_outage);
    suite_realtime(add(suite, "shutdown", shutdown_answers_unconfirmed_requests));
    return suite_run(suite, argc, argv);
}
