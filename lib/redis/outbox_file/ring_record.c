/* ring_record.c - encodes and validates the header and the records of the outbox file. Pure. */
#include "redis/outbox_file/ring_record.h"
#include "base/map_fold.h"
#include <string.h>

static const char title[] = "libevbus outbox ", node_key[] = "{\"node\":\"";

struct stored_header {
    char title[24]; /* then the version and a newline, padded with NULs */
    uint64_t room;
    uint64_t tail, pending, skipped;
    uint64_t sum; /* from `room` on */
};
_Static_assert(sizeof(struct stored_header) == EVB_HEADER_BYTES, "the header has no padding");

/* A record's header. It is followed by the channel and the body. The body is the envelope; with
 * SCHEDULED it begins with the due time (8 bytes), the key and the id, each text with a NUL. */
struct stored_record {
    uint32_t magic, state;
    uint64_t sum; /* from `place` to the end of the body */
    uint64_t place, seq;
    int64_t expires_ms;
    uint32_t size, channel, body, flags;
};
_Static_assert(sizeof(struct stored_record) == 56, "a record has no padding");
_Static_assert(offsetof(struct stored_record, state) == EVB_RECORD_STATE, "as the header says");

/* With DELAYED, this follows the body. Earlier releases treat it as padding, which they may drop,
 * so it has its own checksum. */
struct stored_delay {
    struct evb_record_delay delay;
    uint64_t sum;
};
_Static_assert(sizeof(struct stored_delay) == 32, "a delay has no padding");

enum { MAGIC = 0x31627665, HISTORY = 1, SCHEDULED = 2, VERSION_MAX = 2 };
enum { UNSTORED = 4, REPLACES = 8, DEDUP = 16 }; /* more flags; version 0.1.0 ignores them */
enum { DELAYED = 32 };                           /* version 0.2.0 ignores it, too */
enum { STATE_BITS = 3, ACKED_UNIT_MS = 10000 };

/* Far above any real value, and low enough that sums do not overflow. */
#define PLACE_MAX  (UINT64_C(1) << 62)
#define NUMBER_MAX (INT64_C(1) << 53)

static uint64_t word_at(const char *bytes, size_t length)
{
    uint64_t word = 0;
    memcpy(&word, bytes, length < 8 ? length : 8);
    return word;
}

static uint64_t sum_of(const char *bytes, size_t length)
{
    const uint64_t odd = UINT64_C(0x9e3779b97f4a7c15), other = UINT64_C(0xd1b54a32d192ed03);
    uint64_t sum = length;
    for (; length >= 16; bytes += 16, length -= 16)
        sum = evb_fold(sum ^ odd ^ word_at(bytes, 8), other ^ word_at(bytes + 8, 8));
    uint64_t last = length > 8 ? word_at(bytes + 8, length - 8) : 0;
    return evb_fold(sum ^ odd ^ word_at(bytes, length), other ^ last);
}

/* ---- the header ---- */

static uint64_t header_sum(const struct stored_header *stored)
{
    const size_t from = offsetof(struct stored_header, room);
    return sum_of((const char *)stored + from, offsetof(struct stored_header, sum) - from);
}

void evb_header_write(char bytes[EVB_HEADER_BYTES], const struct evb_ring_header *header)
{
    struct stored_header stored = {.room = header->room};
    memcpy(stored.title, title, sizeof title - 1);
    stored.title[sizeof title - 1] = (char)('0' + header->version);
    stored.title[sizeof title] = '\n';
    if (header->extended) {
        stored.tail = header->tail;
        stored.pending = header->pending;
        stored.skipped = header->skipped;
        stored.sum = header_sum(&stored);
    }
    memcpy(bytes, &stored, sizeof stored);
}

enum evb_header_kind evb_header_read(const char *bytes, size_t length,
                                     struct evb_ring_header *header)
{
    struct stored_header stored = {.room = 0};
    memcpy(&stored, bytes, length < sizeof stored ? length : sizeof stored);
    if (memcmp(stored.title, title, sizeof title - 1) != 0)
        return EVB_HEADER_FOREIGN;
    int version = stored.title[sizeof title - 1] - '0';
    if (length <= sizeof title)
        return EVB_HEADER_DAMAGED;
    if (version < 1 || version > VERSION_MAX || stored.title[sizeof title] != '\n')
        return EVB_HEADER_NEWER;
    if (length < offsetof(struct stored_header, tail) || stored.room < EVB_RING_START ||
        stored.room % EVB_RECORD_ALIGN || stored.room > (uint64_t)NUMBER_MAX)
        return EVB_HEADER_DAMAGED;
    *header = (struct evb_ring_header){.version = version, .room = stored.room};
    if (length >= EVB_HEADER_WINDOW + sizeof header->window)
        memcpy(&header->window, bytes + EVB_HEADER_WINDOW, sizeof header->window);
    if (length >= EVB_HEADER_SERVER + sizeof header->server)
        memcpy(&header->server, bytes + EVB_HEADER_SERVER, sizeof header->server);
    if (stored.sum != header_sum(&stored) || stored.tail > PLACE_MAX ||
        stored.tail % EVB_RECORD_ALIGN || stored.skipped > PLACE_MAX)
        return EVB_HEADER_OK;
    header->extended = true;
    header->tail = stored.tail;
    header->pending = stored.pending;
    header->skipped = stored.skipped;
    return EVB_HEADER_OK;
}

/* ---- records ---- */

static struct stored_record load(const char *bytes)
{
    struct stored_record stored;
    memcpy(&stored, bytes, sizeof stored);
    return stored;
}

static int64_t acked_ms_of(uint32_t state)
{
    bool acked = state % (1 << STATE_BITS) == EVB_RECORD_ACKED;
    return acked ? (int64_t)(state >> STATE_BITS) * ACKED_UNIT_MS : 0;
}

static uint64_t record_sum(const char *bytes)
{
    const size_t from = offsetof(struct stored_record, place);
    struct stored_record stored = load(bytes);
    return sum_of(bytes + from, sizeof stored - from + stored.channel + stored.body);
}

static size_t body_length(const struct evb_record *record)
{
    size_t schedule =
        record->due_ms ? sizeof record->due_ms + strlen(record->key) + strlen(record->id) + 2 : 0;
    return schedule + record->envelope.length;
}

static char *put(char *to, const void *bytes, size_t length)
{
    return (char *)memcpy(to, bytes, length) + length;
}

/* Moves the start of `body` past a text and its NUL. NULL: there is no NUL. */
static const char *take_text(struct evb_text *body)
{
    const char *text = body->ptr, *end = memchr(text, '\0', body->length);
    if (!end)
        return NULL;
    *body = (struct evb_text){end + 1, body->length - (uint32_t)(end + 1 - text)};
    return text;
}

static bool take_schedule(struct evb_text *body, struct evb_record *record)
{
    const uint32_t width = sizeof record->due_ms;
    if (body->length < width)
        return false;
    memcpy(&record->due_ms, body->ptr, width);
    *body = (struct evb_text){body->ptr + width, body->length - width};
    return record->due_ms > 0 && record->due_ms < NUMBER_MAX && (record->key = take_text(body)) &&
           (record->id = take_text(body));
}

static uint64_t delay_sum(const struct evb_record_delay *delay, const struct evb_record *record)
{
    return sum_of((const char *)delay, sizeof *delay) ^ record->seq ^ (uint64_t)record->due_ms;
}

/* The length of a record without its padding. */
static uint64_t used_length(const struct stored_record *stored)
{
    uint64_t length = sizeof *stored + (uint64_t)stored->channel + stored->body;
    bool has_delay =
        stored->flags & DELAYED && length + sizeof(struct stored_delay) <= stored->size;
    return length + (has_delay ? sizeof(struct stored_delay) : 0);
}

/* `bytes` follow the body. */
static void take_delay(const char *bytes, struct evb_record *record)
{
    struct stored_delay stored;
    memcpy(&stored, bytes, sizeof stored);
    const struct evb_record_delay *delay = &stored.delay;
    bool in_range = delay->length_us > 0 && delay->length_us < NUMBER_MAX &&
                    delay->end_boot_us > 0 && delay->end_boot_us < NUMBER_MAX &&
                    record->due_ms < NUMBER_MAX / 1000;
    if (in_range && stored.sum == delay_sum(delay, record))
        record->delay = *delay;
}

/* The outbox reads the node id from the start of an envelope, and the script appends to its end. */
static bool is_envelope(struct evb_text text)
{
    return text.length > sizeof node_key + EVB_NODE_LENGTH &&
           !memcmp(text.ptr, node_key, sizeof node_key - 1) && text.ptr[text.length - 1] == '}';
}

size_t evb_record_size(const struct evb_record *record)
{
    size_t length = sizeof(struct stored_record) + record->channel.length + body_length(record) +
                    (record->delay.length_us ? sizeof(struct stored_delay) : 0);
    return (length + EVB_RECORD_ALIGN - 1) / EVB_RECORD_ALIGN * EVB_RECORD_ALIGN;
}

void evb_record_write(char *bytes, const struct evb_record *record)
{
    struct stored_record stored = {
        .magic = MAGIC,
        .state = record->seq ? EVB_RECORD_PENDING : EVB_RECORD_DONE,
        .place = record->place,
        .seq = record->seq,
        .expires_ms = record->expires_ms,
        .size = record->size,
        .channel = record->channel.length,
        .body = (uint32_t)body_length(record),
        .flags = (record->history ? HISTORY : 0) | (record->dedup ? DEDUP : 0) |
                 (record->due_ms ? SCHEDULED : 0) | (record->unstored ? UNSTORED : 0) |
                 (record->replaces ? REPLACES : 0) | (record->delay.length_us ? DELAYED : 0)};
    char *to = put(bytes, &stored, sizeof stored);
    if (record->seq) {
        to = put(to, record->channel.ptr, record->channel.length);
        if (record->due_ms) {
            to = put(to, &record->due_ms, sizeof record->due_ms);
            to = put(to, record->key, strlen(record->key) + 1);
            to = put(to, record->id, strlen(record->id) + 1);
        }
        to = put(to, record->envelope.ptr, record->envelope.length);
        if (record->delay.length_us) {
            struct stored_delay delay = {record->delay, delay_sum(&record->delay, record)};
            to = put(to, &delay, sizeof delay);
        }
    }
    memset(to, 0, (record->seq ? record->size : EVB_RECORD_ALIGN) - (size_t)(to - bytes));
    evb_record_seal(bytes);
}

size_t evb_record_length(const char *bytes, uint64_t at, uint64_t room)
{
    struct stored_record stored = load(bytes);
    uint64_t length = used_length(&stored);
    if (stored.magic != MAGIC || (stored.state != EVB_RECORD_PENDING &&
                                  stored.state != EVB_RECORD_DONE && !acked_ms_of(stored.state)))
        return 0;
    bool valid = stored.place >= room && stored.place <= PLACE_MAX && stored.place % room == at &&
                 stored.size % EVB_RECORD_ALIGN == 0 && stored.size <= room - at &&
                 length <= stored.size;
    return valid ? (size_t)length : 0;
}

bool evb_record_read(const char *bytes, struct evb_record *record)
{
    struct stored_record stored = load(bytes);
    const char *channel = bytes + sizeof stored;
    if (stored.sum != record_sum(bytes))
        return false;
    *record = (struct evb_record){.place = stored.place,
                                  .size = stored.size,
                                  .seq = stored.seq,
                                  .expires_ms = stored.expires_ms,
                                  .acked_ms = acked_ms_of(stored.state),
                                  .history = stored.flags & HISTORY,
                                  .dedup = stored.flags & DEDUP,
                                  .unstored = stored.flags & UNSTORED,
                                  .replaces = stored.flags & REPLACES,
                                  .channel = {channel, stored.channel},
                                  .envelope = {channel + stored.channel, stored.body}};
    if (stored.seq == 0)
        return stored.state == EVB_RECORD_DONE;
    if (stored.flags & SCHEDULED && !take_schedule(&record->envelope, record))
        return false;
    const char *end = channel + stored.channel + stored.body;
    if (bytes + used_length(&stored) > end)
        take_delay(end, record);
    return stored.seq < (uint64_t)NUMBER_MAX && stored.channel > 0 && is_envelope(record->envelope);
}

bool evb_record_is_pending(const char *bytes)
{
    struct stored_record stored = load(bytes);
    return stored.magic == MAGIC && stored.state == EVB_RECORD_PENDING;
}

uint32_t evb_record_acked_state(int64_t unix_ms)
{
    uint32_t time = unix_ms > ACKED_UNIT_MS ? (uint32_t)(unix_ms / ACKED_UNIT_MS) : 1;
    return time << STATE_BITS | EVB_RECORD_ACKED;
}

void evb_record_move(char *bytes, uint64_t place)
{
    memcpy(bytes + offsetof(struct stored_record, place), &place, sizeof place);
    evb_record_seal(bytes);
}

void evb_record_seal(char *bytes)
{
    uint64_t sum = record_sum(bytes);
    memcpy(bytes + offsetof(struct stored_record, sum), &sum, sizeof sum);
}
