/* admin_move.c - moves the checkpoint of a durable subscription or leader (move_checkpoint.lua),
 * and polls while a process holds it. Loop only, except the functions of evbus.h. */
#include "base/clock.h"
#include "base/err.h"
#include "base/minmax.h"
#include "base/timer.h"
#include "base/wait.h"
#include "features/admin/admin_holder.h"
#include "features/replay/start.h"
#include "redis/shard/access.h"
#include <string.h>

enum { POLL_MS = 50 };           /* well within a quarter of the shortest lease */
enum { CLOCK_MARGIN_MS = 1000 }; /* the server's time is an estimate */

struct move {
    struct evb_admin base;
    struct evb_timer timer;
    int64_t deadline_ms;
    const char *kind; /* static */
    char name[EVB_HOLDER_NAME_MAX + 1], pattern[EVB_TYPE_MAX + sizeof "glob:"];
    char from[EVB_POSITION_TEXT];
    struct evb_moment target;
    char to[EVB_POSITION_TEXT];           /* the target's position; "": not resolved yet */
    struct evb_partition *history, *home; /* borrowed: of the pattern, and of the key */
};

static struct move *move_of(struct evb_admin *base)
{
    return evb_container(base, struct move, base);
}

static int fail_held(const char *name)
{
    return evb_fail(EVBUS_ETIMEDOUT,
                    "%s is held by a process that is running, or that crashed less than lease.ttl "
                    "ago: stop all its copies, or use a timeout longer than lease.ttl",
                    name);
}

/* Sets `to` once, so that a repeated command has the same effect. 0, or an error. */
static int resolve_target(struct move *call)
{
    const struct evb_recovery *recovery = evb_redis_recovery(&call->history->redis);
    struct evb_position to = evb_start_position(&call->target, evb_clock_mono_ms(), recovery);
    struct evb_position end = recovery->stream->facts.last; /* the barrier may be of this instant */
    if (call->target.kind == EVB_MOMENT_NOW && evb_position_compare(to, end) < 0)
        to = end;
    int64_t latest_ms = evb_max(evb_server_clock_now_ms(&recovery->clock),
                                (int64_t)recovery->stream->facts.last.ms);
    if ((int64_t)to.ms > latest_ms + CLOCK_MARGIN_MS)
        return evb_fail(EVBUS_EINVAL, "a checkpoint cannot move into the future: use now");
    evb_position_write(to, call->to);
    call->base.part = call->home;
    return 0;
}

/* The target depends on the server's time, so the first command is a PING after a barrier: see
 * start.h. */
static bool ask(struct evb_admin *base)
{
    struct move *call = move_of(base);
    struct evb_args args = {0};
    if (!call->to[0]) {
        evb_redis_read_time(&base->part->redis);
        return evb_redis_send(&base->part->redis, (const char *[]){"PING", NULL}, evb_admin_reply,
                              base);
    }

    evb_holder_add_key(base, call->kind, call->name, &args);
    EVB_WORDS(&args.keys, evb_redis_key(&base->part->redis, EVB_KEY_CHECKPOINTS));
    EVB_WORDS(&args.values, call->pattern, call->from, call->to,
              evb_redis_stream(&call->history->redis)->facts.epoch);
    return evb_redis_run(&base->part->redis, EVB_SCRIPT_MOVE, &args, evb_admin_reply, base);
}

/* A call that waits for a holder also waits through a failover. */
static void on_timer(void *user)
{
    struct move *call = user;
    if (evb_admin_is_given_up(&call->base))
        evb_admin_end(&call->base, EVBUS_ETIMEDOUT);
    else if (!evb_partition_is_ready(call->base.part) && evb_time_left_ms(call->deadline_ms) != 0)
        evb_timer_set(&call->timer, POLL_MS);
    else
        evb_admin_go(&call->base);
}

static int result_of(const struct move *call, const char *word)
{
    if (strcmp(word, "moved") == 0)
        return 1;
    if (strcmp(word, "held") == 0)
        return fail_held(call->name);
    if (strcmp(word, "changed") == 0)
        return evb_fail(EVBUS_EREMOTE,
                        "the checkpoint of %s is no longer at %s: stop all copies of the process "
                        "that uses it, and try again",
                        call->name, call->from);
    if (strcmp(word, "missing") == 0)
        return evb_fail(EVBUS_ENOENT, "%s has no checkpoint for %s: evbus %ss lists them",
                        call->name, call->pattern, call->kind);
    return evb_admin_malformed("a checkpoint");
}

static void take(struct evb_admin *base, const struct evb_reply *reply)
{
    struct move *call = move_of(base);
    const char *word = evb_reply_fits(reply, "$") ? reply->text : "";
    if (!call->to[0]) {
        int rc = evb_admin_is_given_up(base) ? EVBUS_ETIMEDOUT : resolve_target(call);
        if (rc != 0)
            evb_admin_end(base, rc);
        else
            evb_admin_go(base);
    } else if (strcmp(word, "held") == 0 && evb_time_left_ms(call->deadline_ms) != 0) {
        evb_timer_set(&call->timer, POLL_MS);
    } else {
        evb_admin_end(base, result_of(call, word));
    }
}

static void fini(struct evb_admin *base)
{
    evb_timer_fini(&move_of(base)->timer);
}

/* ---- any thread ---- */

static int read_checkpoint(struct move *call, const char *kind, const char *name,
                           const char *pattern, const char *position)
{
    struct evb_partition *all = call->base.part;
    struct evb_position at;
    bool is_leader = kind && strcmp(kind, "leader") == 0;
    if (!is_leader && (!kind || strcmp(kind, "durable") != 0))
        return evb_fail(EVBUS_EINVAL, "the kind of a checkpoint is \"durable\" or \"leader\"");
    if (!evb_holder_copy(call->name, sizeof call->name, name) ||
        !evb_holder_copy(call->pattern, sizeof call->pattern, pattern) || !position ||
        !evb_position_read(position, strlen(position), &at))
        return evb_fail(EVBUS_EINVAL, "moving a checkpoint needs its name, pattern and position, "
                                      "as evbus_durables_json() lists them");
    evb_position_write(at, call->from);

    call->kind = is_leader ? "leader" : "durable";
    call->history = evb_partition_of_pattern(all, pattern, strlen(pattern));
    if (!call->history)
        return evb_fail(EVBUS_EINVAL, "with cluster.sharding, a checkpoint belongs to one exact "
                                      "type: pass that type instead of a pattern");
    call->home = is_leader ? evb_partition_of_name(all, name) : call->history;
    call->base.part = call->history;
    return 0;
}

static int read_target(struct move *call, const char *to)
{
    static const char label[] = "the new checkpoint", formats[] = "now, all, " EVB_MOMENT_FORMATS;
    int rc = evb_moment_read_advising(label, to ? to : "", formats, &call->target);
    if (rc == 0 && call->target.kind == EVB_MOMENT_LAST)
        return evb_fail(EVBUS_EINVAL, "%s cannot be \"last\": write %s", label, formats);
    return rc;
}

/* NULL: an error. */
static struct evb_admin *move_new(evbus *bus, const char *kind, const char *name,
                                  const char *pattern, const char *position, const char *to,
                                  int timeout_ms)
{
    struct move *call = evb_admin_new(bus, sizeof *call, ask, take);
    if (!call)
        return NULL;
    call->deadline_ms = evb_deadline_ms(timeout_ms);
    call->base.fini = fini;
    call->base.what = "the checkpoint cannot be moved";
    call->base.rights = "+time +hscan +hset";
    if (read_checkpoint(call, kind, name, pattern, position) == 0 && read_target(call, to) == 0 &&
        evb_timer_init(&call->timer, &bus->loop, on_timer, call) == 0)
        return &call->base;
    return evb_admin_reject(&call->base);
}

int evbus_durable_move_async(evbus *bus, const char *kind, const char *name, const char *pattern,
                             const char *position, const char *to, int timeout_ms, evbus_done_fn fn,
                             void *user)
{
    return evb_admin_post(move_new(bus, kind, name, pattern, position, to, timeout_ms), __func__,
                          fn, user);
}

int evbus_durable_move(evbus *bus, const char *kind, const char *name, const char *pattern,
                       const char *position, const char *to, int timeout_ms)
{
    int rc = evb_admin_wait(move_new(bus, kind, name, pattern, position, to, timeout_ms), __func__,
                            timeout_ms);
    bool is_held =
        rc == EVBUS_ETIMEDOUT && timeout_ms != 0 && atomic_load(&bus->mode) != EVBUS_MODE_DEGRADED;
    return is_held ? fail_held(name) : rc;
}
