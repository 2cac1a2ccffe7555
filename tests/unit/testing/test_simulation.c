/* test_simulation.c - a bus on memory:// that outlives tests, long times and blocked handlers. */
#include "harness/log.h"
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus_test.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define URL     "memory://simulation"
#define HOUR_MS INT64_C(3600000)
#define DAY_MS  (24 * HOUR_MS)

static evbus *bus;
static atomic_int handled, gaps, warnings;
static atomic_bool released;

static void advance(int64_t ms)
{
    must(evbus_memory_advance(ms) == 0);
}

static void clear(void)
{
    must(evbus_memory_clear(URL) == 0);
}

static void count_warning(int level, const char *line, void *user)
{
    (void)level, (void)user;
    bool is_pause = strstr(line, "held the loop"); /* of the whole process, on a busy machine */
    if (!is_pause && !strstr(line, "nothing persists") && warnings++ == 0)
        fprintf(stderr, "# %s\n", line);
}

static evbus *open_bus(void)
{
    evbus *opened = bus_with("redis.url", URL, "lease.ttl", "30s", NULL);
    bus_subscribe(opened, "evbus.gap", NULL, handle_count, &gaps);
    return opened;
}

static void setup(void)
{
    handled = gaps = warnings = 0;
    released = false;
    bus = open_bus();
    advance(0);
}

static void teardown(void)
{
    released = true;
    bus_end(bus);
    ck_assert_int_eq(evbus_memory_reset(URL), 0);
}

static const struct {
    const char *pattern, *options;
} kinds[] = {{"order.paid", ""},         {"order.paid", "group=g"},   {"order.*", "group=g"},
             {"order.paid", "leader=l"}, {"order.paid", "durable=d"}, {"order.paid", "claim=c"},
             {"order.paid", "from=all"}};

enum { KINDS = sizeof kinds / sizeof kinds[0] };

static void subscribe_kind(evbus *to, int kind)
{
    bus_subscribe(to, kinds[kind].pattern, kinds[kind].options, handle_count, &handled);
    advance(0);
}

static void publish(int64_t delay_ms)
{
    evbus_event *event = evbus_event_new("order.paid");
    if (delay_ms)
        ck_assert_int_eq(evbus_event_set_delay(event, delay_ms), 0);
    ck_assert_int_ge(evbus_publish_event(bus, event, 0), 0);
    evbus_event_unref(event);
}

/* The outbox pauses if it learns of new groups twice in a row. */
START_TEST(idle_waits_out_the_pause_of_the_outbox)
{
    for (int round = 1; round <= 10; round++) {
        bus_end(bus);
        ck_assert_int_eq(evbus_memory_reset(URL), 0);
        bus = open_bus();
        if (round % 2)
            advance(0);
        bus_subscribe(bus, "order.paid", "group=a", handle_count, &handled);
        bus_subscribe(bus, "order.*", "group=b", handle_count, &handled);
        publish(0);
        advance(0);
        ck_assert_int_eq(handled, 2 * round);
    }
}
END_TEST

START_TEST(cleared_bus_is_connected_with_its_subscriptions)
{
    subscribe_kind(bus, _i);
    evbus_set_log(bus, EVBUS_LOG_WARNING, count_warning, NULL);
    for (int test = 1; test <= 3; test++) {
        publish(0);
        publish(60000);
        advance(0);
        ck_assert_int_eq(handled, test);
        advance(test == 2 ? 10000 : 0);
        clear();
        ck_assert_int_eq(evbus_mode(bus), EVBUS_MODE_HYBRID);
    }
    advance(120000);
    ck_assert_int_eq(handled, 3);
    ck_assert_int_eq(gaps, 0);
    ck_assert_int_eq(warnings, 0);
}
END_TEST

START_TEST(clear_discards_what_an_outage_has_held)
{
    subscribe_kind(bus, _i);
    ck_assert_int_eq(evbus_memory_set(URL, EVBUS_TEST_AWAY), 0);
    advance(0);
    publish(0);
    advance(0);
    clear();
    handled = 0;
    advance(120000);
    ck_assert_int_eq(handled, 0);
    publish(0);
    advance(0);
    ck_assert_int_eq(handled, 1);
    ck_assert_int_eq(gaps, 0);
}
END_TEST

static int publish_into_outage(evbus_sub *sub, evbus_event *event, void *fails)
{
    handle_count(sub, event, &handled);
    if (released)
        return 0;
    evbus_memory_set(URL, EVBUS_TEST_AWAY);
    evbus_publish(bus, "invoice.due", "{}");
    return *(bool *)fails ? -1 : 0;
}

START_TEST(clear_discards_follow_ups_and_dead_letters)
{
    static bool fails;
    static atomic_int leaked;
    fails = _i == KINDS;
    bus_subscribe(bus, "order.paid", fails ? "group=g retries=0" : kinds[_i].options,
                  publish_into_outage, &fails);
    bus_subscribe(bus, "invoice.due", "group=g", handle_count, &leaked);
    bus_subscribe(bus, "order.paid.dead", "group=g", handle_count, &leaked);
    advance(0);
    publish(0);
    advance(0);
    ck_assert_int_eq(handled, 1);
    clear();
    released = true;
    publish(0);
    advance(0);
    ck_assert_int_eq(handled, 2);
    advance(120000);
    ck_assert_int_eq(handled, 2);
    ck_assert_int_eq(leaked + gaps, 0);
}
END_TEST

START_TEST(clear_discards_backlogs_and_batches)
{
    static const char *const options[] = {"", "group=g", "durable=d", "from=all"};
    evbus_event *event = evbus_event_new("order.paid");
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    evbus_sub *sub = evbus_queue_subscribe(queue, "order.>", options[_i], 0);
    must(sub);
    advance(0);
    publish(0);
    ck_assert_int_ge(evbus_publish_event(bus, event, EVBUS_BATCH), 0);
    evbus_event_unref(event);
    advance(0);
    clear();
    advance(120000);
    ck_assert_int_eq(evbus_queue_next(queue, 0, &event, NULL), 0);
    must(evbus_flush(bus, -1) == 0);
    publish(0);
    advance(0);
    ck_assert_int_eq(evbus_queue_next(queue, 0, &event, NULL), 1);
    evbus_event_unref(event);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
}
END_TEST

static const char *const retrying[] = {"group=g retries=20",
                                       "group=g retries=20 from=all key=none deliver=workers",
                                       "durable=d retries=forever",
                                       "durable=d retries=forever deliver=workers",
                                       "leader=l retries=forever",
                                       "leader=l retries=forever deliver=workers",
                                       "claim=c"};

enum { RETRYING = sizeof retrying / sizeof retrying[0] };

static int fail_until_released(evbus_sub *sub, evbus_event *event, void *user)
{
    handle_count(sub, event, user);
    return released ? 0 : -1;
}

static void subscribe_retrying(int kind)
{
    bus_subscribe(bus, kind == 1 ? "order.*" : "order.paid", retrying[kind], fail_until_released,
                  &handled);
    advance(0);
}

static bool health_has(const char *text)
{
    char *health = evbus_health_json(bus);
    bool has = strstr(health, text);
    evbus_string_free(health);
    return has;
}

START_TEST(advance_passes_distant_retries)
{
    subscribe_retrying(_i);
    publish(0);
    advance(600000);
    ck_assert_int_ge(handled, 5);
    released = true;
    handled = 0;
    advance(HOUR_MS);
    ck_assert_int_eq(handled, 1);
}
END_TEST

static int postpone_the_first(evbus_sub *sub, evbus_event *event, void *user)
{
    handle_count(sub, event, user);
    return handled == 1 ? evbus_event_nack(event, DAY_MS) : 0;
}

/* Without skipping, the days would take far longer than the test may. */
START_TEST(advance_skips_time_while_a_retry_blocks_its_key)
{
    bus_subscribe(bus, "order.*", "group=g key=all", postpone_the_first, &handled);
    for (int round = 0; round < 10; round++) {
        handled = 0;
        publish(0);
        publish(0);
        advance(DAY_MS - HOUR_MS);
        ck_assert_int_eq(handled, 1);
        advance(2 * HOUR_MS);
        ck_assert_int_eq(handled, 3);
    }
}
END_TEST

static int fail_once(evbus_sub *sub, evbus_event *event, void *delay_ms)
{
    return evbus_event_attempt(event) == 1 ? evbus_event_nack(event, *(const int *)delay_ms)
                                           : handle_count(sub, event, &handled);
}

static struct {
    const char *jitter, *options;
    int delay_ms;
    bool spreads;
} jitters[] = {{"yes", "group=g", -1, true},
               {"yes", "group=g", 600000, false},
               {"yes", "durable=d retries=1 deliver=workers key=none", -1, true},
               {"no", "group=g", -1, false}};

START_TEST(jitter_lengthens_computed_delays_by_up_to_a_half)
{
    enum { JOBS = 40 };
    bus_end(bus);
    bus = bus_with("redis.url", URL, "lease.ttl", "30s", "group.retry.delay", "10m",
                   "group.retry.jitter", jitters[_i].jitter, NULL);
    bus_subscribe(bus, "order.paid", jitters[_i].options, fail_once, &jitters[_i].delay_ms);
    advance(0);
    for (int i = 0; i < JOBS; i++)
        publish(0);
    advance(570000);
    ck_assert_int_eq(handled, 0);
    advance(180000);
    ck_assert_int_gt(handled, 0);
    ck_assert_int_eq(handled < JOBS, jitters[_i].spreads);
    advance(151000);
    ck_assert_int_eq(handled, JOBS);
}
END_TEST

START_TEST(clear_discards_retries_and_states)
{
    subscribe_retrying(_i);
    for (int i = 0; i < 6; i++)
        publish(0);
    advance(60000);
    ck_assert(health_has("\"failing\""));
    clear();
    ck_assert(health_has("\"states\":[]") && health_has("\"status\":\"healthy\""));
    released = true;
    handled = 0;
    publish(0);
    advance(0);
    ck_assert_int_eq(handled, 1);
    advance(120000);
    ck_assert_int_eq(handled, 1);
    ck_assert_int_eq(gaps, 0);
}
END_TEST

START_TEST(held_event_is_failing_throughout_a_long_backoff)
{
    subscribe_retrying(2);
    publish(0);
    for (int minute = 0; minute < 40; minute++) {
        advance(60000);
        ck_assert_msg(health_has("\"failing\""), "minute %d", minute);
    }
}
END_TEST

static void count_drop(int level, const char *line, void *user)
{
    if (strstr(line, "dropped"))
        count_warning(level, line, user);
}

START_TEST(clear_discards_silently_and_forgets_losses_and_gaps)
{
    subscribe_kind(bus, 4);
    publish(0);
    advance(0);
    ck_assert_int_eq(evbus_memory_reset(URL), 0);
    advance(60000);
    ck_assert(health_has("\"gap\""));
    ck_assert_int_eq(evbus_memory_set(URL, EVBUS_TEST_AWAY), 0);
    advance(0);
    publish(0);
    advance(0);
    evbus_set_log(bus, EVBUS_LOG_WARNING, count_drop, NULL);
    clear();
    advance(2000);
    ck_assert_int_eq(warnings, 0);
    ck_assert(health_has("\"states\":[]"));
    must(evbus_flush(bus, -1) == 0);
}
END_TEST

START_TEST(clear_discards_scheduled_events_without_a_gap)
{
    publish(DAY_MS);
    advance(60000);
    clear();
    advance(60000);
    ck_assert_int_eq(gaps, 0);
}
END_TEST

START_TEST(expired_history_is_no_loss_of_scheduled_events)
{
    bus_end(bus);
    bus = bus_with("redis.url", URL, "reconnect.backoff", "1h", "reconnect.backoff.max", "1h",
                   "redis.ping.interval", "1h", NULL);
    log_watch(bus);
    publish(30 * DAY_MS);
    advance(60000);

    must(evbus_memory_set(URL, EVBUS_TEST_AWAY) == 0);
    advance(3 * DAY_MS);
    must(evbus_memory_set(URL, EVBUS_TEST_SERVES) == 0);
    must(evbus_reconnect(bus) == 0);
    advance(60000);
    ck_assert_int_eq(evbus_stat(bus, "connects"), 2);
    ck_assert_int_eq(log_count("scheduled events were waiting"), 0);
}
END_TEST

static int forward(evbus_sub *sub, evbus_event *event, void *user)
{
    handle_count(sub, event, user);
    return released || evbus_publish(bus, "invoice.due", "{}") >= 0 ? 0 : -1;
}

START_TEST(clear_ends_a_pause_for_lack_of_room)
{
    bus_end(bus);
    bus = bus_with("redis.url", URL, "publish.wait", "10ms", NULL);
    evbus_queue *queue = evbus_queue_open(bus, "size=1");
    evbus_sub *sub = evbus_queue_subscribe(queue, "invoice.due", "scope=local", 0);
    must(sub);
    bus_subscribe(bus, "order.paid", retrying[2 * _i], forward, &handled);
    advance(0);
    for (int i = 0; i < 3; i++)
        publish(0);
    advance(60000);
    ck_assert_int_gt(handled, 3);
    clear();
    released = true;
    handled = 0;
    publish(0);
    advance(0);
    ck_assert_int_eq(handled, 1);
    advance(120000);
    ck_assert_int_eq(handled, 1);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
}
END_TEST

static const char *const redelivering[] = {"group=g",
                                           "durable=d",
                                           "durable=d retries=3",
                                           "leader=l",
                                           "leader=l retries=3",
                                           "claim=c",
                                           "claim=c durable=d",
                                           "durable=d retries=3 deliver=workers key=none",
                                           "claim=c deliver=workers key=none"};

enum { REDELIVERING = sizeof redelivering / sizeof *redelivering, INPUTS = 10, PARTS = 20 };

static atomic_uint parts_of[INPUTS];

/* The first inputs have little output, so the others start before there is room for theirs. */
static int count_parts(int input)
{
    return input < 2 ? PARTS / 4 : PARTS;
}

static int publish_parts(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    int input = (int)strtol(evbus_event_data(event, NULL), NULL, 10);
    for (int part = 0; part < count_parts(input); part++) {
        char data[16];
        snprintf(data, sizeof data, "%d", input * PARTS + part);
        if (evbus_publish(bus, "invoice.due", data) < 0)
            return -1;
    }
    return 0;
}

static int note_part(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    long number = strtol(evbus_event_data(event, NULL), NULL, 10);
    parts_of[number / PARTS] |= 1U << number % PARTS;
    return 0;
}

START_TEST(idle_waits_for_inputs_that_found_no_room)
{
    evbus *peer = bus;
    bus = bus_with("redis.url", URL, "lease.ttl", "30s", "outbox.events", "24", "outbox.full",
                   _i % 2 ? "drop-oldest" : "reject", NULL);
    bus_subscribe(peer, "invoice.due", NULL, note_part, NULL);
    bus_subscribe(bus, "order.paid", redelivering[_i / 2], publish_parts, NULL);
    advance(0);
    for (int input = 0; input < INPUTS; input++) {
        parts_of[input] = 0;
        ck_assert_int_ge(evbus_publish(peer, "order.paid", (char[]){(char)('0' + input), 0}), 0);
    }
    advance(0);
    for (int input = 0; input < INPUTS; input++)
        ck_assert_uint_eq(parts_of[input], (1U << count_parts(input)) - 1);
    bus_end(peer);
}
END_TEST

START_TEST(idle_waits_for_the_reconnect_but_not_for_an_outage)
{
    subscribe_kind(bus, 1);
    ck_assert_int_eq(evbus_memory_set(URL, EVBUS_TEST_AWAY), 0);
    advance(20000);
    publish(0);
    advance(0);
    ck_assert_int_eq(handled, 0);
    ck_assert_int_eq(evbus_memory_set(URL, EVBUS_TEST_SERVES), 0);
    ck_assert_int_eq(evbus_memory_lose_answers(URL, _i), 0);
    advance(0);
    ck_assert_int_eq(evbus_mode(bus), EVBUS_MODE_HYBRID);
    ck_assert_int_eq(handled, 1);
}
END_TEST

/* Without skipping, the month would take far longer than the test may. */
START_TEST(month_keeps_leases_and_groups_alive)
{
    evbus *standby = open_bus();
    subscribe_kind(bus, _i);
    if (_i >= 1 && _i <= 5)
        subscribe_kind(standby, _i);
    evbus_set_log(bus, EVBUS_LOG_WARNING, count_warning, NULL);
    int64_t gained = evbus_stat(bus, "leases_gained");
    publish(30 * DAY_MS);
    advance(30 * DAY_MS - HOUR_MS);
    ck_assert_int_eq(handled, 0);
    advance(2 * HOUR_MS);
    ck_assert_int_eq(handled, 1);
    ck_assert_int_eq(evbus_stat(bus, "leases_gained"), gained);
    ck_assert_int_eq(evbus_stat(bus, "leases_lost") + evbus_stat(standby, "leases_gained"), 0);
    ck_assert_int_eq(evbus_stat(bus, "disconnects") + gaps + warnings, 0);
    bus_end(standby);
}
END_TEST

/* Redis keeps a publisher's mark for a day after its last event. */
START_TEST(publishing_after_a_long_silence_is_no_fault)
{
    evbus_set_log(bus, EVBUS_LOG_WARNING, count_warning, NULL);
    publish(0);
    advance(25 * HOUR_MS);
    publish(0);
    ck_assert_int_eq(evbus_flush(bus, -1), 0);
    ck_assert_int_eq(warnings, 0);
}
END_TEST

START_TEST(standby_takes_over_in_time_after_a_skip)
{
    evbus *leader = open_bus();
    subscribe_kind(leader, 3);
    subscribe_kind(bus, 3);
    advance(DAY_MS);
    ck_assert_int_eq(evbus_memory_set(URL, EVBUS_TEST_AWAY), 0);
    advance(0);
    evbus_free(leader);
    ck_assert_int_eq(evbus_memory_set(URL, EVBUS_TEST_SERVES), 0);
    advance(120000);
    ck_assert_int_eq(evbus_stat(bus, "leases_gained"), 1);
}
END_TEST

START_TEST(group_without_members_expires_during_a_skip)
{
    evbus *worker = open_bus();
    subscribe_kind(worker, 1);
    bus_end(worker);
    publish(0);
    advance(6 * DAY_MS + 23 * HOUR_MS);
    ck_assert_int_eq(gaps, 0);
    advance(2 * HOUR_MS);
    ck_assert_int_eq(gaps, 1);
}
END_TEST

static int note_kind(evbus_sub *sub, evbus_event *event, void *text)
{
    (void)sub;
    strcat(text, strcmp(evbus_event_type(event), "order.paid") == 0 ? "e" : "p");
    return 0;
}

START_TEST(polls_and_scheduled_events_keep_their_order)
{
    static char order[40];
    order[0] = '\0';
    bus_subscribe(bus, "order.paid", "poll=2h when=always", note_kind, order);
    publish(7 * HOUR_MS);
    publish(3 * HOUR_MS);
    advance(9 * HOUR_MS);
    ck_assert_str_eq(order, "peppep");
}
END_TEST

static int block_once(evbus_sub *sub, evbus_event *job, void *user)
{
    handle_count(sub, job, user);
    while (evbus_event_attempt(job) == 1 && !released)
        nap_us(10000);
    return 0;
}

START_TEST(blocked_handler_times_out_only_if_the_step_includes_that)
{
    bus_subscribe(bus, "order.paid", "group=g timeout=10m deliver=workers key=none", block_once,
                  &handled);
    advance(0);
    publish(0);
    ck_assert_int_eq(evbus_memory_advance(_i ? HOUR_MS : 1000), _i ? 0 : EVBUS_ETIMEDOUT);
    ck_assert_int_eq(handled, 1 + _i);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("simulation");
    TCase *tests = tcase_create("simulation"), *blocked = tcase_create("blocked");
    TCase *retries = tcase_create("retries"), *leftovers = tcase_create("leftovers");
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_loop_test(tests, cleared_bus_is_connected_with_its_subscriptions, 0, KINDS);
    tcase_add_loop_test(tests, clear_discards_what_an_outage_has_held, 0, KINDS);
    tcase_add_loop_test(tests, clear_discards_follow_ups_and_dead_letters, 0, KINDS + 1);
    tcase_add_loop_test(tests, idle_waits_for_the_reconnect_but_not_for_an_outage, 0, 3);
    tcase_add_loop_test(tests, month_keeps_leases_and_groups_alive, 0, KINDS);
    tcase_add_loop_test(tests, idle_waits_for_inputs_that_found_no_room, 0, 2 * REDELIVERING);
    tcase_add_test(tests, idle_waits_out_the_pause_of_the_outbox);
    tcase_add_test(tests, publishing_after_a_long_silence_is_no_fault);
    tcase_add_test(tests, standby_takes_over_in_time_after_a_skip);
    tcase_add_test(tests, group_without_members_expires_during_a_skip);
    tcase_add_test(tests, polls_and_scheduled_events_keep_their_order);
    suite_add_tcase(suite, tests);
    suite_set_timeout(retries, 60);
    tcase_add_checked_fixture(retries, setup, teardown);
    tcase_add_loop_test(retries, advance_passes_distant_retries, 0, RETRYING - 1);
    tcase_add_test(retries, advance_skips_time_while_a_retry_blocks_its_key);
    tcase_add_loop_test(retries, jitter_lengthens_computed_delays_by_up_to_a_half, 0,
                        sizeof jitters / sizeof *jitters);
    suite_add_tcase(suite, retries);
    suite_set_timeout(leftovers, 60);
    tcase_add_checked_fixture(leftovers, setup, teardown);
    tcase_add_loop_test(leftovers, clear_discards_backlogs_and_batches, 0, 4);
    tcase_add_loop_test(leftovers, clear_discards_retries_and_states, 0, RETRYING);
    tcase_add_loop_test(leftovers, clear_ends_a_pause_for_lack_of_room, 0, 3);
    tcase_add_test(leftovers, clear_discards_silently_and_forgets_losses_and_gaps);
    tcase_add_test(leftovers, clear_discards_scheduled_events_without_a_gap);
    tcase_add_test(leftovers, expired_history_is_no_loss_of_scheduled_events);
    tcase_add_test(leftovers, held_event_is_failing_throughout_a_long_backoff);
    suite_add_tcase(suite, leftovers);
    suite_set_timeout(blocked, 120);
    tcase_add_checked_fixture(blocked, setup, teardown);
    tcase_add_loop_test(blocked, blocked_handler_times_out_only_if_the_step_includes_that, 0, 2);
    suite_add_tcase(suite, blocked);
    return suite_run(suite, argc, argv);
}
