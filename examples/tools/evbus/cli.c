/* cli.c - flags and help. Main thread. */
#include "cli.h"
#include "../../../lib/base/secret.h"
#include "arguments.h"
#include "portable.h"
#include "print.h"
#include "progress.h"
#include "suggest.h"
#include <errno.h>
#include <getopt.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <strings.h>
#include <time.h>
#include <unistd.h>

enum {
    FLAG_HELP = CLI_LONG,
    FLAG_USER,
    FLAG_CONFIG,
    FLAG_ENV_PREFIX,
    FLAG_JSON,
    FLAG_TLS,
    FLAG_CACERT,
    FLAG_CERT,
    FLAG_KEY,
    FLAG_SNI,
    FLAG_INSECURE
};
enum { WHERE_URL = 1, WHERE_SOCKET = 2, WHERE_HOST = 4 };
enum { FLAGS_MAX = 48, PREFIX_MAX = 64 };

/* The letters are redis-cli's. */
static const struct cli_flag shared[] = {
    {'u', "url", "URL", "redis[s]://[user:password@]host[:port][/db] or unix:///path", "redis.url"},
    {'h', "host", "HOST", "Redis host (default 127.0.0.1)", "redis.host"},
    {'p', "port", "PORT", "Redis port (default 6379)", "redis.port"},
    {'s', "socket", "PATH", "Redis Unix socket", "redis.path"},
    {'a', "password", "PASSWORD", "Redis password; REDISCLI_AUTH is safer", "redis.password"},
    {FLAG_USER, "user", "NAME", "Redis ACL user name", "redis.username"},
    {'n', "db", "NUMBER", "Redis database number", "redis.db"},
    {FLAG_TLS, "tls", NULL, "use TLS (same as rediss://)", "tls.enabled"},
    {FLAG_CACERT, "cacert", "FILE", "trust these CA certificates, not the system's", "tls.ca.file"},
    {FLAG_CERT, "cert", "FILE", "client certificate", "tls.cert.file"},
    {FLAG_KEY, "key", "FILE", "private key of the client certificate", "tls.key.file"},
    {FLAG_SNI, "sni", "NAME", "name that the server's certificate must have", "tls.server.name"},
    {FLAG_INSECURE, "insecure", NULL, "do not verify the server's certificate (for tests)",
     "tls.verify"},
    {'X', "set", "KEY=VALUE", "set any setting, such as key.prefix=app:", NULL},
    {FLAG_CONFIG, "config", "FILE", "read settings from FILE (key = value lines)", NULL},
    {FLAG_ENV_PREFIX, "env-prefix", "PREFIX", "also read variables with this prefix, such as SHOP_",
     NULL},
    {FLAG_JSON, "json", NULL, "print JSON", NULL},
    {'q', "quiet", NULL, "print only errors", NULL},
    {'v', "verbose", NULL, "print the library's log; -vv adds debug messages", NULL},
    {FLAG_HELP, "help", NULL, "print this help", NULL},
    {0, NULL, NULL, NULL, NULL},
};

int cli_init(struct cli *cli)
{
    memset(cli, 0, sizeof *cli);
    const char *no_colour = getenv("NO_COLOR"), *term = getenv("TERM");
    cli->colour = isatty(STDOUT_FILENO) && !(no_colour && no_colour[0]) &&
                  !(term && strcmp(term, "dumb") == 0);
    cli->config = evbus_config_new();
    if (!cli->config) {
        cli_error("%s", evbus_last_error());
        return CLI_ERROR;
    }
    return CLI_OK;
}

void cli_fini(struct cli *cli)
{
    evbus_config_free(cli->config);
}

/* ---- sentences ---- */

static void write_message(char *line)
{
    print_scrub(line);
    flockfile(stderr);
    progress_erase();
    fprintf(stderr, "evbus: %s\n", line);
    funlockfile(stderr);
}

__attribute__((format(printf, 1, 0))) static void say(const char *format, va_list args)
{
    char line[1024];
    vsnprintf(line, sizeof line, format, args);
    evb_secret_mask_message(line);
    write_message(line);
}

void cli_quote(const char *label, const char *text)
{
    char line[1024];
    snprintf(line, sizeof line, "%s: %s", label, text);
    write_message(line);
}

void cli_error(const char *format, ...)
{
    va_list args;
    va_start(args, format);
    say(format, args);
    va_end(args);
}

void cli_note(const struct cli *cli, const char *format, ...)
{
    va_list args;
    if (cli->quiet)
        return;
    va_start(args, format);
    say(format, args);
    va_end(args);
}

int cli_usage(const char *command, const char *format, ...)
{
    char line[1024];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    char *url = strstr(line, "://"); /* it may quote a URL that has lost its flag */
    char *at = strrchr(line, '@');
    if (!url && at) /* user:password@host */
        for (url = at; url > line && url[-1] != ' ';)
            url--;
    else if (!evb_secret_find(line, strlen(line)))
        url = NULL;
    if (url)
        evb_secret_mask_value(url);
    char *pem = strstr(line, "-----BEGIN");
    if (pem)
        evb_secret_mask_value(pem);
    cli_error("%s", line);
    fprintf(stderr, "evbus: try 'evbus help%s%s'\n", command ? " " : "", command ? command : "");
    return CLI_USAGE;
}

bool cli_is_subcommand(const struct cli_command *command, const char *word)
{
    for (const char *name = command->subcommands; *name; name += strspn(name, " ")) {
        size_t length = strcspn(name, " ");
        if (length == strlen(word) && strncmp(name, word, length) == 0)
            return true;
        name += length;
    }
    return false;
}

int cli_check_subcommand(const struct cli *cli, const struct cli_command *command)
{
    char hint[SUGGEST_ROOM];
    const char *names = command->subcommands;
    if (cli->count < 1)
        return cli_usage(command->name, "%s requires a subcommand (one of: %s)", command->name,
                         names);
    const char *word = cli->words[0];
    if (cli_is_subcommand(command, word))
        return CLI_OK;
    return cli_usage(command->name, "unknown subcommand \"%s\" (expected one of: %s)%s", word,
                     names, suggest(word, names, hint));
}

int cli_fail(void)
{
    cli_error("%s", evbus_last_error());
    switch (evbus_last_code()) {
    case EVBUS_EINVAL:
        return CLI_USAGE;
    case EVBUS_EAWAY:
        return CLI_DEGRADED;
    case EVBUS_EAUTH:
    case EVBUS_EDENIED:
        return CLI_REFUSED;
    case EVBUS_ENORESPONDER:
        return CLI_NO_RESPONDER;
    case EVBUS_ETIMEDOUT:
        return CLI_TIMEOUT;
    default:
        return CLI_ERROR;
    }
}

int cli_confirm(const char *command, const char *format, ...)
{
    char action[900], answer[8];
    va_list args;
    va_start(args, format);
    vsnprintf(action, sizeof action, format, args);
    va_end(args);
    if (!isatty(STDIN_FILENO))
        return cli_usage(command, "%s: confirm with --yes", action);
    cli_error("%s", action);
    fputs("Continue? [y/N] ", stderr);
    if (fgets(answer, sizeof answer, stdin) &&
        (strcasecmp(answer, "y\n") == 0 || strcasecmp(answer, "yes\n") == 0))
        return CLI_OK;
    cli_error("cancelled");
    return CLI_ERROR;
}

/* ---- help ---- */

void cli_help_flags(const struct cli_flag *flags)
{
    char left[64];
    for (; flags && flags->letter; flags++) {
        int used = flags->letter < CLI_LONG ? snprintf(left, sizeof left, "  -%c, ", flags->letter)
                                            : snprintf(left, sizeof left, "      ");
        snprintf(left + used, sizeof left - (size_t)used, "--%s%s%s", flags->name,
                 flags->value ? " " : "", flags->value ? flags->value : "");
        printf("%-26s %s\n", left, flags->help);
    }
}

const struct cli_flag *cli_shared_flags(void)
{
    return shared;
}

void cli_help_shared(void)
{
    printf("\nConnection and output:\n");
    cli_help_flags(shared);
}

void cli_help_command(const struct cli_command *command)
{
    printf("usage: evbus %s %s\n\n%s.\n", command->name, command->words, command->summary);
    if (command->notes)
        printf("%s", command->notes);
    if (command->flags)
        printf("\nOptions:\n");
    cli_help_flags(command->flags);
    cli_help_shared();
}

/* ---- flags ---- */

static int set_pair(struct cli *cli, char *pair)
{
    char *equals = strchr(pair, '=');
    if (!equals) {
        cli_error("-X requires KEY=VALUE, such as key.prefix=app:");
        return -1;
    }
    *equals = '\0';
    cli->listens = cli->listens || strcmp(pair, "http.listen") == 0;
    cli->owns_outbox = cli->owns_outbox || strcmp(pair, "outbox.file") == 0;
    int rc = evbus_config_set(cli->config, pair, equals + 1);
    if (rc != 0)
        cli_error("%s", evbus_last_error());
    *equals = '=';
    argument_mask_pair(pair);
    return rc;
}

static int take_setting(struct cli *cli, const struct cli_flag *flag, char *value)
{
    cli->where |= flag->letter == 'u' ? WHERE_URL : flag->letter == 's' ? WHERE_SOCKET : 0;
    cli->where |= flag->letter == 'h' || flag->letter == 'p' ? WHERE_HOST : 0;
    const char *meant = flag->letter == FLAG_INSECURE ? "none" : "yes"; /* without a value */
    int rc = evbus_config_set(cli->config, flag->key, value ? value : meant);
    if (value)
        argument_mask(flag->key, value);
    if (rc != 0)
        cli_error("%s", evbus_last_error());
    return rc;
}

static int take_env_prefix(struct cli *cli, const char *prefix)
{
    size_t length =
        strspn(prefix, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_");
    if (prefix[length] || length > PREFIX_MAX) {
        cli_error("env-prefix: \"%s\" cannot begin a variable's name: use at most %d letters, "
                  "digits and underscores",
                  evb_secret_is_in_value(prefix) ? "****" : prefix, PREFIX_MAX);
        return -1;
    }
    cli->env_prefix = prefix;
    return 0;
}

/* 0, -1 after an error, 1 to stop with success. */
static int take_shared(struct cli *cli, const struct cli_command *command,
                       const struct cli_flag *flag, char *value)
{
    if (flag->key)
        return take_setting(cli, flag, value);
    switch (flag->letter) {
    case 'X':
        return set_pair(cli, value);
    case 'q':
        cli->quiet = true;
        return 0;
    case 'v':
        cli->verbose++;
        return 0;
    case FLAG_JSON:
        cli->json = true;
        return 0;
    case FLAG_ENV_PREFIX:
        return take_env_prefix(cli, value);
    case FLAG_CONFIG:
        cli->has_file = true;
        if (evbus_config_load_file(cli->config, value) == 0)
            return 0;
        cli_error("%s", evbus_last_error());
        return -1;
    default:
        if (command)
            cli_help_command(command);
        return 1;
    }
}

struct getopt_tables {
    const struct cli_flag *flag[FLAGS_MAX];
    struct option longs[FLAGS_MAX + 1];
    char shorts[2 * FLAGS_MAX + 3];
    int count, own; /* from `own` on they are the command's */
};

static void add_flags(struct getopt_tables *tables, const struct cli_flag *flags)
{
    char *shorts = tables->shorts + strlen(tables->shorts);
    for (; flags && flags->letter && tables->count < FLAGS_MAX; flags++) {
        tables->longs[tables->count] = (struct option){
            flags->name, flags->value ? required_argument : no_argument, NULL, flags->letter};
        tables->flag[tables->count++] = flags;
        if (flags->letter >= CLI_LONG)
            continue;
        *shorts++ = (char)flags->letter;
        if (flags->value)
            *shorts++ = ':';
    }
}

static int find(const struct getopt_tables *tables, int letter)
{
    for (int i = 0; i < tables->count; i++)
        if (tables->flag[i]->letter == letter)
            return i;
    return -1;
}

static int unknown_flag(const struct getopt_tables *tables, const char *command, char *word)
{
    char names[FLAGS_MAX * 16] = "", hint[SUGGEST_ROOM];
    if (strstr(word, "-----BEGIN") == word)
        return cli_usage(command, "PEM text belongs in a variable such as EVBUS_TLS_KEY_PEM");

    for (int i = 0; i < tables->count; i++) {
        size_t used = strlen(names);
        snprintf(names + used, sizeof names - used, "--%s ", tables->flag[i]->name);
    }
    word[strcspn(word, "=")] = '\0'; /* the value may be a password */
    return cli_usage(command, "unknown flag %s%s", word, suggest(word, names, hint));
}

/* The flag of any command that getopt_long() has just refused as `word`, or NULL. */
static const struct cli_flag *find_in_commands(const struct cli *cli, const char *word)
{
    const char *name = word + strspn(word, "-");
    size_t length = strcspn(name, "=");

    for (size_t i = 0; i < cli->command_count; i++)
        for (const struct cli_flag *flag = cli->commands[i]->flags; flag && flag->letter; flag++)
            if (optopt ? flag->letter == optopt
                       : strncmp(flag->name, name, length) == 0 && !flag->name[length])
                return flag;
    return NULL;
}

static int bad_flag(const struct cli *cli, const struct getopt_tables *tables, const char *command,
                    int letter, char *word)
{
    int index = optopt ? find(tables, optopt) : -1;
    const struct cli_flag *flag = index >= 0 ? tables->flag[index] : NULL;
    if (letter == ':' && flag)
        return cli_usage(command, "--%s requires %s", flag->name, flag->value);
    if (flag)
        return cli_usage(command, "--%s takes no value", flag->name);
    flag = command ? NULL : find_in_commands(cli, word);
    if (flag && optopt)
        return cli_usage(NULL, "-%c goes after the command", optopt);
    if (flag)
        return cli_usage(NULL, "--%s goes after the command", flag->name);
    if (optopt && optopt < CLI_LONG)
        return cli_usage(command, "unknown flag -%c", optopt);
    return unknown_flag(tables, command, word);
}

/* What may be a mistake stands in comments of their own. */
static void warn_of_settings(const struct cli *cli)
{
    char *dump = evbus_config_dump(cli->config), *comment = dump;
    while (cli->verbose == 0 && comment && (comment = strstr(comment, "\n# "))) { /* else logged */
        comment += 3;
        cli_note(cli, "%.*s", (int)strcspn(comment, "\n"), comment);
    }
    evbus_string_free(dump);
}

/* A misspelt prefix is no error, because a program may have no variables. With SHOP instead of
 * SHOP_, there are variables, but none of them is a setting's. */
static void warn_of_prefix(const struct cli *cli)
{
    const char *prefix = cli->env_prefix ? cli->env_prefix : "";
    size_t length = strlen(prefix);
    bool lacks_underscore = false;
    for (char **entry = environ; length && entry && *entry; entry++) {
        if (strncmp(*entry, prefix, length) != 0)
            continue;
        if ((*entry)[length] != '_' || prefix[length - 1] == '_')
            return;
        lacks_underscore = true;
    }
    if (lacks_underscore)
        cli_note(cli, "env-prefix: the variables begin with %s_, not %s", prefix, prefix);
    else if (length)
        cli_note(cli, "env-prefix: no variable begins with %s", prefix);
}

/* -h beats a socket that the environment names; -u and -s on the same line say where themselves. */
int cli_settle(struct cli *cli)
{
    if (evbus_config_load_env(cli->config, cli->env_prefix) == 0 &&
        (cli->where != WHERE_HOST || evbus_config_set(cli->config, "redis.path", "") == 0)) {
        warn_of_settings(cli);
        warn_of_prefix(cli);
        return CLI_OK;
    }
    cli_error("%s", evbus_last_error());
    return CLI_ERROR;
}

int cli_default(struct cli *cli, const char *key, const char *value)
{
    const char *now = evbus_config_get(cli->config, key);
    for (int i = 0; i < evbus_config_count(); i++)
        if (strcmp(evbus_config_key(i), key) == 0 && strcmp(evbus_config_default(i), now) == 0)
            return evbus_config_set(cli->config, key, value);
    return 0;
}

/* A URL that has lost its flag would be taken for a type, an ID or an address, and be printed with
 * its password. Only the data of an event may be such a URL. */
static int check_for_urls(const struct cli *cli, const struct cli_command *command)
{
    bool has_data = command == &cli_pub || command == &cli_request;
    for (int i = 0; i < cli->count; i++) {
        const char *word = cli->words[i];
        if (strstr(word, "://") && evb_secret_find(word, strlen(word)) && !(has_data && i == 1))
            return cli_usage(command->name, "an argument is a URL with a user name or password: "
                                            "give the URL of Redis with --url");
    }
    return CLI_OK;
}

/* The library checks the flags that stand for a setting. */
static bool is_misplaced_url(const struct cli_flag *flag, const char *value)
{
    return !flag->key && flag->value && strcmp(flag->value, "FILE") == 0 &&
           evb_secret_is_in_path(value);
}

bool cli_uses_memory(const struct cli *cli)
{
    return !strncmp(evbus_config_get(cli->config, "redis.path"), "memory://", strlen("memory://"));
}

int cli_parse(struct cli *cli, const struct cli_command *command, int argc, char **argv,
              cli_flag_fn take, void *state)
{
    struct getopt_tables tables = {.shorts = ":"};
    const char *name = command ? command->name : NULL;
    int letter, rc = 0;
    if (!command)
        memcpy(tables.shorts, "+:", 3); /* the first word is the command: its flags are its own */
    add_flags(&tables, shared);
    tables.own = tables.count;
    add_flags(&tables, command ? command->flags : NULL);
    opterr = 0;
    optind = 0; /* glibc: read a new command line from its start */
    while (rc == 0 && (letter = getopt_long(argc, argv, tables.shorts, tables.longs, NULL)) != -1) {
        int index = find(&tables, letter);
        if (index < 0) {
            cli->status = bad_flag(cli, &tables, name, letter, argv[optind > 1 ? optind - 1 : 1]);
            return -1;
        }
        if (is_misplaced_url(tables.flag[index], optarg)) {
            cli->status = cli_usage(name, "--%s: " ARGUMENT_IS_NO_FILE, tables.flag[index]->name);
            return -1;
        }
        rc = index >= tables.own ? take(state, letter, optarg)
                                 : take_shared(cli, command, tables.flag[index], optarg);
    }
    cli->inspects = command && command->inspects;
    cli->words = argv + optind;
    cli->count = argc - optind;
    cli->status = rc < 0 ? CLI_USAGE : CLI_OK;
    if (rc == 0 && command)
        rc = cli->status = check_for_urls(cli, command);
    if (rc == 0 && command && command->connects)
        rc = cli->status = cli_settle(cli);
    if (rc == 0 && command && command->connects && cli_uses_memory(cli)) {
        cli_error(CLI_MEMORY_REFUSAL);
        rc = cli->status = CLI_ERROR;
    }
    return rc == 0 ? 0 : -1;
}

/* ---- values ---- */

int64_t cli_number(const char *text)
{
    char *end;
    errno = 0;
    long long number = strtoll(text, &end, 10);
    return errno || end == text || *end || number < 0 ? -1 : (int64_t)number;
}

/* Milliseconds, or -1. */
static int64_t read_duration(const char *text)
{
    static const struct {
        const char *unit;
        double ms;
    } units[] = {{"", 1000}, {"ms", 1}, {"s", 1000}, {"m", 60000}, {"h", 3600000}, {"d", 86400000}};
    char *end;
    double number = strtod(text, &end);
    if (end == text || !(number >= 0 && number < 1e9) || strpbrk(text, "xX"))
        return -1;
    for (size_t i = 0; i < sizeof units / sizeof units[0]; i++)
        if (strcmp(end, units[i].unit) == 0)
            return (int64_t)(number * units[i].ms);
    return -1;
}

int cli_duration(const char *text, int64_t least_ms, int64_t most_ms, int64_t *ms)
{
    *ms = read_duration(text);
    if (*ms < 0)
        cli_error("\"%s\" is not a duration: use a form such as 250ms, 2s, 5m, 1h or 2d", text);
    else if (*ms < least_ms)
        cli_error("\"%s\" is too short: the minimum is %lldms", text, (long long)least_ms);
    else if (*ms > most_ms)
        cli_error("\"%s\" is too long: the maximum is %lldh", text, (long long)most_ms / 3600000);
    return *ms >= least_ms && *ms <= most_ms ? 0 : -1;
}

int cli_timeout_ms(const struct cli *cli, const char *key, int least_ms)
{
    int64_t ms = read_duration(evbus_config_get(cli->config, key));
    return ms < least_ms ? least_ms : ms < INT32_MAX ? (int)ms : INT32_MAX;
}

int64_t cli_bytes(const char *setting)
{
    static const struct {
        const char *unit;
        int64_t bytes;
    } units[] = {{"kB", 1000},     {"KiB", 1 << 10},   {"MB", 1000000},
                 {"MiB", 1 << 20}, {"GB", 1000000000}, {"GiB", 1 << 30}};
    char *unit;
    long long number = strtoll(setting, &unit, 10);
    for (size_t i = 0; i < sizeof units / sizeof units[0]; i++)
        if (strcmp(unit, units[i].unit) == 0)
            return number * units[i].bytes;
    return number;
}

bool cli_is_on(const char *setting)
{
    return !strcasecmp(setting, "yes") || !strcasecmp(setting, "on") ||
           !strcasecmp(setting, "true") || !strcmp(setting, "1");
}

int64_t cli_now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}
