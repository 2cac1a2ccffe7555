/* target.c - addresses of a server. Loop only. */
#include "redis/topology/target.h"
#include "base/err.h"
#include <evbus.h>
#include <stdio.h>
#include <string.h>

static void on_resolved(const struct evb_address *addresses, int count, const char *why, void *user)
{
    struct evb_target *target = user;
    char text[500];
    if (count == 0) {
        snprintf(text, sizeof text, "cannot resolve %s: %s", target->host, why);
        target->error = EVBUS_ENOENT;
        target->found(text, target->user);
        return;
    }
    memcpy(target->addresses, addresses, (size_t)count * sizeof *addresses);
    for (int i = 0; i < count; i++)
        target->addresses[i].names = &target->master.names;
    target->count = count;
    target->found(NULL, target->user);
}

void evb_target_init(struct evb_target *target, struct evb_loop *loop, const char *host,
                     const char *path, int port, void (*found)(const char *why, void *user),
                     void *user)
{
    *target = (struct evb_target){.host = host,
                                  .path = path,
                                  .port = port,
                                  .found = found,
                                  .user = user,
                                  .error = EVBUS_ENOENT};
    evb_dns_init(&target->dns, loop, on_resolved, target);
}

/* 1: the host is an address; 0: on_resolved() follows; or an error. */
static int resolve(struct evb_target *target)
{
    target->index = 0;
    if (!evb_dns_parse(target->host, target->port, &target->addresses[0]))
        return evb_dns_start(&target->dns, target->host, target->port);
    target->addresses[0].names = &target->master.names;
    target->count = 1;
    return 1;
}

/* ---- Sentinels and Clusters ---- */

/* Takes a copy: later replies may name another master while this one is still in use. */
static int find_named(struct evb_target *target)
{
    if (target->cluster)
        target->master = (struct evb_endpoint){target->seat.host, target->seat.names};
    else
        target->master =
            evb_endpoint_of(target->sentinel->master.host, target->sentinel->master.port);
    target->port = target->master.host.port;
    return resolve(target);
}

static void on_named(int error, const char *why, void *user)
{
    struct evb_target *target = user;
    char text[EVB_FAULT_TEXT];
    int rc = error ? error : find_named(target);
    if (rc == 0)
        return;
    if (rc < 0) {
        target->error = rc;
        snprintf(text, sizeof text, "%s", why ? why : evbus_last_error());
        why = text;
    }
    target->found(why, target->user);
}

static void on_moved(const char *why, void *user)
{
    struct evb_target *target = user;
    evb_target_end(target); /* its other addresses are no use either */
    target->moved(why, target->user);
}

static const struct evb_sentinel_hooks hooks = {on_named, on_moved};

int evb_target_follow(struct evb_target *target, const struct evb_sentinel_settings *settings,
                      struct evb_log *log, struct evb_metrics *metrics,
                      void (*moved)(const char *why, void *user))
{
    target->moved = moved;
    target->sentinel = evb_sentinel_new(settings, target->dns.loop, log, metrics, &hooks, target);
    if (!target->sentinel)
        return evb_failure_keep().code;
    target->host = target->master.host.name;
    target->path = "";
    return 0;
}

void evb_target_sit(struct evb_target *target, struct evb_cluster *cluster, int slot,
                    void (*moved)(const char *why, void *user))
{
    target->moved = moved;
    target->cluster = cluster;
    target->seat.slot = slot;
    target->seat.user = target;
    target->host = target->master.host.name;
    target->path = "";
    evb_cluster_join(cluster, &target->seat);
}

static void on_checked(int error, const char *why, void *user)
{
    struct evb_target *target = user;
    const struct evb_host *named = &target->seat.host, *used = &target->master.host;
    (void)why;
    if (!error && (named->port != used->port || strcmp(named->name, used->name) != 0))
        on_moved("failover: its slot has another master now", target);
}

void evb_target_check(struct evb_target *target)
{
    target->seat.found = on_checked;
    target->seat.waits = true;
    evb_cluster_refresh(target->cluster);
}

void evb_target_doubt(struct evb_target *target, bool sure)
{
    if (target->cluster)
        evb_cluster_doubt(target->cluster);
    if (target->sentinel && sure)
        evb_sentinel_doubt(target->sentinel);
    else if (target->sentinel)
        evb_sentinel_look(target->sentinel);
}

void evb_target_rest(struct evb_target *target)
{
    if (target->sentinel)
        evb_sentinel_stop(target->sentinel);
}

/* ---- the address ---- */

int evb_target_explain(const struct evb_target *target, int64_t waited_ms, char *out, size_t room)
{
    if (target->sentinel && target->sentinel->wanted)
        return evb_sentinel_explain(target->sentinel, out, room);
    if (target->cluster && target->seat.waits)
        return evb_cluster_explain(target->cluster, &target->seat, out, room);
    snprintf(out, room, "no answer from the resolver for %s within %lld ms", target->host,
             (long long)waited_ms);
    return EVBUS_ETIMEDOUT;
}

bool evb_target_is_known(const struct evb_target *target)
{
    if (target->sentinel || target->cluster)
        return false;
    return target->path[0] || evb_dns_is_numeric(target->host);
}

int evb_target_find(struct evb_target *target)
{
    target->has_won = false;
    target->index = 0;
    if (target->sentinel)
        return evb_sentinel_find(target->sentinel) == 1 ? find_named(target) : 0;
    if (target->cluster) {
        target->seat.found = on_named;
        return evb_cluster_find(target->cluster, &target->seat) == 1 ? find_named(target) : 0;
    }
    if (!target->path[0])
        return resolve(target);
    target->addresses[0] = (struct evb_address){.port = target->port, .path = target->path};
    target->count = 1;
    return 1;
}

const struct evb_address *evb_target_now(const struct evb_target *target)
{
    return &target->addresses[target->index];
}

/* The overtaken addresses stay in the list, because the winner may be a replica. */
static void on_overtaken(int index, const struct evb_address *winner, void *user)
{
    struct evb_target *target = user;
    struct evb_address *now = &target->addresses[target->index];
    memmove(now + 1, now, (size_t)(index + 1) * sizeof *now);
    *now = *winner;
    target->has_won = true;
    target->found(NULL, target->user);
}

void evb_target_race(struct evb_target *target, const struct evb_link *link)
{
    int later = target->has_won ? 0 : target->count - target->index - 1;
    evb_race_start(&target->race, link, evb_target_now(target) + 1, later, on_overtaken, target);
}

bool evb_target_next(struct evb_target *target)
{
    target->has_won = false;
    if (target->index + 1 >= target->count)
        return false;
    target->index++;
    return true;
}

void evb_target_end(struct evb_target *target)
{
    evb_race_stop(&target->race);
    target->count = target->index + 1;
}

void evb_target_stop(struct evb_target *target)
{
    evb_race_stop(&target->race);
    evb_dns_stop(&target->dns);
    target->seat.waits = false;
    if (target->sentinel)
        evb_sentinel_stop_finding(target->sentinel);
}

void evb_target_fini(struct evb_target *target)
{
    evb_race_stop(&target->race);
    evb_dns_fini(&target->dns);
    evb_sentinel_free(target->sentinel);
    target->sentinel = NULL;
}
