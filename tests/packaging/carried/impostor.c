/* impostor.c - stands in for an old libevbus, and for other copies of hiredis and libevent in the
 * process. A call of any function but the first ends the process. */
#include <stdlib.h>

int evbus_version_number(void)
{
    return 0x000100;
}

void evbus_config_new(void)
{
    abort();
}

void event_config_new(void)
{
    abort();
}

void redisReaderCreateWithFunctions(void)
{
    abort();
}
