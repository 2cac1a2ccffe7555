/* flow_control.c - sets up the flow control of subscriptions, and logs lost follow-ups. */
#include "bus/flow_control.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/plural.h"
#include "bus/feature.h"
#include "config/config.h"

enum { REPORT_EVERY_MS = 1000, CLOSE_STALLED_MS = 2000 };

static void report(evbus_sub *sub, enum evb_flow_loss loss)
{
    static const char *const text[] = {
        [EVB_FLOW_UNCONFIRMED] = "will be redelivered, because Redis has not confirmed the events "
                                 "that the handlers published",
        [EVB_FLOW_OVERFLOW] = "will be redelivered, because the events that the handlers "
                              "published together overflowed the outbox: raise outbox.events or "
                              "outbox.bytes, or run fewer handlers at once",
        [EVB_FLOW_TOO_MUCH] = "will be acknowledged although some follow-ups were "
                              "dropped: one call published more than the outbox holds, so a retry "
                              "would not help. Raise outbox.events or outbox.bytes",
        [EVB_FLOW_PREMATURE] = "counted as handled while still held by another thread, so a "
                               "crash can lose work and its follow-ups: take the events of a "
                               "durable subscription on one thread, or use ack=explicit"};
    struct evbus *bus = sub->keeper;
    struct evb_flow *flow = sub->extra->flow;
    flow->unreported[loss]++;
    if (!evb_log_due(&flow->reported_ms[loss], REPORT_EVERY_MS))
        return;
    evb_log(&bus->log, EVBUS_LOG_WARNING, "%s: %lld %s %s", sub->entry->pattern,
            (long long)flow->unreported[loss],
            evb_plural(flow->unreported[loss], "event", "events"), text[loss]);
    flow->unreported[loss] = 0;
}

void evb_flow_control_init(struct evbus *bus)
{
    bus->flows = (struct evb_flows){.reserved = &bus->account.reserved,
                                    .mode = &bus->mode,
                                    .post = evb_bus_post,
                                    .report = report};
}

int evb_flow_control_attach(evbus_sub *sub, const struct evb_sub_options *options)
{
    struct evbus *bus = sub->keeper;
    if (sub->source == EVB_SOURCE_BUS && !sub->hold)
        return 0;
    bool runs_offline =
        options->poll || options->away == EVB_AWAY_LAST ||
        (options->claim && evb_config_number(bus->config, EVB_CFG_CLAIM_AWAY) == EVB_AWAY_RUN);
    return evb_sub_make_flow(sub, &bus->flows, runs_offline);
}

void evb_flow_control_on_outage(struct evbus *bus)
{
    struct evb_walk walk = evb_registry_walk(&bus->registry);
    while (evb_walk_next(&walk))
        if (walk.sub->extra->flow && walk.sub->extra->flow->runs_offline)
            evb_flow_resume(walk.sub->extra->flow);
}

/* Follow-ups in an outbox file, or on another bus, can stay unsent for longer than closing. */
void evb_flow_control_close(struct evbus *bus)
{
    struct evb_walk walk = evb_registry_walk(&bus->registry);
    while (evb_walk_next(&walk)) {
        const struct evb_flow *flow = walk.sub->extra->flow;
        if (!flow || atomic_load(&flow->ended) || !evb_flow_is_blocked(flow) ||
            evb_flow_stalled_ms(flow) < CLOSE_STALLED_MS)
            continue;
        long long left = evb_sub_unstarted(walk.sub);
        evb_log(&bus->log, EVBUS_LOG_WARNING,
                "%s: closing leaves %lld unstarted %s to other processes, because Redis is not "
                "accepting the events that the handlers published",
                walk.sub->entry->pattern, left, evb_plural(left, "event", "events"));
        evb_sub_end(walk.sub);
    }
}
