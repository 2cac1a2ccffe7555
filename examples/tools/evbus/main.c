/* main.c - evbus: the command table. */
#include "cli.h"
#include "completion.h"
#include "output.h"
#include "signals.h"
#include "suggest.h"
#include <stdio.h>
#include <string.h>

static const struct cli_command *const commands[] = {
    &cli_pub,      &cli_sub,       &cli_tail,      &cli_request, &cli_reply,    &cli_history,
    &cli_services, &cli_dead,      &cli_groups,    &cli_jobs,    &cli_durables, &cli_leaders,
    &cli_cancel,   &cli_health,    &cli_stats,     &cli_doctor,  &cli_bench,    &cli_config,
    &cli_demo,     &cli_demo_peer, &cli_completion};

static const struct cli_command *find(const char *name)
{
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++)
        if (strcmp(commands[i]->name, name) == 0)
            return commands[i];
    return NULL;
}

static int unknown_command(const char *word)
{
    char names[512] = "help", hint[SUGGEST_ROOM];
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        size_t used = strlen(names);
        if (!commands[i]->hidden)
            snprintf(names + used, sizeof names - used, " %s", commands[i]->name);
    }
    return cli_usage(NULL, "unknown command \"%s\"%s", word, suggest(word, names, hint));
}

static void help(void)
{
    printf("usage: evbus [FLAG]... COMMAND [ARGUMENT]...\n\n"
           "Publish, receive and inspect the events of a libevbus bus.\n\nCommands:\n");
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++)
        if (!commands[i]->hidden)
            printf("  %-10s %s\n", commands[i]->name, commands[i]->summary);
    printf("  %-10s %s\n", "help", "Print the help of a command");
    cli_help_shared();
    printf("      --version            print the version\n"
           "\n"
           "Exit status: 0 success, 1 error, 2 usage error, 3 Redis unreachable,\n"
           "4 access denied, 5 no responder, 27 timeout.\n"
           "To get started, run 'evbus demo'.\n");
}

static int complete(struct cli *cli, int argc, char **argv)
{
    const struct completion tables = {commands, sizeof commands / sizeof commands[0],
                                      cli_shared_flags()};
    if (cli_parse(cli, &cli_completion, argc, argv, NULL, NULL) != 0)
        return cli->status;
    if (cli->count == 1 && cli_check_subcommand(cli, &cli_completion) != CLI_OK)
        return CLI_USAGE;
    if (cli->count == 1 && completion_print(cli->words[0], &tables))
        return CLI_OK;
    return cli_usage("completion", "completion requires a shell: bash or zsh");
}

const struct cli_command cli_completion = {
    .name = "completion",
    .words = "bash | zsh",
    .subcommands = "bash zsh",
    .summary = "Print a shell completion script",
    .notes = "To enable completion in this shell, run: source <(evbus completion bash)\n"
             "To enable it permanently, add that line to ~/.bashrc. For zsh, replace bash with\n"
             "zsh and add the line to ~/.zshrc after compinit.\n",
    .run = complete,
};

static int help_for(int count, char **words)
{
    const struct cli_command *command = count > 0 ? find(words[0]) : NULL;
    if (count > 0 && !command)
        return unknown_command(words[0]);
    if (command)
        cli_help_command(command);
    else
        help();
    return CLI_OK;
}

static int dispatch(struct cli *cli, int argc, char **argv)
{
    if (argc > 1 && strcmp(argv[1], "--version") == 0) {
        printf("evbus %s\n", evbus_version());
        return CLI_OK;
    }
    if (argc > 1 && strcmp(argv[1], "--help") == 0)
        return help_for(0, NULL);
    if (cli_parse(cli, NULL, argc, argv, NULL, NULL) != 0)
        return cli->status;
    if (cli->count == 0) {
        help();
        return CLI_USAGE;
    }
    if (strcmp(cli->words[0], "help") == 0)
        return help_for(cli->count - 1, cli->words + 1);
    const struct cli_command *command = find(cli->words[0]);
    if (!command)
        return unknown_command(cli->words[0]);
    return command->run(cli, cli->count, cli->words);
}

int main(int argc, char **argv)
{
    struct cli cli;
    if (!output_init())
        return CLI_ERROR;
    signals_init_pid_1();
    int status = cli_init(&cli);
    cli.program = argv[0];
    cli.commands = commands;
    cli.command_count = sizeof commands / sizeof commands[0];
    if (status == CLI_OK)
        status = dispatch(&cli, argc, argv);
    cli_fini(&cli);
    return output_finish(status);
}
