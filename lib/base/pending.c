/* pending.c - the table of what waits. One owner. */
#include "base/pending.h"
#include "base/err.h"
#include <assert.h>

enum { BUCKETS_LEAST = 16 }; /* a power of two */

/* ---- by deadline: each is due before none of its children is ---- */

/* Of two heaps one; their roots have no siblings. */
static struct evb_pending *meld(struct evb_pending *a, struct evb_pending *b)
{
    if (!a || !b)
        return a ? a : b;
    if (b->deadline_ms < a->deadline_ms) {
        struct evb_pending *earlier = b;
        b = a;
        a = earlier;
    }
    b->sibling = a->child;
    if (b->sibling)
        b->sibling->back = b;
    b->back = a;
    a->child = b;
    return a;
}

static struct evb_pending *take_next(struct evb_pending **list)
{
    struct evb_pending *heap = *list;
    if (!heap)
        return NULL;
    *list = heap->sibling;
    heap->sibling = heap->back = NULL;
    return heap;
}

/* The children of one that leaves, as one heap: melded in pairs, then all. */
static struct evb_pending *meld_children(struct evb_pending *list)
{
    struct evb_pending *pairs = NULL, *heap = NULL, *one;
    while ((one = take_next(&list))) {
        one = meld(one, take_next(&list));
        one->sibling = pairs;
        pairs = one;
    }
    while ((one = take_next(&pairs)))
        heap = meld(heap, one);
    return heap;
}

static void leave_heap(struct evb_pendings *all, struct evb_pending *pending)
{
    struct evb_pending *children = meld_children(pending->child);
    pending->child = NULL;
    if (all->first == pending) {
        all->first = children;
        return;
    }
    if (pending->back->child == pending)
        pending->back->child = pending->sibling;
    else
        pending->back->sibling = pending->sibling;
    if (pending->sibling)
        pending->sibling->back = pending->back;
    pending->sibling = pending->back = NULL;
    all->first = meld(all->first, children);
}

/* ---- the table ---- */

int evb_pendings_init(struct evb_pendings *all)
{
    *all = (struct evb_pendings){0};
    return evb_map_resize(&all->by_id, BUCKETS_LEAST) ? 0 : evb_fail_memory();
}

void evb_pendings_fini(struct evb_pendings *all)
{
    assert(all->by_id.count == 0);
    evb_map_fini(&all->by_id, NULL);
}

bool evb_pendings_add(struct evb_pendings *all, struct evb_pending *pending)
{
    if (evb_map_get(&all->by_id, pending->id.key, pending->id.length))
        return false;
    pending->id.value = pending;
    evb_map_link(&all->by_id, &pending->id); /* cannot fail: the map has buckets */
    pending->child = pending->sibling = pending->back = NULL;
    all->first = meld(all->first, pending);
    return true;
}

void evb_pendings_remove(struct evb_pendings *all, struct evb_pending *pending)
{
    evb_map_unlink(&all->by_id, &pending->id);
    leave_heap(all, pending);
    if (all->by_id.count == 0 && all->by_id.bucket_count > BUCKETS_LEAST)
        evb_map_resize(&all->by_id, BUCKETS_LEAST);
}
