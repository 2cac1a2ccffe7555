/* test_secret.c - errors and log lines mask credentials, and keep all other text. */
#include "base/err.h"
#include "base/log.h"
#include "harness/suite.h"
#include <stdio.h>
#include <string.h>

static const struct {
    const char *text, *masked; /* NULL: unchanged */
} messages[] = {
    {"redis://app:hunter22@host:6379/0: no such file", "redis://****@host:6379/0: no such file"},
    {"a://:p@x and \"b://u:p@ss@y\"", "a://**@x and \"b://****@y\""},
    {"\"redis://host?PASSWORD=hunter22\": unknown", "\"redis://host?PASSWORD=****\": unknown"},
    {"redis://host?password=a@b&c", "redis://****"},
    {"redis://:apwd=b@host", "redis://****"},
    {"write redis://:password@host or unix://user:password@/path", NULL},
    {"redis://host needs +@all for id=user:bob@example.com", NULL},
    {"://@ password= ...", NULL},
    {"{\"docs\":\"https://docs.example.com/e/404\",\"user\":\"bob@example.com\"}", NULL},
    {"{\"cache\":\"redis://cache:6379/0\",\"owner\":\"bob@example.com\"}", NULL},
    {"404 for https://crm:8443/contacts/bob@example.com", NULL},
    {"http://[::1]:80?to=bob@example.com file:///home/bob@example.com", NULL},
    {"site=https://example.com,user=bob@example.com", NULL},
    {"https://example.com/a,postgres://app:hunter22@db",
     "https://example.com/a,postgres://****@db"},
    {"https://example.com/bob@x?password=hunter22", "https://example.com/bob@x?password=****"},
    {"https://token@example.com amqp://app:a/b#c@mq", "https://****@example.com amqp://****@mq"},
    {"rediss://ab/cd@host valkey://app:12/34,5@host", "rediss://****@host valkey://****@host"},
    {"postgres://u:2024#Zq9@h/db amqp://u:7/Zq9@mq", "postgres://****@h/db amqp://****@mq"},
    {"{\"db\":\"postgres://db:5432/app\",\"owner\":\"bob@example.com\"}", NULL},
    {"amqp://:12/34@mq", "amqp://****@mq"},
    {"mssql://CORP\\bob:hunter22@db/shop", "mssql://****@db/shop"},
    {"'mssql://CORP\\\\nina:hunter22@db\\\\SHOP'", "'mssql://****@db\\\\SHOP'"},
    {"http://.\\özil$:a/b@proxy redis://A\\b:c@h", "http://****@proxy redis://****@h"},
    {"oracle://c##bob:hunter22@db smb://CORP;bob:hunter22@nas", "oracle://****@db smb://****@nas"},
    {"mysql://o'neil:hunter22@db awsathena://id:7/Zq9@h", "mysql://****@db awsathena://****@h"},
    {"{\\\"https://example.com\\\":\\\"bob@example.com\\\"} {'s3://a':'bob@example.com'}", NULL},
    {"https://example.com\\nbob@example.com wss://example.com#to:bob@example.com", NULL},
    {"sqlserver://db\\SHOP;user=bob@example.com sqlserver://db\\SHOP:1433", NULL},
    {"docker://registry/app:1@sha256:ab s3://mail/bob@example.com", NULL},
};

static void on_log(int level, const char *line, void *copy)
{
    (void)level;
    snprintf(copy, EVB_LOG_LINE, "%s", line + strlen("bus: "));
}

START_TEST(messages_are_masked)
{
    struct evb_log log;
    char line[EVB_LOG_LINE] = "";
    evb_log_init(&log, "bus", EVBUS_LOG_WARNING);
    evb_log_set(&log, -1, on_log, line);
    for (size_t i = 0; i < sizeof messages / sizeof messages[0]; i++) {
        const char *expected = messages[i].masked ? messages[i].masked : messages[i].text;
        evb_fail(EVBUS_EINVAL, "%s", messages[i].text);
        ck_assert_str_eq(evbus_last_error(), expected);
        evb_log(&log, EVBUS_LOG_WARNING, "%s", messages[i].text);
        ck_assert_str_eq(line, expected);
    }
    evb_log_fini(&log);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("secret");
    suite_add(suite, "messages", messages_are_masked, 30);
    return suite_run(suite, argc, argv);
}
