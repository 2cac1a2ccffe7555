/*
 * page.h - names the parts of a page: a reply of read.lua, list_letters.lua or list_scheduled.lua
 * that satisfies evb_stream_is_page(). All results borrow from the page. No I/O.
 */
#ifndef EVB_REDIS_PAGE_H
#define EVB_REDIS_PAGE_H
#include "redis/history/stream.h"

enum { /* the EVB_PAGE_HEAD items before the rows */
       EVB_PAGE_STATUS,
       EVB_PAGE_EPOCH,
       EVB_PAGE_LAST, /* the history's last position; in a listing, the cursor */
       EVB_PAGE_COUNT /* see read.lua; in a listing, the amount that was scanned */
};

enum { EVB_ROW_POSITION, EVB_ROW_CHANNEL, EVB_ROW_ENVELOPE, EVB_ROW_ITEMS };

struct evb_page_row {               /* an event, or consecutive events that Redis has left out */
    struct evb_reply *first, *last; /* positions; the same for an event */
    struct evb_reply *channel, *envelope;
    bool is_left_out;
};

struct evb_page_size {
    int64_t bytes;  /* as read.lua counts them */
    int64_t events; /* not counting those left out */
};

/* `status`: "end", "more" or "large". */
bool evb_page_has_status(const struct evb_reply *page, const char *status);
size_t evb_page_row_count(const struct evb_reply *page);
struct evb_page_row evb_page_row(const struct evb_reply *page, size_t index);
struct evb_page_size evb_page_size_of(const struct evb_reply *page);

#endif
