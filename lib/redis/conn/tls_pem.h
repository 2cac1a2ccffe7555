/* tls_pem.h - reads a PEM file or text, and puts it into an OpenSSL context. These are separate
 * steps because reading may block, which the gate of ending.h does not allow. Any thread. */
#ifndef EVB_REDIS_TLS_PEM_H
#define EVB_REDIS_TLS_PEM_H
#include <stddef.h>

struct ssl_ctx_st;

struct evb_pem {
    const char *setting, *path; /* borrowed; `path` is NULL for text */
    unsigned char *bytes;       /* owned; NULL: not read */
    size_t length;
};

/* Outside the gate. Reading returns 0, or EVBUS_ETLS or EVBUS_ENOMEM with a message. */
int evb_pem_read(struct evb_pem *pem, const char *setting, const char *path);
/* Copies text as variables hold it: perhaps quoted, indented, or with \n for each line break. */
int evb_pem_from_text(struct evb_pem *pem, const char *setting, const char *text);
void evb_pem_fini(struct evb_pem *pem); /* wipes the contents */

/* Inside the gate. 0, or EVBUS_ETLS with a message. */
int evb_pem_use_trust(const struct evb_pem *pem, struct ssl_ctx_st *context); /* CAs and CRLs */
/* The same, without hiding CAs of the same name in the directories that `context` already has. */
int evb_pem_use_extra_trust(const struct evb_pem *pem, struct ssl_ctx_st *context);
int evb_pem_use_chain(const struct evb_pem *pem, struct ssl_ctx_st *context);
/* The key must belong to the context's certificate, which came from `cert`. */
int evb_pem_use_key(const struct evb_pem *pem, struct ssl_ctx_st *context,
                    const struct evb_pem *cert);

#endif
