/* it_trust.c - what stands in a message is its publisher's word: a place in the history that is not
 * there yet, the number of another bus. It costs nobody an event, now or after a restart. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/stream.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus_test.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SOON = 15000, HOUR_MS = 3600000 };

static struct server *server;
static evbus *from, *to;
static struct recorder seen;
static int sent;

static void open_reader(void)
{
    to = server_bus(server, "bus.name", "to", "redis.ping.interval", "300ms", "reconnect.backoff",
                    "1ms", "reconnect.backoff.max", "10ms", "lease.ttl", "60s", NULL);
    expect_connected(to, SOON);
}

static void begin(void)
{
    sent = 0;
    server = server_start(NULL);
    from = server_bus(server, "bus.name", "from", NULL);
    expect_connected(from, SOON);
    recorder_init(&seen);
    open_reader();
}

static void end(void)
{
    bus_end(to);
    bus_end(from);
    server_free(server);
    recorder_fini(&seen);
}

static void listen(const char *options)
{
    must_subscribe(to, "t.*", options, recorder_handle, &seen);
}

static void publish(int count, int flags)
{
    for (int i = 0; i < count; i++) {
        evbus_event *event = event_numbered("t.good", 0, ++sent, 0);
        ck_assert_int_gt(evbus_publish_event(from, event, flags), 0);
        evbus_event_unref(event);
    }
    ck_assert_int_eq(evbus_flush(from, suite_patience(SOON)), 0);
}

static void expect_all(void)
{
    struct wait wait = wait_for(SOON);
    while (recorder_lost(&seen, 0, sent) > 0 && wait_more(&wait))
        ;
    ck_assert_msg(recorder_lost(&seen, 0, sent) == 0, "%ld of %d are lost",
                  recorder_lost(&seen, 0, sent), sent);
}

/* Who may publish t.evil, and nothing else, writes what he likes. */
static void forge(const char *node, long long seq, long long ms, long long n)
{
    char text[400], position[80] = "";
    if (n)
        snprintf(position, sizeof position, ",\"position\":\"%lld-%lld\"", ms, n);
    int length =
        snprintf(text, sizeof text,
                 "{\"node\":\"%s\",\"local\":true,\"seq\":%16lld,\"eventId\":\"forged-%lld\","
                 "\"type\":\"t.evil\",\"version\":\"1.0\","
                 "\"timestamp\":\"2026-01-02T03:04:05.678Z\",\"data\":\"forged\"%s}",
                 node, seq, seq, position);
    ck_assert_int_ge(server_publish(server, "evbus:events:t.evil", text, (size_t)length), 1);
}

static long long wall_ms(void)
{
    return now_wall_us() / 1000;
}

static const char *const ways[] = {"from=all", "durable=d", "leader=l", NULL, "size=5"};

/* Of an hour to come, of the next moment, of year 2286: copied from another Redis, or made up. */
START_TEST(places_to_come)
{
    static const long long ahead_ms[] = {HOUR_MS, 300, 8200000000000};
    begin();
    listen(ways[_i % 5]);
    publish(5, 0);
    expect_all();
    for (int i = 0; i < 3; i++) {
        forge("00000000000000ff", i + 1, wall_ms() + ahead_ms[_i / 5], 1000000);
        publish(5, 0);
        expect_all();
    }
    forge("00000000000000ff", 9, wall_ms() + ahead_ms[_i / 5], 1000000);
    server_command(server, "CLIENT KILL TYPE pubsub"); /* it was the last that was heard */
    publish(20, 0);
    expect_all();
    end();
}
END_TEST

/* The place that is kept for those who come back is one that is there. */
START_TEST(places_that_are_kept)
{
    begin();
    for (int round = 0; round < 3; round++) {
        listen(_i ? "leader=l" : "durable=d");
        publish(5, 0);
        forge("00000000000000ff", round + 1, wall_ms() + HOUR_MS, 1000000);
        publish(5, 0);
        expect_all();
        ck_assert_int_eq(evbus_close(to, suite_patience(SOON)), 0);
        bus_end(to);
        publish(10, 0); /* nobody listens */
        open_reader();
    }
    listen(_i ? "leader=l" : "durable=d");
    expect_all();
    ck_assert_int_eq(seen.doubled, 0);
    end();
}
END_TEST

/* An earlier version kept such a place. */
START_TEST(a_place_beyond_the_end)
{
    begin();
    listen(_i ? "leader=l" : "durable=d");
    publish(5, 0);
    expect_all();
    ck_assert_int_eq(evbus_close(to, suite_patience(SOON)), 0);
    bus_end(to);
    char *epoch = server_text(server, "HGET " STREAM_STATE " epoch");
    epoch[strcspn(epoch, "\n")] = '\0';
    if (_i)
        server_command(server, "HSET evbus:leader:{0}:l place:t.* %s",
                       "4102444800000-77 no-such-epoch");
    else
        server_command(server, "HSET evbus:durable:{0}:d place %lld-77 epoch %s",
                       wall_ms() + HOUR_MS, epoch);
    free(epoch);
    publish(10, 0);
    open_reader();
    listen(_i ? "leader=l" : "durable=d");
    publish(10, 0);
    expect_all();
    end();
}
END_TEST

/* The highest number there is, and the very next ones, under the publisher's name. */
START_TEST(numbers_of_others)
{
    int flags = _i % 2 ? EVBUS_NO_HISTORY : 0;
    begin();
    listen(ways[_i / 2]);
    publish(5, flags);
    expect_all();
    forge(evbus_node(from), 999999999999, 0, 0);
    forge(evbus_node(from), 999999999999, wall_ms(), 1000);
    for (int i = 1; i <= 30; i++) {
        forge(evbus_node(from), sent + i, 0, 0);
        forge(evbus_node(from), sent + i, wall_ms(), sent + i);
    }
    publish(50, flags);
    expect_all();
    server_command(server, "CLIENT KILL TYPE pubsub");
    expect_stat(to, "disconnects", 1, SOON);
    expect_connected(to, SOON);
    publish(20, flags);
    expect_all();
    ck_assert_int_eq(seen.doubled, 0);
    end();
}
END_TEST

/* Redis's clock was an hour ahead when the last event came. Positions go on from there; after a
 * flush they begin anew, an hour earlier. */
START_TEST(the_servers_clock_was_set_back)
{
    begin();
    publish(5, 0);
    server_command(server, "HSET " STREAM_STATE " last %lld-5", wall_ms() + HOUR_MS);
    listen(ways[_i]);
    publish(10, 0);
    struct wait wait = wait_for(SOON);
    while (recorder_lost(&seen, 0, sent) > 5 && wait_more(&wait)) /* some begin with these */
        ;
    ck_assert_int_le(recorder_lost(&seen, 0, sent), 5);
    long lost = recorder_lost(&seen, 0, sent); /* or on their way still */
    server_command(server, "CLIENT KILL TYPE pubsub");
    publish(10, 0);
    wait = wait_for(SOON);
    while (recorder_lost(&seen, 0, sent) > lost && wait_more(&wait))
        ;
    ck_assert_int_le(recorder_lost(&seen, 0, sent), lost);
    ck_assert_int_ge(server_command(server, "FLUSHALL"), 0);
    publish(10, 0);
    wait = wait_for(SOON);
    while (recorder_lost(&seen, 0, sent) > lost && wait_more(&wait))
        ;
    ck_assert_int_le(recorder_lost(&seen, 0, sent), lost);
    end();
}
END_TEST

/* Until two heartbeats after it has read the history, a subscription ignores live events up to the
 * position that it has read. Those of a new history can have such positions. */
START_TEST(flush_soon_after_reading_future_positions)
{
    enum { BEAT_MS = 60000 };
    static const char *const readers[] = {"from=all", "durable=d from=all", "leader=l from=all"};
    bool beats_after_flush = _i / 3;
    begin();
    bus_end(to);
    to = server_bus(server, "redis.ping.interval", "60s", "lease.ttl", "1h", NULL);
    expect_connected(to, SOON);
    publish(5, 0);
    server_command(server, "HSET " STREAM_STATE " last %lld-5", wall_ms() + HOUR_MS);
    publish(5, 0);
    listen(readers[_i % 3]);
    expect_all();
    ck_assert_int_ge(server_command(server, "FLUSHALL"), 0);
    if (beats_after_flush) {
        ck_assert_int_ge(evbus_clock_advance(BEAT_MS, NULL, NULL), 0);
        EXPECT_SOON(server_command(server, "EXISTS " STREAM_STATE) == 1);
    }
    publish(10, 0);
    ck_assert_int_ge(evbus_clock_advance(BEAT_MS, NULL, NULL), 0);
    expect_all();
    ck_assert_int_eq(seen.doubled, 0);
    end();
}
END_TEST

static atomic_int blocked, released;

static int block_loop(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    atomic_store(&blocked, 1);
    expect_count(&released, 1, SOON);
    return 0;
}

/* It began at a time that the new history has yet to reach. */
START_TEST(flush_after_starting_at_a_future_time)
{
    begin();
    bus_end(to);
    publish(5, 0);
    server_command(server, "HSET " STREAM_STATE " last %lld-5", wall_ms() + HOUR_MS);
    to = server_bus(server, "redis.ping.interval", "60s", "lease.ttl", "1h", NULL);
    expect_connected(to, SOON);
    ck_assert_int_ge(evbus_clock_advance(10, NULL, NULL), 0); /* beyond the last position */
    listen("durable=d");
    bus_subscribe(to, "block", "scope=local deliver=loop", block_loop, NULL);
    evbus_event *block = evbus_event_new("block");
    ck_assert_int_gt(evbus_publish_event(to, block, EVBUS_LOCAL_ONLY), 0);
    evbus_event_unref(block);
    expect_count(&blocked, 1, SOON);
    server_command(server, "CLIENT KILL TYPE pubsub"); /* it has to read the next events */
    ck_assert_int_ge(server_command(server, "FLUSHALL"), 0);
    sent = 0;
    publish(10, 0);
    atomic_store(&released, 1);
    expect_all();
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("trust");
    suite_add_loop(suite, NULL, places_to_come, 60, 15);
    suite_add_loop(suite, NULL, places_that_are_kept, 60, 2);
    suite_add_loop(suite, NULL, a_place_beyond_the_end, 60, 2);
    /* The tenth would be unstored events with size=5, which a full backlog may drop. */
    suite_add_loop(suite, NULL, numbers_of_others, 60, 9);
    suite_add_loop(suite, NULL, the_servers_clock_was_set_back, 60, 5);
    suite_add_loop(suite, "flush_soon_after_reading", flush_soon_after_reading_future_positions, 60,
                   6);
    suite_add(suite, "flush_after_starting", flush_after_starting_at_a_future_time, 60);
    return suite_run(suite, argc, argv);
}
