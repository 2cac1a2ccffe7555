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

/* What was acknowledged has its share of the room that is left. */
START_TEST(shares_the_window)
{
    struct evb_item *next;
    begin(EVB_FULL_REJECT, 10, 100000, 0);
    open_second();
    outbox.window.length_ms = second.window.length_ms = 60000;
    for (int id = 1; id <= 8; id++) {
        take_second(id);
        ck_assert_uint_eq(evb_outbox_next(&second, &next, 1), 1);
        ck_assert(evb_answer_ok(&second, 1));
    }
    evb_outbox_trim(&second);
    ck_assert_int_eq(atomic_load(&second.window.events), 5);
    evb_outbox_abandon(&second, EVBUS_ECLOSED);
    story[0] = '\0';
    end("");
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("account");
    TCase *tests = tcase_create("account");
    tcase_add_checked_fixture(tests, setup, NULL);
    tcase_add_test(tests, drops_the_oldest_of_all);
    tcase_add_test(tests, refuses_for_all);
    tcase_add_test(tests, shares_the_window);
    suite_add_tcase(suite, tests);
    return run(suite);
}
