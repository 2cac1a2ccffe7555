/*
 * admin_holder.h - the calls of control_lease.lua, which reads the key of a durable subscription or
 * a leader. Loop only.
 */
#ifndef EVB_ADMIN_HOLDER_H
#define EVB_ADMIN_HOLDER_H
#include "features/admin/admin.h"

enum { EVB_HOLDER_NAME_MAX = 200 };

struct evb_holder { /* borrowed from the reply */
    int64_t now_ms; /* Unix time of the server */
    int64_t idle_ms;
    char node[EVB_NODE_LENGTH + 1]; /* "": the lease has ended */
    int64_t fence;
    size_t count; /* of checkpoints; 0: there is no such key */
    struct evb_reply *const
        *checkpoints; /* each {pattern or "", "position epoch" or "", crashes} */
};

/* Copies an argument of a public function. False: it is NULL, empty or too long. Any thread. */
bool evb_holder_copy(char *to, size_t room, const char *text);
/* `kind` is "durable" or "leader". */
void evb_holder_add_key(struct evb_admin *call, const char *kind, const char *name,
                        struct evb_args *args);
/* Calls control_lease.lua in call->part with `mode`: "read", "list" or "delete". The reply goes to
 * call->take(). False: no memory. */
bool evb_holder_ask(struct evb_admin *call, const char *kind, const char *name, const char *mode);
/* 0, or EVBUS_EPARSE. */
int evb_holder_read(const struct evb_reply *reply, struct evb_holder *out);

#endif
