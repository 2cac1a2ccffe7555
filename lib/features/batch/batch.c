/*
 * batch.c - what becomes of batches: closed by number, bytes, interval or a flush, a batch is
 * published as one event <type>.batch, always by the loop and in the order of closing. Those who
 * asked about its members are told.
 */
#include "base/alloc.h"
#include "base/clock.h"
#include "base/drop.h"
#include "base/err.h"
#include "base/json.h"
#include "base/rand.h"
#include "bus/publish.h"
#include "features/batch/batch_join.h"
#include <stdio.h>
#include <string.h>

static const enum evb_counter trigger_counter[] = {
    [EVB_BATCH_BY_SIZE] = EVB_COUNT_batches_size,
    [EVB_BATCH_BY_BYTES] = EVB_COUNT_batches_bytes,
    [EVB_BATCH_BY_INTERVAL] = EVB_COUNT_batches_interval,
    [EVB_BATCH_BY_FLUSH] = EVB_COUNT_batches_flush,
};

/* ---- reports ---- */

/* The members' reports are the batch's; each finds the sentence of an error. Inside a callback. */
static void tell_members(struct evb_batch *batch, int outcome, int error, int64_t receivers)
{
    char why[512];
    snprintf(why, sizeof why, "%s", evbus_last_error());
    for (struct evb_batched *member = batch->first; member; member = member->next) {
        if (error)
            evb_fail(error, "%s", why);
        if (member->report)
            member->report(member->event, outcome, error, receivers, member->user);
    }
    evb_batch_free(batch);
}

static void on_report(evbus_event *event, int outcome, int error, int64_t receivers, void *batch)
{
    (void)event;
    tell_members(batch, outcome, error, receivers);
}

/* It could not be published: memory ran out, or Redis is away and nothing is kept for it. */
static void drop(struct evbus *bus, struct evb_batch *batch, uint32_t silent, int rc)
{
    struct evb_text members = evb_batch_type(batch);
    char type[EVB_TYPE_MAX + sizeof EVB_BATCH_SUFFIX];
    snprintf(type, sizeof type, "%.*s" EVB_BATCH_SUFFIX, (int)members.length, members.ptr);
    evb_drop(&bus->metrics,
             &(struct evb_drop){EVB_DROP_BATCH, batch->count, .reported = batch->count - silent,
                                .detail = evbus_last_error(),
                                .type = batch->flags & EVBUS_LOCAL_ONLY ? NULL : type});
    evb_account_lose(&bus->account, silent, rc);
    if (evb_metrics_is_muted(&bus->metrics))
        return;

    struct evb_thread *thread = evb_callback_enter();
    if (rc == EVBUS_EAWAY)
        tell_members(batch, EVBUS_EVICTED, EVBUS_EFULL, -1);
    else
        tell_members(batch, EVBUS_FAILED, rc, -1);
    evb_callback_leave(thread);
}

/* ---- publishing ---- */

/* With plain data, members do not say where they come from: the batch does. NULL: no memory. */
static char *make_tail(const struct evbus *bus)
{
    struct evb_buf tail = {0};
    uint8_t random[16];
    char id[EVB_ID_TEXT];
    evb_rand_bytes(random, sizeof random);
    random[6] = (uint8_t)(0x40 | (random[6] & 0x0f)); /* UUIDv4: RFC 9562 section 5.4 */
    random[8] = (uint8_t)(0x80 | (random[8] & 0x3f));
    evb_uuid_write(random, id);
    evb_buf_printf(&tail, ",\"batchId\":\"%s\",\"sourceService\":", id);
    evb_json_quote(&tail, bus->source, strlen(bus->source));
    return evb_buf_take(&tail);
}

static evbus_event *event_of(const struct evbus *bus, const struct evb_batch *batch)
{
    char type[EVB_TYPE_MAX + 1];
    struct evb_text of = evb_batch_type(batch), tail = {"", 0};
    size_t suffix = sizeof EVB_BATCH_SUFFIX - 1;
    char *made = NULL;
    if (evb_batch_form(bus, of).plain_batch) {
        if (!(made = make_tail(bus)))
            return NULL;
        tail = (struct evb_text){made, (uint32_t)strlen(made)};
    }
    memcpy(type, of.ptr, of.length);
    memcpy(type + of.length, EVB_BATCH_SUFFIX, suffix);
    evbus_event *event =
        evb_event_make_room(type, of.length + suffix, evb_batch_length(batch, tail));
    if (event)
        evb_batch_write(batch, tail, (char *)event->data.ptr);
    evb_free(made);
    return event;
}

static uint32_t count_members(const struct evb_batch *batch)
{
    uint32_t count = 0;
    for (const struct evb_batched *member = batch->first; member; member = member->next)
        count++;
    return count;
}

static int flags_of(const struct evb_batch *batch)
{
    for (const struct evb_batched *member = batch->first; member; member = member->next)
        if (member->confirms)
            return batch->flags | EVBUS_CONFIRM;
    return batch->flags;
}

/* What its members had reserved is given back when the batch has its own. */
static void publish_batch(struct evbus *bus, struct evb_batch *batch)
{
    struct evb_publish_extra extra = {.promised = true};
    struct evb_publish publish = {.extra = &extra};
    int64_t count = batch->count;
    size_t reserved = batch->size;
    evbus_event *event = event_of(bus, batch);
    evb_batches_of(bus)->any = true;
    evb_count(&bus->metrics, trigger_counter[batch->trigger], 1);
    size_t kept = evb_batch_keep_asking(batch);
    extra.silent = (uint32_t)count - count_members(batch);
    if (batch->first) {
        publish.report = on_report;
        publish.user = batch;
        extra.report_bytes =
            event && kept > event->size ? kept - event->size : 0; /* both count the batch */
    }
    int rc = event ? evb_publish_batch(bus, event, flags_of(batch), &publish) : EVBUS_ENOMEM;
    evb_account_release_reports(&bus->account, count, reserved);
    if (rc < 0)
        drop(bus, batch, extra.silent, rc);
    else if (!publish.report)
        evb_batch_free(batch);
    evbus_event_unref(event);
}

/* Closes the open ones, and publishes what is closed. */
static void publish_all(struct evbus *bus, bool last)
{
    struct evb_accumulator *open = &evb_batches_of(bus)->open;
    struct evb_batch *batch;
    size_t count = evb_accumulator_close(open, last);
    while (count-- > 0 && (batch = evb_accumulator_take(open)))
        publish_batch(bus, batch);
}

static void clear(struct evbus *bus)
{
    struct evb_accumulator *open = &evb_batches_of(bus)->open;
    struct evb_batch *batch;
    size_t count = evb_accumulator_close(open, false);
    while (count-- > 0 && (batch = evb_accumulator_take(open))) {
        int64_t events = batch->count;
        evb_account_release_reports(&bus->account, events, batch->size);
        evb_batch_keep_asking(batch);
        drop(bus, batch, (uint32_t)events - count_members(batch),
             evb_fail(EVBUS_ECLOSED, "a test has cleared the store"));
    }
}

static bool flush(struct evbus *bus)
{
    publish_all(bus, false);
    return evb_batches_of(bus)->any;
}

/* A batch that work in progress has filled is work for its local handlers. */
static bool close_batches(struct evbus *bus, enum evb_close_phase phase)
{
    if (phase == EVB_CLOSE_FAIL)
        publish_all(bus, true);
    return phase != EVB_CLOSE_CALLS || atomic_load(&evb_batches_of(bus)->open.waiting) == 0;
}

/* ---- the look ---- */

static void look(struct evb_batches *batches, bool told)
{
    struct evb_loop *loop = &batches->bus->loop;
    struct evb_batch *batch;
    int64_t now_ms = evb_clock_mono_ms();
    int64_t next_ms = evb_accumulator_due(&batches->open, now_ms, told);
    evb_timer_stop(&batches->timer);
    if (next_ms != INT64_MAX)
        evb_timer_within(&batches->timer, next_ms - now_ms);
    while (!evb_loop_is_late(loop) && (batch = evb_accumulator_take(&batches->open)))
        publish_batch(batches->bus, batch);
    if (evb_accumulator_is_left(&batches->open))
        evb_loop_post(loop, &batches->look);
}

static void look_job(struct evb_job *job)
{
    look(evb_container(job, struct evb_batches, look), true);
}

static void on_timer(void *user)
{
    look(user, false);
}

static int open_batches(struct evbus *bus)
{
    struct evb_batches *batches = evb_batches_of(bus);
    struct evb_accumulator *open = &batches->open;
    int64_t bytes = evb_config_number(bus->config, EVB_CFG_BATCH_BYTES);
    evb_accumulator_init(open);
    open->max_events = evb_config_number(bus->config, EVB_CFG_BATCH_EVENTS);
    open->interval_ms = evb_config_number(bus->config, EVB_CFG_BATCH_INTERVAL);
    open->max_length = (size_t)bytes < bus->max_data ? (size_t)bytes : bus->max_data;
    if (bus->forms.most.plain_batch || bus->forms.by_type) {
        char *tail = make_tail(bus);
        if (!tail)
            return evb_fail_memory();
        open->frame += strlen(tail);
        evb_free(tail);
    }
    batches->bus = bus;
    batches->look.run = look_job;
    return evb_timer_init(&batches->timer, &bus->loop, on_timer, batches);
}

static void free_batches(struct evbus *bus)
{
    struct evb_batches *batches = evb_batches_of(bus);
    evb_timer_fini(&batches->timer);
    evb_accumulator_fini(&batches->open);
}

static int64_t events_waiting(const struct evbus *bus)
{
    return atomic_load(&evb_batches_of(bus)->open.waiting);
}

static const struct evb_gauge gauges[] = {{"batch_events", events_waiting}, {NULL, NULL}};

const struct evb_feature evb_feature_batch = {.state = sizeof(struct evb_batches),
                                              .gauges = gauges,
                                              .open = open_batches,
                                              .batch = evb_batch_join,
                                              .flush = flush,
                                              .clear = clear,
                                              .close = close_batches,
                                              .free = free_batches};
