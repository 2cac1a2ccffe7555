/* connect.c - waiting for the connection, and reconnecting on request. Any thread; jobs: loop. */
#include "base/err.h"
#include "base/wait.h"
#include "bus/feature.h"
#include "bus/interest.h"
#include "bus/operation.h"
#include "bus/recover.h"

static void start_waiting(struct evb_op *op)
{
    if (atomic_load(&op->bus->state) == EVB_BUS_CLOSED)
        evb_op_end(op, EVBUS_ECLOSED);
    else if (evb_recover_is_connected(op->bus))
        evb_op_end(op, 0);
    else
        evb_list_push(&op->bus->waiters, &op->node);
}

static int wait_for_channels(struct evbus *bus, int timeout_ms)
{
    static const struct evb_op_type type = {.start = start_waiting};
    struct evb_caller caller;
    if (timeout_ms == 0 && evb_bus_is_ready(bus) && !evb_registry_is_pending(&bus->registry))
        return 0;
    struct evb_op *op = evb_op_new(bus, &type, sizeof *op);
    int rc = op ? evb_op_run(op, &caller, timeout_ms) : EVBUS_ENOMEM;
    if (rc == EVBUS_ECLOSED)
        return evb_fail(rc, "the bus was closed meanwhile");
    if (rc != EVBUS_ETIMEDOUT)
        return rc;
    if (caller.away)
        return evb_fail(rc, "no connection to Redis within %d ms: %s", timeout_ms, caller.why);
    return evb_fail(rc, "Redis has not confirmed every subscription within %d ms (%s)", timeout_ms,
                    caller.why);
}

/* Unlike evbus_sub_wait(), this does not wait for the channel: a full Redis may delay the
 * confirmation, and the subscription reads the history meanwhile. */
static int wait_for_features(evbus_sub *sub, int64_t deadline_ms)
{
    int rc = 0;
    if (atomic_load(&sub->state) != EVB_SUB_LIVE ||
        (sub->scope & EVB_FROM_REDIS && evb_entry_wait(sub->entry, 0) == EVB_WIRE_REFUSED))
        return 0;
    EVB_FEATURES(wait, feature)
        rc = rc ? rc : feature->wait(sub, evb_time_left_ms(deadline_ms));
    return rc;
}

/* Groups, durable subscriptions and leaders get the events that are published after Redis has
 * stored their start position. A refusal by Redis ends the wait, as it does for a channel. */
static int wait_for_stored(struct evbus *bus, int64_t deadline_ms)
{
    struct evb_walk walk = evb_registry_walk(&bus->registry);
    int rc = walk.failed ? evb_fail_memory() : 0;
    while (evb_walk_next(&walk))
        if (rc == 0 && walk.sub->source != EVB_SOURCE_BUS &&
            wait_for_features(walk.sub, deadline_ms) == EVBUS_ETIMEDOUT)
            rc = EVBUS_ETIMEDOUT;
    return rc;
}

int evbus_wait_connected(evbus *bus, int timeout_ms)
{
    int64_t deadline_ms = evb_deadline_ms(timeout_ms);
    int rc = evb_bus_check_open(bus);
    if (rc == 0)
        rc = evb_bus_may_wait(bus, "evbus_wait_connected", timeout_ms);
    if (rc == 0 && !bus->wants_redis)
        rc = evb_fail(EVBUS_ENOTSUP, "the bus has no Redis to wait for: set redis.url");
    if (rc != 0)
        return rc;
    evb_bus_ref(bus); /* a handler may free the bus meanwhile */
    rc = wait_for_channels(bus, timeout_ms);
    if (rc == 0)
        rc = wait_for_stored(bus, deadline_ms);
    evb_bus_unref(bus);
    return rc;
}

static void reconnect(struct evb_op *op)
{
    struct evbus *bus = op->bus;
    if (atomic_load(&bus->state) == EVB_BUS_OPEN) {
        evb_interest_again(bus);
        EVB_PARTITIONS(bus, part) {
            evb_backoff_reset(&part->redis.backoff);
            evb_redis_start(&part->redis);
        }
    }
    evb_op_free(op);
}

int evbus_reconnect(evbus *bus)
{
    static const struct evb_op_type type = {.start = reconnect};
    int rc = evb_bus_check_open(bus);
    if (rc == 0 && !bus->wants_redis)
        rc = evb_fail(EVBUS_ENOTSUP, "the bus has no Redis to reconnect to: set redis.url");
    if (rc != 0)
        return rc;
    struct evb_op *op = evb_op_new(bus, &type, sizeof *op);
    return op ? evb_op_post(op) : EVBUS_ENOMEM;
}

int evbus_set_password(evbus *bus, const char *password)
{
    int rc = evb_bus_check(bus, true);
    return rc != 0 ? rc : evb_password_set(&bus->password, password);
}
