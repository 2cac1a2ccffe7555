/* calls.h - which errors a call that may fail (site.h) gives. */
#ifndef SCARCE_CALLS_H
#define SCARCE_CALLS_H
#include <stdbool.h>

enum { CALL_ERRORS = 4 };

const int *call_errors(const char *call); /* ends with 0; NULL: it is none that fails */
bool calls_fail(void);                    /* not under a sanitizer: there memory alone does */

#endif
