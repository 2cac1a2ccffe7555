/* config_check.c - checks that the settings fit together. Called when a bus is opened. */
#include "base/err.h"
#include "base/list.h"
#include "config/config_value.h"
#include "config/url.h"
#include "event/match.h"
#include <stdio.h>
#include <string.h>

/* The origin "set", which dumps show, would say nothing in an error message. */
static const char *shown_origin(const evbus_config *config, enum evb_cfg id)
{
    const char *origin = evb_config_origin(config, id);
    return strcmp(origin, "set") == 0 ? "by the program" : origin;
}

static bool is_from_alias(const evbus_config *config, enum evb_cfg id)
{
    return evb_config_is_set(config, id) && config->values[id].rank / 2 == EVB_LAYER_ALIAS;
}

/* Without TLS, REDIS_TLS_CA is taken for another client's, unless the bus's host or password comes
 * from such a variable too. */
static bool may_own_alias_ca(const evbus_config *config)
{
    enum evb_cfg server = evb_config_server_setting(config);

    return server != EVB_CFG_REDIS_PATH &&
           (is_from_alias(config, server) || is_from_alias(config, EVB_CFG_REDIS_PASSWORD) ||
            is_from_alias(config, EVB_CFG_REDIS_PASSWORD_FILE));
}

/* A program may have its own use for APP_TLS_KEY_PEM, so without TLS that is only a warning. */
static bool is_foreign_pem(const evbus_config *config, enum evb_cfg id)
{
    return evb_config_file_form(id) != EVB_CFG_COUNT &&
           config->values[id].rank / 2 == EVB_LAYER_PREFIX && !evb_config_uses_tls(config);
}

static bool is_given(const evbus_config *config, enum evb_cfg id)
{
    return config->values[id].given && !is_foreign_pem(config, id);
}

static bool has_own_ca(const evbus_config *config)
{
    return config->values[EVB_CFG_TLS_CA_FILE].rank / 2 > EVB_LAYER_ALIAS ||
           is_given(config, EVB_CFG_TLS_CA_PEM);
}

/* A variable that may be meant for something else does not hide what a settings file asks for. */
static bool asks_for_tls(const evbus_config *config, enum evb_cfg id)
{
    const evbus_config *file = config->layers[EVB_LAYER_FILE];
    bool is_in_file = file && evb_config_is_set(file, id);

    if (id == EVB_CFG_TLS_CA_EXTRA || !config->values[id].given)
        return false;
    if (id == EVB_CFG_TLS_CA_FILE && config->values[id].rank / 2 == EVB_LAYER_ALIAS)
        return may_own_alias_ca(config) || is_in_file;
    return !is_foreign_pem(config, id) || is_in_file;
}

static int key_check(const evbus_config *config)
{
    enum evb_cfg key =
        is_given(config, EVB_CFG_TLS_KEY_FILE) ? EVB_CFG_TLS_KEY_FILE : EVB_CFG_TLS_KEY_PEM;

    if (!is_given(config, key) || config->values[EVB_CFG_TLS_CERT_FILE].given ||
        config->values[EVB_CFG_TLS_CERT_PEM].given)
        return 0;
    return evb_fail(EVBUS_EINVAL,
                    "%s (%s) without tls.cert.file or tls.cert.pem: the certificate that the key "
                    "belongs to is missing",
                    evbus_config_key((int)key), shown_origin(config, key));
}

/* Nobody may believe in TLS that is not there. */
static int tls_check(const evbus_config *config)
{
    const struct value *url = &config->values[EVB_CFG_REDIS_URL];
    bool on = evb_config_number(config, EVB_CFG_TLS_ENABLED);
    bool said = evb_config_is_set(config, EVB_CFG_TLS_ENABLED);
    bool sentinels = evb_config_text(config, EVB_CFG_SENTINEL_HOSTS)[0];
    bool cluster = evb_config_text(config, EVB_CFG_CLUSTER_NODES)[0];

    if (on && !sentinels && !cluster && evb_config_text(config, EVB_CFG_REDIS_PATH)[0])
        return evb_fail(EVBUS_EINVAL,
                        "tls.enabled (%s) with redis.path (%s): Redis has no TLS on a Unix socket; "
                        "name a host, or set tls.enabled=no",
                        shown_origin(config, EVB_CFG_TLS_ENABLED),
                        shown_origin(config, EVB_CFG_REDIS_PATH));
    if (!on && url->implied.tls && config->values[EVB_CFG_TLS_ENABLED].rank / 2 == url->rank / 2)
        return evb_fail(
            EVBUS_EINVAL,
            "redis.url (%s) says rediss:// and tls.enabled says no (%s): drop one of them",
            shown_origin(config, EVB_CFG_REDIS_URL), shown_origin(config, EVB_CFG_TLS_ENABLED));
    if (!on && evb_config_uses_tls(config))
        on = said = true; /* the others are for the Sentinels */
    if (config->has_unusable_ca && (on || (!said && may_own_alias_ca(config))) &&
        !has_own_ca(config))
        return evb_fail(EVBUS_EINVAL,
                        "REDIS_TLS_CA is not the path of a file: put PEM text in "
                        "EVBUS_TLS_CA_PEM, or a path in EVBUS_TLS_CA_FILE; or set tls.enabled=no");
    if (!said && url->implied.asks & (EVB_URL_VERIFY | EVB_URL_NO_VERIFY))
        return evb_fail(EVBUS_EINVAL,
                        "redis.url (%s) has a parameter about certificates, but TLS is off: use "
                        "rediss://, or set tls.enabled=no if that is intended",
                        shown_origin(config, EVB_CFG_REDIS_URL));
    for (int i = EVB_CFG_TLS_ENABLED + 1; i <= EVB_CFG_TLS_MIN_VERSION && !said; i++)
        if (asks_for_tls(config, (enum evb_cfg)i))
            return evb_fail(EVBUS_EINVAL,
                            "%s is set (%s), but TLS is off (%s): set tls.enabled=yes (or no, if "
                            "that is intended)",
                            evbus_config_key(i), shown_origin(config, (enum evb_cfg)i),
                            shown_origin(config, EVB_CFG_TLS_ENABLED));
    return key_check(config);
}

static int port_check(const evbus_config *config)
{
    const struct value *host = &config->values[EVB_CFG_REDIS_HOST],
                       *port = &config->values[EVB_CFG_REDIS_PORT];

    if (!host->implied.port || host->rank != port->rank || host->implied.port == port->number)
        return 0;
    return evb_fail(EVBUS_EINVAL,
                    "redis.host (%s) and redis.port (%s) name different ports, %d and %s: remove "
                    "one of them",
                    host->origin, port->origin, host->implied.port, port->text);
}

/* A setting of the Sentinels, and nothing that says where they are. */
static int sentinel_check(const evbus_config *config)
{
    for (int i = EVB_CFG_SENTINEL_HOSTS + 1; i <= EVB_CFG_SENTINEL_TLS; i++)
        if (evb_config_is_set(config, (enum evb_cfg)i) &&
            !config->values[EVB_CFG_SENTINEL_HOSTS].rank)
            return evb_fail(EVBUS_EINVAL,
                            "%s is set (%s), but sentinel.hosts is not: name the Sentinels there",
                            evbus_config_key(i), shown_origin(config, (enum evb_cfg)i));
    return 0;
}

/* The tag in { } that divides the keys among the masters is the library's own. */
static int cluster_check(const evbus_config *config)
{
    static const enum evb_cfg prefixes[] = {EVB_CFG_KEY_PREFIX, EVB_CFG_CHANNEL_PREFIX,
                                            EVB_CFG_CLAIM_PREFIX};

    if (!evb_config_text(config, EVB_CFG_CLUSTER_NODES)[0])
        return 0;
    if (evb_config_text(config, EVB_CFG_SENTINEL_HOSTS)[0])
        return evb_fail(EVBUS_EINVAL,
                        "cluster.nodes (%s) and sentinel.hosts (%s) are both set: a Redis "
                        "Cluster has no Sentinels",
                        shown_origin(config, EVB_CFG_CLUSTER_NODES),
                        shown_origin(config, EVB_CFG_SENTINEL_HOSTS));
    if (evb_config_number(config, EVB_CFG_REDIS_DB))
        return evb_fail(
            EVBUS_EINVAL,
            "redis.db is set (%s) with cluster.nodes (%s): a Redis Cluster has only database 0",
            shown_origin(config, EVB_CFG_REDIS_DB), shown_origin(config, EVB_CFG_CLUSTER_NODES));
    for (size_t i = 0; i < EVB_COUNT(prefixes); i++)
        if (strpbrk(evb_config_text(config, prefixes[i]), "{}"))
            return evb_fail(EVBUS_EINVAL,
                            "%s has a brace (%s): with cluster.nodes (%s) the library appends its "
                            "own hash tag {...}",
                            evbus_config_key(prefixes[i]), shown_origin(config, prefixes[i]),
                            shown_origin(config, EVB_CFG_CLUSTER_NODES));
    return 0;
}

static int exclude_check(const evbus_config *config)
{
    char why[300];

    if (evb_patterns_check(evb_config_text(config, EVB_CFG_HISTORY_EXCLUDE)) == 0)
        return 0;
    snprintf(why, sizeof why, "%s", evbus_last_error());
    return evb_fail(EVBUS_EINVAL, "history.exclude (%s): %s",
                    shown_origin(config, EVB_CFG_HISTORY_EXCLUDE), why);
}

/* In Redis such names are the library's: of entries that no member has in hand. */
static int consumer_check(const evbus_config *config)
{
    if (evb_config_text(config, EVB_CFG_GROUP_CONSUMER)[0] != '(')
        return 0;
    return evb_fail(EVBUS_EINVAL, "group.consumer (%s): a name cannot begin with \"(\"",
                    shown_origin(config, EVB_CFG_GROUP_CONSUMER));
}

static int outbox_check(const evbus_config *config)
{
    if (!evb_config_text(config, EVB_CFG_OUTBOX_FILE)[0] ||
        evb_config_number(config, EVB_CFG_OUTBOX_FULL) != EVB_FULL_OFF)
        return 0;
    return evb_fail(EVBUS_EINVAL,
                    "outbox.full=off (%s) disables the buffering that outbox.file (%s) persists: "
                    "remove one of them",
                    shown_origin(config, EVB_CFG_OUTBOX_FULL),
                    shown_origin(config, EVB_CFG_OUTBOX_FILE));
}

int evb_config_check(const evbus_config *config)
{
    int rc = exclude_check(config);
    if (rc == 0)
        rc = consumer_check(config);
    if (rc == 0)
        rc = evb_config_check_sources(config);
    if (rc != 0 || !evb_config_wants_redis(config))
        return rc;
    rc = outbox_check(config);
    if (rc != 0 || evb_config_uses_memory(config))
        return rc;
    rc = port_check(config);
    if (rc == 0)
        rc = sentinel_check(config);
    if (rc == 0)
        rc = cluster_check(config);
    return rc == 0 ? tls_check(config) : rc;
}
