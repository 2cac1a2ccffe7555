/* groups_control.c - evbus groups pause, resume, purge, delete and limit. Main thread. */
#include "groups_control.h"
#include "print.h"
#include "progress.h"
#include <jansson.h>
#include <stdio.h>
#include <string.h>

enum { CONNECT_MS = 5000, PURGE_MS = 600000 };

static const struct verb {
    const char *name;
    int (*run)(evbus *bus, const char *type, const char *group, int timeout_ms); /* NULL: limit */
    const char *done;
    const char *removes; /* NULL: it needs no confirmation */
} verbs[] = {
    {"pause", evbus_group_pause, "paused", NULL},
    {"resume", evbus_group_resume, "resumed", NULL},
    {"purge", evbus_group_purge, "purged", "all events that have not started"},
    {"delete", evbus_group_delete, "deleted", "the group and all its events"},
    {"limit", NULL, "limited", NULL},
};

static const struct verb *find(const char *name)
{
    for (size_t i = 0; i < sizeof verbs / sizeof verbs[0]; i++)
        if (strcmp(verbs[i].name, name) == 0)
            return &verbs[i];
    return NULL;
}

static int print_as_json(const struct cli *cli, const struct verb *verb, int result)
{
    json_t *row = json_pack("{s:s, s:s, s:s, s:o}", "type", cli->words[1], "group", cli->words[2],
                            "command", verb->name, verb->removes ? "removed" : "changed",
                            verb->removes ? json_integer(result) : json_boolean(result));
    return print_json_take(stdout, row) ? CLI_OK : CLI_ERROR;
}

static int print_as_text(const struct cli *cli, const struct verb *verb, int result, int64_t limit)
{
    printf("group ");
    print_text(stdout, cli->words[2]);
    printf(" of ");
    print_text(stdout, cli->words[1]);
    if (verb->removes)
        printf(": %s, %d event%s removed", verb->done, result, result == 1 ? "" : "s");
    else if (verb->run)
        printf(": %s", verb->done);
    else if (limit)
        printf(": backlog %s to %lld", verb->done, (long long)limit);
    else
        printf(": no backlog limit");
    puts(verb->removes || result ? "" : " (no change)");
    return CLI_OK;
}

static int execute(const struct cli *cli, evbus *bus, const struct verb *verb, int64_t limit,
                   int wait_ms)
{
    progress_begin(cli, PROGRESS_CHANGE, verb->name, 0);
    int result = verb->run ? verb->run(bus, cli->words[1], cli->words[2], wait_ms)
                           : evbus_group_limit(bus, cli->words[1], cli->words[2], limit, wait_ms);
    progress_end();
    if (result < 0)
        return result;
    return cli->json ? print_as_json(cli, verb, result) : print_as_text(cli, verb, result, limit);
}

int groups_control(struct cli *cli, int64_t wait_ms, bool yes)
{
    const struct verb *verb = find(cli->words[0]);
    if (!verb)
        return cli_check_subcommand(cli, &cli_groups);
    if (cli->count != (verb->run ? 3 : 4))
        return cli_usage("groups", "groups %s takes TYPE GROUP%s", verb->name,
                         verb->run ? "" : " N");
    int64_t limit = verb->run || !strcmp(cli->words[3], "none") ? 0 : cli_number(cli->words[3]);
    if (limit < 0)
        return cli_usage("groups", "the limit \"%s\" is neither a number nor none", cli->words[3]);
    int status = CLI_OK;
    if (verb->removes && !yes)
        status = cli_confirm("groups", "group %s of %s: %s removes %s", cli->words[2],
                             cli->words[1], verb->name, verb->removes);
    if (status != CLI_OK)
        return status;
    cli->inspects = false;
    evbus *bus = cli_open(cli);
    int64_t connect_ms = wait_ms ? wait_ms : CONNECT_MS;
    status = bus ? cli_connect(bus, connect_ms) : cli->status;
    if (!wait_ms)
        wait_ms = verb->run == evbus_group_purge ? PURGE_MS : CONNECT_MS;
    if (status == CLI_OK)
        status = execute(cli, bus, verb, limit, (int)wait_ms);
    status = status < 0 ? cli_fail() : status;
    evbus_free(bus);
    return status;
}
