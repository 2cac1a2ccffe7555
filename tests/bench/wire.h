/* wire.h - what the files of the `wire` program share. */
#ifndef BENCH_WIRE_H
#define BENCH_WIRE_H
#include <evbus.h>
#include <stdbool.h>

void wire_set(evbus_config *config, const char *key, const char *value);
void wire_bound(evbus_config *config, int events); /* of the outbox; more are refused */
evbus *wire_open(evbus_config *config);            /* connected; takes the settings */

void wire_flush(evbus *bus); /* all published events have their answers */

void wire_cluster(int masters);
#endif
