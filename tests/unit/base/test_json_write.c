/* test_json_write.c - the JSON writer for reports. */
#include "base/json.h"
#include "base/json_write.h"
#include "fixtures/unit.h"

START_TEST(separates_and_escapes_values)
{
    struct evb_buf out = {0};
    evb_json_begin(&out, NULL, '{');
    evb_json_text(&out, "a\"b", "[");
    evb_json_begin(&out, "list", '[');
    evb_json_integer(&out, NULL, INT64_MIN);
    evb_json_begin(&out, NULL, '{');
    evb_buf_char(&out, '}');
    evb_json_bytes(&out, NULL, "x\nyz", 3);
    evb_buf_char(&out, ']');
    evb_json_text(&out, "none", NULL);
    evb_json_text_or_null(&out, "empty", "");
    evb_json_raw(&out, "on", "");
    evb_json_bool(&out, NULL, true);
    evb_json_raw(&out, "ratio", "0.5");
    evb_buf_char(&out, '}');
    ck_assert_str_eq(out.data, "{\"a\\\"b\":\"[\",\"list\":[-9223372036854775808,{},\"x\\ny\"],"
                               "\"none\":null,\"empty\":null,\"on\":true,\"ratio\":0.5}");
    ck_assert_ptr_null(evb_json_check(out.data, out.length, NULL));
    evb_buf_fini(&out);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("json_write");
    tcase_add_test(unit_case(suite, "json_write"), separates_and_escapes_values);
    return unit_run(suite);
}
