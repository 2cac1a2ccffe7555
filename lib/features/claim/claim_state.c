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

void evb_claims_refused(struct evbus *bus, const char *error)
{
    struct evb_claims *claims = evb_claims_of(bus);
    char rights[400];
    if (claims->told)
        return;
    claims->told = true;
    evb_claims_name_rights(bus, rights, sizeof rights);
    if (evb_redis_has_several_masters(&bus->partition->redis))
        evb_log(&bus->log, EVBUS_LOG_WARNING,
                "redis: claims are refused, and events that wait for one are not handled: %s",
                error);
    else
        evb_log(&bus->log, EVBUS_LOG_WARNING,
                "redis: claims are refused: %s (the user needs %s); claim.away says what becomes "
                "of the events",
                error, rights);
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
