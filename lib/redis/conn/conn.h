/*
 * conn.h - an authenticated connection to one address: it loads the credentials, dials, logs in and
 * enforces deadlines. Its owner chooses the address, and uses `link` once it is ready. Loop only.
 */
#ifndef EVB_REDIS_CONN_H
#define EVB_REDIS_CONN_H
#include "base/timer.h"
#include "redis/conn/fault.h"
#include "redis/conn/hello.h"

/* What all connections to a server, a Cluster or a set of Sentinels have in common. */
struct evb_client {
    /* fixed after init */
    struct evb_loop *loop;
    struct evb_log *log;
    struct evb_metrics *metrics;
    int64_t connect_timeout_ms;

    struct evb_login login;
    struct evb_tls tls;
    const void *sole_reader;   /* the only history reader that may now request a large reply */
    bool has_met_other_system; /* an event of one has been ignored */
};

/* Reads the password and the certificates. 0, or an error with its message. */
int evb_client_load(struct evb_client *client);
/* The same, and calls the program's password function. evb_login_forget() wipes its result. */
int evb_client_prepare(struct evb_client *client);
/* Logs a failed connection, and counts it if it was a protocol error. */
void evb_client_report(struct evb_client *client, int level, int error, const char *why);
void evb_client_fini(struct evb_client *client);

enum evb_peer {
    EVB_PEER_MASTER,  /* must be a master and, in a Cluster, still belong to it */
    EVB_PEER_NODE,    /* any node of a Cluster; the owner checks its identity */
    EVB_PEER_SENTINEL /* gets no handshake: the owner sends AUTH with its first commands */
};

enum evb_conn_state {
    EVB_CONN_CLOSED,
    EVB_CONN_RESOLVING,
    EVB_CONN_DIALING,
    EVB_CONN_HANDSHAKE,
    EVB_CONN_READY
};

struct evb_conn_type { /* a hook may close or reopen the connection */
    const char *name;  /* in error messages: "NAME connection" */
    enum evb_peer peer;
    void (*ready)(void *user);
    void (*reply)(const struct evb_reply *reply, void *user); /* only while READY */
    void (*down)(int error, const char *why, void *user);     /* the state is already CLOSED */
    void (*connected)(void *user);                  /* the handshake begins; may be NULL */
    void (*refused)(const char *error, void *user); /* a handshake error reply; may be NULL */
};

struct evb_conn {
    /* fixed after init; borrowed */
    struct evb_client *client;
    const struct evb_conn_type *type;
    void *user;
    struct evb_lacks *lacks; /* receives optional commands that are denied; may be NULL */

    enum evb_conn_state state;
    int error;                /* of the last failure; 0: none since it was last READY */
    char why[EVB_FAULT_TEXT]; /* the message for `error` */
    struct evb_link link;
    struct evb_server server; /* from the handshake */
    struct evb_hello hello;
    unsigned generation; /* of the password in the handshake */
    const char *host;    /* borrowed, while RESOLVING */
    struct evb_timer deadline;
    bool has_deadline;
    int64_t silence_ms; /* see evb_conn_expect() */
};

/* 0, or EVBUS_ENOMEM. Any thread. */
int evb_conn_init(struct evb_conn *conn, struct evb_client *client,
                  const struct evb_conn_type *type, size_t max_frame, void *user);
void evb_conn_fini(struct evb_conn *conn); /* zeroed is fine */
/* The owner is looking up `host`. down() follows if that takes longer than the connect timeout. */
void evb_conn_resolving(struct evb_conn *conn, const char *host);
/* 0: ready() or down() follows within the connect timeout, never from within this call. Otherwise
 * an error with its message. Unless the peer is a master, the same deadline covers the owner's
 * first commands, until evb_conn_answered(). */
int evb_conn_open(struct evb_conn *conn, const struct evb_address *address);
/* The same without a deadline, after evb_client_prepare(): for connections that open together. */
int evb_conn_dial(struct evb_conn *conn, const struct evb_address *address);
void evb_conn_close(struct evb_conn *conn);                            /* calls no hook */
void evb_conn_fail(struct evb_conn *conn, int error, const char *why); /* calls down() */
/* The connection fails unless evb_conn_answered() is called within `ms`. After that time it stays
 * open as long as bytes arrive at least every `silence_ms`. */
void evb_conn_expect(struct evb_conn *conn, int64_t ms, int64_t silence_ms);
void evb_conn_answered(struct evb_conn *conn);
/* What an open connection is waiting for, as an error message. */
void evb_conn_explain(const struct evb_conn *conn, char *out, size_t room);
/* Since it dialed, the blank lines of the password file have become part of the password. */
bool evb_conn_has_untried_password(const struct evb_conn *conn);

#endif
