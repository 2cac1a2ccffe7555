/*
 * doctor_rights.c - may the user do what the library does, and does the server have the commands?
 * Asks ACL DRYRUN. If the user may not call that, runs each command in a form without effect, on
 * random names that are not in use. Main thread.
 */
#include "doctor.h"
#include <openssl/rand.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* What a right is needed for. Channels and keys are rights of their own, whatever commands need
 * them. */
enum part {
    EVENTS,
    CHANNELS,
    INBOXES,
    COMFORT,
    HISTORY,
    KEYS,
    CLAIMS,
    CLAIM_KEYS,
    LEADERS,
    GROUPS,
    CLUSTER,
    SHARDING,
    STAMPS,
    ROUTING,
    REPLICAS,
    PARTS
};

enum {
    LASTING = 1,  /* it has no form without effect: ask with redis.acl_check_cmd() instead */
    SPARE = 2,    /* the library works with servers that do not have it */
    UNSHARDED = 4 /* a bus with sharding does not send it */
};

/* The commands that the library needs. K is a key, C that of a claim, G that of the groups, E a
 * channel of events or a pattern, I an inbox and N the database. */
static const struct right {
    const char *rule;
    enum part part;
    const char *command;
    int flags;
} rights[] = {
    {"+hello", EVENTS, "HELLO 2", SPARE},
    {"+ping", COMFORT, "PING", SPARE},
    {"+client|setname", COMFORT, "CLIENT SETNAME evbus-doctor", SPARE},
    {"+client|tracking", COMFORT, "CLIENT TRACKING OFF", SPARE},
    {"+select", EVENTS, "SELECT N", 0},
    {"+publish", EVENTS, "PUBLISH I -", UNSHARDED},
    {"+hscan", COMFORT, "HSCAN G 0", 0},
    {"+eval", HISTORY, "EVAL return(1) 1 K", 0},
    {"+evalsha", HISTORY, "EVALSHA 0000000000000000000000000000000000000000 1 K", SPARE},
    {"+time", HISTORY, "TIME", 0},
    {"+get", HISTORY, "GET K", 0},
    {"+set", HISTORY, "SET K - XX", 0},
    {"+pexpire", HISTORY, "PEXPIRE K 1", 0},
    {"+hget", HISTORY, "HGET K -", 0},
    {"+hset", HISTORY, "HSET K - -", LASTING},
    {"+hsetnx", HISTORY, "HSETNX K - -", LASTING},
    {"+hmget", HISTORY, "HMGET K -", 0},
    {"+hdel", HISTORY, "HDEL K -", 0},
    {"+xadd", HISTORY, "XADD K NOMKSTREAM * - -", 0},
    {"+xlen", HISTORY, "XLEN K", 0},
    {"+xrange", HISTORY, "XRANGE K - + COUNT 1", 0},
    {"+xrevrange", HISTORY, "XREVRANGE K + - COUNT 1", 0},
    {"+xtrim", HISTORY, "XTRIM K MAXLEN 1", 0},
    {"+xinfo|stream", HISTORY, "XINFO STREAM K", 0},
    {"+memory|usage", HISTORY, "MEMORY USAGE K", SPARE},
    {"+pttl", CLAIMS, "PTTL C", 0},
    {"+del", CLAIMS, "DEL C", 0},
    {"+zadd", LEADERS, "ZADD K XX 1 -", 0},
    {"+zcard", GROUPS, "ZCARD K", SPARE},
    {"+zrange", LEADERS, "ZRANGE K 0 0", 0},
    {"+zremrangebyscore", LEADERS, "ZREMRANGEBYSCORE K 0 0", 0},
    {"+xreadgroup", GROUPS, "XREADGROUP GROUP - - COUNT 1 STREAMS K >", 0},
    {"+xack", GROUPS, "XACK K - 0-1", 0},
    {"+xdel", GROUPS, "XDEL K 0-1", 0},
    {"+xclaim", GROUPS, "XCLAIM K - - 0 0-1", 0},
    {"+xpending", GROUPS, "XPENDING K -", 0},
    {"+xgroup|create", GROUPS, "XGROUP CREATE K - 0", 0},
    {"+xgroup|delconsumer", GROUPS, "XGROUP DELCONSUMER K - -", 0},
    {"+xinfo|consumers", GROUPS, "XINFO CONSUMERS K -", 0},
    {"+xinfo|groups", GROUPS, "XINFO GROUPS K", 0},
    {"+pubsub|numsub", COMFORT, "PUBSUB NUMSUB", SPARE | UNSHARDED},
    {"+wait", REPLICAS, "WAIT 0 1", 0},
    {"+cluster|slots", CLUSTER, "CLUSTER SLOTS", 0},
    {"+cluster|myid", STAMPS, "CLUSTER MYID", SPARE},
    {"+asking", ROUTING, "ASKING", 0},
    {"+pubsub|shardnumsub", SHARDING, "PUBSUB SHARDNUMSUB", 0},
    {"+spublish", SHARDING, "SPUBLISH I -", 0},
    /* last, because a connection with subscriptions accepts no other commands */
    {"+subscribe", EVENTS, "SUBSCRIBE E", UNSHARDED},
    {"+psubscribe", EVENTS, "PSUBSCRIBE E", UNSHARDED},
    {"+unsubscribe", COMFORT, "UNSUBSCRIBE", UNSHARDED},
    {"+punsubscribe", COMFORT, "PUNSUBSCRIBE", UNSHARDED},
    {"+ssubscribe", SHARDING, "SSUBSCRIBE E", 0},
    {"+sunsubscribe", SHARDING, "SUNSUBSCRIBE", 0},
};
enum { RIGHTS = sizeof rights / sizeof rights[0], WORDS = 10, ROOM = 600 };

static const struct {
    enum doctor_state state;
    const char *lost;
} parts[PARTS] = {
    [EVENTS] = {DOCTOR_REFUSED, "events do not reach other processes"},
    [CHANNELS] = {DOCTOR_REFUSED, "subscriptions receive nothing"},
    [INBOXES] = {DOCTOR_WARNING, "requests, replies and consumer groups do not work"},
    [COMFORT] = {DOCTOR_WARNING, "the bus works, but detects fewer faults"},
    [HISTORY] = {DOCTOR_REFUSED, "there is no history, so events are missed during an outage"},
    [KEYS] = {DOCTOR_REFUSED, "the history, groups, claims and leaders do not work"},
    [CLAIMS] = {DOCTOR_WARNING, "claims do not work"},
    [CLAIM_KEYS] = {DOCTOR_WARNING, "claims do not work"},
    [LEADERS] = {DOCTOR_WARNING, "leader election does not work"},
    [GROUPS] = {DOCTOR_WARNING, "this process cannot be a member of a group"},
    [CLUSTER] = {DOCTOR_REFUSED, "cluster.nodes does not work"},
    [SHARDING] = {DOCTOR_REFUSED, "cluster.nodes does not work, except with cluster.sharding=no"},
    [STAMPS] = {DOCTOR_WARNING, "subscribers can miss stored events after a failover"},
    [ROUTING] = {DOCTOR_WARNING, "evbus_claim() fails for keys whose slot is migrating"},
    [REPLICAS] = {DOCTOR_REFUSED, "publish.replicas does not work"},
};

struct trial {
    struct doctor *doctor;
    char user[128]; /* for ACL DRYRUN; "": run the commands instead */
    char key[300], claim[300], groups[300], event[300], inbox[300];
    char rule[PARTS][301];     /* that grants the channels or keys; "": none does */
    char missing[PARTS][ROOM]; /* rules */
    bool proven[PARTS];        /* an allowed command has used these channels or keys */
    char unknown[ROOM];        /* commands that the server does not have, */
    char spared[ROOM];         /* and those among them that are no loss */
    char barred[ROOM];         /* commands that scripts may not call */
    char unchecked[ROOM];      /* commands whose reply was neither a permission nor a refusal */
    bool type_refused;         /* the channel of an exact type, which publishing needs too */
    bool database_refused;     /* that of redis.db */
    int checked;
};

/* Adds it unless it is there. */
static void add_word(char out[ROOM], const char *word)
{
    size_t length = strlen(out), size = strlen(word);
    for (const char *at = out; (at = strstr(at, word)); at += size)
        if ((at == out || at[-1] == ' ') && (!at[size] || at[size] == ' '))
            return;
    snprintf(out + length, ROOM - length, "%s%s", length ? " " : "", word);
}

/* ---- one command ---- */

static const char *stands_for(const struct trial *trial, const char *word)
{
    if (word[1])
        return word;
    switch (word[0]) {
    case 'K':
        return trial->key;
    case 'C':
        return trial->claim;
    case 'G':
        return trial->groups;
    case 'E':
        return trial->event;
    case 'I':
        return trial->inbox;
    case 'N':
        return doctor_text(trial->doctor, "redis.db");
    default:
        return word;
    }
}

/* Sends `form` after the three words of `head`, if that is not NULL. The caller frees the reply.
 * NULL: the connection is lost. */
static redisReply *send_form(struct trial *trial, const char *const *head, const char *form)
{
    const char *words[WORDS + 4];
    char command[100], *rest = NULL;
    int count = 0;
    for (; head && count < 3; count++)
        words[count] = head[count];
    snprintf(command, sizeof command, "%s", form);
    for (char *word = strtok_r(command, " ", &rest); word; word = strtok_r(NULL, " ", &rest))
        words[count++] = stands_for(trial, word);
    words[count] = NULL;
    return wire_ask(&trial->doctor->wire, words);
}

static redisReply *try_command(struct trial *trial, const struct right *right)
{
    static const char check[] = "return redis.acl_check_cmd(unpack(ARGV)) and 1 or 0";
    const char *dry[] = {"ACL", "DRYRUN", trial->user}, *script[] = {"EVAL", check, "0"};
    const char *const *head = NULL;
    if (trial->user[0])
        head = dry;
    else if (right->flags & LASTING)
        head = script;
    return send_form(trial, head, right->command);
}

/* False: claim.prefix begins with key.prefix, so their keys need no rule of their own. */
static bool has_claim_keys(const struct trial *trial)
{
    const char *keys = doctor_text(trial->doctor, "key.prefix");
    return strncmp(trial->claim, keys, strlen(keys)) != 0;
}

static bool selects_database(const struct doctor *doctor)
{
    return atoi(doctor_text(doctor, "redis.db")) != 0;
}

/* A refusal names a command, a key or a channel: "User app has no permissions to run the 'get'
 * command", "... to access the 'k' key", "... one of the channels used as arguments". The user's
 * name before that may be any word. */
static void take_refusal(struct trial *trial, const struct right *right, const char *text)
{
    const char *about = strstr(text, " has no permissions to ");
    about = about ? about : text;
    bool command = strstr(about, "' command") || strstr(about, "this command");
    enum part part = right->part;
    if (!command && strstr(about, "channel"))
        part = strstr(right->command, " I") ? INBOXES : CHANNELS;
    else if (!command && strstr(about, "key"))
        part = part == CLAIMS && has_claim_keys(trial) ? CLAIM_KEYS : KEYS;
    trial->type_refused |= part == CHANNELS && strcmp(right->rule, "+psubscribe") != 0;
    add_word(trial->missing[part], part == right->part ? right->rule : trial->rule[part]);
}

/* Valkey can limit a user to some databases. A bus sends no SELECT for database 0. With another
 * number, a refusal of any other command only follows from a failed SELECT. */
static void take_database_refusal(struct trial *trial, const struct right *right)
{
    if (strcmp(right->rule, "+select") == 0 || !selects_database(trial->doctor))
        trial->database_refused = true;
}

/* Redis 6 does not have redis.acl_check_cmd(), and it needs +eval. Without an answer, +hget stands
 * for the other commands of hashes. */
static void take_script_reply(struct trial *trial, const struct right *right,
                              const redisReply *reply)
{
    bool no = reply->type == REDIS_REPLY_INTEGER && reply->integer == 0 && !trial->missing[KEYS][0];
    if (no || (reply_is_denied(reply) && strstr(trial->missing[HISTORY], "+hget")))
        add_word(trial->missing[right->part], right->rule);
    else if (reply->type != REDIS_REPLY_INTEGER)
        add_word(trial->unchecked, right->rule + 1);
}

/* Redis checks permissions before it reports a missing key, or an error with a code of its own.
 * Any other error may come from a proxy or a hosted server that has not run the command. */
static bool is_inconclusive(const redisReply *reply)
{
    return (reply_is_error(reply, "ERR") && !strstr(reply->str, " key")) ||
           reply_is_error(reply, "unsupported command");
}

static void take_permission(struct trial *trial, const struct right *right)
{
    trial->proven[KEYS] |= strstr(right->command, " K") != NULL;
    trial->proven[INBOXES] |= strstr(right->command, " I") != NULL;
    trial->proven[CHANNELS] |= strstr(right->command, " E") != NULL;
}

static void take_reply(struct trial *trial, const struct right *right, const redisReply *reply)
{
    bool dry = trial->user[0];
    const char *text = reply->str ? reply->str : "";
    trial->checked++;
    if (strstr(text, " permissions to access database"))
        take_database_refusal(trial, right);
    else if ((right->flags & LASTING) && !dry)
        take_script_reply(trial, right, reply);
    else if (reply_is_missing(reply) ||
             (dry && reply_is_error(reply, "") && strstr(text, "not found")))
        add_word(right->flags & SPARE ? trial->spared : trial->unknown, right->rule + 1);
    else if (reply_is_denied(reply) ||
             (dry && reply->type == REDIS_REPLY_STRING && strstr(text, "no permissions")))
        take_refusal(trial, right, text);
    else if (is_inconclusive(reply))
        add_word(trial->unchecked, right->rule + 1);
    else
        take_permission(trial, right);
}

/* ---- all of them ---- */

static bool is_pattern(const char *type)
{
    return strpbrk(type, "*?[>") != NULL;
}

/* Without types on the command line, the program may have any. */
static bool may_have_patterns(const struct cli *cli)
{
    for (int i = 0; i < cli->count; i++)
        if (is_pattern(cli->words[i]))
            return true;
    return cli->count == 0;
}

static bool is_needed(const struct doctor *doctor, const struct right *right)
{
    if (right->flags & UNSHARDED && doctor_is_sharded(doctor))
        return false;
    if (strcmp(right->rule, "+punsubscribe") == 0)
        return may_have_patterns(doctor->cli);
    if (strcmp(right->rule, "+client|tracking") == 0)
        return doctor_is_on(doctor, "history.enabled") && strcmp(doctor->mode, "cluster") != 0;
    if (strcmp(right->rule, "+select") == 0)
        return selects_database(doctor);
    if (right->part == CLUSTER)
        return doctor_text(doctor, "cluster.nodes")[0];
    if (right->part == SHARDING)
        return doctor_is_sharded(doctor);
    if (right->part == STAMPS)
        return doctor_is_sharded(doctor) && doctor_is_on(doctor, "cluster.stamp") &&
               doctor_is_on(doctor, "history.enabled");
    if (right->part == ROUTING)
        return doctor_text(doctor, "cluster.nodes")[0] && !doctor_is_sharded(doctor);
    if (right->part == REPLICAS)
        return atoi(doctor_text(doctor, "publish.replicas")) > 0;
    return right->part < HISTORY || doctor_is_on(doctor, "history.enabled");
}

/* Fills in trial->user if ACL DRYRUN is allowed. */
static void find_user(struct trial *trial)
{
    struct wire *wire = &trial->doctor->wire;
    redisReply *name = WIRE_ASK(wire, "ACL", "WHOAMI");
    redisReply *answer = name && name->type == REDIS_REPLY_STRING
                             ? WIRE_ASK(wire, "ACL", "DRYRUN", name->str, "PING")
                             : NULL;
    if (answer && answer->type != REDIS_REPLY_ERROR)
        snprintf(trial->user, sizeof trial->user, "%s", name->str);
    freeReplyObject(answer);
    freeReplyObject(name);
}

/* Valkey can limit a user to some databases, and judges each command by the selected one. A refusal
 * is reported with the other permissions. */
static void select_database(struct doctor *doctor)
{
    if (selects_database(doctor))
        freeReplyObject(WIRE_ASK(&doctor->wire, "SELECT", doctor_text(doctor, "redis.db")));
}

static void name_things(struct trial *trial)
{
    unsigned long long mark = 0;
    RAND_bytes((unsigned char *)&mark, sizeof mark);
    const char *keys = doctor_text(trial->doctor, "key.prefix");
    const char *claims = doctor_text(trial->doctor, "claim.prefix");
    snprintf(trial->key, sizeof trial->key, "%sdoctor:%016llx", keys, mark);
    snprintf(trial->claim, sizeof trial->claim, "%sdoctor:%016llx", claims, mark);
    snprintf(trial->groups, sizeof trial->groups, "%sgroup:{0}", keys);
    snprintf(trial->inbox, sizeof trial->inbox, "%sinbox:%016llx", keys, mark);
    snprintf(trial->rule[INBOXES], sizeof trial->rule[0], "&%sinbox:*", keys);
    snprintf(trial->rule[KEYS], sizeof trial->rule[0], "~%s*", keys);
    snprintf(trial->rule[CLAIM_KEYS], sizeof trial->rule[0], "~%s*", claims);
}

static void try_right(struct trial *trial, const struct right *right)
{
    redisReply *reply = try_command(trial, right);
    if (reply)
        take_reply(trial, right, reply);
    freeReplyObject(reply);
}

static bool is_called_by_scripts(const struct right *right)
{
    if (strstr(right->command, "PUBLISH") || strcmp(right->rule, "+hscan") == 0)
        return true;
    return right->part >= HISTORY && right->part <= GROUPS && !(right->flags & SPARE) &&
           strcmp(right->rule, "+eval") != 0;
}

/* ACL DRYRUN does not tell which commands a server bars in scripts. An extra argument keeps the
 * LASTING ones from writing. */
static void try_scripts(struct trial *trial)
{
    static const char *const head[] = {
        "EVAL",
        "local reply = redis.pcall(unpack(ARGV)) return type(reply) == 'table' and reply.err or ''",
        "0"};
    bool runs = doctor_is_on(trial->doctor, "history.enabled");
    for (const struct right *right = rights; runs && right < rights + RIGHTS; right++) {
        char form[100];
        if (!is_called_by_scripts(right) || !is_needed(trial->doctor, right))
            continue;
        snprintf(form, sizeof form, "%s%s", right->command, right->flags & LASTING ? " -" : "");
        redisReply *reply = send_form(trial, head, form);
        runs = reply && reply->type == REDIS_REPLY_STRING;
        if (runs && strstr(reply->str, "command is not allowed from script"))
            add_word(trial->barred, right->rule + 1);
        freeReplyObject(reply);
    }
}

/* A pattern goes over the wire without "glob:", and with a "*" for the ">" at its end. */
static void name_channel(struct trial *trial, const char *type)
{
    const char *prefix = doctor_text(trial->doctor, "channel.prefix");
    type += strncmp(type, "glob:", 5) == 0 ? 5 : 0;
    int length = (int)strlen(type);
    bool rest = length > 0 && type[length - 1] == '>';
    snprintf(trial->event, sizeof trial->event, "%s%.*s%s", prefix, length - rest, type,
             rest ? "*" : "");
    snprintf(trial->rule[CHANNELS], sizeof trial->rule[0], "&%s", trial->event);
}

/* The types and patterns of the command line, or all types. */
static void try_channels(struct trial *trial, const struct right *right)
{
    const struct cli *cli = trial->doctor->cli;
    bool patterns = strcmp(right->rule, "+psubscribe") == 0;
    for (int i = 0; i < cli->count; i++) {
        name_channel(trial, cli->words[i]);
        if (patterns == is_pattern(cli->words[i]))
            try_right(trial, right);
    }
    /* With sharding, a pattern receives all types. */
    if (right->part == SHARDING ? !may_have_patterns(cli) : cli->count > 0)
        return;
    name_channel(trial, ">");
    if (!patterns)
        snprintf(trial->event, sizeof trial->event, "%sdoctor",
                 doctor_text(trial->doctor, "channel.prefix"));
    try_right(trial, right);
}

/* ---- the lines ---- */

/* The rules for channels and keys of refused commands, if no allowed command has used them. Redis
 * does not accept such a rule for a user that has all channels or keys. */
static void add_names(const struct trial *trial, enum part part, char out[ROOM])
{
    static const enum part names[][2] = {{EVENTS, CHANNELS},
                                         {EVENTS, INBOXES},
                                         {SHARDING, CHANNELS},
                                         {SHARDING, INBOXES},
                                         {HISTORY, KEYS}};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        enum part name = names[i][1];
        if (names[i][0] == part && !trial->proven[name] && !trial->missing[name][0])
            add_word(out, trial->rule[name]);
    }
}

static void say_missing(struct trial *trial, enum part part)
{
    const char *rules = trial->missing[part], *user = trial->doctor->user;
    const char *lost = parts[part].lost;
    if (part == CHANNELS && trial->type_refused)
        lost = "events do not reach other processes, and subscriptions receive nothing";
    char names[ROOM] = "";
    add_names(trial, part, names);
    if (rules[0] && names[0])
        doctor_say(trial->doctor, "rights", parts[part].state,
                   "%s: the user %s lacks permissions\nAs an administrator, run in redis-cli: ACL "
                   "SETUSER %s %s; and, unless it may use all %s: ACL SETUSER %s %s",
                   lost, user, user, rules, part == HISTORY ? "keys" : "channels", user, names);
    else if (rules[0])
        doctor_say(trial->doctor, "rights", parts[part].state,
                   "%s: the user %s lacks permissions\nAs an administrator, run in redis-cli: ACL "
                   "SETUSER %s %s",
                   lost, user, user, rules);
}

/* A db= rule replaces the user's list of databases, so no command can simply add one. */
static void say_database(struct doctor *doctor)
{
    const char *number = doctor_text(doctor, "redis.db");
    enum part part = selects_database(doctor)                  ? EVENTS
                     : doctor_is_on(doctor, "history.enabled") ? KEYS
                                                               : COMFORT;
    doctor_say(doctor, "rights", parts[part].state,
               "%s: the user %s may not use database %s\nSet redis.db to a database in the user's "
               "db= rule, or add %s to that rule; 'ACL LIST' shows it to an administrator",
               parts[part].lost, doctor->user, number, number);
}

static void say_delayed_jobs(struct trial *trial)
{
    if (trial->missing[KEYS][0] || strstr(trial->missing[LEADERS], "+zadd"))
        doctor_say(trial->doctor, "rights", DOCTOR_HINT,
                   "this user's jobs for pattern groups may wait for another bus's heartbeat\n"
                   "Grant +zadd and %s, so that it can give them to the groups itself",
                   trial->rule[KEYS]);
}

static void say_unknown(struct trial *trial)
{
    if (trial->unknown[0])
        doctor_say(
            trial->doctor, "commands", DOCTOR_WRONG,
            "the server does not have %s\nRemove 'rename-command' from redis.conf; if it is a "
            "hosted server or a proxy, evbus_acl(7) lists the features that need each command",
            trial->unknown);
    if (trial->barred[0])
        doctor_say(trial->doctor, "commands", DOCTOR_WRONG,
                   "the server does not allow %s in scripts\nUse a server that does; evbus_acl(7) "
                   "lists the features that need each command",
                   trial->barred);
    if (trial->spared[0])
        doctor_say(trial->doctor, "commands", DOCTOR_OK,
                   "the server does not have %s, which the library does not require",
                   trial->spared);
    if (trial->unchecked[0])
        doctor_say(trial->doctor, "commands", DOCTOR_HINT,
                   "%s could not be checked: the server neither ran nor denied the test\nCompare "
                   "the user's permissions and the server's commands with evbus_acl(7)",
                   trial->unchecked);
}

void doctor_rights(struct doctor *doctor)
{
    struct trial *trial = calloc(1, sizeof *trial);
    bool faults;
    if (!trial)
        return;
    trial->doctor = doctor;
    select_database(doctor);
    find_user(trial);
    name_things(trial);
    try_scripts(trial);
    for (int i = 0; i < RIGHTS; i++) {
        bool channels = strstr(rights[i].command, "SUBSCRIBE E") != NULL;
        if (is_needed(doctor, &rights[i]))
            (channels ? try_channels : try_right)(trial, &rights[i]);
    }
    faults = trial->unknown[0] || trial->barred[0] || trial->database_refused;
    if (trial->database_refused)
        say_database(doctor);
    for (int part = 0; part < PARTS; part++) {
        say_missing(trial, (enum part)part);
        faults = faults || trial->missing[part][0];
    }
    say_delayed_jobs(trial);
    say_unknown(trial);
    bool whole = doctor->wire.fd >= 0;
    if (!faults && whole && trial->unchecked[0])
        doctor_say(doctor, "rights", DOCTOR_OK,
                   "the user %s may run the commands that were checked", doctor->user);
    else if (!faults && whole)
        doctor_say(doctor, "rights", DOCTOR_OK,
                   "the user %s may run all %d commands that the library needs", doctor->user,
                   trial->checked);
    if (whole && !trial->user[0]) /* it has subscribed */
        doctor_reach_again(doctor);
    free(trial);
}
