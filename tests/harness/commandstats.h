/* commandstats.h - how often a server has executed a command. */
#ifndef HARNESS_COMMANDSTATS_H
#define HARNESS_COMMANDSTATS_H
#include "harness/server.h"

/* `command` is in lower case, as in INFO commandstats: "ping", "xinfo|groups". */
long long server_calls(struct server *server, const char *command);

#endif
