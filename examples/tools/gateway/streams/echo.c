/* echo.c - the gateway's own events on their way through Redis. */
#include "echo.h"
#include "../core/gateway.h"
#include "stream.h"
#include <stdlib.h>
#include <string.h>

enum { BYTES_MOST = 32 << 20, EVENT_OVERHEAD = 512 };

struct echo {
    struct map_node node; /* first */
    struct link link;
    evbus_event *event; /* owned; NULL: it was sent */
    int64_t since_ms;
    size_t bytes;
    char key[];
};

static size_t all_bytes; /* of all patterns */

static struct echo *echo_of(struct link *link)
{
    return list_item(link, offsetof(struct echo, link));
}

static void set_bytes(struct echo *echo)
{
    size_t data = 0;
    if (echo->event)
        evbus_event_data(echo->event, &data);
    all_bytes -= echo->bytes;
    echo->bytes = sizeof *echo + strlen(echo->key) + (echo->event ? data + EVENT_OVERHEAD : 0);
    all_bytes += echo->bytes;
}

static void forget(struct echoes *echoes, struct echo *echo)
{
    map_remove(&echoes->by_key, &echo->node);
    if (echoes->unsent == &echo->link)
        echoes->unsent = echo->link.next;
    list_remove(&echo->link);
    all_bytes -= echo->bytes;
    evbus_event_unref(echo->event);
    free(echo);
}

void echoes_expect(struct echoes *echoes, evbus_event *event)
{
    char key[EVENT_KEY_ROOM];
    event_key(event, key);
    size_t room = strlen(key) + 1;
    if (all_bytes >= BYTES_MOST || map_find(&echoes->by_key, key))
        return;
    struct echo *echo = calloc(1, sizeof *echo + room);
    if (!echo)
        return;
    memcpy(echo->key, key, room);
    if (map_add(&echoes->by_key, &echo->node, echo->key) != 0) {
        free(echo);
        return;
    }
    echo->event = evbus_event_ref(event);
    echo->since_ms = now_ms();
    list_append(&echoes->all, &echo->link);
    if (!echoes->unsent)
        echoes->unsent = &echo->link;
    set_bytes(echo);
}

bool echoes_arrive(struct echoes *echoes, const evbus_event *event)
{
    char key[EVENT_KEY_ROOM];
    if (!echoes->all.first)
        return false;

    event_key(event, key);
    struct echo *echo = (struct echo *)map_find(&echoes->by_key, key);
    bool was_sent = echo && !echo->event;
    if (echo)
        forget(echoes, echo);
    return was_sent;
}

evbus_event *echoes_next_unsent(struct echoes *echoes)
{
    struct echo *echo = echo_of(echoes->unsent);
    if (!echo)
        return NULL;
    evbus_event *event = echo->event;
    echoes->unsent = echo->link.next;
    echo->event = NULL;
    set_bytes(echo);
    return event;
}

bool echoes_any_sent(const struct echoes *echoes)
{
    return echoes->all.first != echoes->unsent;
}

void echoes_expire(struct echoes *echoes, int64_t before_ms)
{
    for (struct echo *echo = echo_of(echoes->all.first), *next; echo && echo->since_ms < before_ms;
         echo = next) {
        next = echo_of(echo->link.next);
        forget(echoes, echo);
    }
}

void echoes_fini(struct echoes *echoes)
{
    echoes_expire(echoes, INT64_MAX);
    map_fini(&echoes->by_key);
}
