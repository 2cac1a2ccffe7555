/*
 * poll.h - subscriptions whose handler is called without an event, too, so that it looks for itself
 * (evbus.poll): at an interval while Redis is away and once after its return (poll=), or where a
 * leader takes over that has no history to read. Loop only.
 */
#ifndef EVB_POLL_H
#define EVB_POLL_H
#include "features/features.h"

#define EVB_TYPE_POLL "evbus.poll"

bool evb_poll_is(const evbus_event *event); /* any thread */
/* A leader leads after the link's return, or (`anew`) took over what nobody kept; the holder before
 * it was there at `since_us` (Unix time). */
void evb_poll_leads(evbus_sub *sub, bool anew, int64_t since_us);
void evb_poll_follows(evbus_sub *sub); /* the one that leads has looked */

/* ---- a leader with when=always: the schedule belongs to its name ----
 *
 * The lease stores two times: the starts of the current interval and of the last successful poll.
 * Each is by the clock of the process that wrote it. A poll that a successor could repeat is called
 * only after a renewal has saved its time. For other leaders, these functions do nothing. */

enum { EVB_POLL_TIMES_ROOM = 48 };

/* The subscription begins to lead. `times`: from the lease, or "" to keep its own schedule.
 * `before_us`: Unix time when the previous leader was last active; 0: unknown. */
void evb_poll_inherit(evbus_sub *sub, const char *times, int64_t before_us);
bool evb_poll_is_unsaved(const evbus_sub *sub); /* the lease must be renewed now */
/* For a renewal or release that is about to be sent. False: there are no times. */
bool evb_poll_write_times(evbus_sub *sub, char out[EVB_POLL_TIMES_ROOM]);
void evb_poll_renewed(evbus_sub *sub);     /* Redis has the times that were written last */
void evb_poll_go_on_alone(evbus_sub *sub); /* away=last: until then, polls do not wait for Redis */

#endif
