/* clock.h - clocks that the test sets: a server's (fixtures/clock_ahead.c), and the library's in this
 * process. The test's main thread. */
#ifndef HARNESS_CLOCK_H
#define HARNESS_CLOCK_H
#include "harness/server.h"
#include <evbus.h>
#include <stdint.h>

/* Starts a server whose clock is so far ahead of this machine's. The test program must depend on
 * clock_ahead.so in tests.mk. */
struct server *clock_server_start(int64_t ahead_s);
/* Steps its clock, and waits until it shows that time. */
void clock_server_set(struct server *server, int64_t ahead_s);
int64_t clock_server_ms(struct server *server);

/* Advances the clocks of all buses in this process, and waits for the work that is due. Calls
 * `moved` (unless NULL) in between. Redis's clock does not change. False: it has failed. */
bool clock_advance(int64_t ms, void (*moved)(void *unused));
/* Waits until Redis has answered the commands that this bus has sent so far. It needs the history.
 * False: it has failed. */
bool clock_await_replies(evbus *bus);

#endif
