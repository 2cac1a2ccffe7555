/* it_guest_hiredis.c - this program overrides hiredis with a reader of another layout, as another
 * version does. Opening a bus for Redis must fail without reading beyond that reader. */
#include "harness/bus.h"
#include "harness/suite.h"
#include <hiredis/hiredis.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

static size_t fn_offset;

redisReader *redisReaderCreateWithFunctions(redisReplyObjectFunctions *fn)
{
    void **reader = calloc(1, fn_offset + sizeof(void *));
    reader[fn_offset / sizeof(void *)] = fn;
    return (redisReader *)reader;
}

void redisReaderFree(redisReader *reader)
{
    free(reader);
}

START_TEST(opening_names_the_remedy)
{
    struct server *server = server_plan(false, NULL);
    for (int larger = 0; larger < 2; larger++) {
        fn_offset = larger ? sizeof(redisReader) : offsetof(redisReader, maxbuf);
        ck_assert_ptr_null(evbus_open_url(server->url, NULL));
        ck_assert_int_eq(evbus_last_code(), EVBUS_ENOTSUP);
        ck_assert_ptr_nonnull(strstr(evbus_last_error(), "-fvisibility=hidden"));
        ck_assert_ptr_nonnull(strstr(evbus_last_error(), "HIREDIS=static"));
        bus_end(bus_with(NULL)); /* a local bus needs no hiredis */
    }
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("guest hiredis");
    suite_add(suite, "other_layout", opening_names_the_remedy, 30);
    return suite_run(suite, argc, argv);
}
