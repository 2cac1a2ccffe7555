/* error.c - the table of the errors of Redis 6.2 to 8, Valkey, proxies and our scripts. */
#include "redis/conn/error.h"
#include "base/ascii.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

const char evb_key_denied[] = "NOPERM a key is denied";
const char evb_command_denied[] = "ACL failure in script";
const char evb_database_denied[] = "NOPERM No permissions to access database"; /* Valkey 9.1 */

static const char raise_quota[] = "raise the provider's quota";

enum { KEY = EVB_ERROR_PERMISSION | EVB_ERROR_NOT_RUN | EVB_ERROR_KEY };

/* The first match counts. A row matches whole words at the start or, after '*', any part. */
static const struct row {
    const char *text;
    unsigned is;
    const char *remedy;
} table[] = {
    {"BUSY", EVB_ERROR_TRANSIENT | EVB_ERROR_BUSY, "wait for the running script, or kill it"},
    {"LOADING", EVB_ERROR_TRANSIENT | EVB_ERROR_LOADING, "the server is still loading its data"},
    {"MISCONF", EVB_ERROR_TRANSIENT, "the server cannot save its data: see its log"},
    {"NOREPLICAS", EVB_ERROR_TRANSIENT, "restore the replicas, or lower min-replicas-to-write"},
    {"READONLY", EVB_ERROR_TRANSIENT | EVB_ERROR_REPLICA, "connect to the master"},
    {"MASTERDOWN", EVB_ERROR_TRANSIENT | EVB_ERROR_REPLICA, "connect to the master"},
    {"CLUSTERDOWN", EVB_ERROR_TRANSIENT | EVB_ERROR_CLUSTER_DOWN, "check CLUSTER INFO"},
    {"TRYAGAIN", EVB_ERROR_TRANSIENT, "wait for the slot migration"},
    {"max number of clients", EVB_ERROR_TRANSIENT, "raise maxclients"},
    {"ASK", EVB_ERROR_REDIRECT, "wait for the slot migration"},
    {"MOVED", EVB_ERROR_REDIRECT | EVB_ERROR_MOVED, "set cluster.nodes"},
    {"OOM", EVB_ERROR_OOM, "raise maxmemory"},
    {"NOPERM events cannot be stored", /* append.lua */
     EVB_ERROR_PERMISSION | EVB_ERROR_NOT_RUN | EVB_ERROR_NO_STORE, NULL},
    {"NOPERM this user has no permissions to access one of the keys", KEY, NULL}, /* up to 7.0 */
    {"NOPERM No permissions to access a key", KEY, NULL},
    {evb_key_denied, KEY, NULL},
    {evb_database_denied, EVB_ERROR_PERMISSION | EVB_ERROR_NOT_RUN | EVB_ERROR_DATABASE,
     "the user needs a db= rule that includes redis.db"},
    {"NOPERM", EVB_ERROR_PERMISSION | EVB_ERROR_NOT_RUN, NULL},
    {"The user executing the script", EVB_ERROR_PERMISSION, NULL}, /* up to 7.0 */
    {evb_command_denied, EVB_ERROR_PERMISSION, NULL},
    {"NOAUTH", EVB_ERROR_FATAL | EVB_ERROR_NO_LOGIN, "set redis.password"},
    {"WRONGPASS", EVB_ERROR_FATAL | EVB_ERROR_BAD_LOGIN, "check redis.username and redis.password"},
    {"DENIED", EVB_ERROR_FATAL | EVB_ERROR_PROTECTED,
     "protected mode: set requirepass on the server, and redis.password"},
    {"DB index is out of range", EVB_ERROR_FATAL,
     "lower redis.db, or raise 'databases' in redis.conf"},
    {"SELECT is not allowed in cluster mode", EVB_ERROR_FATAL, "set redis.db=0"},
    {"Protocol error: invalid bulk length", EVB_ERROR_FATAL | EVB_ERROR_TOO_LARGE,
     "raise proto-max-bulk-len"},
    {"NOSCRIPT", EVB_ERROR_FATAL | EVB_ERROR_NO_SCRIPT, NULL},
    {"ORDER", EVB_ERROR_FATAL | EVB_ERROR_OUT_OF_ORDER, NULL}, /* append.lua */
    {"NOGROUP", EVB_ERROR_FATAL | EVB_ERROR_NO_GROUP, NULL},
    {"UNBLOCKED", EVB_ERROR_FATAL | EVB_ERROR_NO_GROUP, NULL},
    {"the server has no", EVB_ERROR_MISSING, NULL},     /* our scripts */
    {"unsupported command", EVB_ERROR_MISSING, NULL},   /* Envoy */
    {"*unknown command", EVB_ERROR_MISSING, NULL},      /* before the others: it quotes arguments */
    {"*nknown subcommand", EVB_ERROR_MISSING, NULL},    /* capitalized in 6.2 */
    {"*command called from ", EVB_ERROR_MISSING, NULL}, /* each fork puts its own name in front */
    {"*command is not allowed from script", EVB_ERROR_MISSING | EVB_ERROR_BARRED, NULL},
    {"*while the cluster is down", EVB_ERROR_TRANSIENT | EVB_ERROR_CLUSTER_DOWN, /* in a script */
     "check CLUSTER INFO"},
    /* Upstash's quotas. Its errors for sizes are permanent: a retry would block later events. */
    {"*max requests limit exceeded", EVB_ERROR_TRANSIENT, raise_quota},
    {"*max daily request limit exceeded", EVB_ERROR_TRANSIENT, raise_quota},
    {"*max concurrent connections exceeded", EVB_ERROR_TRANSIENT, raise_quota},
    {"*DB capacity quota exceeded", EVB_ERROR_TRANSIENT,
     "raise the provider's quota, or lower history.max.bytes"},
    {"*do not hash to the same slot", EVB_ERROR_FATAL, /* where PUBLISH is sharded */
     "set cluster.nodes and cluster.sharding=yes"},
    {"*cluster support disabled", EVB_ERROR_FATAL | EVB_ERROR_NO_CLUSTER,
     "this is not a node of a Redis Cluster (redis.host is for a single server)"},
    {"*without any password", EVB_ERROR_FATAL | EVB_ERROR_NEEDLESS_LOGIN, NULL},
    {"*no password is set", EVB_ERROR_FATAL | EVB_ERROR_NEEDLESS_LOGIN, NULL},
    {"*", EVB_ERROR_FATAL, NULL},
};

/* Skips the prefixes that Redis adds to a script's error. 6.2: "ERR Error running script (call to
 * f_1): @user_script:1: @user_script: 1: -OOM ..."; since 7.0, if the script raises it: "ERR OOM
 * ...". */
static const char *unwrap(const char *error)
{
    for (int length = 1; length > 0; error += length) {
        length = *error == '-' || *error == '@' || *error == ' ';
        sscanf(error, "ERR%*1[ ]%n", &length);
        sscanf(error, "Error running script (%*[^)]):%n", &length);
        sscanf(error, "user_script:%*9d:%n", &length);
    }
    return error;
}

static bool matches(const char *error, const char *text)
{
    size_t length = strlen(text);
    if (text[0] == '*')
        return strstr(error, text + 1) != NULL;
    return strncmp(error, text, length) == 0 && !evb_ascii_is_letter(error[length]);
}

static const struct row *row_of(const char *error)
{
    const struct row *row = table;
    for (error = unwrap(error); !matches(error, row->text);)
        row++;
    return row;
}

bool evb_error_is(const char *error, unsigned any_of)
{
    return (row_of(error)->is & any_of) != 0;
}

bool evb_error_lacks_stream(const char *error, const char *key)
{
    return evb_error_is(error, EVB_ERROR_NO_GROUP) && strstr(error, key);
}

bool evb_reply_is_error(const struct evb_reply *reply, unsigned any_of)
{
    return reply && reply->kind == EVB_REPLY_ERROR && evb_error_is(reply->text, any_of);
}

int evb_error_code(const char *error)
{
    unsigned is = row_of(error)->is;
    return is & EVB_ERROR_RETRY                              ? EVBUS_EAWAY
           : is & EVB_ERROR_PERMISSION                       ? EVBUS_EDENIED
           : is & EVB_ERROR_LOGIN                            ? EVBUS_EAUTH
           : is & (EVB_ERROR_MISSING | EVB_ERROR_NO_CLUSTER) ? EVBUS_ENOTSUP
                                                             : EVBUS_EREMOTE;
}

/* Commands first: "User channel has no permissions to run the 'publish' command". */
enum evb_right evb_error_right(const char *error)
{
    if (evb_error_is(error, EVB_ERROR_MISSING))
        return EVB_RIGHT_MISSING;
    if (strstr(error, "' command") || strstr(error, "this command"))
        return EVB_RIGHT_COMMAND;
    return strstr(error, "channel") ? EVB_RIGHT_CHANNEL : EVB_RIGHT_BOTH;
}

const char *evb_error_remedy(const char *error, const char *command, char out[EVB_RIGHT_TEXT])
{
    const struct row *row = row_of(error);
    if (!command || row->remedy || !(row->is & EVB_ERROR_DENIED))
        return row->remedy ? row->remedy : "see the server's log";
    enum evb_right right = row->is & EVB_ERROR_MISSING ? EVB_RIGHT_MISSING : EVB_RIGHT_COMMAND;
    evb_acl_name(out, EVB_RIGHT_TEXT, &(struct evb_need){.right = right, .command = command});
    return out;
}

const char *evb_error_command(const char *error, char name[32])
{
    const char *at = evb_error_is(error, EVB_ERROR_MISSING) ? strstr(error, " command ") : NULL;
    size_t length = 0;
    at = at ? strpbrk(at, "'`") : NULL;
    for (; at && length < 31 && evb_ascii_is_letter(at[length + 1]); length++)
        name[length] = evb_ascii_upper(at[length + 1]);
    name[length] = '\0';
    return strstr(error, ", with args");
}

/* Redis 6.2 puts "@user_script:LINE" before the message, and 7.0 after it. */
long evb_error_denied_line(const char *error)
{
    static const char mark[] = "@user_script:";
    const char *at = strstr(error, "script can't run this command") ? strstr(error, mark) : NULL;
    return at ? strtol(at + sizeof mark - 1, NULL, 10) : 0;
}

bool evb_error_wants_script(const char *error)
{
    char name[32];
    evb_error_command(error, name);
    return evb_error_is(error, EVB_ERROR_NO_SCRIPT) || strcmp(name, "EVALSHA") == 0;
}

/* "ASK 3999 ::1:6381". The host is "?" if the node should be named by a host name and has none. */
bool evb_error_address(const char *error, struct evb_host *out)
{
    const char *space = strrchr(error, ' '), *colon = space ? strrchr(space, ':') : NULL;
    char *end = NULL;
    long port = colon ? strtol(colon + 1, &end, 10) : 0;
    if (port < 1 || port > 65535 || *end || colon - space > EVB_HOST_ROOM || space[1] == '?')
        return false;
    snprintf(out->name, sizeof out->name, "%.*s", (int)(colon - space - 1), space + 1);
    out->port = (int)port;
    return true;
}
