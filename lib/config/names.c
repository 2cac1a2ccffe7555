/* names.c - see names.h. */
#include "config/names.h"
#include "base/ascii.h"
#include "base/err.h"
#include "config/config.h"
#include "config/option.h"
#include <stdio.h>
#include <string.h>

enum { NAME_ROOM = 128 };

int evb_config_find_alias(const char *variable)
{
    size_t length = strlen(variable);

    for (int i = 0; i < EVB_CFG_COUNT; i++)
        for (const char *alias = evb_config_aliases((enum evb_cfg)i); *alias;) {
            size_t end = strcspn(alias, " ");
            if (end == length && memcmp(alias, variable, length) == 0)
                return i;
            alias += end + (alias[end] == ' ');
        }
    return -1;
}

/* The aliases have the words of other clients: "redis.ssl" is REDIS_SSL, and "host" REDIS_HOST. */
static int guess_by_alias(const char *name)
{
    static const char prefix[] = "REDIS_";
    char variable[NAME_ROOM];

    snprintf(variable, sizeof variable, "%s%s", prefix, name);
    for (char *p = variable; *p; p++)
        *p = *p == '.' ? '_' : evb_ascii_upper(*p);
    int id = evb_config_find_alias(variable + strlen(prefix));
    return id >= 0 ? id : evb_config_find_alias(variable);
}

/* An abbreviation comes first, because "redis.pass" is nearer to "redis.path" than to
 * "redis.password". */
static int guess_by_spelling(const char *name)
{
    const char *keys[EVB_CFG_COUNT];
    char suffix[NAME_ROOM];
    const char *key = suffix + 1;

    snprintf(suffix, sizeof suffix, ".%s", name);
    for (char *p = suffix; *p; p++)
        *p = *p == '_' ? '.' : evb_ascii_lower(*p);
    for (int i = 0; i < EVB_CFG_COUNT; i++) {
        keys[i] = evbus_config_key(i);
        if (strcmp(keys[i], key) == 0)
            return i;
    }
    for (int i = 0; i < EVB_CFG_COUNT && strchr(key, '.'); i++)
        if (strncmp(keys[i], key, strlen(key)) == 0)
            return i;

    const char *nearest = evb_nearest(key, keys, EVB_CFG_COUNT);
    for (int i = 0; i < EVB_CFG_COUNT; i++)
        if (nearest ? keys[i] == nearest : evb_ends_with(keys[i], suffix))
            return i;
    return -1;
}

int evb_config_guess(const char *name)
{
    int id = guess_by_alias(name);
    return id >= 0 ? id : guess_by_spelling(name);
}

int evb_config_find(const char *label, const char *key)
{
    /* A value may follow these characters, as in "redis.password: secret=". */
    size_t length =
        strspn(key, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-");
    const char *more = key[length] ? "..." : "";
    char shown[EVB_SHOWN];

    for (int i = 0; i < EVB_CFG_COUNT; i++)
        if (strcmp(key, evbus_config_key(i)) == 0)
            return i;
    evb_shown(shown, key, length);
    int meant = evb_config_guess(shown);
    if (meant >= 0)
        return evb_fail(EVBUS_EINVAL, "%ssetting \"%s%s\" is unknown; the nearest is \"%s\"", label,
                        shown, more, evbus_config_key(meant));
    return evb_fail(EVBUS_EINVAL,
                    "%ssetting \"%s%s\" is unknown; `evbus config` lists the settings", label,
                    shown, more);
}
