/* doctor.c - evbus doctor: the order of the checks, and the lines that they print. Main thread. */
#include "doctor.h"
#include "../fields.h"
#include "../../../../lib/redis/conn/ca_paths.h"
#include "../groups.h"
#include "../output.h"
#include "../portable.h"
#include "../print.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { TEXT = 2048, WAIT_MS = 2000 };

static const struct cli_flag flags[] = {
    {'W', "timeout", "TIME", "time to wait for each connection or reply (default 2s)", NULL},
    {0, NULL, NULL, NULL, NULL},
};

static int take(void *state, int, char *value)
{
    struct doctor *doctor = state;
    int64_t wait_ms;
    if (cli_duration(value, 1, 3600000, &wait_ms) != 0)
        return -1;
    doctor->wait_ms = (int)wait_ms;
    return 0;
}

/* ---- lines ---- */

static const struct {
    const char *word, *name, *colour; /* name: in JSON */
    int status;
} states[] = {
    [DOCTOR_OK] = {"ok", "ok", "\033[32m", CLI_OK},
    [DOCTOR_HINT] = {"hint", "hint", "\033[2m", CLI_OK},
    [DOCTOR_WARNING] = {"warning", "warning", "\033[33m", CLI_OK},
    [DOCTOR_WRONG] = {"FAILED", "failed", "\033[31m", CLI_ERROR},
    [DOCTOR_AWAY] = {"FAILED", "failed", "\033[31m", CLI_DEGRADED},
    [DOCTOR_REFUSED] = {"FAILED", "failed", "\033[31m", CLI_REFUSED},
};

/* Servers and paths may have any bytes; JSON takes UTF-8 alone. */
static json_t *json_text(char *text)
{
    json_t *json = json_string(text);
    for (char *p = text; !json && *p; p++)
        if ((unsigned char)*p >= 0x80)
            *p = '?';
    return json ? json : json_string(text);
}

static void print_row(const struct doctor *doctor, const char *check, enum doctor_state state,
                      const char *text, const char *remedy)
{
    bool colour = doctor->cli->colour;
    if (doctor->cli->json || (doctor->cli->quiet && state <= DOCTOR_HINT))
        return;
    if (strcmp(check, "rights") == 0) /* programs know the check by this name in JSON */
        check = "permissions";
    printf("%-13s  %s%-7s%s  ", check, colour ? states[state].colour : "", states[state].word,
           colour ? "\033[0m" : "");
    print_text(stdout, text);
    if (remedy) {
        printf(". ");
        print_text(stdout, remedy);
    }
    printf("\n");
    output_flush(); /* the next check may wait */
}

static void name_settings_in_use(const struct doctor *doctor, char *remedy)
{
    if (doctor_text(doctor, "tls.ca.pem")[0])
        evb_ca_name_pem_setting(remedy, "tls.ca.file");
    if (doctor_text(doctor, "tls.cert.pem")[0])
        evb_ca_name_pem_setting(remedy, "tls.cert.file");
    if (doctor_text(doctor, "tls.key.pem")[0])
        evb_ca_name_pem_setting(remedy, "tls.key.file");
}

void doctor_say(struct doctor *doctor, const char *check, enum doctor_state state,
                const char *format, ...)
{
    char room[TEXT], *text = room;
    size_t used = 0;
    va_list args;
    if (doctor->silent || (doctor->further && state <= DOCTOR_HINT))
        return;
    if (doctor->further)
        used = (size_t)snprintf(room, sizeof room, "%s: ", doctor->at);
    va_start(args, format);
    vsnprintf(room + used, sizeof room - used, format, args);
    va_end(args);
    if (used && strncmp(room + used, doctor->at, used - 2) == 0) /* the sentence has it */
        text += used;
    if (doctor->optional && state > DOCTOR_WARNING) {
        doctor->worst = state > doctor->worst ? state : doctor->worst;
        state = DOCTOR_WARNING;
    }
    char *remedy = strchr(text, '\n');
    if (remedy) {
        *remedy++ = '\0';
        name_settings_in_use(doctor, remedy);
    }
    if (doctor->status == CLI_OK)
        doctor->status = states[state].status;
    print_row(doctor, check, state, text, remedy);
    json_t *row = json_pack("{ss ss so}", "check", check, "status", states[state].name, "text",
                            json_text(text));
    if (remedy)
        json_object_set_new(row, "remedy", json_text(remedy));
    if (!doctor->cli->quiet || state > DOCTOR_HINT)
        json_array_append(doctor->rows, row);
    json_decref(row);
}

/* ---- settings ---- */

const char *doctor_text(const struct doctor *doctor, const char *key)
{
    return field_text(doctor->settings, key, "");
}

bool doctor_is_on(const struct doctor *doctor, const char *key)
{
    return cli_is_on(doctor_text(doctor, key));
}

bool doctor_is_sharded(const struct doctor *doctor)
{
    return doctor_text(doctor, "cluster.nodes")[0] && doctor_is_on(doctor, "cluster.sharding");
}

bool doctor_discovers(const struct doctor *doctor)
{
    return doctor_text(doctor, "sentinel.hosts")[0] || doctor_text(doctor, "cluster.nodes")[0];
}

int64_t doctor_bytes(const struct doctor *doctor, const char *key)
{
    return cli_bytes(doctor_text(doctor, key));
}

/* doctor_login_read() changes them. */
static void keep_settings(struct doctor *doctor)
{
    for (int i = 0; i < evbus_config_count(); i++) {
        const char *key = evbus_config_key(i), *value = evbus_config_get(doctor->cli->config, key);
        json_object_set_new_nocheck(doctor->settings, key, json_string_nocheck(value));
    }
}

/* ---- the configuration ---- */

/* The dump has possible mistakes in comments on lines of their own. */
static void warn_of_settings(struct doctor *doctor)
{
    const char *prefix = doctor->cli->env_prefix ? doctor->cli->env_prefix : "";
    char **entry = environ;
    while (*entry && strncmp(*entry, prefix, strlen(prefix)) != 0)
        entry++;
    if (!*entry && prefix[0])
        doctor_say(doctor, "configuration", DOCTOR_WARNING,
                   "no environment variable begins with %s\nCorrect --env-prefix", prefix);
    char *dump = evbus_config_dump(doctor->cli->config), *comment = dump;
    while (comment && (comment = strstr(comment, "\n# "))) {
        comment += 3;
        doctor_say(doctor, "configuration", DOCTOR_WARNING, "%.*s", (int)strcspn(comment, "\n"),
                   comment);
    }
    evbus_string_free(dump);
}

/* The dump has each setting's source in the comment at the end of its line. */
static void find_source(const struct doctor *doctor, const char *key, char out[DOCTOR_VARIABLE])
{
    char begin[40], *dump = evbus_config_dump(doctor->cli->config);
    snprintf(begin, sizeof begin, "\n%s ", key);
    char *line = dump ? strstr(dump, begin) : NULL;
    if (line)
        line[1 + strcspn(line + 1, "\n")] = '\0';
    const char *comment = line ? strrchr(line, '#') : NULL;
    snprintf(out, DOCTOR_VARIABLE, "%s", comment && comment[1] ? comment + 2 : "");
    evbus_string_free(dump);
}

static bool is_explicit(const struct doctor *doctor, const char *key)
{
    char source[DOCTOR_VARIABLE];
    find_source(doctor, key, source);
    return strcmp(source, "default") != 0;
}

/* Keeps the name of the variable that has turned a setting on, if it may be meant for another Redis
 * client. */
static void keep_variable(const struct doctor *doctor, const char *key, char out[DOCTOR_VARIABLE])
{
    find_source(doctor, key, out);
    if (strncmp(out, "REDIS_", 6) != 0 || !getenv(out))
        out[0] = '\0';
}

static void keep_tls_remedy(struct doctor *doctor)
{
    char source[DOCTOR_VARIABLE];
    find_source(doctor, "tls.enabled", source);
    const char *url = doctor_text(doctor, "redis.url");
    if (strncmp(url, "rediss", 6) == 0 || strncmp(url, "valkeys", 7) == 0)
        strcpy(doctor->tls_remedy, "use redis:// instead of rediss://");
    else
        snprintf(doctor->tls_remedy, sizeof doctor->tls_remedy,
                 "set tls.enabled=no (%s turned on TLS)",
                 strcmp(source, "set") == 0 ? "the command line" : source);
}

static void keep_user_override(struct doctor *doctor)
{
    char of_url[DOCTOR_VARIABLE], of_user[DOCTOR_VARIABLE];
    find_source(doctor, "redis.url", of_url);
    find_source(doctor, "redis.username", of_user);
    if (!doctor->cli->has_file || strcmp(of_url, of_user) != 0)
        return;
    if (getenv(of_url))
        strcpy(doctor->user_override, of_url);
    else if (strcmp(of_url, "set") == 0 &&
             !doctor_text(doctor, "redis.username")[0]) /* no --user */
        strcpy(doctor->user_override, "the command line");
}

/* After a failed connection. */
static void name_variable(struct doctor *doctor, const char *feature, const char *variable)
{
    if (variable[0] && (doctor->status == CLI_DEGRADED || doctor->status == CLI_REFUSED))
        doctor_say(doctor, "configuration", DOCTOR_WARNING,
                   "the environment variable %s turned on %s\nIf it is meant for another Redis "
                   "client, name the server in EVBUS_REDIS_URL",
                   variable, feature);
}

/* Reads the environment into a copy first, to print its errors as lines instead of on stderr. */
static bool read_environment(struct doctor *doctor)
{
    struct cli *cli = doctor->cli;
    evbus_config *scratch = evbus_config_new();
    bool quiet = cli->quiet;
    bool good = scratch && evbus_config_load_env(scratch, cli->env_prefix) == 0;
    evbus_config_free(scratch);
    cli->quiet = true; /* warn_of_settings() prints the warnings */
    good = good && cli_settle(cli) == CLI_OK;
    cli->quiet = quiet;
    if (!good)
        doctor_say(doctor, "configuration", DOCTOR_WRONG,
                   "%s\nCorrect the variable; 'evbus config' lists all settings",
                   evbus_last_error());
    else if (cli_uses_memory(cli))
        doctor_say(doctor, "configuration", DOCTOR_WRONG, "%s", CLI_MEMORY_REFUSAL);
    return good && !cli_uses_memory(cli);
}

static void name_target(const struct doctor *doctor, char *out, size_t room)
{
    static const char *const lists[] = {"sentinel.hosts", "cluster.nodes", "redis.path"};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++)
        if (doctor_text(doctor, lists[i])[0]) {
            snprintf(out, room, "%s=%s", lists[i], doctor_text(doctor, lists[i]));
            return;
        }
    snprintf(out, room, "redis.host=%s, redis.port=%s", doctor_text(doctor, "redis.host"),
             doctor_text(doctor, "redis.port"));
}

/* Opening a bus finds contradictory settings and unreadable files. */
static bool open_bus(struct doctor *doctor)
{
    evbus_set_log(NULL, -1, NULL, NULL); /* the report has what it would write without a log */
    if (cli_leave_services_alone(doctor->cli) == 0)
        doctor_open_bus(doctor);
    int code = doctor->bus ? 0 : evbus_last_code();
    if (!doctor->bus)
        doctor_say(doctor, "configuration", code == EVBUS_ETLS ? DOCTOR_REFUSED : DOCTOR_WRONG,
                   "%s\n'evbus config dump' shows where each setting comes from",
                   evbus_last_error());
    return doctor->bus != NULL;
}

static bool check_configuration(struct doctor *doctor)
{
    evbus_config *config = doctor->cli->config;
    char target[600];
    if (!read_environment(doctor))
        return false;
    /* Like all commands, use the Redis of this machine if no setting names one. */
    if (strcmp(evbus_config_get(config, "bus.mode"), "local-only") == 0)
        evbus_config_set(config, "redis.port", evbus_config_get(config, "redis.port"));
    keep_settings(doctor);
    doctor_environment(doctor);
    doctor->has_history_size = is_explicit(doctor, "history.max.bytes");
    keep_tls_remedy(doctor);
    keep_user_override(doctor);
    if (doctor_is_on(doctor, "tls.enabled"))
        keep_variable(doctor, "tls.enabled", doctor->tls_variable);
    if (doctor_text(doctor, "sentinel.hosts")[0])
        keep_variable(doctor, "sentinel.hosts", doctor->sentinel_variable);
    if (strcmp(doctor_text(doctor, "bus.mode"), "local-only") == 0) {
        doctor_say(
            doctor, "configuration", DOCTOR_AWAY,
            "bus.mode=local-only: a bus with these settings uses no Redis\nSet bus.mode=hybrid");
        return false;
    }
    if (!open_bus(doctor))
        return false;
    name_target(doctor, target, sizeof target);
    doctor_say(doctor, "configuration", DOCTOR_OK, "%s, %s", doctor_text(doctor, "bus.mode"),
               target);
    warn_of_settings(doctor);
    return true;
}

static bool read_logins(struct doctor *doctor)
{
    bool sentinels = doctor_text(doctor, "sentinel.hosts")[0];
    int rc = sentinels ? doctor_login_read(doctor, true, &doctor->sentinel_login) : 0;
    if (rc == 0)
        rc = doctor_login_read(doctor, false, &doctor->login);
    if (rc != 0)
        doctor_say(doctor, "configuration", DOCTOR_WRONG,
                   "cannot determine the credentials that a bus would send (%s)\nAllow this "
                   "process to listen on a port of 127.0.0.1",
                   rc == EVBUS_ESYS || rc == EVBUS_ETIMEDOUT ? evbus_strerror(rc)
                                                             : evbus_last_error());
    return rc == 0;
}

/* The Cluster setting that the bus recommends changing; "": none. */
static void read_advice(const struct doctor *doctor, char *out, size_t room)
{
    char *text = evbus_health_json(doctor->bus);
    json_t *health = text ? json_loads(text, 0, NULL) : NULL;
    const char *advice = field_text(json_object_get(health, "redis"), "advice", "");
    snprintf(out, room, "%s", advice);
    json_decref(health);
    evbus_string_free(text);
}

static void name_abandoned_group(struct doctor *doctor)
{
    char *text = evbus_groups_json(doctor->bus, NULL, doctor->wait_ms);
    json_t *groups = text ? json_loads(text, 0, NULL) : NULL, *largest = NULL;
    evbus_string_free(text);
    for (size_t i = 0; i < json_array_size(groups); i++) {
        json_t *group = json_array_get(groups, i);
        if (!groups_has_member(group) &&
            field_number(group, "bytes") > field_number(largest, "bytes"))
            largest = group;
    }
    const char *name = field_text(largest, "group", "-");
    if (largest)
        doctor_say(doctor, "memory", DOCTOR_WARNING,
                   "the largest group without members is %s, with %lld jobs (about %.1f MB)\n"
                   "Start a worker, or discard them: evbus groups delete '%s' %s",
                   name, field_number(largest, "waiting") + field_number(largest, "in_hand"),
                   (double)field_number(largest, "bytes") / 1e6, field_text(largest, "type", "-"),
                   name);
    json_decref(groups);
}

/* After checks that have reached the server: does a bus connect, too? */
static void check_bus(struct doctor *doctor)
{
    char why[TEXT], advice[TEXT];
    bool connected = evbus_wait_connected(doctor->bus, doctor->wait_ms) == 0;
    bool refused = cli_why_away(doctor->bus, why, sizeof why) == CLI_REFUSED;
    read_advice(doctor, advice, sizeof advice);
    bool explains = !connected && advice[0] && strstr(why, advice);
    /* Without cluster.nodes, the check of the server has given the same advice. */
    if (advice[0] && !explains && doctor_text(doctor, "cluster.nodes")[0])
        doctor_say(doctor, "cluster", DOCTOR_WARNING, "%s", advice);
    if (explains)
        doctor_say(doctor, "cluster", DOCTOR_WRONG, "%s", advice);
    else if (connected && strstr(why, "(OOM)"))
        doctor_say(doctor, "bus", DOCTOR_WRONG, "connected, but %s", why);
    else if (connected)
        doctor_say(doctor, "bus", DOCTOR_OK, "connected");
    else
        doctor_say(doctor, "bus", refused ? DOCTOR_REFUSED : DOCTOR_AWAY,
                   "not connected: %s\n'evbus -v health' shows what the library logs", why);
    if (connected && (doctor->is_full || strstr(why, "(OOM)")))
        name_abandoned_group(doctor);
    if (connected && doctor->status == CLI_OK)
        doctor_retention(doctor);
}

/* ---- the order ---- */

static bool is_master(struct doctor *doctor)
{
    return strcmp(doctor->role, "replica") != 0;
}

static void check_server(struct doctor *doctor, struct doctor_place *place)
{
    doctor_select_address(doctor, place, &doctor->login, is_master);
    if (doctor_reach(doctor, place, &doctor->login))
        doctor_server(doctor);
}

static void check_patterns(struct doctor *doctor)
{
    const struct cli *cli = doctor->cli;
    if (!doctor_is_sharded(doctor) || doctor_is_on(doctor, "cluster.patterns"))
        return;
    for (int i = 0; i < cli->count; i++)
        if (strpbrk(cli->words[i], "*?[>"))
            doctor_say(doctor, "cluster", DOCTOR_WARNING,
                       "with sharding, a bus refuses the pattern %s\nSet cluster.patterns=yes, or "
                       "cluster.sharding=no in all processes",
                       cli->words[i]);
}

static void check_masters(struct doctor *doctor)
{
    struct doctor_place masters[DOCTOR_MASTERS];
    int count = doctor_masters(doctor, masters);
    for (int i = 0; i < count; i++) {
        doctor->further = i > 0;
        check_server(doctor, &masters[i]);
    }
    doctor->further = false;
}

static void check_all(struct doctor *doctor)
{
    struct doctor_place place = {.path = doctor_text(doctor, "redis.path")};
    if (!check_configuration(doctor) || !read_logins(doctor))
        return;
    if (doctor_text(doctor, "cluster.nodes")[0]) {
        check_masters(doctor);
        check_patterns(doctor);
        return;
    }
    if (doctor_text(doctor, "sentinel.hosts")[0]) {
        if (doctor_sentinels(doctor, &place))
            check_server(doctor, &place);
        return;
    }
    place.path = doctor_text(doctor, "redis.path");
    if (!place.path[0]) {
        snprintf(place.host, sizeof place.host, "%s", doctor_text(doctor, "redis.host"));
        place.port = atoi(doctor_text(doctor, "redis.port"));
    }
    check_server(doctor, &place);
}

static int run(struct cli *cli, int argc, char **argv)
{
    struct doctor doctor = {.cli = cli, .wait_ms = WAIT_MS};
    if (cli_parse(cli, &cli_doctor, argc, argv, take, &doctor) != 0)
        return cli->status;
    doctor.settings = json_object();
    doctor.rows = json_array();
    wire_init(&doctor.wire, doctor.wait_ms);
    check_all(&doctor);
    name_variable(&doctor, "Sentinel", doctor.sentinel_variable);
    name_variable(&doctor, "TLS", doctor.tls_variable);
    bool is_reached = doctor.status == CLI_ERROR && doctor.wire.fd >= 0;
    if (doctor.bus && (doctor.status == CLI_OK || is_reached))
        check_bus(&doctor);
    doctor_free_bus(&doctor);
    if (cli->json)
        print_json_take(stdout, json_incref(doctor.rows));
    wire_close(&doctor.wire);
    doctor_login_fini(&doctor.login);
    doctor_login_fini(&doctor.sentinel_login);
    free(doctor.info);
    json_decref(doctor.settings);
    json_decref(doctor.rows);
    return doctor.status;
}

const struct cli_command cli_doctor = {
    .name = "doctor",
    .words = "[FLAG]... [PATTERN]...",
    .summary = "Diagnose the settings, the connection and Redis",
    .notes = "Each check reports ok, warning, FAILED, or a hint if it could not run.\n"
             "-q prints only warnings and failures. If the ACL allows only some event types,\n"
             "give the program's types as PATTERN.\n"
             "Exit status: 0 no failure, 3 Redis unreachable, 4 access denied, 1 other failure.\n",
    .flags = flags,
    .run = run,
    .inspects = true,
};
