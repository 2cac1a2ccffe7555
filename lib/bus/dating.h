/* dating.h - corrects events that were published before the server's clock was known. */
#ifndef EVB_DATING_H
#define EVB_DATING_H
#include "bus/bus.h"

/* For an unsent item with `event`: returns it, or frees it and returns a corrected one that has its
 * place in its list. Does nothing while the clock is unknown. Loop only, like the next function. */
struct evb_item *evb_dating_correct(struct evb_item *item);
/* Corrects the partition's outbox, before a connection sends from it. */
void evb_dating_correct_outbox(struct evb_partition *part);

#endif
