/*
 * ring_scan.c - reads the whole ring when the bus opens, so that damage hides no valid record.
 *
 * The writer covers every byte that it passes with a record or a filler. A part of the last lap
 * that has neither was therefore lost, even if it now holds zeros or records of an earlier lap.
 */
#include "redis/outbox_file/ring_scan.h"
#include "base/err.h"
#include "base/map.h"
#include <evbus.h>
#include <string.h>

enum { CHUNK = 256 * 1024 };

struct neighbor { /* the event next to a gap */
    uint64_t seq; /* 0: there is none */
    uint64_t series;
    uint32_t size;
    bool pending;
};

struct run { /* valid records with consecutive logical offsets */
    uint64_t place, size;
    struct neighbor first, last;
    bool pending;  /* at least one record is pending */
    uint64_t torn; /* torn records between the previous run and this one */
};

struct scan {
    const struct evb_file *file;
    const struct evb_ring_header *header;
    struct evb_ring_scan *result;
    uint64_t end;         /* of the ring, as far as the file has it */
    struct evb_buf chunk; /* the ring's bytes from `chunk_at` on */
    uint64_t chunk_at;
    bool blank;          /* the chunk is all zeros, as most of a file usually is */
    struct evb_buf runs; /* struct run, by offset */
    uint64_t torn;       /* torn records since the last run */
};

static size_t run_count(const struct scan *scan)
{
    return scan->runs.length / sizeof(struct run);
}

static struct run *run_at(const struct scan *scan, size_t index)
{
    return (struct run *)(void *)scan->runs.data + index;
}

static void add_extent(struct evb_buf *extents, uint64_t place, uint64_t size)
{
    struct evb_extent extent = {place, size};
    evb_buf_add(extents, &extent, sizeof extent);
}

/* ---- finding records ---- */

/* `*bytes` is valid until the next call. */
static int view(struct scan *scan, uint64_t at, size_t length, const char **bytes)
{
    struct evb_buf *chunk = &scan->chunk;
    if (at < scan->chunk_at || at + length > scan->chunk_at + chunk->length) {
        size_t ahead = scan->end - at < CHUNK ? (size_t)(scan->end - at) : CHUNK;
        size_t size = length > ahead ? length : ahead;
        chunk->length = 0;
        if (!evb_buf_reserve(chunk, size))
            return evb_fail_memory();
        int error = evb_file_read(scan->file, chunk->data, size, EVB_RING_START + at);
        if (error)
            return error;
        chunk->length = size;
        scan->chunk_at = at;
        scan->blank = !chunk->data[0] && memcmp(chunk->data, chunk->data + 1, size - 1) == 0;
        scan->result->any_data |= !scan->blank;
    }
    *bytes = chunk->data + (at - scan->chunk_at);
    return 0;
}

/* Events are numbered for each node and partition. The envelope begins with the node, and a
 * channel of a Cluster has the partition's hash tag. */
static uint64_t series_of(const struct evb_record *record)
{
    const char *tag_end = memchr(record->channel.ptr, '}', record->channel.length);
    return evb_hash(record->envelope.ptr, sizeof "{\"node\":\"" + EVB_NODE_LENGTH) +
           (tag_end ? evb_hash(record->channel.ptr, (size_t)(tag_end - record->channel.ptr)) : 0);
}

static void note_record(struct scan *scan, const struct evb_record *record, bool pending)
{
    struct evb_ring_scan *result = scan->result;
    struct run *run = run_count(scan) ? run_at(scan, run_count(scan) - 1) : NULL;
    if (!run || run->place + run->size != record->place) {
        struct run next = {.place = record->place, .torn = scan->torn};
        evb_buf_add(&scan->runs, &next, sizeof next);
        if (scan->runs.failed)
            return;
        scan->torn = 0;
        run = run_at(scan, run_count(scan) - 1);
    }
    run->size += record->size;
    run->pending |= pending;
    if (record->seq)
        run->last = (struct neighbor){record->seq, series_of(record), record->size, pending};
    if (!run->first.seq)
        run->first = run->last;
    bool acked = record->acked_ms && record->place >= scan->header->window;
    result->acked += acked;
    if (pending || acked)
        add_extent(&result->pending, record->place, record->size);
    if (record->place + record->size > result->tail)
        result->tail = record->place + record->size;
    result->any_record = true;
}

/* Examines one offset, and sets `*step` to the distance to the next. A filler is not skipped as a
 * whole: after a power failure it may be older than the records that it seems to cover. */
static int visit(struct scan *scan, uint64_t at, uint64_t *step)
{
    struct evb_record record;
    const char *bytes = NULL;
    int error = view(scan, at, EVB_RECORD_ALIGN, &bytes);
    if (error)
        return error;
    if (scan->blank) {
        *step = scan->chunk_at + scan->chunk.length - at;
        return 0;
    }
    bool pending = evb_record_is_pending(bytes);
    size_t length = evb_record_length(bytes, at, scan->header->room);
    bool whole = length > 0 && length <= scan->end - at;
    if (whole && (error = view(scan, at, length, &bytes)) != 0)
        return error;
    *step = EVB_RECORD_ALIGN;
    if (whole && evb_record_read(bytes, &record)) {
        note_record(scan, &record, pending);
        *step = record.seq ? record.size : EVB_RECORD_ALIGN;
    } else if (pending) {
        add_extent(&scan->result->torn, at, EVB_RECORD_ALIGN);
        scan->torn++;
    }
    return 0;
}

/* ---- finding gaps ---- */

struct walk {             /* through the last lap, oldest first */
    uint64_t covered;     /* the logical offset reached so far */
    struct neighbor last; /* before `covered` */
    bool pending;         /* a pending record was passed */
    uint64_t torn;        /* torn records since `covered` */
};

/* How many events a gap held: by the sequence numbers around it, or else by their sizes. */
static uint64_t estimate(const struct scan *scan, uint64_t size, struct neighbor before,
                         struct neighbor after)
{
    if (before.seq && after.seq > before.seq && before.series == after.series &&
        after.seq - before.seq - 1 <= size / EVB_RECORD_ALIGN)
        return after.seq - before.seq - 1;
    uint32_t usual = after.seq ? after.size : before.size;
    if (!usual)
        return scan->header->pending;
    return size > usual ? size / usual : 1;
}

/* Events are mostly done in order, so a gap among records that are done held nothing of value. */
static void close_gap(struct scan *scan, struct walk *walk, uint64_t end, struct neighbor after)
{
    uint64_t lost = 0;
    if (end > walk->covered) {
        add_extent(&scan->result->gaps, walk->covered, end - walk->covered);
        if (walk->pending || after.pending)
            lost = estimate(scan, end - walk->covered, walk->last, after);
    }
    scan->result->damaged += lost > walk->torn ? lost : walk->torn;
    walk->torn = 0;
}

static void find_gaps(struct scan *scan)
{
    const uint64_t room = scan->header->room, tail = scan->result->tail;
    /* Where the writer skipped pending records, those of earlier laps belong to the chain. */
    const bool skips = scan->header->skipped && scan->header->skipped + room >= tail;
    /* The oldest record may be partly overwritten, but each lap has one at its start. */
    struct walk walk = {.covered = tail > room ? (tail - 1) / room * room : tail};
    size_t count = run_count(scan), first = 0;
    bool begun = false;
    while (first < count && run_at(scan, first)->place % room < tail % room)
        first++;
    for (size_t i = 0; i < count; i++) {
        const struct run *run = run_at(scan, (first + i) % count);
        uint64_t place = tail - room + (run->place % room + room - tail % room) % room;
        walk.torn += run->torn;
        if (place != run->place && !(skips && (begun || place >= walk.covered)))
            continue;
        if (!begun && place < walk.covered)
            walk.covered = place;
        begun = true;
        close_gap(scan, &walk, place, run->first);
        walk.covered = place + run->size > walk.covered ? place + run->size : walk.covered;
        walk.last = run->last.seq ? run->last : walk.last;
        walk.pending |= run->pending;
    }
    walk.torn += scan->torn;
    close_gap(scan, &walk, tail, (struct neighbor){.pending = scan->header->pending > 0});
}

int evb_ring_scan_file(const struct evb_file *file, uint64_t length,
                       const struct evb_ring_header *header, struct evb_ring_scan *result)
{
    struct scan scan = {.file = file, .header = header, .result = result};
    int error = 0;
    *result =
        (struct evb_ring_scan){.tail = header->tail > header->room ? header->tail : header->room};
    scan.end = length > EVB_RING_START ? length - EVB_RING_START : 0;
    scan.end = scan.end < header->room ? scan.end : header->room;
    for (uint64_t at = 0, step = 0; !error && at < scan.end; at += step)
        error = visit(&scan, at, &step);
    if (!error)
        find_gaps(&scan);
    if (!error &&
        (scan.runs.failed || result->pending.failed || result->torn.failed || result->gaps.failed))
        error = evb_fail_memory();
    evb_buf_fini(&scan.chunk);
    evb_buf_fini(&scan.runs);
    return error;
}

void evb_ring_scan_fini(struct evb_ring_scan *result)
{
    evb_buf_fini(&result->pending);
    evb_buf_fini(&result->torn);
    evb_buf_fini(&result->gaps);
}
