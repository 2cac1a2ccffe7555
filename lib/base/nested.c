/* nested.c - see nested.h. */
#include "base/nested.h"
#include <event2/event.h>
#include <poll.h>

struct search {
    struct evb_loop *loop;
    int index, from; /* among the base's events */
    struct event *found;
    short what;
};

static short ready_for(struct event_base *base, const struct event *event)
{
    struct timeval due, now;
    int awaited = event_pending(event, EV_READ | EV_WRITE | EV_TIMEOUT, &due);
    if (awaited & EV_TIMEOUT && event_base_gettimeofday_cached(base, &now) == 0 &&
        evutil_timercmp(&due, &now, <=))
        return EV_TIMEOUT;

    struct pollfd socket = {.fd = event_get_fd(event),
                            .events = awaited & EV_READ ? POLLIN : POLLOUT};
    short what = (short)(awaited & (EV_READ | EV_WRITE));
    return what && poll(&socket, 1, 0) == 1 ? what : 0;
}

static int find_ready(const struct event_base *, const struct event *event, void *user)
{
    struct search *search = user;
    if (search->index++ < search->from || event == search->loop->wake)
        return 0;
    search->found = (struct event *)event;
    search->what = ready_for(search->loop->base, event);
    return search->what != 0;
}

/* A callback may add and free events, so each search starts anew. */
void evb_nested_turn(struct evb_loop *loop)
{
    event_base_update_cache_time(loop->base);
    for (struct search search = {.loop = loop};
         event_base_foreach_event(loop->base, find_ready, &search) > 0;) {
        struct event *event = search.found;
        if (!(event_get_events(event) & EV_PERSIST))
            event_del(event);
        event_get_callback(event)(event_get_fd(event), search.what, event_get_callback_arg(event));
        search = (struct search){.loop = loop, .from = search.index};
    }
    evb_loop_run_round(loop);
}
