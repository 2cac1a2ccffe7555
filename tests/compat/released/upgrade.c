/*
 * upgrade.c - a fleet with jobs in every state is replaced by another version, one process at a
 * time and under traffic: from the release to this version, and back. No job may be lost, and keys
 * stay in order. The name under which this program is called selects the release: upgrade_RELEASE.
 */
#include "compat/released/jobs_member.h"
#include "compat/released/members.h"
#include "harness/server.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdlib.h>
#include <string.h>

enum { EXACT, ORDERED, GROUPS, PUBLISHERS = 2, WORKERS = 3 };
/* The first number of each kind of job. */
enum { DEAD = 1, RETRY = 3, HOLD = 5, WAITING = 25, SCHEDULED = 49, DISTANT = 59, FLOW = 60 };

static const char *const types[GROUPS] = {EXACT_TYPE, ORDERED_TYPE};
static const char *const directions[][2] = {{"jobs-released", "jobs-today"},
                                            {"jobs-today", "jobs-released"}};

static struct server *server;
static struct child publishers[PUBLISHERS], workers[WORKERS];
static char journal[120];
static int flow_end[PUBLISHERS]; /* the first number that each has not published */

/* What the journal and the dead letters say about a group. */
static struct outcome {
    char result[NUMBERS]; /* the latest, unless it was handled; 0: never delivered */
    int letters[NUMBERS], letter_count;
    int overtaken; /* a job that was delivered after a later one with its key */
} outcomes[GROUPS];

static void read_journal(void)
{
    char type[16], result;
    int number, key, newest[FLOW] = {0};
    FILE *file = fopen(journal, "re");
    ck_assert_ptr_nonnull(file);
    memset(outcomes, 0, sizeof outcomes);
    while (fscanf(file, "%15s %d %d %c", type, &number, &key, &result) == 4) {
        struct outcome *outcome = &outcomes[strcmp(type, EXACT_TYPE) ? ORDERED : EXACT];
        if (outcome->result[number] == HANDLED)
            continue; /* a duplicate, from a member that was taken for dead */
        outcome->result[number] = result;
        if (outcome != &outcomes[ORDERED])
            continue;
        if (number < newest[key])
            outcome->overtaken = number;
        newest[key] = number;
    }
    fclose(file);
}

static void read_outcomes(void)
{
    read_journal();
    for (int group = 0; group < GROUPS; group++) {
        const char *text = tell(&publishers[0], "letters %s", types[group]);
        for (char *end; *text; text = end + 1) {
            outcomes[group].letters[strtol(text, &end, 10)]++;
            outcomes[group].letter_count++;
        }
    }
}

/* The smaller count of both groups. */
static int count_results(int result, int first, int end)
{
    int counts[GROUPS] = {0};
    for (int group = 0; group < GROUPS; group++)
        for (int number = first; number < end; number++)
            counts[group] += outcomes[group].result[number] == result;
    return counts[EXACT] < counts[ORDERED] ? counts[EXACT] : counts[ORDERED];
}

static void await_results(int result, int first, int end, int count)
{
    struct wait wait = wait_for(FAST_MS);
    for (read_journal(); count_results(result, first, end) < count; read_journal()) {
        ck_assert_msg(wait_more(&wait), "fewer than %d of the jobs %d to %d have the result %c",
                      count, first, end - 1, result);
        nap_us(10000);
    }
}

static void start(struct child *process, const char *kind)
{
    member_start(process, kind);
    tell(process, "open %s redis.path=%s %s reconnect.backoff.max=100ms", journal, server->socket,
         MEMBER_SETTINGS " " QUICK_TAKEOVER);
}

static void publish(int first, int end, const char *fate)
{
    for (int number = first; number < end; number++)
        tell(&publishers[0], "publish %d %d %s 0", number, number % KEYS, fate);
}

/* The workers end up full, so that the exact group has waiting jobs too. */
static void create_every_state(void)
{
    publish(DEAD, RETRY, "dead");
    struct wait wait = wait_for(FAST_MS);
    for (read_outcomes(); outcomes[EXACT].letter_count + outcomes[ORDERED].letter_count < 4;
         read_outcomes())
        ck_assert_msg(wait_more(&wait), "the dead letters are not listed");
    publish(RETRY, HOLD, "retry");
    await_results(PUT_OFF, RETRY, HOLD, HOLD - RETRY);
    publish(HOLD, WAITING, "hold");
    await_results(KEPT, HOLD, WAITING, WORKERS);
    publish(WAITING, SCHEDULED, "ok");
    for (int number = SCHEDULED; number <= DISTANT; number++) /* each has its own key */
        tell(&publishers[0], "publish %d %d ok %d", number, number,
             number == DISTANT ? 600000 : 200 * (number - SCHEDULED + 1));
    read_journal();
    ck_assert_int_gt(count_results(0, WAITING, SCHEDULED), 0);
}

/* Lets the fleet work in its present mixture until the exact group has handled more traffic. */
static void await_traffic(void)
{
    struct wait wait = wait_for(FAST_MS);
    for (int before = -1, handled = 0; before < 0 || handled < before + 20; nap_us(10000)) {
        ck_assert_msg(wait_more(&wait), "the fleet has stopped working");
        read_journal();
        handled = 0;
        for (int number = FLOW; number < NUMBERS; number++)
            handled += outcomes[EXACT].result[number] == HANDLED;
        before = before < 0 ? handled : before;
    }
}

static void replace_worker(int index, const char *kind, bool kill)
{
    if (kill)
        child_kill(&workers[index]);
    else
        finish(&workers[index]);
    start(&workers[index], kind);
    tell(&workers[index], "work normal");
    await_traffic();
}

static void replace_publisher(int index, const char *kind)
{
    int next = atoi(tell(&publishers[index], "stop"));
    finish(&publishers[index]);
    start(&publishers[index], kind);
    tell(&publishers[index], "flow %d", next);
}

/* 0 if each job was handled, or may be and is a dead letter. */
static int find_unfinished(int group, bool may_be_dead)
{
    for (int number = 1; number < NUMBERS; number++)
        if (number != DISTANT && number < flow_end[number % PUBLISHERS] &&
            outcomes[group].result[number] != HANDLED &&
            !(may_be_dead && outcomes[group].letters[number]))
            return number;
    return 0;
}

static void await_all(bool may_be_dead)
{
    struct wait wait = wait_for(FAST_MS);
    for (int group = 0, number; group < GROUPS; group++) {
        for (read_outcomes(); (number = find_unfinished(group, may_be_dead)); read_outcomes()) {
            ck_assert_msg(wait_more(&wait), "%s %d is lost; its last result: %c", types[group],
                          number,
                          outcomes[group].result[number] ? outcomes[group].result[number] : '-');
            nap_us(50000);
        }
    }
}

static void expect_nothing_lost(void)
{
    ck_assert_int_ge(make_retries_due(server, "exact:evbus:events:" EXACT_TYPE, NUMBERS),
                     HOLD - RETRY);
    ck_assert_int_ge(make_retries_due(server, "ordered:evbus:events:step.*", NUMBERS),
                     HOLD - RETRY);
    await_all(true);
    ck_assert_int_eq(outcomes[ORDERED].overtaken, 0);
    for (int i = 0; i < WORKERS; i++)
        tell(&workers[i], "work repaired");
    for (int group = 0; group < GROUPS; group++) {
        const struct outcome *outcome = &outcomes[group];
        for (int number = 1; number < NUMBERS; number++)
            ck_assert_msg(outcome->letters[number] <= (outcome->result[number] != HANDLED),
                          "%s %d has %d dead letters; its last result: %c", types[group], number,
                          outcome->letters[number], outcome->result[number]);
        ck_assert(outcome->letters[DEAD] && outcome->letters[DEAD + 1]);
        ck_assert_int_eq(atoi(tell(&publishers[1], "retry %s", types[group])),
                         outcome->letter_count);
        tell(&publishers[1], "cancel %s %s-%d", types[group], types[group], DISTANT);
        ck_assert_str_eq(publishers[1].line, "1");
    }
    await_all(false);
    ck_assert_int_eq(outcomes[EXACT].letter_count + outcomes[ORDERED].letter_count, 0);
}

/* One worker is killed with its jobs, one works on beside the other version, one closes with its. */
START_TEST(rolling)
{
    const char *before = directions[_i][0], *after = directions[_i][1];
    server = server_start("");
    snprintf(journal, sizeof journal, "%s/journal", server->folder);
    for (int i = 0; i < WORKERS; i++) {
        start(&workers[i], before);
        tell(&workers[i], "work stuck");
    }
    for (int i = 0; i < PUBLISHERS; i++)
        start(&publishers[i], before);
    create_every_state();
    for (int i = 0; i < PUBLISHERS; i++)
        tell(&publishers[i], "flow %d", FLOW + i);

    replace_publisher(0, after);
    replace_worker(0, after, true);
    tell(&workers[1], "work normal");
    await_traffic();
    replace_worker(2, after, false);
    replace_publisher(1, after);
    await_traffic();
    replace_worker(1, after, false);

    for (int i = 0; i < PUBLISHERS; i++)
        flow_end[i] = atoi(tell(&publishers[i], "stop"));
    expect_nothing_lost();
    for (int i = 0; i < WORKERS; i++)
        finish(&workers[i]);
    for (int i = 0; i < PUBLISHERS; i++)
        finish(&publishers[i]);
    remove(journal);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    members_locate(argv[0]);
    Suite *suite = suite_create("a rolling upgrade and the way back");
    TCase *tcase = tcase_create("rolling");
    suite_set_timeout(tcase, 90);
    tcase_add_loop_test(tcase, rolling, 0, 2);
    suite_add_tcase(suite, tcase);
    return suite_run(suite, argc, argv);
}
