/* search_slot.c - a fixed table of slots. A signed token has one spelling, which identifies it. */
#include "search_slot.h"
#include <assert.h>
#include <string.h>

struct search_slot {
    int refs; /* 0: it is free */
    struct access access;
};

static struct search_slot slots[SEARCHES_MAX];

const char *search_slot_reserve(const struct access *access, struct search_slot **slot)
{
    struct search_slot *unused = NULL;
    int own = 0;
    assert(access_is_signed(access));

    for (int i = 0; i < SEARCHES_MAX; i++) {
        if (slots[i].refs == 0)
            unused = &slots[i];
        else if (strcmp(slots[i].access.token, access->token) == 0)
            own++;
    }
    if (own >= SEARCHES_PER_TOKEN_MAX)
        return "this token has too many searches in progress: read their responses first";
    if (!unused)
        return "signed tokens have too many searches in progress: try again";

    access_set(&unused->access, access);
    *slot = search_slot_ref(unused);
    return NULL;
}

struct search_slot *search_slot_ref(struct search_slot *slot)
{
    if (slot)
        slot->refs++;
    return slot;
}

void search_slot_unref(struct search_slot *slot)
{
    if (slot && --slot->refs == 0)
        access_fini(&slot->access);
}
