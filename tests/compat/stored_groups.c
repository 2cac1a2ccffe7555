/* stored_groups.c - the cases of stored.c for what 0.16.0 has added to groups. */
#include "compat/stored.h"

/* A new group's member dies while it copies the last hour's jobs. Later jobs wait behind them.
 * So few jobs would be copied at once if more than half of Redis's memory were free. */
START_TEST(copy_of_earlier_jobs)
{
    const char *pattern = variant_of(_i) ? "order.*" : "order.new";
    struct child member;
    setup(_i, false);
    server_command(server, "SETRANGE ballast 20000000 x");
    server_command(server, "CONFIG SET maxmemory 38mb");
    start(&member, first_kind, "");
    tell(&member, "publish order.new 1 1900 0");
    tell(&member, "sub work later %s group=orders size=1", pattern);
    await(&member, NULL, "work", 1, 1);
    child_kill(&member);
    ck_assert(reply_has("HVALS evbus:group:{0}", " first "));

    start(&member, second_kind, "");
    tell(&member, "publish order.new 1901 2000 0");
    tell(&member, "sub work ok %s group=orders", pattern);
    expect_once(&member, NULL, "work", 1, 2000);
    /* Only the job that was in flight may be late. */
    ck_assert_int_le(await(&member, NULL, "work", 1, 2000).reordered, 1);
    finish(&member);
    teardown();
}
END_TEST

/* Each version interrupts the same job once. */
START_TEST(interruption_counts)
{
    struct child member;
    setup(_i, false);
    for (int i = 0; i < 2; i++) {
        start(&member, i ? second_kind : first_kind, NO_TAKEOVER);
        tell(&member, "sub work later mail group=senders");
        if (i == 0)
            tell(&member, "publish mail 1 1 0");
        await(&member, NULL, "work", 1, 1);
        tell(&member, "unsub work");
        finish(&member);
    }
    ck_assert(reply_has("HVALS evbus:retry:returns:{0}:senders:evbus:events:mail", "2"));
    teardown();
}
END_TEST

void add_group_cases(Suite *suite)
{
    add(suite, "copy_of_earlier_jobs", copy_of_earlier_jobs, 2);
    add(suite, "interruption_counts", interruption_counts, 1);
}
