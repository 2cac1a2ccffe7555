/* it_tls_text.c - certificates and keys as PEM text, in a bus and in evbus doctor. */
#include "base/list.h"
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/program.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PEM = 4000, SAMPLE = 32 };

static struct cert ca, other_ca, of_server, of_client;
static struct server *server;
static char key_sample[SAMPLE + 1];
static atomic_int unwiped;

static const struct style {
    const char *quote, *line_break;
} styles[] = {{"", "\n"}, {"", "\r\n"}, {"", "\\n"}, {"\"", "\\r\\n"}, {"", "\n    "}};

/* Valid until the next call. */
static const char *styled_text(const char *path, struct style style)
{
    static char text[PEM];
    char line[100], *end = stpcpy(text, style.quote);
    FILE *file = fopen(path, "re");
    ck_assert_ptr_nonnull(file);

    while (fgets(line, sizeof line, file))
        end += sprintf(end, "%.*s%s", (int)strcspn(line, "\n"), line, style.line_break);
    stpcpy(end, style.quote);
    fclose(file);
    return text;
}

static const char *text_of(const char *path)
{
    return styled_text(path, styles[0]);
}

static void set_texts(struct style style)
{
    setenv("EVBUS_TLS_CA_PEM", styled_text(ca.cert, style), 1);
    setenv("EVBUS_TLS_CERT_PEM", styled_text(of_client.cert, style), 1);
    setenv("EVBUS_TLS_KEY_PEM", styled_text(of_client.key, style), 1);
}

/* Clears what earlier owners, such as stdio, have left in the block. */
static void *allocate(size_t size)
{
    void *block = malloc(size);
    return block ? memset(block, 0, malloc_usable_size(block)) : NULL;
}

static void release(void *block)
{
    if (block && memmem(block, malloc_usable_size(block), key_sample, SAMPLE))
        unwiped++;
    free(block);
}

static void *resize(void *old, size_t size)
{
    void *block = allocate(size);
    if (block && old) {
        memcpy(block, old, size < malloc_usable_size(old) ? size : malloc_usable_size(old));
        release(old);
    }
    return block;
}

static void setup(void)
{
    ca = cert_make("ca", (struct cert_wish){.name = "CA", .authority = true});
    other_ca = cert_make("other", (struct cert_wish){.name = "Other", .authority = true});
    of_server =
        cert_make("server", (struct cert_wish){.name = "s", .alt = "IP:127.0.0.1", .issuer = &ca});
    of_client = cert_make("client", (struct cert_wish){.name = "c", .issuer = &ca});
    const char *last_line = strstr(text_of(of_client.key), "\n-----END");
    memcpy(key_sample, last_line - SAMPLE, SAMPLE);
    ck_assert_int_eq(evbus_set_allocator(allocate, resize, release), 0);

    char url[64];
    server = server_plan_tls(&of_server, ca.cert, "tls-auth-clients yes");
    server_run(server);
    snprintf(url, sizeof url, "rediss://127.0.0.1:%d", server->tls_port);
    setenv("EVBUS_REDIS_URL", url, 1);
    program_set_patience();
    set_texts(styles[0]);
}

static void teardown(void)
{
    server_free(server);
    ck_assert_int_eq(unwiped, 0);
}

static void expect_text(const char *text, const char *part)
{
    ck_assert_msg(strstr(text, part), "no \"%s\" in: %.3000s", part, text);
    ck_assert_msg(!strstr(text, key_sample), "the key is in: %.3000s", text);
}

static evbus *open_bus(void)
{
    evbus *bus = evbus_open_env(NULL, "");
    must(bus);
    return bus;
}

static void expect_connection(void)
{
    evbus *bus = open_bus();
    expect_connected(bus, SOON);
    bus_end(bus);
}

static void expect_tool(char *command, char *argument, int status, const char *part)
{
    char *argv[] = {(char *)program_built("evbus"), "-vv", command, argument, NULL};
    struct program *program = program_start(NULL, argv);
    program_end(program);

    expect_text(program->out, part);
    expect_text(program->err, "");
    ck_assert_msg(program->status == status, "exit %d: %.3000s", program->status, program->out);
    program_free(program);
}

static void expect_refusal(const char *part)
{
    expect_tool("health", "-W60s", 4, part);
    expect_tool("doctor", "-W60s", 4, part);
}

static void expect_open_error(int code, const char *part)
{
    ck_assert_ptr_null(evbus_open_env(NULL, ""));
    expect_text(evbus_last_error(), part);
    ck_assert_int_eq(evbus_last_code(), code);
}

START_TEST(connects_with_each_style_of_text)
{
    for (size_t i = 0; i < EVB_COUNT(styles); i++) {
        set_texts(styles[i]);
        expect_connection();
    }
}
END_TEST

START_TEST(key_may_be_in_the_certificate_text)
{
    unsetenv("EVBUS_TLS_KEY_PEM");
    expect_open_error(EVBUS_ETLS, "tls.cert.pem: it has no PEM private key");

    cert_append(of_client.cert, of_client.key);
    setenv("EVBUS_TLS_CERT_PEM", text_of(of_client.cert), 1);
    expect_connection();
    expect_tool("config", "dump", 0, "EVBUS_TLS_CERT_PEM");
}
END_TEST

START_TEST(text_and_files_can_be_mixed)
{
    unsetenv(_i ? "EVBUS_TLS_KEY_PEM" : "EVBUS_TLS_CERT_PEM");
    setenv(_i ? "EVBUS_TLS_KEY_FILE" : "EVBUS_TLS_CERT_FILE", _i ? of_client.key : of_client.cert,
           1);
    expect_connection();
}
END_TEST

START_TEST(sentinels_and_doctor_use_the_text)
{
    char text[400];
    snprintf(text, sizeof text,
             "tls-auth-clients yes\ntls-replication yes\nsentinel monitor m 127.0.0.1 %d 1",
             server->tls_port);
    struct server *sentinel = server_plan_tls(&of_server, ca.cert, text);
    sentinel->sentinel = true;
    server_run(sentinel);
    snprintf(text, sizeof text, "rediss-sentinel://127.0.0.1:%d/m", sentinel->tls_port);
    setenv("EVBUS_REDIS_URL", text, 1);

    expect_connection();
    expect_tool("doctor", "-W60s", 0, "connected");
    expect_tool("config", "dump", 0, "EVBUS_TLS_KEY_PEM");
    server_free(sentinel);
}
END_TEST

START_TEST(doctor_takes_a_key_from_a_pipe)
{
    char *argv[] = {"sh", "-c", "cat | \"$0\" doctor -W60s --key /dev/stdin",
                    (char *)program_built("evbus"), NULL};
    setenv("EVBUS_TLS_KEY_PEM", "overridden", 1);
    struct program *program = program_start(text_of(of_client.key), argv);

    ck_assert_msg(program_end(program) == 0, "%.3000s", program->out);
    program_free(program);
}
END_TEST

START_TEST(ca_text_replaces_all_other_cas)
{
    setenv("SSL_CERT_FILE", ca.cert, 1);
    setenv("REDIS_TLS_CA", ca.cert, 1);
    setenv("EVBUS_TLS_CA_EXTRA", text_of(ca.cert), 1);
    setenv("EVBUS_TLS_CA_PEM", text_of(other_ca.cert), 1);
    expect_refusal("tls.ca.pem");
}
END_TEST

START_TEST(extra_cas_join_those_of_the_system)
{
    const char *const rows[][2] = {{other_ca.cert, ca.cert},
                                   {ca.cert, other_ca.cert},
                                   {"/missing", ca.cert},
                                   {ca.cert, server->config}};
    unsetenv("EVBUS_TLS_CA_PEM");

    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        setenv("SSL_CERT_FILE", rows[i][0], 1);
        setenv("EVBUS_TLS_CA_EXTRA", text_of(rows[i][1]), 1);
        expect_connection();
    }
}
END_TEST

START_TEST(extra_ca_and_its_namesake_in_the_directory_are_both_trusted)
{
    struct cert namesake =
        cert_make("namesake", (struct cert_wish){.name = "CA", .authority = true});
    cert_link(_i ? &namesake : &ca, suite_folder());
    unsetenv("EVBUS_TLS_CA_PEM");
    setenv("SSL_CERT_FILE", other_ca.cert, 1);
    setenv("SSL_CERT_DIR", suite_folder(), 1);

    setenv("EVBUS_TLS_CA_EXTRA", text_of(_i ? ca.cert : namesake.cert), 1);
    expect_connection();

    if (_i) { /* the name alone is not enough */
        setenv("EVBUS_TLS_CA_EXTRA", text_of(namesake.cert), 1);
        expect_refusal("tls.ca.file");
    }
}
END_TEST

START_TEST(refused_certificate_is_named_by_its_setting)
{
    of_client = cert_make("stranger", (struct cert_wish){.name = "c", .issuer = &other_ca});
    set_texts(styles[0]);
    expect_refusal("tls.cert.pem");
}
END_TEST

START_TEST(unusable_text_is_described)
{
    setenv("EVBUS_TLS_KEY_PEM", of_client.key, 1);
    expect_open_error(EVBUS_ETLS, "tls.key.pem: it has no -----BEGIN line");

    setenv("EVBUS_TLS_KEY_PEM", styled_text(of_client.key, (struct style){"", " "}), 1);
    expect_open_error(EVBUS_ETLS, "tls.key.pem: it has only one line");

    setenv("EVBUS_TLS_KEY_PEM", "-----BEGIN PRIVATE KEY-----\nMII", 1);
    expect_open_error(EVBUS_ETLS, "check that the text is complete");

    setenv("EVBUS_TLS_KEY_PEM", text_of(of_server.key), 1);
    expect_open_error(EVBUS_ETLS, "is not the key of tls.cert.pem");

    setenv("EVBUS_TLS_CA_PEM", text_of(of_client.key), 1);
    expect_open_error(EVBUS_ETLS, "tls.ca.pem: it has no PEM certificate");

    setenv("EVBUS_TLS_KEY_FILE", text_of(of_client.key), 1);
    expect_open_error(EVBUS_EINVAL, "not a path; move it to tls.key.pem");
}
END_TEST

START_TEST(misplaced_key_is_hidden)
{
    char name[100];
    expect_tool("config", (char *)text_of(of_client.key), 2, "");

    snprintf(name, sizeof name, "-----BEGIN PRIVATE KEY-----\\n%s", key_sample);
    setenv("EVBUS_BUS_NAME", name, 1);
    expect_tool("config", "dump", 0, "bus.name");
}
END_TEST

static int load_ca_from_file(evbus_config *config, const char *line_break)
{
    char path[200];
    snprintf(path, sizeof path, "%s/ca.conf", suite_folder());
    FILE *file = fopen(path, "we");
    fprintf(file, "tls.ca.pem = %s\n", styled_text(ca.cert, (struct style){"", line_break}));
    ck_assert_int_eq(fclose(file), 0);
    return evbus_config_load_file(config, path);
}

START_TEST(text_in_a_settings_file_overrides_an_unusable_variable)
{
    unsetenv("EVBUS_TLS_CA_PEM");
    setenv("REDIS_TLS_CA", text_of(other_ca.cert), 1);
    evbus_config *config = evbus_config_new();
    ck_assert_int_eq(load_ca_from_file(config, "\n"), EVBUS_EINVAL);
    expect_text(evbus_last_error(), "write each line break as \\n");

    ck_assert_int_eq(load_ca_from_file(config, "\\n"), 0);
    ck_assert_int_eq(evbus_config_load_env(config, NULL), 0);
    evbus *bus = evbus_open(config);
    must(bus);
    expect_connected(bus, SOON);
    bus_end(bus);
    evbus_config_free(config);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("tls_text");
    suite_use_fixture(setup, teardown);
    suite_add(suite, "styles", connects_with_each_style_of_text, 120);
    suite_add(suite, "combined", key_may_be_in_the_certificate_text, 120);
    suite_add_loop(suite, "mixed", text_and_files_can_be_mixed, 120, 2);
    suite_add(suite, "sentinel", sentinels_and_doctor_use_the_text, 120);
    suite_add(suite, "pipe", doctor_takes_a_key_from_a_pipe, 120);
    suite_add(suite, "replaces", ca_text_replaces_all_other_cas, 120);
    suite_add(suite, "extra", extra_cas_join_those_of_the_system, 120);
    suite_add_loop(suite, "namesake", extra_ca_and_its_namesake_in_the_directory_are_both_trusted,
                   120, 2);
    suite_add(suite, "refused", refused_certificate_is_named_by_its_setting, 120);
    suite_add(suite, "unusable", unusable_text_is_described, 120);
    suite_add(suite, "misplaced", misplaced_key_is_hidden, 120);
    suite_add(suite, "file", text_in_a_settings_file_overrides_an_unusable_variable, 120);
    return suite_run(suite, argc, argv);
}
