/* test_call.c - the order of the stages around a handler, and what each one is told. */
#include "fixtures/sub.h"
#include "local/call.h"
#include <stdio.h>

static char story[100];
static bool inner_refuses;

static void note(char who, int what)
{
    size_t length = strlen(story);
    snprintf(story + length, sizeof story - length, "%c%c ", who, "-hfn("[what]);
}

static bool begin_outer(struct evb_call *call)
{
    note('o', 4);
    call->view = evb_event_view(call->event, "seen", "yes");
    return true;
}

static bool begin_inner(struct evb_call *call)
{
    (void)call;
    note('i', 4);
    return !inner_refuses;
}

static void end_outer(struct evb_call *call, const struct evb_result *result)
{
    (void)call;
    note('o', result->answer);
}

static void end_inner(struct evb_call *call, const struct evb_result *result)
{
    (void)call;
    note('i', result->answer);
}

static int handle(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    ck_assert_str_eq(evbus_event_attr(event, "seen"), "yes");
    return *(int *)user;
}

static const struct {
    bool inner_refuses;
    enum evb_source source;
    int returned, result;
    const char *story;
} cases[] = {
    {false, EVB_SOURCE_BUS, 0, 0, "o( i( ih oh "},
    {false, EVB_SOURCE_BUS, -7, -7, "o( i( if of "},
    {false, EVB_SOURCE_BUS, EVB_CALL_NONE, EVB_CALL_FAILED, "o( i( if of "},
    {false, EVB_SOURCE_BUS, EVBUS_LATER, EVBUS_LATER, "o( i( if of "},
    {false, EVB_SOURCE_GROUP, EVBUS_LATER, EVB_CALL_JOB, "o( i( i- o- "},
    {true, EVB_SOURCE_BUS, 0, EVB_CALL_NONE, "o( i( on "},
};

START_TEST(stages_nest)
{
    static const struct evb_stage inner = {begin_inner, end_inner},
                                  outer = {begin_outer, end_outer};
    ck_assert_ptr_nonnull(evb_thread_self()); /* as in a delivery */
    long before = atomic_load(&memory_live);
    int returned = cases[_i].returned;
    evbus_sub *sub = sub_of(EVB_DELIVER_INLINE, handle, &returned);
    evbus_event *event = event_of("t", 0);
    story[0] = '\0';
    inner_refuses = cases[_i].inner_refuses;
    sub->source = cases[_i].source;
    ck_assert(evb_sub_add_stage(sub, &inner) == 0 && evb_sub_add_stage(sub, &outer) == 0);
    ck_assert_int_eq(sub->fn(sub, event, sub->user), cases[_i].result);
    ck_assert_str_eq(story, cases[_i].story);
    evbus_event_unref(event);
    evb_sub_unref(sub);
    ck_assert_int_eq(atomic_load(&memory_live), before);
}
END_TEST

static void ignore(evbus_sub *sub)
{
    (void)sub;
}

START_TEST(returned_call_does_not_count_towards_the_limit)
{
    evbus_sub *sub = sub_of(EVB_DELIVER_INLINE, NULL, NULL);
    evbus_event *event = evbus_event_new("a");
    struct evb_call first = {.sub = sub, .event = event}, second = first;
    ck_assert_int_eq(evb_sub_set_limit(sub, 1, ignore), 0);
    ck_assert(evb_call_begin(&first) && !evb_call_begin(&second));
    evb_call_end(&first, &(struct evb_result){.answer = EVB_ANSWER_NOT_CALLED});
    ck_assert_int_eq(atomic_load(&sub->state), EVB_SUB_LIVE);
    ck_assert(evb_call_begin(&second));
    evb_call_end(&second, &(struct evb_result){.answer = EVB_ANSWER_FAILED});
    ck_assert_int_eq(atomic_load(&sub->state), EVB_SUB_ENDED);
    evbus_event_unref(event);
    evb_sub_unref(sub);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("call");
    TCase *tests = unit_case(suite, "call");
    tcase_add_loop_test(tests, stages_nest, 0, EVB_COUNT(cases));
    tcase_add_test(tests, returned_call_does_not_count_towards_the_limit);
    return unit_run(suite);
}
