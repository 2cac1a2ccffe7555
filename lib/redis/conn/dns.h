/*
 * dns.h - a host name to numeric addresses: getaddrinfo(3), so that every name that other
 * programs of the machine know is known here, too. It may take half a minute and cannot be stopped,
 * so it runs on a thread of its own, which owns all that it touches: the loop never waits for it,
 * and the bus may go meanwhile. Numeric names and Unix paths never get here. Loop only.
 */
#ifndef EVB_REDIS_DNS_H
#define EVB_REDIS_DNS_H
#include "redis/conn/link.h"

#define EVB_ADDRESSES 8

struct evb_lookup;

struct evb_dns {
    struct evb_loop *loop;     /* fixed after init */
    struct evb_lookup *lookup; /* the last one (a reference); NULL: none */
    bool waits;                /* done() is to be called */
    /* count 0: `why` tells */
    void (*done)(const struct evb_address *addresses, int count, const char *why, void *user);
    void *user;
};

void evb_dns_init(struct evb_dns *dns, struct evb_loop *loop,
                  void (*done)(const struct evb_address *, int, const char *, void *), void *user);
/* 0: done() follows, never from within this call. Else an error with its message. A lookup of
 * the same host and port that was still under way when its caller stopped waiting is waited for
 * again, so that a resolver slower than the caller's timeout is of use. */
int evb_dns_start(struct evb_dns *dns, const char *host, int port);
void evb_dns_stop(struct evb_dns *dns); /* done() is not called any more */
void evb_dns_fini(struct evb_dns *dns); /* leaves a lookup under way to itself, waits for none */
bool evb_dns_is_numeric(const char *host);
/* False: the host is a name, and needs a lookup. */
bool evb_dns_parse(const char *host, int port, struct evb_address *out);

#endif
