/* no_reserve.h - for tests of what happens once a bus's reserve is used up. */
#ifndef TEST_NO_RESERVE_H
#define TEST_NO_RESERVE_H
#include "bus/bus.h"

/* As if an abandoned queue had taken all of it, so a full backlog misses local events. Returns the
 * bus. */
static inline evbus *without_reserve(evbus *opened)
{
    opened->metrics.reserve_used += opened->backpressure.reserve;
    return opened;
}

#endif
