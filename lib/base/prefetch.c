/* prefetch.c - see prefetch.h. */
#include "base/prefetch.h"
#include "base/minmax.h"

enum {
    PERIOD_MIN_US = 10000,      /* a shorter period would measure single bursts */
    ROUND_TRIP_MAX_US = 250000, /* so that a window holds at most a second of work */
    HOLD_US = EVB_PREFETCH_HOLD_MS * 1000,
    /* A lost connection may mean that the window exceeded client-output-buffer-limit, so the window
     * stays below a quarter of its size for this long. */
    CEILING_US = 60000000
};

void evb_prefetch_init(struct evb_prefetch *window, int64_t least, int64_t most, int64_t max_bytes)
{
    *window =
        (struct evb_prefetch){.least = least, .most = most, .max_bytes = max_bytes, .size = least};
}

void evb_prefetch_weigh(struct evb_prefetch *window, int64_t bytes)
{
    int64_t before = window->event_bytes;
    window->event_bytes = before ? before + (bytes - before) / 16 : bytes;
}

void evb_prefetch_finish(struct evb_prefetch *window, int64_t count)
{
    window->finished += count;
    window->held_finished += count;
}

static int64_t upper_limit(const struct evb_prefetch *window, int64_t now_us)
{
    int64_t most = now_us < window->ceiling_us ? window->ceiling : window->most;
    /* Larger events may follow, so a quarter of the bytes stays free. */
    return window->event_bytes ? evb_min(most, window->max_bytes / 4 * 3 / window->event_bytes)
                               : most;
}

/* One round trip shows that the window is too small. Results come in bursts, so only a longer
 * period shows that it is too large. */
int64_t evb_prefetch_update(struct evb_prefetch *window, int64_t now_us, int64_t round_trip_us)
{
    int64_t trip_us = evb_min(round_trip_us, ROUND_TRIP_MAX_US), size = window->size;
    int64_t horizon_us = EVB_PREFETCH_TRIPS * trip_us, elapsed_us = now_us - window->since_us;
    int64_t most = upper_limit(window, now_us);
    if (elapsed_us >= evb_max(trip_us, PERIOD_MIN_US)) {
        int64_t needed = evb_min(window->finished * horizon_us / elapsed_us, most);
        if (needed > size || elapsed_us >= horizon_us) {
            size = needed;
            window->finished = 0;
            window->since_us = now_us;
        }
    }
    return window->size = evb_max(evb_min(size, most), window->least);
}

int64_t evb_prefetch_excess(struct evb_prefetch *window, int64_t now_us, int64_t unstarted)
{
    int64_t elapsed_us = now_us - window->held_since_us, kept = unstarted;
    if (unstarted > window->least && window->held_since_us) {
        if (elapsed_us < HOLD_US)
            return 0;
        int64_t pace = evb_max(window->held_finished * HOLD_US / elapsed_us, window->least);
        window->size = evb_min(window->size, pace);
        kept = evb_min(unstarted, pace);
    }
    window->held_since_us = kept > window->least ? now_us : 0;
    window->held_finished = 0;
    return unstarted - kept;
}

void evb_prefetch_cut(struct evb_prefetch *window, int64_t now_us)
{
    if (window->size == window->least)
        return;
    window->ceiling = window->size / 4;
    window->ceiling_us = now_us + CEILING_US;
    window->size = window->least;
}
