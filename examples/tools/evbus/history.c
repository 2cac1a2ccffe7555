/* history.c - evbus history: events that were, or the trace of one correlation id. Main thread. */
#include "cli.h"
#include "print.h"
#include "scheduled.h"
#include "search.h"
#include "trace.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    FLAG_TYPE = CLI_OWN,
    FLAG_LIMIT,
    FLAG_SINCE,
    FLAG_UNTIL,
    FLAG_CORRELATION,
    FLAG_TRACE,
    FLAG_FILE,
    FLAG_ID,
    FLAG_ORDER,
    FLAG_WAITING
};
enum { LIMIT = 50 /* where none is given */ };
enum { TRACE_JOBS = 100000 };

struct history {
    const char *type, *limit, *since, *until, *correlation, *trace, *file, *id, *order;
    int64_t wait_ms;
    bool waiting;
};

static const struct cli_flag flags[] = {
    {FLAG_TYPE, "type", "PATTERN", "select types, such as task.created or 'task.*'", NULL},
    {FLAG_LIMIT, "limit", "N", "print the newest N events (default 50; all with --since)", NULL},
    {FLAG_SINCE, "since", "WHEN", "select events from WHEN on", NULL},
    {FLAG_UNTIL, "until", "WHEN", "select events up to WHEN", NULL},
    {FLAG_ORDER, "order", "ORDER", "time (default), or position to page with --until", NULL},
    {FLAG_ID, "id", "ID", "select the event with this ID", NULL},
    {FLAG_CORRELATION, "correlation", "ID", "select events with this correlation ID", NULL},
    {FLAG_TRACE, "trace", "ID", "print the events and jobs of a correlation ID as a tree", NULL},
    {FLAG_FILE, "file", "FILE", "with --trace: read saved --json output (- for stdin)", NULL},
    {FLAG_WAITING, "waiting", NULL, "list scheduled events instead of past events", NULL},
    {'W', "timeout", "TIME", "time to wait for Redis and for each reply (default 5s)", NULL},
    {0, NULL, NULL, NULL, NULL},
};

static int take(void *state, int letter, char *value)
{
    struct history *history = state;
    const char **const texts[] = {&history->type,  &history->limit,       &history->since,
                                  &history->until, &history->correlation, &history->trace,
                                  &history->file,  &history->id,          &history->order};
    if (letter == FLAG_WAITING) {
        history->waiting = true;
        return 0;
    }
    if (letter != 'W') {
        *texts[letter - CLI_OWN] = value;
        return 0;
    }
    return cli_duration(value, 0, INT32_MAX, &history->wait_ms);
}

/* A process that has just begun has no events of its own: Redis is asked. */
static char *query_text(const struct history *history)
{
    const char *limit = history->trace && !history->limit ? "100000" : history->limit;
    const char *correlation = history->trace ? history->trace : history->correlation;
    return search_query(history->waiting ? "waiting=yes" : "source=redis",
                        (const char *const[]){"id", history->id, "type", history->type, "limit",
                                              limit, "since", history->since, "until",
                                              history->until, "correlation", correlation, "order",
                                              history->order, NULL});
}

static int nothing(const struct cli *cli, const struct history *history)
{
    if (history->trace)
        cli_note(cli, "no events with the correlation id \"%s\"", history->trace);
    else if (history->id && !history->waiting)
        cli_note(
            cli,
            "no events with the ID \"%s\" in the history; --waiting searches the scheduled events",
            history->id);
    else
        cli_note(cli, "no events");
    return CLI_OK;
}

static void print_envelope(const struct history *history, evbus_event *event)
{
    if (history->waiting && !history->file)
        scheduled_print_json(stdout, event);
    else
        print_json(stdout, event);
}

/* A line keeps the event's timestamp, which scripts rely on. */
static void note_early_events(const struct cli *cli, const evbus_list *list)
{
    for (int i = 0; i < evbus_list_count(list); i++) {
        evbus_event *event = evbus_list_at(list, i);
        char text[PRINT_TIME_ROOM];
        int64_t us = flow_publication_us(event);
        if (us == evbus_event_time_us(event) || !print_time_text(text, us / 1000))
            continue;
        cli_note(cli,
                 "%s is a due time, or from a clock that is ahead: the event was published at %s. "
                 "For all such times, see the positions in --json",
                 evbus_event_timestamp(event), text);
        return;
    }
}

/* Oldest first, as a log is read. */
static int print_list(const struct cli *cli, const struct history *history, const evbus_list *list)
{
    int count = evbus_list_count(list);
    for (int i = count - 1; i >= 0; i--) {
        if (cli->json)
            print_envelope(history, evbus_list_at(list, i));
        else
            print_line(stdout, evbus_list_at(list, i), cli->colour);
    }
    if (!cli->json && !history->waiting)
        note_early_events(cli, list);
    bool has_default_limit = count == LIMIT && !history->limit && !history->since;
    if (history->waiting &&
        (history->limit ? count == cli_number(history->limit) : has_default_limit))
        cli_note(cli, "showing the %d due last: raise --limit, or use --until for earlier ones",
                 count);
    else if (has_default_limit)
        cli_note(cli, "showing the newest %d: raise --limit for more", count);
    return count || evbus_list_omitted(list) ? CLI_OK : nothing(cli, history);
}

static bool records_causes(const struct flow *flow)
{
    for (size_t i = 0; i < flow->count; i++)
        if (flow->steps[i].cause || evbus_event_cause_id(flow->steps[i].event))
            return true;
    return false;
}

static int print_flow(const struct cli *cli, const struct history *history, struct flow *flow)
{
    const struct flow_step *first = flow_arrange(flow);
    if (flow->failed) {
        cli_error("out of memory");
        return CLI_ERROR;
    }
    if (!first)
        return nothing(cli, history);
    if (!cli->json)
        trace_print(stdout, first, print_width());
    for (size_t i = 0; cli->json && i < flow->count; i++)
        print_envelope(history, flow->steps[i].event);
    if (!cli->json && flow->count > 1 && !records_causes(flow))
        cli_note(cli,
                 "no event records its cause: if handlers published some of them, check whether "
                 "their services have correlation.inherit=no");
    return CLI_OK;
}

struct tracing {
    struct flow flow;
    bool is_partial; /* flags exclude events, which their jobs must not add again */
};

static bool take_job(json_t *job, void *user)
{
    struct tracing *tracing = user;
    flow_add_job(&tracing->flow, job, !tracing->is_partial);
    return !tracing->flow.failed;
}

/* A user who may read only the history still gets the events. */
static void add_jobs(const struct search *search, const struct history *history,
                     struct tracing *tracing)
{
    char *query = search_query("data=yes", (const char *const[]){"correlation", history->trace,
                                                                 "type", history->type, NULL});
    int64_t count = search_jobs(search, query, TRACE_JOBS, take_job, tracing);
    if (count < 0)
        cli_note(search->cli, "the trace may lack jobs: %s", evbus_last_error());
    else if (count > TRACE_JOBS)
        cli_note(search->cli, "the trace has only the first %d jobs", TRACE_JOBS);
    free(query);
}

static int trace_list(const struct search *search, const struct history *history,
                      const evbus_list *list)
{
    struct tracing tracing = {.is_partial = history->since || history->until || history->id ||
                                            history->limit || history->waiting};
    for (int i = evbus_list_count(list) - 1; i >= 0; i--)
        flow_add_event(&tracing.flow, evbus_list_at(list, i), NULL);
    if (!search->cli->json)
        add_jobs(search, history, &tracing);
    bool is_all_omitted = tracing.flow.count == 0 && evbus_list_omitted(list) > 0;
    int status = is_all_omitted ? CLI_OK : print_flow(search->cli, history, &tracing.flow);
    flow_fini(&tracing.flow);
    return status;
}

/* Asked without waiting first: a query that is wrong needs no Redis to say so. */
static int ask(const struct cli *cli, const struct history *history, evbus *bus, const char *query)
{
    const struct search search = {cli, bus, (int)history->wait_ms};
    evbus_list *list = evbus_history(bus, query, 0);
    if (!list && evbus_last_code() == EVBUS_ETIMEDOUT) {
        int status = cli_connect(bus, history->wait_ms);
        if (status != CLI_OK)
            return status;
        list = search_history(&search, query, "reading the history");
    }
    if (!list)
        return cli_fail();
    int status =
        history->trace ? trace_list(&search, history, list) : print_list(cli, history, list);
    int omitted = evbus_list_omitted(list);
    evbus_list_free(list);
    search_report_omitted(omitted);
    bool is_export = history->waiting && cli->json; /* for pub --envelope */
    return omitted && is_export ? CLI_ERROR : status;
}

static int trace_file(const struct cli *cli, const struct history *history)
{
    struct flow flow = {0};
    int bad = trace_read(history->file, history->trace, &flow);
    int status = bad < 0 ? CLI_ERROR : print_flow(cli, history, &flow);
    flow_fini(&flow);
    return bad ? CLI_ERROR : status;
}

static int run(struct cli *cli, int argc, char **argv)
{
    struct history history = {.wait_ms = 5000};
    if (cli_parse(cli, &cli_history, argc, argv, take, &history) != 0)
        return cli->status;
    if (cli->count > 0)
        return cli_usage("history", "unexpected argument \"%s\": did you mean --type %s?",
                         cli->words[0], cli->words[0]);
    if (history.id && !history.id[0])
        return cli_usage("history", "--id is empty");
    if (history.trace && history.correlation)
        return cli_usage("history", "--trace cannot be combined with --correlation");
    if (history.file && (!history.trace || history.type || history.limit || history.since ||
                         history.until || history.id))
        return cli_usage("history", "--file requires --trace and allows no other filter");
    if (history.file)
        return trace_file(cli, &history);
    char *query = query_text(&history);
    evbus *bus = query ? cli_open(cli) : NULL;
    int status = bus ? ask(cli, &history, bus, query) : query ? cli->status : CLI_ERROR;
    evbus_free(bus);
    free(query);
    return status;
}

const struct cli_command cli_history = {
    .name = "history",
    .words = "[FLAG]...",
    .summary = "Print events from the history, oldest first",
    .notes = "WHEN is an age (10m, 2d), an RFC 3339 time, a history position, or all.\n"
             "\n"
             "Examples:\n"
             "  evbus history --type 'task.*' --since 1h\n"
             "  evbus history --trace 01a1fbfa-311d-778c-92af-a6ba5d7e6473\n"
             "  evbus sub --json '>' >log; evbus history --trace order-7 --file log\n",
    .flags = flags,
    .run = run,
    .connects = true,
    .inspects = true,
};
