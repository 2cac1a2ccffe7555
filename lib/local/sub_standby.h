/*
 * sub_standby.h - a subscription that waits for its durable name takes only events that stay in its
 * process, because the holder gets all others. These bits extend those of sub.h.
 */
#ifndef EVB_STANDBY_H
#define EVB_STANDBY_H
#include <stdint.h>

enum { EVB_SHARED = 1 << 15 };    /* a delivery flag: the event is local, and also sent to Redis */
enum { EVB_STANDBY = INT32_MIN }; /* in a scope; as the sign bit, it costs no extra test */

#endif
