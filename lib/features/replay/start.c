/* start.c - where in the history a subscription starts. Loop only. */
#include "features/replay/start.h"
#include "base/clock.h"
#include <stdlib.h>

/* The server's time when the subscription was created. If the server's clock was set back,
 * positions continue from the earlier clock's last time, and ages count from that time too. */
static int64_t made_ms(int64_t created_ms, const struct evb_recovery *recovery)
{
    const struct evb_stream_facts *facts = &recovery->stream->facts;
    int64_t back_ms = (int64_t)facts->last.ms - facts->server_ms;
    int64_t ms = evb_server_clock_time_ms(&recovery->clock, created_ms);
    if (!ms) /* there is no history: this machine's time */
        return evb_clock_us() / 1000 - evb_clock_mono_ms() + created_ms;
    if (back_ms <= 0 || ms >= (int64_t)facts->last.ms)
        return ms;
    /* The time in positions stands still until the clock has caught up. */
    return ms + back_ms < (int64_t)facts->last.ms ? ms + back_ms : (int64_t)facts->last.ms;
}

/* NOW is the subscription's creation time, or the end of the history at that time if that is known
 * and not earlier. */
struct evb_position evb_start_position(const struct evb_moment *from, int64_t created_ms,
                                       const struct evb_recovery *recovery)
{
    struct evb_position reached = evb_server_clock_reached(&recovery->clock, created_ms);
    int64_t made = made_ms(created_ms, recovery);
    switch (from->kind) {
    case EVB_MOMENT_AGE:
        return (struct evb_position){made > from->ms ? (uint64_t)(made - from->ms) : 0, 0};
    case EVB_MOMENT_TIME:
    case EVB_MOMENT_POSITION:
        return (struct evb_position){(uint64_t)from->ms, from->n};
    case EVB_MOMENT_NOW:
        return reached.ms >= (uint64_t)made ? reached : (struct evb_position){(uint64_t)made, 0};
    default:
        return (struct evb_position){0, 0};
    }
}

struct evb_position evb_start_of_history(const char *epoch)
{
    char *end;
    uint64_t ms = strtoull(epoch, &end, 10) * 1000; /* "seconds.microseconds" */
    return (struct evb_position){*end == '.' ? ms + strtoull(end + 1, NULL, 10) / 1000 : ms, 0};
}
