/*
 * bus.h - buses of tests and what hangs on them. Failures end the test; subscriptions are
 * remembered with their bus and given back by bus_end(), so that no handle is left over. The test's
 * main thread.
 */
#ifndef HARNESS_BUS_H
#define HARNESS_BUS_H
#include "harness/server.h"
#include <evbus.h>
#include <stdatomic.h>

/* New settings in which redis.connect.timeout, redis.ping.timeout and request.timeout are 30
 * seconds. close.timeout is 0, so that evbus_free() ends a bus like a crash, and waits for no
 * server that the test has stopped. All buses of this file start from them; a test of one of these
 * timers sets its own value. The caller frees. */
evbus_config *patient_config(void);
/* Settings that lead to this server's socket, and more pairs of key, value; ends with NULL.
 * EVB_TEST_COALESCE in the environment: with publish.coalesce=yes. */
evbus_config *server_config(struct server *server, ...); /* the caller frees */
evbus *server_bus(struct server *server, ...);           /* opened with such settings */
evbus *bus_with(const char *key, ...);                   /* pairs of key, value; ends with NULL */

evbus_sub *bus_subscribe(evbus *bus, const char *pattern, const char *options, evbus_event_fn fn,
                         void *user);
void bus_unsubscribe(evbus_sub *sub);
int bus_publish(evbus *bus, const char *type, const char *json); /* the EVBUS_SENT_* bits */
void bus_forget(evbus_sub *sub);                                 /* somebody else gives it back */
void bus_end(evbus *bus); /* evbus_free(), and gives its subscriptions back */

/* published_redis = acked + failed + unknown + evicted + expired + waiting; at a quiet moment */
void expect_accounts(evbus *bus);
int handle_count(evbus_sub *sub, evbus_event *event, void *user); /* user: atomic_int */
/* Sets the atomic_int `user`, and blocks until the test clears it. */
int handle_hold(evbus_sub *sub, evbus_event *event, void *user);
/* Returns once handle_hold() blocks the bus's loop. */
void bus_hold_loop(evbus *bus, atomic_int *is_held);

#endif
