/*
 * program.h - other programs, run as a user would: arguments, standard input from a text, output
 * into files. They die with the test. Main thread of the test.
 */
#ifndef HARNESS_PROGRAM_H
#define HARNESS_PROGRAM_H
#include <sys/types.h>

struct program {
    pid_t pid;  /* 0: ended */
    int status; /* its exit code, or 128 and its signal */
    char out_path[100], err_path[100];
    char *out, *err; /* owned: read anew by each call below */
};

const char *program_built(const char *name); /* the path of what make has built: one at a time */
/* argv ends with NULL; a name without a slash is looked up in PATH. `input` NULL: none. */
struct program *program_start(const char *input, char *const argv[]);
/* The same for the evbus tool. A command that waits for Redis gets -W 60s, which a -W in `argv`
 * overrides. */
struct program *program_start_tool(const char *input, char *const argv[]);
/* Runs a shell command on a pseudo-terminal; `out` gets all that it shows. script(1) cannot be used,
 * because it suspends itself when the command is stopped, and nobody continues it. */
struct program *program_start_on_terminal(const char *command);
/* Sets variables that give the buses of programs the timeouts of patient_config(), and leases of a
 * minute. They make a bus use Redis, so each program must also be given the test's server. */
void program_set_patience(void);
/* Waits until its standard output (error) has `text`; the test ends if that does not come. */
void program_expect_out(struct program *program, const char *text);
void program_expect_err(struct program *program, const char *text);
int program_end(struct program *program); /* waits for it; program->status */
void program_signal(struct program *program, int number);
void program_free(struct program *program); /* kills what runs */

#endif
