/* pool.c - free blocks by thread and size. Records are the process's, reused when a thread ends. */
#include "base/pool.h"
#include "base/alloc.h"
#include "base/way.h"
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

/* An aligned block begins on a cache line, so a core that takes it over moves no line of another
 * aligned block. A packed block saves the padding. A class's bytes include all overhead. Those of
 * an aligned class are an odd multiple of 32, which spreads its blocks over the sets of a cache. */
enum {
    FINE_STEP = 64, /* between aligned classes, up to FINE_MOST */
    FINE_MOST = 1056,
    COARSE_STEP = 128, /* between the larger ones */
    ALIGNED_MOST = 3232,
    PACKED_STEP = 16,
    PACKED_MOST = 1024, /* larger blocks are aligned */

    LAST_FINE = FINE_MOST / FINE_STEP,
    FIRST_PACKED = LAST_FINE + (ALIGNED_MOST - FINE_MOST) / COARSE_STEP + 1,
    CLASSES = FIRST_PACKED + PACKED_MOST / PACKED_STEP,
    NO_CLASS = -1
};

enum {
    KEPT_BYTES = 2 << 20,    /* free ones of one thread; as much again on their way back to it */
    BUNDLE_BYTES = 20 << 10, /* of the blocks that go back to their thread at once */
    LINE = 64,               /* bytes of a cache line; a guess is good enough */
    FETCHED = 512            /* bytes that are fetched ahead, at most */
};

struct pool;

struct block {
    struct pool *owner; /* NULL: too large, or the allocator is the caller's */
    union {
        struct block *next; /* while it is free */
        uintptr_t size_class;
    };
    _Alignas(max_align_t) char bytes[];
};

struct pool {
    struct pool *next; /* fixed after init */
    atomic_int used;
    /* own thread only */
    struct block *free[CLASSES]; /* what it gave back itself */
    struct block *back[CLASSES]; /* what others did */
    int kept_bytes;              /* of both */
    struct bundle {              /* own thread only: blocks of another, on their way back */
        struct pool *owner;
        struct block *first, *last;
        int count;
    } bundle[CLASSES];
    /* what other threads gave back */
    struct {
        struct block *_Atomic top;
        atomic_int count;
        char apart[64]; /* from the cache line of the next */
    } returned[CLASSES];
    atomic_int returned_bytes;
};

static struct pool *_Atomic pools;
static _Thread_local struct pool *mine;
static pthread_key_t key;
static pthread_once_t once = PTHREAD_ONCE_INIT;
static atomic_bool watched; /* the key tells of a thread's end */

enum {
    MALLOC_HEADER = sizeof(size_t),
    PACKED_OVERHEAD = MALLOC_HEADER + sizeof(struct block),
    /* The most padding to a cache line, and the byte after the block that has its length. */
    ALIGNED_OVERHEAD = PACKED_OVERHEAD + LINE - _Alignof(max_align_t) + 1
};

static inline int block_bytes(int n)
{
    if (n <= LAST_FINE)
        return n * FINE_STEP + FINE_MOST % FINE_STEP;
    if (n < FIRST_PACKED)
        return FINE_MOST + (n - LAST_FINE) * COARSE_STEP;
    return (n - FIRST_PACKED + 1) * PACKED_STEP;
}

static inline int aligned_class(size_t size)
{
    size_t last = size + ALIGNED_OVERHEAD - 1;
    if (size <= FINE_MOST - ALIGNED_OVERHEAD)
        return (int)((last + FINE_MOST % FINE_STEP) / FINE_STEP);
    if (size <= ALIGNED_MOST - ALIGNED_OVERHEAD)
        return LAST_FINE + 1 + (int)((last - FINE_MOST) / COARSE_STEP);
    return NO_CLASS;
}

static inline int packed_class(size_t size)
{
    if (size > PACKED_MOST - PACKED_OVERHEAD)
        return aligned_class(size);
    return FIRST_PACKED + (int)((size + PACKED_OVERHEAD - 1) / PACKED_STEP);
}

static uint8_t *padding_of(struct block *block, int n)
{
    return (uint8_t *)block->bytes + block_bytes(n) - ALIGNED_OVERHEAD;
}

static struct block *block_new(int n)
{
    char *memory = evb_alloc((size_t)block_bytes(n) - MALLOC_HEADER);
    if (!memory || n >= FIRST_PACKED)
        return (void *)memory;
    uint8_t padding = -(uintptr_t)memory & (LINE - 1);
    struct block *block = (void *)(memory + padding);
    *padding_of(block, n) = padding;
    return block;
}

static void block_free(struct block *block, int n)
{
    evb_free((char *)block - (n < FIRST_PACKED ? *padding_of(block, n) : 0));
}

static void bundle_free(struct bundle *bundle, int n)
{
    while (bundle->first) {
        struct block *block = bundle->first;
        bundle->first = block->next;
        block_free(block, n);
    }
}

static void bundle_return(struct bundle *bundle, int n)
{
    struct pool *owner = bundle->owner;
    int bytes = bundle->count * block_bytes(n);
    if (bundle->count &&
        atomic_load_explicit(&owner->returned_bytes, memory_order_relaxed) + bytes > KEPT_BYTES) {
        bundle_free(bundle, n);
    } else if (bundle->count) {
        atomic_fetch_add_explicit(&owner->returned_bytes, bytes, memory_order_relaxed);
        atomic_fetch_add_explicit(&owner->returned[n].count, bundle->count, memory_order_relaxed);
        struct block *top = atomic_load_explicit(&owner->returned[n].top, memory_order_relaxed);
        do
            bundle->last->next = top;
        while (!atomic_compare_exchange_weak_explicit(&owner->returned[n].top, &top, bundle->first,
                                                      memory_order_release, memory_order_relaxed));
    }
    *bundle = (struct bundle){0};
}

static void thread_gone(void *record)
{
    struct pool *pool = record;
    for (int n = 0; n < CLASSES; n++)
        bundle_return(&pool->bundle[n], n);
    mine = NULL;
    atomic_store(&pool->used, 0);
}

static void start(void)
{
    atomic_store(&watched, pthread_key_create(&key, thread_gone) == 0);
}

/* Before any fork, as in thread.c. */
__attribute__((constructor)) static void pool_load(void)
{
    pthread_once(&once, start);
}

static EVB_NOINLINE struct pool *adopt(void)
{
    pthread_once(&once, start);
    struct pool *pool = atomic_load(&pools);
    for (int unused = 0; pool; pool = pool->next, unused = 0)
        if (atomic_compare_exchange_strong(&pool->used, &unused, 1))
            break;
    if (!pool) {
        pool = evb_calloc(1, sizeof *pool);
        if (!pool)
            return NULL;
        atomic_init(&pool->used, 1);
        pool->next = atomic_load(&pools);
        while (!atomic_compare_exchange_weak(&pools, &pool->next, pool))
            continue;
    }
    if (atomic_load(&watched) && pthread_setspecific(key, pool) != 0) {
        atomic_store(&pool->used, 0);
        return NULL;
    }
    return mine = pool;
}

static bool is_pooled(int n)
{
    return n != NO_CLASS && !evb_alloc_is_hooked();
}

static size_t room_of(int n, size_t size)
{
    return is_pooled(n) ? (size_t)block_bytes(n) : sizeof(struct block) + size;
}

size_t evb_pool_room(size_t size)
{
    return room_of(aligned_class(size), size);
}

size_t evb_pool_packed_room(size_t size)
{
    return room_of(packed_class(size), size);
}

static void take_returned(struct pool *pool, int n)
{
    if (!atomic_load_explicit(&pool->returned[n].top, memory_order_relaxed))
        return;
    /* The count first: of what is pushed in between it may be short, never too much. */
    int bytes = block_bytes(n) *
                atomic_exchange_explicit(&pool->returned[n].count, 0, memory_order_relaxed);
    atomic_fetch_sub_explicit(&pool->returned_bytes, bytes, memory_order_relaxed);
    pool->kept_bytes += bytes;
    pool->back[n] = atomic_exchange_explicit(&pool->returned[n].top, NULL, memory_order_acquire);
}

static void list_free(struct block **list, int n)
{
    while (*list) {
        struct block *block = *list;
        *list = block->next;
        block_free(block, n);
    }
}

/* Frees the free blocks of a pool that is this thread's. */
static void pool_drain(struct pool *pool)
{
    for (int n = 0; n < CLASSES; n++) {
        bundle_free(&pool->bundle[n], n);
        pool->bundle[n] = (struct bundle){0};
        list_free(&pool->free[n], n);
        list_free(&pool->back[n], n);
        take_returned(pool, n);
        list_free(&pool->back[n], n);
    }
    pool->kept_bytes = 0;
}

/* When a plugin is closed, thread_gone() is not there any more at a thread's end. Pools of threads
 * that live on are left alone: the process may end, and they may run. */
__attribute__((destructor)) static void pool_unload(void)
{
    if (!atomic_exchange(&watched, false))
        return;
    pthread_key_delete(key);
    for (struct pool *pool = atomic_load(&pools); pool; pool = pool->next) {
        int unused = 0;
        bool idle = atomic_compare_exchange_strong(&pool->used, &unused, 1);
        if (idle || pool == mine)
            pool_drain(pool);
        if (idle)
            atomic_store(&pool->used, 0);
    }
}

static void *plain(size_t size)
{
    struct block *block = size > SIZE_MAX - sizeof *block ? NULL : evb_alloc(sizeof *block + size);
    if (!block)
        return NULL;
    block->owner = NULL;
    return block->bytes;
}

/* A block that another thread gave back is in the cache of its core, and stores wait for one line
 * after the other. Asked for while the block before it is filled, they are here in time. */
static void fetch(const struct block *block, size_t size)
{
    const char *line = (const char *)block;
    const char *end = line + (size < FETCHED ? size : FETCHED);
    for (; line < end; line += LINE)
        __builtin_prefetch(line, 1);
}

static struct block *take_back(struct pool *pool, int n, size_t size)
{
    if (!pool->back[n])
        take_returned(pool, n);
    struct block *block = pool->back[n];
    if (block && (pool->back[n] = block->next))
        fetch(block->next, sizeof *block + size); /* the next one is like this one */
    return block;
}

static void *pooled(struct pool *pool, int n, size_t size)
{
    struct block *block = take_back(pool, n, size);
    if (block) {
        pool->kept_bytes -= block_bytes(n);
    } else {
        block = block_new(n);
        if (!block)
            return NULL;
    }
    block->owner = pool;
    block->size_class = (uintptr_t)n;
    return block->bytes;
}

static EVB_NOINLINE void *take_slowly(int n, size_t size, size_t *room)
{
    if (room)
        *room = room_of(n, size);
    struct pool *pool = !is_pooled(n) ? NULL : mine ? mine : adopt();
    return pool ? pooled(pool, n, size) : plain(size);
}

/* Mostly the thread has one that it gave back itself. */
static inline void *take(int n, size_t size, size_t *room)
{
    struct pool *pool = mine;
    struct block *block = pool && n != NO_CLASS ? pool->free[n] : NULL;
    if (!block)
        return take_slowly(n, size, room);
    pool->free[n] = block->next;
    pool->kept_bytes -= block_bytes(n);
    block->size_class = (uintptr_t)n;
    if (room)
        *room = (size_t)block_bytes(n);
    return block->bytes;
}

EVB_HOT void *evb_pool_take(size_t size, size_t *room)
{
    return take(aligned_class(size), size, room);
}

void *evb_pool_take_packed(size_t size)
{
    return take(packed_class(size), size, NULL);
}

static EVB_NOINLINE void give_back(struct pool *pool, struct block *block, struct pool *owner,
                                   int n)
{
    struct bundle *bundle = &pool->bundle[n];
    if (bundle->owner != owner || bundle->count * block_bytes(n) >= BUNDLE_BYTES)
        bundle_return(bundle, n);
    block->next = bundle->first;
    bundle->first = block;
    if (!bundle->count++)
        bundle->last = block;
    bundle->owner = owner;
}

EVB_HOT void evb_pool_give(void *memory)
{
    if (!memory)
        return;
    struct block *block = (struct block *)(void *)((char *)memory - offsetof(struct block, bytes));
    struct pool *owner = block->owner;
    if (!owner) {
        evb_free(block);
        return;
    }
    int n = (int)block->size_class;
    struct pool *pool = mine ? mine : adopt();
    if (!pool) {
        block_free(block, n);
    } else if (owner != pool) {
        give_back(pool, block, owner, n);
    } else if (owner->kept_bytes + block_bytes(n) > KEPT_BYTES) {
        block_free(block, n);
    } else {
        block->next = owner->free[n];
        owner->free[n] = block;
        owner->kept_bytes += block_bytes(n);
    }
}
