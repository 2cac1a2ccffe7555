/* it_clock_step.c - the server's clock steps while buses are connected. */
#include "harness/bus.h"
#include "harness/clock.h"
#include "harness/listener.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/stream.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SOON = 15000, STEP_S = 600 };

static struct server *server;
static evbus *from, *to;
static struct recorder seen;
static atomic_int is_released, gaps;
static int sent;

/* No regular heartbeat tells it the server's time. */
static void open_reader(void)
{
    to = server_bus(server, "redis.ping.interval", "1h", "lease.ttl", "1h", "history.ttl", "1d",
                    "redis.ping.timeout", "1h", NULL);
    expect_connected(to, SOON);
    bus_subscribe(to, "evbus.gap", NULL, handle_count, &gaps);
}

static void begin(void)
{
    sent = 0;
    atomic_store(&is_released, 0);
    atomic_store(&gaps, 0);
    server = clock_server_start(0);
    from = server_bus(server, "history.ttl", "1d", "redis.ping.timeout", "1h", NULL);
    expect_connected(from, SOON);
    recorder_init(&seen);
    open_reader();
}

static void end(void)
{
    atomic_store(&is_released, 1);
    bus_end(to);
    bus_end(from);
    server_free(server);
    recorder_fini(&seen);
}

static int record_when_released(evbus_sub *sub, evbus_event *event, void *user)
{
    while (!atomic_load(&is_released))
        nap_us(1000);
    return recorder_handle(sub, event, user);
}

static evbus_sub *subscribe(const char *options)
{
    return must_subscribe(to, "t.n", options, record_when_released, &seen);
}

static void publish(int count)
{
    for (int i = 0; i < count; i++)
        ck_assert_int_gt(publish_numbered(from, "t.n", 0, ++sent), 0);
    ck_assert_int_eq(evbus_flush(from, suite_patience(SOON)), 0);
}

static void expect_all(void)
{
    struct wait wait = wait_for(SOON);
    while (recorder_lost(&seen, 0, sent) > 0 && wait_more(&wait))
        ;
    ck_assert_int_eq(recorder_lost(&seen, 0, sent), 0);
    ck_assert_int_eq(recorder_received(&seen), sent);
    ck_assert_int_eq(atomic_load(&gaps), 0);
}

/* The second event is published after the subscription has read the history to its end. */
static void wait_until_live(void)
{
    atomic_store(&is_released, 1);
    for (int i = 0; i < 2; i++) {
        publish(1);
        expect_all();
    }
    atomic_store(&is_released, 0);
}

/* ---- positions ---- */

static const char *const small_backlogs[] = {
    "deliver=workers size=10 full=lag", "deliver=workers size=10 from=all",
    "deliver=workers size=10 durable=d", "deliver=workers size=10 leader=l"};

START_TEST(a_burst_after_a_step_is_delivered)
{
    begin();
    subscribe(small_backlogs[_i % 4]);
    wait_until_live();
    int64_t received = evbus_stat(to, "received");
    clock_server_set(server, _i / 4 ? -STEP_S : STEP_S);
    publish(100);
    expect_stat(to, "received", received + 100, SOON);
    atomic_store(&is_released, 1);
    expect_all();
    end();
}
END_TEST

START_TEST(the_checkpoint_passes_a_step)
{
    begin();
    subscribe("durable=d");
    wait_until_live();
    atomic_store(&is_released, 1);
    clock_server_set(server, STEP_S);
    publish(5);
    expect_all();
    EXPECT_SOON(server_command(server, "EVAL %s 0",
                               "return redis.call('HGET', 'evbus:durable:{0}:d', 'place') == "
                               "redis.call('XREVRANGE', '" STREAM_KEY "', '+', '-', "
                               "'COUNT', 1)[1][1] and 1 or 0") == 1);
    end();
}
END_TEST

static void reconnect(void)
{
    int64_t connects = evbus_stat(to, "connects");
    server_command(server, "CLIENT KILL TYPE pubsub");
    expect_stat(to, "connects", connects + 1, SOON);
    expect_connected(to, SOON);
    expect_connected(from, SOON);
}

/* The second event is stored before the subscription first reads the history. After the step, an
 * age counts back from the last position, so it also covers the first event. */
START_TEST(a_start_after_a_step_back_misses_nothing)
{
    static const char *const options[] = {"durable=d", "leader=l", "from=10ms"};
    begin();
    publish(1);
    if (_i / 2 < 2)
        recorder_note(&seen, "{\"p\":0,\"n\":1}");
    reconnect();
    clock_server_set(server, -STEP_S);
    if (_i % 2) /* else the bus has not seen the step */
        reconnect();
    for (int64_t until_us = now_us() + 50000; now_us() < until_us;) /* the start lies further on */
        nap_us(1000);
    atomic_store(&is_released, 1);
    server_stop(server);
    bus_subscribe(to, "t.n", options[_i / 2], recorder_handle, &seen);
    ck_assert_int_gt(publish_numbered(from, "t.n", 0, ++sent), 0);
    server_continue(server);
    expect_all();
    end();
}
END_TEST

START_TEST(a_start_after_a_step_forward_omits_earlier_events)
{
    atomic_int count = 0;
    begin();
    reconnect();
    subscribe("durable=d");
    wait_until_live();
    atomic_store(&is_released, 1);
    clock_server_set(server, STEP_S);
    publish(1);
    EXPECT_SOON(server_command(server, "EVAL %s 0",
                               "return redis.call('HGET', 'evbus:durable:{0}:d', 'place') == "
                               "redis.call('XREVRANGE', '" STREAM_KEY "', '+', '-', "
                               "'COUNT', 1)[1][1] and 1 or 0") == 1);
    publish(1); /* after the last barrier, so only its time excludes it */
    expect_all();
    /* A start may be early by a barrier's round trip, so a minute passes on both sides. */
    clock_server_set(server, STEP_S + 60);
    ck_assert(clock_advance(60000, NULL));
    must_subscribe(to, "t.n", "durable=e", handle_count, &count);
    publish(1);
    expect_count(&count, 1, SOON);
    expect_all();
    ck_assert_int_eq(evbus_close(to, suite_patience(SOON)), 0);
    ck_assert_int_eq(atomic_load(&count), 1);
    end();
}
END_TEST

/* ---- gaps ---- */

static const struct {
    const char *command, *cause;
} losses[] = {{"DEBUG RELOAD NOSAVE", "rolled-back"}, {"FLUSHALL", "flushed"}};

START_TEST(a_gap_covers_the_events_before_a_step_back)
{
    struct listener listener;
    begin();
    listener_open(&listener, server, "t.n", "redis.ping.interval", "1h", NULL);
    publish(10);
    ck_assert_int_eq(server_command(server, "SAVE"), 0);
    publish(1);
    listener_expect(&listener, 0, sent);
    listener_cut(&listener);
    nap_us(20000); /* the next events have a later time than any that it has received */
    int64_t lost_ms = clock_server_ms(server);
    publish(10);
    ck_assert_msg(server_command(server, losses[_i].command) == 0, "%s", server_error());
    clock_server_set(server, -STEP_S);
    listener_back(&listener);
    listener_expect_gap(&listener, losses[_i].cause, lost_ms * 1000, lost_ms * 1000);
    listener_close(&listener);
    end();
}
END_TEST

static int note_gap_end(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    json_t *json = json_loads(evbus_event_data(event, NULL), 0, NULL);
    if (strstr(json_string_value(json_object_get(json, "reason")), "of a group"))
        atomic_store((_Atomic int64_t *)user, gap_read(json).to_us);
    json_decref(json);
    return 0;
}

static int count_and_hold(evbus_sub *sub, evbus_event *event, void *user)
{
    handle_count(sub, event, user);
    return record_when_released(sub, event, &seen);
}

/* The rollback removes jobs that wait for the key of the first one. */
START_TEST(the_gap_of_an_ordered_group_ends_by_the_clock_of_the_server)
{
    static _Atomic int64_t end_us;
    static atomic_int started;
    begin();
    clock_server_set(server, STEP_S);
    reconnect();
    bus_subscribe(to, "evbus.gap", NULL, note_gap_end, (void *)&end_us);
    must_subscribe(to, "t.*", "group=g key=type deliver=workers", count_and_hold, &started);
    publish(1);
    expect_count(&started, 1, SOON);
    ck_assert_int_eq(server_command(server, "SAVE"), 0);
    nap_us(20000); /* the next events have a later time */
    int64_t lost_ms = clock_server_ms(server);
    publish(3);
    EXPECT_SOON(server_command(server, "ZCARD evbus:line:{0}:g:evbus:events:t.*") == 4);
    server_command(server, "HDEL evbus:feed:{0}:g:evbus:events:t.* till");
    reconnect(); /* instead of a heartbeat: the member renews its lease, and sees the jobs */
    EXPECT_SOON(server_command(server, "HEXISTS evbus:feed:{0}:g:evbus:events:t.* till") == 1);
    ck_assert_int_eq(evbus_close(from, suite_patience(SOON)), 0);
    server_kill(server);
    server_run(server);
    EXPECT_SOON(atomic_load(&end_us));
    ck_assert_int_ge(atomic_load(&end_us), lost_ms * 1000);
    end();
}
END_TEST

/* ---- lag figures ---- */

/* The new connection reads the server's time. */
START_TEST(lag_ignores_a_step)
{
    int64_t began_us = now_us(); /* the first barrier's round trip counts too */
    begin();
    publish(30);
    evbus_sub *sub = subscribe("deliver=workers size=10 durable=d from=all");
    EXPECT_SOON(evbus_sub_stat(sub, "lag_ms") >= 50 && evbus_stat(to, "history_lag_ms") >= 50);
    clock_server_set(server, _i ? -STEP_S : STEP_S);
    reconnect();
    EXPECT_SOON(evbus_sub_stat(sub, "lag_ms") >= 50 && evbus_stat(to, "history_lag_ms") >= 50);
    int64_t lag_ms = evbus_sub_stat(sub, "lag_ms"), all_ms = evbus_stat(to, "history_lag_ms");
    int64_t most_ms = (now_us() - began_us) / 1000 + 1000;
    ck_assert_int_le(lag_ms, most_ms);
    ck_assert_int_le(all_ms, most_ms);
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("clock_step");
    suite_add_loop(suite, "burst", a_burst_after_a_step_is_delivered, 60, 8);
    suite_add(suite, "checkpoint", the_checkpoint_passes_a_step, 60);
    suite_add_loop(suite, "start_back", a_start_after_a_step_back_misses_nothing, 60, 6);
    suite_add(suite, "start_forward", a_start_after_a_step_forward_omits_earlier_events, 60);
    suite_add_loop(suite, "gap", a_gap_covers_the_events_before_a_step_back, 60, 2);
    suite_add(suite, "group_gap", the_gap_of_an_ordered_group_ends_by_the_clock_of_the_server, 60);
    suite_add_loop(suite, "lag", lag_ignores_a_step, 60, 2);
    return suite_run(suite, argc, argv);
}
