/* parking.c - sets aside the events of blocked subscriptions, in order. */
#include "local/parking.h"

int evb_parking_filter(struct evb_parking *parking, struct evb_fifo_item *items, int count)
{
    int kept = 0;
    for (int i = 0; i < count; i++) {
        struct evb_input *input = evb_event_input(items[i].event);
        struct evb_flow *flow = input ? input->sub->extra->flow : NULL;
        if (!flow || (!atomic_load(&flow->has_parked) && evb_flow_admits(flow, 0))) {
            items[kept++] = items[i];
            continue;
        }
        input->event = items[i].event;
        evb_list_push(&flow->parked, &input->node);
        if (!atomic_exchange(&flow->has_parked, true))
            evb_list_push(&parking->flows, &flow->node);
    }
    return kept;
}

static void unlist_if_empty(struct evb_flow *flow)
{
    if (!evb_list_empty(&flow->parked))
        return;
    evb_list_remove(&flow->node);
    atomic_store(&flow->has_parked, false);
}

int evb_parking_take(struct evb_parking *parking, struct evb_fifo_item *items, int max, bool all)
{
    int n = 0;
    EVB_LIST_EACH(&parking->flows, node) {
        struct evb_flow *flow = evb_container(node, struct evb_flow, node);
        if (!all && !evb_flow_admits(flow, 0))
            continue;
        for (; n < max && !evb_list_empty(&flow->parked); n++) {
            struct evb_input *input = evb_container(flow->parked.next, struct evb_input, node);
            evb_list_remove(&input->node);
            items[n] = (struct evb_fifo_item){.event = input->event, .sub = flow->sub};
        }
        unlist_if_empty(flow);
        break;
    }
    parking->resumes = n > 0 && !evb_list_empty(&parking->flows);
    return n;
}

int64_t evb_parking_withdraw(const struct evb_withdrawal *which)
{
    struct evb_flow *flow = which->sub->extra->flow;
    int64_t count = 0;
    if (!flow)
        return 0;
    EVB_LIST_EACH(&flow->parked, node) {
        evbus_event *event = evb_container(node, struct evb_input, node)->event;
        if (!which->selects(event, which->user))
            continue;
        evb_list_remove(node);
        evbus_event_unref(event);
        count++;
    }
    unlist_if_empty(flow);
    return count;
}
