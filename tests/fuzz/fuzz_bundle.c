/* fuzz_bundle.c - any bundle. An event that evb_bundle_take() makes is the one that the envelope
 * reader makes of evb_bundle_next(), and a bundle of that event unfolds to its envelope. */
#include "event/bundle.h"
#include "fuzz/events.h"

static void compare_paths(struct evb_bundle bundle, const struct evb_bundle_common *common,
                          const struct evb_buf *envelope, unsigned flags)
{
    evbus_event *fast = evb_bundle_take(&bundle, common, SIZE_MAX, flags & EVB_READ_CHECK);
    if (!fast)
        return;
    evbus_event *slow = fuzz_read(envelope->data, envelope->length, flags);
    require_well_formed(fast, flags);
    /* Without the check, a publisher is trusted to send one JSON value as data. */
    if (flags & EVB_READ_CHECK || !evb_json_check(fast->data.ptr, fast->data.length, NULL)) {
        REQUIRE(slow);
        require_same_event(fast, slow);
    }
    evbus_event_unref(fast);
    evbus_event_unref(slow);
}

static void fold_and_unfold(const evbus_event *received)
{
    struct evb_bundle bundle;
    struct evb_buf alone, folded, unfolded;
    struct evb_bundled member;
    evbus_event *event = fuzz_republish(received);
    evb_buf_init(&alone);
    evb_buf_init(&folded);
    evb_buf_init(&unfolded);
    evb_codec_write(&alone, event, (struct evb_form){0}, true, &member.at);
    evb_codec_write_seq(alone.data + member.at.seq, 7);
    member.text = alone.data;
    if (evb_bundled_joins(&member, &member)) {
        evb_bundle_begin(&folded, &member);
        evb_bundle_add(&folded, &member);
        evb_bundle_end(&folded, &member);
        evb_buf_char(&folded, '}');
        REQUIRE(evb_bundle_read(&bundle, folded.data, folded.length) == 1);
        REQUIRE(evb_bundle_next(&bundle, &unfolded) && bundle.left == 0);
        REQUIRE(fuzz_same_string(unfolded.data, alone.data));
    }
    evb_buf_fini(&alone);
    evb_buf_fini(&folded);
    evb_buf_fini(&unfolded);
    evbus_event_unref(event);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct evb_bundle before, bundle;
    struct evb_bundle_common common;
    struct evb_buf envelope;
    if (evb_bundle_read(&bundle, (const char *)data, size) != 1)
        return 0;
    evb_bundle_common(&bundle, (struct evb_text){FUZZ_TYPE, sizeof FUZZ_TYPE - 1}, &common);
    evb_buf_init(&envelope);
    for (before = bundle; evb_bundle_next(&bundle, &envelope); before = bundle) {
        compare_paths(before, &common, &envelope, EVB_READ_CHECK);
        compare_paths(before, &common, &envelope, 0);
        evbus_event *event = fuzz_read(envelope.data, envelope.length, EVB_READ_CHECK);
        if (event)
            fold_and_unfold(event);
        evbus_event_unref(event);
        envelope.length = 0;
    }
    evb_buf_fini(&envelope);
    return 0;
}
