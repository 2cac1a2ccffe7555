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
    if (consumer->durable && cli->count > 1)
        return cli_usage("sub", "--durable takes one PATTERN, because a name has one checkpoint");
    if (consumer_is_set(consumer) && command && !command[strspn(command, " \t\n")])
        return cli_usage("sub", "--exec is empty, which would discard every event");
    return CLI_OK;
}

char *consumer_options(const struct consumer *consumer, const char *since, bool prefetches)
{
    char *name = evbus_quote(consumer->group ? consumer->group : consumer->durable);
    char *key = consumer->order_by ? evbus_quote(consumer->order_by) : NULL;
    char *from = since ? evbus_quote(since) : NULL;
    const char *size = consumer->group && !prefetches ? " size=1" : "";
    char *options = NULL;
    if (!name || (consumer->order_by && !key) || (since && !from) ||
        asprintf(&options, "ack=explicit %s=%s%s%s%s%s%s", consumer->group ? "group" : "durable",
                 name, size, key ? " key=" : "", key ? key : "", from ? " from=" : "",
                 from ? from : "") < 0)
        options = NULL;
    evbus_string_free(name);
    evbus_string_free(key);
    evbus_string_free(from);
    return options;
}

int consumer_close(const struct cli *cli, evbus *bus)
{
    bool closed = evbus_mode(bus) != EVBUS_MODE_DEGRADED;
    closed = evbus_close(bus, cli_timeout_ms(cli, "close.timeout", CLOSE_MS)) == 0 && closed;
    if (closed)
        return CLI_OK;
    cli_error("Redis has not confirmed the last results, so some events may be delivered again");
    return CLI_DEGRADED;
}
