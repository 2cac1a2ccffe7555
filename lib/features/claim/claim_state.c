/* claim_state.c - helpers for key claims and event claims: prefix, timer, refusals, closing. */
#include "features/claim/claim_state.h"
#include "base/clock.h"
#include "base/minmax.h"
#include <stdio.h>

void evb_claims_name_rights(const struct evbus *bus, char *out, size_t room)
{
    snprintf(out, room, "+eval +evalsha +get +set +pttl +del%s and ~%s*",
             evb_claims_are_routed(bus) ? " +asking" : "",
             evb_config_text(bus->config, EVB_CFG_CLAIM_PREFIX));
}

void evb_claims_explain(const struct evbus *bus, const char *error, char *out, size_t room)
{
    char rights[400];
    evb_claims_name_rights(bus, rights, sizeof rights);
    if (evb_redis_has_several_masters(&bus->partition->redis))
        snprintf(out, room, "%s", EVB_CLAIMS_NEED_CLUSTER);
    else if (evb_error_is(error, EVB_ERROR_DATABASE))
        snprintf(out, room, "%s", EVB_REMEDY(error, NULL));
    else if (evb_error_is(error, EVB_ERROR_DENIED))
        snprintf(out, room, "the user needs %.200s (%.200s)", rights, error);
    else
        snprintf(out, room, "%.400s", error);
}

void evb_claims_refused(struct evbus *bus, const char *error)
{
    static const char *const effects[] = {[EVB_AWAY_RUN] = "run in every process (claim.away=run)",
                                          [EVB_AWAY_SKIP] = "are dropped",
                                          [EVB_AWAY_WAIT] = "wait"};
    struct evb_claims *claims = evb_claims_of(bus);
    char why[EVB_REFUSAL_TEXT];
    if (claims->told)
        return;
    claims->told = true;
    evb_claims_explain(bus, error, why, sizeof why);
    evb_log(&bus->log, EVBUS_LOG_WARNING, "redis: claims are refused, so their events %s: %s",
            effects[evb_claims_refusal_policy(bus)], why);
}

void evb_claims_put_prefix(struct evb_buf *out, const struct evb_partition *part)
{
    evb_buf_text(out, evb_config_text(part->bus->config, EVB_CFG_CLAIM_PREFIX));
    if (part->bus->cluster)
        evb_buf_printf(out, "{%s}:", part->tag);
}

void evb_claims_arm(struct evbus *bus, int64_t at_ms)
{
    evb_timer_within(&evb_claims_of(bus)->timer, evb_max(at_ms - evb_clock_boot_ms(), 1));
}

void evb_claims_moved(struct evbus *bus)
{
    struct evb_claims *claims = evb_claims_of(bus);
    if (claims->phase && !claims->is_busy(bus, claims->phase))
        evb_bus_close_again(bus);
}
