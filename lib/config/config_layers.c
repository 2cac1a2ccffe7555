/*
 * config_layers.c - keeps what each source says about the connection, even where a higher one
 * overrides it, and derives the TLS settings from that, so that the order of loading cannot matter.
 * Called by config_load.c.
 */
#include "base/err.h"
#include "config/config_value.h"
#include <string.h>

enum { ORIGIN_SHOWN = 80 }; /* of a longer path, a message has only the file's name */

static bool is_tls(enum evb_cfg id)
{
    return id >= EVB_CFG_TLS_ENABLED && id <= EVB_CFG_TLS_MIN_VERSION;
}

static bool is_about_connection(enum evb_cfg id)
{
    return id == EVB_CFG_BUS_MODE || (id >= EVB_CFG_REDIS_URL && id <= EVB_CFG_TLS_MIN_VERSION);
}

static bool is_from_url(const struct value *value)
{
    return value->rank % 2 == 0;
}

static bool has_higher_url(const evbus_config *config, int layer)
{
    return config->values[EVB_CFG_REDIS_URL].rank / 2 > layer;
}

/* A layer's TLS setting can be void although no higher layer has that setting. */
static bool applies(const evbus_config *config, int layer, const struct value *value)
{
    const struct value *url = &config->values[EVB_CFG_REDIS_URL];

    if (is_from_url(value))
        return value->given && !has_higher_url(config, layer);
    if (!url->given || !evb_config_is_stronger(url, value))
        return true;
    bool is_socket =
        evb_config_server_setting(config) == EVB_CFG_REDIS_PATH && !evb_config_uses_memory(config);
    return layer != EVB_LAYER_FALLBACK && !is_socket;
}

/* The highest value that applies, or NULL. Under a higher URL, an alias that turns TLS off is only
 * the last choice. */
static const struct value *find_tls_value(const evbus_config *config, enum evb_cfg id)
{
    const struct value *last_choice = NULL;

    for (int layer = EVB_LAYER_CODE; layer >= EVB_LAYER_FALLBACK; layer--) {
        if (!config->layers[layer])
            continue;
        const struct value *value = &config->layers[layer]->values[id];
        if (!value->rank || !applies(config, layer, value))
            continue;
        bool is_alias_for_no = id == EVB_CFG_TLS_ENABLED && value->is_alias && !value->number;
        if (!is_alias_for_no || !has_higher_url(config, layer))
            return value;
        last_choice = value;
    }
    return last_choice;
}

static int derive_tls(evbus_config *config)
{
    const struct value *url = &config->values[EVB_CFG_REDIS_URL];
    const struct value unset = {0}, off_by_url = {.origin = url->origin, .rank = url->rank};
    int error = 0;

    for (enum evb_cfg id = EVB_CFG_TLS_ENABLED; is_tls(id) && !error; id++) {
        const struct value *value = find_tls_value(config, id);
        if (!value)
            value = id == EVB_CFG_TLS_ENABLED ? &off_by_url : &unset;
        error = evb_config_copy_value(config, id, value);
    }
    return error;
}

const char *evb_config_tls_origin(const evbus_config *config)
{
    const struct value *value = &config->values[EVB_CFG_TLS_ENABLED];

    if (is_from_url(value))
        return NULL;
    size_t length = strlen(value->origin);
    if (value->rank / 2 == EVB_LAYER_CODE)
        return "the program";
    const char *name = length > ORIGIN_SHOWN ? strrchr(value->origin, '/') : NULL;
    return name ? name + 1 : value->origin;
}

const char *evb_config_user_override(const evbus_config *config)
{
    const enum evb_cfg id = EVB_CFG_REDIS_USERNAME;
    const evbus_config *file = config->layers[EVB_LAYER_FILE];
    const struct value *user = &config->values[id];

    if (!is_from_url(user) || !file || !evb_config_is_set(file, id) ||
        strcmp(evb_config_text(file, id), evb_config_text(config, id)) == 0)
        return NULL;
    return user->rank / 2 == EVB_LAYER_CODE ? "the program" : user->origin;
}

/* An invalid value is an error only if no higher source overrides it. */
static int assign_to_layer(evbus_config *draft, int index, enum evb_cfg id,
                           const struct evb_cfg_source *source, const char *text)
{
    evbus_config **layer = &draft->layers[index];
    struct evb_failure before = evb_failure_keep();

    if (!*layer && !(*layer = evbus_config_new()))
        return EVBUS_ENOMEM;
    (*layer)->files = draft->files;
    int error = evb_config_assign(*layer, id, source, text);
    if (!error)
        (*layer)->values[id].is_alias = source->is_alias;
    bool is_needed = id == EVB_CFG_TLS_ENABLED && !draft->values[id].given;
    if (error != EVBUS_EINVAL || is_needed)
        return error;
    evb_failure_restore(&before);
    return 0;
}

int evb_config_load_value(evbus_config *draft, enum evb_cfg id, const struct evb_cfg_source *source,
                          const char *text)
{
    /* An alias may be meant for another client. One that was loaded before the program set its URL
     * stays, because released programs get their TLS in that way. */
    if (id == EVB_CFG_TLS_ENABLED && source->is_alias && has_higher_url(draft, (int)source->layer))
        return 0;
    int error = evb_config_assign(draft, id, source, text);
    if (error || !is_about_connection(id))
        return error;
    error = assign_to_layer(draft, (int)source->layer, id, source, text);
    if (!error && id == EVB_CFG_REDIS_URL && source->layer == EVB_LAYER_ALIAS)
        error = assign_to_layer(draft, EVB_ALIAS_URL, id, source, text);
    return error ? error : derive_tls(draft);
}
