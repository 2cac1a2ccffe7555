/* test_args.c - the builder of script arguments. */
#include "fixtures/unit.h"
#include "redis/conn/args.h"
#include "redis/conn/script.h"

/* Either the whole command, or a buffer that has failed. */
static void build(bool fails)
{
    static const char expected[] = "$1\r\n2\r\n$1\r\na\r\n$3\r\nb:7\r\n"
                                   "$0\r\n\r\n$2\r\n-5\r\n$3\r\nx\0y\r\n";
    struct evb_args args = {0};
    struct evb_buf out = {0};
    EVB_WORDS(&args.values, "", EVB_NUMBER(-5));
    EVB_WORDS(&args.keys, "a");
    evb_words_bytes(&args.values, "x\0y", 3);
    evb_words_printf(&args.keys, "%s:%d", "b", 7);
    evb_args_write(&args, &out);
    ck_assert_uint_eq(evb_args_count(&args), 6);
    if (!fails || !out.failed) {
        ck_assert_uint_eq(out.length, sizeof expected - 1);
        ck_assert_mem_eq(out.data, expected, out.length);
    }
    evb_buf_fini(&out);
    evb_args_fini(&args);
}

START_TEST(counts_keys_and_reports_lack_of_memory)
{
    ck_assert_int_ge(memory_fail_each(build), 4);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("args");
    tcase_add_test(unit_case(suite, "args"), counts_keys_and_reports_lack_of_memory);
    return unit_run(suite);
}
