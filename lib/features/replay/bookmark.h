/*
 * bookmark.h - where a resumable subscription is: one position for each of its partitions, written
 * as "POSITION_POSITION...". Its queue receives changes that no event shows as evbus.position, and
 * its gaps as evbus.missed, both in order with its events. Loop only, except new and wait.
 */
#ifndef EVB_BOOKMARK_H
#define EVB_BOOKMARK_H
#include "bus/bus.h"
#include "config/moment.h"

struct evb_bookmark;

/* Reads the option `from` (NULL: now) into `count` moments. Positions for another number of
 * partitions become the oldest one's time, and a gap. Release it with evb_free(). NULL: the error
 * is set. */
struct evb_bookmark *evb_bookmark_new(evbus_sub *sub, int count, const char *from,
                                      struct evb_moment *moments);
/* All events of this partition up to `at` are in the queue, or covered by a gap. */
void evb_bookmark_move(struct evb_bookmark *bookmark, int index, struct evb_position at);
struct evb_position evb_bookmark_at(const struct evb_bookmark *bookmark, int index);
bool evb_bookmark_is_started(const struct evb_bookmark *bookmark); /* each has a position */
/* Until it is started: what is published then follows its start. 0, or an error. */
int evb_bookmark_wait(const struct evb_bookmark *bookmark, int timeout_ms);
/* Redis stores nothing: until an event has a position, evbus.position has none. */
void evb_bookmark_lack_history(struct evb_bookmark *bookmark);
/* Counts, logs and reports it. Gaps that wait for room in the queue are merged. */
void evb_bookmark_add_gap(struct evb_bookmark *bookmark, const struct evb_gap *gap);
/* Queues what is not reported yet. False: it is not started, or there is no room or memory. */
bool evb_bookmark_flush(struct evb_bookmark *bookmark);
/* Queues a stored event after that, and moves to it if its position is `plausible`. `thread` is
 * that of a live delivery, or NULL. False: the event must be offered again. */
bool evb_bookmark_offer(struct evb_bookmark *bookmark, evbus_event *event, unsigned how,
                        bool plausible, struct evb_thread *thread);

#endif
