/* admin_control.c - pauses, resumes, purges, deletes and limits a group, with control.lua. A call
 * is prepared on the caller's thread and runs on the loop. */
#include "base/err.h"
#include "event/match.h"
#include "features/admin/admin.h"
#include "features/group/group_stream.h"
#include "redis/shard/access.h"
#include <limits.h>
#include <stdio.h>
#include <string.h>

enum command { PAUSE, RESUME, PURGE, DELETE, LIMIT };
enum { NO_GROUP = -1, HAS_MEMBER = -2, NAME_MOST = 64 };

static const struct {
    const char *word, *what, *permissions;
} commands[] = {
    [PAUSE] = {"pause", "the group cannot be paused", "+hget +hset"},
    [RESUME] = {"resume", "the group cannot be resumed", "+hget +hdel"},
    [PURGE] = {"purge", "the group cannot be purged", "with a group member's permissions"},
    [DELETE] = {"delete", "the group cannot be deleted",
                "+unlink +hget +hset +hdel +xlen +zcard +xinfo|consumers"},
    [LIMIT] = {"limit", "the group's limit cannot be set", "+hget +hset +hdel"},
};

struct control {
    struct evb_admin base;
    enum command command;
    char type[EVB_TYPE_MAX + sizeof "glob:"], group[NAME_MOST + 1];
    int64_t argument; /* the limit, or the time after which a member is dead */
    char cursor[32];  /* of a purge */
    int64_t result;   /* sum of the steps */
    int64_t sent;     /* script calls, including those whose reply was lost */
};

static struct control *control_of(struct evb_admin *base)
{
    return evb_container(base, struct control, base);
}

/* ---- on the loop ---- */

static bool ask(struct evb_admin *base)
{
    static const char *const kinds[] = {"group", "line", "feed", "retry", "reason"};
    struct control *call = control_of(base);
    struct evb_redis *redis = &base->part->redis;
    const struct evb_grouped *groups = evb_redis_groups(redis);
    const char *prefix = base->part->prefix;
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, evb_redis_key(redis, EVB_KEY_GROUPS));
    for (size_t i = 0; i < EVB_COUNT(kinds); i++)
        evb_grouped_add_key(groups, &args.keys, kinds[i], call->group, prefix, call->type);
    if (evb_redis_has_history(redis))
        EVB_WORDS(&args.keys, evb_redis_key(redis, EVB_KEY_STATE));
    evb_words_printf(&args.values, "%s%s", prefix, call->type);
    bool is_exact = evb_pattern_check(call->type, strlen(call->type)) == EVB_PATTERN_EXACT;
    EVB_WORDS(&args.values, call->group, groups->control, commands[call->command].word,
              EVB_NUMBER(call->argument), call->cursor, is_exact ? "" : "pattern");
    call->sent++;
    return evb_redis_run(redis, EVB_SCRIPT_CONTROL, &args, evb_admin_reply, base);
}

static bool is_reply(const struct control *call, const struct evb_reply *reply)
{
    return evb_reply_fits(reply, "[:$]") &&
           (reply->item[0]->integer == HAS_MEMBER ||
            (reply->item[0]->integer >= NO_GROUP && reply->item[0]->integer <= UINT32_MAX &&
             reply->item[1]->length < sizeof call->cursor));
}

static int result_of(const struct control *call, const struct evb_reply *reply)
{
    if (reply->item[0]->integer == HAS_MEMBER)
        return evb_fail(EVBUS_EREMOTE,
                        "the group %s of %s has a live member (%.64s), which would recreate it: "
                        "stop all members first, or purge the group instead",
                        call->group, call->type, reply->item[1]->text);
    if (reply->item[0]->integer != NO_GROUP)
        return call->result < INT_MAX ? (int)call->result : INT_MAX;
    if (call->command == DELETE && call->sent > 1)
        return 0; /* the call whose reply was lost may have deleted it */
    return evb_fail(EVBUS_ENOENT,
                    "there is no group %s of %s: evbus groups lists the groups, each with the "
                    "type or pattern that its members subscribe to",
                    call->group, call->type);
}

/* A group of the same name with from=all must get the jobs that this one has finished. */
static void forget_finished_jobs(struct evb_redis *redis)
{
    struct evb_buf key = {0};
    evb_buf_printf(&key, "%s" EVB_FINISHED_SUFFIX, evb_redis_key(redis, EVB_KEY_GROUPS));
    if (!key.failed)
        evb_redis_send(redis, (const char *[]){"UNLINK", key.data, NULL}, evb_redis_ignore, NULL);
    evb_buf_fini(&key);
}

static void take(struct evb_admin *base, const struct evb_reply *reply)
{
    struct control *call = control_of(base);
    if (!is_reply(call, reply)) {
        evb_admin_end(base, evb_admin_malformed("a group"));
        return;
    }
    call->result += reply->item[0]->integer;
    if (call->command == DELETE && reply->item[0]->integer >= 0)
        forget_finished_jobs(&base->part->redis);
    if (call->command != PURGE || reply->item[0]->integer < 0 || reply->item[1]->length == 0) {
        evb_admin_end(base, result_of(call, reply));
        return;
    }
    snprintf(call->cursor, sizeof call->cursor, "%s", reply->item[1]->text);
    evb_admin_go(base);
}

/* ---- any thread ---- */

static int check(const char *function, const char *type, const char *group, int64_t limit)
{
    if (!type || !group)
        return evb_fail(EVBUS_EINVAL, "%s: no %s (NULL)", function, type ? "group" : "type");
    if (!*group || strlen(group) > NAME_MOST)
        return evb_fail(EVBUS_EINVAL, "%s: a group's name has 1 to %d bytes", function, NAME_MOST);
    if (limit < 0)
        return evb_fail(EVBUS_EINVAL, "%s: the limit is negative: use 0 for no limit", function);
    int rc = evb_pattern_check(type, strlen(type));
    return rc < 0 ? rc : 0;
}

/* NULL: an error. */
static struct evb_admin *control_new(evbus *bus, enum command command, const char *function,
                                     const char *type, const char *group, int64_t limit)
{
    struct control *call = evb_admin_new(bus, sizeof *call, ask, take);
    if (!call)
        return NULL;
    if (check(function, type, group, limit) != 0)
        return evb_admin_reject(&call->base);
    call->command = command;
    call->base.what = commands[call->command].what;
    call->base.rights = commands[call->command].permissions;
    call->base.part = evb_partition_of(bus->partition, type, strlen(type));
    call->argument = call->command == LIMIT ? limit : evb_admin_silence_ms(&call->base);
    snprintf(call->type, sizeof call->type, "%s", type);
    snprintf(call->group, sizeof call->group, "%s", group);
    return &call->base;
}

int evbus_group_pause_async(evbus *bus, const char *type, const char *group, evbus_done_fn fn,
                            void *user)
{
    return evb_admin_post(control_new(bus, PAUSE, __func__, type, group, 0), __func__, fn, user);
}

int evbus_group_pause(evbus *bus, const char *type, const char *group, int timeout_ms)
{
    return evb_admin_wait(control_new(bus, PAUSE, __func__, type, group, 0), __func__, timeout_ms);
}

int evbus_group_resume_async(evbus *bus, const char *type, const char *group, evbus_done_fn fn,
                             void *user)
{
    return evb_admin_post(control_new(bus, RESUME, __func__, type, group, 0), __func__, fn, user);
}

int evbus_group_resume(evbus *bus, const char *type, const char *group, int timeout_ms)
{
    return evb_admin_wait(control_new(bus, RESUME, __func__, type, group, 0), __func__, timeout_ms);
}

int evbus_group_purge_async(evbus *bus, const char *type, const char *group, evbus_done_fn fn,
                            void *user)
{
    return evb_admin_post(control_new(bus, PURGE, __func__, type, group, 0), __func__, fn, user);
}

int evbus_group_purge(evbus *bus, const char *type, const char *group, int timeout_ms)
{
    return evb_admin_wait(control_new(bus, PURGE, __func__, type, group, 0), __func__, timeout_ms);
}

int evbus_group_delete_async(evbus *bus, const char *type, const char *group, evbus_done_fn fn,
                             void *user)
{
    return evb_admin_post(control_new(bus, DELETE, __func__, type, group, 0), __func__, fn, user);
}

int evbus_group_delete(evbus *bus, const char *type, const char *group, int timeout_ms)
{
    return evb_admin_wait(control_new(bus, DELETE, __func__, type, group, 0), __func__, timeout_ms);
}

int evbus_group_limit_async(evbus *bus, const char *type, const char *group, int64_t events,
                            evbus_done_fn fn, void *user)
{
    return evb_admin_post(control_new(bus, LIMIT, __func__, type, group, events), __func__, fn,
                          user);
}

int evbus_group_limit(evbus *bus, const char *type, const char *group, int64_t events,
                      int timeout_ms)
{
    return evb_admin_wait(control_new(bus, LIMIT, __func__, type, group, events), __func__,
                          timeout_ms);
}
