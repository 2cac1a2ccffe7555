/*
 * search_slot.h - limits the concurrent history searches of signed tokens. A request and its query
 * each hold the slot, because either can outlast the other with the result in memory. Loop only.
 */
#ifndef GATEWAY_SEARCH_SLOT_H
#define GATEWAY_SEARCH_SLOT_H
#include "access.h"

enum { SEARCHES_MAX = 16, SEARCHES_PER_TOKEN_MAX = 4 };

struct search_slot;

/* Sets `*slot` to a new reference and returns NULL, or returns which limit is reached. */
const char *search_slot_reserve(const struct access *access, struct search_slot **slot);
/* Both accept NULL. */
struct search_slot *search_slot_ref(struct search_slot *slot);
void search_slot_unref(struct search_slot *slot);

#endif
