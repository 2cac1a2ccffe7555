/* platform.c - the calls that differ between Linux, macOS and FreeBSD. Any thread. */
#include "base/platform.h"
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>
#if EVB_LINUX
#include <sys/syscall.h>
#endif
#ifdef __GLIBC__
#include <resolv.h>
#endif
#ifndef __linux__
#include <sys/sysctl.h>
#endif
#ifdef __APPLE__
#include <crt_externs.h>
#else
#include <elf.h>
#endif

#if !EVB_LINUX

void evb_wipe(void *memory, size_t length)
{
    if (length == 0)
        return;
    memset(memory, 0, length);
    __asm__ volatile("" : : "r"(memory) : "memory"); /* the compiler must assume a read */
}

const char *evb_find_or_end(const char *text, char c)
{
    while (*text && *text != c)
        text++;
    return text;
}

const char *evb_find_last(const char *text, char c, size_t length)
{
    while (length--)
        if (text[length] == c)
            return text + length;
    return NULL;
}

/* macOS and FreeBSD allocate each locale, so the process keeps one. Without memory the result is 0,
 * with which uselocale(3) changes nothing. */
locale_t evb_c_locale(void)
{
    static _Atomic(locale_t) c_locale;
    locale_t known = atomic_load(&c_locale);
    if (known)
        return known;
    locale_t made = newlocale(LC_ALL_MASK, "C", (locale_t)0);
    if (!made || atomic_compare_exchange_strong(&c_locale, &known, made))
        return made;
    freelocale(made);
    return known;
}

#endif

/* ---- the process ---- */

const char *evb_platform_error_text(int number)
{
#ifdef __APPLE__ /* has no strerror_l(3) and no translations */
    return number >= 0 && number < sys_nerr ? sys_errlist[number] : "Unknown error";
#else
    return strerror_l(number, evb_c_locale());
#endif
}

#ifdef __linux__
/* The short name points into the path. A process title overwrites both, and leaves a fragment. */
static bool is_overwritten(const char *name, const char *path)
{
    uintptr_t offset = (uintptr_t)name - (uintptr_t)path;
    return !name[0] || (offset > 0 && offset < strlen(path) && path[offset - 1] != '/');
}
#endif

const char *evb_platform_program_name(void)
{
#ifdef __linux__
    const char *name = program_invocation_short_name;
    if (name && program_invocation_name && is_overwritten(name, program_invocation_name))
        name = program_invocation_name;
#else
    const char *name = getprogname();
#endif
    return name ? name : "";
}

char **evb_platform_environment(void)
{
#ifdef __APPLE__ /* environ(7): a shared library has no direct access */
    return *_NSGetEnviron();
#else
    extern char **environ;
    return environ;
#endif
}

int evb_platform_cpus(void)
{
#if EVB_LINUX
    cpu_set_t allowed;
    return sched_getaffinity(0, sizeof allowed, &allowed) == 0 ? CPU_COUNT(&allowed) : 0;
#else
    long online = sysconf(_SC_NPROCESSORS_ONLN);
    return online > 0 ? (int)online : 0;
#endif
}

size_t evb_platform_boot_id(void *out, size_t room)
{
#if defined(__linux__)
    int fd = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return 0;
    ssize_t length = read(fd, out, room);
    close(fd);
    return length > 0 ? (size_t)length : 0;
#elif defined(__APPLE__)
    return sysctlbyname("kern.bootsessionuuid", out, &room, NULL, 0) == 0 ? room : 0;
#else
    return sysctlbyname("kern.boot_id", out, &room, NULL, 0) == 0 ? room : 0;
#endif
}

static ssize_t read_random_device(void *out, size_t length)
{
    int cancel_state;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
    int fd = open("/dev/urandom", O_RDONLY | O_CLOEXEC);
    ssize_t count = fd < 0 ? -1 : read(fd, out, length);
    if (fd >= 0)
        close(fd);
    pthread_setcancelstate(cancel_state, NULL);
    return count;
}

static ssize_t random_part(void *out, size_t length)
{
#if EVB_LINUX
    return getrandom(out, length, 0);
#else
    enum { ENTROPY_MAX = 256 }; /* per call */
    length = length < ENTROPY_MAX ? length : ENTROPY_MAX;
    return getentropy(out, length) == 0 ? (ssize_t)length : -1;
#endif
}

bool evb_platform_random(void *out, size_t length)
{
    for (size_t done = 0; done < length;) {
        ssize_t n = random_part((char *)out + done, length - done);
        if (n < 0 && errno != EINTR) /* an old kernel, or a system call filter */
            n = read_random_device((char *)out + done, length - done);
        if (n > 0)
            done += (size_t)n;
        else if (n == 0 || errno != EINTR)
            return false;
    }
    return true;
}

/* ---- threads ---- */

/* The sleep grows, because a slow processor can spend a short one on switching threads. */
void evb_platform_pause(int *pauses)
{
    enum { YIELDS = 16, STEPS = 50, STEP_NS = 20000 };
    if (*pauses < YIELDS + STEPS)
        ++*pauses;
    if (*pauses <= YIELDS) {
        sched_yield();
        return;
    }

    int cancel_state;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
    nanosleep(&(struct timespec){.tv_nsec = (long)(*pauses - YIELDS) * STEP_NS}, NULL);
    pthread_setcancelstate(cancel_state, NULL);
}

#if EVB_LINUX

int evb_platform_thread_create(pthread_t *thread, const pthread_attr_t *attributes,
                               const char *name, void *(*run)(void *), void *arg)
{
    int rc = pthread_create(thread, attributes, run, arg);
    if (rc == 0)
        pthread_setname_np(*thread, name);
    return rc;
}

#else

struct launch { /* on the creator's stack until `named` */
    const char *name;
    void *(*run)(void *);
    void *arg;
    atomic_bool named;
};

/* On macOS a thread can name only itself. */
static void *name_and_run(void *shared)
{
    struct launch *launch = shared;
    void *(*run)(void *) = launch->run;
    void *arg = launch->arg;
#ifdef __APPLE__
    pthread_setname_np(launch->name);
#else
    pthread_setname_np(pthread_self(), launch->name);
#endif
    atomic_store(&launch->named, true);
    return run(arg);
}

/* It polls because waiting for a condition variable would be a cancellation point. */
int evb_platform_thread_create(pthread_t *thread, const pthread_attr_t *attributes,
                               const char *name, void *(*run)(void *), void *arg)
{
    struct launch launch = {.name = name, .run = run, .arg = arg};
    int rc = pthread_create(thread, attributes, name_and_run, &launch);
    int pauses = 0;
    while (rc == 0 && !atomic_load(&launch.named))
        evb_platform_pause(&pauses);
    return rc;
}

#endif

#ifdef __APPLE__

bool evb_platform_is_unloadable(void)
{
    return false; /* an image with thread-local variables stays loaded */
}

#else

/* This object's dynamic section, as pairs of tag and value. A static program may have none. */
extern const uintptr_t _DYNAMIC[] __attribute__((weak, visibility("hidden")));

/* Only programs have DT_DEBUG. */
bool evb_platform_is_unloadable(void)
{
    if (!_DYNAMIC)
        return false;
    for (const uintptr_t *entry = _DYNAMIC; entry[0] != DT_NULL; entry += 2)
        if (entry[0] == DT_DEBUG || (entry[0] == DT_FLAGS_1 && entry[1] & DF_1_NODELETE))
            return false;
    return true;
}

#endif

#if EVB_LINUX

int evb_platform_thread_id(void)
{
    return (int)syscall(SYS_gettid);
}

/* proc(5): the file begins with "ID (NAME) STATE". */
bool evb_platform_thread_is_running(int id)
{
    char path[64], text[64] = "";
    snprintf(path, sizeof path, "/proc/self/task/%d/stat", id);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    const char *name_end = read(fd, text, sizeof text - 1) > 0 ? strrchr(text, ')') : NULL;
    close(fd);
    return name_end && name_end[1] && name_end[2] != 'S';
}

bool evb_platform_signal_threads(int number)
{
    struct entry { /* linux_dirent64 of getdents(2) */
        uint64_t inode, offset;
        unsigned short length;
        char type, name[];
    };
    alignas(struct entry) char entries[2048];
    int fd = open("/proc/self/task", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return false;

    bool has_sent = false;
    for (long size; (size = syscall(SYS_getdents64, fd, entries, sizeof entries)) > 0;)
        for (long at = 0; at < size;) {
            const struct entry *entry = (const void *)(entries + at);
            long id = strtol(entry->name, NULL, 10);
            has_sent |= id > 0 && syscall(SYS_tgkill, getpid(), id, number) == 0;
            at += entry->length;
        }
    close(fd);
    return has_sent;
}

#else

int evb_platform_thread_id(void)
{
    return 0;
}

bool evb_platform_thread_is_running(int)
{
    return false;
}

bool evb_platform_signal_threads(int)
{
    return false;
}

#endif

#ifdef __GLIBC__

void *evb_platform_open_resolver(void)
{
    return memset(&_res, 0, sizeof _res);
}

void evb_platform_close_resolver(void)
{
    if (_res.nscount == 0) /* never initialized: closing it would close descriptor 0 */
        return;
    res_nclose(&_res);
    _res.nscount = 0;
    _res.options = 0;
}

/* res_nclose() would take a lock. Descriptor 0 stands for a field that has not been set yet. */
void evb_platform_discard_resolver(void *resolver)
{
    struct __res_state *state = resolver;
    if (state->_vcsock > 0)
        close(state->_vcsock);
    for (int i = 0; i < MAXNS; i++)
        if (state->_u._ext.nssocks[i] > 0)
            close(state->_u._ext.nssocks[i]);
    memset(state, 0, sizeof *state);
}

#else

void *evb_platform_open_resolver(void)
{
    return NULL;
}

void evb_platform_close_resolver(void)
{
}

void evb_platform_discard_resolver(void *)
{
}

#endif

static struct timespec to_timespec(int64_t ms)
{
    return (struct timespec){.tv_sec = ms / 1000, .tv_nsec = (long)(ms % 1000) * 1000000};
}

#ifdef __APPLE__ /* deadlines follow the wall clock there, but relative timeouts do not */

void evb_platform_cond_init(pthread_cond_t *cond)
{
    pthread_cond_init(cond, NULL);
}

int evb_platform_cond_wait(pthread_cond_t *cond, pthread_mutex_t *lock, int64_t deadline_ms)
{
    int64_t now_ms = (int64_t)(clock_gettime_nsec_np(EVB_CLOCK_MONO) / 1000000);
    struct timespec left = to_timespec(deadline_ms > now_ms ? deadline_ms - now_ms : 0);
    return pthread_cond_timedwait_relative_np(cond, lock, &left);
}

#else

void evb_platform_cond_init(pthread_cond_t *cond)
{
    pthread_condattr_t attr;
    pthread_condattr_init(&attr);
    pthread_condattr_setclock(&attr, EVB_CLOCK_MONO);
    pthread_cond_init(cond, &attr);
    pthread_condattr_destroy(&attr);
}

int evb_platform_cond_wait(pthread_cond_t *cond, pthread_mutex_t *lock, int64_t deadline_ms)
{
    struct timespec until = to_timespec(deadline_ms);
    return pthread_cond_timedwait(cond, lock, &until);
}

#endif

/* Commands of membarrier(2). The headers of musl do not include <linux/membarrier.h>. */
enum { PRIVATE_EXPEDITED = 1 << 3, REGISTER_PRIVATE_EXPEDITED = 1 << 4 };

static bool ask_for_barrier(int command)
{
#if EVB_LINUX
    return syscall(SYS_membarrier, command, 0, 0) == 0;
#else
    (void)command;
    return false;
#endif
}

bool evb_platform_barrier_init(void)
{
    return ask_for_barrier(REGISTER_PRIVATE_EXPEDITED);
}

bool evb_platform_barrier(void)
{
    return ask_for_barrier(PRIVATE_EXPEDITED);
}

/* ---- files ---- */

/* Writes zeros after the file's end, and fills any holes by writing back what it reads. */
static int allocate_by_writing(int fd, off_t length)
{
    enum { STAT_BLOCK = 512 };
    char chunk[16384];
    struct stat facts;
    if (fstat(fd, &facts) != 0)
        return errno;
    bool has_holes = facts.st_blocks < facts.st_size / STAT_BLOCK;
    for (off_t at = has_holes ? 0 : facts.st_size; at < length;) {
        size_t size = length - at < (off_t)sizeof chunk ? (size_t)(length - at) : sizeof chunk;
        memset(chunk, 0, size);
        ssize_t n = at < facts.st_size ? pread(fd, chunk, size, at) : 0;
        if (n >= 0)
            n = pwrite(fd, chunk, n > 0 ? (size_t)n : size, at);
        if (n > 0)
            at += n;
        else if (n == 0 || errno != EINTR)
            return n == 0 ? ENOSPC : errno;
    }
    return 0;
}

/* macOS has no posix_fallocate(2), and FreeBSD's ZFS refuses it. Where a file system of Linux lacks
 * it, glibc emulates it but musl does not. */
int evb_platform_allocate(int fd, off_t length)
{
#if EVB_LINUX
    int error = EINTR;
    while (error == EINTR)
        error = posix_fallocate(fd, 0, length);
    if (error != EOPNOTSUPP)
        return error;
#endif
    return allocate_by_writing(fd, length);
}

#ifdef __APPLE__

/* fsync(2) leaves the data in the device's cache there. A file system without F_FULLFSYNC, such as
 * SMB, offers nothing better; any other error must not be hidden by a second attempt. */
int evb_platform_sync_data(int fd)
{
    if (fcntl(fd, F_FULLFSYNC) != -1)
        return 0;
    bool unsupported = errno == ENOTSUP || errno == ENOTTY || errno == EINVAL;
    return unsupported && fsync(fd) == 0 ? 0 : errno;
}

int evb_platform_sync_directory(int fd)
{
    return evb_platform_sync_data(fd);
}

#else

int evb_platform_sync_data(int fd)
{
    return fdatasync(fd) == 0 ? 0 : errno;
}

int evb_platform_sync_directory(int fd)
{
    return fsync(fd) == 0 ? 0 : errno;
}

#endif

struct timespec evb_platform_modified(const struct stat *facts)
{
#ifdef __APPLE__
    return facts->st_mtimespec;
#else
    return facts->st_mtim;
#endif
}
