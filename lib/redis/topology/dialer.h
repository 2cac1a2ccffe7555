/*
 * dialer.h - a connection to a server that knows where the masters are: a Sentinel or a Cluster
 * node. It resolves the host and connects to the first address that answers. The owner treats the
 * other addresses as further servers, because each may be a different server with different
 * information. Loop only.
 */
#ifndef EVB_REDIS_DIALER_H
#define EVB_REDIS_DIALER_H
#include "config/hosts.h"
#include "redis/conn/conn.h"
#include "redis/conn/race.h"

enum { EVB_RESOLVED_MS = 10000 }; /* so long after a lookup, an address counts as configured */

struct evb_endpoint {
    struct evb_host host;
    struct evb_tls_names names;
};

/* Reports another address of the dialer's host. */
typedef void (*evb_address_fn)(const struct evb_endpoint *endpoint, void *user);

struct evb_dialer {
    struct evb_endpoint endpoint; /* fixed while it is open */
    evb_address_fn address;       /* fixed after init */
    struct evb_dns dns;
    struct evb_race *race;
    struct evb_conn conn; /* its down() also reports a failed lookup, and must close the dialer */
};

/* An endpoint whose certificate must match its host. */
struct evb_endpoint evb_endpoint_of(const char *host, int port);
bool evb_endpoint_is_same(const struct evb_endpoint *a, const struct evb_endpoint *b);
/* "127.0.0.1:26379", "[::1]:26379" */
void evb_host_show(const char *host, int port, char *out, size_t room);

/* After evb_conn_init() of its `conn`. */
void evb_dialer_init(struct evb_dialer *dialer, const struct evb_endpoint *endpoint,
                     evb_address_fn address);
void evb_dialer_fini(struct evb_dialer *dialer);
/* 0: ready() or down() follows, never from within this call. Else an error with its message. */
int evb_dialer_open(struct evb_dialer *dialer);
void evb_dialer_close(struct evb_dialer *dialer); /* calls no hook; closed is fine */

/* The most informative failure of one search through several servers. */
struct evb_search_error {
    int code; /* 0: none */
    char why[EVB_FAULT_TEXT];
};

/* Keeps the first failure, but prefers a server's reply to a network error. The message begins with
 * `prefix` and names the dialer's host. */
void evb_search_error_note(struct evb_search_error *error, const char *prefix,
                           const struct evb_dialer *dialer, int code, const char *why);

#endif
