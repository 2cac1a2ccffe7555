/* test_operation.c - each result has one receiver: a callback, a waiting thread, or discard(). */
#include "base/err.h"
#include "bus/operation.h"
#include "fixtures/bus.h"

static struct evb_node pending;
static atomic_int discarded;
static char value[] = "value";

static void on_done(int result, void *user)
{
    ck_assert(evb_thread_in_callback());
    tell("%s%d ", (const char *)user, result);
}

static void keep(struct evb_op *op)
{
    evb_list_push(&pending, &op->node);
}

static void succeed(struct evb_op *op)
{
    evb_op_finish(op, 7, value);
    evb_op_free(op);
}

static void refuse(struct evb_op *op)
{
    evb_op_end(op, evb_fail(EVBUS_EDENIED, "refused on the loop"));
}

static void free_bus(struct evb_op *op)
{
    struct evb_thread *thread = evb_thread_self();
    thread->callbacks++;
    evbus_free(op->bus);
    thread->callbacks--;
    evb_op_end(op, EVBUS_ETIMEDOUT);
}

static void notify(struct evb_op *op, int result, void *text)
{
    (void)op;
    on_done(result, text);
}

static void discard(struct evb_op *op, int result, void *text)
{
    (void)op;
    discarded += result == 7 && text == value;
}

static const struct evb_op_type kept = {.start = keep, .discard = discard},
                                succeeds = {.start = succeed, .notify = notify, .discard = discard},
                                refused = {.start = refuse}, frees = {.start = free_bus};

static struct evb_op *op_new(const struct evb_op_type *type, char *name)
{
    struct evb_op *op = evb_op_new(bus, type, sizeof *op);
    ck_assert_ptr_nonnull(op);
    op->done = name ? on_done : NULL;
    op->user = name;
    return op;
}

static void open_bus(bool own_thread)
{
    evbus_config *config = evbus_config_new();
    evb_list_init(&pending);
    discarded = 0;
    bus = own_thread ? evbus_open(config) : evbus_open_on(base, config);
    ck_assert_ptr_nonnull(bus);
    evbus_config_free(config);
}

START_TEST(callbacks_run_on_the_loop_in_order)
{
    open_bus(false);
    ck_assert_int_eq(evb_op_post(op_new(&kept, "a")), 0);
    ck_assert_int_eq(evb_op_post(op_new(&kept, NULL)), 0);
    ck_assert_int_eq(evb_op_post(op_new(&kept, "b")), 0);
    ck_assert_int_eq(evb_op_post(op_new(&succeeds, NULL)), 0);
    expect("");
    turn();
    expect("value7 ");
    evb_op_end_all(&pending, -1);
    expect("a-1 b-1 ");
}
END_TEST

START_TEST(closed_bus_refuses_and_frees)
{
    struct evb_caller caller;
    open_bus(true);
    ck_assert_int_eq(evbus_close(bus, -1), 0);
    ck_assert_int_eq(evb_op_post(op_new(&succeeds, "a")), EVBUS_ECLOSED);
    ck_assert_int_eq(evb_op_run(op_new(&succeeds, NULL), &caller, -1), EVBUS_ECLOSED);
    ck_assert_ptr_null(caller.value);
    expect("");
}
END_TEST

START_TEST(caller_gets_value_or_message)
{
    struct evb_caller caller;
    open_bus(true);
    ck_assert_int_eq(evb_op_run(op_new(&succeeds, NULL), &caller, -1), 7);
    ck_assert_ptr_eq(caller.value, value);
    ck_assert_int_eq(evb_op_run(op_new(&refused, NULL), &caller, -1), EVBUS_EDENIED);
    ck_assert_str_eq(evbus_last_error(), "refused on the loop");
    expect("");
}
END_TEST

START_TEST(result_after_timeout_is_discarded)
{
    struct evb_caller caller;
    open_bus(false);
    struct evb_op *op = op_new(&kept, NULL);
    ck_assert_int_eq(evb_op_run(op, &caller, 0), EVBUS_ETIMEDOUT);
    ck_assert_str_eq(caller.why, "local-only");
    turn();
    ck_assert(evb_op_is_abandoned(op));
    succeed(op);
    ck_assert_int_eq(discarded, 1);
    ck_assert_ptr_null(caller.value);
}
END_TEST

START_TEST(result_that_races_the_timeout_has_one_receiver)
{
    enum { CALLS = 2000 };
    struct evb_caller caller;
    int received = 0;
    open_bus(true);
    for (int i = 0; i < CALLS; i++)
        received += evb_op_run(op_new(&succeeds, NULL), &caller, 0) == 7 && caller.value == value;
    ck_assert_int_eq(evbus_flush(bus, -1), 0);
    ck_assert_int_eq(received + discarded, CALLS);
}
END_TEST

/* After a timeout, the caller reads the bus for its error message. */
START_TEST(caller_outlives_evbus_free)
{
    struct evb_caller caller;
    open_bus(true);
    ck_assert_int_eq(evb_op_run(op_new(&frees, NULL), &caller, -1), EVBUS_ETIMEDOUT);
    bus = NULL;
}
END_TEST

START_TEST(no_memory)
{
    open_bus(false);
    failing_at(0, false);
    ck_assert_ptr_null(evb_op_new(bus, &kept, sizeof(struct evb_op)));
    ck_assert_int_eq(evbus_last_code(), EVBUS_ENOMEM);
    ck_assert(failing_off());
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("operation");
    TCase *tests = tcase_create("operation");

    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup_two_threads, teardown);
    tcase_add_test(tests, callbacks_run_on_the_loop_in_order);
    tcase_add_test(tests, closed_bus_refuses_and_frees);
    tcase_add_test(tests, caller_gets_value_or_message);
    tcase_add_test(tests, result_after_timeout_is_discarded);
    tcase_add_test(tests, result_that_races_the_timeout_has_one_receiver);
    tcase_add_test(tests, caller_outlives_evbus_free);
    tcase_add_test(tests, no_memory);
    return run(suite);
}
