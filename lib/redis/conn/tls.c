/* tls.c - OpenSSL 3 on a non-blocking socket. Loop only. */
#include "redis/conn/tls.h"
#include "base/alloc.h"
#include "base/ending.h"
#include "base/err.h"
#include "base/list.h"
#include "base/platform.h"
#include "redis/conn/ca_paths.h"
#include "redis/conn/tls_library.h"
#include <errno.h>
#include <evbus.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#define NAME_ROOT   "name the root CA in tls.ca.file"
#define SHARED_NAME "; with several servers, all their certificates need that name"

/* ---- the socket below: OpenSSL's own would raise SIGPIPE ---- */

static BIO_METHOD *method;
static pthread_once_t method_once = PTHREAD_ONCE_INIT;

static int socket_done(BIO *bio, ssize_t n)
{
    BIO_clear_retry_flags(bio);
    return n >= 0 ? (int)n : -1;
}

static bool is_hangup(int error)
{
    return error == EPIPE || error == ECONNRESET;
}

/* A hangup is reported as a full socket, because OpenSSL 4 reads nothing after a failed write. */
static int socket_write(BIO *bio, const char *bytes, int length)
{
    int fd = *(int *)BIO_get_data(bio);
    ssize_t n = send(fd, bytes, (size_t)length, MSG_NOSIGNAL);
    int rc = socket_done(bio, n);
    if (n < 0 && (errno == EAGAIN || errno == EINTR || is_hangup(errno)))
        BIO_set_retry_write(bio);
    return rc;
}

static int socket_read(BIO *bio, char *bytes, int room)
{
    int fd = *(int *)BIO_get_data(bio);
    ssize_t n = recv(fd, bytes, (size_t)room, 0);
    int rc = socket_done(bio, n);
    if (n < 0 && (errno == EAGAIN || errno == EINTR))
        BIO_set_retry_read(bio);
    else if (n == 0)
        BIO_set_flags(bio, BIO_FLAGS_IN_EOF);
    return rc;
}

static long socket_control(BIO *bio, int command, long number, void *pointer)
{
    (void)number;
    (void)pointer;
    if (command == BIO_CTRL_EOF)
        return BIO_test_flags(bio, BIO_FLAGS_IN_EOF) != 0;
    return command == BIO_CTRL_FLUSH;
}

static void prepare(void)
{
    method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "evbus socket");
    if (!method)
        return;
    BIO_meth_set_write(method, socket_write);
    BIO_meth_set_read(method, socket_read);
    BIO_meth_set_ctrl(method, socket_control);
}

/* ---- sentences ---- */

static const struct {
    long code;
    const char *remedy;
} verdicts[] = {
    {X509_V_ERR_HOSTNAME_MISMATCH,
     "it is for another name: set tls.server.name if that is right" SHARED_NAME},
    {X509_V_ERR_IP_ADDRESS_MISMATCH,
     "it is not for this address: connect by its name, or set tls.server.name" SHARED_NAME},
    {X509_V_ERR_CERT_HAS_EXPIRED, "renew it on the server; is this machine's clock right?"},
    {X509_V_ERR_CERT_NOT_YET_VALID, "is this machine's clock right?"},
    {X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT, "name it, or its issuer, in tls.ca.file"},
    {X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN, NAME_ROOT},
    {X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT,
     "an intermediate CA alone is not trusted: add its root CA to tls.ca.file"},
    {X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY,
     NAME_ROOT "; the server must send any intermediate CA with its certificate"},
    {X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE, "name its issuer in tls.ca.file"},
    {X509_V_ERR_CERT_SIGNATURE_FAILURE,
     "tls.ca.file has another issuer of that name: name the right one"},
    {X509_V_ERR_EE_KEY_TOO_SMALL, "the server needs a key of 2048 bits, or an elliptic curve"},
    {X509_V_ERR_CA_KEY_TOO_SMALL, "its issuer needs a key of 2048 bits, or an elliptic curve"},
    {X509_V_ERR_CA_MD_TOO_WEAK, "its issuer must sign by SHA-256 or better"},
    {X509_V_ERR_CERT_REVOKED, "the server needs another certificate"},
    {X509_V_ERR_INVALID_PURPOSE, "it is not made for servers"},
};

static const struct {
    int reason; /* of ERR_LIB_SSL */
    const char *remedy;
} alerts[] = {
    {SSL_R_WRONG_VERSION_NUMBER, "this port speaks no TLS: " EVB_PLAIN_PORT_HINT},
    {SSL_R_PACKET_LENGTH_TOO_LONG, "this port speaks no TLS: " EVB_PLAIN_PORT_HINT},
    {SSL_R_UNSUPPORTED_PROTOCOL,
     "the server offers only versions below tls.min.version, or below the system's minimum"},
    {SSL_R_TLSV1_ALERT_PROTOCOL_VERSION,
     "the server offers only other versions: tls.min.version, or the system's minimum"},
    {SSL_R_SSLV3_ALERT_HANDSHAKE_FAILURE,
     "no cipher in common, or the server wants a client certificate (tls.cert.file)"},
    {SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED,
     "the server wants a client certificate: set tls.cert.file and tls.key.file"},
    {SSL_R_TLSV1_ALERT_UNKNOWN_CA, "the server does not know the issuer of tls.cert.file"},
    {SSL_R_SSLV3_ALERT_BAD_CERTIFICATE, "the server refuses tls.cert.file"},
    {SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE,
     "tls.cert.file is not made for clients: reissue it for clientAuth"},
    {SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED, "tls.cert.file has expired"},
    {SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN, "the server refuses tls.cert.file"},
};

/* Without a trailing dot, which no certificate's name has. */
static size_t name_length(const char *name)
{
    size_t length = strlen(name);
    return length - (length > 1 && name[length - 1] == '.');
}

static const struct evb_io *io_of(SSL *ssl)
{
    return evb_container(BIO_get_data(SSL_get_rbio(ssl)), struct evb_io, fd);
}

static bool matches_alias(SSL *ssl, X509_STORE_CTX *store)
{
    const struct evb_io *io = io_of(ssl);
    int error = X509_STORE_CTX_get_error(store);
    if ((error != X509_V_ERR_HOSTNAME_MISMATCH && error != X509_V_ERR_IP_ADDRESS_MISMATCH) ||
        !io->names || !io->names->alias[0])
        return false;
    X509 *cert = X509_STORE_CTX_get0_cert(store);
    const char *alias = io->names->alias;
    int match = X509_check_ip_asc(cert, alias, 0);
    if (match == -2) /* not an address */
        match = X509_check_host(cert, alias, name_length(alias),
                                X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS, NULL);
    return match == 1;
}

/* Remembers whose certificate is no good: the server's (NULL), or an issuer's. */
static int on_verdict(int fine, X509_STORE_CTX *store)
{
    static char issuer[] = "issuer";
    SSL *ssl = X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
    if (!fine && matches_alias(ssl, store)) {
        X509_STORE_CTX_set_error(store, X509_V_OK);
        return 1;
    }
    if (!fine)
        SSL_set_app_data(ssl, X509_STORE_CTX_get_error_depth(store) > 0 ? issuer : NULL);
    return fine;
}

static bool lacks_alt_name(SSL *ssl)
{
    X509 *cert = sk_X509_value(SSL_get_peer_cert_chain(ssl), 0);
    return cert && X509_get_ext_by_NID(cert, NID_subject_alt_name, -1) < 0;
}

static bool lists_address_as_name(SSL *ssl)
{
    const struct evb_io *io = io_of(ssl);
    const char *address = io->names ? io->names->server : io->tls->set.server_name;
    X509 *cert = sk_X509_value(SSL_get_peer_cert_chain(ssl), 0);
    return cert &&
           X509_check_host(cert, address, 0, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT, NULL) == 1;
}

static const char *verdict_remedy(SSL *ssl, char *out, size_t room)
{
    long verdict = SSL_get_verify_result(ssl);
    if (evb_ca_is_unknown_issuer(verdict) && evb_tls_files_explain(io_of(ssl)->tls, out, room))
        return out;
    if (verdict == X509_V_ERR_IP_ADDRESS_MISMATCH && lists_address_as_name(ssl))
        return "it lists this address as a DNS name: reissue it with an IP address entry (IP:) in "
               "subjectAltName";
    if ((verdict == X509_V_ERR_HOSTNAME_MISMATCH || verdict == X509_V_ERR_IP_ADDRESS_MISMATCH) &&
        lacks_alt_name(ssl))
        return "it has no subjectAltName: reissue it with one, or set tls.verify=ca if its CA is "
               "your own";
    if (verdict == X509_V_ERR_CERT_HAS_EXPIRED && SSL_get_app_data(ssl))
        return "that of an issuer: renew it, in tls.ca.file or on the server";
    if (verdict == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY && SSL_get_app_data(ssl))
        return "its intermediate CA is not trusted: " NAME_ROOT;
    for (size_t i = 0; i < EVB_COUNT(verdicts); i++)
        if (verdicts[i].code == verdict)
            return verdicts[i].remedy;
    return NULL;
}

static const char *alert_remedy(int reason)
{
    for (size_t i = 0; i < EVB_COUNT(alerts); i++)
        if (alerts[i].reason == reason)
            return alerts[i].remedy;
    return NULL;
}

/* Empties OpenSSL's error queue and returns the cause: libssl's first error, or else libcrypto's
 * last. What follows it is a consequence, such as OpenSSL 3.5's EPIPE for an alert that it could
 * not send. 0: the connection ended, or a system call failed and errno has the cause. */
static unsigned long take_cause(void)
{
    unsigned long cause = 0, code;
    while ((code = ERR_get_error()) != 0)
        if (ERR_GET_LIB(cause) != ERR_LIB_SSL && !ERR_SYSTEM_ERROR(code))
            cause = code;
    return cause;
}

static void name_settings_in_use(const struct evb_tls_settings *set, char *message)
{
    if (set->ca_pem)
        evb_ca_name_pem_setting(message, "tls.ca.file");
    if (set->cert_pem)
        evb_ca_name_pem_setting(message, "tls.cert.file");
    if (set->key_pem)
        evb_ca_name_pem_setting(message, "tls.key.file");
}

/* OpenSSL's words for what failed last, with a remedy where one is known. True if the connection
 * was closed, which redis-server does without an alert; false for an error of TLS itself. */
static bool explain(SSL *ssl, int result, bool shaking_hands, char *why, size_t room)
{
    int error = errno, kind = SSL_get_error(ssl, result);
    unsigned long code = take_cause();
    int reason = ERR_GET_LIB(code) == ERR_LIB_SSL ? ERR_GET_REASON(code) : 0;
    bool refused = reason == SSL_R_CERTIFICATE_VERIFY_FAILED;
    bool cut = !code || reason == SSL_R_UNEXPECTED_EOF_WHILE_READING;
    const char *what = "closed by the server", *remedy = alert_remedy(reason);
    char fault[200];
    if (refused) {
        what = X509_verify_cert_error_string(SSL_get_verify_result(ssl));
        remedy = verdict_remedy(ssl, fault, sizeof fault);
    } else if (!cut) {
        what = ERR_reason_error_string(code);
    } else if ((kind == SSL_ERROR_SYSCALL || kind == SSL_ERROR_WANT_WRITE) && error) {
        what = evb_errno_text(error);
    }
    if (cut && shaking_hands)
        remedy = "see the server's log";
    snprintf(why, room, "TLS: %s%s%s%s%s", refused ? "the server's certificate is refused: " : "",
             what ? what : "failed", remedy ? " (" : "", remedy ? remedy : "", remedy ? ")" : "");
    name_settings_in_use(&io_of(ssl)->tls->set, why);
    return cut;
}

/* ---- input and output ---- */

static int fail_io(struct evb_io *io, SSL *ssl, int result)
{
    bool closed = explain(ssl, result, false, io->why, sizeof io->why);
    io->error = closed ? EVB_IO_CLOSED : EVB_IO_TLS;
    return -1;
}

static bool must_wait(SSL *ssl, int result)
{
    int kind = SSL_get_error(ssl, result);
    return kind == SSL_ERROR_WANT_READ || (kind == SSL_ERROR_WANT_WRITE && !is_hangup(errno)) ||
           evb_tls_cleanup_has_begun();
}

/* Once the process ends these two do as if nothing could be done now: what a failure would free is
 * not to be touched any more. */
ssize_t evb_tls_read(struct evb_io *io, char *bytes, size_t room)
{
    SSL *ssl = io->ssl;
    if (!evb_tls_enter())
        return 0;
    ERR_clear_error();
    ssize_t n = SSL_read(ssl, bytes, (int)room);
    if (n <= 0)
        n = must_wait(ssl, (int)n) ? 0 : fail_io(io, ssl, (int)n);
    evb_ending_leave();
    return n;
}

/* Who hangs up may have answered before, and have said why: TLS 1.3 refuses a client's certificate
 * after the handshake. The end is left to reading, which comes to it behind all that. */
static bool peer_is_gone(SSL *ssl, int result)
{
    return SSL_get_error(ssl, result) == SSL_ERROR_WANT_WRITE && is_hangup(errno);
}

/* All that the kernel takes now, a record at a time. */
static ssize_t write_records(struct evb_io *io, const char *bytes, size_t length)
{
    SSL *ssl = io->ssl;
    size_t done = 0;
    while (done < length) {
        size_t n = 0;
        ERR_clear_error();
        int rc = SSL_write_ex(ssl, bytes + done, length - done, &n);
        if (rc <= 0)
            return peer_is_gone(ssl, rc) || must_wait(ssl, rc) ? (ssize_t)done
                                                               : fail_io(io, ssl, rc);
        done += n;
    }
    return (ssize_t)done;
}

ssize_t evb_tls_write(struct evb_io *io, const char *bytes, size_t length)
{
    if (!evb_tls_enter())
        return 0;
    ssize_t n = write_records(io, bytes, length);
    evb_ending_leave();
    return n;
}

/* A connection cannot be freed after OpenSSL's cleanup, and the program's leak checker runs
 * later. */
static void keep_reachable(SSL *ssl)
{
    static SSL *volatile unfreed[64];
    static atomic_uint unfreed_count;
    unfreed[atomic_fetch_add(&unfreed_count, 1) % EVB_COUNT(unfreed)] = ssl;
}

void evb_tls_detach(struct evb_io *io, bool bye)
{
    SSL *ssl = io->ssl;
    io->ssl = NULL;
    if (!evb_tls_enter()) {
        keep_reachable(ssl);
        return;
    }
    if (bye)
        SSL_shutdown(ssl);
    ERR_clear_error();
    SSL_free(ssl);
    evb_ending_leave();
}

bool evb_tls_wants_write(struct evb_io *io)
{
    return SSL_want_write(io->ssl);
}

bool evb_tls_wants_read(struct evb_io *io)
{
    return SSL_want_read(io->ssl);
}

/* Who wants to read has no whole record left. */
bool evb_tls_has_pending(struct evb_io *io)
{
    SSL *ssl = io->ssl;
    return SSL_has_pending(ssl) && !SSL_want_read(ssl);
}

/* ---- a connection ---- */

static bool is_address(const char *name)
{
    ASN1_OCTET_STRING *address = a2i_IPADDRESS(name);
    ASN1_OCTET_STRING_free(address);
    ERR_clear_error();
    return address != NULL;
}

static bool name_peer(SSL *ssl, const struct evb_tls_settings *set, struct evb_io *io)
{
    X509_VERIFY_PARAM *param = SSL_get0_param(ssl);
    char name[256];
    if (set->server_name[0])
        io->names = NULL;
    const char *server = io->names ? io->names->server : set->server_name;
    size_t length = name_length(server);
    if (length >= sizeof name || (length == 0 && set->verify == EVB_TLS_FULL))
        return false;
    snprintf(name, sizeof name, "%.*s", (int)length, server);
    bool numeric = is_address(name);
    if (!numeric && SSL_set_tlsext_host_name(ssl, name) != 1)
        return false;
    if (set->verify != EVB_TLS_FULL)
        return true;
    X509_VERIFY_PARAM_set_hostflags(param, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    return (numeric ? X509_VERIFY_PARAM_set1_ip_asc(param, name)
                    : X509_VERIFY_PARAM_set1_host(param, name, 0)) == 1;
}

static int attach(const struct evb_tls *tls, struct evb_io *io)
{
    SSL *ssl = SSL_new(tls->context);
    BIO *bio = ssl ? BIO_new(method) : NULL;
    if (!bio || !name_peer(ssl, &tls->set, io)) {
        BIO_free(bio);
        SSL_free(ssl);
        return evb_fail_memory();
    }
    BIO_set_data(bio, &io->fd);
    BIO_set_init(bio, 1);
    SSL_set_bio(ssl, bio, bio);
    SSL_set_connect_state(ssl);
    io->ssl = ssl;
    io->tls = tls;
    return 0;
}

int evb_tls_attach(const struct evb_tls *tls, struct evb_io *io)
{
    if (!evb_tls_enter())
        return evb_fail(EVBUS_ETLS, EVB_TLS_GONE);
    int rc = attach(tls, io);
    evb_ending_leave();
    return rc;
}

int evb_tls_handshake(struct evb_io *io, char *why, size_t room)
{
    SSL *ssl = io->ssl;
    if (!evb_tls_enter())
        return 0;
    ERR_clear_error();
    int rc = SSL_do_handshake(ssl);
    if (rc == 1) {
        SSL_set_read_ahead(ssl, 1); /* many short records at once: Redis has one for some replies */
    } else if (must_wait(ssl, rc)) {
        rc = 0;
    } else if (explain(ssl, rc, true, why, room) && BIO_number_read(SSL_get_rbio(ssl)) == 0) {
        snprintf(why, room, "closed by the server (no reply: " EVB_PROXY_HINT ")");
        rc = EVBUS_ESYS;
    } else {
        rc = EVBUS_ETLS;
    }
    evb_ending_leave();
    return rc;
}

/* ---- the context ---- */

static SSL_CTX *make_context(const struct evb_tls_settings *set)
{
    static const int versions[] = {[EVB_TLS_1_2] = TLS1_2_VERSION, [EVB_TLS_1_3] = TLS1_3_VERSION};
    pthread_once(&method_once, prepare);
    SSL_CTX *context = method ? SSL_CTX_new(TLS_client_method()) : NULL;
    if (!context)
        return NULL;
    if (set->overrides_system ||
        SSL_CTX_get_min_proto_version(context) < versions[set->min_version])
        SSL_CTX_set_min_proto_version(context, versions[set->min_version]);
    SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION);
    SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                                  SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_verify(context, set->verify == EVB_TLS_NONE ? SSL_VERIFY_NONE : SSL_VERIFY_PEER,
                       on_verdict);
    return context;
}

int evb_tls_load(struct evb_tls *tls, struct evb_log *log)
{
    if (!tls->set.enabled)
        return 0;
    if (tls->set.verify == EVB_TLS_NONE && tls->context) /* at each attempt, not when opened */
        evb_log(log, EVB_LOG_ROUTINE,
                "redis: tls.verify=none: the server's identity is not checked, so an attacker on "
                "the network can read the password and all events");
    return evb_tls_files_load(tls, make_context, log);
}

void evb_tls_fini(struct evb_tls *tls)
{
    evb_free(tls->bundle);
    tls->bundle = NULL;
    if (!tls->context || !evb_tls_enter())
        return;
    SSL_CTX_free(tls->context);
    tls->context = NULL;
    evb_ending_leave();
}
