/* ring_open.c - recognizes, creates, repairs and closes an outbox file. One thread at a time. */
#include "base/plural.h"
#include "redis/outbox_file/ring.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/pool.h"
#include <evbus.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* ---- reading ---- */

static int refuse_foreign(const struct evb_ring *ring)
{
    return evb_file_refuse(&ring->file, "that is another program's file, or its header is "
                                        "destroyed; name a file that does not exist, or remove it");
}

/* An empty file and one whose first page is blank get version 0. */
static int read_header(struct evb_ring *ring)
{
    char page[EVB_RING_START];
    ring->header = (struct evb_ring_header){.version = 0};
    int error = evb_file_length(&ring->file, &ring->length);
    if (error || (error = evb_file_read(&ring->file, page, sizeof page, 0)) != 0)
        return error;
    if (!page[0] && !memcmp(page, page + 1, sizeof page - 1))
        return 0;
    size_t length = ring->length < sizeof page ? (size_t)ring->length : sizeof page;
    switch (evb_header_read(page, length, &ring->header)) {
    case EVB_HEADER_OK:
        return 0;
    case EVB_HEADER_NEWER:
        return evb_file_refuse(&ring->file, "a newer version of the library has written it");
    case EVB_HEADER_DAMAGED:
        return evb_file_refuse(&ring->file, "its header is cut off or damaged; remove the file, "
                                            "which loses the events in it");
    default:
        return refuse_foreign(ring);
    }
}

static int scan_as(struct evb_ring *ring, uint64_t room)
{
    evb_ring_scan_fini(&ring->scan);
    ring->header.room = room;
    return evb_ring_scan_file(&ring->file, ring->length, &ring->header, &ring->scan);
}

/* A power failure or a truncation can destroy the header. Such a file is ours if it has a valid
 * record, or if it is blank and has exactly the size that we would give it. */
static int scan_headless(struct evb_ring *ring, uint64_t room)
{
    if (ring->length < EVB_RING_START || ring->length - EVB_RING_START > room)
        return refuse_foreign(ring);
    const uint64_t rest = ring->length - EVB_RING_START;
    int error = scan_as(ring, room);
    if (!error && !ring->scan.any_record && rest && rest < room && rest % EVB_RING_START == 0)
        error = scan_as(ring, rest);
    if (error || ring->scan.any_record || (rest == room && !ring->scan.any_data))
        return error;
    return refuse_foreign(ring);
}

/* Creates the slots, in the order in which the tail will reach them. */
static int make_slots(struct evb_ring *ring)
{
    const struct evb_buf *found = &ring->scan.pending;
    const uint64_t room = ring->header.room;
    size_t count = evb_extent_count(found), first = 0;
    ring->tail = ring->scan.tail;
    atomic_store(&ring->window, ring->header.window <= ring->tail ? ring->header.window : 0);
    uint64_t offset = ring->tail % room;
    for (; first < count && evb_extent_at(found, first)->place % room < offset; first++) {
        uint64_t end =
            evb_extent_at(found, first)->place % room + evb_extent_at(found, first)->size;
        if (end > offset) /* only in a damaged file is the tail inside a record */
            ring->tail += end - offset;
    }
    for (size_t i = 0; i < count; i++) {
        const struct evb_extent *extent = evb_extent_at(found, (first + i) % count);
        struct evb_slot *slot = evb_pool_take_packed(sizeof *slot);
        if (!slot)
            return evb_fail_memory();
        evb_ring_push(ring, slot, extent->place, (uint32_t)extent->size);
    }
    return 0;
}

static int open_file(struct evb_ring *ring, const char *path, bool create)
{
    memset(ring, 0, sizeof *ring);
    evb_list_init(&ring->slots);
    return evb_file_open(&ring->file, path, create);
}

int evb_ring_open(struct evb_ring *ring, const char *path, bool create)
{
    int error = open_file(ring, path, create);
    return error ? error : read_header(ring);
}

int evb_ring_open_locked(struct evb_ring *ring, const char *path)
{
    int error = open_file(ring, path, false);
    if (error)
        return error;

    error = evb_file_lock(&ring->file);
    return error == EVBUS_EINVAL ? 1 : error;
}

int evb_ring_read(struct evb_ring *ring, uint64_t room)
{
    int error = evb_file_lock(&ring->file);
    if (error || (error = read_header(ring)) != 0) /* its last owner may have changed it */
        return error;
    if (ring->header.version)
        error = scan_as(ring, ring->header.room);
    else
        error = ring->length ? scan_headless(ring, room) : scan_as(ring, room);
    return error ? error : make_slots(ring);
}

size_t evb_ring_peek(const char *path)
{
    struct evb_ring ring;
    bool read = evb_ring_open(&ring, path, false) == 0 && ring.header.version &&
                scan_as(&ring, ring.header.room) == 0;
    size_t count = read ? evb_extent_count(&ring.scan.pending) - (size_t)ring.scan.acked : 0;
    evb_ring_close(&ring);
    return count;
}

/* ---- repairing ---- */

static void warn(struct evb_log *log, int error, const char *consequence)
{
    if (error)
        evb_log(log, EVBUS_LOG_WARNING, "%s: %s", evbus_last_error(), consequence);
}

static void report_damage(const struct evb_ring *ring, struct evb_log *log)
{
    const uint64_t whole = EVB_RING_START + ring->header.room;
    if (ring->length && ring->length < whole)
        evb_log(log, EVB_LOG_GAP,
                "%s: the file is truncated to %" PRIu64 " of %" PRIu64
                " bytes: any events in the rest are lost",
                ring->file.path, ring->length, whole);
    if (ring->scan.damaged)
        evb_log(log, EVB_LOG_GAP,
                "%s: about %" PRIu64 " %s damaged and cannot be sent, %" PRIu64
                " intact: outbox.sync=always protects against power failures",
                ring->file.path, ring->scan.damaged,
                evb_plural((int64_t)ring->scan.damaged, "event is", "events are"),
                ring->pending - ring->scan.acked);
}

/* True if a pending record covers `place`. A gap can contain pending records of an earlier lap. */
static bool is_taken(const struct evb_ring *ring, uint64_t place)
{
    const struct evb_buf *found = &ring->scan.pending;
    const uint64_t room = ring->header.room, offset = place % room;
    size_t low = 0, high = evb_extent_count(found);
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        const struct evb_extent *extent = evb_extent_at(found, middle);
        if (offset < extent->place % room)
            high = middle;
        else if (offset >= extent->place % room + extent->size)
            low = middle + 1;
        else
            return true;
    }
    return false;
}

/* Covers the damage, so that the next process does not report the same damage. A filler changes
 * only the start of what it covers. */
static int cover_damage(const struct evb_ring *ring)
{
    const struct evb_ring_scan *scan = &ring->scan;
    const uint32_t state = EVB_RECORD_DONE;
    const uint64_t room = ring->header.room;
    int error = 0;
    for (size_t i = 0; !error && i < evb_extent_count(&scan->torn); i++)
        error = evb_file_write(&ring->file, &state, sizeof state,
                               EVB_RING_START + evb_extent_at(&scan->torn, i)->place +
                                   EVB_RECORD_STATE);
    for (size_t i = 0; !error && i < evb_extent_count(&scan->gaps); i++) {
        const struct evb_extent *gap = evb_extent_at(&scan->gaps, i);
        for (uint64_t at = gap->place, end = at + gap->size, size; !error && at < end; at += size) {
            size = evb_ring_filler_size(ring, at, end);
            if (EVB_RING_START + at % room >= ring->length)
                break;
            if (!is_taken(ring, at))
                error = evb_ring_fill(ring, at, size);
        }
    }
    return error;
}

/* The header comes first, so that the file is recognized whenever the process dies. */
static int start_empty(struct evb_ring *ring, uint64_t room, struct evb_log *log)
{
    EVB_LIST_EACH(&ring->slots, node) /* of the window */
        evb_ring_done(evb_container(node, struct evb_slot, node));
    evb_ring_pending(ring);
    ring->header = (struct evb_ring_header){.room = room};
    ring->tail = room;
    atomic_store(&ring->window, 0);
    int error = evb_file_truncate(&ring->file, 0);
    ring->length = EVB_RING_START + room;
    if (error || (error = evb_ring_write_header(ring)) != 0 ||
        (error = evb_file_allocate(&ring->file, ring->length)) != 0) {
        evb_file_truncate(&ring->file, 0); /* a failed allocation keeps what it got */
        return error;
    }
    error = evb_file_sync(&ring->file);
    warn(log, error ? error : evb_file_sync_directory(&ring->file),
         "the file may not survive a power failure");
    return 0;
}

/* The file's events must be sent even if the disk is full, so nothing here is fatal. A header that
 * claims more than both the file and the settings is not allowed to fill the disk. */
static void continue_ring(struct evb_ring *ring, uint64_t room, struct evb_log *log)
{
    uint64_t length = EVB_RING_START + ring->header.room;
    if (length > ring->length && ring->header.room > room)
        length = ring->length;
    bool first = !ring->header.extended; /* earlier releases did not sync the directory */
    int error = evb_file_allocate(&ring->file, length);
    warn(log, error, "publishing fails when the disk is full");
    if (!error && length > ring->length)
        ring->length = length;
    error = cover_damage(ring);
    error = error ? error : evb_ring_write_header(ring);
    if (!error && first && (error = evb_file_sync(&ring->file)) == 0)
        error = evb_file_sync_directory(&ring->file);
    warn(log, error, "the file may not survive a power failure");
}

/* Appends the record that was just read to the ring that `user` describes. */
static int copy_record(const struct evb_record *record, struct evb_slot *slot, void *user)
{
    struct evb_ring_header *wider = user;
    char *bytes = slot->ring->record.data;
    const uint64_t at = wider->tail % wider->room;
    evb_record_move(bytes, wider->tail);
    wider->tail += record->size;
    return evb_file_write(&slot->ring->file, bytes, evb_record_length(bytes, at, wider->room),
                          EVB_RING_START + at);
}

/* A record's offset depends on the ring's size. So the pending records are copied past the end of
 * the old ring, and one write of the header switches to the copies: a crash loses none. The ring
 * gets more than `room` if the copies need it. */
static int grow(struct evb_ring *ring, uint64_t room, struct evb_log *log)
{
    const uint64_t old = ring->header.room, end = EVB_RING_START + old;
    const uint64_t needed = ((old + ring->pending_bytes) / EVB_RING_START + 1) * EVB_RING_START;
    struct evb_ring_header wider = {.version = 1,
                                    .room = room > needed ? room : needed,
                                    .extended = true,
                                    .pending = ring->pending};
    char bytes[EVB_HEADER_BYTES];
    wider.tail = (ring->tail / wider.room + 1) * wider.room + old;
    ring->length = ring->length < end ? ring->length : end;
    int error = evb_file_truncate(&ring->file, ring->length); /* copies of an interrupted attempt */
    error = error ? error : evb_file_allocate(&ring->file, EVB_RING_START + wider.room);
    error = error ? error : evb_ring_each(ring, copy_record, &wider);
    error = error ? error : evb_file_sync(&ring->file);
    if (error) {
        warn(log, error, "the file keeps its size until the bus opens again");
        evb_file_truncate(&ring->file, ring->length);
        return 0;
    }
    evb_header_write(bytes, &wider);
    error = evb_file_write(&ring->file, bytes, sizeof bytes, 0);
    error = error ? error : evb_file_sync(&ring->file);
    EVB_LIST_EACH(&ring->slots, node)
        error = error ? error : evb_ring_done(evb_container(node, struct evb_slot, node));
    if (!error && !ring->header.extended) /* as in continue_ring() */
        warn(log, evb_file_sync_directory(&ring->file), "the file may not survive a power failure");
    evb_ring_pending(ring); /* releases the slots of the originals */
    return error ? error : evb_ring_read(ring, wider.room);
}

int evb_ring_repair(struct evb_ring *ring, uint64_t room, struct evb_log *log)
{
    int error = 0;
    report_damage(ring, log);
    warn(log, evb_file_make_private(&ring->file), "other users may be able to read the events");
    bool grows = ring->pending && room > ring->header.room;
    if (grows && (error = grow(ring, room, log)) != 0)
        return error;
    bool intact = ring->header.version && ring->length >= EVB_RING_START + ring->header.room;
    if (!room)
        warn(log, cover_damage(ring), "the damage will be reported again");
    else if (grows || ring->pending > ring->scan.acked || (intact && ring->header.room == room))
        continue_ring(ring, room, log);
    else
        error = start_empty(ring, room, log);
    evb_ring_scan_fini(&ring->scan);
    return error;
}

void evb_ring_close(struct evb_ring *ring)
{
    if (ring->slots.next)
        EVB_LIST_EACH(&ring->slots, node)
            evb_pool_give(evb_container(node, struct evb_slot, node));
    evb_ring_scan_fini(&ring->scan);
    evb_buf_fini(&ring->record);
    evb_file_close(&ring->file);
    memset(ring, 0, sizeof *ring);
}

/* ---- pending records ---- */

static int by_place(const void *a, const void *b)
{
    uint64_t x = (*(struct evb_slot *const *)a)->place, y = (*(struct evb_slot *const *)b)->place;
    return x < y ? -1 : x > y;
}

static int read_slot(struct evb_ring *ring, const struct evb_slot *slot, struct evb_record *record)
{
    const uint64_t at = slot->place % ring->header.room;
    const uint64_t rest = ring->length - EVB_RING_START - at; /* its padding may be cut off */
    const size_t size = slot->size < rest + EVB_RECORD_ALIGN ? slot->size : rest + EVB_RECORD_ALIGN;
    if (!evb_buf_reserve(&ring->record, size))
        return evb_fail_memory();
    int error = evb_file_read(&ring->file, ring->record.data, size, EVB_RING_START + at);
    if (error)
        return error;
    size_t length = evb_record_length(ring->record.data, at, ring->header.room);
    if (length && length <= size && evb_record_read(ring->record.data, record) && record->seq)
        return 0;
    return evb_file_refuse(&ring->file, "another program changed it while it was being read");
}

int evb_ring_each(struct evb_ring *ring, evb_record_fn fn, void *user)
{
    size_t count = 0;
    int result = 0;
    if (!evb_ring_pending(ring))
        return 0;
    struct evb_slot **slots = evb_calloc((size_t)ring->pending, sizeof(struct evb_slot *));
    if (!slots)
        return evb_fail_memory();
    EVB_LIST_EACH(&ring->slots, node)
        slots[count++] = evb_container(node, struct evb_slot, node);
    qsort(slots, count, sizeof(struct evb_slot *), by_place);
    for (size_t i = 0; !result && i < count; i++) {
        struct evb_record record = {0};
        result = read_slot(ring, slots[i], &record);
        result = result ? result : fn(&record, slots[i], user);
    }
    evb_free(slots);
    return result;
}
