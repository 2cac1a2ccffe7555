/*
 * trend.h - decides whether a subscription loses ground: for over two minutes, more of its events
 * arrive than it finishes. Pure.
 */
#ifndef EVB_TREND_H
#define EVB_TREND_H
#include <stdint.h>

enum { EVB_TREND_STEP_MS = 15000 };
/* The distance between compared steps. It exceeds one so that rare events also show a trend. */
enum { EVB_TREND_SPAN = 3 };

struct evb_trend {                   /* all zero: the subscription has no work */
    int64_t step_ms;                 /* monotonic: when the current step began */
    int64_t surplus[EVB_TREND_SPAN]; /* at the end of the last steps, oldest first */
    int run;                         /* consecutive steps that contradict `is_losing` */
    bool is_losing;
};

/* `surplus`: all arrivals minus all finished events. `is_behind`: the step is lost regardless. */
void evb_trend_update(struct evb_trend *trend, int64_t now_ms, int64_t surplus, bool is_behind);

#endif
