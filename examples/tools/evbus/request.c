/* request.c - evbus request: asks, and prints the answer. Main thread. */
#include "attrs.h"
#include "cause.h"
#include "cli.h"
#include "input.h"
#include "output.h"
#include "print.h"
#include "progress.h"
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { FLAG_BYTES = CLI_OWN, FLAG_CORRELATION, FLAG_ATTR, FLAG_ATTR_JSON };

struct request {
    const char *correlation;
    struct attrs attrs;
    bool bytes;
    int64_t wait_ms;
};

static const struct cli_flag flags[] = {
    {'W', "timeout", "TIME", "time to wait for Redis and for the reply (default 5s)", NULL},
    {FLAG_BYTES, "bytes", NULL, "treat the data as binary, not JSON", NULL},
    {FLAG_CORRELATION, "correlation", "ID", "set the correlation ID", NULL},
    ATTR_FLAGS(FLAG_ATTR, FLAG_ATTR_JSON),
    {0, NULL, NULL, NULL, NULL},
};

static int take(void *state, int letter, char *value)
{
    struct request *request = state;
    switch (letter) {
    case FLAG_BYTES:
        request->bytes = true;
        return 0;
    case FLAG_CORRELATION:
        request->correlation = value;
        return 0;
    case FLAG_ATTR:
    case FLAG_ATTR_JSON:
        return attrs_take(&request->attrs, value, letter == FLAG_ATTR_JSON);
    default:
        return cli_duration(value, 1, INT32_MAX, &request->wait_ms);
    }
}

/* NULL: evbus_last_error() says why. */
static evbus_event *build(const struct request *request, const char *type, const char *data)
{
    evbus_event *event = evbus_event_new(type);
    int rc = event ? 0 : -1;
    if (rc == 0 && data)
        rc = request->bytes ? evbus_event_set_bytes(event, data, strlen(data))
                            : evbus_event_set_json(event, data, strlen(data));
    if (rc == 0 && request->correlation)
        rc = evbus_event_set_correlation(event, request->correlation);
    if (rc == 0)
        rc = attrs_set(&request->attrs, event);
    if (rc == 0)
        return event;
    evbus_event_unref(event);
    return NULL;
}

static int fail(void)
{
    if (evbus_last_code() != EVBUS_EREMOTE)
        return cli_fail();
    cli_quote("the responder rejected the request", evbus_last_error());
    return CLI_ERROR;
}

static void print(const struct cli *cli, evbus_event *reply)
{
    size_t length;
    const char *data = evbus_event_data(reply, &length);
    if (cli->json)
        print_json(stdout, reply);
    else if (evbus_event_is_json(reply) == 1)
        print_format(stdout, "%d", reply);
    else if (data && isatty(STDOUT_FILENO))
        print_lines(stdout, data, length);
    else if (data)
        output_write(data, length); /* bytes, as they are */
}

static int ask(const struct cli *cli, const struct request *request, evbus *bus, evbus_event *event)
{
    int status = cli_connect(bus, request->wait_ms);
    if (status != CLI_OK)
        return status;
    progress_begin(cli, PROGRESS_CHANGE, "waiting for a reply", 0);
    evbus_event *reply = evbus_request(bus, event, (int)request->wait_ms);
    progress_end();
    if (!reply)
        return fail();
    print(cli, reply);
    evbus_event_unref(reply);
    return CLI_OK;
}

static int run(struct cli *cli, int argc, char **argv)
{
    struct request request = {.wait_ms = 5000};
    if (cli_parse(cli, &cli_request, argc, argv, take, &request) != 0)
        return cli->status;
    if (cli->count < 1)
        return cli_usage("request", "request requires a TYPE");
    if (cli->count > 2)
        return cli_usage("request", "unexpected argument \"%s\" (quote the JSON)", cli->words[2]);
    const char *data = cli->count == 2 ? input_begin(cli->words[1]) : NULL;
    evbus_event *event = build(&request, cli->words[0], data);
    if (!event)
        return cli_usage("request", "%s", evbus_last_error());
    cause_apply(cli, event, request.correlation);
    evbus *bus = cli_open(cli);
    int status = bus ? ask(cli, &request, bus, event) : cli->status;
    evbus_event_unref(event);
    if (bus)
        evbus_close(bus, 0); /* nobody would read the reply to an unsent request */
    evbus_free(bus);
    return status;
}

const struct cli_command cli_request = {
    .name = "request",
    .words = "[FLAG]... TYPE [JSON]",
    .summary = "Send a request and print the first reply",
    .notes = "Exit status: 1 error reply, 5 no responder, 27 timeout.\n"
             "\n"
             "Examples:\n"
             "  evbus request price.get '\"tea\"'\n"
             "  evbus request -W 500ms --json health.check\n",
    .flags = flags,
    .run = run,
    .connects = true,
};
