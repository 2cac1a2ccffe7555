/* minmax.h - the smaller and the larger of two integers. */
#ifndef EVB_MINMAX_H
#define EVB_MINMAX_H
#include <stdint.h>

static inline int64_t evb_min(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static inline int64_t evb_max(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

#endif
