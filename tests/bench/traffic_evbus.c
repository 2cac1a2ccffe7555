/* traffic_evbus.c - libevbus, end to end, with its default settings. See traffic.h for the words. */
#include "bus.h"
#include "delay.h"
#include "probe.h"
#include "resp.h"
#include "traffic.h"
#include <evbus.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The entries in all groups' streams. A job is deleted when it is acknowledged. */
#define COUNT_JOBS                                                                                 \
    "EVAL \"local n = 0 for _, key in ipairs(redis.call('KEYS', 'evbus:group:*')) do "             \
    "n = n + (tonumber(redis.pcall('XLEN', key)) or 0) end return n\" 0"

static const struct traffic *traffic;
static int64_t keeps; /* 1 if the history is on */

static void *open_bus(int port)
{
    char text[128];
    evbus_config *config = evbus_config_new();
    snprintf(text, sizeof text, "%d", port);
    must(evbus_config_set(config, "redis.host", "127.0.0.1"), "redis.host");
    must(evbus_config_set(config, "redis.port", text), "redis.port");
    for (char **word = traffic->words; *word; word++) {
        int length = (int)strcspn(*word, "=");
        snprintf(text, sizeof text, "%.*s", length, *word);
        if (strchr(text, '.'))
            must(evbus_config_set(config, text, *word + length + 1), text);
    }
    keeps = !strcmp(evbus_config_get(config, "history.enabled"), "yes");
    evbus *bus = evbus_open(config);
    must(bus ? evbus_wait_connected(bus, WAIT_MS) : -1, "opening");
    evbus_config_free(config);
    return bus;
}

static void *open_publisher(void)
{
    return open_bus(resp_port());
}

static int try_publish(evbus *bus, const char *type, const char *data, int64_t number)
{
    if (traffic->jobs != TRAFFIC_ORDERED)
        return evbus_publish(bus, type, data);
    char key[40]; /* a UUID: the cost of hashing a key grows with its length */
    unsigned customer = (unsigned)(number % TRAFFIC_KEYS);
    snprintf(key, sizeof key, "%08x-7c1e-4b5a-9d36-%012x", customer * 2654435761U, customer);
    evbus_event *event = evbus_event_new(type);
    must(evbus_event_set_json(event, data, (size_t)traffic->size), "setting data");
    must(evbus_event_set_attr(event, "customer", key), "setting the key");
    int result = evbus_publish_event(bus, event, 0);
    evbus_event_unref(event);
    return result;
}

static void flush(void *bus)
{
    must(evbus_flush(bus, WAIT_MS), "flushing");
}

static void publish(void *bus, const char *type, const char *data, int64_t number)
{
    must(try_publish(bus, type, data, number), "publishing");
    if (traffic->publishers > 1)
        flush(bus);
}

static void finish(void *bus, int64_t total)
{
    flush(bus);
    if (evbus_stat(bus, "kept") != keeps * total)
        probe_fail("%lld of %lld events were stored", (long long)evbus_stat(bus, "kept"),
                   (long long)total);
}

static int on_event(evbus_sub *sub, evbus_event *event, void *bus)
{
    size_t length;
    const char *data = evbus_event_data(event, &length);
    (void)sub;
    if (traffic->jobs == TRAFFIC_CHAINED)
        must(evbus_publish(bus, TRAFFIC_FOLLOW_UP, data), "publishing a follow-up");
    traffic_received(data, length);
    return 0;
}

static evbus_sub *join_unrelated_group(evbus *bus, int number)
{
    char pattern[32], options[32];
    snprintf(pattern, sizeof pattern, "other%d.*", number);
    snprintf(options, sizeof options, "group=other%d", number);
    evbus_sub *sub = evbus_subscribe(bus, pattern, options, on_event, bus);
    must(sub ? evbus_sub_wait(sub, WAIT_MS) : -1, "joining a group");
    return sub;
}

static void await_acknowledgements(void)
{
    int fd = resp_connect();
    for (int left = WAIT_MS; resp_number(fd, COUNT_JOBS) > 0; left--) {
        if (left == 0)
            probe_fail("not all jobs were acknowledged");
        probe_sleep_ms(1);
    }
}

int main(int argc, char **argv)
{
    static const struct traffic_publisher publisher = {open_publisher, publish, finish};
    static const char *const options[] = {
        [TRAFFIC_EVENTS] = "size=100000 bytes=1GiB", /* more than the publisher's window */
        [TRAFFIC_EXACT] = "group=bench",
        [TRAFFIC_CHAINED] = "group=bench",
        [TRAFFIC_CLAIMED] = "claim=bench",
        [TRAFFIC_PATTERNED] = "group=bench key=none",
        [TRAFFIC_ORDERED] = "group=bench key=attr:customer",
    };
    (void)argc;
    traffic = traffic_parse(argv + 1);
    int port = delay_start(resp_port(), traffic->delay_ms);
    probe_pin(PROBE_CLIENT_CORE);
    resp_clear();
    traffic_begin(&publisher);
    evbus *bus = open_bus(port);
    evbus_sub *unrelated[TRAFFIC_GROUPS] = {NULL};
    for (int i = 0; i < traffic->groups; i++)
        unrelated[i] = join_unrelated_group(bus, i);
    traffic_prepare();
    bool exact = traffic->types == 1 && traffic->jobs <= TRAFFIC_CLAIMED;
    evbus_sub *sub = evbus_subscribe(
        bus, exact ? traffic_type(0) : TRAFFIC_PATTERN,
        traffic->backlog ? "durable=bench from=all" : options[traffic->jobs], on_event, bus);
    must(!sub ? -1 : traffic->backlog ? 0 : evbus_sub_wait(sub, WAIT_MS), "subscribing");
    int64_t total = traffic_measure(resp_server_cpu_ns, flush, bus);
    if (traffic->jobs == TRAFFIC_CHAINED)
        finish(bus, total);
    await_acknowledgements();
    must(evbus_close(bus, WAIT_MS), "closing"); /* reads the replies to the acknowledgements */
    evbus_unsubscribe(sub);
    for (int i = 0; i < traffic->groups; i++)
        evbus_unsubscribe(unrelated[i]);
    evbus_free(bus);
    resp_clear();
    return 0;
}
