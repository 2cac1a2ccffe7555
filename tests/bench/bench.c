/*
 * bench.c - runs the suite and prints its table. Each group's programs run in turn, round after
 * round, each run a process of its own; every figure is compared with its reference of the same
 * round.
 *   BENCH_ROUNDS=5     rounds of a group; up to twice as many if a goal is close. After three, no
 *                      round starts that would take the group beyond BENCH_SECONDS (default 400)
 *   BENCH_ROWS=a,b     only rows whose name begins with a or b
 *   BENCH_JSON=FILE    all that the table says as JSON, too
 * "bench PROGRAM [WORD...]" runs one program once, with its server, and prints its figures.
 */
#include "json.h"
#include "judge.h"
#include "needs.h"
#include "probe.h"
#include "rows.h"
#include "run.h"
#include <math.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define MAX_PROBES 32
#define MAX_ROWS   256
#define MIN_ROUNDS 3 /* whatever time they take */

struct suite {
    int rounds, seconds;
    const char *filter;
    enum { ROW_OFF, ROW_ON, ROW_FAILED } use[MAX_ROWS];
    struct judge_rounds results[MAX_ROWS];
    int failed;
};

struct group { /* the distinct programs of the rows in use */
    const char *probes[MAX_PROBES];
    struct run_outcome outcomes[MAX_PROBES];
    bool ran[MAX_PROBES];
    int count;
};

static volatile sig_atomic_t interrupted;

static void on_signal(int number)
{
    interrupted = number;
}

static bool selected(const char *filter, const char *name)
{
    if (!filter || !*filter)
        return true;
    while (*filter) {
        size_t length = strcspn(filter, ",");
        if (length > 0 && !strncmp(name, filter, length))
            return true;
        filter += length + (filter[length] == ',');
    }
    return false;
}

/* Reports the first name in the filter that selects no row. */
static bool check_filter(const char *filter)
{
    while (filter && *filter) {
        size_t length = strcspn(filter, ","), i = 0;
        while (i < bench_row_count && strncmp(bench_rows[i].name, filter, length) != 0)
            i++;
        if (i == bench_row_count) {
            fprintf(stderr, "BENCH_ROWS: \"%.*s\" selects no row; tests/bench/rows.c lists them.\n",
                    (int)length, filter);
            return false;
        }
        filter += length + (filter[length] == ',');
    }
    return true;
}

static size_t group_length(const char *name)
{
    return strcspn(name, ".");
}

static bool same_group(size_t a, size_t b)
{
    size_t length = group_length(bench_rows[a].name);
    return length == group_length(bench_rows[b].name) &&
           !strncmp(bench_rows[a].name, bench_rows[b].name, length);
}

static int find_probe(const struct group *group, const char *command)
{
    for (int i = 0; i < group->count; i++) {
        if (!strcmp(group->probes[i], command))
            return i;
    }
    return -1;
}

static void add_probe(struct group *group, const char *command)
{
    if (!command || find_probe(group, command) >= 0 || group->count == MAX_PROBES)
        return;
    group->probes[group->count++] = command;
}

/* Odd rounds run backwards, so that no program always has the same one before it. */
static void run_round(struct group *group, int round)
{
    for (int i = 0; i < group->count && !interrupted; i++) {
        int at = round % 2 ? group->count - 1 - i : i;
        group->ran[at] = run_probe(group->probes[at], &group->outcomes[at]);
    }
}

static void take_row(struct suite *suite, const struct group *group, size_t index)
{
    const struct bench_row *row = &bench_rows[index];
    struct judge_rounds *rounds = &suite->results[index];
    int ours = find_probe(group, row->ours), peer = row->peer ? find_probe(group, row->peer) : ours;
    if (!group->ran[ours] || !group->ran[peer]) {
        suite->use[index] = ROW_FAILED;
        return;
    }
    rounds->ours[rounds->count] = run_figure(&group->outcomes[ours], row->figure);
    rounds->peer[rounds->count] = run_figure(&group->outcomes[peer], row->figure);
    for (int side = 0; side < 2; side++) {
        const struct run_outcome *outcome = &group->outcomes[side ? peer : ours];
        rounds->details[JUDGE_OUR_CPU + side][rounds->count] =
            run_figure(outcome, "server_ns") / 1000;
        rounds->details[JUDGE_OUR_P99 + side][rounds->count] = run_figure(outcome, "p99_us");
    }
    if (isnan(rounds->ours[rounds->count]) || isnan(rounds->peer[rounds->count]))
        suite->use[index] = ROW_FAILED;
    else
        rounds->count++;
}

static bool wants_more(const struct suite *suite, size_t first, size_t end)
{
    for (size_t i = first; i < end; i++) {
        if (suite->use[i] == ROW_ON && (suite->results[i].count < suite->rounds ||
                                        judge_is_close(&bench_rows[i], &suite->results[i])))
            return true;
    }
    return false;
}

static void print_row(struct suite *suite, size_t index)
{
    const struct bench_row *row = &bench_rows[index];
    if (suite->use[index] == ROW_FAILED) {
        printf("%-28s %-47s FAILED\n", row->name, row->title);
        json_row(row, NULL);
        suite->failed++;
    } else if (suite->use[index] == ROW_ON) {
        struct judge_verdict verdict = judge(row, &suite->results[index]);
        judge_line(row, &verdict);
        json_row(row, &verdict);
    }
}

/* Rows without their peers are left out, and all that they miss is named at once. */
static void choose_rows(struct suite *suite)
{
    unsigned missing = 0;
    for (size_t i = 0; i < bench_row_count; i++) {
        const struct bench_row *row = &bench_rows[i];
        if (selected(suite->filter, row->name))
            missing |= needs_missing(row->ours) | needs_missing(row->peer);
    }
    if (missing) {
        fputs("Missing:", stdout);
        needs_name(missing, stdout);
        fputs(". This installs them: pkgconfig/install-deps.sh --bench\n"
              "Rows that are left out without them:",
              stdout);
    }
    for (size_t i = 0; i < bench_row_count; i++) {
        const struct bench_row *row = &bench_rows[i];
        if (!selected(suite->filter, row->name))
            continue;
        if (needs_missing(row->ours) | needs_missing(row->peer))
            printf(" %s", row->name);
        else
            suite->use[i] = ROW_ON;
    }
    if (missing)
        puts("");
    fflush(stdout);
}

static bool any_needs(const struct suite *suite, const char *server)
{
    for (size_t i = 0; i < bench_row_count; i++) {
        if (suite->use[i] == ROW_ON &&
            (needs_server(bench_rows[i].ours, server) || needs_server(bench_rows[i].peer, server)))
            return true;
    }
    return false;
}

static bool start_servers(const struct suite *suite)
{
    return (!any_needs(suite, "redis-server") || server_start()) &&
           (!any_needs(suite, "nats-server") || nats_start());
}

static void run_group(struct suite *suite, size_t first, size_t end)
{
    struct group group = {.count = 0};
    for (size_t i = first; i < end; i++) {
        if (suite->use[i] == ROW_ON) {
            add_probe(&group, bench_rows[i].ours);
            add_probe(&group, bench_rows[i].peer);
        }
    }
    int most = suite->rounds * 2 < JUDGE_ROUNDS ? suite->rounds * 2 : JUDGE_ROUNDS;
    int64_t start = probe_now_ns();
    for (int round = 0; round < most && wants_more(suite, first, end) && !interrupted; round++) {
        double spent = (double)(probe_now_ns() - start) / 1e9;
        if (round >= MIN_ROUNDS && spent + spent / round > suite->seconds)
            break;
        run_round(&group, round);
        for (size_t i = first; i < end && !interrupted; i++) {
            if (suite->use[i] == ROW_ON)
                take_row(suite, &group, i);
        }
    }
    for (size_t i = first; i < end && !interrupted; i++)
        print_row(suite, i);
}

static void stop_servers(void)
{
    server_stop();
    nats_stop();
}

static void add_to_path(const char *folder)
{
    const char *path = getenv("PATH");
    char longer[4096];
    if (snprintf(longer, sizeof longer, "%s:%s", path ? path : "", folder) < (int)sizeof longer)
        setenv("PATH", longer, 1);
}

static int run_one(char **words)
{
    char command[256] = "";
    struct run_outcome outcome;
    for (; *words; words++) {
        size_t at = strlen(command);
        snprintf(command + at, sizeof command - at, "%s%s", at ? " " : "", *words);
    }
    bool good = (!needs_server(command, "redis-server") || server_start()) &&
                (!needs_server(command, "nats-server") || nats_start()) &&
                run_probe(command, &outcome);
    for (int i = 0; good && i < outcome.count; i++)
        printf("%s %.1f\n", outcome.figure[i].name, outcome.figure[i].value);
    stop_servers();
    return !good;
}

static int number_from(const char *variable, int otherwise)
{
    const char *text = getenv(variable);
    return text && atoi(text) > 0 ? atoi(text) : otherwise;
}

int main(int argc, char **argv)
{
    static struct suite suite;
    suite.rounds = number_from("BENCH_ROUNDS", 5);
    suite.seconds = number_from("BENCH_SECONDS", 400);
    suite.filter = getenv("BENCH_ROWS");
    signal(SIGINT, on_signal);
    signal(SIGTERM, on_signal);
    if (sysconf(_SC_NPROCESSORS_ONLN) < 2)
        puts("One core only: server and client share it, and the goals do not hold.");
    add_to_path("/usr/sbin"); /* where a user's own PATH has no nats-server */
    if (argc > 1)
        return run_one(argv + 1);
    if (!check_filter(suite.filter))
        return 2;
    choose_rows(&suite);
    if (!json_open(getenv("BENCH_JSON")) || !start_servers(&suite)) {
        stop_servers();
        return 1;
    }
    puts(
        "Medians of rounds in which the programs take turns. k/s: thousands of events per second.");
    judge_header();
    for (size_t first = 0, end; first < bench_row_count && !interrupted; first = end) {
        for (end = first + 1; end < bench_row_count && same_group(first, end);)
            end++;
        run_group(&suite, first, end);
    }
    bool written = json_close();
    stop_servers();
    return !written || suite.failed > 0 || interrupted ? 1 : 0;
}
