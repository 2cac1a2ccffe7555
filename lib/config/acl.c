/* acl.c - rights and commands by name. */
#include "config/acl.h"
#include "base/ascii.h"
#include "base/buf.h"
#include <string.h>

/* A rule is a glob: what must stand for itself is escaped. A pattern is one already. */
static void add_rule(struct evb_buf *out, const struct evb_need *need)
{
    evb_buf_char(out, '&');
    for (size_t i = 0; i < need->length; i++) {
        if (need->kind != EVB_CHANNEL_PATTERN && strchr("*?[]\\", need->channel[i]))
            evb_buf_char(out, '\\');
        evb_buf_char(out, need->channel[i]);
    }
    if (need->kind == EVB_CHANNEL_PREFIX)
        evb_buf_char(out, '*');
    if (need->kind == EVB_CHANNEL_PATTERN)
        evb_buf_text(out, " (exactly this pattern)");
}

/* "CLIENT SETNAME" */
static void add_command(struct evb_buf *out, const char *command)
{
    for (; *command; command++)
        evb_buf_char(out, *command == '|' ? ' ' : evb_ascii_upper(*command));
}

void evb_acl_name(char *out, size_t room, const struct evb_need *need)
{
    struct evb_buf buf = {.data = out, .room = room, .fixed = true};
    out[0] = '\0';
    if (need->right == EVB_RIGHT_MISSING) {
        evb_buf_text(&buf, "the server has no ");
        add_command(&buf, need->command);
        return;
    }
    evb_buf_text(&buf, "the user needs ");
    if (need->right != EVB_RIGHT_CHANNEL)
        evb_buf_printf(&buf, "+%s", need->command);
    if (need->right == EVB_RIGHT_BOTH)
        evb_buf_text(&buf, " and ");
    if (need->right != EVB_RIGHT_COMMAND)
        add_rule(&buf, need);
}

static const char *const losses[EVB_LACKS] = {
    [EVB_LACK_NAME] = "CLIENT LIST shows no name",
    [EVB_LACK_PING] = "the heartbeat treats error replies as signs of life",
    [EVB_LACK_ROLE] = "the bus does not notice when a master becomes a replica",
    [EVB_LACK_UNSUBSCRIBE] = "Redis keeps sending the events of ended subscriptions",
    [EVB_LACK_PUNSUBSCRIBE] = "Redis keeps sending the events of ended subscriptions",
    [EVB_LACK_FENCE] = "the heartbeat checks only the connection, not the delivery of messages",
    [EVB_LACK_GROUPS] = ("this process does not know which types have groups, and events that are "
                         "not stored in the history may bypass them"),
    [EVB_LACK_CONTROL] = "new groups are discovered only at the next heartbeat",
    [EVB_LACK_CLUSTER] = ("it is not known whether this Redis Cluster has several masters, which "
                          "history, groups, claims and leaders do not work with"),
    [EVB_LACK_MASTER] = "subscribers can miss stored events after a failover",
};

void evb_lacks_tell(struct evb_lacks *lacks, enum evb_lack lack, const char *words)
{
    unsigned bit = 1U << lack;
    if (!(lacks->told & bit))
        evb_log(lacks->log, EVB_LOG_ROUTINE, "redis: %s; without it %s", words, losses[lack]);
    lacks->told |= bit;
}
