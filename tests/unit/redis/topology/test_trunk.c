/* test_trunk.c - two links on one connection: each gets the replies to its own commands. */
#include "redis/topology/trunk.h"
#include "base/thread.h"
#include "fixtures/simtime.h"
#include "harness/check.h"
#include "harness/scripted.h"
#include <event2/event.h>
#include <evbus.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SOON = 20000, LINKS = 2 };

static struct event_base *base;
static struct evb_loop loop;
static struct evb_log evb_test_log;
static struct evb_metrics metrics;
static struct scripted *server;
static struct evb_client client;
static struct evb_trunks trunks;
static struct evb_link links[LINKS];
static char story[LINKS][4000];

static void tell(const struct evb_link *link, const char *text)
{
    char *own = story[link - links];
    snprintf(own + strlen(own), sizeof story[0] - strlen(own), "%s ", text);
}

static void on_up(struct evb_link *link, void *user)
{
    (void)user;
    tell(link, "up");
}

static void on_reply(struct evb_link *link, const struct evb_reply *reply, void *user)
{
    (void)user;
    tell(link, reply->kind == EVB_REPLY_ARRAY ? reply->item[reply->count - 1]->text : reply->text);
}

static void on_down(struct evb_link *link, int error, const char *why, void *user)
{
    (void)user;
    (void)error;
    tell(link, strstr(why, "another master") ? "moved" : "down");
}

static const struct evb_link_hooks hooks = {on_up, on_reply, on_down};

static bool idle(void *user)
{
    (void)user;
    evb_trunks_uncork(&trunks);
    return false;
}

static void setup(void)
{
    static const struct evb_login login = {.username = "",
                                           .password = "",
                                           .password_file = "",
                                           .client_name = "test",
                                           .plaintext = true};
    static const struct evb_tls_settings tls = {.ca_file = "", .server_name = ""};
    ck_assert_ptr_nonnull(evb_thread_self());
    base = simtime_base_new();
    ck_assert_int_eq(evb_loop_init(&loop, base), 0);
    evb_log_init(&evb_test_log, "test", 0);
    evb_metrics_init(&metrics);
    server = scripted_start(base);
    client =
        (struct evb_client){&loop, &evb_test_log, &metrics, SOON, login, {.set = tls}, NULL, false};
    evb_trunks_init(&trunks, &client, 1 << 20);
    loop.idle = idle;
}

static void teardown(void)
{
    for (int i = 0; i < LINKS; i++)
        evb_link_close(&links[i]);
    evb_trunks_fini(&trunks);
    loop.idle = NULL;
    scripted_free(server);
    evb_log_fini(&evb_test_log);
    evb_loop_fini(&loop);
    event_base_free(base);
}

static bool says(void *text)
{
    return strstr(story[0], text) && strstr(story[1], text);
}

static void ride(bool subscribes)
{
    static const char *const tags[LINKS] = {"0", "654"};
    static const struct evb_tls_names names = {.server = "127.0.0.1"};
    struct evb_address address = {"127.0.0.1", scripted_port(server), NULL, &names};
    evb_loop_begin(&loop);
    for (int i = 0; i < LINKS; i++) {
        evb_link_init(&links[i], &loop, &metrics, "link", 1 << 20, &hooks, NULL);
        ck_assert_int_eq(evb_trunks_ride(&trunks, &links[i], subscribes, i, tags[i], &address), 0);
    }
    evb_loop_end(&loop);
    ck_assert(run_until(base, says, "up ", SOON));
}

static void say(int i, const char *word)
{
    const char *words[] = {word, NULL};
    evb_link_command(&links[i], words);
}

static bool has_all(void *last)
{
    return strstr(story[1], last) != NULL;
}

START_TEST(replies)
{
    scripted_answer(server, "ONE", "+one\r\n", 0);
    scripted_answer(server, "TWO", "+two\r\n", 0);
    scripted_answer(server, "LAST", "+last\r\n", 0);
    ride(false);
    evb_loop_begin(&loop);
    for (int i = 0; i < 600; i++) /* more than a trunk remembers at first */
        say(i % 2, i % 2 ? "TWO" : "ONE");
    say(0, "ONE");
    story[0][0] = '\0';
    evb_link_close(&links[0]); /* its replies are nobody's, and shift nothing */
    say(1, "LAST");
    story[1][0] = '\0';
    evb_loop_end(&loop);
    ck_assert_int_eq(scripted_connections(server, SCRIPTED_PUBLISHER), 1);
    ck_assert(run_until(base, has_all, "last", SOON));
    ck_assert_str_eq(story[0], "");
    ck_assert_uint_eq(strlen(story[1]), 300 * strlen("two ") + strlen("last "));
    ck_assert_ptr_null(strstr(story[1], "one"));
}
END_TEST

#define PUSH(kind, length, channel, size, text)                                                    \
    "*3\r\n$" #length "\r\n" kind "\r\n$" #size "\r\n" channel "\r\n" text "\r\n"

START_TEST(messages)
{
    static const char sent[] = PUSH("smessage", 8, "e:{654}:a", 9, "$1\r\nx")
        PUSH("smessage", 8, "e:{0}:a", 7, "$1\r\ny") PUSH("smessage", 8, "e:{7}:a", 7, "$1\r\nz")
            PUSH("sunsubscribe", 12, "e:{0}:a", 7, ":0")
                PUSH("smessage", 8, "e:{654}:a", 9, "$3\r\nend");
    ride(true);
    scripted_send(server, SCRIPTED_PUBLISHER, sent, sizeof sent - 1);
    ck_assert(run_until(base, has_all, "end", SOON));
    ck_assert_str_eq(story[0], "up y moved "); /* its slot */
    ck_assert_str_eq(story[1], "up x end ");
}
END_TEST

START_TEST(all_go_down)
{
    ride(false);
    scripted_close(server, SCRIPTED_PUBLISHER);
    ck_assert(run_until(base, says, "down ", SOON));
    ck_assert_int_eq(links[0].stage, EVB_LINK_CLOSED);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("trunk");
    TCase *tests = tcase_create("trunk");
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_set_timeout(tests, 60);
    tcase_add_test(tests, replies);
    tcase_add_test(tests, messages);
    tcase_add_test(tests, all_go_down);
    suite_add_tcase(suite, tests);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
