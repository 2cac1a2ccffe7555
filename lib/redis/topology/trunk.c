/* trunk.c - shared connections. Loop only. */
#include "redis/topology/trunk.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include <evbus.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { FIRST_TURNS = 256, NO_RIDER = 0x7f, UNSUBSCRIBES = 0x80 };

struct evb_trunk {
    struct evb_node node;
    struct evb_trunks *all;
    struct evb_address address;
    struct evb_tls_names names; /* of `address` */
    bool subscribes;
    struct evb_conn conn;
    struct evb_link *rider[EVB_RIDERS]; /* borrowed */
    bool waits[EVB_RIDERS];             /* the link's up() is still to be called */

    uint8_t *turns; /* owned ring: the sender of each pending command */
    size_t first, count, room;
};

static bool is_ridden(const struct evb_trunk *trunk)
{
    for (int i = 0; i < EVB_RIDERS; i++)
        if (trunk->rider[i])
            return true;
    return false;
}

static int number_of(const struct evb_trunk *trunk, const struct evb_link *link)
{
    int i = 0;
    while (trunk->rider[i] != link)
        i++;
    return i;
}

/* ---- the order of replies ---- */

static bool grow(struct evb_trunk *trunk)
{
    size_t room = trunk->room ? 2 * trunk->room : FIRST_TURNS;
    uint8_t *turns = evb_alloc(room);
    if (!turns)
        return false;
    for (size_t i = 0; i < trunk->count; i++)
        turns[i] = trunk->turns[(trunk->first + i) % trunk->room];
    evb_free(trunk->turns);
    trunk->turns = turns;
    trunk->first = 0;
    trunk->room = room;
    return true;
}

/* Each link sends one command at a time, and each command has one reply. */
static void note_turn(struct evb_trunk *trunk, int who, const char *bytes, size_t length)
{
    static const char head[] = "*2\r\n$12\r\nsunsubscribe";
    bool leaves =
        trunk->subscribes && length >= sizeof head - 1 && !memcmp(bytes, head, sizeof head - 1);
    if (trunk->count == trunk->room && !grow(trunk)) {
        trunk->conn.link.gate.error = evb_gate_no_memory;
        return;
    }
    trunk->turns[(trunk->first + trunk->count++) % trunk->room] =
        (uint8_t)(who | (leaves ? UNSUBSCRIBES : 0));
}

static int next_turn(struct evb_trunk *trunk)
{
    int turn = trunk->turns[trunk->first];
    trunk->first = (trunk->first + 1) % trunk->room;
    trunk->count--;
    return turn & ~UNSUBSCRIBES;
}

static void forget_turns(struct evb_trunk *trunk, int who)
{
    for (size_t i = 0; i < trunk->count; i++) {
        uint8_t *turn = &trunk->turns[(trunk->first + i) % trunk->room];
        if ((*turn & ~UNSUBSCRIBES) == who)
            *turn = (uint8_t)(NO_RIDER | (*turn & UNSUBSCRIBES));
    }
}

/* ---- operations of a link on a shared connection ---- */

static void send(struct evb_link *link, const char *bytes, size_t length)
{
    struct evb_trunk *trunk = link->trunk;
    if (link->stage != EVB_LINK_UP)
        return;
    note_turn(trunk, number_of(trunk, link), bytes, length);
    evb_link_send(&trunk->conn.link, bytes, length);
}

static size_t backlog(const struct evb_link *link)
{
    return evb_link_backlog(&link->trunk->conn.link);
}

static void flush(struct evb_link *link)
{
    struct evb_trunk *trunk = link->trunk;
    if (link->gate.error) /* a command is missing: replies could not be told apart */
        evb_link_fail(&trunk->conn.link, EVBUS_ENOMEM, link->gate.error);
    else if (!trunk->all->corked)
        evb_link_flush(&trunk->conn.link);
}

static uint64_t delivered(const struct evb_link *link)
{
    return evb_link_delivered(&link->trunk->conn.link);
}

static int64_t receiving_us(const struct evb_link *link)
{
    return evb_link_receiving_us(&link->trunk->conn.link);
}

static void read_now(struct evb_link *link)
{
    struct evb_trunk *trunk = link->trunk;
    unsigned epoch = link->epoch;
    evb_link_read(&trunk->conn.link);
    if (link->epoch == epoch)
        link->last_read_us = trunk->conn.link.last_read_us;
}

/* The connection closes when its last link leaves; evb_trunks_uncork() frees it later. */
static void leave(struct evb_link *link)
{
    struct evb_trunk *trunk = link->trunk;
    int who = number_of(trunk, link);
    trunk->rider[who] = NULL;
    trunk->waits[who] = false;
    forget_turns(trunk, who);
    if (!is_ridden(trunk))
        evb_conn_close(&trunk->conn);
}

static bool is_dialing(const struct evb_link *link)
{
    return evb_link_is_dialing(&link->trunk->conn.link);
}

static const struct evb_link_door door = {send,         backlog,  flush, delivered,
                                          receiving_us, read_now, leave, is_dialing};

/* ---- replies ---- */

static void give(struct evb_trunk *trunk, int who, const struct evb_reply *reply)
{
    struct evb_link *link = who < EVB_RIDERS ? trunk->rider[who] : NULL;
    if (!link || link->stage != EVB_LINK_UP)
        return;
    link->last_read_us = trunk->conn.link.last_read_us;
    link->hooks->reply(link, reply, link->user);
}

/* The index of the link that a channel belongs to, by its hash tag. EVB_RIDERS: none. */
static int rider_of(const struct evb_trunk *trunk, const struct evb_reply *channel)
{
    const char *brace = channel->kind == EVB_REPLY_STRING ? strchr(channel->text, '{') : NULL;
    long tag = brace ? strtol(brace + 1, NULL, 10) : -1;
    return tag >= 0 && tag < EVB_TAGS ? trunk->all->rider_of[tag] : EVB_RIDERS;
}

/* A master that has lost a slot sends an unrequested sunsubscribe for the slot's channels. */
static bool lost_slot(const struct evb_trunk *trunk, const struct evb_reply *reply)
{
    bool asked = trunk->count && trunk->turns[trunk->first] & UNSUBSCRIBES;
    return trunk->subscribes && !asked && evb_reply_is_push(reply, "sunsubscribe");
}

static void bring_up(struct evb_trunk *trunk)
{
    for (int i = 0; i < EVB_RIDERS && trunk->conn.state == EVB_CONN_READY; i++) {
        struct evb_link *link = trunk->rider[i];
        if (!link || !trunk->waits[i])
            continue;
        trunk->waits[i] = false;
        link->stage = EVB_LINK_UP;
        link->last_read_us = trunk->conn.link.last_read_us;
        link->hooks->up(link, link->user);
    }
}

static void on_ready(void *user)
{
    struct evb_trunk *trunk = user;
    trunk->conn.link.gate.pushes = trunk->subscribes;
    bring_up(trunk);
}

static void on_reply(const struct evb_reply *reply, void *user)
{
    struct evb_trunk *trunk = user;
    char why[320];
    if (trunk->subscribes && evb_reply_is_smessage(reply)) {
        give(trunk, rider_of(trunk, reply->item[1]), reply);
    } else if (lost_slot(trunk, reply)) {
        int who = rider_of(trunk, reply->item[1]);
        if (who < EVB_RIDERS && trunk->rider[who])
            evb_link_fail(trunk->rider[who], EVBUS_EAWAY, "its slot has another master now");
    } else if (trunk->count == 0) {
        bool error = reply->kind == EVB_REPLY_ERROR;
        snprintf(why, sizeof why, "%s%.250s",
                 error ? "" : "protocol error: a reply without a command",
                 error ? reply->text : "");
        evb_link_fail(&trunk->conn.link, EVBUS_EPARSE, why);
    } else {
        give(trunk, next_turn(trunk), reply);
    }
}

static void on_down(int error, const char *why, void *user)
{
    struct evb_trunk *trunk = user;
    trunk->count = 0;
    for (int i = 0; i < EVB_RIDERS; i++) {
        struct evb_link *link = trunk->rider[i];
        if (!link)
            continue;
        evb_link_close(link);
        link->gate.level = trunk->conn.link.gate.level; /* shows whether a reply had begun */
        link->hooks->down(link, error, why, link->user);
    }
}

void evb_trunk_fail(struct evb_link *link, int error, const char *why)
{
    evb_conn_fail(&link->trunk->conn, error, why);
}

size_t evb_trunk_links(const struct evb_link *link, struct evb_link *links[EVB_RIDERS])
{
    const struct evb_trunk *trunk = link->trunk;
    size_t count = 0;
    for (int i = 0; i < EVB_RIDERS; i++)
        if (trunk->rider[i])
            links[count++] = trunk->rider[i];
    return count;
}

bool evb_trunk_is_turn(const struct evb_link *link, int64_t period_ms)
{
    const struct evb_trunk *trunk = link->trunk;
    int count = 0, own = 0;
    for (int i = 0; i < EVB_RIDERS; i++) {
        own = trunk->rider[i] == link ? count : own;
        count += trunk->rider[i] != NULL;
    }
    return evb_clock_mono_ms() / period_ms % count == own;
}

/* ---- attaching links ---- */

void evb_trunks_init(struct evb_trunks *all, struct evb_client *client, size_t max_frame)
{
    *all = (struct evb_trunks){.client = client, .max_frame = max_frame};
    memset(all->rider_of, EVB_RIDERS, sizeof all->rider_of);
    evb_list_init(&all->list);
}

static void trunk_free(struct evb_trunk *trunk)
{
    evb_conn_fini(&trunk->conn);
    evb_list_remove(&trunk->node);
    evb_free(trunk->turns);
    evb_free(trunk);
}

void evb_trunks_fini(struct evb_trunks *all)
{
    EVB_LIST_EACH(&all->list, node)
        trunk_free(evb_container(node, struct evb_trunk, node));
}

static struct evb_trunk *find(const struct evb_trunks *all, bool subscribes,
                              const struct evb_address *address)
{
    EVB_LIST_EACH(&all->list, node) {
        struct evb_trunk *trunk = evb_container(node, struct evb_trunk, node);
        if (trunk->subscribes == subscribes && trunk->address.port == address->port &&
            !strcmp(trunk->address.host, address->host) &&
            !strcmp(trunk->names.server, address->names->server) && is_ridden(trunk))
            return trunk;
    }
    return NULL;
}

/* Opens a shared connection. NULL: an error, with its message. */
static struct evb_trunk *trunk_new(struct evb_trunks *all, bool subscribes,
                                   const struct evb_address *address)
{
    static const struct evb_conn_type types[] = {
        {.name = "publisher", .ready = on_ready, .reply = on_reply, .down = on_down},
        {.name = "subscriber", .ready = on_ready, .reply = on_reply, .down = on_down}};
    struct evb_trunk *trunk = evb_calloc(1, sizeof *trunk);
    if (!trunk) {
        evb_fail_memory();
        return NULL;
    }
    trunk->all = all;
    trunk->address = *address;
    trunk->subscribes = subscribes;
    trunk->names = *address->names;
    trunk->address.names = &trunk->names;
    evb_list_push(&all->list, &trunk->node);
    if (evb_conn_init(&trunk->conn, all->client, &types[subscribes], all->max_frame, trunk) == 0 &&
        evb_conn_open(&trunk->conn, &trunk->address) == 0)
        return trunk;
    trunk_free(trunk);
    return NULL;
}

int evb_trunks_ride(struct evb_trunks *all, struct evb_link *link, bool subscribes, int rider,
                    const char *tag, const struct evb_address *address)
{
    evb_link_close(link);
    struct evb_trunk *trunk = find(all, subscribes, address);
    if (!trunk && !(trunk = trunk_new(all, subscribes, address)))
        return evbus_last_code();
    all->rider_of[strtol(tag, NULL, 10) % EVB_TAGS] = (uint8_t)rider;
    trunk->rider[rider] = link;
    trunk->waits[rider] = true;
    link->trunk = trunk;
    link->door = &door;
    link->address = *address;
    link->gate.error = NULL;
    link->stage = EVB_LINK_CONNECTING;
    return 0;
}

const struct evb_server *evb_trunk_server(const struct evb_link *link)
{
    return &link->trunk->conn.server;
}

void evb_trunks_cork(struct evb_trunks *all)
{
    all->corked = true;
}

void evb_trunks_uncork(struct evb_trunks *all)
{
    all->corked = false;
    EVB_LIST_EACH(&all->list, node) {
        struct evb_trunk *trunk = evb_container(node, struct evb_trunk, node);
        bring_up(trunk);
        evb_link_flush(&trunk->conn.link);
    }
    EVB_LIST_EACH(&all->list, node)
        if (!is_ridden(evb_container(node, struct evb_trunk, node)))
            trunk_free(evb_container(node, struct evb_trunk, node));
}
