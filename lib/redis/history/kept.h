/*
 * kept.h - copies of ranges (ranges.h) that have arrived before the consumer had room for them.
 * They take little more memory than their text, and leave as pages of any size. No I/O; loop only.
 */
#ifndef EVB_REDIS_KEPT_H
#define EVB_REDIS_KEPT_H
#include "redis/history/page.h"

struct evb_kept { /* all zero: empty */
    struct evb_kept_range *oldest, *newest;
    int64_t rows, bytes;
    uint64_t end; /* the number of the newest row */
};

/* Copies a page of evb_ranges_page(). False: there is no memory, or it would exceed `max_bytes`
 * together with other pages. */
[[nodiscard]] bool evb_kept_add(struct evb_kept *kept, const struct evb_reply *page,
                                int64_t max_bytes);
/* Removes at least one and at most `most` of the oldest rows, and returns them as a page. The
 * caller frees it with evb_free(). NULL: there is no memory. */
struct evb_reply *evb_kept_take(struct evb_kept *kept, int64_t most);
void evb_kept_clear(struct evb_kept *kept);

#endif
