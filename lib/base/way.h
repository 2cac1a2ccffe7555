/* way.h - compiler attributes for the hot path, which every event takes. */
#ifndef EVB_WAY_H
#define EVB_WAY_H

/* A function on a local event's path from publisher to handler. These are placed together in
 * memory: spread over the library, they take up to a tenth longer. */
#define EVB_HOT      __attribute__((hot))
/* A function off the hot path. It is not inlined, so that the hot path needs no stack frame for
 * it. */
#define EVB_NOINLINE __attribute__((noinline))
/* The entry of the hot path: inlines every callee except EVB_NOINLINE ones. Separate calls take a
 * sixth longer. */
#define EVB_WHOLE    __attribute__((hot, flatten))

#endif
