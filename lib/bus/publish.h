/*
 * publish.h - publishes an event to Redis and to the subscribers in this process. Any thread,
 * except where a function says otherwise.
 */
#ifndef EVB_PUBLISH_H
#define EVB_PUBLISH_H
#include "bus/bus.h"

/* A flag of a batch: the calls of its members have reported that a receiver misses them. A batch
 * keeps one byte of flags, and none of those that concern waiting. */
enum { EVB_BATCH_IS_PARTIAL = EVBUS_TRY };

enum evb_route {
    EVB_ROUTE_NONE,    /* not to Redis, no report: the loop has nothing to do */
    EVB_ROUTE_OUTBOX,  /* to Redis; room is reserved in the outbox */
    EVB_ROUTE_REPORT,  /* not to Redis; room is reserved for the report */
    EVB_ROUTE_EVICTED, /* the full outbox drops the event; room is reserved for the report */
    EVB_ROUTE_DROPPED  /* the full outbox drops the event; no report */
};

/* Publish options that only the library itself uses. All zero: none. */
struct evb_publish_extra {
    bool promised;           /* room was reserved earlier: no limit refuses the event */
    bool must_fit;           /* EVBUS_EFULL where the full outbox would drop the event */
    bool frozen;             /* the event is frozen already */
    size_t report_bytes;     /* memory that the report keeps, besides the event */
    uint32_t silent;         /* of a batch: how many of its events have no report */
    struct evb_text channel; /* a bus's inbox to publish on; ptr NULL: the type's channel */
    int64_t ttl_ms;          /* the shorter of this and the event's TTL applies; 0: none */
    struct evb_job *before;  /* posted to the loop right before the event; NULL: none */
};

/* One publish. Cleared for each event, so it is small enough for a few plain stores. */
struct evb_publish {
    /* set by the caller */
    evbus_report_fn report; /* NULL: no report */
    void *user;
    struct evb_publish_extra *extra; /* borrowed; NULL: nothing */

    /* set while publishing */
    struct evb_partition *part; /* of the event's type, or of the channel */
    struct evb_input *input;    /* ref: the event is its follow-up; or NULL */
    uint8_t route;              /* enum evb_route */
    bool follows;               /* an input is to wait for the event */
    bool reserved;              /* a follow-up for which the outbox has made room */
    bool history;               /* the caller allows the history to keep the event */
    bool kept;                  /* the history will store the event */
    bool local;                 /* local subscribers also get the event */
    bool later;                 /* a scheduled event: Redis holds it until it is due */
    bool away;                  /* dropped because Redis is unreachable and outbox.full=off */
    bool has_plan;              /* it was made before looking for room */
    bool has_room;              /* no limit of the outbox refuses it */
    bool is_partial;            /* the call reports that a receiver misses it */
    bool omits_outbox;          /* the call reports that the full outbox drops it */
    bool counted;               /* its refusal needs no counting any more */
    bool tallied;               /* its input's run counts its output (local/shortage.h) */
    uint16_t how;               /* EVB_ADMITTED, or 0 */
    int bits;                   /* EVBUS_SENT_REDIS, EVBUS_SENT_OUTBOX or 0 */
    size_t size;                /* bytes that it takes in the outbox */
    struct evb_skips *skips;    /* borrowed: subscriptions that do not get it now; or NULL */
};

/* Whether the event has an absolute due time. Its item then needs `event` even if it is published
 * immediately, because that time may not have passed on the server's clock (dating.h). */
static inline bool evb_publish_has_due_time(const evbus_event *event)
{
    return event->schedule == EVB_SCHEDULE_LATER && event->has_time && !event->exchange;
}

/* Checks size and JSON; `serialised`: the data will leave the process. 0, EVBUS_ETOOBIG or
 * EVBUS_EINVAL. */
int evb_publish_check_data(const struct evbus *bus, const evbus_event *event, bool serialised);
/* The part between the checks and the local delivery: reserves room, freezes the event and hands it
 * to the loop. `targets` are EVB_FROM_LOCAL | EVB_FROM_REDIS. The caller holds bus->state, or is on
 * the loop. 0, or EVBUS_EFULL, EVBUS_EAWAY, EVBUS_ENOMEM, EVBUS_EINVAL: nothing happened. */
int evb_publish_post(struct evbus *bus, evbus_event *event, int targets, int flags,
                     struct evb_publish *publish);
/* Turns a frozen event's item into a scheduled event or, with `due_ms` 0, into an immediate event
 * that replaces a scheduled one. The item's `outbox` and `history` must be set. False: no
 * memory. */
bool evb_publish_schedule(const struct evbus *bus, struct evb_item *item, evbus_event *event,
                          int64_t due_ms);
/* Posts an item from the outbox file, regardless of the limits. The loop then owns the item. */
void evb_publish_restored(struct evbus *bus, struct evb_item *item);
/* Applies the thread's correlation id and then correlation.inherit, for a caller that freezes the
 * event itself. 0, or EVBUS_ENOMEM. */
int evb_publish_correlate(const struct evbus *bus, const struct evb_thread *thread,
                          evbus_event *event);
/* Publishes; counts a refusal. Returns what evbus_publish_event() does. */
int evb_publish(struct evbus *bus, evbus_event *event, int flags, struct evb_publish *publish);
/* The same for a batch, whose events were checked: the bus may be closing. `flags` are those of its
 * events without EVBUS_BATCH. Loop only. */
int evb_publish_batch(struct evbus *bus, evbus_event *event, int flags,
                      struct evb_publish *publish);

#endif
