/* stored_basics.c - the cases of stored.c for what every release stores, including format 1. Each
 * scenario has its own event types, and one version stops before the other starts. */
#include "compat/stored.h"
#include "harness/until.h"
#include <string.h>

/* A process of the first version, which has no subscription, publishes these events. */
static void store_events(const char *type, int from, int to)
{
    struct child publisher;
    start(&publisher, first_kind, "");
    tell(&publisher, "publish %s %d %d 0", type, from, to);
    finish(&publisher);
}

static void continue_history(void)
{
    struct child first, second;
    char rich[1100];
    start(&first, first_kind, "");
    tell(&first, "sub rich ok rich");
    tell(&first, "publish note 1 300 0");
    tell(&first, "rich rich");
    snprintf(rich, sizeof rich, "%s", await_last(&first, "rich"));
    finish(&first);

    start(&second, second_kind, "");
    tell(&second, "sub rich ok rich from=all");
    ck_assert_str_eq(await_last(&second, "rich"), rich);
    tell(&second, "sub last ok note from=last");
    expect_once(&second, NULL, "last", 300, 300);
    tell(&second, "publish note 301 600 0");
    tell(&second, "sub all ok note from=all");
    expect_in_order(&second, "all", 1, 600);
    finish(&second);
}

/* Returns by how much the fencing token has grown. */
static long long continue_checkpoint(const char *holder)
{
    struct child first, second;
    start(&first, first_kind, "");
    tell(&first, "sub work ok %s.task %s=resumed", holder, holder);
    tell(&first, "publish %s.task 1 50 0", holder);
    long long token = await(&first, NULL, "work", 1, 50).fence;
    tell(&first, "unsub work");
    tell(&first, "publish %s.task 51 100 0", holder);
    finish(&first);

    start(&second, second_kind, "");
    tell(&second, "sub work ok %s.task %s=resumed", holder, holder);
    tell(&second, "publish %s.task 101 150 0", holder);
    expect_in_order(&second, "work", 51, 150);
    struct marks marks = await(&second, NULL, "work", 51, 150);
    ck_assert_int_eq(marks.came[0], 0);
    finish(&second);
    return marks.fence - token;
}

static void continue_durable(void)
{
    continue_checkpoint("durable");
}

/* The successor of a killed leader finds its lease, and gets a higher token. */
static void continue_leader(void)
{
    struct child first, second;
    ck_assert_int_gt(continue_checkpoint("leader"), 0);

    start(&first, first_kind, "");
    tell(&first, "sub lead ok audit leader=auditor");
    tell(&first, "publish audit 1 50 0");
    long long token = await(&first, NULL, "lead", 1, 50).fence;
    ck_assert_int_gt(token, 0);
    child_kill(&first);
    store_events("audit", 51, 100);

    start(&second, second_kind, "");
    tell(&second, "sub lead ok audit leader=auditor");
    ck_assert_int_gt(await(&second, NULL, "lead", 51, 100).fence, token);
    finish(&second);
}

/* Job 1 is handled, 2 to 200 wait, and another job is a dead letter. */
static void continue_group(void)
{
    struct child first, second;
    start(&first, first_kind, "");
    tell(&first, "sub dead ok scan.dead scope=redis");
    tell(&first, "sub bad fail scan group=scanners");
    tell(&first, "sub work ok print group=printers");
    tell(&first, "publish scan 1 1 0");
    tell(&first, "publish print 1 1 0");
    expect_once(&first, NULL, "dead", 1, 1);
    expect_once(&first, NULL, "work", 1, 1);
    finish(&first);
    store_events("print", 2, 200);

    start(&second, second_kind, "");
    tell(&second, "sub work ok print group=printers");
    expect_once(&second, NULL, "work", 2, 200);
    ck_assert_int_eq(await(&second, NULL, "work", 2, 200).came[0], 0);
    tell(&second, "sub repaired ok scan group=scanners");
    for (struct wait w = wait_for(FAST_MS); strcmp(tell(&second, "revive scan"), "1") != 0;)
        ck_assert_msg(wait_more(&w), "the dead letter is not listed");
    expect_once(&second, NULL, "repaired", 1, 1);
    finish(&second);
}

static void continue_jobs_in_flight(void)
{
    struct child first, second;
    start(&first, first_kind, "");
    tell(&first, "sub hold later held group=holders");
    tell(&first, "publish held 1 20 0");
    await(&first, NULL, "hold", 1, 20);
    child_kill(&first);

    start(&second, second_kind, "");
    tell(&second, "sub hold ok held group=holders");
    expect_once(&second, NULL, "hold", 1, 20);
    finish(&second);
}

/* The command "rich" always uses the same event id. */
static void continue_claims(void)
{
    struct child first, second;
    start(&first, first_kind, "");
    tell(&first, "sub once ok purge claim=caches");
    tell(&first, "rich purge");
    await_last(&first, "once");
    finish(&first);
    start(&first, first_kind, "lease.ttl=10m");
    ck_assert_str_eq(tell(&first, "claim taken"), "1");
    child_kill(&first);

    start(&second, second_kind, "");
    ck_assert_str_eq(tell(&second, "claim taken"), "0");
    ck_assert_str_eq(tell(&second, "claim free"), "1");
    tell(&second, "sub once ok purge claim=caches");
    tell(&second, "rich purge");
    tell(&second, "publish purge 1 1 0");
    expect_once(&second, NULL, "once", 1, 1);
    ck_assert_msg(!strchr(tell(&second, "marks once 1"), '*'), "the event was handled again");
    finish(&second);
}

static const struct {
    const char *name;
    void (*run)(void);
} scenarios[] = {
    {"history", continue_history}, {"durable", continue_durable},
    {"group", continue_group},     {"group_takeover", continue_jobs_in_flight},
    {"claim", continue_claims},    {"leader", continue_leader},
};
enum { SCENARIOS = sizeof scenarios / sizeof scenarios[0] };

void continue_basics(void)
{
    for (int i = 0; i < SCENARIOS; i++)
        scenarios[i].run();
}

START_TEST(basics)
{
    setup(0, false);
    scenarios[_i].run();
    teardown();
}
END_TEST

void add_basic_cases(Suite *suite)
{
    for (int i = 0; i < SCENARIOS; i++) {
        TCase *tcase = tcase_create(scenarios[i].name);
        suite_set_timeout(tcase, 60);
        tcase_add_loop_test(tcase, basics, i, i + 1);
        suite_add_tcase(suite, tcase);
    }
}
