/* report_timeout.h - the default timeout of waits for Redis that have none of their own. It ends
 * the wait, but drops no event. Any thread. */
#ifndef EVB_REPORT_TIMEOUT_H
#define EVB_REPORT_TIMEOUT_H
#include "bus/bus.h"

enum { EVB_REPORT_TIMEOUT_MS = 60000 };

/* False if the program has chosen how long events wait, with outbox.age or outbox.file. */
bool evb_report_timeout_applies(const struct evbus *bus);

#endif
