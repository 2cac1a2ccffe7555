/* kept.c - see kept.h. */
#include "redis/history/kept.h"
#include "base/alloc.h"
#include "base/minmax.h"
#include <string.h>

struct string {
    size_t offset; /* in the range's text; the next string begins after this one's NUL */
    size_t cut;
};

struct evb_kept_range {
    struct evb_kept_range *next;
    int64_t bytes;           /* of this allocation */
    size_t first, count;     /* strings: the first of a remaining row, and all with the head */
    char *text;              /* follows `strings` */
    struct string strings[]; /* one more than `count`, for the end of the text */
};

bool evb_kept_add(struct evb_kept *kept, const struct evb_reply *page, int64_t max_bytes)
{
    size_t rows = evb_page_row_count(page);
    size_t bytes = sizeof(struct evb_kept_range) + (page->count + 1) * sizeof(struct string);
    for (size_t i = 0; i < page->count; i++)
        bytes += page->item[i]->length + 1;
    bool fits = !kept->oldest || kept->bytes + (int64_t)bytes <= max_bytes;
    struct evb_kept_range *range = fits ? evb_alloc(bytes) : nullptr;
    if (!range)
        return false;

    *range = (struct evb_kept_range){nullptr, (int64_t)bytes, EVB_PAGE_HEAD, page->count,
                                     (char *)&range->strings[page->count + 1]};
    size_t offset = 0;
    for (size_t i = 0; i < page->count; i++) {
        const struct evb_reply *item = page->item[i];
        range->strings[i] = (struct string){offset, item->cut};
        memcpy(range->text + offset, item->text, item->length + 1);
        offset += item->length + 1;
    }
    range->strings[page->count] = (struct string){offset, 0};

    const struct evb_reply *last = evb_page_row(page, rows - 1).last;
    struct evb_position end = {};
    evb_position_read(last->text, last->length, &end);
    *(kept->oldest ? &kept->newest->next : &kept->oldest) = range;
    kept->newest = range;
    kept->rows += (int64_t)rows;
    kept->bytes += range->bytes;
    kept->end = end.n;
    return true;
}

static void drop_oldest(struct evb_kept *kept)
{
    struct evb_kept_range *range = kept->oldest;
    kept->oldest = range->next;
    kept->bytes -= range->bytes;
    evb_free(range);
}

static size_t text_bytes(const struct evb_kept_range *range, size_t first, size_t count)
{
    return range->strings[first + count].offset - range->strings[first].offset;
}

/* Copies strings into `items`, and their text to `text`. Returns the end of that text. */
static char *unpack(const struct evb_kept_range *range, size_t first, size_t count,
                    struct evb_reply *items, char *text)
{
    memcpy(text, range->text + range->strings[first].offset, text_bytes(range, first, count));
    for (size_t i = 0; i < count; i++) {
        size_t length = text_bytes(range, first + i, 1) - 1;
        items[i] = (struct evb_reply){.kind = EVB_REPLY_STRING,
                                      .text = text,
                                      .length = length,
                                      .cut = range->strings[first + i].cut};
        text += length + 1;
    }
    return text;
}

/* The page has its own text, because a hook may clear the rest while the page is delivered. */
struct evb_reply *evb_kept_take(struct evb_kept *kept, int64_t most)
{
    struct evb_kept_range *range = kept->oldest;
    int64_t rows = evb_min(most, (int64_t)(range->count - range->first) / EVB_ROW_ITEMS);
    size_t taken = (size_t)rows * EVB_ROW_ITEMS, count = EVB_PAGE_HEAD + taken;
    size_t bytes = text_bytes(range, 0, EVB_PAGE_HEAD) + text_bytes(range, range->first, taken);
    struct evb_reply *page =
        evb_alloc((1 + count) * sizeof *page + count * sizeof(struct evb_reply *) + bytes);
    if (!page)
        return nullptr;

    struct evb_reply *items = page + 1, **pointers = (void *)(items + count);
    char *text = unpack(range, 0, EVB_PAGE_HEAD, items, (char *)(pointers + count));
    unpack(range, range->first, taken, items + EVB_PAGE_HEAD, text);
    for (size_t i = 0; i < count; i++)
        pointers[i] = &items[i];
    *page =
        (struct evb_reply){.kind = EVB_REPLY_ARRAY, .text = "", .count = count, .item = pointers};

    kept->rows -= rows;
    range->first += taken;
    if (range->first == range->count)
        drop_oldest(kept);
    return page;
}

void evb_kept_clear(struct evb_kept *kept)
{
    while (kept->oldest)
        drop_oldest(kept);
    kept->rows = 0;
}
