/*
 * last_send.h - sends the outbox of a bus that ends without having closed: in evbus_free(), and at
 * exit (exit.c). Unlike closing, it waits for nothing but the replies to events.
 */
#ifndef EVB_LAST_SEND_H
#define EVB_LAST_SEND_H
#include "bus/bus.h"

int evb_last_send_init(struct evbus *bus); /* at open: 0, or EVBUS_ENOMEM */
/* How long the bus may send from now on: close.timeout, or less if a call that closes it has set an
 * earlier deadline, which SIGTERM lifts. 0: that has passed, or no Redis is used. Any thread. */
int64_t evb_last_send_limit_ms(const struct evbus *bus);
bool evb_last_send_has_events(struct evbus *bus); /* in the outbox or in batches; any thread */
/* The events that would be lost if the process ended now. Any thread. */
long long evb_last_send_count_unsaved(struct evbus *bus);
/* Sends the events that were accepted so far, for at most `limit_ms`, and then posts `next` unless
 * that is NULL. False: it is sending already, or has posted a `next`. Any thread; takes no lock
 * and no memory. */
bool evb_last_send_start(struct evbus *bus, int64_t limit_ms, struct evb_job *next);
bool evb_last_send_is_running(const struct evbus *bus); /* any thread */

#endif
