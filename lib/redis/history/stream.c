/* stream.c - the history's keys, calls and fences. Loop only, except the state. */
#include "redis/history/stream.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "config/config.h"
#include "redis/outbox/outbox.h"
#include <evbus.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { DAY_MS = 86400000 };
enum { BLOCKED_MS = 1000 }; /* refused events are sent again several times within this time */
enum { GUEST_IDLE_MS = DAY_MS / 2 }; /* guest.lua takes a longer expiry for a service's */

/* The last argument of fence.lua and read.lua; a service leaves it out. */
static const char *const roles[] = {[EVB_ROLE_GUEST] = "guest", [EVB_ROLE_OBSERVER] = "observer"};

static const struct {
    const char *kind, *tail; /* the tag stands between them */
} key_names[EVB_STREAM_KEYS] = {
    [EVB_KEY_STREAM] = {"history", ""},
    [EVB_KEY_STATE] = {"history", ":state"},
    [EVB_KEY_MARK] = {"history", ":mark:"},
    [EVB_KEY_LATEST] = {"history", ":latest"},
    [EVB_KEY_GROUPS] = {"group", ""},
    [EVB_KEY_DEAD] = {"dead", ""},
    [EVB_KEY_DEAD_ORDER] = {"dead", ":order"},
    [EVB_KEY_DEAD_LETTERS] = {"dead", ":letters"},
    [EVB_KEY_DEAD_STATE] = {"dead", ":state"},
    [EVB_KEY_DEAD_MARK] = {"dead", ":mark"},
    [EVB_KEY_LATER] = {"later", ""},
    [EVB_KEY_LATER_EVENTS] = {"later", ":events"},
    [EVB_KEY_LATER_ORDER] = {"later", ":order"},
    [EVB_KEY_LATER_DETAILS] = {"later", ":details"},
    [EVB_KEY_LATER_TAKEN] = {"later", ":taken"},
    [EVB_KEY_LATER_MARK] = {"later", ":mark"},
    [EVB_KEY_PARTITIONS] = {"history", ":partitions"},
};

int evb_stream_init(struct evb_stream *stream, const struct evb_stream_settings *settings,
                    struct evb_log *log)
{
    memset(stream, 0, sizeof *stream);
    stream->set = *settings;
    if (!settings->tag)
        stream->set.tag = "0";
    stream->log = log;
    if (!settings->key_prefix) /* without Redis */
        return 0;
    evb_scripts_init(&stream->scripts, settings->sharded);
    int64_t twice = settings->ttl_ms < INT64_MAX / 2 ? settings->ttl_ms * 2 : settings->ttl_ms;
    stream->idle_ms = twice > DAY_MS ? twice : DAY_MS;
    if (settings->role != EVB_ROLE_SERVICE) {
        stream->idle_ms = settings->ttl_ms > GUEST_IDLE_MS ? settings->ttl_ms : GUEST_IDLE_MS;
        if (!settings->ttl_given) /* it does not trim by age */
            stream->set.ttl_ms = INT64_MAX;
    }
    for (size_t i = 0; i < EVB_STREAM_KEYS; i++) {
        struct evb_buf key;
        evb_buf_init(&key);
        evb_buf_printf(&key, "%s%s:{%s}%s%s", settings->key_prefix, key_names[i].kind,
                       stream->set.tag, key_names[i].tail, i == EVB_KEY_MARK ? settings->node : "");
        if (!(stream->keys[i] = evb_buf_take(&key)))
            return evb_fail_memory();
    }
    atomic_store(&stream->state, settings->enabled ? EVB_STREAM_ASKED : EVB_STREAM_OFF);
    return 0;
}

void evb_stream_key(const struct evb_stream *stream, struct evb_buf *out, const char *kind,
                    const char *name)
{
    const char *prefix = stream->set.key_prefix;
    evb_buf_printf(out, "%s%s:{%s}:%s", prefix ? prefix : "", kind, stream->set.tag, name);
}

void evb_stream_fini(struct evb_stream *stream)
{
    for (size_t i = 0; i < EVB_STREAM_KEYS; i++) {
        evb_free(stream->keys[i]);
        stream->keys[i] = NULL;
    }
}

bool evb_stream_may_be(const struct evb_stream *stream)
{
    int state = atomic_load_explicit(&stream->state, memory_order_relaxed);
    return state == EVB_STREAM_ON || state == EVB_STREAM_ASKED;
}

bool evb_stream_is_on(const struct evb_stream *stream)
{
    return atomic_load_explicit(&stream->state, memory_order_relaxed) == EVB_STREAM_ON;
}

const char *evb_stream_state_name(const struct evb_stream *stream)
{
    static const char *const names[] = {[EVB_STREAM_OFF] = "off",
                                        [EVB_STREAM_ASKED] = "asked",
                                        [EVB_STREAM_ON] = "on",
                                        [EVB_STREAM_LACKING] = "lacking"};
    return names[atomic_load(&stream->state)];
}

void evb_stream_link_up(struct evb_stream *stream)
{
    stream->alone = true;
    stream->awaited = stream->told = stream->no_script = false;
    stream->undeclared = 0;
    stream->call_denied_ms = stream->fence_denied_ms = 0;
    if (stream->set.enabled)
        atomic_store(&stream->state, EVB_STREAM_ASKED);
}

void evb_stream_link_lost(struct evb_stream *stream)
{
    if (stream->set.enabled)
        atomic_store(&stream->state, EVB_STREAM_ASKED);
}

void evb_stream_lacks(struct evb_stream *stream, const char *error)
{
    if (!stream->set.enabled)
        return;
    if (stream->fault)
        evb_fault_set(stream->fault, EVBUS_ENOTSUP, error);
    atomic_store(&stream->state, EVB_STREAM_LACKING);
    if (stream->told)
        return;
    stream->told = true;
    evb_log(stream->log, EVBUS_LOG_WARNING,
            "redis: no history: %s%s: what other processes miss during an outage cannot be "
            "recovered (history.enabled=no says that this is meant)",
            error,
            evb_error_is(error, EVB_ERROR_PERMISSION) ? " (the user needs what evbus_acl(7) lists)"
                                                      : "");
}

void evb_stream_note_unstored(struct evb_stream *stream, int64_t since_ms)
{
    if (!stream->set.enabled)
        return;
    if (!stream->unstored_ms || since_ms < stream->unstored_ms)
        stream->unstored_ms = since_ms;
    stream->unstored_sent = false;
}

bool evb_stream_is_refused(const struct evb_stream *stream)
{
    return stream->no_script || atomic_load(&stream->state) == EVB_STREAM_LACKING;
}

/* Does a denial still count as temporary? Only for a bus that has had the history. */
static bool holds_on(const struct evb_stream *stream, int64_t *denied_ms)
{
    int64_t now_ms = evb_clock_mono_ms();
    if (!*denied_ms)
        *denied_ms = now_ms;
    return evb_stream_is_on(stream) && now_ms - *denied_ms < stream->hold_ms;
}

void evb_stream_set_full(struct evb_stream *stream, bool full)
{
    if (atomic_exchange(&stream->full, full) == full)
        return;
    if (full)
        evb_log(stream->log, EVBUS_LOG_WARNING, "redis: " EVB_FULL_TEXT);
    else
        evb_log(stream->log, EVBUS_LOG_INFO, "redis: Redis has free memory again");
}

bool evb_stream_is_blocked(const struct evb_stream *stream)
{
    return stream->oom_ms && evb_clock_mono_ms() - stream->oom_ms < BLOCKED_MS;
}

/* ---- words ---- */

static void put_key(const struct evb_stream *stream, struct evb_buf *out, enum evb_stream_key key)
{
    evb_script_word(out, stream->keys[key], strlen(stream->keys[key]));
}

static void send_words(struct evb_link *link, struct evb_buf *words)
{
    if (words->failed)
        link->gate.error = evb_gate_no_memory;
    else
        evb_link_send(link, words->data, words->length);
    evb_buf_fini(words);
}

/* ---- events ---- */

enum { APPEND_WORDS = 13, SPECIAL_WORDS = 4 }; /* always; for an event that is special */
enum { APPEND_BYTES = 512 };                   /* the usual size of a call without its events */
enum { LATER_KEYS = EVB_KEY_LATER_DETAILS - EVB_KEY_LATER + 1 };

static bool is_for_later(const struct evb_item *item)
{
    return item->due_ms || item->replaces;
}

/* No backlog limit may refuse an event whose publisher cannot learn of that. */
static bool is_exempt(const struct evb_item *item)
{
    return item->again || item->past;
}

/* It is not kept as others of a call are, is or replaces a scheduled event, begins a bundle, or is
 * exempt from backlog limits. */
static bool is_special(const struct evb_item *item)
{
    return !item->kept || is_for_later(item) || item->together > 1 ||
           (is_exempt(item) && item->bundle);
}

/* `message`: which one of the call; `keys`: how many stand before those of scheduled events. */
static void put_special(struct evb_buf *words, const struct evb_item *item, size_t message,
                        size_t keys)
{
    char text[EVB_DUE_TEXT + 1], due[EVB_DUE_TEXT];
    evb_script_number(words, (int64_t)message);
    if (item->together > 1)
        evb_script_number(words, item->together);
    else if (item->due_ms)
        evb_script_word(words, text,
                        (size_t)snprintf(text, sizeof text, "@%s", evb_item_due_text(item, due)));
    else
        evb_script_word(words, item->kept ? "yes" : "no", item->kept ? 3 : 2);
    if (is_for_later(item)) {
        int length = snprintf(text, sizeof text, "%s%zu", is_exempt(item) ? "+" : "", keys + 1);
        evb_script_word(words, text, (size_t)length);
        evb_script_word(words, item->rows.data, item->rows.length);
    } else {
        evb_script_word(words, "", 0);
        evb_script_word(words, "+", is_exempt(item) ? 1 : 0);
    }
}

static void put_keys(const struct evb_stream *stream, struct evb_buf *words,
                     const struct evb_keys *groups, size_t later_keys, size_t more)
{
    evb_script_number(words, (int64_t)(EVB_APPEND_KEYS + groups->count + later_keys + more));
    put_key(stream, words, EVB_KEY_STREAM);
    put_key(stream, words, EVB_KEY_STATE);
    put_key(stream, words, EVB_KEY_MARK);
    put_key(stream, words, EVB_KEY_LATEST);
    put_key(stream, words, EVB_KEY_GROUPS);
    if (groups->count)
        evb_buf_add(words, groups->words.data, groups->words.length);
    words->failed = words->failed || groups->words.failed;
    for (size_t i = 0; i < later_keys; i++)
        put_key(stream, words, (enum evb_stream_key)(EVB_KEY_LATER + i));
}

/* The keys of the events with publish.dedup: see once.lua. */
static void put_dedup_keys(const struct evb_stream *stream, struct evb_buf *words,
                           struct evb_item *const items[], size_t count)
{
    struct evb_buf key;
    evb_buf_init(&key);
    for (size_t i = 0; i < count; i++) {
        if (!items[i]->dedup_id)
            continue;
        key.length = 0;
        evb_stream_key(stream, &key, "once", "");
        evb_buf_printf(&key, "%.*s %s", (int)items[i]->channel.length, items[i]->channel.ptr,
                       items[i]->dedup_id);
        if (!key.failed)
            evb_script_word(words, key.data, key.length);
    }
    words->failed = words->failed || key.failed;
    evb_buf_fini(&key);
}

/* `told`, the window, and which messages those keys belong to. */
static void put_dedup_word(const struct evb_stream *stream, struct evb_buf *words,
                           struct evb_item *const items[], size_t count, uint64_t told)
{
    char text[48 + 4 * EVB_CALL_EVENTS];
    struct evb_buf word = {.data = text, .room = sizeof text, .fixed = true};
    evb_buf_printf(&word, "%" PRIu64 " %" PRId64, told, stream->set.dedup_ms);
    for (size_t i = 0, message = 0; i < count; i++) {
        message += items[i]->bundle > 0;
        if (items[i]->dedup_id)
            evb_buf_printf(&word, " %zu", message);
    }
    evb_script_word(words, word.data, word.length);
}

static void put_limit(struct evb_buf *words, int64_t limit, bool firm)
{
    char text[24];
    if (firm)
        evb_script_number(words, limit);
    else
        evb_script_word(words, text, (size_t)snprintf(text, sizeof text, "?%" PRId64, limit));
}

static void put_retention(const struct evb_stream *stream, struct evb_buf *words, bool own)
{
    const struct evb_stream_settings *set = &stream->set;
    bool is_service = own && set->role == EVB_ROLE_SERVICE;
    char text[48];
    if (is_service)
        evb_script_number(words, stream->idle_ms);
    else
        evb_script_word(
            words, text,
            (size_t)snprintf(text, sizeof text, "%d %" PRId64, DAY_MS, stream->idle_ms));
    put_limit(words, set->max_events, is_service || (own && set->events_given));
    put_limit(words, set->max_bytes, is_service || (own && set->bytes_given));
}

void evb_stream_put_retention(const struct evb_stream *stream, struct evb_buf *words)
{
    put_retention(stream, words, true);
}

void evb_stream_put_weak_retention(const struct evb_stream *stream, struct evb_buf *words)
{
    put_retention(stream, words, false);
}

void evb_stream_speak_for(struct evb_stream *stream, const char *node)
{
    char *key = stream->keys[EVB_KEY_MARK], *name = key + strlen(key) - EVB_NODE_LENGTH;
    if (!memcmp(name, node, EVB_NODE_LENGTH))
        return;
    memcpy(name, node, EVB_NODE_LENGTH);
    stream->alone = true;
    stream->sent_seq = 0;
}

/* Not by evb_asks_call(): events must not be repeated behind later ones. The outbox sends all that
 * were refused again, in order. */
void evb_stream_append(struct evb_stream *stream, struct evb_link *link,
                       struct evb_item *const items[], size_t count, const struct evb_keys *groups,
                       uint64_t told)
{
    const struct evb_stream_settings *set = &stream->set;
    struct evb_buf words;
    size_t special = 0, dedups = 0, later_keys = 0, messages = count, bytes = APPEND_BYTES;
    if (set->bundles)
        items[0]->messages = (uint32_t)(messages = evb_items_bundle(items, count));
    for (size_t i = 0; i < count; i++) {
        bytes += evb_item_length(items[i]);
        special += is_special(items[i]);
        dedups += items[i]->dedup_id != NULL;
        if (is_for_later(items[i]))
            later_keys = LATER_KEYS;
    }
    evb_buf_init(&words);
    evb_buf_reserve(&words, bytes); /* growing would copy the events again */
    evb_script_begin(&stream->scripts, &words, EVB_SCRIPT_APPEND, stream->alone,
                     APPEND_WORDS + groups->count + later_keys + SPECIAL_WORDS * special +
                         2 * messages + dedups);
    put_keys(stream, &words, groups, later_keys, dedups);
    if (dedups)
        put_dedup_keys(stream, &words, items, count);
    evb_script_number(&words, stream->alone ? 0 : (int64_t)stream->sent_seq);
    evb_script_number(&words, (int64_t)items[0]->seq);
    if (dedups)
        put_dedup_word(stream, &words, items, count, told);
    else
        evb_script_number(&words, (int64_t)told);
    evb_stream_put_retention(stream, &words);
    evb_script_number(&words, (int64_t)special);
    for (size_t i = 0, message = 0; special && i < count; i++) {
        message += items[i]->bundle > 0;
        if (is_special(items[i]))
            put_special(&words, items[i], message, EVB_APPEND_KEYS + groups->count);
    }
    for (size_t i = 0; i < count; i += items[i]->bundle)
        if (items[i]->together > 1)
            evb_items_add_words(items + i, items[i]->bundle, false, &words);
        else
            evb_item_add_words(items[i], &words);
    send_words(link, &words);
    stream->sent_seq = evb_item_last_seq(items[count - 1]);
    stream->awaited = stream->awaited || stream->alone;
    stream->alone = false;
}

void evb_stream_appended(struct evb_stream *stream)
{
    stream->awaited = false;
    stream->undeclared = 0;
    stream->call_denied_ms = 0;
    stream->has_appended = true;
}

/* The answer had all groups of these types. That they have changed again since is so rare that it
 * need not go quickly; and if there was no memory to note them, there may be some later. */
bool evb_stream_undeclared(struct evb_stream *stream)
{
    stream->awaited = false;
    stream->alone = true;
    return stream->undeclared++ == 0;
}

/* Is the call denied what this bus was allowed before? A fence proves that for the commands, but
 * has fewer keys. */
static bool was_allowed(const struct evb_stream *stream, const char *error)
{
    return evb_error_is(error, EVB_ERROR_NOT_RUN) &&
           (stream->has_appended || evb_error_is(error, EVB_ERROR_NO_STORE) ||
            evb_error_right(error) == EVB_RIGHT_COMMAND);
}

bool evb_stream_refused(struct evb_stream *stream, const char *error)
{
    stream->awaited = false;
    stream->alone = true; /* and with the text: NOSCRIPT asks for it */
    if (evb_error_wants_script(error) || evb_error_is(error, EVB_ERROR_OUT_OF_ORDER))
        return true;
    if (evb_error_is(error, EVB_ERROR_OOM)) {
        stream->oom_ms = evb_clock_mono_ms();
        evb_stream_set_full(stream, true);
    }
    if (evb_error_is(error, EVB_ERROR_RETRY))
        return false;
    bool is_first =
        !stream->call_denied_ms; /* it may concern EVALSHA alone: EVAL follows at once */
    if (was_allowed(stream, error) && holds_on(stream, &stream->call_denied_ms))
        return is_first;
    stream->no_script = stream->no_script || !evb_error_is(error, EVB_ERROR_NO_STORE);
    evb_stream_lacks(stream, error);
    return true;
}

/* ---- fences ---- */

bool evb_stream_fence(struct evb_stream *stream, struct evb_asks *asks, const char *channel,
                      const char *text, evb_ask_fn fn, void *user)
{
    const char *role = roles[stream->set.role];
    stream->asked_ms = evb_clock_mono_ms();
    stream->unstored_sent = stream->unstored_ms != 0;
    const char *words[] = {"3",
                           stream->keys[EVB_KEY_STREAM],
                           stream->keys[EVB_KEY_STATE],
                           stream->keys[EVB_KEY_LATEST],
                           channel,
                           text,
                           EVB_NUMBER(stream->set.ttl_ms),
                           EVB_NUMBER(stream->idle_ms),
                           role ? role : "",
                           EVB_NUMBER(stream->asked_ms - stream->unstored_ms)};
    size_t count = EVB_COUNT(words) - (stream->unstored_sent ? 0 : role ? 1 : 2);
    return evb_asks_call(asks, EVB_SCRIPT_FENCE, words, count, fn, user);
}

bool evb_stream_probe(struct evb_stream *stream, struct evb_asks *asks, evb_ask_fn fn, void *user)
{
    const char *words[] = {"5",
                           stream->keys[EVB_KEY_STREAM],
                           stream->keys[EVB_KEY_STATE],
                           stream->keys[EVB_KEY_LATEST],
                           stream->keys[EVB_KEY_MARK],
                           stream->keys[EVB_KEY_GROUPS],
                           "",
                           "",
                           "0",
                           "0",
                           stream->set.enabled ? "probe" : "probe-script"};
    return evb_asks_call(asks, EVB_SCRIPT_FENCE, words, EVB_COUNT(words), fn, user);
}

static bool is_text(const struct evb_reply *reply)
{
    return reply->kind == EVB_REPLY_STRING || reply->kind == EVB_REPLY_STATUS;
}

/* "from to position". Any client can write it, so other text counts as none. */
static struct evb_unstored read_unstored(const char *text)
{
    struct evb_unstored unstored;
    int head = 0;
    bool good = sscanf(text, "%15" SCNd64 " %15" SCNd64 " %n", &unstored.from_ms, &unstored.to_ms,
                       &head) == 2 &&
                unstored.from_ms > 0 && unstored.to_ms >= unstored.from_ms &&
                evb_position_read(text + head, strlen(text + head), &unstored.at);
    return good ? unstored : (struct evb_unstored){0};
}

/* {receivers or text, epoch, last, first or "", length, server's time, begun, gone[, full[,
 * unstored]]} */
static bool read_facts(struct evb_stream_facts *facts, const struct evb_reply *reply)
{
    struct evb_reply **item = reply->item;
    if (reply->kind != EVB_REPLY_ARRAY || reply->count < 8 || reply->count > 10)
        return false;
    bool full = reply->count > 8 && item[8]->kind == EVB_REPLY_INTEGER && item[8]->integer == 1;
    if ((reply->count == 9 && !full) || (reply->count == 10 && !is_text(item[9])) ||
        (item[0]->kind != EVB_REPLY_INTEGER && !is_text(item[0])))
        return false;
    for (size_t i = 1; i < 8; i++)
        if (i < 4 || i == 7 ? !is_text(item[i]) : item[i]->kind != EVB_REPLY_INTEGER)
            return false;
    if (item[1]->length >= sizeof facts->epoch)
        return false;
    memset(facts, 0, sizeof *facts);
    memcpy(facts->epoch, item[1]->text, item[1]->length);
    facts->full = full;
    if (reply->count == 10)
        facts->unstored = read_unstored(item[9]->text);
    facts->length = item[4]->integer;
    facts->server_ms = item[5]->integer;
    facts->begun = (uint64_t)item[6]->integer;
    return evb_position_read(item[2]->text, item[2]->length, &facts->last) &&
           evb_position_read(item[7]->text, item[7]->length, &facts->gone) &&
           (item[3]->length == 0 ||
            evb_position_read(item[3]->text, item[3]->length, &facts->first));
}

int evb_stream_fenced(struct evb_stream *stream, const struct evb_reply *reply)
{
    const struct evb_stream_facts before = stream->facts;
    bool follows_denial = stream->fence_denied;
    stream->fence_denied = evb_reply_is_error(reply, EVB_ERROR_PERMISSION);
    if (evb_reply_is_error(reply, EVB_ERROR_RETRY) ||
        (stream->fence_denied && holds_on(stream, &stream->fence_denied_ms)))
        return EVBUS_EAWAY;
    if (reply->kind == EVB_REPLY_ERROR) {
        evb_stream_lacks(stream, reply->text);
        return EVBUS_ENOTSUP;
    }
    if (!read_facts(&stream->facts, reply))
        return EVBUS_EPARSE;
    stream->facts.asked_ms = stream->asked_ms;
    if (!follows_denial) /* else it was sent with EVAL, and EVALSHA may still be denied */
        stream->fence_denied_ms = 0;
    if (stream->unstored_sent)
        stream->unstored_ms = 0;
    int64_t unstored_to_ms = stream->facts.unstored.to_ms;
    if (before.server_ms && unstored_to_ms && unstored_to_ms != before.unstored.to_ms)
        stream->unstored_news = true;
    if (atomic_load(&stream->state) == EVB_STREAM_ASKED) /* not after a call was refused */
        atomic_store(&stream->state, EVB_STREAM_ON);
    return 0;
}

/* ---- reading ---- */

enum { FILTER_WORDS = 6, READ_WORDS_MOST = 16 };

static bool call_filtered(struct evb_asks *asks, enum evb_script script, const char *const words[],
                          size_t count, const struct evb_filter *filter, evb_ask_fn fn, void *user)
{
    const char *all[READ_WORDS_MOST + FILTER_WORDS];
    memcpy(all, words, count * sizeof words[0]);
    if (filter) {
        const char *more[FILTER_WORDS] = {filter->prefix,      filter->patterns, filter->id,
                                          filter->correlation, filter->earliest, filter->latest};
        for (size_t i = 0; i < FILTER_WORDS; i++)
            all[count++] = more[i] ? more[i] : "";
    }
    return evb_asks_call(asks, script, all, count, fn, user);
}

static bool read_entries(struct evb_stream *stream, struct evb_asks *asks, const char *from,
                         const char *till, bool back, int64_t most, int64_t bytes,
                         const struct evb_filter *filter, evb_ask_fn fn, void *user)
{
    const char *role = roles[stream->set.role];
    const char *words[] = {"2",
                           stream->keys[EVB_KEY_STREAM],
                           stream->keys[EVB_KEY_STATE],
                           from,
                           back ? "-1" : "1",
                           till,
                           EVB_NUMBER(most),
                           EVB_NUMBER(bytes),
                           role ? role : ""};
    return call_filtered(asks, EVB_SCRIPT_READ, words, EVB_COUNT(words), filter, fn, user);
}

bool evb_stream_read(struct evb_stream *stream, struct evb_asks *asks, const char *from,
                     const char *till, bool back, int64_t most, const struct evb_filter *filter,
                     evb_ask_fn fn, void *user)
{
    return read_entries(stream, asks, from, till, back, most, EVB_PAGE_BYTES, filter, fn, user);
}

bool evb_stream_read_page(struct evb_stream *stream, struct evb_asks *asks, const char *from,
                          int64_t most, int64_t bytes, const struct evb_filter *filter,
                          evb_ask_fn fn, void *user)
{
    return read_entries(stream, asks, from, "+", false, most, bytes, filter, fn, user);
}

void evb_stream_dead_keys(const struct evb_stream *stream, const char *keys[EVB_DEAD_KEYS])
{
    static const enum evb_stream_key which[EVB_DEAD_KEYS] = {
        EVB_KEY_DEAD,       EVB_KEY_STREAM,       EVB_KEY_STATE,     EVB_KEY_LATEST,
        EVB_KEY_DEAD_ORDER, EVB_KEY_DEAD_LETTERS, EVB_KEY_DEAD_STATE};
    for (size_t i = 0; i < EVB_DEAD_KEYS; i++)
        keys[i] = stream->keys[which[i]];
}

bool evb_stream_letters(struct evb_stream *stream, struct evb_asks *asks,
                        const struct evb_letters *letters, evb_ask_fn fn, void *user)
{
    const char *words[] = {EVB_NUMBER(EVB_DEAD_KEYS),
                           [EVB_DEAD_KEYS + 1] = letters->stored ? "store" : "history",
                           letters->from,
                           letters->till,
                           letters->group,
                           letters->id};
    evb_stream_dead_keys(stream, words + 1);
    return call_filtered(asks, EVB_SCRIPT_LETTERS, words, EVB_COUNT(words), letters->filter, fn,
                         user);
}

bool evb_stream_waiting(struct evb_stream *stream, struct evb_asks *asks, const char *from,
                        const char *till, int64_t most, const struct evb_filter *filter,
                        evb_ask_fn fn, void *user)
{
    const char *words[] = {"2",
                           stream->keys[EVB_KEY_LATER],
                           stream->keys[EVB_KEY_LATER_EVENTS],
                           from,
                           till,
                           EVB_NUMBER(most),
                           EVB_NUMBER(EVB_PAGE_BYTES)};
    return call_filtered(asks, EVB_SCRIPT_WAITING, words, EVB_COUNT(words), filter, fn, user);
}

bool evb_stream_is_page(const struct evb_reply *reply)
{
    if (reply->kind != EVB_REPLY_ARRAY || reply->count % 3 != EVB_PAGE_HEAD % 3)
        return false;
    for (size_t i = 0; i < reply->count; i++)
        if (reply->item[i]->kind != (i == 3 ? EVB_REPLY_INTEGER : EVB_REPLY_STRING))
            return false;
    return reply->count >= EVB_PAGE_HEAD;
}
