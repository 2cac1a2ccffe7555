/*
 * tls_library.c - OpenSSL's lifetime. The gate is shut just before OpenSSL cleans up, so that all
 * earlier exit hooks and destructors can close their buses. Any thread.
 */
#include "redis/conn/tls_library.h"
#include "base/ending.h"
#include "base/pin.h"
#include "base/platform.h"
#include <openssl/ssl.h>
#include <stdatomic.h>
#include <stdlib.h>

static pthread_once_t once = PTHREAD_ONCE_INIT;
static void (*_Atomic before_cleanup)(void);

bool evb_tls_cleanup_has_begun(void)
{
    return OPENSSL_init_crypto(0, NULL) != 1;
}

#if OPENSSL_VERSION_MAJOR >= 4

/* OpenSSL 4 cleans up only in its destructor, which runs after those of its users. The priority
 * puts this one after the program's or plugin's own. */
__attribute__((destructor(101))) static void tls_unload(void)
{
    evb_ending_shut();
}

static void start(void)
{
    OPENSSL_init_ssl(0, NULL);
}

#else

/* If the program has started OpenSSL 3, an exit hook cleans it up. If this library starts it, it is
 * never cleaned up. */
static atomic_bool is_watching;

static void watch_cleanup(void)
{
    atomic_store(&is_watching,
                 !evb_tls_cleanup_has_begun() && OPENSSL_atexit(evb_ending_shut) == 1);
}

/* OPENSSL_atexit() cannot be undone, so a plugin calls it only when the process exits. dlclose()
 * runs this hook too, but after the plugin's destructors. */
static void watch_cleanup_at_exit(void)
{
    if (evb_pin_is_too_late())
        return;
    evb_pin_take();
    watch_cleanup();
}

/* The priority puts it after the plugin's own destructors. */
__attribute__((destructor(101))) static void tls_unload(void)
{
    if (evb_pin_is_too_late() && !atomic_load(&is_watching))
        evb_ending_shut();
}

/* OpenSSL refuses a new allocator once it has used the built-in one. NULL changes nothing. */
static bool may_have_started(void)
{
    void *(*allocate)(size_t, const char *, int);
    CRYPTO_get_mem_functions(&allocate, NULL, NULL);
    return allocate != CRYPTO_malloc || CRYPTO_set_mem_functions(NULL, NULL, NULL) != 1;
}

static void announce_cleanup(void)
{
    void (*fn)(void) = atomic_load(&before_cleanup);
    if (fn)
        fn();
}

static void start(void)
{
    bool may_clean_up = may_have_started();
    OPENSSL_init_ssl(OPENSSL_INIT_NO_ATEXIT, NULL);
    if (may_clean_up)
        atexit(announce_cleanup);
    evb_ending_register(NULL); /* evbus_default() closes before OpenSSL's exit hook */
    if (evb_platform_is_unloadable())
        atexit(watch_cleanup_at_exit);
    else
        watch_cleanup();
}

#endif

void evb_tls_before_cleanup(void (*fn)(void))
{
    atomic_store(&before_cleanup, fn);
}

bool evb_tls_enter(void)
{
    if (!evb_ending_enter())
        return false;
    pthread_once(&once, start);
    if (evb_tls_cleanup_has_begun()) {
        evb_ending_leave();
        return false;
    }
    evb_ending_at_thread_end(OPENSSL_thread_stop);
    return true;
}

bool evb_tls_is_gone(void)
{
    if (!evb_tls_enter())
        return true;
    evb_ending_leave();
    return false;
}
