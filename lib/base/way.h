/* way.h - for the compiler: which functions every event goes through. */
#ifndef EVB_WAY_H
#define EVB_WAY_H

/* On a local event's usual way from publisher to handler. They lie side by side in memory: spread
 * over the library, they take up to a tenth longer. */
#define EVB_HOT      __attribute__((hot))
/* What that way leaves out: with a frame of its own, so that the usual way needs none for it. */
#define EVB_NOINLINE __attribute__((noinline))
/* The whole way in one piece: all but EVB_NOINLINE becomes part of it. Steps that call each other
 * take a sixth longer. */
#define EVB_WHOLE    __attribute__((hot, flatten))

#endif
