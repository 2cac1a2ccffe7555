/* sentinel_link.c - one Sentinel and its connection. Loop only. */
#include "redis/topology/sentinel_link.h"
#include "base/clock.h"
#include "base/platform.h"
#include <evbus.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { FRAME_MAX = 1 << 20 };

static const char channel[] = "+switch-master";

/* ---- commands ---- */

static void say(struct evb_sentry *sentry, enum evb_sentry_say what, const char *const words[])
{
    sentry->said[sentry->count++] = what;
    sentry->left++;
    evb_link_command(&sentry->dialer.conn.link, words);
}

static void ask(struct evb_sentry *sentry)
{
    const char *name = sentry->all->master;
    const char *master[] = {"SENTINEL", "MASTER", name, NULL};
    const char *address[] = {"SENTINEL", "GET-MASTER-ADDR-BY-NAME", name, NULL};
    const char *others[] = {"SENTINEL", "SENTINELS", name, NULL};
    /* In this order, the epoch is never newer than the address that it is paired with. */
    say(sentry, EVB_SENTRY_SAY_MASTER, master);
    if (sentry->asks_others || !sentry->trusted)
        say(sentry, EVB_SENTRY_SAY_OTHERS, others);
    say(sentry, EVB_SENTRY_SAY_ADDRESS, address);
    sentry->asks_others = false;
    sentry->state = EVB_SENTRY_ASKED;
    evb_link_flush(&sentry->dialer.conn.link);
}

void evb_sentry_ask(struct evb_sentry *sentry, int64_t timeout_ms)
{
    evb_conn_expect(&sentry->dialer.conn, timeout_ms, 0);
    sentry->since_ms = evb_clock_mono_ms();
    sentry->count = sentry->left = 0;
    ask(sentry);
}

void evb_sentry_listen(struct evb_sentry *sentry)
{
    static const char *const words[] = {"SUBSCRIBE", channel, NULL};
    sentry->since_ms = evb_clock_mono_ms();
    sentry->state = EVB_SENTRY_LISTENING;
    sentry->dialer.conn.link.gate.pushes = true;
    evb_link_command(&sentry->dialer.conn.link, words);
    evb_link_flush(&sentry->dialer.conn.link);
}

void evb_sentry_ping(struct evb_sentry *sentry)
{
    static const char *const words[] = {"PING", NULL};
    evb_link_command(&sentry->dialer.conn.link, words);
    evb_link_flush(&sentry->dialer.conn.link);
}

/* ---- replies ---- */

static const struct {
    unsigned is;
    const char *remedy;
} refusals[] = {
    {EVB_ERROR_BAD_LOGIN, "check sentinel.username and sentinel.password"},
    {EVB_ERROR_NO_LOGIN, "set sentinel.password"},
    {EVB_ERROR_PROTECTED, "protected mode: set requirepass on the Sentinel, and sentinel.password"},
    {EVB_ERROR_PERMISSION, "its user needs the permissions that evbus_acl(7) lists"},
    {EVB_ERROR_MISSING,
     "this is not a Sentinel: sentinel.hosts is for Sentinels, redis.host for a Redis server"},
    {~0U, "see the Sentinel's log"},
};

/* Ends the connection. The Sentinel's error text may quote the command, and with it a password. */
static void refuse(struct evb_sentry *sentry, const struct evb_reply *reply)
{
    size_t i = 0;
    char why[300], stray[EVB_STRAY_TEXT] = "";
    int code = evb_error_code(reply->text);
    while (!evb_error_is(reply->text, refusals[i].is))
        i++;
    if (code == EVBUS_EAUTH)
        evb_login_describe_stray(&sentry->all->client.login, stray);
    bool told = code == EVBUS_EAUTH || code == EVBUS_EDENIED;
    snprintf(why, sizeof why, "%.*s%s%s%s", told ? (int)strcspn(reply->text, " ") : 0, reply->text,
             told ? ": " : "", stray, refusals[i].remedy);
    evb_wipe((char *)reply->text, reply->length);
    evb_link_fail(&sentry->dialer.conn.link, code, why);
}

/* The value of `name` in a list of names and values; NULL: it is missing. */
static const char *field(const struct evb_reply *pairs, const char *name)
{
    for (size_t i = 0; i + 1 < pairs->count; i += 2)
        if (evb_reply_fits(pairs->item[i], "+") && evb_reply_fits(pairs->item[i + 1], "+") &&
            !strcmp(pairs->item[i]->text, name))
            return pairs->item[i + 1]->text;
    return NULL;
}

static int port_of(const char *text)
{
    long port = text ? strtol(text, NULL, 10) : 0;
    return port > 0 && port <= 65535 ? (int)port : 0;
}

static void on_master(struct evb_sentry *sentry, const struct evb_reply *reply)
{
    const char *epoch = field(reply, "config-epoch"), *flags = field(reply, "flags");
    sentry->epoch = epoch ? strtoll(epoch, NULL, 10) : -1;
    sentry->shaky = flags && (strstr(flags, "down") || strstr(flags, "failover"));
}

static void on_address(struct evb_sentry *sentry, const struct evb_reply *reply)
{
    struct evb_master master = {.epoch = sentry->epoch, .shaky = sentry->shaky};
    if (evb_reply_fits(reply, "_")) {
        evb_link_fail(&sentry->dialer.conn.link, EVBUS_ENOENT,
                      "it knows no master of that name: check sentinel.master");
        return;
    }
    if (evb_reply_fits(reply, "[++]") && reply->item[0]->length < sizeof master.host)
        master.port = port_of(reply->item[1]->text);
    if (!master.port || !reply->item[0]->text[0]) {
        evb_link_fail(&sentry->dialer.conn.link, EVBUS_EPARSE,
                      "protocol error: malformed reply about the master");
        return;
    }
    memcpy(master.host, reply->item[0]->text, reply->item[0]->length + 1);
    sentry->state = EVB_SENTRY_IDLE;
    evb_conn_answered(&sentry->dialer.conn);
    sentry->all->hooks->named(sentry, &master, sentry->all->user);
}

static void on_others(struct evb_sentry *sentry, const struct evb_reply *reply)
{
    for (size_t i = 0; i < reply->count; i++) {
        const char *host = field(reply->item[i], "ip");
        int port = port_of(field(reply->item[i], "port"));
        evb_ids_add(&sentry->peers, field(reply->item[i], "runid"));
        if (!sentry->trusted || !host || !host[0] || strlen(host) >= EVB_HOST_ROOM || !port)
            continue;
        struct evb_endpoint other = evb_endpoint_of(host, port);
        sentry->all->hooks->other(&other, sentry->all->user);
    }
}

/* "+switch-master" has "name old-ip old-port new-ip new-port"; other masters are ignored. */
static void on_push(struct evb_sentry *sentry, const struct evb_reply *reply)
{
    const char *name = sentry->all->master;
    size_t length = strlen(name);
    if (evb_reply_is_message(reply) && !strncmp(reply->item[2]->text, name, length) &&
        reply->item[2]->text[length] == ' ')
        sentry->all->hooks->hinted(sentry, sentry->all->user);
}

static void on_reply(const struct evb_reply *reply, void *user)
{
    struct evb_sentry *sentry = user;
    bool error = reply->kind == EVB_REPLY_ERROR;
    if (sentry->state == EVB_SENTRY_LISTENING) {
        if (error)
            refuse(sentry, reply);
        else
            on_push(sentry, reply);
        return;
    }
    if (sentry->left == 0) {
        evb_link_fail(&sentry->dialer.conn.link, EVBUS_EPARSE,
                      "protocol error: a reply without a command");
        return;
    }
    enum evb_sentry_say step = sentry->said[sentry->count - sentry->left--];
    /* The epoch and the Sentinel list are optional. Some Sentinels may have no password yet. */
    bool needed = step == EVB_SENTRY_SAY_ADDRESS || step == EVB_SENTRY_SAY_AUTH ||
                  evb_reply_is_error(reply, EVB_ERROR_PROTECTED); /* no other reply follows */
    if (error && needed && !evb_error_is(reply->text, EVB_ERROR_NEEDLESS_LOGIN)) {
        refuse(sentry, reply);
    } else if (step == EVB_SENTRY_SAY_MASTER) {
        on_master(sentry, reply);
    } else if (step == EVB_SENTRY_SAY_ADDRESS) {
        on_address(sentry, reply);
    } else if (step == EVB_SENTRY_SAY_OTHERS) {
        on_others(sentry, reply);
    }
}

/* ---- the connection ---- */

static void on_ready(void *user)
{
    struct evb_sentry *sentry = user;
    const struct evb_login *login = &sentry->all->client.login;
    const char *password = evb_login_password(login);
    const char *both[] = {"AUTH", login->username, password, NULL},
               *one[] = {"AUTH", password, NULL};
    sentry->count = sentry->left = 0;
    if (password[0] || login->username[0])
        say(sentry, EVB_SENTRY_SAY_AUTH, login->username[0] ? both : one);
    ask(sentry);
}

static void on_down(int error, const char *why, void *user)
{
    struct evb_sentry *sentry = user;
    evb_sentry_close(sentry);
    sentry->all->hooks->down(sentry, error, why, sentry->all->user);
}

static void on_another_address(const struct evb_endpoint *endpoint, void *user)
{
    const struct evb_sentry *sentry = user;
    sentry->all->hooks->address(sentry, endpoint, sentry->all->user);
}

int evb_sentry_init(struct evb_sentry *sentry, struct evb_sentries *all,
                    const struct evb_endpoint *endpoint)
{
    static const struct evb_conn_type type = {.name = "sentinel",
                                              .peer = EVB_PEER_SENTINEL,
                                              .ready = on_ready,
                                              .reply = on_reply,
                                              .down = on_down};
    int rc = evb_conn_init(&sentry->dialer.conn, &all->client, &type, FRAME_MAX, sentry);
    sentry->all = all;
    evb_dialer_init(&sentry->dialer, endpoint, on_another_address);
    return rc;
}

int evb_sentry_open(struct evb_sentry *sentry, bool trusted)
{
    sentry->trusted = trusted;
    sentry->peers.added = 0;
    sentry->since_ms = evb_clock_mono_ms();
    sentry->state = EVB_SENTRY_OPENING;
    int rc = evb_dialer_open(&sentry->dialer);
    if (rc != 0)
        sentry->state = EVB_SENTRY_CLOSED;
    return rc;
}

void evb_sentry_close(struct evb_sentry *sentry)
{
    evb_dialer_close(&sentry->dialer);
    sentry->state = EVB_SENTRY_CLOSED;
}
