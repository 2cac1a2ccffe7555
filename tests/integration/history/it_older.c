/* it_older.c - a rollback brings a subscription no event from before its start, repeats none that a
 * predecessor has handled, and skips none that it may still need. */
#include "fixtures/crash.h"
#include "harness/clock.h"
#include "harness/middle.h"
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MEMBERS_BACK_MS = 3000 };

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static char handled[100]; /* the data of each event, which is one digit; under `lock` */
static atomic_bool is_stuck;

static void begin(void)
{
    crash_begin();
    handled[0] = '\0';
    is_stuck = false;
}

/* The event 0 fails while `is_stuck` is set. */
static int record(evbus_sub *, evbus_event *event, void *)
{
    const char *data = evbus_event_data(event, NULL);
    if (*data == '0' && is_stuck)
        return -1;
    pthread_mutex_lock(&lock);
    if (strlen(handled) + 1 < sizeof handled)
        strncat(handled, data, 1);
    pthread_mutex_unlock(&lock);
    return 0;
}

static bool has_handled(char digit)
{
    pthread_mutex_lock(&lock);
    bool has = strchr(handled, digit) != NULL;
    pthread_mutex_unlock(&lock);
    return has;
}

/* The event 9 follows all others. */
static void expect_handled(evbus *publisher, const char *expected)
{
    send_event(publisher, "door.set", "9");
    EXPECT_SOON(has_handled('9'));
    pthread_mutex_lock(&lock);
    ck_assert_str_eq(handled, expected);
    pthread_mutex_unlock(&lock);
}

static evbus *start_subscriber(const char *options)
{
    evbus *bus = open_bus(NULL, NULL);
    must_subscribe(bus, "door.set", options, record, NULL);
    return bus;
}

/* The history ends with the event 2. from=last would take a newer event for the latest. */
static evbus *start_after_two(const char *options)
{
    evbus *bus = start_subscriber(options);
    EXPECT_SOON(strcmp(options, "from=last") != 0 || has_handled('2'));
    return bus;
}

static void reconnect_subscriber(evbus *bus)
{
    reconnect(bus);
    for (int i = 0; i < 3; i++)
        ck_assert(clock_await_replies(bus));
    ck_assert(clock_advance(MEMBERS_BACK_MS, NULL));
}

/* ---- resent events ---- */

static const char *const later[] = {
    "",         "deliver=workers key=all", "from=100ms", "from=last", "durable=d",
    "leader=l", "group=g from=now"};

START_TEST(later_subscription_skips_a_resent_event)
{
    evbus *panel = open_bus(NULL, NULL), *script = open_bus(NULL, NULL);
    send_event(panel, "door.set", "1");
    send_event(script, "door.set", "2");
    end_bus(script, must_close);
    pass_time();
    evbus *bus = start_after_two(later[_i]);
    send_event(panel, "door.set", "3");
    EXPECT_SOON(has_handled('3'));
    pass_time();
    send_event(panel, "other", "1");

    crash();
    reconnect_subscriber(bus);
    reconnect(panel);
    expect_handled(panel, strcmp(later[_i], "from=last") ? "39" : "239");
}
END_TEST

static const char *const owed[] = {"from=1h",  "from=last",        "durable=d",
                                   "leader=l", "group=g from=now", "group=g"};

/* It begins after one loss, and the publisher resends only after a second one. */
START_TEST(subscription_that_may_need_a_resent_event_gets_it)
{
    evbus *panel = open_bus(NULL, NULL);
    send_event(panel, "door.set", "1");
    crash();
    pass_time();
    evbus *bus = start_subscriber(owed[_i / 2]);
    ck_assert(clock_await_replies(bus));

    if (_i % 2) {
        crash();
        reconnect_subscriber(bus);
    }
    reconnect(panel);
    expect_handled(panel, "19");
}
END_TEST

START_TEST(second_resending_keeps_the_first_times)
{
    evbus *panel = open_bus(NULL, NULL);
    send_event(panel, "door.set", "1");
    crash();
    pass_time();
    evbus *bus = start_subscriber("group=g from=now");
    must(evbus_group_pause(bus, "door.set", "g", suite_patience(SOON)) >= 0);
    pass_time();
    reconnect(panel);

    crash();
    reconnect_subscriber(bus);
    reconnect(panel);
    expect_handled(panel, "19");
}
END_TEST

START_TEST(scheduled_event_that_was_not_due_is_new)
{
    evbus *panel = open_bus(NULL, NULL);
    evbus_event *event = evbus_event_new("door.set");
    must(evbus_event_set_json(event, "1", 1) == 0 && evbus_event_set_delay(event, 3600000) == 0);
    must(evbus_publish_event(panel, event, 0) > 0);
    evbus_event_unref(event);
    flush(panel);

    crash();
    reconnect(panel);
    char *stored = server_text(server, "HVALS evbus:later:{0}:events");
    ck_assert_msg(strstr(stored, "\"evbusresent\":\"0 0\""), "%s", stored);
    free(stored);
}
END_TEST

START_TEST(later_subscription_skips_a_resent_unstored_event)
{
    char url[40];
    struct server *successor = server_start(NULL);
    struct middle *middle = middle_start();
    middle_become(middle, &(struct middle_act){.path = server->socket}, NULL);
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", middle_port(middle));
    EXPECT_SOON(server_command(successor, "EVAL %s 0",
                               "return string.match(redis.call('INFO'), 'uptime_in_seconds:(%d+)')"
                               " + 0") > 1);
    evbus *panel = add_bus(bus_with("redis.url", url, "history.exclude", "door.set", NULL));
    evbus *early = add_bus(server_bus(successor, NULL));
    atomic_int count = 0;
    must_subscribe(early, "door.set", NULL, handle_count, &count);
    pass_time();
    send_event(panel, "door.set", "1");
    pass_time();
    must_subscribe(add_bus(server_bus(successor, NULL)), "door.set", NULL, record, NULL);

    middle_become(middle, &(struct middle_act){.path = successor->socket}, NULL);
    expect_count(&count, 1, SOON);
    expect_handled(panel, "9");
    for (int i = 0; i < 3; i++)
        end_bus(buses[i], bus_end);
    middle_free(middle);
    server_free(successor);
}
END_TEST

/* ---- rereading ---- */

static const char *const rereaders[] = {"from=100ms", "from=last", "durable=d", "leader=l"};

/* With a name, the subscription also restarts before the crash. */
START_TEST(reread_brings_nothing_from_before_the_start)
{
    evbus *script = open_bus("failover.window", "0");
    send_event(script, "door.set", "1");
    take_snapshot();
    send_event(script, "door.set", "2");
    pass_time();
    evbus *bus = start_after_two(rereaders[_i]);
    send_event(script, "door.set", "3");
    EXPECT_SOON(has_handled('3'));
    if (_i >= 2) {
        end_bus(bus, must_close);
        bus = start_subscriber(rereaders[_i]);
    }
    send_event(script, "door.set", "4");
    EXPECT_SOON(has_handled('4'));
    end_bus(script, bus_end);

    crash();
    reconnect_subscriber(bus);
    expect_handled(open_bus(NULL, NULL), _i == 1 ? "2349" : "349");
}
END_TEST

/* ---- successors ---- */

enum change { NONE, MOVED, OTHER_PATTERN };

START_TEST(successor_skips_handled_events_that_were_resent)
{
    const char *kind = _i % 2 ? "leader" : "durable";
    enum change change = _i / 2;
    char options[40];
    snprintf(options, sizeof options, "%s=n key=source deliver=workers", kind);
    evbus *bus = start_subscriber(options);
    evbus *first = open_bus("bus.name", "first"), *second = open_bus("bus.name", "second");
    send_event(first, "other", "1");
    take_snapshot();
    send_event(first, "door.set", "1");
    EXPECT_SOON(has_handled('1'));
    is_stuck = true;
    send_event(second, "door.set", "0");
    EXPECT_SOON(evbus_stat(bus, "failed") > 0);

    crash();
    reconnect(second);
    reconnect(first);
    reconnect_subscriber(bus);
    send_event(first, "door.set", "2");
    EXPECT_SOON(has_handled('2'));
    end_bus(bus, must_close);
    is_stuck = false;
    if (change == MOVED) { /* and back */
        char *at = server_text(server, "EVAL %s 1 evbus:%s:{0}:n %s",
                               "return (string.match(redis.call('HGET', KEYS[1], ARGV[1]), '%S+'))",
                               kind, _i % 2 ? "place:door.set" : "place");
        must(evbus_durable_move(first, kind, "n", "door.set", at, "1-0", suite_patience(SOON)) >=
             0);
        must(evbus_durable_move(first, kind, "n", "door.set", "1-0", at, suite_patience(SOON)) >=
             0);
        free(at);
    }

    snprintf(options, sizeof options, "%s=n", kind);
    must_subscribe(open_bus(NULL, NULL), change == OTHER_PATTERN ? "door.*" : "door.set", options,
                   record, NULL);
    expect_handled(first, change == NONE ? "1209" : "120129");
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("older");
    suite_use_fixture(begin, crash_end);
    suite_add_loop(suite, NULL, later_subscription_skips_a_resent_event, 120,
                   sizeof later / sizeof *later);
    suite_add_loop(suite, NULL, subscription_that_may_need_a_resent_event_gets_it, 120,
                   2 * (sizeof owed / sizeof *owed));
    suite_add(suite, NULL, second_resending_keeps_the_first_times, 120);
    suite_add(suite, NULL, scheduled_event_that_was_not_due_is_new, 120);
    suite_add(suite, NULL, later_subscription_skips_a_resent_unstored_event, 120);
    suite_add_loop(suite, NULL, reread_brings_nothing_from_before_the_start, 120,
                   sizeof rereaders / sizeof *rereaders);
    suite_add_loop(suite, NULL, successor_skips_handled_events_that_were_resent, 120, 6);
    return suite_run(suite, argc, argv);
}
