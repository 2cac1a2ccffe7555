/* it_outbox.c - what the bus owes Redis: bounded as it is set, counted exactly, one report for each
 * event. */
#include "harness/bus.h"
#include "harness/middle.h"
#include "harness/suite.h"
#include "harness/traffic.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SOON = 10000, LIMIT = 100, MOST = 1000 };

static struct server *server;
static evbus *bus;
static int outcome_of[MOST + 1], error_of[MOST + 1]; /* by number; on the loop */
static atomic_int reports, doubled, by_outcome[TRAFFIC_OUTCOMES];

static void on_report(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    int n = event_number(event);
    (void)user;
    if (error) { /* and a sentence of its own, which the next report does not find any more */
        ck_assert_msg(evbus_last_code() == error, "outcome %d: error %d, but \"%s\"", outcome,
                      error, evbus_last_error());
        evbus_mode(NULL);
    }
    ck_assert_int_eq(receivers >= 0, outcome == EVBUS_ACKED);
    if (outcome_of[n])
        atomic_fetch_add(&doubled, 1);
    outcome_of[n] = outcome;
    error_of[n] = error;
    atomic_fetch_add(&by_outcome[outcome], 1);
    atomic_fetch_add(&reports, 1);
}

static int publish_as(int n, int flags, int padding, int64_t ttl_ms)
{
    evbus_event *event = event_numbered("t", 0, n, padding);
    ck_assert_int_eq(evbus_event_set_ttl(event, ttl_ms), 0);
    int sent = evbus_publish_report(bus, event, flags, on_report, NULL);
    evbus_event_unref(event);
    return sent;
}

/* A bus whose server is not there, and that looks for it only when it is told to. */
static void open_away(const char *full, const char *key, const char *value)
{
    char limit[16];
    snprintf(limit, sizeof limit, "%d", LIMIT);
    server = server_plan(false, NULL);
    bus = server_bus(server, "outbox.full", full, "outbox.events", limit, "reconnect.max.retries",
                     "0", key, value, NULL);
    expect_stat(bus, "connect_errors", 1, SOON);
}

static void come_back(void)
{
    if (server->pid == 0)
        server_run(server);
    ck_assert_int_eq(evbus_reconnect(bus), 0);
    expect_connected(bus, SOON);
    int rc = evbus_flush(bus, suite_patience(SOON));
    ck_assert_msg(rc == 0, "%s", evbus_last_error());
}

static void expect_outcomes(int first, int last, int outcome)
{
    for (int n = first; n <= last; n++)
        ck_assert_msg(outcome_of[n] == outcome, "event %d ended as %d instead of %d", n,
                      outcome_of[n], outcome);
}

static void close_even(int accepted)
{
    ck_assert_int_eq(atomic_load(&reports), accepted);
    ck_assert_int_eq(atomic_load(&doubled), 0);
    ck_assert_int_eq(evbus_stat(bus, "outbox_events"), 0);
    ck_assert_int_eq(evbus_stat(bus, "outbox_bytes"), 0);
    ck_assert_int_eq(evbus_stat(bus, "acked"), atomic_load(&by_outcome[EVBUS_ACKED]));
    ck_assert_int_eq(evbus_stat(bus, "expired"), atomic_load(&by_outcome[EVBUS_EXPIRED]));
    ck_assert_int_eq(evbus_stat(bus, "failed_redis"), atomic_load(&by_outcome[EVBUS_FAILED]));
    ck_assert_int_eq(evbus_stat(bus, "unknown"), atomic_load(&by_outcome[EVBUS_UNKNOWN]));
    expect_accounts(bus);
    bus_end(bus);
    ck_assert_int_eq(atomic_load(&reports), accepted);
    server_free(server);
}

/* So that the loop keeps up: nothing is dropped because it had no turn. */
static bool within_limit(void *user)
{
    (void)user;
    return evbus_stat(bus, "outbox_events") <= LIMIT;
}

START_TEST(drop_oldest_keeps_exactly_the_newest)
{
    open_away("drop-oldest", "redis.db", "0");
    for (int n = 1; n <= MOST; n++) {
        ck_assert_int_eq(publish_as(n, 0, 0, 0), EVBUS_SENT_LOCAL | EVBUS_SENT_OUTBOX);
        if (n % 5 == 0)
            ck_assert(until(within_limit, NULL, SOON));
        if (n % 50 == 0)
            expect_accounts(bus);
    }
    ck_assert_int_eq(evbus_stat(bus, "outbox_events"), LIMIT);
    ck_assert_int_eq(evbus_stat(bus, "evicted"), MOST - LIMIT);
    expect_count(&reports, MOST - LIMIT, SOON);
    server_run(server);
    struct peer *peer = peer_start(server, "");
    peer_ask(peer, "record t size=10000");
    peer_ask(peer, "connected %d", suite_patience(SOON));
    come_back();
    expect_outcomes(1, MOST - LIMIT, EVBUS_EVICTED);
    expect_outcomes(MOST - LIMIT + 1, MOST, EVBUS_ACKED);
    ck_assert_int_eq(error_of[1], EVBUS_EFULL);
    char wanted[64];
    snprintf(wanted, sizeof wanted, "%d 0 0 0", LIMIT);
    struct wait wait = wait_for(SOON);
    while (strcmp(peer_ask(peer, "totals"), wanted) != 0 && wait_more(&wait))
        ;
    ck_assert_str_eq(peer_ask(peer, "totals"), wanted); /* once each, in order */
    peer_stop(peer);
    close_even(MOST);
}
END_TEST

START_TEST(drop_newest_keeps_the_oldest)
{
    open_away("drop-newest", "redis.db", "0");
    for (int n = 1; n <= MOST; n++) {
        int sent = publish_as(n, 0, 0, 0);
        ck_assert_int_eq(sent,
                         n <= LIMIT ? EVBUS_SENT_LOCAL | EVBUS_SENT_OUTBOX : EVBUS_SENT_LOCAL);
        if (n > LIMIT)
            expect_count(&reports, n - LIMIT, SOON); /* those who owe a report are bounded, too */
    }
    expect_count(&reports, MOST - LIMIT, SOON);
    come_back();
    expect_outcomes(1, LIMIT, EVBUS_ACKED);
    expect_outcomes(LIMIT + 1, MOST, EVBUS_EVICTED);
    close_even(MOST);
}
END_TEST

static void publish_until_acked(int n);

static void on_flood_report(evbus_event *event, int outcome, int error, int64_t receivers,
                            void *user)
{
    if (outcome == EVBUS_ACKED)
        on_report(event, outcome, error, receivers, user);
    else
        publish_until_acked(event_number(event));
}

static void publish_until_acked(int n)
{
    evbus_event *event = event_numbered("t", 0, n, 0);
    if (evbus_publish_report(bus, event, 0, on_flood_report, NULL) <= 0)
        ck_abort_msg("%s", evbus_last_error());
    evbus_event_unref(event);
}

static int start_flood(evbus_sub *sub, evbus_event *start, void *count)
{
    (void)sub;
    (void)start;
    for (int n = 1; n <= *(const int *)count; n++)
        publish_until_acked(n);
    return 0;
}

static const struct {
    const char *full;
    int events;
} floods[] = {{"drop-oldest", LIMIT + 1}, {"drop-oldest", 3 * LIMIT}, {"drop-newest", 3 * LIMIT}};

/* Replacing each dropped event at once models a publisher that is always ahead of the loop. */
START_TEST(sends_during_a_flood)
{
    int events = floods[_i].events;
    open_away(floods[_i].full, "redis.db", "0");
    bus_subscribe(bus, "start", "deliver=loop", start_flood, &events);
    come_back();
    ck_assert_int_gt(evbus_publish(bus, "start", NULL), 0);
    expect_count(&reports, events, SOON);
    expect_outcomes(1, events, EVBUS_ACKED);
    expect_accounts(bus);
    bus_end(bus);
    server_free(server);
}
END_TEST

START_TEST(reject_says_so)
{
    open_away("reject", "redis.db", "0");
    atomic_int local = 0;
    bus_subscribe(bus, "t", "deliver=inline", handle_count, &local);
    for (int n = 1; n <= LIMIT + 50; n++) {
        int sent = publish_as(n, 0, 0, 0);
        ck_assert_int_eq(sent, n <= LIMIT ? EVBUS_SENT_LOCAL | EVBUS_SENT_OUTBOX : EVBUS_EFULL);
    }
    ck_assert_msg(strstr(evbus_last_error(), "outbox"), "%s", evbus_last_error());
    ck_assert_int_eq(atomic_load(&local), LIMIT); /* refused is refused everywhere */
    ck_assert_int_eq(evbus_stat(bus, "publish_errors"), 50);
    come_back();
    expect_outcomes(1, LIMIT, EVBUS_ACKED);
    ck_assert_int_eq(publish_as(LIMIT + 1, 0, 0, 0), EVBUS_SENT_LOCAL | EVBUS_SENT_REDIS);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    close_even(LIMIT + 1);
}
END_TEST

START_TEST(off_keeps_nothing)
{
    open_away("off", "redis.db", "0");
    for (int n = 1; n <= 50; n++)
        ck_assert_int_eq(publish_as(n, 0, 0, 0), EVBUS_SENT_LOCAL);
    ck_assert_int_eq(publish_as(51, EVBUS_REDIS_ONLY, 0, 0), EVBUS_EAWAY);
    expect_count(&reports, 50, SOON);
    ck_assert_int_eq(evbus_stat(bus, "dropped_away"), 50);
    ck_assert_int_eq(evbus_stat(bus, "published_redis"), 0);
    ck_assert_int_eq(evbus_stat(bus, "outbox_events"), 0);
    come_back();
    ck_assert_int_eq(publish_as(51, 0, 0, 0), EVBUS_SENT_LOCAL | EVBUS_SENT_REDIS);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    expect_outcomes(51, 51, EVBUS_ACKED);
    close_even(51);
}
END_TEST

START_TEST(limit_of_bytes)
{
    const int64_t bytes = 256 << 10;
    server = server_plan(false, NULL);
    bus = server_bus(server, "outbox.full", "drop-oldest", "outbox.bytes", "256KiB",
                     "reconnect.max.retries", "0", NULL);
    expect_stat(bus, "connect_errors", 1, SOON);
    for (int n = 1; n <= MOST; n++) {
        ck_assert_int_gt(publish_as(n, 0, 2000, 0), 0);
        struct wait wait = wait_for(SOON);
        while (evbus_stat(bus, "outbox_bytes") > bytes && wait_more(&wait))
            ;
        ck_assert_int_le(evbus_stat(bus, "outbox_bytes"), bytes);
    }
    int64_t kept = evbus_stat(bus, "outbox_events");
    printf("figure: 256 KiB of outbox keep %lld events of 2000 bytes\n", (long long)kept);
    ck_assert_int_gt(kept, 30);
    ck_assert_int_lt(kept, 131);
    come_back();
    expect_outcomes(1, MOST - (int)kept, EVBUS_EVICTED);
    expect_outcomes(MOST - (int)kept + 1, MOST, EVBUS_ACKED);
    close_even(MOST);
}
END_TEST

static void expect_words(const char *call, const char *words)
{
    ck_assert_msg(strstr(evbus_last_error(), words), "%s: %s", call, evbus_last_error());
}

/* What is refused for its size, or at a limit, has the size, the limit and the setting. An event
 * with a report counts twice: encoded, and as it is given to the report. */
START_TEST(limits_are_named)
{
    open_away("reject", "outbox.bytes", "200000");
    evbus_event *event = event_numbered("t", 0, 1, 200000);
    ck_assert_int_eq(evbus_publish_report(bus, event, 0, on_report, NULL), EVBUS_EFULL);
    expect_words("reject", "the event takes 40");
    expect_words("reject", " bytes in the outbox: outbox.bytes=200000");
    for (int n = 1; n <= LIMIT; n++)
        ck_assert_int_gt(publish_as(n, 0, 0, 0), 0);
    ck_assert_int_eq(publish_as(LIMIT + 1, 0, 0, 0), EVBUS_EFULL);
    expect_words("reject", "the outbox is full: 100 events (outbox.events=100) with ");
    expect_words("reject", " bytes (outbox.bytes=200000) wait");
    bus_end(bus);
    bus = server_bus(server, "outbox.full", "drop-oldest", "outbox.bytes", "100000", NULL);
    evbus_event_unref(event);
    event = event_numbered("t", 0, 1, 1000000);
    ck_assert_int_eq(evbus_publish_report(bus, event, 0, on_report, NULL), EVBUS_EFULL);
    expect_words("drop-oldest", " bytes in the outbox: outbox.bytes=100000");
    evbus_event_unref(event);
    bus_end(bus);
    server_free(server);
}
END_TEST

START_TEST(limit_of_age)
{
    open_away("drop-oldest", "outbox.age", "150ms");
    for (int n = 1; n <= 50; n++)
        publish_as(n, 0, 0, 0);
    expect_count(&reports, 50, SOON);
    expect_outcomes(1, 50, EVBUS_EXPIRED);
    ck_assert_int_eq(error_of[1], EVBUS_ETIMEDOUT);
    come_back();
    close_even(50);
}
END_TEST

START_TEST(time_to_live_of_an_event)
{
    open_away("drop-oldest", "outbox.age", "1h");
    for (int n = 1; n <= 60; n++)
        publish_as(n, 0, 0, n % 2 ? 100 : 0);
    expect_count(&reports, 30, SOON);
    ck_assert_int_eq(atomic_load(&by_outcome[EVBUS_EXPIRED]), 30);
    ck_assert_int_eq(evbus_stat(bus, "outbox_events"), 30);
    expect_accounts(bus);
    come_back();
    for (int n = 1; n <= 60; n++)
        expect_outcomes(n, n, n % 2 ? EVBUS_EXPIRED : EVBUS_ACKED);
    close_even(60);
}
END_TEST

/* LARGE fills a script call, so that the outbox stops gathering events. The socket of a stopped
 * server takes only a part of it. */
enum { LARGE = 300000, LARGE_PART = 100000 };

static int64_t bytes_before;

/* The large one, and with it what stands before it: all that is not as large. */
static bool all_written(void *user)
{
    (void)user;
    return evbus_stat(bus, "bytes_out") >= bytes_before + LARGE_PART;
}

/* And a large one, to a server that is stopped after it has answered another one: behind the first
 * call of a connection none is written. */
static void write_sixty(void)
{
    publish_as(MOST - 1, 0, 0, 0);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    server_stop(server);
    bytes_before = evbus_stat(bus, "bytes_out");
    for (int n = 1; n <= 60; n++)
        ck_assert_int_eq(publish_as(n, 0, 200, 0), EVBUS_SENT_LOCAL | EVBUS_SENT_REDIS);
    publish_as(MOST, EVBUS_NO_HISTORY, LARGE, 0);
    ck_assert(until(all_written, NULL, SOON));
}

/* What was written may have been executed: neither evicted nor expired, however full and old it is.
 */
START_TEST(written_is_never_dropped)
{
    server = server_start(NULL);
    bus = server_bus(server, "outbox.full", "drop-oldest", "outbox.events", "100", "outbox.age",
                     "100ms", "history.enabled", _i ? "no" : "yes", "redis.ping.timeout", "1h",
                     NULL); /* it stays connected */
    expect_connected(bus, SOON);
    write_sixty();
    for (int n = 61; n <= 400; n++) {
        publish_as(n, 0, 200, 0);
        ck_assert(until(within_limit, NULL, SOON));
    }
    expect_accounts(bus);
    server_continue(server);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    expect_outcomes(1, 60, EVBUS_ACKED);
    close_even(402);
}
END_TEST

START_TEST(no_resend_means_unknown)
{
    server = server_start(NULL);
    bus = server_bus(server, "publish.resend", "no", "history.enabled", _i ? "no" : "yes", NULL);
    expect_connected(bus, SOON);
    write_sixty();
    server_kill(server);
    expect_count(&reports, 62, SOON);
    expect_outcomes(1, 60, EVBUS_UNKNOWN);
    ck_assert_int_eq(error_of[1], EVBUS_EAWAY);
    publish_as(61, 0, 0, 0);
    come_back();
    expect_outcomes(61, 61, EVBUS_ACKED);
    close_even(63);
}
END_TEST

/* The end of the bus is the end of what waits. */
START_TEST(freed_with_a_full_outbox)
{
    open_away("drop-oldest", "redis.db", "0");
    for (int n = 1; n <= LIMIT; n++)
        publish_as(n, 0, 0, 0);
    ck_assert_int_eq(evbus_close(bus, 50), EVBUS_ETIMEDOUT);
    ck_assert_int_eq(publish_as(LIMIT + 1, 0, 0, 0), EVBUS_ECLOSED);
    bus_end(bus);
    ck_assert_int_eq(atomic_load(&reports), LIMIT);
    expect_outcomes(1, LIMIT, EVBUS_FAILED);
    ck_assert_int_eq(error_of[1], EVBUS_ECLOSED);
    ck_assert_int_eq(atomic_load(&doubled), 0);
    server_free(server);
}
END_TEST

/* ---- what is dropped without a report ---- */

static char lines[4000]; /* of the log, from warnings on */

static void on_line(int level, const char *line, void *user)
{
    size_t at = strlen(lines);
    (void)level;
    (void)user;
    snprintf(lines + at, sizeof lines - at, "%s\n", line);
}

struct flushed {
    atomic_int done;
    int result;
    char why[512];
};

static void on_flushed(int result, void *user)
{
    struct flushed *flushed = user;
    flushed->result = result;
    snprintf(flushed->why, sizeof flushed->why, "%s", evbus_last_error());
    atomic_store(&flushed->done, 1);
}

static int flush_by(bool async, char why[512])
{
    struct flushed flushed = {0};
    if (!async) {
        int rc = evbus_flush(bus, suite_patience(SOON));
        snprintf(why, 512, "%s", evbus_last_error());
        return rc;
    }
    ck_assert_int_eq(evbus_flush_async(bus, on_flushed, &flushed), 0);
    expect_count(&flushed.done, 1, SOON);
    snprintf(why, 512, "%s", flushed.why);
    return flushed.result;
}

/* Redis is there, and publishing is faster. What one flush told the next does not. */
START_TEST(flush_tells_what_was_dropped)
{
    const char *full = _i / 2 ? "drop-newest" : "drop-oldest";
    char why[512];
    server = server_start(NULL);
    bus = server_bus(server, "outbox.full", full, "outbox.events", "100", NULL);
    expect_connected(bus, SOON);
    int64_t told = 0;
    for (int round = 0; round < 2; round++) {
        for (int n = 0; n < 20000; n++)
            ck_assert_int_gt(evbus_publish(bus, "t", "{}"), 0);
        int rc = flush_by(_i % 2, why);
        int64_t evicted = evbus_stat(bus, "evicted") - told;
        ck_assert_int_gt(evicted, 0);
        ck_assert_msg(rc == EVBUS_EFULL, "%lld events were dropped, and flush answers %d",
                      (long long)evicted, rc);
        ck_assert_msg(atoll(why) == evicted && strstr(why, "outbox.events"), "%lld: %s",
                      (long long)evicted, why);
        ck_assert_int_eq(flush_by(_i % 2, why), 0);
        ck_assert_int_eq(evbus_flush(bus, 0), 0);
        told += evicted;
    }
    bus_end(bus);
    server_free(server);
}
END_TEST

/* A flush that had no time leaves it to the next one; an event's own end is no loss. */
START_TEST(flush_tells_what_became_too_old)
{
    open_away("drop-oldest", "outbox.age", "150ms");
    for (int n = 0; n < 7; n++)
        ck_assert_int_gt(evbus_publish(bus, "t", "{}"), 0);
    for (int n = 0; n < 3; n++) {
        evbus_event *event = evbus_event_new("t");
        ck_assert_int_eq(evbus_event_set_ttl(event, 50), 0);
        ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
        evbus_event_unref(event);
    }
    int rc = evbus_flush(bus, 1);
    expect_stat(bus, "expired", 10, SOON);
    rc = rc == EVBUS_ETIMEDOUT ? evbus_flush(bus, suite_patience(SOON)) : rc;
    ck_assert_int_eq(rc, EVBUS_EFULL);
    ck_assert_msg(atoll(evbus_last_error()) == 7 && strstr(evbus_last_error(), "outbox.age"), "%s",
                  evbus_last_error());
    ck_assert_int_eq(evbus_flush(bus, 0), 0);
    bus_end(bus);
    server_free(server);
}
END_TEST

/* The end of the bus tells what it drops, once; and leaves the thread's last error alone. */
START_TEST(the_end_tells_what_it_drops)
{
    server = server_plan(false, NULL);
    bus = server_bus(server, "reconnect.max.retries", "0", NULL);
    ck_assert_int_eq(evbus_set_log(bus, EVBUS_LOG_WARNING, on_line, NULL), 0);
    for (int n = 0; n < 1000; n++)
        ck_assert_int_gt(_i ? publish_as(n + 1, 0, 0, 0) : evbus_publish(bus, "t", "{}"), 0);
    ck_assert_int_eq(evbus_close(bus, 50), EVBUS_ETIMEDOUT);
    char before[512];
    snprintf(before, sizeof before, "%s", evbus_last_error());
    bus_end(bus);
    ck_assert_str_eq(evbus_last_error(), before);
    const char *line = strstr(lines, "1000 events were dropped");
    ck_assert_msg(line != NULL, "no word of 1000 events: \"%s\"", lines);
    ck_assert_ptr_null(strstr(strchr(line, '\n'), "events were dropped"));
    server_free(server);
}
END_TEST

/* ---- every policy, under traffic, with a server that comes and goes ---- */

static void flap(const char *full, const char *resend)
{
    char what[64];
    server = server_start(NULL);
    bus = server_bus(server, "outbox.full", full, "publish.resend", resend, "outbox.events", "60",
                     "outbox.age", "80ms", "reconnect.backoff.max", "200ms", NULL);
    expect_connected(bus, SOON);
    struct traffic *traffic = traffic_start(bus, 500);
    for (int i = 0; i < suite_scaled(12); i++) {
        int64_t connects = evbus_stat(bus, "connects");
        int64_t errors = evbus_stat(bus, "connect_errors");
        if (i % 3 == 0) {
            server_kill(server);
            expect_stat(bus, "connect_errors", errors + 2, SOON);
            server_run(server);
        } else {
            ck_assert_int_ge(server_command(server, "CLIENT KILL TYPE normal"), 1);
        }
        expect_stat(bus, "connects", connects + 1, SOON);
        if (i % 3 == 2) {
            server_stop(server);
            int64_t refused = atomic_load(&traffic->refused),
                    sent = evbus_stat(bus, "published_local");
            struct wait wait = wait_for(SOON);
            while (evbus_stat(bus, "published_local") + atomic_load(&traffic->refused) <
                       sent + refused + 300 &&
                   wait_more(&wait))
                ;
            server_continue(server);
        }
    }
    traffic_stop(traffic);
    snprintf(what, sizeof what, "outbox.full=%s publish.resend=%s", full, resend);
    printf("figure: %s: refused %d, dropped_away %lld\n", what, atomic_load(&traffic->refused),
           (long long)evbus_stat(bus, "dropped_away"));
    traffic_expect_even(traffic, what);
    if (!strcmp(resend, "yes"))
        ck_assert_int_eq(atomic_load(&traffic->outcomes[EVBUS_UNKNOWN]), 0);
    bus_end(bus);
    traffic_free(traffic);
    server_free(server);
}

static long peer_received(struct peer *peer, long *doubled_there)
{
    long received, reordered, foreign;
    ck_assert_int_eq(sscanf(peer_ask(peer, "totals"), "%ld %ld %ld %ld", &received, doubled_there,
                            &reordered, &foreign),
                     4);
    return received;
}

static void await_peer(struct peer *peer, long count)
{
    long doubled_there;
    struct wait wait = wait_for(SOON);
    while (peer_received(peer, &doubled_there) < count && wait_more(&wait))
        ;
    ck_assert_int_eq(peer_received(peer, &doubled_there), count);
    ck_assert_int_eq(doubled_there, 0);
}

/* Refused for now, unlike those behind them, and the link breaks before this is known. Nobody kept
 * them: the other process hears them late, but once. */
START_TEST(refused_unseen)
{
    char port[8];
    struct middle *middle = middle_start();
    server = server_start(NULL);
    struct middle_act act = {.kind = MIDDLE_PASS, .path = server->socket};
    middle_become(middle, &act, NULL);
    snprintf(port, sizeof port, "%d", middle_port(middle));
    bus = bus_with("redis.port", port, "history.enabled", "no", "reconnect.backoff", "1ms", NULL);
    struct peer *peer = peer_start(server, "");
    peer_ask(peer, "record t size=1000");
    peer_ask(peer, "connected %d", suite_patience(SOON));
    expect_connected(bus, SOON);
    publish_as(1, 0, 0, 0);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    middle_mute(middle);
    publish_as(2, 0, 0, 0); /* done, and not answered */
    await_peer(peer, 2);
    server_be_busy(server);
    for (int n = 3; n <= 20; n++)
        publish_as(n, 0, 0, 0);
    struct wait wait = wait_for(SOON);
    while (!middle_got(middle, "\"n\":20,") && wait_more(&wait))
        ;
    ck_assert_int_eq(server_command(server, "PING"), -1); /* comes behind them, and is answered */
    server_be_calm(server);
    for (int n = 21; n <= 30; n++)
        publish_as(n, 0, 0, 0);
    await_peer(peer, 12);
    middle_cut(middle);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    await_peer(peer, 30);
    expect_outcomes(1, 30, EVBUS_ACKED);
    ck_assert_int_eq(evbus_stat(bus, "resent"), 29);
    peer_stop(peer);
    close_even(30);
    middle_free(middle);
}
END_TEST

START_TEST(accounts_of_every_policy)
{
    static const char *const policies[] = {"drop-oldest", "drop-newest", "reject", "off"};
    flap(policies[_i / 2], _i % 2 ? "no" : "yes");
}
END_TEST

/* With history, and without it. */
static void add_both(Suite *suite, const char *name, const TTest *test)
{
    TCase *tcase = tcase_create(name);
    suite_set_timeout(tcase, 40);
    tcase_add_loop_test(tcase, test, 0, 2);
    suite_add_tcase(suite, tcase);
}

int main(int argc, char **argv)
{
    Suite *suite = suite_create("outbox");
    TCase *policies = tcase_create("accounts_of_every_policy");
    suite_add(suite, "drop_oldest_keeps_exactly_the_newest", drop_oldest_keeps_exactly_the_newest,
              40);
    suite_add(suite, "drop_newest_keeps_the_oldest", drop_newest_keeps_the_oldest, 30);
    TCase *flood = tcase_create("sends_during_a_flood");
    suite_set_timeout(flood, 30);
    tcase_add_loop_test(flood, sends_during_a_flood, 0, sizeof floods / sizeof floods[0]);
    suite_add_tcase(suite, flood);
    suite_add(suite, "reject_says_so", reject_says_so, 30);
    suite_add(suite, "off_keeps_nothing", off_keeps_nothing, 30);
    suite_add(suite, "limit_of_bytes", limit_of_bytes, 40);
    suite_add(suite, "limits_are_named", limits_are_named, 30);
    suite_add(suite, "limit_of_age", limit_of_age, 30);
    suite_add(suite, "time_to_live_of_an_event", time_to_live_of_an_event, 30);
    add_both(suite, "written_is_never_dropped", written_is_never_dropped);
    add_both(suite, "no_resend_means_unknown", no_resend_means_unknown);
    suite_add(suite, "refused_unseen", refused_unseen, 30);
    suite_add(suite, "freed_with_a_full_outbox", freed_with_a_full_outbox, 30);
    TCase *flush = tcase_create("flush_tells_what_was_dropped");
    suite_set_timeout(flush, 40);
    tcase_add_loop_test(flush, flush_tells_what_was_dropped, 0, 4);
    suite_add_tcase(suite, flush);
    suite_add(suite, "flush_tells_what_became_too_old", flush_tells_what_became_too_old, 30);
    add_both(suite, "the_end_tells_what_it_drops", the_end_tells_what_it_drops);
    suite_set_timeout(policies, 60);
    tcase_add_loop_test(policies, accounts_of_every_policy, 0, 8);
    suite_add_tcase(suite, policies);
    return suite_run(suite, argc, argv);
}
