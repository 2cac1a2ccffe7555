/* signalled.h - lets the layers below bus/ ask whether a signal ends the process. Any thread. */
#ifndef EVB_SIGNALLED_H
#define EVB_SIGNALLED_H
#include <stdatomic.h>

extern bool (*_Atomic evb_signalled_test)(void) __attribute__((visibility("hidden")));

/* Call it before an input gets its result, because the signal may also have ended the work. It then
 * never returns, except on a bus's loop, which has to send. True: leave the input unfinished. */
static inline bool evb_signalled_halt(void)
{
    bool (*test)(void) = atomic_load_explicit(&evb_signalled_test, memory_order_relaxed);
    return test && test();
}

#endif
