/* test_redis_claim.c - leases: what is sent, what each answer means, what follows a broken one. */
#include "base/alloc.h"
#include "bus/bus.h"
#include "fixtures/claim.h"
#include "features/claim/key_lease.h"

static struct evb_key_lease lease;

static void on_lease(struct evb_key_lease *one, const struct evb_key_lease_answer *answer)
{
    ck_assert_ptr_eq(one, &lease);
    tell("%d:%d", answer->verb, answer->result);
    if (answer->result == EVB_KEY_LEASE_OK)
        tell("%s", answer->was_free ? "free" : "");
    if (answer->result == EVB_KEY_LEASE_OTHERS || answer->result == EVB_KEY_LEASE_OVER)
        tell("%s,%lld", answer->holder, (long long)answer->left_ms);
    tell(" ");
}

static void begin_lease(void)
{
    begin();
    lease = (struct evb_key_lease){.key = "k", .owner = "me", .ttl_ms = 1000, .fn = on_lease};
}

static bool is_over(void *unused)
{
    (void)unused;
    return lease.verb == EVB_KEY_LEASE_NONE;
}

/* As on the loop: what is asked goes when its round ends. */
static void put(enum evb_key_lease_verb verb)
{
    evb_loop_begin(&bus->loop);
    ck_assert(evb_key_lease_ask(&bus->partition->redis.asks, &lease, verb));
    evb_loop_end(&bus->loop);
}

static void ask(enum evb_key_lease_verb verb)
{
    put(verb);
    ck_assert_int_eq(lease.verb, verb);
    ck_assert(run_until(base, is_over, NULL, suite_patience(10000)));
}

START_TEST(life)
{
    int64_t before_ms = evb_clock_boot_ms();
    ask(EVB_KEY_LEASE_TAKE);
    ck_assert_int_ge(lease.until_ms, before_ms + 1000);
    ck_assert_int_le(lease.until_ms, evb_clock_boot_ms() + 1000);
    ck_assert_str_eq(last_call, "take k me 1000");
    ck_assert_str_eq(value_of("k"), "me");
    ask(EVB_KEY_LEASE_TAKE);
    ask(EVB_KEY_LEASE_RELEASE);
    ck_assert_str_eq(value_of("k"), "");
    ask(EVB_KEY_LEASE_RELEASE);
    ask(EVB_KEY_LEASE_DONE);
    ask(EVB_KEY_LEASE_TAKE);
    expect("1:0free 1:0 3:0 3:0free 2:0free 1:2done,500 ");
    set_key("k", "you");
    ask(EVB_KEY_LEASE_TAKE);
    ask(EVB_KEY_LEASE_DONE);
    ask(EVB_KEY_LEASE_RELEASE);
    expect("1:1you,500 2:1you,500 3:1you,500 ");
    ck_assert_str_eq(value_of("k"), "you");
}
END_TEST

static const struct {
    const char *reply, *story;
} replies[] = {
    {"-BUSY Redis is busy\r\n", "1:3 "},
    {"-ERR user_script:8: -OOM command not allowed\r\n", "1:3 "},
    {"-NOPERM this user has no permissions\r\n", "1:4 "},
    {"-WRONGTYPE Operation against a key\r\n", "1:4 "},
    {"+OK\r\n", "1:4 "},
    {"*2\r\n:1\r\n$0\r\n\r\n", "1:4 "},
    {"*3\r\n:1\r\n:0\r\n:0\r\n", "1:4 "},
    {"*3\r\n:0\r\n$3\r\nyou\r\n:-1\r\n", "1:1you,-1 "},
};

START_TEST(answers_mean)
{
    answer_with(replies[_i].reply, 1);
    ask(EVB_KEY_LEASE_TAKE);
    expect(replies[_i].story);
}
END_TEST

/* It is sent again, whole. */
START_TEST(script_is_flushed)
{
    ask(EVB_KEY_LEASE_TAKE);
    script_known = false;
    ask(EVB_KEY_LEASE_TAKE);
    expect("1:0free 1:0 ");
    ck_assert_int_eq(script_calls, 3);
}
END_TEST

/* Of what is asked meanwhile the last counts. */
START_TEST(one_at_a_time)
{
    put(EVB_KEY_LEASE_TAKE);
    put(EVB_KEY_LEASE_RELEASE);
    put(EVB_KEY_LEASE_DONE);
    ck_assert(run_until(base, is_over, NULL, suite_patience(10000)));
    expect("1:0free 2:0 ");
    ck_assert_str_eq(value_of("k"), "done");
}
END_TEST

START_TEST(link_is_lost)
{
    answer_with("", 0);
    put(EVB_KEY_LEASE_TAKE);
    put(EVB_KEY_LEASE_DONE);
    run_for(base, 5);
    expect("");
    scripted_listen(server, false);
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    await_mode(EVBUS_MODE_DEGRADED);
    expect("1:5 ");
    ck_assert_int_eq(lease.verb, EVB_KEY_LEASE_NONE);
    ck_assert(!evb_key_lease_ask(&bus->partition->redis.asks, &lease, EVB_KEY_LEASE_TAKE));
    ck_assert_int_eq(lease.verb, EVB_KEY_LEASE_NONE);
}
END_TEST

enum { BURST = 2 * EVB_KEY_BATCH_MOST + 1 };
static int results[EVB_KEY_LEASE_UNSENT + 1], answered;

static void count_result(struct evb_key_lease *one, const struct evb_key_lease_answer *answer)
{
    (void)one;
    results[answer->result]++;
    answered++;
}

static bool is_answered(void *unused)
{
    (void)unused;
    return answered == BURST;
}

static bool is_tried(void *unused)
{
    (void)unused;
    return script_calls > 0;
}

static const struct {
    const char *reply; /* to the trial */
    int ok, passes, lost, calls;
} trials[] = {
    {NULL, BURST, 0, 0, BURST},
    {"-CROSSSLOT Keys in request don't hash to the same slot\r\n", BURST, 0, 0,
     BURST + EVB_KEY_BATCH_MOST},
    {"*3\r\n:1\r\n$0\r\n\r\n:0\r\n", BURST, 0, 0, BURST + EVB_KEY_BATCH_MOST},
    {"-BUSY Redis is busy\r\n", BURST - EVB_KEY_BATCH_MOST, EVB_KEY_BATCH_MOST, 0, BURST},
    {"", 0, 0, BURST, EVB_KEY_BATCH_MOST},
};

START_TEST(each_lease_of_a_batch_is_answered_once)
{
    struct evb_key_batch batch = {0};
    struct evb_key_lease leases[BURST];
    char *names[BURST], id[16];
    memset(results, 0, sizeof results);
    answered = 0;
    script_known = true;
    answer_with(trials[_i].reply, 1);
    evb_loop_begin(&bus->loop);
    for (int i = 0; i < BURST; i++) {
        leases[i] = (struct evb_key_lease){.owner = "me", .ttl_ms = 1000, .fn = count_result};
        snprintf(id, sizeof id, "%d", i);
        names[i] = evb_key_lease_name(&leases[i], "c:", id, "t", "");
        ck_assert(
            evb_key_batch_add(&batch, &bus->partition->redis.asks, &leases[i], EVB_KEY_LEASE_TAKE));
    }
    evb_key_batch_send(&batch);
    evb_loop_end(&bus->loop);
    if (trials[_i].lost) {
        ck_assert(run_until(base, is_tried, NULL, suite_patience(10000)));
        scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    }
    ck_assert(run_until(base, is_answered, NULL, suite_patience(10000)));
    ck_assert_int_eq(results[EVB_KEY_LEASE_OK], trials[_i].ok);
    ck_assert_int_eq(results[EVB_KEY_LEASE_PASSES], trials[_i].passes);
    ck_assert_int_eq(results[EVB_KEY_LEASE_LOST], trials[_i].lost);
    ck_assert_int_eq(script_calls, trials[_i].calls);
    for (int i = 0; i < BURST; i++)
        evb_free(names[i]);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("redis_claim");
    TCase *tests = tcase_create("redis_claim");
    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, begin_lease, end);
    tcase_add_test(tests, life);
    tcase_add_loop_test(tests, answers_mean, 0, (int)EVB_COUNT(replies));
    tcase_add_test(tests, script_is_flushed);
    tcase_add_test(tests, one_at_a_time);
    tcase_add_test(tests, link_is_lost);
    tcase_add_loop_test(tests, each_lease_of_a_batch_is_answered_once, 0, (int)EVB_COUNT(trials));
    return run(suite);
}
