/* queue_pending.h - pulled events that the next pull acknowledges. Any thread; no lock is held. */
#ifndef EVB_QUEUE_PENDING_H
#define EVB_QUEUE_PENDING_H
#include "local/sub.h"

struct evb_pending_list { /* borrowed from a queue */
    pthread_mutex_t *lock;
    struct evb_in_hand **first;
};

/* Acknowledges what the thread has pulled. With NULL, all events are left to be redelivered. */
void evb_queue_settle(struct evb_pending_list list, const struct evb_thread *thread);
/* Adds a pulled event. Without memory, the event counts as not handled. */
void evb_queue_remember(struct evb_pending_list list, evbus_sub *sub, evbus_event *event,
                        const struct evb_thread *thread);
/* Whether the list has an event of this subscription or of this thread. Needs the list's lock. */
bool evb_queue_is_pending(const struct evb_in_hand *first, const evbus_sub *sub,
                          const struct evb_thread *thread);

#endif
