/*
 * scenario.h - what the cases of check-limits share: buses with the default settings, numbered
 * events, a slow handler that records them, and a link that can be cut. Failures end the test.
 */
#ifndef LIMITS_SCENARIO_H
#define LIMITS_SCENARIO_H
#include "harness/middle.h"
#include <evbus.h>
#include <stdatomic.h>
#include <stdint.h>

#define NEAR(limit) ((limit) / 10 * 9)

enum { SECOND = 1000, MINUTE = 60 * SECOND, HOUR = 60 * MINUTE, DAY = 24 * HOUR };
enum { MIB = 1024 * 1024, SMALL = 128, LARGE = 16 * 1024 }; /* bytes; of an event's data */
enum { HANDLER_US = 1000, CASE_SECONDS = 600, SOURCES = 4 };
/* The outbox has no time limit. test_defaults has outages of days, in simulated time. */
enum { OUTAGE = 75 * SECOND };
enum { OUTBOX_SMALL_EVENTS = 190000, BURST_EVENTS = 64000 /* also in the failover window */ };
enum { TAKEOVER = 90 * SECOND };

/* A series of events, numbered from 0. */
struct source {
    evbus *bus;
    const char *type;
    int index; /* below SOURCES; each has its own order */
    int bytes; /* of data, at most LARGE */
    int count; /* published so far */
};

/* What tally_handle() has received. */
struct tally {
    int handler_us;
    int64_t overslept_us;
    atomic_int handled;
    atomic_int misplaced; /* did not directly follow their predecessor */
    int next[SOURCES];
};

/* The network between some buses and Redis. */
struct link {
    struct middle_act act; /* set its path, and any pauses or rate */
    struct middle *middle;
    char url[40];
};

extern atomic_int gap_count; /* of all buses of open_bus(), except the gaps that end absences */

/* Unlike the buses of harness/bus.h, it has the default timeouts. `settings` may be NULL. Its log
 * goes to harness/log.h. End it with bus_end(). */
evbus *open_bus(const char *url, const char *settings);

void source_publish(struct source *source, int count);
int source_try(struct source *source); /* publishes one event, and returns the result */
/* Spreads the events evenly over `ms` of real time. */
void source_publish_during(struct source *source, int count, int ms);
/* As fast as Redis accepts them. It flushes before the outbox is full. */
void source_publish_flushed(struct source *source, int count);

void link_start(struct link *link);
void link_cut(struct link *link); /* closes its connections, and all new ones */
void link_restore(struct link *link);

int number_of_event(const evbus_event *event);
void tally_work(struct tally *tally); /* on average, it takes `handler_us` */
/* A handler whose `user` is a tally. It calls tally_work(). */
int tally_handle(evbus_sub *sub, evbus_event *event, void *user);
/* Waits as long as the handler makes progress. Fails on a gap, a loss, a duplicate or disorder. */
void tally_expect(struct tally *tally, int count);

#endif
