/* test_queue_answer.c - questions whose answers come through a queue, in this process. */
#include "fixtures/request.h"
#include "local/queue.h"
#include <poll.h>
#include <unistd.h>

static evbus_queue *queue;

static void setup_queue(void)
{
    setup();
    bus = open_on(0, "history.local.events", "10", NULL);
    ck_assert_ptr_nonnull(bus);
    turn();
    queue = evbus_queue_open(bus, "size=1 full=drop-newest");
    ck_assert_ptr_nonnull(queue);
}

static void teardown_queue(void)
{
    evbus_queue_free(queue);
    teardown();
}

/* The next answer, with its tag. */
static evbus_event *take(int64_t tag)
{
    evbus_event *answer = NULL;
    int64_t got = 0;
    turn();
    ck_assert_int_eq(evbus_queue_next(queue, 0, &answer, &got), 1);
    ck_assert_int_eq(got, tag);
    ck_assert_str_eq(evbus_event_type(answer), "evbus.answer");
    return answer;
}

static void expect_nothing(void)
{
    evbus_event *answer = NULL;
    turn();
    ck_assert_int_eq(evbus_queue_next(queue, 0, &answer, NULL), 0);
}

static int request(const char *options, int64_t tag)
{
    evbus_event *event = event_with("ask", "7");
    int rc = evbus_queue_request(queue, event, options, tag);
    evbus_event_unref(event);
    return rc;
}

static int publish(const char *type, int64_t tag)
{
    evbus_event *event = event_with(type, "1");
    int rc = evbus_queue_publish(queue, event, 0, tag);
    evbus_event_unref(event);
    return rc;
}

START_TEST(a_reply)
{
    evbus_sub *sub = respond(give_answer, NULL);
    ck_assert_int_eq(request(NULL, -5), 0);
    evbus_event *answer = take(-5);
    ck_assert_int_eq(evbus_answer_error(answer), 0);
    ck_assert_str_eq(evbus_answer_text(answer), "");
    ck_assert_int_eq(evbus_answer_count(answer), 1);
    ck_assert_str_eq(evbus_event_data(evbus_answer_at(answer, 0), NULL), "7");
    ck_assert_ptr_null(evbus_answer_at(answer, 1));
    ck_assert_int_eq(evbus_answer_receivers(answer), -1);
    evbus_event_unref(answer);
    expect_nothing();
    evbus_unsubscribe(sub);
}
END_TEST

START_TEST(an_error_with_its_sentence)
{
    ck_assert_int_eq(request(NULL, 1), 0);
    evbus_event *answer = take(1);
    ck_assert_int_eq(request("timeout=never", 2),
                     EVBUS_EINVAL); /* another failure of this thread */
    ck_assert_int_eq(evbus_answer_error(answer), EVBUS_ENORESPONDER);
    ck_assert_str_eq(evbus_answer_text(answer), "no responder in this process subscribes to ask");
    ck_assert_int_eq(evbus_answer_count(answer), 0);
    evbus_event_unref(answer);
    expect_nothing();
}
END_TEST

START_TEST(a_report)
{
    ck_assert_int_gt(publish("task", 3), 0);
    evbus_event *answer = take(3);
    ck_assert_int_eq(evbus_answer_error(answer), 0);
    ck_assert_int_eq(evbus_answer_result(answer), EVBUS_LOCAL_DONE);
    ck_assert_str_eq(evbus_event_type(evbus_answer_at(answer, 0)), "task");
    ck_assert_int_eq(evbus_queue_publish(queue, evbus_answer_at(answer, 0), 0, 4), EVBUS_EINVAL);
    evbus_event_unref(answer);
    expect_nothing();
}
END_TEST

START_TEST(what_was_found)
{
    evbus_publish(bus, "task.a", "1");
    evbus_publish(bus, "task.b", "2");
    ck_assert_int_eq(evbus_queue_history(queue, "type=task.*", 9), 0);
    evbus_event *answer = take(9);
    ck_assert_int_eq(evbus_answer_count(answer), 2);
    ck_assert_str_eq(evbus_event_type(evbus_answer_at(answer, 0)), "task.b");
    ck_assert_str_eq(evbus_event_type(evbus_answer_at(answer, 1)), "task.a");
    evbus_event_unref(answer);
}
END_TEST

START_TEST(flushed)
{
    ck_assert_int_eq(evbus_queue_flush(queue, 0), 0);
    evbus_event *answer = take(0);
    ck_assert_int_eq(evbus_answer_error(answer), 0);
    ck_assert_int_eq(evbus_answer_result(answer), 0);
    evbus_event_unref(answer);
}
END_TEST

/* These need Redis, and say so before anything is on its way. */
START_TEST(without_redis)
{
    evbus_event *letter = event_with("task.dead", "1");
    ck_assert_int_eq(evbus_queue_claim(queue, "key", 0, 1), EVBUS_EAWAY);
    ck_assert_int_eq(evbus_queue_dead_retry(queue, letter, 1), EVBUS_ENOTSUP);
    ck_assert_int_eq(evbus_queue_dead_drop(queue, letter, 1), EVBUS_ENOTSUP);
    ck_assert_int_eq(evbus_queue_groups_json(queue, NULL, 1), EVBUS_ENOTSUP);
    ck_assert_int_eq(evbus_queue_group_pause(queue, "task", "g", 1), EVBUS_ENOTSUP);
    evbus_event_unref(letter);
    expect_nothing();
}
END_TEST

START_TEST(no_room_needed)
{
    evbus_event *events[4] = {NULL};
    int64_t tags[4];
    evbus_sub *sub = evbus_queue_subscribe(queue, "task", NULL, 8);
    for (int i = 1; i <= 3; i++)
        ck_assert_int_gt(publish("task", i), 0);
    turn();
    ck_assert_int_eq(evbus_queue_stat(queue, "queued"), 1);
    ck_assert_int_eq(evbus_queue_next_many(queue, 0, events, tags, 2), 2);
    ck_assert_int_eq(evbus_queue_next_many(queue, 0, events + 2, tags + 2, 2), 1);
    ck_assert_int_eq(evbus_queue_next_many(queue, 0, events + 3, tags + 3, 1), 1);
    for (int i = 0; i < 4; i++) {
        ck_assert_int_eq(tags[i], i < 3 ? i + 1 : 8);
        evbus_event_unref(events[i]);
    }
    evbus_unsubscribe(sub);
}
END_TEST

static bool readable(int fd)
{
    struct pollfd at = {.fd = fd, .events = POLLIN};
    return poll(&at, 1, 0) == 1;
}

/* As a runtime does that reads and closes what it polls. */
START_TEST(a_descriptor_of_its_own)
{
    char bytes[8];
    int fd = evbus_queue_fd_dup(queue);
    ck_assert_int_ge(fd, 0);
    ck_assert_int_ne(fd, evbus_queue_fd(queue));
    for (int i = 0; i < 2; i++) {
        ck_assert(!readable(fd));
        publish("task", i);
        turn();
        ck_assert(readable(fd));
        ck_assert_int_eq(read(fd, bytes, sizeof bytes), 1);
        evbus_event_unref(take(i));
        expect_nothing();
    }
    evbus_queue_free(queue);
    queue = NULL;
    while (read(fd, bytes, sizeof bytes) > 0) /* the end wakes up pollers, too */
        ;
    ck_assert_int_eq(read(fd, bytes, sizeof bytes), 0);
    ck_assert_int_eq(close(fd), 0);
    ck_assert_int_eq(evbus_queue_fd_dup(NULL), EVBUS_EINVAL);
}
END_TEST

START_TEST(the_bus_ends)
{
    evbus_sub *sub = subscribe("ask", NULL, "");
    ck_assert_int_eq(request("timeout=1h", 1), 0);
    turn();
    evbus_free(bus);
    bus = NULL;
    evbus_event *answer = take(1);
    ck_assert_int_eq(evbus_answer_error(answer), EVBUS_ECLOSED);
    ck_assert_str_eq(evbus_answer_text(answer), "the bus was closed before a reply came");
    ck_assert_int_eq(evbus_queue_next(queue, 0, &answer, NULL), EVBUS_ECLOSED);
    ck_assert_int_eq(request(NULL, 2), EVBUS_ECLOSED);
    evbus_event_unref(answer);
    evbus_unsubscribe(sub);
}
END_TEST

START_TEST(close_is_answered_before_the_queue_ends)
{
    evbus_event *answer;
    ck_assert_int_eq(evbus_queue_close_bus(queue, 5000, 3), 0);
    evb_queue_end(queue); /* as the bus does, a moment before it reports the result */
    ck_assert_int_eq(evbus_queue_next(queue, 0, &answer, NULL), 0);
    while (evbus_mode(bus) != EVBUS_MODE_CLOSED)
        event_base_loop(base, EVLOOP_ONCE);
    for (int tag = 3; tag <= 4; tag++) { /* the second time, the bus is freed */
        answer = take(tag);
        ck_assert_int_eq(evbus_answer_error(answer), 0);
        evbus_event_unref(answer);
        ck_assert_int_eq(evbus_queue_next(queue, 0, &answer, NULL), EVBUS_ECLOSED);
        evbus_free(bus);
        bus = NULL;
        ck_assert_int_eq(evbus_queue_close_bus(queue, 0, 4), 0);
    }
}
END_TEST

START_TEST(packed_flags_mark_answers_and_requests)
{
    uint32_t record[256];
    evbus_event *event;
    evbus_sub *sub = evbus_queue_subscribe(queue, "ask", NULL, 8);
    ck_assert_int_eq(request("timeout=1h", 1), 0);
    turn();
    ck_assert_int_eq(evbus_queue_next(queue, 0, &event, NULL), 1);
    int64_t size = evbus_events_pack(&event, 1, record, sizeof record);
    ck_assert_uint_eq(record[3], EVBUS_PACKED_DATA | EVBUS_PACKED_JSON | EVBUS_PACKED_REQUEST);
    ck_assert_ptr_nonnull(memmem(record, (size_t)size, "\"deadline_ms\":", 14));
    ck_assert_int_ge(evbus_reply_error(bus, event, "no"), 0);
    evbus_event_unref(event);
    event = take(1);
    ck_assert_int_gt(evbus_events_pack(&event, 1, record, sizeof record), 0);
    ck_assert_uint_eq(record[3], EVBUS_PACKED_ANSWER);
    evbus_event_unref(event);
    evbus_unsubscribe(sub);
}
END_TEST

/* Freed with one answer in it and another one to come: teardown() counts the memory. */
START_TEST(the_queue_ends)
{
    evbus_sub *sub = subscribe("ask", NULL, "");
    publish("task", 1);
    ck_assert_int_eq(request("timeout=50ms", 2), 0);
    turn();
    evbus_queue_free(queue);
    queue = NULL;
    while (stat_of("requests_pending") > 0)
        event_base_loop(base, EVLOOP_ONCE);
    evbus_unsubscribe(sub);
}
END_TEST

START_TEST(what_is_no_answer)
{
    evbus_event *event = event_with("task", "1");
    ck_assert_int_eq(evbus_answer_error(event), EVBUS_EINVAL);
    ck_assert_str_eq(evbus_last_error(),
                     "evbus_answer_error: task is no answer (evbus.answer) from a queue");
    ck_assert_ptr_null(evbus_answer_text(event));
    ck_assert_int_eq(evbus_answer_count(event), EVBUS_EINVAL);
    ck_assert_ptr_null(evbus_answer_at(NULL, 0));
    evbus_event_unref(event);
    ck_assert_int_eq(evbus_queue_flush(NULL, 0), EVBUS_EINVAL);
    publish("task", 1);
    event = take(1);
    ck_assert_int_eq(evbus_event_ack(event), EVBUS_EINVAL);
    evbus_event_unref(event);
}
END_TEST

/* Each allocation fails once. Either the call says so, or its answer comes. */
START_TEST(memory)
{
    bool failed = true;
    for (long n = 1; failed; n++) {
        failing_at(n, false);
        int rc = evbus_queue_flush(queue, n);
        turn();
        failed = failing_off();
        if (rc == 0)
            evbus_event_unref(take(n));
        else
            ck_assert_int_eq(rc, EVBUS_ENOMEM);
        expect_nothing();
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("queue_answer");
    TCase *tc = tcase_create("in this process");
    tcase_add_checked_fixture(tc, setup_queue, teardown_queue);
    tcase_set_timeout(tc, 60);
    tcase_add_test(tc, a_reply);
    tcase_add_test(tc, an_error_with_its_sentence);
    tcase_add_test(tc, a_report);
    tcase_add_test(tc, what_was_found);
    tcase_add_test(tc, flushed);
    tcase_add_test(tc, without_redis);
    tcase_add_test(tc, no_room_needed);
    tcase_add_test(tc, a_descriptor_of_its_own);
    tcase_add_test(tc, the_bus_ends);
    tcase_add_test(tc, close_is_answered_before_the_queue_ends);
    tcase_add_test(tc, packed_flags_mark_answers_and_requests);
    tcase_add_test(tc, the_queue_ends);
    tcase_add_test(tc, what_is_no_answer);
    tcase_add_test(tc, memory);
    suite_add_tcase(suite, tc);
    return run(suite);
}
