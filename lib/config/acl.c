/* acl.c - rights and commands by name. */
#include "config/acl.h"
#include "base/ascii.h"
#include "base/buf.h"
#include <string.h>

/* The server itself; its scripts: "Unknown Redis command called from script", where others put
 * their own name or none; this library's scripts. */
static bool is_missing(const char *error)
{
    return strstr(error, "unknown command") || strstr(error, "unknown subcommand") ||
           strstr(error, "command called from ") || strstr(error, "the server has no ");
}

void evb_acl_unknown(const char *error, char name[32])
{
    const char *at = strstr(error, "unknown command");
    size_t length = 0;
    at = at ? strpbrk(at, "'`") : NULL;
    while (at && length < 31 && evb_ascii_is_letter(at[length + 1])) {
        name[length] = evb_ascii_upper(at[length + 1]);
        length++;
    }
    name[length] = '\0';
}

bool evb_acl_refuses(const char *error)
{
    return strncmp(error, "NOPERM", 6) == 0 || strstr(error, "user executing the script can't") ||
           strstr(error, "ACL failure in script") || is_missing(error);
}

/* "... to run the 'publish' command", "... can't run this command", "... one of the channels used
 * as arguments", "... to access a channel". Commands first: those refusals may hold a user's name,
 * which is any word. */
enum evb_right evb_acl_right(const char *error)
{
    if (is_missing(error))
        return EVB_RIGHT_MISSING;
    if (strstr(error, "' command") || strstr(error, "this command"))
        return EVB_RIGHT_COMMAND;
    return strstr(error, "channel") ? EVB_RIGHT_CHANNEL : EVB_RIGHT_BOTH;
}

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
        evb_buf_text(out, " (word for word)");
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

static const struct {
    const char *command, *loss;
} table[EVB_LACKS] = {
    [EVB_LACK_NAME] = {"client|setname", "CLIENT LIST shows no name"},
    [EVB_LACK_PING] = {"ping", "its refusals count as answers"},
    [EVB_LACK_ROLE] = {"hello", "a master that turns replica is not noticed"},
    [EVB_LACK_UNSUBSCRIBE] = {"unsubscribe",
                              "Redis keeps sending the events of ended subscriptions"},
    [EVB_LACK_PUNSUBSCRIBE] = {"punsubscribe",
                               "Redis keeps sending the events of ended subscriptions"},
    [EVB_LACK_FENCE] = {"", "delivery is not proven, answers alone show that the link lives"},
    [EVB_LACK_GROUPS] = {"", "this process does not know which types have groups, and what is not "
                             "kept in the history may pass them by"},
    [EVB_LACK_CONTROL] = {"", "new groups are known with a heartbeat only"},
    [EVB_LACK_CLUSTER] = {"cluster|info", "it is not known whether this Redis Cluster has several "
                                          "masters, which history, groups, claims and leaders "
                                          "do not work with"},
};

void evb_lacks_tell(struct evb_lacks *lacks, enum evb_lack lack, const char *words)
{
    unsigned bit = 1U << lack;
    if (!(lacks->told & bit))
        evb_log(lacks->log, EVBUS_LOG_WARNING, "redis: %s; without it %s", words, table[lack].loss);
    lacks->told |= bit;
}

void evb_lacks_refused(struct evb_lacks *lacks, enum evb_lack lack, const char *error)
{
    char words[EVB_RIGHT_TEXT];
    bool missing = evb_acl_right(error) == EVB_RIGHT_MISSING;
    struct evb_need need = {missing ? EVB_RIGHT_MISSING : EVB_RIGHT_COMMAND, table[lack].command,
                            EVB_CHANNEL_EXACT, "", 0};
    evb_acl_name(words, sizeof words, &need);
    evb_lacks_tell(lacks, lack, words);
}
