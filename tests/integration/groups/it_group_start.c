/* it_group_start.c - where a new group starts: with from=, and while Redis is unreachable. */
#include "fixtures/group_report.h"
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/commandstats.h"
#include "harness/must.h"
#include "harness/peer.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { KEYS = 10, WINDOW = 512 };

#define REGISTRY "evbus:group:{0}"
#define HISTORY  "evbus:history:{0}"

static const struct kind {
    const char *pattern, *options, *coalesce;
    bool is_ordered;
} kinds[] = {
    {"job.run", "", "no", false},
    {"job.*", "key=attr:customer", "no", true},
    {"job.run", "", "yes", false},
    {"job.*", "key=attr:customer", "yes", true},
};
enum { KINDS = sizeof kinds / sizeof kinds[0], PLAIN_KINDS = 2 };

static const struct kind *kind;
static struct server *server;
static evbus *publisher, *worker;
static struct recorder handled;
static int published[KEYS], total;
static atomic_int gaps;
static char gap_cause[32];

static int note_gap(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    snprintf(gap_cause, sizeof gap_cause, "%s", evbus_event_field(event, "cause"));
    atomic_fetch_add(&gaps, 1);
    return 0;
}

/* Heartbeats are rare, so that copying cannot depend on them. */
static evbus *open_bus(const char *url, const char *sharding, const char *setting,
                       const char *value)
{
    evbus *bus =
        bus_with("redis.url", url, "cluster.sharding", sharding, "redis.ping.interval", "1m",
                 "group.reclaim", "1h", "publish.coalesce", kind->coalesce, setting, value, NULL);
    bus_subscribe(bus, "evbus.gap", NULL, note_gap, NULL);
    return bus;
}

static evbus *open_connected(const char *setting, const char *value)
{
    evbus *bus = open_bus(server->url, server_sharding(), setting, value);
    expect_connected(bus, SOON);
    return bus;
}

static void reset(int which)
{
    kind = &kinds[which];
    recorder_init(&handled);
    memset(published, 0, sizeof published);
    total = 0;
    atomic_store(&gaps, 0);
}

static void begin(int which)
{
    reset(which);
    server = server_start(NULL);
    publisher = open_connected(NULL, NULL);
    worker = open_connected(NULL, NULL);
}

static void end(void)
{
    bus_end(worker);
    bus_end(publisher);
    server_free(server);
    server = NULL;
    recorder_fini(&handled);
}

enum { JOBS_PER_OTHER = 50 };

/* Events of another type come in between. */
static void publish_from(evbus *bus, int count, int padding)
{
    for (int i = 0; i < count; i++) {
        char customer[12];
        int key = total++ % KEYS;
        evbus_event *event = event_numbered("job.run", key, ++published[key], padding);
        snprintf(customer, sizeof customer, "%d", key);
        ck_assert_int_eq(evbus_event_set_attr(event, "customer", customer), 0);
        must(evbus_publish_event(bus, event, 0) > 0);
        evbus_event_unref(event);
        if (total % JOBS_PER_OTHER == 1)
            ck_assert_int_gt(bus_publish(bus, "other", "{}"), 0);
        if (i % 5000 == 4999 || i == count - 1)
            must(evbus_flush(bus, suite_patience(SOON)) == 0);
    }
}

static void publish(int count)
{
    publish_from(publisher, count, 0);
}

static evbus_sub *subscribe(evbus *bus, const char *more)
{
    char options[200];
    snprintf(options, sizeof options, "group=g %s %s", kind->options, more);
    return bus_subscribe(bus, kind->pattern, options, recorder_handle, &handled);
}

static evbus_sub *join(evbus *bus, const char *more)
{
    return must_confirm(subscribe(bus, more));
}

static evbus_sub *join_with(const char *more, evbus_event_fn fn, void *user)
{
    char options[200];
    snprintf(options, sizeof options, "group=g from=all %s %s", kind->options, more);
    return must_confirm(bus_subscribe(worker, kind->pattern, options, fn, user));
}

static int wait_while_held(evbus_sub *sub, evbus_event *event, void *is_held)
{
    while (atomic_load((atomic_int *)is_held))
        nap_us(5000);
    return recorder_handle(sub, event, &handled);
}

static long long backlog(void)
{
    long long entries =
        server_command(server, "XLEN " REGISTRY ":g:evbus:events:%s", kind->pattern);
    long long rows =
        server_command(server, "ZCARD evbus:line:{0}:g:evbus:events:%s", kind->pattern);
    return entries > rows ? entries : rows;
}

static bool is_copying(void)
{
    char field[80];
    snprintf(field, sizeof field, "(missed) g:evbus:events:%s", kind->pattern);
    char *range = server_text(server, "HGET " REGISTRY " %s", field);
    bool found = strchr(range, '-') != NULL;
    free(range);
    return found;
}

/* Waits for as long as the members make progress. */
static void await_handled(long count)
{
    struct wait wait = wait_for(SOON);
    for (long seen = 0, now; (now = recorder_received(&handled)) < count; seen = now) {
        if (now > seen)
            wait = wait_for(SOON);
        if (!wait_more(&wait))
            ck_abort_msg("%ld of %ld events were handled", now, count);
    }
}

static void await_drained(void)
{
    for (struct wait wait = wait_for(SOON); server && (is_copying() || backlog() > 0);)
        ck_assert_msg(wait_more(&wait), "%lld jobs are left", backlog());
}

/* All events but the first `skipped` were handled once. */
static void expect_all_but(int skipped)
{
    await_handled(total - skipped);
    await_drained();
    ck_assert_int_eq(recorder_received(&handled), total - skipped);
    ck_assert_int_eq(handled.doubled + handled.foreign, 0);
    for (int i = skipped; i < total; i++)
        if (!recorder_has(&handled, i % KEYS, i / KEYS + 1))
            ck_abort_msg("event %d was not handled", i);
    if (kind->is_ordered)
        ck_assert_int_eq(handled.reordered, 0);
}

static void expect_all_without_gap(int skipped)
{
    expect_all_but(skipped);
    ck_assert_int_eq(atomic_load(&gaps), 0);
}

static void last_position(char out[64])
{
    char *text = server_text(server, "HGET " HISTORY ":state last");
    snprintf(out, 64, "%.*s", (int)strcspn(text, "\n"), text);
    free(text);
}

/* Creates the group with a member that takes one job and keeps it. */
static struct peer *start_stuck_member(void)
{
    struct peer *peer = peer_start(server, "redis.ping.interval=1m group.reclaim=1h "
                                           "group.consumer=stuck");
    peer_ask(peer, "hang %s group=g from=all deliver=workers size=1 %s", kind->pattern,
             kind->options);
    peer_ask(peer, "waited %d", suite_patience(SOON));
    return peer;
}

/* The successor has the same consumer name, and so gets the killed member's job at once. */
static void replace_stuck_member(struct peer *peer)
{
    peer_kill(peer);
    bus_end(worker);
    worker = open_connected("group.consumer", "stuck");
    join(worker, "");
}

/* ---- at the subscribe call ---- */

START_TEST(redis_starts_last)
{
    reset(_i);
    server = server_plan(false, NULL);
    worker = server_bus(server, "reconnect.backoff", "1h", "reconnect.backoff.max", "1h", NULL);
    bus_subscribe(worker, "evbus.gap", NULL, note_gap, NULL);
    subscribe(worker, "");
    expect_mode(worker, EVBUS_MODE_DEGRADED, SOON);
    server_run(server);
    publisher = open_connected(NULL, NULL);
    publish(3000);
    evbus_reconnect(worker);
    publish(100);
    expect_all_without_gap(0);
    end();
}
END_TEST

START_TEST(flushed_events_precede_the_start)
{
    begin(_i);
    publish(20);
    subscribe(worker, "from=now");
    publish(20);
    expect_all_without_gap(20);
    end();
}
END_TEST

START_TEST(without_history_nothing_is_copied)
{
    begin(0);
    bus_end(worker);
    worker = open_connected("history.enabled", "no");
    ck_assert_ptr_null(evbus_subscribe(worker, "job.run", "group=g from=all", note_gap, NULL));
    ck_assert_int_eq(evbus_last_code(), EVBUS_ENOTSUP);
    publish(20);
    join(worker, "");
    publish(20);
    expect_all_without_gap(20);
    end();
}
END_TEST

/* ---- in the past ---- */

static const struct {
    const char *from; /* NULL: the position of the 25th event */
    int skipped;
} starts[] = {{"all", 0}, {"1h", 0},   {"2001-01-01T00:00:00Z", 0}, {"1960-01-01T00:00:00Z", 0},
              {NULL, 25}, {"now", 60}, {"2201-01-01T00:00:00Z", 60}};
enum { STARTS = sizeof starts / sizeof starts[0] };

START_TEST(starts_at)
{
    char position[64], from[80];
    begin(_i % PLAIN_KINDS);
    publish_from(worker, 25, 0);
    last_position(position);
    publish_from(worker, 35, 0);
    const char *text = starts[_i / PLAIN_KINDS].from;
    snprintf(from, sizeof from, "from=%s", text ? text : position);
    join(worker, from);
    publish(20);
    expect_all_without_gap(starts[_i / PLAIN_KINDS].skipped);
    end();
}
END_TEST

START_TEST(an_age_excludes_older_events)
{
    begin(_i);
    server_command(server, "XADD " HISTORY " 1000-1 c evbus:events:job.run e {}");
    server_command(server, "HSET " HISTORY ":state last 1000-1");
    publish(20);
    join(worker, "from=1h");
    expect_all_without_gap(0);
    end();
}
END_TEST

START_TEST(an_existing_group_ignores_it)
{
    begin(_i);
    publish_from(worker, 20, 0);
    join(worker, "from=now");
    join(publisher, "from=all");
    publish(20);
    expect_all_without_gap(20);
    end();
}
END_TEST

START_TEST(rejoining_repeats_nothing)
{
    begin(_i);
    bus_end(worker);
    worker = open_connected("redis.ping.interval", "100ms");
    publish(20);
    join(worker, "from=all");
    expect_all_without_gap(0);
    ck_assert_int_gt(server_command(server,
                                    "DEL " REGISTRY " " REGISTRY ":g:evbus:events:%s "
                                    "evbus:feed:{0}:g:evbus:events:%s",
                                    kind->pattern, kind->pattern),
                     1);
    expect_count(&gaps, 1, SOON);
    publish(20);
    expect_all_but(0);
    end();
}
END_TEST

/* The deleted group is still listed for publishers when the new one is created. */
START_TEST(a_new_subscription_replays_into_a_deleted_group)
{
    begin(_i);
    join(worker, "");
    publish(2 * WINDOW);
    expect_all_without_gap(0);
    ck_assert_int_eq(evbus_close(worker, suite_patience(SOON)), 0);
    bus_end(worker);
    int deleted = evbus_group_delete(publisher, kind->pattern, "g", suite_patience(SOON));
    must(deleted == 0);
    recorder_fini(&handled);
    recorder_init(&handled);
    worker = open_connected(NULL, NULL);
    join(worker, "from=all");
    publish(100);
    expect_all_without_gap(0);
    end();
}
END_TEST

/* EVB_TEST_STORED sets the number of stored events. */
START_TEST(members_start_together)
{
    const char *given = getenv("EVB_TEST_STORED");
    int stored = given ? atoi(given) : suite_scaled(5000);
    begin(_i);
    evbus *members[] = {worker, open_connected(NULL, NULL), open_connected(NULL, NULL)};
    publish(stored);
    for (int i = 0; i < 3; i++)
        subscribe(members[i], "from=all");
    do
        publish(20);
    while (recorder_received(&handled) < stored && total < 2 * stored);
    expect_all_without_gap(0);
    bus_end(members[1]);
    bus_end(members[2]);
    end();
}
END_TEST

START_TEST(copying_is_paced_and_survives_a_kill)
{
    begin(_i);
    publish(6 * WINDOW);
    struct peer *peer = start_stuck_member();
    evbus *late = open_connected(NULL, NULL); /* a connecting bus catches the listed groups up */
    publish_from(late, 20, 0);
    ck_assert_int_le(backlog(), WINDOW + 2 + 20);
    ck_assert(is_copying());
    replace_stuck_member(peer);
    expect_all_without_gap(0);
    bus_end(late);
    end();
}
END_TEST

START_TEST(large_events_are_paced_by_size)
{
    begin(_i);
    publish_from(publisher, 60, 200000);
    struct peer *peer = start_stuck_member();
    EXPECT_SOON(backlog() >= 20);
    for (struct wait wait = watch_for(200); wait_more(&wait);)
        ck_assert_int_le(backlog(), 25);
    replace_stuck_member(peer);
    expect_all_without_gap(0);
    end();
}
END_TEST

START_TEST(half_of_a_limit_is_left_to_publishers)
{
    enum { LIMIT = 100 };
    begin(_i);
    publish(6 * WINDOW);
    struct peer *peer = start_stuck_member();
    ck_assert_int_eq(evbus_group_limit(publisher, kind->pattern, "g", LIMIT, suite_patience(SOON)),
                     1);
    replace_stuck_member(peer);
    await_handled(2 * WINDOW);
    EXPECT_SOON(backlog() <= LIMIT / 2);
    while (recorder_received(&handled) < 5 * WINDOW)
        ck_assert_int_le(backlog(), LIMIT / 2);
    publish(LIMIT / 2);
    expect_all_without_gap(0);
    ck_assert_int_eq(evbus_stat(publisher, "failed"), 0);
    end();
}
END_TEST

START_TEST(a_purge_ends_the_copy)
{
    begin(_i);
    publish(4 * WINDOW);
    struct peer *peer = start_stuck_member();
    peer_kill(peer);
    nap_us(2000); /* a purge ends at a millisecond */
    int purged = evbus_group_purge(publisher, kind->pattern, "g", suite_patience(SOON));
    must(purged > 0);
    publish(20);
    bus_end(worker);
    worker = open_connected("group.consumer", "stuck");
    join(worker, "from=all");
    await_handled(20);
    await_drained();
    ck_assert_int_le(recorder_received(&handled), 20 + 1); /* and the job that was in flight */
    for (int i = total - 20; i < total; i++)
        ck_assert(recorder_has(&handled, i % KEYS, i / KEYS + 1));
    ck_assert_int_eq(atomic_load(&gaps), 0);
    end();
}
END_TEST

/* ---- blocked keys and live traffic ---- */

static int fail_first_key(evbus_sub *sub, evbus_event *event, void *user)
{
    int key, number;
    return event_numbers(event, &key, &number) && key == 0 ? -1 : recorder_handle(sub, event, user);
}

static void join_with_failing_key(const char *options)
{
    bus_end(worker);
    worker = open_connected("group.retry.delay", "30m");
    join_with(options, fail_first_key, &handled);
}

/* With an exact type, each event of the key awaits its own retry. */
START_TEST(a_failing_key_does_not_stop_the_others)
{
    begin(_i);
    publish(KEYS * (WINDOW + 100));
    join_with_failing_key("");
    publish(KEYS);
    await_handled(total - published[0]);
    if (kind->is_ordered)
        ck_assert_int_eq(handled.reordered, 0);
    end();
}
END_TEST

/* The backlog has up to 8 MiB of blocked jobs, 4 MiB of waiting ones, and those in flight. Without
 * size=, the number in flight depends on the handler's speed. */
START_TEST(blocked_jobs_are_bounded_by_size)
{
    enum { BYTES = 200000, MIB = (1 << 20) / BYTES };
    begin(_i);
    for (int i = 1; i <= 20 * MIB; i++) {
        evbus_event *event = event_numbered("job.run", 0, i, BYTES);
        ck_assert_int_eq(evbus_event_set_attr(event, "customer", "0"), 0);
        ck_assert_int_gt(evbus_publish_event(publisher, event, 0), 0);
        evbus_event_unref(event);
        ck_assert_int_eq(evbus_flush(publisher, suite_patience(SOON)), 0);
    }
    join_with_failing_key("size=2");
    for (struct wait wait = wait_for(SOON); backlog() < 6 * MIB;)
        ck_assert_msg(wait_more(&wait), "only %lld jobs were copied", backlog());
    for (struct wait wait = watch_for(1000); wait_more(&wait);)
        ck_assert_int_le(backlog(), 14 * MIB);
    end();
}
END_TEST

/* Each live job publishes its successor, so the live backlog never shrinks. */
static int renew_live_job(evbus_sub *sub, evbus_event *event, void *user)
{
    if (event_number(event) > 0)
        return recorder_handle(sub, event, user);
    return evbus_publish(worker, "job.run", "{}") > 0 ? 0 : -1;
}

START_TEST(a_live_backlog_does_not_starve_the_copy)
{
    enum { LIVE = 2 * WINDOW, LIMIT = LIVE + WINDOW + 100 };
    begin(0);
    publish(3 * WINDOW);
    peer_kill(start_stuck_member());
    for (int i = 0; i < LIVE; i++)
        ck_assert_int_gt(bus_publish(publisher, "job.run", "{}"), 0);
    ck_assert_int_eq(evbus_flush(publisher, suite_patience(SOON)), 0);
    if (_i)
        ck_assert_int_eq(evbus_group_limit(publisher, "job.run", "g", LIMIT, suite_patience(SOON)),
                         1);
    bus_end(worker);
    worker = open_connected("group.consumer", "stuck");
    evbus_sub *sub = bus_subscribe(worker, "job.run", "group=g size=16", renew_live_job, &handled);
    for (struct wait wait = wait_for(SOON); recorder_received(&handled) < total;) {
        ck_assert_msg(wait_more(&wait), "%ld were handled", recorder_received(&handled));
        ck_assert_int_le(backlog(), LIMIT);
    }
    bus_unsubscribe(sub);
    end();
}
END_TEST

/* ---- figures ---- */

static double number_after(char *text, const char *name, char separator)
{
    const char *found = text ? strstr(text, name) : NULL;
    double number = found ? atof(strchr(found, separator) + 1) : -1;
    free(text);
    return number;
}

START_TEST(the_figures_show_uncopied_events)
{
    begin(_i);
    publish(2 * WINDOW);
    peer_kill(start_stuck_member());
    ck_assert(report_has(publisher, "\"copying\":true"));
    ck_assert_int_eq(evbus_group_pause(publisher, kind->pattern, "g", suite_patience(SOON)), 1);
    bus_end(worker);
    worker = open_connected("group.consumer", "stuck");
    join(worker, "");
    ck_assert(report_has(publisher, "\"copying\":true"));
    ck_assert_int_eq(evbus_group_resume(publisher, kind->pattern, "g", suite_patience(SOON)), 1);
    expect_all_without_gap(0);
    ck_assert(report_has(publisher, "\"copying\":false"));
    ck_assert(report_has(publisher, "\"oldest_ms\":0,"));
    end();
}
END_TEST

START_TEST(the_age_includes_uncopied_events)
{
    enum { AGE_MS = 1500 };
    begin(_i);
    publish(2 * WINDOW);
    nap_us(AGE_MS * 1000);
    peer_kill(start_stuck_member());
    char *report = evbus_groups_json(publisher, NULL, suite_patience(SOON));
    ck_assert_double_ge(number_after(report, "\"oldest_ms\"", ':'), AGE_MS);
    ck_assert_int_eq(evbus_group_pause(publisher, kind->pattern, "g", suite_patience(SOON)), 1);
    join(worker, "");
    char *metrics = evbus_metrics_text(worker);
    ck_assert_double_ge(number_after(metrics, "\nevbus_group_oldest_age_seconds{", ' '), 1);
    end();
}
END_TEST

static long long uncopied(void)
{
    char *report = evbus_groups_json(publisher, NULL, suite_patience(SOON));
    return (long long)number_after(report, "\"uncopied\"", ':');
}

/* Only a pattern group has to copy live events too. One event in 51 has another type. */
START_TEST(the_remainder_has_an_upper_bound)
{
    begin(_i);
    publish(4 * WINDOW);
    atomic_int is_held = 1;
    join_with("deliver=workers size=1", wait_while_held, &is_held);
    EXPECT_SOON(backlog() >= WINDOW);
    publish(100);
    long long most = total - backlog(), shown = uncopied(), left = total - backlog();
    ck_assert_int_ge(shown, left);
    ck_assert_int_le(shown, most + most / 50 + 2);
    EXPECT_SOON((long long)number_after(evbus_metrics_text(worker),
                                        "\nevbus_group_uncopied_events{", ' ') == uncopied());
    char *services = evbus_services_json(publisher, suite_patience(SOON));
    ck_assert_msg(services && strstr(services, "\"lagging\""), "%s", services);
    free(services);
    is_held = 0;
    expect_all_without_gap(0);
    ck_assert_int_eq(uncopied(), 0);
    end();
}
END_TEST

/* ---- retention ---- */

/* An entry nearly fills a size class of jemalloc, so its memory is similar with any allocator. */
enum { PADDING = 3250, STEP = 100, HISTORY_EVENTS = 2000 };

static const struct {
    const char *setting, *value;
} limits[] = {{"history.max.events", "2000"}, {"history.max.bytes", "8MiB"}};

static void begin_with_limit(int which, const char *setting, const char *value)
{
    reset(which);
    server = server_start(NULL);
    publisher = open_connected(setting, value);
    worker = open_connected(setting, value);
}

static void await_uncopied(long long most)
{
    for (struct wait wait = wait_for(SOON); uncopied() > most;)
        ck_assert_msg(wait_more(&wait), "%lld events are not copied", uncopied());
}

static long long with_other_events(long long jobs)
{
    return jobs + jobs / JOBS_PER_OTHER;
}

/* More than 8 MiB wait for their keys in the end. Each step waits until the history has room for
 * the next one, so that the verdict does not depend on when the worker's loop runs. */
START_TEST(a_hung_handler_loses_nothing)
{
    atomic_int is_held = 1;
    begin_with_limit(_i, limits[_i / PLAIN_KINDS].setting, limits[_i / PLAIN_KINDS].value);
    publish_from(publisher, 2 * WINDOW, PADDING);
    join_with("deliver=workers", wait_while_held, &is_held);
    while (total < (kind->is_ordered ? 3 : 2) * HISTORY_EVENTS) {
        publish_from(publisher, STEP, PADDING);
        long long live = kind->is_ordered ? 0 : total - 2 * WINDOW;
        long long most = HISTORY_EVENTS - with_other_events(live + STEP);
        await_uncopied(most > 0 ? most : 0);
    }
    long long left = uncopied(); /* a paced copy can also finish before 8 MiB are blocked */
    ck_assert_msg(left == 0 || left > HISTORY_EVENTS / 2, "only %lld events are uncopied", left);
    is_held = 0;
    expect_all_without_gap(0);
    end();
}
END_TEST

static void store_aged(int count, int minutes)
{
    long long ms = now_wall_us() / 1000 - minutes * 60000LL;
    for (int i = 0; i < count; i++)
        server_command(server, "XADD " HISTORY " %lld-%d c evbus:events:job.run e {}", ms, ++total);
    server_command(server, "HSET " HISTORY ":state last %lld-%d", ms, total);
}

/* A guest does not know history.ttl, and copies what a service's trimming waits for. */
START_TEST(events_are_copied_before_they_expire)
{
    enum { OLD = 3 * WINDOW, YOUNG = 6 * WINDOW };
    atomic_int is_held = 1;
    bool is_guest = _i >= PLAIN_KINDS;
    begin_with_limit(_i % PLAIN_KINDS, is_guest ? "bus.role" : "history.ttl",
                     is_guest ? "guest" : "1h");
    store_aged(OLD, is_guest ? 70 : 47);
    store_aged(YOUNG, 30);
    join_with("deliver=workers size=1", wait_while_held, &is_held);
    if (is_guest)
        bus_end(open_connected("history.ttl", "1h"));
    await_uncopied(YOUNG);
    /* An ordered group also copies the young events once its keys have been blocked for a second. */
    for (struct wait wait = watch_for(200); !kind->is_ordered && wait_more(&wait);)
        ck_assert_int_gt(uncopied(), 0);
    is_held = 0;
    end();
}
END_TEST

struct output {
    evbus *bus;
    int calls; /* that are still to publish */
};

/* Each of the first calls takes longer than the copy's longest wait, and fills 7% of the history. */
static int publish_slowly(evbus_sub *sub, evbus_event *event, void *user)
{
    struct output *output = user;
    if (output->calls-- > 0) {
        for (int i = 0; i < 36; i++) {
            evbus_event *other = event_numbered("other", 0, i, 64000);
            ck_assert_int_gt(evbus_publish_event(output->bus, other, 0), 0);
            evbus_event_unref(other);
        }
        if (output->bus != worker)
            ck_assert_int_eq(evbus_flush(output->bus, suite_patience(SOON)), 0);
        nap_us(140000);
    }
    return recorder_handle(sub, event, &handled);
}

START_TEST(a_slow_handler_on_the_loop_loses_nothing)
{
    begin_with_limit(1, "history.max.bytes", "32MiB");
    struct output output = {_i ? worker : publisher, 24};
    publish_from(publisher, 8 * WINDOW, PADDING);
    join_with("deliver=loop", publish_slowly, &output);
    expect_all_without_gap(0);
    end();
}
END_TEST

static int handle_slowly(evbus_sub *sub, evbus_event *event, void *user)
{
    nap_us(60000);
    return recorder_handle(sub, event, user);
}

/* The prefetched jobs wait for an overdue reply, but not beyond the connection or the bus. */
START_TEST(handlers_do_not_wait_for_a_lost_reply)
{
    begin_with_limit(0, "history.max.bytes", "8MiB");
    publish(2 * WINDOW);
    evbus_sub *member = join_with("deliver=loop size=16", handle_slowly, &handled);
    await_handled(8);
    server_stop(server);
    nap_us(300000);
    if (_i) {
        server_kill(server);
        EXPECT_SOON(evbus_sub_stat(member, "queued") <= 0);
    }
    end();
}
END_TEST

START_TEST(a_limit_and_a_full_redis_stop_an_urgent_copy)
{
    enum { LIMIT = 1400 };
    atomic_int is_held = 1;
    begin_with_limit(1, limits[0].setting, limits[0].value);
    publish(2 * WINDOW);
    join_with("deliver=workers size=1", wait_while_held, &is_held);
    EXPECT_SOON(backlog() >= WINDOW);
    ck_assert_int_eq(
        evbus_group_limit(publisher, "job.*", "g", _i ? 1 : LIMIT, suite_patience(SOON)), 1);
    publish(2 * HISTORY_EVENTS);
    long long most = _i ? backlog() : LIMIT / 2;
    if (_i) {
        server_command(server, "CONFIG SET maxmemory 1");
        ck_assert_int_eq(evbus_group_limit(publisher, "job.*", "g", 0, suite_patience(SOON)), 1);
    }
    EXPECT_SOON(backlog() >= most);
    for (struct wait wait = watch_for(300); wait_more(&wait);)
        ck_assert_int_eq(backlog(), most);
    is_held = 0;
    await_drained();
    expect_count(&gaps, 1, SOON);
    ck_assert_int_eq(handled.reordered + handled.doubled, 0);
    end();
}
END_TEST

/* ---- order ---- */

static const struct {
    const char *pattern, *options;
    int warnings;
} keyed[] = {{"job.run", "group=g deliver=workers key=attr:customer from=all", 1},
             {"job.run", "group=g deliver=workers key=attr:customer", 0},
             {"job.run", "group=g deliver=workers from=all", 0},
             {"glob:job.run", "group=g deliver=workers key=attr:customer from=all", 0}};

START_TEST(a_key_on_an_exact_type_warns)
{
    begin(0);
    publish_from(worker, 2 * WINDOW, 0);
    log_watch(worker);
    must_confirm(
        bus_subscribe(worker, keyed[_i].pattern, keyed[_i].options, recorder_handle, &handled));
    await_drained();
    end();
    ck_assert_int_eq(log_warnings("live events overtake stored ones"), keyed[_i].warnings);
}
END_TEST

/* Each heartbeat calls XINFO GROUPS. */
START_TEST(one_key_needs_no_heartbeat_for_each_job)
{
    begin(1);
    publish(4 * WINDOW);
    bus_subscribe(worker, "job.*", "group=g from=all key=all", recorder_handle, &handled);
    expect_all_without_gap(0);
    int calls = (int)server_calls(server, server_is_redis_6() ? "xinfo" : "xinfo|groups");
    ck_assert_msg(calls > 0 && calls < total / 2, "%d calls for %d jobs", calls, total);
    end();
}
END_TEST

/* ---- gaps ---- */

static void trim_up_to(const char *position)
{
    server_command(server, "XTRIM " HISTORY " MINID %s", position);
    ck_assert_int_eq(server_command(server, "XDEL " HISTORY " %s", position), 1);
}

static void expect_one_gap(void)
{
    expect_count(&gaps, 1, SOON);
    ck_assert_int_eq(atomic_load(&gaps), 1);
    ck_assert_str_eq(gap_cause, "trimmed");
}

/* from=all asks only for what the history still has. */
START_TEST(a_trimmed_start_is_a_gap)
{
    char position[64];
    bool wants_all = _i >= PLAIN_KINDS;
    begin(_i % PLAIN_KINDS);
    publish(30);
    last_position(position);
    publish(30);
    trim_up_to(position);
    join(worker, wants_all ? "from=all" : "from=1h");
    expect_all_but(30);
    if (wants_all)
        ck_assert_int_eq(atomic_load(&gaps), 0);
    else
        expect_one_gap();
    end();
}
END_TEST

START_TEST(trimming_before_the_first_connection_is_a_gap)
{
    char position[64];
    reset(_i);
    server = server_plan(false, NULL);
    worker = server_bus(server, "reconnect.backoff", "1h", "reconnect.backoff.max", "1h", NULL);
    bus_subscribe(worker, "evbus.gap", NULL, note_gap, NULL);
    subscribe(worker, "");
    expect_mode(worker, EVBUS_MODE_DEGRADED, SOON);
    server_run(server);
    publisher = open_connected(NULL, NULL);
    publish(30);
    last_position(position);
    publish(30);
    trim_up_to(position);
    evbus_reconnect(worker);
    expect_all_but(30);
    expect_one_gap();
    end();
}
END_TEST

/* Events since the subscribe call are owed to the group, even with from=all. */
START_TEST(trimming_before_the_join_is_a_gap)
{
    char position[64];
    atomic_int is_held = 0;
    begin(_i);
    bus_hold_loop(worker, &is_held);
    subscribe(worker, "from=all");
    publish(30);
    last_position(position);
    publish(30);
    trim_up_to(position);
    atomic_store(&is_held, 0);
    expect_all_but(30);
    expect_one_gap();
    end();
}
END_TEST

START_TEST(trimming_during_the_copy_is_a_gap)
{
    char position[64];
    begin(_i);
    publish(2 * WINDOW);
    last_position(position);
    publish(100);
    struct peer *peer = start_stuck_member();
    peer_kill(peer);
    long copied = backlog();
    trim_up_to(position);
    bus_end(worker);
    worker = open_connected("group.consumer", "stuck");
    join(worker, "");
    await_handled(copied + 100);
    await_drained();
    ck_assert_int_eq(recorder_received(&handled), copied + 100);
    expect_one_gap();
    end();
}
END_TEST

START_TEST(in_a_cluster)
{
    struct cluster cluster;
    reset(_i);
    cluster_start(&cluster, 3, false);
    const char *sharding = kind->is_ordered ? "no" : "yes";
    publisher = open_bus(cluster.url, sharding, NULL, NULL);
    publish(3 * WINDOW);
    worker = open_bus(cluster.url, sharding, NULL, NULL);
    subscribe(worker, "from=all");
    publish(100);
    expect_all_without_gap(0);
    bus_end(worker);
    bus_end(publisher);
    recorder_fini(&handled);
    cluster_free(&cluster);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("the start of a group");
    suite_add_loop(suite, NULL, redis_starts_last, 120, KINDS);
    suite_add_loop(suite, "flushed_events", flushed_events_precede_the_start, 120, PLAIN_KINDS);
    suite_add(suite, "without_history", without_history_nothing_is_copied, 120);
    suite_add_loop(suite, NULL, starts_at, 120, STARTS * PLAIN_KINDS);
    suite_add_loop(suite, "age", an_age_excludes_older_events, 120, PLAIN_KINDS);
    suite_add_loop(suite, "existing_group", an_existing_group_ignores_it, 120, PLAIN_KINDS);
    suite_add_loop(suite, "rejoining", rejoining_repeats_nothing, 120, PLAIN_KINDS);
    suite_add_loop(suite, "deleted_group", a_new_subscription_replays_into_a_deleted_group, 120,
                   PLAIN_KINDS);
    suite_add_loop(suite, "together", members_start_together, 120, KINDS);
    suite_add_loop(suite, "paced", copying_is_paced_and_survives_a_kill, 120, KINDS);
    suite_add_loop(suite, "large_events", large_events_are_paced_by_size, 120, PLAIN_KINDS);
    suite_add_loop(suite, "limit", half_of_a_limit_is_left_to_publishers, 120, PLAIN_KINDS);
    suite_add_loop(suite, "purge", a_purge_ends_the_copy, 120, PLAIN_KINDS);
    suite_add_loop(suite, "failing_key", a_failing_key_does_not_stop_the_others, 120, PLAIN_KINDS);
    suite_add_loop(suite, "blocked_size", blocked_jobs_are_bounded_by_size, 120, PLAIN_KINDS);
    suite_add_loop(suite, "live_backlog", a_live_backlog_does_not_starve_the_copy, 120, 2);
    suite_add_loop(suite, "figures", the_figures_show_uncopied_events, 120, PLAIN_KINDS);
    suite_add_loop(suite, "uncopied_age", the_age_includes_uncopied_events, 120, PLAIN_KINDS);
    suite_add_loop(suite, "remainder", the_remainder_has_an_upper_bound, 120, KINDS);
    suite_add_loop(suite, "hung", a_hung_handler_loses_nothing, 120, KINDS);
    suite_add_loop(suite, "expiry", events_are_copied_before_they_expire, 120, 2 * PLAIN_KINDS);
    suite_add_loop(suite, "slow_loop", a_slow_handler_on_the_loop_loses_nothing, 120, 2);
    suite_add_loop(suite, "lost_reply", handlers_do_not_wait_for_a_lost_reply, 120, 2);
    suite_add_loop(suite, "urgent_limit", a_limit_and_a_full_redis_stop_an_urgent_copy, 120, 2);
    suite_add_loop(suite, "key_warning", a_key_on_an_exact_type_warns, 120,
                   sizeof keyed / sizeof keyed[0]);
    suite_add(suite, "one_key", one_key_needs_no_heartbeat_for_each_job, 120);
    suite_add_loop(suite, "trimmed_start", a_trimmed_start_is_a_gap, 120, 2 * PLAIN_KINDS);
    suite_add_loop(suite, "trimmed_early", trimming_before_the_first_connection_is_a_gap, 120,
                   PLAIN_KINDS);
    suite_add_loop(suite, "trimmed_before_joining", trimming_before_the_join_is_a_gap, 120,
                   PLAIN_KINDS);
    suite_add_loop(suite, "trimmed_meanwhile", trimming_during_the_copy_is_a_gap, 120, PLAIN_KINDS);
    suite_add_loop(suite, NULL, in_a_cluster, 120, PLAIN_KINDS);
    return suite_run(suite, argc, argv);
}
