/* test_config_load.c - environment, files, and which source wins, in whatever order they are read.
 */
#include "base/list.h"
#include "config/config.h"
#include "harness/check.h"
#include <ctype.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define CANARY "s3cr3t-CANARY"

static evbus_config *config;
static char path[40];

static void setup(void)
{
    strcpy(path, "/tmp/evbus-test-XXXXXX");
    int fd = mkstemp(path);
    ck_assert_int_ge(fd, 0);
    close(fd);
    clearenv();
    config = evbus_config_new();
    ck_assert_ptr_nonnull(config);
}

static void teardown(void)
{
    evbus_config_free(config);
    unlink(path);
}

static void file_write(const char *text, size_t length)
{
    FILE *file = fopen(path, "w");
    ck_assert_ptr_nonnull(file);
    ck_assert_uint_eq(fwrite(text, 1, length, file), length);
    ck_assert_int_eq(fclose(file), 0);
}

/* What the dump says behind the '#' of a key's line. */
static const char *origin(const char *key)
{
    static char found[300];
    char *dump = evbus_config_dump(config), *line;

    found[0] = '\0';
    for (line = strtok(dump, "\n"); line; line = strtok(NULL, "\n"))
        if (strncmp(line, key, strlen(key)) == 0 && line[strlen(key)] == ' ')
            snprintf(found, sizeof found, "%s", strstr(line, "  # ") + 4);
    evbus_string_free(dump);
    return found;
}

static const struct {
    const char *name, *value, *key, *want; /* want NULL: nothing was set */
} env[] = {
    {"EVBUS_REDIS_HOST", "h", "redis.host", "h"},
    {"EVBUS_REDIS_CONNECT_TIMEOUT", "1s", "redis.connect.timeout", "1s"},
    {"EVBUS_KEY_PREFIX", "", "key.prefix", ""},
    {"EVBUS_REDIS_URL", "redis://:pw@h", "redis.password", "****"},
    {"EVBUS_KEY_PREFIX", "shop#1:", "key.prefix", "shop#1:"},
    {"EVBUS_BUS_NAME", "worker #1", "bus.name", "worker #1"},
    {"EVBUS_HEALTH_REQUIRE_REDIS", "yes", "health.require.redis", "yes"},
    {"EVBUS_REDIS_HOST", "", "redis.host", NULL},
    {"EVBUS_NOTHING", "x", "redis.host", NULL},
    {"APP_REDIS_HOST", "h", "redis.host", "h"},
    {"APP_REDIS_PORT", "7000", "redis.port", "7000"},
    {"APP_REDIS_DB", "3", "redis.db", "3"},
    {"APP_REDIS_PASSWORD", "", "redis.password", NULL},
    {"APP_REDIS_POOL_SIZE", "10", "redis.pool.size", "10"},
    {"APP_REDIS_MAX_RETRIES", "3", "redis.max.retries", "3"},
    {"APP_REDIS_ENABLED", "false", "bus.mode", "local-only"},
    {"APP_SERVICE_NAME", "me", "bus.name", "me"},
    {"APP_BUS_NAME", "me", "bus.name", "me"},
    {"APP_LOG_LEVEL", "warn", "log.level", "warning"},
    {"REDIS_URL", "redis://h:7", "redis.port", "7"},
    {"REDIS_HOST", "h", "redis.host", "h"},
    {"REDIS_PORT", "7", "redis.port", "7"},
    {"REDIS_PORT", "tcp://10.0.0.1:6379", "redis.port", NULL},
    {"REDIS_DB", "7", "redis.db", "7"},
    {"REDIS_DB", "", "redis.db", NULL},
    {"REDIS_USERNAME", "u", "redis.username", "u"},
    {"REDIS_PASSWORD", "pw", "redis.password", "****"},
    {"REDIS_PASSWORD", "", "redis.password", NULL},
    {"REDISCLI_AUTH", "pw", "redis.password", "****"},
    {"REDIS_SSL", "false", "tls.enabled", "false"},
    {"REDIS_TLS", "0", "tls.enabled", "0"},
    {"ENABLE_REDIS_EVENTS", "true", "bus.mode", "hybrid"},
    {"ENABLE_REDIS_EVENTS", "false", "bus.mode", "local-only"},
    {"REDIS_ENABLED", "1", "bus.mode", "hybrid"},
    {"SERVICE_NAME", "me", "bus.name", "me"},
    {"OTEL_SERVICE_NAME", "me", "bus.name", "me"},
    {"EVENT_CHANNEL_PREFIX", "", "channel.prefix", ""},
    {"EVENT_CHANNEL_PREFIX", "events:", "channel.prefix", "events:"},
    {"EVENT_HISTORY_TTL", "3600", "history.ttl", "3600s"}, /* seconds there */
    {"EVENT_HISTORY_TTL", "90m", "history.ttl", "90m"},
    {"EVENT_HISTORY_TTL", "", "history.ttl", NULL},
    {"APP_EVENT_HISTORY_TTL", "60", "history.ttl", "60s"},
    {"EVENT_BUS_BATCH_SIZE", "50", "batch.events", "50"},
    {"EVENT_BUS_BATCH_INTERVAL_MS", "30000", "batch.interval", "30000ms"}, /* milliseconds there */
    {"EVENT_BUS_BATCH_INTERVAL_MS", "2s", "batch.interval", "2s"},
    {"APP_EVENT_BUS_BATCH_INTERVAL_MS", "10", "batch.interval", "10ms"},
    {"LOG_LEVEL", "DEBUG", "log.level", "debug"},
    {"LOG_LEVEL", "trace", "log.level", "debug"},
    {"REDIS_POOL_SIZE", "10", "redis.pool.size", NULL},
    {"BUS_NAME", "me", "bus.name", NULL},
    {"redis.host", "h", "redis.host", NULL},
};

START_TEST(env_names)
{
    setenv(env[_i].name, env[_i].value, 1);
    ck_assert_msg(evbus_config_load_env(config, "APP_") == 0, "%s", evbus_last_error());
    ck_assert_str_eq(origin(env[_i].key), env[_i].want ? env[_i].name : "default");
    if (env[_i].want)
        ck_assert_str_eq(evbus_config_get(config, env[_i].key), env[_i].want);
}
END_TEST

START_TEST(env_first_alias_wins)
{
    setenv("SERVICE_NAME", "a", 1);
    setenv("OTEL_SERVICE_NAME", "b", 1);
    setenv("REDIS_PASSWORD", "", 1);
    setenv("REDISCLI_AUTH", "pw", 1);
    ck_assert_int_eq(evbus_config_load_env(config, NULL), 0);
    ck_assert_str_eq(evbus_config_get(config, "bus.name"), "a");
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_PASSWORD), "pw");
    ck_assert_str_eq(origin("redis.password"), "REDISCLI_AUTH");
}
END_TEST

START_TEST(env_prefix_is_checked)
{
    char prefix[4000];
    memset(prefix, 'A', sizeof prefix - 1);
    prefix[sizeof prefix - 1] = '\0';
    ck_assert_int_eq(evbus_config_load_env(config, prefix), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_config_load_env(config, "a=b"), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_config_load_env(config, "%s%s"), EVBUS_EINVAL);
    prefix[64] = '\0';
    ck_assert_int_eq(evbus_config_load_env(config, prefix), 0);
    ck_assert_int_eq(evbus_config_load_env(config, ""), 0);
    ck_assert_int_eq(evbus_config_load_env(NULL, ""), EVBUS_EINVAL);
    ck_assert_str_eq(evbus_last_error(), "evbus_config_load_env: config is NULL");
}
END_TEST

static const struct {
    const char *name, *value;
    int error;
    const char *sentence;
} bad_env[] = {
    {"REDIS_PORT", "x", EVBUS_EINVAL, "REDIS_PORT: \"x\" is not a whole number from 1 to 65535"},
    {"APP_REDIS_PORT", "0", EVBUS_EINVAL,
     "APP_REDIS_PORT: \"0\" is not a whole number from 1 to 65535"},
    {"EVBUS_OUTBOX_AGE", "5", EVBUS_EINVAL,
     "EVBUS_OUTBOX_AGE: \"5\" is not a duration from 0 to 30d, such as 500ms or 2s"},
    {"EVBUS_HISTORY_TTL", "2000", EVBUS_EINVAL, "EVBUS_HISTORY_TTL: \"2000\" is not a duration"},
    {"APP_EVENT_BUS_BATCH_SIZE", "0", EVBUS_EINVAL,
     "APP_EVENT_BUS_BATCH_SIZE: \"0\" is not a whole number from 1 to 100000"},
    {"APP_EVENT_BUS_BATCH_INTERVAL_MS", "0", EVBUS_EINVAL,
     "APP_EVENT_BUS_BATCH_INTERVAL_MS: \"0ms\" is not a duration"},
    {"EVBUS_BATCH_INTERVAL", "30000", EVBUS_EINVAL, "EVBUS_BATCH_INTERVAL: \"30000\" is not a"},
    {"APP_EVENT_HISTORY_TTL", "0", EVBUS_EINVAL, "APP_EVENT_HISTORY_TTL: \"0s\" is not a duration"},
    {"APP_EVENT_HISTORY_TTL", "123456789012345678901", EVBUS_EINVAL,
     "APP_EVENT_HISTORY_TTL: \"1234"},
    {"REDIS_URL", "redis://:" CANARY "@h:x", EVBUS_EINVAL, "REDIS_URL: the URL's port must be"},
    {"REDIS_URL", "rediss://:" CANARY "@h:x", EVBUS_EINVAL, "REDIS_URL: the URL's port must be"},
    {"REDIS_SSL", "required", EVBUS_EINVAL, "REDIS_SSL: \"required\" is not yes or no"},
    {"EVBUS_TLS_VERIFY", "no", EVBUS_EINVAL, "EVBUS_TLS_VERIFY: \"no\" is not one of full|ca|none"},
    {"ENABLE_REDIS_EVENTS", "perhaps", EVBUS_EINVAL, "ENABLE_REDIS_EVENTS: \"perhaps\" is not"},
    {"EVBUS_KEY_PREFIX", "shop # prod", EVBUS_EINVAL, "EVBUS_KEY_PREFIX: holds a comment"},
    {"EVBUS_KEY_PREFIX", "# prod", EVBUS_EINVAL, "EVBUS_KEY_PREFIX: holds a comment"},
    {"APP_OUTBOX_FILE", "/a\t#b", EVBUS_EINVAL, "APP_OUTBOX_FILE: holds a comment"},
    {"REDIS_HOST", "a\nb", EVBUS_EINVAL, "REDIS_HOST: holds a control character"},
};

START_TEST(env_errors)
{
    setenv("EVBUS_BUS_NAME", "good", 1);
    setenv("REDIS_PASSWORD", CANARY, 1);
    setenv(bad_env[_i].name, bad_env[_i].value, 1);
    ck_assert_int_eq(evbus_config_load_env(config, "APP_"), bad_env[_i].error);
    ck_assert_msg(strncmp(evbus_last_error(), bad_env[_i].sentence, strlen(bad_env[_i].sentence)) ==
                      0,
                  "%s", evbus_last_error());
    ck_assert_ptr_null(strstr(evbus_last_error(), "CANARY"));
    for (int i = 0; i < EVB_CFG_COUNT; i++)
        ck_assert(!evb_config_is_set(config, (enum evb_cfg)i));
}
END_TEST

START_TEST(what_is_outranked_is_not_looked_at)
{
    setenv("REDIS_PORT", "x", 1);
    setenv("EVBUS_REDIS_PORT", "7", 1);
    setenv("REDIS_SSL", "true", 1);
    setenv("EVBUS_TLS_ENABLED", "no", 1);
    setenv("REDIS_URL", "rediss://h:x", 1);
    ck_assert_int_eq(evbus_config_load_env(config, NULL), EVBUS_EINVAL);
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "REDIS_URL: "));
    setenv("EVBUS_REDIS_URL", "redis://h", 1);
    ck_assert_int_eq(evbus_config_load_env(config, NULL), 0);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_TLS_ENABLED), 0);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_PORT), 7);
}
END_TEST

START_TEST(no_does_not_hide_yes)
{
    setenv("REDIS_SSL", "false", 1);
    setenv("REDIS_TLS", "true", 1);
    ck_assert_int_eq(evbus_config_load_env(config, NULL), 0);
    ck_assert_str_eq(origin("tls.enabled"), "REDIS_TLS");
    setenv("REDIS_SSL", "true", 1);
    setenv("REDIS_TLS", "false", 1);
    ck_assert_int_eq(evbus_config_load_env(config, NULL), 0);
    ck_assert_str_eq(origin("tls.enabled"), "REDIS_SSL");
    setenv("APP_REDIS_TLS", "false", 1);
    ck_assert_int_eq(evbus_config_load_env(config, "APP_"), 0);
    ck_assert_str_eq(origin("tls.enabled"), "APP_REDIS_TLS");
}
END_TEST

static const char file_text[] = "\xef\xbb\xbf# comment\n"
                                "\n"
                                "  redis.host = h   # the host\r\n"
                                "redis.port=7000\n"
                                "\tredis.password = 'it''s # \"x\" '  # comment\n"
                                "bus.name = a#b c\n"
                                "key.prefix =\n"
                                "channel.prefix = '' # none\n"
                                "redis.username = # nobody\n"
                                "log.level = info\n"
                                "log.level = debug";

START_TEST(file_forms)
{
    char line[64];
    file_write(file_text, sizeof file_text - 1);
    ck_assert_msg(evbus_config_load_file(config, path) == 0, "%s", evbus_last_error());
    ck_assert_str_eq(evbus_config_get(config, "redis.host"), "h");
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_PORT), 7000);
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_PASSWORD), "it's # \"x\" ");
    ck_assert_str_eq(evbus_config_get(config, "bus.name"), "a#b c");
    ck_assert_str_eq(evbus_config_get(config, "key.prefix"), "");
    ck_assert_str_eq(evbus_config_get(config, "channel.prefix"), "");
    ck_assert_str_eq(evbus_config_get(config, "redis.username"), "");
    ck_assert_str_eq(evbus_config_get(config, "log.level"), "debug");
    snprintf(line, sizeof line, "%s:3", path);
    ck_assert_str_eq(origin("redis.host"), line);
}
END_TEST

static const struct {
    const char *text; /* its second line is the bad one */
    int error;
    const char *says;
} bad_file[] = {
    {"\nredis.hots = h\n", EVBUS_EINVAL, "setting \"redis.hots\" is unknown; the nearest is"},
    {"\nEVBUS_REDIS_PASSWORD=" CANARY "\n", EVBUS_EINVAL, "an environment file"},
    {"\nexport EVBUS_WORKERS=4\n", EVBUS_EINVAL, "an environment file"},
    {"\nredis.port = x\n", EVBUS_EINVAL, "redis.port: \"x\" is not a whole number"},
    {"\nredis.port =\n", EVBUS_EINVAL, "redis.port: \"\" is not a whole number"},
    {"\n" CANARY "\n", EVBUS_EINVAL, "a line is key = value"},
    {"\n= " CANARY "\n", EVBUS_EINVAL, "setting \"\" is unknown"},
    {"\nredis.password = '" CANARY "\n", EVBUS_EINVAL, "redis.password: a quoted value"},
    {"\nredis.password = '" CANARY "' x\n", EVBUS_EINVAL, "redis.password: a quoted value"},
    {"\nredis.password = '" CANARY "''\n", EVBUS_EINVAL, "redis.password: a quoted value"},
    {"\nredis.url = redis://:" CANARY "@h:x\n", EVBUS_EINVAL, "redis.url: the URL's port"},
    {"\nredis.url = rediss://:" CANARY "@h:x\n", EVBUS_EINVAL, "redis.url: the URL's port"},
    {"\ntls.enabled = maybe", EVBUS_EINVAL, "tls.enabled: \"maybe\" is not"},
};

START_TEST(file_errors)
{
    char text[300];
    snprintf(text, sizeof text, "redis.host = changed%s", bad_file[_i].text);
    file_write(text, strlen(text));
    ck_assert_int_eq(evbus_config_load_file(config, path), bad_file[_i].error);
    ck_assert_msg(strncmp(evbus_last_error(), path, strlen(path)) == 0, "%s", evbus_last_error());
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), ":2: "));
    ck_assert_msg(strstr(evbus_last_error(), bad_file[_i].says) != NULL, "%s", evbus_last_error());
    ck_assert_ptr_null(strstr(evbus_last_error(), "CANARY"));
    ck_assert(!evb_config_is_set(config, EVB_CFG_REDIS_HOST));
}
END_TEST

/* ---- the same settings as editors save them ---- */

/* Writes `text`, which is ASCII and U+00E4, in UTF-16. */
static void file_write_utf16(const char *text, bool mark, bool big)
{
    char wide[1000];
    size_t length = 0;

    for (const char *p = mark ? "\xff" : text; *p; p = *p == '\xff' ? text : p + 1) {
        unsigned c = *p == '\xff' ? 0xfeff : *p == '\xc3' ? 0xe4 : (unsigned char)*p;
        p += c == 0xe4;
        wide[length + big] = (char)(c & 0xff);
        wide[length + !big] = (char)(c >> 8);
        length += 2;
    }
    file_write(wide, length);
}

static void expect_clean(void)
{
    ck_assert_msg(evbus_config_load_file(config, path) == 0, "%s", evbus_last_error());
    ck_assert_str_eq(evbus_config_get(config, "bus.name"), "K\u00e4se 1");
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_PORT), 6380);
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_HOST), "h");
    ck_assert_str_eq(origin("redis.port") + strlen(path), ":3");
}

static const char *const saved[] = {
    "# x\nbus.name = K\u00e4se 1\nredis.port = 6380\nredis.host = h # x\n",
    "\xef\xbb\xbf# x\r\nbus.name = K\u00e4se 1\r\nredis.port = 6380\r\nredis.host = h # x",
    "# x\rbus.name = K\u00e4se 1\rredis.port = 6380\rredis.host = h # x\r",
    "# x\r\nbus.name = K\u00e4se 1\nredis.port = 6380\rredis.host = h # x\r\r\n",
    ("\n\u00a0bus.name\u00a0=\u00a0K\u00e4se 1\u00a0 \nredis.port = 6380\u00a0\n"
     "redis.host = h\u00a0# x\n"),
    "\nBUS.NAME = K\u00e4se 1\nRedis.Port = 6380\nREDIS.host = h\n",
    "\nbus.name = K\u00e4se 1\nredis.port = \"6380\" # x\nredis.host = \"h\"\n",
    "\nbus.name = 'K\u00e4se 1'\nredis.port = '6380'\nredis.url = \"redis://h\"\n",
};

START_TEST(file_saved_as_text)
{
    file_write(saved[_i], strlen(saved[_i]));
    expect_clean();
}
END_TEST

START_TEST(file_saved_as_utf16)
{
    file_write_utf16(saved[2 + _i / 4], _i & 1, _i & 2);
    expect_clean();
}
END_TEST

#define BYTES(text) text, sizeof text - 1
static const struct {
    const char *text;
    size_t length;
    const char *says;
} doubtful[] = {
    {BYTES("\nbus.name = K\xe4se"), ":2: bus.name: is not in UTF-8 but, perhaps, in Windows-1252"},
    {BYTES("\nbus.name = 'K\xe4se'"), ":2: bus.name: is not in UTF-8"},
    {BYTES("\nredis.password = K\xe4se"), "or quote the value to keep its bytes"},
    {BYTES("\xff\xfe\0\xd8x\0"),
     ": begins as UTF-16 but is invalid, or iconv(3) cannot convert it; save it in UTF-8"},
    {BYTES("\xff\xfe\0\0x\0\0\0"), ": begins as UTF-16"},
    {BYTES("x\0y"), ": begins as UTF-16"},
    {BYTES("xy\0"), ": holds a NUL byte; save it as text in UTF-8"},
};

START_TEST(file_saved_in_doubt)
{
    file_write(doubtful[_i].text, doubtful[_i].length);
    ck_assert_int_eq(evbus_config_load_file(config, path), EVBUS_EINVAL);
    ck_assert_msg(strstr(evbus_last_error(), doubtful[_i].says) != NULL, "%s", evbus_last_error());
    ck_assert_ptr_null(strstr(evbus_last_error(), "CANARY"));
}
END_TEST

START_TEST(file_keeps_what_is_quoted)
{
    static const char text[] =
        "# K\xe4se\nredis.password = 'K\xe4se\u00a0'\ntls.ca.file = '/\xe4'\n"
        "key.prefix = '\"x\"'\nbus.name = \"a\" b\nredis.username = \"u\"\n";
    file_write(text, sizeof text - 1);
    ck_assert_msg(evbus_config_load_file(config, path) == 0, "%s", evbus_last_error());
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_PASSWORD), "K\xe4se\u00a0");
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_TLS_CA_FILE), "/\xe4");
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_KEY_PREFIX), "\"x\"");
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_BUS_NAME), "\"a\" b");
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_USERNAME), "\"u\"");
}
END_TEST

START_TEST(file_hostile)
{
    static char text[70000];
    ck_assert_int_eq(evbus_config_load_file(config, NULL), EVBUS_EINVAL);
    ck_assert_str_eq(evbus_last_error(), "evbus_config_load_file: path is NULL");
    ck_assert_int_eq(evbus_config_load_file(NULL, path), EVBUS_EINVAL);
    ck_assert_str_eq(evbus_last_error(), "evbus_config_load_file: config is NULL");
    ck_assert_int_eq(evbus_config_load_file(config, "/nowhere/x.conf"), EVBUS_ESYS);
    ck_assert_str_eq(evbus_last_error(), "/nowhere/x.conf: No such file or directory");
    ck_assert_int_eq(evbus_config_load_file(config, "/tmp"), EVBUS_ESYS);
    ck_assert_int_eq(evbus_config_load_file(config, "/dev/zero"), EVBUS_ETOOBIG);
    file_write("", 0);
    ck_assert_int_eq(evbus_config_load_file(config, path), 0);
    file_write("redis.db = 1\0\n", 14);
    ck_assert_int_eq(evbus_config_load_file(config, path), EVBUS_EINVAL);
    memset(text, '\n', sizeof text);
    file_write(text, 65536);
    ck_assert_int_eq(evbus_config_load_file(config, path), 0);
    file_write(text, 65537);
    ck_assert_int_eq(evbus_config_load_file(config, path), EVBUS_ETOOBIG);
    memset(text, '=', sizeof text);
    file_write(text, 65536);
    ck_assert_int_eq(evbus_config_load_file(config, path), EVBUS_EINVAL);
    memset(text, '\'', sizeof text);
    memcpy(text, "redis.password=", 15);
    file_write(text, 65535); /* an even number of quotes: it ends */
    ck_assert_int_eq(evbus_config_load_file(config, path), 0);
    ck_assert_uint_eq(strlen(evb_config_text(config, EVB_CFG_REDIS_PASSWORD)), 32759);
}
END_TEST

/* A dump, its mask apart, is a settings file. */
START_TEST(dump_is_a_file)
{
    ck_assert_int_eq(evbus_config_set(config, "key.prefix", " it's # a "), 0);
    ck_assert_int_eq(evbus_config_set(config, "bus.name", "'x'"), 0);
    ck_assert_int_eq(evbus_config_set(config, "redis.username", "#u"), 0);
    char *dump = evbus_config_dump(config);
    file_write(dump, strlen(dump));
    evbus_config *other = evbus_config_new();
    ck_assert_msg(evbus_config_load_file(other, path) == 0, "%s", evbus_last_error());
    for (int i = 0; i < EVB_CFG_COUNT; i++)
        ck_assert_str_eq(evbus_config_get(other, evbus_config_key(i)),
                         evbus_config_get(config, evbus_config_key(i)));
    evbus_string_free(dump);
    evbus_config_free(other);
}
END_TEST

/* ---- which source wins ---- */

enum { LAYERS = 5, ORDERS = 6 }; /* file, alias, prefix, EVBUS_, code: from low to high */
static const char *const names[LAYERS] = {NULL, "REDIS_", "APP_REDIS_", "EVBUS_REDIS_", NULL};

/* Says redis.<what> = value in a layer; file and code are noted and applied by load_in_order(). */
static void say(char *said_file, char *said_code, int layer, const char *what, const char *value)
{
    char name[64];
    char *said = layer == 0 ? said_file : said_code;

    if (names[layer]) {
        snprintf(name, sizeof name, "%s%s", names[layer], what);
        setenv(name, value, 1);
        return;
    }
    sprintf(said + strlen(said), "redis.%s = %s\n", strcmp(what, "URL") ? "port" : "url", value);
}

static void load_in_order(int order, const char *said_file, char *said_code)
{
    static const char *const orders[ORDERS] = {"fec", "fce", "efc", "ecf", "cfe", "cef"};
    file_write(said_file, strlen(said_file));
    for (const char *step = orders[order]; *step; step++) {
        int error = 0;

        if (*step == 'f')
            error = evbus_config_load_file(config, path);
        if (*step == 'e')
            error = evbus_config_load_env(config, "APP_");
        for (char *key = *step == 'c' ? strtok(said_code, "\n") : NULL; key && !error;
             key = strtok(NULL, "\n")) {
            char *value = strstr(key, " = ");
            *value = '\0';
            error = evbus_config_set(config, key, value + 3);
        }
        ck_assert_msg(!error, "%s", evbus_last_error());
    }
}

START_TEST(highest_layer_wins)
{
    int set = _i / ORDERS, order = _i % ORDERS, highest = -1;
    char said_file[100] = "", said_code[100] = "", value[16];

    for (int layer = 0; layer < LAYERS; layer++) {
        if (!(set & 1 << layer))
            continue;
        highest = layer;
        snprintf(value, sizeof value, "%d", 1000 + layer);
        say(said_file, said_code, layer, "PORT", value);
    }
    load_in_order(order, said_file, said_code);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_PORT),
                     highest < 0 ? 6379 : 1000 + highest);
}
END_TEST

START_TEST(url_against_single_key)
{
    int order = _i % ORDERS, url = _i / ORDERS % LAYERS, single = _i / ORDERS / LAYERS;
    char said_file[100] = "", said_code[100] = "";

    say(said_file, said_code, url, "URL", "redis://:pw@host:2000/2");
    say(said_file, said_code, single, "PORT", "1000");
    load_in_order(order, said_file, said_code);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_PORT), single >= url ? 1000 : 2000);
    ck_assert_str_eq(evbus_config_get(config, "redis.host"), "host");
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_DB), 2);
}
END_TEST

/* A URL is a whole address: a port or password said below it belongs to another server. */
START_TEST(url_against_what_it_leaves_out)
{
    int order = _i % ORDERS, url = _i / ORDERS % LAYERS, single = _i / ORDERS / LAYERS;
    char said_file[100] = "", said_code[100] = "";

    say(said_file, said_code, url, "URL", "redis://host");
    say(said_file, said_code, single, "PORT", "1000");
    load_in_order(order, said_file, said_code);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_PORT), single >= url ? 1000 : 6379);
    ck_assert_int_eq(evb_config_is_set(config, EVB_CFG_REDIS_PORT), single >= url);
}
END_TEST

START_TEST(url_against_url)
{
    int order = _i % ORDERS, one = _i / ORDERS % LAYERS, two = _i / ORDERS / LAYERS;
    char said_file[100] = "", said_code[100] = "";

    if (one >= two)
        return;
    say(said_file, said_code, one, "URL", "redis://:pw@low:1000/1");
    say(said_file, said_code, two, "URL", "unix:///high");
    load_in_order(order, said_file, said_code);
    ck_assert_str_eq(evbus_config_get(config, "redis.path"), "/high");
    ck_assert_str_eq(evbus_config_get(config, "redis.url"), "unix:///high");
    ck_assert_str_eq(evbus_config_get(config, "redis.password"), "");
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_DB), 0);
}
END_TEST

START_TEST(url_behind_single_key)
{
    static const char text[] = "redis.port = 1000\nredis.url = redis://h:2000/2\n";
    file_write(text, sizeof text - 1);
    ck_assert_int_eq(evbus_config_load_file(config, path), 0);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_PORT), 1000);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_DB), 2);
    ck_assert_int_eq(evbus_config_set(config, "redis.db", "5"), 0);
    ck_assert_int_eq(evbus_config_set(config, "redis.url", "redis://h:3000/3"), 0);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_PORT), 3000);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_DB), 5);
}
END_TEST

START_TEST(host_against_path)
{
    setenv("REDIS_HOST", "h", 1);
    file_write("redis.path = /s\n", 16);
    ck_assert_int_eq(evbus_config_load_file(config, path), 0);
    ck_assert_str_eq(evbus_config_get(config, "redis.path"), "/s");
    ck_assert_int_eq(evbus_config_load_env(config, NULL), 0);
    ck_assert_str_eq(evbus_config_get(config, "redis.path"), "");
    ck_assert(!evb_config_is_set(config, EVB_CFG_REDIS_PATH));
    ck_assert_int_eq(evbus_config_set(config, "redis.path", "/t"), 0);
    ck_assert_str_eq(evbus_config_get(config, "redis.path"), "/t");
}
END_TEST

START_TEST(empty_in_code_holds)
{
    setenv("REDIS_PASSWORD", "pw", 1);
    setenv("REDIS_URL", "redis://:pw2@h", 1);
    ck_assert_int_eq(evbus_config_set(config, "redis.password", ""), 0);
    ck_assert_int_eq(evbus_config_load_env(config, NULL), 0);
    ck_assert_str_eq(evbus_config_get(config, "redis.password"), "");
    ck_assert_str_eq(evbus_config_get(config, "redis.host"), "h");
    ck_assert_int_eq(evbus_config_set(config, "redis.url", ""), 0);
    ck_assert_str_eq(evbus_config_get(config, "redis.host"), "127.0.0.1");
    ck_assert(!evb_config_wants_redis(config));
}
END_TEST

static const struct {
    const char *key, *variable, *value; /* the variable without a layer's prefix; NULL: by key */
} servers[] = {
    {"redis.host", "HOST", "prod:7000"},
    {"redis.path", NULL, "/prod.sock"},
    {"sentinel.hosts", "SENTINELS", "prod"},
    {"cluster.nodes", "CLUSTER_NODES", "prod"},
};

/* False: this layer has no name for the setting. */
static bool say_server(char *said_file, char *said_code, int layer, size_t server)
{
    char name[64], *said = layer == 0 ? said_file : said_code;

    if (!names[layer]) {
        sprintf(said + strlen(said), "%s = %s\n", servers[server].key, servers[server].value);
        return true;
    }
    if (layer == 1 && !servers[server].variable)
        return false;
    if (layer == 1)
        snprintf(name, sizeof name, "REDIS_%s", servers[server].variable);
    else
        snprintf(name, sizeof name, "%s_%s", layer == 2 ? "APP" : "EVBUS", servers[server].key);
    for (char *p = name; *p; p++)
        *p = *p == '.' ? '_' : (char)toupper(*p);
    return setenv(name, servers[server].value, 1) == 0;
}

START_TEST(memory_against_server)
{
    int order = _i % ORDERS, memory = _i / ORDERS % LAYERS, real = _i / ORDERS / LAYERS % LAYERS;
    size_t server = (size_t)(_i / ORDERS / LAYERS / LAYERS);
    char said_file[100] = "", said_code[100] = "";

    if (order % 2)
        say(said_file, said_code, memory, "URL", "memory://a");
    if (!say_server(said_file, said_code, real, server))
        return;
    if (order % 2 == 0)
        say(said_file, said_code, memory, "URL", "memory://a");
    load_in_order(order, said_file, said_code);
    evbus_config *copy = evb_config_copy(config);
    bool wins = memory >= real;
    const char *ignored = evb_config_warning(copy, EVB_WARNING_MEMORY);
    ck_assert_int_eq(evb_config_check(copy), 0);
    ck_assert_int_eq(strcmp(evbus_config_get(copy, "redis.path"), "memory://a") == 0, wins);
    ck_assert_int_eq(!strstr(evbus_config_get(copy, servers[server].key), "prod"), wins);
    ck_assert_int_eq(ignored && strstr(ignored, servers[server].key), wins);
    ck_assert_int_eq(evb_config_warning(copy, EVB_WARNING_SERVER) != NULL, !wins && memory > 0);
    evbus_config_free(copy);
}
END_TEST

START_TEST(memory_lists_what_it_ignores_without_values)
{
    setenv(_i ? "EVBUS_REDIS_PATH" : "EVBUS_REDIS_URL", "memory://", 1);
    setenv("EVBUS_REDIS_HOST", "prod:1", 1);
    setenv("EVBUS_REDIS_PORT", "2", 1);
    setenv("EVBUS_SENTINEL_HOSTS", "prod", 1);
    setenv("EVBUS_SENTINEL_MASTER", "prod", 1);
    setenv("EVBUS_CLUSTER_NODES", "prod", 1);
    setenv("REDIS_URL", "redis://:" CANARY "@prod", 1);
    for (int i = 0; i < 2; i++)
        ck_assert_int_eq(evbus_config_load_env(config, NULL), 0);
    ck_assert_int_eq(evb_config_check(config), 0);
    ck_assert_str_eq(evbus_config_get(config, "redis.path"), "memory://");
    ck_assert_str_eq(origin("redis.host"), "ignored with memory://");
    ck_assert_ptr_null(evb_config_warning(config, EVB_WARNING_MASTER));
    ck_assert_str_eq(evb_config_warning(config, EVB_WARNING_MEMORY),
                     "memory:// is in effect, so these settings are ignored: redis.host "
                     "(EVBUS_REDIS_HOST), sentinel.hosts (EVBUS_SENTINEL_HOSTS), cluster.nodes "
                     "(EVBUS_CLUSTER_NODES), redis.url (REDIS_URL)");
}
END_TEST

START_TEST(later_file_overrides_memory)
{
    static const char *const texts[] = {"redis.url = memory://\n", "redis.host = prod\n"};

    for (int i = 0; i < 2; i++) {
        file_write(texts[i ^ _i], strlen(texts[i ^ _i]));
        ck_assert_int_eq(evbus_config_load_file(config, path), 0);
    }
    ck_assert_int_eq(evbus_config_set(config, "bus.name", "copied"), 0);
    ck_assert_str_eq(evbus_config_get(config, "redis.path"), _i ? "memory://" : "");
    ck_assert_str_eq(evbus_config_get(config, "redis.host"), _i ? "127.0.0.1" : "prod");
}
END_TEST

START_TEST(vars_replace_the_environment_at_its_rank)
{
    static const char *const vars[] = {"EVBUS_REDIS_HOSTS=typo",
                                       "EVBUS_REDIS_HOST=list",
                                       "APP_REDIS_DB=3",
                                       "EVBUS_REDIS_PORT=1",
                                       "EVBUS_BUS_NAME",
                                       "EVBUS_KEY_PREFIX",
                                       "",
                                       NULL};
    static const char text[] = "redis.host = file\n";

    setenv("EVBUS_REDIS_URL", "unix:///process", 1);
    setenv("EVBUS_BUS_NAME", "process", 1);
    file_write(text, sizeof text - 1);
    ck_assert_int_eq(evbus_config_set(config, "redis.port", "2"), 0);
    ck_assert_int_eq(evbus_config_load_vars(config, "APP_", vars), 0);
    ck_assert_int_eq(evbus_config_load_file(config, path), 0);
    ck_assert_str_eq(origin("redis.host"), "EVBUS_REDIS_HOST");
    ck_assert_str_eq(evbus_config_get(config, "redis.host"), "list");
    ck_assert_str_eq(evbus_config_get(config, "redis.port"), "2");
    ck_assert_str_eq(evbus_config_get(config, "redis.db"), "3");
    ck_assert_str_eq(evbus_config_get(config, "redis.path"), "");
    ck_assert_str_eq(evbus_config_get(config, "bus.name"), "process");
    ck_assert_str_eq(origin("key.prefix"), "default");
    ck_assert_ptr_nonnull(strstr(evb_config_warning(config, EVB_WARNING_UNKNOWN), "_HOSTS"));
    ck_assert_int_eq(evbus_config_load_vars(config, NULL, NULL), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_config_load_vars(NULL, NULL, vars), EVBUS_EINVAL);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("config load");
    TCase *tests = tcase_create("config load");
    SRunner *runner = srunner_create(suite);

    suite_add_tcase(suite, tests);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_loop_test(tests, env_names, 0, (int)EVB_COUNT(env));
    tcase_add_test(tests, env_first_alias_wins);
    tcase_add_test(tests, env_prefix_is_checked);
    tcase_add_loop_test(tests, env_errors, 0, (int)EVB_COUNT(bad_env));
    tcase_add_test(tests, what_is_outranked_is_not_looked_at);
    tcase_add_test(tests, no_does_not_hide_yes);
    tcase_add_test(tests, file_forms);
    tcase_add_loop_test(tests, file_errors, 0, (int)EVB_COUNT(bad_file));
    tcase_add_loop_test(tests, file_saved_as_text, 0, (int)EVB_COUNT(saved));
    tcase_add_loop_test(tests, file_saved_as_utf16, 0, 2 * 4);
    tcase_add_loop_test(tests, file_saved_in_doubt, 0, (int)EVB_COUNT(doubtful));
    tcase_add_test(tests, file_keeps_what_is_quoted);
    tcase_add_test(tests, file_hostile);
    tcase_add_test(tests, dump_is_a_file);
    tcase_add_loop_test(tests, highest_layer_wins, 0, (1 << LAYERS) * ORDERS);
    tcase_add_loop_test(tests, url_against_single_key, 0, LAYERS * LAYERS * ORDERS);
    tcase_add_loop_test(tests, url_against_what_it_leaves_out, 0, LAYERS * LAYERS * ORDERS);
    tcase_add_loop_test(tests, url_against_url, 0, LAYERS * LAYERS * ORDERS);
    tcase_add_test(tests, url_behind_single_key);
    tcase_add_test(tests, host_against_path);
    tcase_add_test(tests, empty_in_code_holds);
    tcase_add_loop_test(tests, memory_against_server, 0,
                        (int)EVB_COUNT(servers) * LAYERS * LAYERS * ORDERS);
    tcase_add_loop_test(tests, memory_lists_what_it_ignores_without_values, 0, 2);
    tcase_add_loop_test(tests, later_file_overrides_memory, 0, 2);
    tcase_add_test(tests, vars_replace_the_environment_at_its_rank);
    srunner_set_fork_status(runner, CK_NOFORK); /* a process each costs more than they do */
    srunner_run_all(runner, CK_NORMAL);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
