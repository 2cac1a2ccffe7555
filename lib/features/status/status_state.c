/* status_state.c - state and helpers shared by the requester and the responder. */
#include "features/status/status_state.h"
#include <unistd.h>

struct evb_status *evb_status_of(const struct evbus *bus)
{
    return bus->part[EVB_PART_status];
}

const char *evb_status_publish_command(const struct evbus *bus)
{
    return bus->sharded ? "SPUBLISH" : "PUBLISH";
}

size_t evb_status_inbox_prefix(const struct evbus *bus)
{
    return strlen(bus->partition->inbox) - EVB_NODE_LENGTH;
}

void evb_status_host(char host[EVB_STATUS_HOST])
{
    host[EVB_STATUS_HOST - 1] = '\0';
    if (gethostname(host, EVB_STATUS_HOST - 1) != 0)
        host[0] = '\0';
    host[strcspn(host, " ")] = '\0';
}
