/*
 * account.h - what a bus owes Redis, against its limits, and what it had to drop. Its outboxes
 * share one account. Any thread, except where it says otherwise.
 */
#ifndef EVB_REDIS_ACCOUNT_H
#define EVB_REDIS_ACCOUNT_H
#include "base/list.h"
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct evb_room {
    _Atomic int64_t events, bytes;
};

/* Accepted events that were dropped and not reported yet. */
struct evb_losses {
    /* without a report of their own */
    _Atomic int64_t no_room; /* at the outbox's limit */
    _Atomic int64_t too_old; /* waited longer than outbox.age */
    _Atomic int64_t refused; /* for another reason */
    atomic_int refusal;      /* EVBUS_E* of the last of these */
    _Atomic int64_t limited; /* by a group's backlog limit */
    atomic_int limit_state;  /* who may access `limit`: see account.c */
    char limit[200];         /* the message for the first of these */
    /* all that the end of the bus cut off */
    _Atomic int64_t unsent, unanswered;
};

struct evb_account {
    /* fixed after init */
    int64_t max_events, max_bytes;
    int full;                             /* EVB_FULL_* */
    void (*water)(bool high, void *user); /* loop only: 80 % were reached; 50 % are left */
    void *user;

    /* reserved by whatever has no outcome yet */
    struct evb_room owed;    /* to Redis; for a moment also what is being refused */
    struct evb_room reports; /* of what does not go to Redis */
    struct evb_losses lost;
    struct evb_room backlog; /* replaces a limit that is lower: see evb_account_keep_backlog() */

    /* loop only */
    struct evb_node outboxes;
    int outbox_count;
    bool high;
};

void evb_account_init(struct evb_account *account, void (*water)(bool high, void *user),
                      void *user);
/* What is owed and reports together. */
int64_t evb_account_events(const struct evb_account *account);
int64_t evb_account_bytes(const struct evb_account *account);

/* Reserves room for an event. False: there is none. */
bool evb_account_admit(struct evb_account *account, size_t size);
/* Room for a report alone, whatever the policy; false: none. */
bool evb_account_admit_report(struct evb_account *account, size_t size);
/* Room for what the caller has accounted for before: always granted; of a report alone it is,
 * unless `owed`. */
void evb_account_admit_promised(struct evb_account *account, size_t size, bool owed);
/* Before the loop starts: what is owed now was accepted under an earlier process's limits. It
 * counts as the limit where it is more, until the outbox has drained to its low-water mark. */
void evb_account_keep_backlog(struct evb_account *account);
/* Of so many reports, `size` bytes in all. */
void evb_account_release_reports(struct evb_account *account, int64_t count, size_t size);
void evb_account_release(struct evb_account *account, int64_t count, size_t size); /* of events */

/* An event of `size` bytes found no room: EVBUS_EFULL, and the sentence has what waits, the limits
 * and their settings. */
int evb_account_fail_full(const struct evb_account *account, size_t size);
bool evb_account_is_over(const struct evb_account *account); /* more is owed than may be */
void evb_account_check_water(struct evb_account *account);   /* loop only */

/* `events` without a report were accepted, and dropped: EVBUS_EFULL, at the limit. */
void evb_account_lose(struct evb_account *account, int64_t events, int error);
/* The same for events that a group's backlog limit refused, with the message. Loop only. */
void evb_account_lose_to_limit(struct evb_account *account, int64_t events, const char *message);
/* 0: nothing was dropped since the last call. Else EVBUS_EFULL, or what else the reason was, and in
 * `text` a sentence with numbers, causes and the settings to change. */
enum { EVB_LOST_TEXT = 500 };
int evb_account_lost(struct evb_account *account, char text[EVB_LOST_TEXT]);
int evb_account_fail_lost(struct evb_account *account); /* the same as the thread's last error */

#endif
