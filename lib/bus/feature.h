/*
 * feature.h - how a feature joins the bus: by a row of hooks in the table of features/features.h.
 * The core calls the hooks and names no feature. A hook that a feature does not need is NULL; all
 * run on the loop, except where it says "any thread".
 */
#ifndef EVB_FEATURE_H
#define EVB_FEATURE_H
#include "bus/bus.h"
#include "bus/sub_options.h"

enum { EVB_REASON_TEXT = 640 }; /* bytes of the reason why a bus is not healthy */

/* The steps of closing, in order. After each one, all features have answered true. */
enum evb_close_phase {
    EVB_CLOSE_STOP,   /* only work in progress can still publish */
    EVB_CLOSE_CALLS,  /* other buses deliver no more: which events will still get a handler call? */
    EVB_CLOSE_SETTLE, /* no handler runs, and Redis has what they published: positions are saved */
    /* These two come in any case; where the bus is freed without closing, they come alone. */
    EVB_CLOSE_FAIL, /* Redis is about to be left: calls that wait for it fail */
    EVB_CLOSE_DROP  /* the bus is CLOSED: all is given back, without a word to Redis */
};

struct evb_gauge { /* a statistic that is read, not counted; any thread */
    const char *name;
    int64_t (*read)(const struct evbus *bus);
};

struct evb_labelled { /* a metric with a value for some subscriptions; any thread */
    const char *metric, *help;
    /* -1: none for this one; milliseconds, if the metric's name says seconds. `label`: what tells
     * the values apart, as Prometheus has it; of those that have the same, the first one counts. */
    int64_t (*read)(const evbus_sub *sub, int which, char *label, size_t room);
    int which;
};

struct evb_feature {
    /* Bytes of its state in a bus: zeroed, in bus->part[] before open(), and freed with the bus. */
    size_t state;
    const struct evb_gauge *gauges;      /* a name of NULL ends them */
    const struct evb_labelled *labelled; /* the same */

    /* Of a bus. */
    int (*open)(struct evbus *bus);  /* any thread; 0, or an error with a sentence */
    void (*free)(struct evbus *bus); /* any thread, after the loop's end; also if open() failed */
    /* A partition is connected; it was away since `away_us` (Unix time), or 0: it was not. */
    void (*link_up)(struct evb_partition *part, int64_t away_us);
    void (*link_down)(struct evb_partition *part);
    /* The server has told its time, and how far the history goes. */
    void (*heartbeat)(struct evbus *bus);
    /* A channel was confirmed or refused, a subscription ended or has room again. */
    void (*progress)(struct evbus *bus);
    /* A message on this node's own channel. True: it was for this feature. */
    bool (*inbox)(struct evbus *bus, const struct evb_reply *payload);
    /* Publisher's thread: an event with EVBUS_BATCH was checked. EVBUS_SENT_BATCH, or an error with
     * a sentence: nothing happened. `report` NULL: nobody asks. */
    int (*batch)(struct evbus *bus, evbus_event *event, int flags, evbus_report_fn report,
                 void *user);
    /* Redis has stored an event that is due after that time. */
    void (*later)(struct evb_partition *part, int64_t wait_ms);
    /* Publishes what it has put off. True: something may be on its way to the outbox. */
    bool (*flush)(struct evbus *bus);
    /* False, in CALLS and SETTLE alone: it is still busy. All are asked again after a short pause,
     * or as soon as it calls evb_bus_close_again(). */
    bool (*close)(struct evbus *bus, enum evb_close_phase phase);
    /* Any thread: writes a JSON value, which health shows under the feature's `name`. */
    void (*health)(const struct evbus *bus, struct evb_buf *out);
    const char *name;

    /* Of a subscription. Any thread. */
    /* Before its first event: reads its options. 0, or an error with a sentence. What it has made
     * by then is freed by detach(). */
    int (*attach)(evbus_sub *sub, const struct evb_sub_options *options, const char *pattern);
    void (*start)(evbus_sub *sub); /* it is registered, and gets events */
    /* Waits until it gets events: 0, or an error with a sentence. */
    int (*wait)(evbus_sub *sub, int timeout_ms);
    /* Its part of evb_sub_fault(). It writes `why` only with an error. */
    int (*fault)(evbus_sub *sub, char why[EVB_REASON_TEXT]);
    /* The program or limit= has ended it. It may come twice, and while a handler still runs; not
     * when the bus closes: EVB_CLOSE_DROP does. */
    void (*ended)(evbus_sub *sub);
    void (*detach)(evbus_sub *sub); /* its memory goes */
};

extern const struct evb_feature *const evb_features[]; /* in order; NULL ends them */

/* EVB_FEATURES(hook, feature) statement: for each that has the hook. */
#define EVB_FEATURES(hook, feature)                                                                \
    for (const struct evb_feature *const *feature##_at = evb_features, *feature;                   \
         (feature = *feature##_at); feature##_at++)                                                \
        if (feature->hook)

int evb_features_open(struct evbus *bus); /* 0, or the error of one */
void evb_features_free(struct evbus *bus);

/* Any thread: every progress() is called soon. */
void evb_bus_progress(void *bus);
/* A feature that was busy when the bus closed is busy no more. */
void evb_bus_close_again(struct evbus *bus);

#endif
