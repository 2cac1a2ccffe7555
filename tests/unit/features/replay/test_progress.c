/*
 * test_progress.c - a seeded model test of a subscription's progress. Publishers, a history with
 * trims and rollbacks, resends, a bus that lags behind the history, a slow consumer, lost leases and
 * restarts are simulated in memory. EVB_TEST_SEED selects other histories.
 */
#include "event/event.h"
#include "features/replay/progress.h"
#include "harness/check.h"
#include "harness/failing.h"
#include "harness/suite.h"
#include <stdio.h>
#include <stdlib.h>

enum { PUBLISHERS = 3, EVENTS = 120, ENTRIES = 1024, STEPS = 400, HISTORIES = 3000 };
enum kind { LAGGING, FROM_ALL, DURABLE, LEADER, KINDS };

struct fact { /* about one event */
    bool wanted, bus_had, excused;
    int handled; /* by all processes */
    int by_whom; /* the last process that began it */
};

struct entry {
    struct evb_position at;
    int publisher, seq;
};

struct queued {
    struct entry entry;
    int term;
    bool begun;
};

static struct world {
    enum kind kind;
    unsigned seed, random;
    struct fact facts[PUBLISHERS][EVENTS + 1];
    int published[PUBLISHERS], sent[PUBLISHERS]; /* `sent` goes back in a rollback */
    int forgotten[PUBLISHERS];                   /* events up to here cannot be resent */

    struct entry history[ENTRIES];
    int first, end; /* indexes; an entry's number is its index + 1 */
    uint64_t now_ms;
    struct evb_position saved[ENTRIES + 1]; /* the checkpoint in Redis, by the history's length */

    struct evb_cursor bus_cursor;
    int bus_next;        /* index of the next entry that the bus receives */
    int bus_recovers_to; /* those before it are read, not live */
    bool connected;

    struct evb_progress progress;
    int process, term, reading; /* `reading`: index of the next entry, or -1 */
    struct queued backlog[8];
    int queued, size, last_begun[PUBLISHERS];
} w;

#define MUST(condition)                                                                            \
    ((condition) ? (void)0 : ck_abort_msg("kind %d, seed %u: %s", w.kind, w.seed, #condition))

static int below(int limit)
{
    return (int)((unsigned)rand_r(&w.random) / 16 % (unsigned)limit);
}

static struct fact *fact_of(struct entry entry)
{
    return &w.facts[entry.publisher][entry.seq];
}

static bool is_settled(const struct fact *fact)
{
    return !fact->wanted || fact->handled || fact->excused;
}

static evbus_event event_of(struct entry entry, int origin)
{
    static const char *const nodes[] = {"aaaaaaaaaaaaaaaa", "bbbbbbbbbbbbbbbb", "cccccccccccccccc"};
    return (evbus_event){.origin = (uint8_t)origin,
                         .node = {nodes[entry.publisher], EVB_NODE_LENGTH},
                         .seq = (uint64_t)entry.seq,
                         .position = entry.at};
}

static uint64_t key_of(struct entry entry)
{
    evbus_event event = event_of(entry, EVBUS_ORIGIN_REDIS);
    return evb_seen_key(&event);
}

/* ---- Redis and the publishers ---- */

static void publish(int publisher)
{
    if (w.sent[publisher] == EVENTS || w.end == ENTRIES)
        return;
    struct entry entry = {{++w.now_ms, (uint64_t)w.end + 1}, publisher, ++w.sent[publisher]};
    if (entry.seq > w.published[publisher]) {
        w.published[publisher] = entry.seq;
        fact_of(entry)->wanted = below(4) > 0;
    }
    w.history[w.end++] = entry;
    w.saved[w.end] = w.saved[w.end - 1];
}

static void disconnect(void)
{
    w.connected = false;
    if (w.progress.checkpoints || w.progress.state != EVB_PROGRESS_LIVE)
        evb_progress_disconnect(&w.progress);
    if (w.kind == DURABLE || (w.kind == LEADER && below(2))) /* a Cluster keeps leases elsewhere */
        evb_progress_pause(&w.progress);
}

/* Publishers resend what is lost, except for some that has left their window. */
static void fail_over(void)
{
    disconnect();
    for (int fork = w.end - below(30); w.end > fork && w.end > 1; w.end--)
        w.sent[w.history[w.end - 1].publisher] = w.history[w.end - 1].seq - 1;
    w.first = w.first < w.end ? w.first : w.end - 1; /* trimming is rolled back, too */
    for (int i = 0; i < PUBLISHERS; i++) {
        if (w.sent[i] < w.published[i] && w.sent[i] >= w.forgotten[i] && below(4) == 0)
            w.forgotten[i] = w.sent[i] + 1;
        w.sent[i] = w.sent[i] < w.forgotten[i] ? w.forgotten[i] : w.sent[i];
    }
}

static void trim(void)
{
    int limit = w.connected ? w.bus_next : w.end;
    for (int first = w.first + below(20); w.first < first && w.first < limit - 1; w.first++)
        fact_of(w.history[w.first])->excused = true;
}

/* As the reader does: the index after the newest step that the history has. */
static int seek(struct evb_cursor *cursor, bool *rolled_back)
{
    struct evb_step steps[EVB_STEPS];
    size_t count = evb_cursor_steps(cursor, steps);
    *rolled_back = false;
    for (size_t i = 0; i < count; i++) {
        int index = (int)steps[i].at.n - 1;
        if (index >= w.first && index < w.end && w.history[index].at.ms == steps[i].at.ms) {
            if (*rolled_back)
                evb_cursor_move(cursor, steps[i].at);
            return index + !cursor->missed;
        }
        if (steps[i].at.ms < w.history[w.first].at.ms && i == 0)
            return w.first;
        *rolled_back = true;
    }
    if (*rolled_back)
        evb_cursor_set_time(cursor, "", 0);
    return w.first;
}

/* ---- the subscription ---- */

static void stop_reading(struct evb_progress *progress)
{
    (void)progress;
    w.reading = -1;
}

static bool has_bus_events(struct evb_progress *progress)
{
    (void)progress;
    return w.connected && w.bus_next >= w.bus_recovers_to;
}

static bool enqueue(evbus_event *event, void *entry)
{
    (void)event;
    if (w.queued == w.size)
        return false;
    w.backlog[w.queued++] = (struct queued){*(struct entry *)entry, w.term, false};
    return true;
}

static enum evb_taken offer(struct entry entry, evbus_event *event, enum evb_progress_source source)
{
    bool starves = below(50) == 0;
    if (starves)
        failing_at(below(2), false);
    enum evb_taken taken = evb_progress_offer(&w.progress, event, source, enqueue, &entry);
    if (starves)
        failing_off();
    return taken;
}

static void read_one(void)
{
    struct evb_progress *progress = &w.progress;
    bool rolled_back;
    if (!w.connected || progress->state == EVB_PROGRESS_PAUSED || evb_progress_is_live(progress))
        return;
    if (!progress->cursor.known)
        evb_progress_start(progress, &(struct evb_checkpoint){{0, 0}, ""});
    if (w.reading < 0) {
        w.reading = seek(&progress->cursor, &rolled_back);
        if (rolled_back)
            evb_progress_roll_back(progress, progress->cursor.at, 0);
        else if (w.reading == w.first && w.first > 0)
            evb_progress_expect_duplicates(progress);
    }
    w.reading = w.reading < w.first ? w.first : w.reading;
    if (w.reading == w.end) {
        struct evb_position end = w.history[w.end - 1].at;
        evb_cursor_move(&progress->cursor, end);
        evb_progress_join(progress, end);
        return;
    }
    struct entry entry = w.history[w.reading];
    evbus_event event = event_of(entry, EVBUS_ORIGIN_REPLAY);
    if (!fact_of(entry)->wanted)
        evb_progress_skip(progress, entry.at);
    else if (offer(entry, &event, EVB_PROGRESS_STORED) != EVB_TAKEN)
        return;
    evb_cursor_move(&progress->cursor, entry.at);
    w.reading++;
}

static void save(void)
{
    struct evb_position at;
    if (!w.connected || !w.progress.checkpoints || !evb_progress_checkpoint(&w.progress, &at))
        return;
    w.saved[w.end] = at;
    int index = (int)at.n - 1;
    if (index < 0 || at.ms < w.history[w.first].at.ms)
        return;
    MUST(index < w.end && w.history[index].at.ms == at.ms); /* never a rolled-back position */
    for (int i = w.first; i <= index; i++)
        MUST(is_settled(fact_of(w.history[i])));
}

static void acquire(void)
{
    struct evb_checkpoint saved = {w.saved[w.end], ""};
    if (w.connected)
        evb_progress_resume(&w.progress, saved.at.n ? &saved : NULL);
}

static void lose_lease(void)
{
    if (w.kind != LEADER)
        return;
    w.term++;
    evb_progress_pause(&w.progress);
    evb_progress_recall(&w.progress);
}

/* ---- the consumer: handlers begin in order and finish in any order ---- */

static void dequeue(int index)
{
    memmove(&w.backlog[index], &w.backlog[index + 1],
            (size_t)(--w.queued - index) * sizeof *w.backlog);
}

static void begin_handler(void)
{
    int index = 0;
    while (index < w.queued && w.backlog[index].begun)
        index++;
    if (index == w.queued)
        return;
    struct queued *next = &w.backlog[index];
    struct entry entry = next->entry;
    if (w.kind == LEADER &&
        (next->term != w.term || !evb_progress_begin(&w.progress, key_of(entry)))) {
        dequeue(index);
        return;
    }
    MUST(fact_of(entry)->by_whom != w.process);      /* no duplicate in one process */
    MUST(entry.seq > w.last_begun[entry.publisher]); /* in publishing order */
    fact_of(entry)->by_whom = w.process;
    w.last_begun[entry.publisher] = entry.seq;
    next->begun = true;
}

static void finish_handler(void)
{
    int index = below(3);
    if (index >= w.queued || !w.backlog[index].begun)
        return;
    fact_of(w.backlog[index].entry)->handled++;
    evb_progress_complete(&w.progress, key_of(w.backlog[index].entry));
    dequeue(index);
}

/* ---- the bus ---- */

static void reconnect(void)
{
    bool rolled_back;
    if (w.connected)
        return;
    w.connected = true;
    w.bus_next = seek(&w.bus_cursor, &rolled_back);
    w.bus_recovers_to = w.end;
    if (rolled_back || w.bus_next == w.first)
        evb_progress_expect_duplicates(&w.progress);
}

/* A second matching pattern brings a second copy. */
static void receive(void)
{
    if (!w.connected || w.bus_next == w.end)
        return;
    bool recovered = w.bus_next < w.bus_recovers_to;
    struct entry entry = w.history[w.bus_next++];
    struct fact *fact = fact_of(entry);
    evbus_event event = event_of(entry, recovered ? EVBUS_ORIGIN_REPLAY : EVBUS_ORIGIN_REDIS);
    if (!recovered)
        evb_cursor_hear(&w.bus_cursor, entry.at, evb_seen_print(&event));
    for (int copies = 1 + below(2); fact->wanted && copies > 0; copies--) {
        enum evb_progress_source source = fact->bus_had ? EVB_PROGRESS_REPEAT : EVB_PROGRESS_FRESH;
        if (evb_progress_is_live(&w.progress) && offer(entry, &event, source) != EVB_TAKEN)
            evb_progress_fall_behind(&w.progress, &event);
        fact->bus_had = true;
    }
    if (recovered)
        evb_cursor_move(&w.bus_cursor, entry.at);
}

static void heartbeat(void)
{
    if (!w.connected || w.bus_next < w.end)
        return;
    evb_cursor_prove(&w.bus_cursor, &(struct evb_stream_facts){.last = w.history[w.end - 1].at});
    if (w.progress.state == EVB_PROGRESS_JOINED)
        evb_progress_follow_bus(&w.progress);
}

static void start_process(void)
{
    static const struct evb_progress_hooks hooks = {stop_reading, has_bus_events, NULL, NULL};
    static const enum evb_progress_state states[] = {EVB_PROGRESS_LIVE, EVB_PROGRESS_SEEKING,
                                                     EVB_PROGRESS_PAUSED, EVB_PROGRESS_PAUSED};
    evb_progress_init(&w.progress, states[w.kind], &w.bus_cursor, &hooks);
    evb_cursor_set(&w.bus_cursor, "", w.history[w.end - 1].at);
    w.bus_next = w.bus_recovers_to = w.end;
    w.connected = true;
    w.reading = -1;
    w.queued = 0;
    w.process++;
    memset(w.last_begun, 0, sizeof w.last_begun);
    for (int i = 0; i < PUBLISHERS * (EVENTS + 1); i++)
        w.facts[i / (EVENTS + 1)][i % (EVENTS + 1)].bus_had = false;
}

static void crash(void)
{
    if (!w.progress.checkpoints)
        return;
    evb_progress_fini(&w.progress);
    start_process();
}

/* ---- histories ---- */

static void publish_any(void)
{
    publish(below(PUBLISHERS));
}

/* Everything that is possible without new events, so that the subscription is often live. */
static void settle(void)
{
    reconnect();
    acquire();
    for (int i = 0; i < 50 && !evb_progress_is_live(&w.progress); i++) {
        read_one();
        begin_handler();
        finish_handler();
    }
}

static void act(bool faults)
{
    static const struct {
        void (*act)(void);
        int weight;
    } acts[] = {{receive, 40},     {read_one, 50}, {begin_handler, 30}, {finish_handler, 50},
                {reconnect, 8},    {acquire, 8},   {heartbeat, 6},      {save, 8}, /* 200 */
                {publish_any, 45}, {fail_over, 3}, {disconnect, 2},     {trim, 1},
                {lose_lease, 3},   {crash, 1},     {settle, 10}};
    int lot = below(faults ? 265 : 200);
    size_t i = 0;
    while ((lot -= acts[i].weight) >= 0)
        i++;
    acts[i].act();
}

static bool is_at_rest(void)
{
    return w.connected && w.progress.state == EVB_PROGRESS_LIVE && w.bus_next == w.end && !w.queued;
}

static void run_history(enum kind kind, unsigned seed)
{
    w = (struct world){.kind = kind, .seed = seed, .random = seed, .now_ms = 1000};
    w.size = 1 + below((int)EVB_COUNT(w.backlog));
    publish(0);
    fact_of(w.history[0])->wanted = false;
    start_process();
    for (int i = 0; i < STEPS; i++)
        act(true);
    for (int i = 0; i < PUBLISHERS; i++)
        while (w.sent[i] < w.published[i])
            publish(i);
    for (int i = 0; !is_at_rest(); i++) {
        MUST(i < 100 * STEPS);
        act(false);
    }
    for (int i = 0; i < w.end; i++)
        MUST(is_settled(fact_of(w.history[i])));
    heartbeat();
    save();
    MUST(!w.progress.checkpoints || w.saved[w.end].n == (uint64_t)w.end); /* nothing to repeat */
    evb_progress_fini(&w.progress);
}

START_TEST(no_loss_no_duplicate_and_a_safe_checkpoint)
{
    const char *seed = getenv("EVB_TEST_SEED");
    unsigned first = seed ? (unsigned)strtoul(seed, NULL, 10) : 0;
    for (unsigned i = 0; i < (unsigned)suite_scaled(HISTORIES); i++)
        run_history(_i, first + i);
}
END_TEST

static bool count(evbus_event *event, void *counter)
{
    (void)event;
    return ++*(int *)counter;
}

START_TEST(a_forged_number_hides_nothing)
{
    int delivered = 0;
    w = (struct world){.kind = LAGGING};
    publish(0);
    start_process();
    evbus_event event = event_of((struct entry){{2000, 2}, 0, 1000000}, EVBUS_ORIGIN_REDIS);
    evb_progress_offer(&w.progress, &event, EVB_PROGRESS_FRESH, count, &delivered);
    event.seq = 2;
    evb_progress_offer(&w.progress, &event, EVB_PROGRESS_FRESH, count, &delivered);
    ck_assert_int_eq(delivered, 2);
    evb_progress_fini(&w.progress);
}
END_TEST

static bool refuse(evbus_event *event, void *user)
{
    (void)event;
    (void)user;
    return false;
}

/* Messages can arrive before the bus has learned where the history ends. */
START_TEST(falling_behind_first_reads_from_that_event)
{
    struct evb_step steps[EVB_STEPS];
    w = (struct world){.kind = LAGGING};
    publish(0);
    start_process();
    w.bus_cursor = (struct evb_cursor){0};
    evbus_event event = event_of((struct entry){{2000, 120}, 0, 9}, EVBUS_ORIGIN_REDIS);
    ck_assert_int_eq(evb_progress_offer(&w.progress, &event, EVB_PROGRESS_FRESH, refuse, NULL),
                     EVB_NO_ROOM);
    evb_progress_fall_behind(&w.progress, &event);
    ck_assert_uint_eq(evb_cursor_steps(&w.progress.cursor, steps), 1);
    ck_assert_uint_eq(steps[0].at.n, 120);
    evb_progress_fini(&w.progress);
}
END_TEST

START_TEST(silent_publishers_are_forgotten)
{
    int delivered = 0;
    w = (struct world){.kind = LAGGING};
    publish(0);
    start_process();
    for (int i = 0; i < 2 * EVB_PROGRESS_PUBLISHERS; i++) {
        char node[EVB_NODE_LENGTH + 1];
        struct entry entry = {{1 + (uint64_t)i * EVB_SEEN_IDLE_MS, 2}, 0, 1};
        evbus_event event = event_of(entry, EVBUS_ORIGIN_REDIS);
        snprintf(node, sizeof node, "%016x", (unsigned)i);
        event.node.ptr = node;
        evb_progress_offer(&w.progress, &event, EVB_PROGRESS_FRESH, count, &delivered);
    }
    ck_assert_uint_eq(w.progress.publishers.count, EVB_PROGRESS_PUBLISHERS);
    evb_progress_fini(&w.progress);
}
END_TEST

START_TEST(rereading_across_a_long_pause_repeats_nothing)
{
    int delivered = 0;
    w = (struct world){.kind = LAGGING};
    publish(0);
    start_process();
    evbus_event before = event_of((struct entry){{1000, 2}, 0, 1}, EVBUS_ORIGIN_REPLAY);
    evbus_event after =
        event_of((struct entry){{3 * (uint64_t)EVB_SEEN_IDLE_MS, 3}, 1, 1}, EVBUS_ORIGIN_REPLAY);
    evb_progress_offer(&w.progress, &before, EVB_PROGRESS_STORED, count, &delivered);
    evb_progress_offer(&w.progress, &after, EVB_PROGRESS_STORED, count, &delivered);
    evb_progress_roll_back(&w.progress, (struct evb_position){999, 1}, 0);
    evb_progress_offer(&w.progress, &before, EVB_PROGRESS_STORED, count, &delivered);
    ck_assert_int_eq(delivered, 2);
    evb_progress_fini(&w.progress);
}
END_TEST

START_TEST(a_reread_skips_older_events_until_it_finds_a_later_one)
{
    int delivered = 0;
    struct evb_position at;
    w = (struct world){.kind = DURABLE};
    publish(0);
    start_process();
    evbus_event older = event_of((struct entry){{1000, 2}, 0, 1}, EVBUS_ORIGIN_REPLAY);
    evbus_event later = event_of((struct entry){{5000, 3}, 0, 2}, EVBUS_ORIGIN_REPLAY);
    evbus_event after_step = event_of((struct entry){{2000, 4}, 0, 3}, EVBUS_ORIGIN_REPLAY);
    evb_progress_start(&w.progress, &(struct evb_checkpoint){{4000, 0}, ""});
    evb_progress_roll_back(&w.progress, (struct evb_position){999, 1}, 4000);
    evb_progress_disconnect(&w.progress);

    evb_progress_offer(&w.progress, &older, EVB_PROGRESS_STORED, count, &delivered);
    ck_assert_int_eq(delivered, 0);
    ck_assert(evb_progress_checkpoint(&w.progress, &at));
    ck_assert_uint_eq(at.ms, 4000);
    evb_progress_offer(&w.progress, &later, EVB_PROGRESS_STORED, count, &delivered);
    evb_progress_offer(&w.progress, &after_step, EVB_PROGRESS_STORED, count, &delivered);
    ck_assert_int_eq(delivered, 2);
    evb_progress_fini(&w.progress);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("progress");
    TCase *tests = tcase_create("progress");
    tcase_add_checked_fixture(tests, failing_install, NULL);
    suite_set_timeout(tests, 60);
    tcase_add_loop_test(tests, no_loss_no_duplicate_and_a_safe_checkpoint, 0, KINDS);
    tcase_add_test(tests, a_forged_number_hides_nothing);
    tcase_add_test(tests, a_reread_skips_older_events_until_it_finds_a_later_one);
    tcase_add_test(tests, falling_behind_first_reads_from_that_event);
    tcase_add_test(tests, silent_publishers_are_forgotten);
    tcase_add_test(tests, rereading_across_a_long_pause_repeats_nothing);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
