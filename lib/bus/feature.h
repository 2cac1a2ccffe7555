/*
 * feature.h - how a feature joins the bus: by a row of hooks in the table of features/features.h.
 * The core calls the hooks and names no feature. A hook that a feature does not need is NULL; all
 * run on the loop, except where it says "any thread".
 */
#ifndef EVB_FEATURE_H
#define EVB_FEATURE_H
#include "bus/bus.h"
#include "bus/sub_options.h"

enum { EVB_REASON_TEXT = 640 }; /* buffer size for the reason why a bus is not healthy */
enum { EVB_ONLY_DEGRADES = 1 }; /* a fault for which evbus_sub_wait() does not fail */

struct evb_lost_type;

/* The phases of closing, in order. A phase ends when every close() hook has returned true. */
enum evb_close_phase {
    EVB_CLOSE_STOP,   /* only work in progress can still publish */
    EVB_CLOSE_CALLS,  /* remote delivery has stopped; decide which events are still handled */
    EVB_CLOSE_SETTLE, /* handlers are done and their events are in Redis; save checkpoints */
    /* The last two phases always run. A bus that is freed without closing runs only these. */
    EVB_CLOSE_FAIL, /* about to disconnect: calls that wait for Redis fail */
    EVB_CLOSE_DROP  /* the bus is CLOSED: release everything without contacting Redis */
};

struct evb_gauge { /* a statistic that is read, not counted; any thread */
    const char *name;
    int64_t (*read)(const struct evbus *bus);
};

struct evb_labelled {          /* a metric with a value for some subscriptions; any thread */
    const char *metric, *help; /* help "": more samples of the previous entry's metric */
    /* Returns the value (in milliseconds if the metric's name says seconds), or -1 if the
     * subscription has none. Writes the value's Prometheus label to `label`. If several
     * subscriptions have the same label, the first one is used. */
    int64_t (*read)(const evbus_sub *sub, int which, char *label, size_t room);
    int which;
};

struct evb_feature {
    /* Size of the feature's state in bus->part[]: zeroed before open(), and freed with the bus. */
    size_t state;
    const struct evb_gauge *gauges;      /* ends with a NULL name */
    const struct evb_labelled *labelled; /* ends with a NULL metric */

    /* Hooks for a bus. */
    int (*open)(struct evbus *bus);  /* any thread; 0, or an error with its message set */
    void (*free)(struct evbus *bus); /* any thread, after the loop's end; also if open() failed */
    /* A partition has connected. `away_us`: Unix time when the outage began; 0: no outage. */
    void (*link_up)(struct evb_partition *part, int64_t away_us);
    void (*link_down)(struct evb_partition *part);
    /* The recovery has reached a limit, and is about to skip the stored events after its cursor.
     * `prefers_gap`: the program has set a limit. */
    void (*recovery_ends)(struct evb_partition *part, bool prefers_gap);
    /* The server has reported its time and the extent of the history. */
    void (*heartbeat)(struct evbus *bus);
    /* A partition has confirmed or refused the channel of this pattern. progress() follows. */
    void (*decided)(struct evb_entry *entry);
    /* A channel was confirmed or refused, a subscription ended or has room again. */
    void (*progress)(struct evbus *bus);
    /* A message on this node's own channel. True: the message was for this feature. */
    bool (*inbox)(struct evbus *bus, const struct evb_reply *payload);
    /* On the publisher's thread: takes a validated event with EVBUS_BATCH. Returns
     * EVBUS_SENT_BATCH, or an error with its message set and no side effects. `report` may be
     * NULL. *needed is set to the bytes that the event takes in the outbox. */
    int (*batch)(struct evbus *bus, evbus_event *event, int flags, evbus_report_fn report,
                 void *user, size_t *needed);
    /* Redis has stored an event that is due in `wait_ms`. */
    void (*later)(struct evb_partition *part, int64_t wait_ms);
    /* Any thread: these events will not reach Redis. */
    void (*lost)(struct evbus *bus, const struct evb_lost_type *type);
    /* Publishes the feature's deferred events. True: events may be on their way to the outbox. */
    bool (*flush)(struct evbus *bus);
    /* False (only in CALLS and SETTLE): the feature is still busy. All close() hooks are called
     * again after a short pause, or as soon as a feature calls evb_bus_close_again(). */
    bool (*close)(struct evbus *bus, enum evb_close_phase phase);
    /* Called repeatedly while the phase CALLS takes long: releases the leases of subscriptions that
     * have finished. */
    void (*hand_over)(struct evbus *bus);
    /* Any thread: writes a JSON value, which health shows under the feature's `name`. */
    void (*health)(const struct evbus *bus, struct evb_buf *out);
    const char *name;

    /* Hooks for tests on memory:// (simulate_bus.c). */
    /* Monotonic: until when its periodic timers have only idle work; 0: they have other work. */
    int64_t (*idle_till_ms)(struct evbus *bus);
    /* Counts in their subscriptions' `blocked` the running handlers that time out by that monotonic
     * time. True: there are more than before. */
    bool (*find_blocked)(struct evbus *bus, int64_t horizon_ms);
    /* Whether an input that found no room waits for its next run. `ends` makes that due now. */
    bool (*find_pauses)(struct evbus *bus, bool ends);
    bool (*reconnect)(struct evbus *bus); /* true: it had a connection that was waiting to retry */
    void (*renew)(struct evbus *bus);     /* its EVB_TIMER_RENEWAL timers are about to fire early */
    void (*clear)(struct evbus *bus);     /* discards pending work; the bus is disconnected */

    /* Hooks for a subscription. Any thread. */
    /* Reads the subscription's options before the first event. 0, or an error with its message set.
     * detach() frees whatever was allocated, also after an error. */
    int (*attach)(evbus_sub *sub, const struct evb_sub_options *options, const char *pattern);
    void (*start)(evbus_sub *sub); /* the subscription is registered and receives events */
    /* Waits until the subscription can receive events. 0, or an error with its message set. */
    int (*wait)(evbus_sub *sub, int timeout_ms);
    /* Only on the loop, at heartbeats or more often, before `fault`: takes a sample. */
    void (*watch)(evbus_sub *sub);
    /* The feature's part of evb_sub_fault(). Writes `why` unless it returns 0. */
    int (*fault)(evbus_sub *sub, char why[EVB_REASON_TEXT]);
    /* The program or limit= has ended the subscription. May be called twice, and while a handler
     * still runs. Not called when the bus closes: use EVB_CLOSE_DROP for that. */
    void (*ended)(evbus_sub *sub);
    void (*detach)(evbus_sub *sub); /* the subscription is about to be freed */
};

extern const struct evb_feature *const evb_features[]; /* in order, NULL-terminated */

/* EVB_FEATURES(hook, feature) statement: for each feature that has the hook. */
#define EVB_FEATURES(hook, feature)                                                                \
    for (const struct evb_feature *const *feature##_at = evb_features, *feature;                   \
         (feature = *feature##_at); feature##_at++)                                                \
        if (feature->hook)

int evb_features_open(struct evbus *bus); /* 0, or the first error */
void evb_features_free(struct evbus *bus);

/* Any thread: every progress() is called soon. */
void evb_bus_progress(void *bus);
/* Resumes closing. A feature whose close() returned false calls this when it is done. */
void evb_bus_close_again(struct evbus *bus);
/* For hand_over(): starts a flush if *flush is 0. True: that flush has finished. */
bool evb_bus_close_flush(struct evbus *bus, unsigned *flush);

#endif
