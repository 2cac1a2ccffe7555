/* group_feed.h - copies the events of a pattern group into its stream. Loop only. */
#ifndef EVB_GROUP_FEED_H
#define EVB_GROUP_FEED_H
#include "features/group/group_state.h"

/* `key`: as lanes.h has it; NULL: no order. NULL: an error with a sentence. Any thread. */
struct evb_feed *evb_feed_new(struct evb_group *group, const char *key);
void evb_feed_free(struct evb_feed *feed); /* NULL is fine */
/* What stands for the event's key in Redis; "": it has none. */
void evb_feed_key(const struct evb_feed *feed, const evbus_event *event, char out[EVB_FEED_KEY]);
void evb_feed_beat(struct evb_feed *feed);   /* asks whether this bus is to bring them */
void evb_feed_notice(struct evb_feed *feed); /* the bus that brought them has ended */
/* This bus brings no more; `tell`: another one is to do so at once. */
void evb_feed_stop(struct evb_feed *feed, bool tell);

#endif
