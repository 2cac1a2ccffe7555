/* tls_files.c - loads and reloads certificates. On the opening thread, then on the loop. */
#include "redis/conn/tls_files.h"
#include "base/alloc.h"
#include "base/ending.h"
#include "base/err.h"
#include "base/platform.h"
#include "redis/conn/ca_paths.h"
#include "redis/conn/tls_library.h"
#include "redis/conn/tls_pem.h"
#include <errno.h>
#include <evbus.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <unistd.h>

#define SYSTEM_TRUST "the system's trusted certificates"

struct contents { /* of the files and texts that a new context needs */
    struct evb_pem ca, extra, cert, key;
};

/* The parts of a new context that are loaded anew. The others come from the old context. */
enum { NEW_TRUST = 1, NEW_CERT = 2, NEW_KEY = 4 };

/* Opening a FIFO again would block the loop, and /dev/fd/N may be another file by now. */
static bool is_spent(const struct evb_tls *tls, const struct stat *seen)
{
    return tls->context && S_ISFIFO(seen->st_mode);
}

static int read_file(const struct evb_tls *tls, const struct stat *seen, struct evb_pem *pem,
                     const char *setting, const char *path)
{
    if (is_spent(tls, seen))
        return evb_fail(EVBUS_ETLS, "%s: %s: a pipe is read only once", setting, path);
    return evb_pem_read(pem, setting, path);
}

/* ---- the trusted CAs ---- */

/* Resolves the path as OpenSSL does, once. */
static int find_bundle(struct evb_tls *tls)
{
    const struct evb_tls_settings *set = &tls->set;
    if (tls->bundle || set->ca_file[0] || set->ca_dir[0] || set->ca_pem ||
        set->verify == EVB_TLS_NONE)
        return 0;
    tls->bundle = evb_strdup(evb_ca_default_bundle());
    tls->may_fall_back = !evb_ca_is_named();
    tls->lacks_cas = true;
    return tls->bundle ? 0 : evb_fail_memory();
}

/* OpenSSL's own bundle replaces the fallback when it appears. The reverse never happens: a file
 * that vanishes must not make the bus trust other CAs. */
static void choose_fallback(struct evb_tls *tls)
{
    if (tls->lacks_cas && tls->may_fall_back)
        tls->fallback = evb_ca_fallback_bundle();
    else if (tls->fallback && evb_ca_has_bundle(tls->bundle))
        tls->fallback = NULL;
}

static const char *ca_file_path(const struct evb_tls *tls)
{
    if (tls->fallback)
        return tls->fallback;
    return tls->bundle ? tls->bundle : tls->set.ca_file;
}

/* A system may have only a directory, so at first the bundle is optional. */
static bool needs_ca_file(const struct evb_tls *tls)
{
    return !tls->bundle || tls->context;
}

static int fail_directory(const char *path, int error)
{
    bool is_file = evb_ca_check_directory(path) == ENOTDIR;
    return evb_fail(EVBUS_ETLS, "tls.ca.dir: %s: %s", path,
                    is_file ? "not a directory: use tls.ca.file" : evb_errno_text(error));
}

static int read_trust(const struct evb_tls *tls, struct evb_pem *ca)
{
    const struct evb_tls_settings *set = &tls->set;
    int rc = 0;
    if (tls->bundle)
        rc = read_file(tls, &tls->trust.seen[0], ca, SYSTEM_TRUST, ca_file_path(tls));
    else if (set->ca_file[0])
        rc = read_file(tls, &tls->trust.seen[0], ca, "tls.ca.file", set->ca_file);
    else if (set->ca_pem)
        rc = evb_pem_from_text(ca, "tls.ca.pem", set->ca_pem);
    if (rc == EVBUS_ETLS && !needs_ca_file(tls))
        return 0;
    if (rc != 0 || !set->ca_dir[0])
        return rc;
    if (access(set->ca_dir, R_OK | X_OK) != 0)
        return fail_directory(set->ca_dir, errno);
    int error = tls->context ? evb_ca_check_directory(set->ca_dir) : 0;
    if (error && !(error == ENOENT && ca->bytes))
        return evb_fail(EVBUS_ETLS, "tls.ca.dir: %s: cannot read its certificates: %s", set->ca_dir,
                        evb_errno_text(error));
    return 0;
}

static int load_trust(SSL_CTX *context, struct evb_tls *tls, const struct contents *files)
{
    const struct evb_pem *ca = &files->ca;
    int rc = ca->bytes ? evb_pem_use_trust(ca, context) : 0;
    if (rc != 0 && needs_ca_file(tls))
        return rc;
    if (ca->bytes && rc == 0) {
        tls->has_read_bundle = tls->bundle != NULL;
        tls->lacks_cas = false;
    }

    if (tls->bundle && (SSL_CTX_set_default_verify_dir(context) != 1 ||
                        SSL_CTX_set_default_verify_store(context) != 1))
        return evb_fail_memory();
    if (tls->set.ca_dir[0] && SSL_CTX_load_verify_dir(context, tls->set.ca_dir) != 1)
        return evb_fail_memory();
    if (files->extra.bytes)
        (void)evb_pem_use_extra_trust(&files->extra, context);
    return 0;
}

static int copy_trust(SSL_CTX *context, const struct evb_tls *tls)
{
    SSL_CTX_set1_cert_store(context, SSL_CTX_get_cert_store(tls->context));
    return 0;
}

/* ---- the client certificate ---- */

static int read_cert(const struct evb_tls *tls, struct evb_pem *cert)
{
    const struct evb_tls_settings *set = &tls->set;
    if (set->cert_file[0])
        return read_file(tls, &tls->own.seen[0], cert, "tls.cert.file", set->cert_file);
    return set->cert_pem ? evb_pem_from_text(cert, "tls.cert.pem", set->cert_pem) : 0;
}

static int read_key(const struct evb_tls *tls, struct evb_pem *key)
{
    const struct evb_tls_settings *set = &tls->set;
    if (set->key_file[0])
        return read_file(tls, &tls->own.seen[1], key, "tls.key.file", set->key_file);
    return set->key_pem ? evb_pem_from_text(key, "tls.key.pem", set->key_pem) : read_cert(tls, key);
}

/* Without a new key, it takes the old one: a certificate is often renewed for the same key. */
static int load_own(SSL_CTX *context, const struct evb_tls *tls, const struct contents *files)
{
    if (!files->cert.bytes)
        return 0;
    int rc = evb_pem_use_chain(&files->cert, context);
    if (rc != 0)
        return rc;
    if (files->key.bytes)
        return evb_pem_use_key(&files->key, context, &files->cert);
    if (SSL_CTX_use_PrivateKey(context, SSL_CTX_get0_privatekey(tls->context)) != 1 ||
        SSL_CTX_check_private_key(context) != 1)
        return evb_fail(EVBUS_ETLS, "%s is for another key", files->cert.setting);
    return 0;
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

/* A bundle that could not be read is also tried again when its permissions change. */
static void look_at_trust(struct evb_tls *tls)
{
    const struct stat before = tls->trust.seen[0], *now = &tls->trust.seen[0];
    look(tls, &tls->trust, ca_file_path(tls), tls->set.ca_dir);
    if (tls->bundle && !tls->has_read_bundle &&
        (now->st_mode != before.st_mode || now->st_ctime != before.st_ctime))
        tls->trust.due = true;
}

/* The usual cause is a configuration that asks for a missing provider, such as FIPS. */
static int fail_without_context(void)
{
    unsigned long cause = ERR_peek_error();
    if (errno == ENOMEM || ERR_GET_REASON(cause) == ERR_R_MALLOC_FAILURE)
        return evb_fail_memory();

    const char *reason = cause ? ERR_reason_error_string(cause) : NULL;
    return evb_fail(EVBUS_ETLS,
                    "OpenSSL cannot set up TLS: %s (check its configuration: the file in "
                    "OPENSSL_CONF, or else openssl.cnf)",
                    reason ? reason : "initialization failed");
}

static int replace_context(struct evb_tls *tls, evb_tls_context_fn make, int parts,
                           const struct contents *files)
{
    if (!evb_tls_enter())
        return evb_fail(EVBUS_ETLS, EVB_TLS_GONE);

    errno = 0;
    SSL_CTX *context = make(&tls->set);
    int rc = context ? 0 : fail_without_context();
    if (rc == 0)
        rc = parts & NEW_TRUST ? load_trust(context, tls, files) : copy_trust(context, tls);
    if (rc == 0)
        rc = parts & NEW_CERT ? load_own(context, tls, files) : copy_own(context, tls);
    ERR_clear_error();
    SSL_CTX_free(rc == 0 ? tls->context : context);
    if (rc == 0)
        tls->context = context;
    evb_ending_leave();
    return rc;
}

/* Replaces the context, unless a part fails. */
static int rebuild(struct evb_tls *tls, evb_tls_context_fn make, int parts)
{
    const struct evb_tls_settings *set = &tls->set;
    struct contents files = {0};
    int rc = parts & NEW_TRUST ? read_trust(tls, &files.ca) : 0;
    if (rc == 0 && parts & NEW_TRUST && tls->bundle && set->ca_extra)
        rc = evb_pem_from_text(&files.extra, "tls.ca.extra", set->ca_extra);
    if (rc == 0 && parts & NEW_CERT)
        rc = read_cert(tls, &files.cert);
    if (rc == 0 && parts & NEW_KEY && files.cert.bytes)
        rc = read_key(tls, &files.key);
    if (rc == 0)
        rc = replace_context(tls, make, parts, &files);
    evb_pem_fini(&files.ca);
    evb_pem_fini(&files.extra);
    evb_pem_fini(&files.cert);
    evb_pem_fini(&files.key);
    return rc;
}

/* A failure may be half of a rotation, so the files stay due. */
static void reload(struct evb_tls *tls, evb_tls_context_fn make, struct evb_log *log)
{
    char why[512];
    tls->trust.due = tls->trust.due && rebuild(tls, make, NEW_TRUST) != 0;
    if (tls->trust.due)
        evb_log(log, EVBUS_LOG_WARNING, "redis: %s: the previous certificates stay in use",
                evbus_last_error());
    tls->own.due = tls->own.due && rebuild(tls, make, NEW_CERT | NEW_KEY) != 0;
    if (!tls->own.due)
        return;
    snprintf(why, sizeof why, "%s", evbus_last_error());
    bool renewed = rebuild(tls, make, NEW_CERT) == 0;
    evb_log(log, EVBUS_LOG_WARNING, "redis: %s: the previous %s in use", why,
            renewed ? "key stays" : "certificates stay");
}

int evb_tls_files_load(struct evb_tls *tls, evb_tls_context_fn make, struct evb_log *log)
{
    int rc = find_bundle(tls);
    if (rc != 0)
        return rc;

    choose_fallback(tls);
    look_at_trust(tls);
    look(tls, &tls->own, tls->set.cert_file, tls->set.key_file);
    if (tls->context) {
        reload(tls, make, log);
    } else {
        tls->trust.due = tls->own.due = false;
        rc = rebuild(tls, make, NEW_TRUST | NEW_CERT | NEW_KEY);
    }

    if (tls->lacks_cas && evb_ca_has_default_directory())
        tls->lacks_cas = false;
    return rc;
}

bool evb_tls_files_explain(const struct evb_tls *tls, char *out, size_t room)
{
    if (!tls->bundle)
        return evb_ca_explain_directory("tls.ca.dir", tls->set.ca_dir, out, room);
    return evb_ca_explain_system(tls->has_read_bundle ? NULL : ca_file_path(tls), out, room);
}
