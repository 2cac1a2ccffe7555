/* fuzz_intake.c - any bytes from a server, split into reads of any size. Each reply that the intake
 * delivers is the next one that an unmodified hiredis reader finds in the same bytes.
 *
 * The first byte selects the kind of connection, the second one the size of the reads. */
#include "fuzz/fuzz.h"
#include "redis/conn/intake.h"
#include <hiredis/hiredis.h>

enum { LONGEST = 40, FRAME_MAX = 4096 };

static void compare(const struct evb_reply *got, const redisReply *wanted)
{
    static const int types[] = {
        [EVB_REPLY_STRING] = REDIS_REPLY_STRING, [EVB_REPLY_STATUS] = REDIS_REPLY_STATUS,
        [EVB_REPLY_ERROR] = REDIS_REPLY_ERROR,   [EVB_REPLY_INTEGER] = REDIS_REPLY_INTEGER,
        [EVB_REPLY_NIL] = REDIS_REPLY_NIL,       [EVB_REPLY_ARRAY] = REDIS_REPLY_ARRAY};
    REQUIRE(types[got->kind] == wanted->type);
    REQUIRE(got->integer == wanted->integer);
    REQUIRE(got->text[got->length] == '\0');
    if (got->cut)
        REQUIRE(got->cut == wanted->len && got->cut > LONGEST && got->length == 0);
    else
        REQUIRE(got->length == wanted->len &&
                (!got->length || memcmp(got->text, wanted->str, got->length) == 0));
    REQUIRE(got->count == wanted->elements);
    for (size_t i = 0; i < got->count; i++)
        compare(got->item[i], wanted->element[i]);
}

static bool on_reply(const struct evb_reply *reply, void *reference)
{
    void *wanted = NULL;
    REQUIRE(redisReaderGetReply(reference, &wanted) == REDIS_OK && wanted);
    compare(reply, wanted);
    freeReplyObject(wanted);
    return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct evb_gate gate;
    if (size < 3)
        return 0;
    redisReader *reader = evb_gate_reader_new(&gate), *reference = redisReaderCreate();
    evb_gate_init(&gate, FRAME_MAX);
    gate.longest = LONGEST;
    gate.pushes = data[0] % 2;
    redisReaderFeed(reference, (const char *)data + 2, size - 2);

    bool open = true;
    for (size_t at = 2, step = data[1] ? data[1] : EVB_INTAKE; at < size && open; at += step) {
        size_t length = size - at < step ? size - at : step;
        memcpy(evb_intake_room(&gate), data + at, length);
        open = evb_intake(&gate, reader, length, on_reply, reference);
    }
    void *withheld = NULL;
    if (open)
        redisReaderGetReply(reference, &withheld);
    REQUIRE(open ? !withheld : gate.error != NULL);

    redisReaderFree(reference);
    redisReaderFree(reader);
    evb_intake_end(&gate);
    evb_gate_fini(&gate);
    return 0;
}
