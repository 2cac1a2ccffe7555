/*
 * sender.h - sends one orphaned outbox file through a private bus. The rules for restoring a file
 * therefore apply unchanged, and its events take no room in the owner's outbox. Their outcomes go
 * to the owner's log and counters. Only the thread of orphans.c calls this.
 */
#ifndef EVB_ORPHANS_SENDER_H
#define EVB_ORPHANS_SENDER_H
#include "bus/bus.h"

enum evb_sender_state {
    EVB_SENDER_SENDING,
    EVB_SENDER_STALLED, /* it makes no progress; evbus_last_error() has the cause */
    EVB_SENDER_WINDOW,  /* only the failover window is left */
    EVB_SENDER_DONE
};

struct evb_sender {
    evbus *bus;       /* owned */
    const char *path; /* borrowed */
    enum evb_sender_state state;
    int64_t backlog;                    /* events */
    int64_t progress_ms;                /* monotonic: when that last changed */
    int64_t counted[EVB_COUNTER_COUNT]; /* what was added to the owner's counters */
};

/* Locks the file and starts sending. 0, or an error with its message set. */
int evb_sender_open(struct evb_sender *sender, struct evbus *owner, const char *path);
/* Updates `state`, `backlog` and the owner's counters. */
void evb_sender_poll(struct evb_sender *sender);
/* Unlocks the file, which keeps the unacknowledged events, and logs the outcome. */
void evb_sender_close(struct evb_sender *sender);

#endif
