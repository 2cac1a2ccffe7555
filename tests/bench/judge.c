/* judge.c - medians, spread, verdict; see judge.h. */
#include "judge.h"
#include "probe.h"
#include <math.h>
#include <stdio.h>
#include <string.h>

static double quantile(const double *values, int count, double part)
{
    double copy[JUDGE_ROUNDS];
    memcpy(copy, values, (size_t)count * sizeof *copy);
    return probe_quantile(copy, count, part);
}

static double compare(const struct bench_row *row, double ours, double peer)
{
    if (!row->peer)
        return ours;
    if (row->goal == GOAL_EXTRA_MOST)
        return ours - peer;
    return strcmp(row->unit, "k/s") ? ours / peer : peer / ours;
}

static const char *verdict_word(const struct bench_row *row, double value)
{
    double bound = row->bound;
    switch (row->goal) {
    case GOAL_NONE:
        return "";
    case GOAL_RATE_LEAST:
        return value >= bound ? "met" : "missed";
    default:
        return value <= bound ? "met" : "missed";
    }
}

static double compared(const struct bench_row *row, const struct judge_rounds *rounds, double part)
{
    double values[JUDGE_ROUNDS];
    for (int i = 0; i < rounds->count; i++)
        values[i] = compare(row, rounds->ours[i], rounds->peer[i]);
    return probe_quantile(values, rounds->count, part);
}

bool judge_is_close(const struct bench_row *row, const struct judge_rounds *rounds)
{
    return row->goal != GOAL_NONE && compared(row, rounds, 0.25) < row->bound &&
           compared(row, rounds, 0.75) > row->bound;
}

struct judge_verdict judge(const struct bench_row *row, const struct judge_rounds *rounds)
{
    struct judge_verdict verdict = {
        .ours = quantile(rounds->ours, rounds->count, 0.5),
        .peer = row->peer ? quantile(rounds->peer, rounds->count, 0.5) : NAN,
        .value = compared(row, rounds, 0.5),
        .low = compared(row, rounds, 0),
        .high = compared(row, rounds, 1),
        .rounds = rounds->count,
    };
    for (int i = 0; i < JUDGE_DETAILS; i++)
        verdict.details[i] = quantile(rounds->details[i], rounds->count, 0.5);
    verdict.word = verdict_word(row, verdict.value);
    return verdict;
}

double judge_figure(const struct bench_row *row, double value)
{
    return strcmp(row->unit, "k/s") ? value : 1e6 / value; /* measured in ns an event */
}

static void format_figure(char *out, size_t room, const struct bench_row *row, double value)
{
    if (isnan(value))
        snprintf(out, room, "-");
    else if (!strcmp(row->unit, "k/s"))
        snprintf(out, room, "%.1f k/s", judge_figure(row, value));
    else
        snprintf(out, room, "%.*f%s%s",
                 value < 10    ? 3
                 : value < 100 ? 1
                               : 0,
                 value, *row->unit ? " " : "", row->unit);
}

static void format_number(char *out, size_t room, double value)
{
    if (isnan(value))
        snprintf(out, room, "-");
    else
        snprintf(out, room, "%.*f", fabs(value) < 0.1 ? 3 : fabs(value) < 10 ? 2 : 0, value);
}

void judge_goal(const struct bench_row *row, char out[JUDGE_GOAL])
{
    static const char *const signs[] = {"", "<= ", ">= ", "<= +", "<= "};
    if (row->goal == GOAL_NONE)
        strcpy(out, "-");
    else
        snprintf(out, JUDGE_GOAL, "%s%g%s%s", signs[row->goal], row->bound,
                 row->goal == GOAL_EXTRA_MOST ? " " : "",
                 row->goal == GOAL_EXTRA_MOST ? row->unit : "");
}

void judge_header(void)
{
    printf("%-28s %-47s %10s %10s %7s %15s %11s  %s\n", "row", "what", "libevbus", "peer", "ratio",
           "spread", "goal", "verdict");
}

static void print_detail(const char *what, const char *unit, double ours, double peer)
{
    char left[16], right[16];
    format_number(left, sizeof left, ours);
    format_number(right, sizeof right, peer);
    printf("%30s %-45s %7s %s %7s %s\n", "", what, left, unit, right, isnan(peer) ? "" : unit);
}

void judge_line(const struct bench_row *row, const struct judge_verdict *verdict)
{
    char ours[24], peer[24], ratio[16], low[16], high[16], spread[40], goal[JUDGE_GOAL];
    format_figure(ours, sizeof ours, row, verdict->ours);
    format_figure(peer, sizeof peer, row, verdict->peer);
    format_number(ratio, sizeof ratio, verdict->value);
    format_number(low, sizeof low, verdict->low);
    format_number(high, sizeof high, verdict->high);
    snprintf(spread, sizeof spread, "%s..%s", low, high);
    judge_goal(row, goal);
    printf("%-28s %-47s %10s %10s %7s %15s %11s  %s\n", row->name, row->title, ours, peer, ratio,
           spread, goal, verdict->word);
    const double *details = verdict->details;
    if (!isnan(details[JUDGE_OUR_P99])) {
        print_detail("server CPU per event", "us", details[JUDGE_OUR_CPU], details[JUDGE_PEER_CPU]);
        print_detail("p99 latency at half load", "ms", details[JUDGE_OUR_P99] / 1000,
                     details[JUDGE_PEER_P99] / 1000);
    }
    fflush(stdout);
}
