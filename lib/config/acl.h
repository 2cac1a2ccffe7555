/*
 * acl.h - what a user lacks by Redis's access list
 * (redis.io/docs/latest/operate/oss_and_stack/management/security/acl), named as the rule that
 * grants it; and commands that a server does not have (rename-command, hosted servers, proxies).
 */
#ifndef EVB_ACL_H
#define EVB_ACL_H
#include "base/log.h"
#include <stddef.h>

enum { EVB_RIGHT_TEXT = 400 }; /* room for a right's name */

enum evb_right {
    EVB_RIGHT_BOTH, /* the refusal does not tell which of the two */
    EVB_RIGHT_COMMAND,
    EVB_RIGHT_CHANNEL,
    EVB_RIGHT_MISSING /* the server does not have the command */
};

enum evb_channel_kind {
    EVB_CHANNEL_EXACT,
    EVB_CHANNEL_PATTERN, /* of PSUBSCRIBE: Redis wants it granted word for word */
    EVB_CHANNEL_PREFIX   /* all that begin so */
};

struct evb_need { /* of a command with a channel; borrowed texts */
    enum evb_right right;
    const char *command; /* "publish", "client|setname" */
    enum evb_channel_kind kind;
    const char *channel;
    size_t length;
};

/* Pure; any thread. */
/* "the user needs +publish and &evbus:events:a", "the server has no PUBLISH"; cut to the room. */
void evb_acl_name(char *out, size_t room, const struct evb_need *need);

/* Rights without which the link lives on. */
enum evb_lack {
    EVB_LACK_NAME,
    EVB_LACK_PING,
    EVB_LACK_ROLE,
    EVB_LACK_UNSUBSCRIBE,
    EVB_LACK_PUNSUBSCRIBE,
    EVB_LACK_FENCE,
    EVB_LACK_GROUPS,
    EVB_LACK_CONTROL,
    EVB_LACK_CLUSTER,
    EVB_LACK_MASTER,
    EVB_LACKS
};

struct evb_lacks { /* one pair of connections'; loop only */
    struct evb_log *log;
    unsigned told; /* bits: those that this pair has logged */
};

/* Logs, once, what is missing and what is lost without it. `words`: from evb_acl_name(). */
void evb_lacks_tell(struct evb_lacks *lacks, enum evb_lack lack, const char *words);

#endif
