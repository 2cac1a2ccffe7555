/* table.c - builds and prints tables. Main thread. */
#include "table.h"
#include "print.h"
#include <stdarg.h>
#include <string.h>

enum { COLUMNS_MAX = 16 };

json_t *table_add_row(json_t *table)
{
    json_t *row = json_array();
    return json_array_append_new(table, row) == 0 ? row : NULL;
}

void table_add_cell(json_t *row, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    json_array_append_new(row, json_vsprintf(format, arguments));
    va_end(arguments);
}

json_t *table_new(const char *titles)
{
    json_t *table = json_array(), *row = table_add_row(table);
    while (*titles) {
        size_t length = strcspn(titles, " ");
        table_add_cell(row, "%.*s", (int)length, titles);
        titles += length + (titles[length] != '\0');
    }
    return table;
}

void table_print(json_t *table, const char *indent, const char *align)
{
    int width[COLUMNS_MAX] = {0};
    size_t i, k;
    json_t *row, *cell;
    json_array_foreach(table, i, row)
    {
        json_array_foreach(row, k, cell)
        {
            int used = print_text_width(json_string_value(cell));
            width[k] = used > width[k] ? used : width[k];
        }
    }
    json_array_foreach(table, i, row)
    {
        fputs(indent, stdout);
        json_array_foreach(row, k, cell)
        {
            const char *text = json_string_value(cell);
            int padding = width[k] - print_text_width(text);
            printf("%*s", align[k] == 'r' ? padding : 0, "");
            print_text(stdout, text);
            if (k + 1 < json_array_size(row))
                printf("%*s", align[k] == 'r' ? 2 : padding + 2, "");
        }
        putchar('\n');
    }
    json_decref(table);
}

void table_format_duration(char text[TABLE_DURATION], long long ms)
{
    long long seconds = ms / 1000;
    if (ms < 1000)
        snprintf(text, TABLE_DURATION, ms ? "%lldms" : "%lld", ms);
    else if (seconds < 120)
        snprintf(text, TABLE_DURATION, "%llds", seconds);
    else if (seconds < 7200)
        snprintf(text, TABLE_DURATION, "%lldm", seconds / 60);
    else if (seconds < 172800)
        snprintf(text, TABLE_DURATION, "%lldh", seconds / 3600);
    else
        snprintf(text, TABLE_DURATION, "%lldd", seconds / 86400);
}

void table_add_duration(json_t *row, long long ms)
{
    char text[TABLE_DURATION];
    table_format_duration(text, ms);
    table_add_cell(row, "%s", text);
}
