/* replay_diverted.c - see replay_diverted.h. */
#include "features/replay/replay_diverted.h"
#include "bus/deliver.h"
#include "local/diversion.h"

bool evb_replay_is_diverted(const struct evb_replay *replay, const evbus_event *event, unsigned how)
{
    return how & EVB_FROM_SELF && evb_diversion_has(replay->sub, replay->part->number, event->seq);
}

/* The event goes through the backlog, like the local event that it is. A handler that ran at once
 * would have all that it publishes diverted too. */
bool evb_replay_offer_diverted(struct evb_replay *replay, evbus_event *event, unsigned how,
                               struct evb_thread *thread)
{
    evbus_sub *sub = replay->sub;
    struct evbus *bus = sub->keeper;
    uint8_t hops = evb_bus_is_open(bus) ? 0 : evb_bus_type_hops(bus, event->type, 0);
    if (hops > event->hops)
        event->hops = hops;

    bool taken = true;
    how = (how & ~(unsigned)(EVB_FROM_REDIS | EVB_GIVEN)) | EVB_FROM_KEPT | EVB_ADMITTED;
    if (!thread)
        taken = evb_deliver_offer(bus, sub, event, how);
    else if (evb_bus_is_draining(bus)) /* it reads no history any more */
        evb_sub_deliver(sub, event, how, thread);
    else
        taken = evb_sub_offer(sub, event, how, thread);
    if (taken)
        evb_diversion_pass(sub, replay->part->number, event->seq);
    return taken;
}
