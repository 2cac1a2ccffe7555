/*
 * stored.c - this tree continues with what a release has stored, in Redis and in an outbox file.
 * The program's name selects the release: stored_RELEASE. Only the newest release also runs beside
 * this tree, and continues with what this tree has stored.
 */
#include "compat/stored.h"
#include "harness/clock.h"
#include "harness/cluster.h"
#include "harness/stream.h"
#include "harness/suite.h"
#include "harness/until.h"
#include "compat/released/members.h"
#include <evbus.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define REGISTRY_KEY "evbus:group:{0}"

enum { TYPES = 40 /* enough for all partitions of a Cluster */ };
enum { SLOT_OF_TAG_0 = 13907 };

static const char *const directions[][2] = {{"released", "today"}, {"today", "released"}};

struct server *server;
static struct cluster cluster;
static char address[200]; /* the settings that lead to either */
const char *first_kind, *second_kind, *other_kind;
bool side_by_side;

void start(struct child *member, const char *kind, const char *settings)
{
    member_start(member, kind);
    tell(member, "open %s %s %s", address, MEMBER_SETTINGS " " QUICK_TAKEOVER, settings);
}

static int direction_count(void)
{
    return side_by_side ? 2 : 1;
}

int variant_of(int run)
{
    return run / direction_count();
}

static void choose_kinds(int run)
{
    first_kind = directions[run % direction_count()][0];
    second_kind = directions[run % direction_count()][1];
    other_kind = side_by_side ? first_kind : second_kind;
}

void setup_with_clock(int run, int64_t ahead_s)
{
    choose_kinds(run);
    server = clock_server_start(ahead_s);
    snprintf(address, sizeof address, "redis.path=%s", server->socket);
}

void setup(int run, bool clustered)
{
    choose_kinds(run);
    server = clustered ? NULL : server_start("appendonly yes\nappendfsync always");
    if (server) {
        snprintf(address, sizeof address, "redis.path=%s", server->socket);
        return;
    }
    cluster_start(&cluster, 3, false);
    snprintf(address, sizeof address, "cluster.nodes=127.0.0.1:%d cluster.patterns=yes",
             cluster.node[0]->port);
}

void teardown(void)
{
    if (server)
        server_free(server);
    else
        cluster_free(&cluster);
}

void expect_in_order(struct child *member, const char *tag, int from, int to)
{
    expect_once(member, NULL, tag, from, to);
    ck_assert_int_eq(await(member, NULL, tag, from, to).reordered, 0);
}

/* ---- scenarios for one server and for a Cluster ---- */

/* From the history, and from a saved position that lies inside an entry. Side by side, also live. */
static void share_coalesced_events(void)
{
    struct child first, second;
    start(&first, first_kind, "publish.coalesce=yes");
    if (side_by_side) {
        start(&second, second_kind, "publish.coalesce=yes");
        tell(&second, "sub live ok tick");
    }
    tell(&first, "sub saved ok tick durable=reports limit=333");
    tell(&first, "publish tick 1 1000 0");
    expect_in_order(&first, "saved", 1, 333);
    tell(&first, "unsub saved");
    finish(&first);
    if (server)
        ck_assert_int_lt(server_command(server, "XLEN " STREAM_KEY), 1000);

    if (side_by_side)
        expect_in_order(&second, "live", 1, 1000);
    else
        start(&second, second_kind, "publish.coalesce=yes");
    tell(&second, "sub last ok tick from=last");
    expect_once(&second, NULL, "last", 1000, 1000);
    tell(&second, "sub saved ok tick durable=reports");
    tell(&second, "publish tick 1001 2000 0");
    expect_in_order(&second, "saved", 334, 2000);
    ck_assert_int_eq(await(&second, NULL, "saved", 334, 2000).came[0], 0);
    tell(&second, "sub all ok tick from=all");
    expect_in_order(&second, "all", 1, 2000);
    finish(&second);
}

/* The first version is gone when its events are due; the second also cancels and replaces some. */
static void share_scheduled_events(void)
{
    struct child first, second;
    start(&first, first_kind, "");
    tell(&first, "sub work ok remind group=mailers");
    tell(&first, "unsub work");
    tell(&first, "schedule remind 11 %d", HOUR_MS);
    tell(&first, "schedule remind 12 %d", HOUR_MS);
    for (int n = 1; n <= 10; n++)
        tell(&first, "schedule remind %d 1500", n);
    finish(&first);

    start(&second, second_kind, "");
    tell(&second, "sub all ok remind from=all");
    tell(&second, "sub work ok remind group=mailers");
    expect_once(&second, NULL, "all", 1, 10);
    tell(&second, "schedule remind 11 1");
    expect_once(&second, NULL, "all", 1, 11);
    expect_once(&second, NULL, "work", 1, 11);
    ck_assert_str_eq(tell(&second, "cancel remind 11"), "0");
    ck_assert_str_eq(tell(&second, "cancel remind 12"), "1");
    finish(&second);
}

START_TEST(coalesced_entries)
{
    setup(_i, false);
    share_coalesced_events();
    teardown();
}
END_TEST

START_TEST(scheduled_events)
{
    setup(_i, false);
    share_scheduled_events();
    teardown();
}
END_TEST

START_TEST(coalesced_backlog)
{
    struct child first, second;
    setup(_i, false);
    start(&first, first_kind, "publish.coalesce=yes");
    tell(&first, "sub work ok order.new group=exact");
    tell(&first, "unsub work");
    tell(&first, "publish order.new 1 300 0");
    finish(&first);

    start(&second, second_kind, "");
    tell(&second, "sub work ok order.new group=exact");
    expect_once(&second, NULL, "work", 1, 300);
    finish(&second);
    teardown();
}
END_TEST

START_TEST(coalesced_jobs)
{
    struct child first, second;
    setup(_i, false);
    start(&first, first_kind, "publish.coalesce=yes");
    start(&second, second_kind, "");
    tell(&second, "sub exact ok order.new group=exact");
    tell(&second, "sub ordered ok order.* group=ordered key=all");
    tell(&first, "publish order.new 1 300 0");
    expect_in_order(&second, "exact", 1, 300);
    expect_in_order(&second, "ordered", 1, 300);
    if (!strcmp(first_kind, "today"))
        ck_assert_int_lt(server_command(server, "XLEN " STREAM_KEY), 300);
    finish(&first);
    finish(&second);
    teardown();
}
END_TEST

/* ---- pattern groups ---- */

START_TEST(pattern_group_backlog_and_sharing)
{
    struct child first, second;
    setup(_i, false);
    start(&first, first_kind, "publish.coalesce=yes");
    tell(&first, "sub work ok order.* group=orders");
    tell(&first, "publish order.new 1 100 0");
    expect_once(&first, NULL, "work", 1, 100);
    finish(&first);
    start(&first, first_kind, "publish.coalesce=yes");
    tell(&first, "publish order.paid 101 200 0");
    finish(&first);

    start(&second, second_kind, "");
    tell(&second, "sub work ok order.* group=orders");
    expect_once(&second, NULL, "work", 101, 200);
    start(&first, other_kind, "publish.coalesce=yes");
    tell(&first, "sub work ok order.* group=orders");
    tell(&first, "publish order.new 201 400 0");
    tell(&second, "publish order.paid 401 600 0");
    expect_once(&first, &second, "work", 101, 600);
    struct marks marks = await(&first, &second, "work", 101, 600);
    for (int n = 0; n < 100; n++)
        ck_assert_int_eq(marks.came[n], 0);
    finish(&first);
    finish(&second);
    teardown();
}
END_TEST

/* One event of a key is in flight when its member dies; the others wait behind it. */
START_TEST(pattern_group_takeover_keeps_key_order)
{
    struct child first, second;
    setup(_i, false);
    start(&first, first_kind, "");
    tell(&first, "sub work later order.* group=orders key=all");
    tell(&first, "publish order.new 1 10 0");
    await(&first, NULL, "work", 1, 1);
    child_kill(&first);

    start(&second, second_kind, "");
    tell(&second, "publish order.paid 11 20 0");
    tell(&second, "sub work ok order.* group=orders key=all");
    expect_in_order(&second, "work", 1, 20);
    finish(&second);
    teardown();
}
END_TEST

/* ---- a Cluster ---- */

static void read_partitions(struct child *member)
{
    for (int n = 1; n <= TYPES; n++) {
        tell(member, "sub kept ok part.%d from=all", n);
        expect_once(member, NULL, "kept", n, n);
        tell(member, "unsub kept");
    }
}

static void share_partitions(struct child *first, struct child *second)
{
    tell(second, "sub live ok part.*");
    for (int n = 1; n <= TYPES; n++)
        tell(first, "publish part.%d %d %d 0", n, n, n);
    expect_once(second, NULL, "live", 1, TYPES);
    read_partitions(second);
    tell(second, "sub answer reply ask");
    ck_assert_str_eq(tell(first, "ask ask 21"), "{\"n\":42}");
}

/* Kills the first member. */
static void take_over_work(struct child *first, struct child *second)
{
    ck_assert_str_eq(tell(first, "claim key"), "1");
    ck_assert_str_eq(tell(second, "claim key"), "0");
    tell(first, "sub work later job group=workers");
    tell(first, "sub lead ok report leader=chief");
    tell(second, "sub lead ok report leader=chief");
    tell(second, "publish job 1 20 0");
    tell(second, "publish report 1 20 0");
    await(first, NULL, "work", 1, 20);
    long long token = await(first, NULL, "lead", 1, 20).fence;
    child_kill(first);
    tell(second, "sub work ok job group=workers");
    tell(second, "publish report 21 40 0");
    expect_once(second, NULL, "work", 1, 20);
    ck_assert_int_gt(await(second, NULL, "lead", 21, 40).fence, token);
}

static void share_cluster(void)
{
    struct child first, second;
    start(&first, first_kind, "");
    if (side_by_side) {
        start(&second, second_kind, "");
        share_partitions(&first, &second);
        take_over_work(&first, &second);
    } else {
        for (int n = 1; n <= TYPES; n++)
            tell(&first, "publish part.%d %d %d 0", n, n, n);
        finish(&first);
        start(&second, second_kind, "");
        read_partitions(&second);
    }
    finish(&second);
    continue_basics();
}

START_TEST(cluster_keys)
{
    setup(_i, true);
    share_cluster();
    share_coalesced_events();
    share_scheduled_events();
    teardown();
}
END_TEST

/* ---- the additions to format 2; `master` has the keys ---- */

void await_count(struct server *master, const char *command, int count)
{
    for (struct wait w = wait_for(FAST_MS); server_command(master, command) != count;)
        ck_assert_msg(wait_more(&w), "%s is not %d", command, count);
}

/* A job keeps its delay and its attempt: its next failure is the last. */
static void share_retries(struct server *master)
{
    struct child first, second;
    start(&first, first_kind, "group.retry.delay=1h");
    tell(&first, "sub work fail mail group=senders retries=1");
    tell(&first, "publish mail 1 10 0");
    await_count(master, "ZCARD evbus:retry:{0}:senders:evbus:events:mail", 10);
    finish(&first);

    ck_assert_int_eq(make_retries_due(master, "senders:evbus:events:mail", 5), 5);
    start(&second, second_kind, "group.retry.delay=1h");
    tell(&second, "sub dead ok mail.dead");
    tell(&second, "sub work fail mail group=senders retries=1");
    await_count(master, "ZCARD evbus:retry:{0}:senders:evbus:events:mail", 5);
    await_count(master, "XLEN evbus:group:{0}:senders:evbus:events:mail", 5);
    ck_assert_int_eq(make_retries_due(master, "senders:evbus:events:mail", 10), 5);
    expect_once(&second, NULL, "dead", 1, 10);
    expect_once(&second, NULL, "work", 1, 10);
    finish(&second);
}

/* The history is emptied, so the letters can only come from the store. */
static void share_dead_letters(struct server *master)
{
    struct child first, second;
    start(&first, first_kind, "");
    tell(&first, "sub dead ok bill.dead scope=redis");
    tell(&first, "sub work fail bill group=billing retries=0");
    tell(&first, "publish bill 1 10 0");
    expect_once(&first, NULL, "dead", 1, 10);
    finish(&first);
    ck_assert_int_gt(server_command(master, "XTRIM " STREAM_KEY " MAXLEN 0"), 0);

    start(&second, second_kind, "");
    tell(&second, "sub work ok bill group=billing");
    ck_assert_str_eq(tell(&second, "revive bill"), "10");
    expect_once(&second, NULL, "work", 1, 10);
    ck_assert_str_eq(tell(&second, "revive bill"), "0");
    finish(&second);
}

static void share_accepted_ids(void)
{
    struct child first, second;
    start(&first, first_kind, "publish.dedup=1h");
    tell(&first, "schedule payment 1 0");
    finish(&first);

    start(&second, second_kind, "publish.dedup=1h");
    tell(&second, "schedule payment 1 0");
    tell(&second, "schedule payment 2 0");
    tell(&second, "sub all ok payment from=all");
    expect_in_order(&second, "all", 1, 2);
    finish(&second);
}

START_TEST(retries_dead_letters_and_ids)
{
    setup(_i, false);
    share_accepted_ids();
    share_retries(server);
    share_dead_letters(server);
    teardown();
}
END_TEST

START_TEST(unsharded_cluster)
{
    struct child first;
    setup(_i, true);
    snprintf(address, sizeof address, "cluster.nodes=127.0.0.1:%d cluster.sharding=no",
             cluster.node[0]->port);
    struct server *master = cluster.node[cluster_owner(&cluster, SLOT_OF_TAG_0)];
    start(&first, first_kind, "");
    char *partitions = server_text(master, "GET evbus:history:{0}:partitions");
    ck_assert_str_eq(partitions, "1");
    free(partitions);
    finish(&first);
    share_cluster();
    share_coalesced_events();
    share_scheduled_events();
    share_accepted_ids();
    share_retries(master);
    share_dead_letters(master);
    teardown();
}
END_TEST

static void claim_orders(struct child *member, const char *kind)
{
    start(member, kind, "");
    tell(member, "sub paid ok order.paid claim=once");
    tell(member, "sub sent ok order.sent claim=once");
}

/* Id 1 is handled for both types, id 2 only for one. Id 3 shows that the others have arrived. */
START_TEST(claims_by_type)
{
    struct child first, second;
    setup(_i, variant_of(_i));
    claim_orders(&first, first_kind);
    tell(&first, "schedule order.paid 1 0");
    tell(&first, "schedule order.paid 2 0");
    expect_once(&first, NULL, "paid", 1, 2);
    tell(&first, "schedule order.sent 1 0");
    expect_once(&first, NULL, "sent", 1, 1);
    finish(&first);

    claim_orders(&second, second_kind);
    for (int n = 1; n <= 3; n++) {
        tell(&second, "schedule order.paid %d 0", n);
        tell(&second, "schedule order.sent %d 0", n);
    }
    expect_once(&second, NULL, "sent", 2, 3);
    struct marks paid = await(&second, NULL, "paid", 3, 3);
    struct marks sent = await(&second, NULL, "sent", 3, 3);
    ck_assert_int_eq(paid.came[0], 0);
    ck_assert_int_eq(paid.came[1], 0);
    ck_assert_int_eq(sent.came[0], 0);
    finish(&second);
    teardown();
}
END_TEST

static void await_reasons(struct child *member, const char *state, int count)
{
    for (struct wait w = wait_for(FAST_MS);;) {
        const char *page = tell(member, "jobs state=%s", state);
        int found = 0;
        for (const char *at = page; (at = strstr(at, "\"reason\":\"no route\"")); at++)
            found++;
        if (found == count)
            return;
        ck_assert_msg(wait_more(&w), "not %d reasons in %.1000s", count, page);
    }
}

/* A reason has its own key during the delay, and is in the job's entry afterwards. */
START_TEST(failure_reasons)
{
    struct child first, second;
    setup(_i, false);
    start(&first, first_kind, "group.retry.delay=1h");
    tell(&first, "sub work explain mail group=senders");
    tell(&first, "publish mail 1 5 0");
    await_reasons(&first, "retrying", 5);
    finish(&first);
    start(&second, second_kind, "");
    await_reasons(&second, "retrying", 5);
    finish(&second);

    ck_assert_int_eq(make_retries_due(server, "senders:evbus:events:mail", 5), 5);
    start(&first, first_kind, "");
    tell(&first, "sub work later mail group=senders");
    await(&first, NULL, "work", 1, 5);
    child_kill(&first);
    start(&second, second_kind, "");
    await_reasons(&second, "in_flight", 5);
    tell(&second, "sub work ok mail group=senders");
    expect_once(&second, NULL, "work", 1, 5);
    finish(&second);
    teardown();
}
END_TEST

/* ---- the outbox file ---- */

static const struct {
    const char *settings;
    bool clustered, killed;
} outboxes[] = {
    {"outbox.bytes=256KiB", false, true}, /* the ring has wrapped */
    {"", false, false},
    {"publish.coalesce=yes", false, true},
    {"", true, true},
};

const char *await_last(struct child *member, const char *tag)
{
    for (struct wait w = wait_for(FAST_MS); !*tell(member, "last %s", tag);)
        ck_assert_msg(wait_more(&w), "%s never came", tag);
    return tell(member, "last %s", tag);
}

static void set_running(bool running)
{
    for (int i = 0; i < (server ? 1 : cluster.nodes); i++)
        (running ? server_run : server_kill)(server ? server : cluster.node[i]);
}

/* One version leaves sent and unsent records; only the latter are sent, before anything new. */
START_TEST(outbox_file)
{
    struct child writer, reader;
    char settings[200], rich[1100];
    snprintf(settings, sizeof settings, "outbox.file=%s/outbox-%d outbox.full=reject %s",
             suite_folder(), _i, outboxes[variant_of(_i)].settings);
    setup(_i, outboxes[variant_of(_i)].clustered);
    start(&writer, first_kind, settings);
    for (int n = 0; n < 1500; n += 100)
        tell(&writer, "publish task %d %d 0", n + 1, n + 100);
    tell(&writer, "sub rich ok rich");
    set_running(false);
    tell(&writer, "offline");
    tell(&writer, "publish task 1501 1700 0");
    tell(&writer, "rich rich");
    tell(&writer, "schedule remind 1 1");
    tell(&writer, "schedule remind 2 %d", HOUR_MS);
    snprintf(rich, sizeof rich, "%s", await_last(&writer, "rich"));
    (outboxes[variant_of(_i)].killed ? child_kill : finish)(&writer);

    set_running(true);
    start(&reader, second_kind, "");
    tell(&reader, "sub task ok task from=all");
    tell(&reader, "sub rich ok rich");
    tell(&reader, "sub remind ok remind");
    int first = server ? 1 : 1501; /* the nodes of the Cluster have no persistence */
    start(&writer, second_kind, settings);
    tell(&writer, "publish task 1701 1800 0");
    expect_in_order(&reader, "task", first, 1800);
    ck_assert_str_eq(await_last(&reader, "rich"), rich);
    expect_once(&reader, NULL, "remind", 1, 1);
    ck_assert_str_eq(tell(&reader, "cancel remind 2"), "1");
    finish(&writer);
    finish(&reader);
    teardown();
}
END_TEST

/* Three processes of one version are killed in an outage. One of the other sends all their files. */
START_TEST(outbox_directory)
{
    struct child writers[3], survivor, reader;
    char path[150], settings[200];
    snprintf(path, sizeof path, "%s/directory-%d", suite_folder(), _i);
    snprintf(settings, sizeof settings, "outbox.file=%s outbox.bytes=1MiB", path);
    ck_assert_int_eq(mkdir(path, 0700), 0);
    setup(_i, false);
    set_running(false);
    for (int i = 0; i < 3; i++) {
        member_start(&writers[i], first_kind);
        tell(&writers[i], "offline");
        tell(&writers[i], "open %s %s", address, settings);
        tell(&writers[i], "publish task %d %d 0", 100 * i + 1, 100 * i + 100);
    }
    for (int i = 0; i < 3; i++)
        child_kill(&writers[i]);

    set_running(true);
    start(&reader, "today", "");
    tell(&reader, "sub task ok task from=all");
    start(&survivor, second_kind, settings);
    expect_once(&reader, NULL, "task", 1, 300);
    finish(&survivor);
    finish(&reader);
    teardown();
}
END_TEST

static int outbox_version(const char *path)
{
    int version = 0;
    FILE *file = fopen(path, "re");
    ck_assert(file && fscanf(file, "libevbus outbox %d", &version) == 1);
    fclose(file);
    return version;
}

/* Events stay pending while expiring ones take the ring through a lap. Some have the new flags. */
START_TEST(outbox_file_version_2)
{
    struct child writer, reader;
    char path[150], settings[250];
    snprintf(path, sizeof path, "%s/lapped-%d", suite_folder(), _i);
    snprintf(settings, sizeof settings,
             "outbox.file=%s outbox.full=reject outbox.bytes=256KiB publish.dedup=1h", path);
    setup(_i, false);
    start(&writer, first_kind, ""); /* with publish.dedup, its replacement would be a duplicate */
    tell(&writer, "schedule remind 1 %d", HOUR_MS);
    finish(&writer);
    start(&writer, first_kind, settings);
    tell(&writer, "schedule payment 1 0");
    set_running(false);
    tell(&writer, "offline");
    tell(&writer, "publish task 1 50 0");
    tell(&writer, "schedule payment 1 0");
    tell(&writer, "schedule payment 2 0");
    tell(&writer, "schedule remind 1 0");
    tell(&writer, "schedule remind 2 1 %d", EVBUS_NO_HISTORY);
    for (struct wait w = wait_for(FAST_MS); outbox_version(path) != 2;) {
        ck_assert_msg(wait_more(&w), "the file has not become version 2");
        tell(&writer, "expiring filler 50");
    }
    tell(&writer, "publish task 51 100 0");
    child_kill(&writer);
    ck_assert_int_eq(outbox_version(path), 2);

    set_running(true);
    start(&reader, second_kind, "");
    tell(&reader, "sub task ok task");
    tell(&reader, "sub remind ok remind");
    start(&writer, second_kind, settings);
    tell(&writer, "publish task 101 150 0");
    expect_in_order(&reader, "task", 1, 150);
    expect_once(&reader, NULL, "remind", 1, 2);
    ck_assert_str_eq(tell(&reader, "cancel remind 1"), "0");
    tell(&writer, "publish remind 3 3 0");
    tell(&reader, "sub kept ok remind from=all");
    struct marks kept = await(&reader, NULL, "kept", 3, 3);
    ck_assert(kept.came[0] == 1 && kept.came[1] == 0);
    tell(&reader, "sub paid ok payment from=all");
    expect_in_order(&reader, "paid", 1, 2);
    finish(&writer);
    finish(&reader);
    teardown();
}
END_TEST

/* By the publisher's clock, both events would be overdue on this server. */
START_TEST(outbox_file_delays)
{
    struct child writer, reader;
    char settings[200];
    snprintf(settings, sizeof settings, "outbox.file=%s/delays-%d", suite_folder(), _i);
    setup_with_clock(_i, 2 * HOUR_MS / 1000);
    member_start(&writer, first_kind);
    tell(&writer, "offline");
    tell(&writer, "open redis.path=%s/absent %s %s", suite_folder(),
         MEMBER_SETTINGS " " QUICK_TAKEOVER, settings);
    tell(&writer, "schedule remind 1 %d", HOUR_MS);
    tell(&writer, "schedule remind 2 1");
    child_kill(&writer);

    start(&reader, second_kind, settings);
    tell(&reader, "sub remind ok remind from=all");
    ck_assert_int_eq(await(&reader, NULL, "remind", 2, 2).came[0], 0);
    const char *left = strstr(tell(&reader, "jobs state=scheduled id=1"), "\"next_in_ms\":");
    ck_assert_ptr_nonnull(left);
    int left_ms = atoi(strchr(left, ':') + 1);
    ck_assert_msg(abs(left_ms - HOUR_MS) < HOUR_MS / 2, "due in %d ms", left_ms);
    finish(&reader);
    teardown();
}
END_TEST

/* ---- publishers' losses, the checkpoint index and claims by digest ---- */

/* One version creates the subscription and records an overflow while that is not running. The other
 * resumes it, with or without a stored start. */
START_TEST(losses_of_a_publisher)
{
    static const char *const subs[] = {"sub saved ok task durable=reports",
                                       "sub lead ok task leader=chief", "sub job ok task group=g"};
    static const char *const names[] = {"saved", "lead", "job"};
    struct child publisher, subscriber;
    setup(_i, false);
    start(&publisher, first_kind, "outbox.events=5 outbox.full=drop-oldest");
    start(&subscriber, first_kind, "");
    tell(&subscriber, "%s", subs[variant_of(_i)]);
    tell(&publisher, "publish task 1 1 0");
    expect_once(&subscriber, NULL, names[variant_of(_i)], 1, 1);
    finish(&subscriber);
    set_running(false);
    tell(&publisher, "offline");
    tell(&publisher, "publish task 2 40 0");
    set_running(true);
    await_count(server, "HEXISTS " STREAM_KEY ":state dropped", 1);
    child_kill(&publisher);

    start(&subscriber, second_kind, "");
    tell(&subscriber, "sub gap ok evbus.gap");
    tell(&subscriber, "%s", subs[variant_of(_i)]);
    const char *gap = await_last(&subscriber, "gap");
    ck_assert_msg(strstr(gap, "\"cause\":\"dropped\"") && strstr(gap, "\"pattern\":\"task\""), "%s",
                  gap);
    finish(&subscriber);
    teardown();
}
END_TEST

/* The listing also scans, so the index is checked in Redis. */
START_TEST(checkpoint_index)
{
    struct child first, second;
    setup(_i, false);
    start(&first, first_kind, "");
    tell(&first, "sub saved ok task durable=reports");
    tell(&first, "sub lead ok task leader=chief");
    tell(&first, "publish task 1 3 0");
    await(&first, NULL, "saved", 1, 3);
    await(&first, NULL, "lead", 1, 3);
    finish(&first);

    char *index = server_text(server, "HKEYS " STREAM_KEY ":checkpoints");
    ck_assert_msg(strstr(index, "index evbus:durable:{0}:reports\n") &&
                      strstr(index, "index evbus:leader:{0}:chief\n"),
                  "%s", index);
    free(index);
    start(&second, second_kind, "");
    const char *list = tell(&second, "durables");
    ck_assert_msg(strstr(list, "\"reports\"") && strstr(list, "\"chief\""), "%s", list);
    finish(&second);
    teardown();
}
END_TEST

static void publish_record(int n)
{
    char message[100];
    int length = snprintf(message, sizeof message,
                          "{\"type\":\"order.paid\",\"id\":\"record-7\",\"data\":{\"n\":%d}}", n);
    ck_assert_int_ge(server_publish(server, "evbus:events:order.paid", message, (size_t)length), 1);
}

/* Messages of another program share an id. Only the one that was handled stays claimed. */
START_TEST(claims_by_digest)
{
    struct child first, second;
    setup(_i, false);
    claim_orders(&first, first_kind);
    publish_record(1);
    expect_once(&first, NULL, "paid", 1, 1);
    finish(&first);

    claim_orders(&second, second_kind);
    publish_record(1);
    publish_record(2);
    ck_assert_int_eq(await(&second, NULL, "paid", 2, 2).came[0], 0);
    finish(&second);
    teardown();
}
END_TEST

/* ---- start times, copy ranges, returned jobs and causes ---- */

bool reply_has(const char *command, const char *text)
{
    char *reply = server_text(server, command);
    bool has = reply && strstr(reply, text);
    free(reply);
    return has;
}

static void record_overflow(const char *type)
{
    struct child publisher;
    start(&publisher, first_kind, "outbox.events=5 outbox.full=drop-oldest");
    set_running(false);
    tell(&publisher, "offline");
    tell(&publisher, "publish %s 2 40 0", type);
    set_running(true);
    for (struct wait w = wait_for(FAST_MS); !reply_has("HVALS " STREAM_KEY ":state", type);)
        ck_assert_msg(wait_more(&w), "the loss of %s is not recorded", type);
    child_kill(&publisher);
}

/* Of two losses, only the one after the stored start is a gap. */
START_TEST(start_times)
{
    static const char *const options[] = {"durable=reports", "leader=chief", "group=g"};
    struct child subscriber;
    setup(_i, false);
    record_overflow("task.before");
    start(&subscriber, first_kind, "");
    tell(&subscriber, "sub work ok task.* %s", options[variant_of(_i)]);
    tell(&subscriber, "publish task.kept 1 1 0");
    expect_once(&subscriber, NULL, "work", 1, 1);
    finish(&subscriber);
    record_overflow("task.after");

    start(&subscriber, second_kind, "");
    tell(&subscriber, "sub oldest ok evbus.gap limit=1");
    tell(&subscriber, "sub newest ok evbus.gap");
    tell(&subscriber, "sub work ok task.* %s", options[variant_of(_i)]);
    ck_assert_msg(strstr(await_last(&subscriber, "oldest"), "task.after"), "%s", subscriber.line);
    tell(&subscriber, "publish task.kept 41 41 0");
    await(&subscriber, NULL, "work", 41, 41);
    ck_assert_msg(strstr(await_last(&subscriber, "newest"), "task.after"), "%s", subscriber.line);
    finish(&subscriber);
    teardown();
}
END_TEST

/* A member dies while it copies the history. Its successor has no from= of its own. */
START_TEST(copy_ranges)
{
    const char *pattern = variant_of(_i) ? "order.*" : "order.new";
    struct child first, second;
    setup(_i, false);
    start(&first, first_kind, "publish.coalesce=yes");
    tell(&first, "publish order.new 1 1900 0");
    tell(&first, "sub work later %s group=orders from=all size=4", pattern);
    await(&first, NULL, "work", 1, 1);
    child_kill(&first);
    ck_assert(reply_has("HVALS " REGISTRY_KEY, "paced"));

    start(&second, second_kind, "");
    tell(&second, "publish order.new 1901 2000 0");
    tell(&second, "sub work ok %s group=orders", pattern);
    expect_once(&second, NULL, "work", 1, 2000);
    for (struct wait w = wait_for(FAST_MS); reply_has("HVALS " REGISTRY_KEY, "paced");)
        ck_assert_msg(wait_more(&w), "the copy does not end");
    finish(&second);
    teardown();
}
END_TEST

/* With more than 1,000 jobs, the last member leaves its unstarted ones pending. */
START_TEST(returned_jobs)
{
    struct child first, second;
    setup(_i, false);
    start(&first, first_kind, "");
    tell(&first, "sub work ok mail group=senders");
    tell(&first, "unsub work");
    tell(&first, "publish mail 1 2000 0");
    tell(&first, "sub work slow mail group=senders deliver=workers key=all");
    await(&first, NULL, "work", 1, 3); /* by then, the member has prefetched */
    tell(&first, "close");
    int handled = (int)strspn(tell(&first, "marks work 2000"), "1");
    child_kill(&first);
    ck_assert(reply_has("XPENDING evbus:group:{0}:senders:evbus:events:mail evbus", "(gone)"));

    start(&second, second_kind, "");
    tell(&second, "sub work ok mail group=senders");
    expect_in_order(&second, "work", handled + 1, 2000);
    finish(&second);
    teardown();
}
END_TEST

START_TEST(cause_ids)
{
    static const char *const types[] = {"stored", "job", "scheduled", "unsent"};
    struct child first, second;
    char settings[200];
    snprintf(settings, sizeof settings, "outbox.file=%s/causes-%d", suite_folder(), _i);
    setup(_i, false);
    start(&first, first_kind, settings);
    tell(&first, "sub job ok job group=g");
    tell(&first, "unsub job");
    tell(&first, "caused stored stored 0");
    tell(&first, "caused job job 0");
    tell(&first, "caused scheduled scheduled 500");
    set_running(false);
    tell(&first, "offline");
    tell(&first, "caused unsent unsent 0");
    child_kill(&first);

    set_running(true);
    start(&second, second_kind, settings);
    for (size_t i = 0; i < sizeof types / sizeof types[0]; i++) {
        const char *type = types[i];
        tell(&second, "sub %s ok %s %s", type, type, strcmp(type, "job") ? "from=all" : "group=g");
        await_last(&second, type);
        ck_assert_str_eq(tell(&second, "cause %s", type), type);
    }
    finish(&second);
    teardown();
}
END_TEST

/* An operator of one version skips the event that blocks a holder of the other. */
START_TEST(skip_requests)
{
    struct child admin, holder;
    setup(_i, false);
    start(&admin, first_kind, "");
    start(&holder, second_kind, "lease.ttl=6s");
    tell(&holder, "sub work fail task %s=reports retries=100",
         variant_of(_i) ? "leader" : "durable");
    tell(&admin, "schedule task 1 0");
    tell(&admin, "schedule task 2 0");
    for (struct wait w = wait_for(FAST_MS); await(&holder, NULL, "work", 1, 1).most < 2;)
        ck_assert_msg(wait_more(&w), "the event is not retried");
    ck_assert_int_eq(tell(&holder, "marks work 2")[1], '0');

    tell(&admin, "skip reports 1");
    await(&holder, NULL, "work", 2, 2);
    finish(&admin);
    finish(&holder);
    teardown();
}
END_TEST

/* Redis evicts the history after each version has published. The registry's copy of
 * `fanned` shows the other version that the pattern group lacks nothing. */
START_TEST(served_range_after_eviction)
{
    struct child first, second;
    setup(_i, false);
    start(&first, first_kind, "");
    tell(&first, "sub work ok order.* group=orders");
    finish(&first);
    for (int n = 1; n <= 3; n++) {
        const char *kinds[] = {first_kind, second_kind, other_kind};
        struct child publisher;
        start(&publisher, kinds[n - 1], "");
        tell(&publisher, "publish order.new %d %d 0", n, n);
        tell(&publisher, "publish other 1 1 0");
        finish(&publisher);
        ck_assert_int_eq(
            server_command(server, "XLEN " REGISTRY_KEY ":orders:evbus:events:order.*"), n);
        ck_assert_int_eq(server_command(server, "HEXISTS " REGISTRY_KEY " (fanned)"), 1);
        ck_assert_int_eq(server_command(server, "DEL " STREAM_KEY " " STREAM_KEY ":state"), 2);
    }
    start(&second, second_kind, "");
    tell(&second, "sub work ok order.* group=orders");
    expect_once(&second, NULL, "work", 1, 3);
    finish(&second);
    teardown();
}
END_TEST

/* The retried job 2 displaces job 3, which has its key, from behind job 1 in the group's stream. */
START_TEST(job_displaced_by_a_dead_letter)
{
    struct child first, second;
    setup(_i, false);
    start(&first, first_kind, "");
    tell(&first, "sub dead ok order.new.dead scope=redis");
    tell(&first, "sub work fail order.* group=orders key=type retries=0");
    tell(&first, "publish order.new 2 2 0");
    expect_once(&first, NULL, "dead", 2, 2);
    finish(&first);

    start(&first, first_kind, "");
    tell(&first, "publish order.paid 1 1 0");
    tell(&first, "publish order.new 3 3 0");
    ck_assert_str_eq(tell(&first, "revive order.new"), "1");
    finish(&first);
    const char *removed = "(removed) orders:evbus:events:order.*";
    ck_assert_int_eq(server_command(server, "HEXISTS " REGISTRY_KEY " %s", removed), 1);

    start(&second, second_kind, "");
    tell(&second, "sub work ok order.* group=orders key=type");
    expect_in_order(&second, "work", 1, 3);
    finish(&second);
    teardown();
}
END_TEST

/* Only the publisher has cluster.stamp, or both have it. */
START_TEST(stamps_in_a_sharded_cluster)
{
    struct child first, second;
    setup(_i, true);
    start(&first, first_kind, "");
    start(&second, second_kind, variant_of(_i) ? "cluster.stamp=no" : "");
    share_partitions(&first, &second);

    /* A subscriber that rejects a stamp would reconnect and recover the event: prevent that. */
    tell(&second, "sub stamped ok tick");
    for (int i = 0; i < cluster.masters; i++)
        server_command(cluster.node[i], "ACL SETUSER default -ssubscribe");
    tell(&first, "publish tick 1 100 0");
    expect_in_order(&second, "stamped", 1, 100);
    finish(&first);
    finish(&second);
    teardown();
}
END_TEST

void add(Suite *suite, const char *name, const TTest *test, int variants)
{
    TCase *tcase = tcase_create(name);
    suite_set_timeout(tcase, 60);
    tcase_add_loop_test(tcase, test, 0, variants * direction_count());
    suite_add_tcase(suite, tcase);
}

/* Format 2 as 0.1.0 wrote it, and outbox files of version 1. */
static void add_format_2_cases(Suite *suite)
{
    add(suite, "coalesced_entries", coalesced_entries, 1);
    add(suite, "coalesced_backlog", coalesced_backlog, 1);
    add(suite, "scheduled_events", scheduled_events, 1);
    add(suite, "pattern_group_backlog", pattern_group_backlog_and_sharing, 1);
    add(suite, "pattern_group_takeover", pattern_group_takeover_keeps_key_order, 1);
    add(suite, "cluster_keys", cluster_keys, 1);
    add(suite, "outbox_file", outbox_file, sizeof outboxes / sizeof outboxes[0]);
}

/* What 0.3.0 to 0.15.0 have added to format 2. */
static void add_later_cases(Suite *suite)
{
    add(suite, "claims_by_type", claims_by_type, 2);
    add(suite, "failure_reasons", failure_reasons, 1);
    add(suite, "outbox_file_delays", outbox_file_delays, 1);
    add(suite, "losses_of_a_publisher", losses_of_a_publisher, 3);
    add(suite, "checkpoint_index", checkpoint_index, 1);
    add(suite, "claims_by_digest", claims_by_digest, 1);
    add(suite, "start_times", start_times, 3);
    add(suite, "copy_ranges", copy_ranges, 2);
    add(suite, "returned_jobs", returned_jobs, 1);
    add(suite, "cause_ids", cause_ids, 1);
    add(suite, "served_range_after_eviction", served_range_after_eviction, 1);
    add(suite, "job_displaced_by_a_dead_letter", job_displaced_by_a_dead_letter, 1);
    add(suite, "outbox_directory", outbox_directory, 1);
    add_history_cases(suite);
    add_lease_cases(suite);
}

int main(int argc, char **argv)
{
    members_locate(argv[0]);
    side_by_side = release_is_at_least("0.17.0");

    Suite *suite = suite_create("what a release stores");
    add_basic_cases(suite);
    if (release_is_at_least("0.1.0"))
        add_format_2_cases(suite);
    if (release_is_at_least("0.2.0")) {
        add(suite, "retries_dead_letters_and_ids", retries_dead_letters_and_ids, 1);
        add(suite, "unsharded_cluster", unsharded_cluster, 1);
        add(suite, "outbox_file_version_2", outbox_file_version_2, 1);
    }
    if (release_is_at_least("0.15.0"))
        add_later_cases(suite);
    if (release_is_at_least("0.16.0"))
        add_group_cases(suite);
    if (side_by_side) {
        add(suite, "coalesced_jobs", coalesced_jobs, 1);
        add(suite, "skip_requests", skip_requests, 2);
        add(suite, "stamps_in_a_sharded_cluster", stamps_in_a_sharded_cluster, 2);
    }
    return suite_run(suite, argc, argv);
}
