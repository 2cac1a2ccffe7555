/* hub.c - from one queue of the bus to the clients that want an event. */
#include "hub.h"
#include "client.h"
#include "replay.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* So many events, then other work of the loop has its turn. */
enum { SHARE = 256 };

/* Types of events that tell of tasks, and the field with the task's id. */
static const char tasks_type[] = "task_updates", general_type[] = "general_updates";
static const char task_field[] = "task_id";

static const char *const system_types[] = {"evbus.subscribed", "evbus.refused", "evbus.gap"};
enum { SYSTEM = 3 };

int hub_open(struct hub *hub, struct gateway *gateway)
{
    hub->gateway = gateway;
    hub->queue = evbus_queue_open(gateway->bus, "size=65536 bytes=64MiB full=lag");
    for (int i = 0; i < SYSTEM; i++) {
        hub->system[i] = evbus_queue_subscribe(hub->queue, system_types[i], NULL, 0);
        if (!hub->system[i])
            return -1;
    }
    return hub_fd(hub) < 0 ? -1 : 0;
}

void hub_close(struct hub *hub)
{
    for (int i = 0; i < SYSTEM; i++)
        if (hub->system[i])
            evbus_unsubscribe(hub->system[i]);
    evbus_queue_free(hub->queue);
    map_fini(&hub->topics);
}

int hub_fd(const struct hub *hub)
{
    return evbus_queue_fd(hub->queue);
}

/* ---- topics ---- */

const char *topic_name(const struct topic *topic)
{
    return topic->key + 1;
}

static struct topic *find_topic(const struct hub *hub, enum topic_kind kind, const char *name)
{
    char key[NAME_MOST + 2];
    snprintf(key, sizeof key, "%c%s", "ptg"[kind], name);
    return (struct topic *)map_find(&hub->topics, key);
}

static void release(struct hub *hub, struct topic *topic)
{
    if (--topic->users > 0)
        return;
    map_remove(&hub->topics, &topic->node);
    if (topic->source)
        release(hub, topic->source);
    if (topic->sub)
        evbus_unsubscribe(topic->sub); /* what waits of it in the queue goes, too */
    free(topic);
}

/* With one more user; NULL: evbus_last_error() says why. */
static struct topic *use_topic(struct hub *hub, enum topic_kind kind, const char *name)
{
    struct topic *topic = find_topic(hub, kind, name);
    if (topic) {
        topic->users++;
        return topic;
    }
    size_t length = strlen(name);
    topic = calloc(1, sizeof *topic + length + 2);
    if (!topic)
        return NULL;
    topic->kind = kind;
    topic->users = 1;
    topic->key[0] = "ptg"[kind];
    memcpy(topic->key + 1, name, length);
    if (map_add(&hub->topics, &topic->node, topic->key) != 0) {
        free(topic);
        return NULL;
    }
    if (kind == TOPIC_PATTERN)
        topic->sub = evbus_queue_subscribe(hub->queue, name, NULL, (int64_t)(intptr_t)topic);
    else
        topic->source =
            use_topic(hub, TOPIC_PATTERN, kind == TOPIC_TASK ? tasks_type : general_type);
    if (!topic->sub && !topic->source) {
        release(hub, topic);
        return NULL;
    }
    return topic;
}

/* ---- whether Redis has confirmed a subscription ---- */

static void tell(struct interest *interest, const char *refusal)
{
    if (interest->told)
        return;
    interest->told = true;
    interest->client->kind->joined(interest->client, interest->topic, refusal);
}

static void tell_all(struct topic *topic, const char *refusal)
{
    topic->confirmed = !refusal;
    for (struct interest *interest = topic->first; interest; interest = interest->next)
        tell(interest, refusal);
}

/* While Redis is away this answers at once: the bus reads later what it misses meanwhile. */
static void ask_redis(struct hub *hub, struct topic *topic, struct interest *interest)
{
    struct topic *source = topic->source ? topic->source : topic;
    if (!source->confirmed && evbus_mode(hub->gateway->bus) != EVBUS_MODE_DEGRADED) {
        int rc = evbus_sub_wait(source->sub, 0);
        if (rc == EVBUS_ETIMEDOUT)
            return; /* evbus.subscribed or evbus.refused will tell */
        source->confirmed = rc == 0;
        if (rc != 0) {
            tell(interest, evbus_last_error());
            return;
        }
    }
    tell(interest, NULL);
}

static void on_answer(struct hub *hub, const evbus_event *event, bool is_refused)
{
    const char *pattern = evbus_event_field(event, "pattern");
    const char *reason = is_refused ? evbus_event_field(event, "reason") : NULL;
    struct topic *topic = pattern ? find_topic(hub, TOPIC_PATTERN, pattern) : NULL;
    if (!topic)
        return;
    if (is_refused && !reason)
        reason = "Redis refuses the subscription";
    tell_all(topic, reason);
    for (size_t i = 0; i < hub->topics.size; i++)
        for (struct map_node *node = hub->topics.slots[i]; node; node = node->next)
            if (((struct topic *)node)->source == topic)
                tell_all((struct topic *)node, reason);
}

/* ---- events ---- */

static bool concerns(const struct client *client, const char *pattern)
{
    for (const struct interest *at = client->interests; at; at = at->next_of_client) {
        const struct topic *source = at->topic->source ? at->topic->source : at->topic;
        if (!pattern || strcmp(topic_name(source), pattern) == 0)
            return true;
    }
    return false;
}

static void on_gap(struct hub *hub, const evbus_event *event)
{
    const char *pattern = evbus_event_field(event, "pattern");
    const char *json = evbus_event_data(event, NULL);
    for (struct client *client = hub->gateway->clients; client; client = client->next)
        if (concerns(client, pattern))
            client_send_take(client, client->kind->notice("gap", json ? json : "{}"));
}

static void on_system(struct hub *hub, const evbus_event *event)
{
    const char *type = evbus_event_type(event);
    if (strcmp(type, "evbus.gap") == 0)
        on_gap(hub, event);
    else
        on_answer(hub, event, strcmp(type, "evbus.refused") == 0);
}

/* Each form of the event is made once, when the first client needs it. */
static void deliver(struct topic *topic, const evbus_event *event)
{
    struct message *forms[CLIENT_KINDS] = {NULL};
    snprintf(topic->latest, sizeof topic->latest, "%s", evbus_event_id(event));
    for (struct interest *interest = topic->first; interest; interest = interest->next) {
        const struct client_kind *kind = interest->client->kind;
        if (interest->replay)
            continue;
        if (!forms[kind->index])
            forms[kind->index] = kind->event(interest->client->gateway, topic, event);
        client_send(interest->client, forms[kind->index]);
    }
    for (int i = 0; i < CLIENT_KINDS; i++)
        message_unref(forms[i]);
}

/* The id stands beside the data or in it. */
static const char *task_of(const evbus_event *event)
{
    const char *id = evbus_event_attr(event, task_field);
    return id ? id : evbus_event_field(event, task_field);
}

static void on_event(struct hub *hub, struct topic *topic, const evbus_event *event)
{
    struct topic *part = NULL;
    const char *task;
    if (strcmp(topic_name(topic), tasks_type) == 0 && (task = task_of(event)) != NULL &&
        strlen(task) <= NAME_MOST)
        part = find_topic(hub, TOPIC_TASK, task);
    else if (strcmp(topic_name(topic), general_type) == 0)
        part = find_topic(hub, TOPIC_GENERAL, "");
    deliver(topic, event);
    if (part)
        deliver(part, event);
}

int hub_drain(struct hub *hub)
{
    evbus_event *event;
    int64_t tag;
    int rc = 0;
    for (int i = 0; i < SHARE; i++) {
        rc = evbus_queue_next(hub->queue, 0, &event, &tag);
        if (rc != 1)
            break;
        if (tag) {
            hub->gateway->figures.events_received++;
            on_event(hub, (struct topic *)(intptr_t)tag, event);
        } else {
            on_system(hub, event);
        }
        evbus_event_unref(event);
    }
    replays_read(hub);
    return rc < 0 ? -1 : 0;
}

/* ---- clients ---- */

static struct interest **find_interest(struct client *client, const struct topic *topic)
{
    struct interest **at = &client->interests;
    while (*at && (*at)->topic != topic)
        at = &(*at)->next_of_client;
    return at;
}

struct interest *hub_join(struct hub *hub, struct client *client, enum topic_kind kind,
                          const char *name, const char *position)
{
    struct topic *topic = find_topic(hub, kind, name);
    struct interest *interest = topic ? *find_interest(client, topic) : NULL;
    if (interest) { /* again: only the answer is repeated */
        interest->told = false;
        ask_redis(hub, topic, interest);
        return interest;
    }
    topic = use_topic(hub, kind, name);
    if (!topic)
        return NULL;
    interest = calloc(1, sizeof *interest);
    if (!interest) {
        release(hub, topic);
        return NULL;
    }
    interest->topic = topic;
    interest->client = client;
    interest->next = topic->first;
    interest->link = &topic->first;
    if (interest->next)
        interest->next->link = &interest->next;
    topic->first = interest;
    interest->next_of_client = client->interests;
    client->interests = interest;
    client->interest_count++;
    if (position && replay_start(hub, interest, position) != 0) {
        hub_leave(hub, client, kind, name);
        return NULL;
    }
    ask_redis(hub, topic, interest);
    return interest;
}

static void leave(struct hub *hub, struct interest **at)
{
    struct interest *interest = *at;
    *at = interest->next_of_client;
    interest->client->interest_count--;
    *interest->link = interest->next;
    if (interest->next)
        interest->next->link = interest->link;
    if (interest->replay)
        replay_free(interest->replay);
    release(hub, interest->topic);
    free(interest);
}

bool hub_leave(struct hub *hub, struct client *client, enum topic_kind kind, const char *name)
{
    struct topic *topic = find_topic(hub, kind, name);
    struct interest **at = topic ? find_interest(client, topic) : NULL;
    if (!at || !*at)
        return false;
    leave(hub, at);
    return true;
}

void hub_leave_all(struct hub *hub, struct client *client)
{
    while (client->interests)
        leave(hub, &client->interests);
}
