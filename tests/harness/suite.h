/*
 * suite.h - what the main() of every integration test program is made of: a temporary folder that
 * goes away with the program, patience for slow builds, and the run itself.
 */
#ifndef HARNESS_SUITE_H
#define HARNESS_SUITE_H
#include "harness/check.h"
#include <stdbool.h>

/* One test in a case of its own, so that its time limit is its own. If `name` is NULL, the case
 * has the name of the test function. Returns the case. */
TCase *suite_add(Suite *suite, const char *name, const TTest *test, int seconds);
/* The same for a test that runs `count` times, with _i from 0. */
TCase *suite_add_loop(Suite *suite, const char *name, const TTest *test, int seconds, int count);
/* Sets the checked fixture for later calls of suite_add(), suite_add_loop() and
 * suite_add_realtime(). Either function may be NULL. */
void suite_use_fixture(SFun setup, SFun teardown);
/* In place of a case that this build leaves out: one that is reported as skipped. */
void suite_add_skipped(Suite *suite, const char *name, const char *reason);
/* The time limit of each test in a case. It only guards against hanging. */
void suite_set_timeout(TCase *tcase, int seconds);
/* Tags a case whose verdict depends on how promptly processes run. `make check` leaves it out, and
 * `make check-all` runs it with little beside it. Returns the case. */
TCase *suite_realtime(TCase *tcase);
void suite_add_realtime(Suite *suite, const char *name, const TTest *test, int seconds);
/* Runs the suite; or, called as "<program> peer", is the other process (peer.h). main()'s result.
 */
int suite_run(Suite *suite, int argc, char **argv);
/* Reports the running test as skipped, with the reason. The caller then returns from the test. */
void suite_skip(const char *format, ...) __attribute__((format(printf, 1, 2)));
bool suite_skip_without_seccomp(void); /* true if it has skipped the test */

const char *suite_folder(void); /* for sockets and files of this program's run */
/* count times EVB_TEST_SCALE percent, at least 1. Without the variable: 100, less under a
 * sanitizer. */
int suite_scaled(int count);
/* EVB_TEST_ROUNDS if it is set, else scaled: how often a race or a cycle is run. */
int suite_rounds(int count);
/* EVB_TEST_SEED if it is set, else another one each time; printed with `what`, never 0. */
unsigned suite_seed(const char *what);
/* The number in a variable of the environment; `otherwise` without one from least to most. */
int suite_number(const char *name, int least, int most, int otherwise);
/* The seed in a variable of the environment, else suite_seed(what). */
unsigned suite_seed_in(const char *name, const char *what);
/* A deadline that must not expire: suite_stretched(ms), and at least 30 seconds. */
int suite_patience(int ms);
/* A time that is meant to pass: three times as long, and longer under a sanitizer. */
int suite_stretched(int ms);
/* A time that the library promises, extended by the machine's load. For real-time cases only. */
int suite_promise(int ms);
bool suite_sanitized(void); /* memory figures mean nothing */
bool suite_forks_whole(
    void); /* a child of a process with threads may start threads (not under TSan) */

#endif
