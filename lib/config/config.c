/*
 * config.c - the settings: rows from config_table.h, values with the layer they came from. Called
 * by the user before a bus is opened and by the bus for its copy; not locked, one thread at a time.
 */
#include "config/config.h"
#include "base/alloc.h"
#include "base/ascii.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/json.h"
#include "base/list.h"
#include "base/platform.h"
#include "base/secret.h"
#include "config/config_value.h"
#include "config/encoding.h"
#include "config/hosts.h"
#include "config/mistakes.h"
#include "config/option.h"
#include "config/url.h"
#include <errno.h>
#include <stdio.h>
#include <string.h>

enum { WARNING_MAX = 700 }; /* a warning that lists settings stops growing at this length */

#define X(id, key, kind, choices, min, max, def, secret, aliases, help)                            \
    {{key, EVB_VALUE_##kind, choices, min, max, NULL}, def, aliases, help, secret},
const struct row evb_config_rows[] = {
#include "config/config_table.h"
};
#undef X
#define X(id, key, kind, choices, min, max, def, secret, aliases, help) key,
static const char *const keys[] = {
#include "config/config_table.h"
};
#undef X

/* Other words for choices, most of them what other systems write into their variables. */
static const struct {
    enum evb_cfg id;
    const char *said, *meant;
} synonyms[] = {
    {EVB_CFG_BUS_MODE, "true", "hybrid"},     {EVB_CFG_BUS_MODE, "false", "local-only"},
    {EVB_CFG_BUS_MODE, "yes", "hybrid"},      {EVB_CFG_BUS_MODE, "no", "local-only"},
    {EVB_CFG_BUS_MODE, "on", "hybrid"},       {EVB_CFG_BUS_MODE, "off", "local-only"},
    {EVB_CFG_BUS_MODE, "1", "hybrid"},        {EVB_CFG_BUS_MODE, "0", "local-only"},
    {EVB_CFG_LOG_LEVEL, "warn", "warning"},   {EVB_CFG_LOG_LEVEL, "notice", "info"},
    {EVB_CFG_LOG_LEVEL, "trace", "debug"},    {EVB_CFG_LOG_LEVEL, "verbose", "debug"},
    {EVB_CFG_LOG_LEVEL, "critical", "error"}, {EVB_CFG_LOG_LEVEL, "fatal", "error"},
    {EVB_CFG_LOG_LEVEL, "silent", "none"},    {EVB_CFG_LOG_LEVEL, "off", "none"},
};

/* What wire.format says of other settings that are not set. */
static const struct {
    int format;
    enum evb_cfg id;
    const char *text;
} formats[] = {
    {EVB_FORMAT_ZKP, EVB_CFG_WIRE_TIME, "unix"},
    {EVB_FORMAT_ZKP, EVB_CFG_KEY_PREFIX, "zkp:"},
    {EVB_FORMAT_ZKP, EVB_CFG_CHANNEL_PREFIX, ""},
    {EVB_FORMAT_ZAZZLE, EVB_CFG_WIRE_TIME, "unix-float"},
    {EVB_FORMAT_ZAZZLE, EVB_CFG_WIRE_ATTRIBUTES, "beside"},
    {EVB_FORMAT_ZAZZLE, EVB_CFG_KEY_PREFIX, "zazzle:"},
    {EVB_FORMAT_ZAZZLE, EVB_CFG_CHANNEL_PREFIX, ""},
    {EVB_FORMAT_RISHI, EVB_CFG_WIRE_DATA, "metadata"},
    {EVB_FORMAT_RISHI, EVB_CFG_WIRE_ATTRIBUTES, "beside"},
    {EVB_FORMAT_RISHI, EVB_CFG_KEY_PREFIX, "rishi:"},
    {EVB_FORMAT_RISHI, EVB_CFG_CHANNEL_PREFIX, ""},
    {EVB_FORMAT_AIPONGE, EVB_CFG_WIRE_BATCH, "data"},
    {EVB_FORMAT_AIPONGE, EVB_CFG_KEY_PREFIX, "aiponge:"},
    {EVB_FORMAT_AIPONGE, EVB_CFG_CLAIM_PREFIX, "aiponge:locks:"},
};

/* Two forms of one setting. The text counts only if its source is stronger than the file's. */
static const struct {
    enum evb_cfg file, pem;
} forms[] = {{EVB_CFG_TLS_CA_FILE, EVB_CFG_TLS_CA_PEM},
             {EVB_CFG_TLS_CERT_FILE, EVB_CFG_TLS_CERT_PEM},
             {EVB_CFG_TLS_KEY_FILE, EVB_CFG_TLS_KEY_PEM}};

enum evb_cfg evb_config_pem_form(enum evb_cfg file)
{
    for (size_t i = 0; i < EVB_COUNT(forms); i++)
        if (forms[i].file == file)
            return forms[i].pem;
    return EVB_CFG_COUNT;
}

enum evb_cfg evb_config_file_form(enum evb_cfg pem)
{
    for (size_t i = 0; i < EVB_COUNT(forms); i++)
        if (forms[i].pem == pem)
            return forms[i].file;
    return EVB_CFG_COUNT;
}

bool evb_config_is_stronger(const struct value *value, const struct value *other)
{
    return value->rank / 2 != other->rank / 2 ? value->rank > other->rank
                                              : value->file > other->file;
}

bool evb_config_loses_to_other_form(const evbus_config *config, enum evb_cfg id)
{
    for (size_t i = 0; i < EVB_COUNT(forms); i++) {
        const struct value *file = &config->values[forms[i].file];
        const struct value *pem = &config->values[forms[i].pem];
        if (file->given && pem->given &&
            id == (evb_config_is_stronger(pem, file) ? forms[i].file : forms[i].pem))
            return true;
    }
    return false;
}

int64_t evb_config_default_number(enum evb_cfg id)
{
    int64_t n = 0;

    (void)evb_value_read(evb_config_rows[id].option.kind, evb_config_rows[id].option.choices,
                         evb_config_rows[id].def, &n);
    return n;
}

/* NULL: nothing. */
static const char *text_of_format(int format, enum evb_cfg id)
{
    for (size_t i = 0; i < EVB_COUNT(formats); i++)
        if (formats[i].format == format && formats[i].id == id)
            return formats[i].text;
    return NULL;
}

int evb_config_by_type(const evbus_config *config, enum evb_cfg id, const char *type, size_t length)
{
    const struct value *value = &config->values[id];
    const char *choices = evb_config_rows[id].option.choices;
    int choice = value->given ? evb_value_by_type(choices, value->text, type, length) : -1;
    if (choice >= 0 || id == EVB_CFG_WIRE_FORMAT)
        return choice < 0 ? EVB_FORMAT_OWN : choice;
    int format = evb_config_by_type(config, EVB_CFG_WIRE_FORMAT, type, length);
    const char *text = text_of_format(format, id);
    return evb_value_by_type(choices, text ? text : evb_config_rows[id].def, NULL, 0);
}

/* What the format of most types says of a setting that is not set; NULL: nothing. */
const char *evb_config_format_default(const evbus_config *config, enum evb_cfg id)
{
    return text_of_format(evb_config_by_type(config, EVB_CFG_WIRE_FORMAT, NULL, 0), id);
}

/* No other setting can override it, so evb_config_text() has the same result. */
static const char *key_prefix(const evbus_config *config)
{
    const struct value *value = &config->values[EVB_CFG_KEY_PREFIX];
    const char *text =
        value->given ? value->text : evb_config_format_default(config, EVB_CFG_KEY_PREFIX);

    return text ? text : evb_config_rows[EVB_CFG_KEY_PREFIX].def;
}

static char *behind_key_prefix(const evbus_config *config, const char *tail)
{
    struct evb_buf buf;

    evb_buf_init(&buf);
    evb_buf_text(&buf, key_prefix(config));
    evb_buf_text(&buf, tail);
    return evb_buf_take(&buf);
}

static int prefixes_update(evbus_config *config)
{
    char *channels = behind_key_prefix(config, "events:");
    char *claims = channels ? behind_key_prefix(config, "claim:") : NULL;

    if (!claims) {
        evb_free(channels);
        return evb_fail_memory();
    }
    evb_free(config->channels);
    evb_free(config->claims);
    config->channels = channels;
    config->claims = claims;
    return 0;
}

static void value_clear(struct value *value)
{
    evb_wipe_free(value->text);
    evb_free(value->origin);
    *value = (struct value){0};
}

/* text NULL: said to be nothing, which holds against lower layers too. */
static int value_store(evbus_config *config, enum evb_cfg id, int rank, const char *origin,
                       const char *text, int64_t number)
{
    struct value *value = &config->values[id];
    struct value next = {.number = text ? number : evb_config_default_number(id),
                         .rank = rank,
                         .file = rank / 2 == EVB_LAYER_FILE ? config->files : 0,
                         .given = text != NULL,
                         .origin = evb_strdup(origin)};

    if (text)
        next.text = evb_strdup(text);
    if (!next.origin || (text && !next.text)) {
        value_clear(&next);
        return evb_fail_memory();
    }
    value_clear(value);
    *value = next;
    return id == EVB_CFG_KEY_PREFIX || id == EVB_CFG_WIRE_FORMAT ? prefixes_update(config) : 0;
}

static int text_check(const struct row *row, const char *label, const char *text)
{
    int64_t length;
    int error = evb_value_check(label, &row->option, text, &length);

    for (; !error && *text && !row->secret; text++)
        if ((unsigned char)*text < 0x20 || *text == 0x7f)
            error = evb_fail(EVBUS_EINVAL, "%s: holds a control character, byte 0x%02x", label,
                             (unsigned char)*text);
    return error;
}

static const char *choice_name(const char *choices, int64_t index, size_t *length)
{
    while (index-- > 0)
        choices = strchr(choices, '|') + 1;
    *length = strcspn(choices, "|");
    return choices;
}

static int number_assign(evbus_config *config, enum evb_cfg id, const char *label,
                         const char *origin, int rank, const char *text)
{
    const struct row *row = &evb_config_rows[id];
    char name[32];
    int64_t number;

    for (size_t i = 0; i < EVB_COUNT(synonyms); i++)
        if (synonyms[i].id == id && evb_ascii_equal(text, synonyms[i].said))
            text = synonyms[i].meant;
    int error = evb_value_check(label, &row->option, text, &number);
    if (error)
        return error;
    if (row->option.kind == EVB_VALUE_CHOICE) {
        size_t length;
        const char *choice = choice_name(row->option.choices, number, &length);
        snprintf(name, sizeof name, "%.*s", (int)length, choice);
        text = name;
    }
    return value_store(config, id, rank, origin, text, number);
}

bool evb_config_is_text(enum evb_cfg id)
{
    return evb_config_rows[id].option.kind == EVB_VALUE_TEXT ||
           evb_config_rows[id].option.kind == EVB_VALUE_BY_TYPE;
}

static int hosts_check(const char *label, const char *text)
{
    struct evb_host hosts[EVB_HOSTS_MOST];
    int count = evb_hosts_read(label, text, EVB_REDIS_PORT, hosts);

    return count < 0 ? count : 0;
}

/* The port is kept with the host, so that it is overridden together with it. */
static int host_assign(evbus_config *config, const char *label, const char *origin, int rank,
                       const char *text)
{
    struct implied *implied = &config->values[EVB_CFG_REDIS_HOST].implied;
    struct evb_host host;
    int error = evb_host_read(label, text, strlen(text), 0, &host);

    if (!error)
        error = value_store(config, EVB_CFG_REDIS_HOST, rank, origin, host.name, 0);
    if (error)
        return error;
    implied->port = host.port;
    snprintf(implied->port_text, sizeof implied->port_text, "%d", host.port);
    return 0;
}

/* The values of these settings appear in the dump, in logs and in error messages. */
static bool has_misplaced_secret(enum evb_cfg id, const char *text)
{
    bool is_read = id == EVB_CFG_REDIS_PATH || id == EVB_CFG_REDIS_PASSWORD_FILE ||
                   (id >= EVB_CFG_TLS_CA_FILE && id <= EVB_CFG_TLS_KEY_FILE);
    bool is_for_connecting = id > EVB_CFG_REDIS_URL && id <= EVB_CFG_TLS_MIN_VERSION;

    if (is_read && evb_secret_is_in_path(text))
        return true;
    if (id == EVB_CFG_TLS_SERVER_NAME)
        return evb_secret_is_in_value(text);
    return (is_for_connecting || id == EVB_CFG_OUTBOX_FILE) && !evb_config_rows[id].secret &&
           evb_secret_find(text, strlen(text));
}

static int text_assign(evbus_config *config, enum evb_cfg id, const char *label, const char *origin,
                       int rank, const char *text)
{
    enum evb_cfg pem = evb_config_pem_form(id == EVB_CFG_TLS_CA_DIR ? EVB_CFG_TLS_CA_FILE : id);

    if (pem != EVB_CFG_COUNT && strstr(text, "-----BEGIN") && evb_secret_is_in_path(text))
        return evb_fail(EVBUS_EINVAL, "%s: the value is PEM text, not a path; move it to %s", label,
                        keys[pem]);

    int error = text_check(&evb_config_rows[id], label, text);
    if (!error && id == EVB_CFG_REDIS_HOST)
        return host_assign(config, label, origin, rank, text);
    if (!error && id == EVB_CFG_REDIS_PATH && !evb_url_is_memory(text) &&
        strstr(text, "://")) /* it may hold a password */
        error = evb_fail(EVBUS_EINVAL, "%s: a path has no \"://\"; put a URL in redis.url", label);
    if (!error && (id == EVB_CFG_SENTINEL_HOSTS || id == EVB_CFG_CLUSTER_NODES))
        error = hosts_check(label, text);
    if (!error && has_misplaced_secret(id, text))
        error = evb_fail(EVBUS_EINVAL,
                         "%s: the value contains a password, a key or a certificate; use "
                         "redis.url, redis.password or the path of a file",
                         label);
    if (error)
        return error;
    /* empty is a value only where the default is another one */
    return value_store(config, id, rank, origin, *text || *evb_config_rows[id].def ? text : NULL,
                       0);
}

static int url_part(evbus_config *config, enum evb_cfg id, const struct evb_cfg_source *source,
                    const char *text, int64_t number)
{
    char label[256], digits[24];
    int rank = (int)source->layer * 2, said = config->values[id].rank;

    if (said > rank)
        return 0;
    if (number >= 0)
        snprintf(digits, sizeof digits, "%lld", (long long)number);
    if (number >= 0 || !text)
        return value_store(config, id, rank, source->origin, number >= 0 ? digits : NULL, number);
    snprintf(label, sizeof label, "%s: the URL's %s", source->label, strchr(keys[id], '.') + 1);
    if (evb_config_rows[id].option.kind != EVB_VALUE_TEXT)
        return number_assign(config, id, label, source->origin, rank, text);
    return text_assign(config, id, label, source->origin, rank, text);
}

/* An empty URL is an address that names nothing. */
static int url_assign(evbus_config *config, const struct evb_cfg_source *source, const char *text)
{
    struct evb_url url = {.port = -1, .db = -1};
    int error = text_check(&evb_config_rows[EVB_CFG_REDIS_URL], source->label, text);

    if (!error && *text)
        error = evb_url_parse(source->label, text, &url);
    if (error)
        return error;
    const struct {
        enum evb_cfg id;
        const char *text;
        int64_t number;
    } parts[] = {
        {EVB_CFG_REDIS_URL, url.shown, -1},
        {EVB_CFG_REDIS_HOST, url.host, -1},
        {EVB_CFG_REDIS_PORT, NULL, url.port},
        {EVB_CFG_REDIS_DB, NULL, url.db},
        {EVB_CFG_REDIS_PATH, url.path, -1},
        {EVB_CFG_SENTINEL_HOSTS, url.sentinels, -1},
        {EVB_CFG_SENTINEL_MASTER, url.master, -1},
        {EVB_CFG_CLUSTER_NODES, url.nodes, -1},
        {EVB_CFG_REDIS_USERNAME, url.username, -1},
        {EVB_CFG_REDIS_PASSWORD, url.password, -1},
        {EVB_CFG_TLS_ENABLED, url.tls ? "yes" : NULL, -1},
        {EVB_CFG_TLS_CA_FILE, url.ca_file, -1},
        {EVB_CFG_TLS_CA_DIR, url.ca_dir, -1},
        {EVB_CFG_TLS_CERT_FILE, url.cert_file, -1},
        {EVB_CFG_TLS_KEY_FILE, url.key_file, -1},
        {EVB_CFG_TLS_VERIFY, url.asks & EVB_URL_VERIFY ? "full" : NULL, -1},
    };
    for (size_t i = 0; i < EVB_COUNT(parts) && !error; i++)
        error = url_part(config, parts[i].id, source, parts[i].text, parts[i].number);
    struct value *user = &config->values[EVB_CFG_REDIS_USERNAME];
    if (!error && user->rank == (int)source->layer * 2) /* it is this URL's */
        user->masked = url.lone_word;
    config->values[EVB_CFG_REDIS_URL].implied = (struct implied){.tls = url.tls, .asks = url.asks};
    evb_url_fini(&url);
    return error;
}

static int assign(evbus_config *draft, enum evb_cfg id, const struct evb_cfg_source *source,
                  int rank, const char *text)
{
    if (id == EVB_CFG_REDIS_URL)
        return url_assign(draft, source, text);
    if (evb_config_is_text(id))
        return text_assign(draft, id, source->label, source->origin, rank, text);
    return number_assign(draft, id, source->label, source->origin, rank, text);
}

/* Quotes and blanks around these cannot be part of the value, as they can be of a password. */
static bool is_address(enum evb_cfg id)
{
    return id == EVB_CFG_REDIS_URL || id == EVB_CFG_REDIS_HOST || id == EVB_CFG_REDIS_PORT ||
           id == EVB_CFG_REDIS_DB || id == EVB_CFG_SENTINEL_HOSTS || id == EVB_CFG_CLUSTER_NODES;
}

bool evb_config_names_server(enum evb_cfg id)
{
    return id == EVB_CFG_REDIS_URL || id == EVB_CFG_REDIS_HOST || id == EVB_CFG_REDIS_PATH ||
           id == EVB_CFG_SENTINEL_HOSTS || id == EVB_CFG_CLUSTER_NODES;
}

/* Adds a setting and its origin to a warning's list. Never the value: it may contain a password. */
static int warning_add(evbus_config *draft, enum evb_cfg_warning which, const char *head,
                       enum evb_cfg id, const char *origin)
{
    const char *old = draft->warnings[which];
    char entry[300];
    struct evb_buf buf;

    snprintf(entry, sizeof entry, "%s (%s)", keys[id], origin);
    for (char *p = entry; *p; p++)
        if ((unsigned char)*p < 0x20)
            *p = '?';
    if (old && (strstr(old, entry) || strlen(old) > WARNING_MAX))
        return 0;
    evb_buf_init(&buf);
    evb_buf_printf(&buf, "%s%s %s", old ? old : head, old ? "," : ":", entry);
    char *text = evb_buf_take(&buf);
    if (!text)
        return evb_fail_memory();
    evb_config_warn(draft, which, text);
    return 0;
}

/* Overridden values are not stored, so both warnings are prepared here, and evb_config_warning()
 * picks the one that applies. memory:// in a file is a default that a deployment may override. */
static int address_note(evbus_config *draft, enum evb_cfg id, const struct evb_cfg_source *source,
                        const char *text)
{
    if (!evb_config_names_server(id) || !*text)
        return 0;
    if (!evb_url_is_memory(text))
        return warning_add(draft, EVB_WARNING_MEMORY,
                           "memory:// is in effect, so these settings are ignored", id,
                           source->origin);
    if (source->layer == EVB_LAYER_FILE || source->layer == EVB_LAYER_CODE)
        return 0;
    return warning_add(draft, EVB_WARNING_SERVER,
                       "a source of higher precedence selects a real server, so memory:// is "
                       "ignored",
                       id, source->origin);
}

/* `why` NULL: the value is as it was meant. */
static void note_joined(evbus_config *config, enum evb_cfg id, const char *why)
{
    char head[EVB_SHOWN + 16];

    snprintf(head, sizeof head, "setting %s: ", keys[id]);
    evb_mistakes_note(&config->mistakes, EVB_WARNING_JOINED, head, why);
}

void evb_config_trust_value(evbus_config *config, enum evb_cfg id)
{
    note_joined(config, id, NULL);
}

void evb_config_check_pairs(evbus_config *config, const char *label, const char *text)
{
    char why[EVB_SEPARATOR_TEXT], prefix[64];

    snprintf(prefix, sizeof prefix, "%s ", label);
    if (evb_option_has_separator(text, keys, EVB_COUNT(keys), why))
        evb_mistakes_note(&config->mistakes, EVB_WARNING_JOINED, prefix, why);
}

int evb_config_assign(evbus_config *draft, enum evb_cfg id, const struct evb_cfg_source *source,
                      const char *text)
{
    int rank = (int)source->layer * 2 + (id != EVB_CFG_REDIS_URL), error = 0;
    char *bare = NULL, why[EVB_SEPARATOR_TEXT];

    if (is_address(id) && !(text = bare = evb_unwrap(text)))
        return evb_fail_memory();
    if (draft->values[id].rank <= rank) {
        error = assign(draft, id, source, rank, text);
        note_joined(draft, id,
                    evb_value_has_separator(text, keys, EVB_COUNT(keys), why) ? why : NULL);
    }
    if (!error)
        error = address_note(draft, id, source, text);
    evb_wipe_free(bare);
    return error;
}

bool evb_config_is_local(const evbus_config *config)
{
    return config->values[EVB_CFG_BUS_MODE].number == EVB_MODE_LOCAL;
}

const char *evb_config_aliases(enum evb_cfg id)
{
    return evb_config_rows[id].aliases;
}

void evb_config_warn(evbus_config *config, enum evb_cfg_warning which, char *text)
{
    evb_free(config->warnings[which]);
    config->warnings[which] = text;
}

int evb_config_copy_value(evbus_config *config, enum evb_cfg id, const struct value *from)
{
    struct value *to = &config->values[id];

    if (!from->rank) {
        value_clear(to);
        to->number = evb_config_default_number(id);
        return 0;
    }
    int error = value_store(config, id, from->rank, from->origin, from->text, from->number);
    to->file = from->file;
    to->masked = from->masked;
    to->is_alias = from->is_alias;
    to->is_quoted = from->is_quoted;
    to->implied = from->implied;
    return error;
}

/* False: no memory. */
static bool copy_into(evbus_config *copy, const evbus_config *config)
{
    copy->files = config->files;
    copy->has_misspelt_variable = config->has_misspelt_variable;
    memcpy(copy->stray_address, config->stray_address, sizeof copy->stray_address);
    copy->has_unusable_ca = config->has_unusable_ca;
    copy->password_fn = config->password_fn;
    copy->password_user = config->password_user;
    if (!evb_mistakes_copy(&copy->mistakes, config->mistakes))
        return false;
    for (int i = 0; i < EVB_WARNING_COUNT; i++)
        if (config->warnings[i] && !(copy->warnings[i] = evb_strdup(config->warnings[i])))
            return false;
    for (int i = 0; i < EVB_CFG_COUNT; i++)
        if (config->values[i].rank &&
            evb_config_copy_value(copy, (enum evb_cfg)i, &config->values[i]))
            return false;
    for (size_t i = 0; i < EVB_COUNT(config->layers); i++)
        if (config->layers[i] && !(copy->layers[i] = evb_config_copy(config->layers[i])))
            return false;
    return true;
}

evbus_config *evb_config_copy(const evbus_config *config)
{
    evbus_config *copy = evbus_config_new();

    if (!copy || !config || copy_into(copy, config))
        return copy;
    evbus_config_free(copy);
    evb_fail_memory();
    return NULL;
}

evbus_config *evbus_config_new(void)
{
    evbus_config *config = evb_calloc(1, sizeof *config);

    if (!config) {
        evb_fail_memory();
        return evb_none(EVB_NO_HANDLE);
    }
    snprintf(config->program, sizeof config->program, "%s", evb_platform_program_name());
    evb_text_tame(config->program); /* a title may have been cut inside a character */
    for (int i = 0; i < EVB_CFG_COUNT; i++)
        config->values[i].number = evb_config_default_number((enum evb_cfg)i);
    if (prefixes_update(config)) {
        evbus_config_free(config);
        return evb_none(EVB_NO_HANDLE);
    }
    return config;
}

void evbus_config_free(evbus_config *config)
{
    if (!config)
        return;
    for (int i = 0; i < EVB_CFG_COUNT; i++)
        value_clear(&config->values[i]);
    evb_free(config->channels);
    evb_free(config->claims);
    for (int i = 0; i < EVB_WARNING_COUNT; i++)
        evb_free(config->warnings[i]);
    for (size_t i = 0; i < EVB_COUNT(config->layers); i++)
        evbus_config_free(config->layers[i]);
    evb_mistakes_free(config->mistakes);
    evb_free(config);
}

int evbus_config_set_password_source(evbus_config *config, evbus_password_fn fn, void *user)
{
    if (!config) {
        evb_fail(EVBUS_EINVAL, "evbus_config_set_password_source: config is NULL");
        evb_none(EVB_NO_HANDLE);
        return EVBUS_EINVAL;
    }
    config->password_fn = fn;
    config->password_user = user;
    return 0;
}

int evbus_config_count(void)
{
    return EVB_CFG_COUNT;
}

static bool has_row(int index)
{
    if (index >= 0 && index < EVB_CFG_COUNT)
        return true;
    evb_fail(EVBUS_EINVAL, "there is no setting number %d", index);
    return false;
}

const char *evbus_config_key(int index)
{
    return has_row(index) ? keys[index] : NULL;
}

const char *evbus_config_default(int index)
{
    return has_row(index) ? evb_config_rows[index].def : NULL;
}

const char *evbus_config_help(int index)
{
    return has_row(index) ? evb_config_rows[index].help : NULL;
}
