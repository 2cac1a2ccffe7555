/*
 * stored.c - Redis's memory for each message of 128 bytes, reported as "bytes": stored event|job|bare.
 * A job waits in a group without members, and is in the history too. A bare entry is an XADD of
 * the data alone.
 */
#include "bus.h"
#include <string.h>

#define COUNT 10000
#define SUM_MEMORY                                                                                 \
    "EVAL \"local n = 0 for _, key in ipairs(redis.call('KEYS', '*')) do "                         \
    "n = n + redis.call('MEMORY', 'USAGE', key, 'SAMPLES', 0) end return n\" 0"

static int on_job(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)event;
    (void)user;
    probe_fail("a job arrived although the group has no member");
}

static void create_group(void)
{
    evbus *bus = open_default_bus();
    evbus_sub *sub = evbus_subscribe(bus, PROBE_TYPE, "group=bench", on_job, NULL);
    must(sub ? evbus_sub_wait(sub, WAIT_MS) : -1, "creating the group");
    evbus_unsubscribe(sub);
    evbus_free(bus);
}

static void publish_events(void)
{
    char data[PROBE_DATA + 1];
    evbus *bus = open_default_bus();
    for (int number = 0; number < COUNT; number++) {
        probe_data(data, number);
        must(evbus_publish(bus, PROBE_TYPE, data), "publishing");
    }
    must(evbus_flush(bus, WAIT_MS), "flushing");
    if (evbus_stat(bus, "kept") != COUNT)
        probe_fail("not all events were stored");
    evbus_free(bus);
}

static void add_bare_entries(int fd)
{
    char command[160];
    snprintf(
        command, sizeof command,
        "EVAL \"for i = 1, %d do redis.call('XADD', KEYS[1], '*', 'e', string.rep('x', %d)) end "
        "return 0\" 1 bare",
        COUNT, PROBE_DATA);
    resp_number(fd, command);
}

int main(int argc, char **argv)
{
    const char *kind = argc == 2 ? argv[1] : "";
    int fd = resp_connect();
    resp_clear();
    if (!strcmp(kind, "bare")) {
        add_bare_entries(fd);
    } else if (!strcmp(kind, "event")) {
        publish_events();
    } else if (!strcmp(kind, "job")) {
        create_group();
        publish_events();
    } else {
        probe_fail("use one of the words event, job and bare");
    }
    probe_report("bytes", (double)resp_number(fd, SUM_MEMORY) / COUNT);
    resp_clear();
    return 0;
}
