/* test_started.c - evbus.started is kept for the first subscription that names it. */
#include "fixtures/bus.h"

static int on_started(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event;
    tell("%s ", (const char *)user);
    return 0;
}

static evbus_sub *watch(const char *pattern, const char *name)
{
    return evbus_subscribe(bus, pattern, NULL, on_started, (void *)name);
}

START_TEST(delivered_once_whether_early_or_late)
{
    bus = open_on(0, NULL);
    if (_i == 1)
        turn(); /* the bus starts without a subscriber */
    evbus_sub *first = watch("evbus.started", "first");
    turn();
    expect("first ");
    evbus_sub *second = watch("evbus.started", "second");
    turn();
    expect("");
    evbus_unsubscribe(first);
    evbus_unsubscribe(second);
}
END_TEST

START_TEST(wildcards_get_it_only_at_the_start)
{
    bus = open_on(0, NULL);
    evbus_sub *early = watch("evbus.>", "early"), *all = watch(">", "all");
    turn();
    expect("early ");
    evbus_sub *late = watch("evbus.*", "late"), *named = watch("evbus.started", "named");
    turn();
    expect("named ");
    evbus_unsubscribe(early);
    evbus_unsubscribe(all);
    evbus_unsubscribe(late);
    evbus_unsubscribe(named);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("started");
    TCase *tc = tcase_create("in this process");
    tcase_add_checked_fixture(tc, setup, teardown);
    tcase_set_timeout(tc, 60);
    tcase_add_loop_test(tc, delivered_once_whether_early_or_late, 0, 2);
    tcase_add_test(tc, wildcards_get_it_only_at_the_start);
    suite_add_tcase(suite, tc);
    return run(suite);
}
