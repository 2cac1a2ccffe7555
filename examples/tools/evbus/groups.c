/* groups.c - evbus groups: the groups of each type, and what they have to do. Main thread. */
#include "groups.h"
#include "cli.h"
#include "fields.h"
#include "groups_control.h"
#include "print.h"
#include "suggest.h"
#include "table.h"
#include <jansson.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

enum { FLAG_YES = CLI_OWN };

struct groups {
    int64_t wait_ms; /* 0: not given */
    bool yes;
};

static const struct cli_flag flags[] = {
    {FLAG_YES, "yes", NULL, "purge or delete without asking for confirmation", NULL},
    {'W', "timeout", "TIME", "time to wait for Redis and for the reply (default 5s)", NULL},
    {0, NULL, NULL, NULL, NULL},
};

static int take(void *state, int letter, char *value)
{
    struct groups *groups = state;
    if (letter != FLAG_YES)
        return cli_duration(value, 1, INT32_MAX, &groups->wait_ms);
    groups->yes = true;
    return 0;
}

static int width_of(json_t *groups, const char *key)
{
    int width = 5;
    for (size_t i = 0; i < json_array_size(groups); i++) {
        int used = print_text_width(field_text(json_array_get(groups, i), key, "-"));
        width = used > width ? used : width;
    }
    return width;
}

static const char *state_of(json_t *group)
{
    if (field_is_true(group, "paused"))
        return "paused";
    return field_is_true(group, "copying") ? "copying" : "active";
}

static void print_age_and_loss(json_t *group)
{
    char age[TABLE_DURATION] = "-", lost[32] = "-";
    time_t lost_at = (time_t)(field_number(group, "lost_at_ms") / 1000);
    struct tm utc;
    if (field_number(group, "oldest_ms") > 0)
        table_format_duration(age, field_number(group, "oldest_ms"));
    if (lost_at > 0 && gmtime_r(&lost_at, &utc))
        strftime(lost, sizeof lost, "%Y-%m-%dT%H:%M:%SZ", &utc);
    printf(" %6s  %s\n", age, lost);
}

void groups_print_table(json_t *groups)
{
    int type = width_of(groups, "type"), name = width_of(groups, "group");
    size_t i;
    json_t *group;
    printf("%-*s  %-*s  MEMBERS  WAITING  IN FLIGHT  REDELIVERED   DEAD  RETRYING  DROPPED    "
           "LIMIT  STATE"
           "   OLDEST  LAST LOSS\n",
           type, "TYPE", name, "GROUP");
    json_array_foreach(groups, i, group)
    {
        print_column(stdout, field_text(group, "type", "-"), type);
        print_column(stdout, field_text(group, "group", "-"), name);
        printf("%7zu  %7lld  %9lld  %11lld  %5lld  %8lld  %7lld",
               json_array_size(json_object_get(group, "members")), field_number(group, "waiting"),
               field_number(group, "in_hand"), field_number(group, "again"),
               field_number(group, "dead"), field_number(group, "retrying"),
               field_number(group, "dead_dropped"));
        if (field_number(group, "limit"))
            printf("  %7lld", field_number(group, "limit"));
        else
            printf("  %7s", "-");
        printf("  %-7s", state_of(group));
        print_age_and_loss(group);
    }
}

/* What an operator would do next. */
static void advise(const struct cli *cli, json_t *groups)
{
    size_t i;
    long long dead = 0;
    json_t *group;
    json_array_foreach(groups, i, group)
    {
        dead += field_number(group, "dead");
        if (field_number(group, "uncopied"))
            cli_note(cli, "%s: the group %s has yet to copy events from the history (up to %lld)",
                     field_text(group, "type", "-"), field_text(group, "group", "-"),
                     field_number(group, "uncopied"));
        if ((field_number(group, "waiting") || field_is_true(group, "copying")) &&
            !json_array_size(json_object_get(group, "members")) && !field_is_true(group, "paused"))
            cli_note(cli, "%s: the group %s has a backlog and no member: start a worker",
                     field_text(group, "type", "-"), field_text(group, "group", "-"));
    }
    if (dead)
        cli_note(cli, "evbus dead list prints the dead letters");
}

/* A dead member is listed while it has jobs. */
bool groups_has_member(const json_t *group)
{
    enum { SILENT_MS = 60000 };
    const json_t *members = json_object_get(group, "members");
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *member = json_array_get(members, i);
        if (!field_number(member, "in_hand") || field_number(member, "silent_ms") < SILENT_MS)
            return true;
    }
    return false;
}

/* A single word that matches no group may be a subcommand, mistyped or without its arguments. */
static int report_no_groups(const struct cli *cli)
{
    char hint[SUGGEST_ROOM];
    const char *word = cli->count ? cli->words[0] : NULL;
    if (word && cli_is_subcommand(&cli_groups, word))
        return cli_usage("groups", "groups %s requires TYPE and GROUP", word);
    if (word && !strpbrk(word, ".*>") && suggest(word, cli_groups.subcommands, hint)[0])
        return cli_usage("groups", "\"%s\" is neither a subcommand nor the type of a group%s", word,
                         hint);
    if (word)
        cli_note(cli, "no groups for the type \"%s\": 'evbus groups' lists all groups", word);
    else
        cli_note(cli, "no groups");
    return CLI_OK;
}

static int print(const struct cli *cli, const char *text)
{
    json_t *groups = json_loads(text, 0, NULL);
    if (!groups) {
        cli_error("out of memory");
        return CLI_ERROR;
    }
    int status = CLI_OK;
    if (cli->json) {
        print_json_text(stdout, text);
    } else if (json_array_size(groups)) {
        groups_print_table(groups);
        advise(cli, groups);
    } else {
        status = report_no_groups(cli);
    }
    json_decref(groups);
    return status;
}

static int ask(const struct cli *cli, evbus *bus, int64_t wait_ms)
{
    int status = cli_connect(bus, wait_ms);
    if (status != CLI_OK)
        return status;
    char *text = evbus_groups_json(bus, cli->count ? cli->words[0] : NULL, (int)wait_ms);
    status = text ? print(cli, text) : cli_fail();
    evbus_string_free(text);
    return status;
}

static int run(struct cli *cli, int argc, char **argv)
{
    struct groups groups = {0};
    if (cli_parse(cli, &cli_groups, argc, argv, take, &groups) != 0)
        return cli->status;
    if (cli->count > 0 && strcmp(cli->words[0], "list") == 0) {
        cli->words++;
        if (--cli->count > 1)
            return cli_usage("groups", "groups list takes one TYPE");
    }
    if (cli->count > 1)
        return groups_control(cli, groups.wait_ms, groups.yes);
    if (groups.yes)
        return cli_usage("groups", "--yes applies only to purge TYPE GROUP and delete TYPE GROUP");
    evbus *bus = cli_open(cli);
    if (!bus)
        return cli->status;
    int status = ask(cli, bus, groups.wait_ms ? groups.wait_ms : 5000);
    evbus_free(bus);
    return status;
}

const struct cli_command cli_groups = {
    .name = "groups",
    .words = "[FLAG]... [list] [TYPE] | SUBCOMMAND TYPE GROUP [N]",
    .subcommands = "list pause resume purge delete limit",
    .summary = "List, pause, resume, purge, delete or limit consumer groups",
    .notes = "WAITING is the backlog, and IN FLIGHT counts the events that members have taken.\n"
             "REDELIVERED counts those of both that were delivered before, and RETRYING the\n"
             "waiting events that await a retry. DEAD counts dead letters, and DROPPED those\n"
             "that were removed for lack of room or have expired. OLDEST is the age of the\n"
             "oldest event, and LAST LOSS the time when the group last lost events.\n"
             "\n"
             "Subcommands:\n"
             "  list     list the groups (default)\n"
             "  pause    keep the events, but start no more handlers\n"
             "  resume   end a pause\n"
             "  purge    remove the events that have not started (timeout 10m)\n"
             "  delete   remove a group that has no live member, with its events\n"
             "  limit    refuse new events while the group holds N; none removes the limit\n"
             "\n"
             "Examples:\n"
             "  evbus groups 'order.>'\n"
             "  evbus groups pause order.paid invoices\n"
             "  evbus groups limit order.paid invoices 100000\n",
    .flags = flags,
    .run = run,
    .connects = true,
    .inspects = true,
};
