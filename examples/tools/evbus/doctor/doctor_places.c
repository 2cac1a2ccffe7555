/* doctor_places.c - Sentinels, and the nodes of a Redis Cluster: they name the masters. Main
 * thread. */
#include "doctor.h"
#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SLOTS = 16384, SENTINEL_PORT = 26379, REDIS_PORT = 6379, HOSTS = 16 /* in a list */ };

/* "h1:26379, h2, [::1]:26380": the next one; NULL at the end. The library has checked the list. */
static const char *next_place(const char *list, int port, struct doctor_place *out)
{
    list += strspn(list, ", ");
    size_t length = strcspn(list, ", ");
    if (length == 0)
        return NULL;
    bool brackets = list[0] == '[';
    size_t name = strcspn(list + brackets, brackets ? "]" : ":, ");
    const char *behind = list + name + 2 * (size_t)brackets;
    *out = (struct doctor_place){.port = *behind == ':' ? atoi(behind + 1) : port};
    snprintf(out->host, sizeof out->host, "%.*s", (int)name, list + brackets);
    return list + length;
}

/* ---- the majority ---- */

enum standby { STANDBY_NONE, STANDBY_DOWN, STANDBY_SYNCING, STANDBY_READY }; /* worst first */

struct answer { /* of a Sentinel or a Cluster node */
    char at[300];
    struct doctor_place masters[DOCTOR_MASTERS];
    int count;
    long long epoch;      /* a Sentinel's; -1: unknown */
    enum standby standby; /* the best replica that a Sentinel knows */
};

/* Nodes of one Cluster may differ in some masters, during a failover. */
static bool agree(const struct answer *a, const struct answer *b)
{
    for (const struct doctor_place *x = a->masters; x < a->masters + a->count; x++)
        for (const struct doctor_place *y = b->masters; y < b->masters + b->count; y++)
            if (x->port == y->port && strcmp(x->host, y->host) == 0)
                return true;
    return false;
}

static int count_votes(const struct answer *answers, int count, const struct answer *answer)
{
    int votes = 0;
    for (int i = 0; i < count; i++)
        votes += agree(&answers[i], answer);
    return votes;
}

/* A tie goes to the later epoch, then to the first answer. NULL: there are no answers. */
static const struct answer *find_majority(const struct answer *answers, int count)
{
    const struct answer *best = NULL;
    int most = 0;
    for (const struct answer *answer = answers; answer < answers + count; answer++) {
        int votes = count_votes(answers, count, answer);
        if (!best || votes > most || (votes == most && answer->epoch > best->epoch)) {
            best = answer;
            most = votes;
        }
    }
    return best;
}

/* The caller frees it. NULL: no memory, which is reported. */
static struct answer *answers_new(struct doctor *doctor, const char *check)
{
    struct answer *answers = calloc(HOSTS, sizeof *answers);
    if (!answers)
        doctor_say(doctor, check, DOCTOR_WRONG, "out of memory");
    return answers;
}

/* ---- Sentinels ---- */

static bool read_master(struct doctor *doctor, struct doctor_place *master)
{
    const char *name = doctor_text(doctor, "sentinel.master");
    redisReply *reply = WIRE_ASK(&doctor->wire, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", name);
    bool named = reply_is_pair(reply);
    if (named) {
        *master = (struct doctor_place){.port = atoi(reply->element[1]->str)};
        snprintf(master->host, sizeof master->host, "%s", reply->element[0]->str);
    } else if (reply && reply->type == REDIS_REPLY_NIL) {
        doctor_say(doctor, "sentinel", DOCTOR_AWAY,
                   "the Sentinel does not monitor a master named %s\nSet sentinel.master to a name "
                   "that 'redis-cli -p %d sentinel masters' lists",
                   name, doctor->place.port);
    } else if (reply_is_missing(reply)) {
        doctor_say(doctor, "sentinel", DOCTOR_AWAY,
                   "this server is not a Sentinel\nSet redis.host for a Redis server; Sentinels "
                   "usually have port 26379");
    } else if (reply_is_denied(reply)) {
        doctor_say(doctor, "sentinel", DOCTOR_REFUSED,
                   "the user may not query the master's address\nOn the Sentinel, run in "
                   "redis-cli: ACL SETUSER %s +sentinel|get-master-addr-by-name",
                   doctor->user);
    } else if (reply_is_error(reply, "NOAUTH")) {
        doctor_say(doctor, "sentinel", DOCTOR_REFUSED,
                   "it requires a password\nSet sentinel.password");
    } else if (!doctor_say_unready(doctor, "sentinel", reply)) {
        doctor_say(doctor, "sentinel", DOCTOR_AWAY, "the Sentinel reports no master\nSee its log");
    }
    freeReplyObject(reply);
    return named;
}

/* A field of a master or a replica; -1: unknown. */
static int number_of(const redisReply *master, const char *key)
{
    const char *value = reply_field(master, key);
    return value ? (int)strtol(value, NULL, 10) : -1;
}

/* If SENTINEL CKQUORUM is denied, Sentinels that are down count as usable. */
static void check_quorum(struct doctor *doctor, const char *name, const redisReply *master)
{
    redisReply *reply = WIRE_ASK(&doctor->wire, "SENTINEL", "CKQUORUM", name);
    int known = number_of(master, "num-other-sentinels") + 1;
    if (reply_is_error(reply, "NOQUORUM") || (known > 0 && known < number_of(master, "quorum")))
        doctor_say(doctor, "sentinel", DOCTOR_WARNING,
                   "no failover is possible: too few Sentinels are reachable for the quorum or a "
                   "majority\nRun at least three that monitor %s; SENTINEL SENTINELS %s lists "
                   "those that this one knows",
                   name, name);
    freeReplyObject(reply);
}

static enum standby standby_of(const redisReply *replica)
{
    const char *flags = reply_field(replica, "flags");
    const char *link = reply_field(replica, "master-link-status");
    if (!flags || number_of(replica, "slave-priority") == 0)
        return STANDBY_NONE;
    if (strstr(flags, "down"))
        return STANDBY_DOWN;
    return link && strcmp(link, "ok") != 0 ? STANDBY_SYNCING : STANDBY_READY;
}

/* If SENTINEL REPLICAS is denied, every replica counts as ready. */
static enum standby find_standby(struct doctor *doctor, const char *name, const redisReply *master)
{
    redisReply *reply = WIRE_ASK(&doctor->wire, "SENTINEL", "REPLICAS", name);
    bool listed = reply && reply->type == REDIS_REPLY_ARRAY;
    enum standby best =
        listed || number_of(master, "num-slaves") == 0 ? STANDBY_NONE : STANDBY_READY;
    for (size_t i = 0; listed && i < reply->elements; i++) {
        enum standby standby = standby_of(reply->element[i]);
        best = standby > best ? standby : best;
    }
    freeReplyObject(reply);
    return best;
}

static void check_failover(struct doctor *doctor, struct answer *answer)
{
    const char *name = doctor_text(doctor, "sentinel.master");
    redisReply *master = WIRE_ASK(&doctor->wire, "SENTINEL", "MASTER", name);
    check_quorum(doctor, name, master);
    answer->epoch = number_of(master, "config-epoch");
    answer->standby = find_standby(doctor, name, master);
    int down_ms = number_of(master, "down-after-milliseconds");
    if (down_ms > 0)
        doctor_failover_time(doctor, "down-after-milliseconds", down_ms);
    freeReplyObject(master);
}

static bool names_master(struct doctor *doctor)
{
    struct doctor_place master;
    return read_master(doctor, &master);
}

static void judge_sentinels(struct doctor *doctor, const struct answer *answers, int count,
                            const struct answer *best)
{
    const char *name = doctor_text(doctor, "sentinel.master");
    if (best->standby == STANDBY_NONE)
        doctor_say(doctor, "sentinel", DOCTOR_WARNING,
                   "%s: no failover is possible: %s has no replica that could be promoted\nStart "
                   "one with 'replicaof' and a 'replica-priority' above 0 in its redis.conf; "
                   "Sentinels find a new replica within 10 s",
                   best->at, name);
    else if (best->standby == STANDBY_DOWN)
        doctor_say(doctor, "sentinel", DOCTOR_WARNING,
                   "%s: no failover is possible: %s has no replica that is up and could be "
                   "promoted\nRestore those that SENTINEL REPLICAS %s lists as down",
                   best->at, name, name);
    else if (best->standby == STANDBY_SYNCING)
        doctor_say(doctor, "sentinel", DOCTOR_WARNING,
                   "%s: no replica of %s is in sync with the master\n" DOCTOR_AWAIT_SYNC, best->at,
                   name);
    for (const struct answer *answer = answers; answer < answers + count; answer++)
        if (!agree(answer, best))
            doctor_say(doctor, "sentinel", DOCTOR_WARNING,
                       "%s: this Sentinel reports another master, %s:%d\nThis is normal shortly "
                       "after a failover; if it persists, run on this Sentinel: SENTINEL REMOVE "
                       "%s, then SENTINEL MONITOR %s %s %d QUORUM",
                       answer->at, answer->masters->host, answer->masters->port, name, name,
                       best->masters->host, best->masters->port);
}

bool doctor_sentinels(struct doctor *doctor, struct doctor_place *master)
{
    struct doctor_place place;
    const char *rest = doctor_text(doctor, "sentinel.hosts");
    struct answer *answers = answers_new(doctor, "sentinel");
    int count = 0, asked = 0;
    if (!answers)
        return false;
    doctor->further = doctor->optional = true;
    for (; count < HOSTS && (rest = next_place(rest, SENTINEL_PORT, &place)); asked++) {
        struct answer *answer = &answers[count];
        doctor_select_address(doctor, &place, &doctor->sentinel_login, names_master);
        if (!doctor_reach(doctor, &place, &doctor->sentinel_login) ||
            !read_master(doctor, answer->masters))
            continue;
        memcpy(answer->at, doctor->at, sizeof answer->at);
        answer->count = 1;
        check_failover(doctor, answer);
        count++;
    }
    doctor->further = doctor->optional = false;
    const struct answer *best = find_majority(answers, count);
    if (best) {
        *master = best->masters[0];
        judge_sentinels(doctor, answers, count, best);
        doctor_say(doctor, "sentinel", DOCTOR_OK, "%d of %d report %s:%d as the master %s",
                   count_votes(answers, count, best), asked, master->host, master->port,
                   doctor_text(doctor, "sentinel.master"));
    } else {
        doctor_say(doctor, "sentinel", doctor->worst > DOCTOR_WARNING ? doctor->worst : DOCTOR_AWAY,
                   "no Sentinel reports a master\nSee the lines above");
    }
    free(answers);
    return count > 0;
}

/* ---- a Redis Cluster ---- */

static void add_master(struct doctor_place *masters, int *count, const struct doctor_place *master)
{
    for (int i = 0; i < *count; i++)
        if (masters[i].port == master->port && strcmp(masters[i].host, master->host) == 0 &&
            strcmp(masters[i].alias, master->alias) == 0)
            return;
    if (*count < DOCTOR_MASTERS)
        masters[(*count)++] = *master;
}

/* Of a node in CLUSTER SLOTS: {endpoint, port, id, {key, value...}}. "": it is not there. */
static const char *metadata(const redisReply *node, const char *key)
{
    const redisReply *pairs = node->elements > 3 ? node->element[3] : NULL;
    const char *value = reply_field(pairs, key);
    return value ? value : "";
}

/* An endpoint that is nil or "" is the host that was asked; "?" is a node without a host name. */
static struct doctor_place read_node(const struct doctor *doctor, const redisReply *node)
{
    const char *host = node->element[0]->str ? node->element[0]->str : "";
    struct doctor_place master = {.port = (int)node->element[1]->integer};
    if (strcmp(host, "?") == 0 && metadata(node, "ip")[0])
        host = metadata(node, "ip");
    if (!host[0])
        memcpy(master.address, doctor->place.address, sizeof master.address);
    snprintf(master.host, sizeof master.host, "%s", host[0] ? host : doctor->place.host);
    snprintf(master.alias, sizeof master.alias, "%s", metadata(node, "hostname"));
    return master;
}

/* Like a bus, sends the announced host name as SNI if the endpoint is an address or is shared. */
static void choose_names(struct doctor_place *masters, int count)
{
    for (struct doctor_place *master = masters; master < masters + count; master++) {
        struct in6_addr address;
        bool announced =
            inet_pton(AF_INET, master->host, &address) == 1 || strchr(master->host, ':');
        for (const struct doctor_place *other = masters; other < masters + count; other++)
            announced |= other != master && other->port == master->port &&
                         strcmp(other->host, master->host) == 0;
        if (!announced || !master->alias[0])
            continue;
        memcpy(master->server, master->alias, sizeof master->server);
        memcpy(master->alias, master->host, sizeof master->alias);
    }
}

/* {{first, last, master, replica...}...} */
static int read_slots(struct doctor *doctor, const redisReply *reply, struct doctor_place *masters)
{
    int count = 0;
    long long slots = 0;
    for (size_t i = 0; i < reply->elements; i++) {
        const redisReply *range = reply->element[i];
        const redisReply *node = range->elements > 2 ? range->element[2] : NULL;
        if (!node || node->elements < 2)
            continue;
        struct doctor_place master = read_node(doctor, node);
        add_master(masters, &count, &master);
        slots += range->element[1]->integer - range->element[0]->integer + 1;
    }
    choose_names(masters, count);
    if (slots == 0)
        doctor_say(
            doctor, "cluster", DOCTOR_AWAY,
            "this node knows no slots: it was removed from the Cluster, or has not joined "
            "it\nRemove it from cluster.nodes, or add it with 'redis-cli --cluster add-node'");
    else if (slots < SLOTS)
        doctor_say(doctor, "cluster", DOCTOR_AWAY,
                   "%lld of %d slots have no master\n'redis-cli --cluster check %s' shows which "
                   "part is missing, and '--cluster fix' repairs it",
                   SLOTS - slots, SLOTS, doctor->at);
    return count;
}

static int ask_masters(struct doctor *doctor, struct doctor_place *masters)
{
    redisReply *reply = WIRE_ASK(&doctor->wire, "CLUSTER", "SLOTS");
    int count = 0;
    if (reply && reply->type == REDIS_REPLY_ARRAY)
        count = read_slots(doctor, reply, masters);
    else if (reply_is_denied(reply))
        doctor_say(doctor, "cluster", DOCTOR_REFUSED,
                   "the user %s may not run CLUSTER SLOTS\nAs an administrator, run on every node: "
                   "ACL SETUSER %s +cluster|slots",
                   doctor->user, doctor->user);
    else if (!doctor_say_unready(doctor, "cluster", reply))
        doctor_say(doctor, "cluster", DOCTOR_AWAY,
                   "this server is not a Redis Cluster node\nSet redis.host for a single server, "
                   "instead of cluster.nodes");
    freeReplyObject(reply);
    return count;
}

static bool knows_masters(struct doctor *doctor)
{
    struct doctor_place masters[DOCTOR_MASTERS];
    return ask_masters(doctor, masters) > 0;
}

int doctor_masters(struct doctor *doctor, struct doctor_place out[DOCTOR_MASTERS])
{
    struct doctor_place place;
    const char *rest = doctor_text(doctor, "cluster.nodes");
    struct answer *answers = answers_new(doctor, "cluster");
    int count = 0;
    if (!answers)
        return 0;
    doctor->further = doctor->optional = true;
    while (count < HOSTS && (rest = next_place(rest, REDIS_PORT, &place))) {
        struct answer *answer = &answers[count];
        doctor_select_address(doctor, &place, &doctor->login, knows_masters);
        if (doctor_reach(doctor, &place, &doctor->login))
            answer->count = ask_masters(doctor, answer->masters);
        memcpy(answer->at, doctor->at, sizeof answer->at);
        count += answer->count > 0;
    }
    doctor->further = doctor->optional = false;
    const struct answer *best = find_majority(answers, count);
    int masters = best ? best->count : 0;
    for (int i = 0; i < count; i++)
        if (!agree(&answers[i], best))
            doctor_say(doctor, "cluster", DOCTOR_WARNING,
                       "%s: this node reports none of the masters that %s reports\nIf it belongs "
                       "to another Cluster, remove it from cluster.nodes",
                       answers[i].at, best->at);
    if (best) {
        memcpy(out, best->masters, sizeof best->masters);
        doctor_say(doctor, "cluster", DOCTOR_OK, "%s reports %d master%s", best->at, masters,
                   masters == 1 ? "" : "s");
    } else {
        doctor_say(doctor, "cluster", doctor->worst > DOCTOR_WARNING ? doctor->worst : DOCTOR_AWAY,
                   "no node of cluster.nodes reports the masters\nSee the lines above");
    }
    free(answers);
    return masters;
}
