/*
 * run.h - rounds of scene.h, several at a time, each of which fails something else. Inside tests of
 * Check, on the main thread.
 */
#ifndef SCARCE_RUN_H
#define SCARCE_RUN_H
#include <stdbool.h>

enum scarce { SCARCE_MEMORY, SCARCE_CALLS, SCARCE_DESCRIPTORS };

struct scarce_plan {
    enum scarce what;
    unsigned seed; /* the order of the rounds: the same in each run of one build */
    int rounds;    /* that many of them at most, for a few seconds; 0: all */
};

/* An unchecked fixture: some rounds in which nothing fails, to learn what there is to fail. What is
 * wrong then is wrong with the test, or the machine. Once a program, however many tests have it. */
void scarce_learn(void);

/* Ends the test if a round went wrong, all of them printed before. EVB_SCARCE="SITE NTH SPAN_MS
 * ERROR TLS RESTART", as printed: that round alone, with the library's log. */
void scarce_run(const struct scarce_plan *plan);

#endif
