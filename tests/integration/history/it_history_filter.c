/* it_history_filter.c - queries, replays and recovery transfer the events that match, not the
 * whole history, and still notice a gap. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { EVENTS = 8000, EVERY = 1000, RARE = EVENTS / EVERY };
enum { FEW_BYTES = 200000 };                        /* the history has more than 4 MB */
static const int64_t FIRST_US = 1700000000000000LL; /* 2023-11-14T22:13:20Z */

static struct server *server;
static evbus *writer, *reader;

/* Event i has the time FIRST_US plus i ms, an id and a correlation id that need escapes, and i as
 * the start of its data. */
static void publish(const char *type, int i, int64_t delay_ms)
{
    char text[600];
    evbus_event *event = evbus_event_new(type);
    snprintf(text, sizeof text, "\"/id-%04d", i);
    evbus_event_set_id(event, text);
    snprintf(text, sizeof text, "\xc3\xa9\\order-%04d", i);
    evbus_event_set_correlation(event, text);
    evbus_event_set_time_us(event, FIRST_US + i * 1000LL);
    evbus_event_set_json(event, text, (size_t)snprintf(text, sizeof text, "[%d,\"%500s\"]", i, ""));
    if (delay_ms)
        evbus_event_set_delay(event, delay_ms);
    ck_assert_int_gt(evbus_publish_event(writer, event, 0), 0);
    evbus_event_unref(event);
}

static void fill(const char *coalesce, int64_t delay_ms)
{
    writer = server_bus(server, "publish.coalesce", coalesce, NULL);
    expect_connected(writer, SOON);
    for (int i = 0; i < EVENTS; i++)
        publish(i % EVERY == EVERY / 2 ? "a.rare" : "a.chatty.x", i, delay_ms);
    ck_assert_int_eq(evbus_flush(writer, suite_patience(SOON)), 0);
}

static void begin(const char *coalesce, int64_t delay_ms)
{
    server = server_start("");
    fill(coalesce, delay_ms);
    reader = server_bus(server, NULL);
    expect_connected(reader, SOON);
}

static void end(void)
{
    bus_end(reader);
    bus_end(writer);
    server_free(server);
}

static double server_figure(const char *name)
{
    char *info = server_text(server, "INFO");
    double figure = atof(strstr(info, name) + strlen(name));
    free(info);
    return figure;
}

static long long sent_bytes(void)
{
    return (long long)server_figure("total_net_output_bytes:");
}

static double cpu_seconds(void)
{
    return server_figure("used_cpu_sys:") + server_figure("used_cpu_user:");
}

static int number(const evbus_event *event)
{
    return atoi(evbus_event_data(event, NULL) + 1);
}

static void expect_found(const char *query, int count, int newest, int step)
{
    long long before = sent_bytes();
    evbus_list *list = evbus_history(reader, query, suite_patience(SOON));
    ck_assert_msg(list != NULL, "%s: %s", query, evbus_last_error());
    ck_assert_msg(evbus_list_count(list) == count, "%s: %d", query, evbus_list_count(list));
    for (int i = 0; i < count; i++)
        ck_assert_int_eq(number(evbus_list_at(list, i)), newest - i * step);
    evbus_list_free(list);
    long long bytes = sent_bytes() - before;
    ck_assert_msg(bytes < FEW_BYTES, "%s: %lld bytes", query, bytes);
}

static void check_queries(const char *coalesce)
{
    begin(coalesce, 0);
    expect_found("type=a.rare", RARE, EVENTS - EVERY / 2, EVERY);
    expect_found("type=a.*", RARE, EVENTS - EVERY / 2, EVERY);
    expect_found("type=glob:?.[q-s]*e limit=2", 2, EVENTS - EVERY / 2, EVERY);
    /* As in Redis, a range of bytes depends on whether char is signed. */
    expect_found("type=glob:a.[z-\xc3\xa9]are", CHAR_MIN < 0 ? RARE : 0, EVENTS - EVERY / 2, EVERY);
    expect_found("type=glob:a.r[\\]a]re", RARE, EVENTS - EVERY / 2, EVERY);
    expect_found("type=b.>", 0, 0, 0);
    expect_found("id='\"/id-0007'", 1, 7, 0);
    expect_found("correlation='\xc3\xa9\\order-4321'", 1, 4321, 0);
    expect_found("since=2023-11-14T22:13:20.010Z until=2023-11-14T22:13:20.019Z", 10, 19, 1);
    expect_found("until=1h", 0, 0, 0);
    end();
}

START_TEST(queries)
{
    check_queries("no");
    check_queries("yes");
}
END_TEST

START_TEST(scheduled_events)
{
    begin("no", 3600000);
    expect_found("waiting=yes type=a.rare", RARE, EVENTS - EVERY / 2, EVERY);
    expect_found("waiting=yes id='\"/id-0007'", 1, 7, 0);
    end();
}
END_TEST

static int on_rare(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    return number(event) != atomic_fetch_add((atomic_int *)user, 1) * EVERY + EVERY / 2;
}

/* The backlog holds one event, so that every page ends early. */
static void expect_replay(int gaps)
{
    atomic_int count = 0;
    long long before = sent_bytes();
    evbus_sub *sub = bus_subscribe(reader, "a.*", "from=all size=1", on_rare, &count);
    expect_count(&count, RARE, SOON);
    publish("a.rare", EVENTS + EVERY / 2, 0);
    expect_stat(reader, "handled", RARE + 1, SOON);
    bus_unsubscribe(sub);
    ck_assert_int_eq(count, RARE + 1);
    ck_assert_int_eq(evbus_stat(reader, "gaps"), gaps);
    ck_assert_int_lt(sent_bytes() - before, FEW_BYTES);
}

START_TEST(replays)
{
    for (int coalesce = 0; coalesce < 2; coalesce++) {
        begin(coalesce ? "yes" : "no", 0);
        expect_replay(0);
        end();
    }
}
END_TEST

START_TEST(a_gap_among_other_types_is_reported)
{
    static const char delete_one[] =
        "local all = redis.call('XRANGE', KEYS[1], '-', '+', 'COUNT', 100) "
        "return redis.call('XDEL', KEYS[1], all[100][1])";
    begin("no", 0);
    ck_assert_int_eq(server_command(server, "EVAL %s 1 evbus:history:{0}", delete_one), 1);
    expect_replay(1);
    end();
}
END_TEST

static void open_reader(const char *max_events)
{
    server = server_start("");
    server_command(server, "ACL SETUSER reader on >secret ~* &* +@all");
    reader = server_bus(server, "redis.username", "reader", "redis.password", "secret",
                        "reconnect.backoff", "10m", "reconnect.backoff.max", "10m",
                        "recovery.max.events", max_events, NULL);
}

/* The reader stays away until evbus_reconnect(). */
static void disconnect_reader(evbus_sub *last)
{
    must_confirm(last);
    server_command(server, "ACL SETUSER reader off");
    server_command(server, "CLIENT KILL USER reader");
    expect_mode(reader, EVBUS_MODE_DEGRADED, SOON);
}

/* Events of other types do not count towards recovery.max.events. */
START_TEST(recovery)
{
    atomic_int count = 0;
    open_reader("20");
    bus_subscribe(reader, "b", NULL, handle_count, &count);
    disconnect_reader(bus_subscribe(reader, "a.*", NULL, on_rare, &count));
    fill("no", 0);
    server_command(server, "ACL SETUSER reader on");
    server_command(server, "ACL LOG RESET");
    long long before = sent_bytes();
    ck_assert_int_eq(count, 0);
    ck_assert_int_eq(evbus_reconnect(reader), 0);
    expect_stat(reader, "handled", RARE, SOON);
    ck_assert_int_eq(evbus_stat(reader, "gaps"), 0);
    ck_assert_int_lt(sent_bytes() - before, FEW_BYTES);
    end();
}
END_TEST

/* Redis's CPU time for a recovery in which every event has a type of its own. */
static double recovery_seconds(const char *stem, int patterns)
{
    char text[64];
    atomic_int count = 0;
    open_reader("1000000");
    for (int i = 0; i < patterns; i++) {
        snprintf(text, sizeof text, "%s%d", stem, i);
        bus_subscribe(reader, text, NULL, handle_count, &count);
    }
    disconnect_reader(bus_subscribe(reader, "last", NULL, handle_count, &count));
    writer = server_bus(server, NULL);
    expect_connected(writer, SOON);
    for (int i = 0; i < EVENTS; i++) {
        snprintf(text, sizeof text, "customer.account-%06d.updated", i);
        bus_publish(writer, text, "1");
    }
    bus_publish(writer, "last", "1");
    ck_assert_int_eq(evbus_flush(writer, suite_patience(SOON)), 0);
    server_command(server, "ACL SETUSER reader on");
    double before = cpu_seconds();
    ck_assert_int_eq(evbus_reconnect(reader), 0);
    expect_count(&count, 1, SOON);
    double seconds = cpu_seconds() - before;
    end();
    return seconds;
}

/* A bus with more than 64 subscriptions does not filter. */
START_TEST(many_patterns_do_not_slow_down_recovery)
{
    static const char *const stems[] = {"*.*.made", "customer.*.made", "glob:*.made"};
    double unfiltered = recovery_seconds("made", 64);
    for (size_t i = 0; i < sizeof stems / sizeof stems[0]; i++) {
        double seconds = recovery_seconds(stems[i], 63);
        ck_assert_msg(seconds < 5 * unfiltered + 0.05, "%s: %.3f s, unfiltered %.3f s", stems[i],
                      seconds, unfiltered);
    }
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("selective reads");
    suite_add(suite, "queries", queries, 60);
    suite_add(suite, "scheduled_events", scheduled_events, 60);
    suite_add(suite, "replays", replays, 60);
    suite_add(suite, "recovery", recovery, 60);
    suite_add(suite, "many_patterns_do_not_slow_down_recovery",
              many_patterns_do_not_slow_down_recovery, 120);
    suite_add(suite, "a_gap_among_other_types_is_reported", a_gap_among_other_types_is_reported,
              60);
    return suite_run(suite, argc, argv);
}
