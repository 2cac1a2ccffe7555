/* wait.h - locks, conditions, and deadlines on CLOCK_MONOTONIC. Any thread. */
#ifndef EVB_WAIT_H
#define EVB_WAIT_H
#include <pthread.h>
#include <stdint.h>

void evb_lock_init(pthread_mutex_t *lock); /* one held for so short that waiting spins first */
void evb_cond_init(pthread_cond_t *cond);  /* on CLOCK_MONOTONIC */
/* Monotonic end of a wait that begins now; -1 (for ever): INT64_MAX. */
int64_t evb_deadline_ms(int timeout_ms);
int evb_time_left_ms(int64_t deadline_ms); /* at least 0; -1: for ever */
/* Waits until then; ETIMEDOUT as pthread_cond_timedwait() has it. */
int evb_cond_wait(pthread_cond_t *cond, pthread_mutex_t *lock, int64_t deadline_ms);

#endif
