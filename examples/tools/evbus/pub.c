/* pub.c - evbus pub: publishes, and waits until Redis has answered. Main thread; reports on the
 * loop. */
#include "attrs.h"
#include "cause.h"
#include "cli.h"
#include "envelopes.h"
#include "input.h"
#include "lost_lines.h"
#include "output.h"
#include "portable.h"
#include "print.h"
#include "progress.h"
#include "scheduled.h"
#include "signals.h"
#include <errno.h>
#include <inttypes.h>
#include <jansson.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { WINDOW = 1024 };
enum {
    CHECK_MS = 1000,       /* between checks of the bus */
    SIGNAL_CHECK_MS = 100, /* while waiting for reports */
    LAST_REPORTS_MS = 1000 /* the wait for them after a signal */
};
enum {
    FLAG_FILE = CLI_OWN,
    FLAG_ENVELOPE,
    FLAG_ID,
    FLAG_BYTES,
    FLAG_BATCH,
    FLAG_CORRELATION,
    FLAG_SOURCE,
    FLAG_ATTR,
    FLAG_ATTR_JSON,
    FLAG_COUNT,
    FLAG_INTERVAL,
    FLAG_DELAY,
    FLAG_WAIT
};

struct pub {
    /* fixed after the flags */
    struct cli *cli;
    evbus *bus;
    const char *type, *file, *id, *correlation, *source;
    struct attrs attrs;
    bool lines, envelope, bytes, wait;
    bool is_single; /* one event: the final message says everything */
    int publish_flags;
    int64_t count, interval_ms, delay_ms, wait_ms;

    int64_t published; /* main thread only */
    int status;
    int64_t line, published_line; /* with -l: the current line, and that of the last event */
    int64_t check_ms;             /* when the bus is checked next */
    int64_t rolled_back;          /* that statistic, as last reported */
    bool is_held;                 /* it was reported that Redis does not accept events */

    pthread_mutex_t lock;
    pthread_cond_t changed;
    int64_t in_flight, lost;      /* under lock */
    int outcome, error;           /* under lock: the last report's */
    int lost_outcome, lost_error; /* under lock: of the first event that was lost */
    char lost_message[512];
    int64_t receivers; /* under lock */

    struct lost_lines lost_lines; /* loop only, until the bus is freed */
    int flush_result;             /* loop only: of the last follow-up */
};

struct line_report {
    struct pub *pub;
    int64_t line; /* without -l: the number of the event */
};

static const struct cli_flag flags[] = {
    {'l', "lines", NULL, "publish one event per line of stdin or --file", NULL},
    {FLAG_FILE, "file", "FILE", "read the data from FILE (- for stdin)", NULL},
    {FLAG_ENVELOPE, "envelope", NULL, "publish complete envelopes or CloudEvents; no TYPE", NULL},
    {FLAG_ID, "id", "ID", "set the event's ID (default: a new UUID)", NULL},
    {FLAG_BYTES, "bytes", NULL, "treat the data as binary, not JSON", NULL},
    {FLAG_BATCH, "batch", NULL, "publish batches, as events of type TYPE.batch", NULL},
    {FLAG_CORRELATION, "correlation", "ID", "set the correlation ID", NULL},
    {FLAG_SOURCE, "source", "NAME", "set the source (default: bus.name)", NULL},
    ATTR_FLAGS(FLAG_ATTR, FLAG_ATTR_JSON),
    {FLAG_COUNT, "count", "N", "publish the event N times", NULL},
    {FLAG_INTERVAL, "interval", "TIME", "pause between events, such as 250ms", NULL},
    {FLAG_DELAY, "delay", "TIME", "schedule the event for later, such as 5m or 2d", NULL},
    {FLAG_WAIT, "wait", NULL, "print each event's outcome, receiver count and ID", NULL},
    {'W', "timeout", "TIME", "time to wait for Redis (default 5s)", NULL},
    {0, NULL, NULL, NULL, NULL},
};

static int take(void *state, int letter, char *value)
{
    struct pub *pub = state;
    switch (letter) {
    case 'l':
        pub->lines = true;
        return 0;
    case FLAG_ENVELOPE:
        pub->envelope = true;
        return 0;
    case FLAG_ID:
        pub->id = value;
        return 0;
    case FLAG_BYTES:
        pub->bytes = true;
        return 0;
    case FLAG_BATCH:
        pub->publish_flags = EVBUS_BATCH;
        return 0;
    case FLAG_WAIT:
        pub->wait = true;
        return 0;
    case FLAG_FILE:
        pub->file = value;
        return 0;
    case FLAG_CORRELATION:
        pub->correlation = value;
        return 0;
    case FLAG_SOURCE:
        pub->source = value;
        return 0;
    case FLAG_ATTR:
    case FLAG_ATTR_JSON:
        return attrs_take(&pub->attrs, value, letter == FLAG_ATTR_JSON);
    case FLAG_COUNT:
        pub->count = cli_number(value);
        if (pub->count < 0)
            cli_error("\"%s\" is not a number", value);
        return pub->count < 0 ? -1 : 0;
    case FLAG_INTERVAL:
        return cli_duration(value, 0, INT64_MAX, &pub->interval_ms);
    case FLAG_DELAY:
        return cli_duration(value, 0, INT64_MAX, &pub->delay_ms);
    default:
        return cli_duration(value, 0, INT64_MAX, &pub->wait_ms);
    }
}

/* ---- reports ---- */

static const char *outcome_name(int outcome)
{
    static const char *const names[] = {"?",       "acked",  "done",   "expired",
                                        "evicted", "failed", "unknown"};
    return names[outcome >= EVBUS_ACKED && outcome <= EVBUS_UNKNOWN ? outcome : 0];
}

/* On the loop. */
static void on_report(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    struct pub *pub = user;
    (void)event;
    pthread_mutex_lock(&pub->lock);
    pub->in_flight--;
    pub->outcome = outcome;
    pub->error = error;
    pub->receivers = receivers;
    if (outcome != EVBUS_ACKED && outcome != EVBUS_LOCAL_DONE && pub->lost++ == 0) {
        pub->lost_outcome = outcome;
        pub->lost_error = error;
        snprintf(pub->lost_message, sizeof pub->lost_message, "%s", evbus_last_error());
    }
    pthread_cond_signal(&pub->changed);
    pthread_mutex_unlock(&pub->lock);
}

/* On the loop. */
static void on_line_report(evbus_event *event, int outcome, int error, int64_t receivers,
                           void *user)
{
    struct line_report *report = user;
    const char *reason = error && error != EVBUS_ECLOSED ? evbus_last_error() : NULL;
    lost_lines_report(&report->pub->lost_lines, report->line, outcome, reason);
    on_report(event, outcome, error, receivers, report->pub);
    free(report);
}

/* On the loop. It takes the place of a follow-up's report. */
static void on_flushed(int result, void *user)
{
    struct pub *pub = user;
    if (result == EVBUS_ETIMEDOUT && evbus_flush_async(pub->bus, on_flushed, pub) == 0)
        return; /* only --timeout ends the wait */
    if (result != 0 && result != EVBUS_ECLOSED && result != pub->flush_result && !pub->is_single)
        cli_error("follow-ups were not confirmed by Redis: %s", evbus_last_error());
    pub->flush_result = result;
    on_report(NULL, result == 0 ? EVBUS_ACKED : EVBUS_FAILED, result, -1, pub);
}

static void report_rollback(struct pub *pub)
{
    int64_t events = evbus_stat(pub->bus, "rolled_back");
    if (events <= pub->rolled_back)
        return;
    pub->rolled_back = events;
    cli_error("Redis has lost up to %" PRId64 " of the events that it had confirmed: use -X "
              "publish.replicas=1 for failovers, and appendfsync always for crashes",
              events);
}

/* While Redis is full or unreachable, events wait in the outbox and get no report. */
static void report_held(struct pub *pub)
{
    pthread_mutex_lock(&pub->lock);
    bool is_waiting = pub->in_flight > 0;
    pthread_mutex_unlock(&pub->lock);
    char *text = is_waiting ? evbus_health_json(pub->bus) : NULL;
    json_t *health = text ? json_loads(text, 0, NULL) : NULL;
    const char *reason = json_string_value(json_object_get(health, "reason"));
    if (reason && !pub->is_held)
        cli_error("events are waiting for Redis: %s", reason);
    pub->is_held = reason != NULL;
    json_decref(health);
    evbus_string_free(text);
}

/* Reports what no delivery report shows. */
static void check_bus(struct pub *pub)
{
    if (cli_now_ms() < pub->check_ms)
        return;
    pub->check_ms = cli_now_ms() + CHECK_MS;
    report_rollback(pub);
    report_held(pub);
}

/* Redis has not acknowledged them for wait_ms. */
static int give_up(struct pub *pub, int64_t waiting)
{
    char why[512];
    int status = cli_why_away(pub->bus, why, sizeof why);
    if (evbus_mode(pub->bus) != EVBUS_MODE_DEGRADED) {
        cli_error("%" PRId64 " event%s unconfirmed after %g s: %s", waiting,
                  waiting == 1 ? "" : "s", (double)pub->wait_ms / 1000, why);
        return CLI_TIMEOUT;
    }
    cli_error("%" PRId64 " event%s may not have been published, because Redis is unreachable: %s",
              waiting, waiting == 1 ? "" : "s", why);
    return status;
}

/* Waits until fewer than `limit` events have no report; each report starts the clock again.
 * CLI_ERROR: a signal has arrived. */
static int wait_below(struct pub *pub, int64_t limit)
{
    int64_t before = -1, until_ms = 0;
    pthread_mutex_lock(&pub->lock);
    while (pub->in_flight >= limit && !signals_end()) {
        int64_t now_ms = cli_now_ms(), look_ms = now_ms + SIGNAL_CHECK_MS;
        if (pub->in_flight != before)
            until_ms = now_ms + pub->wait_ms;
        else if (now_ms >= until_ms)
            break;
        before = pub->in_flight;
        portable_cond_wait(&pub->changed, &pub->lock, until_ms < look_ms ? until_ms : look_ms);
    }
    int64_t waiting = pub->in_flight;
    pthread_mutex_unlock(&pub->lock);
    if (signals_end())
        return CLI_ERROR;
    return waiting < limit ? CLI_OK : give_up(pub, waiting);
}

/* The description of EVBUS_EREMOTE is about requests. */
static const char *error_text(int error)
{
    return error == EVBUS_EREMOTE ? "refused by Redis" : evbus_strerror(error);
}

static void print_report(struct pub *pub, const evbus_event *event)
{
    const char *id = evbus_event_id(event);
    pthread_mutex_lock(&pub->lock);
    int outcome = pub->outcome, error = pub->error;
    int64_t receivers = pub->receivers;
    pthread_mutex_unlock(&pub->lock);
    if (!pub->cli->json) {
        printf("%s", outcome_name(outcome));
        if (error)
            printf(": %s", error_text(error));
        if (receivers == EVBUS_DUPLICATE)
            printf(", duplicate");
        if (receivers >= 0)
            printf(", %" PRId64 " receiver%s", receivers, receivers == 1 ? "" : "s");
        printf("  ");
        print_text(stdout, id);
        putchar('\n');
        return;
    }
    json_t *report = json_pack("{ss ss ss so so}", "type", evbus_event_type(event), "eventId", id,
                               "outcome", outcome_name(outcome), "receivers",
                               receivers >= 0 ? json_integer(receivers) : json_null(), "error",
                               error ? json_string(error_text(error)) : json_null());
    print_json_take(stdout, report);
}

/* ---- publishing ---- */

/* The library keeps a time that it cannot read as an attribute, and uses the current time. */
static evbus_event *parse_envelope(const struct pub *pub, const char *text, size_t length)
{
    int64_t before_us = (int64_t)time(NULL) * 1000000;
    bool is_scheduled;
    evbus_event *event = scheduled_parse(text, length, &is_scheduled);
    if (event && is_scheduled && evbus_event_set_due_us(event, evbus_event_time_us(event)) != 0) {
        evbus_event_unref(event);
        return NULL;
    }
    if (!event || evbus_event_time_us(event) < before_us)
        return event;
    const char *written = evbus_event_attr(event, "timestamp");
    written = written ? written : evbus_event_attr(event, "time");
    if (written)
        cli_note(pub->cli,
                 "event %s gets the current time, and \"%s\" is kept as an attribute: "
                 "write an event's time as in 2026-01-02T03:04:05+01:00",
                 evbus_event_id(event), written);
    return event;
}

static evbus_event *build(struct pub *pub, const char *data, size_t length)
{
    evbus_event *event =
        pub->envelope ? parse_envelope(pub, data, length) : evbus_event_new(pub->type);
    int rc = event ? 0 : -1;
    if (rc == 0 && pub->id)
        rc = evbus_event_set_id(event, pub->id);
    if (rc == 0 && data && !pub->envelope)
        rc = pub->bytes ? evbus_event_set_bytes(event, data, length)
                        : evbus_event_set_json(event, data, length);
    if (rc == 0 && pub->correlation)
        rc = evbus_event_set_correlation(event, pub->correlation);
    if (rc == 0 && pub->source)
        rc = evbus_event_set_source(event, pub->source);
    if (rc == 0 && pub->delay_ms >= 0)
        rc = evbus_event_set_delay(event, pub->delay_ms);
    if (rc == 0)
        rc = attrs_set(&pub->attrs, event);
    if (rc == 0 && !pub->envelope)
        cause_apply(pub->cli, event, pub->correlation);
    if (rc == 0)
        return event;
    evbus_event_unref(event);
    return NULL;
}

/* False: a signal has arrived, or the reader of the reports has gone. Without --wait there is no
 * output, and no reader. */
static bool pause_between(struct pub *pub)
{
    int64_t left_ms = pub->interval_ms;
    do {
        int64_t ms = left_ms < CHECK_MS ? left_ms : CHECK_MS;
        check_bus(pub);
        if (pub->wait && !signals_pause(-1, ms))
            return false;
        if (!pub->wait && ms > 0)
            signals_poll(-1, false, ms);
        left_ms -= ms;
    } while (left_ms > 0 && !signals_end());
    return !signals_end();
}

/* False: a signal has arrived. */
static bool wait_for_input(void *user, int fd)
{
    struct pollfd fds[] = {{.fd = fd, .events = POLLIN}, {.fd = signals_fd(), .events = POLLIN}};
    while (!signals_end() && poll(fds, 2, CHECK_MS) <= 0)
        check_bus(user);
    return !signals_end();
}

static int64_t setting(const struct pub *pub, const char *key)
{
    return cli_number(evbus_config_get(pub->cli->config, key));
}

/* How many events may be in a batch that nothing has closed yet. */
static int64_t batched(const struct pub *pub)
{
    return pub->publish_flags & EVBUS_BATCH ? setting(pub, "batch.events") : 0;
}

/* No more at once than the outbox holds: it would drop what nobody else but this program put in. */
static int64_t window(const struct pub *pub)
{
    int64_t most = setting(pub, "outbox.events"), limit = WINDOW + batched(pub);
    return most > 0 && most < limit ? most : limit;
}

static void nothing(int result, void *user)
{
    (void)result;
    (void)user;
}

/* As wait_below(); where all that waits may be in one batch, that is closed. */
static int wait_for_room(struct pub *pub, int64_t limit)
{
    pthread_mutex_lock(&pub->lock);
    bool full = pub->in_flight >= limit;
    pthread_mutex_unlock(&pub->lock);
    if (full && limit <= batched(pub)) {
        evbus_flush_async(pub->bus, nothing, NULL);
        limit = 1;
    }
    return wait_below(pub, limit);
}

static int submit_with_report(struct pub *pub, evbus_event *event)
{
    if (pub->is_single)
        return evbus_publish_report(pub->bus, event, pub->publish_flags, on_report, pub);
    struct line_report *report = malloc(sizeof *report);
    if (!report) {
        evbus_set_error(EVBUS_ENOMEM, "out of memory");
        return EVBUS_ENOMEM;
    }
    *report = (struct line_report){pub, pub->lines ? pub->line : pub->published + 1};
    int rc = evbus_publish_report(pub->bus, event, pub->publish_flags, on_line_report, report);
    if (rc < 0)
        free(report);
    return rc;
}

/* Backlog limits apply to all events with a report, so a flush confirms a follow-up instead. */
static int submit(struct pub *pub, evbus_event *event)
{
    if (!(pub->publish_flags & EVBUS_FOLLOW_UP))
        return submit_with_report(pub, event);
    int rc = evbus_publish_event(pub->bus, event, pub->publish_flags);
    return rc < 0 ? rc : evbus_flush_async(pub->bus, on_flushed, pub);
}

/* Waits for room while events of this program take it: the outbox may be full by their bytes. 0,
 * EVBUS_E* if the event was refused, or an exit code. */
static int publish_event(struct pub *pub, evbus_event *event)
{
    for (;;) {
        pthread_mutex_lock(&pub->lock);
        int64_t before = pub->in_flight++; /* before the report can come */
        pthread_mutex_unlock(&pub->lock);
        int rc = submit(pub, event);
        if (rc >= 0)
            return 0;
        pthread_mutex_lock(&pub->lock);
        pub->in_flight--;
        pthread_mutex_unlock(&pub->lock);
        if (rc != EVBUS_EFULL || before == 0)
            return rc;
        rc = wait_for_room(pub, before);
        if (rc != CLI_OK)
            return rc;
    }
}

static void tell_refused(struct pub *pub, const char *data, size_t length, int64_t line)
{
    bool is_unparsed = evbus_last_code() == EVBUS_EPARSE;
    bool is_text = data && !pub->bytes && (evbus_last_code() == EVBUS_EINVAL || is_unparsed);
    char where[32] = "";
    if (line)
        snprintf(where, sizeof where, "line %" PRId64 ": ", line);
    cli_error("%s%s%s%s", where, is_unparsed ? "invalid envelope or CloudEvent: " : "",
              evbus_last_error(), is_text ? input_remedy(data, length) : "");
    pub->status = CLI_ERROR;
}

/* `line` is the input's, 0 if it has none. Bad data is told and spoils the exit code only: what
 * stands in the other lines is as good as before. Answers what ends the run. */
static int publish(struct pub *pub, const char *data, size_t length, int64_t line)
{
    int rc = wait_for_room(pub, pub->wait ? 1 : window(pub));
    if (rc != CLI_OK)
        return rc;
    if (pub->published > 0 && !pause_between(pub)) {
        if (!signals_end())
            cli_error("the output was closed or has failed: stopped after %" PRId64 " event%s",
                      pub->published, pub->published == 1 ? "" : "s");
        return CLI_ERROR;
    }
    evbus_event *event = build(pub, data, length);
    rc = event ? publish_event(pub, event) : evbus_last_code();
    if (rc == 0) {
        progress_set(++pub->published);
        pub->published_line = pub->line;
    }
    if (rc == 0 && pub->wait)
        rc = wait_below(pub, 1);
    if (rc == CLI_OK && pub->wait) {
        print_report(pub, event);
        output_flush();
    }
    if (rc < 0)
        tell_refused(pub, data, length, line);
    evbus_event_unref(event);
    return rc < 0 ? CLI_OK : rc;
}

/* Publishes one event --count times, unless it is invalid. */
static int publish_repeatedly(struct pub *pub, const char *data, size_t length, int64_t line)
{
    int64_t before = pub->published;
    int rc = CLI_OK;
    for (int64_t i = 0; rc == CLI_OK && i < pub->count && pub->published - before == i; i++)
        rc = publish(pub, data, length, line);
    return rc;
}

static int refuse_envelopes(struct pub *pub, int64_t line, const char *why)
{
    cli_error("line %" PRId64 ": %s", line, why);
    pub->status = CLI_ERROR;
    return CLI_OK;
}

/* The structure is checked first, so that a truncated file publishes nothing. */
static int publish_envelopes(struct pub *pub, const char *text, size_t length, int64_t line)
{
    struct envelopes list = {.rest = text, .end = text + length, .line = line}, check = list;
    int64_t count = 0;
    int rc = CLI_OK;
    while (envelopes_next(&check))
        count++;
    if (check.error)
        return refuse_envelopes(pub, check.line, check.error);
    if (input_is_blank(text))
        return refuse_envelopes(pub, line, "the input is empty");
    if (count > 1 && pub->id)
        return refuse_envelopes(pub, line, "--id cannot be given to several events");
    while (rc == CLI_OK && envelopes_next(&list))
        rc = publish_repeatedly(pub, list.text, list.length, list.line);
    return rc;
}

/* `line` is 0 if the text is the whole input. */
static int publish_text(struct pub *pub, const char *text, size_t length, int64_t line)
{
    if (pub->envelope && text)
        return publish_envelopes(pub, text, length, line ? line : 1);
    return publish_repeatedly(pub, text, length, line);
}

static int publish_lines(struct pub *pub, struct input_file *input)
{
    int rc = CLI_OK;
    while (rc == CLI_OK && input_line(input)) {
        if (input->length == 0 || (!pub->bytes && input_is_blank(input->text)))
            continue;
        pub->line = input->line;
        rc = publish_text(pub, input->text, input->length, input->line);
    }
    if (rc != CLI_OK || signals_end())
        cli_error("stopped at line %" PRId64 ": nothing after line %" PRId64 " was published",
                  input->line, pub->published_line);
    return rc;
}

/* After a read error, the events that were read before are still sent. */
static int publish_input(struct pub *pub, const char *data)
{
    struct input_file input;
    int rc = CLI_OK;
    if (!input_open(&input, pub->file, pub->bytes))
        return CLI_ERROR;
    if (signals_defer() != 0) {
        cli_error("cannot handle signals: %s", strerror(errno));
        input_close(&input);
        return CLI_ERROR;
    }
    input.wait = wait_for_input;
    input.user = pub;
    if (!pub->envelope) /* one text may hold many envelopes */
        input.data_limit = (size_t)cli_bytes(evbus_config_get(pub->cli->config, "event.max.bytes"));
    bool reads_stdin = pub->file ? strcmp(pub->file, "-") == 0 : pub->lines;
    if (!reads_stdin || !isatty(STDIN_FILENO)) /* else it would overwrite what is typed */
        progress_begin(pub->cli, pub->wait ? PROGRESS_ROWS : PROGRESS_CHANGE, "publishing",
                       pub->lines || pub->envelope ? 0 : pub->count);
    if (pub->lines)
        rc = publish_lines(pub, &input);
    else if (!pub->file)
        rc = publish_text(pub, data, data ? strlen(data) : 0, 0);
    else if (input_all(&input))
        rc = publish_text(pub, input.text, input.length, 0);
    if (input.failed)
        pub->status = CLI_ERROR;
    input_close(&input);
    return rc;
}

/* A flush reports several lost events at once, and leaves out some causes. */
static void count_lost_follow_ups(struct pub *pub)
{
    static const char *const names[] = {"evicted", "expired", "dropped_away", "failed_redis",
                                        "unknown"};
    int64_t lost = 0;
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        lost += evbus_stat(pub->bus, names[i]);
    if (lost > 0 && pub->lost == 0) {
        pub->lost_outcome = EVBUS_UNKNOWN;
        snprintf(pub->lost_message, sizeof pub->lost_message, "%s",
                 "the connection was lost, or the time to live ended");
    }
    pub->lost = lost > pub->lost ? lost : pub->lost;
}

/* After a signal. CLI_OK: every event has its report. */
static int wait_for_last_reports(struct pub *pub)
{
    int64_t until_ms = cli_now_ms() + LAST_REPORTS_MS;
    evbus_flush_async(pub->bus, nothing, NULL); /* closes an open batch */
    pthread_mutex_lock(&pub->lock);
    while (pub->in_flight > 0 && cli_now_ms() < until_ms)
        portable_cond_wait(&pub->changed, &pub->lock, until_ms);
    int status = pub->in_flight > 0 ? CLI_ERROR : CLI_OK;
    pthread_mutex_unlock(&pub->lock);
    return status;
}

static int finish(struct pub *pub, int status)
{
    if (status == CLI_OK)
        status = wait_for_room(pub, 1);
    progress_end();
    if (signals_end())
        status = wait_for_last_reports(pub);
    if (status == CLI_OK && pub->publish_flags & EVBUS_FOLLOW_UP)
        count_lost_follow_ups(pub);
    report_rollback(pub);
    /* As for a flush, a rollback is a failure only with a failover window. */
    if (pub->rolled_back > 0 && evbus_flush(pub->bus, 0) == EVBUS_EREMOTE)
        pub->status = CLI_ERROR;
    evbus_close(pub->bus, 0);
    evbus_free(pub->bus); /* after it no report runs */
    if (pub->publish_flags & EVBUS_FOLLOW_UP && (status != CLI_OK || pub->lost > 0))
        pub->lost_lines = (struct lost_lines){
            .unit = "line", .first = 1, .last = pub->published_line, .may_be_stored = true};
    lost_lines_flush(&pub->lost_lines);
    if (status != CLI_OK && !signals_end())
        return status;
    if (pub->lost == 0)
        return pub->status;
    cli_error("%" PRId64 " of %" PRId64 " events were not confirmed by Redis; first error: %s (%s)",
              pub->lost, pub->published, pub->lost_message, outcome_name(pub->lost_outcome));
    return pub->lost_error == EVBUS_EDENIED ? CLI_REFUSED : CLI_ERROR;
}

static int check_words(struct pub *pub)
{
    struct cli *cli = pub->cli;
    if (pub->envelope && (cli->count > 0 || pub->bytes))
        return cli_usage("pub", "--envelope reads the type and data from --file or standard input: "
                                "it cannot be combined with TYPE, JSON or --bytes");
    if (cli->count < 1 && !pub->envelope)
        return cli_usage("pub",
                         "pub requires a TYPE, or --envelope if the input holds complete events");
    if (pub->id && pub->lines)
        return cli_usage("pub", "--id cannot be combined with -l: all events would have one ID");
    if (pub->id && !pub->id[0])
        return cli_usage("pub", "--id is empty");
    if (cli->count > 2)
        return cli_usage("pub", "unexpected argument \"%s\" (quote the JSON)", cli->words[2]);
    if (cli->count == 2 && (pub->lines || pub->file))
        return cli_usage("pub", "a data argument cannot be combined with -l or --file");
    if (pub->wait && pub->publish_flags & EVBUS_BATCH)
        return cli_usage("pub", "--wait cannot be combined with --batch");
    if (pub->envelope) {
        pub->file = pub->file ? pub->file : "-";
        return CLI_OK;
    }
    pub->type = cli->words[0];
    evbus_event *probe = evbus_event_new(pub->type);
    if (!probe)
        return cli_usage("pub", "%s", evbus_last_error());
    evbus_event_unref(probe);
    return CLI_OK;
}

static int run(struct cli *cli, int argc, char **argv)
{
    struct pub pub = {.cli = cli, .count = 1, .delay_ms = -1, .wait_ms = 5000};
    if (cli_parse(cli, &cli_pub, argc, argv, take, &pub) != 0)
        return cli->status;
    int status = check_words(&pub);
    if (status != CLI_OK)
        return status;
    if (cause_is_job() && !pub.wait && !(pub.publish_flags & EVBUS_BATCH))
        pub.publish_flags |= EVBUS_FOLLOW_UP;
    if (pub.wait)
        pub.publish_flags |= EVBUS_CONFIRM;
    pub.is_single = !pub.lines && !pub.envelope && pub.count == 1;
    pub.lost_lines.unit = pub.lines ? "line" : "event";
    cli_default(cli, "outbox.full", "reject"); /* a refused event can wait for -W */
    pub.bus = cli_open(cli);
    if (!pub.bus)
        return cli->status;
    pthread_mutex_init(&pub.lock, NULL);
    portable_cond_init(&pub.changed);
    status = cli_connect(pub.bus, pub.wait_ms);
    if (status == CLI_OK)
        status = publish_input(&pub, cli->count == 2 ? input_begin(cli->words[1]) : NULL);
    status = finish(&pub, status);
    signals_raise();
    if (pub.published > 0 && cli->count == 1 && !pub.file && !pub.lines && input_is_piped())
        cli_note(cli, "the event has no data, because standard input was not read: use --file - or "
                      "-l to publish it, or </dev/null to ignore it");
    pthread_cond_destroy(&pub.changed);
    pthread_mutex_destroy(&pub.lock);
    return status;
}

const struct cli_command cli_pub = {
    .name = "pub",
    .words = "[FLAG]... TYPE [JSON] | --envelope [--file FILE]",
    .summary = "Publish an event",
    .notes = "The command exits when Redis has acknowledged every event.\n"
             "--envelope reads JSON objects, one after another or in an array, and keeps their\n"
             "type, ID, time and attributes. It schedules events from history --waiting.\n"
             "\n"
             "Examples:\n"
             "  evbus pub task.created '{\"id\":7}'\n"
             "  evbus pub --wait --attr userId=42 user.login\n"
             "  jq -c '.[]' orders.json | evbus pub -l order.imported\n"
             "  evbus pub -l --batch page.viewed <views.jsonl\n"
             "  evbus pub --envelope --file cloudevent.json\n",
    .flags = flags,
    .run = run,
    .connects = true,
};
