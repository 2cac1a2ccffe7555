/* it_later.c - events that are published at a time of their own: once, not before, and soon after,
 * whoever has put them away and whoever is there then. */
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MOST = 200000 };

static struct server *server;
static struct recorder seen;
static int64_t late_us[MOST]; /* by number: after its time */
static long too_early;

static int note(evbus_sub *sub, evbus_event *event, void *user)
{
    int number = event_number(event);
    int64_t late = now_wall_us() - evbus_event_time_us(event);
    if (number > 0 && number < MOST)
        late_us[number] = late;
    too_early += late < -2000; /* the text has milliseconds */
    return recorder_handle(sub, event, user);
}

static void begin(const char *lines)
{
    server = server_start(lines);
    recorder_init(&seen);
    too_early = 0;
}

static void end(void)
{
    server_free(server);
    recorder_fini(&seen);
}

static void publish_later(evbus *bus, const char *type, int number, int64_t ms)
{
    evbus_event *event = event_numbered(type, 0, number, 0);
    char id[32];
    snprintf(id, sizeof id, "later-%d", number);
    ck_assert_int_eq(evbus_event_set_id(event, id), 0);
    ck_assert_int_eq(evbus_event_set_delay(event, ms), 0);
    int sent = evbus_publish_event(bus, event, 0);
    must(sent > 0);
    evbus_event_unref(event);
}

static void await(long count)
{
    for (struct wait w = wait_for(SOON); recorder_received(&seen) < count && wait_more(&w);)
        continue;
}

static int by_value(const void *a, const void *b)
{
    int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;
    return x < y ? -1 : x > y;
}

/* Some of the publishers end before their events' time has come. */
START_TEST(each_once_and_in_time)
{
    enum { BUSES = 4 };
    int count = suite_number("EVB_TEST_LATER", 10, MOST - 1, suite_scaled(4000));
    int spread_ms = count > 20000 ? 60000 : 3000, first_ms = count > 20000 ? 15000 : 1000;
    evbus *from[BUSES];
    begin(NULL);
    evbus *to = server_bus(server, NULL);
    bus_subscribe(to, "t", "size=1000000", note, &seen);
    expect_connected(to, SOON);
    for (int i = 0; i < BUSES; i++) {
        from[i] = server_bus(server, "outbox.full", "reject", NULL);
        expect_connected(from[i], SOON);
    }
    unsigned seed = suite_seed("it_later");
    for (int n = 1; n <= count; n++)
        publish_later(from[n % BUSES], "t", n, first_ms + rand_r(&seed) % spread_ms);
    for (int i = 0; i < BUSES; i++)
        ck_assert_int_eq(evbus_flush(from[i], suite_patience(SOON)), 0);
    for (int i = 1; i < BUSES; i++)
        bus_end(from[i]);
    for (struct wait w = wait_for(first_ms + spread_ms + SOON);
         recorder_received(&seen) < count && wait_more(&w);)
        continue;
    long lost = recorder_lost(&seen, 0, count);
    qsort(late_us + 1, (size_t)count, sizeof *late_us, by_value);
    printf(
        "figure: %d events: lost=%ld doubled=%ld early=%ld, late by %.1f ms (p50), %.1f ms (p99)\n",
        count, lost, seen.doubled, too_early, (double)late_us[count / 2] / 1000,
        (double)late_us[count * 99 / 100] / 1000);
    ck_assert_int_eq(lost, 0);
    ck_assert_int_eq(seen.doubled, 0);
    ck_assert_int_eq(too_early, 0);
    bus_end(from[0]);
    bus_end(to);
    end();
}
END_TEST

/* Those that wait can be looked at, as past ones. */
START_TEST(looked_at)
{
    begin(NULL);
    evbus *bus = server_bus(server, NULL);
    expect_connected(bus, SOON);
    for (int n = 1; n <= 700; n++) /* some have the same time */
        publish_later(bus, n % 2 ? "t" : "u", n, 600000 + n / 3 * 1000);
    ck_assert_int_eq(evbus_flush(bus, SOON), 0);
    evbus_list *all = evbus_history(bus, "waiting=yes limit=1000", SOON);
    ck_assert_msg(evbus_list_count(all) == 700, "%d: %s", evbus_list_count(all),
                  evbus_last_error());
    ck_assert_int_ge(event_number(evbus_list_at(all, 0)), 699);
    ck_assert_int_le(event_number(evbus_list_at(all, 699)), 2);
    ck_assert_ptr_null(evbus_event_position(evbus_list_at(all, 0)));
    evbus_list_free(all);
    all = evbus_history(bus, "waiting=yes type=u id=later-2", SOON);
    ck_assert_int_eq(evbus_list_count(all), 1);
    ck_assert_int_eq(event_number(evbus_list_at(all, 0)), 2);
    evbus_list_free(all);
    ck_assert_ptr_null(evbus_history(bus, "waiting=yes dead=yes", SOON));
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "dead letters are never scheduled"));
    ck_assert_ptr_null(evbus_history(bus, "waiting=yes source=local", SOON));
    bus_end(bus);
    end();
}
END_TEST

START_TEST(taken_back)
{
    begin(NULL);
    evbus *bus = server_bus(server, NULL);
    bus_subscribe(bus, "t", NULL, note, &seen);
    expect_connected(bus, SOON);
    for (int n = 1; n <= 3; n++)
        publish_later(bus, "t", n, 300);
    ck_assert_int_eq(evbus_flush(bus, SOON), 0);
    ck_assert_int_eq(evbus_cancel(bus, "t", "later-2", SOON), 1);
    ck_assert_int_eq(evbus_cancel(bus, "t", "later-2", SOON), 0);
    ck_assert_int_eq(evbus_cancel(bus, "t", "", SOON), 0);
    await(2);
    ck_assert(recorder_has(&seen, 0, 3)); /* the second would have come before it */
    ck_assert_int_eq(recorder_received(&seen), 2);
    ck_assert(!recorder_has(&seen, 0, 2));
    ck_assert_int_eq(evbus_cancel(bus, "t", "later-1", SOON), 0);
    bus_end(bus);
    end();
}
END_TEST

static bool is_past(void *time_us)
{
    return now_wall_us() > *(int64_t *)time_us;
}

/* Everybody is gone meanwhile, Redis too. */
START_TEST(after_a_restart_of_all)
{
    int last = 50;
    begin("appendonly yes\nappendfsync always\n");
    evbus *bus = server_bus(server, NULL);
    expect_connected(bus, SOON);
    for (int n = 1; n <= last; n++)
        publish_later(bus, "t", n, 200);
    ck_assert_int_eq(evbus_flush(bus, SOON), 0);
    int64_t all_due_us = now_wall_us() + 200000;
    bus_end(bus);
    server_kill(server);
    ck_assert(until(is_past, &all_due_us, SOON));
    server_run(server);
    bus = server_bus(server, NULL);
    bus_subscribe(bus, "t", "from=all", note, &seen);
    await(last);
    ck_assert_int_eq(recorder_lost(&seen, 0, last), 0);
    ck_assert_int_eq(seen.doubled, 0);
    bus_end(bus);
    end();
}
END_TEST

/* Kept in the history, given to groups, with all that it had. */
START_TEST(as_any_other_event)
{
    atomic_int jobs = 0;
    begin(NULL);
    evbus *bus = server_bus(server, NULL), *crew = server_bus(server, NULL);
    must_subscribe(crew, "t", "group=crew", handle_count, &jobs);
    bus_subscribe(bus, "t", NULL, note, &seen);
    expect_connected(bus, SOON);
    int64_t due_us = now_wall_us() + 200000;
    evbus_event *event = event_numbered("t", 0, 1, 0);
    ck_assert_int_eq(evbus_event_set_correlation(event, "order-7"), 0);
    ck_assert_int_eq(evbus_event_set_attr(event, "a", "b\nc"), 0);
    ck_assert_int_eq(evbus_event_set_due_us(event, due_us), 0);
    ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
    await(1);
    for (struct wait w = wait_for(SOON); atomic_load(&jobs) < 1 && wait_more(&w);)
        continue;
    ck_assert_int_eq(atomic_load(&jobs), 1);
    evbus_list *list = evbus_history(bus, "type=t source=redis", SOON);
    ck_assert_ptr_nonnull(list);
    ck_assert_uint_eq(evbus_list_count(list), 1);
    const evbus_event *kept = evbus_list_at(list, 0);
    ck_assert_str_eq(evbus_event_id(kept), evbus_event_id(event));
    ck_assert_str_eq(evbus_event_correlation(kept), "order-7");
    ck_assert_str_eq(evbus_event_attr(kept, "a"), "b\nc");
    ck_assert_int_eq(evbus_event_time_us(kept) / 1000, due_us / 1000);
    evbus_list_free(list);
    evbus_event_unref(event);
    bus_end(bus);
    bus_end(crew);
    end();
}
END_TEST

/* Events of several partitions, and a master that dies while some of them wait. */
START_TEST(in_a_cluster)
{
    enum { TYPES = 8, EACH = 30 };
    struct cluster cluster;
    char type[16];
    int last = 0;
    cluster_start(&cluster, 3, true);
    recorder_init(&seen);
    too_early = 0;
    evbus *bus = bus_with("redis.url", cluster.url, "cluster.patterns", "yes", NULL);
    bus_subscribe(bus, "t.*", "size=100000", note, &seen);
    expect_connected(bus, suite_patience(SOON));
    for (int i = 0; i < 2 * EACH; i++)
        for (int t = 0; t < TYPES; t++) {
            snprintf(type, sizeof type, "t.%d", t);
            publish_later(bus, type, ++last, i < EACH ? 500 + 10 * i : 12000 + 10 * i);
        }
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    await(last / 2);
    ck_assert_int_eq(recorder_received(&seen), last / 2);
    cluster_await_replica(&cluster, 0);
    server_kill(cluster.node[0]);
    cluster_await_failover(&cluster, 0);
    await(last);
    ck_assert_int_eq(recorder_lost(&seen, 0, last), 0);
    ck_assert_int_eq(seen.doubled, 0);
    ck_assert_int_eq(too_early, 0);
    bus_end(bus);
    cluster_free(&cluster);
    recorder_fini(&seen);
}
END_TEST

START_TEST(refused_with_a_sentence)
{
    evbus *alone = evbus_open(NULL);
    evbus_event *event = evbus_event_new("t");
    ck_assert_int_eq(evbus_event_set_delay(event, -1), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_event_set_delay(event, 10), 0);
    ck_assert_int_eq(evbus_publish_event(alone, event, 0), EVBUS_ENOTSUP);
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "redis.url"));
    bus_end(alone);
    server = server_plan(false, NULL);
    evbus *bus = server_bus(server, NULL);
    ck_assert_int_eq(evbus_publish_event(bus, event, EVBUS_BATCH), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_publish_event(bus, event, EVBUS_LOCAL_ONLY), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_event_set_delay(event, 0), 0); /* now after all */
    ck_assert_int_gt(evbus_publish_event(bus, event, EVBUS_LOCAL_ONLY), 0);
    evbus_event_unref(event);
    bus_end(bus);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("later");
    suite_add(suite, "each_once_and_in_time", each_once_and_in_time, 300);
    suite_add(suite, "looked_at", looked_at, 60);
    suite_add_realtime(suite, "taken_back", taken_back, 60);
    suite_add(suite, "after_a_restart_of_all", after_a_restart_of_all, 60);
    suite_add(suite, "as_any_other_event", as_any_other_event, 60);
    suite_add(suite, "in_a_cluster", in_a_cluster, 200);
    suite_add(suite, "refused_with_a_sentence", refused_with_a_sentence, 60);
    return suite_run(suite, argc, argv);
}
