/* test_error.c - the class of each error, in the words of each server and version. */
#include "base/list.h"
#include "harness/check.h"
#include "redis/conn/error.h"
#include <stdio.h>
#include <string.h>

#define RAISED_6   "ERR Error running script (call to f_8cef): @user_script:1: "
#define CAUGHT_6   "@user_script: 1: "
#define SUFFIX_7   " script: 8cef, on @user_script:1."
#define NO_MEMORY  "OOM command not allowed when used memory > 'maxmemory'."
#define MAY_NOT    "The user executing the script can't "
#define TRANSIENT  EVB_ERROR_TRANSIENT
#define PERMISSION EVB_ERROR_PERMISSION
#define MISSING    EVB_ERROR_MISSING
#define FATAL      EVB_ERROR_FATAL

static const struct {
    const char *error;
    unsigned is;
    enum evb_right right;
} errors[] = {
    {"BUSY Redis is busy running a script.", TRANSIENT | EVB_ERROR_BUSY, 0},
    {"LOADING Valkey is loading the dataset in memory", TRANSIENT | EVB_ERROR_LOADING, 0},
    {"MISCONF Errors writing to the AOF file: x", TRANSIENT, 0},
    {"ERR max requests limit exceeded. Limit: 500000, Usage: 500000", TRANSIENT, 0},
    {"ERR max daily request limit exceeded", TRANSIENT, 0},
    {"ERR max concurrent connections exceeded", TRANSIENT, 0},
    {RAISED_6 "ERR DB capacity quota exceeded", TRANSIENT, 0},
    {"ERR Protocol error: invalid bulk length", FATAL | EVB_ERROR_TOO_LARGE, 0},
    {"ERR max request size exceeded", FATAL, 0},
    {"ERR max single record size exceeded", FATAL, 0},
    {"ERR max key size exceeded. Limit: 32768 bytes, Actual: 40000 bytes", FATAL, 0},
    {"NOREPLICAS Not enough good replicas to write." SUFFIX_7, TRANSIENT, 0},
    {"READONLY You can't write", TRANSIENT | EVB_ERROR_REPLICA, 0},
    {RAISED_6 CAUGHT_6 "-READONLY You can't write", TRANSIENT | EVB_ERROR_REPLICA, 0},
    {"MASTERDOWN Link with MASTER is down", TRANSIENT | EVB_ERROR_REPLICA, 0},
    {"CLUSTERDOWN Hash slot not served", TRANSIENT, 0},
    {"ERR Script attempted to execute a command while the cluster is down", TRANSIENT, 0},
    {"TRYAGAIN Slot is being trimmed", TRANSIENT, 0},
    {"ERR max number of clients + cluster connections reached", TRANSIENT, 0},
    {"ASK 1 127.0.0.1:1", EVB_ERROR_REDIRECT, 0},
    {"MOVED 1 127.0.0.1:1", EVB_ERROR_REDIRECT | EVB_ERROR_MOVED, 0},
    {NO_MEMORY, EVB_ERROR_OOM, 0},
    {"ERR " NO_MEMORY SUFFIX_7, EVB_ERROR_OOM, 0},
    {CAUGHT_6 "-" NO_MEMORY, EVB_ERROR_OOM, 0},
    {RAISED_6 CAUGHT_6 "-" NO_MEMORY, EVB_ERROR_OOM, 0},

    {"NOPERM", PERMISSION, EVB_RIGHT_BOTH},
    {"NOPERM this user has no permissions to run the 'wait' command or its subcommand", PERMISSION,
     EVB_RIGHT_COMMAND},
    {"NOPERM User channel has no permissions to run the 'client|setname' command", PERMISSION,
     EVB_RIGHT_COMMAND},
    {"NOPERM User READONLY has no permissions to run the 'get' command", PERMISSION,
     EVB_RIGHT_COMMAND},
    {"NOPERM this user has no permissions to access one of the channels used as arguments",
     PERMISSION, EVB_RIGHT_CHANNEL},
    {"NOPERM No permissions to access a channel", PERMISSION, EVB_RIGHT_CHANNEL},
    {CAUGHT_6 MAY_NOT "run this command or subcommand", PERMISSION, EVB_RIGHT_COMMAND},
    {RAISED_6 CAUGHT_6 MAY_NOT "access at least one of the keys", PERMISSION, EVB_RIGHT_BOTH},
    {RAISED_6 "NOPERM the user needs +xadd", PERMISSION, EVB_RIGHT_BOTH},
    {"ERR ERR " MAY_NOT "run this command or subcommand" SUFFIX_7, PERMISSION, EVB_RIGHT_COMMAND},
    {"ERR " MAY_NOT "publish to the channel mentioned in the command", PERMISSION,
     EVB_RIGHT_CHANNEL},
    {"ERR ACL failure in script: No permissions to access a channel", PERMISSION,
     EVB_RIGHT_CHANNEL},

    {"ERR unknown command `PUBLISH`", MISSING, EVB_RIGHT_MISSING},
    {"ERR unknown command 'X', with args beginning with: 'a: -OOM' 'READONLY'", MISSING,
     EVB_RIGHT_MISSING},
    {"ERR unknown subcommand 'foo'. Try XINFO HELP.", MISSING, EVB_RIGHT_MISSING},
    {"ERR Unknown subcommand or wrong number of arguments for 'foo'.", MISSING, EVB_RIGHT_MISSING},
    {RAISED_6 CAUGHT_6 "Unknown Redis command called from Lua script", MISSING, EVB_RIGHT_MISSING},
    {"ERR Unknown Redis command called from script" SUFFIX_7, MISSING, EVB_RIGHT_MISSING},
    {"ERR Unknown command called from script", MISSING, EVB_RIGHT_MISSING}, /* Valkey */
    {"ERR Unknown Redict command called from script", MISSING, EVB_RIGHT_MISSING},
    {"ERR This Redis command is not allowed from script" SUFFIX_7, MISSING | EVB_ERROR_BARRED,
     EVB_RIGHT_MISSING},
    {"unsupported command 'hello'", MISSING, EVB_RIGHT_MISSING}, /* Envoy */
    {"ERR the server has no XADD", MISSING, EVB_RIGHT_MISSING},

    {"NOAUTH Authentication required.", FATAL | EVB_ERROR_NO_LOGIN, 0},
    {"WRONGPASS invalid username-password pair", FATAL | EVB_ERROR_BAD_LOGIN, 0},
    {"ERR AUTH <password> called without any password configured", FATAL | EVB_ERROR_NEEDLESS_LOGIN,
     0},
    {"NOSCRIPT No matching script.", FATAL | EVB_ERROR_NO_SCRIPT, 0},
    {"ORDER an event before these is missing", FATAL | EVB_ERROR_OUT_OF_ORDER, 0},
    {"NOGROUP No such key 'NOPERM'", FATAL | EVB_ERROR_NO_GROUP, 0},
    {"UNBLOCKED the stream key no longer exists", FATAL | EVB_ERROR_NO_GROUP, 0},
    {"ERR This instance has cluster support disabled", FATAL | EVB_ERROR_NO_CLUSTER, 0},
    {"BUSYGROUP Consumer Group name already exists", FATAL, 0},
    {RAISED_6 "WRONGTYPE Operation against a key", FATAL, 0},
    {"ERR Wrong number of args calling Redis command from script", FATAL, 0},
    {"ERR user_script:18: Script attempted to access nonexistent global variable", FATAL, 0},
    {"ERR Error running script (", FATAL, 0},
    {"ERR ", FATAL, 0},
    {"", FATAL, 0},
};

START_TEST(classifies)
{
    const char *error = errors[_i].error;
    for (unsigned bit = 1; bit <= EVB_ERROR_NO_CLUSTER; bit <<= 1)
        ck_assert_msg(evb_error_is(error, bit) == ((errors[_i].is & bit) != 0), "%#x: %s", bit,
                      error);
    if (errors[_i].is & EVB_ERROR_DENIED)
        ck_assert_int_eq(evb_error_right(error), errors[_i].right);
}
END_TEST

static const struct {
    const char *error, *remedy;
    int code;
} remedies[] = {
    {"NOPERM x", "the user needs +wait", EVBUS_EDENIED},
    {"NOPERM No permissions to access database", "the user needs a db= rule that includes redis.db",
     EVBUS_EDENIED},
    {"ERR unknown command 'WAIT'", "the server has no WAIT", EVBUS_ENOTSUP},
    {"NOAUTH x", "set redis.password", EVBUS_EAUTH},
    {NO_MEMORY, "raise maxmemory", EVBUS_EAWAY},
    {"DENIED Redis is running in protected mode",
     "protected mode: set requirepass on the server, and redis.password", EVBUS_EREMOTE},
    {"ERR SELECT is not allowed in cluster mode", "set redis.db=0", EVBUS_EREMOTE},
    {"ERR x", "see the server's log", EVBUS_EREMOTE},
};

START_TEST(names_code_and_remedy)
{
    ck_assert_int_eq(evb_error_code(remedies[_i].error), remedies[_i].code);
    ck_assert_int_eq(strcmp(EVB_REMEDY(remedies[_i].error, "wait"), remedies[_i].remedy), 0);
}
END_TEST

START_TEST(names_the_missing_command)
{
    char name[32];
    ck_assert_str_eq(evb_error_command("ERR unknown command 'PUBLISH', with args: 'a'", name),
                     ", with args: 'a'");
    ck_assert_str_eq(name, "PUBLISH");
    ck_assert_ptr_null(evb_error_command("ERR unknown command `psubscribe`", name));
    ck_assert_str_eq(name, "PSUBSCRIBE");
    evb_error_command("ERR unknown command", name);
    ck_assert_str_eq(name, "");
    evb_error_command("NOPERM this command 'x'", name);
    ck_assert_str_eq(name, "");
    evb_error_command("ERR unknown command 'abcdefghijklmnopqrstuvwxyzabcdefghijklmnopq", name);
    ck_assert_uint_eq(strlen(name), 31);
    ck_assert(evb_error_wants_script("ERR unknown command 'evalsha'"));
    ck_assert(!evb_error_wants_script("ERR unknown command 'EVAL'"));
}
END_TEST

START_TEST(reads_the_address_of_a_redirection)
{
    static const char *const bad[] = {"ASK",        "ASK 1 h",       "ASK 1 h:", "ASK 1 h:0",
                                      "ASK 1 h:7x", "ASK 1 h:65536", "ASK 1 ?:7"};
    struct evb_host host;
    char too_long[400];
    ck_assert(evb_error_address("ASK 3999 ::1:6381", &host));
    ck_assert(!strcmp(host.name, "::1") && host.port == 6381);
    ck_assert(evb_error_address("MOVED 3999 :6380", &host));
    ck_assert(!host.name[0] && host.port == 6380);
    for (size_t i = 0; i < EVB_COUNT(bad); i++)
        ck_assert_msg(!evb_error_address(bad[i], &host), "%s", bad[i]);
    snprintf(too_long, sizeof too_long, "ASK 1 %0*d:7", EVB_HOST_ROOM, 0);
    ck_assert(!evb_error_address(too_long, &host));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("error");
    TCase *tests = tcase_create("error");
    tcase_add_loop_test(tests, classifies, 0, (int)EVB_COUNT(errors));
    tcase_add_loop_test(tests, names_code_and_remedy, 0, (int)EVB_COUNT(remedies));
    tcase_add_test(tests, names_the_missing_command);
    tcase_add_test(tests, reads_the_address_of_a_redirection);
    suite_add_tcase(suite, tests);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed != 0;
}
