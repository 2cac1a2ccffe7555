/* plural.h - singular or plural wording after a count in a message. */
#ifndef EVB_PLURAL_H
#define EVB_PLURAL_H

#include <stdint.h>

static inline const char *evb_plural(int64_t count, const char *one, const char *many)
{
    return count == 1 ? one : many;
}

#endif
