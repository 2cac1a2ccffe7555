/* tls_pem.c - certificates and keys from a file's contents or a setting's text. Any thread. */
#include "redis/conn/tls_pem.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/platform.h"
#include "config/encoding.h"
#include <errno.h>
#include <evbus.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/pkcs12.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <unistd.h>

#define NO_CERTIFICATE "it has no PEM certificate, or a damaged one"
#define NO_KEY         "it has no PEM private key, or a damaged one"

enum { FIRST_BYTES = 16 << 10, MAX_BYTES = 256 << 20 };
enum wanted { CA, CERT, KEY };

/* Reallocating could leave a copy of a key behind. */
static bool grow(struct evb_pem *pem, size_t room)
{
    unsigned char *larger = evb_alloc(room);
    if (!larger)
        return false;
    if (pem->bytes)
        memcpy(larger, pem->bytes, pem->length);
    evb_pem_fini(pem);
    pem->bytes = larger;
    return true;
}

/* 0 or an error number. */
static int read_all(struct evb_pem *pem, int fd)
{
    for (size_t room = 0;;) {
        if (pem->length == MAX_BYTES)
            return EFBIG;
        if (pem->length == room) {
            room = room ? 2 * room : FIRST_BYTES;
            if (!grow(pem, room))
                return ENOMEM;
        }
        ssize_t count = read(fd, pem->bytes + pem->length, room - pem->length);
        if (count == 0)
            return 0;
        if (count > 0)
            pem->length += (size_t)count;
        else if (errno != EINTR)
            return errno;
    }
}

/* In place. Base64 has no backslash, and OpenSSL does not recognize an indented boundary. */
static size_t restore_lines(char *text)
{
    size_t length = 0;
    for (const char *from = text; *from; from++) {
        char next = *from;
        if (next == '\\' && (from[1] == 'n' || from[1] == 'r'))
            next = *++from == 'n' ? '\n' : '\r';

        bool starts_line = length == 0 || text[length - 1] == '\n';
        if (!starts_line || !strchr(" \t", next))
            text[length++] = next;
    }
    return length;
}

static int fail(const struct evb_pem *pem, const char *reason)
{
    if (!pem->path)
        return evb_fail(EVBUS_ETLS, "%s: %s", pem->setting, reason);
    return evb_fail(EVBUS_ETLS, "%s: %s: %s", pem->setting, pem->path, reason);
}

static bool is_der(const struct evb_pem *pem, const ASN1_ITEM *type)
{
    const unsigned char *next = pem->bytes;
    ASN1_VALUE *value = ASN1_item_d2i(NULL, &next, (long)pem->length, type);
    bool parsed = value != NULL;
    ASN1_item_free(value, type);
    return parsed;
}

static bool is_der_key(const struct evb_pem *pem)
{
    const unsigned char *next = pem->bytes;
    EVP_PKEY *key = d2i_AutoPrivateKey(NULL, &next, (long)pem->length);
    bool parsed = key != NULL;
    EVP_PKEY_free(key);
    return parsed;
}

static bool contains(const struct evb_pem *pem, const char *text)
{
    return memmem(pem->bytes, pem->length, text, strlen(text)) != NULL;
}

/* openssl(1) empties its output first, so that must be neither the input nor another key. */
static int fail_with_command(const struct evb_pem *pem, const char *format, const char *command,
                             const char *stem)
{
    char output[40];
    int number = 0;
    do
        snprintf(output, sizeof output, "%s-converted-%d.pem", stem, ++number);
    while (strstr(pem->path, output) || access(output, F_OK) == 0);
    return evb_fail(EVBUS_ETLS,
                    "%s: %s is %s, but must be unencrypted PEM; convert it with: "
                    "openssl %s -in '%s' -out %s",
                    pem->setting, pem->path, format, command, pem->path, output);
}

static bool is_encrypted(const struct evb_pem *pem)
{
    return contains(pem, "BEGIN ENCRYPTED PRIVATE KEY") || contains(pem, "Proc-Type: 4,ENCRYPTED");
}

/* For text without the wanted PEM contents. No output shows the text, so this describes it. */
static int fail_text(const struct evb_pem *pem, enum wanted wanted)
{
    if (!contains(pem, "-----BEGIN"))
        return fail(pem, "it has no -----BEGIN line: give the contents of the PEM file, not its "
                         "path or a base64 encoding");
    if (!contains(pem, "\n"))
        return fail(pem, "it has only one line: keep the line breaks, or write each as \\n");
    if (wanted != KEY)
        return fail(pem, NO_CERTIFICATE);
    if (is_encrypted(pem))
        return fail(pem, "the key is encrypted: decrypt it with 'openssl pkey'");
    if (strcmp(pem->setting, "tls.key.pem") == 0)
        return fail(pem, NO_KEY ": check that the text is complete, and not escaped twice");
    return fail(pem, NO_KEY ": put the key in tls.key.pem");
}

/* For a file without the wanted PEM contents. A client's certificate file may also hold its key. */
static int fail_format(const struct evb_pem *pem, enum wanted wanted)
{
    static const char *const outputs[] = {[CA] = "ca", [CERT] = "cert", [KEY] = "key"};
    if (!pem->path)
        return fail_text(pem, wanted);
    if (is_der(pem, ASN1_ITEM_rptr(PKCS12)))
        return fail_with_command(pem, "a PKCS#12 file (an old one needs openssl's -legacy)",
                                 wanted == CA ? "pkcs12 -nokeys" : "pkcs12 -nodes",
                                 outputs[wanted]);
    if (wanted != KEY && is_der(pem, ASN1_ITEM_rptr(X509)))
        return fail_with_command(pem, "a DER certificate", "x509 -inform DER", outputs[wanted]);
    if (wanted != KEY)
        return fail(pem, NO_CERTIFICATE);
    if (is_encrypted(pem))
        return fail_with_command(pem, "an encrypted key", "pkey", outputs[KEY]);
    if (is_der(pem, ASN1_ITEM_rptr(X509_SIG)))
        return fail_with_command(pem, "an encrypted DER key", "pkcs8 -inform DER", outputs[KEY]);
    if (is_der_key(pem))
        return fail_with_command(pem, "a DER key", "pkey -inform DER", outputs[KEY]);
    return fail(pem, NO_KEY);
}

static int fail_mismatch(const struct evb_pem *key, const struct evb_pem *cert)
{
    return evb_fail(EVBUS_ETLS, "%s: %s is not the key of %s%s%s", key->setting,
                    key->path ? key->path : "its key", cert->setting, cert->path ? " " : "",
                    cert->path ? cert->path : "");
}

static int fail_in_openssl(const struct evb_pem *pem)
{
    const char *reason = ERR_reason_error_string(ERR_peek_last_error());
    return fail(pem, reason ? reason : "not usable");
}

/* A key with a passphrase must not make the library ask the terminal for it. */
static int no_passphrase(char *, int, int, void *)
{
    return -1;
}

static BIO *open_contents(const struct evb_pem *pem)
{
    ERR_clear_error();
    return BIO_new_mem_buf(pem->bytes, (int)pem->length);
}

static bool add_issuers(SSL_CTX *context, BIO *contents)
{
    X509 *issuer;
    while ((issuer = PEM_read_bio_X509(contents, NULL, no_passphrase, NULL)))
        if (SSL_CTX_add0_chain_cert(context, issuer) != 1) {
            X509_free(issuer);
            return false;
        }
    unsigned long end = ERR_peek_last_error();
    return ERR_GET_LIB(end) == ERR_LIB_PEM && ERR_GET_REASON(end) == PEM_R_NO_START_LINE;
}

int evb_pem_read(struct evb_pem *pem, const char *setting, const char *path)
{
    *pem = (struct evb_pem){.setting = setting, .path = path};
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY);
    int error = fd < 0 ? errno : read_all(pem, fd);
    if (fd >= 0)
        close(fd);
    if (!error)
        return 0;
    evb_pem_fini(pem);
    return error == ENOMEM ? evb_fail_memory() : fail(pem, evb_errno_text(error));
}

int evb_pem_from_text(struct evb_pem *pem, const char *setting, const char *text)
{
    char *copy = evb_unwrap(text);
    *pem = (struct evb_pem){.setting = setting, .bytes = (unsigned char *)copy};
    if (!copy)
        return evb_fail_memory();

    size_t whole = strlen(copy);
    pem->length = restore_lines(copy);
    evb_wipe(copy + pem->length, whole - pem->length);
    return 0;
}

void evb_pem_fini(struct evb_pem *pem)
{
    if (pem->bytes)
        evb_wipe(pem->bytes, pem->length);
    evb_free(pem->bytes);
    pem->bytes = NULL;
}

static int use_trust(const struct evb_pem *pem, SSL_CTX *context,
                     int (*add_ca)(X509_STORE *, X509 *))
{
    X509_STORE *store = SSL_CTX_get_cert_store(context);
    BIO *contents = open_contents(pem);
    STACK_OF(X509_INFO) *all =
        contents ? PEM_X509_INFO_read_bio(contents, NULL, no_passphrase, NULL) : NULL;
    bool found = false, added = true;
    for (int i = 0; added && i < sk_X509_INFO_num(all); i++) {
        const X509_INFO *one = sk_X509_INFO_value(all, i);
        found = found || one->x509 || one->crl;
        added = (!one->x509 || add_ca(store, one->x509) == 1) &&
                (!one->crl || X509_STORE_add_crl(store, one->crl) == 1);
    }
    sk_X509_INFO_pop_free(all, X509_INFO_free);
    BIO_free(contents);
    if (!found)
        return fail_format(pem, CA);
    return added ? 0 : fail_in_openssl(pem);
}

static int add_plain_ca(X509_STORE *store, X509 *ca)
{
    return X509_STORE_add_cert(store, ca); /* its signature depends on the version of OpenSSL */
}

int evb_pem_use_trust(const struct evb_pem *pem, SSL_CTX *context)
{
    return use_trust(pem, context, add_plain_ca);
}

/* Chooses among CAs of one name. OpenSSL would take the first, if `cert` has no key identifier. */
static int is_signed_by(X509_STORE_CTX *, X509 *cert, X509 *issuer)
{
    if (X509_NAME_cmp(X509_get_issuer_name(cert), X509_get_subject_name(issuer)) != 0)
        return 0;

    ERR_set_mark();
    bool is_signed =
        X509_cmp(cert, issuer) == 0 || X509_verify(cert, X509_get0_pubkey(issuer)) == 1;
    ERR_pop_to_mark();
    return is_signed;
}

/* OpenSSL searches its directories only for a name that the store lacks, so their CAs of this name
 * must be loaded first. */
static int add_extra_ca(X509_STORE *store, X509 *ca)
{
    X509_OBJECT *namesake = NULL;
    X509_STORE_CTX *search = X509_STORE_CTX_new();
    if (search && X509_STORE_CTX_init(search, store, NULL, NULL) == 1)
        namesake =
            X509_STORE_CTX_get_obj_by_subject(search, X509_LU_X509, X509_get_subject_name(ca));
    if (namesake)
        X509_STORE_set_check_issued(store, (X509_STORE_CTX_check_issued_fn)is_signed_by);
    X509_OBJECT_free(namesake);
    X509_STORE_CTX_free(search);

    return X509_STORE_add_cert(store, ca);
}

int evb_pem_use_extra_trust(const struct evb_pem *pem, SSL_CTX *context)
{
    return use_trust(pem, context, add_extra_ca);
}

int evb_pem_use_chain(const struct evb_pem *pem, SSL_CTX *context)
{
    BIO *contents = open_contents(pem);
    X509 *own = contents ? PEM_read_bio_X509_AUX(contents, NULL, no_passphrase, NULL) : NULL;
    int rc = 0;
    if (!own)
        rc = fail_format(pem, CERT);
    else if (SSL_CTX_use_certificate(context, own) != 1 ||
             SSL_CTX_clear_chain_certs(context) != 1 || !add_issuers(context, contents))
        rc = fail_in_openssl(pem);
    X509_free(own);
    BIO_free(contents);
    return rc;
}

int evb_pem_use_key(const struct evb_pem *pem, SSL_CTX *context, const struct evb_pem *cert)
{
    BIO *contents = open_contents(pem);
    EVP_PKEY *key = contents ? PEM_read_bio_PrivateKey(contents, NULL, no_passphrase, NULL) : NULL;
    int rc = 0;
    if (!key)
        rc = fail_format(pem, KEY);
    else if (X509_check_private_key(SSL_CTX_get0_certificate(context), key) != 1)
        rc = fail_mismatch(pem, cert);
    else if (SSL_CTX_use_PrivateKey(context, key) != 1)
        rc = fail_in_openssl(pem);
    EVP_PKEY_free(key);
    BIO_free(contents);
    return rc;
}
