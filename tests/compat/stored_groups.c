/* stored_groups.c - the cases of stored.c for what 0.16.0 and 0.17.0 have added to groups. */
#include "compat/stored.h"
#include <signal.h>
#include <string.h>
#include <sys/wait.h>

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

/* The releases gave them an expiry of a century, which allows Redis to evict them. */
START_TEST(letters_without_an_age_limit)
{
    struct child member;
    setup(_i, false);
    start(&member, first_kind, "");
    tell(&member, "sub work fail bill group=billing retries=0");
    tell(&member, "publish bill 1 10 0");
    await_count(server, "XLEN evbus:dead:{0}:order", 10);
    finish(&member);

    start(&member, second_kind, "");
    tell(&member, "sub work ok bill group=billing");
    if (!strcmp(second_kind, "today"))
        await_count(server, "EVAL return(redis.call('PTTL',KEYS[1])==-1) 1 evbus:dead:{0}:letters",
                    1);
    ck_assert_str_eq(tell(&member, "revive bill"), "10");
    expect_once(&member, NULL, "work", 1, 10);
    finish(&member);
    teardown();
}
END_TEST

/* Redis restarts empty. The worker lists its finished jobs, and ends before they are resent. */
START_TEST(list_of_finished_jobs)
{
    struct child worker, publisher;
    setup_with_clock(_i, 0);
    start(&worker, first_kind, NO_TAKEOVER);
    start(&publisher, first_kind, "");
    tell(&worker, "sub work ok mail group=senders");
    tell(&publisher, "publish mail 1 10 0");
    expect_once(&worker, NULL, "work", 1, 10);
    await_count(server, "XLEN evbus:group:{0}:senders:evbus:events:mail", 0);

    ck_assert_int_eq(kill(publisher.pid, SIGSTOP), 0);
    ck_assert_int_eq(waitpid(publisher.pid, NULL, WUNTRACED), publisher.pid);
    server_kill(server);
    server_run(server);
    await_count(server, "EXISTS evbus:group:{0}@finished", 1);
    await_count(server, "EXISTS evbus:group:{0}:senders:evbus:events:mail", 1);
    finish(&worker);
    ck_assert_int_eq(kill(publisher.pid, SIGCONT), 0);
    await_count(server, "XLEN evbus:group:{0}:senders:evbus:events:mail", 10);
    tell(&publisher, "publish mail 11 11 0");
    finish(&publisher);

    start(&worker, second_kind, "");
    tell(&worker, "sub work ok mail group=senders");
    await_count(server, "XLEN evbus:group:{0}:senders:evbus:events:mail", 0);
    ck_assert_int_eq(await(&worker, NULL, "work", 11, 11).came[0], 0);
    finish(&worker);
    teardown();
}
END_TEST

void add_group_cases(Suite *suite)
{
    add(suite, "copy_of_earlier_jobs", copy_of_earlier_jobs, 2);
    add(suite, "interruption_counts", interruption_counts, 1);
    add(suite, "letters_without_an_age_limit", letters_without_an_age_limit, 1);
    if (release_is_at_least("0.17.0"))
        add(suite, "list_of_finished_jobs", list_of_finished_jobs, 1);
}
