/* progress.c - the state machine of one subscription's progress. */
#include "features/replay/progress.h"
#include "base/alloc.h"
#include "event/resent.h"
#include <string.h>

struct publisher {
    struct evb_map_slot slot;
    struct evb_node node;
    uint64_t seq, ms; /* of its last delivered event; `ms` is from the position */
    uint64_t floor;   /* a recalled event up to this number would now be out of order */
    unsigned losses;  /* evb_progress.losses when the last event was delivered */
    bool stored;      /* the last event came from the history, so it is not forged */
    char name[EVB_NODE_LENGTH];
};

enum stage { DELIVERED, BEGUN, RECALLED };

struct pending {
    struct evb_map_slot slot;
    struct evb_node node;
    uint64_t key, seq;
    uint64_t number; /* evb_progress.placements before it was placed */
    char publisher[EVB_NODE_LENGTH];
    struct evb_position at, before; /* its position, and the frontier before it */
    struct evb_position stated;     /* as in the message; `at` differs if this is implausible */
    enum stage stage;
    bool placed;
    bool is_ahead; /* unplaced only because the cursor was moved back, so `at` is still valid */
};

void evb_progress_init(struct evb_progress *progress, enum evb_progress_state state,
                       const struct evb_cursor *bus_cursor, const struct evb_progress_hooks *hooks)
{
    *progress = (struct evb_progress){.hooks = hooks,
                                      .bus_cursor = bus_cursor,
                                      .checkpoints = state == EVB_PROGRESS_PAUSED,
                                      .horizon_ms = UINT64_MAX,
                                      .state = state};
    evb_list_init(&progress->by_age);
    evb_list_init(&progress->placed);
    evb_list_init(&progress->unplaced);
    pthread_mutex_init(&progress->lock, NULL);
}

void evb_progress_fini(struct evb_progress *progress)
{
    evb_map_fini(&progress->publishers, NULL); /* frees the slots, which begin their values */
    evb_map_fini(&progress->pending, NULL);
    pthread_mutex_destroy(&progress->lock);
}

/* ---- publishers ---- */

static struct publisher *publisher_of(struct evb_node *node)
{
    return evb_container(node, struct publisher, node);
}

static void forget_publishers(struct evb_progress *progress, uint64_t now_ms)
{
    EVB_LIST_EACH(&progress->by_age, node) {
        struct publisher *oldest = publisher_of(node);
        bool is_recent = oldest->ms + EVB_SEEN_IDLE_MS > now_ms;
        if (progress->publishers.count < (is_recent ? EVB_SEEN_NODES : EVB_PROGRESS_PUBLISHERS))
            break;
        evb_list_remove(node);
        evb_map_unlink(&progress->publishers, &oldest->slot);
        evb_free(oldest);
    }
}

/* The time in the event's position, limited to the horizon if the position is implausible. */
static uint64_t time_of(const struct evb_progress *progress, const evbus_event *event)
{
    return evb_progress_is_plausible(progress, event) ? event->position.ms : progress->horizon_ms;
}

static struct publisher *add_publisher(struct evb_progress *progress, const char *name, uint64_t ms)
{
    forget_publishers(progress, ms);
    struct publisher *publisher = evb_calloc(1, sizeof *publisher);
    if (!publisher)
        return NULL;
    memcpy(publisher->name, name, EVB_NODE_LENGTH);
    publisher->ms = ms;
    publisher->slot = (struct evb_map_slot){
        .value = publisher, .key = publisher->name, .length = EVB_NODE_LENGTH};
    if (evb_map_link(&progress->publishers, &publisher->slot) != 0) {
        evb_free(publisher);
        return NULL;
    }
    evb_list_push(&progress->by_age, &publisher->node);
    return publisher;
}

/* Adds the event's publisher if it is unknown. NULL: no memory. */
static struct publisher *find_publisher(struct evb_progress *progress, const evbus_event *event)
{
    struct evb_node *list = &progress->by_age;
    if (!evb_list_empty(list) &&
        evb_same(publisher_of(list->prev)->name, event->node.ptr, EVB_NODE_LENGTH))
        return publisher_of(list->prev);
    struct publisher *known = evb_map_get(&progress->publishers, event->node.ptr, EVB_NODE_LENGTH);
    if (!known)
        return add_publisher(progress, event->node.ptr, time_of(progress, event));
    evb_list_move(list, &known->node);
    return known;
}

/* Any Redis client can forge a live message with a high sequence number. Such a number therefore
 * suppresses other events only when duplicates are expected. */
static bool is_duplicate(const struct evb_progress *progress, const struct publisher *publisher,
                         const evbus_event *event, enum evb_progress_source source)
{
    bool expected = publisher->stored || publisher->losses != progress->losses;
    bool recent = event->position.ms <= publisher->ms + EVB_SEEN_IDLE_MS;
    return event->seq <= publisher->seq && (source == EVB_PROGRESS_REPEAT || (expected && recent));
}

/* ---- pending events; the caller holds the lock ---- */

static struct pending *pending_of(struct evb_node *node)
{
    return evb_container(node, struct pending, node);
}

/* Most handlers take their events in order, so the oldest one is tried first. */
static struct pending *find_pending(const struct evb_progress *progress, uint64_t key)
{
    if (!evb_list_empty(&progress->placed) && pending_of(progress->placed.next)->key == key)
        return pending_of(progress->placed.next);
    return evb_map_get(&progress->pending, (const char *)&key, sizeof key);
}

static struct pending *add_pending(struct evb_progress *progress, const evbus_event *from)
{
    uint64_t key = evb_seen_key(from);
    struct pending *event = evb_alloc(sizeof *event);
    if (!event)
        return NULL;
    *event = (struct pending){
        .slot = {.value = event, .key = (const char *)&event->key, .length = sizeof key},
        .key = key,
        .stage = RECALLED};
    if (from->node.ptr) {
        memcpy(event->publisher, from->node.ptr, EVB_NODE_LENGTH);
        event->seq = from->seq;
    }
    evb_list_init(&event->node);
    if (evb_map_link(&progress->pending, &event->slot) == 0)
        return event;
    evb_free(event);
    return NULL;
}

static void remove_pending(struct evb_progress *progress, struct pending *event)
{
    progress->placed_count -= event->placed;
    evb_list_remove(&event->node);
    evb_map_unlink(&progress->pending, &event->slot);
    evb_free(event);
}

static void set_placed(struct evb_progress *progress, struct pending *event, bool placed)
{
    progress->placed_count = progress->placed_count - event->placed + placed;
    event->placed = placed;
    event->is_ahead = false;
    evb_list_move(placed ? &progress->placed : &progress->unplaced, &event->node);
}

/* True: the event is recalled, because its handler had not begun. */
static bool recall(struct evb_progress *progress, struct pending *event)
{
    if (event->stage != DELIVERED)
        return false;
    struct publisher *from = evb_map_get(&progress->publishers, event->publisher, EVB_NODE_LENGTH);
    if (from && event->seq && event->seq <= from->floor)
        from->floor = event->seq - 1;
    event->stage = RECALLED;
    return true;
}

/* Whether a reader that resumes at the checkpoint gets the event again, even if it is handled. */
static bool will_be_reread(const struct evb_progress *progress, const struct pending *event)
{
    return event && event->is_ahead && evb_position_compare(event->at, event->stated) == 0 &&
           evb_position_compare(event->at, progress->oldest) >= 0;
}

/* Pending events after `at` lose their position. */
static void rewind_to(struct evb_progress *progress, struct evb_position at)
{
    EVB_LIST_EACH(&progress->placed, node)
        if (evb_position_compare(pending_of(node)->at, at) > 0)
            set_placed(progress, pending_of(node), false);
    EVB_LIST_EACH(&progress->unplaced, node)
        if (evb_position_compare(pending_of(node)->at, at) > 0)
            pending_of(node)->is_ahead = false;
    progress->frontier = at;
    if (evb_position_compare(progress->admitted, at) > 0)
        progress->admitted = at;
}

/* ---- transitions ---- */

static struct evb_position newest(const struct evb_cursor *cursor)
{
    struct evb_step steps[EVB_STEPS];
    return evb_cursor_steps(cursor, steps) ? steps[0].at : cursor->at;
}

/* A LIVE subscription uses the bus's cursor, which also passes events of other types, and copies
 * that cursor when it leaves LIVE. */
static void enter(struct evb_progress *progress, enum evb_progress_state state)
{
    progress->hooks->stop_reading(progress);
    if (progress->state == EVB_PROGRESS_LIVE) {
        progress->cursor = *progress->bus_cursor;
        if (progress->origin.n > 0)
            progress->cursor.origin = progress->origin;
    }
    progress->state = state;
    progress->has_read = true;
}

static bool is_time(struct evb_position at)
{
    return at.n == 0 && at.ms > 0;
}

void evb_progress_start(struct evb_progress *progress, const struct evb_checkpoint *from)
{
    enter(progress, EVB_PROGRESS_SEEKING);
    evb_cursor_set(&progress->cursor, from->epoch, from->at);
    progress->cursor.exact = !is_time(from->at);
    progress->origin = from->at;
    progress->reread_ms = 0;
    progress->confirmed = true;
    pthread_mutex_lock(&progress->lock);
    rewind_to(progress, (struct evb_position){0, 0});
    progress->frontier = from->at;
    progress->has_end = false;
    EVB_LIST_EACH(&progress->unplaced, node) { /* handled by another process, or lost */
        struct pending *event = pending_of(node);
        if (event->stage == RECALLED && event->at.ms + EVB_SEEN_IDLE_MS < from->at.ms)
            remove_pending(progress, event);
    }
    pthread_mutex_unlock(&progress->lock);
}

void evb_progress_resume(struct evb_progress *progress, const struct evb_checkpoint *saved)
{
    struct evb_cursor *cursor = &progress->cursor;
    if (progress->state != EVB_PROGRESS_PAUSED)
        return;
    progress->state = EVB_PROGRESS_SEEKING;
    if (saved && (!cursor->known || evb_position_compare(saved->at, newest(cursor)) > 0))
        evb_progress_start(progress, saved);
    else if (saved)
        cursor->saved = saved->at;
}

void evb_progress_pause(struct evb_progress *progress)
{
    enter(progress, EVB_PROGRESS_PAUSED);
}

/* Reading continues before this placed event. Lock held. */
static void reread_from(struct evb_progress *progress, struct pending *first)
{
    struct evb_cursor *cursor = &progress->cursor;
    for (struct evb_node *node = &first->node, *next; node != &progress->placed; node = next) {
        next = node->next;
        set_placed(progress, pending_of(node), false);
        pending_of(node)->is_ahead = true;
    }
    evb_progress_expect_duplicates(progress); /* delivered events will be reread */
    progress->frontier = first->before;
    evb_cursor_move(cursor, first->before);
    cursor->exact = !is_time(first->before);
    cursor->proven_ms = 0;
}

void evb_progress_recall(struct evb_progress *progress)
{
    struct pending *first = NULL;
    pthread_mutex_lock(&progress->lock);
    EVB_LIST_EACH(&progress->unplaced, node)
        recall(progress, pending_of(node));
    EVB_LIST_EACH(&progress->placed, node)
        if (recall(progress, pending_of(node)) && !first)
            first = pending_of(node);
    if (first)
        reread_from(progress, first);
    pthread_mutex_unlock(&progress->lock);
}

/* An unplaced event lies ahead of the cursor already. */
void evb_progress_redeliver(struct evb_progress *progress, uint64_t key)
{
    if (progress->state != EVB_PROGRESS_PAUSED)
        enter(progress, EVB_PROGRESS_SEEKING);
    pthread_mutex_lock(&progress->lock);
    struct pending *event = find_pending(progress, key);
    if (event) {
        event->stage = DELIVERED;
        recall(progress, event);
    }
    if (event && event->placed)
        reread_from(progress, event);
    pthread_mutex_unlock(&progress->lock);
}

bool evb_progress_recall_ahead(struct evb_progress *progress, uint64_t key)
{
    pthread_mutex_lock(&progress->lock);
    struct pending *event = find_pending(progress, key);
    bool recalled = will_be_reread(progress, event) && recall(progress, event);
    pthread_mutex_unlock(&progress->lock);
    return recalled;
}

bool evb_progress_will_reread(struct evb_progress *progress, uint64_t key)
{
    pthread_mutex_lock(&progress->lock);
    bool will = will_be_reread(progress, find_pending(progress, key));
    pthread_mutex_unlock(&progress->lock);
    return will;
}

void evb_progress_disconnect(struct evb_progress *progress)
{
    progress->confirmed = false;
    if (progress->state != EVB_PROGRESS_PAUSED)
        enter(progress, EVB_PROGRESS_SEEKING);
}

static void hear(struct evb_cursor *cursor, const evbus_event *event)
{
    evb_cursor_hear(cursor, event->position, evb_seen_print(event));
}

void evb_progress_fall_behind(struct evb_progress *progress, const evbus_event *event)
{
    enter(progress, EVB_PROGRESS_CATCHING_UP);
    if (!event)
        return;
    if (event->origin == EVBUS_ORIGIN_REPLAY || !progress->cursor.known)
        evb_cursor_move(&progress->cursor, event->position);
    else
        hear(&progress->cursor, event);
    evb_cursor_miss(&progress->cursor);
}

void evb_progress_expect_duplicates(struct evb_progress *progress)
{
    progress->losses++;
}

void evb_progress_roll_back(struct evb_progress *progress, struct evb_position at,
                            uint64_t start_ms)
{
    progress->state = EVB_PROGRESS_ROLLED_BACK;
    progress->confirmed = true;
    progress->reread_ms = start_ms;
    evb_progress_expect_duplicates(progress);
    if (!evb_list_empty(&progress->by_age))
        progress->lost_ms = publisher_of(progress->by_age.prev)->ms;
    pthread_mutex_lock(&progress->lock);
    rewind_to(progress, at);
    pthread_mutex_unlock(&progress->lock);
}

/* The reader has found its position. */
static void confirm(struct evb_progress *progress)
{
    progress->confirmed = true;
    if (progress->state == EVB_PROGRESS_SEEKING)
        progress->state = EVB_PROGRESS_CATCHING_UP;
}

void evb_progress_skip(struct evb_progress *progress, struct evb_position at)
{
    confirm(progress);
    if (!progress->checkpoints)
        return;
    pthread_mutex_lock(&progress->lock);
    progress->frontier = at;
    pthread_mutex_unlock(&progress->lock);
}

void evb_progress_skip_live(struct evb_progress *progress, const evbus_event *event)
{
    if (!progress->checkpoints || !evb_progress_is_live(progress) || event->repeat ||
        !evb_progress_is_plausible(progress, event))
        return;
    pthread_mutex_lock(&progress->lock);
    if (evb_position_compare(event->position, progress->frontier) > 0)
        progress->frontier = event->position;
    pthread_mutex_unlock(&progress->lock);
}

/* A later end does not replace the first one, unless a rollback has shortened the history. */
static void note_end(struct evb_progress *progress)
{
    pthread_mutex_lock(&progress->lock);
    if (!progress->has_end || evb_position_compare(progress->frontier, progress->end) < 0)
        progress->end = progress->frontier;
    progress->has_end = true;
    pthread_mutex_unlock(&progress->lock);
}

void evb_progress_join(struct evb_progress *progress, struct evb_position end)
{
    struct evb_position at = newest(&progress->cursor); /* perhaps that of a live event */
    if (progress->cursor.known)
        evb_progress_skip(progress, at.ms <= progress->horizon_ms ? at : progress->cursor.at);
    if (progress->checkpoints)
        note_end(progress);
    progress->joined = end;
    progress->own.count = 0;
    progress->reread_ms = 0;
    progress->state = EVB_PROGRESS_JOINED;
}

/* Facts from a barrier before the join are ignored: they may predate entries that were read. */
bool evb_progress_has_history_restarted(const struct evb_progress *progress,
                                        const struct evb_stream_facts *facts)
{
    uint64_t first_ms = facts->length > 0 ? facts->first.ms : (uint64_t)facts->server_ms;
    return facts->server_ms != progress->barrier_ms && first_ms <= progress->joined.ms &&
           strcmp(facts->epoch, progress->cursor.epoch) != 0;
}

void evb_progress_follow_bus(struct evb_progress *progress)
{
    progress->state = EVB_PROGRESS_LIVE;
}

/* ---- events ---- */

enum verdict { DELIVER, DELIVER_AGAIN, DROP, NO_MEMORY };

/* Moves the frontier past the event, which becomes pending unless it is a completed duplicate. */
static enum verdict place(struct evb_progress *progress, const evbus_event *event, bool duplicate,
                          uint64_t floor)
{
    pthread_mutex_lock(&progress->lock);
    struct evb_position at =
        evb_progress_is_plausible(progress, event) ? event->position : progress->frontier;
    struct pending *pending = find_pending(progress, evb_seen_key(event));
    if (pending && pending->stage == RECALLED && duplicate && event->seq <= floor) {
        remove_pending(progress, pending); /* a gap has covered it, or another process handled it */
        pending = NULL;
    }
    enum verdict verdict = pending && pending->stage == RECALLED ? DELIVER_AGAIN : DROP;
    if (!pending && !duplicate) {
        pending = add_pending(progress, event);
        verdict = pending ? DELIVER : NO_MEMORY;
    }
    if (pending && !pending->placed) {
        pending->at = at;
        pending->stated = event->position;
        pending->number = progress->placements++;
        pending->before = progress->frontier;
        pending->stage = verdict == DROP ? pending->stage : DELIVERED;
        set_placed(progress, pending, true);
    }
    if (verdict != NO_MEMORY)
        progress->frontier = at;
    pthread_mutex_unlock(&progress->lock);
    return verdict;
}

/* Whether `more` further events would exceed `lead_most`. */
static bool exceeds_lead(struct evb_progress *progress, uint64_t more)
{
    if (!progress->lead_most || !progress->hooks->is_retrying(progress))
        return false;
    pthread_mutex_lock(&progress->lock);
    bool exceeds = !evb_list_empty(&progress->placed) &&
                   progress->placements + more - pending_of(progress->placed.next)->number >
                       progress->lead_most;
    progress->is_too_far = progress->is_too_far || exceeds;
    pthread_mutex_unlock(&progress->lock);
    return exceeds;
}

/* Undoes place() for an event that could not be delivered. */
static void withdraw(struct evb_progress *progress, const evbus_event *event, enum verdict verdict)
{
    pthread_mutex_lock(&progress->lock);
    struct pending *pending = find_pending(progress, evb_seen_key(event));
    if (pending) {
        progress->frontier = pending->before;
        progress->placements--;
        pending->stage = RECALLED;
        set_placed(progress, pending, false);
    }
    if (pending && verdict == DELIVER)
        remove_pending(progress, pending);
    pthread_mutex_unlock(&progress->lock);
}

/* The bus may be behind the end of the history at which the subscription joined. A new message
 * from before the bus's cursor belongs to another history, whose clock was set back. */
static bool was_read(const struct evb_progress *progress, const evbus_event *event,
                     enum evb_progress_source source)
{
    bool is_new = source == EVB_PROGRESS_FRESH && event->origin != EVBUS_ORIGIN_REPLAY;
    return evb_position_compare(event->position, progress->joined) <= 0 &&
           (!is_new || evb_position_compare(event->position, progress->bus_cursor->at) > 0);
}

void evb_progress_await_own(struct evb_progress *progress, const evbus_event *event)
{
    if (!event->node.ptr || event->seq <= progress->own.last)
        return;
    const struct publisher *own =
        evb_map_get(&progress->publishers, event->node.ptr, EVB_NODE_LENGTH);
    if (own && event->seq <= own->seq) /* the reader was faster */
        return;
    if (progress->own.count++ == 0) {
        progress->own.first = event->seq;
        memcpy(progress->own.node, event->node.ptr, EVB_NODE_LENGTH);
    }
    progress->own.last = event->seq;
}

void evb_progress_pass_own(struct evb_progress *progress, const evbus_event *event)
{
    if (progress->own.count > 0 && event->node.ptr && event->seq >= progress->own.first &&
        event->seq <= progress->own.last &&
        evb_same(progress->own.node, event->node.ptr, EVB_NODE_LENGTH))
        progress->own.count--;
}

enum evb_taken evb_progress_offer(struct evb_progress *progress, evbus_event *event,
                                  enum evb_progress_source source,
                                  bool (*deliver)(evbus_event *event, void *user), void *user)
{
    bool joined = progress->state == EVB_PROGRESS_JOINED, numbered = event->node.ptr && event->seq;
    if ((source == EVB_PROGRESS_REPEAT && (!numbered || !progress->has_read)) ||
        (joined && was_read(progress, event, source))) {
        evb_progress_pass_own(progress, event);
        return EVB_TAKEN;
    }
    if (event->position.ms < progress->reread_ms) {
        evb_progress_skip(progress, event->position);
        return EVB_TAKEN;
    }
    progress->reread_ms = 0; /* new events can have earlier times, if the clock is set back */
    confirm(progress);
    struct publisher *publisher = numbered ? find_publisher(progress, event) : NULL;
    if (numbered && !publisher)
        return EVB_NO_MEMORY;
    bool resent = evb_event_is_resent(event);
    bool duplicate = (numbered && is_duplicate(progress, publisher, event, source)) ||
                     (resent && progress->hooks->predates(progress, event));
    enum verdict verdict = duplicate ? DROP : DELIVER;
    if (progress->checkpoints)
        verdict = place(progress, event, duplicate, numbered ? publisher->floor : 0);
    if (verdict == NO_MEMORY)
        return EVB_NO_MEMORY;
    if (verdict != DROP && progress->state == EVB_PROGRESS_ROLLED_BACK)
        progress->state = EVB_PROGRESS_CATCHING_UP;
    if (verdict != DROP && (exceeds_lead(progress, 0) || !deliver(event, user))) {
        if (progress->checkpoints)
            withdraw(progress, event, verdict);
        return EVB_NO_ROOM;
    }
    evb_progress_pass_own(progress, event);
    if (numbered && verdict != DROP)
        publisher->floor = event->seq;
    if (numbered && verdict == DELIVER) {
        publisher->seq = event->seq;
        publisher->ms = time_of(progress, event);
        progress->lost_ms = resent ? publisher->ms : progress->lost_ms;
        publisher->losses = progress->losses;
        publisher->stored = source == EVB_PROGRESS_STORED;
    }
    if (joined)
        hear(&progress->cursor, event);
    return EVB_TAKEN;
}

void evb_progress_set_oldest(struct evb_progress *progress, struct evb_position oldest)
{
    pthread_mutex_lock(&progress->lock);
    progress->oldest = oldest;
    pthread_mutex_unlock(&progress->lock);
}

/* Lock held. */
static void begin_closing(struct evb_progress *progress)
{
    progress->closing = true;
    EVB_LIST_EACH(&progress->placed, node)
        progress->unadmitted += evb_position_compare(pending_of(node)->at, progress->admitted) > 0;
}

void evb_progress_leave_holes(struct evb_progress *progress)
{
    pthread_mutex_lock(&progress->lock);
    progress->admitted = (struct evb_position){0, 0};
    pthread_mutex_unlock(&progress->lock);
}

bool evb_progress_admit(struct evb_progress *progress, uint64_t key, bool closing)
{
    pthread_mutex_lock(&progress->lock);
    const struct pending *event = find_pending(progress, key);
    bool is_newest =
        event && event->placed && evb_position_compare(event->at, progress->admitted) > 0;
    if (closing && !progress->closing)
        begin_closing(progress);
    bool may =
        !is_newest || !progress->closing || evb_position_compare(event->at, progress->oldest) < 0;
    if (progress->closing && will_be_reread(progress, event))
        may = false;
    if (event && !evb_position_is_none(progress->left))
        may = may && event->placed && evb_position_compare(event->at, progress->left) < 0;
    if (is_newest && may)
        progress->admitted = event->at;
    pthread_mutex_unlock(&progress->lock);
    return may;
}

bool evb_progress_leave(struct evb_progress *progress, uint64_t key)
{
    pthread_mutex_lock(&progress->lock);
    const struct pending *event = find_pending(progress, key);
    bool leaves = event && !evb_position_is_none(event->at);
    if (leaves && (evb_position_is_none(progress->left) ||
                   evb_position_compare(event->at, progress->left) < 0))
        progress->left = event->at;
    pthread_mutex_unlock(&progress->lock);
    return leaves;
}

bool evb_progress_is_too_far(struct evb_progress *progress)
{
    return exceeds_lead(progress, 1);
}

bool evb_progress_begin(struct evb_progress *progress, uint64_t key)
{
    pthread_mutex_lock(&progress->lock);
    struct pending *event = find_pending(progress, key);
    bool may = event && event->stage == DELIVERED;
    if (may)
        event->stage = BEGUN;
    pthread_mutex_unlock(&progress->lock);
    return may;
}

void evb_progress_return(struct evb_progress *progress, uint64_t key)
{
    pthread_mutex_lock(&progress->lock);
    struct pending *event = find_pending(progress, key);
    if (event && event->stage == BEGUN)
        event->stage = DELIVERED;
    pthread_mutex_unlock(&progress->lock);
}

bool evb_progress_complete(struct evb_progress *progress, uint64_t key)
{
    pthread_mutex_lock(&progress->lock);
    struct pending *event = find_pending(progress, key);
    bool moves = event && &event->node == progress->placed.next;
    bool first_move = moves && (!progress->moved || progress->is_too_far);
    progress->moved = progress->moved || moves;
    progress->is_too_far = progress->is_too_far && !moves;
    if (event)
        remove_pending(progress, event);
    pthread_mutex_unlock(&progress->lock);
    return first_move;
}

void evb_progress_forget_pending(struct evb_progress *progress)
{
    pthread_mutex_lock(&progress->lock);
    EVB_LIST_EACH(&progress->placed, node)
        remove_pending(progress, pending_of(node));
    EVB_LIST_EACH(&progress->unplaced, node)
        remove_pending(progress, pending_of(node));
    progress->is_too_far = false;
    pthread_mutex_unlock(&progress->lock);
}

/* ---- the checkpoint ---- */

bool evb_progress_has_checkpoint(const struct evb_progress *progress)
{
    return progress->confirmed && progress->state != EVB_PROGRESS_PAUSED;
}

bool evb_progress_checkpoint(struct evb_progress *progress, struct evb_position *at)
{
    if (!evb_progress_has_checkpoint(progress))
        return false;
    const struct evb_cursor *bus = progress->bus_cursor;
    struct evb_node *placed = &progress->placed;
    bool passes =
        evb_progress_is_live(progress) && bus->exact && progress->hooks->has_bus_events(progress);
    pthread_mutex_lock(&progress->lock);
    if (passes && evb_position_compare(bus->at, progress->frontier) > 0)
        progress->frontier = bus->at;
    *at = evb_list_empty(placed) ? progress->frontier : pending_of(placed->next)->before;
    if (at->ms < progress->reread_ms) /* a successor would get the events that the reread skips */
        *at = (struct evb_position){progress->reread_ms, 0};
    progress->moved = false;
    pthread_mutex_unlock(&progress->lock);
    return true;
}

/* Lowers the number to that before the publisher's first event in the list. Lock held. */
static void exclude_pending(struct evb_node *list, struct evb_finished *finished)
{
    EVB_LIST_EACH(list, node) {
        const struct pending *event = pending_of(node);
        if (event->seq && event->seq <= finished->seq &&
            evb_same(event->publisher, finished->node, EVB_NODE_LENGTH))
            finished->seq = event->seq - 1;
    }
}

/* It includes publishers that have resent nothing: repeating only their events would put those
 * after newer ones. */
size_t evb_progress_list_finished(struct evb_progress *progress, struct evb_position at,
                                  struct evb_finished list[], size_t most)
{
    struct evb_node *all = &progress->by_age;
    size_t count = 0;
    if (!progress->lost_ms || progress->lost_ms + EVB_SEEN_IDLE_MS < at.ms)
        return 0;
    pthread_mutex_lock(&progress->lock);
    for (struct evb_node *node = all->prev; node != all && count < most; node = node->prev) {
        const struct publisher *from = publisher_of(node);
        if (from->ms + EVB_SEEN_IDLE_MS < at.ms)
            continue;
        struct evb_finished *finished = &list[count];
        *finished = (struct evb_finished){.seq = from->seq, .ms = progress->lost_ms};
        memcpy(finished->node, from->name, EVB_NODE_LENGTH);
        exclude_pending(&progress->placed, finished);
        exclude_pending(&progress->unplaced, finished);
        count += finished->seq > 0;
    }
    pthread_mutex_unlock(&progress->lock);
    return count;
}

/* Without memory, the events are delivered again. */
void evb_progress_add_finished(struct evb_progress *progress, const struct evb_finished *finished)
{
    struct publisher *from = evb_map_get(&progress->publishers, finished->node, EVB_NODE_LENGTH);
    if (!from)
        from = add_publisher(progress, finished->node, finished->ms);
    if (!from || from->seq >= finished->seq)
        return;
    from->seq = from->floor = finished->seq;
    from->ms = progress->lost_ms = finished->ms;
    from->stored = true;
}

void evb_progress_advance(struct evb_progress *progress, struct evb_position at)
{
    struct evb_node *placed = &progress->placed;
    pthread_mutex_lock(&progress->lock);
    struct evb_position *checkpoint =
        evb_list_empty(placed) ? &progress->frontier : &pending_of(placed->next)->before;
    if (evb_position_compare(at, *checkpoint) > 0)
        *checkpoint = at;
    pthread_mutex_unlock(&progress->lock);
}

/* A recalled event may never return, because another process can handle it. Lock held. */
static bool has_pending_until(struct evb_progress *progress, struct evb_position at)
{
    struct evb_node *placed = &progress->placed;
    if (!evb_list_empty(placed) && evb_position_compare(pending_of(placed->next)->at, at) <= 0)
        return true;
    EVB_LIST_EACH(&progress->unplaced, node) {
        const struct pending *event = pending_of(node);
        if (event->stage != RECALLED && evb_position_compare(event->at, at) <= 0)
            return true;
    }
    return false;
}

bool evb_progress_has_passed_end(struct evb_progress *progress, bool completed,
                                 struct evb_position *end)
{
    pthread_mutex_lock(&progress->lock);
    *end = progress->end;
    bool has_passed = progress->has_end && evb_position_compare(progress->frontier, *end) >= 0 &&
                      !(completed && has_pending_until(progress, *end));
    pthread_mutex_unlock(&progress->lock);
    return has_passed;
}

bool evb_progress_is_pending(struct evb_progress *progress, uint64_t key)
{
    pthread_mutex_lock(&progress->lock);
    bool is_pending = find_pending(progress, key) != NULL;
    pthread_mutex_unlock(&progress->lock);
    return is_pending;
}

size_t evb_progress_count_pending(struct evb_progress *progress)
{
    pthread_mutex_lock(&progress->lock);
    size_t count = progress->placed_count;
    pthread_mutex_unlock(&progress->lock);
    return count;
}

int64_t evb_progress_estimate_ms(struct evb_progress *progress, int64_t now_ms, bool only_holes)
{
    pthread_mutex_lock(&progress->lock);
    if (!progress->sampled_ms || progress->placed_count > progress->sampled_count) {
        progress->sampled_ms = now_ms;
        progress->sampled_count = progress->placed_count;
    }
    int64_t left = (int64_t)progress->placed_count, done = (int64_t)progress->sampled_count - left;
    left -= only_holes ? (int64_t)progress->unadmitted : 0;
    int64_t ms = done > 0 ? left * (now_ms - progress->sampled_ms) / done : INT64_MAX;
    pthread_mutex_unlock(&progress->lock);
    return ms;
}

struct evb_position evb_progress_first_pending(struct evb_progress *progress)
{
    struct evb_position at = {0, 0};
    pthread_mutex_lock(&progress->lock);
    if (!evb_list_empty(&progress->placed))
        at = pending_of(progress->placed.next)->stated;
    pthread_mutex_unlock(&progress->lock);
    return at;
}

bool evb_progress_is_unsaved(struct evb_progress *progress)
{
    pthread_mutex_lock(&progress->lock);
    bool moved = progress->moved;
    pthread_mutex_unlock(&progress->lock);
    return moved;
}
