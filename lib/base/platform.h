/*
 * platform.h - what differs between Linux, macOS and FreeBSD. Only the platform files name a call
 * that one of these systems lacks; platform_fd.h has the descriptors. Any thread.
 *
 * EVB_PORTABLE (make PORTABLE=1) selects the other systems' code on Linux too, so that the tests
 * can run that code. Facts that every system provides in its own way stay those of Linux: the boot
 * clock, the boot id, the program's name and libevent's descriptors.
 */
#ifndef EVB_PLATFORM_H
#define EVB_PLATFORM_H
#include <locale.h>
#include <pthread.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#ifdef __APPLE__
#include <xlocale.h>
#endif

#if defined(__linux__) && !defined(EVB_PORTABLE)
#define EVB_LINUX 1
#else
#define EVB_LINUX 0
#endif

/* EVB_CLOCK_MONO measures timeouts. EVB_CLOCK_ROUGH is the same clock, cheaper to read and up to a
 * tick behind. EVB_CLOCK_BOOT must also count the time that the machine sleeps, because leases
 * depend on it. */
#if defined(__APPLE__)
#define EVB_CLOCK_MONO CLOCK_UPTIME_RAW /* the clock of the kernel's relative timeouts */
#define EVB_CLOCK_BOOT CLOCK_MONOTONIC_RAW
#elif defined(__linux__)
#define EVB_CLOCK_MONO CLOCK_MONOTONIC
#define EVB_CLOCK_BOOT CLOCK_BOOTTIME
#else
#define EVB_CLOCK_MONO CLOCK_MONOTONIC
#define EVB_CLOCK_BOOT CLOCK_MONOTONIC /* counts sleep, according to FreeBSD's clock_gettime(2) */
#endif

#if EVB_LINUX
#define EVB_CLOCK_ROUGH CLOCK_MONOTONIC_COARSE
#else
#define EVB_CLOCK_ROUGH EVB_CLOCK_MONO
#endif

/* The type of a mutex that spins briefly before it sleeps, where the C library offers a choice. */
#if EVB_LINUX && defined(__GLIBC__)
#define EVB_MUTEX_SPINNING PTHREAD_MUTEX_ADAPTIVE_NP
#else
#define EVB_MUTEX_SPINNING PTHREAD_MUTEX_DEFAULT
#endif

/*
 * evb_wipe() zeroes memory, even if nothing reads the memory afterwards.
 * evb_find_or_end() finds the first `c`, or else the final NUL.
 * evb_find_last() finds the last `c` in `length` bytes; NULL: there is none.
 * evb_c_locale() lends the locale "C".
 */
#if EVB_LINUX
#define evb_wipe        explicit_bzero
#define evb_find_or_end strchrnul
#define evb_find_last   memrchr
#define evb_c_locale()  newlocale(LC_ALL_MASK, "C", (locale_t)0) /* built in, not allocated */
#else
void evb_wipe(void *memory, size_t length);
const char *evb_find_or_end(const char *text, char c);
const char *evb_find_last(const char *text, char c, size_t length);
locale_t evb_c_locale(void);
#endif

static inline uint64_t evb_from_little_endian(uint64_t word)
{
    return __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__ ? word : __builtin_bswap64(word);
}

/* ---- the process ---- */

/* In English, whatever the locale is. Valid until this thread's next call. */
const char *evb_platform_error_text(int number);
const char *evb_platform_program_name(void); /* without its folder; "": unknown */
char **evb_platform_environment(void);       /* may be NULL */
int evb_platform_cpus(void);                 /* that this thread may use; 0: unknown */
/* Bytes that differ after each restart of the machine. Returns their number; 0: unknown. */
size_t evb_platform_boot_id(void *out, size_t room);
/* Fills `out` from the kernel's generator. False: the kernel refused. */
bool evb_platform_random(void *out, size_t length);
/* Whether this code is in a shared object that dlclose(3) can unmap. Takes no lock. */
bool evb_platform_is_unloadable(void);

/* ---- threads ---- */

/* One pause of a loop that waits for another thread; *pauses starts at 0. The first pauses yield
 * and later ones sleep, because a real-time thread never yields to a lower priority. It is not a
 * cancellation point. */
void evb_platform_pause(int *pauses);
/* As pthread_create(3). The thread has its name, of at most 15 bytes, when this returns. */
int evb_platform_thread_create(pthread_t *thread, const pthread_attr_t *attributes,
                               const char *name, void *(*run)(void *), void *arg);
int evb_platform_thread_id(void); /* of this thread, for the next function; 0: unknown */
/* Whether a thread runs, or waits only for a CPU or the disk. False if that is unknown. */
bool evb_platform_thread_is_running(int id);
/* Signals each thread of the process, and allocates nothing. False: the system cannot. */
bool evb_platform_signal_threads(int number);
/* glibc keeps a thread's resolver state on its stack. After fork(), it gives the stacks of the
 * parent's threads to new threads without clearing that state. This function clears it for a new
 * thread, and returns it; NULL with other C libraries. */
void *evb_platform_open_resolver(void);
/* Frees this thread's resolver state now. glibc would do it at the thread's end, under a lock. */
void evb_platform_close_resolver(void);
/* In a child, closes the sockets of a parent's thread and clears its state. Takes no lock. */
void evb_platform_discard_resolver(void *resolver);
void evb_platform_cond_init(pthread_cond_t *cond);
/* As pthread_cond_timedwait(3), with a deadline on EVB_CLOCK_MONO. */
int evb_platform_cond_wait(pthread_cond_t *cond, pthread_mutex_t *lock, int64_t deadline_ms);
/* Makes every thread of the process pass a memory barrier; evb_platform_barrier_init() comes first.
 * False: the system cannot, so each thread needs barriers of its own. */
bool evb_platform_barrier_init(void);
bool evb_platform_barrier(void);

/* ---- files; the results are 0 or an error number ---- */

/* Allocates the first `length` bytes of a file that no other thread is writing, and extends the
 * file if necessary. A copy-on-write file system (APFS, ZFS) can still run out of space later. */
int evb_platform_allocate(int fd, off_t length);
/* Both write through to the storage device, past the device's cache. */
int evb_platform_sync_data(int fd);
int evb_platform_sync_directory(int fd);
struct timespec evb_platform_modified(const struct stat *facts);

#endif
