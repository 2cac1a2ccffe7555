/*
 * test_defaults.c - the default settings, and those of production.conf, tested against each other.
 * A service has one subscription of each kind. Its database, its process or Redis is down while
 * another bus keeps publishing, on memory:// and in simulated time. The limits in the tables are
 * the manual's.
 */
#include "base/clock.h"
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/suite.h"
#include "redis/conn/memory.h"
#include <evbus_test.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define URL "memory://defaults"

enum { SECOND = 1000, MINUTE = 60 * SECOND, HOUR = 60 * MINUTE, WEEKEND = 64 * HOUR };
enum {
    HISTORY_TTL = HOUR,
    SPARED = 7 * 24 * HOUR, /* events after a checkpoint */
    GROUP_TTL = 7 * 24 * HOUR,
    FAILOVER_WINDOW = MINUTE,
    HEARTBEAT = 5 * SECOND,
    LEASE_TTL = 10 * SECOND,
    BACKOFF_MAX = 2 * SECOND,
    FIVE_RETRIES = (1 + 2 + 4 + 8 + 16) * SECOND,
    FIFTH_DELAY = 16 * SECOND,
    FOREVER_DELAY = 30 * SECOND,
    CLAIM_RETRIES = 2 * SECOND,
    CLAIM_DELAY = 3 * SECOND,
};

enum fault { DATABASE, PROCESS, REDIS };
enum report { UNREPORTED, FAILURE, DEAD_LETTER, GAP };

struct promise {
    int keeps_ms;       /* an event that has waited less than this is handled */
    enum report report; /* of each event that is not */
    int resumes_ms;     /* the backlog is handled this long after the outage, to the second */
};

static const struct profile {
    const char *name, *file;
} profiles[] = {{"defaults", NULL}, {"production.conf", "examples/deploy/production.conf"}};

static const struct promise missed = {0, UNREPORTED, 0};
static const struct promise skipped = {0, FAILURE, 0};
static const struct promise tried_thrice = {CLAIM_RETRIES, FAILURE, CLAIM_DELAY};
static const struct promise retried = {FIVE_RETRIES, FAILURE, FIFTH_DELAY};
static const struct promise buried = {FIVE_RETRIES, DEAD_LETTER, FIFTH_DELAY};
static const struct promise held = {SPARED - FOREVER_DELAY, GAP, FOREVER_DELAY};
static const struct promise resumed = {SPARED, GAP, 0};
static const struct promise queued = {GROUP_TTL, GAP, 0};
static const struct promise buffered = {INT_MAX, GAP, BACKOFF_MAX};

static const struct kind {
    const char *pattern, *options;
    const struct promise *database, *process;
} kinds[] = {
    {"plain.job", "", &skipped, &missed},
    {"replay.job", "from=all", &skipped, &resumed},
    {"claim.job", "claim=c", &tried_thrice, &missed},
    {"durable.job", "durable=d", &held, &resumed},
    {"retrying.job", "durable=r retries=5", &retried, &resumed},
    {"skipping.job", "durable=s retries=0", &skipped, &resumed},
    {"leader.job", "leader=l", &held, &resumed},
    {"leading.job", "leader=l retries=0", &skipped, &resumed},
    {"group.job", "group=g", &buried, &queued},
    {"ordered.*", "group=g key=all", &buried, &queued},
};

static const struct outage {
    enum fault fault;
    int ms;
} outages[] = {
    {DATABASE, MINUTE + 5 * SECOND},
    {PROCESS, MINUTE},
    {REDIS, MINUTE + 5 * SECOND},

    {DATABASE, FIVE_RETRIES - 3 * SECOND},
    {DATABASE, FIVE_RETRIES + 3 * SECOND},
    {DATABASE, 35 * MINUTE},
    {DATABASE, HISTORY_TTL + 2 * MINUTE},
    {DATABASE, WEEKEND},
    {DATABASE, SPARED + HOUR},
    {PROCESS, HISTORY_TTL + 2 * MINUTE},
    {PROCESS, GROUP_TTL - 5 * MINUTE}, /* SPARED is as long */
    {PROCESS, GROUP_TTL + 5 * MINUTE},
    {PROCESS, WEEKEND},
    {REDIS, 10 * MINUTE},
    {REDIS, HISTORY_TTL + 2 * MINUTE},
    {REDIS, GROUP_TTL + 5 * MINUTE},
    {REDIS, WEEKEND},
};

enum {
    PROFILES = sizeof profiles / sizeof profiles[0],
    KINDS = sizeof kinds / sizeof kinds[0],
    OUTAGES = sizeof outages / sizeof outages[0],
    SAMPLES = 3,  /* the first outages, one for each fault */
    ROUNDS = 8,   /* of events, spread evenly over the outage */
    BURST = 1200, /* more than a subscription prefetches */
    EVENTS = BURST + ROUNDS + 2,
};

struct fate {
    _Atomic int64_t published_ms, sent_ms; /* before publishing, and once the buses are idle */
    atomic_int handled, failed, dead_letters, gaps;
};

static struct ledger {
    char type[32];
    evbus_sub *sub;
    atomic_int count, last_handled_ms;
    struct fate fates[EVENTS];
} ledgers[KINDS];

static const struct profile *profile;
static const struct outage *outage;
static evbus *publisher, *service;
static atomic_bool database_is_down;
static atomic_int since_outage_ms; /* without the real time that passes meanwhile */

static void advance(int ms)
{
    must(evbus_memory_advance(ms) == 0);
}

static int64_t wall_ms(void)
{
    return evb_clock_us() / 1000;
}

/* ---- the application ---- */

static struct fate *fate_of(struct ledger *ledger, const evbus_event *event)
{
    return &ledger->fates[atoi(evbus_event_data(event, NULL))];
}

static int on_job(evbus_sub *sub, evbus_event *event, void *user)
{
    struct ledger *ledger = user;
    (void)sub;
    if (database_is_down) {
        fate_of(ledger, event)->failed++;
        /* A claim's hour of retries would take minutes: test_claim_event.c has it. */
        return kinds[ledger - ledgers].database == &tried_thrice ? 1 : -1;
    }
    fate_of(ledger, event)->handled++;
    ledger->last_handled_ms = since_outage_ms;
    return 0;
}

static int on_dead_letter(evbus_sub *sub, evbus_event *letter, void *user)
{
    (void)sub, (void)user;
    for (struct ledger *ledger = ledgers; ledger < ledgers + KINDS; ledger++)
        if (!strncmp(evbus_event_type(letter), ledger->type, strlen(ledger->type)))
            fate_of(ledger, letter)->dead_letters++;
    return 0;
}

static int64_t time_ms_in(const evbus_event *gap, const char *field)
{
    const char *text = evbus_event_field(gap, field);
    int64_t us = 0;
    ck_assert(text && evb_time_read(text, strlen(text), &us) == 0);
    return us / 1000;
}

/* A gap reports the events that match its pattern and its range of time. */
static int on_gap(evbus_sub *sub, evbus_event *gap, void *user)
{
    int64_t from_ms = time_ms_in(gap, "from"), to_ms = time_ms_in(gap, "to");
    const char *pattern = evbus_event_field(gap, "pattern");
    (void)sub, (void)user;
    for (struct ledger *ledger = ledgers; ledger < ledgers + KINDS; ledger++) {
        if (pattern && evbus_pattern_matches(pattern, ledger->type) != 1)
            continue;
        for (struct fate *fate = ledger->fates; fate < ledger->fates + ledger->count; fate++)
            fate->gaps += from_ms <= fate->sent_ms && fate->published_ms <= to_ms;
    }
    return 0;
}

/* Only the server, the listener and the log's destination differ from the profile. */
static evbus *open_bus(void)
{
    evbus_config *config = evbus_config_new();
    bool is_valid = (!profile->file || evbus_config_load_file(config, profile->file) == 0) &&
                    evbus_config_set(config, "redis.url", URL) == 0 &&
                    evbus_config_set(config, "http.listen", "") == 0 &&
                    evbus_config_set(config, "log.stderr", "no") == 0;
    evbus *bus = is_valid ? evbus_open(config) : NULL;
    must(bus);
    evbus_config_free(config);
    bus_subscribe(bus, "evbus.gap", NULL, on_gap, NULL);
    return bus;
}

static void start_service(void)
{
    service = open_bus();
    bus_subscribe(service, "*.job.dead", NULL, on_dead_letter, NULL);
    for (int k = 0; k < KINDS; k++)
        ledgers[k].sub =
            bus_subscribe(service, kinds[k].pattern, kinds[k].options, on_job, &ledgers[k]);
}

static void publish(struct ledger *ledger)
{
    char number[16];
    snprintf(number, sizeof number, "%d", ledger->count);
    ledger->fates[ledger->count++].published_ms = wall_ms();
    bus_publish(publisher, ledger->type, number);
}

static void publish_round(void)
{
    for (int k = 0; k < KINDS; k++)
        publish(&ledgers[k]);
    advance(1);
    for (struct ledger *ledger = ledgers; ledger < ledgers + KINDS; ledger++)
        for (int n = ledger->count - 1; n >= 0 && !ledger->fates[n].sent_ms; n--)
            ledger->fates[n].sent_ms = wall_ms();
}

/* ---- the outage ---- */

/* Each reconnect and renewal takes CPU time, and only a healthy bus skips them. So the clocks jump
 * over the middle of a long period, as if the machines were suspended. A jump ends leases and
 * restarts the delay of retries, so a database outage has jumps only if it lasts for days. */
static void pass_time(int ms)
{
    enum { EDGE = FIVE_RETRIES + SECOND };
    if (outage->fault == PROCESS || ms < (outage->fault == REDIS ? 5 * MINUTE : HOUR)) {
        advance(ms);
        return;
    }
    advance(EDGE);
    must(evb_memory_step(ms - 2 * EDGE) >= 0);
    advance(EDGE);
}

static void set_down(bool is_down)
{
    if (outage->fault == DATABASE)
        database_is_down = is_down;
    else if (outage->fault == REDIS)
        ck_assert_int_eq(evbus_memory_set(URL, is_down ? EVBUS_TEST_AWAY : EVBUS_TEST_SERVES), 0);
    else if (is_down)
        bus_end(service);
    else
        start_service();
}

/* Returns when it ended, at the latest: the clocks also follow real time. */
static int64_t run_outage(void)
{
    bool has_burst = outage->fault == DATABASE && outage->ms > HISTORY_TTL / 2;
    set_down(true);
    advance(1);
    for (int k = 0; k < KINDS; k++)
        for (int n = 0; has_burst && kinds[k].database == &held && n < BURST; n++)
            publish(&ledgers[k]);
    for (int round = 0; round < ROUNDS; round++) {
        publish_round();
        pass_time(outage->ms / ROUNDS);
    }
    set_down(false);
    advance(1); /* 0 would reconnect without the backoff */
    publish_round();
    for (; since_outage_ms < FOREVER_DELAY + LEASE_TTL; since_outage_ms += SECOND)
        advance(SECOND);
    return wall_ms() - since_outage_ms;
}

/* ---- the verdict ---- */

static struct promise promise_of(const struct kind *kind)
{
    if (outage->fault == REDIS)
        return buffered;
    return outage->fault == DATABASE ? *kind->database : *kind->process;
}

static bool is_reported(const struct fate *fate, enum report report)
{
    return report == UNREPORTED || (report == FAILURE && fate->failed > 0) ||
           (report == DEAD_LETTER && fate->dead_letters == 1) || (report == GAP && fate->gaps > 0);
}

/* Jobs for a group that has been removed are neither kept nor reported. */
static bool has_no_group(const struct kind *kind, const struct ledger *ledger, int n)
{
    return outage->fault == PROCESS && kind->process == &queued &&
           ledger->fates[n].published_ms - ledger->fates[0].published_ms > GROUP_TTL;
}

static void judge(const struct kind *kind, const struct ledger *ledger, int64_t end_ms)
{
    static const char *const faults[] = {"the database", "the process", "Redis"};
    struct promise promise = promise_of(kind);
    int last = ledger->count - 1, lost = 0, failed = 0, reports = 0;
    char name[200];
    snprintf(name, sizeof name, "%s, %s is down for %d s, %s %s", profile->name,
             faults[outage->fault], outage->ms / SECOND, kind->pattern, kind->options);
    ck_assert_msg(ledger->fates[0].handled, "%s: no work before the outage", name);
    ck_assert_msg(ledger->fates[last].handled && ledger->last_handled_ms <= promise.resumes_ms,
                  "%s: work has not resumed after %d s", name, promise.resumes_ms / SECOND);

    bool expires_whole = outage->fault == PROCESS; /* a group, or a checkpoint's hold */
    for (int n = 1; n < last; n++) {
        const struct fate *fate = &ledger->fates[n];
        int64_t waited_ms = end_ms - ledger->fates[expires_whole ? 0 : n].published_ms;
        ck_assert_msg(fate->handled + fate->dead_letters <= 1, "%s: event %d came twice", name, n);
        failed += fate->failed;
        reports += fate->gaps;
        if (fate->handled)
            continue;
        lost++;
        ck_assert_msg(waited_ms >= promise.keeps_ms, "%s: event %d is lost after %d s", name, n,
                      (int)(waited_ms / SECOND));
        ck_assert_msg(is_reported(fate, promise.report) || has_no_group(kind, ledger, n),
                      "%s: the loss of event %d is not reported", name, n);
    }
    ck_assert_msg(evbus_sub_stat(ledger->sub, "failed") == failed, "%s: uncounted failures", name);
    /* Once the history has lost its position, a subscriber cannot know what it has missed. */
    bool is_uncertain = outage->fault == REDIS && outage->ms > HISTORY_TTL;
    /* from=all also asks for the first event, which no checkpoint holds. */
    bool lacks_first = strstr(kind->options, "from=all") && outage->ms > HISTORY_TTL;
    ck_assert_msg(lost || !reports || is_uncertain || lacks_first, "%s: a gap without a loss",
                  name);
    ck_assert_msg(lost || outage->ms < promise.keeps_ms, "%s: the limit has no effect", name);
}

START_TEST(outage_keeps_or_reports_events)
{
    profile = &profiles[_i % PROFILES];
    outage = &outages[_i / PROFILES];
    for (int k = 0; k < KINDS; k++)
        snprintf(ledgers[k].type, sizeof ledgers[k].type, "%.*s.job",
                 (int)strcspn(kinds[k].pattern, "."), kinds[k].pattern);
    publisher = open_bus();
    start_service();
    advance(SECOND);
    publish_round();
    advance(LEASE_TTL);

    int64_t end_ms = run_outage();
    for (int k = 0; k < KINDS; k++)
        judge(&kinds[k], &ledgers[k], end_ms);
    bus_end(service);
    bus_end(publisher);
    ck_assert_int_eq(evbus_memory_reset(URL), 0);
}
END_TEST

/* Only heartbeats age the window of an idle publisher. */
START_TEST(acknowledged_events_are_kept_for_the_failover_window)
{
    profile = &profiles[_i];
    publisher = open_bus();
    advance(2 * HEARTBEAT);
    bus_publish(publisher, "plain.job", "0");
    int64_t published_ms = wall_ms();
    advance(1);
    while (evbus_stat(publisher, "failover_events") == 1) {
        ck_assert_int_lt(wall_ms() - published_ms, 2 * FAILOVER_WINDOW);
        advance(HEARTBEAT);
    }
    ck_assert_int_ge(wall_ms() - published_ms, FAILOVER_WINDOW);
    bus_end(publisher);
    ck_assert_int_eq(evbus_memory_reset(URL), 0);
}
END_TEST

START_TEST(failover_window_does_not_refill_a_reset_store)
{
    profile = &profiles[_i];
    publisher = open_bus();
    bus_publish(publisher, "plain.job", "0");
    advance(SECOND);
    ck_assert_int_eq(evbus_stat(publisher, "failover_events"), 1);
    ck_assert_int_eq(evbus_memory_reset(URL), 0);
    advance(HEARTBEAT + BACKOFF_MAX);
    ck_assert_int_eq(evbus_stat(publisher, "connects"), 2);
    ck_assert_int_eq(evbus_stat(publisher, "resent"), 0);
    bus_end(publisher);
    ck_assert_int_eq(evbus_memory_reset(URL), 0);
}
END_TEST

static void add(Suite *suite, const char *name, int from, int to)
{
    TCase *tcase = tcase_create(name);
    suite_set_timeout(tcase, 60);
    tcase_add_loop_test(tcase, outage_keeps_or_reports_events, from * PROFILES, to * PROFILES);
    suite_add_tcase(suite, tcase);
}

int main(int argc, char **argv)
{
    Suite *suite = suite_create("the defaults");
    add(suite, "minute", 0, SAMPLES);
    suite_add_loop(suite, NULL, acknowledged_events_are_kept_for_the_failover_window, 60, PROFILES);
    suite_add_loop(suite, NULL, failover_window_does_not_refill_a_reset_store, 60, PROFILES);
    if (suite_sanitized())
        suite_add_skipped(suite, "limits", "hours of simulated time are slow under a sanitizer");
    else
        add(suite, "limits", SAMPLES, OUTAGES);
    return suite_run(suite, argc, argv);
}
