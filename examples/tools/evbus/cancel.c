/* cancel.c - evbus cancel: cancels scheduled events. Main thread. */
#include "cli.h"
#include "print.h"
#include <jansson.h>
#include <stdio.h>

static const struct cli_flag flags[] = {
    {'W', "timeout", "TIME", "time to wait for Redis and for each reply (default 5s)", NULL},
    {0, NULL, NULL, NULL, NULL},
};

static int take(void *wait_ms, int, char *value)
{
    return cli_duration(value, 1, INT32_MAX, wait_ms);
}

/* 1, 0 if there is no such event, or EVBUS_E*. */
static int cancel(const struct cli *cli, evbus *bus, const char *id, int wait_ms)
{
    const char *type = cli->words[0];
    int result = evbus_cancel(bus, type, id, wait_ms);
    if (result >= 0 && cli->json) {
        print_json_take(stdout,
                        json_pack("{s:s, s:s, s:b}", "type", type, "id", id, "cancelled", result));
    } else if (result > 0) {
        printf("cancelled ");
        print_text(stdout, id);
        putchar('\n');
    }
    if (result == 0)
        cli_error("no scheduled event %s of type %s: it was published or cancelled before, or "
                  "has another type (evbus history --waiting --json lists them)",
                  id, type);
    return result;
}

static int cancel_all(const struct cli *cli, evbus *bus, int wait_ms)
{
    int status = CLI_OK;
    for (int i = 1; i < cli->count; i++) {
        int result = cancel(cli, bus, cli->words[i], wait_ms);
        if (result < 0)
            return cli_fail();
        status = result ? status : CLI_ERROR;
    }
    return status;
}

static int run(struct cli *cli, int argc, char **argv)
{
    int64_t wait_ms = 5000;
    if (cli_parse(cli, &cli_cancel, argc, argv, take, &wait_ms) != 0)
        return cli->status;
    if (cli->count < 2)
        return cli_usage("cancel", "cancel requires a TYPE and an ID: evbus history --waiting "
                                   "--json prints them");
    evbus *bus = cli_open(cli);
    int status = bus ? cli_connect(bus, wait_ms) : cli->status;
    if (status == CLI_OK)
        status = cancel_all(cli, bus, (int)wait_ms);
    evbus_free(bus);
    return status;
}

const struct cli_command cli_cancel = {
    .name = "cancel",
    .words = "[FLAG]... TYPE ID...",
    .summary = "Cancel scheduled events",
    .notes = "ID is the event's ID, as printed by pub --wait and history --waiting --json.\n"
             "\n"
             "Examples:\n"
             "  evbus cancel trial.ended 01a1fbfa-311d-778c-92af-a6ba5d7e6473\n",
    .flags = flags,
    .run = run,
    .connects = true,
};
