/* doctor_health.c - buffers, memory, persistence and times of a server. Main thread. */
#include "doctor.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>

enum { PINGS = 5, SLOW_MS = 100, CLOCK_MS = 2000, BUFFER_MIN = 8 << 20, FULL_PERCENT = 90 };

/* ---- settings of the server ---- */

bool doctor_config(struct doctor *doctor, const char *name, char *out, size_t room)
{
    redisReply *reply = WIRE_ASK(&doctor->wire, "CONFIG", "GET", name);
    bool there = reply && reply->type == REDIS_REPLY_ARRAY && reply->elements == 2 &&
                 reply->element[1]->type == REDIS_REPLY_STRING;
    if (there)
        snprintf(out, room, "%s", reply->element[1]->str);
    doctor->is_config_denied = reply_is_denied(reply);
    doctor->lacks_config = reply_is_missing(reply);
    freeReplyObject(reply);
    return there;
}

/* INFO has some of them, which a hosted server may allow. */
static bool read_either(struct doctor *doctor, const char *name, const char *field, char *out,
                        size_t room)
{
    return doctor_config(doctor, name, out, room) || doctor_info(doctor, field, out, room);
}

void doctor_say_unchecked(struct doctor *doctor, const char *check, const char *name,
                          const char *wanted)
{
    if (doctor->wire.fd < 0) /* the connection is lost */
        return;
    if (!doctor->is_config_denied) {
        doctor_say(doctor, check, DOCTOR_HINT,
                   "%s could not be checked: this server does not offer it through CONFIG GET\n"
                   "Look it up in your provider's settings or in redis.conf; %s",
                   name, wanted);
        return;
    }
    doctor_say(doctor, check, DOCTOR_HINT,
               "%s could not be checked: the user %s may not run CONFIG GET\nRun 'redis-cli config "
               "get %s' as an administrator, or grant +config|get; %s",
               name, doctor->user, name, wanted);
}

/* Precedes a setting and its value in a remedy. Valid after doctor_config(). */
static const char *how_to_set(const struct doctor *doctor)
{
    return doctor->lacks_config ? "In your provider's settings or in redis.conf, set"
                                : "Change it in redis.conf, and run in redis-cli: CONFIG SET";
}

/* "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60" */
static void check_buffer(struct doctor *doctor)
{
    static const char name[] = "client-output-buffer-limit";
    char value[256];
    long long hard = 0, soft = 0, event = doctor_bytes(doctor, "event.max.bytes");
    long long least = 4 * event > BUFFER_MIN ? 4 * event : BUFFER_MIN;
    int seconds = 0;
    if (!doctor_config(doctor, name, value, sizeof value)) {
        doctor_say_unchecked(doctor, "buffer", name, "'pubsub 32mb 8mb 60' is a good value");
        return;
    }
    const char *pubsub = strstr(value, "pubsub ");
    if (!pubsub || sscanf(pubsub, "pubsub %lld %lld %d", &hard, &soft, &seconds) != 3)
        return;
    long long first = soft && (!hard || soft < hard) ? soft : hard;
    if (first && first < least)
        doctor_say(doctor, "buffer", DOCTOR_WARNING,
                   "Redis disconnects a subscriber that is %.1f MB behind, and one event can be as "
                   "large as %.1f MB\nRaise it in redis-cli: CONFIG SET client-output-buffer-limit "
                   "\"pubsub %lldmb %lldmb 60\"",
                   (double)first / 1e6, (double)event / 1e6, (4 * least) >> 20, least >> 20);
    else if (!hard)
        doctor_say(doctor, "buffer", DOCTOR_WARNING,
                   "a subscriber that stops reading can exhaust Redis's memory\nSet a limit in "
                   "redis-cli: CONFIG SET client-output-buffer-limit \"pubsub %lldmb %lldmb 60\"",
                   (4 * least) >> 20, least >> 20);
    else
        doctor_say(doctor, "buffer", DOCTOR_OK,
                   "a subscriber may be %lld MiB behind, or %lld MiB for %d s", hard >> 20,
                   soft >> 20, seconds);
}

/* Encoding can double an event's size. check_buffer() reports a missing CONFIG GET. */
static void check_request_limit(struct doctor *doctor, const char *name)
{
    char value[32];
    long long encoded = 2 * doctor_bytes(doctor, "event.max.bytes");
    if (doctor_config(doctor, name, value, sizeof value) && atoll(value) < encoded)
        doctor_say(doctor, "buffer", DOCTOR_WARNING,
                   "Redis disconnects a publisher whose message exceeds %.1f MB, and an encoded "
                   "event can take %.1f MB\nRaise it in redis-cli: CONFIG SET %s %lld; or set "
                   "event.max.bytes=%lld",
                   (double)atoll(value) / 1e6, (double)encoded / 1e6, name, encoded,
                   atoll(value) / 2);
}

/* For users without INFO. With XX, the command writes nothing. */
static bool refuses_writes(struct doctor *doctor)
{
    char key[300];
    snprintf(key, sizeof key, "%sdoctor:memory", doctor_text(doctor, "key.prefix"));
    redisReply *reply = WIRE_ASK(&doctor->wire, "SET", key, "-", "XX");
    bool refuses = reply_is_error(reply, "OOM");
    freeReplyObject(reply);
    return refuses;
}

/* True: it has warned. `wanted` is what the history may take. */
static bool check_usage(struct doctor *doctor, long long wanted)
{
    char text[32];
    long long most = doctor_info(doctor, "maxmemory", text, sizeof text) ? atoll(text) : 0;
    long long used = doctor_info(doctor, "used_memory", text, sizeof text) ? atoll(text) : 0;
    if (most && used >= most / 100 * FULL_PERCENT)
        doctor_say(
            doctor, "memory", DOCTOR_WARNING,
            "Redis is %sfull: it uses %lld of %lld MiB\n%s maxmemory %lldmb; or delete other data",
            used < most ? "nearly " : "", used >> 20, most >> 20, how_to_set(doctor),
            ((2 * (used + wanted)) >> 20) + 1);
    else if (!most && refuses_writes(doctor))
        doctor_say(doctor, "memory", DOCTOR_WARNING,
                   "Redis is full, and refuses writes\nRaise maxmemory, or delete other data");
    else
        return false;
    return true;
}

static void check_memory(struct doctor *doctor)
{
    char policy[32], limit[32];
    bool history = doctor_is_on(doctor, "history.enabled");
    /* The default size shrinks to fit the server, provided that INFO shows its memory. */
    bool is_fixed =
        doctor->has_history_size || !doctor_info(doctor, "maxmemory", limit, sizeof limit);
    long long wanted = history && is_fixed ? doctor_bytes(doctor, "history.max.bytes") : 0;
    if (doctor->recorded_size > wanted)
        wanted = doctor->recorded_size;
    bool is_full = check_usage(doctor, wanted);
    doctor->is_full |= is_full;
    if (!read_either(doctor, "maxmemory-policy", "maxmemory_policy", policy, sizeof policy) ||
        !read_either(doctor, "maxmemory", "maxmemory", limit, sizeof limit)) {
        doctor_say_unchecked(doctor, "memory", "maxmemory-policy", "it must be noeviction");
        return;
    }
    long long most = atoll(limit);
    const char *evictable = strncmp(policy, "volatile", 8) == 0
                                ? "the history, checkpoints and claims"
                                : "waiting jobs, scheduled events and all other data of the bus";
    if (strcmp(policy, "noeviction") != 0)
        doctor_say(doctor, "memory", DOCTOR_WARNING,
                   "maxmemory-policy is %s: %s Redis may delete %s\n%s maxmemory-policy noeviction",
                   policy, most ? "when memory is short," : "once maxmemory is set,", evictable,
                   how_to_set(doctor));
    else if (is_full)
        return;
    else if (most && most <= wanted)
        doctor_say(doctor, "memory", DOCTOR_WARNING,
                   "maxmemory is %lld MiB, and the history alone may take %lld MiB\n%s maxmemory "
                   "%lldmb; or lower history.max.bytes",
                   most >> 20, wanted >> 20, how_to_set(doctor), (2 * wanted) >> 20);
    else if (most)
        doctor_say(doctor, "memory", DOCTOR_OK, "noeviction, maxmemory is %lld MiB", most >> 20);
    else
        doctor_say(doctor, "memory", DOCTOR_OK, "noeviction, no limit");
}

/* ---- what a restart leaves ---- */

#define DEFAULT_USER "user default off resetpass allkeys allchannels +@all"

/* Commands that Redis writes to the append-only file for the library's scripts; "" is the key. */
static const char *const logged[][7] = {{"XADD", "", "*", "f", "v"},
                                        {"XTRIM", "", "MAXLEN", "1"},
                                        {"XDEL", "", "1"},
                                        {"XACK", "", "g", "1"},
                                        {"XCLAIM", "", "g", "c", "0", "1"},
                                        {"XGROUP", "CREATE", "", "g", "0"},
                                        {"XGROUP", "SETID", "", "g", "0"},
                                        {"XGROUP", "CREATECONSUMER", "", "g", "c"},
                                        {"XGROUP", "DELCONSUMER", "", "g", "c"},
                                        {"HSET", "", "f", "v"},
                                        {"HSETNX", "", "f", "v"},
                                        {"HDEL", "", "f"},
                                        {"ZADD", "", "1", "m"},
                                        {"ZREMRANGEBYSCORE", "", "0", "1"},
                                        {"SET", "", "v"},
                                        {"PEXPIREAT", "", "1"},
                                        {"PERSIST", ""},
                                        {"DEL", ""},
                                        {"UNLINK", ""},
                                        {"SELECT", "0"}};

/* DOCTOR_OK: the user default may run the command. DOCTOR_WARNING: it may not. DOCTOR_HINT: the
 * server does not say. A command that the server lacks cannot be in its file. */
static enum doctor_state try_as_default(struct doctor *doctor, const char *const *command,
                                        const char *key)
{
    const char *words[3 + sizeof logged[0] / sizeof logged[0][0]] = {"ACL", "DRYRUN", "default"};
    for (size_t i = 0; command[i]; i++)
        words[3 + i] = command[i][0] ? command[i] : key;
    redisReply *reply = wire_ask(&doctor->wire, words);
    enum doctor_state state = DOCTOR_HINT;
    if (reply && reply->type == REDIS_REPLY_STRING)
        state = DOCTOR_WARNING;
    else if ((reply && reply->type == REDIS_REPLY_STATUS) || reply_is_error(reply, "ERR Command '"))
        state = DOCTOR_OK;
    freeReplyObject(reply);
    return state;
}

/* A script reaches the append-only file as a transaction. When loading it, some servers skip the
 * commands that the user default may not run, even if that user is disabled. */
static void check_loading(struct doctor *doctor)
{
    static const char *const prefixes[] = {"key.prefix", "claim.prefix"};
    size_t count = doctor_loads_with_acl(doctor) ? sizeof logged / sizeof logged[0] : 0;
    enum doctor_state state = DOCTOR_OK;
    const char *command = NULL;
    char key[300];
    for (size_t i = 0; i < 2 * count && state == DOCTOR_OK; i++) {
        snprintf(key, sizeof key, "%skey", doctor_text(doctor, prefixes[i / count]));
        command = logged[i % count][0];
        state = try_as_default(doctor, logged[i % count], key);
    }
    if (state == DOCTOR_OK)
        doctor_say(doctor, "persistence", state, "appendonly: a restart keeps the history");
    else if (state == DOCTOR_WARNING)
        doctor_say(doctor, "persistence", state,
                   "a restart can lose events and jobs: Redis loads the append-only file as the "
                   "user default, which may not run %s on the bus's keys\nBefore the next restart, "
                   "grant that user all permissions in the ACL file; to keep it disabled, write "
                   "'" DEFAULT_USER "'",
                   command);
    else if (doctor->wire.fd >= 0)
        doctor_say(doctor, "persistence", state,
                   "appendonly is on, but a restart keeps the data only if the user default has "
                   "all permissions, and the user %s cannot check that with ACL DRYRUN\nRun "
                   "'redis-cli acl getuser default' as an administrator, or grant +acl|dryrun",
                   doctor->user);
}

static int64_t resend_window_ms(const struct doctor *doctor)
{
    int64_t ms = 0;
    if (doctor_is_on(doctor, "publish.resend"))
        cli_duration(doctor_text(doctor, "failover.window"), 0, INT32_MAX, &ms);
    return ms;
}

/* With everysec, a busy disk delays a write by up to 2 s. With no, Linux syncs after about 30 s. */
static void check_fsync(struct doctor *doctor)
{
    char policy[16] = "everysec";
    bool is_known = doctor_config(doctor, "appendfsync", policy, sizeof policy);
    int seconds = 2;
    if (strcmp(policy, "always") == 0)
        seconds = 0;
    else if (strcmp(policy, "no") == 0)
        seconds = 30;
    if (resend_window_ms(doctor) >= seconds * INT64_C(1000) || doctor->wire.fd < 0)
        return;
    doctor_say(doctor, "fsync", DOCTOR_HINT,
               "%s appendfsync is %s, a crash can lose about %d s of acknowledged events, and "
               "these settings would not resend them all\nKeep the publishers' defaults of "
               "failover.window and publish.resend, or set 'appendfsync always' in redis.conf",
               is_known ? "because" : "if", policy, seconds);
}

static void check_persistence(struct doctor *doctor)
{
    char aof[16], saved[16], written[16], save[256] = "";
    if (!read_either(doctor, "appendonly", "aof_enabled", aof, sizeof aof)) {
        doctor_say_unchecked(
            doctor, "persistence", "appendonly",
            "to survive a restart, it must be yes, and the user default must have all "
            "permissions even if it is disabled");
        return;
    }
    bool on = strcmp(aof, "yes") == 0 || strcmp(aof, "1") == 0;
    bool failed = (doctor_info(doctor, "rdb_last_bgsave_status", saved, sizeof saved) &&
                   strcmp(saved, "ok") != 0) ||
                  (doctor_info(doctor, "aof_last_write_status", written, sizeof written) &&
                   strcmp(written, "ok") != 0);
    bool snapshots = doctor_config(doctor, "save", save, sizeof save) && save[0];
    if (failed)
        doctor_say(
            doctor, "persistence", DOCTOR_WRONG,
            "Redis cannot save its data, and may refuse events (MISCONF)\nSee the server's log: "
            "its disk may be full, or its directory ('dir' in redis.conf) may not be writable");
    else if (on)
        check_loading(doctor);
    else if (!doctor_is_on(doctor, "history.enabled"))
        doctor_say(doctor, "persistence", DOCTOR_OK, "off, and not needed with history.enabled=no");
    else
        doctor_say(doctor, "persistence", DOCTOR_WARNING,
                   "a restart of Redis loses %s, so subscribers can miss events\n%s. If only "
                   "redis.conf is changed, Redis restarts empty; see evbus_production(7)",
                   snapshots ? "the events after the last snapshot" : "the history",
                   doctor->lacks_config
                       ? "In your provider's settings, set appendonly yes"
                       : "Run 'CONFIG SET appendonly yes' in redis-cli, wait for its rewrite, and "
                         "then change redis.conf too");
    if (on && doctor_is_on(doctor, "history.enabled"))
        check_fsync(doctor);
}

/* ---- times ---- */

static int64_t now_us(void)
{
    struct timeval now;
    gettimeofday(&now, NULL);
    return (int64_t)now.tv_sec * 1000000 + now.tv_usec;
}

static void check_round_trip(struct doctor *doctor)
{
    int64_t least_us = INT64_MAX;
    for (int i = 0; i < PINGS; i++) {
        int64_t begun_us = now_us();
        redisReply *reply = WIRE_ASK(&doctor->wire, "PING");
        if (!reply)
            return;
        freeReplyObject(reply);
        int64_t took_us = now_us() - begun_us;
        least_us = took_us < least_us ? took_us : least_us;
    }
    bool slow = least_us > SLOW_MS * 1000;
    doctor_say(doctor, "round trip", slow ? DOCTOR_WARNING : DOCTOR_OK, "%.2f ms%s",
               (double)least_us / 1000,
               slow ? "\nUse a closer server: every acknowledgement takes this long" : "");
}

static void check_clock(struct doctor *doctor)
{
    int64_t begun_us = now_us();
    redisReply *reply = WIRE_ASK(&doctor->wire, "TIME");
    int64_t here_us = begun_us + (now_us() - begun_us) / 2;
    if (!reply)
        return;
    if (!reply_is_pair(reply)) {
        doctor_say(doctor, "clock", DOCTOR_HINT,
                   "could not be compared: the user %s may not call TIME\nGrant +time",
                   doctor->user);
        freeReplyObject(reply);
        return;
    }
    int64_t there_us = atoll(reply->element[0]->str) * 1000000 + atoll(reply->element[1]->str);
    double ahead_ms = (double)(there_us - here_us) / 1000;
    freeReplyObject(reply);
    if (ahead_ms > -CLOCK_MS && ahead_ms < CLOCK_MS)
        doctor_say(doctor, "clock", DOCTOR_OK, "differs from the server's by %.0f ms",
                   ahead_ms < 0 ? -ahead_ms : ahead_ms);
    else
        doctor_say(doctor, "clock", DOCTOR_WARNING,
                   "the server's clock is %.1f s %s: event times do not match history "
                   "positions\nSynchronize both machines with NTP; 'timedatectl' shows the status",
                   (ahead_ms < 0 ? -ahead_ms : ahead_ms) / 1000, ahead_ms < 0 ? "behind" : "ahead");
}

void doctor_health(struct doctor *doctor)
{
    check_request_limit(doctor, "proto-max-bulk-len");
    check_request_limit(doctor, "client-query-buffer-limit");
    check_buffer(doctor);
    doctor_read_records(doctor);
    check_memory(doctor);
    doctor_replicas(doctor);
    check_persistence(doctor);
    check_round_trip(doctor);
    check_clock(doctor);
}
