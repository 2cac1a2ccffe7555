/*
 * status_state.h - the state of status requests. A requester broadcasts "status? NODE" on the
 * status channel, and each bus publishes "status JSON" to the inbox of that node. Both bypass the
 * outbox. With sharding, all of this happens in the first partition. Loop only.
 *
 * A bus with a slow handler cannot answer in time, and it is the one that an operator looks for.
 * So each bus also subscribes to a channel whose name identifies it: "status:NODE PID HOST NAME"
 * after the inbox prefix. Nothing is published there.
 *
 * Databases share these channels. So a report names its system, and each bus subscribes to
 * "system:NODE NAME" (event/system.h). The requester omits the buses of other systems.
 */
#ifndef EVB_STATUS_STATE_H
#define EVB_STATUS_STATE_H
#include "features/features.h"

#define EVB_STATUS_REPLY    "status "
#define EVB_STATUS_IDENTITY "status:"
#define EVB_STATUS_SYSTEM   "system:"

enum { EVB_STATUS_REQUESTERS = 32 }; /* that can wait for a reply; more are ignored */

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

struct evb_status *evb_status_of(const struct evbus *bus);
const char *evb_status_publish_command(const struct evbus *bus);
/* The length of what precedes the node id in the name of an inbox. */
size_t evb_status_inbox_prefix(const struct evbus *bus);
enum { EVB_STATUS_HOST = 256 };
void evb_status_host(char host[EVB_STATUS_HOST]); /* without spaces; "" if unknown */

#endif
