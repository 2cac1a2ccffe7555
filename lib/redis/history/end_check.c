/* end_check.c - see end_check.h. */
#include "redis/history/end_check.h"
#include <string.h>

enum { ENVELOPE_BYTES_MAX = 1024 }; /* only the position is needed */

void evb_end_check_note(struct evb_end_check *check, const struct evb_cursor *cursor,
                        struct evb_position received)
{
    const struct evb_stream *stream = check->stream;
    bool is_page_newer = evb_position_compare(stream->page_end, stream->facts.last) > 0;
    struct evb_position end = is_page_newer ? stream->page_end : stream->facts.last;
    if (check->state != EVB_END_NONE || evb_position_compare(end, received) <= 0)
        return;

    check->state = EVB_END_UNCHECKED;
    check->received = received;
    check->end = end;
    check->from_ms = evb_cursor_time(cursor, received);
    memcpy(check->epoch, stream->facts.epoch, sizeof check->epoch);
}

/* The page has the newest entry up to the end. An empty one proves nothing, because the end may
 * have been trimmed. */
static void on_page(const struct evb_reply *page, void *user)
{
    struct evb_end_check *check = user;
    if (!page)
        return; /* the next connection checks again */

    const struct evb_reply *row =
        evb_stream_is_page(page) && page->count > EVB_PAGE_HEAD ? page->item[EVB_PAGE_HEAD] : NULL;
    struct evb_position newest;
    bool is_missing = row && evb_position_read(row->text, row->length, &newest) &&
                      evb_position_compare(newest, check->end) < 0;
    check->state = is_missing ? EVB_END_MISSING : EVB_END_NONE;
    if (is_missing)
        check->on_missing(check->user);
}

void evb_end_check_start(struct evb_end_check *check)
{
    if (check->state != EVB_END_UNCHECKED)
        return;

    const struct evb_stream_facts *facts = &check->stream->facts;
    int order = evb_position_compare(facts->last, check->end);
    if (order == 0 || strcmp(facts->epoch, check->epoch) != 0) {
        check->state = EVB_END_NONE;
    } else if (order < 0) {
        check->state = EVB_END_MISSING;
    } else {
        char from[EVB_POSITION_TEXT];
        evb_position_write(check->end, from);
        evb_stream_read(check->stream, check->asks, from, "-", true, 1,
                        &(struct evb_filter){.longest = ENVELOPE_BYTES_MAX}, on_page, check);
    }
}

void evb_end_check_clear(struct evb_end_check *check)
{
    if (check->state == EVB_END_UNCHECKED)
        evb_asks_forget(check->asks, check);
    check->state = EVB_END_NONE;
}
