/* it_advice_settings.c - the advice for the bus's and the server's settings. */
#include "fixtures/advice.h"

START_TEST(doctor_names_ignored_variables)
{
    static const char *const ignored[] = {"REDIS_SCHEME", "REDIS_DATABASE", "REDIS_PASS",
                                          "REDISHOST",    "VALKEY_URL",     "APP_REDIS_USER"};
    static char *const others[] = {"REDIS_HOST=127.0.0.1",
                                   "REDIS_DB=0",
                                   "REDIS_TLS_ENABLED=false",
                                   "APP_REDIS_DB=0",
                                   "REDIS_URI=",
                                   "REDIS_PORT=tcp://127.0.0.1:1",
                                   "REDIS_SERVICE_HOST=127.0.0.1",
                                   "REDIS_PORT_6379_TCP_ADDR=127.0.0.1",
                                   "REDIS_VERSION=7"};
    struct server *server = server_start_tcp(NULL);
    set_url("redis", server->port);
    for (size_t i = 0; i < sizeof others / sizeof *others; i++)
        putenv(others[i]);
    TOOL(0, "doctor", "-q", "--env-prefix", "APP_");
    expect_no_text(output, "is ignored");
    for (size_t i = 0; i < sizeof ignored / sizeof *ignored; i++)
        setenv(ignored[i], "canary", 1);
    TOOL(0, "doctor", "-q", "--env-prefix", "APP_");
    for (size_t i = 0; i < sizeof ignored / sizeof *ignored; i++)
        expect_text(output, ignored[i]);
    expect_text(output, "REDIS_DATABASE is ignored. If it is meant for the bus, use redis.db");
    expect_no_text(output, "canary");
    server_free(server);
}
END_TEST

START_TEST(missing_database_names_its_setting)
{
    struct server *server = start_plain(NULL);
    setenv("EVBUS_REDIS_DB", "21", 1);
    expect_bus("lower redis.db");

    setenv("EVBUS_REDIS_DB", "15", 1);
    expect_connection();
    server_free(server);
}
END_TEST

/* The user app may run neither INFO nor CONFIG. */
START_TEST(doctor_warns_of_a_full_redis)
{
    struct server *server = server_start_tcp("user app on >x ~* &* +@all -info -config");
    const char *url = text_of("redis://127.0.0.1:%d", server->port);
    const char *app = text_of("redis://app:x@127.0.0.1:%d", server->port);
    setenv("EVBUS_HISTORY_MAX_BYTES", "1MiB", 1);
    ck_assert_int_eq(server_command(server, "SETBIT cache %d 1", 8 * (40 << 20)), 0);
    char *info = server_text(server, "INFO memory");
    long long used = atoll(strstr(info, "used_memory:") + strlen("used_memory:"));
    free(info);

    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory %lld", used + used / 16), 0);
    expect_text(DOCTOR(0, "-q", "-u", url), "Redis is nearly full");
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory %lld", used - used / 16), 0);
    int status = server_command(server, "SUBSCRIBE probe") < 0; /* Redis 8.8 then refuses a bus */
    expect_text(DOCTOR(status, "-q", "-u", app), "Redis is full");
    const char *command = strstr(DOCTOR(status, "-q", "-u", url), "CONFIG SET maxmemory ");
    ck_assert_ptr_nonnull(command);

    ck_assert_int_eq(server_command(server, text_of("%.*s", (int)strcspn(command, ";"), command)),
                     0);
    expect_no_text(DOCTOR(0, "-q", "-u", url), "memory");
    expect_no_text(DOCTOR(0, "-q", "-u", app), "memory");
    expect_working(bus_with("redis.url", app, NULL));
    server_free(server);
}
END_TEST

START_TEST(doctor_advises_no_missing_command)
{
    struct server *server = start_plain("rename-command CONFIG \"\"\nmaxmemory-policy allkeys-lru");
    expect_doctor("In your provider's settings, set appendonly yes. If only redis.conf is changed");
    expect_doctor("provider's settings or in redis.conf, set maxmemory-policy noeviction");
    server_free(server);
}
END_TEST

START_TEST(doctor_tries_the_bus_after_a_missing_command)
{
    struct server *server = server_start_tcp("rename-command PSUBSCRIBE \"\"");
    const char *report = DOCTOR(1, "-p", text_of("%d", server->port));
    expect_text(report, "does not have psubscribe");
    expect_text(report, "\nbus ");
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("advice_settings");
    suite_add(suite, NULL, doctor_names_ignored_variables, 120);
    suite_add(suite, NULL, missing_database_names_its_setting, 120);
    suite_add(suite, NULL, doctor_warns_of_a_full_redis, 120);
    suite_add(suite, NULL, doctor_advises_no_missing_command, 120);
    suite_add(suite, NULL, doctor_tries_the_bus_after_a_missing_command, 120);
    return suite_run(suite, argc, argv);
}
