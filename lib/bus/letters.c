/* letters.c - see letters.h. */
#include "bus/letters.h"
#include "base/ascii.h"
#include "bus/partition.h"
#include <string.h>

bool evb_event_is_letter(const evbus_event *event)
{
    return evb_ends_with(event->type.ptr, EVB_DEAD_SUFFIX) && evbus_event_attr(event, "dead.group");
}

bool evb_pattern_asks_for_letters(const char *pattern)
{
    return strcmp(pattern, ">") == 0 || strcmp(pattern, "glob:*") == 0 ||
           evb_ends_with(pattern, EVB_DEAD_SUFFIX);
}
