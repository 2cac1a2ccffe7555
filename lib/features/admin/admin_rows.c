/* admin_rows.c - collects, sorts and writes the rows of a report. */
#include "features/admin/admin_rows.h"
#include "base/alloc.h"
#include "base/json_write.h"
#include <stdlib.h>

void *evb_rows_add(struct evb_rows *rows, const char *key, size_t length, size_t size)
{
    void **grown = evb_grow(rows->row, rows->count, &rows->room, sizeof *grown);
    if (!grown)
        return NULL;
    rows->row = grown;
    void *row = evb_calloc(1, size);
    if (row && (!key || evb_map_put(&rows->map, key, length, row) == 0))
        return rows->row[rows->count++] = row;
    evb_free(row);
    return NULL;
}

void evb_rows_write(struct evb_rows *rows, struct evb_buf *out, const char *name,
                    int (*compare)(const void *left, const void *right),
                    void (*write)(struct evb_buf *out, const void *row))
{
    if (rows->count)
        qsort(rows->row, rows->count, sizeof *rows->row, compare);
    evb_json_begin(out, name, '[');
    for (size_t i = 0; i < rows->count; i++)
        write(out, rows->row[i]);
    evb_buf_char(out, ']');
}

void evb_rows_fini(struct evb_rows *rows, void (*free_row)(void *row))
{
    evb_map_fini(&rows->map, NULL);
    for (size_t i = 0; i < rows->count; i++)
        free_row(rows->row[i]);
    evb_free(rows->row);
}
