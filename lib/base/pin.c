/* pin.c - all pins share one dlopen(3) handle of the plugin. Any thread. */
#include "base/pin.h"
#include "base/platform.h"
#include "base/thread.h"
#include <dlfcn.h>

static atomic_int pins;
static atomic_bool is_unloading;
/* The system closes a thread's own handle at its exit, after the plugin's code has returned. */
static pthread_key_t own_handle;
static bool has_key;

/* The priority puts it before the plugin's own constructors. */
__attribute__((constructor(101))) static void pin_load(void)
{
    void (*close_it)(void) = (void (*)(void))dlclose; /* its result does not matter */
    if (evb_platform_is_unloadable())
        has_key = pthread_key_create(&own_handle, (void (*)(void *))close_it) == 0;
}

/* An archive is linked after its users, so this runs before their destructors. */
__attribute__((destructor)) static void pin_unload(void)
{
    atomic_store(&is_unloading, evb_platform_is_unloadable());
    if (has_key)
        pthread_key_delete(own_handle);
}

/* NULL: no pin is needed, or none is possible. */
static void *open_plugin(void)
{
    Dl_info here;
    if (!evb_platform_is_unloadable() || atomic_load(&is_unloading) || !dladdr(&pins, &here))
        return NULL;
    return dlopen(here.dli_fname, RTLD_LAZY | RTLD_NOLOAD);
}

static void drop_pin(void *plugin)
{
    if (atomic_fetch_sub(&pins, 1) == 1)
        dlclose(plugin);
}

static void add_pin(void *plugin)
{
    if (atomic_fetch_add(&pins, 1) > 0)
        dlclose(plugin);
}

static void *release_when_loaded(void *unused)
{
    evb_pin_release_at_thread_exit();
    return unused;
}

bool evb_pin_is_too_late(void)
{
    return atomic_load(&is_unloading);
}

void evb_pin_take(void)
{
    for (int count = atomic_load(&pins); count > 0;)
        if (atomic_compare_exchange_weak(&pins, &count, count + 1))
            return;
    void *plugin = open_plugin();
    if (plugin)
        add_pin(plugin);
}

/* After a failure, the plugin stays loaded. */
void evb_pin_release_at_thread_exit(void)
{
    void *plugin = open_plugin();
    if (plugin && has_key && pthread_setspecific(own_handle, plugin) == 0)
        drop_pin(plugin);
}

void evb_pin_while_loading(void)
{
    pthread_t thread;
    void *plugin = open_plugin();
    if (!plugin)
        return;
    add_pin(plugin);
    if (evb_thread_start(&thread, NULL, "evbus-pin", release_when_loaded, NULL) == 0)
        pthread_detach(thread);
    else
        drop_pin(plugin);
}
