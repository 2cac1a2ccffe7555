/* table.h - text tables of up to 16 columns: arrays of rows, which are arrays of strings. Main
 * thread. */
#ifndef TABLE_H
#define TABLE_H
#include <jansson.h>

enum { TABLE_DURATION = 24 };
void table_format_duration(char text[TABLE_DURATION], long long ms);

json_t *table_new(const char *titles); /* `titles` are separated by spaces */
json_t *table_add_row(json_t *table);  /* borrowed */
void table_add_cell(json_t *row, const char *format, ...) __attribute__((format(printf, 2, 3)));
void table_add_duration(json_t *row, long long ms);
/* Frees the table. `align` has an l or an r for each column. */
void table_print(json_t *table, const char *indent, const char *align);

#endif
