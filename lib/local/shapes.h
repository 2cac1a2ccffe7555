/*
 * shapes.h - finds the patterns that match a type without testing each pattern. Patterns with
 * wildcards in the same positions, such as "task.*" and "order.*", have the same shape. For each
 * shape in use, at most one pattern can match a type; that pattern is built and looked up in the
 * owner's map. Under the owner's lock.
 */
#ifndef EVB_SHAPES_H
#define EVB_SHAPES_H
#include "base/list.h"
#include "base/map.h"

struct evb_shapes {
    struct evb_map known;
    struct evb_node list; /* in the order of their first patterns */
};

void evb_shapes_init(struct evb_shapes *shapes);
void evb_shapes_fini(struct evb_shapes *shapes);
/* `pattern` is of the kind EVB_PATTERN_WORDS. 0, or EVBUS_ENOMEM: the shape was not added. */
int evb_shapes_add(struct evb_shapes *shapes, const char *pattern, size_t length);
void evb_shapes_remove(struct evb_shapes *shapes, const char *pattern, size_t length);
/* Calls each(value, user) for every entry of `patterns` that has one of these shapes and matches
 * the type. Patterns that begin with a wildcard do not match "evbus." types. */
void evb_shapes_match(const struct evb_shapes *shapes, const struct evb_map *patterns,
                      const char *type, size_t length, void (*each)(void *value, void *user),
                      void *user);

#endif
