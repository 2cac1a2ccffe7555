/*
 * spool.h - a bus's outbox file (outbox.file): events that publishing has accepted outlive their
 * process. All partitions share one ring (ring.h), so any of them can use the whole capacity.
 *
 * An event gets its sequence number when it is added, and its record has the envelope with the node
 * and that number. The next process sends what is left under that node's name (restore_outbox.h):
 * the mark that Redis keeps for the node shows which events it already has (append.lua).
 *
 * Earlier releases kept one file for each partition of a Cluster: PATH.0, PATH.1, and so on. Their
 * events are sent from where they are, and each file is removed when it has none left.
 */
#ifndef EVB_REDIS_SPOOL_H
#define EVB_REDIS_SPOOL_H
#include "base/log.h"
#include "redis/conn/fault.h"
#include "redis/outbox/item.h"
#include "redis/outbox_file/ring.h"
#include <pthread.h>

enum evb_spool_sync {
    EVB_SPOOL_NONE,     /* left to the system: safe from a crash, but not from a power failure */
    EVB_SPOOL_INTERVAL, /* each second, by a thread of its own */
    EVB_SPOOL_ALWAYS    /* before publishing returns */
};

struct evb_spool_settings {
    const char *path;
    uint64_t room; /* bytes for records */
    enum evb_spool_sync sync;
    bool sharded;            /* the bus uses a Cluster */
    const char *const *tags; /* the hash tags of a Cluster's partitions */
    int tag_count;
    const char *directory; /* of outboxes, which `path` is in; NULL: none */
};

struct evb_spool;

/* Returns 0 and `*spool`, or an error whose message names the file. */
int evb_spool_open(struct evb_spool **spool, const struct evb_spool_settings *settings,
                   struct evb_log *log);
/* About how many events were found damaged, and logged, when it was opened. */
uint64_t evb_spool_damaged(const struct evb_spool *spool);
/* Lets another bus open the file, without waiting for the disk. NULL is fine. Loop only. */
void evb_spool_release(struct evb_spool *spool);
/* Records that are not done stay in the file, and all slots are freed. NULL is fine. */
void evb_spool_close(struct evb_spool *spool);
/* Before any event is added: calls `fn` for each record that earlier processes left, oldest first,
 * as evb_ring_each() does. */
int evb_spool_each(struct evb_spool *spool, evb_record_fn fn, void *user);

/* Gives the item the number after `*seq` and, if `keep`, writes it to the file. 0: the spool is
 * locked, and evb_spool_post() has to follow. After an error the event is not in the file; a failed
 * sync (EVB_SPOOL_ALWAYS) leaves its number unused. Any thread. */
int evb_spool_begin(struct evb_spool *spool, struct evb_item *item, uint64_t *seq, bool keep);
/* 0, or the error of the disk when the last record was added. NULL is fine. Any thread. */
int evb_spool_fault(struct evb_spool *spool, char why[EVB_FAULT_TEXT]);
/* Logs that error, at most once a minute. NULL is fine. Loop only. */
void evb_spool_report(struct evb_spool *spool);
/* Posts the item, in the order of the numbers, and unlocks. */
void evb_spool_post(struct evb_spool *spool, struct evb_loop *loop, struct evb_item *item);
/* The event has its final outcome, and its slot, if any, is released. With `window`, the record
 * stays readable in the failover window; that may be repeated after a resend. Loop only; may
 * lock. */
void evb_spool_finish(struct evb_spool *spool, struct evb_item *item, bool window);
/* Takes an acknowledged item's record out of the failover window. Loop only; locks. */
void evb_spool_forget(struct evb_spool *spool, const struct evb_item *item);
/* The logical offset of the item's record; 0: it has none. Loop only, like the next function. */
uint64_t evb_spool_place(const struct evb_spool *spool, const struct evb_item *item);
/* Records before this logical offset have left the window. */
void evb_spool_start_window(struct evb_spool *spool, uint64_t place);
/* The run of Redis that has all events of the window; 0: unknown. Loop only. */
uint64_t evb_spool_server(const struct evb_spool *spool);
void evb_spool_set_server(struct evb_spool *spool, uint64_t server);

#endif
