/* page.c - see page.h. */
#include "redis/history/page.h"
#include <string.h>

bool evb_page_has_status(const struct evb_reply *page, const char *status)
{
    return strcmp(page->item[EVB_PAGE_STATUS]->text, status) == 0;
}

size_t evb_page_row_count(const struct evb_reply *page)
{
    return (page->count - EVB_PAGE_HEAD) / EVB_ROW_ITEMS;
}

struct evb_page_row evb_page_row(const struct evb_reply *page, size_t index)
{
    struct evb_reply **item = &page->item[EVB_PAGE_HEAD + index * EVB_ROW_ITEMS];
    bool is_left_out = item[EVB_ROW_CHANNEL]->length == 0;

    return (struct evb_page_row){.first = item[is_left_out ? EVB_ROW_ENVELOPE : EVB_ROW_POSITION],
                                 .last = item[EVB_ROW_POSITION],
                                 .channel = item[EVB_ROW_CHANNEL],
                                 .envelope = item[EVB_ROW_ENVELOPE],
                                 .is_left_out = is_left_out};
}

struct evb_page_size evb_page_size_of(const struct evb_reply *page)
{
    enum { ROW_BYTES = 64 };
    struct evb_page_size size = {0, 0};
    for (size_t i = 0; i < evb_page_row_count(page); i++) {
        struct evb_page_row row = evb_page_row(page, i);
        size.bytes += (int64_t)(row.channel->length + row.envelope->length) + ROW_BYTES;
        size.events += !row.is_left_out;
    }
    return size;
}
