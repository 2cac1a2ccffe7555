/* gap.h - what an evbus.gap says. Failures end the test. */
#ifndef HARNESS_GAP_H
#define HARNESS_GAP_H
#include "evbus.h"
#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

struct gap {
    int64_t from_us, to_us; /* Unix time; both ends of what is told in milliseconds count */
    int64_t count;          /* -1: not known */
    char cause[16];
    bool is_absence; /* the subscription had left its channel to catch up */
};

struct gap gap_read(const json_t *json); /* an object with a reason */

/* True only in the programs of check-outrun, whose buses leave their channels whenever they read
 * the history. The gap at the end of such an absence is expected, and excuses no stored event. */
extern bool gap_absences_are_forced;
bool gap_is_forced(const struct gap *gap);
/* The statistic "gaps". If absences are forced, it omits their cause, "unkept". */
int64_t gap_count_unforced(const evbus *bus);

#endif
