/* histogram.h - histograms of durations, with buckets for Prometheus. Any thread. */
#ifndef EVB_HISTOGRAM_H
#define EVB_HISTOGRAM_H
#include <stdatomic.h>
#include <stdint.h>

enum { EVB_BUCKETS = 18 };

struct evb_histogram {
    _Atomic int64_t count[EVB_BUCKETS + 1]; /* per bucket; the last is above all bounds */
    _Atomic int64_t sum_us;
};

extern const int64_t evb_bucket_us[EVB_BUCKETS]; /* the bounds, rising */

void evb_histogram_init(struct evb_histogram *histogram);
void evb_histogram_add(struct evb_histogram *histogram, int64_t us); /* below 0: counts as 0 */

#endif
