/* trace.c - one correlation id's events across services. Main thread. */
#include "trace.h"
#include "cli.h"
#include "input.h"
#include "print.h"
#include "table.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { DEPTH_MOST = 8, INDENT = 2, SOURCE_WIDTH = 12, LEFT_WIDTH = 10 + 1 + 11 + 2 };

/* "12.3 ms", "1.250 s", "2m03s", "1h02m" */
static void span_text(char *out, size_t room, const char *sign, int64_t us)
{
    sign = us < 0 ? "-" : sign; /* the publishers' clocks differ */
    us = llabs(us);
    int64_t seconds = us / 1000000;
    if (us < 1000000)
        snprintf(out, room, "%s%.1f ms", sign, (double)us / 1000);
    else if (seconds < 60)
        snprintf(out, room, "%s%.3f s", sign, (double)us / 1000000);
    else if (seconds < 3600)
        snprintf(out, room, "%s%" PRId64 "m%02" PRId64 "s", sign, seconds / 60, seconds % 60);
    else
        snprintf(out, room, "%s%" PRId64 "h%02" PRId64 "m", sign, seconds / 3600,
                 seconds / 60 % 60);
}

static void print_member(FILE *out, const char *label, const json_t *job, const char *key)
{
    const char *text = json_string_value(json_object_get(job, key));
    if (!text)
        return;
    fputs(label, out);
    print_text(out, text);
}

/* Never cut, because this is what explains a stuck flow. */
static void print_job(FILE *out, const json_t *job)
{
    long long attempts = json_integer_value(json_object_get(job, "attempts"));
    const json_t *next = json_object_get(job, "next_in_ms");
    char duration[TABLE_DURATION];
    fprintf(out, "%*s", LEFT_WIDTH, "");
    print_member(out, "=> ", job, "state");
    if (json_is_true(json_object_get(job, "blocked")))
        fputs(" for its key", out);
    print_member(out, " in group ", job, "group");
    print_member(out, " at ", job, "holder");
    if (attempts > 0)
        fprintf(out, ", %lld attempt%s", attempts, attempts == 1 ? "" : "s");
    table_format_duration(duration, json_integer_value(next));
    if (json_is_integer(next))
        fprintf(out, ", due in %s", duration);
    if (json_is_string(json_object_get(job, "reason")))
        fprintf(out, "\n%*s", LEFT_WIDTH, "");
    print_member(out, "   last failure: ", job, "reason");
    putc('\n', out);
}

static void print_due_time(FILE *out, const struct flow_step *step)
{
    if (step->is_scheduled || step->published_us == evbus_event_time_us(step->event))
        return;
    fprintf(out, "%*s", LEFT_WIDTH, "");
    print_format(out, step->published_us ? "was due at %T" : "due at %T", step->event);
}

static void print_step(FILE *out, const struct flow_step *step, int64_t first_us, int depth,
                       int width)
{
    char since_first[32] = "-", since_cause[32] = "";
    int64_t us = step->published_us;
    int indent = INDENT * (depth < DEPTH_MOST ? depth : DEPTH_MOST);
    if (us)
        span_text(since_first, sizeof since_first, "", us - first_us);
    if (us && step->cause && step->cause->published_us)
        span_text(since_cause, sizeof since_cause, "+", us - step->cause->published_us);
    fprintf(out, "%10s %11s  ", since_first, since_cause);
    print_cut(out, "%s", step->event, SOURCE_WIDTH, true);
    fprintf(out, " %*s", indent, depth ? "\\ " : "");
    print_cut(out, "%t %d", step->event, width - LEFT_WIDTH - SOURCE_WIDTH - 1 - indent, false);
    putc('\n', out);
    print_due_time(out, step);
    for (size_t i = 0; i < json_array_size(step->jobs); i++)
        print_job(out, json_array_get(step->jobs, i));
}

/* Returns the time from which the offsets count, or 0 if no publication is known. */
static int64_t print_heading(FILE *out, const struct flow_step *first)
{
    const struct flow_step *step = first;
    for (int depth = 0; step && !step->published_us;)
        step = flow_next(step, &depth);
    if (!step) {
        print_format(out, "%c", first->event);
        return 0;
    }

    char room[PRINT_TIME_ROOM];
    bool is_early = step->published_us != evbus_event_time_us(step->event);
    print_text(out, evbus_event_correlation(step->event));
    fputs(" from ", out);
    print_text(out, is_early ? print_time_text(room, step->published_us / 1000)
                             : evbus_event_timestamp(step->event));
    fputs(" on\n", out);
    return step->published_us;
}

void trace_print(FILE *out, const struct flow_step *first, int width)
{
    int64_t first_us = print_heading(out, first);
    int depth = 0;
    for (const struct flow_step *step = first; step; step = flow_next(step, &depth))
        print_step(out, step, first_us, depth, width);
}

int trace_read(const char *path, const char *correlation, struct flow *flow)
{
    struct input_file input;
    int bad = 0;
    bool is_open = input_open(&input, path, false);
    while (is_open && input_line(&input)) {
        if (input_is_blank(input.text))
            continue;
        evbus_event *event = evbus_event_from_json(input.text, input.length);
        if (!event) {
            cli_error("line %" PRId64 ": %s%s", input.line, evbus_last_error(),
                      input_remedy(input.text, input.length));
            bad++;
        } else if (strcmp(evbus_event_correlation(event), correlation) == 0) {
            flow_add_event(flow, event, input.text);
        }
        evbus_event_unref(event);
    }
    input_close(&input);
    return input.failed ? -1 : bad;
}
