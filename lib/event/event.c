/* event.c - events: making, sharing and freezing them, the setters and getters of evbus.h. Setters
 * run on the one thread that holds the event until it is published, getters on any. */
#include "event/event.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/json.h"
#include "base/json_path.h"
#include "base/platform.h"
#include "base/pool.h"
#include "base/way.h"
#include "event/match.h"
#include <assert.h>
#include <string.h>

/* ---- making and sharing ---- */

#define SPARE 48 /* bytes left for a source and other short texts, so that they need no piece */

struct evb_piece {
    struct evb_piece *next;
    uint32_t size;        /* what it adds to the event's size */
    uint32_t path_length; /* of a field that was asked for: its path, a NUL, its text; else 0 */
    _Alignas(int64_t) char bytes[];
};

#define LONGEST_DELAY_MS INT64_C(315360000000)    /* ten years */
#define EARLIEST_DUE_US  INT64_C(100000000000000) /* 1973: any present time in ms is below it */

/* What every event begins as. Copied, for compilers make a copy of this size some moves, and of a
 * memset() or a larger copy a slow string instruction. */
_Static_assert(offsetof(evbus_event, node_text) <= 256, "too large for a copy by moves");
static const evbus_event blank = {
    .refs = 1,
    .origin = EVBUS_ORIGIN_LOCAL,
    .version = {EVB_VERSION_DEFAULT, sizeof EVB_VERSION_DEFAULT - 1},
};

static inline evbus_event *event_alloc(size_t room)
{
    if (room > INT32_MAX - sizeof(evbus_event)) {
        evb_fail(EVBUS_ETOOBIG, "an event above 2 GiB");
        return NULL;
    }
    size_t taken;
    evbus_event *event = evb_pool_take(sizeof *event + room, &taken);
    if (!event) {
        evb_fail_memory();
        return NULL;
    }
    memcpy((void *)event, &blank, offsetof(evbus_event, node_text));
    event->size = (uint32_t)taken;
    event->spare = event->body;
    event->spare_room = (uint32_t)room;
    return event;
}

evbus_event *evb_event_alloc(size_t room)
{
    return event_alloc(room);
}

/* One that is not in the event's list yet, and not counted. */
static struct evb_piece *piece_alloc(size_t size)
{
    struct evb_piece *piece = evb_alloc(sizeof *piece + size);
    if (piece)
        *piece = (struct evb_piece){0};
    else
        evb_fail_memory();
    return piece;
}

/* Adds it while other threads may read the event and add pieces as well. */
static void piece_share(evbus_event *event, struct evb_piece *piece)
{
    piece->next = atomic_load_explicit(&event->pieces, memory_order_relaxed);
    while (!atomic_compare_exchange_weak_explicit(&event->pieces, &piece->next, piece,
                                                  memory_order_release, memory_order_relaxed))
        ;
}

static char *piece_new(evbus_event *event, size_t size)
{
    if (size > INT32_MAX || event->size > INT32_MAX - size) {
        evb_fail(EVBUS_ETOOBIG, "an event above 2 GiB");
        return NULL;
    }
    struct evb_piece *piece = piece_alloc(size);
    if (!piece)
        return NULL;
    piece->size = (uint32_t)size;
    event->size += piece->size;
    piece->next = atomic_load_explicit(&event->pieces, memory_order_relaxed);
    atomic_store_explicit(&event->pieces, piece, memory_order_relaxed);
    return piece->bytes;
}

/* `before` is the one in front of it, or NULL. */
static void piece_free(evbus_event *event, struct evb_piece *before, struct evb_piece *piece)
{
    if (before)
        before->next = piece->next;
    else
        atomic_store_explicit(&event->pieces, piece->next, memory_order_relaxed);
    event->size -= piece->size;
    evb_free(piece);
}

void evb_event_drop(evbus_event *event, const void *bytes)
{
    struct evb_piece *before = NULL;
    struct evb_piece *piece = atomic_load_explicit(&event->pieces, memory_order_relaxed);
    while (piece && piece->bytes != bytes) {
        before = piece;
        piece = piece->next;
    }
    if (piece)
        piece_free(event, before, piece);
}

static char *copy_text(char *to, const char *text, size_t length)
{
    evb_copy(to, text, length);
    to[length] = '\0';
    return to;
}

/* For a text and its NUL, where there is room for them. */
static char *room_here(evbus_event *event, size_t length)
{
    char *room = event->spare;
    event->spare += length + 1;
    event->spare_room -= (uint32_t)length + 1;
    return room;
}

static struct evb_text keep_here(evbus_event *event, const char *text, size_t length)
{
    char *copy = room_here(event, length);
    return (struct evb_text){copy_text(copy, text, length), (uint32_t)length};
}

static EVB_NOINLINE char *keep_apart(evbus_event *event, const char *text, size_t length)
{
    char *copy = piece_new(event, length < SIZE_MAX ? length + 1 : length);
    return copy ? copy_text(copy, text, length) : NULL;
}

static inline char *keep(evbus_event *event, const char *text, size_t length)
{
    return length < event->spare_room ? (char *)keep_here(event, text, length).ptr
                                      : keep_apart(event, text, length);
}

char *evb_event_keep(evbus_event *event, const char *text, size_t length)
{
    return keep(event, text, length);
}

static inline evbus_event *make(const char *type, size_t type_length, size_t data_length)
{
    evbus_event *event =
        event_alloc(data_length > EVB_EVENT_MOST ? data_length : type_length + data_length + SPARE);
    if (event)
        event->type = keep_here(event, type, type_length);
    return event;
}

EVB_HOT evbus_event *evb_event_make(const char *type, size_t type_length, const char *data,
                                    size_t data_length, bool is_json)
{
    evbus_event *event = make(type, type_length, data_length);
    if (event && data) {
        event->data = keep_here(event, data, data_length);
        event->is_json = is_json;
    }
    return event;
}

evbus_event *evb_event_make_room(const char *type, size_t type_length, size_t data_length)
{
    evbus_event *event = make(type, type_length, data_length);
    if (event) {
        char *room = room_here(event, data_length);
        room[data_length] = '\0';
        event->data = (struct evb_text){room, (uint32_t)data_length};
        event->is_json = true;
    }
    return event;
}

struct evb_exchange *evb_event_exchange(evbus_event *event)
{
    struct evb_exchange *exchange = (void *)piece_new(event, sizeof *exchange);
    if (exchange)
        *exchange = (struct evb_exchange){.deadline_ms = INT64_MAX};
    return exchange;
}

/* It ends in sentences and in lines of a log. */
uint32_t evb_refusal_clean(char *text, size_t length)
{
    size_t end = length < EVB_REFUSAL_MAX ? length : EVB_REFUSAL_MAX;
    while (end < length && end > 0 && ((unsigned char)text[end] & 0xc0) == 0x80)
        end--; /* not inside a character */
    bool good = evb_text_good(text, end, true);
    for (size_t i = 0; i < end; i++)
        if ((unsigned char)text[i] < 0x20 || text[i] == 0x7f)
            text[i] = ' ';
        else if (!good && (unsigned char)text[i] >= 0x80)
            text[i] = '?';
    text[end] = '\0';
    return (uint32_t)end;
}

static bool same_text(struct evb_text a, struct evb_text b)
{
    return a.length == b.length && memcmp(a.ptr, b.ptr, a.length) == 0;
}

/* Or NULL. */
static struct evb_attr *event_find_attr(const evbus_event *event, struct evb_text name)
{
    for (uint32_t i = 0; i < event->attr_count; i++)
        if (same_text(event->attrs[i].name, name))
            return &event->attrs[i];
    return NULL;
}

static bool attrs_grow(evbus_event *event)
{
    uint32_t room = event->attr_room ? event->attr_room * 4 : 4;
    char *attrs = piece_new(event, room * sizeof *event->attrs);
    if (!attrs)
        return false;
    if (event->attr_count)
        memcpy(attrs, event->attrs, event->attr_count * sizeof *event->attrs);
    evb_event_drop(event, event->attrs);
    event->attrs = (struct evb_attr *)(void *)attrs;
    event->attr_room = room;
    return true;
}

int evb_event_add_attr(evbus_event *event, struct evb_attr attr)
{
    struct evb_attr *place = event_find_attr(event, attr.name);
    if (place) {
        evb_event_drop(event, place->name.ptr);
        evb_event_drop(event, place->value.ptr);
    } else {
        if (event->attr_count == event->attr_room && !attrs_grow(event))
            return evbus_last_code();
        place = &event->attrs[event->attr_count++];
    }
    *place = attr;
    return 0;
}

EVB_HOT int evb_event_freeze_with(evbus_event *event, const char *node, struct evb_text source)
{
    unsigned char building = 0;
    if (atomic_load_explicit(&event->frozen, memory_order_relaxed) == EVB_EVENT_PRIVATE)
        atomic_store_explicit(&event->frozen, 1, memory_order_relaxed);
    else if (!atomic_compare_exchange_strong(&event->frozen, &building, 1))
        return evb_fail(EVBUS_EINVAL, "the event is published already");
    if (!event->source.ptr && source.length > 0) {
        event->source.ptr = keep(event, source.ptr, source.length);
        if (!event->source.ptr) {
            atomic_store(&event->frozen, 0);
            return evbus_last_code();
        }
        event->source.length = source.length;
        event->bus_source = true;
    }
    if (!event->has_time)
        event->time_us = evb_clock_us() + event->delay_us;
    memcpy(event->node_text, node, EVB_NODE_LENGTH);
    event->node_text[EVB_NODE_LENGTH] = '\0';
    event->node = (struct evb_text){event->node_text, EVB_NODE_LENGTH};
    event->origin = EVBUS_ORIGIN_LOCAL;
    event->seq = 0;
    atomic_store_explicit(&event->text_state, EVB_TEXT_NONE, memory_order_relaxed);
    return 0;
}

void evb_event_thaw(evbus_event *event)
{
    if (event->bus_source) {
        evb_event_drop(event, event->source.ptr);
        event->source = (struct evb_text){NULL, 0};
    }
    event->bus_source = false;
    if (!event->has_time)
        event->time_us = 0;
    event->node = (struct evb_text){NULL, 0};
    atomic_store_explicit(&event->text_state, EVB_TEXT_NONE, memory_order_relaxed);
    atomic_store(&event->frozen, 0);
}

evbus_event *evbus_event_ref(evbus_event *event)
{
    evb_event_count_pulled(event, 1);
    if (event)
        atomic_fetch_add_explicit(&event->refs, 1, memory_order_relaxed);
    return event;
}

static EVB_NOINLINE void free_pieces(evbus_event *event, struct evb_piece *piece)
{
    if (event->exchange && !event->base)
        evb_exchange_fini(event->exchange);
    while (piece) {
        struct evb_piece *next = piece->next;
        evb_free(piece);
        piece = next;
    }
}

EVB_HOT void evbus_event_unref(evbus_event *event)
{
    evb_event_count_pulled(event, -1);
    /* Who holds the only reference needs no locked instruction to give it back. */
    if (!event || (atomic_load_explicit(&event->refs, memory_order_acquire) != 1 &&
                   atomic_fetch_sub_explicit(&event->refs, 1, memory_order_acq_rel) != 1))
        return;
    if (event->delivery)
        event->delivery->door->gone(event->delivery);
    evb_input_unref(event->input);
    struct evb_piece *piece = atomic_load_explicit(&event->pieces, memory_order_relaxed);
    if (piece)
        free_pieces(event, piece);
    evbus_event *base = event->base; /* no view itself, or of a few */
    evb_pool_give(event);
    evbus_event_unref(base);
}

/* The event may stand in queues already, whose accounts go by its size: that stays. */
void evb_event_set_position(evbus_event *event, struct evb_position position)
{
    char text[EVB_POSITION_TEXT];
    size_t length = evb_position_write(position, text);
    struct evb_piece *piece = piece_alloc(length + 1);
    event->position = position;
    if (!piece)
        return; /* it stays unknown */
    memcpy(piece->bytes, text, length + 1);
    piece_share(event, piece);
    atomic_store_explicit(&event->position_text, piece->bytes, memory_order_release);
}

static bool view_attrs(evbus_event *view, const evbus_event *base, const char *name,
                       const char *value)
{
    struct evb_text key = {name, (uint32_t)strlen(name)};
    size_t length = strlen(value);
    struct evb_text text = {evb_event_keep(view, value, length), (uint32_t)length};
    char *attrs = piece_new(view, (base->attr_count + 1) * sizeof *view->attrs);
    if (!text.ptr || !attrs)
        return false;
    view->attrs = (struct evb_attr *)(void *)attrs;
    view->attr_room = base->attr_count + 1;
    for (uint32_t i = 0; i < base->attr_count; i++)
        if (!same_text(base->attrs[i].name, key))
            view->attrs[view->attr_count++] = base->attrs[i];
    view->attrs[view->attr_count++] = (struct evb_attr){.name = key, .value = text};
    return true;
}

/* Without attributes. */
static evbus_event *view_of(evbus_event *base, size_t room)
{
    evbus_event *view = evb_event_alloc(room);
    if (!view)
        return NULL;
    atomic_store_explicit(&view->frozen, 1, memory_order_relaxed);
    atomic_store_explicit(&view->position_text, evbus_event_position(base), memory_order_relaxed);
    view->is_json = base->is_json;
    view->has_time = base->has_time;
    view->origin = base->origin;
    view->seq = base->seq;
    if (base->origin != EVBUS_ORIGIN_LOCAL) /* else the loop may be setting it */
        view->position = base->position;
    view->time_us = base->time_us;
    view->ttl_ms = base->ttl_ms;
    view->type = base->type;
    view->version = base->version;
    view->source = base->source;
    view->node = base->node;
    view->correlation = base->correlation;
    view->has_cause = base->has_cause;
    view->data = base->data;
    view->exchange = base->exchange;
    view->id = evb_event_id(base);
    view->cloud = base->cloud;
    view->has_digest = base->has_digest;
    if (base->has_digest)
        memcpy(view->digest, base->digest, sizeof view->digest);
    view->hops = base->hops;
    view->input = evb_input_ref(evb_event_input(base));
    view->is_input = base->is_input;
    view->base = evbus_event_ref(base);
    view->size += base->size; /* which it keeps */
    return view;
}

evbus_event *evb_event_view(evbus_event *base, const char *name, const char *value)
{
    evbus_event *view = view_of(base, strlen(value) + 1);
    if (!view || !view_attrs(view, base, name, value)) {
        evbus_event_unref(view);
        return NULL;
    }
    return view;
}

evbus_event *evb_event_alias(evbus_event *base)
{
    evbus_event *view = view_of(base, 0);
    if (view) {
        view->attrs = base->attrs;
        view->attr_count = view->attr_room = base->attr_count;
    }
    return view;
}

/* ---- getters ---- */

static bool is_frozen(const evbus_event *event)
{
    return atomic_load_explicit(&event->frozen, memory_order_relaxed) != 0;
}

/* Writes id_text and time_text unless that is done. */
static void write_texts(const evbus_event *shared)
{
    evbus_event *event = (evbus_event *)shared;
    unsigned char state = EVB_TEXT_NONE;
    if (atomic_load_explicit(&event->text_state, memory_order_acquire) == EVB_TEXT_THERE)
        return;
    if (atomic_compare_exchange_strong(&event->text_state, &state, EVB_TEXT_BEING_WRITTEN)) {
        if (!event->id.ptr)
            evb_uuid_make(event->time_us, event->id_text);
        evb_time_write(event->time_us, event->time_text);
        atomic_store_explicit(&event->text_state, EVB_TEXT_THERE, memory_order_release);
        return;
    }
    int pauses = 0;
    while (atomic_load_explicit(&event->text_state, memory_order_acquire) != EVB_TEXT_THERE)
        evb_platform_pause(&pauses);
}

struct evb_text evb_event_id(const evbus_event *event)
{
    if (event->id.ptr)
        return event->id;
    if (!is_frozen(event))
        return (struct evb_text){"", 0};
    write_texts(event);
    return (struct evb_text){event->id_text, EVB_ID_TEXT - 1};
}

bool evb_event_is_request(const evbus_event *event)
{
    return event->exchange && event->exchange->reply_to.ptr;
}

int64_t evb_event_time_left_ms(const evbus_event *event)
{
    int64_t deadline_ms = event->exchange ? event->exchange->deadline_ms : INT64_MAX;
    int64_t now_ms = evb_clock_us() / 1000;
    if (deadline_ms == INT64_MAX)
        return INT64_MAX;
    return deadline_ms > now_ms ? deadline_ms - now_ms : 0;
}

const char *evbus_event_position(const evbus_event *event)
{
    return event ? atomic_load_explicit(&event->position_text, memory_order_acquire) : NULL;
}

struct evb_text evb_event_correlation(const evbus_event *event)
{
    return event->correlation.ptr ? event->correlation : evb_event_id(event);
}

static bool given(const evbus_event *event)
{
    if (!event)
        evb_fail_null(EVB_NO_EVENT, "an argument is NULL");
    return event != NULL;
}

const char *evbus_event_type(const evbus_event *event)
{
    return given(event) ? event->type.ptr : NULL;
}

const char *evbus_event_id(const evbus_event *event)
{
    return given(event) ? evb_event_id(event).ptr : NULL;
}

const char *evbus_event_version(const evbus_event *event)
{
    return given(event) ? event->version.ptr : NULL;
}

const char *evbus_event_source(const evbus_event *event)
{
    return !given(event) ? NULL : event->source.ptr ? event->source.ptr : "";
}

const char *evbus_event_node(const evbus_event *event)
{
    return given(event) ? event->node.ptr : NULL;
}

const char *evbus_event_correlation(const evbus_event *event)
{
    return given(event) ? evb_event_correlation(event).ptr : NULL;
}

const char *evbus_event_cause_id(const evbus_event *event)
{
    return given(event) ? evb_event_cause_id(event) : NULL;
}

static const struct evb_attr *attr_named(const evbus_event *event, const char *name)
{
    if (given(event) && !name)
        evb_fail(EVBUS_EINVAL, "an argument is NULL");
    if (!event || !name)
        return NULL;
    return event_find_attr(event, (struct evb_text){name, (uint32_t)strnlen(name, INT32_MAX)});
}

const char *evbus_event_attr(const evbus_event *event, const char *name)
{
    const struct evb_attr *attr = attr_named(event, name);
    return attr ? attr->value.ptr : NULL;
}

int evbus_event_attr_is_json(const evbus_event *event, const char *name)
{
    const struct evb_attr *attr = attr_named(event, name);
    return event && name ? attr && attr->is_json : EVBUS_EINVAL;
}

int evbus_event_attr_count(const evbus_event *event)
{
    return given(event) ? (int)event->attr_count : EVBUS_EINVAL;
}

const char *evbus_event_attr_name(const evbus_event *event, int index)
{
    if (!given(event))
        return NULL;
    if (index < 0 || (uint32_t)index >= event->attr_count) {
        evb_fail(EVBUS_EINVAL, "there is no attribute number %d", index);
        return NULL;
    }
    return event->attrs[index].name.ptr;
}

/* The text of a field that was asked for before, or NULL. Sets *checked if any was: then the data
 * is good JSON. */
static const char *field_asked(const evbus_event *event, const char *path, size_t path_length,
                               bool *checked)
{
    const struct evb_piece *piece = atomic_load_explicit(&event->pieces, memory_order_acquire);
    for (; piece; piece = piece->next) {
        *checked |= piece->path_length != 0;
        if (piece->path_length == path_length && memcmp(piece->bytes, path, path_length) == 0)
            return piece->bytes + path_length + 1;
    }
    return NULL;
}

/* Hangs the text of a JSON value on the event. Two threads that ask at once may both do so. */
static const char *field_keep(evbus_event *event, const char *path, size_t path_length,
                              struct evb_text value)
{
    struct evb_piece *piece = piece_alloc(path_length + value.length + 2);
    if (!piece)
        return NULL;
    piece->path_length = (uint32_t)path_length;
    char *text = copy_text(piece->bytes, path, path_length) + path_length + 1;
    bool string = *value.ptr == '"';
    if (string)
        value = (struct evb_text){value.ptr + 1, value.length - 2};
    copy_text(text, value.ptr, value.length);
    size_t length = string ? evb_json_unescape(text, value.length) : value.length;
    text[length] = '\0';
    if (strlen(text) < length) {
        evb_free(piece);
        evb_fail(EVBUS_ENOTSUP, "the field has a NUL inside: read it with evbus_event_data()");
        return NULL;
    }
    piece_share(event, piece);
    return text;
}

const char *evbus_event_field(const evbus_event *event, const char *path)
{
    if (!given(event))
        return NULL;
    if (!path || !*path) {
        evb_fail(EVBUS_EINVAL, "%s", path ? "a field's path is empty" : "an argument is NULL");
        return NULL;
    }
    while (event->base) /* all views of an event share its data, and the answers */
        event = event->base;
    if (!event->is_json || !event->data.ptr)
        return NULL;
    size_t path_length = strlen(path), length, at;
    bool checked = false;
    const char *text = field_asked(event, path, path_length, &checked);
    if (text)
        return text;
    struct evb_text data = event->data;
    const char *why = checked ? NULL : evb_json_check(data.ptr, data.length, &at);
    if (why) {
        evb_fail(EVBUS_EPARSE, "data is not JSON: %s at byte %zu", why, at);
        return NULL;
    }
    const char *value = evb_json_find(data.ptr, data.length, path, &length);
    if (!value || *value == 'n') /* null */
        return NULL;
    return field_keep((evbus_event *)event, path, path_length,
                      (struct evb_text){value, (uint32_t)length});
}

const char *evbus_event_timestamp(const evbus_event *event)
{
    if (!given(event))
        return NULL;
    if (!is_frozen(event) && !event->has_time)
        return "";
    write_texts(event);
    return event->time_text;
}

int64_t evbus_event_time_us(const evbus_event *event)
{
    return given(event) ? event->time_us : EVBUS_EINVAL;
}

int64_t evbus_event_ttl(const evbus_event *event)
{
    return given(event) ? event->ttl_ms : EVBUS_EINVAL;
}

int64_t evbus_event_deadline_ms(const evbus_event *event)
{
    if (!given(event))
        return EVBUS_EINVAL;
    return evb_event_is_request(event) ? event->exchange->deadline_ms : 0;
}

const char *evbus_event_data(const evbus_event *event, size_t *length)
{
    if (length)
        *length = event ? event->data.length : 0;
    return given(event) ? event->data.ptr : NULL;
}

int evbus_event_is_json(const evbus_event *event)
{
    return given(event) ? event->is_json : EVBUS_EINVAL;
}

int evbus_event_origin(const evbus_event *event)
{
    return given(event) ? event->origin : EVBUS_EINVAL;
}

/* ---- setters ---- */

evbus_event *evbus_event_new(const char *type)
{
    size_t length = type ? strlen(type) : 0;
    int rc =
        type ? evb_type_check(type, length) : evb_fail(EVBUS_EINVAL, "an event's type is NULL");
    if (rc == 0 && evb_type_is_system(type, length))
        rc = evb_fail(EVBUS_EINVAL, "types that begin with '%s' are reserved", EVB_SYSTEM_PREFIX);
    evbus_event *event = rc == 0 ? evb_event_make(type, length, NULL, 0, false) : NULL;
    return event ? event : evb_none(EVB_NO_EVENT);
}

static int building(const evbus_event *event)
{
    if (!event)
        return evb_fail_null(EVB_NO_EVENT, "the event is NULL");
    if (atomic_load_explicit(&event->frozen, memory_order_relaxed))
        return evb_fail(EVBUS_EINVAL, "the event is published: it cannot be changed");
    return 0;
}

/* Is `text` fit for a field that `name` says, `min` to `max` bytes? */
static int text_check(const char *name, const char *text, size_t min, size_t max, bool lines)
{
    size_t length = text ? strlen(text) : 0;
    if (!text)
        return evb_fail(EVBUS_EINVAL, "%s is NULL", name);
    if (length < min)
        return evb_fail(EVBUS_EINVAL, "%s is empty", name);
    if (length > max)
        return evb_fail(EVBUS_EINVAL, "%s is longer than %zu bytes", name, max);
    if (!evb_text_good(text, length, lines))
        return evb_fail(EVBUS_EINVAL, "%s %sis not UTF-8", name,
                        lines ? "" : "has control characters or ");
    return 0;
}

static int field_set(evbus_event *event, struct evb_text *field, const char *bytes, size_t length)
{
    char *copy = evb_event_keep(event, bytes, length);
    if (!copy)
        return evbus_last_code();
    evb_event_drop(event, field->ptr);
    *field = (struct evb_text){copy, (uint32_t)length};
    return 0;
}

int evbus_event_set_id(evbus_event *event, const char *id)
{
    int error = building(event);
    if (!error)
        error = text_check("an event's id", id, 1, EVB_TEXT_MAX, false);
    return error ? error : field_set(event, &event->id, id, strlen(id));
}

int evbus_event_set_version(evbus_event *event, const char *version)
{
    int error = building(event);
    if (!error)
        error = text_check("an event's version", version, 1, EVB_TEXT_MAX, false);
    return error ? error : field_set(event, &event->version, version, strlen(version));
}

int evbus_event_set_source(evbus_event *event, const char *source)
{
    int error = building(event);
    if (!error)
        error = text_check("an event's source", source, 0, EVB_TEXT_MAX, false);
    return error ? error : field_set(event, &event->source, source, strlen(source));
}

int evbus_event_set_time_us(evbus_event *event, int64_t unix_us)
{
    int error = building(event);
    if (error)
        return error;
    event->time_us = unix_us;
    event->has_time = true;
    atomic_store_explicit(&event->text_state, 0, memory_order_relaxed);
    return 0;
}

int evbus_event_set_correlation(evbus_event *event, const char *id)
{
    int error = building(event);
    if (!error)
        error = text_check("an event's correlation id", id, 1, EVB_TEXT_MAX, false);
    return error ? error
                 : evb_event_set_flow(event, (struct evb_text){id, (uint32_t)strlen(id)}, NULL);
}

int evbus_event_set_cause_id(evbus_event *event, const char *id)
{
    int error = building(event);
    if (!error)
        error = text_check("the id of an event's cause", id, 1, EVB_TEXT_MAX, false);
    if (!error && !event->correlation.ptr)
        error = evb_fail(EVBUS_EINVAL, "set the event's correlation id before the id of its cause");
    return error ? error : evb_event_set_flow(event, event->correlation, id);
}

int evb_event_check_building(const evbus_event *event)
{
    return building(event);
}

int evb_event_check_id(const char *name, const char *id)
{
    return text_check(name, id, 1, EVB_TEXT_MAX, false);
}

int evb_event_set_flow(evbus_event *event, struct evb_text correlation, const char *cause_id)
{
    char both[2 * (EVB_TEXT_MAX + 1)];
    struct evb_text text = correlation;
    if (cause_id) {
        size_t length = strlen(cause_id);
        assert(correlation.length <= EVB_TEXT_MAX && length <= EVB_TEXT_MAX);
        copy_text(both, correlation.ptr, correlation.length);
        memcpy(both + correlation.length + 1, cause_id, length);
        text = (struct evb_text){both, correlation.length + 1 + (uint32_t)length};
    }
    int error = field_set(event, &event->correlation, text.ptr, text.length);
    if (error)
        return error;
    event->correlation.length = correlation.length;
    event->has_cause = cause_id != NULL;
    return 0;
}

/* What evbus_event_field() has found in the old data ends with it. */
static int data_set(evbus_event *event, const char *bytes, size_t length, bool is_json)
{
    int error = field_set(event, &event->data, bytes, length);
    if (error)
        return error;
    event->is_json = is_json;
    struct evb_piece *before = NULL, *next;
    struct evb_piece *piece = atomic_load_explicit(&event->pieces, memory_order_relaxed);
    for (; piece; piece = next) {
        next = piece->next;
        if (piece->path_length)
            piece_free(event, before, piece);
        else
            before = piece;
    }
    return 0;
}

int evbus_event_set_json(evbus_event *event, const char *json, size_t length)
{
    int error = building(event);
    if (error)
        return error;
    if (!json || !length)
        return evb_fail(EVBUS_EINVAL, "an event's JSON is %s", json ? "empty" : "NULL");
    return data_set(event, json, length, true);
}

int evbus_event_set_bytes(evbus_event *event, const void *bytes, size_t length)
{
    int error = building(event);
    if (error)
        return error;
    if (!bytes && length)
        return evb_fail(EVBUS_EINVAL, "an event's bytes are NULL");
    return data_set(event, bytes ? bytes : "", length, false);
}

/* Keeps copies of both texts. */
static int attr_keep(evbus_event *event, struct evb_attr attr)
{
    struct evb_attr kept = {.is_json = attr.is_json};
    int error = field_set(event, &kept.name, attr.name.ptr, attr.name.length);
    if (!error)
        error = field_set(event, &kept.value, attr.value.ptr, attr.value.length);
    if (!error)
        error = evb_event_add_attr(event, kept);
    if (error) {
        evb_event_drop(event, kept.name.ptr);
        evb_event_drop(event, kept.value.ptr);
    }
    return error;
}

/* Both texts are checked. */
static int attr_set(evbus_event *event, const char *name, const char *value, bool is_json)
{
    struct evb_attr attr = {.name = {name, (uint32_t)strlen(name)},
                            .value = {value, (uint32_t)strlen(value)},
                            .is_json = is_json};
    if (event->attr_count >= EVB_ATTR_MAX && !event_find_attr(event, attr.name))
        return evb_fail(EVBUS_EFULL, "an event has at most %d attributes", EVB_ATTR_MAX);
    return attr_keep(event, attr);
}

int evbus_event_set_attr(evbus_event *event, const char *name, const char *value)
{
    int error = building(event);
    if (!error)
        error = text_check("an attribute's name", name, 1, EVB_TEXT_MAX, false);
    if (!error)
        error = text_check("an attribute's value", value, 0, EVB_ATTR_VALUE_MAX, true);
    return error ? error : attr_set(event, name, value, false);
}

/* A JSON string is text like any other. */
static int attr_set_string(evbus_event *event, const char *name, const char *json)
{
    const char *first = strchr(json, '"') + 1;
    size_t length = (size_t)(strrchr(json, '"') - first);
    char text[EVB_ATTR_VALUE_MAX + 1];
    memcpy(text, first, length);
    length = evb_json_unescape(text, length);
    text[length] = '\0';
    if (strlen(text) < length)
        return evb_fail(EVBUS_EINVAL, "an attribute's value has a NUL");
    return attr_set(event, name, text, false);
}

int evbus_event_set_attr_json(evbus_event *event, const char *name, const char *json)
{
    size_t at;
    int error = building(event);
    if (!error)
        error = text_check("an attribute's name", name, 1, EVB_TEXT_MAX, false);
    if (!error)
        error = text_check("an attribute's JSON", json, 1, EVB_ATTR_VALUE_MAX, true);
    if (error)
        return error;
    const char *why = evb_json_check(json, strlen(json), &at);
    if (why)
        return evb_fail(EVBUS_EINVAL, "an attribute's value is not JSON: %s at byte %zu", why, at);
    const char *value = evb_json_space(json, json + strlen(json));
    if (*value == 'n')
        return evb_fail(EVBUS_EINVAL,
                        "an attribute's value cannot be null: leave the attribute out");
    return *value == '"' ? attr_set_string(event, name, json) : attr_set(event, name, json, true);
}

int evbus_event_set_ttl(evbus_event *event, int64_t ttl_ms)
{
    int error = building(event);
    if (error)
        return error;
    if (ttl_ms < 0)
        return evb_fail(EVBUS_EINVAL, "an event's time to live is negative");
    event->ttl_ms = ttl_ms;
    return 0;
}

int evbus_event_set_delay(evbus_event *event, int64_t ms)
{
    int error = building(event);
    if (error)
        return error;
    if (ms < 0 || ms > LONGEST_DELAY_MS)
        return evb_fail(EVBUS_EINVAL, "an event's delay of %lld ms: 0 to ten years are allowed",
                        (long long)ms);
    event->has_time = false;
    event->delay_us = ms * 1000;
    event->schedule = ms > 0 ? EVB_SCHEDULE_LATER : EVB_SCHEDULE_NOW;
    return 0;
}

int evbus_event_set_due_us(evbus_event *event, int64_t unix_us)
{
    if (unix_us > 0 && unix_us < EARLIEST_DUE_US)
        return evb_fail(EVBUS_EINVAL, "the due time is before 1974, so it is a delay or has the "
                                      "wrong unit, such as Unix seconds: convert it");
    int error = evbus_event_set_time_us(event, unix_us);
    if (error)
        return error;
    event->delay_us = 0;
    event->schedule = EVB_SCHEDULE_LATER;
    return 0;
}

int evb_event_copy_attrs(evbus_event *to, const evbus_event *from)
{
    int error = 0;
    for (uint32_t i = 0; i < from->attr_count && !error; i++)
        if (!event_find_attr(to, from->attrs[i].name))
            error = attr_keep(to, from->attrs[i]);
    return error;
}

static int field_copy(evbus_event *event, struct evb_text *field, struct evb_text from)
{
    return from.ptr ? field_set(event, field, from.ptr, from.length) : 0;
}

evbus_event *evbus_event_copy(const evbus_event *event)
{
    if (!event) {
        evb_fail_null(EVB_NO_EVENT, "the event is NULL");
        return evb_none(EVB_NO_EVENT);
    }
    struct evb_text correlation = evb_event_correlation(event);
    size_t room = (size_t)event->type.length + event->version.length + event->source.length +
                  event->data.length + correlation.length + 5;
    for (uint32_t i = 0; i < event->attr_count; i++)
        room += (size_t)event->attrs[i].name.length + event->attrs[i].value.length + 2;
    evbus_event *copy = evb_event_alloc(room);
    if (!copy)
        return evb_none(EVB_NO_EVENT);
    copy->is_json = event->is_json;
    copy->ttl_ms = event->ttl_ms;
    int error = field_copy(copy, &copy->type, event->type);
    error = error ? error : field_copy(copy, &copy->version, event->version);
    error = error ? error : field_copy(copy, &copy->source, event->source);
    error = error ? error : field_copy(copy, &copy->data, event->data);
    if (!error && correlation.length)
        error = field_copy(copy, &copy->correlation, correlation);
    error = error ? error : evb_event_copy_attrs(copy, event);
    if (error) {
        evbus_event_unref(copy);
        return evb_none(EVB_NO_EVENT);
    }
    return copy;
}
