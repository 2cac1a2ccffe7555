/*
 * test_flow.c - the invariants of flow.c and shortage.c (lib/DESIGN.md), in random simulations of
 * one subscription. In a storm, receivers hang and other publishers fill them; then it is calm.
 */
#include "base/clock.h"
#include "base/map.h"
#include "base/minmax.h"
#include "base/rand.h"
#include "config/config.h"
#include "fixtures/unit.h"
#include "local/follow_up.h"
#include "local/shortage.h"
#include <stdio.h>

enum { TICK_MS = 10, RECEIVERS = 3, JOBS = 16, WORKERS = 8, SIMULATIONS = 300 };
enum { LONG_TICKS = 200, STORM_TICKS = 1500, WAIT_TICKS = 20, END_TICKS = 200000 };
enum { IDLE_TICKS_MAX = 30, CALM_RUNS_MAX = 25, EVENT_BYTES = 100, CROWD = 1000 };
enum { TURN_TICKS_MAX = 30000 / TICK_MS, SLOW_WORLD_EVERY = 10 };

struct receiver {
    evbus_sub *sub;
    int events, capacity, drain_every, hangs_until;
    int arrivals; /* of all its events so far */
    bool limits_bytes;
};

struct view {             /* of a receiver, by one run */
    int events, arrivals; /* after its last publish call */
    bool has_rivals;      /* others have published between two calls */
    bool shows_rivals;    /* a call has found more events than the last one left */
};

struct job {
    int output[RECEIVERS], think_ticks;
    bool is_paced, is_oversized;
    bool hangs;         /* after its output, if it has any */
    bool gathers;       /* it publishes to all receivers at once, and repeats refused calls */
    bool logs;          /* it also publishes an event whose refusal it ignores */
    evbus_event *event; /* of the current delivery; NULL: it has ended */
    struct view views[RECEIVERS];
    int left[RECEIVERS], began, waited, runs, calm_runs;
};

static struct {
    uint32_t seed, dice;
    int tick, idle_ticks, workers, running_count, queued, open, longest_repeated_ticks;
    struct receiver receivers[RECEIVERS];
    struct job jobs[JOBS], *running[WORKERS], *queue[JOBS];
    evbus_sub *sub;
    struct evb_flow *flow;
    enum evb_flow_loss reported;
} world;

static evbus_event *outputs[RECEIVERS], *log_line;
static char ids[JOBS][16];
static int redeliveries, burials;

static int below(int limit)
{
    return (int)(roll(&world.dice) % (uint32_t)limit);
}

static void fill_from_seed(void *bytes, size_t length)
{
    for (size_t i = 0; i < length; i++)
        ((unsigned char *)bytes)[i] = (unsigned char)below(256);
}

static void expect(bool holds, const char *what)
{
    if (!holds)
        ck_abort_msg("EVB_TEST_SEED=%u, tick %d: %s", world.seed, world.tick, what);
}

/* ---- the bus ---- */

static int64_t simulated_us(void)
{
    return (world.tick + INT64_C(1000)) * TICK_MS * 1000;
}

static struct evb_fill measure(struct evb_obstacle obstacle)
{
    const struct receiver *r = obstacle.backlog->user;
    int64_t events = r->events, capacity = r->capacity;
    return (struct evb_fill){events, events * EVENT_BYTES, r->limits_bytes ? INT32_MAX : capacity,
                             r->limits_bytes ? capacity * EVENT_BYTES : INT32_MAX};
}

static void report(evbus_sub *sub, enum evb_flow_loss loss)
{
    (void)sub;
    world.reported = loss;
}

static bool drop_job(evbus *bus, struct evb_job *job) /* run_loop() does its work in every tick */
{
    (void)bus, (void)job;
    return false;
}

static void run_loop(void)
{
    evb_shortage_check_turn(world.flow);
    if (!world.flow->paused || evb_shortage_may_resume(world.flow))
        world.flow->resume_below = 0;
}

static bool publish(struct job *job, struct receiver *to, const evbus_event *event)
{
    struct evb_input *input = job->event->input;
    struct evb_obstacle obstacle = {world.sub->keeper, to->sub};
    struct view *view = &job->views[to - world.receivers];
    view->has_rivals |= view->arrivals && to->arrivals != view->arrivals;
    view->shows_rivals |= to->events > view->events;
    evb_shortage_note_publish(input, event, job->gathers ? EVBUS_NO_WAIT : 0);
    if (to->events == to->capacity) {
        evb_shortage_refuse(input, &(struct evb_refusal){.event = event, .obstacle = obstacle});
        return false;
    }
    view->events = ++to->events;
    view->arrivals = ++to->arrivals;
    if (input->run.is_counted)
        evb_shortage_count(input, obstacle, EVENT_BYTES);
    return true;
}

/* ---- jobs ---- */

/* The hashes of all ids end alike, so that the jobs compete for the same entries of `returning`. */
static void make_ids(void)
{
    for (int n = 0, found = 0; found < JOBS; n++) {
        size_t length = (size_t)snprintf(ids[found], sizeof *ids, "%d", n);
        found += (evb_hash(ids[found], length) & 0xfff8) == 0;
    }
}

static void deliver(struct job *job)
{
    const char *id = ids[job - world.jobs];
    job->event = evbus_event_new("job");
    if (evbus_event_set_id(job->event, id) != 0 || !evb_input_attach(job->event, world.sub))
        ck_abort_msg("%s", evbus_last_error());
    world.queue[world.queued++] = job;
}

static void start_next(void)
{
    struct job *job = world.running[world.running_count++] = world.queue[0];
    world.queued--;
    for (int i = 0; i < world.queued; i++)
        world.queue[i] = world.queue[i + 1];
    memcpy(job->left, job->output, sizeof job->left);
    memset(job->views, 0, sizeof job->views);
    job->began = world.tick;
    job->waited = world.idle_ticks = 0;
    job->runs++;
    job->calm_runs += world.tick > STORM_TICKS;
    expect(job->calm_runs <= CALM_RUNS_MAX, "an input repeats without end");
    evb_shortage_begin(job->event->input);
    evb_flow_count_calls(world.flow, 1);
}

/* One tick of the handler. EVB_ANSWER_NONE: it goes on. */
static enum evb_answer work(struct job *job)
{
    bool is_refused = false;
    int left = 0;
    if (world.tick - job->began < job->think_ticks)
        return EVB_ANSWER_NONE;
    for (int r = 0; r < RECEIVERS && (job->gathers || !left); r++) {
        bool has_room = true;
        for (int n = 0; has_room && job->left[r] && (n == 0 || !job->is_paced); n++) {
            has_room = publish(job, &world.receivers[r], outputs[r]);
            job->left[r] -= has_room;
        }
        is_refused = is_refused || !has_room;
        left += job->left[r];
    }
    if (is_refused && (!job->gathers || ++job->waited > WAIT_TICKS))
        return EVB_ANSWER_FAILED;
    if (left || job->hangs)
        return EVB_ANSWER_NONE;
    if (job->logs)
        publish(job, &world.receivers[0], log_line);
    return EVB_ANSWER_HANDLED;
}

/* The exception to the second invariant: others have helped to fill a receiver, but only ever
 * replaced events that it had handled. The seed 44202 shows it. */
static bool had_hidden_rivals(const struct job *job)
{
    for (int r = 0; r < RECEIVERS; r++) {
        const struct view *view = &job->views[r];
        if (view->events == world.receivers[r].capacity && view->has_rivals && !view->shows_rivals)
            return true;
    }
    return false;
}

static void end_run(struct job *job, enum evb_answer answer)
{
    struct evb_input *input = job->event->input;
    evb_flow_count_calls(world.flow, -1);
    world.reported = EVB_FLOW_NO_LOSS;
    bool returns = evb_shortage_excuses(input, &(struct evb_result){.answer = answer});
    if (answer == EVB_ANSWER_FAILED && !returns) {
        bool was_short = world.reported != EVB_FLOW_NO_LOSS;
        expect(was_short, "required output counts as optional");
        expect(job->is_oversized || had_hidden_rivals(job),
               "an input that fits has lost an attempt");
        burials++;
    }
    if (answer == EVB_ANSWER_HANDLED)
        evb_input_await(input, NULL);
    evb_input_close(input);
    evbus_event_unref(job->event);
    job->event = NULL;
    if (returns && world.tick - job->began > world.longest_repeated_ticks)
        world.longest_repeated_ticks = world.tick - job->began;
    redeliveries += returns;
    world.open -= !returns && !job->hangs;
    if (returns)
        deliver(job);
}

/* ---- the simulation ---- */

static void make_job(struct job *job, bool may_hang)
{
    job->hangs = may_hang && below(4) == 0;
    job->is_oversized = !job->hangs && below(4) == 0;
    job->think_ticks = below(5) ? below(4) : below(LONG_TICKS);
    if (world.seed % SLOW_WORLD_EVERY == 0 && below(3) == 0)
        job->think_ticks = below(2 * TURN_TICKS_MAX);
    job->is_paced = below(3) == 0;
    job->gathers = below(3) == 0;
    job->logs = below(2);
    for (int r = 0; r < RECEIVERS; r++)
        job->output[r] = below(2) ? 0 : 1 + below(world.receivers[r].capacity);
    if (job->is_oversized)
        job->output[below(RECEIVERS)] = 100;
    else if (job->is_paced && world.receivers[0].drain_every == 0)
        job->output[0] = 100; /* it fits, because the receiver keeps up */
    world.open += !job->hangs;
    deliver(job);
}

static void make_world(uint32_t seed)
{
    static _Atomic int64_t reserved;
    static struct evb_flows flows = {
        .reserved = &reserved, .post = drop_job, .report = report, .measure = measure};
    memset(&world, 0, sizeof world);
    world.seed = seed;
    world.dice = seed * 2654435761U | 1;
    evb_rand_set(fill_from_seed);
    world.workers = 1 + below(WORKERS);
    world.sub = evb_sub_new();
    world.sub->keeper = &world;
    world.sub->lanes = evb_lanes_new("none", JOBS, INT32_MAX, EVB_FULL_DROP_NEWEST);
    world.sub->lanes->width = world.workers;
    ck_assert(!evb_sub_make_extra(world.sub) && !evb_sub_make_flow(world.sub, &flows, false));
    world.flow = world.sub->extra->flow;
    for (struct receiver *r = world.receivers; r < world.receivers + RECEIVERS; r++) {
        r->sub = evb_sub_new();
        r->sub->user = r;
        r->capacity = 4 + below(20);
        r->drain_every = below(6); /* 0: it empties itself in each tick */
        r->limits_bytes = below(2);
    }
    for (int i = 0; i < JOBS; i++)
        make_job(&world.jobs[i], i < world.workers - 1);
}

static void free_world(void)
{
    for (int i = 0; i < JOBS; i++)
        evbus_event_unref(world.jobs[i].event);
    evb_shortage_forget(world.flow);
    evb_sub_unref(world.sub);
    for (int r = 0; r < RECEIVERS; r++)
        evb_sub_unref(world.receivers[r].sub);
}

static bool run_receivers(void) /* true: all are empty */
{
    bool are_empty = true;
    for (struct receiver *r = world.receivers; r < world.receivers + RECEIVERS; r++) {
        if (r->drain_every == 0) {
            are_empty = are_empty && r->events == 0;
            r->events = 0;
        }
        if (world.tick < STORM_TICKS && below(100) == 0) {
            r->arrivals += r->capacity - r->events;
            r->events = r->capacity;
        }
        if (world.tick < STORM_TICKS - LONG_TICKS && below(500) == 0)
            r->hangs_until = world.tick + below(LONG_TICKS);
        r->events -= r->events && r->drain_every && world.tick >= r->hangs_until &&
                     world.tick % r->drain_every == 0;
        are_empty = are_empty && r->events == 0;
    }
    return are_empty;
}

/* A slow run that is repeated makes turns longer, up to 30 seconds. */
static int idle_ticks_most(void)
{
    return (int)evb_min(IDLE_TICKS_MAX + 2 * world.longest_repeated_ticks, TURN_TICKS_MAX);
}

static void run_tick(void)
{
    bool are_empty = run_receivers();
    run_loop();
    while (world.queued && world.running_count < world.workers &&
           evb_flow_admits(world.flow, world.running_count))
        start_next();
    bool idles = are_empty && world.queued && world.running_count < world.workers;
    world.idle_ticks = idles ? world.idle_ticks + 1 : 0;
    expect(world.idle_ticks <= idle_ticks_most(), "a free worker starts no input");
    for (int i = world.running_count - 1; i >= 0; i--) {
        struct job *job = world.running[i];
        enum evb_answer answer = work(job);
        if (answer == EVB_ANSWER_NONE)
            continue;
        world.running[i] = world.running[--world.running_count];
        end_run(job, answer);
    }
}

START_TEST(invariants_hold)
{
    static const char *const types[RECEIVERS] = {"row", "mail", "text"};
    uint32_t seed = (uint32_t)suite_number("EVB_TEST_SEED", 1, INT32_MAX, 1);
    long blocks = memory_live;
    evb_clock_set(NULL, simulated_us);
    make_ids();
    log_line = event_of("log", 0);
    for (int r = 0; r < RECEIVERS; r++)
        outputs[r] = event_of(types[r], 0);
    for (int left = suite_rounds(SIMULATIONS); left > 0; left--) {
        for (make_world(seed++); world.open && world.tick < END_TICKS; world.tick++)
            run_tick();
        expect(world.open == 0, "inputs are left");
        free_world();
    }
    for (int r = 0; r < RECEIVERS; r++)
        evbus_event_unref(outputs[r]);
    evbus_event_unref(log_line);
    ck_assert(redeliveries > 0 && burials > 0);
    ck_assert_int_eq(memory_live, blocks);
}
END_TEST

/* ---- single runs ---- */

static void set_up_runs(void)
{
    make_ids();
    evb_clock_set(NULL, simulated_us);
    make_world(1);
}

/* One run of a job that publishes until it is refused. The receiver begins with `foreign` events,
 * empties itself after each of the first `taken` calls, and then stalls. True: it is excused. */
static bool run_until_refused(int number, int foreign, int taken)
{
    struct receiver *to = world.receivers;
    struct job job = {.event = evbus_event_new("job")};
    evbus_event *output = event_of("row", 0);
    char id[16];
    snprintf(id, sizeof id, "job-%d", number);
    ck_assert(evbus_event_set_id(job.event, id) == 0 && evb_input_attach(job.event, world.sub));
    struct evb_input *input = job.event->input;
    evb_shortage_begin(input);
    for (to->events = foreign; publish(&job, to, output);)
        to->events = taken-- > 0 ? 0 : to->events;
    bool returns = evb_shortage_excuses(input, &(struct evb_result){.answer = EVB_ANSWER_FAILED});
    evb_input_close(input);
    evbus_event_unref(job.event);
    evbus_event_unref(output);
    return returns;
}

/* Each job runs once in a round, and finds another publisher's event. Returns the rounds. */
static int bury_in_rounds(int first, int count)
{
    bool has_ended[CROWD] = {false};
    int rounds = 0;
    for (int left = count; left > 0 && rounds < END_TICKS / CROWD; rounds++)
        for (int i = 0; i < count; i++, world.tick++)
            if (!has_ended[i])
                left -= has_ended[i] = !run_until_refused(first + i, 1, 1);
    return rounds;
}

START_TEST(run_that_found_other_events_proves_nothing_until_it_runs_alone)
{
    ck_assert(run_until_refused(0, 0, 0)); /* from here on, runs count their output */
    ck_assert(!run_until_refused(1, 0, 50));
    for (int shortages = 0; shortages < 3; shortages++)
        ck_assert(run_until_refused(2, 1, 50));
    ck_assert(!run_until_refused(2, 1, 50));
}
END_TEST

START_TEST(crowd_of_oversized_inputs_ends)
{
    ck_assert_int_eq(bury_in_rounds(0, 100), 4);
    ck_assert_int_le(bury_in_rounds(100, CROWD), CROWD / 10);
}
END_TEST

/* Other members take the first jobs after their third shortage. */
START_TEST(inputs_that_never_return_give_up_their_entries)
{
    for (int i = 0; i < 3 * CROWD; i++, world.tick++)
        ck_assert(run_until_refused(i / 3, world.receivers->capacity, 0));
    ck_assert_int_lt(bury_in_rounds(CROWD, 4), END_TICKS / CROWD);
}
END_TEST

/* The next attempt of a remembered input counts, even if others have filled the receiver. */
START_TEST(recent_oversized_inputs_are_remembered_after_many_others)
{
    int remembered = 0;
    ck_assert(run_until_refused(CROWD, 0, 0));
    for (int i = 0; i < CROWD; i++, world.tick++)
        ck_assert(!run_until_refused(i, 0, 0));
    for (int i = CROWD - 1; i >= CROWD - 20; i--, world.tick++)
        remembered += !run_until_refused(i, world.receivers->capacity, 0);
    ck_assert_int_ge(remembered, 5);
}
END_TEST

/* ---- the limit ---- */

/* Starts the next job, which works for so long and then finds its receiver full. */
static void refuse_after(int ticks)
{
    start_next();
    struct job *job = world.running[--world.running_count];
    world.tick += ticks;
    world.receivers->events = world.receivers->capacity;
    ck_assert(!publish(job, world.receivers, job->event));
    end_run(job, EVB_ANSWER_FAILED);
    world.receivers->events = 0;
    run_loop();
}

START_TEST(silent_call_holds_up_others_for_30_seconds_at_most)
{
    static const struct {
        int work_ms, turn_ms;
    } turns[] = {{0, 250}, {1000, 2250}, {20000, 30000}, {3600000, 30000}};
    world.sub->lanes->width = 2;
    refuse_after(turns[_i].work_ms / TICK_MS);
    start_next();
    int began = world.tick;
    while (!evb_flow_admits(world.flow, 1) && world.tick - began < END_TICKS) {
        world.tick++;
        run_loop();
    }
    ck_assert_int_eq((world.tick - began) * TICK_MS, turns[_i].turn_ms);
}
END_TEST

START_TEST(waiting_call_counts_again_after_its_turn_has_ended)
{
    world.sub->lanes->width = 2;
    refuse_after(0);
    start_next();
    world.tick += TURN_TICKS_MAX;
    run_loop();
    ck_assert(evb_flow_admits(world.flow, 1));
    evb_flow_regain_turn(world.flow);
    ck_assert(!evb_flow_admits(world.flow, 1));
}
END_TEST

/* Returns the length of a turn after a call that works for a second, and then holds the outbox. */
static int64_t succeed_with_output(int64_t share, int held_ms)
{
    start_next();
    struct job *job = world.running[--world.running_count];
    world.tick += 1000 / TICK_MS;
    evb_input_add(job->event->input, share, false);
    world.tick += held_ms / TICK_MS;
    evb_flow_release(world.flow, share);
    end_run(job, EVB_ANSWER_HANDLED);
    return evb_flow_turn_length_ms(world.flow);
}

START_TEST(turn_shrinks_to_the_time_in_the_outbox)
{
    world.sub->lanes->width = 2;
    refuse_after(1000 / TICK_MS);
    ck_assert_int_eq(succeed_with_output(EVB_WHOLE_OUTBOX / 100, 10), 2250);
    ck_assert_int_eq(succeed_with_output(EVB_WHOLE_OUTBOX / 4 * 3, 2000), 2250);
    ck_assert_int_eq(succeed_with_output(EVB_WHOLE_OUTBOX / 4 * 3, 10), 270);
}
END_TEST

START_TEST(limit_doubles_while_the_output_fits)
{
    static const int limits[] = {1, 2, 4, 4};
    world.sub->lanes->width = 2;
    world.receivers->capacity = 4;
    refuse_after(0);
    for (size_t i = 0; i < EVB_COUNT(limits); i++) {
        ck_assert(evb_flow_admits(world.flow, limits[i] - 1));
        ck_assert(!evb_flow_admits(world.flow, limits[i]));
        start_next();
        struct job *job = world.running[--world.running_count];
        ck_assert(publish(job, world.receivers, job->event));
        end_run(job, EVB_ANSWER_HANDLED);
        world.receivers->events = 0;
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("flow");
    tcase_add_test(unit_case(suite, "invariants"), invariants_hold);
    TCase *runs = unit_case(suite, "runs");
    tcase_add_checked_fixture(runs, set_up_runs, free_world);
    tcase_add_test(runs, run_that_found_other_events_proves_nothing_until_it_runs_alone);
    tcase_add_test(runs, crowd_of_oversized_inputs_ends);
    tcase_add_test(runs, inputs_that_never_return_give_up_their_entries);
    tcase_add_test(runs, recent_oversized_inputs_are_remembered_after_many_others);
    tcase_add_loop_test(runs, silent_call_holds_up_others_for_30_seconds_at_most, 0, 4);
    tcase_add_test(runs, waiting_call_counts_again_after_its_turn_has_ended);
    tcase_add_test(runs, turn_shrinks_to_the_time_in_the_outbox);
    tcase_add_test(runs, limit_doubles_while_the_output_fits);
    return unit_run(suite);
}
