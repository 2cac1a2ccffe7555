/* doctor_env.c - variables that look like Redis settings, but that no bus reads. Main thread. */
#include "../portable.h"
#include "doctor.h"
#include <stdio.h>
#include <string.h>

enum { NAME = 128 };

/* The first row with a word of the name counts. */
static const struct {
    const char *words;
    const char *setting; /* NULL: a variable of Kubernetes or of a container image */
} meanings[] = {
    {"_SERVICE_TCP_UDP_DOWNLOAD_", NULL},
    {"_SENTINEL_SENTINELS_", "a sentinel.* setting"},
    {"_CLUSTER_NODES_", "cluster.nodes"},
    {"_URL_URI_DSN_ADDR_ADDRESS_ENDPOINT_STRING_", "redis.url"},
    {"_PORT_", "redis.port"},
    {"_SCHEME_", "tls.enabled, or the scheme of redis.url"},
    {"_TLS_SSL_SECURE_CA_CACERT_CERT_CERTS_VERIFY_SNI_", "a tls.* setting"},
    {"_PASSWORD_PASS_PASSWD_PWD_AUTH_TOKEN_SECRET_", "redis.password"},
    {"_USER_USERNAME_", "redis.username"},
    {"_HOST_HOSTS_HOSTNAME_SERVER_", "redis.host"},
    {"_DATABASE_DB_", "redis.db"},
    {"_PREFIX_NAMESPACE_", "key.prefix"},
    {"_TIMEOUT_", "redis.connect.timeout"},
    {"_SOCKET_", "redis.path"},
};

static bool shares_word(const char *name, const char *words)
{
    while (*name) {
        char word[NAME + 2];
        size_t length = strcspn(name, "_");
        snprintf(word, sizeof word, "_%.*s_", (int)length, name);
        if (strstr(words, word))
            return true;
        name += length + (name[length] == '_');
    }
    return false;
}

/* The rest of `text`; NULL: it does not begin with `start`. */
static const char *after(const char *text, const char *start)
{
    return start && strncmp(text, start, strlen(start)) == 0 ? text + strlen(start) : NULL;
}

/* The setting that a variable such as REDIS_DATABASE or REDISHOST seems to mean; NULL: none. */
static const char *meaning_of(const char *name)
{
    const char *rest = after(name, "REDIS") ? after(name, "REDIS") : after(name, "VALKEY");
    for (size_t i = 0; rest && i < sizeof meanings / sizeof meanings[0]; i++)
        if (shares_word(rest, meanings[i].words))
            return meanings[i].setting;
    return NULL;
}

/* The settings that result from this variable alone, or from none. NULL: it is refused. */
static char *dump_with(char *entry, const char *prefix)
{
    char **whole = environ, *only[] = {entry, NULL};
    evbus_config *config = evbus_config_new();
    environ = only;
    int rc = evbus_config_load_env(config, prefix);
    environ = whole;
    char *dump = rc == 0 ? evbus_config_dump(config) : NULL;
    evbus_config_free(config);
    return dump;
}

/* Asks the library, so that the tool needs no second list of its variables. */
static bool is_ignored(char *entry, const char *prefix)
{
    char *with = dump_with(entry, prefix), *without = dump_with(NULL, prefix);
    bool same = with && without && strcmp(with, without) == 0;
    evbus_string_free(with);
    evbus_string_free(without);
    return same;
}

/* Values may be secrets, and are never printed. */
void doctor_environment(struct doctor *doctor)
{
    const char *prefix = doctor->cli->env_prefix;
    for (char **entry = environ; *entry; entry++) {
        char name[NAME];
        const char *value = strchr(*entry, '=');
        if (!value || !value[1] || strstr(*entry, "_PORT=tcp://")) /* Kubernetes sets the last */
            continue;
        snprintf(name, sizeof name, "%.*s", (int)(value - *entry), *entry);
        const char *setting = meaning_of(after(name, prefix) ? after(name, prefix) : name);
        if (setting && is_ignored(*entry, prefix))
            doctor_say(doctor, "configuration", DOCTOR_WARNING,
                       "the environment variable %s is ignored\nIf it is meant for the bus, use %s",
                       name, setting);
    }
}
