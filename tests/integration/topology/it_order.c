/*
 * it_order.c - one subscription handles a thread's events in publishing order, whatever their
 * types: on the publishing bus and on another, through an outage and a failover.
 */
#include "base/list.h"
#include "harness/bus.h"
#include "harness/middle.h"
#include "harness/recorder.h"
#include "harness/sentinel.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>

enum { BURST = 60 };
enum { LOCAL, REMOTE, SIDES };

static const struct kind {
    const char *options[SIDES];
    bool may_repeat; /* at-least-once delivery */
} kinds[] = {
    {{"", ""}, false},
    {{"deliver=inline", "deliver=inline"}, false},
    {{"deliver=workers key=all", "deliver=workers key=all"}, false},
    {{"from=all", "deliver=workers key=all size=5 full=lag"}, false},
    {{"durable=local", "durable=remote"}, true},
    {{"leader=first", "leader=second"}, true},
    {{"group=local key=all", "group=remote key=all deliver=workers"}, true},
};

static struct progress {
    bool may_repeat;
    atomic_int newest;    /* the highest number handled */
    atomic_int misplaced; /* a number that came out of turn; 0: none */
} progress[SIDES][EVB_COUNT(kinds)];

static evbus *buses[SIDES];
static int published;

static int check_order(evbus_sub *sub, evbus_event *event, void *user)
{
    struct progress *seen = user;
    int number = event_number(event), expected = atomic_load(&seen->newest) + 1;
    (void)sub;

    if (number > expected || (number < expected && !seen->may_repeat))
        atomic_store(&seen->misplaced, number);
    if (number >= expected)
        atomic_store(&seen->newest, number);
    return 0;
}

static void open_side(int side, const char *setting, const char *address)
{
    buses[side] = bus_with(setting, address, "failover.window", "1m", "lease.ttl", "5m",
                           "reconnect.backoff.max", "100ms", NULL);

    for (size_t i = 0; i < EVB_COUNT(kinds); i++) {
        progress[side][i].may_repeat = kinds[i].may_repeat;
        evbus_sub *sub = bus_subscribe(buses[side], "user.*", kinds[i].options[side], check_order,
                                       &progress[side][i]);
        ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), 0);
    }
}

/* The types are unevenly frequent, so that serving them in turn would change the order. */
static void publish_burst(void)
{
    static const char *const types[] = {"user.joined", "user.joined", "user.left", "user.renamed"};

    for (size_t i = 0; i < BURST; i++) {
        const char *type = types[i % EVB_COUNT(types)];
        ck_assert_int_gt(publish_numbered(buses[LOCAL], type, 0, ++published), 0);
    }
}

static void expect_order(int side)
{
    for (size_t i = 0; i < EVB_COUNT(kinds); i++) {
        struct progress *seen = &progress[side][i];
        bool is_complete = until_count(&seen->newest, published, SOON);
        ck_assert_msg(is_complete && atomic_load(&seen->misplaced) == 0,
                      "%s \"%s\": reached event %d of %d; out of turn: %d",
                      side == LOCAL ? "local" : "remote", kinds[i].options[side],
                      atomic_load(&seen->newest), published, atomic_load(&seen->misplaced));
    }
}

static void publish_and_expect_order(void)
{
    publish_burst();
    expect_order(LOCAL);
    expect_order(REMOTE);
}

/* The publisher's outage fills its outbox; after the subscriber's, it reads the history. */
START_TEST(types_keep_their_order_through_an_outage)
{
    struct server *server = server_start(NULL);
    const struct middle_act passes = {MIDDLE_PASS, .path = server->socket, .forget = true};
    const struct middle_act hangs_up = {MIDDLE_ANSWER, .says = "-LOADING\r\n"};
    struct middle *link = middle_start();
    int cut_off = _i;
    char url[40];

    middle_become(link, &passes, NULL);
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", middle_port(link));
    for (int side = 0; side < SIDES; side++)
        open_side(side, "redis.url", side == cut_off ? url : server->url);
    publish_and_expect_order();

    middle_become(link, &hangs_up, NULL);
    expect_mode(buses[cut_off], EVBUS_MODE_DEGRADED, SOON);
    publish_burst();
    if (cut_off == REMOTE)
        expect_order(LOCAL);

    middle_become(link, &passes, NULL);
    expect_connected(buses[cut_off], SOON);
    publish_and_expect_order();

    bus_end(buses[LOCAL]);
    bus_end(buses[REMOTE]);
    middle_free(link);
    server_free(server);
}
END_TEST

static void await_replication(struct sentinels *all)
{
    ck_assert_int_eq(server_command(all->data[0], "SET replicated yes"), 0);
    for (int i = 1; i < SENTINEL_DATA; i++) {
        struct wait wait = wait_for(SOON);
        while (server_command(all->data[i], "EXISTS replicated") != 1)
            ck_assert(wait_more(&wait));
    }
}

/* The replicas miss one burst, which the publisher must resend before the newer ones. */
START_TEST(types_keep_their_order_through_a_failover)
{
    struct sentinels all;
    sentinels_start(&all, NULL);
    for (int side = 0; side < SIDES; side++)
        open_side(side, "sentinel.hosts", all.hosts);
    publish_and_expect_order();
    await_replication(&all);

    ck_assert_int_eq(server_command(all.data[0], "ACL SETUSER default -psync -sync"), 0);
    ck_assert_int_eq(server_command(all.data[0], "CLIENT KILL TYPE replica"), SENTINEL_DATA - 1);
    publish_burst();
    ck_assert_int_eq(evbus_flush(buses[LOCAL], suite_patience(SOON)), 0);

    server_kill(all.data[0]);
    publish_burst();
    sentinels_fail_over(&all);
    ck_assert_int_eq(evbus_flush(buses[LOCAL], suite_patience(SOON)), 0);
    publish_and_expect_order();

    bus_end(buses[LOCAL]);
    bus_end(buses[REMOTE]);
    sentinels_end(&all);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("order");
    suite_add_loop(suite, "outage", types_keep_their_order_through_an_outage, 120, SIDES);
    suite_add(suite, "failover", types_keep_their_order_through_a_failover, 120);
    return suite_run(suite, argc, argv);
}
