/* it_ages.c - "two minutes ago" is the server's time: a machine whose clock is ahead or behind gets
 * what others get. */
#include "base/clock.h"
#include "harness/bus.h"
#include "harness/clock.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <time.h>

static struct server *server;
static evbus *from, *to;
static struct recorder seen;
static int64_t ahead_us;

static int64_t wrong_clock(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return now.tv_sec * INT64_C(1000000) + now.tv_nsec / 1000 + ahead_us;
}

static void open_buses(int64_t ahead_s)
{
    from = server_bus(server, "bus.name", "from", NULL);
    expect_connected(from, SOON);
    ahead_us = ahead_s * 1000000;
    evb_clock_set(wrong_clock, NULL);
    to = server_bus(server, "bus.name", "to", "lease.ttl", "10m", NULL);
    expect_connected(to, SOON);
    recorder_init(&seen);
}

static void begin(int64_t ahead_s)
{
    server = server_start(NULL);
    open_buses(ahead_s);
}

static void end(void)
{
    evb_clock_set(NULL, NULL);
    bus_end(from);
    bus_end(to);
    server_free(server);
    recorder_fini(&seen);
}

static void publish(int first, int last)
{
    for (int n = first; n <= last; n++)
        ck_assert_int_gt(publish_numbered(from, "t", 0, n), 0);
    ck_assert_int_eq(evbus_flush(from, suite_patience(SOON)), 0);
}

static const int ahead_s[] = {180, 3600, -3600};
static const char *const ways[] = {"from=2m", "from=2m durable=d", "from=2m leader=l"};

/* What there is, and what comes. */
START_TEST(nothing_is_left_out)
{
    int published[] = {60};
    begin(ahead_s[_i % 3]);
    publish(1, 30);
    bus_subscribe(to, "t", ways[_i / 3], recorder_handle, &seen);
    publish(31, 60);
    struct wait wait = wait_for(SOON);
    while (recorder_received(&seen) < 60 && wait_more(&wait))
        ;
    recorder_expect_perfect(&seen, "the reader", 1, published);
    end();
}
END_TEST

/* And no more than that. */
START_TEST(nor_is_too_much_read)
{
    server = clock_server_start(-180); /* the first events are three minutes old */
    from = server_bus(server, NULL);
    publish(1, 10);
    bus_end(from);
    clock_server_set(server, 0);
    open_buses(ahead_s[_i]);
    must_subscribe(to, "t", "from=2m", recorder_handle, &seen);
    publish(11, 20);
    struct wait wait = wait_for(SOON);
    while (!recorder_has(&seen, 0, 20) && wait_more(&wait))
        ;
    ck_assert_int_eq(recorder_received(&seen), 10);
    ck_assert_int_eq(recorder_lost(&seen, 0, 20), 10);
    end();
}
END_TEST

static const struct {
    const char *query;
    int count;
} queries[] = {{"source=redis since=10m", 10},
               {"source=redis until=10m", 0},
               {"source=redis since=1h until=0s", 10}};

START_TEST(queries_count_the_same)
{
    begin(ahead_s[_i]);
    publish(1, 10);
    for (size_t i = 0; i < sizeof queries / sizeof queries[0]; i++) {
        evbus_list *list = evbus_history(to, queries[i].query, suite_patience(SOON));
        must(list != NULL);
        ck_assert_msg(evbus_list_count(list) == queries[i].count, "%s: %d", queries[i].query,
                      evbus_list_count(list));
        evbus_list_free(list);
    }
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("ages");
    TCase *tcase = tcase_create("ages");
    suite_set_timeout(tcase, 40);
    tcase_add_loop_test(tcase, nothing_is_left_out, 0, 9);
    tcase_add_loop_test(tcase, nor_is_too_much_read, 0, 3);
    tcase_add_loop_test(tcase, queries_count_the_same, 0, 3);
    suite_add_tcase(suite, tcase);
    return suite_run(suite, argc, argv);
}
