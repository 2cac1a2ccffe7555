/*
 * nested.h - runs a loop from inside one of its own callbacks, which libevent refuses to do. Only
 * for a callback that never returns, as when a handler has called exit(). The loop's thread.
 */
#ifndef EVB_NESTED_H
#define EVB_NESTED_H
#include "base/loop.h"

/* Runs the posted jobs, the due timers and the ready sockets once, without waiting. The loop must
 * have its own base. */
void evb_nested_turn(struct evb_loop *loop);

#endif
