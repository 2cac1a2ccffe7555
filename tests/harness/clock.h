/* clock.h - a clock that the test sets, for the programs that it starts (fixtures/clock_ahead.c).
 * The test program must depend on clock_ahead.so in tests.mk. The test's main thread. */
#ifndef HARNESS_CLOCK_H
#define HARNESS_CLOCK_H
#include "harness/server.h"
#include <stdint.h>

/* Starts a server whose clock is so far ahead of this machine's. */
struct server *clock_server_start(int64_t ahead_s);
/* Steps its clock, and waits until it shows that time. */
void clock_server_set(struct server *server, int64_t ahead_s);
int64_t clock_server_ms(struct server *server);

#endif
