/* test_config_input.c - settings as people and other software write them: variables of the host
 * program, other clients' URLs, hosts with ports, and passwords in the wrong place. */
#include "base/list.h"
#include "config/config.h"
#include "harness/must.h"
#include "harness/suite.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CANARY "CANARY"

static evbus_config *config;

static void setup(void)
{
    clearenv();
    config = evbus_config_new();
}

static void teardown(void)
{
    evbus_config_free(config);
}

/* `pairs`: "NAME=value|NAME=value". Returns the first error of loading and checking. */
static int load(const char *pairs, const char *prefix)
{
    char *copy = strdup(pairs), *rest = copy;
    for (char *value; (value = strsep(&rest, "|"));) {
        const char *name = strsep(&value, "=");
        setenv(name, value, 1);
    }
    free(copy);
    int error = evbus_config_load_env(config, prefix);
    return error ? error : evb_config_check(config);
}

/* `pairs`: "key=value key=value". */
static void expect_values(const char *pairs)
{
    char *copy = strdup(pairs), *rest = copy;
    for (char *value; (value = strsep(&rest, " "));) {
        int id = evb_config_find("", strsep(&value, "="));
        ck_assert_str_eq(evb_config_text(config, (enum evb_cfg)id), value);
        if (id == EVB_CFG_REDIS_PORT)
            ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_PORT), atoi(value));
    }
    free(copy);
}

static int count_in_dump(const char *part)
{
    int count = 0;
    char *dump = evbus_config_dump(config);
    for (const char *p = dump; (p = strstr(p, part)); p++)
        count++;
    evbus_string_free(dump);
    return count;
}

/* ---- variables of the host program ---- */

static const struct {
    const char *variables, *values;
} foreign[] = {
    {"LOG_LEVEL=Information", "log.level=warning"},
    {"LOG_LEVEL=20", "log.level=warning"},
    {"POLL_INTERVAL=5", "poll.interval=2s"},
    {"EVENT_HISTORY_TTL=forever", "history.ttl=1h"},
    {"EVENT_BUS_BATCH_SIZE=0", "batch.events=100"},
    {"EVENT_BUS_BATCH_INTERVAL_MS=0.5", "batch.interval=30s"},
    {"SERVICE_NAME=a\tb|OTEL_SERVICE_NAME=shop", "bus.name=shop"},
};

START_TEST(unusable_foreign_variable_is_a_warning)
{
    size_t row = (size_t)_i / 2;
    char warning[80];
    setenv("REDIS_URL", "rediss://:pw@h", 1);
    must(!load(foreign[row].variables, _i % 2 ? "" : NULL));
    expect_values(foreign[row].values);
    expect_values("redis.host=h redis.password=pw tls.enabled=yes");
    snprintf(warning, sizeof warning, "%.*s: ", (int)strcspn(foreign[row].variables, "="),
             foreign[row].variables);
    ck_assert_int_eq(count_in_dump(warning), 1);
    clearenv();
    ck_assert_int_eq(evbus_config_load_env(config, NULL), 0);
    ck_assert_int_eq(count_in_dump(warning), 0);
}
END_TEST

static void count_line(int level, const char *line, void *user)
{
    *(int *)user += level == EVBUS_LOG_WARNING && strstr(line, "POLL_INTERVAL: \"5\" is not");
}

START_TEST(default_bus_opens_and_logs_the_warning)
{
    static int lines;
    setenv("POLL_INTERVAL", "5", 1);
    ck_assert_int_eq(evbus_set_log(NULL, EVBUS_LOG_WARNING, count_line, &lines), 0);
    evbus *bus = evbus_default();
    must(bus);
    evbus_free(bus);
    ck_assert_int_eq(lines, 1);
}
END_TEST

/* ---- addresses ---- */

static const struct {
    const char *variables, *values;
} good[] = {
    {"REDIS_URL=valkey://h:1/2", "redis.host=h redis.port=1 redis.db=2 tls.enabled=no"},
    {"REDIS_URL=valkeys://h", "redis.host=h tls.enabled=yes"},
    {"REDIS_URL=valkeys+sentinel://a,b/m", "sentinel.hosts=a,b tls.enabled=yes"},
    {"REDIS_URL=valkey-cluster://a,b", "cluster.nodes=a,b tls.enabled=no"},
    {"REDIS_URL=redis+socket:///s?virtual_host=3", "redis.path=/s redis.db=3"},
    {"REDIS_URL=\"redis://h\"", "redis.host=h"},
    {"REDIS_URL= 'redis://:p w@h' \r\n", "redis.host=h"},
    {"REDIS_URL=redis://h\xc2\xa0", "redis.host=h"},
    {"REDIS_URL=redis://h?family=0&socket_timeout=5&dialTimeout=3s&protocol=3", "redis.host=h"},
    {"REDIS_URL=redis://h?ssl=True", "tls.enabled=yes"},
    {"REDIS_URL=redis://h?tls=false", "tls.enabled=no"},
    {"REDIS_URL=redis://h?ssl=false|REDIS_TLS=yes", "tls.enabled=yes"},
    {"REDIS_URL=rediss://h?ssl_cert_reqs=CERT_REQUIRED", "tls.enabled=yes tls.verify=full"},
    {"REDIS_URL=rediss://h?ssl_ca_certs=%2Fca&ssl_certfile=/c&ssl_keyfile=/k",
     "tls.ca.file=/ca tls.cert.file=/c tls.key.file=/k"},
    {"REDIS_URL=rediss://h?ssl_ca_certs=/ca|EVBUS_REDIS_URL=redis://g", "tls.ca.file="},
    {"REDIS_URL=rediss://h|REDIS_TLS_CA=/ca|EVBUS_REDIS_URL=rediss://g", "tls.ca.file=/ca"},
    {"REDIS_URL=redis://h?username=u&password=" CANARY "%26@&db=1",
     "redis.username=u redis.password=" CANARY "&@ redis.db=1"},
    {"REDIS_URL=redis://u@h?password=" CANARY, "redis.username=u redis.password=" CANARY},
    {"REDIS_HOST=h:6380", "redis.host=h redis.port=6380"},
    {"REDIS_HOST=h:6380|REDIS_PORT=6380", "redis.host=h redis.port=6380"},
    {"REDIS_HOST=h:6380|REDIS_URL=redis://g:1", "redis.host=h redis.port=6380"},
    {"REDIS_HOST=h:6380|EVBUS_REDIS_PORT=1", "redis.host=h redis.port=1"},
    {"REDIS_HOST=h:6380|EVBUS_REDIS_HOST=g", "redis.host=g redis.port=6379"},
    {"REDIS_PORT=1|EVBUS_REDIS_HOST=g:2", "redis.host=g redis.port=2"},
    {"REDIS_HOST=[::1]:6380", "redis.host=::1 redis.port=6380"},
    {"REDIS_HOST=fe80::1%eth0", "redis.host=fe80::1%eth0 redis.port=6379"},
    {"REDIS_HOST=\"my_redis-1.example.\" |REDIS_PORT='7'",
     "redis.host=my_redis-1.example. redis.port=7"},
    {"REDIS_SENTINELS=\"a:1,b\"", "sentinel.hosts=a:1,b"},
    {"REDIS_SENTINEL_HOSTS=a,b|REDIS_SENTINEL_MASTER=m", "sentinel.hosts=a,b sentinel.master=m"},
    {"REDIS_SENTINEL_HOSTS=a|REDIS_SENTINEL_MASTER_NAME=m", "bus.mode=hybrid sentinel.master=m"},
    {"REDIS_HOST=h|REDIS_TLS_ENABLED=true", "tls.enabled=true"},
    /* These three never override another variable, and never cause an error. */
    {"REDIS_SENTINEL_HOSTS=a|REDIS_SENTINELS=b", "sentinel.hosts=b"},
    {"REDIS_SENTINEL_HOSTS=a|REDIS_HOST=h", "sentinel.hosts= redis.host=h"},
    {"REDIS_SENTINEL_HOSTS=a|REDIS_PORT=7", "sentinel.hosts= redis.port=7"},
    {"REDIS_SENTINEL_HOSTS=a|REDIS_URL=redis://h", "sentinel.hosts= redis.host=h"},
    {"REDIS_SENTINEL_HOSTS=a|REDIS_CLUSTER_NODES=n", "sentinel.hosts= cluster.nodes=n"},
    {"REDIS_SENTINEL_HOSTS=[\"a\"]|REDIS_TLS_ENABLED=maybe", "bus.mode=local-only"},
    {"REDIS_SENTINELS=a|REDIS_SENTINEL_MASTER=m|REDIS_SENTINEL_MASTER_NAME=n", "sentinel.master=m"},
    {"REDIS_SENTINEL_MASTER_NAME=m", "bus.mode=local-only"},
    {"REDIS_SENTINEL_MASTER_NAME=m|REDIS_HOST=h", "redis.host=h"},
    {"REDIS_TLS_ENABLED=false|REDIS_URL=rediss://h", "tls.enabled=yes"},
    {"REDIS_TLS_ENABLED=true|REDIS_URL=redis://h", "tls.enabled=no"},
    {"REDIS_TLS_ENABLED=true|REDIS_TLS=no", "tls.enabled=no"},
    {"REDIS_TLS_ENABLED=true|EVBUS_REDIS_PATH=/s", "tls.enabled=no"},
    {"REDIS_HOST=h|REDIS_PASSWORD=\"pw\"", "redis.password=\"pw\""},
    {"REDIS_HOST=a,b|REDIS_ENABLED=false", "bus.mode=local-only"},
};

static const struct {
    const char *variables;
    int warnings;
} masters[] = {
    {"REDIS_SENTINEL_MASTER=m", 1},
    {"REDIS_SENTINEL_MASTER=m|REDIS_URL=redis://h", 1},
    {"REDIS_SENTINEL_MASTER_NAME=m", 1},
    {"REDIS_SENTINEL_MASTER_NAME=m|REDIS_SENTINEL_HOSTS=a|REDIS_HOST=h", 1},
    {"REDIS_SENTINEL_MASTER_NAME=m|REDIS_SENTINEL_HOSTS=a", 0},
    {"REDIS_SENTINEL_MASTER=m|REDIS_SENTINELS=a|EVBUS_REDIS_HOST=h", 0},
    {"REDIS_SENTINEL_MASTER=m|REDIS_ENABLED=false", 0},
};

START_TEST(master_name_without_sentinels_is_a_warning)
{
    (void)load(masters[_i].variables, NULL);
    ck_assert_int_eq(count_in_dump("no Sentinel is used"), masters[_i].warnings);
}
END_TEST

START_TEST(url_set_later_overrides_tls_fallback)
{
    ck_assert_int_eq(load("APP_REDIS_TLS_ENABLED=yes|REDIS_TLS_ENABLED=no", "APP_"), 0);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_TLS_ENABLED), 1);
    ck_assert_int_eq(evbus_config_set(config, "redis.url", "redis://h"), 0);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_TLS_ENABLED), 0);
}
END_TEST

START_TEST(address_is_understood)
{
    must(!load(good[_i].variables, NULL));
    evbus_config *loaded = config;
    config = evb_config_copy(loaded); /* as a bus has it */
    evbus_config_free(loaded);
    expect_values(good[_i].values);
    ck_assert_int_eq(count_in_dump(CANARY), 0);
}
END_TEST

static const char *const weaker[] = {"ssl_cert_reqs=none",       "ssl_cert_reqs=CERT_OPTIONAL",
                                     "ssl_check_hostname=false", "skip_verify=true",
                                     "verifyPeer=NONE",          "rejectUnauthorized=false"};

START_TEST(url_cannot_turn_verification_off)
{
    char variable[100];
    snprintf(variable, sizeof variable, "REDIS_URL=rediss://h?%s", weaker[_i]);
    must(!load(variable, NULL));
    expect_values("tls.enabled=yes tls.verify=full");
    ck_assert_int_eq(count_in_dump("set tls.verify"), 1);
    ck_assert_int_eq(evbus_config_set(config, "tls.verify", "none"), 0);
    ck_assert_int_eq(count_in_dump("set tls.verify"), 0);
}
END_TEST

/* Going on without these would lose an address, a password or TLS, or would show a password. */
static const struct {
    const char *variables, *says;
} bad[] = {
    {"EVBUS_LOG_LEVEL=20", "is not one of"},
    {"APP_POLL_INTERVAL=5", "is not a duration"},
    {"REDIS_ENABLED=disabled", "is not one of"},
    {"REDIS_HOST=h|REDIS_TLS=required", "is not yes or no"},
    {"REDIS_URL=\"\"", "begins with redis://"},
    {"REDIS_URL=\"redis://h", "begins with redis://"},
    {"REDIS_URL=redis://h\"", "a host name"},
    {"REDIS_URL=rediss://h?ssl=false", "TLS both on and off"},
    {"REDIS_URL=redis://h?ssl=false&tls=true", "TLS both on and off"},
    {"REDIS_URL=redis://h?ssl=" CANARY, "true or false"},
    {"REDIS_URL=valkeys://h|REDIS_TLS=no", "tls.enabled says no"},
    {"REDIS_URL=redis://h?ssl=true|REDIS_TLS=no", "tls.enabled says no"},
    {"REDIS_URL=redis://h?ssl_cert_reqs=required", "TLS is off"},
    {"REDIS_URL=redis://h?ssl_cert_reqs=none", "TLS is off"},
    {"REDIS_URL=redis://h?ssl_ca_certs=/ca", "TLS is off"},
    {"REDIS_URL=rediss://h?db=1&ssl_ciphers=" CANARY, "parameter number 2"},
    {"REDIS_URL=redis://:" CANARY "@h?password=" CANARY, "password twice"},
    {"REDIS_URL=redis-sentinel://Ab3/" CANARY "=@s:26379/0", "%2F"},
    {"REDIS_URL=redis-sentinel://u:1/" CANARY "@s", "%2F"},
    {"REDIS_URL=redis-sentinel://u:p@" CANARY "/x@s", "%2F"},
    {"REDIS_URL=redis://h,password=" CANARY, "a host name"},
    {"REDIS_URL=redis-cluster://h:1,password=" CANARY, "a host name"},
    {"REDIS_URL=unix:///s,password=" CANARY, "contains a password"},
    {"REDIS_HOST=h:6380,password=" CANARY ",ssl=True", "REDIS_HOST: "},
    {"REDIS_HOST=h;pwd=" CANARY, "a host name"},
    {"REDIS_HOST=h -a " CANARY, "a host name"},
    {"REDIS_HOST=h:" CANARY, "a port must be"},
    {"REDIS_HOST=h:6379:" CANARY, "a host name"},
    {"REDIS_HOST=h:6380|REDIS_PORT=6379", "different ports"},
    {"REDIS_SENTINELS=a:1,serviceName=m,password=" CANARY, "a host name"},
    {"REDIS_CLUSTER_NODES=a:1,Password=" CANARY, "a host name"},
    {"REDIS_PORT=6380,password=" CANARY, "is not a whole number"},
    {"REDIS_PORT=u:" CANARY "@h:1", "is not a whole number"},
    {"REDIS_SSL=True,Password=" CANARY, "is not yes or no"},
    {"REDIS_PASSWORD_FILE=redis://:" CANARY "@h", "contains a password"},
    {"REDIS_SENTINEL_MASTER=m,password=" CANARY, "contains a password"},
    {"EVBUS_TLS_KEY_FILE=-----BEGIN PRIVATE KEY-----\\n" CANARY, "move it to tls.key.pem"},
};

START_TEST(bad_input_is_refused_without_showing_a_password)
{
    ck_assert_msg(load(bad[_i].variables, "APP_") == EVBUS_EINVAL, "%s", bad[_i].variables);
    ck_assert_msg(strstr(evbus_last_error(), bad[_i].says), "%s", evbus_last_error());
    ck_assert_msg(!strstr(evbus_last_error(), CANARY), "%s", evbus_last_error());
    ck_assert_int_eq(count_in_dump(CANARY), 0);
}
END_TEST

/* These are valid, so they are masked and not refused. */
static const char *const masked[] = {
    "REDIS_USERNAME=default:" CANARY,
    "EVBUS_SENTINEL_USERNAME=default:" CANARY,
    "REDIS_URL=redis://default%3A" CANARY ":@h",
    "REDIS_URL=redis://h?client_name=" CANARY,
    "LOG_LEVEL=password=" CANARY,
};

START_TEST(possible_password_is_masked)
{
    (void)load(masked[_i], NULL);
    ck_assert_ptr_null(evb_config_warning(config, EVB_WARNING_REFUSED));
    ck_assert_int_eq(count_in_dump(CANARY), 0);
}
END_TEST

static void expect_ignored(const char *key)
{
    evbus_config *copy = evb_config_copy(config); /* as a bus does */
    const char *warning = evb_config_warning(copy, EVB_WARNING_SET);
    ck_assert_msg(key ? warning && strstr(warning, key) : !warning, "%s", warning ? warning : "");
    evbus_config_free(copy);
}

START_TEST(failed_setting_is_a_warning_until_corrected)
{
    static const char *const keys[] = {"queue.size", "outbox.events", "redis.port", "queue.size"};
    for (size_t i = 0; i < EVB_COUNT(keys); i++)
        ck_assert_int_eq(evbus_config_set(config, keys[i], "many"), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_config_set(config, "outbox.events", "100"), 0);
    expect_ignored("queue.size");
    ck_assert_int_eq(evbus_config_set(config, "queue.size", "100"), 0);
    expect_ignored("redis.port");
    ck_assert_int_eq(evbus_config_set(config, "redis.port", "100"), 0);
    expect_ignored(NULL);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("config_input");
    TCase *tests = tcase_create("config_input");
    tcase_add_checked_fixture(tests, setup, teardown);
    suite_set_timeout(tests, 60);
    tcase_add_loop_test(tests, unusable_foreign_variable_is_a_warning, 0,
                        2 * (int)EVB_COUNT(foreign));
    tcase_add_test(tests, default_bus_opens_and_logs_the_warning);
    tcase_add_loop_test(tests, address_is_understood, 0, (int)EVB_COUNT(good));
    tcase_add_loop_test(tests, master_name_without_sentinels_is_a_warning, 0,
                        (int)EVB_COUNT(masters));
    tcase_add_test(tests, url_set_later_overrides_tls_fallback);
    tcase_add_loop_test(tests, url_cannot_turn_verification_off, 0, (int)EVB_COUNT(weaker));
    tcase_add_loop_test(tests, bad_input_is_refused_without_showing_a_password, 0,
                        (int)EVB_COUNT(bad));
    tcase_add_loop_test(tests, possible_password_is_masked, 0, (int)EVB_COUNT(masked));
    tcase_add_test(tests, failed_setting_is_a_warning_until_corrected);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
