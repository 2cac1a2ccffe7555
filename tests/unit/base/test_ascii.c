/* test_ascii.c - the library in a program that has called setlocale(). Turkish has both traps: a
 * decimal comma, and an 'I' whose lower case is not 'i'. */
#include "base/log.h"
#include "bus/bus.h"
#include "redis/conn/error.h"
#include "event/codec_scan.h"
#include "harness/bus.h"
#include "harness/child.h"
#include "harness/suite.h"
#include <locale.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Compiles the two categories that matter into the test's folder; that needs no privileges. */
static void compile_locale(void)
{
    char source[300], target[300];
    struct child child;
    snprintf(source, sizeof source, "%s/source", suite_folder());
    snprintf(target, sizeof target, "%s/tr_TEST", suite_folder());
    FILE *file = fopen(source, "w");
    ck_assert_ptr_nonnull(file);
    fputs("LC_CTYPE\ncopy \"tr_TR\"\nEND LC_CTYPE\nLC_NUMERIC\ncopy \"tr_TR\"\nEND LC_NUMERIC\n",
          file);
    ck_assert_int_eq(fclose(file), 0);
    child_start(&child, (const char *const[]){"localedef", "--quiet", "-c", "-f", "ISO-8859-9",
                                              "-i", source, target, NULL});
    child_wait(&child); /* it fails for the missing categories, and writes the others */
}

static void use_locale(void)
{
    setenv("LOCPATH", suite_folder(), 1);
    ck_assert_msg(setlocale(LC_NUMERIC, "tr_TEST") && setlocale(LC_CTYPE, "tr_TEST"),
                  "localedef made no Turkish locale: run \"make deps\"");
}

static void expect_locale_unchanged(void)
{
    char text[8];
    snprintf(text, sizeof text, "%.1f", 0.5);
    ck_assert_str_eq(text, "0,5");
}

static void expect_no_decimal_comma(char *text)
{
    ck_assert_ptr_nonnull(text);
    for (const char *p = text; (p = strchr(p + 1, ','));)
        ck_assert_msg(!strchr("0123456789", p[-1]) || !strchr("0123456789", p[1]), "%.40s", p - 20);
    evbus_string_free(text);
}

START_TEST(reports_have_decimal_points)
{
    evbus *bus =
        bus_with("metrics.names", "lag=loop_lag_max_seconds+reconnect_delay_seconds", NULL);
    char *text = evbus_metrics_text(bus);
    ck_assert_ptr_nonnull(strstr(text, "le=\"0.001\""));
    expect_no_decimal_comma(text);
    expect_no_decimal_comma(evbus_stats_json(bus));
    expect_no_decimal_comma(evbus_health_json(bus));
    bus_end(bus);
}
END_TEST

static void keep_line(int level, const char *line, void *user)
{
    (void)level;
    if (strstr(line, "took"))
        snprintf(user, 100, "%s", line);
    expect_locale_unchanged();
}

START_TEST(log_has_decimal_points)
{
    static char line[100];
    evbus *bus = bus_with("bus.name", "b", NULL);
    ck_assert_int_eq(evbus_set_log(bus, EVBUS_LOG_WARNING, keep_line, line), 0);
    evb_log(&bus->log, EVBUS_LOG_WARNING, "took %.1f s", 1.5);
    ck_assert_str_eq(line, "b: took 1.5 s");
    bus_end(bus);
}
END_TEST

START_TEST(fields_have_decimal_points)
{
    double value = 0;
    evbus_event *event = evbus_event_new("t");
    ck_assert_int_eq(evbus_event_set_json(event, "[12.5]", 6), 0);
    ck_assert_int_eq(evbus_event_field_double(event, "0", &value), 0);
    ck_assert(value == 12.5);
    evbus_event_unref(event);
}
END_TEST

START_TEST(settings_and_options_ignore_case)
{
    evbus *bus = bus_with("log.level", "INFO", "log.level", "CRITICAL", "bus.mode", "HYBRID",
                          "redis.url", "UNIX:///none", "bus.mode", "local-only", NULL);
    bus_subscribe(bus, "t", "deliver=workers key=CORRELATION", handle_count, NULL);
    bus_end(bus);
}
END_TEST

START_TEST(envelope_keys_and_commands_ignore_case)
{
    char name[32];
    ck_assert(evb_scan_is_known((struct evb_text){"ID", 2}));
    evb_error_command("ERR unknown command 'xinfo'", name);
    ck_assert_str_eq(name, "XINFO");
}
END_TEST

int main(int argc, char **argv)
{
#ifndef __GLIBC__
    puts("SKIPPED: only glibc has locales that change numbers and case");
    return EXIT_SUCCESS;
#endif
    Suite *suite = suite_create("ascii");
    TCase *tests = tcase_create("ascii");
    tcase_add_unchecked_fixture(tests, compile_locale, NULL);
    tcase_add_checked_fixture(tests, use_locale, expect_locale_unchanged);
    suite_set_timeout(tests, 60);
    tcase_add_test(tests, reports_have_decimal_points);
    tcase_add_test(tests, log_has_decimal_points);
    tcase_add_test(tests, fields_have_decimal_points);
    tcase_add_test(tests, settings_and_options_ignore_case);
    tcase_add_test(tests, envelope_keys_and_commands_ignore_case);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
