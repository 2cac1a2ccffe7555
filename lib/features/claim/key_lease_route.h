/* key_lease_route.h - a lease command that goes through the key router. Loop only. */
#ifndef EVB_KEY_LEASE_ROUTE_H
#define EVB_KEY_LEASE_ROUTE_H
#include "features/claim/key_lease.h"
#include "redis/side/key_router.h"

struct evb_lease_route {
    struct evb_key_route key;
    struct evb_key_lease *lease;
    enum evb_key_lease_verb verb;
};

/* As evb_key_router_send(). The lease's callback receives the result. */
bool evb_lease_route_send(struct evb_key_router *router, struct evb_lease_route *route,
                          struct evb_key_lease *lease, enum evb_key_lease_verb verb);
/* The lease's callback calls this first. True: the reply was a redirection, and the callback will
 * be called again. False: `answer`, which this function may have changed, is final. */
bool evb_lease_route_follow(struct evb_lease_route *route, struct evb_key_lease_answer *answer);

#endif
