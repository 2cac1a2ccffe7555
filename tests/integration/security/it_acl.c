/* it_acl.c - buses whose Redis user has the rights that the manual lists: all works; one less: it is
 * named, the rest works; changed while the bus runs: noticed, and found when granted. */
#include "fixtures/acl.h"

START_TEST(all_that_the_manual_grants)
{
    atomic_int exact = 0, all = 0, words = 0;
    evbus_event *event = NULL;
    begin("app");
    set_user("app", "&evbus:events:task.*"); /* for the pattern, as the manual says */
    bus = open_as("app", "redis.db", "1");
    evbus *other = open_as("app", "redis.db", "1");
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    evbus_sub *pulled = evbus_queue_subscribe(queue, "task.queued", NULL, 7);
    expect_subscribed(bus_subscribe(bus, "task.created", NULL, handle_count, &exact), NULL);
    expect_subscribed(bus_subscribe(bus, ">", NULL, handle_count, &all), NULL);
    evbus_sub *pattern = bus_subscribe(bus, "glob:task.*", NULL, handle_count, &words);
    expect_subscribed(pattern, NULL);
    expect_subscribed(pulled, NULL);
    expect_connected(other, SOON);
    expect_published("task.created", NULL);
    bus_publish(other, "task.queued", "{}");
    ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &event, NULL), 1);
    evbus_event_unref(event);
    expect_count(&all, 2, SOON);
    bus_unsubscribe(pattern);
    expect_heartbeats(6);
    server_command(server, "CLIENT KILL TYPE pubsub");
    expect_stat(bus, "connects", 2, SOON);
    expect_connected(bus, SOON);
    expect_foreign("task.created", &exact);
    evbus_queue_free(queue);
    evbus_unsubscribe(pulled);
    expect_published("anything.else", NULL);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    expect_nothing_denied();
    ck_assert_msg(!is_logged("needs"), "%s", logged.text);
    bus_end(other);
    end();
}
END_TEST

START_TEST(a_part_of_the_types)
{
    atomic_int mine = 0, pattern = 0;
    begin("clerk");
    bus = open_as("clerk", "history.enabled", "no");
    expect_subscribed(bus_subscribe(bus, "task.created", NULL, handle_count, &mine), NULL);
    expect_subscribed(bus_subscribe(bus, "task.*", NULL, handle_count, &pattern), NULL);
    expect_published("task.created", NULL);
    expect_heartbeats(2);
    expect_only_info_denied();
    expect_subscribed(bus_subscribe(bus, "other", NULL, handle_count, &mine),
                      "&evbus:events:other");
    expect_subscribed(bus_subscribe(bus, "*.created", NULL, handle_count, &mine),
                      "&evbus:events:*.created (exactly this pattern)");
    expect_published("other", "&evbus:events:other");
    expect_foreign("task.created", &pattern);
    end();
}
END_TEST

START_TEST(the_roles_of_the_manual)
{
    atomic_int jobs = 0, ordered = 0, seen = 0;
    begin("app");
    make_user("operator");
    set_user("operator", "&evbus:events:job.*");
    evbus *admin = open_as("operator", "bus.name", "admin");
    expect_subscribed(bus_subscribe(admin, "job.run", "group=g", handle_count, &jobs), NULL);
    expect_subscribed(bus_subscribe(admin, "job.*", "group=p key=type", handle_count, &ordered),
                      NULL);
    ck_assert_int_ge(evbus_group_limit(admin, "job.*", "p", 100, suite_patience(SOON)), 0);

    bus = open_as("app", "bus.name", "shop");
    expect_subscribed(bus_subscribe(bus, "job.run", "durable=d", handle_count, &seen), NULL);
    expect_published("job.run", NULL);
    expect_count(&jobs, 1, SOON);
    expect_count(&ordered, 1, SOON);
    expect_count(&seen, 1, SOON);
    expect_heartbeats(2);

    char *durables = evbus_durables_json(admin, suite_patience(SOON));
    ck_assert_msg(durables && strstr(durables, "\"d\""), "%s", evbus_last_error());
    evbus_string_free(durables);
    char *page = evbus_jobs_json(admin, "id=none", suite_patience(SOON));
    ck_assert_msg(page != NULL, "%s", evbus_last_error());
    evbus_string_free(page);
    ck_assert_msg(evbus_job_remove(admin, "job.run group=g place=1-1", suite_patience(SOON)) == 0,
                  "%s", evbus_last_error());
    char *services = evbus_services_json(admin, suite_patience(SOON));
    ck_assert_msg(services && strstr(services, "\"shop\""), "%s", evbus_last_error());
    evbus_string_free(services);
    ck_assert_int_eq(evbus_close(admin, suite_patience(SOON)), 0);
    bus_end(admin);

    admin = open_as("operator", "bus.name", "admin");
    expect_connected(admin, SOON);
    ck_assert_msg(evbus_group_delete(admin, "job.run", "g", suite_patience(SOON)) >= 0, "%s",
                  evbus_last_error());
    bus_end(admin);
    expect_nothing_denied();
    end();
}
END_TEST

START_TEST(own_prefixes)
{
    atomic_int seen = 0;
    begin("app");
    set_user("app", "resetchannels &shop:events:* &shop:inbox:* resetkeys ~shop:*");
    bus = open_as("app", "key.prefix", "shop:");
    expect_subscribed(bus_subscribe(bus, ">", NULL, handle_count, &seen), NULL);
    expect_published("a", NULL);
    expect_heartbeats(2);
    expect_nothing_denied();
    end();
}
END_TEST

/* ---- one right less ---- */

static const struct {
    const char *taken, *log[2];
    const char *exact, *pattern, *publish; /* what is named, NULL: it works */
} rows[] = {
    {"-client|setname",
     {"+client|setname; without it CLIENT LIST shows no name"},
     NULL,
     NULL,
     NULL},
    {"-ping", {"+ping; without it"}, NULL, NULL, NULL},
    {"-publish",
     {"PUBLISH refused: the user needs +publish (",
      "the user needs +publish; without it the heartbeat checks only the connection"},
     NULL,
     NULL,
     "needs +publish ("},
    {"-subscribe",
     {"refuses evbus:events:t: the user needs +subscribe",
      "the user needs +subscribe; without it the heartbeat checks only the connection"},
     "+subscribe",
     NULL,
     NULL},
    {"-psubscribe",
     {"refuses evbus:events:*: the user needs +psubscribe"},
     NULL,
     "+psubscribe",
     NULL},
    {"-unsubscribe", {"+unsubscribe; without it"}, NULL, NULL, NULL},
    {"-punsubscribe", {"+punsubscribe; without it"}, NULL, NULL, NULL},
    {"resetchannels &evbus:events:*",
     {"&evbus:inbox:*; without it the heartbeat checks only the connection"},
     NULL,
     NULL,
     NULL},
    {"resetchannels &evbus:inbox:* &evbus:events:ok*",
     {"refuses evbus:events:t: the user needs &evbus:events:t",
      "refuses evbus:events:*: the user needs &evbus:events:* (exactly this pattern)"},
     "&evbus:events:t",
     "&evbus:events:* (exactly this pattern)",
     "needs &evbus:events:t ("},
    {"resetchannels &evbus:*",
     {"refuses evbus:events:*: the user needs &evbus:events:* (exactly this pattern)"},
     NULL,
     "&evbus:events:* (exactly this pattern)",
     NULL},
};

static bool has_barrier(int i)
{
    for (int n = 0; n < 2 && rows[i].log[n]; n++)
        if (strstr(rows[i].log[n], "checks only the connection"))
            return false;
    return true;
}

/* `beats`: also waits for two heartbeats. */
static void take_away(int i, bool beats)
{
    atomic_int exact = 0, pattern = 0, ok = 0;
    make_user("app");
    set_user("app", rows[i].taken);
    logged.text[0] = '\0'; /* no bus is open */
    bus = open_as("app", "redis.db", "1");
    evbus_sub *t = bus_subscribe(bus, "t", "scope=redis", handle_count, &exact);
    evbus_sub *all = bus_subscribe(bus, ">", "scope=redis", handle_count, &pattern);
    expect_connected(bus, SOON);
    expect_subscribed(t, rows[i].exact);
    expect_subscribed(all, rows[i].pattern);
    expect_published("t", rows[i].publish);
    if (!rows[i].exact)
        expect_foreign("t", &exact);
    if (!rows[i].pattern)
        expect_foreign("t", &pattern);
    if (!rows[i].publish || rows[i].publish[6] == '&') /* other types go on */
        expect_published("ok.here", NULL);
    if (!rows[i].exact || rows[i].exact[0] == '&') {
        evbus_sub *other = bus_subscribe(bus, "ok.here", NULL, handle_count, &ok);
        expect_subscribed(other, NULL);
        expect_foreign("ok.here", &ok);
    }
    bus_unsubscribe(t);
    bus_unsubscribe(all);
    int left = atomic_load(&exact) + atomic_load(&pattern);       /* from here on none comes */
    server_publish(server, "evbus:events:t", "{\"data\":1}", 10); /* nobody's any more */
    expect_heartbeats(beats ? 2 : 0);
    for (int n = 0; n < 2 && rows[i].log[n]; n++)
        expect_logged(rows[i].log[n]);
    ck_assert_int_eq(atomic_load(&exact) + atomic_load(&pattern), left);
    if (evbus_stat(bus, "disconnects") || evbus_stat(bus, "connect_errors")) /* it holds */
        ck_abort_msg("%s broke the link: %.2000s", rows[i].taken, logged.text);
    bus_end(bus);
}

START_TEST(one_right_less)
{
    server = server_start(NULL);
    for (int i = 0; i < (int)(sizeof rows / sizeof rows[0]); i++)
        take_away(i, has_barrier(i));
    server_free(server);
}
END_TEST

START_TEST(connection_outlasts_the_ping_timeout_without_a_barrier)
{
    server = server_start(NULL);
    ping_timeout_ms = suite_stretched(300);
    for (int i = 0; i < (int)(sizeof rows / sizeof rows[0]); i++)
        if (!has_barrier(i))
            take_away(i, true);
    server_free(server);
}
END_TEST

START_TEST(no_right_to_select)
{
    begin("app");
    set_user("app", "-select");
    bus = open_as("app", "redis.db", "1");
    expect_stat(bus, "connect_errors", 2, SOON);
    ck_assert_int_eq(evbus_mode(bus), EVBUS_MODE_DEGRADED);
    expect_last_error("SELECT refused (the user needs +select)");
    set_user("app", "+select"); /* found by itself */
    expect_connected(bus, SOON);
    bus_end(bus);
    set_user("app", "-select"); /* without redis.db it is not needed */
    bus = open_as("app", "bus.name", "zero");
    expect_connected(bus, SOON);
    ck_assert_int_eq(evbus_stat(bus, "connect_errors"), 0);
    end();
}
END_TEST

/* ---- changed while the bus runs ---- */

START_TEST(a_channel_is_taken_and_granted)
{
    atomic_int seen = 0, others = 0;
    begin("app");
    bus = open_as("app", "bus.name", "live");
    evbus_sub *sub = bus_subscribe(bus, "t", "scope=redis", handle_count, &seen);
    evbus_sub *other = bus_subscribe(bus, "ok", "scope=redis", handle_count, &others);
    expect_connected(bus, SOON);
    expect_subscribed(sub, NULL);
    set_user("app", "resetchannels &evbus:inbox:* &evbus:events:ok"); /* Redis hangs up */
    expect_stat(bus, "connects", 2, SOON);
    expect_connected(bus, SOON);
    expect_subscribed(sub, "&evbus:events:t");
    expect_subscribed(other, NULL);
    expect_published("t", "&evbus:events:t");
    expect_foreign("ok", &others);
    set_user("app", "&evbus:events:t");
    expect_published("t", NULL); /* at once */
    struct wait wait = wait_for(SOON);
    while (evbus_sub_wait(sub, 0) != 0 && wait_more(&wait))
        ;
    expect_foreign("t", &seen);
    ck_assert_int_eq(evbus_stat(bus, "connects"), 2); /* the connection stayed */
    end();
}
END_TEST

START_TEST(the_inbox_is_granted)
{
    begin("app");
    ping_timeout_ms = suite_stretched(300);
    set_user("app", "resetchannels &evbus:events:* -ping");
    bus = open_as("app", "bus.name", "inbox");
    expect_logged("&evbus:inbox:*; without it");
    expect_logged("+ping; without it");
    set_user("app", "&evbus:inbox:* +ping");
    ck_assert_int_eq(evbus_reconnect(bus), 0); /* fences come again */
    server_command(server, "CONFIG RESETSTAT");
    ck_assert(until(has_run, (void *)(uintptr_t) "cmdstat_publish:", SOON));
    server_command(server, "ACL LOG RESET");
    expect_heartbeats(2);
    expect_nothing_denied();
    ck_assert_int_eq(evbus_stat(bus, "disconnects"), 0);
    end();
}
END_TEST

static void expect_login_refused(void)
{
    expect_stat(bus, "connect_errors", 1, SOON);
    expect_last_error("HELLO refused (check redis.username and redis.password)");
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    ck_assert_int_eq(bus_publish(bus, "kept", NULL), EVBUS_SENT_LOCAL | EVBUS_SENT_OUTBOX);
    ck_assert_int_eq(evbus_stat(bus, "connect_errors"), 1); /* no storm of wrong passwords */
}

static void expect_login_again(void)
{
    ck_assert_int_eq(evbus_reconnect(bus), 0);
    expect_connected(bus, SOON);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    ck_assert_int_eq(evbus_stat(bus, "acked"), 2);
    expect_last_error("\"last_error\":null");
}

START_TEST(the_password_changes)
{
    begin("app");
    bus = open_as("app", "bus.name", "password");
    expect_connected(bus, SOON);
    set_user("app", "resetpass >other");
    expect_heartbeats(2);
    expect_published("still.connected", NULL);
    ck_assert_int_eq(evbus_stat(bus, "disconnects"), 0);
    server_command(server, "CLIENT KILL USER app");
    expect_login_refused();
    set_user("app", ">secret");
    expect_login_again();
    end();
}
END_TEST

static int hand_out(char *password, size_t room, void *user)
{
    int n = atomic_fetch_add((atomic_int *)user, 1);
    return n == 0 ? -1 : snprintf(password, room, n == 1 ? "secret" : "other");
}

/* Tokens that expire: each connection has another one. */
START_TEST(the_program_has_the_password)
{
    atomic_int asked = 0;
    begin("app");
    evbus_config *config = server_config(server, NULL);
    ck_assert_int_eq(evbus_config_set(config, "redis.username", "app"), 0);
    ck_assert_int_eq(evbus_config_set(config, "redis.password", "unused"), 0);
    ck_assert_int_eq(evbus_config_set_password_source(config, hand_out, &asked), 0);
    bus = evbus_open(config);
    ck_assert_ptr_nonnull(bus);
    evbus_config_free(config);
    expect_connected(bus, SOON);
    ck_assert_int_eq(atomic_load(&asked), 2);
    set_user("app", "resetpass >other");
    server_command(server, "CLIENT KILL USER app");
    expect_stat(bus, "connects", 2, SOON);
    expect_connected(bus, SOON);
    ck_assert_int_eq(atomic_load(&asked), 3);
    end();
}
END_TEST

START_TEST(set_password_ends_the_pause_after_a_rejection)
{
    begin("app");
    bus = open_as("app", "bus.name", "rotating");
    expect_connected(bus, SOON);
    set_user("app", "resetpass >other");
    server_command(server, "CLIENT KILL USER app");
    expect_login_refused();
    ck_assert_int_eq(evbus_set_password(bus, ""), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_set_password(bus, "other"), 0);
    expect_stat(bus, "connects", 2, SOON);
    make_user("app");
    ck_assert_int_eq(evbus_set_password(bus, NULL), 0);
    server_command(server, "CLIENT KILL USER app");
    expect_stat(bus, "connects", 3, SOON);
    end();
}
END_TEST

START_TEST(the_user_is_deleted)
{
    begin("app");
    bus = open_as("app", "bus.name", "deleted");
    expect_connected(bus, SOON);
    expect_published("first", NULL);
    server_command(server, "ACL DELUSER app");
    expect_login_refused();
    make_user("app");
    expect_login_again();
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("access lists");
    suite_add(suite, "all_that_the_manual_grants", all_that_the_manual_grants, 40);
    suite_add(suite, "a_part_of_the_types", a_part_of_the_types, 40);
    suite_add(suite, "the_roles_of_the_manual", the_roles_of_the_manual, 40);
    suite_add(suite, "own_prefixes", own_prefixes, 40);
    suite_add(suite, "one_right_less", one_right_less, 90);
    suite_add_realtime(suite, "without_a_barrier",
                       connection_outlasts_the_ping_timeout_without_a_barrier, 90);
    suite_add(suite, "no_right_to_select", no_right_to_select, 40);
    suite_add(suite, "a_channel_is_taken_and_granted", a_channel_is_taken_and_granted, 40);
    suite_add_realtime(suite, "the_inbox_is_granted", the_inbox_is_granted, 40);
    suite_add(suite, "the_password_changes", the_password_changes, 40);
    suite_add(suite, "the_program_has_the_password", the_program_has_the_password, 40);
    suite_add(suite, "set_password_ends_the_pause_after_a_rejection",
              set_password_ends_the_pause_after_a_rejection, 40);
    suite_add(suite, "the_user_is_deleted", the_user_is_deleted, 40);
    return suite_run(suite, argc, argv);
}
