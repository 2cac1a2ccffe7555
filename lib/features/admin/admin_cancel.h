/* admin_cancel.h - cancelling a scheduled event, for other administrative calls. Any thread. */
#ifndef EVB_ADMIN_CANCEL_H
#define EVB_ADMIN_CANCEL_H
#include "features/admin/admin.h"

/* The call behind evbus_cancel(), not yet posted. NULL: an error. */
[[nodiscard]] struct evb_admin *evb_cancel_new(struct evbus *bus, const char *type, const char *id);

#endif
