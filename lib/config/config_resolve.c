/*
 * config_resolve.c - decides which stored value or default counts for each setting, and which
 * warnings apply as a result. Not locked: one thread at a time.
 */
#include "base/err.h"
#include "base/list.h"
#include "config/config_value.h"
#include "config/mistakes.h"
#include "config/url.h"
#include <string.h>

#define MASK "****"

static const enum evb_cfg ignored[] = {EVB_CFG_REDIS_POOL_SIZE, EVB_CFG_REDIS_MAX_RETRIES};

/* The first excludes the second; the one said in the higher layer counts. */
static const struct {
    enum evb_cfg id, other;
} rivals[] = {{EVB_CFG_REDIS_PATH, EVB_CFG_REDIS_HOST},
              {EVB_CFG_REDIS_PATH, EVB_CFG_SENTINEL_HOSTS},
              {EVB_CFG_SENTINEL_HOSTS, EVB_CFG_REDIS_HOST},
              {EVB_CFG_SENTINEL_HOSTS, EVB_CFG_REDIS_PATH},
              {EVB_CFG_SENTINEL_HOSTS, EVB_CFG_CLUSTER_NODES},
              {EVB_CFG_REDIS_PATH, EVB_CFG_CLUSTER_NODES},
              {EVB_CFG_CLUSTER_NODES, EVB_CFG_REDIS_HOST},
              {EVB_CFG_CLUSTER_NODES, EVB_CFG_REDIS_PATH},
              {EVB_CFG_CLUSTER_NODES, EVB_CFG_SENTINEL_HOSTS},
              {EVB_CFG_REDIS_PASSWORD_FILE, EVB_CFG_REDIS_PASSWORD}};

static bool is_fallback(const evbus_config *config, enum evb_cfg id)
{
    return config->values[id].rank / 2 == EVB_LAYER_FALLBACK;
}

/* The value of redis.path or redis.url that selects memory://. NULL: there is none, or a stronger
 * source names a server. A server from the same source loses, so that a test cannot reach it. */
static const struct value *memory_value(const evbus_config *config)
{
    const struct value *path = &config->values[EVB_CFG_REDIS_PATH];
    const struct value *memory =
        evb_url_is_memory(path->text) ? path : &config->values[EVB_CFG_REDIS_URL];

    if (!evb_url_is_memory(memory->text) || evb_config_is_stronger(path, memory))
        return NULL;
    for (int i = EVB_CFG_REDIS_HOST; i <= EVB_CFG_CLUSTER_NODES; i++)
        if (evb_config_names_server((enum evb_cfg)i) && config->values[i].given &&
            evb_config_is_stronger(&config->values[i], memory))
            return NULL;
    return memory;
}

bool evb_config_uses_memory(const evbus_config *config)
{
    return memory_value(config) != NULL;
}

/* With memory://, the settings that only a real server needs keep their defaults. */
static bool is_void_in_memory(const evbus_config *config, enum evb_cfg id)
{
    switch (id) {
    case EVB_CFG_REDIS_HOST:
    case EVB_CFG_REDIS_PORT:
    case EVB_CFG_REDIS_USERNAME:
    case EVB_CFG_REDIS_PASSWORD:
    case EVB_CFG_REDIS_PASSWORD_FILE:
    case EVB_CFG_PUBLISH_REPLICAS:
        return memory_value(config);
    default:
        return ((id >= EVB_CFG_SENTINEL_HOSTS && id <= EVB_CFG_CLUSTER_NODES) ||
                (id >= EVB_CFG_TLS_ENABLED && id <= EVB_CFG_TLS_MIN_VERSION)) &&
               memory_value(config);
    }
}

/* The stored value of a setting, or for redis.path the memory:// URL that replaces it. */
static const struct value *value_of(const evbus_config *config, enum evb_cfg id)
{
    const struct value *memory = id == EVB_CFG_REDIS_PATH ? memory_value(config) : NULL;

    return memory ? memory : &config->values[id];
}

static bool counts(const evbus_config *config, enum evb_cfg id);

/* A fallback must not change or contradict a server that another source describes. */
static bool is_unused_fallback(const evbus_config *config, enum evb_cfg id)
{
    if (!is_fallback(config, id))
        return false;
    if (id == EVB_CFG_SENTINEL_HOSTS)
        return config->values[EVB_CFG_REDIS_PORT].given;
    if (id == EVB_CFG_SENTINEL_MASTER)
        return !counts(config, EVB_CFG_SENTINEL_HOSTS);
    return config->values[EVB_CFG_REDIS_URL].given || counts(config, EVB_CFG_REDIS_PATH);
}

static bool counts(const evbus_config *config, enum evb_cfg id)
{
    if (id == EVB_CFG_REDIS_PATH && memory_value(config))
        return true;
    if (is_void_in_memory(config, id) || evb_config_loses_to_other_form(config, id))
        return false;
    for (size_t i = 0; i < EVB_COUNT(rivals); i++) {
        const struct value *other = &config->values[rivals[i].other];
        if (rivals[i].id == id && other->given && other->rank > config->values[id].rank)
            return false;
    }
    return config->values[id].given && !is_unused_fallback(config, id);
}

enum evb_cfg evb_config_server_setting(const evbus_config *config)
{
    static const enum evb_cfg ids[] = {EVB_CFG_CLUSTER_NODES, EVB_CFG_SENTINEL_HOSTS,
                                       EVB_CFG_REDIS_PATH};

    for (size_t i = 0; i < EVB_COUNT(ids); i++)
        if (counts(config, ids[i]))
            return ids[i];
    return EVB_CFG_REDIS_HOST;
}

/* For redis.port: the value of redis.host, if the port is taken from there. Otherwise NULL. */
static const struct value *host_with_port(const evbus_config *config, enum evb_cfg id)
{
    const struct value *host = &config->values[EVB_CFG_REDIS_HOST];

    return id == EVB_CFG_REDIS_PORT && host->implied.port && host->rank > config->values[id].rank &&
                   !memory_value(config)
               ? host
               : NULL;
}

static bool is_ignored(enum evb_cfg id)
{
    for (size_t i = 0; i < EVB_COUNT(ignored); i++)
        if (ignored[i] == id)
            return true;
    return false;
}

static int64_t mode_resolve(const evbus_config *config)
{
    int64_t mode = config->values[EVB_CFG_BUS_MODE].number;

    if (mode != EVB_MODE_AUTO)
        return mode;
    for (int i = 0; i < EVB_CFG_COUNT; i++)
        if ((strncmp(evb_config_rows[i].option.name, "redis.", 6) == 0 ||
             strncmp(evb_config_rows[i].option.name, "sentinel.", 9) == 0 ||
             i == EVB_CFG_CLUSTER_NODES) &&
            !is_ignored((enum evb_cfg)i) && config->values[i].given &&
            !is_unused_fallback(config, (enum evb_cfg)i))
            return EVB_MODE_HYBRID;
    return EVB_MODE_LOCAL;
}

/* redis://word@host, and no other setting has a password: the word may be one. */
static bool user_is_doubtful(const evbus_config *config)
{
    return config->values[EVB_CFG_REDIS_USERNAME].masked && !config->password_fn &&
           !memory_value(config) && !config->values[EVB_CFG_REDIS_PASSWORD].given &&
           !counts(config, EVB_CFG_REDIS_PASSWORD_FILE);
}

const char *evb_config_text(const evbus_config *config, enum evb_cfg id)
{
    static const char *const modes[] = {
        [EVB_MODE_HYBRID] = "hybrid",
        [EVB_MODE_LOCAL] = "local-only",
        [EVB_MODE_REDIS] = "redis-only",
    };

    if (id == EVB_CFG_BUS_MODE)
        return modes[mode_resolve(config)];
    if (host_with_port(config, id))
        return host_with_port(config, id)->implied.port_text;
    if (counts(config, id))
        return value_of(config, id)->text;
    if (id == EVB_CFG_BUS_NAME)
        return config->program[0] ? config->program : "evbus";
    const char *by_format = evb_config_format_default(config, id);
    if (by_format)
        return by_format;
    if (id == EVB_CFG_CLAIM_PREFIX)
        return config->claims;
    /* A user without password accepts any. As a password, the word is guarded like one. */
    if (id == EVB_CFG_REDIS_PASSWORD && user_is_doubtful(config))
        return config->values[EVB_CFG_REDIS_USERNAME].text;
    return id == EVB_CFG_CHANNEL_PREFIX ? config->channels : evb_config_rows[id].def;
}

int64_t evb_config_number(const evbus_config *config, enum evb_cfg id)
{
    if (host_with_port(config, id))
        return host_with_port(config, id)->implied.port;
    if (is_unused_fallback(config, id) || is_void_in_memory(config, id))
        return evb_config_default_number(id);
    return id == EVB_CFG_BUS_MODE ? mode_resolve(config) : config->values[id].number;
}

bool evb_config_is_set(const evbus_config *config, enum evb_cfg id)
{
    return counts(config, id) || host_with_port(config, id);
}

bool evb_config_refuses_redis(const evbus_config *config)
{
    return config->values[EVB_CFG_BUS_MODE].number == EVB_MODE_LOCAL;
}

bool evb_config_wants_redis(const evbus_config *config)
{
    return mode_resolve(config) != EVB_MODE_LOCAL;
}

bool evb_config_uses_tls(const evbus_config *config)
{
    return evb_config_number(config, EVB_CFG_TLS_ENABLED) ||
           (counts(config, EVB_CFG_SENTINEL_HOSTS) &&
            evb_config_number(config, EVB_CFG_SENTINEL_TLS) == EVB_SENTINEL_TLS_YES);
}

evbus_password_fn evb_config_password_fn(const evbus_config *config, void **user)
{
    *user = config->password_user;
    return memory_value(config) ? NULL : config->password_fn;
}

static bool url_asks(const evbus_config *config, unsigned what)
{
    return config->values[EVB_CFG_REDIS_URL].implied.asks & what;
}

/* A URL is often shared with other programs: what they go without is not given up here. */
static const char *verify_warning(const evbus_config *config)
{
    if (!url_asks(config, EVB_URL_NO_VERIFY) || config->values[EVB_CFG_TLS_VERIFY].rank % 2)
        return NULL;
    return "redis.url: a parameter that turns certificate verification off is ignored; set "
           "tls.ca.file for a private CA, or set tls.verify to ca or none";
}

/* Sentinels that a higher source has replaced on purpose are no mistake. */
static const char *master_warning(const evbus_config *config)
{
    bool hosts = is_fallback(config, EVB_CFG_SENTINEL_HOSTS)
                     ? counts(config, EVB_CFG_SENTINEL_HOSTS)
                     : config->values[EVB_CFG_SENTINEL_HOSTS].given;
    if (hosts || !config->values[EVB_CFG_SENTINEL_MASTER].given || evb_config_is_local(config) ||
        memory_value(config))
        return NULL;
    return "sentinel.master is set, but no Sentinel is used, so the bus cannot follow a failover: "
           "set sentinel.hosts (REDIS_SENTINELS)";
}

static const char *no_redis_warning(const evbus_config *config)
{
    if (!evb_config_number(config, EVB_CFG_HEALTH_REQUIRE_REDIS) ||
        evb_config_wants_redis(config) || evb_config_is_local(config))
        return NULL;
    return "health.require.redis=yes, but no Redis is configured, so the process is not ready: "
           "set redis.url (EVBUS_REDIS_URL), or bus.mode=local-only";
}

const char *evb_config_warning(const evbus_config *config, enum evb_cfg_warning which)
{
    /* With channels of its own, a system is meant to be apart from others on this Redis. */
    bool parted =
        config->values[EVB_CFG_CHANNEL_PREFIX].given && !config->values[EVB_CFG_KEY_PREFIX].given &&
        !evb_config_format_default(config, EVB_CFG_KEY_PREFIX) && evb_config_wants_redis(config);
    if (which == EVB_WARNING_VERIFY)
        return verify_warning(config);
    if (which == EVB_WARNING_MASTER)
        return master_warning(config);
    if (which == EVB_WARNING_NO_REDIS)
        return no_redis_warning(config);
    if (which == EVB_WARNING_MEMORY || which == EVB_WARNING_SERVER) {
        bool applies = which == (memory_value(config) ? EVB_WARNING_MEMORY : EVB_WARNING_SERVER);
        return applies && evb_config_wants_redis(config) ? config->warnings[which] : NULL;
    }
    if (which == EVB_WARNING_SET || which == EVB_WARNING_FILE || which == EVB_WARNING_JOINED)
        return evb_mistakes_first(config->mistakes, (int)which);
    if (which != EVB_WARNING_SHARED)
        return config->warnings[which];
    return parted ? "channel.prefix without key.prefix: the history, groups and leaders are shared "
                    "with all other buses of this Redis; set key.prefix, too, in all processes at "
                    "once"
                  : NULL;
}

const char *evb_config_user_warning(const evbus_config *config)
{
    if (!user_is_doubtful(config))
        return NULL;
    return "redis.url: the word before '@' is taken for a user without password; write a password "
           "as redis://:password@host, and such a user as redis://user:@host";
}

const char *evb_config_ignored(const evbus_config *config, int index)
{
    for (size_t i = 0; i < EVB_COUNT(ignored); i++)
        if (config->values[ignored[i]].given && index-- == 0)
            return evb_config_rows[ignored[i]].help;
    if (url_asks(config, EVB_URL_TUNING) && index-- == 0)
        return "redis.url: other clients' parameters for timeouts, pools and the like have no "
               "effect";
    return index == 0 ? evb_config_user_warning(config) : NULL;
}

const char *evb_config_origin(const evbus_config *config, enum evb_cfg id)
{
    const struct value *host = host_with_port(config, id);
    const char *origin = host ? host->origin : value_of(config, id)->origin;

    if (config->values[id].given && is_void_in_memory(config, id))
        return "ignored with memory://";
    if (is_fallback(config, id) && !counts(config, id))
        return "default";
    return origin ? origin : evb_config_format_default(config, id) ? "wire.format" : "default";
}

/* EVB_LAYER_*; 0: nobody's. */
static int config_layer(const evbus_config *config, enum evb_cfg id)
{
    return config->values[id].rank / 2;
}

const char *evb_config_shared_variable(const evbus_config *config, enum evb_cfg id)
{
    const char *origin = config->values[id].origin;
    int layer = config_layer(config, id);
    bool is_on =
        evb_config_is_text(id) ? evb_config_text(config, id)[0] : evb_config_number(config, id);

    if (!is_on || !origin || layer == EVB_LAYER_FILE)
        return NULL;
    return layer == EVB_LAYER_FALLBACK || strncmp(origin, "REDIS_", 6) == 0 ? origin : NULL;
}

static const char *public_text(const evbus_config *config, enum evb_cfg id)
{
    const char *text = evb_config_text(config, id);
    bool is_user = id == EVB_CFG_REDIS_USERNAME || id == EVB_CFG_SENTINEL_USERNAME;

    if (is_user && strchr(text, ':')) /* perhaps user:password */
        return MASK;
    if (strstr(text, "PRIVATE KEY-----")) /* in the wrong setting */
        return MASK;
    return (evb_config_rows[id].secret || config->values[id].masked) && *text ? MASK : text;
}

const char *evbus_config_get(const evbus_config *config, const char *key)
{
    int id;

    if (!config || !key) {
        evb_fail(EVBUS_EINVAL, "evbus_config_get: %s is NULL", !config ? "config" : "key");
        return NULL;
    }
    id = evb_config_find("", key);
    return id < 0 ? NULL : public_text(config, (enum evb_cfg)id);
}
