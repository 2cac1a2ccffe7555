/* queue_answer.h - answers that no call has asked for. Any thread. */
#ifndef EVB_QUEUE_ANSWER_H
#define EVB_QUEUE_ANSWER_H
#include "bus/bus.h"

/* Puts an answer with this result and text into the queue. `unread`, which lives in the queue's
 * bus, counts it until it is released. False: out of memory. */
bool evb_queue_notify(evbus_queue *queue, int64_t tag, int64_t result, const char *text,
                      atomic_int *unread);

#endif
