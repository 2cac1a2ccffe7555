/* flow_control.h - connects the flow control of subscriptions (local/flow.h) to their bus. */
#ifndef EVB_FLOW_CONTROL_H
#define EVB_FLOW_CONTROL_H
#include "bus/sub_options.h"

int evb_flow_control_init(struct evbus *bus); /* needs the loop; 0, or EVBUS_ENOMEM */
void evb_flow_control_fini(struct evbus *bus);
/* Gives flow control to a subscription whose events are inputs. 0, or EVBUS_ENOMEM. Any thread. */
int evb_flow_control_attach(evbus_sub *sub, const struct evb_sub_options *options);
/* Redis is unreachable: resumes the subscriptions that have an outage fallback. Loop only. */
void evb_flow_control_on_outage(struct evbus *bus);
/* While the bus closes: ends the subscriptions that stay blocked. Loop only. */
void evb_flow_control_close(struct evbus *bus);

#endif
