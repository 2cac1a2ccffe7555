/* group_retry.h - moves a group's due retries back to waiting. Every member does so. Loop only. */
#ifndef EVB_GROUP_RETRY_H
#define EVB_GROUP_RETRY_H
#include "features/group/group_state.h"

void evb_retry_expect(struct evb_group *group, int64_t wait_ms); /* a retry is due in `wait_ms` */
/* From the timer: calls promote.lua if it is time, or sets evb_groups.due_at_ms. */
void evb_retry_tick(struct evb_group *group, int64_t now_ms);

#endif
