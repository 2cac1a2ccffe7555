/* test_slot.c - slots as Redis has them. */
#include "harness/check.h"
#include "redis/topology/slot.h"
#include <stdlib.h>
#include <string.h>

START_TEST(crc)
{
    ck_assert_uint_eq(evb_crc16("123456789", 9), 0x31c3); /* the standard's own check value */
    ck_assert_uint_eq(evb_crc16("", 0), 0);
    ck_assert_uint_eq(evb_crc16("\xff\x00\x80", 3), evb_crc16("\xff\x00\x80", 3));
}
END_TEST

/* As redis-cli cluster keyslot says. */
static const struct {
    const char *tag;
    int slot;
} slots[] = {{"foo", 12182}, {"0", 13907}, {"somekey", 11058}, {"hello", 866}};

START_TEST(of_tags)
{
    for (size_t i = 0; i < sizeof slots / sizeof *slots; i++)
        ck_assert_int_eq(evb_slot_of(slots[i].tag), slots[i].slot);
}
END_TEST

START_TEST(keys_use_their_first_hash_tag)
{
    ck_assert_int_eq(evb_slot_of_key("foo"), 12182);
    ck_assert_int_eq(evb_slot_of_key("a}{foo}{hello}"), 12182);
    ck_assert_int_eq(evb_slot_of_key("a{{foo}}"), evb_slot_of("{foo"));
    ck_assert_int_eq(evb_slot_of_key("a{}{foo}"), evb_slot_of("a{}{foo}"));
    ck_assert_int_eq(evb_slot_of_key("a{foo"), evb_slot_of("a{foo"));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("slot");
    TCase *tests = tcase_create("slot");
    tcase_add_test(tests, crc);
    tcase_add_test(tests, of_tags);
    tcase_add_test(tests, keys_use_their_first_hash_tag);
    suite_add_tcase(suite, tests);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
