/* test_system.c - the name of a system, and where a message has it. */
#include "base/list.h"
#include "event/system.h"
#include "harness/check.h"
#include "harness/suite.h"
#include <stdlib.h>
#include <string.h>

#define NODE "{\"node\":\"3706bb33b2ff67da\","
#define HEAD NODE "\"local\":true,\"seq\":               1,"
#define ROW  HEAD "\"eventId\":[\"a{\",34309,40,{"
#define SIG  "\"sig\":\"0123abcd\""

/* All versions must agree on these. */
START_TEST(the_name_depends_on_database_and_prefix)
{
    struct evb_system system;
    evb_system_init(&system, 0, "evbus:");
    ck_assert_str_eq(system.member, "\"sig\":\"c0a102bd\"");
    evb_system_init(&system, 1, "evbus:");
    ck_assert_str_eq(system.name, "5e7264bf");
    evb_system_init(&system, 0, "");
    ck_assert_str_eq(system.name, "1ee9183b");
}
END_TEST

static const struct {
    const char *text;
    bool is_named;
} messages[] = {
    {HEAD SIG, true},
    {NODE "\"local\":false,\"evbusseq\":\"0000000000000001\"," SIG, true},
    {ROW SIG, true},
    {ROW "\"correlationId\":\"\\\",{\"," SIG, true},
    {HEAD "\"eventId\":\"a\",\"data\":{" SIG "}}", false},
    {ROW "\"data\":{" SIG "}}]}", false},
    {"{" SIG ",\"data\":1}", false},
    {NODE "\"seq\":1," SIG ",\"data\":1}", false},
};

/* Each shortened copy has its exact size, so that a sanitizer notices a read beyond it. */
START_TEST(only_a_whole_name_in_its_place_counts)
{
    const char *text = messages[_i].text, *name = evb_system_find(text, strlen(text));
    ck_assert_ptr_eq(name, messages[_i].is_named ? strstr(text, "0123abcd") : NULL);

    for (size_t length = 1; length < strlen(text); length++) {
        char *part = malloc(length);
        ck_assert_ptr_nonnull(part);
        memcpy(part, text, length);
        ck_assert_ptr_null(evb_system_find(part, length));
        free(part);
    }
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("system");
    suite_add(suite, NULL, the_name_depends_on_database_and_prefix, 30);
    suite_add_loop(suite, NULL, only_a_whole_name_in_its_place_counts, 30,
                   (int)EVB_COUNT(messages));
    return suite_run(suite, argc, argv);
}
