/* admin_cancel.c - cancels a scheduled event, with cancel.lua. A call is prepared on the caller's
 * thread and runs on the loop. */
#include "features/admin/admin_cancel.h"
#include "base/err.h"
#include "base/rand.h"
#include "redis/shard/access.h"
#include <string.h>

struct cancel {
    struct evb_admin base;
    char id[EVB_TEXT_MAX + 1];
    struct evb_buf channel;
    uint64_t number; /* random: identifies the receipt (cancel.lua) */

    /* loop only */
    struct evb_cancellation order;
    struct evb_replica_wait replicas;
    bool cancelled;
};

static bool is_superseded(const struct cancel *call)
{
    return call->order.state == EVB_CANCELLATION_SUPERSEDED;
}

/* With an empty id, the script cancels nothing and only gives the replicas a write to confirm. */
static bool ask_cancel(struct evb_admin *base)
{
    struct cancel *call = evb_container(base, struct cancel, base);
    struct evb_redis *redis = &base->part->redis;
    struct evb_args args = {0};
    for (int key = EVB_KEY_LATER; key <= EVB_KEY_LATER_DETAILS; key++)
        EVB_WORDS(&args.keys, evb_redis_key(redis, key));
    if (evb_redis_needs_replicas(redis))
        evb_words_printf(&args.keys, "%s:cancel:%s:%s", evb_redis_key(redis, EVB_KEY_LATER),
                         base->op.bus->node, EVB_NUMBER((int64_t)(call->number >> 1)));
    EVB_WORDS(&args.values, call->channel.data, is_superseded(call) ? "" : call->id);
    return evb_redis_run(redis, EVB_SCRIPT_CANCEL, &args, evb_admin_reply, base);
}

static void succeed(struct cancel *call)
{
    bool cancelled = call->cancelled || call->order.removed;
    evb_cancellation_commit(&call->order, cancelled);
    evb_admin_end(&call->base, cancelled);
}

static void on_replicas(struct evb_replica_wait *wait, bool enough)
{
    struct cancel *call = evb_container(wait, struct cancel, replicas);
    if (enough)
        succeed(call);
    else if (evb_admin_is_given_up(&call->base))
        evb_admin_end(&call->base, EVBUS_ETIMEDOUT);
}

/* If the connection is lost before the replicas confirm, the call is repeated after
 * reconnecting. */
static void take_cancelled(struct evb_admin *base, const struct evb_reply *reply)
{
    struct cancel *call = evb_container(base, struct cancel, base);
    if (!is_superseded(call))
        call->cancelled = evb_reply_fits(reply, ":") && reply->integer == 1;
    evb_cancellation_answered(&call->order);
    if (evb_redis_needs_replicas(&base->part->redis))
        evb_redis_await(&base->part->redis, &call->replicas);
    else
        succeed(call);
}

static void cancel_fini(struct evb_admin *base)
{
    struct cancel *call = evb_container(base, struct cancel, base);
    evb_list_remove(&call->replicas.node);
    evb_buf_fini(&call->channel);
}

struct evb_admin *evb_cancel_new(struct evbus *bus, const char *type, const char *id)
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
    struct cancel *call = evb_admin_new(bus, sizeof *call, ask_cancel, take_cancelled);
    if (!call)
        return NULL;
    evb_window_note_bypass();
    memcpy(call->id, id, strlen(id) + 1);
    evb_rand_bytes(&call->number, sizeof call->number);
    evb_list_init(&call->replicas.node);
    call->replicas.fn = on_replicas;
    call->base.fini = cancel_fini;
    call->base.part = evb_partition_of(bus->partition, type, strlen(type));
    call->base.what = "a scheduled event cannot be cancelled";
    call->base.rights = "+hget +hdel +zadd +zremrangebyscore";
    struct evb_partition *part = call->base.part;
    evb_buf_printf(&call->channel, "%s%s", part->prefix, type);
    if (call->channel.failed) {
        evb_fail_memory();
        return evb_admin_reject(&call->base);
    }
    evb_own_writes_init_cancel(&call->base.writes, part, &call->order, call->channel.data,
                               call->id);
    return &call->base;
}

int evbus_cancel_async(evbus *bus, const char *type, const char *id, evbus_done_fn fn, void *user)
{
    return evb_admin_post(evb_cancel_new(bus, type, id), __func__, fn, user);
}

int evbus_cancel(evbus *bus, const char *type, const char *id, int timeout_ms)
{
    return evb_admin_wait(evb_cancel_new(bus, type, id), __func__, timeout_ms);
}
