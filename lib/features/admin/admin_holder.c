/* admin_holder.c - reads or deletes the key of a durable subscription or a leader. Loop only,
 * except the functions of evbus.h. */
#include "features/admin/admin_holder.h"
#include "base/err.h"
#include "redis/shard/access.h"
#include <stdio.h>
#include <string.h>

enum { NOW, IDLE, OWNER, FENCE, HEAD };

bool evb_holder_copy(char *to, size_t room, const char *text)
{
    return text && *text && (size_t)snprintf(to, room, "%s", text) < room;
}

void evb_holder_add_key(struct evb_admin *call, const char *kind, const char *name,
                        struct evb_args *args)
{
    struct evb_buf key = {0};
    evb_stream_key(evb_redis_stream(&call->part->redis), &key, kind, name);
    evb_words_bytes(&args->keys, key.data, key.length);
    args->keys.encoded.failed |= key.failed;
    evb_buf_fini(&key);
}

bool evb_holder_ask(struct evb_admin *call, const char *kind, const char *name, const char *mode)
{
    struct evb_redis *redis = &call->part->redis;
    struct evb_args args = {0};
    evb_holder_add_key(call, kind, name, &args);
    EVB_WORDS(&args.values, mode);
    if (strcmp(mode, "delete") == 0) {
        EVB_WORDS(&args.keys, evb_redis_key(redis, EVB_KEY_CHECKPOINTS),
                  evb_redis_key(redis, EVB_KEY_STATE));
        evb_words_printf(&args.values, "%s %s", kind, name);
    }
    return evb_redis_run(redis, EVB_SCRIPT_HOLDER, &args, evb_admin_reply, call);
}

int evb_holder_read(const struct evb_reply *reply, struct evb_holder *out)
{
    *out = (struct evb_holder){0};
    if (evb_reply_fits(reply, "[]"))
        return 0;
    if (!evb_reply_fits(reply, "[::$:[$$:]*[$$:]]"))
        return evb_admin_malformed("a lease");
    out->now_ms = reply->item[NOW]->integer;
    out->idle_ms = reply->item[IDLE]->integer;
    /* The owner of a durable subscription is "NODE-NUMBER". */
    snprintf(out->node, sizeof out->node, "%s", reply->item[OWNER]->text);
    out->fence = reply->item[FENCE]->integer;
    out->count = reply->count - HEAD;
    out->checkpoints = reply->item + HEAD;
    return 0;
}

/* ---- deleting ---- */

struct kind {
    const char *key, *noun, *what, *rights;
};

static const struct kind durable = {"durable", "durable subscription",
                                    "the durable subscription cannot be deleted",
                                    "+time +hscan +pttl +del"};
static const struct kind leader = {"leader", "leader", "the leader cannot be deleted",
                                   "+time +hscan +pttl +hset +hdel +pexpire"};

/* With sharding, each partition can have the name. All are checked before any is deleted. */
struct deletion {
    struct evb_admin base;
    const struct kind *kind;
    char name[EVB_HOLDER_NAME_MAX + 1];
    bool checked, deleted;
    int unanswered; /* deletions whose reply has not come */
};

static struct deletion *deletion_of(struct evb_admin *base)
{
    return evb_container(base, struct deletion, base);
}

static bool ask(struct evb_admin *base)
{
    struct deletion *call = deletion_of(base);
    call->unanswered += call->checked;
    return evb_holder_ask(base, call->kind->key, call->name, call->checked ? "delete" : "read");
}

static int result_of(const struct deletion *call)
{
    if (call->deleted || call->unanswered > 0) /* a call whose reply was lost may have deleted it */
        return call->deleted;
    return evb_fail(EVBUS_ENOENT, "there is no %s %s: evbus %ss lists their names",
                    call->kind->noun, call->name, call->kind->key);
}

static void take(struct evb_admin *base, const struct evb_reply *reply)
{
    struct deletion *call = deletion_of(base);
    struct evb_holder holder;
    int rc = evb_holder_read(reply, &holder);
    if (rc == 0 && holder.node[0])
        rc = evb_fail(EVBUS_EREMOTE,
                      "the %s %s is held by the bus %s: stop that process first; "
                      "after a crash, wait for lease.ttl",
                      call->kind->noun, call->name, holder.node);
    call->unanswered -= call->checked;
    call->deleted = call->deleted || (call->checked && holder.count > 0);
    bool is_last = base->part->number == base->part->count - 1;
    if (rc != 0 || (is_last && call->checked)) {
        evb_admin_end(base, rc != 0 ? rc : result_of(call));
        return;
    }
    call->checked = call->checked || is_last;
    base->part = is_last ? base->op.bus->partition : base->part + 1;
    evb_admin_go(base);
}

/* Any thread. NULL: an error. */
static struct evb_admin *deletion_new(evbus *bus, const char *function, const struct kind *kind,
                                      const char *name)
{
    struct deletion *call = evb_admin_new(bus, sizeof *call, ask, take);
    if (!call)
        return NULL;
    if (!name || !*name || strlen(name) > EVB_HOLDER_NAME_MAX) {
        evb_fail(EVBUS_EINVAL, "%s: the name of a %s has 1 to %d bytes", function, kind->noun,
                 EVB_HOLDER_NAME_MAX);
        return evb_admin_reject(&call->base);
    }
    snprintf(call->name, sizeof call->name, "%s", name);
    call->checked = bus->partition->count == 1;
    call->base.what = kind->what;
    call->base.rights = kind->rights;
    call->kind = kind;
    return &call->base;
}

int evbus_durable_delete_async(evbus *bus, const char *name, evbus_done_fn fn, void *user)
{
    return evb_admin_post(deletion_new(bus, __func__, &durable, name), __func__, fn, user);
}

int evbus_durable_delete(evbus *bus, const char *name, int timeout_ms)
{
    return evb_admin_wait(deletion_new(bus, __func__, &durable, name), __func__, timeout_ms);
}

int evbus_leader_delete_async(evbus *bus, const char *name, evbus_done_fn fn, void *user)
{
    return evb_admin_post(deletion_new(bus, __func__, &leader, name), __func__, fn, user);
}

int evbus_leader_delete(evbus *bus, const char *name, int timeout_ms)
{
    return evb_admin_wait(deletion_new(bus, __func__, &leader, name), __func__, timeout_ms);
}
