/*
 * drop_record.c - records in Redis which types this bus has dropped on their way there
 * (record_drops.lua), so that subscribers can report a gap (drop_gap.c). Any thread notes a drop;
 * the loop sends the notes when the bus has the history, at most once a second.
 */
#include "base/alloc.h"
#include "base/clock.h"
#include "base/drop.h"
#include "base/err.h"
#include "bus/drops.h"
#include "features/features.h"
#include "redis/shard/access.h"

enum { SEND_EVERY_MS = 1000 };

struct notes {                  /* of a partition */
    struct evb_partition *part; /* fixed after init, borrowed */

    /* under lock (a leaf) */
    pthread_mutex_t lock;
    struct evb_lost_types lost;
    atomic_int count; /* that of `lost`; also read without the lock */

    /* loop only */
    struct evb_lost_types unconfirmed; /* the outbox fills it */
    bool asked;                        /* a call is pending */
    bool closed;                       /* closing has made its one call */
    int64_t next_ms;                   /* monotonic: the earliest time for another */
};

/* An array with an element for each partition; NULL: the bus has no history. */
static struct notes **notes_of(const struct evbus *bus)
{
    return bus->part[EVB_PART_history_drops];
}

/* ---- noting ---- */

static void add(struct notes *notes, const struct evb_lost_type *type)
{
    pthread_mutex_lock(&notes->lock);
    bool is_first = notes->count == 0;
    evb_lost_types_add(&notes->lost, type->pattern, type->length, type->first_ms, type->last_ms,
                       type->local);
    notes->count = notes->lost.count;
    pthread_mutex_unlock(&notes->lock);
    if (is_first)
        evb_bus_progress(notes->part->bus);
}

static void on_lost(struct evbus *bus, const struct evb_lost_type *type)
{
    struct notes *all = *notes_of(bus);
    if (!all)
        return;
    const struct evb_partition *own = evb_partition_of(bus->partition, type->pattern, type->length);
    EVB_PARTITIONS(bus, part)
        if (part == own || evb_lost_type_is_pattern(type))
            add(&all[part->number], type);
}

static void clear(struct evbus *bus)
{
    struct notes *all = *notes_of(bus);
    for (int i = 0; all && i < bus->partition->count; i++) {
        pthread_mutex_lock(&all[i].lock);
        all[i].count = all[i].lost.count = all[i].unconfirmed.count = 0;
        pthread_mutex_unlock(&all[i].lock);
    }
}

/* ---- sending ---- */

static void forget_sent(struct notes *notes)
{
    struct evb_lost_types *lost = &notes->lost;
    pthread_mutex_lock(&notes->lock);
    for (int i = lost->count - 1; i >= 0; i--)
        if (lost->type[i].sent)
            lost->type[i] = lost->type[--lost->count];
    notes->count = lost->count;
    pthread_mutex_unlock(&notes->lock);
}

/* After an error, a later heartbeat sends the notes again. */
static void on_recorded(const struct evb_reply *reply, void *user)
{
    struct notes *notes = user;
    notes->asked = false;
    if (evb_reply_fits(reply, ":") && reply->integer == 1)
        forget_sent(notes);
    if (!reply)
        notes->next_ms = 0;
    if (!evb_bus_is_open(notes->part->bus))
        evb_bus_close_again(notes->part->bus);
}

static bool can_send(struct notes *notes)
{
    return notes->count > 0 && !notes->asked && evb_partition_is_ready(notes->part) &&
           evb_redis_has_history(&notes->part->redis);
}

static void send_notes(struct notes *notes)
{
    struct evb_redis *redis = &notes->part->redis;
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, evb_redis_key(redis, EVB_KEY_STATE));
    EVB_WORDS(&args.values, EVB_NUMBER(evb_redis_stream(redis)->retention.limit[EVB_LIMIT_AGE]));
    pthread_mutex_lock(&notes->lock);
    int64_t now_ms = evb_clock_mono_ms();
    for (int i = 0; i < notes->lost.count; i++) {
        struct evb_lost_type *note = &notes->lost.type[i];
        EVB_WORDS(&args.values, EVB_NUMBER(now_ms - note->first_ms),
                  EVB_NUMBER(now_ms - note->last_ms), note->local ? notes->part->bus->node : "-",
                  note->pattern);
        note->sent = true;
    }
    pthread_mutex_unlock(&notes->lock);
    notes->next_ms = now_ms + SEND_EVERY_MS;
    notes->asked = evb_redis_run(redis, EVB_SCRIPT_DROPS, &args, on_recorded, notes);
}

static void look(struct evbus *bus)
{
    struct notes *all = *notes_of(bus);
    for (int i = 0; all && i < bus->partition->count; i++)
        if (can_send(&all[i]) && evb_clock_mono_ms() >= all[i].next_ms)
            send_notes(&all[i]);
}

static void on_link_up(struct evb_partition *part, int64_t)
{
    look(part->bus);
}

/* The program may free the bus right after a flush. */
static bool flush_notes(struct evbus *bus)
{
    struct notes *all = *notes_of(bus);
    for (int i = 0; all && i < bus->partition->count; i++)
        all[i].next_ms = 0;
    look(bus);
    return false;
}

static bool close_notes(struct evbus *bus, enum evb_close_phase phase)
{
    struct notes *all = *notes_of(bus);
    bool done = true;
    for (int i = 0; all && phase == EVB_CLOSE_SETTLE && i < bus->partition->count; i++) {
        if (!all[i].closed && can_send(&all[i])) {
            all[i].closed = true;
            send_notes(&all[i]);
        }
        done = done && !all[i].asked;
    }
    return done;
}

static int open_notes(struct evbus *bus)
{
    if (!bus->keeps_history)
        return 0;
    struct notes *all = *notes_of(bus) = evb_calloc((size_t)bus->partition->count, sizeof *all);
    if (!all)
        return evb_fail_memory();
    EVB_PARTITIONS(bus, part) {
        all[part->number].part = part;
        pthread_mutex_init(&all[part->number].lock, NULL);
        evb_drops_track_unconfirmed(part, &all[part->number].unconfirmed);
    }
    return 0;
}

static void free_notes(struct evbus *bus)
{
    struct notes *all = *notes_of(bus);
    for (int i = 0; all && i < bus->partition->count; i++) {
        evb_drops_track_unconfirmed(all[i].part, NULL);
        pthread_mutex_destroy(&all[i].lock);
    }
    evb_free(all);
    *notes_of(bus) = NULL;
}

const struct evb_feature evb_feature_history_drops = {.state = sizeof(struct notes *),
                                                      .open = open_notes,
                                                      .free = free_notes,
                                                      .link_up = on_link_up,
                                                      .heartbeat = look,
                                                      .progress = look,
                                                      .lost = on_lost,
                                                      .clear = clear,
                                                      .flush = flush_notes,
                                                      .close = close_notes};
