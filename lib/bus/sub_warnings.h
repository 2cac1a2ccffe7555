/* sub_warnings.h - warns of subscription options that are valid, but probably mistaken. Any
 * thread. */
#ifndef EVB_SUB_WARNINGS_H
#define EVB_SUB_WARNINGS_H
#include "bus/sub_options.h"

void evb_sub_warn_of_options(struct evbus *bus, const struct evb_sub_options *options,
                             const char *pattern);

#endif
