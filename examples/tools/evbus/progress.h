/*
 * progress.h - the status line of a long operation: on stderr, only if that is a terminal, and
 * only after a second. A thread redraws it, because the main thread may wait in the library. One
 * operation at a time.
 */
#ifndef PROGRESS_H
#define PROGRESS_H
#include "cli.h"

enum progress_kind {
    PROGRESS_QUERY,  /* only its output matters: the program exits if the reader of stdout has */
    PROGRESS_CHANGE, /* it changes something, and prints nothing until it is done */
    PROGRESS_ROWS    /* it prints a row for each item, which on a terminal replaces the line */
};

/* `what` is static, such as "publishing". `total` 0: unknown. Main thread. */
void progress_begin(const struct cli *cli, enum progress_kind kind, const char *what,
                    int64_t total);
void progress_set(int64_t done); /* any thread */
void progress_end(void);         /* erases the line; does nothing without one. Main thread */
/* Erases the line until it is next redrawn. The caller holds flockfile(stderr). Any thread. */
void progress_erase(void);

#endif
