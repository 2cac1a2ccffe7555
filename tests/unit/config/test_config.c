/* test_config.c - the table, set, get, dump, copies, what is resolved, what contradicts itself, and
 * that secrets stay secret. */
#include "base/alloc.h"
#include "base/list.h"
#include "config/config.h"
#include "config/option.h"
#include "fixtures/unit.h"
#include "harness/check.h"
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* ---- the table, set, get, copies, what is resolved ---- */

#define CANARY "s3cr3t-CANARY"

static evbus_config *config;

static void setup(void)
{
    clearenv();
    config = evbus_config_new();
    ck_assert_ptr_nonnull(config);
}

static void teardown(void)
{
    evbus_config_free(config);
}

#define X(id, key, kind, choices, min, max, def, secret, aliases, help)                            \
    {{key, EVB_VALUE_##kind, choices, min, max, NULL}, def, aliases, help, secret},
static const struct {
    struct evb_option option;
    const char *def, *aliases, *help;
    bool secret;
} rows[] = {
#include "config/config_table.h"
};
#undef X

START_TEST(row_is_sound)
{
    const struct evb_option *row = &rows[_i].option;
    int64_t n;

    ck_assert_str_eq(evbus_config_key(_i), row->name);
    ck_assert_str_eq(evbus_config_default(_i), rows[_i].def);
    ck_assert_str_eq(evbus_config_help(_i), rows[_i].help);
    ck_assert_uint_gt(strlen(rows[_i].help), 5);
    ck_assert_uint_eq(strspn(row->name, "abcdefghijklmnopqrstuvwxyz."), strlen(row->name));
    ck_assert_uint_eq(strspn(rows[_i].aliases, "ABCDEFGHIJKLMNOPQRSTUVWXYZ_ "),
                      strlen(rows[_i].aliases));
    ck_assert_msg(row->kind == EVB_VALUE_CHOICE || row->kind == EVB_VALUE_BOOL || row->max > 0,
                  "%s has no bound", row->name);
    if (rows[_i].def[0] == '\0' || rows[_i].def[0] == '<')
        ck_assert_int_eq(row->kind, EVB_VALUE_TEXT);
    else
        ck_assert_msg(evb_value_check(row->name, row, rows[_i].def, &n) == 0, "%s",
                      evbus_last_error());
    for (int i = 0; i < _i; i++)
        ck_assert_str_ne(rows[i].option.name, row->name);
    if (row->kind != EVB_VALUE_TEXT)
        ck_assert_int_eq(evbus_config_set(config, row->name, ""), EVBUS_EINVAL);
}
END_TEST

START_TEST(default_can_be_set)
{
    const char *key = rows[_i].option.name;
    char *before = strdup(evbus_config_get(config, key));

    if (rows[_i].option.min == 0 || before[0])
        ck_assert_msg(evbus_config_set(config, key, before) == 0, "%s: %s", key,
                      evbus_last_error());
    ck_assert_str_eq(evbus_config_get(config, key), before);
    free(before);
}
END_TEST

START_TEST(count_and_index)
{
    ck_assert_int_eq(evbus_config_count(), (int)EVB_COUNT(rows));
    ck_assert_int_eq(evbus_config_count(), EVB_CFG_COUNT);
    for (int i = -1; i <= EVB_CFG_COUNT; i += EVB_CFG_COUNT + 1) {
        ck_assert_ptr_null(evbus_config_key(i));
        ck_assert_ptr_null(evbus_config_default(i));
        ck_assert_ptr_null(evbus_config_help(i));
        ck_assert_int_eq(evbus_last_code(), EVBUS_EINVAL);
    }
}
END_TEST

START_TEST(nulls)
{
    ck_assert_int_eq(evbus_config_set(NULL, "redis.host", "h"), EVBUS_EINVAL);
    ck_assert_str_eq(evbus_last_error(), "evbus_config_set: config is NULL");
    ck_assert_int_eq(evbus_config_set(config, NULL, "h"), EVBUS_EINVAL);
    ck_assert_str_eq(evbus_last_error(), "evbus_config_set: key is NULL");
    ck_assert_int_eq(evbus_config_set(config, "redis.host", NULL), EVBUS_EINVAL);
    ck_assert_str_eq(evbus_last_error(), "evbus_config_set: value is NULL");
    ck_assert_ptr_null(evbus_config_get(NULL, "redis.host"));
    ck_assert_int_eq(evbus_last_code(), EVBUS_EINVAL);
    ck_assert_ptr_null(evbus_config_get(config, NULL));
    ck_assert_str_eq(evbus_last_error(), "evbus_config_get: key is NULL");
    ck_assert_ptr_null(evbus_config_dump(NULL));
    ck_assert_str_eq(evbus_last_error(), "evbus_config_dump: config is NULL");
    evbus_config_free(NULL);
}
END_TEST

START_TEST(defaults)
{
    ck_assert_str_eq(evbus_config_get(config, "redis.host"), "127.0.0.1");
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_PORT), 6379);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_CONNECT_TIMEOUT), 5000);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_OUTBOX_BYTES), 64 << 20);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_OUTBOX_FULL), EVB_FULL_KEEP);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_EVENT_CHECK), EVB_CHECK_REMOTE);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_RECONNECT_MAX_RETRIES), -1);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_PUBLISH_RESEND), 1);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_LOG_LEVEL), EVBUS_LOG_WARNING);
    ck_assert_str_eq(evbus_config_get(config, "bus.name"), program_invocation_short_name);
    ck_assert_str_eq(evbus_config_get(config, "redis.password"), "");
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_PASSWORD), "");
    for (int i = 0; i < EVB_CFG_COUNT; i++)
        ck_assert(!evb_config_is_set(config, (enum evb_cfg)i));
}
END_TEST

static const struct {
    const char *key, *value, *got; /* got NULL: as the value */
    int64_t number;
} sets[] = {
    {"redis.port", "7000", NULL, 7000},
    {"redis.connect.timeout", "1m", NULL, 60000},
    {"outbox.bytes", "2MiB", NULL, 2 << 20},
    {"outbox.age", "30d", NULL, 2592000000},
    {"outbox.full", "drop-newest", NULL, EVB_FULL_DROP_NEWEST},
    {"outbox.full", "REJECT", "reject", EVB_FULL_REJECT},
    {"outbox.full", "off", NULL, EVB_FULL_OFF},
    {"queue.full", "drop-newest", NULL, EVB_FULL_DROP_NEWEST},
    {"event.check", "never", NULL, EVB_CHECK_NEVER},
    {"event.check", "always", NULL, EVB_CHECK_ALWAYS},
    {"wire.foreign", "drop", NULL, 1},
    {"publish.resend", "no", NULL, 0},
    {"health.require.redis", "TRUE", NULL, 1},
    {"tls.enabled", "false", NULL, 0},
    {"reconnect.max.retries", "-1", NULL, -1},
    {"dedup.window", "0", NULL, 0},
    {"close.timeout", "0", NULL, 0},
    {"log.level", "none", NULL, 0},
    {"log.level", "error", NULL, EVBUS_LOG_ERROR},
    {"log.level", "info", NULL, EVBUS_LOG_INFO},
    {"log.level", "debug", NULL, EVBUS_LOG_DEBUG},
    {"log.level", "WARN", "warning", EVBUS_LOG_WARNING},
    {"bus.mode", "hybrid", NULL, EVB_MODE_HYBRID},
    {"bus.mode", "local-only", NULL, EVB_MODE_LOCAL},
    {"bus.mode", "redis-only", NULL, EVB_MODE_REDIS},
    {"bus.mode", "auto", "local-only", EVB_MODE_LOCAL},
    {"bus.mode", "true", "hybrid", EVB_MODE_HYBRID},
    {"bus.mode", "0", "local-only", EVB_MODE_LOCAL},
};

START_TEST(set_and_get)
{
    int id = evb_config_find("", sets[_i].key);

    ck_assert_int_ge(id, 0);
    ck_assert_msg(evbus_config_set(config, sets[_i].key, sets[_i].value) == 0, "%s",
                  evbus_last_error());
    ck_assert_str_eq(evbus_config_get(config, sets[_i].key),
                     sets[_i].got ? sets[_i].got : sets[_i].value);
    ck_assert_int_eq(evb_config_number(config, (enum evb_cfg)id), sets[_i].number);
    ck_assert(evb_config_is_set(config, (enum evb_cfg)id));
}
END_TEST

static const struct {
    const char *key, *value;
    int error;
    const char *sentence;
} bad[] = {
    {"redis.port", "0", EVBUS_EINVAL, "redis.port: \"0\" is not a whole number from 1 to 65535"},
    {"redis.port", "70000", EVBUS_EINVAL,
     "redis.port: \"70000\" is not a whole number from 1 to 65535"},
    {"redis.db", "-1", EVBUS_EINVAL, "redis.db: \"-1\" is not a whole number from 0 to 2147483647"},
    {"outbox.age", "60", EVBUS_EINVAL,
     "outbox.age: \"60\" is not a duration from 0 to 30d, such as 500ms or 2s"},
    {"event.max.bytes", "1GiB", EVBUS_EINVAL,
     "event.max.bytes: \"1GiB\" is not a size from 1B to 256MiB, such as 64KiB"},
    {"queue.full", "reject", EVBUS_EINVAL,
     "queue.full: \"reject\" is not one of drop-oldest|drop-newest|lag"},
    {"publish.resend", "maybe", EVBUS_EINVAL, "publish.resend: \"maybe\" is not yes or no"},
    {"redis.host", "", EVBUS_EINVAL, "redis.host: is 0 bytes long, must be 1 to 255"},
    {"bus.name", "a\nb", EVBUS_EINVAL, "bus.name: holds a control character, byte 0x0a"},
    {"redis.url", "redis://h\n/0", EVBUS_EINVAL, "redis.url: holds a control character, byte 0x0a"},
    {"redis.hots", "h", EVBUS_EINVAL,
     "setting \"redis.hots\" is unknown; the nearest is \"redis.host\""},
    {"tls.ca", "x", EVBUS_EINVAL, "setting \"tls.ca\" is unknown; the nearest is \"tls.ca.file\""},
    {"Redis.Host", "h", EVBUS_EINVAL,
     "setting \"Redis.Host\" is unknown; the nearest is \"redis.host\""},
    {"nothing.like.it.at.all", "h", EVBUS_EINVAL,
     "setting \"nothing.like.it.at.all\" is unknown; `evbus config` lists the settings"},
    {"", "h", EVBUS_EINVAL, "setting \"\" is unknown; `evbus config` lists the settings"},
    {"redis.url", "http://h", EVBUS_EINVAL,
     "redis.url: a Redis URL begins with redis://, rediss://, unix://, redis-sentinel:// or "
     "redis-cluster://"},
    {"tls.enabled", "maybe", EVBUS_EINVAL, "tls.enabled: \"maybe\" is not yes or no"},
    {"tls.verify", "off", EVBUS_EINVAL, "tls.verify: \"off\" is not one of full|ca|none"},
    {"tls.min.version", "1.1", EVBUS_EINVAL, "tls.min.version: \"1.1\" is not one of 1.2|1.3"},
    {"redis.url", "redis-sentinel://h:x/m", EVBUS_EINVAL,
     "redis.url: the URL's hosts: a port must be a whole number from 1 to 65535"},
    {"sentinel.hosts", "h:0", EVBUS_EINVAL,
     "sentinel.hosts: a port must be a whole number from 1 to 65535"},
    {"redis.url", "redis-cluster://u:p@/", EVBUS_EINVAL, "redis.url: the URL names no node"},
};

START_TEST(set_refuses)
{
    char *before, *after;

    ck_assert_int_eq(evbus_config_set(config, "redis.url", "redis://old:old@old:1/2"), 0);
    ck_assert_int_eq(evbus_config_set(config, "key.prefix", "old:"), 0);
    before = evbus_config_dump(config);
    ck_assert_int_eq(evbus_config_set(config, bad[_i].key, bad[_i].value), bad[_i].error);
    ck_assert_str_eq(evbus_last_error(), bad[_i].sentence);
    ck_assert_int_eq(evbus_last_code(), bad[_i].error);
    after = evbus_config_dump(config);
    ck_assert_str_eq(before, after);
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_PASSWORD), "old");
    evbus_string_free(before);
    evbus_string_free(after);
}
END_TEST

START_TEST(get_unknown)
{
    ck_assert_ptr_null(evbus_config_get(config, "redis.hots"));
    ck_assert_str_eq(evbus_last_error(),
                     "setting \"redis.hots\" is unknown; the nearest is \"redis.host\"");
}
END_TEST

START_TEST(long_values)
{
    char text[70001];

    memset(text, '9', sizeof text - 1);
    text[sizeof text - 1] = '\0';
    for (int i = 0; i < EVB_CFG_COUNT; i++) {
        bool is_pem = i >= EVB_CFG_TLS_CA_PEM && i <= EVB_CFG_TLS_CA_EXTRA; /* bundles are larger */
        ck_assert_int_eq(evbus_config_set(config, evbus_config_key(i), text),
                         is_pem ? 0 : EVBUS_EINVAL);
        ck_assert_uint_lt(strlen(evbus_last_error()), 300);
    }
    ck_assert_int_eq(evbus_config_set(config, text, "x"), EVBUS_EINVAL);
    ck_assert_uint_lt(strlen(evbus_last_error()), 140);
    text[4000] = '\0';
    ck_assert_int_eq(evbus_config_set(config, "redis.password", text), 0);
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_PASSWORD), text);
    memcpy(text, "redis://", 8);
    ck_assert_int_eq(evbus_config_set(config, "redis.url", text), EVBUS_EINVAL);
    ck_assert_str_eq(evbus_last_error(),
                     "redis.url: the URL's host: is 3992 bytes long, must be 1 to 255");
}
END_TEST

START_TEST(channel_prefix)
{
    static const struct {
        const char *key, *value, *want;
    } steps[] = {
        {"log.level", "info", "evbus:events:"},
        {"key.prefix", "app:", "app:events:"},
        {"key.prefix", "", "events:"},
        {"channel.prefix", "", ""},
        {"key.prefix", "b:", ""},
        {"channel.prefix", "ch:", "ch:"},
    };

    for (size_t i = 0; i < EVB_COUNT(steps); i++) {
        ck_assert_int_eq(evbus_config_set(config, steps[i].key, steps[i].value), 0);
        ck_assert_str_eq(evb_config_text(config, EVB_CFG_CHANNEL_PREFIX), steps[i].want);
        ck_assert_str_eq(evbus_config_get(config, "channel.prefix"), steps[i].want);
    }
    ck_assert_str_eq(evbus_config_get(config, "claim.prefix"), "b:claim:");
    ck_assert_int_eq(evbus_config_set(config, "claim.prefix", "aiponge:locks:"), 0);
    ck_assert_str_eq(evbus_config_get(config, "claim.prefix"), "aiponge:locks:");
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_KEY_PREFIX), "b:");
}
END_TEST

START_TEST(mode_resolves)
{
    static const struct {
        const char *key, *value, *mode;
    } cases[] = {
        {"log.level", "info", "local-only"},      {"redis.host", "h", "hybrid"},
        {"redis.url", "redis://h", "hybrid"},     {"redis.url", "redis://", "hybrid"},
        {"redis.url", "unix:///s", "hybrid"},     {"redis.path", "/s", "hybrid"},
        {"redis.ping.interval", "1s", "hybrid"},  {"redis.password", "", "local-only"},
        {"redis.url", "", "local-only"},          {"redis.pool.size", "10", "local-only"},
        {"redis.max.retries", "3", "local-only"}, {"tls.enabled", "no", "local-only"},
        {"key.prefix", "x", "local-only"},
    };

    for (size_t i = 0; i < EVB_COUNT(cases); i++) {
        evbus_config *c = evbus_config_new();

        ck_assert_int_eq(evbus_config_set(c, cases[i].key, cases[i].value), 0);
        ck_assert_msg(strcmp(evbus_config_get(c, "bus.mode"), cases[i].mode) == 0, "%s=%s",
                      cases[i].key, cases[i].value);
        ck_assert_int_eq(evb_config_wants_redis(c), strcmp(cases[i].mode, "hybrid") == 0);
        ck_assert_int_eq(evbus_config_set(c, "bus.mode", "local-only"), 0);
        ck_assert(!evb_config_wants_redis(c));
        ck_assert_int_eq(evbus_config_set(c, "bus.mode", "redis-only"), 0);
        ck_assert(evb_config_wants_redis(c));
        evbus_config_free(c);
    }
}
END_TEST

START_TEST(url_fills_the_keys)
{
    ck_assert_int_eq(evbus_config_set(config, "redis.url", "redis://u:p%40@h:7000/3"), 0);
    ck_assert_str_eq(evbus_config_get(config, "redis.host"), "h");
    ck_assert_str_eq(evbus_config_get(config, "redis.port"), "7000");
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_PORT), 7000);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_DB), 3);
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_USERNAME), "u");
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_PASSWORD), "p@");
    ck_assert_str_eq(evbus_config_get(config, "redis.password"), "****");
    ck_assert_str_eq(evbus_config_get(config, "redis.url"), "redis://****@h:7000/3");
    ck_assert(!evb_config_is_set(config, EVB_CFG_REDIS_PATH));
    /* the next URL is another address: nothing of the first one stays */
    ck_assert_int_eq(evbus_config_set(config, "redis.url", "unix:///s"), 0);
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_PATH), "/s");
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_PASSWORD), "");
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_USERNAME), "");
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_PORT), 6379);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_REDIS_DB), 0);
    ck_assert(!evb_config_is_set(config, EVB_CFG_REDIS_HOST));
}
END_TEST

/* What redis:// and rediss:// say of TLS, and whom they cannot overrule. */
START_TEST(url_and_tls)
{
    ck_assert_int_eq(evbus_config_set(config, "redis.url", "rediss://h"), 0);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_TLS_ENABLED), 1);
    ck_assert_str_eq(evbus_config_get(config, "tls.enabled"), "yes");
    ck_assert_int_eq(evbus_config_set(config, "redis.url", "redis://h"), 0);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_TLS_ENABLED), 0);
    ck_assert_int_eq(evbus_config_set(config, "tls.enabled", "yes"), 0);
    ck_assert_int_eq(evbus_config_set(config, "redis.url", "redis://other"), 0);
    ck_assert_int_eq(evb_config_number(config, EVB_CFG_TLS_ENABLED), 1);
}
END_TEST

START_TEST(password_file_and_password)
{
    const struct evb_cfg_source below = {EVB_LAYER_FILE, "file", "file", false};
    ck_assert_int_eq(
        evb_config_load_value(config, EVB_CFG_REDIS_PASSWORD_FILE, &below, "/run/secret"), 0);
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_PASSWORD_FILE), "/run/secret");
    ck_assert_int_eq(evbus_config_set(config, "redis.password", CANARY), 0);
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_PASSWORD_FILE), "");
    ck_assert_int_eq(evbus_config_set(config, "redis.password.file", "/run/other"), 0);
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_PASSWORD_FILE), "/run/other");
}
END_TEST

START_TEST(secrets_stay_secret)
{
    static const char *const urls[] = {("redis://u:" CANARY "@h"), ("unix://:" CANARY "@/s")};
    static const char *const broken[] = {("redis://u:" CANARY "@h:x"), ("redis://u:" CANARY "/@h"),
                                         CANARY, ("rediss://:" CANARY "@h:x"),
                                         ("redis://h?secret=" CANARY)};

    for (size_t i = 0; i <= EVB_COUNT(urls); i++) {
        evbus_config *c = evbus_config_new();
        const char *key = i < EVB_COUNT(urls) ? "redis.url" : "redis.password";

        ck_assert_int_eq(evbus_config_set(c, key, i < EVB_COUNT(urls) ? urls[i] : CANARY), 0);
        ck_assert_str_eq(evb_config_text(c, EVB_CFG_REDIS_PASSWORD), CANARY);
        for (size_t j = 0; j < EVB_COUNT(broken); j++) {
            ck_assert_int_lt(evbus_config_set(c, "redis.url", broken[j]), 0);
            ck_assert_msg(!strstr(evbus_last_error(), "CANARY"), "%s", evbus_last_error());
        }
        for (int j = 0; j < EVB_CFG_COUNT; j++)
            ck_assert_ptr_null(strstr(evbus_config_get(c, evbus_config_key(j)), "CANARY"));
        char *dump = evbus_config_dump(c);
        ck_assert_ptr_null(strstr(dump, "CANARY"));
        ck_assert_ptr_nonnull(strstr(dump, "****"));
        evbus_string_free(dump);
        evbus_config_free(c);
    }
}
END_TEST

/* For redis-cli it is a password, and Redis has users without one. */
START_TEST(a_lone_word_in_a_url)
{
    ck_assert_int_eq(evbus_config_set(config, "redis.url", "redis://" CANARY "@h"), 0);
    evbus_config *copy = evb_config_copy(config);
    ck_assert_str_eq(evb_config_text(copy, EVB_CFG_REDIS_USERNAME), CANARY);
    ck_assert_str_eq(evb_config_text(copy, EVB_CFG_REDIS_PASSWORD), CANARY);
    for (int i = 0; i < EVB_CFG_COUNT; i++)
        ck_assert_ptr_null(strstr(evbus_config_get(copy, evbus_config_key(i)), "CANARY"));
    char *dump = evbus_config_dump(copy);
    ck_assert_ptr_null(strstr(dump, "CANARY"));
    ck_assert_ptr_nonnull(strstr(dump, "\n# redis.url: the word before '@'"));
    ck_assert_ptr_nonnull(strstr(evb_config_ignored(copy, 0), "redis://:password@host"));
    ck_assert_ptr_null(evb_config_ignored(copy, 1));
    evbus_string_free(dump);
    ck_assert_int_eq(evbus_config_set(copy, "redis.password", "pw"), 0);
    ck_assert_str_eq(evb_config_text(copy, EVB_CFG_REDIS_PASSWORD), "pw");
    ck_assert_str_eq(evbus_config_get(copy, "redis.username"), "****");
    ck_assert_ptr_null(evb_config_ignored(copy, 0));
    evbus_config_free(copy);
    ck_assert_int_eq(evbus_config_set(config, "redis.password.file", "/run/pw"), 0);
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_PASSWORD), "");
    ck_assert_int_eq(evbus_config_set(config, "redis.url", "redis://user:@h"), 0);
    ck_assert_str_eq(evbus_config_get(config, "redis.username"), "user");
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_PASSWORD), "");
}
END_TEST

/* A value in the place of a key, and a URL in the place of another value. */
START_TEST(misplaced_secrets)
{
    static const char *const pairs[][2] = {{"redis.url redis://:" CANARY "@h?db", "1"},
                                           {"redis.url: redis://:" CANARY "@h?db", "1"},
                                           {"redis.password " CANARY, ""},
                                           {"redis.password:" CANARY, ""},
                                           {"redis.port", "redis://:" CANARY "@h"},
                                           {"redis.port", "redis://" CANARY},
                                           {"bus.mode", "rediss://u:" CANARY "@h:6379"},
                                           {"redis.path", "unix://:" CANARY "@/s"},
                                           {"redis.host", "redis://" CANARY "@h"}};

    for (size_t i = 0; i < EVB_COUNT(pairs); i++) {
        ck_assert_int_eq(evbus_config_set(config, pairs[i][0], pairs[i][1]), EVBUS_EINVAL);
        ck_assert_msg(!strstr(evbus_last_error(), "s3cr3t"), "%s", evbus_last_error());
    }
    ck_assert_str_eq(evbus_last_error(),
                     "redis.host: a host has no '/' or '@'; put a URL in redis.url");
    ck_assert_int_eq(evbus_config_set(config, "redis.password:x", ""), EVBUS_EINVAL);
    ck_assert_str_eq(evbus_last_error(),
                     "setting \"redis.password...\" is unknown; the nearest is \"redis.password\"");
}
END_TEST

START_TEST(dump_lines)
{
    static const char *const lines[] = {
        "redis.host             = 127.0.0.1                 # default\n",
        "redis.port             = 7000                      # set\n",
        "redis.password         = ****                      # set\n",
        "key.prefix             = ' a # b'                  # set\n",
        "bus.name               = '''x'''                   # set\n",
        "channel.prefix         = ' a # bevents:'           # default\n",
        "bus.mode               = hybrid                    # default\n",
        "redis.path             =                           # default\n",
    };
    int count = 0;

    ck_assert_int_eq(evbus_config_set(config, "redis.port", "7000"), 0);
    ck_assert_int_eq(evbus_config_set(config, "redis.password", CANARY), 0);
    ck_assert_int_eq(evbus_config_set(config, "key.prefix", " a # b"), 0);
    ck_assert_int_eq(evbus_config_set(config, "bus.name", "'x'"), 0);
    char *dump = evbus_config_dump(config);
    for (size_t i = 0; i < EVB_COUNT(lines); i++)
        ck_assert_msg(strstr(dump, lines[i]) != NULL, "%s%s", lines[i], dump);
    for (const char *p = dump; *p; p++)
        count += *p == '\n';
    ck_assert_int_eq(count, EVB_CFG_COUNT);
    evbus_string_free(dump);
}
END_TEST

START_TEST(copies_are_apart)
{
    ck_assert_int_eq(evbus_config_set(config, "redis.url", "redis://:pw@h:1"), 0);
    ck_assert_int_eq(evbus_config_set(config, "key.prefix", "a:"), 0);
    evbus_config *copy = evb_config_copy(config);
    char *one = evbus_config_dump(config), *two = evbus_config_dump(copy);
    ck_assert_str_eq(one, two);
    ck_assert_int_eq(evbus_config_set(config, "key.prefix", "b:"), 0);
    ck_assert_int_eq(evbus_config_set(config, "redis.password", ""), 0);
    ck_assert_str_eq(evb_config_text(copy, EVB_CFG_REDIS_PASSWORD), "pw");
    ck_assert_str_eq(evb_config_text(copy, EVB_CFG_CHANNEL_PREFIX), "a:events:");
    ck_assert_str_eq(evb_config_text(config, EVB_CFG_REDIS_PASSWORD), "");
    evbus_string_free(one);
    evbus_string_free(two);
    evbus_config_free(copy);
    copy = evb_config_copy(NULL);
    ck_assert_str_eq(evbus_config_get(copy, "redis.port"), "6379");
    evbus_config_free(copy);
}
END_TEST

static int no_password(char *password, size_t room, void *user)
{
    (void)password, (void)room, (void)user;
    return -1;
}

/* It outlives a change of the settings, and goes along with each copy: a bus has one. */
START_TEST(password_function)
{
    static const char line[] = "\n# a function of the program supplies the password\n";
    void *user = config;
    ck_assert_int_eq(evbus_config_set_password_source(NULL, no_password, NULL), EVBUS_EINVAL);
    ck_assert_str_eq(evbus_last_error(), "evbus_config_set_password_source: config is NULL");
    ck_assert(!evb_config_password_fn(config, &user) && !user);
    ck_assert_int_eq(evbus_config_set_password_source(config, no_password, &user), 0);
    ck_assert_int_eq(evbus_config_set(config, "redis.url", "redis://word@h"), 0);
    ck_assert_int_eq(evbus_config_load_env(config, NULL), 0);
    ck_assert_ptr_null(evb_config_ignored(config, 0)); /* the word is a user */
    evbus_config *copy = evb_config_copy(config);
    char *dump = evbus_config_dump(copy);
    ck_assert(evb_config_password_fn(copy, &user) == no_password && user == &user);
    ck_assert_ptr_nonnull(strstr(dump, line));
    evbus_string_free(dump);
    evbus_config_free(copy);
    ck_assert_int_eq(evbus_config_set_password_source(config, NULL, NULL), 0);
    ck_assert(!evb_config_password_fn(config, &user));
}
END_TEST

START_TEST(ignored_keys_are_named)
{
    ck_assert_ptr_null(evb_config_ignored(config, 0));
    ck_assert_int_eq(evbus_config_set(config, "redis.max.retries", "3"), 0);
    ck_assert_ptr_nonnull(strstr(evb_config_ignored(config, 0), "redis.max.retries: accepted"));
    ck_assert_ptr_null(evb_config_ignored(config, 1));
    ck_assert_int_eq(evbus_config_set(config, "redis.pool.size", "10"), 0);
    ck_assert_ptr_nonnull(strstr(evb_config_ignored(config, 0), "redis.pool.size: accepted"));
    ck_assert_ptr_nonnull(strstr(evb_config_ignored(config, 1), "redis.max.retries: accepted"));
    ck_assert_ptr_null(evb_config_ignored(config, 2));
    ck_assert_ptr_null(evb_config_ignored(config, -1));
}
END_TEST

/* ---- settings that contradict each other, and those that do not ---- */

static const struct {
    const char *text; /* key=value pairs, set in code; what stands behind a ';' is the file's */
    const char *says; /* NULL: it fits */
} cases[] = {
    {"redis.host=h", NULL},
    {"redis.host=h tls.enabled=yes", NULL},
    {"redis.url=rediss://h", NULL},
    {"redis.url=rediss://h tls.enabled=yes tls.ca.file=/ca tls.cert.file=/c tls.key.file=/k", NULL},
    {"redis.url=rediss://h tls.cert.file=/both", NULL},
    {"redis.url=rediss://h tls.enabled=no",
     "redis.url (by the program) says rediss:// and tls.enabled says no (by the program)"},
    {"group.consumer=a(b)", NULL},
    {"group.consumer=(b)", "group.consumer (by the program): a name cannot begin with \"(\""},
    {"tls.enabled=no;redis.url=rediss://h", NULL},
    {"redis.url=redis://h;redis.url=rediss://g", NULL},
    {"redis.url=rediss://h;tls.enabled=no", NULL},
    {"redis.path=/s tls.enabled=yes",
     "tls.enabled (by the program) with redis.path (by the program)"},
    {"redis.url=unix:///s;tls.enabled=yes", NULL},
    {"redis.path=/s;redis.url=rediss://h", "tls.enabled (file) with redis.path (by the program)"},
    {"redis.host=h tls.ca.file=/ca", "tls.ca.file is set (by the program), but TLS is off"},
    {"redis.host=h;tls.verify=none", "tls.verify is set (file), but TLS is off"},
    {"redis.host=h tls.ca.file=/ca tls.enabled=no", NULL},
    {"tls.ca.file=/ca", NULL},
    {"redis.host=h tls.enabled=yes tls.key.file=/k",
     "tls.key.file (by the program) without tls.cert.file"},
    {"sentinel.hosts=h", NULL},
    {"sentinel.hosts=h sentinel.tls=yes tls.ca.file=/ca", NULL},
    {"sentinel.hosts=h sentinel.tls=no tls.enabled=yes tls.ca.file=/ca", NULL},
    {"sentinel.hosts=h tls.ca.file=/ca", "tls.ca.file is set (by the program), but TLS is off"},
    {"sentinel.master=m", "sentinel.master is set (by the program), but sentinel.hosts is not"},
    {"redis.host=h;sentinel.tls=no", "sentinel.tls is set (file), but sentinel.hosts is not"},
    {"redis.url=redis://h;sentinel.hosts=h2 sentinel.master=m sentinel.password=p", NULL},
    {"redis.url=rediss-sentinel://h tls.enabled=no", "redis.url (by the program) says rediss://"},
    {"redis.url=rediss-cluster://h tls.ca.file=/ca", NULL},
    {"cluster.nodes=h sentinel.hosts=h",
     "cluster.nodes (by the program) and sentinel.hosts (by the program) are both set"},
    {"cluster.nodes=h;sentinel.hosts=h redis.path=/p", NULL},
    {"cluster.nodes=h redis.db=1",
     "redis.db is set (by the program) with cluster.nodes (by the program): a Redis"},
    {"cluster.nodes=h key.prefix={a}:", "key.prefix has a brace"},
    {"redis.host=h key.prefix={a}:", NULL},
};

/* Which of the two says where Redis is. Of the same source, the Sentinels. */
static const struct {
    const char *text, *hosts;
} addresses[] = {
    {"sentinel.hosts=s", "s"},
    {"sentinel.hosts=s redis.host=h redis.path=/p", "s"},
    {"redis.host=h;sentinel.hosts=s", ""},
    {"redis.path=/p;sentinel.hosts=s", ""},
    {"redis.url=redis://h;redis.url=redis-sentinel://s/m", ""},
    {"sentinel.hosts=s;redis.host=h redis.path=/p", "s"},
    {"redis.url=redis-sentinel://s,t/m;redis.host=h", "s,t"},
    {"redis.url=redis-sentinel://s/m sentinel.hosts=t", "t"},
};

static void set(evbus_config *settings, char *pairs, enum evb_cfg_layer layer, const char *origin)
{
    char *rest;
    for (char *pair = strtok_r(pairs, " ", &rest); pair; pair = strtok_r(NULL, " ", &rest)) {
        char *value = strchr(pair, '=');
        *value++ = '\0';
        struct evb_cfg_source source = {layer, pair, origin, false};
        int id = evb_config_find("", pair);
        ck_assert_int_ge(id, 0);
        ck_assert_int_eq(evb_config_load_value(settings, (enum evb_cfg)id, &source, value), 0);
    }
}

static evbus_config *settings_of(const char *pairs)
{
    evbus_config *settings = evbus_config_new();
    char text[256];
    snprintf(text, sizeof text, "%s", pairs);
    char *file = strchr(text, ';');
    if (file) {
        *file++ = '\0';
        set(settings, file, EVB_LAYER_FILE, "file");
    }
    set(settings, text, EVB_LAYER_CODE, "set");
    return settings;
}

START_TEST(sentinels_or_a_server)
{
    evbus_config *settings = settings_of(addresses[_i].text);
    ck_assert_str_eq(evb_config_text(settings, EVB_CFG_SENTINEL_HOSTS), addresses[_i].hosts);
    ck_assert_str_eq(evbus_config_get(settings, "bus.mode"), "hybrid");
    ck_assert_int_eq(evb_config_check(settings), 0);
    evbus_config_free(settings);
}
END_TEST

START_TEST(fits_together)
{
    evbus_config *settings = settings_of(cases[_i].text);
    int rc = evb_config_check(settings);
    ck_assert_msg(rc == (cases[_i].says ? EVBUS_EINVAL : 0), "%s: %s", cases[_i].text,
                  evbus_last_error());
    if (cases[_i].says)
        ck_assert_msg(strstr(evbus_last_error(), cases[_i].says) == evbus_last_error(), "%s: %s",
                      cases[_i].text, evbus_last_error());
    evbus_config_free(settings);
}
END_TEST

static const struct {
    const char *patterns;
    bool redis;
    const char *says;
} excludes[] = {
    {"", true, NULL},
    {" audit.>  task.* glob:x* ", true, NULL},
    {"audit.>, task.*", true, "history.exclude (here): "},
    {"task..a", true, "history.exclude (here): "},
    {"task..a", false, "history.exclude (here): "}, /* wrong is wrong, used or not */
};

START_TEST(exclude)
{
    evbus_config *settings = evbus_config_new();
    struct evb_cfg_source here = {EVB_LAYER_CODE, "history.exclude", "here", false};
    ck_assert_int_eq(
        evb_config_load_value(settings, EVB_CFG_HISTORY_EXCLUDE, &here, excludes[_i].patterns), 0);
    if (excludes[_i].redis)
        ck_assert_int_eq(evbus_config_set(settings, "redis.host", "h"), 0);
    int rc = evb_config_check(settings);
    ck_assert_int_eq(rc, excludes[_i].says ? EVBUS_EINVAL : 0);
    if (excludes[_i].says) {
        const char *error = evbus_last_error();
        size_t length = strlen(excludes[_i].says);
        ck_assert_msg(!strncmp(error, excludes[_i].says, length), "%s", error);
        ck_assert_msg(!strncmp(error + length, "pattern", 7), "%s", error);
    }
    evbus_config_free(settings);
}
END_TEST

/* ---- the settings as text: every key, its value, where it came from ---- */

static char *dump_of(const evbus_config *settings)
{
    char *text = evbus_config_dump(settings);
    ck_assert_ptr_nonnull(text);
    return text;
}

START_TEST(names_every_key)
{
    evbus_config *settings = evbus_config_new();
    char *text = dump_of(settings), *line = text;
    for (int i = 0; i < evbus_config_count(); i++) {
        size_t length = strlen(evbus_config_key(i));
        ck_assert_msg(strncmp(line, evbus_config_key(i), length) == 0 && line[length] == ' ',
                      "no %s", evbus_config_key(i));
        char *end = strchr(line, '\n');
        ck_assert_ptr_nonnull(end);
        *end = '\0';
        ck_assert_msg(strstr(line, "# default"), "%s", line);
        line = end + 1;
    }
    ck_assert_str_eq(line, "");
    evbus_string_free(text);
    evbus_config_free(settings);
}
END_TEST

START_TEST(can_be_read_back)
{
    static const char *const values[][2] = {{"bus.name", "it's # mine"},
                                            {"group.consumer", "'h"},
                                            {"redis.password.file", "/run/a b"},
                                            {"outbox.age", "90s"},
                                            {"redis.password", "CANARY"}};
    char path[] = "/tmp/evbus-dump-XXXXXX";
    evbus_config *settings = evbus_config_new(), *again = evbus_config_new();
    for (size_t i = 0; i < EVB_COUNT(values); i++)
        ck_assert_int_eq(evbus_config_set(settings, values[i][0], values[i][1]), 0);
    char *text = dump_of(settings);
    ck_assert_ptr_null(strstr(text, "CANARY"));
    int fd = mkstemp(path);
    ck_assert_int_ge(fd, 0);
    FILE *file = fdopen(fd, "w");
    fputs(text, file);
    fclose(file);
    ck_assert_msg(evbus_config_load_file(again, path) == 0, "%s", evbus_last_error());
    remove(path);
    for (int i = 0; i < evbus_config_count(); i++) {
        const char *key = evbus_config_key(i);
        ck_assert_msg(!strcmp(evbus_config_get(again, key), evbus_config_get(settings, key)), "%s",
                      key);
    }
    evbus_string_free(text);
    evbus_config_free(again);
    evbus_config_free(settings);
}
END_TEST

static void dump_once(bool fails)
{
    evbus_config *settings = evbus_config_new();
    char *text = settings ? evbus_config_dump(settings) : NULL;
    ck_assert(text || (fails && evbus_last_code() == EVBUS_ENOMEM));
    evbus_string_free(text);
    evbus_config_free(settings);
}

START_TEST(memory_runs_out)
{
    ck_assert_int_ge(memory_fail_each(dump_once), 10);
}
END_TEST

/* ---- memory runs out, and freed memory has no secrets in it ---- */

static char path[] = "/tmp/evbus-test-XXXXXX";
static int allocations_left;

static void put_secrets(void)
{
    static const char text[] = "redis.password = '" CANARY "'\nkey.prefix = file:\n"
                               "redis.url = redis://:" CANARY "@h:1\n";
    int fd = mkstemp(path);

    clearenv();
    setenv("REDIS_URL", "redis://u:" CANARY "@h:7/1", 1);
    setenv("EVBUS_KEY_PREFIX", "env:", 1);
    ck_assert_int_ge(fd, 0);
    ck_assert_int_eq((int)write(fd, text, sizeof text - 1), (int)sizeof text - 1);
    close(fd);
}

static void remove_file(void)
{
    unlink(path);
}

/* The same file in UTF-16. */
static int load_wide_file(evbus_config *c)
{
    char text[256] = "", wide[2 * sizeof text] = "";
    int fd = open(path, O_RDWR), rc;
    ssize_t length = read(fd, text, sizeof text);

    for (ssize_t i = 0; i < length; i++)
        wide[2 * i] = text[i];
    ck_assert_int_eq((int)pwrite(fd, wide, (size_t)length * 2, 0), (int)length * 2);
    rc = evbus_config_load_file(c, path);
    ck_assert_int_eq((int)pwrite(fd, text, (size_t)length, 0), (int)length);
    ck_assert_int_eq(ftruncate(fd, length), 0);
    close(fd);
    return rc;
}

static int set_url(evbus_config *c)
{
    return evbus_config_set(c, "redis.url", "redis://u:" CANARY "@h:7/1");
}

static int set_password(evbus_config *c)
{
    return evbus_config_set(c, "redis.password", CANARY);
}

static int set_prefix(evbus_config *c)
{
    return evbus_config_set(c, "key.prefix", "new:");
}

static int set_choice(evbus_config *c)
{
    return evbus_config_set(c, "log.level", "debug");
}

static int load_env(evbus_config *c)
{
    return evbus_config_load_env(c, "APP_");
}

static int load_file(evbus_config *c)
{
    return evbus_config_load_file(c, path);
}

static int (*const steps[])(evbus_config *) = {load_file,  load_wide_file, load_env,    set_url,
                                               set_choice, set_prefix,     set_password};

static void *alloc_some(size_t size)
{
    return allocations_left-- > 0 ? malloc(size) : NULL;
}

static void *resize_some(void *old, size_t size)
{
    return allocations_left-- > 0 ? realloc(old, size) : NULL;
}

START_TEST(nothing_changes_without_memory)
{
    int error = EVBUS_ENOMEM, tries;

    ck_assert_int_eq(evbus_set_allocator(alloc_some, resize_some, free), 0);
    allocations_left = 1000000;
    evbus_config *settings = evbus_config_new();
    ck_assert_int_eq(evbus_config_set(settings, "redis.db", "9"), 0);
    char *before = evbus_config_dump(settings);
    for (tries = 0; error; tries++) {
        ck_assert_int_lt(tries, 1000);
        allocations_left = tries;
        error = steps[_i](settings);
        ck_assert(error == 0 || (error == EVBUS_ENOMEM && evbus_last_code() == EVBUS_ENOMEM));
        allocations_left = 1000000;
        char *after = evbus_config_dump(settings);
        ck_assert_int_eq(strcmp(before, after) == 0, error != 0);
        evbus_string_free(after);
    }
    ck_assert_int_gt(tries, 3);
    evbus_string_free(before);
    evbus_config_free(settings);
}
END_TEST

START_TEST(results_without_memory)
{
    evbus_config *settings, *copy = NULL;
    char *dump = NULL;

    ck_assert_int_eq(evbus_set_allocator(alloc_some, resize_some, free), 0);
    allocations_left = 1000000;
    settings = evbus_config_new();
    ck_assert_int_eq(load_file(settings), 0);
    for (int n = 0; !copy || !dump; n++) {
        ck_assert_int_lt(n, 1000);
        allocations_left = n;
        copy = evb_config_copy(settings);
        ck_assert(copy || evbus_last_code() == EVBUS_ENOMEM);
        allocations_left = n;
        dump = evbus_config_dump(settings);
        ck_assert(dump || evbus_last_code() == EVBUS_ENOMEM);
        if (copy && dump)
            break;
        evbus_config_free(copy);
        evbus_string_free(dump);
        copy = NULL;
        dump = NULL;
    }
    evbus_config_free(copy);
    evbus_string_free(dump);
    evbus_config_free(settings);
}
END_TEST

/* An allocator that knows the sizes, so that it can look into what it is given back. */
static void release_looking(void *memory)
{
    size_t *block = memory;

    if (!memory)
        return;
    ck_assert_ptr_null(memmem(memory, block[-2], CANARY, strlen(CANARY)));
    free(block - 2);
}

static void *alloc_sized(size_t size)
{
    size_t *block = calloc(1, size + 2 * sizeof *block);

    if (!block)
        return NULL;
    block[0] = size;
    return block + 2;
}

static void *resize_sized(void *old, size_t size)
{
    void *next = alloc_sized(size);
    size_t keep = old ? ((size_t *)old)[-2] : 0;

    if (!next)
        return NULL;
    if (old)
        memcpy(next, old, keep < size ? keep : size);
    release_looking(old);
    return next;
}

START_TEST(secrets_are_wiped)
{
    evbus_config *settings;

    ck_assert_int_eq(evbus_set_allocator(alloc_sized, resize_sized, release_looking), 0);
    settings = evbus_config_new();
    for (size_t i = 0; i < EVB_COUNT(steps); i++) {
        ck_assert_int_eq(steps[i](settings), 0);
        ck_assert_str_eq(evb_config_text(settings, EVB_CFG_REDIS_PASSWORD), CANARY);
    }
    ck_assert_int_lt(evbus_config_set(settings, "redis.url", "redis://u:" CANARY "@h:x"), 0);
    ck_assert_int_lt(evbus_config_set(settings, "redis.url", "redis://u:" CANARY "%zz@h"), 0);
    ck_assert_int_eq(evbus_config_set(settings, "redis.password", "other"), 0);
    evbus_config_free(evb_config_copy(settings));
    evbus_string_free(evbus_config_dump(settings));
    evbus_config_free(settings);
}
END_TEST

static const struct {
    const char *title, *name;
} titles[] = {
    {"billing-worker", "billing-worker"},
    {"api", "api"},
    {"worker /srv/shop", "worker /srv/shop"},
    {"caf\xc3\xa9\xc3", "caf\xc3\xa9?"},
};

START_TEST(default_name_survives_a_process_title)
{
    char *full_name = program_invocation_name, *name = program_invocation_short_name;
    char arguments[32] = "/usr/bin/node";
    program_invocation_name = arguments;
    program_invocation_short_name = strrchr(arguments, '/') + 1;
    evbus_config *before = evbus_config_new();
    strncpy(arguments, titles[_i].title, sizeof arguments - 1);
    evbus_config *after = evbus_config_new();
    program_invocation_name = full_name;
    program_invocation_short_name = name;

    ck_assert_str_eq(evbus_config_get(before, "bus.name"), "node");
    ck_assert_str_eq(evbus_config_get(after, "bus.name"), titles[_i].name);
    evbus_config_free(before);
    evbus_config_free(after);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("config");
    TCase *tests = tcase_create("config");
    suite_add_tcase(suite, tests);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_loop_test(tests, row_is_sound, 0, EVB_CFG_COUNT);
    tcase_add_loop_test(tests, default_can_be_set, 0, EVB_CFG_COUNT);
    tcase_add_test(tests, count_and_index);
    tcase_add_test(tests, nulls);
    tcase_add_test(tests, defaults);
    tcase_add_loop_test(tests, set_and_get, 0, (int)EVB_COUNT(sets));
    tcase_add_loop_test(tests, set_refuses, 0, (int)EVB_COUNT(bad));
    tcase_add_test(tests, get_unknown);
    tcase_add_test(tests, long_values);
    tcase_add_test(tests, channel_prefix);
    tcase_add_test(tests, mode_resolves);
    tcase_add_test(tests, url_fills_the_keys);
    tcase_add_test(tests, url_and_tls);
    tcase_add_test(tests, password_file_and_password);
    tcase_add_test(tests, secrets_stay_secret);
    tcase_add_test(tests, a_lone_word_in_a_url);
    tcase_add_test(tests, misplaced_secrets);
    tcase_add_test(tests, dump_lines);
    tcase_add_test(tests, copies_are_apart);
    tcase_add_test(tests, password_function);
    tcase_add_test(tests, ignored_keys_are_named);

    tests = unit_case(suite, "config_check");
    tcase_add_loop_test(tests, fits_together, 0, (int)EVB_COUNT(cases));
    tcase_add_loop_test(tests, sentinels_or_a_server, 0, (int)EVB_COUNT(addresses));
    tcase_add_loop_test(tests, exclude, 0, (int)EVB_COUNT(excludes));

    tests = unit_case(suite, "config_dump");
    tcase_add_test(tests, names_every_key);
    tcase_add_test(tests, can_be_read_back);
    tcase_add_test(tests, memory_runs_out);

    tests = tcase_create("config memory");
    suite_add_tcase(suite, tests);
    tcase_add_checked_fixture(tests, put_secrets, remove_file);
    tcase_add_loop_test(tests, nothing_changes_without_memory, 0, (int)EVB_COUNT(steps));
    tcase_add_test(tests, results_without_memory);
    tcase_add_test(tests, secrets_are_wiped);
    tcase_add_loop_test(tests, default_name_survives_a_process_title, 0, EVB_COUNT(titles));
    return unit_run(suite);
}
