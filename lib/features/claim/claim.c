/* claim.c - the feature hooks for claims: the shared timer, connection changes and closing. Loop
 * only. */
#include "base/alloc.h"
#include "base/err.h"
#include "features/claim/claim_event.h"
#include "features/claim/claim_key.h"
#include "features/claim/claim_sub.h"
#include <stdio.h>
#include <string.h>

static bool is_busy(const struct evbus *bus, enum evb_close_phase phase)
{
    const struct evb_claims *claims = evb_claims_of(bus);
    EVB_LIST_EACH(&claims->subs, node)
        if (evb_claim_sub_busy(node, phase))
            return true;
    return phase == EVB_CLOSE_SETTLE && evb_bus_is_ready(bus) && evb_claim_keys_are_busy(bus);
}

static void look_at_all(struct evbus *bus)
{
    EVB_LIST_EACH(&evb_claims_of(bus)->subs, node)
        evb_claim_sub_look(node);
    evb_claims_moved(bus);
}

static void on_timer(void *user)
{
    evb_claim_keys_look(user);
    look_at_all(user);
}

static int open_claims(struct evbus *bus)
{
    struct evb_claims *claims = evb_claims_of(bus);
    claims->is_busy = is_busy;
    evb_list_init(&claims->subs);
    evb_list_init(&claims->calls);
    evb_map_init(&claims->held);
    pthread_mutex_init(&claims->lock, NULL);
    return evb_timer_init(&claims->timer, &bus->loop, on_timer, bus);
}

static void free_claims(struct evbus *bus)
{
    struct evb_claims *claims = evb_claims_of(bus);
    evb_timer_fini(&claims->timer);
    evb_map_fini(&claims->held, evb_free);
    pthread_mutex_destroy(&claims->lock);
}

/* A subscription joins the list only when the loop has seen its first event. */
static void look_at_unlisted(struct evbus *bus)
{
    struct evb_walk walk = evb_registry_walk(&bus->registry);
    while (evb_walk_next(&walk)) {
        struct evb_claim_sub *claims = evb_claim_sub_of(walk.sub);
        if (claims && evb_list_empty(&claims->node) && evb_claim_holds_back(claims))
            evb_claim_sub_look(&claims->node);
    }
}

static bool close_claims(struct evbus *bus, enum evb_close_phase phase)
{
    struct evb_claims *claims = evb_claims_of(bus);
    if (phase == EVB_CLOSE_DROP) {
        evb_claim_keys_end_all(bus);
        look_at_all(bus);
    }
    if ((phase != EVB_CLOSE_CALLS && phase != EVB_CLOSE_SETTLE) ||
        atomic_load(&bus->state) == EVB_BUS_CLOSED)
        return true;
    claims->phase = phase;
    look_at_unlisted(bus);
    EVB_LIST_EACH(&claims->subs, node)
        evb_claim_sub_look(node);
    return !is_busy(bus, phase);
}

static bool find_pauses(struct evbus *bus, bool ends)
{
    bool any = false;
    EVB_LIST_EACH(&evb_claims_of(bus)->subs, node)
        any |= evb_claim_find_pauses(evb_container(node, struct evb_claim_sub, node), ends);
    return any;
}

static void clear_claims(struct evbus *bus)
{
    EVB_LIST_EACH(&evb_claims_of(bus)->subs, node)
        evb_claim_sub_clear(node);
}

/* Unfinished claims of subscriptions are resumed before calls for keys are resent. */
static void on_link_up(struct evb_partition *part, int64_t away_us)
{
    (void)away_us;
    evb_claims_of(part->bus)->told = false;
    look_at_all(part->bus);
    evb_claim_keys_again(part->bus);
}

static void on_link_down(struct evb_partition *part)
{
    look_at_all(part->bus);
}

static int wait(evbus_sub *sub, int timeout_ms)
{
    const struct evbus *bus = sub->keeper;
    (void)timeout_ms;
    if (!sub->extra->part[EVB_PART_claim] || !evb_redis_has_several_masters(&bus->partition->redis))
        return 0;
    return evb_fail(EVBUS_ENOTSUP, "claim: " EVB_CLAIMS_NEED_CLUSTER);
}

/* The subscription still receives events, and claim.away may let it handle them. */
static int fault(evbus_sub *sub, char why[EVB_REASON_TEXT])
{
    const struct evb_claim_sub *claims = evb_claim_sub_of(sub);
    char error[EVB_FAULT_TEXT], cause[EVB_REFUSAL_TEXT];
    if (!claims)
        return 0;
    pthread_mutex_lock(&sub->lock);
    memcpy(error, claims->refusal, sizeof error);
    pthread_mutex_unlock(&sub->lock);
    if (!error[0] && !evb_redis_has_several_masters(&claims->part->redis))
        return 0;
    evb_claims_explain(sub->keeper, error, cause, sizeof cause);
    if (evb_redis_has_several_masters(&claims->part->redis))
        snprintf(why, EVB_REASON_TEXT, "Redis refuses the claims of %.160s: %s",
                 sub->entry->pattern, cause);
    else
        snprintf(
            why, EVB_REASON_TEXT,
            "Redis refused the last claim of %.120s (reported until the next claim succeeds): %s",
            sub->entry->pattern, cause);
    return EVB_ONLY_DEGRADES;
}

const struct evb_feature evb_feature_claim = {.state = sizeof(struct evb_claims),
                                              .open = open_claims,
                                              .link_up = on_link_up,
                                              .link_down = on_link_down,
                                              .close = close_claims,
                                              .find_pauses = find_pauses,
                                              .clear = clear_claims,
                                              .free = free_claims,
                                              .attach = evb_claim_sub_attach,
                                              .wait = wait,
                                              .fault = fault,
                                              .ended = evb_claim_sub_ended,
                                              .detach = evb_claim_sub_detach};
