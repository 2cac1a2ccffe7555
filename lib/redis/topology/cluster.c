/* cluster.c - the search for the masters of slots. Loop only. */
#include "redis/topology/cluster.h"
#include "base/clock.h"
#include "base/err.h"
#include <evbus.h>
#include <stdio.h>
#include <string.h>

enum {
    NODE_MS = 1000,        /* without an answer for so long, the next node is asked */
    FRESH_MS = 50,         /* an answer serves those who ask at the same time */
    FRAME_MOST = 16 << 20, /* of a cluster whose slots are scattered */
};

static void search(struct evb_cluster *cluster);

/* ---- the end of a search ---- */

static void tell(struct evb_cluster *cluster, int error, const char *why)
{
    char text[120];
    cluster->asks = false;
    evb_timer_stop(&cluster->timer);
    evb_dns_stop(&cluster->dns);
    evb_link_close(&cluster->link);
    EVB_LIST_EACH(&cluster->seats, node) {
        struct evb_seat *seat = evb_container(node, struct evb_seat, node);
        if (!seat->waits)
            continue;
        seat->waits = false;
        snprintf(text, sizeof text, "no master of the cluster has slot %d", seat->slot);
        if (error)
            seat->found(error, why, seat->user);
        else
            seat->found(seat->host.port ? 0 : EVBUS_EAWAY, seat->host.port ? NULL : text,
                        seat->user);
    }
}

/* Keeps the first failure. */
static void note(struct evb_cluster *cluster, int error, const char *why)
{
    static const char label[] = "cluster connection: ";
    const struct evb_host *host =
        &cluster->nodes[(cluster->next + cluster->tried - 1) % cluster->count];
    why += strncmp(why, label, sizeof label - 1) == 0 ? sizeof label - 1 : 0;
    if (!cluster->error)
        snprintf(cluster->why, sizeof cluster->why, "%s%s%s",
                 strstr(why, host->name) ? "" : host->name, strstr(why, host->name) ? "" : ": ",
                 why);
    cluster->error = cluster->error ? cluster->error : error;
}

/* ---- one node ---- */

static int dial(struct evb_cluster *cluster, const struct evb_address *address)
{
    bool secure = cluster->trunks.tls.set.enabled;
    const struct evb_host *host =
        &cluster->nodes[(cluster->next + cluster->tried - 1) % cluster->count];
    int rc = evb_trunks_prepare(&cluster->trunks);
    if (rc == 0)
        rc = evb_login_check(&cluster->trunks.login, address, secure, cluster->log);
    cluster->node_tls = cluster->trunks.tls;
    if (!cluster->node_tls.set.server_name[0])
        cluster->node_tls.set.server_name = host->name;
    return rc == 0 ? evb_link_open(&cluster->link, address, secure ? &cluster->node_tls : NULL)
                   : rc;
}

static void on_resolved(const struct evb_address *addresses, int count, const char *why, void *user)
{
    struct evb_cluster *cluster = user;
    int rc = count ? dial(cluster, &addresses[0]) : EVBUS_ENOENT;
    if (rc == 0)
        return;
    note(cluster, rc, count ? evbus_last_error() : why);
    search(cluster);
}

static int open_node(struct evb_cluster *cluster, const struct evb_host *host)
{
    struct evb_address address = {.port = host->port};
    if (strlen(host->name) < sizeof address.host && evb_dns_is_numeric(host->name)) {
        memcpy(address.host, host->name, strlen(host->name) + 1);
        return dial(cluster, &address);
    }
    evb_dns_fini(&cluster->dns); /* a lookup knows but one name */
    evb_dns_init(&cluster->dns, cluster->loop, on_resolved, cluster);
    return evb_dns_start(&cluster->dns, host->name, host->port);
}

/* Asks the next node; when all have been asked, the search has failed. */
static void search(struct evb_cluster *cluster)
{
    evb_link_close(&cluster->link);
    while (cluster->tried < cluster->count) {
        const struct evb_host *host =
            &cluster->nodes[(cluster->next + cluster->tried) % cluster->count];
        cluster->tried++;
        evb_timer_set(&cluster->timer, NODE_MS);
        int rc = open_node(cluster, host);
        if (rc == 0)
            return;
        note(cluster, rc, evbus_last_error());
    }
    char why[EVB_FAULT_TEXT];
    snprintf(why, sizeof why, "no node of the cluster answers: %.270s", cluster->why);
    tell(cluster, cluster->error, why);
}

static void on_timer(void *user)
{
    struct evb_cluster *cluster = user;
    if (!cluster->asks)
        return;
    if (cluster->tried == 0) { /* it begins */
        search(cluster);
        return;
    }
    evb_link_read(&cluster->link); /* a loop that was held up must not call a node silent */
    if (!cluster->asks || cluster->timer.at_ms)
        return;
    char why[160];
    snprintf(why, sizeof why, "no answer in time%s", evb_link_silence(&cluster->link));
    note(cluster, EVBUS_ETIMEDOUT, why);
    search(cluster);
}

/* ---- answers ---- */

/* {host or nil, port, ...}: nil and "" are the node that answers. */
static bool read_node(const struct evb_cluster *cluster, const struct evb_reply *reply,
                      struct evb_host *out)
{
    const struct evb_host *asked =
        &cluster->nodes[(cluster->next + cluster->tried - 1) % cluster->count];
    if (reply->kind != EVB_REPLY_ARRAY || reply->count < 2 ||
        reply->item[1]->kind != EVB_REPLY_INTEGER || reply->item[1]->integer < 1 ||
        reply->item[1]->integer > 65535 || reply->item[0]->length >= sizeof out->name)
        return false;
    *out = (struct evb_host){.port = (int)reply->item[1]->integer};
    bool same = reply->item[0]->kind != EVB_REPLY_STRING || reply->item[0]->length == 0;
    snprintf(out->name, sizeof out->name, "%s", same ? asked->name : reply->item[0]->text);
    return strcmp(out->name, "?") != 0; /* a node that does not know its own address yet */
}

static void learn(struct evb_cluster *cluster, const struct evb_host *host)
{
    for (int i = 0; i < cluster->count; i++)
        if (cluster->nodes[i].port == host->port && !strcmp(cluster->nodes[i].name, host->name))
            return;
    if (cluster->count < EVB_CLUSTER_NODES)
        cluster->nodes[cluster->count++] = *host;
}

/* {{first, last, master, replica...}...} */
static bool read_slots(struct evb_cluster *cluster, const struct evb_reply *reply)
{
    struct evb_host host,
        answered = cluster->nodes[(cluster->next + cluster->tried - 1) % cluster->count];
    if (reply->kind != EVB_REPLY_ARRAY)
        return false;
    EVB_LIST_EACH(&cluster->seats, node)
        evb_container(node, struct evb_seat, node)->host.port = 0;
    int before = cluster->count;
    for (size_t i = 0; i < reply->count; i++) {
        const struct evb_reply *range = reply->item[i];
        if (range->kind != EVB_REPLY_ARRAY || range->count < 3 ||
            range->item[0]->kind != EVB_REPLY_INTEGER || range->item[1]->kind != EVB_REPLY_INTEGER)
            return false;
        for (size_t k = 2; k < range->count; k++) {
            if (!read_node(cluster, range->item[k], &host))
                continue;
            learn(cluster, &host);
            EVB_LIST_EACH(&cluster->seats, node) {
                struct evb_seat *seat = evb_container(node, struct evb_seat, node);
                if (k == 2 && seat->slot >= range->item[0]->integer &&
                    seat->slot <= range->item[1]->integer)
                    seat->host = host;
            }
        }
    }
    if (before < cluster->count && before > cluster->seeds) { /* nodes that are gone make room */
        int more = cluster->count - cluster->seeds;
        if (more > EVB_CLUSTER_NODES / 2)
            cluster->count = cluster->seeds + EVB_CLUSTER_NODES / 4;
    }
    cluster->next = 0;
    for (int i = 0; i < cluster->count; i++)
        if (cluster->nodes[i].port == answered.port &&
            !strcmp(cluster->nodes[i].name, answered.name))
            cluster->next = i;
    return true;
}

static void ask_slots(struct evb_cluster *cluster)
{
    static const char *const words[] = {"CLUSTER", "SLOTS", NULL};
    evb_login_forget(&cluster->trunks.login);
    evb_link_command(&cluster->link, words);
    evb_link_flush(&cluster->link);
}

static void fail(struct evb_cluster *cluster, int error, const char *why)
{
    note(cluster, error, why);
    search(cluster);
}

/* A replica knows the slots as well. */
static void on_reply(struct evb_link *link, const struct evb_reply *reply, void *user)
{
    struct evb_cluster *cluster = user;
    char why[EVB_FAULT_TEXT];
    (void)link;
    if (cluster->hello.left) {
        int rc = evb_hello_reply(&cluster->hello, reply, &cluster->server, NULL, why, sizeof why);
        if (rc != 0 && !(rc == EVBUS_EAWAY && !strcmp(cluster->server.role, "replica")))
            fail(cluster, rc, why);
        else if (cluster->hello.left == 0)
            ask_slots(cluster);
        return;
    }
    if (reply->kind == EVB_REPLY_ERROR) {
        snprintf(why, sizeof why, "%s: %.200s", EVB_REMEDY(reply->text, "cluster|slots"),
                 reply->text);
        fail(cluster, evb_error_code(reply->text), why);
    } else if (!read_slots(cluster, reply)) {
        fail(cluster, EVBUS_EPARSE, "protocol error: not the answer to CLUSTER SLOTS");
    } else {
        tell(cluster, 0, NULL);
    }
}

static void on_up(struct evb_link *link, void *user)
{
    struct evb_cluster *cluster = user;
    evb_hello_send(&cluster->hello, link, &cluster->trunks.login);
}

static void on_down(struct evb_link *link, int error, const char *why, void *user)
{
    (void)link;
    fail(user, error, why);
}

static const struct evb_link_hooks hooks = {on_up, on_reply, on_down};

/* ---- seats ---- */

int evb_cluster_init(struct evb_cluster *cluster, const struct evb_cluster_settings *settings,
                     struct evb_loop *loop, struct evb_log *log, struct evb_metrics *metrics)
{
    struct evb_host seeds[EVB_HOSTS_MOST];
    int count = evb_hosts_read("cluster.nodes", settings->nodes, EVB_REDIS_PORT, seeds);
    *cluster = (struct evb_cluster){.log = log};
    evb_list_init(&cluster->seats);
    if (count <= 0)
        return count < 0 ? count : evb_fail(EVBUS_EINVAL, "cluster.nodes names no node");
    memcpy(cluster->nodes, seeds, (size_t)count * sizeof *seeds);
    cluster->seeds = cluster->count = count;
    cluster->loop = loop;
    evb_trunks_init(&cluster->trunks, &settings->login, &settings->tls, settings->max_frame, loop,
                    log, metrics);
    evb_dns_init(&cluster->dns, loop, on_resolved, cluster);
    evb_link_init(&cluster->link, loop, metrics, "cluster", FRAME_MOST, &hooks, cluster);
    int rc = evb_timer_init(&cluster->timer, loop, on_timer, cluster);
    if (rc == 0)
        rc = evb_login_load(&cluster->trunks.login);
    return rc == 0 ? evb_tls_load(&cluster->trunks.tls, log) : rc;
}

void evb_cluster_fini(struct evb_cluster *cluster)
{
    if (!cluster->loop)
        return;
    evb_timer_stop(&cluster->timer);
    evb_timer_fini(&cluster->timer);
    evb_link_close(&cluster->link);
    evb_dns_fini(&cluster->dns);
    evb_trunks_fini(&cluster->trunks);
    cluster->loop = NULL;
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
    if (cluster->asks)
        return 0;
    cluster->asks = true;
    cluster->tried = cluster->error = 0;
    cluster->asked_ms = now_ms;
    evb_timer_set(&cluster->timer, 0);
    return 0;
}

/* One that is on its way may be out of date as well: the next failure asks again. */
void evb_cluster_doubt(struct evb_cluster *cluster)
{
    cluster->asked_ms = 0;
}
