/* it_eviction.c - the effects of volatile-* eviction are those that evbus_failures(7) lists. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define STREAM "evbus:history:{0}"
#define STATE  STREAM ":state"

enum { HOUR_MS = 3600000 };
enum effect {
    NONE,
    GAP,
    EVICTED_GAP,
    LETTER_KEPT,
    LETTER_LOST,
    EARLY_RETRY,
    DUPLICATE,
    CLAIM_FREED
};

static const struct {
    const char *keys;
    enum effect effect;
} kinds[] = {
    {STREAM, EVICTED_GAP},
    {STATE, NONE},
    {STREAM ":latest", NONE},
    {STREAM ":mark:*", NONE},
    {"evbus:durable:*", EVICTED_GAP},
    {"evbus:leader*", EVICTED_GAP},
    {"evbus:dead:*", LETTER_KEPT},
    {"evbus:dead:*", LETTER_LOST}, /* with group.dead.ttl */
    {"evbus:retry:*", EARLY_RETRY},
    {"evbus:reason:*", NONE},
    {"evbus:once:*", DUPLICATE},
    {"evbus:claim:*", CLAIM_FREED},
    {"evbus:group:{0}@*", NONE},
    {"evbus:consumer:*", NONE},
    {"evbus:order:*", NONE},
    {"evbus:reclaim:*", NONE},
    {STREAM "*", GAP},
};
enum { KINDS = sizeof kinds / sizeof kinds[0] };

static struct server *server;
static evbus *publisher;
static const char *letter_ttl = "0";
static atomic_int exact_jobs, pattern_jobs, attempts, notes, evicted_gaps;

/* Deletes the matching keys that have an expiry, and returns their number. */
static long long evict(const char *keys)
{
    static const char script[] =
        "local count = 0 for _, key in ipairs(redis.call('KEYS', ARGV[1])) do "
        "if redis.call('PTTL', key) > 0 then count = count + redis.call('DEL', key) end end "
        "return count";
    return server_command(server, "EVAL %s 0 %s", script, keys);
}

/* Heartbeats are too rare to repair anything. */
static evbus *open_bus(const char *key, const char *value)
{
    evbus *bus = server_bus(server, "redis.ping.interval", "10m", key, value, NULL);
    expect_connected(bus, SOON);
    return bus;
}

static void subscribe(evbus *bus, const char *pattern, const char *options, evbus_event_fn fn,
                      void *user)
{
    must_subscribe(bus, pattern, options, fn, user);
}

static void publish(const char *type, const char *id, int delay_ms)
{
    evbus_event *event = evbus_event_new(type);
    if (id)
        evbus_event_set_id(event, id);
    if (delay_ms)
        evbus_event_set_delay(event, delay_ms);
    ck_assert_int_gt(evbus_publish_event(publisher, event, 0), 0);
    evbus_event_unref(event);
    ck_assert_int_eq(evbus_flush(publisher, suite_patience(SOON)), 0);
}

static int fail_job(evbus_sub *sub, evbus_event *job, void *user)
{
    (void)sub, (void)user;
    if (strcmp(evbus_event_id(job), "rejected") == 0)
        evbus_event_reject(job, "invalid");
    else
        evbus_event_fail(job, HOUR_MS, "busy");
    attempts++;
    return EVBUS_LATER;
}

static int on_gap(evbus_sub *sub, evbus_event *gap, void *user)
{
    (void)sub, (void)user;
    evicted_gaps += strcmp(evbus_event_field(gap, "cause"), "evicted") == 0;
    return 0;
}

static evbus *start_service(void)
{
    evbus *bus = server_bus(server, "group.consumer", "worker", "lease.ttl", "60s",
                            "redis.ping.interval", "10s", "group.dead.ttl", letter_ttl, NULL);
    bus_subscribe(bus, "evbus.gap", NULL, on_gap, NULL);
    subscribe(bus, "job.run", "group=exact", handle_count, &exact_jobs);
    subscribe(bus, "job.*", "group=pattern key=type", handle_count, &pattern_jobs);
    subscribe(bus, "failing", "group=failing", fail_job, NULL);
    subscribe(bus, "note", "durable=d", handle_count, &notes);
    subscribe(bus, "note", "leader=l", handle_count, &notes);
    expect_stat(bus, "leading", 1, SOON);
    return bus;
}

static void begin(void)
{
    exact_jobs = pattern_jobs = attempts = notes = evicted_gaps = 0;
    server = server_start("maxmemory 1gb\nmaxmemory-policy volatile-lru");
    publisher = open_bus("publish.dedup", "1h");
}

static void end(void)
{
    bus_end(publisher);
    server_free(server);
}

/* Returns the running service. */
static evbus *create_all_kinds(void)
{
    evbus *service = start_service();
    publish("note", "once", 0);
    publish("failing", "retried", 0);
    publish("failing", "rejected", 0);
    publish("reminder", "scheduled", HOUR_MS);
    ck_assert_int_eq(evbus_claim(publisher, "lock", HOUR_MS, suite_patience(SOON)), 1);
    expect_count(&notes, 2, SOON);
    expect_stat(service, "group_dead", 1, SOON);
    return service;
}

static void stop(evbus *service)
{
    ck_assert_int_eq(evbus_close(service, suite_patience(SOON)), 0);
    bus_end(service);
}

/* A page ends after a while, so even a short list can have several. */
static bool lists(const char *query, const char *id)
{
    char words[500];
    bool found = false, has_more = true;
    snprintf(words, sizeof words, "%s", query);
    while (has_more && !found) {
        char *json = evbus_jobs_json(publisher, words, suite_patience(SOON));
        must(json);
        json_t *page = json_loads(json, 0, NULL);
        const char *cursor = json_string_value(json_object_get(page, "cursor"));
        found = strstr(json, id) != NULL;
        has_more = cursor != NULL;
        if (has_more)
            snprintf(words, sizeof words, "%s cursor=%s", query, cursor);
        json_decref(page);
        free(json);
    }
    return found;
}

START_TEST(each_kind_of_key_has_its_documented_effect)
{
    enum effect effect = kinds[_i].effect;
    letter_ttl = effect == LETTER_LOST ? "1d" : "0";
    evbus *service = create_all_kinds();
    long long evicted = effect == NONE ? evict(kinds[_i].keys) : 0; /* some end with the member */
    stop(service);
    publish("job.run", NULL, 0);
    publish("note", NULL, 0);
    ck_assert_int_gt(evicted + evict(kinds[_i].keys), 0);
    if (effect == LETTER_KEPT || effect == LETTER_LOST) /* the history has a copy */
        server_command(server, "XTRIM " STREAM " MAXLEN 2");
    publish("job.run", NULL, 0);
    publish("note", "once", 0);

    service = start_service();
    expect_count(&exact_jobs, 2, SOON);
    expect_count(&pattern_jobs, 2, SOON);
    if (effect == GAP || effect == EVICTED_GAP)
        expect_stat(service, "gaps", 1, SOON);
    else
        expect_count(&notes, 4, SOON);
    expect_count(&evicted_gaps, effect == EVICTED_GAP && !server_is_redis_6(), SOON);
    expect_count(&attempts, 2 + (effect == EARLY_RETRY), SOON);
    ck_assert(lists("state=scheduled", "reminder"));
    ck_assert_int_eq(lists("state=dead", "rejected"), effect != LETTER_LOST);
    ck_assert_int_eq(evbus_stat(publisher, "deduplicated"), effect != DUPLICATE);
    ck_assert_int_eq(evbus_claim(service, "lock", HOUR_MS, suite_patience(SOON)),
                     effect == CLAIM_FREED);
    stop(service);
    ck_assert_int_eq(exact_jobs + pattern_jobs, 4);
    ck_assert_int_eq(attempts, 2 + (effect == EARLY_RETRY));
}
END_TEST

START_TEST(no_other_key_has_an_expiry)
{
    stop(create_all_kinds());
    publish("job.run", NULL, 0);
    publish("job.run", NULL, 0);
    for (int i = 0; i < KINDS; i++)
        evict(kinds[i].keys);
    ck_assert_int_eq(evict("*"), 0);
}
END_TEST

static evbus *start_member(void)
{
    evbus *bus = server_bus(server, NULL);
    subscribe(bus, "job.*", "group=g", handle_count, &pattern_jobs);
    return bus;
}

/* The parameter's digits in base 3 select three successive evictions. */
START_TEST(a_current_pattern_group_loses_no_job)
{
    static const char *const keys[] = {STATE, STREAM, STREAM "*"};
    stop(start_member());
    for (int round = 0, choice = _i; round < 3; round++, choice /= 3) {
        publish("job.run", NULL, 0);
        publish("other", NULL, 0);
        server_command(server, "PEXPIRE " STREAM " %d", HOUR_MS); /* as a heartbeat does */
        server_command(server, "PEXPIRE " STATE " %d", HOUR_MS);
        ck_assert_int_gt(evict(keys[choice % 3]), 0);
    }
    publish("job.run", NULL, 0);
    ck_assert_int_eq(server_command(server, "XLEN evbus:group:{0}:g:evbus:events:job.*"), 4);
}
END_TEST

/* The new history has 0, 1 or 5 events when a member starts. */
START_TEST(a_pattern_group_that_is_behind_reports_a_gap)
{
    int later = (int[]){0, 1, 5}[_i];
    stop(start_member());
    publish("job.run", NULL, 0);
    publish("other", NULL, 0);
    char *last = server_text(server, "HGET " STATE " last"); /* as if that were a job, left out */
    server_command(server, "HSET evbus:feed:{0}:g:evbus:events:job.* skipped %s", last);
    free(last);
    ck_assert_int_gt(evict(STREAM "*"), 0);
    nap_us(2000); /* positions must rise */
    for (int i = 0; i < later; i++)
        publish("job.run", NULL, 0);
    evbus *member = start_member();
    expect_stat(member, "gaps", 1, SOON);
    publish("job.run", NULL, 0);
    expect_count(&pattern_jobs, 2 + later, SOON);
    stop(member);
    ck_assert_int_eq(pattern_jobs, 2 + later);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("eviction");
    suite_use_fixture(begin, end);
    suite_add_loop(suite, NULL, each_kind_of_key_has_its_documented_effect, 120, KINDS);
    suite_add(suite, NULL, no_other_key_has_an_expiry, 120);
    suite_add_loop(suite, NULL, a_current_pattern_group_loses_no_job, 120, 27);
    suite_add_loop(suite, NULL, a_pattern_group_that_is_behind_reports_a_gap, 120, 3);
    return suite_run(suite, argc, argv);
}
