/*
 * it_outbox_restore.c - events from outbox.file behave like fresh ones, under changed settings too,
 * and the file has the stated capacity.
 */
#include "harness/bus.h"
#include "harness/callbacks.h"
#include "harness/cluster.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { TYPES = 6, EACH = 20 };

static const char *const types[TYPES] = {"a.b", "b", "shop:order", "c.d", "e/f", "events:g"};
static char file[200], nowhere[200], no_cluster[64];
static struct recorder seen;

static void begin(void)
{
    snprintf(file, sizeof file, "%s/outbox-%d", suite_folder(), (int)getpid());
    snprintf(nowhere, sizeof nowhere, "unix://%s/nowhere", suite_folder());
    snprintf(no_cluster, sizeof no_cluster, "redis-cluster://127.0.0.1:%d", server_free_port());
    recorder_init(&seen);
}

static void end(void)
{
    recorder_fini(&seen);
    unlink(file);
}

/* A bus with the file, whose Redis is unreachable. */
#define OFFLINE(url, ...)                                                                          \
    bus_with("redis.url", url, "outbox.file", file, "outbox.sync", "none", __VA_ARGS__)

static void publish(evbus *bus, int type, int from, int to)
{
    for (int n = from; n <= to; n++)
        ck_assert_msg(publish_numbered(bus, types[type], type, n) > 0, "event %d: %s", n,
                      evbus_last_error());
}

static void expect_all(int type_count, int each)
{
    int last[TYPES];
    for (int i = 0; i < type_count; i++)
        last[i] = each;
    for (struct wait w = wait_for(SOON);
         recorder_received(&seen) < (long)type_count * each && wait_more(&w);)
        continue;
    recorder_expect_perfect(&seen, "the subscriber", type_count, last);
}

START_TEST(group_gets_events_without_history)
{
    struct server *server = server_start(NULL);
    evbus *to = server_bus(server, NULL);
    bus_subscribe(to, types[0], "group=g", recorder_handle, &seen);
    expect_connected(to, SOON);
    evbus *from = OFFLINE(nowhere, "history.exclude", types[0], NULL);
    publish(from, 0, 1, EACH);
    bus_end(from);
    from = server_bus(server, "outbox.file", file, NULL);
    expect_all(1, EACH);
    ck_assert_int_eq(evbus_flush(from, SOON), 0);
    ck_assert_int_eq(evbus_stat(from, "acked"), EACH);
    expect_accounts(from);
    bus_end(from);
    bus_end(to);
    server_free(server);
}
END_TEST

/* Plain events, coalesced ones, and those that may replace a scheduled event. */
START_TEST(backlog_limit_does_not_discard_restored_events)
{
    struct server *server = server_start(NULL);
    evbus *to = server_bus(server, NULL);
    must_subscribe(to, types[0], "group=g", recorder_handle, &seen);
    ck_assert_int_eq(evbus_group_limit(to, types[0], "g", 2, suite_patience(SOON)), 1);
    evbus *from = OFFLINE(nowhere, NULL);
    for (int n = 1; n <= EACH; n++) {
        evbus_event *event = event_numbered(types[0], 0, n, 0);
        char id[16];
        snprintf(id, sizeof id, "job-%d", n);
        if (_i == 2)
            ck_assert(evbus_event_set_id(event, id) == 0 && evbus_event_set_delay(event, 0) == 0);
        ck_assert_int_gt(evbus_publish_event(from, event, 0), 0);
        evbus_event_unref(event);
    }
    bus_end(from);
    from =
        server_bus(server, "outbox.file", file, "publish.coalesce", _i == 1 ? "yes" : "no", NULL);
    ck_assert_int_eq(evbus_flush(from, suite_patience(SOON)), 0);
    expect_all(1, EACH);
    bus_end(from);
    bus_end(to);
    server_free(server);
}
END_TEST

static void copy_outbox(const char *path)
{
    char block[4096];
    FILE *in = fopen(file, "rb"), *out = fopen(path, "wb");
    ck_assert(in && out && chmod(path, 0600) == 0);
    while (!feof(in) && !ferror(in)) {
        size_t length = fread(block, 1, sizeof block, in);
        ck_assert(fwrite(block, 1, length, out) == length);
    }
    ck_assert(!ferror(in) && fclose(in) == 0 && fclose(out) == 0);
}

/* The earlier process may have learned of the refusal, and published the event again. */
START_TEST(earlier_refusal_stands_and_causes_a_gap)
{
    char copy[sizeof file + 8];
    struct server *server = server_start(NULL);
    evbus *to = server_bus(server, "redis.ping.interval", "200ms", NULL);
    must_subscribe(to, types[0], "group=g", recorder_handle, &seen);
    ck_assert_int_eq(evbus_group_pause(to, types[0], "g", suite_patience(SOON)), 1);
    ck_assert_int_eq(evbus_group_limit(to, types[0], "g", 1, suite_patience(SOON)), 1);
    evbus *from = server_bus(server, "outbox.file", file, "redis.ping.timeout", "30s", NULL);
    publish(from, 0, 1, 1);
    ck_assert_int_eq(evbus_flush(from, suite_patience(SOON)), 0);

    /* The copy is what a crash leaves while the event awaits its reply. */
    server_stop(server);
    evbus_event *event = event_numbered(types[0], 0, 2, 0);
    ck_assert_int_gt(evbus_publish_report(from, event, 0, report_ignore, NULL), 0);
    evbus_event_unref(event);
    snprintf(copy, sizeof copy, "%s.copy", file);
    copy_outbox(copy);
    server_continue(server);
    expect_stat(from, "failed_redis", 1, SOON);
    bus_end(from);
    ck_assert_int_eq(evbus_stat(to, "gaps"), 0);

    ck_assert_int_eq(rename(copy, file), 0);
    from = server_bus(server, "outbox.file", file, NULL);
    ck_assert_int_eq(evbus_flush(from, suite_patience(SOON)), EVBUS_EFULL);
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "backlog limit"));
    expect_stat(to, "gaps", 1, SOON);
    bus_end(from);
    bus_end(to);
    server_free(server);
}
END_TEST

START_TEST(ttl_ends_after_restart)
{
    evbus *bus = OFFLINE(nowhere, NULL);
    for (int n = 1; n <= 3; n++) {
        evbus_event *event = event_numbered(types[0], 0, n, 10);
        ck_assert_int_eq(evbus_event_set_ttl(event, n == 2 ? 3600000 : 1500), 0);
        ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
        evbus_event_unref(event);
    }
    int64_t expired = evbus_stat(bus, "expired"); /* on a very slow machine */
    bus_end(bus);
    bus = OFFLINE(nowhere, "outbox.age", "1ms", NULL);
    expect_stat(bus, "expired", 2 - expired, SOON);
    bus_end(bus);
    bus = OFFLINE(nowhere, NULL);
    ck_assert_int_eq(evbus_stat(bus, "outbox_events"), 1);
    bus_end(bus);
}
END_TEST

START_TEST(drop_oldest_drops_restored_events_first)
{
    struct server *server = server_plan(false, NULL);
    evbus *from = OFFLINE(nowhere, NULL);
    publish(from, 1, 1, EACH);
    bus_end(from);
    from = OFFLINE(nowhere, "outbox.events", "20", "outbox.full", "drop-oldest", NULL);
    for (int n = 1; n <= EACH; n++) {
        publish(from, 0, n, n);
        expect_stat(from, "evicted", n, SOON);
    }
    bus_end(from);
    server_run(server);
    evbus *to = server_bus(server, NULL);
    bus_subscribe(to, ">", NULL, recorder_handle, &seen);
    expect_connected(to, SOON);
    from = server_bus(server, "outbox.file", file, NULL);
    expect_all(1, EACH);
    ck_assert(!recorder_has(&seen, 1, EACH));
    bus_end(from);
    bus_end(to);
    server_free(server);
}
END_TEST

static const char *const lower_limits[][2] = {{"outbox.events", "20"}, {"outbox.bytes", "64KiB"}};
enum { BACKLOG = 500 };

static void leave_backlog(void)
{
    evbus *bus = OFFLINE(nowhere, NULL);
    publish(bus, 0, 1, BACKLOG);
    bus_end(bus);
}

START_TEST(backlog_above_a_lowered_limit_is_sent_whole)
{
    struct server *server = server_start(NULL);
    evbus *to = server_bus(server, NULL);
    bus_subscribe(to, types[0], NULL, recorder_handle, &seen);
    expect_connected(to, SOON);
    leave_backlog();
    evbus *from =
        server_bus(server, "outbox.file", file, lower_limits[_i][0], lower_limits[_i][1], NULL);
    ck_assert_int_eq(evbus_flush(from, SOON), 0);
    expect_all(1, BACKLOG);
    bus_end(to);

    /* From now on the lower limit applies. */
    server_kill(server);
    expect_mode(from, EVBUS_MODE_DEGRADED, SOON);
    int rc = 0;
    for (int n = 1; n <= BACKLOG / 2 && rc >= 0; n++)
        rc = publish_numbered(from, types[0], 0, n);
    ck_assert_int_eq(rc, EVBUS_EPARTIAL);
    bus_end(from);
    server_free(server);
}
END_TEST

START_TEST(new_events_displace_a_large_backlog_one_by_one)
{
    leave_backlog();
    evbus *bus = OFFLINE(nowhere, "outbox.events", "20", "outbox.full", "drop-oldest", NULL);
    publish(bus, 1, 1, 2 * EACH);
    expect_stat(bus, "evicted", 2 * EACH, SOON);
    bus_end(bus);
    bus = OFFLINE(nowhere, NULL);
    ck_assert_int_eq(evbus_stat(bus, "outbox_events"), BACKLOG);
    bus_end(bus);
}
END_TEST

START_TEST(raised_limit_applies_despite_a_backlog)
{
    evbus *bus = OFFLINE(nowhere, "outbox.bytes", "64KiB", NULL);
    publish(bus, 0, 1, EACH);
    bus_end(bus);
    bus = OFFLINE(nowhere, "outbox.bytes", "4MiB", NULL);
    publish(bus, 0, EACH + 1, BACKLOG);
    bus_end(bus);
    struct server *server = server_start(NULL);
    evbus *to = server_bus(server, NULL);
    bus_subscribe(to, types[0], NULL, recorder_handle, &seen);
    expect_connected(to, SOON);
    bus = server_bus(server, "outbox.file", file, NULL);
    expect_all(1, BACKLOG);
    bus_end(bus);
    bus_end(to);
    server_free(server);
}
END_TEST

/* Without a file, with a drained one, and with a backlog whose owner holds the lock. */
START_TEST(local_only_bus_warns_of_a_backlog)
{
    log_watch(NULL);
    evbus *owner = _i ? OFFLINE(nowhere, NULL) : NULL;
    if (_i == 2)
        publish(owner, 0, 1, EACH);
    bus_end(OFFLINE(nowhere, "bus.mode", "local-only", NULL));
    ck_assert_int_eq(log_count("events are not sent"), _i == 2);
    ck_assert_int_eq(access(file, F_OK), _i ? 0 : -1);
    if (owner)
        bus_end(owner);
}
END_TEST

/* Without the permission to run scripts, fresh events are sent by PUBLISH. */
START_TEST(sent_without_scripts)
{
    struct server *server = server_start(NULL);
    ck_assert_int_ge(server_command(server, "ACL SETUSER plain on >pw ~* &* +@all -@scripting"), 0);
    evbus *to = server_bus(server, NULL);
    bus_subscribe(to, types[0], NULL, recorder_handle, &seen);
    expect_connected(to, SOON);
    evbus *from = OFFLINE(nowhere, NULL);
    publish(from, 0, 1, EACH);
    bus_end(from);
    from = server_bus(server, "outbox.file", file, "redis.username", "plain", "redis.password",
                      "pw", NULL);
    expect_all(1, EACH);
    expect_stat(from, "acked", EACH, SOON);
    bus_end(from);
    bus_end(to);
    ck_assert_int_ge(server_command(server, "ACL LOG RESET"), 0);
    server_free(server);
}
END_TEST

static const struct change {
    bool from_cluster, to_cluster;
    const char *key, *before, *after;
} changes[] = {
    {false, false, "key.prefix", "evbus:", "new:"},
    {false, false, "channel.prefix", "evbus:events:", ""},
    {false, false, "channel.prefix", "", "shop:"},
    {false, true, "key.prefix", "evbus:", "evbus:"},
    {true, false, "key.prefix", "evbus:", "evbus:"},
    {true, true, "key.prefix", "evbus:", "new:"},
};

/* Two processes leave events of several types; the last of each type is scheduled. */
static void leave_events(const struct change *change)
{
    for (int half = 0; half < 2; half++) {
        evbus *bus =
            OFFLINE(change->from_cluster ? no_cluster : nowhere, change->key, change->before, NULL);
        for (int n = half * EACH / 2 + 1; n <= (half + 1) * EACH / 2; n++)
            for (int type = 0; type < TYPES; type++) {
                evbus_event *event = event_numbered(types[type], type, n, 10);
                if (n == EACH)
                    ck_assert_int_eq(evbus_event_set_delay(event, 300), 0);
                ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
                evbus_event_unref(event);
            }
        bus_end(bus);
    }
}

START_TEST(sent_by_changed_settings)
{
    const struct change *change = &changes[_i];
    struct cluster cluster;
    struct server *server = NULL;
    char url[200];
    if (change->to_cluster) {
        cluster_start(&cluster, 1, false);
        snprintf(url, sizeof url, "%s", cluster.url);
    } else {
        server = server_start(NULL);
        snprintf(url, sizeof url, "unix://%s", server->socket);
    }
    leave_events(change);
    evbus *to = bus_with("redis.url", url, change->key, change->after, NULL);
    for (int type = 0; type < TYPES; type++)
        bus_subscribe(to, types[type], type % 2 ? "group=g" : NULL, recorder_handle, &seen);
    expect_connected(to, SOON);
    log_watch(NULL);
    evbus *from = bus_with("redis.url", url, "outbox.file", file, change->key, change->after, NULL);
    expect_all(TYPES, EACH);
    ck_assert_int_eq(log_count("120 events were published with another"), 1);
    bus_end(from);
    bus_end(to);
    if (server)
        server_free(server);
    else
        cluster_free(&cluster);
}
END_TEST

/* The envelope then has the attribute where the type would be. */
START_TEST(type_attribute_does_not_change_the_channel)
{
    struct server *server = server_start(NULL);
    evbus *to = server_bus(server, NULL);
    bus_subscribe(to, "a.b", NULL, recorder_handle, &seen);
    expect_connected(to, SOON);
    evbus *from = OFFLINE(nowhere, "wire.attributes", "beside", NULL);
    evbus_event *event = event_numbered("a.b", 0, 1, 10);
    ck_assert_int_eq(evbus_event_set_attr(event, "type", "b"), 0);
    ck_assert_int_gt(evbus_publish_event(from, event, 0), 0);
    evbus_event_unref(event);
    bus_end(from);
    from = server_bus(server, "outbox.file", file, "wire.attributes", "beside", NULL);
    expect_all(1, 1);
    bus_end(from);
    bus_end(to);
    server_free(server);
}
END_TEST

START_TEST(one_type_in_a_cluster_has_the_whole_capacity)
{
    evbus *bus = OFFLINE(no_cluster, "outbox.bytes", "4MiB", "outbox.full", "reject", NULL);
    int count = 0;
    while (publish_numbered(bus, types[0], 0, count + 1) > 0)
        count++;
    ck_assert_msg(strstr(evbus_last_error(), "the outbox is full"), "%s", evbus_last_error());
    bus_end(bus);
    bus = OFFLINE(no_cluster, "outbox.bytes", "4MiB", NULL);
    ck_assert_int_eq(evbus_stat(bus, "outbox_events"), count);
    bus_end(bus);
}
END_TEST

/* Events in flight when the connection breaks are never dropped, and stay the file's oldest. */
START_TEST(unanswered_events_do_not_block_drop_oldest)
{
    struct server *server = server_start(NULL);
    evbus *bus = server_bus(server, "outbox.file", file, "outbox.bytes", "64KiB", "outbox.events",
                            "16", "outbox.full", "drop-oldest", NULL);
    expect_connected(bus, SOON);
    publish(bus, 1, 1, 1); /* so that the scripts' bytes cannot pass for those of the next event */
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    server_stop(server);
    int64_t written = evbus_stat(bus, "bytes_out");
    publish(bus, 0, 1, 1);
    expect_stat(bus, "bytes_out", written + 200, SOON);
    server_kill(server);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    for (int n = 2; n <= 600; n++) {
        publish(bus, 0, n, n);
        expect_stat(bus, "evicted", n - 16, SOON);
    }
    bus_end(bus);
    server_run(server);
    evbus *to = server_bus(server, NULL);
    bus_subscribe(to, types[0], NULL, recorder_handle, &seen);
    expect_connected(to, SOON);
    bus = server_bus(server, "outbox.file", file, NULL);
    for (struct wait w = wait_for(SOON); !recorder_has(&seen, 0, 600) && wait_more(&w);)
        continue;
    ck_assert(recorder_has(&seen, 0, 1) && recorder_has(&seen, 0, 600));
    bus_end(bus);
    bus_end(to);
    ck_assert_int_eq(seen.reordered, 0);
    server_free(server);
}
END_TEST

START_TEST(truncated_while_open)
{
    log_watch(NULL);
    evbus *bus = OFFLINE(nowhere, "outbox.sync", _i ? "interval" : "none", NULL);
    publish(bus, 0, 1, EACH);
    ck_assert_int_eq(truncate(file, 0), 0);
    publish(bus, 0, EACH + 1, 2 * EACH);
    if (_i)
        EXPECT_SOON(log_count("truncated the file") >= 1);
    bus_end(bus);
    ck_assert_int_eq(log_count("truncated the file"), 1);
    bus = OFFLINE(nowhere, NULL);
    ck_assert_int_eq(evbus_stat(bus, "outbox_events"), EACH);
    ck_assert_int_eq(log_count("about 20 events are damaged"), 1);
    ck_assert_int_eq(evbus_stat(bus, "failed_redis"), EACH);
    expect_accounts(bus);
    bus_end(bus);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("outbox restore");
    suite_use_fixture(begin, end);
    suite_add(suite, NULL, group_gets_events_without_history, 90);
    suite_add_loop(suite, NULL, backlog_limit_does_not_discard_restored_events, 90, 3);
    suite_add(suite, NULL, earlier_refusal_stands_and_causes_a_gap, 90);
    suite_add(suite, NULL, ttl_ends_after_restart, 90);
    suite_add(suite, NULL, drop_oldest_drops_restored_events_first, 90);
    suite_add_loop(suite, NULL, backlog_above_a_lowered_limit_is_sent_whole, 90, 2);
    suite_add(suite, NULL, new_events_displace_a_large_backlog_one_by_one, 90);
    suite_add(suite, NULL, raised_limit_applies_despite_a_backlog, 90);
    suite_add_loop(suite, NULL, local_only_bus_warns_of_a_backlog, 90, 3);
    suite_add(suite, NULL, sent_without_scripts, 90);
    suite_add_loop(suite, NULL, sent_by_changed_settings, 90, sizeof changes / sizeof changes[0]);
    suite_add(suite, NULL, type_attribute_does_not_change_the_channel, 90);
    suite_add(suite, NULL, one_type_in_a_cluster_has_the_whole_capacity, 90);
    suite_add(suite, NULL, unanswered_events_do_not_block_drop_oldest, 90);
    suite_add_loop(suite, NULL, truncated_while_open, 90, 2);
    return suite_run(suite, argc, argv);
}
