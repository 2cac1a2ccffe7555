/* test_receive.c - the way in: what comes from Redis and is delivered, and what is dropped. */
#include "base/list.h"
#include "fixtures/bus.h"

#define OTHER "\"node\":\"00000000000000aa\",\"local\":true,\"seq\":"
static const struct {
    const char *channel, *payload;
    const char *story;
    const char *counter; /* this one counts it */
} messages[] = {
    {"evbus:events:t", "{\"data\":1}", "t ", "received"},
    {"evbus:events:t", "no json", "t ", "received"},
    {"evbus:events:t", "", "t ", "received"},
    {"evbus:events:t", "{" OTHER "               7,\"data\":1}", "t ", "received"},
    {"evbus:events:t", "{" OTHER "               5,\"data\":1}", "", "duplicates"},
    {"evbus:events:t", "{\"eventId\":\"one\",\"data\":1}", "t ", "received"},
    {"evbus:events:t", "{\"eventId\":\"known\",\"data\":1}", "", "duplicates"},
    {"evbus:events:t", "{\"data\":1", "t ", "received"},
    {"evbus:events:t", "{" OTHER "               7,\"data\":1", "", "decode_errors"},
    {"evbus:events:t", "{\"type\":7,\"data\":1}", "t ", "received"},
    {"evbus:events:t", "{\"data\":1,\"data\":2}", "", "decode_errors"},
    {"evbus:events:", "{}", "", "decode_errors"},
    {"evbus:events:a b", "{}", "", "decode_errors"},
    {"evbus:events:evbus.mode", "{}", "", "decode_errors"},
    {"evbus:event", "{}", "", "decode_errors"},
    {"other", "{}", "", "decode_errors"},
};

START_TEST(received)
{
    int64_t before;
    bus = open_on(true, NULL);
    evbus_sub *sub = subscribe(">", "scope=redis", "");
    ck_assert_str_eq(messages[_i].counter ? "" : "x", "");
    await_mode(EVBUS_MODE_HYBRID);
    char known[] = "{" OTHER "               5,\"data\":1}",
         id[] = "{\"eventId\":\"known\",\"data\":1}";
    scripted_publish(server, "evbus:events:t", known, strlen(known));
    scripted_publish(server, "evbus:events:t", id, strlen(id));
    await("t t ");
    story[0] = '\0';
    before = evbus_stat(bus, messages[_i].counter);
    char frame[512];
    snprintf(frame, sizeof frame,
             "*4\r\n$8\r\npmessage\r\n$14\r\nevbus:events:*\r\n$%zu\r\n%s\r\n"
             "$%zu\r\n%s\r\n",
             strlen(messages[_i].channel), messages[_i].channel, strlen(messages[_i].payload),
             messages[_i].payload);
    scripted_send(server, SCRIPTED_SUBSCRIBER, frame, strlen(frame));
    scripted_publish(server, "evbus:events:end", "{\"data\":1}", 10);
    await("end ");
    tell(".");
    char want[64];
    snprintf(want, sizeof want, "%send .", messages[_i].story);
    expect(want);
    ck_assert_int_eq(evbus_stat(bus, messages[_i].counter) - before,
                     1 + !strcmp(messages[_i].counter, "received"));
    evbus_unsubscribe(sub);
}
END_TEST

/* This bus's mark: its echo, what it sent for itself, and what it never sent. */
START_TEST(own_mark)
{
    char payload[200];
    bus = open_on(true, NULL);
    evbus_sub *sub = subscribe("t", "scope=redis", "");
    await_mode(EVBUS_MODE_HYBRID);
    ck_assert_int_eq(evbus_publish(bus, "t", "1"), EVBUS_SENT_LOCAL | EVBUS_SENT_REDIS);
    evbus_event *event = evbus_event_new("t");
    ck_assert_int_eq(evbus_publish_report(bus, event, EVBUS_REDIS_ONLY, on_report, NULL),
                     EVBUS_SENT_REDIS);
    await("a:t ");
    turn();
    ck_assert_ptr_nonnull(strstr(story, "t "));
    ck_assert_int_eq(evbus_stat(bus, "echoes"), 1);
    ck_assert_int_eq(evbus_stat(bus, "received"), 1);
    static const char *const forged[] = {"true,\"seq\":               3",
                                         "true,\"seq\":               0",
                                         "false,\"seq\":              99", "true"};
    for (size_t i = 0; i < EVB_COUNT(forged); i++) {
        snprintf(payload, sizeof payload, "{\"node\":\"%s\",\"local\":%s,\"data\":1}",
                 evbus_node(bus), forged[i]);
        scripted_publish(server, "evbus:events:t", payload, strlen(payload));
    }
    story[0] = '\0';
    scripted_publish(server, "evbus:events:t", "{\"data\":2}", 10);
    await("t ");
    expect("t ");
    ck_assert_int_eq(evbus_stat(bus, "forged"), 4);
    evbus_event_unref(event);
    evbus_unsubscribe(sub);
}
END_TEST

/* Foreign, without an id: a copy by each name that was asked for, one to each subscription. */
START_TEST(two_names_one_event)
{
    bus = open_on(true, "wire.foreign", _i ? "drop" : "deliver", NULL);
    evbus_sub *exact = subscribe("a.b", NULL, "x"), *words = subscribe("a.*", NULL, "w");
    await_mode(EVBUS_MODE_HYBRID);
    scripted_publish(server, "evbus:events:a.b", "plain", 5);
    scripted_publish(server, "evbus:events:a.b", "{\"data\":1}", 10);
    scripted_publish(server, "evbus:events:a.b", "{\"eventId\":\"1\",\"data\":1}", 24);
    scripted_publish(server, "evbus:events:a.c", "{\"data\":1}", 10);
    await("wa.c ");
    ck_assert_int_eq(evbus_sub_stat(exact, "delivered"), _i ? 2 : 3);
    ck_assert_int_eq(evbus_sub_stat(words, "delivered"), _i ? 3 : 4);
    ck_assert_int_eq(evbus_stat(bus, "foreign_dropped"), _i ? 2 : 0);
    ck_assert_int_eq(evbus_stat(bus, "duplicates"), 1);
    evbus_unsubscribe(exact);
    evbus_unsubscribe(words);
}
END_TEST

static void on_line(int level, const char *line, void *user)
{
    (void)level;
    (void)user;
    if (strstr(line, "events of node aaaaaaaaaaaaaaaa in a row were duplicates"))
        tell("told ");
}

/* A run of what came before is told, once. */
START_TEST(doubles_in_a_row)
{
    static const char text[] = "{\"node\":\"aaaaaaaaaaaaaaaa\",\"local\":true,\"seq\":"
                               "               7,\"eventId\":\"1\",\"type\":\"t\",\"data\":1}";
    bus = open_on(true, NULL);
    evbus_sub *sub = subscribe("t", NULL, "");
    await_mode(EVBUS_MODE_HYBRID);
    evbus_set_log(bus, EVBUS_LOG_WARNING, on_line, NULL);
    for (int i = 0; i < 1500; i++)
        scripted_publish(server, "evbus:events:t", text, strlen(text));
    scripted_publish(server, "evbus:events:t", "{\"data\":1}", 10);
    await("t told t ");
    expect("t told t ");
    ck_assert_int_eq(evbus_stat(bus, "duplicates"), 1499);
    evbus_unsubscribe(sub);
}
END_TEST

/* CloudEvents 1.0, "id": source and id together identify an event. */
START_TEST(cloud_events_are_deduplicated_by_source_and_id)
{
    static const struct {
        const char *source, *id;
        int width; /* above 255 bytes a source is kept as an attribute */
    } sent[] = {{"/a", "1", 0},   {"/b", "1", 0},   {"/a", "1", 0},
                {"/a", "11", 0},  {"/a1", "1", 0},  {"/b", "1", 0},
                {"/a", "1", 300}, {"/b", "1", 300}, {"/a", "1", 300}};
    char text[500], source[400];
    bus = open_on(true, NULL);
    evbus_sub *sub = subscribe(">", NULL, "");
    await_mode(EVBUS_MODE_HYBRID);
    for (size_t i = 0; i < EVB_COUNT(sent); i++) {
        snprintf(source, sizeof source, "%*s", sent[i].width, sent[i].source);
        snprintf(text, sizeof text,
                 "{\"specversion\":\"1.0\",\"type\":\"t\",\"source\":\"%s\",\"id\":\"%s\"}", source,
                 sent[i].id);
        scripted_publish(server, "evbus:events:t", text, strlen(text));
    }
    scripted_publish(server, "evbus:events:end", "{\"data\":1}", 10);
    await("end ");
    ck_assert_int_eq(evbus_stat(bus, "duplicates"), 3);
    ck_assert_int_eq(evbus_stat(bus, "received"), 7);
    evbus_unsubscribe(sub);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("receive");
    TCase *tests = tcase_create("receive");

    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_loop_test(tests, received, 0, (int)EVB_COUNT(messages));
    tcase_add_test(tests, own_mark);
    tcase_add_loop_test(tests, two_names_one_event, 0, 2);
    tcase_add_test(tests, doubles_in_a_row);
    tcase_add_test(tests, cloud_events_are_deduplicated_by_source_and_id);
    return run(suite);
}
