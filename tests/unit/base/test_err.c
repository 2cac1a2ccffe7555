/* test_err.c - codes, sentences, and whose they are. */
#include "base/err.h"
#include "fixtures/unit.h"
#include <errno.h>
#include <evbus.h>
#include <limits.h>

START_TEST(every_code_has_a_sentence)
{
    for (int code = EVBUS_EPARTIAL; code <= EVBUS_OK; code++) {
        const char *text = evbus_strerror(code);
        ck_assert_str_ne(text, "unknown error");
        ck_assert_str_ne(text, "");
        const char *word = evb_error_word(code);
        ck_assert_uint_eq(strspn(word, "abcdefghijklmnopqrstuvwxyz_"), strlen(word));
        for (int other = EVBUS_EPARTIAL; other < code; other++)
            ck_assert(strcmp(text, evbus_strerror(other)) != 0 &&
                      strcmp(word, evb_error_word(other)) != 0);
    }
}
END_TEST

static const int strangers[] = {1, 2, EVBUS_EPARTIAL - 1, INT_MIN, INT_MAX};

START_TEST(unknown_codes)
{
    ck_assert_str_eq(evbus_strerror(strangers[_i]), "unknown error");
    ck_assert_str_eq(evb_error_word(strangers[_i]), "other");
}
END_TEST

START_TEST(kept_until_the_next)
{
    ck_assert_int_eq(evb_fail(EVBUS_EFULL, "%s of %d", "room", 7), EVBUS_EFULL);
    ck_assert_int_eq(evbus_last_code(), EVBUS_EFULL);
    ck_assert_str_eq(evbus_last_error(), "room of 7");
    ck_assert_int_eq(evb_fail_memory(), EVBUS_ENOMEM);
    ck_assert_int_eq(evbus_last_code(), EVBUS_ENOMEM);
    ck_assert_str_eq(evbus_last_error(), "out of memory");
}
END_TEST

START_TEST(what_follows_from_a_failure)
{
    evb_fail(EVBUS_ETLS, "the cause");
    ck_assert_ptr_null(evb_none(EVB_NO_QUEUE | EVB_NO_SUB));
    ck_assert_int_eq(evb_fail_null(EVB_NO_SUB, "no %s", "sub"), EVBUS_EINVAL);
    ck_assert_str_eq(evbus_last_error(), "the cause");
    ck_assert_int_eq(evbus_last_code(), EVBUS_EINVAL);
    struct evb_failure kept = evb_failure_keep();
    evb_fail_null(EVB_NO_EVENT, "no %s", "event"); /* another matter */
    ck_assert_str_eq(evbus_last_error(), "no event");
    evb_fail_null(EVB_NO_SUB, "no sub");
    ck_assert_str_eq(evbus_last_error(), "no sub");
    evb_failure_restore(&kept);
    evb_fail_null(EVB_NO_QUEUE, "no queue");
    ck_assert_str_eq(evbus_last_error(), "the cause");
    evb_none_forget();
    evb_fail_null(EVB_NO_QUEUE, "no queue");
    ck_assert_str_eq(evbus_last_error(), "no queue");
}
END_TEST

START_TEST(names_the_system_call)
{
    errno = ENOENT;
    ck_assert_int_eq(evb_fail_errno("open x"), EVBUS_ESYS);
    ck_assert_str_eq(evbus_last_error(), "open x: No such file or directory");
    errno = 98765;
    ck_assert_int_eq(evb_fail_errno("y"), EVBUS_ESYS);
    ck_assert_str_eq(evbus_last_error(), "y: Unknown error 98765");
}
END_TEST

static void *reads_an_errno(void *arg)
{
    *(const char **)arg = evb_errno_text(98766);
    ck_assert_str_eq(*(const char **)arg, "Unknown error 98766");
    return NULL;
}

/* In English, and each thread has its own text. */
START_TEST(words_of_an_errno)
{
    const char *other, *mine = evb_errno_text(98765);
    thread_join(thread_start(reads_an_errno, &other));
    ck_assert_str_eq(mine, "Unknown error 98765");
    ck_assert_str_eq(evb_errno_text(ECONNREFUSED), "Connection refused");
    ck_assert_str_eq(evb_errno_text(0), "Success");
}
END_TEST

START_TEST(long_sentences_are_cut)
{
    char text[2000];
    memset(text, 'x', sizeof text - 1);
    text[sizeof text - 1] = '\0';
    evb_fail(EVBUS_EINVAL, "%s", text);
    size_t length = strlen(evbus_last_error());
    ck_assert_uint_gt(length, 400);
    ck_assert_uint_lt(length, sizeof text - 1);
    ck_assert(!strncmp(evbus_last_error(), text, length));
}
END_TEST

START_TEST(set_error_stores_code_and_message)
{
    ck_assert_int_eq(evbus_set_error(EVBUS_EPARSE, "100%s wrong"), EVBUS_EPARSE);
    ck_assert_int_eq(evbus_last_code(), EVBUS_EPARSE);
    ck_assert_int_eq(evbus_set_error(EVBUS_EFULL, evbus_last_error()), EVBUS_EFULL);
    ck_assert_str_eq(evbus_last_error(), "100%s wrong");
    ck_assert_int_eq(evbus_set_error(0, "no failure"), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_set_error(EVBUS_EFULL, NULL), EVBUS_EINVAL);
}
END_TEST

static void *fails_alone(void *arg)
{
    ck_assert_int_eq(evbus_last_code(), 0);
    ck_assert_str_eq(evbus_last_error(), "");
    evb_fail(EVBUS_EAUTH, "thread %d", *(int *)arg);
    return NULL;
}

START_TEST(a_threads_own)
{
    int number = 1;
    evb_fail(EVBUS_EFULL, "mine");
    for (; number < 4; number++)
        thread_join(thread_start(fails_alone, &number));
    ck_assert_int_eq(evbus_last_code(), EVBUS_EFULL);
    ck_assert_str_eq(evbus_last_error(), "mine");
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("err");
    TCase *tests = unit_case(suite, "err");
    tcase_add_test(tests, every_code_has_a_sentence);
    tcase_add_loop_test(tests, unknown_codes, 0, (int)EVB_COUNT(strangers));
    tcase_add_test(tests, kept_until_the_next);
    tcase_add_test(tests, what_follows_from_a_failure);
    tcase_add_test(tests, names_the_system_call);
    tcase_add_test(tests, words_of_an_errno);
    tcase_add_test(tests, long_sentences_are_cut);
    tcase_add_test(tests, set_error_stores_code_and_message);
    tcase_add_test(tests, a_threads_own);
    return unit_run(suite);
}
