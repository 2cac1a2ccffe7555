/* advance.h - advances simulated time for buses and in-process servers together. Any thread. */
#ifndef EVB_TESTING_ADVANCE_H
#define EVB_TESTING_ADVANCE_H
#include "testing/server.h"

/* Waits until the servers are idle. The buses' clocks have just advanced by `step_ms`. */
typedef struct evb_activity (*evb_wait_idle_fn)(int64_t step_ms, void *user);

/* Advances the clocks at once, then runs the servers and the buses until both are idle. Returns the
 * milliseconds until the next timer of either, or an error. */
int evb_advance_step(const struct evb_memory_host *host, int64_t ms, evb_wait_idle_fn wait_idle,
                     void *user);
/* Steps from one due timer to the next, and returns when all are idle. 0 or EVBUS_E*. */
int evb_advance(const struct evb_memory_host *host, int64_t ms, evb_wait_idle_fn wait_idle,
                void *user);

#endif
