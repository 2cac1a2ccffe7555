/* admin_dead.h - retrying and dropping dead letters, for other administrative calls. Any thread. */
#ifndef EVB_ADMIN_DEAD_H
#define EVB_ADMIN_DEAD_H
#include "features/admin/admin.h"

/* A call that finds the letter with this id, and then acts as evbus_dead_retry() or
 * evbus_dead_drop(). `type` is that of the event that failed. The call is not yet posted. NULL: an
 * error. */
[[nodiscard]] struct evb_admin *evb_dead_settle_new(struct evbus *bus, const char *type,
                                                    const char *id, bool retries);

#endif
