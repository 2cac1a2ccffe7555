/* it_group_handlers.c - a group has one handler for a pattern on each bus. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <string.h>

static struct server *server;
static evbus *bus;
static atomic_int invoiced, booked;

static void set_up(void)
{
    server = server_start(NULL);
    bus = server_bus(server, NULL);
}

static void tear_down(void)
{
    bus_end(bus);
    server_free(server);
}

static int book(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    booked++;
    return 0;
}

static void expect_refused(const evbus_sub *sub)
{
    ck_assert_ptr_null(sub);
    ck_assert_int_eq(evbus_last_code(), EVBUS_EINVAL);
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "already has another handler"));
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "option handler"));
}

static const char *const patterns[] = {"order.paid", "order.*"};

START_TEST(second_function_is_refused_until_the_first_has_ended)
{
    evbus_sub *first = must_subscribe(bus, patterns[_i], "group=g", handle_count, &invoiced);
    expect_refused(evbus_subscribe(bus, patterns[_i], "group=g deliver=workers", book, NULL));
    for (int i = 0; i < 10; i++)
        bus_publish(bus, "order.paid", "1");
    expect_count(&invoiced, 10, SOON);

    bus_unsubscribe(first);
    must_subscribe(bus, patterns[_i], "group=g", book, NULL);
    bus_publish(bus, "order.paid", "1");
    expect_count(&booked, 1, SOON);
}
END_TEST

START_TEST(same_function_loops_and_other_groups_are_accepted)
{
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    must_subscribe(bus, "order.paid", "group=g", handle_count, &invoiced);
    must_subscribe(bus, "order.paid", "group=g", handle_count, &booked);
    must_subscribe(bus, "order.paid", "group=other", book, NULL);
    must_subscribe(bus, "order.sent", "group=g", book, NULL);
    evbus_sub *loops[] = {must_confirm(evbus_queue_subscribe(queue, "order.paid", "group=g", 1)),
                          must_confirm(evbus_queue_subscribe(queue, "order.paid", "group=g", 2))};
    evbus_unsubscribe(loops[0]);
    evbus_unsubscribe(loops[1]);
    evbus_queue_free(queue);
}
END_TEST

START_TEST(option_identifies_the_handler)
{
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    must_subscribe(bus, "job", "group=g handler=a", book, NULL);
    must_subscribe(bus, "job", "group=g handler=a", handle_count, &invoiced);
    expect_refused(evbus_subscribe(bus, "job", "group=g handler=b", book, NULL));
    expect_refused(evbus_queue_subscribe(queue, "job", "group=g handler=b", 0));
    expect_refused(evbus_queue_subscribe(queue, "job", "group=g handler=b ack=explicit", 0));
    evbus_queue_free(queue);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("group_handlers");
    suite_use_fixture(set_up, tear_down);
    suite_add_loop(suite, "refused", second_function_is_refused_until_the_first_has_ended, 120, 2);
    suite_add(suite, "accepted", same_function_loops_and_other_groups_are_accepted, 120);
    suite_add(suite, "option", option_identifies_the_handler, 120);
    return suite_run(suite, argc, argv);
}
