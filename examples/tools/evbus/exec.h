/* exec.h - a command for each event, one at a time and in order. Main thread; needs signals_init().
 */
#ifndef EXEC_H
#define EXEC_H
#include <evbus.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct exec_command {
    const char *text;
    int64_t timeout_ms; /* of exec_event(), which then kills it and fails; 0: none */
    bool inherits;      /* the setting correlation.inherit, which it gets too (cause.h) */
    bool is_job;        /* its events are a group's jobs: it gets EVBUS_JOB=yes */
};

/*
 * Runs `command` by sh -c. The event comes as data only: its envelope on stdin, its fields in
 * EVBUS_TYPE, EVBUS_ID, EVBUS_SOURCE, EVBUS_CORRELATION, EVBUS_TIMESTAMP, EVBUS_NODE and
 * EVBUS_ORIGIN; nothing of it is pasted into the command. Waits for its end; a signal that ends
 * this program is passed on to it, the second one kills it. Failures are reported on stderr.
 */
enum exec_result {
    EXEC_DONE,
    EXEC_FAILED,      /* `reason` says how the command ended */
    EXEC_MISSING,     /* like EXEC_FAILED, but the shell could not find or execute a program */
    EXEC_INTERRUPTED, /* it failed after such a signal, or after the reader of stdout had gone */
    EXEC_NOT_STARTED
};
enum { EXEC_REASON = 128 };
enum exec_result exec_event(const struct exec_command *command, evbus_event *event,
                            char reason[EXEC_REASON]);

struct exec_answer {
    int status;    /* its exit code, or 128 and the signal that ended it */
    bool late;     /* it was killed at its deadline */
    char *out;     /* owned: its stdout, with a NUL behind */
    size_t length; /* of out */
    char *err;     /* owned: its stderr */
};

/* The same with the data alone on stdin, and what it writes kept. It is killed at until_ms
 * (cli_now_ms(); -1: never). 0, or -1 after a sentence on stderr. */
int exec_answer(const struct exec_command *command, evbus_event *event, int64_t until_ms,
                struct exec_answer *answer);
void exec_answer_free(struct exec_answer *answer);

#endif
