/* tls_files.c - loads and reloads certificates. On the opening thread, then on the loop. */
#include "redis/conn/tls_files.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/platform.h"
#include <dirent.h>
#include <errno.h>
#include <evbus.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define SYSTEM_TRUST "the system's trusted certificates"

/* Fills one part of a new context. 0, or an error with its message. */
typedef int (*fill_fn)(SSL_CTX *context, const struct evb_tls *tls);

static int file_fail(const char *key, const char *path)
{
    unsigned long first = ERR_peek_error(), last = ERR_peek_last_error();
    const char *reason = ERR_SYSTEM_ERROR(first) ? evb_errno_text(ERR_GET_REASON(first))
                                                 : ERR_reason_error_string(last);
    return evb_fail(EVBUS_ETLS, "%s: %s: %s", key, path, reason ? reason : "not usable");
}

/* Opening a FIFO again would block the loop, and /dev/fd/N may be another file by now. */
static bool is_spent(const struct evb_tls *tls, const struct stat *seen)
{
    return tls->context && S_ISFIFO(seen->st_mode);
}

static int pipe_fail(const char *key, const char *path)
{
    return evb_fail(EVBUS_ETLS, "%s: %s: a pipe is read only once", key, path);
}

/* ---- the trusted CAs ---- */

/* Resolves the path as OpenSSL does, once. */
static int find_bundle(struct evb_tls *tls)
{
    const struct evb_tls_settings *set = &tls->set;
    if (tls->bundle || set->ca_file[0] || set->ca_dir[0] || set->verify == EVB_TLS_NONE)
        return 0;
    const char *path = OPENSSL_issetugid() ? NULL : getenv(X509_get_default_cert_file_env());
    tls->bundle = evb_strdup(path ? path : X509_get_default_cert_file());
    return tls->bundle ? 0 : evb_fail_memory();
}

/* A system may have only a directory, so at first the bundle is optional. */
static int load_system_trust(SSL_CTX *context, const struct evb_tls *tls)
{
    bool loaded = !tls->context ? SSL_CTX_set_default_verify_paths(context) == 1
                                : SSL_CTX_load_verify_file(context, tls->bundle) == 1 &&
                                      SSL_CTX_set_default_verify_dir(context) == 1 &&
                                      SSL_CTX_set_default_verify_store(context) == 1;
    return loaded ? 0 : file_fail(SYSTEM_TRUST, tls->bundle);
}

/* OpenSSL reads a directory's certificates only when it needs them, and ignores errors. Returns
 * the errno of one that cannot be read, ENOENT if there is none, or 0. */
static int check_directory(const char *path)
{
    DIR *folder = opendir(path);
    if (!folder)
        return errno;
    int error = ENOENT;
    for (const struct dirent *entry; (!error || error == ENOENT) && (entry = readdir(folder));) {
        if (strspn(entry->d_name, "0123456789abcdef") != 8 || entry->d_name[8] != '.')
            continue;
        if (faccessat(dirfd(folder), entry->d_name, R_OK, AT_EACCESS) == 0)
            error = 0;
        else if (errno != ENOENT)
            error = errno;
    }
    closedir(folder);
    return error;
}

static int load_trust(SSL_CTX *context, const struct evb_tls *tls)
{
    const struct evb_tls_settings *set = &tls->set;
    if (tls->bundle)
        return load_system_trust(context, tls);
    if (is_spent(tls, &tls->trust.seen[0]))
        return pipe_fail("tls.ca.file", set->ca_file);
    if (set->ca_file[0] && SSL_CTX_load_verify_file(context, set->ca_file) != 1)
        return file_fail("tls.ca.file", set->ca_file);
    if (!set->ca_dir[0])
        return 0;
    if (access(set->ca_dir, R_OK | X_OK) != 0)
        return evb_fail(EVBUS_ETLS, "tls.ca.dir: %s: %s", set->ca_dir, evb_errno_text(errno));
    int error = tls->context ? check_directory(set->ca_dir) : 0;
    if (error && !(error == ENOENT && set->ca_file[0]))
        return evb_fail(EVBUS_ETLS, "tls.ca.dir: %s: cannot read its certificates: %s", set->ca_dir,
                        evb_errno_text(error));
    return SSL_CTX_load_verify_dir(context, set->ca_dir) == 1
               ? 0
               : file_fail("tls.ca.dir", set->ca_dir);
}

static int copy_trust(SSL_CTX *context, const struct evb_tls *tls)
{
    SSL_CTX_set1_cert_store(context, SSL_CTX_get_cert_store(tls->context));
    return 0;
}

/* ---- the client certificate ---- */

static int load_key(SSL_CTX *context, const struct evb_tls *tls)
{
    const struct evb_tls_settings *set = &tls->set;
    if (is_spent(tls, &tls->own.seen[1]))
        return pipe_fail("tls.key.file", set->key_file);
    /* Loading compares the key only with a certificate of the same algorithm. */
    bool loaded = SSL_CTX_use_PrivateKey_file(context, set->key_file, SSL_FILETYPE_PEM) == 1;
    if (loaded && SSL_CTX_check_private_key(context) == 1)
        return 0;
    if (loaded || ERR_GET_REASON(ERR_peek_last_error()) == X509_R_KEY_VALUES_MISMATCH)
        return evb_fail(EVBUS_ETLS, "tls.key.file: %s is not the key of tls.cert.file %s",
                        set->key_file, set->cert_file);
    return file_fail("tls.key.file", set->key_file);
}

static int load_certificate(SSL_CTX *context, const struct evb_tls *tls)
{
    const char *path = tls->set.cert_file;
    if (is_spent(tls, &tls->own.seen[0]))
        return pipe_fail("tls.cert.file", path);
    return SSL_CTX_use_certificate_chain_file(context, path) == 1
               ? 0
               : file_fail("tls.cert.file", path);
}

static int load_own(SSL_CTX *context, const struct evb_tls *tls)
{
    if (!tls->set.cert_file[0])
        return 0;
    int rc = load_certificate(context, tls);
    return rc == 0 ? load_key(context, tls) : rc;
}

/* A certificate is often renewed for the same key. */
static int load_own_with_old_key(SSL_CTX *context, const struct evb_tls *tls)
{
    int rc = load_certificate(context, tls);
    if (rc == 0 && (SSL_CTX_use_PrivateKey(context, SSL_CTX_get0_privatekey(tls->context)) != 1 ||
                    SSL_CTX_check_private_key(context) != 1))
        return file_fail("tls.cert.file", tls->set.cert_file);
    return rc;
}

static int copy_own(SSL_CTX *context, const struct evb_tls *tls)
{
    STACK_OF(X509) *chain = NULL;
    X509 *cert = SSL_CTX_get0_certificate(tls->context);
    if (!cert)
        return 0;
    SSL_CTX_get0_chain_certs(tls->context, &chain);
    EVP_PKEY *key = SSL_CTX_get0_privatekey(tls->context);
    return SSL_CTX_use_cert_and_key(context, cert, key, chain, 1) == 1 ? 0 : evb_fail_memory();
}

/* ---- changes ---- */

static void look(const struct evb_tls *tls, struct evb_tls_watch *watch, const char *first,
                 const char *second)
{
    const char *const paths[] = {first, second};
    for (int i = 0; i < 2; i++) {
        struct stat now = {0}, *seen = &watch->seen[i];
        if (!paths[i][0] || is_spent(tls, seen))
            continue;
        (void)stat(paths[i], &now);
        watch->due = watch->due || now.st_ino != seen->st_ino || now.st_size != seen->st_size ||
                     now.st_dev != seen->st_dev ||
                     evb_platform_modified(&now).tv_sec != evb_platform_modified(seen).tv_sec ||
                     evb_platform_modified(&now).tv_nsec != evb_platform_modified(seen).tv_nsec;
        *seen = now;
    }
}

/* Replaces the context, unless a part fails. */
static int rebuild(struct evb_tls *tls, evb_tls_context_fn make, fill_fn trust, fill_fn own)
{
    SSL_CTX *context = make(&tls->set);
    int rc = context ? trust(context, tls) : evb_fail_memory();
    if (rc == 0)
        rc = own(context, tls);
    ERR_clear_error();
    SSL_CTX_free(rc == 0 ? tls->context : context);
    if (rc == 0)
        tls->context = context;
    return rc;
}

/* A failure may be half of a rotation, so the files stay due. */
static void reload(struct evb_tls *tls, evb_tls_context_fn make, struct evb_log *log)
{
    char why[512];
    tls->trust.due = tls->trust.due && rebuild(tls, make, load_trust, copy_own) != 0;
    if (tls->trust.due)
        evb_log(log, EVBUS_LOG_WARNING, "redis: %s: the previous certificates stay in use",
                evbus_last_error());
    tls->own.due = tls->own.due && rebuild(tls, make, copy_trust, load_own) != 0;
    if (!tls->own.due)
        return;
    snprintf(why, sizeof why, "%s", evbus_last_error());
    bool renewed = rebuild(tls, make, copy_trust, load_own_with_old_key) == 0;
    evb_log(log, EVBUS_LOG_WARNING, "redis: %s: the previous %s in use", why,
            renewed ? "key stays" : "certificates stay");
}

int evb_tls_files_load(struct evb_tls *tls, evb_tls_context_fn make, struct evb_log *log)
{
    int rc = find_bundle(tls);
    if (rc != 0)
        return rc;
    look(tls, &tls->trust, tls->bundle ? tls->bundle : tls->set.ca_file, tls->set.ca_dir);
    look(tls, &tls->own, tls->set.cert_file, tls->set.key_file);
    if (tls->context) {
        reload(tls, make, log);
        return 0;
    }
    tls->trust.due = tls->own.due = false;
    return rebuild(tls, make, load_trust, load_own);
}
