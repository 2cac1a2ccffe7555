/* latency_evbus.c - libevbus with its default settings. See latency.h for the words. */
#include "bus.h"
#include "latency.h"

static evbus *bus;

static void connect_bus(void)
{
    bus = open_default_bus();
}

static void note_arrival(const evbus_event *event)
{
    size_t length;
    const char *data = evbus_event_data(event, &length);
    latency_arrived(data, length);
}

static evbus_event *new_event(const char *type, const char *data)
{
    evbus_event *event = evbus_event_new(type);
    must(evbus_event_set_json(event, data, PROBE_DATA), "setting data");
    return event;
}

static int on_event(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)user;
    note_arrival(event);
    return 0;
}

static int on_request(evbus_sub *sub, evbus_event *request, void *user)
{
    (void)sub;
    (void)user;
    evbus_event *reply = new_event("task.echoed", evbus_event_data(request, NULL));
    must(evbus_reply(bus, request, reply), "replying");
    evbus_event_unref(reply);
    return 0;
}

static void subscribe(enum latency_kind kind)
{
    evbus_sub *sub = evbus_subscribe(bus, PROBE_TYPE, kind == LATENCY_JOB ? "group=bench" : NULL,
                                     kind == LATENCY_REQUEST ? on_request : on_event, NULL);
    must(sub ? evbus_sub_wait(sub, WAIT_MS) : -1, "subscribing");
}

static void send_message(enum latency_kind kind, const char *data)
{
    if (kind != LATENCY_REQUEST) {
        must(evbus_publish(bus, PROBE_TYPE, data), "publishing");
        return;
    }
    evbus_event *request = new_event(PROBE_TYPE, data);
    evbus_event *reply = evbus_request(bus, request, WAIT_MS);
    must(reply ? 0 : -1, "requesting");
    note_arrival(reply);
    evbus_event_unref(reply);
    evbus_event_unref(request);
}

int main(int argc, char **argv)
{
    (void)argc;
    resp_clear();
    latency_measure(&(struct latency_system){connect_bus, subscribe, NULL, send_message}, argv + 1);
    evbus_free(bus);
    resp_clear();
    return 0;
}
