/*
 * replay.c - past events for one client.
 *
 * The client's own subscription and the shared one get the same events. When the client has just
 * been given the event that was the last one of the shared subscription, both stand at the same
 * place, and the client goes on with the shared one: nothing is missing and nothing comes twice.
 */
#include "replay.h"
#include "client.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct replay {
    struct replay *next, **link; /* in the hub */
    struct interest *interest;   /* owns it */
    evbus_queue *queue;
    evbus_sub *sub;
};

int replay_start(struct hub *hub, struct interest *interest, const char *position)
{
    char options[POSITION_ROOM + 8];
    struct replay *replay = calloc(1, sizeof *replay);
    if (!replay)
        return -1;
    snprintf(options, sizeof options, "from=%s", position);
    replay->interest = interest;
    replay->queue = evbus_queue_open(hub->gateway->bus, "size=256 full=lag");
    replay->sub = evbus_queue_subscribe(replay->queue, topic_name(interest->topic), options, 0);
    if (!replay->sub) {
        evbus_queue_free(replay->queue);
        free(replay);
        return -1;
    }
    replay->next = hub->replays;
    replay->link = &hub->replays;
    if (replay->next)
        replay->next->link = &replay->next;
    hub->replays = replay;
    interest->replay = replay;
    return 0;
}

void replay_free(struct replay *replay)
{
    *replay->link = replay->next;
    if (replay->next)
        replay->next->link = replay->link;
    replay->interest->replay = NULL;
    evbus_unsubscribe(replay->sub);
    evbus_queue_free(replay->queue);
    free(replay);
}

/* True: it had events. It may be freed then. */
static bool read_one(struct replay *replay)
{
    struct interest *interest = replay->interest;
    struct client *client = interest->client;
    evbus_event *event;
    bool had = false, level = false;
    while (!level && client_has_room(client) &&
           evbus_queue_next(replay->queue, 0, &event, NULL) == 1) {
        client_send_take(client, client->kind->event(client->gateway, interest->topic, event));
        level = strcmp(evbus_event_id(event), interest->topic->latest) == 0;
        evbus_event_unref(event);
        had = true;
    }
    if (level)
        replay_free(replay);
    return had;
}

bool replays_read(struct hub *hub)
{
    bool had = false;
    for (struct replay *replay = hub->replays, *next; replay; replay = next) {
        next = replay->next;
        had |= read_one(replay);
    }
    return had;
}
