/* it_foreign_random.c - random messages of another program, with and without ids, to overlapping
 * patterns: every subscription gets every change once, whatever the dedup.* settings. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MESSAGES = 200, RECORDS = 3, STATES = 2, SLOW_EVERY = 8 };
enum { ONLINE, OFFLINE, ROOM, END, TYPES };
enum identity { NO_ID, BARE_ID, EVENT_ID, IDENTITIES };

static const char *const types[TYPES] = {"user.online", "user.offline", "room.online", "user.end"};

static const struct {
    const char *window, *age;
    bool remembers_all;
} settings[] = {{"8192", "1h", true},
                {"0", "1h", false},
                {"1", "1h", false},
                {"8192", "1ms", false},
                {"2", "1ms", false}};

static const struct {
    const char *pattern, *options;
    unsigned types; /* a bit for each that it matches */
} kinds[] = {
    {">", NULL, 1 << ONLINE | 1 << OFFLINE | 1 << ROOM},
    {"user.online", NULL, 1 << ONLINE},
    {"user.*", NULL, 1 << ONLINE | 1 << OFFLINE},
    {"*.online", "deliver=workers key=all", 1 << ONLINE | 1 << ROOM},
    {"user.>", "durable=d", 1 << ONLINE | 1 << OFFLINE},
    {"*.*", "from=all", 1 << ONLINE | 1 << OFFLINE | 1 << ROOM},
};
enum { KINDS = sizeof kinds / sizeof kinds[0] };

struct message {
    int type;
    int content;    /* equal for identical messages only */
    bool is_resent; /* the last message with its id was identical */
};

struct subscriber {
    int contents[KINDS * MESSAGES];
    atomic_int count;
};

static struct server *server;
static unsigned seed, dice;
static struct message sent[MESSAGES];
static struct subscriber subscribers[KINDS];

static int below(int limit)
{
    return rand_r(&dice) % limit;
}

static int record(evbus_sub *sub, evbus_event *event, void *user)
{
    struct subscriber *subscriber = user;
    (void)sub;
    if (strcmp(evbus_event_type(event), types[END]) == 0)
        return 0;
    int count = atomic_load(&subscriber->count);
    subscriber->contents[count] = atoi(evbus_event_data(event, NULL));
    atomic_store(&subscriber->count, count + 1);
    return 0;
}

/* Outlasts the shortest dedup.age between two of Redis's copies of a message. */
static int delay(evbus_sub *sub, evbus_event *event, void *count)
{
    (void)sub, (void)event;
    if (atomic_fetch_add((atomic_int *)count, 1) % SLOW_EVERY == 0)
        nap_us(2000);
    return 0;
}

/* Some messages are so long that their copies arrive in different reads. */
static void send_message(struct message message, enum identity identity, int id)
{
    static const char *const keys[IDENTITIES] = {"record", "id", "eventId"};
    static char text[70000];
    int padding = message.content % 7 == 0 ? 60000 : 0;
    int length = snprintf(text, sizeof text, "{\"type\":\"%s\",\"%s\":%d,%*s\"data\":%d}",
                          types[message.type], keys[identity], id, padding, "", message.content);
    ck_assert_int_gt(server_publish(server, types[message.type], text, (size_t)length), 0);
}

/* A record has few states, so it often returns to an earlier one. An eventId is new or resent. */
static void send_messages(void)
{
    struct message last[IDENTITIES][RECORDS] = {0};
    for (int i = 0; i < MESSAGES; i++) {
        enum identity identity = (enum identity)below(IDENTITIES);
        int id = below(RECORDS), type = below(END);
        int state = identity == EVENT_ID ? i : below(STATES);
        struct message *before = &last[identity][id];
        sent[i].type = type;
        sent[i].content = ((state * IDENTITIES + (int)identity) * RECORDS + id) * TYPES + type + 1;
        if (before->content && below(4) == 0)
            sent[i] = *before;
        sent[i].is_resent = identity != NO_ID && sent[i].content == before->content;
        *before = sent[i];
        send_message(sent[i], identity, identity == EVENT_ID ? RECORDS + sent[i].content : id);
    }
}

/* A resent message may arrive again if the bus can have forgotten it. `fits[n]` says whether the
 * messages so far can account for exactly the first n deliveries. */
static void expect_changes(int kind, bool remembers_all)
{
    const struct subscriber *subscriber = &subscribers[kind];
    int count = atomic_load(&subscriber->count);
    bool fits[KINDS * MESSAGES + 1] = {true};
    for (int i = 0; i < MESSAGES; i++) {
        if (!(kinds[kind].types & 1U << sent[i].type) || (sent[i].is_resent && remembers_all))
            continue;
        for (int n = count; n >= 0; n--)
            fits[n] = (fits[n] && sent[i].is_resent) ||
                      (n > 0 && fits[n - 1] && subscriber->contents[n - 1] == sent[i].content);
    }
    ck_assert_msg(fits[count], "EVB_TEST_SEED=%u: %s has missed a change, or received one twice",
                  seed, kinds[kind].pattern);
}

START_TEST(every_change_arrives_once)
{
    atomic_int delayed = 0, ended = 0;
    dice = seed + (unsigned)_i;
    server = server_start(NULL);
    evbus *bus = server_bus(server, "channel.prefix", "", "dedup.window", settings[_i].window,
                            "dedup.age", settings[_i].age, "lease.ttl", "60s", NULL);
    bus_subscribe(bus, ">", NULL, delay, &delayed);
    for (int kind = 0; kind < KINDS; kind++) {
        atomic_store(&subscribers[kind].count, 0);
        must_subscribe(bus, kinds[kind].pattern, kinds[kind].options, record, &subscribers[kind]);
    }
    must_subscribe(bus, types[END], NULL, handle_count, &ended);
    send_messages();
    server_publish(server, types[END], "{}", 2);
    expect_count(&ended, 1, SOON);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    for (int kind = 0; kind < KINDS; kind++)
        expect_changes(kind, settings[_i].remembers_all);
    bus_end(bus);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("foreign_random");
    seed = suite_seed("foreign messages");
    suite_add_loop(suite, NULL, every_change_arrives_once, 120,
                   sizeof settings / sizeof settings[0]);
    return suite_run(suite, argc, argv);
}
