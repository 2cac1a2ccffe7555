/* test_form.c - which form the settings wire.* give to events of a type. */
#include "base/list.h"
#include "config/form.h"
#include "harness/must.h"
#include "fixtures/unit.h"
#include <string.h>

enum { SETTINGS = 4 };

static const struct {
    const char *set[SETTINGS][2];
    const char *type;
    struct evb_form want;
} cases[] = {
    {{{NULL}}, "a", {.time = 0}},
    {{{"wire.time", "unix"}}, "a", {.time = EVB_TIME_UNIX}},
    {{{"wire.format", "cloudevents"}}, "a", {.cloud = true}},
    {{{"wire.format", "ZKP"}}, "a", {.time = EVB_TIME_UNIX}},
    {{{"wire.format", "zazzle"}}, "a", {.time = EVB_TIME_UNIX_FLOAT, .beside = true}},
    {{{"wire.format", "rishi"}}, "a", {.data = EVB_DATA_METADATA, .beside = true}},
    {{{"wire.format", "aiponge"}}, "a", {.plain_batch = true}},
    /* what is set counts, whatever the format says */
    {{{"wire.format", "zazzle"}, {"wire.time", "unix-ms"}},
     "a",
     {.time = EVB_TIME_UNIX_MS, .beside = true}},
    /* by type: the first pattern that matches, else the word without one, else the format's */
    {{{"wire.time", "audit.*=rfc3339 unix"}}, "audit.login", {.time = 0}},
    {{{"wire.time", "audit.*=rfc3339 unix"}}, "task.created", {.time = EVB_TIME_UNIX}},
    {{{"wire.time", "a.>=unix a.b=unix-ms"}}, "a.b", {.time = EVB_TIME_UNIX}},
    {{{"wire.time", "a.b=unix-ms"}}, "a.c", {.time = 0}},
    {{{"wire.format", "zkp"}, {"wire.time", "a.b=unix-ms"}}, "a.c", {.time = EVB_TIME_UNIX}},
    {{{"wire.format", "zkp billing.>=cloudevents x=evbus"}}, "billing.paid", {.cloud = true}},
    {{{"wire.format", "zkp billing.>=cloudevents x=evbus"}}, "x", {.time = 0}},
    {{{"wire.format", "zkp billing.>=cloudevents x=evbus"}}, "y", {.time = EVB_TIME_UNIX}},
    {{{"wire.data", "glob:[a=]*=payload"}}, "ab", {.data = EVB_DATA_PAYLOAD}},
};

static evbus_config *configure(const char *const set[SETTINGS][2])
{
    evbus_config *config = evbus_config_new();
    for (int i = 0; i < SETTINGS && set[i][0]; i++)
        must(evbus_config_set(config, set[i][0], set[i][1]) == 0);
    return config;
}

START_TEST(form_of_a_type)
{
    evbus_config *config = configure(cases[_i].set);
    struct evb_forms forms;
    evb_forms_init(&forms, config);
    struct evb_form form = evb_forms_of(&forms, cases[_i].type, strlen(cases[_i].type)),
                    want = cases[_i].want;
    ck_assert_int_eq(form.time, want.time);
    ck_assert_int_eq(form.data, want.data);
    ck_assert_int_eq(form.beside, want.beside);
    ck_assert_int_eq(form.cloud, want.cloud);
    ck_assert_int_eq(form.plain_batch, want.plain_batch);
    evbus_config_free(config);
}
END_TEST

static const char *const bad[][2] = {
    {"unix soon", "wire.time: \"unix soon\" is not one of rfc3339|unix|unix-ms|unix-float; and "
                  "PATTERN=WORD for some types"},
    {"unix unix-ms", "\"unix unix-ms\" is not"},
    {"a..b=unix", "\"a..b=unix\" is not"},
    {"=unix", "\"=unix\" is not"},
    {" ", "\" \" is not"},
};

START_TEST(bad_values)
{
    evbus_config *config = evbus_config_new();
    ck_assert_int_eq(evbus_config_set(config, "wire.time", bad[_i][0]), EVBUS_EINVAL);
    ck_assert_msg(strstr(evbus_last_error(), bad[_i][1]), "%s", evbus_last_error());
    evbus_config_free(config);
}
END_TEST

/* A format has the prefixes of its programs, and what is set counts more. */
START_TEST(prefixes)
{
    static const char *const none[SETTINGS][2] = {{"wire.format", "aiponge"}},
                             *const own[SETTINGS][2] = {{"wire.format", "zkp"},
                                                        {"key.prefix", "mine:"}};
    evbus_config *config = configure(none);
    ck_assert_str_eq(evbus_config_get(config, "key.prefix"), "aiponge:");
    ck_assert_str_eq(evbus_config_get(config, "channel.prefix"), "aiponge:events:");
    ck_assert_str_eq(evbus_config_get(config, "claim.prefix"), "aiponge:locks:");
    char *dump = evbus_config_dump(config);
    ck_assert_msg(strstr(dump, " = aiponge:                  # wire.format\n"), "%s", dump);
    evbus_string_free(dump);
    evbus_config_free(config);
    config = configure(own);
    ck_assert_str_eq(evbus_config_get(config, "key.prefix"), "mine:");
    ck_assert_str_eq(evbus_config_get(config, "channel.prefix"), "");
    ck_assert_str_eq(evbus_config_get(config, "claim.prefix"), "mine:claim:");
    ck_assert_str_eq(evbus_config_get(config, "wire.time"), "unix");
    evbus_config_free(config);
}
END_TEST

/* channel.prefix alone parts the channels of two systems, and not their keys. */
START_TEST(shared_keys)
{
    static const struct {
        const char *set[SETTINGS][2];
        bool told;
    } rows[] = {
        {{{"redis.host", "h"}, {"channel.prefix", ""}}, true},
        {{{"channel.prefix", ""}}, false},
        {{{"redis.host", "h"}, {"channel.prefix", ""}, {"key.prefix", "evbus:"}}, false},
        {{{"redis.host", "h"}, {"channel.prefix", "a:"}, {"wire.format", "zkp"}}, false},
    };
    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        evbus_config *config = configure(rows[i].set);
        char *dump = evbus_config_dump(config);
        ck_assert_int_eq(evb_config_warning(config, EVB_WARNING_SHARED) != NULL, rows[i].told);
        ck_assert_int_eq(strstr(dump, "# channel.prefix without key.prefix") != NULL, rows[i].told);
        evbus_string_free(dump);
        evbus_config_free(config);
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("form");
    TCase *tests = unit_case(suite, "form");
    tcase_add_loop_test(tests, form_of_a_type, 0, (int)EVB_COUNT(cases));
    tcase_add_loop_test(tests, bad_values, 0, (int)EVB_COUNT(bad));
    tcase_add_test(tests, prefixes);
    tcase_add_test(tests, shared_keys);
    return unit_run(suite);
}
