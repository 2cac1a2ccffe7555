/*
 * window.h - the clocks and the size of the failover window. A failover loses what the old master
 * had not replicated, so acknowledged events stay in the outbox for a while. A master that is
 * silent or refuses writes may have replicated nothing, so while the window holds stored events,
 * those of script calls age only by accepted writes. Any reply ages the other events. The idle time
 * after a heartbeat counts if that and the next heartbeat or event succeed promptly.
 * Loop only, except the sums.
 */
#ifndef EVB_REDIS_WINDOW_H
#define EVB_REDIS_WINDOW_H
#include "redis/outbox/account.h"
#include "redis/outbox/item.h"
#include <stdatomic.h>

struct evb_window_clock {
    int64_t heard_ms;  /* monotonic: when it last advanced */
    int64_t worked_ms; /* its time */
    bool is_steady;    /* the last heartbeat of this connection has advanced it promptly */
};

struct evb_window {
    /* fixed after init */
    int64_t length_ms;           /* 0: nothing is kept */
    struct evb_account *account; /* borrowed */

    /* loop only */
    struct evb_window_clock replies, writes;
    int64_t beat_ms;    /* monotonic: when the last heartbeat was sent */
    int64_t idle_ms;    /* the most time before it that may count */
    int64_t trimmed_ms; /* the time of `replies` at the last trim */
    int64_t stored;     /* how many of `events` Redis has stored */

    /* read by any thread */
    _Atomic int64_t events, bytes;
    _Atomic int64_t held_ms; /* how long events are kept: less than length_ms if room is scarce */
};

void evb_window_hear(struct evb_window *window);       /* Redis answered */
void evb_window_hear_write(struct evb_window *window); /* Redis accepted a write */
void evb_window_connect(struct evb_window *window);
void evb_window_send_beat(struct evb_window *window, int64_t interval_ms);
/* The replies to a heartbeat and to its trial write. `works` is false if Redis refuses writes. */
void evb_window_hear_beat(struct evb_window *window, bool works);
void evb_window_hear_trial(struct evb_window *window, bool works);
int64_t evb_window_age_ms(const struct evb_window *window, const struct evb_item *item);
/* Counts an item that is acknowledged now, or that an earlier process left in the window. */
void evb_window_add(struct evb_window *window, struct evb_item *item);
void evb_window_remove(struct evb_window *window, const struct evb_item *item);

/* This process has written something that no window will restore: a cancellation or replacement, a
 * claim, or the events of a bus that ends. A running job may have done so. Any thread. */
void evb_window_note_bypass(void);
int64_t evb_window_bypassed_us(void); /* monotonic: the last such call; 0: none */

#endif
