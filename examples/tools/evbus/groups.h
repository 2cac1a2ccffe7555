/* groups.h - the table of evbus groups. Main thread. */
#ifndef GROUPS_H
#define GROUPS_H
#include <jansson.h>

void groups_print_table(json_t *groups);     /* rows of evbus_groups_json() */
bool groups_has_member(const json_t *group); /* one such row; only a live member counts */

#endif
