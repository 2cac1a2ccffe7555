/* group_finished.c - see group_finished.h. */
#include "features/group/group_finished.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "event/resent.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    KEEP_MS = 300000, /* how long jobs are remembered, here and in Redis */
    RING_LEAST = 64,
    RING_MOST = 131072, /* 2 MiB */
    HASH_MOST = 262144, /* about 19 MB */
    KEYS_MOST = 16384,  /* fields for the ordering keys of one group */
    CALL_FIELDS = 256,
    COUNT_EVERY = 1024, /* jobs; a restart that loses nothing adds at most these to the hash */
};
enum { LOOK_MS = 100, WAIT_MS = 15000 }; /* while the bus resends */

#define HAS_FOLLOW_UPS UINT64_C(1) /* the lowest bit of a fingerprint in the ring */

/* Unlike evb_hash(), it has no seed. */
static uint64_t mix(uint64_t hash, uint64_t word)
{
    hash = (hash ^ word) * UINT64_C(0xbf58476d1ce4e5b9);
    hash = (hash ^ hash >> 32) * UINT64_C(0x94d049bb133111eb);
    return hash ^ hash >> 29;
}

static uint64_t mix_text(uint64_t hash, const char *text, size_t length)
{
    for (size_t at = 0; at < length; at += sizeof(uint64_t)) {
        uint64_t word = 0; /* machines of another byte order just run the job */
        memcpy(&word, text + at, length - at < sizeof word ? length - at : sizeof word);
        hash = mix(hash, word);
    }
    return hash;
}

uint64_t evb_finished_print(const struct evb_group *group, const evbus_event *event)
{
    if (!event)
        return mix_text(0, group->name.key, strlen(group->name.key));
    if (!event->node.ptr || !event->seq)
        return 0;
    uint64_t hash = mix_text(group->resent.print, event->node.ptr, EVB_NODE_LENGTH);
    return mix(hash, event->seq) & ~HAS_FOLLOW_UPS;
}

const char *evb_finished_field(uint64_t print, char text[EVB_PRINT_TEXT])
{
    snprintf(text, EVB_PRINT_TEXT, "%" PRIx64, print);
    return text;
}

const char *evb_finished_key_field(const struct evb_group *group, const char *key,
                                   char text[EVB_PRINT_TEXT])
{
    uint64_t share = mix_text(0, key, strlen(key)) % KEYS_MOST;
    snprintf(text, EVB_PRINT_TEXT, "<%" PRIx64, mix(group->resent.print, share));
    return text;
}

/* ---- the hash ---- */

static int64_t server_ms(const struct evb_groups *all)
{
    return evb_server_clock_now_ms(&evb_redis_recovery(all->redis)->clock);
}

static void on_listed(const struct evb_reply *reply, void *user)
{
    struct evb_groups *all = user;
    if (!reply) /* Redis may keep running, and yet lack these fields */
        all->finished.state = EVB_FINISHED_DUE;
}

static void clear_fields(struct evb_finished_jobs *jobs)
{
    evb_buf_fini(&jobs->fields.encoded);
    jobs->fields = (struct evb_words){0};
}

void evb_finished_flush(struct evb_groups *all)
{
    struct evb_words *fields = &all->finished.fields;
    struct evb_args args = {0};
    if (fields->count == 0)
        return;
    EVB_WORDS(&args.keys, all->wire.finished);
    EVB_WORDS(&args.values, EVB_NUMBER(KEEP_MS), EVB_NUMBER(HASH_MOST));
    evb_words_copy(&args.values, fields);
    clear_fields(&all->finished);
    if (!evb_redis_run(all->redis, EVB_SCRIPT_FINISHED, &args, on_listed, all))
        all->finished.state = EVB_FINISHED_DUE;
}

static void put_field(struct evb_groups *all, const char *field, int64_t value)
{
    EVB_WORDS(&all->finished.fields, field, EVB_NUMBER(value));
    if (all->finished.fields.count >= (size_t)2 * CALL_FIELDS)
        evb_finished_flush(all);
}

static void put(struct evb_groups *all, uint64_t print, int64_t value)
{
    char field[EVB_PRINT_TEXT];
    put_field(all, evb_finished_field(print, field), value);
}

/* If a follow-up may be lost and cannot be resent, only running the job again restores it. */
static bool may_skip(const struct evb_groups *all, const struct evb_finished_job *job)
{
    const struct evb_account *account = &all->bus->account;
    int64_t lost_ms = evb_max(account->forgotten_ms, job->has_unstored ? account->stranded_ms : 0);
    return !(job->print & HAS_FOLLOW_UPS) || job->began_ms > lost_ms + EVB_CLOCK_ROUGH_MS;
}

/* ---- the ring ---- */

/* Each resending gives an event a new window, so jobs age only on a connection that lasts. */
static int64_t horizon_ms(const struct evb_groups *all, int64_t now_ms)
{
    bool has_lasted = all->up_ms >= all->down_ms && now_ms - all->up_ms > KEEP_MS;
    return has_lasted ? now_ms - KEEP_MS : all->finished.horizon_ms;
}

static struct evb_finished_job *job_at(const struct evb_finished_jobs *jobs, uint64_t number)
{
    return &jobs->ring[number & (jobs->room - 1)];
}

/* Without memory, the oldest jobs are forgotten. */
static EVB_NOINLINE void grow(struct evb_finished_jobs *jobs)
{
    struct evb_finished_jobs old = *jobs;
    uint64_t room = old.room ? 2 * old.room : RING_LEAST;
    struct evb_finished_job *ring = evb_calloc(room, sizeof *ring);
    if (!ring)
        return;
    jobs->ring = ring;
    jobs->room = room;
    for (uint64_t age = 1; age <= old.room; age++)
        *job_at(jobs, old.count - age) = *job_at(&old, old.count - age);
    evb_free(old.ring);
}

static void remember(struct evb_groups *all, struct evb_finished_job job)
{
    struct evb_finished_jobs *jobs = &all->finished;
    if (!jobs->ring || (jobs->room < RING_MOST &&
                        job_at(jobs, jobs->count)->began_ms > horizon_ms(all, job.began_ms)))
        grow(jobs);
    if (jobs->ring)
        *job_at(jobs, jobs->count++) = job;
}

static bool has_published(const struct evb_input *input)
{
    return input && atomic_load_explicit(&input->run.events, memory_order_relaxed) > 0;
}

static bool has_published_unstored(const struct evb_input *input)
{
    return input && atomic_load_explicit(&input->run.has_unstored, memory_order_relaxed);
}

/* A binding's call cannot be attributed to a job, so it counts for all that are running. */
void evb_finished_note(struct evb_hold *hold)
{
    struct evb_groups *all = hold->group->all;
    const struct evb_input *input = hold->input;
    int64_t began_us = input ? atomic_load(&input->run.began_us) : 0;
    if (!hold->print || began_us <= evb_window_bypassed_us()) {
        evb_finished_retract(hold);
        return;
    }

    const struct evb_input *batch = atomic_load(&input->batch);
    bool has_follow_ups = has_published(input) || has_published(batch);
    bool has_unstored = has_published_unstored(input) || has_published_unstored(batch) ||
                        !evb_redis_has_history(all->redis);
    struct evb_finished_job job = {hold->print | has_follow_ups, began_us / 1000, has_unstored};
    remember(all, job);
    if (hold->is_listed && all->finished.state == EVB_FINISHED_LISTED && may_skip(all, &job))
        put(all, hold->print, 0);
    else
        evb_finished_retract(hold);
    hold->is_listed = false;
}

/* ---- running jobs, and starts ---- */

/* Whether a snapshot or replica may have brought the job back. A new process knows only of a
 * restart. */
static bool predates_loss(const struct evb_groups *all, const evbus_event *event)
{
    int64_t loss_ms = evb_max(all->finished.loss_ms, evb_redis_running_since_ms(all->redis));
    int64_t ago_ms = evb_loop_round_ms(&all->bus->loop) - loss_ms;
    return loss_ms && ago_ms < KEEP_MS && (int64_t)event->position.ms < server_ms(all) - ago_ms;
}

void evb_finished_note_ordered(const struct evb_hold *hold, const evbus_event *event)
{
    struct evb_group *group = hold->group;
    char field[EVB_PRINT_TEXT];
    if (!evb_event_is_resent(event) && !predates_loss(group->all, event))
        return;
    int64_t first_ms = evb_event_is_resent(event) ? evb_resent_of(event).first_ms : 0;
    put_field(group->all, evb_finished_key_field(group, hold->entry.key, field),
              first_ms ? first_ms : (int64_t)event->position.ms);
}

void evb_finished_retract(struct evb_hold *hold)
{
    if (hold->is_listed)
        put(hold->group->all, hold->print, 1);
    hold->is_listed = false;
}

void evb_finished_note_start(struct evb_group *group, int64_t start_ms)
{
    group->resent.start_ms = start_ms;
    group->resent.seen_ms =
        evb_server_clock_latest_ms(&evb_redis_recovery(group->all->redis)->clock);
    group->resent.seen_mono_ms = evb_clock_mono_ms();
}

/* If this process dies, their copies wait as long as a takeover would. */
void evb_finished_renew(struct evb_group *group)
{
    struct evb_groups *all = group->all;
    EVB_LIST_EACH(&group->hand, node) {
        const struct evb_hold *hold = evb_container(node, struct evb_hold, node);
        if (hold->is_listed)
            put(all, hold->print, server_ms(all) + all->reclaim_ms);
    }
}

/* Members continue with the jobs of an earlier connection, while Redis may deliver their copies. */
static void list_group(struct evb_group *group)
{
    struct evb_groups *all = group->all;
    const struct evb_group_resent *resent = &group->resent;
    EVB_LIST_EACH(&group->hand, node) {
        struct evb_hold *hold = evb_container(node, struct evb_hold, node);
        hold->is_listed = hold->is_stale && hold->print;
    }
    evb_finished_renew(group);

    if (resent->seen_mono_ms > all->finished.horizon_ms && resent->seen_mono_ms <= all->down_ms) {
        char field[EVB_PRINT_TEXT];
        EVB_WORDS(&all->finished.fields, evb_finished_field(resent->print, field));
        evb_words_printf(&all->finished.fields, "%" PRId64 " %" PRId64, resent->start_ms,
                         resent->seen_ms);
    }
}

/* ---- after a reconnect ---- */

static void end_wait_of_others(struct evb_groups *all)
{
    if (all->finished.is_awaited)
        put_field(all, EVB_FINISHED_WAIT, 0);
    all->finished.is_awaited = false;
}

/* The newest jobs go first, in case the hash fills. */
static void on_count(const struct evb_reply *reply, void *user)
{
    struct evb_groups *all = user;
    struct evb_finished_jobs *jobs = &all->finished;
    jobs->state = reply ? EVB_FINISHED_LISTED : EVB_FINISHED_DUE;
    if (!reply)
        return;

    EVB_LIST_EACH(&all->list, node)
        list_group(evb_group_at(node));
    jobs->stored = evb_reply_fits(reply, "$") ? strtoull(reply->text, NULL, 10) : 0;
    for (uint64_t n = jobs->count; n > jobs->stored && jobs->count - n < jobs->room; n--) {
        const struct evb_finished_job *job = job_at(jobs, n - 1);
        if (job->began_ms > jobs->horizon_ms && may_skip(all, job))
            put(all, job->print & ~HAS_FOLLOW_UPS, 0);
    }
    end_wait_of_others(all);
    evb_finished_flush(all);
    evb_group_send_soon(all);
}

static bool is_resending(const struct evb_groups *all)
{
    return atomic_load(&all->bus->account.resent.events) > 0;
}

void evb_finished_on_link_up(struct evb_groups *all)
{
    struct evb_finished_jobs *jobs = &all->finished;
    if (!all->down_ms || !evb_redis_may_have_lost(all->redis))
        return;
    jobs->state = EVB_FINISHED_DUE;
    jobs->loss_ms = evb_clock_mono_ms();
    clear_fields(jobs); /* the follow-ups of these jobs may be lost */

    /* On a slow link, a renewal would be stuck behind the resent events. */
    jobs->is_awaited = is_resending(all);
    if (jobs->is_awaited)
        put_field(all, EVB_FINISHED_WAIT, WAIT_MS);
    evb_finished_flush(all);
}

void evb_finished_on_link_down(struct evb_groups *all)
{
    all->finished.horizon_ms = horizon_ms(all, evb_clock_mono_ms());
}

static void store_count(struct evb_groups *all)
{
    struct evb_finished_jobs *jobs = &all->finished;
    const char *count = EVB_NUMBER((int64_t)jobs->count), *keep = EVB_NUMBER(KEEP_MS);
    const char *words[] = {"SET", all->wire.finished_count, count, "PX", keep, NULL};
    if (evb_redis_send(all->redis, words, evb_redis_ignore, all))
        jobs->stored = jobs->count;
}

void evb_finished_send(struct evb_groups *all, bool is_heartbeat)
{
    struct evb_finished_jobs *jobs = &all->finished;
    if (!evb_group_is_ready(all) || all->phase >= EVB_GROUPS_SETTLING)
        return;
    if (jobs->state == EVB_FINISHED_DUE && is_resending(all))
        evb_group_wake_at(all, evb_clock_mono_ms() + LOOK_MS);
    else if (jobs->state == EVB_FINISHED_DUE &&
             evb_redis_send(all->redis, (const char *[]){"GET", all->wire.finished_count, NULL},
                            on_count, all))
        jobs->state = EVB_FINISHED_ASKED;
    evb_finished_flush(all);

    if (jobs->state == EVB_FINISHED_LISTED &&
        jobs->count - jobs->stored >= (is_heartbeat ? 1 : COUNT_EVERY))
        store_count(all);
}

void evb_finished_leave(struct evb_groups *all)
{
    const char *words[] = {"PEXPIRE", all->wire.finished_count, "0", NULL};
    end_wait_of_others(all);
    evb_finished_flush(all);
    if (all->finished.stored > 0)
        evb_redis_send(all->redis, words, evb_redis_ignore, all);
}

void evb_finished_fini(struct evb_finished_jobs *jobs)
{
    clear_fields(jobs);
    evb_free(jobs->ring);
}
