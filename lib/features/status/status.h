/*
 * status.h - status reports. A requester broadcasts "status? NODE" on the status channel, and each
 * bus publishes "status JSON" to the inbox of that node. Both bypass the outbox. With sharding, all
 * of this happens in the first partition. Loop only.
 */
#ifndef EVB_STATUS_H
#define EVB_STATUS_H
#include "features/features.h"

#define EVB_STATUS_REPLY "status "

enum {
    EVB_STATUS_BYTES = 16 * 1024, /* the maximum size of a report */
    EVB_STATUS_REQUESTERS = 32    /* that can wait for a reply; more are ignored */
};

struct evb_status { /* of a bus */
    /* fixed after open */
    struct evbus *bus; /* borrowed */
    char *channel;     /* owned; NULL: the bus has no Redis */

    /* loop only */
    char requesters[EVB_STATUS_REQUESTERS][EVB_NODE_LENGTH]; /* distinct, oldest first */
    size_t requester_count;
    int unconfirmed;        /* replies that Redis has not acknowledged */
    struct evb_timer pause; /* runs after a round of replies */
    struct evb_node calls;  /* of evbus_services_json(), which collect reports */
};

struct evb_status_role { /* of a subscription that is not plain */
    const char *kind;    /* static */
    char name[];
};

static inline struct evb_status *evb_status_of(const struct evbus *bus)
{
    return bus->part[EVB_PART_status];
}

static inline const char *evb_status_publish_command(const struct evbus *bus)
{
    return bus->sharded ? "SPUBLISH" : "PUBLISH";
}

/* The length of what precedes the node id in the name of an inbox. */
static inline size_t evb_status_inbox_prefix(const struct evbus *bus)
{
    return strlen(bus->partition->inbox) - EVB_NODE_LENGTH;
}

/* status_report.c: appends this bus's report, at most EVB_STATUS_BYTES. */
void evb_status_report(struct evbus *bus, struct evb_buf *out);

/* status_parse.c; pure. */
bool evb_status_is_node(const char *text, size_t length);
/* Validates a report, and appends its known members with control characters replaced. False: it is
 * malformed, and `out` has a part of it. */
bool evb_status_parse(const char *text, size_t length, struct evb_buf *out);

/* status_list.c */
void evb_status_collect(struct evbus *bus, const char *report, size_t length);
void evb_status_fail_calls(struct evbus *bus); /* the connection was lost */

#endif
