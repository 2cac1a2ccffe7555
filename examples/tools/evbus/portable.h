/* portable.h - calls that Linux, macOS and FreeBSD do not all have in the same form. Any thread. */
#ifndef PORTABLE_H
#define PORTABLE_H
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/types.h>

extern char **environ; /* no POSIX header declares it */

/* As socket(2) for a stream, and as pipe(2). `flags` is O_NONBLOCK or 0. The descriptors are closed
 * on exec, provided that no other thread starts a program during the call. */
int portable_socket(int family, int flags);
int portable_pipe(int fds[2], int flags);

/* Gives the pipe room for only one write, so that it is writable only when it is empty. False: the
 * system cannot do that, or the pipe has too much data. */
bool portable_shrink_pipe(int fd);

/* An empty file without a name, closed on exec; in memory, except on macOS. -1 with errno. */
int portable_nameless_file(void);

/* Makes this process the parent of its descendants when they are orphaned. Only Linux needs it: a
 * container's first process may not reap them. */
void portable_adopt_orphans(void);

/* A condition variable whose deadline, in cli_now_ms(), does not follow the wall clock. */
void portable_cond_init(pthread_cond_t *cond);
int portable_cond_wait(pthread_cond_t *cond, pthread_mutex_t *lock, int64_t until_ms);

/* A stream that reads through a function. The stream borrows `reader` until it calls close(). */
struct portable_reader {
    ssize_t (*read)(void *reader, char *out, size_t room);
    int (*close)(void *reader);
};
FILE *portable_stream(struct portable_reader *reader);

#endif
