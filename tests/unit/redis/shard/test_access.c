/* test_access.c - the interface of a shard for features. */
#include "redis/shard/access.h"
#include "fixtures/redis.h"
#include "harness/suite.h"

static void on_answer(const struct evb_reply *reply, void *name)
{
    tell("%s:%s ", (const char *)name, reply ? reply->text : "lost");
}

START_TEST(forget_discards_only_the_replies_of_one_user)
{
    static const char *const words[] = {"WAIT", NULL};
    char first[] = "first", second[] = "second", answered[] = "second:OK ";
    come_up();
    evb_loop_begin(&loop);
    ck_assert(evb_redis_send(&redis, words, on_answer, first));
    ck_assert(evb_redis_send(&redis, words, on_answer, second));
    evb_redis_forget(&redis, first);
    evb_loop_end(&loop);
    await_story(answered);
    ck_assert_ptr_null(strstr(story, first));
    stop();
    ck_assert(!evb_redis_send(&redis, words, on_answer, first));
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("access");
    TCase *tests = tcase_create("access");
    tcase_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, forget_discards_only_the_replies_of_one_user);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
