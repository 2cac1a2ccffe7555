/* it_ranges.c - catching up with plain XRANGE. */
#include "features/replay/replay_state.h"
#include "harness/bus.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { EVENTS = 6000, PAUSE_AT = 2000, PADDING = 1000, WINDOW = 1024 };

static struct server *server;
static evbus *bus, *publisher;
static int published;
static atomic_int handled, newest, jumps, gaps, deepest, misses, is_paused, resumed;

static void publish(const char *type, int count)
{
    char data[PADDING + 32];
    for (int i = 1; i <= count; i++) {
        snprintf(data, sizeof data, "[%d,\"%*s\"]", ++published, PADDING, "");
        bus_publish(publisher, type, data);
        if (i % 100 == 0 || i == count)
            ck_assert_int_eq(evbus_flush(publisher, suite_patience(SOON)), 0);
    }
}

/* Runs on the loop, and makes the window and the budget independent of the machine's load. */
static int handle(evbus_sub *sub, evbus_event *event, void *user)
{
    struct evb_reader *reader = &evb_replay_of(sub)->reader;
    int number = atoi(evbus_event_data(event, NULL) + 1);
    (void)user;
    ck_assert_int_gt(number, newest);
    reader->page.least = reader->page.most = WINDOW;
    reader->budget = EVB_PACING_MAX_BYTES;
    reader->may_read_ahead = false;
    if (reader->pipeline.count > deepest)
        deepest = reader->pipeline.count;
    if (reader->pipeline.misses > misses)
        misses = reader->pipeline.misses;
    jumps += number > newest + 1;
    handled++;
    newest = number;
    if (number == PAUSE_AT) {
        is_paused = 1;
        until_count(&resumed, 1, SOON);
    }
    return 0;
}

static void setup(void)
{
    server = server_start(NULL);
    publisher = server_bus(server, NULL);
    expect_connected(publisher, SOON);
}

static void teardown(void)
{
    bus_end(bus);
    bus_end(publisher);
    server_free(server);
}

static void read_until_paused(void)
{
    bus = server_bus(server, "lease.ttl", "10m", NULL);
    bus_subscribe(bus, "evbus.gap", NULL, handle_count, &gaps);
    bus_subscribe(bus, "row", "durable=d from=all deliver=inline", handle, NULL);
    expect_count(&is_paused, 1, SOON);
}

static void read_the_rest(void)
{
    resumed = 1;
    expect_count(&newest, published, SOON);
}

static long long server_figure(const char *name)
{
    char *info = server_text(server, "INFO all"), *line = strstr(info, name);
    long long figure = line ? atoll(line + strlen(name)) : 0;
    free(info);
    return figure;
}

/* read.lua calls XRANGE for at most 16 entries at a time. */
START_TEST(most_events_bypass_the_script)
{
    publish("row", EVENTS);
    read_until_paused();
    long long calls = server_figure("cmdstat_xrange:calls=");
    read_the_rest();
    calls = server_figure("cmdstat_xrange:calls=") - calls;
    printf("figure: %lld calls of XRANGE for %d events\n", calls, EVENTS - PAUSE_AT);
    ck_assert_int_lt(calls, (EVENTS - PAUSE_AT) / 32);
    ck_assert_int_gt(deepest, 1);
    ck_assert_int_eq(handled, EVENTS);
    ck_assert_int_eq(gaps + misses, 0);
}
END_TEST

/* Entries without ranges, plain ones, bundles, and plain ones again. */
START_TEST(a_mixed_history_is_read_whole)
{
    publish("row", 1000);
    server_command(server, "HDEL evbus:history:{0}:state ranges");
    publish("row", 2000);
    evbus *plain = publisher;
    publisher = server_bus(server, "publish.coalesce", "yes", NULL);
    expect_connected(publisher, SOON);
    publish("row", 1000);
    bus_end(publisher);
    publisher = plain;
    publish("row", 2000);
    read_until_paused();
    read_the_rest();
    ck_assert_int_eq(handled, published);
    ck_assert_int_eq(gaps, 0);
}
END_TEST

enum loss { TRIMMED, DELETED, FLUSHED, LOSSES };

START_TEST(a_loss_during_the_read_is_a_gap)
{
    static const char delete_one[] =
        "local id = redis.call('XREVRANGE', KEYS[1], '+', '-', 'COUNT', 1500)[1500][1]\n"
        "return redis.call('XDEL', KEYS[1], id)";
    publish("row", EVENTS);
    read_until_paused();
    if (_i == TRIMMED)
        ck_assert_int_gt(server_command(server, "XTRIM evbus:history:{0} MAXLEN 1500"), 0);
    if (_i == DELETED)
        ck_assert_int_eq(server_command(server, "EVAL %s 1 evbus:history:{0}", delete_one), 1);
    if (_i == FLUSHED) {
        server_command(server, "DEL evbus:history:{0} evbus:history:{0}:state");
        publish("row", 1500);
    }
    read_the_rest();
    expect_count(&gaps, 1, SOON);
    ck_assert_int_eq(jumps, 1);
}
END_TEST

/* At most a window of them is in flight when the first one arrives. */
START_TEST(unwanted_types_stay_off_the_link)
{
    enum { UNWANTED = 10 * WINDOW };
    publish("row", PAUSE_AT + 500);
    publish("other", UNWANTED);
    publish("row", 1);
    read_until_paused();
    long long bytes = server_figure("total_net_output_bytes:");
    read_the_rest();
    ck_assert_int_lt(server_figure("total_net_output_bytes:") - bytes, UNWANTED * PADDING / 2);
    ck_assert_int_eq(gaps, 0);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("ranges");
    TCase *tests = tcase_create("ranges");
    suite_set_timeout(tests, 120);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, most_events_bypass_the_script);
    tcase_add_test(tests, a_mixed_history_is_read_whole);
    tcase_add_loop_test(tests, a_loss_during_the_read_is_a_gap, 0, LOSSES);
    tcase_add_test(tests, unwanted_types_stay_off_the_link);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
