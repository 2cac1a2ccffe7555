/*
 * cycle.h - finds handlers that feed on their own output, to explain why events are dropped. It
 * samples which type a handler publishes while it handles which. Any thread. Lock: the bus's
 * queues_lock.
 */
#ifndef EVB_CYCLE_H
#define EVB_CYCLE_H
#include "bus/bus.h"

enum { EVB_CYCLE_TEXT = 400 };

/* Samples the event that the thread is publishing, and sets its `until_sample`. */
void evb_cycle_note(struct evbus *bus, struct evb_thread *thread, const evbus_event *event);
bool evb_cycle_floods(struct evbus *bus); /* a cycle has published most of the recent events */
/* The remedy for an overflow. If a cycle floods the bus, it is the description of the cycle in
 * `text`, or NULL once that has been reported. Otherwise it is `usual`. */
const char *evb_cycle_remedy(struct evbus *bus, const char *usual, char text[EVB_CYCLE_TEXT]);

#endif
