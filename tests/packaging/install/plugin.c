/* plugin.c - a plugin with the library inside: plugin_use() opens a bus, uses and frees it. */
#include <evbus.h>

int plugin_use(const char *redis_host)
{
    evbus_config *config = evbus_config_new();
    int rc = redis_host ? evbus_config_set(config, "redis.host", redis_host) : 0;
    if (rc == 0) /* freeing must not wait for the resolver */
        rc = evbus_config_set(config, "close.timeout", "0");
    evbus *bus = rc == 0 ? evbus_open(config) : NULL;
    evbus_config_free(config);
    int expected = redis_host ? EVBUS_ETIMEDOUT : 0; /* the host's resolver never finds the name */
    rc = bus && evbus_publish(bus, "plugin.event", "{}") >= 0 && evbus_flush(bus, 0) == expected;
    evbus_free(bus);
    return rc ? 0 : -1;
}
