/* it_advice_login.c - the advice for refused logins and missing permissions. */
#include "harness/must.h"
#include "fixtures/advice.h"
#include "harness/cluster.h"
#include "harness/log.h"

START_TEST(port_variable_redirects_the_password)
{
    struct server *meant = server_start_tcp("requirepass x");
    struct server *other = server_start_tcp("requirepass x");
    const char *url = text_of("redis://:x@127.0.0.1:%d", meant->port);
    setenv("REDIS_URL", url, 1);
    setenv("REDIS_PORT", text_of("%d", other->port), 1);
    ck_assert_ptr_null(evbus_open_env(NULL, NULL));
    expect_text(evbus_last_error(), "REDIS_PORT sends the password of REDIS_URL");
    expect_text(DOCTOR(1, "-q"), "REDIS_PORT sends the password of REDIS_URL");

    server_free(other);
    if (_i)
        unsetenv("REDIS_PORT");
    else
        setenv("EVBUS_REDIS_URL", url, 1);
    expect_working(evbus_open_env(NULL, NULL));
    expect_text(DOCTOR(0, "order.paid"), "connected");
    server_free(meant);
}
END_TEST

START_TEST(url_replaces_the_user_of_a_file)
{
    struct server *server = server_start_tcp("user app on >x ~* &* +@all\nrequirepass other");
    const char *password =
        _i ? text_of("password.file = %s", write_file("p", "x")) : "password = x";
    const char *path = write_file("shop.conf", text_of("redis.username = app\nredis.%s", password));
    const char *url = text_of("redis://127.0.0.1:%d", server->port);
    expect_text(DOCTOR(4, "-u", url, "--config", path), "URL from the command line replaces");
    setenv("EVBUS_REDIS_URL", url, 1);
    expect_advice(evbus_open_env(path, "log.stderr=no"), "URL from EVBUS_REDIS_URL replaced");
    expect_text(DOCTOR(4, "--config", path), "URL from EVBUS_REDIS_URL replaces");

    evbus *stranger = evbus_open_env(path, "log.stderr=no redis.username=bob");
    expect_no_text(expect_advice(stranger, "HELLO refused"), "URL");
    expect_no_text(DOCTOR(4, "--config", path, "--user", "bob"), "URL from");

    setenv("EVBUS_REDIS_URL", text_of("redis://app:x@127.0.0.1:%d", server->port), 1);
    expect_working(evbus_open_env(path, NULL));
    unsetenv("EVBUS_REDIS_URL");
    expect_working(
        evbus_open_env(path, text_of("redis.host=127.0.0.1 redis.port=%d", server->port)));
    server_free(server);
}
END_TEST

START_TEST(stray_characters_are_described)
{
    static const char *const rows[][2] = {
        {PASSWORD "\n", "password begins or ends with a line break"},
        {" " PASSWORD, "password begins or ends with white space"},
        {"'" PASSWORD "'", "password begins or ends with a quote"}};
    struct server *server = start_plain("requirepass " PASSWORD);
    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        setenv("EVBUS_REDIS_PASSWORD", rows[i][0], 1);
        expect_both(rows[i][1]);
    }

    setenv("EVBUS_REDIS_PASSWORD", "inner space", 1);
    expect_bus("refused (check redis.username");
    setenv("EVBUS_REDIS_PASSWORD", PASSWORD, 1);
    expect_connection();
    setenv("EVBUS_REDIS_USERNAME", "default ", 1);
    expect_both("user name begins or ends with white space");
    server_free(server);
}
END_TEST

static int supply_password(char *out, size_t room, void *password)
{
    return snprintf(out, room, "%s", (const char *)password);
}

START_TEST(stray_characters_from_a_function_are_described)
{
    struct server *server = start_plain("requirepass " PASSWORD);
    evbus_config *config = server_config(server, NULL);
    evbus_config_set_password_source(config, supply_password, PASSWORD "\r");

    expect_advice(evbus_open(config), "ends with a line break");
    evbus_config_free(config);
    server_free(server);
}
END_TEST

START_TEST(stray_characters_for_a_sentinel_are_described)
{
    program_set_patience();
    struct server *server = server_plan(true, "requirepass " PASSWORD);
    server->sentinel = true;
    server_run(server);

    char hosts[32];
    snprintf(hosts, sizeof hosts, "127.0.0.1:%d", server->port);
    setenv("EVBUS_SENTINEL_HOSTS", hosts, 1);
    setenv("EVBUS_SENTINEL_PASSWORD", PASSWORD "\n", 1);
    expect_both("password begins or ends with a line break");
    server_free(server);
}
END_TEST

START_TEST(doctor_tries_the_blank_lines_of_a_password_file)
{
    char path[200];
    struct server *server = server_start_tcp(NULL);
    snprintf(path, sizeof path, "%s/password", server->folder);
    FILE *file = fopen(path, "we");
    fputs("secret\n\n", file);
    fclose(file);
    setenv("EVBUS_REDIS_PASSWORD_FILE", path, 1);
    set_url("redis", server->port);
    static const char *const rules[] = {">secret", ">secret\n", ">other"};
    for (int i = 0; i < 3; i++) {
        ck_assert_int_eq(
            server_command(server, "ACL SETUSER app on ~* &* +@all resetpass %s", rules[i]), 0);
        TOOL(i < 2 ? 0 : REFUSED, "doctor", "-q", "--user", "app");
    }
    expect_text(output, path);
    evbus *bus =
        bus_with("redis.url", target, "redis.username", "app", "redis.password.file", path, NULL);
    expect_stat(bus, "connect_errors", 1, SOON);
    expect_text(read_health(bus), path);
    bus_end(bus);
    unsetenv("EVBUS_REDIS_PASSWORD_FILE");
    server_free(server);
}
END_TEST

START_TEST(group_without_the_inbox_channel)
{
    if (server_is_redis_6()) {
        suite_skip("scripts can check permissions since Redis 7.0");
        return;
    }
    atomic_int handled = 0;
    struct server *server = server_start_tcp("user worker on >x ~* +@all &evbus:events:*");
    const char *url = text_of("redis://worker:x@127.0.0.1:%d", server->port);
    evbus *bus = bus_with("redis.url", url, "redis.ping.interval", "200ms", NULL);
    evbus_sub *sub = bus_subscribe(bus, "order.paid", "group=mail", handle_count, &handled);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), EVBUS_EDENIED);
    expect_text(evbus_last_error(), "needs +publish and &evbus:inbox:groups");
    const char *report = DOCTOR(0, "-q", "-u", url);
    expect_text(report, "consumer groups do not work");
    expect_text(report, "ACL SETUSER worker &evbus:inbox:*");

    const char *rules = _i ? "&evbus:inbox:*" : "+publish &evbus:inbox:groups";
    ck_assert_int_eq(server_command(server, text_of("ACL SETUSER worker %s", rules)), 0);
    struct wait wait = wait_for(SOON);
    while (evbus_sub_wait(sub, suite_patience(SOON)) != 0)
        must(wait_more(&wait));
    expect_working(bus_with("redis.url", url, NULL));
    expect_count(&handled, 1, SOON);
    bus_end(bus);
    server_free(server);
}
END_TEST

static const struct {
    bool is_sharded;
    const char *key, *value, *type, *unused; /* `unused`: ACL rules */
} setups[] = {
    {true, "cluster.patterns", "yes", "order.*",
     "-publish -subscribe -psubscribe -unsubscribe -punsubscribe -pubsub|numsub -client|tracking"},
    {false, "history.enabled", "no", "order.paid", "-client|tracking"},
    {false, "history.enabled", "yes", "order.paid", "-psubscribe -punsubscribe"},
};

/* Redis's ACL LOG shows that the bus agrees. */
START_TEST(doctor_demands_no_unused_command)
{
    if (setups[_i].is_sharded && server_is_redis_6()) {
        suite_skip("sharding needs Redis 7.0");
        return;
    }
    struct cluster cluster = {0};
    if (setups[_i].is_sharded)
        cluster_start(&cluster, 1, false);
    struct server *server = cluster.nodes ? cluster.node[0] : server_start_tcp(NULL);
    const char *url =
        text_of("redis%s://app:x@127.0.0.1:%d", cluster.nodes ? "-cluster" : "", server->port);
    const char *user = text_of("ACL SETUSER app on >x ~* &* +@all %s", setups[_i].unused);
    ck_assert_int_eq(server_command(server, user), 0);

    atomic_int handled = 0;
    evbus *bus = bus_with("redis.url", url, setups[_i].key, setups[_i].value, NULL);
    evbus_sub *sub = bus_subscribe(bus, setups[_i].type, NULL, handle_count, &handled);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), 0);
    expect_working(bus_with("redis.url", url, setups[_i].key, setups[_i].value, NULL));
    expect_count(&handled, 1, SOON);
    bus_unsubscribe(sub);
    expect_working(bus);
    char *denials = server_text(server, "ACL LOG");
    ck_assert_str_eq(denials, "");
    free(denials);

    const char *setting = text_of("%s=%s", setups[_i].key, setups[_i].value);
    expect_no_text(DOCTOR(0, "-q", "-u", url, "-X", setting, setups[_i].type), "permissions");
    if (cluster.nodes)
        cluster_free(&cluster);
    else
        server_free(server);
}
END_TEST

/* The user app may use only database 1. NULL: the test is skipped. */
static struct server *start_with_one_database(void)
{
    struct server *server = server_start_tcp("user app on >x ~* &* +@all");
    if (server_command(server, "ACL SETUSER app db=1") < 0) {
        suite_skip("only Valkey 9.1 and later limit a user to databases");
        server_free(server);
        return NULL;
    }
    setenv("EVBUS_REDIS_URL", text_of("redis://app:x@127.0.0.1:%d", server->port), 1);
    return server;
}

START_TEST(doctor_checks_permissions_in_the_selected_database)
{
    struct server *server = start_with_one_database();
    if (!server)
        return;
    setenv("EVBUS_REDIS_DB", "1", 1);
    expect_no_text(DOCTOR(0, "-q"), "the user app");

    ck_assert_int_eq(server_command(server, "ACL SETUSER app -select"), 0);
    expect_bus("the user needs +select");
    expect_text(DOCTOR(REFUSED, "-q"), "ACL SETUSER app +select");
    expect_no_text(output, "redis.db");
    expect_no_text(output, "+eval");
    server_free(server);
}
END_TEST

/* A bus does not select database 0, so it connects, and is denied only the commands with keys. */
START_TEST(denied_database_is_named)
{
    struct server *server = start_with_one_database();
    if (!server)
        return;
    bool is_selected = _i % 2;
    const char *number = is_selected ? "2" : "0";
    setenv("EVBUS_REDIS_DB", number, 1);
    if (_i >= 2) /* without ACL DRYRUN, the doctor runs the commands */
        ck_assert_int_eq(server_command(server, "ACL SETUSER app -acl"), 0);

    expect_text(DOCTOR(REFUSED, "-q"), text_of("the user app may not use database %s", number));
    expect_text(output,
                is_selected ? "events do not reach other processes" : "the history, groups");
    expect_text(output, "Set redis.db");
    expect_no_text(output, "ACL SETUSER");
    expect_no_text(DOCTOR(REFUSED, "order.paid"), "may run all");

    log_clear();
    log_watch(NULL);
    evbus *bus = evbus_open_env(NULL, NULL);
    if (is_selected) {
        EXPECT_SOON(log_count("SELECT refused", "redis.db") > 0);
    } else {
        EXPECT_SOON(log_count("no history", "redis.db") > 0);
        EXPECT_SOON(log_count("which types have groups", "redis.db") > 0);
    }
    ck_assert_int_eq(log_count("needs +"), 0);
    bus_end(bus);
    server_free(server);
}
END_TEST

static void expect_database_error(bool has_failed)
{
    ck_assert(has_failed);
    ck_assert_int_eq(evbus_last_code(), EVBUS_EDENIED);
    expect_text(evbus_last_error(), "redis.db");
    expect_no_text(evbus_last_error(), "needs +");
}

START_TEST(calls_name_the_denied_database)
{
    struct server *server = start_with_one_database();
    if (!server)
        return;
    int timeout_ms = suite_patience(20000);
    evbus *bus = evbus_open_env(NULL, "log.stderr=no");
    ck_assert_int_eq(evbus_wait_connected(bus, timeout_ms), 0);
    expect_database_error(!evbus_groups_json(bus, NULL, timeout_ms));
    expect_database_error(!evbus_history(bus, "source=redis", timeout_ms));
    expect_database_error(evbus_claim(bus, "order", 1000, timeout_ms) < 0);
    bus_end(bus);
    server_free(server);
}
END_TEST

START_TEST(denied_database_is_a_warning_without_history)
{
    struct server *server = start_with_one_database();
    if (!server)
        return;
    setenv("EVBUS_HISTORY_ENABLED", "no", 1);
    expect_working(evbus_open_env(NULL, "log.stderr=no"));
    expect_text(DOCTOR(0, "-q"), "the user app may not use database 0");
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("advice_login");
    suite_add_loop(suite, NULL, port_variable_redirects_the_password, 120, 2);
    suite_add_loop(suite, NULL, url_replaces_the_user_of_a_file, 120, 2);
    suite_add(suite, NULL, stray_characters_are_described, 120);
    suite_add(suite, NULL, stray_characters_from_a_function_are_described, 120);
    suite_add(suite, NULL, stray_characters_for_a_sentinel_are_described, 120);
    suite_add(suite, NULL, doctor_tries_the_blank_lines_of_a_password_file, 120);
    suite_add_loop(suite, NULL, group_without_the_inbox_channel, 120, 2);
    suite_add_loop(suite, NULL, doctor_demands_no_unused_command, 120, EVB_COUNT(setups));
    suite_add(suite, NULL, doctor_checks_permissions_in_the_selected_database, 120);
    suite_add_loop(suite, NULL, denied_database_is_named, 120, 4);
    suite_add(suite, NULL, calls_name_the_denied_database, 120);
    suite_add(suite, NULL, denied_database_is_a_warning_without_history, 120);
    return suite_run(suite, argc, argv);
}
