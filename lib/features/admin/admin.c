/* admin.c - the way of an operator's call to Redis and back. Loop only, except where noted. */
#include "features/admin/admin.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/wait.h"
#include <stdio.h>

enum { CALLS_MOST = 10000 };

struct admins {       /* of a bus */
    atomic_int count; /* calls that are not freed */
    /* loop only */
    struct evb_node calls;
};

struct evb_admin_answer { /* from the loop to the thread that waits */
    struct evb_wait_head head;
    atomic_bool given_up; /* that thread has left */
    char *text;           /* owned; written before `wait` is done, as is `why` */
    char why[400];
};

static struct admins *admins_of(const struct evbus *bus)
{
    return bus->part[EVB_PART_admin];
}

/* ---- the end of a call ---- */

static void answer_unref(struct evb_admin_answer *answer)
{
    if (!answer || atomic_fetch_sub(&answer->head.refs, 1) != 1)
        return;
    evb_free(answer->text);
    evb_free(answer);
}

void evb_admin_free(struct evb_admin *call)
{
    if (call->fini)
        call->fini(call);
    answer_unref(call->answer);
    atomic_fetch_sub(&admins_of(call->bus)->count, 1);
    evb_bus_unref(call->bus);
    evb_free(call);
}

static void bring(struct evb_admin_answer *answer, int result, char *text)
{
    if (result < 0)
        snprintf(answer->why, sizeof answer->why, "%s", evbus_last_error());
    answer->text = text;
    evb_wait_done(result, answer->head.wait);
}

static void tell(const struct evb_admin *call, int result, const char *text)
{
    struct evb_thread *thread = evb_callback_enter();
    if (call->done)
        call->done(result, call->user);
    if (call->show)
        call->show(text, result, call->user);
    evb_callback_leave(thread);
}

void evb_admin_end(struct evb_admin *call, int result, char *text)
{
    evb_list_remove(&call->node);
    if (call->asked)
        evb_asks_forget(&call->part->redis.asks, call);
    if (call->answer) {
        bring(call->answer, result, text);
    } else {
        tell(call, result, text);
        evb_free(text);
    }
    evb_admin_free(call);
}

/* ---- its way ---- */

static int away(const struct evb_admin *call)
{
    char why[EVB_FAULT_TEXT];
    evb_bus_away(call->bus, why);
    return evb_fail(EVBUS_EAWAY, "%s while Redis is unreachable (%s)", call->what, why);
}

static int refused(const struct evb_admin *call, const char *error)
{
    if (atomic_load(&call->part->redis.several))
        return evb_fail(EVBUS_ENOTSUP, "%s: %.200s", call->what, error);
    if (evb_error_is(error, EVB_ERROR_RETRY))
        return evb_fail(EVBUS_EAWAY, "%s right now: %.200s", call->what, error);
    if (evb_error_is(error, EVB_ERROR_DENIED))
        return evb_fail(EVBUS_EDENIED, "%s: the user needs +eval +evalsha %s and ~%s* (%.200s)",
                        call->what, call->rights, call->part->redis.set.stream.key_prefix, error);
    return evb_fail(EVBUS_EREMOTE, "%s: %.200s", call->what, error);
}

void evb_admin_go(struct evb_admin *call)
{
    if (!evb_partition_is_ready(call->part)) {
        evb_admin_end(call, away(call), NULL);
        return;
    }
    call->asked = true;
    if (call->ask(call))
        return;
    call->asked = false;
    evb_admin_end(call, evb_fail_memory(), NULL);
}

void evb_admin_reply(const struct evb_reply *reply, void *user)
{
    struct evb_admin *call = user;
    call->asked = false;
    call->interrupted = !reply;
    if (!reply) /* on_link_up() asks again */
        return;
    if (reply->kind == EVB_REPLY_ERROR)
        evb_admin_end(call, refused(call, reply->text), NULL);
    else
        call->take(call, reply);
}

bool evb_admin_is_given_up(const struct evb_admin *call)
{
    return call->answer && atomic_load(&call->answer->given_up);
}

static int closed(void)
{
    return evb_fail(EVBUS_ECLOSED, "the bus was closed before Redis answered");
}

static void begin(struct evb_job *job)
{
    struct evb_admin *call = evb_container(job, struct evb_admin, job);
    evb_list_push(&admins_of(call->bus)->calls, &call->node);
    if (atomic_load(&call->bus->state) == EVB_BUS_CLOSED)
        evb_admin_end(call, closed(), NULL);
    else
        evb_admin_go(call);
}

/* ---- hooks ---- */

static int open_admin(struct evbus *bus)
{
    evb_list_init(&admins_of(bus)->calls);
    return 0;
}

/* A caller that has left is not to be surprised by what happens now. */
static void on_link_up(struct evb_partition *part, int64_t away_us)
{
    (void)away_us;
    EVB_LIST_EACH(&admins_of(part->bus)->calls, node) {
        struct evb_admin *call = evb_container(node, struct evb_admin, node);
        if (call->part != part || call->asked)
            continue;
        if (evb_admin_is_given_up(call))
            evb_admin_end(call, EVBUS_ETIMEDOUT, NULL);
        else
            evb_admin_go(call);
    }
}

static bool close_admin(struct evbus *bus, enum evb_close_phase phase)
{
    const struct evb_node *calls = &admins_of(bus)->calls;
    while (phase == EVB_CLOSE_FAIL && !evb_list_empty(calls))
        evb_admin_end(evb_container(calls->next, struct evb_admin, node), closed(), NULL);
    return true;
}

const struct evb_feature evb_feature_admin = {.state = sizeof(struct admins),
                                              .open = open_admin,
                                              .link_up = on_link_up,
                                              .close = close_admin};

/* ---- any thread ---- */

void *evb_admin_new(struct evbus *bus, size_t size)
{
    if (evb_bus_check(bus, false) != 0)
        return NULL;
    if (!bus->wants_redis) {
        evb_fail(EVBUS_ENOTSUP, "groups, dead letters and checkpoints are in Redis, and this bus "
                                "has none: set redis.url");
        return NULL;
    }
    struct evb_admin *call = evb_calloc(1, size);
    if (!call) {
        evb_fail_memory();
        return NULL;
    }
    evb_list_init(&call->node);
    evb_bus_ref(bus);
    call->bus = bus;
    call->part = bus->partition;
    call->job.run = begin;
    if (atomic_fetch_add(&admins_of(bus)->count, 1) < CALLS_MOST)
        return call;
    evb_fail(EVBUS_EFULL, "%d calls about groups and dead letters wait for answers", CALLS_MOST);
    evb_admin_free(call);
    return NULL;
}

int64_t evb_admin_silence_ms(const struct evb_admin *call)
{
    int64_t reclaim_ms = evb_config_number(call->bus->config, EVB_CFG_GROUP_RECLAIM);
    int64_t beats_ms = 3 * call->part->redis.set.ping_interval_ms;
    return reclaim_ms > beats_ms ? reclaim_ms : beats_ms;
}

int evb_admin_post(struct evb_admin *call)
{
    int rc = evb_bus_ask(call->bus, &call->job);
    if (rc != 0)
        evb_admin_free(call);
    return rc;
}

static int wait_for(const struct evbus *bus, struct evb_admin_answer *answer, int timeout_ms,
                    char **text)
{
    char why[EVB_FAULT_TEXT];
    int rc = evb_wait_for(answer->head.wait, timeout_ms);
    if (rc == EVBUS_ETIMEDOUT) {
        atomic_store(&answer->given_up, true);
        evb_bus_away(bus, why);
        evb_fail(rc, "Redis has not answered within %d ms (%s): the call can be repeated",
                 timeout_ms, why);
    } else if (rc < 0) {
        evb_fail(rc, "%s", answer->why);
    } else if (text) {
        *text = answer->text;
        answer->text = NULL;
    }
    answer_unref(answer);
    return rc;
}

int evb_admin_wait(struct evb_admin *call, const char *name, int timeout_ms, char **text)
{
    struct evbus *bus = call->bus;
    int rc = evb_bus_may_wait(bus, name, timeout_ms);
    if (rc == 0 && timeout_ms == 0)
        rc = evb_fail(EVBUS_ETIMEDOUT, "Redis cannot be asked within 0 ms: %s_async()", name);
    struct evb_admin_answer *answer = rc == 0 ? evb_wait_answer_new(sizeof *answer) : NULL;
    if (!answer) {
        evb_admin_free(call);
        return rc != 0 ? rc : EVBUS_ENOMEM;
    }
    call->answer = answer;
    evb_bus_ref(bus);
    rc = evb_admin_post(call);
    if (rc == 0) {
        rc = wait_for(bus, answer, timeout_ms, text);
    } else {
        evb_wait_cancel(answer->head.wait);
        answer_unref(answer);
    }
    evb_bus_unref(bus);
    return rc;
}
