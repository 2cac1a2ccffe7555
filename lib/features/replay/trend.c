/* trend.c - see trend.h. */
#include "features/replay/trend.h"
#include <string.h>

/* One good step does not split an incident. */
enum { STEPS_TO_LOSE = 9, STEPS_TO_GAIN = 3 };

void evb_trend_update(struct evb_trend *trend, int64_t now_ms, int64_t surplus, bool is_behind)
{
    if (!trend->step_ms) {
        trend->step_ms = now_ms;
        for (int i = 0; i < EVB_TREND_SPAN; i++)
            trend->surplus[i] = surplus;
    }
    if (now_ms - trend->step_ms < EVB_TREND_STEP_MS)
        return;

    bool is_lost = is_behind || surplus > trend->surplus[0];
    memmove(trend->surplus, trend->surplus + 1, sizeof trend->surplus - sizeof *trend->surplus);
    trend->surplus[EVB_TREND_SPAN - 1] = surplus;
    trend->step_ms = now_ms;

    trend->run = is_lost == trend->is_losing ? 0 : trend->run + 1;
    if (trend->run == (is_lost ? STEPS_TO_LOSE : STEPS_TO_GAIN)) {
        trend->is_losing = is_lost;
        trend->run = 0;
    }
}
