/* fuzz_envelope.c - any message on a channel. The fast reader of a bus's own envelopes agrees with
 * the general one, and an event survives writing and reading in each format. */
#include "event/codec_own.h"
#include "fuzz/events.h"

static bool fast_reader_accepts(const char *text, size_t length)
{
    evbus_event *event = evbus_event_new(FUZZ_TYPE);
    char *copy = fuzz_string(text, length);
    bool accepts = evb_codec_read_own(event, copy, copy + length, true);
    evbus_event_unref(event);
    free(copy);
    return accepts;
}

/* A space after the first brace sends the message to the general reader. */
static void compare_with_general_reader(const evbus_event *fast, const char *text, size_t length)
{
    struct evb_buf spaced;
    evb_buf_init(&spaced);
    evb_buf_text(&spaced, "{ ");
    evb_buf_add(&spaced, text + 1, length - 1);
    evbus_event *general = fuzz_read(spaced.data, spaced.length, EVB_READ_CHECK);
    REQUIRE(fast && general);
    require_same_event(fast, general);
    evbus_event_unref(general);
    evb_buf_fini(&spaced);
}

static void round_trips(const evbus_event *received)
{
    static const struct evb_form forms[] = {
        {0},
        {.time = EVB_TIME_UNIX},
        {.time = EVB_TIME_UNIX_MS, .data = EVB_DATA_PAYLOAD},
        {.time = EVB_TIME_UNIX_FLOAT, .data = EVB_DATA_METADATA, .beside = true},
    };
    evbus_event *event = fuzz_republish(received);
    for (size_t i = 0; i < EVB_COUNT(forms); i++) {
        struct evb_buf out;
        /* In this format the attribute is the body's type, and a reader ignores the channel's. */
        if (forms[i].beside && fuzz_same_string(evbus_event_attr(event, "type"), FUZZ_TYPE))
            continue;
        require_round_trip(&out, event, forms[i]);
        evb_buf_fini(&out);
    }
    evbus_event_unref(event);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const char *text = (const char *)data;
    evbus_event_unref(fuzz_read(text, size, EVB_READ_FOREIGN | EVB_READ_REPLY));
    evbus_event_unref(evbus_event_from_json(text, size));
    evbus_event *event = fuzz_read(text, size, EVB_READ_CHECK);
    if (fast_reader_accepts(text, size))
        compare_with_general_reader(event, text, size);
    if (event)
        round_trips(event);
    evbus_event_unref(event);
    return 0;
}
