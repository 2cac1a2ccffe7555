/* cluster.c - the search for the masters of slots. Loop only. */
#include "redis/topology/cluster.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "redis/conn/script.h"
#include "redis/topology/cluster_slots.h"
#include <evbus.h>
#include <stdio.h>

enum {
    FRESH_MS = 50,        /* lookups within this time share one reply */
    REFRESH_MS = 1000,    /* least interval of the lookups after CLUSTERDOWN */
    ADDRESS_MS = 30000,   /* how long an address from the resolver is kept */
    MEMBERS_MAX = 32,     /* leaves room for seeds and their addresses */
    FRAME_MAX = 16 << 20, /* reply limit; allows for widely scattered slots */
};

struct evb_cluster_node { /* a node that can be asked for the slots */
    struct evb_cluster *cluster;
    struct evb_dialer dialer;
    bool member;              /* the last complete reply listed it */
    bool foreign;             /* its last reply was from another Cluster */
    int64_t trusted_until_ms; /* monotonic: as a seed, or as an address of a seed's name */
    int64_t keep_until_ms;    /* monotonic: after that, only members are kept */
    uint64_t turn;            /* the cluster's `turns` when it was last asked; 0: never */
};

static const struct evb_conn_type node_type;
static void on_address(const struct evb_endpoint *at, void *user);

/* ---- the list of nodes ---- */

static bool is_open(const struct evb_cluster_node *node)
{
    return node->dialer.conn.state != EVB_CONN_CLOSED;
}

/* NULL: no room or no memory. */
static struct evb_cluster_node *add(struct evb_cluster *cluster, const struct evb_endpoint *at)
{
    for (int i = 0; i < cluster->count; i++)
        if (evb_endpoint_is_same(&cluster->nodes[i]->dialer.endpoint, at))
            return cluster->nodes[i];
    struct evb_cluster_node *node =
        cluster->count < EVB_CLUSTER_NODES ? evb_calloc(1, sizeof *node) : NULL;
    if (!node ||
        evb_conn_init(&node->dialer.conn, &cluster->client, &node_type, FRAME_MAX, node) != 0) {
        evb_free(node);
        return NULL;
    }
    node->cluster = cluster;
    evb_dialer_init(&node->dialer, at, on_address);
    return cluster->nodes[cluster->count++] = node;
}

static void add_member(const struct evb_endpoint *at, void *user)
{
    struct evb_cluster *cluster = user;
    struct evb_cluster_node *node = cluster->members < MEMBERS_MAX ? add(cluster, at) : NULL;
    if (!node)
        return;
    cluster->members += !node->member;
    node->member = true;
}

static void on_address(const struct evb_endpoint *at, void *user)
{
    const struct evb_cluster_node *resolved = user;
    struct evb_cluster_node *node = add(resolved->cluster, at);
    if (!node || node->keep_until_ms == INT64_MAX)
        return;
    node->keep_until_ms = evb_clock_mono_ms() + ADDRESS_MS;
    if (resolved->keep_until_ms != INT64_MAX)
        return;
    node->trusted_until_ms = evb_clock_mono_ms() + EVB_RESOLVED_MS;
    if (node->foreign) /* this search asks it again */
        node->turn = 0;
    node->foreign = false;
}

/* The address of a former member may belong to another cluster by now. */
static void forget_old(struct evb_cluster *cluster)
{
    int64_t now_ms = evb_clock_mono_ms();
    int kept = 0;
    for (int i = 0; i < cluster->count; i++) {
        struct evb_cluster_node *node = cluster->nodes[i];
        if (node->member || is_open(node) || now_ms < node->keep_until_ms) {
            cluster->nodes[kept++] = node;
            continue;
        }
        evb_dialer_fini(&node->dialer);
        evb_free(node);
    }
    cluster->count = kept;
}

/* ---- the search ---- */

static void on_down(int error, const char *why, void *user)
{
    struct evb_cluster_node *node = user;
    evb_search_error_note(&node->cluster->error, "no node of the cluster answers: ", &node->dialer,
                          error, why);
    evb_dialer_close(&node->dialer);
    evb_timer_set(&node->cluster->timer, 0);
}

static void end_search(struct evb_cluster *cluster)
{
    cluster->asks = false;
    evb_timer_stop(&cluster->timer);
    for (int i = 0; i < cluster->count; i++)
        evb_dialer_close(&cluster->nodes[i]->dialer);
}

/* Calls the waiting seats that have a master, or with `failed` all of them. A search that has
 * failed for other slots still serves a seat whose master it has found. */
static void notify(struct evb_cluster *cluster, bool failed)
{
    EVB_LIST_EACH(&cluster->seats, entry) {
        struct evb_seat *seat = evb_container(entry, struct evb_seat, node);
        char why[EVB_FAULT_TEXT];
        if (!seat->waits || (!failed && !seat->host.port))
            continue;
        bool is_found = seat->host.port && (!failed || cluster->answered);
        int error = is_found ? 0 : evb_cluster_explain(cluster, seat, why, sizeof why);
        seat->waits = false;
        seat->found(error, is_found ? NULL : why, seat->user);
    }
}

/* The least recently asked node. A search is the result of a failure, and if that came from one
 * node's stale slots, the same node must not be asked first again. */
static struct evb_cluster_node *next_node(const struct evb_cluster *cluster)
{
    struct evb_cluster_node *next = NULL;
    for (int i = 0; i < cluster->count; i++) {
        struct evb_cluster_node *node = cluster->nodes[i];
        if (!is_open(node) && node->turn <= cluster->begun && (!next || node->turn < next->turn))
            next = node;
    }
    return next;
}

static void ask(struct evb_cluster_node *node)
{
    node->turn = ++node->cluster->turns;
    int rc = evb_dialer_open(&node->dialer);
    if (rc != 0)
        evb_conn_fail(&node->dialer.conn, rc, evbus_last_error());
}

static const struct evb_cluster_node *first_open(const struct evb_cluster *cluster)
{
    for (int i = 0; i < cluster->count; i++)
        if (is_open(cluster->nodes[i]))
            return cluster->nodes[i];
    return NULL;
}

/* Asks one more node. When all have been asked and none is pending, the search has failed. */
static void on_timer(void *user)
{
    struct evb_cluster *cluster = user;
    if (cluster->turns == cluster->begun)
        forget_old(cluster);
    struct evb_cluster_node *node = next_node(cluster);
    evb_timer_set(&cluster->timer, EVB_DIAL_STEP_MS);
    if (node) {
        ask(node);
    } else if (!first_open(cluster)) {
        end_search(cluster);
        notify(cluster, true);
    }
}

static void search(struct evb_cluster *cluster, int64_t now_ms)
{
    if (cluster->asks && (next_node(cluster) || now_ms - cluster->begun_ms < EVB_DIAL_STEP_MS))
        return;
    /* A search that only waits for silent nodes starts over with the others. */
    cluster->asks = true;
    cluster->answered = false;
    cluster->error.code = 0;
    cluster->begun = cluster->turns;
    cluster->asked_ms = cluster->begun_ms = now_ms;
    evb_timer_set(&cluster->timer, 0);
}

/* ---- replies ---- */

/* A node that was removed from the cluster, or has not joined it yet, replies without slots: the
 * search goes on for the seats that still lack a master. */
static void on_slots(struct evb_cluster_node *node, const struct evb_reply *reply)
{
    struct evb_cluster *cluster = node->cluster;
    struct evb_endpoint asked = node->dialer.endpoint, master;
    bool complete = true, done = true;
    snprintf(asked.host.name, sizeof asked.host.name, "%s", node->dialer.conn.link.address.host);
    EVB_LIST_EACH(&cluster->seats, entry) {
        struct evb_seat *seat = evb_container(entry, struct evb_seat, node);
        bool known = evb_slots_master(reply, &asked, seat->slot, &master);
        if (!known)
            master = (struct evb_endpoint){0};
        seat->host = master.host;
        seat->names = master.names;
        if (seat->slots)
            seat->slots(reply, &asked, seat->user);
        complete = complete && known;
        done = done && (known || !seat->waits);
    }
    for (int i = 0; complete && i < cluster->count; i++)
        cluster->nodes[i]->member = false;
    cluster->members = complete ? 0 : cluster->members;
    if (evb_ids_exclude(&cluster->ids, reply)) /* otherwise, a failed master is not forgotten */
        cluster->stamps.added = 0;
    if (complete)
        cluster->ids.added = 0;
    evb_ids_add_slots(&cluster->ids, reply, SIZE_MAX);
    evb_ids_add_slots(&cluster->stamps, reply, EVB_MASTER_LENGTH);
    node->foreign = false;
    evb_slots_each_node(reply, &asked, add_member, cluster);
    cluster->answered = true;
    evb_dialer_close(&node->dialer);
    if (done)
        end_search(cluster);
    else
        evb_timer_set(&cluster->timer, 0);
    notify(cluster, false);
}

static void on_ready(void *user)
{
    static const char *const words[] = {"CLUSTER", "SLOTS", NULL};
    struct evb_cluster_node *node = user;
    evb_link_command(&node->dialer.conn.link, words);
    evb_link_flush(&node->dialer.conn.link);
}

static void on_reply(const struct evb_reply *reply, void *user)
{
    struct evb_cluster_node *node = user;
    char why[EVB_FAULT_TEXT];
    if (reply->kind == EVB_REPLY_ERROR) {
        snprintf(why, sizeof why, "%s: %.200s", EVB_REMEDY(reply->text, "cluster|slots"),
                 reply->text);
        evb_conn_fail(&node->dialer.conn, evb_error_code(reply->text), why);
    } else if (!evb_slots_are_valid(reply)) {
        evb_conn_fail(&node->dialer.conn, EVBUS_EPARSE,
                      "protocol error: malformed reply to CLUSTER SLOTS");
    } else if (evb_clock_mono_ms() >= node->trusted_until_ms &&
               evb_ids_exclude(&node->cluster->ids, reply)) {
        node->foreign = true;
        evb_conn_fail(&node->dialer.conn, EVBUS_EAWAY, EVB_OTHER_CLUSTER);
    } else {
        on_slots(node, reply);
    }
}

static const struct evb_conn_type node_type = {.name = "cluster",
                                               .peer = EVB_PEER_NODE,
                                               .ready = on_ready,
                                               .reply = on_reply,
                                               .down = on_down};

/* ---- seats ---- */

int evb_cluster_init(struct evb_cluster *cluster, const struct evb_cluster_settings *settings,
                     struct evb_loop *loop, struct evb_log *log, struct evb_metrics *metrics)
{
    struct evb_host seeds[EVB_HOSTS_MOST];
    int count = evb_hosts_read("cluster.nodes", settings->nodes, EVB_REDIS_PORT, seeds);
    *cluster = (struct evb_cluster){0};
    evb_list_init(&cluster->seats);
    if (count <= 0)
        return count < 0 ? count : evb_fail(EVBUS_EINVAL, "cluster.nodes names no node");
    cluster->client = (struct evb_client){
        loop, log,  metrics, settings->connect_timeout_ms, settings->login, {.set = settings->tls},
        NULL, false};
    cluster->client.login.cluster = &cluster->ids;
    evb_trunks_init(&cluster->trunks, &cluster->client, settings->max_frame);
    int rc = evb_timer_init(&cluster->timer, loop, on_timer, cluster);
    for (int i = 0; rc == 0 && i < count; i++) {
        struct evb_endpoint seed = evb_endpoint_of(seeds[i].name, seeds[i].port);
        struct evb_cluster_node *node = add(cluster, &seed);
        if (!node)
            return evb_fail_memory();
        node->keep_until_ms = node->trusted_until_ms = INT64_MAX;
    }
    return rc == 0 ? evb_client_load(&cluster->client) : rc;
}

void evb_cluster_fini(struct evb_cluster *cluster)
{
    if (!cluster->client.loop)
        return;
    evb_timer_fini(&cluster->timer);
    for (int i = 0; i < cluster->count; i++) {
        evb_dialer_fini(&cluster->nodes[i]->dialer);
        evb_free(cluster->nodes[i]);
    }
    evb_trunks_fini(&cluster->trunks);
    evb_client_fini(&cluster->client);
    cluster->client.loop = NULL;
}

void evb_cluster_join(struct evb_cluster *cluster, struct evb_seat *seat)
{
    evb_list_push(&cluster->seats, &seat->node);
}

int evb_cluster_find(struct evb_cluster *cluster, struct evb_seat *seat)
{
    int64_t now_ms = evb_clock_mono_ms();
    if (!cluster->asks && cluster->asked_ms && now_ms - cluster->asked_ms < FRESH_MS &&
        seat->host.port)
        return 1;
    seat->waits = true;
    search(cluster, now_ms);
    return 0;
}

void evb_cluster_refresh(struct evb_cluster *cluster)
{
    int64_t now_ms = evb_clock_mono_ms();
    int64_t pause_ms = cluster->error.code == EVBUS_EAUTH ? EVB_LOGIN_PAUSE_MS : REFRESH_MS;
    if (now_ms - cluster->begun_ms >= pause_ms)
        search(cluster, now_ms);
}

/* All seats that lack a master name the same slot, so that the log reports their fault once. */
static int first_unserved_slot(const struct evb_cluster *cluster, const struct evb_seat *seat)
{
    int slot = seat->slot;
    EVB_LIST_EACH(&cluster->seats, entry) {
        const struct evb_seat *other = evb_container(entry, struct evb_seat, node);
        if (!other->host.port && other->slot < slot)
            slot = other->slot;
    }
    return slot;
}

int evb_cluster_explain(const struct evb_cluster *cluster, const struct evb_seat *seat, char *out,
                        size_t room)
{
    const struct evb_cluster_node *pending = first_open(cluster);
    struct evb_search_error error = cluster->error;
    if (cluster->answered) {
        snprintf(out, room, "no master of the cluster has slot %d",
                 first_unserved_slot(cluster, seat));
        return EVBUS_EAWAY;
    }
    if (pending) {
        evb_conn_explain(&pending->dialer.conn, out, room);
        evb_search_error_note(&error, "no node of the cluster answers: ", &pending->dialer,
                              EVBUS_ETIMEDOUT, out);
    }
    snprintf(out, room, "%s", error.code ? error.why : "no answer from the nodes of the cluster");
    return error.code ? error.code : EVBUS_ETIMEDOUT;
}

/* A reply in flight may be stale too; the next failure then starts another search. */
void evb_cluster_doubt(struct evb_cluster *cluster)
{
    cluster->asked_ms = 0;
}
