/*
 * tls_files.h - loads the trusted CAs and the client certificate into an OpenSSL context, and again
 * when their files change. Each of the two keeps its last good state, so an unreadable key does not
 * hold back a new CA. Called by tls.c.
 */
#ifndef EVB_REDIS_TLS_FILES_H
#define EVB_REDIS_TLS_FILES_H
#include "base/log.h"
#include <stddef.h>
#include <sys/stat.h>

enum { EVB_TLS_FULL, EVB_TLS_CA, EVB_TLS_NONE }; /* tls.verify */
enum { EVB_TLS_1_2, EVB_TLS_1_3 };               /* tls.min.version */

struct ssl_ctx_st;

struct evb_tls_settings { /* borrowed texts, "" for none */
    bool enabled;
    int verify, min_version;
    bool overrides_system; /* min_version was chosen, so it may be below the system's */
    const char *ca_file, *ca_dir, *cert_file, *key_file;
    const char *server_name; /* as evb_tls_names.server; "": the connection has names */
    /* PEM text, or NULL. A setting has either its text or its file. */
    const char *ca_pem, *ca_extra, *cert_pem, *key_pem;
};

struct evb_tls_watch { /* two files that are loaded together */
    struct stat seen[2];
    bool due; /* they have changed since they were last loaded */
};

struct evb_tls {                 /* starts zeroed, except for `set` */
    struct evb_tls_settings set; /* fixed after init */
    struct ssl_ctx_st *context;  /* owned; NULL: not loaded */
    char *bundle;                /* owned: the path of OpenSSL's CA bundle; NULL: not used */
    const char *fallback;        /* the distribution's bundle that stands in for it, or NULL */
    bool may_fall_back;          /* no setting or variable names the CAs */
    bool has_read_bundle;        /* the context has the CAs of `bundle` or `fallback` */
    bool lacks_cas;              /* it needs the system's CAs, and has not found any yet */
    struct evb_tls_watch trust;  /* the CA file or bundle, and the CA directory */
    struct evb_tls_watch own;    /* the certificate and its key */
};

/* Makes a context without certificates, inside the gate of ending.h. NULL: OpenSSL failed. */
typedef struct ssl_ctx_st *(*evb_tls_context_fn)(const struct evb_tls_settings *set);

/* Sets or replaces tls->context. Only the first call can fail, with EVBUS_ETLS or EVBUS_ENOMEM and
 * a message; later ones log a warning instead. */
int evb_tls_files_load(struct evb_tls *tls, evb_tls_context_fn make, struct evb_log *log);
/* For an unknown issuer: describes why CAs could not be loaded. False: there is no such fault. */
bool evb_tls_files_explain(const struct evb_tls *tls, char *out, size_t room);

#endif
