/*
 * reload.c - a host that loads the plugin named by its argument, uses it on a thread, closes it, and
 * only then lets that thread end; and one that closes it while the system's resolver still works for
 * it. The code that they return to must be there.
 */
#include <dlfcn.h>
#include <netdb.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

static int (*use)(const char *redis_host);
static atomic_int used, closed, asked, answered;

/* Before the system's: answers when the plugin has been closed. */
int getaddrinfo(const char *node, const char *service, const struct addrinfo *hints,
                struct addrinfo **found)
{
    (void)node;
    (void)service;
    (void)hints;
    (void)found;
    atomic_fetch_add(&asked, 1);
    while (!atomic_load(&closed))
        sched_yield();
    atomic_fetch_add(&answered, 1);
    return EAI_NONAME;
}

static void *use_and_outlive(void *redis_host)
{
    intptr_t rc = use(redis_host);
    atomic_store(&used, 1);
    while (!atomic_load(&closed))
        sched_yield();
    return (void *)rc;
}

/* A resolver thread keeps the plugin loaded before it calls getaddrinfo(). */
static int await_first_lookup(void)
{
    for (time_t end = time(NULL) + 30; !atomic_load(&asked) && time(NULL) < end;)
        sched_yield();
    return atomic_load(&asked) > 0;
}

static int reload(const char *path, char *redis_host)
{
    pthread_t thread;
    void *failed, *plugin = dlopen(path, RTLD_NOW | RTLD_LOCAL);
    void *function = plugin ? dlsym(plugin, "plugin_use") : NULL;
    if (!function) {
        fprintf(stderr, "%s\n", dlerror());
        return 1;
    }
    memcpy(&use, &function, sizeof use);
    atomic_store(&used, 0);
    atomic_store(&closed, 0);
    pthread_create(&thread, NULL, use_and_outlive, redis_host);
    while (!atomic_load(&used))
        sched_yield();
    dlclose(plugin);
    void *still_there = dlopen(path, RTLD_NOW | RTLD_NOLOAD);
    /* Afterwards, because the previous round's lookup can end and unload the plugin meanwhile. */
    int resolving = atomic_load(&asked) > atomic_load(&answered);
    if (still_there)
        dlclose(still_there);
    atomic_store(&closed, 1);
    pthread_join(thread, &failed);
    if (still_there ? !await_first_lookup() : resolving) {
        fprintf(stderr, "%s\n", still_there ? "was not unloaded" : "unloaded under the resolver");
        return 2;
    }
    return failed ? 3 : 0;
}

int main(int argc, char **argv)
{
    static char name[] = "redis.example";
    int rc = argc > 1 ? 0 : 1;
    for (int i = 0; i < 100 && rc == 0; i++)
        rc = reload(argv[1], i % 2 ? name : NULL);
    while (atomic_load(&answered) < atomic_load(&asked))
        sched_yield();
    return rc;
}
