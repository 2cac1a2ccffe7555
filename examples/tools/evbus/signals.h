/*
 * signals.h - signals as bytes in a pipe, so that poll(2) sees them beside everything else. The
 * program's business: the library has no handlers and blocks all signals on its own thread. Main
 * thread.
 */
#ifndef SIGNALS_H
#define SIGNALS_H
#include <stdbool.h>
#include <stdint.h>

int signals_init(void);   /* SIGINT, SIGTERM, SIGHUP and SIGCHLD; 0 or -1 with errno */
int signals_fd(void);     /* readable when one came */
bool signals_drain(void); /* makes it unreadable; was one that asks to end among them? */
int signals_end(void);    /* the last one that asked to end, 0: none yet */

/* Waits until `fd` (-1: none) is readable, for at most `ms` (-1: no limit). False: the command must
 * end, because of a signal or because the reader of stdout has gone. Without signals_init() it
 * notices only the latter. */
bool signals_pause(int fd, int64_t ms);
/* The wait of signals_pause(), for any thread. True: `watches_stdout`, and its reader has gone. */
bool signals_poll(int fd, bool watches_stdout, int64_t ms);

#endif
