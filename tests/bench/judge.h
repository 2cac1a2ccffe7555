/* judge.h - from the figures of a row's rounds to one line of the table. */
#ifndef BENCH_JUDGE_H
#define BENCH_JUDGE_H
#include "rows.h"

#define JUDGE_ROUNDS 64
#define JUDGE_GOAL   24

/* What a row of end-to-end traffic shows besides its rate. NAN: not measured. */
enum { JUDGE_OUR_CPU, JUDGE_PEER_CPU, JUDGE_OUR_P99, JUDGE_PEER_P99, JUDGE_DETAILS };

struct judge_rounds { /* one row's figures, round by round */
    int count;
    double ours[JUDGE_ROUNDS], peer[JUDGE_ROUNDS];
    double details[JUDGE_DETAILS][JUDGE_ROUNDS]; /* in microseconds */
};

struct judge_verdict { /* medians of the rounds */
    double ours, peer, details[JUDGE_DETAILS];
    double value, low, high; /* what the goal bounds: a ratio, a difference, or our own figure */
    int rounds;
    const char *word; /* "met" or "missed"; "" if there is no goal */
};

/* Chance may decide between met and missed: more rounds are worth their time. */
bool judge_is_close(const struct bench_row *row, const struct judge_rounds *rounds);
struct judge_verdict judge(const struct bench_row *row, const struct judge_rounds *rounds);
double judge_figure(const struct bench_row *row, double value); /* in the row's unit */
void judge_goal(const struct bench_row *row, char out[JUDGE_GOAL]);
void judge_header(void);
void judge_line(const struct bench_row *row, const struct judge_verdict *verdict);
#endif
