/* config.h - settings: one table (config_table.h) drives set, environment, URL, file, dump and
 * manual. */
#ifndef EVB_CONFIG_H
#define EVB_CONFIG_H
#include <evbus.h>
#include <stdbool.h>
#include <stdint.h>

#define X(id, key, kind, choices, min, max, def, secret, aliases, help) EVB_CFG_##id,
enum evb_cfg {
#include "config/config_table.h"
    EVB_CFG_COUNT
};
#undef X

enum { EVB_MODE_AUTO, EVB_MODE_HYBRID, EVB_MODE_LOCAL, EVB_MODE_REDIS }; /* bus.mode */
enum { EVB_ROLE_SERVICE, EVB_ROLE_GUEST, EVB_ROLE_OBSERVER };            /* bus.role */
enum { EVB_CHECK_REMOTE, EVB_CHECK_ALWAYS, EVB_CHECK_NEVER };            /* event.check */
/* *.full */
enum { EVB_FULL_DROP_OLDEST, EVB_FULL_DROP_NEWEST, EVB_FULL_REJECT, EVB_FULL_OFF, EVB_FULL_KEEP };
enum { EVB_SENTINEL_TLS_AUTO, EVB_SENTINEL_TLS_YES, EVB_SENTINEL_TLS_NO }; /* sentinel.tls */
enum { EVB_AWAY_RUN, EVB_AWAY_SKIP, EVB_AWAY_WAIT };                       /* claim.away */
enum {
    EVB_FORMAT_OWN,
    EVB_FORMAT_CLOUD,
    EVB_FORMAT_ZKP,
    EVB_FORMAT_ZAZZLE,
    EVB_FORMAT_RISHI,
    EVB_FORMAT_AIPONGE
};                                       /* wire.format */
enum { EVB_FULL_LAG = EVB_FULL_REJECT }; /* queue.full has this in the place of reject */

/* The resolved value, default included. Text is the config's, never NULL; numbers in the table's
 * unit (bytes, milliseconds, count, index of the choice). */
const char *evb_config_text(const evbus_config *config, enum evb_cfg id);
int64_t evb_config_number(const evbus_config *config, enum evb_cfg id);
bool evb_config_is_set(const evbus_config *config,
                       enum evb_cfg id); /* by anyone, not the default */
/* Whether bus.mode is local-only by choice, and not because no setting names a server. */
bool evb_config_refuses_redis(const evbus_config *config);
/* The variable that has turned this setting on, if it may be meant for another Redis client, as
 * REDIS_TLS_ENABLED may. The text is the config's. NULL: it is off, or has another source. */
const char *evb_config_shared_variable(const evbus_config *config, enum evb_cfg id);
/* Where tls.enabled is set: a variable, "file:3" or "the program". NULL: by a URL, or nowhere. */
const char *evb_config_tls_origin(const evbus_config *config);
/* Where a URL has replaced a settings file's redis.username: a variable, "the program", or NULL. */
const char *evb_config_user_override(const evbus_config *config);
/* The choice of a setting that may differ by type, for events of this type (NULL: for most). What
 * is not set comes from wire.format. */
int evb_config_by_type(const evbus_config *config, enum evb_cfg id, const char *type,
                       size_t length);
/* Do the settings fit together? 0, or EVBUS_EINVAL with a sentence. */
int evb_config_check(const evbus_config *config);
/* The program's function that hands out passwords, and its argument; NULL: there is none. */
evbus_password_fn evb_config_password_fn(const evbus_config *config, void **user);
bool evb_config_wants_redis(const evbus_config *config);   /* bus.mode resolved: any redis.* set */
evbus_config *evb_config_copy(const evbus_config *config); /* NULL: all defaults */
/* A sentence for the index-th set key that has no effect in this library, or may have another one
 * than was meant; NULL: no more. */
const char *evb_config_ignored(const evbus_config *config, int index);
/* What is no error and yet to be told to whoever opens a bus with these settings. */
enum evb_cfg_warning {
    EVB_WARNING_SET,     /* evbus_config_set() has failed */
    EVB_WARNING_FILE,    /* evbus_config_load_file() has */
    EVB_WARNING_REFUSED, /* the environment was, and its settings are not in effect */
    EVB_WARNING_UNKNOWN, /* variables of EVBUS_ that are no settings */
    EVB_WARNING_SHARED,  /* keys that others' buses may use as well */
    EVB_WARNING_FOREIGN, /* unprefixed variables whose values cannot be used */
    EVB_WARNING_VERIFY,  /* the URL asks for less verification than there is */
    EVB_WARNING_MASTER,  /* a master name without Sentinels */
    EVB_WARNING_MEMORY,  /* memory:// overrides settings that name a server */
    EVB_WARNING_SERVER,  /* a server overrides the environment's memory:// */
    EVB_WARNING_JOINED,  /* a value seems to contain the next setting */
    EVB_WARNING_QUOTES,  /* double quotes have become part of a name or prefix */

    EVB_WARNING_ALIAS_MODE,   /* an unprefixed alias overrides whether Redis is used */
    EVB_WARNING_ALIAS_SERVER, /* or a file's server */
    EVB_WARNING_ALIAS_TLS,    /* or a file's TLS */
    EVB_WARNING_PEM,          /* PEM text is ignored: TLS is off, or a file replaces it */
    EVB_WARNING_NO_REDIS,     /* readiness requires Redis, but none is configured */
    EVB_WARNING_COUNT
};
const char *evb_config_warning(const evbus_config *config,
                               enum evb_cfg_warning which); /* or NULL */
/* The same, but NULL for those that a healthy program can cause. */
const char *evb_config_urgent_warning(const evbus_config *config, enum evb_cfg_warning which);

/* ---- for config_load.c: where values come from ---- */

/* from low to high; what a higher layer has said stays */
enum evb_cfg_layer {
    EVB_LAYER_FALLBACK = 1, /* variables that count only where no other source decides */
    EVB_LAYER_FILE,
    EVB_LAYER_ALIAS,
    EVB_LAYER_PREFIX,
    EVB_LAYER_ENV,
    EVB_LAYER_CODE
};
struct evb_cfg_source {
    enum evb_cfg_layer layer;
    const char *label;  /* begins an error's sentence */
    const char *origin; /* for the dump */
    bool is_alias;      /* the variable has another program's name, with or without a prefix */
};

/* The key's id, or EVBUS_EINVAL; `label` ("" or "file:3: ") begins the sentence. */
int evb_config_find(const char *label, const char *key);
bool evb_config_is_local(const evbus_config *config); /* bus.mode is set to local-only, not auto */
const char *evb_config_aliases(enum evb_cfg id);      /* separated by spaces */
/* Reads one value into `draft`, a copy to be thrown away on an error; a value that a higher layer
 * has already is not even looked at. */
int evb_config_assign(evbus_config *draft, enum evb_cfg id, const struct evb_cfg_source *source,
                      const char *text);
/* evb_config_assign(), after which the TLS settings of all sources are combined. */
int evb_config_load_value(evbus_config *draft, enum evb_cfg id, const struct evb_cfg_source *source,
                          const char *text);
int evb_config_find_conflicts(evbus_config *draft); /* renews their warnings; 0 or EVBUS_ENOMEM */
/* Withdraws EVB_WARNING_JOINED for a value that was quoted. */
void evb_config_trust_value(evbus_config *config, enum evb_cfg id);
/* Notes EVB_WARNING_JOINED for a valid option string of settings; `label` begins the warning. */
void evb_config_check_pairs(evbus_config *config, const char *label, const char *text);
void evb_config_warn(evbus_config *config, enum evb_cfg_warning which,
                     char *text); /* takes it; NULL: none */

#endif
