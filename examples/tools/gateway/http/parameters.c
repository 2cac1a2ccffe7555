/* parameters.c - finds repeated and ignored URL parameters. A URL may hold secrets, so the log gets
 * only the names in this file. */
#include "parameters.h"
#include <stdio.h>
#include <string.h>

enum { PATHS_MAX = 4 };

struct parameter {
    const char *name, *synonym;
    const char *if_repeated;          /* advice; NULL: the usual one */
    const char *if_ignored;           /* advice; NULL: no warning */
    const char *paths[PATHS_MAX + 1]; /* with if_ignored: the routes that read it */
};

static const struct parameter parameters[] = {
    {.name = "access_token"},
    {.name = "after"},
    {.name = "confirm"},
    {.name = "confirmed", .if_ignored = "publish with confirm=yes"},
    {.name = "correlation",
     .if_ignored = "the history, a trace and the body of a published event take correlationId",
     .paths = {"/fleet/jobs"}},
    {.name = "correlationId"},
    {.name = "cursor"},
    {.name = "data"},
    {.name = "eventId",
     .if_ignored = EVENT_ID_ADVICE "; find an event with /fleet/jobs/history?id=",
     .paths = {"/api/events/publish"}},
    {.name = "group"},
    {.name = "id",
     .if_ignored = "find an event with /fleet/jobs/history, resume a stream with lastEventId, and "
                   "put the id of an action into its body",
     .paths = {"/fleet/dead", "/fleet/scheduled", "/fleet/jobs", "/fleet/jobs/history"}},
    {.name = "lastEventId"},
    {.name = "limit"},
    {.name = "order"},
    {.name = "pattern", .if_ignored = "use type or, on a WebSocket, send a subscribe message"},
    {.name = "positions"},
    {.name = "quick"},
    {.name = "since"},
    {.name = "source"},
    {.name = "state"},
    {.name = "type",
     .synonym = "eventType",
     .if_repeated = SEVERAL_TYPES_ADVICE "; a WebSocket can subscribe to several types"},
    {.name = "until"},
};
enum { PARAMETERS = sizeof parameters / sizeof parameters[0] };

static bool has_name(const struct parameter *parameter, const char *name)
{
    return strcmp(name, parameter->name) == 0 ||
           (parameter->synonym && strcmp(name, parameter->synonym) == 0);
}

static void count_parameters(const struct head *head, int counts[PARAMETERS])
{
    for (int at = 0; at < head->parameter_count; at++)
        for (size_t i = 0; i < PARAMETERS; i++)
            counts[i] += has_name(&parameters[i], head->parameters[at].name);
}

static bool is_ignored(const struct parameter *parameter, const char *path)
{
    for (const char *const *reader = parameter->paths; *reader; reader++)
        if (strcmp(*reader, path) == 0)
            return false;
    return parameter->if_ignored != NULL;
}

static void warn_once(bool *is_logged, const char *path, const char *name, const char *fault,
                      const char *advice)
{
    if (!*is_logged)
        fprintf(stderr, "evbus-gateway: %s: the parameter %s %s: %s\n", path, name, fault, advice);
    *is_logged = true;
}

void parameters_warn(const struct head *head)
{
    static bool logged_ignored[PARAMETERS], logged_repeated[PARAMETERS];
    int counts[PARAMETERS] = {0};
    const char *path = head->path;
    count_parameters(head, counts);

    for (size_t i = 0; i < PARAMETERS; i++) {
        const struct parameter *parameter = &parameters[i];
        if (counts[i] > 0 && is_ignored(parameter, path))
            warn_once(&logged_ignored[i], path, parameter->name, "is ignored",
                      parameter->if_ignored);
        else if (counts[i] > 1)
            warn_once(&logged_repeated[i], path, parameter->name,
                      "is repeated, but only one value counts",
                      parameter->if_repeated ? parameter->if_repeated : "send it once");
    }
}
