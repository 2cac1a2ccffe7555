/*
 * shard_stamp.c - messages whose stamp names another master than the shard's. Loop only.
 *
 * A node of this Cluster means a failover. The cluster bus can lose messages, and a deposed master
 * can still publish some, so the shard reconnects and leaves the event to the history.
 *
 * An unknown id belongs to a node that has joined since the last lookup, or to another Cluster from
 * which a client copies messages. Its messages wait until the server has said whether it is still
 * the master. If so, they are delivered like those of any other client, without their position.
 */
#include "redis/shard/shard.h"
#include "base/alloc.h"
#include <evbus.h>
#include <string.h>

enum { HELD_BYTES_MAX = 16 << 20 };

struct message {
    struct evb_reply channel, payload, pattern; /* pattern.text NULL: by its exact channel */
    char stamp[EVB_MASTER_LENGTH + 1];          /* "": it has none */
};

struct evb_held_message {
    struct evb_node node;
    struct message message;
    char texts[];
};

static void end_payload_at(struct evb_reply *payload, const char *end)
{
    memcpy((char *)end, "}", sizeof "}"); /* the reply is writable */
    payload->length = (size_t)(end - payload->text) + 1;
}

static void take_stamp(struct message *message, const char *system)
{
    static const char head[] = EVB_MASTER_MEMBER;
    const size_t length = sizeof head - 1 + EVB_MASTER_LENGTH + 2;
    const char *end = message->payload.text + message->payload.length;
    if (system && system[EVB_SYSTEM_LENGTH] == ' ') { /* on the channel of all events */
        const char *id = system + EVB_SYSTEM_LENGTH + 1;
        if (end - id >= EVB_MASTER_LENGTH)
            memcpy(message->stamp, id, EVB_MASTER_LENGTH);
    } else if (message->payload.length > length && !memcmp(end - length, head, sizeof head - 1) &&
               !memcmp(end - 2, "\"}", 2)) {
        memcpy(message->stamp, end - length + sizeof head - 1, EVB_MASTER_LENGTH);
        end_payload_at(&message->payload, end - length);
    }
}

/* A position in another history must not move a cursor. It is the last member. */
static void remove_position(struct evb_reply *payload)
{
    static const char head[] = ",\"position\":\"";
    size_t at = payload->length;
    while (at > 0 && payload->text[--at] != ',')
        continue;
    if (!payload->cut && strncmp(payload->text + at, head, sizeof head - 1) == 0)
        end_payload_at(payload, payload->text + at);
}

/* An event is accepted if no id is known yet, because recovery follows the handshake. */
static bool is_own(const struct evb_redis *redis, const char *stamp)
{
    return !stamp[0] || !redis->master[0] || !memcmp(stamp, redis->master, EVB_MASTER_LENGTH) ||
           !evb_stream_may_be(&redis->stream);
}

static char *copy_text(struct evb_reply *reply, char *to)
{
    if (!reply->text)
        return to;
    reply->text = memcpy(to, reply->text, reply->length);
    to[reply->length] = '\0';
    return to + reply->length + 1;
}

static void on_master(const struct evb_reply *reply, void *user);

static bool ask_master(struct evb_redis *redis)
{
    struct evb_args args = {};
    EVB_WORDS(&args.keys, redis->stream.keys[EVB_KEY_PARTITIONS]);
    return evb_asks_run(&redis->asks, EVB_SCRIPT_MASTER, &args, on_master, redis);
}

static bool hold(struct evb_redis *redis, const struct message *message)
{
    size_t size = sizeof(struct evb_held_message) + message->channel.length +
                  message->payload.length + message->pattern.length + 3;
    struct evb_held_message *held = redis->held_bytes < HELD_BYTES_MAX ? evb_alloc(size) : NULL;
    if (!held)
        return false;
    held->message = *message;
    char *next = copy_text(&held->message.channel, held->texts);
    copy_text(&held->message.pattern, copy_text(&held->message.payload, next));

    if (!redis->held_bytes && !ask_master(redis)) {
        evb_free(held);
        return false;
    }
    if (!redis->held_bytes)
        evb_list_init(&redis->held);
    evb_list_push(&redis->held, &held->node);
    redis->held_bytes += size;
    return true;
}

/* False: the shard must reconnect. */
static bool route(struct evb_redis *redis, struct message *message)
{
    if (!is_own(redis, message->stamp)) {
        if (evb_ids_has(&redis->set.cluster->stamps, message->stamp))
            return false;
        if (!evb_ids_has(&redis->set.cluster->foreign_stamps, message->stamp))
            return hold(redis, message);
        remove_position(&message->payload);
    }
    redis->hooks->message(&message->channel, &message->payload,
                          message->pattern.text ? &message->pattern : NULL, redis->user);
    return true;
}

/* A server that is no longer the master answers MOVED, and behind a proxy another one answers. */
static bool is_still_master(const struct evb_redis *redis, const struct evb_reply *reply)
{
    return reply && evb_reply_fits(reply, "$") &&
           (reply->length < EVB_MASTER_LENGTH || is_own(redis, reply->text));
}

/* The answer concerns only the first message: the others may have been published after it. */
static void on_master(const struct evb_reply *reply, void *user)
{
    struct evb_redis *redis = user;
    struct evb_node all;
    evb_list_init(&all);
    evb_list_prepend(&all, &redis->held);
    redis->held_bytes = 0;

    bool is_good = is_still_master(redis, reply);
    if (is_good)
        evb_ids_add(&redis->set.cluster->foreign_stamps,
                    evb_container(all.next, struct evb_held_message, node)->message.stamp);
    EVB_LIST_EACH(&all, node) {
        struct evb_held_message *held = evb_container(node, struct evb_held_message, node);
        is_good = is_good && route(redis, &held->message);
        evb_free(held);
    }
    if (reply && !is_good)
        redis->proceed(redis, EVBUS_EAWAY, EVB_OTHER_MASTER);
}

bool evb_redis_take_message(struct evb_redis *redis, const struct evb_reply *channel,
                            const struct evb_reply *payload, const struct evb_reply *pattern,
                            const char *system)
{
    struct message message = {.channel = *channel, .payload = *payload};
    if (pattern)
        message.pattern = *pattern;
    take_stamp(&message, system);
    return route(redis, &message);
}
