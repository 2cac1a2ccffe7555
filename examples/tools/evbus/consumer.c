/* consumer.c - the options and the shutdown of a group member or durable subscription. Main thread.
 */
#include "consumer.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { CLOSE_MS = 5000 };

bool consumer_is_set(const struct consumer *consumer)
{
    return consumer->group || consumer->durable;
}

int consumer_check(const struct consumer *consumer, const struct cli *cli, const char *command)
{
    if (consumer->group && consumer->durable)
        return cli_usage("sub", "--group cannot be combined with --durable");
    if (consumer->order_by && !consumer->group)
        return cli_usage("sub", "--order-by requires --group");
    if (consumer->retries && !consumer_is_set(consumer))
        return cli_usage("sub", "--retries requires --durable or --group");
    if (consumer->durable && cli->count > 1)
        return cli_usage("sub", "--durable takes one PATTERN, because a name has one checkpoint");
    if (consumer_is_set(consumer) && command && !command[strspn(command, " \t\n")])
        return cli_usage("sub", "--exec is empty, which would discard every event");
    return CLI_OK;
}

/* Appends the option unless `value` is NULL. Takes `options`. NULL: no memory. */
static char *with_option(char *options, const char *name, const char *value)
{
    if (!options || !value)
        return options;
    char *quoted = evbus_quote(value), *longer;
    if (!quoted || asprintf(&longer, "%s %s=%s", options, name, quoted) < 0)
        longer = NULL;
    evbus_string_free(quoted);
    free(options);
    return longer;
}

char *consumer_options(const struct consumer *consumer, const char *since, bool prefetches)
{
    char *options = strdup(consumer->group && !prefetches ? "ack=explicit size=1" : "ack=explicit");
    options = consumer->group ? with_option(options, "group", consumer->group)
                              : with_option(options, "durable", consumer->durable);
    options = with_option(options, "key", consumer->order_by);
    options = with_option(options, "retries", consumer->retries);
    options = with_option(options, "from", since);
    return options;
}

int consumer_close(const struct cli *cli, evbus *bus)
{
    bool closed = evbus_mode(bus) != EVBUS_MODE_DEGRADED;
    int rc = evbus_close(bus, cli_timeout_ms(cli, "close.timeout", CLOSE_MS));
    if (rc == 0 && closed)
        return CLI_OK;
    if (rc != 0 && rc != EVBUS_ETIMEDOUT) {
        cli_error("%s", evbus_last_error());
        return CLI_ERROR;
    }
    cli_error("Redis has not confirmed the last results, so some events may be delivered again");
    return CLI_DEGRADED;
}
