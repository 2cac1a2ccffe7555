/*
 * history.c - history queries: the API entry points (any thread), and reading the sources (loop). A
 * source (this process's ring, or a stream in Redis) returns its events newest first, in pages.
 */
#include "base/clock.h"
#include "base/err.h"
#include "bus/operation.h"
#include "bus/own_writes.h"
#include "bus/receive.h"
#include "event/codec.h"
#include "features/features.h"
#include "features/query/query.h"
#include "redis/shard/access.h"
#include <string.h>

enum { WAITING_MOST = 10000 };         /* pending queries per bus */
enum { PAGE = 64, PAGES_A_TURN = 32 }; /* local pages per loop iteration */

struct evb_redis_page {         /* the next page to read */
    struct evb_node turn;       /* in `turns` while another query's page is in flight */
    struct evb_partition *part; /* borrowed */
    const struct evb_partition *last_part;
    struct evb_position from; /* read backwards from here; 0-0: from the newest entry */
    int64_t origin_ms;        /* nothing older can match; 0: unknown */
    bool stored;              /* dead letters: reading the store, which follows the history */
};

struct evb_queries {  /* of a bus */
    atomic_int count; /* unfinished queries */
    /* loop only */
    struct evb_node list;  /* started, unfinished queries */
    struct evb_node turns; /* queries that wait for their turn to read from Redis */
    bool reads;            /* a page is in flight */
};

static struct evb_queries *queries_of(const struct evbus *bus)
{
    return bus->part[EVB_PART_history];
}

struct evb_history { /* one running query */
    struct evb_op op;

    /* fixed after init */
    struct evb_query query;
    evbus_list_fn fn;
    bool asks_both; /* the ring first, then Redis */
    struct evb_own_writes writes;

    /* loop only */
    bool in_ring; /* the current source is the ring; otherwise Redis */
    bool busy;    /* a posted job or a source still refers to the query */
    struct evb_found found;
    struct evb_recent_cursor cursor; /* of the local source */
    struct evb_redis_page redis;     /* of the Redis source */
};

/* A source returns a page by calling history_take() for each event, then history_page(). The calls
 * may be synchronous or deferred, and happen even if the bus closes meanwhile. */
static void history_page(struct evb_history *history, int error, bool last);
static void history_go(struct evb_history *history);

/* Takes the event's reference. `at` is the event's position, or NULL. 0, EVBUS_ENOMEM or
 * EVBUS_ETOOBIG. */
static int history_take(struct evb_history *history, evbus_event *event,
                        const struct evb_moment *at)
{
    if (history->op.finished || !evb_query_wants(&history->query, event, at)) {
        evbus_event_unref(event);
        return 0;
    }
    return evb_found_add(&history->found, event, history->query.limit);
}

/* ---- this process's ring ---- */

/* An error message with the remedy if the settings disable this source, else NULL. Any thread. */
static const char *local_lacks(const struct evb_history *history)
{
    const struct evbus *bus = history->op.bus;
    return bus->recent.limit
               ? NULL
               : "this process keeps no events: set history.local.events, for example to 1000";
}

/* Adds one page to the query. Returns the page's event count, 0 at the end, or an error. */
static int local_page(struct evb_history *history)
{
    evbus_event *events[PAGE];
    int rc = 0, count = evb_recent_read(&history->op.bus->recent, &history->cursor, events, PAGE);
    for (int i = 0; i < count; i++) {
        if (rc == 0)
            rc = history_take(history, events[i], NULL);
        else
            evbus_event_unref(events[i]);
    }
    return rc != 0 ? rc : count;
}

static void local_ask(struct evb_history *history)
{
    int rc = 1;
    history->busy = true;
    for (int i = 0; i < PAGES_A_TURN && rc > 0; i++)
        rc = local_page(history);
    history_page(history, rc < 0 ? rc : 0, rc == 0);
}

/* ---- the stream in Redis ---- */

/* The stream is read backwards from its newest entry, in pages, on the publishing connection. A bus
 * has one page in flight at a time, so that many queries cannot fill Redis's output buffer. The
 * first TURNS queries take turns; the others wait until one of these ends. */
enum { REDIS_PAGE = 512, TURNS = 8 };
/* A position uses the server's clock, an event's time the publisher's, and a query bound this
 * machine's. An event may wait in an outbox before it gets a position, so its time is never later
 * than its position, apart from clock skew. These margins allow for the skew. */
enum { SINCE_SKEW_MS = 60000, NEWEST_SKEW_MS = 1000 };

/* See local_lacks(). */
static const char *redis_lacks(const struct evb_history *history)
{
    const struct evbus *bus = history->op.bus;
    if (!bus->wants_redis)
        return "no history is stored in Redis: this bus has none (redis.url, bus.mode)";
    return bus->keeps_history || history->query.dead
               ? NULL
               : "no history is stored in Redis: history.enabled=no";
}

static const char *hint(const struct evbus *bus)
{
    return bus->recent.limit ? "; source=local queries only this process" : "";
}

/* `was_asked`: a reply was lost. Redis gives no reason when it drops one that is too large. */
static int away(struct evbus *bus, bool was_asked)
{
    static const char limit[] = "; if Redis is running, the reply probably exceeded its "
                                "client-output-buffer-limit for normal clients";
    char why[EVB_FAULT_TEXT];
    evb_bus_away(bus, why);
    return evb_fail(EVBUS_EAWAY, "the history cannot be read while Redis is unreachable (%s)%s%s",
                    why, was_asked ? limit : "", hint(bus));
}

/* Returns an error, or 1 if permission is denied and the query also has the local source. */
static int refused(const struct evb_history *history, const char *error)
{
    const struct evbus *bus = history->op.bus;
    if (evb_error_is(error, EVB_ERROR_DENIED) && history->asks_both)
        return 1;
    if (!evb_error_is(error, EVB_ERROR_DENIED))
        return evb_fail(EVBUS_EREMOTE, "Redis refuses to read the history: %.200s%s", error,
                        hint(bus));
    if (evb_error_is(error, EVB_ERROR_DATABASE))
        return evb_fail(EVBUS_EDENIED, "the history may not be read: %s%s", EVB_REMEDY(error, NULL),
                        hint(bus));
    return evb_fail(EVBUS_EDENIED,
                    "the history may not be read: the user needs +eval +evalsha +xrevrange%s "
                    "and ~%s* (%.200s)%s",
                    history->query.dead      ? " +hget"
                    : history->query.waiting ? " +hget +zrange"
                                             : "",
                    evb_redis_settings(&bus->partition->redis)->stream.key_prefix, error,
                    hint(bus));
}

static void on_page(const struct evb_reply *reply, void *user);

static void put_bound(char out[EVB_POSITION_TEXT], int64_t ms, uint64_t n)
{
    evb_position_write((struct evb_position){ms > 0 ? (uint64_t)ms : 0, n}, out);
}

static bool read_between(struct evb_history *history, const char *from, const char *till)
{
    struct evb_partition *part = history->redis.part;
    struct evb_stream *stream = evb_redis_stream(&part->redis);
    struct evb_asks *asks = evb_redis_commands(&part->redis);
    const struct evb_query *query = &history->query;
    struct evb_query_hints hints;
    evb_query_hints(query, &hints);
    const struct evb_filter filter = {part->prefix,   query->pattern, hints.id, hints.correlation,
                                      hints.earliest, hints.latest,   0,        0};
    const struct evb_letters letters = {.stored = history->redis.stored,
                                        .from = from,
                                        .till = till,
                                        .group = query->group ? query->group : "",
                                        .id = query->id ? query->id : "",
                                        .filter = &filter};
    if (query->waiting)
        return evb_stream_waiting(stream, asks, from, till, REDIS_PAGE, &filter, on_page, history);
    if (query->dead)
        return evb_stream_letters(stream, asks, &letters, on_page, history);
    return evb_stream_read(stream, asks, from, till, true, REDIS_PAGE, &filter, on_page, history);
}

/* True: the command was sent. The id of an entry in the dead-letter store is not the event's
 * position, but is never older than that position. */
static bool read_page(struct evb_history *history)
{
    struct evb_redis *redis = &history->redis.part->redis;
    const struct evb_moment *since = &history->query.since, *until = &history->query.until;
    int64_t ahead_ms = evb_clock_us() / 1000 - evb_redis_now_ms(redis);
    char from[EVB_POSITION_TEXT] = "+", till[EVB_POSITION_TEXT] = "-";
    bool past = !history->query.waiting && !history->query.dead; /* ages apply to positions */
    if (!evb_position_is_none(history->redis.from))
        evb_position_write(history->redis.from, from);
    else if (history->query.until_age && past)
        put_bound(from, until->ms - ahead_ms + 1, 0);
    else if (until->kind == EVB_MOMENT_POSITION && !history->redis.stored)
        put_bound(from, until->ms, history->query.waiting ? UINT32_MAX : until->n);
    if (since->kind == EVB_MOMENT_POSITION)
        put_bound(till, since->ms, history->redis.stored ? 0 : since->n);
    else if (history->query.since_age && past)
        put_bound(till, since->ms - ahead_ms, 0);
    else if (since->kind == EVB_MOMENT_TIME)
        put_bound(till, since->ms - ahead_ms - SINCE_SKEW_MS, 0);
    history->query.ahead_ms = ahead_ms;
    return evb_partition_is_ready(history->redis.part) && read_between(history, from, till);
}

/* A query that has already read a page rejoins the first TURNS; a new query goes last. */
static void wait_for_turn(struct evb_history *history)
{
    struct evb_node *list = &queries_of(history->op.bus)->turns, *behind = list;
    if (!evb_position_is_none(history->redis.from)) {
        behind = list->next;
        for (int i = 1; i < TURNS && behind != list; i++)
            behind = behind->next;
    }
    evb_list_insert(behind, &history->redis.turn);
}

static void redis_ask(struct evb_history *history)
{
    struct evbus *bus = history->op.bus;
    struct evb_queries *queries = queries_of(bus);
    history->busy = true;
    if (queries->reads)
        wait_for_turn(history);
    else if (read_page(history))
        queries->reads = true;
    else
        history_page(history, away(bus, false), true);
}

/* Starts the next waiting query's page. Queries that have ended meanwhile are skipped. */
static void next_turn(struct evbus *bus)
{
    struct evb_queries *queries = queries_of(bus);
    queries->reads = false;
    while (!queries->reads && !evb_list_empty(&queries->turns)) {
        struct evb_history *next =
            evb_container(queries->turns.next, struct evb_history, redis.turn);
        evb_list_remove(&next->redis.turn);
        history_go(next);
    }
}

/* Counts an event that exceeds event.max.bytes, if the result would have had it. An envelope that
 * the connection has cut cannot be read, but has passed the script's filter. 0 or EVBUS_ENOMEM. */
static int count_omitted(struct evb_history *history, const struct evb_reply *const entry[3],
                         const struct evb_moment *at)
{
    size_t prefix = history->redis.part->prefix_length;
    evbus_event *event = NULL;
    const char *why;
    if (!entry[2]->cut &&
        evb_codec_read(entry[2]->text, entry[2]->length, entry[1]->text + prefix,
                       entry[1]->length - prefix, SIZE_MAX, 0, &event, &why) == EVBUS_ENOMEM)
        return evb_fail_memory();

    bool matches =
        !event || evb_query_wants(&history->query, event, history->query.waiting ? NULL : at);
    int64_t time_us = event ? event->time_us : at->ms * 1000;
    if (matches && !evb_found_has(&history->found, history->query.limit, time_us))
        history->found.omitted++;
    evbus_event_unref(event);
    return 0;
}

static int take(struct evb_history *history, const struct evb_reply *const entry[3],
                struct evb_position at)
{
    const struct evb_moment moment = {.kind = EVB_MOMENT_POSITION, .ms = (int64_t)at.ms, .n = at.n};
    size_t prefix = history->redis.part->prefix_length;
    if (entry[1]->length <= prefix ||
        !evb_query_wants_type(&history->query, entry[1]->text + prefix, entry[1]->length - prefix))
        return 0;
    evbus_event *event;
    bool waits = history->query.waiting; /* a scheduled event has no position yet */
    bool unkept =
        history->redis.stored && !evb_codec_position(entry[2]->text, entry[2]->length, &at);
    int rc = waits || unkept
                 ? evb_receive_decode(history->redis.part, entry[1], entry[2], &event)
                 : evb_receive_decode_entry(history->redis.part, at, entry[1], entry[2], &event);
    if (rc == EVBUS_ETOOBIG)
        return count_omitted(history, entry, &moment);
    int64_t origin_ms = event ? evb_query_origin_ms(&history->query, event) : 0;
    if (origin_ms)
        history->redis.origin_ms = origin_ms < moment.ms ? origin_ms : moment.ms;
    if (event && unkept)
        event->origin = EVBUS_ORIGIN_REPLAY;
    return event                ? history_take(history, event, waits ? NULL : &moment)
           : rc == EVBUS_ENOMEM ? rc
                                : 0;
}

static struct evb_position before(struct evb_position at)
{
    return at.n ? (struct evb_position){at.ms, at.n - 1}
                : (struct evb_position){at.ms - 1, UINT64_MAX};
}

/* Adds the entries of a page to the query. 1: this was the last page; 0: more follow; or an
 * error. */
static int take_page(struct evb_history *history, const struct evb_reply *reply)
{
    struct evb_position *from = &history->redis.from, at = *from;
    bool older = false; /* the page made progress; otherwise it is the last */
    for (size_t i = EVB_PAGE_HEAD; i < reply->count; i += 3) {
        const struct evb_reply *const entry[] = {reply->item[i], reply->item[i + 1],
                                                 reply->item[i + 2]};
        if (!evb_position_read(entry[0]->text, entry[0]->length, &at) || evb_position_is_none(at) ||
            (!history->query.dead && !evb_position_is_none(*from) &&
             evb_position_compare(at, *from) > 0))
            continue;
        *from = before(at);
        older = true;
        int rc = take(history, entry, at);
        if (rc != 0)
            return rc;
    }
    struct evb_position looked; /* the script has examined the entries down to this one */
    if (evb_position_read(reply->item[2]->text, reply->item[2]->length, &looked) &&
        !evb_position_is_none(looked) &&
        (history->query.dead || evb_position_is_none(*from) ||
         evb_position_compare(looked, *from) <= 0)) {
        at = looked;
        *from = before(at);
        older = true;
    }
    return !older || strcmp(reply->item[0]->text, "more") != 0 ||
           (int64_t)at.ms < history->redis.origin_ms - NEWEST_SKEW_MS ||
           evb_found_has(&history->found, history->query.limit,
                         ((int64_t)at.ms + NEWEST_SKEW_MS) * 1000);
}

/* Moves to the dead-letter store or to the next partition. False: nothing is left to read. Dead
 * letters move from the history into the store, so reading the store second misses none. */
static bool go_to_next(struct evb_history *history)
{
    struct evb_redis_page *page = &history->redis;
    page->stored = history->query.dead && !page->stored;
    if (!page->stored && page->part == page->last_part)
        return false;
    page->part += !page->stored;
    page->from = (struct evb_position){0, 0};
    evb_found_next(&history->found);
    return true;
}

static void on_page(const struct evb_reply *reply, void *user)
{
    struct evb_history *history = user;
    struct evbus *bus = history->op.bus;
    int rc = 0;
    history->writes.waited = false;
    if (!reply) {
        rc = away(bus, true);
    } else if (history->op.finished) {
        rc = 0;
    } else if (reply->kind == EVB_REPLY_ERROR) {
        rc = refused(history, reply->text);
    } else if (!evb_stream_is_page(reply)) {
        rc = refused(history, "the reply is not a page of entries");
    } else {
        evb_count(&bus->metrics, EVB_COUNT_query_pages, 1);
        rc = take_page(history, reply);
    }
    history_page(history, rc < 0 ? rc : 0, rc == 1 && !go_to_next(history));
    next_turn(bus);
}

/* ---- running a query ---- */

static struct evb_history *history_of(struct evb_op *op)
{
    return evb_container(op, struct evb_history, op);
}

static void fini(struct evb_op *op)
{
    evb_found_fini(&history_of(op)->found);
    evb_query_fini(&history_of(op)->query);
    atomic_fetch_sub(&queries_of(op->bus)->count, 1);
}

static void notify(struct evb_op *op, int error, void *list)
{
    history_of(op)->fn(list, error, op->user);
}

static void discard(struct evb_op *op, int error, void *list)
{
    (void)op;
    (void)error;
    evbus_list_free(list);
}

/* Delivers the result, once. A busy query is freed later, by its pending job or page. */
static void end(struct evb_history *history, int error)
{
    evbus_list *list = NULL;
    if (error == 0)
        list = evb_found_list(&history->found, history->query.limit,
                              history->asks_both || history->query.dead);
    if (error == 0 && !list)
        error = evbus_last_code();
    evb_op_finish(&history->op, error, list);
    if (!history->busy)
        evb_op_free(&history->op);
}

static int closed(void)
{
    return evb_fail(EVBUS_ECLOSED, "the bus was closed before the query was answered");
}

/* Requests the next page, unless the query has finished or timed out, or the bus is closed. */
static void history_go(struct evb_history *history)
{
    history->busy = false;
    if (history->op.finished)
        evb_op_free(&history->op);
    else if (atomic_load(&history->op.bus->state) == EVB_BUS_CLOSED)
        end(history, closed());
    else if (evb_op_is_abandoned(&history->op))
        end(history, EVBUS_ETIMEDOUT);
    else if (history->in_ring)
        local_ask(history);
    else
        redis_ask(history);
}

/* Each page after the first is a separate job, so that other work on the loop can run. */
static void go_on(struct evb_job *job)
{
    history_go(evb_container(job, struct evb_history, op.job));
}

static void start(struct evb_op *op)
{
    evb_list_push(&queries_of(op->bus)->list, &op->node);
    op->job.run = go_on;
    if (!evb_own_writes_wait(&history_of(op)->writes))
        history_go(history_of(op));
}

static void resume(struct evb_own_writes *writes)
{
    history_go(evb_container(writes, struct evb_history, writes));
}

/* Ends a page. `error` is 0, or an error whose message is set. `last`: the source has no more
 * pages. May free the query. */
static void history_page(struct evb_history *history, int error, bool last)
{
    history->busy = false;
    if (history->op.finished) {
        evb_op_free(&history->op);
        return;
    }
    if (error == EVBUS_EAWAY && atomic_load(&history->op.bus->state) != EVB_BUS_OPEN)
        error = closed(); /* closing the bus caused the disconnection */
    if (error != 0 || (last && !(history->in_ring && history->asks_both))) {
        end(history, error);
        return;
    }
    if (last) {
        evb_found_next(&history->found);
        history->in_ring = false;
    }
    history->busy = true;
    evb_loop_post(&history->op.bus->loop, &history->op.job);
}

static int open_queries(struct evbus *bus)
{
    evb_list_init(&queries_of(bus)->list);
    evb_list_init(&queries_of(bus)->turns);
    return 0;
}

static bool close_queries(struct evbus *bus, enum evb_close_phase phase)
{
    const struct evb_node *list = &queries_of(bus)->list;
    while (phase == EVB_CLOSE_FAIL && !evb_list_empty(list))
        end(evb_container(list->next, struct evb_history, op.node), closed());
    EVB_LIST_EACH(list, node) /* other queries were sent before the events that were flushed */
        if (phase == EVB_CLOSE_SETTLE &&
            evb_container(node, struct evb_history, op.node)->writes.waited)
            return false;
    return true;
}

const struct evb_feature evb_feature_history = {
    .state = sizeof(struct evb_queries), .open = open_queries, .close = close_queries};

/* ---- API entry points ---- */

/* 0, or EVBUS_ENOTSUP: this bus has none of the sources that the query names. */
static int choose_sources(struct evb_history *history)
{
    const char *no_ring = history->query.source == EVB_SOURCE_REDIS ? "" : local_lacks(history);
    const char *no_redis = history->query.source == EVB_SOURCE_LOCAL ? "" : redis_lacks(history);
    if (no_ring && no_redis)
        return evb_fail(EVBUS_ENOTSUP, "%s%s%s", no_ring, *no_ring && *no_redis ? "; " : "",
                        no_redis);
    history->found.by_position = history->query.order == EVB_QUERY_BY_POSITION && !no_redis;
    history->found.is_slice = history->query.after.kind != EVB_MOMENT_NOW;
    history->in_ring = !no_ring && !history->found.by_position;
    history->asks_both = history->in_ring && !no_redis;
    history->op.needs_redis = !no_redis;
    return 0;
}

static struct evb_history *history_new(struct evbus *bus, const char *text)
{
    static const struct evb_op_type type = {start, notify, discard, fini};
    struct evb_history *history = evb_op_new(bus, &type, sizeof *history);
    if (!history)
        return NULL;
    evb_list_init(&history->redis.turn);
    if (atomic_fetch_add(&queries_of(bus)->count, 1) >= WAITING_MOST) {
        evb_fail(EVBUS_EFULL, "%d queries of history wait for their answers", WAITING_MOST);
    } else if (evb_query_read(&history->query, bus, text) == 0 && choose_sources(history) == 0) {
        const char *pattern = history->query.pattern;
        struct evb_partition *part =
            pattern ? evb_partition_of_pattern(bus->partition, pattern, strlen(pattern)) : NULL;
        history->redis.part = part ? part : bus->partition;
        history->redis.last_part = part ? part : &bus->partition[bus->partition->count - 1];
        history->writes.first = history->op.needs_redis ? history->redis.part : NULL;
        history->writes.last = history->redis.last_part;
        history->writes.resume = resume;
        history->op.writes = &history->writes;
        return history;
    }
    evb_op_free(&history->op);
    return NULL;
}

int evbus_history_async(evbus *bus, const char *query, evbus_list_fn fn, void *user)
{
    int rc = evb_bus_check(bus, false);
    if (rc == 0 && !fn)
        rc = evb_fail(EVBUS_EINVAL, "evbus_history_async: no function to call (NULL)");
    if (rc != 0)
        return rc;
    struct evb_history *history = history_new(bus, query);
    if (!history)
        return evbus_last_code();
    history->fn = fn;
    history->op.user = user;
    return evb_op_post(&history->op);
}

/* With timeout 0, only the local ring can be read, on the calling thread. */
static evbus_list *look_once(struct evb_history *history)
{
    evbus_list *list = NULL;
    int rc = 1;
    if (!history->in_ring || history->asks_both)
        rc = evb_fail(EVBUS_ETIMEDOUT,
                      "Redis cannot answer within 0 ms: pass a timeout, or use source=local");
    while (rc > 0)
        rc = local_page(history);
    if (rc == 0)
        list = evb_found_list(&history->found, history->query.limit, false);
    evb_op_free(&history->op);
    return list;
}

static evbus_list *ask_and_wait(struct evbus *bus, const char *query, int timeout_ms)
{
    struct evb_caller caller;
    if (evb_bus_check(bus, false) != 0 || evb_bus_may_wait(bus, "evbus_history", timeout_ms) != 0)
        return NULL;
    struct evb_history *history = history_new(bus, query);
    if (!history || timeout_ms == 0)
        return history ? look_once(history) : NULL;
    if (evb_op_run(&history->op, &caller, timeout_ms) == EVBUS_ETIMEDOUT)
        evb_fail(EVBUS_ETIMEDOUT, "no answer to the query within %d ms (%s)", timeout_ms,
                 caller.why);
    return caller.value;
}

evbus_list *evbus_history(evbus *bus, const char *query, int timeout_ms)
{
    evbus_list *list = ask_and_wait(bus, query, timeout_ms);
    return list ? list : evb_none(EVB_NO_LIST);
}
