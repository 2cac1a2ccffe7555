/*
 * status.c - answers status requests. Loop only, except the hooks of subscriptions.
 *
 * Requests wait in a short queue with one entry for each requester, so that a requester that
 * floods the channel cannot crowd out the others. Replies go out in rounds with a pause after each,
 * which bounds their rate and their share of the loop's time.
 */
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/minmax.h"
#include "features/status/status_list.h"
#include "features/status/status_parse.h"
#include "features/status/status_report.h"
#include "features/status/status_state.h"
#include "redis/shard/access.h"
#include <unistd.h>

enum {
    ROUND_REPLIES = 4,
    PAUSE_MS = 100,
    PAUSE_FACTOR = 10,  /* the pause grows by this multiple of the round's duration */
    PAUSE_MAX_MS = 500, /* a cap, because the process may just have been descheduled */
    UNCONFIRMED_MAX = 16
};

static void on_confirmed(const struct evb_reply *reply, void *user)
{
    struct evb_status *status = user;
    (void)reply; /* after a refusal, the requester lists this bus as silent */
    status->unconfirmed--;
}

static void send_reply(struct evb_status *status, const char *node, const char *reply)
{
    const struct evbus *bus = status->bus;
    struct evb_buf inbox = {0};
    evb_buf_add(&inbox, bus->partition->inbox, evb_status_inbox_prefix(bus));
    evb_buf_add(&inbox, node, EVB_NODE_LENGTH);
    const char *words[] = {evb_status_publish_command(bus), inbox.data, reply, NULL};
    if (!inbox.failed && status->unconfirmed < UNCONFIRMED_MAX)
        status->unconfirmed += evb_redis_send(&bus->partition->redis, words, on_confirmed, status);
    evb_buf_fini(&inbox);
}

static void answer_round(void *user)
{
    struct evb_status *status = user;
    struct evb_partition *part = status->bus->partition;
    if (!status->requester_count || status->pause.at_ms || !evb_partition_is_ready(part))
        return;
    struct evb_buf reply = {0};
    int64_t began_ms = evb_clock_mono_ms();
    size_t count = (size_t)evb_min((int64_t)status->requester_count, ROUND_REPLIES);
    evb_buf_text(&reply, EVB_STATUS_REPLY);
    evb_status_report(status->bus, &reply);
    for (size_t i = 0; i < count && !reply.failed; i++)
        send_reply(status, status->requesters[i], reply.data);
    evb_buf_fini(&reply);
    status->requester_count -= count;
    memmove(status->requesters, status->requesters + count,
            status->requester_count * EVB_NODE_LENGTH);
    int64_t pause_ms = PAUSE_MS + PAUSE_FACTOR * (evb_clock_mono_ms() - began_ms);
    evb_timer_set(&status->pause, evb_min(pause_ms, PAUSE_MAX_MS));
}

static void take_request(struct evb_status *status, const char *node, size_t length)
{
    if (!evb_status_is_node(node, length) || !memcmp(node, status->bus->node, length) ||
        status->requester_count == EVB_STATUS_REQUESTERS ||
        !evb_config_number(status->bus->config, EVB_CFG_STATUS_ENABLED))
        return;
    for (size_t i = 0; i < status->requester_count; i++)
        if (!memcmp(status->requesters[i], node, length))
            return;
    memcpy(status->requesters[status->requester_count++], node, length);
    answer_round(status);
}

/* ---- hooks ---- */

static bool on_inbox(struct evbus *bus, const struct evb_reply *payload)
{
    const size_t request = sizeof EVB_STATUS_REQUEST - 1, reply = sizeof EVB_STATUS_REPLY - 1;
    if (!strncmp(payload->text, EVB_STATUS_REQUEST, request))
        take_request(evb_status_of(bus), payload->text + request, payload->length - request);
    else if (!strncmp(payload->text, EVB_STATUS_REPLY, reply))
        evb_status_collect(bus, payload->text + reply, payload->length - reply);
    else
        return false;
    return true;
}

/* A request can arrive during the handshake. */
static void on_link_up(struct evb_partition *part, int64_t)
{
    answer_round(evb_status_of(part->bus));
}

static void on_link_down(struct evb_partition *part)
{
    struct evb_status *status = evb_status_of(part->bus);
    if (part->number != 0)
        return;
    status->requester_count = 0;
    evb_timer_stop(&status->pause);
    evb_status_fail_calls(part->bus);
}

/* Subscribes to the channel, and frees its name. */
static int show(struct evbus *bus, struct evb_buf *channel)
{
    int rc = channel->failed ? evb_fail_memory()
                             : evb_subs_add_optional(evb_redis_subs(&bus->partition->redis),
                                                     channel->data, channel->length);
    evb_buf_fini(channel);
    return rc;
}

static int show_system(struct evbus *bus)
{
    struct evb_buf channel = {0};
    evb_buf_add(&channel, bus->partition->inbox, evb_status_inbox_prefix(bus));
    evb_buf_printf(&channel, EVB_STATUS_SYSTEM "%s %s", bus->node,
                   evb_redis_system(&bus->partition->redis)->name);
    return show(bus, &channel);
}

static int show_identity(struct evbus *bus)
{
    char host[EVB_STATUS_HOST];
    struct evb_buf channel = {0};
    evb_status_host(host);
    evb_buf_add(&channel, bus->partition->inbox, evb_status_inbox_prefix(bus));
    evb_buf_printf(&channel, EVB_STATUS_IDENTITY "%s %d %s %s", bus->node, (int)getpid(), host,
                   bus->source);
    return show(bus, &channel);
}

static int open_status(struct evbus *bus)
{
    struct evb_status *status = evb_status_of(bus);
    struct evb_buf channel = {0};
    status->bus = bus;
    evb_list_init(&status->calls);
    if (!bus->wants_redis)
        return 0;
    evb_buf_add(&channel, bus->partition->inbox, evb_status_inbox_prefix(bus));
    evb_buf_text(&channel, "status");
    status->channel = evb_buf_take(&channel);
    if (!status->channel)
        return evb_fail_memory();
    int rc = evb_timer_init(&status->pause, &bus->loop, answer_round, status);
    if (rc == 0 && !bus->cluster) /* a Cluster has one database */
        rc = show_system(bus);
    if (rc != 0 || !evb_config_number(bus->config, EVB_CFG_STATUS_ENABLED))
        return rc;
    rc = evb_redis_listen_for_status(&bus->partition->redis, status->channel);
    return rc != 0 ? rc : show_identity(bus);
}

static void free_status(struct evbus *bus)
{
    struct evb_status *status = evb_status_of(bus);
    evb_timer_fini(&status->pause);
    evb_free(status->channel);
}

static int attach(evbus_sub *sub, const struct evb_sub_options *options, const char *)
{
    const char *const roles[][2] = {{"group", options->group},
                                    {"leader", options->leader},
                                    {"durable", options->durable},
                                    {"claim", options->claim}};
    size_t i = 0;
    while (i < EVB_COUNT(roles) && !roles[i][1])
        i++;
    if (i == EVB_COUNT(roles))
        return 0;
    size_t size = strlen(roles[i][1]) + 1;
    struct evb_status_role *role = evb_alloc(sizeof *role + size);
    if (!role)
        return evb_fail_memory();
    role->kind = roles[i][0];
    memcpy(role->name, roles[i][1], size);
    sub->extra->part[EVB_PART_status] = role;
    return 0;
}

static void detach(evbus_sub *sub)
{
    evb_free(sub->extra->part[EVB_PART_status]);
}

const struct evb_feature evb_feature_status = {.state = sizeof(struct evb_status),
                                               .name = "impaired",
                                               .health = evb_status_write_impaired,
                                               .labelled = evb_status_labelled,
                                               .open = open_status,
                                               .free = free_status,
                                               .link_up = on_link_up,
                                               .link_down = on_link_down,
                                               .inbox = on_inbox,
                                               .attach = attach,
                                               .detach = detach};
