/* suite.c - the frame of a test program. */
#include "harness/suite.h"
#include "harness/peer.h"
#include "harness/until.h"
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifndef __has_feature
#define __has_feature(name) 0 /* gcc has macros instead */
#endif

#if defined(__SANITIZE_THREAD__) || __has_feature(thread_sanitizer)
enum { SANITIZED = 2, SCALE = 15, SLOWNESS = 6 };
#elif defined(__SANITIZE_ADDRESS__) || __has_feature(address_sanitizer)
enum { SANITIZED = 1, SCALE = 40, SLOWNESS = 3 };
#else
enum { SANITIZED = 0, SCALE = 100, SLOWNESS = 1 };
#endif

static char folder[64];
static pid_t runner_pid;
static SFun fixture_setup, fixture_teardown;

/* Check gives a test four seconds where nothing else is said: a busy machine needs more. */
__attribute__((constructor)) static void be_patient(void)
{
    setenv("CK_DEFAULT_TIMEOUT", "60", 0);
}

const char *suite_folder(void)
{
    return folder;
}

int suite_scaled(int count)
{
    const char *text = getenv("EVB_TEST_SCALE");
    long percent = text ? strtol(text, NULL, 10) : SCALE;
    long scaled = (long)count * (percent > 0 ? percent : SCALE) / 100;
    return scaled > 0 ? (int)scaled : 1;
}

int suite_rounds(int count)
{
    const char *text = getenv("EVB_TEST_ROUNDS");
    long rounds = text ? strtol(text, NULL, 10) : 0;
    return rounds > 0 && rounds <= INT_MAX ? (int)rounds : suite_scaled(count);
}

unsigned suite_seed(const char *what)
{
    const char *text = getenv("EVB_TEST_SEED");
    unsigned seed = text ? (unsigned)strtoul(text, NULL, 10) : (unsigned)now_us();
    seed = seed ? seed : 1;
    printf("figure: %s: EVB_TEST_SEED=%u\n", what, seed);
    return seed;
}

unsigned suite_seed_in(const char *name, const char *what)
{
    const char *text = getenv(name);
    unsigned seed = text ? (unsigned)strtoul(text, NULL, 10) : 0;
    return seed ? seed : suite_seed(what);
}

int suite_number(const char *name, int least, int most, int otherwise)
{
    const char *text = getenv(name);
    long value = text && *text ? strtol(text, NULL, 10) : least - 1L;
    return value >= least && value <= most ? (int)value : otherwise;
}

int suite_stretched(int ms)
{
    return ms * (SLOWNESS + 2);
}

int suite_patience(int ms)
{
    enum { LEAST_MS = 30000 };
    return suite_stretched(ms) > LEAST_MS ? suite_stretched(ms) : LEAST_MS;
}

int suite_promise(int ms)
{
    double load = 0;
    getloadavg(&load, 1);
    return (int)(ms * SLOWNESS * (1 + load / (double)sysconf(_SC_NPROCESSORS_ONLN)));
}

bool suite_sanitized(void)
{
    return SANITIZED;
}

bool suite_forks_whole(void)
{
    return SANITIZED != 2;
}

/* Longer than suite_patience(), so that a wait fails first, with its own message. */
void suite_set_timeout(TCase *tcase, int seconds)
{
    enum { LEAST_SECONDS = 40 };
    tcase_set_timeout(tcase, suite_stretched(seconds > LEAST_SECONDS ? seconds : LEAST_SECONDS));
}

static bool has_realtime_cases;

TCase *suite_realtime(TCase *tcase)
{
    has_realtime_cases = true;
    tcase_set_tags(tcase, "realtime");
    return tcase;
}

int suite_selects(const TTest *test)
{
    const char *name = getenv("EVB_TEST_FUNCTION");
    return !name || !strcmp(name, test->name);
}

void suite_use_fixture(SFun setup, SFun teardown)
{
    fixture_setup = setup;
    fixture_teardown = teardown;
}

TCase *suite_add_loop(Suite *suite, const char *name, const TTest *test, int seconds, int count)
{
    TCase *tcase = tcase_create(name ? name : test->name);
    suite_set_timeout(tcase, seconds);
    tcase_add_checked_fixture(tcase, fixture_setup, fixture_teardown);
    tcase_add_loop_test(tcase, test, 0, count);
    suite_add_tcase(suite, tcase);
    return tcase;
}

TCase *suite_add(Suite *suite, const char *name, const TTest *test, int seconds)
{
    return suite_add_loop(suite, name, test, seconds, 1);
}

void suite_add_realtime(Suite *suite, const char *name, const TTest *test, int seconds)
{
    suite_realtime(suite_add(suite, name, test, seconds));
}

/* tests/run.sh counts these lines. Unbuffered, because the caller may end with _exit(). */
void suite_skip(const char *format, ...)
{
    char reason[256];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(reason, sizeof reason, format, arguments);
    va_end(arguments);
    dprintf(STDOUT_FILENO, "SKIPPED: %s: %s\n", tcase_name(), reason);
}

enum { MAX_LEFT_OUT = 32 };
static struct {
    const char *name, *reason;
} left_out[MAX_LEFT_OUT];

START_TEST(left_out_of_build)
{
    suite_skip("%s: %s", left_out[_i].name, left_out[_i].reason);
}
END_TEST

void suite_add_skipped(Suite *suite, const char *name, const char *reason)
{
    static int count;
    assert(count < MAX_LEFT_OUT);
    left_out[count].name = name;
    left_out[count].reason = reason;
    TCase *tcase = tcase_create(name);
    tcase_add_loop_test(tcase, left_out_of_build, count, count + 1);
    suite_add_tcase(suite, tcase);
    count++;
}

bool suite_skip_without_seccomp(void)
{
    if (syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, 0, NULL) == 0 || errno != ENOSYS)
        return false;
    suite_skip("seccomp(2) is not available, as under qemu-user");
    return true;
}

static int remove_one(const char *path, const struct stat *status, int kind, struct FTW *walk)
{
    (void)status;
    (void)kind;
    (void)walk;
    return remove(path);
}

/* Check forks for each test, and ends one that hangs. tests/run.sh then lets the program go on. */
static void report_progress(void)
{
    const char *path = getpid() == runner_pid ? getenv("EVB_TEST_PROGRESS") : NULL;
    int fd = path ? creat(path, 0600) : -1;
    if (fd >= 0)
        close(fd);
}

int suite_run(Suite *suite, int argc, char **argv)
{
    if (argc > 1 && !strcmp(argv[1], "peer")) {
        srunner_free(srunner_create(suite));
        return peer_main();
    }
    snprintf(folder, sizeof folder, "/tmp/evbus-test.XXXXXX");
    if (!mkdtemp(folder)) {
        fprintf(stderr, "no temporary folder: %s\n", strerror(errno));
        return EXIT_FAILURE;
    }
    if (has_realtime_cases && getenv("EVB_TEST_SKIPS_REALTIME"))
        suite_add_skipped(suite, "real-time cases", "this target omits them");
    setvbuf(stdout, NULL, _IOLBF, 0);
    runner_pid = getpid();
    pthread_atfork(report_progress, NULL, NULL);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_ENV);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    nftw(folder, remove_one, 8, FTW_DEPTH | FTW_PHYS);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
