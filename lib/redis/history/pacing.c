/* pacing.c - see pacing.h. */
#include "redis/history/pacing.h"
#include <string.h>

enum { LEAST_BYTES = 4 << 10, FIRST_BYTES = 128 << 10, MOST_BYTES = 5 << 19 };
enum { TARGET_US = EVB_PACING_MS * 1000 };
enum { GROWTH = 16 }; /* a traffic shaper lets a short burst pass at full speed */
enum { PAGE_LEAST = 64, DOUBLINGS_MOST = 8 };

static int64_t min(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static int64_t max(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

int64_t evb_pacing_first_budget(size_t pending)
{
    return max(FIRST_BYTES / (int64_t)(pending + 1), LEAST_BYTES);
}

int64_t evb_pacing_next_budget(int64_t budget, const struct evb_transfer *transfer)
{
    int64_t least_us = transfer->took_us - transfer->blocked_us;
    if (least_us > TARGET_US)
        return max(min(transfer->bytes * TARGET_US / least_us, budget), LEAST_BYTES);
    int64_t proven = transfer->bytes * TARGET_US / max(transfer->took_us, TARGET_US / GROWTH);
    return min(max(proven, budget), MOST_BYTES);
}

/* A page that reaches its limit in bytes spoils those behind it, so a quarter stays free. */
int64_t evb_pipeline_page(int64_t room, int64_t budget, int64_t entry_bytes)
{
    int64_t entries = min(room, budget / 4 * 3 / max(entry_bytes, 1)) / EVB_PIPELINE_DEPTH;
    return entries > PAGE_LEAST ? entries : 0;
}

/* The interval leaves some slack, because timers are coarse. */
int64_t evb_pipeline_wait_ms(const struct evb_pipeline *pipeline, int64_t now_us,
                             int64_t round_trip_us)
{
    if (pipeline->count == 0)
        return 0;
    int64_t due_us =
        pipeline->pages[pipeline->count - 1].sent_us + round_trip_us / (EVB_PIPELINE_DEPTH + 1);
    return max(due_us - now_us, 0) / 1000;
}

void evb_pipeline_push(struct evb_pipeline *pipeline, int64_t entries, int64_t now_us)
{
    int place = ++pipeline->count;
    pipeline->pages[place - 1] = (struct evb_pipelined){now_us, entries, place};
    pipeline->entries += entries;
    pipeline->end += (uint64_t)entries;
}

struct evb_pipelined evb_pipeline_pop(struct evb_pipeline *pipeline)
{
    struct evb_pipelined page = pipeline->pages[0];
    pipeline->count--;
    pipeline->entries -= page.entries;
    memmove(pipeline->pages, pipeline->pages + 1, (size_t)pipeline->count * sizeof page);
    return page;
}

void evb_pipeline_miss(struct evb_pipeline *pipeline)
{
    pipeline->misses += pipeline->misses < DOUBLINGS_MOST;
    pipeline->rest = 1 << pipeline->misses;
}
