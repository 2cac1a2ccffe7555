/* commandstats.c - reads INFO commandstats. */
#include "harness/commandstats.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

long long server_calls(struct server *server, const char *command)
{
    char field[80], *stats = server_text(server, "INFO commandstats");
    snprintf(field, sizeof field, "cmdstat_%s:calls=", command);
    const char *found = strstr(stats, field);
    long long calls = found ? atoll(found + strlen(field)) : 0;
    free(stats);
    return calls;
}
