/* settings.c - the command line. */
#include "settings.h"
#include "../../../../lib/base/secret.h"
#include "../../evbus/arguments.h"
#include <arpa/inet.h>
#include <ctype.h>
#include <limits.h>
#include <netinet/in.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>

enum { EXIT_USAGE = 2 };

struct option;
typedef bool (*take_fn)(struct settings *settings, const struct option *option, const char *value);

struct option {
    const char *name, *value, *help;
    take_fn take;
    size_t offset;
    int least, most;
};

/* A URL with a password may have been given in the wrong place. */
static const char *shown(const char *word)
{
    return evb_secret_is_in_value(word) ? "URL" : word;
}

static void complain(const char *name, const char *value, const char *remedy)
{
    fprintf(stderr, "evbus-gateway: --%s %s: %s\n", name, shown(value), remedy);
}

/* ---- values ---- */

static bool take_text(struct settings *settings, const struct option *option, const char *value)
{
    const char **text = (const char **)((char *)settings + option->offset);
    *text = value;
    return true;
}

static const struct {
    const char *name;
    long factor;
} units[] = {{"", 1}, {"k", 1 << 10}, {"KiB", 1 << 10}, {"M", 1 << 20}, {"MiB", 1 << 20}};

static bool take_number(struct settings *settings, const struct option *option, const char *value)
{
    char *end, remedy[100];
    long number = strtol(value, &end, 10), factor = 0;
    for (size_t i = 0; i < sizeof units / sizeof units[0]; i++)
        if (strcasecmp(units[i].name, end) == 0)
            factor = units[i].factor;
    if (end == value || !factor || number < 0 || number > INT_MAX / factor ||
        number * factor < option->least || number * factor > option->most) {
        snprintf(remedy, sizeof remedy, "give a number from %d to %d", option->least, option->most);
        complain(option->name, value, remedy);
        return false;
    }
    *(int *)((char *)settings + option->offset) = (int)(number * factor);
    return true;
}

static bool take_seconds(struct settings *settings, const struct option *option, const char *value)
{
    char *end, remedy[100];
    double seconds = strtod(value, &end);
    if (end == value || (strcmp(end, "") != 0 && strcmp(end, "s") != 0) ||
        !(seconds * 1000 >= option->least && seconds * 1000 <= option->most)) {
        snprintf(remedy, sizeof remedy, "give seconds from %g to %g", option->least / 1000.0,
                 option->most / 1000.0);
        complain(option->name, value, remedy);
        return false;
    }
    *(int *)((char *)settings + option->offset) = (int)(seconds * 1000);
    return true;
}

/* PORT, ADDRESS:PORT or [ADDRESS]:PORT */
static bool take_listen(struct settings *settings, const struct option *option, const char *value)
{
    const char *colon = strrchr(value, ':'), *port = colon ? colon + 1 : value;
    char *end;
    long number = strtol(port, &end, 10);
    size_t length = colon ? (size_t)(colon - value) : 0;
    if (strchr(value, '@') || end == port || *end || number < 0 || number > 65535 ||
        length >= sizeof settings->address) {
        complain(option->name, value, "give ADDRESS:PORT, such as 127.0.0.1:8080");
        return false;
    }
    settings->port = (int)number;
    if (!colon)
        return true;
    if (length > 1 && *value == '[' && value[length - 1] == ']') {
        value++;
        length -= 2;
    }
    snprintf(settings->address, sizeof settings->address, "%.*s", (int)length, value);
    if (strcasecmp(settings->address, "localhost") == 0)
        strcpy(settings->address, "127.0.0.1");
    return true;
}

static bool take_origin(struct settings *settings, const struct option *option, const char *value)
{
    if (strcmp(value, "*") != 0 && !strstr(value, "://")) {
        complain(option->name, value, "give scheme and host, such as https://app.example.com");
        return false;
    }
    if (settings->origin_count == ORIGINS_MAX) {
        complain(option->name, value, "there are too many; \"*\" allows all");
        return false;
    }
    settings->origins[settings->origin_count++] = value;
    return true;
}

static bool take_ids(struct settings *settings, const struct option *option, const char *value)
{
    settings->typed_ids = strcmp(value, "typed") == 0;
    if (settings->typed_ids || strcmp(value, "text") == 0)
        return true;
    complain(option->name, value, "give text or typed");
    return false;
}

/* A field name of RFC 9110, section 5.1. */
static bool take_header(struct settings *settings, const struct option *option, const char *value)
{
    char *name = settings->correlation_header;
    size_t length = 0, most = sizeof settings->correlation_header - 1;
    for (; value[length] && length < most; length++) {
        unsigned char c = (unsigned char)value[length];
        if (!isalnum(c) && !strchr("!#$%&'*+-.^_`|~", c))
            break;
        name[length] = (char)c;
    }
    name[length] = '\0';
    if (length > 0 && !value[length])
        return true;
    complain(option->name, value,
             "give a header name of up to 64 characters, such as X-Request-Id");
    return false;
}

/* ---- the settings of the bus ---- */

static bool is_set(const char *name, const char *value, int rc)
{
    if (rc != 0)
        complain(name, value, evbus_last_error());
    return rc == 0;
}

static bool take_url(struct settings *settings, const struct option *option, const char *value)
{
    return is_set(option->name, "URL", evbus_config_set(settings->config, "redis.url", value));
}

static bool take_file(struct settings *settings, const struct option *option, const char *value)
{
    return is_set(option->name, value, evbus_config_load_file(settings->config, value));
}

static bool take_set(struct settings *settings, const struct option *option, const char *value)
{
    char key[64];
    const char *equals = strchr(value, '=');
    if (!equals || (size_t)(equals - value) >= sizeof key) {
        complain(option->name, "...", "give KEY=VALUE; \"evbus config\" lists the keys");
        return false;
    }
    snprintf(key, sizeof key, "%.*s", (int)(equals - value), value);
    bool is_plain = !strpbrk(key, ": "); /* else a password may follow the key */
    return is_set(option->name, is_plain ? key : "...",
                  evbus_config_set(settings->config, key, equals + 1));
}

#define AT(member) offsetof(struct settings, member)
static const struct option options[] = {
    {"listen", "ADDRESS:PORT", "listen address (default 127.0.0.1:8080)", take_listen, 0, 0, 0},
    {"tokens", "FILE", "access tokens; required unless listening on loopback", take_text,
     AT(tokens), 0, 0},
    {"cert", "FILE", "TLS certificate (PEM)", take_text, AT(cert), 0, 0},
    {"key", "FILE", "private key of the TLS certificate", take_text, AT(key), 0, 0},
    {"origin", "URL", "allow this CORS origin (repeatable; \"*\" allows all)", take_origin, 0, 0,
     0},
    {"url", "URL", "URL of the Redis server", take_url, 0, 0, 0},
    {"config", "FILE", "read bus settings from FILE (key = value lines)", take_file, 0, 0, 0},
    {"set", "KEY=VALUE", "set one bus setting", take_set, 0, 0, 0},
    {"task-ids", "text|typed", "typed: send a numeric task_id as a number (default text)", take_ids,
     0, 0, 0},
    {"correlation-header", "NAME", "take correlation ids from this header; pass on traceparent",
     take_header, 0, 0, 0},
    {"clients", "N", "maximum WebSocket and SSE clients (default 10000)", take_number, AT(clients),
     1, 1000000},
    {"idle-connections", "N", "idle HTTP connections to keep open (default 256)", take_number,
     AT(idle_connections), 0, 1000000},
    {"subscriptions", "N", "maximum subscriptions per client (default 100)", take_number,
     AT(subscriptions), 1, 100000},
    {"queue-events", "N", "maximum queued messages per client (default 256)", take_number,
     AT(queue_events), 2, 65536},
    {"queue-bytes", "SIZE", "maximum queued bytes per client (default 1MiB)", take_number,
     AT(queue_bytes), 1024, INT_MAX},
    {"body-bytes", "SIZE", "maximum size of a request body (default 1MiB)", take_number,
     AT(body_bytes), 64, INT_MAX},
    {"waiting-bytes", "SIZE", "maximum size of all waiting requests (default 64MiB)", take_number,
     AT(waiting_bytes), 1024, INT_MAX},
    {"slow", "SECONDS", "disconnect a client that stalls this long (default 10)", take_seconds,
     AT(slow_ms), 100, 3600000},
    {"drain", "SECONDS", "time limit for graceful shutdown (default 5)", take_seconds, AT(drain_ms),
     0, 3600000},
};
enum { OPTIONS = sizeof options / sizeof options[0] };

static void print_help(void)
{
    printf("usage: evbus-gateway [OPTION]...\n\n"
           "Serve a libevbus event bus over HTTP, WebSocket and Server-Sent Events.\n\n");
    for (size_t i = 0; i < OPTIONS; i++) {
        char words[40];
        snprintf(words, sizeof words, "--%s %s", options[i].name, options[i].value);
        printf("  %-25s %s\n", words, options[i].help);
    }
    printf("  %-25s %s\n  %-25s %s\n  %-25s %s\n", "--quiet", "print only warnings and errors",
           "--help", "print this help", "--version", "print the version");
    printf("\n"
           "Bus settings also come from the environment: see evbus_config(5). The gateway is\n"
           "a service: give it the history.enabled and history.exclude of your other\n"
           "services, and an outbox.file of its own, if any.\n");
}

/* NULL: there is none, which has been said. */
static const struct option *find_option(const char *word, size_t length)
{
    for (size_t i = 0; i < OPTIONS; i++)
        if (strlen(options[i].name) == length && memcmp(options[i].name, word, length) == 0)
            return &options[i];
    fprintf(stderr, "evbus-gateway: unknown option --%.*s: try --help\n", (int)length, word);
    return NULL;
}

/* --NAME VALUE or --NAME=VALUE: how many words it took, or 0. */
static int parse_option(struct settings *settings, char **words)
{
    const char *word = words[0] + 2, *equals = strchr(word, '=');
    const struct option *option =
        find_option(word, equals ? (size_t)(equals - word) : strlen(word));
    if (!option)
        return 0;
    char *value = equals ? strchr(words[0], '=') + 1 : words[1];
    if (!value) {
        fprintf(stderr, "evbus-gateway: --%s needs a value: %s\n", option->name, option->value);
        return 0;
    }
    if (strcmp(option->value, "FILE") == 0 && evb_secret_is_in_path(value)) {
        fprintf(stderr, "evbus-gateway: --%s: " ARGUMENT_IS_NO_FILE "\n", option->name);
        return 0;
    }
    bool taken = option->take(settings, option, value);
    if (option->take == take_set)
        argument_mask_pair(value);
    else if (strcmp(option->value, "URL") == 0)
        argument_mask(option->name, value);
    if (!taken)
        return 0;
    return equals ? 1 : 2;
}

bool settings_is_loopback(const char *address)
{
    struct in_addr v4;
    struct in6_addr v6;
    if (inet_pton(AF_INET, address, &v4) == 1)
        return ntohl(v4.s_addr) >> 24 == INADDR_LOOPBACK >> 24;
    return inet_pton(AF_INET6, address, &v6) == 1 && IN6_IS_ADDR_LOOPBACK(&v6);
}

bool settings_are_local(const struct settings *settings)
{
    return settings_is_loopback(settings->address);
}

static int check(const struct settings *settings)
{
    if (!settings->cert != !settings->key) {
        fprintf(stderr, "evbus-gateway: TLS needs both --cert and --key\n");
        return EXIT_USAGE;
    }
    if (!settings->tokens && !settings_are_local(settings)) {
        fprintf(stderr,
                "evbus-gateway: --listen %s would let everyone publish and read: "
                "restrict access with --tokens, or listen on 127.0.0.1\n",
                settings->address[0] ? settings->address : "(all addresses)");
        return EXIT_USAGE;
    }
    return SETTINGS_GO;
}

int settings_parse(struct settings *settings, int argc, char **argv)
{
    *settings = (struct settings){.address = "127.0.0.1",
                                  .port = 8080,
                                  .clients = 10000,
                                  .idle_connections = 256,
                                  .subscriptions = 100,
                                  .queue_events = 256,
                                  .queue_bytes = 1 << 20,
                                  .body_bytes = 1 << 20,
                                  .waiting_bytes = 64 << 20,
                                  .slow_ms = 10000,
                                  .drain_ms = 5000,
                                  .config = evbus_config_new()};
    /* So that /api/events/history has something to say without Redis. */
    if (evbus_config_set(settings->config, "history.local.events", "1000") != 0 ||
        evbus_config_load_env(settings->config, NULL) != 0) {
        fprintf(stderr, "evbus-gateway: %s\n", evbus_last_error());
        return EXIT_USAGE;
    }
    for (int i = 1, taken; i < argc; i += taken) {
        taken = 1;
        if (strcmp(argv[i], "--help") == 0) {
            print_help();
            return EXIT_SUCCESS;
        }
        if (strcmp(argv[i], "--version") == 0) {
            printf("evbus-gateway %s\n", evbus_version());
            return EXIT_SUCCESS;
        }
        if (strcmp(argv[i], "--quiet") == 0)
            settings->quiet = true;
        else if (strncmp(argv[i], "--", 2) == 0)
            taken = parse_option(settings, argv + i);
        else
            taken = 0;
        if (!taken && strncmp(argv[i], "--", 2) != 0)
            fprintf(stderr, "evbus-gateway: unexpected argument \"%s\": try --help\n",
                    shown(argv[i]));
        if (!taken)
            return EXIT_USAGE;
    }
    return check(settings);
}

void settings_fini(struct settings *settings)
{
    evbus_config_free(settings->config);
    settings->config = NULL;
}

bool settings_log_debug(const struct settings *settings)
{
    const char *level = evbus_config_get(settings->config, "log.level");
    return !settings->quiet && level && strcasecmp(level, "debug") == 0;
}
