/* letters.h - which events are dead letters, and which subscriptions get them. Any thread. */
#ifndef EVB_LETTERS_H
#define EVB_LETTERS_H
#include "local/sub.h"

bool evb_event_is_letter(const evbus_event *event);
/* For a durable subscription or leader. A projection of "order.>" must not count another service's
 * dead letter as a second order, but an archive of ">" needs everything. */
bool evb_pattern_asks_for_letters(const char *pattern);

static inline bool evb_sub_skips_event(const evbus_sub *sub, const evbus_event *event)
{
    return sub->extra->skips_letters && evb_event_is_letter(event);
}

#endif
