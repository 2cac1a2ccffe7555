/* dialer.c - resolves a Sentinel or a Cluster node and connects to it. Loop only. */
#include "redis/topology/dialer.h"
#include <evbus.h>
#include <stdio.h>
#include <string.h>

struct evb_endpoint evb_endpoint_of(const char *host, int port)
{
    struct evb_endpoint endpoint = {.host.port = port};
    snprintf(endpoint.host.name, sizeof endpoint.host.name, "%s", host);
    snprintf(endpoint.names.server, sizeof endpoint.names.server, "%s", host);
    return endpoint;
}

bool evb_endpoint_is_same(const struct evb_endpoint *a, const struct evb_endpoint *b)
{
    return a->host.port == b->host.port && !strcmp(a->host.name, b->host.name) &&
           !strcmp(a->names.server, b->names.server);
}

void evb_host_show(const char *host, int port, char *out, size_t room)
{
    bool colons = strchr(host, ':') != NULL;
    snprintf(out, room, "%s%s%s:%d", colons ? "[" : "", host, colons ? "]" : "", port);
}

static int dial(struct evb_dialer *dialer, struct evb_address address)
{
    address.names = &dialer->endpoint.names;
    return evb_conn_open(&dialer->conn, &address);
}

static void report(struct evb_dialer *dialer, const struct evb_address *address)
{
    struct evb_endpoint other = dialer->endpoint;
    snprintf(other.host.name, sizeof other.host.name, "%s", address->host);
    dialer->address(&other, dialer->conn.user);
}

/* The overtaken address may be only slow, and the one server that knows the master. */
static void on_overtaken(int, const struct evb_address *winner, void *user)
{
    struct evb_dialer *dialer = user;
    report(dialer, &dialer->conn.link.address);
    int rc = dial(dialer, *winner);
    if (rc != 0)
        evb_conn_fail(&dialer->conn, rc, evbus_last_error());
}

static void on_resolved(const struct evb_address *addresses, int count, const char *why, void *user)
{
    struct evb_dialer *dialer = user;
    char text[EVB_FAULT_TEXT];
    for (int i = 1; i < count; i++)
        report(dialer, &addresses[i]);
    int rc = count ? dial(dialer, addresses[0]) : EVBUS_ENOENT;
    if (rc == 0) {
        evb_race_start(&dialer->race, &dialer->conn.link, addresses + 1, count - 1, on_overtaken,
                       dialer);
        return;
    }
    snprintf(text, sizeof text, "%s%s",
             count ? "" : "cannot resolve its name: ", count ? evbus_last_error() : why);
    evb_conn_fail(&dialer->conn, rc, text);
}

void evb_dialer_init(struct evb_dialer *dialer, const struct evb_endpoint *endpoint,
                     evb_address_fn address)
{
    dialer->endpoint = *endpoint;
    dialer->address = address;
    evb_dns_init(&dialer->dns, dialer->conn.client->loop, on_resolved, dialer);
}

void evb_dialer_fini(struct evb_dialer *dialer)
{
    evb_race_stop(&dialer->race);
    evb_conn_fini(&dialer->conn);
    evb_dns_fini(&dialer->dns);
}

int evb_dialer_open(struct evb_dialer *dialer)
{
    const struct evb_host *host = &dialer->endpoint.host;
    struct evb_address address;
    if (evb_dns_parse(host->name, host->port, &address))
        return dial(dialer, address);
    int rc = evb_dns_start(&dialer->dns, host->name, host->port);
    if (rc == 0)
        evb_conn_resolving(&dialer->conn, host->name);
    return rc;
}

void evb_dialer_close(struct evb_dialer *dialer)
{
    evb_race_stop(&dialer->race);
    evb_dns_stop(&dialer->dns);
    evb_conn_close(&dialer->conn);
}

static bool is_network(int code)
{
    return code == EVBUS_ESYS || code == EVBUS_ETIMEDOUT;
}

void evb_search_error_note(struct evb_search_error *error, const char *prefix,
                           const struct evb_dialer *dialer, int code, const char *why)
{
    char host[EVB_HOST_ROOM + 10], label[40], text[EVB_FAULT_TEXT];
    size_t length =
        (size_t)snprintf(label, sizeof label, "%s connection: ", dialer->conn.link.name);
    why += strncmp(why, label, length) == 0 ? length : 0;
    evb_host_show(dialer->endpoint.host.name, dialer->endpoint.host.port, host, sizeof host);
    bool named = strstr(why, host) != NULL;
    snprintf(text, sizeof text, "%s%s%s%s", prefix, named ? "" : host, named ? "" : ": ", why);
    evb_log(dialer->conn.client->log, EVBUS_LOG_DEBUG, "redis: %s", text);
    if (error->code && (is_network(code) || !is_network(error->code)))
        return;
    error->code = code;
    memcpy(error->why, text, strlen(text) + 1);
}
