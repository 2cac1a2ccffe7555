/*
 * memory_module.h - the interface between libevbus and the module that holds the stores of
 * memory:// (lib/testing). It is private: both sides must have the same version. Any thread.
 */
#ifndef EVB_REDIS_MEMORY_MODULE_H
#define EVB_REDIS_MEMORY_MODULE_H
#include <stdbool.h>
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
    int (*advance)(const struct evb_memory_host *host, int64_t ms); /* 0 or EVBUS_E* */
    void (*reset)(const char *url);
};

/* The module's only export. */
const struct evb_memory_module *evbus_memory_module(void);

#endif
