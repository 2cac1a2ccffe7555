/* test_loop_yield.c - when the loop gives up its core. On a busy core, each yield delays the next
 * reply by a time slice. */
#include "base/loop.h"
#include "fixtures/unit.h"
#include <event2/event.h>
#include <sched.h>

enum { BURST = 100 };

static int yields;

int sched_yield(void)
{
    yields++;
    return 0;
}

static void do_nothing(struct evb_job *job)
{
    (void)job;
}

static bool report_write(void *writes)
{
    return *(bool *)writes;
}

static int yields_after(int count, bool writes)
{
    static struct evb_loop loop;
    struct evb_job jobs[BURST];
    struct event_base *base = event_base_new();
    ck_assert_int_eq(evb_loop_init(&loop, base), 0);
    loop.idle = report_write;
    loop.user = &writes;
    for (int i = 0; i < count; i++) {
        jobs[i] = (struct evb_job){.run = do_nothing};
        evb_loop_post(&loop, &jobs[i]);
    }
    yields = 0;
    event_base_loop(base, EVLOOP_ONCE | EVLOOP_NONBLOCK);
    ck_assert(!evb_loop_has_rest(&loop));
    evb_loop_fini(&loop);
    event_base_free(base);
    return yields;
}

START_TEST(yields_only_after_writing_a_burst)
{
    ck_assert_int_eq(yields_after(1, true), 0);
    ck_assert_int_eq(yields_after(3, true), 0);
    ck_assert_int_eq(yields_after(BURST, false), 0);
    ck_assert_int_eq(yields_after(BURST, true), 1);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("loop yield");
    tcase_add_test(unit_case(suite, "yield"), yields_only_after_writing_a_burst);
    return unit_run(suite);
}
