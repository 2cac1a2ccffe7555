/*
 * later.c - events that are published at a time of their own. Redis keeps them: append.lua puts
 * them away, and when their time has come a bus takes them (due.lua) and publishes them as its own.
 * Each bus asks when it knows of one that is due, and those that find nothing leave it to the
 * quicker one. Loop only; any thread may use the functions at the end.
 */
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/rand.h"
#include "base/timer.h"
#include "bus/publish.h"
#include "features/admin/admin.h"
#include <string.h>

enum {
    AT_ONCE = 256,   /* events that a bus takes */
    LEASE_MS = 5000, /* then another bus takes them */
    BEHIND_MS = 20,  /* so much later asks who has found nothing, */
    MOST_BEHIND = 7, /* the second time in a row, and twice as much with each further one, */
    DEPUTY = 3,      /* except for one of them */
    WAIT_MS = 500,   /* for the replicas: the connection stands still meanwhile */
    BEATS = 12       /* heartbeats between two looks for what others have put away */
};

struct taken { /* from Redis, to be published */
    struct evb_node node;
    evbus_event *event; /* ref */
    char *settles;      /* owned: see struct evb_item */
};

struct later_part { /* of a partition */
    struct evb_partition *part;
    struct evb_timer timer;
    struct evb_node taken;
    int64_t up_ms;   /* monotonic: when it was connected */
    int64_t away_ms; /* before that; 0: it does not matter any more */
    bool asked;      /* an answer is to come */
    bool expected;   /* something was due when it was asked */
    int behind;      /* times in a row that another bus was quicker */
    bool refused;    /* the last call was, and that is logged */
    bool closed;     /* nothing is taken any more */
};

struct later {
    struct later_part *parts; /* owned */
    unsigned beats;
};

static struct later *later_of(const struct evbus *bus)
{
    return bus->part[EVB_PART_later];
}

/* ---- publishing ---- */

static char *join_words(const char *stream, const char *entry)
{
    size_t length = strlen(stream) + 1, more = strlen(entry) + 1;
    char *both = evb_alloc(length + more);
    if (!both)
        return NULL;
    memcpy(both, stream, length);
    memcpy(both + length, entry, more);
    return both;
}

static void taken_free(struct taken *taken)
{
    evb_list_remove(&taken->node);
    evbus_event_unref(taken->event);
    evb_free(taken->settles);
    evb_free(taken);
}

/* Any bus takes it again after LEASE_MS. */
static void complain(const struct later_part *later)
{
    evb_log(&later->part->bus->log, EVBUS_LOG_WARNING,
            "an event whose time has come is not published yet: %s", evbus_last_error());
}

static void take(struct later_part *later, const char *entry, const struct evb_reply *envelope)
{
    const char *stream = later->part->redis.stream.keys[EVB_KEY_LATER_TAKEN];
    struct taken *taken = evb_calloc(1, sizeof *taken);
    if (taken) {
        evb_list_push(&later->taken, &taken->node);
        taken->settles = join_words(stream, entry);
        taken->event = evbus_event_from_json(envelope->text, envelope->length);
    }
    if (taken && taken->settles && taken->event)
        return;
    complain(later);
    if (taken)
        taken_free(taken);
}

static void publish_taken(struct later_part *later)
{
    EVB_LIST_EACH(&later->taken, node) {
        struct taken *taken = evb_container(node, struct taken, node);
        struct evb_publish_extra extra = {.promised = true, .settles = taken->settles};
        struct evb_publish publish = {.extra = &extra};
        if (evb_publish_post(later->part->bus, taken->event, EVB_FROM_REDIS, 0, &publish) != 0)
            complain(later);
        taken->settles = extra.settles;
        taken_free(taken);
    }
}

static void on_replicas(const struct evb_reply *reply, void *user)
{
    (void)reply;
    publish_taken(user);
}

/* A master that does not know any more that they were taken has them published once more. Where
 * replicas are missing, events come in time all the same. */
static void secure(struct later_part *later)
{
    struct evb_redis *redis = &later->part->redis;
    const char *words[] = {"WAIT", EVB_NUMBER(redis->outbox.replicas), EVB_NUMBER(WAIT_MS), NULL};
    if (!redis->outbox.replicas || redis->replicas_missing ||
        !evb_asks_send(&redis->asks, words, on_replicas, later))
        publish_taken(later);
}

/* ---- asking ---- */

static void on_due(const struct evb_reply *reply, void *user);

static void ask(struct later_part *later)
{
    struct evb_redis *redis = &later->part->redis;
    char *const *keys = redis->stream.keys;
    /* After an outage, who has taken events sends them again. If that did not come first, another
     * bus would publish them, too. */
    bool settled = evb_clock_mono_ms() - later->up_ms >= LEASE_MS;
    later->away_ms = settled ? 0 : later->away_ms;
    const char *words[] = {"3",
                           keys[EVB_KEY_LATER],
                           keys[EVB_KEY_LATER_EVENTS],
                           keys[EVB_KEY_LATER_TAKEN],
                           later->part->inbox,
                           EVB_NUMBER(AT_ONCE),
                           EVB_NUMBER(LEASE_MS + later->away_ms),
                           settled ? "1" : "0"};
    if (later->asked || later->closed || !evb_partition_is_ready(later->part) ||
        !evb_stream_is_on(&redis->stream) || redis->stream.set.role == EVB_ROLE_OBSERVER)
        return;
    if (evb_stream_is_blocked(&redis->stream)) { /* they would pile up behind the refused ones */
        evb_timer_within(&later->timer, EVB_RETRY_SLOW_MS);
        return;
    }
    later->asked =
        evb_asks_call(&redis->asks, EVB_SCRIPT_DUE, words, EVB_COUNT(words), on_due, later);
}

static void on_timer(void *user)
{
    struct later_part *later = user;
    later->expected = true;
    ask(later);
}

static void wait_for(struct later_part *later, int64_t ms)
{
    uint8_t dice;
    int64_t behind_ms = later->behind > 1 ? BEHIND_MS << (later->behind - 2) : 0;
    evb_rand_bytes(&dice, 1);
    ms += behind_ms / 2 + behind_ms / 2 * dice / 256; /* not all at the same time */
    evb_timer_within(&later->timer, ms + 1);
}

static bool is_answer(const struct evb_reply *reply)
{
    if (reply->kind != EVB_REPLY_ARRAY || reply->count % 3 != 2 ||
        reply->item[0]->kind != EVB_REPLY_INTEGER || reply->item[1]->kind != EVB_REPLY_INTEGER)
        return false;
    for (size_t i = 2; i < reply->count; i++)
        if (reply->item[i]->kind != EVB_REPLY_STRING)
            return false;
    return true;
}

static void on_refused(struct later_part *later, const struct evb_reply *reply)
{
    if (!later->refused && !evb_reply_is_error(reply, EVB_ERROR_RETRY)) {
        later->refused = true;
        evb_log(&later->part->bus->log, EVBUS_LOG_WARNING,
                "scheduled events are not published by this bus until Redis allows it: %s%s",
                reply->kind == EVB_REPLY_ERROR ? reply->text : "unexpected reply",
                evb_reply_is_error(reply, EVB_ERROR_DENIED) ? " (see evbus_acl(7))" : "");
    }
    if (!later->closed)
        evb_timer_within(&later->timer, EVB_RETRY_SLOW_MS);
}

static void on_due(const struct evb_reply *reply, void *user)
{
    struct later_part *later = user;
    later->asked = false;
    if (!reply) /* on_link_up() asks again */
        return;
    if (!is_answer(reply)) {
        on_refused(later, reply);
        return;
    }
    if (later->refused)
        evb_log(&later->part->bus->log, EVBUS_LOG_INFO, "scheduled events are published again");
    later->refused = false;
    size_t count = reply->count / 3;
    if (count > 0)
        later->behind = 0;
    else if (later->expected && later->behind < MOST_BEHIND)
        later->behind++;
    if (reply->item[1]->integer && later->behind > DEPUTY)
        later->behind = DEPUTY;
    later->expected = false;
    for (size_t i = 2; i < reply->count; i += 3)
        take(later, reply->item[i]->text, reply->item[i + 2]);
    if (count > 0)
        secure(later);
    if (reply->item[0]->integer >= 0)
        wait_for(later, reply->item[0]->integer);
}

/* ---- hooks ---- */

static int open_later(struct evbus *bus)
{
    struct later *later = later_of(bus);
    if (!bus->wants_redis)
        return 0;
    later->parts = evb_calloc((size_t)bus->partition->count, sizeof *later->parts);
    if (!later->parts)
        return evb_fail_memory();
    EVB_PARTITIONS(bus, part) {
        struct later_part *one = &later->parts[part->number];
        one->part = part;
        evb_list_init(&one->taken);
        if (evb_timer_init(&one->timer, &bus->loop, on_timer, one) != 0)
            return EVBUS_ENOMEM;
    }
    return 0;
}

static void free_later(struct evbus *bus)
{
    struct later *later = later_of(bus);
    for (int i = 0; later->parts && i < bus->partition->count; i++) {
        struct later_part *one = &later->parts[i];
        while (one->part && !evb_list_empty(&one->taken))
            taken_free(evb_container(one->taken.next, struct taken, node));
        evb_timer_fini(&one->timer);
    }
    evb_free(later->parts);
    later->parts = NULL;
}

static void on_link_up(struct evb_partition *part, int64_t away_us)
{
    struct later_part *later = &later_of(part->bus)->parts[part->number];
    later->up_ms = evb_clock_mono_ms();
    later->away_ms = away_us ? (evb_clock_us() - away_us) / 1000 : 0;
    if (later->away_ms < 0) /* the clock was set back */
        later->away_ms = 0;
    later->refused = later->asked = false;
    later->behind = 0;
    ask(later);
}

/* A bus that has put something away may have ended since. */
static void on_heartbeat(struct evbus *bus)
{
    struct later *later = later_of(bus);
    if (++later->beats % BEATS == 0)
        EVB_PARTITIONS(bus, part)
            ask(&later->parts[part->number]);
}

static void on_later(struct evb_partition *part, int64_t due_ms)
{
    struct later_part *later = &later_of(part->bus)->parts[part->number];
    int64_t in_ms = due_ms - evb_recovery_now_ms(&part->redis.recovery);
    wait_for(later, in_ms > 0 ? in_ms : 0);
}

static bool close_later(struct evbus *bus, enum evb_close_phase phase)
{
    struct later *later = later_of(bus);
    for (int i = 0; later->parts && i < bus->partition->count; i++) {
        later->parts[i].closed = true;
        evb_timer_stop(&later->parts[i].timer);
        if (phase == EVB_CLOSE_STOP)
            publish_taken(&later->parts[i]);
        if (phase == EVB_CLOSE_FAIL)
            evb_asks_forget(&later->parts[i].part->redis.asks, &later->parts[i]);
    }
    return true;
}

const struct evb_feature evb_feature_later = {.state = sizeof(struct later),
                                              .open = open_later,
                                              .free = free_later,
                                              .link_up = on_link_up,
                                              .heartbeat = on_heartbeat,
                                              .later = on_later,
                                              .close = close_later};

/* ---- taking back; any thread ---- */

struct cancel {
    struct evb_admin base;
    char id[EVB_TEXT_MAX + 1];
};

static bool ask_cancel(struct evb_admin *base)
{
    struct evb_redis *redis = &base->part->redis;
    const char *words[] = {"2", redis->stream.keys[EVB_KEY_LATER],
                           redis->stream.keys[EVB_KEY_LATER_EVENTS],
                           evb_container(base, struct cancel, base)->id};
    return evb_asks_call(&redis->asks, EVB_SCRIPT_CANCEL, words, EVB_COUNT(words), evb_admin_reply,
                         base);
}

static void take_cancelled(struct evb_admin *base, const struct evb_reply *reply)
{
    evb_admin_end(base, reply->kind == EVB_REPLY_INTEGER && reply->integer == 1, NULL);
}

static struct cancel *cancel_new(struct evbus *bus, const char *type, const char *id)
{
    if (evb_bus_check(bus, false) != 0)
        return NULL;
    if (!type || !id || strlen(id) > EVB_TEXT_MAX) {
        evb_fail(EVBUS_EINVAL, "evbus_cancel: %s",
                 !type ? "no type (NULL)"
                 : !id ? "no id (NULL)"
                       : "no event has an id that long");
        return NULL;
    }
    if (evb_type_check(type, strlen(type)) != 0)
        return NULL;
    struct cancel *call = evb_admin_new(bus, sizeof *call);
    if (!call)
        return NULL;
    memcpy(call->id, id, strlen(id) + 1);
    call->base.part = evb_partition_of(bus->partition, type, strlen(type));
    call->base.ask = ask_cancel;
    call->base.take = take_cancelled;
    call->base.what = "an event cannot be taken back";
    call->base.rights = "+hdel +zadd +zremrangebyscore";
    return call;
}

int evbus_cancel_async(evbus *bus, const char *type, const char *id, evbus_done_fn fn, void *user)
{
    if (!fn)
        return evb_fail(EVBUS_EINVAL, "evbus_cancel_async: no function to call (NULL)");
    struct cancel *call = cancel_new(bus, type, id);
    if (!call)
        return evbus_last_code();
    call->base.done = fn;
    call->base.user = user;
    return evb_admin_post(&call->base);
}

int evbus_cancel(evbus *bus, const char *type, const char *id, int timeout_ms)
{
    struct cancel *call = cancel_new(bus, type, id);
    return call ? evb_admin_wait(&call->base, "evbus_cancel", timeout_ms, NULL) : evbus_last_code();
}
