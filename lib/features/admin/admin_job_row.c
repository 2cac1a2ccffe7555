/*
 * admin_job_row.c - describes one job. Pure; any thread.
 *
 * A reference is the event's type and a space, followed by options that locate the job. The gateway
 * checks a token against that type, so every action must be limited to it.
 */
#include "features/admin/admin_job_row.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/json_write.h"
#include "base/minmax.h"
#include "config/option.h"
#include "event/codec.h"
#include <string.h>

enum { LINE_PLACE = 32 }; /* digits: the ordering key and the event's number (line.lua) */

static void put_option(struct evb_buf *out, const char *name, const char *value)
{
    if (!value || !*value)
        return;
    char *quoted = evbus_quote(value);
    evb_buf_printf(out, " %s=%s", name, quoted ? quoted : "");
    out->failed |= !quoted;
    evb_free(quoted);
}

static void put_ref(struct evb_buf *out, const struct evb_job_row *row)
{
    struct evb_buf ref = {0};
    evb_buf_text(&ref, row->type);
    if (row->state == EVB_JOB_DEAD) {
        put_option(&ref, "letter", row->place);
    } else if (row->state != EVB_JOB_SCHEDULED) {
        put_option(&ref, "group", row->group);
        put_option(&ref, "pattern", strcmp(row->group_type, row->type) ? row->group_type : NULL);
        put_option(&ref, "place", row->place);
    }
    put_option(&ref, "id", row->id);
    evb_json_text(out, "ref", ref.failed ? "" : ref.data);
    out->failed |= ref.failed;
    evb_buf_fini(&ref);
}

/* As a string, so that parsing a page neither rounds the data's numbers nor fails on them. */
static void put_envelope(struct evb_buf *out, const evbus_event *event)
{
    char *envelope = evbus_event_to_json(event);
    evb_json_text_or_null(out, "envelope", envelope);
    out->failed |= !envelope && evbus_last_code() == EVBUS_ENOMEM;
    evb_free(envelope);
}

/* The time from `from_ms` to `to_ms`, or null if either is 0. */
static void put_span(struct evb_buf *out, const char *name, int64_t from_ms, int64_t to_ms)
{
    if (from_ms && to_ms)
        evb_json_integer(out, name, to_ms > from_ms ? to_ms - from_ms : 0);
    else
        evb_json_raw(out, name, "null");
}

/* A position is on the server's clock, and a timestamp on the publisher's. The timestamp of a
 * scheduled event that was run early is its due time. 0: unknown. */
static int64_t published_ms(const struct evb_job_row *row)
{
    struct evb_position at;
    int64_t time_us;
    if (row->position && evb_position_read(row->position, strlen(row->position), &at))
        return at.ms < INT64_MAX ? (int64_t)at.ms : 0;
    if (row->state == EVB_JOB_SCHEDULED || !row->time)
        return 0;
    if (evb_time_read(row->time, strlen(row->time), &time_us) != 0)
        return 0;
    return row->queued_ms ? evb_min(time_us / 1000, row->queued_ms) : time_us / 1000;
}

static bool is_place(const char *text)
{
    struct evb_position entry;
    size_t length = strlen(text);
    return (length == LINE_PLACE && strspn(text, "0123456789abcdef") == length) ||
           evb_position_read(text, length, &entry);
}

static bool is_complete(const struct evb_job_ref *ref)
{
    size_t length = strlen(ref->type);
    if (!ref->group)
        return evb_type_check(ref->type, length) == 0 && (ref->letter || ref->id) &&
               !ref->pattern && !ref->place;
    return evb_pattern_check(ref->type, length) >= 0 && !ref->letter && ref->place &&
           is_place(ref->place) && !strchr(ref->group, ':');
}

const char *evb_job_state_name(enum evb_job_state state)
{
    static const char *const names[] = {"waiting", "in_flight", "retrying",
                                        "dead",    "scheduled", ""};
    return names[state];
}

/* In every format, the correlation id follows the id, type and time, and precedes the rest. */
static const char *end_of_head(const char *envelope)
{
    const char *own = strstr(envelope, ",\"correlationId\":");
    const char *cloud = strstr(envelope, ",\"correlationid\":");
    const char *member = own && (!cloud || own < cloud) ? own : cloud;
    const char *at = member ? strchr(member, ':') + 1 : "";
    if (*at++ != '"')
        return member;
    while (*at && *at != '"')
        at += at[0] == '\\' && at[1] ? 2 : 1;
    return *at ? at + 1 : member;
}

int evb_job_decode(const struct evb_reply *envelope, const char *type, bool whole,
                   evbus_event **event)
{
    const char *why, *end = whole ? NULL : end_of_head(envelope->text);
    struct evb_buf head = {0};
    *event = NULL;
    if (envelope->cut)
        return 0;
    if (end) {
        evb_buf_add(&head, envelope->text, (size_t)(end - envelope->text));
        evb_buf_text(&head, ",\"data\":null}");
    }
    int rc = EVBUS_ENOMEM;
    if (!head.failed)
        rc = evb_codec_read(end ? head.data : envelope->text, end ? head.length : envelope->length,
                            type, type ? strlen(type) : 0, SIZE_MAX,
                            EVB_READ_STORED | (type ? 0 : EVB_READ_TYPE), event, &why);
    evb_buf_fini(&head);
    if (rc != 0)
        *event = NULL;
    return rc == EVBUS_ENOMEM ? evb_fail_memory() : 0;
}

void evb_job_row_write(struct evb_buf *out, const struct evb_job_row *row, int64_t now_ms)
{
    evb_json_begin(out, NULL, '{');
    evb_json_text(out, "id", row->id ? row->id : "");
    evb_json_text(out, "type", row->type);
    evb_json_text(out, "state", evb_job_state_name(row->state));
    evb_json_text_or_null(out, "group", row->group);
    evb_json_text_or_null(out, "group_type", row->group_type);
    evb_json_text_or_null(out, "time", row->time);
    put_span(out, "age_ms", published_ms(row), now_ms);
    evb_json_integer(out, "attempts", row->attempts);
    evb_json_text_or_null(out, "holder", row->holder);
    evb_json_text_or_null(out, "reason", row->reason);
    evb_json_raw(out, "next_at_ms", row->due_ms ? EVB_NUMBER(row->due_ms) : "null");
    put_span(out, "next_in_ms", now_ms, row->due_ms);
    evb_json_bool(out, "blocked", row->state == EVB_JOB_WAITING && !strchr(row->place, '-'));
    put_ref(out, row);
    evb_json_text_or_null(out, "correlation", row->correlation);
    if (row->whole)
        put_envelope(out, row->whole);
    evb_buf_char(out, '}');
}

int evb_job_ref_read(struct evb_job_ref *ref, const char *text, const char *function)
{
    *ref = (struct evb_job_ref){0};
    if (!text)
        return evb_fail(EVBUS_EINVAL, "%s: no job reference (NULL)", function);
    const struct evb_option table[] = {
        {"id", EVB_VALUE_TEXT, NULL, 1, EVB_TEXT_MAX, &ref->id},
        {"letter", EVB_VALUE_TEXT, NULL, 1, EVB_TEXT_MAX, &ref->letter},
        {"group", EVB_VALUE_TEXT, NULL, 1, EVB_TEXT_MAX, &ref->group},
        {"pattern", EVB_VALUE_TEXT, NULL, 1, sizeof ref->type, &ref->pattern},
        {"place", EVB_VALUE_TEXT, NULL, 1, EVB_POSITION_TEXT, &ref->place},
        {NULL, EVB_VALUE_TEXT, NULL, 0, 0, NULL}};
    size_t length = strcspn(text, " ");
    int rc = length < sizeof ref->type ? evb_option_parse("job reference", text + length, table)
                                       : EVBUS_EINVAL;
    if (rc == 0)
        memcpy(ref->type, text, length);
    if (rc == 0 && is_complete(ref))
        return 0;
    evb_job_ref_fini(ref);
    if (rc == EVBUS_ENOMEM)
        return rc;
    return evb_fail(EVBUS_EINVAL,
                    "%s: invalid job reference: use the \"ref\" of a job from evbus_jobs_json()",
                    function);
}

void evb_job_ref_fini(struct evb_job_ref *ref)
{
    evb_free(ref->id);
    evb_free(ref->letter);
    evb_free(ref->group);
    evb_free(ref->pattern);
    evb_free(ref->place);
    *ref = (struct evb_job_ref){0};
}
