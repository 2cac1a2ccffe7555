/* conn.c - dials, logs in and enforces deadlines. Loop only. */
#include "redis/conn/conn.h"
#include "base/clock.h"
#include "base/platform.h"
#include <stdio.h>
#include <string.h>

int evb_client_load(struct evb_client *client)
{
    int rc = evb_login_refresh(&client->login, client->log);
    return rc == 0 ? evb_tls_load(&client->tls, client->log) : rc;
}

int evb_client_prepare(struct evb_client *client)
{
    int rc = evb_client_load(client);
    return rc == 0 ? evb_login_ask(&client->login) : rc;
}

/* Two descriptions would mislead: that of EVBUS_EREMOTE is about requests, and EVBUS_ESYS also
 * stands for a connection that the server has closed in order. `why` has the cause anyway. */
void evb_client_report(struct evb_client *client, int level, int error, const char *why)
{
    evb_count(client->metrics, EVB_COUNT_protocol_errors, error == EVBUS_EPARSE);
    if (error == EVBUS_EREMOTE || error == EVBUS_ESYS)
        evb_log(client->log, level, "redis: %s", why);
    else
        evb_log(client->log, level, "redis: %s (%s)", why, evbus_strerror(error));
}

void evb_client_fini(struct evb_client *client)
{
    evb_login_fini(&client->login);
    evb_tls_fini(&client->tls);
}

static void become_ready(struct evb_conn *conn)
{
    conn->state = EVB_CONN_READY;
    conn->error = 0;
    conn->why[0] = '\0';
    evb_wipe(&conn->hello, sizeof conn->hello);
    if (conn->type->peer == EVB_PEER_MASTER)
        evb_conn_answered(conn);
    conn->type->ready(conn->user);
}

/* A link on a shared connection (trunk.h) has no handshake of its own. */
static void on_up(struct evb_link *link, void *user)
{
    struct evb_conn *conn = user;
    conn->state = EVB_CONN_HANDSHAKE;
    if (conn->type->connected)
        conn->type->connected(conn->user);
    if (conn->hello.left)
        evb_link_flush(link);
    else if (conn->state == EVB_CONN_HANDSHAKE)
        become_ready(conn);
}

bool evb_conn_has_untried_password(const struct evb_conn *conn)
{
    const struct evb_login *login = &conn->client->login;
    return login->file.uses_whole && conn->generation != login->generation;
}

static void reopen(struct evb_conn *conn)
{
    struct evb_address address = conn->link.address;
    evb_conn_close(conn);
    int rc = evb_conn_open(conn, &address);
    if (rc != 0)
        evb_conn_fail(conn, rc, evbus_last_error());
}

static void continue_handshake(struct evb_conn *conn, const struct evb_reply *reply)
{
    char why[EVB_FAULT_TEXT];
    if (reply->kind == EVB_REPLY_ERROR && conn->type->refused)
        conn->type->refused(reply->text, conn->user);
    int rc = evb_hello_reply(&conn->hello, reply, &conn->server, conn->lacks, why, sizeof why);
    if (rc == EVBUS_EAWAY && conn->type->peer == EVB_PEER_NODE &&
        !strcmp(conn->server.role, "replica"))
        rc = 0;
    if (rc == EVBUS_EAUTH && conn->generation == conn->client->login.generation)
        evb_login_refused(&conn->client->login);
    if (rc == EVBUS_EAUTH && conn->generation != conn->client->login.generation)
        rc = EVBUS_EAWAY; /* the password has changed since, and the new one needs no pause */
    if (rc == EVBUS_EAWAY && conn->type->peer == EVB_PEER_NODE &&
        evb_conn_has_untried_password(conn))
        reopen(conn); /* a shard does this for both of its connections */
    else if (rc != 0)
        evb_conn_fail(conn, rc, why);
    else if (conn->hello.left == 0)
        become_ready(conn);
}

static void on_reply(struct evb_link *, const struct evb_reply *reply, void *user)
{
    struct evb_conn *conn = user;
    if (conn->state == EVB_CONN_READY)
        conn->type->reply(reply, conn->user);
    else
        continue_handshake(conn, reply);
}

static void on_down(struct evb_link *, int error, const char *why, void *user)
{
    evb_conn_fail(user, error, why);
}

/* Reads first, so that a stalled loop does not mistake unread replies for a silent server. */
static void on_deadline(void *user)
{
    struct evb_conn *conn = user;
    char why[EVB_FAULT_TEXT];
    evb_link_read(&conn->link);
    if (!conn->has_deadline || conn->deadline.at_ms)
        return;
    int64_t left_ms = conn->silence_ms - (evb_clock_mono_us() - conn->link.last_read_us) / 1000;
    if (left_ms > 0) {
        evb_timer_set_timeout(&conn->deadline, left_ms);
        return;
    }
    evb_conn_explain(conn, why, sizeof why);
    evb_link_fail(&conn->link, EVBUS_ETIMEDOUT, why);
}

int evb_conn_init(struct evb_conn *conn, struct evb_client *client,
                  const struct evb_conn_type *type, size_t max_frame, void *user)
{
    static const struct evb_link_hooks hooks = {on_up, on_reply, on_down};
    *conn = (struct evb_conn){.client = client, .type = type, .user = user};
    evb_link_init(&conn->link, client->loop, client->metrics, type->name, max_frame, &hooks, conn);
    return evb_timer_init(&conn->deadline, client->loop, on_deadline, conn);
}

void evb_conn_fini(struct evb_conn *conn)
{
    evb_conn_close(conn);
    evb_timer_fini(&conn->deadline);
}

void evb_conn_resolving(struct evb_conn *conn, const char *host)
{
    conn->state = EVB_CONN_RESOLVING;
    conn->host = host;
    evb_conn_expect(conn, conn->client->connect_timeout_ms, 0);
}

/* Certificates for Sentinels are loaded once for each search, and their password is fixed. */
int evb_conn_open(struct evb_conn *conn, const struct evb_address *address)
{
    struct evb_client *client = conn->client;
    evb_conn_expect(conn, client->connect_timeout_ms, 0);
    int rc = conn->type->peer == EVB_PEER_SENTINEL ? 0 : evb_client_prepare(client);
    if (rc == 0)
        rc = evb_conn_dial(conn, address);
    evb_login_forget(&client->login);
    if (rc != 0)
        evb_conn_close(conn);
    return rc;
}

/* The handshake is queued now, so no other command can precede it and the password need not be
 * kept. The link sends nothing before it has verified the server. */
int evb_conn_dial(struct evb_conn *conn, const struct evb_address *address)
{
    struct evb_client *client = conn->client;
    bool secure = client->tls.set.enabled;
    int rc = evb_login_check(&client->login, address, secure, client->log);
    if (rc == 0)
        rc = evb_link_open(&conn->link, address, secure ? &client->tls : NULL);
    if (rc != 0)
        return rc;
    conn->state = EVB_CONN_DIALING;
    conn->generation = client->login.generation;
    if (conn->type->peer != EVB_PEER_SENTINEL)
        evb_hello_send(&conn->hello, &conn->link, &client->login,
                       conn->type->peer == EVB_PEER_MASTER);
    return 0;
}

void evb_conn_close(struct evb_conn *conn)
{
    conn->state = EVB_CONN_CLOSED;
    evb_wipe(&conn->hello, sizeof conn->hello);
    evb_conn_answered(conn);
    evb_link_close(&conn->link);
}

/* `why` may be part of a reply, and down() may make the connection fail again. */
void evb_conn_fail(struct evb_conn *conn, int error, const char *why)
{
    char text[sizeof conn->why];
    snprintf(text, sizeof text, "%s", why);
    memcpy(conn->why, text, strlen(text) + 1); /* the stack behind it may hold a password */
    conn->error = error;
    evb_conn_close(conn);
    conn->type->down(error, text, conn->user);
}

void evb_conn_expect(struct evb_conn *conn, int64_t ms, int64_t silence_ms)
{
    conn->has_deadline = true;
    conn->silence_ms = silence_ms;
    evb_timer_set_timeout(&conn->deadline, ms);
}

void evb_conn_answered(struct evb_conn *conn)
{
    conn->has_deadline = false;
    evb_timer_stop(&conn->deadline);
}

void evb_conn_explain(const struct evb_conn *conn, char *out, size_t room)
{
    if (conn->state == EVB_CONN_RESOLVING)
        snprintf(out, room, "no answer from the resolver for %s", conn->host);
    else if (conn->state == EVB_CONN_READY)
        snprintf(out, room, "no answer in time");
    else
        snprintf(out, room, "no connection within %lld ms%s",
                 (long long)conn->client->connect_timeout_ms, evb_link_silence(&conn->link));
}
