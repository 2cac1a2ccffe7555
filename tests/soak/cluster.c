/* cluster.c - what happens to a Redis Cluster: slots move to other masters, masters die. */
#include "soak/run.h"
#include "harness/check.h"
#include "harness/until.h"
#include "redis/topology/slot.h"
#include <stdlib.h>
#include <string.h>

enum { PATIENCE_MS = 60000, MOVES = 4, KINDS = MOVES + 1 /* a death for so many moves */ };

/* Of the partitions. */
static const char *const tags[] = {"0",   "654", "10",  "36",  "193", "634",
                                   "737", "522", "102", "440", "408", "496"};
enum { TAGS = (int)(sizeof tags / sizeof *tags) };

static int any_slot(struct soak *soak)
{
    return evb_slot_of(tags[dice_roll(&soak->dice, TAGS)]);
}

static const char *move(struct soak *soak)
{
    int slot = any_slot(soak), from = cluster_owner(&soak->cluster, slot), to = from;
    while (to == from)
        to = cluster_owner(&soak->cluster, any_slot(soak));
    cluster_move(&soak->cluster, slot, to);
    return "move";
}

struct successor {
    const struct cluster *cluster;
    int slot, dead;
};

static bool is_there(void *user)
{
    const struct successor *wanted = user;
    int owner = cluster_owner(wanted->cluster, wanted->slot);
    return owner >= 0 && owner != wanted->dead;
}

static bool follows(void *server)
{
    char *info = server_text(server, "INFO replication");
    bool up = strstr(info, "master_link_status:up") != NULL;
    free(info);
    return up;
}

/* Its replica takes its place, and it comes back as a replica of that one. */
static const char *die(struct soak *soak)
{
    struct successor wanted = {&soak->cluster, any_slot(soak), -1};
    wanted.dead = cluster_owner(&soak->cluster, wanted.slot);
    struct server *dead = soak->cluster.node[wanted.dead];
    server_kill(dead);
    ck_assert(until(is_there, &wanted, PATIENCE_MS));
    server_run(dead);
    ck_assert(until(follows, dead, PATIENCE_MS));
    return "kill";
}

void soak_trouble_cluster(struct soak *soak)
{
    int64_t start_us = now_wall_us();
    const char *name = soak_next_kind(soak, KINDS) < MOVES ? move(soak) : die(soak);
    soak_settle(soak);
    ledger_note(&soak->ledger, "fault %s %lld %lld %u", name, (long long)start_us,
                (long long)now_wall_us(), SOAK_EVERYBODY);
}
