/* named.c - the stores of memory://, by URL (redis/conn/memory_module.h). Any thread. */
#include "testing/advance.h"
#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

struct named {
    struct named *next;
    struct evb_store_server *server;
    char url[];
};

/* Held while a server is in use, so that a reset cannot free it. Server threads never take it. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct named *running;
static struct named *inherited; /* from before a fork: they have no thread, and are never used */

static void lock_stores(void)
{
    pthread_mutex_lock(&lock);
}

static void unlock_stores(void)
{
    pthread_mutex_unlock(&lock);
}

/* fork() does not take the lock: a signal handler may fork while its thread holds it. */
static void after_fork_in_child(void)
{
    lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    while (running) {
        struct named *store = running;
        running = store->next;
        store->next = inherited;
        inherited = store;
    }
}

__attribute__((constructor)) static void watch_forks(void)
{
    pthread_atfork(NULL, NULL, after_fork_in_child);
}

/* The link to the store, or the list's last link, which is NULL. */
static struct named **find(struct named **link, const char *url)
{
    while (*link && strcmp((*link)->url, url) != 0)
        link = &(*link)->next;
    return link;
}

static struct evb_store_server *find_or_start(const struct evb_memory_host *host, const char *url)
{
    struct named **link = find(&running, url);
    if (*link)
        return (*link)->server;
    size_t size = strlen(url) + 1;
    struct named *store = calloc(1, sizeof *store + size);
    if (!store || !(store->server = evb_store_server_start(host, -1))) {
        free(store);
        return NULL;
    }
    memcpy(store->url, url, size);
    atomic_thread_fence(memory_order_release); /* a child must not find it incomplete */
    *link = store;
    return store->server;
}

static int open_store(const struct evb_memory_host *host, const char *url)
{
    lock_stores();
    int rc = find_or_start(host, url) ? *find(&inherited, url) != NULL : -1;
    unlock_stores();
    return rc;
}

static int connect_store(const struct evb_memory_host *host, const char *url)
{
    lock_stores();
    struct evb_store_server *server = find_or_start(host, url);
    int fd = server ? evb_store_server_connect(server) : -1;
    unlock_stores();
    return fd;
}

static int inject(const struct evb_memory_host *host, const char *url, enum evb_memory_fault fault,
                  int64_t value)
{
    lock_stores();
    struct evb_store_server *server = find_or_start(host, url);
    if (server)
        evb_store_server_inject(server, fault, value);
    unlock_stores();
    return server ? 0 : -1;
}

/* These stores read the buses' clock, so they need not know the step. */
static struct evb_activity wait_all_idle(int64_t, void *)
{
    struct evb_activity all = {.due_ms = INT_MAX};
    lock_stores();
    for (struct named *store = running; store; store = store->next) {
        struct evb_activity one = evb_store_server_wait_idle(store->server);
        all.count += one.count;
        all.due_ms = one.due_ms < all.due_ms ? one.due_ms : all.due_ms;
    }
    unlock_stores();
    return all;
}

static int step(const struct evb_memory_host *host, int64_t ms)
{
    return evb_advance_step(host, ms, wait_all_idle, NULL);
}

static bool has_fault(const char *url, enum evb_memory_fault fault)
{
    lock_stores();
    const struct named *store = *find(&running, url);
    bool has = store && evb_store_server_has_fault(store->server, fault);
    unlock_stores();
    return has;
}

static void reset(const char *url)
{
    lock_stores();
    struct named **link = find(&running, url), *store = *link;
    if (store) {
        *link = store->next;
        evb_store_server_stop(store->server);
        free(store);
    }
    unlock_stores();
}

__attribute__((visibility("default"))) const struct evb_memory_module *evbus_memory_module(void)
{
    static const struct evb_memory_module module = {open_store, connect_store, inject,
                                                    step,       has_fault,     reset};
    return &module;
}
