/*
 * config_conflicts.c - compares the sources of settings. A bus does not open if one server would
 * get the password or database of another, or if another program's variable turns off Redis or TLS.
 * Other overrides by such variables, ignored PEM text and double quotes in names cause warnings,
 * which config_load.c renews after each change. A message names origins, never values.
 */
#include "base/alloc.h"
#include "base/ascii.h"
#include "base/err.h"
#include "base/json.h"
#include "base/list.h"
#include "config/config_value.h"
#include "config/hosts.h"
#include <stdio.h>
#include <string.h>

enum { WARNING_TEXT = 800 };

/* The origin "set", which dumps show, would be unclear in a message. */
static const char *shown(const char *origin)
{
    return strcmp(origin, "set") == 0 ? "the program" : origin;
}

/* ---- servers ---- */

/* Where these settings name their server; NULL: they name none. Accepts NULL. */
static const char *server_origin(const evbus_config *config)
{
    if (!config)
        return NULL;
    enum evb_cfg id = evb_config_server_setting(config);
    if (evb_config_is_set(config, id) || evb_config_is_set(config, EVB_CFG_REDIS_URL))
        return evb_config_origin(config, id);
    return NULL;
}

static bool names_port(const evbus_config *layer)
{
    return evb_config_is_set(layer, EVB_CFG_REDIS_PORT) ||
           evb_config_is_set(layer, EVB_CFG_REDIS_URL);
}

static bool names_other_port(const evbus_config *config, const evbus_config *layer)
{
    return names_port(layer) && evb_config_server_setting(config) == EVB_CFG_REDIS_HOST &&
           evb_config_number(layer, EVB_CFG_REDIS_PORT) !=
               evb_config_number(config, EVB_CFG_REDIS_PORT);
}

/* The effective setting by which the server differs from the layer's; EVB_CFG_COUNT: none. */
static enum evb_cfg find_server_difference(const evbus_config *config, const evbus_config *layer)
{
    enum evb_cfg id = evb_config_server_setting(config);

    if (server_origin(layer) &&
        (id != evb_config_server_setting(layer) ||
         !evb_ascii_equal(evb_config_text(config, id), evb_config_text(layer, id))))
        return id;
    return names_other_port(config, layer) ? EVB_CFG_REDIS_PORT : EVB_CFG_COUNT;
}

bool evb_config_names_other_server(const evbus_config *program, const evbus_config *other)
{
    const enum evb_cfg master = EVB_CFG_SENTINEL_MASTER;
    enum evb_cfg id = find_server_difference(program, other);

    if (id != EVB_CFG_COUNT)
        return id != EVB_CFG_REDIS_PORT || names_port(program);
    if (!server_origin(other))
        return names_port(other) && evb_config_server_setting(program) != EVB_CFG_REDIS_HOST;
    return evb_config_is_set(program, master) && evb_config_is_set(other, master) &&
           strcmp(evb_config_text(program, master), evb_config_text(other, master)) != 0;
}

/* Whether the effective value is the one that this layer has. */
static bool comes_from(const evbus_config *config, int layer, enum evb_cfg id)
{
    const evbus_config *own = config->layers[layer];

    return own && (own->values[id].rank || evb_config_is_set(own, id)) &&
           strcmp(evb_config_origin(config, id), evb_config_origin(own, id)) == 0;
}

/* ---- aliases ---- */

/* NULL if there is no file, or if it has memory://, which a deployment is expected to override. */
static const evbus_config *binding_file(const evbus_config *config)
{
    const evbus_config *file = config->layers[EVB_LAYER_FILE];

    return file && !evb_config_uses_memory(file) ? file : NULL;
}

static bool differs(const evbus_config *config, const evbus_config *file, enum evb_cfg id)
{
    if (id == EVB_CFG_SENTINEL_MASTER || id == EVB_CFG_TLS_CA_FILE)
        return strcmp(evb_config_text(config, id), evb_config_text(file, id)) != 0;
    if (id == EVB_CFG_BUS_MODE && file->values[id].number == EVB_MODE_AUTO)
        return false;
    return evb_config_number(config, id) != evb_config_number(file, id);
}

static bool alias_overrides(const evbus_config *config, enum evb_cfg id)
{
    const evbus_config *file = binding_file(config);

    if (!file || !comes_from(config, EVB_LAYER_ALIAS, id))
        return false;
    bool is_implied = id == EVB_CFG_REDIS_DB && evb_config_is_set(file, EVB_CFG_REDIS_URL);
    return (is_implied || evb_config_is_set(file, id)) && differs(config, file, id);
}

static void describe_override(char *out, const char *alias, const char *what, const char *origin)
{
    snprintf(out, WARNING_TEXT,
             "%s overrides %s from %s: if that variable belongs to another program, unset it or "
             "give the bus's value in an EVBUS_ variable",
             alias, what, origin);
}

static void check_setting(const evbus_config *config, enum evb_cfg id, char *out)
{
    if (!out[0] && alias_overrides(config, id))
        describe_override(out, evb_config_origin(config, id), evbus_config_key((int)id),
                          evb_config_origin(binding_file(config), id));
}

/* Accepts NULL for `source`. */
static void check_turned_off(const evbus_config *config, const evbus_config *source, char *out)
{
    if (!out[0] && evb_config_is_local(config) &&
        comes_from(config, EVB_LAYER_ALIAS, EVB_CFG_BUS_MODE) && server_origin(source) &&
        evb_config_wants_redis(source))
        snprintf(out, WARNING_TEXT,
                 "%s turns Redis off, although %s names a server: set EVBUS_BUS_MODE to hybrid, "
                 "or to local-only if that is intended",
                 evb_config_origin(config, EVB_CFG_BUS_MODE), shown(server_origin(source)));
}

static void check_mode(const evbus_config *config, char *out)
{
    check_turned_off(config, config->layers[EVB_LAYER_ENV], out);
    check_turned_off(config, binding_file(config), out);
    check_setting(config, EVB_CFG_BUS_MODE, out);
}

/* REDIS_ENABLED may be a cache's switch, whereas ENABLE_REDIS_EVENTS is meant for a bus. */
static void check_shared_switch(const evbus_config *config, char *out)
{
    if (config->values[EVB_CFG_BUS_MODE].rank / 2 != EVB_LAYER_ALIAS ||
        strcmp(evb_config_origin(config, EVB_CFG_BUS_MODE), "REDIS_ENABLED") != 0 ||
        evb_config_uses_memory(config))
        return;
    for (int layer = EVB_LAYER_CODE; layer > EVB_LAYER_ALIAS; layer--)
        check_turned_off(config, config->layers[layer], out);
}

static void check_server(const evbus_config *config, char *out)
{
    const evbus_config *file = binding_file(config);
    enum evb_cfg id = file ? find_server_difference(config, file) : EVB_CFG_COUNT;

    if (id != EVB_CFG_COUNT && comes_from(config, EVB_LAYER_ALIAS, id))
        describe_override(out, evb_config_origin(config, id), "the server",
                          id == EVB_CFG_REDIS_PORT ? evb_config_origin(file, id)
                                                   : server_origin(file));
    if (evb_config_server_setting(config) == EVB_CFG_SENTINEL_HOSTS)
        check_setting(config, EVB_CFG_SENTINEL_MASTER, out);
    check_setting(config, EVB_CFG_REDIS_DB, out);
}

static void check_tls(const evbus_config *config, char *out)
{
    if (evb_config_uses_memory(config))
        return;
    check_setting(config, EVB_CFG_TLS_ENABLED, out);
    if (evb_config_number(config, EVB_CFG_TLS_ENABLED) &&
        !evb_config_is_set(config, EVB_CFG_TLS_CA_PEM))
        check_setting(config, EVB_CFG_TLS_CA_FILE, out);
}

/* A higher URL decides on TLS by itself, and a socket needs none. */
static void check_downgrade(const evbus_config *config, char *out)
{
    if (!out[0] && alias_overrides(config, EVB_CFG_TLS_ENABLED) &&
        !evb_config_number(config, EVB_CFG_TLS_ENABLED) &&
        config->values[EVB_CFG_REDIS_URL].rank / 2 <= EVB_LAYER_ALIAS &&
        evb_config_server_setting(config) != EVB_CFG_REDIS_PATH)
        snprintf(out, WARNING_TEXT,
                 "%s turns off the TLS that %s asks for: unset that variable, or set "
                 "EVBUS_TLS_ENABLED to yes, or to no if that is intended",
                 evb_config_origin(config, EVB_CFG_TLS_ENABLED),
                 evb_config_origin(binding_file(config), EVB_CFG_TLS_ENABLED));
}

/* ---- PEM text ---- */

/* A stronger source replaces the text on purpose, unless it is another program's variable. */
static void check_replaced_pem(const evbus_config *config, enum evb_cfg id, char *out)
{
    enum evb_cfg file_id = evb_config_file_form(id);
    const struct value *pem = &config->values[id], *file = &config->values[file_id];
    bool is_intended = evb_config_is_stronger(file, pem) && file->rank / 2 != EVB_LAYER_ALIAS;

    if (!evb_config_is_set(config, id) && !is_intended)
        snprintf(out, WARNING_TEXT, "%s (%s) is ignored, because %s is set too (%s): remove one",
                 evbus_config_key((int)id), pem->origin, evbus_config_key((int)file_id),
                 file->origin);
}

static void check_pem(const evbus_config *config, char *out)
{
    if (evb_config_uses_memory(config))
        return;

    for (enum evb_cfg id = EVB_CFG_TLS_CA_PEM; id <= EVB_CFG_TLS_KEY_PEM && !out[0]; id++) {
        const struct value *pem = &config->values[id];
        if (!pem->given)
            continue;
        if (evb_config_uses_tls(config))
            check_replaced_pem(config, id, out);
        else if (pem->rank / 2 == EVB_LAYER_PREFIX &&
                 !evb_config_is_set(config, EVB_CFG_TLS_ENABLED))
            snprintf(out, WARNING_TEXT,
                     "%s (%s) is ignored, because TLS is off: set tls.enabled=yes (or no, if that "
                     "is intended)",
                     evbus_config_key((int)id), pem->origin);
    }
}

/* ---- another server's password or database ---- */

static void check_owner(const evbus_config *config, enum evb_cfg id, char *out)
{
    int layer = config->values[id].rank / 2;
    const evbus_config *owner = config->layers[layer];

    if (out[0] || !evb_config_is_set(config, id) || !comes_from(config, layer, id) ||
        !server_origin(owner) || evb_config_uses_memory(owner) || evb_config_uses_memory(config))
        return;
    enum evb_cfg server = find_server_difference(config, owner);
    if (server == EVB_CFG_COUNT || comes_from(config, layer, server))
        return;
    snprintf(out, WARNING_TEXT,
             "%s (%s) belongs to one server (%s), but is used for another (%s): give the "
             "server, its password and its database in one source, or set auth.shared=yes",
             evbus_config_key((int)id), shown(evb_config_origin(config, id)),
             shown(server_origin(owner)), shown(evb_config_origin(config, server)));
}

/* REDIS_HOST and REDIS_PORT override REDIS_URL within one layer, which check_owner() cannot see. */
static void check_url_part(const evbus_config *config, enum evb_cfg part, char *out)
{
    if (out[0] || !evb_config_is_set(config, part) || !comes_from(config, EVB_ALIAS_URL, part) ||
        evb_config_server_setting(config) != EVB_CFG_REDIS_HOST)
        return;
    enum evb_cfg id = find_server_difference(config, config->layers[EVB_ALIAS_URL]);
    if (id != EVB_CFG_COUNT)
        snprintf(out, WARNING_TEXT,
                 "%s %s of %s to another %s: unset one of them, or put the bus's server, password "
                 "and database in EVBUS_REDIS_URL",
                 shown(evb_config_origin(config, id)),
                 part == EVB_CFG_REDIS_DB ? "moves the database" : "sends the password",
                 evb_config_origin(config, part), id == EVB_CFG_REDIS_PORT ? "port" : "host");
}

/* The setting that has the password. The word in redis://word@host may be one. */
static enum evb_cfg password_setting(const evbus_config *config)
{
    if (evb_config_is_set(config, EVB_CFG_REDIS_PASSWORD_FILE))
        return EVB_CFG_REDIS_PASSWORD_FILE;
    return evb_config_user_warning(config) ? EVB_CFG_REDIS_USERNAME : EVB_CFG_REDIS_PASSWORD;
}

static void check_password(const evbus_config *config, char *out)
{
    if (!config->password_fn) {
        check_owner(config, password_setting(config), out);
        check_url_part(config, password_setting(config), out);
    }
    if (evb_config_server_setting(config) == EVB_CFG_SENTINEL_HOSTS)
        check_owner(config, EVB_CFG_SENTINEL_PASSWORD, out);
}

static void check_database_and_port(const evbus_config *config, char *out)
{
    if (evb_config_number(config, EVB_CFG_REDIS_DB) != 0) {
        check_owner(config, EVB_CFG_REDIS_DB, out);
        check_url_part(config, EVB_CFG_REDIS_DB, out);
    }
    if (evb_config_server_setting(config) == EVB_CFG_REDIS_HOST &&
        evb_config_number(config, EVB_CFG_REDIS_PORT) != EVB_REDIS_PORT &&
        comes_from(config, EVB_LAYER_ALIAS, EVB_CFG_REDIS_PORT))
        check_owner(config, EVB_CFG_REDIS_PORT, out);
}

/* ---- double quotes ---- */

static void check_quotes(const evbus_config *config, char *out)
{
    static const enum evb_cfg ids[] = {EVB_CFG_KEY_PREFIX,        EVB_CFG_CHANNEL_PREFIX,
                                       EVB_CFG_CLAIM_PREFIX,      EVB_CFG_REDIS_USERNAME,
                                       EVB_CFG_SENTINEL_USERNAME, EVB_CFG_SENTINEL_MASTER,
                                       EVB_CFG_GROUP_CONSUMER,    EVB_CFG_BUS_NAME};

    for (size_t i = 0; i < EVB_COUNT(ids) && !out[0]; i++) {
        const char *text = evb_config_text(config, ids[i]);
        if (text[0] == '"' && evb_ends_with(text + 1, "\"") && !config->values[ids[i]].is_quoted)
            snprintf(out, WARNING_TEXT,
                     "double quotes are part of %s (%s): remove them, or if they are intended, "
                     "write '\"VALUE\"' in a settings file",
                     evbus_config_key((int)ids[i]), evb_config_origin(config, ids[i]));
    }
}

/* An empty redis.url asks for a local bus, too. */
static void check_stray_address(const evbus_config *config, char *out)
{
    if (config->stray_address[0] && !evb_config_wants_redis(config) &&
        !evb_config_is_local(config) && !config->values[EVB_CFG_REDIS_URL].rank)
        snprintf(out, WARNING_TEXT,
                 "%s holds a Redis URL but is not a setting, so the bus would run without Redis: "
                 "rename it to EVBUS_REDIS_URL, or set bus.mode=local-only",
                 config->stray_address);
}

int evb_config_check_sources(const evbus_config *config)
{
    char text[WARNING_TEXT] = "";
    bool has_server = evb_config_wants_redis(config) && !evb_config_uses_memory(config);

    check_shared_switch(config, text);
    check_stray_address(config, text);
    if (has_server)
        check_downgrade(config, text);
    if (has_server && !evb_config_number(config, EVB_CFG_AUTH_SHARED)) {
        check_password(config, text);
        check_database_and_port(config, text);
    }
    evb_text_tame(text);
    return text[0] ? evb_fail(EVBUS_EINVAL, "%s", text) : 0;
}

int evb_config_find_conflicts(evbus_config *draft)
{
    static const struct {
        enum evb_cfg_warning warning;
        void (*check)(const evbus_config *config,
                      char *out); /* leaves `out` empty if all is well */
    } checks[] = {{EVB_WARNING_ALIAS_MODE, check_mode},
                  {EVB_WARNING_ALIAS_SERVER, check_server},
                  {EVB_WARNING_ALIAS_TLS, check_tls},
                  {EVB_WARNING_PEM, check_pem},
                  {EVB_WARNING_QUOTES, check_quotes}};
    bool wants_redis = evb_config_wants_redis(draft);

    for (size_t i = 0; i < EVB_COUNT(checks); i++) {
        char text[WARNING_TEXT] = "", *copy = NULL;
        if (wants_redis || checks[i].warning == EVB_WARNING_ALIAS_MODE ||
            checks[i].warning == EVB_WARNING_QUOTES)
            checks[i].check(draft, text);
        evb_text_tame(text);
        if (text[0] && !(copy = evb_strdup(text)))
            return evb_fail_memory();
        evb_config_warn(draft, checks[i].warning, copy);
    }
    return 0;
}

const char *evb_config_urgent_warning(const evbus_config *config, enum evb_cfg_warning which)
{
    switch (which) {
    case EVB_WARNING_UNKNOWN:
        return config->has_misspelt_variable ? evb_config_warning(config, which) : NULL;
    case EVB_WARNING_FILE: /* programs try optional files */
    case EVB_WARNING_SHARED:
    case EVB_WARNING_FOREIGN:
    case EVB_WARNING_VERIFY:
    case EVB_WARNING_MASTER:
    case EVB_WARNING_MEMORY:
        return NULL;
    default:
        return evb_config_warning(config, which);
    }
}
