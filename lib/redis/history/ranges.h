/*
 * ranges.h - reads the history with plain XRANGE, which costs Redis a fraction of read.lua. That
 * command cannot limit the bytes of its reply, so each one stays within a range whose size the
 * publishers have recorded (ranges.lua). Entries never change, so a list of ranges holds as long as
 * the connection. Loop only.
 */
#ifndef EVB_REDIS_RANGES_H
#define EVB_REDIS_RANGES_H
#include "redis/history/stream.h"

struct evb_range {
    struct evb_position after, last;
    int64_t bytes; /* 0: it cannot be read with XRANGE */
};

struct evb_ranges; /* those ahead of one reader */

/* Borrows both. NULL: out of memory. */
[[nodiscard]] struct evb_ranges *evb_ranges_new(struct evb_stream *stream, struct evb_asks *asks);
void evb_ranges_free(struct evb_ranges *ranges); /* may be NULL */
/* The reader has taken the entries up to `number`. Requests more ranges when few are left. */
void evb_ranges_advance(struct evb_ranges *ranges, const char *epoch, uint64_t number);
/* The range with the entry after `number`, or NULL. `*bytes_before` is the size of the ranges
 * between the reader and that one. */
const struct evb_range *evb_ranges_find(const struct evb_ranges *ranges, uint64_t number,
                                        int64_t *bytes_before);
/* A result of evb_ranges_find() together with those that follow it, until they reach the entry
 * `number` or would exceed `max_bytes`. */
struct evb_range evb_ranges_merge(const struct evb_ranges *ranges, const struct evb_range *first,
                                  uint64_t number, int64_t max_bytes);

/* Requests at most `entries` after the first position, up to the second. False: not sent. */
bool evb_ranges_read(struct evb_ranges *ranges, struct evb_position after, struct evb_position last,
                     int64_t entries, evb_ask_fn fn, void *user);
/* The reply as a page (page.h) that borrows from it; free it with evb_free(). NULL: it does not
 * begin with the entry after `number`, has more than single events, or memory is short. */
struct evb_reply *evb_ranges_page(const struct evb_ranges *ranges, const struct evb_reply *reply,
                                  uint64_t number);
/* Whether the filter would have left out more than an eighth of a sample of that page. */
bool evb_ranges_is_wasteful(const struct evb_reply *page, const struct evb_filter *filter);

#endif
