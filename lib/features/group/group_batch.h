/*
 * group_batch.h - combines the periodic calls of idle groups into calls of run_batch.lua, one for
 * up to 100 groups. A call that fails there is repeated by itself, so that its caller gets Redis's
 * own error and no other group is affected. Later commands may therefore overtake it. Loop only.
 */
#ifndef EVB_GROUP_BATCH_H
#define EVB_GROUP_BATCH_H
#include "redis/shard/access.h"

struct evb_batcher {
    struct evb_redis *redis; /* borrowed */
    struct evb_node calls;   /* not sent yet */
    struct evb_node sent;    /* batches whose reply is pending */
};

struct evb_batch_caller {
    evb_ask_fn fn;
    void *user;   /* the group */
    int *pending; /* borrowed: counts the call until just before `fn` is called */
};

void evb_batcher_init(struct evb_batcher *batcher, struct evb_redis *redis);
void evb_batcher_fini(struct evb_batcher *batcher); /* discards the pending replies */
/* Both add a call, and then the first owns the contents of `args`. False: no memory, or
 * run_batch.lua lacks the script. `words` ends with NULL, and its second item is the command's only
 * key. */
bool evb_batcher_run(struct evb_batcher *batcher, enum evb_script script, struct evb_args *args,
                     struct evb_batch_caller caller);
bool evb_batcher_command(struct evb_batcher *batcher, const char *const words[],
                         struct evb_batch_caller caller);
void evb_batcher_send(struct evb_batcher *batcher); /* all calls that were added */

#endif
