/* cause.h - what a command that --exec runs (exec.h) takes from its event. Main thread. */
#ifndef CAUSE_H
#define CAUSE_H
#include "cli.h"

bool cause_is_inherited(const struct cli *cli); /* the setting */
bool cause_is_job(void);                        /* the event is a group's job */
/* With the setting, makes the event in the environment the cause: `event` gets its ID, its
 * correlation ID and, unless it has its own, the trace context. A value that the event cannot take
 * is left out. An event with the ID of another flow, `own` (NULL: none), is unchanged. */
void cause_apply(const struct cli *cli, evbus_event *event, const char *own);

#endif
