/*
 * cluster_slots.c - the reply is {{first, last, master, replica...}...}, and a node is
 * {endpoint, port, id, {key, value...}}. cluster-preferred-endpoint-type selects the endpoint; the
 * "ip" or "hostname" that it leaves out is among the keys.
 */
#include "redis/topology/cluster_slots.h"
#include <stdio.h>
#include <string.h>

enum { MASTER = 2, METADATA = 3 }; /* positions in a range, in a node */

/* Returns "" if the reply is not a string, or is too long for a host. */
static const char *host_of(const struct evb_reply *reply)
{
    return evb_reply_fits(reply, "$") && reply->length < EVB_HOST_ROOM ? reply->text : "";
}

static const char *metadata(const struct evb_reply *node, const char *key)
{
    const struct evb_reply *pairs = node->count > METADATA ? node->item[METADATA] : NULL;
    for (size_t i = 0; pairs && i + 1 < pairs->count; i += 2)
        if (!strcmp(host_of(pairs->item[i]), key))
            return host_of(pairs->item[i + 1]);
    return "";
}

static bool is_node(const struct evb_reply *node)
{
    return evb_reply_fits(node, "[.:*.]") && node->item[0]->length < EVB_HOST_ROOM &&
           node->item[1]->integer >= 1 && node->item[1]->integer <= 65535;
}

/* Exchanges the names: SNI sends the first one. */
static void swap_names(struct evb_tls_names *names)
{
    struct evb_tls_names before = *names;
    if (!before.alias[0])
        return;
    memcpy(names->server, before.alias, sizeof names->server);
    memcpy(names->alias, before.server, sizeof names->alias);
}

/* A null or empty endpoint means the host that was asked. "?" means that the node was to be named
 * by a host name and has none; its IP address is used instead. */
static bool read_node(const struct evb_reply *node, const struct evb_endpoint *asked,
                      struct evb_endpoint *out)
{
    if (!is_node(node))
        return false;
    const char *host = host_of(node->item[0]);
    int port = (int)node->item[1]->integer;
    if (!strcmp(host, "?")) {
        host = metadata(node, "ip");
        if (!host[0])
            return false;
    }
    *out = host[0] ? evb_endpoint_of(host, port) : *asked;
    out->host.port = port;
    if (evb_dns_is_numeric(out->names.alias)) /* `server` is the host name of the node asked */
        swap_names(&out->names);
    snprintf(out->names.alias, sizeof out->names.alias, "%s", metadata(node, "hostname"));
    return true;
}

/* Is another master behind the same endpoint and port? Only SNI can tell them apart then. */
static bool shares_endpoint(const struct evb_reply *reply, const struct evb_reply *node)
{
    for (size_t i = 0; i < reply->count; i++) {
        const struct evb_reply *other = reply->item[i]->item[MASTER];
        if (is_node(other) && other->item[1]->integer == node->item[1]->integer &&
            !strcmp(host_of(other->item[0]), host_of(node->item[0])) &&
            strcmp(metadata(other, "hostname"), metadata(node, "hostname")) != 0)
            return true;
    }
    return false;
}

bool evb_slots_are_valid(const struct evb_reply *reply)
{
    return evb_reply_fits(reply, "[*[::.*.]]");
}

bool evb_slots_master(const struct evb_reply *reply, const struct evb_endpoint *asked, int slot,
                      struct evb_endpoint *out)
{
    for (size_t i = 0; i < reply->count; i++) {
        const struct evb_reply *range = reply->item[i];
        if (slot < range->item[0]->integer || slot > range->item[1]->integer ||
            !read_node(range->item[MASTER], asked, out))
            continue;
        if (evb_dns_is_numeric(out->names.server) || shares_endpoint(reply, range->item[MASTER]))
            swap_names(&out->names);
        return true;
    }
    return false;
}

void evb_slots_each_node(const struct evb_reply *reply, const struct evb_endpoint *asked,
                         void (*fn)(const struct evb_endpoint *node, void *user), void *user)
{
    struct evb_endpoint node;
    for (size_t i = 0; i < reply->count; i++)
        for (size_t k = MASTER; k < reply->item[i]->count; k++) {
            if (!read_node(reply->item[i]->item[k], asked, &node))
                continue;
            if (evb_dns_is_numeric(node.names.server))
                swap_names(&node.names);
            fn(&node, user);
        }
}
