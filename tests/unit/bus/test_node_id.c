/* test_node_id.c - ids differ even if the system's randomness is missing, or was copied with a
 * snapshot. This program replaces the C library's calls. */
#include "base/platform.h"
#include "base/rand.h"
#include "fixtures/unit.h"
#include <errno.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <unistd.h>

enum { REFUSED = -1, SAMPLE = 16 };

static atomic_int kernel_byte = REFUSED;

int getentropy(void *out, size_t length)
{
    if (kernel_byte == REFUSED) {
        errno = ENOSYS;
        return -1;
    }
    memset(out, kernel_byte, length);
    return 0;
}

ssize_t getrandom(void *out, size_t length, unsigned flags)
{
    (void)flags;
    return getentropy(out, length) == 0 ? (ssize_t)length : -1;
}

START_TEST(node_ids_differ_if_the_kernel_repeats_itself)
{
    kernel_byte = 1;
    evbus *first = evbus_open(NULL), *second = evbus_open(NULL);
    ck_assert_str_ne(evbus_node(first), evbus_node(second));
    evbus_free(first);
    evbus_free(second);
}
END_TEST

static void *open_and_free(void *unused)
{
    evbus_free(evbus_open(NULL));
    return unused;
}

START_TEST(opening_discards_the_pools_of_all_threads)
{
    for (int restore = 2; restore < 4; restore++) {
        unsigned char byte;
        kernel_byte = restore;
        thread_join(thread_start(open_and_free, NULL));
        evb_rand_bytes(&byte, 1);
        ck_assert_int_eq(byte, restore);
    }
}
END_TEST

START_TEST(device_replaces_a_refused_call)
{
    unsigned char first[SAMPLE] = {0}, second[SAMPLE] = {0};
    kernel_byte = REFUSED;
    ck_assert(evb_platform_random(first, SAMPLE) && evb_platform_random(second, SAMPLE));
    ck_assert_mem_ne(first, second, SAMPLE);
}
END_TEST

START_TEST(pools_differ_without_any_source)
{
    unsigned char samples[2][SAMPLE];
    struct rlimit usual;
    kernel_byte = REFUSED;
    ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &usual), 0);

    setrlimit(RLIMIT_NOFILE, &(struct rlimit){0, usual.rlim_max});
    bool has_source = evb_platform_random(samples[0], SAMPLE);
    for (size_t i = 0; i < EVB_COUNT(samples); i++) {
        evb_rand_node_id();
        evb_rand_bytes(samples[i], SAMPLE);
    }
    setrlimit(RLIMIT_NOFILE, &usual);

    ck_assert(!has_source);
    ck_assert_mem_ne(samples[0], samples[1], SAMPLE);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("node id");
    TCase *tests = unit_case(suite, "node id");
    tcase_add_test(tests, node_ids_differ_if_the_kernel_repeats_itself);
    tcase_add_test(tests, opening_discards_the_pools_of_all_threads);
    tcase_add_test(tests, device_replaces_a_refused_call);
    tcase_add_test(tests, pools_differ_without_any_source);
    return unit_run(suite);
}
