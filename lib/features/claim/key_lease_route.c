/* key_lease_route.c - connects leases to the key router. Loop only. */
#include "features/claim/key_lease_route.h"

static bool write_command(struct evb_key_route *key, struct evb_asks *asks)
{
    struct evb_lease_route *route = evb_container(key, struct evb_lease_route, key);
    return evb_key_lease_ask(asks, route->lease, route->verb);
}

static void on_unsent(struct evb_key_route *key, const char *why)
{
    struct evb_lease_route *route = evb_container(key, struct evb_lease_route, key);
    struct evb_key_lease_answer answer = {
        .verb = route->verb, .result = EVB_KEY_LEASE_UNSENT, .error = why};
    route->lease->fn(route->lease, &answer);
}

bool evb_lease_route_send(struct evb_key_router *router, struct evb_lease_route *route,
                          struct evb_key_lease *lease, enum evb_key_lease_verb verb)
{
    static const struct evb_route_hooks hooks = {write_command, on_unsent};
    route->lease = lease;
    route->verb = verb;
    return evb_key_router_send(router, &route->key, lease->key, &hooks);
}

bool evb_lease_route_follow(struct evb_lease_route *route, struct evb_key_lease_answer *answer)
{
    const char *error = answer->result == EVB_KEY_LEASE_PASSES ? answer->error : NULL;
    bool follows = evb_key_route_follow(&route->key, &error);
    if (error && error != answer->error) {
        answer->result = EVB_KEY_LEASE_REFUSED;
        answer->error = error;
    }
    return follows;
}
