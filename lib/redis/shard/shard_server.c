/* shard_server.c - a shard's checks of its server: which acknowledged events it has lost (before
 * the shard is ready), which commands it lacks, and whether a refusal has ended. Loop only. */
#include "base/clock.h"
#include "base/platform.h"
#include "base/plural.h"
#include "redis/shard/shard.h"
#include <evbus.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PROBE_KEY_TEXT = 400 };

/* An unused key in the shard's slot. */
static const char *probe_key(const struct evb_redis *redis, char key[PROBE_KEY_TEXT])
{
    snprintf(key, PROBE_KEY_TEXT, "%s:probe", redis->stream.keys[EVB_KEY_MARK]);
    return key;
}

/* ---- what a failover has lost ---- */

static uint64_t read_mark(const struct evb_reply *reply)
{
    return evb_reply_fits(reply, "$") ? strtoull(reply->text, NULL, 10) : 0;
}

/* A server that has kept running loses a mark only if that is deleted on purpose, or evicted. */
static void forget_needless(struct evb_redis *redis, const struct evb_reply *mark)
{
    if (evb_reply_fits(mark, "_") && evb_redis_has_kept_running(redis))
        evb_outbox_forget_unchecked(&redis->outbox);
    if (redis->role.id[0] && !redis->role.demoted && evb_redis_has_moved(redis))
        evb_outbox_forget_unstored(&redis->outbox, redis->role.started_ms);
}

/* A publisher's mark: the number of its last event that the server has (append.lua). After an error
 * all its events are resent, and the script skips the duplicates. */
static void resend_lacking(struct evb_redis *redis, const struct evb_reply *reply)
{
    int64_t events = evb_outbox_check(&redis->outbox, read_mark(reply), evb_redis_has_moved(redis));
    if (events > 0)
        evb_log(redis->log, EVBUS_LOG_INFO,
                "redis: %lld %s that the last master had acknowledged will be resent",
                (long long)events, evb_plural((int64_t)events, "event", "events"));
    redis->asks_mark = false;
    redis->proceed(redis, 0, NULL);
}

static void on_mark(const struct evb_reply *reply, void *user)
{
    struct evb_redis *redis = user;
    if (!reply)
        return;
    forget_needless(redis, reply);
    resend_lacking(redis, reply);
}

static void on_own_mark(const struct evb_reply *reply, void *user)
{
    struct evb_redis *redis = user;
    if (!reply)
        return;
    forget_needless(redis, reply);
    redis->outbox.discarded.unchecked = false;
    if (reply->kind != EVB_REPLY_ERROR)
        evb_outbox_check_discarded(&redis->outbox, read_mark(reply),
                                   evb_clock_mono_ms() - redis->stream.appended_ms);
    resend_lacking(redis, reply);
}

bool evb_redis_restore(struct evb_redis *redis)
{
    const char *words[] = {"GET", redis->stream.keys[EVB_KEY_MARK], NULL};
    if (redis->asks_mark)
        return false;
    const char *node = evb_outbox_unchecked(&redis->outbox), *own = redis->stream.set.node;
    if (!node && redis->outbox.discarded.unchecked && redis->outbox.discarded.last)
        node = own;
    if (!node)
        return true;
    bool is_own = memcmp(node, own, EVB_NODE_LENGTH) == 0;
    evb_stream_speak_for(&redis->stream, node);
    redis->asks_mark = true;
    evb_asks_send(&redis->asks, words, is_own ? on_own_mark : on_mark, redis);
    evb_link_flush(&redis->publisher.link);
    return false;
}

/* Without a notice, the time of the flush is unknown, and the whole window is forgotten. */
void evb_redis_check_flush(struct evb_redis *redis)
{
    const char *epoch = redis->stream.facts.epoch;
    if (redis->flush.epoch[0] && strcmp(epoch, redis->flush.epoch) != 0 &&
        evb_redis_state(redis) == EVB_REDIS_READY)
        evb_outbox_forget_flushed(&redis->outbox, redis->flush.seq);

    memcpy(redis->flush.epoch, epoch, sizeof redis->flush.epoch);
    if (!redis->heart.wants_time) /* else a notice has come since this barrier was sent */
        redis->flush.seq = UINT64_MAX;
}

/* A bus that may not write cannot find out, and must not keep its events for ever. */
static void on_trial_write(const struct evb_reply *reply, void *user)
{
    struct evb_redis *redis = user;
    if (!reply)
        return;
    evb_window_hear_trial(&redis->outbox.window, reply->kind != EVB_REPLY_ERROR ||
                                                     evb_reply_is_error(reply, EVB_ERROR_DENIED));
}

/* Every publisher of stored events may use SET. The key does not exist, so nothing changes. */
void evb_redis_try_write(struct evb_redis *redis)
{
    char key[PROBE_KEY_TEXT];
    if (redis->outbox.window.stored == 0)
        return;
    const char *words[] = {"SET", probe_key(redis, key), "-", "XX", NULL};
    evb_asks_send(&redis->asks, words, on_trial_write, redis);
}

/* ---- commands that the server refuses, or does not have ---- */

static void on_missing(const struct evb_reply *reply, void *user)
{
    struct evb_redis *redis = user;
    if (!evb_reply_fits(reply, "[*$]"))
        return;
    for (size_t i = 0; i < reply->count; i++) {
        evb_log(redis->log, EVBUS_LOG_WARNING, "redis: the server has no %s, which scripts need",
                reply->item[i]->text);
        evb_fault_add(&redis->missing, reply->item[i]->text);
    }
}

static void ask_missing(struct evb_redis *redis)
{
    struct evb_args args = {0};
    EVB_WORDS(&args.values, "PUBLISH", "TIME", "GET", "SET", "DEL", "PEXPIRE", "PTTL", "HGET",
              "HSET", "HSETNX", "HMGET", "HDEL", "HSCAN", "XADD", "XLEN", "XRANGE", "XREVRANGE",
              "XTRIM", "XINFO", "XREADGROUP", "XACK", "XDEL", "XCLAIM", "XPENDING", "XGROUP",
              "MEMORY", "ZADD", "ZRANGE", "ZREMRANGEBYSCORE");
    redis->asked_missing = evb_asks_run(&redis->asks, EVB_SCRIPT_MISSING, &args, on_missing, redis);
}

/* Redis checks the number of arguments first, so each command needs a valid form. K is an unused
 * key; the last two remove what HSET and HSETNX have written. */
static const char *const script_commands[] = {"TIME",
                                              "GET K",
                                              "SET K - XX",
                                              "PTTL K",
                                              "HGET K -",
                                              "HMGET K -",
                                              "HDEL K -",
                                              "HSCAN K 0",
                                              "XADD K NOMKSTREAM * - -",
                                              "XLEN K",
                                              "XRANGE K - +",
                                              "XREVRANGE K + -",
                                              "XTRIM K MAXLEN 1",
                                              "XINFO STREAM K",
                                              "XREADGROUP GROUP - - STREAMS K >",
                                              "XACK K - 0-1",
                                              "XDEL K 0-1",
                                              "XCLAIM K - - 0 0-1",
                                              "XPENDING K -",
                                              "XGROUP CREATE K - 0",
                                              "MEMORY USAGE K",
                                              "ZADD K XX 1 -",
                                              "ZCARD K",
                                              "ZRANGE K 0 0",
                                              "ZREMRANGEBYSCORE K 0 0",
                                              "PUBLISH K -",
                                              "SPUBLISH K -",
                                              "HSET K - -",
                                              "HSETNX K - -",
                                              "PEXPIRE K 1",
                                              "DEL K"};

static void on_barred(const struct evb_reply *reply, void *user)
{
    struct evb_redis *redis = user;
    const char *command = script_commands[redis->barred_replies++];
    char name[32];
    if (!evb_reply_fits(reply, "$") || !evb_error_is(reply->text, EVB_ERROR_BARRED))
        return;
    snprintf(name, sizeof name, "%.*s", (int)strcspn(command, " "), command);
    evb_fault_add(&redis->missing, name);
    evb_log(redis->log, EVBUS_LOG_WARNING,
            "redis: the server does not allow %s in scripts: see evbus_acl(7)", name);
}

void evb_redis_note_barred(struct evb_redis *redis, const char *text)
{
    static const char script[] = "local words = {} for word in string.gmatch(ARGV[1], '%S+') do "
                                 "words[#words + 1] = word == 'K' and KEYS[1] or word end "
                                 "local reply = redis.pcall(unpack(words)) "
                                 "return type(reply) == 'table' and reply.err or ''";
    char key[PROBE_KEY_TEXT];
    if (redis->asked_barred || !evb_error_is(text, EVB_ERROR_BARRED))
        return;
    redis->asked_barred = true;
    redis->barred_replies = 0;
    probe_key(redis, key);
    for (size_t i = 0; i < EVB_COUNT(script_commands); i++) {
        const char *words[] = {"EVAL", script, "1", key, script_commands[i], NULL};
        if (!evb_asks_send(&redis->asks, words, on_barred, redis))
            return;
    }
}

void evb_redis_note_refusal(struct evb_redis *redis, const char *error, const char *command)
{
    char text[EVB_FAULT_TEXT];
    bool denied = evb_error_is(error, EVB_ERROR_DENIED);
    snprintf(text, sizeof text, "refused (%s): %s", EVB_REMEDY(error, command), error);
    evb_fault_set(&redis->refusal, denied ? EVBUS_EDENIED : EVBUS_EREMOTE, text);
    redis->refused_ms = evb_clock_mono_ms();
}

/* Records missing commands for the health report. A script's error does not name the command, so
 * the server is queried. Arguments that the error quotes are wiped: they may be long, or secret. */
void evb_redis_note_error(struct evb_redis *redis, char *error)
{
    char name[32], *words_of_it = (char *)evb_error_command(error, name);
    if (name[0] && words_of_it)
        evb_wipe(words_of_it, strlen(words_of_it));
    if (name[0])
        evb_fault_add(&redis->missing, name);
    if (evb_error_is(error, EVB_ERROR_RETRY))
        evb_redis_note_refusal(redis, error, NULL);
    if (!strcmp(name, "EVALSHA"))
        redis->stream.scripts.no_evalsha = true;
    evb_redis_note_barred(redis, error);
    if (!name[0] && !redis->asked_missing && evb_error_is(error, EVB_ERROR_MISSING))
        ask_missing(redis);
}

/* ---- the end of a refusal ---- */

enum { PROBE_PAUSE_MAX = 512 }; /* heartbeats */

/* Waiting must not cost events that a plain PUBLISH would have delivered. */
int64_t evb_redis_hold_ms(const struct evb_redis *redis)
{
    int64_t age_ms = redis->outbox.max_age_ms;
    if (redis->set.account->high)
        return 0;
    return age_ms > 0 && age_ms / 2 < EVB_DENIED_HOLD_MS ? age_ms / 2 : EVB_DENIED_HOLD_MS;
}

/* Recovery and the features decide for each connection whether they have the history, so
 * reconnecting restarts them all. A refusal that no probe has seen may be one that probes cannot
 * see, and may return: each such reconnect doubles the pause before the next. */
static void on_probe(const struct evb_reply *reply, void *user)
{
    struct evb_redis *redis = user;
    bool first = redis->probe.pending == EVB_PROBE_FIRST;
    redis->probe.pending = EVB_PROBE_NONE;
    if (!reply || evb_reply_is_error(reply, EVB_ERROR_RETRY))
        return;
    if (!evb_reply_fits(reply, ":")) {
        redis->probe.pause = 0;
        return;
    }
    if (first) { /* that was EVAL, and the next is EVALSHA */
        if (evb_stream_probe(&redis->stream, &redis->asks, on_probe, redis))
            redis->probe.pending = EVB_PROBE_SECOND;
        return;
    }
    redis->probe.skip = redis->probe.pause;
    if (redis->probe.pause < PROBE_PAUSE_MAX)
        redis->probe.pause = redis->probe.pause ? 2 * redis->probe.pause : 1;
    redis->moves = true; /* no failure: reconnect.max.retries does not apply */
    redis->proceed(redis, EVBUS_EREMOTE,
                   "Redis allows the history and scripts again: reconnecting");
    redis->moves = false;
}

void evb_redis_probe(struct evb_redis *redis)
{
    if (!evb_stream_is_refused(&redis->stream) || redis->probe.pending != EVB_PROBE_NONE ||
        redis->asks.barred[0] || !evb_server_is(&redis->server, 6, 2))
        return;
    if (redis->probe.skip > 0) {
        redis->probe.skip--;
        return;
    }
    redis->asks.text[EVB_SCRIPT_FENCE] = EVB_TEXT_NEEDED;
    if (evb_stream_probe(&redis->stream, &redis->asks, on_probe, redis))
        redis->probe.pending = EVB_PROBE_FIRST;
}
