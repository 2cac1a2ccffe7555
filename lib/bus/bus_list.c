/* bus_list.c - the open buses of the process, for exit() and SIGTERM. Any thread. */
#include "bus/bus_list.h"
#include "bus/bus.h"
#include <pthread.h>
#include <sched.h>

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct evb_node buses = {&buses, &buses}; /* under lock */

/* The child has neither the parent's buses nor the thread that held the lock. */
static void forked(void)
{
    lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    evb_list_init(&buses);
}

__attribute__((constructor)) static void bus_list_load(void)
{
    pthread_atfork(NULL, NULL, forked);
}

static void visit(void (*fn)(struct evbus *bus, void *user), void *user)
{
    EVB_LIST_EACH(&buses, node)
        fn(evb_container(node, struct evbus, listed), user);
}

void evb_bus_list_add(struct evbus *bus)
{
    pthread_mutex_lock(&lock);
    evb_list_push(&buses, &bus->listed);
    pthread_mutex_unlock(&lock);
}

void evb_bus_list_remove(struct evbus *bus)
{
    if (evb_loop_is_forked(&bus->loop))
        return;

    pthread_mutex_lock(&lock);
    evb_list_remove(&bus->listed);
    pthread_mutex_unlock(&lock);
}

void evb_bus_list_each(void (*fn)(struct evbus *bus, void *user), void *user)
{
    pthread_mutex_lock(&lock);
    visit(fn, user);
    pthread_mutex_unlock(&lock);
}

void evb_bus_list_try_each(void (*fn)(struct evbus *bus, void *user), void *user)
{
    enum { ATTEMPTS = 100 };
    for (int attempt = 1; pthread_mutex_trylock(&lock) != 0; attempt++) {
        if (attempt == ATTEMPTS)
            return;
        sched_yield();
    }
    visit(fn, user);
    pthread_mutex_unlock(&lock);
}
