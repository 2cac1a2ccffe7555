/* it_gateway_waiting.c - requests wait for room while the gateway serves others. */
#include "fixtures/gateway.h"
#include <sys/socket.h>

static const char path[] = "/api/events/publish";

static struct web *send_number(int number)
{
    char body[64];
    snprintf(body, sizeof body, "{\"type\":\"n\",\"payload\":%d}", number);
    return send_request(NULL, path, body);
}

static void expect_waiting(int count)
{
    char sample[64];
    snprintf(sample, sizeof sample, "\nevbus_gateway_waiting %d\n", count);
    ask_until(NULL, "/metrics", sample);
}

/* Redis is suspended, and the event 0 fills the outbox. `option` may be NULL. */
static void start_full(const char *wait, const char *option)
{
    start("--set", wait, "--set", "outbox.events=1", option, NULL);
    server_stop(server);
    answers(response_take(send_number(0)), "201", "");
}

static void expect_stored_in_order(int count)
{
    evbus *bus = bus_in_format(0);
    evbus_list *list = evbus_history(bus, "source=redis", suite_patience(30000));
    ck_assert_int_eq(evbus_list_count(list), count);
    for (int i = 0; i < count; i++)
        ck_assert_int_eq(atoi(evbus_event_data(evbus_list_at(list, i), NULL)), count - 1 - i);
    evbus_list_free(list);
    bus_end(bus);
}

START_TEST(requests_wait_in_order_up_to_a_limit)
{
    struct web *waiting[4];
    start_full("publish.wait=10m", "--waiting-bytes=300k");
    for (int i = 0; i < 4; i++) {
        waiting[i] = send_number(i + 1);
        expect_waiting(i + 1);
    }
    answers(response_take(send_number(99)), "429", "--waiting-bytes");
    answers(ask(NULL, "/health/live", NULL), "200", "live");
    answers(ask(NULL, path, "{\"type\":\"n\",\"options\":{\"localOnly\":true}}"), "201", "");
    setsockopt(waiting[0]->fd, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0},
               sizeof(struct linger));
    web_free(waiting[0]); /* resets the connection; its event is still published */
    answers(ask(NULL, "/stats", NULL), "200", "\"waiting\":4,");
    server_continue(server);
    for (int i = 1; i < 4; i++)
        answers(response_take(waiting[i]), "201", "\"success\":true");
    expect_waiting(0);
    ends_well();
    expect_stored_in_order(5);
}
END_TEST

START_TEST(small_event_does_not_overtake_a_large_one)
{
    static char large[40100];
    start("--set", "publish.wait=10m", "--set", "outbox.bytes=64KiB", NULL);
    server_stop(server);
    snprintf(large, sizeof large, "{\"type\":\"n\",\"payload\":0.%040000d}", 0);
    answers(ask(NULL, path, large), "201", "");
    *strchr(large, '0') = '1';
    struct web *first = send_request(NULL, path, large);
    expect_waiting(1);
    struct web *second = send_number(2);
    expect_waiting(2);
    server_continue(server);
    answers(response_take(first), "201", "");
    answers(response_take(second), "201", "");
    ends_well();
    expect_stored_in_order(3);
}
END_TEST

START_TEST(refusals_are_explained_and_counted)
{
    static char large[70100];
    start_full("publish.wait=50ms", "--set=outbox.bytes=64KiB");
    answers(response_take(send_number(1)), "429", "outbox.bytes=65536) after publish.wait=50ms");
    snprintf(large, sizeof large, "{\"type\":\"n\",\"payload\":\"%070000d\"}", 0);
    answers(ask(NULL, path, large), "429", "waiting cannot help");
    answers(ask(NULL, "/stats", NULL), "200", "\"publish_errors\":2,");
    server_continue(server);
    ends_well();
    expect_stored_in_order(1);
}
END_TEST

static struct web *stop_with_a_waiting_request(const char *option)
{
    start_full("publish.wait=10m", option);
    struct web *waiting = send_number(1);
    expect_waiting(1);
    program_signal(gateway, SIGTERM);
    return waiting;
}

START_TEST(shutdown_publishes_what_finds_room)
{
    struct web *waiting = stop_with_a_waiting_request(NULL);
    ask_until(NULL, "/health/ready", "\"ready\":false");
    server_continue(server);
    answers(response_take(waiting), "201", "");
    ck_assert_int_eq(program_end(gateway), 0);
    expect_stored_in_order(2);
}
END_TEST

START_TEST(shutdown_refuses_what_finds_no_room)
{
    answers(response_take(stop_with_a_waiting_request("--drain=6")), "503", "being stopped");
}
END_TEST

START_TEST(second_signal_ends_the_wait)
{
    struct web *waiting = stop_with_a_waiting_request(NULL);
    ask_until(NULL, "/health/ready", "\"ready\":false");
    program_signal(gateway, SIGTERM);
    ck_assert_ptr_null(web_read_or_end(waiting, "HTTP/1.1 201"));
    ck_assert_int_eq(program_end(gateway), 1); /* the event 0 is unacknowledged */
    ck_assert_msg(!strstr(gateway->err, "Sanitizer"), "%.1500s", gateway->err);
    web_free(waiting);
}
END_TEST

START_TEST(burst_arrives_whole_by_default)
{
    struct web *burst[20];
    start("--set=outbox.events=1", NULL);
    server_stop(server);
    answers(response_take(send_number(0)), "201", "");
    for (size_t i = 0; i < 20; i++)
        burst[i] = send_number(0);
    server_continue(server);
    for (size_t i = 0; i < 20; i++)
        answers(response_take(burst[i]), "201", "");
    ends_well();
    ck_assert_int_eq(server_command(server, "XLEN evbus:history:{0}"), 21);
}
END_TEST

START_TEST(stalled_outbox_is_reported_by_default)
{
    start("--set=outbox.events=1", NULL);
    server_stop(server);
    answers(response_take(send_number(0)), "201", "");
    answers(response_take(send_number(1)), "429", "outbox");
    answers(ask(NULL, "/api/events/publish?confirm=yes", "{\"type\":\"n\"}"), "429", "outbox");
    server_continue(server);
    ends_well();
    expect_stored_in_order(1);
}
END_TEST

int main(int argc, char **argv)
{
    if (skip_without_gateway())
        return 0;
    Suite *suite = suite_create("gateway_waiting");
    add(suite, "requests_wait_in_order_up_to_a_limit", requests_wait_in_order_up_to_a_limit);
    add(suite, "small_event_does_not_overtake_a_large_one",
        small_event_does_not_overtake_a_large_one);
    add(suite, "refusals_are_explained_and_counted", refusals_are_explained_and_counted);
    add(suite, "shutdown_publishes_what_finds_room", shutdown_publishes_what_finds_room);
    suite_realtime(
        add(suite, "shutdown_refuses_what_finds_no_room", shutdown_refuses_what_finds_no_room));
    add(suite, "burst_arrives_whole_by_default", burst_arrives_whole_by_default);
    add(suite, "stalled_outbox_is_reported_by_default", stalled_outbox_is_reported_by_default);
    add(suite, "second_signal_ends_the_wait", second_signal_ends_the_wait);
    return suite_run(suite, argc, argv);
}
