/* it_fencing.c - fencing tokens never decrease for a bus that has seen a higher one. The tests roll
 * the lease back by writing an earlier state of its key, as a promoted replica would have it. */
#include "harness/bus.h"
#include "harness/clock.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdlib.h>
#include <string.h>

#define KEY "evbus:leader:{0}:c"

/* Above the server's time, so that the clock alone cannot produce a higher token. */
static const long long high = 9000000000000;
enum { TTL_MS = 600000 };

static struct server *server;
static evbus *bus;
static evbus_sub *sub;
static atomic_llong highest; /* of all tokens in events and in evbus.leader */
static atomic_int decreases, handled;
static atomic_bool blocked;

static void see(long long token)
{
    if (token > highest)
        highest = token;
    else if (token && token < highest) /* 0: a leader that left, and has none */
        decreases++;
}

static int on_change(evbus_sub *one, evbus_event *event, void *user)
{
    (void)one;
    (void)user;
    see(strtoll(strstr(evbus_event_data(event, NULL), "\"fence\":") + 8, NULL, 10));
    return 0;
}

static int on_event(evbus_sub *one, evbus_event *event, void *user)
{
    struct wait wait = wait_for(SOON);
    (void)one;
    (void)user;
    if (strcmp(evbus_event_type(event), "t") != 0)
        return 0;
    see(strtoll(evbus_event_attr(event, "evbus.fence"), NULL, 10));
    handled++;
    while (blocked && wait_more(&wait))
        ;
    return 0;
}

static void subscribe(void)
{
    sub = must_subscribe(bus, "t", "leader=c deliver=workers", on_event, NULL);
}

static void begin(void)
{
    highest = 0;
    decreases = 0;
    handled = 0;
    server = server_start("");
    bus = server_bus(server, "lease.ttl", "10m", "redis.ping.timeout", "1h", "workers", "1", NULL);
    bus_subscribe(bus, "evbus.leader", NULL, on_change, NULL);
    expect_connected(bus, SOON);
}

static void end(void)
{
    bus_end(bus);
    server_free(server);
    ck_assert_int_eq(decreases, 0);
}

/* The lease ends in `left_ms`; a negative value means that it has expired. */
static void set_lease(const char *owner, long long token, int left_ms)
{
    long long now_ms = now_wall_us() / 1000;
    server_command(server, "HSET " KEY " owner %s fence %lld until %lld renewed %lld", owner, token,
                   now_ms + left_ms, now_ms - 1000);
}

/* Makes the bus renew its lease, or ask again as a candidate, within a few calls. */
static void pass_time(void)
{
    ck_assert(clock_await_replies(bus));
    ck_assert(clock_advance(TTL_MS / 4, NULL));
    ck_assert(clock_await_replies(bus));
}

static void expect_seen_above(long long token)
{
    struct wait wait = wait_for(SOON);
    while (highest <= token && !decreases && wait_more(&wait))
        pass_time();
    ck_assert_int_gt(highest, token);
}

static void expect_leading_above(long long token)
{
    struct wait wait = wait_for(SOON);
    while (evbus_sub_stat(sub, "leading") <= token && !decreases && wait_more(&wait))
        pass_time();
    ck_assert_int_gt(evbus_sub_stat(sub, "leading"), token);
}

static void follow_high_token(void)
{
    set_lease("other", high, TTL_MS);
    subscribe();
    expect_seen_above(high - 1);
}

START_TEST(rollback_names_this_bus_again)
{
    follow_high_token();
    set_lease(evbus_node(bus), 7, _i ? TTL_MS : -1);
    expect_leading_above(high);
}
END_TEST

START_TEST(rollback_to_an_earlier_term_of_the_leader)
{
    set_lease("other", high, -1);
    subscribe();
    long long token = evbus_sub_stat(sub, "leading");
    set_lease(evbus_node(bus), 7, TTL_MS);
    expect_leading_above(token);
}
END_TEST

/* The other leader, of any version, reads its new token with its next renewal. */
START_TEST(rollback_names_another_leader)
{
    follow_high_token();
    set_lease("earlier", 7, TTL_MS);
    expect_seen_above(high);
    char *stored = server_text(server, "HGET " KEY " fence");
    ck_assert_int_gt(strtoll(stored, NULL, 10), high);
    free(stored);
}
END_TEST

/* A rollback may have erased a term that this bus never heard of. */
START_TEST(expired_lease_gets_a_new_token)
{
    subscribe();
    long long token = evbus_sub_stat(sub, "leading"), now_ms = now_wall_us() / 1000;
    set_lease(evbus_node(bus), token, -1);
    expect_leading_above(now_ms > token ? now_ms - 1 : token);
}
END_TEST

START_TEST(token_outlives_the_subscription)
{
    struct wait wait = wait_for(SOON);
    set_lease("other", high, -1);
    subscribe();
    long long token = evbus_sub_stat(sub, "leading");
    bus_unsubscribe(sub);
    while (server_command(server, "HEXISTS " KEY " owner") && wait_more(&wait))
        ;
    ck_assert_int_eq(evbus_claim(bus, "behind the reply", 0, suite_patience(SOON)), 1);
    if (_i)
        server_command(server, "DEL " KEY);
    else
        set_lease("earlier", 7, -1);
    subscribe();
    expect_leading_above(token);
}
END_TEST

START_TEST(queued_events_carry_the_current_token)
{
    subscribe();
    blocked = true;
    for (int i = 0; i < 3; i++)
        bus_publish(bus, "t", "1");
    expect_count(&handled, 1, SOON);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    struct wait wait = wait_for(SOON);
    while (evbus_sub_stat(sub, "queued") < 2 && wait_more(&wait))
        ;
    server_command(server, "HSET " KEY " fence %lld", high);
    /* The clocks cannot advance while a handler blocks, but a new member causes a renewal too. */
    bus_subscribe(bus, "other", "leader=c", on_event, NULL);
    while (highest < high && wait_more(&wait))
        ;
    ck_assert_int_ge(highest, high);
    blocked = false;
    expect_count(&handled, 3, SOON);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("fencing");
    TCase *tests = tcase_create("fencing");
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, begin, end);
    tcase_add_loop_test(tests, rollback_names_this_bus_again, 0, 2);
    tcase_add_test(tests, rollback_to_an_earlier_term_of_the_leader);
    tcase_add_test(tests, rollback_names_another_leader);
    tcase_add_test(tests, expired_lease_gets_a_new_token);
    tcase_add_loop_test(tests, token_outlives_the_subscription, 0, 2);
    tcase_add_test(tests, queued_events_carry_the_current_token);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
