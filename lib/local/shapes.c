/* shapes.c - indexes patterns by wildcard position. Called by the registry, under its lock. */
#include "local/shapes.h"
#include "base/alloc.h"
#include "base/err.h"
#include "event/match.h"
#include <evbus.h>
#include <string.h>

struct shape {
    struct evb_map_slot slot; /* keyed by `text` */
    struct evb_node node;
    size_t count; /* number of patterns with this shape */
    char text[];  /* a pattern without its words: "..*" of "task.done.*" */
};

void evb_shapes_init(struct evb_shapes *shapes)
{
    evb_map_init(&shapes->known);
    evb_list_init(&shapes->list);
}

static void forget(struct evb_shapes *shapes, struct shape *shape)
{
    evb_map_unlink(&shapes->known, &shape->slot);
    evb_list_remove(&shape->node);
    evb_free(shape);
}

void evb_shapes_fini(struct evb_shapes *shapes)
{
    EVB_LIST_EACH(&shapes->list, node)
        forget(shapes, evb_container(node, struct shape, node));
    evb_map_fini(&shapes->known, NULL);
}

static bool is_mark(char c)
{
    return c == '.' || c == '*' || c == '>';
}

static size_t write_shape(const char *pattern, size_t length, char text[EVB_TYPE_MAX])
{
    size_t n = 0;
    for (size_t i = 0; i < length; i++)
        if (is_mark(pattern[i]))
            text[n++] = pattern[i];
    return n;
}

int evb_shapes_add(struct evb_shapes *shapes, const char *pattern, size_t length)
{
    char text[EVB_TYPE_MAX];
    size_t n = write_shape(pattern, length, text);
    struct shape *shape = evb_map_get(&shapes->known, text, n);
    if (shape) {
        shape->count++;
        return 0;
    }
    shape = evb_alloc(sizeof *shape + n);
    if (!shape)
        return evb_fail_memory();
    memcpy(shape->text, text, n);
    shape->count = 1;
    shape->slot = (struct evb_map_slot){.value = shape, .key = shape->text, .length = (uint32_t)n};
    if (evb_map_link(&shapes->known, &shape->slot) != 0) {
        evb_free(shape);
        return EVBUS_ENOMEM;
    }
    evb_list_push(&shapes->list, &shape->node);
    return 0;
}

void evb_shapes_remove(struct evb_shapes *shapes, const char *pattern, size_t length)
{
    char text[EVB_TYPE_MAX];
    struct shape *shape = evb_map_get(&shapes->known, text, write_shape(pattern, length, text));
    if (shape && --shape->count == 0)
        forget(shapes, shape);
}

/* Writes the pattern of this shape that matches the type. Returns its length; 0: none matches. */
static size_t fill(const struct shape *shape, const char *type, size_t length,
                   char pattern[EVB_TYPE_MAX])
{
    const char *mark = shape->text, *marks_end = mark + shape->slot.length;
    const char *p = type, *end = type + length;
    char *out = pattern;
    for (;;) { /* `mark` and `p` are at the start of a word */
        const char *dot = memchr(p, '.', (size_t)(end - p)), *word_end = dot ? dot : end;
        if (mark < marks_end && *mark == '>') {
            *out++ = '>';
            return (size_t)(out - pattern);
        }
        if (mark < marks_end && *mark == '*') {
            *out++ = '*';
            mark++;
        } else {
            memcpy(out, p, (size_t)(word_end - p));
            out += word_end - p;
        }
        if (!dot || mark == marks_end)
            return !dot && mark == marks_end ? (size_t)(out - pattern) : 0;
        *out++ = *mark++;
        p = dot + 1;
    }
}

void evb_shapes_match(const struct evb_shapes *shapes, const struct evb_map *patterns,
                      const char *type, size_t length, void (*each)(void *value, void *user),
                      void *user)
{
    char pattern[EVB_TYPE_MAX];
    bool system = evb_type_is_system(type, length);
    EVB_LIST_EACH(&shapes->list, node) {
        const struct shape *shape = evb_container(node, struct shape, node);
        if (system && shape->text[0] != '.')
            continue;
        size_t n = fill(shape, type, length, pattern);
        void *value = n ? evb_map_get(patterns, pattern, n) : NULL;
        if (value)
            each(value, user);
    }
}
