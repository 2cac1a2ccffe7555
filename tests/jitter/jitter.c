/*
 * jitter.c - a library for LD_PRELOAD that delays threads where they synchronize, as a busy machine
 * does. JITTER_SEED selects the delays; it makes a schedule likely, not certain. Needs glibc.
 *
 * A thread pauses less often at a call site that it has passed before, so loops stay fast, and
 * opening and closing are delayed most. The process also pauses after its last exit hook, so that
 * a thread that is still running reaches whatever has been destroyed.
 */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { SHORT_US = 200, LONG_US = 40000, LAST_US = 5 * LONG_US };
enum { LOOK_US = 10000, MOST_LOOKS = 200 };
enum { PAGE = 4096, SITES = 251 };

/* The long pauses of a thread: none, after a wait, or anywhere. */
enum temper { PROMPT, WAKES_LATE, PREEMPTED, TEMPERS };

static uint64_t seed; /* 0: no delays */
static atomic_uint thread_count;

static _Thread_local struct {
    uint64_t state;
    enum temper temper;
    bool is_main;
    uint32_t passes[SITES];
} thread __attribute__((tls_model("initial-exec"))); /* other models may allocate and lock */

static uint32_t random_below(uint32_t limit)
{
    thread.state = thread.state * 6364136223846793005U + 1442695040888963407U;
    return (uint32_t)(((thread.state >> 32) * limit) >> 32);
}

/* Threads are numbered by their first call. The main thread ends the process, and can only leave
 * the others behind if it is prompt. */
static void begin_thread(void)
{
    uint64_t mixed = (seed << 16 | atomic_fetch_add(&thread_count, 1)) * 0x9e3779b97f4a7c15U;
    thread.state = mixed ^ mixed >> 29;
    thread.is_main = syscall(SYS_gettid) == getpid();
    thread.temper = thread.is_main && random_below(3) ? PROMPT : (enum temper)random_below(TEMPERS);
}

/* By the system call, because the C library's function is a cancellation point. */
static void pause_us(long us)
{
    int error = errno;
    struct timespec time = {.tv_nsec = us * 1000};
    syscall(SYS_nanosleep, &time, NULL);
    errno = error;
}

static bool is_main_runnable(void)
{
    char text[64] = "";
    int error = errno;
    long fd = syscall(SYS_openat, AT_FDCWD, "/proc/self/stat", O_RDONLY | O_CLOEXEC);
    syscall(SYS_read, fd, text, sizeof text - 1);
    syscall(SYS_close, fd);
    errno = error;
    return strstr(text, ") R ") != NULL;
}

/* A runtime needs much CPU time to end, and on a busy machine no fixed pause outlasts that. */
static void wake_late(void)
{
    pause_us(LONG_US);
    for (int i = 0; i < MOST_LOOKS && !thread.is_main && is_main_runnable(); i++)
        pause_us(LOOK_US);
}

/* Address randomization does not change a call site's offset within its page. */
static void delay(const void *site, bool has_waited)
{
    if (!seed)
        return;
    if (!thread.state)
        begin_thread();
    if (atomic_load(&thread_count) < 2)
        return;

    uint32_t passes = thread.passes[(uintptr_t)site % PAGE % SITES]++;
    if (thread.temper == WAKES_LATE && has_waited && !random_below(1 + passes / 128))
        wake_late();
    else if (thread.temper == PREEMPTED && !random_below(6 + 2 * passes))
        pause_us(LONG_US >> random_below(4));
    else if (!random_below(2 + passes))
        pause_us(random_below(SHORT_US));
}

/* Without a version, dlsym() may find the condition variables of an older ABI. */
static void *original(const char *name)
{
    void *found = strstr(name, "_cond_") ? dlvsym(RTLD_NEXT, name, "GLIBC_2.3.2") : NULL;
    return found ? found : dlsym(RTLD_NEXT, name);
}

#define DELAYED(waits, result_type, name, parameters, arguments)                                   \
    result_type name parameters                                                                    \
    {                                                                                              \
        static void *_Atomic address;                                                              \
        if (!address)                                                                              \
            address = original(#name);                                                             \
        result_type(*function) parameters;                                                         \
        memcpy(&function, &(void *){address}, sizeof function);                                    \
        delay(__builtin_return_address(0), false);                                                 \
        result_type result = function arguments;                                                   \
        delay(__builtin_return_address(0), waits);                                                 \
        return result;                                                                             \
    }

/* clang-format off */
DELAYED(false, int, pthread_mutex_lock, (pthread_mutex_t *lock), (lock))
DELAYED(false, int, pthread_mutex_unlock, (pthread_mutex_t *lock), (lock))
DELAYED(false, int, pthread_cond_signal, (pthread_cond_t *cond), (cond))
DELAYED(false, int, pthread_cond_broadcast, (pthread_cond_t *cond), (cond))
DELAYED(false, ssize_t, write, (int fd, const void *data, size_t size), (fd, data, size))
DELAYED(true, int, pthread_cond_wait, (pthread_cond_t *cond, pthread_mutex_t *lock), (cond, lock))
DELAYED(true, int, pthread_cond_timedwait,
        (pthread_cond_t *cond, pthread_mutex_t *lock, const struct timespec *end), (cond, lock, end))
DELAYED(true, int, epoll_wait, (int fd, struct epoll_event *events, int room, int timeout_ms),
        (fd, events, room, timeout_ms))
/* clang-format on */

static void pause_at_end(int status, void *user)
{
    (void)status, (void)user;
    if (atomic_load(&thread_count) > 1)
        pause_us(LAST_US);
}

/* Exit hooks run in reverse order, so this one follows the program's and all destructors. */
__attribute__((constructor)) static void load(void)
{
    const char *text = getenv("JITTER_SEED");
    seed = text ? strtoull(text, NULL, 10) : 0;
    if (seed)
        begin_thread();
    on_exit(pause_at_end, NULL);
}
