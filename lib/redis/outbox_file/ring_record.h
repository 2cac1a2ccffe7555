/*
 * ring_record.h - the bytes of the outbox file: its header and its records. Pure; any thread.
 *
 * The file is a header of 4096 bytes and a ring of records. Numbers are in the machine's byte
 * order. A record begins at a multiple of 64 bytes and does not wrap. Its `place` is a logical
 * offset, which starts at the ring's length and only grows; the record is stored at that offset
 * modulo the length. Each record has a checksum, so damage to one hides no other.
 */
#ifndef EVB_REDIS_RING_RECORD_H
#define EVB_REDIS_RING_RECORD_H
#include "base/buf.h"
#include "event/event.h"

enum {
    EVB_RING_START = 4096,  /* offset of the ring in the file */
    EVB_HEADER_BYTES = 64,  /* bytes of the header that are in use */
    EVB_HEADER_WINDOW = 64, /* offset of `window` (64 bits), which is written by itself */
    EVB_HEADER_SERVER = 72, /* offset of `server`, likewise */
    EVB_RECORD_ALIGN = 64,  /* also the size of the smallest record */
    EVB_RECORD_STATE = 4    /* offset of the state (32 bits) in a record */
};

/* States of a record. The checksum does not cover them. EVB_RECORD_ACKED has the time of the
 * acknowledgement in its upper bits; version 0.1.0 treats it as done. */
enum { EVB_RECORD_PENDING = 1, EVB_RECORD_DONE = 3, EVB_RECORD_ACKED = 7 };

struct evb_ring_header {
    /* 1, or 2 while a pending record is more than one lap old. Readers that know only version 1
     * would discard such a record; they refuse version 2. */
    int version;
    uint64_t room; /* bytes of the ring */

    /* Optional, with a checksum of their own: earlier releases neither write nor read them. */
    bool extended;    /* they are present */
    uint64_t tail;    /* at the last checkpoint: the logical offset after the newest record */
    uint64_t pending; /* at the last checkpoint: the number of pending records */
    uint64_t skipped; /* logical offset of the last skip over a pending record; 0: none */

    uint64_t window; /* acknowledged records from this offset on are in the failover window */
    uint64_t server; /* the first 16 digits of the run_id of a Redis that has them all; or 0 */
};

enum evb_header_kind { EVB_HEADER_OK, EVB_HEADER_FOREIGN, EVB_HEADER_NEWER, EVB_HEADER_DAMAGED };

void evb_header_write(char bytes[EVB_HEADER_BYTES], const struct evb_ring_header *header);
enum evb_header_kind evb_header_read(const char *bytes, size_t length,
                                     struct evb_ring_header *header);

struct evb_record_delay { /* of an event that was scheduled with a delay */
    int64_t length_us;    /* 0: there is none */
    int64_t end_boot_us;  /* when it ends on the boot clock, */
    uint64_t boot_id;     /* during this evb_clock_boot_id() */
};

struct evb_record { /* texts are borrowed */
    uint64_t place;
    uint32_t size;      /* in the ring */
    uint64_t seq;       /* the event's sequence number; 0: a filler, which has no event */
    int64_t expires_ms; /* Unix time; 0: never */
    int64_t due_ms;     /* Unix time of a scheduled event; 0: it is not scheduled */
    int64_t acked_ms;   /* Unix time, rounded down, in state EVB_RECORD_ACKED; else 0 */
    const char *key;    /* of a scheduled event: where Redis keeps it, */
    const char *id;     /* and under which id */
    bool history;       /* it is to be stored in the history */
    bool dedup;         /* it was published with publish.dedup and an id of the program's */
    bool unstored;      /* a scheduled event that is not stored in the history when due */
    bool replaces;      /* it removes a scheduled event with its id */
    struct evb_text channel, envelope;
    struct evb_record_delay delay;
};

/* The value that record->size must have for this event. */
size_t evb_record_size(const struct evb_record *record);
/* Writes record->size bytes; of a filler only EVB_RECORD_ALIGN. */
void evb_record_write(char *bytes, const struct evb_record *record);

/* The length of the record that begins with these EVB_RECORD_ALIGN bytes, at offset `at` of a ring
 * of `room` bytes. 0: no valid record begins there. */
size_t evb_record_length(const char *bytes, uint64_t at, uint64_t room);
/* Reads evb_record_length() bytes. False: the checksum or the contents are wrong. */
bool evb_record_read(const char *bytes, struct evb_record *record);
/* Do these EVB_RECORD_ALIGN bytes claim to begin a pending record, valid or not? */
bool evb_record_is_pending(const char *bytes);
/* The state of a record that was acknowledged at this Unix time. */
uint32_t evb_record_acked_state(int64_t unix_ms);
/* Changes the logical offset of a valid record, and updates its checksum. */
void evb_record_move(char *bytes, uint64_t place);
/* Corrects the checksum of evb_record_length() bytes. */
void evb_record_seal(char *bytes);

#endif
