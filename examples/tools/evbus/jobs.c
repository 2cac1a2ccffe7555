/* jobs.c - evbus jobs: lists jobs, finds one by its id, runs it now or removes it. Main thread. */
#include "cli.h"
#include "fields.h"
#include "output.h"
#include "print.h"
#include "search.h"
#include "table.h"
#include <errno.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { FLAG_TYPE = CLI_OWN, FLAG_GROUP, FLAG_STATE, FLAG_ID, FLAG_CORRELATION, FLAG_LIMIT };
enum { CONNECT_MS = 5000, LIMIT = 50 };

struct jobs {
    const char *type, *group, *state, *id, *correlation;
    int64_t limit;
    int64_t wait_ms;
    const struct cli *cli;
    evbus *bus;
};

static const struct cli_flag flags[] = {
    {FLAG_TYPE, "type", "PATTERN", "select by event type, such as 'order.>'", NULL},
    {FLAG_GROUP, "group", "NAME", "select by consumer group", NULL},
    {FLAG_STATE, "state", "STATE", "waiting, in_flight, retrying, dead or scheduled", NULL},
    {FLAG_ID, "id", "ID", "search for the jobs of the event with this ID", NULL},
    {FLAG_CORRELATION, "correlation", "ID", "search for the jobs with this correlation ID", NULL},
    {FLAG_LIMIT, "limit", "N", "list at most N jobs (default 50)", NULL},
    {'W', "timeout", "TIME", "time to wait for Redis and for each reply (default 5s)", NULL},
    {0, NULL, NULL, NULL, NULL},
};

static int take(void *state, int letter, char *value)
{
    struct jobs *jobs = state;
    const char **const texts[] = {&jobs->type, &jobs->group, &jobs->state, &jobs->id,
                                  &jobs->correlation};
    if (letter == 'W')
        return cli_duration(value, 1, INT32_MAX, &jobs->wait_ms);
    if (letter != FLAG_LIMIT) {
        *texts[letter - CLI_OWN] = value;
        return 0;
    }
    if ((jobs->limit = cli_number(value)) > 0)
        return 0;
    cli_error("--limit requires a number from 1 on, not \"%s\"", value);
    return -1;
}

/* An empty text also becomes "-". */
static const char *text_or_dash(const json_t *job, const char *key)
{
    const char *text = field_text(job, key, "");
    return *text ? text : "-";
}

/* ---- finding ---- */

static bool collect(json_t *job, void *found)
{
    if (json_array_append(found, job) == 0)
        return true;
    output_fail(ENOMEM);
    return false;
}

/* The envelope is inserted as text, so that its numbers keep their digits. */
static bool print_job(json_t *job, void *)
{
    json_t *envelope = json_incref(json_object_get(job, "envelope"));
    json_object_del(job, "envelope");
    char *members = json_dumps(job, JSON_COMPACT | JSON_EMBED), *line;
    bool is_built =
        members && asprintf(&line, "{%s,\"event\":%s}", members,
                            json_is_string(envelope) ? json_string_value(envelope) : "null") >= 0;
    if (is_built) {
        print_json_text(stdout, line);
        free(line);
    } else {
        output_fail(ENOMEM);
    }
    free(members);
    json_decref(envelope);
    return is_built && !ferror(stdout);
}

struct listing {
    search_job_fn fn;
    json_t *found;
    bool wants_events;
    int64_t omitted; /* jobs whose event is missing */
};

/* A dead letter that is too large for the connection has neither an ID nor a group. */
static bool is_unread_letter(const json_t *job)
{
    return !*field_text(job, "id", "") && strcmp(text_or_dash(job, "state"), "dead") == 0 &&
           !field_text(job, "group", NULL);
}

static bool take_job(json_t *job, void *user)
{
    struct listing *listing = user;
    bool lacks_event = *field_text(job, "id", "") && !field_text(job, "envelope", NULL);
    listing->omitted += is_unread_letter(job) || (listing->wants_events && lacks_event);
    return listing->fn(job, listing->found);
}

/* Adds the jobs to `found`, except that a JSON listing prints them instead. See search_jobs(). */
static int64_t find(const struct jobs *jobs, json_t *found)
{
    const struct cli *cli = jobs->cli;
    struct listing listing = {.fn = cli->inspects && cli->json ? print_job : collect,
                              .found = found,
                              .wants_events = cli->inspects && (cli->json || jobs->id)};
    char *query = search_query(listing.wants_events ? "data=yes" : "",
                               (const char *const[]){"type", jobs->type, "group", jobs->group,
                                                     "state", jobs->state, "id", jobs->id,
                                                     "correlation", jobs->correlation, NULL});
    int64_t count = search_jobs(&(struct search){cli, jobs->bus, (int)jobs->wait_ms}, query,
                                jobs->limit, take_job, &listing);
    free(query);
    search_report_omitted(listing.omitted);
    return count;
}

/* ---- a job that is in no queue ---- */

/* When Redis stored the event. The timestamp of a scheduled event that was run early is later. */
static const char *stored_at(const evbus_event *event, char text[PRINT_TIME_ROOM])
{
    const char *position = evbus_event_position(event);
    const char *time = print_time_text(text, position ? strtoll(position, NULL, 10) : 0);
    return time ? time : evbus_event_timestamp(event);
}

static bool precedes(const char *position, const char *other)
{
    unsigned long long ms, n, other_ms, other_n;
    return sscanf(position, "%llu-%llu", &ms, &n) == 2 && other &&
           sscanf(other, "%llu-%llu", &other_ms, &other_n) == 2 &&
           (ms < other_ms || (ms == other_ms && n < other_n));
}

/* `event` NULL: one that the history no longer has. */
static bool may_hold(const json_t *durable, const evbus_event *event)
{
    if (!event)
        return field_is_true(durable, "trimmed");
    return evbus_pattern_matches(text_or_dash(durable, "pattern"), evbus_event_type(event)) == 1 &&
           precedes(text_or_dash(durable, "position"), evbus_event_position(event));
}

/* The durable subscriptions and leaders that may hold the event. NULL: unknown. */
static json_t *find_pending(const struct jobs *jobs, const evbus_event *event)
{
    char *text = evbus_durables_quick_json(jobs->bus, (int)jobs->wait_ms);
    json_t *rows = text ? json_loads(text, 0, NULL) : NULL;
    if (!text)
        cli_note(jobs->cli, "%s", evbus_last_error());
    evbus_string_free(text);
    for (size_t i = json_array_size(rows); i > 0; i--)
        if (!may_hold(json_array_get(rows, i - 1), event))
            json_array_remove(rows, i - 1);
    return rows;
}

static void print_pending(const json_t *pending)
{
    if (!pending)
        puts(" is in no group's queue, but a durable subscription or leader may still need it.");
    else if (json_array_size(pending) == 0)
        puts(" is not in any queue of a group, and no checkpoint is known to be before it.");
    else
        puts(" is in no group's queue, but these checkpoints have not passed it:");
    for (size_t i = 0; i < json_array_size(pending); i++) {
        printf("  %s ", text_or_dash(json_array_get(pending, i), "kind"));
        print_text(stdout, text_or_dash(json_array_get(pending, i), "name"));
        putchar('\n');
    }
}

static void print_stored(const struct jobs *jobs, const evbus_event *event)
{
    char room[PRINT_TIME_ROOM];
    const char *time = stored_at(event, room);
    json_t *pending = find_pending(jobs, event);
    if (jobs->cli->json) {
        print_json_take(stdout, json_pack("{s:s, s:s, s:s, s:s, s:o?}", "id", evbus_event_id(event),
                                          "type", evbus_event_type(event), "state", "none",
                                          "published", time, "pending", pending));
        return;
    }
    print_text(stdout, jobs->id);
    print_pending(pending);
    json_decref(pending);
    printf("According to the history, it was published at %s as ", time);
    print_text(stdout, evbus_event_type(event));
    puts(".");
}

static void print_unknown(const struct jobs *jobs)
{
    cli_error(
        "%s is neither in a queue nor in the history: it was never published, was cancelled, "
        "or is no longer stored. A durable subscription or leader may still hold it in memory",
        jobs->id);
    json_t *pending = find_pending(jobs, NULL);
    for (size_t i = 0; i < json_array_size(pending); i++) {
        const json_t *row = json_array_get(pending, i);
        cli_note(jobs->cli, "%s %s (%s) has not passed some events that are no longer stored",
                 text_or_dash(row, "kind"), text_or_dash(row, "name"),
                 text_or_dash(row, "pattern"));
    }
    json_decref(pending);
}

/* Only a search of all groups and states shows that a job is in no queue. */
static int report_absence(const struct jobs *jobs)
{
    if (jobs->group || jobs->state || jobs->correlation || !jobs->cli->inspects) {
        cli_error("no selected job has the ID %s: evbus jobs --id ID searches all queues and the "
                  "history",
                  jobs->id);
        return CLI_ERROR;
    }
    char *query = search_query("source=redis order=position limit=1",
                               (const char *const[]){"type", jobs->type, "id", jobs->id, NULL});
    evbus_list *list = search_history(&(struct search){jobs->cli, jobs->bus, (int)jobs->wait_ms},
                                      query, "searching the history");
    free(query);
    if (!list) {
        cli_error("%s is not in any queue, and the history could not be searched", jobs->id);
        return cli_fail();
    }
    bool is_known = evbus_list_count(list) > 0;
    if (is_known)
        print_stored(jobs, evbus_list_at(list, 0));
    else if (evbus_list_omitted(list) > 0)
        cli_error("%s is not in any queue, and its event in the history exceeds "
                  "event.max.bytes: " SEARCH_SIZE_ADVICE,
                  jobs->id);
    else
        print_unknown(jobs);
    evbus_list_free(list);
    return is_known ? CLI_OK : CLI_ERROR;
}

/* ---- listing ---- */

static void add_duration(json_t *cells, const json_t *job, const char *key)
{
    const json_t *ms = json_object_get(job, key);
    if (json_is_integer(ms))
        table_add_duration(cells, json_integer_value(ms));
    else
        table_add_cell(cells, "-");
}

static void print_table(const json_t *found)
{
    json_t *table = table_new("ID TYPE GROUP STATE AGE ATTEMPTS NEXT HOLDER REASON");
    for (size_t i = 0; i < json_array_size(found); i++) {
        const json_t *job = json_array_get(found, i);
        json_t *cells = table_add_row(table);
        table_add_cell(cells, "%s", text_or_dash(job, "id"));
        table_add_cell(cells, "%s", text_or_dash(job, "type"));
        table_add_cell(cells, "%s", text_or_dash(job, "group"));
        table_add_cell(cells, "%s%s", text_or_dash(job, "state"),
                       field_is_true(job, "blocked") ? " for its key" : "");
        add_duration(cells, job, "age_ms");
        table_add_cell(cells, "%lld", field_number(job, "attempts"));
        add_duration(cells, job, "next_in_ms");
        table_add_cell(cells, "%s", text_or_dash(job, "holder"));
        table_add_cell(cells, "%s", text_or_dash(job, "reason"));
    }
    table_print(table, "", "llllrrrll");
}

/* The groups' copies of one event are printed once. */
static void print_events(const json_t *found)
{
    const char *previous = "";
    for (size_t i = 0; i < json_array_size(found); i++) {
        const char *envelope = text_or_dash(json_array_get(found, i), "envelope");
        evbus_event *event = evbus_event_from_json(envelope, strlen(envelope));
        if (event && strcmp(envelope, previous) != 0)
            print_format(stdout, "\n%t from %s, correlation ID %c\n%d", event);
        evbus_event_unref(event);
        previous = envelope;
    }
}

static void print_list(const struct jobs *jobs, const json_t *found, int64_t count)
{
    if (json_array_size(found))
        print_table(found);
    if (jobs->id)
        print_events(found);
    output_flush();
    if (count > jobs->limit)
        cli_note(jobs->cli,
                 "these are the first %lld jobs: raise --limit, or select with --type, "
                 "--group or --state",
                 (long long)jobs->limit);
    else if (count == 0)
        cli_note(jobs->cli, "no jobs");
}

/* ---- running and removing ---- */

static bool are_in_one_queue(const json_t *found)
{
    static const char *const keys[] = {"type", "group", "group_type", "state"};
    for (size_t i = 1; i < json_array_size(found); i++)
        for (size_t k = 0; k < sizeof keys / sizeof keys[0]; k++)
            if (strcmp(text_or_dash(json_array_get(found, i), keys[k]),
                       text_or_dash(json_array_get(found, 0), keys[k])) != 0)
                return false;
    return true;
}

static const char *outcome_of(const char *state, bool runs)
{
    if (strcmp(state, "scheduled") == 0)
        return runs ? "is due now" : "was cancelled";
    return runs ? "is waiting for a member again" : "was removed";
}

static int change(const struct jobs *jobs, const json_t *found, bool runs)
{
    const json_t *job = json_array_get(found, 0);
    if (!are_in_one_queue(found))
        return cli_usage("jobs",
                         "%zu jobs have the ID %s: select one with --group, --type or "
                         "--state (evbus jobs --id ID lists them)",
                         json_array_size(found), jobs->id);
    if (is_unread_letter(job))
        return CLI_ERROR; /* find() has named the limit */
    int rc = (runs ? evbus_job_run : evbus_job_remove)(jobs->bus, text_or_dash(job, "ref"),
                                                       (int)jobs->wait_ms);
    if (rc < 0)
        return cli_fail();
    if (rc == 0) {
        cli_error("%s has just moved or finished: evbus jobs --id ID shows where it is", jobs->id);
        return CLI_ERROR;
    }
    if (jobs->cli->json) {
        print_json_take(stdout, json_pack("{s:s, s:O}", "command", runs ? "run" : "remove", "job",
                                          json_array_get(found, 0)));
    } else {
        print_text(stdout, jobs->id);
        printf(" %s\n", outcome_of(text_or_dash(job, "state"), runs));
    }
    output_flush();
    if (json_array_size(found) > 1)
        cli_note(jobs->cli, "this was the first of %zu jobs with that ID", json_array_size(found));
    return CLI_OK;
}

/* ---- the command ---- */

/* CLI_OK, or the exit code after a message. */
static int check(const struct cli *cli, struct jobs *jobs, const char *verb)
{
    bool lists = strcmp(verb, "list") == 0;
    if (cli->count && cli_check_subcommand(cli, &cli_jobs) != CLI_OK)
        return CLI_USAGE;
    const char **operand = lists ? &jobs->type : &jobs->id;
    if (cli->count > (*operand ? 1 : 2))
        return cli_usage("jobs", "jobs %s takes one %s", verb, lists ? "TYPE" : "ID");
    if (cli->count == 2)
        *operand = cli->words[1];
    if (!lists && !jobs->id)
        return cli_usage("jobs", "jobs %s requires an ID: evbus jobs prints them", verb);
    if (!lists && jobs->limit)
        return cli_usage("jobs", "--limit applies only to list");
    return CLI_OK;
}

static int go(const struct jobs *jobs, const char *verb)
{
    int status = cli_connect(jobs->bus, (int)jobs->wait_ms);
    if (status != CLI_OK)
        return status;
    json_t *found = json_array();
    int64_t count = find(jobs, found);
    if (count < 0)
        status = cli_fail();
    else if (jobs->id && count == 0)
        status = report_absence(jobs);
    else if (jobs->cli->inspects)
        print_list(jobs, found, count);
    else
        status = change(jobs, found, strcmp(verb, "run") == 0);
    json_decref(found);
    return status;
}

static int run(struct cli *cli, int argc, char **argv)
{
    struct jobs jobs = {.cli = cli, .wait_ms = CONNECT_MS};
    if (cli_parse(cli, &cli_jobs, argc, argv, take, &jobs) != 0)
        return cli->status;
    const char *verb = cli->count ? cli->words[0] : "list";
    int status = check(cli, &jobs, verb);
    if (status != CLI_OK)
        return status;
    if (jobs.limit == 0)
        jobs.limit = LIMIT;
    else if (jobs.limit > INT32_MAX)
        jobs.limit = INT32_MAX;
    cli->inspects = strcmp(verb, "list") == 0;
    jobs.bus = cli_open(cli);
    status = jobs.bus ? go(&jobs, verb) : cli->status;
    evbus_free(jobs.bus);
    return status;
}

const struct cli_command cli_jobs = {
    .name = "jobs",
    .words = "[FLAG]... [list [TYPE] | run ID | remove ID]",
    .subcommands = "list run remove",
    .summary = "List or find jobs, run one now, or remove one",
    .notes = "A job is a consumer group's copy of an event, or a scheduled event. NEXT is the\n"
             "time until its next attempt, and REASON says why the last one failed.\n"
             "run ends the delay of a scheduled or retrying job, and retries a dead one.\n"
             "A job that is in flight at a live member can be neither run nor removed.\n"
             "\n"
             "Examples:\n"
             "  evbus jobs --group invoices --state retrying\n"
             "  evbus jobs --id order-4711\n"
             "  evbus jobs run order-4711\n",
    .flags = flags,
    .run = run,
    .connects = true,
};
