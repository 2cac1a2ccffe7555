/* hold.c - copies checkpoints to the history's state. Loop only. */
#include "features/lease/hold.h"

void evb_hold_add_keys(struct evb_redis *redis, struct evb_words *keys)
{
    EVB_WORDS(keys, evb_redis_key(redis, EVB_KEY_STREAM), evb_redis_key(redis, EVB_KEY_STATE),
              evb_redis_key(redis, EVB_KEY_LATEST));
}

const char *evb_hold_extension(struct evb_redis *redis)
{
    const struct evb_retention *retention = &evb_redis_stream(redis)->retention;
    bool has_age_limit =
        retention->own[EVB_LIMIT_AGE].is_set || evb_retention_is_adopted(retention, EVB_LIMIT_AGE);
    return has_age_limit ? "" : "extend";
}

bool evb_hold_save(struct evb_redis *redis, const struct evb_checkpoint_hold *hold, evb_ask_fn fn,
                   void *user)
{
    struct evb_args args = {0};
    evb_hold_add_keys(redis, &args.keys);
    EVB_WORDS(&args.values, hold->name, hold->position, evb_hold_extension(redis),
              EVB_NUMBER(hold->unused_ms), hold->is_import ? "import" : "");
    return evb_redis_run(redis, EVB_SCRIPT_HOLD, &args, fn, user);
}
