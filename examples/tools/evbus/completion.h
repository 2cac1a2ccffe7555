/* completion.h - completion of command lines, for shells. Main thread. */
#ifndef COMPLETION_H
#define COMPLETION_H
#include "cli.h"

struct completion { /* what there is to complete; all borrowed */
    const struct cli_command *const *commands;
    size_t count;
    const struct cli_flag *shared; /* flags of all commands */
};

/* Prints a script for "bash" or "zsh". False: there is none for that shell. */
bool completion_print(const char *shell, const struct completion *tables);

#endif
