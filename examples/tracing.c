/* tracing.c - spans for OpenTelemetry and its like: who caused what, and how long it took. The
 * events carry a traceparent (w3.org/TR/trace-context), so spans of several services fit together. */
#include <evbus.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

enum { DEPTH = 16 };

struct span {
    char trace[33], id[17], parent[17]; /* hexadecimal; parent "": none */
    struct timespec began;
};

/* What this thread is doing: a handler that publishes has two. */
static _Thread_local struct span open_spans[DEPTH];
static _Thread_local int depth;

static void new_id(char *out, size_t bytes)
{
    unsigned char random[16] = {0};
    if (getentropy(random, bytes) != 0)
        random[0] = 1;
    for (size_t i = 0; i < bytes; i++)
        sprintf(out + 2 * i, "%02x", random[i]);
}

/* What is published belongs to what this thread is doing; a handler's call, to the event. */
static void begin(int step, const evbus_event *event)
{
    const char *from = evbus_event_attr(event, "traceparent");
    const struct span *above = depth && step == EVBUS_TRACE_PUBLISH ? &open_spans[depth - 1] : NULL;
    if (depth++ >= DEPTH)
        return;
    struct span *span = &open_spans[depth - 1];
    memset(span, 0, sizeof *span);
    clock_gettime(CLOCK_MONOTONIC, &span->began);
    new_id(span->id, 8);
    if (above) {
        memcpy(span->trace, above->trace, sizeof span->trace);
        memcpy(span->parent, above->id, sizeof span->parent);
    } else if (!from ||
               sscanf(from, "00-%32[0-9a-f]-%16[0-9a-f]", span->trace, span->parent) != 2) {
        new_id(span->trace, 16);
    }
}

static void end(const char *name, const evbus_event *event, int failed)
{
    if (--depth >= DEPTH)
        return;
    const struct span *span = &open_spans[depth];
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    printf("trace %.8s span %.4s parent %.4s  %s %s%s, %.3f ms\n", span->trace, span->id,
           span->parent[0] ? span->parent : "none", name, evbus_event_type(event),
           failed ? " failed" : "",
           (double)(now.tv_sec - span->began.tv_sec) * 1e3 +
               (double)(now.tv_nsec - span->began.tv_nsec) / 1e6);
}

static void on_step(int step, evbus_event *event, int result, void *)
{
    char text[64];
    if (strncmp(evbus_event_type(event), "evbus.", 6) == 0)
        return; /* the bus's own news */
    if (step == EVBUS_TRACE_PUBLISH || step == EVBUS_TRACE_HANDLE)
        begin(step, event);
    if (step == EVBUS_TRACE_PUBLISH && depth <= DEPTH) {
        const struct span *span = &open_spans[depth - 1];
        snprintf(text, sizeof text, "00-%s-%s-01", span->trace, span->id);
        evbus_event_set_attr(event, "traceparent", text);
    }
    if (step == EVBUS_TRACE_PUBLISHED)
        end("publish", event, result < 0);
    if (step == EVBUS_TRACE_HANDLED)
        end("handle", event, result != 0);
}

static int on_order(evbus_sub *, evbus_event *, void *bus)
{
    int rc = evbus_publish(bus, "invoice.created", NULL); /* inherits the order's correlation id */
    return rc < 0 ? rc : 0;
}

static int on_invoice(evbus_sub *, evbus_event *, void *)
{
    return 0;
}

int main(void)
{
    evbus *bus = evbus_open_url("", "log.stderr=yes");
    if (evbus_set_trace(bus, on_step, NULL) < 0) {
        fprintf(stderr, "%s\n", evbus_last_error());
        return 1;
    }
    evbus_sub *orders = evbus_subscribe(bus, "order.paid", "deliver=inline", on_order, bus);
    evbus_sub *invoices = evbus_subscribe(bus, "invoice.*", "deliver=inline", on_invoice, NULL);
    int rc = orders && invoices ? evbus_publish(bus, "order.paid", "{\"id\":7}") : -1;
    rc = rc < 0 ? rc : evbus_close(bus, 30000);
    if (rc < 0)
        fprintf(stderr, "%s\n", evbus_last_error());
    evbus_unsubscribe(orders);
    evbus_unsubscribe(invoices);
    evbus_free(bus);
    return rc < 0;
}
