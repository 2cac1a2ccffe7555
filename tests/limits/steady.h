/* steady.h - a load that goes on whatever happens, for the cases that must return to normal after a
 * disturbance. Failures end the test. */
#ifndef LIMITS_STEADY_H
#define LIMITS_STEADY_H
#include "limits/scenario.h"

#define STEADY_TYPE "price.changed"

enum { STEADY_RATE = 50 }; /* events per second */
enum { BUSY_PERCENT = 70, DISTURBANCE_US = 10 * 1000000, RETURN_SECONDS = 180 };

/* Publishes numbered events on a thread and a bus of its own. */
void steady_start(const char *url);
int steady_stop(void); /* returns their number */

/* From its next connections on, the load fills this much of the link. `bus` must be receiving the
 * load as the link's users will, and is watched for some seconds. */
void steady_fill_link(struct link *link, evbus *bus, int percent);
void steady_cut_link(struct link *link); /* for DISTURBANCE_US */
/* Waits until `received`, a count of events, has stayed within a second of the load for ten
 * seconds. `disturbance` names the printed figure. */
void steady_expect_live(int (*received)(void), const char *disturbance);

#endif
