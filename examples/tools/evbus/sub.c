/* sub.c - evbus sub: prints events, or runs a command for each; evbus tail: prints some, from an
 * earlier one on; evbus reply: answers requests. Main thread, pulling from a queue. */
#include "cause.h"
#include "cli.h"
#include "consumer.h"
#include "exec.h"
#include "output.h"
#include "print.h"
#include "reply.h"
#include "signals.h"
#include <errno.h>
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { TAG_EVENT, TAG_SYSTEM };
enum {
    FLAG_EXEC = CLI_OWN,
    FLAG_JOB_TIMEOUT,
    FLAG_FORMAT,
    FLAG_GROUP,
    FLAG_ORDER_BY,
    FLAG_DURABLE,
    FLAG_RETRIES,
    FLAG_SINCE,
    FLAG_END,
    FLAG_GREP,
    FLAG_CORRELATION,
    FLAG_FULL,
    FLAG_TYPE,
    FLAG_BYTES
};
enum { TICK_MS = 50, PATIENCE_MS = 1000 };

struct sub {
    struct cli *cli;
    evbus *bus;
    evbus_queue *queue;  /* owned */
    evbus_sub **handles; /* owned array, NULL behind */
    struct exec_command command;
    const char *format;
    const char *since, *grep, *correlation; /* NULL: not asked for */
    int64_t limit, wait_ms;                 /* -1: none */
    bool answers;                           /* evbus reply */
    bool watched;                           /* evbus tail on a terminal */
    bool full;                              /* with all data, though */
    bool ends;                              /* --end */
    struct reply reply;
    struct consumer consumer;

    int64_t start_ms, seen, dropped;
    int64_t cut;     /* events whose command was ended with this program */
    bool listening;  /* Redis has confirmed every subscription */
    bool complained; /* the user knows that Redis is away */
    bool refused;    /* the user knows that Redis does not let us in any more */
    bool ever;       /* was listening once */
    bool over;
    int status;
};

static const struct cli_flag flags[] = {
    {'C', "count", "N", "exit after N events", NULL},
    {'W', "timeout", "TIME", "exit with status 27 after this time", NULL},
    {FLAG_EXEC, "exec", "CMD", "run the shell command CMD for each event", NULL},
    {FLAG_JOB_TIMEOUT, "job-timeout", "TIME", "kill CMD and fail its event after this time", NULL},
    {FLAG_FORMAT, "format", "TEXT", "print each event in this format", NULL},
    {FLAG_GROUP, "group", "NAME", "join this consumer group", NULL},
    {FLAG_ORDER_BY, "order-by", "KEY", "ordering key of a pattern group, such as attr:user", NULL},
    {FLAG_DURABLE, "durable", "NAME", "resume from the checkpoint with this name", NULL},
    {FLAG_RETRIES, "retries", "N", "retry a failed event N times, or forever", NULL},
    {FLAG_SINCE, "since", "WHEN", "start a new group or subscription at WHEN", NULL},
    {FLAG_END, "end", NULL, "exit at the end of the history", NULL},
    {0, NULL, NULL, NULL, NULL},
};

static const struct cli_flag tail_flags[] = {
    {FLAG_SINCE, "since", "WHEN", "replay the history from WHEN first", NULL},
    {FLAG_GREP, "grep", "TEXT", "print only events with TEXT in their type or data", NULL},
    {FLAG_CORRELATION, "correlation", "ID", "print only events with this correlation ID", NULL},
    {FLAG_FULL, "full", NULL, "do not truncate lines on a terminal", NULL},
    {'C', "count", "N", "exit after N events", NULL},
    {'W', "timeout", "TIME", "exit with status 27 after this time", NULL},
    {0, NULL, NULL, NULL, NULL},
};

static const struct cli_flag reply_flags[] = {
    {FLAG_EXEC, "exec", "CMD", "run the shell command CMD for each request", NULL},
    {FLAG_TYPE, "type", "TYPE", "event type of the replies (default: reply)", NULL},
    {FLAG_BYTES, "bytes", NULL, "treat the output of CMD as binary, not JSON", NULL},
    {'C', "count", "N", "exit after N requests", NULL},
    {'W', "timeout", "TIME", "exit with status 27 after this time", NULL},
    {0, NULL, NULL, NULL, NULL},
};

static int take(void *state, int letter, char *value)
{
    struct sub *sub = state;
    const char *bad = NULL;
    switch (letter) {
    case 'C':
        sub->limit = cli_number(value);
        bad = sub->limit < 1 ? "number from 1" : NULL;
        break;
    case 'W':
        return cli_duration(value, 0, INT64_MAX, &sub->wait_ms);
    case FLAG_EXEC:
        sub->command.text = value;
        break;
    case FLAG_JOB_TIMEOUT:
        return cli_duration(value, 1, INT32_MAX, &sub->command.timeout_ms);
    case FLAG_GROUP:
        sub->consumer.group = value;
        break;
    case FLAG_ORDER_BY:
        sub->consumer.order_by = value;
        break;
    case FLAG_DURABLE:
        sub->consumer.durable = value;
        break;
    case FLAG_RETRIES:
        sub->consumer.retries = value;
        break;
    case FLAG_TYPE:
        sub->reply.type = value;
        break;
    case FLAG_BYTES:
        sub->reply.bytes = true;
        break;
    case FLAG_SINCE:
        sub->since = value;
        break;
    case FLAG_END:
        sub->ends = true;
        break;
    case FLAG_GREP:
        sub->grep = value;
        break;
    case FLAG_FULL:
        sub->full = true;
        break;
    case FLAG_CORRELATION:
        sub->correlation = value;
        break;
    default:
        sub->format = value;
        bad = print_format_check(value)
                  ? "valid format: % must be followed by one of t d i s c T n o %"
                  : NULL;
    }
    if (bad)
        cli_error("\"%s\" is not a %s", value, bad);
    return bad ? -1 : 0;
}

static int fail(int status)
{
    cli_error("%s", evbus_last_error());
    return status;
}

static void stop(struct sub *sub, int status)
{
    sub->over = true;
    if (sub->status == CLI_OK)
        sub->status = status;
}

/* ---- what the bus says about itself ---- */

static const char *field(json_t *data, const char *name)
{
    const char *text = json_string_value(json_object_get(data, name));
    return text ? text : "?";
}

static void on_system(struct sub *sub, evbus_event *event)
{
    const char *type = evbus_event_type(event), *text = evbus_event_data(event, NULL);
    json_t *data = text ? json_loads(text, JSON_DECODE_ANY, NULL) : NULL;
    if (strcmp(type, "evbus.mode") == 0 && strcmp(field(data, "to"), "degraded") == 0) {
        if (sub->ever)
            cli_note(sub->cli, "Redis is unreachable: %s", field(data, "reason"));
        sub->complained = sub->complained || sub->ever;
        sub->listening = false;
    } else if (strcmp(type, "evbus.gap") == 0) {
        cli_note(sub->cli, "events between %s and %s may have been missed: %s", field(data, "from"),
                 field(data, "to"), field(data, "reason"));
        if (sub->ends && strcmp(field(data, "cause"), "refused") == 0)
            stop(sub, CLI_REFUSED); /* the history cannot be read to its end */
    } else if (strcmp(type, "evbus.refused") == 0) {
        cli_error("Redis refused %s: %s", field(data, "pattern"), field(data, "reason"));
        stop(sub, CLI_REFUSED);
    }
    json_decref(data);
}

/* Whether Redis has accepted the member or the durable subscription. A durable name that another
 * process holds is waited for, because the lease of a crashed process expires. */
static bool is_consuming(struct sub *sub)
{
    for (evbus_sub **handle = sub->handles + 1; *handle; handle++) {
        int rc = evbus_sub_wait(*handle, 0);
        if (rc == 0)
            continue;
        if (rc == EVBUS_EDENIED && sub->consumer.durable && !strstr(evbus_last_error(), "NOPERM")) {
            if (!sub->refused)
                cli_note(sub->cli, "waiting: %s", evbus_last_error());
            sub->refused = true;
        } else if (rc != EVBUS_ETIMEDOUT && rc != EVBUS_EAWAY) {
            stop(sub, cli_fail());
        }
        return false;
    }
    return true;
}

/* While Redis is not there: is it now, and will it ever be? */
static void look(struct sub *sub)
{
    char why[512];
    if (evbus_wait_connected(sub->bus, 0) == 0) {
        if (consumer_is_set(&sub->consumer) && !is_consuming(sub))
            return;
        sub->listening = true;
        if (sub->complained)
            cli_note(sub->cli, "connected to Redis, listening");
        else if (sub->cli->verbose || isatty(STDERR_FILENO))
            cli_note(sub->cli, "listening; press Ctrl-C to stop");
        sub->complained = sub->refused = false;
        sub->ever = true;
        return;
    }
    int status = cli_why_away(sub->bus, why, sizeof why);
    if (status == CLI_REFUSED && !sub->ever) {
        cli_error("%s", why);
        stop(sub, status);
    } else if (status == CLI_REFUSED && !sub->refused) {
        cli_note(sub->cli, "Redis refused the connection, still trying: %s", why);
        sub->refused = true;
    } else if (!sub->complained && cli_now_ms() - sub->start_ms > PATIENCE_MS) {
        cli_note(sub->cli, "Redis is unreachable, still trying: %s", why);
        sub->complained = true;
    }
}

static void on_timeout(struct sub *sub)
{
    char why[512];
    if (sub->listening || evbus_wait_connected(sub->bus, 0) == 0) {
        cli_note(sub->cli, "%" PRId64 " event%s within %g s", sub->seen, sub->seen == 1 ? "" : "s",
                 (double)sub->wait_ms / 1000);
    } else {
        cli_why_away(sub->bus, why, sizeof why);
        cli_note(sub->cli, "%" PRId64 " event%s within %g s; Redis is unreachable: %s", sub->seen,
                 sub->seen == 1 ? "" : "s", (double)sub->wait_ms / 1000, why);
    }
    stop(sub, CLI_TIMEOUT);
}

/* ---- events ---- */

static void unsubscribe(struct sub *sub)
{
    for (int i = 0; sub->handles && sub->handles[i]; i++)
        evbus_unsubscribe(sub->handles[i]);
    free(sub->handles);
    sub->handles = NULL;
}

/* A line in a pipe is lost if the reader exits, so a consumer must not acknowledge it yet. */
static enum exec_result hand_to_reader(struct sub *sub)
{
    int64_t until_ms = sub->wait_ms < 0 ? -1 : sub->start_ms + sub->wait_ms;
    if (output_await_reader(until_ms))
        return EXEC_DONE;
    if (until_ms >= 0 && cli_now_ms() >= until_ms)
        on_timeout(sub);
    return EXEC_INTERRUPTED;
}

static enum exec_result print(const struct sub *sub, evbus_event *event)
{
    if (sub->format)
        print_format(stdout, sub->format, event);
    else if (sub->cli->json)
        print_json(stdout, event);
    else if (sub->watched)
        print_watched(stdout, event, print_width(), sub->cli->colour);
    else
        print_line(stdout, event, sub->cli->colour);
    return output_flush() ? EXEC_DONE : EXEC_INTERRUPTED;
}

/* An event that was not handled is returned, which costs no attempt. */
static void complete(struct sub *sub, evbus_event *event, enum exec_result result,
                     const char *reason)
{
    int rc = result == EXEC_DONE     ? evbus_event_ack(event)
             : result == EXEC_FAILED ? evbus_event_fail(event, -1, reason)
                                     : evbus_event_return(event);
    if (rc < 0)
        cli_note(sub->cli, "event %s may be delivered again: %s", evbus_event_id(event),
                 evbus_last_error());
}

/* A missing program would make a durable subscription skip its whole backlog. */
static enum exec_result execute(const struct sub *sub, evbus_event *event, char reason[EXEC_REASON])
{
    enum exec_result result = exec_event(&sub->command, event, reason);
    if (result != EXEC_MISSING)
        return result;
    if (!sub->consumer.durable)
        return EXEC_FAILED;
    cli_error("a program is missing or not executable, so the checkpoint stays before this event");
    return EXEC_NOT_STARTED;
}

static void handle(struct sub *sub, evbus_event *event)
{
    char reason[EXEC_REASON] = "";
    enum exec_result result;
    bool consumes = consumer_is_set(&sub->consumer);
    if (sub->answers)
        result = reply_event(sub->cli, sub->bus, &sub->reply, event) == 0 ? EXEC_DONE : EXEC_FAILED;
    else
        result = sub->command.text ? execute(sub, event, reason) : print(sub, event);
    if (result == EXEC_DONE && consumes && !sub->command.text)
        result = hand_to_reader(sub);
    if ((result == EXEC_FAILED || result == EXEC_NOT_STARTED) && sub->status == CLI_OK)
        sub->status = CLI_ERROR;
    sub->cut += result == EXEC_INTERRUPTED;
    if (++sub->seen == sub->limit || result == EXEC_INTERRUPTED || signals_end() ||
        (result == EXEC_NOT_STARTED && consumes))
        stop(sub, CLI_OK);     /* after a write error, output_finish() decides the exit status */
    if (consumes && sub->over) /* first, or completing the event would fetch the next job */
        unsubscribe(sub);
    if (consumes)
        complete(sub, event, result, reason);
}

static bool is_wanted(const struct sub *sub, const evbus_event *event)
{
    size_t length;
    if (sub->answers)
        return evbus_event_deadline_ms(event) != 0;
    if (sub->correlation && strcmp(evbus_event_correlation(event), sub->correlation) != 0)
        return false;
    if (!sub->grep || strstr(evbus_event_type(event), sub->grep))
        return true;
    const char *data = evbus_event_data(event, &length);
    return data && memmem(data, length, sub->grep, strlen(sub->grep));
}

static void drain(struct sub *sub)
{
    evbus_event *event;
    int64_t tag, tick_ms = cli_now_ms() + TICK_MS;
    while (!sub->over && evbus_queue_next(sub->queue, 0, &event, &tag) == 1) {
        if (tag == TAG_SYSTEM) {
            on_system(sub, event);
        } else if (consumer_is_set(&sub->consumer) &&
                   !strcmp(evbus_event_type(event), "evbus.answer")) {
            cli_error("the library has ended the subscription; -v prints its log");
            stop(sub, CLI_ERROR);
        } else if (is_wanted(sub, event)) {
            handle(sub, event);
        }
        evbus_event_unref(event);
        if (signals_end())
            stop(sub, CLI_OK);
        if (consumer_is_set(&sub->consumer))
            break; /* loop() checks the timeout and the output before each job */
        if (sub->ends && cli_now_ms() >= tick_ms)
            break; /* later events may never let the queue get empty */
    }
    int64_t dropped = evbus_queue_stat(sub->queue, "dropped");
    if (dropped > sub->dropped)
        cli_note(sub->cli,
                 "%" PRId64 " event%s dropped because the backlog is full: "
                 "raise queue.size, or set queue.full=lag",
                 dropped - sub->dropped, dropped - sub->dropped == 1 ? "" : "s");
    sub->dropped = dropped;
}

/* A signal or the time has ended the program: tells what the command did not get to. Requests that
 * wait are refused. */
static void tell_left(struct sub *sub)
{
    int64_t left = sub->cut, tag;
    int64_t queued = sub->seen == sub->limit ? 0 : evbus_queue_stat(sub->queue, "queued");
    evbus_event *event;
    while (queued-- > 0 && evbus_queue_next(sub->queue, 0, &event, &tag) == 1) {
        if (tag == TAG_EVENT && is_wanted(sub, event)) {
            left++;
            if (sub->answers)
                evbus_reply_error(sub->bus, event, "the responder has shut down");
        }
        evbus_event_unref(event);
    }
    if (left > 0)
        cli_error("%s: %" PRId64, sub->answers ? "requests refused" : "events not handled", left);
    if (left > 0 && !sub->answers && sub->status == CLI_OK)
        sub->status = CLI_ERROR;
}

static bool is_caught_up(const struct sub *sub)
{
    for (evbus_sub **handle = sub->handles + 1; *handle; handle++)
        if (evbus_sub_stat(*handle, "caught_up") != 1)
            return false;
    return true;
}

/* Leaves the later events, but reports the gaps that wait among them. */
static void stop_at_end(struct sub *sub)
{
    evbus_event *event;
    int64_t tag;
    for (evbus_sub **handle = sub->handles + 1; *handle; handle++)
        evbus_unsubscribe(*handle);
    sub->handles[1] = NULL;

    while (evbus_queue_next(sub->queue, 0, &event, &tag) == 1) {
        if (tag == TAG_SYSTEM)
            on_system(sub, event);
        evbus_event_unref(event);
    }
    sub->ever = true; /* a durable subscription has a checkpoint to save */
    stop(sub, CLI_OK);
}

static void loop(struct sub *sub)
{
    while (!sub->over) {
        int64_t left_ms = sub->wait_ms < 0 ? -1 : sub->start_ms + sub->wait_ms - cli_now_ms();
        if (sub->wait_ms >= 0 && left_ms <= 0) {
            on_timeout(sub);
            break;
        }
        if ((!sub->listening || sub->ends) && (left_ms < 0 || left_ms > TICK_MS))
            left_ms = TICK_MS;
        if (!signals_pause(evbus_queue_fd(sub->queue), left_ms))
            stop(sub, CLI_OK);
        drain(sub);
        if (!sub->over && !sub->listening)
            look(sub);
        if (!sub->over && sub->ends && is_caught_up(sub))
            stop_at_end(sub);
    }
}

/* How events from then on are asked for; NULL: those that come. The caller frees it. */
static char *from_option(const char *since)
{
    char *quoted = since ? evbus_quote(since) : NULL, *option = NULL;
    if (quoted && asprintf(&option, "from=%s", quoted) < 0)
        option = NULL;
    evbus_string_free(quoted);
    return option;
}

static int subscribe(struct sub *sub)
{
    char *all = ">";
    char **patterns = sub->cli->count ? sub->cli->words : &all;
    int count = sub->cli->count ? sub->cli->count : 1;
    sub->handles = calloc((size_t)count + 2, sizeof *sub->handles);
    sub->queue = evbus_queue_open(sub->bus, NULL);
    if (!sub->queue || !sub->handles)
        return fail(CLI_ERROR);
    sub->handles[0] = evbus_queue_subscribe(sub->queue, "evbus.>", "scope=local", TAG_SYSTEM);
    if (!sub->handles[0])
        return fail(CLI_ERROR);
    bool consumes = consumer_is_set(&sub->consumer);
    bool prefetches = !sub->command.text && sub->limit < 0;
    char *option = consumes ? consumer_options(&sub->consumer, sub->since, prefetches)
                            : from_option(sub->since);
    int status = CLI_OK;
    if ((consumes || sub->since) && !option) {
        cli_error("out of memory");
        status = CLI_ERROR;
    }
    for (int i = 0; i < count && status == CLI_OK; i++) {
        sub->handles[i + 1] = evbus_queue_subscribe(sub->queue, patterns[i], option, TAG_EVENT);
        if (!sub->handles[i + 1])
            status = fail(evbus_last_code() == EVBUS_EINVAL ? CLI_USAGE : CLI_ERROR);
        else if (strcmp(patterns[i], "*") == 0)
            cli_note(sub->cli, "'*' matches only types without a dot; use '>' for all types");
    }
    free(option);
    return status;
}

static void tear_down(struct sub *sub)
{
    unsubscribe(sub);
    evbus_queue_free(sub->queue);
    if (consumer_is_set(&sub->consumer) && (sub->ever || sub->seen))
        stop(sub, consumer_close(sub->cli, sub->bus));
    evbus_free(sub->bus);
}

static int check_reply(struct sub *sub)
{
    if (!sub->command.text)
        return cli_usage("reply", "reply requires --exec CMD, the command that writes the reply");
    sub->reply.command = &sub->command;
    sub->reply.type = sub->reply.type ? sub->reply.type : "reply";
    evbus_event *probe = evbus_event_new(sub->reply.type);
    if (!probe)
        return cli_usage("reply", "%s", evbus_last_error());
    evbus_event_unref(probe);
    return CLI_OK;
}

static int follow(struct cli *cli, const struct cli_command *command, int argc, char **argv)
{
    struct sub sub = {.cli = cli, .limit = -1, .wait_ms = -1};
    if (cli_parse(cli, command, argc, argv, take, &sub) != 0)
        return cli->status;
    sub.answers = command == &cli_reply;
    sub.watched = command == &cli_tail && isatty(STDOUT_FILENO) && !sub.full;
    if (cli->count < 1 && command != &cli_tail)
        return cli_usage(command->name, "%s requires a PATTERN, such as 'task.*'%s", command->name,
                         sub.answers ? "" : " or '>'");
    if (sub.ends && sub.consumer.group)
        return cli_usage("sub", "--end cannot be combined with --group, which reads no history");
    if (sub.ends && !sub.since && !sub.consumer.durable)
        return cli_usage("sub", "--end requires --since or --durable");
    if (sub.command.timeout_ms && !sub.command.text)
        return cli_usage("sub", "--job-timeout requires --exec");
    sub.command.inherits = cause_is_inherited(cli);
    sub.command.is_job = sub.consumer.group != NULL;
    if (sub.answers && check_reply(&sub) != CLI_OK)
        return CLI_USAGE;
    if (consumer_check(&sub.consumer, cli, sub.command.text) != CLI_OK)
        return CLI_USAGE;
    /* Nobody resends what a command publishes, so its job must run again if Redis loses both. A bus
     * without a window never lists a job as finished. */
    if (sub.command.is_job && sub.command.text &&
        evbus_config_set(cli->config, "failover.window", "0") != 0) {
        cli_error("%s", evbus_last_error());
        return CLI_ERROR;
    }
    /* Such as members that disagree, or replies that Redis refuses. */
    cli->logs_warnings = consumer_is_set(&sub.consumer) || sub.answers;
    if (signals_init() != 0) {
        cli_error("cannot handle signals: %s", strerror(errno));
        return CLI_ERROR;
    }
    output_allow_closed_pipe();
    sub.bus = cli_open(cli);
    if (!sub.bus)
        return cli->status;
    sub.start_ms = cli_now_ms();
    sub.status = subscribe(&sub);
    if (sub.status == CLI_OK && evbus_mode(sub.bus) == EVBUS_MODE_LOCAL_ONLY)
        sub.status = cli_connect(sub.bus, 0);
    if (sub.status == CLI_OK)
        loop(&sub);
    if (sub.command.text && sub.over && !consumer_is_set(&sub.consumer))
        tell_left(&sub);
    tear_down(&sub);
    return sub.status;
}

static int run(struct cli *cli, int argc, char **argv)
{
    return follow(cli, &cli_sub, argc, argv);
}

static int run_tail(struct cli *cli, int argc, char **argv)
{
    return follow(cli, &cli_tail, argc, argv);
}

static int run_reply(struct cli *cli, int argc, char **argv)
{
    return follow(cli, &cli_reply, argc, argv);
}

const struct cli_command cli_reply = {
    .name = "reply",
    .words = "--exec CMD [FLAG]... PATTERN...",
    .summary = "Reply to requests by running a command",
    .notes = "CMD reads the request's data on stdin and writes the reply to stdout. Output\n"
             "that is not JSON is sent as binary data. If CMD fails, the requester gets its\n"
             "exit status and the first line of its stderr. Requests run one at a time.\n"
             "\n"
             "Examples:\n"
             "  evbus reply --exec 'jq .x*2' math.double\n"
             "  evbus reply --exec 'df --output=avail / | tail -1' disk.free\n",
    .flags = reply_flags,
    .run = run_reply,
    .connects = true,
};

const struct cli_command cli_tail = {
    .name = "tail",
    .words = "[FLAG]... [PATTERN]...",
    .summary = "Watch events as they are published",
    .notes = "Without a PATTERN, the command prints events of all types.\n"
             "WHEN is an age (10m, 2d), an RFC 3339 time, a history position, or all.\n"
             "\n"
             "Examples:\n"
             "  evbus tail\n"
             "  evbus tail --grep order-7 'order.>' 'payment.>'\n"
             "  evbus tail --since 10m --correlation order-7\n",
    .flags = tail_flags,
    .run = run_tail,
    .connects = true,
    .inspects = true,
};

const struct cli_command cli_sub = {
    .name = "sub",
    .words = "[FLAG]... PATTERN...",
    .summary = "Subscribe to events and print them or run a command",
    .notes = "PATTERN is a type (task.created) or has wildcards: 'task.*' matches one more\n"
             "word, 'task.>' one or more, and '>' every type.\n"
             "--exec passes the envelope on stdin and sets variables such as EVBUS_TYPE.\n"
             "--format expands %t (type), %d (data), %i (ID), %s (source), %c (correlation\n"
             "ID), %T (time), %n (node), %o (origin), %%, \\n and \\t.\n"
             "WHEN is an age (10m, 2d), an RFC 3339 time, a history position, or all.\n"
             "With --group, a job is acknowledged when it has been printed (to a pipe: read),\n"
             "or CMD has exited with status 0. If CMD fails, the job is retried and finally\n"
             "becomes a dead letter.\n"
             "\n"
             "Examples:\n"
             "  evbus sub 'task.*'\n"
             "  evbus sub -C 1 -W 10 --json order.paid\n"
             "  evbus sub --since all --end --json 'order.>' >orders.jsonl\n"
             "  evbus sub --exec 'jq -r .data.id >>ids' '>'\n"
             "  evbus sub --group invoices --exec ./send-invoice order.paid\n"
             "  evbus sub --durable audit --json 'order.>' >>audit.jsonl\n",
    .flags = flags,
    .run = run,
    .connects = true,
};
