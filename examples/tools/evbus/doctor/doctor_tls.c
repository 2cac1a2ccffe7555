/* doctor_tls.c - TLS to a server: its certificate, and how long that is valid. Main thread. */
#include "../../../../lib/redis/conn/ca_paths.h"
#include "doctor.h"
#include <errno.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>

enum { SOON_DAYS = 14 };

static const struct {
    int code;
    const char *remedy;
} verdicts[] = {
    {X509_V_ERR_CERT_HAS_EXPIRED,
     "Renew it on the server ('tls-cert-file' in redis.conf); 'date' shows this machine's clock"},
    {X509_V_ERR_CERT_NOT_YET_VALID,
     "Correct the clock of this machine, or of the machine that issued the certificate"},
    {X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT, "Set tls.ca.file to a copy of this certificate"},
    {X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN, "Set tls.ca.file to the certificate of its root CA"},
    {X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT,
     "An intermediate CA alone is not trusted: add its root CA to tls.ca.file"},
    {X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY,
     "Set tls.ca.file to the certificate of its root CA. The server must send any intermediate CA: "
     "append it to 'tls-cert-file' of redis.conf"},
    {X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE,
     "Set tls.ca.file to the certificate of its issuer"},
    {X509_V_ERR_CERT_SIGNATURE_FAILURE,
     "Set tls.ca.file to the correct issuer: the file holds a different CA with the same name"},
    {X509_V_ERR_INVALID_PURPOSE, "The server needs a certificate for servers (serverAuth)"},
};

struct inspection { /* errors of the chain; the handshake continues in spite of them */
    int codes[4], count;
    const char *alias; /* the certificate may match this instead of the server's name */
};

static bool matches(X509 *cert, const char *name)
{
    return name[0] &&
           (X509_check_ip_asc(cert, name, 0) == 1 ||
            X509_check_host(cert, name, 0, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS, NULL) == 1);
}

/* Keeps each error once, and not those that only follow from an earlier one. */
static int on_verdict(int fine, X509_STORE_CTX *store)
{
    SSL *ssl = X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
    struct inspection *found = SSL_get_app_data(ssl);
    int code = X509_STORE_CTX_get_error(store);
    if (!found) /* the handshake is over */
        return fine;
    if ((code == X509_V_ERR_HOSTNAME_MISMATCH || code == X509_V_ERR_IP_ADDRESS_MISMATCH) &&
        matches(X509_STORE_CTX_get0_cert(store), found->alias))
        return 1;
    bool follows = code == X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE && found->count > 0;
    for (int i = 0; i < found->count; i++)
        follows = follows || found->codes[i] == code;
    if (!fine && !follows && found->count < 4)
        found->codes[found->count++] = code;
    return 1;
}

/* ---- the settings ---- */

static const char *fallback_bundle(void)
{
    return evb_ca_is_named() ? NULL : evb_ca_fallback_bundle();
}

static bool lacks_cas(const struct doctor *doctor)
{
    return !doctor_text(doctor, "tls.ca.file")[0] && !doctor_text(doctor, "tls.ca.dir")[0] &&
           !evb_ca_has_bundle(evb_ca_default_bundle()) && !evb_ca_has_default_directory() &&
           !fallback_bundle();
}

/* As for a bus, a damaged bundle is not an error of the settings. */
static bool load_system_cas(SSL_CTX *context)
{
    const char *fallback = fallback_bundle();
    if (fallback)
        SSL_CTX_load_verify_file(context, fallback);
    return SSL_CTX_set_default_verify_paths(context) == 1;
}

static bool load_files(struct doctor *doctor, SSL_CTX *context)
{
    const char *file = doctor_text(doctor, "tls.ca.file"),
               *key = doctor_text(doctor, "tls.key.file");
    const char *folder = doctor_text(doctor, "tls.ca.dir");
    const char *cert = doctor_text(doctor, "tls.cert.file");
    if (file[0] && SSL_CTX_load_verify_file(context, file) != 1)
        return false;
    if (folder[0] && SSL_CTX_load_verify_dir(context, folder) != 1)
        return false;
    if (!file[0] && !folder[0] && !load_system_cas(context))
        return false;
    return !cert[0] ||
           (SSL_CTX_use_certificate_chain_file(context, cert) == 1 &&
            SSL_CTX_use_PrivateKey_file(context, key[0] ? key : cert, SSL_FILETYPE_PEM) == 1);
}

static SSL *make_tls(struct doctor *doctor, const char *name)
{
    bool newest = strcmp(doctor_text(doctor, "tls.min.version"), "1.3") == 0;
    bool full = strcmp(doctor_text(doctor, "tls.verify"), "full") == 0;
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    if (!context)
        return NULL;
    SSL_CTX_set_min_proto_version(context, newest ? TLS1_3_VERSION : TLS1_2_VERSION);
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER, on_verdict);
    SSL *ssl = load_files(doctor, context) ? SSL_new(context) : NULL;
    SSL_CTX_free(context); /* ssl holds it */
    ASN1_OCTET_STRING *address = a2i_IPADDRESS(name);
    if (ssl && !address)
        SSL_set_tlsext_host_name(ssl, name);
    if (ssl && full && address)
        X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), name);
    else if (ssl && full)
        X509_VERIFY_PARAM_set1_host(SSL_get0_param(ssl), name, 0);
    ASN1_OCTET_STRING_free(address);
    return ssl;
}

/* ---- the certificate ---- */

/* Days until the first certificate of the chain expires; negative: it has. */
static int days_left(SSL *ssl)
{
    STACK_OF(X509) *chain = SSL_get0_verified_chain(ssl);
    X509 *own = SSL_get0_peer_certificate(ssl);
    int least = 100000, days, seconds;
    for (int i = -1; i < (chain ? sk_X509_num(chain) : 0); i++) {
        X509 *cert = i < 0 ? own : sk_X509_value(chain, i);
        if (cert && ASN1_TIME_diff(&days, &seconds, NULL, X509_get0_notAfter(cert)) == 1 &&
            days < least)
            least = days;
    }
    return least;
}

/* "redis.internal, db1": the names of the server's certificate. */
static void list_names(SSL *ssl, char *out, size_t room)
{
    X509 *cert = SSL_get0_peer_certificate(ssl);
    GENERAL_NAMES *names = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
    size_t used = 0;
    out[0] = '\0';
    for (int i = 0; i < sk_GENERAL_NAME_num(names) && used < room; i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        if (name->type == GEN_DNS)
            used += (size_t)snprintf(out + used, room - used, "%s%.*s", used ? ", " : "",
                                     ASN1_STRING_length(name->d.dNSName),
                                     (const char *)ASN1_STRING_get0_data(name->d.dNSName));
    }
    GENERAL_NAMES_free(names);
}

/* tls.server.name applies to every server, so one server's own name fails after a failover. */
static const char *name_remedy(const struct doctor *doctor)
{
    if (!doctor_discovers(doctor) || doctor->optional)
        return "Connect with a name from the certificate";
    if (doctor_text(doctor, "cluster.nodes")[0])
        return "Give each node its certificate's name as 'cluster-announce-hostname'";
    return "Make the Sentinels report the certificates' names: turn on 'resolve-hostnames' and "
           "'announce-hostnames', and use the names in 'sentinel monitor' and in each server's "
           "'replica-announce-ip'";
}

static bool is_unknown_issuer(int code)
{
    return code == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY ||
           code == X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN ||
           code == X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT;
}

static void say_verdict(struct doctor *doctor, SSL *ssl, int code, const char *name)
{
    const char *remedy = "Inspect it with: openssl s_client -showcerts -connect";
    bool named = code == X509_V_ERR_HOSTNAME_MISMATCH || code == X509_V_ERR_IP_ADDRESS_MISMATCH;
    char names[200];
    bool known = false;
    for (size_t i = 0; i < sizeof verdicts / sizeof verdicts[0]; i++)
        if (verdicts[i].code == code) {
            remedy = verdicts[i].remedy;
            known = true;
        }
    if (code == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY &&
        sk_X509_num(SSL_get0_verified_chain(ssl)) > 1)
        remedy = "Its intermediate CA is not trusted: set tls.ca.file to the root CA's certificate";
    if (is_unknown_issuer(code) && lacks_cas(doctor))
        remedy = "This system has no trusted CAs: install ca-certificates, or set tls.ca.file";
    list_names(ssl, names, sizeof names);
    if (named && X509_get_ext_by_NID(SSL_get0_peer_certificate(ssl), NID_subject_alt_name, -1) < 0)
        doctor_say(doctor, "tls", DOCTOR_REFUSED,
                   "the server's certificate has no subjectAltName\nReissue it with one for %s, or "
                   "set tls.verify=ca if its CA is your own",
                   name);
    else if (named)
        doctor_say(doctor, "tls", DOCTOR_REFUSED,
                   "the server's certificate is not for %s, but for %s\n%s%s. Or set "
                   "tls.server.name to a name that all servers' certificates have",
                   name, names[0] ? names : "no DNS name", name_remedy(doctor),
                   doctor_text(doctor, "tls.server.name")[0] ? ", and clear tls.server.name" : "");
    else
        doctor_say(
            doctor, "tls", DOCTOR_REFUSED, "the server's certificate was rejected: %s\n%s%s%s",
            X509_verify_cert_error_string(code), remedy, known ? "" : " ", known ? "" : doctor->at);
}

static bool judge(struct doctor *doctor, SSL *ssl, const struct inspection *found, const char *name)
{
    int days = days_left(ssl);
    if (strcmp(doctor_text(doctor, "tls.verify"), "none") == 0) {
        doctor_say(
            doctor, "tls", DOCTOR_WARNING,
            "%s, but the server's certificate is not verified: an attacker could read the password "
            "and all events\nSet tls.verify=full, and tls.ca.file to the issuer's certificate",
            SSL_get_version(ssl));
        return true;
    }
    for (int i = 0; i < found->count; i++)
        say_verdict(doctor, ssl, found->codes[i], name);
    if (found->count > 0)
        return false;
    if (days < SOON_DAYS)
        doctor_say(doctor, "tls", DOCTOR_WARNING,
                   "the certificate, or one of its issuers, expires in %d day%s\nRenew it on the "
                   "server ('tls-cert-file' in redis.conf)",
                   days, days == 1 ? "" : "s");
    else
        doctor_say(doctor, "tls", DOCTOR_OK, "%s, the certificate is valid for %d days",
                   SSL_get_version(ssl), days);
    return true;
}

/* ---- the handshake ---- */

static const struct {
    int reason; /* of ERR_LIB_SSL */
    const char *remedy;
} alerts[] = {
    {SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE, DOCTOR_CLIENT_USAGE},
    {SSL_R_UNSUPPORTED_PROTOCOL, "Allow a newer version with 'tls-protocols' in redis.conf"},
    {SSL_R_TLSV1_ALERT_PROTOCOL_VERSION,
     "Allow a newer version with 'tls-protocols' in redis.conf, or set tls.min.version=1.2"},
    {SSL_R_SSLV3_ALERT_HANDSHAKE_FAILURE,
     "The server may require a client certificate: set tls.cert.file and tls.key.file"},
    {SSL_R_TLSV1_ALERT_UNKNOWN_CA,
     "Set tls.cert.file and tls.key.file to a certificate that the server trusts"},
};

static void say_failure(struct doctor *doctor, int error)
{
    unsigned long code = ERR_peek_last_error();
    char plain[sizeof doctor->tls_remedy + 80];
    snprintf(plain, sizeof plain,
             "If this port does not use TLS, use 'tls-port' of redis.conf, or %s",
             doctor->tls_remedy);
    const char *remedy = plain;
    const char *why = code ? ERR_reason_error_string(code) : NULL;
    bool late = error == EAGAIN || error == EWOULDBLOCK;
    if (ERR_GET_REASON(code) == SSL_R_UNEXPECTED_EOF_WHILE_READING)
        why = NULL;
    for (size_t i = 0; why && i < sizeof alerts / sizeof alerts[0]; i++)
        if (alerts[i].reason == ERR_GET_REASON(code))
            remedy = alerts[i].remedy;
    doctor_say(doctor, "tls", DOCTOR_REFUSED, "the TLS handshake with %s failed: %s\n%s",
               doctor->at,
               why    ? why
               : late ? "the server does not answer"
                      : "the server closed the connection",
               remedy);
}

bool doctor_secure(struct doctor *doctor)
{
    const struct doctor_place *place = &doctor->place;
    const char *set = doctor_text(doctor, "tls.server.name");
    const char *host = place->server[0] ? place->server : place->host;
    const char *name = set[0] ? set : host;
    struct inspection found = {.alias = set[0] ? "" : place->alias};
    ERR_clear_error();
    SSL *ssl = make_tls(doctor, name);
    if (!ssl) {
        const char *why = ERR_reason_error_string(ERR_peek_last_error());
        doctor_say(
            doctor, "tls", DOCTOR_WRONG,
            "cannot load the TLS files: %s\nCheck tls.ca.file, tls.cert.file and tls.key.file",
            why ? why : "out of memory");
        return false;
    }
    SSL_set_app_data(ssl, &found);
    SSL_set_fd(ssl, doctor->wire.fd);
    ERR_clear_error();
    bool done = wire_handshake(ssl);
    int error = errno;
    if (!done && BIO_number_read(SSL_get_rbio(ssl)) == 0 && !wire_peer_answers(&doctor->wire, NULL))
        doctor_say_no_backend(doctor);
    else if (!done)
        say_failure(doctor, error);
    else
        done = judge(doctor, ssl, &found, name);
    SSL_set_app_data(ssl, NULL);
    if (done)
        doctor->wire.ssl = ssl;
    else
        SSL_free(ssl);
    return done;
}
