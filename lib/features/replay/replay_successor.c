/* replay_successor.c - see replay_successor.h. */
#include "features/replay/replay_successor.h"
#include "features/replay/replay_older.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PUBLISHERS = 256 };

static void write_head(struct evb_buf *out, const evbus_sub *sub, struct evb_position checkpoint)
{
    char position[EVB_POSITION_TEXT];
    evb_position_write(checkpoint, position);
    evb_buf_printf(out, "%s %s\n", position, sub->entry->pattern);
}

void evb_successor_save(const evbus_sub *sub, struct evb_position checkpoint)
{
    struct evb_replay *replay = evb_replay_of(sub);
    struct evb_finished list[PUBLISHERS];
    size_t count = evb_progress_list_finished(&replay->progress, checkpoint, list, PUBLISHERS);
    if (count == 0 && !replay->inherited.has_text)
        return;

    struct evb_buf name = {0}, text = {0};
    struct evb_partition *part = replay->part;
    const char *key = replay->holder->field(sub, "finished", &name, &part);
    write_head(&text, sub, checkpoint);
    for (size_t i = 0; i < count; i++)
        evb_buf_printf(&text, "%s %" PRIu64 " %" PRIu64 "\n", list[i].node, list[i].seq,
                       list[i].ms);
    const char *words[] = {count ? "HSET" : "HDEL", key, name.data, count ? text.data : NULL, NULL};
    if (key && !name.failed && !text.failed)
        evb_redis_send(&part->redis, words, evb_redis_ignore, NULL);
    evb_buf_fini(&name);
    evb_buf_fini(&text);
}

static void read_finished(struct evb_replay *replay, const char *text)
{
    struct evb_buf head = {0};
    write_head(&head, replay->sub, replay->inherited.checkpoint);
    const char *line =
        !head.failed && !strncmp(text, head.data, head.length) ? text + head.length - 1 : NULL;
    evb_buf_fini(&head);

    for (; line && strlen(line) > 1 + EVB_NODE_LENGTH; line = strchr(line + 1, '\n')) {
        struct evb_finished finished = {0};
        char *rest;
        memcpy(finished.node, line + 1, EVB_NODE_LENGTH);
        finished.seq = strtoull(line + 1 + EVB_NODE_LENGTH, &rest, 10);
        finished.ms = strtoull(rest, NULL, 10);
        evb_progress_add_finished(&replay->progress, &finished);
    }
}

static void on_inherited(const struct evb_reply *reply, void *user)
{
    struct evb_replay *replay = evb_container(user, struct evb_replay, inherited);
    bool is_pair = evb_reply_fits(reply, "[..]");
    if (is_pair && evb_reply_fits(reply->item[0], "$"))
        evb_older_inherit_start(replay, strtoll(reply->item[0]->text, NULL, 10));
    if (is_pair && evb_reply_fits(reply->item[1], "$")) {
        replay->inherited.has_text = true;
        read_finished(replay, reply->item[1]->text);
    }
    if (replay->inherited.is_awaited && evb_bus_is_open(replay->part->bus))
        evb_replay_advance_soon(replay->sub);
    replay->inherited.is_awaited = false;
    evb_sub_unref(replay->sub);
}

/* On the connection of the history, the reply precedes those of the reads anyway. */
void evb_successor_inherit(evbus_sub *sub, struct evb_position checkpoint)
{
    struct evb_replay *replay = evb_replay_of(sub);
    struct evb_buf begun = {0}, finished = {0};
    struct evb_partition *part = replay->part;
    const char *key = replay->holder->field(sub, "begun", &begun, &part);
    replay->holder->field(sub, "finished", &finished, &part);
    const char *words[] = {"HMGET", key, begun.data, finished.data, NULL};
    if (key && !begun.failed && !finished.failed &&
        evb_redis_send(&part->redis, words, on_inherited, &replay->inherited)) {
        evb_sub_ref(sub);
        replay->inherited.checkpoint = checkpoint;
        replay->inherited.is_awaited = part != replay->part;
    }
    evb_buf_fini(&begun);
    evb_buf_fini(&finished);
}
