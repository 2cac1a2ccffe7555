/* dialer.c - resolves a Sentinel or a Cluster node and connects to it. Loop only. */
#include "redis/topology/dialer.h"
#include "base/clock.h"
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
    const struct evb_dialing *common = dialer->common;
    bool secure = common->tls->set.enabled;
    address.names = &dialer->endpoint.names;
    dialer->since_ms = evb_clock_mono_ms();
    int rc = evb_login_check(common->login, &address, secure, common->log);
    return rc == 0 ? evb_link_open(&dialer->link, &address, secure ? common->tls : NULL) : rc;
}

static void on_resolved(const struct evb_address *addresses, int count, const char *why, void *user)
{
    struct evb_dialer *dialer = user;
    struct evb_endpoint other = dialer->endpoint;
    char text[EVB_FAULT_TEXT];
    for (int i = 1; i < count; i++) {
        snprintf(other.host.name, sizeof other.host.name, "%s", addresses[i].host);
        dialer->common->address(&other, dialer->link.user);
    }
    int rc = count ? dial(dialer, addresses[0]) : EVBUS_ENOENT;
    if (rc == 0)
        return;
    snprintf(text, sizeof text, "%s%s",
             count ? "" : "cannot resolve its name: ", count ? evbus_last_error() : why);
    dialer->common->hooks->down(&dialer->link, rc, text, dialer->link.user);
}

void evb_dialer_init(struct evb_dialer *dialer, const struct evb_dialing *common,
                     const struct evb_endpoint *endpoint, void *user)
{
    *dialer = (struct evb_dialer){.common = common, .endpoint = *endpoint};
    evb_dns_init(&dialer->dns, common->loop, on_resolved, dialer);
    evb_link_init(&dialer->link, common->loop, common->metrics, common->name, common->max_frame,
                  common->hooks, user);
}

void evb_dialer_fini(struct evb_dialer *dialer)
{
    evb_dialer_close(dialer);
    evb_dns_fini(&dialer->dns);
}

int evb_dialer_open(struct evb_dialer *dialer)
{
    const struct evb_host *host = &dialer->endpoint.host;
    struct evb_address address;
    if (evb_dns_parse(host->name, host->port, &address))
        return dial(dialer, address);
    dialer->since_ms = evb_clock_mono_ms();
    return evb_dns_start(&dialer->dns, host->name, host->port);
}

void evb_dialer_close(struct evb_dialer *dialer)
{
    evb_dns_stop(&dialer->dns);
    evb_link_close(&dialer->link);
}

bool evb_dialer_is_late(const struct evb_dialer *dialer)
{
    return evb_clock_mono_ms() - dialer->since_ms >= dialer->common->timeout_ms;
}

void evb_dialer_explain(const struct evb_dialer *dialer, char *out, size_t room)
{
    if (dialer->dns.waits)
        snprintf(out, room, "no answer from the resolver for %s", dialer->endpoint.host.name);
    else
        snprintf(out, room, "no answer in time%s", evb_link_silence(&dialer->link));
}

static bool is_network(int code)
{
    return code == EVBUS_ESYS || code == EVBUS_ETIMEDOUT;
}

void evb_search_error_note(struct evb_search_error *error, const char *prefix,
                           const struct evb_dialer *dialer, int code, const char *why)
{
    char host[EVB_HOST_ROOM + 10], label[40], text[EVB_FAULT_TEXT];
    size_t length = (size_t)snprintf(label, sizeof label, "%s connection: ", dialer->common->name);
    why += strncmp(why, label, length) == 0 ? length : 0;
    evb_host_show(dialer->endpoint.host.name, dialer->endpoint.host.port, host, sizeof host);
    bool named = strstr(why, host) != NULL;
    snprintf(text, sizeof text, "%s%s%s%s", prefix, named ? "" : host, named ? "" : ": ", why);
    evb_log(dialer->common->log, EVBUS_LOG_DEBUG, "redis: %s", text);
    if (error->code && (is_network(code) || !is_network(error->code)))
        return;
    error->code = code;
    memcpy(error->why, text, sizeof text);
}
