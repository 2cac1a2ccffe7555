/* page_split.c - see page_split.h. */
#include "redis/history/page_split.h"
#include "base/alloc.h"
#include "event/match.h"
#include <string.h>

struct row {
    struct evb_page_row items;
    struct evb_position first, last;
};

struct evb_page_split {
    const struct evb_reply *page;
    struct evb_reply result; /* owns its array of items */
    struct evb_reply more, no_channel;
    size_t count;
    struct row rows[];
};

static bool read_row(struct row *row, struct evb_page_row items)
{
    row->items = items;
    if (!evb_position_read(items.last->text, items.last->length, &row->last))
        return false;
    if (!evb_position_read(items.first->text, items.first->length, &row->first))
        row->first = row->last;
    return true;
}

size_t evb_page_literal_length(const struct evb_page_request *request)
{
    return strncmp(request->pattern, "glob:", 5) == 0 ? 0 : strcspn(request->pattern, "*>");
}

struct evb_page_split *evb_page_split_new(const struct evb_reply *page)
{
    struct evb_page_split *split =
        evb_calloc(1, sizeof *split + evb_page_row_count(page) * sizeof(struct row));
    struct evb_reply **items = split ? evb_calloc(page->count, sizeof(struct evb_reply *)) : NULL;
    if (!items) {
        evb_free(split);
        return NULL;
    }

    split->page = page;
    split->result = (struct evb_reply){.kind = EVB_REPLY_ARRAY, .text = "", .item = items};
    split->more = (struct evb_reply){.kind = EVB_REPLY_STRING, .text = "more", .length = 4};
    split->no_channel = (struct evb_reply){.kind = EVB_REPLY_STRING, .text = ""};
    for (size_t i = 0; i < evb_page_row_count(page); i++)
        if (read_row(&split->rows[split->count], evb_page_row(page, i)))
            split->count++;
    return split;
}

void evb_page_split_free(struct evb_page_split *split)
{
    if (split)
        evb_free(split->result.item);
    evb_free(split);
}

static bool is_last_page(const struct evb_page_split *split)
{
    return evb_page_has_status(split->page, "end");
}

/* `row` is the reader's first. Entries that are left out do not show whether a position among them
 * exists. */
static bool covers(const struct evb_page_split *split, const struct evb_page_request *request,
                   const struct row *row)
{
    if (row == split->rows + split->count)
        return is_last_page(split);
    return !row->items.is_left_out || request->is_confirmed ||
           evb_position_compare(row->first, request->start) > 0;
}

static void add_event(struct evb_reply *result, const struct row *row)
{
    result->item[result->count++] = row->items.last;
    result->item[result->count++] = row->items.channel;
    result->item[result->count++] = row->items.envelope;
}

/* As in read.lua, only consecutive entries share a row, so that the reader notices a gap. */
static void leave_out(struct evb_page_split *split, const struct row *row, bool follows_left_out)
{
    struct evb_reply *result = &split->result;
    if (!follows_left_out || row->first.n != row[-1].last.n + 1) {
        result->item[result->count + EVB_ROW_CHANNEL] = &split->no_channel;
        result->item[result->count + EVB_ROW_ENVELOPE] = row->items.first;
        result->count += EVB_ROW_ITEMS;
    }
    result->item[result->count - EVB_ROW_ITEMS + EVB_ROW_POSITION] = row->items.last;
}

const struct evb_reply *evb_page_split_for(struct evb_page_split *split,
                                           const struct evb_page_request *request, bool is_first)
{
    const struct row *row = split->rows, *end = row + split->count;
    while (row < end && evb_position_compare(row->last, request->start) < (request->seeks ? 0 : 1))
        row++;
    if (!is_first && !covers(split, request, row))
        return NULL;

    struct evb_reply *result = &split->result;
    for (result->count = 0; result->count < EVB_PAGE_HEAD; result->count++)
        result->item[result->count] = split->page->item[result->count];

    size_t prefix = strlen(request->prefix), length = strlen(request->pattern);
    size_t literal = evb_page_literal_length(request); /* rejects most rows cheaply */
    bool has_left_out = false;
    for (int64_t room = request->most; row < end && room > 0; row++) {
        const struct evb_reply *channel = row->items.channel;
        bool is_wanted = (request->seeks && result->count == EVB_PAGE_HEAD) ||
                         (!row->items.is_left_out && channel->length >= prefix + literal &&
                          memcmp(channel->text + prefix, request->pattern, literal) == 0 &&
                          evb_pattern_matches(request->pattern, length, channel->text + prefix,
                                              channel->length - prefix));
        if (is_wanted)
            add_event(result, row);
        else
            leave_out(split, row, has_left_out);
        has_left_out = !is_wanted;
        room -= is_wanted;
    }

    if (row < end || (has_left_out && !is_last_page(split))) /* "large" is about the last row */
        result->item[EVB_PAGE_STATUS] = &split->more;
    return result;
}
