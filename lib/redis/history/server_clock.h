/*
 * server_clock.h - the server's clock, as barriers have shown it. It is kept relative to this
 * machine's monotonic clocks, so a step of this machine's Unix time does not affect it. Earlier
 * barriers are remembered, because a step of the server's clock does not change older positions.
 */
#ifndef EVB_REDIS_SERVER_CLOCK_H
#define EVB_REDIS_SERVER_CLOCK_H
#include "event/position.h"
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

enum { EVB_CLOCK_SAMPLES = 32 };

struct evb_clock_sample {          /* of one barrier */
    struct evb_position last;      /* the end of the history */
    int64_t server_ms;             /* Unix time */
    int64_t asked_ms, answered_ms; /* monotonic */
    int64_t offset_ms;             /* the best estimate of the server's time minus monotonic time */
};

struct evb_server_clock {
    /* atomic: the server's time minus the boot clock, never too low; 0: unknown */
    _Atomic int64_t boot_offset_ms;
    /* atomic: the same difference, as the best estimate instead of a bound */
    _Atomic int64_t likely_offset_ms;
    /* atomic: the latest time that the server can have shown before a step back; 0: no such step */
    _Atomic int64_t peak_ms;

    /* under lock (a leaf), which the loop needs only for writing */
    pthread_mutex_t lock;
    struct evb_clock_sample samples[EVB_CLOCK_SAMPLES]; /* oldest first; old ones are sparse */
    int count;
};

/* ---- loop only ---- */

void evb_server_clock_init(struct evb_server_clock *clock);
/* Between `asked_ms` (monotonic) and now, the server showed this time and this end of history. */
void evb_server_clock_update(struct evb_server_clock *clock, int64_t server_ms, int64_t asked_ms,
                             struct evb_position last);
/* The server's time at a monotonic one, never too late for the positions of later events.
 * 0: unknown. */
int64_t evb_server_clock_time_ms(const struct evb_server_clock *clock, int64_t mono_ms);
/* A server time that is later than the positions of all events from before `mono_ms`, unless that
 * would make it later than the monotonic time `limit_ms`. 0: unknown. */
int64_t evb_server_clock_after_ms(const struct evb_server_clock *clock, int64_t mono_ms,
                                  int64_t limit_ms);
/* A position that the history had reached at that monotonic time; 0-0: none is known. */
struct evb_position evb_server_clock_reached(const struct evb_server_clock *clock, int64_t mono_ms);

/* ---- any thread ---- */

bool evb_server_clock_is_known(const struct evb_server_clock *clock);
/* The server's time, never too early; this machine's if it is unknown. */
int64_t evb_server_clock_now_ms(const struct evb_server_clock *clock);
/* The same, but a step back does not lower it. */
int64_t evb_server_clock_latest_ms(const struct evb_server_clock *clock);
/* How far this machine's Unix time is ahead of the server's. 0: they agree, or it is unknown. */
int64_t evb_server_clock_ahead_ms(const struct evb_server_clock *clock);
/* The same by the best estimate. A slow barrier lowers the figure above, but not this one. */
int64_t evb_server_clock_skew_ms(const struct evb_server_clock *clock);
/* How long ago the event at this position was stored. After a step, the time in a position does not
 * show that, but the barriers before and after the position limit the error. */
int64_t evb_server_clock_age_ms(struct evb_server_clock *clock, struct evb_position at);

#endif
