/* hello.c - one subscriber and one event. It uses Redis only if the environment names one. */
#include <evbus.h>
#include <stdio.h>

static int on_task(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    const char *id = evbus_event_field(event, "id");
    printf("%s %s\n", evbus_event_type(event), id ? id : "without an id");
    return 0;
}

static int fail(void)
{
    fprintf(stderr, "%s\n", evbus_last_error());
    return 1;
}

int main(void)
{
    evbus *bus = evbus_default(); /* reads EVBUS_REDIS_URL and other settings */
    evbus_sub *sub = evbus_subscribe(bus, "task.*", NULL, on_task, NULL);
    if (!sub)
        return fail();

    int status = 0;
    if (evbus_publish(bus, "task.created", "{\"id\":7}") < 0)
        status = fail();

    if (evbus_close(bus, 3000) < 0) /* waits for the handler, and for Redis if one is configured */
        status = fail();
    evbus_unsubscribe(sub); /* waits for the handler even if closing has timed out */
    evbus_free(bus);
    return status;
}
