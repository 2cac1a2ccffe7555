/* it_acl_restored.c - a refusal by Redis lasts no longer than its cause: a permission is removed
 * from a running bus and granted again, and the program does nothing. */
#include "fixtures/acl.h"
#include "harness/cluster.h"

static evbus *other; /* has every permission */
static atomic_int handled, gaps;

static int on_gap(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)user;
    gaps += strstr(evbus_event_data(event, NULL), "\"cause\":\"unkept\"") != NULL;
    return 0;
}

static int on_event(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)user;
    handled += strcmp(evbus_event_type(event), "t.a") == 0;
    return 0;
}

static void open_other(void)
{
    other = server_bus(server, "redis.ping.interval", "50ms", NULL);
    bus_subscribe(other, "evbus.gap", NULL, on_gap, NULL);
    expect_connected(other, SOON);
}

static void open_app(const char *rules, const char *key, const char *value)
{
    set_user("app", rules);
    bus = open_as("app", key, value);
    expect_connected(bus, SOON);
}

static void setup(void)
{
    handled = 0;
    gaps = 0;
    logged.text[0] = '\0';
    server = server_start(NULL);
    set_user("app", "on >secret ~* &* +@all");
    open_other();
}

static void teardown(void)
{
    bus_end(other);
    end();
}

static void subscribe(evbus *on, const char *options)
{
    expect_subscribed(bus_subscribe(on, "t.*", options, on_event, NULL), NULL);
}

static void expect_history(const char *state)
{
    char words[60];
    snprintf(words, sizeof words, "\"state\":\"%s\"}", state);
    expect_last_error(words);
}

static void publish_from_other(void)
{
    bus_publish(other, "t.a", "1");
    ck_assert_int_eq(evbus_flush(other, suite_patience(SOON)), 0);
}

static bool has_denied(void *unused)
{
    char *denied = server_text(server, "ACL LOG");
    bool any = denied[0];
    (void)unused;
    free(denied);
    return any;
}

static bool is_redis_6(void)
{
    char *info = server_text(server, "INFO server");
    bool found = strstr(info, "redis_version:6.") != NULL;
    free(info);
    return found;
}

static const char *const denials[] = {"-xadd", "-eval -evalsha", "resetkeys"};
static const char *const readers[] = {"group=g", "durable=d", "leader=l"};

START_TEST(events_wait_for_a_brief_denial)
{
    subscribe(other, "group=g");
    open_app("on", "bus.name", "app");
    expect_published("first", NULL);
    /* Redis 6.2 cannot deny XADD before the event is published. */
    set_user("app", _i == 0 && is_redis_6() ? "-eval -evalsha -xadd" : denials[_i]);
    for (int i = 0; i < 20; i++)
        bus_publish(bus, "t.a", "1");
    expect_logged("history refused");
    set_user("app", "+@all ~*");
    expect_count(&handled, 20, SOON);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    ck_assert_int_eq(evbus_stat(bus, "kept"), 21);
    ck_assert_int_eq(evbus_stat(bus, "disconnects"), 0);
    ck_assert_int_eq(gaps, 0);
}
END_TEST

START_TEST(events_are_published_after_a_lasting_denial)
{
    subscribe(other, NULL);
    open_app("on", "bus.name", "app");
    set_user("app", "-xadd");
    expect_published("t.a", NULL);
    expect_history("lacking");
    expect_count(&handled, 1, SOON);
    expect_heartbeats(10);
    ck_assert_int_eq(evbus_stat(bus, "disconnects"), 0);
    set_user("app", "+xadd");
    expect_history("on");
    expect_published("t.a", NULL);
    expect_count(&handled, 2, SOON);
    expect_heartbeats(4);
    ck_assert_int_eq(gaps, 0); /* a live subscription has missed nothing */
}
END_TEST

/* These keys are enough for a heartbeat, but not for storing an event. */
START_TEST(user_that_never_could_store_neither_waits_nor_reconnects)
{
    open_app("resetkeys ~evbus:history:*", "bus.name", "app");
    int64_t began_us = now_us();
    expect_published("t.a", NULL);
    ck_assert_int_lt(now_us() - began_us, 2900000);
    expect_history("lacking");
    expect_heartbeats(10);
    ck_assert_int_eq(evbus_stat(bus, "disconnects"), 0);
}
END_TEST

START_TEST(unstored_events_are_reported_to_a_running_reader)
{
    subscribe(other, readers[_i]);
    open_app(denials[_i], "reconnect.max.retries", "0");
    expect_published("t.a", NULL);
    set_user("app", "+@all ~*");
    expect_count(&gaps, 1, SOON);
    expect_history("on");
    int before = handled;
    expect_published("t.a", NULL);
    expect_count(&handled, before + 1, SOON);
    ck_assert_int_eq(evbus_stat(bus, "kept"), 1);
}
END_TEST

START_TEST(unstored_events_are_reported_to_a_stopped_reader)
{
    subscribe(other, readers[_i]);
    publish_from_other();
    expect_count(&handled, 1, SOON);
    ck_assert_int_eq(evbus_close(other, suite_patience(SOON)), 0);
    bus_end(other);
    open_app("-xadd", "bus.name", "app");
    expect_published("t.a", NULL);
    expect_history("lacking"); /* with Redis 6.2, the state changes after the report */
    set_user("app", "+xadd");
    expect_history("on");
    expect_published("t.a", NULL);
    for (int start = 1; start <= 2; start++) { /* only the first start crosses the gap */
        if (start == 2)
            bus_end(other);
        open_other();
        subscribe(other, readers[_i]);
        expect_published("t.a", NULL);
        expect_count(&handled, 2 + start, SOON);
        ck_assert_int_eq(evbus_close(other, suite_patience(SOON)), 0);
        ck_assert_int_eq(gaps, 1);
    }
}
END_TEST

START_TEST(reader_resumes_when_its_channels_are_restored)
{
    open_app("on", "lease.ttl", "1s");
    subscribe(bus, readers[_i]);
    set_user("app", "resetchannels");
    server_command(server, "CLIENT KILL USER app"); /* Redis 6.2 does not always do that */
    expect_stat(bus, "connects", 2, SOON);
    publish_from_other();
    expect_heartbeats(10);
    int64_t disconnects = evbus_stat(bus, "disconnects");
    int64_t attempts = disconnects + evbus_stat(bus, "connect_errors");   /* a killed handshake */
    ck_assert_int_le(evbus_stat(bus, "refused_subscriptions"), attempts); /* without retries */
    set_user("app", "&*");
    expect_count(&handled, 1, SOON);
    publish_from_other();
    expect_count(&handled, 2, SOON);
    expect_heartbeats(4);
    ck_assert_int_eq(evbus_stat(bus, "disconnects"), disconnects);
}
END_TEST

START_TEST(reader_resumes_when_the_history_is_restored)
{
    open_app("on", "lease.ttl", "1s");
    subscribe(bus, readers[_i]);
    set_user("app", "-eval -evalsha");
    server_command(server, "CLIENT KILL USER app");
    expect_history("lacking");
    set_user("app", "+@all");
    expect_history("on");
    publish_from_other();
    expect_count(&handled, 1, SOON);
}
END_TEST

START_TEST(groups_are_reached_again_without_the_history)
{
    expect_subscribed(bus_subscribe(other, "t.a", "group=g", on_event, NULL), NULL);
    open_app("-eval -evalsha", "history.enabled", "no");
    expect_published("t.a", "+eval");
    set_user("app", "+@all");
    expect_stat(bus, "connects", 2, SOON);
    expect_published("t.a", NULL);
    expect_count(&handled, 1, SOON);
}
END_TEST

START_TEST(scheduled_events_resume)
{
    static const char *const rules[] = {"-zrange", "-zremrangebyscore"};
    ck_assert_int_eq(evbus_close(other, suite_patience(SOON)), 0);
    open_app(rules[_i], "bus.name", "app");
    subscribe(bus, NULL);
    evbus_event *event = evbus_event_new("t.a");
    ck_assert_int_eq(evbus_event_set_delay(event, 100), 0);
    ck_assert_int_gt(evbus_publish_report(bus, event, 0, on_report, NULL), 0);
    evbus_event_unref(event);
    ck_assert(until(has_denied, NULL, SOON));
    expect_logged("scheduled events are not published");
    set_user("app", "+@all");
    expect_count(&handled, 1, SOON);
}
END_TEST

START_TEST(cluster_regains_channels_and_history)
{
    struct cluster cluster;
    struct server *standalone = server;
    cluster_start(&cluster, 1, false);
    server = cluster.node[0];
    set_user("app", "on >secret ~* &* +@all -xadd -ssubscribe");
    bus = bus_with("redis.url", cluster.url, "redis.username", "app", "redis.password", "secret",
                   "redis.ping.interval", "50ms", "redis.ping.timeout", "2s", NULL);
    evbus_sub *sub = bus_subscribe(bus, "t.a", "scope=redis", on_event, NULL);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), EVBUS_EDENIED);
    expect_history("lacking");
    set_user("app", "+ssubscribe");
    struct wait wait = wait_for(SOON);
    while (evbus_sub_wait(sub, 0) != 0 && wait_more(&wait))
        ;
    expect_subscribed(sub, NULL);
    set_user("app", "+xadd");
    expect_history("on");
    expect_published("t.a", NULL);
    ck_assert_int_eq(evbus_stat(bus, "kept"), 1);
    bus_end(bus);
    cluster_free(&cluster);
    server = standalone;
    bus = server_bus(server, NULL); /* for teardown() */
}
END_TEST

int main(int argc, char **argv)
{
    ping_timeout_ms = suite_stretched(300);
    Suite *suite = suite_create("restored permissions");
    suite_use_fixture(setup, teardown);
    suite_add_loop(suite, "brief", events_wait_for_a_brief_denial, 60, 3);
    suite_add(suite, "lasting", events_are_published_after_a_lasting_denial, 60);
    suite_add(suite, "never", user_that_never_could_store_neither_waits_nor_reconnects, 60);
    suite_add_loop(suite, "running", unstored_events_are_reported_to_a_running_reader, 60, 3);
    suite_add_loop(suite, "stopped", unstored_events_are_reported_to_a_stopped_reader, 60, 3);
    suite_add_loop(suite, "channels", reader_resumes_when_its_channels_are_restored, 60, 3);
    suite_add_loop(suite, "history", reader_resumes_when_the_history_is_restored, 60, 3);
    suite_add(suite, "groups", groups_are_reached_again_without_the_history, 60);
    suite_add_loop(suite, "scheduled", scheduled_events_resume, 60, 2);
    suite_add(suite, "cluster", cluster_regains_channels_and_history, 60);
    return suite_run(suite, argc, argv);
}
