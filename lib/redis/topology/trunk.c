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
    bool subscribes, ready;
    struct evb_link link;
    struct evb_hello hello;
    struct evb_server server;
    struct evb_link *rider[EVB_RIDERS]; /* borrowed */
    bool waits[EVB_RIDERS];             /* for its up() */

    uint8_t *turns; /* owned ring: whose command the next reply is for */
    size_t first, count, room;
};

static struct evb_trunk *trunk_of(const struct evb_link *link)
{
    return link->trunk;
}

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

/* ---- turns ---- */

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
        trunk->link.gate.error = evb_gate_no_memory;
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

/* ---- what a link does with its trunk ---- */

static void send(struct evb_link *link, const char *bytes, size_t length)
{
    struct evb_trunk *trunk = trunk_of(link);
    if (link->stage != EVB_LINK_UP)
        return;
    note_turn(trunk, number_of(trunk, link), bytes, length);
    evb_link_send(&trunk->link, bytes, length);
}

static size_t backlog(const struct evb_link *link)
{
    return evb_link_backlog(&trunk_of(link)->link);
}

static void flush(struct evb_link *link)
{
    struct evb_trunk *trunk = trunk_of(link);
    if (link->gate.error) /* a command is missing: replies could not be told apart */
        evb_link_fail(&trunk->link, EVBUS_ENOMEM, link->gate.error);
    else if (!trunk->all->corked)
        evb_link_flush(&trunk->link);
}

static uint64_t delivered(const struct evb_link *link)
{
    return evb_link_delivered(&trunk_of(link)->link);
}

static void read_now(struct evb_link *link)
{
    struct evb_trunk *trunk = trunk_of(link);
    unsigned epoch = link->epoch;
    evb_link_read(&trunk->link);
    if (link->epoch == epoch)
        link->last_read_us = trunk->link.last_read_us;
}

/* The connection goes with the last of them; its memory with the next round. */
static void leave(struct evb_link *link)
{
    struct evb_trunk *trunk = trunk_of(link);
    int who = number_of(trunk, link);
    trunk->rider[who] = NULL;
    trunk->waits[who] = false;
    forget_turns(trunk, who);
    if (!is_ridden(trunk))
        evb_link_close(&trunk->link);
}

static const struct evb_link_door door = {send, backlog, flush, delivered, read_now, leave};

/* ---- replies ---- */

static void give(struct evb_trunk *trunk, int who, const struct evb_reply *reply)
{
    struct evb_link *link = who < EVB_RIDERS ? trunk->rider[who] : NULL;
    if (!link || link->stage != EVB_LINK_UP)
        return;
    link->last_read_us = trunk->link.last_read_us;
    link->hooks->reply(link, reply, link->user);
}

/* By the hash tag of its channel. */
static int rider_of(const struct evb_trunk *trunk, const struct evb_reply *channel)
{
    const char *brace = channel->kind == EVB_REPLY_STRING ? strchr(channel->text, '{') : NULL;
    long tag = brace ? strtol(brace + 1, NULL, 10) : -1;
    return tag >= 0 && tag < EVB_TAGS ? trunk->all->rider_of[tag] : EVB_RIDERS;
}

/* A master that has given a slot away ends the subscriptions to its channels unasked. */
static bool lost_slot(const struct evb_trunk *trunk, const struct evb_reply *reply)
{
    bool asked = trunk->count && trunk->turns[trunk->first] & UNSUBSCRIBES;
    return trunk->subscribes && !asked && evb_reply_is_push(reply, "sunsubscribe");
}

static void bring_up(struct evb_trunk *trunk)
{
    for (int i = 0; i < EVB_RIDERS && trunk->ready; i++) {
        struct evb_link *link = trunk->rider[i];
        if (!link || !trunk->waits[i])
            continue;
        trunk->waits[i] = false;
        link->stage = EVB_LINK_UP;
        link->last_read_us = trunk->link.last_read_us;
        link->hooks->up(link, link->user);
    }
}

static void on_signed_in(struct evb_trunk *trunk)
{
    evb_login_forget(&trunk->all->login);
    trunk->ready = true;
    trunk->link.gate.pushes = trunk->subscribes;
    bring_up(trunk);
}

static void on_reply(struct evb_link *own, const struct evb_reply *reply, void *user)
{
    struct evb_trunk *trunk = user;
    char why[320];
    if (trunk->hello.left) {
        int rc = evb_hello_reply(&trunk->hello, reply, &trunk->server, NULL, why, sizeof why);
        if (rc != 0)
            evb_link_fail(own, rc, why);
        else if (trunk->hello.left == 0)
            on_signed_in(trunk);
    } else if (trunk->subscribes && evb_reply_is_smessage(reply)) {
        give(trunk, rider_of(trunk, reply->item[1]), reply);
    } else if (lost_slot(trunk, reply)) {
        int who = rider_of(trunk, reply->item[1]);
        if (who < EVB_RIDERS && trunk->rider[who])
            evb_link_fail(trunk->rider[who], EVBUS_EAWAY, "its slot has another master now");
    } else if (trunk->count == 0) {
        bool error = reply->kind == EVB_REPLY_ERROR;
        snprintf(why, sizeof why, "%s%.250s",
                 error ? "" : "protocol error: an answer without a question",
                 error ? reply->text : "");
        evb_link_fail(own, EVBUS_EPARSE, why);
    } else {
        give(trunk, next_turn(trunk), reply);
    }
}

static void on_up(struct evb_link *own, void *user)
{
    struct evb_trunk *trunk = user;
    int rc = evb_trunks_prepare(trunk->all);
    if (rc == 0)
        rc = evb_login_check(&trunk->all->login, &trunk->address, trunk->all->tls.set.enabled,
                             trunk->all->log);
    if (rc != 0)
        evb_link_fail(own, rc, evbus_last_error());
    else
        evb_hello_send(&trunk->hello, own, &trunk->all->login);
}

static void on_down(struct evb_link *own, int error, const char *why, void *user)
{
    struct evb_trunk *trunk = user;
    (void)own;
    trunk->ready = false;
    trunk->hello.left = 0;
    trunk->count = 0;
    for (int i = 0; i < EVB_RIDERS; i++) {
        struct evb_link *link = trunk->rider[i];
        if (!link)
            continue;
        evb_link_close(link);
        link->hooks->down(link, error, why, link->user);
    }
}

static const struct evb_link_hooks hooks = {on_up, on_reply, on_down};

void evb_trunk_fail(struct evb_link *link, int error, const char *why)
{
    struct evb_trunk *trunk = trunk_of(link);
    evb_link_close(&trunk->link);
    on_down(&trunk->link, error, why, trunk);
}

size_t evb_trunk_links(const struct evb_link *link, struct evb_link *links[EVB_RIDERS])
{
    const struct evb_trunk *trunk = trunk_of(link);
    size_t count = 0;
    for (int i = 0; i < EVB_RIDERS; i++)
        if (trunk->rider[i])
            links[count++] = trunk->rider[i];
    return count;
}

bool evb_trunk_is_turn(const struct evb_link *link, int64_t period_ms)
{
    const struct evb_trunk *trunk = trunk_of(link);
    int count = 0, own = 0;
    for (int i = 0; i < EVB_RIDERS; i++) {
        own = trunk->rider[i] == link ? count : own;
        count += trunk->rider[i] != NULL;
    }
    return evb_clock_mono_ms() / period_ms % count == own;
}

/* ---- riding ---- */

void evb_trunks_init(struct evb_trunks *all, const struct evb_login *login,
                     const struct evb_tls_settings *tls, size_t max_frame, struct evb_loop *loop,
                     struct evb_log *log, struct evb_metrics *metrics)
{
    *all = (struct evb_trunks){
        .loop = loop, .log = log, .metrics = metrics, .max_frame = max_frame, .login = *login};
    memset(all->rider_of, EVB_RIDERS, sizeof all->rider_of);
    evb_tls_init(&all->tls, tls);
    evb_list_init(&all->list);
}

static void trunk_free(struct evb_trunk *trunk)
{
    evb_link_close(&trunk->link);
    evb_list_remove(&trunk->node);
    evb_free(trunk->turns);
    evb_free(trunk);
}

void evb_trunks_fini(struct evb_trunks *all)
{
    if (!all->loop)
        return;
    EVB_LIST_EACH(&all->list, node)
        trunk_free(evb_container(node, struct evb_trunk, node));
    evb_tls_fini(&all->tls);
    evb_login_fini(&all->login);
    all->loop = NULL;
}

int evb_trunks_prepare(struct evb_trunks *all)
{
    int rc = evb_login_load(&all->login);
    if (rc == 0)
        rc = evb_tls_load(&all->tls, all->log);
    return rc == 0 ? evb_login_ask(&all->login) : rc;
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

/* Connects. NULL: an error, with its sentence. */
static struct evb_trunk *trunk_new(struct evb_trunks *all, bool subscribes,
                                   const struct evb_address *address)
{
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
    evb_link_init(&trunk->link, all->loop, all->metrics, subscribes ? "subscriber" : "publisher",
                  all->max_frame, &hooks, trunk);
    evb_list_push(&all->list, &trunk->node);
    bool secure = all->tls.set.enabled;
    int rc = secure ? evb_tls_load(&all->tls, all->log) : 0;
    if (rc == 0 && evb_link_open(&trunk->link, &trunk->address, secure ? &all->tls : NULL) == 0)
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
    return &trunk_of(link)->server;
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
        evb_link_flush(&trunk->link);
    }
    EVB_LIST_EACH(&all->list, node)
        if (!is_ridden(evb_container(node, struct evb_trunk, node)))
            trunk_free(evb_container(node, struct evb_trunk, node));
}
