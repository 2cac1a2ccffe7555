/* sender.c - the private bus that sends an orphaned outbox file. The thread of orphans.c. */
#include "features/orphans/sender.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/plural.h"
#include "base/thread.h"
#include "bus/health.h"
#include "bus/open.h"
#include "bus/operation.h"

enum {
    STALLED_MS = 30000, /* without progress */
    INTERRUPT_MS = 100, /* for closing with a backlog */
    CLOSE_MS = 1000     /* for closing without one, which may record dropped events in Redis */
};

struct password_call {
    struct evb_op op;
    char *password; /* borrowed from the waiting thread */
    size_t room;
};

static void call_password_source(struct evb_op *op)
{
    struct password_call *call = evb_container(op, struct password_call, op);
    void *user;
    evbus_password_fn fn = evb_config_password_fn(op->bus->config, &user);

    struct evb_thread *thread = evb_callback_enter();
    int length = evb_bus_is_open(op->bus) ? fn(call->password, call->room, user) : -1;
    evb_callback_leave(thread);

    evb_op_end(op, length < 0 ? evb_fail(EVBUS_EAUTH, "no password is available") : length);
}

/* On the private bus's loop. The program expects its callback to run only on the owner's loop. */
static int ask_owner_for_password(char *password, size_t room, void *owner)
{
    static const struct evb_op_type type = {.start = call_password_source};
    struct evb_caller caller;
    struct password_call *call = evb_op_new(owner, &type, sizeof *call);
    if (!call)
        return EVBUS_ENOMEM;

    call->password = password;
    call->room = room;
    return evb_op_run(&call->op, &caller, -1);
}

/* The failover window ages only while Redis answers, so the heartbeat is frequent. */
static int configure(evbus_config *config, struct evbus *owner, const char *path)
{
    const char *const settings[][2] = {
        {"outbox.file", path}, {"http.listen", ""}, {"redis.ping.interval", "250ms"}};
    int error = 0;
    for (size_t i = 0; !error && i < EVB_COUNT(settings); i++)
        error = evbus_config_set(config, settings[i][0], settings[i][1]);

    void *user;
    if (!error && evb_config_password_fn(config, &user))
        error = evbus_config_set_password_source(config, ask_owner_for_password, owner);
    return error;
}

/* Adds the counter's increase to the owner's counter, and returns that increase. */
static int64_t transfer(struct evb_sender *sender, enum evb_counter counter)
{
    int64_t increase = evb_metrics_read(&sender->bus->metrics, counter) - sender->counted[counter];
    sender->counted[counter] += increase;
    evb_count(&sender->bus->owner->metrics, counter, increase);
    return increase;
}

/* The owner counts an event as published only with its outcome, so that its counters add up. */
static void transfer_outcome(struct evb_sender *sender, enum evb_counter outcome)
{
    int64_t events = transfer(sender, outcome);
    sender->counted[EVB_COUNT_published_redis] += events;
    evb_count(&sender->bus->owner->metrics, EVB_COUNT_published_redis, events);
}

static void transfer_counters(struct evb_sender *sender)
{
    static const enum evb_counter outcomes[] = {EVB_COUNT_acked, EVB_COUNT_failed_redis,
                                                EVB_COUNT_expired, EVB_COUNT_evicted};
    static const enum evb_counter details[] = {EVB_COUNT_kept, EVB_COUNT_deduplicated,
                                               EVB_COUNT_rolled_back, EVB_COUNT_resent};
    for (size_t i = 0; i < EVB_COUNT(outcomes); i++)
        transfer_outcome(sender, outcomes[i]);
    for (size_t i = 0; i < EVB_COUNT(details); i++)
        transfer(sender, details[i]);

    if (evb_bus_is_open(sender->bus)) /* closing adds the events that stay in the file */
        transfer_outcome(sender, EVB_COUNT_unknown);
}

static enum evb_sender_state state_of(const struct evb_sender *sender)
{
    const evbus *bus = sender->bus;
    bool has_sent = sender->backlog == 0 && evb_bus_is_ready(bus);
    if (has_sent)
        return evbus_stat(bus, "failover_events") == 0 ? EVB_SENDER_DONE : EVB_SENDER_WINDOW;
    if (evb_clock_mono_ms() - sender->progress_ms < STALLED_MS)
        return EVB_SENDER_SENDING;

    char reason[EVB_REASON_TEXT];
    evb_bus_health(bus, reason);
    evb_fail(EVBUS_ETIMEDOUT, "%s: %s", sender->path,
             reason[0] ? reason : "Redis does not acknowledge them");
    return EVB_SENDER_STALLED;
}

static void log_outcome(const struct evb_sender *sender)
{
    long long sent = sender->counted[EVB_COUNT_acked];
    long long lost = sender->counted[EVB_COUNT_published_redis] - sent;
    if (sent || lost)
        evb_log(&sender->bus->owner->log, EVB_LOG_ROUTINE,
                "%s: sent %lld %s that an ended process had left, and dropped %lld", sender->path,
                sent, evb_plural(sent, "event", "events"), lost);
}

int evb_sender_open(struct evb_sender *sender, struct evbus *owner, const char *path)
{
    *sender = (struct evb_sender){.path = path};
    evbus_config *config = evb_config_copy(owner->config);
    if (config && configure(config, owner, path) == 0)
        sender->bus = evb_bus_open_private(owner, config);
    evbus_config_free(config);

    sender->progress_ms = evb_clock_mono_ms();
    return sender->bus ? 0 : evbus_last_code();
}

void evb_sender_poll(struct evb_sender *sender)
{
    int64_t backlog = evb_account_unconfirmed(&sender->bus->account);
    if (backlog != sender->backlog)
        sender->progress_ms = evb_clock_mono_ms();
    sender->backlog = backlog;

    transfer_counters(sender);
    sender->state = state_of(sender);
}

void evb_sender_close(struct evb_sender *sender)
{
    bool has_sent = sender->state == EVB_SENDER_DONE || sender->state == EVB_SENDER_WINDOW;
    evb_bus_ref(sender->bus); /* its counters are final only when its loop has ended */
    evbus_close(sender->bus, has_sent ? CLOSE_MS : INTERRUPT_MS);
    evbus_free(sender->bus);

    transfer_counters(sender);
    log_outcome(sender);
    evb_bus_unref(sender->bus);
}
