/* server_clock.c - the server's clock, as barriers have shown it. */
#include "redis/history/server_clock.h"
#include "base/clock.h"
#include "base/minmax.h"
#include <stdlib.h>
#include <string.h>

enum { AGREE_MS = 100 }; /* clocks that differ by less count as equal */

static int64_t clamp(int64_t value, int64_t least, int64_t most)
{
    return value < least ? least : evb_min(value, most);
}

/* The server read its clock between the request and the reply, and both clocks truncate. */
static int64_t least_offset_ms(const struct evb_clock_sample *sample)
{
    return sample->server_ms - sample->answered_ms - 1;
}

static int64_t most_offset_ms(const struct evb_clock_sample *sample)
{
    return sample->server_ms - sample->asked_ms + 1;
}

/* Drops the sample whose neighbours are closest for its age. */
static void thin_out(struct evb_server_clock *clock, int64_t now_ms)
{
    struct evb_clock_sample *all = clock->samples;
    int least = 1;
    double least_share = 2;
    for (int i = 1; i < clock->count - 1; i++) {
        double share = (double)(all[i + 1].answered_ms - all[i - 1].answered_ms) /
                       (double)(now_ms - all[i - 1].answered_ms + 1);
        if (share < least_share) {
            least = i;
            least_share = share;
        }
    }
    memmove(all + least, all + least + 1, (size_t)(--clock->count - least) * sizeof *all);
}

/* Forgets positions after `last`, which the history has lost. The first sample keeps its time,
 * which shows how long this machine has been suspended since. */
static void roll_back(struct evb_server_clock *clock, struct evb_position last)
{
    while (clock->count && evb_position_compare(clock->samples[clock->count - 1].last, last) > 0) {
        if (clock->count > 1)
            clock->count--;
        else
            clock->samples[0].last = (struct evb_position){0, 0};
    }
}

/* How many samples were complete at that time. */
static int count_at(const struct evb_server_clock *clock, int64_t mono_ms)
{
    int count = clock->count;
    while (count && clock->samples[count - 1].answered_ms > mono_ms)
        count--;
    return count;
}

/* When the event at `at` was stored, in monotonic time. There is at least one sample. */
static int64_t stored_ms(const struct evb_server_clock *clock, struct evb_position at,
                         int64_t now_ms)
{
    const struct evb_clock_sample *after = clock->samples, *end = after + clock->count;
    while (after < end && evb_position_compare(after->last, at) < 0)
        after++;
    const struct evb_clock_sample *before = after > clock->samples ? after - 1 : after;
    int64_t earliest_ms = before < after ? before->asked_ms : INT64_MIN / 2;
    int64_t latest_ms = after < end ? after->answered_ms : now_ms;
    int64_t ms = (int64_t)at.ms - before->offset_ms;
    if (after < end && (ms < earliest_ms - AGREE_MS || ms > latest_ms + AGREE_MS))
        ms = (int64_t)at.ms - after->offset_ms; /* it was stored after a step */
    return clamp(ms, earliest_ms, latest_ms);
}

void evb_server_clock_init(struct evb_server_clock *clock)
{
    *clock = (struct evb_server_clock){.lock = PTHREAD_MUTEX_INITIALIZER};
}

/* The clocks are assumed to agree until a barrier contradicts that. */
static void update_likely_offset(struct evb_server_clock *clock,
                                 const struct evb_clock_sample *sample, int64_t suspended_ms)
{
    int64_t offset_ms = evb_server_clock_is_known(clock)
                            ? atomic_load(&clock->likely_offset_ms)
                            : evb_clock_us() / 1000 - evb_clock_boot_ms();
    atomic_store(&clock->likely_offset_ms, clamp(offset_ms, least_offset_ms(sample) - suspended_ms,
                                                 most_offset_ms(sample) - suspended_ms));
}

/* The estimate changes only as far as a barrier contradicts it, so a slow reply does no harm. */
void evb_server_clock_update(struct evb_server_clock *clock, int64_t server_ms, int64_t asked_ms,
                             struct evb_position last)
{
    int64_t now_us = evb_clock_mono_us(), suspended_ms = (evb_clock_boot_us() - now_us) / 1000;
    struct evb_clock_sample sample = {last, server_ms, asked_ms, now_us / 1000, 0};
    sample.offset_ms = clamp(clock->count ? clock->samples[clock->count - 1].offset_ms : INT64_MAX,
                             least_offset_ms(&sample), most_offset_ms(&sample));
    if (clock->count &&
        most_offset_ms(&sample) < least_offset_ms(&clock->samples[clock->count - 1]))
        atomic_store(&clock->peak_ms, evb_server_clock_latest_ms(clock));
    update_likely_offset(clock, &sample, suspended_ms);
    atomic_store(&clock->boot_offset_ms, most_offset_ms(&sample) - suspended_ms);
    pthread_mutex_lock(&clock->lock);
    roll_back(clock, last);
    if (clock->count == EVB_CLOCK_SAMPLES)
        thin_out(clock, sample.answered_ms);
    clock->samples[clock->count++] = sample;
    pthread_mutex_unlock(&clock->lock);
}

/* The offset of that time excludes a later step forward or a suspension of this machine. The
 * newest offset includes a later step back, after which positions can have an earlier time. */
int64_t evb_server_clock_time_ms(const struct evb_server_clock *clock, int64_t mono_ms)
{
    if (!clock->count)
        return 0;
    int count = count_at(clock, mono_ms);
    int64_t then_ms = least_offset_ms(&clock->samples[count ? count - 1 : 0]);
    int64_t newest_ms = least_offset_ms(&clock->samples[clock->count - 1]);
    return mono_ms + evb_min(then_ms, newest_ms);
}

/* A barrier that was slow to reach Redis overstates the offset, so the estimate bounds it. */
int64_t evb_server_clock_after_ms(const struct evb_server_clock *clock, int64_t mono_ms,
                                  int64_t limit_ms)
{
    if (!clock->count)
        return 0;
    int count = count_at(clock, mono_ms);
    const struct evb_clock_sample *then = &clock->samples[count ? count - 1 : 0];
    int64_t ms = mono_ms + evb_min(most_offset_ms(then), then->offset_ms + AGREE_MS) + 1;
    if (then->asked_ms >= limit_ms)
        return ms;

    int64_t least_ms = INT64_MIN;
    for (int i = 0; i < clock->count; i++)
        least_ms = evb_max(least_ms, least_offset_ms(&clock->samples[i]));
    return evb_min(ms, limit_ms + least_ms);
}

/* A new subscription sends a barrier, which can be answered in the same millisecond and yet include
 * later events. The first barrier belongs to the handshake. */
struct evb_position evb_server_clock_reached(const struct evb_server_clock *clock, int64_t mono_ms)
{
    int count = count_at(clock, mono_ms);
    while (count > 1 && clock->samples[count - 1].asked_ms == mono_ms)
        count--;
    return count ? clock->samples[count - 1].last : (struct evb_position){0, 0};
}

bool evb_server_clock_is_known(const struct evb_server_clock *clock)
{
    return atomic_load(&clock->boot_offset_ms) != 0;
}

int64_t evb_server_clock_now_ms(const struct evb_server_clock *clock)
{
    int64_t offset_ms = atomic_load(&clock->boot_offset_ms);
    return offset_ms ? evb_clock_boot_ms() + offset_ms : evb_clock_us() / 1000;
}

int64_t evb_server_clock_latest_ms(const struct evb_server_clock *clock)
{
    int64_t now_ms = evb_server_clock_now_ms(clock), peak_ms = atomic_load(&clock->peak_ms);
    return evb_max(now_ms, peak_ms);
}

int64_t evb_server_clock_ahead_ms(const struct evb_server_clock *clock)
{
    if (!evb_server_clock_is_known(clock))
        return 0;
    int64_t ahead_ms = evb_clock_us() / 1000 - evb_server_clock_now_ms(clock);
    return llabs(ahead_ms) < AGREE_MS ? 0 : ahead_ms;
}

int64_t evb_server_clock_skew_ms(const struct evb_server_clock *clock)
{
    if (!evb_server_clock_is_known(clock))
        return 0;
    int64_t server_ms = evb_clock_boot_ms() + atomic_load(&clock->likely_offset_ms);
    int64_t skew_ms = evb_clock_us() / 1000 - server_ms;
    return llabs(skew_ms) < AGREE_MS ? 0 : skew_ms;
}

int64_t evb_server_clock_age_ms(struct evb_server_clock *clock, struct evb_position at)
{
    if (at.ms > INT64_MAX / 2) /* forged */
        return 0;
    pthread_mutex_lock(&clock->lock);
    int64_t now_ms = evb_clock_mono_ms();
    int64_t ms = clock->count ? now_ms - stored_ms(clock, at, now_ms)
                              : evb_clock_us() / 1000 - (int64_t)at.ms;
    pthread_mutex_unlock(&clock->lock);
    return evb_max(ms, 0);
}
