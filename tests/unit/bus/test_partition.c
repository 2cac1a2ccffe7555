/* test_partition.c - which partition a type lies in, and what its channels are called. */
#include "bus/partition.h"
#include "base/list.h"
#include "harness/check.h"
#include "redis/topology/slot.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define NODE "0123456789abcdef"

static struct evb_partition *all;

static void open_partitions(bool sharded)
{
    evbus_config *config = evbus_config_new();
    struct evb_partition_settings set = {NULL, config, NODE, sharded};
    all = evb_partitions_new(&set);
    ck_assert_ptr_nonnull(all);
    evbus_config_free(config);
}

START_TEST(plain)
{
    open_partitions(false);
    ck_assert_int_eq(all->count, 1);
    ck_assert_str_eq(all->prefix, "evbus:events:");
    ck_assert_str_eq(all->inbox, "evbus:inbox:" NODE);
    ck_assert_ptr_null(all->all);
    ck_assert_ptr_eq(evb_partition_of_pattern(all, "a.*", 3), all);
    evb_partitions_free(all);
}
END_TEST

START_TEST(channels)
{
    open_partitions(true);
    ck_assert_int_eq(all->count, EVB_PARTITIONS_MOST);
    ck_assert_str_eq(all[1].prefix, "evbus:events:{654}:");
    ck_assert_str_eq(all[1].all, "evbus:events:{654}:*");
    ck_assert_str_eq(all[1].inbox, "evbus:inbox:{654}:" NODE);
    ck_assert_ptr_eq(evb_partition_of_inbox(all, "evbus:inbox:{654}:fedcba9876543210"), &all[1]);
    ck_assert_ptr_null(evb_partition_of_inbox(all, "evbus:events:{654}:a"));
    evb_partitions_free(all);
}
END_TEST

/* Masters with equal shares of the slots have equal shares of the partitions. */
START_TEST(fair_to_masters)
{
    static const int masters[] = {1, 2, 3, 4, 6, 12};
    open_partitions(true);
    for (size_t n = 0; n < EVB_COUNT(masters); n++) {
        int share[EVB_PARTITIONS_MOST] = {0};
        for (int i = 0; i < all->count; i++)
            share[evb_slot_of(all[i].tag) * masters[n] / EVB_SLOTS]++;
        for (int i = 0; i < masters[n]; i++)
            ck_assert_int_eq(share[i], all->count / masters[n]);
    }
    evb_partitions_free(all);
}
END_TEST

START_TEST(types)
{
    enum { TYPES = 12000 };
    int count[EVB_PARTITIONS_MOST] = {0};
    char type[40];
    open_partitions(true);
    for (int i = 0; i < TYPES; i++) {
        int length = snprintf(type, sizeof type, "shop.order%d", i);
        struct evb_partition *part = evb_partition_of(all, type, (size_t)length);
        count[part - all]++;
        length = snprintf(type, sizeof type, "shop.order%d.dead", i);
        ck_assert_ptr_eq(evb_partition_of(all, type, (size_t)length), part);
    }
    for (int i = 0; i < all->count; i++)
        ck_assert_int_gt(count[i], TYPES / all->count * 9 / 10);
    ck_assert_ptr_null(evb_partition_of_pattern(all, "shop.*", 6));
    ck_assert_ptr_eq(evb_partition_of_pattern(all, "shop.a", 6),
                     evb_partition_of(all, "shop.a", 6));
    ck_assert_ptr_eq(evb_partition_of_name(all, "shop.a"), evb_partition_of(all, "shop.a", 6));
    evb_partitions_free(all);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("partition");
    TCase *tests = tcase_create("partition");
    tcase_add_test(tests, plain);
    tcase_add_test(tests, channels);
    tcase_add_test(tests, fair_to_masters);
    tcase_add_test(tests, types);
    suite_add_tcase(suite, tests);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
