/* bus.h - a bus with the default settings on the suite's server. */
#ifndef BENCH_BUS_H
#define BENCH_BUS_H
#include "probe.h"
#include "resp.h"
#include <evbus.h>
#include <stdio.h>

#define WAIT_MS 20000

static inline void must(int result, const char *what)
{
    if (result < 0)
        probe_fail("%s: %s", what, evbus_last_error());
}

static inline evbus *open_default_bus(void)
{
    char url[32];
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", resp_port());
    evbus *bus = evbus_open_url(url, NULL);
    must(bus ? evbus_wait_connected(bus, WAIT_MS) : -1, "opening");
    return bus;
}
#endif
