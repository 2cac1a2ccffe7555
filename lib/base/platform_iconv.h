/*
 * platform_iconv.h - the system's iconv(3). GNU libiconv can share a prefix with a dependency. Its
 * <iconv.h> would then rename the functions to those of a library that is not linked, so they are
 * declared here, as POSIX has them. macOS always links -liconv.
 */
#ifndef EVB_PLATFORM_ICONV_H
#define EVB_PLATFORM_ICONV_H
#ifdef __APPLE__
#include <iconv.h>
#else
#include <stddef.h>

typedef void *iconv_t;
iconv_t iconv_open(const char *to, const char *from);
size_t iconv(iconv_t codec, char **in, size_t *in_left, char **out, size_t *out_left);
int iconv_close(iconv_t codec);
#endif

#endif
