/* map_fold.h - the mixing step of the hash: XORs the halves of the 128-bit product of two words, so
 * that every input bit affects every output bit (as in wyhash). */
#ifndef EVB_MAP_FOLD_H
#define EVB_MAP_FOLD_H
#include <stdint.h>

/* Uses four products of 32-bit halves, for compilers without a 128-bit type. */
static inline uint64_t evb_fold_by_halves(uint64_t a, uint64_t b)
{
    uint64_t a_high = a >> 32, a_low = (uint32_t)a, b_high = b >> 32, b_low = (uint32_t)b;
    uint64_t low = a_low * b_low, left = a_high * b_low, right = a_low * b_high;
    uint64_t middle = (low >> 32) + (uint32_t)left + (uint32_t)right;
    uint64_t high = a_high * b_high + (left >> 32) + (right >> 32) + (middle >> 32);
    return high ^ (middle << 32 | (uint32_t)low);
}

static inline uint64_t evb_fold(uint64_t a, uint64_t b)
{
#ifdef __SIZEOF_INT128__
    __extension__ typedef unsigned __int128 wide;
    wide product = (wide)a * b;
    return (uint64_t)product ^ (uint64_t)(product >> 64);
#else
    return evb_fold_by_halves(a, b);
#endif
}

#endif
