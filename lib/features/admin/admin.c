/* admin.c - runs administrative calls against Redis. Loop only, except where noted. */
#include "features/admin/admin.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/minmax.h"
#include "redis/shard/access.h"
#include <string.h>

enum { CALLS_MOST = 10000 };
enum { PENDING_MAX = 256 }; /* commands of one call; events wait behind them */

struct admins {       /* of a bus */
    atomic_int count; /* calls that are not freed */
    /* loop only */
    struct evb_node calls;
    struct evb_admin_scan scan;
};

static struct admins *admins_of(const struct evbus *bus)
{
    return bus->part[EVB_PART_admin];
}

struct evb_admin_scan *evb_admin_scan_of(const struct evb_admin *call)
{
    return &admins_of(call->op.bus)->scan;
}

/* ---- completing a call ---- */

static struct evb_admin *admin_of(struct evb_op *op)
{
    return evb_container(op, struct evb_admin, op);
}

static void notify(struct evb_op *op, int result, void *text)
{
    admin_of(op)->show(text, result, op->user);
    evb_free(text);
}

static void discard(struct evb_op *, int, void *text)
{
    evb_free(text);
}

static void fini(struct evb_op *op)
{
    struct evb_admin *call = admin_of(op);
    if (call->pending)
        evb_redis_forget(&call->part->redis, call);
    if (call->fini)
        call->fini(call);
    atomic_fetch_sub(&admins_of(op->bus)->count, 1);
}

void *evb_admin_reject(struct evb_admin *call)
{
    evb_op_free(&call->op);
    return NULL;
}

void evb_admin_end(struct evb_admin *call, int result)
{
    evb_op_end(&call->op, result);
}

void evb_admin_end_text(struct evb_admin *call, struct evb_buf *text)
{
    char *taken = evb_buf_take(text);
    evb_op_finish(&call->op, taken ? 0 : evb_fail_memory(), taken);
    evb_op_free(&call->op);
}

/* ---- running a call ---- */

static int away(const struct evb_admin *call)
{
    char why[EVB_FAULT_TEXT];
    evb_bus_away(call->op.bus, why);
    return evb_fail(EVBUS_EAWAY, "%s while Redis is unreachable (%s)", call->what, why);
}

static int refused(const struct evb_admin *call, const char *error)
{
    if (evb_redis_has_several_masters(&call->part->redis))
        return evb_fail(EVBUS_ENOTSUP, "%s: %.200s", call->what, error);
    if (evb_error_is(error, EVB_ERROR_RETRY))
        return evb_fail(EVBUS_EAWAY, "%s right now: %.200s", call->what, error);
    if (evb_error_is(error, EVB_ERROR_DATABASE))
        return evb_fail(EVBUS_EDENIED, "%s: %s", call->what, EVB_REMEDY(error, NULL));
    if (evb_error_is(error, EVB_ERROR_DENIED))
        return evb_fail(EVBUS_EDENIED, "%s: the user needs +eval +evalsha %s and ~%s* (%.200s)",
                        call->what, call->rights,
                        evb_redis_settings(&call->part->redis)->stream.key_prefix, error);
    return evb_fail(EVBUS_EREMOTE, "%s: %.200s", call->what, error);
}

void evb_admin_go(struct evb_admin *call)
{
    if (!evb_partition_is_ready(call->part)) {
        evb_admin_end(call, away(call));
        return;
    }
    if (evb_own_writes_wait(&call->writes))
        return;
    while (!call->pending ||
           (call->pending < PENDING_MAX && call->has_more && call->has_more(call))) {
        if (!call->ask(call)) {
            evb_admin_end(call, evb_fail_memory());
            return;
        }
        call->pending++;
    }
}

void evb_admin_reply(const struct evb_reply *reply, void *user)
{
    struct evb_admin *call = user;
    call->pending--;
    call->interrupted = !reply;
    if (!reply) /* on_link_up() asks again */
        return;
    call->writes.waited = false;
    if (reply->kind == EVB_REPLY_ERROR)
        evb_admin_end(call, refused(call, reply->text));
    else
        call->take(call, reply);
}

bool evb_admin_is_given_up(const struct evb_admin *call)
{
    return evb_op_is_abandoned(&call->op);
}

const char *evb_admin_type_of(const struct evb_admin *call, const char *channel)
{
    size_t length = call->part->prefix_length;
    return strncmp(channel, call->part->prefix, length) == 0 && channel[length] ? channel + length
                                                                                : NULL;
}

int evb_admin_malformed(const char *subject)
{
    return evb_fail(EVBUS_EPARSE, "protocol error: malformed reply about %s", subject);
}

static int closed(void)
{
    return evb_fail(EVBUS_ECLOSED, "the bus was closed before Redis answered");
}

static void start(struct evb_op *op)
{
    evb_list_push(&admins_of(op->bus)->calls, &op->node);
    if (atomic_load(&op->bus->state) == EVB_BUS_CLOSED)
        evb_op_end(op, closed());
    else
        evb_admin_go(admin_of(op));
}

static void resume(struct evb_own_writes *writes)
{
    evb_admin_go(evb_container(writes, struct evb_admin, writes));
}

/* ---- hooks ---- */

static int open_admin(struct evbus *bus)
{
    evb_list_init(&admins_of(bus)->calls);
    return 0;
}

/* Resends interrupted calls, except those whose caller has timed out and expects no further
 * effect. */
static void on_link_up(struct evb_partition *part, int64_t)
{
    EVB_LIST_EACH(&admins_of(part->bus)->calls, node) {
        struct evb_admin *call = evb_container(node, struct evb_admin, op.node);
        if (call->part != part || call->pending)
            continue;
        if (evb_admin_is_given_up(call))
            evb_admin_end(call, EVBUS_ETIMEDOUT);
        else
            evb_admin_go(call);
    }
}

/* Other calls were sent before the events that closing has flushed. */
static bool has_delayed_call(const struct evb_node *calls)
{
    EVB_LIST_EACH(calls, node) {
        const struct evb_admin *call = evb_container(node, struct evb_admin, op.node);
        if (call->writes.waited && evb_partition_is_ready(call->part))
            return true;
    }
    return false;
}

static bool close_admin(struct evbus *bus, enum evb_close_phase phase)
{
    const struct evb_node *calls = &admins_of(bus)->calls;
    while (phase == EVB_CLOSE_FAIL && !evb_list_empty(calls))
        evb_admin_end(evb_container(calls->next, struct evb_admin, op.node), closed());
    if (phase == EVB_CLOSE_FAIL)
        evb_buf_fini(&admins_of(bus)->scan.keys);
    return phase != EVB_CLOSE_SETTLE || !has_delayed_call(calls);
}

const struct evb_feature evb_feature_admin = {.state = sizeof(struct admins),
                                              .open = open_admin,
                                              .link_up = on_link_up,
                                              .close = close_admin};

/* ---- any thread ---- */

void *evb_admin_new(struct evbus *bus, size_t size, bool (*ask)(struct evb_admin *call),
                    void (*take)(struct evb_admin *call, const struct evb_reply *reply))
{
    static const struct evb_op_type type = {start, notify, discard, fini};
    if (evb_bus_check(bus, false) != 0)
        return NULL;
    if (!bus->wants_redis) {
        evb_fail(EVBUS_ENOTSUP, "this call needs Redis, and this bus has none: set redis.url");
        return NULL;
    }
    struct evb_admin *call = evb_op_new(bus, &type, size);
    if (!call)
        return NULL;
    call->op.needs_redis = true;
    call->op.writes = &call->writes;
    call->writes.resume = resume;
    call->ask = ask;
    call->take = take;
    call->part = bus->partition;
    if (atomic_fetch_add(&admins_of(bus)->count, 1) < CALLS_MOST)
        return call;
    evb_fail(EVBUS_EFULL,
             "%d calls of this bus already wait for Redis: retry when some have finished",
             CALLS_MOST);
    return evb_admin_reject(call);
}

int64_t evb_admin_silence_ms(const struct evb_admin *call)
{
    int64_t reclaim_ms = evb_config_number(call->op.bus->config, EVB_CFG_GROUP_RECLAIM);
    return evb_max(reclaim_ms, 3 * evb_redis_settings(&call->part->redis)->ping_interval_ms);
}

static int post(struct evb_admin *call, const char *name, evbus_done_fn done, evbus_text_fn show,
                void *user)
{
    if (!done && !show) {
        if (call)
            evb_admin_reject(call);
        return evb_fail(EVBUS_EINVAL, "%s: no function to call (NULL)", name);
    }
    if (!call)
        return evbus_last_code();
    call->op.done = done;
    call->show = show;
    call->op.user = user;
    return evb_op_post(&call->op);
}

int evb_admin_post(struct evb_admin *call, const char *name, evbus_done_fn fn, void *user)
{
    return post(call, name, fn, NULL, user);
}

int evb_admin_post_text(struct evb_admin *call, const char *name, evbus_text_fn fn, void *user)
{
    return post(call, name, NULL, fn, user);
}

static int run(struct evb_admin *call, const char *name, int timeout_ms, struct evb_caller *caller)
{
    if (!call)
        return evbus_last_code();
    int rc = evb_op_check_timeout(call->op.bus, name, timeout_ms);
    if (rc != 0) {
        evb_admin_reject(call);
        return rc;
    }
    rc = evb_op_run(&call->op, caller, timeout_ms);
    if (rc == EVBUS_ETIMEDOUT)
        evb_fail(rc, "Redis has not answered within %d ms (%s): the call can be repeated",
                 timeout_ms, caller->why);
    return rc;
}

int evb_admin_wait(struct evb_admin *call, const char *name, int timeout_ms)
{
    struct evb_caller caller;
    return run(call, name, timeout_ms, &caller);
}

char *evb_admin_wait_text(struct evb_admin *call, const char *name, int timeout_ms)
{
    struct evb_caller caller = {0};
    run(call, name, timeout_ms, &caller);
    return caller.value;
}
