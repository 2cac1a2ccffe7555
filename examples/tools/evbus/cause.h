/* cause.h - correlation.inherit for a command that --exec runs (exec.h). Main thread. */
#ifndef CAUSE_H
#define CAUSE_H
#include "cli.h"

bool cause_is_inherited(const struct cli *cli); /* the setting */
/* With the setting, gives the event the correlation ID of the event in the environment and, unless
 * it has its own, the trace context. A value that the event cannot take is left out. */
void cause_apply(const struct cli *cli, evbus_event *event);

#endif
