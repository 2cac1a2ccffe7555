/* sub_warnings.c - see sub_warnings.h. */
#include "bus/sub_warnings.h"
#include "base/ascii.h"
#include "event/match.h"
#include <string.h>

/* All events of a group with an exact type have that type, which is the key unless another one is
 * named. */
static void warn_of_single_key(struct evbus *bus, const struct evb_sub_options *options,
                               const char *pattern)
{
    int width =
        options->deliver == EVB_DELIVER_WORKERS ? bus->workers.count : (int)options->concurrency;
    if (options->group && !options->key && width > 1 &&
        evb_pattern_check(pattern, strlen(pattern)) == EVB_PATTERN_EXACT)
        evb_log(&bus->log, EVBUS_LOG_WARNING,
                "group %s of %s: one worker at a time handles its events, because they have one "
                "type: set key=none to use %d in parallel, or key=type to silence this warning",
                options->group, pattern, width);
}

static void warn_of_boolean_name(struct evbus *bus, const char *option, const char *name,
                                 const char *pattern)
{
    if (name && (evb_ascii_equal(name, "yes") || evb_ascii_equal(name, "true")))
        evb_log(&bus->log, EVBUS_LOG_WARNING,
                "%s: %s=%s is a name, not a switch, and only one of the services that use it gets "
                "events: choose a name for this service, such as %s=billing",
                pattern, option, name, option);
}

void evb_sub_warn_of_options(struct evbus *bus, const struct evb_sub_options *options,
                             const char *pattern)
{
    warn_of_single_key(bus, options, pattern);
    warn_of_boolean_name(bus, "durable", options->durable, pattern);
    warn_of_boolean_name(bus, "leader", options->leader, pattern);
}
