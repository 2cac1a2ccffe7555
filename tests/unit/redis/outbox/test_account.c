/* test_account.c - outboxes that share one account: their limits count together. */
#include "fixtures/outbox.h"

static struct evb_outbox second;

static void open_second(void)
{
    memset(&second, 0, sizeof second);
    evb_outbox_init(&second, &account, &metrics);
    second.may_resend = true;
}

static void take_second(int id)
{
    ck_assert_int_eq(evb_outbox_admit(&second, 10), EVB_ADMIT);
    evb_outbox_take(&second, item(id, 10));
}

/* The oldest goes, whichever outbox has it. */
START_TEST(drops_the_oldest_of_all)
{
    begin(EVB_FULL_DROP_OLDEST, 8, 100000, 0);
    open_second();
    take(1, 4);
    now_ms += 10;
    for (int id = 5; id <= 10; id++)
        take_second(id);
    expect("W v1 v2 ");
    ck_assert_int_eq(evb_account_events(&account), 8);
    evb_outbox_abandon(&second, EVBUS_ECLOSED);
    expect("f5 f6 f7 f8 w f9 f10 ");
    end("f3 f4 ");
}
END_TEST

START_TEST(refuses_for_all)
{
    begin(EVB_FULL_REJECT, 2, 100000, 0);
    open_second();
    take(1, 1);
    take_second(2);
    ck_assert_int_eq(evb_outbox_admit(&outbox, 10), EVB_ADMIT_REFUSE);
    ck_assert_int_eq(evb_outbox_admit(&second, 10), EVB_ADMIT_REFUSE);
    evb_outbox_abandon(&second, EVBUS_ECLOSED);
    end("W f2 w f1 ");
}
END_TEST

/* ---- the failover windows of twelve partitions; each test runs with both limits ---- */

enum { PARTITIONS = 12, LIMIT = 120, SHARE = LIMIT / PARTITIONS };
enum { SIZE = 100, WINDOW_MS = 60000 };

static struct evb_outbox others[PARTITIONS - 1];
static struct evb_outbox *const quiet = &others[0], *const busy = &others[1];

static void open_partitions(bool limits_bytes)
{
    begin(EVB_FULL_REJECT, limits_bytes ? 100000 : LIMIT, limits_bytes ? LIMIT * SIZE : 10000000,
          0);
    outbox.window.length_ms = WINDOW_MS;
    memset(others, 0, sizeof others);
    for (size_t i = 0; i < EVB_COUNT(others); i++) {
        evb_outbox_init(&others[i], &account, &metrics);
        others[i].window.length_ms = WINDOW_MS;
        others[i].may_resend = true;
    }
}

static void close_partitions(void)
{
    for (size_t i = 0; i < EVB_COUNT(others); i++)
        evb_outbox_abandon(&others[i], EVBUS_ECLOSED);
    evb_outbox_abandon(&outbox, EVBUS_ECLOSED);
    ck_assert_int_eq(account.window_events, 0);
    ck_assert_int_eq(account.window_bytes, 0);
    story[0] = '\0';
    end("");
}

static void add_backlog(struct evb_outbox *to, int count)
{
    for (int i = 0; i < count; i++) {
        ck_assert_int_eq(evb_outbox_admit(to, SIZE), EVB_ADMIT);
        evb_outbox_take(to, item(0, SIZE));
    }
}

static void add_acknowledged(struct evb_outbox *to, int count)
{
    for (int i = 0; i < count; i++) {
        struct evb_item *next;
        now_ms++;
        add_backlog(to, 1);
        ck_assert_uint_eq(evb_outbox_next(to, &next, 1), 1);
        next->scripted = true;
        ck_assert(evb_answer_ok(to, 1));
    }
}

static int64_t in_window(const struct evb_outbox *of)
{
    return atomic_load(&of->window.events);
}

START_TEST(a_busy_window_uses_the_whole_outbox)
{
    open_partitions(_i);
    add_acknowledged(busy, 2 * LIMIT);
    ck_assert_int_eq(in_window(busy), LIMIT);
    ck_assert_int_eq(atomic_load(&busy->window.held_ms), LIMIT);
    close_partitions();
}
END_TEST

START_TEST(the_largest_window_yields_first)
{
    open_partitions(_i);
    add_acknowledged(busy, LIMIT);
    add_acknowledged(quiet, 2 * SHARE);
    add_acknowledged(&others[2], 2 * SHARE);
    add_acknowledged(busy, LIMIT);

    ck_assert_int_eq(in_window(quiet), 2 * SHARE);
    ck_assert_int_eq(in_window(&others[2]), 2 * SHARE);
    ck_assert_int_eq(in_window(busy), LIMIT - 4 * SHARE);
    close_partitions();
}
END_TEST

START_TEST(equal_windows_use_the_whole_outbox)
{
    open_partitions(_i);
    for (size_t i = 0; i < EVB_COUNT(others); i++)
        add_acknowledged(&others[i], LIMIT / 2);
    add_acknowledged(&outbox, SHARE);

    for (size_t i = 0; i < EVB_COUNT(others); i++)
        ck_assert_int_eq(in_window(&others[i]), SHARE);
    ck_assert_int_eq(in_window(&outbox), SHARE);
    close_partitions();
}
END_TEST

START_TEST(a_window_yields_to_another_partitions_backlog)
{
    open_partitions(_i);
    add_acknowledged(busy, LIMIT);
    evb_outbox_link_lost(busy);
    for (int backlog = 1; backlog <= LIMIT; backlog++) {
        add_backlog(quiet, 1);
        ck_assert_int_le(backlog + in_window(busy), LIMIT);
    }
    close_partitions();
}
END_TEST

START_TEST(a_resent_window_takes_no_room_from_new_events)
{
    open_partitions(_i);
    add_acknowledged(quiet, SHARE);
    add_acknowledged(busy, LIMIT);
    evb_outbox_link_lost(busy);
    ck_assert_int_eq(evb_outbox_check(busy, 0, true), LIMIT - SHARE);

    add_backlog(&outbox, LIMIT);
    ck_assert_int_eq(evb_outbox_admit(&outbox, SIZE), EVB_ADMIT_REFUSE);
    ck_assert_int_eq(in_window(quiet), 0);
    close_partitions();
}
END_TEST

START_TEST(the_loss_of_displaced_events_is_reported)
{
    static struct evb_log silent;
    open_partitions(_i);
    busy->log = &silent;

    add_acknowledged(busy, LIMIT);
    add_backlog(quiet, 5);
    evb_outbox_link_lost(busy);
    evb_outbox_check_discarded(busy, 2, 0); /* the new master has only the first two events */
    ck_assert_int_eq(atomic_load(&account.lost.rolled_back), 3);
    close_partitions();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("account");
    TCase *tests = tcase_create("account");
    tcase_add_checked_fixture(tests, setup, NULL);
    tcase_add_test(tests, drops_the_oldest_of_all);
    tcase_add_test(tests, refuses_for_all);
    tcase_add_loop_test(tests, a_busy_window_uses_the_whole_outbox, 0, 2);
    tcase_add_loop_test(tests, the_largest_window_yields_first, 0, 2);
    tcase_add_loop_test(tests, equal_windows_use_the_whole_outbox, 0, 2);
    tcase_add_loop_test(tests, a_window_yields_to_another_partitions_backlog, 0, 2);
    tcase_add_loop_test(tests, a_resent_window_takes_no_room_from_new_events, 0, 2);
    tcase_add_loop_test(tests, the_loss_of_displaced_events_is_reported, 0, 2);
    suite_add_tcase(suite, tests);
    return run(suite);
}
