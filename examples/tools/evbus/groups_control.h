/* groups_control.h - the subcommands of evbus groups that change a group. Main thread. */
#ifndef GROUPS_CONTROL_H
#define GROUPS_CONTROL_H
#include "cli.h"

/* Runs the subcommand in cli->words, at least two of them. `wait_ms` 0: the default. Returns the
 * exit code. */
int groups_control(struct cli *cli, int64_t wait_ms, bool yes);

#endif
