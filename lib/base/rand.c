/* rand.c - a pool a thread, filled by the kernel. Any thread. */
#include "base/rand.h"
#include "base/clock.h"
#include "base/fork.h"
#include "base/platform.h"
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

static void (*fill_hook)(void *, size_t);
static atomic_uint renewals; /* each one discards the pools of all threads */

static _Thread_local struct {
    unsigned generation; /* fork: parent and child must not draw the same bytes */
    size_t left;
    unsigned char bytes[4096];
} pool;

static uint64_t scramble(uint64_t word)
{
    const uint64_t golden_ratio = UINT64_C(0x9e3779b97f4a7c15);
    word = (word ^ word >> 32) * golden_ratio;
    word = (word ^ word >> 29) * golden_ratio;
    return word ^ word >> 32;
}

/* Can be guessed, but differs between calls, threads, processes and restored copies. */
static uint64_t unique_seed(void)
{
    static atomic_uint calls;
    uint64_t seed = scramble((uint64_t)getpid() << 32 | atomic_fetch_add(&calls, 1));
    seed = scramble(seed ^ (uintptr_t)&pool);
    seed = scramble(seed ^ (uint64_t)evb_clock_us());
    return scramble(seed ^ (uint64_t)evb_clock_mono_us());
}

static void fill_kernel(void *out, size_t length)
{
    unsigned char *p = out;
    if (evb_platform_random(out, length))
        return;

    uint64_t seed = unique_seed();
    for (size_t i = 0; i < length; i++)
        p[i] = (unsigned char)scramble(seed + i);
}

void evb_rand_set(void (*fill)(void *, size_t))
{
    fill_hook = fill;
    pool.left = 0;
}

void evb_rand_bytes(void *out, size_t length)
{
    void (*fill)(void *, size_t) = fill_hook ? fill_hook : fill_kernel;
    unsigned generation = evb_fork_generation() + atomic_load(&renewals);
    if (pool.generation != generation) {
        pool.generation = generation;
        pool.left = 0;
    }
    if (length > sizeof pool.bytes) {
        fill(out, length);
        return;
    }
    if (pool.left < length) {
        fill(pool.bytes, sizeof pool.bytes);
        pool.left = sizeof pool.bytes;
    }
    pool.left -= length;
    memcpy(out, pool.bytes + pool.left, length);
    memset(pool.bytes + pool.left, 0, length);
}

/* The copies of a restored virtual machine may share even the kernel's generator. */
uint64_t evb_rand_node_id(void)
{
    uint64_t id;
    atomic_fetch_add(&renewals, 1);
    evb_rand_bytes(&id, sizeof id);
    return id ^ unique_seed();
}

uint64_t evb_rand_below(uint64_t bound)
{
    uint64_t value, limit;
    if (bound == 0)
        return 0;
    limit = UINT64_MAX - UINT64_MAX % bound;
    do
        evb_rand_bytes(&value, sizeof value);
    while (value >= limit);
    return value % bound;
}
