/*
 * read_queue.h - bounds the pages that one partition's subscriptions have in flight. Beyond the
 * bound, reads wait in order of arrival. The first one then shares its command with those at nearby
 * positions: it names the patterns of all, and page_split.c gives each its own page. A reader
 * queues again for every page, so none waits for another to finish. A read with much more room
 * than the first one may overtake at intervals. Loop only.
 */
#ifndef EVB_REDIS_READ_QUEUE_H
#define EVB_REDIS_READ_QUEUE_H
#include "base/map.h"
#include "redis/history/pacing.h"
#include "redis/history/page_split.h"

enum { EVB_READS_MAX = 32 };    /* commands in flight to the most distant server */
enum { EVB_READ_REACH = 1024 }; /* entries: about half of a page of small events */

struct evb_read;

struct evb_read_hooks {
    /* The read is about to be sent. Sets the filter's limits, and returns the page's size. */
    int64_t (*sending)(struct evb_read *read, struct evb_filter *filter);
    void (*answered)(struct evb_read *read, const struct evb_reply *reply); /* as evb_ask_fn */
    /* No page follows. The read waits for another turn, unless the link or memory has failed. */
    void (*unanswered)(struct evb_read *read);
};

struct evb_read {
    struct evb_node node; /* waiting, or in a command; removing it cancels the read */
    const struct evb_read_hooks *hooks;
    struct evb_page_request request;
    int shrinks;      /* of the page's size; only reads that agree on it share a command */
    int deferrals;    /* turns that it has left to readers behind it, since it was last sent */
    int64_t received; /* bytes of its pages since the reader started */
    uint64_t reach;   /* a shared page may begin up to this many entries before the start */
};

struct evb_read_queue {
    /* fixed after init; borrowed */
    struct evb_stream *stream;
    struct evb_asks *asks;
    bool is_urgent; /* set by the owner: unless the link is full, EVB_READS_MAX is the bound */

    struct evb_node waiting;
    struct evb_read_command {
        struct evb_read_queue *queue; /* NULL: unused */
        struct evb_node reads;
        struct evb_position start;
        bool seeks, is_shared;
        struct evb_sent sent;
    } commands[EVB_READS_MAX];
    int in_flight, shared;   /* commands; those of several reads */
    bool is_link_full;       /* the last page took much longer to arrive than a round trip */
    int overtake_wait;       /* commands that must be sent before a read may overtake again */
    int holds;               /* see evb_read_queue_hold(); each reply holds the queue too */
    int pipelined;           /* pages that readers have in their own pipelines */
    int64_t budget;          /* bytes of a shared page */
    int64_t cut_ms;          /* monotonic: when one was last lost with its connection; 0: never */
    int64_t capped_until_ms; /* monotonic: the budget does not grow before */
    /* The events of the shared page that is being delivered, by position. NULL: there is none. */
    struct evb_map *decoded;
};

void evb_read_queue_init(struct evb_read_queue *queue, struct evb_stream *stream,
                         struct evb_asks *asks);
/* Sends the read now or in its turn. A read that already waits keeps its turn. */
void evb_read_queue_add(struct evb_read_queue *queue, struct evb_read *read);
/* Nothing is sent until the release, so the reads that are added meanwhile can share a command. */
void evb_read_queue_hold(struct evb_read_queue *queue);
void evb_read_queue_release(struct evb_read_queue *queue);
bool evb_read_queue_allows_pipelining(const struct evb_read_queue *queue);

/* The readers of a shared page also share its events. Returns a reference to the event that an
 * earlier reader of the current page has decoded, or NULL. */
evbus_event *evb_read_queue_find_event(const struct evb_read_queue *queue, struct evb_position at);
/* Keeps an event that was not found for the page's later readers, if the page is shared. */
void evb_read_queue_share_event(struct evb_read_queue *queue, evbus_event *event);

/* Measurements for pacing.h, of any page. */
struct evb_sent evb_page_sent_now(const struct evb_asks *asks);
struct evb_transfer evb_page_transfer(const struct evb_asks *asks, int64_t bytes,
                                      struct evb_sent sent);

#endif
