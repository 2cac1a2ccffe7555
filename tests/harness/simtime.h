/*
 * simtime.h - simulated time for the library, libevent and the scripted servers. Time passes only
 * while an event loop waits, so a process that is not scheduled for a while misses no deadline. If
 * nothing else can wake the loop (the process has one thread and no TCP listener), the wait is
 * skipped. A program includes fixtures/simtime.h, which connects libevent. Any thread.
 *
 * Blocking calls with a timeout, now_us() and nap_us() stay in real time. Not for real servers.
 */
#ifndef HARNESS_SIMTIME_H
#define HARNESS_SIMTIME_H
#include <stdbool.h>
#include <stdint.h>

struct epoll_event;

/* Before the first event base is created. It lasts until the process ends. */
void simtime_start(void);
bool simtime_is_on(void);
/* From now on no wait is skipped, because the kernel may deliver data later, as with TCP. */
void simtime_stop_skipping(void);
void simtime_pass_ms(int64_t ms); /* due timers fire in the loop's next iteration */

/* The clocks that simtime_start() gives to evb_clock_set(). */
int64_t simtime_wall_us(void);
int64_t simtime_mono_us(void);

int simtime_epoll_wait(int fd, struct epoll_event *events, int max, int timeout_ms);

#endif
