/* memory.h - loads the in-process stores of memory://, and connects to them. Any thread. */
#ifndef EVB_REDIS_MEMORY_H
#define EVB_REDIS_MEMORY_H
#include "base/log.h"
#include "redis/conn/memory_module.h"

/* Starts the store unless it is running. 0, or an error with its message. */
int evb_memory_open(const char *url, struct evb_log *log);
/* What the log and the health report say about a bus that uses a store. */
const char *evb_memory_advice(void);
/* A connected socket, or an error with its message. */
int evb_memory_connect(const char *label, const char *url);
/* Advances the clocks at once, and waits until stores, buses and handlers are idle. Returns the ms
 * until the next timer, or an error. */
int evb_memory_step(int64_t ms);
int evb_memory_settle(void); /* a step of 0 that does not wait for handlers on other threads */
bool evb_memory_has_fault(const char *url, enum evb_memory_fault fault);

#endif
