/*
 * ending.h - the gate around all calls of OpenSSL, and the library's exit hook. The gate is shut
 * before OpenSSL frees its state, because our threads outlive that. fork(2) waits until the gate is
 * empty, so that the child inherits none of OpenSSL's locks from us. Any thread.
 */
#ifndef EVB_ENDING_H
#define EVB_ENDING_H
#include <stdbool.h>

/* exit() calls first() once, before the hooks that were registered before this call. With NULL, the
 * function of an earlier call moves to this position. False: no memory. */
bool evb_ending_register(void (*first)(void));
/* False: the gate is shut. True: evb_ending_leave() must follow on this thread. In between, do not
 * enter again, wait, log or call the program's allocator. */
bool evb_ending_enter(void);
void evb_ending_leave(void);
void evb_ending_shut(void); /* for good; returns when the other threads have left */
bool evb_ending_is_shut(void);

/* Around getaddrinfo(3), which takes locks while it computes, but may also wait for the network.
 * fork() waits until this thread has finished or sleeps, if the system can report that. The child
 * inherits neither the lookup's state nor its sockets. */
void evb_ending_begin_lookup(void);
void evb_ending_end_lookup(void);

/* OpenSSL also takes locks when a thread that has used it ends. A thread of the library calls
 * evb_ending_end_thread() last, which runs `release` inside the gate if this thread has set it. */
void evb_ending_at_thread_end(void (*release)(void));
void evb_ending_end_thread(void);

#endif
