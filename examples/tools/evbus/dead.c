/* dead.c - evbus dead: finds dead letters, shows one, puts events back into work or drops them. Main
 * thread. */
#include "cli.h"
#include "fields.h"
#include "groups.h"
#include "print.h"
#include "progress.h"
#include "search.h"
#include "signals.h"
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { FLAG_TYPE = CLI_OWN, FLAG_GROUP, FLAG_SINCE, FLAG_LIMIT, FLAG_ALL };
enum { TYPE_ROOM = 256, TIME_ROOM = 40 };

struct dead {
    const char *type, *group, *since, *limit;
    bool all;
    int64_t wait_ms;
    const struct cli *cli;
    evbus *bus;
};

static const struct cli_flag flags[] = {
    {FLAG_TYPE, "type", "PATTERN", "select by event type, such as 'order.>'", NULL},
    {FLAG_GROUP, "group", "NAME", "select by consumer group", NULL},
    {FLAG_SINCE, "since", "WHEN", "select dead letters from WHEN on", NULL},
    {FLAG_LIMIT, "limit", "N", "select the newest N (for list: 50, or all with --since)", NULL},
    {FLAG_ALL, "all", NULL, "retry or drop all selected dead letters", NULL},
    {'W', "timeout", "TIME", "time to wait for Redis and for each reply (default 5s)", NULL},
    {0, NULL, NULL, NULL, NULL},
};

static int take(void *state, int letter, char *value)
{
    struct dead *dead = state;
    const char **const texts[] = {&dead->type, &dead->group, &dead->since, &dead->limit};
    if (letter == FLAG_ALL) {
        dead->all = true;
        return 0;
    }
    if (letter != 'W') {
        *texts[letter - CLI_OWN] = value;
        return 0;
    }
    return cli_duration(value, 1, INT32_MAX, &dead->wait_ms);
}

/* ---- finding ---- */

/* Adds the filters to `start`. `id` NULL: all that they select. NULL: an error, for cli_fail(). */
static evbus_list *query_letters(const struct dead *dead, const char *start, const char *id,
                                 const char *limit)
{
    char *query = search_query(start, (const char *const[]){"id", id, "type", dead->type, "group",
                                                            dead->group, "since", dead->since,
                                                            "limit", limit, NULL});
    const struct search search = {dead->cli, dead->bus, (int)dead->wait_ms};
    evbus_list *list = search_history(&search, query, "reading dead letters");
    free(query);
    return list;
}

/* The newest `limit` letters, unless --limit gives another number. */
static evbus_list *find(const struct dead *dead, const char *id, const char *limit)
{
    return query_letters(dead, "dead=yes", id, dead->limit ? dead->limit : limit);
}

static const char *note_of(const evbus_event *letter, const char *name)
{
    const char *value = evbus_event_attr(letter, name);
    return value && value[0] ? value : "-";
}

/* The type of the event that failed: the letter's without ".dead". */
static const char *type_of(const evbus_event *letter, char out[TYPE_ROOM])
{
    const char *type = evbus_event_type(letter);
    snprintf(out, TYPE_ROOM, "%.*s", (int)(strlen(type) - strlen(".dead")), type);
    return out;
}

/* ---- list and show ---- */

static int wider(int width, const char *text)
{
    return print_text_width(text) > width ? print_text_width(text) : width;
}

/* Oldest first, as a log is read. */
static void print_table(const evbus_list *list)
{
    char name[TYPE_ROOM];
    int count = evbus_list_count(list), id = 36, type = 4, group = 5;
    for (int i = 0; i < count; i++) {
        const evbus_event *letter = evbus_list_at(list, i);
        id = wider(id, evbus_event_id(letter));
        type = wider(type, type_of(letter, name));
        group = wider(group, note_of(letter, "dead.group"));
    }
    printf("%-*s  %-24s  %-*s  %-*s  ATTEMPTS  REASON\n", id, "ID", "FAILED AT", type, "TYPE",
           group, "GROUP");
    for (int i = count - 1; i >= 0; i--) {
        const evbus_event *letter = evbus_list_at(list, i);
        const char *attempts = note_of(letter, "dead.attempts");
        print_column(stdout, evbus_event_id(letter), id);
        print_column(stdout, evbus_event_timestamp(letter), 24);
        print_column(stdout, type_of(letter, name), type);
        print_column(stdout, note_of(letter, "dead.group"), group);
        printf("%*s", wider(8, attempts) - print_text_width(attempts), "");
        print_column(stdout, attempts, 0);
        print_text(stdout, note_of(letter, "dead.reason"));
        putchar('\n');
    }
}

static int list_letters(struct cli *cli, struct dead *dead)
{
    evbus_list *list = find(dead, NULL, NULL);
    if (!list)
        return cli_fail();
    int count = evbus_list_count(list);
    for (int i = count - 1; cli->json && i >= 0; i--)
        print_json(stdout, evbus_list_at(list, i));
    if (!cli->json && count)
        print_table(list);
    search_report_omitted(evbus_list_omitted(list));
    if (!count && !evbus_list_omitted(list))
        cli_note(cli, "no dead letters");
    else if (count == 50 && !dead->limit && !dead->since)
        cli_note(cli, "showing the newest 50: raise --limit for more");
    else if (count && !cli->json)
        cli_note(
            cli,
            "evbus dead show ID prints the details, and evbus dead retry ID retries the event");
    evbus_list_free(list);
    return CLI_OK;
}

static void print_field(const char *name, const char *value)
{
    printf("%-12s", name);
    print_text(stdout, value);
    putchar('\n');
}

static void print_letter(evbus_event *letter)
{
    static const struct {
        const char *name, *note;
    } rows[] = {{"reason", "dead.reason"},     {"group", "dead.group"},
                {"attempts", "dead.attempts"}, {"event id", "dead.id"},
                {"published", "dead.time"},    {"source", "dead.source"}};
    print_field("id", evbus_event_id(letter));
    print_field("failed at", evbus_event_timestamp(letter));
    print_field("type", type_of(letter, (char[TYPE_ROOM]){0}));
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++)
        print_field(rows[i].name, note_of(letter, rows[i].note));
    print_field("correlation", evbus_event_correlation(letter));
    for (int i = 0; i < evbus_event_attr_count(letter); i++) {
        const char *name = evbus_event_attr_name(letter, i);
        if (strncmp(name, "dead.", 5) == 0)
            continue;
        printf("%-12s", "attribute");
        print_text(stdout, name);
        putchar('=');
        print_text(stdout, evbus_event_attr(letter, name));
        putchar('\n');
    }
    print_format(stdout, "data        %d", letter);
}

/* The result of a query for an ID has no letter. */
static int not_found(const evbus_list *list, const char *id)
{
    if (evbus_list_omitted(list) > 0)
        return CLI_ERROR;
    cli_error("no dead letter %s: it was retried or dropped before, or retention has removed it "
              "(group.dead.ttl, group.dead.max.bytes)",
              id);
    return CLI_ERROR;
}

/* One event may have died in several groups: all of its letters. */
static int show(struct cli *cli, struct dead *dead, const char *id)
{
    evbus_list *list = find(dead, id, "100");
    if (!list)
        return cli_fail();
    int count = evbus_list_count(list);
    for (int i = 0; i < count; i++) {
        if (cli->json) {
            print_json(stdout, evbus_list_at(list, i));
            continue;
        }
        if (i)
            putchar('\n');
        print_letter(evbus_list_at(list, i));
    }
    search_report_omitted(evbus_list_omitted(list));
    int status = count ? CLI_OK : not_found(list, id);
    evbus_list_free(list);
    return status;
}

/* ---- retry and drop ---- */

struct tally {
    bool back;
    int done, before, failed, status;
    int omitted;    /* letters that are too large to be read */
    json_t *groups; /* owned: its keys are "TYPE GROUP" for the groups that got jobs */
};

/* A later slice counts some of the first one's again. */
static void note_omitted(struct tally *tally, const evbus_list *list)
{
    if (evbus_list_omitted(list) > tally->omitted)
        tally->omitted = evbus_list_omitted(list);
}

static void print_result(const struct cli *cli, const evbus_event *letter, const char *result)
{
    if (cli->json) {
        json_t *row = json_pack("{s:s, s:s?, s:s}", "letter", evbus_event_id(letter), "event",
                                evbus_event_attr(letter, "dead.id"), "result", result);
        print_json_take(stdout, row);
        return;
    }
    printf("%s ", strcmp(result, "settled before") == 0 ? "already retried or dropped" : result);
    print_text(stdout, evbus_event_id(letter));
    printf(": ");
    print_text(stdout, type_of(letter, (char[TYPE_ROOM]){0}));
    if (strcmp(result, "retried") == 0) {
        printf(" was returned to the group ");
        print_text(stdout, note_of(letter, "dead.group"));
    }
    putchar('\n');
}

static void note_group(struct tally *tally, const evbus_event *letter)
{
    char key[2 * TYPE_ROOM], type[TYPE_ROOM];
    const char *pattern = evbus_event_attr(letter, "dead.pattern");
    snprintf(key, sizeof key, "%s %s", pattern ? pattern : type_of(letter, type),
             note_of(letter, "dead.group"));
    json_object_set_new(tally->groups, key, json_true());
}

/* The retries have succeeded, so a failure of this check is not reported. */
static void advise_on_members(const struct dead *dead, const json_t *retried)
{
    char *text = evbus_groups_json(dead->bus, NULL, (int)dead->wait_ms);
    json_t *groups = text ? json_loads(text, 0, NULL) : NULL;
    evbus_string_free(text);
    for (size_t i = 0; i < json_array_size(groups); i++) {
        const json_t *group = json_array_get(groups, i);
        const char *type = field_text(group, "type", "-"), *name = field_text(group, "group", "-");
        char key[2 * TYPE_ROOM];
        snprintf(key, sizeof key, "%s %s", type, name);
        if (json_object_get(retried, key) && !groups_has_member(group))
            cli_note(dead->cli,
                     "%s: the group %s has no member, so the retried jobs wait: start a worker",
                     type, name);
    }
    json_decref(groups);
}

static void settle(const struct cli *cli, const struct dead *dead, const evbus_event *letter,
                   struct tally *tally)
{
    int wait_ms = (int)dead->wait_ms;
    int rc = tally->back ? evbus_dead_retry(dead->bus, letter, wait_ms)
                         : evbus_dead_drop(dead->bus, letter, wait_ms);
    if (rc < 0) {
        tally->failed++;
        tally->status = cli_fail();
        return;
    }
    *(rc ? &tally->done : &tally->before) += 1;
    if (rc && tally->back)
        note_group(tally, letter);
    const char *action = tally->back ? "retried" : "dropped";
    print_result(cli, letter, rc ? action : "settled before");
}

/* Oldest first. False: the command must stop. */
static bool settle_list(const struct dead *dead, const evbus_list *list, struct tally *tally)
{
    bool continues = true;
    progress_begin(dead->cli, PROGRESS_ROWS, tally->back ? "retrying" : "dropping", 0);
    for (int i = evbus_list_count(list) - 1; continues && i >= 0; i--) {
        if (!signals_pause(-1, 0)) {
            cli_error(
                "the output was closed or has failed: stopped with at least %d dead letter%s left",
                i + 1, i == 0 ? "" : "s");
            tally->status = CLI_ERROR;
            continues = false;
            break;
        }
        settle(dead->cli, dead, evbus_list_at(list, i), tally);
        progress_set(tally->done + tally->before + tally->failed);
        /* the others would wait as long */
        continues = tally->status != CLI_DEGRADED && tally->status != CLI_TIMEOUT;
    }
    progress_end();
    return continues;
}

/* Ends with the slice that has `newest`, because retried events can become new dead letters. */
static void settle_slices(const struct dead *dead, const evbus_event *newest, struct tally *tally)
{
    struct dead rest = *dead;
    char start[3 * TIME_ROOM] = "dead=yes after=all";
    for (bool continues = true; continues;) {
        evbus_list *slice = query_letters(&rest, start, NULL, "100000");
        if (!slice) {
            tally->status = cli_fail();
            return;
        }
        note_omitted(tally, slice);
        const evbus_event *last = evbus_list_at(slice, 0);
        continues = last && settle_list(dead, slice, tally) &&
                    evbus_event_time_us(last) < evbus_event_time_us(newest);
        if (continues)
            snprintf(start, sizeof start, "dead=yes after=%s until=%s", evbus_event_timestamp(last),
                     evbus_event_timestamp(newest));
        rest.since = NULL; /* an age would move past letters while the command runs */
        evbus_list_free(slice);
    }
}

static void settle_all(const struct cli *cli, const struct dead *dead, struct tally *tally)
{
    evbus_list *newest = find(dead, NULL, "1");
    if (!newest) {
        tally->status = cli_fail();
        return;
    }
    note_omitted(tally, newest);
    if (dead->limit)
        settle_list(dead, newest, tally);
    else if (evbus_list_count(newest) > 0)
        settle_slices(dead, evbus_list_at(newest, 0), tally);
    evbus_list_free(newest);
    cli_note(cli, "%d %s, %d already retried or dropped, %d failed", tally->done,
             tally->back ? "retried" : "dropped", tally->before, tally->failed);
    search_report_omitted(tally->omitted);
    if (tally->omitted && tally->status == CLI_OK)
        tally->status = CLI_ERROR;
}

static void settle_one(const struct cli *cli, const struct dead *dead, const char *id,
                       struct tally *tally)
{
    evbus_list *list = find(dead, id, "100");
    int count = list ? evbus_list_count(list) : -1;
    if (list)
        search_report_omitted(evbus_list_omitted(list));
    if (count == 1) {
        settle(cli, dead, evbus_list_at(list, 0), tally);
    } else if (count < 0) {
        tally->status = cli_fail();
    } else if (count == 0) {
        tally->status = not_found(list, id);
    } else {
        cli_error("event %s has %d dead letters: give the ID of one, or --group (evbus dead show "
                  "%s prints them)",
                  id, count, id);
        tally->status = CLI_USAGE;
    }
    evbus_list_free(list);
}

static int settle_words(struct cli *cli, struct dead *dead, bool back)
{
    struct tally tally = {.back = back, .groups = json_object()};
    if (dead->all)
        settle_all(cli, dead, &tally);
    for (int i = 1; !dead->all && i < cli->count; i++)
        settle_one(cli, dead, cli->words[i], &tally);
    if (json_object_size(tally.groups) > 0)
        advise_on_members(dead, tally.groups);
    json_decref(tally.groups);
    return tally.status;
}

/* ---- the command ---- */

/* CLI_OK, or the exit code after saying what is wrong. */
static int check(const struct cli *cli, struct dead *dead, const char *verb)
{
    bool lists = strcmp(verb, "list") == 0, shows = strcmp(verb, "show") == 0;
    if (lists && cli->count == 2 && !dead->type)
        dead->type = cli->words[1];
    else if (lists && cli->count > 1)
        return cli_usage("dead", "dead list takes one TYPE");
    if (dead->all && (lists || shows))
        return cli_usage("dead", "--all applies only to retry and drop");
    if (dead->all && cli->count > 1)
        return cli_usage("dead", "--all cannot be combined with an ID");
    if (dead->all && !dead->type && !dead->group)
        return cli_usage("dead", "--all requires --type or --group (--type '>' selects all "
                                 "types)");
    if (!lists && !dead->all && (cli->count < 2 || (shows && cli->count > 2)))
        return cli_usage("dead", "dead %s requires an ID: evbus dead list prints them", verb);
    return CLI_OK;
}

static int go(struct cli *cli, struct dead *dead, const char *verb)
{
    int status = cli_connect(dead->bus, dead->wait_ms);
    if (status != CLI_OK)
        return status;
    if (strcmp(verb, "list") == 0)
        return list_letters(cli, dead);
    if (strcmp(verb, "show") == 0)
        return show(cli, dead, cli->words[1]);
    return settle_words(cli, dead, strcmp(verb, "retry") == 0);
}

static int run(struct cli *cli, int argc, char **argv)
{
    struct dead dead = {.wait_ms = 5000, .cli = cli};
    if (cli_parse(cli, &cli_dead, argc, argv, take, &dead) != 0)
        return cli->status;
    if (cli_check_subcommand(cli, &cli_dead) != CLI_OK)
        return CLI_USAGE;
    const char *verb = cli->words[0];
    int status = check(cli, &dead, verb);
    if (status != CLI_OK)
        return status;
    cli->inspects = strcmp(verb, "list") == 0 || strcmp(verb, "show") == 0;
    dead.bus = cli_open(cli);
    status = dead.bus ? go(cli, &dead, verb) : cli->status;
    evbus_free(dead.bus);
    return status;
}

const struct cli_command cli_dead = {
    .name = "dead",
    .words = "[FLAG]... list [TYPE] | show ID | retry ID... | drop ID...",
    .subcommands = "list show retry drop",
    .summary = "List, show, retry or drop dead letters",
    .notes = "A dead letter is an event that a consumer group failed to handle after all\n"
             "retries. retry redelivers it to that group; drop discards it.\n"
             "ID is the ID of the dead letter or of the event that failed.\n"
             "WHEN is an age (10m, 2d), an RFC 3339 time, a history position, or all.\n"
             "\n"
             "Examples:\n"
             "  evbus dead list order.paid --group invoices\n"
             "  evbus dead retry 01a1fbfa-311d-778c-92af-a6ba5d7e6473\n"
             "  evbus dead retry --all --group invoices --since 1h\n",
    .flags = flags,
    .run = run,
    .connects = true,
};
