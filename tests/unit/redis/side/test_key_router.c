/* test_key_router.c - replies that a healthy Cluster does not send. See also it_claim_cluster.c. */
#include "features/claim/key_lease_route.h"
#include "fixtures/master.h"
#include "harness/suite.h"
#include <string.h>

static struct evb_key_router *router;
static struct evb_lease_route route;
static char refusal[100];
static int result, scripts;

static char *on_eval(char **word, int count, void *user)
{
    (void)word;
    (void)count;
    (void)user;
    scripts++;
    return strdup(refusal);
}

static void on_lease(struct evb_key_lease *lease, const struct evb_key_lease_answer *reply)
{
    struct evb_key_lease_answer answer = *reply;
    (void)lease;
    if (evb_lease_route_follow(&route, &answer))
        return;
    result = (int)answer.result;
    evb_key_route_end(&route.key);
}

static bool has_ended(void *unused)
{
    (void)unused;
    return route.key.router == NULL;
}

static int take(void)
{
    static struct evb_key_lease lease;
    lease = (struct evb_key_lease){.key = "foo", .owner = "me", .ttl_ms = 1000, .fn = on_lease};
    ck_assert(evb_lease_route_send(router, &route, &lease, EVB_KEY_LEASE_TAKE));
    ck_assert(run_until(base, has_ended, NULL, SOON));
    return result;
}

static void serve_slots(int first, int last)
{
    char reply[120];
    snprintf(reply, sizeof reply, "*1\r\n*3\r\n:%d\r\n:%d\r\n*2\r\n$9\r\n127.0.0.1\r\n:%d\r\n",
             first, last, scripted_port(server));
    scripted_answer(server, "CLUSTER", reply, 0);
}

static void setup(void)
{
    open_shard();
    scripts = 0;
    scripted_eval(server, on_eval, NULL);
    scripted_answer(server, "ASKING", "+OK\r\n", 0);
    serve_slots(0, EVB_SLOTS - 1);
    router = evb_key_router_new(&redis);
    ck_assert_ptr_nonnull(router);
}

static void teardown(void)
{
    evb_key_router_free(router);
    close_shard();
}

START_TEST(endless_redirections_end)
{
    snprintf(refusal, sizeof refusal, "-%s 12182 :%d\r\n", _i ? "ASK" : "MOVED",
             scripted_port(server));
    ck_assert_int_eq(take(), EVB_KEY_LEASE_PASSES);
    ck_assert_int_eq(scripts, 9);
    ck_assert_int_eq(scripted_count(server, "ASKING"), _i ? 8 : 0);
}
END_TEST

START_TEST(ask_without_a_host_is_transient)
{
    snprintf(refusal, sizeof refusal, "-ASK 12182 ?:%d\r\n", scripted_port(server));
    ck_assert_int_eq(take(), EVB_KEY_LEASE_PASSES);
    ck_assert_int_eq(scripts, 1);
}
END_TEST

START_TEST(a_slot_without_a_master_is_unreachable)
{
    static const int ranges[][2] = {{0, 100}, {-1, 16383}, {0, EVB_SLOTS}};
    serve_slots(ranges[_i][0], ranges[_i][1]);
    ck_assert_int_eq(take(), EVB_KEY_LEASE_UNSENT);
    ck_assert_int_eq(scripts, 0);
}
END_TEST

START_TEST(a_refused_password_pauses_lookups)
{
    scripted_answer(server, "HELLO", "-WRONGPASS invalid username-password pair\r\n", 0);
    ck_assert_int_eq(take(), EVB_KEY_LEASE_UNSENT);
    ck_assert_int_eq(take(), EVB_KEY_LEASE_UNSENT);
    ck_assert_int_eq(scripted_count(server, "HELLO"), 1);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("key_router");
    TCase *tests = tcase_create("key_router");
    tcase_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_loop_test(tests, endless_redirections_end, 0, 2);
    tcase_add_test(tests, ask_without_a_host_is_transient);
    tcase_add_loop_test(tests, a_slot_without_a_master_is_unreachable, 0, 3);
    tcase_add_test(tests, a_refused_password_pauses_lookups);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
