/* admin_dead.c - putting the events of dead letters back into work, and dropping them. What is sent
 * is written on the caller's thread; the rest runs on the loop. */
#include "base/alloc.h"
#include "base/err.h"
#include "base/rand.h"
#include "event/codec.h"
#include "features/admin/admin.h"
#include <stdio.h>
#include <string.h>

/* Texts of the script's call; those behind TOKEN only to put the event back. */
enum { ID, TOKEN, STREAM, LINE, CHANNEL, GROUP, EVENT_ID, POSITION, ENVELOPE, KEY, TEXTS };

struct settle {
    struct evb_admin base;
    bool back;
    int64_t stored_ms;   /* the letter's time, if it was stored when it was published; else 0 */
    struct evb_buf text; /* owned: all texts, each with a NUL */
    size_t at[TEXTS];
};

static void fini(struct evb_admin *base)
{
    evb_buf_fini(&evb_container(base, struct settle, base)->text);
}

/* ---- the event as it was ---- */

static const char *const notes[] = {"dead.reason", "dead.group",    "dead.attempts",
                                    "dead.id",     "dead.position", "dead.time",
                                    "dead.source", "dead.pattern",  "dead.key"};

static bool is_note(const char *name)
{
    for (size_t i = 0; i < EVB_COUNT(notes); i++)
        if (!strcmp(name, notes[i]))
            return true;
    return false;
}

static struct evb_text attr_text(const evbus_event *letter, const char *name)
{
    const char *value = evbus_event_attr(letter, name);
    return (struct evb_text){value, value ? (uint32_t)strlen(value) : 0};
}

/* Borrows the letter's texts. */
static int take_fields(evbus_event *event, const evbus_event *letter)
{
    struct evb_text time = attr_text(letter, "dead.time");
    int rc = 0;
    event->is_json = letter->is_json;
    event->data = letter->data;
    event->version = letter->version;
    event->correlation = evb_event_correlation(letter);
    event->id = attr_text(letter, "dead.id");
    event->source = attr_text(letter, "dead.source");
    event->has_time = time.ptr && evb_time_read(time.ptr, time.length, &event->time_us) == 0;
    for (uint32_t i = 0; i < letter->attr_count && rc == 0; i++)
        if (!is_note(letter->attrs[i].name.ptr))
            rc = evb_event_add_attr(event, letter->attrs[i]);
    return rc;
}

/* The envelope, with the position at its end, as a group's stream has it. It has no node: which bus
 * published the event, the letter does not tell. */
static void put_event(struct evb_buf *out, const evbus_event *letter, const char *position)
{
    size_t length = letter->type.length - strlen(EVB_DEAD_SUFFIX);
    evbus_event *event = evb_event_make(letter->type.ptr, length, NULL, 0, true);
    if (event && take_fields(event, letter) == 0 &&
        evb_event_freeze(event, "0000000000000000", NULL) == 0) {
        evb_codec_write_plain(out, event);
        if (*position && !out->failed) {
            out->length--;
            evb_buf_printf(out, ",\"position\":\"%s\"}", position);
        }
    } else {
        out->failed = true;
    }
    evbus_event_unref(event);
}

/* Letters of events that were too large for all members come without their data. */
static bool has_data(const evbus_event *letter)
{
    const char *reason = evbus_event_attr(letter, "dead.reason");
    return letter->data.ptr || !reason || !strstr(reason, "(event.max.bytes");
}

/* ---- asking ---- */

static bool ask(struct evb_admin *base)
{
    const struct settle *call = evb_container(base, struct settle, base);
    struct evb_redis *redis = &base->part->redis;
    const char *text[TEXTS], *words[1 + EVB_DEAD_KEYS + 3 + 2 + TEXTS];
    size_t count = 1 + EVB_DEAD_KEYS;
    for (int i = 0; i < TEXTS; i++)
        text[i] = call->text.data + call->at[i];
    evb_stream_dead_keys(&redis->stream, words + 1);
    if (call->back) {
        words[count++] = text[STREAM];
        words[count++] = redis->stream.keys[EVB_KEY_GROUPS];
        words[count++] = text[LINE];
    }
    words[0] = EVB_NUMBER((int64_t)count - 1);
    words[count++] = text[ID];
    words[count++] = text[TOKEN];
    words[count++] = EVB_NUMBER(redis->stream.idle_ms);
    words[count++] = EVB_NUMBER(call->stored_ms);
    for (int i = CHANNEL; call->back && i < TEXTS; i++)
        words[count++] = text[i];
    return evb_asks_call(&redis->asks, EVB_SCRIPT_LETTER, words, count, evb_admin_reply, base);
}

static void take(struct evb_admin *base, const struct evb_reply *reply)
{
    const struct settle *call = evb_container(base, struct settle, base);
    int64_t result = reply->kind == EVB_REPLY_INTEGER ? reply->integer : INT64_MIN;
    int rc = (int)result;
    if (result == -1)
        rc = evb_fail(EVBUS_ENOENT,
                      "there is no group %s of %s any more: start a member of it first",
                      call->text.data + call->at[GROUP],
                      call->text.data + call->at[CHANNEL] + base->part->prefix_length);
    else if (result == -2)
        rc = evb_fail(EVBUS_ENOENT, "the event was too large for its dead letter, and Redis no "
                                    "longer has it: publish it anew");
    else if (result != 0 && result != 1)
        rc = evb_fail(EVBUS_EPARSE, "protocol error: not the answer to a dead letter");
    evb_admin_end(base, rc, NULL);
}

/* ---- the functions of evbus.h: any thread ---- */

static int check(const evbus_event *letter, const char *name, bool back)
{
    const size_t suffix = strlen(EVB_DEAD_SUFFIX);
    if (!letter)
        return evb_fail_null(EVB_NO_EVENT, "%s: no dead letter (NULL)", name);
    if (letter->type.length <= suffix ||
        strcmp(letter->type.ptr + letter->type.length - suffix, EVB_DEAD_SUFFIX) != 0 ||
        !evbus_event_attr(letter, "dead.group") || !*evbus_event_id(letter))
        return evb_fail(EVBUS_EINVAL,
                        "%s: an event of type %s is no dead letter of a group: evbus_history() "
                        "with dead=yes finds them",
                        name, letter->type.ptr);
    if (back && !evbus_event_attr(letter, "dead.id"))
        return evb_fail(EVBUS_EINVAL,
                        "%s: no member could read the event, and the letter does not have it: it "
                        "can only be dropped",
                        name);
    return 0;
}

static void put(struct settle *call, int text, const char *value, size_t length)
{
    call->at[text] = call->text.length;
    evb_buf_add(&call->text, value, length);
    evb_buf_char(&call->text, '\0');
}

static void put_text(struct settle *call, int text, const char *value)
{
    put(call, text, value ? value : "", value ? strlen(value) : 0);
}

/* The name of what waits for its key in the group. */
static void put_line(struct settle *call, const char *group, struct evb_text type)
{
    const struct evb_partition *part = call->base.part;
    struct evb_buf name;
    evb_buf_init(&name);
    evb_buf_printf(&name, "%s:%s%.*s", group, part->prefix, (int)type.length, type.ptr);
    if (!name.failed)
        evb_stream_key(&part->redis.stream, &call->text, "line", name.data);
    call->text.failed = call->text.failed || name.failed;
    evb_buf_char(&call->text, '\0');
    evb_buf_fini(&name);
}

static void put_back(struct settle *call, const evbus_event *letter)
{
    const struct evb_partition *part = call->base.part;
    const char *group = evbus_event_attr(letter, "dead.group");
    const char *position = evbus_event_attr(letter, "dead.position");
    const char *key = evbus_event_attr(letter, "dead.key");
    struct evb_text type = attr_text(letter, "dead.pattern"); /* the group's */
    if (!type.length)
        type = (struct evb_text){letter->type.ptr,
                                 letter->type.length - (uint32_t)strlen(EVB_DEAD_SUFFIX)};
    call->at[STREAM] = call->text.length;
    evb_buf_printf(&call->text, "%s:%s:%s%.*s", part->redis.stream.keys[EVB_KEY_GROUPS], group,
                   part->prefix, (int)type.length, type.ptr);
    evb_buf_char(&call->text, '\0');
    call->at[LINE] = key ? call->text.length : call->at[STREAM];
    if (key)
        put_line(call, group, type);
    call->at[CHANNEL] = call->text.length;
    evb_buf_printf(&call->text, "%s%.*s", part->prefix, (int)type.length, type.ptr);
    evb_buf_char(&call->text, '\0');
    put_text(call, GROUP, group);
    put_text(call, EVENT_ID, evbus_event_attr(letter, "dead.id"));
    put_text(call, POSITION, position);
    call->at[ENVELOPE] = call->text.length;
    if (has_data(letter))
        put_event(&call->text, letter, position ? position : "");
    evb_buf_char(&call->text, '\0');
    put_text(call, KEY, key);
}

/* NULL: an error. */
static struct settle *settle_new(struct evbus *bus, const evbus_event *letter, const char *name,
                                 bool back)
{
    struct settle *call = evb_admin_new(bus, sizeof *call);
    if (!call)
        return NULL;
    call->base.fini = fini;
    evb_buf_init(&call->text);
    if (check(letter, name, back) != 0) {
        evb_admin_free(&call->base);
        return NULL;
    }
    char token[24];
    uint64_t random;
    call->back = back;
    call->stored_ms = letter->seq >= EVB_DEAD_FIRST_SEQ ? letter->time_us / 1000 : 0;
    call->base.ask = ask;
    call->base.take = take;
    call->base.what = "dead letters cannot be settled";
    call->base.rights = "+time +hget +hset +hmget +hscan +xadd +xrange";
    call->base.part = evb_partition_of(bus->partition, letter->type.ptr,
                                       letter->type.length - strlen(EVB_DEAD_SUFFIX));
    evb_rand_bytes(&random, sizeof random);
    snprintf(token, sizeof token, "%016llx", (unsigned long long)random);
    put_text(call, ID, evbus_event_id(letter));
    put_text(call, TOKEN, token);
    if (back)
        put_back(call, letter);
    if (!call->text.failed)
        return call;
    evb_admin_free(&call->base);
    evb_fail_memory();
    return NULL;
}

static int settle(evbus *bus, const evbus_event *letter, const char *name, bool back,
                  int timeout_ms)
{
    struct settle *call = settle_new(bus, letter, name, back);
    return call ? evb_admin_wait(&call->base, name, timeout_ms, NULL) : evbus_last_code();
}

static int settle_async(evbus *bus, const evbus_event *letter, const char *name, bool back,
                        evbus_done_fn fn, void *user)
{
    if (bus && !fn)
        return evb_fail(EVBUS_EINVAL, "%s: no function to call (NULL)", name);
    struct settle *call = settle_new(bus, letter, name, back);
    if (!call)
        return evbus_last_code();
    call->base.op.done = fn;
    call->base.op.user = user;
    return evb_admin_post(&call->base);
}

int evbus_dead_retry_async(evbus *bus, const evbus_event *letter, evbus_done_fn fn, void *user)
{
    return settle_async(bus, letter, "evbus_dead_retry_async", true, fn, user);
}

int evbus_dead_retry(evbus *bus, const evbus_event *letter, int timeout_ms)
{
    return settle(bus, letter, "evbus_dead_retry", true, timeout_ms);
}

int evbus_dead_drop_async(evbus *bus, const evbus_event *letter, evbus_done_fn fn, void *user)
{
    return settle_async(bus, letter, "evbus_dead_drop_async", false, fn, user);
}

int evbus_dead_drop(evbus *bus, const evbus_event *letter, int timeout_ms)
{
    return settle(bus, letter, "evbus_dead_drop", false, timeout_ms);
}
