/* start.h - where in the history a subscription starts. Loop only. */
#ifndef EVB_REPLAY_START_H
#define EVB_REPLAY_START_H
#include "config/moment.h"
#include "redis/history/recovery.h"

/* The position that `from` specifies for a subscription created at `created_ms` (monotonic). A
 * position with sequence number 0 is only a time. The result is too late if the server's clock has
 * stepped back since the last barrier, so durable subscriptions, leaders and subscriptions that
 * start at an age send a barrier first. */
struct evb_position evb_start_position(const struct evb_moment *from, int64_t created_ms,
                                       const struct evb_recovery *recovery);
/* A position for the start of an empty history. Unlike 0-0, it differs for each history. */
struct evb_position evb_start_of_history(const char *epoch);

#endif
