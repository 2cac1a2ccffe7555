/*
 * key_router.h - sends script calls to the masters of their keys' slots, and follows MOVED and ASK
 * (redis.io/docs/reference/cluster-spec). evbus_claim() uses it in a Cluster without sharding,
 * where its keys have no common hash tag. Loop only.
 *
 * Commands for one key are sent one at a time, because one that is redirected or sent again could
 * be overtaken by the next.
 */
#ifndef EVB_KEY_ROUTER_H
#define EVB_KEY_ROUTER_H
#include "redis/shard/shard.h"

struct evb_key_router;
struct evb_key_route;

struct evb_route_hooks {
    bool (*write)(struct evb_key_route *route, struct evb_asks *asks); /* false: no memory */
    void (*unsent)(struct evb_key_route *route, const char *why); /* its master is unreachable */
};

struct evb_key_route {             /* one command, from its first attempt until it is ended */
    struct evb_key_router *router; /* NULL: not sent yet, or ended */
    const char *key;               /* borrowed */
    const struct evb_route_hooks *hooks;
    struct evb_node node;       /* in a queue of the router, until it is sent */
    struct evb_key_route *next; /* the following command for the same key */
    struct evb_key_master *master;
    int slot, redirects;
    bool asking;    /* it follows an ASK */
    bool in_flight; /* an answer will follow */
};

[[nodiscard]] struct evb_key_router *
evb_key_router_new(struct evb_redis *redis); /* NULL: no memory */
/* Commands that are under way get no answer. Not from within a hook or a reply; NULL is fine. */
void evb_key_router_free(struct evb_key_router *router);
/* Queues the command; a hook is called later, never from within this call. A route that is sent
 * again before it has ended stays first for its key. False: no memory. */
bool evb_key_router_send(struct evb_key_router *router, struct evb_key_route *route,
                         const char *key, const struct evb_route_hooks *hooks);
/* Call for each outcome: `*error` is the error reply, or NULL. True: the command is redirected, and
 * a hook is called again. If ASKING was denied, `*error` is replaced with that refusal. */
bool evb_key_route_follow(struct evb_key_route *route, const char **error);
/* Starts the next command for the key. Must not be called while the route is in flight. */
void evb_key_route_end(struct evb_key_route *route);

#endif
