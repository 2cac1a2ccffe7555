/* fuzz_json.c - the JSON scanner agrees with jansson, its wide scans agree with a scan byte by byte,
 * and quoting and base64 are reversible. */
#include "base/json.h"
#include "base/json_path.h"
#include "fuzz/fuzz.h"
#include <jansson.h>

enum { FLAGS = JSON_DECODE_ANY | JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL };

static void compare_member(const char *text, size_t size, const char *name, const json_t *value)
{
    struct evb_buf path;
    size_t length = 0;
    evb_buf_init(&path);
    for (const char *p = name; *p; p++)
        evb_buf_printf(&path, "\\%c", *p);
    const char *found = evb_json_find(text, size, path.data, &length);
    REQUIRE(found);
    json_t *parsed = json_loadb(found, length, FLAGS, NULL);
    REQUIRE(json_equal(parsed, value));
    json_decref(parsed);
    evb_buf_fini(&path);
}

static void compare_string(const char *text, size_t size, const json_t *string)
{
    const char *why, *end = text + size, *inside = evb_json_space(text, end) + 1;
    bool escaped = false;
    const char *quote = evb_json_string(inside, end, &escaped, &why);
    REQUIRE(quote);
    size_t length = (size_t)(quote - inside);
    char *copy = fuzz_string(inside, length);
    length = escaped ? evb_json_unescape(copy, length) : length;
    REQUIRE(length == json_string_length(string));
    REQUIRE(memcmp(copy, json_string_value(string), length) == 0);
    free(copy);
}

static void compare_with_jansson(const char *text, size_t size)
{
    const char *name;
    json_error_t error;
    size_t at = 0;
    bool valid = !evb_json_check(text, size, &at);
    REQUIRE(valid || at <= size);
    if (memchr(text, '\0', size)) { /* jansson overlooks one after a number or a literal */
        REQUIRE(!valid);
        return;
    }
    json_t *value, *json = json_loadb(text, size, FLAGS, &error);
    if (!json) { /* two limits that RFC 8259 leaves to the parser */
        REQUIRE(!valid || json_error_code(&error) == json_error_numeric_overflow ||
                json_error_code(&error) == json_error_null_byte_in_key);
        return;
    }
    REQUIRE(valid);
    if (json_is_string(json))
        compare_string(text, size, json);
    json_object_foreach(json, name, value)
    {
        if (*name)
            compare_member(text, size, name, value);
    }
    json_decref(json);
}

static void compare_plain(const char *text, size_t size)
{
    const unsigned char *p = (const unsigned char *)text, *end = p + size;
    while (p < end && *p >= ' ' && *p < 0x80 && *p != '"' && *p != '\\')
        p++;
    REQUIRE(evb_json_plain(text, text + size) == (const char *)p);
}

static void quote_and_unquote(const char *text, size_t size)
{
    struct evb_buf out;
    evb_buf_init(&out);
    evb_json_quote(&out, text, size);
    REQUIRE(!evb_json_check(out.data, out.length, NULL));
    json_t *utf8 = json_stringn(text, size);
    REQUIRE(evb_text_good(text, size, true) == (utf8 && !memchr(text, '\0', size)));
    if (utf8)
        compare_string(out.data, out.length, utf8);
    json_decref(utf8);
    evb_buf_fini(&out);
}

static void encode_and_decode(const char *bytes, size_t size)
{
    struct evb_buf out;
    evb_buf_init(&out);
    evb_buf_add(&out, "", 0);
    evb_base64_write(&out, bytes, size);
    REQUIRE(evb_base64_read(out.data, out.length) == (ptrdiff_t)size);
    REQUIRE(memcmp(out.data, bytes, size) == 0);
    evb_buf_fini(&out);
    char *copy = fuzz_string(bytes, size);
    REQUIRE(evb_base64_read(copy, size) <= (ptrdiff_t)(size / 4 * 3));
    free(copy);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const char *text = (const char *)data;
    compare_with_jansson(text, size);
    compare_plain(text, size);
    quote_and_unquote(text, size);
    encode_and_decode(text, size);
    return 0;
}
