/* doctor_tls.c - TLS to a server: its certificate, and how long that is valid. Main thread. */
#include "../../../../lib/redis/conn/ca_paths.h"
#include "doctor.h"
#include <ctype.h>
#include <errno.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>

#define ON_SERVER "on the server ('tls-cert-file' in redis.conf)"

enum { SOON_DAYS = 14, REMEDY = 800, NAME = 256 };

static const struct {
    int code;
    const char *remedy;
} verdicts[] = {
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
    char alias[NAME]; /* the certificate may match this instead of the server's name */
};

/* Like a bus, drops a final dot, which neither SNI nor a certificate's name has. */
static void copy_name(char out[NAME], const char *name)
{
    int length = (int)strlen(name);
    snprintf(out, NAME, "%.*s", length - (length > 1 && name[length - 1] == '.'), name);
}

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

/* The settings mask PEM text, and a pipe is read only once. So the checks share the context that
 * evbus_open() loads: OpenSSL reports each new one to this callback, on the creating thread. */
static _Thread_local struct doctor *opening;

static void on_new_context(void *context, void *, CRYPTO_EX_DATA *, int, long, void *)
{
    if (opening && !opening->tls && SSL_CTX_up_ref(context) == 1)
        opening->tls = context;
}

void doctor_open_bus(struct doctor *doctor)
{
    SSL_CTX_get_ex_new_index(0, NULL, on_new_context, NULL, NULL);
    opening = doctor;
    doctor->bus = evbus_open(doctor->cli->config);
    opening = NULL;
}

void doctor_free_bus(struct doctor *doctor)
{
    evbus_free(doctor->bus);
    SSL_CTX_free(doctor->tls);
}

static bool uses_system_cas(const struct doctor *doctor)
{
    return !doctor_text(doctor, "tls.ca.file")[0] && !doctor_text(doctor, "tls.ca.pem")[0] &&
           !doctor_text(doctor, "tls.ca.dir")[0];
}

static bool explain_cas(const struct doctor *doctor, char out[REMEDY])
{
    if (!uses_system_cas(doctor))
        return evb_ca_explain_directory("tls.ca.dir", doctor_text(doctor, "tls.ca.dir"), out,
                                        REMEDY);

    const char *fallback = evb_ca_is_named() ? NULL : evb_ca_fallback_bundle();
    if (!evb_ca_explain_system(fallback ? fallback : evb_ca_default_bundle(), out, REMEDY))
        return false;
    out[0] = (char)toupper((unsigned char)out[0]);
    return true;
}

static SSL *make_tls(struct doctor *doctor, const char *name)
{
    bool full = strcmp(doctor_text(doctor, "tls.verify"), "full") == 0;
    SSL *ssl = SSL_new(doctor->tls);
    if (!ssl)
        return NULL;

    SSL_set_verify(ssl, SSL_VERIFY_PEER, on_verdict);
    X509_VERIFY_PARAM_set_hostflags(SSL_get0_param(ssl), X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    ASN1_OCTET_STRING *address = a2i_IPADDRESS(name);
    if (!address)
        SSL_set_tlsext_host_name(ssl, name);
    if (full && address)
        X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), name);
    else if (full)
        X509_VERIFY_PARAM_set1_host(SSL_get0_param(ssl), name, 0);
    ASN1_OCTET_STRING_free(address);
    return ssl;
}

/* ---- the certificate ---- */

/* The certificate of the chain that expires first. */
static X509 *first_to_expire(SSL *ssl)
{
    STACK_OF(X509) *chain = SSL_get0_verified_chain(ssl);
    X509 *first = SSL_get0_peer_certificate(ssl);
    for (int i = 1; i < sk_X509_num(chain); i++) {
        X509 *cert = sk_X509_value(chain, i);
        if (ASN1_TIME_compare(X509_get0_notAfter(cert), X509_get0_notAfter(first)) < 0)
            first = cert;
    }
    return first;
}

/* Negative: it has expired. */
static int days_left(const X509 *cert)
{
    int days = 100000, seconds;
    if (cert)
        ASN1_TIME_diff(&days, &seconds, NULL, X509_get0_notAfter(cert));
    return days;
}

/* A root counts only in the client's own copy, even if the server sends it too. */
static bool is_servers_intermediate(SSL *ssl, X509 *issuer)
{
    STACK_OF(X509) *sent = SSL_get_peer_cert_chain(ssl);
    for (int i = 0; i < sk_X509_num(sent); i++)
        if (X509_cmp(sk_X509_value(sent, i), issuer) == 0)
            return X509_self_signed(issuer, 0) != 1;
    return false;
}

/* Says which certificate to renew, and where. Returns `out` or a static text. */
static const char *renewal_remedy(const struct doctor *doctor, SSL *ssl, char out[REMEDY])
{
    X509 *cert = first_to_expire(ssl);
    if (cert == SSL_get0_peer_certificate(ssl))
        return "Renew it " ON_SERVER;

    const char *place = "in tls.ca.dir, ", *path = "";
    if (is_servers_intermediate(ssl, cert)) {
        place = ON_SERVER;
    } else if (uses_system_cas(doctor)) {
        place = "among the system's CAs";
    } else if (doctor_text(doctor, "tls.ca.pem")[0]) {
        place = "in tls.ca.pem";
    } else if (doctor_text(doctor, "tls.ca.file")[0]) {
        place = "in tls.ca.file, ";
        path = doctor_text(doctor, "tls.ca.file");
    } else {
        path = doctor_text(doctor, "tls.ca.dir");
    }

    char name[200] = "";
    X509_NAME_oneline(X509_get_subject_name(cert), name, sizeof name);
    snprintf(out, REMEDY, "Renew the certificate of its issuer %s %s%s", name, place, path);
    return out;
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

static void say_mismatch(struct doctor *doctor, SSL *ssl, const char *name)
{
    X509 *cert = SSL_get0_peer_certificate(ssl);
    unsigned flags = X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS;
    char names[200];
    list_names(ssl, names, sizeof names);

    if (X509_get_ext_by_NID(cert, NID_subject_alt_name, -1) < 0)
        doctor_say(doctor, "tls", DOCTOR_REFUSED,
                   "the server's certificate has no subjectAltName\nReissue it with one for %s, or "
                   "set tls.verify=ca if its CA is your own",
                   name);
    else if (X509_check_host(cert, name, 0, flags, NULL) == 1)
        doctor_say(doctor, "tls", DOCTOR_REFUSED,
                   "the server's certificate lists %s as a DNS name, but must list it as an IP "
                   "address\nReissue it with subjectAltName=IP:%s",
                   name, name);
    else
        doctor_say(doctor, "tls", DOCTOR_REFUSED,
                   "the server's certificate is not for %s, but for %s\n%s%s. Or set "
                   "tls.server.name to a name that all servers' certificates have",
                   name, names[0] ? names : "no DNS name", name_remedy(doctor),
                   doctor_text(doctor, "tls.server.name")[0] ? ", and clear tls.server.name" : "");
}

/* Returns `out` or a static text. */
static const char *verdict_remedy(const struct doctor *doctor, SSL *ssl, int code, char out[REMEDY])
{
    if (code == X509_V_ERR_CERT_HAS_EXPIRED)
        return renewal_remedy(doctor, ssl, out);
    if (evb_ca_is_unknown_issuer(code) && explain_cas(doctor, out))
        return out;
    if (code == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY &&
        sk_X509_num(SSL_get0_verified_chain(ssl)) > 1)
        return "Its intermediate CA is not trusted: set tls.ca.file to the root CA's certificate";
    for (size_t i = 0; i < sizeof verdicts / sizeof verdicts[0]; i++)
        if (verdicts[i].code == code)
            return verdicts[i].remedy;

    snprintf(out, REMEDY, "Inspect it with: openssl s_client -showcerts -connect %s", doctor->at);
    return out;
}

static void say_verdict(struct doctor *doctor, SSL *ssl, int code, const char *name)
{
    char remedy[REMEDY];
    if (code == X509_V_ERR_HOSTNAME_MISMATCH || code == X509_V_ERR_IP_ADDRESS_MISMATCH)
        say_mismatch(doctor, ssl, name);
    else
        doctor_say(doctor, "tls", DOCTOR_REFUSED, "the server's certificate was rejected: %s\n%s%s",
                   X509_verify_cert_error_string(code), verdict_remedy(doctor, ssl, code, remedy),
                   code == X509_V_ERR_CERT_HAS_EXPIRED ? "; 'date' shows this machine's clock"
                                                       : "");
}

static bool judge(struct doctor *doctor, SSL *ssl, const struct inspection *found, const char *name)
{
    char remedy[REMEDY];
    int days = days_left(first_to_expire(ssl));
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
                   "the certificate, or one of its issuers, expires in %d day%s\n%s", days,
                   days == 1 ? "" : "s", renewal_remedy(doctor, ssl, remedy));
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
    char name[NAME];
    struct inspection found = {};
    copy_name(name, set[0] ? set : host);
    copy_name(found.alias, set[0] ? "" : place->alias);

    ERR_clear_error();
    SSL *ssl = make_tls(doctor, name);
    if (!ssl) {
        const char *why = ERR_reason_error_string(ERR_peek_last_error());
        doctor_say(doctor, "tls", DOCTOR_WRONG,
                   "cannot set up TLS: %s\n'evbus health' shows whether a bus connects",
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
