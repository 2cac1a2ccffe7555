/* queue_answer.h - notifications: answers in a queue that belong to no call. Any thread. */
#ifndef EVB_QUEUE_ANSWER_H
#define EVB_QUEUE_ANSWER_H
#include "bus/bus.h"

/* Puts an answer with this result and text into the queue. `unread`, which lives in the queue's
 * bus, counts the answer until the program releases it. False: out of memory. */
bool evb_queue_notify(evbus_queue *queue, int64_t tag, int64_t result, const char *text,
                      atomic_int *unread);

#endif
