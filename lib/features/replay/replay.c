/*
 * replay.c - one subscription reads the history by itself: from where it was asked to begin
 * (from=), or where it had no room any more (full=lag). Then it goes on live, without a hole or a
 * double. Loop only, except planning and waking.
 */
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/wait.h"
#include "bus/deliver.h"
#include "bus/metrics_text.h"
#include "bus/receive.h"
#include "bus/recover.h"
#include "config/moment.h"
#include "features/replay/durable.h"
#include "features/replay/leader.h"
#include "features/replay/replay_last.h"
#include <string.h>

enum { PAGE = 256, SEEN_BYTES = 1 << 20 };

enum phase {
    PHASE_IDLE,    /* live, and in step with the bus */
    PHASE_PLANNED, /* waits for Redis */
    PHASE_LATEST,  /* from=last: what is behind these is read next */
    PHASE_READING,
    PHASE_JOINED /* live; what it has read may still arrive, and the bus may be behind it */
};

struct evb_replay {
    struct evb_job job;   /* begins it */
    struct evb_node node; /* among the bus's, which holds a reference to the subscription then */
    evbus_sub *sub;       /* borrowed: it owns this */
    struct evb_partition *part; /* borrowed: of its types */
    int count;                  /* of these that the subscription has */
    struct evb_moment from;
    bool planned; /* fixed after init: it begins there, and not live */
    enum phase phase;
    bool lags;                /* the subscription was told so */
    bool polls;               /* Redis refuses its channel at maxmemory: it only reads */
    bool was_live;            /* before it fell behind: it had all that the bus had */
    unsigned stage;           /* of what the bus has seen: the one that began then */
    uint64_t behind;          /* evb_print() of the event that it fell behind with */
    bool lost;                /* the history was lost in that stage */
    struct evb_cursor cursor; /* how far it had what there is; IDLE: as far as the bus */
    struct evb_seen seen;     /* what it had; IDLE: nothing, for the bus knows */
    struct evb_reader reader;
    struct evb_last *latest; /* owned; fixed after init; NULL: it did not ask for from=last */
    unsigned joined, link;   /* JOINED: the bus's proofs then; the connection */
    _Atomic uint64_t
        read_ms; /* any thread: when the last event that it has read was kept; 0: none */
};

static struct evbus *bus_of(const struct evb_replay *replay)
{
    return replay->sub->keeper;
}

/* One, or in a Cluster one for each partition of its types; NULL: it never reads the history. */
static struct evb_replay *replay_of(const evbus_sub *sub)
{
    return sub->extra->part[EVB_PART_replay];
}

static struct evb_replay *replay_in(const evbus_sub *sub, const struct evb_partition *part)
{
    struct evb_replay *all = replay_of(sub);
    return all && all->count > 1 ? &all[part->number] : all;
}

#define EACH_REPLAY(sub, replay)                                                                   \
    for (struct evb_replay *replay = replay_of(sub), *replay##_end = replay + count_of(replay);    \
         replay < replay##_end; replay++)

static int count_of(const struct evb_replay *all)
{
    return all ? all->count : 0;
}

/* Those that read, or wait to. */
static struct evb_node *replays_of(const struct evbus *bus)
{
    return bus->part[EVB_PART_replay];
}

static bool is_over(const struct evb_replay *replay)
{
    return atomic_load(&replay->sub->state) != EVB_SUB_LIVE || evb_bus_is_draining(bus_of(replay));
}

/* ---- what the reader brings ---- */

static bool is_starved(const struct evb_replay *replay)
{
    return evb_interest_is_starved(replay->sub->entry->via, replay->part);
}

static void read_on(struct evb_replay *replay)
{
    replay->polls = is_starved(replay);
    if (!replay->seen.most_bytes) {
        evb_seen_init(&replay->seen, 0, 0);
        replay->seen.most_bytes = SEEN_BYTES;
    }
    replay->phase = PHASE_READING;
    evb_reader_start(&replay->reader);
}

static struct evb_position asked_place(const struct evb_replay *replay);

static void tell_gap(struct evb_replay *replay, enum evb_loss cause, const char *why, int64_t to_ms)
{
    const struct evb_cursor *cursor = &replay->cursor;
    struct evb_gap gap = {.cause = cause,
                          .reason = why,
                          .from_ms = cursor->known ? evb_cursor_time(cursor, cursor->at)
                                                   : (int64_t)asked_place(replay).ms,
                          .to_ms = to_ms,
                          .count = -1,
                          .pattern = replay->sub->entry->pattern};
    evb_recover_gap(bus_of(replay), &gap);
}

static void on_lost(const struct evb_lost *lost, void *user)
{
    struct evb_replay *replay = user;
    if (lost->loss == EVB_LOSS_FLUSHED || lost->loss == EVB_LOSS_ROLLED_BACK) {
        evb_seen_lost(&replay->seen, EVB_SEEN_KEPT, evb_clock_rough_ms());
        replay->lost = replay->was_live;
    }
    struct evbus *bus = bus_of(replay);
    struct evb_gap gap = {.cause = lost->loss,
                          .reason = evb_loss_words(lost->loss),
                          .from_ms = lost->from_ms,
                          .to_ms = lost->to_ms ? lost->to_ms
                                               : evb_recovery_now_ms(&replay->part->redis.recovery),
                          .count = lost->count,
                          .pattern = replay->sub->entry->pattern};
    evb_recover_gap(bus, &gap);
}

/* What a durable subscription or a leader is given, it has to say that it handled. `thread` NULL:
 * from the reader, else live. */
static bool offer_counted(evbus_sub *sub, evbus_event *event, unsigned how,
                          struct evb_thread *thread)
{
    struct evb_position at = event->position;
    enum evb_tally_gift gift = evb_tally_give(sub->extra->tally, at);
    if (gift != EVB_TALLY_GIVEN)
        return gift == EVB_TALLY_BEGUN;
    evbus_event *own =
        evb_leader_of(sub) ? evb_leader_view(evb_leader_of(sub), event) : evbus_event_ref(event);
    bool taken = own && (thread ? evb_sub_offer(sub, own, how, thread)
                                : evb_deliver_offer(sub->keeper, sub, own, how));
    if (!taken)
        evb_tally_take_back(sub->extra->tally, at);
    evbus_event_unref(own);
    return taken;
}

/* After a flush publishers send again what they have had no answer to. Some of it the subscription
 * had live, before it fell behind: only the bus knows that. */
static bool had_live(const struct evb_replay *replay, const evbus_event *event)
{
    return replay->lost && evb_print(event->node.ptr, event->seq) != replay->behind &&
           evb_seen_before(&replay->part->seen, event->node.ptr, event->seq, evb_seen_mark(event),
                           replay->stage);
}

static bool is_new(struct evb_replay *replay, const evbus_event *event)
{
    if (event->node.ptr && had_live(replay, event))
        return false;
    return !event->node.ptr ||
           evb_seen_seq(&replay->seen, event->node.ptr, event->seq, evb_seen_mark(event),
                        EVB_SEEN_KEPT, evb_clock_rough_ms());
}

/* It is new, and there was no memory to know it by: it comes again. */
static bool is_unnoted(const struct evb_replay *replay, const evbus_event *event)
{
    return event->node.ptr && replay->seen.unnoted;
}

/* It was not taken after all. */
static void forget(struct evb_replay *replay, const evbus_event *event)
{
    if (event->node.ptr)
        evb_seen_take_back(&replay->seen, event->node.ptr, event->seq, evb_seen_mark(event));
}

static enum evb_taken offer(struct evb_replay *replay, evbus_event *event, unsigned how)
{
    evbus_sub *sub = replay->sub;
    if (!evb_sub_wants(sub, how) || !is_new(replay, event))
        return EVB_TAKEN;
    if (is_unnoted(replay, event))
        return EVB_NO_MEMORY;
    if (sub->extra->tally ? offer_counted(sub, event, how, NULL)
                          : evb_deliver_offer(sub->keeper, sub, event, how))
        return EVB_TAKEN;
    forget(replay, event);
    return EVB_NO_ROOM;
}

static enum evb_taken on_entry(struct evb_position at, const struct evb_reply *channel,
                               const struct evb_reply *envelope, void *user)
{
    struct evb_replay *replay = user;
    evbus_sub *sub = replay->sub;
    evbus_event *event;
    unsigned how = EVB_FROM_REDIS | EVB_FROM_HISTORY | EVB_POSITIONED;
    enum evb_taken taken =
        evb_receive_entry_for(replay->part, sub, at, channel, envelope, &how, &event);
    if (event)
        taken = offer(replay, event, how);
    evbus_event_unref(event);
    if (taken == EVB_TAKEN)
        atomic_store(&replay->read_ms, at.ms);
    if (is_over(replay))
        evb_reader_stop(&replay->reader);
    return taken;
}

static enum evb_taken on_held(evbus_event *event, void *user)
{
    struct evb_replay *replay = user;
    unsigned how = EVB_FROM_REDIS | EVB_POSITIONED | evb_receive_from_self(bus_of(replay), event);
    enum evb_taken taken = offer(replay, event, how);
    if (is_over(replay))
        evb_reader_stop(&replay->reader);
    return taken;
}

static int64_t room(void *user)
{
    struct evb_replay *replay = user;
    return is_over(replay) ? 0 : evb_sub_room(replay->sub, PAGE);
}

static bool lags(const evbus_sub *sub)
{
    bool any = false;
    EACH_REPLAY(sub, replay)
        any = any || replay->lags;
    return any;
}

static void on_live(void *user)
{
    struct evb_replay *replay = user;
    replay->phase = PHASE_JOINED;
    replay->joined = replay->part->redis.recovery.proofs;
    replay->link = replay->part->redis.publisher.epoch;
    replay->polls = replay->polls || is_starved(replay);
    bool lagged = replay->lags;
    replay->lags = false;
    if (lagged && !lags(replay->sub))
        evb_sub_lag(replay->sub, false);
    if (replay->sub->extra->tally && !replay->polls) /* what is not for it may pass */
        atomic_fetch_and(&replay->sub->extra->replaying, ~evb_partition_bit(replay->part));
    evb_bus_progress(bus_of(replay));
}

/* It gets what comes live, as others do. */
static void read_no_more(struct evb_replay *replay)
{
    evb_reader_skip(&replay->reader);
    replay->polls = false;
    if (replay->phase == PHASE_JOINED)
        replay->phase = PHASE_IDLE;
}

static void give_up(struct evb_replay *replay, const char *why)
{
    if (replay->latest)
        evb_last_stop(replay->latest);
    tell_gap(replay, EVB_LOSS_REFUSED, why, evb_recovery_now_ms(&replay->part->redis.recovery));
    read_no_more(replay);
}

static void on_failed(const char *error, void *user)
{
    give_up(user, error);
}

/* What types got since is behind the place of the latest. */
static void on_latest(const char *error, void *user)
{
    struct evb_replay *replay = user;
    const struct evb_last *latest = replay->latest;
    if (!latest->placed) {
        give_up(replay, error);
        return;
    }
    if (error)
        tell_gap(replay, EVB_LOSS_REFUSED, error, (int64_t)latest->at.ms);
    evb_cursor_set(&replay->cursor, latest->epoch, latest->at);
    read_on(replay);
}

static const struct evb_reader_hooks hooks = {on_entry, on_held, room, on_lost, on_live, on_failed};

/* ---- beginning and end ---- */

/* `part` NULL: its types lie in all partitions. */
static int prepare(evbus_sub *sub, struct evb_partition *part)
{
    const struct evbus *bus = sub->keeper;
    int count = part ? 1 : bus->partition->count;
    struct evb_replay *all = evb_calloc((size_t)count, sizeof *all);
    if (!all)
        return evb_fail_memory();
    for (int i = 0; i < count; i++) {
        struct evb_replay *replay = &all[i];
        replay->sub = sub;
        replay->part = part ? part : &bus->partition[i];
        replay->count = count;
        evb_list_init(&replay->node);
        evb_reader_init(&replay->reader, &replay->part->redis.stream, &replay->part->redis.asks,
                        &replay->cursor, &hooks, replay);
    }
    sub->extra->part[EVB_PART_replay] = all;
    return 0;
}

static void look_after(struct evb_replay *replay)
{
    atomic_fetch_or(&replay->sub->extra->replaying, evb_partition_bit(replay->part));
    if (!evb_list_empty(&replay->node))
        return;
    evb_sub_ref(replay->sub);
    evb_list_push(replays_of(bus_of(replay)), &replay->node);
    bus_of(replay)->readers++;
}

static void let_go(struct evb_replay *replay)
{
    evb_reader_stop(&replay->reader);
    if (replay->latest)
        evb_last_stop(replay->latest);
    evb_list_remove(&replay->node);
    bus_of(replay)->readers--;
    atomic_fetch_and(&replay->sub->extra->replaying, ~evb_partition_bit(replay->part));
    evb_sub_unref(replay->sub);
}

static int plan(evbus_sub *sub, const struct evb_moment *from)
{
    EACH_REPLAY(sub, replay) {
        if (from->kind == EVB_MOMENT_LAST &&
            !(replay->latest = evb_last_new(sub, replay->part, on_latest, replay)))
            return evb_fail_memory();
        replay->from = *from;
        replay->phase = PHASE_PLANNED;
        replay->planned = true;
    }
    return 0;
}

static void begin_job(struct evb_job *job)
{
    struct evb_replay *replay = evb_container(job, struct evb_replay, job);
    struct evbus *bus = bus_of(replay);
    look_after(replay);
    if (evb_durable_of(replay->sub))
        evb_durable_begin(replay->sub);
    evb_sub_unref(replay->sub); /* the job's */
    evb_bus_progress(bus);
}

static void on_start(evbus_sub *sub)
{
    EACH_REPLAY(sub, replay) {
        if (!replay->planned)
            return;
        replay->job.run = begin_job;
        evb_sub_ref(sub);
        if (!evb_bus_post(sub->keeper, &replay->job))
            evb_sub_unref(sub);
    }
}

/* Else it is a time, of which nobody knows how many entries came before. */
static bool is_counted(struct evb_position at)
{
    return at.n > 0 || at.ms == 0;
}

static void begin_at(struct evb_replay *replay, const char *epoch, struct evb_position at)
{
    evb_seen_fini(&replay->seen); /* what it had before comes again */
    if (is_counted(at))
        evb_cursor_set(&replay->cursor, epoch, at);
    else
        evb_cursor_set_time(&replay->cursor, epoch, (int64_t)at.ms);
}

/* Server's time when it was subscribed. Where the server's clock was set back, positions go on from
 * the time that it had: so do ages. */
static int64_t made_ms(const struct evb_replay *replay)
{
    const struct evb_redis *redis = &replay->part->redis;
    const struct evb_stream_facts *facts = &redis->stream.facts;
    int64_t back_ms = (int64_t)facts->last.ms - facts->server_ms;
    int64_t ms = evb_recovery_server_ms(&redis->recovery, replay->sub->created_ms);
    if (!ms) /* there is no history: this machine's time */
        return evb_clock_us() / 1000 - evb_clock_mono_ms() + replay->sub->created_ms;
    return ms + (back_ms > 0 ? back_ms : 0);
}

/* Where it was asked to begin. NOW: when it was subscribed, and not before where the history ended
 * then, as far as that is known. */
static struct evb_position asked_place(const struct evb_replay *replay)
{
    const struct evb_moment *from = &replay->from;
    const struct evb_stream_facts *facts = &replay->part->redis.stream.facts;
    bool then = facts->asked_ms <= replay->sub->created_ms;
    int64_t made =
        from->kind == EVB_MOMENT_NOW || from->kind == EVB_MOMENT_AGE ? made_ms(replay) : 0;
    switch (from->kind) {
    case EVB_MOMENT_AGE:
        return (struct evb_position){made > from->ms ? (uint64_t)(made - from->ms) : 0, 0};
    case EVB_MOMENT_TIME:
    case EVB_MOMENT_POSITION: /* that of one partition is a time to the others */
        return (struct evb_position){(uint64_t)from->ms, replay->count > 1 ? 0 : from->n};
    case EVB_MOMENT_NOW:
        return then && facts->last.ms >= (uint64_t)made ? facts->last
                                                        : (struct evb_position){(uint64_t)made, 0};
    default:
        return (struct evb_position){0, 0};
    }
}

static struct evb_position newest(const struct evb_replay *replay)
{
    struct evb_step steps[EVB_STEPS];
    return evb_cursor_steps(&replay->cursor, steps) ? steps[0].at : replay->cursor.at;
}

/* Where a durable subscription goes on: where it was, here or elsewhere; else where it was asked to
 * begin. False: it may not yet. */
static bool find_place(struct evb_replay *replay)
{
    struct evb_durable *durable = evb_durable_of(replay->sub);
    const struct evb_place *place = evb_durable_place(durable);
    if (!place)
        return false;
    if (replay->cursor.known && evb_position_compare(place->at, newest(replay)) <= 0) {
        evb_durable_resumed(durable); /* what it was given may wait for its handler yet */
        return true;
    }
    begin_at(replay, place->known ? place->epoch : "",
             place->known ? place->at : asked_place(replay));
    evb_durable_began(durable, replay->cursor.at);
    return true;
}

/* The same where a leader begins. */
static bool find_led_place(struct evb_replay *replay)
{
    struct evb_leader *leader = evb_leader_of(replay->sub);
    struct evb_position at = {0, 0};
    const char *epoch = "";
    switch (evb_leader_place(leader, &at, &epoch)) {
    case EVB_PLACE_NONE:
        return false;
    case EVB_PLACE_ONWARD:
        break;
    case EVB_PLACE_KEPT:
        begin_at(replay, epoch, at);
        break;
    case EVB_PLACE_NEW:
        begin_at(replay, "", asked_place(replay));
        break;
    }
    evb_leader_began(leader, replay->cursor.at);
    return true;
}

static void pause(evbus_sub *sub)
{
    struct evb_replay *replay = replay_of(sub);
    if (replay->phase == PHASE_IDLE)
        replay->cursor = replay->part->redis.recovery.cursor;
    evb_reader_stop(&replay->reader);
    replay->phase = PHASE_PLANNED;
    look_after(replay);
}

static void start(struct evb_replay *replay)
{
    const evbus_sub *sub = replay->sub;
    if (!evb_durable_of(sub) && !evb_leader_of(sub))
        begin_at(replay, "", asked_place(replay));
    else if (evb_durable_of(sub) ? !find_place(replay) : !find_led_place(replay))
        return;
    read_on(replay);
}

/* What it has read has arrived, the bus is as far, and nothing is sent again that the bus alone has
 * had. If the connection was lost before, it goes on by itself. One that polls reads when a fence
 * shows more, and a last time when its channel is confirmed. */
static void look_at_joined(struct evb_replay *replay)
{
    const struct evb_redis *redis = &replay->part->redis;
    bool lost = evb_seen_is_lost(&replay->part->seen, EVB_SEEN_KEPT, evb_clock_mono_ms());
    bool more = evb_position_compare(redis->stream.facts.last, replay->cursor.at) > 0;
    if (replay->link != redis->publisher.epoch ||
        (replay->polls && (more || !is_starved(replay)))) {
        look_after(replay);
        read_on(replay);
    } else if ((redis->recovery.proofs - replay->joined >= 2 && !lost && !replay->polls) ||
               !evb_stream_is_on(&redis->stream)) {
        replay->phase = PHASE_IDLE;
        replay->was_live = replay->lost = replay->polls = false;
        evb_seen_fini(&replay->seen);
        let_go(replay);
    }
}

/* One that was planned begins when its channel is confirmed: what comes from then on is heard.
 * Where the history ends is asked at once: what this bus publishes from now on is behind it. */
static void look_at(struct evb_replay *replay)
{
    const struct evb_redis *redis = &replay->part->redis;
    const struct evb_via *via = replay->sub->entry->via;
    bool ready = evb_partition_is_ready(replay->part);
    if (is_over(replay) || replay->phase == PHASE_IDLE) {
        let_go(replay);
    } else if (replay->phase == PHASE_JOINED) {
        if (ready)
            look_at_joined(replay);
    } else if (ready && !evb_stream_is_on(&redis->stream) && evb_leader_of(replay->sub)) {
        read_no_more(replay); /* who leads is polled instead */
    } else if (ready && !evb_stream_is_on(&redis->stream)) {
        give_up(replay, "the history is not kept: evbus_health_json() says why");
    } else if (ready && replay->phase == PHASE_READING) {
        evb_reader_go(&replay->reader);
    } else if (ready && replay->phase == PHASE_LATEST) {
        evb_last_go(replay->latest);
    } else if (ready && replay->latest) {
        replay->phase = PHASE_LATEST;
        evb_last_start(replay->latest);
    } else if (ready && (evb_interest_is_live(via, replay->part) || is_starved(replay))) {
        start(replay);
    }
}

static void look(struct evbus *bus)
{
    EVB_LIST_EACH(replays_of(bus), node)
        look_at(evb_container(node, struct evb_replay, node));
}

/* ---- what comes live ---- */

/* From now on it does not have what the bus has. */
static void leave_live(struct evb_replay *replay, const evbus_event *event)
{
    struct evb_partition *part = replay->part;
    replay->cursor = part->redis.recovery.cursor;
    replay->was_live = true;
    replay->stage = evb_seen_stage(&part->seen, replay->stage);
    replay->behind = event->node.ptr ? evb_print(event->node.ptr, event->seq) : 0;
    replay->lost = evb_seen_is_lost(&part->seen, EVB_SEEN_KEPT, evb_clock_mono_ms());
}

/* There is no room for this one: it and what follows will be read. */
static void fall_behind(struct evb_replay *replay, const evbus_event *event, unsigned how)
{
    evbus_sub *sub = replay->sub;
    if (replay->phase == PHASE_IDLE)
        leave_live(replay, event);
    if (how & EVB_FROM_HISTORY)
        evb_cursor_move(&replay->cursor, event->position);
    else
        evb_cursor_hear(&replay->cursor, event->position,
                        event->node.ptr ? evb_print(event->node.ptr, event->seq) : 0);
    replay->lags = true;
    evb_sub_lag(sub, true);
    evb_cursor_miss(&replay->cursor);
    look_after(replay);
    read_on(replay);
}

/* The bus has had it, and drops it. What stands before the place where it joined it has read. */
static bool lacks(const struct evb_replay *replay, const evbus_event *event)
{
    if (!replay || replay->phase == PHASE_IDLE)
        return false;
    return replay->phase != PHASE_JOINED ||
           evb_position_compare(event->position, replay->reader.at) > 0;
}

static bool take(evbus_sub *sub, evbus_event *event, unsigned how, struct evb_thread *thread)
{
    const struct evbus *bus = sub->keeper;
    const struct evb_partition *part =
        evb_partition_of(bus->partition, event->type.ptr, event->type.length);
    struct evb_replay *replay = replay_in(sub, part);
    if (replay && replay->polls) /* it came by another channel, and earlier ones may be unread */
        return false;
    if (sub->extra->tally && evb_bus_is_draining(bus)) /* the next process reads it */
        return false;
    if (how & EVB_REPEAT && !lacks(replay, event))
        return false;
    how &= ~(unsigned)EVB_REPEAT;
    if (replay && replay->phase != PHASE_IDLE && replay->phase != PHASE_JOINED) {
        evb_reader_hold(&replay->reader, event); /* or the next page has it */
        return false;
    }
    bool joined = replay && replay->phase == PHASE_JOINED, taken = true;
    if (!evb_sub_wants(sub, how) || (joined && !is_new(replay, event)))
        return false;
    /* Where no history is read, and where the event is of no time that there was yet, its position
     * means nothing. */
    bool blind = (evb_leader_of(sub) && !evb_leader_has_begun(evb_leader_of(sub))) ||
                 (!(how & EVB_FROM_HISTORY) &&
                  !evb_recovery_believes(&part->redis.recovery, event->position));
    if (joined && is_unnoted(replay, event))
        taken = false;
    else if (blind || (sub->full != EVB_FULL_LAG && !sub->extra->tally))
        evb_sub_deliver(sub, event, how & ~(unsigned)EVB_GIVEN, thread);
    else
        taken = sub->extra->tally ? offer_counted(sub, event, how, thread)
                                  : evb_sub_offer(sub, event, how, thread);
    if (joined && taken)
        evb_cursor_hear(&replay->cursor, event->position,
                        event->node.ptr ? evb_print(event->node.ptr, event->seq) : 0);
    if (taken)
        return false;
    if (joined)
        forget(replay, event);
    fall_behind(replay, event, how);
    return false;
}

/* ---- a subscription begins and ends ---- */

/* 0, or why this subscription cannot read the history. */
static int may_read(const struct evbus *bus, const struct evb_sub_options *options)
{
    const char *what = options->durable ? "durable" : "from";
    if (!bus->keeps_history)
        return evb_fail(EVBUS_ENOTSUP,
                        "subscription option %s: this bus has no history (redis.url, "
                        "history.enabled)",
                        what);
    if (options->scope == EVB_SCOPE_LOCAL)
        return evb_fail(EVBUS_EINVAL,
                        "subscription option %s with scope=local: the history is in Redis", what);
    return 0;
}

/* Own events that are kept come in their place among those of others. */
static void use_positions(struct evbus *bus, evbus_sub *sub)
{
    sub->by_position = true;
    sub->scope &= ~EVB_FROM_KEPT;
    atomic_fetch_add(&bus->by_position, 1);
}

/* With full=lag it reads there what it had no room for. */
static bool may_lag(const evbus_sub *sub, const struct evb_sub_options *options)
{
    return sub->take && sub->full == EVB_FULL_LAG && sub->deliver != EVB_DELIVER_INLINE &&
           options->scope != EVB_SCOPE_LOCAL && !options->group;
}

/* from=, durable=, leader=: reads the history first. */
static int attach(evbus_sub *sub, const struct evb_sub_options *options, const char *pattern)
{
    struct evbus *bus = sub->keeper;
    struct evb_moment from = {.kind = EVB_MOMENT_NOW};
    bool leads = options->leader && bus->keeps_history && options->scope != EVB_SCOPE_LOCAL;
    struct evb_partition *part = evb_partition_of_pattern(bus->partition, pattern, strlen(pattern));
    bool last = options->away == EVB_AWAY_LAST;
    sub->take = bus->keeps_history ? take : NULL;
    int rc = options->from ? evb_moment_read("subscription option from", options->from, &from) : 0;
    if (rc == 0 && (from.kind != EVB_MOMENT_NOW || options->durable))
        rc = may_read(bus, options);
    if (rc != 0)
        return rc;
    if (options->durable && from.kind == EVB_MOMENT_LAST)
        return evb_fail(EVBUS_EINVAL, "subscription option from=last with durable: a place that is "
                                      "kept has no latest of each type; from=all, say");
    bool reads = from.kind != EVB_MOMENT_NOW || options->durable || leads;
    if ((reads || may_lag(sub, options)) && (rc = prepare(sub, part)) != 0)
        return rc;
    if (!reads)
        return options->leader ? evb_leader_plan(sub, part, options->leader, last, NULL) : 0;
    if (options->scope == EVB_SCOPE_BOTH)
        use_positions(bus, sub);
    if ((rc = plan(sub, &from)) != 0)
        return rc;
    return options->durable ? evb_durable_plan(sub, part, options->durable, pause)
           : leads          ? evb_leader_plan(sub, part, options->leader, last, pause)
                            : 0;
}

static int wait(evbus_sub *sub, int timeout_ms)
{
    int64_t deadline_ms = evb_deadline_ms(timeout_ms);
    int rc = 0;
    EACH_REPLAY(sub, replay)
        if (rc == 0 && replay->latest)
            rc = evb_last_wait(replay->latest, evb_time_left_ms(deadline_ms));
    return rc;
}

static void on_ended(evbus_sub *sub)
{
    if (atomic_load(&sub->extra->replaying))
        evb_bus_progress(sub->keeper);
}

static void detach(evbus_sub *sub)
{
    struct evbus *bus = sub->keeper;
    if (sub->by_position)
        atomic_fetch_sub(&bus->by_position, 1);
    EACH_REPLAY(sub, replay) {
        evb_seen_fini(&replay->seen);
        evb_last_free(replay->latest);
    }
    evb_free(replay_of(sub));
}

static int open_replays(struct evbus *bus)
{
    evb_list_init(replays_of(bus));
    return 0;
}

static void on_link_up(struct evb_partition *part, int64_t away_us)
{
    (void)away_us;
    look(part->bus);
}

static bool close_replays(struct evbus *bus, enum evb_close_phase phase)
{
    if (phase == EVB_CLOSE_DROP)
        EVB_LIST_EACH(replays_of(bus), node)
            let_go(evb_container(node, struct evb_replay, node));
    return true;
}

/* How old the last event is that it has read; -1: it does not read. */
static int64_t lag_ms(const evbus_sub *sub)
{
    uint64_t reading = atomic_load(&sub->extra->replaying);
    int64_t most_ms = -1, now_ms = evb_clock_us() / 1000;
    EACH_REPLAY(sub, replay) {
        int64_t read_ms = (int64_t)atomic_load(&replay->read_ms);
        if (reading & evb_partition_bit(replay->part) && read_ms && now_ms - read_ms > most_ms)
            most_ms = now_ms - read_ms;
    }
    return most_ms;
}

static int64_t read_lag(const evbus_sub *sub, int which, char *label, size_t room)
{
    (void)which;
    evb_metrics_label(label, room, "pattern", sub->entry->pattern);
    return lag_ms(sub);
}

static int64_t gauge_lag(const struct evbus *bus)
{
    size_t count;
    int64_t most_ms = 0;
    evbus_sub **subs = evb_registry_list((struct evb_registry *)&bus->registry, &count);
    for (size_t i = 0; subs && i < count; i++) {
        int64_t ms = lag_ms(subs[i]);
        most_ms = ms > most_ms ? ms : most_ms;
        evb_sub_unref(subs[i]);
    }
    evb_free(subs);
    return most_ms;
}

static const struct evb_gauge gauges[] = {{"history_lag_ms", gauge_lag}, {NULL, NULL}};
static const struct evb_labelled labelled[] = {
    {"history_lag_seconds", "How far a subscription is behind that reads the history", read_lag, 0},
    {NULL, NULL, NULL, 0}};

const struct evb_feature evb_feature_replay = {.gauges = gauges,
                                               .labelled = labelled,
                                               .state = sizeof(struct evb_node),
                                               .open = open_replays,
                                               .link_up = on_link_up,
                                               .heartbeat = look,
                                               .progress = look,
                                               .close = close_replays,
                                               .attach = attach,
                                               .start = on_start,
                                               .wait = wait,
                                               .ended = on_ended,
                                               .detach = detach};
