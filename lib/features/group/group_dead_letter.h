/* group_dead_letter.h - creates dead letters for events that no member could handle. Loop only. */
#ifndef EVB_GROUP_DEAD_LETTER_H
#define EVB_GROUP_DEAD_LETTER_H
#include "features/group/group_dead_store.h"

/* No pattern group receives a dead letter whose type has this many suffixes. */
enum { EVB_DEAD_GENERATIONS = 3 };

/* How many times ".dead" ends a type or pattern, up to EVB_DEAD_GENERATIONS. Any thread. */
size_t evb_dead_suffixes(const char *type);
/* Publishes and stores `<type>.dead`, in Redis only, in the step that settles the entry; `fn` gets
 * the outcome. `event` is NULL if it could not be read. Returns 0, or an error if nothing was
 * done. */
int evb_dead_send(struct evbus *bus, const evbus_event *event, const struct evb_dead *dead,
                  evbus_report_fn fn, void *user);

#endif
