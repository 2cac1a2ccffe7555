/*
 * it_golden.c - what programs and other processes rely on: settings, options, statistics, system
 * events, the envelope, and what is left in Redis. Every line of tests/compat/golden/released.txt, which
 * this program wrote with the released version (EVB_GOLDEN=FILE writes it), must still be true.
 * Lines may be added, and removed once the previous release no longer relies on them.
 */
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/callbacks.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <hiredis.h>
#include <jansson.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { LINES = 4096, LINE = 1000, UUID = 36 };

static char *lines[LINES];
static int line_count;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards the lines */
static struct server *server;

/* UUIDs become U, ids of 16 and more hex digits H, other numbers 0: they differ from run to run. */
static void normalise(char *text)
{
    char *to = text;
    for (const char *at = text; *at;) {
        size_t uuid = strspn(at, "0123456789abcdef-"), hex = strspn(at, "0123456789abcdef");
        size_t digits = strspn(at, "0123456789");
        size_t skip = uuid == UUID ? uuid : hex >= 16 ? hex : digits;
        *to++ = !skip ? *at : skip == uuid && uuid == UUID ? 'U' : skip == digits ? '0' : 'H';
        at += skip ? skip : 1;
    }
    *to = '\0';
}

static bool has_line(const char *text)
{
    for (int i = 0; i < line_count; i++)
        if (!strcmp(lines[i], text))
            return true;
    return false;
}

__attribute__((format(printf, 1, 2))) static void say(const char *format, ...)
{
    char text[LINE];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    pthread_mutex_lock(&lock);
    if (!has_line(text)) {
        ck_assert_int_lt(line_count, LINES);
        lines[line_count++] = strdup(text);
    }
    pthread_mutex_unlock(&lock);
}

/* The names in an object, those of inner objects with their path. */
static void say_names(const char *kind, const char *path, json_t *object)
{
    const char *name;
    json_t *value;
    char inner[200];
    json_object_foreach(object, name, value)
    {
        say("%s %s%s", kind, path, name);
        snprintf(inner, sizeof inner, "%s%s.", path, name);
        if (json_is_array(value) && json_array_size(value))
            value = json_array_get(value, 0);
        if (json_is_object(value))
            say_names(kind, inner, value);
    }
}

static void say_json(const char *kind, const char *text)
{
    json_t *object = json_loads(text, 0, NULL);
    ck_assert_msg(json_is_object(object), "%s: %s", kind, text);
    say_names(kind, "", object);
    json_decref(object);
}

/* ---- settings, options, statistics ---- */

static void say_settings(void)
{
    for (int i = 0; i < evbus_config_count(); i++)
        say("setting %s = %s", evbus_config_key(i), evbus_config_default(i));
}

static void say_options(evbus *bus)
{
    static const char *const handler[] = {"scope=local",
                                          "scope=redis",
                                          "echo=no",
                                          "deliver=inline",
                                          "deliver=loop",
                                          "deliver=workers key=all",
                                          "deliver=workers key=attr:user",
                                          "size=10",
                                          "bytes=1MiB",
                                          "full=drop-newest",
                                          "full=lag",
                                          "limit=3",
                                          "from=all",
                                          "from=last",
                                          "from=10s",
                                          "durable=d1",
                                          "claim=c1",
                                          "group=g1 retries=2",
                                          "leader=l1",
                                          "leader=l2 away=last",
                                          "poll=yes",
                                          "poll=2s when=always"};
    static const char *const queue[] = {"size=10", "bytes=1MiB", "full=drop-oldest"};
    static const char *const pulled[] = {"scope=local",       "echo=no",          "limit=3",
                                         "from=all",          "durable=d2",       "group=g2",
                                         "group=g3 ack=call", "group=g4 ack=next"};
    for (size_t i = 0; i < sizeof handler / sizeof handler[0]; i++) {
        evbus_sub *sub = evbus_subscribe(bus, "option.t", handler[i], handle_ok, NULL);
        say("option %s: %s", handler[i], sub ? "taken" : evbus_last_error());
        evbus_unsubscribe(sub);
    }
    for (size_t i = 0; i < sizeof queue / sizeof queue[0]; i++) {
        evbus_queue *opened = evbus_queue_open(bus, queue[i]);
        say("queue option %s: %s", queue[i], opened ? "taken" : evbus_last_error());
        evbus_queue_free(opened);
    }
    evbus_queue *opened = evbus_queue_open(bus, "");
    for (size_t i = 0; i < sizeof pulled / sizeof pulled[0]; i++) {
        evbus_sub *sub = evbus_queue_subscribe(opened, "option.t", pulled[i], 1);
        say("queue subscription option %s: %s", pulled[i], sub ? "taken" : evbus_last_error());
        evbus_unsubscribe(sub);
    }
    evbus_queue_free(opened);
}

static void say_statistics(evbus *bus)
{
    static const char *const sub_stats[] = {"delivered", "failed", "dropped", "queued",
                                            "peak",      "slow",   "polled",  "leading"};
    static const char *const queue_stats[] = {"delivered", "dropped", "queued", "peak", "slow"};
    static const char *const parts[] = {
        "redis",   "unix",          "resp2", "queue",   "report", "libevent", "tls", "workers",
        "history", "history-local", "batch", "request", "claim",  "leader",   "poll"};
    evbus_sub *sub = bus_subscribe(bus, "stat.t", "", handle_ok, NULL);
    evbus_queue *queue = evbus_queue_open(bus, "");
    char *stats = evbus_stats_json(bus), *health = evbus_health_json(bus);
    const char *name;
    json_t *value, *object = json_loads(stats, 0, NULL);
    say_json("statistics", stats);
    say_json("health", health);
    json_object_foreach(object, name,
                        value) if (json_is_integer(value) && evbus_stat(bus, name) >= -1)
        say("evbus_stat %s", name);
    json_decref(object);
    evbus_string_free(stats);
    evbus_string_free(health);
    for (size_t i = 0; i < sizeof sub_stats / sizeof sub_stats[0]; i++)
        say("evbus_sub_stat %s: %d", sub_stats[i], evbus_sub_stat(sub, sub_stats[i]) >= 0);
    for (size_t i = 0; i < sizeof queue_stats / sizeof queue_stats[0]; i++)
        say("evbus_queue_stat %s: %d", queue_stats[i],
            evbus_queue_stat(queue, queue_stats[i]) >= 0);
    for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++)
        say("evbus_has %s: %d", parts[i], evbus_has(parts[i]));
    evbus_queue_free(queue);
    bus_unsubscribe(sub);
}

/* ---- events of the library ---- */

static int on_system(evbus_sub *sub, evbus_event *event, void *user)
{
    const char *data = evbus_event_data(event, NULL);
    char kind[100];
    (void)sub, (void)user;
    snprintf(kind, sizeof kind, "event %s", evbus_event_type(event));
    say("%s", kind);
    for (int i = 0; i < evbus_event_attr_count(event); i++)
        say("%s attribute %s", kind, evbus_event_attr_name(event, i));
    if (data)
        say_json(kind, data);
    return 0;
}

static atomic_int handled, released;

static int on_slow(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    expect_count(&released, 1, SOON);
    return 0;
}

static void await_line(const char *text)
{
    struct wait wait = wait_for(SOON);
    bool there;
    do {
        pthread_mutex_lock(&lock);
        there = has_line(text);
        pthread_mutex_unlock(&lock);
    } while (!there && wait_more(&wait));
    ck_assert_msg(there, "%s never came", text);
}

/* Makes each of them happen: a leader, a slow subscription, a poll, an outage that costs events. */
static void say_events(void)
{
    evbus *bus = server_bus(server, "history.enabled", "no", "outbox.events", "20",
                            "redis.ping.interval", "300ms", "reconnect.backoff", "100ms", NULL);
    evbus_sub *all = bus_subscribe(bus, "evbus.*", "deliver=inline", on_system, NULL);
    expect_connected(bus, SOON);
    evbus_sub *lead = bus_subscribe(bus, "lead.t", "leader=gold", on_system, NULL);
    evbus_sub *poll = bus_subscribe(bus, "poll.t", "poll=50ms", on_system, NULL);
    await_line("event evbus.leader");
    evbus_sub *slow = bus_subscribe(bus, "slow.t", "size=4", on_slow, NULL);
    for (int i = 0; i < 200; i++)
        evbus_publish(bus, "slow.t", "1");
    released = 1;
    await_line("event evbus.slow");
    await_line("event evbus.slow_end");
    server_kill(server);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    for (int i = 0; i < 60; i++)
        evbus_publish(bus, "other.t", "1");
    await_line("event evbus.outbox");
    await_line("event evbus.poll");
    server_run(server);
    await_line("event evbus.gap");
    evbus_close(bus, suite_patience(SOON));
    await_line("event evbus.stopping");
    bus_unsubscribe(all);
    bus_unsubscribe(lead);
    bus_unsubscribe(poll);
    bus_unsubscribe(slow);
    bus_end(bus);
}

/* ---- the wire ---- */

static redisContext *listen_raw(const char *pattern)
{
    redisContext *context = redisConnectUnix(server->socket);
    ck_assert(context && !context->err);
    freeReplyObject(redisCommand(context, "PSUBSCRIBE %s", pattern));
    return context;
}

static void say_message(redisContext *context)
{
    void *reply;
    ck_assert_int_eq(redisGetReply(context, &reply), REDIS_OK);
    redisReply *message = reply;
    char text[LINE];
    snprintf(text, sizeof text, "message on %s: %s", message->element[2]->str,
             message->element[3]->str);
    freeReplyObject(reply);
    normalise(text);
    say("%s", text);
}

static evbus_event *rich_event(void)
{
    evbus_event *event = evbus_event_new("wire.rich");
    evbus_event_set_id(event, "an-id");
    evbus_event_set_version(event, "2.0");
    evbus_event_set_source(event, "somewhere");
    evbus_event_set_time_us(event, 1734863400123456);
    evbus_event_set_correlation(event, "together");
    evbus_event_set_cause(event, NULL);
    evbus_event_set_attr(event, "user", "u\"1");
    evbus_event_set_ttl(event, 3600000);
    evbus_event_set_json(event, "{\"a\":[1,2]}", 11);
    return event;
}

static void say_messages(evbus *bus)
{
    redisContext *context = listen_raw("evbus:events:wire.*");
    evbus_event *rich = rich_event(), *bytes = evbus_event_new("wire.bytes");
    evbus_event_set_bytes(bytes, "\0\1\2", 3);
    ck_assert_int_ge(evbus_publish(bus, "wire.plain", "{\"n\":1}"), 0);
    say_message(context);
    ck_assert_int_ge(evbus_publish_event(bus, rich, 0), 0);
    say_message(context);
    ck_assert_int_ge(evbus_publish_event(bus, bytes, EVBUS_NO_HISTORY), 0);
    say_message(context);
    evbus_event_unref(rich);
    evbus_event_unref(bytes);
    redisFree(context);
}

/* ---- what is left in Redis ---- */

static atomic_int failed;

static int on_failing(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    atomic_fetch_add(&failed, 1);
    return -1;
}

static void say_fields(const char *key, const char *type)
{
    bool stream = !strcmp(type, "stream");
    char name[300], field[300];
    char *all = stream                  ? server_text(server, "XRANGE %s - + COUNT 5", key)
                : !strcmp(type, "hash") ? server_text(server, "HGETALL %s", key)
                                        : strdup("");
    char *rest = all;
    snprintf(name, sizeof name, "%s", key);
    normalise(name);
    say("key %s: %s", name, type);
    for (int i = 0; *rest; i++) {
        char *end = strchr(rest, '\n');
        snprintf(field, sizeof field, "%.*s", (int)(end ? end - rest : (long)strlen(rest)), rest);
        normalise(field);
        if (!stream && i % 2 == 0 && field[0])
            say("key %s has %s", name, field);
        rest = end ? end + 1 : rest + strlen(rest);
    }
    free(all);
}

static void await_field(const char *key, const char *field)
{
    for (struct wait w = wait_for(SOON); server_command(server, "HEXISTS %s %s", key, field) != 1;)
        ck_assert_msg(wait_more(&w), "%s has no %s", key, field);
}

static void say_keys(evbus *bus)
{
    evbus_sub *subs[] = {
        bus_subscribe(bus, "job.t", "group=crew retries=1", on_failing, NULL),
        bus_subscribe(bus, "place.t", "durable=shelf", handle_ok, NULL),
        bus_subscribe(bus, "lead.t", "leader=gold", handle_ok, NULL),
        bus_subscribe(bus, "one.t", "claim=once", handle_count, &handled),
        bus_subscribe(bus, "job.t.dead", "", on_system, NULL),
    };
    for (int i = 0; i < 5; i++)
        must(evbus_sub_wait(subs[i], suite_patience(SOON)) == 0);
    ck_assert_int_eq(evbus_claim(bus, "golden", 3600000, suite_patience(SOON)), 1);
    evbus_publish(bus, "place.t", "1");
    evbus_publish(bus, "lead.t", "1");
    evbus_publish(bus, "one.t", "1");
    evbus_publish(bus, "job.t", "{\"n\":1}");
    expect_count(&handled, 1, SOON);
    expect_count(&failed, 2, SOON);
    await_line("event job.t.dead");
    await_field("evbus:durable:{0}:shelf", "place");
    await_field("evbus:leader:{0}:gold", "place:lead.t");
    char *keys = server_text(server, "KEYS *"), *rest, *key;
    for (key = strtok_r(keys, "\n", &rest); key; key = strtok_r(NULL, "\n", &rest)) {
        char *type = server_text(server, "TYPE %s", key);
        say_fields(key, type);
        free(type);
    }
    free(keys);
    for (int i = 0; i < 5; i++)
        bus_unsubscribe(subs[i]);
}

/* ---- then and now ---- */

static int by_text(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

static void write_lines(const char *path)
{
    FILE *file = fopen(path, "w");
    ck_assert_ptr_nonnull(file);
    qsort(lines, (size_t)line_count, sizeof lines[0], by_text);
    for (int i = 0; i < line_count; i++)
        fprintf(file, "%s\n", lines[i]);
    fclose(file);
}

static void compare_lines(const char *path)
{
    char text[LINE];
    int missing = 0, count = 0;
    FILE *file = fopen(path, "r");
    ck_assert_msg(file != NULL, "%s is not there", path);
    while (fgets(text, sizeof text, file)) {
        text[strcspn(text, "\n")] = '\0';
        count++;
        if (!has_line(text)) {
            printf("no longer true: %s\n", text);
            missing++;
        }
    }
    fclose(file);
    ck_assert_int_gt(count, 100);
    ck_assert_int_eq(missing, 0);
}

START_TEST(as_released)
{
    server = server_start("notify-keyspace-events \"\"");
    evbus *bus = server_bus(server, "bus.name", "golden", "workers", "1", "group.retry.delay",
                            "10ms", "lease.ttl", "60s", NULL);
    expect_connected(bus, SOON);
    say_settings();
    say_options(bus);
    say_statistics(bus);
    say_messages(bus);
    say_keys(bus);
    bus_end(bus);
    say_events();
    server_free(server);
    const char *path = getenv("EVB_GOLDEN");
    if (path)
        write_lines(path);
    else
        compare_lines("tests/compat/golden/released.txt");
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("golden");
    suite_add(suite, "as_released", as_released, 120);
    return suite_run(suite, argc, argv);
}
