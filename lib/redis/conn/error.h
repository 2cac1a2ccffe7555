/* error.h - classifies the error replies of Redis, and sets the retry policy. No other C file
 * interprets their text. Pure; any thread. */
#ifndef EVB_REDIS_ERROR_H
#define EVB_REDIS_ERROR_H
#include "config/acl.h"
#include "config/hosts.h"
#include "redis/conn/resp.h"

enum {
    /* An error has exactly one class, */
    EVB_ERROR_TRANSIENT = 1 << 0,
    EVB_ERROR_PERMISSION = 1 << 1,
    EVB_ERROR_REDIRECT = 1 << 2,
    EVB_ERROR_OOM = 1 << 3,
    EVB_ERROR_MISSING = 1 << 4, /* the server does not have the command */
    EVB_ERROR_FATAL = 1 << 5,   /* the same command would fail again */
    /* and may have a cause that some caller acts on. */
    EVB_ERROR_BUSY = 1 << 6,
    EVB_ERROR_REPLICA = 1 << 7, /* the server is not the master */
    EVB_ERROR_MOVED = 1 << 8,
    EVB_ERROR_NO_LOGIN = 1 << 9,
    EVB_ERROR_BAD_LOGIN = 1 << 10,
    EVB_ERROR_NEEDLESS_LOGIN = 1 << 11,
    EVB_ERROR_NO_SCRIPT = 1 << 12,
    EVB_ERROR_OUT_OF_ORDER = 1 << 13,
    EVB_ERROR_NO_GROUP = 1 << 14,
    EVB_ERROR_NO_CLUSTER = 1 << 15,
    EVB_ERROR_NOT_RUN = 1 << 16,  /* denied before the script has done anything */
    EVB_ERROR_NO_STORE = 1 << 17, /* the script runs, but may not store events */
    EVB_ERROR_BARRED = 1 << 18,   /* the server has the command, but not for scripts */
    EVB_ERROR_KEY = 1 << 19,      /* one of the command's keys is denied */
    /* The node may have been replaced without knowing it. */
    EVB_ERROR_CLUSTER_DOWN = 1 << 20,
    EVB_ERROR_PROTECTED = 1 << 21, /* protected mode */
    EVB_ERROR_LOADING = 1 << 22,
    EVB_ERROR_TOO_LARGE = 1 << 23, /* an argument; the server closes the connection */
    EVB_ERROR_DATABASE = 1 << 24,  /* the user may not use the database */

    EVB_ERROR_LOGIN = EVB_ERROR_NO_LOGIN | EVB_ERROR_BAD_LOGIN,
    EVB_ERROR_DENIED = EVB_ERROR_PERMISSION | EVB_ERROR_MISSING, /* until an operator acts */
    EVB_ERROR_RETRY = EVB_ERROR_TRANSIENT | EVB_ERROR_REDIRECT | EVB_ERROR_OOM
};

/* The retry policy. After EVB_ERROR_RETRY, a command is sent again in EVB_RETRY_MS or with the next
 * heartbeat. Any other error fails the operation; a background task that cannot fail retries in
 * EVB_RETRY_SLOW_MS, or with its next heartbeat, lease period or connection. A bus that loses the
 * permission for its history treats that as EVB_ERROR_RETRY for EVB_DENIED_HOLD_MS. */
enum { EVB_RETRY_MS = 100, EVB_RETRY_SLOW_MS = 1000, EVB_DENIED_HOLD_MS = 3000 };

/* How the errors of denial.h begin. */
extern const char evb_key_denied[], evb_command_denied[], evb_database_denied[];

bool evb_error_is(const char *error, unsigned any_of);
/* Is it the error NOGROUP for this stream? */
bool evb_error_lacks_stream(const char *error, const char *key);
bool evb_reply_is_error(const struct evb_reply *reply, unsigned any_of); /* accepts NULL */
int evb_error_code(const char *error);                                   /* EVBUS_E* */
enum evb_right evb_error_right(const char *error); /* what EVB_ERROR_DENIED is about */
/* The remedy, valid until the end of the block. `command` as an ACL names it; NULL: unknown. */
#define EVB_REMEDY(error, command) evb_error_remedy(error, command, (char[EVB_RIGHT_TEXT]){0})
const char *evb_error_remedy(const char *error, const char *command, char out[EVB_RIGHT_TEXT]);
/* Sets `name` to the missing command, or "". Returns where the server quotes its arguments. */
const char *evb_error_command(const char *error, char name[32]);
/* The line on which a script was denied a command that the error does not name; otherwise 0. */
long evb_error_denied_line(const char *error);
bool evb_error_wants_script(const char *error); /* EVALSHA failed, and EVAL would not */
/* Where EVB_ERROR_REDIRECT points; an empty name means the same host. False: it names no server. */
bool evb_error_address(const char *error, struct evb_host *out);

#endif
