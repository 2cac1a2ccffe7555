/* admin_job_control.c - runs one job now, or removes it. Dead letters and cancellations have calls
 * of their own. A call is prepared on the caller's thread and runs on the loop. */
#include "base/err.h"
#include "features/admin/admin_cancel.h"
#include "features/admin/admin_dead.h"
#include "features/admin/admin_job_row.h"
#include "features/query/query.h"
#include "redis/shard/access.h"
#include <string.h>

enum { NO_GROUP = -1, IS_WAITING = -2, IN_FLIGHT = -3 }; /* results of control_job.lua */

struct job_control {
    struct evb_admin base;
    struct evb_job_ref ref;
    bool runs;
};

static struct job_control *control_of(struct evb_admin *base)
{
    return evb_container(base, struct job_control, base);
}

static void fini(struct evb_admin *base)
{
    evb_job_ref_fini(&control_of(base)->ref);
}

static const char *group_type(const struct evb_job_ref *ref)
{
    return ref->pattern ? ref->pattern : ref->type;
}

/* ---- on the loop ---- */

static bool ask_group(struct evb_admin *base)
{
    static const char *const kinds[] = {"group", "retry", "reason", "line"};
    const struct job_control *call = control_of(base);
    const struct evb_job_ref *ref = &call->ref;
    struct evb_redis *redis = &base->part->redis;
    struct evb_query_hints hints;
    struct evb_args args = {0};
    evb_query_hints(&(struct evb_query){.id = ref->id}, &hints);
    for (size_t i = 0; i < EVB_COUNT(kinds); i++)
        evb_grouped_add_key(evb_redis_groups(redis), &args.keys, kinds[i], ref->group,
                            base->part->prefix, group_type(ref));
    EVB_WORDS(&args.keys, evb_redis_key(redis, EVB_KEY_GROUPS));
    evb_words_printf(&args.values, "%s%s", base->part->prefix, group_type(ref));
    EVB_WORDS(&args.values, ref->group, call->runs ? "run" : "remove", ref->place, hints.id,
              ref->pattern ? ref->type : "", EVB_NUMBER(evb_admin_silence_ms(base)));
    return evb_redis_run(redis, EVB_SCRIPT_JOB, &args, evb_admin_reply, base);
}

static int result_of(const struct job_control *call, const struct evb_reply *reply)
{
    const struct evb_job_ref *ref = &call->ref;
    int64_t result = evb_reply_fits(reply, "[:$]") ? reply->item[0]->integer : INT64_MIN;
    if (result == NO_GROUP)
        return evb_fail(EVBUS_ENOENT, "there is no group %s of %s any more", ref->group,
                        group_type(ref));
    if (result == IS_WAITING)
        return evb_fail(EVBUS_EREMOTE,
                        "the job is already waiting for a member of the group %s, and cannot "
                        "overtake the jobs before it",
                        ref->group);
    if (result == IN_FLIGHT)
        return evb_fail(EVBUS_EREMOTE, "the job is in flight at the member %.64s of the group %s%s",
                        reply->item[1]->text, ref->group,
                        call->runs ? ": if that member has died, another takes the job over"
                                   : ", and a handler cannot be interrupted: wait until the "
                                     "attempt ends, or stop the member");
    return result == 0 || result == 1 ? (int)result : evb_admin_malformed("a job");
}

static void take_group(struct evb_admin *base, const struct evb_reply *reply)
{
    evb_admin_end(base, result_of(control_of(base), reply));
}

static bool ask_scheduled(struct evb_admin *base)
{
    const struct evb_job_ref *ref = &control_of(base)->ref;
    struct evb_redis *redis = &base->part->redis;
    struct evb_args args = {0};
    for (int key = EVB_KEY_LATER; key <= EVB_KEY_LATER_DETAILS; key++)
        EVB_WORDS(&args.keys, evb_redis_key(redis, key));
    EVB_WORDS(&args.keys, evb_redis_key(redis, EVB_KEY_GROUPS));
    evb_words_printf(&args.values, "%s%s", base->part->prefix, ref->type);
    EVB_WORDS(&args.values, ref->id);
    return evb_redis_run(redis, EVB_SCRIPT_HASTEN, &args, evb_admin_reply, base);
}

static void take_scheduled(struct evb_admin *base, const struct evb_reply *reply)
{
    evb_admin_end(base,
                  evb_reply_fits(reply, ":") ? reply->integer == 1 : evb_admin_malformed("a job"));
}

/* ---- any thread ---- */

/* Takes what `ref` owns, unless it fails. NULL: an error. */
static struct evb_admin *script_call_new(evbus *bus, struct evb_job_ref *ref, bool runs)
{
    struct job_control *call =
        evb_admin_new(bus, sizeof *call, ref->group ? ask_group : ask_scheduled,
                      ref->group ? take_group : take_scheduled);
    if (!call)
        return NULL;
    call->base.fini = fini;
    call->base.what = runs ? "the job cannot be run" : "the job cannot be removed";
    call->base.rights = ref->group ? "+zadd +zrange +zremrangebyscore, a group member's permissions"
                                   : "+time +hget +hset +zadd +zremrangebyscore";
    call->base.part = evb_partition_of(bus->partition, group_type(ref), strlen(group_type(ref)));
    call->runs = runs;
    call->ref = *ref;
    *ref = (struct evb_job_ref){0};
    return &call->base;
}

/* NULL: an error. */
static struct evb_admin *control_new(evbus *bus, const char *text, const char *function, bool runs)
{
    struct evb_job_ref ref;
    if (evb_bus_check(bus, false) != 0 || evb_job_ref_read(&ref, text, function) != 0)
        return NULL;
    struct evb_admin *call;
    if (ref.letter)
        call = evb_dead_settle_new(bus, ref.type, ref.letter, runs);
    else if (ref.group || runs)
        call = script_call_new(bus, &ref, runs);
    else
        call = evb_cancel_new(bus, ref.type, ref.id);
    evb_job_ref_fini(&ref);
    return call;
}

int evbus_job_run_async(evbus *bus, const char *ref, evbus_done_fn fn, void *user)
{
    return evb_admin_post(control_new(bus, ref, __func__, true), __func__, fn, user);
}

int evbus_job_run(evbus *bus, const char *ref, int timeout_ms)
{
    return evb_admin_wait(control_new(bus, ref, __func__, true), __func__, timeout_ms);
}

int evbus_job_remove_async(evbus *bus, const char *ref, evbus_done_fn fn, void *user)
{
    return evb_admin_post(control_new(bus, ref, __func__, false), __func__, fn, user);
}

int evbus_job_remove(evbus *bus, const char *ref, int timeout_ms)
{
    return evb_admin_wait(control_new(bus, ref, __func__, false), __func__, timeout_ms);
}
