/* hosts.c - a list of hosts with ports. Pure; any thread. */
#include "config/hosts.h"
#include "base/ascii.h"
#include "base/err.h"
#include <evbus.h>
#include <stdlib.h>
#include <string.h>

static const char separators[] = ", \t";

/* Splits "host", "host:port" or "[address]:port". Sets `*end` to the end of the host, and `*port`
 * to the start of the port or NULL. */
static bool split(const char *text, size_t length, const char **end, const char **port)
{
    const char *colon = memchr(text, ':', length);
    if (*text == '[') {
        *end = memchr(text, ']', length);
        if (!*end || (*end + 1 < text + length && (*end)[1] != ':'))
            return false;
        *port = *end + 1 < text + length ? *end + 2 : NULL;
        return true;
    }
    if (colon && memchr(colon + 1, ':', length - (size_t)(colon + 1 - text)))
        colon = NULL; /* an IPv6 address without a port */
    *end = colon ? colon : text + length;
    *port = colon ? colon + 1 : NULL;
    return true;
}

static bool port_read(const char *text, const char *end, int *port)
{
    size_t length = (size_t)(end - text);
    if (length == 0 || length > 5 || strspn(text, "0123456789") < length)
        return false;
    *port = (int)strtol(text, NULL, 10);
    return *port >= 1 && *port <= 65535;
}

/* Hosts are shown in logs and sent to name servers, so anything else is rejected: a connection
 * string such as "host,password=..." would leak its password. */
static bool is_host(const char *text, size_t length)
{
    const char *zone = memchr(text, '%', length);
    size_t before_zone = zone ? (size_t)(zone - text) : length;
    size_t address = memchr(text, ':', length) ? before_zone : 0;
    if (strspn(text, "0123456789abcdefABCDEF:.") < address)
        return false;
    for (size_t i = address + (address && zone); i < length; i++)
        if (!evb_ascii_is_letter(text[i]) && !strchr("0123456789.-_", text[i]) &&
            (unsigned char)text[i] < 0x80)
            return false;
    return true;
}

int evb_host_read(const char *label, const char *text, size_t length, int usual,
                  struct evb_host *out)
{
    const char *end, *port, *stop = text + length;
    if (memchr(text, '/', length) || memchr(text, '@', length))
        return evb_fail(EVBUS_EINVAL, "%s: a host has no '/' or '@'; put a URL in redis.url",
                        label);
    if (!split(text, length, &end, &port))
        return evb_fail(EVBUS_EINVAL, "%s: the [ ] around an IPv6 address do not match", label);
    text += *text == '[';
    size_t size = (size_t)(end - text);
    if (size == 0 || size >= sizeof out->name)
        return evb_fail(EVBUS_EINVAL, "%s: a host has from 1 to %d bytes", label,
                        EVB_HOST_ROOM - 1);
    if (!is_host(text, size))
        return evb_fail(EVBUS_EINVAL,
                        "%s: expected a host name or an IP address, with an optional :port; a "
                        "password and TLS have their own settings",
                        label);
    out->port = usual;
    if (port && !port_read(port, stop, &out->port))
        return evb_fail(EVBUS_EINVAL, "%s: a port must be a whole number from 1 to 65535", label);
    memcpy(out->name, text, size);
    out->name[size] = '\0';
    return 0;
}

int evb_hosts_read(const char *label, const char *text, int port,
                   struct evb_host out[EVB_HOSTS_MOST])
{
    int count = 0;
    for (text += strspn(text, separators); *text; text += strspn(text, separators)) {
        size_t length = strcspn(text, separators);
        if (count == EVB_HOSTS_MOST)
            return evb_fail(EVBUS_EINVAL, "%s: more than %d hosts", label, EVB_HOSTS_MOST);
        int rc = evb_host_read(label, text, length, port, &out[count]);
        if (rc != 0)
            return rc;
        count++;
        text += length;
    }
    return count;
}
