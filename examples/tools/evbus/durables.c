/* durables.c - evbus durables and evbus leaders: who holds each name, and how far behind it is.
 * Main thread. */
#include "cli.h"
#include "fields.h"
#include "move.h"
#include "output.h"
#include "print.h"
#include "progress.h"
#include "table.h"
#include <jansson.h>
#include <stdio.h>
#include <string.h>

enum { FLAG_YES = CLI_OWN };
enum { KEPT_BYTES_NOTED = 1000000 };
enum { CONNECT_MS = 5000, LIST_MS = 60000, HOLDER_MS = 15000, NAMES_MS = 500 };

struct durables {
    int64_t wait_ms; /* 0: not given */
    bool yes;
};

static const struct cli_flag flags[] = {
    {FLAG_YES, "yes", NULL, "delete or move without asking for confirmation", NULL},
    {'W', "timeout", "TIME", "wait for Redis (default 5s), a list (1m), a holder (15s)", NULL},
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

static void print_table(const json_t *rows, bool leaders)
{
    static const char *const texts[] = {"name", "pattern", "holder", "service"};
    json_t *table = table_new(leaders ? "NAME PATTERN HOLDER SERVICE IDLE BEHIND LAG TOKEN"
                                      : "NAME PATTERN HOLDER SERVICE IDLE BEHIND LAG");
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);
        json_t *cells = table_add_row(table);
        for (size_t k = 0; k < sizeof texts / sizeof texts[0]; k++)
            table_add_cell(cells, "%s", field_text(row, texts[k], "-"));
        table_add_duration(cells, field_number(row, "idle_ms"));
        table_add_cell(cells, "%lld", field_number(row, "lag_events"));
        table_add_duration(cells, field_number(row, "lag_ms"));
        if (leaders)
            table_add_cell(cells, "%lld", field_number(row, "fence"));
    }
    table_print(table, "", "llllrrrr");
}

static void advise(const struct cli *cli, const json_t *rows, bool leaders)
{
    output_flush();
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);
        move_advise(cli, row);
        if (field_number(row, "kept_bytes") >= KEPT_BYTES_NOTED)
            cli_note(cli,
                     "%s has no holder, and keeps about %.0f MB of the history: start it, or run "
                     "evbus %s delete %s",
                     field_text(row, "name", "-"), (double)field_number(row, "kept_bytes") / 1e6,
                     leaders ? "leaders" : "durables", field_text(row, "name", "-"));
        if (field_is_true(row, "trimmed"))
            cli_note(cli, "%s: the history was trimmed past its checkpoint, so it may miss events",
                     field_text(row, "name", "-"));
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
        if (strcmp(field_text(json_array_get(rows, i - 1), "kind", "-"), kind) != 0)
            json_array_remove(rows, i - 1);
    return rows;
}

/* The name of the bus with this node id, or JSON null. Borrowed. */
static json_t *name_of(const json_t *fleet, const char *node)
{
    const json_t *lists[] = {json_object_get(fleet, "services"), json_object_get(fleet, "guests")};
    for (size_t k = 0; k < sizeof lists / sizeof lists[0]; k++) {
        for (size_t i = 0; i < json_array_size(lists[k]); i++) {
            const json_t *service = json_array_get(lists[k], i);
            json_t *name = json_object_get(service, "name");
            if (name && strcmp(field_text(service, "node", "-"), node) == 0)
                return name;
        }
    }
    return json_null();
}

/* The list is useful without the names, so a failure is not reported. */
static void add_services(evbus *bus, json_t *rows)
{
    bool any_held = false;
    for (size_t i = 0; i < json_array_size(rows); i++)
        any_held = any_held || json_is_string(json_object_get(json_array_get(rows, i), "holder"));
    char *text = any_held ? evbus_services_json(bus, NAMES_MS) : NULL;
    json_t *fleet = text ? json_loads(text, 0, NULL) : NULL;
    evbus_string_free(text);
    for (size_t i = 0; i < json_array_size(rows); i++) {
        json_t *row = json_array_get(rows, i);
        json_object_set(row, "service", name_of(fleet, field_text(row, "holder", "-")));
    }
    json_decref(fleet);
}

/* NULL: the error is set. */
static json_t *read_rows(const struct cli *cli, evbus *bus, bool leaders, int wait_ms)
{
    progress_begin(cli, PROGRESS_QUERY, "scanning keys", 0);
    char *text = evbus_durables_json(bus, wait_ms ? wait_ms : LIST_MS);
    progress_end();
    json_t *rows = text ? select_rows(text, leaders ? "leader" : "durable") : NULL;
    if (text && !rows)
        evbus_set_error(EVBUS_ENOMEM, "out of memory");
    return rows;
}

static int list(const struct cli *cli, evbus *bus, bool leaders, int wait_ms)
{
    json_t *rows = read_rows(cli, bus, leaders, wait_ms);
    if (!rows)
        return cli_fail();
    add_services(bus, rows);
    if (cli->json)
        return print_json_take(stdout, rows) ? CLI_OK : CLI_ERROR;
    if (json_array_size(rows))
        print_table(rows, leaders);
    advise(cli, rows, leaders);
    json_decref(rows);
    return CLI_OK;
}

/* ---- changing ---- */

static int delete_one(const struct cli *cli, evbus *bus, bool leaders, const char *name,
                      int wait_ms)
{
    if ((leaders ? evbus_leader_delete : evbus_durable_delete)(bus, name, wait_ms) < 0)
        return cli_fail();
    if (cli->json) {
        json_t *row = json_pack("{s:s, s:s, s:b}", "name", name, "command", "delete", "changed", 1);
        return print_json_take(stdout, row) ? CLI_OK : CLI_ERROR;
    }
    fputs(leaders ? "leader " : "durable subscription ", stdout);
    print_text(stdout, name);
    puts(": deleted");
    return CLI_OK;
}

static int skip_event(const struct cli *cli, evbus *bus, const char *name, const char *id,
                      int wait_ms)
{
    if (evbus_durable_skip(bus, name, id, wait_ms) < 0)
        return cli_fail();
    if (cli->json) {
        json_t *row = json_pack("{s:s, s:s, s:s, s:b}", "name", name, "command", "skip", "id", id,
                                "changed", 1);
        return print_json_take(stdout, row) ? CLI_OK : CLI_ERROR;
    }
    print_text(stdout, name);
    printf(" has skipped the event ");
    print_text(stdout, id);
    putchar('\n');
    return CLI_OK;
}

static int move(const struct cli *cli, evbus *bus, const struct cli_command *command,
                const struct durables *durables)
{
    int wait_ms = (int)durables->wait_ms;
    json_t *rows = read_rows(cli, bus, command == &cli_leaders, wait_ms);
    if (!rows)
        return cli_fail();
    const struct move request = {.search = {cli, bus, wait_ms ? wait_ms : CONNECT_MS},
                                 .command = command,
                                 .name = cli->words[1],
                                 .when = cli->words[2],
                                 .pattern = cli->count == 4 ? cli->words[3] : NULL,
                                 .yes = durables->yes,
                                 .holder_ms = wait_ms ? wait_ms : HOLDER_MS};
    int status = move_checkpoints(&request, rows);
    json_decref(rows);
    return status;
}

static int check(struct cli *cli, const struct cli_command *command, bool yes)
{
    if (cli->count == 1 && strcmp(cli->words[0], "list") == 0)
        cli->count = 0;
    if (cli->count == 0)
        return yes ? cli_usage(command->name, "--yes applies only to delete NAME and move")
                   : CLI_OK;
    if (strcmp(cli->words[0], "move") == 0)
        return cli->count == 3 || cli->count == 4
                   ? CLI_OK
                   : cli_usage(command->name, "move takes NAME WHEN [PATTERN]");
    if (command == &cli_leaders && strcmp(cli->words[0], "delete") != 0)
        return cli_usage("leaders", "unexpected argument \"%s\"", cli->words[0]);
    if (cli_check_subcommand(cli, command) != CLI_OK)
        return CLI_USAGE;
    if (cli->count == 3 && strcmp(cli->words[0], "skip") == 0)
        return CLI_OK;
    if (cli->count != 2 || strcmp(cli->words[0], "delete") != 0)
        return cli_usage(command->name, "%s takes %s", command->name, command->words);
    return yes ? CLI_OK
               : cli_confirm(command->name, "%s delete removes the checkpoint of %s", command->name,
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
    int connect_ms = wait_ms ? wait_ms : CONNECT_MS;
    status = bus ? cli_connect(bus, connect_ms) : cli->status;
    if (status == CLI_OK && cli->count && strcmp(cli->words[0], "move") == 0)
        status = move(cli, bus, command, &durables);
    else if (status == CLI_OK && cli->count == 3)
        status = skip_event(cli, bus, cli->words[1], cli->words[2], wait_ms ? wait_ms : HOLDER_MS);
    else if (status == CLI_OK && cli->count)
        status = delete_one(cli, bus, command == &cli_leaders, cli->words[1],
                            wait_ms ? wait_ms : CONNECT_MS);
    else if (status == CLI_OK)
        status = list(cli, bus, command == &cli_leaders, wait_ms);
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

#define MOVE_NOTES                                                                                 \
    "move changes the checkpoint of a stopped or crashing subscription, after showing\n"           \
    "what that skips or repeats. WHEN is next (past one event), now, all, an age\n"                \
    "(10m), an RFC 3339 time, or the position after which it is to resume.\n"                      \
    "An age moves the checkpoint forward if the subscription is further behind.\n"

const struct cli_command cli_durables = {
    .name = "durables",
    .words = "[FLAG]... [list | delete NAME | move NAME WHEN [PATTERN] | skip NAME ID]",
    .subcommands = "list delete move skip",
    .summary = "List durable subscriptions, move or delete one, or skip an event",
    .notes = COLUMN_NOTES MOVE_NOTES
    "PATTERN selects only the preview: a forward move also skips all other types.\n"
    "delete removes the checkpoint of a subscription that has no holder.\n"
    "skip makes a running subscription or leader pass an event that it is retrying.\n"
    "\n"
    "Examples:\n"
    "  evbus durables\n"
    "  evbus durables move totals 2026-01-02T03:04:05Z\n"
    "  evbus durables delete audit\n",
    .flags = flags,
    .run = run_durables,
    .connects = true,
    .inspects = true,
};

const struct cli_command cli_leaders = {
    .name = "leaders",
    .words = "[FLAG]... [list | delete NAME | move NAME WHEN [PATTERN]]",
    .subcommands = "list delete move",
    .summary = "List leaders with their lag, or move or delete one",
    .notes = COLUMN_NOTES
    "TOKEN is the fencing token.\n" MOVE_NOTES
    "delete removes a leader that has no holder. Its token still never decreases.\n",
    .flags = flags,
    .run = run_leaders,
    .connects = true,
    .inspects = true,
};
