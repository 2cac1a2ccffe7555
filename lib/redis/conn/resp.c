/* resp.c - the only file that uses hiredis, 0.14 or later. It enforces every limit itself, so the
 * limits are the same with each version. It relies on internals of the reader, which
 * test_resp_hiredis.c checks one by one. Loop only. */
#include "redis/conn/resp.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/list.h"
#include "base/way.h"
#include <evbus.h>
#include <hiredis/hiredis.h>
#include <stdlib.h>
#include <string.h>

enum {
    BLOCK = 4096,
    LONG_FRAME = 64 << 10,
    COUNT_MOST = 2 * 65536 + 16, /* a small hash comes whole, whatever HSCAN asks for */
    LINE_MOST = 64 << 10,        /* the errors of Redis are of some hundred bytes */
    STRING_MOST = 512 << 20      /* Redis's proto-max-bulk-len */
};

#if HIREDIS_MAJOR >= 1
typedef size_t element_count;
#define CURRENT_TASK(reader) ((reader)->task[(reader)->ridx])
#else
typedef int element_count;
#define CURRENT_TASK(reader) (&(reader)->rstack[(reader)->ridx])
#endif

static const char not_resp2[] = "a RESP3 type on a RESP2 connection";

struct evb_arena_block {
    struct evb_arena_block *older;
    size_t room;
    _Alignas(max_align_t) char bytes[];
};

const char evb_gate_no_memory[] = "out of memory";

/* What Redis sends on a subscribing connection (redis.io/docs/manual/pubsub, "Format of pushed
 * messages"), and the answer to PING there. */
static const struct {
    const char *kind, *shape;
} pushes[] = {
    {"message", "[$$$]"},      {"pmessage", "[$$$$]"}, {"subscribe", "[$$:]"},
    {"psubscribe", "[$$:]"},   {"pong", "[$$]"},       {"unsubscribe", "[$?:]"},
    {"punsubscribe", "[$?:]"}, {"smessage", "[$$$]"},  {"ssubscribe", "[$$:]"},
    {"sunsubscribe", "[$?:]"},
};

/* What follows the first item of a shape. */
static const char *next_shape(const char *shape)
{
    int depth = 0;
    do
        depth += (*shape == '[') - (*shape == ']');
    while (*++shape && depth > 0);
    return shape;
}

static bool items_fit(const struct evb_reply *array, const char *shape)
{
    const char *group = NULL;
    bool optional = false;
    for (size_t i = 0;; i++, shape = next_shape(shape)) {
        if (*shape == '|') {
            optional = true;
            shape++;
        }
        if (*shape == '*')
            group = ++shape;
        if (*shape == ']' && group)
            shape = group;
        if (i == array->count)
            return optional || shape == group || *shape == ']';
        if (!evb_reply_fits(array->item[i], shape))
            return false;
    }
}

bool evb_reply_fits(const struct evb_reply *reply, const char *shape)
{
    static const char accepted_by[][4] = {
        [EVB_REPLY_STRING] = "$+?", [EVB_REPLY_STATUS] = "+", [EVB_REPLY_ERROR] = "",
        [EVB_REPLY_INTEGER] = ":",  [EVB_REPLY_NIL] = "_?",   [EVB_REPLY_ARRAY] = "["};
    if (!reply || (*shape != '.' && !strchr(accepted_by[reply->kind], *shape)))
        return false;
    return *shape != '[' || items_fit(reply, shape + 1);
}

bool evb_reply_is_push(const struct evb_reply *reply, const char *kind)
{
    if (!evb_reply_fits(reply, "[$.*.]") || strcmp(reply->item[0]->text, kind) != 0)
        return false;
    for (size_t i = 0; i < EVB_COUNT(pushes); i++)
        if (strcmp(pushes[i].kind, kind) == 0)
            return evb_reply_fits(reply, pushes[i].shape);
    return false;
}

static bool is_message(const struct evb_reply *reply, const char *kind, size_t length, size_t count)
{
    if (reply->kind != EVB_REPLY_ARRAY || reply->count != count ||
        reply->item[0]->length != length || memcmp(reply->item[0]->text, kind, length) != 0)
        return false;
    for (size_t i = 0; i < count; i++)
        if (reply->item[i]->kind != EVB_REPLY_STRING)
            return false;
    return true;
}

bool evb_reply_is_message(const struct evb_reply *reply)
{
    return is_message(reply, "message", 7, 3);
}

bool evb_reply_is_pmessage(const struct evb_reply *reply)
{
    return is_message(reply, "pmessage", 8, 4);
}

bool evb_reply_is_smessage(const struct evb_reply *reply)
{
    return is_message(reply, "smessage", 8, 3);
}

/* ---- the arena ---- */

static EVB_NOINLINE bool add_block(struct evb_gate *gate, size_t room)
{
    struct evb_arena_block *block = gate->spare;
    if (block && room == BLOCK)
        gate->spare = block->older;
    else if (!(block = evb_alloc(sizeof *block + room)))
        return false;
    block->older = gate->block;
    block->room = room;
    gate->block = block;
    gate->used = 0;
    return true;
}

static inline void *take(struct evb_gate *gate, size_t size)
{
    size = (size + 15) & ~(size_t)15;
    if ((!gate->block || gate->block->room - gate->used < size) &&
        !add_block(gate, size > BLOCK ? size : BLOCK))
        return NULL;
    void *memory = gate->block->bytes + gate->used;
    gate->used += size;
    return memory;
}

static void free_spare_blocks(struct evb_gate *gate)
{
    while (gate->spare) {
        struct evb_arena_block *block = gate->spare;
        gate->spare = block->older;
        evb_free(block);
    }
}

/* The first block stays: most replies fit into it. Those of a long reply stay until the next one
 * has ended. Otherwise malloc would return each page of the history to the kernel. */
void evb_gate_reset(struct evb_gate *gate)
{
    free_spare_blocks(gate);
    while (gate->block && (gate->block->older || gate->block->room > BLOCK)) {
        struct evb_arena_block *block = gate->block;
        gate->block = block->older;
        if (block->room > BLOCK || gate->frame_bytes < LONG_FRAME) {
            evb_free(block);
            continue;
        }
        block->older = gate->spare;
        gate->spare = block;
    }
    gate->used = 0;
    gate->frame_bytes = 0;
}

void evb_gate_init(struct evb_gate *gate, size_t max_bytes)
{
    *gate = (struct evb_gate){.max_bytes = max_bytes, .max_depth = EVB_GATE_DEPTH};
}

void evb_gate_fini(struct evb_gate *gate)
{
    evb_gate_reset(gate);
    free_spare_blocks(gate);
    evb_free(gate->block);
    gate->block = NULL;
}

/* ---- the gate: hiredis's object functions; NULL stops its reader for good ---- */

static void *refuse(struct evb_gate *gate, const char *error)
{
    if (!gate->error)
        gate->error = error;
    return NULL;
}

static bool is_top(const redisReadTask *task)
{
    return task->parent == NULL;
}

static inline struct evb_reply *make(const redisReadTask *task, enum evb_reply_kind kind,
                                     size_t bytes)
{
    struct evb_gate *gate = task->privdata;
    gate->frame_bytes += bytes + sizeof(struct evb_reply);
    if (gate->frame_bytes > gate->max_bytes)
        return refuse(gate, "a frame exceeds this bus's size limit");
    if (gate->pushes && is_top(task) && (kind == EVB_REPLY_INTEGER || kind == EVB_REPLY_NIL))
        return refuse(gate, "a number or nil on a subscribing connection");
    struct evb_reply *reply = take(gate, sizeof *reply);
    if (!reply)
        return refuse(gate, evb_gate_no_memory);
    *reply = (struct evb_reply){.kind = kind, .text = ""};
    if (task->parent) {
        struct evb_reply *parent = task->parent->obj;
        parent->item[task->idx] = reply;
    }
    return reply;
}

static void *create_string(const redisReadTask *task, char *text, size_t length)
{
    struct evb_gate *gate = task->privdata;
    enum evb_reply_kind kind = task->type == REDIS_REPLY_STRING   ? EVB_REPLY_STRING
                               : task->type == REDIS_REPLY_STATUS ? EVB_REPLY_STATUS
                                                                  : EVB_REPLY_ERROR;
    if (kind == EVB_REPLY_ERROR && task->type != REDIS_REPLY_ERROR)
        return refuse(gate, not_resp2);
    struct evb_reply *reply = make(task, kind, length);
    if (!reply)
        return NULL;
    char *copy = take(gate, length + 1);
    if (!copy)
        return refuse(gate, evb_gate_no_memory);
    memcpy(copy, text, length);
    copy[length] = '\0';
    reply->text = copy;
    reply->length = length;
    reply->cut = gate->cut;
    gate->cut = 0;
    return reply;
}

static size_t depth(const redisReadTask *task)
{
    size_t n = 0;
    for (; task; task = task->parent)
        n++;
    return n;
}

static void *create_array(const redisReadTask *task, element_count elements)
{
    struct evb_gate *gate = task->privdata;
    size_t count = (size_t)elements;
    if (task->type != REDIS_REPLY_ARRAY)
        return refuse(gate, not_resp2);
    if (depth(task) > gate->max_depth)
        return refuse(gate, "arrays are nested too deep");
    if (count > COUNT_MOST || (gate->pushes && (count < 2 || count > 4 || !is_top(task))))
        return refuse(gate, "an array has a length that Redis does not send here");
    struct evb_reply *reply = make(task, EVB_REPLY_ARRAY, count * sizeof(struct evb_reply *));
    if (!reply)
        return NULL;
    reply->item = take(gate, count * sizeof(struct evb_reply *));
    if (!reply->item)
        return refuse(gate, evb_gate_no_memory);
    reply->count = count;
    return reply;
}

static void *create_integer(const redisReadTask *task, long long value)
{
    struct evb_reply *reply = make(task, EVB_REPLY_INTEGER, 0);
    if (reply)
        reply->integer = value;
    return reply;
}

static void *create_nil(const redisReadTask *task)
{
    if (task->type == REDIS_REPLY_STRING || task->type == REDIS_REPLY_ARRAY)
        return make(task, EVB_REPLY_NIL, 0);
    return refuse(task->privdata, not_resp2);
}

#if HIREDIS_MAJOR >= 1
static void *create_double(const redisReadTask *task, double value, char *text, size_t length)
{
    (void)value;
    (void)text;
    (void)length;
    return refuse(task->privdata, not_resp2);
}

static void *create_bool(const redisReadTask *task, int value)
{
    (void)value;
    return refuse(task->privdata, not_resp2);
}
#endif

static void free_object(void *reply)
{
    (void)reply; /* the arena's */
}

static redisReplyObjectFunctions functions = {
    .createString = create_string,
    .createArray = create_array,
    .createInteger = create_integer,
    .createNil = create_nil,
#if HIREDIS_MAJOR >= 1
    .createDouble = create_double,
    .createBool = create_bool,
#endif
    .freeObject = free_object,
};

int evb_gate_pending_type(const redisReader *reader)
{
    return reader->ridx < 0 ? -1 : CURRENT_TASK(reader)->type;
}

bool evb_gate_is_between_items(const redisReader *reader)
{
    if (reader->ridx != 1 || reader->pos != reader->len)
        return false;
    const redisReadTask *task = CURRENT_TASK(reader);
    return task->type < 0 && task->idx + 1 < task->parent->elements;
}

void *evb_gate_add_item(struct evb_gate *gate, redisReader *reader, size_t size, size_t frame_bytes)
{
    redisReadTask *task = CURRENT_TASK(reader);
    struct evb_reply *array = task->parent->obj;
    void *item = gate->frame_bytes + frame_bytes <= gate->max_bytes ? take(gate, size) : NULL;
    if (item) {
        gate->frame_bytes += frame_bytes;
        array->item[task->idx++] = item;
    }
    return item;
}

/* The reader has read the $ and stands before the length. The header of the empty string takes the
 * place of the last bytes that are dropped: nothing has to move. */
bool evb_gate_cut(struct evb_gate *gate, redisReader *reader, size_t longest)
{
    static const char empty[] = {'0', '\r', '\n', '\r', '\n'};
    char *end, *header = reader->buf + reader->pos;
    if (evb_gate_pending_type(reader) != REDIS_REPLY_STRING)
        return false;
    unsigned long long length = strtoull(header, &end, 10);
    if (length <= longest || end[0] != '\r' || end[1] != '\n')
        return false;
    if (length > STRING_MOST)
        return refuse(gate, "a frame exceeds this bus's size limit");
    size_t whole = (size_t)(end - header) + 2 + (size_t)length + 2,
           here = reader->len - reader->pos;
    size_t dropped = here < whole ? here : whole;
    gate->cut = (size_t)length;
    gate->skip = whole - dropped;
    reader->pos += dropped - sizeof empty;
    memcpy(reader->buf + reader->pos, empty, sizeof empty);
    return true;
}

bool evb_gate_line(struct evb_gate *gate, const redisReader *reader)
{
    static const char *const names[] = {
        [REDIS_REPLY_STRING] = "the length of a string does not end within 64 KiB",
        [REDIS_REPLY_ARRAY] = "the length of an array does not end within 64 KiB",
        [REDIS_REPLY_INTEGER] = "a number does not end within 64 KiB",
        [REDIS_REPLY_STATUS] = "a status does not end within 64 KiB",
        [REDIS_REPLY_ERROR] = "an error does not end within 64 KiB",
    };
    int type = evb_gate_pending_type(reader);
    if (type < 0)
        return true;
    if ((size_t)type >= EVB_COUNT(names) || !names[type])
        return refuse(gate, not_resp2);
    if (reader->len - reader->pos <= LINE_MOST ||
        memmem(reader->buf + reader->pos, LINE_MOST, "\r\n", 2))
        return true;
    return refuse(gate, names[type]);
}

/* Each layout of the reader has `fn` at another offset. The search ends where it finds that field,
 * because another version's reader may be smaller. */
static bool has_our_layout(const redisReader *reader)
{
    const redisReplyObjectFunctions *ours = &functions;
    for (size_t at = offsetof(redisReader, buf); at <= offsetof(redisReader, fn);
         at += sizeof(void *))
        if (memcmp((const char *)reader + at, &ours, sizeof(void *)) == 0)
            return at == offsetof(redisReader, fn);
    return false;
}

int evb_gate_check_hiredis(void)
{
    static const char remedy[] = "use a libevbus.so that was built with \"make HIREDIS=static\"";
    redisReader *reader = redisReaderCreateWithFunctions(&functions);
    if (!reader)
        return evb_fail(EVBUS_ENOMEM,
                        "out of memory in hiredis; if the program replaces its functions, %s",
                        remedy);
    bool fits = has_our_layout(reader);
    redisReaderFree(reader);
    if (fits)
        return 0;
    return evb_fail(EVBUS_ENOTSUP,
                    "the program's hiredis is incompatible with hiredis %d.%d, for which libevbus "
                    "was built: build both with the same version, compile a bundled hiredis with "
                    "-fvisibility=hidden, or %s",
                    HIREDIS_MAJOR, HIREDIS_MINOR, remedy);
}

redisReader *evb_gate_reader_new(struct evb_gate *gate)
{
    redisReader *reader = redisReaderCreateWithFunctions(&functions);
    if (reader) {
        reader->privdata = gate;
        reader->maxbuf = 0; /* see shrink_buffer() */
    }
    return reader;
}

void evb_gate_reader_free(redisReader *reader)
{
    redisReaderFree(reader);
}

/* Frees the empty buffer after a large reply. The reader could do that itself, but hiredis 0.14
 * aborts if it cannot allocate the new buffer. */
static void shrink_buffer(struct evb_gate *gate, redisReader *reader)
{
    redisReader *spare = redisReaderCreateWithFunctions(&functions);
    if (!spare)
        return;
    char *large = reader->buf;
    reader->buf = spare->buf;
    spare->buf = large;
    redisReaderFree(spare);
    gate->buffer_grew = false;
}

/* A version of hiredis that does not know a type of RESP3 quotes its first byte. */
static const char *reader_error(const redisReader *reader)
{
    const char *quote = strchr(reader->errstr, '"');
    if (reader->err == REDIS_ERR_OOM)
        return evb_gate_no_memory;
    return quote && quote[1] && strchr("_,#!=(%~|>", quote[1]) ? not_resp2 : reader->errstr;
}

/* Passes on every complete reply that the reader holds. */
static bool hand_out(struct evb_gate *gate, redisReader *reader, evb_reply_fn *handle, void *user)
{
    void *reply;
    while (redisReaderGetReply(reader, &reply) == REDIS_OK) {
        if (!reply)
            return true;
        if (!handle(reply, user))
            return false;
        evb_gate_reset(gate);
    }
    refuse(gate, reader_error(reader));
    return false;
}

bool evb_gate_feed(struct evb_gate *gate, redisReader *reader, const char *bytes, size_t length,
                   evb_reply_fn *handle, void *user)
{
    size_t skipped = length < gate->skip ? length : gate->skip;
    gate->skip -= skipped;
    if (gate->buffer_grew && reader->len == 0)
        shrink_buffer(gate, reader);
    if (redisReaderFeed(reader, bytes + skipped, length - skipped) != REDIS_OK)
        gate->error = evb_gate_no_memory;
    gate->buffer_grew |= reader->len > REDIS_READER_MAX_BUF;
    while (!gate->error && gate->skip == 0) {
        if (!hand_out(gate, reader, handle, user))
            return false;
        if (!evb_gate_line(gate, reader) || !evb_gate_cut(gate, reader, gate->longest))
            break;
    }
    gate->level = reader->ridx + 1;
    return !gate->error;
}

/* hiredis quotes the byte that it did not expect; 0x15 begins an alert (RFC 8446, section 5.1). */
bool evb_gate_saw_tls(const struct evb_gate *gate)
{
    return gate->error && strstr(gate->error, "\"\\x15\"");
}
