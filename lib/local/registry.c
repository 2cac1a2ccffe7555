/* registry.c - entries under a lock, snapshots without. Any thread. */
#include "local/registry.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/wait.h"
#include <errno.h>
#include <string.h>

void evb_entry_ref(struct evb_entry *entry)
{
    atomic_fetch_add(&entry->refs, 1);
}

void evb_entry_unref(struct evb_entry *entry)
{
    if (atomic_fetch_sub(&entry->refs, 1) == 1)
        evb_free(entry);
}

/* ---- from a type to its subscriptions ---- */

struct gather {
    int64_t gap_ms;                /* not 0: only sets this in the entries */
    struct evb_snapshot *snapshot; /* NULL: only counting */
    size_t count;
};

static void gather_entry(void *value, void *user)
{
    struct evb_entry *entry = value;
    struct gather *gather = user;
    if (gather->gap_ms) {
        atomic_store(&entry->gap_ms, gather->gap_ms);
        return;
    }
    if (!gather->snapshot) {
        gather->count += (size_t)entry->count;
        return;
    }
    EVB_LIST_EACH(&entry->subs, node) {
        evbus_sub *sub = evb_container(node, evbus_sub, node);
        evb_sub_ref(sub);
        gather->snapshot->subs[gather->snapshot->count++] = sub;
    }
}

/* A glob is found by itself: as a type it may look like a pattern of words, too. */
static void gather_words(void *value, void *user)
{
    if (((struct evb_entry *)value)->kind == EVB_PATTERN_WORDS)
        gather_entry(value, user);
}

static void gather_all(struct evb_registry *registry, const char *type, size_t length,
                       struct gather *gather)
{
    struct evb_entry *exact = evb_map_get(&registry->entries, type, length);
    if (exact && exact->kind == EVB_PATTERN_EXACT) /* "glob:a" is a type, too */
        gather_entry(exact, gather);
    evb_shapes_match(&registry->shapes, &registry->entries, type, length, gather_words, gather);
    for (size_t i = 0; i < registry->glob_count; i++) {
        struct evb_entry *entry = registry->glob[i];
        if (evb_pattern_matches(entry->pattern, entry->slot.length, type, length))
            gather_entry(entry, gather);
    }
}

static struct evb_snapshot *snapshot_make(struct evb_registry *registry, const char *type,
                                          size_t length, uint64_t version)
{
    struct gather gather = {0};
    gather_all(registry, type, length, &gather);
    gather.snapshot = evb_snapshot_new(gather.count);
    if (!gather.snapshot)
        return NULL;
    gather.snapshot->version = version;
    gather_all(registry, type, length, &gather);
    return gather.snapshot;
}

static EVB_NOINLINE const struct evb_snapshot *snapshot_slowly(struct evb_registry *registry,
                                                               struct evb_thread *thread,
                                                               const char *type, size_t length,
                                                               uint32_t hash)
{
    struct evb_snapshots *all = &registry->snapshots;
    pthread_mutex_lock(&registry->lock);
    uint64_t version = atomic_load(&registry->version);
    const struct evb_snapshot *now = evb_snapshots_peek(all, type, length, hash, version);
    if (!now) {
        struct evb_snapshot *fresh = snapshot_make(registry, type, length, version);
        all->wanted = registry->entries.count;
        now = fresh && evb_snapshots_put(all, type, length, hash, fresh) ? fresh : NULL;
    }
    if (now)
        evb_hazard_hold(thread, now);
    evb_snapshots_reclaim(all);
    pthread_mutex_unlock(&registry->lock);
    if (!now)
        evb_fail_memory();
    return now;
}

static inline EVB_HOT const struct evb_snapshot *find_snapshot(struct evb_registry *registry,
                                                               struct evb_thread *thread,
                                                               const char *type, size_t length,
                                                               uint32_t hash)
{
    const struct evb_snapshot *snapshot = evb_snapshots_find(
        &registry->snapshots, thread, type, length, hash, atomic_load(&registry->version));
    return snapshot ? snapshot : snapshot_slowly(registry, thread, type, length, hash);
}

const struct evb_snapshot *evb_registry_snapshot(struct evb_registry *registry,
                                                 struct evb_thread *thread, const char *type,
                                                 size_t length)
{
    return find_snapshot(registry, thread, type, length, (uint32_t)evb_hash(type, length));
}

EVB_HOT const struct evb_snapshot *evb_registry_snapshot_of(struct evb_registry *registry,
                                                            struct evb_thread *thread,
                                                            const evbus_event *event)
{
    return find_snapshot(registry, thread, event->type.ptr, event->type.length,
                         evb_event_type_hash(event));
}

/* ---- entries ---- */

int evb_registry_init(struct evb_registry *registry, bool wants_redis,
                      void (*interest)(struct evb_entry *entry, void *user), void *user)
{
    memset(registry, 0, sizeof *registry);
    if (evb_snapshots_init(&registry->snapshots) != 0)
        return EVBUS_ENOMEM;
    atomic_init(&registry->version, 1);
    pthread_mutex_init(&registry->lock, NULL);
    evb_cond_init(&registry->changed);
    evb_map_init(&registry->entries);
    evb_shapes_init(&registry->shapes);
    registry->wants_redis = wants_redis;
    registry->interest = interest;
    registry->user = user;
    return 0;
}

void evb_registry_fini(struct evb_registry *registry)
{
    if (!atomic_load(&registry->snapshots.table))
        return;
    evb_snapshots_fini(&registry->snapshots);
    evb_map_fini(&registry->entries, NULL);
    evb_shapes_fini(&registry->shapes);
    evb_free(registry->glob);
    evb_free(registry->last);
    pthread_cond_destroy(&registry->changed);
    pthread_mutex_destroy(&registry->lock);
}

static int index_add(struct evb_registry *registry, struct evb_entry *entry)
{
    if (entry->kind == EVB_PATTERN_WORDS)
        return evb_shapes_add(&registry->shapes, entry->pattern, entry->slot.length);
    if (entry->kind == EVB_PATTERN_EXACT)
        return 0;
    struct evb_entry **glob = evb_grow(registry->glob, registry->glob_count, &registry->glob_room,
                                       sizeof(struct evb_entry *));
    if (!glob)
        return evb_fail_memory();
    registry->glob = glob;
    registry->glob[registry->glob_count++] = entry;
    return 0;
}

static void index_remove(struct evb_registry *registry, struct evb_entry *entry)
{
    if (entry->kind == EVB_PATTERN_WORDS)
        evb_shapes_remove(&registry->shapes, entry->pattern, entry->slot.length);
    for (size_t i = 0; entry->kind == EVB_PATTERN_GLOB && i < registry->glob_count; i++)
        if (registry->glob[i] == entry)
            registry->glob[i] = registry->glob[--registry->glob_count];
}

static void entry_unlink(struct evb_registry *registry, struct evb_entry *entry)
{
    index_remove(registry, entry);
    evb_map_unlink(&registry->entries, &entry->slot);
    entry->slot.value = NULL;
    evb_entry_unref(entry);
}

static struct evb_entry *entry_get(struct evb_registry *registry, const char *pattern)
{
    size_t length = strlen(pattern);
    struct evb_entry *entry = evb_map_get(&registry->entries, pattern, length);
    if (entry)
        return entry;
    entry = evb_calloc(1, sizeof *entry + length + 1);
    if (!entry) {
        evb_fail_memory();
        return NULL;
    }
    atomic_init(&entry->refs, 1);
    entry->registry = registry;
    entry->kind = (uint8_t)evb_pattern_check(pattern, length);
    memcpy(entry->pattern, pattern, length + 1);
    entry->slot =
        (struct evb_map_slot){.value = entry, .key = entry->pattern, .length = (uint32_t)length};
    evb_list_init(&entry->subs);
    evb_list_init(&entry->via_node);
    if (evb_map_link(&registry->entries, &entry->slot) != 0) {
        evb_free(entry);
        return NULL;
    }
    if (index_add(registry, entry) != 0) {
        entry_unlink(registry, entry);
        return NULL;
    }
    return entry;
}

/* Does the loop have to look at the entry? Then a reference goes with its job. Lock held. */
static bool needs_look(struct evb_entry *entry, int remote_before)
{
    bool joins_silence = entry->remote > remote_before &&
                         (entry->wire == EVB_WIRE_REFUSED || entry->absence != EVB_ENTRY_PRESENT);
    if (((remote_before > 0) == (entry->remote > 0) && !joins_silence) || entry->posted)
        return false;
    entry->posted = true;
    evb_entry_ref(entry);
    return true;
}

static bool make_room(struct evb_registry *registry)
{
    evbus_sub **last =
        evb_grow(registry->last, registry->sub_count, &registry->last_room, sizeof(evbus_sub *));
    if (!last) {
        evb_fail_memory();
        return false;
    }
    registry->last = last;
    return true;
}

/* Two different handlers would each get a part of the jobs. Lock held. */
static int check_group_handler(const struct evb_registry *registry, const evbus_sub *sub,
                               const char *pattern)
{
    const struct evb_group_handler *own = sub->extra->group_handler;
    struct evb_entry *entry =
        own ? evb_map_get(&registry->entries, pattern, strlen(pattern)) : NULL;
    if (!entry)
        return 0;

    EVB_LIST_EACH(&entry->subs, node) {
        const evbus_sub *member = evb_container(node, evbus_sub, node);
        const struct evb_group_handler *other = member->extra->group_handler;
        if (other && other->id != own->id && strcmp(other->group, own->group) == 0 &&
            atomic_load(&member->state) == EVB_SUB_LIVE)
            return evb_fail(EVBUS_EINVAL,
                            "group %s of %s already has another handler on this bus, and each job "
                            "would reach only one of them: give each handler its own group, or if "
                            "they do the same work, the same option handler (not in Python or Lua)",
                            own->group, pattern);
    }
    return 0;
}

int evb_registry_add(struct evb_registry *registry, evbus_sub *sub, const char *pattern)
{
    bool look = false;
    pthread_mutex_lock(&registry->lock);
    int rc = registry->closed ? evb_fail(EVBUS_ECLOSED, "the bus is closed")
                              : check_group_handler(registry, sub, pattern);
    struct evb_entry *entry = rc == 0 && make_room(registry) ? entry_get(registry, pattern) : NULL;
    if (rc == 0 && !entry)
        rc = EVBUS_ENOMEM;
    if (rc == 0) {
        int remote_before = entry->remote;
        evb_sub_ref(sub);
        evb_entry_ref(entry);
        sub->entry = entry;
        evb_list_push(&entry->subs, &sub->node);
        entry->count++;
        registry->sub_count++;
        entry->remote += registry->wants_redis && (sub->scope & EVB_FROM_REDIS);
        if (entry->remote > remote_before && entry->absence != EVB_ENTRY_PRESENT)
            entry->absence = EVB_ENTRY_JOINED;
        if ((entry->remote && !remote_before) || entry->absence == EVB_ENTRY_JOINED)
            entry->wire = EVB_WIRE_PENDING;
        look = needs_look(entry, remote_before);
        atomic_fetch_add(&registry->version, 1);
    }
    pthread_mutex_unlock(&registry->lock);
    if (look)
        registry->interest(entry, registry->user);
    return rc;
}

void evb_registry_purge(struct evb_registry *registry)
{
    pthread_mutex_lock(&registry->lock);
    evb_snapshots_purge(&registry->snapshots);
    pthread_mutex_unlock(&registry->lock);
}

void evb_registry_remove(struct evb_registry *registry, evbus_sub *sub)
{
    struct evb_entry *entry = sub->entry;
    bool look = false, mine;
    pthread_mutex_lock(&registry->lock);
    mine = !evb_list_empty(&sub->node);
    if (mine) {
        int remote_before = entry->remote;
        evb_list_remove(&sub->node);
        entry->count--;
        registry->sub_count--;
        entry->remote -= registry->wants_redis && (sub->scope & EVB_FROM_REDIS);
        look = needs_look(entry, remote_before);
        if (entry->count == 0 && entry->slot.value)
            entry_unlink(registry, entry);
        atomic_fetch_add(&registry->version, 1);
        evb_snapshots_one_ended(&registry->snapshots);
    }
    evb_snapshots_reclaim(&registry->snapshots);
    pthread_mutex_unlock(&registry->lock);
    if (look)
        registry->interest(entry, registry->user);
    if (mine)
        evb_sub_unref(sub);
}

/* Fills `subs` with references, and returns their number. Lock held. */
static size_t collect(const struct evb_registry *registry, evbus_sub **subs)
{
    size_t count = 0;
    EVB_MAP_EACH(&registry->entries, slot)
        EVB_LIST_EACH(&((struct evb_entry *)slot->value)->subs, node) {
            subs[count] = evb_container(node, evbus_sub, node);
            evb_sub_ref(subs[count++]);
        }
    return count;
}

bool evb_registry_is_pending(struct evb_registry *registry)
{
    bool pending = false;
    pthread_mutex_lock(&registry->lock);
    EVB_MAP_EACH(&registry->entries, slot)
        pending = pending || ((struct evb_entry *)slot->value)->wire == EVB_WIRE_PENDING;
    pthread_mutex_unlock(&registry->lock);
    return pending;
}

void evb_registry_note_gap(struct evb_registry *registry, const char *pattern, bool is_type,
                           int64_t now_ms)
{
    size_t length = strlen(pattern);
    pthread_mutex_lock(&registry->lock);
    struct evb_entry *entry = evb_map_get(&registry->entries, pattern, length);
    if (entry)
        atomic_store(&entry->gap_ms, now_ms);
    if (is_type && evb_pattern_check(pattern, length) == EVB_PATTERN_EXACT)
        gather_all(registry, pattern, length, &(struct gather){.gap_ms = now_ms});
    pthread_mutex_unlock(&registry->lock);
}

evbus_sub **evb_registry_list(struct evb_registry *registry, size_t *count)
{
    pthread_mutex_lock(&registry->lock);
    evbus_sub **subs = evb_alloc(registry->sub_count * sizeof(evbus_sub *));
    *count = subs ? collect(registry, subs) : 0;
    pthread_mutex_unlock(&registry->lock);
    return subs;
}

struct evb_walk evb_registry_walk(const struct evb_registry *registry)
{
    struct evb_walk walk = {0};
    walk.all = evb_registry_list((struct evb_registry *)registry, &walk.count);
    walk.failed = !walk.all;
    return walk;
}

bool evb_walk_next(struct evb_walk *walk)
{
    if (walk->sub)
        evb_sub_unref(walk->sub);
    walk->sub = walk->next < walk->count ? walk->all[walk->next++] : NULL;
    if (!walk->sub)
        evb_free(walk->all);
    return walk->sub != NULL;
}

evbus_sub **evb_registry_close(struct evb_registry *registry, size_t *count)
{
    pthread_mutex_lock(&registry->lock);
    evbus_sub **subs = registry->last;
    registry->closed = true;
    *count = collect(registry, subs);
    registry->last = NULL;
    registry->last_room = 0;
    pthread_cond_broadcast(&registry->changed);
    pthread_mutex_unlock(&registry->lock);
    return subs;
}

void evb_entry_set_wire(struct evb_entry *entry, int wire, enum evb_right lacks)
{
    pthread_mutex_lock(&entry->registry->lock);
    bool awaits_return = wire == EVB_WIRE_LIVE && entry->absence == EVB_ENTRY_JOINED;
    entry->wire = awaits_return ? EVB_WIRE_PENDING : (uint8_t)wire;
    entry->lacks = (uint8_t)lacks;
    pthread_cond_broadcast(&entry->registry->changed);
    pthread_mutex_unlock(&entry->registry->lock);
}

void evb_entry_set_absence(struct evb_entry *entry, enum evb_entry_absence absence)
{
    pthread_mutex_lock(&entry->registry->lock);
    entry->absence = (uint8_t)absence;
    pthread_mutex_unlock(&entry->registry->lock);
}

enum evb_right evb_entry_lacks(struct evb_entry *entry)
{
    pthread_mutex_lock(&entry->registry->lock);
    enum evb_right lacks = (enum evb_right)entry->lacks;
    pthread_mutex_unlock(&entry->registry->lock);
    return lacks;
}

int evb_entry_wait(struct evb_entry *entry, int timeout_ms)
{
    struct evb_registry *registry = entry->registry;
    int64_t deadline_ms = evb_deadline_ms(timeout_ms);
    int rc = 0;
    pthread_mutex_lock(&registry->lock);
    while (entry->wire == EVB_WIRE_PENDING && !registry->closed && rc != ETIMEDOUT)
        rc = evb_cond_wait(&registry->changed, &registry->lock, deadline_ms);
    int wire = entry->wire == EVB_WIRE_PENDING && registry->closed ? EVBUS_ECLOSED : entry->wire;
    pthread_mutex_unlock(&registry->lock);
    return wire;
}
