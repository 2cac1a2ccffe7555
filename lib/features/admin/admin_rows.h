/* admin_rows.h - the rows of a report, collected from several replies. Start with a zeroed struct.
 * One owner. */
#ifndef EVB_ADMIN_ROWS_H
#define EVB_ADMIN_ROWS_H
#include "base/buf.h"
#include "base/map.h"

struct evb_rows {
    struct evb_map map; /* key -> row */
    void **row;         /* owned, like each row */
    size_t count, room;
};

/* Appends a zeroed row of `size` bytes. `key` is not in the map yet, or NULL for a row that is
 * never looked up. Returns NULL without memory. */
void *evb_rows_add(struct evb_rows *rows, const char *key, size_t length, size_t size);
/* Sorts the rows, and writes them as a JSON array. `compare` gets two elements of rows->row.
 * `write` may leave a row out. */
void evb_rows_write(struct evb_rows *rows, struct evb_buf *out, const char *name,
                    int (*compare)(const void *left, const void *right),
                    void (*write)(struct evb_buf *out, const void *row));
void evb_rows_fini(struct evb_rows *rows, void (*free_row)(void *row));

#endif
