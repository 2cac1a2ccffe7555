/* mistakes.c - see mistakes.h. */
#include "config/mistakes.h"
#include "base/alloc.h"
#include <stdio.h>
#include <string.h>

struct evb_mistake {
    struct evb_mistake *next;
    int kind;
    char text[];
};

static bool insert(struct evb_mistake **at, int kind, const char *head, const char *why)
{
    size_t room = strlen(head) + strlen(why) + 1;
    struct evb_mistake *mistake = evb_alloc(sizeof *mistake + room);
    if (!mistake)
        return false;
    mistake->next = *at;
    mistake->kind = kind;
    snprintf(mistake->text, room, "%s%s", head, why);
    *at = mistake;
    return true;
}

void evb_mistakes_note(struct evb_mistake **list, int kind, const char *head, const char *why)
{
    while (*list && strncmp((*list)->text, head, strlen(head)) != 0)
        list = &(*list)->next;
    struct evb_mistake *old = *list;
    if (old) {
        *list = old->next;
        evb_free(old);
    }
    if (why)
        insert(list, kind, head, why);
}

const char *evb_mistakes_first(const struct evb_mistake *list, int kind)
{
    while (list && list->kind != kind)
        list = list->next;
    return list ? list->text : NULL;
}

bool evb_mistakes_copy(struct evb_mistake **copy, const struct evb_mistake *list)
{
    for (; list; list = list->next, copy = &(*copy)->next)
        if (!insert(copy, list->kind, list->text, ""))
            return false;
    return true;
}

void evb_mistakes_free(struct evb_mistake *list)
{
    while (list) {
        struct evb_mistake *next = list->next;
        evb_free(list);
        list = next;
    }
}
