/* cause.c - takes an event's cause from the environment. Main thread. */
#include "cause.h"
#include <stdlib.h>
#include <string.h>

static const char *variable(const char *name)
{
    const char *value = getenv(name);
    return value ? value : "";
}

static void set_attr(evbus_event *event, const char *name, const char *value)
{
    if (value[0])
        evbus_event_set_attr(event, name, value);
}

bool cause_is_inherited(const struct cli *cli)
{
    return cli_is_on(evbus_config_get(cli->config, "correlation.inherit"));
}

bool cause_is_job(void)
{
    return strcmp(variable("EVBUS_JOB"), "yes") == 0;
}

void cause_apply(const struct cli *cli, evbus_event *event, const char *own)
{
    const char *correlation = variable("EVBUS_CORRELATION");
    if (!correlation[0] || !cause_is_inherited(cli) || (own && strcmp(own, correlation) != 0) ||
        strncmp(variable("EVBUS_TYPE"), "evbus.", strlen("evbus.")) == 0)
        return;
    evbus_event_set_correlation(event, correlation);
    evbus_event_set_cause_id(event, variable("EVBUS_ID"));
    if (own || evbus_event_attr(event, "traceparent"))
        return;
    set_attr(event, "traceparent", variable("EVBUS_TRACEPARENT"));
    set_attr(event, "tracestate", variable("EVBUS_TRACESTATE"));
}
