/* test_denial.c - the errors of each Redis version become errors that name the missing rule. */
#include "base/list.h"
#include "harness/suite.h"
#include "redis/conn/args.h"
#include "redis/conn/denial.h"
#include "redis/conn/error.h"
#include <stdio.h>
#include <string.h>

static char out[EVB_DENIAL_TEXT];

static const char *of_keys(const char *error, const char *const keys[], size_t count)
{
    struct evb_args args = {0};
    struct evb_buf words = {0};
    evb_words_list(&args.keys, keys, count);
    EVB_WORDS(&args.values, "the data of an event");
    evb_args_write(&args, &words);
    const char *named = evb_denial_of_call(error, EVB_SCRIPT_LEADER, words.data, out);
    evb_buf_fini(&words);
    evb_args_fini(&args);
    return named;
}

static const char *const key_errors[] = {
    "NOPERM this user has no permissions to access one of the keys used as arguments",
    "NOPERM No permissions to access a key"};

START_TEST(few_keys_are_listed)
{
    const char *named = of_keys(key_errors[_i], (const char *const[]){"p:a", "p:b"}, 2);
    ck_assert_str_eq(named, "NOPERM a key is denied: the user needs ~p:a ~p:b");
    ck_assert(evb_error_is(named, EVB_ERROR_KEY) && evb_error_is(named, EVB_ERROR_NOT_RUN));
    ck_assert_int_eq(evb_error_code(named), EVBUS_EDENIED);
}
END_TEST

START_TEST(many_or_long_keys_become_their_prefix)
{
    char name[500];
    snprintf(name, sizeof name, "shop:group:%0400d", 1);
    ck_assert_str_eq(of_keys(key_errors[0], (const char *const[]){name, "shop:line"}, 2),
                     "NOPERM a key is denied: the user needs ~shop:*");
    const char *named = of_keys(key_errors[0], (const char *const[]){name}, 1);
    ck_assert(strstr(named, " ~shop:group:000") && named[strlen(named) - 1] == '*');
}
END_TEST

START_TEST(database_is_named_by_its_setting)
{
    static const char error[] = "NOPERM No permissions to access database";
    const char *named = _i ? of_keys(error, (const char *const[]){"p:a"}, 1)
                           : evb_denial_of_script(error, EVB_SCRIPT_APPEND, "p:", out);
    ck_assert_ptr_nonnull(strstr(named, "redis.db"));
    ck_assert(evb_error_is(named, EVB_ERROR_DATABASE) && evb_error_is(named, EVB_ERROR_NOT_RUN));
}
END_TEST

/* As Redis counts it: the head is the first line. */
static int line_with(enum evb_script script, const char *text)
{
    int line = 2;
    const char *part, *found = NULL;
    for (size_t i = 0; !found && (part = evb_script_part(script, i)); i++) {
        found = strstr(part, text);
        for (const char *at = part; *at && at != found; at++)
            line += *at == '\n';
    }
    ck_assert_ptr_nonnull(found);
    return line;
}

START_TEST(command_is_read_from_the_failing_line)
{
    char error[300];
    int line = line_with(EVB_SCRIPT_CONTROL, "redis.call('XGROUP','CREATE'");
    if (_i == 0) /* 6.2 */
        snprintf(error, sizeof error,
                 "ERR Error running script (call to f_1): @user_script:%d: @user_script: %d: The "
                 "user executing the script can't run this command or subcommand",
                 line, line);
    else
        snprintf(error, sizeof error,
                 "ERR The user executing the script can't run this command or subcommand script: "
                 "1a, on @user_script:%d.",
                 line);
    const char *named = evb_denial_of_script(error, EVB_SCRIPT_CONTROL, "p:", out);
    ck_assert_str_eq(named, "ACL failure in script: the user needs +xgroup|create");
    ck_assert(evb_error_is(named, EVB_ERROR_PERMISSION) && !evb_error_is(named, EVB_ERROR_NOT_RUN));
}
END_TEST

#define DENIED "ERR The user executing the script can't run this command or subcommand"
static const char *const unchanged[] = {
    "NOPERM this user has no permissions to run the 'evalsha' command",
    "ERR ACL failure in script: User a has no permissions to run the 'get' command script: 1a, on "
    "@user_script:4.",
    "OOM command not allowed",
    DENIED,
    DENIED " script: 1a, on @user_script:1.",
    DENIED " script: 1a, on @user_script:-5.",
    DENIED " script: 1a, on @user_script:99999999999999999999.",
};

START_TEST(other_errors_stay)
{
    ck_assert_ptr_eq(of_keys(unchanged[_i], (const char *const[]){"k"}, 1), unchanged[_i]);
}
END_TEST

START_TEST(call_without_keys_stays)
{
    ck_assert_ptr_eq(of_keys(key_errors[0], NULL, 0), key_errors[0]);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("denial");
    TCase *tests = tcase_create("denial");
    tcase_add_loop_test(tests, few_keys_are_listed, 0, EVB_COUNT(key_errors));
    tcase_add_test(tests, many_or_long_keys_become_their_prefix);
    tcase_add_loop_test(tests, database_is_named_by_its_setting, 0, 2);
    tcase_add_loop_test(tests, command_is_read_from_the_failing_line, 0, 2);
    tcase_add_loop_test(tests, other_errors_stay, 0, EVB_COUNT(unchanged));
    tcase_add_test(tests, call_without_keys_stays);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
