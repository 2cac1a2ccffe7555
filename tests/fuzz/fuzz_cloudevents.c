/* fuzz_cloudevents.c - any CloudEvent is read; its event, published again, is a CloudEvent 1.0 in
 * the eyes of another JSON parser, and is read back unchanged. */
#include "fuzz/events.h"
#include <jansson.h>

#define LOWER "abcdefghijklmnopqrstuvwxyz0123456789"
#define URI   LOWER "ABCDEFGHIJKLMNOPQRSTUVWXYZ-._~:/?#[]@!$&'()*+,;=%"

/* The specification's "Naming Conventions" and "Type System". */
static void require_attribute(const char *name, const json_t *value)
{
    double number = json_number_value(value);
    REQUIRE(*name && !name[strspn(name, LOWER)]);
    REQUIRE(json_is_string(value) || json_is_boolean(value) ||
            (json_is_number(value) && number >= INT32_MIN && number <= INT32_MAX &&
             number == (int32_t)number));
}

static void require_cloudevent(const struct evb_buf *text)
{
    static const char *const required[] = {"specversion", "id", "source", "type"};
    const char *name;
    json_error_t error;
    json_t *value;
    json_t *object =
        json_loadb(text->data, text->length,
                   JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, &error);
    REQUIRE(object);
    for (size_t i = 0; i < EVB_COUNT(required); i++)
        REQUIRE(json_string_length(json_object_get(object, required[i])) > 0);
    const char *source = json_string_value(json_object_get(object, "source"));
    REQUIRE(!source[strspn(source, URI)]);
    REQUIRE(!json_object_get(object, "data") || !json_object_get(object, "data_base64"));
    json_object_foreach(object, name, value)
    {
        if (strcmp(name, "data") != 0 && strcmp(name, "data_base64") != 0)
            require_attribute(name, value);
    }
    json_decref(object);
}

/* Data is passed on as it is, and jansson rejects some valid JSON, such as 1e999. */
static bool jansson_reads_data(const evbus_event *event)
{
    if (!event->is_json)
        return true;
    json_t *json = json_loadb(event->data.ptr, event->data.length,
                              JSON_DECODE_ANY | JSON_REJECT_DUPLICATES, NULL);
    json_decref(json);
    return json && event->data.length < EVB_JSON_DEPTH;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct evb_buf out;
    evbus_event *received = fuzz_read((const char *)data, size, EVB_READ_CHECK);
    if (!received)
        return 0;
    evbus_event *event = fuzz_republish(received);
    require_round_trip(&out, event, (struct evb_form){.cloud = true});
    if (jansson_reads_data(event))
        require_cloudevent(&out);
    evb_buf_fini(&out);
    evbus_event_unref(event);
    evbus_event_unref(received);
    return 0;
}
