/* move.c - shows which events a new checkpoint skips or repeats, asks, and moves it. A row gets the
 * members "to", and "skipped" or "repeated". Main thread. */
#include "move.h"
#include "fields.h"
#include "output.h"
#include "print.h"
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PAGE = 1000, PAGE_LEAST = 2 }; /* events; a page repeats the last one of the page before */
enum { POSITION_ROOM = 48, PATTERN_ROOM = 300, QUOTED_ROOM = 1024 };
enum { CLOCK_MARGIN_MS = 1000 }; /* the server's time is an estimate */

struct span { /* a subscription's events between two positions */
    int64_t count;
    evbus_event *first, *last; /* refs */
};

/* ---- the history ---- */

static bool is_after(const char *position, const char *other)
{
    char *end, *other_end;
    uint64_t ms = strtoull(position, &end, 10), other_ms = strtoull(other, &other_end, 10);
    if (ms != other_ms || !*end || !*other_end)
        return ms > other_ms;
    return strtoull(end + 1, NULL, 10) > strtoull(other_end + 1, NULL, 10);
}

/* Lowers `*limit` if the events are too large for one result. NULL: the error is set. */
static evbus_list *read_page(const struct search *search, const char *pattern, const char *since,
                             const char *until, int *limit)
{
    for (;; *limit /= 2) {
        char start[64];
        snprintf(start, sizeof start, "source=redis order=position limit=%d", *limit);
        char *query = search_query(
            start, (const char *const[]){"type", pattern, "since", since, "until", until, NULL});
        evbus_list *list = search_history(search, query, "reading the history");
        free(query);
        if (list || evbus_last_code() != EVBUS_ETOOBIG || *limit / 2 < PAGE_LEAST)
            return list;
    }
}

/* Reads the events after the position `since`, up to the position `until` or, if that is NULL, the
 * end. False: the error is set. */
static bool read_span(const struct search *search, const char *pattern, const char *since,
                      const char *until, struct span *span)
{
    int limit = PAGE;
    for (int64_t before = -1; before < span->count;) {
        const char *end = span->first ? evbus_event_position(span->first) : until;
        evbus_list *list = read_page(search, pattern, since, end, &limit);
        if (!list)
            return false;

        before = span->count;
        for (int i = span->first != NULL; i < evbus_list_count(list); i++) {
            evbus_event *event = evbus_list_at(list, i);
            if (!is_after(evbus_event_position(event), since))
                break;
            evbus_event_unref(span->first);
            span->first = evbus_event_ref(event);
            if (span->count++ == 0)
                span->last = evbus_event_ref(event);
        }
        evbus_list_free(list);
    }
    return true;
}

/* An exact type in the same history as the pattern. Unlike the pattern, it needs no ACL rule of its
 * own. */
static void write_sample_type(const char *pattern, char type[PATTERN_ROOM])
{
    snprintf(type, PATTERN_ROOM, "%s", pattern + (strncmp(pattern, "glob:", 5) == 0 ? 5 : 0));
    for (char *wildcard = type; (wildcard = strpbrk(wildcard, "*>?[]\\")) != NULL;)
        *wildcard = '_';
}

/* A bus that may not use the history reports no position. Returns the error. */
static int fail_without_history(evbus *bus)
{
    char *text = evbus_health_json(bus), message[600];
    json_t *health = text ? json_loads(text, 0, NULL) : NULL;
    const char *refusal = field_text(json_object_get(health, "history"), "reason", NULL);
    int code = refusal ? EVBUS_EDENIED : EVBUS_ENOTSUP;
    snprintf(message, sizeof message, "moving a checkpoint needs the history: %s",
             refusal ? refusal : "set history.enabled=yes");
    json_decref(health);
    evbus_string_free(text);
    return evbus_set_error(code, message);
}

/* Finds the position at which from=WHEN starts, which a resumable subscription reports first. A
 * history query would go by timestamps, which can be much older. False: the error is set. */
static bool resolve_when(const struct move *move, const char *when, const char *pattern,
                         char to[POSITION_ROOM])
{
    char type[PATTERN_ROOM];
    write_sample_type(pattern, type);
    char *options =
        search_query("resumable=yes expired=quiet", (const char *const[]){"from", when, NULL});
    evbus_queue *queue = options ? evbus_queue_open(move->search.bus, "discard=quiet") : NULL;
    evbus_sub *sub = queue ? evbus_queue_subscribe(queue, type, options, 0) : NULL;
    if (queue && !sub && evbus_last_code() == EVBUS_EINVAL)
        evbus_set_error(EVBUS_EINVAL,
                        "WHEN must be next, now, all, an age (10m), a time (2026-01-02T03:04:05Z) "
                        "or a position (1700000000000-0), and PATTERN a valid pattern");

    int rc = sub ? 1 : -1;
    evbus_event *event;
    while (rc == 1 && !*to) {
        if ((rc = evbus_queue_next(queue, move->search.wait_ms, &event, NULL)) != 1)
            break;
        const char *from = evbus_event_field(event, "from");
        bool is_position = strcmp(evbus_event_type(event), "evbus.position") == 0;
        if (is_position && from)
            snprintf(to, POSITION_ROOM, "%s", from);
        else if (is_position)
            rc = fail_without_history(move->search.bus);
        evbus_event_unref(event);
    }

    if (sub)
        evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    free(options);
    if (rc == 0)
        evbus_set_error(EVBUS_ETIMEDOUT,
                        "Redis has not reported a position: check it, or raise --timeout");
    return rc == 1;
}

/* evbus_durable_move() cannot refuse a future WHEN, because it gets the last event that is skipped.
 * False: the error is set. */
static bool check_not_future(const struct move *move, const char *pattern, const char *to)
{
    /* "now" can be the last event, however old it is. An age goes by the server's clock. */
    static const char *const presents[] = {"now", "1ms"};
    for (size_t i = 0; i < sizeof presents / sizeof presents[0]; i++) {
        char now[POSITION_ROOM] = "";
        if (!resolve_when(move, presents[i], pattern, now))
            return false;
        if (strtoull(to, NULL, 10) <= strtoull(now, NULL, 10) + CLOCK_MARGIN_MS)
            return true;
    }
    evbus_set_error(EVBUS_EINVAL, "a checkpoint cannot move into the future: use now");
    return false;
}

/* ---- the preview ---- */

static void print_event(evbus_event *event)
{
    fputs("  ", stdout);
    print_cut(stdout, "%T %t %i %d", event, 2 * print_width(), false);
    putchar('\n');
}

static void print_span(const json_t *row, const struct span *span, bool repeats)
{
    print_text(stdout, field_text(row, "pattern", ""));
    printf(": %s %" PRId64 " event%s after ", repeats ? "repeats" : "skips", span->count,
           span->count == 1 ? "" : "s");
    print_text(stdout, field_text(row, repeats ? "to" : "position", ""));
    putchar('\n');
    print_event(span->first);
    if (span->count > 2)
        puts("  ...");
    if (span->count > 1)
        print_event(span->last);
}

/* A checkpoint moves forward only to the last event that was counted. */
static bool set_target(json_t *row, const struct span *span, const char *to, bool repeats)
{
    const char *target = repeats ? to : evbus_event_position(span->last);
    if (json_object_set_new(row, "to", json_string(target)) == 0 &&
        json_object_set_new(row, repeats ? "repeated" : "skipped", json_integer(span->count)) == 0)
        return true;
    evbus_set_error(EVBUS_ENOMEM, "out of memory");
    return false;
}

/* Adds the target to the row and shows its effect, unless it has none. False: the error is set. */
static bool plan(const struct move *move, json_t *row)
{
    const char *pattern = field_text(row, "pattern", ""), *at = field_text(row, "position", "");
    char to[POSITION_ROOM] = "";
    bool is_next = strcmp(move->when, "next") == 0;
    if (!is_next &&
        !(resolve_when(move, move->when, pattern, to) && check_not_future(move, pattern, to)))
        return false;

    struct span span = {0};
    bool repeats = !is_next && is_after(at, to);
    bool good = repeats ? read_span(&move->search, pattern, to, at, &span)
                        : read_span(&move->search, pattern, at, is_next ? NULL : to, &span);
    if (good && span.count > 0) {
        const struct span affected = is_next ? (struct span){1, span.first, span.first} : span;
        good = set_target(row, &affected, to, repeats);
        if (good && !move->search.cli->json)
            print_span(row, &affected, repeats);
    }
    evbus_event_unref(span.first);
    evbus_event_unref(span.last);
    return good;
}

/* ---- choosing the checkpoints ---- */

static void keep_rows(json_t *rows, const char *key, const char *value) /* NULL: any text */
{
    for (size_t i = json_array_size(rows); i > 0; i--) {
        const char *text = field_text(json_array_get(rows, i - 1), key, NULL);
        if (!text || (value && strcmp(text, value) != 0))
            json_array_remove(rows, i - 1);
    }
}

/* A durable subscription has one checkpoint for any pattern, and Redis records only the last one
 * that was used. With sharding, a name can have several rows, each for one type. True: the
 * patterns differ. */
static bool override_pattern(const struct move *move, json_t *row)
{
    const char *stored = field_text(row, "pattern", move->pattern);
    bool differs = strcmp(stored, move->pattern) != 0;
    if (differs)
        cli_error("%s last subscribed to %s: the checkpoint moves for those events too, but only "
                  "%s is shown and counted",
                  move->name, stored, move->pattern);
    json_object_set_new(row, "pattern", json_string(move->pattern));
    return differs;
}

static int select_checkpoints(const struct move *move, json_t *rows, bool *hides_types)
{
    keep_rows(rows, "name", move->name);
    keep_rows(rows, "position", NULL);
    bool is_single_durable = move->command == &cli_durables && json_array_size(rows) == 1;
    *hides_types =
        is_single_durable && move->pattern && override_pattern(move, json_array_get(rows, 0));
    keep_rows(rows, "pattern", move->pattern);
    if (json_array_size(rows))
        return CLI_OK;

    if (is_single_durable)
        return cli_usage("durables", "Redis has not recorded the pattern of %s: add the PATTERN",
                         move->name);
    cli_error("%s has no checkpoint%s%s: evbus %s lists them", move->name,
              move->pattern ? " for " : "", move->pattern ? move->pattern : "",
              move->command->name);
    return CLI_ERROR;
}

static void warn_of_trimming(const json_t *row)
{
    if (field_is_true(row, "trimmed") && field_number(row, "skipped") > 0)
        cli_error("%s: the history was trimmed past the checkpoint, so the move may skip more "
                  "events than are shown, and the service will get no evbus.gap for them",
                  field_text(row, "pattern", ""));
}

static long long total_of(const json_t *rows, const char *key)
{
    long long total = 0;
    for (size_t i = 0; i < json_array_size(rows); i++)
        total += field_number(json_array_get(rows, i), key);
    return total;
}

/* Ages begin with a number and end with a unit. Unlike times, they have no colon. */
static bool is_age(const char *when)
{
    return isdigit((unsigned char)when[*when == '-']) &&
           isalpha((unsigned char)when[strlen(when) - 1]) && !strchr(when, ':');
}

/* Whoever gives an age usually wants to go back. */
static void warn_of_forward_age(const struct move *move, const json_t *rows)
{
    long long skipped = total_of(rows, "skipped");
    if (skipped > 0 && is_age(move->when))
        cli_error("warning: %s is more than %s behind, so this moves it forward and skips %lld "
                  "unhandled event%s; to handle events again, give a time before its checkpoint",
                  move->name, move->when, skipped, skipped == 1 ? "" : "s");
}

/* Removes the rows that would not change. Returns the exit status. */
static int preview(const struct move *move, json_t *rows)
{
    const struct cli *cli = move->search.cli;
    for (size_t i = 0; i < json_array_size(rows); i++)
        if (!plan(move, json_array_get(rows, i)))
            return cli_fail();
    keep_rows(rows, "to", NULL);
    if (cli->json && !print_json_take(stdout, json_incref(rows)))
        return CLI_ERROR;
    output_flush();
    for (size_t i = 0; i < json_array_size(rows); i++)
        warn_of_trimming(json_array_get(rows, i));
    warn_of_forward_age(move, rows);

    bool is_next = strcmp(move->when, "next") == 0;
    if (evbus_stat(move->search.bus, "decode_errors") > 0) {
        cli_error("some events are too large or malformed, and are not counted: give the tool the "
                  "service's event.max.bytes%s",
                  is_next ? ", or a position instead of next" : "");
        if (is_next) /* it would also pass the next readable event */
            return CLI_ERROR;
    }
    if (is_next && !move->pattern && json_array_size(rows) > 1)
        return cli_usage(move->command->name,
                         "several patterns have a next event: add the PATTERN");
    if (!json_array_size(rows))
        cli_note(cli, "no event would be skipped or repeated, so the checkpoint stays");
    return CLI_OK;
}

/* ---- moving ---- */

/* The text as one word for a shell. */
static const char *quote(const char *text, char out[QUOTED_ROOM])
{
    static const char plain[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-:/";
    if (!text[strspn(text, plain)])
        return text;
    char *end = stpcpy(out, "'");
    for (; *text && end < out + QUOTED_ROOM - sizeof "'\\'''"; text++)
        end = stpcpy(end, *text == '\'' ? "'\\''" : (char[]){*text, '\0'});
    stpcpy(end, "'");
    return out;
}

static const char *end_of_flags(const char *name, const char *pattern)
{
    return *name == '-' || *pattern == '-' ? "-- " : "";
}

static int apply(const struct move *move, const json_t *row)
{
    const char *pattern = field_text(row, "pattern", ""), *at = field_text(row, "position", "");
    char quoted[2][QUOTED_ROOM];
    if (evbus_durable_move(move->search.bus, field_text(row, "kind", ""), move->name, pattern, at,
                           field_text(row, "to", ""), move->holder_ms) < 0)
        return cli_fail();
    cli_note(move->search.cli,
             "moved; to undo, with the same connection options: evbus %s move %s%s %s %s",
             move->command->name, end_of_flags(move->name, pattern), quote(move->name, quoted[0]),
             at, quote(pattern, quoted[1]));
    return CLI_OK;
}

/* The patterns of a leader can move in both directions. Returns the exit status. */
static int confirm(const struct move *move, const json_t *rows, bool hides_types)
{
    const char *command = move->command->name;
    long long skipped = total_of(rows, "skipped"), repeated = total_of(rows, "repeated");
    bool is_partial = hides_types || evbus_stat(move->search.bus, "decode_errors") > 0;
    const char *rest = is_partial ? ", and may affect others that are not shown" : "";
    if (skipped && repeated)
        return cli_confirm(command, "moving %s skips %lld event%s and repeats %lld%s", move->name,
                           skipped, skipped == 1 ? "" : "s", repeated, rest);
    return cli_confirm(command, "moving %s %s %lld event%s%s", move->name,
                       skipped ? "forward skips" : "back repeats", skipped + repeated,
                       skipped + repeated == 1 ? "" : "s", rest);
}

int move_checkpoints(const struct move *move, json_t *rows)
{
    bool hides_types;
    int status = select_checkpoints(move, rows, &hides_types);
    if (status == CLI_OK)
        status = preview(move, rows);
    if (status == CLI_OK && json_array_size(rows) && !move->yes)
        status = confirm(move, rows, hides_types);
    for (size_t i = 0; status == CLI_OK && i < json_array_size(rows); i++)
        status = apply(move, json_array_get(rows, i));
    return status;
}

/* The third process has died although it handled one event at a time. */
void move_advise(const struct cli *cli, const json_t *row)
{
    const char *kind = field_text(row, "kind", ""), *name = field_text(row, "name", "");
    const char *pattern = strcmp(kind, "leader") == 0 ? field_text(row, "pattern", "") : "";
    char quoted[2][QUOTED_ROOM];
    if (field_number(row, "crashes") < 3 || field_number(row, "lag_events") == 0)
        return;
    cli_note(cli,
             "%s: %lld processes in a row have died at its checkpoint; to see the event that "
             "follows: evbus %ss move %s%s next%s%s",
             name, field_number(row, "crashes"), kind, end_of_flags(name, pattern),
             quote(name, quoted[0]), *pattern ? " " : "", quote(pattern, quoted[1]));
}
