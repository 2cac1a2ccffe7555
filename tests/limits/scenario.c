/* scenario.c - see scenario.h. */
#include "limits/scenario.h"
#include "harness/bus.h"
#include "harness/gap.h"
#include "harness/must.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { STALL_MS = 100 * SECOND }; /* longer than the takeover of a job */

atomic_int gap_count;

/* A full link causes absences. Their gaps excuse nothing here, because Redis keeps all events. */
static int on_gap(evbus_sub *sub, evbus_event *gap, void *user)
{
    (void)sub, (void)user;
    printf("gap: %s\n", evbus_event_data(gap, NULL));
    json_t *json = json_loads(evbus_event_data(gap, NULL), 0, NULL);
    gap_count += !gap_read(json).is_absence;
    json_decref(json);
    return 0;
}

evbus *open_bus(const char *url, const char *settings)
{
    log_watch(NULL);
    evbus *bus = evbus_open_url(url, settings);
    must(bus);
    bus_subscribe(bus, "evbus.gap", NULL, on_gap, NULL);
    return bus;
}

int source_try(struct source *source)
{
    char data[LARGE + 1];
    int head = snprintf(data, sizeof data, "{\"source\":%d,\"number\":%d,\"text\":\"",
                        source->index, source->count++);
    memset(data + head, 'x', (size_t)(source->bytes - head));
    memcpy(data + source->bytes - 2, "\"}", 3);
    return evbus_publish(source->bus, source->type, data);
}

void source_publish(struct source *source, int count)
{
    for (int i = 0; i < count; i++)
        if (source_try(source) < 0)
            ck_abort_msg("event %d: %s", source->count, evbus_last_error());
}

void source_publish_during(struct source *source, int count, int ms)
{
    enum { STEP_US = 20000 };
    int64_t start_us = now_us(), total_us = ms * 1000LL;
    int first = source->count;
    for (int64_t passed_us = 0; passed_us < total_us; passed_us = now_us() - start_us) {
        source_publish(source, first + (int)(count * passed_us / total_us) - source->count);
        nap_us(STEP_US);
    }
    source_publish(source, first + count - source->count);
}

void source_publish_flushed(struct source *source, int count)
{
    int step = 8 * MIB / (source->bytes + 1000);
    for (int left = count; left > 0; left -= step) {
        source_publish(source, left < step ? left : step);
        must(evbus_flush(source->bus, -1) == 0);
    }
}

void link_start(struct link *link)
{
    link->act.forget = true;
    link->middle = middle_start();
    snprintf(link->url, sizeof link->url, "redis://127.0.0.1:%d", middle_port(link->middle));
    link_restore(link);
}

void link_cut(struct link *link)
{
    static const struct middle_act closed = {.kind = MIDDLE_ANSWER, .says = "", .forget = true};
    middle_become(link->middle, &closed, NULL);
}

void link_restore(struct link *link)
{
    middle_become(link->middle, &link->act, NULL);
}

int number_of_event(const evbus_event *event)
{
    return atoi(evbus_event_field(event, "number"));
}

/* A sleep ends late, so the following ones are shortened. */
void tally_work(struct tally *tally)
{
    int64_t start_us = now_us();
    if (tally->overslept_us < tally->handler_us)
        nap_us(tally->handler_us - tally->overslept_us);
    tally->overslept_us += now_us() - start_us - tally->handler_us;
}

int tally_handle(evbus_sub *sub, evbus_event *event, void *user)
{
    struct tally *tally = user;
    int *next = &tally->next[atoi(evbus_event_field(event, "source"))];
    (void)sub;
    tally_work(tally);
    tally->misplaced += number_of_event(event) != *next;
    *next = number_of_event(event) + 1;
    tally->handled++;
    return 0;
}

void tally_expect(struct tally *tally, int count)
{
    int64_t progress_us = now_us();
    int seen = 0;
    while (seen < count && !gap_count && !tally->misplaced &&
           now_us() - progress_us < STALL_MS * 1000LL) {
        nap_us(100000);
        if (tally->handled > seen)
            progress_us = now_us();
        seen = tally->handled;
    }
    ck_assert_msg(tally->handled == count && !tally->misplaced && !gap_count,
                  "%d of %d events were handled, %d out of sequence, with %d gaps%s",
                  tally->handled, count, tally->misplaced, gap_count, log_tail());
}
