/*
 * bookmark.h - the position of a resumable subscription: one position for each partition, written
 * as "POSITION_POSITION...". The subscription's queue receives evbus.position when a position
 * changes without an event, and evbus.missed for gaps, both in order with the events. Loop only,
 * except evb_bookmark_new() and evb_bookmark_wait().
 */
#ifndef EVB_BOOKMARK_H
#define EVB_BOOKMARK_H
#include "bus/bus.h"
#include "config/moment.h"

struct evb_bookmark;

/* Parses the option `from` (NULL: now) into `count` moments. If the number of positions differs
 * from `count`, all partitions start at the time of the oldest position, and a gap is reported.
 * Release the result with evb_free(). NULL: the error is set. */
[[nodiscard]] struct evb_bookmark *evb_bookmark_new(evbus_sub *sub, int count, const char *from,
                                                    struct evb_moment *moments);
/* All events of this partition up to `at` are in the queue, or covered by a gap. */
void evb_bookmark_move(struct evb_bookmark *bookmark, int index, struct evb_position at);
struct evb_position evb_bookmark_at(const struct evb_bookmark *bookmark, int index);
/* True once every partition has a position. */
bool evb_bookmark_is_started(const struct evb_bookmark *bookmark);
/* Waits until the bookmark is started. Events published afterwards follow the start position. 0, or
 * an error. */
int evb_bookmark_wait(const struct evb_bookmark *bookmark, int timeout_ms);
/* Redis keeps no history: evbus.position has no position until a stored event arrives. */
void evb_bookmark_lack_history(struct evb_bookmark *bookmark);
/* Reports the gap in the queue. Gaps that wait for room there are merged. */
void evb_bookmark_add_quiet_gap(struct evb_bookmark *bookmark, const struct evb_gap *gap);
/* The same, but the bus also counts and logs it. */
void evb_bookmark_add_gap(struct evb_bookmark *bookmark, const struct evb_gap *gap);
/* Queues the unreported gap and position. False: the bookmark is not started, or there is no room
 * or memory. */
bool evb_bookmark_flush(struct evb_bookmark *bookmark);
/* Flushes, queues a stored event, and moves to the event's position if that is `plausible`.
 * `thread` is the thread of a live delivery, or NULL. False: the event must be offered again. */
bool evb_bookmark_offer(struct evb_bookmark *bookmark, evbus_event *event, unsigned how,
                        bool plausible, struct evb_thread *thread);

#endif
