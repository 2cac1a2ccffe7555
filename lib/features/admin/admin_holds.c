/*
 * admin_holds.c - imports the holds (holds.lua) of checkpoints that no holder has reported: those
 * that 0.15.0 has saved, and those that an operator has moved. A service does this in the
 * background when a barrier finds such a key. Until then, the history spares all events. Loop only.
 *
 *   FIND  finds the next unreported key in a partition's index (witness.lua)
 *   READ  reads its next checkpoint. After the last one, it marks the key as reported
 *   SAVE  saves that checkpoint's hold, in the partition of its pattern
 */
#include "base/clock.h"
#include "features/admin/admin.h"
#include "features/lease/hold.h"

enum { PAUSE_MS = 10000 }; /* between imports, which can fail */
enum stage { FIND, READ, SAVE };

struct imports {     /* of a bus */
    int64_t next_ms; /* monotonic: no import starts before this */
};

struct import {
    struct evb_admin base;
    enum stage stage;
    struct evb_partition *home;    /* borrowed: of the index */
    struct evb_buf cursor;         /* in the index */
    struct evb_buf key, entry;     /* the unreported key, and its value in the index */
    int saved;                     /* holds of that key */
    struct evb_buf name, position; /* of the hold to save */
    int64_t unused_ms;
};

static struct import *import_of(struct evb_admin *base)
{
    return evb_container(base, struct import, base);
}

static void fini(struct evb_admin *base)
{
    struct import *call = import_of(base);
    evb_buf_fini(&call->cursor);
    evb_buf_fini(&call->key);
    evb_buf_fini(&call->entry);
    evb_buf_fini(&call->name);
    evb_buf_fini(&call->position);
}

static bool ask(struct evb_admin *base)
{
    struct import *call = import_of(base);
    struct evb_redis *redis = &base->part->redis;
    if (call->stage == SAVE) {
        struct evb_checkpoint_hold hold = {call->name.data, call->position.data, call->unused_ms,
                                           true};
        return evb_hold_save(redis, &hold, evb_admin_reply, base);
    }

    struct evb_args args = {0};
    EVB_WORDS(&args.keys, evb_redis_key(redis, EVB_KEY_CHECKPOINTS));
    if (call->stage == READ) {
        EVB_WORDS(&args.keys, call->key.data);
        EVB_WORDS(&args.values, call->entry.data, EVB_NUMBER(call->saved));
    } else {
        EVB_WORDS(&args.values, call->cursor.length ? call->cursor.data : "0");
    }
    return evb_redis_run(redis, EVB_SCRIPT_IMPORT, &args, evb_admin_reply, base);
}

/* False: no memory. */
static bool copy(struct evb_buf *to, const struct evb_reply *from)
{
    to->length = 0;
    evb_buf_text(to, from->text);
    return to->data && !to->failed;
}

static void go(struct import *call, enum stage stage, struct evb_partition *part)
{
    call->stage = stage;
    call->base.part = part;
    evb_admin_go(&call->base);
}

static void take_key(struct import *call, struct evb_reply *const *item)
{
    call->saved = 0;
    if (copy(&call->cursor, item[0]) && copy(&call->key, item[1]) && copy(&call->entry, item[2]))
        go(call, READ, call->home);
    else
        evb_admin_end(&call->base, EVBUS_ENOMEM);
}

static void take_hold(struct import *call, struct evb_reply *const *item)
{
    const struct evb_reply *pattern = item[3];
    struct evb_partition *part =
        pattern->length
            ? evb_partition_of_pattern(call->home->bus->partition, pattern->text, pattern->length)
            : NULL;
    call->saved++;
    call->unused_ms = item[2]->integer;
    if (copy(&call->name, item[0]) && copy(&call->position, item[1]))
        go(call, SAVE, part ? part : call->home);
    else
        evb_admin_end(&call->base, EVBUS_ENOMEM);
}

static void take(struct evb_admin *base, const struct evb_reply *reply)
{
    struct import *call = import_of(base);
    if (call->stage == SAVE) {
        go(call, READ, call->home);
    } else if (evb_reply_fits(reply, "[$$$]")) {
        take_key(call, reply->item);
    } else if (evb_reply_fits(reply, "[$$:$]")) {
        take_hold(call, reply->item);
    } else if (evb_reply_fits(reply, ":")) {
        go(call, FIND, call->home);
    } else if (call->home->number < call->home->count - 1) {
        call->cursor.length = 0;
        go(call, FIND, ++call->home);
    } else {
        evb_admin_end(base, 0);
    }
}

/* After a failure, barriers still find the key, so the import is repeated. */
static void on_imported(int, void *user)
{
    struct imports *imports = user;
    imports->next_ms = evb_clock_mono_ms() + PAUSE_MS;
}

static void start_import(struct evbus *bus)
{
    struct imports *imports = bus->part[EVB_PART_admin_holds];
    struct import *call = evb_clock_mono_ms() >= imports->next_ms
                              ? evb_admin_new(bus, sizeof *call, ask, take)
                              : NULL;
    if (!call)
        return;
    call->home = bus->partition;
    call->base.fini = fini;
    call->base.what = "checkpoints cannot be read";
    call->base.rights = "+hscan";
    if (evb_admin_post(&call->base, __func__, on_imported, imports) == 0)
        imports->next_ms = INT64_MAX;
}

/* A leader's key can be in another partition than its events, so each waits for all. */
static void on_heartbeat(struct evbus *bus)
{
    bool lacks_holds = false, is_known = true;
    EVB_PARTITIONS(bus, part) {
        const struct evb_stream_facts *facts = &evb_redis_stream(&part->redis)->facts;
        lacks_holds = lacks_holds || facts->lacks_holds;
        is_known = is_known && facts->server_ms;
    }
    EVB_PARTITIONS(bus, part)
        evb_redis_stream(&part->redis)->awaits_holds =
            part->count > 1 && (lacks_holds || !is_known);
    if (lacks_holds && is_known)
        start_import(bus);
}

static void on_link_up(struct evb_partition *part, int64_t)
{
    on_heartbeat(part->bus);
}

const struct evb_feature evb_feature_admin_holds = {
    .state = sizeof(struct imports), .link_up = on_link_up, .heartbeat = on_heartbeat};
