/*
 * claim_key.c - evbus_claim(), evbus_renew(), evbus_release(). Any thread; their jobs: loop.
 *
 * The owner in Redis is the bus, and the table of held keys says whether a call has won the key.
 * Redis can name the bus although none has: after a lost reply, a timeout or a pending release.
 * The next claim then adopts the key: it reserves it in the table, and sets its own time to live.
 */
#include "features/claim/claim_key.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "bus/operation.h"
#include <string.h>

enum { CALLS_MOST = 10000, HELD_MOST = 10000, KEY_MOST = 512, LOST_MOST_MS = 10000 };
#define TTL_MOST_MS INT64_C(31536000000)
#define RESERVED    INT64_MAX /* held.until_ms while a call adopts the key */

struct call { /* evbus_claim() or evbus_release() on its way */
    struct evb_op op;
    struct evb_partition *part; /* borrowed: of its key */
    struct evb_key_lease lease;
    struct evb_lease_route route;
    /* evbus_claim() has CLAIM, and TAKE while it adopts the key */
    enum evb_key_lease_verb verb;
    bool late;          /* RELEASE: of what was won when nobody waited any more */
    bool unreachable;   /* the master of its key was, at the last attempt */
    int64_t until_ms;   /* RELEASE: what it held ends by itself then. CLOCK_BOOTTIME */
    int64_t give_up_ms; /* its answer was lost: asked again until then; 0: it was not */
    int64_t again_ms;   /* an attempt has failed, and the next is due then; 0: none is */
    const char *name;   /* the key without its prefix */
    char key[];
};

struct held {
    int64_t until_ms; /* CLOCK_BOOTTIME */
};

/* ---- the table of what this bus holds ---- */

/* When it ends; 0: this bus does not hold it. Lock held. */
static int64_t held_until(struct evb_claims *claims, const char *key)
{
    const struct held *held = evb_map_get(&claims->held, key, strlen(key));
    return held && held->until_ms > evb_clock_boot_ms() ? held->until_ms : 0;
}

static int64_t look_up(struct evb_claims *claims, const char *key)
{
    pthread_mutex_lock(&claims->lock);
    int64_t until_ms = held_until(claims, key);
    pthread_mutex_unlock(&claims->lock);
    return until_ms;
}

/* Returns the previous result of held_until(). A reservation stays, and counts as 0. */
static int64_t forget(struct evb_claims *claims, const char *key)
{
    pthread_mutex_lock(&claims->lock);
    int64_t until_ms = held_until(claims, key);
    struct held *held =
        until_ms == RESERVED ? NULL : evb_map_remove(&claims->held, key, strlen(key));
    pthread_mutex_unlock(&claims->lock);
    evb_free(held);
    return until_ms == RESERVED ? 0 : until_ms;
}

/* False: no memory. */
static bool remember(struct evb_claims *claims, const char *key, int64_t until_ms)
{
    struct held *fresh = evb_calloc(1, sizeof *fresh);
    pthread_mutex_lock(&claims->lock);
    struct held *held = evb_map_get(&claims->held, key, strlen(key));
    if (!held && fresh && evb_map_put(&claims->held, key, strlen(key), fresh) == 0) {
        held = fresh;
        fresh = NULL;
    }
    if (held)
        held->until_ms = until_ms;
    pthread_mutex_unlock(&claims->lock);
    evb_free(fresh);
    return held != NULL;
}

/* A key that was released during its renewal stays released. */
static void extend(struct evb_claims *claims, const char *key, int64_t until_ms)
{
    pthread_mutex_lock(&claims->lock);
    struct held *held = evb_map_get(&claims->held, key, strlen(key));
    if (held && held->until_ms != RESERVED)
        held->until_ms = until_ms;
    pthread_mutex_unlock(&claims->lock);
}

static void forget_old(struct evb_claims *claims)
{
    EVB_MAP_EACH(&claims->held, slot)
        if (((const struct held *)slot->value)->until_ms <= evb_clock_boot_ms())
            evb_free(evb_map_remove(&claims->held, slot->key, slot->length));
}

/* 0, or EVBUS_EFULL. */
static int admit(struct evb_claims *claims, const char *key)
{
    pthread_mutex_lock(&claims->lock);
    bool before = held_until(claims, key) != 0;
    if (!before && claims->held.count >= HELD_MOST)
        forget_old(claims);
    bool full = !before && claims->held.count >= HELD_MOST;
    pthread_mutex_unlock(&claims->lock);
    return full ? evb_fail(EVBUS_EFULL, "this bus holds %d keys: release some", HELD_MOST) : 0;
}

static bool is_being_claimed(const struct evbus *bus, const char *key)
{
    EVB_LIST_EACH(&evb_claims_of(bus)->calls, node) {
        const struct call *call = evb_container(node, struct call, op.node);
        if (call->verb == EVB_KEY_LEASE_CLAIM && !strcmp(call->key, key))
            return true;
    }
    return false;
}

/* ---- a call's end ---- */

static void fini(struct evb_op *op)
{
    atomic_fetch_sub(&evb_claims_of(op->bus)->calling, 1);
}

static int release(struct evbus *bus, const char *key, bool late);

/* Releases a key that was won after the caller had stopped waiting. */
static void give_back(struct evb_op *op, int result, void *value)
{
    const struct call *call = evb_container(op, struct call, op);
    (void)value;
    if (result == 1 && call->verb != EVB_KEY_LEASE_RENEW)
        release(op->bus, call->name, true);
}

static void end(struct call *call, int result)
{
    if (call->verb == EVB_KEY_LEASE_TAKE && result != 1) /* ends the reservation */
        remember(evb_claims_of(call->op.bus), call->key, 0);
    if (evb_claims_of(call->op.bus)->router)
        evb_key_route_end(&call->route.key);
    evb_op_end(&call->op, result);
}

static int closed(void)
{
    return evb_fail(EVBUS_ECLOSED, "the bus was closed before Redis answered");
}

static int away(const struct evbus *bus)
{
    char why[EVB_FAULT_TEXT];
    evb_bus_away(bus, why);
    return evb_fail(EVBUS_EAWAY, "nothing can be claimed while Redis is unreachable (%s)", why);
}

static int refused(const struct evbus *bus, const char *error)
{
    char rights[400];
    evb_claims_name_rights(bus, rights, sizeof rights);
    if (evb_redis_has_several_masters(&bus->partition->redis))
        return evb_fail(EVBUS_ENOTSUP, "nothing can be claimed: %.200s", error);
    if (evb_error_is(error, EVB_ERROR_DATABASE))
        return evb_fail(EVBUS_EDENIED, "Redis refuses claims: %s", EVB_REMEDY(error, NULL));
    if (evb_error_is(error, EVB_ERROR_DENIED))
        return evb_fail(EVBUS_EDENIED, "Redis refuses claims: the user needs %s (%.200s)", rights,
                        error);
    return evb_fail(EVBUS_EREMOTE, "Redis refuses the claim: %.200s", error);
}

/* ---- a call's way ---- */

/* The answer may have been that it is ours: it is asked for again, with the same owner. */
static void keep(struct call *call)
{
    int64_t ttl_ms = call->lease.ttl_ms < LOST_MOST_MS ? call->lease.ttl_ms : LOST_MOST_MS;
    if (!call->give_up_ms)
        call->give_up_ms =
            call->verb == EVB_KEY_LEASE_RELEASE ? call->until_ms : evb_clock_boot_ms() + ttl_ms;
    evb_claims_arm(call->op.bus, call->give_up_ms);
}

/* Redis will not right now (BUSY, ...): what is given back is not forgotten for that. */
static void say_again(struct call *call)
{
    keep(call);
    call->again_ms = evb_clock_boot_ms() + EVB_RETRY_MS;
    evb_claims_arm(call->op.bus, call->again_ms);
}

static bool is_in_flight(const struct call *call)
{
    return call->lease.verb != EVB_KEY_LEASE_NONE || call->route.key.in_flight;
}

static bool send_command(struct call *call)
{
    struct evb_claims *claims = evb_claims_of(call->op.bus);
    if (!evb_claims_are_routed(call->op.bus))
        return evb_key_lease_ask(evb_redis_commands(&call->part->redis), &call->lease, call->verb);
    if (!claims->router)
        claims->router = evb_key_router_new(&call->part->redis);
    return claims->router &&
           evb_lease_route_send(claims->router, &call->route, &call->lease, call->verb);
}

/* No link_up() follows when a key's own master returns, so routed calls try at intervals. */
static void retry(struct call *call)
{
    if (evb_claims_are_routed(call->op.bus))
        say_again(call);
    else
        keep(call);
}

/* A release of a key that was claimed anew, or a renewal of one that no call has won. */
static bool is_obsolete(const struct call *call)
{
    int64_t until_ms = look_up(evb_claims_of(call->op.bus), call->key);
    if (call->verb == EVB_KEY_LEASE_RENEW) /* a repeated one may have succeeded */
        return !call->give_up_ms && (!until_ms || until_ms == RESERVED);
    if (call->verb != EVB_KEY_LEASE_RELEASE)
        return false;
    bool is_delayed = call->late || call->again_ms;
    return until_ms || (is_delayed && is_being_claimed(call->op.bus, call->key));
}

static void ask(struct call *call)
{
    if (is_obsolete(call))
        end(call, 0);
    else if (send_command(call))
        return;
    else if (call->verb == EVB_KEY_LEASE_RELEASE || call->give_up_ms)
        retry(call);
    else /* Redis was never asked */
        end(call, evb_fail_memory());
}

/* Answers 1, or why it is not to be had after all. */
static int won(struct call *call)
{
    struct evbus *bus = call->op.bus;
    evb_count(&bus->metrics, EVB_COUNT_claims_won, 1);
    if (remember(evb_claims_of(bus), call->key, call->lease.until_ms))
        return 1;
    return evb_fail_memory(); /* its time to live ends it */
}

static int lost(const struct call *call)
{
    if (call->verb != EVB_KEY_LEASE_RENEW)
        evb_count(&call->op.bus->metrics, EVB_COUNT_claims_lost, 1);
    return 0;
}

static void adopt(struct call *call)
{
    if (!remember(evb_claims_of(call->op.bus), call->key, RESERVED)) {
        end(call, evb_fail_memory());
        return;
    }
    call->verb = EVB_KEY_LEASE_TAKE;
    ask(call);
}

/* Redis names this bus as the owner. */
static void granted(struct call *call, bool was_free)
{
    struct evb_claims *claims = evb_claims_of(call->op.bus);
    int64_t until_ms = look_up(claims, call->key);
    bool has_winner = until_ms == RESERVED || (until_ms && !was_free);

    if (call->verb == EVB_KEY_LEASE_RENEW) {
        extend(claims, call->key, call->lease.until_ms);
        end(call, 1);
    } else if (call->verb == EVB_KEY_LEASE_CLAIM && has_winner) {
        end(call, lost(call));
    } else if (call->verb == EVB_KEY_LEASE_TAKE || was_free || evb_op_is_abandoned(&call->op)) {
        end(call, won(call));
    } else {
        adopt(call);
    }
}

static void taken(struct call *call, const struct evb_key_lease_answer *answer)
{
    struct evbus *bus = call->op.bus;
    switch (answer->result) {
    case EVB_KEY_LEASE_OK:
        granted(call, answer->was_free);
        break;
    case EVB_KEY_LEASE_PASSES:
    case EVB_KEY_LEASE_UNSENT:
        end(call, evb_fail(EVBUS_EAWAY, "nothing can be claimed right now: %.200s", answer->error));
        break;
    case EVB_KEY_LEASE_REFUSED:
        end(call, refused(bus, answer->error));
        break;
    default:
        forget(evb_claims_of(bus), call->key);
        end(call, lost(call));
    }
}

static void on_lease(struct evb_key_lease *lease, const struct evb_key_lease_answer *reply)
{
    struct call *call = evb_container(lease, struct call, lease);
    struct evbus *bus = call->op.bus;
    struct evb_key_lease_answer answer = *reply;
    bool routed = evb_claims_are_routed(bus);
    if (routed && evb_lease_route_follow(&call->route, &answer))
        return;
    if (call->verb == EVB_KEY_LEASE_RELEASE)
        evb_key_route_end(&call->route.key); /* a later claim need not wait for its retries */
    call->unreachable = answer.result == EVB_KEY_LEASE_UNSENT;
    bool transient = call->unreachable || answer.result == EVB_KEY_LEASE_PASSES;
    if (answer.result == EVB_KEY_LEASE_LOST)
        retry(call);
    else if (transient && (call->verb == EVB_KEY_LEASE_RELEASE || (routed && call->give_up_ms)))
        say_again(call);
    else if (call->verb != EVB_KEY_LEASE_RELEASE)
        taken(call, &answer);
    else
        end(call, 0);
    evb_claims_moved(bus);
}

static void start(struct evb_op *op)
{
    struct call *call = evb_container(op, struct call, op);
    struct evbus *bus = call->op.bus;
    evb_list_push(&evb_claims_of(bus)->calls, &call->op.node);
    if (atomic_load(&bus->state) == EVB_BUS_CLOSED)
        end(call, closed());
    else if (evb_partition_is_ready(call->part))
        ask(call);
    else if (call->verb == EVB_KEY_LEASE_RELEASE)
        keep(call);
    else
        end(call, away(bus));
}

void evb_claim_keys_look(struct evbus *bus)
{
    int64_t now_ms = evb_clock_boot_ms();
    EVB_LIST_EACH(&evb_claims_of(bus)->calls, node) {
        struct call *call = evb_container(node, struct call, op.node);
        if (is_in_flight(call) || !call->give_up_ms)
            continue;
        if (call->give_up_ms <= now_ms)
            end(call, evb_fail(EVBUS_EAWAY, "the connection broke before Redis answered, and did "
                                            "not return in time: the claim may have succeeded"));
        else if (call->again_ms && call->again_ms <= now_ms && evb_partition_is_ready(call->part))
            ask(call);
        else
            evb_claims_arm(bus, call->again_ms > now_ms ? call->again_ms : call->give_up_ms);
    }
}

void evb_claim_keys_again(struct evbus *bus)
{
    EVB_LIST_EACH(&evb_claims_of(bus)->calls, node) {
        struct call *call = evb_container(node, struct call, op.node);
        if (!is_in_flight(call) && evb_partition_is_ready(call->part))
            ask(call);
    }
    evb_claims_moved(bus);
}

void evb_claim_keys_end_all(struct evbus *bus)
{
    evb_key_router_free(evb_claims_of(bus)->router);
    evb_claims_of(bus)->router = NULL;
    while (!evb_list_empty(&evb_claims_of(bus)->calls))
        end(evb_container(evb_claims_of(bus)->calls.next, struct call, op.node), closed());
}

bool evb_claim_keys_are_busy(const struct evbus *bus)
{
    EVB_LIST_EACH(&evb_claims_of(bus)->calls, node)
        if (!evb_container(node, struct call, op.node)->unreachable)
            return true;
    return false;
}

/* ---- the doors ---- */

static int check(const struct evbus *bus, const char *call, const char *key)
{
    int rc = evb_bus_check(bus, false);
    if (rc == 0 && (!key || !*key))
        rc = evb_fail(EVBUS_EINVAL, "%s: no key (%s)", call, key ? "it is empty" : "NULL");
    if (rc == 0 && strlen(key) > KEY_MOST)
        rc = evb_fail(EVBUS_EINVAL, "%s: a key of %zu bytes: %d at the most", call, strlen(key),
                      KEY_MOST);
    if (rc == 0 && !bus->wants_redis)
        rc =
            evb_fail(EVBUS_EAWAY, "claims are kept in Redis, and this bus has none: set redis.url");
    return rc;
}

static struct call *call_new(struct evbus *bus, enum evb_key_lease_verb verb, const char *key)
{
    static const struct evb_op_type type = {.start = start, .discard = give_back, .fini = fini};
    struct evb_partition *part = evb_partition_of_name(bus->partition, key);
    struct evb_buf prefix = {0};
    if (evb_claims_are_routed(bus))
        evb_buf_text(&prefix, evb_config_text(bus->config, EVB_CFG_CLAIM_PREFIX));
    else
        evb_claims_put_prefix(&prefix, part);
    size_t before = prefix.length, room = before + strlen(key) + 1;
    struct call *call = prefix.failed ? NULL : evb_op_new(bus, &type, sizeof *call + room);
    if (!call) {
        evb_buf_fini(&prefix);
        evb_fail_memory();
        return NULL;
    }
    evb_window_note_bypass();
    memcpy(call->key, before ? prefix.data : "", before);
    memcpy(call->key + before, key, room - before);
    evb_buf_fini(&prefix);
    call->part = part;
    call->name = call->key + before;
    call->verb = verb;
    call->lease.key = call->key;
    call->lease.owner = bus->node;
    call->lease.fn = on_lease;
    atomic_fetch_add(&evb_claims_of(bus)->calling, 1);
    return call;
}

/* NULL: an error. */
static struct call *claim_new(struct evbus *bus, enum evb_key_lease_verb verb, const char *key,
                              int64_t ttl_ms)
{
    bool renews = verb == EVB_KEY_LEASE_RENEW;
    if (ttl_ms < 0 || ttl_ms > TTL_MOST_MS) {
        evb_fail(EVBUS_EINVAL, "%s: ttl_ms %lld: 1 to %lld, or 0 for claim.ttl",
                 renews ? "evbus_renew" : "evbus_claim", (long long)ttl_ms, (long long)TTL_MOST_MS);
        return NULL;
    }
    struct call *call = call_new(bus, verb, key);
    if (!call)
        return NULL;
    call->op.needs_redis = true;
    call->lease.ttl_ms = ttl_ms ? ttl_ms : evb_config_number(bus->config, EVB_CFG_CLAIM_TTL);
    int rc = renews ? 0 : admit(evb_claims_of(bus), call->key);
    if (atomic_load(&evb_claims_of(bus)->calling) > CALLS_MOST)
        rc = evb_fail(EVBUS_EFULL, "%d claims wait for their answers", CALLS_MOST);
    if (rc == 0)
        return call;
    evb_op_free(&call->op);
    return NULL;
}

static int post_call(struct evbus *bus, const char *name, enum evb_key_lease_verb verb,
                     const char *key, int64_t ttl_ms, evbus_done_fn fn, void *user)
{
    int rc = check(bus, name, key);
    if (rc == 0 && !fn)
        rc = evb_fail(EVBUS_EINVAL, "%s: no function to call (NULL)", name);
    if (rc != 0)
        return rc;
    struct call *call = claim_new(bus, verb, key, ttl_ms);
    if (!call)
        return evbus_last_code();
    call->op.done = fn;
    call->op.user = user;
    return evb_op_post(&call->op);
}

static int run_call(struct evbus *bus, const char *name, enum evb_key_lease_verb verb,
                    const char *key, int64_t ttl_ms, int timeout_ms)
{
    struct evb_caller caller;
    int rc = check(bus, name, key);
    if (rc == 0)
        rc = evb_op_check_timeout(bus, name, timeout_ms);
    struct call *call = rc == 0 ? claim_new(bus, verb, key, ttl_ms) : NULL;
    if (!call)
        return rc != 0 ? rc : evbus_last_code();
    rc = evb_op_run(&call->op, &caller, timeout_ms);
    if (rc == EVBUS_ETIMEDOUT)
        evb_fail(rc, "Redis has not decided the claim within %d ms (%s): %s", timeout_ms,
                 caller.why,
                 verb == EVB_KEY_LEASE_RENEW ? "renew it again before it expires"
                                             : "if it succeeds later, it is released");
    return rc;
}

int evbus_claim_async(evbus *bus, const char *key, int64_t ttl_ms, evbus_done_fn fn, void *user)
{
    return post_call(bus, __func__, EVB_KEY_LEASE_CLAIM, key, ttl_ms, fn, user);
}

int evbus_claim(evbus *bus, const char *key, int64_t ttl_ms, int timeout_ms)
{
    return run_call(bus, __func__, EVB_KEY_LEASE_CLAIM, key, ttl_ms, timeout_ms);
}

int evbus_renew_async(evbus *bus, const char *key, int64_t ttl_ms, evbus_done_fn fn, void *user)
{
    return post_call(bus, __func__, EVB_KEY_LEASE_RENEW, key, ttl_ms, fn, user);
}

int evbus_renew(evbus *bus, const char *key, int64_t ttl_ms, int timeout_ms)
{
    return run_call(bus, __func__, EVB_KEY_LEASE_RENEW, key, ttl_ms, timeout_ms);
}

static int release(struct evbus *bus, const char *key, bool late)
{
    struct call *call = call_new(bus, EVB_KEY_LEASE_RELEASE, key);
    if (!call)
        return EVBUS_ENOMEM;
    call->late = late;
    call->until_ms = forget(evb_claims_of(bus), call->key);
    if (call->until_ms)
        return evb_op_post(&call->op);
    evb_op_free(&call->op);
    return evb_fail(EVBUS_ENOENT, "this bus does not hold %s", key);
}

int evbus_release(evbus *bus, const char *key)
{
    int rc = check(bus, "evbus_release", key);
    return rc != 0 ? rc : release(bus, key, false);
}
