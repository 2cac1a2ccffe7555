/* seen.c - events of nodes, least recently heard first, and a ring of ids. Called by the receiving
 * side, on the loop. */
#include "event/seen.h"
#include "base/alloc.h"
#include "base/err.h"
#include "event/event.h"
#include <string.h>

/* Events stand in small groups, the newest first, which the number chooses: numbers that follow
 * each other, or leap by the same width, fill all groups alike. A few in a row share a group, which
 * is in the processor's cache then. */
enum { GROUP = 8, IN_A_ROW = 4 };
enum { STRICT_MS = 60000 };

struct evb_seen_group {
    uint64_t event[GROUP]; /* number (its lower half) and mark; 0: none */
};

struct evb_seen_node {
    struct evb_node idle;
    uint64_t top;                  /* the highest number that came */
    uint64_t last[EVB_SEEN_KINDS]; /* the last of each kind */
    struct evb_seen_group *groups; /* owned; NULL: `only` */
    struct evb_seen_group only;
    unsigned bits;  /* there are 2^bits groups */
    unsigned count; /* noted, up to EVB_SEEN_EVENTS */
    unsigned reach; /* no event is more than this many groups after its own */
    unsigned run;   /* events in a row that had come before */
    int64_t heard_ms;
    char name[EVB_NODE_LENGTH];
};

struct evb_seen_id {
    char *text; /* owned; NULL: a free place */
    size_t length;
    uint64_t content;
    int64_t noted_ms;
};

void evb_seen_init(struct evb_seen *seen, size_t window, int64_t age_ms)
{
    *seen = (struct evb_seen){.window = window, .age_ms = age_ms, .most_bytes = EVB_SEEN_BYTES};
    evb_map_init(&seen->nodes);
    evb_map_init(&seen->ids);
    evb_list_init(&seen->idle);
}

bool evb_seen_reserve(struct evb_seen *seen)
{
    if (!seen->ring && seen->window > 0)
        seen->ring = evb_calloc(seen->window, sizeof *seen->ring);
    return seen->ring || seen->window == 0;
}

static void free_node(void *value)
{
    struct evb_seen_node *node = value;
    evb_free(node->groups);
    evb_free(node);
}

void evb_seen_fini(struct evb_seen *seen)
{
    for (size_t i = 0; i < seen->window && seen->ring; i++)
        evb_free(seen->ring[i].text);
    evb_free(seen->ring);
    evb_map_fini(&seen->ids, NULL);
    evb_map_fini(&seen->nodes, free_node);
    *seen = (struct evb_seen){0};
}

/* ---- events of a node ---- */

uint32_t evb_seen_mark(const evbus_event *event)
{
    uint64_t type = evb_event_type_hash(event);
    uint64_t id = event->id.ptr ? evb_hash(event->id.ptr, event->id.length) : 0;
    uint64_t both = type ^ (id << 1 | id >> 63);
    return (uint32_t)(both ^ both >> 32);
}

uint64_t evb_print(const char *node, uint64_t seq)
{
    uint64_t half[2];
    memcpy(half, node, sizeof half);
    return (half[0] ^ (half[1] << 1 | half[1] >> 63) ^ seq * UINT64_C(0x9e3779b97f4a7c15)) | 1;
}

uint64_t evb_seen_print(const evbus_event *event)
{
    return event->node.ptr ? evb_print(event->node.ptr, event->seq) : 0;
}

uint64_t evb_seen_key(const evbus_event *event)
{
    if (event->origin == EVBUS_ORIGIN_LOCAL || evb_position_is_none(event->position))
        return 0;
    if (event->node.ptr && event->seq)
        return evb_print(event->node.ptr, event->seq);
    return (event->position.ms << 32 ^ event->position.n) << 2 | 2;
}

static uint64_t event_of(uint64_t seq, uint32_t mark)
{
    return seq << 32 | mark | 1;
}

/* The event's own group, or the one `step` groups after it. */
static struct evb_seen_group *group_of(struct evb_seen_node *node, uint64_t event, unsigned step)
{
    uint32_t row = (uint32_t)(event >> 32) & ~(IN_A_ROW - 1U);
    uint32_t spread = row * UINT32_C(3509739627); /* the most even of 300,000 that were tried */
    if (!node->groups)
        return &node->only;
    return &node->groups[((spread >> (32 - node->bits)) + step) & ((1U << node->bits) - 1)];
}

static bool is_over_half_full(const struct evb_seen_node *node)
{
    return node->count > (unsigned)GROUP / 2 << node->bits;
}

/* Irregular numbers fill some groups early, so an event goes to the next group with room. Only a
 * table that could not grow forgets: there, the oldest event of the group is evicted. */
static void put(struct evb_seen_node *node, uint64_t event)
{
    unsigned step = 0;
    while (!is_over_half_full(node) && group_of(node, event, step)->event[GROUP - 1])
        step++;
    node->reach = step > node->reach ? step : node->reach;
    struct evb_seen_group *group = group_of(node, event, step), before = *group;
    memcpy(group->event + 1, before.event, (GROUP - 1) * sizeof *group->event);
    group->event[0] = event;
    __builtin_prefetch(group_of(node, event + ((uint64_t)IN_A_ROW << 32), 0), 1);
}

static uint64_t *find(struct evb_seen_node *node, uint64_t event)
{
    for (unsigned step = 0; step <= node->reach; step++) {
        struct evb_seen_group *group = group_of(node, event, step);
        for (int i = 0; i < GROUP; i++)
            if (group->event[i] == event)
                return &group->event[i];
    }
    return NULL;
}

static size_t bytes_of(const struct evb_seen_node *node)
{
    return node->groups ? sizeof *node->groups << node->bits : 0;
}

/* Half of the places are taken: twice as many, if there may be. */
static void grow(struct evb_seen *seen, struct evb_seen_node *node)
{
    struct evb_seen_node old = *node;
    size_t groups = (size_t)2 << old.bits, bytes = groups * sizeof *old.groups;
    if (groups * GROUP > EVB_SEEN_EVENTS || seen->bytes + bytes > seen->most_bytes)
        return;
    struct evb_seen_group *made = evb_calloc(groups, sizeof *made);
    if (!made)
        return;
    node->groups = made;
    node->bits++;
    node->reach = 0;
    for (size_t i = 0; i < groups / 2; i++) {
        const struct evb_seen_group *group = old.groups ? &old.groups[i] : &old.only;
        for (int j = GROUP - 1; j >= 0; j--)
            if (group->event[j])
                put(node, group->event[j]);
    }
    seen->bytes += bytes - bytes_of(&old);
    evb_free(old.groups);
}

/* True: it is new. What has a higher number than all before needs no look. */
static bool note_seq(struct evb_seen *seen, struct evb_seen_node *node, uint64_t seq, uint32_t mark,
                     enum evb_seen_kind kind)
{
    uint64_t event = event_of(seq, mark);
    bool strict = node->heard_ms < seen->strict_ms[kind];
    bool again = strict && seq < node->last[kind];
    if (again || (seq <= node->top && find(node, event))) {
        seen->run = ++node->run;
        return false;
    }
    if (node->count < EVB_SEEN_EVENTS) {
        node->count++;
        if (is_over_half_full(node))
            grow(seen, node);
    }
    put(node, event);
    node->top = seq > node->top ? seq : node->top;
    node->last[kind] = seq; /* not the highest: a forged one must not stay */
    seen->run = node->run = 0;
    return true;
}

/* ---- nodes ---- */

static void forget_node(struct evb_seen *seen, struct evb_seen_node *node)
{
    evb_list_remove(&node->idle);
    evb_map_remove(&seen->nodes, node->name, EVB_NODE_LENGTH);
    seen->bytes -= bytes_of(node);
    free_node(node);
}

static struct evb_seen_node *longest_idle(struct evb_seen *seen)
{
    return evb_container(seen->idle.next, struct evb_seen_node, idle);
}

/* Mostly the node that spoke last speaks again. */
static struct evb_seen_node *find_node(struct evb_seen *seen, const char *name)
{
    if (evb_list_empty(&seen->idle))
        return NULL;
    struct evb_seen_node *last = evb_container(seen->idle.prev, struct evb_seen_node, idle);
    if (memcmp(last->name, name, EVB_NODE_LENGTH) == 0)
        return last;
    return evb_map_get(&seen->nodes, name, EVB_NODE_LENGTH);
}

static void note_node(struct evb_seen *seen, const char *name, uint64_t seq, uint32_t mark,
                      enum evb_seen_kind kind, int64_t now_ms)
{
    if (seen->nodes.count >= EVB_SEEN_NODES)
        forget_node(seen, longest_idle(seen));
    struct evb_seen_node *node = evb_calloc(1, sizeof *node);
    seen->unnoted = !node;
    if (!node)
        return;
    node->heard_ms = now_ms;
    memcpy(node->name, name, EVB_NODE_LENGTH);
    if (evb_map_put(&seen->nodes, name, EVB_NODE_LENGTH, node) != 0) {
        evb_free(node);
        seen->unnoted = true;
        return;
    }
    evb_list_push(&seen->idle, &node->idle);
    note_seq(seen, node, seq, mark, kind);
}

bool evb_seen_seq(struct evb_seen *seen, const char *name, uint64_t seq, uint32_t mark,
                  enum evb_seen_kind kind, int64_t now_ms)
{
    seen->run = 0;
    seen->unnoted = false;
    if (!seq || !seen->most_bytes)
        return true;
    struct evb_seen_node *node = find_node(seen, name);
    if (!node) {
        note_node(seen, name, seq, mark, kind, now_ms);
        return true;
    }
    node->heard_ms = now_ms;
    evb_list_remove(&node->idle);
    evb_list_push(&seen->idle, &node->idle);
    return note_seq(seen, node, seq, mark, kind);
}

void evb_seen_lost(struct evb_seen *seen, enum evb_seen_kind kind, int64_t now_ms)
{
    seen->strict_ms[kind] = now_ms + STRICT_MS;
}

void evb_seen_take_back(struct evb_seen *seen, const char *name, uint64_t seq, uint32_t mark)
{
    struct evb_seen_node *node = seq && seen->most_bytes ? find_node(seen, name) : NULL;
    uint64_t *event = node ? find(node, event_of(seq, mark)) : NULL;
    if (event)
        *event = 0;
}

static void forget_id(struct evb_seen *seen, struct evb_seen_id *place)
{
    if (!place->text)
        return;
    evb_map_remove(&seen->ids, place->text, place->length);
    evb_free(place->text);
    place->text = NULL;
}

/* The scope may be of any length, so its keyed hash stands in for it. */
size_t evb_seen_name(const char *id, const char *scope, char out[EVB_SEEN_NAME])
{
    uint64_t hash = scope ? evb_hash(scope, strlen(scope)) : 0;
    size_t length = strlen(id) + 1; /* with its NUL, which no id contains */
    _Static_assert(EVB_TEXT_MAX + 1 + sizeof hash <= EVB_SEEN_NAME, "room for any id");
    memcpy(out, id, length);
    memcpy(out + length, &hash, sizeof hash);
    return length + sizeof hash;
}

bool evb_seen_id(struct evb_seen *seen, const char *id, size_t length, uint64_t content,
                 int64_t now_ms)
{
    seen->run = 0;
    if (!seen->window || !evb_seen_reserve(seen))
        return true;
    struct evb_seen_id *place = evb_map_get(&seen->ids, id, length);
    if (place && place->content == content && now_ms - place->noted_ms <= seen->age_ms)
        return false;
    if (place)
        forget_id(seen, place);
    place = &seen->ring[seen->next];
    forget_id(seen, place);
    char *text = evb_strndup(id, length);
    if (!text || evb_map_put(&seen->ids, id, length, place) != 0) {
        evb_free(text);
        return true;
    }
    *place = (struct evb_seen_id){text, length, content, now_ms};
    seen->next = seen->next + 1 < seen->window ? seen->next + 1 : 0;
    return true;
}

void evb_seen_forget_id(struct evb_seen *seen, const char *id, size_t length)
{
    struct evb_seen_id *place = seen->window ? evb_map_get(&seen->ids, id, length) : NULL;
    if (place)
        forget_id(seen, place);
}

void evb_seen_forget_ids(struct evb_seen *seen)
{
    for (size_t i = 0; i < seen->window && seen->ring; i++)
        forget_id(seen, &seen->ring[i]);
}

void evb_seen_prune(struct evb_seen *seen, int64_t now_ms, int64_t idle_ms)
{
    while (!evb_list_empty(&seen->idle) && now_ms - longest_idle(seen)->heard_ms > idle_ms)
        forget_node(seen, longest_idle(seen));
}
