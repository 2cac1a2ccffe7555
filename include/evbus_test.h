/*
 * evbus_test.h - an in-process Redis for tests, with simulated outages and time. See "man
 * evbus_test". For the evbus_test_*() functions, link with "pkg-config --libs evbus-test".
 */
#ifndef EVBUS_TEST_H
#define EVBUS_TEST_H
#include "evbus.h"
#include <stdint.h>
#ifdef __cplusplus
extern "C" {
#endif
#ifdef __GNUC__
#pragma GCC visibility push(default)
#endif

typedef struct evbus_test evbus_test; /* a server that runs on its own thread */

/* states for evbus_test_set() */
enum {
    EVBUS_TEST_SERVES = 0,
    EVBUS_TEST_AWAY = 1,  /* connections are closed, and new ones fail */
    EVBUS_TEST_SILENT = 2 /* connections stay open without replies: a network partition */
};

/* NULL on failure; errno has the reason. The functions below accept NULL. */
evbus_test *evbus_test_start(void);
void evbus_test_stop(evbus_test *redis);
/* For the setting redis.url, or the variable EVBUS_REDIS_URL. Valid until evbus_test_stop(). */
const char *evbus_test_url(const evbus_test *redis);
void evbus_test_set(evbus_test *redis, int state); /* EVBUS_TEST_* */
/* Delays everything that the server sends by `ms` milliseconds. */
void evbus_test_delay(evbus_test *redis, int64_t ms);
/* The next `count` times that an event is published, the server runs the command and closes the
 * connection without replying. */
void evbus_test_lose_answers(evbus_test *redis, int count);
/* Advances the clocks of this server and of all buses in the process by `ms` milliseconds, and
 * waits until they have done the work that is due and are idle. With 0, it only waits. Do not call
 * it in a handler. Returns 0 or EVBUS_E*. */
int evbus_test_advance(evbus_test *redis, int64_t ms);

/* In libevbus itself: the same controls for the store with the URL memory:// or memory://NAME. See
 * "man evbus_memory". They return 0 or EVBUS_E*. */
int evbus_memory_set(const char *url, int state);
int evbus_memory_delay(const char *url, int64_t ms);
int evbus_memory_lose_answers(const char *url, int count);
int evbus_memory_advance(int64_t ms); /* all stores and all buses of the process */
/* Frees the store, with its data, connections and faults. Its next user finds it empty. */
int evbus_memory_reset(const char *url);
/* The same between tests that share a bus. Its open buses discard their pending events, and are
 * connected to the empty store on return, with their subscriptions and groups and without a gap. */
int evbus_memory_clear(const char *url);
/* For bindings: evbus_memory_advance() in parts, so that it can be interrupted. Returns the
 * milliseconds that are left for the next call, or EVBUS_E*. */
int64_t evbus_memory_step(int64_t ms);
/* For bindings: whether evbus_memory_advance() waits until another thread has taken and completed
 * the events of this subscription, which must have ack=explicit. */
int evbus_memory_watch(evbus_sub *sub, int on);

/* In libevbus itself, for tests with other servers: advances the clocks of all buses in the process,
 * calls moved(user) unless it is NULL, and waits until the buses have done the work that is due.
 * Returns the milliseconds until their next timer, at most INT_MAX, or a negative EVBUS_E* code. */
int evbus_clock_advance(int64_t ms, void (*moved)(void *user), void *user);

#ifdef __GNUC__
#pragma GCC visibility pop
#endif
#ifdef __cplusplus
}
#endif
#endif
