/* err_assert.h - assertions for sanitizer builds. They never end a user's process. */
#ifndef EVB_ERR_ASSERT_H
#define EVB_ERR_ASSERT_H
#include <assert.h>

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define EVB_ASSERT(condition) assert(condition)
#elif defined(__has_feature)
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer)
#define EVB_ASSERT(condition) assert(condition)
#endif
#endif

#ifndef EVB_ASSERT
#define EVB_ASSERT(condition) ((void)(condition))
#endif

#endif
