/* test_explicit.c - ack=explicit on a bus without Redis: order, concurrency, the end, closing. */
#include "base/clock.h"
#include "harness/bus.h"
#include "fixtures/unit.h"
#include "harness/must.h"
#include "harness/until.h"
#include <evbus_libevent.h>
#include <event2/event.h>
#include <poll.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>
#include <unistd.h>

enum { TAG = 7, SOON = 60000 };

static evbus *bus;
static evbus_queue *queue;
static evbus_sub *sub;
static atomic_int closed;

static int64_t stopped_mono_us(void)
{
    return 7000000;
}

/* A closing bus gives up on a consumer that has not pulled for half a second. */
static void stop_clock(void)
{
    evb_clock_set(NULL, stopped_mono_us);
}

static void begin(const char *options)
{
    bus = evbus_open(NULL);
    queue = evbus_queue_open(bus, NULL);
    sub = evbus_queue_subscribe(queue, "t.*", options, TAG);
    atomic_store(&closed, 0);
    must(sub);
}

static void end(void)
{
    if (sub)
        evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    evbus_free(bus);
}

static void publish(int key, int number)
{
    char type[20], data[20];
    snprintf(type, sizeof type, "t.%d", key);
    snprintf(data, sizeof data, "%d", number);
    ck_assert_int_gt(evbus_publish(bus, type, data), 0);
}

static int number_of(const evbus_event *event)
{
    return (int)strtol(evbus_event_data(event, NULL), NULL, 10);
}

static evbus_event *take(int number)
{
    evbus_event *event;
    int64_t tag;
    ck_assert_int_eq(evbus_queue_next(queue, SOON, &event, &tag), 1);
    ck_assert_int_eq(tag, TAG);
    ck_assert_int_eq(number_of(event), number);
    return event;
}

static void expect_nothing(void)
{
    evbus_event *event;
    struct pollfd fd = {.fd = evbus_queue_fd(queue), .events = POLLIN};
    ck_assert_int_eq(evbus_queue_next(queue, 0, &event, NULL), 0);
    ck_assert_int_eq(poll(&fd, 1, 0), 0);
}

static void expect_end(void)
{
    evbus_event *answer;
    int64_t tag;
    ck_assert_int_eq(evbus_queue_next(queue, SOON, &answer, &tag), 1);
    ck_assert(tag == TAG && evbus_answer_error(answer) == 0);
    evbus_event_unref(answer);
}

static const struct {
    const char *options;
    int width;
    bool by_key;
} models[] = {{"ack=explicit", 1, false},
              {"ack=explicit batch=5", 5, false},
              {"ack=explicit concurrency=3 key=none", 3, false},
              {"ack=explicit concurrency=3", 3, true}};

enum { EVENTS = 900, KEYS = 5 };
enum { UNPUBLISHED, WAITING, IN_FLIGHT, DONE };

/* Without keys the oldest waiting event is next; with them, no earlier one of its key is open. */
static bool may_start(const char *state, int number, bool by_key)
{
    for (int earlier = 0; earlier < number; earlier++)
        if (by_key ? earlier % KEYS == number % KEYS && state[earlier] != DONE
                   : state[earlier] == WAITING)
            return false;
    return state[number] == WAITING;
}

static int complete_somehow(evbus_event *event, uint32_t how, int *failed)
{
    if (how == 0)
        ck_assert_int_eq(evbus_event_return(event), 0);
    else if (how == 1)
        *failed += evbus_event_fail(event, -1, "no") == 0;
    else if (how > 2)
        ck_assert_int_eq(evbus_event_ack(event), 0);
    if (how != 2) /* which is released without a result */
        ck_assert_int_eq(evbus_event_ack(event), EVBUS_ENOENT);
    evbus_event_unref(event);
    return how == 0 || how == 2 ? WAITING : DONE;
}

START_TEST(random_histories_keep_order_and_concurrency)
{
    char state[EVENTS] = {0};
    evbus_event *held[8];
    uint32_t dice = 12345;
    int published = 0, count = 0, done = 0, failed = 0;
    begin(models[_i].options);
    while (done < EVENTS) {
        uint32_t step = roll(&dice) % 3;
        if (step == 0 && published < EVENTS) {
            publish(published % KEYS, published);
            state[published++] = WAITING;
        } else if (step == 1 && evbus_queue_next(queue, 0, &held[count], NULL) == 1) {
            ck_assert(may_start(state, number_of(held[count]), models[_i].by_key));
            state[number_of(held[count])] = IN_FLIGHT;
            ck_assert_int_le(++count, models[_i].width);
        } else if (step == 1) {
            for (int n = 0; count < models[_i].width && n < published; n++)
                ck_assert(state[n] != WAITING || !may_start(state, n, models[_i].by_key));
        } else if (step == 2 && count > 0) {
            int which = (int)(roll(&dice) % (uint32_t)count), number = number_of(held[which]);
            state[number] = (char)complete_somehow(held[which], roll(&dice) % 8, &failed);
            done += state[number] == DONE;
            held[which] = held[--count];
        }
    }
    expect_nothing();
    ck_assert_int_eq(evbus_sub_stat(sub, "failed"), failed);
    ck_assert_int_eq(evbus_sub_stat(sub, "delivered"), EVENTS - failed);
    ck_assert_int_eq(evbus_stat(bus, "failed"), failed);
    end();
}
END_TEST

START_TEST(end_is_reported_after_the_last_event_in_flight)
{
    begin(_i ? "ack=explicit limit=2 concurrency=4 key=none" : "ack=explicit batch=2");
    for (int n = 0; n < 3; n++)
        publish(0, n);
    evbus_event *first = take(0), *second = take(1);
    if (_i == 0) {
        evbus_unsubscribe(sub);
        sub = NULL;
    }
    must_ack(second);
    expect_nothing();
    must_ack(first);
    expect_end();
    expect_nothing();
    end();
}
END_TEST

static void on_closed(int result, void *user)
{
    (void)user;
    atomic_store(&closed, result == 0 ? 1 : 2);
}

static void *publish_elsewhere(void *result)
{
    *(int *)result = evbus_publish(bus, "t.0", "2");
    return NULL;
}

START_TEST(closing_drains_and_lets_any_thread_publish)
{
    int result;
    evbus_event *none;
    stop_clock();
    begin("ack=explicit");
    publish(0, 0);
    publish(0, 1);
    evbus_event *first = take(0);
    ck_assert_int_eq(evbus_close_async(bus, SOON, on_closed, NULL), 0);
    thread_join(thread_start(publish_elsewhere, &result));
    ck_assert_int_gt(result, 0);
    must_ack(first);
    must_ack(take(1));
    evbus_event *last = take(2);
    ck_assert_int_eq(atomic_load(&closed), 0);
    must_ack(last);
    ck_assert_int_eq(evbus_publish(bus, "t.0", "3"), EVBUS_ECLOSED);
    expect_end();
    ck_assert_int_eq(evbus_queue_next(queue, SOON, &none, NULL), EVBUS_ECLOSED);
    await_count(&closed, 1);
    ck_assert_int_eq(atomic_load(&closed), 1);
    end();
}
END_TEST

/* Each event in flight lets an outside thread publish another one. */
START_TEST(closing_ends_although_another_thread_keeps_publishing)
{
    int result = 1;
    stop_clock();
    begin("ack=explicit");
    publish(0, 2);
    evbus_event *event = take(2);
    ck_assert_int_eq(evbus_close_async(bus, -1, on_closed, NULL), 0);
    for (int round = 0; result > 0; round++) {
        ck_assert_int_le(round, EVB_HOPS_MOST);
        thread_join(thread_start(publish_elsewhere, &result));
        must_ack(event);
        event = result > 0 ? take(2) : NULL;
    }
    ck_assert_int_eq(evbus_close(bus, SOON), 0);
    end();
}
END_TEST

START_TEST(child_cannot_complete_its_parents_event)
{
    int status;
    begin("ack=explicit");
    publish(0, 0);
    evbus_event *event = take(0);
    pid_t child = fork();
    if (child == 0) {
        int rc = evbus_event_ack(event);
        evbus_event_unref(event);
        end();
        _exit(rc != EVBUS_EFORK);
    }
    ck_assert(waitpid(child, &status, 0) == child && status == 0);
    must_ack(event);
    end();
}
END_TEST

/* No kind of subscription keeps the others waiting. */
START_TEST(subscriptions_of_both_kinds_share_a_queue)
{
    int counts[3] = {0};
    evbus_event *event;
    int64_t tag;
    begin("ack=explicit");
    evbus_sub *plain = evbus_queue_subscribe(queue, "t.*", NULL, TAG + 1);
    evbus_sub *other = evbus_queue_subscribe(queue, "t.*", "ack=explicit batch=4", TAG + 2);
    for (int n = 0; n < 50; n++)
        publish(0, n);
    for (int n = 0; n < 150; n++) {
        ck_assert_int_eq(evbus_queue_next(queue, 0, &event, &tag), 1);
        ck_assert_int_eq(number_of(event), counts[tag - TAG]++);
        evbus_events_finish(&event, 1);
        ck_assert(n < 4 || (counts[0] && counts[1] && counts[2]));
    }
    expect_nothing();
    evbus_unsubscribe(plain);
    evbus_unsubscribe(other);
    end();
}
END_TEST

static void subscribe_and_unsubscribe(void)
{
    evbus_queue *own = evbus_queue_open(bus, NULL);
    evbus_sub *one = evbus_queue_subscribe(own, "t.*", "ack=explicit limit=2 key=attr:k", 0);
    ck_assert_msg(one || strstr(evbus_last_error(), "out of memory"), "%s", evbus_last_error());
    if (one)
        evbus_unsubscribe(one);
    evbus_queue_free(own);
}

START_TEST(subscribing_survives_each_failed_allocation)
{
    begin("ack=explicit");
    for (long good = 0, left = -1; left < 0; good++) {
        atomic_store(&memory_left, good);
        subscribe_and_unsubscribe();
        left = atomic_exchange(&memory_left, -1);
    }
    ck_assert_int_eq(evbus_close(bus, SOON), 0);
    end();
    ck_assert_int_le(atomic_load(&memory_live), 3); /* the records of threads */
}
END_TEST

/* The loop runs only when the program lets it. */
START_TEST(works_on_the_programs_event_base)
{
    struct event_base *base = event_base_new();
    bus = evbus_open_on(base, NULL);
    queue = evbus_queue_open(bus, NULL);
    sub = evbus_queue_subscribe(queue, "t.*", "ack=explicit", TAG);
    publish(0, 0);
    evbus_event *event;
    ck_assert_int_eq(evbus_queue_next(queue, 0, &event, NULL), 1);
    ck_assert_int_eq(evbus_close_async(bus, SOON, on_closed, NULL), 0);
    for (int turn = 0; turn < 5; turn++)
        event_base_loop(base, EVLOOP_ONCE);
    ck_assert_int_eq(atomic_load(&closed), 0);
    if (_i)
        ck_assert_int_eq(evbus_event_ack(event), 0);
    while (_i && !atomic_load(&closed))
        event_base_loop(base, EVLOOP_ONCE);
    end();
    event_base_free(base);
    ck_assert_int_eq(evbus_event_ack(event), _i ? EVBUS_ENOENT : EVBUS_ECLOSED);
    evbus_event_unref(event);
}
END_TEST

static void on_log(int level, const char *line, void *user)
{
    (void)level;
    if (strstr(line, "2 events that waited for handlers were dropped"))
        atomic_fetch_add((atomic_int *)user, 1);
}

/* The program never takes an event, returns one, or keeps one beyond the timeout. */
START_TEST(closing_ends_and_reports_what_is_left)
{
    atomic_int warnings = 0;
    begin("ack=explicit");
    evbus_set_log(bus, EVBUS_LOG_WARNING, on_log, &warnings);
    publish(0, 0);
    publish(0, 1);
    evbus_event *event = _i ? take(0) : NULL;
    evbus_close_async(bus, _i == 2 ? 100 : SOON, on_closed, NULL);
    if (_i == 1)
        ck_assert_int_eq(evbus_event_return(event), 0);
    if (_i == 2) {
        expect_end();
        ck_assert_int_eq(evbus_event_ack(event), EVBUS_ECLOSED);
    }
    ck_assert_int_eq(evbus_close(bus, SOON), 0);
    ck_assert_int_eq(atomic_load(&warnings), 1);
    end();
    evbus_event_unref(event);
}
END_TEST

/* The end of a second queue's subscription shows that the 500 ms have passed. */
START_TEST(closing_waits_for_an_expected_consumer)
{
    bool is_withdrawn = _i;
    begin("ack=explicit");
    evbus_queue *unread = evbus_queue_open(bus, NULL);
    evbus_sub *abandoned = evbus_queue_subscribe(unread, "t.*", "ack=explicit", 0);
    ck_assert_int_eq(evbus_queue_expect_consumer(NULL, 1), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_queue_expect_consumer(queue, 1), 0);
    publish(0, 0);

    ck_assert_int_eq(evbus_close_async(bus, -1, on_closed, NULL), 0);
    EXPECT_SOON(evbus_sub_stat(abandoned, "dropped") > 0);
    if (is_withdrawn)
        ck_assert_int_eq(evbus_queue_expect_consumer(queue, 0), 0);
    else
        must_ack(take(0));

    await_count(&closed, 1);
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), is_withdrawn);
    evbus_unsubscribe(abandoned);
    evbus_queue_free(unread);
    end();
}
END_TEST

static void on_trace(int step, evbus_event *event, int result, void *user)
{
    char *story = user;
    (void)event;
    if (step >= EVBUS_TRACE_HANDLE)
        snprintf(story + strlen(story), 30, "%d:%d ", step, result);
}

START_TEST(trace_hook_sees_each_result)
{
    char story[100] = "";
    begin("ack=explicit");
    evbus_set_trace(bus, on_trace, story);
    publish(0, 0);
    publish(0, 1);
    evbus_event_unref(take(0));
    must_ack(take(0));
    evbus_event *event = take(1);
    evbus_event_nack(event, -1);
    evbus_event_unref(event);
    ck_assert_str_eq(story, "3:0 4:-8 3:0 4:0 3:0 4:-1 ");
    end();
}
END_TEST

static void *work(void *done)
{
    evbus_event *events[4];
    int n;
    while ((n = evbus_queue_next_many(queue, SOON, events, NULL, 4)) > 0) {
        for (int i = 0; i < n; i++)
            atomic_fetch_add((atomic_int *)done, evbus_event_data(events[i], NULL) != NULL);
        evbus_events_finish(events, n);
    }
    return NULL;
}

/* With _i, the bus is freed under the threads. */
START_TEST(threads_share_a_subscription)
{
    atomic_int done = 0;
    pthread_t threads[3];
    stop_clock();
    begin("ack=explicit concurrency=6 size=5000");
    for (int i = 0; i < 3; i++)
        threads[i] = thread_start(work, &done);
    for (int n = 0; n < 5000; n++)
        publish(n % 11, n);
    if (!_i)
        ck_assert_int_eq(evbus_close(bus, SOON), 0);
    evbus_free(bus);
    bus = NULL;
    for (int i = 0; i < 3; i++)
        thread_join(threads[i]);
    ck_assert(_i || atomic_load(&done) == 5000);
    end();
}
END_TEST

START_TEST(event_survives_a_failed_allocation)
{
    evbus_event *event = NULL;
    begin("ack=explicit");
    evbus_flush(bus, SOON);
    publish(0, 0);
    atomic_store(&memory_left, _i);
    int rc = evbus_queue_next(queue, 0, &event, NULL);
    atomic_store(&memory_left, -1);
    must_ack(rc == 1 ? event : take(0));
    ck_assert(rc == 1 || rc == EVBUS_ENOMEM);
    end();
}
END_TEST

START_TEST(options_name_their_remedy)
{
    static const char *const bad[][2] = {{"leader=a", "leader: needs ack=explicit"},
                                         {"concurrency=2", "concurrency: needs ack=explicit"},
                                         {"size=2", "size: needs ack=explicit"},
                                         {"ack=call", "ack=explicit works with any"},
                                         {"ack=explicit key=colour", "is not one of"},
                                         {"ack=explicit concurrency=2 batch=2", "concurrency=1"}};
    begin("ack=explicit");
    for (size_t i = 0; i < EVB_COUNT(bad); i++) {
        ck_assert_ptr_null(evbus_queue_subscribe(queue, "t", bad[i][0], 0));
        ck_assert_msg(strstr(evbus_last_error(), bad[i][1]), "%s", evbus_last_error());
    }
    ck_assert_ptr_null(evbus_subscribe(bus, "t", "concurrency=2", handle_count, NULL));
    ck_assert_msg(strstr(evbus_last_error(), "use deliver=workers"), "%s", evbus_last_error());
    expect_nothing();
    end();
}
END_TEST

/* The event keeps the queue's memory, and a terminated thread never releases it. */
START_TEST(freeing_closes_the_descriptors_while_an_event_is_held)
{
    char bytes[8];
    begin("ack=explicit");
    int fd = evbus_queue_fd_dup(queue);
    publish(0, 0);
    evbus_event *event = take(0);
    end();
    ssize_t length = read(fd, bytes, sizeof bytes);
    ck_assert_int_eq(length > 0 ? read(fd, bytes, sizeof bytes) : length, 0);
    close(fd);
    evbus_event_unref(event);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("explicit");
    TCase *tests = unit_case(suite, "explicit");
    tcase_add_loop_test(tests, random_histories_keep_order_and_concurrency, 0, EVB_COUNT(models));
    tcase_add_loop_test(tests, end_is_reported_after_the_last_event_in_flight, 0, 2);
    tcase_add_test(tests, closing_drains_and_lets_any_thread_publish);
    tcase_add_loop_test(tests, closing_ends_and_reports_what_is_left, 0, 3);
    tcase_add_loop_test(tests, closing_waits_for_an_expected_consumer, 0, 2);
    tcase_add_test(tests, closing_ends_although_another_thread_keeps_publishing);
    tcase_add_test(tests, child_cannot_complete_its_parents_event);
    tcase_add_test(tests, subscriptions_of_both_kinds_share_a_queue);
    tcase_add_test(tests, subscribing_survives_each_failed_allocation);
    tcase_add_loop_test(tests, works_on_the_programs_event_base, 0, 2);
    tcase_add_test(tests, trace_hook_sees_each_result);
    tcase_add_loop_test(tests, threads_share_a_subscription, 0, 2);
    tcase_add_loop_test(tests, event_survives_a_failed_allocation, 0, 2);
    tcase_add_test(tests, freeing_closes_the_descriptors_while_an_event_is_held);
    tcase_add_test(tests, options_name_their_remedy);
    return unit_run(suite);
}
