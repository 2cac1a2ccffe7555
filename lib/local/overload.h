/*
 * overload.h - keeps an overloaded responder answering. With a full backlog, each request would
 * start just before its deadline, and each reply would be late. The subscription then skips the
 * requests that cannot finish in time (lib/DESIGN.md). Any thread; takes no lock.
 */
#ifndef EVB_OVERLOAD_H
#define EVB_OVERLOAD_H
#include "event/event.h"

/* A subscription's state. Its pointer is NULL until a request has waited for long. */
struct evb_overload;

void evb_overload_unref(struct evb_overload *overload); /* accepts NULL */
/* `event` has an exchange, and is next in the backlog. True: it should be skipped. */
bool evb_overload_skips(const struct evb_overload *overload, const evbus_event *event);
/* The program gets `event`, which has an exchange, now. Without memory, the run is not measured. */
void evb_overload_note_start(struct evb_overload *_Atomic *state, const evbus_event *event);
/* The program replies to `request`, in time or not. `is_in_handler`: from the request's handler.
 * True: its subscription is overloaded for the first time, and the caller warns. */
bool evb_overload_note_reply(const evbus_event *request, bool is_late, bool is_in_handler);

#endif
