/*
 * config_load.c - settings from code, the environment and files. Called by the user and by
 * evbus_default(), on their thread. A load is one piece: an error changes nothing.
 */
#include "base/alloc.h"
#include "base/ascii.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/json.h"
#include "base/list.h"
#include "base/platform.h"
#include "config/config.h"
#include "config/config_lines.h"
#include "base/secret.h"
#include "config/config_value.h"
#include "config/mistakes.h"
#include "config/names.h"
#include "config/url.h"
#include "config/option.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define OWN_PREFIX "EVBUS_"

enum { FILE_MAX = 65536, NAME_ROOM = 128, PREFIX_MAX = 64, PATH_SHOWN = 200, UNKNOWN_SHOWN = 700 };

struct env_layer {
    enum evb_cfg_layer layer;
    const char *prefix;
    bool by_key, by_alias;
    bool skips_connection;
};

enum env_scope {
    ENV_ALL,
    ENV_OWN,            /* only variables of EVBUS_ */
    ENV_OWN_BUT_SERVER, /* of these, none that describe a connection, except tls.min.version */
};

/* The draft replaces the settings, unless there is an error. Frees it. */
static int commit(evbus_config *config, evbus_config *draft, int error)
{
    if (!error)
        error = evb_config_find_conflicts(draft);
    if (!error) {
        evbus_config old = *config;
        *config = *draft;
        *draft = old;
    }
    evbus_config_free(draft);
    return error;
}

/* Here and below, `vars` is the list of evbus_config_load_vars(), or NULL for the environment. */
static const char *variable_get(const char *const *vars, const char *name)
{
    size_t length = strlen(name);

    if (!vars)
        return getenv(name);
    for (; *vars; vars++) {
        if (strcmp(*vars, name) == 0)
            return getenv(name);
        if (strncmp(*vars, name, length) == 0 && (*vars)[length] == '=')
            return *vars + length + 1;
    }
    return NULL;
}

static bool env_counts(enum evb_cfg id, const char *value)
{
    /* a Service named "redis" makes Kubernetes and Docker put tcp://10.0.0.1:6379 into REDIS_PORT
     */
    if (id == EVB_CFG_REDIS_PORT && strncmp(value, "tcp://", 6) == 0)
        return false;
    return *value || id == EVB_CFG_KEY_PREFIX || id == EVB_CFG_CHANNEL_PREFIX;
}

static void variable_name(int id, const char *prefix, char name[NAME_ROOM])
{
    snprintf(name, NAME_ROOM, "%s%s", prefix, evbus_config_key(id));
    for (char *p = name + strlen(prefix); *p; p++)
        *p = *p == '.' ? '_' : evb_ascii_upper(*p);
}

static const char *env_by_key(const char *const *vars, enum evb_cfg id, const char *prefix,
                              char name[NAME_ROOM])
{
    const char *value;

    variable_name((int)id, prefix, name);
    value = variable_get(vars, name);
    return value && env_counts(id, value) ? value : NULL;
}

/* The first variable that is set, by the aliases from *alias on, which moves behind it. */
static const char *env_by_alias(const char *const *vars, enum evb_cfg id, const char *prefix,
                                const char **alias, char name[NAME_ROOM])
{
    while (**alias) {
        size_t length = strcspn(*alias, " ");
        const char *value;

        snprintf(name, NAME_ROOM, "%s%.*s", prefix, (int)length, *alias);
        *alias += length;
        *alias += **alias == ' ';
        value = variable_get(vars, name);
        if (value && env_counts(id, value))
            return value;
    }
    return NULL;
}

/* Another system's bare number has the unit that it had there. */
static const char *in_unit(enum evb_cfg id, const char *name, const char *value, char text[32])
{
    const char *alias = evb_config_aliases(id);
    const char *unit = id == EVB_CFG_HISTORY_TTL ? "s" : id == EVB_CFG_BATCH_INTERVAL ? "ms" : NULL;
    size_t length = strlen(value);

    if (!unit || length == 0 || length > 20 || !evb_ends_with(name, alias) ||
        value[strspn(value, "0123456789")])
        return value;
    snprintf(text, 32, "%s%s", value, unit);
    return text;
}

/* An unprefixed variable may be the host program's, with its own syntax. Can the bus do without
 * it? Not where it would then use another server or other channels, or lose a password or TLS. */
static bool is_dispensable(const evbus_config *draft, enum evb_cfg id)
{
    switch (id) {
    case EVB_CFG_BUS_NAME:
    case EVB_CFG_BATCH_EVENTS:
    case EVB_CFG_BATCH_INTERVAL:
    case EVB_CFG_HISTORY_TTL:
    case EVB_CFG_POLL_INTERVAL:
    case EVB_CFG_LOG_LEVEL:
        return true;
    case EVB_CFG_REDIS_HOST:
    case EVB_CFG_SENTINEL_HOSTS:
    case EVB_CFG_CLUSTER_NODES:
        return evb_config_is_local(draft);
    default:
        return false;
    }
}

/* Adds the last error to the warning, once: the prefix "" has a variable read twice. */
static void foreign_add(struct evb_buf *warning)
{
    if (warning->length && strstr(warning->data, evbus_last_error()))
        return;
    evb_buf_printf(
        warning, "%s%s",
        warning->length ? "; " : "environment variables that are ignored: ", evbus_last_error());
}

/* Whether an unusable variable for tls.ca.file is left to the check when the bus opens. */
static bool defers_ca_error(const evbus_config *draft, const struct env_layer *layer)
{
    const struct value *pem = &draft->values[EVB_CFG_TLS_CA_PEM];

    return !*layer->prefix || (pem->given && pem->rank / 2 > (int)layer->layer);
}

/* `docker run --env-file` and systemd keep a comment as a part of the value. A secret may contain
 * anything, and a name such as "worker #1" does no harm. */
static int check_comment(enum evb_cfg id, const char *name, const char *value)
{
    bool has_comment = strstr(value, " #") || strstr(value, "\t#") || !strncmp(value, "# ", 2);
    if (!has_comment || evb_config_rows[id].secret || id == EVB_CFG_BUS_NAME ||
        id == EVB_CFG_GROUP_CONSUMER)
        return 0;
    return evb_fail(EVBUS_EINVAL,
                    "%s: holds a comment: move it to a line of its own, or if the '#' is intended, "
                    "quote the value in a settings file",
                    name);
}

static int env_load(evbus_config *draft, const char *const *vars, const struct env_layer *layer,
                    struct evb_buf *foreign)
{
    for (int i = 0; i < EVB_CFG_COUNT; i++) {
        enum evb_cfg id = (enum evb_cfg)i;
        if (layer->skips_connection && id >= EVB_CFG_REDIS_URL && id < EVB_CFG_TLS_MIN_VERSION)
            continue;
        char name[NAME_ROOM];
        const char *alias = layer->by_alias ? evb_config_aliases(id) : "";
        const char *value = layer->by_key ? env_by_key(vars, id, layer->prefix, name) : NULL;
        bool is_alias = !value;

        if (!value)
            value = env_by_alias(vars, id, layer->prefix, &alias, name);
        while (value) {
            struct evb_cfg_source source = {layer->layer, name, name, is_alias};
            char text[32];
            int error = check_comment(id, name, value);
            if (!error)
                error = evb_config_load_value(draft, id, &source, in_unit(id, name, value, text));
            if (error == EVBUS_EINVAL && id == EVB_CFG_TLS_CA_FILE && defers_ca_error(draft, layer))
                draft->has_unusable_ca = true; /* a later source may still decide on TLS */
            else if (error == EVBUS_EINVAL && !*layer->prefix && is_dispensable(draft, id))
                foreign_add(foreign);
            else if (error)
                return error;
            /* of two variables about TLS a "no" must not hide a "yes" */
            value = error || (id == EVB_CFG_TLS_ENABLED && !evb_config_number(draft, id))
                        ? env_by_alias(vars, id, layer->prefix, &alias, name)
                        : NULL;
            is_alias = true;
        }
    }
    return 0;
}

/* Programs written for earlier releases may have these in their environment for another client, so
 * they rank below all other sources, and an unusable one is only a warning. */
static int fallbacks_load(evbus_config *draft, const char *const *vars, const char *prefix,
                          struct evb_buf *foreign)
{
    static const struct {
        enum evb_cfg id;
        const char *alias;
    } fallbacks[] = {{EVB_CFG_SENTINEL_HOSTS, "REDIS_SENTINEL_HOSTS"},
                     {EVB_CFG_SENTINEL_MASTER, "REDIS_SENTINEL_MASTER_NAME"},
                     {EVB_CFG_TLS_ENABLED, "REDIS_TLS_ENABLED"}};

    for (size_t i = 0; i < EVB_COUNT(fallbacks); i++) {
        char name[NAME_ROOM];
        const char *alias = fallbacks[i].alias;
        const char *value = env_by_alias(vars, fallbacks[i].id, prefix, &alias, name);
        struct evb_cfg_source source = {EVB_LAYER_FALLBACK, name, name, true};
        int error = value ? check_comment(fallbacks[i].id, name, value) : 0;

        if (value && !error)
            error = evb_config_load_value(draft, fallbacks[i].id, &source, value);
        if (error == EVBUS_EINVAL)
            foreign_add(foreign);
        else if (error)
            return error;
    }
    return 0;
}

/* ---- variables of EVBUS_ that are no settings ---- */

static bool is_setting(const char *name, const char *prefix)
{
    char known[NAME_ROOM];

    for (int i = 0; i < EVB_CFG_COUNT; i++) {
        variable_name(i, OWN_PREFIX, known);
        if (strcmp(name, known) == 0)
            return true;
    }
    if (!prefix || !*prefix || strncmp(name, prefix, strlen(prefix)) != 0)
        return false;
    /* a longer one has variables of the program itself, too */
    return strcmp(prefix, OWN_PREFIX) != 0 || evb_config_find_alias(name + strlen(prefix)) >= 0;
}

/* What Kubernetes sets for a service whose name begins with "evbus", `evbus sub --exec` for the
 * command that it runs, and users of the packages for other languages for the library's file. */
static bool is_set_by_others(const char *name, const char *value)
{
    static const char *const event[] = {"TYPE",       "ID",   "SOURCE", "CORRELATION",
                                        "TIMESTAMP",  "NODE", "ORIGIN", "TRACEPARENT",
                                        "TRACESTATE", "JOB",  "LIBRARY"};
    const char *port = strstr(name, "_PORT_");

    for (size_t i = 0; i < EVB_COUNT(event); i++)
        if (strcmp(name + strlen(OWN_PREFIX), event[i]) == 0)
            return true;
    return evb_ends_with(name, "_SERVICE_HOST") || strstr(name, "_SERVICE_PORT") ||
           (port && port[6] >= '0' && port[6] <= '9') ||
           (evb_ends_with(name, "_PORT") && strstr(value, "://"));
}

/* Images and build scripts say with these which library is installed, and where. */
static bool describes_installation(const char *name)
{
    static const char *const names[] = {"VERSION", "DIR", "PATH", "PREFIX"};

    for (size_t i = 0; i < EVB_COUNT(names); i++)
        if (strcmp(name, names[i]) == 0)
            return true;
    return false;
}

static void unknown_add(evbus_config *draft, struct evb_buf *out, const char *name)
{
    char shown[EVB_SHOWN], meant[NAME_ROOM];
    int id = evb_config_guess(name + strlen(OWN_PREFIX));

    evb_shown(shown, name, strlen(name));
    evb_buf_printf(out, "%s%s",
                   out->length ? ", " : "environment variables that are not settings: ", shown);
    if (id < 0 || describes_installation(name + strlen(OWN_PREFIX)))
        return;
    draft->has_misspelt_variable = true;
    variable_name(id, OWN_PREFIX, meant);
    evb_buf_printf(out, " (%s?)", meant);
}

/* They are no error: the name may be somebody else's. */
static int unknown_look(evbus_config *draft, const char *const *vars, const char *prefix)
{
    struct evb_buf out;
    const char *const *entry = vars ? vars : (const char *const *)evb_platform_environment();
    int more = 0;

    evb_buf_init(&out);
    draft->has_misspelt_variable = false;
    draft->stray_address[0] = '\0';
    for (; entry && *entry; entry++) {
        char name[NAME_ROOM];
        const char *value = evb_find_or_end(*entry, '=');
        snprintf(name, sizeof name, "%.*s", (int)(value - *entry), *entry);
        if (strncmp(name, OWN_PREFIX, strlen(OWN_PREFIX)) != 0 || strlen(value) < 2 ||
            is_setting(name, prefix) || is_set_by_others(name, value))
            continue;
        if (evb_url_names_server(value + 1) && evb_config_guess(name + strlen(OWN_PREFIX)) >= 0)
            snprintf(draft->stray_address, sizeof draft->stray_address, "%.39s", name);
        if (out.length < UNKNOWN_SHOWN)
            unknown_add(draft, &out, name);
        else
            more++;
    }
    if (more)
        evb_buf_printf(&out, " and %d more", more);
    if (out.failed) {
        evb_buf_fini(&out);
        return evb_fail_memory();
    }
    evb_config_warn(draft, EVB_WARNING_UNKNOWN, out.data);
    return 0;
}

static bool prefix_good(const char *prefix)
{
    size_t length =
        strspn(prefix, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_");

    return prefix[length] == '\0' && length <= PREFIX_MAX;
}

static int load_env(const char *call, evbus_config *config, const char *const *vars,
                    const char *prefix, enum env_scope scope)
{
    const struct env_layer layers[] = {
        {EVB_LAYER_ENV, OWN_PREFIX, true, false, scope == ENV_OWN_BUT_SERVER},
        {EVB_LAYER_PREFIX, prefix, true, true, false},
        {EVB_LAYER_ALIAS, scope == ENV_ALL ? "" : NULL, false, true, false},
    };
    struct evb_failure before = evb_failure_keep();
    struct evb_buf foreign;
    evbus_config *draft;
    int error = 0;

    if (!config)
        return evb_fail(EVBUS_EINVAL, "%s: config is NULL", call);
    if (prefix && !prefix_good(prefix))
        return evb_fail(EVBUS_EINVAL, "%s: the prefix must be of A-Z a-z 0-9 _, at most %d bytes",
                        call, PREFIX_MAX);
    draft = evb_config_copy(config);
    if (!draft)
        return EVBUS_ENOMEM;
    draft->has_unusable_ca = false;
    evb_buf_init(&foreign);
    for (size_t i = 0; i < EVB_COUNT(layers) && !error; i++)
        if (layers[i].prefix)
            error = env_load(draft, vars, &layers[i], &foreign);
    if (!error && scope == ENV_ALL)
        error = fallbacks_load(draft, vars, "", &foreign);
    if (!error && prefix)
        error = fallbacks_load(draft, vars, prefix, &foreign);
    evb_config_warn(draft, EVB_WARNING_FOREIGN, foreign.data);
    if (!error && foreign.failed)
        error = evb_fail_memory();
    error = error ? error : unknown_look(draft, vars, prefix);
    evb_config_warn(draft, EVB_WARNING_REFUSED, NULL);
    if (!error)
        evb_failure_restore(&before);
    return commit(config, draft, error);
}

/* Who does not look at the answer opens a bus without what the environment says, without Redis say:
 * its log tells. */
static int note_env_result(evbus_config *config, int error)
{
    if (error && config)
        evb_config_warn(config, EVB_WARNING_REFUSED, evb_strdup(evbus_last_error()));
    if (error)
        evb_none(EVB_NO_HANDLE);
    return error;
}

int evbus_config_load_env(evbus_config *config, const char *prefix)
{
    return note_env_result(config, load_env(__func__, config, NULL, prefix, ENV_ALL));
}

int evbus_config_load_vars(evbus_config *config, const char *prefix, const char *const *vars)
{
    return note_env_result(config, vars ? load_env(__func__, config, vars, prefix, ENV_ALL)
                                        : evb_fail(EVBUS_EINVAL, "%s: vars is NULL", __func__));
}

/* ---- the environment of a program that has its own settings ---- */

/* A port alone names a server on this machine. */
static bool selects_server(enum evb_cfg id)
{
    return evb_config_names_server(id) || id == EVB_CFG_REDIS_PORT;
}

/* Accepts NULL, as the next function does. */
static bool names_server(const evbus_config *source)
{
    for (enum evb_cfg id = EVB_CFG_REDIS_URL; source && id <= EVB_CFG_CLUSTER_NODES; id++)
        if (selects_server(id) && source->values[id].given)
            return true;
    return false;
}

static bool asks_for_no_server(const evbus_config *source)
{
    return source && (evb_config_is_local(source) ||
                      (source->values[EVB_CFG_REDIS_URL].rank && !names_server(source)));
}

/* Loads what the variables of EVBUS_ say about the connection. Invalid ones are left out: they are
 * an error only if the bus would use them. */
static int load_own_connection(evbus_config *own, const char *const *vars)
{
    struct evb_failure before = evb_failure_keep();

    for (enum evb_cfg id = EVB_CFG_REDIS_URL; id <= EVB_CFG_TLS_ENABLED; id++) {
        char name[NAME_ROOM];
        const char *value = env_by_key(vars, id, OWN_PREFIX, name);
        struct evb_cfg_source source = {EVB_LAYER_ENV, name, name, false};
        if (value && evb_config_load_value(own, id, &source, value) == EVBUS_ENOMEM)
            return EVBUS_ENOMEM;
    }
    evb_failure_restore(&before);
    return 0;
}

static enum env_scope inherited_scope(const evbus_config *config, const evbus_config *own)
{
    const evbus_config *program = config->layers[EVB_LAYER_CODE];
    const evbus_config *file = config->layers[EVB_LAYER_FILE];

    if (asks_for_no_server(program))
        return names_server(own) ? ENV_OWN_BUT_SERVER : ENV_OWN;
    if (names_server(program))
        return evb_config_names_other_server(program, own) ? ENV_OWN_BUT_SERVER : ENV_OWN;
    return names_server(file) || asks_for_no_server(file) ? ENV_OWN : ENV_ALL;
}

/* One server can have two names, so only the program's own tls.enabled may decline TLS. */
static int check_tls_is_kept(const evbus_config *draft, const evbus_config *own)
{
    const evbus_config *program = draft->layers[EVB_LAYER_CODE];

    if (!evb_config_uses_tls(own) || evb_config_uses_tls(draft) || !names_server(program) ||
        evb_config_is_set(program, EVB_CFG_TLS_ENABLED) || !evb_config_wants_redis(draft) ||
        evb_config_server_setting(draft) == EVB_CFG_REDIS_PATH)
        return 0;
    bool is_for_redis = evb_config_number(own, EVB_CFG_TLS_ENABLED);
    return evb_fail(
        EVBUS_EINVAL,
        "%s asks for TLS, but the program names a server without it: set tls.enabled "
        "in the program to yes, or to no if that is intended",
        evb_config_origin(own, is_for_redis ? EVB_CFG_TLS_ENABLED : EVB_CFG_SENTINEL_TLS));
}

static int inherit_env(const char *call, evbus_config *config, const char *const *vars)
{
    if (!config)
        return evb_fail(EVBUS_EINVAL, "%s: config is NULL", call);
    evbus_config *own = evbus_config_new(), *draft = evb_config_copy(config);
    int error = own && draft ? load_own_connection(own, vars) : EVBUS_ENOMEM;

    error = error ? error : load_env(call, draft, vars, NULL, inherited_scope(config, own));
    error = error ? error : check_tls_is_kept(draft, own);
    evbus_config_free(own);
    return commit(config, draft, error);
}

int evbus_config_inherit_env(evbus_config *config, const char *const *vars)
{
    return note_env_result(config, inherit_env(__func__, config, vars));
}

/* ---- files and single settings ---- */

/* 'it''s', undone in place; NULL if it does not end, or more than a comment follows. */
static char *quoted_value(char *text)
{
    char *from = text + 1, *to = text;

    while (*from && (from[0] != '\'' || from[1] == '\'')) {
        from += *from == '\'';
        *to++ = *from++;
    }
    if (!*from || *evb_line_uncomment(from + 1))
        return NULL;
    *to = '\0';
    return text;
}

/* Names, prefixes and passwords keep their double quotes: other programs may have them, too. */
static bool keeps_quotes(enum evb_cfg id)
{
    static const enum evb_cfg ids[] = {EVB_CFG_BUS_NAME,       EVB_CFG_KEY_PREFIX,
                                       EVB_CFG_REDIS_USERNAME, EVB_CFG_REDIS_PASSWORD,
                                       EVB_CFG_CHANNEL_PREFIX, EVB_CFG_CLAIM_PREFIX,
                                       EVB_CFG_GROUP_CONSUMER};

    for (size_t i = 0; i < EVB_COUNT(ids); i++)
        if (ids[i] == id)
            return true;
    return false;
}

/* "6380", as other kinds of files want it, undone in place; another value as it is. */
static char *unquoted_value(enum evb_cfg id, char *text)
{
    char *end = *text == '"' && !keeps_quotes(id) ? strchr(text + 1, '"') : NULL;
    char *rest = end ? evb_line_trim(end + 1) : "";

    if (!end || (*rest && *rest != '#'))
        return evb_line_uncomment(text);
    *end = '\0';
    return text + 1;
}

/* A path and a password may be any bytes, if quotes show that they are meant. */
static bool may_be_bytes(enum evb_cfg id)
{
    const char *key = evbus_config_key((int)id);

    return evb_ends_with(key, ".password") || evb_ends_with(key, ".path") ||
           evb_ends_with(key, ".file") || evb_ends_with(key, ".dir");
}

/* The value behind the '=', or NULL with a sentence that does not quote it. */
static char *value_read(const char *label, enum evb_cfg id, char *text)
{
    bool quoted = *(text = evb_line_trim(text)) == '\'';
    char *value = quoted ? quoted_value(text) : unquoted_value(id, text);

    if (!value)
        evb_fail(EVBUS_EINVAL, "%s: a quoted value is written 'it''s', alone on its line", label);
    else if (!(quoted && may_be_bytes(id)) && !evb_text_good(value, strlen(value), true))
        evb_fail(EVBUS_EINVAL,
                 "%s: is not in UTF-8 but, perhaps, in Windows-1252 or Latin-1; save the file in "
                 "UTF-8%s",
                 label, may_be_bytes(id) ? ", or quote the value to keep its bytes" : "");
    else
        return value;
    return NULL;
}

struct file {
    evbus_config *draft;
    const char *path;
};

static int line_load(char *line, int number, void *user)
{
    const struct file *file = user;
    const char *path = file->path;
    char shown[PATH_SHOWN + 16], label[PATH_SHOWN + 80];
    char *equals, *value;
    size_t hidden = strlen(path) > PATH_SHOWN ? strlen(path) - PATH_SHOWN : 0;

    snprintf(shown, sizeof shown, "%s:%d", path + hidden, number);
    snprintf(label, sizeof label, "%s: ", shown);
    equals = strchr(line, '=');
    if (!equals)
        return evb_fail(EVBUS_EINVAL, "%sa line is key = value or begins with #%s", label,
                        evb_secret_is_in_path(line) && !evb_secret_is_in_value(line)
                            ? "; in PEM text, write each line break as \\n"
                            : "");
    *equals = '\0';
    line = evb_line_trim(line);
    for (char *p = line; *p; p++)
        *p = evb_ascii_lower(*p);
    if (strstr(line, "evbus_") == line || strstr(line, "export ") == line)
        return evb_fail(EVBUS_EINVAL,
                        "%sthis looks like an environment file; load it into the environment, or "
                        "use the names of settings, such as redis.url for EVBUS_REDIS_URL",
                        label);
    int id = evb_config_find(label, line);
    if (id < 0)
        return id;
    snprintf(label, sizeof label, "%s: %s", shown, evbus_config_key(id));
    bool is_quoted = equals[1 + strspn(equals + 1, " \t")] == '\'';
    value = value_read(label, (enum evb_cfg)id, equals + 1);
    if (!value)
        return EVBUS_EINVAL;
    struct evb_cfg_source source = {EVB_LAYER_FILE, label, shown, false};
    int error = evb_config_load_value(file->draft, (enum evb_cfg)id, &source, value);
    if (is_quoted && strcmp(evb_config_text(file->draft, (enum evb_cfg)id), value) == 0)
        evb_config_trust_value(file->draft, (enum evb_cfg)id);
    if (file->draft->values[id].rank / 2 == EVB_LAYER_FILE)
        file->draft->values[id].is_quoted = is_quoted;
    return error;
}

static int load_file(evbus_config *config, const char *path)
{
    if (!config || !path)
        return evb_fail(EVBUS_EINVAL, "evbus_config_load_file: %s is NULL",
                        !config ? "config" : "path");
    struct file file = {evb_config_copy(config), path};
    if (!file.draft)
        return evb_fail_memory();
    file.draft->files++; /* it takes precedence over earlier files */
    return commit(config, file.draft,
                  evb_lines_read(path, "a settings file", FILE_MAX, line_load, &file));
}

/* Keeps the last error as a warning about the setting or file `name`, until a call with the same
 * name succeeds. Returns `error`. */
static int note_result(evbus_config *config, enum evb_cfg_warning which, const char *name,
                       int error)
{
    char shown[EVB_SHOWN], head[EVB_SHOWN + 40];
    if (error)
        evb_none(EVB_NO_HANDLE); /* there may be no bus because of it */
    if (!config || !name)
        return error;
    evb_shown(shown, name, strlen(name));
    snprintf(head, sizeof head,
             "the %s \"%s\" is ignored: ", which == EVB_WARNING_FILE ? "settings file" : "setting",
             shown);
    evb_mistakes_note(&config->mistakes, (int)which, head, error ? evbus_last_error() : NULL);
    return error;
}

int evbus_config_load_file(evbus_config *config, const char *path)
{
    return note_result(config, EVB_WARNING_FILE, path, load_file(config, path));
}

static int set(evbus_config *config, const char *key, const char *value)
{
    struct evb_cfg_source source = {EVB_LAYER_CODE, key, "set", false};
    evbus_config *draft;
    int id;

    if (!config || !key || !value)
        return evb_fail(EVBUS_EINVAL, "evbus_config_set: %s is NULL",
                        !config ? "config"
                        : !key  ? "key"
                                : "value");
    id = evb_config_find("", key);
    if (id < 0)
        return id;
    draft = evb_config_copy(config);
    if (!draft)
        return EVBUS_ENOMEM;
    return commit(config, draft, evb_config_load_value(draft, (enum evb_cfg)id, &source, value));
}

int evbus_config_set(evbus_config *config, const char *key, const char *value)
{
    return note_result(config, EVB_WARNING_SET, key, set(config, key, value));
}
