/* attrs.h - the flags --attr and --attr-json of the commands that publish. Main thread. */
#ifndef ATTRS_H
#define ATTRS_H
#include <evbus.h>

enum { ATTRS_MAX = 64 };

struct attrs {
    char *pairs[ATTRS_MAX]; /* "KEY=VALUE", borrowed from argv */
    bool json[ATTRS_MAX];
    int count;
};

#define ATTR_FLAGS(attr, attr_json)                                                                \
    {attr, "attr", "KEY=VALUE", "add an attribute (repeatable)", NULL},                            \
    {                                                                                              \
        attr_json, "attr-json", "KEY=JSON", "add a number, boolean, object or array attribute",    \
            NULL                                                                                   \
    }

/* 0, or -1 after cli_error(). */
int attrs_take(struct attrs *attrs, char *pair, bool json);
/* 0, or EVBUS_E*. */
int attrs_set(const struct attrs *attrs, evbus_event *event);

#endif
