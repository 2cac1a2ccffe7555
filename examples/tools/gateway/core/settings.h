/* settings.h - the command line of the gateway, with one table for parsing and help. */
#ifndef GATEWAY_SETTINGS_H
#define GATEWAY_SETTINGS_H
#include <evbus.h>

enum { ORIGINS_MAX = 32 };

struct settings {
    char address[64]; /* "": all */
    int port;
    const char *cert, *key, *tokens;
    const char *origins[ORIGINS_MAX]; /* that pages may have besides the gateway's own */
    int origin_count;
    char correlation_header[65]; /* "": none */
    int clients, subscriptions;  /* all; of each */
    int idle_connections;
    int queue_events, queue_bytes;
    int body_bytes, waiting_bytes;
    int slow_ms, drain_ms;
    bool typed_ids; /* task ids keep the JSON type that they were published with */
    bool quiet;
    evbus_config *config; /* owned */
};

enum { SETTINGS_GO = -1 }; /* else the exit status */
int settings_parse(struct settings *settings, int argc, char **argv);
void settings_fini(struct settings *settings);
bool settings_is_loopback(const char *address);           /* numeric; false for any name */
bool settings_are_local(const struct settings *settings); /* listens on this machine only */
bool settings_log_debug(const struct settings *settings); /* log.level=debug, without --quiet */

#endif
