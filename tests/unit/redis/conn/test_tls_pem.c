/* test_tls_pem.c - a file in another format is named as such, and the command in the error message
 * converts it. */
#include "base/list.h"
#include "harness/must.h"
#include "harness/certs.h"
#include "harness/program.h"
#include "harness/suite.h"
#include "redis/conn/tls.h"
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define EXPORT "openssl pkcs12 -export -in own.crt -inkey own.key -passout pass:word"

enum { CA, CERT, KEY };

static const struct {
    int file;
    const char *command, *format;
} cases[] = {
    {CA, "openssl x509 -in own.crt -outform DER", "a DER certificate"},
    {CERT, "openssl x509 -in own.crt -outform DER", "a DER certificate"},
    {KEY, "openssl pkey -in own.key -outform DER", "a DER key"},
    {KEY, "openssl pkcs8 -topk8 -nocrypt -in own.key -outform DER", "a DER key"},
    {KEY, "openssl pkcs8 -topk8 -in own.key -outform DER -passout pass:word", "encrypted DER key"},
    {KEY, "openssl pkey -in own.key -aes128 -passout pass:word", "an encrypted key"},
    {KEY, "openssl pkey -in own.key -traditional -aes128 -passout pass:word", "an encrypted key"},
    {CA, EXPORT, "PKCS#12"},
    {CERT, EXPORT, "PKCS#12"},
    {KEY, EXPORT, "PKCS#12"},
};

static void run(const char *command, const char *options)
{
    char line[600];
    snprintf(line, sizeof line, "%s %s", command, options);
    struct program *shell = program_start(NULL, (char *[]){"sh", "-c", line, NULL});
    ck_assert_msg(program_end(shell) == 0, "%s: %s", line, shell->err);
    program_free(shell);
}

static int load(int file, const char *path)
{
    struct evb_log log = {0};
    struct evb_tls tls = {.set = {.enabled = true,
                                  .ca_file = file == CA ? path : "own.crt",
                                  .ca_dir = "",
                                  .cert_file = file == CERT ? path : "own.crt",
                                  .key_file = file == KEY ? path : "own.key"}};
    int rc = evb_tls_load(&tls, &log);
    evb_tls_fini(&tls);
    return rc;
}

START_TEST(error_names_the_format_and_its_conversion)
{
    char error[512];
    cert_make("own", (struct cert_wish){.name = "own"});
    ck_assert_int_eq(chdir(suite_folder()), 0);
    for (size_t i = 0; i < EVB_COUNT(cases); i++) {
        run(cases[i].command, "-out key.pem");
        ck_assert_int_eq(load(cases[i].file, "key.pem"), EVBUS_ETLS);
        snprintf(error, sizeof error, "%s", evbus_last_error());
        ck_assert_msg(strstr(error, cases[i].format) && strstr(error, "openssl "), "%s", error);
        run(strstr(error, "openssl "), "-passin pass:word");
        const char *converted = strrchr(error, ' ') + 1;
        must(load(cases[i].file, converted) == 0);
        ck_assert_int_eq(unlink(converted), 0);
    }
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("tls pem");
    suite_add(suite, "formats", error_names_the_format_and_its_conversion, 60);
    return suite_run(suite, argc, argv);
}
