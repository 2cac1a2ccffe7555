/*
 * hold.h - the arguments of scripts that copy a checkpoint to the history's state, so that the
 * default limits spare the events after it (holds.lua). Loop only.
 */
#ifndef EVB_LEASE_HOLD_H
#define EVB_LEASE_HOLD_H
#include "redis/shard/access.h"

struct evb_checkpoint_hold {
    const char *name; /* "durable NAME"; or "leader NAME", a line feed and the checkpoint's name */
    const char *position;
    int64_t unused_ms;
    bool is_import; /* the position may be before the previous one */
};

void evb_hold_add_keys(struct evb_redis *redis, struct evb_words *keys);
/* The argument that says whether a new hold extends the lifetime of the history's keys. */
const char *evb_hold_extension(struct evb_redis *redis);
/* Calls save_hold.lua. False: it was not sent. */
bool evb_hold_save(struct evb_redis *redis, const struct evb_checkpoint_hold *hold, evb_ask_fn fn,
                   void *user);

#endif
