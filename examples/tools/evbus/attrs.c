/* attrs.c - attributes from the command line. Main thread. */
#include "attrs.h"
#include "cli.h"
#include <stdio.h>
#include <string.h>

int attrs_take(struct attrs *attrs, char *pair, bool json)
{
    if (!strchr(pair, '=') || pair[0] == '=' || attrs->count == ATTRS_MAX) {
        cli_error("--attr%s requires KEY=%s (%d at most), not \"%s\"", json ? "-json" : "",
                  json ? "JSON" : "VALUE", ATTRS_MAX, pair);
        return -1;
    }
    attrs->json[attrs->count] = json;
    attrs->pairs[attrs->count++] = pair;
    return 0;
}

int attrs_set(const struct attrs *attrs, evbus_event *event)
{
    char name[256];
    int rc = 0;
    for (int i = 0; i < attrs->count && rc == 0; i++) {
        const char *equals = strchr(attrs->pairs[i], '=');
        snprintf(name, sizeof name, "%.*s", (int)(equals - attrs->pairs[i]), attrs->pairs[i]);
        rc = attrs->json[i] ? evbus_event_set_attr_json(event, name, equals + 1)
                            : evbus_event_set_attr(event, name, equals + 1);
    }
    return rc;
}
