/*
 * memory_module.h - the interface between libevbus and the module that holds the stores of
 * memory:// (lib/testing). It is private: both sides must have the same version. Any thread.
 */
#ifndef EVB_REDIS_MEMORY_MODULE_H
#define EVB_REDIS_MEMORY_MODULE_H
#include <stdint.h>

/* The module is not linked against libevbus, because a process may hold several copies of it. */
struct evb_memory_host {
    int64_t (*now_us)(void); /* Unix time, including simulated time */
    int (*clock_advance)(int64_t ms, void (*moved)(void *user), void *user);
    void (*own)(int fd, bool listed); /* see base/fork.h; NULL: children inherit descriptors */
    void (*disown)(int fd);
};

enum evb_memory_fault { EVB_MEMORY_STATE, EVB_MEMORY_DELAY_MS, EVB_MEMORY_LOST_ANSWERS };

/* open, connect and inject create the store if necessary, and fail with -1 and errno. */
struct evb_memory_module {
    /* 1: a process from which this one was forked had a store with this URL; otherwise 0. */
    int (*open)(const struct evb_memory_host *host, const char *url);
    int (*connect)(const struct evb_memory_host *host, const char *url); /* a connected socket */
    int (*inject)(const struct evb_memory_host *host, const char *url, enum evb_memory_fault fault,
                  int64_t value);
    /* Moves the clocks. When all are idle, returns the ms to the next timer, or EVBUS_E*. */
    int (*step)(const struct evb_memory_host *host, int64_t ms);
    bool (*has_fault)(const char *url, enum evb_memory_fault fault);
    void (*reset)(const char *url);
};

/* The length of the step to the next timer. Timers within the shortest step fire together. */
static inline int64_t evb_memory_step_ms(int next_ms, int64_t left_ms)
{
    enum { MIN_STEP_MS = 20 };
    int64_t ms = next_ms < MIN_STEP_MS ? MIN_STEP_MS : next_ms;
    return ms < left_ms ? ms : left_ms;
}

/* The module's only export. */
const struct evb_memory_module *evbus_memory_module(void);

#endif
