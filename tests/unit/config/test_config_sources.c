/* test_config_sources.c - a file, the environment and code together: the order in which they are
 * loaded does not matter, and conflicts between them cause errors or warnings. */
#include "config/config.h"
#include "harness/must.h"
#include "harness/suite.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define COUNT(array) (sizeof(array) / sizeof(array)[0])

enum { TEXT = 2000, RESULT = 20000, VARIABLES = 64 };

struct sources { /* each has KEY=VALUE pairs, separated by spaces */
    const char *file, *env, *code;
};

static const char *const orders[] = {"cef", "cfe", "fce", "ecf", "efc", "fec"};
enum { CODE_BEFORE_ENV = 3 }; /* in that many of the first orders */

static void load_file(evbus_config *config, char *pairs)
{
    char path[200];
    snprintf(path, sizeof path, "%s/bus.conf", suite_folder());
    remove(path); /* truncating would make some file systems wait for the disk */
    FILE *file = fopen(path, "w");
    ck_assert_ptr_nonnull(file);
    for (char *pair; (pair = strsep(&pairs, " "));)
        fprintf(file, "%s\n", pair);
    fclose(file);
    must(evbus_config_load_file(config, path) == 0);
}

static void load_env(evbus_config *config, char *pairs)
{
    const char *variables[VARIABLES] = {NULL};
    for (int i = 0; pairs && *pairs; i++)
        variables[i] = strsep(&pairs, " ");
    must(evbus_config_load_vars(config, "APP_", variables) == 0);
}

static void load_code(evbus_config *config, char *pairs)
{
    while (pairs && *pairs) {
        char *value = strsep(&pairs, " "), *key = strsep(&value, "=");
        must(evbus_config_set(config, key, value) == 0);
    }
}

static evbus_config *load(struct sources sources, const char *order)
{
    evbus_config *config = evbus_config_new();
    char file[TEXT], env[TEXT], code[TEXT];
    snprintf(file, TEXT, "%s", sources.file);
    snprintf(env, TEXT, "%s", sources.env);
    snprintf(code, TEXT, "%s", sources.code);
    for (; *order; order++) {
        if (*order == 'f')
            load_file(config, file);
        else if (*order == 'e')
            load_env(config, env);
        else
            load_code(config, code);
    }
    return config;
}

/* ---- any settings, in any order ---- */

static const struct {
    const char *key, *variable, *alias, *values[9];
} settings[] = {
    {"redis.url",
     "REDIS_URL",
     "REDIS_URL",
     {"redis://a", "redis://u:p@b:7000/2", "rediss://:q@c", "rediss://a?ssl_ca_certs=url.pem",
      "unix:///url.sock", "memory://", "redis-sentinel://s1,s2/m", "rediss-cluster://n1"}},
    {"tls.enabled", "TLS_ENABLED", "REDIS_TLS", {"yes", "no"}},
    {"tls.ca.file", "TLS_CA_FILE", "REDIS_TLS_CA", {"a.pem", "b.pem"}},
    {"tls.ca.pem", "TLS_CA_PEM", NULL, {"text"}},
    {"tls.verify", "TLS_VERIFY", NULL, {"ca", "none"}},
    {"redis.host", "REDIS_HOST", "REDIS_HOST", {"a", "b:7001"}},
    {"redis.port", "REDIS_PORT", "REDIS_PORT", {"6379", "7001"}},
    {"redis.db", "REDIS_DB", "REDIS_DB", {"0", "3"}},
    {"redis.path", "REDIS_PATH", NULL, {"/key.sock"}},
    {"redis.username", "REDIS_USERNAME", "REDIS_USERNAME", {"v", "w"}},
    {"redis.password", "REDIS_PASSWORD", "REDIS_PASSWORD", {"r", "s"}},
    {"redis.password.file", "REDIS_PASSWORD_FILE", "REDIS_PASSWORD_FILE", {"password"}},
    {"sentinel.hosts", "SENTINEL_HOSTS", "REDIS_SENTINELS", {"s3"}},
    {"cluster.nodes", "CLUSTER_NODES", "REDIS_CLUSTER_NODES", {"n2"}},
    {"bus.mode", "BUS_MODE", "REDIS_ENABLED", {"yes", "no"}},
};
enum { FREQUENT_SETTINGS = 2 };

static void maybe_add(char *pairs, const char *prefix, const char *name, size_t i, unsigned *seed)
{
    int count = 1;
    while (settings[i].values[count])
        count++;
    if (name && rand_r(seed) % (i < FREQUENT_SETTINGS ? 3 : 14) == 0)
        snprintf(pairs + strlen(pairs), TEXT - strlen(pairs), "%s%s=%s ", prefix, name,
                 settings[i].values[rand_r(seed) % count]);
}

/* The dump, the password and the verdict. Warnings about memory:// list settings as they came. */
static void describe(struct sources sources, const char *order, char result[RESULT])
{
    evbus_config *config = load(sources, order);
    char *dump = evbus_config_dump(config), *rest = dump;
    int used = snprintf(result, RESULT, "%s %s\n", evb_config_text(config, EVB_CFG_REDIS_PASSWORD),
                        evb_config_check(config) ? evbus_last_error() : "opens");
    for (char *line; (line = strsep(&rest, "\n"));)
        if (line[0] != '#' || !strstr(line, "memory://"))
            used += snprintf(result + used, (size_t)(RESULT - used), "%s\n", line);
    evbus_string_free(dump);
    evbus_config_free(config);
}

static void expect_one_result(struct sources sources, size_t from, size_t to)
{
    static char first[RESULT], other[RESULT];
    describe(sources, orders[from], first);
    for (size_t i = from + 1; i < to; i++) {
        size_t line = 0;
        describe(sources, orders[i], other);
        for (size_t at = 0; first[at] && first[at] == other[at]; at++)
            if (first[at] == '\n')
                line = at + 1;
        ck_assert_msg(strcmp(first, other) == 0, "file %s; env %s; code %s\n%s: %.99s\n%s: %.99s",
                      sources.file, sources.env, sources.code, orders[from], first + line,
                      orders[i], other + line);
    }
}

START_TEST(every_order_gives_one_result)
{
    unsigned seed = suite_seed("settings");
    for (int round = suite_rounds(1500); round > 0; round--) {
        char file[TEXT] = "", env[TEXT] = "", code[TEXT] = "";
        for (size_t i = 0; i < COUNT(settings); i++) {
            maybe_add(file, "", settings[i].key, i, &seed);
            maybe_add(env, "", settings[i].alias, i, &seed);
            maybe_add(env, "APP_", settings[i].variable, i, &seed);
            maybe_add(env, "EVBUS_", settings[i].variable, i, &seed);
            maybe_add(code, "", settings[i].key, i, &seed);
        }
        struct sources sources = {file, env, code};
        if (strstr(env, "REDIS_TLS=") && strstr(code, "redis.url=")) { /* see the next test */
            expect_one_result(sources, 0, CODE_BEFORE_ENV);
            expect_one_result(sources, CODE_BEFORE_ENV, COUNT(orders));
        } else {
            expect_one_result(sources, 0, COUNT(orders));
        }
    }
}
END_TEST

/* Released programs rely on each of the two results. */
START_TEST(later_url_keeps_tls_of_an_alias)
{
    for (size_t i = 0; i < COUNT(orders); i++) {
        struct sources sources = {"", "REDIS_TLS=yes", "redis.url=redis://a"};
        evbus_config *config = load(sources, orders[i]);
        ck_assert_str_eq(evbus_config_get(config, "tls.enabled"),
                         i < CODE_BEFORE_ENV ? "no" : "yes");
        evbus_config_free(config);
    }
}
END_TEST

/* ---- the results ---- */

static const struct {
    struct sources sources;
    const char *tls;
} tls_rows[] = {
    {{"tls.enabled=yes", "EVBUS_REDIS_URL=redis://a", ""}, "yes"},
    {{"tls.enabled=yes", "REDIS_URL=rediss://a", "redis.url=redis://b"}, "yes"},
    {{"tls.enabled=yes", "REDIS_TLS=no", "redis.url=redis://b"}, "yes"},
    {{"tls.enabled=yes", "REDIS_URL=unix:///s", "redis.host=b"}, "yes"},
    {{"", "APP_TLS_ENABLED=yes EVBUS_REDIS_URL=redis://a", ""}, "yes"},
    {{"", "EVBUS_TLS_ENABLED=yes", "redis.url=redis://a"}, "yes"},
    {{"", "REDIS_TLS=yes REDIS_URL=redis://a", ""}, "yes"},
    {{"", "REDIS_TLS=yes APP_REDIS_SSL=yes EVBUS_REDIS_URL=redis://a", ""}, "no"},
    {{"", "REDIS_TLS_ENABLED=yes", "redis.url=redis://a"}, "no"},
    {{"redis.url=rediss://a", "EVBUS_REDIS_URL=redis://b", ""}, "no"},
    {{"tls.enabled=no tls.ca.file=ca", "EVBUS_REDIS_URL=redis://b", ""}, "no"},
    {{"tls.enabled=yes tls.ca.file=ca", "EVBUS_REDIS_URL=unix:///s", ""}, "no"},
    {{"tls.enabled=yes tls.ca.file=ca", "EVBUS_REDIS_URL=memory://", ""}, "no"},
};

START_TEST(plain_url_keeps_requested_tls)
{
    for (size_t i = 0; i < COUNT(orders); i++) {
        evbus_config *config = load(tls_rows[_i].sources, orders[i]);
        must(evb_config_check(config) == 0);
        ck_assert_str_eq(evbus_config_get(config, "tls.enabled"), tls_rows[_i].tls);
        evbus_config_free(config);
    }
}
END_TEST

static const struct {
    const char *file, *env;
    const char *warning, *other_origin; /* parts of one warning; NULL: there is no warning */
} warning_rows[] = {
    {"redis.host=a", "REDIS_URL=redis://b", "REDIS_URL overrides the server", "conf:1"},
    {"redis.url=redis://a", "REDIS_PORT=1", "REDIS_PORT overrides the server", "conf:1"},
    {"redis.url=redis://a", "REDIS_HOST=a:1", "REDIS_HOST overrides the server", "conf:1"},
    {"sentinel.hosts=a", "REDIS_HOST=a", "REDIS_HOST overrides the server", "conf:1"},
    {"redis.url=redis://a/1", "REDIS_DB=2", "REDIS_DB overrides redis.db", "conf:1"},
    {"redis.url=redis://a", "REDIS_URL=redis://a/2", "REDIS_URL overrides redis.db", "conf:1"},
    {"redis.host=a tls.enabled=no", "REDIS_SSL=1", "REDIS_SSL overrides tls.enabled", "conf:2"},
    {"redis.url=rediss://a", "REDIS_URL=unix:///s", "REDIS_URL overrides tls.enabled", "conf:1"},
    {"", "EVBUS_REDIS_URL=redis://a ENABLE_REDIS_EVENTS=0", "turns Redis off", "EVBUS_REDIS_URL"},
    {"", "EVBUS_REDIS_URL=memory:// REDIS_ENABLED=0", "turns Redis off", "EVBUS_REDIS_URL"},
    {"redis.host=a", "REDIS_ENABLED=0", "REDIS_ENABLED turns Redis off", "conf:1"},
    {"bus.mode=local-only", "REDIS_ENABLED=1", "REDIS_ENABLED overrides bus.mode", "conf:1"},
    {"auth.shared=yes", "EVBUS_REDIS_HOST=a REDIS_URL=redis://:p@b:1/2", NULL, NULL},
    {"redis.url=rediss://a", "REDIS_TLS=no EVBUS_TLS_ENABLED=no", NULL, NULL},
    {"", "EVBUS_REDIS_URL=redis://a REDIS_ENABLED=0 EVBUS_BUS_MODE=hybrid", NULL, NULL},
    {"", "REDIS_URL=redis://a/1 REDIS_HOST=a REDIS_PORT=6379", NULL, NULL},
    {"", "REDIS_URL=redis://a/1 REDIS_HOST=b REDIS_DB=2", NULL, NULL},
    {"", "REDIS_URL=redis://a/0 REDIS_HOST=b", NULL, NULL},
    {"", "REDIS_URL=redis://:p@a REDIS_HOST=A REDIS_PORT=6379", NULL, NULL},
    {"", "REDIS_URL=redis://:p@a:1 REDIS_HOST=a REDIS_PORT=tcp://10.0.0.1:6379", NULL, NULL},
    {"", "REDIS_URL=redis://:p@a REDIS_HOST=b REDIS_PASSWORD=q", NULL, NULL},
    {"", "REDIS_URL=redis://:p@a REDIS_HOST=b REDIS_PASSWORD_FILE=f", NULL, NULL},
    {"", "REDIS_URL=redis://:p@a REDIS_HOST=b EVBUS_REDIS_URL=redis://:q@c", NULL, NULL},
    {"", "REDIS_URL=redis://:p@a REDIS_HOST=b REDIS_ENABLED=0", NULL, NULL},
    {"", "REDIS_URL=redis://:p@a REDIS_SENTINELS=s", NULL, NULL},
    {"", "REDIS_URL=redis://a REDIS_HOST=b REDIS_SSL=1 REDIS_ENABLED=1", NULL, NULL},
    {"", "EVBUS_REDIS_HOST=a REDIS_URL=redis://b:6379", NULL, NULL},
    {"", "REDIS_HOST=b REDIS_ENABLED=0", NULL, NULL},
    {"redis.host=a", "REDIS_PASSWORD=p REDIS_PORT=1", NULL, NULL},
    {"redis.host=a redis.password.file=p", "REDIS_URL=redis://a", NULL, NULL},
    {"redis.password.file=p", "REDIS_URL=redis://a", NULL, NULL},
    {"redis.url=memory:// redis.password.file=p", "REDIS_URL=redis://a", NULL, NULL},
    {"redis.url=rediss://a redis.password.file=p",
     "EVBUS_REDIS_URL=redis://:p@b REDIS_URL=redis://:q@c/1 REDIS_TLS=no", NULL, NULL},
    {"redis.host=a", "EVBUS_BUS_MODE=local-only REDIS_HOST=b REDIS_ENABLED=0", NULL, NULL},
    {"key.prefix=\"shop:\"", "", "double quotes are part of key.prefix", "conf:1"},
    {"", "EVBUS_BUS_NAME=\"shop\"", "double quotes are part of bus.name", "EVBUS_BUS_NAME"},
    {"key.prefix='\"shop:\"' sentinel.hosts=\"a\" sentinel.master=\"m\"", "", NULL, NULL},
    {"key.prefix=\"shop:\" redis.password=\"p\"", "EVBUS_KEY_PREFIX=shop:", NULL, NULL},
    {"redis.username=\"app\"", "EVBUS_REDIS_URL=redis://app:p@a", NULL, NULL},
};

START_TEST(conflicts_name_both_origins)
{
    struct sources sources = {warning_rows[_i].file, warning_rows[_i].env, ""};
    evbus_config *config = load(sources, orders[0]);
    must(evb_config_check(config) == 0);
    char *dump = evbus_config_dump(config), *warnings = strstr(dump, "\n# ");
    if (warning_rows[_i].warning) {
        ck_assert_ptr_nonnull(warnings);
        ck_assert_msg(strstr(warnings, warning_rows[_i].warning), "%s", warnings);
        ck_assert_msg(strstr(warnings, warning_rows[_i].other_origin), "%s", warnings);
    } else {
        ck_assert_pstr_eq(warnings, NULL);
    }
    evbus_string_free(dump);
    evbus_config_free(config);
}
END_TEST

static const struct {
    struct sources sources;
    const char *error, *other_origin; /* parts of the message */
} refused_rows[] = {
    {{"", "EVBUS_REDIS_HOST=a REDIS_URL=redis://b:1", ""}, "port (REDIS_URL)", "EVBUS_REDIS_HOST"},
    {{"", "EVBUS_REDIS_HOST=a REDIS_URL=redis://b/1", ""}, "db (REDIS_URL)", "EVBUS_REDIS_HOST"},
    {{"redis.host=a redis.db=1", "REDIS_HOST=b", ""}, "conf:2", "(REDIS_HOST)"},
    {{"", "EVBUS_REDIS_PORT=1 REDIS_URL=redis://:p@b", ""}, "password (REDIS_URL)", "EVBUS_REDIS_"},
    {{"", "EVBUS_REDIS_HOST=a REDIS_URL=redis://:p@b", ""}, "password (REDIS_URL)", "EVBUS_REDIS_"},
    {{"", "EVBUS_REDIS_HOST=a REDIS_URL=redis://p@b", ""}, "username (REDIS_URL)", "EVBUS_REDIS_"},
    {{"", "REDIS_URL=redis://:p@b", "redis.host=a"}, "password (REDIS_URL)", "(the program)"},
    {{"redis.host=a redis.password.file=p", "EVBUS_REDIS_URL=redis://b", ""}, "conf:2", "EVBUS_"},
    {{"sentinel.hosts=a sentinel.password=p", "REDIS_SENTINELS=b", ""}, "conf:2", "_SENTINELS"},
    {{"", "REDIS_URL=redis://:p@a REDIS_HOST=b", ""}, "REDIS_HOST sends", "URL to another host"},
    {{"", "REDIS_URL=redis://p@a REDIS_HOST=b", ""}, "REDIS_HOST sends", "URL to another host"},
    {{"", "REDIS_URL=redis://:p@a REDIS_HOST=a:1", ""}, "REDIS_HOST sends", "URL to another port"},
    {{"", "REDIS_URL=redis://:p@a:1 REDIS_PORT=2", ""}, "REDIS_PORT sends", "URL to another port"},
    {{"", "REDIS_URL=unix://:p@/s REDIS_HOST=b", ""}, "REDIS_HOST sends", "URL to another host"},
    {{"", "REDIS_URL=redis://a/1 REDIS_HOST=b", ""}, "REDIS_HOST moves the database", "REDIS_URL"},
    {{"", "REDIS_URL=redis://a/1 REDIS_HOST=a REDIS_PORT=2", ""}, "REDIS_PORT moves", "REDIS_URL"},
    {{"redis.url=rediss://a", "REDIS_URL=redis://a", ""}, "REDIS_URL turns off the TLS", "conf:1"},
    {{"redis.url=rediss://a", "REDIS_TLS=no", "auth.shared=yes"}, "REDIS_TLS turns off", "conf:1"},
    {{"redis.host=a tls.enabled=yes", "REDIS_SSL=0", ""}, "REDIS_SSL turns off the TLS", "conf:2"},
    {{"", "EVBUS_REDIS_URL=redis://a REDIS_ENABLED=0", ""}, "REDIS_ENABLED", "EVBUS_REDIS_URL"},
    {{"", "APP_REDIS_HOST=a REDIS_ENABLED=0", ""}, "REDIS_ENABLED turns", "APP_REDIS_HOST"},
    {{"", "REDIS_ENABLED=0", "redis.url=redis://a"}, "REDIS_ENABLED turns", "the program names"},
};

START_TEST(misrouting_and_downgrades_are_refused)
{
    for (size_t i = 0; i < COUNT(orders); i++) {
        evbus_config *config = load(refused_rows[_i].sources, orders[i]);
        ck_assert_int_eq(evb_config_check(config), EVBUS_EINVAL);
        const char *error = evbus_last_error();
        ck_assert_msg(strstr(error, refused_rows[_i].error), "%s", error);
        ck_assert_msg(strstr(error, refused_rows[_i].other_origin), "%s", error);
        evbus_config_free(config);
    }
}
END_TEST

static int supply_password(char *password, size_t room, void *user)
{
    (void)user;
    return snprintf(password, room, "own");
}

START_TEST(password_source_replaces_another_servers_password)
{
    struct sources sources = {"", "REDIS_URL=redis://:p@b", "redis.host=a"};
    evbus_config *config = load(sources, orders[0]);
    must(evbus_config_set_password_source(config, supply_password, NULL) == 0);
    must(evb_config_check(config) == 0);
    evbus_config_free(config);
}
END_TEST

#define CACHE "REDIS_URL=redis://:p@cache:1/2 REDIS_TLS=yes REDIS_SENTINEL_HOSTS=s "

static const struct {
    struct sources sources;
    const char *result; /* bus.mode, redis.host:redis.port/redis.db, the password, tls.enabled */
} inherited_rows[] = {
    {{"", CACHE, "bus.name=shop"}, "hybrid cache:1/2 p yes"},
    {{"bus.name=shop", CACHE, "bus.mode=hybrid"}, "hybrid cache:1/2 p yes"},
    {{"", "EVBUS_REDIS_URL=redis://:q@a:3/4", "bus.name=shop"}, "hybrid a:3/4 q no"},
    {{"", CACHE "REDIS_ENABLED=0", "redis.host=own"}, "hybrid own:6379/0  no"},
    {{"", CACHE, "redis.url=redis://own"}, "hybrid own:6379/0  no"},
    {{"", CACHE, "redis.port=5"}, "hybrid 127.0.0.1:5/0  no"},
    {{"", "REDIS_TLS_ENABLED=yes", "cluster.nodes=own"}, "hybrid 127.0.0.1:6379/0  no"},
    {{"", CACHE "REDIS_PORT=invalid", "bus.mode=local-only"}, "local-only 127.0.0.1:6379/0  no"},
    {{"", CACHE, "redis.url="}, "local-only 127.0.0.1:6379/0  no"},
    {{"redis.host=own", CACHE, ""}, "hybrid own:6379/0  no"},
    {{"redis.host=own", CACHE "EVBUS_REDIS_URL=redis://a", ""}, "hybrid a:6379/0  no"},
    {{"", CACHE "EVBUS_REDIS_PASSWORD=q", "redis.host=own"}, "hybrid own:6379/0 q no"},
    {{"", "EVBUS_REDIS_URL=redis://:q@a:3/4", "redis.host=own"}, "hybrid own:6379/0  no"},
    {{"", "EVBUS_REDIS_URL=rediss://:q@a:3/4", "redis.host=a redis.port=3"}, "hybrid a:3/4 q yes"},
    {{"", "EVBUS_REDIS_HOST=A EVBUS_REDIS_DB=4", "redis.host=a:3"}, "hybrid a:3/4  no"},
    {{"", "EVBUS_REDIS_PORT=invalid", "redis.host=a redis.port=3"}, "hybrid a:3/0  no"},
    {{"", "EVBUS_REDIS_PORT=3 EVBUS_REDIS_DB=4", "redis.host=a"}, "hybrid a:3/4  no"},
    {{"", "EVBUS_REDIS_URL=redis://:q@a:3/4", "redis.host=a redis.port=5"}, "hybrid a:5/0  no"},
    {{"", "EVBUS_REDIS_HOST=a EVBUS_REDIS_DB=4", "redis.port=5"}, "hybrid 127.0.0.1:5/0  no"},
    {{"", "EVBUS_REDIS_PORT=3 EVBUS_REDIS_DB=4", "redis.path=/s"}, "hybrid 127.0.0.1:6379/0  no"},
    {{"", "EVBUS_REDIS_URL=redis-sentinel://s/m/4", "sentinel.hosts=s sentinel.master=n"},
     "hybrid 127.0.0.1:6379/0  no"},
    {{"", "EVBUS_REDIS_HOST=a EVBUS_TLS_ENABLED=yes", "redis.url=redis://a"},
     "hybrid a:6379/0  yes"},
    {{"", "EVBUS_REDIS_URL=rediss://a", "redis.host=b tls.enabled=no"}, "hybrid b:6379/0  no"},
    {{"", "EVBUS_REDIS_URL=rediss://a/4", "redis.url=rediss://b"}, "hybrid b:6379/0  yes"},
    {{"", "EVBUS_REDIS_URL=rediss://a", "redis.url=memory://"}, "hybrid 127.0.0.1:6379/0  no"},
    {{"", "EVBUS_REDIS_URL=rediss://a", "redis.url="}, "local-only 127.0.0.1:6379/0  no"},
};

START_TEST(own_server_inherits_nothing_of_another)
{
    const char *variables[VARIABLES] = {"EVBUS_KEY_PREFIX=shop:"};
    char env[TEXT], result[TEXT], *pairs = env;
    snprintf(env, sizeof env, "%s", inherited_rows[_i].sources.env);
    for (int i = 1; pairs && *pairs; i++)
        variables[i] = strsep(&pairs, " ");

    evbus_config *config = load(inherited_rows[_i].sources, "cf");
    must(evbus_config_inherit_env(config, variables) == 0);
    must(evb_config_check(config) == 0);
    snprintf(result, sizeof result, "%s %s:%s/%s %s %s", evbus_config_get(config, "bus.mode"),
             evbus_config_get(config, "redis.host"), evbus_config_get(config, "redis.port"),
             evbus_config_get(config, "redis.db"), evb_config_text(config, EVB_CFG_REDIS_PASSWORD),
             evbus_config_get(config, "tls.enabled"));
    ck_assert_str_eq(result, inherited_rows[_i].result);
    ck_assert_str_eq(evbus_config_get(config, "key.prefix"), "shop:");
    evbus_config_free(config);
}
END_TEST

START_TEST(minimum_tls_version_applies_to_every_server)
{
    const char *variables[] = {"EVBUS_REDIS_HOST=a", "EVBUS_TLS_MIN_VERSION=1.3", NULL};
    evbus_config *config = load((struct sources){"", "", "redis.url=rediss://b"}, "c");
    must(evbus_config_inherit_env(config, variables) == 0);
    ck_assert_str_eq(evbus_config_get(config, "tls.min.version"), "1.3");
    evbus_config_free(config);
}
END_TEST

START_TEST(request_for_tls_is_not_skipped_silently)
{
    static const char *const variables[][3] = {{"EVBUS_TLS_ENABLED=yes", "EVBUS_REDIS_HOST=a"},
                                               {"EVBUS_REDIS_URL=rediss://a"},
                                               {"EVBUS_REDIS_URL=rediss://b"}};
    evbus_config *config = load((struct sources){"", "", "redis.url=redis://b"}, "c");
    ck_assert_int_eq(evbus_config_inherit_env(config, variables[_i]), EVBUS_EINVAL);
    const char *error = evbus_last_error();
    ck_assert_msg(strstr(error, _i ? "EVBUS_REDIS_URL" : "EVBUS_TLS_ENABLED"), "%s", error);
    ck_assert_msg(strstr(error, "set tls.enabled"), "%s", error);
    evbus_config_free(config);
}
END_TEST

static const struct {
    struct sources sources;
    bool opens_with_path, opens_with_text; /* in REDIS_TLS_CA */
} ca_rows[] = {
    {{"", "", ""}, true, true},
    {{"", "EVBUS_REDIS_URL=redis://a REDIS_URL=rediss://:p@b", ""}, true, true},
    {{"", "REDIS_TLS=yes EVBUS_REDIS_URL=unix:///s", ""}, true, true},
    {{"", "REDIS_URL=unix:///s", ""}, true, true},
    {{"", "REDIS_URL=rediss://a", "redis.url=memory://"}, true, true},
    {{"", "REDIS_URL=rediss://a", "bus.mode=local-only"}, true, true},
    {{"", "REDIS_HOST=a REDIS_TLS=no", ""}, true, true},
    {{"redis.host=a", "", ""}, true, true},
    {{"", "", "redis.url=rediss://a tls.ca.file=own"}, true, true},
    {{"", "", "redis.url=rediss://a tls.ca.pem=own"}, true, true},
    {{"", "REDIS_URL=rediss://a APP_TLS_CA_PEM=own", ""}, true, true},
    {{"", "REDIS_URL=redis://a APP_TLS_CA_PEM=own", ""}, false, false},
    {{"redis.url=rediss://a tls.ca.pem=own", "", ""}, true, true},
    {{"", "", "redis.url=rediss://a"}, true, false},
    {{"redis.url=rediss://a tls.ca.file=own", "", ""}, true, false},
    {{"sentinel.hosts=a sentinel.tls=yes", "", ""}, true, false},
    {{"", "REDIS_URL=redis://a", ""}, false, false},
    {{"redis.host=a", "REDIS_PASSWORD=p", ""}, false, false},
    {{"redis.host=a tls.ca.file=own", "", ""}, false, false},
};

START_TEST(shared_ca_stops_only_a_bus_that_it_concerns)
{
    for (size_t i = 0; i < 2 * COUNT(orders); i++) {
        struct sources sources = ca_rows[_i].sources;
        bool is_text = i % 2;
        char env[TEXT];
        snprintf(env, sizeof env, "REDIS_TLS_CA=%s %s", is_text ? "PEM\ntext" : "ca", sources.env);
        sources.env = env;
        evbus_config *config = load(sources, orders[i / 2]);
        ck_assert_int_eq(evb_config_check(config) == 0,
                         is_text ? ca_rows[_i].opens_with_text : ca_rows[_i].opens_with_path);
        evbus_config_free(config);
    }
}
END_TEST

/* ---- PEM text ---- */

#define TLS   "redis.url=rediss://a "
#define PLAIN "redis.url=redis://a "

/* `part` is in the error, or else in the warnings. NULL: there are neither. */
static void expect_verdict(const evbus_config *config, bool opens, const char *part)
{
    ck_assert_int_eq(evb_config_check(config), opens ? 0 : EVBUS_EINVAL);
    char *dump = evbus_config_dump(config);
    const char *said = opens ? strstr(dump, "\n# ") : evbus_last_error();
    ck_assert_msg(part ? said && strstr(said, part) : !said, "got: %s", said ? said : "nothing");
    evbus_string_free(dump);
}

static const struct {
    struct sources sources;
    const char *file, *pem, *warning;
} form_rows[] = {
    {{TLS "tls.ca.file=f", "EVBUS_TLS_CA_PEM=p", ""}, "", "p", NULL},
    {{TLS "tls.ca.file=f", "REDIS_TLS_CA=g APP_TLS_CA_PEM=p", ""}, "", "p", NULL},
    {{TLS, "APP_REDIS_TLS_CA=PEM\ntext EVBUS_TLS_CA_PEM=p", ""}, "", "p", NULL},
    {{TLS, "EVBUS_TLS_CA_PEM=p", "tls.ca.file=f"}, "f", "", NULL},
    {{TLS, "EVBUS_TLS_CA_PEM=p", "tls.ca.file="}, "", "p", NULL},
    {{TLS, "EVBUS_TLS_CA_FILE=f", "tls.ca.pem="}, "f", "", NULL},
    {{TLS, "EVBUS_TLS_CA_PEM=p EVBUS_TLS_CA_FILE=f", ""}, "f", "", "(EVBUS_TLS_CA_PEM) is ignored"},
    {{"", "", "redis.url=rediss://a?ssl_ca_certs=f tls.ca.pem=p"}, "f", "", "is ignored"},
    {{TLS "tls.ca.pem=p", "REDIS_TLS_CA=f", ""}, "f", "", "is set too (REDIS_TLS_CA)"},
    {{"sentinel.hosts=a sentinel.tls=yes", "APP_TLS_CA_PEM=p", ""}, "", "p", NULL},
    {{"redis.url=memory://", "APP_TLS_CA_PEM=p", ""}, "", "", NULL},
};

START_TEST(only_one_form_counts)
{
    for (size_t i = 0; i < COUNT(orders); i++) {
        evbus_config *config = load(form_rows[_i].sources, orders[i]);
        ck_assert_str_eq(evb_config_text(config, EVB_CFG_TLS_CA_FILE), form_rows[_i].file);
        ck_assert_str_eq(evb_config_text(config, EVB_CFG_TLS_CA_PEM), form_rows[_i].pem);
        expect_verdict(config, true, form_rows[_i].warning);
        evbus_config_free(config);
    }
}
END_TEST

static const struct {
    struct sources sources;
    bool opens;
    const char *message;
} unused_rows[] = {
    {{PLAIN, "EVBUS_TLS_CA_PEM=p", ""}, false, "but TLS is off"},
    {{PLAIN, "", "tls.cert.pem=p"}, false, "but TLS is off"},
    {{PLAIN, "APP_TLS_CA_FILE=f", ""}, false, "but TLS is off"},
    {{PLAIN "tls.ca.file=f", "APP_TLS_CA_PEM=p", ""}, false, "but TLS is off"},
    {{PLAIN "tls.ca.pem=p", "APP_TLS_CA_PEM=p", ""}, false, "but TLS is off"},
    {{PLAIN, "APP_TLS_KEY_PEM=p", ""}, true, "(APP_TLS_KEY_PEM) is ignored, because TLS is off"},
    {{PLAIN "tls.enabled=no", "APP_TLS_KEY_PEM=p", ""}, true, NULL},
    {{PLAIN, "EVBUS_TLS_CA_EXTRA=p", ""}, true, NULL},
    {{TLS, "APP_TLS_KEY_PEM=p", ""}, false, "without tls.cert.file or tls.cert.pem"},
    {{TLS "tls.cert.pem=p tls.cert.file=f", "", ""}, true, "tls.cert.file is set too"},
    {{TLS "tls.cert.pem=p tls.key.pem=p tls.key.file=f", "", ""}, true, "tls.key.file is set too"},
};

START_TEST(unused_text_is_reported)
{
    evbus_config *config = load(unused_rows[_i].sources, orders[0]);
    expect_verdict(config, unused_rows[_i].opens, unused_rows[_i].message);
    evbus_config_free(config);
}
END_TEST

/* ---- errors ---- */

START_TEST(errors_name_both_origins)
{
    static const char *const rows[][2] = {{"tls.ca.file=ca", "EVBUS_REDIS_URL=redis://a"},
                                          {"tls.enabled=yes", "EVBUS_REDIS_PATH=/s"},
                                          {"redis.db=1", "EVBUS_CLUSTER_NODES=a"},
                                          {"key.prefix={a}", "EVBUS_CLUSTER_NODES=a"},
                                          {"outbox.file=f redis.host=a", "EVBUS_OUTBOX_FULL=off"}};
    for (size_t i = 0; i < COUNT(rows); i++) {
        evbus_config *config = load((struct sources){rows[i][0], rows[i][1], ""}, orders[0]);
        ck_assert_int_eq(evb_config_check(config), EVBUS_EINVAL);
        const char *error = evbus_last_error();
        ck_assert_msg(strstr(error, "conf:1)") && strstr(error, "(EVBUS_"), "%s", error);
        evbus_config_free(config);
    }
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("config_sources");
    TCase *rows = tcase_create("rows");
    tcase_add_loop_test(rows, plain_url_keeps_requested_tls, 0, COUNT(tls_rows));
    tcase_add_loop_test(rows, conflicts_name_both_origins, 0, COUNT(warning_rows));
    tcase_add_loop_test(rows, misrouting_and_downgrades_are_refused, 0, COUNT(refused_rows));
    tcase_add_loop_test(rows, own_server_inherits_nothing_of_another, 0, COUNT(inherited_rows));
    tcase_add_loop_test(rows, request_for_tls_is_not_skipped_silently, 0, 3);
    tcase_add_test(rows, minimum_tls_version_applies_to_every_server);
    tcase_add_test(rows, password_source_replaces_another_servers_password);
    tcase_add_loop_test(rows, shared_ca_stops_only_a_bus_that_it_concerns, 0, COUNT(ca_rows));
    tcase_add_loop_test(rows, only_one_form_counts, 0, COUNT(form_rows));
    tcase_add_loop_test(rows, unused_text_is_reported, 0, COUNT(unused_rows));
    suite_set_timeout(rows, 30);
    suite_add_tcase(suite, rows);
    suite_add(suite, "orders", every_order_gives_one_result, 120);
    suite_add(suite, "alias", later_url_keeps_tls_of_an_alias, 30);
    suite_add(suite, "errors", errors_name_both_origins, 30);
    return suite_run(suite, argc, argv);
}
