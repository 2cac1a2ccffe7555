/* test_rollback.c - a rollback that is found when the bus can no longer wait for resent events. */
#include "bus/rollback.h"
#include "harness/bus.h"
#include "harness/suite.h"

START_TEST(a_closing_bus_reports_only_what_was_not_resent)
{
    enum { PRINT = 7 };
    bool is_resent = _i;
    evbus *bus = bus_with("redis.path", "/nonexistent/redis.sock", NULL);
    ck_assert_int_eq(evbus_close(bus, suite_patience(20000)), 0);
    int64_t gaps = evbus_stat(bus, "gaps");
    struct evb_partition *part = bus->partition;
    evb_receipts_add(&part->receipts, (struct evb_position){2000, 2}, PRINT);
    evb_receipts_connect(&part->receipts, 1);
    if (is_resent)
        evb_receipts_add(&part->receipts, (struct evb_position){3000, 2}, PRINT);
    evb_rollback_report(part, &(struct evb_gap){EVB_LOSS_ROLLED_BACK, "lost", 1000, 3000, -1, NULL},
                        &(struct evb_lost){.resume = {1000, 1}, .is_anchored = true});
    ck_assert_int_eq(evbus_stat(bus, "gaps") - gaps, !is_resent);
    bus_end(bus);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("rollback");
    suite_add_loop(suite, "rollback", a_closing_bus_reports_only_what_was_not_resent, 60, 2);
    return suite_run(suite, argc, argv);
}
