/* doctor_server.c - what kind of server it is, and its part among others. Main thread. */
#include "doctor.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ---- INFO ---- */

bool doctor_info(struct doctor *doctor, const char *field, char *out, size_t room)
{
    size_t length = strlen(field);
    out[0] = '\0';
    if (!doctor->info) {
        redisReply *reply = WIRE_ASK(&doctor->wire, "INFO");
        doctor->info = strdup(reply && reply->type == REDIS_REPLY_STRING ? reply->str : "");
        freeReplyObject(reply);
    }
    for (const char *at = doctor->info; at && *at; at = strchr(at, '\n')) {
        at += *at == '\n';
        if (strncmp(at, field, length) != 0 || at[length] != ':')
            continue;
        at += length + 1;
        snprintf(out, room, "%.*s", (int)strcspn(at, "\r\n"), at);
        return true;
    }
    return false;
}

/* ---- kind and version ---- */

static bool is_at_least(const char *version, int major, int minor)
{
    int have_major, have_minor;
    if (sscanf(version, "%d.%d", &have_major, &have_minor) != 2)
        return true;
    return have_major > major || (have_major == major && have_minor >= minor);
}

static const struct {
    int major, minor;
    const char *lacks;
} ages[] = {
    /* of Redis; the others began with 7.2 */
    {6, 2, "history, recovery after outages, durable subscriptions, groups and leaders"},
    {7, 0, "sharding in a Cluster, and early warnings of missing commands and permissions"},
};

/* From INFO, or else from HELLO, where Valkey may call itself "redis" for the sake of old clients.
 */
static const char *find_kind(struct doctor *doctor)
{
    static const char *const kinds[][3] = {{"Valkey", "valkey", "valkey_version"},
                                           {"Redict", "redict", "redict_version"},
                                           {"Redis", "", "redis_version"}};
    char version[32];
    for (size_t i = 0; i < 3; i++) {
        bool told = doctor_info(doctor, kinds[i][2], version, sizeof version);
        if (told)
            snprintf(doctor->version, sizeof doctor->version, "%s", version);
        if (told || strcmp(doctor->kind, kinds[i][1]) == 0)
            return kinds[i][0];
    }
    return "Redis";
}

/* Redis 6.2 and 8.8 are known to load the whole file; Valkey 9.1 does not. */
bool doctor_loads_with_acl(struct doctor *doctor)
{
    bool is_redis = strcmp(find_kind(doctor), "Redis") == 0;
    return !is_redis || !doctor->version[0] ||
           (is_at_least(doctor->version, 7, 0) && !is_at_least(doctor->version, 8, 8));
}

static void check_version(struct doctor *doctor)
{
    const char *kind = find_kind(doctor);
    if (!doctor->version[0]) {
        doctor_say(doctor, "server", DOCTOR_HINT,
                   "the version is unknown, because the server refuses HELLO and INFO\nThe library "
                   "needs Redis 6.2 or later, Valkey or Redict");
        return;
    }
    for (size_t i = 0; i < sizeof ages / sizeof ages[0]; i++) {
        if (is_at_least(doctor->version, ages[i].major, ages[i].minor))
            continue;
        doctor_say(
            doctor, "server", DOCTOR_WARNING,
            "%s %s is too old for %s\nUpgrade the server to Redis 7.0 or later, Valkey or Redict",
            kind, doctor->version, ages[i].lacks);
        return;
    }
    doctor_say(doctor, "server", DOCTOR_OK, "%s %s", kind, doctor->version);
}

/* ---- role ---- */

struct master { /* that a replica follows; "": not known */
    char host[200], port[16];
};

/* {"slave", host, port, ...} or {"master", ...}: for servers that refuse INFO. */
static void ask_role(struct doctor *doctor, struct master *master)
{
    redisReply *reply = WIRE_ASK(&doctor->wire, "ROLE");
    size_t count = reply && reply->type == REDIS_REPLY_ARRAY ? reply->elements : 0;
    if (count > 0 && reply->element[0]->str)
        snprintf(doctor->role, sizeof doctor->role, "%s", reply->element[0]->str);
    if (count > 2 && reply->element[1]->str && reply->element[2]->type == REDIS_REPLY_INTEGER) {
        snprintf(master->host, sizeof master->host, "%s", reply->element[1]->str);
        snprintf(master->port, sizeof master->port, "%lld", reply->element[2]->integer);
    }
    freeReplyObject(reply);
}

static void say_replica(struct doctor *doctor, const struct master *master)
{
    if (doctor_discovers(doctor))
        doctor_say(doctor, "role", DOCTOR_AWAY,
                   "%s is reported as the master, but is a replica\nA failover may be in progress: "
                   "try again, and see the servers' logs if this persists",
                   doctor->at);
    else if (master->host[0])
        doctor_say(doctor, "role", DOCTOR_AWAY,
                   "%s is a replica of %s:%s, and events go through the master\nSet redis.host=%s "
                   "and redis.port=%s, or name the Sentinels in sentinel.hosts",
                   doctor->at, master->host, master->port, master->host, master->port);
    else
        doctor_say(doctor, "role", DOCTOR_AWAY,
                   "%s is a replica, and events go through the master\nSet redis.host to the "
                   "master ('redis-cli role' names it), or set sentinel.hosts",
                   doctor->at);
}

static void check_role(struct doctor *doctor)
{
    char replicas[16];
    struct master master = {0};
    doctor_info(doctor, "master_host", master.host, sizeof master.host);
    doctor_info(doctor, "master_port", master.port, sizeof master.port);
    if (!doctor->role[0] || (strcmp(doctor->role, "master") != 0 && !master.host[0]))
        ask_role(doctor, &master);
    if (strcmp(doctor->mode, "sentinel") == 0)
        doctor_say(doctor, "role", DOCTOR_AWAY,
                   "%s is a Sentinel, not a server for events\nSet sentinel.hosts to it instead of "
                   "redis.host",
                   doctor->at);
    else if (!doctor->role[0])
        doctor_say(doctor, "role", DOCTOR_HINT,
                   "unknown, because the server refuses HELLO and ROLE\nRun 'redis-cli role' as an "
                   "administrator: it must be a master");
    else if (strcmp(doctor->role, "master") != 0)
        say_replica(doctor, &master);
    else if (doctor_info(doctor, "connected_slaves", replicas, sizeof replicas))
        doctor_say(doctor, "role", DOCTOR_OK, "master, connected replicas: %s", replicas);
    else
        doctor_say(doctor, "role", DOCTOR_OK, "master");
}

/* ---- failovers ---- */

/* Some servers have CLIENT TRACKING but not its REDIRECT option, which ACL DRYRUN does not show.
 * doctor_rights() reports a missing permission. */
static void check_tracking(struct doctor *doctor)
{
    char id[24];
    if (!doctor_is_on(doctor, "history.enabled") || strcmp(doctor->mode, "cluster") == 0 ||
        !is_at_least(doctor->version, 6, 2))
        return;
    snprintf(id, sizeof id, "%lld", doctor->client_id);
    redisReply *reply = doctor->client_id
                            ? WIRE_ASK(&doctor->wire, "CLIENT", "TRACKING", "ON", "REDIRECT", id)
                            : NULL;
    if (reply && !reply_is_error(reply, ""))
        freeReplyObject(WIRE_ASK(&doctor->wire, "CLIENT", "TRACKING", "OFF"));
    else if (doctor->wire.fd >= 0 && !reply_is_denied(reply))
        doctor_say(doctor, "tracking", DOCTOR_WARNING,
                   "%s, so a bus can miss events if this master becomes a replica and keeps its "
                   "connections\nClose the old master's connections in a failover; see "
                   "evbus_scaling(7)",
                   reply ? "the server refuses CLIENT TRACKING ON REDIRECT"
                         : "CLIENT TRACKING is off without a connection id from HELLO");
    freeReplyObject(reply);
}

static void check_failover(struct doctor *doctor)
{
    if (doctor_discovers(doctor) || (doctor->role[0] && strcmp(doctor->role, "master") != 0))
        return;
    check_tracking(doctor);
}

/* ---- a node of a Redis Cluster ---- */

static void check_cluster(struct doctor *doctor)
{
    if (strcmp(doctor->mode, "cluster") != 0 || doctor_text(doctor, "cluster.nodes")[0])
        return;
    redisReply *reply = WIRE_ASK(&doctor->wire, "CLUSTER", "INFO");
    const char *size =
        reply && reply->type == REDIS_REPLY_STRING ? strstr(reply->str, "cluster_size:") : NULL;
    int masters = size ? atoi(size + sizeof "cluster_size:" - 1) : 0;
    bool history = doctor_is_on(doctor, "history.enabled");
    if (masters > 1)
        doctor_say(doctor, "cluster", history ? DOCTOR_WRONG : DOCTOR_WARNING,
                   "this is a Redis Cluster with %d masters: history, groups, claims and leaders "
                   "do not work through redis.host\nSet cluster.nodes=%s instead, with "
                   "cluster.sharding=no to keep the names of channels and lock keys",
                   masters, doctor->at);
    else if (masters == 1)
        doctor_say(doctor, "cluster", DOCTOR_OK, "a Redis Cluster with one master");
    else
        doctor_say(doctor, "cluster", DOCTOR_HINT,
                   "this is a Redis Cluster; the number of its masters could not be checked\nRun "
                   "'redis-cli cluster info' as an administrator: with a cluster_size above 1, set "
                   "cluster.nodes=%s",
                   doctor->at);
    freeReplyObject(reply);
}

/* True: it answers commands. */
static bool is_ready(struct doctor *doctor)
{
    redisReply *reply = WIRE_ASK(&doctor->wire, "PING");
    bool unready = doctor_say_unready(doctor, "server", reply),
         noauth = reply_is_error(reply, "NOAUTH");
    if (noauth)
        doctor_say(doctor, "server", DOCTOR_REFUSED,
                   "Redis requires a password, and the settings have none\nSet redis.password, or "
                   "REDISCLI_AUTH in the environment");
    freeReplyObject(reply);
    return !unready && !noauth;
}

void doctor_server(struct doctor *doctor)
{
    if (!is_ready(doctor)) {
        if (strcmp(doctor->role, "replica") == 0) /* waiting alone would not help */
            check_role(doctor);
        return;
    }
    check_version(doctor);
    check_role(doctor);
    if (strcmp(doctor->mode, "sentinel") == 0)
        return;
    check_failover(doctor);
    check_cluster(doctor);
    doctor_rights(doctor);
    doctor_health(doctor);
    if (doctor->wire.fd < 0)
        doctor_say(
            doctor, "server", DOCTOR_AWAY,
            "the connection was lost during the checks: %s\nSee the server's log, and try again",
            doctor->wire.why);
}
