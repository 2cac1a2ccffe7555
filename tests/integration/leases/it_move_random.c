/* it_move_random.c - a property of the tool's move: the next holder misses or repeats exactly the
 * events of the preview. Between the moves, deploys change the pattern, and holders crash. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/program.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define WAIT         suite_patience(SOON)
#define COUNT(array) (int)(sizeof(array) / sizeof(array)[0])

enum { ROUNDS = 40, EVENTS_MAX = 8 * ROUNDS + 1, POSITION_ROOM = 48 };

static const char *const kinds[] = {"durable", "leader"};
static const char *const patterns[] = {"order.paid", "order.*", "glob:*.*"};
/* The first type matches every pattern. */
static const char *const types[] = {"order.paid", "order.refunded", "mail.sent"};

static struct server *server;
static evbus *admin;
static const char *kind;
static unsigned dice;

static struct {
    const char *type;
    char position[POSITION_ROOM];
} events[EVENTS_MAX]; /* an event's data is its index */
static int event_count;

struct holder {
    evbus *bus;
    evbus_queue *queue;
    evbus_sub *sub;
};

struct preview {
    bool repeats;
    int count;
    int first, last; /* the events that it shows */
};

static int roll(int sides)
{
    return rand_r(&dice) % sides;
}

static void publish(const char *type)
{
    char data[16];
    snprintf(data, sizeof data, "%d", event_count);
    must(bus_publish(admin, type, data) >= 0 && evbus_flush(admin, WAIT) == 0);
    evbus_list *newest = evbus_history(admin, "source=redis order=position limit=1", WAIT);
    must(evbus_list_count(newest) == 1);
    events[event_count].type = type;
    snprintf(events[event_count++].position, POSITION_ROOM, "%s",
             evbus_event_position(evbus_list_at(newest, 0)));
    evbus_list_free(newest);
}

/* The first event from `index` on that matches, or `event_count`. */
static int next_match(const char *pattern, int index)
{
    while (index < event_count && evbus_pattern_matches(pattern, events[index].type) != 1)
        index++;
    return index;
}

/* ---- holders ---- */

static struct holder holder_start(const char *pattern)
{
    char options[64];
    snprintf(options, sizeof options, "%s=totals from=all ack=explicit", kind);
    struct holder holder = {.bus = server_bus(server, "lease.ttl", "10m", NULL)};
    holder.queue = evbus_queue_open(holder.bus, NULL);
    holder.sub = must_confirm(evbus_queue_subscribe(holder.queue, pattern, options, 0));
    return holder;
}

static int index_of(const evbus_event *event)
{
    return atoi(evbus_event_data(event, NULL));
}

/* Handles all events, which must come without a hole. Returns the first one. */
static int run_holder(const char *pattern)
{
    publish(types[0]);
    struct holder holder = holder_start(pattern);
    int first = -1;
    for (int expected = 0; expected < event_count; expected = next_match(pattern, expected + 1)) {
        evbus_event *event = must_take(holder.queue);
        if (first < 0)
            first = expected = index_of(event);
        ck_assert_int_eq(index_of(event), expected);
        must_ack(event);
    }
    must(evbus_close(holder.bus, WAIT) == 0);
    evbus_unsubscribe(holder.sub);
    evbus_queue_free(holder.queue);
    bus_end(holder.bus);
    return first;
}

/* The holder dies at its first event, which is returned. Its lease then expires. */
static int crash_holder(const char *pattern)
{
    struct holder holder = holder_start(pattern);
    evbus_event *event = must_take(holder.queue);
    int first = index_of(event);
    bus_end(holder.bus);
    evbus_event_unref(event);
    evbus_unsubscribe(holder.sub);
    evbus_queue_free(holder.queue);
    server_command(server, "HSET evbus:%s:{0}:totals until 1", kind);
    return first;
}

/* ---- the tool ---- */

/* A line of the preview ends with the event's data. */
static int shown_event(const char *line)
{
    const char *data = strchr(line, '\n');
    while (data[-1] != ' ')
        data--;
    return atoi(data);
}

static struct preview read_preview(const char *text)
{
    struct preview preview = {0};
    char verb[16];
    if (!*text)
        return preview;
    ck_assert_msg(sscanf(text, "%*s %15s %d", verb, &preview.count) == 2, "%s", text);
    preview.repeats = strcmp(verb, "repeats") == 0;
    for (const char *line = strchr(text, '\n') + 1; *line; line = strchr(line, '\n') + 1)
        preview.last = shown_event(line);
    preview.first = shown_event(strchr(text, '\n') + 1);
    return preview;
}

/* A leader has a checkpoint for each pattern, so only a durable subscription goes without one. */
static struct preview move(const char *when, const char *pattern)
{
    char command[16];
    snprintf(command, sizeof command, "%ss", kind);
    struct program *tool = program_start_tool(
        NULL, (char *[]){(char *)program_built("evbus"), "-u", server->url, command, "move",
                         "--yes", "totals", (char *)when,
                         strcmp(kind, "leader") == 0 ? (char *)pattern : NULL, NULL});
    ck_assert_msg(program_end(tool) == 0, "move %s: %s", when, tool->err);
    struct preview preview = read_preview(tool->out);
    program_free(tool);
    return preview;
}

/* Without the move, the holder would have begun with the event `before`. */
static void expect_effect(struct preview preview, const char *pattern, int before, int after)
{
    struct preview effect = {.repeats = after < before};
    int end = effect.repeats ? before : after;
    for (int i = effect.repeats ? after : before; i < end; i = next_match(pattern, i + 1)) {
        effect.first = effect.count++ ? effect.first : i;
        effect.last = i;
    }
    ck_assert_msg(preview.repeats == effect.repeats && preview.count == effect.count &&
                      preview.first == effect.first && preview.last == effect.last,
                  "%s: %d events were shown (%d to %d), but the holder began at %d instead of %d",
                  pattern, preview.count, preview.first, preview.last, after, before);
}

/* An earlier checkpoint of the pattern is what an operator gives to undo a move. */
static const char *choose_when(int earlier_checkpoint)
{
    static const char *const words[] = {"next", "next", "now", "all", "1h"};
    switch (roll(3)) {
    case 0:
        return words[roll(COUNT(words))];
    case 1:
        return events[earlier_checkpoint].position;
    default:
        return events[event_count - 1 - roll(event_count < 16 ? event_count : 16)].position;
    }
}

START_TEST(next_holder_does_what_the_preview_says)
{
    dice = suite_seed("moves");
    kind = kinds[_i];
    event_count = 0;
    server = server_start(NULL);
    program_set_patience();
    admin = server_bus(server, NULL);
    expect_connected(admin, SOON);
    run_holder(patterns[0]);
    int last_handled[COUNT(patterns)] = {0};

    for (int round = 0; round < suite_rounds(ROUNDS) && round < ROUNDS; round++) {
        int choice = roll(COUNT(patterns));
        const char *pattern = patterns[choice];
        for (int left = roll(6); left > 0; left--)
            publish(types[roll(COUNT(types))]);
        publish(types[0]);
        int before = crash_holder(pattern);
        struct preview preview = move(choose_when(last_handled[choice]), pattern);
        expect_effect(preview, pattern, before, run_holder(pattern));
        last_handled[choice] = event_count - 1;
    }
    bus_end(admin);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("move_random");
    suite_add_loop(suite, NULL, next_holder_does_what_the_preview_says, 240, COUNT(kinds));
    return suite_run(suite, argc, argv);
}
