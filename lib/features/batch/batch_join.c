/*
 * batch_join.c - from a publisher to a batch. Publisher's thread.
 *
 * A member's room is reserved among the outbox's reports, in a bus without Redis too; its batch
 * takes that over (batch.c), so that no limit refuses later what was accepted here.
 */
#include "features/batch/batch_join.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/json.h"
#include "base/pool.h"
#include "event/codec.h"
#include <string.h>

enum { TYPE_MOST = EVB_TYPE_MAX - (int)sizeof EVB_BATCH_SUFFIX + 1 };

/* As deep as its data stands in a batch, for is_too_deep(). */
#define IN_FRONT "[["
#define BEHIND   "]]"

static size_t room_for(size_t guess)
{
    return sizeof(struct evb_batched) + sizeof IN_FRONT + guess + sizeof BEHIND;
}

struct evb_form evb_batch_form(const struct evbus *bus, struct evb_text type)
{
    char batch[EVB_TYPE_MAX + 1];
    size_t suffix = sizeof EVB_BATCH_SUFFIX - 1;
    if (!bus->forms.by_type)
        return bus->forms.most;
    memcpy(batch, type.ptr, type.length);
    memcpy(batch + type.length, EVB_BATCH_SUFFIX, suffix);
    return evb_forms_of(&bus->forms, batch, type.length + suffix);
}

/* Member and text in one block; NULL: no memory, or the guess was too low. `plain`: the text is its
 * data alone. */
static struct evb_batched *encode(evbus_event *event, bool plain, size_t guess)
{
    const size_t start = sizeof(struct evb_batched) + sizeof IN_FRONT - 1;
    struct evb_batched *member = evb_pool_take(room_for(guess), NULL);
    struct evb_buf buf = {
        .data = (char *)member, .length = start, .room = room_for(guess), .fixed = true};
    if (!member)
        return NULL;
    if (!plain)
        evb_codec_write_plain(&buf, event);
    else if (event->data.ptr)
        evb_buf_add(&buf, event->data.ptr, event->data.length);
    else
        evb_buf_text(&buf, "null");
    size_t length = buf.length - start;
    evb_buf_text(&buf, BEHIND);
    if (buf.failed) {
        evb_pool_give(member);
        return NULL;
    }
    *member = (struct evb_batched){.text = buf.data + start, .length = length};
    memcpy(buf.data + sizeof *member, IN_FRONT, sizeof IN_FRONT - 1);
    return member;
}

/* Its data is JSON, and yet would make a batch that readers refuse. */
static bool is_too_deep(const struct evbus *bus, const evbus_event *event,
                        const struct evb_batched *member)
{
    if (bus->check == EVB_CHECK_NEVER || !event->is_json ||
        event->data.length < 2 * (EVB_JSON_DEPTH - EVB_BATCH_LEVELS))
        return false;
    return evb_json_check(member->text - (sizeof IN_FRONT - 1),
                          member->length + sizeof IN_FRONT + sizeof BEHIND - 2, NULL) != NULL;
}

static int check_member(const struct evbus *bus, const evbus_event *event,
                        const struct evb_batched *member)
{
    size_t length = member->length + 1 + evb_batches_of(bus)->open.frame;
    if (length > bus->max_data)
        return evb_fail(EVBUS_ETOOBIG,
                        "a batch of this event alone has %zu bytes of data: event.max.bytes "
                        "allows %zu",
                        length, bus->max_data);
    if (is_too_deep(bus, event, member))
        return evb_fail(EVBUS_EINVAL, "data is nested deeper than %d levels, the most in a batch",
                        EVB_JSON_DEPTH - EVB_BATCH_LEVELS);
    return 0;
}

static int add(struct evbus *bus, evbus_event *event, int flags, struct evb_batched *member)
{
    struct evb_batches *batches = evb_batches_of(bus);
    bool look;
    /* While the bus closes, a batch is due at once: the position of its cause may be saved. */
    int64_t now_ms = evb_clock_mono_ms() - (evb_bus_is_open(bus) ? 0 : batches->open.interval_ms);
    flags &= ~(EVBUS_BATCH | EVBUS_FOLLOW_UP | EVBUS_CONFIRM);
    int rc = evb_accumulator_add(&batches->open, event->type, flags, member, now_ms, &look);
    if (look)
        evb_loop_post(&bus->loop, &batches->look);
    return rc;
}

/* Of a frozen event; `size` bytes are reserved. */
static int encode_and_add(struct evbus *bus, evbus_event *event, int flags, evbus_report_fn report,
                          void *user, size_t size)
{
    struct evb_batched *member = NULL;
    size_t guess = evb_codec_size(event);
    bool plain = evb_batch_form(bus, event->type).plain_batch;
    for (int i = 0; !member && i < 3; i++, guess *= 3) /* quoting may need more */
        member = encode(event, plain, guess);
    if (!member)
        return evb_fail_memory();
    int rc = check_member(bus, event, member);
    member->size = size;
    member->report = report;
    member->user = user;
    member->confirms = flags & EVBUS_CONFIRM;
    member->event = report ? evbus_event_ref(event) : NULL;
    if (rc == 0)
        rc = add(bus, event, flags, member);
    if (rc != 0)
        evb_batched_free(member);
    return rc;
}

int evb_batch_join(struct evbus *bus, evbus_event *event, int flags, evbus_report_fn report,
                   void *user, size_t *needed)
{
    struct evb_account *account = &bus->account;
    size_t guess = evb_codec_size(event);
    size_t size = evb_pool_room(room_for(guess)) + guess; /* it is there while its batch is made */
    int rc = evb_bus_check(bus, false);
    if (rc != 0)
        return rc;
    if (event->type.length > TYPE_MOST)
        return evb_fail(EVBUS_EINVAL,
                        "a type of %u bytes: at most %d, to have \"" EVB_BATCH_SUFFIX "\" after it",
                        event->type.length, TYPE_MOST);
    if (!event->is_json && event->data.ptr && evb_batch_form(bus, event->type).plain_batch)
        return evb_fail(EVBUS_EINVAL, "bytes cannot be in a batch with wire.batch=data: publish "
                                      "them without EVBUS_BATCH");
    if (report)
        size += event->size;
    *needed = size;
    if (!evb_account_admit_report(account, size))
        return evb_account_fail_full(account, size);
    if ((rc = evb_event_freeze(event, bus->node, bus->source)) == 0) {
        if ((rc = encode_and_add(bus, event, flags, report, user, size)) == 0) {
            evb_count(&bus->metrics, EVB_COUNT_batched, 1);
            return EVBUS_SENT_BATCH;
        }
        evb_event_thaw(event);
    }
    evb_account_release_reports(account, 1, size);
    return rc;
}
