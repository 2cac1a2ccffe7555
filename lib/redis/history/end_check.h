/*
 * end_check.h - detects a rollback of entries that the bus had not received yet. On a full link,
 * pages and barriers name the end of the history seconds before its live events arrive. The next
 * server must have that entry. Loop only.
 */
#ifndef EVB_REDIS_END_CHECK_H
#define EVB_REDIS_END_CHECK_H
#include "redis/history/cursor.h"

struct evb_end_check {
    /* fixed after init */
    struct evb_stream *stream; /* borrowed */
    struct evb_asks *asks;     /* borrowed */
    void (*on_missing)(void *user);
    void *user;

    enum evb_end_state { EVB_END_NONE, EVB_END_UNCHECKED, EVB_END_MISSING } state;
    char epoch[EVB_EPOCH_TEXT];
    struct evb_position received, end; /* when the connection broke */
    int64_t from_ms;                   /* the server's time at which the loss may begin */
};

/* The connection has broken, and the bus had received all entries up to `received`. */
void evb_end_check_note(struct evb_end_check *check, const struct evb_cursor *cursor,
                        struct evb_position received);
/* The bus has connected. Sets the state at once, or later and then calls `on_missing`. */
void evb_end_check_start(struct evb_end_check *check);
void evb_end_check_clear(struct evb_end_check *check);

#endif
