/* durables.c - evbus durables and evbus leaders: who holds each name, and how far behind it is.
 * Main thread. */
#include "cli.h"
#include "print.h"
#include "progress.h"
#include <jansson.h>
#include <stdio.h>
#include <string.h>

enum { FLAG_YES = CLI_OWN };
enum { CONNECT_MS = 5000, LIST_MS = 60000, NAMES_MS = 500, CELL = 400 };

struct durables {
    int64_t wait_ms; /* 0: not given */
    bool yes;
};

static const struct cli_flag flags[] = {
    {FLAG_YES, "yes", NULL, "delete without asking for confirmation", NULL},
    {'W', "timeout", "TIME", "time to wait for Redis (default 5s) and the list (1m)", NULL},
    {0, NULL, NULL, NULL, NULL},
};

static int take(void *state, int letter, char *value)
{
    struct durables *durables = state;
    if (letter != FLAG_YES)
        return cli_duration(value, 1, INT32_MAX, &durables->wait_ms);
    durables->yes = true;
    return 0;
}

/* ---- listing ---- */

static const char *text_of(const json_t *row, const char *key)
{
    const char *text = json_string_value(json_object_get(row, key));
    return text ? text : "-";
}

static long long number_of(const json_t *row, const char *key)
{
    return json_integer_value(json_object_get(row, key));
}

static const struct column {
    const char *title, *key;
    enum { TEXT, NUMBER, DURATION } kind;
} columns[] = {{"NAME", "name", TEXT},        {"PATTERN", "pattern", TEXT},
               {"HOLDER", "holder", TEXT},    {"SERVICE", "service", TEXT},
               {"IDLE", "idle_ms", DURATION}, {"BEHIND", "lag_events", NUMBER},
               {"LAG", "lag_ms", DURATION},   {"TOKEN", "fence", NUMBER}};
enum { COLUMNS = sizeof columns / sizeof columns[0] };

static const char *duration(long long ms, char out[CELL])
{
    static const struct {
        long long ms;
        const char *name;
    } units[] = {{86400000, "d"}, {3600000, "h"}, {60000, "m"}, {1000, "s"}, {1, "ms"}};
    size_t i = 0;
    while (units[i].ms > 1 && ms < 2 * units[i].ms)
        i++;
    snprintf(out, CELL, "%lld%s", ms / units[i].ms, units[i].name);
    return out;
}

/* `row` NULL: the title. */
static const char *cell(const json_t *row, const struct column *column, char out[CELL])
{
    if (!row || column->kind == TEXT)
        return row ? text_of(row, column->key) : column->title;
    if (column->kind == DURATION)
        return duration(number_of(row, column->key), out);
    snprintf(out, CELL, "%lld", number_of(row, column->key));
    return out;
}

static void print_table(const json_t *rows, int count)
{
    char text[CELL];
    int widths[COLUMNS] = {0};
    for (int prints = 0; prints < 2; prints++) {
        for (size_t i = 0; i <= json_array_size(rows); i++) {
            for (int k = 0; k < count; k++) {
                const char *value = cell(i ? json_array_get(rows, i - 1) : NULL, &columns[k], text);
                int width = print_text_width(value);
                if (!prints)
                    widths[k] = width > widths[k] ? width : widths[k];
                else if (columns[k].kind == TEXT)
                    print_column(stdout, value, widths[k]);
                else
                    printf("%*s%s", widths[k], value, k + 1 < count ? "  " : "\n");
            }
        }
    }
}

static void advise(const struct cli *cli, const json_t *rows, bool leaders)
{
    fflush(stdout);
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);
        if (json_is_true(json_object_get(row, "trimmed")))
            cli_note(cli, "%s: the history was trimmed past its checkpoint, so it may miss events",
                     text_of(row, "name"));
    }
    if (!json_array_size(rows))
        cli_note(cli, "no %s", leaders ? "leaders" : "durable subscriptions");
}

/* Takes the text. NULL: no memory. */
static json_t *select_rows(char *text, const char *kind)
{
    json_t *rows = json_loads(text, 0, NULL);
    evbus_string_free(text);
    for (size_t i = json_array_size(rows); i > 0; i--)
        if (strcmp(text_of(json_array_get(rows, i - 1), "kind"), kind) != 0)
            json_array_remove(rows, i - 1);
    return rows;
}

static int list(const struct cli *cli, evbus *bus, bool leaders, int wait_ms)
{
    progress_begin(cli, PROGRESS_QUERY, "scanning keys", 0);
    char *text = evbus_durables_json(bus, wait_ms);
    progress_end();
    if (!text)
        return cli_fail();
    json_t *rows = select_rows(text, leaders ? "leader" : "durable");
    if (!rows) {
        cli_error("no memory");
        return CLI_ERROR;
    }
    if (cli->json)
        return print_json_take(stdout, rows) ? CLI_OK : CLI_ERROR;
    if (json_array_size(rows))
        print_table(rows, leaders ? COLUMNS : COLUMNS - 1);
    advise(cli, rows, leaders);
    json_decref(rows);
    return CLI_OK;
}

/* ---- deleting ---- */

static int delete_one(const struct cli *cli, evbus *bus, const char *name, int wait_ms)
{
    if (evbus_durable_delete(bus, name, wait_ms) < 0)
        return cli_fail();
    if (cli->json) {
        json_t *row = json_pack("{s:s, s:s, s:b}", "name", name, "command", "delete", "changed", 1);
        return print_json_take(stdout, row) ? CLI_OK : CLI_ERROR;
    }
    printf("durable subscription ");
    print_text(stdout, name);
    puts(": deleted");
    return CLI_OK;
}

static int check(const struct cli *cli, const struct cli_command *command, bool yes)
{
    if (cli->count == 0)
        return yes ? cli_usage(command->name, "--yes applies only to delete NAME") : CLI_OK;
    if (command == &cli_leaders)
        return cli_usage("leaders", "unexpected argument \"%s\"", cli->words[0]);
    if (cli->count != 2 || strcmp(cli->words[0], "delete") != 0)
        return cli_usage("durables", "durables takes no argument, or delete NAME");
    return yes ? CLI_OK
               : cli_confirm("durables", "durables delete removes the checkpoint of %s",
                             cli->words[1]);
}

static int execute(struct cli *cli, const struct cli_command *command, int argc, char **argv)
{
    struct durables durables = {0};
    if (cli_parse(cli, command, argc, argv, take, &durables) != 0)
        return cli->status;
    int status = check(cli, command, durables.yes), wait_ms = (int)durables.wait_ms;
    if (status != CLI_OK)
        return status;
    cli->inspects = cli->count == 0;
    evbus *bus = cli_open(cli);
    status = bus ? cli_connect(bus, wait_ms ? wait_ms : CONNECT_MS) : cli->status;
    if (status == CLI_OK && cli->count)
        status = delete_one(cli, bus, cli->words[1], wait_ms ? wait_ms : CONNECT_MS);
    else if (status == CLI_OK)
        status = list(cli, bus, command == &cli_leaders, wait_ms ? wait_ms : LIST_MS);
    evbus_free(bus);
    return status;
}

static int run_durables(struct cli *cli, int argc, char **argv)
{
    return execute(cli, &cli_durables, argc, argv);
}

static int run_leaders(struct cli *cli, int argc, char **argv)
{
    return execute(cli, &cli_leaders, argc, argv);
}

#define COLUMN_NOTES                                                                               \
    "HOLDER is the bus that has the lease, and IDLE the time since its last renewal.\n"            \
    "BEHIND counts the events of all types after the checkpoint, and LAG is the age\n"             \
    "of the oldest. Both are 0 if none of these events matches PATTERN.\n"

const struct cli_command cli_durables = {
    .name = "durables",
    .words = "[FLAG]... [delete NAME]",
    .summary = "List durable subscriptions with their lag, or delete one",
    .notes = COLUMN_NOTES "delete removes the checkpoint of a subscription that has no holder.\n"
                          "\n"
                          "Examples:\n"
                          "  evbus durables\n"
                          "  evbus durables delete audit\n",
    .flags = flags,
    .run = run_durables,
    .connects = true,
    .inspects = true,
};

const struct cli_command cli_leaders = {
    .name = "leaders",
    .words = "[FLAG]...",
    .summary = "List leaders with their lag",
    .notes = COLUMN_NOTES "TOKEN is the fencing token.\n",
    .flags = flags + 1,
    .run = run_leaders,
    .connects = true,
    .inspects = true,
};
