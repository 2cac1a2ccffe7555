/* it_two_masters.c - after a failover the old master goes on taking events for a while. Who
 * stayed with it and comes to the new one gets what that has, and is told that something may be
 * missing. */
#include "harness/bus.h"
#include "harness/gap.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/stream.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static struct server *old, *new;
static char address[120]; /* of the master, as its clients know it */
static evbus *on_old, *on_new, *to;
static struct recorder seen;
static atomic_int gaps, others;
static struct gap gap;

static void lead_to(const struct server *server)
{
    char next[130];
    snprintf(next, sizeof next, "%s+", address);
    ck_assert_int_eq(symlink(server->socket, next), 0);
    ck_assert_int_eq(rename(next, address), 0);
}

static int on_gap(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)user;
    json_t *json = json_loads(evbus_event_data(event, NULL), 0, NULL);
    struct gap told = gap_read(json);
    json_decref(json);
    if (strcmp(told.cause, "rolled-back") != 0) {
        atomic_fetch_add(&others, 1);
    } else {
        if (atomic_load(&gaps) == 0)
            gap = told;
        atomic_fetch_add(&gaps, 1);
    }
    return 0;
}

static void begin(void)
{
    old = server_plan(true, "repl-diskless-sync-delay 0"); /* else it waits for more replicas */
    new = server_plan(true, NULL);
    server_run(old);
    server_run(new);
    snprintf(address, sizeof address, "%s/master", suite_folder());
    lead_to(old);
    ck_assert_int_ge(server_command(new, "REPLICAOF 127.0.0.1 %d", old->port), 0);
    on_old = server_bus(old, NULL);
    to = bus_with("redis.path", address, "redis.ping.interval", "50ms", "reconnect.backoff", "1ms",
                  "reconnect.backoff.max", "10ms", NULL);
    expect_connected(on_old, SOON);
    expect_connected(to, SOON);
    recorder_init(&seen);
    bus_subscribe(to, "evbus.gap", NULL, on_gap, NULL);
}

static void end(void)
{
    bus_end(to);
    bus_end(on_new);
    bus_end(on_old);
    server_free(old);
    server_free(new);
    recorder_fini(&seen);
    unlink(address);
}

static void publish(evbus *bus, int publisher, int first, int last)
{
    for (int n = first; n <= last; n++) {
        ck_assert_int_gt(publish_numbered(bus, "t", publisher, n), 0);
        if (n % 10 == 0)
            nap_us(1000);
    }
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
}

static void expect_seen(int publisher, int last)
{
    struct wait wait = wait_for(SOON);
    while (recorder_lost(&seen, publisher, last) > 0 && wait_more(&wait))
        ;
    ck_assert_msg(recorder_lost(&seen, publisher, last) == 0, "%ld of %d of publisher %d are lost",
                  recorder_lost(&seen, publisher, last), last, publisher);
}

/* A heartbeat has proven what it has heard so far: nothing else comes. */
static void expect_beat(void)
{
    enum { BEAT_BYTES = 300 };
    expect_stat(to, "bytes_in", evbus_stat(to, "bytes_in") + BEAT_BYTES, SOON);
}

/* The new master has taken more, fewer, or exactly as many as the old one when the subscriber
 * comes: the next number there is the one that it waits for. */
static const int after[] = {90, -40, 0, 1};

static const char *const ways[] = {NULL, "from=all", "durable=d", "leader=l", "size=10"};

START_TEST(what_only_the_new_one_has)
{
    const char *options = ways[_i % 5];
    int more = after[_i / 5];
    begin();
    must_subscribe(to, "t", options, recorder_handle, &seen);
    for (int n = 0; n < 100; n += 10) { /* it remembers places, the later ones not for long */
        publish(on_old, 0, n + 1, n + 10);
        expect_seen(0, n + 10);
        expect_beat();
    }
    EXPECT_SOON(stream_length(new) == stream_length(old));
    int64_t split_us = now_wall_us();
    ck_assert_int_ge(server_command(new, "REPLICAOF NO ONE"), 0);
    on_new = server_bus(new, NULL);
    expect_connected(on_new, SOON);
    publish(on_new, 1, 1, 110 + (more < 0 ? more : 0));
    publish(on_old, 0, 101, 210);
    expect_seen(0, 210);
    expect_beat();
    if (more > 0)
        publish(on_new, 1, 111, 110 + more);
    lead_to(new);
    int64_t back_us = now_wall_us();
    server_kill(old);
    expect_stat(to, "disconnects", 1, SOON);
    expect_connected(to, SOON);
    publish(on_new, 2, 1, 10);
    expect_seen(2, 10);
    expect_seen(1, 110 + more);
    expect_count(&gaps, 1, SOON);
    /* With size=10, it may be reading the history, and then reports a gap beside the bus's. */
    ck_assert_int_le(atomic_load(&gaps), _i % 5 == 4 ? 2 : 1);
    ck_assert_int_eq(atomic_load(&others), 0);
    ck_assert_int_le(gap.from_us, split_us);
    ck_assert_int_ge(gap.to_us, back_us / 1000 * 1000);
    if (_i % 5 < 2 || _i % 5 == 4)
        ck_assert_int_eq(seen.doubled, 0);
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("two_masters");
    suite_add_loop(suite, "two_masters", what_only_the_new_one_has, 60, 20);
    return suite_run(suite, argc, argv);
}
