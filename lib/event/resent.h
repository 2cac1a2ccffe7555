/*
 * resent.h - the mark of an event that its publisher sends again after a disconnection. It is the
 * member "evbusresent":"FIRST LAST", and stands before the envelope's type. Pure; any thread.
 */
#ifndef EVB_RESENT_H
#define EVB_RESENT_H
#include "base/buf.h"
#include "event/event.h"

struct evb_resent {   /* times of the server; both are 0 if the publisher does not know them */
    int64_t first_ms; /* when Redis first published the event */
    int64_t last_ms;  /* when Redis was last known to have it, before it first lost it */
};

/* Inserts the mark into the envelope that begins at `offset` in `buf`. */
void evb_resent_insert(struct evb_buf *buf, size_t offset, struct evb_resent mark);
/* The mark of an event for which evb_event_is_resent() is true. */
struct evb_resent evb_resent_of(const evbus_event *event);

static inline bool evb_event_is_resent(const evbus_event *event)
{
    return event->origin != EVBUS_ORIGIN_LOCAL && event->resent;
}

/* Whether the event is older than a subscription that starts at `start_ms`. A start that depends on
 * what Redis contains counts only if Redis still had the event at `seen_ms`, when it showed that
 * start: after the loss, a name that looks new may have unfinished work. Other starts pass 0. */
static inline bool evb_resent_precedes(struct evb_resent mark, int64_t start_ms, int64_t seen_ms)
{
    return mark.first_ms > 0 && mark.first_ms < start_ms && seen_ms <= mark.last_ms;
}

#endif
