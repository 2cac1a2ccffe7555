/*
 * page_split.h - derives from a shared page of read.lua the page that one reader would have got
 * alone: it begins at that reader's position, and leaves out the other readers' events. No I/O.
 */
#ifndef EVB_REDIS_PAGE_SPLIT_H
#define EVB_REDIS_PAGE_SPLIT_H
#include "redis/history/page.h"

struct evb_page_request {
    const char *prefix, *pattern; /* borrowed: the channel prefix, and the wanted types */
    struct evb_position start;
    bool seeks;        /* the page must begin with the entry at `start`, whatever its type */
    bool is_confirmed; /* this server is known to have had that entry */
    int64_t most;      /* events, including that entry */
};

/* The length of the pattern before its first wildcard; 0 for a glob. */
size_t evb_page_literal_length(const struct evb_page_request *request);

struct evb_page_split;

/* Borrows `page`, which must satisfy evb_stream_is_page(). NULL: no memory. */
[[nodiscard]] struct evb_page_split *evb_page_split_new(const struct evb_reply *page);
void evb_page_split_free(struct evb_page_split *split);
/* `is_first`: the page was requested from this very start; otherwise from an earlier one. The
 * result is valid until the next call. NULL: the page does not cover the start. */
const struct evb_reply *evb_page_split_for(struct evb_page_split *split,
                                           const struct evb_page_request *request, bool is_first);

#endif
