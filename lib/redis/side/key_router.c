/*
 * key_router.c - the map from slots to masters, and the queues of commands. Loop only.
 *
 * A command goes straight to its master if that is connected. Otherwise, and after MOVED, it waits
 * for a fresh CLUSTER SLOTS. Only the timer takes commands out of queues, so that no answer arrives
 * while a caller is in the middle of its own work.
 */
#include "redis/side/key_router.h"
#include "base/alloc.h"
#include "base/map.h"
#include "redis/side/master_link.h"
#include "redis/topology/cluster_slots.h"
#include <stdio.h>
#include <string.h>

enum { REDIRECTS_MAX = 8 };

struct evb_key_master {
    struct evb_node node;
    struct evb_key_router *router;
    struct evb_master_link link;
    struct evb_node queue; /* commands that are not sent yet */
    uint16_t id;
    bool listed;            /* the last CLUSTER SLOTS named it */
    bool tried;             /* the link was opened for the commands in `queue` */
    char asking_error[200]; /* the reply to the last ASKING; "": it was accepted */
};

struct evb_key_router {
    struct evb_redis *redis;
    struct evb_timer timer;
    struct evb_seat seat;
    struct evb_map last; /* key -> the last command for it */
    struct evb_node masters;
    struct evb_node unrouted; /* commands that wait for CLUSTER SLOTS */
    bool found;               /* that lookup has ended */
    char why[EVB_FAULT_TEXT]; /* the error for slots that the lookup left without a master */
    struct evb_retry retry;   /* no lookup soon after a refused password */
    uint16_t last_id;
    uint16_t id_of[EVB_SLOTS]; /* a guess: a wrong master replies with MOVED */
};

static void wake(struct evb_key_router *router)
{
    evb_timer_within(&router->timer, 0);
}

/* ---- masters ---- */

static void on_changed(struct evb_master_link *link)
{
    struct evb_key_master *master = evb_container(link, struct evb_key_master, link);
    if (link->conn.state == EVB_CONN_READY)
        master->tried = false;
    wake(master->router);
}

static struct evb_key_master *master_of_slot(const struct evb_key_router *router, int slot)
{
    EVB_LIST_EACH(&router->masters, node) {
        struct evb_key_master *master = evb_container(node, struct evb_key_master, node);
        if (master->id == router->id_of[slot])
            return master;
    }
    return NULL;
}

/* Finds or adds the master. Without `exact`, its TLS names may differ. NULL: no memory. */
static struct evb_key_master *master_at(struct evb_key_router *router,
                                        const struct evb_endpoint *at, bool exact)
{
    EVB_LIST_EACH(&router->masters, node) {
        struct evb_key_master *master = evb_container(node, struct evb_key_master, node);
        const struct evb_endpoint *own = &master->link.endpoint;
        if (exact ? evb_endpoint_is_same(own, at)
                  : own->host.port == at->host.port && !strcmp(own->host.name, at->host.name))
            return master;
    }
    struct evb_key_master *master = evb_calloc(1, sizeof *master);
    if (!master || evb_master_link_init(&master->link, router->redis, at, on_changed) != 0) {
        evb_free(master);
        return NULL;
    }
    master->router = router;
    master->id = router->last_id = (uint16_t)(router->last_id % UINT16_MAX + 1);
    evb_list_init(&master->queue);
    evb_list_push(&router->masters, &master->node);
    return master;
}

static void master_free(struct evb_key_master *master)
{
    evb_list_remove(&master->node);
    evb_master_link_fini(&master->link);
    evb_free(master);
}

static void on_slots(const struct evb_reply *reply, const struct evb_endpoint *asked, void *user)
{
    struct evb_key_router *router = user;
    struct evb_endpoint at;
    router->retry.at_ms = 0;
    EVB_LIST_EACH(&router->masters, node)
        evb_container(node, struct evb_key_master, node)->listed = false;
    for (size_t i = 0; i < reply->count; i++) {
        int64_t first = reply->item[i]->item[0]->integer, last = reply->item[i]->item[1]->integer;
        if (first < 0 || first > last || last >= EVB_SLOTS ||
            !evb_slots_master(reply, asked, (int)first, &at))
            continue;
        struct evb_key_master *master = master_at(router, &at, true);
        for (int64_t slot = first; slot <= last; slot++)
            router->id_of[slot] = master ? master->id : 0;
        if (master)
            master->listed = true;
    }
}

static void on_found(int error, const char *why, void *user)
{
    struct evb_key_router *router = user;
    snprintf(router->why, sizeof router->why, "%s", error ? why : "its slot has no known master");
    evb_retry_plan(&router->retry, &router->redis->client->login, error, 0);
    router->found = true;
    wake(router);
}

/* ---- queues ---- */

static struct evb_key_route *take_first(struct evb_node *queue)
{
    struct evb_key_route *route = evb_container(queue->next, struct evb_key_route, node);
    evb_list_remove(&route->node);
    return route;
}

/* If `master` is NULL, the command waits for a lookup. */
static void enqueue(struct evb_key_route *route, struct evb_key_master *master)
{
    route->master = master;
    evb_list_push(master ? &master->queue : &route->router->unrouted, &route->node);
    wake(route->router);
}

static void start(struct evb_key_route *route)
{
    struct evb_key_master *master = master_of_slot(route->router, route->slot);
    enqueue(route, master && master->link.conn.state == EVB_CONN_READY ? master : NULL);
}

static void look_up(struct evb_key_router *router)
{
    struct evb_cluster *cluster = router->redis->set.cluster;
    struct evb_node queue;
    if (!router->found && !router->seat.waits && !evb_list_empty(&router->unrouted)) {
        router->seat.slot = evb_container(router->unrouted.next, struct evb_key_route, node)->slot;
        if (evb_retry_wait_ms(&router->retry, &cluster->client.login) > 0)
            router->found = true;
        else if (evb_cluster_find(cluster, &router->seat) == 1)
            on_found(0, NULL, router);
    }
    if (!router->found)
        return;
    router->found = false;
    evb_list_init(&queue);
    evb_list_prepend(&queue, &router->unrouted);
    while (!evb_list_empty(&queue)) {
        struct evb_key_route *route = take_first(&queue);
        struct evb_key_master *master = master_of_slot(router, route->slot);
        if (master)
            enqueue(route, master);
        else
            route->hooks->unsent(route, router->why);
    }
}

static void on_asking(const struct evb_reply *reply, void *user)
{
    struct evb_key_master *master = user;
    snprintf(master->asking_error, sizeof master->asking_error, "%s",
             reply && reply->kind == EVB_REPLY_ERROR ? reply->text : "");
}

/* ASKING covers one command, so the script goes with its text: a second try would lack ASKING. */
static bool write_command(struct evb_key_master *master, struct evb_key_route *route)
{
    static const char *const asking[] = {"ASKING", NULL};
    struct evb_asks *asks = &master->link.asks;
    if (route->asking) {
        evb_asks_send(asks, asking, on_asking, master);
        for (int script = 0; script < EVB_SCRIPTS; script++)
            asks->text[script] = EVB_TEXT_NEEDED;
    }
    return route->hooks->write(route, asks);
}

static void serve(struct evb_key_master *master)
{
    struct evb_master_link *link = &master->link;
    if (link->conn.state == EVB_CONN_CLOSED && !master->tried && !evb_list_empty(&master->queue)) {
        master->tried = true;
        evb_master_link_open(link);
    }
    if (link->conn.state != EVB_CONN_CLOSED && link->conn.state != EVB_CONN_READY)
        return;
    master->tried = false;
    while (!evb_list_empty(&master->queue)) {
        struct evb_key_route *route = take_first(&master->queue);
        if (link->conn.state == EVB_CONN_CLOSED)
            route->hooks->unsent(route, link->why);
        else if (!write_command(master, route))
            route->hooks->unsent(route, "out of memory");
    }
    if (link->conn.state == EVB_CONN_READY)
        evb_master_link_flush(link);
    else if (!master->listed)
        master_free(master);
}

static void on_timer(void *user)
{
    struct evb_key_router *router = user;
    look_up(router);
    EVB_LIST_EACH(&router->masters, node)
        serve(evb_container(node, struct evb_key_master, node));
}

/* ---- redirections ---- */

/* The target may have no slot yet, and then CLUSTER SLOTS does not name it. */
static bool follow_ask(struct evb_key_route *route, const char *error)
{
    struct evb_endpoint at = route->master->link.endpoint;
    struct evb_host host;
    if (!evb_error_address(error, &host))
        return false;
    if (host.name[0] && strcmp(host.name, at.host.name) != 0) /* "": the same host */
        at = evb_endpoint_of(host.name, host.port);
    at.host.port = host.port;
    struct evb_key_master *master = master_at(route->router, &at, false);
    if (!master)
        return false;
    route->asking = true;
    enqueue(route, master);
    return true;
}

static bool redirect(struct evb_key_route *route, const char **error)
{
    if (*error && evb_error_is(*error, EVB_ERROR_CLUSTER_DOWN))
        evb_cluster_refresh(route->router->redis->set.cluster);
    if (!*error || !evb_error_is(*error, EVB_ERROR_REDIRECT))
        return false;
    if (route->asking && evb_error_is(route->master->asking_error, EVB_ERROR_DENIED)) {
        *error = route->master->asking_error;
        return false;
    }
    if (++route->redirects > REDIRECTS_MAX)
        return false;
    if (!evb_error_is(*error, EVB_ERROR_MOVED))
        return follow_ask(route, *error);
    route->asking = false;
    evb_cluster_doubt(route->router->redis->set.cluster);
    enqueue(route, NULL);
    return true;
}

struct evb_key_router *evb_key_router_new(struct evb_redis *redis)
{
    struct evb_key_router *router = evb_calloc(1, sizeof *router);
    if (!router || evb_timer_init(&router->timer, redis->loop, on_timer, router) != 0) {
        evb_free(router);
        return NULL;
    }
    router->redis = redis;
    router->seat = (struct evb_seat){.found = on_found, .slots = on_slots, .user = router};
    evb_map_init(&router->last);
    evb_list_init(&router->masters);
    evb_list_init(&router->unrouted);
    evb_cluster_join(redis->set.cluster, &router->seat);
    return router;
}

void evb_key_router_free(struct evb_key_router *router)
{
    if (!router)
        return;
    EVB_LIST_EACH(&router->masters, node)
        master_free(evb_container(node, struct evb_key_master, node));
    evb_list_remove(&router->seat.node);
    evb_map_fini(&router->last, NULL);
    evb_timer_fini(&router->timer);
    evb_free(router);
}

bool evb_key_router_send(struct evb_key_router *router, struct evb_key_route *route,
                         const char *key, const struct evb_route_hooks *hooks)
{
    struct evb_key_route *before = NULL;
    if (!route->router) {
        before = evb_map_get(&router->last, key, strlen(key));
        if (evb_map_put(&router->last, key, strlen(key), route) != 0)
            return false;
        route->next = NULL;
    }
    *route = (struct evb_key_route){.router = router,
                                    .key = key,
                                    .hooks = hooks,
                                    .next = route->next,
                                    .slot = evb_slot_of_key(key),
                                    .in_flight = true};
    if (before)
        before->next = route;
    else
        start(route);
    return true;
}

bool evb_key_route_follow(struct evb_key_route *route, const char **error)
{
    route->in_flight = redirect(route, error);
    return route->in_flight;
}

void evb_key_route_end(struct evb_key_route *route)
{
    if (!route->router)
        return;
    if (route->next)
        start(route->next);
    else
        evb_map_remove(&route->router->last, route->key, strlen(route->key));
    route->router = NULL;
}
