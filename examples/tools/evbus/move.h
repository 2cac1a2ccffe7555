/* move.h - evbus durables move and evbus leaders move. Main thread. */
#ifndef MOVE_H
#define MOVE_H
#include "search.h"

struct move {
    struct search search;
    const struct cli_command *command;
    const char *name, *when;
    const char *pattern; /* NULL: not given */
    bool yes;
    int holder_ms; /* how long to wait for the lease of a crashed holder */
};

/* `rows` are the objects of evbus_durables_json() of the command's kind, and are changed. Returns
 * the exit status. */
int move_checkpoints(const struct move *move, json_t *rows);
/* Reports the crashes at a listed checkpoint, if they point to the next event. */
void move_advise(const struct cli *cli, const json_t *row);

#endif
