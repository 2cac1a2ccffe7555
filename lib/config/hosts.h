/*
 * hosts.h - a list of hosts with ports: "h1:26379,h2,[::1]:26380". Pure; any thread. Called by
 * config.c, which checks it, by redis/topology/sentinel.c and redis/topology/cluster.c.
 */
#ifndef EVB_HOSTS_H
#define EVB_HOSTS_H
#include <stddef.h>

enum { EVB_HOST_ROOM = 256, EVB_HOSTS_MOST = 16, EVB_SENTINEL_PORT = 26379, EVB_REDIS_PORT = 6379 };

struct evb_host {
    char name[EVB_HOST_ROOM]; /* without brackets */
    int port;
};

/* One host, with `usual` as its port if it has none. 0, or EVBUS_EINVAL as below. */
int evb_host_read(const char *label, const char *text, size_t length, int usual,
                  struct evb_host *out);
/* Returns the number of hosts, from 0 to EVB_HOSTS_MOST; `port` is the default port. On
 * EVBUS_EINVAL the message begins with `label` and quotes nothing from the list, which may contain
 * a password. */
int evb_hosts_read(const char *label, const char *text, int port,
                   struct evb_host out[EVB_HOSTS_MOST]);

#endif
