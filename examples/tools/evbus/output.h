/*
 * output.h - write errors on standard output. Commands print with stdio and ignore the results. The
 * first error is reported here, once, and decides the exit status. Main thread.
 */
#ifndef OUTPUT_H
#define OUTPUT_H
#include <stddef.h>
#include <stdint.h>

/* Call it before any descriptor is opened. False: an error was reported. */
bool output_init(void);
/* Use it instead of fflush(stdout). False: some output was lost, now or earlier. */
bool output_flush(void);
/* If standard output is a pipe, waits until its reader has taken all that was flushed. False: the
 * reader has gone, a signal has arrived, or cli_now_ms() has reached `until_ms` (-1: no limit). */
bool output_await_reader(int64_t until_ms);
/* Writes a large block. fwrite() would bypass the buffer, and the cause of an error would be lost. */
void output_write(const char *bytes, size_t length);
/* Records that some output could not be produced. `error` is an errno value. */
void output_fail(int error);
/* For commands that run until they are interrupted: a closed pipe is a normal end. */
void output_allow_closed_pipe(void);
/* Closes standard output. Returns `status`, or CLI_ERROR instead of CLI_OK if output was lost. */
int output_finish(int status);

#endif
